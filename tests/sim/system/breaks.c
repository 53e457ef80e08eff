/* Plants the defects of --break, mostly by wrapping a function of the product. The other defects are in points.c,
 * history.c, renewals.c, second_streams.c, waiting_points.c, reinstall.c and cluster.c. The features low-limits,
 * false-hints, lost-hints, slow-activation, paced-revocations, lax-nodes and lax-guards are implemented here, too,
 * because they wrap functions. */
#include "tests/sim/system/breaks.h"

#include "client/lib/guard/stream/guard_loop.h"
#include "net/grpc/grpc_server.h"
#include "node/api/point_stream.h"
#include "node/edge/event_filter.h"
#include "node/leases/lease_leader_internal.h"
#include "node/leases/lease_node_internal.h"
#include "node/shared/renewal_gate.h"
#include "proto/model.h"
#include "raft/replica/new_epoch.h"
#include "raft/replica/replica.h"
#include "store/changes/objects.h"
#include "store/enforcement/exposure_evidence.h"
#include "store/enforcement/exposure_match.h"
#include "store/enforcement/exposure_search.h"
#include "store/enforcement/exposures.h"
#include "store/enforcement/limits.h"
#include "store/exposures.h"
#include "store/grants/bulk_revocation_walk.h"
#include "store/lookup/grant_state.h"
#include "store/state/settled_revision.h"
#include "tests/sim/break_leases.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/features.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/runtime/scheduler.h"
#include "tests/sim/system/runtime/wrap.h"

static enum planted_break planted = BREAK_NOTHING;

void breaks_plant(enum planted_break chosen)
{
    planted = chosen;
    break_leases(is_broken(BREAK_LEASE_POINT)  ? LEASE_BROKEN_POINT
                 : is_broken(BREAK_LEASE_NODE) ? LEASE_BROKEN_NODE
                 : is_broken(BREAK_LEASE_TERM) ? LEASE_BROKEN_TERM
                 : is_broken(BREAK_LEASE_LIFE) ? LEASE_BROKEN_INCARNATION
                 : is_broken(BREAK_ADMISSION)  ? LEASE_BROKEN_ADMISSION
                                               : LEASE_BROKEN_NOTHING);
}

bool is_broken(enum planted_break asked)
{
    return planted == asked;
}

/* --- Nodes -------------------------------------------------------------------------------------------------------- */

WRAP(bool, epoch_is_stored, (const struct log_state *state, uint64_t epoch))
{
    return is_broken(BREAK_OLD_VOTER) || __real_epoch_is_stored(state, epoch);
}

WRAP(bool, grpc_call_send, (struct grpc_call * call, struct blob *message))
{
    if (is_broken(BREAK_RING) && strcmp(grpc_call_method(call)->path, "/lapse.v1.Grants/Watch") == 0 && sim_chance(1))
        return true;
    if (feature_is_enabled(WITH_LOST_HINTS) && strcmp(grpc_call_method(call)->path, "/lapse.v1.Cluster/Standby") == 0 &&
        sim_chance(30))
        return true;
    if (is_broken(BREAK_SECOND_GAP) &&
        strcmp(grpc_call_method(call)->path, "/lapse.v1.Enforcement/OpenSecondStream") == 0 && sim_chance(30))
        return true;
    return __real_grpc_call_send(call, message);
}

WRAP(void, subscription_scheduler_end_idle, (struct subscription * subscription))
{
    if (is_broken(BREAK_RECHECK))
        subscription->checked_revision = 0;
    __real_subscription_scheduler_end_idle(subscription);
}

WRAP(void, event_add_keys, (const struct ring_event *event, struct event_keys *keys))
{
    if (!is_broken(BREAK_INDEX) || event->type != STORE_EVENT_REVOKED)
        __real_event_add_keys(event, keys);
}

/* Length of the periods into which time is divided for failover hints. In every three periods, the first reports
 * healthy nodes as silent (with false-hints), and the second suppresses all hints (with lost-hints). */
#define HINT_PERIOD_US (700 * MILLISECOND)

WRAP(uint32_t, replica_silent_members, (const struct replica *replica, uint64_t ids[LIMIT_PEERS]))
{
    const int64_t period = sim_now_us() / HINT_PERIOD_US;
    if (feature_is_enabled(WITH_LOST_HINTS) && period % 3 == 1)
        return 0;
    if (!feature_is_enabled(WITH_FALSE_HINTS) || period % 3 != 0 || sim_now_us() > world.active_until_us)
        return __real_replica_silent_members(replica, ids);
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        ids[i] = cluster.nodes[i].id;
    return cluster.n_nodes;
}

