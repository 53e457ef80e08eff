/* Tests that no single peer, disk or other program on the host can make a node exit, lose audit records, or fail to
 * report missing records. */

#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/audit/db/audit_db.h"
#include "node/audit/limits.h"
#include "store/store.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/unit.h"

static void start_with(struct audit_world *world, uint32_t i, uint64_t revision)
{
    audit_node_start(world, i, 0);
    audit_node_deliver(&world->nodes[i], revision);
    WAIT_UNTIL(has_all(&world->nodes[i], revision));
}

/* Simulates the replacement of the store by a snapshot at `revision`. */
static void install_snapshot(struct audit_node *node, uint64_t revision)
{
    audit_replaced(node->audit, &node->world->chain.places[revision]);
    node->told = revision;
}

static int64_t n_closed(const struct audit_node *node)
{
    return audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE is_closed");
}

static int64_t oldest(const struct audit_node *node)
{
    return audit_number(node, AUDIT_CATALOG, "SELECT oldest FROM about");
}

/* --- peers -------------------------------------------------------------------------------------------------------- */

static void send_records(struct audit_node *asker, uint64_t from, uint64_t sequence, uint64_t first, uint64_t last)
{
    const struct event_chain *chain = &asker->world->chain;
    const struct audit_frame answer = {
        .kind = AUDIT_RECORDS,
        .records = {.sequence = sequence,
                    .first = first,
                    .last = last,
                    .hash = slice_of(chain->places[first - 1].head.hash, CHAIN_HASH_BYTES)}};
    struct buf frame;
    buf_init(&frame, AUDIT_FRAME_MAX);
    CHECK(lapse_is_ok(audit_frame_encode(&answer, &frame)));
    for (uint64_t revision = first; revision <= last; revision++)
        CHECK(lapse_is_ok(audit_frame_add(AUDIT_EPOCH, blob_slice(chain->events[revision - 1]), &frame)));
    audit_receive(asker->audit, from, buf_slice(&frame));
    buf_free(&frame);
}

static void send_nothing(struct audit_node *asker, uint64_t from, uint64_t sequence, uint64_t its_oldest)
{
    static const struct chain_head none;
    const struct audit_frame answer = {
        .kind = AUDIT_RECORDS,
        .records = {.sequence = sequence, .hash = slice_of(none.hash, sizeof none.hash), .oldest = its_oldest}};
    struct buf frame;
    buf_init(&frame, AUDIT_FRAME_MAX);
    CHECK(lapse_is_ok(audit_frame_encode(&answer, &frame)));
    audit_receive(asker->audit, from, buf_slice(&frame));
    buf_free(&frame);
}

/* Responds with valid records, but more than were requested. */
static void send_too_much(struct audit_node *asker, uint64_t asked_id, const struct audit_frame_range *asked)
{
    send_records(asker, asked_id, asked->sequence, asked->first > 100 ? asked->first - 100 : 1, asked->last);
}

Test(audit_hostile, a_piece_that_reaches_into_another_segment_is_refused)
{
    struct audit_world *world = world_with(1500);
    world->puppet = send_too_much;
    audit_node_start(world, 0, 1500);
    audit_set_peers(world->nodes[0].audit, (const uint64_t[]){2}, 1);
    WAIT_UNTIL(atomic_load(&world->frames) >= 2);
    start_with(world, 2, 1500);
    audit_connect(world);
    WAIT_UNTIL(has_all(&world->nodes[0], 1500));
    audit_world_free(world);
}

/* Node 2 claims that no records need to be retained. Node 3 does not have the records yet. */
static void one_forgets(struct audit_node *asker, uint64_t asked_id, const struct audit_frame_range *asked)
{
    send_nothing(asker, asked_id, asked->sequence, asked_id == 2 ? UINT64_C(1000000000000000) : 0);
}

Test(audit_hostile, a_node_with_zero_retention_does_not_affect_the_others)
{
    struct audit_world *world = world_with(1500);
    struct audit_node *node = &world->nodes[0];
    world->puppet = one_forgets;
    start_with(world, 0, 500);
    install_snapshot(node, 1000);
    audit_node_deliver(node, 1500);
    audit_set_peers(node->audit, (const uint64_t[]){2, 3}, 2);
    uint64_t frames = atomic_load(&world->frames);
    WAIT_UNTIL(atomic_load(&world->frames) >= frames + 5);
    expect_eq(oldest(node), 1);
    start_with(world, 2, 1500);
    WAIT_UNTIL(has_all(node, 1500));
    expect_eq(audit_count(node), 1500);
    audit_world_free(world);
}

