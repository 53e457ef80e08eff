#include "bench/lapse/fleet.h"

#include <dlfcn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "client/lib/include/lapse_guard.h"

#define READY_MS 60000
/* The symbol version in client/lib/lapse.map. The structs of a library with another version have other layouts. */
#define LIBRARY_ABI "LAPSE_6"

/* The functions of liblapse that the points use, without their prefix. */
#define LIBRARY_FUNCTIONS(X)                                                                                           \
    X(version)                                                                                                         \
    X(guard_open)                                                                                                      \
    X(guard_close)                                                                                                     \
    X(guard_wait_ready)                                                                                                \
    X(guard_wait_revision)                                                                                             \
    X(guard_get_status)                                                                                                \
    X(guard_check)                                                                                                     \
    X(guard_session_begin)                                                                                             \
    X(guard_session_data)                                                                                              \
    X(guard_session_close)
#define DECLARE_FUNCTION(name) __typeof__(lapse_##name) *name;
#define LINK_FUNCTION(name) .name = lapse_##name,
#define LOAD_FUNCTION(name) &&(library->name = dlsym(handle, "lapse_" #name)) != NULL

struct library {
    LIBRARY_FUNCTIONS(DECLARE_FUNCTION)
};

/* An enforcement point. It is an agent if `guard` is NULL. */
struct fleet_point {
    struct lapse_guard *guard;
    struct sidecar agent;
};

struct fleet_session {
    struct fleet_access *access;
    struct lapse_guard_session *handle; /* NULL at an agent. */
    int point_fd, user_fd;              /* The ends of the socket pair. `user_fd` is -1 if there is none. */
    atomic_bool is_open;                /* The thread that clears it closes `point_fd` and `handle`. */
    _Atomic int64_t closed_ns;          /* When `point_fd` was closed; 0 until then. */
};

struct fleet_access {
    struct fleet_access *next;
    struct fleet *fleet;
    uint32_t item;
    atomic_bool is_revoked;
    struct fleet_session sessions[CLUSTER_DISTANCES];
};

struct fleet {
    struct system *system;
    struct fleet_options options;
    struct library library;
    struct fleet_point *points; /* The points of one group are adjacent, in the order of their distances. */
    uint32_t n_points;
    struct fleet_access *accesses, **bystanders;
    uint32_t next_bystander; /* The position within each group of the bystander that is checked next. */
    _Atomic uint64_t checks, wrong_denials, wrong_terminations, omitted_sessions;
};

/* A query, with the buffers for its strings. */
struct item_query {
    struct lapse_guard_query query;
    char subject[CLUSTER_TEXT_SIZE], resource[CLUSTER_TEXT_SIZE];
};

static void init_query(const struct fleet_access *access, struct item_query *out)
{
    cluster_item_subject(access->item, out->subject);
    cluster_group_resource(access->fleet->system, access->item, out->resource);
    out->query =
        (struct lapse_guard_query){.subject = out->subject, .resource = out->resource, .action = CLUSTER_ACTION};
}

static const struct fleet_point *point_of(const struct fleet_access *access, uint32_t distance)
{
    return &access->fleet->points[access->item % access->fleet->options.groups * CLUSTER_DISTANCES + distance];
}

static bool check_access(const struct fleet_access *access, uint32_t distance, const struct lapse_guard_query *query)
{
    const struct fleet_point *point = point_of(access, distance);
    struct lapse_guard_decision decision;
    return point->guard != NULL ? access->fleet->library.guard_check(point->guard, query, &decision)
                                : subscriber_check(point->agent.subscriber, query);
}

/* Ctrl-C also stops the agents, so denials and terminations after an interrupt do not count as wrong. */
static bool count_check(struct fleet *fleet, bool is_allowed)
{
    fleet->checks++;
    fleet->wrong_denials += !is_allowed && !bench_interrupted();
    return is_allowed;
}

/* --- Sessions ----------------------------------------------------------------------------------------------------- */

static void close_point_end(struct fleet_session *session)
{
    /* A child process that is starting has a copy of the descriptor, so close() alone could leave the socket open. */
    (void)shutdown(session->point_fd, SHUT_RDWR);
    close(session->point_fd);
    session->closed_ns = bench_now_ns();
}

