/* Renders a layout for a terminal. Every string goes through output_text, directly or in an output_table. */
#include <ctype.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/minmax.h"
#include "client/audit/reports/layout.h"
#include "client/lib/text/output_table.h"

static void print_line(FILE *out, const char *before, const char *text)
{
    output_escaped(out, "%s%s\n", before, text);
}

/* Prints each cell from `first` on as an indented line. */
static void print_items(FILE *out, const struct layout_block *block, size_t first)
{
    for (size_t i = first; i < block->n_cells; i++)
        print_line(out, "  ", block->cells[i].text);
}

static void print_facts(FILE *out, const struct layout_block *block)
{
    int64_t width = 0;
    for (size_t i = 0; i < block->n_cells; i += 2)
        width = max_i64(width, (int64_t)strlen(block->cells[i].text));
    for (size_t i = 0; i < block->n_cells; i += 2) {
        fputs("  ", out);
        output_text(out, block->cells[i].text);
        fprintf(out, "%*s", (int)(width - (int64_t)strlen(block->cells[i].text)), "");
        print_line(out, "  ", block->cells[i + 1].text);
    }
}

static void print_table(FILE *out, const struct layout_block *block)
{
    char **titles = mem_calloc((size_t)block->n_columns, sizeof *titles);
    for (int i = 0; i < block->n_columns; i++) {
        titles[i] = mem_strdup(block->cells[i].text);
        for (char *at = titles[i]; *at != '\0'; at++)
            *at = (char)toupper((unsigned char)*at);
    }
    struct output_table *table = output_table_new(block->n_columns, (const char *const *)titles);
    for (size_t i = (size_t)block->n_columns; i < block->n_cells; i++)
        output_table_strings(table, block->cells[i].text, NULL);
    output_table_print(table, out, "");
    output_table_free(table);
    for (int i = 0; i < block->n_columns; i++)
        free(titles[i]);
    free(titles);
}

static void print_timeline(FILE *out, const struct layout_block *block)
{
    for (size_t i = 0; i < block->n_cells; i += 4) {
        const struct layout_cell *row = &block->cells[i];
        fputs("  ", out);
        output_text(out, row[0].text);
        fprintf(out, "  %*s", (int)max_i64(0, 8 - (int64_t)strlen(row[1].text)), "");
        output_text(out, row[1].text);
        fputs("  ", out);
        output_text(out, row[2].text);
        print_line(out, *row[3].text == '\0' ? "" : ": ", row[3].text);
    }
}

static void print_block(FILE *out, const struct layout_block *block)
{
    switch (block->kind) {
    case BLOCK_TITLE:
        print_line(out, "", block->cells[0].text);
        print_items(out, block, 1);
        break;
    case BLOCK_SECTION:
        output_escaped(out, "\n== %s\n", block->cells[0].text);
        break;
    case BLOCK_SUBSECTION:
        output_escaped(out, "\n-- %s\n", block->cells[0].text);
        break;
    case BLOCK_PARAGRAPH:
        print_line(out, "", block->cells[0].text);
        break;
    case BLOCK_VERDICT:
    case BLOCK_FOOTER:
        output_escaped(out, "\n%s\n", block->cells[0].text);
        print_items(out, block, 1);
        break;
    case BLOCK_LIST:
        print_items(out, block, 0);
        break;
    case BLOCK_FIGURES:
        fputc('\n', out);
        print_facts(out, block);
        break;
    case BLOCK_FACTS:
        print_facts(out, block);
        break;
    case BLOCK_TABLE:
        print_table(out, block);
        break;
    case BLOCK_TIMELINE:
        print_timeline(out, block);
        break;
    case BLOCK_HASHES:
    case BLOCK_BARS:
    case BLOCK_SPANS:
        break;
    }
}

void layout_print_text(FILE *out, const struct layout *layout)
{
    for (size_t i = 0; i < layout->n_blocks; i++)
        print_block(out, &layout->blocks[i]);
}
