#include "tests/sim/system/history.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/lib/api.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "node/audit/audit_feed.h"
#include "node/membership/membership.h"
#include "node/points/leases.h"
#include "proto/command/levels.h"
#include "tests/sim/system/ageing.h"
#include "tests/sim/system/availability.h"
#include "tests/sim/system/breaks.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/exposures.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/runtime/wrap.h"

#define REVISIONS_MAX 1048576u
#define RECENT_GRANTS 80u
/* Maximum age of a committed event that a progress message omits: the 2 s of G7, and 100 ms for the difference between
 * two nodes' estimates of cluster time. */
#define UNDELIVERED_MS_MAX 2100
#define PROGRESS_MS 1000
/* Maximum age of an undelivered event when liblapse calls on_progress (docs/reference/watch.md), with clock drift. */
#define FRESH_US_MAX ((PROGRESS_MS + 2000) * MILLISECOND * 102 / 100)

static struct {
    struct recorded_event {
        struct chain_head head;
        enum store_event_type type;
        int64_t time_ms;
        int64_t applied_ms; /* Cluster time at which the first node applied it, which is after its commit. */
        int64_t applied_us; /* The same moment in simulated time. */
        const struct known_grant *grant; /* NULL unless the event changes a grant. */
        enum grant_state state;
        int bulk_revocations; /* Number of bulk revocations in progress after this event. */
        bool is_unverified;   /* Cluster time is unverified after this event. */
    } events[REVISIONS_MAX];
    uint64_t epoch, revision;
    bool has_newest_level;
    int64_t newest_level_us; /* When the cluster last reached that level. */
    int64_t time_ms, elected_us;
    struct random_id expired_leases[1024];
    uint32_t n_expired_leases;
    /* The instances that a leader has proposed to deregister while they were synchronizing. */
    struct random_id *ended_synchronizing;
    uint32_t n_ended_synchronizing, ended_synchronizing_capacity;
    bool is_frozen;
} history;

static struct {
    uint64_t epoch, revision; /* Position of the latest event or snapshot that the subscriber received. */
    /* Each grant's state in the latest snapshot; 0 if the snapshot lacks the grant. */
    enum lapse_grant_state states[GRANTS_MAX];
} subscriber;

uint64_t history_revision(void)
{
    return history.revision;
}

uint64_t history_epoch(void)
{
    return history.epoch;
}

bool history_had_old_level(int64_t since_us)
{
    return feature_is_enabled(WITH_LEVEL_CHANGES) && (!history.has_newest_level || history.newest_level_us >= since_us);
}

bool history_has_newest_level(void)
{
    return history.has_newest_level;
}

