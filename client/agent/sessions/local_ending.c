/* Terminates the processes of sessions and verifies that they are gone. See local_sessions.h.
 *
 * If a session has a cgroup, the kernel tracks its processes. Otherwise the client is a subreaper
 * (PR_SET_CHILD_SUBREAPER): orphans become its children, so all processes remain its descendants while it lives. The
 * client would exit with its shell, and its adopted processes would then move to init, where they cannot be found. The
 * client is therefore stopped before the other processes get their first signal, and resumed when all of them are
 * dead. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "client/agent/sessions/local_sessions.h"

#define KILL_ROUNDS 50 /* Maximum rounds of stopping processes and searching for more, before killing them. */
#define GROUPS_MAX 64  /* Maximum number of process groups killed in one step. */
#define STOP_US 200    /* Time within which a process usually stops after SIGSTOP. */
/* Time limit for all rounds of stopping processes, because the agent serves no other client meanwhile. */
#define STOP_US_MAX 500000
/* Maximum number of a session's processes that are terminated at a time. The remaining processes follow when these have
 * exited. */
#define TARGETS_MAX 1024

/* Returns a fifth of the time that processes have between SIGTERM and SIGKILL. It is the time that a process which
 * relays a terminal has to exit after its shell, and that the client has to exit after all other processes. */
static int64_t exit_grace_us(const struct local_session *session)
{
    return session->owner->term_us / 5;
}

static bool has_cgroup(const struct local_session *session)
{
    return session->record.cgroup.path[0] != '\0';
}

/* --- Finding processes -------------------------------------------------------------------------------------------- */

bool local_sessions_read_table(struct local_sessions *sessions)
{
    sessions->table_is_new = sessions->table_is_new || process_table_read(&sessions->table);
    return sessions->table_is_new;
}

static bool is_target(const struct local_session *session, const struct local_process *process)
{
    for (uint32_t i = 0; i < session->n_targets; i++)
        if (session->targets[i].process.pid == process->pid && session->targets[i].process.start == process->start)
            return true;
    return false;
}

/* Opens a handle, or fails with EMFILE if there is no capacity for it. The last descriptors are reserved for serving
 * clients, reading /proc and writing to cgroups. */
static bool open_target(const struct local_session *session, const struct local_process *process,
                        struct process_handle *handle)
{
    errno = session->n_targets == TARGETS_MAX ? EMFILE : 0;
    if (errno != 0 || !process_open(process, handle))
        return false;
    if (handle->fd < session->owner->target_fd_max)
        return true;
    process_close(handle);
    errno = EMFILE;
    return false;
}

static void add_target(struct local_session *session, const struct local_process *process)
{
    struct process_handle handle;
    if (is_target(session, process))
        return;
    if (!open_target(session, process, &handle)) {
        session->has_more = session->has_more || errno == EMFILE || errno == ENFILE || errno == ENOMEM;
        return;
    }
    ARRAY_GROW(session->targets, session->n_targets, session->targets_capacity);
    session->targets[session->n_targets++] = (struct local_target){.process = handle, .carries = process->carries};
    /* A nested session is terminated together with the outer session, because only the outer session can find its
     * processes. */
    struct local_session *inner;
    TAILQ_FOREACH (inner, &session->owner->all, entry)
        if (inner != session && inner->client.pid == process->pid && inner->client.start == process->start)
            inner->within = session->client.pid;
}

static struct local_process *find_row(const struct process_table *table, const struct process_handle *handle)
{
    struct local_process *process = process_table_find(table, handle->pid);
    return process != NULL && process->start == handle->start ? process : NULL;
}

static void mark_root(struct process_table *table, const struct process_handle *root)
{
    struct local_process *process = find_row(table, root);
    if (process != NULL)
        process->counted = true;
}

/* Marks the processes in the cgroup, the client, and the processes that earlier scans found, which may have lost their
 * parents. Also marks all their descendants, because root may have moved some to another cgroup. */
