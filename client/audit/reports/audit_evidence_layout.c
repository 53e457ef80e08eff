/* Lays out the evidence of a grant or a task. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/shell.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/audit/reports/calls.h"
#include "client/audit/reports/use_sum.h"
#include "proto/grant/reasons.h"

#define SESSION_SPANS_MAX 36

static char *format_responsible(const json_t *grant, const char *path)
{
    static const char *const sources[][2] = {
        {"RESPONSIBLE_BY_INHERITANCE", "inherited from the task or the parent grant"},
        {"RESPONSIBLE_BY_LOGIN", "named by the login"},
        {"RESPONSIBLE_BY_REQUEST", "named by the requester"},
        {"RESPONSIBLE_BY_REQUESTER", "the requester"},
        {"RESPONSIBLE_BY_POLICY", "named by the policy"}};
    for (size_t i = 0; i < ARRAY_LEN(sources); i++)
        if (strcmp(sources[i][0], audit_text(grant, "responsible_by")) == 0)
            return field_printf("%s (%s)", audit_text(grant, path), sources[i][1]);
    return mem_strdup(audit_text(grant, path));
}

/* Formats a grant's duration, with the requested one if an approver has shortened it. */
static char *format_duration(const json_t *grant, const char *path)
{
    char approved[AUDIT_CLOCK_SIZE], requested[AUDIT_CLOCK_SIZE];
    if (audit_number(grant, "approved_duration_ms") == 0)
        return field_duration(grant, path);
    return field_printf("%s (shortened from %s)", audit_duration(audit_number(grant, "approved_duration_ms"), approved),
                        audit_duration(audit_number(grant, "requested_duration_ms"), requested));
}

/* --- A grant ------------------------------------------------------------------------------------------------------ */

static void add_request(struct layout *layout, const json_t *grant)
{
    static const struct layout_field facts[] = {{"Subject", "subject"},
                                                {"Resource", "resource"},
                                                {"Actions", "actions", field_list},
                                                {"Duration", "duration_ms", format_duration},
                                                {"Reason", "justification"},
                                                {"Ticket", "ticket"},
                                                {"Task", "task"},
                                                {"Task ID", "task_id"},
                                                {"Requester", "requester"},
                                                {"Responsible", "responsible", format_responsible},
                                                {"Login claims", "claims", field_list},
                                                {"Manual approval", "manual_approval_reason"},
                                                {"Through", "requested_via"},
                                                {"Bound to", "binding.spiffe_id"},
                                                {"Networks", "binding.networks", field_list},
                                                {"Derived from", "parent"},
                                                {"Extends", "extends"},
                                                {"Bundle", "bundle_id"},
                                                {"Break-glass", "break_glass", field_flag},
                                                {0}};
    layout_add(layout, BLOCK_SECTION, "Request");
    layout_facts(layout, grant, facts);
}

static void add_decision(struct layout *layout, const json_t *document)
{
    static const struct layout_field facts[] = {{"Rule", "rule"},
                                                {"Policy source", "source"},
                                                {"Applied by", "applied_by"},
                                                {"Automatic approval", "automatic", field_flag},
                                                {0}};
    static const struct layout_field columns[] = {
        {"Approver", "approver"}, {"Time", "time_ms", field_time}, {"Comment", "comment"}, {0}};
    const json_t *policy = audit_member(document, "policy");
    layout_add(layout, BLOCK_SECTION, "Decision");
    if (json_is_true(audit_member(policy, "built_in")))
        layout_fact(layout, "Policy", "the built-in rule: one approver");
    else
        layout_fact(layout, "Policy", "%s, version %" PRId64, audit_text(policy, "name"),
                    audit_number(policy, "version"));
    layout_facts(layout, policy, facts);
    layout_table(layout, audit_member(document, "approvals"), columns);
}

static void add_use(struct layout *layout, const json_t *use)
{
    if (audit_number(use, "count") == 0 && audit_member(use, "summary") == NULL)
        return;
    layout_add(layout, BLOCK_SECTION, "Usage");
    use_sum_layout(layout, use, audit_text(use, "summary"));
}

static char *format_session_end(const json_t *session, const char *path)
{
    const char *termination = audit_text(session, "termination");
    if (audit_number(session, path) != 0)
        return field_time(session, path);
    return mem_strdup(*termination != '\0' ? termination : "no end recorded");
}

static char *format_overrun(const json_t *session, const char *path)
{
    char duration[AUDIT_CLOCK_SIZE];
    const int64_t ms = max_i64(audit_number(session, path), audit_number(session, "after_ms"));
    return mem_strdup(ms == 0 ? "" : audit_duration(ms, duration));
}

