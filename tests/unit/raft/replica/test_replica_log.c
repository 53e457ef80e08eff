/* Tests that applied entries are evicted from memory, and that a lagging follower receives them from the leader's
 * disk. */
#include "raft/log/log_format.h"
#include "raft/replica/replica_internal.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define LOADED_BYTES 500u
#define ENTRIES 200u

static uint64_t bytes_in_memory(const struct fixture_node *node)
{
    const struct consensus_tail *tail = consensus_tail(node->replica->core);
    uint64_t bytes = 0;
    for (uint64_t index = BOOTSTRAP_ENTRIES; index <= tail_last(tail); index++)
        bytes += tail_at(tail, index)->data == NULL ? 0 : tail_at(tail, index)->data->len;
    return bytes;
}

/* Node 3 is down, and misses entries in several segments. */
static struct fixture *with_one_behind(void)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->options.loaded_bytes = LOADED_BYTES;
    fixture->segment_bytes = 8192;
    fixture_start_without(&fixture->nodes[2]);
    struct fixture_node *leader = fixture_leader(fixture);
    for (uint32_t i = 1; i <= ENTRIES; i++) {
        struct fixture_write write;
        fixture_write(leader, &write, i, 0, 1000);
        fixture_run(fixture, 1);
        expect_eq(write.done, 1);
    }
    return fixture;
}

static void catch_up(struct fixture *fixture)
{
    struct fixture_node *leader = fixture_leader(fixture), *behind = &fixture->nodes[2];
    expect_eq(leader->loads, 0);
    fixture_start(behind);
    fixture_run(fixture, 300);
    assert_equal_stores(fixture);
    expect(leader->loads >= 2 && leader->loads < 10, "%u", leader->loads);
    expect_eq(fixture_status(behind).snapshots_installed, 0);
    for (uint32_t i = 0; i < 3; i++)
        expect_leq(bytes_in_memory(&fixture->nodes[i]), LOADED_BYTES);
    fixture_free(fixture);
}

Test(replica_log, a_follower_catches_up_from_the_disk_of_a_leader_that_keeps_little_in_memory)
{
    catch_up(with_one_behind());
}

Test(replica_log, a_restarted_leader_finds_its_entries_too)
{
    struct fixture *fixture = with_one_behind();
    for (uint32_t i = 0; i < 2; i++) {
        fixture_kill(&fixture->nodes[i]);
        fixture_start(&fixture->nodes[i]);
    }
    fixture_run(fixture, 1000);
    catch_up(fixture);
}

Test(replica_log, unpersisted_entries_stay_in_memory)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->options.loaded_bytes = 1;
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture);
    leader->hold_disk = true;
    fixture_fill(leader, 3, 1);
    expect_gt(bytes_in_memory(leader), 0);
    leader->hold_disk = false;
    fixture_run(fixture, 1);
    expect_eq(bytes_in_memory(leader), 0);
    fixture_free(fixture);
}

Test(replica_log, a_leader_that_finds_an_entry_damaged_stops_and_sends_nothing_of_it)
{
    struct fixture *fixture = with_one_behind();
    struct fixture_node *leader = fixture_leader(fixture);
    struct disk_file *file = NULL;
    char name[LOG_NAME_SIZE];
    segment_name(1, name);
    uint32_t offset = tail_at(consensus_tail(leader->replica->core), 5)->offset;
    expect(lapse_is_ok(leader->disk->ops->open(leader->disk, name, false, &file, NULL)));
    expect(lapse_is_ok(leader->disk->ops->write(leader->disk, file, offset + 40, "rot", 3, NULL)));
    leader->disk->ops->close(leader->disk, file);
    fixture_start(&fixture->nodes[2]);
    fixture_run(fixture, 2000);
    expect(leader->fatals == 1 && leader->replica->stop_reason.code == LAPSE_DATA_LOSS);
    fixture_kill(leader);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica_log, a_paused_replay_delays_neither_replication_nor_later_entries)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *paused = fixture_follower(fixture);
    fixture_fill(leader, 10, 1);
    fixture_kill(paused);
    paused->hold_replay = true;
    fixture_start(paused);
    fixture_fill(leader, 10, 11);
    fixture_run(fixture, 500);
    expect(fixture_status(paused).is_replaying && fixture_status(paused).applied_index == 0);
    expect_eq(fixture_status(paused).stored_index, fixture_status(leader).commit_index);
    expect_gt(replica_next_due_us(paused->replica), 0, "the loop must not spin");
    paused->hold_replay = false;
    fixture_run(fixture, 10);
    expect_not(fixture_status(paused).is_replaying);
    paused->hold_replay = true;
    fixture_fill(paused, 10, 21);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica_log, a_replay_completes_although_a_new_leader_has_shortened_the_log)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture);
    struct fixture_write writes[10];
    old->cut_off = true;
    for (uint32_t i = 0; i < ARRAY_LEN(writes); i++) {
        fixture_write(old, &writes[i], i + 1, 0, 1000);
        fixture_run(fixture, 1);
    }
    const uint64_t last_index = fixture_status(old).last_index;
    fixture_kill(old);
    (void)fixture_leader(fixture);
    old->cut_off = false;
    fixture_start(old);
    fixture_run(fixture, 500);
    expect_lt(fixture_status(old).last_index, last_index);
    expect_not(fixture_status(old).is_replaying);
    fixture_free(fixture);
}
