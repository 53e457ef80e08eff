/* Getting the processes of sessions out, and knowing that they are. See local_sessions.h.
 *
 * Where a session has a cgroup, the kernel counts who is inside. Elsewhere the client is the reaper of what comes from
 * it (PR_SET_CHILD_SUBREAPER): orphans become its children, so all are below it for as long as it lives. It would leave
 * with its shell, and what it has adopted would go to init, where nobody finds it. So it is stopped before the others
 * get their first signal, and goes on when all of them are dead. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/enforce/agent/sessions/local_sessions.h"

#define KILL_ROUNDS 50     /* of stopping what was found and looking for more, before it is killed */
#define GROUPS_MAX 64      /* of processes that are killed in one step */
#define STOP_US 200        /* what was told to stop does so within this, mostly */
#define STOP_US_MAX 500000 /* for all rounds: others wait for an answer meanwhile */
#define TARGETS_MAX 1024   /* of one session, at once: the others come when these are gone */

/* For what carries a terminal to end after its shell, by itself, and for the client to end after all others: a fifth of
 * what processes get. */
static int64_t last_words_us(const struct local_session *session)
{
    return session->owner->term_us / 5;
}

static bool has_cgroup(const struct local_session *session)
{
    return session->record.cgroup.path[0] != '\0';
}

/* ---- Finding them */

static bool is_target(const struct local_session *session, const struct process *process)
{
    for (uint32_t i = 0; i < session->n_targets; i++)
        if (session->targets[i].process.pid == process->pid && session->targets[i].process.start == process->start)
            return true;
    return false;
}

/* EMFILE: there is no room for it. The last descriptors are for what must go on: hearing others, reading /proc, writing
 * to cgroups. */
static bool open_target(const struct local_session *session, const struct process *process,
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

static void add_target(struct local_session *session, const struct process *process)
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
    /* Sessions inside of this one, whose processes only it can find, are over together with it. */
    struct local_session *inner;
    TAILQ_FOREACH (inner, &session->owner->all, entry)
        if (inner != session && inner->client.pid == process->pid && inner->client.start == process->start)
            inner->within = session->client.pid;
}

static struct process *find_row(const struct process_table *table, const struct process_handle *handle)
{
    struct process *process = process_table_find(table, handle->pid);
    return process != NULL && process->start == handle->start ? process : NULL;
}

static void mark_root(struct process_table *table, const struct process_handle *root)
{
    struct process *process = find_row(table, root);
    if (process != NULL)
        process->counted = true;
}

/* Marks the processes in the cgroup, the client, those that were found before (they may have lost their parents), and
 * all their descendants: root may have moved some elsewhere. */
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

/* Never ourselves: somebody may have started the agent in a session. */
static void find_targets(struct local_session *session, struct process_table *table)
{
    local_session_mark(session, table);
    session->has_more = false;
    for (size_t i = 0; i < table->n; i++) {
        const struct process *process = &table->rows[i];
        if (process->counted && !process->zombie && process->pid > 1 && process->pid != getpid() &&
            process->pid != session->client.pid)
            add_target(session, process);
    }
}

/* ---- Signals */

static void signal_one(struct local_session *session, const struct process_handle *process, int signal)
{
    if (!process_signal(process, signal))
        session->obstacle = strerrordesc_np(errno);
}

/* Within this session there may be another one (sudo in a login) that ends, too: its reaper has to outlive what it has
 * adopted. */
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

static void send_all(struct local_session *session, int signal)
{
    for (uint32_t i = 0; i < session->n_targets; i++)
        if (!is_needed(session, &session->targets[i].process))
            signal_one(session, &session->targets[i].process, signal);
}

static void ask_targets(struct local_session *session, int64_t now_us)
{
    for (uint32_t i = 0; i < session->n_targets; i++) {
        struct local_target *target = &session->targets[i];
        if (target->told || (target->carries && now_us - session->ending_us < last_words_us(session)) ||
            is_needed(session, &target->process))
            continue;
        signal_one(session, &target->process, SIGHUP);
        signal_one(session, &target->process, SIGTERM);
        signal_one(session, &target->process, SIGCONT);
        target->told = true;
    }
}

/* ---- The reaper */

static bool is_stopped(const struct process_table *table, const struct process_handle *handle)
{
    const struct process *process = find_row(table, handle);
    return process == NULL || process->zombie || process->stopped;
}

static bool is_all_inside(const struct process_table *table, pid_t group, pid_t client)
{
    for (size_t i = 0; i < table->n; i++)
        if (table->rows[i].group == group && (!table->rows[i].counted || table->rows[i].pid == client))
            return false;
    return true;
}

/* After the table was read: one that lives has lived all the while, so nobody was missed. One that left before it was
 * released may have left somebody to init. */
