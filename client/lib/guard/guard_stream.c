/* Opens the guard's stream, handles its messages, and reconnects.
 *
 *   WAITING --link ready--> REGISTERING --registered--> ADMITTED
 *      ^                        |                           |
 *      +--- backoff ------------+---------------------------+   closed, or a protocol violation
 *      +--- reconnect delay --------------------------------+   the node has failed: guard_reconnect_delay_us
 *      +--- 5 s ----------------+   an error that needs an operator: FAILED
 *
 * No timeout closes a stream. While a step is overdue, the guard also registers at other nodes (guard_hedge.c).
 *
 * A new stream of the same instance resumes after the cache's revision, and the old lease stays valid until it expires.
 * If a message contradicts the known history (an older revision or another epoch), the guard ignores it and closes the
 * stream. */
#include <openssl/rand.h>

#include "base/check.h"
#include "client/lib/guard/guard_internal.h"
#include "proto/command/levels.h"
#include "proto/preview.h"

#define SUBSCRIBE_PATH "/lapse.v1.Enforcement/Subscribe"
/* A guard always sends its registration first. Only nodes of 0.1 to 0.4, which expect it under another field number,
 * respond to it with this error. */
#define PREVIEW_NODE_ERROR "the first message must be the point's registration"
#define FAILED_PAUSE_MS 5000
/* The guard moves to another node only if its remaining lease covers this many round trips to the more distant of the
 * two nodes. The move may use half of the remaining lease. */
#define MOVE_TRIPS 6
/* Consecutive RESOURCE_EXHAUSTED errors, over a few seconds, after which the node counts as overloaded. */
#define FULL_REFUSALS 8
/* A starting point that still catches up with the events tries another node after two leases. That time doubles after
 * each change, up to this many times, because the point's own link may be the cause. */
#define SLOW_START_DOUBLINGS_MAX 3

static int64_t lease_us(const struct lapse_guard *guard)
{
    return (int64_t)guard->lease_ms * 1000;
}

void guard_stream_cancel(struct lapse_guard *guard, const char *reason)
{
    struct guard_stream *stream = &guard->stream;
    if (stream->request == NULL || stream->fault.code != LAPSE_OK)
        return;
    (void)lapse_fail(&stream->fault, LAPSE_INTERNAL, "disconnected from %s: %s",
                     link_connection_endpoint(stream->connection), reason);
    grpc_request_cancel(stream->request);
}

/* Denies all access until a new instance has loaded its snapshot. */
static void restart_instance(struct lapse_guard *guard, const char *reason)
{
    guard_reset(guard, false);
    guard_stream_cancel(guard, reason);
}

/* --- Registration ------------------------------------------------------------------------------------------------- */

static void handle_registered(struct lapse_guard *guard, uint64_t epoch, const struct guard_registered *registered)
{
    struct guard_stream *stream = &guard->stream;
    if (stream->admitted || !guard_history_accept(guard, epoch, registered))
        return;
    if (!guard_state_registered(&guard->state, registered->revision, registered->registration_revision)) {
        restart_instance(guard, "the cluster has registered this instance twice; registering as a new instance");
        return;
    }
    stream->admitted = true;
    if (registered->lease_ms != 0)
        guard->lease_ms = registered->lease_ms;
    stream->step_us = guard_now_us(guard);
    guard->timeouts.took_us = stream->step_us - stream->opened_us;
    guard->timeouts.given_up = 0;
    guard->pending.attempts = 0;
    guard->failed = false;
    guard_state_connected(&guard->state);
    guard_state_restore_ping(&guard->state, stream->early_ping, stream->opened_us);
    link_succeeded(guard->client->link);
    guard_set_message(guard, "");
    guard_publish_domains(guard, registered->domains);
    pthread_mutex_lock(&guard->lock);
    guard->registrations += !guard->state.complete;
    session_reports_requeue(&guard->sessions);
    guard_exposures_conclude(&guard->sessions.exposures, false, 0);
    guard->sessions.exposures.sends_after_revision = registered->level >= LEVEL_SECOND;
    guard_uses_new_stream(guard);
    pthread_mutex_unlock(&guard->lock);
}

/* --- Events ------------------------------------------------------------------------------------------------------- */

