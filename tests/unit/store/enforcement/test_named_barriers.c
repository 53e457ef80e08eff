/* Tests guarantee G9: an event that ends access includes its barrier and the number of points that must confirm, so
 * that a timeline is complete without earlier records. */

#include "base/check.h"
#include "proto/grant/lock.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

#define NOT_TOLD (-1)

static void expect_named(const struct points_log *log, uint32_t at, uint64_t barrier, int points)
{
    expect_lt(at, log->n);
    expect_eq(log->named[at], barrier, "event %u names barrier %d", at, (int)log->named[at]);
    expect_eq(log->points[at], points, "event %u reports %d points", at, log->points[at]);
}

static void activate_child(struct store *store, uint64_t number, uint64_t parent)
{
    struct command child = fixture_request(number);
    child.request.terms.parent = fixture_id(parent);
    fixture_must(store, child, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), T0);
}

Test(store_named_barriers, a_revocation_reports_its_number_of_points_including_zero)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    points_activate(store, 1);
    points_activate(store, 2);
    uint64_t id = points_apply_logged(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0 + 1, &log).revision;
    expect_named(&log, 0, id, 0);
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0 + 1);
    fixture_must(store, fixture_register("web", 2, "web/*"), T0 + 1);
    id = points_apply_logged(store, fixture_about(COMMAND_REVOKE, 2, "user:ops"), T0 + 1, &log).revision;
    expect_named(&log, 0, id, 1);
    expect_eq(points_barrier(store, id).points, 1);
    points_finish(store);
}

/* The subject of a delegated grant may read only that grant's audit records, so they must name the barrier too. */
Test(store_named_barriers, all_descendants_name_the_same_barrier)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    activate_child(store, 2, 1);
    activate_child(store, 3, 1);
    activate_child(store, 4, 2);
    uint64_t id = points_apply_logged(store, fixture_about(COMMAND_COMPLETE, 1, "user:req1"), T0 + 1, &log).revision;
    expect_eq(log.n, 4);
    expect_eq(id, log.revisions[3]);
    for (uint32_t i = 0; i < 4; i++)
        expect_named(&log, i, id, 1);
    expect_eq(points_barrier(store, id).grants, 4);
    points_finish(store);
}

Test(store_named_barriers, an_end_without_confirmations_names_no_barrier)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    points_activate(store, 2);
    points_apply_logged(store, fixture_about(COMMAND_COMPLETE, 1, "user:req1"), T0 + 1, &log);
    expect_named(&log, 0, 0, NOT_TOLD);
    points_apply_logged(store, fixture_advance(10), T0 + 60000, &log);
    expect_eq(log.types[0], STORE_EVENT_EXPIRED);
    expect_named(&log, 0, 0, NOT_TOLD);
    points_finish(store);
}

/* The affected points are known only after the last grant has ended. */
Test(store_named_barriers, a_bulk_revocation_counts_its_points_at_its_end)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct command command = fixture_about(COMMAND_BULK_REVOKE, 1, "user:ops");
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    points_activate(store, 2);

    command.bulk_revoke.filter.subject = slice_str("user:dev1");
    uint64_t id = points_apply_logged(store, command, T0 + 1, &log).revision;
    expect_eq(log.n, 4);
    expect_eq(log.types[1], STORE_EVENT_REVOKED);
    expect_named(&log, 1, id, NOT_TOLD);
    expect_named(&log, 2, id, NOT_TOLD);
    expect_eq(log.types[3], STORE_EVENT_BULK_REVOCATION_COMPLETED);
    expect_named(&log, 3, id, 1);
    points_finish(store);
}

Test(store_named_barriers, a_lock_reports_the_points_that_confirm_it)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    struct buf value;
    const struct lock lock = {.kind = LOCK_RESOURCE, .target = slice_str("db/prod/*"), .reason = slice_str("incident")};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(lock_encode(&lock, &value)));
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    fixture_must(store, fixture_register("web", 2, "web/*"), T0);
    const struct command command = {
        .type = COMMAND_LOCK, .principal = slice_str("user:ops"), .lock.lock = buf_slice(&value)};
    uint64_t id = points_apply_logged(store, command, T0 + 1, &log).revision;
    expect_eq(log.types[0], STORE_EVENT_LOCKED);
    expect_named(&log, 0, id, 1);
    points_finish(store);
    buf_free(&value);
}
