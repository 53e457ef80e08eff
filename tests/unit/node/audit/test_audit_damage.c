/* Tests files that are damaged long after they were verified: the scrub, the checks of reads, and the repair. */

#include <fcntl.h>
#include <linux/capability.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/audit/limits.h"
#include "store/store.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/unit.h"

/* The log has three closed segments. Most tests damage the second one, which has the revisions 201 to 400. */
enum { SEGMENT = 200, EVENTS = 700, FAST_SCRUB_US = 1, PAGE_BYTES = 16384 };
#define SECOND "000000000201.db"
#define CHANGE_EVENT "UPDATE records SET event = CAST(replace(CAST(event AS TEXT), '4711', '4712') AS BLOB)"

static void run_shell(const struct audit_node *node, const char *script)
{
    char command[512];
    (void)snprintf(command, sizeof command, "cd %s/audit && %s", node->dir, script);
    expect_eq(system(command), 0, "%s", command);
}

static struct audit_inventory await_inventory(struct audit_node *node)
{
    struct audit_inventory inventory = {0};
    struct audit_loss loss;
    WAIT_UNTIL((audit_poll_inventory(node->audit, &inventory, &loss), inventory.newest == node->told));
    return inventory;
}

static void await_summaries(const struct audit_node *node, int64_t n)
{
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE has_summary") == n);
}

/* Returns a world of stopped nodes. Each has the whole log, and has verified its closed segments. */
static struct audit_world *create_verified_world(void)
{
    struct audit_world *world = world_with(249);
    struct audit_node *node = &world->nodes[0];
    chain_add(&world->chain,
              &(struct event_message){.type = STORE_EVENT_BARRIER_COMPLETED, .barrier = &(struct barrier){.id = 9}});
    chain_add(&world->chain, &(struct event_message){.type = STORE_EVENT_BULK_REVOCATION_STARTED});
    chain_grow(&world->chain, EVENTS + 10);
    world->segment_records = SEGMENT;
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, EVENTS);
    await_summaries(node, 3);
    audit_node_stop(node);
    audit_execute(node, AUDIT_CATALOG, "UPDATE segments SET is_verified = is_closed");
    run_shell(node, "cp -r . ../../2/audit && cp -r . ../../3/audit");
    return world;
}

static struct audit_node *start_node(struct audit_world *world, uint32_t i, int64_t scrub_us)
{
    world->scrub_us = scrub_us;
    audit_node_start(world, i, EVENTS);
    (void)await_inventory(&world->nodes[i]);
    return &world->nodes[i];
}

/* Stops the first node, and restores its files from the third node, which never runs. */
static void reset_node(struct audit_node *node)
{
    audit_node_stop(node);
    run_shell(node, "rm -f ./* && cp ../../3/audit/* .");
}

/* Runs a job to its end, and adds its responses to `digest`. */
static enum lapse_code run_pages(struct audit_node *node, struct audit_job job, struct chain_head *digest)
{
    struct buf all;
    buf_init(&all, LIMIT_MESSAGE_OUT);
    buf_init(&job.response, LIMIT_MESSAGE_OUT);
    job.page = EVENTS;
    job.up_to = EVENTS;
    do {
        audit_node_run_job(node, &job);
        CHECK(lapse_is_ok(buf_append(&all, job.response.data, job.response.len)));
    } while (job.error.code == LAPSE_OK && job.more);
    if (digest != NULL)
        chain_extend(digest, 0, buf_slice(&all));
    buf_free(&all);
    audit_job_clear(&job);
    return job.error.code;
}

static enum lapse_code query_all(struct audit_node *node, struct chain_head *digest)
{
    return run_pages(node, (struct audit_job){.op = AUDIT_QUERY}, digest);
}

static void expect_only_gap(struct audit_node *node, uint64_t first, uint64_t last)
{
    const struct audit_inventory inventory = await_inventory(node);
    expect_eq(inventory.n_gaps, 1);
    expect_eq(inventory.gaps[0].first, first);
    expect_eq(inventory.gaps[0].last, last);
}

