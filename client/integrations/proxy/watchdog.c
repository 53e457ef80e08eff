/* The proxy's side of the watchdog protocol. */
#include "client/integrations/proxy/watchdog.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/proxy/watchdog_wire.h"

/* If unsent commands reach this size, the watchdog counts as stuck. Commands that the proxy repeats periodically may
 * fill only half of the buffer. */
#define UNSENT_MAX (4u * 1024 * 1024)
#define STUCK_TIMEOUT_MS (5 * WATCHDOG_REPORT_MS)
#define STUCK "the watchdog process that terminates sessions is not responding"

struct watchdog {
    int fd;
    pid_t pid;
    bool ready;
    char problem[LAPSE_ERROR_MESSAGE_SIZE];
    int64_t last_report_ms;
    struct buf unsent, received; /* `received` holds an incomplete report. */
};

lapse_result watchdog_start(const struct proxy_database *database, const char *application, struct watchdog **out,
                            struct lapse_error *error)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create a socket pair: %s", strerror(errno));
    pid_t pid = fork();
    if (pid == 0) {
        (void)close(pair[0]);
        watchdog_run(pair[1], database, application);
    }
    (void)close(pair[1]);
    if (pid < 0) {
        (void)close(pair[0]);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot start the watchdog process: %s", strerror(errno));
    }
    struct watchdog *watchdog = mem_calloc(1, sizeof *watchdog);
    *watchdog =
        (struct watchdog){.fd = pair[0],
                          .pid = pid,
                          .problem = "the proxy has not connected to the database server yet; retry in a moment"};
    buf_init(&watchdog->unsent, UNSENT_MAX);
    buf_init(&watchdog->received, 64 * 1024);
    *out = watchdog;
    return lapse_ok();
}

void watchdog_stop(struct watchdog *watchdog)
{
    if (watchdog == NULL)
        return;
    (void)close(watchdog->fd);
    (void)waitpid(watchdog->pid, NULL, 0);
    buf_free(&watchdog->unsent);
    buf_free(&watchdog->received);
    free(watchdog);
}

int watchdog_fd(const struct watchdog *watchdog)
{
    return watchdog->fd;
}

/* --- Reports ------------------------------------------------------------------------------------------------------ */

/* Processes all complete reports, and returns the number of bytes consumed. */
static size_t process_reports(struct watchdog *watchdog, struct slice bytes, watchdog_report_cb each, bool *changed)
{
    char reason[LAPSE_ERROR_MESSAGE_SIZE];
    struct watchdog_report report;
    size_t at = 0;
    while (bytes.len - at >= sizeof report) {
        memcpy(&report, bytes.data + at, sizeof report);
        CHECK(report.len < sizeof reason);
        if (bytes.len - at < sizeof report + report.len)
            break;
        memcpy(reason, bytes.data + at + sizeof report, report.len);
        reason[report.len] = '\0';
        at += sizeof report + report.len;
        watchdog->last_report_ms = clock_boot_ms();
        if (report.kind != WATCHDOG_READY && report.kind != WATCHDOG_NOT_READY) {
            each(report.session, report.kind, reason);
            continue;
        }
        bool ready = report.kind == WATCHDOG_READY;
        *changed = *changed || watchdog->ready != ready || strcmp(watchdog->problem, reason) != 0;
        watchdog->ready = ready;
        memcpy(watchdog->problem, reason, report.len + 1);
    }
    return at;
}

bool watchdog_read_reports(struct watchdog *watchdog, watchdog_report_cb each, bool *changed)
{
    uint8_t bytes[16 * 1024];
    ssize_t n;
    *changed = false;
    while ((n = recv(watchdog->fd, bytes, sizeof bytes, MSG_DONTWAIT)) > 0) {
        CHECK(lapse_is_ok(buf_append(&watchdog->received, bytes, (size_t)n)));
        buf_consume(&watchdog->received, process_reports(watchdog, buf_slice(&watchdog->received), each, changed));
    }
    return n < 0 && (errno == EAGAIN || errno == EINTR);
}

bool watchdog_is_ready(const struct watchdog *watchdog, const char **problem)
{
    bool silent = watchdog->ready && clock_boot_ms() - watchdog->last_report_ms > STUCK_TIMEOUT_MS;
    *problem = silent ? STUCK : watchdog->problem;
    return watchdog->ready && !silent;
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

bool watchdog_send(struct watchdog *watchdog, const struct watchdog_command *command)
{
    bool is_repeated = command->kind != WATCHDOG_TRACK && command->kind != WATCHDOG_CHECK_REMNANTS;
    if (is_repeated && watchdog->unsent.len >= UNSENT_MAX / 2)
        return false;
    if (lapse_is_ok(buf_append(&watchdog->unsent, command, sizeof *command)))
        return true;
    watchdog->ready = false;
    (void)snprintf(watchdog->problem, sizeof watchdog->problem, "%s", STUCK);
    return false;
}

void watchdog_flush(struct watchdog *watchdog)
{
    struct buf *unsent = &watchdog->unsent;
    if (unsent->len == 0)
        return;
    ssize_t n = send(watchdog->fd, unsent->data, unsent->len, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n > 0)
        buf_consume(unsent, (size_t)n);
}
