/* Findings about use, as a table. */
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/html_page.h"
#include "client/audit/reports/unused.h"
#include "client/lib/text/output_table.h"

#define NONE "None."
#define MORE "These are the first %zu of %zu: `lapse review` lists all."

void unused_print_text(FILE *out, const char *title, const json_t *findings, size_t total)
{
    static const char *const titles[] = {"FINDING", "WHO", "WHAT", "WHY", "ELIGIBILITY"};
    struct output_table *table = output_table_new(5, titles);
    size_t i;
    json_t *row;
    json_array_foreach (findings, i, row) {
        output_table_texts(table, audit_text(row, "finding"), audit_text(row, "who"), audit_text(row, "what"),
                           audit_text(row, "detail"), audit_text(row, "eligibility"), NULL);
    }
    fprintf(out, "\n%s\n", title);
    output_table_print(table, out, "  " NONE);
    output_table_free(table);
    if (total > json_array_size(findings))
        fprintf(out, MORE "\n", json_array_size(findings), total);
}

void unused_print_html(FILE *out, const char *title, const json_t *findings, size_t total)
{
    static const char *const titles[] = {"Finding", "Who", "What", "Why", "Eligibility"};
    char text[128] = NONE;
    size_t i, n = json_array_size(findings);
    json_t *row;
    html_section(out, title);
    if (n > 0)
        html_table(out, 5, titles);
    json_array_foreach (findings, i, row) {
        const char *cells[] = {audit_text(row, "finding"), audit_text(row, "who"), audit_text(row, "what"),
                               audit_text(row, "detail"), audit_text(row, "eligibility")};
        html_cells(out, 5, cells);
    }
    if (n > 0)
        html_table_end(out);
    if (total > n)
        snprintf(text, sizeof text, MORE, n, total);
    if (n == 0 || total > n)
        html_paragraph(out, text);
    html_section_end(out);
}
