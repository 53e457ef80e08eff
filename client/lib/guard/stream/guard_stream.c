/* Handles the messages of the guard's stream, whose states are drawn in guard_stream.h. If a message contradicts the
 * known history (an older revision or another epoch), the guard ignores it and cancels the stream. */
#include <openssl/rand.h>

#include "base/check.h"
#include "client/lib/guard/stream/guard_loop.h"

#define SUBSCRIBE_PATH "/lapse.v1.Enforcement/Subscribe"

void guard_stream_cancel(struct lapse_guard *guard, const char *reason)
{
    struct guard_stream *stream = &guard->loop->stream;
    if (stream->state == GUARD_STREAM_CLOSED || guard_stream_is_cancelled(stream))
        return;
    (void)lapse_fail(&stream->fault, LAPSE_INTERNAL, "disconnected from %s: %s",
                     link_connection_endpoint(stream->attempt.connection), reason);
    grpc_request_cancel(stream->attempt.request);
}

void guard_reset(struct lapse_guard *guard, bool fenced)
{
    struct guard_cache *empty = guard_cache_new(guard->reaper, guard->settings.grants_max);
    guard_state_ended(&guard->writer->state, fenced);
    guard_hedge_stop(guard);
    guard_second_stream_cancel(guard);
    guard_batches_drop(guard);
    CHECK(RAND_bytes(guard->loop->instance, sizeof guard->loop->instance) == 1);
    guard_publish_empty(guard, empty);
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
    struct guard_stream *stream = &guard->loop->stream;
    if (guard_stream_is_admitted(stream) || !guard_history_accept(guard, epoch, registered))
        return;
    if (!guard_state_registered(&guard->writer->state, registered->revision, registered->registration_revision)) {
        restart_instance(guard, "the cluster has registered this instance twice; registering as a new instance");
        return;
    }
    stream->state = GUARD_STREAM_ADMITTED;
    if (guard->writer->inherited_position.epoch != 0 && guard->writer->inherited_position.epoch != epoch) {
        guard->writer->inherited_position = (struct guard_position){0}; /* Its revision is not comparable. */
        guard_end_login_tokens(guard);
    }
    if (registered->lease_ms != 0)
        guard->loop->lease_ms = registered->lease_ms;
    guard->writer->failed = false;
    guard_state_connected(&guard->writer->state);
    guard_state_restore_ping(&guard->writer->state, stream->attempt.ping, stream->attempt.opened_us);
    guard_failover_on_admitted(guard);
    guard_set_message(guard, "");
    guard_publish_domains(guard, registered->domains);
    guard_mutex_lock(guard);
    guard->shared->registrations += !guard->writer->state.complete;
    session_reports_requeue(&guard->shared->sessions);
    guard_exposures_conclude(&guard->shared->sessions.exposures, false, 0);
    guard_exposures_set_level(&guard->shared->sessions.exposures, registered->level);
    guard_uses_new_stream(guard);
    guard_mutex_unlock(guard);
}

/* --- Events ------------------------------------------------------------------------------------------------------- */

/* Handles an event about an exposure. A node sends it only if a report from this guard may resolve that exposure. */
static void handle_exposure_event(struct lapse_guard *guard, const struct lapse_event *event)
{
    guard_mutex_lock(guard);
    guard_request_evidence(guard, event->type == LAPSE_EVENT_POINT_ENDED);
    guard_mutex_unlock(guard);
}

static void handle_level_event(struct lapse_guard *guard, const struct lapse_event *event)
{
    guard_mutex_lock(guard);
    struct guard_exposures *exposures = &guard->shared->sessions.exposures;
    if (event->level > exposures->level) /* A stream that resumes can repeat an earlier raise. */
        guard_exposures_set_level(exposures, event->level);
    guard_mutex_unlock(guard);
}

static void handle_lock_event(struct lapse_guard *guard, struct guard_locks *locks, const struct lapse_event *event)
{
    guard_missed_locks_note(guard, &event->lock, event->type == LAPSE_EVENT_UNLOCKED);
    if (event->type == LAPSE_EVENT_UNLOCKED) {
        guard_locks_lift(locks, event->lock.name, event->revision);
    } else if (!guard_locks_put(locks, &event->lock)) {
        restart_instance(guard, "the node sent an event with an invalid lock");
        return;
    }
    if (locks == guard->writer->locks)
        guard_publish_locks(guard, event);
    else if (event->type == LAPSE_EVENT_LOCKED)
        guard_enforce_staged_locks(guard, event);
    else
        guard_enforce_lifted_lock(guard, event->lock);
}

