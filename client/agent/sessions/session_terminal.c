#include "client/agent/sessions/session_terminal.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/duration.h"
#include "base/text.h"
#include "client/limits.h"
#include "proto/grant/reasons.h"

#define STREAMS 3 /* Standard input, output and error. One of them is the user's terminal. */
#define PTS_MAJOR 136u
#define PTS_MAJORS 8u
#define TERMINALS_MAX 32u /* Maximum number of terminals notified per session. */

/* --- The message -------------------------------------------------------------------------------------------------- */

static lapse_result add_left(struct buf *out, int64_t left_ms)
{
    int64_t minutes = (left_ms + 30000) / 60000;
    char end[DURATION_END_SIZE];
    duration_format_end(left_ms, end);
    return buf_printf(out, " expires in %lld minute%s, at %s. This session and its processes will then be terminated.",
                      (long long)minutes, minutes == 1 ? "" : "s", end);
}

static lapse_result add_end(struct buf *out, const struct lapse_guard_termination *ending)
{
    const char *failure = reason_point_failure(ending->reason);
    if (failure != NULL)
        return buf_printf(out, " is interrupted, because this host's agent %s. This session is terminated now.",
                          failure);
    char detail[LIMIT_LOCAL_MESSAGE / 2];
    return buf_printf(out, " has ended: %s%s%s. This session is terminated now.", reason_text(ending->reason),
                      *ending->detail == '\0' ? "" : ": ",
                      text_escape(slice_str(ending->detail), detail, sizeof detail));
}

static lapse_result add_advice(struct buf *out, const struct agent_check_request *check,
                               const struct lapse_guard_termination *ending)
{
    if (ending->left_ms > 0)
        return buf_printf(out, " To request more time, run: lapse extend %s --duration 1h --reason WHY", ending->grant);
    char advice[REASON_MESSAGE_SIZE];
    (void)reason_advice(ending->reason, &(struct reason_case){check->resource, check->action, ending->grant}, advice);
    return buf_printf(out, " %s", advice);
}

char *session_notice(const struct agent_check_request *check, const struct lapse_guard_termination *ending)
{
    struct buf out;
    buf_init(&out, LIMIT_LOCAL_MESSAGE);
    lapse_result result = buf_printf(&out, "\r\nlapse: your access to %s (%s)", check->resource, check->action);
    if (lapse_is_ok(result))
        result = ending->left_ms > 0 ? add_left(&out, ending->left_ms) : add_end(&out, ending);
    if (lapse_is_ok(result))
        result = add_advice(&out, check, ending);
    if (lapse_is_ok(result))
        result = buf_append(&out, "\r\n", 3);
    char *notice = mem_strdup(lapse_is_ok(result) ? (const char *)out.data : "\r\nlapse: your access has ended\r\n");
    buf_free(&out);
    return notice;
}

/* --- The terminal ------------------------------------------------------------------------------------------------- */

static bool name_terminal(uint32_t terminal, char path[32])
{
    unsigned n_major = major((dev_t)terminal), n_minor = minor((dev_t)terminal);
    if (n_major >= PTS_MAJOR && n_major < PTS_MAJOR + PTS_MAJORS)
        (void)snprintf(path, 32, "/dev/pts/%u", (n_major - PTS_MAJOR) * 256 + n_minor);
    else if (n_major == 4 && n_minor < 64)
        (void)snprintf(path, 32, "/dev/tty%u", n_minor);
    else if (n_major == 4)
        (void)snprintf(path, 32, "/dev/ttyS%u", n_minor - 64);
    else
        return false;
    return true;
}

/* Returns true if the process has this terminal open. Uses only the kernel's cached attributes, because an open file
 * may be on an unresponsive file system. */
static bool has_open(pid_t pid, const struct stat *terminal)
{
    for (int i = 0; i < STREAMS; i++) {
        char path[48];
        struct statx open;
        (void)snprintf(path, sizeof path, "/proc/%d/fd/%d", (int)pid, i);
        if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &open) == 0 && open.stx_ino == terminal->st_ino &&
            makedev(open.stx_dev_major, open.stx_dev_minor) == terminal->st_dev)
            return true;
    }
    return false;
}

/* Writes the notice to the process's terminal. After a failure, the caller may try another process on the same
 * terminal. */
static bool write_notice(const struct local_process *process, const char *notice)
{
    char path[32];
    struct stat terminal;
    if (!name_terminal(process->terminal, path))
        return false;
    int fd = open(path, O_WRONLY | O_NOCTTY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return false;
    bool found = fstat(fd, &terminal) == 0 && S_ISCHR(terminal.st_mode) && has_open(process->pid, &terminal);
    if (found)
        (void)!write(fd, notice, strlen(notice));
    (void)close(fd);
    return found;
}

static bool is_among(const uint32_t *terminals, uint32_t n, uint32_t terminal)
{
    uint32_t i = 0;
    while (i < n && terminals[i] != terminal)
        i++;
    return i < n;
}

void session_notify_terminals(const struct process_table *table, const char *notice)
{
    uint32_t notified[TERMINALS_MAX], n = 0;
    for (size_t i = 0; i < table->n && n < TERMINALS_MAX; i++) {
        const struct local_process *process = &table->rows[i];
        /* Use only the session's outermost process on each terminal, whose parent has no terminal or is outside the
         * session. */
        const struct local_process *parent = process_table_find(table, process->parent);
        if (process->counted && process->terminal != 0 &&
            (parent == NULL || !parent->counted || parent->terminal == 0) &&
            !is_among(notified, n, process->terminal) && write_notice(process, notice))
            notified[n++] = process->terminal;
    }
}