WRAP(bool, guard_failover_on_move, (void *guard, int64_t trip_us, const char *why))
{
    const bool is_moving = __real_guard_failover_on_move(guard, trip_us, why);
    if (is_moving)
        oracle_count(COUNT_MOVES);
    if (is_moving && is_broken(BREAK_MOVE))
        guard_reset(guard, false);
    return is_moving;
}

static const struct lease_leader_io *real_leader_io;

static void propose_command(void *arg, const struct command *command)
{
    if (command->type == COMMAND_DEREGISTER_POINT)
        history_record_deregistration(command->deregister_point.instance);
    if (command->type != COMMAND_ALLOW_DISTANT_NODES || !is_broken(BREAK_FAR))
        real_leader_io->propose(arg, command);
}

WRAP(struct lease_leader *, lease_leader_new,
     (const struct store *store, int64_t now_us, const struct lease_leader_io *io, void *arg))
{
    static struct lease_leader_io wrapped_io;
    real_leader_io = io;
    wrapped_io = *io;
    wrapped_io.propose = propose_command;
    return __real_lease_leader_new(store, now_us, &wrapped_io, arg);
}

WRAP(int64_t, lease_table_bound, (const struct lease_leader *leader, const struct lease_point *point))
{
    struct lease_point changed = *point;
    changed.floor_us = INT64_MIN;
    return __real_lease_table_bound(leader, is_broken(BREAK_FIRST_BOUND) ? &changed : point);
}

WRAP(uint64_t, store_unsettled_revision, (const struct store *store))
{
    return is_broken(BREAK_UNSETTLED) ? 0 : __real_store_unsettled_revision(store);
}

WRAP(struct lease_renewal, renewal_gate_issue, (struct renewal_gate * gate))
{
    struct renewal_gate copy = *gate;
    struct lease_renewal renewal = __real_renewal_gate_issue(is_broken(BREAK_GATE) ? &copy : gate);
    if (is_broken(BREAK_NODE_TIME) && renewal.time_us != 0)
        renewal.time_us += 300 * MILLISECOND;
    return renewal;
}

WRAP(uint32_t, lease_suspend_renewal_ms, (struct lease_node * node, struct lease_entry *entry, int64_t now_us))
{
    const uint32_t ttl_ms = __real_lease_suspend_renewal_ms(node, entry, now_us);
    return is_broken(BREAK_LAG) && ttl_ms < entry->lease_ms ? 0 : ttl_ms;
}

/* With paced-revocations, the time before which the leader starts no further batch, as if a point had a slow link. */
static int64_t next_batch_us;

WRAP(bool, lease_leader_allows_batch, (struct lease_leader * leader, int64_t now_us))
{
    if (sim_now_us() < next_batch_us)
        return false;
    return __real_lease_leader_allows_batch(leader, now_us) || is_broken(BREAK_PACING);
}

/* Returns whether nodes register a forgotten instance again and send it a snapshot. The guard's rule must then suffice
 * (P1). */
static bool has_lax_nodes(void)
{
    return feature_is_enabled(WITH_LAX_NODES) || is_broken(BREAK_SECOND_REGISTRATION);
}

WRAP(bool, point_verify_history, (struct point_stream * stream))
{
    struct subscription *subscription = &stream->subscription;
    struct core_registration *instance = &subscription_state(subscription)->registration;
    if (!__real_point_verify_history(stream))
        return false;
    if (has_lax_nodes() && subscription->revision != 0 && !instance->registered && !instance->superseded) {
        subscription->revision = 0;
        subscription->epoch = UINT64_MAX; /* An unknown epoch causes the resync. */
        instance->synchronizing = false;
    }
    return true;
}

WRAP(void, point_registered, (struct point_stream * stream, uint64_t revision))
{
    if (is_broken(BREAK_ACTIVATION))
        stream->sync.state = POINT_SYNC_COMPLETE;
    __real_point_registered(stream, revision);
}

WRAP(void, point_respond_to_ping, (void *owner, uint64_t sequence, struct lease_renewal renewal))
{
    if (is_broken(BREAK_IDLE))
        ((struct point_stream *)owner)->idle_ack_ms = INT64_MAX;
    __real_point_respond_to_ping(owner, sequence, renewal);
}

WRAP(bool, store_point_get, (const struct store *store, struct random_id instance, struct point *point))
{
    const bool exists = __real_store_point_get(store, instance, point);
    if (exists && is_broken(BREAK_ACTIVATION))
        point->synchronizing = false;
    return exists;
}

