#include "tests/sim/system/ageing.h"

#include <inttypes.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "net/grpc/limits.h"
#include "node/leases/lease_node_internal.h"
#include "node/limits.h"
#include "proto/command/exposure.h"
#include "proto/policy/limits.h"
#include "store/changes/objects.h"
#include "store/enforcement/exposure_summary.h"
#include "store/enforcement/limits.h"
#include "store/grants/limits.h"
#include "store/lifecycle/limits.h"
#include "store/limits.h"
#include "store/lookup/limits.h"
#include "store/operations/limits.h"
#include "store/state/internal.h"
#include "store/state/limits.h"
#include "store/tasks/limits.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/commands.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/sim/system/small_store.h"
#include "tests/sim/system/workload.h"

#define SKIPS_MAX 32u
#define CONFIRMATIONS_MAX 4096u
/* The roles of the simulated operators expire after a year, and nothing recertifies them. */
#define SKIPPED_US_MAX (LIMIT_ROLE_EXPIRY_MS_DEFAULT * MILLISECOND * 9 / 10)
/* Maximum time until a point without a stream is deregistered, an idle point's confirmation is forwarded, or the leader
 * proposes the settled revision. Each takes a minute. */
#define SETTLE_US (75 * SECOND)

/* The time constants that are longer than a run without skips, with the weight by which a skip is drawn. A skip lasts
 * one to two times as long as its constant, so it also outlasts all shorter ones. */
#define CONSTANT(name, weight) {#name, name, weight}
static const struct time_constant {
    const char *name;
    int64_t duration_ms;
    uint32_t weight;
} constants[] = {
    CONSTANT(LIMIT_POINT_ABSENT_MS, 6),              /* The leader deregisters a point without a stream. */
    CONSTANT(LIMIT_CONNECTION_PAUSE_MS, 2),          /* The nodes close their client connections. */
    CONSTANT(LIMIT_REQUEST_ID_WINDOW_MS, 6),         /* The store forgets request keys. */
    CONSTANT(LIMIT_USE_SAVED_MS, 1),                 /* A point's allowance for usage records is full. */
    CONSTANT(LIMIT_ENDED_RETENTION_MS, 12),          /* The store removes ended grants, receipts and instances. */
    CONSTANT(LIMIT_CHECK_ONLY_MS, 1),                /* The sessions of a check-only point count as closed. */
    CONSTANT(LIMIT_TASK_RETENTION_MS, 1),            /* The store removes ended tasks. */
    CONSTANT(LIMIT_TASK_PAUSE_MS_DEFAULT, 1),        /* An AI agent may start another task. */
    CONSTANT(LIMIT_MOVERS_WINDOW_MS, 1),             /* Movers no longer count towards a hold. */
    CONSTANT(LIMIT_POLICY_WINDOW_MS, 1),             /* Requests no longer count towards a policy's rate. */
    CONSTANT(LIMIT_SUMMARY_CLEANUP_MS, 6),           /* The store cleans up the summary of removed grants. */
    CONSTANT(LIMIT_PENDING_MS_DEFAULT, 1),           /* Undecided requests time out. */
    CONSTANT(LIMIT_POINT_OWNED_MS, 1),               /* The ID of a point is released. */
    CONSTANT(LIMIT_MAX_STALE_MS, 1),                 /* A point without a lease terminates its last sessions. */
    CONSTANT(LIMIT_LEAVERS_RETENTION_MS_DEFAULT, 1), /* The store retires the account of a leaver. */
};

static struct {
    int64_t at_us, duration_us;
} skips[SKIPS_MAX];
static uint32_t n_skips;

static const struct time_constant *draw_constant(void)
{
    const struct time_constant *drawn = NULL;
    uint32_t total_weight = 0;
    for (const struct time_constant *constant = constants; constant < constants + ARRAY_LEN(constants); constant++) {
        total_weight += constant->weight;
        if (sim_below(total_weight) < constant->weight)
            drawn = constant;
    }
    return drawn;
}

int64_t ageing_draw_duration_ms(void)
{
    return min_i64(draw_constant()->duration_ms * sim_between(1, 4), LIMIT_DURATION_MS_MAX / 4);
}

int64_t ageing_skipped_since(int64_t since_us)
{
    int64_t skipped_us = 0;
    for (uint32_t i = 0; i < n_skips; i++)
        skipped_us += skips[i].at_us >= since_us ? skips[i].duration_us : 0;
    return skipped_us;
}

/* The latest confirmation of the time. While cluster time is unverified, it lacks the skips before an outage or after a
 * backup, and it gains them all in this step. */
static struct {
    int64_t ended_us, step_ms;
} confirmation;

bool ageing_may_have_passed(int64_t constant_ms, int64_t since_us)
{
    if (since_us <= confirmation.ended_us && confirmation.step_ms >= constant_ms)
        return true;
    return (sim_now_us() - since_us) * 102 / 100 + ageing_skipped_since(since_us) >= constant_ms * MILLISECOND &&
           n_skips > 0;
}