int64_t history_time_ms(void)
{
    return history.time_ms;
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

struct known_grant *history_find_grant_by_id(struct grant_id id)
{
    for (uint32_t i = world.n_grants; i-- > 0;)
        if (grant_id_compare(world.grants[i]->id, id) == 0)
            return world.grants[i];
    return NULL;
}

struct known_grant *history_find_grant(const char *text)
{
    struct grant_id id;
    return lapse_is_ok(grant_id_parse(slice_str(text), &id)) ? history_find_grant_by_id(id) : NULL;
}

struct known_grant *history_pick_grant(const char *prefix)
{
    struct known_grant *picked = NULL;
    uint32_t total_weight = 0;
    for (uint32_t i = world.n_grants, seen = 0; i-- > 0 && seen < RECENT_GRANTS;) {
        struct known_grant *grant = world.grants[i];
        if (strncmp(grant->resource, prefix, strlen(prefix)) != 0)
            continue;
        const bool has_many_siblings = grant->parent != NULL && grant->parent->n_children > 1;
        const uint32_t weight = (grant->ended_us == FOREVER ? 20 : 1) * (has_many_siblings ? 1 : 50);
        seen += !has_many_siblings;
        total_weight += weight;
        if (sim_below(total_weight) < weight)
            picked = grant;
    }
    return picked;
}

static struct known_grant *add_grant(const struct grant *grant)
{
    struct known_grant *known = mem_calloc(1, sizeof *known);
    CHECK(world.n_grants < GRANTS_MAX);
    known->number = world.n_grants++;
    world.grants[known->number] = known;
    known->id = grant->id;
    grant_id_format(grant->id, known->id_text);
    CHECK(slice_to_cstr(grant->subject, known->subject, NAME_SIZE) &&
          slice_to_cstr(grant->requester, known->requester, NAME_SIZE) &&
          slice_to_cstr(grant->policy, known->policy, NAME_SIZE) &&
          slice_to_cstr(grant->ticket, known->ticket, NAME_SIZE) &&
          slice_to_cstr(grant->resource, known->resource, NAME_SIZE));
    char *wildcard = strchr(known->resource, '*');
    if (wildcard != NULL)
        *wildcard = 'x';
    for (struct person *person = world.people; person < world.people + PEOPLE; person++)
        if (strcmp(person->name, known->subject) == 0 || strcmp(person->second_name, known->subject) == 0)
            known->person = person;
    struct known_grant *extended = history_find_grant_by_id(grant->extends);
    if (extended != NULL)
        extended->is_extended = true;
    known->original = extended != NULL ? extended->original : known;
    known->parent = history_find_grant_by_id(grant->parent);
    if (known->parent != NULL)
        known->parent->n_children++;
    known->task = history_find_grant_by_id(grant->task_id);
    known->is_task_root = grant->task_root;
    known->max_uses = grant->max_uses;
    known->requested_revision = grant->requested_revision;
    known->requested_us = sim_now_us();
    known->ended_us = FOREVER;
    return known;
}

static void update_grant(const struct store_event *event)
{
    struct known_grant *known = history_find_grant_by_id(event->grant->id);
    if (known == NULL)
        known = add_grant(event->grant);
    if (event->grant->state != known->state)
        sim_trace("revision %" PRIu64 ": grant-%u is %s (%s, %s, original grant-%u, parent grant-%d, task grant-%d)",
                  event->revision, known->number, grant_state_name(event->grant->state), known->subject,
                  known->resource, known->original->number, known->parent != NULL ? (int)known->parent->number : -1,
                  known->task != NULL ? (int)known->task->number : -1);
    history.events[event->revision].grant = known;
    history.events[event->revision].state = known->state = event->grant->state;
    known->activated_ms = event->grant->activated_ms;
    if (known->activated_ms != 0 && known->activated_ms < event->grant->not_before_ms)
        oracle_report(NEVER_LATE, "grant-%u became active before its start", known->number);
    if (known->deadline_ms != event->grant->deadline_ms) {
        known->deadline_ms = event->grant->deadline_ms;
        known->deadline_us = sim_now_us() + (known->deadline_ms - event->time_ms + 1) * MILLISECOND * 101 / 100;
    }
    if (grant_state_is_ended(known->state) && known->ended_us == FOREVER) {
        known->ended_revision = event->revision;
        known->ended_us = sim_now_us();
        known->ended_ms = event->time_ms;
        known->commit_delay_us = (history.events[event->revision].applied_ms - event->time_ms) * MILLISECOND;
        known->barrier = event->barrier_id;
        oracle_check_decisions(known);
    }
}

/* --- Events ------------------------------------------------------------------------------------------------------- */

/* A forgotten instance that has never completed a snapshot is equivalent to a new one, so it may register again. */
static void forget_expiry_without_cache(struct random_id instance)
{
    for (const struct enforcement_point *point = world.points; point < world.points + world.n_points; point++)
        if (point->instance != NULL && instance_has_guard(point->instance) &&
            point->instance->guard->writer->state.complete &&
            memcmp(point->instance->guard->loop->instance, instance.bytes, sizeof instance.bytes) == 0)
            return;
    for (uint32_t i = history.n_expired_leases; i-- > 0;)
        if (random_id_equal(&history.expired_leases[i], &instance))
            history.expired_leases[i] = history.expired_leases[--history.n_expired_leases];
}

static struct cluster_node *find_current_node(void)
{
    struct cluster_node *node = cluster.nodes;
    while (node->host != process_current()->host)
        CHECK(++node < cluster.nodes + cluster.n_nodes);
    return node;
}

void history_record_deregistration(struct random_id instance)
{
    struct point point;
    if (!store_point_get(context_store(find_current_node()->context), instance, &point) || !point.synchronizing)
        return;
    ARRAY_GROW(history.ended_synchronizing, history.n_ended_synchronizing, history.ended_synchronizing_capacity);
    history.ended_synchronizing[history.n_ended_synchronizing++] = instance;
}

/* Checks that an instance whose lease has expired had the time to obtain one (P10). The margin is for clock drift.
 * A leader may deregister an absent or replaced instance whose activation is still waiting for its commit. */
static void check_first_lease(const struct point *point)
{
    for (uint32_t i = 0; i < history.n_ended_synchronizing; i++)
        if (random_id_equal(&history.ended_synchronizing[i], &point->instance))
            return;
    const struct recorded_event *activation = &history.events[point->activation_revision];
    const int64_t active_us = sim_now_us() - activation->applied_us + ageing_skipped_since(activation->applied_us);
    if (activation->type == STORE_EVENT_POINT_ACTIVATED && active_us < point->lease_ms * 950ll)
        oracle_report(AVAILABLE, "%.*s is deregistered %" PRId64 " ms after its activation", (int)point->id.len,
                      (const char *)point->id.data, active_us / MILLISECOND);
}

static void record_event(const struct store_event *event, int64_t now_ms)
{
    CHECK(event->revision == history.revision + 1 && event->revision < REVISIONS_MAX);
    const int change =
        (event->type == STORE_EVENT_BULK_REVOCATION_STARTED) - (event->type == STORE_EVENT_BULK_REVOCATION_COMPLETED);
    const bool is_unverified = event->type == STORE_EVENT_TIME_UNVERIFIED ||
                               (history.events[history.revision].is_unverified && event->type != STORE_EVENT_TIME_SET);
    const int bulk_revocations = history.events[history.revision++].bulk_revocations + change;
    history.events[event->revision] = (struct recorded_event){.head = *event->head,
                                                              .type = event->type,
                                                              .time_ms = event->time_ms,
                                                              .applied_ms = max_i64(now_ms, event->time_ms),
                                                              .applied_us = sim_now_us(),
                                                              .bulk_revocations = bulk_revocations,
                                                              .is_unverified = is_unverified};
    history.time_ms = max_i64(history.time_ms, event->time_ms);
    if (event->grant != NULL && availability_owns_subject(event->grant->subject))
        return;
    if (event->grant != NULL && event->type != STORE_EVENT_BARRIER_COMPLETED) {
        update_grant(event);
        return;
    }
    if (event->type == STORE_EVENT_EXPOSURE_OPENED || event->type == STORE_EVENT_EXPOSURE_RESOLVED) {
        exposures_record_event(event);
        return;
    }
    const struct slice about = event->session != NULL ? event->session->description
                               : event->point != NULL ? event->point->id
                                                      : slice_str("");
    sim_trace("revision %" PRIu64 ": %s %.*s", event->revision, store_event_name(event->type), (int)about.len,
              (const char *)about.data);
    if (event->type == STORE_EVENT_POINT_REGISTERED)
        forget_expiry_without_cache(event->point->instance);
    if (event->type == STORE_EVENT_LEVEL_RAISED)
        oracle_count(COUNT_LEVEL_CHANGES);
    if (event->type == STORE_EVENT_POINT_ENDED && event->point->ended != POINT_END_LEFT) {
        CHECK(history.n_expired_leases < ARRAY_LEN(history.expired_leases));
        history.expired_leases[history.n_expired_leases++] = event->point->instance;
        oracle_check_leases();
        if (event->point->ended != POINT_END_LEFT_OPEN)
            check_first_lease(event->point);
    }
}

WRAP(void, audit_feed_on_event, (struct audit_feed * feed, const struct store_event *event, struct blob *watched))
{
    __real_audit_feed_on_event(feed, event, watched);
    const struct core_context *context = find_current_node()->context;
    if (history.is_frozen)
        return;
    history.epoch = store_epoch(context_store(context));
    if (event->revision > history.revision) {
        if (!history.has_newest_level)
            history.newest_level_us = sim_now_us();
        history.has_newest_level = store_level(context_store(context)) == level_newest();
        record_event(event, context_time_ms(context));
    } else if (!chain_head_equal(event->head, &history.events[event->revision].head)) {
        oracle_report(ONE_HISTORY, "revision %" PRIu64 " differs from another node's", event->revision);
    }
}

/* Extends the oracle's deadlines if a majority has restarted since it last had a leader. A new leader may then continue
 * from a saved clock, and cluster time falls behind by the drift between the nodes since that clock was saved. If a
 * majority has rebooted, the leader may instead use the wall clocks, and lose an offset that was too small to be
 * recorded (G3 in docs/guarantees.md). */
static void allow_for_saved_clocks(void)
{
    const int64_t unrecorded_offset_us = 250 * MILLISECOND;
    uint32_t restarted = 0, rebooted = 0;
    int32_t slowest_ppm = INT32_MAX, fastest_ppm = INT32_MIN;
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++) {
        restarted += !node->has_known_leader;
        rebooted += node->host->boots != node->leader_boots;
        slowest_ppm = (int32_t)min_i64(slowest_ppm, node->host->drift_ppm);
        fastest_ppm = (int32_t)max_i64(fastest_ppm, node->host->drift_ppm);
    }
    if (restarted < cluster.quorum)
        return;
    const int64_t drift_us = sim_now_us() * (fastest_ppm - slowest_ppm) / 1000000;
    const int64_t late_us = drift_us + (rebooted >= cluster.quorum ? unrecorded_offset_us : 0);
    for (uint32_t i = 0; i < world.n_grants; i++)
        world.grants[i]->deadline_us += late_us;
}

