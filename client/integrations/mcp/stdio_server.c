/* See stdio_server.h. The states of a link's process:
 *
 *   NONE --a request--> INITIALIZING --the server replies--> RUNNING --stop--> CANCELLING --> KILLING --exit--> NONE
 *     '--the session's first one--------------------------------^--------results arrive--'       '--overdue: exposure
 *
 * Requests that arrive in a state other than RUNNING wait for the next process. */
#include "client/integrations/mcp/stdio_server.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/queue.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/integrations/mcp/limits.h"
#include "client/integrations/mcp/lines.h"
#include "client/integrations/mcp/server_supervisor.h"
#include "client/lib/program/program.h"

/* The ID of the `initialize` request that the gateway replays to a new process. The core's IDs are positive, so they
 * cannot collide with it. */
#define INITIALIZE_ID 0
#define CAPACITY_POLL_MS 20
#define EXIT_REASON_SIZE 80

enum link_state { LINK_NONE, LINK_INITIALIZING, LINK_RUNNING, LINK_CANCELLING, LINK_KILLING };

struct request {
    TAILQ_ENTRY(request) entry;
    struct mcp_call *call;
    json_t *waiting;    /* The message, until it is written to a process. */
    bool must_end;      /* The core is waiting for the request to be terminated. */
    const char *unsent; /* Why the request will never be sent. The loop reports this reason to the core. */
};

struct process {
    uv_process_t handle;
    struct stdio_server *server;
    struct link *link;
    uint64_t number; /* The number of the process's record (server_records.h). */
    struct server_supervisor_page *page;
    bool has_output;
};

struct link {
    struct stdio_server *server;
    LIST_ENTRY(link) entry;
    struct mcp_session *session; /* NULL if closed. */
    enum link_state state;
    struct process *process;
    struct lines *lines;
    const char *reason;  /* KILLING: the reason, or NULL if the process exits by itself */
    json_t *initialize;  /* The AI agent's `initialize`, or NULL if it has sent none. */
    json_t *initialized; /* The AI agent's notifications/initialized, or NULL. */
    int64_t due_ms;      /* CANCELLING: the end of this state; KILLING: the next attempt */
    int64_t used_ms;     /* When the link's last request finished. */
    bool is_overdue;     /* KILLING: the processes did not exit in time */
    uv_timer_t timer;
    TAILQ_HEAD(, request) requests;
};

struct stdio_server {
    struct enforcement_point *point;
    const struct mcp_config *config;
    const struct program_user *user; /* NULL if the servers run as the gateway's user. */
    char **arguments, **environment;
    const struct server_records *records;
    uint64_t n_started;
    LIST_HEAD(, link) links;
    uint32_t n_processes;
    /* Since the last output of a process: the first subject whose process exited without any output, or "", and how the
     * process of another subject then did the same, or "". One AI agent's input may crash its own process. */
    char failed_subject[LIMIT_SUBJECT + 1], start_failure[EXIT_REASON_SIZE];
    void (*done)(void *arg);
    void *done_arg;
};

static void step_link(uv_timer_t *timer);

static void step_soon(struct link *link)
{
    CHECK(uv_timer_start(&link->timer, step_link, 0, 0) == 0);
}

static void free_when_done(struct stdio_server *server)
{
    if (server->done == NULL || !LIST_EMPTY(&server->links) || server->n_processes > 0)
        return;
    server->done(server->done_arg);
    free(server->arguments);
    free(server->environment);
    free(server);
}

/* --- Terminating a process ---------------------------------------------------------------------------------------- */

static void kill_process(struct link *link, const char *reason)
{
    if (link->state == LINK_KILLING || link->state == LINK_NONE)
        return;
    link->state = LINK_KILLING;
    link->reason = reason;
    link->due_ms = clock_boot_ms() + LIMIT_MCP_STOP_MS - LIMIT_MCP_CANCEL_MS;
    (void)uv_process_kill(&link->process->handle, SIGTERM);
    step_soon(link);
}

/* Reports the calls as exposures until the supervisor exits. A server can stop its supervisors, so each retry resumes
 * them. */
