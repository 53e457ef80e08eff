/* Tests when a certificate is due for renewal. */

#include "node/shared/expiry.h"
#include "tests/unit/unit.h"

#define DAY_S (24 * 60 * 60)

/* Calls expiry_is_near for a certificate that is valid from time 0. */
static bool is_near(int64_t life_s, int64_t now_s)
{
    return expiry_is_near((struct validity){.from_s = 0, .until_s = life_s}, now_s);
}

Test(expiry, a_one_year_certificate_is_near_expiry_for_30_days)
{
    expect_not(is_near(365 * DAY_S, 334 * DAY_S));
    expect(is_near(365 * DAY_S, 336 * DAY_S));
    expect(is_near(365 * DAY_S, 400 * DAY_S), "and when it has ended");
}

Test(expiry, a_one_hour_certificate_is_near_expiry_for_20_minutes)
{
    expect_not(is_near(3600, 0));
    expect_not(is_near(3600, 2300));
    expect(is_near(3600, 2500));
}

Test(expiry, a_ca_that_expires_before_a_new_leaf_is_near_expiry_for_30_days)
{
    expect(expiry_is_near((struct validity){.until_s = 29 * DAY_S, .ca = "CN=issuing"}, 0));
    expect_not(expiry_is_near((struct validity){.until_s = 31 * DAY_S, .ca = "CN=issuing"}, 0));
}

Test(expiry, the_earliest_client_expiry_is_tracked_and_is_0_without_clients)
{
    expect_eq(expiry_clients_left_s(), 0);
    expiry_warn_if_near(EXPIRY_CLIENT, "spiffe://example.org/a",
                        (struct validity){.from_s = 0, .until_s = 40000000000});
    int64_t left_s = expiry_clients_left_s();
    expiry_warn_if_near(EXPIRY_CLIENT, "spiffe://example.org/b",
                        (struct validity){.from_s = 0, .until_s = 30000000000});
    expiry_warn_if_near(EXPIRY_CLIENT, "spiffe://example.org/c",
                        (struct validity){.from_s = 0, .until_s = 50000000000});
    expect(left_s - expiry_clients_left_s() >= 10000000000);
}

/* --- choice of clock ---------------------------------------------------------------------------------------------- */

#define YEAR_MS (365LL * DAY_S * 1000)
#define NOW_MS (50 * YEAR_MS)

/* A one-year certificate that is six months old. */
static const struct validity own = {.from_s = NOW_MS / 1000 - 180 * DAY_S, .until_s = NOW_MS / 1000 + 185 * DAY_S};

Test(expiry, a_wall_clock_step_of_years_expires_no_certificate)
{
    expect_eq(expiry_time_ms(own, NOW_MS, NOW_MS + 20 * YEAR_MS), NOW_MS);
    expect_eq(expiry_time_ms(own, NOW_MS, NOW_MS - 20 * YEAR_MS), NOW_MS);
}

Test(expiry, a_cluster_that_started_with_wrong_clocks_locks_no_client_out)
{
    expect_eq(expiry_time_ms(own, NOW_MS + 20 * YEAR_MS, NOW_MS), NOW_MS);
    expect_eq(expiry_time_ms(own, NOW_MS + 7200000, NOW_MS), NOW_MS, "certificates may live for an hour");
}

Test(expiry, a_node_without_cluster_time_uses_its_wall_clock)
{
    expect_eq(expiry_time_ms(own, 0, NOW_MS), NOW_MS);
}
