/* Tests queries of the audit database: paging, waiting, gaps and time ranges. */

#include <sqlite3.h>
#include <stdlib.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "node/audit/limits.h"
#include "proto/lapse/v1/audit.pb.h"
#include "store/store.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/unit.h"

/* Disables LIMIT_AUDIT_STATEMENT_MS, so that a test with a large log does not depend on the speed of the machine. */
static bool are_queries_untimed;

void __real_sqlite3_progress_handler(sqlite3 *sqlite, int n_steps, int (*handler)(void *), void *arg);
void __wrap_sqlite3_progress_handler(sqlite3 *sqlite, int n_steps, int (*handler)(void *), void *arg);

void __wrap_sqlite3_progress_handler(sqlite3 *sqlite, int n_steps, int (*handler)(void *), void *arg)
{
    if (!are_queries_untimed)
        __real_sqlite3_progress_handler(sqlite, n_steps, handler, arg);
}

static struct audit_world *running_world_with(uint32_t events)
{
    struct audit_world *world = audit_world_new();
    chain_grow(&world->chain, events);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], events);
    WAIT_UNTIL(audit_now(&world->nodes[0]).revision == events);
    return world;
}

/* Stores the revisions of a response's records in `out`, and returns their number. */
static uint32_t collect_revisions(const struct audit_job *job, uint64_t *out, uint32_t max)
{
    struct wire_reader wire = wire_reader(buf_slice(&job->response));
    struct wire_field field, member;
    uint32_t n = 0;
    while (wire_next(&wire, &field)) {
        struct slice record = field.bytes;
        if (job->op != AUDIT_QUERY) {
            struct wire_reader message = wire_reader(field.bytes);
            expect(wire_next(&message, &member));
            if (member.number != lapse_v1_TailResponse_record_tag)
                continue;
            record = member.bytes;
        }
        struct wire_reader inside = wire_reader(record);
        while (wire_next(&inside, &member))
            if (member.number == lapse_v1_AuditRecord_revision_tag && n < max)
                out[n++] = member.value;
    }
    return n;
}

static struct audit_job build_query(uint32_t page)
{
    struct audit_job job;
    audit_job_init(&job, AUDIT_QUERY);
    job.page = page;
    return job;
}

/* Pages through all records or, with `of_one`, through every tenth. */
static void expect_pages(struct audit_node *node, bool descending, bool of_one)
{
    struct audit_job job = build_query(7);
    uint64_t got[7], last = descending ? UINT64_MAX : 0;
    uint32_t n = 0;
    job.filter.subject = slice_str(of_one ? "user:dev3" : "");
    job.descending = descending;
    do {
        audit_node_run_job(node, &job);
        expect_eq(job.error.code, LAPSE_OK);
        uint32_t found = collect_revisions(&job, got, 7);
        for (uint32_t i = 0; i < found; i++, n++) {
            expect(!of_one || (got[i] - 1) % 10 == 3);
            expect(descending ? got[i] < last : got[i] > last);
            last = got[i];
        }
    } while (job.more);
    expect_eq(n, of_one ? 100 : 1000);
    audit_job_clear(&job);
}

Test(audit_query, pages_hold_every_record_that_matches_once_in_both_directions)
{
    struct audit_world *world = running_world_with(1000);
    for (int i = 0; i < 4; i++)
        expect_pages(&world->nodes[0], (i & 1) != 0, (i & 2) != 0);
    audit_world_free(world);
}

/* Appends an event about a grant of `subject` on "db/a", requested by user:req1, at revision `chain->n + 1`. */
static void add_event(struct event_chain *chain, uint32_t id, uint32_t type, const char *subject, int64_t deadline_ms)
{
    const struct grant grant = {.id = chain_grant_id(id),
                                .state = type == 3 ? GRANT_ACTIVE : GRANT_REVOKED,
                                .subject = slice_str(subject),
                                .resource = slice_str("db/a"),
                                .requester = slice_str("user:req1"),
                                .deadline_ms = deadline_ms,
                                .revision = chain->n + 1};
    struct event_message words = {.type = type, .grant = &grant, .actor = slice_str("user:oncall")};
    chain_add(chain, &words);
}

