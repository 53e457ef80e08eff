/* Tests the undocumented libraft behaviour that raft/consensus/ relies on, and the libraft bugs that it works around.
 * docs/internals/libraft.md lists the places. A libraft release that fails one of these tests requires a change there.
 *
 * This file provides libraft's allocator, so that a test can detect leaked blocks and blocks freed by the wrong
 * owner. */
#include <raft.h>

#include "raft/consensus/consensus.h"
#include "tests/unit/unit.h"

#define ELECTION_MS 1000

static void *blocks[256]; /* Live blocks, allocated by or for libraft. */

static bool is_in_use(const void *block)
{
    for (size_t i = 0; i < sizeof blocks / sizeof blocks[0]; i++)
        if (block != NULL && blocks[i] == block)
            return true;
    return false;
}

static void *replace_block(void *old, void *new)
{
    size_t i = 0;
    while (i < sizeof blocks / sizeof blocks[0] && blocks[i] != old)
        i++;
    expect_lt(i, sizeof blocks / sizeof blocks[0], "freed twice, or too many blocks");
    blocks[i] = new;
    return new;
}

static void *allocate_block(void *data, size_t size)
{
    (void)data;
    return replace_block(NULL, malloc(size));
}

static void *take_zeroed(void *data, size_t n, size_t size)
{
    (void)data;
    return replace_block(NULL, calloc(n, size));
}

static void *take_more(void *data, void *block, size_t size)
{
    (void)data;
    (void)replace_block(block, NULL);
    return replace_block(NULL, realloc(block, size));
}

static void give_back(void *data, void *block)
{
    (void)data;
    if (block != NULL)
        (void)replace_block(block, NULL);
    free(block);
}

/* --- One libraft instance (node 1) and its steps ------------------------------------------------------------------ */

static struct raft raft;
static struct raft_update update; /* Result of the latest step. */
static raft_time now_ms = 1000;

static void watch_memory(void)
{
    static struct raft_heap heap = {/* libraft's state machine makes no aligned allocations. */
                                    .malloc = allocate_block,
                                    .calloc = take_zeroed,
                                    .realloc = take_more,
                                    .free = give_back};
    raft_heap_set(&heap);
}

TestSuite(libraft, .init = watch_memory);

static int step_core(struct raft_event event)
{
    event.time = now_ms;
    event.capacity = UINT16_MAX;
    update = (struct raft_update){0};
    return raft_step(&raft, &event, &update);
}

static int receive_message(struct raft_message message)
{
    message.server_id = message.server_id == 0 ? 2 : message.server_id;
    message.server_address = "peer";
    return step_core((struct raft_event){.type = RAFT_RECEIVE, .receive.message = &message});
}

static int time_out(void)
{
    now_ms = raft_timeout(&raft) > now_ms ? raft_timeout(&raft) : now_ms;
    return step_core((struct raft_event){.type = RAFT_TIMEOUT});
}

/* Returns a configuration with the voters 1 to `voters` and one spare. */
static struct raft_configuration build_configuration(unsigned voters)
{
    struct raft_configuration made;
    char address[] = "1";
    raft_configuration_init(&made);
    for (unsigned id = 1; id <= voters + 1; id++, address[0]++)
        expect_eq(raft_configuration_add(&made, id, address, id <= voters ? RAFT_VOTER : RAFT_SPARE), 0);
    return made;
}

static struct raft_entry configuration_entry(unsigned voters, raft_term term)
{
    struct raft_configuration made = build_configuration(voters);
    struct raft_entry entry = {.term = term, .type = RAFT_CHANGE};
    expect_eq(raft_configuration_encode(&made, &entry.buf), 0);
    raft_configuration_close(&made);
    entry.batch = entry.buf.base;
    return entry;
}

/* Returns `n` entries of term 1 that share a batch. The first entry is `first`, unless its type is 0. All other entries
 * are commands. */
static struct raft_entry *entries_of(struct raft_entry first, unsigned n)
{
    struct raft_entry *entries = raft_calloc(n, sizeof *entries);
    void *batch = first.type != 0 ? first.batch : raft_malloc(1);
    for (unsigned i = 0; i < n; i++)
        entries[i] =
            i == 0 && first.type != 0 ? first : (struct raft_entry){.term = 1, .type = RAFT_COMMAND, .batch = batch};
    return entries;
}

