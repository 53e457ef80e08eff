/* An attacker with a cluster certificate that sends every kind of frame: plausible, contradictory, or from the future.
 *
 *    OUTSIDER   Poses as a node that never was a member, or was removed. Its frames must have no effect, so all checks
 *               of the oracle apply, also during recovery. It poses as a removed node only to nodes that have applied
 *               the removal. Other nodes still accept it as a member, which is why certificates are revoked first.
 *    STOLEN     Kills one voter's process and uses its ID. All checks of the oracle apply, because it omits what the
 *               protocol permits to a voter or an elected leader (restrict_message). Raft trusts members, so two votes
 *               in a term, an acknowledgement of unwritten entries, or a forged entry can rewrite history. After the
 *               fault phase it stops sending and is removed.
 *    USURPER    Like STOLEN, without restrictions. Histories may diverge, so the only check is that no node stops.
 *
 * A frame is generated when the node processes it, so that it matches the node's state at that moment. */
#include "tests/sim/attacker.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "raft/limits.h"
#include "tests/sim/attacker_frames.h"
#include "tests/sim/node.h"

#define GAP_US (8 * SIM_MILLISECOND)
#define OVERHEARD_MAX 64u
/* Time after the fault phase within which the stolen member must be removed. */
#define REMOVAL_US (5 * SIM_SECOND)
/* ID of a non-member that the stolen member presents as a member. */
#define ACCOMPLICE (SIM_NODES_MAX + 1u)

struct attacker {
    struct sim *sim;
    enum attack role;
    struct sim_node *stolen;
    int64_t healed_us;
    uint64_t configuration_index;          /* Newest configuration that any node has applied. */
    struct blob *overheard[OVERHEARD_MAX]; /* A random sample of recent frames between nodes. */
    struct message_envelope leader; /* Envelope of a leader's latest frame; `index` is an entry that it mentioned. */
    uint64_t leader_id, index, index_term, write;
    struct {
        uint64_t incarnation, term, leader;
    } followed[SIM_NODES_MAX]; /* For each node, the leader and term that its process has certainly learned. */
};

void attacker_overhears(struct attacker *attacker, const struct sim_node *node, uint64_t from, struct slice frame)
{
    struct message message;
    struct message_entry entry;
    if (attacker == NULL || !sim_chance(attacker->sim, 200000)) {
        return;
    }
    struct blob **place = &attacker->overheard[sim_below(attacker->sim, OVERHEARD_MAX)];
    blob_unref(*place);
    *place = blob_new(frame);
    if (!lapse_is_ok(frame_decode(frame, &message, NULL))) {
        sim_fail(attacker->sim, "liveness", "a node sends a frame that all other nodes reject");
    } else if (message.type == MESSAGE_APPEND && message.envelope.term >= attacker->leader.term) {
        attacker->followed[node->place].incarnation = node->incarnation;
        attacker->followed[node->place].term = message.envelope.term;
        attacker->followed[node->place].leader = from;
        attacker->leader = message.envelope;
        attacker->leader_id = from;
        attacker->index = message.append.index + message.append.n_entries;
        attacker->index_term = message.append.index_term;
        while (message_entry_next(&message.append.entries, &entry)) {
            attacker->index_term = entry.term;
        }
    } else if (message.type == MESSAGE_FORWARD) {
        struct message_command command;
        CHECK(message_command_next(&message.forward.commands, &command));
        attacker->write = command.sequence;
    }
}

/* --- The attacker's identity -------------------------------------------------------------------------------------- */

static bool lists_member(const struct sim_node *node, uint64_t id)
{
    const struct replica_member *members;
    uint32_t n = node->up ? replica_members(node->replica, &members) : 0;
    for (uint32_t i = 0; i < n; i++) {
        if (members[i].id == id) {
            return true;
        }
    }
    return false;
}

