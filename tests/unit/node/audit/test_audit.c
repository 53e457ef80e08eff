/* Tests that the audit database keeps every submitted record despite failures of the node, a file, the disk or other
 * nodes. */

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/audit/audit_sign.h"
#include "node/audit/db/audit_db.h"
#include "node/audit/limits.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/unit.h"

/* Returns the number of quarantined files. A quarantined directory counts once. */
static int count_aside(const struct audit_node *node)
{
    char command[256];
    (void)snprintf(command, sizeof command,
                   "exit $(find %s -name '*.bad-*' ! -name '*-wal' ! -name '*-shm' ! -path '*.bad-*/*' | wc -l)",
                   node->dir);
    int status = system(command);
    CHECK(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void expect_equal(const struct audit_node *a, const struct audit_node *b)
{
    char first[65], second[65];
    audit_digest(a, first);
    audit_digest(b, second);
    expect_str_eq(first, second);
}

/* --- durability --------------------------------------------------------------------------------------------------- */

Test(audit, records_are_written_and_survive_a_restart)
{
    struct audit_world *world = world_with(5000);
    struct audit_node *node = &world->nodes[0];
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, 5000);
    WAIT_UNTIL(has_all(node, 5000));
    audit_node_stop(node);
    expect_eq(audit_count(node), 5000);
    /* The store starts from its snapshot, and the Raft log replays the later events. */
    audit_node_start(world, 0, 3000);
    audit_node_deliver(node, 5000);
    WAIT_UNTIL(has_all(node, 5000) && audit_head_revision(node->audit) > 0);
    expect_eq(audit_now(node).corrupt, 0);
    audit_node_stop(node);
    expect_eq(audit_count(node), 5000);
    audit_world_free(world);
}

Test(audit, the_log_may_be_dropped_once_everything_is_on_the_disk)
{
    struct audit_world *world = world_with(100);
    struct audit_node *node = &world->nodes[0];
    audit_node_start(world, 0, 0);
    expect_not(audit_is_durable(node->audit, 100));
    audit_node_deliver(node, 99);
    WAIT_UNTIL(has_all(node, 99));
    expect_not(audit_is_durable(node->audit, 100));
    audit_node_deliver(node, 100);
    WAIT_UNTIL(audit_is_durable(node->audit, 100));
    expect_eq(audit_count(node), 100);
    audit_world_free(world);
}

/* --- batching ----------------------------------------------------------------------------------------------------- */

#define AN_HOUR_US (3600ll * 1000 * 1000)
#define NAP_US 50000

/* Returns a test cluster that has written one record. Further records stay buffered for an hour unless a flush is
 * triggered, or for `tail_gather_us` while a reader tails the records. */
static struct audit_world *gathering_world(int64_t tail_gather_us)
{
    struct audit_world *world = world_with(5000);
    world->gather_us = AN_HOUR_US;
    world->tail_gather_us = tail_gather_us;
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], 1);
    WAIT_UNTIL(has_all(&world->nodes[0], 1));
    return world;
}

Test(audit, records_are_batched_in_one_transaction_until_the_node_stops)
{
    struct audit_world *world = gathering_world(AN_HOUR_US);
    struct audit_node *node = &world->nodes[0];
    audit_node_deliver(node, 50);
    (void)usleep(NAP_US);
    expect_eq(audit_now(node).newest, 1);
    audit_node_stop(node);
    expect_eq(audit_count(node), 50);
    audit_world_free(world);
}

