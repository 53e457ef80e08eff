/* Tests that data is resent after a loss but not after a delay, and that the link's window adapts to its bandwidth. */
#include "base/minmax.h"
#include "raft/replica/link_window.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define MILLISECOND 1000ll
#define SECOND (1000 * MILLISECOND)

/* --- Entries and forwarded writes --------------------------------------------------------------------------------- */

static void hold_all_disks(struct fixture *fixture, bool hold)
{
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture->nodes[i].hold_disk = hold;
}

Test(replica_resend, slow_disks_cause_no_resend_of_a_forwarded_write_or_of_its_entry)
{
    struct fixture *fixture = three();
    struct fixture_write write;
    fixture_run(fixture, 50);
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    hold_all_disks(fixture, true);
    fixture_write(follower, &write, 1, 7, 10000);
    fixture_run(fixture, 50);
    const uint64_t entry_bytes = leader->entry_bytes;
    fixture_run(fixture, 2000);
    hold_all_disks(fixture, false);
    fixture_run(fixture, 500);
    expect(write.done == 1 && write.outcome.error.code == LAPSE_OK);
    expect_eq(follower->forwards, 1);
    expect_eq(leader->entry_bytes, entry_bytes);
    fixture_free(fixture);
}

Test(replica_resend, a_forwarded_write_that_was_lost_is_resent)
{
    struct fixture *fixture = three();
    struct fixture_write write;
    fixture_run(fixture, 50);
    struct fixture_node *follower = fixture_follower(fixture);
    follower->is_mute = true;
    fixture_write(follower, &write, 1, 7, 10000);
    fixture_run(fixture, 5);
    follower->is_mute = false;
    fixture_run(fixture, 300);
    expect(write.done == 1 && write.outcome.error.code == LAPSE_OK);
    expect_eq(follower->forwards, 2);
    fixture_free(fixture);
}

static enum replica_caller caller;

static enum replica_caller check_caller(struct replica_write *write)
{
    (void)write;
    return caller;
}

Test(replica_resend, a_write_is_held_until_its_caller_is_confirmed_or_gone_and_delays_no_other_write)
{
    struct fixture *fixture = three();
    fixture_run(fixture, 50);
    for (uint32_t i = 0; i < 2 * fixture->n; i++) {
        struct fixture_write held, bystander;
        const bool is_awaited = i % 2 == 0;
        caller = REPLICA_CALLER_UNCONFIRMED;
        fixture_write(&fixture->nodes[i / 2], &held, 10 + i, 10 + i, 10000);
        held.write.check_caller = check_caller;
        fixture_write(held.node, &bystander, 20 + i, 20 + i, 10000);
        fixture_run(fixture, 50);
        expect(held.done == 0 && bystander.done == 1);
        caller = is_awaited ? REPLICA_CALLER_WAITING : REPLICA_CALLER_GONE;
        fixture_run(fixture, 50);
        expect(held.done == 1 && held.write.was_applied == is_awaited);
        expect_eq(held.outcome.error.code, is_awaited ? LAPSE_OK : LAPSE_UNAVAILABLE);
        expect_eq(store_revision(replica_store(held.node->replica)) > bystander.outcome.revision, is_awaited);
    }
    fixture_free(fixture);
}

Test(replica_resend, a_write_whose_caller_is_gone_is_not_resent_and_has_an_unknown_outcome)
{
    struct fixture *fixture = three();
    struct fixture_write write;
    fixture_run(fixture, 50);
    struct fixture_node *follower = fixture_follower(fixture);
    follower->is_mute = true;
    fixture_write(follower, &write, 1, 7, 10000);
    write.write.check_caller = check_caller;
    caller = REPLICA_CALLER_WAITING;
    fixture_run(fixture, 5);
    caller = REPLICA_CALLER_GONE;
    follower->is_mute = false;
    fixture_run(fixture, 300);
    expect(write.done == 1 && write.outcome.error.code == LAPSE_UNKNOWN);
    expect_eq(follower->forwards, 1);
    fixture_free(fixture);
}

/* --- Snapshots ---------------------------------------------------------------------------------------------------- */

/* Returns a follower to which the leader has just sent the second of several chunks of a snapshot. */
static struct fixture_node *begin_transfer(struct fixture *fixture)
{
    fixture_run(fixture, 50);
    struct fixture_node *leader = fixture_leader(fixture), *behind = fixture_follower(fixture);
    fixture_kill(behind);
    fixture_run(fixture, 3000);
    for (uint32_t i = 0; i < 50; i++)
        fixture_fill(leader, 20, 20 * i + 1);
    fixture_run(fixture, 500);
    fixture->way_us = 5 * MILLISECOND;
    fixture_start(behind);
    for (int ms = 0; ms < 3000 && leader->chunk_bytes <= LINK_WINDOW_BYTES_MIN / 4; ms++)
        fixture_run(fixture, 1);
    expect_gt(leader->chunk_bytes, LINK_WINDOW_BYTES_MIN / 4);
    return behind;
}