/* Lets the time pass in the model, too: deadlines approach, limited work finishes, and logins expire. */
static void age_world(int64_t duration_us)
{
    for (uint32_t i = 0; i < world.n_grants; i++)
        world.grants[i]->deadline_us -= duration_us;
    for (uint32_t i = 0; i < world.n_accesses; i++) {
        struct access *access = world.accesses[i];
        if (access->point->max_work_ms != 0 && (access->point->kind == POINT_GATEWAY || access->has_statement)) {
            access->closed_us = min_i64(access->closed_us, sim_now_us());
            thread_wake_all(&access->changed);
        }
    }
    for (struct person *person = world.people; person < world.people + PEOPLE; person++)
        person->login = NULL;
}

/* Returns false if the run may skip no more time. */
static bool skip_time(const struct time_constant *constant)
{
    const int64_t duration_us = sim_between(constant->duration_ms + 1000, constant->duration_ms * 9 / 5) * MILLISECOND;
    if (n_skips == SKIPS_MAX || sim_skipped_us() + duration_us > SKIPPED_US_MAX)
        return false;
    sim_trace("skips %" PRId64 " s, more than %s", duration_us / SECOND, constant->name);
    oracle_check_leases();
    /* The skip is a pause of every process, which exceeds the operating envelope. */
    faults_record(WITH_POINT_PAUSE, NULL)->ended_us = sim_now_us();
    faults_record(WITH_AGEING, NULL)->ended_us = sim_now_us();
    skips[n_skips].at_us = sim_now_us();
    skips[n_skips++].duration_us = duration_us;
    sim_skip(duration_us);
    age_world(duration_us);
    oracle_check_leases();
    return true;
}

/* Confirms the time as an operator must after the machines were powered off for more than a day. */
static void confirm_time(void *unused)
{
    struct lapse_client *operator= cluster_connect(OPERATOR, NULL);
    for (;; thread_sleep(200 * MILLISECOND)) {
        const struct cluster_node *leader = cluster_find_leader();
        if (leader == NULL || !store_cluster_time(replica_store(leader->context->replica))->unverified)
            continue;
        const struct lapse_set_time_args args = {.time_ms = clock_wall_ms(), .keep_grants = true};
        struct fault *outage = faults_record(WITH_AGEING, NULL);
        struct lapse_roles_change change;
        struct lapse_error error;
        confirmation.step_ms = args.time_ms - store_time_ms(replica_store(leader->context->replica));
        confirmation.ended_us = FOREVER;
        if (!lapse_is_ok(lapse_set_time(operator, & args, 3000, &change, &error)))
            sim_trace("the time stays unverified: %s", error.message);
        confirmation.ended_us = outage->ended_us = sim_now_us();
    }
}

void ageing_run(void *unused)
{
    if (n_skips == 0)
        (void)thread_spawn(confirm_time, NULL);
    for (;;) {
        thread_sleep(sim_between(2 * SECOND, 9 * SECOND));
        if (sim_now_us() >= world.active_until_us)
            return;
        (void)skip_time(draw_constant());
    }
}

void ageing_prolong_fault(void)
{
    if (!feature_is_enabled(WITH_AGEING) || !sim_chance(20))
        return;
    for (const uint32_t last = n_skips + 1 + sim_below(4); n_skips < last && sim_now_us() < world.active_until_us;)
        thread_sleep(100 * MILLISECOND);
}

/* --- Retention ---------------------------------------------------------------------------------------------------- */

/* The highest revision that any node has received from each instance as enforced. */
static struct confirmation {
    struct random_id instance;
    uint64_t revision;
} confirmations[CONFIRMATIONS_MAX];
static uint32_t n_confirmations;

static uint64_t *find_confirmation(struct random_id instance)
{
    for (uint32_t i = n_confirmations; i-- > 0;)
        if (random_id_equal(&confirmations[i].instance, &instance))
            return &confirmations[i].revision;
    CHECK(n_confirmations < CONFIRMATIONS_MAX);
    confirmations[n_confirmations].instance = instance;
    return &confirmations[n_confirmations++].revision;
}

static void record_confirmation(const struct lease_stream *stream, uint64_t enforced)
{
    if (stream->entry == NULL || !feature_is_enabled(WITH_AGEING))
        return;
    uint64_t *revision = find_confirmation(stream->entry->instance);
    *revision = max_u64(*revision, enforced);
}

WRAP(void, lease_node_ack,
     (struct lease_node * node, struct lease_stream *stream, uint64_t received, uint64_t enforced))
{
    record_confirmation(stream, enforced);
    __real_lease_node_ack(node, stream, received, enforced);
}

WRAP(void, lease_node_confirm, (struct lease_node * node, struct lease_stream *stream, uint64_t enforced))
{
    record_confirmation(stream, enforced);
    __real_lease_node_confirm(node, stream, enforced);
}

/* Finds an instance that was activated before `revision` and has not confirmed it. Returns false if there is none. */
static bool find_unconfirmed(const struct store *store, uint64_t revision, struct point *point)
{
    for (uint32_t i = 0; store_point_at(store, i, point); i++)
        if (!point->synchronizing && max_u64(point->revision, point->activation_revision) < revision &&
            *find_confirmation(point->instance) < revision)
            return true;
    return false;
}

