/* lapse report: counts access in a period.
 *
 * A grant's last record contains its whole state. The command therefore reads the active grants from the cluster, and
 * only the records that add information:
 *
 *   live grants, at revision L   records 1..L except REQUESTED, APPROVED, ACTIVATED   all records L+1..newest
 *
 * With --keys, and from exports, it reads and verifies all records. */
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/limits.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/cli/flags.h"
#include "client/audit/records/record_source.h"
#include "client/audit/records/use_source.h"
#include "client/audit/reports/report_gather.h"
#include "client/lib/api.h"

struct reporting {
    struct cli *cli;
    struct cli_period period;
    struct report *report;
    struct record_range records;
    /* Only one of these two sources is used, and `records` borrows from it. */
    struct audit_proof proof;
    struct record_source unverified_source;
};

/* Returns whether a probe found a violation. Probe targets with a violation are listed first. */
static bool has_probe_violation(const json_t *document)
{
    static const char *const faults[] = {"ACCESS_AFTER_REVOCATION", "ACCESS_WITHOUT_GRANT", "NOT_TERMINATED"};
    const char *verdict = audit_text(json_array_get(audit_member(document, "probe_targets"), 0), "verdict");
    return strcmp(verdict, faults[0]) == 0 || strcmp(verdict, faults[1]) == 0 || strcmp(verdict, faults[2]) == 0;
}

static int print_report(const struct reporting *reporting)
{
    struct cli *cli = reporting->cli;
    json_t *document = report_document(reporting->report, &reporting->records, (int64_t)time(NULL) * 1000);
    bool access_continues = audit_number(document, "exposures.count") > 0 ||
                            json_array_size(audit_member(document, "not_ended_at")) > 0 ||
                            has_probe_violation(document);
    output_document(cli, document, report_layout);
    return access_continues ? CLI_NOT_ENDED : CLI_OK;
}

/* --- Reading and verifying every record --------------------------------------------------------------------------- */

static void add_verified(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct reporting *reporting = arg;
    record_range_add(&reporting->records, record, event);
    report_add(reporting->report, record, event);
}

static lapse_result read_all(struct reporting *reporting, struct lapse_error *error)
{
    struct audit_source source;
    lapse_result result = record_flags_parse(reporting->cli, &source, error);
    if (lapse_is_ok(result))
        result = audit_source_read(&source, add_verified, reporting, &reporting->proof, error);
    record_flags_free(&source);
    if (lapse_is_ok(result) && reporting->records.last == 0)
        return lapse_fail(error, LAPSE_NOT_FOUND, "there are no audit records");
    reporting->records.cluster = reporting->proof.verdict.cluster;
    reporting->records.proof = reporting->proof.text;
    return result;
}

/* --- Reading only the required records from the cluster ----------------------------------------------------------- */

static void add_unverified(void *arg, const struct lapse_audit_record *record)
{
    report_add(arg, record, NULL);
}

static const struct lapse_audit_callbacks callbacks = {add_unverified, NULL};

/* Reads the event types that the report needs. Current roles, locks and similar state may come from a record of any
 * age. All other relevant records precede the period by at most the maximum duration of a grant. */
static lapse_result read_types(struct reporting *reporting, uint64_t last, struct lapse_error *error)
{
    static const enum lapse_event_type types[] = {
        /* Events that change lasting state. */
        LAPSE_EVENT_INITIALIZED, LAPSE_EVENT_ROLES_CHANGED, LAPSE_EVENT_OFFBOARDED, LAPSE_EVENT_POINT_REGISTERED,
        LAPSE_EVENT_POINT_ENDED, LAPSE_EVENT_LOCKED, LAPSE_EVENT_UNLOCKED, LAPSE_EVENT_ELIGIBILITY_PUT,
        LAPSE_EVENT_ELIGIBILITY_CERTIFIED, LAPSE_EVENT_ELIGIBILITY_ENDED, LAPSE_EVENT_REVIEW_OPENED,
        LAPSE_EVENT_REVIEW_OVERDUE, LAPSE_EVENT_REVIEW_CLOSED, LAPSE_EVENT_STANDING_SCANNED,
        LAPSE_EVENT_EXPOSURE_OPENED, LAPSE_EVENT_EXPOSURE_RESOLVED,
        /* Events that record activity. */
        LAPSE_EVENT_USE_RECORDED, LAPSE_EVENT_POINT_FENCED, LAPSE_EVENT_LEVEL_RAISED, LAPSE_EVENT_EPOCH_STARTED,
        LAPSE_EVENT_USED, LAPSE_EVENT_EXPIRED, LAPSE_EVENT_REVOKED, LAPSE_EVENT_COMPLETED, LAPSE_EVENT_EXHAUSTED,
        LAPSE_EVENT_DENIED, LAPSE_EVENT_CANCELLED, LAPSE_EVENT_TIMED_OUT, LAPSE_EVENT_BARRIER_COMPLETED,
        LAPSE_EVENT_SESSION_STARTED, LAPSE_EVENT_SESSION_ENDED, LAPSE_EVENT_BULK_REVOCATION_STARTED,
        LAPSE_EVENT_BULK_REVOCATION_COMPLETED, LAPSE_EVENT_POLICY_APPLIED, LAPSE_EVENT_POLICY_REMOVED,
        LAPSE_EVENT_TOKEN_SET, LAPSE_EVENT_RECEIPTS, LAPSE_EVENT_PROBE_RESULT};
    enum { STANDING = 16 };
    _Static_assert(ARRAY_LEN(types) == STANDING + 22, "the events that change lasting state must come first");
    const struct record_range *range = &reporting->unverified_source.range;
    const int64_t earliest_ms = reporting->period.from_ms - LIMIT_DURATION_MS_MAX;
    const bool has_older = earliest_ms > range->first_ms;
    const struct lapse_audit_tail_args old = {
        {.types = types, .n_types = STANDING, .to_ms = earliest_ms}, range->first, last};
    const struct lapse_audit_tail_args needed = {
        {.types = types, .n_types = ARRAY_LEN(types), .from_ms = has_older ? earliest_ms : 0}, range->first, last};
    struct cli *cli = reporting->cli;
    lapse_result result = lapse_ok();
    if (has_older)
        result = record_source_read(cli->client, cli->timeout_ms, &old, &callbacks, reporting->report, error);
    return lapse_is_ok(result)
               ? record_source_read(cli->client, cli->timeout_ms, &needed, &callbacks, reporting->report, error)
               : result;
}