static void look_at_reaper(struct local_session *session, int64_t now_us)
{
    const struct process_table *table = &session->owner->table;
    /* Its dead children, for which it has not waited. A process that forks and exits faster than it can be found leaves
     * one each time. */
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
            session->obstacle = "/proc hides processes (hidepid)";
        } else if (quiet && was_quiet && dead == dead_before) {
            /* Two looks at a stopped reaper that find nobody alive, and the same dead, are proof. One without any dead
             * children has not started its program yet, and must not. */
            session->reaper = REAPER_RELEASED;
            session->released_us = now_us;
            signal_one(session, &session->client, dead == 0 ? SIGKILL : SIGCONT);
        }
    }
}

/* ---- One session's end */

static void name_failure(const struct local_session *session, char *out, size_t size)
{
    const struct process_handle *process = session->n_targets > 0 ? &session->targets[0].process : &session->client;
    const char *description = session->record.description;
    uint32_t n = session->n_targets + (session->n_targets == 0);
    if (session->n_targets == 0 && session->service.pid != 0)
        (void)snprintf(out, size,
                       "the user's own systemd has started %d (%s) since \"%.100s\" began, and goes on: "
                       "UserStopDelaySec=0 of logind.conf ends it with the last login",
                       (int)session->service.pid, session->service.name, description);
    else if (session->n_targets == 0 && session->unseen)
        (void)snprintf(out, size, "what \"%.120s\" left running can't be found: the session had no cgroup of its own",
                       description);
    else if (session->record.left)
        (void)snprintf(out, size, "%u processes of \"%.120s\" were left running when it was closed, among them %d (%s)",
                       n, description, (int)process->pid, process->name);
    else
        (void)snprintf(out, size, "%u%s processes of \"%.120s\" could not be ended%s%s, among them %d (%s)", n,
                       session->has_more ? " or more" : "", description, session->obstacle == NULL ? "" : ": ",
                       session->obstacle == NULL ? "" : session->obstacle, (int)process->pid, process->name);
}

static void log_failure(struct local_session *session, const char *failure)
{
    if (!session->failed)
        log_error("session not ended", LOG_STR("session", session->record.id), LOG_STR("grant", session->record.grant),
                  LOG_STR("failure", failure));
    session->failed = true;
}

/* Opens an exposure, which the guard resolves when the session's termination is verified. */
static void report_failure(struct local_session *session, const char *failure)
{
    log_failure(session, failure);
    lapse_guard_session_failed(session->guarded, failure);
}

/* Gives up a session whose processes cannot be found. Only an attestation resolves its exposure. */
static void abandon(struct local_session *session)
{
    char failure[LIMIT_RECEIPT_REASON + 1];
    name_failure(session, failure, sizeof failure);
    log_failure(session, failure);
    local_session_tell_guard(session, failure);
    session->phase = LOCAL_OVER;
    if (session->reaper == REAPER_STOPPED)
        signal_one(session, &session->client, SIGKILL);
}

static void finish(struct local_session *session, int64_t now_us)
{
    log_info("session ended", LOG_STR("session", session->record.id), LOG_STR("grant", session->record.grant),
             LOG_I64("ms", (now_us - session->ending_us) / 1000));
    local_session_tell_guard(session, NULL);
    session->phase = LOCAL_OVER;
    /* The sessions inside of it are over, too. */
    struct local_session *inner;
    TAILQ_FOREACH (inner, &session->owner->all, entry)
        if (inner->within == session->client.pid && !has_cgroup(inner)) {
            inner->closed = true;
            inner->unseen = false;
        }
}

/* A login can have processes started outside of it. systemd ends them some time after the user's last login, and not at
 * all if there is another one: they may be meant to stay, so they are named, and not killed. */
static bool find_service(struct local_session *session)
{
    struct process_table *table = &session->owner->table;
    session->service = (struct process){0};
    process_table_unmark(table);
    session_cgroup_mark_services(&session->record.cgroup, table);
    for (size_t i = 0; i < table->n; i++)
        if (table->rows[i].counted && !table->rows[i].zombie && table->rows[i].start >= session->record.client.start)
            session->service = table->rows[i];
    return session->service.pid != 0;
}

/* That there is one may be an older look's answer. That there is none must be a new one's: it is the last. */
bool local_session_has_services(struct local_session *session)
{
    struct lapse_error error;
    struct local_sessions *sessions = session->owner;
    if (!session_cgroup_is_logins(&session->record.cgroup))
        return false;
    if (sessions->table_is_new && find_service(session))
        return true;
    sessions->table_is_new = lapse_is_ok(process_table_read(&sessions->table, &error));
    return !sessions->table_is_new || find_service(session);
}

void local_session_leave(struct local_session *session, const char *failure)
{
    report_failure(session, failure);
    session->phase = LOCAL_RUNS_ON;
}

