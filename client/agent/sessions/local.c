#include "client/agent/sessions/local.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/thread.h"
#include "client/agent/handover/handover.h"
#include "client/agent/limits.h"
#include "client/agent/sessions/local_sessions.h"
#include "client/limits.h"
#include "net/listen.h"

#define BACKLOG 64
#define EVENTS 64

/* A connected client. It has one request at a time, and is not read while that request waits on the pool. */
struct local_client {
    TAILQ_ENTRY(local_client) entry;
    struct agent_local *local;
    int fd;
    struct ucred peer;
    int64_t last_contact_us;
    struct local_wait *wait;
    bool gone; /* The client's socket is closed. The struct is freed after the current batch of events. */
};

/* A decision that runs on the pool. */
struct local_wait {
    struct worker_job job;
    struct agent_local *local;
    struct local_client *client; /* NULL if the client is closed. Only the local thread uses this. */
    struct local_request request;
    struct agent_response response;
    struct local_wait *next;
};

enum local_state { LOCAL_SERVING, LOCAL_PAUSING, LOCAL_PAUSED };

struct agent_local {
    struct agent_local_options options;
    int listener, epoll, wake;
    pthread_t thread;
    bool running;
    _Atomic(bool) stopping;
    /* The main thread requests PAUSING, and the loop confirms it with PAUSED once no request is in progress. */
    _Atomic(enum local_state) state;
    bool is_serving;      /* The listener and the clients are polled. */
    pthread_mutex_t lock; /* Protects `done`. */
    struct local_wait *done;
    TAILQ_HEAD(, local_client) clients;
    uint32_t n_clients;
    struct local_sessions sessions;
};

/* --- Clients ------------------------------------------------------------------------------------------------------ */

/* Closes the client without freeing it, because the current batch of events may still refer to it. */
static void client_close(struct local_client *client)
{
    if (client->gone)
        return;
    if (client->wait != NULL)
        client->wait->client = NULL;
    /* A starting child process may have a duplicate, which would keep the socket in the epoll set. */
    (void)epoll_ctl(client->local->epoll, EPOLL_CTL_DEL, client->fd, NULL);
    (void)close(client->fd);
    client->gone = true;
    client->local->n_clients--;
}

/* Starts or stops polling a client. While it waits for the pool, it is not read and its disconnect is not detected. */
static void client_listen(struct local_client *client, bool on)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = client};
    CHECK(epoll_ctl(client->local->epoll, on ? EPOLL_CTL_ADD : EPOLL_CTL_DEL, client->fd, &event) == 0);
}

static void free_gone(struct agent_local *local)
{
    struct local_client *client, *next;
    for (client = TAILQ_FIRST(&local->clients); client != NULL; client = next) {
        next = TAILQ_NEXT(client, entry);
        if (!client->gone)
            continue;
        TAILQ_REMOVE(&local->clients, client, entry);
        free(client);
    }
}

/* Sends and frees `text`. A client that does not read its responses is disconnected. */
static void send_response(struct local_client *client, char *text)
{
    size_t len = strlen(text);
    if (send(client->fd, text, len, MSG_DONTWAIT | MSG_NOSIGNAL) != (ssize_t)len)
        client_close(client);
    free(text);
}

