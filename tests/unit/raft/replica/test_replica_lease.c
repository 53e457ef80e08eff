/* Tests what leases need from a replica: frames bound to a term, the time of the leader's last contact with a majority,
 * and writes that only the current leader can commit. */

#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

static void send_lease_frame(struct fixture_node *from, uint64_t to, const char *text)
{
    replica_send_lease(from->replica, to, slice_str(text));
}

Test(replica_lease, a_frame_arrives_with_the_run_id_and_term_of_its_sender)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *other = fixture_follower(fixture);
    send_lease_frame(other, leader->id, "report");
    fixture_run(fixture, 2);
    expect(leader->leases == 1 && leader->lease_from == other->id);
    expect_str_eq(leader->lease, "report");
    expect_eq(leader->lease_life, replica_incarnation(other->replica));
    expect_eq(leader->lease_term, fixture_status(leader).term);
    fixture_free(fixture);
}

Test(replica_lease, a_frame_to_the_local_node_is_delivered_by_a_later_flush)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    send_lease_frame(leader, leader->id, "ping");
    expect_eq(leader->leases, 0, "not on the caller's stack");
    expect_eq(replica_next_due_us(leader->replica), 0);
    fixture_run(fixture, 1);
    expect(leader->leases == 1 && leader->lease_from == leader->id);
    expect_eq(leader->lease_life, replica_incarnation(leader->replica));
    fixture_free(fixture);
}

Test(replica_lease, a_frame_of_an_earlier_term_is_dropped)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    leader->cut_off = true;
    fixture_run(fixture, 1000);
    struct fixture_node *next = fixture_leader(fixture);
    expect_neq(next, leader);
    uint32_t before = next->leases;
    leader->cut_off = false;
    send_lease_frame(leader, next->id, "of the old term");
    send_lease_frame(leader, leader->id, "of the old term");
    fixture_run(fixture, 100);
    expect_eq(next->leases, before);
    fixture_free(fixture);
}

Test(replica_lease, evidence_is_fresh_only_while_a_majority_responds)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    expect_eq(replica_evidence_us(fixture_follower(fixture)->replica), INT64_MIN);
    fixture_run(fixture, 500);
    int64_t fresh = replica_evidence_us(leader->replica);
    expect(fresh <= fixture->now_us && fresh > fixture->now_us - 50000);
    leader->cut_off = true;
    fixture_run(fixture, 100);
    int64_t old = replica_evidence_us(leader->replica);
    expect(old == INT64_MIN || old < fixture->now_us - 90000);
    fixture_free(fixture);
}

Test(replica_lease, a_single_node_always_has_fresh_quorum_evidence)
{
    struct fixture *fixture = fixture_new(1, 1);
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture);
    expect_eq(replica_evidence_us(leader->replica), fixture->now_us);
    expect_leq(replica_leading_since_us(leader->replica), fixture->now_us);
    fixture_free(fixture);
}

Test(replica_lease, the_start_of_leadership_is_later_than_the_votes)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *other = fixture_follower(fixture);
    expect_eq(replica_leading_since_us(other->replica), INT64_MIN);
    leader->cut_off = true;
    int64_t before = fixture->now_us;
    fixture_run(fixture, 1000);
    struct fixture_node *next = fixture_leader(fixture);
    int64_t since = replica_leading_since_us(next->replica);
    expect(since > before && since <= fixture->now_us);
    expect(replica_is_ready(next->replica) && !replica_is_ready(other == next ? leader->replica : other->replica));
    fixture_free(fixture);
}

/* --- Leader-only writes ------------------------------------------------------------------------------------------- */

struct own_write {
    struct replica_write write;
    uint32_t done;
    enum lapse_code code;
};

static void own_done(struct replica_write *write, const struct store_outcome *outcome)
{
    struct own_write *self = write->owner;
    self->done++;
    self->code = outcome->error.code;
}

static void write_own(struct fixture_node *node, struct own_write *own)
{
    struct command command = {.type = COMMAND_SET_ROLES,
                              .principal = slice_str("user:operator"),
                              .key = {{9, 9, 9}},
                              .set_roles = {.member = slice_str("user:only"), .roles = ROLE_AUDITOR}};
    *own = (struct own_write){.write = {.done = own_done, .owner = own, .leader_only = true}};
    replica_write(node->replica, &own->write, &command, 2000);
}

Test(replica_lease, a_write_of_the_leader_itself_is_applied)
{
    struct fixture *fixture = three();
    struct own_write own;
    write_own(fixture_leader(fixture), &own);
    fixture_run(fixture, 50);
    expect(own.done == 1 && own.code == LAPSE_OK);
    fixture_free(fixture);
}

Test(replica_lease, a_write_that_may_only_repeat_never_enters_the_log)
{
    struct fixture *fixture = three();
    struct replica *replica = fixture_follower(fixture)->replica;
    const struct command command = {.type = COMMAND_SET_ROLES,
                                    .principal = slice_str("user:operator"),
                                    .key = {{9, 9, 9}},
                                    .set_roles = {.member = slice_str("user:only"), .roles = ROLE_AUDITOR}};
    for (int i = 0; i < 3; i++) { /* Only the second write may enter the log. */
        struct own_write own = {.write = {.done = own_done, .owner = &own, .repeat_only = i != 1}};
        replica_write(replica, &own.write, &command, 2000);
        fixture_run(fixture, 300);
        expect(own.done == 1 && own.code == (i == 0 ? LAPSE_ABORTED : LAPSE_OK), "write %d", i);
        expect_eq(store_roles_of(replica_store(replica), slice_str("user:only")), i == 0 ? 0 : ROLE_AUDITOR);
    }
    fixture_free(fixture);
}

Test(replica_lease, a_follower_never_forwards_a_leaders_own_write)
{
    struct fixture *fixture = three();
    struct fixture_node *other = fixture_follower(fixture);
    struct own_write own;
    write_own(other, &own);
    expect_eq(own.done, 0, "not on the caller's stack");
    fixture_run(fixture, 300);
    expect(own.done == 1 && own.code == LAPSE_ABORTED);
    expect_eq(store_roles_of(replica_store(other->replica), slice_str("user:only")), 0);
    fixture_free(fixture);
}

Test(replica_lease, a_leadership_lost_before_the_flush_ends_the_write)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    struct own_write own;
    leader->cut_off = true;
    write_own(leader, &own);
    /* No peer responds for longer than a leader may keep its role. */
    for (int i = 0; i < 20; i++) {
        fixture->now_us += 50000;
        replica_tick(leader->replica);
    }
    expect_neq(fixture_status(leader).state, REPLICA_LEADER);
    expect_eq(own.done, 0, "not on this stack");
    replica_flush(leader->replica);
    expect(own.done == 1 && own.code == LAPSE_ABORTED, "code %d", own.code);
    leader->cut_off = false;
    fixture_run(fixture, 1000);
    expect_eq(store_roles_of(replica_store(fixture_leader(fixture)->replica), slice_str("user:only")), 0);
    fixture_free(fixture);
}

Test(replica_lease, a_write_whose_leader_was_lost_is_not_sent_again)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    struct own_write own;
    leader->cut_off = true;
    write_own(leader, &own);
    replica_flush(leader->replica);
    fixture_run(fixture, 1000);
    leader->cut_off = false;
    fixture_run(fixture, 1500);
    expect(own.done == 1 && own.code == LAPSE_UNKNOWN, "code %d", own.code);
    expect_eq(store_roles_of(replica_store(fixture_leader(fixture)->replica), slice_str("user:only")), 0);
    fixture_free(fixture);
}
