/* Tracks the sessions on this machine and starts their termination. See local_sessions.h. */
#include "client/agent/sessions/local_sessions.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/agent/limits.h"
#include "client/agent/sessions/local.h"
#include "client/agent/sessions/session_terminal.h"
#include "client/lib/guard/guard_handover.h"
#include "proto/grant/reasons.h"

/* Processes get TERM_US_MAX to exit, and are then killed. A failure is reported after FAILED_US_MAX. That is before the
 * guard's own timeout (terminate_timeout_ms) and before the cluster's (one lease after it learns that this point has
 * received the change). */
#define TERM_US_MAX 1000000
#define FAILED_US_MAX 1700000
#define PAM_SETUP_US 1000000   /* Time after a session's start by which its PAM modules have run. */
#define FAST_STEPS_US 10000000 /* A termination that takes longer than this time is retried only every LEFT_STEP_MS. */
#define ENDING_STEP_MS 10
#define ADOPTED_STEP_MS 200
#define LEFT_STEP_MS 1000

/* --- Starting sessions -------------------------------------------------------------------------------------------- */

static struct local_session *session_new(struct local_sessions *sessions, const struct local_record *record,
                                         const struct process_handle *client)
{
    struct local_session *session = mem_calloc(1, sizeof *session);
    session->owner = sessions;
    session->record = *record;
    session->client = *client;
    session->begun_us = clock_boot_us();
    return session;
}

static void session_free(struct local_session *session)
{
    for (uint32_t i = 0; i < session->n_targets; i++)
        process_close(&session->targets[i].process);
    process_close(&session->client);
    free(atomic_load(&session->notice));
    free(atomic_load(&session->moved));
    free(session->targets);
    free(session);
}

static void add_session(struct local_session *session)
{
    TAILQ_INSERT_TAIL(&session->owner->all, session, entry);
    session->owner->n++;
    /* Wake the loop once when the client exits. */
    if (session->client.fd < 0)
        return;
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT};
    CHECK(epoll_ctl(session->owner->epoll, EPOLL_CTL_ADD, session->client.fd, &event) == 0);
}

void local_session_report_to_guard(struct local_session *session, const char *failure)
{
    const struct lapse_guard_session_result end = {.failure = failure};
    session->abandoned = session->abandoned || failure != NULL;
    if (session->guarded != NULL)
        lapse_guard_session_close(session->guarded, &end);
    session->guarded = NULL;
}

static void remove_session(struct local_session *session)
{
    local_session_report_to_guard(session, NULL);
    session_cgroup_remove(&session->record.cgroup);
    local_record_remove(session->owner->directory, session->record.id);
    TAILQ_REMOVE(&session->owner->all, session, entry);
    session->owner->n--;
    session_free(session);
}

static bool has_client(const struct local_session *session, const struct local_process *client)
{
    return session->record.client.pid == client->pid && session->record.client.start == client->start;
}

/* A client is killed with its session, so it must serve only this session, and must be neither init nor the agent. */
static lapse_result check_client(const struct local_sessions *sessions, const struct local_process *client,
                                 struct lapse_error *error)
{
    const struct local_session *session;
    if (client->pid <= 1 || client->pid == getpid())
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "process %d cannot open a session, because it is init or the agent itself", (int)client->pid);
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->phase != LOCAL_FINISHED && !session->record.expected && has_client(session, client))
            return lapse_fail(
                error, LAPSE_FAILED_PRECONDITION,
                "process %d already has a session; terminate_sessions=yes requires a separate process for each session",
                (int)client->pid);
    return lapse_ok();
}

static lapse_result check_capacity(const struct local_sessions *sessions, const char *subject,
                                   struct lapse_error *error)
{
    const struct local_session *session;
    uint32_t n = 0;
    TAILQ_FOREACH (session, &sessions->all, entry)
        n += strcmp(session->record.check.subject, subject) == 0;
    if (n >= LIMIT_LOCAL_SESSIONS_PER_SUBJECT)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "%s has reached the limit of %u sessions on this machine; a closed session counts while its "
                          "processes run, so terminate leftover processes",
                          subject, n);
    if (sessions->n < LIMIT_LOCAL_SESSIONS)
        return lapse_ok();
    guard_note_overload(sessions->guard, "local sessions");
    return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "this machine has reached the limit of %u open sessions",
                      LIMIT_LOCAL_SESSIONS);
}

