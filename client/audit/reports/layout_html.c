/* Renders a layout as a self-contained HTML page. Every string goes through html_text. */
#include <stdlib.h>

#include "base/bytes.h"
#include "client/audit/reports/html_page.h"
#include "client/audit/reports/html_plot.h"
#include "client/audit/reports/layout.h"

/* Prints each cell from `first` on as an element. */
static void print_cells(FILE *out, const struct layout_block *block, size_t first, const char *open, const char *close)
{
    for (size_t i = first; i < block->n_cells; i++)
        html_element(out, open, block->cells[i].text, close);
}

static void print_figures(FILE *out, const struct layout_block *block)
{
    fputs("<div class=\"figures\">\n", out);
    for (size_t i = 0; i < block->n_cells; i += 2) {
        html_element(out, "<div class=\"figure\"><b>", block->cells[i + 1].text, "</b>");
        html_element(out, "<span>", block->cells[i].text, "</span></div>\n");
    }
    fputs("</div>\n", out);
}

static void print_table(FILE *out, const struct layout_block *block)
{
    const size_t n = (size_t)block->n_columns;
    const char **titles = mem_calloc(n, sizeof *titles);
    for (size_t i = 0; i < n; i++)
        titles[i] = block->cells[i].text;
    html_table(out, block->n_columns, titles);
    free(titles);
    for (size_t row = n; row < block->n_cells; row += n) {
        fputs("<tr>", out);
        for (size_t i = row; i < row + n; i++)
            html_cell(out, block->cells[i].text, block->cells[i].style);
        fputs("</tr>\n", out);
    }
    html_table_end(out);
}

static void print_hashes(FILE *out, const struct layout_block *block)
{
    html_table(out, 2, (const char *const[]){"Record", "SHA-256 of the chain up to this record"});
    for (size_t i = 0; i < block->n_cells; i += 2) {
        html_element(out, "<tr><td>", block->cells[i].text, "</td>");
        html_element(out, "<td><code>", block->cells[i + 1].text, "</code></td></tr>\n");
    }
    html_table_end(out);
}

static void print_timeline(FILE *out, const struct layout_block *block)
{
    fputs("<ol class=\"time\">\n", out);
    for (size_t i = 0; i < block->n_cells; i += 4) {
        const struct layout_cell *row = &block->cells[i];
        html_element(out, "<li class=\"", row[0].style, "\">");
        html_element(out, "<span class=\"when\">", row[0].text, "");
        html_element(out, " · record ", row[1].text, "</span>");
        html_element(out, "<br><b>", row[2].text, "</b>");
        html_element(out, *row[3].text == '\0' ? "" : "<br>", row[3].text, "</li>\n");
    }
    fputs("</ol>\n", out);
}

static void print_bars(FILE *out, const struct layout_block *block)
{
    struct plot_bar *bars = mem_calloc(block->n_cells, sizeof *bars);
    for (size_t i = 1; i < block->n_cells; i++)
        bars[i - 1] = (struct plot_bar){block->cells[i].text, block->cells[i].to};
    html_element(out, "<p class=\"note\">", block->cells[0].text, "</p>\n");
    plot_bars(out, block->cells[0].text, bars, block->n_cells - 1);
    free(bars);
}

static void print_spans(FILE *out, const struct layout_block *block)
{
    struct plot_span *spans = mem_calloc(block->n_cells, sizeof *spans);
    for (size_t i = 1; i < block->n_cells; i++) {
        const struct layout_cell *cell = &block->cells[i];
        spans[i - 1] = (struct plot_span){cell->text, cell->from, cell->to, cell->style};
    }
    plot_spans(out, block->cells[0].text, spans, block->n_cells - 1);
    free(spans);
}

static void print_block(FILE *out, const struct layout_block *block)
{
    switch (block->kind) {
    case BLOCK_TITLE:
        html_begin(out, block->cells[0].text);
        print_cells(out, block, 1, "<p class=\"lead\">", "</p>\n");
        break;
    case BLOCK_SECTION:
        print_cells(out, block, 0, "<h2>", "</h2>\n");
        break;
    case BLOCK_SUBSECTION:
        print_cells(out, block, 0, "<h3>", "</h3>\n");
        break;
    case BLOCK_PARAGRAPH:
        html_paragraph(out, block->cells[0].text);
        break;
    case BLOCK_VERDICT:
        html_element(out, "<div class=\"verdict ", block->cells[0].style, "\">");
        html_element(out, "<b>", block->cells[0].text, "</b>\n");
        print_cells(out, block, 1, "<p>", "</p>\n");
        fputs("</div>\n", out);
        break;
    case BLOCK_LIST:
        fputs("<ul>\n", out);
        print_cells(out, block, 0, "<li>", "</li>\n");
        fputs("</ul>\n", out);
        break;
    case BLOCK_FACTS:
        html_facts(out);
        for (size_t i = 0; i < block->n_cells; i += 2)
            html_fact(out, block->cells[i].text, block->cells[i + 1].text);
        html_facts_end(out);
        break;
    case BLOCK_FIGURES:
        print_figures(out, block);
        break;
    case BLOCK_TABLE:
        print_table(out, block);
        break;
    case BLOCK_HASHES:
        print_hashes(out, block);
        break;
    case BLOCK_TIMELINE:
        print_timeline(out, block);
        break;
    case BLOCK_BARS:
        print_bars(out, block);
        break;
    case BLOCK_SPANS:
        print_spans(out, block);
        break;
    case BLOCK_FOOTER:
        html_end(out, block->cells[0].text);
        break;
    }
}

void layout_print_html(FILE *out, const struct layout *layout)
{
    for (size_t i = 0; i < layout->n_blocks; i++)
        print_block(out, &layout->blocks[i]);
}
