#include "tests/sim/system/availability.h"

#include <stdio.h>

#include "base/minmax.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "client/lib/link_internal.h"
#include "tests/sim/system/catch_up.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/envelope.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/workload.h"

#define BYSTANDER_SUBJECT LOAD_SUBJECT_PREFIX "bystander"
#define BATCH_SUBJECT LOAD_SUBJECT_PREFIX "batch"
#define SCHEDULED_SUBJECT LOAD_SUBJECT_PREFIX "next-shift"
#define HOUR_MS 3600000

/* A batch has few grants, which have long justifications. Its 10 MB occupy the slowest link for more than a lease. */
#define BATCH_GRANTS 8000
#define BATCH_JUSTIFICATION_BYTES 1000
/* Maximum delay of a grant that starts during a batch. Its event may wait on the link behind the pacing window and one
 * batch, and a distant point overestimates cluster time by its round trip. */
#define SCHEDULED_DELAY_MS_MAX 1000
#define REQUESTERS 8u
#define CALLS_PER_REQUESTER 100u

/* The time after its start, or after its return into the envelope, by which an enforcement point must hold a lease. */
#define RECOVERY_US (20 * SECOND)
/* The time after an outage during which a point's retry budget may still be exhausted. */
#define BUDGET_RECOVERY_US (30 * SECOND)

static struct lapse_client *requesters[REQUESTERS];
static int64_t batch_deadline_ms;
static int64_t scheduled_start_ms; /* 0 if no grant is scheduled. */
/* When each enforcement point was last outside the envelope, or 0 if it has had a full lease since. */
static int64_t envelope_exceeded_us[POINTS_MAX];
/* When each enforcement point was last outside the envelope, or 0 if it never was. */
static int64_t last_outage_us[POINTS_MAX];
/* When each enforcement point last lost the node that was sending its snapshot, or regained the network, or 0. */
static int64_t snapshot_disrupted_us[POINTS_MAX];
/* Whether each enforcement point has lost the node that was sending its snapshot. The point waits a lease for that
 * node. If the node returns in that time, the events that it has missed can overflow its event buffer. */
static bool has_lost_snapshot_node[POINTS_MAX];

bool availability_has_profile(void)
{
    return features_have_any(ALL_CONDITIONS);
}

bool availability_owns_subject(struct slice subject)
{
    return slice_starts_with(subject, slice_str(LOAD_SUBJECT_PREFIX));
}

/* --- Load --------------------------------------------------------------------------------------------------------- */

/* Requests a grant for all resources, so that it is in the scope of every enforcement point. */
static bool request_grant(struct lapse_client *client, struct lapse_request_args args, char id[GRANT_ID_TEXT_SIZE])
{
    struct lapse_mutation result;
    struct lapse_error error;
    args.resource = "*";
    args.policy = LOAD_POLICY;
    args.actions = (const char *const[]){ACTION};
    args.n_actions = 1;
    if (!lapse_is_ok(lapse_request(client, &args, 10000, &result, &error))) {
        sim_trace("a request failed: %s", error.message);
        return false;
    }
    CHECK(slice_to_cstr(slice_str(result.grant.id), id, GRANT_ID_TEXT_SIZE));
    lapse_mutation_free(&result);
    return true;
}

/* Calls `run` in `n` concurrent threads, each with one of the requesters, and waits for them. */
static void run_requesters(void (*run)(void *client), uint32_t n)
{
    struct thread *threads[REQUESTERS * CALLS_PER_REQUESTER];
    CHECK(n <= ARRAY_LEN(threads));
    for (uint32_t i = 0; i < n; i++)
        threads[i] = thread_spawn(run, requesters[i % REQUESTERS]);
    while (n > 0)
        thread_join(threads[--n]);
}

static bool is_batch_long_lived(void)
{
    return batch_deadline_ms > history_time_ms() + HOUR_MS / 2;
}

static void request_part_of_batch(void *client)
{
    char justification[BATCH_JUSTIFICATION_BYTES + 1] = "", id[GRANT_ID_TEXT_SIZE];
    memset(justification, 'x', BATCH_JUSTIFICATION_BYTES);
    const struct lapse_request_args args = {
        .subject = BATCH_SUBJECT, .justification = justification, .deadline_ms = batch_deadline_ms};
    for (uint32_t i = 0; i < BATCH_GRANTS / (REQUESTERS * CALLS_PER_REQUESTER); i++)
        CHECK(request_grant(client, args, id));
}

