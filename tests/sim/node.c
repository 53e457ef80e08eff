/* A node's loop and clocks, and the connections between its replica and the simulated world. */
#include "tests/sim/node.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "raft/peers/message.h"
#include "tests/next/next.h"
#include "tests/sim/attacker.h"
#include "tests/sim/chaos.h"
#include "tests/sim/network.h"
#include "tests/sim/oracle/oracle.h"
#include "tests/sim/virtual_disk.h"

/* Segments are small, so that logs rotate often. */
#define SEGMENT_BYTES (32u * 1024)
/* Maximum delay of a loop's wake-up. */
#define LOOP_DELAY_US 60
/* Timeout for a hanging disk. It is longer than the slowest job (FAULT_DISK_SLOW), but shorter than many faults. */
#define DISK_HANGS_MS 500

struct input {
    struct input_spec spec;
    struct input *next;
};

/* --- Clocks ------------------------------------------------------------------------------------------------------- */

int64_t node_boot_us(const struct sim_node *node)
{
    int64_t elapsed = node->sim->now_us - node->boot_origin_us;
    return node->boot_base_us + elapsed + elapsed * node->drift_ppm / 1000000;
}

int64_t node_wall_ms(const struct sim_node *node)
{
    return SIM_EPOCH_WALL_MS + node->sim->now_us / 1000 + node->wall_offset_ms;
}

void node_step_wall(struct sim_node *node, int64_t by_ms)
{
    node->wall_offset_ms += by_ms;
    sim_trace(node->sim, node->id, "wall-step", (uint64_t)by_ms, 0, 0);
}

static void machine_boot(struct sim_node *node)
{
    node->boot_origin_us = node->sim->now_us;
    node->has_clock = false;
    /* Start with a short uptime if the wall clock is wrong, because nodes distrust an unset clock for the first minute
     * after boot. */
    node->boot_base_us = node->wall_is_wrong ? SIM_SECOND : sim_between(node->sim, SIM_SECOND, 1000 * SIM_SECOND);
}

void node_lose_wall(struct sim_node *node, int64_t error_ms)
{
    node->wall_offset_ms = error_ms;
    node->wall_is_wrong = true;
    machine_boot(node);
    sim_trace(node->sim, node->id, "wall-lost", (uint64_t)error_ms, 0, 0);
}

void node_set_wall(struct sim_node *node)
{
    node->wall_offset_ms = sim_between(node->sim, -node->sim->profile->wall_skew_ms, node->sim->profile->wall_skew_ms);
    node->wall_is_wrong = false;
    sim_trace(node->sim, node->id, "wall-set", (uint64_t)node->wall_offset_ms, 0, 0);
}

static void on_clock(void *arg, struct replica_time *now)
{
    struct sim_node *node = arg;
    now->boot_us = node_boot_us(node);
    now->wall_ms = node_wall_ms(node);
    now->wall_is_set = !node->wall_is_wrong || node->sim->broken == BREAK_UNSET_CLOCK;
    now->boot_offset_us = 0;
}

/* --- The loop ----------------------------------------------------------------------------------------------------- */

static void run_loop(void *arg, uint64_t tag);

static void wake_at(struct sim_node *node, int64_t at_us)
{
    if (node->wake_at_us <= at_us) {
        return;
    }
    node->wake_at_us = at_us;
    node->wake_tag++;
    events_add(&node->sim->events, (struct event){.at_us = at_us, .run = run_loop, .arg = node, .tag = node->wake_tag});
}

static void wake_soon(struct sim_node *node)
{
    wake_at(node, node->sim->now_us + 1 + (int64_t)sim_below(node->sim, LOOP_DELAY_US));
}

static void wake_when_due(struct sim_node *node)
{
    int64_t due_us = replica_next_due_us(node->replica);
    if (due_us == INT64_MAX) {
        return;
    }
    int64_t left = due_us == INT64_MIN ? 0 : due_us - node_boot_us(node);
    if (left <= 0) {
        wake_soon(node);
    } else {
        wake_at(node, node->sim->now_us + left - left * node->drift_ppm / 1000000 + 1 +
                          (int64_t)sim_below(node->sim, LOOP_DELAY_US));
    }
}