/* The last peer is removed while its response is in flight. */
static void leaves_and_answers(struct audit_node *asker, uint64_t asked_id, const struct audit_frame_range *asked)
{
    audit_set_peers(asker->audit, (const uint64_t[]){0}, 0);
    send_records(asker, asked_id, asked->sequence, asked->first, asked->last);
}

Test(audit_hostile, a_response_from_a_node_that_has_left_is_accepted)
{
    struct audit_world *world = world_with(900);
    struct audit_node *node = &world->nodes[0];
    world->puppet = leaves_and_answers;
    audit_node_start(world, 0, 500);
    audit_node_deliver(node, 900);
    audit_set_peers(node->audit, (const uint64_t[]){2}, 1);
    WAIT_UNTIL(has_all(node, 900));
    expect_eq(oldest(node), 1);
    audit_world_free(world);
}

/* When a peer reports that old records need not be retained, records that only this node has are quarantined, not
 * deleted. This applies even if there is no other peer. */
Test(audit_hostile, records_that_only_this_node_has_are_not_removed_on_reports_from_others)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    char command[256];
    world->puppet = one_forgets;
    start_with(world, 0, 2500);
    install_snapshot(node, 3000);
    audit_node_deliver(node, 3500);
    WAIT_UNTIL(audit_now(node).newest == 3500);
    audit_set_peers(node->audit, (const uint64_t[]){2}, 1);
    WAIT_UNTIL(has_all(node, 3500));
    expect_eq(oldest(node), 3001);
    audit_node_stop(node);
    (void)snprintf(
        command, sizeof command,
        "cd %s/audit && test $(for f in 0*; do sqlite3 $f 'SELECT count(*) FROM records'; done | paste -sd+ |"
        " bc) = 3000",
        node->dir);
    expect_eq(system(command), 0);
    audit_world_free(world);
}

/* Node 3 fetched the records that node 1 still had, and serves them as node 1 would. */
Test(audit_hostile, the_retention_limit_of_others_can_be_learned_indirectly)
{
    struct audit_world *world = world_with(2500);
    struct audit_job job;
    world->keep_ms = 499 * 1000;
    audit_node_start(world, 0, 0);
    audit_set_time(world->nodes[0].audit, AUDIT_TIME_MS + 2500 * 1000);
    audit_node_deliver(&world->nodes[0], 2500);
    WAIT_UNTIL(oldest(&world->nodes[0]) == 2001);
    audit_node_start(world, 2, 2500);
    WAIT_UNTIL(audit_now(&world->nodes[2]).newest == 2500);
    audit_job_init(&job, AUDIT_QUERY); /* After this query, the node's reader has the catalog open. */
    job.page = 1;
    audit_node_run_job(&world->nodes[2], &job);
    expect_eq(job.error.code, LAPSE_UNAVAILABLE);
    audit_job_clear(&job);
    audit_connect(world);
    WAIT_UNTIL(has_all(&world->nodes[2], 2500));
    audit_node_stop(&world->nodes[0]);
    audit_node_start(world, 1, 2500);
    audit_set_peers(world->nodes[1].audit, (const uint64_t[]){3}, 1);
    WAIT_UNTIL(has_all(&world->nodes[1], 2500));
    expect_eq(oldest(&world->nodes[1]), 2001);
    audit_world_free(world);
}

/* --- gaps --------------------------------------------------------------------------------------------------------- */

/* Records are missing before each delivered record except the first. No further events occur afterwards. */
Test(audit_hostile, untracked_gaps_are_all_closed_without_new_records)
{
    enum { GAPS = LIMIT_AUDIT_GAPS + 10, EVENTS = 10 * GAPS };
    struct audit_world *world = world_with(EVENTS);
    struct audit_node *node = &world->nodes[0];
    start_with(world, 0, 5);
    for (uint64_t at = 10; at <= EVENTS; at += 10) {
        install_snapshot(node, at - 1);
        audit_node_deliver(node, at);
    }
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM gaps") == LIMIT_AUDIT_GAPS);
    start_with(world, 1, EVENTS);
    audit_connect(world);
    WAIT_UNTIL(has_all(node, EVENTS));
    expect_eq(audit_count(node), EVENTS);
    audit_world_free(world);
}