Test(audit, a_query_flushes_the_batch_only_if_it_needs_its_records)
{
    struct audit_world *world = gathering_world(AN_HOUR_US);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    audit_job_init(&job, AUDIT_QUERY);
    job.page = 100;
    job.up_to = 1;
    audit_node_deliver(node, 50);
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK);
    expect_eq(audit_now(node).newest, 1);
    job.up_to = 50;
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK);
    WAIT_UNTIL(audit_now(node).newest == 50);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit, a_tailing_reader_does_not_flush_the_batch)
{
    struct audit_world *world = gathering_world(AN_HOUR_US);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    audit_job_init(&job, AUDIT_TAIL);
    job.cursor = 2;
    job.up_to = 1;
    job.head_seen = audit_head_revision(node->audit);
    job.deadline_us = clock_boot_us() + NAP_US;
    audit_node_deliver(node, 50);
    audit_node_run_job(node, &job);
    expect_eq(audit_now(node).newest, 1);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit, a_tailing_reader_shortens_the_time_for_which_records_are_batched)
{
    struct audit_world *world = gathering_world(2 * NAP_US);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    WAIT_UNTIL(audit_head_revision(node->audit) == 1);
    audit_job_init(&job, AUDIT_TAIL);
    job.cursor = 2;
    job.page = 100;
    job.head_seen = 1;
    audit_node_deliver(node, 50);
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
    expect_eq(job.revision, 50);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit, a_check_of_a_position_flushes_the_batch_only_if_the_position_is_in_it)
{
    struct audit_world *world = gathering_world(AN_HOUR_US);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    audit_job_init(&job, AUDIT_CHECK);
    job.epoch = AUDIT_EPOCH;
    job.up_to = 50;
    job.seen = world->chain.places[1];
    audit_node_deliver(node, 50);
    audit_node_run_job(node, &job);
    expect_eq(job.verdict, AUDIT_AGREES);
    expect_eq(audit_count(node), 1);
    job.seen = world->chain.places[40];
    job.seen.head.hash[0] ^= 1;
    audit_node_run_job(node, &job);
    expect_eq(job.verdict, AUDIT_ROLLBACK);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit, the_signed_head_of_another_node_flushes_the_batch_for_the_comparison)
{
    struct audit_world *world = gathering_world(AN_HOUR_US);
    audit_node_deliver(&world->nodes[0], 50);
    audit_node_start(world, 1, 0);
    audit_connect(world);
    audit_node_deliver(&world->nodes[1], 50);
    WAIT_UNTIL(audit_now(&world->nodes[0]).newest == 50);
    audit_world_free(world);
}

Test(audit, pending_log_compaction_flushes_the_batch)
{
    struct audit_world *world = gathering_world(AN_HOUR_US);
    struct audit_node *node = &world->nodes[0];
    audit_node_deliver(node, 50);
    WAIT_UNTIL(audit_is_durable(node->audit, 50));
    audit_world_free(world);
}

Test(audit, enough_records_are_written_without_waiting_for_more)
{
    struct audit_world *world = gathering_world(AN_HOUR_US);
    struct audit_node *node = &world->nodes[0];
    audit_node_deliver(node, 5000);
    WAIT_UNTIL(audit_now(node).newest == 5000);
    audit_world_free(world);
}

Test(audit, a_record_that_contradicts_the_log_quarantines_the_file)
{
    struct audit_world *world = world_with(200);
    struct audit_node *node = &world->nodes[0];
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, 200);
    WAIT_UNTIL(has_all(node, 200));
    audit_node_stop(node);
    audit_execute(node, 150, "UPDATE records SET hash = zeroblob(32) WHERE revision = 150");
    audit_node_start(world, 0, 100);
    audit_node_deliver(node, 200);
    WAIT_UNTIL(audit_now(node).corrupt == 1);
    WAIT_UNTIL(audit_now(node).newest == 200);
    expect_eq(count_aside(node), 1);
    audit_world_free(world);
}

/* --- gaps --------------------------------------------------------------------------------------------------------- */

Test(audit, a_new_node_gets_everything_from_the_others)
{
    struct audit_world *world = world_with(6000);
    for (uint32_t i = 0; i < 2; i++) {
        audit_node_start(world, i, 0);
        audit_node_deliver(&world->nodes[i], 6000);
        WAIT_UNTIL(has_all(&world->nodes[i], 6000));
    }
    audit_node_start(world, 2, 5500); /* The node starts at a later revision, as after a snapshot from the leader. */
    audit_connect(world);
    audit_node_deliver(&world->nodes[2], 6000);
    WAIT_UNTIL(has_all(&world->nodes[2], 6000));
    expect_geq(audit_now(&world->nodes[2]).gaps_total, 1);
    for (uint32_t i = 0; i < AUDIT_NODES; i++)
        audit_node_stop(&world->nodes[i]);
    expect_equal(&world->nodes[0], &world->nodes[2]);
    audit_world_free(world);
}

