#include "client/audit/reports/html_page.h"

#include <string.h>

/* A cell without spaces, such as a name, ID or time, stays on one line up to this length. */
#define WORD_BYTES 40

/* The colours and sizes are those of client/integrations/console/pages/style.css. */
static const char style[] =
    ":root{--page:#fbfbfc;--card:#fff;--ink:#16181d;--soft:#5c6370;--line:#e4e6ea;--edge:#c9cdd4;--accent:#3f51c8;"
    "--pale:#c3caf5;--good:#1b7a43;--bad:#c4291c;--open:#8a5a00}"
    "@media screen and (prefers-color-scheme:dark){:root{color-scheme:dark;--page:#0f1013;--card:#17181d;"
    "--ink:#ebecef;--soft:#9ba1ad;--line:#26282f;--edge:#3c4049;--accent:#95a3ff;--pale:#343c78;--good:#5fcf8d;"
    "--bad:#ff8379;--open:#e8b44c}}"
    "*{box-sizing:border-box}"
    "body{font:14px/1.5 system-ui,'Segoe UI',Roboto,'Noto Sans','Liberation Sans',sans-serif;color:var(--ink);"
    "background:var(--page);max-width:70rem;margin:0 auto;padding:2rem 1.5rem;overflow-wrap:break-word}"
    "h1,h2,h3,b{font-weight:600}h1{font-size:22px;line-height:28px;letter-spacing:-.015em;margin:0 0 .2rem}"
    "h1::before{content:'Lapse';display:block;font-size:13px;letter-spacing:0;color:var(--accent)}"
    "h2{font-size:17px;margin:2.25rem 0 .6rem}h3{font-size:14px;margin:1.2rem 0 .3rem}"
    ".lead{color:var(--soft);margin:0 0 1rem}"
    "code{font:.9em/1.4 ui-monospace,Menlo,Consolas,'Liberation Mono',monospace;overflow-wrap:anywhere}"
    "dl{display:grid;grid-template-columns:15rem minmax(0,1fr);gap:.25rem 1rem;margin:.4rem 0}"
    "dt{color:var(--soft)}dd{margin:0}"
    ".table,.figure,.verdict,.message{border:1px solid var(--line);border-radius:10px;background:var(--card)}"
    ".table{margin:.6rem 0;overflow-x:auto}table{border-collapse:collapse;width:100%;font-size:13px}"
    "th,td{text-align:left;vertical-align:top;padding:.5rem .7rem}td{border-top:1px solid var(--line)}"
    "th{font-size:12px;font-weight:500;color:var(--soft)}td.word{white-space:nowrap}"
    "td.text{min-width:14rem;overflow-wrap:anywhere}"
    ".badge{display:inline-block;border:1px solid;border-radius:10px;padding:0 .5rem;font-weight:500;"
    "font-size:12px;white-space:nowrap}"
    ".good{color:var(--good)}.bad{color:var(--bad)}.open{color:var(--open)}.plain{color:var(--soft)}"
    ".verdict{border-color:currentcolor;padding:.7rem 1rem;margin:1rem 0}.verdict b{font-size:15px}"
    ".verdict p{margin:.2rem 0 0;color:var(--ink)}"
    "ol.time{list-style:none;margin:.5rem 0;padding:0 0 0 1rem;border-left:3px solid var(--line)}"
    "ol.time li{position:relative;margin:0 0 .8rem;padding-left:.9rem;break-inside:avoid}"
    "ol.time li::before{content:'';position:absolute;left:-1.47rem;top:.35rem;width:.75rem;height:.75rem;"
    "border-radius:50%;background:var(--fill,var(--page));border:3px solid var(--fill,var(--ring,var(--soft)))}"
    "li.request,li.decision{--ring:var(--accent)}li.access{--fill:var(--accent)}li.end{--fill:var(--bad)}"
    "li.enforcement{--fill:var(--soft)}li.review,li.lock{--fill:var(--open)}"
    ".when{color:var(--soft);font-size:13px;font-variant-numeric:tabular-nums}.note{color:var(--soft)}"
    ".plot{overflow-x:auto}svg{width:100%;min-width:40rem;max-width:900px;height:auto}"
    "svg text{font-size:12px;fill:var(--ink)}svg line{stroke:var(--edge)}rect{fill:var(--accent)}"
    "rect.wait{fill:none;stroke:var(--soft);stroke-dasharray:4 3}rect.open{fill:var(--pale);stroke:var(--accent)}"
    "rect.end{fill:var(--bad)}"
    "footer{margin-top:2.5rem;border-top:1px solid var(--line);padding-top:.6rem;color:var(--soft);font-size:13px}"
    ".figures{display:grid;grid-template-columns:repeat(auto-fit,minmax(8rem,1fr));gap:.75rem;margin:1rem 0}"
    ".figure{padding:.7rem .9rem}.figure b{display:block;font-size:22px}.figure span{color:var(--soft);font-size:13px}"
    "body:has(.message){max-width:32rem;padding-top:25vh}.message{margin-top:1rem;padding:1rem 1.25rem}"
    "body:has(.message) footer{margin:0;border:0}"
    "@media screen and (max-width:40rem){body{padding:1rem}dl{display:block}dt{margin-top:.5rem}}"
    "@page{size:A4;margin:16mm 14mm}"
    "@media print{body{padding:0;max-width:none;background:none;font-size:10.5pt}h2,h3{break-after:avoid}"
    ".table{overflow:visible}table{font-size:8pt}th,td{padding:.25rem .3rem}svg,td.text{min-width:0}"
    "td.word{white-space:normal;overflow-wrap:anywhere}tr,.verdict,.figure{break-inside:avoid}"
    "*{-webkit-print-color-adjust:exact;print-color-adjust:exact}}";

