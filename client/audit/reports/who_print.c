/* The document as text and as an HTML page, with the same facts for each grant. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/html_page.h"
#include "client/audit/reports/use_sum.h"
#include "client/audit/reports/who.h"
#include "client/lib/text/output_table.h"
#include "client/rpc.h"

/* Prints a name and its text, escaped; nothing for an empty text. */
typedef void (*fact_cb)(FILE *out, const char *name, const char *text);

static void fact_line(FILE *out, const char *name, const char *text)
{
    if (*text == '\0')
        return;
    fprintf(out, "  %-14s", name);
    output_text(out, text);
    fputc('\n', out);
}

/* Takes over `text`. */
static void tell(FILE *out, fact_cb fact, const char *name, json_t *text)
{
    CHECK(text != NULL);
    fact(out, name, json_string_value(text));
    json_decref(text);
}

/* Arguments for "%s%s": ": TEXT", or nothing. */
#define BEHIND(text) *(text) == '\0' ? "" : ": ", (text)

/* ---- What is told of a grant */

static void tell_approvals(FILE *out, fact_cb fact, const json_t *grant)
{
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *approval;
    json_array_foreach (audit_member(grant, "approvals"), i, approval) {
        tell(out, fact, "approved by",
             json_sprintf("%s, %s%s%s", audit_text(approval, "approver"),
                          audit_clock(audit_number(approval, "time_ms"), clock),
                          BEHIND(audit_text(approval, "comment"))));
    }
    if (json_is_true(audit_member(grant, "automatic")))
        tell(out, fact, "approved by",
             json_sprintf("rule %s of policy %s, automatically", audit_text(grant, "rule"),
                          audit_text(grant, "policy")));
}

