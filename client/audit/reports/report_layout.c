/* Lays out the access report: key figures, findings that need attention, and then the details. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/audit/reports/report_internal.h"

#define DAY_MS (24LL * 3600 * 1000)

static void add_figure(struct layout *layout, const char *name, const json_t *numbers, const char *percentile)
{
    char duration[AUDIT_CLOCK_SIZE];
    layout_cell(layout, "%s", name);
    layout_cell(layout, "%s",
                audit_number(numbers, "count") == 0 ? "-"
                                                    : audit_duration(audit_number(numbers, percentile), duration));
}

static void add_figures(struct layout *layout, const json_t *document)
{
    layout_add(layout, BLOCK_FIGURES, "Requests");
    layout_cell(layout, "%" PRId64, audit_number(document, "counts.requested"));
    layout_cell(layout, "Grants activated");
    layout_cell(layout, "%" PRId64, audit_number(document, "counts.activated"));
    add_figure(layout, "Median access duration", audit_member(document, "durations"), "p50_ms");
    layout_cell(layout, "Ended grants with complete evidence");
    layout_cell(layout, "%.1f%%", json_real_value(audit_member(document, "evidence.share_percent")));
    add_figure(layout, "Revocation latency (p99)", audit_member(document, "revocation_to_last_point"), "p99_ms");
    layout_cell(layout, "Open break-glass reviews");
    layout_cell(layout, "%zu", json_array_size(audit_member(document, "reviews_open")));
}

/* --- Findings ----------------------------------------------------------------------------------------------------- */

static void add_probes(struct layout *layout, const json_t *document)
{
    static const struct layout_field columns[] = {{"Target", "target"},
                                                  {"Resource", "resource"},
                                                  {"Prober", "prober"},
                                                  {"Result", "summary"},
                                                  {"Latest failure", "finding"},
                                                  {"Failed at", "finding_ms", field_time},
                                                  {0}};
    size_t i;
    json_t *probe;
    if (!layout_titled_table(layout, BLOCK_SECTION, "Probe results", audit_member(document, "probe_targets"), columns))
        return;
    json_array_foreach (audit_member(document, "probes"), i, probe)
        layout_add(layout, BLOCK_PARAGRAPH, "%s", audit_text(probe, "summary"));
}

static void add_exposures(struct layout *layout, const json_t *document)
{
    static const char *const lists[] = {"exposures.open", "exposures.attestations"};
    char text[EXPOSURE_TEXT_SIZE];
    size_t i;
    json_t *item;
    layout_add(layout, BLOCK_SECTION, "Exposures");
    layout_add(
        layout, BLOCK_PARAGRAPH,
        "%" PRId64 " open, %" PRId64 " resolved by evidence, %" PRId64 " attested, %" PRId64 " inferred from a reboot",
        audit_number(document, "exposures.count"), audit_number(document, "counts.exposures_verified"),
        audit_number(document, "counts.exposures_attested"), audit_number(document, "counts.exposures_inferred"));
    layout_begin(layout, BLOCK_LIST);
    for (size_t list = 0; list < ARRAY_LEN(lists); list++)
        json_array_foreach (audit_member(document, lists[list]), i, item)
            layout_cell(layout, "%s", exposure_describe(item, text));
    if (json_array_size(audit_member(document, "not_ended_at")) == 0)
        return;
    layout_add(layout, BLOCK_SUBSECTION, "Enforcement points at which sessions may have outlived a revocation");
    layout_begin(layout, BLOCK_LIST);
    json_array_foreach (audit_member(document, "not_ended_at"), i, item)
        layout_cell(layout, "%s", json_string_value(item));
}

/* --- Grants and revocations --------------------------------------------------------------------------------------- */