static void retry_kill(struct link *link)
{
    const pid_t supervisor = link->process->page->supervisor;
    if (link->is_overdue) {
        (void)uv_process_kill(&link->process->handle, SIGCONT);
        if (supervisor > 0)
            (void)kill(supervisor, SIGCONT);
    } else {
        log_error("timed out waiting for the MCP server's processes to exit",
                  LOG_I64("supervisor", link->process->handle.pid));
    }
    link->is_overdue = true;
    link->due_ms = clock_boot_ms() + LIMIT_MCP_STOP_MS;
    for (struct request *request = TAILQ_FIRST(&link->requests); request != NULL;
         request = TAILQ_NEXT(request, entry)) {
        if (request->waiting != NULL)
            request->unsent = "the previous server process has not exited";
        else if (request->unsent == NULL)
            mcp_server_stalled(request->call, "some of the server's processes may still be running");
    }
}

/* Reports the outcome of all calls that the process has received to the core. */
static void leave_process(struct link *link, enum mcp_stop_outcome stop_outcome, const char *reason)
{
    link->state = LINK_KILLING;
    lines_drain(link->lines);
    link->process = NULL;
    link->is_overdue = false;
    if (link->session != NULL)
        mcp_server_exited(link->session, stop_outcome, reason);
    /* The exit of a relay covers local jobs, but it is no evidence about a call that has not returned. */
    if (link->server->config->is_relayed)
        stop_outcome = MCP_STOP_UNKNOWN;
    for (struct request *next, *request = TAILQ_FIRST(&link->requests); request != NULL; request = next) {
        next = TAILQ_NEXT(request, entry);
        if (request->waiting == NULL && request->unsent == NULL)
            mcp_server_stopped(request->call, stop_outcome, reason);
    }
    lines_close(link->lines);
    link->lines = NULL;
    link->state = LINK_NONE;
    step_soon(link);
}

static void on_process_closed(uv_handle_t *handle)
{
    struct process *process = CONTAINER_OF(handle, struct process, handle);
    struct stdio_server *server = process->server;
    if (process->page->all_dead)
        server_records_remove(server->records, process->number);
    (void)munmap(process->page, sizeof *process->page);
    free(process);
    server->n_processes--;
    free_when_done(server);
}

static void note_failed_start(struct stdio_server *server, const char *subject, const char *reason)
{
    if (server->failed_subject[0] == '\0')
        (void)snprintf(server->failed_subject, sizeof server->failed_subject, "%s", subject);
    else if (strcmp(server->failed_subject, subject) != 0)
        (void)snprintf(server->start_failure, sizeof server->start_failure, "%s", reason);
}

static void on_exit_of_supervisor(uv_process_t *handle, int64_t code, int signal)
{
    struct process *process = CONTAINER_OF(handle, struct process, handle);
    struct link *link = process->link;
    const bool all_dead = process->page->all_dead;
    const bool is_unexpected = link->reason == NULL;
    char reason[EXIT_REASON_SIZE];
    uv_close((uv_handle_t *)handle, on_process_closed);
    (void)snprintf(reason, sizeof reason, "the server process exited with code %d",
                   signal != 0 ? 128 + signal : (int)code);
    if (is_unexpected) {
        log_warn("the MCP server exited unexpectedly", LOG_STR("error", reason));
        /* Fail the waiting requests. Otherwise a server that cannot start would be restarted forever. */
        for (struct request *request = TAILQ_FIRST(&link->requests); request != NULL;
             request = TAILQ_NEXT(request, entry))
            if (request->waiting != NULL)
                request->unsent = "the server process exited";
    }
    leave_process(link, all_dead ? MCP_STOP_DEAD : MCP_STOP_UNKNOWN,
                  !all_dead              ? "some of the server's processes may still be running"
                  : link->reason != NULL ? link->reason
                                         : reason);
    /* leave_process has read the remaining output, unless the AI agent has exceeded its share. */
    if (is_unexpected && !process->has_output && link->session != NULL)
        note_failed_start(link->server, mcp_session_subject(link->session), reason);
}

/* --- Output of the process ---------------------------------------------------------------------------------------- */

static void on_line(void *arg, struct slice line)
{
    struct link *link = arg;
    json_t *message = link->state == LINK_INITIALIZING ? mcp_message_read(line) : NULL;
    json_t *id = json_object_get(message, "id");
    if (link->process != NULL)
        link->process->has_output = true;
    link->server->failed_subject[0] = link->server->start_failure[0] = '\0';
    if (json_is_integer(id) && json_integer_value(id) == INITIALIZE_ID && json_object_get(message, "method") == NULL) {
        link->state = LINK_RUNNING;
        if (link->initialized != NULL)
            (void)lines_send(link->lines, link->initialized, NULL);
        step_soon(link);
    } else if (link->session != NULL && !mcp_server_message(link->session, NULL, line)) {
        kill_process(link, "the server sent a message with too many values");
    }
    json_decref(message);
}

