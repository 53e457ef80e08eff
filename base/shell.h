/* Writes values into the commands that Lapse suggests or generates. The results are valid in POSIX shells, zsh and
 * fish. tests/repository/check_output.py finds commands whose values are not quoted. All functions are thread-safe. */
#ifndef LAPSE_BASE_SHELL_H
#define LAPSE_BASE_SHELL_H

#include "base/bytes.h"

/* Size of a buffer that can hold any value of `len` bytes as a word, with its NUL. */
#define SHELL_QUOTED_SIZE(len) (4 * (len) + 3)
/* Size of the longest word in a suggested command, with its NUL. */
#define SHELL_WORD_SIZE 1024

/* Writes `value` as one word, which is quoted only if necessary, and a NUL. Returns false and writes "" if the word
 * does not fit in `size` bytes, which must be at least 1. */
bool shell_quote(struct slice value, char *out, size_t size);

/* Like shell_quote, for a command in a message. Returns `out`, or `placeholder` if the reader could not paste the word:
 * the value is empty or too long, resembles an option, or has a character that the message would change. */
const char *shell_suggest(struct slice value, const char *placeholder, char *out, size_t size);

/* Return the result of shell_suggest for a string or a slice. It is valid until the end of the enclosing block.
 *
 *     lapse_fail(error, code, "...; see `lapse lifecycle show %s`", SHELL_WORD(name, "HOLD")); */
#define SHELL_WORD(text, placeholder) SHELL_SLICE(slice_str(text), placeholder)
#define SHELL_SLICE(value, placeholder) shell_suggest(value, placeholder, (char[SHELL_WORD_SIZE]){0}, SHELL_WORD_SIZE)

#endif