/* Waits until a query of all records succeeds. Its first success must have the original records. */
static void expect_restored(struct audit_node *node, const char *what)
{
    struct audit_node *intact = &node->world->nodes[1];
    struct chain_head expected = {0}, found;
    if (intact->audit == NULL)
        start_node(node->world, 1, AUDIT_NO_SCRUB);
    audit_connect(node->world);
    expect_eq(query_all(intact, &expected), LAPSE_OK);
    WAIT_UNTIL((found = (struct chain_head){0}, query_all(node, &found) == LAPSE_OK));
    expect(chain_head_equal(&found, &expected), "%s", what);
}

/* Flips bits of the byte at `offset`. The node must be stopped. */
static void flip_bits(const struct audit_node *node, const char *name, off_t offset, uint8_t mask)
{
    char path[128];
    uint8_t byte;
    (void)snprintf(path, sizeof path, "%s/audit/%s", node->dir, name);
    const int fd = open(path, O_RDWR);
    offset %= lseek(fd, 0, SEEK_END);
    CHECK(pread(fd, &byte, 1, offset) == 1);
    byte ^= mask;
    CHECK(pwrite(fd, &byte, 1, offset) == 1 && close(fd) == 0);
}

/* --- reads -------------------------------------------------------------------------------------------------------- */

Test(audit_damage, G9_no_kind_of_read_uses_a_changed_record_and_each_starts_the_repair)
{
    struct audit_world *world = create_verified_world();
    struct audit_node *node = &world->nodes[0];
    const struct grant_id id = chain_grant_id(2);
    struct audit_job jobs[] = {
        {.op = AUDIT_EVIDENCE},
        {.op = AUDIT_QUERY},
        {.op = AUDIT_QUERY, .descending = true, .filter.subject = slice_str("user:dev2")},
        {.op = AUDIT_TAIL, .cursor = 303, .last = 303},
    };
    memcpy(jobs[0].filter.grant, &id, sizeof id);
    for (size_t i = 0; i < ARRAY_LEN(jobs); i++) {
        reset_node(node);
        audit_execute(node, 303, CHANGE_EVENT " WHERE revision = 303");
        start_node(world, 0, AUDIT_NO_SCRUB);
        expect_eq(audit_now(node).corrupt, 0, "a start reads no verified segment");
        expect_eq(run_pages(node, jobs[i], NULL), LAPSE_UNAVAILABLE, "job %zu", i);
        WAIT_UNTIL(audit_now(node).corrupt == 1);
        expect_only_gap(node, 303, 303);
        expect_eq(run_pages(node, jobs[i], NULL), LAPSE_UNAVAILABLE, "job %zu", i);
        expect_restored(node, "the records");
        expect_eq(run_pages(node, jobs[i], NULL), LAPSE_OK, "job %zu", i);
    }
    audit_world_free(world);
}

Test(audit_damage, a_changed_hash_is_no_rollback_and_is_repaired_without_a_peer)
{
    struct audit_world *world = create_verified_world();
    struct audit_job job;
    audit_execute(&world->nodes[0], 303, "UPDATE records SET hash = zeroblob(32) WHERE revision = 303");
    struct audit_node *node = start_node(world, 0, AUDIT_NO_SCRUB);
    audit_job_init(&job, AUDIT_CHECK);
    job.epoch = AUDIT_EPOCH;
    job.up_to = EVENTS;
    job.seen = world->chain.places[303];
    audit_node_run_job(node, &job);
    expect_eq(job.verdict, AUDIT_UNKNOWN);
    WAIT_UNTIL((audit_node_run_job(node, &job), job.verdict == AUDIT_AGREES));
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit_damage, a_query_fails_if_its_period_ends_in_a_gap)
{
    struct audit_world *world = create_verified_world();
    run_shell(&world->nodes[0], "rm " SECOND);
    struct audit_node *node = start_node(world, 0, AUDIT_NO_SCRUB);
    struct audit_job job = {.op = AUDIT_QUERY, .filter.to_ms = AUDIT_TIME_MS + 300 * 1000};
    expect_eq(run_pages(node, job, NULL), LAPSE_UNAVAILABLE);
    job.filter.to_ms = AUDIT_TIME_MS + 200 * 1000;
    expect_eq(run_pages(node, job, NULL), LAPSE_OK);
    audit_world_free(world);
}