/* Handles an event about an exposure. A node sends it only if a report from this guard may resolve that exposure. */
static void handle_exposure_event(struct lapse_guard *guard, const struct lapse_event *event)
{
    pthread_mutex_lock(&guard->lock);
    guard_request_evidence(guard, event->type == LAPSE_EVENT_POINT_ENDED);
    pthread_mutex_unlock(&guard->lock);
}

static void handle_lock_event(struct lapse_guard *guard, struct guard_locks *locks, const struct lapse_event *event)
{
    if (event->type == LAPSE_EVENT_UNLOCKED) {
        guard_locks_lift(locks, event->lock.name, event->revision);
    } else if (!guard_locks_put(locks, &event->lock)) {
        restart_instance(guard, "the node sent an event with an invalid lock");
        return;
    }
    if (locks == guard->locks)
        guard_publish_locks(guard, event);
    else if (event->type == LAPSE_EVENT_LOCKED)
        guard_enforce_staged_locks(guard, event);
    else
        guard_enforce_lifted_lock(guard, event->lock);
}

static bool has_id(void *arg, const struct lapse_guard_session *session)
{
    const struct lapse_bytes *id = arg;
    return id->len == sizeof session->id && memcmp(id->data, session->id, sizeof session->id) == 0;
}

/* Terminates one session, whose grant stays active. No revocation waits for this termination, so it has no revision. */
static void handle_session_ending(struct lapse_guard *guard, const struct lapse_session *session)
{
    const struct session_end end = {.reason = "ENDED", .detail = session->reason};
    struct lapse_bytes id = session->id;
    pthread_mutex_lock(&guard->lock);
    const struct session_time now = guard_session_time(guard);
    guard_sessions_end_matching(&guard->sessions, has_id, &id, &end, &now);
    pthread_mutex_unlock(&guard->lock);
}

static void store_hash(struct lapse_guard *guard, const struct guard_message *message, uint64_t revision)
{
    if (message->hash.len == sizeof guard->state.known.hash)
        guard_state_hash(&guard->state, message->epoch, revision, message->hash.data);
}

/* Returns true if the message repeats a revision that the previous stream has delivered (guard_stream.repeated). */
static bool skip_repetition(struct lapse_guard *guard, uint64_t epoch, uint64_t revision)
{
    struct guard_stream *stream = &guard->stream;
    const bool repeats = stream->repeated != 0 && epoch == guard->state.epoch && revision >= stream->repeated &&
                         revision <= guard->state.revision;
    stream->repeated = repeats && revision < guard->state.revision ? revision : 0;
    return repeats;
}

struct grant_removal {
    struct lapse_guard *guard;
    const struct lapse_grant *grant; /* The grant of the event. Its descendants are removed with it. */
    struct grant_id id;
    uint64_t revision, barrier;
    struct session_time now;
};

/* Moves or terminates the sessions of one removed grant. The descendants of an expired grant have expired too, because
 * none has a later deadline. */
static void end_grant_sessions(void *arg, struct grant_id id)
{
    const struct grant_removal *removal = arg;
    enum lapse_grant_state state = removal->grant->state;
    bool itself = grant_id_compare(id, removal->id) == 0, expired = state == LAPSE_STATE_EXPIRED;
    const struct session_end end = {.reason = itself || expired ? lapse_grant_state_name(state) : "REVOKED",
                                    .detail = removal->grant->reason,
                                    .revision = removal->revision,
                                    .barrier = removal->barrier,
                                    .moves = expired || (itself && state == LAPSE_STATE_COMPLETED)};
    guard_sessions_end_grant(&removal->guard->sessions, id, &end, &removal->now);
    guard_uses_ended(removal->guard, id, itself && removal->grant->state == LAPSE_STATE_EXHAUSTED);
}

/* Applies a grant's event. An inactive grant is removed with its descendants, and their sessions move or are
 * terminated. Sessions are handled even if the grant is not cached, because it may have been removed with its
 * parent. */