WRAP(lapse_result, point_parse_registration,
     (struct point_stream * stream, struct slice bytes, struct point_write *write, struct lapse_error *error))
{
    const lapse_result result = __real_point_parse_registration(stream, bytes, write, error);
    if (is_broken(BREAK_FIRST_SYNC))
        stream->sync.state = POINT_SYNC_COMPLETE;
    if (is_broken(BREAK_SNAPSHOT_EVENTS))
        stream->subscription.has_events_in_snapshot = false;
    return result;
}

/* With slow-activation, a point that registers after a fault stays synchronizing until the operators have finished. */
WRAP(void, point_write_begin, (struct point_stream * stream, struct point_write *write))
{
    if (write->kind == POINT_WRITE_ACTIVATE && feature_is_enabled(WITH_SLOW_ACTIVATION) && world.n_faults > 0 &&
        world.n_operators > 0) {
        stream->sync.state = POINT_SYNC_LOADING;
        point_write_free(write);
    } else {
        __real_point_write_begin(stream, write);
    }
}

/* --- The store ---------------------------------------------------------------------------------------------------- */

/* With the feature low-limits, the maximum number of exposures per principal, and the maximum size of an exposure's
 * list of grants. */
#define LOW_EXPOSURES 2u
#define LOW_GRANT_BYTES 100u

/* If set, the next call of store_objects_count returns a higher count, so that a principal reaches its limit after
 * LOW_EXPOSURES exposures. */
static bool inflates_count;

WRAP(uint32_t, store_objects_count, (const struct store *store, enum object_kind kind, struct slice start))
{
    const uint32_t extra = inflates_count ? LIMIT_EXPOSURES_PER_PRINCIPAL - LOW_EXPOSURES : 0;
    inflates_count = false;
    return __real_store_objects_count(store, kind, start) + extra;
}

WRAP(bool, exposures_are_full, (const struct store *store, struct slice principal))
{
    inflates_count = feature_is_enabled(WITH_LOW_LIMITS) && exposure_at(store, 0) != NULL;
    return __real_exposures_are_full(store, principal);
}

/* With paced-revocations, a bulk revocation of a few grants takes as many steps as a large one. */
WRAP(bool, bulk_revocation_is_short, (const struct store *store, const struct store_filter *filter))
{
    const bool may_be_paced = grant_id_is_zero(filter->task_id) && filter->policy.len == 0;
    return !(feature_is_enabled(WITH_PACED_REVOCATIONS) && may_be_paced) &&
           __real_bulk_revocation_is_short(store, filter);
}

WRAP(bool, bulk_revocation_walk_slice,
     (struct apply * apply, struct bulk_revocation_entry *entry, struct bulk_revocation_walk *walk, uint32_t count))
{
    if (!feature_is_enabled(WITH_PACED_REVOCATIONS))
        return __real_bulk_revocation_walk_slice(apply, entry, walk, count);
    if (sim_now_us() < world.active_until_us && sim_now_us() >= next_batch_us)
        next_batch_us = sim_now_us() + sim_spread(50 * MILLISECOND, SECOND);
    return __real_bulk_revocation_walk_slice(apply, entry, walk, 1);
}

WRAP(const struct bulk_revocation_entry *, pending_bulk_revocation,
     (const struct store *store, uint32_t slot, int64_t now_ms))
{
    return is_broken(BREAK_SELECTED) ? NULL : __real_pending_bulk_revocation(store, slot, now_ms);
}

WRAP(lapse_result, retention_apply_settled, (struct apply * apply))
{
    const struct u48 everything = u48_of(U48_MAX);
    const lapse_result result = __real_retention_apply_settled(apply);
    if (is_broken(BREAK_RETAIN) && apply_acts(apply, result))
        objects_write(apply->store, &(struct object){.kind = OBJECT_CLUSTER,
                                                     .name = slice_str(CLUSTER_SETTLED),
                                                     .value = slice_of(&everything, sizeof everything)});
    return result;
}

WRAP(void, relatives_note_removal, (struct store * store, uint32_t slot))
{
    if (!is_broken(BREAK_RELATIVES))
        __real_relatives_note_removal(store, slot);
}

WRAP(lapse_result, locks_apply_unlock, (struct apply * apply))
{
    const struct command *original = apply->command;
    struct command changed = *original;
    changed.unlock.revision = is_broken(BREAK_LATE_UNLOCK) ? 0 : changed.unlock.revision;
    apply->command = &changed;
    const lapse_result result = __real_locks_apply_unlock(apply);
    apply->command = original;
    return result;
}

