/* Starts, steps and frees libraft. Only the consensus*.c files call libraft (consensus_internal.h).
 *
 *   validated input -> event -> raft_step -> effects:  1 vote   2 entries   3 messages   4 configuration
 *
 * docs/internals/libraft.md describes memory ownership. libraft owns messages, and the addresses in them, until the
 * next step. libraft tracks only the terms of entries and never reads their payloads. Each entry's `batch` is therefore
 * a one-byte placeholder, and the payloads stay in the in-memory log (tail.h). */
#include "raft/consensus/consensus.h"

#include <stdlib.h>

#include "base/check.h"
#include "raft/consensus/consensus_check.h"
#include "raft/consensus/consensus_internal.h"

/* Interval at which libraft reports again that a follower needs a snapshot. It does not limit the duration of a
 * transfer, because a running transfer (raft/replica/transfer.h) ignores these reports and has its own stall timeout. A
 * transfer that could not start, because another transfer was running or the follower was busy, starts with the next
 * report. */
#define INSTALL_SNAPSHOT_TIMEOUT_MS 2000u
/* Timeout of one catch-up round, which may include a snapshot. Catch-up is aborted if the new member is unresponsive
 * for longer. */
#define CATCH_UP_ROUND_MS (60u * 1000)
#define CATCH_UP_ROUNDS 50u
/* libraft's limit on the entries in flight, set so high that it has no effect. libraft counts only entries, whereas
 * raft/replica/sender.c limits the bytes in flight. */
#define INFLIGHT_ENTRIES_MAX (1u << 20)
/* Number of pauses that can extend one election timeout. A leader that pauses continually needs two, to send heartbeats
 * and to read the responses. Without a limit, such a leader would never step down if it receives nothing. */
#define PAUSE_EXTENSIONS_MAX 3
/* The ID of this node in libraft while it ignores configurations. No member has it, because node IDs have 63 bits. */
#define NONMEMBER_ID UINT64_MAX

struct consensus *consensus_new(const struct consensus_options *options, const struct consensus_effects *effects,
                                void *arg)
{
    struct consensus *core = mem_calloc(1, sizeof *core);
    *core = (struct consensus){.options = *options, .effects = effects, .arg = arg, .election.durable_ms = INT64_MIN};
    tail_init(&core->tail, 1);
    int rv = raft_init(&core->raft, NULL, NULL, options->node_id, "self");
    CHECK(rv == 0);
    /* libraft: the default tracer formats every line even when it prints nothing. */
    core->raft.tracer = NULL;
    raft_seed(&core->raft, (unsigned)(options->seed ^ options->seed >> 32));
    raft_set_election_timeout(&core->raft, options->election_timeout_ms);
    raft_set_heartbeat_timeout(&core->raft, options->heartbeat_ms);
    raft_set_install_snapshot_timeout(&core->raft, INSTALL_SNAPSHOT_TIMEOUT_MS);
    raft_set_pre_vote(&core->raft, true);
    raft_set_max_inflight_entries(&core->raft, INFLIGHT_ENTRIES_MAX);
    raft_set_max_catch_up_rounds(&core->raft, CATCH_UP_ROUNDS);
    raft_set_max_catch_up_round_duration(&core->raft, CATCH_UP_ROUND_MS);
    consensus_early_init(core);
    consensus_detector_init(core);
    return core;
}

void consensus_free(struct consensus *core)
{
    if (core == NULL)
        return;
    raft_close(&core->raft, NULL);
    tail_free(&core->tail);
    free(core);
}

/* --- State queries ------------------------------------------------------------------------------------------------ */

enum replica_state consensus_state(const struct consensus *core)
{
    unsigned short state = core->raft.state;
    return state == RAFT_LEADER ? REPLICA_LEADER : state == RAFT_CANDIDATE ? REPLICA_CANDIDATE : REPLICA_FOLLOWER;
}

uint64_t consensus_term(const struct consensus *core)
{
    return core->raft.current_term;
}

uint64_t consensus_leader(const struct consensus *core)
{
    if (core->raft.state == RAFT_LEADER)
        return core->options.node_id;
    return core->raft.state == RAFT_FOLLOWER ? core->raft.follower_state.current_leader.id : 0;
}

void consensus_forget_leader(struct consensus *core)
{
    CHECK(core->raft.state == RAFT_FOLLOWER);
    raft_free(core->raft.follower_state.current_leader.address);
    core->raft.follower_state.current_leader.address = NULL;
    core->raft.follower_state.current_leader.id = 0;
}