static struct audit_world *world_of_grants(void)
{
    struct audit_world *world = audit_world_new(); /* revision 1 */
    struct event_chain *chain = &world->chain;
    int64_t far = AUDIT_TIME_MS + 100000;
    add_event(chain, 50, 1, "user:dev1", 0);                        /* 2 */
    add_event(chain, 50, 3, "user:dev1", far);                      /* 3: in force for a long time */
    add_event(chain, 51, 3, "user:dev2", far);                      /* 4 */
    add_event(chain, 51, 6, "user:dev2", far);                      /* 5: revoked earlier */
    add_event(chain, 52, 3, "user:dev3", AUDIT_TIME_MS + 1000 * 7); /* 6: expired, but the expiry is not recorded */
    add_event(chain, 53, 3, "user:dev4", far);                      /* 7 */
    chain_grow(chain, 20);                                          /* unrelated events */
    add_event(chain, 53, 6, "user:dev4", far);                      /* 21 */
    add_event(chain, 50, 6, "user:dev1", far);                      /* 22 */
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], chain->n);
    WAIT_UNTIL(audit_now(&world->nodes[0]).revision == chain->n);
    return world;
}

static void expect_revisions(struct audit_world *world, struct audit_job *job, const uint64_t *expected, uint32_t n)
{
    uint64_t got[8];
    uint32_t at = 0;
    do {
        audit_node_run_job(&world->nodes[0], job);
        expect_eq(job->error.code, LAPSE_OK, "%s", job->error.message);
        uint32_t found = collect_revisions(job, got, 8);
        for (uint32_t i = 0; i < found; i++, at++)
            expect(at < n && got[i] == expected[at], "%d instead of the expected", (int)got[i]);
    } while (job->more);
    expect_eq(at, n);
    audit_job_clear(job);
}

Test(audit_query, finds_grants_that_were_active_when_the_period_began)
{
    struct audit_world *world = world_of_grants();
    for (uint32_t page = 1; page <= 3; page++) {
        struct audit_job job = build_query(page), back = build_query(page);
        job.filter.resource = slice_str("db/a");
        job.filter.from_ms = AUDIT_TIME_MS + 1000 * 21;
        job.filter.to_ms = AUDIT_TIME_MS + 1000 * 22;
        job.in_force = true;
        back.filter = job.filter;
        back.in_force = back.descending = true;
        expect_revisions(world, &job, (const uint64_t[]){3, 7, 21}, 3);
        expect_revisions(world, &back, (const uint64_t[]){21, 7, 3}, 3);
    }
    struct audit_job job = build_query(10);
    job.filter.resource = slice_str("db/a");
    job.filter.from_ms = AUDIT_TIME_MS + 1000 * 21;
    expect_revisions(world, &job, (const uint64_t[]){21, 22}, 2);
    audit_world_free(world);
}

Test(audit_query, a_caller_limited_to_its_own_grants_sees_no_others)
{
    struct audit_world *world = world_of_grants();
    struct audit_job job = build_query(10), of_one = build_query(10), foreign = build_query(10);
    job.viewer = of_one.viewer = slice_str("user:dev1");
    job.filter.resource = slice_str("db/a");
    expect_revisions(world, &job, (const uint64_t[]){2, 3, 22}, 3);
    struct grant_id mine = chain_grant_id(50);
    memcpy(of_one.filter.grant, &mine, sizeof mine);
    expect_revisions(world, &of_one, (const uint64_t[]){2, 3, 22}, 3);
    foreign.viewer = slice_str("user:dev2");
    memcpy(foreign.filter.grant, &mine, sizeof mine);
    expect_revisions(world, &foreign, NULL, 0);
    struct audit_job timeline = build_query(100);
    timeline.op = AUDIT_EVIDENCE;
    timeline.viewer = slice_str("user:dev2");
    memcpy(timeline.filter.grant, &mine, sizeof mine);
    audit_node_run_job(&world->nodes[0], &timeline);
    expect_eq(timeline.error.code, LAPSE_NOT_FOUND);
    audit_job_clear(&timeline);
    audit_world_free(world);
}