void local_session_mark(const struct local_session *session, struct process_table *table)
{
    process_table_unmark(table);
    if (has_cgroup(session))
        session_cgroup_mark(&session->record.cgroup, table);
    mark_root(table, &session->client);
    for (uint32_t i = 0; i < session->n_targets; i++)
        mark_root(table, &session->targets[i].process);
    process_table_mark(table);
}

/* Finds the session's processes that must be terminated. Excludes the agent itself, which may have been started inside
 * a session. */
static void find_targets(struct local_session *session, struct process_table *table)
{
    local_session_mark(session, table);
    session->has_more = false;
    for (size_t i = 0; i < table->n; i++) {
        const struct local_process *process = &table->rows[i];
        if (process->counted && !process->zombie && process->pid > 1 && process->pid != getpid() &&
            process->pid != session->client.pid)
            add_target(session, process);
    }
}

/* --- Signals ------------------------------------------------------------------------------------------------------ */

static void signal_one(struct local_session *session, const struct process_handle *process, int signal)
{
    if (!process_signal(process, signal))
        session->signal_error = strerrordesc_np(errno);
}

/* Returns true if `process` is the reaper of a nested session (sudo inside a login) that is also terminating. That
 * reaper must outlive the processes that it has adopted. */
static bool is_needed(const struct local_session *session, const struct process_handle *process)
{
    const struct local_session *other;
    TAILQ_FOREACH (other, &session->owner->all, entry)
        if (other != session && other->phase == LOCAL_ENDING && !has_cgroup(other) &&
            other->reaper != REAPER_RELEASED && other->client.pid == process->pid &&
            other->client.start == process->start)
            return true;
    return false;
}

static void signal_targets(struct local_session *session, int signal)
{
    for (uint32_t i = 0; i < session->n_targets; i++)
        if (!is_needed(session, &session->targets[i].process))
            signal_one(session, &session->targets[i].process, signal);
}

static void request_exit(struct local_session *session, int64_t now_us)
{
    for (uint32_t i = 0; i < session->n_targets; i++) {
        struct local_target *target = &session->targets[i];
        if (target->is_signalled || (target->carries && now_us - session->ending_us < exit_grace_us(session)) ||
            is_needed(session, &target->process))
            continue;
        signal_one(session, &target->process, SIGHUP);
        signal_one(session, &target->process, SIGTERM);
        signal_one(session, &target->process, SIGCONT);
        target->is_signalled = true;
    }
}

/* --- The reaper --------------------------------------------------------------------------------------------------- */

static bool is_stopped(const struct process_table *table, const struct process_handle *handle)
{
    const struct local_process *process = find_row(table, handle);
    return process == NULL || process->zombie || process->stopped;
}

static bool is_all_inside(const struct process_table *table, pid_t group, pid_t client)
{
    for (size_t i = 0; i < table->n; i++)
        if (table->rows[i].group == group && (!table->rows[i].counted || table->rows[i].pid == client))
            return false;
    return true;
}

/* Advances the state of the session's subreaper (its client) after the process table has been read. If the subreaper is
 * still alive, it was alive during the read, so no process was missed. If it exited before the agent resumed it, init
 * may have inherited a process. */
static void step_reaper(struct local_session *session, int64_t now_us)
{
    const struct process_table *table = &session->owner->table;
    /* Hash the dead processes that have not been reaped. A process that forks and exits faster than it can be found
     * leaves a new one each time. */
    uint64_t dead = 0, dead_before = session->dead;
    for (size_t i = 0; i < table->n; i++)
        if (table->rows[i].counted && table->rows[i].zombie && table->rows[i].pid != session->client.pid)
            dead = dead * 31 + (uint64_t)table->rows[i].pid;
    bool quiet = session->n_targets == 0 && !session->has_more, was_quiet = session->quiet;
    session->dead = dead;
    session->quiet = quiet && session->reaper == REAPER_STOPPED;
    if (!process_is_alive(&session->client)) {
        session->unseen = session->unseen || session->reaper != REAPER_RELEASED;
    } else if (session->reaper == REAPER_RELEASED && quiet) {
        return;
    } else if (!is_stopped(table, &session->client)) {
        session->reaper = REAPER_RUNS;
        signal_one(session, &session->client, SIGSTOP);
    } else {
        session->reaper = REAPER_STOPPED;
        if (session->owner->table_is_partial) {
            session->signal_error = "/proc hides processes (hidepid)";
        } else if (quiet && was_quiet && dead == dead_before) {
            /* Termination is verified by two scans, with the reaper stopped, that find no live process and the same
             * zombies. A reaper without dead children has not started its program yet, and is killed to prevent
             * that. */
            session->reaper = REAPER_RELEASED;
            session->released_us = now_us;
            signal_one(session, &session->client, dead == 0 ? SIGKILL : SIGCONT);
        }
    }
}

