/* Tests which frames a replica trusts. The tests build frames that no correct node sends: from deposed leaders, from
 * faulty nodes and from non-members. test_replica.c covers clusters in which all nodes are correct. */
#include "base/check.h"
#include "raft/peers/message.h"
#include "raft/replica/entry.h"
#include "raft/replica/transfer.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

/* --- What is acknowledged to a leader ----------------------------------------------------------------------------- */

static struct blob *entry_of(const struct command *command, int64_t time_ms)
{
    struct entry_writer writer;
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    expect(lapse_is_ok(command_encode(command, &bytes)));
    entry_begin(&writer, time_ms);
    expect(entry_add(&writer, (struct entry_item){0, 0, buf_slice(&bytes)}));
    buf_free(&bytes);
    return entry_take(&writer);
}

/* Delivers `n` entries from node `from`, which claims to lead `term`. `data` is the payload of the last entry. The
 * other entries have no effect. */
static enum lapse_code lead_with(struct fixture_node *node, uint64_t from, uint64_t term, uint64_t index,
                                 uint64_t index_term, uint32_t n, struct blob *data)
{
    static uint64_t stamp;
    struct buf entries, frame;
    struct lapse_error error;
    struct log_entry entry = {.term = term,
                              .type = 1,
                              .data = entry_of(&(struct command){.type = COMMAND_ADVANCE, .advance.max_timers = 1}, 1)};
    buf_init(&entries, 4096);
    buf_init(&frame, 8192);
    for (uint32_t i = 1; i <= n; i++)
        expect(lapse_is_ok(message_append_add(
            &entries, i < n || data == NULL ? &entry : &(struct log_entry){.term = term, .type = 1, .data = data})));
    struct message message = {.type = MESSAGE_APPEND,
                              .envelope = {.term = term, .leading = true, .incarnation = from, .stamp = ++stamp},
                              .append = {.index = index, .index_term = index_term, .entries = buf_slice(&entries)}};
    expect(lapse_is_ok(frame_encode(&message, &frame)));
    lapse_result result = replica_receive(node->replica, from, buf_slice(&frame), &error);
    replica_flush(node->replica);
    blob_unref(entry.data);
    buf_free(&entries);
    buf_free(&frame);
    return result.code;
}

/* Delivers `n` entries of `term` that follow `index`, as node `from` would send them as the leader of that term. */
static enum lapse_code lead_by_hand(struct fixture_node *node, uint64_t from, uint64_t term, uint64_t index,
                                    uint64_t index_term, uint32_t n)
{
    return lead_with(node, from, term, index, index_term, n, NULL);
}

/* Returns the last append result in flight to `to`. */
static struct message last_result(struct fixture *fixture, uint64_t to)
{
    struct message message, last = {0};
    for (const struct fixture_frame *frame = fixture->frames; frame != NULL; frame = frame->next) {
        expect(lapse_is_ok(frame_decode(buf_slice(&frame->bytes), &message, NULL)));
        if (frame->to == to && message.type == MESSAGE_APPEND_RESULT)
            last = message;
    }
    return last;
}

Test(replica, an_entry_that_was_replaced_while_it_was_written_is_not_acknowledged)
{
    struct fixture *fixture = fixture_new(3, 3);
    struct fixture_node *node = &fixture->nodes[0];
    node->hold_disk = true;
    fixture_start(node);
    lead_by_hand(node, 2, 5, 2, 1, 2); /* entries 3 and 4 of term 5 */
    lead_by_hand(node, 3, 6, 3, 5, 1); /* replaces entry 4 with one of term 6 */
    expect_eq(last_result(fixture, 3).type, 0, "nothing is durable yet");
    expect(fixture_do_job(node)); /* persists term 5 */
    expect(fixture_do_job(node)); /* persists entries 3 and 4 of term 5 */
    replica_flush(node->replica);
    expect_eq(last_result(fixture, 3).type, 0, "term 6 is not durable yet");
    expect(fixture_do_job(node));
    replica_flush(node->replica);
    expect_eq(last_result(fixture, 3).append_result.index, 3, "4 was another one");
    expect(fixture_do_job(node));
    replica_flush(node->replica);
    expect_eq(last_result(fixture, 3).append_result.index, 4);
    fixture_free(fixture);
}