static bool has_recorded_sessions(const struct store *store, const struct random_id *instance)
{
    return points_at(&store->points, points_find(&store->points, instance))->sessions > 0;
}

WRAP(void, exposure_open, (struct apply * apply, const struct exposure *exposure))
{
    struct exposure changed = *exposure;
    if ((is_broken(BREAK_LIMIT_DROP) && store_exposures_open(apply->store) >= LOW_EXPOSURES) ||
        (is_broken(BREAK_ABSENCE) && exposure->kind == EXPOSURE_ABSENT) ||
        (is_broken(BREAK_ABSENCE_UNRECORDED) && exposure->kind == EXPOSURE_ABSENT &&
         !has_recorded_sessions(apply->store, &exposure->instance)) ||
        (is_broken(BREAK_RESTORE_EXPOSURE) && exposure->kind == EXPOSURE_RESTORE))
        return;
    if (is_broken(BREAK_MAX_WORK) && exposure->attest_ms != 0)
        changed.attest_ms = apply->now_ms + 1;
    inflates_count = feature_is_enabled(WITH_LOW_LIMITS) && exposure_at(apply->store, 0) != NULL;
    __real_exposure_open(apply, &changed);
}

WRAP(bool, exposure_add_grant, (const struct store *store, struct buf *grants, uint32_t slot))
{
    if (feature_is_enabled(WITH_LOW_LIMITS) && grants->len >= LOW_GRANT_BYTES)
        return is_broken(BREAK_LIMIT_GRANTS);
    return __real_exposure_add_grant(store, grants, slot);
}

WRAP(void, exposures_note_end, (struct apply * apply, uint32_t point, enum point_end end, uint64_t confirmed))
{
    __real_exposures_note_end(apply, point, end, is_broken(BREAK_ABSENCE_ENDED) ? apply->store->revision : confirmed);
}

WRAP(bool, location_next, (struct slice * locations, struct slice *pattern, struct slice *name))
{
    const bool has_next = __real_location_next(locations, pattern, name);
    /* Drop the last character, which is the only difference between the names of a point's locations. */
    if (has_next && is_broken(BREAK_SCAN_LOCATION))
        name->len--;
    return has_next;
}

static bool is_reporting;
static uint64_t committed_version; /* The committed report version of the instance whose report is being applied. */

WRAP(lapse_result, exposure_report_decode,
     (struct slice bytes, struct exposure_report *report, struct lapse_error *error))
{
    const lapse_result result = __real_exposure_report_decode(bytes, report, error);
    if (is_broken(BREAK_TRUNCATED))
        report->truncated = false;
    if (is_broken(BREAK_REPORT_STALE) && is_reporting && report->version < committed_version)
        report->version = committed_version;
    return result;
}

WRAP(lapse_result, exposures_apply_report, (struct apply * apply))
{
    const uint32_t point = points_find(&apply->store->points, &apply->command->report_exposures.instance);
    committed_version = point == 0 ? 0 : points_at(&apply->store->points, point)->report_version;
    faults_keep_report(apply->command);
    is_reporting = true;
    const lapse_result result = __real_exposures_apply_report(apply);
    is_reporting = false;
    return result;
}

WRAP(void, point_read, (const struct point_item *item, uint8_t *const *chunks, struct point *point))
{
    __real_point_read(item, chunks, point);
    point->fenced = point->fenced && !(is_reporting && is_broken(BREAK_LOCKED_POINT));
    point->synchronizing = point->synchronizing && !(is_reporting && is_broken(BREAK_EARLY_EVIDENCE));
}

static bool is_matching;

WRAP(uint32_t, parent_index_parent, (const struct store *store, uint32_t slot))
{
    return is_matching && is_broken(BREAK_DESCENDANTS) ? 0 : __real_parent_index_parent(store, slot);
}

/* Returns the revision at which the barrier of the revoking command `selection` completed, or 0 if it is still open. */
static uint64_t find_done_revision(const struct exposure_selection *selection)
{
    const struct barriers *barriers = &selection->store->barriers;
    const uint32_t receipt_list = barrier_at(barriers, barriers_find(barriers, selection->id))->receipt_list;
    return receipt_list == 0 ? selection->id : u48_get(receipt_list_at(barriers, receipt_list)->done_revision);
}