static void handle_grant_event(struct lapse_guard *guard, struct guard_cache *cache, const struct lapse_event *event)
{
    const struct lapse_grant *grant = &event->grant;
    struct grant_removal removal = {
        .guard = guard, .grant = grant, .revision = event->revision, .barrier = event->barrier_id};
    bool is_valid = lapse_is_ok(grant_id_parse(slice_str(grant->id), &removal.id));
    pthread_mutex_lock(&guard->lock);
    removal.now = guard_session_time(guard);
    is_valid = is_valid && guard_cache_put(cache, grant, end_grant_sessions, &removal);
    if (is_valid && grant->state != LAPSE_STATE_ACTIVE)
        end_grant_sessions(&removal, removal.id);
    pthread_mutex_unlock(&guard->lock);
    if (!is_valid)
        restart_instance(guard, "the node sent an event with an invalid grant");
    else if (guard->callbacks.on_grant != NULL)
        guard->callbacks.on_grant(guard->arg, grant);
}

/* Applies an event to the current cache and locks, or to those of an incomplete snapshot. An invalid event must not
 * count as received, so it restarts the instance. */
static void apply_event(struct lapse_guard *guard, struct guard_cache *cache, struct guard_locks *locks,
                        const struct lapse_event *event)
{
    if (event->type == LAPSE_EVENT_LOCKED || event->type == LAPSE_EVENT_UNLOCKED)
        handle_lock_event(guard, locks, event);
    else if (event->type == LAPSE_EVENT_SESSION_ENDING)
        handle_session_ending(guard, &event->session);
    else if (event->type == LAPSE_EVENT_POINT_ENDED || event->type == LAPSE_EVENT_EXPOSURE_OPENED)
        handle_exposure_event(guard, event);
    else if (*event->grant.id != '\0')
        handle_grant_event(guard, cache, event);
}

static void handle_event(struct lapse_guard *guard, const struct guard_message *message)
{
    const struct lapse_event *event = &message->event;
    if (skip_repetition(guard, message->epoch, event->revision))
        return;
    bool follows = guard_state_event(&guard->state, message->epoch, event->revision);
    store_hash(guard, message, event->revision);
    guard->stream.event_us = guard->stream.last_contact_us;
    if (guard->stream.unconfirmed_us == 0)
        guard->stream.unconfirmed_us = guard_now_us(guard);
    if (follows)
        apply_event(guard, guard->cache, guard->locks, event);
    else
        guard_stream_cancel(guard, "the node sent an event that does not follow the previous one");
}

/* --- Snapshots ---------------------------------------------------------------------------------------------------- */

static void drop_staging(struct lapse_guard *guard)
{
    guard_drop_reported_cache(guard, guard->staging);
    guard_locks_free(guard->staging_locks);
    guard->staging = NULL;
    guard->staging_locks = NULL;
}

static bool awaits_snapshot(const struct lapse_guard *guard)
{
    return !guard->state.complete || guard->state.resyncing;
}

/* Prepares the staging cache. Returns false and closes the stream if no snapshot is expected. */
static bool begin_staging(struct lapse_guard *guard)
{
    if (!awaits_snapshot(guard)) {
        guard_stream_cancel(guard, "the node sent an unexpected snapshot");
        return false;
    }
    if (guard->staging == NULL) {
        guard->staging = guard_cache_new(guard->reaper, guard->settings.grants_max);
        guard->staging_locks = guard_locks_new();
    }
    return true;
}

static void handle_resync(struct lapse_guard *guard, const char *reason)
{
    drop_staging(guard);
    guard->stream.repeated = 0;
    if (!guard_state_resync(&guard->state, guard_now_us(guard))) {
        restart_instance(guard, "the cluster may have deregistered this instance; registering as a new instance");
        return;
    }
    guard_set_message(guard, reason);
    pthread_mutex_lock(&guard->lock);
    guard->resyncs++;
    pthread_mutex_unlock(&guard->lock);
}

static void handle_snapshot_grant(struct lapse_guard *guard, const struct lapse_grant *grant)
{
    if (!begin_staging(guard))
        return;
    if (!guard_cache_put(guard->staging, grant, NULL, NULL))
        guard_stream_cancel(guard, "the node sent a snapshot with an invalid grant");
    else if (guard->callbacks.on_grant != NULL)
        guard->callbacks.on_grant(guard->arg, grant);
}

