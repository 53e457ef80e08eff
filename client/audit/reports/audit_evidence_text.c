/* The document as plain text. External text goes through output_text. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/audit/reports/task_story.h"
#include "client/audit/reports/use_sum.h"
#include "client/lib/text/output_table.h"
#include "proto/grant/reasons.h"

static void line(FILE *out, const char *name, const char *text)
{
    if (*text == '\0')
        return;
    fprintf(out, "  %-16s", name);
    output_text(out, text);
    fputc('\n', out);
}

static void print_terms(FILE *out, const json_t *document)
{
    const json_t *grant = audit_member(document, "grant");
    char *actions = audit_join(audit_member(grant, "actions"), ","), text[512], duration[AUDIT_CLOCK_SIZE];
    line(out, "subject", audit_text(grant, "subject"));
    line(out, "resource", audit_text(grant, "resource"));
    line(out, "actions", actions);
    free(actions);
    if (audit_number(grant, "duration_ms") != 0)
        line(out, "duration", audit_duration(audit_number(grant, "duration_ms"), duration));
    line(out, "reason", audit_text(grant, "justification"));
    line(out, "ticket", audit_text(grant, "ticket"));
    line(out, "requester", audit_text(grant, "requester"));
    line(out, "responsible", responsible_words(grant, text, sizeof text));
    char *claims = audit_join(audit_member(grant, "claims"), ", ");
    line(out, "login said", claims);
    free(claims);
    line(out, "in task", audit_text(grant, "task_id"));
    line(out, "held", audit_text(grant, "held_reason"));
    line(out, "through", audit_text(grant, "through"));
    if (json_is_true(audit_member(document, "policy.built_in"))) {
        line(out, "policy", "the built-in rule: one approver");
    } else {
        snprintf(text, sizeof text, "%s, version %" PRId64 ", rule %s", audit_text(document, "policy.name"),
                 audit_number(document, "policy.version"), audit_text(document, "policy.rule"));
        line(out, "policy", text);
        line(out, "policy source", audit_text(document, "policy.source"));
    }
    line(out, "extends", audit_text(grant, "extends"));
    line(out, "break-glass", json_is_true(audit_member(grant, "break_glass")) ? "yes" : "");
}

static void print_timeline(FILE *out, const json_t *document)
{
    char clock[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *entry;
    fputs("\nWhat happened\n", out);
    json_array_foreach (audit_member(document, "timeline"), i, entry) {
        fprintf(out, "  %s  %8" PRId64 "  ", audit_clock(audit_number(entry, "time_ms"), clock),
                audit_number(entry, "revision"));
        output_text(out, audit_text(entry, "title"));
        if (*audit_text(entry, "detail") != '\0') {
            fputs(": ", out);
            output_text(out, audit_text(entry, "detail"));
        }
        fputc('\n', out);
    }
}

static void print_checks(FILE *out, const json_t *document)
{
    static const char *const titles[] = {"PART", "STANDING", "WHAT WAS FOUND"};
    struct output_table *table = output_table_new(3, titles);
    size_t i;
    json_t *check;
    json_array_foreach (audit_member(document, "checks"), i, check) {
        const char *standing = audit_text(check, "standing");
        standing = strcmp(standing, "NOT_ENDED") == 0    ? "NOT ENDED"
                   : strcmp(standing, "NOT_NEEDED") == 0 ? "NOT NEEDED"
                                                         : standing;
        output_table_texts(table, audit_text(check, "what"), standing, audit_text(check, "detail"), NULL);
    }
    fprintf(out, "\nThe evidence is %s.\n",
            json_is_true(audit_member(document, "complete")) ? "complete" : "not complete");
    output_table_print(table, out, "");
    output_table_free(table);
    char advice[REASON_MESSAGE_SIZE];
    if (json_is_true(audit_member(document, "not_ended")) &&
        reason_advice("NOT_ENDED", &(struct reason_case){0}, advice))
        fprintf(out, "\n%s\n", advice);
}

void evidence_print_text(FILE *out, const json_t *document)
{
    if (audit_member(document, "task") != NULL) {
        fprintf(out, "Task %s  %s\n", audit_text(document, "evidence"), audit_word(document, "task.state"));
        task_story_print_text(out, document);
    } else {
        fprintf(out, "Grant %s  %s\n", audit_text(document, "evidence"), audit_text(document, "grant.state"));
        print_terms(out, document);
        use_sum_tell(out, line, "use", audit_member(document, "use"), audit_text(document, "use.summary"));
    }
    print_timeline(out, document);
    print_checks(out, document);
}