/* Each node lacks the record just before the other node's missing range, but has that record's hash. */
Test(audit_hostile, two_nodes_fill_the_adjacent_gaps_of_each_other)
{
    struct audit_world *world = world_with(500);
    struct audit_node *a = &world->nodes[0], *b = &world->nodes[1];
    start_with(world, 0, 100);
    start_with(world, 1, 50);
    install_snapshot(a, 200);
    audit_node_deliver(a, 500);
    install_snapshot(b, 100);
    audit_node_deliver(b, 200);
    WAIT_UNTIL(audit_now(b).newest == 200);
    install_snapshot(b, 300);
    audit_node_deliver(b, 500);
    WAIT_UNTIL(audit_now(a).newest == 500 && audit_now(b).newest == 500);
    audit_connect(world);
    WAIT_UNTIL(has_all(a, 500) && has_all(b, 500));
    audit_world_free(world);
}

/* Two snapshots from the leader arrive in direct succession. */
Test(audit_hostile, adjacent_gaps_merge_and_are_not_corruption)
{
    struct audit_world *world = world_with(500);
    struct audit_node *node = &world->nodes[0];
    start_with(world, 0, 50);
    install_snapshot(node, 100);
    WAIT_UNTIL(((void)audit_flush(node->audit), audit_now(node).newest == 100));
    install_snapshot(node, 300);
    WAIT_UNTIL(((void)audit_flush(node->audit), audit_now(node).newest == 300));
    audit_node_deliver(node, 500);
    start_with(world, 1, 500);
    audit_connect(world);
    WAIT_UNTIL(has_all(node, 500));
    expect_eq(audit_now(node).corrupt, 0);
    expect_eq(audit_now(node).gaps_total, 1);
    audit_world_free(world);
}

/* The query's cursor points beyond the missing records, which may include the event that ended the grant. */
Test(audit_hostile, active_grants_are_not_reported_if_their_end_may_be_in_a_gap)
{
    struct audit_world *world = world_with(200);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    start_with(world, 0, 50);
    install_snapshot(node, 100);
    audit_node_deliver(node, 200);
    WAIT_UNTIL(audit_now(node).newest == 200);
    audit_job_init(&job, AUDIT_QUERY);
    job.page = 10;
    job.descending = job.in_force = true;
    job.filter.from_ms = AUDIT_TIME_MS + 150 * 1000;
    job.cursor = 40;
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_UNAVAILABLE);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit_hostile, records_removed_between_two_pages_are_reported)
{
    enum { EVENTS = 9500 };
    struct audit_world *world = world_with(EVENTS);
    struct audit_node *node = &world->nodes[0];
    struct audit_job page, timeline;
    const struct grant_id id = chain_grant_id(1);
    start_with(world, 0, EVENTS);
    WAIT_UNTIL(n_closed(node) == 9);
    audit_job_init(&page, AUDIT_QUERY);
    page.page = 100;
    audit_job_init(&timeline, AUDIT_EVIDENCE);
    memcpy(timeline.filter.grant, &id, sizeof id);
    audit_node_run_job(node, &page);
    audit_node_run_job(node, &timeline);
    expect(page.more && timeline.more);
    audit_node_stop(node);
    world->keep_ms = 499 * 1000;
    audit_node_start(world, 0, EVENTS);
    audit_set_time(node->audit, AUDIT_TIME_MS + EVENTS * 1000);
    WAIT_UNTIL(oldest(node) == 9001 && has_all(node, EVENTS));
    audit_node_run_job(node, &page);
    audit_node_run_job(node, &timeline);
    expect_eq(page.error.code, LAPSE_OUT_OF_RANGE);
    expect_eq(timeline.error.code, LAPSE_OUT_OF_RANGE);
    audit_job_clear(&page);
    audit_job_clear(&timeline);
    audit_world_free(world);
}

/* The record that names the grant's owner is among the missing records. */
Test(audit_hostile, a_caller_limited_to_its_own_records_also_sees_a_gap)
{
    struct audit_world *world = world_with(200);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    const struct grant_id id = chain_grant_id(1);
    start_with(world, 0, 1);
    install_snapshot(node, 100);
    audit_node_deliver(node, 200);
    WAIT_UNTIL(audit_now(node).newest == 200);
    audit_job_init(&job, AUDIT_QUERY);
    job.page = 10;
    job.viewer = slice_str("user:dev1");
    memcpy(job.filter.grant, &id, sizeof id);
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_UNAVAILABLE);
    audit_job_clear(&job);
    audit_world_free(world);
}