static lapse_result read_needed(struct reporting *reporting, struct lapse_error *error)
{
    static const enum lapse_grant_state live[] = {LAPSE_STATE_PENDING, LAPSE_STATE_APPROVED, LAPSE_STATE_ACTIVE};
    const struct lapse_filter filter = {.states = live, .n_states = ARRAY_LEN(live)};
    struct cli *cli = reporting->cli;
    uint64_t live_at = 0;
    struct unused *unused = report_unused(reporting->report);
    lapse_result result = use_source_points(cli->client, cli->timeout_ms, unused_gaps(unused), error);
    if (lapse_is_ok(result))
        result = use_source_eligibility(cli->client, cli->timeout_ms, unused, error);
    if (lapse_is_ok(result))
        result = record_source_grants(cli->client, cli->timeout_ms, &filter, report_add_grant, reporting->report,
                                      &live_at, error);
    if (lapse_is_ok(result))
        result = record_source_open(cli->client, cli->timeout_ms, &reporting->unverified_source, error);
    if (lapse_is_ok(result))
        result = read_types(reporting, live_at, error);
    reporting->records = reporting->unverified_source.range;
    const struct lapse_audit_tail_args since = {.from_revision = live_at + 1, .to_revision = reporting->records.last};
    if (lapse_is_ok(result))
        result = record_source_read(cli->client, cli->timeout_ms, &since, &callbacks, reporting->report, error);
    uint64_t malformed = report_malformed(reporting->report);
    if (lapse_is_ok(result) && malformed != 0)
        result = lapse_fail(error, LAPSE_DATA_LOSS, "record %" PRIu64 " is not a valid event", malformed);
    return result;
}

static int cmd_report(struct cli *cli)
{
    struct reporting reporting = {.cli = cli};
    struct lapse_error error;
    int code = cli_period_parse(cli, &reporting.period);
    if (code != CLI_OK)
        return code;
    reporting.report = report_new(reporting.period.from_ms, reporting.period.to_ms);
    lapse_result result = record_flags_given(cli) ? read_all(&reporting, &error) : read_needed(&reporting, &error);
    code = lapse_is_ok(result) ? print_report(&reporting) : cli_fail_records(&error);
    record_source_close(&reporting.unverified_source);
    report_free(reporting.report);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

EXAMPLES(report_examples) = {
    {.what = "print a report on the entire audit log", .text = "lapse report", .as = OPERATOR, .grant = "REVOKED"},
    {
        .what = "create an HTML report from an export",
        .text = "lapse report --export audit.jsonl --keys keys.json --format html >report.html",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_report = {
    .name = "report",
    .operands = "",
    .summary = "print statistics on access during a period",
    .details = "The report starts with the results of probes (lapse-probe(5)), failures first. It covers all access "
               "that was active during the period, even if it started earlier or ended later. It shows grants by rule "
               "and resource, their durations, the share with complete evidence, and how quickly revocations reach "
               "the enforcement points. It also lists open exposures, attestations, sessions without a reason or "
               "owner, standing access, break-glass grants and locks. With --keys, the command reads and verifies all "
               "records; otherwise it reads only the records that it needs.\n\n"
               "The exit code is 7 if an exposure is open, if sessions at a check-only point may have outlived a "
               "revocation, or if a probe found a violation. An exposure that was resolved by evidence or by an "
               "attestation does not affect the exit code.",
    .flags = period_report_flags,
    .examples = report_examples,
    .run = cmd_report,
    .remote = true,
    .offline = "export",
    .reads = true,
};