/* The supervisor also holds the server's output pipe, so the end of the output means that the supervisor is exiting,
 * unless a line was too long. */
static void on_end(void *arg, const char *reason)
{
    struct link *link = arg;
    if (link->process != NULL && !link->process->page->all_dead)
        kill_process(link, reason);
}

static bool may_write(void *arg, void *tag)
{
    const struct request *request = tag;
    return ((struct link *)arg)->state != LINK_KILLING && mcp_call_may_pass(request->call);
}

static bool may_read(void *arg)
{
    const struct link *link = arg;
    return link->session == NULL || mcp_session_has_time(link->session);
}

/* --- Idle processes ----------------------------------------------------------------------------------------------- */

static bool is_alive(const struct link *link)
{
    return link->state != LINK_NONE && link->state != LINK_KILLING;
}

static bool is_idle(const struct link *link)
{
    return link->state == LINK_RUNNING && TAILQ_EMPTY(&link->requests);
}

static bool belongs_to(const struct link *link, const char *subject)
{
    return subject == NULL || strcmp(mcp_session_subject(link->session), subject) == 0;
}

/* The session continues, and its next request starts a new process. */
static void evict_process(struct link *link, const char *reason)
{
    log_info("stopping an idle MCP server", LOG_STR("subject", mcp_session_subject(link->session)),
             LOG_STR("reason", reason));
    kill_process(link, reason);
}

/* Sessions whose client is connected are evicted last. */
static bool is_evicted_before(const struct link *link, const struct link *other)
{
    const bool is_connected = mcp_session_presence(link->session) == MCP_CONNECTED;
    if (is_connected != (mcp_session_presence(other->session) == MCP_CONNECTED))
        return !is_connected;
    return link->used_ms <= other->used_ms;
}

/* Evicts the least recently used idle process of `subject`, or of any subject if that is NULL. Returns false if none is
 * idle. */
static bool evict_oldest(struct stdio_server *server, const char *subject, const char *reason)
{
    struct link *oldest = NULL;
    for (struct link *link = LIST_FIRST(&server->links); link != NULL; link = LIST_NEXT(link, entry))
        if (is_idle(link) && belongs_to(link, subject) && (oldest == NULL || is_evicted_before(link, oldest)))
            oldest = link;
    if (oldest != NULL)
        evict_process(oldest, reason);
    return oldest != NULL;
}

/* Evicts idle processes so that the session can start a process. Returns NULL if it can start now, or as soon as a
 * process that is being killed has exited. Otherwise returns the reason, which is sent to the AI agent. */
static const char *free_capacity(struct link *link)
{
    struct stdio_server *server = link->server;
    const char *subject = mcp_session_subject(link->session);
    uint32_t n_own = 0, n_staying = 0;
    for (const struct link *each = LIST_FIRST(&server->links); each != NULL; each = LIST_NEXT(each, entry)) {
        n_own += is_alive(each) && belongs_to(each, subject);
        n_staying += is_alive(each) || each->is_overdue;
    }
    if (n_own >= server->config->servers_max)
        return evict_oldest(server, subject, "its AI agent has reached agents.servers-max")
                   ? NULL
                   : "this AI agent has reached its limit of server processes (agents.servers-max), and all of them "
                     "are busy";
    if (n_staying >= LIMIT_MCP_SERVERS && !evict_oldest(server, NULL, "the gateway has reached its limit of servers"))
        return "the gateway has reached its limit of server processes, and all of them are busy";
    return NULL;
}

static void evict_if_unused(struct link *link, int64_t now_ms)
{
    const enum mcp_presence presence = mcp_session_presence(link->session);
    if (presence == MCP_CONNECTED)
        link->used_ms = now_ms;
    else if (now_ms - link->used_ms >= link->server->config->idle_ms)
        evict_process(link, "server.idle-ms has passed");
    else if (presence == MCP_DISCONNECTED && now_ms - link->used_ms >= LIMIT_MCP_DISCONNECTED_MS)
        evict_process(link, "its client has disconnected");
}

/* --- A new process ------------------------------------------------------------------------------------------------ */

