/* Tests that the storage for refusals is bounded (G8). */
#include <stdio.h>

#include "node/calls/denial_table.h"
#include "node/limits.h"
#include "tests/unit/unit.h"

#define ROWS 64u

static struct refusal build_refusal(const char *caller, const char *resource, int64_t time_ms)
{
    return (struct refusal){.caller = slice_str(caller),
                            .subject = slice_str(caller),
                            .resource = slice_str(resource),
                            .action = slice_str("read"),
                            .reason = slice_str("NO_GRANT"),
                            .first_ms = time_ms,
                            .last_ms = time_ms,
                            .count = 1};
}

static void count_refusal(struct denial_table *refusals, const char *caller, const char *resource, int64_t time_ms)
{
    const struct refusal refusal = build_refusal(caller, resource, time_ms);
    denial_table_count(refusals, &refusal);
}

/* Adds `n` refusals, each for a different resource. */
static void add_refusals(struct denial_table *refusals, const char *caller, uint32_t n, int64_t time_ms)
{
    char resource[32];
    for (uint32_t i = 0; i < n; i++) {
        (void)snprintf(resource, sizeof resource, "db/%u", i);
        count_refusal(refusals, caller, resource, time_ms + i);
    }
}

static uint32_t find_refusals(const struct denial_table *refusals, const char *subject, const char *resource,
                              int64_t at_ms, struct refusal found[LIMIT_REFUSALS_FOUND])
{
    const struct denial_query question = {slice_str(subject), slice_str(resource),
                                          slice_str(*resource == '\0' ? "" : "read"), at_ms};
    return denial_table_find(refusals, &question, found);
}

Test(denial_table, G8_a_flood_of_one_refusal_is_one_row)
{
    struct denial_table *refusals = denial_table_new(ROWS);
    struct refusal found[LIMIT_REFUSALS_FOUND];
    for (int64_t i = 0; i < 100000; i++)
        count_refusal(refusals, "user:dev1", "db/prod/orders", 1000 + i);
    expect_eq(denial_table_rows(refusals), 1);
    expect_eq(find_refusals(refusals, "user:dev1", "db/prod/orders", 0, found), 1);
    expect_eq(found[0].count, 100000);
    expect_eq(found[0].first_ms, 1000);
    expect_eq(found[0].last_ms, 100999);
    denial_table_free(refusals);
}

Test(denial_table, G8_a_frequently_refused_principal_evicts_no_other)
{
    struct denial_table *refusals = denial_table_new(ROWS);
    struct refusal found[LIMIT_REFUSALS_FOUND];
    count_refusal(refusals, "user:dev1", "db/prod/orders", 1);
    count_refusal(refusals, "user:dev2", "db/prod/orders", 2);
    add_refusals(refusals, "user:mallory", 10000, 1000);
    expect_leq(denial_table_rows(refusals), ROWS);
    expect_eq(find_refusals(refusals, "user:dev1", "db/prod/orders", 0, found), 1);
    expect_eq(find_refusals(refusals, "user:dev2", "", 0, found), 1);
    expect_eq(find_refusals(refusals, "user:mallory", "db/9999", 0, found), 1, "their newest is there");
    expect_eq(find_refusals(refusals, "user:mallory", "db/0", 0, found), 0, "and their oldest is not");
    denial_table_free(refusals);
}

Test(denial_table, G8_many_unknown_principals_or_subjects_of_one_point_evict_no_other)
{
    struct denial_table *refusals = denial_table_new(ROWS);
    struct refusal found[LIMIT_REFUSALS_FOUND], refusal;
    char name[32];
    count_refusal(refusals, "user:dev1", "db/prod/orders", 1);
    refusal = build_refusal("spiffe://example.org/proxy", "db/prod/orders", 2);
    refusal.subject = slice_str("user:dev2");
    denial_table_count(refusals, &refusal);
    for (uint32_t i = 0; i < 1000; i++) {
        (void)snprintf(name, sizeof name, "user:outsider%u", i);
        refusal = build_refusal(name, "", 1000 + i);
        refusal.caller_has_no_role = true;
        denial_table_count(refusals, &refusal);
        (void)snprintf(name, sizeof name, "db/%u", i);
        refusal = build_refusal("spiffe://example.org/proxy", name, 1000 + i);
        refusal.subject = slice_str("user:mallory");
        denial_table_count(refusals, &refusal);
    }
    expect_eq(find_refusals(refusals, "user:dev1", "db/prod/orders", 0, found), 1);
    expect_eq(find_refusals(refusals, "user:dev2", "db/prod/orders", 0, found), 1);
    denial_table_free(refusals);
}