Test(audit_damage, a_query_during_retention_is_complete_or_fails)
{
    struct audit_world *world = create_verified_world();
    struct audit_node *node = start_node(world, 0, AUDIT_NO_SCRUB);
    const struct audit_job job = {.op = AUDIT_QUERY, .descending = true, .cursor = 100};
    struct chain_head expected = {0};
    enum lapse_code code = run_pages(node, job, &expected);
    audit_set_keep(node->audit, 0, 1);
    while (code == LAPSE_OK) {
        struct chain_head found = {0};
        code = run_pages(node, job, &found);
        expect(code != LAPSE_OK || chain_head_equal(&found, &expected));
        (void)usleep(1000);
    }
    expect_eq(code, LAPSE_OUT_OF_RANGE);
    audit_world_free(world);
}

/* --- the scrub ---------------------------------------------------------------------------------------------------- */

Test(audit_damage, G9_the_scrub_finds_damage_without_a_read)
{
    static const struct {
        uint64_t revision;
        const char *sql;
    } changes[] = {
        {303, CHANGE_EVENT " WHERE revision = 303"},
        {303, "UPDATE records SET subject = CAST(subject AS BLOB) WHERE revision = 303"},
        {400, "DELETE FROM records WHERE revision = 400"},
        {250, "UPDATE links SET id = 8"},
        {AUDIT_CATALOG, "DELETE FROM summaries WHERE first = 201 AND key = 3"},
        {AUDIT_CATALOG, "UPDATE segments SET hash = randomblob(32) WHERE first = 201"},
    };
    struct audit_world *world = create_verified_world();
    struct audit_node *node = &world->nodes[0];
    for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
        reset_node(node);
        audit_execute(node, changes[i].revision, changes[i].sql);
        start_node(world, 0, FAST_SCRUB_US);
        WAIT_UNTIL(audit_now(node).corrupt > 0);
        expect_restored(node, changes[i].sql);
        expect_eq(audit_now(node).corrupt, 1, "%s", changes[i].sql);
    }
    audit_world_free(world);
}

Test(audit_damage, the_scrub_finds_a_changed_entry_of_every_index)
{
    struct audit_world *world = create_verified_world();
    struct audit_node *node = &world->nodes[0];
    const int64_t n = audit_number(node, 201, "SELECT count(*) FROM sqlite_schema WHERE type = 'index'");
    expect_gt(n, 0);
    for (int i = 0; i < n; i++) {
        char sql[96];
        reset_node(node);
        (void)snprintf(sql, sizeof sql, "SELECT rootpage FROM sqlite_schema WHERE type = 'index' LIMIT %d, 1", i);
        flip_bits(node, SECOND, audit_number(node, 201, sql) * PAGE_BYTES - 1, 1); /* Entries start at a page's end. */
        start_node(world, 0, FAST_SCRUB_US);
        WAIT_UNTIL(audit_now(node).corrupt == 1);
        expect_eq(await_inventory(node).n_gaps, 0);
    }
    audit_world_free(world);
}

Test(audit_damage, a_start_reads_only_recent_segments_and_the_scrub_reads_the_others_at_its_rate)
{
    enum { STEP_US = 20000, CLOSED = 7 };
    static const char count[] = "SELECT count(*) FROM segments WHERE is_verified";
    struct audit_world *world = world_with(EVENTS);
    struct audit_node *node = &world->nodes[0];
    world->segment_records = EVENTS / CLOSED;
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, EVENTS);
    await_summaries(node, CLOSED);
    audit_node_stop(node);
    start_node(world, 0, AUDIT_NO_SCRUB);
    expect_eq(audit_number(node, AUDIT_CATALOG, count), 4);
    audit_node_stop(node);
    const int64_t start_us = clock_boot_us();
    start_node(world, 0, STEP_US);
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, count) == CLOSED);
    expect_geq(clock_boot_us() - start_us, 10 * STEP_US);
    expect_eq(audit_now(node).corrupt, 0);
    audit_world_free(world);
}