static void setup(void)
{
    expect_eq(raft_init(&raft, NULL, NULL, 1, "1"), 0);
    raft.tracer = NULL;
    raft_set_election_timeout(&raft, ELECTION_MS);
}

/* Starts libraft with `n` entries on disk, the first of which is the configuration. */
static void start_core(unsigned voters, unsigned n)
{
    setup();
    struct raft_entry *entries = entries_of(configuration_entry(voters, 1), n);
    void *batch = entries[0].batch;
    struct raft_event event = {.type = RAFT_START,
                               .start = {.term = 1, .start_index = 1, .entries = entries, .n_entries = n}};
    expect_eq(step_core(event), 0);
    expect(is_in_use(entries) && is_in_use(batch), "the caller keeps ownership of the start entries");
    raft_free(batch);
    raft_free(entries);
}

static void become_leader(void)
{
    expect_eq(time_out(), 0);
    expect_eq(raft.state, RAFT_CANDIDATE);
    struct raft_message vote = {.type = RAFT_REQUEST_VOTE_RESULT,
                                .request_vote_result = {.version = 2, .term = raft.current_term, .vote_granted = true}};
    expect_eq(receive_message(vote), 0);
    expect_eq(raft.state, RAFT_LEADER);
}

/* Delivers AppendEntries from node 2, the leader of `term`, with `n` entries after `index`. */
static int deliver_entries(raft_term term, raft_index index, struct raft_entry *entries, unsigned n, raft_index commit)
{
    struct raft_message message = {.type = RAFT_APPEND_ENTRIES,
                                   .append_entries = {.term = term,
                                                      .prev_log_index = index,
                                                      .prev_log_term = index > 0,
                                                      .leader_commit = commit,
                                                      .entries = entries,
                                                      .n_entries = n}};
    return receive_message(message);
}

/* Closes libraft, which frees the blocks that it owns. Any remaining block is a leak in libraft or in the test. */
static void teardown(void)
{
    raft_close(&raft, NULL);
    for (size_t i = 0; i < sizeof blocks / sizeof blocks[0]; i++)
        expect_null(blocks[i], "the block has no owner");
}

/* --- Memory ownership --------------------------------------------------------------------------------------------- */

Test(libraft, the_caller_keeps_ownership_of_start_entries)
{
    start_core(3, 2);
    teardown();
}

Test(libraft, entries_of_a_start_that_fails_are_freed)
{
    setup();
    struct raft_entry *entries = entries_of(configuration_entry(3, 1), 1);
    *(uint8_t *)entries[0].buf.base = 0; /* An invalid encoding version. */
    struct raft_event event = {.type = RAFT_START,
                               .start = {.term = 1, .start_index = 1, .entries = entries, .n_entries = 1}};
    expect_eq(step_core(event), RAFT_MALFORMED);
    teardown();
}

Test(libraft, the_entries_of_a_leader_are_returned_in_the_submitted_array)
{
    start_core(1, 1);
    struct raft_entry *entries = entries_of((struct raft_entry){0}, 2);
    expect_eq(step_core((struct raft_event){.type = RAFT_SUBMIT, .submit = {.entries = entries, .n = 2}}), 0);
    expect(update.flags & RAFT_UPDATE_ENTRIES);
    expect(update.entries.batch == entries && update.entries.n == 2 && update.entries.index == 2);
    raft_free(entries[0].batch);
    raft_free(entries);
    teardown();
}

Test(libraft, the_barrier_of_a_new_leader_is_in_the_core_and_the_caller_owns_its_batch)
{
    start_core(3, 2);
    become_leader();
    expect(update.flags & RAFT_UPDATE_ENTRIES);
    expect(update.entries.batch == &raft.barrier && update.entries.n == 1 && update.entries.index == 3);
    raft_free(raft.barrier.batch);
    teardown();
}

Test(libraft, the_caller_owns_received_entries_only_if_they_must_be_persisted)
{
    start_core(3, 2);
    /* The first of these entries is already in the log. */
    struct raft_entry *entries = entries_of((struct raft_entry){0}, 2);
    void *batch = entries[0].batch;
    expect_eq(deliver_entries(1, 1, entries, 2, 0), 0);
    expect(update.flags & RAFT_UPDATE_ENTRIES);
    expect(update.entries.batch == entries + 1 && update.entries.n == 1 && update.entries.index == 3);
    raft_free(batch);
    /* Deliver a batch whose entries are all in the log already, and then a batch whose preceding entry is missing. */
    entries[0].batch = entries[1].batch = raft_malloc(1);
    expect_eq(deliver_entries(1, 1, entries, 2, 0), 0);
    expect(!(update.flags & RAFT_UPDATE_ENTRIES) && !is_in_use(entries[0].batch));
    entries[0].batch = entries[1].batch = raft_malloc(1);
    expect_eq(deliver_entries(1, 7, entries, 2, 0), 0);
    expect(!(update.flags & RAFT_UPDATE_ENTRIES) && !is_in_use(entries[0].batch));
    raft_free(entries);
    teardown();
}

