/* The document as plain text. External text goes through output_text. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/audit/reports/report_internal.h"
#include "client/lib/text/output_table.h"

static void print_rows(FILE *out, const char *title, const json_t *rows)
{
    const char *const titles[] = {title, "IN FORCE", "REQUESTED", "BEGUN", "ENDED"};
    struct output_table *table = output_table_new(5, titles);
    size_t i;
    json_t *row;
    json_array_foreach (rows, i, row) {
        output_table_texts(table, audit_text(row, "name"), NULL);
        output_table_cell(table, "%" PRId64, audit_number(row, "in_force"));
        output_table_cell(table, "%" PRId64, audit_number(row, "requested"));
        output_table_cell(table, "%" PRId64, audit_number(row, "activated"));
        output_table_cell(table, "%" PRId64, audit_number(row, "ended"));
    }
    fputc('\n', out);
    output_table_print(table, out, "No grants.");
    output_table_free(table);
}

/* The grants that were active in the period. */
static void print_in_force(FILE *out, const json_t *document)
{
    static const char *const titles[] = {"GRANT", "SUBJECT", "RESOURCE", "FROM", "TO"};
    struct output_table *table = output_table_new(5, titles);
    const json_t *in_force = audit_member(document, "in_force"), *grants = audit_member(in_force, "grants");
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *grant;
    json_array_foreach (grants, i, grant) {
        output_table_texts(table, audit_text(grant, "grant"), audit_text(grant, "subject"),
                           audit_text(grant, "resource"), audit_clock(audit_number(grant, "began_ms"), clock), NULL);
        output_table_cell(table, "%s%s", audit_clock(audit_number(grant, "ended_ms"), clock),
                          json_is_true(audit_member(grant, "live")) ? " (its deadline)" : "");
    }
    fprintf(out, "\nGrants in force in the period: %" PRId64, audit_number(in_force, "count"));
    if ((size_t)audit_number(in_force, "count") > json_array_size(grants))
        fprintf(out, ", of which the first %zu", json_array_size(grants));
    fputc('\n', out);
    output_table_print(table, out, "");
    output_table_free(table);
}

static void print_numbers(FILE *out, const char *what, const json_t *numbers)
{
    char p50[AUDIT_CLOCK_SIZE], p90[AUDIT_CLOCK_SIZE], p99[AUDIT_CLOCK_SIZE], max[AUDIT_CLOCK_SIZE];
    if (audit_number(numbers, "count") == 0) {
        fprintf(out, "  %-34s none\n", what);
        return;
    }
    fprintf(out, "  %-34s %" PRId64 ": median %s, 90%% within %s, 99%% within %s, longest %s\n", what,
            audit_number(numbers, "count"), audit_duration(audit_number(numbers, "p50_ms"), p50),
            audit_duration(audit_number(numbers, "p90_ms"), p90), audit_duration(audit_number(numbers, "p99_ms"), p99),
            audit_duration(audit_number(numbers, "max_ms"), max));
}

static void print_evidence(FILE *out, const json_t *document)
{
    const json_t *evidence = audit_member(document, "evidence");
    size_t i;
    json_t *grant;
    fprintf(out, "\nComplete evidence: %.1f%% (%" PRId64 " of %" PRId64 " grants that ended)\n",
            json_real_value(audit_member(evidence, "share_percent")), audit_number(evidence, "complete"),
            audit_number(evidence, "ended"));
    json_array_foreach (audit_member(evidence, "incomplete"), i, grant) {
        fprintf(out, "  %s  ", audit_text(grant, "grant"));
        output_text(out, audit_text(grant, "subject"));
        fprintf(out, ": %s is missing\n", audit_text(grant, "missing"));
    }
}

