/* The document as an HTML page. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/audit/reports/html_page.h"
#include "client/audit/reports/task_story.h"
#include "client/audit/reports/use_sum.h"
#include "client/audit/reports/html_plot.h"

#define TEXT 2048
#define SPANS_MAX 40

static void print_verdict(FILE *out, const json_t *document)
{
    bool complete = json_is_true(audit_member(document, "complete"));
    size_t i;
    json_t *check;
    fprintf(out, "<div class=\"verdict %s\"><b>%s</b>\n", complete ? "good" : "bad",
            complete ? "The evidence is complete" : "The evidence is not complete");
    json_array_foreach (audit_member(document, "checks"), i, check) {
        const char *standing = audit_text(check, "standing");
        if (strcmp(standing, "PRESENT") == 0 || strcmp(standing, "NOT_NEEDED") == 0)
            continue;
        fputs("<p>", out);
        html_text(out, audit_text(check, "what"));
        fputs(strcmp(standing, "OPEN") == 0 ? " (not over yet): " : ": ", out);
        html_text(out, audit_text(check, "detail"));
        fputs("</p>\n", out);
    }
    fputs("</div>\n", out);
}

static void print_terms(FILE *out, const json_t *document)
{
    const json_t *grant = audit_member(document, "grant");
    char *actions = audit_join(audit_member(grant, "actions"), ", ");
    char *networks = audit_join(audit_member(grant, "binding.networks"), ", "), duration[AUDIT_CLOCK_SIZE];
    html_section(out, "What was asked for");
    html_facts(out);
    html_fact(out, "Subject", audit_text(grant, "subject"));
    html_fact(out, "Resource", audit_text(grant, "resource"));
    html_fact(out, "Actions", actions);
    html_fact(out, "Reason", audit_text(grant, "justification"));
    html_fact(out, "Ticket", audit_text(grant, "ticket"));
    html_fact(out, "Task", audit_text(grant, "task"));
    html_fact(out, "Requester", audit_text(grant, "requester"));
    char *claims = audit_join(audit_member(grant, "claims"), ", "), text[TEXT];
    html_fact(out, "Responsible", responsible_words(grant, text, sizeof text));
    html_fact(out, "Its login said", claims);
    free(claims);
    html_fact(out, "In task", audit_text(grant, "task_id"));
    html_fact(out, "Held", audit_text(grant, "held_reason"));
    html_fact(out, "Through", audit_text(grant, "through"));
    if (audit_number(grant, "duration_ms") != 0)
        html_fact(out, "Duration", audit_duration(audit_number(grant, "duration_ms"), duration));
    html_fact(out, "Bound to", audit_text(grant, "binding.spiffe_id"));
    html_fact(out, "From networks", networks);
    html_fact(out, "Derived from", audit_text(grant, "parent"));
    html_fact(out, "Extends", audit_text(grant, "extends"));
    html_fact(out, "Break-glass", json_is_true(audit_member(grant, "break_glass")) ? "yes" : "");
    free(actions);
    free(networks);
    html_facts_end(out);
    html_section_end(out);
}

static void print_decision(FILE *out, const json_t *document)
{
    static const char *const titles[] = {"Approver", "When", "Comment"};
    const json_t *policy = audit_member(document, "policy");
    char text[TEXT], clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *approval;
    html_section(out, "Who and what allowed it");
    html_facts(out);
    if (json_is_true(audit_member(policy, "built_in"))) {
        html_fact(out, "Policy", "the built-in rule: one approver");
    } else {
        snprintf(text, sizeof text, "%s, version %" PRId64, audit_text(policy, "name"),
                 audit_number(policy, "version"));
        html_fact(out, "Policy", text);
        html_fact(out, "Rule", audit_text(policy, "rule"));
        html_fact(out, "Kept at", audit_text(policy, "source"));
        html_fact(out, "Applied by", audit_text(policy, "applied_by"));
    }
    html_fact(out, "Approval", json_is_true(audit_member(policy, "automatic")) ? "automatic, by the rule" : "");
    html_facts_end(out);
    if (json_array_size(audit_member(document, "approvals")) > 0) {
        html_table(out, 3, titles);
        json_array_foreach (audit_member(document, "approvals"), i, approval) {
            const char *cells[] = {audit_text(approval, "approver"),
                                   audit_clock(audit_number(approval, "time_ms"), clock),
                                   audit_text(approval, "comment")};
            html_cells(out, 3, cells);
        }
        html_table_end(out);
    }
    html_section_end(out);
}

/* ---- The line of time */

static void span_add(struct plot_span *spans, size_t *n, const char *label, int64_t from_ms, int64_t to_ms,
                     const char *tone)
{
    if (from_ms != 0 && to_ms >= from_ms && *n < SPANS_MAX)
        spans[(*n)++] = (struct plot_span){label, from_ms, to_ms, tone};
}