static void add_distribution(struct layout *layout, const char *title, const char *counted, json_t *numbers)
{
    static const struct layout_field columns[] = {
        {"Count", "count", field_number},  {"Median", "p50_ms", field_duration},  {"p90", "p90_ms", field_duration},
        {"p99", "p99_ms", field_duration}, {"Maximum", "max_ms", field_duration}, {0}};
    size_t i;
    json_t *bucket;
    layout_add(layout, BLOCK_SUBSECTION, "%s", title);
    if (audit_number(numbers, "count") == 0) {
        layout_add(layout, BLOCK_PARAGRAPH, "None in this period.");
        return;
    }
    layout_add(layout, BLOCK_BARS, "Number of %s", counted);
    json_array_foreach (audit_member(numbers, "histogram"), i, bucket)
        layout_cell(layout, "%s", audit_text(bucket, "label"))->to = audit_number(bucket, "count");
    json_t *rows = json_pack("[O]", numbers);
    layout_table(layout, rows, columns);
    json_decref(rows);
}

static void add_activity(struct layout *layout, const json_t *buckets)
{
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *bucket;
    layout_add(layout, BLOCK_BARS, "Grants activated over time");
    json_array_foreach (buckets, i, bucket) {
        /* The label is the "MM-DD" or the "hh:mm" of the timestamp. */
        const size_t offset = audit_number(bucket, "step_ms") >= DAY_MS ? 5 : 11;
        const char *time = audit_clock(audit_number(bucket, "from_ms"), clock);
        layout_cell(layout, "%.5s", strlen(time) > offset ? time + offset : "")->to = audit_number(bucket, "activated");
    }
}

static void add_breakdown(struct layout *layout, const char *title, const char *key, const json_t *rows)
{
    const struct layout_field columns[] = {{key, "name"},
                                           {"Active", "active", field_number},
                                           {"Requested", "requested", field_number},
                                           {"Activated", "activated", field_number},
                                           {"Ended", "ended", field_number},
                                           {0}};
    layout_titled_table(layout, BLOCK_SUBSECTION, title, rows, columns);
}

static void add_grants(struct layout *layout, const json_t *document)
{
    static const struct layout_field counts[] = {{"Requested", "requested", field_number},
                                                 {"Approved automatically", "automatic", field_number},
                                                 {"Sent to manual approval", "manual_approval", field_number},
                                                 {"Denied", "denied", field_number},
                                                 {"Timed out without a decision", "timed_out", field_number},
                                                 {"Cancelled", "cancelled", field_number},
                                                 {"Activated", "activated", field_number},
                                                 {"Expired", "expired", field_number},
                                                 {"Revoked", "revoked", field_number},
                                                 {"Completed by the holder", "completed", field_number},
                                                 {"Reached their use limit", "exhausted", field_number},
                                                 {"Without a ticket", "without_ticket", field_number},
                                                 {"Counted uses", "uses", field_number},
                                                 {0}};
    layout_add(layout, BLOCK_SECTION, "Grants");
    add_activity(layout, audit_member(document, "activity"));
    layout_facts(layout, audit_member(document, "counts"), counts);
    add_breakdown(layout, "By rule", "Policy / rule", audit_member(document, "by_rule"));
    add_breakdown(layout, "By resource", "Resource", audit_member(document, "by_resource"));
    add_distribution(layout, "Access duration", "grants", audit_member(document, "durations"));
}

static char *format_end(const json_t *grant, const char *path)
{
    char clock[AUDIT_CLOCK_SIZE];
    return field_printf("%s%s", audit_clock(audit_number(grant, path), clock),
                        json_is_true(audit_member(grant, "live")) ? " (deadline)" : "");
}

static void add_active_grants(struct layout *layout, const json_t *active)
{
    static const struct layout_field columns[] = {{"Grant", "grant"},
                                                  {"Subject", "subject"},
                                                  {"Resource", "resource"},
                                                  {"From", "started_ms", field_time},
                                                  {"To", "ended_ms", format_end},
                                                  {0}};
    const int64_t count = audit_number(active, "count");
    const size_t listed = json_array_size(audit_member(active, "grants"));
    layout_add(layout, BLOCK_SECTION, "Grants that were active in this period: %" PRId64, count);
    layout_table(layout, audit_member(active, "grants"), columns);
    if ((size_t)count > listed)
        layout_add(layout, BLOCK_PARAGRAPH, "Only the first %zu are listed.", listed);
}

