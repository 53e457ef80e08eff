/* Tests how a guard buffers refusals until it has reported them to the cluster. */
#include <stdio.h>

#include "base/hash_table.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/view/guard_refusals.h"
#include "tests/unit/unit.h"

static void count_refusal(struct guard_refusals *refusals, const char *subject, const char *resource, int64_t now_us)
{
    const struct grant_query question = {
        .subject = slice_str(subject), .resource = slice_str(resource), .action = slice_str("read")};
    guard_refusals_count(refusals, &question, &(struct lapse_guard_decision){.verdict = "NO_GRANT"}, now_us);
}

static bool take_refusal(struct guard_refusals *refusals, struct guard_refusal *refusal)
{
    for (uint32_t set = 0; set < LIMIT_GUARD_REFUSAL_SETS; set++)
        if (guard_refusals_take(refusals, set, refusal))
            return true;
    return false;
}

Test(guard_refusals, a_flood_is_one_row_and_is_reported_once)
{
    struct guard_refusals *refusals = guard_refusals_new();
    struct guard_refusal refusal;
    for (int64_t i = 0; i < 100000; i++)
        count_refusal(refusals, "user:dev1", "db/prod/orders", 1000 + i);
    expect(take_refusal(refusals, &refusal));
    expect_eq(refusal.count, 100000);
    expect_eq(refusal.first_us, 1000);
    expect_eq(refusal.last_us, 100999);
    expect_str_eq(refusal.subject, "user:dev1");
    expect_str_eq(refusal.resource, "db/prod/orders");
    expect_str_eq(refusal.reason, "NO_GRANT");
    expect_not(take_refusal(refusals, &refusal));
    guard_refusals_free(refusals);
}

Test(guard_refusals, G8_one_subject_evicts_no_other)
{
    struct guard_refusals *refusals = guard_refusals_new();
    struct guard_refusal refusal;
    char text[32];
    uint32_t others = 0, n = 0;
    /* The other subjects share the set of the subject that floods it below, and leave it two rows. */
    const uint32_t n_others = LIMIT_GUARD_REFUSALS_PER_SET - 2;
    const uint64_t set = hash_keyed(slice_str("user:mallory")) % LIMIT_GUARD_REFUSAL_SETS;
    for (uint32_t i = 0, n_added = 0; n_added < n_others; i++) {
        (void)snprintf(text, sizeof text, "user:dev%u", i);
        if (hash_keyed(slice_str(text)) % LIMIT_GUARD_REFUSAL_SETS != set)
            continue;
        count_refusal(refusals, text, "db/prod/orders", 1);
        n_added++;
    }
    for (uint32_t i = 0; i < 10000; i++) {
        (void)snprintf(text, sizeof text, "db/%u", i);
        count_refusal(refusals, "user:mallory", text, 1000 + i);
    }
    for (; take_refusal(refusals, &refusal); n++)
        others += strcmp(refusal.subject, "user:mallory") != 0;
    expect_eq(others, n_others);
    expect_eq(n, LIMIT_GUARD_REFUSALS_PER_SET);
    guard_refusals_free(refusals);
}