static void handle_snapshot_lock(struct lapse_guard *guard, const struct lapse_lock *lock)
{
    if (!begin_staging(guard))
        return;
    if (*lock->lifted != '\0')
        guard_enforce_lifted_lock(guard, *lock);
    else if (!guard_locks_put(guard->staging_locks, lock))
        guard_stream_cancel(guard, "the node sent a snapshot with an invalid lock");
}

/* Applies an event within a snapshot. The event counts as received only when the snapshot is complete. */
static void handle_snapshot_event(struct lapse_guard *guard, const struct lapse_event *event)
{
    if (begin_staging(guard))
        apply_event(guard, guard->staging, guard->staging_locks, event);
}

static void handle_snapshot_end(struct lapse_guard *guard, const struct guard_message *message)
{
    uint64_t before = guard->state.revision;
    if (!begin_staging(guard))
        return;
    if (!guard_state_snapshot_end(&guard->state, message->epoch, message->snapshot_end.revision)) {
        guard_stream_cancel(guard, "the node sent a snapshot that is older than the cache");
        return;
    }
    store_hash(guard, message, message->snapshot_end.revision);
    guard_swap_cache(guard, before + 1);
    guard_set_message(guard, "");
    guard->stream.step_us = guard_now_us(guard);
}

/* Applies a progress message. During a snapshot, the message only shows that the node is alive. */
static void handle_progress(struct lapse_guard *guard, const struct guard_message *message, uint64_t revision)
{
    if (awaits_snapshot(guard) || skip_repetition(guard, message->epoch, revision))
        return;
    if (!guard_state_progress(&guard->state, message->epoch, revision))
        guard_stream_cancel(guard, "the node sent a progress notification for an older revision or another epoch");
    store_hash(guard, message, revision);
}

/* --- Lease renewal and termination -------------------------------------------------------------------------------- */

static void handle_pong(struct lapse_guard *guard, const struct guard_message *message)
{
    const struct guard_pong *pong = &message->pong;
    struct guard_stream *stream = &guard->stream;
    if (pong->revision != 0)
        handle_progress(guard, message, pong->revision);
    /* The pong for a ping that is older than a lease renews nothing, and would overestimate cluster time by that
     * age. */
    const uint64_t slot = pong->sequence % GUARD_PINGS;
    if (stream->fault.code != LAPSE_OK || guard->state.pings[slot].sequence != pong->sequence ||
        stream->last_contact_us - guard->state.pings[slot].sent_us > lease_us(guard))
        return;
    /* Cluster time can advance by `pause_ms` unnoticed while this machine is migrated. Add it, so that grants never
     * expire late. */
    int64_t unseen_us = pong->time_us == 0 ? 0 : guard->settings.pause_ms * 1000ll;
    guard_state_pong(&guard->state, pong->sequence, pong->ttl_ms, pong->time_us + unseen_us);
    stream->reconnect_window_ms = pong->reconnect_window_ms;
    link_set_standby(guard->client->link, pong->standby_window_ms, guard->instance);
    if (pong->ttl_ms > 0) {
        stream->step_us = stream->last_contact_us;
        stream->late_us = guard->timeouts.slow_starts = 0;
        guard_hedge_stop(guard);
    }
    const int64_t left_us = guard->state.valid_until_us - stream->last_contact_us;
    stream->was_refused = pong->ttl_ms == 0;
    /* A shortened renewal needs an earlier ping, so that the next renewal arrives before it is overdue. */
    stream->ping_due_us =
        min_i64(stream->ping_due_us,
                stream->last_contact_us + (stream->was_refused ? guard_ping_retry_us(left_us) : left_us * 3 / 8));
    pthread_mutex_lock(&guard->lock);
    if (!guard->sessions.has_had_lease && guard->state.valid_until_us != 0) {
        guard->sessions.has_had_lease = true;
        guard_request_evidence(guard, false); /* The reports from before the activation have resolved nothing (P10). */
    }
    if (guard->state.time_us != 0) {
        guard->clock.time_us = guard->state.time_us;
        guard->clock.at_us = guard->state.time_at_us;
    }
    pthread_mutex_unlock(&guard->lock);
}