/* Terminates one session, whose grant stays active. No revocation waits for this termination, so it has no revision. */
static void handle_session_ending(struct lapse_guard *guard, const struct lapse_session *session)
{
    const struct session_end end = {.reason = "ENDED", .detail = session->reason};
    guard_mutex_lock(guard);
    const struct session_time now = guard_session_time(guard);
    guard_sessions_end_by_id(&guard->shared->sessions, slice_of(session->id.data, session->id.len), &end, &now);
    guard_mutex_unlock(guard);
}

/* Records the hash and the time of a message whose revision was accepted. A command emits no event for a grant whose
 * deadline has passed, and that grant's expiry may follow the command's barrier. The guard must therefore know the
 * command's time before it confirms the revision (E2). */
static void record_position(struct lapse_guard *guard, const struct guard_message *message, uint64_t revision)
{
    guard_state_reach(&guard->writer->state, message->has_event ? message->event.time_ms : message->reached_time_ms);
    guard_mutex_lock(guard);
    guard->shared->current.clock.reached_ms = guard->writer->state.reached_ms;
    guard_mutex_unlock(guard);
    if (message->hash.len == sizeof guard->writer->state.known.hash)
        guard_state_hash(&guard->writer->state, message->epoch, revision, message->hash.data);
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
GUARD_NEEDS_MUTEX
static void end_grant_sessions(void *arg, struct grant_id id)
{
    const struct grant_removal *removal = arg;
    struct lapse_guard *guard = removal->guard;
    enum lapse_grant_state state = removal->grant->state;
    bool itself = grant_id_compare(id, removal->id) == 0, expired = state == LAPSE_STATE_EXPIRED;
    const struct session_end end = {.reason = itself || expired ? lapse_grant_state_name(state) : "REVOKED",
                                    .detail = removal->grant->reason,
                                    .revision = removal->revision,
                                    .barrier = removal->barrier,
                                    .moves = expired || (itself && state == LAPSE_STATE_COMPLETED)};
    guard_sessions_end_grant(&guard->shared->sessions, id, &end, &removal->now);
    guard_uses_ended(guard, &guard->writer->state, guard_lease_us(guard), id, itself && state == LAPSE_STATE_EXHAUSTED);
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
    guard_mutex_lock(guard);
    removal.now = guard_session_time(guard);
    is_valid = is_valid && guard_cache_put(cache, grant, end_grant_sessions, &removal);
    if (is_valid && grant->state != LAPSE_STATE_ACTIVE)
        end_grant_sessions(&removal, removal.id);
    else if (is_valid && slice_str(grant->extends).len > 0)
        session_group_note_extension(&guard->shared->sessions, slice_str(grant->extends), removal.id);
    guard_mutex_unlock(guard);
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
    else if (event->type == LAPSE_EVENT_LEVEL_RAISED)
        handle_level_event(guard, event);
    else if (*event->grant.id != '\0')
        handle_grant_event(guard, cache, event);
}

bool guard_can_apply(const struct lapse_guard *guard, const struct lapse_event *event)
{
    if (event->type == LAPSE_EVENT_LOCKED)
        return guard_locks_accepts(guard->writer->locks, &event->lock);
    return *event->grant.id == '\0' || guard_cache_accepts(&event->grant);
}

void guard_advance(struct lapse_guard *guard, const struct guard_message *message, uint64_t revision)
{
    CHECK((message->has_event ? guard_state_event : guard_state_progress)(&guard->writer->state, message->epoch,
                                                                          revision));
    record_position(guard, message, revision);
    if (message->has_event)
        apply_event(guard, guard->writer->current->cache, guard->writer->locks, &message->event);
}

/* Handles the revision of an event, of a progress notice or of a pong. */
static void handle_revision(struct lapse_guard *guard, const struct guard_message *message, uint64_t revision)
{
    const enum guard_order order = guard_state_order(&guard->writer->state, guard->loop->stream.delivered,
                                                     message->epoch, revision, message->has_event);
    if (order == GUARD_ORDER_INVALID) {
        guard_stream_cancel(
            guard, message->has_event ? "the node sent an event that does not follow the previous one"
                                      : "the node sent a progress notification for an older revision or another epoch");
        return;
    }
    guard->loop->stream.delivered = revision;
    if (order == GUARD_ORDER_NEW)
        guard_advance(guard, message, revision);
    else
        record_position(guard, message, revision);
}

static void handle_event(struct lapse_guard *guard, const struct guard_message *message)
{
    guard_failover_on_event(guard);
    guard_second_stream_expect(guard, message->event.revision);
    if (guard->loop->stream.sender.unconfirmed_us == 0)
        guard->loop->stream.sender.unconfirmed_us = guard_now_us(guard);
    handle_revision(guard, message, message->event.revision);
}

/* --- Snapshots ---------------------------------------------------------------------------------------------------- */

static void drop_staging(struct lapse_guard *guard)
{
    guard_drop_reported_cache(guard, guard->writer->staging);
    guard_locks_free(guard->writer->staging_locks);
    guard->writer->staging = NULL;
    guard->writer->staging_locks = NULL;
}

static bool awaits_snapshot(const struct lapse_guard *guard)
{
    return !guard->writer->state.complete || guard->writer->state.resyncing;
}

/* Prepares the staging cache. Returns false and closes the stream if no snapshot is expected. */
static bool begin_staging(struct lapse_guard *guard)
{
    if (!awaits_snapshot(guard)) {
        guard_stream_cancel(guard, "the node sent an unexpected snapshot");
        return false;
    }
    if (guard->writer->staging == NULL) {
        guard->writer->staging = guard_cache_new(guard->reaper, guard->settings.grants_max);
        guard->writer->staging_locks = guard_locks_new();
    }
    return true;
}

static void handle_resync(struct lapse_guard *guard, const char *reason)
{
    drop_staging(guard);
    guard_second_stream_cancel(guard);
    /* The events within this snapshot could be older than the cache, and include a lock that has been lifted. */
    if (guard->loop->stream.delivered < guard->writer->state.revision) {
        guard_stream_cancel(guard, "the node cannot resume from a revision that the cache has already passed");
        return;
    }
    guard_state_resync(&guard->writer->state);
    guard_set_message(guard, reason);
    guard_mutex_lock(guard);
    guard->shared->resyncs++;
    guard_mutex_unlock(guard);
}

static void handle_snapshot_grant(struct lapse_guard *guard, const struct lapse_grant *grant)
{
    if (!begin_staging(guard))
        return;
    if (!guard_cache_put(guard->writer->staging, grant, NULL, NULL))
        guard_stream_cancel(guard, "the node sent a snapshot with an invalid grant");
    else if (guard->callbacks.on_grant != NULL)
        guard->callbacks.on_grant(guard->arg, grant);
}

static void handle_snapshot_lock(struct lapse_guard *guard, const struct lapse_lock *lock)
{
    if (!begin_staging(guard))
        return;
    guard_missed_locks_note(guard, lock, *lock->lifted != '\0');
    if (*lock->lifted != '\0')
        guard_enforce_lifted_lock(guard, *lock);
    else if (!guard_locks_put(guard->writer->staging_locks, lock))
        guard_stream_cancel(guard, "the node sent a snapshot with an invalid lock");
}

/* Applies an event within a snapshot. The event counts as received only when the snapshot is complete. */
static void handle_snapshot_event(struct lapse_guard *guard, const struct lapse_event *event)
{
    if (begin_staging(guard))
        apply_event(guard, guard->writer->staging, guard->writer->staging_locks, event);
}

static void handle_snapshot_end(struct lapse_guard *guard, const struct guard_message *message)
{
    uint64_t before = guard->writer->state.revision;
    if (!begin_staging(guard))
        return;
    if (!guard_state_snapshot_end(&guard->writer->state, message->epoch, message->snapshot_end.revision)) {
        guard_stream_cancel(guard, "the node sent a snapshot that is older than the cache");
        return;
    }
    guard->loop->stream.delivered = message->snapshot_end.revision;
    record_position(guard, message, message->snapshot_end.revision);
    guard_swap_cache(guard, before + 1);
    guard_set_message(guard, "");
    guard_failover_on_snapshot_end(guard);
}

/* Applies a progress message. During a snapshot, the message only shows that the node is alive. */
static void handle_progress(struct lapse_guard *guard, const struct guard_message *message, uint64_t revision)
{
    if (!awaits_snapshot(guard))
        handle_revision(guard, message, revision);
}

/* --- Lease renewal and termination -------------------------------------------------------------------------------- */

static void handle_pong(struct lapse_guard *guard, const struct guard_message *message)
{
    const struct guard_pong *pong = &message->pong;
    const struct guard_stream *stream = &guard->loop->stream;
    if (pong->revision != 0)
        handle_progress(guard, message, pong->revision);
    /* The pong for a ping that is older than a lease renews nothing, and would overestimate cluster time by that
     * age. */
    const uint64_t slot = pong->sequence % GUARD_PINGS;
    if (guard_stream_is_cancelled(stream) || guard->writer->state.pings[slot].sequence != pong->sequence ||
        stream->last_contact_us - guard->writer->state.pings[slot].sent_us > guard_lease_us(guard))
        return;
    guard_second_stream_on_pong(guard, pong->offers_second_stream,
                                stream->last_contact_us - guard->writer->state.pings[slot].sent_us);
    /* Cluster time can advance by `pause_ms` unnoticed while this machine is migrated. Add it, so that grants never
     * expire late. */
    int64_t unseen_us = pong->time_us == 0 ? 0 : guard->settings.pause_ms * 1000ll;
    guard_state_pong(&guard->writer->state, pong->sequence, pong->ttl_ms, pong->time_us + unseen_us);
    guard_failover_on_pong(guard, pong);
    guard_send_on_pong(guard, pong->ttl_ms == 0);
    if (pong->ttl_ms > 0)
        guard_denials_on_pong(guard, pong);
    guard_mutex_lock(guard);
    if (!guard->shared->sessions.has_had_lease && guard->writer->state.valid_until_us != 0) {
        guard->shared->sessions.has_had_lease = true;
        guard_request_evidence(guard, false); /* The reports from before the activation have resolved nothing (P10). */
    }
    if (guard->writer->state.time_us != 0) {
        guard->shared->current.clock.time_us = guard->writer->state.time_us;
        guard->shared->current.clock.at_us = guard->writer->state.time_at_us;
    }
    guard_mutex_unlock(guard);
}

static void handle_ended(struct lapse_guard *guard, const struct guard_ended *ended)
{
    const bool is_locked = ended->cause == GUARD_END_LOCKED, fenced = ended->cause == GUARD_END_FENCED;
    guard_mutex_lock(guard);
    guard->shared->is_locked = is_locked;
    guard_mutex_unlock(guard);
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
    } else if (is_newer(&head, &guard->loop->head)) {
        guard->loop->head = head;
        (void)guard_history_notify(guard, guard_now_us(guard)); /* The first head must follow the recovery key. */
        if (guard->callbacks.on_head != NULL)
            guard->callbacks.on_head(guard->arg, bytes);
    }
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

static void handle_membership(struct lapse_guard *guard, struct lapse_bytes bytes)
{
    struct lapse_error error;
    if (!lapse_is_ok(
            link_apply_membership(guard->loop->stream.attempt.connection, slice_of(bytes.data, bytes.len), &error)))
        guard_stream_cancel(guard, error.message);
    else
        link_bind_cluster(guard->client->link);
}

static void handle_message(struct lapse_guard *guard, const struct guard_message *message)
{
    /* A membership message does not establish the stream, because the node sends it before any initial resync. */
    if (guard->loop->stream.state == GUARD_STREAM_ADMITTED && message->membership.len == 0)
        guard->loop->stream.state = GUARD_STREAM_ESTABLISHED;
    if (message->has_ended)
        handle_ended(guard, &message->ended);
    else if (message->has_registered)
        handle_registered(guard, message->epoch, &message->registered);
    else if (guard->loop->stream.state == GUARD_STREAM_REGISTERING)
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
        guard->loop->stream.awaited = guard->loop->stream.delivered;
}

static void on_message(struct grpc_request *request, struct slice bytes)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    struct guard_message message;
    struct lapse_error error;
    if (guard->loop->closing ||
        (request != guard->loop->stream.attempt.request && !guard_hedge_on_message(guard, request)) ||
        guard_stream_is_cancelled(&guard->loop->stream))
        return;
    guard->loop->stream.last_contact_us = guard_now_us(guard);
    guard->loop->stream.sender.pending_pings = 0;
    if (lapse_is_ok(codec_decode(&schema_guard_message, bytes, &message, &error))) {
        handle_message(guard, &message);
        codec_release(&schema_guard_message, &message);
    } else {
        guard_stream_cancel(guard, error.message);
    }
    guard->writer->changed_view = true;
    guard_wake(guard);
}