Test(replica, entries_of_a_deposed_leader_are_refused_with_nothing_acknowledged)
{
    struct fixture *fixture = fixture_new(3, 3);
    struct fixture_node *node = &fixture->nodes[0];
    fixture_start(node);
    lead_by_hand(node, 3, 6, 2, 1, 1);
    fixture_run(fixture, 2);
    lead_by_hand(node, 2, 5, 0, 0, 0);
    struct message result = last_result(fixture, 2);
    expect_eq(result.type, MESSAGE_APPEND_RESULT);
    expect_eq(result.envelope.term, 6);
    expect_gt(result.append_result.rejected, 0);
    fixture_free(fixture);
}

/* --- An invalid frame closes the link, but never stops the receiver ----------------------------------------------- */

Test(replica, a_leader_that_contradicts_what_is_committed_is_refused)
{
    struct fixture *fixture = three();
    struct fixture_node *follower = fixture_follower(fixture), *leader = fixture_leader(fixture);
    fixture_fill(leader, 3, 1);
    struct replica_status before = fixture_status(follower);
    expect_eq(lead_by_hand(follower, leader->id, before.term + 1, 1, before.term + 1, 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(lead_by_hand(follower, leader->id, before.term + 1, 1, 1, 3), LAPSE_INVALID_ARGUMENT);
    expect_eq(fixture_status(follower).last_index, before.last_index);
    expect_eq(follower->fatals, 0);
    fixture_fill(fixture_leader(fixture), 3, 10);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica, two_nodes_cannot_lead_one_term)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    uint64_t term = fixture_status(leader).term;
    uint64_t third = 6 - leader->id - follower->id;
    fixture_run(fixture, 50);
    expect_eq(lead_by_hand(leader, follower->id, term, 1, 1, 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(lead_by_hand(follower, third, term, 1, 1, 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(leader->fatals, 0);
    expect_eq(fixture_status(leader).state, REPLICA_LEADER);
    fixture_free(fixture);
}

Test(replica, an_entry_that_cannot_be_applied_is_never_written)
{
    struct fixture *fixture = three();
    struct fixture_node *follower = fixture_follower(fixture), *leader = fixture_leader(fixture);
    fixture_fill(leader, 3, 1);
    struct replica_status status = fixture_status(follower);
    struct command newer = {.type = COMMAND_SET_FEATURE_LEVEL,
                            .principal = slice_str("user:operator"),
                            .set_feature_level.feature_level = 1000000};
    struct command late = {.type = COMMAND_ADVANCE, .advance.max_timers = 1};
    struct blob *wrong[] = {blob_new(slice_str("no entry of ours")), entry_of(&newer, 1),
                            entry_of(&late, ENTRY_TIME_MS_MAX)};
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++) {
        expect_eq(lead_with(follower, leader->id, status.term, status.last_index, status.term, 2, wrong[i]),
                  LAPSE_INVALID_ARGUMENT, "%zu", i);
        expect_eq(fixture_status(follower).last_index, status.last_index + 1, "the entries before it are accepted");
        blob_unref(wrong[i]);
    }
    expect_eq(follower->fatals, 0);
    fixture_free(fixture);
}

Test(replica, malformed_peer_messages_are_rejected)
{
    struct fixture *fixture = three();
    struct replica *replica = fixture->nodes[0].replica;
    struct lapse_error error;
    expect_eq(replica_receive(replica, 2, slice_str("nonsense"), &error).code, LAPSE_INVALID_ARGUMENT);
    expect_eq(replica_receive(replica, 2, slice_of(NULL, 0), &error).code, LAPSE_INVALID_ARGUMENT);
    fixture_fill(fixture_leader(fixture), 1, 1);
    fixture_free(fixture);
}

/* --- Non-members, and false claims about terms and time ----------------------------------------------------------- */

/* Returns a cluster of three running members. Node 4 is not a member and is not running. */
static struct fixture *three_of_four(void)
{
    struct fixture *fixture = fixture_new(4, 3);
    for (uint32_t i = 0; i < 3; i++)
        fixture_start(&fixture->nodes[i]);
    (void)fixture_leader(fixture);
    return fixture;
}

static void receive_by_hand(struct fixture_node *node, uint64_t from, const struct message *message)
{
    struct lapse_error error;
    struct buf frame;
    buf_init(&frame, 8192);
    expect(lapse_is_ok(frame_encode(message, &frame)));
    lapse_result result = replica_receive(node->replica, from, buf_slice(&frame), &error);
    expect_eq(result.code, replica_accepts_peer(node->replica, from) ? LAPSE_OK : LAPSE_PERMISSION_DENIED);
    replica_flush(node->replica);
    buf_free(&frame);
}

Test(replica, a_term_that_no_election_leads_to_is_refused)
{
    struct fixture *fixture = three();
    struct fixture_node *follower = fixture_follower(fixture);
    uint64_t term = fixture_status(follower).term;
    expect_eq(lead_by_hand(follower, fixture_leader(fixture)->id, UINT64_MAX, 2, 1, 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(fixture_status(follower).term, term);
    fixture_fill(fixture_leader(fixture), 1, 1);
    fixture_free(fixture);
}

Test(replica, forged_terms_do_not_split_the_others_permanently)
{
    struct fixture *fixture = three();
    struct fixture_node *follower = fixture_follower(fixture);
    uint64_t liar = fixture_leader(fixture)->id, now_ms = (uint64_t)(FIXTURE_WALL_MS + fixture->now_us / 1000);
    for (uint64_t step = 1; step <= 3; step++)
        expect_eq(lead_by_hand(follower, liar, step << 36, 1, 1, 0), LAPSE_OK);
    expect_eq(lead_by_hand(follower, liar, now_ms, 1, 1, 0), LAPSE_OK);
    expect_eq(lead_by_hand(follower, liar, now_ms + 1000000, 1, 1, 0), LAPSE_INVALID_ARGUMENT);
    fixture_run(fixture, 1000);
    fixture_fill(fixture_leader(fixture), 3, 1);
    expect_gt(fixture_status(fixture_leader(fixture)).term, now_ms);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica, a_node_that_is_no_member_can_neither_depose_nor_stop_the_leader)
{
    struct fixture *fixture = three_of_four();
    struct fixture_node *leader = fixture_leader(fixture);
    uint64_t term = fixture_status(leader).term;
    const struct message request = {
        .type = MESSAGE_VOTE_REQUEST,
        .envelope = {.term = term, .incarnation = 4, .stamp = 1},
        .vote_request = {.term = term + 1, .index = 1000, .index_term = term, .disrupt_leader = true}};
    receive_by_hand(leader, 4, &request);
    expect_eq(lead_by_hand(leader, 4, term, 2, 1, 0), LAPSE_PERMISSION_DENIED);
    fixture_run(fixture, 300);
    expect_eq(leader->fatals, 0);
    expect_eq(fixture_status(leader).state, REPLICA_LEADER);
    expect_eq(fixture_status(leader).term, term);
    fixture_free(fixture);
}

/* Every frame has an envelope, so even a harmless frame type carries a time and a leadership claim. */
Test(replica, frames_from_a_non_member_are_ignored)
{
    struct fixture *fixture = three_of_four();
    struct fixture_node *follower = fixture_follower(fixture);
    fixture_run(fixture, 50);
    struct replica_status before = fixture_status(follower);
    for (uint64_t stamp = 1; stamp <= 3; stamp++)
        receive_by_hand(follower, 4,
                        &(struct message){.type = MESSAGE_PROBE,
                                          .envelope = {.term = before.term,
                                                       .leading = true,
                                                       .incarnation = 4,
                                                       .stamp = stamp,
                                                       .time_us = before.time_ms * 1000 + 864000000000,
                                                       .upper_us = before.time_ms * 1000 + 864000000000,
                                                       .time_era = before.term}});
    expect_lt(fixture_status(follower).time_ms, before.time_ms + 1000);
    fixture_free(fixture);
}

Test(replica, a_new_member_is_accepted_when_a_member_names_it)
{
    static const struct replica_member newer[] = {{1, "n1:1", REPLICA_VOTER}, {4, "n4:1", REPLICA_VOTER}};
    struct fixture *fixture = three_of_four();
    struct replica *replica = fixture->nodes[0].replica;
    struct members members = {.n = 0};
    uint64_t index;
    for (size_t i = 0; i < ARRAY_LEN(newer); i++)
        expect(lapse_is_ok(members_add(&members, &newer[i], NULL)));
    fixture_run(fixture, 50);
    expect_gt(replica_configuration(replica, &index).len, 0);
    expect(!replica_record_reported_members(replica, 2, index, &members), "it is as old as ours");
    expect(!replica_accepts_peer(replica, 4));
    expect(replica_record_reported_members(replica, 2, index + 1000, &members));
    expect(replica_accepts_peer(replica, 4));
    fixture_free(fixture);
}

Test(replica, a_snapshot_that_comes_faster_than_the_disk_writes_does_not_fill_the_memory)
{
    static const uint8_t bytes[7000];
    struct fixture *fixture = three();
    struct fixture_node *follower = fixture_follower(fixture);
    uint64_t liar = fixture_leader(fixture)->id, term = fixture_status(follower).term, waiting = 0;
    struct message message = {.type = MESSAGE_CHUNK,
                              .envelope = {.term = term, .leading = true, .incarnation = 1, .stamp = 1},
                              .chunk = {.term = 1, .index = 1000, .sequence = 7, .size = 1 << 30}};
    fixture_run(fixture, 50);
    message.chunk.configuration = replica_configuration(follower->replica, &message.chunk.configuration_index);
    message.chunk.data = slice_of(bytes, sizeof bytes);
    follower->hold_disk = true;
    for (; message.chunk.offset < 2 * TRANSFER_WINDOW_BYTES; message.chunk.offset += sizeof bytes)
        receive_by_hand(follower, liar, &message);
    for (const struct storage_job *job = follower->jobs; job != NULL; job = job->next)
        waiting += job->chunk == NULL ? 0 : job->chunk->len;
    expect_gt(waiting, 0);
    expect_leq(waiting, TRANSFER_WINDOW_BYTES + sizeof bytes);
    fixture_free(fixture);
}

static struct members single_member(uint64_t id)
{
    struct members members = {.n = 0};
    expect(lapse_is_ok(members_add(&members, &(struct replica_member){id, "n7:1", REPLICA_VOTER}, NULL)));
    return members;
}

static bool tells_of(struct replica *replica, uint64_t by, uint64_t id)
{
    struct members members = single_member(id);
    return replica_record_reported_members(replica, by, UINT64_MAX, &members);
}

Test(replica, a_non_member_cannot_declare_itself_a_member)
{
    struct fixture *fixture = three_of_four();
    struct replica *replica = fixture->nodes[0].replica;
    fixture_run(fixture, 50);
    expect(!tells_of(replica, 4, 4));
    expect(tells_of(replica, 2, 7));
    expect(!tells_of(replica, 7, 4), "a node that was only named cannot name others");
    expect(!replica_accepts_peer(replica, 4));
    fixture_free(fixture);
}

Test(replica, a_removed_node_and_the_nodes_that_it_named_are_ignored)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *removed = fixture_follower(fixture);
    struct members joined = single_member(removed->id);
    struct lapse_error error;
    replica_join(leader->replica, &joined);
    expect(tells_of(leader->replica, removed->id, removed->id));
    expect(tells_of(leader->replica, removed->id, 7));
    expect(replica_accepts_peer(leader->replica, 7));
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_remove(leader->replica, removed->id, NULL, &error)), "%s", error.message);
    fixture_run(fixture, 50);
    expect(!replica_accepts_peer(leader->replica, removed->id));
    expect(!replica_accepts_peer(leader->replica, 7));
    expect(!tells_of(leader->replica, removed->id, removed->id));
    fixture_free(fixture);
}

/* The configured list of peers may still name nodes that have since been removed. */
Test(replica, the_configured_peers_are_dropped_when_one_of_them_reports_the_membership)
{
    struct fixture *fixture = with_snapshots(4, 3);
    struct fixture_node *leader = fixture_leader(fixture), *removed = fixture_follower(fixture);
    struct replica *newcomer = fixture->nodes[3].replica;
    struct members joined = {.n = 0};
    struct lapse_error error;
    expect(lapse_is_ok(members_add(&joined, &(struct replica_member){leader->id, "n:1", REPLICA_SPARE}, NULL)));
    expect(lapse_is_ok(members_add(&joined, &(struct replica_member){removed->id, "m:1", REPLICA_SPARE}, NULL)));
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_remove(leader->replica, removed->id, NULL, &error)), "%s", error.message);
    for (uint32_t i = 0; i < 20; i++)
        fixture_fill(leader, 1, i + 1);
    expect(replica_accepts_peer(newcomer, removed->id), "it knows of nothing else");
    expect(lapse_is_ok(replica_add(leader->replica, 4, "n4:1", NULL, &error)), "%s", error.message);
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_promote(leader->replica, 4, &error)), "%s", error.message);
    fixture_run(fixture, 3000);
    expect_eq(fixture->nodes[3].stores, 1, "a snapshot has no information on former members");
    expect(replica_accepts_peer(newcomer, leader->id));
    expect(!replica_accepts_peer(newcomer, removed->id));
    fixture_free(fixture);
}