static void handle_ended(struct lapse_guard *guard, const struct guard_ended *ended)
{
    const bool is_locked = ended->cause == GUARD_END_LOCKED, fenced = ended->cause == GUARD_END_FENCED;
    pthread_mutex_lock(&guard->lock);
    guard->is_locked = is_locked;
    pthread_mutex_unlock(&guard->lock);
    guard_reset(guard, fenced || is_locked);
    guard_stream_cancel(guard, *ended->reason != '\0' ? ended->reason : "the cluster has deregistered this instance");
    if (fenced)
        guard_set_message(
            guard,
            "another process has registered with the same ID; give each process its own ID, and restart this one");
}

/* --- Heads of the audit log --------------------------------------------------------------------------------------- */

bool guard_head_read(struct slice bytes, struct guard_head *head)
{
    struct lapse_signed_head signed_head;
    if (bytes.len == 0 || bytes.len > sizeof head->bytes ||
        !lapse_is_ok(codec_decode(&schema_signed_head, bytes, &signed_head, NULL)))
        return false;
    bool valid = signed_head.revision != 0;
    if (valid) {
        *head = (struct guard_head){.epoch = signed_head.epoch, .revision = signed_head.revision, .len = bytes.len};
        memcpy(head->bytes, bytes.data, bytes.len);
    }
    codec_release(&schema_signed_head, &signed_head);
    return valid;
}

static bool is_newer(const struct guard_head *head, const struct guard_head *than)
{
    return head->epoch != than->epoch ? head->epoch > than->epoch : head->revision > than->revision;
}

static void handle_head(struct lapse_guard *guard, struct lapse_bytes bytes)
{
    struct guard_head head;
    if (!guard_head_read(slice_of(bytes.data, bytes.len), &head)) {
        guard_stream_cancel(guard, "the node sent a malformed head of the audit log");
    } else if (is_newer(&head, &guard->head)) {
        guard->head = head;
        (void)guard_history_notify(guard, guard_now_us(guard)); /* The first head must follow the recovery key. */
        if (guard->callbacks.on_head != NULL)
            guard->callbacks.on_head(guard->arg, bytes);
    }
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

static void handle_membership(struct lapse_guard *guard, struct lapse_bytes bytes)
{
    struct lapse_error error;
    if (!lapse_is_ok(link_apply_membership(guard->stream.connection, slice_of(bytes.data, bytes.len), &error)))
        guard_stream_cancel(guard, error.message);
    else
        link_bind_cluster(guard->client->link);
}

static void handle_message(struct lapse_guard *guard, const struct guard_message *message)
{
    /* A membership message does not count for `settled`, because the node sends it before any initial resync. */
    if (message->membership.len == 0)
        guard->stream.settled = guard->stream.admitted;
    if (message->has_ended)
        handle_ended(guard, &message->ended);
    else if (message->has_registered)
        handle_registered(guard, message->epoch, &message->registered);
    else if (!guard->stream.admitted)
        guard_stream_cancel(guard, "the node sent data before it registered this point");
    else if (message->has_event && awaits_snapshot(guard))
        handle_snapshot_event(guard, &message->event);
    else if (message->has_event)
        handle_event(guard, message);
    else if (message->has_progress)
        handle_progress(guard, message, message->progress.revision);
    else if (message->has_resync)
        handle_resync(guard, message->resync.reason);
    else if (message->has_snapshot_grant)
        handle_snapshot_grant(guard, &message->snapshot_grant);
    else if (message->has_snapshot_lock)
        handle_snapshot_lock(guard, &message->snapshot_lock);
    else if (message->has_snapshot_end)
        handle_snapshot_end(guard, message);
    else if (message->head.len > 0)
        handle_head(guard, message->head);
    else if (message->membership.len > 0)
        handle_membership(guard, message->membership);
    else if (message->has_pong)
        handle_pong(guard, message);
    else if (message->has_write_result && !guard_batches_result(guard, &message->write_result) &&
             !guard_reports_result(guard, &message->write_result))
        guard_uses_result(guard, &message->write_result);
    if (message->has_event || message->has_progress || message->has_snapshot_end)
        guard->stream.awaited = guard->state.revision;
}

static void on_message(struct grpc_request *request, struct slice bytes)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    struct guard_message message;
    struct lapse_error error;
    if (guard->closing || (request != guard->stream.request && !guard_hedge_on_message(guard, request)) ||
        guard->stream.fault.code != LAPSE_OK)
        return;
    guard->stream.last_contact_us = guard_now_us(guard);
    guard->stream.pending_pings = 0;
    if (lapse_is_ok(codec_decode(&schema_guard_message, bytes, &message, &error))) {
        handle_message(guard, &message);
        codec_release(&schema_guard_message, &message);
    } else {
        guard_stream_cancel(guard, error.message);
    }
    guard->changed_view = true;
    guard_wake(guard);
}