uint64_t consensus_voted_for(const struct consensus *core)
{
    return core->raft.voted_for;
}

uint64_t consensus_commit(const struct consensus *core)
{
    return core->commit;
}

uint64_t consensus_stored(const struct consensus *core)
{
    return core->raft.last_stored;
}

bool consensus_installing(const struct consensus *core)
{
    return core->raft.snapshot.installing;
}

bool consensus_change_pending(const struct consensus *core)
{
    return core->raft.configuration_uncommitted_index != 0 ||
           (core->raft.state == RAFT_LEADER && core->raft.leader_state.promotee_id != 0);
}

bool consensus_can_submit(const struct consensus *core)
{
    return core->raft.state == RAFT_LEADER && core->raft.leader_state.transferee == 0;
}

uint64_t consensus_match(const struct consensus *core, uint64_t id)
{
    raft_index match;
    return raft_match_index(&core->raft, id, &match) == 0 ? match : 0;
}

const struct consensus_tail *consensus_tail(const struct consensus *core)
{
    return &core->tail;
}

const struct members *consensus_members(const struct consensus *core)
{
    return &core->members;
}

bool consensus_is_member(const struct consensus *core, uint64_t id)
{
    const struct raft_configuration *committed = &core->raft.configuration_committed;
    for (unsigned i = 0; i < committed->n && core->raft.id != NONMEMBER_ID; i++)
        if (committed->servers[i].id == id)
            return true;
    return members_find(&core->members, id) != NULL;
}

bool consensus_is_sole_voter(const struct members *members, uint64_t id)
{
    uint64_t voters[LIMIT_PEERS];
    return members_voters(members, voters) == 1 && voters[0] == id;
}

/* --- Steps and their effects -------------------------------------------------------------------------------------- */

static lapse_result consensus_fail_internal(struct consensus *core, const char *what, int rv, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_INTERNAL, "consensus failed on %s at term %llu, index %llu: %s (%d)", what,
                      (unsigned long long)consensus_term(core), (unsigned long long)tail_last(&core->tail),
                      raft_strerror(rv), rv);
}

/* Appends the entries that a libraft step wants persisted to the in-memory log, replacing any conflicting suffix. */
static void persist_entries(struct consensus *core, const struct raft_update *update)
{
    bool barrier = update->entries.batch == &core->raft.barrier;
    tail_truncate(&core->tail, update->entries.index);
    CHECK(update->entries.index == tail_last(&core->tail) + 1);
    for (unsigned i = 0; i < update->entries.n; i++) {
        struct log_entry entry = {.term = core->raft.barrier.term, .type = RAFT_BARRIER};
        if (!barrier) {
            size_t at = (size_t)(update->entries.batch - core->step_entries) + i;
            entry = core->step_content[at];
            core->step_content[at].data = NULL;
        }
        tail_append(&core->tail, entry);
    }
    if (barrier)
        raft_free(core->raft.barrier.batch);
    core->effects->persist(core->arg, update->entries.index);
}

/* libraft: responds to every APPEND without entries, including the announcement of each commit. Returns true for such a
 * response that only repeats a recent acknowledgement. The leader does not need it, because this node responds to the
 * next entries or the next heartbeat. */
static bool is_redundant_response(const struct consensus *core, const struct raft_message *message)
{
    const struct raft_append_entries_result *result = &message->append_entries_result;
    return core->is_announcement && message->type == RAFT_APPEND_ENTRIES_RESULT && result->rejected == 0 &&
           result->term == core->acked_term && result->last_log_index == core->acked_index &&
           (int64_t)core->raft.now - core->responded_ms < 2 * (int64_t)core->options.heartbeat_ms;
}

