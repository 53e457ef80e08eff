/* The sections about a task. They are made once, as facts and rows, and a `struct form` writes them as text or HTML. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/calls.h"
#include "client/audit/reports/html_page.h"
#include "client/audit/reports/task_story.h"
#include "client/lib/text/output_table.h"

#define TEXT 1024

const char *responsible_words(const json_t *grant, char *out, size_t size)
{
    static const char *const ways[][2] = {
        {"RESPONSIBLE_BY_INHERITANCE", "by its task, or the grant that it comes from"},
        {"RESPONSIBLE_BY_LOGIN", "named by the login"},
        {"RESPONSIBLE_BY_REQUEST", "named by the requester"},
        {"RESPONSIBLE_BY_REQUESTER", "its requester"},
        {"RESPONSIBLE_BY_POLICY", "named by the policy"}};
    snprintf(out, size, "%s", audit_text(grant, "responsible"));
    for (size_t i = 0; i < ARRAY_LEN(ways); i++)
        if (strcmp(ways[i][0], audit_text(grant, "responsible_by")) == 0)
            snprintf(out, size, "%s (%s)", audit_text(grant, "responsible"), ways[i][1]);
    return out;
}

/* ---- Text or HTML */

struct form {
    FILE *out;
    bool html;
    struct output_table *table; /* text: the one that is being filled */
};

static void fact(struct form *form, const char *name, const char *value)
{
    if (form->html) {
        html_fact(form->out, name, value);
    } else if (*value != '\0') {
        fprintf(form->out, "  %-16s", name);
        output_text(form->out, value);
        fputc('\n', form->out);
    }
}

static void table_begin(struct form *form, const char *title, int n, const char *const *titles)
{
    if (form->html) {
        html_section(form->out, title);
        html_table(form->out, n, titles);
    } else {
        fprintf(form->out, "\n%s\n", title);
        form->table = output_table_new(n, titles);
    }
}

static void table_row(struct form *form, int n, const char *const *cells)
{
    if (form->html)
        html_cells(form->out, n, cells);
    for (int i = 0; !form->html && i < n; i++)
        output_table_texts(form->table, cells[i], NULL);
}

static void table_end(struct form *form)
{
    if (form->html) {
        html_table_end(form->out);
        html_section_end(form->out);
    } else {
        output_table_print(form->table, form->out, "");
        output_table_free(form->table);
    }
}

/* ---- The sections */

static void print_facts(struct form *form, const json_t *document)
{
    static const char *const counted[] = {"uses", "helpers", "requests"};
    const json_t *task = audit_member(document, "task"), *budget = audit_member(task, "budget");
    const bool ended = audit_number(task, "ended_ms") != 0;
    char text[TEXT], clock[AUDIT_CLOCK_SIZE], *claims = audit_join(audit_member(document, "grant.claims"), ", ");
    fact(form, "Agent", audit_text(task, "agent"));
    fact(form, "Responsible",
         *responsible_words(audit_member(document, "grant"), text, sizeof text) == '\0' ? "nobody" : text);
    fact(form, "Its login said", claims);
    fact(form, "For", audit_text(task, "description"));
    fact(form, "Requester", audit_text(task, "requester"));
    snprintf(text, sizeof text, "%s, rule %s", audit_text(task, "policy"), audit_text(task, "rule"));
    fact(form, "Policy", text);
    /* What is spent is recorded with the end. */
    size_t len = (size_t)snprintf(text, sizeof text, "%s", audit_duration(audit_number(budget, "time_ms"), clock));
    for (size_t i = 0; i < ARRAY_LEN(counted); i++) {
        if (audit_number(budget, counted[i]) == 0)
            continue;
        len += (size_t)snprintf(text + len, sizeof text - len, ", ");
        if (ended)
            len += (size_t)snprintf(text + len, sizeof text - len, "%" PRId64 " of ", audit_number(task, counted[i]));
        len += (size_t)snprintf(text + len, sizeof text - len, "%" PRId64 " %s", audit_number(budget, counted[i]),
                                counted[i]);
    }
    fact(form, "Budget", text);
    fact(form, "Began", audit_clock(audit_number(task, "began_ms"), clock));
    fact(form, "Ended", ended ? audit_clock(audit_number(task, "ended_ms"), clock) : "");
    fact(form, "Ended by", ended && *audit_text(task, "ended_by") == '\0' ? "the clock" : audit_text(task, "ended_by"));
    fact(form, "Why", audit_text(task, "reason"));
    free(claims);
}