const char *html_style(void)
{
    return style;
}

void html_element(FILE *out, const char *open, const char *text, const char *close)
{
    fputs(open, out);
    html_text(out, text);
    fputs(close, out);
}

void html_begin(FILE *out, const char *title)
{
    fputs("<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n"
          "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
          "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src "
          "'unsafe-inline'\">\n<title>",
          out);
    html_text(out, title);
    fprintf(out, "</title>\n<style>%s</style>\n</head>\n<body>\n<main>\n", style);
    html_element(out, "<h1>", title, "</h1>\n");
}

void html_end(FILE *out, const char *footer)
{
    html_element(out, "</main>\n<footer>", footer, "</footer>\n</body>\n</html>\n");
}

/* --- Page elements ------------------------------------------------------------------------------------------------ */

void html_paragraph(FILE *out, const char *text)
{
    html_element(out, "<p>", text, "</p>\n");
}

void html_facts(FILE *out)
{
    fputs("<dl>\n", out);
}

void html_fact(FILE *out, const char *name, const char *value)
{
    if (*value == '\0')
        return;
    html_element(out, "<dt>", name, "</dt>");
    html_element(out, "<dd>", value, "</dd>\n");
}

void html_facts_end(FILE *out)
{
    fputs("</dl>\n", out);
}

void html_table(FILE *out, int n, const char *const *titles)
{
    fputs("<div class=\"table\" tabindex=\"0\"><table>\n<thead><tr>", out);
    for (int i = 0; i < n; i++)
        html_element(out, "<th>", titles[i], "</th>");
    fputs("</tr>\n</thead>\n<tbody>\n", out);
}

void html_cell(FILE *out, const char *text, const char *badge)
{
    const bool is_long = strlen(text) > WORD_BYTES;
    fputs(is_long ? "<td class=\"text\">" : strchr(text, ' ') == NULL ? "<td class=\"word\">" : "<td>", out);
    if (badge != NULL)
        fprintf(out, "<span class=\"badge %s\">", badge);
    html_text(out, text);
    fputs(badge != NULL ? "</span></td>" : "</td>", out);
}

void html_cells(FILE *out, int n, const char *const *cells)
{
    fputs("<tr>", out);
    for (int i = 0; i < n; i++)
        html_cell(out, cells[i] == NULL ? "" : cells[i], NULL);
    fputs("</tr>\n", out);
}

void html_table_end(FILE *out)
{
    fputs("</tbody>\n</table></div>\n", out);
}