Test(replica, a_configured_peer_that_was_removed_before_this_node_was_added_is_rejected)
{
    struct fixture *fixture = three_of_four();
    struct fixture_node *leader = fixture_leader(fixture), *removed = fixture_follower(fixture);
    struct fixture_node *newcomer = &fixture->nodes[3];
    const struct members joined = single_member(removed->id);
    struct lapse_error error;
    fixture_start(newcomer);
    replica_join(newcomer->replica, &joined);
    expect(tells_of(newcomer->replica, removed->id, leader->id));
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_remove(leader->replica, removed->id, NULL, &error)), "%s", error.message);
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_add(leader->replica, newcomer->id, "n4:1", NULL, &error)), "%s", error.message);
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_promote(leader->replica, newcomer->id, &error)), "%s", error.message);
    fixture_run(fixture, 1000);
    expect_eq(newcomer->n_voters, 3);
    expect_not(replica_accepts_peer(newcomer->replica, removed->id));
    fixture_free(fixture);
}

static void forward_by_hand(struct fixture_node *leader, uint64_t from, const struct command *command)
{
    struct buf bytes, commands;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    buf_init(&commands, 8192);
    expect(lapse_is_ok(command_encode(command, &bytes)));
    expect(lapse_is_ok(message_forward_add(&commands, (struct message_command){7, buf_slice(&bytes)})));
    struct message message = {.type = MESSAGE_FORWARD,
                              .envelope = {.term = fixture_status(leader).term, .incarnation = from, .stamp = 1},
                              .forward.commands = buf_slice(&commands)};
    receive_by_hand(leader, from, &message);
    buf_free(&bytes);
    buf_free(&commands);
}