static lapse_result open_client(struct local_sessions *sessions, const struct local_request *request, pid_t client,
                                struct local_record *record, struct process_handle *handle, struct lapse_error *error)
{
    lapse_result result = check_capacity(sessions, record->check.subject, error);
    if (!lapse_is_ok(result))
        return result;
    if (!process_read(client, &record->client) || !process_open(&record->client, handle))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "process %d is not visible to the agent: it has exited, runs in another PID namespace, or is "
                          "hidden by hidepid (mount /proc with gid= set to the agent's group)",
                          (int)client);
    if (request->end_processes)
        result = check_client(sessions, &record->client, error);
    if (!lapse_is_ok(result))
        process_close(handle);
    return result;
}

/* Begins the guard's session. If `guarded` stays NULL, `decision` has the reason. */
static lapse_result begin_guard_session(struct local_session *session, bool is_pinned,
                                        struct lapse_guard_decision *decision, struct lapse_error *error)
{
    const struct lapse_guard_session_options options = {.query = agent_query_of(&session->record.check),
                                                        .grant = session->record.grant,
                                                        .description = session->record.description,
                                                        .data = session,
                                                        .pinned = is_pinned,
                                                        .unrecorded = session->record.expected,
                                                        .adopts = session->phase == LOCAL_ADOPTED};
    return guard_session_begin_since(session->owner->guard, &options, session->record.admitted, decision,
                                     &session->guarded, error);
}

static void rewrite_record(const struct local_session *session)
{
    struct lapse_error error;
    if (!lapse_is_ok(local_record_write(session->owner->directory, &session->record, &error)))
        log_warn("cannot update a session's record file; the previous version remains",
                 LOG_STR("session", session->record.id), LOG_STR("error", error.message));
}

/* Gives `record` its ID and its cgroup, and starts a session with a copy of it. Takes ownership of `client`. */
static lapse_result start_session(struct local_sessions *sessions, struct local_record *record,
                                  const struct process_handle *client, bool is_pinned, struct lapse_error *error)
{
    struct lapse_guard_decision decision;
    uint8_t random[(LOCAL_SESSION_ID_SIZE - 1) / 2];
    CHECK(getrandom(random, sizeof random, 0) == (ssize_t)sizeof random);
    slice_to_hex(slice_of(random, sizeof random), record->id);
    if (record->end_processes)
        (void)session_cgroup_enter(&record->cgroup, record->id, record->client.pid);
    struct local_session *session = session_new(sessions, record, client);
    lapse_result result = local_record_write(sessions->directory, record, error);
    if (lapse_is_ok(result))
        result = begin_guard_session(session, is_pinned, &decision, error);
    if (lapse_is_ok(result) && session->guarded == NULL)
        result =
            lapse_fail(error, LAPSE_FAILED_PRECONDITION, "the grant became invalid while the session was starting: %s",
                       reason_text(decision.verdict));
    if (lapse_is_ok(result)) {
        if (strcmp(record->grant, decision.grant) != 0) { /* The check's grant has ended meanwhile. */
            memcpy(record->grant, decision.grant, sizeof record->grant);
            memcpy(session->record.grant, decision.grant, sizeof record->grant);
            rewrite_record(session);
        }
        add_session(session);
        return result;
    }
    session_cgroup_leave(&record->cgroup, record->client.pid);
    session_cgroup_remove(&record->cgroup);
    local_record_remove(sessions->directory, record->id);
    session_free(session);
    return result;
}

static void copy_request(struct local_record *record, const struct local_request *request,
                         const struct lapse_guard_decision *decision)
{
    record->check = request->check;
    /* The token's grant has identified the subject, so the token itself is not stored. */
    if (request->check.has_token)
        memcpy(record->check.subject, decision->subject, sizeof record->check.subject);
    record->check.has_token = false;
    record->admitted = (struct guard_position){decision->epoch, decision->revision};
    memcpy(record->grant, decision->grant, sizeof record->grant);
}

/* A NULL `grant` matches every grant. */
static struct local_session *find_expected(const struct local_sessions *sessions, const struct local_process *client,
                                           const char *grant)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->record.expected && has_client(session, client) &&
            (grant == NULL || strcmp(session->record.grant, grant) == 0))
            return session;
    return NULL;
}

bool local_session_is_expected(const struct local_sessions *sessions, pid_t client, const char *grant)
{
    struct local_process process;
    return process_read(client, &process) && find_expected(sessions, &process, grant) != NULL;
}