static int offer_snapshot(raft_index index)
{
    struct raft_message message = {
        .type = RAFT_INSTALL_SNAPSHOT,
        .install_snapshot = {
            .term = 1, .last_index = index, .last_term = 1, .conf = build_configuration(3), .conf_index = 1}};
    return receive_message(message);
}

Test(libraft, the_caller_owns_the_configuration_of_a_snapshot_only_if_it_must_be_persisted)
{
    start_core(3, 2);
    expect_eq(offer_snapshot(2), 0);
    expect(!(update.flags & RAFT_UPDATE_SNAPSHOT) && !raft.snapshot.installing, "it has these entries");
    expect_eq(offer_snapshot(9), 0);
    expect((update.flags & RAFT_UPDATE_SNAPSHOT) && raft.snapshot.installing);
    raft_configuration_close(&update.snapshot.metadata.configuration);
    /* libraft takes ownership of the configuration in the RAFT_PERSISTED_SNAPSHOT event. */
    struct raft_event written = {.type = RAFT_PERSISTED_SNAPSHOT,
                                 .persisted_snapshot = {.last = true, .metadata = {9, 1, build_configuration(3), 1}}};
    expect_eq(step_core(written), 0);
    expect(!raft.snapshot.installing && raft.last_stored == 9 && raft.commit_index == 9);
    teardown();
}

Test(libraft, libraft_owns_submitted_configurations)
{
    start_core(1, 1);
    struct raft_entry entry = configuration_entry(2, 1);
    expect_eq(step_core((struct raft_event){.type = RAFT_SUBMIT, .submit = {.entries = &entry, .n = 1}}), 0);
    raft_free(entry.batch);
    expect(raft.configuration_committed_index == 1 && raft.configuration_uncommitted_index == 2);
    expect(raft.configuration_committed.n == 2 && raft.configuration.n == 3, "the new one is in force at once");
    struct raft_event committed = {.type = RAFT_CONFIGURATION, .configuration = {2, build_configuration(2)}};
    expect_eq(step_core(committed), 0);
    expect(raft.configuration_committed_index == 2 && raft.configuration_uncommitted_index == 0);
    expect_eq(raft.configuration_committed.n, 3);
    struct raft_event again = {.type = RAFT_CONFIGURATION, .configuration = {2, build_configuration(2)}};
    expect_eq(step_core(again), 0, "the timer has stopped");
    struct raft_event taken = {.type = RAFT_SNAPSHOT, .snapshot.metadata = {2, 1, build_configuration(2), 2}};
    expect_eq(step_core(taken), 0);
    teardown();
}

/* --- Fields that Lapse reads and writes --------------------------------------------------------------------------- */

static bool grants_a_vote(raft_term term, bool pre_vote)
{
    struct raft_message asks = {.type = RAFT_REQUEST_VOTE,
                                .request_vote = {.version = 2,
                                                 .term = term,
                                                 .candidate_id = 2,
                                                 .last_log_index = 2,
                                                 .last_log_term = 1,
                                                 .pre_vote = pre_vote}};
    expect_eq(receive_message(asks), 0);
    expect(update.messages.n == 1 && update.messages.batch[0].type == RAFT_REQUEST_VOTE_RESULT);
    return update.messages.batch[0].request_vote_result.vote_granted;
}

Test(libraft, a_node_whose_id_is_replaced_neither_campaigns_nor_votes)
{
    start_core(3, 2);
    raft.id = UINT64_MAX;
    expect(time_out() == 0 && raft.state == RAFT_FOLLOWER);
    expect(!grants_a_vote(2, false));
    raft.id = 1;
    expect(grants_a_vote(2, false));
    teardown();
}