/* Returns false if a limit of the machine is reached. */
static bool start_process(struct link *link)
{
    static const struct lines_callbacks callbacks = {on_line, on_end, may_write, may_read};
    struct stdio_server *server = link->server;
    struct server_supervisor_page *page = MAP_FAILED;
    int to[2] = {-1, -1}, from[2] = {-1, -1}, memory = memfd_create(SERVER_SUPERVISOR_NAME, MFD_CLOEXEC);
    if (memory >= 0 && ftruncate(memory, sizeof *page) == 0 && pipe2(to, O_CLOEXEC) == 0 && pipe2(from, O_CLOEXEC) == 0)
        page = mmap(NULL, sizeof *page, PROT_READ | PROT_WRITE, MAP_SHARED, memory, 0);
    const uint64_t number = ++server->n_started;
    const int record = page == MAP_FAILED ? -1 : server_records_create(server->records, number);
    if (page != MAP_FAILED && record < 0)
        (void)munmap(page, sizeof *page);
    if (record >= 0) {
        struct process *process = mem_alloc(sizeof *process);
        uv_stdio_container_t files[] = {{UV_INHERIT_FD, {.fd = to[0]}},
                                        {UV_INHERIT_FD, {.fd = from[1]}},
                                        {UV_INHERIT_FD, {.fd = STDERR_FILENO}},
                                        [SERVER_SUPERVISOR_PAGE_FD] = {UV_INHERIT_FD, {.fd = memory}},
                                        [SERVER_SUPERVISOR_RECORD_FD] = {UV_INHERIT_FD, {.fd = record}}};
        /* Start the supervisor in its own session, so that it survives if the gateway's process group is killed. */
        const uv_process_options_t options = {.exit_cb = on_exit_of_supervisor,
                                              .file = "/proc/self/exe",
                                              .args = server->arguments,
                                              .env = server->environment,
                                              .flags = UV_PROCESS_DETACHED,
                                              .stdio_count = ARRAY_LEN(files),
                                              .stdio = files};
        *process = (struct process){.server = server, .link = link, .number = number, .page = page};
        page->gateway = getpid();
        page->init_lock = server->records->init_lock;
        page->all_dead = true;
        page->has_user = server->user != NULL;
        if (page->has_user)
            page->user = *server->user;
        server->n_processes++;
        if (uv_spawn(&server->point->loop, &process->handle, &options) == 0)
            link->process = process;
        else
            uv_close((uv_handle_t *)&process->handle, on_process_closed);
    }
    const int unused[] = {
        memory, record, to[0], from[1], link->process == NULL ? to[1] : -1, link->process == NULL ? from[0] : -1};
    for (size_t i = 0; i < ARRAY_LEN(unused); i++)
        if (unused[i] >= 0)
            (void)close(unused[i]);
    if (link->process == NULL)
        return false;
    link->lines = lines_open(&server->point->loop, from[0], to[1], LIMIT_MCP_RESULT_BYTES, &callbacks, link);
    CHECK(link->lines != NULL);
    link->reason = NULL;
    link->state = link->initialize != NULL ? LINK_INITIALIZING : LINK_RUNNING;
    if (link->initialize != NULL)
        (void)lines_send(link->lines, link->initialize, NULL);
    return true;
}