Test(denial_table, the_closest_refusals_come_first_and_old_ones_are_forgotten)
{
    struct denial_table *refusals = denial_table_new(ROWS);
    struct refusal found[LIMIT_REFUSALS_FOUND];
    count_refusal(refusals, "user:dev1", "db/a", 1000);
    count_refusal(refusals, "user:dev1", "db/b", 5000);
    count_refusal(refusals, "user:dev1", "db/c", 9000);
    expect_eq(find_refusals(refusals, "user:dev1", "", 5100, found), 3);
    expect(slice_equal(found[0].resource, slice_str("db/b")));
    expect_eq(find_refusals(refusals, "user:dev1", "db/*", 99999, found), 3, "a subtree has all below it");
    expect(slice_equal(found[0].resource, slice_str("db/c")));
    denial_table_forget(refusals, 5000);
    expect_eq(denial_table_rows(refusals), 2);
    expect_eq(find_refusals(refusals, "user:dev1", "db/a", 0, found), 0);
    count_refusal(refusals, "user:dev1", "db/b", 9500);
    expect_eq(denial_table_rows(refusals), 2, "the next process still finds the remaining rows");
    denial_table_free(refusals);
}

Test(denial_table, a_principal_without_a_role_gets_that_reason_for_any_request)
{
    struct denial_table *refusals = denial_table_new(ROWS);
    struct refusal found[LIMIT_REFUSALS_FOUND], refusal = build_refusal("user:dev9", "", 1000);
    denial_table_count(refusals, &refusal);
    expect_eq(find_refusals(refusals, "user:dev9", "db/prod/orders", 0, found), 0, "a different call does not match");
    refusal.caller_has_no_role = true;
    denial_table_count(refusals, &refusal);
    expect_eq(find_refusals(refusals, "user:dev9", "db/prod/orders", 0, found), 1);
    denial_table_free(refusals);
}

Test(denial_table, refusals_are_serialized_and_a_torn_tail_loses_only_its_entry)
{
    struct denial_table *refusals = denial_table_new(ROWS), *again = denial_table_new(ROWS),
                        *torn = denial_table_new(ROWS);
    struct refusal found[LIMIT_REFUSALS_FOUND];
    struct buf bytes;
    buf_init(&bytes, 1 << 20);
    for (int i = 0; i < 3; i++)
        count_refusal(refusals, "user:dev1", "db/a", 1000 + i);
    count_refusal(refusals, "user:dev1", "db/b", 5000);
    expect(lapse_is_ok(denial_table_save(refusals, &bytes)));
    expect(denial_table_load(again, buf_slice(&bytes)));
    expect_eq(find_refusals(again, "user:dev1", "db/a", 0, found), 1);
    expect_eq(found[0].count, 3);
    expect_eq(found[0].first_ms, 1000);
    expect_not(denial_table_load(torn, slice_of(bytes.data, bytes.len - 1)));
    expect_eq(denial_table_rows(torn), 1);
    buf_free(&bytes);
    denial_table_free(refusals);
    denial_table_free(again);
    denial_table_free(torn);
}

Test(denial_table, long_strings_are_truncated_at_a_character_boundary)
{
    struct denial_table *refusals = denial_table_new(ROWS);
    struct refusal found[LIMIT_REFUSALS_FOUND];
    char path[LIMIT_PATH + 1] = "db/";
    for (size_t i = 3; i + 2 < sizeof path; i += 2)
        memcpy(path + i, "\xC3\xA4", 3);
    count_refusal(refusals, "user:dev1", path, 1000);
    expect_eq(find_refusals(refusals, "user:dev1", path, 0, found), 1);
    expect_eq(found[0].resource.len, LIMIT_RESOURCE - 1);
    expect(slice_is_text(found[0].resource, false));
    denial_table_free(refusals);
}
