#include "client/lib/text/output_table.h"

#include <stdarg.h>
#include <stdlib.h>
#include <utf8proc.h>

#include "base/bytes.h"
#include "base/check.h"

/* A table may have hundreds of thousands of rows, so all cells share one buffer, and the column widths are updated as
 * cells are added. */
struct output_table {
    int n_columns;
    int *widths; /* The width of each column. */
    FILE *stream;
    char *text; /* The content of `stream`: the cells, each terminated by NUL. */
    size_t text_size;
    size_t *cells; /* The offset of each cell, starting with the titles. */
    size_t n_cells, capacity;
};

static void cell_begin(struct output_table *table)
{
    ARRAY_GROW(table->cells, table->n_cells, table->capacity);
    table->cells[table->n_cells++] = table->text_size;
}

/* Returns the number of terminal columns that an escaped cell occupies. */
static int width_of(const char *text)
{
    int width = 0;
    for (const utf8proc_uint8_t *at = (const utf8proc_uint8_t *)text; *at != '\0';) {
        utf8proc_int32_t code;
        const utf8proc_ssize_t len = utf8proc_iterate(at, -1, &code);
        CHECK(len > 0); /* Escaped text is valid UTF-8. */
        width += utf8proc_charwidth(code);
        at += len;
    }
    return width;
}

static void cell_end(struct output_table *table)
{
    size_t last = table->n_cells - 1;
    int *widest = &table->widths[last % (size_t)table->n_columns];
    fputc('\0', table->stream);
    CHECK(fflush(table->stream) == 0);
    int width = width_of(table->text + table->cells[last]);
    *widest = width > *widest ? width : *widest;
}

static void cell_add(struct output_table *table, const char *raw)
{
    cell_begin(table);
    output_text(table->stream, *raw == '\0' ? "-" : raw);
    cell_end(table);
}

struct output_table *output_table_new(int n_columns, const char *const *titles)
{
    struct output_table *table = mem_calloc(1, sizeof *table);
    table->n_columns = n_columns;
    table->widths = mem_calloc((size_t)n_columns, sizeof *table->widths);
    table->stream = open_memstream(&table->text, &table->text_size);
    CHECK(table->stream != NULL);
    for (int i = 0; i < n_columns; i++)
        cell_add(table, titles[i]);
    return table;
}

void output_table_cell(struct output_table *table, const char *format, ...)
{
    char *text;
    va_list args;
    va_start(args, format);
    CHECK(vasprintf(&text, format, args) >= 0);
    va_end(args);
    cell_add(table, text);
    free(text);
}

void output_table_strings(struct output_table *table, ...)
{
    va_list strings;
    va_start(strings, table);
    for (const char *text; (text = va_arg(strings, const char *)) != NULL;)
        cell_add(table, text);
    va_end(strings);
}

void output_table_words(struct output_table *table, const char *const *words, size_t n, const char *none)
{
    if (n == 0) {
        cell_add(table, none);
        return;
    }
    cell_begin(table);
    for (size_t i = 0; i < n; i++) {
        fputs(i == 0 ? "" : ",", table->stream);
        output_text(table->stream, words[i]);
    }
    cell_end(table);
}

bool output_table_print(const struct output_table *table, FILE *out, const char *none)
{
    bool has_rows = table->n_cells > (size_t)table->n_columns;
    if (has_rows) {
        for (size_t i = 0; i < table->n_cells; i++) {
            int column = (int)(i % (size_t)table->n_columns);
            const char *text = table->text + table->cells[i];
            fputs(text, out);
            if (column == table->n_columns - 1)
                fputc('\n', out);
            else
                fprintf(out, "%*s", table->widths[column] - width_of(text) + 2, "");
        }
    } else
        fprintf(out, "%s\n", none);
    return has_rows;
}

void output_table_free(struct output_table *table)
{
    fclose(table->stream);
    free(table->text);
    free(table->cells);
    free(table->widths);
    free(table);
}