Test(libraft, a_follower_votes_once_its_leader_is_cleared)
{
    start_core(3, 2);
    expect_eq(deliver_entries(1, 2, NULL, 0, 0), 0);
    expect_eq(raft.follower_state.current_leader.id, 2);
    expect(!grants_a_vote(2, true) && !grants_a_vote(2, false));
    raft_free(raft.follower_state.current_leader.address);
    raft.follower_state.current_leader.address = NULL;
    raft.follower_state.current_leader.id = 0;
    expect(grants_a_vote(2, true) && grants_a_vote(2, false));
    expect(raft.current_term == 2 && raft.voted_for == 2);
    teardown();
}

Test(libraft, the_election_timer_can_be_set_and_runs_from_its_start)
{
    start_core(3, 2);
    raft.election_timer_start = now_ms + 5;
    raft.follower_state.randomized_election_timeout = 7;
    expect_eq(raft_timeout(&raft), now_ms + 12);
    raft_set_pre_vote(&raft, true);
    expect_eq(time_out(), 0);
    expect(raft.state == RAFT_CANDIDATE && raft.candidate_state.in_pre_vote && raft.current_term == 1);
    expect(raft.now == now_ms && raft.election_timer_start == now_ms);
    raft.candidate_state.randomized_election_timeout = 7;
    expect_eq(raft_timeout(&raft), now_ms + 7);
    teardown();
}

Test(libraft, a_candidate_can_be_returned_to_the_pre_vote)
{
    start_core(3, 2);
    expect(time_out() == 0 && raft.state == RAFT_CANDIDATE && raft.current_term == 2);
    raft_set_pre_vote(&raft, true);
    expect(time_out() == 0 && raft.current_term == 3, "libraft alone starts a new term without a pre-vote");
    raft.candidate_state.in_pre_vote = true;
    raft.candidate_state.disrupt_leader = false;
    expect(time_out() == 0 && raft.current_term == 3);
    expect(update.messages.batch[0].request_vote.pre_vote && !update.messages.batch[0].request_vote.disrupt_leader);
    teardown();
}

Test(libraft, timeout_bounds_can_be_set_without_affecting_the_running_timer)
{
    start_core(3, 2);
    raft.follower_state.randomized_election_timeout = 7;
    raft.election_timeout = 5000;
    expect_eq(raft_timeout(&raft), now_ms + 7);
    expect_eq(time_out(), 0);
    expect_geq(raft_timeout(&raft), now_ms + 5000);
    /* libraft's own setter restarts the timeout. */
    raft.candidate_state.randomized_election_timeout = 7;
    raft_set_election_timeout(&raft, 5000);
    expect_geq(raft_timeout(&raft), now_ms + 5000);
    teardown();
}

Test(libraft, a_leader_reports_its_catch_up_and_transfer_targets)
{
    start_core(2, 2);
    become_leader();
    raft_free(raft.barrier.batch);
    expect(raft.leader_state.promotee_id == 0 && raft.leader_state.transferee == 0);
    expect_eq(step_core((struct raft_event){.type = RAFT_CATCH_UP, .catch_up.server_id = 3}), 0);
    expect_eq(raft.leader_state.promotee_id, 3);
    expect_eq(step_core((struct raft_event){.type = RAFT_TRANSFER, .transfer.server_id = 2}), 0);
    expect_eq(raft.leader_state.transferee, 2);
    teardown();
}

/* --- Bugs that Lapse works around. If a fix makes a test fail, remove the workaround. ----------------------------- */

Test(libraft, fault_a_sole_voter_leads_without_a_new_term)
{
    start_core(1, 1);
    expect(raft.state == RAFT_LEADER && raft.current_term == 1);
    teardown();
}

Test(libraft, fault_the_commit_index_decreases)
{
    start_core(3, 3);
    expect_eq(deliver_entries(1, 3, NULL, 0, 3), 0);
    expect_eq(raft.commit_index, 3);
    expect_eq(deliver_entries(1, 2, NULL, 0, 4), 0);
    expect_eq(raft.commit_index, 2);
    teardown();
}

Test(libraft, fault_a_configuration_is_recorded_at_the_first_entry_of_its_message)
{
    start_core(3, 1);
    struct raft_entry entry = configuration_entry(2, 1),
                      entries[] = {{.term = 1, .type = RAFT_COMMAND, .batch = entry.batch}, entry};
    expect_eq(deliver_entries(1, 1, entries, 2, 0), 0);
    expect_eq(raft.configuration_uncommitted_index, 2, "the configuration is at index 3");
    raft_free(entry.batch);
    teardown();
}