/* --- lost records ------------------------------------------------------------------------------------------------- */

/* Starts node `i` with the records up to `last`, except for those in `gap`. */
static struct audit_node *start_without(struct audit_world *world, uint32_t i, struct revision_range gap, uint64_t last)
{
    struct audit_node *node = &world->nodes[i];
    start_with(world, i, gap.first - 1);
    install_snapshot(node, gap.last);
    audit_node_deliver(node, last);
    WAIT_UNTIL(audit_now(node).newest == last);
    return node;
}

static void declare_lost(struct audit_node *node, struct revision_range range)
{
    audit_set_loss(node->audit, &(struct audit_loss){.n_ranges = 1, .ranges = {range}});
}

Test(audit_hostile, readers_get_the_records_up_to_a_loss_and_then_an_error_that_names_it)
{
    struct audit_world *world = world_with(300);
    const struct revision_range lost = {101, 200};
    struct audit_node *node = start_without(world, 0, lost, 300);
    struct audit_job tail, query;
    declare_lost(node, lost);
    audit_job_init(&tail, AUDIT_TAIL);
    audit_job_init(&query, AUDIT_QUERY);
    tail.page = query.page = 1000;
    tail.cursor = 1;
    query.descending = true;
    audit_node_run_job(node, &tail);
    audit_node_run_job(node, &query);
    expect(tail.error.code == LAPSE_OK && tail.cursor == 101);
    expect(query.error.code == LAPSE_OK && query.more && query.cursor == 200);
    audit_node_run_job(node, &tail);
    audit_node_run_job(node, &query);
    expect(tail.error.code == LAPSE_DATA_LOSS && tail.revision == 200, "a webhook resumes after the loss");
    expect(query.error.code == LAPSE_DATA_LOSS && strstr(query.error.message, "101 to 200") != NULL);
    expect_eq(audit_now(node).corrupt, 0);
    audit_job_clear(&tail);
    audit_job_clear(&query);
    audit_world_free(world);
}

Test(audit_hostile, evidence_fails_if_a_loss_follows_the_request)
{
    struct audit_world *world = world_with(50);
    const struct revision_range lost = {101, 200};
    const struct grant_id id = chain_grant_id(11);
    const struct grant grant = {.id = id, .subject = slice_str("user:dev1"), .resource = slice_str("db/prod/1")};
    chain_add(&world->chain, &(struct event_message){.type = STORE_EVENT_REQUESTED, .grant = &grant});
    chain_grow(&world->chain, 300);
    struct audit_node *node = start_without(world, 0, lost, 300);
    struct audit_job job;
    declare_lost(node, lost);
    audit_job_init(&job, AUDIT_EVIDENCE);
    memcpy(job.filter.grant, &id, sizeof id);
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_DATA_LOSS);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit_hostile, a_gap_that_no_peer_can_fill_does_not_block_older_gaps)
{
    struct audit_world *world = world_with(500);
    struct audit_node *node = start_without(world, 0, (struct revision_range){101, 200}, 300);
    install_snapshot(node, 400);
    audit_node_deliver(node, 500);
    WAIT_UNTIL(audit_now(node).newest == 500);
    start_without(world, 1, (struct revision_range){301, 400}, 500);
    audit_connect(world);
    WAIT_UNTIL(audit_now(node).revision == 300);
    audit_world_free(world);
}

Test(audit_hostile, segments_after_a_loss_are_closed_and_retention_removes_the_loss)
{
    struct audit_world *world = world_with(3500);
    const struct revision_range lost = {501, 1200};
    struct audit_node *node = start_without(world, 0, lost, 3500);
    WAIT_UNTIL(n_closed(node) == 1);
    declare_lost(node, lost);
    audit_set_keep(node->audit, 0, 1);
    WAIT_UNTIL(oldest(node) == 3001 && has_all(node, 3500));
    audit_node_stop(node);
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(has_all(node, 3500));
    expect_eq(audit_now(node).corrupt, 0);
    audit_world_free(world);
}

/* Node 3 has joined at the same time, so only node 2 responds that the records were deleted. */
Test(audit_hostile, records_that_were_deleted_on_purpose_are_no_gap_of_nodes_that_join_together)
{
    struct audit_world *world = world_with(1500);
    struct audit_node *node = &world->nodes[0];
    world->puppet = one_forgets;
    audit_node_start(world, 0, 1000);
    audit_node_deliver(node, 1500);
    audit_set_loss(node->audit, &(struct audit_loss){.deleted_before = 1001});
    audit_set_peers(node->audit, (const uint64_t[]){2, 3}, 2);
    WAIT_UNTIL(has_all(node, 1500));
    expect_eq(oldest(node), 1001);
    audit_world_free(world);
}