static void send_error(struct local_client *client, const struct lapse_error *error)
{
    log_warn("local request refused", LOG_STR("error", error->message), LOG_I64("pid", client->peer.pid),
             LOG_I64("uid", client->peer.uid));
    send_response(client, local_response_error(error));
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Turns a permit into a denial, because the agent could not terminate the session later. */
static void refuse_session(struct local_client *client, const struct local_request *request,
                           struct agent_response *response, const struct lapse_error *error)
{
    log_warn("session refused", LOG_STR("error", error->message), LOG_I64("pid", client->peer.pid),
             LOG_STR("subject", request->check.subject), LOG_STR("resource", request->check.resource));
    response->permit = response->decision.permit = false;
    response->decision.valid_for_ms = 0;
    response->reason = "SESSION_REFUSED";
    const struct lapse_guard_query query = agent_query_of(&request->check);
    guard_record_denial(client->local->sessions.guard, &query, &(struct lapse_guard_decision){0}, response->reason,
                        false);
    (void)slice_to_cstr(slice_of(error->message, strnlen(error->message, sizeof response->detail - 1)),
                        response->detail, sizeof response->detail);
    send_response(client, local_response_decision(response));
}

static void begin_session(struct local_client *client, const struct local_request *request,
                          struct agent_response *response)
{
    struct local_begun begun;
    struct lapse_error error;
    lapse_result result =
        local_session_begin(&client->local->sessions, request, &response->decision, client->peer.pid, &begun, &error);
    if (!lapse_is_ok(result)) {
        refuse_session(client, request, response, &error);
        return;
    }
    memcpy(response->decision.grant, begun.grant, sizeof begun.grant);
    /* The check in PAM's account phase counted a use of the grant that it found. If the session runs under another
     * grant, record a use of that grant too. */
    if (request->check.is_repeated && strcmp(response->decision.grant, request->grant) != 0)
        lapse_guard_record_use(client->local->sessions.guard, response->decision.grant);
    response->permit = response->decision.permit = true;
    response->reason = "ALLOWS";
    send_response(client, local_response_begun(response, begun.id, begun.has_cgroup));
}

static void finish_request(struct local_client *client, const struct local_request *request,
                           struct agent_response *response)
{
    struct agent_local *local = client->local;
    struct lapse_error error;
    if (response->permit && request->op == LOCAL_SESSION_BEGIN)
        begin_session(client, request, response);
    else if (response->permit && (response->is_counted || !local->sessions.is_check_only) &&
             !lapse_is_ok(local_session_expect(&local->sessions, request, &response->decision, response->is_counted,
                                               client->peer.pid, &error)))
        refuse_session(client, request, response, &error);
    else
        send_response(client, local_response_decision(response));
}

/* Runs on a worker. */
static void run_waiting(struct worker_job *job)
{
    struct local_wait *wait = CONTAINER_OF(job, struct local_wait, job);
    struct agent_local *local = wait->local;
    agent_decide_waiting(local->options.decider, &wait->request.check, &wait->response);
    CHECK(pthread_mutex_lock(&local->lock) == 0);
    wait->next = local->done;
    local->done = wait;
    CHECK(pthread_mutex_unlock(&local->lock) == 0);
    CHECK(eventfd_write(local->wake, 1) == 0 || errno == EAGAIN);
}

static void wait_for_cluster(struct local_client *client, const struct local_request *request,
                             const struct agent_response *response)
{
    static const struct backlog_channel channel = {.name = "", .n_connections = LIMIT_LOCAL_CLIENTS};
    struct agent_local *local = client->local;
    struct local_wait *wait = mem_calloc(1, sizeof *wait);
    *wait = (struct local_wait){.job.run = run_waiting, .local = local, .request = *request, .response = *response};
    if (agent_decide_submit(local->options.decider, local->options.pool, &wait->job, &channel, &wait->request.check,
                            &wait->response)) {
        wait->client = client; /* The worker does not access this member. */
        client->wait = wait;
        client_listen(client, false);
        return;
    }
    finish_request(client, request, &wait->response);
    free(wait);
}

static void finish_waiting_requests(struct agent_local *local)
{
    struct local_wait *wait, *next;
    CHECK(pthread_mutex_lock(&local->lock) == 0);
    wait = local->done;
    local->done = NULL;
    CHECK(pthread_mutex_unlock(&local->lock) == 0);
    for (; wait != NULL; wait = next) {
        next = wait->next;
        if (wait->client != NULL) {
            wait->client->wait = NULL;
            if (local->is_serving)
                client_listen(wait->client, true);
            finish_request(wait->client, &wait->request, &wait->response);
        }
        free(wait);
    }
}

/* Returns whether the check in PAM's account phase has already consumed a use of `request->grant` for this session. A
 * grant without remaining uses is accepted only from the process that has consumed one. */
static bool has_consumed_use(const struct local_client *client, const struct local_request *request,
                             const struct agent_response *response)
{
    if (!response->is_counted || !request->check.is_repeated || request->check.revision != 0)
        return false;
    return local_session_is_expected(&client->local->sessions, client->peer.pid, request->grant) ||
           (strcmp(response->decision.verdict, "USE_REQUIRED") == 0 &&
            strcmp(response->decision.grant, request->grant) == 0);
}

static void serve_request(struct local_client *client, struct slice datagram)
{
    struct local_request request;
    struct lapse_error error;
    lapse_result result = datagram.len > LIMIT_LOCAL_MESSAGE
                              ? lapse_fail(&error, LAPSE_INVALID_ARGUMENT,
                                           "the datagram is too long; the limit is %u bytes", LIMIT_LOCAL_MESSAGE)
                              : local_request_parse(datagram, &request, &error);
    if (lapse_is_ok(result) && request.op == LOCAL_SESSION_END)
        result = local_session_end(&client->local->sessions, &request, client->peer.pid, &error);
    if (!lapse_is_ok(result)) {
        send_error(client, &error);
    } else if (request.op == LOCAL_SESSION_END) {
        send_response(client, local_response_ended());
    } else {
        struct agent_response response;
        request.check.is_repeated = request.op == LOCAL_SESSION_BEGIN && request.grant[0] != '\0';
        agent_decide_check(client->local->options.decider, &request.check, &response);
        if (has_consumed_use(client, &request, &response)) {
            /* Beginning the session verifies that this grant still allows the access. */
            memcpy(response.decision.grant, request.grant, sizeof response.decision.grant);
            begin_session(client, &request, &response);
        } else if (response.waits) {
            wait_for_cluster(client, &request, &response);
        } else {
            finish_request(client, &request, &response);
        }
    }
}

/* Reads one request. The kernel discards any passed descriptors, because there is no control buffer. */
static void on_client(struct local_client *client)
{
    uint8_t bytes[LIMIT_LOCAL_MESSAGE + 1];
    if (client->gone || client->wait != NULL)
        return;
    ssize_t n = recv(client->fd, bytes, sizeof bytes, MSG_DONTWAIT);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return;
    if (n <= 0) {
        client_close(client);
        return;
    }
    client->last_contact_us = clock_boot_us();
    serve_request(client, slice_of(bytes, (size_t)n));
}

/* --- Connections -------------------------------------------------------------------------------------------------- */

/* Returns true if the client is accepted. Sends an error message and returns false if its user is not allowed or there
 * are too many clients. */
static bool admit_client(struct local_client *client)
{
    struct agent_local *local = client->local;
    struct lapse_error error;
    if (!agent_callers_contain(&local->options.config->local_callers, client->peer.uid))
        (void)lapse_fail(&error, LAPSE_PERMISSION_DENIED,
                         "permission denied: uid %u is not listed in the agent's local.uids",
                         (unsigned)client->peer.uid);
    else if (local->n_clients > LIMIT_LOCAL_CLIENTS)
        (void)lapse_fail(&error, LAPSE_RESOURCE_EXHAUSTED, "too many clients are connected; the limit is %u",
                         LIMIT_LOCAL_CLIENTS);
    else
        return true;
    send_error(client, &error);
    client_close(client);
    return false;
}

/* Accepts -1. */
static void add_client(struct agent_local *local, int fd)
{
    struct local_client *client;
    socklen_t len = sizeof client->peer;
    if (fd < 0)
        return;
    client = mem_calloc(1, sizeof *client);
    *client = (struct local_client){.local = local, .fd = fd, .last_contact_us = clock_boot_us()};
    CHECK(getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &client->peer, &len) == 0);
    TAILQ_INSERT_TAIL(&local->clients, client, entry);
    local->n_clients++;
    if (admit_client(client) && local->is_serving)
        client_listen(client, true);
}

