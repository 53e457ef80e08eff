/* Reports standing access outside Lapse: the findings of proxies in their databases, as of the end of
 * the period.
 *
 * A record contains only the changes and the resulting number of findings. The list is therefore rebuilt from all
 * records, and the number reveals whether any are missing. A database is reported as having no findings only after a
 * recent, complete scan. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/report_internal.h"

static json_t *finding_json(const json_t *finding)
{
    return json_pack("{s:s, s:s, s:s, s:b, s:I}", "kind", audit_text(finding, "kind"), "account",
                     audit_text(finding, "account"), "detail", audit_text(finding, "detail"), "expected",
                     json_is_true(audit_member(finding, "expected")), "first_seen_ms",
                     (json_int_t)audit_number(finding, "first_seen_ms"));
}

void report_add_standing_scan(struct report *report, const json_t *event)
{
    json_t *scan = audit_member(event, "standing"), *change;
    json_t *entry = report_row_of(report->scans, audit_text(scan, "name"));
    const int64_t time_ms = audit_number(event, "time_ms");
    char key[LIMIT_POLICY + LIMIT_STANDING_ACCOUNT + LIMIT_REASON + 3];
    size_t i;
    /* A different `first_ms` means that the cluster has dropped its findings for this database, and has started a new
     * list. */
    if (audit_number(entry, "scan.first_ms") != audit_number(scan, "first_ms"))
        json_object_del(entry, "findings");
    json_object_set(entry, "scan", scan);
    json_t *findings = report_row_of(entry, "findings"), *gone = report_row_of(entry, "gone");
    json_array_foreach (audit_member(scan, "changes"), i, change) {
        json_t *finding = finding_json(change);
        snprintf(key, sizeof key, "%s\n%s\n%s", audit_text(change, "kind"), audit_text(change, "account"),
                 audit_text(change, "detail"));
        if (!json_is_true(audit_member(change, "gone"))) {
            json_object_set_new(findings, key, finding);
            continue;
        }
        json_object_del(findings, key);
        json_object_set_new(finding, "absent_since_ms", json_integer(time_ms));
        /* If the list of findings is truncated, a finding may leave it merely to free capacity. Removals are therefore
         * counted only for scans without a problem. */
        if (report_in_period(report, time_ms) && *audit_text(scan, "problem") == '\0') {
            report_increment(entry, "n_gone");
            if (json_object_size(gone) < REPORT_LIST)
                json_object_set(gone, key, finding);
        }
        json_decref(finding);
    }
}

/* --- The document ------------------------------------------------------------------------------------------------- */

static size_t rank_of(const json_t *finding)
{
    static const char *const kinds[] = {"leaver", "superuser", "login", "membership", "owner", "default"};
    size_t i = 0;
    while (i < ARRAY_LEN(kinds) && strcmp(kinds[i], audit_text(finding, "kind")) != 0)
        i++;
    return json_is_true(audit_member(finding, "expected")) ? ARRAY_LEN(kinds) + 1 + i : i;
}

static int compare_findings(const void *first, const void *second)
{
    const json_t *a = *(json_t *const *)first, *b = *(json_t *const *)second;
    int order = (int)rank_of(a) - (int)rank_of(b);
    order = order != 0 ? order : strcmp(audit_text(a, "account"), audit_text(b, "account"));
    return order != 0 ? order : strcmp(audit_text(a, "detail"), audit_text(b, "detail"));
}

/* Returns the findings as a new array, with the most urgent first and the expected ones last. */
static json_t *sort_findings(json_t *findings)
{
    return audit_sort(audit_values(findings), compare_findings);
}

/* Returns the state of a scan: "COMPLETE", "INCOMPLETE" or "STALE". Unless it is complete, writes the reason to
 * `reason`. */
static const char *classify_scan(const json_t *scan, size_t n_known, int64_t end_ms, char *reason, size_t size)
{
    char clock[AUDIT_CLOCK_SIZE];
    if (end_ms - audit_number(scan, "reported_ms") > 2 * audit_number(scan, "interval_ms")) {
        snprintf(reason, size, "no scan has been reported since %s",
                 audit_clock(audit_number(scan, "reported_ms"), clock));
        return "STALE";
    }
    snprintf(reason, size, "%s",
             *audit_text(scan, "problem") != '\0'       ? audit_text(scan, "problem")
             : json_is_true(audit_member(scan, "more")) ? "the scan has reported only some of its changes"
             : audit_number(scan, "findings") != (int64_t)n_known
                 ? "some findings are older than the first available audit record"
                 : "");
    return *reason == '\0' ? "COMPLETE" : "INCOMPLETE";
}

static json_t *database_json(const json_t *entry, int64_t end_ms)
{
    const json_t *scan = audit_member(entry, "scan");
    json_t *findings = sort_findings(audit_member(entry, "findings")), *finding;
    char reason[LIMIT_REASON + 1], clock[AUDIT_CLOCK_SIZE];
    size_t i, n_expected = 0;
    json_array_foreach (findings, i, finding)
        n_expected += json_is_true(audit_member(finding, "expected"));
    const size_t n = json_array_size(findings) - n_expected;
    const char *state = classify_scan(scan, json_array_size(findings), end_ms, reason, sizeof reason);
    const int64_t complete_ms = audit_number(scan, "complete_ms");
    json_t *summary =
        *reason == '\0'
            ? json_sprintf("%zu unexpected, %zu expected; scanned at %s", n, n_expected,
                           audit_clock(complete_ms, clock))
            : json_sprintf("UNKNOWN: %s. Findings so far: %zu unexpected, %zu expected; last complete scan: %s", reason,
                           n, n_expected, complete_ms == 0 ? "never" : audit_clock(complete_ms, clock));
    return json_pack("{s:s, s:s, s:s, s:s, s:s, s:o?, s:I, s:I, s:I, s:I, s:o, s:I, s:o}", "resource",
                     audit_text(scan, "resource"), "database", audit_text(scan, "database"), "program",
                     audit_text(scan, "program"), "reported_by", audit_text(scan, "reported_by"), "state", state,
                     "summary", summary, "reported_ms", (json_int_t)audit_number(scan, "reported_ms"), "complete_ms",
                     (json_int_t)complete_ms, "found", (json_int_t)n, "expected", (json_int_t)n_expected, "findings",
                     findings, "removed_count", (json_int_t)audit_number(entry, "n_gone"), "removed",
                     sort_findings(audit_member(entry, "gone")));
}

json_t *report_standing_json(const struct report *report, int64_t from_ms, int64_t end_ms)
{
    json_t *array = json_array(), *entry;
    const char *name;
    json_object_foreach (report->scans, name, entry) {
        if (from_ms - audit_number(entry, "scan.reported_ms") < LIMIT_STANDING_RETENTION_MS)
            json_array_append_new(array, database_json(entry, end_ms));
    }
    return array;
}