/* Requests a grant that starts during the batch, unless another condition or a fault may delay its commit. */
static void schedule_grant(int64_t start_ms)
{
    char id[GRANT_ID_TEXT_SIZE];
    const struct lapse_request_args args = {.subject = SCHEDULED_SUBJECT,
                                            .justification = "the next shift",
                                            .not_before_ms = start_ms,
                                            .duration_ms = HOUR_MS};
    const feature_set harmless = FEATURE_BIT(WITH_LARGE_BATCH) | FEATURE_BIT(WITH_DISTANT_POINTS);
    if (features_have_any((ALL_CONDITIONS | ALL_FAULTS) & ~harmless))
        return;
    if (request_grant(requesters[0], args, id))
        scheduled_start_ms = start_ms;
    else
        CHECK(feature_is_enabled(WITH_LOCK_RESOURCE)); /* A lock on any resource blocks a request for all of them. */
}

void availability_revoke_once(void)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct lapse_mutation result;
    struct lapse_error error;
    struct lapse_client *client = requesters[sim_below(REQUESTERS)];
    const struct lapse_request_args args = {
        .subject = LOAD_SUBJECT_PREFIX "load", .justification = "a build", .duration_ms = HOUR_MS};
    const struct lapse_end_args revocation = {
        .grant_id = id, .reason = "the build has finished", .wait = LAPSE_WAIT_COMMITTED};
    if (!request_grant(client, args, id)) {
        oracle_report(AVAILABLE, "a request has failed");
    } else if (!lapse_is_ok(lapse_revoke(client, &revocation, 10000, &result, &error))) {
        oracle_report(AVAILABLE, "a revocation has failed: %s", error.message);
    } else {
        oracle_count(COUNT_LOAD);
        lapse_mutation_free(&result);
    }
}

void availability_grant_bystander(void)
{
    char id[GRANT_ID_TEXT_SIZE];
    const struct lapse_request_args args = {
        .subject = BYSTANDER_SUBJECT, .justification = "unrelated work", .duration_ms = HOUR_MS};
    CHECK(request_grant(requesters[0], args, id));
}

void availability_prepare(void)
{
    char name[NAME_SIZE];
    for (uint32_t i = 0; i < REQUESTERS; i++) {
        (void)snprintf(name, sizeof name, "user:dev-load%u", i);
        requesters[i] = cluster_connect(name, NULL);
    }
    availability_grant_bystander();
    /* Either the batch expires during the run, or revoke_batch finds it active. */
    batch_deadline_ms = history_time_ms() + (sim_chance(50) ? sim_between(12000, 16000) : HOUR_MS);
    if (feature_is_enabled(WITH_SLOW_CATCH_UP)) {
        batch_deadline_ms = history_time_ms() + HOUR_MS;
        catch_up_kill_follower();
    }
    if (feature_is_enabled(WITH_LARGE_BATCH) || feature_is_enabled(WITH_SLOW_CATCH_UP))
        run_requesters(request_part_of_batch, REQUESTERS * CALLS_PER_REQUESTER);
    if (feature_is_enabled(WITH_LARGE_BATCH) && !is_batch_long_lived())
        schedule_grant(batch_deadline_ms + sim_between(0, 1000));
}

#define REVOCATION_INTERVAL_US (SECOND * REQUESTERS * CALLS_PER_REQUESTER / REVOCATIONS_PER_SECOND_MAX)

/* Requests one grant in each REVOCATION_INTERVAL_US, and revokes it or lets it expire. */
static void revoke_steadily(void *client)
{
    const struct lapse_request_args args = {
        .subject = LOAD_SUBJECT_PREFIX "load", .justification = "a build", .duration_ms = 2000};
    for (int64_t due_us = sim_now_us() + sim_between(0, REVOCATION_INTERVAL_US); due_us < world.active_until_us;
         due_us = max_i64(due_us + REVOCATION_INTERVAL_US, sim_now_us())) {
        char id[GRANT_ID_TEXT_SIZE];
        struct lapse_mutation result;
        const struct lapse_end_args revocation = {
            .grant_id = id, .reason = "the build has finished", .wait = LAPSE_WAIT_COMMITTED};
        thread_sleep(due_us - sim_now_us());
        if (request_grant(client, args, id) && sim_chance(95) &&
            lapse_is_ok(lapse_revoke(client, &revocation, 10000, &result, NULL))) {
            oracle_count(COUNT_LOAD);
            lapse_mutation_free(&result);
        }
    }
}