Test(audit, a_gap_is_still_known_after_a_restart)
{
    struct audit_world *world = world_with(3000);
    audit_node_start(world, 2, 0);
    audit_node_deliver(&world->nodes[2], 1000);
    WAIT_UNTIL(has_all(&world->nodes[2], 1000));
    audit_replaced(world->nodes[2].audit, &world->chain.places[2000]);
    world->nodes[2].told = 2000;
    audit_node_deliver(&world->nodes[2], 2500);
    WAIT_UNTIL(audit_now(&world->nodes[2]).newest == 2500);
    expect_eq(audit_now(&world->nodes[2]).revision, 1000);
    audit_node_stop(&world->nodes[2]);
    audit_node_start(world, 2, 2400);
    audit_node_deliver(&world->nodes[2], 3000);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], 3000);
    audit_connect(world);
    WAIT_UNTIL(has_all(&world->nodes[2], 3000));
    expect_eq(audit_now(&world->nodes[2]).corrupt, 0);
    for (uint32_t i = 0; i < AUDIT_NODES; i++)
        audit_node_stop(&world->nodes[i]);
    expect_equal(&world->nodes[0], &world->nodes[2]);
    audit_world_free(world);
}

Test(audit, a_lone_node_fills_a_gap_from_its_log_after_a_restart)
{
    struct audit_world *world = world_with(300);
    struct audit_node *node = &world->nodes[0];
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, 100);
    audit_replaced(node->audit, &world->chain.places[200]);
    node->told = 200;
    audit_node_deliver(node, 300);
    WAIT_UNTIL(audit_now(node).newest == 300);
    audit_node_stop(node);
    audit_node_start(world, 0, 150);
    audit_node_deliver(node, 300);
    WAIT_UNTIL(audit_count(node) == 250);
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT last FROM gaps") == 150);
    audit_node_stop(node);
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, 300);
    WAIT_UNTIL(has_all(node, 300));
    expect_eq(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM gaps"), 0);
    audit_world_free(world);
}

Test(audit, unverifiable_records_are_discarded_and_fetched_from_another_node)
{
    struct audit_world *world = world_with(2000);
    for (uint32_t i = 0; i < 2; i++) {
        audit_node_start(world, i, 0);
        audit_node_deliver(&world->nodes[i], 2000);
        WAIT_UNTIL(has_all(&world->nodes[i], 2000));
    }
    atomic_store(&world->liar, 1);
    audit_node_start(world, 2, 2000);
    audit_set_peers(world->nodes[2].audit, (const uint64_t[]){1}, 1);
    uint64_t frames = atomic_load(&world->frames);
    WAIT_UNTIL(atomic_load(&world->frames) >= frames + 4);
    expect_eq(audit_now(&world->nodes[2]).revision, 0);
    audit_connect(world);
    WAIT_UNTIL(has_all(&world->nodes[2], 2000));
    for (uint32_t i = 0; i < AUDIT_NODES; i++)
        audit_node_stop(&world->nodes[i]);
    expect_equal(&world->nodes[0], &world->nodes[2]);
    audit_world_free(world);
}

Test(audit, a_full_queue_causes_a_gap_and_never_blocks)
{
    struct audit_world *world = audit_world_new();
    struct audit_node *node = &world->nodes[0];
    /* The audit thread receives no records before a flush, so the queue fills up regardless of disk speed. */
    const uint32_t n = LIMIT_AUDIT_QUEUE_BYTES / 1000 + 10;
    char reason[1000];
    memset(reason, 'r', sizeof reason);
    const struct grant grant = {
        .id = chain_grant_id(1), .state = GRANT_REVOKED, .reason = slice_of(reason, sizeof reason)};
    struct event_message words = {.type = 6, .grant = &grant};
    while (world->chain.n < n)
        chain_add(&world->chain, &words);
    audit_node_start(world, 0, 0);
    audit_node_start(world, 1, 0);
    /* Deliver the events to the other node slowly, so that its queue does not overflow. */
    for (uint32_t told = 0; told < n;) {
        told = n - told > 10000 ? told + 10000 : n;
        audit_node_deliver(&world->nodes[1], told);
        WAIT_UNTIL(has_all(&world->nodes[1], told));
    }
    for (uint32_t i = 0; i < n; i++) {
        node->told++;
        audit_event(node->audit, &world->chain.places[node->told], world->chain.events[node->told - 1],
                    blob_slice(world->chain.events[node->told - 1]));
    }
    WAIT_UNTIL(audit_flush(node->audit));
    WAIT_UNTIL(audit_now(node).newest > 1000);
    WAIT_UNTIL(((void)audit_flush(node->audit), audit_now(node).newest == n));
    expect_eq(audit_now(node).gaps_total, 1);
    expect_lt(audit_now(node).revision, n);
    audit_connect(world);
    WAIT_UNTIL(has_all(node, n));
    audit_world_free(world);
}