WRAP(void, leases_on_leadership, (struct leases * leases, enum replica_state state, uint64_t leader, uint64_t term))
{
    if (state == REPLICA_LEADER) {
        history.elected_us = sim_now_us();
        allow_for_saved_clocks();
    }
    struct cluster_node *node = find_current_node();
    if (leader != 0) {
        node->has_known_leader = true;
        node->leader_boots = node->host->boots;
    }
    /* A second history needs several such nodes and further faults, so the first step towards it is reported. */
    if (node->awaits_promotion && (state == REPLICA_CANDIDATE || state == REPLICA_LEADER))
        oracle_report(ONE_HISTORY, "%s campaigns as a voter of the cluster before the restore", node->host->name);
    __real_leases_on_leadership(leases, state, leader, term);
}

WRAP(void, membership_record, (struct membership * membership, const struct replica_member *members, uint32_t n))
{
    for (uint32_t i = 0; i < n && !find_current_node()->awaits_promotion; i++)
        if (members[i].role == REPLICA_VOTER)
            cluster.nodes[members[i].id - 1].awaits_promotion = false;
    __real_membership_record(membership, members, n);
}

int64_t history_elected_us(void)
{
    return history.elected_us;
}

WRAP(void, audit_feed_on_store_replaced, (struct audit_feed * feed))
{
    oracle_count(COUNT_SNAPSHOTS);
    __real_audit_feed_on_store_replaced(feed);
}