Test(audit_damage, G9_a_file_that_is_deleted_from_a_running_node_becomes_a_gap)
{
    struct audit_world *world = create_verified_world();
    struct audit_node *node = start_node(world, 0, 500 * 1000);
    run_shell(node, "rm 000000000001.db");
    WAIT_UNTIL(audit_now(node).corrupt == 1);
    expect_only_gap(node, 1, 200);
    expect_eq(await_inventory(node).oldest, 1);
    /* The writer has the newest segment open, so it can still copy its records. */
    run_shell(node, "rm 000000000601.db");
    WAIT_UNTIL(audit_now(node).corrupt == 2);
    expect_only_gap(node, 1, 200);
    run_shell(node, "mv ../audit ../deleted && rm -r ../deleted");
    WAIT_UNTIL(audit_now(node).corrupt >= 3);
    expect_only_gap(node, 1, 601);
    expect_restored(node, "the records");
    audit_world_free(world);
}

static void await_iterations(const struct audit_node *node, uint64_t n)
{
    const uint64_t end = audit_now(node).iterations + n;
    WAIT_UNTIL(audit_now(node).iterations >= end);
}

Test(audit_damage, a_lack_of_descriptors_is_no_damage_and_does_not_stop_writes)
{
    struct audit_world *world = create_verified_world();
    struct audit_node *node = start_node(world, 0, FAST_SCRUB_US);
    struct rlimit limit;
    audit_node_deliver(node, EVENTS + 1);
    WAIT_UNTIL(has_all(node, EVENTS + 1));
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0 && setrlimit(RLIMIT_NOFILE, &(struct rlimit){3, limit.rlim_max}) == 0);
    await_iterations(node, 50);
    audit_node_deliver(node, EVENTS + 10);
    WAIT_UNTIL(has_all(node, EVENTS + 10));
    CHECK(setrlimit(RLIMIT_NOFILE, &limit) == 0);
    expect_eq(query_all(node, NULL), LAPSE_OK);
    expect_eq(audit_now(node).corrupt, 0);
    audit_world_free(world);
}

static sqlite3_mem_methods real_memory;
static _Atomic(uint32_t) failure_period, n_allocations;

static void *allocate_or_fail(int size)
{
    const uint32_t period = failure_period;
    return period != 0 && ++n_allocations % period == 0 ? NULL : real_memory.xMalloc(size);
}

Test(audit_damage, a_lack_of_memory_is_no_damage)
{
    CHECK(sqlite3_config(SQLITE_CONFIG_GETMALLOC, &real_memory) == SQLITE_OK);
    sqlite3_mem_methods failing = real_memory;
    failing.xMalloc = allocate_or_fail;
    CHECK(sqlite3_config(SQLITE_CONFIG_MALLOC, &failing) == SQLITE_OK);
    struct audit_world *world = create_verified_world();
    struct audit_node *node = start_node(world, 0, FAST_SCRUB_US);
    const struct audit_job job = {.op = AUDIT_QUERY, .filter.subject = slice_str("user:dev2")};
    uint32_t n_failures = 0;
    for (failure_period = 2000; failure_period > 0; failure_period -= 10)
        n_failures += run_pages(node, job, NULL) == LAPSE_UNAVAILABLE;
    expect_gt(n_failures, 0);
    expect_restored(node, "the records");
    expect_eq(audit_now(node).corrupt, 0);
    audit_world_free(world);
}

/* --- the repair --------------------------------------------------------------------------------------------------- */