static void on_writable(struct grpc_request *request)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    if (request == guard->stream.request)
        guard->stream.full = false;
    guard_wake(guard);
}

/* --- Opening and closing a stream --------------------------------------------------------------------------------- */

static bool is_final(enum lapse_code code)
{
    return code == LAPSE_PERMISSION_DENIED || code == LAPSE_INVALID_ARGUMENT || code == LAPSE_UNAUTHENTICATED ||
           code == LAPSE_UNIMPLEMENTED;
}

static void retry_slowly(struct lapse_guard *guard)
{
    uint8_t random;
    CHECK(RAND_bytes(&random, 1) == 1);
    guard->failed = true;
    guard->pending.not_before_ms = clock_boot_ms() + FAILED_PAUSE_MS + random * 4;
    client_wait(guard->client, &guard->pending);
}

/* Delays the reconnect after a probable node failure, because all points of that node now connect to the other
 * nodes. */
static void delay_reconnect(struct lapse_guard *guard, uint32_t reconnect_window_ms)
{
    uint8_t random;
    CHECK(RAND_bytes(&random, 1) == 1);
    int64_t left_us = guard->state.valid_until_us - guard_now_us(guard);
    int64_t wait_us =
        guard_reconnect_delay_us(&guard->timeouts, lease_us(guard), left_us, reconnect_window_ms * 1000ll, random);
    client_wait_idle(guard->client, &guard->pending, wait_us / 1000);
}

/* Schedules the next stream. A rejected registration can mean that the point is denied, or that this instance's history
 * differs from the cluster's. */
static void schedule_reconnect(struct lapse_guard *guard, bool was_admitted, uint32_t reconnect_window_ms,
                               enum lapse_code code)
{
    guard->is_denied = !was_admitted && code == LAPSE_PERMISSION_DENIED;
    if (code == LAPSE_DATA_LOSS)
        guard_history_lost(guard);
    if (guard->state.fenced)
        return;
    if (!was_admitted && code == LAPSE_FAILED_PRECONDITION)
        guard_reset(guard, false);
    if (!was_admitted && is_final(code))
        retry_slowly(guard);
    else if (reconnect_window_ms > 0 && client_is_transient(code))
        delay_reconnect(guard, reconnect_window_ms);
    else if (code == LAPSE_ABORTED && guard_hedge_is_running(guard))
        /* A hedge at the same node has probably replaced the stream, and a new stream would replace that hedge. */
        client_wait_idle(guard->client, &guard->pending, (GUARD_PING_INTERVAL_US_MIN + guard->timeouts.took_us) / 1000);
    else
        client_wait_again(guard->client, &guard->pending);
}

static void record_close_reason(struct lapse_guard *guard, enum lapse_code code, const char *message)
{
    const struct guard_stream *stream = &guard->stream;
    struct lapse_error cause;
    if (guard->state.fenced)
        return; /* The guard's status message has already been set. */
    if (code == LAPSE_INVALID_ARGUMENT && strcmp(message, PREVIEW_NODE_ERROR) == 0)
        message = "the node runs " PREVIEW_RELEASE ": " PREVIEW_MIGRATION;
    if (stream->fault.code != LAPSE_OK)
        (void)lapse_fail(&cause, stream->fault.code, "%s", stream->fault.message);
    else
        (void)lapse_fail(&cause, code, "%s: %s", link_connection_endpoint(stream->connection),
                         *message == '\0' ? "the node closed the stream" : message);
    guard_set_message(guard, cause.message);
}