static void close_user_end(struct fleet_session *session)
{
    if (session->user_fd >= 0)
        close(session->user_fd);
    session->user_fd = -1;
}

/* Closes the session at its point's request. Returns false if it was already closed. */
static bool terminate_session(struct fleet_session *session)
{
    if (!atomic_exchange(&session->is_open, false))
        return false;
    session->access->fleet->wrong_terminations += !session->access->is_revoked && !bench_interrupted();
    close_point_end(session);
    return true;
}

static void on_terminate_connection(void *session)
{
    terminate_session(session);
}

static void on_terminate_session(void *arg, struct lapse_guard_session *handle,
                                 const struct lapse_guard_termination *termination)
{
    struct fleet *fleet = arg;
    (void)termination;
    if (terminate_session(fleet->library.guard_session_data(handle)))
        fleet->library.guard_session_close(handle, NULL);
}

/* Returns whether the point allows the session. */
static bool begin_session(struct fleet_session *session, const struct fleet_point *point,
                          const struct lapse_guard_query *query)
{
    if (point->guard == NULL)
        return subscriber_admit(point->agent.subscriber, query, session);
    const struct lapse_guard_session_options options = {.query = *query, .description = "lapse-bench", .data = session};
    struct lapse_guard_decision decision;
    const lapse_result result =
        session->access->fleet->library.guard_session_begin(point->guard, &options, &decision, &session->handle, NULL);
    return lapse_is_ok(result) && decision.permit;
}

static void open_session(struct fleet_access *access, uint32_t distance, const struct lapse_guard_query *query)
{
    struct fleet *fleet = access->fleet;
    struct fleet_session *session = &access->sessions[distance];
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        fleet->omitted_sessions++;
        return;
    }
    close_user_end(session);
    *session = (struct fleet_session){.access = access, .point_fd = pair[0], .user_fd = pair[1], .is_open = true};
    if (!count_check(fleet, begin_session(session, point_of(access, distance), query)) &&
        atomic_exchange(&session->is_open, false))
        close_point_end(session);
}

struct fleet_access *fleet_connect(struct fleet *fleet, uint32_t item)
{
    struct fleet_access *access = mem_alloc(sizeof *access);
    struct item_query query;
    *access = (struct fleet_access){.next = fleet->accesses, .fleet = fleet, .item = item};
    fleet->accesses = access;
    init_query(access, &query);
    for (uint32_t distance = 0; distance < CLUSTER_DISTANCES; distance++) {
        access->sessions[distance].user_fd = -1;
        open_session(access, distance, &query.query);
    }
    return access;
}

void fleet_check_bystanders(struct fleet *fleet)
{
    struct item_query query;
    for (uint32_t group = 0; group < fleet->options.groups; group++) {
        struct fleet_access *access = fleet->bystanders[fleet->next_bystander * fleet->options.groups + group];
        init_query(access, &query);
        for (uint32_t distance = 0; distance < CLUSTER_DISTANCES; distance++)
            if (count_check(fleet, check_access(access, distance, &query.query)) &&
                access->sessions[distance].closed_ns != 0)
                open_session(access, distance, &query.query);
    }
    fleet->next_bystander = (fleet->next_bystander + 1) % FLEET_BYSTANDERS_PER_GROUP;
}

void fleet_expect_termination(struct fleet_access *access)
{
    access->is_revoked = true;
}

bool fleet_verify_revoked(struct fleet_access *access, int64_t *first_ns, int64_t *last_ns)
{
    struct item_query query;
    bool is_revoked = true;
    char byte;
    init_query(access, &query);
    query.query.dry_run = true;
    *first_ns = *last_ns = 0;
    for (uint32_t distance = 0; distance < CLUSTER_DISTANCES; distance++) {
        struct fleet_session *session = &access->sessions[distance];
        if (session->user_fd >= 0 && recv(session->user_fd, &byte, 1, MSG_DONTWAIT) != 0)
            is_revoked = false;
        close_user_end(session);
        const int64_t closed_ns = session->closed_ns;
        if (closed_ns != 0 && (*first_ns == 0 || closed_ns < *first_ns))
            *first_ns = closed_ns;
        if (closed_ns > *last_ns)
            *last_ns = closed_ns;
    }
    /* The checks come last, because a session could close while an agent responds. */
    for (uint32_t distance = 0; distance < CLUSTER_DISTANCES; distance++)
        is_revoked &= !check_access(access, distance, &query.query);
    return is_revoked;
}

