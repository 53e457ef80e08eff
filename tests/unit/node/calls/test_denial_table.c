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

static void save_table(const struct denial_table *refusals, bool is_plain, struct buf *bytes)
{
    struct wire_writer writer = wire_writer(bytes);
    denial_table_save(refusals, is_plain, &writer);
    expect_not(writer.failed);
}

static bool load_table(struct denial_table *refusals, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&reader, &field))
        if (!denial_table_load(refusals, &field))
            return false;
    return !reader.failed;
}

static void count_at_point(struct denial_table *refusals, const char *point, const char *resource, int64_t time_ms)
{
    struct refusal refusal = build_refusal("user:dev1", resource, time_ms);
    refusal.point = slice_str(point);
    refusal.observed = true;
    denial_table_count(refusals, &refusal);
}

/* Reads all pages, and returns the sum of the counts with this reason. */
static uint64_t sum_listed(const struct denial_table *refusals, const char *reason, int64_t since_ms)
{
    uint64_t sum = 0, cursor = 0;
    struct wire_field field;
    struct buf bytes;
    buf_init(&bytes, 1 << 20);
    struct wire_writer writer = wire_writer(&bytes);
    do
        cursor = denial_table_list(refusals, &(struct denial_filter){{0}, since_ms, INT64_MAX}, cursor, 7, &writer);
    while (cursor != 0);
    for (struct wire_reader reader = wire_reader(buf_slice(&bytes)); wire_next(&reader, &field);) {
        struct refusal refusal = {0};
        expect(refusal_read(field.bytes, &refusal));
        sum += slice_equal(refusal.reason, slice_str(reason)) ? refusal.count : 0;
    }
    buf_free(&bytes);
    return sum;
}

Test(denial_table, G8_every_evicted_denial_of_a_point_is_counted_as_an_overflow)
{
    for (uint32_t n_points = 1; n_points <= 1000; n_points *= 10) {
        struct denial_table *refusals = denial_table_new(ROWS);
        char point[32], resource[32];
        for (uint32_t i = 0; i < 3000; i++) {
            (void)snprintf(point, sizeof point, "agent-%u", i % n_points);
            (void)snprintf(resource, sizeof resource, "web/%u", i);
            count_at_point(refusals, point, resource, 1000 + i);
            expect(denial_table_rows(refusals) <= ROWS);
        }
        expect(sum_listed(refusals, "OVERFLOW", 0) >= 3000 - ROWS);
        expect_eq(sum_listed(refusals, "OVERFLOW", 0) + sum_listed(refusals, "NO_GRANT", 0), 3000);
        denial_table_free(refusals);
    }
}

Test(denial_table, a_period_never_omits_a_denial_and_is_nearly_exact_also_after_a_restart)
{
    enum { MINUTES = 30 * 24 * 60 };
    struct denial_table *refusals = denial_table_new(ROWS), *loaded = denial_table_new(ROWS),
                        *plain = denial_table_new(ROWS);
    struct buf bytes;
    buf_init(&bytes, 1 << 20);
    for (int64_t minute = 1; minute <= MINUTES; minute++)
        count_at_point(refusals, "agent-1", "web/wiki", minute * 60000);
    save_table(refusals, false, &bytes);
    expect(bytes.len <= DENIAL_ROW_BYTES_MAX && load_table(loaded, buf_slice(&bytes)));
    for (uint64_t n = 1; n <= MINUTES; n *= 3) {
        const uint64_t listed = sum_listed(loaded, "NO_GRANT", (int64_t)(MINUTES - n + 1) * 60000);
        expect(listed >= n && listed <= 2 * n);
    }
    buf_clear(&bytes);
    save_table(refusals, true, &bytes);
    expect(load_table(plain, buf_slice(&bytes)));
    expect_eq(denial_table_rows(plain), 0, "an older release cannot read an observed denial");
    buf_free(&bytes);
    denial_table_free(refusals);
    denial_table_free(loaded);
    denial_table_free(plain);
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

Test(denial_table, G8_a_flood_of_a_full_table_evicts_few_rows_at_once_and_only_its_own)
{
    enum { OTHERS = LIMIT_REFUSALS / 2 };
    struct denial_table *refusals = denial_table_new(LIMIT_REFUSALS);
    struct refusal found[LIMIT_REFUSALS_FOUND];
    char name[32];
    for (uint32_t i = 0; i < OTHERS; i++) {
        (void)snprintf(name, sizeof name, "user:dev%u", i);
        count_refusal(refusals, name, "db/prod/orders", 1);
    }
    for (uint32_t i = 0; i < 3 * LIMIT_REFUSALS; i++) {
        (void)snprintf(name, sizeof name, "db/%u", i);
        count_refusal(refusals, "user:crawler", name, 1000 + i);
        if (i >= LIMIT_REFUSALS && denial_table_rows(refusals) < LIMIT_REFUSALS - 128)
            expect(false, "one eviction has left only %u rows", denial_table_rows(refusals));
    }
    expect_eq(find_refusals(refusals, "user:crawler", name, 0, found), 1);
    const uint32_t n_rows = denial_table_rows(refusals);
    denial_table_forget(refusals, 2);
    expect_eq(n_rows - denial_table_rows(refusals), OTHERS);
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
    save_table(refusals, true, &bytes);
    expect(load_table(again, buf_slice(&bytes)));
    expect_eq(find_refusals(again, "user:dev1", "db/a", 0, found), 1);
    expect_eq(found[0].count, 3);
    expect_eq(found[0].first_ms, 1000);
    expect_not(load_table(torn, slice_of(bytes.data, bytes.len - 1)));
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
