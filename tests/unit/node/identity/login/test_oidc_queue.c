/* Tests the order in which requests are sent to an identity provider, and that no refresh token is lost. */

#include "node/identity/login/limits.h"
#include "node/identity/login/oidc_queue.h"
#include "tests/unit/unit.h"

static struct oidc_queue queue;

static void setup(void)
{
    oidc_queue_init(&queue);
}

static void teardown(void)
{
    oidc_queue_free(&queue);
}

static struct oidc_request build_request(enum oidc_op op, uint32_t owner)
{
    return (struct oidc_request){.op = op, .owner = owner};
}

/* A renewal of the login with this key. */
static struct oidc_request build_renewal(uint8_t key, const char *token)
{
    struct oidc_request renewal = {.op = OIDC_REFRESH, .owner = key, .key = {key}, .refresh_token = slice_str(token)};
    return renewal;
}

static void complete_request(struct oidc_request *asked, const char *new_token)
{
    if (new_token != NULL)
        asked->new_refresh_token = arena_copy(&asked->arena, slice_str(new_token));
    oidc_queue_done(&queue, asked, 1);
    oidc_request_clear(asked);
}

static void expect_shown(struct oidc_request *expected, const char *token)
{
    expect_eq(oidc_queue_take(&queue, 1), expected);
    expect(slice_equal(expected->refresh_token, slice_str(token)), "%.*s", (int)expected->refresh_token.len,
           (const char *)expected->refresh_token.data);
}

Test(oidc_queue, networks_are_served_in_round_robin_order_and_renewals_have_priority, .init = setup, .fini = teardown)
{
    static struct oidc_request greedy[LIMIT_OIDC_QUEUE];
    uint32_t n = 0;
    for (greedy[0] = build_request(OIDC_CODE, 1); oidc_queue_put(&queue, &greedy[n]);
         greedy[n] = build_request(OIDC_CODE, 1))
        n++;
    expect_eq(n, LIMIT_OIDC_QUEUE / 2);
    struct oidc_request other = build_request(OIDC_CODE, 2), renews = build_renewal(3, "a");
    expect(oidc_queue_put(&queue, &other) && oidc_queue_put(&queue, &renews));
    expect_eq(oidc_queue_take(&queue, 1), &renews);
    expect_eq(oidc_queue_take(&queue, 1), &greedy[0]);
    expect_eq(oidc_queue_take(&queue, 1), &other);
}

Test(oidc_queue, a_client_that_keeps_the_provider_busy_leaves_threads_to_others, .init = setup, .fini = teardown)
{
    struct oidc_request greedy[LIMIT_OIDC_THREADS], other = build_request(OIDC_CODE, 2), renews = build_renewal(3, "a");
    for (uint32_t i = 0; i < LIMIT_OIDC_THREADS; i++) {
        greedy[i] = build_request(OIDC_CODE, 1);
        expect(oidc_queue_put(&queue, &greedy[i]));
    }
    uint32_t n = 0;
    while (oidc_queue_take(&queue, 1) != NULL)
        n++;
    expect_eq(n, (LIMIT_OIDC_THREADS - LIMIT_OIDC_THREADS_RESERVED) / 2);
    expect(oidc_queue_put(&queue, &other) && oidc_queue_put(&queue, &renews));
    const struct oidc_request *first = oidc_queue_take(&queue, 1), *second = oidc_queue_take(&queue, 1);
    expect((first == &other && second == &renews) || (first == &renews && second == &other));
    expect_null(oidc_queue_take(&queue, 1));
    complete_request(&other, NULL);
    complete_request(&renews, NULL);
    complete_request(&greedy[0], NULL);
    expect_eq(oidc_queue_take(&queue, 1), &greedy[n]);
}

Test(oidc_queue, a_client_that_missed_the_response_continues_with_its_old_token, .init = setup, .fini = teardown)
{
    struct oidc_request first = build_renewal(1, "a"), again = build_renewal(1, "a"), later = build_renewal(1, "c"),
                        thief = build_renewal(2, "a");
    expect(oidc_queue_put(&queue, &first));
    expect_shown(&first, "a");
    expect(oidc_queue_put(&queue, &again));
    expect_null(oidc_queue_take(&queue, 1), "the same login is renewed once at a time");
    complete_request(&first, "b");
    expect_shown(&again, "b");
    complete_request(&again, "c");
    struct oidc_request stale = build_renewal(1, "b");
    expect(oidc_queue_put(&queue, &stale));
    expect_shown(&stale, "c");
    complete_request(&stale, "c");
    expect(oidc_queue_put(&queue, &later) && oidc_queue_put(&queue, &thief));
    expect_shown(&later, "c");
    expect_shown(&thief, "a");
    complete_request(&later, "d");
    complete_request(&thief, NULL);
    expect_eq(oidc_queue_length(&queue), 0);
}