static void add_revocations(struct layout *layout, const json_t *document)
{
    static const struct layout_field counts[] = {
        {"Receipts with a failed termination", "receipts_failed", field_number},
        {"Receipts for an expired lease", "receipts_lease_expired", field_number},
        {0}};
    layout_add(layout, BLOCK_SECTION, "Revocation latency");
    layout_add(
        layout, BLOCK_PARAGRAPH,
        "This is the time from a revocation until an enforcement point confirms it or the point's lease expires.");
    layout_facts(layout, audit_member(document, "counts"), counts);
    add_distribution(layout, "Until the last enforcement point", "revocations",
                     audit_member(document, "revocation_to_last_point"));
    add_distribution(layout, "Until each enforcement point", "receipts",
                     audit_member(document, "revocation_to_each_point"));
}

static char *format_missing(const json_t *grant, const char *path)
{
    const json_t *gaps = audit_member(grant, "gaps");
    const size_t n = json_array_size(gaps);
    if (n == 0)
        return mem_strdup(audit_text(grant, path));
    const char *first = audit_text(json_array_get(gaps, 0), "detail");
    return n == 1 ? field_printf("%s; %s", audit_text(grant, path), first)
                  : field_printf("%s; %s; lapse evidence lists all %zu gaps", audit_text(grant, path), first, n);
}

static void add_evidence(struct layout *layout, const json_t *evidence)
{
    static const struct layout_field columns[] = {{"Grant", "grant"},
                                                  {"Subject", "subject"},
                                                  {"Resource", "resource"},
                                                  {"Missing", "missing", format_missing},
                                                  {0}};
    const int64_t ended = audit_number(evidence, "ended");
    layout_add(layout, BLOCK_SECTION, "Evidence");
    layout_add(layout, BLOCK_PARAGRAPH, "Complete evidence: %.1f%% (%" PRId64 " of %" PRId64 " ended grant%s).",
               json_real_value(audit_member(evidence, "share_percent")), audit_number(evidence, "complete"), ended,
               audit_plural(ended));
    layout_add(layout, BLOCK_PARAGRAPH,
               "Complete evidence consists of a request with a reason, a decision, the end of each session and, for a "
               "revocation, a receipt from each enforcement point in scope. It is incomplete if an enforcement point "
               "or a node may have lost records of the grant.");
    layout_table(layout, audit_member(evidence, "incomplete"), columns);
}

static char *format_session_finding(const json_t *session, const char *path)
{
    char duration[AUDIT_CLOCK_SIZE];
    const char *finding = audit_text(session, path);
    if (strcmp(finding, "outlived_grant") == 0)
        return field_printf("outlived its grant by %s",
                            audit_duration(audit_number(session, "after_end_ms"), duration));
    return mem_strdup(strcmp(finding, "without_grant") == 0 ? "its grant is not recorded" : "its grant has no reason");
}

static void add_sessions(struct layout *layout, const json_t *document)
{
    static const struct layout_field counts[] = {
        {"Total", "sessions", field_number},
        {"Without a recorded grant", "without_grant", field_number},
        {"Without a reason", "without_reason", field_number},
        {"Outlived the grant and the time allowed for termination", "outlived_grant", field_number},
        {0}};
    static const struct layout_field columns[] = {{"Time", "time_ms", field_time},
                                                  {"Enforcement point", "point"},
                                                  {"Grant", "grant"},
                                                  {"Session", "description"},
                                                  {"Finding", "what", format_session_finding},
                                                  {0}};
    layout_add(layout, BLOCK_SECTION, "Sessions");
    layout_facts(layout, audit_member(document, "counts"), counts);
    layout_table(layout, audit_member(document, "session_findings"), columns);
}

/* --- Standing access ---------------------------------------------------------------------------------------------- */

static char *format_role_note(const json_t *binding, const char *path)
{
    (void)path;
    return mem_strdup(audit_number(binding, "expiry.kept_until_ms") != 0 ? "EXPIRED, but retained to prevent a lockout"
                      : json_is_true(audit_member(binding, "wide"))      ? "matches many principals"
                                                                         : "");
}

