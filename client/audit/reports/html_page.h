/* Writes HTML pages for auditors. A page is self-contained and has no scripts. It is readable in black and white,
 * because every colour is accompanied by a label.
 *
 * Untrusted strings must go through html_text. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_HTML_PAGE_H
#define LAPSE_CLIENT_AUDIT_REPORTS_HTML_PAGE_H

#include <stdbool.h>
#include <stdio.h>

#include "base/html.h"

void html_begin(FILE *out, const char *title);
/* Returns the content of <style>, for a content security policy. The content is the same in all pages. */
const char *html_style(void);
void html_end(FILE *out, const char *footer);

/* Writes the escaped `text` between two pieces of trusted markup. */
void html_element(FILE *out, const char *open, const char *text, const char *close);
void html_paragraph(FILE *out, const char *text);

/* Starts a list of names and values. Call html_fact for each pair, and then html_facts_end. Empty values are
 * omitted. */
void html_facts(FILE *out);
void html_fact(FILE *out, const char *name, const char *value);
void html_facts_end(FILE *out);

/* Starts a table with `n` columns. Call html_cells for each row, and then html_table_end. A wide table scrolls. */
void html_table(FILE *out, int n, const char *const *titles);
void html_cells(FILE *out, int n, const char *const *cells);
/* Writes one cell of a row. `badge` is NULL, or the style of a coloured frame: "good", "bad", "open" or "plain". */
void html_cell(FILE *out, const char *text, const char *badge);
void html_table_end(FILE *out);

#endif