Test(libraft, fault_entries_that_contradict_committed_ones_cause_a_shutdown)
{
    start_core(3, 2);
    expect_eq(deliver_entries(1, 2, NULL, 0, 2), 0);
    struct raft_entry *entries = entries_of((struct raft_entry){0}, 1);
    entries[0].term = 2;
    expect_eq(deliver_entries(2, 1, entries, 1, 0), RAFT_SHUTDOWN);
    raft_free(entries);
    teardown();
}

Test(libraft, fault_a_leader_of_an_old_term_gets_a_success_when_it_began_at_0)
{
    start_core(3, 1);
    expect(grants_a_vote(5, false));
    expect_eq(deliver_entries(1, 0, NULL, 0, 0), 0);
    expect(update.messages.n == 1 && update.messages.batch[0].append_entries_result.rejected == 0);
    teardown();
}

Test(libraft, fault_the_leader_of_an_old_term_is_not_cleared)
{
    start_core(3, 2);
    expect_eq(deliver_entries(1, 2, NULL, 0, 0), 0);
    struct raft_message asks = {.type = RAFT_REQUEST_VOTE,
                                .request_vote = {.version = 2,
                                                 .term = 2,
                                                 .candidate_id = 2,
                                                 .last_log_index = 2,
                                                 .last_log_term = 1,
                                                 .disrupt_leader = true}};
    expect_eq(receive_message(asks), 0);
    expect(raft.current_term == 2 && raft.follower_state.current_leader.id == 2);
    teardown();
}

Test(libraft, fault_a_pre_vote_rejection_omits_the_term)
{
    start_core(3, 2);
    expect(grants_a_vote(5, false));
    expect(!grants_a_vote(3, true));
    expect_eq(update.messages.batch[0].request_vote_result.term, 3, "it is at 5");
    teardown();
}

Test(libraft, fault_a_spare_grants_no_vote)
{
    start_core(3, 2);
    raft.configuration.servers[0].role = RAFT_SPARE;
    expect(!grants_a_vote(2, false));
    raft.configuration.servers[0].role = RAFT_VOTER;
    expect(grants_a_vote(2, false));
    teardown();
}

Test(libraft, fault_a_spare_keeps_its_leader_after_the_election_timeout)
{
    start_core(3, 2);
    raft.configuration.servers[0].role = RAFT_SPARE;
    expect_eq(deliver_entries(1, 2, NULL, 0, 0), 0);
    expect(time_out() == 0 && raft.state == RAFT_FOLLOWER);
    expect_eq(raft.follower_state.current_leader.id, 2);
    teardown();
}

Test(libraft, fault_a_late_pre_vote_deposes_a_leader)
{
    start_core(3, 1);
    become_leader();
    struct raft_message late = {
        .type = RAFT_REQUEST_VOTE_RESULT,
        .request_vote_result = {.version = 2, .term = raft.current_term + 1, .vote_granted = true, .pre_vote = true}};
    expect_eq(receive_message(late), 0);
    expect_eq(raft.state, RAFT_FOLLOWER);
    teardown();
}

Test(libraft, fault_entries_that_are_being_written_keep_a_node_out_of_elections)
{
    start_core(3, 1);
    struct raft_entry *entries = entries_of((struct raft_entry){0}, 1);
    expect_eq(deliver_entries(1, 1, entries, 1, 0), 0);
    expect(raft.last_stored == 1 && time_out() == 0 && raft.state == RAFT_FOLLOWER);
    expect_eq(step_core((struct raft_event){.type = RAFT_PERSISTED_ENTRIES, .persisted_entries.index = 2}), 0);
    expect(raft.last_stored == 2 && time_out() == 0 && raft.state == RAFT_CANDIDATE);
    raft_free(entries[0].batch);
    raft_free(entries);
    teardown();
}

Test(libraft, fault_rolling_back_a_second_configuration_also_drops_the_first)
{
    start_core(3, 1);
    struct raft_entry second = configuration_entry(2, 1), third = configuration_entry(1, 1),
                      other = {.term = 2, .type = RAFT_COMMAND};
    expect_eq(deliver_entries(1, 1, &second, 1, 0), 0);
    expect_eq(deliver_entries(1, 2, &third, 1, 0), 0);
    expect(raft.configuration.n == 2 && raft.configuration_committed_index == 1);
    other.batch = raft_malloc(1);
    expect_eq(deliver_entries(2, 2, &other, 1, 0), 0);
    expect_eq(raft.configuration.n, 4, "the second has 3");
    raft_free(second.batch);
    raft_free(third.batch);
    raft_free(other.batch);
    teardown();
}