static void print_line(FILE *out, const json_t *document)
{
    const json_t *grant = audit_member(document, "grant");
    int64_t asked = audit_number(grant, "requested_ms"), approved = audit_number(grant, "approved_ms");
    int64_t began = audit_number(grant, "activated_ms"), ended = audit_number(grant, "ended_ms");
    int64_t now = ended != 0 ? ended : audit_number(document, "made_ms");
    int64_t decided = approved != 0 ? approved : now;
    struct plot_span spans[SPANS_MAX];
    size_t n = 0, i;
    json_t *session;
    span_add(spans, &n, "waited for a decision", asked, decided, "wait");
    if (began > approved)
        span_add(spans, &n, "approved, not begun", approved, began, "wait");
    span_add(spans, &n, "access", began, now, "open");
    json_array_foreach (audit_member(document, "sessions"), i, session) {
        int64_t session_end = audit_number(session, "ended_ms");
        span_add(spans, &n, i == 0 ? "sessions" : "", audit_number(session, "began_ms"),
                 session_end == 0 ? now : session_end, "use");
    }
    if (audit_number(document, "enforcement.done_ms") != 0)
        span_add(spans, &n, "until enforced", ended, audit_number(document, "enforcement.done_ms"), "end");
    plot_spans(out, "When the grant waited, allowed access, was used and ended", spans, n);
}

static void print_timeline(FILE *out, const json_t *document)
{
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *entry;
    html_section(out, "What happened");
    print_line(out, document);
    fputs("<ol class=\"time\">\n", out);
    json_array_foreach (audit_member(document, "timeline"), i, entry) {
        fprintf(out, "<li class=\"%s\"><span class=\"when\">%s · record %" PRId64 "</span><br><b>",
                audit_text(entry, "kind"), audit_clock(audit_number(entry, "time_ms"), clock),
                audit_number(entry, "revision"));
        html_text(out, audit_text(entry, "title"));
        fputs("</b>", out);
        if (*audit_text(entry, "detail") != '\0') {
            fputs("<br>", out);
            html_text(out, audit_text(entry, "detail"));
        }
        fputs("</li>\n", out);
    }
    fputs("</ol>\n", out);
    html_section_end(out);
}

/* ---- Enforcement, sessions, checks, proof */

