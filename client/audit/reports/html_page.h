/* HTML pages for auditors: self-contained, without scripts, and readable on paper in black and white, since each
 * colour has its word.
 *
 * External text goes through html_text. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_HTML_PAGE_H
#define LAPSE_CLIENT_AUDIT_REPORTS_HTML_PAGE_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

void html_begin(FILE *out, const char *title);
/* The content of <style>, the same in all pages, for a content security policy. */
const char *html_style(void);
void html_end(FILE *out, const char *footer);

/* Writes `text` with HTML's special characters escaped, and with control characters and bidirectional overrides as
 * <U+202E> (base/text.h). */
void html_text(FILE *out, const char *text);

/* Begins a section with a heading; html_section_end ends it. */
void html_section(FILE *out, const char *title);
void html_section_end(FILE *out);
void html_paragraph(FILE *out, const char *text);

/* A list of names and values: begin, html_fact for each, end. Leaves out empty values. */
void html_facts(FILE *out);
void html_fact(FILE *out, const char *name, const char *value);
void html_facts_end(FILE *out);

/* A table: begin with `n` titles, html_cells for each row, end. A table that is too wide scrolls. */
void html_table(FILE *out, int n, const char *const *titles);
void html_cells(FILE *out, int n, const char *const *cells);
/* Writes one cell of a row. `badge` is NULL, or the style of a coloured frame: "good", "bad", "open" or "plain". */
void html_cell(FILE *out, const char *text, const char *badge);
void html_table_end(FILE *out);

#endif
