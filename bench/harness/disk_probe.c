#include "bench/harness/disk_probe.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/loop.h"
#include "bench/harness/process.h"

#define INTERVAL_MS 50
#define BLOCK_BYTES 4096

struct disk_probe {
    int fd;
    uv_thread_t thread;
    atomic_bool is_stopping;
    struct stall_item *syncs;
    size_t n_syncs;
};

static bool sync_block(int fd)
{
    static const uint8_t block[BLOCK_BYTES] = {1};
    return pwrite(fd, block, sizeof block, 0) == (ssize_t)sizeof block && fdatasync(fd) == 0;
}

static void run_probe(void *arg)
{
    struct disk_probe *probe = arg;
    do {
        const int64_t start_ns = bench_now_ns();
        if (!sync_block(probe->fd))
            return;
        const int64_t end_ns = bench_now_ns();
        probe->syncs = mem_realloc(probe->syncs, (probe->n_syncs + 1) * sizeof *probe->syncs);
        probe->syncs[probe->n_syncs++] = (struct stall_item){start_ns, end_ns};
        uv_sleep(INTERVAL_MS);
    } while (!probe->is_stopping);
}

lapse_result disk_probe_start(const char *directory, struct disk_probe **out, struct lapse_error *error)
{
    char path[PROCESS_PATH_SIZE + 16];
    snprintf(path, sizeof path, "%s/probe-XXXXXX", directory);
    const int fd = mkostemp(path, O_CLOEXEC);
    /* The first write allocates the block, so it is not a sample. */
    if (fd < 0 || unlink(path) != 0 || !sync_block(fd)) {
        const lapse_result result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
        if (fd >= 0)
            close(fd);
        return result;
    }
    struct disk_probe *probe = *out = mem_calloc(1, sizeof *probe);
    probe->fd = fd;
    CHECK(uv_thread_create(&probe->thread, run_probe, probe) == 0);
    return lapse_ok();
}

struct stall_item *disk_probe_stop(struct disk_probe *probe, size_t *n)
{
    probe->is_stopping = true;
    CHECK(uv_thread_join(&probe->thread) == 0);
    struct stall_item *syncs = probe->syncs;
    *n = probe->n_syncs;
    close(probe->fd);
    free(probe);
    return syncs;
}