lapse_result local_session_expect(struct local_sessions *sessions, const struct local_request *request,
                                  const struct lapse_guard_decision *decision, bool is_counted, pid_t client,
                                  struct lapse_error *error)
{
    struct process_handle handle;
    struct local_record record = {.expected = true};
    copy_request(&record, request, decision);
    if (!process_read(client, &record.client) ||
        find_expected(sessions, &record.client, is_counted ? record.grant : NULL) != NULL)
        return lapse_ok();
    lapse_result result = check_capacity(sessions, record.check.subject, error);
    if (!lapse_is_ok(result) || !process_open(&record.client, &handle))
        return result;
    result = start_session(sessions, &record, &handle, false, error);
    return result.code == LAPSE_RESOURCE_EXHAUSTED ? result : lapse_ok();
}

lapse_result local_session_begin(struct local_sessions *sessions, const struct local_request *request,
                                 const struct lapse_guard_decision *decision, pid_t client, struct local_begun *begun,
                                 struct lapse_error *error)
{
    struct local_record record = {.end_processes = request->end_processes};
    struct process_handle handle;
    copy_request(&record, request, decision);
    lapse_result result = open_client(sessions, request, client, &record, &handle, error);
    if (!lapse_is_ok(result))
        return result;
    memcpy(record.description, request->description, sizeof record.description);
    /* The record lacks the token, which is valid only for its own grant. */
    result = start_session(sessions, &record, &handle, request->check.has_token, error);
    if (!lapse_is_ok(result))
        return result;
    for (struct local_session *expected; (expected = find_expected(sessions, &record.client, NULL)) != NULL;)
        remove_session(expected);
    memcpy(begun->id, record.id, sizeof begun->id);
    memcpy(begun->grant, record.grant, sizeof begun->grant);
    begun->has_cgroup = record.cgroup.path[0] != '\0';
    log_info("session started", LOG_STR("session", record.id), LOG_STR("grant", record.grant), LOG_I64("pid", client),
             LOG_STR("description", record.description));
    return lapse_ok();
}

/* --- Closing ------------------------------------------------------------------------------------------------------ */

/* Determines the cgroup to which a later PAM module has moved the client. The client must be alive. */
static void follow_cgroup(struct local_session *session)
{
    struct session_cgroup *cgroup = &session->record.cgroup;
    bool was_own = cgroup->before[0] != '\0';
    session->is_in_final_cgroup = true;
    if (cgroup->path[0] == '\0')
        return;
    if (!session_cgroup_follow(cgroup, session->client.pid))
        session->unseen = session->unseen || process_is_alive(&session->client);
    else if (was_own && cgroup->before[0] == '\0')
        rewrite_record(session);
}

lapse_result local_session_end(struct local_sessions *sessions, const struct local_request *request, pid_t client,
                               struct lapse_error *error)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (strcmp(session->record.id, request->session) == 0 && session->record.client.pid == client) {
            follow_cgroup(session);
            session->closed = true;
            session->unseen = session->unseen || request->left;
            return lapse_ok();
        }
    return lapse_fail(error, LAPSE_NOT_FOUND, "process %d has no session %s", (int)client, request->session);
}

/* --- Termination -------------------------------------------------------------------------------------------------- */

/* EAGAIN means that the counter is full, so the loop will wake anyway. */
static void wake(const struct local_sessions *sessions)
{
    CHECK(eventfd_write(sessions->wake, 1) == 0 || errno == EAGAIN);
}

static void leave_notice(struct local_session *session, const struct lapse_guard_termination *ending)
{
    if (session->record.end_processes)
        free(atomic_exchange(&session->notice, session_notice(&session->record.check, ending)));
}

/* This callback and the next two run on the guard's thread. */
void agent_local_on_end_session(void *point, struct lapse_guard_session *access,
                                const struct lapse_guard_termination *ending)
{
    struct local_session *session = lapse_guard_session_data(access);
    (void)point;
    log_info("terminating session", LOG_STR("session", session->record.id), LOG_STR("grant", ending->grant),
             LOG_U64("revision", ending->revision), LOG_STR("reason", ending->reason),
             LOG_STR("detail", ending->detail), LOG_I64("pid", session->record.client.pid),
             LOG_STR("description", session->record.description));
    guard_record_termination(access, ending->reason, false);
    leave_notice(session, ending);
    atomic_store(&session->must_end, true);
    wake(session->owner);
}

void agent_local_on_warn_session(void *point, struct lapse_guard_session *access,
                                 const struct lapse_guard_termination *ending)
{
    struct local_session *session = lapse_guard_session_data(access);
    (void)point;
    leave_notice(session, ending);
    wake(session->owner);
}