/* --- a file that was changed -------------------------------------------------------------------------------------- */

static void expect_repaired(uint64_t revision, const char *damage)
{
    struct audit_world *world = world_with(3000);
    for (uint32_t i = 0; i < 2; i++) {
        audit_node_start(world, i, 0);
        audit_node_deliver(&world->nodes[i], 3000);
        WAIT_UNTIL(has_all(&world->nodes[i], 3000));
    }
    audit_node_stop(&world->nodes[0]);
    audit_execute(&world->nodes[0], revision, damage);
    audit_node_start(world, 0, 3000);
    audit_connect(world);
    WAIT_UNTIL(audit_now(&world->nodes[0]).corrupt == 1);
    WAIT_UNTIL(has_all(&world->nodes[0], 3000));
    expect_geq(count_aside(&world->nodes[0]), 1);
    audit_node_stop(&world->nodes[0]);
    audit_node_stop(&world->nodes[1]);
    expect_equal(&world->nodes[0], &world->nodes[1]);
    audit_world_free(world);
}

Test(audit, a_changed_event_is_found_at_start_and_repaired_from_a_peer)
{
    expect_repaired(1234,
                    "UPDATE records SET event = replace(CAST(event AS TEXT), '4711', '4712') WHERE revision = 1234");
}

Test(audit, a_changed_hash_is_found_at_start_and_repaired_from_a_peer)
{
    expect_repaired(1234, "UPDATE records SET hash = zeroblob(32) WHERE revision = 1234");
}

Test(audit, a_column_that_differs_from_the_event_is_found_at_start)
{
    expect_repaired(1234, "UPDATE records SET subject = 'user:nobody' WHERE revision = 1234");
}

Test(audit, a_deleted_record_is_found_at_start)
{
    expect_repaired(1234, "DELETE FROM records WHERE revision = 1234");
}

Test(audit, a_last_record_that_was_changed_is_found_by_the_stores_head)
{
    expect_repaired(3000, "UPDATE records SET hash = zeroblob(32) WHERE revision = 3000");
}

/* Starts a node after `program` has created something at the path of its catalog, which is the last argument. */
static struct audit_world *start_with_catalog(const char *program)
{
    struct audit_world *world = world_with(10);
    char command[256];
    (void)snprintf(command, sizeof command, "cd %s && mkdir audit && cd audit && %s catalog.db", world->nodes[0].dir,
                   program);
    CHECK(system(command) == 0);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], 10);
    return world;
}

Test(audit, a_catalog_that_is_not_a_database_is_quarantined)
{
    const char *const programs[] = {"head -c 20000 /dev/urandom >", "mkdir"};
    for (size_t i = 0; i < ARRAY_LEN(programs); i++) {
        struct audit_world *world = start_with_catalog(programs[i]);
        WAIT_UNTIL(has_all(&world->nodes[0], 10));
        expect_eq(count_aside(&world->nodes[0]), 1, "%s", programs[i]);
        audit_world_free(world);
    }
}

/* A link to itself is an error that the writer does not repair. */
Test(audit, the_writer_retries_while_it_cannot_open_the_catalog)
{
    struct audit_world *world = start_with_catalog("ln -s catalog.db");
    struct audit_node *node = &world->nodes[0];
    char path[128];
    WAIT_UNTIL(audit_now(node).is_stuck);
    expect_eq(audit_now(node).newest, 0u);
    expect(!audit_is_durable(node->audit, 10), "the log must not be dropped");
    (void)snprintf(path, sizeof path, "%s/audit/catalog.db", node->dir);
    expect_eq(unlink(path), 0);
    WAIT_UNTIL(has_all(node, 10));
    expect_eq(count_aside(node), 0);
    audit_world_free(world);
}

/* Creates an audit database that is self-consistent but contradicts the Raft log. `start` is the revision of the
 * store's snapshot. */