WRAP(bool, exposure_matches, (const struct exposure_selection *selection, const struct exposure *exposure))
{
    struct exposure_selection changed = *selection;
    if (is_broken(BREAK_BLAME) && scope_overlaps(exposure->scope, selection->scope))
        return true;
    if (is_broken(BREAK_LINKED) && find_done_revision(selection) != 0 && exposure->id > find_done_revision(selection))
        return false;
    if (is_broken(BREAK_VERIFICATION) && selection->selector.kind == SELECT_REVOKED)
        return false;
    if (is_broken(BREAK_OTHER_NAMES) && changed.selector.person_names.n > 1)
        changed.selector.person_names.n = 1;
    is_matching = true;
    const bool matches = __real_exposure_matches(&changed, exposure);
    is_matching = false;
    return matches;
}

WRAP(bool, selection_overlaps_window,
     (const struct exposure_selection *selection, struct slice scope, struct exposure_window window))
{
    const bool is_absent = window.after_ms == 0;
    if (is_absent && is_broken(BREAK_WINDOW))
        window.after_revision = selection->store->revision;
    return (is_absent && is_broken(BREAK_WINDOW_BLAME)) || __real_selection_overlaps_window(selection, scope, window);
}

WRAP(bool, selection_was_checked, (const struct exposure_selection *selection, struct slice scope))
{
    return !is_broken(BREAK_CHECK_ONLY) && __real_selection_was_checked(selection, scope);
}

/* --- Guards ------------------------------------------------------------------------------------------------------- */

/* Returns whether guards do not check that their cache belongs to their registration. The node's rule must then suffice
 * (P1). */
static bool has_lax_guards(void)
{
    return feature_is_enabled(WITH_LAX_GUARDS) || is_broken(BREAK_SECOND_REGISTRATION);
}

WRAP(bool, guard_state_registered, (struct guard_state * state, uint64_t admitted, uint64_t registered))
{
    return __real_guard_state_registered(state, admitted, has_lax_guards() ? 1 : registered);
}

WRAP(bool, guard_cache_put,
     (struct guard_cache * cache, const struct lapse_grant *grant, guard_ended_cb ended, void *arg))
{
    static struct lapse_grant earlier;
    const bool is_revoked = grant->state == LAPSE_STATE_REVOKED;
    if (is_broken(BREAK_ACK) && is_revoked && sim_chance(30))
        return true;
    if (is_broken(BREAK_CACHE_BACK) && earlier.id != NULL && !is_revoked && sim_chance(10))
        (void)__real_guard_cache_put(cache, &earlier, ended, arg);
    if (is_broken(BREAK_CACHE_BACK) && is_revoked) {
        lapse_grant_copy(grant, &earlier);
        earlier.state = LAPSE_STATE_ACTIVE;
    }
    return __real_guard_cache_put(cache, grant, ended, arg);
}

WRAP(bool, guard_cache_extends, (const struct guard_cache *cache, struct grant_id later, struct grant_id earlier))
{
    return is_broken(BREAK_EARLY_MOVE) || __real_guard_cache_extends(cache, later, earlier);
}

WRAP(const struct guard_entry *, guard_cache_find_successor,
     (const struct guard_cache *cache, const struct guard_search *search))
{
    return is_broken(BREAK_EXTENSION) ? NULL : __real_guard_cache_find_successor(cache, search);
}

#define EARLY_DEADLINE_MS 20

WRAP(int64_t, guard_sessions_due_ms, (const struct guard_sessions *sessions))
{
    const int64_t due_ms = is_broken(BREAK_DEADLINE) ? INT64_MAX : __real_guard_sessions_due_ms(sessions);
    return is_broken(BREAK_EARLY_DEADLINE) && due_ms != INT64_MAX ? due_ms - EARLY_DEADLINE_MS : due_ms;
}

WRAP(void, guard_sessions_end_due, (struct guard_sessions * sessions, const struct session_time *now))
{
    const struct session_time changed = {now->us, now->ms + (is_broken(BREAK_EARLY_DEADLINE) ? EARLY_DEADLINE_MS : 0)};
    if (!is_broken(BREAK_DEADLINE))
        __real_guard_sessions_end_due(sessions, &changed);
}

WRAP(void, guard_enforce_lifted_lock, (struct lapse_guard * guard, struct lapse_lock lock))
{
    if (!is_broken(BREAK_LIFTED_LOCK))
        __real_guard_enforce_lifted_lock(guard, lock);
}

/* True while a guard evaluates locks to terminate sessions. At all other times it evaluates them for access checks. */
static bool is_ending_sessions;

