/* Tests the report on probe targets. Violations are listed first, silent probes are reported, and real access cannot be
 * hidden as probe traffic. */
#include <stdlib.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/report_gather.h"
#include "tests/unit/client/audit/export_fixture.h"
#include "tests/unit/unit.h"

#define HOUR_MS (3600LL * 1000)
#define MINUTE_MS (60LL * 1000)

static struct export_fixture fixture;

static void bind_roles(const char *member, uint32_t roles)
{
    export_fixture_do(&fixture, (struct command){.type = COMMAND_SET_ROLES,
                                                 .principal = slice_str("user:ops"),
                                                 .set_roles = {.member = slice_str(member), .roles = roles}});
}

static void setup(void)
{
    export_fixture_init(&fixture);
    bind_roles("user:probe", ROLE_PROBER | ROLE_REQUESTER);
    bind_roles("user:other", ROLE_PROBER | ROLE_REQUESTER);
}

static void teardown(void)
{
    export_fixture_free(&fixture);
}

TestSuite(report_probes, .init = setup, .fini = teardown);

/* Returns a probe report for one hour without violations. */
static struct probe_report clean_report(const char *target)
{
    return (struct probe_report){.target = slice_str(target),
                                 .kind = slice_str("postgresql"),
                                 .resource = slice_str("db/prod/orders"),
                                 .rounds = 60,
                                 .revoked_ms_max = 7,
                                 .expired_ms_max = 9};
}

static void submit_report(const char *prober, struct probe_report report)
{
    export_fixture_do(&fixture, fixture_report_probe(prober, &report));
}

/* Creates the grant of one probe round, which `who` requests for itself for `duration_ms`. */
static void add_round_grant(uint64_t number, const char *who, const char *resource, int64_t duration_ms)
{
    struct command request = fixture_request(number);
    request.principal = request.request.terms.subject = slice_str(who);
    request.request.terms.resource = slice_str(resource);
    request.request.terms.duration_ms = duration_ms;
    fixture.now_ms += 1000;
    export_fixture_do(&fixture, request);
    export_fixture_do(&fixture, fixture_about(COMMAND_APPROVE, number, "user:app1"));
    export_fixture_do(&fixture, fixture_about(COMMAND_COMPLETE, number, who));
}

/* Returns the report document. `also` is an additional grant that is not in the fixture, or NULL. */
static json_t *document_with(const struct lapse_grant *also, int64_t to_ms)
{
    struct report *report = report_new(T0, to_ms);
    struct record_range records = {.cluster = "test", .proof = "verified"};
    if (also != NULL)
        report_add_grant(report, also);
    for (uint64_t revision = 1; revision <= fixture.n; revision++) {
        struct lapse_audit_record record = export_fixture_record(&fixture, revision);
        json_t *event = export_fixture_event(&fixture, revision);
        record_range_add(&records, &record, event);
        report_add(report, &record, event);
        json_decref(event);
    }
    json_t *document = report_document(report, &records, fixture.now_ms);
    report_free(report);
    return document;
}

static json_t *document_until(int64_t to_ms)
{
    return document_with(NULL, to_ms);
}

static void expect_finding(const json_t *document, const char *list, size_t i, const char *summary)
{
    const json_t *row = json_array_get(audit_member(document, list), i);
    expect_str_eq(audit_text(row, "summary"), summary, "%s %zu: %s", list, i, audit_text(row, "summary"));
}

Test(report_probes, lists_failures_first)
{
    struct probe_report open = clean_report("b-open"), broken = clean_report("c-broken"),
                        unknown = clean_report("d-unknown");
    open.bypasses = 1;
    broken.violations = 2;
    broken.finding = slice_str("a session went on");
    unknown.unknown = 3;
    submit_report("user:probe", clean_report("a-closed"));
    submit_report("user:probe", unknown);
    submit_report("user:probe", open);
    submit_report("user:probe", broken);
    json_t *document = document_until(INT64_MAX);
    expect_finding(document, "probe_targets", 0,
                   "ACCESS AFTER REVOCATION OR EXPIRY (2); tested 60 times, otherwise access ended within 9 ms");
    expect_finding(document, "probe_targets", 1,
                   "ACCESS WITHOUT A GRANT (1); tested 60 times, otherwise access ended within 9 ms");
    expect_finding(document, "probe_targets", 2, "tested 60 times, access ended within 9 ms, 3 inconclusive");
    expect_finding(document, "probe_targets", 3, "tested 60 times, access ended within 9 ms");
    expect_str_eq(audit_text(json_array_get(audit_member(document, "probe_targets"), 0), "finding"),
                  "a session went on");
    json_decref(document);
}

/* Another prober's reports on the same target neither clear a violation nor replace missing reports. */
Test(report_probes, a_prober_cannot_report_for_another_prober)
{
    struct probe_report broken = clean_report("orders-db");
    broken.violations = 1;
    submit_report("user:probe", broken);
    for (int i = 0; i < 3; i++) {
        submit_report("user:other", clean_report("orders-db"));
        fixture.now_ms += HOUR_MS / 2;
    }
    json_t *document = document_until(INT64_MAX);
    expect_finding(document, "probe_targets", 0,
                   "ACCESS AFTER REVOCATION OR EXPIRY (1); tested 60 times, otherwise access ended within 9 ms");
    expect_finding(document, "probe_targets", 1, "tested 180 times, access ended within 9 ms");
    json_decref(document);
}