static void expect_other_history_put_aside(uint64_t start)
{
    struct audit_world *world = world_with(300), *fork = audit_world_new();
    const struct grant grant = {.id = chain_grant_id(3), .state = GRANT_ACTIVE, .subject = slice_str("user:mallory")};
    struct event_message words = {.type = 3, .grant = &grant, .actor = slice_str("user:mallory")};
    char command[256];
    chain_grow(&fork->chain, 50);
    chain_add(&fork->chain, &words);
    chain_grow(&fork->chain, 300);
    audit_node_start(fork, 0, 0);
    audit_node_deliver(&fork->nodes[0], 300);
    WAIT_UNTIL(has_all(&fork->nodes[0], 300));
    audit_node_stop(&fork->nodes[0]);
    (void)snprintf(command, sizeof command, "cp -r %s/* %s/", fork->nodes[0].dir, world->nodes[0].dir);
    expect_eq(system(command), 0);
    audit_node_start(world, 0, start);
    WAIT_UNTIL(start == 0 || audit_now(&world->nodes[0]).corrupt == 1);
    audit_node_deliver(&world->nodes[0], 300);
    WAIT_UNTIL(audit_now(&world->nodes[0]).corrupt == 1 && audit_now(&world->nodes[0]).newest == 300);
    expect_eq(count_aside(&world->nodes[0]), 1);
    audit_world_free(fork);
    audit_world_free(world);
}

Test(audit, a_database_of_another_history_is_found_by_the_snapshots_head)
{
    expect_other_history_put_aside(100);
}

Test(audit, a_database_of_another_history_is_found_by_the_log_that_is_applied_again)
{
    expect_other_history_put_aside(0);
}

/* --- segments ----------------------------------------------------------------------------------------------------- */

static int64_t n_closed(const struct audit_node *node)
{
    return audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE is_closed");
}

/* Returns a test cluster in which each node has three full segments of 1,000 records. */
static struct audit_world *world_with_closed(uint32_t nodes)
{
    struct audit_world *world = world_with(3500);
    for (uint32_t i = 0; i < nodes; i++) {
        audit_node_start(world, i, 0);
        audit_node_deliver(&world->nodes[i], 3500);
        WAIT_UNTIL(has_all(&world->nodes[i], 3500));
        WAIT_UNTIL(n_closed(&world->nodes[i]) == 3);
    }
    return world;
}

Test(audit, a_full_segment_is_closed_with_its_indexes_and_is_one_file)
{
    struct audit_world *world = world_with_closed(1);
    struct audit_node *node = &world->nodes[0];
    expect_eq(audit_number(node, 1001, "SELECT count(*) FROM sqlite_schema WHERE type = 'index'"), 6);
    expect_eq(audit_number(node, 3001, "SELECT count(*) FROM sqlite_schema WHERE type = 'index'"), 0);
    audit_node_stop(node);
    char command[128];
    (void)snprintf(command, sizeof command, "test $(ls %s/audit | grep -c 000000001001.db) = 1", node->dir);
    expect_eq(system(command), 0, "no other file remains");
    expect_eq(audit_count(node), 3500);
    audit_world_free(world);
}

Test(audit, a_closed_segment_that_was_verified_is_not_hashed_again_at_a_start)
{
    struct audit_world *world = world_with_closed(1);
    struct audit_node *node = &world->nodes[0];
    audit_node_stop(node);
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE is_verified") == 3);
    audit_node_stop(node);
    audit_execute(node, 1500, "UPDATE records SET subject = 'user:nobody' WHERE revision = 1500");
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(has_all(node, 3500) && audit_head_revision(node->audit) == 3500);
    expect_eq(audit_now(node).corrupt, 0);
    audit_world_free(world);
}

static void expect_one_fetched(const char *command_format, uint64_t first, uint64_t last)
{
    struct audit_world *world = world_with_closed(2);
    struct audit_node *node = &world->nodes[0];
    char command[256];
    audit_node_stop(node);
    (void)snprintf(command, sizeof command, command_format, node->dir);
    expect_eq(system(command), 0);
    audit_node_start(world, 0, 3500);
    WAIT_UNTIL(audit_now(node).corrupt == 1);
    WAIT_UNTIL(audit_now(node).newest == 3500);
    expect_eq(audit_now(node).revision, first - 1, "only the damaged records are missing");
    expect_eq(audit_count(node), 3500 - (int64_t)(last - first + 1));
    audit_connect(world);
    WAIT_UNTIL(has_all(node, 3500));
    WAIT_UNTIL(n_closed(node) == 3);
    audit_node_stop(node);
    audit_node_stop(&world->nodes[1]);
    expect_equal(node, &world->nodes[1]);
    audit_world_free(world);
}

