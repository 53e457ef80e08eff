#include "bench/lapse/points_host.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"

struct points_host {
    struct process process;
    struct lapse_points_counts *shared; /* Counters in memory that the benchmark shares with the child process. */
};

/* --- the benchmark's side ----------------------------------------------------------------------------------------- */

static lapse_result start_host(struct points_host *host, const struct cluster_user *user, int fd, uint32_t first,
                               uint32_t n, uint32_t lease_ms, struct lapse_error *error)
{
    char numbers[4][12];
    const uint32_t values[4] = {(uint32_t)fd, first, n, lease_ms};
    for (int i = 0; i < 4; i++)
        snprintf(numbers[i], sizeof numbers[i], "%u", values[i]);
    char *args[] = {"/proc/self/exe",
                    POINTS_HOST_COMMAND,
                    numbers[0],
                    numbers[1],
                    numbers[2],
                    numbers[3],
                    (char *)user->endpoints,
                    (char *)user->certificate,
                    (char *)user->key,
                    (char *)user->ca_file,
                    NULL};
    return process_start(&host->process, args, NULL, NULL, error);
}

lapse_result points_host_open(const struct cluster_user *user, uint32_t first, uint32_t n, uint32_t lease_ms,
                              struct points_host **out, struct lapse_error *error)
{
    int fd = memfd_create("points", 0); /* The child process inherits this descriptor. */
    void *memory = MAP_FAILED;
    if (fd >= 0 && ftruncate(fd, sizeof(struct lapse_points_counts)) == 0)
        memory = mmap(NULL, sizeof(struct lapse_points_counts), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED) {
        lapse_result result =
            lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot create shared memory: %s", strerror(errno));
        if (fd >= 0)
            close(fd);
        return result;
    }
    struct points_host *host = mem_calloc(1, sizeof *host);
    host->shared = memory;
    snprintf(host->process.name, sizeof host->process.name, "points from %u on", first + 1);
    snprintf(host->process.log, sizeof host->process.log, "%.200s.points-%u.log", user->certificate, first + 1);
    lapse_result result = start_host(host, user, fd, first, n, lease_ms, error);
    close(fd);
    if (lapse_is_ok(result))
        *out = host;
    else
        points_host_close(host);
    return result;
}

void points_host_close(struct points_host *host)
{
    if (host == NULL)
        return;
    process_kill(&host->process);
    munmap(host->shared, sizeof *host->shared);
    free(host);
}

lapse_result points_host_check(struct points_host *host, struct lapse_error *error)
{
    return process_check(&host->process, error);
}

const struct lapse_points_counts *points_host_counts(const struct points_host *host)
{
    return host->shared;
}

uint64_t points_host_cpu_us(const struct points_host *host)
{
    return process_cpu_us(&host->process);
}

/* --- the host's side ---------------------------------------------------------------------------------------------- */

int points_host_main(int argc, char **argv)
{
    uint32_t numbers[4];
    struct lapse_error error;
    struct lapse_points *points;
    if (argc != 10) {
        fputs("lapse-bench " POINTS_HOST_COMMAND ": this is an internal command that only lapse-bench itself runs\n",
              stderr);
        return 64;
    }
    for (int i = 0; i < 4; i++)
        numbers[i] = (uint32_t)strtoul(argv[2 + i], NULL, 10);
    void *shared =
        mmap(NULL, sizeof(struct lapse_points_counts), PROT_READ | PROT_WRITE, MAP_SHARED, (int)numbers[0], 0);
    CHECK(shared != MAP_FAILED);
    const struct cluster_user user = {
        .options = {.endpoints = argv[6], .certificate = argv[7], .key = argv[8], .ca_file = argv[9]}};
    if (!lapse_is_ok(lapse_points_open_here(&user, numbers[1], numbers[2], numbers[3], shared, &points, &error))) {
        fprintf(stderr, "%s\n", error.message);
        return EXIT_FAILURE;
    }
    for (;;)
        pause();
}