/* Retention must remove no grant whose end a registered instance has not confirmed (E3). A store that exceeds a
 * capacity removes its oldest ended grants regardless of confirmations. */
static void check_removal(const struct store *store, uint32_t slot)
{
    const uint64_t revision = u48_get(store_record(store, slot)->revision);
    struct point point;
    if (!feature_is_enabled(WITH_AGEING) || store_points(store) == 0 || small_store_must_trim(store))
        return;
    if (find_unconfirmed(store, revision, &point))
        oracle_report(RETENTION, "a grant is removed before %.*s has confirmed its end at revision %" PRIu64,
                      (int)point.id.len, (const char *)point.id.data, revision);
    oracle_count(COUNT_CONFIRMED_REMOVALS);
}

static const struct store *await_leader_store(void)
{
    const struct cluster_node *leader;
    while ((leader = cluster_find_leader()) == NULL)
        thread_sleep(100 * MILLISECOND);
    return replica_store(leader->context->replica);
}

/* Returns whether the store must keep the grant, because an exposure names it or it still has a stored child. */
static bool is_retained(const struct store *store, struct grant_id id)
{
    return exposure_index_pins(&store->exposures, id) || parent_index_has_children(store, slot_find(store, id));
}

static bool has_grant_that_ended_by(uint64_t revision)
{
    const struct store *store = await_leader_store();
    struct grant grant;
    for (uint32_t i = 0; i < world.n_grants; i++)
        if (store_get(store, world.grants[i]->id, &grant) && grant_state_is_ended(grant.state) &&
            grant.ended_revision <= revision && !is_retained(store, grant.id))
            return true;
    return false;
}

void ageing_check_retention(struct lapse_client *operator)
{
    static const struct time_constant retention = CONSTANT(LIMIT_ENDED_RETENTION_MS, 0);
    struct point point;
    /* The grant is outside the scope of every running point, so they confirm its end only in their pings. */
    struct known_grant *grant =
        workload_request_plain_grant(cluster_connect(BYSTANDER, NULL), BYSTANDER, TRANSIENT_AREA);
    if (grant != NULL)
        (void)commands_revoke(operator, grant);
    const uint64_t revision = history_revision();
    int64_t deadline_us = sim_now_us() + SETTLE_US;
    /* One ping can precede the minute between two forwarded confirmations, and one follows it. Together they take less
     * than a lease. */
    for (; find_unconfirmed(await_leader_store(), revision, &point); thread_sleep(SECOND))
        if (sim_now_us() > deadline_us + point.lease_ms * MILLISECOND)
            oracle_report(RETENTION, "the idle point %.*s has not confirmed revision %" PRIu64, (int)point.id.len,
                          (const char *)point.id.data, revision);
    if (!skip_time(&retention))
        return;
    for (deadline_us = sim_now_us() + 2 * SETTLE_US; has_grant_that_ended_by(revision); thread_sleep(SECOND))
        if (sim_now_us() > deadline_us)
            oracle_report(RETENTION, "a confirmed grant is still stored after its retention");
}

/* --- Evidence that the constants expire --------------------------------------------------------------------------- */

WRAP(void, keys_evict,
     (struct keys * keys, uint32_t n_needed, uint32_t n_max, int64_t now_ms, struct store_digest *sum))
{
    const struct store_digest before = *sum;
    __real_keys_evict(keys, n_needed, n_max, now_ms, sum);
    if (memcmp(&before, sum, sizeof before) != 0)
        oracle_count(COUNT_EXPIRED_KEYS);
}

WRAP(uint32_t, summary_add_grant, (struct store * store, uint32_t slot))
{
    oracle_count(COUNT_REMOVED_GRANTS);
    check_removal(store, slot);
    return __real_summary_add_grant(store, slot);
}

WRAP(void, barriers_evict, (struct store * store, uint32_t max, int64_t now_ms))
{
    const uint32_t n_entries = store->barriers.n_entries;
    __real_barriers_evict(store, max, now_ms);
    if (store->barriers.n_entries < n_entries)
        oracle_count(COUNT_REMOVED_RECEIPTS);
}

/* A cleanup either discards a bucket of the summary, or keeps it and schedules the next cleanup. */
WRAP(void, objects_write, (struct store * store, const struct object *object))
{
    const struct object *old =
        object->kind == OBJECT_EXPOSURE_SUMMARY ? store_object(store, object->kind, object->name) : NULL;
    if (old != NULL && old->due_ms < object->due_ms)
        oracle_count(COUNT_CLEANED_SUMMARIES);
    __real_objects_write(store, object);
}

WRAP(void, objects_discard, (struct store * store, enum object_kind kind, struct slice name))
{
    if (kind == OBJECT_EXPOSURE_SUMMARY)
        oracle_count(COUNT_CLEANED_SUMMARIES);
    __real_objects_discard(store, kind, name);
}

WRAP(void, points_erase, (struct points * points, uint32_t item))
{
    oracle_count(COUNT_FORGOTTEN_INSTANCES);
    __real_points_erase(points, item);
}