void node_input(struct sim_node *node, struct input_spec spec)
{
    struct input *input = mem_calloc(1, sizeof(*input));
    input->spec = spec;
    *node->inbox_tail = input;
    node->inbox_tail = &input->next;
    if (!node->paused) {
        wake_soon(node);
    }
}

static void input_free(struct input *input)
{
    blob_unref(input->spec.frame);
    free(input);
}

/* Gives the node the member list that each connected peer would send in its Hello message. The node needs it to accept
 * frames from a member that it does not know yet. */
static void receive_members(struct sim_node *node)
{
    for (uint32_t i = 0; i < node->sim->n_nodes; i++) {
        const struct sim_node *peer = node->sim->nodes[i];
        struct members members;
        uint64_t index;
        if (peer == node || !peer->up || !network_is_up(node->sim->network, i, node->place) ||
            !replica_accepts_peer(node->replica, peer->id)) {
            continue;
        }
        struct slice configuration = replica_configuration(peer->replica, &index);
        if (lapse_is_ok(members_decode(configuration, &members, NULL))) {
            (void)replica_record_reported_members(node->replica, peer->id, index, &members);
        }
    }
}

/* Gives a new node the cluster's initial members, as its settings would. */
static void join_cluster(struct sim_node *node)
{
    const struct replica_member *known;
    struct members members = {.n = 0};
    for (uint32_t i = 0; i < node->sim->n_voters && replica_members(node->replica, &known) == 0; i++) {
        lapse_result result =
            members_add(&members, &(struct replica_member){i + 1, node_address(i), REPLICA_SPARE}, NULL);
        CHECK(lapse_is_ok(result));
    }
    replica_join(node->replica, &members);
}

lapse_result node_hear(struct sim_node *node, uint64_t from, struct slice frame, struct lapse_error *error)
{
    sim_trace(node->sim, node->id, "frame", from, frame.len, sim_hash_bytes(1, frame));
    return replica_receive(node->replica, from, frame, error);
}

static void process_input(struct sim_node *node, struct input *input)
{
    struct input_spec *spec = &input->spec;
    if (spec->frame != NULL) {
        struct lapse_error error;
        if (!replica_accepts_peer(node->replica, spec->from)) {
            receive_members(node);
        }
        attacker_overhears(node->sim->attacker, node, spec->from, blob_slice(spec->frame));
        if (node_hear(node, spec->from, blob_slice(spec->frame), &error).code == LAPSE_INVALID_ARGUMENT) {
            sim_fail(node->sim, "liveness", "node %llu rejects a frame from node %llu: %s",
                     (unsigned long long)node->id, (unsigned long long)spec->from, error.message);
        }
    } else if (spec->job != NULL) {
        sim_trace(node->sim, node->id, "stored", spec->job->type, spec->job->index, spec->job->result.code);
        (void)log_position_advance(&node->position, spec->job);
        if (spec->job->type == STORAGE_VOTE && lapse_is_ok(spec->job->result)) {
            node->vote_term = spec->job->term;
            node->voted_for = spec->job->voted_for;
        }
        replica_storage_done(node->replica, spec->job);
    } else {
        spec->call(node, spec->arg, spec->tag);
    }
}

static void exit_after_failure(void *arg, uint64_t tag)
{
    struct sim_node *node = arg;
    if (node->incarnation == tag) {
        node_end(node, NODE_KILLED);
    }
}

static void restart_after_failure(void *arg, uint64_t tag)
{
    struct sim_node *node = arg;
    if (!node->up && node->incarnation == tag + 1) {
        node_start(node);
    }
}

static void stop_failed(struct sim_node *node)
{
    sim_after(node->sim, sim_between(node->sim, 10, 5000), exit_after_failure, node, node->incarnation);
    sim_after(node->sim, sim_between(node->sim, 20 * SIM_MILLISECOND, 600 * SIM_MILLISECOND), restart_after_failure,
              node, node->incarnation);
}

