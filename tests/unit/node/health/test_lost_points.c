/* Tests for how long a deregistered enforcement point is reported as lost. */
#include <stdio.h>

#include "node/health/lost_points.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static struct store *store;
static struct lost_points points;

/* Creates a store with one live grant for db/prod/orders. */
static void setup(void)
{
    store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
}

static void teardown(void)
{
    store_free(store);
}

TestSuite(lost_points, .init = setup, .fini = teardown);

static void lose(const char *id, const char *scope)
{
    const struct point point = {.id = slice_str(id), .scope = slice_str(scope), .ended = POINT_END_LEASE_EXPIRED};
    lost_points_apply(&points, &(struct store_event){.type = STORE_EVENT_POINT_ENDED, .point = &point, .time_ms = T0});
}

/* Returns the number of points that are still lost at this age. */
static uint32_t scan_at(int64_t age_ms)
{
    for (uint32_t i = 0; i < 4 * LOST_POINTS_MAX; i++)
        lost_points_scan(&points, store, T0 + age_ms);
    return points.n;
}

Test(lost_points, a_point_stays_lost_until_another_point_serves_its_live_grants)
{
    lose("idle", "web/*");
    lose("needed", "web/* db/*");
    expect_eq(scan_at(LOST_POINT_MS - 1), 2);
    expect_eq(scan_at(LOST_POINT_MS), 1);
    fixture_must(store, fixture_register("partial", 1, "db/test/* web/*"), T0);
    expect_eq(scan_at(LOST_POINT_MS), 1);
    expect(slice_equal(lost_point_find_unserved(&points.list[0], store), slice_str("db/prod/orders")));
    fixture_must(store, fixture_register("successor", 2, "db/prod/*"), T0);
    expect_eq(scan_at(LOST_POINT_MS), 0);
}

Test(lost_points, an_ended_grant_needs_no_point)
{
    struct command revoke = fixture_about(COMMAND_REVOKE, 1, "user:app1");
    fixture_set_comment(&revoke, "the database was removed");
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    lose("needed", "db/*");
    expect_eq(scan_at(LOST_POINT_MS), 1);
    fixture_must(store, revoke, T0);
    expect_eq(scan_at(LOST_POINT_MS), 0);
}

Test(lost_points, a_registration_without_an_event_clears_the_point)
{
    lose("needed", "db/*");
    fixture_must(store, fixture_register("needed", 1, "db/*"), T0);
    expect_eq(scan_at(0), 0);
}

Test(lost_points, neither_other_losses_nor_a_restart_clear_a_needed_point)
{
    struct buf file;
    char id[16];
    lose("needed", "db/*");
    expect_eq(scan_at(0), 1);
    for (uint32_t i = 0; i < 2 * LOST_POINTS_MAX; i++) {
        (void)snprintf(id, sizeof id, "job-%u", i);
        lose(id, "jobs/*");
    }
    buf_init(&file, LOST_POINTS_BYTES);
    lost_points_encode(&points, &file);
    points.n = 0;
    lost_points_decode(&points, buf_slice(&file));
    buf_free(&file);
    expect_eq(scan_at(LOST_POINT_MS - 1), LOST_POINTS_MAX);
    expect_eq(scan_at(LOST_POINT_MS), 1);
    expect_str_eq(points.list[0].id, "needed");
}