void agent_local_on_move_session(void *point, struct lapse_guard_session *access, const char *grant)
{
    struct local_session *session = lapse_guard_session_data(access);
    (void)point;
    log_info("session continues under another grant", LOG_STR("session", session->record.id), LOG_STR("grant", grant));
    free(atomic_exchange(&session->moved, mem_strdup(grant)));
    wake(session->owner);
}

static void begin_ending(struct local_session *session, int64_t now_us)
{
    if (session->record.expected) {
        /* The client may be about to exit, or to open its session, which is now refused. */
        char failure[LIMIT_RECEIPT_REASON + 1];
        session->ending_us = session->ending_us == 0 ? now_us : session->ending_us;
        if (now_us - session->ending_us >= session->owner->failed_us) {
            (void)snprintf(failure, sizeof failure,
                           "process %d (%s) was allowed but opened no PAM session, so it cannot be terminated; add the "
                           "pam_lapse session line to its PAM service",
                           (int)session->client.pid, session->client.name);
            local_session_leave(session, failure);
        }
        return;
    }
    session->ending_us = now_us;
    if (session->record.left && !local_session_is_within_ending(session)) {
        local_session_leave_running(session);
    } else if (!session->record.end_processes) {
        local_session_leave(session, "not terminated, because the PAM service sets terminate_sessions=no");
    } else {
        follow_cgroup(session);
        session->phase = LOCAL_ENDING;
    }
}

/* --- Adopting ----------------------------------------------------------------------------------------------------- */

/* Registers a previous agent's session with the guard, which terminates the session if its grant is no longer active.
 * The registration fails while the guard is not deciding or has too many sessions, and the next step retries it. */
static void step_adopted(struct local_session *session)
{
    struct lapse_error error;
    struct lapse_guard_decision decision;
    if (!lapse_is_ok(begin_guard_session(session, false, &decision, &error)) || session->guarded == NULL)
        return;
    session->phase = LOCAL_OPEN;
    log_info("session resumed from the previous agent's record", LOG_STR("session", session->record.id),
             LOG_STR("grant", session->record.grant), LOG_I64("pid", session->record.client.pid),
             LOG_STR("verdict", decision.verdict));
}

static struct local_session *find_session(const struct local_sessions *sessions, const char *id)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (strcmp(session->record.id, id) == 0)
            return session;
    return NULL;
}

static void adopt_record(void *arg, const struct local_record *record)
{
    struct local_sessions *sessions = arg;
    struct local_session *session;
    struct process_handle handle = {.pid = record->client.pid, .start = record->client.start, .fd = -1};
    if (find_session(sessions, record->id) != NULL)
        return;
    if (sessions->n >= LIMIT_LOCAL_SESSIONS) {
        sessions->has_skipped_record = true;
        return;
    }
    if (!process_open(&record->client, &handle) && !record->end_processes) {
        local_record_remove(sessions->directory, record->id);
        return;
    }
    session = session_new(sessions, record, &handle);
    session->phase = LOCAL_ADOPTED;
    add_session(session);
}

void local_sessions_scan(struct local_sessions *sessions)
{
    atomic_store(&sessions->is_scan_requested, true);
    wake(sessions);
}

/* Adopts the sessions that are recorded in the directory but unknown to this agent. After a failure, the next step
 * retries. */
static void start_scan(struct local_sessions *sessions)
{
    struct lapse_error error;
    sessions->has_skipped_record = false;
    sessions->is_scanning = lapse_is_ok(local_records_load(sessions->directory, adopt_record, sessions, &error)) &&
                            !sessions->has_skipped_record;
    if (sessions->is_scanning)
        atomic_store(&sessions->is_scan_requested, false);
}

/* --- All sessions ------------------------------------------------------------------------------------------------- */

/* Returns three quarters of the descriptor limit, and leaves the rest for other uses. */
static int count_target_descriptors(void)
{
    struct rlimit limit;
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    return (int)((limit.rlim_cur < LIMIT_AGENT_DESCRIPTORS ? limit.rlim_cur : LIMIT_AGENT_DESCRIPTORS) / 4 * 3);
}