static void print_enforcement(FILE *out, const json_t *document)
{
    static const char *const titles[] = {"Enforcement point", "Receipt", "When", "After", "Note"};
    const json_t *enforcement = audit_member(document, "enforcement");
    char clock[AUDIT_CLOCK_SIZE], after[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *receipt;
    if (json_array_size(audit_member(enforcement, "receipts")) == 0)
        return;
    html_section(out, "Receipts of the enforcement points");
    html_paragraph(
        out,
        "ENFORCED: it denies, and its sessions are ended. RECEIVED: it denies, and ends nothing. FAILED: it denies, "
        "but a session may still run. LAPSED: its lease ran out, so it denies by itself. LEFT: it said goodbye.");
    html_table(out, 5, titles);
    json_array_foreach (audit_member(enforcement, "receipts"), i, receipt) {
        const char *cells[] = {audit_text(receipt, "point"), audit_word(receipt, "level"),
                               audit_clock(audit_number(receipt, "time_ms"), clock),
                               audit_duration(audit_number(receipt, "after_ms"), after),
                               json_is_true(audit_member(receipt, "not_ended")) &&
                                       *audit_text(receipt, "reason") == '\0'
                                   ? "existing sessions may be open"
                                   : audit_text(receipt, "reason")};
        html_cells(out, 5, cells);
    }
    html_table_end(out);
    html_section_end(out);
}

static void print_sessions(FILE *out, const json_t *document)
{
    static const char *const titles[] = {"Enforcement point", "What", "Began", "Ended", "After the grant", "Verdict"};
    char began[AUDIT_CLOCK_SIZE], ended[AUDIT_CLOCK_SIZE], late[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *session;
    if (json_array_size(audit_member(document, "sessions")) == 0)
        return;
    html_section(out, "Sessions");
    html_table(out, 6, titles);
    json_array_foreach (audit_member(document, "sessions"), i, session) {
        int64_t after = max_i64(audit_number(session, "after_end_ms"), audit_number(session, "after_ms")),
                end = audit_number(session, "ended_ms");
        const char *termination = audit_text(session, "termination");
        const char *cells[] = {audit_text(session, "point"),
                               audit_text(session, "description"),
                               audit_clock(audit_number(session, "began_ms"), began),
                               end != 0               ? audit_clock(end, ended)
                               : *termination != '\0' ? termination
                                                      : "no end recorded",
                               after == 0 ? "" : audit_duration(after, late),
                               audit_text(session, "verdict")};
        html_cells(out, 6, cells);
    }
    html_table_end(out);
    html_section_end(out);
}

static void print_checks(FILE *out, const json_t *document)
{
    static const struct {
        const char *standing, *tone, *word;
    } tones[] = {{"PRESENT", "good", "present"},       {"MISSING", "bad", "missing"},
                 {"OPEN", "open", "not over"},         {"NOT_ENDED", "open", "not ended"},
                 {"ATTESTED", "open", "attested"},     {"ADVISORY", "open", "advisory"},
                 {"NOT_NEEDED", "plain", "not needed"}};
    size_t i;
    json_t *check;
    html_section(out, "How complete the evidence is");
    fputs(HTML_TABLE_FRAME "<table class=\"checks\"><thead><tr><th>Part</th><th>Standing</th><th>What was "
                           "found</th></tr></thead><tbody>\n",
          out);
    json_array_foreach (audit_member(document, "checks"), i, check) {
        fputs("<tr><td>", out);
        html_text(out, audit_text(check, "what"));
        fputs("</td><td>", out);
        for (size_t j = 0; j < ARRAY_LEN(tones); j++)
            if (strcmp(tones[j].standing, audit_text(check, "standing")) == 0)
                html_badge(out, tones[j].tone, tones[j].word);
        fputs("</td><td>", out);
        html_text(out, audit_text(check, "detail"));
        fputs("</td></tr>\n", out);
    }
    html_table_end(out);
    html_section_end(out);
}

static void print_proof(FILE *out, const json_t *document)
{
    char text[TEXT], hex[AUDIT_HEX_SIZE];
    size_t i;
    json_t *entry;
    int64_t last = 0;
    html_section(out, "Proof");
    html_facts(out);
    html_fact(out, "Cluster", audit_text(document, "proof.cluster"));
    html_fact(out, "Chain", audit_text(document, "proof.text"));
    if (audit_number(document, "proof.signed_to") != 0) {
        snprintf(text, sizeof text, "record %" PRId64 ", by node %" PRId64, audit_number(document, "proof.signed_to"),
                 audit_number(document, "proof.signed_by"));
        html_fact(out, "Signed head", text);
        char clock[AUDIT_CLOCK_SIZE];
        if (audit_number(document, "proof.signed_ms") != 0)
            html_fact(out, "Signed at", audit_clock(audit_number(document, "proof.signed_ms"), clock));
    }
    html_facts_end(out);
    fputs("<h3>Hashes of the records shown</h3>\n" HTML_TABLE_FRAME
          "<table><thead><tr><th>Record</th><th>SHA-256 of it and all before "
          "it</th></tr></thead><tbody>\n",
          out);
    json_array_foreach (audit_member(document, "timeline"), i, entry) {
        if (audit_number(entry, "revision") != last)
            fprintf(out, "<tr><td>%" PRId64 "</td><td><code>%s</code></td></tr>\n", audit_number(entry, "revision"),
                    audit_hex(entry, "hash", hex));
        last = audit_number(entry, "revision");
    }
    html_table_end(out);
    html_section_end(out);
}

static void print_use(FILE *out, const json_t *use)
{
    if (audit_number(use, "count") == 0 && audit_member(use, "summary") == NULL)
        return;
    html_section(out, "How it was used");
    html_facts(out);
    use_sum_tell(out, html_fact, "Use", use, audit_text(use, "summary"));
    html_facts_end(out);
    html_section_end(out);
}

void evidence_print_html(FILE *out, const json_t *document)
{
    char text[TEXT], clock[AUDIT_CLOCK_SIZE];
    const bool of_task = audit_member(document, "task") != NULL;
    snprintf(text, sizeof text, "Evidence of %s %s", of_task ? "task" : "grant", audit_text(document, "evidence"));
    html_begin(out, text);
    fputs("<p class=\"lead\">", out);
    html_badge(out, "plain", of_task ? audit_word(document, "task.state") : audit_text(document, "grant.state"));
    fputs(" ", out);
    html_text(out, audit_text(document, of_task ? "task.agent" : "grant.subject"));
    fputs(" on ", out);
    html_text(out, audit_text(document, of_task ? "task.scope" : "grant.resource"));
    fputs("</p>\n", out);
    print_verdict(out, document);
    if (of_task) {
        task_story_print_html(out, document);
        print_timeline(out, document);
    } else {
        print_terms(out, document);
        print_decision(out, document);
        print_use(out, audit_member(document, "use"));
        print_timeline(out, document);
        print_sessions(out, document);
    }
    print_enforcement(out, document);
    print_checks(out, document);
    print_proof(out, document);
    snprintf(text, sizeof text,
             "Made by lapse %s at %s. Times are the cluster's, in UTC. What the proof shows and what it does not: "
             "lapse-audit(5).",
             lapse_version(), audit_clock(audit_number(document, "made_ms"), clock));
    html_end(out, text);
}