/* Pages through all matches and expects every tenth record. */
static void expect_each_tenth(struct audit_node *node, struct audit_filter filter, bool descending, uint64_t events)
{
    struct audit_job job = build_query(LIMIT_PAGE);
    static uint64_t got[LIMIT_PAGE];
    uint64_t expected = descending ? events - events % 10 - 6 : 4;
    uint64_t n = 0;
    job.filter = filter;
    job.descending = descending;
    do {
        audit_node_run_job(node, &job);
        expect_eq(job.error.code, LAPSE_OK);
        uint32_t found = collect_revisions(&job, got, LIMIT_PAGE);
        for (uint32_t i = 0; i < found; i++, n++, expected += descending ? (uint64_t)-10 : 10)
            expect_eq(got[i], expected);
    } while (job.more);
    expect_eq(n, events / 10);
    audit_job_clear(&job);
}

Test(audit_query, matching_records_are_found_in_each_segment)
{
    enum { EVENTS = 40000 };
    struct audit_world *world = running_world_with(EVENTS);
    for (int descending = 0; descending < 2; descending++) {
        expect_each_tenth(&world->nodes[0], (struct audit_filter){.subject = slice_str("user:dev3")}, descending,
                          EVENTS);
        expect_each_tenth(&world->nodes[0], (struct audit_filter){.resource = slice_str("db/prod/3")}, descending,
                          EVENTS);
        expect_each_tenth(&world->nodes[0],
                          (struct audit_filter){.subject = slice_str("user:dev3"), .actor = slice_str("user:oncall")},
                          descending, EVENTS);
    }
    audit_world_free(world);
}

Test(audit_query, all_conditions_of_a_filter_must_match)
{
    struct audit_world *world = running_world_with(1000);
    struct audit_job job = build_query(1000);
    struct grant_id grant = chain_grant_id(3);
    uint64_t got[1000];
    memcpy(job.filter.grant, &grant, 16);
    job.filter.resource = slice_str("db/prod/*");
    job.filter.actor = slice_str("user:oncall");
    job.filter.types = (struct event_types){{1 << 3}};
    job.filter.from_ms = AUDIT_TIME_MS + 500 * 1000;
    job.filter.to_ms = AUDIT_TIME_MS + 534 * 1000; /* Exactly the time of revision 534. */
    audit_node_run_job(&world->nodes[0], &job);
    expect_eq(collect_revisions(&job, got, 1000), 3);
    expect_eq(got[0], 504);
    expect_eq(got[2], 524);
    job.filter.actor = slice_str("user:nobody");
    job.cursor = 0;
    audit_node_run_job(&world->nodes[0], &job);
    expect_eq(collect_revisions(&job, got, 1000), 0);
    job.filter.actor = slice_str("user:oncall");
    job.filter.types = (struct event_types){{1 << 4}};
    audit_node_run_job(&world->nodes[0], &job);
    expect_eq(collect_revisions(&job, got, 1000), 0);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit_query, a_query_waits_for_its_minimum_revision_until_its_deadline)
{
    struct audit_world *world = running_world_with(100);
    struct audit_job job = build_query(10);
    job.up_to = 101;
    job.deadline_us = clock_boot_us() + 50 * 1000;
    audit_node_run_job(&world->nodes[0], &job);
    expect_eq(job.error.code, LAPSE_UNAVAILABLE);
    expect(strstr(job.error.message, "is lagging") != NULL);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit_query, a_gap_is_reported_and_not_skipped)
{
    struct audit_world *world = running_world_with(100);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job = build_query(1000);
    uint64_t got[1000];
    chain_grow(&world->chain, 300);
    audit_replaced(node->audit, &world->chain.places[200]);
    node->told = 200;
    audit_node_deliver(node, 300);
    WAIT_UNTIL(audit_now(node).newest == 300);
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_UNAVAILABLE);
    expect(strstr(job.error.message, "is missing records") != NULL);
    job.filter.from_ms = AUDIT_TIME_MS + 202 * 1000;
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
    expect_eq(collect_revisions(&job, got, 1000), 99);
    audit_job_clear(&job);
    audit_world_free(world);
}