static void on_writable(struct grpc_request *request)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    if (request == guard->loop->stream.attempt.request)
        guard->loop->stream.sender.is_full = false;
    guard_wake(guard);
}

/* --- Opening and closing a stream --------------------------------------------------------------------------------- */

static void record_close_reason(struct lapse_guard *guard, enum lapse_code code, const char *message)
{
    const struct guard_stream *stream = &guard->loop->stream;
    struct lapse_error cause;
    if (guard->writer->state.fenced)
        return; /* The guard's status message has already been set. */
    if (guard_stream_is_cancelled(stream))
        (void)lapse_fail(&cause, stream->fault.code, "%s", stream->fault.message);
    else
        (void)lapse_fail(&cause, code, "%s: %s", link_connection_endpoint(stream->attempt.connection),
                         *message == '\0' ? "the node closed the stream" : message);
    guard_set_message(guard, cause.message);
}

void guard_stream_detach(struct lapse_guard *guard)
{
    guard_mutex_lock(guard);
    guard->shared->reconnects += guard_stream_is_admitted(&guard->loop->stream);
    guard_mutex_unlock(guard);
    guard->loop->stream = (struct guard_stream){.state = GUARD_STREAM_CLOSED};
    drop_staging(guard);
    guard_state_disconnected(&guard->writer->state);
}