/* Interval at which a node saves cluster time. It is not saved at each iteration, so that a killed process leaves an
 * older state, as a real process does. */
#define SAVE_CLOCK_US (100 * SIM_MILLISECOND)

static void save_clock(struct sim_node *node)
{
    if (node->sim->now_us - node->clock_saved_us < SAVE_CLOCK_US) {
        return;
    }
    node->clock_saved_us = node->sim->now_us;
    struct clock_memory now;
    if (replica_get_clock(node->replica, &now)) {
        node->clock = now;
        node->has_clock = true;
    }
}

static void run_loop(void *arg, uint64_t tag)
{
    struct sim_node *node = arg;
    if (tag != node->wake_tag) {
        return;
    }
    node->wake_at_us = INT64_MAX;
    if (!node->up || node->paused || node->fatal) {
        return;
    }
    next_level_known = node->level;
    while (node->inbox != NULL && !node->fatal) {
        struct input *input = node->inbox;
        node->inbox = input->next;
        if (node->inbox == NULL) {
            node->inbox_tail = &node->inbox;
        }
        process_input(node, input);
        input_free(input);
    }
    if (!node->fatal && replica_next_due_us(node->replica) <= node_boot_us(node)) {
        replica_tick(node->replica);
    }
    if (!node->fatal) {
        replica_flush(node->replica);
        save_clock(node);
    }
    if (node->queues[STORAGE_QUEUE_LOG].failed && !node->fatal) {
        sim_fail(node->sim, "G1", "node %llu keeps running after its log reported an error",
                 (unsigned long long)node->id);
    }
    if (node->fatal) {
        stop_failed(node);
    } else {
        wake_when_due(node);
    }
}

void node_receive(struct sim_node *node, uint64_t from, struct blob *frame)
{
    if (node->up && !node->fatal) {
        node_input(node, (struct input_spec){.from = from, .frame = blob_ref(frame)});
    }
}

bool node_call(struct sim_node *node, node_call_cb call, void *arg, uint64_t tag)
{
    if (!node->up || node->fatal) {
        return false;
    }
    node_input(node, (struct input_spec){.call = call, .arg = arg, .tag = tag});
    return true;
}

uint32_t nodes_election_timeout_ms(const struct sim *sim)
{
    return sim->distance_us != 0 ? (uint32_t)(20 * sim->distance_us / SIM_MILLISECOND)
                                 : sim->profile->election_timeout_ms;
}

static void process_peer_gone(struct sim_node *node, void *arg, uint64_t id)
{
    (void)arg;
    sim_trace(node->sim, node->id, "peer-gone", id, 0, 0);
    replica_peer_gone(node->replica, id);
}

void node_handle_gone(struct sim_node *node, uint64_t id)
{
    (void)node_call(node, process_peer_gone, NULL, id);
}

void node_pause(struct sim_node *node)
{
    node->paused = true;
    node->paused_us = node->sim->now_us;
    sim_trace(node->sim, node->id, "pause", 0, 0, 0);
}

void node_resume(struct sim_node *node)
{
    if (node->paused) {
        node->paused = false;
        node->sim->longest_pause_us = max_i64(node->sim->longest_pause_us, node->sim->now_us - node->paused_us);
        sim_trace(node->sim, node->id, "resume", 0, 0, 0);
        wake_soon(node);
    }
}

/* --- Callbacks of the replica ------------------------------------------------------------------------------------- */

static void on_storage(void *arg, struct storage_job *job)
{
    disk_queue_submit(arg, job);
}