static void add_sessions(struct layout *layout, const json_t *sessions)
{
    static const struct layout_field columns[] = {{"Enforcement point", "point"},
                                                  {"Session", "description"},
                                                  {"Started", "started_ms", field_time},
                                                  {"Ended", "ended_ms", format_session_end},
                                                  {"Outlived grant by", "after_end_ms", format_overrun},
                                                  {"Result", "verdict"},
                                                  {0}};
    layout_titled_table(layout, BLOCK_SECTION, "Sessions", sessions, columns);
}

static void add_summarized_sessions(struct layout *layout, const json_t *document)
{
    static const struct layout_field columns[] = {{"Grant", "grant_id"},
                                                  {"Enforcement point", "point"},
                                                  {"Sessions", "sessions", field_number},
                                                  {"First started", "started_ms", field_time},
                                                  {"Last ended", "ended_ms", field_time},
                                                  {0}};
    if (layout_titled_table(layout, BLOCK_SECTION, "Further sessions", audit_member(document, "summarized_sessions"),
                            columns))
        layout_add(layout, BLOCK_PARAGRAPH,
                   "All of these sessions ended in time and without a failure. To list them, run: lapse evidence %s "
                   "--all-sessions",
                   SHELL_WORD(audit_text(document, "evidence"), "ID"));
}

/* --- A task ------------------------------------------------------------------------------------------------------- */

/* Formats a task's budget. The consumed amounts are known only when the task has ended. */
static char *format_budget(const json_t *task, const char *path)
{
    static const char *const limits[][2] = {{"uses", "use"}, {"helpers", "helper"}, {"requests", "request"}};
    const json_t *budget = audit_member(task, path);
    char text[256], duration[AUDIT_CLOCK_SIZE];
    snprintf(text, sizeof text, "%s", audit_duration(audit_number(budget, "time_ms"), duration));
    for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
        const int64_t limit = audit_number(budget, limits[i][0]);
        char spent[32] = "";
        if (audit_number(task, "ended_ms") != 0)
            snprintf(spent, sizeof spent, "%" PRId64 " of ", audit_number(task, limits[i][0]));
        if (limit != 0)
            cstr_append(text, sizeof text, ", %s%" PRId64 " %s%s", spent, limit, limits[i][1], audit_plural(limit));
    }
    return mem_strdup(text);
}

static char *format_ended_by(const json_t *task, const char *path)
{
    const bool has_expired = audit_number(task, "ended_ms") != 0 && *audit_text(task, path) == '\0';
    return mem_strdup(has_expired ? "expiry" : audit_text(task, path));
}

static char *format_refusal(const json_t *refusal, const char *path)
{
    const char *by = audit_text(refusal, "by");
    return field_printf("%s%s%s", audit_text(refusal, path), *by == '\0' ? "" : " by ", by);
}

static char *format_call_duration(const json_t *session, const char *path)
{
    char duration[AUDIT_CLOCK_SIZE];
    const int64_t ended_ms = audit_number(session, path);
    return mem_strdup(ended_ms == 0 ? "" : audit_duration(ended_ms - audit_number(session, "started_ms"), duration));
}

static char *format_call_result(const json_t *session, const char *path)
{
    const char *verdict = tool_call_outcome(session);
    return mem_strdup(audit_number(session, path) == 0 ? "no end recorded" : *verdict != '\0' ? verdict : "ended");
}

static char *format_call_note(const json_t *session, const char *path)
{
    (void)path;
    return mem_strdup(call_detail(session));
}

static void add_task(struct layout *layout, const json_t *document)
{
    static const struct layout_field login[] = {
        {"Responsible", "responsible", format_responsible}, {"Login claims", "claims", field_list}, {0}};
    static const struct layout_field facts[] = {{"Purpose", "description"},
                                                {"Requester", "requester"},
                                                {"Policy", "policy"},
                                                {"Rule", "rule"},
                                                {"Budget", "budget", format_budget},
                                                {"Started", "started_ms", field_time},
                                                {"Ended", "ended_ms", field_time},
                                                {"Ended by", "ended_by", format_ended_by},
                                                {"End reason", "reason"},
                                                {0}};
    static const struct layout_field grants[] = {{"Grant", "id"},
                                                 {"Subject", "subject"},
                                                 {"Resource", "resource"},
                                                 {"State", "state"},
                                                 {"Calls", "sessions", field_number},
                                                 {"Reason", "justification"},
                                                 {0}};
    static const struct layout_field refusals[] = {
        {"Time", "time_ms", field_time},    {"Subject", "subject"}, {"Resource", "resource"},
        {"Result", "what", format_refusal}, {"Reason", "reason"},   {0}};
    static const struct layout_field calls[] = {{"Started", "started_ms", field_time},
                                                {"Subject", "subject"},
                                                {"Call or session", "description"},
                                                {"Enforcement point", "point"},
                                                {"Duration", "ended_ms", format_call_duration},
                                                {"Result", "ended_ms", format_call_result},
                                                {"After revocation", "after_ms", field_duration},
                                                {"Note", "", format_call_note},
                                                {0}};
    const json_t *task = audit_member(document, "task");
    layout_add(layout, BLOCK_SECTION, "Task");
    layout_fact(layout, "AI agent", "%s", audit_text(task, "agent"));
    if (*audit_text(document, "grant.responsible") == '\0')
        layout_fact(layout, "Responsible", "none");
    layout_facts(layout, audit_member(document, "grant"), login);
    layout_facts(layout, task, facts);
    layout_titled_table(layout, BLOCK_SECTION, "Grants", audit_member(task, "grants"), grants);
    layout_titled_table(layout, BLOCK_SECTION, "Requests that were refused or sent to manual approval",
                        audit_member(task, "refused"), refusals);
    layout_titled_table(layout, BLOCK_SECTION, "Tool calls and sessions", audit_member(document, "sessions"), calls);
}

