/* Reads a node's metrics from GET /metrics of its HTTP port, a few times in a run. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "base/check.h"
#include "bench/lapse/cluster_internal.h"

#define ANSWER_MAX (1024u * 1024)
#define TIMEOUT_S 5

/* Fails with errno. EINPROGRESS and EAGAIN mean that TIMEOUT_S has expired. */
static lapse_result fail_unavailable(struct lapse_error *error)
{
    bool is_late = errno == EINPROGRESS || errno == EAGAIN;
    return lapse_fail(error, LAPSE_UNAVAILABLE, "metrics: %s", is_late ? "no response" : strerror(errno));
}

static lapse_result read_all(int fd, struct buf *out, struct lapse_error *error)
{
    for (;;) {
        if (!lapse_is_ok(buf_reserve(out, 4096)))
            return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "too many metrics");
        ssize_t n = recv(fd, out->data + out->len, 4096, 0);
        if (n == 0)
            return lapse_ok();
        if (n < 0 && errno != EINTR)
            return fail_unavailable(error);
        out->len += n > 0 ? (size_t)n : 0;
    }
}

static lapse_result fetch_metrics(const struct socket_target *target, struct buf *out, struct lapse_error *error)
{
    static const char request[] = "GET /metrics HTTP/1.1\r\nHost: metrics\r\nConnection: close\r\n\r\n";
    const struct timeval timeout = {.tv_sec = TIMEOUT_S};
    lapse_result result = lapse_ok();
    int fd = socket(target->address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(fd >= 0);
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout); /* This also limits connect(). */
    if (connect(fd, (const struct sockaddr *)&target->address, target->len) != 0 ||
        send(fd, request, sizeof request - 1, MSG_NOSIGNAL) != (ssize_t)sizeof request - 1)
        result = fail_unavailable(error);
    if (lapse_is_ok(result))
        result = read_all(fd, out, error);
    close(fd);
    return result;
}

bool metric_find(const char *text, const char *name, double *value)
{
    size_t len = strlen(name);
    for (const char *at = strstr(text, name); at != NULL; at = strstr(at + len, name))
        if (at > text && at[-1] == '\n' && at[len] == ' ') {
            *value = strtod(at + len, NULL);
            return true;
        }
    return false;
}

/* Finds the lowest bucket bound of a histogram that no value has exceeded, in microseconds. */
static bool find_longest(const char *text, const char *name, double *value)
{
    char bucket[80], count[80];
    double all = 0;
    (void)snprintf(bucket, sizeof bucket, "\n%s_bucket{le=\"", name);
    (void)snprintf(count, sizeof count, "%s_count", name);
    if (!metric_find(text, count, &all))
        return false;
    for (const char *at = strstr(text, bucket); at != NULL; at = strstr(at + 1, bucket)) {
        const char *bound = at + strlen(bucket), *within = strstr(bound, "\"} ");
        if (within == NULL || strtod(within + 3, NULL) < all)
            continue;
        *value = strtod(bound, NULL) * 1e6;
        return true;
    }
    return false;
}

static bool find_named_metric(const char *text, const char *name, double *value)
{
    if (strcmp(name, "loop_us_max") == 0)
        return find_longest(text, "lapse_core_loop_seconds", value);
    if (strcmp(name, "syncs") == 0)
        return metric_find(text, "lapse_log_sync_seconds_count", value);
    return metric_find(text, strcmp(name, "accounted_bytes") == 0 ? "lapse_store_bytes" : name, value);
}

lapse_result cluster_metrics_page(struct cluster *cluster, uint32_t node, struct buf *page, struct lapse_error *error)
{
    buf_init(page, ANSWER_MAX);
    if (!cluster_has_metrics(cluster))
        return lapse_fail(error, LAPSE_NOT_FOUND,
                          "cannot read the metrics of a running cluster: specify its HTTP addresses with --metrics");
    lapse_result result = fetch_metrics(&cluster->http[node - 1], page, error);
    if (lapse_is_ok(result) && !lapse_is_ok(buf_append(page, "", 1)))
        result = lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "too many metrics");
    return result;
}

lapse_result cluster_metric(struct system *system, uint32_t node, const char *name, double *value,
                            struct lapse_error *error)
{
    struct buf page;
    lapse_result result = cluster_metrics_page(cluster_of(system), node, &page, error);
    if (lapse_is_ok(result) && !find_named_metric((char *)page.data, name, value))
        result = lapse_fail(error, LAPSE_NOT_FOUND, "metric %s not found", name);
    buf_free(&page);
    return result;
}
