/* Escapes untrusted text for HTML. Has no state. */
#ifndef LAPSE_BASE_HTML_H
#define LAPSE_BASE_HTML_H

#include <stdio.h>

/* Writes `text` as the content of an element or of a quoted attribute. Hidden characters appear as code points
 * (base/text.h), a newline becomes a line break, and a tab becomes a space. */
void html_text(FILE *out, const char *text);

#endif