static void on_send(void *arg, uint64_t to, struct slice frame)
{
    struct sim_node *node = arg;
    if (node->fatal) {
        sim_fail(node->sim, "G1", "node %llu sends a frame after it has stopped", (unsigned long long)node->id);
    }
    struct message message;
    struct lapse_error error;
    if (!lapse_is_ok(frame_decode(frame, &message, &error))) {
        /* The other nodes reject such frames, which has the same effect as a stop of this node. */
        sim_fail(node->sim, STOP_FAILURE, "node %llu sends an invalid frame: %s", (unsigned long long)node->id,
                 error.message);
        return;
    }
    /* A crash rarely exposes a vote that was used before it was durable, so check the rule itself. */
    const bool grants_vote = message.type == MESSAGE_VOTE && message.vote.granted && !message.vote.pre_vote;
    if ((grants_vote || message.envelope.leading) && node->vote_term <= message.envelope.term &&
        (node->vote_term < message.envelope.term || node->voted_for != (grants_vote ? to : node->id))) {
        sim_fail(node->sim, "G2", "node %llu relies on its vote in term %llu before that vote is durable",
                 (unsigned long long)node->id, (unsigned long long)message.envelope.term);
    }
    CHECK(to >= 1);
    if (to <= node->sim->n_nodes && to != node->id) {
        network_send(node->sim->network, node->place, (uint32_t)(to - 1), frame);
    }
}

/* Implements --break chain: this node's chain omits the event, or its hash differs in one bit. `head` points into the
 * store. */
static void break_chain(struct sim_node *node, const struct chain_head *head)
{
    struct chain_head *broken = (struct chain_head *)(uintptr_t)head;
    if (sim_chance(node->sim, 500000)) {
        *broken = node->head;
    } else {
        broken->hash[sim_below(node->sim, CHAIN_HASH_BYTES)] ^= 1;
    }
}

static void on_event(void *arg, const struct store_event *event)
{
    struct sim_node *node = arg;
    oracle_event(node->sim->oracle, node->place, store_epoch(replica_store(node->replica)), event);
    if (node->sim->broken == BREAK_CHAIN && node->place == 0 && sim_chance(node->sim, 1000)) {
        break_chain(node, event->head);
    }
    node->head = *event->head;
}

static void on_applied(void *arg, uint64_t index, const struct command *command, const struct store_outcome *outcome)
{
    struct sim_node *node = arg;
    const struct store *store = replica_store(node->replica);
    if (attacker_forged(command)) {
        sim_fail(node->sim, "G2", "node %llu applies a command that no client submitted", (unsigned long long)node->id);
    }
    oracle_applied(node->sim->oracle, node->place, index, command, outcome, store);
    sim_trace(node->sim, node->id, "applied", index, command->type, store_digest(store).words[0]);
}

static void on_store_replaced(void *arg)
{
    struct sim_node *node = arg;
    const struct store *store = replica_store(node->replica);
    struct replica_status status;
    replica_get_status(node->replica, &status);
    sim_trace(node->sim, node->id, "store-replaced", status.applied_index, store_revision(store), 0);
    oracle_store_replaced(node->sim->oracle, node->place, status.applied_index, store);
    chaos_trigger(node);
}

static void on_leadership(void *arg, enum replica_state state, uint64_t leader, uint64_t term)
{
    struct sim_node *node = arg;
    sim_trace(node->sim, node->id, "leadership", state, leader, term);
    /* A transfer to a preferred node happens without a fault, and delays callers as an election does. */
    struct sim *sim = node->sim;
    if (sim->now_us > sim->quiet_at_us - SIM_SECOND && store_preference(replica_store(node->replica)).n_nodes > 0) {
        sim->quiet_at_us = sim->now_us + SIM_SECOND + 10 * sim->distance_us;
    }
    oracle_leadership(node->sim->oracle, node->place, state, term);
    if (state != REPLICA_FOLLOWER) {
        chaos_trigger(node);
    }
}

static void on_members(void *arg, const struct replica_member *members, uint32_t n)
{
    struct sim_node *node = arg;
    uint64_t all = 0, voters = 0; /* Each decimal digit is an ID. */
    for (uint32_t i = 0; i < n; i++) {
        all = all * 10 + members[i].id;
        voters = members[i].role == REPLICA_VOTER ? voters * 10 + members[i].id : voters;
    }
    sim_trace(node->sim, node->id, "configuration", all, voters, 0);
    if (replica_is_ready(node->replica)) {
        node->sim->member_changes++;
        /* Changes of the members are rarer than elections, so they get more chances of a fault. */
        for (int i = 0; i < 3; i++) {
            chaos_trigger(node);
        }
    }
}

