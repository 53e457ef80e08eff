/* Tests standing access: which principals may report it, when a finding was first seen, and that reports cannot flood
 * the log or the store. */
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/standing.h"
#include "proto/model.h"
#include "store/enforcement/limits.h"
#include "store/state/internal.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define HOUR_MS (3600LL * 1000)

struct report {
    const char *by, *database, *problem, *account; /* NULL selects the default. */
    uint32_t first, n;                             /* Range of account numbers in the findings. */
    bool gone;
    int64_t first_seen_ms;
};

/* Returns the command for a report. It is valid until the next call. */
static struct command command_of(struct report report)
{
    static uint8_t room[LIMIT_OBJECT_BYTES];
    const struct standing_scan scan = {.resource = slice_str("db/prod/orders"),
                                       .program = slice_str("proxy"),
                                       .database = slice_str(report.database == NULL ? "orders" : report.database),
                                       .interval_ms = 1000,
                                       .problem = slice_str(report.problem == NULL ? "" : report.problem)};
    char account[16];
    struct buf bytes;
    buf_init(&bytes, sizeof room);
    struct wire_writer writer = wire_writer(&bytes);
    standing_scan_write(&writer, &scan);
    for (uint32_t i = report.first; i < report.first + report.n; i++) {
        (void)snprintf(account, sizeof account, "dev%u", i);
        const struct standing_finding finding = {.kind = slice_str("login"),
                                                 .account =
                                                     slice_str(report.account == NULL ? account : report.account),
                                                 .gone = report.gone,
                                                 .first_seen_ms = report.first_seen_ms};
        standing_finding_put(&writer, FIELD_STANDING_SCAN_CHANGES, &finding);
    }
    CHECK(!writer.failed);
    const struct command command = {.type = COMMAND_REPORT_STANDING_ACCESS,
                                    .principal = slice_str(report.by == NULL ? "user:ep" : report.by),
                                    .report_standing_access.scan =
                                        slice_of(memcpy(room, bytes.data, bytes.len), bytes.len)};
    buf_free(&bytes);
    return command;
}

#define REPORT(...) command_of((struct report){__VA_ARGS__})

static struct store *store_with_points(void)
{
    struct store *store = fixture_store(NULL);
    struct command bind = {.type = COMMAND_SET_ROLES,
                           .principal = slice_str("user:ops"),
                           .set_roles = {.member = slice_str("user:ep2"), .roles = ROLE_ENFORCER}};
    fixture_must(store, bind, T0);
    bind.set_roles.member = slice_str("user:web");
    bind.set_roles.scope = slice_str("web/*");
    fixture_must(store, bind, T0);
    return store;
}

static void expect_refusal(struct store *store, struct command command, int64_t time_ms, enum lapse_code code,
                           const char *says)
{
    struct store_outcome outcome = fixture_apply(store, command, time_ms);
    expect_eq(outcome.error.code, code, "%s", outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" lacks \"%s\"", outcome.error.message, says);
}

static int64_t first_seen_ms(const struct store *store)
{
    struct standing_finding finding = {.first_seen_ms = 0};
    const struct object *object = store_object_at(store, OBJECT_STANDING_FINDING, 0);
    expect(object == NULL || standing_finding_read(object->value, &finding));
    return finding.first_seen_ms;
}

static struct store *restore_copy(struct store *store)
{
    struct lapse_error error;
    struct buf bytes = fixture_snapshot(store, 100);
    struct store *other = fixture_restore(buf_slice(&bytes), 100, NULL, &error);
    expect_not_null(other, "%s", error.message);
    expect(fixture_same_digest(store, other));
    buf_free(&bytes);
    store_free(store);
    return other;
}

Test(standing_access, only_a_point_reports_and_only_about_what_it_may_guard)
{
    struct store *store = store_with_points();
    expect_refusal(store, REPORT(.by = "user:ops"), T0, LAPSE_PERMISSION_DENIED, "only enforcement points");
    expect_refusal(store, REPORT(.by = "user:web"), T0, LAPSE_PERMISSION_DENIED, "does not cover this resource");
    expect_refusal(store, REPORT(.n = 1, .first_seen_ms = 1), T0, LAPSE_INVALID_ARGUMENT, "the cluster sets");
    expect_refusal(store, REPORT(.n = 1, .account = "dev\x1b[2J"), T0, LAPSE_INVALID_ARGUMENT, "account");
    expect_refusal(store, REPORT(.n = LIMIT_STANDING_BATCH + 1), T0, LAPSE_INVALID_ARGUMENT, "more than");
    store_free(store);
}