Test(replica_resend, a_snapshot_is_neither_resent_nor_abandoned_while_the_followers_disk_is_slow)
{
    struct fixture *fixture = with_snapshots(3, 3);
    struct fixture_node *behind = begin_transfer(fixture), *leader = fixture_leader(fixture);
    behind->hold_disk = true;
    fixture_run(fixture, 10000);
    behind->hold_disk = false;
    fixture_run(fixture, 500);
    expect_eq(fixture_status(behind).snapshots_installed, 1);
    expect_leq(leader->chunk_bytes, leader->snapshot_size + 20, "only probes are sent in addition");
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica_resend, a_snapshot_continues_after_the_last_chunk_that_arrived)
{
    struct fixture *fixture = with_snapshots(3, 3);
    struct fixture_node *behind = begin_transfer(fixture), *leader = fixture_leader(fixture);
    behind->cut_off = true;
    fixture_run(fixture, 20);
    behind->cut_off = false;
    fixture_run(fixture, 800);
    expect_eq(fixture_status(behind).snapshots_installed, 1);
    expect_gt(leader->chunk_bytes, leader->snapshot_size);
    expect_lt(leader->chunk_bytes, 2 * leader->snapshot_size, "the first chunk is sent once");
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica_resend, the_leader_keeps_the_log_that_follows_a_snapshot_in_transit)
{
    struct fixture *fixture = with_snapshots(3, 3);
    struct fixture_node *behind = begin_transfer(fixture), *leader = fixture_leader(fixture);
    const uint64_t snapshot_index = fixture_status(leader).snapshot_index;
    behind->hold_disk = true;
    fixture->way_us = 0;
    fixture_run(fixture, 20);
    for (uint32_t i = 0; i < 40; i++)
        fixture_fill(leader, 1, 1001 + i);
    fixture_run(fixture, 500);
    behind->hold_disk = false;
    fixture_run(fixture, 5000);
    expect_eq(fixture_status(behind).snapshots_installed, 1);
    expect_gt(fixture_status(leader).snapshot_index, snapshot_index, "the log is compacted afterwards");
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

/* --- The link's window -------------------------------------------------------------------------------------------- */

struct link_model {
    struct link_window window;
    int64_t now_us, busy_until_us;
    struct {
        int64_t stamp_us, echo_us;
    } frames[256];
    uint32_t sent, echoed;
    int64_t bytes, queue_us; /* The bytes sent and the longest queue in the last call of saturate_link. */
};

/* Sends whatever the window allows for two seconds, over a link with an unlimited buffer. */
static void saturate_link(struct link_model *link, int64_t bytes_per_second, int64_t round_trip_us)
{
    link->bytes = link->queue_us = 0;
    for (const int64_t until_us = link->now_us + 2 * SECOND; link->now_us < until_us; link->now_us += 100) {
        while (link->echoed < link->sent && link->frames[link->echoed % 256].echo_us <= link->now_us)
            link_window_record_echo(&link->window, link->frames[link->echoed++ % 256].stamp_us, round_trip_us,
                                    link->now_us);
        const int64_t bytes = link_window_frame_bytes(&link->window);
        if (bytes == 0)
            continue;
        link_window_record_sent(&link->window, link->now_us, bytes);
        link->busy_until_us = max_i64(link->busy_until_us, link->now_us) + bytes * SECOND / bytes_per_second;
        link->frames[link->sent % 256].stamp_us = link->now_us;
        link->frames[link->sent++ % 256].echo_us = link->busy_until_us + round_trip_us;
        link->bytes += bytes;
        link->queue_us = max_i64(link->queue_us, link->busy_until_us - link->now_us);
    }
}

Test(link_window, uses_most_of_the_link_bandwidth_and_keeps_its_queue_short)
{
    static const int64_t rates[] = {2000000, 40000000}, round_trips_us[] = {200, 100 * MILLISECOND};
    for (size_t i = 0; i < 4; i++) {
        struct link_model link = {.now_us = SECOND};
        saturate_link(&link, rates[i / 2], round_trips_us[i % 2]);
        saturate_link(&link, rates[i / 2], round_trips_us[i % 2]);
        expect_geq(link.bytes, 2 * rates[i / 2] * 9 / 10, "link %zu", i);
        expect_leq(link.queue_us, 3 * LINK_WINDOW_QUEUE_US, "link %zu", i);
    }
}

Test(link_window, shrinks_when_the_link_becomes_slow)
{
    struct link_model link = {.now_us = SECOND};
    saturate_link(&link, 40000000, 200);
    for (int i = 0; i < 3; i++)
        saturate_link(&link, 2000000, 200);
    expect_leq(link.queue_us, 2 * LINK_WINDOW_QUEUE_US);
}