static void print_standing(FILE *out, const json_t *document)
{
    const json_t *standing = audit_member(document, "standing");
    char until[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *row;
    fprintf(out, "\nStanding access at the end: %zu role bindings, %zu eligibilities, %" PRId64 " live grants\n",
            json_array_size(audit_member(standing, "roles")), json_array_size(audit_member(standing, "eligibility")),
            audit_number(standing, "live_grants"));
    json_array_foreach (audit_member(standing, "roles"), i, row)
        if (json_is_true(audit_member(row, "wide"))) {
            fputs("  roles for many: ", out);
            output_text(out, audit_text(row, "member"));
            fputc('\n', out);
        }
    json_array_foreach (audit_member(standing, "roles"), i, row)
        if (audit_member(row, "term") != NULL) {
            char *roles = audit_join(audit_member(row, "term.roles"), ", ");
            fputs("  power over Lapse: ", out);
            output_text(out, audit_text(row, "member"));
            fputs(" (", out);
            output_text(out, roles);
            fputs("), owner ", out);
            output_text(out, audit_text(row, "term.owner"));
            fprintf(out, ", until %s%s\n", audit_clock(audit_number(row, "term.ends_ms"), until),
                    audit_number(row, "term.kept_until_ms") != 0 ? ": OVER, and kept as the last way in" : "");
            free(roles);
        }
    json_array_foreach (audit_member(standing, "eligibility"), i, row)
        if (json_is_true(audit_member(row, "wide"))) {
            fputs("  wide eligibility: ", out);
            output_text(out, audit_text(row, "name"));
            fprintf(out, ", until %s\n", audit_clock(audit_number(row, "expires_ms"), until));
        }
    json_array_foreach (audit_member(standing, "long_grants"), i, row) {
        fprintf(out, "  long or wide grant: %s, ", audit_text(row, "grant"));
        output_text(out, audit_text(row, "subject"));
        fprintf(out, ", until %s\n", audit_clock(audit_number(row, "deadline_ms"), until));
    }
    json_array_foreach (audit_member(standing, "renewed"), i, row) {
        fprintf(out, "  renewed back to back %" PRId64 " times: ", audit_number(row, "grants"));
        output_text(out, audit_text(row, "access"));
        fputc('\n', out);
    }
}

static void print_names(FILE *out, const char *what, const json_t *list, const char *member)
{
    size_t i;
    json_t *item;
    json_array_foreach (list, i, item) {
        fprintf(out, "  %s: ", what);
        output_text(out, audit_text(item, member));
        fputc('\n', out);
    }
}

static void print_sessions(FILE *out, const json_t *document)
{
    const json_t *counts = audit_member(document, "counts");
    char late[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *session;
    fprintf(out,
            "\nSessions: %" PRId64 ", of these without a reason %" PRId64 ", without an owner %" PRId64
            ", longer than their grant %" PRId64 " (the time in which a point ends them not counted)\n",
            audit_number(counts, "sessions"), audit_number(counts, "without_reason"),
            audit_number(counts, "without_owner"), audit_number(counts, "outlived_grant"));
    json_array_foreach (audit_member(document, "odd_sessions"), i, session) {
        int64_t late_ms = audit_number(session, "after_end_ms");
        fprintf(out, "  look at: grant %s, ", audit_text(session, "grant"));
        output_text(out, audit_text(session, "point"));
        fputs(", ", out);
        output_text(out, audit_text(session, "description"));
        if (late_ms != 0)
            fprintf(out, ": %s longer than its grant", audit_duration(late_ms, late));
        fputc('\n', out);
    }
}

static void print_not_ended(FILE *out, const json_t *points)
{
    size_t i;
    json_t *point;
    if (json_array_size(points) == 0)
        return;
    fputs("\nEnforcement points at which sessions may have outlived a revocation\n", out);
    json_array_foreach (points, i, point) {
        fputs("  ", out);
        output_text(out, json_string_value(point));
        fputc('\n', out);
    }
}

static void print_exposures(FILE *out, const json_t *document)
{
    static const char *const lists[] = {"exposures.open", "exposures.attestations"};
    char text[EXPOSURE_TEXT_SIZE];
    size_t i;
    json_t *exposure;
    fprintf(out, "\nExposures: %" PRId64 " open, %" PRId64 " resolved by evidence, %" PRId64 " attested\n",
            audit_number(document, "exposures.count"), audit_number(document, "counts.exposures_verified"),
            audit_number(document, "counts.exposures_attested"));
    for (size_t list = 0; list < ARRAY_LEN(lists); list++)
        json_array_foreach (audit_member(document, lists[list]), i, exposure) {
            fputs("  ", out);
            output_text(out, exposure_describe(exposure, text));
            fputc('\n', out);
        }
}

static void print_doors(FILE *out, const json_t *document)
{
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *row;
    if (json_array_size(audit_member(document, "doors")) == 0)
        return;
    fputs("\nDoors, tested from outside\n", out);
    json_array_foreach (audit_member(document, "doors"), i, row) {
        fputs("  ", out);
        output_text(out, audit_text(row, "door"));
        fputs(", by ", out);
        output_text(out, audit_text(row, "prober"));
        fprintf(out, ": %s\n", audit_text(row, "summary"));
        if (*audit_text(row, "finding") != '\0') {
            fprintf(out, "    %s  ", audit_clock(audit_number(row, "finding_ms"), clock));
            output_text(out, audit_text(row, "finding"));
            fputc('\n', out);
        }
    }
    json_array_foreach (audit_member(document, "probes"), i, row) {
        fputs("  ", out);
        output_text(out, audit_text(row, "summary"));
        fputc('\n', out);
    }
}

void report_print_text(FILE *out, const json_t *document)
{
    char from[AUDIT_CLOCK_SIZE], to[AUDIT_CLOCK_SIZE];
    fputs("Access to cluster ", out);
    output_text(out, audit_text(document, "report.cluster"));
    fprintf(out, ", %s to %s\n  %" PRId64 " records; ", audit_clock(audit_number(document, "report.from_ms"), from),
            audit_clock(audit_number(document, "report.to_ms"), to), audit_number(document, "report.records"));
    output_text(out, audit_text(document, "report.proof"));
    fputc('\n', out);
    if (!json_is_true(audit_member(document, "report.from_start")))
        fputs("  The records don't begin with revision 1: what stood before is not known.\n", out);
    static const char *const shown[] = {
        "requested", "automatic", "held",       "denied",       "activated",      "uses",           "expired",
        "revoked",   "completed", "sessions",   "break_glass",  "reviews_opened", "reviews_closed", "reviews_overdue",
        "locked",    "unlocked",  "offboarded", "role_changes", "policy_changes"};
    unused_print_text(out, "What was not used", audit_member(document, "unused.findings"),
                      (size_t)audit_number(document, "unused.count"));
    print_doors(out, document);
    print_exposures(out, document);
    fputs("\nWhat happened\n", out);
    for (size_t i = 0; i < ARRAY_LEN(shown); i++)
        fprintf(out, "  %-16s %" PRId64 "\n", shown[i], audit_number(audit_member(document, "counts"), shown[i]));
    print_in_force(out, document);
    print_rows(out, "RULE", audit_member(document, "by_rule"));
    print_rows(out, "RESOURCE", audit_member(document, "by_resource"));
    fputs("\nHow long\n", out);
    print_numbers(out, "access", audit_member(document, "durations"));
    print_numbers(out, "revocation to the last point", audit_member(document, "revocation_to_last_point"));
    print_numbers(out, "revocation to each point", audit_member(document, "revocation_to_each_point"));
    print_not_ended(out, audit_member(document, "not_ended_at"));
    print_evidence(out, document);
    print_sessions(out, document);
    print_standing(out, document);
    print_names(out, "locked", audit_member(document, "locks"), "name");
    print_names(out, "review open", audit_member(document, "reviews_open"), "name");
    print_names(out, "found misused", audit_member(document, "misused"), "name");
    print_names(out, "offboarded", audit_member(document, "offboarded"), "subject");
    report_print_standing_text(out, audit_member(document, "beside_lapse"));
}