static void on_fatal(void *arg, const struct lapse_error *error)
{
    struct sim_node *node = arg;
    node->fatal = true;
    sim_trace(node->sim, node->id, "fatal", error->code, 0, 0);
    if (node->sim->trace) {
        printf("             %s\n", error->message);
    }
    if (!node->queues[STORAGE_QUEUE_LOG].failed && !node->queues[STORAGE_QUEUE_SNAPSHOT].failed) {
        sim_fail(node->sim, STOP_FAILURE, "node %llu stopped although its disk works: %s", (unsigned long long)node->id,
                 error->message);
    }
}

static void on_warning(void *arg, const struct lapse_error *error)
{
    struct sim_node *node = arg;
    sim_trace(node->sim, node->id, "warning", error->code, 0, 0);
    if (node->sim->trace) {
        printf("             %s\n", error->message);
    }
}

/* --- Starting and stopping ---------------------------------------------------------------------------------------- */

static const struct replica_io replica_io = {.clock = on_clock, .storage = on_storage, .send = on_send};
static const struct replica_observer replica_observer = {.on_event = on_event,
                                                         .on_applied = on_applied,
                                                         .on_store_replaced = on_store_replaced,
                                                         .on_leadership = on_leadership,
                                                         .on_members = on_members,
                                                         .on_fatal = on_fatal,
                                                         .on_warning = on_warning};

static void process_new(struct sim_node *node)
{
    struct sim *sim = node->sim;
    struct replica_options options = {.node_id = node->id,
                                      .election_timeout_ms = nodes_election_timeout_ms(sim),
                                      .heartbeat_ms = sim->profile->heartbeat_ms,
                                      .waiting_max = sim->profile->waiting_max,
                                      .snapshot_entries = sim->profile->snapshot_entries,
                                      .trailing_entries = sim->profile->trailing_entries,
                                      /* Two of every three nodes keep few entries in memory, so they must read from
                                       * disk for lagging followers. */
                                      .loaded_bytes = (uint64_t[]){0, 1, 2000}[node->id % 3],
                                      .disk_hangs_ms = DISK_HANGS_MS,
                                      .seed = prng_next(&sim->prng),
                                      .clock = node->has_clock ? &node->clock : NULL};
    node->replica = replica_new(&options, &replica_io, &replica_observer, node);
    node->incarnation++;
    node->vote_term = 0;
    node->up = true;
    node->fatal = false;
    node->paused = false;
    node->wake_at_us = INT64_MAX;
    disk_queues_init(node);
}

static void start_again(void *arg, uint64_t tag);

/* Handles a failure to open the log. It is acceptable only if the disk is corrupt or currently faulty. With a faulty
 * disk, the process is restarted later. */
static void cannot_open(struct sim_node *node, const struct lapse_error *error)
{
    struct sim *sim = node->sim;
    sim_trace(sim, node->id, "cannot-open", error->code, 0, 0);
    if (node->rotten && error->code == LAPSE_DATA_LOSS) {
        node->lost = true;
    } else if (node->disk_faulty && (error->code == LAPSE_UNAVAILABLE || error->code == LAPSE_RESOURCE_EXHAUSTED)) {
        sim_after(sim, 100 * SIM_MILLISECOND, start_again, node, node->incarnation);
    } else {
        sim_fail(sim, STOP_FAILURE, "node %llu cannot open its log although the log is undamaged: %s",
                 (unsigned long long)node->id, error->message);
    }
}

static void start_again(void *arg, uint64_t tag)
{
    struct sim_node *node = arg;
    if (!node->up && node->incarnation == tag) {
        node_start(node);
    }
}