/* --- Terminating one session -------------------------------------------------------------------------------------- */

static void describe_failure(const struct local_session *session, char *out, size_t size)
{
    const struct process_handle *process = session->n_targets > 0 ? &session->targets[0].process : &session->client;
    const char *description = session->record.description;
    uint32_t n = session->n_targets + (session->n_targets == 0);
    if (session->n_targets == 0 && session->service.pid != 0)
        (void)snprintf(out, size,
                       "process %d (%s), started by the user's systemd during \"%.100s\", is still running; "
                       "UserStopDelaySec=0 in logind.conf stops it at the last logout",
                       (int)session->service.pid, session->service.name, description);
    else if (session->n_targets == 0 && session->unseen)
        (void)snprintf(
            out, size,
            "cannot find the processes that session \"%.120s\" left running, because it had no cgroup of its own",
            description);
    else if (session->record.left)
        (void)snprintf(out, size,
                       "%u process%s of \"%.120s\" kept running after the session was closed, including %d (%s)", n,
                       n == 1 ? "" : "es", description, (int)process->pid, process->name);
    else
        (void)snprintf(out, size, "%u%s process%s of \"%.120s\" could not be terminated%s%s, including %d (%s)", n,
                       session->has_more ? " or more" : "", n == 1 && !session->has_more ? "" : "es", description,
                       session->signal_error == NULL ? "" : ": ",
                       session->signal_error == NULL ? "" : session->signal_error, (int)process->pid, process->name);
}

static void log_failure(struct local_session *session, const char *failure)
{
    if (!session->failed)
        log_error("cannot terminate a session", LOG_STR("session", session->record.id),
                  LOG_STR("grant", session->record.grant), LOG_STR("failure", failure));
    session->failed = true;
}

/* Opens an exposure, which the guard resolves when the session's termination is verified. */
static void report_failure(struct local_session *session, const char *failure)
{
    log_failure(session, failure);
    lapse_guard_session_failed(session->guarded, failure);
}

/* Gives up a session whose processes cannot be found. Only an attestation resolves its exposure. */
static void abandon_session(struct local_session *session)
{
    char failure[LIMIT_RECEIPT_REASON + 1];
    describe_failure(session, failure, sizeof failure);
    log_failure(session, failure);
    local_session_report_to_guard(session, failure);
    session->phase = LOCAL_FINISHED;
    if (session->reaper == REAPER_STOPPED)
        signal_one(session, &session->client, SIGKILL);
}

static void finish_session(struct local_session *session, int64_t now_us)
{
    log_info("session terminated", LOG_STR("session", session->record.id), LOG_STR("grant", session->record.grant),
             LOG_I64("ms", (now_us - session->ending_us) / 1000));
    local_session_report_to_guard(session, NULL);
    session->phase = LOCAL_FINISHED;
    /* Nested sessions are terminated too. */
    struct local_session *inner;
    TAILQ_FOREACH (inner, &session->owner->all, entry)
        if (inner->within == session->client.pid && !has_cgroup(inner)) {
            inner->closed = true;
            inner->unseen = false;
        }
}

/* Finds a process that the user's service manager has started since the login, outside the login's cgroup. systemd
 * terminates these processes some time after the user's last login closes, and not while another login exists. They may
 * be meant to keep running, so the agent reports them and does not kill them. */
