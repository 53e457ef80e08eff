/* Tokenizes SQL like PostgreSQL's scanner, as far as quotes and comments require. A quote in a comment thus does
 * not start a string. https://www.postgresql.org/docs/current/sql-syntax-lexical.html
 *
 * The functions accept any bytes, keep no state and are thread-safe. All positions are byte offsets into the text. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_TOKENS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_TOKENS_H

#include "base/bytes.h"

struct pg_sql {
    struct slice text;
    bool has_backslash_escapes; /* standard_conforming_strings is off. */
};

enum pg_token_kind {
    PG_TOKEN_END,
    PG_TOKEN_WORD,
    PG_TOKEN_NAME,   /* "..." or U&"..." */
    PG_TOKEN_STRING, /* '...' with any prefix, and with its continuations on later lines */
    PG_TOKEN_BODY,   /* $$...$$ or $name$...$name$ */
    PG_TOKEN_OTHER,  /* Any other single byte. */
};

struct pg_token {
    enum pg_token_kind kind;
    size_t begin, end;             /* The token's range, including its quotes. */
    size_t inner_begin, inner_end; /* The range without the quotes. The end of the text also closes a quote. */
    uint8_t escape;                /* The byte that starts an escape sequence, or 0. */
    bool is_unicode;               /* The escape sequences are those of U&. */
    bool is_encoded;               /* The value differs from the inner range, and requires pg_token_decode. */
};

/* Returns how to read `text`. It assumes standard_conforming_strings, unless the text is valid only without it. */
struct pg_sql pg_sql_of(struct slice text);
/* Returns the first token at or after `position`. */
struct pg_token pg_token_next(const struct pg_sql *sql, size_t position);
/* Writes the value of a NAME or a STRING to `value`, and returns its length. An escape sequence for a character outside
 * ASCII yields one byte above 0x7f. `positions` receives the position of each byte in the text, followed by
 * `inner_end`. Both arrays need one element more than the inner range has bytes. */
size_t pg_token_decode(const struct pg_sql *sql, const struct pg_token *token, uint8_t *value, size_t *positions);
/* Returns true if the token is `word`, in any case and without quotes. */
bool pg_token_is_word(const struct pg_sql *sql, const struct pg_token *token, const char *word);

#endif