Test(report_probes, reports_a_target_that_is_no_longer_probed)
{
    submit_report("user:probe", clean_report("orders-db"));
    json_t *document = document_until(fixture.now_ms + REPORT_PROBE_STALE_MS);
    expect_finding(document, "probe_targets", 0, "tested 60 times, access ended within 9 ms");
    json_decref(document);
    document = document_until(fixture.now_ms + REPORT_PROBE_STALE_MS + 1);
    expect_finding(document, "probe_targets", 0,
                   "NOT TESTED since 2026-01-01T00:00:00.000Z; tested 60 times, access ended within 9 ms");
    json_decref(document);
}

Test(report_probes, counts_the_grants_of_a_probe_separately)
{
    submit_report("user:probe", clean_report("orders-db"));
    for (uint64_t i = 1; i <= 5; i++)
        add_round_grant(i, "user:probe", "db/prod/orders", MINUTE_MS);
    add_round_grant(6, "user:req1", "db/prod/orders", MINUTE_MS);
    struct probe_report five = clean_report("orders-db");
    five.rounds = 5;
    fixture.now_ms += HOUR_MS;
    submit_report("user:probe", five);
    json_t *document = document_until(INT64_MAX);
    expect_finding(document, "probes", 0, "user:probe had 5 short grants, 0 ms in total, to test db/prod/orders: read");
    expect_eq(audit_number(document, "active.count"), 1);
    expect_eq(audit_number(document, "counts.activated"), 1);
    expect_eq(json_array_size(audit_member(document, "standing.renewed")), 0u);
    json_decref(document);
}

/* These grants must not count as probe traffic, even though a prober's certificate requested them. */
Test(report_probes, a_prober_hides_no_access)
{
    add_round_grant(1, "user:probe", "db/prod/customers", MINUTE_MS);   /* The probe does not test this resource. */
    add_round_grant(2, "user:probe", "db/prod/orders", 20 * MINUTE_MS); /* The duration is too long. */
    add_round_grant(3, "user:other", "db/prod/orders", MINUTE_MS);      /* Has the role, but sends no reports. */
    submit_report("user:probe", clean_report("orders-db"));
    json_t *document = document_until(INT64_MAX);
    expect_eq(audit_number(document, "active.count"), 3);
    expect_eq(json_array_size(audit_member(document, "probes")), 0u);
    json_decref(document);
}

Test(report_probes, a_silent_prober_hides_no_access)
{
    submit_report("user:probe", clean_report("orders-db"));
    fixture.now_ms += REPORT_PROBE_STALE_MS + HOUR_MS;
    for (uint64_t i = 1; i <= 5; i++)
        add_round_grant(i, "user:probe", "db/prod/orders", MINUTE_MS);
    fixture.now_ms += REPORT_PROBE_STALE_MS + HOUR_MS;
    submit_report("user:probe", clean_report("orders-db"));
    json_t *document = document_until(INT64_MAX);
    expect_eq(audit_number(document, "active.count"), 5);
    expect_eq(json_array_size(audit_member(document, "probes")), 0u);
    json_decref(document);
}

Test(report_probes, a_prober_hides_no_break_glass_grant)
{
    const char *const actions[] = {"read"};
    struct lapse_grant grant = {.id = "01JGF000000000000000000000",
                                .state = LAPSE_STATE_EXPIRED,
                                .subject = "user:probe",
                                .requester = "user:probe",
                                .resource = "db/prod/orders",
                                .actions = actions,
                                .n_actions = 1,
                                .justification = "the database is down",
                                .ticket = "",
                                .policy = "",
                                .rule = "",
                                .parent = "",
                                .basis.eligibility = "",
                                .requested_ms = T0,
                                .activated_ms = T0,
                                .deadline_ms = T0 + MINUTE_MS,
                                .ended_ms = T0 + MINUTE_MS};
    submit_report("user:probe", clean_report("orders-db"));
    json_t *document = document_with(&grant, INT64_MAX);
    expect_finding(document, "probes", 0, "user:probe had 1 short grant, 1 min in total, to test db/prod/orders: read");
    json_decref(document);
    grant.break_glass = true;
    document = document_with(&grant, INT64_MAX);
    expect_eq(json_array_size(audit_member(document, "probes")), 0u);
    expect_eq(audit_number(document, "counts.break_glass"), 1);
    json_decref(document);
}

Test(report_probes, reports_a_probe_with_more_grants_than_rounds)
{
    struct probe_report two = clean_report("orders-db");
    two.rounds = 2;
    submit_report("user:probe", clean_report("orders-db"));
    for (uint64_t i = 1; i <= 5; i++)
        add_round_grant(i, "user:probe", "db/prod/orders", MINUTE_MS);
    fixture.now_ms += HOUR_MS;
    submit_report("user:probe", two);
    json_t *document = document_until(INT64_MAX);
    expect_finding(document, "probes", 0,
                   "user:probe had 5 short grants, 0 ms in total, to test db/prod/orders: read; it had 3 MORE grants "
                   "than it has reported: "
                   "check whether its certificate is compromised");
    json_decref(document);
}