/* --- The timeline ------------------------------------------------------------------------------------------------- */

static void add_span(struct layout *layout, const char *label, int64_t from_ms, int64_t to_ms, const char *style)
{
    if (from_ms == 0 || to_ms < from_ms)
        return;
    struct layout_cell *cell = layout_cell(layout, "%s", label);
    *cell = (struct layout_cell){cell->text, style, from_ms, to_ms};
}

static void add_spans(struct layout *layout, const json_t *document)
{
    const json_t *grant = audit_member(document, "grant");
    const int64_t approved_ms = audit_number(grant, "approved_ms"), activated_ms = audit_number(grant, "activated_ms");
    const int64_t ended_ms = audit_number(grant, "ended_ms");
    const int64_t last_ms = ended_ms != 0 ? ended_ms : audit_number(document, "generated_ms");
    size_t i;
    json_t *session;
    layout_add(layout, BLOCK_SPANS, "The phases of the grant");
    add_span(layout, "waiting for a decision", audit_number(grant, "requested_ms"),
             approved_ms != 0 ? approved_ms : last_ms, "wait");
    if (activated_ms > approved_ms)
        add_span(layout, "approved, not active", approved_ms, activated_ms, "wait");
    add_span(layout, "active", activated_ms, last_ms, "open");
    json_array_foreach (audit_member(document, "sessions"), i, session) {
        const int64_t end_ms = audit_number(session, "ended_ms");
        if (i < SESSION_SPANS_MAX)
            add_span(layout, i == 0 ? "sessions" : "", audit_number(session, "started_ms"),
                     end_ms != 0 ? end_ms : last_ms, "use");
    }
    add_span(layout, "until enforced", ended_ms, audit_number(document, "enforcement.done_ms"), "end");
}

static void add_timeline(struct layout *layout, const json_t *document)
{
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *entry;
    layout_add(layout, BLOCK_SECTION, "Timeline");
    add_spans(layout, document);
    layout_begin(layout, BLOCK_TIMELINE);
    json_array_foreach (audit_member(document, "timeline"), i, entry) {
        layout_cell(layout, "%s", audit_clock(audit_number(entry, "time_ms"), clock))->style =
            audit_text(entry, "kind");
        layout_cell(layout, "%" PRId64, audit_number(entry, "revision"));
        layout_cell(layout, "%s", audit_text(entry, "title"));
        layout_cell(layout, "%s", audit_text(entry, "detail"));
    }
}

/* --- Receipts, checks and proof ----------------------------------------------------------------------------------- */

static char *format_receipt_note(const json_t *receipt, const char *path)
{
    const bool needs_default = json_is_true(audit_member(receipt, "not_ended")) && *audit_text(receipt, path) == '\0';
    return mem_strdup(needs_default ? "existing sessions may be open" : audit_text(receipt, path));
}

static void add_receipts(struct layout *layout, const json_t *receipts)
{
    static const struct layout_field columns[] = {
        {"Enforcement point", "point"},          {"Receipt", "level", field_enum},
        {"Time", "time_ms", field_time},         {"Latency", "after_ms", field_duration},
        {"Note", "reason", format_receipt_note}, {0}};
    json_t *seen = json_object(), *receipt;
    size_t i;
    layout_titled_table(layout, BLOCK_SECTION, "Receipts", receipts, columns);
    json_array_foreach (receipts, i, receipt) {
        const char *level = audit_word(receipt, "level");
        if (json_object_get(seen, level) == NULL)
            layout_fact(layout, level, "%s", evidence_explain_receipt(receipt));
        json_object_set_new(seen, level, json_true());
    }
    json_decref(seen);
}