Test(audit_damage, G9_nodes_whose_copies_of_a_segment_are_all_damaged_repair_each_other)
{
    struct audit_world *world = create_verified_world();
    struct audit_node *a = &world->nodes[0], *b = &world->nodes[1];
    char expected[65], found[65];
    /* The first node has more damaged places than it can list as gaps. */
    audit_execute(a, 201, CHANGE_EVENT " WHERE revision % 2 = 1");
    audit_execute(b, 201, CHANGE_EVENT " WHERE revision IN (302, 400)");
    start_node(world, 0, FAST_SCRUB_US);
    start_node(world, 1, FAST_SCRUB_US);
    WAIT_UNTIL(audit_now(a).corrupt > 0 && audit_now(b).corrupt > 0);
    expect_lt(await_inventory(a).n_gaps, LIMIT_AUDIT_GAPS);
    audit_connect(world);
    WAIT_UNTIL(has_all(a, EVENTS) && has_all(b, EVENTS));
    audit_digest(&world->nodes[2], expected);
    for (uint32_t i = 0; i < 2; i++) {
        audit_node_stop(&world->nodes[i]);
        audit_digest(&world->nodes[i], found);
        expect_str_eq(found, expected);
    }
    audit_world_free(world);
}

Test(audit_damage, a_truncated_segment_keeps_the_records_before_the_cut)
{
    struct audit_world *world = create_verified_world();
    run_shell(&world->nodes[0], "truncate -s 80K " SECOND);
    struct audit_node *node = start_node(world, 0, FAST_SCRUB_US);
    WAIT_UNTIL(audit_now(node).corrupt == 1);
    const struct audit_inventory inventory = await_inventory(node);
    expect(inventory.n_gaps == 1 && inventory.gaps[0].first > 201 && inventory.gaps[0].last == 400);
    expect_restored(node, "the records");
    audit_world_free(world);
}

Test(audit_damage, a_replacement_that_a_crash_has_interrupted_is_completed_or_discarded)
{
    struct audit_world *world = create_verified_world();
    run_shell(&world->nodes[0], "mv " SECOND " " SECOND ".new && echo incomplete > 000000000401.db.new");
    struct audit_node *node = start_node(world, 0, AUDIT_NO_SCRUB);
    expect_eq(query_all(node, NULL), LAPSE_OK);
    run_shell(node, "! ls | grep -q new");
    audit_world_free(world);
}

Test(audit_damage, a_journal_that_has_reappeared_beside_a_closed_segment_does_not_block_it)
{
    struct audit_world *world = create_verified_world();
    run_shell(&world->nodes[0], "echo journal > " SECOND "-journal");
    struct audit_node *node = start_node(world, 0, AUDIT_NO_SCRUB);
    expect_eq(query_all(node, NULL), LAPSE_OK);
    run_shell(node, "! ls | grep -q -e journal -e bad");
    audit_world_free(world);
}

/* Makes file permissions apply to this thread and its new threads, even if they run as root. */
static void enforce_permissions(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {{0}};
    CHECK(syscall(SYS_capget, &header, sets) == 0);
    sets[0].effective &= ~(1u << CAP_DAC_OVERRIDE | 1u << CAP_DAC_READ_SEARCH);
    CHECK(syscall(SYS_capset, &header, sets) == 0);
}

Test(audit_damage, unreadable_segments_do_not_stop_writes_and_return_when_they_are_readable)
{
    struct audit_world *world = create_verified_world();
    enforce_permissions();
    run_shell(&world->nodes[0], "chmod 0 000000000401.db 000000000601.db");
    struct audit_node *node = start_node(world, 0, FAST_SCRUB_US);
    audit_node_deliver(node, EVENTS + 10);
    expect_eq(await_inventory(node).gaps[0].first, 401);
    run_shell(node, "chmod 600 *.bad-*");
    WAIT_UNTIL(has_all(node, EVENTS + 10));
    expect_eq(query_all(node, NULL), LAPSE_OK);
    audit_world_free(world);
}