static void tell_sessions(FILE *out, fact_cb fact, const json_t *access)
{
    char began[AUDIT_CLOCK_SIZE], ended[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *session;
    json_array_foreach (audit_member(access, "sessions"), i, session) {
        int64_t ended_ms = audit_number(session, "ended_ms");
        const char *record = audit_text(session, "record");
        tell(out, fact, "session",
             json_sprintf("%s to %s at %s%s%s%s%s", audit_clock(audit_number(session, "began_ms"), began),
                          ended_ms == 0 ? "an end that is not recorded" : audit_clock(ended_ms, ended),
                          audit_text(session, "point"), BEHIND(audit_text(session, "description")),
                          *record == '\0' ? "" : "; ", record));
    }
}

static void tell_end(FILE *out, fact_cb fact, const json_t *access)
{
    const json_t *grant = audit_member(access, "grant");
    const char *by = audit_text(grant, "ended_by");
    char clock[AUDIT_CLOCK_SIZE];
    audit_clock(audit_number(access, "ended_ms"), clock);
    if (json_is_true(audit_member(access, "live")))
        tell(out, fact, "ends", json_sprintf("%s at the latest: it is in force", clock));
    else if (*by == '\0')
        tell(out, fact, "ended",
             json_sprintf("%s, %s: each enforcement point stopped by itself", clock, audit_word(grant, "state")));
    else
        tell(out, fact, "ended",
             json_sprintf("%s, %s by %s%s%s", clock, audit_word(grant, "state"), by,
                          BEHIND(audit_text(grant, "reason"))));
}

/* Explains a receipt. */
static const char *standing_of(const json_t *receipt)
{
    static const struct {
        const char *level, *words;
    } levels[] = {{"RECEIPT_ENFORCED", "nothing was permitted or open from then on"},
                  {"RECEIPT_RECEIVED", "nothing was permitted from then on"},
                  {"RECEIPT_FAILED", "nothing was permitted from then on, but a session could not be ended"},
                  {"RECEIPT_LAPSED", "it had not answered, and its lease was over"},
                  {"RECEIPT_LEFT", "it had left"}};
    for (size_t i = 0; i < ARRAY_LEN(levels); i++)
        if (strcmp(levels[i].level, audit_text(receipt, "level")) == 0)
            return levels[i].words;
    return audit_word(receipt, "level");
}

static void tell_enforcement(FILE *out, fact_cb fact, const json_t *access)
{
    const json_t *enforcement = audit_member(access, "enforcement"), *points = audit_member(enforcement, "points");
    const json_t *receipts = audit_member(enforcement, "receipts");
    char clock[AUDIT_CLOCK_SIZE];
    size_t i, n = json_array_size(receipts);
    json_t *receipt;
    json_array_foreach (receipts, i, receipt) {
        tell(out, fact, "stopped",
             json_sprintf("%s at %s: %s%s%s%s", audit_clock(audit_number(receipt, "time_ms"), clock),
                          audit_text(receipt, "point"), standing_of(receipt),
                          json_is_true(audit_member(receipt, "not_ended")) ? "; what was open may have gone on" : "",
                          BEHIND(audit_text(receipt, "reason"))));
    }
    if (points != NULL && audit_value(points) == 0)
        fact(out, "stopped", "no enforcement point was registered for it");
    else if (json_is_object(enforcement) && (points == NULL || (size_t)audit_value(points) > n))
        tell(out, fact, "stopped",
             points == NULL
                 ? json_sprintf("%zu enforcement points have confirmed; these records don't say of how many", n)
                 : json_sprintf("%zu of %" PRId64 " enforcement points have confirmed in these records", n,
                                audit_value(points)));
}

static void tell_access(FILE *out, fact_cb fact, const json_t *access)
{
    const json_t *grant = audit_member(access, "grant");
    char *actions = audit_join(audit_member(grant, "actions"), ","), clock[AUDIT_CLOCK_SIZE];
    fact(out, "grant", audit_text(grant, "id"));
    fact(out, "resource", audit_text(grant, "resource"));
    fact(out, "actions", actions);
    free(actions);
    fact(out, "reason", audit_text(grant, "justification"));
    fact(out, "ticket", audit_text(grant, "ticket"));
    fact(out, "break-glass", json_is_true(audit_member(grant, "break_glass")) ? "yes" : "");
    fact(out, "requested by", audit_text(grant, "requester"));
    tell_approvals(out, fact, grant);
    fact(out, "derived from", audit_text(grant, "parent"));
    fact(out, "extends", audit_text(grant, "extends"));
    fact(out, "began", audit_clock(audit_number(access, "began_ms"), clock));
    tell_end(out, fact, access);
    use_sum_tell(out, fact, "use", audit_member(access, "use"),
                 audit_number(grant, "uses") > 0 ? "" : "no use on record");
    tell_sessions(out, fact, access);
    tell_enforcement(out, fact, access);
}

/* ---- The forms */

static json_t *title_of(const json_t *document)
{
    char from[AUDIT_CLOCK_SIZE], to[AUDIT_CLOCK_SIZE];
    int64_t from_ms = audit_number(document, "who.from_ms");
    return json_sprintf("Who had access to %s, %s%s%s", audit_text(document, "who.resource"),
                        from_ms == 0 ? "" : audit_clock(from_ms, from), from_ms == 0 ? "until " : " to ",
                        audit_clock(audit_number(document, "who.to_ms"), to));
}

static json_t *source_of(const json_t *document)
{
    return json_sprintf("Cluster %s, up to record %" PRId64 "; %s", audit_text(document, "who.cluster"),
                        audit_number(document, "who.last_revision"), audit_text(document, "who.proof"));
}

static json_t *sum_of(const json_t *document)
{
    int64_t subjects = audit_number(document, "subjects");
    size_t grants = json_array_size(audit_member(document, "access"));
    return grants == 0 ? json_string("Nobody had access.")
                       : json_sprintf("%" PRId64 " %s had access, by %zu %s.", subjects,
                                      subjects == 1 ? "subject" : "subjects", grants, grants == 1 ? "grant" : "grants");
}

static void print_text(FILE *out, json_t *text)
{
    CHECK(text != NULL);
    output_text(out, json_string_value(text));
    fputc('\n', out);
    json_decref(text);
}

void who_print_text(FILE *out, const json_t *document)
{
    size_t i;
    json_t *item;
    print_text(out, title_of(document));
    print_text(out, source_of(document));
    json_array_foreach (audit_member(document, "missing"), i, item) {
        print_text(out, json_sprintf("NOT COMPLETE, missing: %s", json_string_value(item)));
    }
    json_array_foreach (audit_member(document, "access"), i, item) {
        fputc('\n', out);
        print_text(out, json_string(audit_text(item, "grant.subject")));
        tell_access(out, fact_line, item);
    }
    fputc('\n', out);
    print_text(out, sum_of(document));
}

static void paragraph(FILE *out, json_t *text)
{
    CHECK(text != NULL);
    html_paragraph(out, json_string_value(text));
    json_decref(text);
}

void who_print_html(FILE *out, const json_t *document)
{
    char text[128], clock[AUDIT_CLOCK_SIZE];
    json_t *title = title_of(document), *item;
    size_t i;
    CHECK(title != NULL);
    html_begin(out, json_string_value(title));
    json_decref(title);
    paragraph(out, source_of(document));
    json_array_foreach (audit_member(document, "missing"), i, item) {
        paragraph(out, json_sprintf("Not complete. Missing: %s.", json_string_value(item)));
    }
    paragraph(out, sum_of(document));
    json_array_foreach (audit_member(document, "access"), i, item) {
        html_section(out, audit_text(item, "grant.subject"));
        html_facts(out);
        tell_access(out, html_fact, item);
        html_facts_end(out);
        html_section_end(out);
    }
    snprintf(text, sizeof text, "Made by lapse %s at %s. Times are the cluster's, in UTC.", lapse_version(),
             audit_clock(audit_number(document, "who.made_ms"), clock));
    html_end(out, text);
}