Test(audit_query, a_tail_resumes_at_its_position_and_ends_at_its_last_revision)
{
    struct audit_world *world = running_world_with(100);
    struct audit_node *node = &world->nodes[0];
    struct audit_job job;
    uint64_t got[100], next = 1;
    chain_grow(&world->chain, 120);
    audit_job_init(&job, AUDIT_TAIL);
    job.page = 30;
    job.cursor = 1;
    job.last = 115;
    audit_node_deliver(node, 120);
    while (job.cursor <= job.last) {
        audit_node_run_job(node, &job);
        expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
        uint32_t n = collect_revisions(&job, got, 100);
        for (uint32_t i = 0; i < n; i++)
            expect_eq(got[i], next++);
    }
    expect_eq(next, 116);
    audit_job_clear(&job);
    audit_world_free(world);
}

static uint64_t add_bulk_revocation(struct event_chain *chain)
{
    const uint64_t id = chain->n + 1;
    const struct bulk_revocation bulk = {.id = id, .by = slice_str("user:oncall"), .reason = slice_str("leaked")};
    struct event_message began = {.type = 20, .bulk_revocation = &bulk};
    chain_add(chain, &began);
    return id;
}

Test(audit_query, evidence_has_any_number_of_sessions_and_then_the_end)
{
    static uint64_t got[16384];
    are_queries_untimed = true;
    struct audit_world *world = audit_world_new();
    struct event_chain *chain = &world->chain;
    const struct session session = {.grant = chain_grant_id(50), .point = slice_str("web1")};
    uint64_t last = chain->n;
    world->segment_records = 16384;
    add_event(chain, 50, 1, "user:dev1", 0);
    while (chain->n <= LIMIT_AUDIT_EVIDENCE)
        chain_add(chain, &(struct event_message){.type = STORE_EVENT_SESSION_ENDED, .session = &session});
    add_event(chain, 50, STORE_EVENT_REVOKED, "user:dev1", 0);
    const uint64_t revoked = chain->n;
    add_event(chain, 51, 1, "user:dev2", 0);
    audit_node_start(world, 0, 0);
    for (uint64_t revision = 0; revision < chain->n;) {
        revision = revision + 10000 < chain->n ? revision + 10000 : chain->n;
        audit_node_deliver(&world->nodes[0], revision);
        WAIT_UNTIL(audit_now(&world->nodes[0]).revision == revision);
    }
    struct audit_job job;
    audit_job_init(&job, AUDIT_EVIDENCE);
    job.up_to = chain->n;
    memcpy(job.filter.grant, &session.grant, 16);
    do {
        audit_node_run_job(&world->nodes[0], &job);
        expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
        const uint32_t n = collect_revisions(&job, got, ARRAY_LEN(got));
        for (uint32_t i = 0; i < n; i++)
            CHECK(got[i] == ++last);
    } while (job.more);
    expect_eq(last, revoked);
    audit_job_clear(&job);
    audit_world_free(world);
}

/* Earlier segments contain more bulk revocations than can run concurrently, all of the same person for the same reason.
 * The query must still find the bulk revocation that revoked the grant. */