bool history_has_lease_expiry(const uint8_t *instance)
{
    for (uint32_t i = 0; i < history.n_expired_leases; i++)
        if (memcmp(history.expired_leases[i].bytes, instance, sizeof history.expired_leases[i].bytes) == 0)
            return true;
    return false;
}

void history_begin_epoch(uint64_t revision)
{
    history.revision = revision;
    history.epoch = 0;
    history.time_ms = 0;
    exposures_begin_epoch(revision);
    /* The backup can contain the registration of an instance whose lease has expired later (G10). */
    for (uint32_t i = history.n_expired_leases; i-- > 0;)
        if (i < history.n_expired_leases)
            forget_expiry_without_cache(history.expired_leases[i]);
    for (uint32_t i = 0; i < world.n_grants; i++) {
        world.grants[i]->is_from_old_epoch = true;
        world.grants[i]->ended_us = min_i64(world.grants[i]->ended_us, sim_now_us());
    }
    for (uint32_t i = 0; i < world.n_sessions; i++)
        world.sessions[i]->is_from_old_epoch = true;
}

void history_freeze(void)
{
    history.is_frozen = true;
}

bool history_is_frozen(void)
{
    return history.is_frozen;
}

/* --- The subscriber ----------------------------------------------------------------------------------------------- */

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *event)
{
    const struct recorded_event *committed = &history.events[event->revision];
    if (history.is_frozen)
        return;
    /* An event can still be in transit when a restore replaces its revision in the history. */
    const bool is_replaced = epoch == subscriber.epoch && epoch != history.epoch;
    if (event->revision != subscriber.revision + 1)
        oracle_report(GAPLESS_WATCH, "the subscriber received revision %" PRIu64 " after %" PRIu64, event->revision,
                      subscriber.revision);
    else if (!is_replaced && ((int)event->type != (int)committed->type || event->time_ms != committed->time_ms ||
                              (committed->grant != NULL &&
                               (event->grant == NULL || strcmp(event->grant->id, committed->grant->id_text) != 0 ||
                                (int)event->grant->state != (int)committed->state))))
        oracle_report(GAPLESS_WATCH, "the subscriber's event %" PRIu64 " is not the committed one", event->revision);
    subscriber.revision = event->revision;
}