Test(audit, only_the_damaged_record_of_a_closed_segment_is_fetched_again)
{
    expect_one_fetched(
        "cd %s/audit && sqlite3 000000001001.db \"UPDATE records SET event = 'x' WHERE revision = 1500\"", 1500, 1500);
}

Test(audit, a_truncated_closed_segment_is_fetched_again)
{
    expect_one_fetched("truncate -s 20000 %s/audit/000000001001.db", 1001, 2000);
}

Test(audit, a_missing_closed_segment_is_fetched_again)
{
    expect_one_fetched("rm %s/audit/000000001001.db", 1001, 2000);
}

/* The segment and its catalog entry are changed together. The following segment reveals the change. */
Test(audit, a_rehashed_closed_segment_does_not_verify)
{
    struct audit_world *world = world_with_closed(2);
    struct audit_node *node = &world->nodes[0];
    audit_node_stop(node);
    audit_execute(node, 2000, "UPDATE records SET hash = CAST(hex(zeroblob(16)) AS BLOB) WHERE revision = 2000");
    audit_execute(node, AUDIT_CATALOG, "UPDATE segments SET hash = CAST(hex(zeroblob(16)) AS BLOB) WHERE first = 1001");
    audit_node_start(world, 0, 3500);
    audit_connect(world);
    WAIT_UNTIL(audit_now(node).corrupt >= 1 && has_all(node, 3500));
    audit_node_stop(node);
    audit_node_stop(&world->nodes[1]);
    expect_equal(node, &world->nodes[1]);
    audit_world_free(world);
}

Test(audit, records_past_retention_are_removed_and_not_fetched_again)
{
    struct audit_world *world = world_with(3500);
    world->keep_ms = 1499 * 1000; /* The fixture's records are one second apart. */
    for (uint32_t i = 0; i < 2; i++) {
        audit_node_start(world, i, 0);
        audit_set_time(world->nodes[i].audit, AUDIT_TIME_MS + 3500 * 1000);
        audit_node_deliver(&world->nodes[i], 3500);
        WAIT_UNTIL(audit_number(&world->nodes[i], AUDIT_CATALOG, "SELECT oldest FROM about") == 2001);
        expect_eq(audit_count(&world->nodes[i]), 1500);
    }
    struct audit_job job;
    audit_job_init(&job, AUDIT_TAIL);
    job.page = 10;
    job.cursor = 1999;
    audit_node_run_job(&world->nodes[0], &job);
    expect_eq(job.error.code, LAPSE_OUT_OF_RANGE);
    expect_eq(job.revision, 2000, "queries work from this revision on");
    audit_job_clear(&job);
    audit_job_init(&job, AUDIT_TAIL);
    job.page = 10;
    job.cursor = job.last = 2000;
    audit_node_run_job(&world->nodes[0], &job);
    expect_eq(job.error.code, LAPSE_OK, "an export begins with the hash before it: %s", job.error.message);
    expect(job.response.len > 0 && job.cursor == 2001);
    audit_job_clear(&job);
    audit_node_start(world, 2, 3500); /* This node starts empty and fetches the records that the other nodes retain. */
    audit_connect(world);
    WAIT_UNTIL(has_all(&world->nodes[2], 3500));
    for (uint32_t i = 0; i < 3; i++)
        audit_node_stop(&world->nodes[i]);
    expect_equal(&world->nodes[0], &world->nodes[2]);
    audit_world_free(world);
}

Test(audit, retention_keeps_a_segment_whose_last_record_has_no_backup)
{
    struct audit_world *world = world_with(3500);
    struct audit_node *node = &world->nodes[0];
    world->keep_ms = world->keep_bytes = 1;
    world->keep_from = 2000;
    audit_node_start(world, 0, 0);
    audit_set_time(node->audit, AUDIT_TIME_MS + 3500 * 1000);
    audit_node_deliver(node, 3500);
    WAIT_UNTIL(has_all(node, 3500) && audit_number(node, AUDIT_CATALOG, "SELECT oldest FROM about") > 1);
    audit_node_stop(node);
    expect_eq(audit_count(node), 2500);
    audit_world_free(world);
}