lapse_result local_sessions_init(struct local_sessions *sessions, struct lapse_guard *guard, const char *directory,
                                 int64_t lease_us, int epoll, int wake, struct lapse_error *error)
{
    *sessions = (struct local_sessions){.guard = guard, .directory = directory, .epoll = epoll, .wake = wake};
    sessions->term_us = lease_us / 3 < TERM_US_MAX ? lease_us / 3 : TERM_US_MAX;
    sessions->failed_us = lease_us * 11 / 20 < FAILED_US_MAX ? lease_us * 11 / 20 : FAILED_US_MAX;
    sessions->target_fd_max = count_target_descriptors();
    sessions->table_is_partial = process_table_is_partial();
    TAILQ_INIT(&sessions->all);
    return local_records_load(directory, adopt_record, sessions, error);
}

void local_sessions_free(struct local_sessions *sessions)
{
    struct local_session *session;
    if (sessions->guard == NULL)
        return;
    while ((session = TAILQ_FIRST(&sessions->all)) != NULL) {
        TAILQ_REMOVE(&sessions->all, session, entry);
        session_free(session);
    }
    process_table_free(&sessions->table);
}

/* Returns true while the cluster has not committed the exposure of an abandoned session. The session's file must stay
 * until then, or a crash would lose both the file and the exposure. */
static bool awaits_commit(const struct local_session *session)
{
    struct lapse_guard_status status;
    if (!session->abandoned)
        return false;
    lapse_guard_get_status(session->owner->guard, &status);
    return status.has_unreported_exposures;
}

/* Returns true if the client has exited and, as far as can be determined, none of its descendants is running. The
 * client's report that the session is closed is not enough, because sudoedit writes its files after that. */
static bool is_over(struct local_session *session)
{
    const struct session_cgroup *cgroup = &session->record.cgroup;
    bool has_cgroup = cgroup->path[0] != '\0', is_alive = process_is_alive(&session->client);
    if (session->record.expected && session->owner->is_check_only && atomic_load(&session->must_end))
        return true;
    bool may_continue = session->closed && !session->record.end_processes;
    if (session->phase == LOCAL_ENDING || (is_alive && !may_continue) || awaits_commit(session))
        return false;
    if (session->record.end_processes && session->phase != LOCAL_FINISHED) {
        session->unseen = session->unseen || (!has_cgroup && !session->closed);
        if (session->unseen)
            return false;
    }
    if (has_cgroup && !session_cgroup_is_empty(cgroup))
        return false;
    return session->phase == LOCAL_FINISHED || !local_session_has_services(session);
}

static bool any_in(const struct local_sessions *sessions, enum local_phase phase)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->phase == phase)
            return true;
    return false;
}

static bool any_expected(const struct local_sessions *sessions)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->record.expected && session->phase == LOCAL_OPEN && atomic_load(&session->must_end))
            return true;
    return false;
}

/* Returns true if a session needs polling, because no event signals an empty cgroup or a client that another module has
 * moved. */
static bool any_needs_polling(const struct local_sessions *sessions)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->abandoned || session->phase == LOCAL_ENDING ||
            (session->record.cgroup.path[0] != '\0' &&
             (!session->is_in_final_cgroup || session->closed || !process_is_alive(&session->client))))
            return true;
    return false;
}

static void step_states(struct local_sessions *sessions, int64_t now_us)
{
    struct local_session *session, *next;
    for (session = TAILQ_FIRST(&sessions->all); session != NULL; session = next) {
        next = TAILQ_NEXT(session, entry);
        if (!session->is_in_final_cgroup && now_us - session->begun_us >= PAM_SETUP_US)
            follow_cgroup(session);
        if (is_over(session)) {
            remove_session(session);
            continue;
        }
        /* A session that was closed normally may have started processes that are meant to keep running. */
        if (session->phase == LOCAL_OPEN && session->closed && !process_is_alive(&session->client)) {
            session->phase = LOCAL_LEFT;
            session->record.left = true;
            rewrite_record(session);
        }
        if (session->phase < LOCAL_ADOPTED && atomic_load(&session->must_end))
            begin_ending(session, now_us);
        else if (session->phase == LOCAL_ADOPTED)
            step_adopted(session);
    }
}

/* Saves each session's new grant, so that the next agent finds the session under it. */
static void apply_moves(struct local_sessions *sessions)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry) {
        char *grant = atomic_exchange(&session->moved, NULL);
        if (grant == NULL)
            continue;
        CHECK(slice_to_cstr(slice_str(grant), session->record.grant, sizeof session->record.grant));
        rewrite_record(session);
        free(grant);
    }
}

