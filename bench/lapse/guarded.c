#include "bench/lapse/guarded.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "bench/lapse/cluster_internal.h"
#include "client/lib/guard/guard_internal.h"

#define READY_MS 60000
/* If there are at most this many guards, each has its own thread, as it would on its own machine. */
#define THREADS_MAX 9u

struct item {
    const char *grant;
    uint32_t number;
    /* Number of guards that still permit the item's grant, plus the number of its open sessions. */
    atomic_uint remaining;
    _Atomic int64_t last_permit_ns;
};

struct session {
    struct item *item;
    struct lapse_guard_session *handle;
    atomic_bool is_released; /* Set by the thread that calls lapse_guard_session_close. */
};

struct point {
    struct guarded *guarded;
    struct lapse_guard *guard;
    /* The guard has connected to its intended node. Until then it may be discarded, so its callbacks record nothing. */
    atomic_bool is_placed;
    /* When the guard's lease expired; 0 while the lease is valid. Used by the guard's thread. */
    int64_t denying_since_ns;
};

struct guarded {
    struct cluster *cluster;
    struct guarded_options options;
    struct item *items;
    struct item **by_grant; /* Sorted by grant ID. */
    struct session *sessions;
    struct point **points; /* The guard at index i starts at node i % n_nodes + 1, if that node accepts it. */
    uint32_t n_sessions, points_at[SYSTEM_NODES_MAX];
    atomic_uint expired_leases;
};

/* --- recording, on the guards' threads ---------------------------------------------------------------------------- */

static void record_denial(struct item *item, int64_t at_ns)
{
    int64_t latest_ns = atomic_load(&item->last_permit_ns);
    while (latest_ns < at_ns && !atomic_compare_exchange_weak(&item->last_permit_ns, &latest_ns, at_ns))
        continue;
    atomic_fetch_sub(&item->remaining, 1);
}

static int compare_grants(const void *a, const void *b)
{
    return strcmp((*(struct item *const *)a)->grant, (*(struct item *const *)b)->grant);
}

/* Checks that the guard denies the grant. Other items' grants may allow the same access, which does not count. */
static bool is_denied(struct lapse_guard *guard, const struct item *item)
{
    char subject[CLUSTER_TEXT_SIZE], resource[CLUSTER_TEXT_SIZE];
    const struct lapse_guard_query query = {
        .subject = subject, .resource = resource, .action = CLUSTER_ACTION, .dry_run = true};
    struct lapse_guard_decision decision;
    cluster_item_subject(item->number, subject);
    cluster_item_resource(item->number, resource);
    return !lapse_guard_check(guard, &query, &decision) || strcmp(decision.grant, item->grant) != 0;
}

static void on_grant_removed(void *arg, const char *grant)
{
    struct point *point = arg;
    const struct guarded *guarded = point->guarded;
    const struct item *key = &(struct item){.grant = grant};
    struct item **found = bsearch(&key, guarded->by_grant, guarded->options.n, sizeof(struct item *), compare_grants);
    if (found != NULL && atomic_load(&point->is_placed) && is_denied(point->guard, *found))
        record_denial(*found, point->denying_since_ns != 0 ? point->denying_since_ns : bench_now_ns());
}

static void on_grant(void *arg, const struct lapse_grant *grant)
{
    if (grant->state == LAPSE_STATE_REVOKED)
        on_grant_removed(arg, grant->id);
}

static void on_terminate_session(void *arg, struct lapse_guard_session *handle,
                                 const struct lapse_guard_termination *ending)
{
    struct session *session = lapse_guard_session_data(handle);
    (void)arg, (void)ending;
    if (atomic_exchange(&session->is_released, true))
        return;
    record_denial(session->item, bench_now_ns());
    lapse_guard_session_close(handle, NULL);
}

static void on_state(void *arg, enum lapse_guard_state state, const char *message)
{
    struct point *point = arg;
    (void)message;
    if (state == LAPSE_GUARD_DECIDING) {
        point->denying_since_ns = 0;
    } else if (point->denying_since_ns == 0 && atomic_load(&point->is_placed)) {
        point->denying_since_ns = bench_now_ns();
        atomic_fetch_add(&point->guarded->expired_leases, 1);
    }
}

/* --- guards ------------------------------------------------------------------------------------------------------- */

static void point_close(struct point *point)
{
    if (point != NULL)
        lapse_guard_close(point->guard);
    free(point);
}

static lapse_result point_open(struct guarded *guarded, struct client_thread *thread, uint32_t number,
                               struct point *point, struct lapse_error *error)
{
    static const char *const scope[] = {CLUSTER_RESOURCES "*"};
    static const struct lapse_guard_callbacks callbacks = {.on_state = on_state,
                                                           .on_terminate_session = on_terminate_session,
                                                           .on_grant = on_grant,
                                                           .on_grant_removed = on_grant_removed};
    char id[32];
    struct cluster_user user;
    cluster_default_client(guarded->cluster, "proxy1", &user);
    snprintf(id, sizeof id, "bench-%u", number);
    const struct lapse_guard_options options = {.id = id,
                                                .scope = scope,
                                                .n_scope = ARRAY_LEN(scope),
                                                .termination = LAPSE_TERMINATION_ALWAYS,
                                                .lease_ms = guarded->options.lease_ms,
                                                .client = user.options};
    point->guarded = guarded;
    lapse_result result = guard_open_on(thread, &options, &callbacks, point, &point->guard, error);
    if (lapse_is_ok(result))
        result = lapse_guard_wait_ready(point->guard, READY_MS, error);
    if (lapse_is_ok(result) && point->guard->lease_ms < options.lease_ms)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the nodes grant leases of %u ms, not %u: lower --lease, or raise limits.lease-ms-max",
                          point->guard->lease_ms, options.lease_ms);
    return result;
}

