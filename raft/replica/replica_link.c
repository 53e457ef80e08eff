/* Fills in and evaluates the envelopes (headers) of frames, measures round trips, and sends entries to followers.
 *
 * An envelope is filled in when the frame is built, not when it is sent. If the frame waits for a vote to be persisted
 * (outbox.h), the envelope describes an earlier moment, which all receivers must assume anyway. */
#include "raft/limits.h"
#include "raft/replica/replica_internal.h"

#include "base/check.h"

#define WARN_EVERY_US (60ll * 1000 * 1000)
#define MEASURE_EVERY_US (250ll * 1000)
/* A response may be delayed by a disk or by packet loss, so the shortest round trip within this window is used. */
#define WINDOW_US (10ll * 1000 * 1000)
/* Upper bound of a real round trip, even around the world by satellite. */
#define ROUND_TRIP_US_MAX (1000ll * 1000)

/* --- Envelopes ---------------------------------------------------------------------------------------------------- */

static struct replica_peer *get_or_add_peer(struct replica *replica, uint64_t id)
{
    struct replica_peer *oldest = &replica->peers[0];
    for (uint32_t i = 0; i < replica->n_peers; i++) {
        if (replica->peers[i].id == id)
            return &replica->peers[i];
        if (replica->peers[i].last_contact_us < oldest->last_contact_us)
            oldest = &replica->peers[i];
    }
    struct replica_peer *peer = replica->n_peers < PEERS_MAX ? &replica->peers[replica->n_peers++] : oldest;
    *peer = (struct replica_peer){.id = id, .warned_us = INT64_MIN};
    replica->election_is_estimated = false;
    return peer;
}

uint64_t replica_next_stamp(struct replica *replica)
{
    uint64_t now = (uint64_t)replica->now.boot_us;
    replica->stamp = now > replica->stamp ? now : replica->stamp + 1;
    int64_t ahead_us = (int64_t)(replica->stamp - now);
    if (ahead_us > replica->stamp_ahead_us)
        replica->stamp_ahead_us = ahead_us;
    return replica->stamp;
}

/* Returns true if the recipient responds to the frame without waiting for its disk. */
static bool has_immediate_response(const struct message *message)
{
    return message->type == MESSAGE_PROBE || (message->type == MESSAGE_APPEND && message->append.entries.len == 0);
}

/* Fills in the envelope and queues the frame, without expecting a response. */
static void queue_frame(struct replica *replica, const struct replica_peer *peer, struct message *message)
{
    bool leads = consensus_state(replica->core) == REPLICA_LEADER;
    /* Receivers treat a leader's cluster time as exact. In the step in which a node is elected, its clock still holds a
     * follower's lower bound, which must not be sent as the leader's time. An unverified time must not be sent either,
     * until the command that marks it as unverified is committed. */
    bool knows_time = !leads || (replica->clock.leading && replica_knows_time(replica));
    message->envelope = (struct message_envelope){
        .term = consensus_term(replica->core),
        .leading = leads,
        .incarnation = replica->incarnation,
        .stamp = replica_next_stamp(replica),
        .echo_incarnation = peer->incarnation,
        .echo_stamp = peer->stamp,
        .time_us = knows_time ? cluster_clock_now(&replica->clock, replica->now.boot_us) : 0,
        .time_era = cluster_clock_era(&replica->clock),
        .wall_ms = replica_wall_ms(replica),
        /* Send an unverified time without an upper bound, so that no node adopts it as verified. */
        .upper_us =
            replica->clock.is_unverified ? 0 : cluster_clock_upper_estimate(&replica->clock, replica->now.boot_us),
        .silent_members = leads && replica->silent.term == consensus_term(replica->core) ? replica->silent.members : 0,
    };
    struct buf frame;
    buf_init(&frame, LIMIT_PEER_FRAME);
    lapse_result result = frame_encode(message, &frame);
    CHECK(lapse_is_ok(result));
    outbox_push(&replica->outbox, peer->id, &frame);
}

