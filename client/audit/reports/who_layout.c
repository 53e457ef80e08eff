/* Lays out the list of the subjects that had access to a resource, with one section for each grant. */
#include <inttypes.h>

#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/audit/reports/use_sum.h"
#include "client/audit/reports/who.h"

/* Arguments for "%s%s" that print ": TEXT", or nothing if the string is empty. */
#define SUFFIX(text) *(text) == '\0' ? "" : ": ", (text)

static void add_approvals(struct layout *layout, const json_t *grant)
{
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *approval;
    json_array_foreach (audit_member(grant, "approvals"), i, approval)
        layout_fact(layout, "Approved by", "%s, %s%s%s", audit_text(approval, "approver"),
                    audit_clock(audit_number(approval, "time_ms"), clock), SUFFIX(audit_text(approval, "comment")));
    if (json_is_true(audit_member(grant, "automatic")))
        layout_fact(layout, "Approved by", "rule %s of policy %s, automatically", audit_text(grant, "rule"),
                    audit_text(grant, "policy"));
}

static void add_period(struct layout *layout, const json_t *access)
{
    const json_t *grant = audit_member(access, "grant");
    const char *by = audit_text(grant, "ended_by");
    char clock[AUDIT_CLOCK_SIZE];
    layout_fact(layout, "Activated", "%s", audit_clock(audit_number(access, "started_ms"), clock));
    audit_clock(audit_number(access, "ended_ms"), clock);
    if (json_is_true(audit_member(access, "live")))
        layout_fact(layout, "Expires", "%s; the grant is still active", clock);
    else if (*by == '\0')
        layout_fact(layout, "Ended", "%s, %s; enforcement points detect this locally", clock,
                    audit_word(grant, "state"));
    else
        layout_fact(layout, "Ended", "%s, %s by %s%s%s", clock, audit_word(grant, "state"), by,
                    SUFFIX(audit_text(grant, "reason")));
}

static void add_sessions(struct layout *layout, const json_t *sessions)
{
    char began[AUDIT_CLOCK_SIZE], ended[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *session;
    json_array_foreach (sessions, i, session) {
        const int64_t ended_ms = audit_number(session, "ended_ms");
        const char *record = audit_text(session, "record");
        layout_fact(layout, "Session", "%s %s%s at %s%s%s%s%s", audit_clock(audit_number(session, "started_ms"), began),
                    ended_ms == 0 ? "(no end recorded)" : "to ", ended_ms == 0 ? "" : audit_clock(ended_ms, ended),
                    audit_text(session, "point"), SUFFIX(audit_text(session, "description")),
                    *record == '\0' ? "" : "; ", record);
    }
}

static void add_enforcement(struct layout *layout, const json_t *enforcement)
{
    const json_t *points = audit_member(enforcement, "points"), *receipts = audit_member(enforcement, "receipts");
    const size_t n = json_array_size(receipts);
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *receipt;
    json_array_foreach (receipts, i, receipt)
        layout_fact(layout, "Receipt", "%s at %s: %s%s%s%s", audit_clock(audit_number(receipt, "time_ms"), clock),
                    audit_text(receipt, "point"), evidence_explain_receipt(receipt),
                    json_is_true(audit_member(receipt, "not_ended")) ? "; existing sessions may have remained open"
                                                                     : "",
                    SUFFIX(audit_text(receipt, "reason")));
    if (points == NULL && json_is_object(enforcement))
        layout_fact(layout, "Receipts", "%zu; these records do not show how many enforcement points were in scope", n);
    else if (points != NULL && audit_value(points) == 0)
        layout_fact(layout, "Receipts", "none; no enforcement point was registered for the resource");
    else if (points != NULL && (size_t)audit_value(points) > n)
        layout_fact(layout, "Receipts", "%zu of %" PRId64 " in these records", n, audit_value(points));
}

static void add_access(struct layout *layout, const json_t *access)
{
    static const struct layout_field facts[] = {{"Grant", "id"},
                                                {"Resource", "resource"},
                                                {"Actions", "actions", field_list},
                                                {"Reason", "justification"},
                                                {"Ticket", "ticket"},
                                                {"Break-glass", "break_glass", field_flag},
                                                {"Derived from", "parent"},
                                                {"Extends", "extends"},
                                                {"Requested by", "requester"},
                                                {0}};
    const json_t *grant = audit_member(access, "grant");
    layout_add(layout, BLOCK_SECTION, "%s", audit_text(grant, "subject"));
    layout_facts(layout, grant, facts);
    add_approvals(layout, grant);
    add_period(layout, access);
    use_sum_layout(layout, audit_member(access, "use"), audit_number(grant, "uses") > 0 ? "" : "no use on record");
    add_sessions(layout, audit_member(access, "sessions"));
    add_enforcement(layout, audit_member(access, "enforcement"));
}

void who_layout(struct layout *layout, const json_t *document)
{
    const json_t *query = audit_member(document, "who");
    const int64_t subjects = audit_number(document, "subjects");
    const int64_t grants = (int64_t)json_array_size(audit_member(document, "access"));
    char period[AUDIT_PERIOD_SIZE];
    size_t i;
    json_t *item;
    layout_add(layout, BLOCK_TITLE, "Access to %s, %s", audit_text(query, "resource"),
               audit_period(audit_number(query, "from_ms"), audit_number(query, "to_ms"), period));
    layout_cell(layout, "Cluster %s, up to record %" PRId64 "; %s.", audit_text(query, "cluster"),
                audit_number(query, "last_revision"), audit_text(query, "proof"));
    if (json_array_size(audit_member(document, "missing")) > 0)
        layout_add(layout, BLOCK_VERDICT, "This list is NOT COMPLETE.")->style = "bad";
    json_array_foreach (audit_member(document, "missing"), i, item)
        layout_cell(layout, "Missing: %s.", json_string_value(item));
    if (grants == 0)
        layout_add(layout, BLOCK_PARAGRAPH, "No subject had access.");
    else
        layout_add(layout, BLOCK_PARAGRAPH, "%" PRId64 " subject%s had access, through %" PRId64 " grant%s.", subjects,
                   audit_plural(subjects), grants, audit_plural(grants));
    json_array_foreach (audit_member(document, "access"), i, item)
        add_access(layout, item);
    layout_footer(layout, audit_number(query, "generated_ms"), "");
}