const char *evidence_explain_receipt(const json_t *receipt)
{
    static const char *const levels[][2] = {
        {"RECEIPT_ENFORCED", "the point denies access and has terminated its sessions"},
        {"RECEIPT_RECEIVED", "the point denies new access"},
        {"RECEIPT_FAILED", "the point denies new access, but it could not terminate a session"},
        {"RECEIPT_LEASE_EXPIRED", "the point did not respond, and it denies access because its lease expired"},
        {"RECEIPT_LEFT", "the point has deregistered"}};
    for (size_t i = 0; i < ARRAY_LEN(levels); i++)
        if (strcmp(levels[i][0], audit_text(receipt, "level")) == 0)
            return levels[i][1];
    return audit_word(receipt, "level");
}

/* Writes "NOT_ENDED" as "NOT ENDED". */
static char *format_status(const json_t *check, const char *path)
{
    char *status = mem_strdup(audit_text(check, path)), *underscore = strchr(status, '_');
    if (underscore != NULL)
        *underscore = ' ';
    return status;
}

static const char *style_of_status(const char *status)
{
    return strcmp(status, "PRESENT") == 0      ? "good"
           : strcmp(status, "MISSING") == 0    ? "bad"
           : strcmp(status, "NOT NEEDED") == 0 ? "plain"
                                               : "open";
}

static void add_verdict(struct layout *layout, const json_t *document)
{
    const bool is_complete = json_is_true(audit_member(document, "complete"));
    size_t i;
    json_t *check;
    layout_add(layout, BLOCK_VERDICT, "The evidence is %scomplete.", is_complete ? "" : "not ")->style =
        is_complete ? "good" : "bad";
    json_array_foreach (audit_member(document, "checks"), i, check) {
        const char *status = audit_text(check, "status");
        if (strcmp(status, "PRESENT") != 0 && strcmp(status, "NOT_NEEDED") != 0)
            layout_cell(layout, "%s%s: %s", audit_text(check, "what"),
                        strcmp(status, "OPEN") == 0 ? " (in progress)" : "", audit_text(check, "detail"));
    }
}

static void add_checks(struct layout *layout, const json_t *document)
{
    static const struct layout_field columns[] = {
        {"Check", "what"}, {"Status", "status", format_status, style_of_status}, {"Detail", "detail"}, {0}};
    char advice[REASON_MESSAGE_SIZE];
    layout_titled_table(layout, BLOCK_SECTION, "Completeness checks", audit_member(document, "checks"), columns);
    if (json_is_true(audit_member(document, "not_ended")) &&
        reason_advice("NOT_ENDED", &(struct reason_case){0}, advice))
        layout_add(layout, BLOCK_PARAGRAPH, "%s", advice);
}

static void add_proof(struct layout *layout, const json_t *document)
{
    static const struct layout_field facts[] = {
        {"Cluster", "cluster"}, {"Hash chain", "text"}, {"Signed at", "signed_ms", field_time}, {0}};
    const json_t *proof = audit_member(document, "proof");
    char hex[AUDIT_HEX_SIZE];
    int64_t previous = 0;
    size_t i;
    json_t *entry;
    layout_add(layout, BLOCK_SECTION, "Proof");
    layout_facts(layout, proof, facts);
    if (audit_number(proof, "signed_to") != 0)
        layout_fact(layout, "Signed head", "record %" PRId64 ", by node %" PRId64, audit_number(proof, "signed_to"),
                    audit_number(proof, "signed_by"));
    layout_begin(layout, BLOCK_HASHES);
    json_array_foreach (audit_member(document, "timeline"), i, entry) {
        if (audit_number(entry, "revision") == previous)
            continue;
        previous = audit_number(entry, "revision");
        layout_cell(layout, "%" PRId64, previous);
        layout_cell(layout, "%s", audit_hex(entry, "hash", hex));
    }
}

void evidence_layout(struct layout *layout, const json_t *document)
{
    const bool is_task = audit_member(document, "task") != NULL;
    layout_add(layout, BLOCK_TITLE, "Evidence of %s %s", is_task ? "task" : "grant", audit_text(document, "evidence"));
    layout_cell(layout, "%s: %s on %s",
                is_task ? audit_word(document, "task.state") : audit_text(document, "grant.state"),
                audit_text(document, is_task ? "task.agent" : "grant.subject"),
                audit_text(document, is_task ? "task.scope" : "grant.resource"));
    add_verdict(layout, document);
    if (is_task) {
        add_task(layout, document);
        add_summarized_sessions(layout, document);
        add_timeline(layout, document);
    } else {
        add_request(layout, audit_member(document, "grant"));
        add_decision(layout, document);
        add_use(layout, audit_member(document, "use"));
        add_timeline(layout, document);
        add_sessions(layout, audit_member(document, "sessions"));
        add_summarized_sessions(layout, document);
    }
    add_receipts(layout, audit_member(document, "enforcement.receipts"));
    add_checks(layout, document);
    add_proof(layout, document);
    layout_footer(layout, audit_number(document, "generated_ms"), "See lapse-audit(5) for the limits of the proof.");
}