static void send_message(struct consensus *core, const struct raft_message *from)
{
    struct message message;
    if (from->type == RAFT_APPEND_ENTRIES) {
        const struct raft_append_entries *append = &from->append_entries;
        core->effects->replicate(core->arg, from->server_id, append->prev_log_index, append->prev_log_term,
                                 append->prev_log_index + append->n_entries);
    } else if (from->type == RAFT_INSTALL_SNAPSHOT)
        core->effects->snapshot(core->arg, from->server_id);
    else if (!is_redundant_response(core, from)) {
        consensus_translate(from, &message);
        core->effects->send(core->arg, from->server_id, &message);
        if (message.type == MESSAGE_VOTE && message.vote.pre_vote && message.vote.granted)
            consensus_early_restart_delay(core, from->server_id, message.vote.term);
        if (message.type == MESSAGE_VOTE && message.vote.pre_vote && !message.vote.granted)
            consensus_early_skip_delay(core, from->server_id);
        if (message.type == MESSAGE_VOTE_REQUEST && message.vote_request.pre_vote) {
            core->early.pre_vote_ms = (int64_t)core->raft.now;
            core->election.has_yielded = false;
        }
        if (message.type == MESSAGE_APPEND_RESULT) {
            core->responded_ms = (int64_t)core->raft.now;
            core->acked_index = message.append_result.index;
            core->acked_term = message.append_result.rejected == 0 ? core->raft.current_term : 0;
        }
    }
}

static void refresh_members(struct consensus *core, bool changed)
{
    struct raft *raft = &core->raft;
    if (raft->id == NONMEMBER_ID)
        return;
    if (!changed && core->members_committed_index == raft->configuration_committed_index &&
        core->members_uncommitted_index == raft->configuration_uncommitted_index)
        return;
    core->members_committed_index = raft->configuration_committed_index;
    core->members_uncommitted_index = raft->configuration_uncommitted_index;
    core->members = (struct members){.n = 0};
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        const struct raft_server *server = &raft->configuration.servers[i];
        struct replica_member member = {server->id, server->address, (unsigned)server->role};
        lapse_result result = members_add(&core->members, &member, NULL);
        CHECK(lapse_is_ok(result));
    }
    core->effects->members(core->arg);
}

void consensus_ignore_configurations(struct consensus *core)
{
    core->raft.id = NONMEMBER_ID;
}

void consensus_adopt_configuration(struct consensus *core)
{
    if (core->raft.id != NONMEMBER_ID)
        return;
    core->raft.id = core->options.node_id;
    refresh_members(core, true);
}

/* Runs one step and carries out its update. Returns libraft's code, because some errors are expected. */
static int consensus_step(struct consensus *core, int64_t now_ms, struct raft_event *event, struct raft_update *update)
{
    *update = (struct raft_update){0};
    event->time = (raft_time)now_ms;
    event->capacity = UINT16_MAX;
    int rv = raft_step(&core->raft, event, update);
    if (rv == 0) {
        bool changed = false;
        const bool has_vote = update->flags & (RAFT_UPDATE_CURRENT_TERM | RAFT_UPDATE_VOTED_FOR);
        /* The requests of a new election do not wait for the candidate's own vote (consensus_vote.c). A candidate in
         * its pre-vote can also vote for another node, and that response must wait. */
        const bool starts_election =
            has_vote && core->raft.state == RAFT_CANDIDATE && core->raft.voted_for == core->options.node_id;
        if (has_vote && !starts_election)
            consensus_persist_vote(core, core->raft.current_term, core->raft.voted_for);
        if (update->flags & RAFT_UPDATE_ENTRIES) {
            for (unsigned i = 0; i < update->entries.n; i++)
                changed = changed || update->entries.batch[i].type == RAFT_CHANGE;
            persist_entries(core, update);
        }
        if (update->flags & RAFT_UPDATE_MESSAGES) {
            for (unsigned i = 0; i < update->messages.n; i++)
                send_message(core, &update->messages.batch[i]);
        }
        if (starts_election)
            consensus_persist_vote(core, core->raft.current_term, core->raft.voted_for);
        if (core->raft.commit_index > core->commit)
            core->commit = core->raft.commit_index;
        refresh_members(core, changed);
        consensus_early_watch(core, now_ms);
        consensus_detector_watch(core, now_ms);
    }
    return rv;
}

lapse_result consensus_load_configuration(struct slice bytes, struct raft_configuration *configuration,
                                          struct lapse_error *error)
{
    struct members members;
    lapse_result result = members_decode(bytes, &members, error);
    if (!lapse_is_ok(result))
        return result;
    struct raft_buffer buffer = {(void *)bytes.data, bytes.len};
    int rv = raft_configuration_decode(&buffer, configuration);
    CHECK(rv == 0);
    return lapse_ok();
}