struct fleet_counts fleet_collect_counts(struct fleet *fleet)
{
    return (struct fleet_counts){atomic_exchange(&fleet->checks, 0), atomic_exchange(&fleet->wrong_denials, 0),
                                 atomic_exchange(&fleet->wrong_terminations, 0),
                                 atomic_exchange(&fleet->omitted_sessions, 0)};
}

/* --- Points ------------------------------------------------------------------------------------------------------- */

static lapse_result load_library(const char *path, struct library *library, struct lapse_error *error)
{
    *library = (struct library){LIBRARY_FUNCTIONS(LINK_FUNCTION)};
    if (path == NULL)
        return lapse_ok();
    void *handle = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    if (handle != NULL && dlvsym(handle, "lapse_version", LIBRARY_ABI) == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "cannot load the guard of --library: its ABI is not " LIBRARY_ABI
                          "; use the lapse-bench of its release");
    if (handle != NULL LIBRARY_FUNCTIONS(LOAD_FUNCTION))
        return lapse_ok();
    return lapse_fail(error, LAPSE_NOT_FOUND, "cannot load the guard of --library: %s", dlerror());
}

static lapse_result open_point(struct fleet *fleet, struct lapse_error *error)
{
    static const struct lapse_guard_callbacks callbacks = {.on_terminate_session = on_terminate_session};
    const uint32_t i = fleet->n_points;
    char id[32], scope[CLUSTER_TEXT_SIZE];
    struct cluster_user user;
    cluster_distant_user(fleet->system, "proxy1", fleet->options.is_distant ? i % CLUSTER_DISTANCES : 0, &user);
    snprintf(id, sizeof id, CLUSTER_POINT_PREFIX "%u", i + 1);
    snprintf(scope, sizeof scope, CLUSTER_GROUP_FORMAT "*", i / CLUSTER_DISTANCES);
    const struct lapse_guard_options options = {.id = id,
                                                .scope = (const char *const[]){scope},
                                                .n_scope = 1,
                                                .termination = LAPSE_TERMINATION_ALWAYS,
                                                .lease_ms = fleet->options.lease_ms,
                                                .client = user.options};
    struct fleet_point *point = &fleet->points[i];
    const lapse_result result = fleet->options.agent != NULL
                                    ? sidecar_start(&point->agent, fleet->system, fleet->options.agent, &options,
                                                    on_terminate_connection, error)
                                    : fleet->library.guard_open(&options, &callbacks, fleet, &point->guard, error);
    fleet->n_points += lapse_is_ok(result);
    return result;
}

/* Starts one group at a time, so that the snapshots of the points do not compete with each other. */
static lapse_result open_group(struct fleet *fleet, struct lapse_error *error)
{
    const uint32_t first = fleet->n_points;
    lapse_result result = bench_check_interrupted(error);
    for (uint32_t i = 0; i < CLUSTER_DISTANCES && lapse_is_ok(result); i++)
        result = open_point(fleet, error);
    for (uint32_t i = first; i < fleet->n_points && lapse_is_ok(result); i++)
        if (fleet->points[i].guard != NULL)
            result = fleet->library.guard_wait_ready(fleet->points[i].guard, READY_MS, error);
    return result;
}