void replica_send(struct replica *replica, uint64_t to, struct message *message)
{
    struct replica_peer *peer = get_or_add_peer(replica, to);
    queue_frame(replica, peer, message);
    /* A follower also tracks whether the leader responds, by waiting for its next heartbeat. If the follower is elected
     * instead, it can immediately report the old leader as unresponsive. */
    if (peer->awaiting_response_us == 0 && (message->envelope.leading || to == consensus_leader(replica->core)))
        peer->awaiting_response_us = replica->now.boot_us;
    if (peer->rtt_stamp == 0 && has_immediate_response(message))
        peer->rtt_stamp = message->envelope.stamp;
    if (peer->awaited_stamp == 0 && has_immediate_response(message))
        peer->awaited_stamp = message->envelope.stamp;
}

uint32_t replica_frame_bytes(struct replica *replica, uint64_t to)
{
    return link_window_frame_bytes(&get_or_add_peer(replica, to)->window);
}

void replica_send_data(struct replica *replica, uint64_t to, struct message *message, size_t bytes)
{
    struct link_window *window = &get_or_add_peer(replica, to)->window;
    replica_send(replica, to, message);
    if (bytes == 0)
        return;
    link_window_record_sent(window, (int64_t)message->envelope.stamp, (int64_t)bytes);
    /* The follower acknowledges data only after writing it, so request an immediate echo to reopen the window. */
    if (link_window_frame_bytes(window) == 0)
        replica_send(replica, to, &(struct message){.type = MESSAGE_PROBE});
}

bool replica_has_contact(const struct replica *replica, uint64_t id, int64_t within_us)
{
    for (const struct replica_peer *peer = replica->peers; peer < replica->peers + replica->n_peers; peer++)
        if (peer->id == id)
            return peer->last_contact_us != 0 && replica->now.boot_us - peer->last_contact_us <= within_us;
    return false;
}

static bool is_our_echo(const struct replica *replica, const struct message_envelope *envelope)
{
    return envelope->echo_incarnation == replica->incarnation && envelope->echo_stamp <= replica->stamp;
}

int64_t replica_echo_us(const struct replica *replica, const struct message_envelope *envelope)
{
    return is_our_echo(replica, envelope) ? (int64_t)envelope->echo_stamp : 0;
}

static void check_wall_clock(struct replica *replica, struct replica_peer *peer, int64_t difference_us)
{
    int64_t size_ms = (difference_us < 0 ? -difference_us : difference_us) / 1000;
    bool recently = peer->warned_us != INT64_MIN && replica->now.boot_us - peer->warned_us < WARN_EVERY_US;
    if (size_ms <= replica->options.clock_skew_ms_max || recently)
        return;
    struct lapse_error error;
    peer->warned_us = replica->now.boot_us;
    (void)lapse_fail(&error, LAPSE_FAILED_PRECONDITION,
                     "the wall clock of node %llu is %s this node's by %lld ms (allowed: %u); correct the clocks "
                     "(NTP). Active grants are unaffected, but a reboot of a majority relies on the clocks",
                     (unsigned long long)peer->id, difference_us < 0 ? "behind" : "ahead of", (long long)size_ms,
                     replica->options.clock_skew_ms_max);
    replica_warn(replica, &error);
}

/* Reports a round trip to the observer. Only the first frame that echoes the measuring frame's timestamp counts,
 * because later frames may have waited for a disk. */
static void report_round_trip(struct replica *replica, struct replica_peer *peer, int64_t echo_us, int64_t trip_us)
{
    if (peer->rtt_stamp == 0 || (uint64_t)echo_us < peer->rtt_stamp)
        return;
    if ((uint64_t)echo_us == peer->rtt_stamp && replica->observer.on_round_trip != NULL)
        replica->observer.on_round_trip(replica->arg, trip_us);
    peer->rtt_stamp = 0;
}

static void record_round_trip(struct replica *replica, struct replica_peer *peer, const struct message *message)
{
    int64_t now_us = replica->now.boot_us, echo_us = replica_echo_us(replica, &message->envelope);
    int64_t trip_us = now_us > echo_us ? now_us - echo_us : 1;
    bool is_response =
        message->type == MESSAGE_PROBE_ACK || message->type == MESSAGE_APPEND_RESULT || message->type == MESSAGE_VOTE;
    if (!is_response || echo_us == 0 || echo_us < replica->awake_us)
        return;
    report_round_trip(replica, peer, echo_us, trip_us);
    if (peer->trips_us[0] == 0 || now_us - peer->window_us >= WINDOW_US) {
        peer->trips_us[1] = peer->trips_us[0];
        peer->trips_us[0] = trip_us;
        peer->window_us = now_us;
    }
    peer->trips_us[0] = trip_us < peer->trips_us[0] ? trip_us : peer->trips_us[0];
    replica->election_is_estimated = false;
}