/* --- the disk ----------------------------------------------------------------------------------------------------- */

Test(audit_hostile, a_segment_missing_from_the_catalog_is_fetched_again_once)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    start_with(world, 0, 3500);
    start_with(world, 1, 3500);
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    audit_execute(node, AUDIT_CATALOG, "DELETE FROM segments WHERE first = 1001");
    audit_node_start(world, 0, 3500);
    audit_connect(world);
    WAIT_UNTIL(audit_now(node).corrupt >= 1 && has_all(node, 3500));
    expect_eq(audit_now(node).corrupt, 1);
    expect_eq(audit_count(node), 3500);
    audit_world_free(world);
}

Test(audit_hostile, expired_records_are_removed_at_start_and_are_not_corruption)
{
    enum { SEGMENT = 5000, EVENTS = 3 * SEGMENT + 10 }; /* A segment has more records than one verification batch. */
    struct audit_world *world = world_with(EVENTS);
    struct audit_node *node = &world->nodes[0];
    world->segment_records = SEGMENT;
    start_with(world, 0, EVENTS);
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    world->keep_ms = 1;
    audit_node_start(world, 0, EVENTS);
    audit_set_time(node->audit, AUDIT_TIME_MS + (EVENTS + 10) * 1000);
    WAIT_UNTIL(oldest(node) == 3 * SEGMENT + 1);
    WAIT_UNTIL(has_all(node, EVENTS));
    expect_eq(audit_now(node).corrupt, 0);
    audit_world_free(world);
}

Test(audit_hostile, only_the_missing_adjacent_segments_are_fetched_again)
{
    struct audit_world *world = world_with(4500);
    struct audit_node *node = &world->nodes[0];
    char command[256];
    start_with(world, 0, 4500);
    start_with(world, 1, 4500);
    WAIT_UNTIL(n_closed(node) == 4);
    audit_node_stop(node);
    (void)snprintf(command, sizeof command, "cd %s/audit && rm 000000001001.db 000000002001.db", node->dir);
    expect_eq(system(command), 0);
    audit_node_start(world, 0, 4500);
    audit_connect(world);
    WAIT_UNTIL(audit_now(node).corrupt >= 2 && has_all(node, 4500));
    expect_eq(audit_now(node).corrupt, 2);
    expect_eq(audit_count(node), 4500);
    audit_world_free(world);
}

/* Applies `damage` to the node's files, and expects the node to list its segments again. The cluster has one node, so
 * no peer can supply the records. */
static void expect_listed_again(const char *damage)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    char command[256];
    start_with(world, 0, 3500);
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    (void)snprintf(command, sizeof command, "cd %s/audit && %s", node->dir, damage);
    expect_eq(system(command), 0);
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(has_all(node, 3500));
    WAIT_UNTIL(n_closed(node) == 3);
    expect_eq(audit_count(node), 3500);
    audit_world_free(world);
}

Test(audit_hostile, a_missing_catalog_is_rebuilt_from_the_segments)
{
    expect_listed_again("rm catalog.db");
}

Test(audit_hostile, a_corrupt_catalog_is_rebuilt_from_the_segments)
{
    expect_listed_again("head -c 9000 /dev/urandom > catalog.db");
}

/* The segment is closed and verified, so startup does not check it again. A reader must detect the damage. */
static void expect_found_by_reader(const char *table)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    char command[512];
    start_with(world, 0, 3500);
    start_with(world, 1, 3500);
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE is_verified") == 3);
    audit_node_stop(node);
    (void)snprintf(command, sizeof command,
                   "cd %s/audit && yes | dd of=000000001001.db conv=notrunc bs=16384 count=1 iflag=fullblock"
                   " seek=$(sqlite3 000000001001.db \"SELECT rootpage - 1 FROM sqlite_schema WHERE name = '%s'\") 2>&1",
                   node->dir, table);
    expect_eq(system(command), 0);
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(has_all(node, 3500) && audit_head_revision(node->audit) == 3500);
    audit_connect(world);
    audit_job_init(&job, AUDIT_QUERY);
    job.page = 1000;
    job.cursor = 1001;
    job.filter.subject = slice_str("user:dev3");
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_UNAVAILABLE);
    WAIT_UNTIL(audit_now(node).corrupt == 1 && has_all(node, 3500));
    job.cursor = 1001;
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit_hostile, corrupt_records_found_by_a_reader_are_repaired)
{
    expect_found_by_reader("records");
}