/* Applies the status of a closed stream. A rejected registration can mean that the point is denied, or that this
 * instance's history differs from the cluster's. */
static void handle_status(struct lapse_guard *guard, const struct guard_stream_end *end)
{
    /* A cluster that has lost this point's history has also lost its registration, so no barrier waits for it. */
    guard->writer->is_denied =
        end->code == LAPSE_DATA_LOSS || (!end->was_admitted && end->code == LAPSE_PERMISSION_DENIED);
    if (end->code == LAPSE_DATA_LOSS)
        guard_history_lost(guard);
    if (guard->writer->state.fenced)
        return;
    if (!end->was_admitted && end->code == LAPSE_FAILED_PRECONDITION)
        guard_reset(guard, false);
    guard_failover_reconnect(guard, end);
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct lapse_guard *guard = handle->data;
    guard_mutex_lock(guard);
    guard->shared->closed = true;
    CHECK(pthread_cond_broadcast(&guard->changed) == 0);
    guard_mutex_unlock(guard);
}

void guard_finish(struct lapse_guard *guard)
{
    uv_close((uv_handle_t *)&guard->loop->timer, on_timer_closed);
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct lapse_guard *guard = grpc_request_owner(request);
    if (request != guard->loop->stream.attempt.request) {
        guard_hedge_on_end(guard, request, code);
        return;
    }
    const bool was_cancelled = guard_stream_is_cancelled(&guard->loop->stream);
    const struct guard_stream_end end = {.connection = guard->loop->stream.attempt.connection,
                                         .code = was_cancelled ? LAPSE_INTERNAL : code,
                                         .was_admitted = guard_stream_is_admitted(&guard->loop->stream),
                                         .was_cancelled = was_cancelled};
    (void)sent;
    record_close_reason(guard, code, message);
    guard_stream_detach(guard);
    guard_failover_on_closed(guard, &end);
    if (guard->loop->closing)
        guard_finish(guard);
    else
        handle_status(guard, &end);
    guard->writer->changed_view = true;
    if (!guard->loop->closing)
        guard_wake(guard);
    client_process_queue(guard->client);
}