/* Checks that a node with an intact disk is never considered rolled back (raft/peers/directory_ids.h). */
static void check_position(struct sim_node *node, const struct log_state *state)
{
    struct sim *sim = node->sim;
    struct log_position found = log_position_found(state), told = node->position;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        const struct sim_node *other = sim->nodes[i];
        struct log_position acknowledged;
        if (other->up && replica_acknowledged(other->replica, node->id, &acknowledged) &&
            log_position_is_behind(told, acknowledged))
            told = acknowledged;
    }
    if (log_position_is_behind(found, told))
        sim_fail(sim, "G1", "node %llu had reached entry %llu of term %llu, but recovered only entry %llu of term %llu",
                 (unsigned long long)node->id, (unsigned long long)told.index, (unsigned long long)told.term,
                 (unsigned long long)found.index, (unsigned long long)found.term);
    node->position = found;
}

/* Set by --break level. */
static bool admits_all_levels;

lapse_result __real_level_admits(uint32_t level, struct slice command, struct lapse_error *error);
lapse_result __wrap_level_admits(uint32_t level, struct slice command, struct lapse_error *error);
lapse_result __wrap_level_admits(uint32_t level, struct slice command, struct lapse_error *error)
{
    return admits_all_levels ? lapse_ok() : __real_level_admits(level, command, error);
}

uint32_t nodes_new_level(const struct sim *sim)
{
    return THIS_LEVEL + sim->profile->upgrades;
}

/* Chooses the release for a process start. A node may upgrade and downgrade until the feature level is raised. */
static uint32_t draw_level(struct sim *sim)
{
    if (!sim->profile->upgrades) {
        return THIS_LEVEL;
    }
    return sim->raises_level || sim_chance(sim, 600000) ? nodes_new_level(sim) : THIS_LEVEL;
}

void node_start(struct sim_node *node)
{
    struct sim *sim = node->sim;
    CHECK(!node->up);
    if (node->lost || node->stays_down) {
        return;
    }
    next_level_known = node->level = draw_level(sim);
    struct log_options options = {.segment_bytes =
                                      sim->profile->segment_bytes != 0 ? sim->profile->segment_bytes : SEGMENT_BYTES};
    struct log_state state = {0};
    struct lapse_error error = {0};
    if (!lapse_is_ok(log_open(node->disk, &options, &node->log, &state, &error))) {
        cannot_open(node, &error);
        return;
    }
    sim_trace(sim, node->id, "start", state.term, state.first_index, state.n_entries);
    check_position(node, &state);
    process_new(node);
    uint64_t applied = state.has_snapshot ? state.snapshot.index : 0;
    oracle_node_starts(sim->oracle, node->place, applied, state.store);
    if (!lapse_is_ok(replica_start(node->replica, &state, &error))) {
        sim_fail(sim, STOP_FAILURE, "node %llu cannot start: %s", (unsigned long long)node->id, error.message);
    }
    log_state_free(&state);
    join_cluster(node);
    wake_soon(node);
}

static void inbox_drop(struct sim_node *node)
{
    while (node->inbox != NULL) {
        struct input *input = node->inbox;
        node->inbox = input->next;
        disk_queue_job_free(input->spec.job);
        input_free(input);
    }
    node->inbox_tail = &node->inbox;
}

void node_count(struct sim_node *node)
{
    struct replica_status status;
    if (node->up) {
        replica_get_status(node->replica, &status);
        node->sim->early_elections += status.hints.begun;
        node->sim->wrong_hints += status.hints.wrong;
    }
}

void node_end(struct sim_node *node, enum node_end how)
{
    struct sim *sim = node->sim;
    if (!node->up) {
        return;
    }
    sim_trace(sim, node->id, how == NODE_KILLED ? "killed" : "power-lost", 0, 0, 0);
    node_count(node);
    node->ending = true;
    next_level_known = node->level;
    disk_queues_end(node);
    inbox_drop(node);
    replica_free(node->replica);
    log_close(node->log);
    node->replica = NULL;
    node->log = NULL;
    node->ending = false;
    node->up = false;
    node->incarnation++;
    oracle_node_ends(sim->oracle, node->place);
    if (how == NODE_POWER_LOST) {
        virtual_disk_crash(node->disk, &sim->prng);
        machine_boot(node);
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        if (i != node->place) {
            network_break(sim->network, i, node->place);
        }
        /* The kernel of a killed process still sends its buffered frames, but a machine without power may not. */
        if (i != node->place && how == NODE_POWER_LOST && sim_chance(sim, 500000)) {
            network_break(sim->network, node->place, i);
        }
        if (i != node->place && how == NODE_KILLED) {
            network_tell_gone(sim->network, node->place, i);
        }
    }
}