Test(audit_damage, G9_a_damaged_catalog_neither_discards_segments_nor_changes_the_oldest_revision)
{
    static const char *const scripts[] = {
        "rm catalog.db",
        "dd if=/dev/zero of=catalog.db count=1 conv=notrunc status=none",
        "sqlite3 catalog.db 'UPDATE about SET oldest = oldest + 256'",
        "sqlite3 catalog.db 'UPDATE about SET oldest = oldest + 2'",
        "sqlite3 catalog.db 'UPDATE about SET before = randomblob(32)'",
        "sqlite3 catalog.db 'UPDATE about SET segment_records = 8'",
        "sqlite3 catalog.db 'UPDATE segments SET is_closed = 1'",
        "cp ../../3/audit/origin .", /* A crash can leave this file outdated. */
        "cp ../../3/audit/catalog.db .",
    };
    struct audit_world *world = create_verified_world();
    world->keep_bytes = 1;
    world->keep_from = 201;
    struct audit_node *node = start_node(world, 0, AUDIT_NO_SCRUB);
    WAIT_UNTIL(await_inventory(node).oldest == 201);
    world->keep_bytes = 0;
    for (size_t i = 0; i < ARRAY_LEN(scripts); i++) {
        audit_node_stop(node);
        run_shell(node, scripts[i]);
        start_node(world, 0, AUDIT_NO_SCRUB);
        expect_eq(await_inventory(node).oldest, 201, "%s", scripts[i]);
        expect_eq(query_all(node, NULL), LAPSE_OK, "%s", scripts[i]);
        run_shell(node, "! ls | grep -q '^0.*bad'");
    }
    /* The hash of record 400 is lost with both files, so record 401 cannot be verified. */
    audit_node_stop(node);
    run_shell(node, "rm catalog.db " SECOND);
    expect_only_gap(start_node(world, 0, AUDIT_NO_SCRUB), 201, 401);
    audit_world_free(world);
}

/* Most of a small file is unused, so the bits are near the ends of the pages, where the headers and the rows are. */
Test(audit_damage, a_random_flipped_bit_causes_no_wrong_answer_and_no_endless_repair)
{
    static const char *const names[] = {"catalog.db", SECOND, "000000000601.db"};
    const char *extent = getenv("LAPSE_LONG");
    const unsigned n_rounds = extent != NULL && strcmp(extent, "1") == 0 ? 900 : 3;
    struct audit_world *world = create_verified_world();
    struct audit_node *node = &world->nodes[0];
    for (unsigned round = 0, seed = 1; round < n_rounds; round++) {
        const char *name = names[round % ARRAY_LEN(names)];
        const int reach = 8 << rand_r(&seed) % 8;
        const off_t page = 1 + rand_r(&seed) % 1000, offset = page * PAGE_BYTES + rand_r(&seed) % reach - reach * 3 / 4;
        char what[64];
        (void)snprintf(what, sizeof what, "round %u", round);
        reset_node(node);
        flip_bits(node, name, offset, (uint8_t)(1 << rand_r(&seed) % 8));
        start_node(world, 0, FAST_SCRUB_US);
        expect_restored(node, what);
        await_iterations(node, 30);
        expect_restored(node, what);
        audit_node_deliver(node, EVENTS + 10);
        WAIT_UNTIL(audit_is_durable(node->audit, EVENTS + 10) && has_all(node, EVENTS + 10));
        expect_leq(audit_now(node).corrupt, 2, "%s", what);
    }
    audit_world_free(world);
}

/* The first start after an upgrade takes a snapshot at once, while the Raft log can still replace damaged records. */
Test(audit_damage, the_raft_log_is_kept_until_the_verification_at_the_start_is_complete)
{
    struct audit_world *world = create_verified_world();
    struct audit_node *node = &world->nodes[0];
    audit_execute(node, 650, CHANGE_EVENT " WHERE revision = 650");
    audit_node_start(world, 0, EVENTS);
    bool may_compact = false;
    WAIT_UNTIL((may_compact |= !audit_may_have_gap(node->audit, 1, EVENTS), audit_now(node).corrupt > 0));
    expect_not(may_compact);
    expect_only_gap(node, 650, 650);
    WAIT_UNTIL(!audit_may_have_gap(node->audit, 1, 600));
    audit_world_free(world);
}