/* --- The loop ----------------------------------------------------------------------------------------------------- */

/* An event without a pointer means that the process that opened a session has exited. local_sessions_step handles the
 * exit. */
static void on_event(struct agent_local *local, const struct epoll_event *event)
{
    if (event->data.ptr == &local->listener) {
        add_client(local, accept4(local->listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK));
    } else if (event->data.ptr == &local->wake) {
        eventfd_t count;
        CHECK(eventfd_read(local->wake, &count) == 0 || errno == EAGAIN || errno == EINTR);
    } else if (event->data.ptr != NULL) {
        on_client(event->data.ptr);
    }
}

static void apply_state(struct agent_local *local)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &local->listener};
    struct local_client *client;
    enum local_state state = local->state;
    const bool must_serve = state == LOCAL_SERVING;
    bool is_idle = true;
    if (must_serve != local->is_serving)
        CHECK(epoll_ctl(local->epoll, must_serve ? EPOLL_CTL_ADD : EPOLL_CTL_DEL, local->listener, &event) == 0);
    TAILQ_FOREACH (client, &local->clients, entry) {
        is_idle = is_idle && client->wait == NULL;
        if (must_serve != local->is_serving && client->wait == NULL)
            client_listen(client, must_serve);
    }
    local->is_serving = must_serve;
    if (state == LOCAL_PAUSING && is_idle)
        local->state = LOCAL_PAUSED;
}