static bool find_service(struct local_session *session)
{
    struct process_table *table = &session->owner->table;
    session->service = (struct local_process){0};
    process_table_unmark(table);
    session_cgroup_mark_services(&session->record.cgroup, table);
    for (size_t i = 0; i < table->n; i++)
        if (table->rows[i].counted && !table->rows[i].zombie && table->rows[i].start >= session->record.client.start)
            session->service = table->rows[i];
    return session->service.pid != 0;
}

/* The table may be older than a service, because marking a cgroup adds its new processes. */
bool local_session_has_services(struct local_session *session)
{
    return session_cgroup_is_logins(&session->record.cgroup) &&
           (!local_sessions_read_table(session->owner) || find_service(session));
}

void local_session_leave(struct local_session *session, const char *failure)
{
    report_failure(session, failure);
    session->phase = LOCAL_STILL_RUNNING;
}

void local_session_leave_running(struct local_session *session)
{
    char failure[LIMIT_RECEIPT_REASON + 1];
    bool has_services = local_session_has_services(session);
    if (local_sessions_read_table(session->owner))
        find_targets(session, &session->owner->table);
    if (session->unseen) {
        abandon_session(session);
    } else if (session->n_targets > 0 || has_services) {
        describe_failure(session, failure, sizeof failure);
        local_session_leave(session, failure);
    }
}

bool local_session_is_within_ending(const struct local_session *session)
{
    const struct local_session *outer;
    TAILQ_FOREACH (outer, &session->owner->all, entry)
        if (outer != session && outer->phase == LOCAL_ENDING && session->within != 0 &&
            outer->client.pid == session->within)
            return !has_cgroup(session);
    return false;
}

/* The table was read after the client was checked, so it contains everything that the client started before it
 * exited. */
static void check_processes(struct local_session *session, int64_t now_us)
{
    find_targets(session, &session->owner->table);
    uint32_t n = 0;
    for (uint32_t i = 0; i < session->n_targets; i++)
        if (process_is_alive(&session->targets[i].process))
            session->targets[n++] = session->targets[i];
        else
            process_close(&session->targets[i].process);
    session->n_targets = n;
    if (!has_cgroup(session) && !session->closed)
        step_reaper(session, now_us);
    if (session->n_targets > 0 || session->has_more || !session->client_left ||
        (session->unseen && local_session_is_within_ending(session)))
        return;
    if (session->unseen)
        abandon_session(session);
    else if (!has_cgroup(session) || (session_cgroup_is_empty(&session->record.cgroup) && !find_service(session)))
        finish_session(session, now_us);
}

static bool must_be_killed(const struct local_session *session, int64_t now_us)
{
    return session->phase == LOCAL_ENDING && session->n_targets > 0 &&
           now_us - session->ending_us >= session->owner->term_us;
}

/* Kills the client last, so that it can restore the terminal. Most clients exit by themselves earlier. */
static void kill_client(struct local_session *session, int64_t now_us)
{
    bool is_last = now_us - session->ending_us >= session->owner->term_us + exit_grace_us(session);
    if (has_cgroup(session)) {
        if (is_last && session_cgroup_kill(&session->record.cgroup))
            return;
    } else if (!session->closed &&
               (session->reaper != REAPER_RELEASED || now_us - session->released_us < exit_grace_us(session))) {
        return;
    }
    if (is_last && session->n_targets == 0)
        signal_one(session, &session->client, SIGKILL);
}

