/* Text and aligned tables for terminals, with external text escaped. */
#ifndef LAPSE_CLIENT_LIB_TEXT_OUTPUT_TABLE_H
#define LAPSE_CLIENT_LIB_TEXT_OUTPUT_TABLE_H

#include <stdio.h>

#include "base/result.h"

/* Prints `text` on one line, with control characters and bidirectional overrides as <U+202E> (base/text.h). For all
 * text from outside. */
void output_text(FILE *out, const char *text);

/* A table is filled cell by cell, row by row, and printed with aligned columns. */
struct output_table;
struct output_table *output_table_new(int n_columns, const char *const *titles);
void output_table_cell(struct output_table *table, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Adds a cell for each text; NULL ends them. */
void output_table_texts(struct output_table *table, ...) __attribute__((sentinel));
/* Adds one cell with all words: "read,connect"; `none` without words. */
void output_table_words(struct output_table *table, const char *const *words, size_t n, const char *none);
/* Prints the table. Without rows prints `none`, and returns false. */
bool output_table_print(const struct output_table *table, FILE *out, const char *none);
void output_table_free(struct output_table *table);

#endif