void replica_observe(struct replica *replica, uint64_t from, const struct message *message)
{
    const struct message_envelope *envelope = &message->envelope;
    struct replica_peer *peer = get_or_add_peer(replica, from);
    uint64_t term = consensus_term(replica->core);
    peer->last_contact_us = replica->now.boot_us;
    peer->awaiting_response_us = 0;
    if (envelope->leading && envelope->term >= term) {
        replica->silent.members = envelope->silent_members;
        replica->silent.term = envelope->term;
    }
    if (peer->incarnation !=
        envelope->incarnation) /* A restarted node may have moved, so measure its round trip again. */
        peer->trips_us[0] = peer->trips_us[1] = 0;
    if (peer->incarnation != envelope->incarnation ||
        (uint64_t)replica_echo_us(replica, envelope) >= peer->awaited_stamp)
        peer->awaited_stamp = 0;
    if (peer->incarnation != envelope->incarnation || peer->stamp < envelope->stamp) {
        peer->incarnation = envelope->incarnation;
        peer->stamp = envelope->stamp;
    }
    record_round_trip(replica, peer, message);
    link_window_record_echo(&peer->window, replica_echo_us(replica, envelope), replica_round_trip_us(replica, from),
                            replica->now.boot_us);
    struct clock_sample sample = {.from = from,
                                  .from_leader = envelope->leading && envelope->term >= term,
                                  .era = envelope->time_era,
                                  .time_us = envelope->time_us,
                                  .wall_us = envelope->wall_ms * 1000,
                                  .echo_us = replica_echo_us(replica, envelope),
                                  .upper_us = envelope->upper_us,
                                  .round_trip_us = replica_round_trip_us(replica, from),
                                  .term = envelope->term};
    int64_t difference =
        cluster_clock_observe(&replica->clock, &sample, replica->now.boot_us, replica->now.wall_ms * 1000);
    check_wall_clock(replica, peer, difference);
    if (replica->state == REPLICA_LEADER && envelope->term == term && is_our_echo(replica, envelope))
        quorum_evidence_add(&replica->evidence, from, envelope->echo_stamp);
}

/* Round trips are measured between all members, because estimating an election's duration needs the round trips between
 * followers, which otherwise exchange no frames. */

int64_t replica_round_trip_us(const struct replica *replica, uint64_t id)
{
    for (uint32_t i = 0; i < replica->n_peers; i++) {
        const int64_t *trips_us = replica->peers[i].trips_us;
        if (replica->peers[i].id != id)
            continue;
        int64_t trip_us = trips_us[1] != 0 && trips_us[1] < trips_us[0] ? trips_us[1] : trips_us[0];
        return trip_us < ROUND_TRIP_US_MAX ? trip_us : ROUND_TRIP_US_MAX;
    }
    return 0;
}

struct replica_peer_status replica_get_peer_status(const struct replica *replica, uint64_t id)
{
    for (const struct replica_peer *peer = replica->peers; peer < replica->peers + replica->n_peers; peer++)
        if (peer->id == id)
            return (struct replica_peer_status){.incarnation = peer->incarnation,
                                                .round_trip_us = replica_round_trip_us(replica, id),
                                                .awaited_us = (int64_t)peer->awaited_stamp};
    return (struct replica_peer_status){0};
}

int64_t replica_measure_due_us(const struct replica *replica)
{
    if (members_find(consensus_members(replica->core), replica->options.node_id) == NULL)
        return INT64_MAX; /* A removed node measures no round trips. */
    return replica->measured_us == 0 ? 0 : replica->measured_us + MEASURE_EVERY_US;
}

void replica_measure(struct replica *replica)
{
    const struct members *members = consensus_members(replica->core);
    if (replica->now.boot_us < replica_measure_due_us(replica))
        return;
    replica->measured_us = replica->now.boot_us;
    for (uint32_t i = 0; i < members->n; i++) {
        struct message probe = {.type = MESSAGE_PROBE};
        if (members->list[i].id != replica->options.node_id)
            replica_send(replica, members->list[i].id, &probe);
    }
}

