/* Tests how a guard buffers refusals until it has reported them to the cluster. */
#include <stdio.h>

#include "base/hash_table.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/view/guard_refusals.h"
#include "tests/unit/unit.h"

static void count_refusal(struct guard_refusals *refusals, const char *subject, const char *resource, int64_t now_us)
{
    const struct guard_denial denial = {.subject = slice_str(subject),
                                        .resource = slice_str(resource),
                                        .action = slice_str("read"),
                                        .reason = slice_str("NO_GRANT")};
    guard_refusals_count(refusals, &denial, now_us);
}

Test(guard_refusals, a_flood_is_one_row_and_is_reported_once)
{
    struct guard_refusals *refusals = guard_refusals_new();
    struct guard_refusal refusal;
    for (int64_t i = 0; i < 100000; i++)
        count_refusal(refusals, "user:dev1", "db/prod/orders", 1000 + i);
    expect(guard_refusals_take(refusals, &refusal));
    expect_eq(refusal.total.count, 100000);
    expect_eq(refusal.total.first_us, 1000);
    expect_eq(refusal.total.last_us, 100999);
    expect_str_eq(refusal.subject, "user:dev1");
    expect_str_eq(refusal.resource, "db/prod/orders");
    expect_str_eq(refusal.reason, "NO_GRANT");
    expect_not(guard_refusals_take(refusals, &refusal));
    guard_refusals_free(refusals);
}

Test(guard_refusals, G8_one_subject_evicts_no_other)
{
    struct guard_refusals *refusals = guard_refusals_new();
    struct guard_refusal refusal;
    char text[32];
    uint32_t others = 0, n = 0;
    /* The other subjects share the set of the subject that floods it below, and leave it an eighth of the rows. */
    const uint32_t n_others = LIMIT_GUARD_REFUSALS_PER_SET / 8 * 7;
    const uint64_t flooder = hash_keyed(slice_str("user:mallory")), set = flooder % LIMIT_GUARD_REFUSAL_SETS;
    for (uint32_t i = 0, n_added = 0; n_added < n_others; i++) {
        (void)snprintf(text, sizeof text, "user:dev%u", i);
        const uint64_t hash = hash_keyed(slice_str(text));
        /* Subjects whose hashes agree in the next eight bits too share a counter of rows. */
        if (hash % LIMIT_GUARD_REFUSAL_SETS != set || (hash ^ flooder) % ((uint64_t)LIMIT_GUARD_REFUSAL_SETS << 8) == 0)
            continue;
        count_refusal(refusals, text, "db/prod/orders", 1);
        n_added++;
    }
    for (uint32_t i = 0; i < 10000; i++) {
        (void)snprintf(text, sizeof text, "db/%u", i);
        count_refusal(refusals, "user:mallory", text, 1000 + i);
    }
    for (; guard_refusals_take(refusals, &refusal); n++)
        others += strcmp(refusal.subject, "user:mallory") != 0;
    expect_eq(others, n_others);
    expect_eq(n, LIMIT_GUARD_REFUSALS_PER_SET);
    guard_refusals_free(refusals);
}

Test(guard_refusals, G8_a_flood_of_names_evicts_no_repeated_denial_and_is_counted)
{
    struct guard_refusals *refusals = guard_refusals_new();
    struct guard_refusal refusal;
    char text[32];
    uint64_t total = 0, own = 0;
    count_refusal(refusals, "user:dev1", "web/wiki", 1);
    count_refusal(refusals, "user:dev1", "web/wiki", 2);
    for (uint32_t i = 0; i < 20000; i++) {
        (void)snprintf(text, sizeof text, "user:name%u", i);
        count_refusal(refusals, text, "web/wiki", 1000 + i);
    }
    expect_eq(guard_refusals_oldest_us(refusals), 1);
    for (; guard_refusals_take(refusals, &refusal); total += refusal.total.count)
        own += strcmp(refusal.subject, "user:dev1") == 0 ? refusal.total.count : 0;
    expect_eq(own, 2);
    expect_eq(guard_refusals_oldest_us(refusals), 1000);
    expect(guard_refusals_take_overflow(refusals, &refusal));
    expect_str_eq(refusal.reason, "OVERFLOW");
    expect_eq(total + refusal.total.count, 20002);
    expect_eq(guard_refusals_oldest_us(refusals), INT64_MAX);
    guard_refusals_free(refusals);
}

Test(guard_refusals, a_string_that_a_node_would_reject_is_not_reported)
{
    struct guard_refusals *refusals = guard_refusals_new();
    struct guard_refusal refusal;
    count_refusal(refusals, "user:dev1", "web/\033[2J\xff", 1);
    expect(guard_refusals_take(refusals, &refusal));
    expect_str_eq(refusal.resource, "");
    guard_refusals_free(refusals);
}