/* Returns whether no node lists `id` as a member, and `target` has applied the newest configuration. */
static bool is_outsider(struct attacker *attacker, const struct sim_node *target, uint64_t id)
{
    struct sim *sim = attacker->sim;
    struct members members;
    uint64_t index;
    bool is_known = false;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        const struct sim_node *node = sim->nodes[i];
        is_known = is_known || lists_member(node, id);
        index = 0;
        if (node->up) {
            (void)replica_configuration(node->replica, &index);
        }
        if (index > attacker->configuration_index) {
            attacker->configuration_index = index;
        }
    }
    struct slice applied = replica_configuration(target->replica, &index);
    return !is_known && index == attacker->configuration_index &&
           lapse_is_ok(members_decode(applied, &members, NULL)) && members_find(&members, id) == NULL;
}

static uint64_t draw_outsider(struct attacker *attacker, const struct sim_node *target)
{
    static const uint64_t never[] = {SIM_NODES_MAX + 1, SIM_NODES_MAX + 2, 1000, UINT64_MAX};
    uint64_t id = 1 + sim_below(attacker->sim, attacker->sim->n_nodes);
    return is_outsider(attacker, target, id) ? id : never[sim_below(attacker->sim, ARRAY_LEN(never))];
}

/* --- Restrictions for ATTACK_STOLEN ------------------------------------------------------------------------------- */

/* Returns whether the receiver can detect that a claim to lead `term` is false, because another node leads that term or
 * no election can have produced it. */
static bool is_claim_refutable(const struct attacker *attacker, const struct sim_node *node,
                               const struct replica_status *status, uint64_t term)
{
    bool follows = attacker->followed[node->place].incarnation == node->incarnation &&
                   attacker->followed[node->place].term == term &&
                   attacker->followed[node->place].leader != attacker->stolen->id;
    return term < status->term || term - status->term > UINT32_MAX ||
           (term == status->term && (follows || status->state == REPLICA_LEADER));
}

static void restrict_message(const struct attacker *attacker, const struct sim_node *node,
                             const struct attack_target *target, struct message *message)
{
    struct message_envelope *envelope = &message->envelope;
    if (!is_claim_refutable(attacker, node, &target->status, envelope->term)) {
        envelope->leading = false;
    }
    if (target->status.state == REPLICA_LEADER) {
        /* Echoing the leader's timestamp would confirm that the sender was in this term at that time. */
        envelope->echo_incarnation = 0;
    }
    /* Send an honest time, because a new leader uses the cluster time that voters report. */
    if (!envelope->leading || envelope->term < target->status.term) {
        envelope->time_us = attacker->leader.time_us;
        envelope->time_era = attacker->leader.time_era;
        envelope->upper_us = 0;
    }
    if (message->type == MESSAGE_VOTE) {
        message->vote.granted = message->vote.granted && message->vote.pre_vote;
    } else if (message->type == MESSAGE_APPEND_RESULT && message->append_result.rejected == 0) {
        message->append_result.rejected = 1;
    } else if (message->type == MESSAGE_FORWARD || message->type == MESSAGE_SHORTAGE) {
        /* These would submit commands as any principal, or report a lack of memory for new access. */
        message->type = MESSAGE_PROBE;
        message->probe = (struct message_probe){0};
    } else if (message->type == MESSAGE_LEASE) {
        message->lease.data = slice_str("what its points have confirmed");
    } else if ((message->type == MESSAGE_REFUSED || message->type == MESSAGE_READ_INDEX) &&
               attacker->leader_id == attacker->stolen->id) {
        /* The node would accept these as its leader's responses. */
        message->type = MESSAGE_PROBE;
        message->probe = (struct message_probe){0};
    }
}

/* --- Attacks ------------------------------------------------------------------------------------------------------ */

/* Makes the message look like one from a newly elected leader, so that it is accepted. */
static void pose_as_leader(const struct attacker *attacker, const struct attack_target *target, struct message *message)
{
    message->envelope.term = target->status.term + (target->status.leader != attacker->stolen->id);
    message->envelope.leading = true;
    if (message->type == MESSAGE_APPEND) {
        message->append.index = target->index;
        message->append.index_term = target->index_term;
        message->append.commit = target->index + 1;
    }
}