static void format_disk(struct sim_node *node, const struct log_entry entries[2])
{
    struct log_identity identity = {.cluster = "sim-01", .node_id = node->id};
    struct lapse_error error = {0};
    bool votes = node->place < node->sim->n_voters;
    lapse_result result = log_format(node->disk, &identity, votes ? entries : NULL, votes ? 2 : 0, &error);
    CHECK(lapse_is_ok(result));
}

static struct sim_node *node_new(struct sim *sim, uint32_t place)
{
    struct sim_node *node = mem_calloc(1, sizeof(*node));
    node->sim = sim;
    node->place = place;
    node->id = place + 1;
    node->disk = virtual_disk_new();
    int64_t drift_ppm = sim->broken == BREAK_EXPIRY ? 500000 : sim->profile->drift_ppm;
    node->drift_ppm = (int32_t)sim_between(sim, -drift_ppm, drift_ppm);
    node->wall_offset_ms = sim_between(sim, -sim->profile->wall_skew_ms, sim->profile->wall_skew_ms);
    node->disk_slowness = 1;
    node->inbox_tail = &node->inbox;
    node->wake_at_us = INT64_MAX;
    machine_boot(node);
    return node;
}

const char *node_address(uint32_t place)
{
    static const char *const addresses[SIM_NODES_MAX] = {"n1:1", "n2:1", "n3:1", "n4:1", "n5:1"};
    return addresses[place];
}

void nodes_new(struct sim *sim)
{
    struct replica_member members[SIM_NODES_MAX];
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        sim->nodes[i] = node_new(sim, i);
        members[i] = (struct replica_member){.id = i + 1, .address = node_address(i), .role = REPLICA_VOTER};
    }
    struct log_entry entries[2] = {{0}};
    struct lapse_error error = {0};
    next_level_known = THIS_LEVEL;
    admits_all_levels = sim->broken == BREAK_LEVEL;
    break_logins(sim->broken);
    break_peers(sim->broken);
    break_tasks(sim->broken);
    lapse_result result = replica_bootstrap(members, sim->n_voters, "sim-01", "spiffe://sim.test/user/operator",
                                            slice_of(NULL, 0), slice_of(NULL, 0), entries, &error);
    CHECK(lapse_is_ok(result));
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        format_disk(sim->nodes[i], entries);
    }
    blob_unref(entries[0].data);
    blob_unref(entries[1].data);
}

void nodes_free(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        node_end(sim->nodes[i], NODE_KILLED);
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        struct sim_node *node = sim->nodes[i];
        node->disk->ops->destroy(node->disk);
        free(node);
        sim->nodes[i] = NULL;
    }
}

struct sim_node *nodes_leader(struct sim *sim)
{
    struct sim_node *leader = NULL;
    uint64_t term = 0;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        struct replica_status status;
        if (!sim->nodes[i]->up) {
            continue;
        }
        replica_get_status(sim->nodes[i]->replica, &status);
        if (status.state == REPLICA_LEADER && status.term > term) {
            leader = sim->nodes[i];
            term = status.term;
        }
    }
    return leader;
}

bool node_votes(const struct sim_node *node)
{
    if (node->sim->profile->weights[FAULT_MEMBERS] == 0) {
        return !node->lost;
    }
    const struct replica_member *members;
    const struct sim_node *leader = nodes_leader(node->sim);
    uint32_t n = leader == NULL ? 0 : replica_members(leader->replica, &members);
    for (uint32_t i = 0; i < n; i++) {
        if (members[i].id == node->id) {
            return members[i].role == REPLICA_VOTER;
        }
    }
    return false;
}