static void on_progress(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    if (history.is_frozen || epoch != history.epoch || subscriber.revision >= history.revision)
        return;
    const int64_t age_ms = time_ms - history.events[subscriber.revision + 1].applied_ms;
    /* The nodes need not agree on an unverified time. The check in simulated time below still applies. */
    if (age_ms > UNDELIVERED_MS_MAX && !history.events[subscriber.revision + 1].is_unverified)
        oracle_report(GAPLESS_WATCH, "a progress message omits revision %" PRIu64 ", committed %" PRId64 " ms earlier",
                      subscriber.revision + 1, age_ms);
    const int64_t age_us = sim_now_us() - history.events[subscriber.revision + 1].applied_us;
    if (age_us > FRESH_US_MAX)
        oracle_report(GAPLESS_WATCH,
                      "the watch counts as fresh without revision %" PRIu64 ", committed %" PRId64 " ms ago",
                      subscriber.revision + 1, age_us / MILLISECOND);
}

WRAP(lapse_result, codec_decode,
     (const struct codec_message *schema, struct slice bytes, void *out, struct lapse_error *error))
{
    const lapse_result result = __real_codec_decode(schema, bytes, out, error);
    const struct watch_message *message = out;
    if (is_broken(BREAK_FRESHNESS) && schema == &schema_watch_message && lapse_is_ok(result) && message->has_progress)
        on_progress(NULL, message->epoch, message->progress.revision, message->progress.time_ms);
    return result;
}

static void on_resync(void *arg, const char *reason)
{
    sim_trace("resynchronizes: %s", reason);
    oracle_count(COUNT_RESYNCS);
    memset(subscriber.states, 0, sizeof subscriber.states);
}

static void on_snapshot_grant(void *arg, const struct lapse_grant *grant)
{
    if (!history.is_frozen && !availability_owns_subject(slice_str(grant->subject)))
        subscriber.states[history_find_grant(grant->id)->number] = grant->state;
}

/* Checks a complete snapshot against the history. A snapshot is sent in slices, so each grant may be in any state
 * between `revision` and now. Grants that a bulk revocation selects may be missing before their events are emitted. */
static void on_snapshot_end(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    const bool may_lack_grants = history.events[history.revision].bulk_revocations > 0;
    if (epoch == subscriber.epoch && revision < subscriber.revision && !history.is_frozen)
        oracle_report(GAPLESS_WATCH, "a snapshot of revision %" PRIu64 " follows revision %" PRIu64, revision,
                      subscriber.revision);
    subscriber.epoch = epoch;
    subscriber.revision = revision;
    for (uint32_t i = 0; i < world.n_grants && !history.is_frozen; i++) {
        const struct known_grant *grant = world.grants[i];
        const bool is_listed = subscriber.states[i] != 0 && !lapse_grant_state_is_terminal(subscriber.states[i]);
        const bool had_ended = grant->ended_revision != 0 && grant->ended_revision <= revision;
        const bool was_live_throughout = grant->requested_revision <= revision && grant->ended_revision == 0;
        if (!grant->is_from_old_epoch && (is_listed ? had_ended : was_live_throughout && !may_lack_grants))
            oracle_report(GAPLESS_WATCH, "the snapshot of revision %" PRIu64 " %s grant-%u", revision,
                          is_listed ? "has the ended" : "lacks", grant->number);
    }
}

static void run_subscriber(void *arg)
{
    static const struct lapse_watch_callbacks callbacks = {.on_event = on_event,
                                                           .on_resync = on_resync,
                                                           .on_snapshot_grant = on_snapshot_grant,
                                                           .on_snapshot_end = on_snapshot_end,
                                                           .on_progress = on_progress};
    const struct lapse_watch_options options = {.snapshot = true, .progress_ms = PROGRESS_MS};
    struct lapse_watch *watch;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_watch_start(cluster_connect(OPERATOR, NULL), &options, &callbacks, NULL, &watch, &error)))
        oracle_abort("lapse_watch_start", &error);
}

/* Makes the subscriber's link slower than its stream for as long as users are active, and then drops the backlog. */
static void throttle_subscriber(void *host)
{
    thread_sleep(SECOND);
    const int64_t bytes_per_second = sim_spread(500, 5000);
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        network_route(cluster.nodes[i].host, host)->bytes_per_second = bytes_per_second;
    thread_sleep(world.active_until_us - sim_now_us());
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        *network_route(cluster.nodes[i].host, host) = (struct route){0};
    network_reset_connections(host);
}

void history_start_subscriber(struct host *host)
{
    if (feature_is_enabled(WITH_SLOW_SUBSCRIBER)) {
        host = host_new("subscriber", 0);
        (void)thread_spawn(throttle_subscriber, host);
    }
    (void)process_start(host, "subscriber", run_subscriber, NULL);
}

bool history_subscriber_has_caught_up(void)
{
    return subscriber.epoch == history.epoch && subscriber.revision == history.revision;
}
