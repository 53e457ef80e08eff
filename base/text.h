/* Detects and escapes characters that could mislead the reader of untrusted text.
 *
 * A control character moves the cursor, a bidirectional character reverses a sentence, and an invisible character makes
 * two different words appear identical. Such *hidden* characters are therefore displayed as code points (<U+202E>) in
 * terminals, web pages and logs. They do not count toward the length of a required field, and names cannot contain
 * them. proto/grant/identifiers.h defines the rules for each field. */
#ifndef LAPSE_BASE_TEXT_H
#define LAPSE_BASE_TEXT_H

#include "base/bytes.h"

/* Returns true for a control, bidirectional or invisible character. */
bool text_is_hidden(uint32_t code);
/* Returns true for Unicode white space, including newlines. */
bool text_is_space(uint32_t code);

/* Returns the number of leading bytes that are printable ASCII. */
size_t text_plain_length(struct slice text);

bool text_has_hidden(struct slice text);
bool text_has_space(struct slice text);
/* Returns true if `text` could be mistaken for another name, because a word mixes Latin letters with similar letters of
 * another script or contains stylized letters. Separate words may use different scripts. */
bool text_imitates(struct slice text);
/* Returns true if `text` is empty or contains only white space and hidden characters. */
bool text_is_blank(struct slice text);
/* Returns the number of visible characters. Each run of white space between two words counts as one character. */
uint32_t text_length(struct slice text);

/* Decodes each %XX (RFC 3986) into `out` and copies all other bytes. `out` must hold text.len bytes. */
struct slice text_unescape(struct slice text, uint8_t *out);

#define TEXT_ESCAPED_SIZE 12
/* Consumes the first character of `text`, which must not be empty, and writes its display form: the character itself,
 * <U+202E> for a hidden character, or <0xFF> for a byte that is not valid UTF-8. Returns the code point, or UINT32_MAX
 * for such a byte. */
uint32_t text_escape_next(struct slice *text, char escaped[TEXT_ESCAPED_SIZE]);
/* Writes the display form of `text` as one line and a NUL, and returns `out`. A newline appears as \n, and a tab as \t.
 * Omits the characters that do not fit in `size` bytes, which must be at least 1. */
char *text_escape(struct slice text, char *out, size_t size);
/* Appends compact JSON, with \uXXXX for each hidden character. Returns RESOURCE_EXHAUSTED if `out` is full. */
lapse_result text_escape_json(struct slice json, struct buf *out) LAPSE_MUST_USE;

#endif