/* --- a full disk -------------------------------------------------------------------------------------------------- */

static bool mount_small(const char *dir)
{
    return (unshare(CLONE_NEWNS) == 0 || unshare(CLONE_NEWUSER | CLONE_NEWNS) == 0) &&
           mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 && mount("tmpfs", dir, "tmpfs", 0, "size=24m") == 0;
}

static void fill_disk(const char *dir)
{
    char command[128];
    (void)snprintf(command, sizeof command, "cat /dev/zero > %s/filler 2>/dev/null; true", dir);
    CHECK(system(command) == 0);
}

static bool has_reserve(const char *dir, uint64_t bytes)
{
    char path[128];
    struct stat file;
    (void)snprintf(path, sizeof path, "%s/audit.reserve", dir);
    return stat(path, &file) == 0 && (uint64_t)file.st_size == bytes;
}

Test(audit, a_full_disk_uses_the_reserve_and_recovers_when_space_is_freed)
{
    struct audit_world *world = world_with(20000);
    struct audit_node *node = &world->nodes[0];
    char filler[128];
    if (!mount_small(node->dir)) {
        audit_world_free(world);
        unit_skip("no mount namespaces here");
    }
    /* SQLite's write-ahead log grows more with smaller batches. The reserved disk space suffices even if records are
     * written one at a time. */
    world->reserve_bytes = 4 * 1024 * 1024;
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, 100);
    WAIT_UNTIL(has_all(node, 100));
    /* The node reserves the disk space after it has written the first records. */
    WAIT_UNTIL(has_reserve(node->dir, world->reserve_bytes));
    expect_not(audit_now(node).full);
    fill_disk(node->dir);
    /* The node has released its reserved space while fill_disk ran, and fill_disk took that space too. */
    if (audit_now(node).full) {
        (void)snprintf(filler, sizeof filler, "truncate -s -4M %s/filler", node->dir);
        expect_eq(system(filler), 0);
    }
    /* SQLite's files may contain free space, so more records may be needed before the node uses its reserved disk
     * space. */
    for (uint64_t told = 300; !audit_now(node).full; told += 200) {
        audit_node_deliver(node, told);
        WAIT_UNTIL(has_all(node, told));
    }
    fill_disk(node->dir);
    audit_node_deliver(node, 20000); /* There is no space, so the records wait. */
    expect_lt(audit_now(node).revision, 20000);
    expect_not(audit_is_durable(node->audit, 20000));
    (void)snprintf(filler, sizeof filler, "mount -o remount,size=128m %s", node->dir);
    expect_eq(system(filler), 0);
    WAIT_UNTIL(has_all(node, 20000));
    WAIT_UNTIL(!audit_now(node).full);
    expect_eq(audit_now(node).gaps_total, 0);
    audit_node_stop(node);
    expect_eq(umount(node->dir), 0);
    audit_world_free(world);
}

Test(audit, a_node_that_starts_on_a_full_disk_can_read_an_older_open_segment)
{
    struct audit_world *world = world_with(2100);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    char command[128];
    if (!mount_small(node->dir)) {
        audit_world_free(world);
        unit_skip("no mount namespaces here");
    }
    /* The disk counts as full, because it has less than three times the reserve. No segment is closed. */
    world->reserve_bytes = 16 * 1024 * 1024;
    audit_node_start(world, 0, 0);
    WAIT_UNTIL(audit_now(node).full);
    audit_node_deliver(node, 2100);
    WAIT_UNTIL(has_all(node, 2100));
    audit_node_stop(node);
    expect_eq(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE NOT is_closed"), 3);
    (void)snprintf(command, sizeof command, "rm -f %s/audit/*-shm", node->dir);
    expect_eq(system(command), 0);
    fill_disk(node->dir);
    audit_node_start(world, 0, 2100);
    WAIT_UNTIL(has_all(node, 2100));
    fill_disk(node->dir);
    audit_job_init(&job, AUDIT_QUERY);
    job.page = 100;
    job.up_to = 100;
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
    audit_job_clear(&job);
    audit_node_stop(node);
    expect_eq(umount(node->dir), 0);
    audit_world_free(world);
}