lapse_result fleet_open(struct system *system, const struct fleet_options *options, struct fleet **out,
                        struct lapse_error *error)
{
    const uint32_t n_bystanders = options->groups * FLEET_BYSTANDERS_PER_GROUP;
    struct fleet *fleet = mem_calloc(1, sizeof *fleet);
    fleet->system = system;
    fleet->options = *options;
    fleet->points = mem_calloc(options->groups * CLUSTER_DISTANCES, sizeof *fleet->points);
    fleet->bystanders = mem_calloc(n_bystanders, sizeof(struct fleet_access *));
    lapse_result result = load_library(options->library, &fleet->library, error);
    for (uint32_t group = 0; group < options->groups && lapse_is_ok(result); group++)
        result = open_group(fleet, error);
    for (uint32_t item = 0; item < n_bystanders && lapse_is_ok(result); item++)
        fleet->bystanders[item] = fleet_connect(fleet, item);
    if (lapse_is_ok(result))
        *out = fleet;
    else
        fleet_close(fleet);
    return result;
}

static void close_sessions(struct fleet_access *access)
{
    for (struct fleet_session *session = access->sessions; session < access->sessions + CLUSTER_DISTANCES; session++) {
        if (atomic_exchange(&session->is_open, false)) {
            close_point_end(session);
            if (session->handle != NULL)
                access->fleet->library.guard_session_close(session->handle, NULL);
        }
        close_user_end(session);
    }
}

struct closing_point {
    const struct library *library;
    struct lapse_guard *guard;
    uv_thread_t thread;
};

static void close_point(void *arg)
{
    const struct closing_point *point = arg;
    point->library->guard_close(point->guard);
}

/* Closes the guards in parallel, because each one waits for several seconds if the cluster is unavailable. */
static void close_guards(struct fleet *fleet)
{
    struct closing_point *points = mem_calloc(fleet->n_points + 1, sizeof *points);
    for (uint32_t i = 0; i < fleet->n_points; i++) {
        points[i] = (struct closing_point){&fleet->library, fleet->points[i].guard};
        CHECK(uv_thread_create(&points[i].thread, close_point, &points[i]) == 0);
    }
    for (uint32_t i = 0; i < fleet->n_points; i++)
        CHECK(uv_thread_join(&points[i].thread) == 0);
    free(points);
}

void fleet_close(struct fleet *fleet)
{
    if (fleet == NULL)
        return;
    for (struct fleet_access *access = fleet->accesses; access != NULL; access = access->next)
        close_sessions(access);
    if (fleet->options.agent == NULL)
        close_guards(fleet);
    else
        for (uint32_t i = 0; i < fleet->n_points; i++)
            sidecar_stop(&fleet->points[i].agent);
    for (struct fleet_access *access; (access = fleet->accesses) != NULL; free(access))
        fleet->accesses = access->next;
    free(fleet->bystanders);
    free(fleet->points);
    free(fleet);
}

const char *fleet_version(const struct fleet *fleet)
{
    return fleet->options.agent != NULL ? fleet->options.agent->version : fleet->library.version();
}

int64_t fleet_agents_cpu_ns(const struct fleet *fleet)
{
    uint64_t us = 0;
    for (uint32_t i = 0; fleet != NULL && i < fleet->n_points; i++)
        us += process_cpu_us(&fleet->points[i].agent.process);
    return (int64_t)us * 1000;
}

lapse_result fleet_wait_revision(struct fleet *fleet, uint64_t revision, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < fleet->n_points && lapse_is_ok(result); i++)
        result = fleet->options.agent != NULL
                     ? sidecar_wait_revision(&fleet->points[i].agent, revision, error)
                     : fleet->library.guard_wait_revision(fleet->points[i].guard, revision, READY_MS, error);
    return result;
}

uint32_t fleet_count_points(struct fleet *fleet, uint32_t node, bool only_relayed)
{
    struct lapse_guard_status status;
    uint32_t n = 0;
    if (fleet->options.agent != NULL)
        return sidecar_count_at_node(fleet->system, node);
    for (uint32_t i = 0; i < fleet->n_points; i++) {
        const uint32_t distance = fleet->options.is_distant ? i % CLUSTER_DISTANCES : 0;
        fleet->library.guard_get_status(fleet->points[i].guard, &status);
        n += (distance > 0 || !only_relayed) && cluster_is_endpoint_of(fleet->system, status.endpoint, node, distance);
    }
    return n;
}