Test(audit_query, evidence_has_the_bulk_revocation_that_was_in_progress_and_not_earlier_ones)
{
    struct audit_world *world = audit_world_new();
    struct event_chain *chain = &world->chain;
    for (uint32_t i = 0; i < LIMIT_BULK_REVOCATIONS + 5; i++) {
        const struct bulk_revocation bulk = {.id = add_bulk_revocation(chain)};
        struct event_message ended = {.type = 21, .bulk_revocation = &bulk};
        chain_add(chain, &ended);
    }
    chain_grow(chain, 1500);
    add_event(chain, 50, 1, "user:dev1", 0);
    uint64_t id = add_bulk_revocation(chain);
    const struct grant grant = {.id = chain_grant_id(50),
                                .state = GRANT_REVOKED,
                                .subject = slice_str("user:dev1"),
                                .resource = slice_str("db/a"),
                                .ended_by = slice_str("user:oncall"),
                                .reason = slice_str("leaked"),
                                .revision = chain->n + 1};
    struct event_message revoked = {.type = 6, .grant = &grant};
    chain_add(chain, &revoked);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], chain->n);
    struct audit_job job;
    audit_job_init(&job, AUDIT_EVIDENCE);
    job.up_to = chain->n;
    memcpy(job.filter.grant, &grant.id, 16);
    expect_revisions(world, &job, (const uint64_t[]){id - 1, id, id + 1}, 3);
    audit_world_free(world);
}

/* --- Summaries ---------------------------------------------------------------------------------------------------- */

enum { LONG_LOG_SEGMENTS = 40, LONG_LOG_SEGMENT_RECORDS = 10, LATE_SESSION = 205, LATE_RECEIPTS = 385 };
/* The two searches for a time open at most six segments each. The log has three relevant segments. */
#define OPENED_MAX 15

static void await_summaries(const struct audit_node *node, int64_t n)
{
    for (int64_t i = 1; i <= n; i++) /* Each segment has its own timeout, because closing it needs several syncs. */
        WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT count(*) FROM segments WHERE has_summary") >= i);
}

/* Grant 50 is requested and revoked at revisions 2 and 3. A session's end and the receipts are recorded much later. */
static struct audit_world *world_with_long_log(void)
{
    struct audit_world *world = audit_world_new();
    struct event_chain *chain = &world->chain;
    const struct grant grant = {.id = chain_grant_id(50), .state = GRANT_REVOKED, .subject = slice_str("user:dev1")};
    const struct session session = {.grant = grant.id, .point = slice_str("web1")};
    const struct barrier barrier = {.id = 3};
    world->segment_records = LONG_LOG_SEGMENT_RECORDS;
    add_event(chain, 50, STORE_EVENT_REQUESTED, "user:dev1", 0);
    chain_add(chain, &(struct event_message){.type = STORE_EVENT_REVOKED, .grant = &grant, .barrier_id = barrier.id});
    chain_grow(chain, LATE_SESSION - 1);
    chain_add(chain, &(struct event_message){.type = STORE_EVENT_SESSION_ENDED, .session = &session});
    chain_grow(chain, LATE_RECEIPTS - 1);
    chain_add(chain, &(struct event_message){.type = STORE_EVENT_BARRIER_COMPLETED, .barrier = &barrier});
    chain_grow(chain, LONG_LOG_SEGMENTS * LONG_LOG_SEGMENT_RECORDS);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], chain->n);
    await_summaries(&world->nodes[0], LONG_LOG_SEGMENTS);
    return world;
}

/* Like expect_revisions, and returns how many segments were opened meanwhile. */
static uint32_t count_opened(struct audit_world *world, struct audit_job *job, const uint64_t *expected, uint32_t n)
{
    _Alignas(struct inotify_event) char events[65536];
    char directory[96];
    uint32_t n_opened = 0;
    const int fd = inotify_init1(IN_NONBLOCK);
    (void)snprintf(directory, sizeof directory, "%s/audit", world->nodes[0].dir);
    CHECK(inotify_add_watch(fd, directory, IN_OPEN) >= 0);
    expect_revisions(world, job, expected, n);
    const ssize_t size = read(fd, events, sizeof events);
    for (ssize_t at = 0; at < size;) {
        const struct inotify_event *event = (const void *)&events[at];
        n_opened += event->len > 0 && event->name[0] == '0';
        at += (ssize_t)(sizeof *event + event->len);
    }
    (void)close(fd);
    return n_opened;
}