lapse_result consensus_load_metadata(const struct snapshot_meta *meta, struct raft_snapshot_metadata *metadata,
                                     struct lapse_error *error)
{
    *metadata = (struct raft_snapshot_metadata){
        .index = meta->index, .term = meta->term, .configuration_index = meta->configuration_index};
    return consensus_load_configuration(blob_slice(meta->configuration), &metadata->configuration, error);
}

lapse_result consensus_commit_configuration(struct consensus *core, int64_t now_ms, struct lapse_error *error)
{
    uint64_t index = core->raft.configuration_uncommitted_index;
    const struct log_entry *entry = tail_at(&core->tail, index);
    if (entry == NULL)
        return lapse_ok(); /* The configuration is in a snapshot that is being installed. */
    struct raft_event event = {.type = RAFT_CONFIGURATION, .configuration.index = index};
    struct raft_update update;
    lapse_result result = consensus_load_configuration(blob_slice(entry->data), &event.configuration.conf, error);
    if (!lapse_is_ok(result))
        return result;
    int rv = consensus_step(core, now_ms, &event, &update);
    return rv == 0 ? lapse_ok() : consensus_fail_internal(core, "a committed configuration", rv, error);
}

lapse_result consensus_run(struct consensus *core, int64_t now_ms, struct raft_event *event, struct raft_update *update,
                           const char *what, struct lapse_error *error)
{
    int rv = consensus_step(core, now_ms, event, update);
    if (rv != 0)
        return consensus_fail_internal(core, what, rv, error);
    uint64_t pending = core->raft.configuration_uncommitted_index;
    return pending != 0 && pending <= core->commit ? consensus_commit_configuration(core, now_ms, error) : lapse_ok();
}

/* --- Startup ------------------------------------------------------------------------------------------------------ */

static struct raft_entry *build_start_entries(const struct log_state *state)
{
    if (state->n_entries == 0)
        return NULL;
    struct raft_entry *entries = raft_calloc(state->n_entries, sizeof *entries);
    void *batch = raft_malloc(1);
    CHECK(entries != NULL && batch != NULL);
    for (uint32_t i = 0; i < state->n_entries; i++) {
        const struct log_entry *entry = &state->entries[i];
        entries[i] = (struct raft_entry){.term = entry->term, .type = entry->type, .batch = batch};
        if (entry->data != NULL)
            entries[i].buf = (struct raft_buffer){entry->data->data, entry->data->len};
    }
    return entries;
}

static lapse_result start_step(struct consensus *core, int64_t now_ms, struct log_state *state,
                               struct lapse_error *error)
{
    struct raft_snapshot_metadata metadata = {0};
    struct raft_entry *entries = build_start_entries(state);
    struct raft_event event = {.type = RAFT_START,
                               .start = {.term = state->term,
                                         .voted_for = state->voted_for,
                                         .start_index = state->first_index,
                                         .entries = entries,
                                         .n_entries = state->n_entries}};
    if (state->has_snapshot) {
        lapse_result result = consensus_load_metadata(&state->snapshot, &metadata, error);
        CHECK(lapse_is_ok(result)); /* consensus_newest_members has already decoded this configuration. */
        event.start.metadata = &metadata;
    }
    core->tail.first = state->first_index;
    for (uint32_t i = 0; i < state->n_entries; i++)
        tail_append(&core->tail, state->entries[i]);
    state->n_entries = 0;
    if (state->has_snapshot) {
        core->tail.snapshot_index = state->snapshot.index;
        core->tail.snapshot_term = state->snapshot.term;
    }
    struct raft_update update;
    lapse_result result = consensus_run(core, now_ms, &event, &update, "start", error);
    if (lapse_is_ok(result) && entries != NULL) {
        raft_free(entries[0].batch);
        raft_free(entries);
    }
    return result;
}

lapse_result consensus_start(struct consensus *core, int64_t now_ms, struct log_state *state, struct lapse_error *error)
{
    struct members members;
    lapse_result result = consensus_check_state(state, error);
    if (lapse_is_ok(result))
        result = consensus_newest_members(state, &members, error);
    if (!lapse_is_ok(result))
        return result;
    /* libraft: a sole voter elects itself without starting a new term. Entries of the old term that it never persisted
     * may have reached a non-voting member, which would then hold a different entry with the same index and term. */
    if (consensus_is_sole_voter(&members, core->raft.id)) {
        state->term++;
        state->voted_for = core->options.node_id;
        consensus_persist_vote(core, state->term, state->voted_for);
    }
    return start_step(core, now_ms, state, error);
}