uint64_t guard_stream_resume_revision(const struct lapse_guard *guard)
{
    return guard->writer->state.complete ? guard->writer->state.revision : 0;
}

bool guard_stream_register(struct lapse_guard *guard, struct link_connection *connection, struct guard_attempt *attempt)
{
    static const struct grpc_request_handler handler = {on_message, on_end, on_writable};
    struct buf registration;
    *attempt = (struct guard_attempt){
        .connection = connection, .opened_us = guard_now_us(guard), .revision = guard_stream_resume_revision(guard)};
    buf_init(&registration, LIMIT_MESSAGE_IN);
    guard_registration(guard, &registration);
    const lapse_result result = link_stream(guard->client->link, SUBSCRIBE_PATH, buf_slice(&registration), &handler,
                                            guard, &attempt->request, &attempt->connection);
    buf_free(&registration);
    return lapse_is_ok(result);
}

void guard_stream_adopt(struct lapse_guard *guard, const struct guard_attempt *attempt)
{
    const struct slice endpoint = slice_str(link_connection_endpoint(attempt->connection));
    CHECK(guard->loop->stream.state == GUARD_STREAM_CLOSED);
    guard->loop->stream = (struct guard_stream){.state = GUARD_STREAM_REGISTERING,
                                                .attempt = *attempt,
                                                .last_contact_us = guard_now_us(guard),
                                                .delivered = attempt->revision};
    guard_failover_on_adopted(guard);
    guard_mutex_lock(guard);
    CHECK(slice_to_cstr(endpoint, guard->shared->endpoint, sizeof guard->shared->endpoint));
    guard_mutex_unlock(guard);
    guard_wake(guard);
}

void guard_stream_leave(struct lapse_guard *guard, bool leaves_work)
{
    CHECK(guard_stream_is_usable(&guard->loop->stream));
    guard_deregister(guard, leaves_work);
    grpc_request_half_close(guard->loop->stream.attempt.request);
    guard->loop->stream.state = GUARD_STREAM_LEAVING;
}