Test(replica, a_node_that_is_no_member_cannot_write)
{
    const struct command command = {
        .type = COMMAND_SET_ROLES,
        .principal = slice_str("spiffe://example.org/user/operator"),
        .set_roles = {.member = slice_str("spiffe://example.org/user/mallory"), .roles = ROLE_OPERATOR}};
    struct fixture *fixture = three_of_four();
    struct fixture_node *leader = fixture_leader(fixture);
    fixture_run(fixture, 50);
    uint64_t last = fixture_status(leader).last_index;
    forward_by_hand(leader, 4, &command);
    fixture_run(fixture, 50);
    expect_eq(fixture_status(leader).last_index, last);
    forward_by_hand(leader, fixture_follower(fixture)->id, &command);
    fixture_run(fixture, 50);
    expect_gt(fixture_status(leader).last_index, last, "a member's is taken");
    fixture_free(fixture);
}

/* A follower cannot set the time as the cluster or as an operator. Only the leader checks the nodes' clocks. */
Test(replica, a_follower_cannot_set_the_time)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    const char *const names[] = {"", "user:operator"};
    fixture_run(fixture, 50);
    uint64_t last = fixture_status(leader).last_index;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const struct command command = {.type = COMMAND_SET_TIME,
                                        .principal = slice_str(names[i]),
                                        .set_time = {.time_ms = FIXTURE_WALL_MS - 3600000, .grants = TIME_GRANTS_KEEP}};
        forward_by_hand(leader, fixture_follower(fixture)->id, &command);
        fixture_run(fixture, 50);
    }
    expect_eq(fixture_status(leader).last_index, last);
    fixture_free(fixture);
}
