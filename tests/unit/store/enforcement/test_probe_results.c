/* Tests probe reports: which principals may send them, how often, and that one prober's report never blocks
 * another's. */
#include <stdio.h>

#include "base/check.h"
#include "store/enforcement/limits.h"
#include "store/limits.h"
#include "store/state/internal.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static struct command roles_command(const char *member, uint32_t roles)
{
    return (struct command){.type = COMMAND_SET_ROLES,
                            .principal = slice_str("user:ops"),
                            .set_roles = {.member = slice_str(member), .roles = roles}};
}

static struct probe_report orders_report(void)
{
    return (struct probe_report){.target = slice_str("orders-db"),
                                 .kind = slice_str("postgresql"),
                                 .resource = slice_str("db/prod/orders"),
                                 .rounds = 60,
                                 .revoked_ms_max = 9};
}

static struct command report_command(const char *prober, const char *target)
{
    struct probe_report report = orders_report();
    report.target = slice_str(target);
    return fixture_report_probe(prober, &report);
}

static struct store *store_with_probers(void)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, roles_command("user:probe1", ROLE_PROBER), T0);
    fixture_must(store, roles_command("user:probe2", ROLE_PROBER), T0);
    return store;
}

static void expect_refusal(struct store *store, struct command command, int64_t time_ms, enum lapse_code code,
                           const char *says)
{
    struct store_outcome outcome = fixture_apply(store, command, time_ms);
    expect_eq(outcome.error.code, code, "%s", outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" lacks \"%s\"", outcome.error.message, says);
    expect_eq(outcome.n_events, 0);
}

struct seen {
    uint32_t n;
    struct probe_report report;
    char actor[64];
    uint8_t bytes[1024];
};

static void on_event(void *arg, const struct store_event *event)
{
    struct seen *seen = arg;
    expect_eq(event->type, STORE_EVENT_PROBE_RESULT);
    expect(slice_to_cstr(event->actor, seen->actor, sizeof seen->actor));
    struct slice value = event->object->value;
    lapse_result result =
        probe_report_decode(slice_of(memcpy(seen->bytes, value.data, value.len), value.len), &seen->report, NULL);
    expect(lapse_is_ok(result));
    seen->n++;
}

Test(store_probes, a_report_becomes_an_event_with_all_its_fields)
{
    struct store *store = store_with_probers();
    struct probe_report said = orders_report();
    said.violations = 2;
    said.finding = slice_str("a session continued after the revocation");
    struct command command = fixture_report_probe("user:probe1", &said);
    struct store_outcome outcome;
    struct seen seen = {0};
    store_apply(store, &command, T0, on_event, &seen, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    expect_eq(seen.n, 1);
    expect_str_eq(seen.actor, "user:probe1");
    expect(seen.report.rounds == 60 && seen.report.violations == 2 && seen.report.revoked_ms_max == 9);
    expect(slice_equal(seen.report.finding, said.finding) && slice_equal(seen.report.resource, said.resource));
    store_free(store);
}

Test(store_probes, only_a_prober_reports)
{
    struct store *store = store_with_probers();
    static const char *const others[] = {"user:ops", "user:app1", "user:ep", "user:probe3"};
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        expect_refusal(store, report_command(others[i], "orders-db"), T0, LAPSE_PERMISSION_DENIED, "prober role");
    store_free(store);
}

/* Users who can choose their name or their groups must not be able to become probers. */
Test(store_probes, a_prober_must_be_bound_by_its_full_name)
{
    struct store *store = store_with_probers();
    expect_refusal(store, roles_command("user:probe*", ROLE_PROBER), T0, LAPSE_INVALID_ARGUMENT, "each probe by name");
    expect_refusal(store, roles_command("group:probes", ROLE_PROBER | ROLE_REQUESTER), T0, LAPSE_INVALID_ARGUMENT,
                   "each probe by name");
    store_free(store);
}

Test(store_probes, each_prober_reports_a_target_at_most_once_in_ten_seconds)
{
    struct store *store = store_with_probers();
    fixture_must(store, report_command("user:probe1", "orders-db"), T0);
    expect_refusal(store, report_command("user:probe1", "orders-db"), T0 + LIMIT_PROBE_REPORT_MS - 1,
                   LAPSE_RESOURCE_EXHAUSTED, "just reported");
    fixture_must(store, report_command("user:probe2", "orders-db"), T0 + LIMIT_PROBE_REPORT_MS - 1);
    fixture_must(store, report_command("user:probe1", "orders-db"), T0 + LIMIT_PROBE_REPORT_MS);
    store_free(store);
}

Test(store_probes, one_prober_cannot_use_the_quota_of_others)
{
    struct store *store = store_with_probers();
    char target[16];
    for (uint32_t i = 0; i < LIMIT_REPORTED_TARGETS_PER_PROBER; i++) {
        snprintf(target, sizeof target, "site-%u", i);
        fixture_must(store, report_command("user:probe1", target), T0);
    }
    expect_refusal(store, report_command("user:probe1", "one-more"), T0, LAPSE_RESOURCE_EXHAUSTED, "the limit");
    fixture_must(store, report_command("user:probe2", "one-more"), T0);
    /* The reports are discarded after a day. */
    fixture_must(store, fixture_advance(LIMIT_REPORTED_TARGETS), T0 + LIMIT_REPORTED_TARGET_RETENTION_MS);
    expect_null(store_object_at(store, OBJECT_PROBE_REPORT, 0));
    fixture_must(store, report_command("user:probe1", "one-more"), T0 + LIMIT_REPORTED_TARGET_RETENTION_MS);
    store_free(store);
}

Test(store_probes, an_invalid_report_is_rejected)
{
    struct store *store = store_with_probers();
    static char text[LIMIT_REASON + 1];
    memset(text, 'a', sizeof text);
    struct probe_report wrong[] = {orders_report(), orders_report(), orders_report(), orders_report(), orders_report()};
    static const char *const says[] = {"rounds", "finding", "target", "resource", "kind"};
    wrong[0].rounds = 0;
    wrong[1].finding = slice_of(text, sizeof text);
    wrong[2].target = slice_str("two words");
    wrong[3].resource = slice_str("db/prod/*");
    wrong[4].kind = slice_of(text, 65);
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        expect_refusal(store, fixture_report_probe("user:probe1", &wrong[i]), T0, LAPSE_INVALID_ARGUMENT, says[i]);
    store_free(store);
}

Test(store_probes, reports_survive_a_snapshot)
{
    struct store *store = store_with_probers();
    fixture_must(store, report_command("user:probe1", "orders-db"), T0);
    struct lapse_error error;
    struct buf bytes = fixture_snapshot(store, 100);
    struct store *restored = fixture_restore(buf_slice(&bytes), 100, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    expect(fixture_same_digest(store, restored));
    expect_refusal(restored, report_command("user:probe1", "orders-db"), T0 + 1, LAPSE_RESOURCE_EXHAUSTED,
                   "just reported");
    store_free(restored);
    buf_free(&bytes);
    store_free(store);
}