WRAP(void, guard_sessions_end_matching,
     (struct guard_sessions * sessions, bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
      const struct session_end *end, const struct session_time *now))
{
    is_ending_sessions = true;
    __real_guard_sessions_end_matching(sessions, ends, arg, end, now);
    is_ending_sessions = false;
}

WRAP(void, guard_sessions_end_locked,
     (struct guard_sessions * sessions, const struct lapse_lock *lock,
      bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg, const struct session_end *end,
      const struct session_time *now))
{
    is_ending_sessions = true;
    __real_guard_sessions_end_locked(sessions, lock, ends, arg, end, now);
    is_ending_sessions = false;
}

WRAP(bool, guard_lock_set_denies, (const struct guard_lock_set *set, const struct grant_query *query))
{
    struct grant_query changed = *query;
    if (is_broken(is_ending_sessions ? BREAK_KEY_SESSION : BREAK_KEY))
        changed.key = (struct slice){0};
    return !(is_broken(BREAK_LOCK) && !is_ending_sessions) && __real_guard_lock_set_denies(set, &changed);
}

WRAP(void, guard_registration, (struct lapse_guard * guard, struct buf *out))
{
    const uint32_t terminate_timeout_ms = guard->settings.terminate_timeout_ms;
    guard->settings.terminate_timeout_ms = is_broken(BREAK_GRACE) ? 0 : terminate_timeout_ms;
    if (is_broken(BREAK_OMISSION))
        memset(guard->process_id, 1, sizeof guard->process_id);
    __real_guard_registration(guard, out);
    guard->settings.terminate_timeout_ms = terminate_timeout_ms;
}

WRAP(void, guard_deregister, (struct lapse_guard * guard, bool leaves_work))
{
    __real_guard_deregister(guard, leaves_work && !is_broken(BREAK_GOODBYE));
}

WRAP(void, guard_exposures_list_grants, (struct guard_exposures * exposures, struct slice grants))
{
    struct slice rest = grants;
    struct exposed_grant first;
    if (is_broken(BREAK_OPEN_GRANTS) && exposed_grant_next(&rest, &first))
        grants.len -= rest.len;
    __real_guard_exposures_list_grants(exposures, grants);
}

WRAP(void, guard_exposures_conclude, (struct guard_exposures * exposures, bool is_committed, int64_t retry_us))
{
    __real_guard_exposures_conclude(exposures, is_committed || is_broken(BREAK_REPORT_ONCE), retry_us);
}

WRAP(void, guard_sessions_remove,
     (struct guard_sessions * sessions, struct lapse_guard_session *session,
      const struct lapse_guard_session_result *end, int64_t time_ms))
{
    __real_guard_sessions_remove(sessions, session, is_broken(BREAK_ABANDONED) ? NULL : end, time_ms);
}

WRAP(uint64_t, guard_sessions_settled, (const struct guard_sessions *sessions))
{
    return is_broken(BREAK_CONFIRM_CLOSING) ? sessions->received : __real_guard_sessions_settled(sessions);
}

WRAP(uint64_t, guard_exposures_confirmable, (const struct guard_exposures *exposures, uint64_t settled))
{
    return is_broken(BREAK_CONFIRM_EARLY) ? settled : __real_guard_exposures_confirmable(exposures, settled);
}

WRAP(bool, guard_exposures_start_scan, (struct guard_exposures * exposures, uint64_t received))
{
    if (is_broken(BREAK_SCAN_TIME) && exposures->scan.started != 0 &&
        exposures->scan.started < exposures->scan.wanted) {
        exposures->scan.started = received;
        exposures->scan.verified = exposures->scan.phase == SCAN_IDLE ? received : exposures->scan.verified;
    }
    return !is_broken(BREAK_NO_SCAN) && __real_guard_exposures_start_scan(exposures, received);
}

WRAP(void, session_report_deferred, (struct guard_sessions * sessions, struct lapse_guard_session *session))
{
    if (!is_broken(BREAK_DEFERRED) || atomic_load(&session->until_ms) != 0)
        __real_session_report_deferred(sessions, session);
}

WRAP(void, session_reports_requeue, (struct guard_sessions * sessions))
{
    while (is_broken(BREAK_SESSION_ACK) && !STAILQ_EMPTY(&sessions->reports_in_flight))
        session_reports_conclude(sessions, STAILQ_FIRST(&sessions->reports_in_flight)->sequence, false);
    __real_session_reports_requeue(sessions);
}