static bool is_permitted(const struct instance *instance, const char *subject)
{
    char resource[NAME_SIZE];
    struct lapse_guard_decision decision;
    (void)snprintf(resource, sizeof resource, "%sother", instance->area);
    const struct lapse_guard_query query = {
        .subject = subject, .resource = resource, .action = ACTION, .dry_run = true};
    struct process *previous = process_enter(instance->process);
    const bool permits = lapse_guard_check(instance->guard, &query, &decision);
    process_leave(previous);
    return permits;
}

static void revoke_batch(void *unused)
{
    const struct lapse_bulk_revoke_args args = {
        .filter.subject = BATCH_SUBJECT, .reason = "the project has finished", .wait = LAPSE_WAIT_RECEIVED};
    struct lapse_bulk_revoke_result result;
    thread_sleep(sim_between(8 * SECOND, 14 * SECOND));
    schedule_grant(history_time_ms() + sim_between(1000, 2000));
    if (!lapse_is_ok(lapse_bulk_revoke(cluster_connect(OPERATOR, NULL), &args, 60000, &result, NULL)))
        return;
    for (const struct enforcement_point *point = world.points; point < world.points + world.n_points; point++)
        if (instance_has_guard(point->instance) && is_permitted(point->instance, BATCH_SUBJECT))
            oracle_report(NO_PERMIT_AFTER_SUCCESS, "%s permits a grant of the revoked batch", point->id);
}

/* --- Conditions --------------------------------------------------------------------------------------------------- */

void availability_connect_host(const struct host *host)
{
    if (!feature_is_enabled(WITH_DISTANT_POINTS))
        return;
    const int64_t trip_us = sim_chance(30) ? POINT_ROUND_TRIP_US_MAX : sim_spread(MILLISECOND, POINT_ROUND_TRIP_US_MAX);
    const int64_t bytes_per_second = BYTES_PER_SECOND_MIN * (sim_chance(60) ? 1 : sim_spread(2, 64));
    for (uint32_t i = 0; i < cluster.n_nodes; i++) {
        const struct host *node = cluster.nodes[i].host;
        const int64_t delay_us = max_i64(trip_us - network_round_trip_us(host, node), 0) / 2;
        *network_route(host, node) = *network_route(node, host) =
            (struct route){.delay_us = delay_us, .bytes_per_second = bytes_per_second};
        /* All nodes send through the same link of the point, so a second stream competes with the first. */
        network_route(node, host)->bottleneck = network_route(cluster.nodes[0].host, host);
    }
}

/* A snapshot cannot continue at another node, so RECOVERY_US starts again for the points that load one from `node`. */
static void record_lost_snapshots(const struct cluster_node *node)
{
    for (uint32_t i = 0; i < world.n_points; i++) {
        const struct instance *instance = world.points[i].instance;
        if (instance_has_guard(instance) && instance->guard->writer->staging != NULL &&
            slice_starts_with(slice_str(instance->guard->shared->endpoint), slice_str(node->host->name))) {
            snapshot_disrupted_us[i] = sim_now_us();
            has_lost_snapshot_node[i] = true;
        }
    }
}

/* Kills or freezes a node for as long as users are active. The checks after that require all nodes. */
static void lose_node(void *unused)
{
    struct cluster_node *node = &cluster.nodes[sim_below(cluster.n_nodes)];
    thread_sleep(sim_between(0, (world.active_until_us - sim_now_us()) / 2));
    const bool is_killed = sim_chance(50);
    sim_trace("%s %s", is_killed ? "kills" : "freezes", node->host->name);
    record_lost_snapshots(node);
    if (is_killed)
        cluster_kill_node(node);
    process_set_paused(node->process, true);
    thread_sleep(world.active_until_us - sim_now_us());
    cluster_kill_node(node);
    cluster_start_node(node);
}

/* Waits until the enforcement points have started, and then for a random time that leaves a lease of activity. */
static void sleep_until_points_run(void)
{
    thread_sleep(sim_between(4 * SECOND, max_i64(world.active_until_us - sim_now_us() - 4 * SECOND, 5 * SECOND)));
}

/* Partitions two nodes from the other nodes, but not from each other or from their clients. */
static void partition_pair(struct cluster_node *const pair[2], int change)
{
    for (const struct cluster_node *other = cluster.nodes; other < cluster.nodes + cluster.n_nodes; other++)
        for (int i = 0; i < 2 && other != pair[0] && other != pair[1]; i++) {
            network_route(pair[i]->host, other->host)->partitions += change;
            network_route(other->host, pair[i]->host)->partitions += change;
        }
}