Test(audit_hostile, a_corrupt_index_found_by_a_reader_is_repaired)
{
    expect_found_by_reader("records_subject");
}

/* A node that has stopped fetching a range of expired records has a segment that lacks its beginning. */
Test(audit_hostile, a_segment_without_its_first_records_is_closed_and_removed_like_others)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    world->puppet = one_forgets;
    audit_node_start(world, 0, 500);
    audit_node_deliver(node, 3500);
    audit_set_peers(node->audit, (const uint64_t[]){2}, 1);
    WAIT_UNTIL(has_all(node, 3500));
    expect_eq(oldest(node), 501);
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    world->keep_ms = 1499 * 1000;
    audit_node_start(world, 0, 3500);
    audit_set_time(node->audit, AUDIT_TIME_MS + 3500 * 1000);
    WAIT_UNTIL(oldest(node) == 2001);
    expect_eq(audit_now(node).corrupt, 0);
    audit_world_free(world);
}

Test(audit_hostile, a_leader_whose_clock_is_years_ahead_causes_no_deletion)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    const int64_t years_ms = INT64_C(100) * 365 * 24 * 3600 * 1000;
    world->keep_ms = years_ms / 2;
    start_with(world, 0, 3500);
    audit_set_time(node->audit, AUDIT_TIME_MS + years_ms);
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    expect_eq(audit_count(node), 3500);
    audit_world_free(world);
}

/* Quarantined or unrelated files must not cause records to be deleted. */
Test(audit_hostile, unrelated_files_do_not_count_toward_retention)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    char command[256];
    (void)snprintf(command, sizeof command, "mkdir -m 700 %s/audit && truncate -s 1G %s/audit/000000000001.db.bad-7",
                   node->dir, node->dir);
    expect_eq(system(command), 0);
    world->keep_bytes = 256 * 1024 * 1024;
    start_with(world, 0, 3500);
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE is_verified") == 3);
    WAIT_UNTIL(has_all(node, 3500) && audit_head_revision(node->audit) == 3500);
    expect_eq(oldest(node), 1);
    audit_world_free(world);
}

/* The external reader could be a backup program or an operator who inspects the file. */
Test(audit_hostile, an_external_reader_of_a_full_segment_does_not_block_writes)
{
    struct audit_world *world = world_with(3000);
    struct audit_node *node = &world->nodes[0];
    char path[160];
    sqlite3 *reader = NULL;
    start_with(world, 0, 500);
    (void)snprintf(path, sizeof path, "%s/audit/000000000001.db", node->dir);
    expect_eq(sqlite3_open(path, &reader), SQLITE_OK);
    expect_eq(sqlite3_exec(reader, "BEGIN; SELECT count(*) FROM records", NULL, NULL, NULL), SQLITE_OK);
    int64_t began_us = clock_boot_us();
    for (uint64_t told = 1000; told <= 2900; told += 100) {
        audit_node_deliver(node, told);
        WAIT_UNTIL(has_all(node, told));
    }
    expect_lt(clock_boot_us() - began_us, 10ll * 1000 * 1000, "it waits for the reader");
    expect_eq(n_closed(node), 0);
    expect_eq(sqlite3_close(reader), SQLITE_OK);
    WAIT_UNTIL(n_closed(node) == 2);
    audit_world_free(world);
}

Test(audit_hostile, a_record_before_the_first_retained_one_is_not_found)
{
    struct audit_world *world = world_with(10);
    struct audit_db *db = NULL;
    struct lapse_error error;
    struct chain_head head = {.hash = {1}};
    expect(lapse_is_ok(audit_db_open(world->nodes[0].dir, AUDIT_DB_WRITE, 1000, &db, &error)));
    expect(lapse_is_ok(audit_db_forget(db, 1500, &head, &error)));
    expect_eq(audit_db_hash(db, 0, &head, &error).code, LAPSE_NOT_FOUND);
    expect_eq(audit_db_hash(db, 1498, &head, &error).code, LAPSE_NOT_FOUND);
    expect(lapse_is_ok(audit_db_hash(db, 1499, &head, &error)));
    audit_db_close(db);
    audit_world_free(world);
}
