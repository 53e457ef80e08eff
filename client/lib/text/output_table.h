/* Aligned tables for terminals, with external text escaped. */
#ifndef LAPSE_CLIENT_LIB_TEXT_OUTPUT_TABLE_H
#define LAPSE_CLIENT_LIB_TEXT_OUTPUT_TABLE_H

#include <stdio.h>

#include "base/escaped_output.h"

/* A table is filled cell by cell, row by row, and printed with aligned columns. */
struct output_table;
struct output_table *output_table_new(int n_columns, const char *const *titles);
void output_table_cell(struct output_table *table, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Adds a cell for each string. The list is terminated by NULL. */
void output_table_strings(struct output_table *table, ...) __attribute__((sentinel));
/* Adds one cell with the comma-separated `words`, for example "read,connect", or with `none` if there are no words. */
void output_table_words(struct output_table *table, const char *const *words, size_t n, const char *none);
/* Prints the table. If it has no rows, prints `none` instead and returns false. */
bool output_table_print(const struct output_table *table, FILE *out, const char *none);
void output_table_free(struct output_table *table);

#endif