/* --- Entries for followers ---------------------------------------------------------------------------------------- */

static void send_piece(struct replica *replica, uint64_t to, const struct sender_piece *piece)
{
    const struct consensus_tail *tail = consensus_tail(replica->core);
    struct buf entries;
    buf_init(&entries, LIMIT_PEER_FRAME);
    for (uint32_t i = 1; i <= piece->n; i++) {
        CHECK(!tail_is_unloaded(tail, piece->index + i));
        lapse_result result = message_append_add(&entries, tail_at(tail, piece->index + i));
        CHECK(lapse_is_ok(result));
    }
    struct message message = {.type = MESSAGE_APPEND,
                              .append = {.index = piece->index,
                                         .index_term = piece->index_term,
                                         .commit = consensus_commit(replica->core),
                                         .entries = buf_slice(&entries)}};
    replica_send_data(replica, to, &message, entries.len);
    buf_free(&entries);
}

void replica_pump(struct replica *replica, uint64_t to)
{
    struct sender_piece piece;
    if (consensus_state(replica->core) != REPLICA_LEADER || replica->sender.term != consensus_term(replica->core))
        return;
    while (sender_next(&replica->sender, consensus_tail(replica->core), to, consensus_match(replica->core, to),
                       consensus_commit(replica->core), replica_frame_bytes(replica, to), &piece))
        send_piece(replica, to, &piece);
    replica_sending_continue(replica);
    uint64_t index, up_to;
    if (replica->loading || !sender_waits_for(&replica->sender, to, &index, &up_to))
        return; /* If another follower's entries are being loaded, the next heartbeat retries. */
    if (!replica_has_contact(replica, to, ROUND_TRIP_US_MAX))
        return; /* Load no entries for a follower that is down, because they would be read from the disk repeatedly. */
    struct storage_job *job = replica_job(STORAGE_LOAD);
    job->index = index;
    job->up_to = up_to;
    job->offset = tail_at(consensus_tail(replica->core), index)->offset;
    job->tag = to;
    replica->loading = true;
    replica->io.storage(replica->arg, job);
}

void replica_loaded(struct replica *replica, const struct storage_job *job)
{
    replica->loading = false;
    replica->loaded_us = replica->now.boot_us;
    consensus_unload(replica->core, replica->applied, replica->options.loaded_bytes); /* Free the previous piece. */
    consensus_reload(replica->core, job->index, job->entries, job->n_entries);
    if (job->n_entries > 0)
        replica_pump(replica, job->tag);
    replica_unload(replica);
}

/* A follower normally does not respond to an announcement (raft/consensus/consensus.c), so the frame starts no
 * measurement of a round trip or of the follower's silence. */
void replica_announce_commit(struct replica *replica)
{
    struct sender_piece piece;
    if (replica->state != REPLICA_LEADER)
        return;
    for (uint32_t i = 0; i < replica->sender.n; i++) {
        const uint64_t to = replica->sender.peers[i].id, commit = consensus_commit(replica->core);
        if (!sender_announce(&replica->sender, consensus_tail(replica->core), to, consensus_match(replica->core, to),
                             commit, &piece))
            continue;
        struct message message = {.type = MESSAGE_APPEND,
                                  .append = {.index = piece.index, .index_term = piece.index_term, .commit = commit}};
        queue_frame(replica, get_or_add_peer(replica, to), &message);
    }
}

/* --- Effects of consensus ----------------------------------------------------------------------------------------- */

static void on_replicate(void *arg, uint64_t to, uint64_t index, uint64_t index_term, uint64_t up_to)
{
    struct replica *replica = arg;
    uint64_t term = consensus_term(replica->core);
    if (replica->sender.term != term)
        sender_reset(&replica->sender, term);
    sender_hint(&replica->sender, to, index, index_term, up_to, replica->stamp);
    replica_pump(replica, to);
}

static void on_send(void *arg, uint64_t to, struct message *message)
{
    replica_send(arg, to, message);
}

const struct consensus_effects replica_effects = {.vote = replica_persist_vote,
                                                  .persist = replica_persist_entries,
                                                  .replicate = on_replicate,
                                                  .snapshot = replica_sending_want,
                                                  .send = on_send,
                                                  .members = replica_members_changed};