/* Partitions two of five nodes at once, or kills or freezes each of them, for as long as users are active. */
static void lose_minority(void *unused)
{
    const uint32_t first = sim_below(cluster.n_nodes), second = first + 1 + sim_below(cluster.n_nodes - 1);
    struct cluster_node *const pair[2] = {&cluster.nodes[first], &cluster.nodes[second % cluster.n_nodes]};
    const bool is_partitioned = sim_chance(35);
    sleep_until_points_run();
    sim_trace("%s %s and %s", is_partitioned ? "partitions" : "stops", pair[0]->host->name, pair[1]->host->name);
    record_lost_snapshots(pair[0]);
    record_lost_snapshots(pair[1]);
    partition_pair(pair, is_partitioned);
    for (int i = 0; i < 2 && !is_partitioned; i++) {
        if (sim_chance(25))
            cluster_kill_node(pair[i]);
        process_set_paused(pair[i]->process, true);
    }
    thread_sleep(max_i64(world.active_until_us - sim_now_us(), 0));
    partition_pair(pair, -is_partitioned);
    for (int i = 0; i < 2; i++) {
        process_set_paused(pair[i]->process, false);
        cluster_start_node(pair[i]);
    }
}

/* Drops all packets between all hosts. A partition does not affect packets in flight, so the routes to distant points
 * close earlier. That is the worst case, in which the interruption drops a renewal just before it arrives. */
static void interrupt_network(void *unused)
{
    const int64_t duration_us = sim_chance(70) ? INTERRUPTION_US_MAX : sim_between(0, INTERRUPTION_US_MAX);
    sleep_until_points_run();
    const uint32_t n_points = world.n_points;
    for (uint32_t i = 0; i < n_points; i++)
        network_partition_all(world.points[i].host, 1);
    thread_sleep(feature_is_enabled(WITH_DISTANT_POINTS) ? POINT_ROUND_TRIP_US_MAX / 2 : 0);
    sim_trace("interrupts the network");
    network_partition_all(NULL, 1);
    thread_sleep(duration_us);
    sim_trace("restores the network");
    network_partition_all(NULL, -1);
    for (uint32_t i = 0; i < n_points; i++) {
        network_partition_all(world.points[i].host, -1);
        snapshot_disrupted_us[i] = sim_now_us();
    }
}

void availability_run(void *unused)
{
    struct thread *threads[5], **end = threads;
    for (uint32_t i = 0; i < cluster.n_nodes && feature_is_enabled(WITH_SLOW_SYNCS); i++)
        cluster.nodes[i].host->sync_us = sim_chance(50) ? MEAN_SYNC_US_MAX : sim_spread(MILLISECOND, MEAN_SYNC_US_MAX);
    if (feature_is_enabled(WITH_SLOW_CATCH_UP))
        *end++ = thread_spawn(catch_up_run, NULL);
    if (feature_is_enabled(WITH_LOST_NODE))
        *end++ = thread_spawn(lose_node, NULL);
    if (feature_is_enabled(WITH_LOST_MINORITY))
        *end++ = thread_spawn(lose_minority, NULL);
    if (feature_is_enabled(WITH_INTERRUPTION))
        *end++ = thread_spawn(interrupt_network, NULL);
    if (feature_is_enabled(WITH_LARGE_BATCH) && is_batch_long_lived())
        *end++ = thread_spawn(revoke_batch, NULL);
    if (feature_is_enabled(WITH_SUSTAINED_LOAD)) {
        thread_sleep(sim_chance(50) ? 0 : 3 * SECOND); /* The load begins before or after the points are ready. */
        /* A large batch scales the event buffer down (cluster.c). At half of the maximum load, that buffer holds about
         * two seconds of events. That is less than a snapshot takes on a slow link, but more than the one second for
         * which HTTP/2 flow control pauses the stream there. */
        const uint32_t n_max = REQUESTERS * CALLS_PER_REQUESTER;
        run_requesters(revoke_steadily,
                       feature_is_enabled(WITH_LARGE_BATCH) ? n_max / 2 : (uint32_t)sim_spread(16, n_max));
    }
    while (end > threads)
        thread_join(*--end);
}

/* --- The oracle --------------------------------------------------------------------------------------------------- */

/* Returns whether the instance holds a lease that was not shortened, for a ping that it sent after `since_us`. */
static bool has_full_lease_since(const struct instance *instance, int64_t since_us)
{
    const struct guard_state *state = &instance->guard->writer->state;
    const int64_t age_us = host_clock_us(instance->process->host) - state->last_contact_us;
    return instance_is_deciding(instance) && age_us * 102 / 100 < sim_now_us() - since_us &&
           state->valid_until_us - state->last_contact_us >= instance->point->lease_ms * MILLISECOND;
}