static void forget_stream(struct lapse_guard *guard)
{
    pthread_mutex_lock(&guard->lock);
    guard->reconnects += guard->stream.admitted;
    pthread_mutex_unlock(&guard->lock);
    guard->stream = (struct guard_stream){.step_us = guard_now_us(guard)};
    drop_staging(guard);
    guard_state_disconnected(&guard->state);
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    if (request != guard->stream.request) {
        guard_hedge_on_end(guard, request, code);
        return;
    }
    struct link_connection *connection = guard->stream.connection;
    bool left = guard->stream.fault.code != LAPSE_OK, was_admitted = guard->stream.admitted;
    uint32_t reconnect_window_ms = guard->stream.reconnect_window_ms;
    (void)sent;
    record_close_reason(guard, code, message);
    forget_stream(guard);
    /* If a node rejects this guard because of the node's own state, another node may accept it. */
    bool is_full = code == LAPSE_RESOURCE_EXHAUSTED && guard->pending.attempts % FULL_REFUSALS == FULL_REFUSALS - 1;
    link_call_ended(connection, (code != LAPSE_UNAVAILABLE && code != LAPSE_DATA_LOSS && !is_full &&
                                 (was_admitted || code != LAPSE_FAILED_PRECONDITION)) &&
                                    !left);
    if (guard->closing)
        guard_finish(guard);
    else
        schedule_reconnect(guard, was_admitted, reconnect_window_ms, left ? LAPSE_INTERNAL : code);
    guard->changed_view = true;
    if (!guard->closing)
        guard_wake(guard);
    client_process_queue(guard->client);
}

bool guard_stream_register(struct lapse_guard *guard, struct grpc_request **request,
                           struct link_connection **connection)
{
    static const struct grpc_request_handler handler = {on_message, on_end, on_writable};
    struct buf registration;
    buf_init(&registration, LIMIT_MESSAGE_IN);
    guard_registration(guard, &registration);
    const lapse_result result = link_stream(guard->client->link, SUBSCRIBE_PATH, buf_slice(&registration), &handler,
                                            guard, request, connection);
    buf_free(&registration);
    return lapse_is_ok(result);
}

static void begin_stream(struct lapse_guard *guard, struct grpc_request *request, struct link_connection *connection,
                         int64_t opened_us)
{
    const int64_t now_us = guard_now_us(guard);
    guard->stream = (struct guard_stream){.request = request,
                                          .connection = connection,
                                          .opened_us = opened_us,
                                          .last_contact_us = now_us,
                                          .step_us = now_us};
    pthread_mutex_lock(&guard->lock);
    CHECK(slice_to_cstr(slice_str(link_connection_endpoint(connection)), guard->endpoint, sizeof guard->endpoint));
    pthread_mutex_unlock(&guard->lock);
    guard_wake(guard);
}

void guard_stream_replace(struct lapse_guard *guard, const struct guard_hedge *hedge)
{
    client_wait_end(guard->client, &guard->pending);
    guard->pending.is_idle = false;
    forget_stream(guard);
    begin_stream(guard, hedge->request, hedge->connection, hedge->opened_us);
    guard->stream.early_ping = hedge->ping;
    guard->stream.repeated = hedge->revision < guard->state.revision ? hedge->revision : 0;
}

static void open_stream(struct pending_operation *pending)
{
    struct lapse_guard *guard = CONTAINER_OF(pending, struct lapse_guard, pending);
    struct grpc_request *request;
    struct link_connection *connection = NULL;
    if (!guard_stream_register(guard, &request, &connection)) {
        client_wait_again(guard->client, pending);
        return;
    }
    guard_hedge_cancel(guard, connection); /* A node keeps only the newest stream of an instance. */
    begin_stream(guard, request, connection, guard_now_us(guard));
}

static void on_failure(struct pending_operation *pending, const struct lapse_error *cause)
{
    guard_set_message(CONTAINER_OF(pending, struct lapse_guard, pending), cause->message);
}

/* Runs when no endpoint accepts the certificate. The guard retries slowly, because the certificate may be renewed. */
static void give_up(struct pending_operation *pending, const struct lapse_error *cause)
{
    struct lapse_guard *guard = CONTAINER_OF(pending, struct lapse_guard, pending);
    guard_set_message(guard, cause->message);
    guard->changed_view = true;
    retry_slowly(guard);
    guard_wake(guard);
}