Test(libraft, fault_entries_covered_by_a_snapshot_are_treated_as_new)
{
    start_core(3, 1);
    expect_eq(offer_snapshot(9), 0);
    raft_configuration_close(&update.snapshot.metadata.configuration);
    struct raft_event written = {.type = RAFT_PERSISTED_SNAPSHOT,
                                 .persisted_snapshot = {.last = true, .metadata = {9, 1, build_configuration(3), 1}}};
    expect_eq(step_core(written), 0);
    /* libraft reads past the entries that it is given. */
    struct raft_entry *entries = entries_of((struct raft_entry){0}, 16);
    expect_eq(deliver_entries(1, 0, entries, 1, 0), 0);
    expect((update.flags & RAFT_UPDATE_ENTRIES) && update.entries.index == 1);
    raft_free(entries[0].batch);
    raft_free(entries);
    teardown();
}

Test(libraft, fault_entries_that_follow_a_compacted_entry_are_rejected)
{
    start_core(3, 1);
    expect_eq(offer_snapshot(9), 0);
    raft_configuration_close(&update.snapshot.metadata.configuration);
    struct raft_event written = {.type = RAFT_PERSISTED_SNAPSHOT,
                                 .persisted_snapshot = {.last = true, .metadata = {9, 1, build_configuration(3), 1}}};
    expect_eq(step_core(written), 0);
    struct raft_entry *entries = entries_of((struct raft_entry){0}, 6);
    expect_eq(deliver_entries(1, 5, entries, 6, 0), 0);
    expect_eq(update.messages.n, 1);
    expect_eq(update.messages.batch[0].append_entries_result.rejected, 5);
    raft_free(entries);
    teardown();
}

Test(libraft, fault_a_leader_that_has_replicated_to_a_spare_busy_loops)
{
    start_core(1, 1);
    expect_eq(step_core((struct raft_event){.type = RAFT_CATCH_UP, .catch_up.server_id = 2}), 0);
    while (raft.leader_state.promotee_id != 0)
        expect_eq(time_out(), 0);
    now_ms += ELECTION_MS;
    expect_eq(time_out(), 0);
    expect_leq(raft_timeout(&raft), now_ms);
    teardown();
}

static int deliver_append_result(raft_id from, raft_index rejected, raft_index last)
{
    struct raft_message result = {
        .type = RAFT_APPEND_ENTRIES_RESULT,
        .server_id = from,
        .append_entries_result = {
            .version = 2, .term = raft.current_term, .rejected = rejected, .last_log_index = last}};
    return receive_message(result);
}

Test(libraft, fault_a_transfer_begins_before_its_target_has_all_entries)
{
    start_core(3, 2);
    become_leader();
    raft_free(raft.barrier.batch);
    expect_eq(step_core((struct raft_event){.type = RAFT_TRANSFER, .transfer.server_id = 2}), 0);
    expect(!raft.leader_state.transferring);
    expect_eq(deliver_append_result(2, 0, 1), 0);
    expect(raft.leader_state.transferring && update.messages.batch[0].type == RAFT_TIMEOUT_NOW);
    raft.leader_state.transferring = false;
    expect_eq(deliver_append_result(2, 0, 2), 0);
    expect(update.messages.n > 0 && update.messages.batch[0].type == RAFT_TIMEOUT_NOW);
    teardown();
}

Test(libraft, fault_a_leader_accepts_a_retracted_acknowledgement)
{
    raft_index match;
    start_core(3, 2);
    become_leader();
    raft_free(raft.barrier.batch);
    expect_eq(deliver_append_result(2, 0, 2), 0);
    /* Node 2 stays silent until the leader falls back to probing it. */
    for (raft_time until = now_ms + 3 * ELECTION_MS; now_ms < until;) {
        expect_eq(deliver_append_result(3, 0, 2), 0);
        expect_eq(time_out(), 0);
    }
    expect(raft_match_index(&raft, 2, &match) == 0 && match == 2);
    for (raft_index last = 3; last > 0; last--)
        expect_eq(deliver_append_result(2, last, last - 1), 0);
    expect(update.messages.n == 1 && update.messages.batch[0].append_entries.prev_log_index == 0);
    teardown();
}