/* Starts a process, unless it must wait for an evicted one to exit. Returns NULL, or the reason for a failure. */
static const char *start_when_possible(struct link *link)
{
    const char *problem = free_capacity(link);
    if (problem != NULL)
        return problem;
    if (link->server->n_processes >= LIMIT_MCP_SERVERS)
        CHECK(uv_timer_start(&link->timer, step_link, CAPACITY_POLL_MS, 0) == 0);
    else if (!start_process(link))
        return "the gateway cannot start another server process";
    return NULL;
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Sets the time at which the supervisor terminates the server if this process is frozen. */
static void update_supervisor_deadline(const struct link *link)
{
    struct lapse_guard_status status;
    const int64_t now_ms = clock_boot_ms();
    lapse_guard_get_status(link->server->point->guard, &status);
    const int64_t retained_ms = link->session == NULL ? -1 : mcp_session_retained_ms(link->session);
    int64_t left_ms = min_i64(status.sessions_valid_for_ms, retained_ms < 0 ? INT64_MAX : retained_ms);
    for (const struct request *request = TAILQ_FIRST(&link->requests); request != NULL;
         request = TAILQ_NEXT(request, entry))
        left_ms = min_i64(left_ms, mcp_call_get_status(request->call).left_ms);
    link->process->page->until_ms =
        TAILQ_EMPTY(&link->requests) && retained_ms < 0 ? 0 : now_ms + left_ms + LIMIT_MCP_STOP_MS;
}

static void write_request(struct link *link, struct request *request)
{
    json_t *message = request->waiting;
    update_supervisor_deadline(link);
    if (!lines_send(link->lines, message, request)) {
        request->unsent = "the server is not reading its input";
        step_soon(link);
        return;
    }
    request->waiting = NULL;
    if (strcmp(json_string_value(json_object_get(message, "method")), "initialize") == 0) {
        json_decref(link->initialize);
        link->initialize = json_copy(message);
        CHECK(json_object_set_new(link->initialize, "id", json_integer(INITIALIZE_ID)) == 0);
    }
    json_decref(message);
}

static void on_link_closed(uv_handle_t *timer)
{
    struct link *link = CONTAINER_OF(timer, struct link, timer);
    struct stdio_server *server = link->server;
    LIST_REMOVE(link, entry);
    json_decref(link->initialize);
    json_decref(link->initialized);
    free(link);
    free_when_done(server);
}

/* Performs the work that is due, and the work that cannot be done within a call from the core. */
static void step_link(uv_timer_t *timer)
{
    struct link *link = CONTAINER_OF(timer, struct link, timer);
    bool must_end = false;
    if (link->state == LINK_KILLING && clock_boot_ms() >= link->due_ms)
        retry_kill(link);
    for (struct request *next, *request = TAILQ_FIRST(&link->requests); request != NULL; request = next) {
        next = TAILQ_NEXT(request, entry);
        const bool waits = request->waiting != NULL && request->unsent == NULL;
        if (waits && link->state == LINK_NONE)
            request->unsent = start_when_possible(link);
        if (waits && link->state == LINK_RUNNING)
            write_request(link, request);
        if (request->unsent != NULL)
            mcp_server_stopped(request->call, MCP_STOP_UNSENT, request->unsent);
        else
            must_end |= request->must_end;
    }
    if (link->state == LINK_CANCELLING && !must_end) {
        link->state = LINK_RUNNING;
        step_soon(link);
    } else if (link->session == NULL && link->state == LINK_NONE) {
        uv_close((uv_handle_t *)timer, on_link_closed);
    } else if (link->state == LINK_CANCELLING && clock_boot_ms() >= link->due_ms) {
        kill_process(link, "the gateway killed the server's processes to stop another call");
    } else if (link->state == LINK_CANCELLING || link->state == LINK_KILLING) {
        const int64_t left_ms = link->due_ms - clock_boot_ms();
        CHECK(uv_timer_start(timer, step_link, left_ms > 0 ? (uint64_t)left_ms : 0, 0) == 0);
    }
}

/* --- Operations for the core -------------------------------------------------------------------------------------- */

static void *open_link(void *arg, struct mcp_session *session)
{
    struct link *link = mem_alloc(sizeof *link);
    *link = (struct link){.server = arg, .session = session};
    TAILQ_INIT(&link->requests);
    CHECK(uv_timer_init(&link->server->point->loop, &link->timer) == 0);
    LIST_INSERT_HEAD(&link->server->links, link, entry);
    return link;
}

static void send_message(void *arg, struct mcp_call *call, const json_t *message)
{
    struct link *link = arg;
    json_t *copy = json_copy((json_t *)(uintptr_t)message);
    const char *method = json_string_value(json_object_get(message, "method"));
    if (call != NULL) {
        struct request *request = mem_alloc(sizeof *request);
        *request = (struct request){.call = call, .waiting = copy};
        *mcp_call_data(call) = request;
        TAILQ_INSERT_TAIL(&link->requests, request, entry);
        if (link->state == LINK_RUNNING)
            write_request(link, request);
        else
            step_soon(link);
        return;
    }
    const bool is_initialized = method != NULL && strcmp(method, "notifications/initialized") == 0;
    if (link->state == LINK_RUNNING || link->state == LINK_CANCELLING ||
        (link->state == LINK_INITIALIZING && method == NULL))
        (void)lines_send(link->lines, message, NULL);
    if (is_initialized && link->initialized == NULL)
        link->initialized = json_incref(copy);
    json_decref(copy);
}

static bool stop_call(void *arg, struct mcp_call *call, bool enforce)
{
    struct link *link = arg;
    struct request *request = *mcp_call_data(call);
    if (request->waiting != NULL || request->unsent != NULL || lines_withdraw(link->lines, request)) {
        request->unsent = "the call was stopped before it was sent";
    } else {
        json_t *cancellation = mcp_call_cancellation(call);
        (void)lines_send(link->lines, cancellation, NULL);
        json_decref(cancellation);
        request->must_end |= enforce;
        if (enforce && link->state == LINK_RUNNING) {
            link->state = LINK_CANCELLING;
            link->due_ms = clock_boot_ms() + LIMIT_MCP_CANCEL_MS;
        }
    }
    step_soon(link);
    return request->unsent == NULL;
}

static void forget_call(void *arg, struct mcp_call *call)
{
    struct link *link = arg;
    struct request *request = *mcp_call_data(call);
    if (link->lines != NULL)
        (void)lines_withdraw(link->lines, request);
    if (request->must_end)
        step_soon(link);
    TAILQ_REMOVE(&link->requests, request, entry);
    link->used_ms = clock_boot_ms();
    json_decref(request->waiting);
    free(request);
}

static void kill_server(void *arg, const char *reason)
{
    struct link *link = arg;
    if (is_alive(link))
        log_info("stopping an MCP server", LOG_STR("subject", mcp_session_subject(link->session)),
                 LOG_STR("reason", reason));
    kill_process(link, reason);
}

static void close_link(void *arg)
{
    struct link *link = arg;
    link->session = NULL;
    kill_process(link, "the session was closed");
    step_soon(link);
}

const struct mcp_server_ops stdio_server_ops = {.open = open_link,
                                                .send = send_message,
                                                .stop = stop_call,
                                                .forget = forget_call,
                                                .close = close_link,
                                                .kill = kill_server,
                                                .starts_processes = true};

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

/* Returns true for the gateway's own variables and the AI agent's token. */
static bool is_private(const char *variable)
{
    static const char *const prefixes[] = {"LAPSE_", "NOTIFY_SOCKET=", "WATCHDOG_", "CREDENTIALS_DIRECTORY="};
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (slice_starts_with(slice_str(variable), slice_str(prefixes[i])))
            return true;
    return false;
}

struct stdio_server *stdio_server_new(struct enforcement_point *point, const struct mcp_config *config,
                                      char *const *command, const struct server_user *user,
                                      const struct server_records *records)
{
    static char name[] = SERVER_SUPERVISOR_NAME;
    struct stdio_server *server = mem_calloc(1, sizeof *server);
    size_t n = 0;
    server->point = point;
    server->config = config;
    server->user = user->is_separate ? &user->ids : NULL;
    server->records = records;
    while (command[n] != NULL)
        n++;
    server->arguments = mem_calloc(n + 2, sizeof *command);
    server->arguments[0] = name;
    memcpy(server->arguments + 1, command, n * sizeof *command);
    char **environment = server->environment = program_environment(user->variables);
    for (char **each = environment; *each != NULL; each++)
        if (!is_private(*each))
            *environment++ = *each;
    *environment = NULL;
    return server;
}

void stdio_server_tick(struct stdio_server *server)
{
    for (struct link *link = LIST_FIRST(&server->links); link != NULL; link = LIST_NEXT(link, entry)) {
        if (link->process != NULL) {
            update_supervisor_deadline(link);
            lines_resume(link->lines);
        }
        if (is_idle(link))
            evict_if_unused(link, clock_boot_ms());
    }
}

void stdio_server_add_problems(const struct stdio_server *server, struct point_problems *problems)
{
    char problem[POINT_PROBLEM_SIZE] = "";
    const char *command = server->arguments[1];
    struct point_problems records = {0};
    if (server->records->directory[0] != '\0')
        point_problems_add_directory(&records, server->records->directory);
    if (records.worst != POINT_SERVES) {
        point_problems_add(problems, NULL, records.worst, records.text);
    } else if (!program_exists(command)) {
        cstr_append(problem, sizeof problem, "cannot start the MCP server: %s is missing or not executable", command);
        point_problems_add(problems, NULL, POINT_SERVES_NOTHING, problem);
    } else if (server->start_failure[0] != '\0') {
        /* The gateway stays ready, because only the next call can show that the server starts again. */
        cstr_append(problem, sizeof problem, "the MCP server fails at startup: %s", server->start_failure);
        point_problems_add(problems, NULL, POINT_SERVES_PARTLY, problem);
    }
}

void stdio_server_close(struct stdio_server *server, void (*done)(void *arg), void *arg)
{
    server->done = done;
    server->done_arg = arg;
    free_when_done(server);
}