const struct pending_ops guard_pending_ops = {open_stream, give_up, on_failure};

/* --- Moving to another node --------------------------------------------------------------------------------------- */

bool guard_stream_on_move(void *arg, int64_t trip_us, const char *reason)
{
    struct lapse_guard *guard = arg;
    const int64_t left_us = 1000 * guard_state_valid_for_ms(&guard->state, guard_now_us(guard));
    /* Without a valid lease the guard denies all access anyway, so a move to another node risks nothing. */
    if (guard->closing || guard->state.resyncing || guard->staging != NULL ||
        (left_us > 0 && left_us < MOVE_TRIPS * trip_us))
        return false;
    guard_stream_cancel(guard, reason);
    /* A guard that has lost its stream can skip the reconnect delay, because a move requires no handshake. */
    if (guard->pending.waiting && guard->pending.is_idle)
        guard->pending.not_before_ms = 0;
    return true;
}

/* --- Timeouts ----------------------------------------------------------------------------------------------------- */

/* Returns the time from which the stream's next step is overdue, and sets `reason` to a description of that step. */
static int64_t compute_timeout(const struct lapse_guard *guard, const char **reason)
{
    const struct guard_stream *stream = &guard->stream;
    if (stream->request == NULL && (!guard->pending.waiting || guard->failed))
        return INT64_MAX;
    if (stream->admitted && (!guard->state.complete || guard->state.resyncing)) {
        *reason = "timeout waiting for the rest of the snapshot";
        return stream->last_contact_us + lease_us(guard);
    }
    *reason = stream->admitted ? "timeout waiting for a lease renewal"
                               : "timeout waiting for the node to register this point";
    const int64_t since_us =
        max_i64(stream->step_us, stream->request == NULL ? guard->pending.not_before_ms * 1000 : 0);
    /* After an event, a node with many points is busy with their acknowledgements, so all of them wait longer. */
    const uint8_t random = guard->process_id[0];
    const uint8_t rank = stream->event_us > since_us ? 192 + random / 4 : random / 4 * 3;
    int64_t at_us =
        since_us + guard_hedge_delay_us(&guard->timeouts, lease_us(guard), guard->state.valid_until_us - since_us,
                                        stream->reconnect_window_ms * 1000ll, rank);
    /* The first pong follows the activation, for which the point must first catch up with the events. If they
     * stop, the point must be admitted at another node before the leader deregisters it, one lease later. */
    if (guard->state.time_us == 0) {
        const int64_t limit_us = 2 * lease_us(guard) << min_i64(guard->timeouts.slow_starts, SLOW_START_DOUBLINGS_MAX);
        at_us = max_i64(at_us, min_i64(stream->event_us + lease_us(guard) * 2 / 3, since_us + limit_us));
    }
    return at_us + min_i64(stream->late_us, lease_us(guard));
}

/* Sets the guard's status message while its stream is overdue. */
static void report_overdue(struct lapse_guard *guard, bool is_overdue, const char *reason)
{
    struct guard_stream *stream = &guard->stream;
    char message[LAPSE_ERROR_MESSAGE_SIZE] = "";
    if (stream->is_overdue == is_overdue || stream->request == NULL || stream->fault.code != LAPSE_OK)
        return;
    stream->is_overdue = is_overdue;
    if (is_overdue)
        (void)snprintf(message, sizeof message, "%s: %s", link_connection_endpoint(stream->connection), reason);
    guard_set_message(guard, message);
}

int64_t guard_stream_check_timeout(struct lapse_guard *guard, int64_t now_us)
{
    const char *reason = "";
    const int64_t at_us = compute_timeout(guard, &reason);
    const int64_t interval_us = now_us < at_us ? 0 : guard_hedge_interval_us(guard->state.valid_until_us - now_us);
    report_overdue(guard, now_us >= at_us, reason);
    link_hedge(guard->client->link, (uint32_t)(interval_us / 1000));
    if (now_us < at_us && guard->stream.admitted)
        guard_hedge_cancel(guard, NULL);
    return min_i64(now_us < at_us ? at_us : now_us + interval_us, guard_hedge_expire(guard, now_us));
}