static void *run_loop(void *arg)
{
    struct agent_local *local = arg;
    struct epoll_event events[EVENTS];
    thread_set_name("sessions");
    while (!atomic_load(&local->stopping)) {
        int due_ms = local_sessions_step(&local->sessions, clock_boot_us());
        /* Disconnect idle clients. */
        struct local_client *client;
        TAILQ_FOREACH (client, &local->clients, entry)
            if (client->wait == NULL && clock_boot_us() - client->last_contact_us > LIMIT_LOCAL_IDLE_MS * 1000LL)
                client_close(client);
        free_gone(local);
        apply_state(local);
        if (local->n_clients > 0 && (due_ms < 0 || due_ms > (int)LIMIT_LOCAL_IDLE_MS))
            due_ms = (int)LIMIT_LOCAL_IDLE_MS; /* Wake up for the next idle check. */
        int n = epoll_wait(local->epoll, events, EVENTS, due_ms);
        CHECK(n >= 0 || errno == EINTR);
        for (int i = 0; i < n; i++)
            on_event(local, &events[i]);
        finish_waiting_requests(local);
    }
    return NULL;
}

/* --- Starting and stopping ---------------------------------------------------------------------------------------- */

/* If users other than root are allowed, the socket is open to all users, and the peer's credentials decide. */
static lapse_result open_listener(const struct agent_config *config, struct handover *inherited, int *listener,
                                  struct lapse_error *error)
{
    const char *path = config->local + strlen("unix:");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    bool only_root = config->local_callers.n == 1 && config->local_callers.uids[0] == 0;
    if (inherited != NULL && (*listener = handover_take_descriptor(inherited, inherited->table.local_listener)) >= 0) {
        (void)chmod(path, only_root ? 0600 : 0666);
        return lapse_ok();
    }
    lapse_result result = listen_clear(config->local, error);
    if (!lapse_is_ok(result))
        return result;
    CHECK(slice_to_cstr(slice_str(path), address.sun_path, sizeof address.sun_path));
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    mode_t before = umask(0177);
    bool bound = fd >= 0 && bind(fd, (struct sockaddr *)&address, sizeof address) == 0;
    (void)umask(before);
    if (bound && (only_root || chmod(path, 0666) == 0) && listen(fd, BACKLOG) == 0) {
        *listener = fd;
        return lapse_ok();
    }
    result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot listen on %s: %s", config->local, strerror(errno));
    if (fd >= 0)
        (void)close(fd);
    return result;
}

static lapse_result restore_state(struct agent_local *local, struct handover *handover, struct lapse_error *error)
{
    struct handover_file file;
    const lapse_result result = local_sessions_restore(&local->sessions, handover->table.logins, error);
    for (struct slice rest = handover->table.local_callers; lapse_is_ok(result) && handover_file_next(&rest, &file);)
        add_client(local, handover_take_descriptor(handover, file));
    local->state = LOCAL_PAUSED;
    return result;
}

