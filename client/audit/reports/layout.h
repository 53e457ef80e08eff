/* The content of a report as a sequence of blocks, independent of the output format.
 *
 *   JSON document --report_layout, evidence_layout, ...--> layout --+--> layout_print_text
 *                                                                   '--> layout_print_html
 *
 * A layout holds copies of raw strings. The renderers escape every string, so callers pass untrusted input as it is.
 * Plots and hashes appear only in HTML. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_LAYOUT_H
#define LAPSE_CLIENT_AUDIT_REPORTS_LAYOUT_H

#include <jansson.h>
#include <stdio.h>

#include "base/result.h"

enum block_kind {
    BLOCK_TITLE,      /* The first block: the title and a line below it. */
    BLOCK_SECTION,    /* A heading. */
    BLOCK_SUBSECTION, /* A heading within a section. */
    BLOCK_PARAGRAPH,
    BLOCK_VERDICT,  /* A highlighted statement, followed by one cell for each reason. */
    BLOCK_LIST,     /* A list, with one cell for each item. */
    BLOCK_FACTS,    /* Pairs of a name and a value. */
    BLOCK_FIGURES,  /* Pairs of a name and a value, highlighted. */
    BLOCK_TABLE,    /* Rows of `n_columns` cells. The first row has the column titles. */
    BLOCK_HASHES,   /* A table of record numbers and hashes, without titles. */
    BLOCK_TIMELINE, /* Rows of a time, a record number, a title and a detail. */
    BLOCK_BARS,     /* A bar chart: its title, and one cell for each bar. */
    BLOCK_SPANS,    /* A plot of time spans: its title, and one cell for each span. */
    BLOCK_FOOTER,   /* The last block. */
};

struct layout_cell {
    char *text;
    const char *style; /* A CSS class of html_page.c, or NULL. Borrowed. */
    int64_t from, to;  /* The extent of a span. The height of a bar is `to`. */
};

struct layout_block {
    enum block_kind kind;
    int n_columns;
    struct layout_cell *cells;
    size_t n_cells, capacity;
};

/* A zeroed struct is an empty layout. */
struct layout {
    struct layout_block *blocks;
    size_t n_blocks, capacity;
};

/* Fills an empty layout from a JSON document. */
typedef void (*layout_builder)(struct layout *layout, const json_t *document);

void layout_print_text(FILE *out, const struct layout *layout);
void layout_print_html(FILE *out, const struct layout *layout);
void layout_free(struct layout *layout);

/* --- Blocks ------------------------------------------------------------------------------------------------------- */

/* Starts a block without cells. */
void layout_begin(struct layout *layout, enum block_kind kind);
/* Adds a cell to the last block. The result is valid until the next cell is added. */
struct layout_cell *layout_cell(struct layout *layout, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Starts a block and adds its first cell. */
struct layout_cell *layout_add(struct layout *layout, enum block_kind kind, const char *format, ...) LAPSE_PRINTF(3, 4);
/* Adds a name and a value, unless the value is empty. Consecutive facts share one block. */
void layout_fact(struct layout *layout, const char *name, const char *format, ...) LAPSE_PRINTF(3, 4);
/* Adds the footer with the version of this program and the time `created_ms`. `note` follows them. */
void layout_footer(struct layout *layout, int64_t created_ms, const char *note);

/* --- Facts and tables from JSON objects --------------------------------------------------------------------------- */

/* Returns a new string for the member at `path` (see audit_member) of `object`. */
typedef char *(*field_formatter)(const json_t *object, const char *path);

/* A fact or a table column. A list of fields ends with a zeroed field. */
struct layout_field {
    const char *title;
    const char *path;
    field_formatter format;                    /* Formats the member; NULL if the member is a plain string. */
    const char *(*style_of)(const char *text); /* Returns the style of a badge in a table; may be NULL. */
};

char *field_number(const json_t *object, const char *path);
/* The following formatters return an empty string for a missing member. */
char *field_time(const json_t *object, const char *path);
char *field_duration(const json_t *object, const char *path);
char *field_enum(const json_t *object, const char *path);
char *field_list(const json_t *object, const char *path);
/* Returns "yes" or an empty string. */
char *field_flag(const json_t *object, const char *path);
/* Returns a new string, for other formatters. */
char *field_printf(const char *format, ...) LAPSE_PRINTF(1, 2);

void layout_facts(struct layout *layout, const json_t *object, const struct layout_field *fields);
/* Adds a table with a row for each object of the array `rows`. Adds nothing and returns false if there are no rows. */
bool layout_table(struct layout *layout, const json_t *rows, const struct layout_field *columns);
/* Like layout_table, but adds a heading of the given kind first. The heading is also omitted if there are no rows. */
bool layout_titled_table(struct layout *layout, enum block_kind heading, const char *title, const json_t *rows,
                         const struct layout_field *columns);

#endif