/* Returns the first free index for a guard at `node` (0: at any node), or the number of guards if there is none. */
static uint32_t find_free_index(const struct guarded *guarded, uint32_t node)
{
    uint32_t i = node == 0 ? 0 : node - 1, step = node == 0 ? 1 : guarded->cluster->system.n_nodes;
    while (i < guarded->options.points && guarded->points[i] != NULL)
        i += step;
    return i < guarded->options.points ? i : guarded->options.points;
}

/* Starts one more guard. A guard selects its node at random, so it is restarted until it connects to a node that needs
 * another guard. */
static lapse_result point_place(struct guarded *guarded, struct client_thread *thread, uint32_t number,
                                struct cluster_placement *placement, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result)) {
        struct point *point = mem_calloc(1, sizeof *point);
        struct lapse_guard_status status;
        result = point_open(guarded, thread, number, point, error);
        if (lapse_is_ok(result)) {
            lapse_guard_get_status(point->guard, &status);
            uint32_t node = cluster_node_at(guarded->cluster, status.endpoint);
            uint32_t i = find_free_index(guarded, placement->accepts_any_node ? 0 : node);
            if (i < guarded->options.points) {
                guarded->points[i] = point;
                guarded->points_at[node - 1]++;
                atomic_store(&point->is_placed, true);
                placement->attempts = 0;
                return result;
            }
            result = cluster_placement_retry(guarded->cluster, placement, "an enforcement point", error);
        }
        point_close(point);
    }
    return result;
}

static lapse_result points_open(struct guarded *guarded, struct lapse_error *error)
{
    struct client_thread *thread = NULL;
    struct cluster_placement placement = {0};
    lapse_result result = guarded->options.points > THREADS_MAX ? client_thread_new(&thread, error) : lapse_ok();
    for (uint32_t i = 1; i <= guarded->options.points && lapse_is_ok(result); i++)
        result = point_place(guarded, thread, i, &placement, error);
    if (thread != NULL)
        client_thread_unref(thread);
    return result;
}

/* --- sessions ----------------------------------------------------------------------------------------------------- */

static lapse_result session_open(struct session *session, struct lapse_guard *guard, struct lapse_error *error)
{
    char subject[CLUSTER_TEXT_SIZE], resource[CLUSTER_TEXT_SIZE];
    const struct lapse_guard_session_options options = {
        .query = {.subject = subject, .resource = resource, .action = CLUSTER_ACTION},
        .grant = session->item->grant,
        .description = "lapse-bench",
        .data = session,
        .pinned = true};
    struct lapse_guard_decision decision;
    cluster_item_subject(session->item->number, subject);
    cluster_item_resource(session->item->number, resource);
    lapse_result result = lapse_guard_wait_ready(guard, READY_MS, error);
    if (lapse_is_ok(result))
        result = lapse_guard_session_begin(guard, &options, &decision, &session->handle, error);
    if (lapse_is_ok(result) && !decision.permit)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open a session under the active grant %s: %s",
                          options.grant, decision.verdict);
    return result;
}

lapse_result guarded_open(struct system *system, const struct guarded_options *options, struct guarded **out,
                          struct lapse_error *error)
{
    struct guarded *guarded = *out = mem_calloc(1, sizeof *guarded);
    guarded->cluster = cluster_of(system);
    guarded->options = *options;
    guarded->n_sessions = options->n * system->n_nodes;
    guarded->items = mem_calloc(options->n, sizeof *guarded->items);
    guarded->by_grant = mem_calloc(options->n, sizeof(struct item *));
    guarded->sessions = mem_calloc(guarded->n_sessions, sizeof *guarded->sessions);
    guarded->points = mem_calloc(options->points, sizeof(struct point *));
    for (uint32_t i = 0; i < options->n; i++) {
        struct item *item = guarded->by_grant[i] = &guarded->items[i];
        item->number = options->first + i;
        item->grant = cluster_item_id(system, item->number);
        atomic_init(&item->remaining, options->points + system->n_nodes);
    }
    qsort(guarded->by_grant, options->n, sizeof(struct item *), compare_grants);
    lapse_result result = points_open(guarded, error);
    for (uint32_t i = 0; i < guarded->n_sessions && lapse_is_ok(result); i++) {
        guarded->sessions[i].item = &guarded->items[i / system->n_nodes];
        result = session_open(&guarded->sessions[i], guarded->points[i % options->points]->guard, error);
    }
    return result;
}

void guarded_close(struct guarded *guarded)
{
    if (guarded == NULL)
        return;
    for (uint32_t i = 0; i < guarded->n_sessions; i++) {
        struct session *session = &guarded->sessions[i];
        if (session->handle != NULL && !atomic_exchange(&session->is_released, true))
            lapse_guard_session_close(session->handle, NULL);
    }
    for (uint32_t i = 0; i < guarded->options.points; i++)
        point_close(guarded->points[i]);
    free(guarded->points);
    free(guarded->sessions);
    free(guarded->by_grant);
    free(guarded->items);
    free(guarded);
}

uint32_t guarded_points_at(const struct guarded *guarded, uint32_t node)
{
    return guarded->points_at[node - 1];
}

int64_t guarded_last_permit_ns(const struct guarded *guarded, uint32_t item)
{
    const struct item *record = &guarded->items[item - guarded->options.first];
    return atomic_load(&record->remaining) == 0 ? atomic_load(&record->last_permit_ns) : 0;
}

uint32_t guarded_expired_leases(const struct guarded *guarded)
{
    return atomic_load(&guarded->expired_leases);
}