lapse_result agent_local_start(const struct agent_local_options *options, struct agent_local **out,
                               struct lapse_error *error)
{
    struct agent_local *local = mem_calloc(1, sizeof *local);
    *local = (struct agent_local){.options = *options, .listener = -1};
    TAILQ_INIT(&local->clients);
    CHECK(pthread_mutex_init(&local->lock, NULL) == 0);
    CHECK((local->epoll = epoll_create1(EPOLL_CLOEXEC)) >= 0);
    CHECK((local->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) >= 0);
    /* Listen first, because the sessions' records belong to the running agent if the socket is in use. */
    lapse_result result = open_listener(options->config, options->inherited, &local->listener, error);
    if (lapse_is_ok(result))
        result = local_sessions_init(&local->sessions, options->guard, options->config->local_state,
                                     options->config->point.lease_ms * 1000LL, local->epoll, local->wake, error);
    if (lapse_is_ok(result) && options->inherited != NULL)
        result = restore_state(local, options->inherited, error);
    local->sessions.is_check_only = options->config->ends == LAPSE_TERMINATION_NONE;
    if (!lapse_is_ok(result)) {
        if (local->listener >= 0)
            listen_remove(options->config->local);
        agent_local_free(local);
        return result;
    }
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &local->wake};
    CHECK(epoll_ctl(local->epoll, EPOLL_CTL_ADD, local->wake, &event) == 0);
    CHECK(thread_start(&local->thread, run_loop, local) == 0);
    local->running = true;
    *out = local;
    return lapse_ok();
}

void agent_local_scan(struct agent_local *local)
{
    local_sessions_scan(&local->sessions);
}

static void stop_thread(struct agent_local *local)
{
    atomic_store(&local->stopping, true);
    CHECK(eventfd_write(local->wake, 1) == 0);
    CHECK(pthread_join(local->thread, NULL) == 0);
    local->running = false;
}

void agent_local_stop(struct agent_local *local)
{
    struct local_client *client;
    if (local == NULL || !local->running)
        return;
    listen_remove(local->options.config->local);
    stop_thread(local);
    finish_waiting_requests(local);
    TAILQ_FOREACH (client, &local->clients, entry)
        client_close(client);
    free_gone(local);
}

void agent_local_free(struct agent_local *local)
{
    if (local == NULL)
        return;
    CHECK(!local->running && local->done == NULL);
    local_sessions_free(&local->sessions);
    if (local->listener >= 0)
        (void)close(local->listener);
    (void)close(local->wake);
    (void)close(local->epoll);
    CHECK(pthread_mutex_destroy(&local->lock) == 0);
    free(local);
}

/* --- Handover ----------------------------------------------------------------------------------------------------- */

static void set_state(struct agent_local *local, enum local_state state)
{
    if (local == NULL)
        return;
    local->state = state;
    CHECK(eventfd_write(local->wake, 1) == 0);
}

void agent_local_pause(struct agent_local *local)
{
    set_state(local, LOCAL_PAUSING);
}

void agent_local_resume(struct agent_local *local)
{
    set_state(local, LOCAL_SERVING);
}

bool agent_local_is_idle(const struct agent_local *local)
{
    return local == NULL || local->state == LOCAL_PAUSED;
}

void agent_local_halt(struct agent_local *local)
{
    if (local == NULL)
        return;
    stop_thread(local);
    local_sessions_complete_terminations(&local->sessions);
}

void agent_local_save(const struct agent_local *local, struct handover *handover)
{
    const struct local_client *client;
    if (local == NULL)
        return;
    handover->table.local_listener = handover_add_descriptor(handover, local->listener);
    TAILQ_FOREACH (client, &local->clients, entry)
        if (!client->gone && client->wait == NULL) {
            const struct handover_file file = handover_add_descriptor(handover, client->fd);
            handover_file_put(&handover->lists, HANDOVER_TABLE_LOCAL_CALLERS, &file);
        }
    local_sessions_save(&local->sessions, &handover->lists);
}