void consensus_infer_commit(struct consensus *core)
{
    if (core->raft.configuration_committed_index > core->commit)
        core->commit = core->raft.commit_index = core->raft.configuration_committed_index;
}

/* --- Timeouts ----------------------------------------------------------------------------------------------------- */

static int64_t timeout_due_ms(const struct consensus *core)
{
    int64_t due = (int64_t)raft_timeout(&core->raft);
    return due > core->quiet_until_ms ? due : core->quiet_until_ms;
}

int64_t consensus_due_ms(const struct consensus *core)
{
    int64_t timeout = timeout_due_ms(core), silence = consensus_detector_due_ms(core);
    return timeout < silence ? timeout : silence;
}

/* libraft: a sole voter elects itself without starting a new term (see consensus_start). Raise the term also when a
 * membership change makes a follower the sole voter. */
static void raise_term_of_sole_voter(struct consensus *core)
{
    struct raft *raft = &core->raft;
    if (raft->state != RAFT_FOLLOWER || raft->snapshot.installing || raft->last_stored < tail_last(&core->tail) ||
        !consensus_is_sole_voter(&core->members, core->options.node_id))
        return;
    raft->current_term++;
    raft->voted_for = core->options.node_id;
    consensus_persist_vote(core, raft->current_term, raft->voted_for);
}

/* libraft counts a pause of this process as silence of the other nodes, so a leader would step down, and a follower
 * would campaign, before it has read the frames that arrived meanwhile. After a pause, a third of the election timeout
 * therefore remains. A node with a leader ticks at least twice per election timeout, so a longer gap is a pause. */
static void allow_for_pause(struct consensus *core, int64_t now_ms)
{
    const int64_t elapsed_ms_max = core->raft.election_timeout * 2 / 3;
    const int64_t start_ms = (int64_t)core->raft.election_timer_start;
    if (start_ms != core->extended_start_ms)
        core->n_extensions = 0;
    if (now_ms - core->ticked_ms > elapsed_ms_max && consensus_leader(core) != 0 &&
        now_ms - start_ms > elapsed_ms_max && core->n_extensions < PAUSE_EXTENSIONS_MAX) {
        core->n_extensions++;
        core->extended_start_ms = now_ms - elapsed_ms_max;
        core->raft.election_timer_start = (raft_time)core->extended_start_ms;
    }
    core->ticked_ms = now_ms;
}

lapse_result consensus_tick(struct consensus *core, int64_t now_ms, struct lapse_error *error)
{
    allow_for_pause(core, now_ms);
    if (now_ms < timeout_due_ms(core) || consensus_defer_timeout(core, now_ms))
        return lapse_ok();
    raise_term_of_sole_voter(core);
    struct raft_event event = {.type = RAFT_TIMEOUT};
    struct raft_update update;
    lapse_result result = consensus_run(core, now_ms, &event, &update, "a timeout", error);
    /* libraft: its next timeout stays in the past while the configuration includes a spare (a member that does not
     * receive the log) that it no longer replicates to. Wait instead of spinning, but only for a fifth of the heartbeat
     * interval, because a heartbeat that is due meanwhile must still arrive within the followers' short timeout. */
    if ((int64_t)raft_timeout(&core->raft) <= now_ms)
        core->quiet_until_ms = now_ms + (core->options.heartbeat_ms + 4) / 5;
    return result;
}

/* --- Disk completions --------------------------------------------------------------------------------------------- */

lapse_result consensus_persisted(struct consensus *core, int64_t now_ms, uint64_t index,
                                 const struct log_entry *entries, uint32_t n, struct lapse_error *error)
{
    uint64_t persisted = 0;
    for (uint32_t i = 0; i < n && tail_at(&core->tail, index + i) != NULL; i++) {
        if (tail_term(&core->tail, index + i) != entries[i].term)
            break;
        persisted = index + i;
        tail_record_offset(&core->tail, index + i, &entries[i]);
    }
    /* Ignore entries that have since been replaced, or that a snapshot being installed supersedes. */
    if (consensus_installing(core) || persisted <= core->raft.last_stored)
        return lapse_ok();
    /* A node with unpersisted entries does not start an election, so it cannot be a candidate here. */
    CHECK(core->raft.state != RAFT_CANDIDATE);
    struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES, .persisted_entries.index = persisted};
    struct raft_update update;
    return consensus_run(core, now_ms, &event, &update, "persisted entries", error);
}