static void print_grants(struct form *form, const json_t *task)
{
    static const char *const titles[] = {"Grant", "Who", "What", "State", "Calls", "Why"};
    char calls[24];
    size_t i;
    json_t *grant;
    table_begin(form, "What it asked for", ARRAY_LEN(titles), titles);
    json_array_foreach (audit_member(task, "grants"), i, grant) {
        snprintf(calls, sizeof calls, "%" PRId64, audit_number(grant, "sessions"));
        const char *cells[] = {audit_text(grant, "id"),
                               audit_text(grant, "subject"),
                               audit_text(grant, "resource"),
                               audit_text(grant, "state"),
                               calls,
                               audit_text(grant, "justification")};
        table_row(form, ARRAY_LEN(cells), cells);
    }
    table_end(form);
}

static void print_refused(struct form *form, const json_t *task)
{
    static const char *const titles[] = {"When", "Who", "What", "Answer", "Why"};
    char clock[AUDIT_CLOCK_SIZE], answer[TEXT];
    size_t i;
    json_t *entry;
    if (json_array_size(audit_member(task, "refused")) == 0)
        return;
    table_begin(form, "What was refused or held", ARRAY_LEN(titles), titles);
    json_array_foreach (audit_member(task, "refused"), i, entry) {
        const char *by = audit_text(entry, "by");
        snprintf(answer, sizeof answer, "%s%s%s", audit_text(entry, "what"), *by == '\0' ? "" : " by ", by);
        const char *cells[] = {audit_clock(audit_number(entry, "time_ms"), clock), audit_text(entry, "subject"),
                               audit_text(entry, "resource"), answer, audit_text(entry, "reason")};
        table_row(form, ARRAY_LEN(cells), cells);
    }
    table_end(form);
}

static void print_calls(struct form *form, const json_t *document)
{
    static const char *const titles[] = {"Began", "Who", "What", "Where", "Took", "End", "After revocation", "Note"};
    char clock[AUDIT_CLOCK_SIZE], took[AUDIT_CLOCK_SIZE], after[AUDIT_CLOCK_SIZE];
    size_t i;
    json_t *session;
    if (json_array_size(audit_member(document, "sessions")) == 0)
        return;
    table_begin(form, "Calls and sessions", ARRAY_LEN(titles), titles);
    json_array_foreach (audit_member(document, "sessions"), i, session) {
        const int64_t began_ms = audit_number(session, "began_ms"), ended_ms = audit_number(session, "ended_ms");
        const char *cells[] = {
            audit_clock(began_ms, clock),
            audit_text(session, "subject"),
            audit_text(session, "description"),
            audit_text(session, "point"),
            ended_ms == 0 ? "" : audit_duration(ended_ms - began_ms, took),
            ended_ms == 0                    ? "no end recorded"
            : *call_verdict(session) != '\0' ? call_verdict(session)
                                             : "ended",
            audit_member(session, "after_ms") == NULL ? "" : audit_duration(audit_number(session, "after_ms"), after),
            call_detail(session)};
        table_row(form, ARRAY_LEN(cells), cells);
    }
    table_end(form);
}

static void print_sections(struct form *form, const json_t *document)
{
    if (form->html) {
        html_section(form->out, "Which agent, and for whom");
        html_facts(form->out);
    }
    print_facts(form, document);
    if (form->html) {
        html_facts_end(form->out);
        html_section_end(form->out);
    }
    print_grants(form, audit_member(document, "task"));
    print_refused(form, audit_member(document, "task"));
    print_calls(form, document);
}

void task_story_print_text(FILE *out, const json_t *document)
{
    print_sections(&(struct form){.out = out}, document);
}

void task_story_print_html(FILE *out, const json_t *document)
{
    print_sections(&(struct form){.out = out, .html = true}, document);
}