static void add_standing_access(struct layout *layout, const json_t *document)
{
    static const struct layout_field roles[] = {{"Member", "member"},
                                                {"Roles", "roles", field_list},
                                                {"Expiring roles", "expiry.roles", field_list},
                                                {"Owner", "expiry.owner"},
                                                {"Expires", "expiry.expires_ms", field_time},
                                                {"Note", "", format_role_note},
                                                {0}};
    static const struct layout_field eligibility[] = {{"Name", "name"},
                                                      {"Member", "member"},
                                                      {"Resources", "resources", field_list},
                                                      {"Expires", "expires_ms", field_time},
                                                      {"Broad", "wide", field_flag},
                                                      {0}};
    static const struct layout_field long_grants[] = {{"Grant", "grant"},
                                                      {"Subject", "subject"},
                                                      {"Resource", "resource"},
                                                      {"Expires", "deadline_ms", field_time},
                                                      {0}};
    static const struct layout_field renewals[] = {
        {"Subject and resource", "access"}, {"Consecutive grants", "grants", field_number}, {0}};
    const json_t *standing = audit_member(document, "standing");
    layout_add(layout, BLOCK_SECTION, "Standing access at the end of the period");
    layout_fact(layout, "Role bindings", "%zu", json_array_size(audit_member(standing, "roles")));
    layout_fact(layout, "Eligibilities", "%zu", json_array_size(audit_member(standing, "eligibility")));
    layout_fact(layout, "Active grants", "%" PRId64, audit_number(standing, "live_grants"));
    layout_fact(layout, "Role changes in the period", "%" PRId64, audit_number(document, "counts.role_changes"));
    layout_fact(layout, "Policy changes in the period", "%" PRId64, audit_number(document, "counts.policy_changes"));
    layout_titled_table(layout, BLOCK_SUBSECTION, "Roles", audit_member(standing, "roles"), roles);
    layout_titled_table(layout, BLOCK_SUBSECTION, "Eligibility", audit_member(standing, "eligibility"), eligibility);
    layout_titled_table(layout, BLOCK_SUBSECTION, "Active grants for more than eight hours or for a top-level subtree",
                        audit_member(standing, "long_grants"), long_grants);
    layout_titled_table(layout, BLOCK_SUBSECTION, "Continuously renewed access", audit_member(standing, "renewed"),
                        renewals);
}

/* Adds a table of either the expected or the unexpected findings in a database. */
static void add_database_findings(struct layout *layout, const json_t *database, bool expected)
{
    static const struct layout_field columns[] = {{"Kind", "kind"},
                                                  {"Account", "account"},
                                                  {"First seen", "first_seen_ms", field_time},
                                                  {"Privileges", "detail"},
                                                  {0}};
    json_t *rows = json_array(), *finding;
    size_t i;
    json_array_foreach (audit_member(database, "findings"), i, finding)
        if (json_is_true(audit_member(finding, "expected")) == expected)
            json_array_append(rows, finding);
    if (expected && json_array_size(rows) > 0)
        layout_add(layout, BLOCK_PARAGRAPH, "The settings of the enforcement point list these findings as expected:");
    layout_table(layout, rows, columns);
    json_decref(rows);
}

static void add_databases(struct layout *layout, const json_t *databases)
{
    static const struct layout_field facts[] = {{"Result", "summary"},
                                                {"Reported by", "reported_by"},
                                                {"Removed in the period", "removed_count", field_number},
                                                {0}};
    static const struct layout_field removed[] = {{"Kind", "kind"},
                                                  {"Account", "account"},
                                                  {"First seen", "first_seen_ms", field_time},
                                                  {"Removed", "absent_since_ms", field_time},
                                                  {"Privileges", "detail"},
                                                  {0}};
    size_t i;
    json_t *database;
    layout_add(layout, BLOCK_SECTION, "Standing access outside Lapse");
    layout_add(
        layout, BLOCK_PARAGRAPH, "%s",
        json_array_size(databases) == 0
            ? "Unknown: no proxy has reported a database scan."
            : "Databases do not record when a privilege was granted. \"First seen\" is when a scan first found it.");
    json_array_foreach (databases, i, database) {
        const json_t *gone = audit_member(database, "removed");
        layout_add(layout, BLOCK_SUBSECTION, "%s", audit_text(database, "resource"));
        layout_facts(layout, database, facts);
        add_database_findings(layout, database, false);
        add_database_findings(layout, database, true);
        if (json_array_size(gone) > 0)
            layout_add(layout, BLOCK_PARAGRAPH, "Removed in the period%s:",
                       audit_number(database, "removed_count") > (int64_t)json_array_size(gone) ? " (partial list)"
                                                                                                : "");
        layout_table(layout, gone, removed);
    }
}