void local_session_leave_running(struct local_session *session)
{
    struct lapse_error error;
    char failure[LIMIT_RECEIPT_REASON + 1];
    struct process_table *table = &session->owner->table;
    bool has_services = local_session_has_services(session);
    if (lapse_is_ok(process_table_read(table, &error)))
        find_targets(session, table);
    if (session->unseen) {
        abandon(session);
    } else if (session->n_targets > 0 || has_services) {
        name_failure(session, failure, sizeof failure);
        local_session_leave(session, failure);
    }
}

/* The table was read after the client had been looked at: what it started before it left is in there. */
static void look_at_processes(struct local_session *session, int64_t now_us)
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
        look_at_reaper(session, now_us);
    if (session->n_targets > 0 || session->has_more || !session->client_left)
        return;
    if (session->unseen)
        abandon(session);
    else if (!has_cgroup(session) || (session_cgroup_is_empty(&session->record.cgroup) && !find_service(session)))
        finish(session, now_us);
}

static bool must_be_killed(const struct local_session *session, int64_t now_us)
{
    return session->phase == LOCAL_ENDING && session->n_targets > 0 &&
           now_us - session->ending_us >= session->owner->term_us;
}

/* Last, so that it can put the terminal in order. Most end by themselves before. */
static void kill_client(struct local_session *session, int64_t now_us)
{
    bool is_last = now_us - session->ending_us >= session->owner->term_us + last_words_us(session);
    if (has_cgroup(session)) {
        if (is_last && session_cgroup_kill(&session->record.cgroup))
            return;
    } else if (!session->closed &&
               (session->reaper != REAPER_RELEASED || now_us - session->released_us < last_words_us(session))) {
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
        send_all(session, SIGKILL);
    else if (now_us - session->ending_us < session->owner->term_us)
        ask_targets(session, now_us);
    if (session->reaper == REAPER_STOPPED && now_us - session->ending_us >= session->owner->term_us) {
        local_session_mark(session, &session->owner->table);
        /* A process that forks faster than it can be found is still in the group of its dead parents. The reaper is
         * stopped and waits for none of these, so the group's number can't be another's. */
        const struct process_table *table = &session->owner->table;
        pid_t group = 0;
        int n = 0;
        for (size_t i = table->n; i > 0 && n < GROUPS_MAX; i--) {
            const struct process *process = &table->rows[i - 1];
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

static void look_at_clock(struct local_session *session, int64_t now_us)
{
    char failure[LIMIT_RECEIPT_REASON + 1];
    if (session->failed || now_us - session->ending_us < session->owner->failed_us)
        return;
    name_failure(session, failure, sizeof failure);
    report_failure(session, failure);
}

/* ---- All that end */

static bool any_to_kill(const struct local_sessions *sessions, int64_t now_us)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (must_be_killed(session, now_us))
            return true;
    return false;
}

/* Whether there were more. */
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

/* What is stopped can't start anything: so all are stopped before the first one is killed. A process that is told to
 * stop may be starting another one at that moment, which would lose its parent and get away: only a look that begins
 * when all are seen to be stopped has seen everything. */
static void stop_all_targets(struct local_sessions *sessions, int64_t now_us)
{
    struct lapse_error error;
    struct local_session *session;
    bool quiet = false, done = !any_to_kill(sessions, now_us);
    int64_t until_us = clock_boot_us() + STOP_US_MAX;
    for (int i = 0; i < KILL_ROUNDS && !done && clock_boot_us() < until_us; i++) {
        TAILQ_FOREACH (session, &sessions->all, entry)
            if (must_be_killed(session, now_us))
                send_all(session, SIGSTOP);
        if (!lapse_is_ok(process_table_read(&sessions->table, &error)))
            return;
        bool was_quiet = quiet;
        quiet = !find_more(sessions, now_us) && all_stopped(sessions, now_us);
        done = quiet && was_quiet;
        if (!quiet)
            (void)usleep(STOP_US);
    }
}

/* Too many to go through: the kernel kills them all at once, and the client, which has no time for last words. */
static void kill_crowds(struct local_sessions *sessions, int64_t now_us)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->has_more && has_cgroup(session) && must_be_killed(session, now_us))
            (void)session_cgroup_kill(&session->record.cgroup);
}

/* Without a table nothing counts as ended. */
void local_sessions_step_ending(struct local_sessions *sessions, int64_t now_us)
{
    struct lapse_error error;
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        session->client_left = !process_is_alive(&session->client);
    bool read = lapse_is_ok(process_table_read(&sessions->table, &error));
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (read && session->phase == LOCAL_ENDING)
            look_at_processes(session, now_us);
    kill_crowds(sessions, now_us);
    stop_all_targets(sessions, now_us);
    TAILQ_FOREACH (session, &sessions->all, entry) {
        if (session->phase != LOCAL_ENDING)
            continue;
        signal_session(session, now_us);
        session->obstacle = read ? session->obstacle : "/proc can't be read";
        look_at_clock(session, now_us);
    }
}