static void signal_session(struct local_session *session, int64_t now_us)
{
    if (!has_cgroup(session) && session->reaper == REAPER_RUNS && !session->closed && !session->client_left)
        return;
    if (must_be_killed(session, now_us))
        signal_targets(session, SIGKILL);
    else if (now_us - session->ending_us < session->owner->term_us)
        request_exit(session, now_us);
    if (session->reaper == REAPER_STOPPED && now_us - session->ending_us >= session->owner->term_us) {
        local_session_mark(session, &session->owner->table);
        /* A process that forks faster than it can be found is still in the process group of its dead parents. The
         * stopped reaper does not reap them, so the group ID cannot have been reused. */
        const struct process_table *table = &session->owner->table;
        pid_t group = 0;
        int n = 0;
        for (size_t i = table->n; i > 0 && n < GROUPS_MAX; i--) {
            const struct local_process *process = &table->rows[i - 1];
            if (!process->zombie || process->parent != session->client.pid || process->group == group)
                continue;
            group = process->group;
            n++;
            if (group > 1 && is_all_inside(table, group, session->client.pid))
                (void)kill(-group, SIGKILL);
        }
    }
    kill_client(session, now_us);
}

static void check_deadline(struct local_session *session, int64_t now_us)
{
    char failure[LIMIT_RECEIPT_REASON + 1];
    if (session->failed || now_us - session->ending_us < session->owner->failed_us)
        return;
    describe_failure(session, failure, sizeof failure);
    report_failure(session, failure);
}

/* --- All terminating sessions ------------------------------------------------------------------------------------- */

static bool any_to_kill(const struct local_sessions *sessions, int64_t now_us)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (must_be_killed(session, now_us))
            return true;
    return false;
}

/* Searches the sessions for further processes to terminate. Returns true if it found any. */
static bool find_more(struct local_sessions *sessions, int64_t now_us)
{
    struct local_session *session;
    bool more = false;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (must_be_killed(session, now_us)) {
            uint32_t before = session->n_targets;
            find_targets(session, &sessions->table);
            more = more || session->n_targets > before;
        }
    return more;
}

static bool all_stopped(const struct local_sessions *sessions, int64_t now_us)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        for (uint32_t i = 0; must_be_killed(session, now_us) && i < session->n_targets; i++)
            if (!is_stopped(&sessions->table, &session->targets[i].process))
                return false;
    return true;
}

/* Stops all targets before the first one is killed, because a stopped process cannot fork. A process may be forking
 * when it is sent SIGSTOP, and its child would lose its parent and escape. Only a scan that starts after all targets
 * were seen stopped is therefore complete. */
static void stop_all_targets(struct local_sessions *sessions, int64_t now_us)
{
    struct local_session *session;
    bool quiet = false, done = !any_to_kill(sessions, now_us);
    int64_t until_us = clock_boot_us() + STOP_US_MAX;
    for (int i = 0; i < KILL_ROUNDS && !done && clock_boot_us() < until_us; i++) {
        TAILQ_FOREACH (session, &sessions->all, entry)
            if (must_be_killed(session, now_us))
                signal_targets(session, SIGSTOP);
        if (!process_table_read(&sessions->table))
            return;
        bool was_quiet = quiet;
        quiet = !find_more(sessions, now_us) && all_stopped(sessions, now_us);
        done = quiet && was_quiet;
        if (!quiet)
            (void)usleep(STOP_US);
    }
}

/* If a session has too many processes to handle individually, the kernel kills its whole cgroup. This includes the
 * client, without a grace period. */
static void kill_large_sessions(struct local_sessions *sessions, int64_t now_us)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->has_more && has_cgroup(session) && must_be_killed(session, now_us))
            (void)session_cgroup_kill(&session->record.cgroup);
}

/* If the process table cannot be read, no session counts as terminated. */
void local_sessions_step_ending(struct local_sessions *sessions, int64_t now_us)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        session->client_left = !process_is_alive(&session->client);
    bool read = process_table_read(&sessions->table);
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (read && session->phase == LOCAL_ENDING)
            check_processes(session, now_us);
    kill_large_sessions(sessions, now_us);
    stop_all_targets(sessions, now_us);
    TAILQ_FOREACH (session, &sessions->all, entry) {
        if (session->phase != LOCAL_ENDING)
            continue;
        signal_session(session, now_us);
        session->signal_error = read ? session->signal_error : "cannot read /proc";
        check_deadline(session, now_us);
    }
}
