/* Prints strings for a terminal or the journal. Their hidden characters are escaped (base/text.h), so that a string
 * that a user has chosen can neither control the terminal nor forge a line. tests/repository/check_output.py rejects
 * other ways to print a string. Any thread may call these functions. Write errors are left in the stream. */
#ifndef LAPSE_BASE_ESCAPED_OUTPUT_H
#define LAPSE_BASE_ESCAPED_OUTPUT_H

#include <stdio.h>

#include "base/result.h"

/* Like fprintf, but escapes the arguments. The newlines and other control characters of `format` are not escaped. */
void output_escaped(FILE *out, const char *format, ...) LAPSE_PRINTF(2, 3);

/* Prints `text`, escaped, without a newline. */
void output_text(FILE *out, const char *text);

#endif