/* Writes pending notices to terminals. This runs before the first signal, because later there may be no reader. */
static void deliver_notices(struct local_sessions *sessions)
{
    struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry) {
        char *notice = atomic_exchange(&session->notice, NULL);
        if (notice == NULL)
            continue;
        if (local_sessions_read_table(sessions)) {
            local_session_mark(session, &sessions->table);
            session_notify_terminals(&sessions->table, notice);
        }
        free(notice);
    }
}

static bool any_ending_since(const struct local_sessions *sessions, int64_t since_us)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->phase == LOCAL_ENDING && session->ending_us >= since_us)
            return true;
    return false;
}

int local_sessions_step(struct local_sessions *sessions, int64_t now_us)
{
    sessions->table_is_new = false;
    if (atomic_load(&sessions->is_scan_requested))
        start_scan(sessions);
    apply_moves(sessions);
    step_states(sessions, now_us);
    deliver_notices(sessions);
    bool ending = any_in(sessions, LOCAL_ENDING);
    if (ending)
        local_sessions_step_ending(sessions, now_us);
    if (sessions->is_scanning && !any_in(sessions, LOCAL_ADOPTED)) {
        sessions->is_scanning = false;
        lapse_guard_scan_complete(sessions->guard);
    }
    /* Schedule one more step, which frees the sessions whose termination has just been verified. */
    if (ending && (!any_in(sessions, LOCAL_ENDING) || any_ending_since(sessions, now_us - FAST_STEPS_US)))
        return ENDING_STEP_MS;
    if (atomic_load(&sessions->is_scan_requested) || any_in(sessions, LOCAL_ADOPTED) || any_expected(sessions))
        return ADOPTED_STEP_MS;
    return any_needs_polling(sessions) ? LEFT_STEP_MS : -1;
}

/* --- Handover ----------------------------------------------------------------------------------------------------- */

static bool has_unfinished_termination(const struct local_sessions *sessions)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry)
        if (session->phase == LOCAL_ENDING && !session->failed)
            return true;
    return false;
}

void local_sessions_complete_terminations(struct local_sessions *sessions)
{
    (void)local_sessions_step(sessions, clock_boot_us());
    while (has_unfinished_termination(sessions)) {
        (void)usleep(ENDING_STEP_MS * 1000);
        (void)local_sessions_step(sessions, clock_boot_us());
    }
    step_states(sessions, clock_boot_us()); /* Removes the files of the terminated sessions. */
}

/* Returns true if the successor might not find a process that has survived the termination. */
static bool has_detached_target(const struct local_session *session)
{
    return session->n_targets > 0 && session->record.cgroup.path[0] == '\0' && session->closed;
}

void local_sessions_save(const struct local_sessions *sessions, struct wire_writer *out)
{
    const struct local_session *session;
    TAILQ_FOREACH (session, &sessions->all, entry) {
        if (session->guarded == NULL)
            continue;
        char *record = local_record_encode(&session->record);
        out->failed = out->failed || record == NULL;
        handover_login_put(out, HANDOVER_TABLE_LOGINS,
                           &(struct handover_login){.session = guard_session_save(session->guarded),
                                                    .id = slice_str(session->record.id),
                                                    .record = slice_str(record),
                                                    .closed = session->closed,
                                                    .unseen = session->unseen || has_detached_target(session)});
        free(record);
    }
}

/* The table takes precedence over the session's file, which may be outdated or missing. */
static void restore_session(struct local_sessions *sessions, const struct handover_login *saved)
{
    struct local_record record;
    CHECK(local_record_decode(saved->id, saved->record, &record));
    struct local_session *session = find_session(sessions, record.id);
    if (session == NULL) {
        struct process_handle handle = {.pid = record.client.pid, .start = record.client.start, .fd = -1};
        (void)process_open(&record.client, &handle);
        session = session_new(sessions, &record, &handle);
        add_session(session);
    }
    session->record = record;
    session->phase = LOCAL_OPEN;
    session->closed = saved->closed;
    session->unseen = saved->unseen;
    session->guarded = guard_session_restore(sessions->guard, &saved->session, session);
}

lapse_result local_sessions_restore(struct local_sessions *sessions, struct slice logins, struct lapse_error *error)
{
    struct handover_login saved;
    struct local_record record;
    for (struct slice rest = logins; handover_login_next(&rest, &saved);)
        if (!local_record_decode(saved.id, saved.record, &record))
            return lapse_fail(error, LAPSE_DATA_LOSS,
                              "the previous process has passed an invalid session; start the agent again");
    while (handover_login_next(&logins, &saved))
        restore_session(sessions, &saved);
    return lapse_ok();
}