/* Searches the long log in every way that uses summaries. Returns the most segments that one search has opened. */
static uint64_t search_long_log(struct audit_world *world)
{
    const struct grant_id id = chain_grant_id(50);
    const uint64_t evidence[] = {2, 3, LATE_SESSION, LATE_RECEIPTS}, reversed[] = {LATE_RECEIPTS, LATE_SESSION, 3, 2};
    struct audit_job job = build_query(2);
    job.op = AUDIT_EVIDENCE;
    memcpy(job.filter.grant, &id, sizeof id);
    uint64_t most = count_opened(world, &job, evidence, 4);
    for (int descending = 0; descending < 2; descending++) {
        struct audit_job by_grant = build_query(2), by_type = build_query(1);
        by_grant.descending = by_type.descending = descending;
        memcpy(by_grant.filter.grant, &id, sizeof id);
        event_types_add(&by_type.filter.types, STORE_EVENT_SESSION_ENDED);
        event_types_add(&by_type.filter.types, STORE_EVENT_BARRIER_COMPLETED);
        most = max_u64(most, count_opened(world, &by_grant, descending ? reversed + 1 : evidence, 3));
        most = max_u64(most, count_opened(world, &by_type, descending ? reversed : evidence + 2, 2));
    }
    return most;
}

Test(audit_query, a_search_finds_late_records_without_opening_the_segments_between_them)
{
    struct audit_world *world = world_with_long_log();
    expect_leq(search_long_log(world), OPENED_MAX);
    audit_world_free(world);
}

Test(audit_query, segments_without_a_summary_are_searched_and_get_one_later)
{
    struct audit_world *world = world_with_long_log();
    struct audit_node *node = &world->nodes[0];
    /* A catalog can have a segment without a summary. The running node does not notice the change. */
    audit_execute(node, AUDIT_CATALOG,
                  "INSERT OR REPLACE INTO segments(first, is_closed, is_verified, hash)"
                  " SELECT first, is_closed, is_verified, hash FROM segments WHERE first IN (1, 201, 301);"
                  "DELETE FROM summaries WHERE first IN (1, 201, 301)");
    (void)search_long_log(world);
    audit_node_stop(node);
    audit_node_start(world, 0, world->chain.n);
    await_summaries(node, LONG_LOG_SEGMENTS);
    (void)search_long_log(world);
    audit_execute(node, AUDIT_CATALOG, "DROP TABLE summaries");
    expect_gt(search_long_log(world), OPENED_MAX, "without summaries, all segments are searched");
    audit_world_free(world);
}

Test(audit_query, an_event_type_is_found_at_the_boundaries_of_the_blocks_of_a_summary)
{
    static const uint64_t revisions[] = {1024, 1025, 2500, 2501, 3524, 3525, 5000};
    struct audit_world *world = audit_world_new();
    world->segment_records = 2500;
    for (size_t i = 0; i < ARRAY_LEN(revisions); i++) {
        chain_grow(&world->chain, (uint32_t)revisions[i] - 1);
        add_event(&world->chain, 50, STORE_EVENT_REVOKED, "user:dev1", 0);
    }
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], world->chain.n);
    await_summaries(&world->nodes[0], 2);
    struct audit_job job = build_query(3);
    event_types_add(&job.filter.types, STORE_EVENT_REVOKED);
    expect_revisions(world, &job, revisions, ARRAY_LEN(revisions));
    audit_world_free(world);
}

Test(audit_query, the_summaries_of_removed_segments_are_deleted)
{
    struct audit_world *world = world_with_long_log();
    struct audit_node *node = &world->nodes[0];
    audit_set_keep(node->audit, 0, 1);
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT oldest FROM about") == world->chain.n + 1);
    chain_grow(&world->chain, world->chain.n + LONG_LOG_SEGMENT_RECORDS);
    audit_node_deliver(node, world->chain.n);
    WAIT_UNTIL(audit_number(node, AUDIT_CATALOG, "SELECT min(first) FROM summaries") == 321);
    audit_world_free(world);
}