/* --- Break-glass, locks and offboarding --------------------------------------------------------------------------- */

static void add_exceptions(struct layout *layout, const json_t *document)
{
    static const struct layout_field counts[] = {{"Break-glass requests", "break_glass", field_number},
                                                 {"Reviews opened", "reviews_opened", field_number},
                                                 {"Reviews closed", "reviews_closed", field_number},
                                                 {"Reviews that became overdue", "reviews_overdue", field_number},
                                                 {"Reviews that found misuse", "misused", field_number},
                                                 {"Locks set", "locked", field_number},
                                                 {"Locks lifted", "unlocked", field_number},
                                                 {"Users offboarded", "offboarded", field_number},
                                                 {0}};
    static const struct {
        const char *title, *path;
        struct layout_field columns[5];
    } tables[] = {
        {"Open reviews",
         "reviews_open",
         {{"Name", "name"}, {"Requester", "requester"}, {"Reason", "justification"}, {"Due", "due_ms", field_time}}},
        {"Reviews that found misuse",
         "misused",
         {{"Name", "name"},
          {"Requester", "requester"},
          {"Reason", "justification"},
          {"Closed", "closed_ms", field_time}}},
        {"Active locks",
         "locks",
         {{"Name", "name"}, {"Locked by", "locked_by"}, {"Reason", "reason"}, {"Time", "locked_ms", field_time}}},
        {"Offboarded users",
         "offboarded",
         {{"User", "subject"}, {"Offboarded by", "by"}, {"Reason", "reason"}, {"Time", "time_ms", field_time}}}};
    layout_add(layout, BLOCK_SECTION, "Break-glass, locks and offboarding");
    layout_facts(layout, audit_member(document, "counts"), counts);
    for (size_t i = 0; i < ARRAY_LEN(tables); i++)
        layout_titled_table(layout, BLOCK_SUBSECTION, tables[i].title, audit_member(document, tables[i].path),
                            tables[i].columns);
}

void report_layout(struct layout *layout, const json_t *document)
{
    const json_t *report = audit_member(document, "report");
    const int64_t records = audit_number(report, "records");
    char period[AUDIT_PERIOD_SIZE];
    layout_add(layout, BLOCK_TITLE, "Access report for cluster %s", audit_text(report, "cluster"));
    layout_cell(layout, "Period: %s. Source: %" PRId64 " record%s; %s.",
                audit_period(audit_number(report, "from_ms"), audit_number(report, "to_ms"), period), records,
                audit_plural(records), audit_text(report, "proof"));
    if (!json_is_true(audit_member(report, "from_start")))
        layout_cell(layout, "The records do not start at revision 1, so the earlier state is unknown.");
    add_figures(layout, document);
    unused_layout(layout, "Unused access", audit_member(document, "unused.findings"),
                  (size_t)audit_number(document, "unused.count"));
    add_probes(layout, document);
    add_exposures(layout, document);
    add_active_grants(layout, audit_member(document, "active"));
    add_grants(layout, document);
    add_revocations(layout, document);
    add_evidence(layout, audit_member(document, "evidence"));
    add_sessions(layout, document);
    add_standing_access(layout, document);
    add_databases(layout, audit_member(document, "database_scans"));
    add_exceptions(layout, document);
    layout_footer(layout, audit_number(report, "generated_ms"), "");
}