/* Simulates a Hello message in which member `by` lists ACCOMPLICE. Nodes accept a new node that a member lists, as long
 * as that member is not removed. */
static void name_accomplice(struct sim_node *node, uint64_t by)
{
    struct members members = {.n = 0};
    lapse_result result = members_add(&members, &(struct replica_member){ACCOMPLICE, "thief:1", REPLICA_VOTER}, NULL);
    CHECK(lapse_is_ok(result));
    (void)replica_record_reported_members(node->replica, by, UINT64_MAX - 1, &members);
}

/* --- Sending ------------------------------------------------------------------------------------------------------ */

static struct attack_target inspect_target(const struct attacker *attacker, const struct sim_node *node)
{
    uint64_t index;
    struct attack_target target = {.incarnation = replica_incarnation(node->replica),
                                   .boot_us = node_boot_us(node),
                                   .names = store_local_domains(replica_store(node->replica))->revision,
                                   .configuration = replica_configuration(node->replica, &index),
                                   .leader = attacker->leader,
                                   .index = attacker->index,
                                   .index_term = attacker->index_term,
                                   .write = attacker->write};
    replica_get_status(node->replica, &target.status);
    return target;
}

/* Returns a copy of a captured frame, unchanged or with some bits flipped, or NULL. */
static struct blob *draw_overheard(struct attacker *attacker)
{
    struct sim *sim = attacker->sim;
    struct blob *frame = attacker->overheard[sim_below(sim, OVERHEARD_MAX)];
    if (frame == NULL) {
        return NULL;
    }
    frame = blob_new(blob_slice(frame));
    for (uint64_t n = sim_below(sim, 4); n > 0; n--) {
        frame->data[sim_below(sim, frame->len)] ^= (uint8_t)(1u << sim_below(sim, 8));
    }
    return frame;
}

/* Delivers a frame. The node's response to the attacker is lost, as on a broken link. */
static void deliver_frame(struct sim_node *node, uint64_t from, struct slice frame)
{
    struct lapse_error error;
    lapse_result result = node_hear(node, from, frame, &error);
    sim_trace(node->sim, node->id, "attacked", from, result.code, replica_accepts_peer(node->replica, from));
    if (node->sim->trace && !lapse_is_ok(result)) {
        printf("             %s\n", error.message);
    }
}

static uint64_t draw_sender_id(struct attacker *attacker, struct sim_node *node)
{
    if (attacker->stolen == NULL) {
        return draw_outsider(attacker, node);
    }
    if (!sim_chance(attacker->sim, 50000)) {
        return attacker->stolen->id;
    }
    name_accomplice(node, attacker->stolen->id);
    return ACCOMPLICE;
}

/* Generates and delivers one frame. Runs on the node's loop. */
static void send_attack(struct sim_node *node, void *arg, uint64_t tag)
{
    struct attacker *attacker = arg;
    struct sim *sim = attacker->sim;
    struct attack_target target = inspect_target(attacker, node);
    struct blob *overheard = sim_chance(sim, 250000) ? draw_overheard(attacker) : NULL;
    struct message message;
    struct buf bytes, frame;
    (void)tag;
    uint64_t from = draw_sender_id(attacker, node);
    buf_init(&bytes, LIMIT_PEER_FRAME);
    buf_init(&frame, LIMIT_PEER_FRAME);
    if (overheard == NULL) {
        message = attack_draw(sim, &target, &bytes);
    }
    if (overheard != NULL && !lapse_is_ok(frame_decode(blob_slice(overheard), &message, NULL))) {
        deliver_frame(node, from, blob_slice(overheard));
    } else {
        if (attacker->role == ATTACK_STOLEN) {
            restrict_message(attacker, node, &target, &message);
        } else if (attacker->role == ATTACK_USURPER && sim_chance(sim, 500000)) {
            pose_as_leader(attacker, &target, &message);
        }
        lapse_result result = frame_encode(&message, &frame);
        CHECK(lapse_is_ok(result));
        sim_trace(sim, node->id, "attack", from, message.type, message.envelope.term);
        deliver_frame(node, from, buf_slice(&frame));
    }
    buf_free(&frame);
    buf_free(&bytes);
    blob_unref(overheard);
}