/* After a fault, an instance may also have to wait for the leases of its predecessors (LIMIT_POINT_INSTANCES), or for a
 * timeout that is proportional to its lease. */
static int64_t get_recovery_us(const struct instance *instance)
{
    return RECOVERY_US + (world.n_faults > 0 ? instance->point->lease_ms * MILLISECOND : 0);
}

static bool is_retry_budget_exhausted(const struct instance *instance)
{
    const struct client_link *link = instance->guard->client->link;
    const int64_t now_ms = host_clock_us(instance->process->host) / MILLISECOND;
    return link != NULL && link_budget_wait_ms(link, now_ms) > 0;
}

static bool is_excused(const struct instance *instance)
{
    int64_t *exceeded_us = &envelope_exceeded_us[instance->point - world.points];
    int64_t *outage_us = &last_outage_us[instance->point - world.points];
    if (envelope_is_exceeded(instance))
        *exceeded_us = *outage_us = sim_now_us();
    if (!instance_has_guard(instance) || instance->is_stopping)
        return true;
    if (*outage_us != 0 && sim_now_us() - *outage_us < BUDGET_RECOVERY_US && is_retry_budget_exhausted(instance))
        *exceeded_us = sim_now_us();
    if (*exceeded_us != 0 && has_full_lease_since(instance, *exceeded_us))
        *exceeded_us = 0;
    return *exceeded_us != 0 && sim_now_us() - *exceeded_us < get_recovery_us(instance);
}

void availability_admit_bystander(struct instance *instance)
{
    if (!availability_has_profile() || instance->bystander != NULL || instance->point->kind == POINT_CHECKER)
        return;
    char resource[NAME_SIZE];
    struct lapse_guard_decision decision;
    (void)snprintf(resource, sizeof resource, "%sother", instance->area);
    const struct lapse_guard_session_options options = {
        .query = {.subject = BYSTANDER_SUBJECT, .resource = resource, .action = ACTION}, .unrecorded = true};
    if (lapse_is_ok(lapse_guard_session_begin(instance->guard, &options, &decision, &instance->bystander, NULL)) &&
        decision.permit)
        oracle_count(COUNT_BYSTANDERS);
}

void availability_release_bystander(struct instance *instance, const char *reason)
{
    struct lapse_guard_session *session = instance->bystander;
    if (reason != NULL && !is_excused(instance))
        oracle_report(AVAILABLE, "%s terminates the bystander's session: %s", instance->point->id, reason);
    instance->bystander = NULL;
    if (session != NULL)
        lapse_guard_session_close(session, NULL);
}

static bool is_scheduled_grant_due(const struct instance *instance)
{
    const int64_t now_ms = guard_state_time_ms(&instance->guard->writer->state, host_clock_us(instance->process->host));
    return scheduled_start_ms != 0 && now_ms > scheduled_start_ms + SCHEDULED_DELAY_MS_MAX;
}

void availability_check(const struct instance *instance)
{
    const char *id = instance->point->id;
    if (is_excused(instance))
        return;
    if (faults_occurred(ALL_FAULTS, instance->point, sim_now_us(), FOREVER))
        oracle_count(COUNT_AVAILABLE_IN_FAULT);
    /* The successor of a handover inherits `lease_seen_us`, but has to obtain its own first lease. */
    if (instance->lease_seen_us < instance->started_us) {
        const int64_t since_us = max_i64(instance->started_us, snapshot_disrupted_us[instance->point - world.points]);
        if (sim_now_us() - since_us > get_recovery_us(instance) && !instance_is_deciding(instance))
            oracle_report(AVAILABLE, "%s has not become ready", id);
        else if (availability_has_profile() && history_has_lease_expiry(instance->guard->loop->instance))
            oracle_report(AVAILABLE, "%s was deregistered during its first synchronization", id);
        else if (availability_has_profile() && instance->guard->shared->resyncs > 0 &&
                 !has_lost_snapshot_node[instance->point - world.points])
            oracle_report(AVAILABLE, "%s has restarted its first synchronization", id);
    } else if (!instance_is_deciding(instance)) {
        oracle_report(AVAILABLE, "%s has lost its lease", id);
    } else if (availability_has_profile() && !is_permitted(instance, BYSTANDER_SUBJECT)) {
        oracle_report(AVAILABLE, "%s denies the bystander", id);
    } else if (is_scheduled_grant_due(instance) && !is_permitted(instance, SCHEDULED_SUBJECT)) {
        oracle_report(AVAILABLE, "%s denies a scheduled grant more than %d ms after its start", id,
                      SCHEDULED_DELAY_MS_MAX);
    }
}
