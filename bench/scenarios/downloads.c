#include "bench/scenarios/downloads.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "bench/harness/writer_pool.h"
#include "bench/lapse/cluster.h"

#define PIECE (64 * 1024)
#define PAUSE_NS 200000      /* Pause between reads, so that the CPUs are not the bottleneck. */
#define BEFORE_NS 20000000LL /* Duration of a download before its revocation. */
/* A download counts as not terminated if it is still running when this time has passed since its revocation. */
#define TERMINATION_TIMEOUT_NS 2000000000LL

struct download {
    int fd;
    int64_t last_ns; /* Arrival time of the last byte. */
    bool ended;
};

static lapse_result start_download(uint16_t port, uint32_t item, struct download *download, struct lapse_error *error)
{
    char subject[CLUSTER_TEXT_SIZE], resource[CLUSTER_TEXT_SIZE], request[256], answer[13] = "";
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    const int piece = PIECE;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    cluster_item_subject(item, subject);
    cluster_item_resource(item, resource);
    int len = snprintf(request, sizeof request, "GET /download/%s/%s HTTP/1.1\r\nHost: bench\r\n\r\n",
                       strchr(subject, ':') + 1, strrchr(resource, '/') + 1);
    *download = (struct download){.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    CHECK(download->fd >= 0 && setsockopt(download->fd, SOL_SOCKET, SO_RCVBUF, &piece, sizeof piece) == 0);
    if (connect(download->fd, (struct sockaddr *)&address, sizeof address) != 0 ||
        send(download->fd, request, (size_t)len, MSG_NOSIGNAL) != len ||
        recv(download->fd, answer, sizeof answer - 1, MSG_WAITALL) != (ssize_t)sizeof answer - 1)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "127.0.0.1:%u: %s", port, strerror(errno));
    if (strcmp(answer, "HTTP/1.1 200") != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "a download failed with the response %s", answer);
    return lapse_ok();
}

static void read_until(struct download *download, int64_t until_ns)
{
    static char piece[PIECE];
    while (!download->ended && bench_now_ns() < until_ns) {
        download->ended = recv(download->fd, piece, sizeof piece, 0) <= 0;
        if (!download->ended)
            download->last_ns = bench_now_ns();
        (void)nanosleep(&(struct timespec){0, PAUSE_NS}, NULL);
    }
}

static lapse_result revoke_download(struct writer_pool *pool, struct download *download,
                                    struct writer_pool_write *write, struct lapse_error *error)
{
    read_until(download, bench_now_ns() + BEFORE_NS);
    if (download->ended)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "a download stopped before its grant was revoked");
    writer_pool_send_closed(pool, write, 1, 1, NULL, NULL);
    read_until(download, bench_now_ns() + TERMINATION_TIMEOUT_NS);
    lapse_result result = writer_pool_wait(pool, TERMINATION_TIMEOUT_NS / 1000000, error);
    if (lapse_is_ok(result) && !download->ended)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "a download continues after its grant was revoked: check that the agent may close "
                          "connections (this requires root)");
    return result;
}

lapse_result downloads_run(struct bench *bench, uint16_t port, uint32_t first, uint32_t n, struct lapse_error *error)
{
    struct samples *ended = report_samples(bench->report, "last_byte", "Revoke until the download's last byte");
    struct samples *answered = report_samples(bench->report, "enforced", "Revoke until it returns ENFORCED");
    struct writer_pool *pool = NULL;
    cluster_set_wait(bench->system, LAPSE_WAIT_ENFORCED);
    lapse_result result = writer_pool_open(bench->system, bench->writers, &pool, error);
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++) {
        struct writer_pool_write write = {.item = first + i};
        struct download download;
        result = start_download(port, write.item, &download, error);
        if (lapse_is_ok(result))
            result = revoke_download(pool, &download, &write, error);
        (void)close(download.fd);
        if (!lapse_is_ok(result))
            break;
        samples_add(ended, download.last_ns > write.sent_ns ? download.last_ns - write.sent_ns : 0);
        samples_add(answered, write.acked_ns - write.sent_ns);
    }
    writer_pool_close(pool);
    return result;
}