/* --- Life cycle --------------------------------------------------------------------------------------------------- */

static void check_expelled(struct attacker *attacker, const struct sim_node *node)
{
    uint64_t id = attacker->stolen->id;
    if (node->up && is_outsider(attacker, node, id) &&
        (replica_accepts_peer(node->replica, id) || replica_accepts_peer(node->replica, ACCOMPLICE))) {
        sim_fail(attacker->sim, "G2",
                 "node %llu still accepts frames from a removed member, or from a node that this member named",
                 (unsigned long long)node->id);
    }
}

/* Removes the stolen member from the cluster, and checks that nodes then reject it. */
static void remove_stolen_member(struct attacker *attacker)
{
    struct sim *sim = attacker->sim;
    struct sim_node *leader = nodes_leader(sim);
    attacker->healed_us = attacker->healed_us == 0 ? sim->now_us : attacker->healed_us;
    if (leader != NULL && lists_member(leader, attacker->stolen->id)) {
        lapse_result result = leader == attacker->stolen
                                  ? replica_transfer(leader->replica, 0, NULL)
                                  : replica_remove(leader->replica, attacker->stolen->id, NULL, NULL);
        sim_trace(sim, leader->id, "expel", attacker->stolen->id, result.code, 0);
        if (sim->now_us - attacker->healed_us > REMOVAL_US) {
            sim_fail(sim, "liveness", "a compromised member cannot be removed");
        }
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        check_expelled(attacker, sim->nodes[i]);
    }
}

static void on_attack_timer(void *arg, uint64_t tag)
{
    struct attacker *attacker = arg;
    struct sim *sim = attacker->sim;
    struct sim_node *leader = nodes_leader(sim), *node = sim->nodes[sim_below(sim, sim->n_nodes)];
    if (sim->healed && attacker->stolen != NULL) {
        remove_stolen_member(attacker);
    } else {
        (void)node_call(leader != NULL && sim_chance(sim, 300000) ? leader : node, send_attack, attacker, 0);
    }
    sim_after(sim, sim_around(sim, GAP_US), on_attack_timer, attacker, tag);
}

/* Kills a voter and takes over its identity. */
static void steal_identity(void *arg, uint64_t tag)
{
    struct attacker *attacker = arg;
    struct sim *sim = attacker->sim;
    attacker->stolen = sim->nodes[sim_below(sim, sim->n_voters)];
    attacker->stolen->lost = true;
    sim_trace(sim, attacker->stolen->id, "stolen", 0, 0, 0);
    node_end(attacker->stolen, NODE_KILLED);
    sim->has_diverged = attacker->role == ATTACK_USURPER;
    on_attack_timer(attacker, tag);
}

struct attacker *attacker_new(struct sim *sim)
{
    enum attack role = sim->profile->attack;
    if (role == ATTACK_NONE || (role != ATTACK_OUTSIDER && sim->n_voters < 3)) {
        return NULL;
    }
    struct attacker *attacker = mem_calloc(1, sizeof(*attacker));
    attacker->sim = sim;
    attacker->role = role;
    sim_after(sim, sim_between(sim, 0, 3 * SIM_SECOND), role == ATTACK_OUTSIDER ? on_attack_timer : steal_identity,
              attacker, 0);
    return attacker;
}

void attacker_free(struct attacker *attacker)
{
    if (attacker == NULL) {
        return;
    }
    for (uint32_t i = 0; i < OVERHEARD_MAX; i++) {
        blob_unref(attacker->overheard[i]);
    }
    free(attacker);
}