Test(standing_access, first_seen_is_kept_until_the_same_reporter_reports_the_removal)
{
    struct store *store = store_with_points();
    struct standing_scan scan = {.findings = 0};
    fixture_must(store, REPORT(.n = 1), T0);
    store = restore_copy(store);
    fixture_must(store, REPORT(.n = 1), T0 + 1);
    fixture_must(store, REPORT(.problem = "the server is down"), T0 + 2);
    expect(standing_scan_read(store_object_at(store, OBJECT_STANDING_SCAN, 0)->value, &scan));
    expect(scan.first_ms == T0 && scan.complete_ms == T0 + 1 && scan.reported_ms == T0 + 2 && scan.findings == 1);
    fixture_must(store, REPORT(.by = "user:ep2", .n = 1, .gone = true), T0 + 3);
    expect_eq(first_seen_ms(store), T0);
    fixture_must(store, REPORT(.n = 1, .gone = true), T0 + 4);
    expect_eq(first_seen_ms(store), 0);
    fixture_must(store, REPORT(.n = 1), T0 + 5);
    expect_eq(first_seen_ms(store), T0 + 5);
    store_free(store);
}

Test(standing_access, a_reporter_over_its_limit_waits_can_report_why_and_blocks_no_other)
{
    struct store *store = store_with_points();
    const int64_t cost_ms = LIMIT_STANDING_REPORT_COST_MS + LIMIT_STANDING_BATCH * LIMIT_STANDING_FINDING_COST_MS;
    for (int64_t debt_ms = cost_ms; debt_ms <= LIMIT_STANDING_DEBT_MS; debt_ms += cost_ms)
        fixture_must(store, REPORT(.n = LIMIT_STANDING_BATCH), T0);
    expect_refusal(store, REPORT(.n = LIMIT_STANDING_BATCH), T0, LAPSE_RESOURCE_EXHAUSTED, "too many findings");
    fixture_must(store, REPORT(.problem = "the list is out of date"), T0);
    fixture_must(store, REPORT(.by = "user:ep2", .n = LIMIT_STANDING_BATCH), T0);
    fixture_must(store, REPORT(.n = LIMIT_STANDING_BATCH), T0 + HOUR_MS);
    char name[16];
    for (uint32_t i = 1; i <= LIMIT_STANDING_SCANS_PER_PRINCIPAL; i++) {
        (void)snprintf(name, sizeof name, "db%u", i);
        if (i < LIMIT_STANDING_SCANS_PER_PRINCIPAL)
            fixture_must(store, REPORT(.database = name), T0 + HOUR_MS);
    }
    expect_refusal(store, REPORT(.database = name), T0 + HOUR_MS, LAPSE_RESOURCE_EXHAUSTED, "for one principal");
    fixture_must(store, REPORT(.by = "user:ep2", .database = name), T0 + HOUR_MS);
    store_free(store);
}

Test(standing_access, a_full_list_accepts_no_more_and_is_pruned_in_steps)
{
    struct store *store = store_with_points();
    const struct command advance = {.type = COMMAND_ADVANCE, .advance.max_timers = 1000};
    int64_t now_ms = T0 + LIMIT_STANDING_RETENTION_MS;
    for (uint32_t i = 0; i < LIMIT_STANDING_FINDINGS_PER_SCAN; i += LIMIT_STANDING_BATCH)
        fixture_must(store, REPORT(.first = i, .n = LIMIT_STANDING_BATCH), T0);
    expect_refusal(store, REPORT(.first = LIMIT_STANDING_FINDINGS_PER_SCAN, .n = 1), T0, LAPSE_RESOURCE_EXHAUSTED,
                   "for one database");
    fixture_must(store, advance, now_ms);
    expect_not_null(
        store_object_at(store, OBJECT_STANDING_FINDING, LIMIT_STANDING_FINDINGS_PER_SCAN - LIMIT_STANDING_BATCH - 1));
    store = restore_copy(store);
    for (uint32_t i = 1; i < LIMIT_STANDING_FINDINGS_PER_SCAN / LIMIT_STANDING_BATCH; i++)
        fixture_must(store, advance, ++now_ms);
    expect(store_object_at(store, OBJECT_STANDING_SCAN, 0) == NULL &&
           store_object_at(store, OBJECT_STANDING_FINDING, 0) == NULL);
    store_free(store);
}