void consensus_unload(struct consensus *core, uint64_t up_to, uint64_t keep_bytes)
{
    CHECK(up_to <= core->commit);
    tail_unload(&core->tail, up_to, keep_bytes);
}

void consensus_reload(struct consensus *core, uint64_t index, const struct log_entry *entries, uint32_t n)
{
    tail_reload(&core->tail, index, entries, n);
}

/* --- Submitting entries as the leader ----------------------------------------------------------------------------- */

static lapse_result translate_submit_error(struct consensus *core, int rv, struct lapse_error *error)
{
    if (rv == RAFT_CANTCHANGE)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "another membership change is in progress; try again later");
    if (rv == RAFT_NOTLEADER)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "this node is not the leader, or is transferring leadership");
    return consensus_fail_internal(core, "submitted entries", rv, error);
}

lapse_result consensus_submit(struct consensus *core, int64_t now_ms, struct log_entry *entries, uint32_t n,
                              struct lapse_error *error)
{
    CHECK(n > 0 && (n == 1 || entries[0].type != RAFT_CHANGE));
    struct raft_entry *view = mem_calloc(n, sizeof *view);
    char batch;
    for (uint32_t i = 0; i < n; i++) {
        entries[i].term = consensus_term(core);
        view[i] = (struct raft_entry){.term = entries[i].term, .type = entries[i].type, .batch = &batch};
        if (entries[i].data != NULL)
            view[i].buf = (struct raft_buffer){entries[i].data->data, entries[i].data->len};
    }
    core->step_entries = view;
    core->step_content = entries;
    struct raft_event event = {.type = RAFT_SUBMIT, .submit = {.entries = view, .n = n}};
    struct raft_update update;
    /* Set the heartbeat timeout to 0 for this step. Otherwise a healthy follower that libraft has reset to its probe
     * mode would receive these entries only with the next heartbeat. */
    raft_set_heartbeat_timeout(&core->raft, 0);
    int rv = consensus_step(core, now_ms, &event, &update);
    raft_set_heartbeat_timeout(&core->raft, core->options.heartbeat_ms);
    for (uint32_t i = 0; i < n; i++)
        blob_unref(entries[i].data);
    free(view);
    return rv == 0 ? lapse_ok() : translate_submit_error(core, rv, error);
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

/* Leadership transfer and catch-up of new members. Membership changes themselves are log entries (consensus_submit). */

lapse_result consensus_transfer(struct consensus *core, int64_t now_ms, uint64_t to, struct lapse_error *error)
{
    if (!consensus_can_submit(core))
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "this node is not the leader, or is already transferring leadership");
    struct raft_event event = {.type = RAFT_TRANSFER, .transfer.server_id = to};
    struct raft_update update;
    int rv = consensus_step(core, now_ms, &event, &update);
    if (rv == RAFT_NOTFOUND || rv == RAFT_BADID)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "cannot transfer leadership: there is no other voter that can become the leader");
    return rv == 0 ? lapse_ok() : consensus_fail_internal(core, "a leadership transfer", rv, error);
}

lapse_result consensus_catch_up(struct consensus *core, int64_t now_ms, uint64_t id, struct lapse_error *error)
{
    const struct replica_member *member = members_find(&core->members, id);
    if (!consensus_can_submit(core) || consensus_change_pending(core))
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "this node is not the leader, or another membership change is in progress");
    if (member == NULL || member->role == REPLICA_VOTER || id == core->options.node_id)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "node %llu is not a member that could become a voter",
                          (unsigned long long)id);
    struct raft_event event = {.type = RAFT_CATCH_UP, .catch_up.server_id = id};
    struct raft_update update;
    return consensus_run(core, now_ms, &event, &update, "catching up", error);
}

_Static_assert((int)CONSENSUS_CATCH_UP_NONE == RAFT_CATCH_UP_NONE &&
                   (int)CONSENSUS_CATCH_UP_FINISHED == RAFT_CATCH_UP_FINISHED,
               "the catch-up states must match libraft's");

enum consensus_catch_up consensus_catch_up_status(const struct consensus *core, uint64_t id)
{
    int status = RAFT_CATCH_UP_NONE;
    if (raft_catch_up(&core->raft, id, &status) != 0)
        return CONSENSUS_CATCH_UP_NONE;
    return (enum consensus_catch_up)status;
}
