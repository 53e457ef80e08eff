#include "client/integrations/proxy/pg_tokens.h"

#include <ctype.h>
#include <strings.h>

#define NOT_ASCII 0x80u

static uint8_t byte_at(struct slice text, size_t i)
{
    return i < text.len ? text.data[i] : '\0';
}

static bool is_word_byte(uint8_t byte)
{
    return isalnum(byte) || byte == '_' || byte >= 0x80;
}

/* --- Tokens ------------------------------------------------------------------------------------------------------- */

static size_t skip_comment(struct slice text, size_t i)
{
    unsigned depth = 0;
    if (byte_at(text, i) == '-') {
        while (i < text.len && text.data[i] != '\n' && text.data[i] != '\r')
            i++;
        return i;
    }
    do {
        bool opens = byte_at(text, i) == '/' && byte_at(text, i + 1) == '*',
             closes = byte_at(text, i) == '*' && byte_at(text, i + 1) == '/';
        depth += opens;
        depth -= closes;
        i += opens || closes ? 2 : 1;
    } while (depth > 0 && i < text.len);
    return i < text.len ? i : text.len;
}

static size_t skip_blanks(struct slice text, size_t i)
{
    while (i < text.len) {
        bool comment = (text.data[i] == '-' && byte_at(text, i + 1) == '-') ||
                       (text.data[i] == '/' && byte_at(text, i + 1) == '*');
        if (comment)
            i = skip_comment(text, i);
        else if (isspace(text.data[i]))
            i++;
        else
            break;
    }
    return i;
}

/* Returns the position after the quote with which a string continues on a later line, or 0 if it does not. `i` is the
 * position after its closing quote. */
static size_t find_continuation(struct slice text, size_t i)
{
    bool has_newline = false;
    while (isspace(byte_at(text, i)) || (byte_at(text, i) == '-' && byte_at(text, i + 1) == '-')) {
        has_newline |= text.data[i] == '\n' || text.data[i] == '\r';
        i = text.data[i] == '-' ? skip_comment(text, i) : i + 1;
    }
    return has_newline && byte_at(text, i) == '\'' ? i + 1 : 0;
}

/* Reads a NAME or a STRING whose opening quote is at `i`. */
static void read_quoted(struct slice text, size_t i, bool has_escapes, struct pg_token *token)
{
    const uint8_t quote = text.data[i++];
    token->kind = quote == '"' ? PG_TOKEN_NAME : PG_TOKEN_STRING;
    token->escape = has_escapes ? '\\' : 0;
    token->inner_begin = i;
    while (i < text.len) {
        size_t next = i + 2;
        if (text.data[i] != quote && !(has_escapes && text.data[i] == '\\')) {
            i++;
            continue;
        }
        if (text.data[i] == quote && byte_at(text, i + 1) != quote)
            next = quote == '"' ? 0 : find_continuation(text, i + 1);
        if (next == 0)
            break;
        token->is_encoded = true;
        i = next;
    }
    token->inner_end = i < text.len ? i : text.len;
    token->end = i < text.len ? i + 1 : text.len;
}

/* Reads U&'...' or U&"...". The UESCAPE clause that may follow is not part of the token. */
static void read_unicode(struct slice text, struct pg_token *token)
{
    static const char keyword[] = "uescape";
    read_quoted(text, token->begin + 2, false, token);
    token->is_unicode = token->is_encoded = true;
    token->escape = '\\';
    size_t i = skip_blanks(text, token->end);
    if (text.len - i < sizeof keyword || strncasecmp((const char *)text.data + i, keyword, sizeof keyword - 1) != 0)
        return;
    i = skip_blanks(text, i + sizeof keyword - 1);
    i += tolower(byte_at(text, i)) == 'e';
    if (byte_at(text, i) == '\'' && byte_at(text, i + 2) == '\'')
        token->escape = text.data[i + 1];
}

/* Reads $$...$$ or $name$...$name$. Does not change the token if it is a parameter. */
static void read_body(struct slice text, struct pg_token *token)
{
    size_t i = token->begin + 1;
    while (is_word_byte(byte_at(text, i)))
        i++;
    if (byte_at(text, i) != '$' || isdigit(byte_at(text, token->begin + 1)))
        return;
    size_t tag = i + 1 - token->begin;
    token->inner_begin = i + 1;
    const uint8_t *end = memmem(text.data + i + 1, text.len - i - 1, text.data + token->begin, tag);
    token->inner_end = end == NULL ? text.len : (size_t)(end - text.data);
    token->end = end == NULL ? text.len : token->inner_end + tag;
    token->kind = PG_TOKEN_BODY;
}

/* Reads a word, or a quoted token with a prefix such as E'...' or U&'...'. */
static void read_word(const struct pg_sql *sql, struct pg_token *token)
{
    const struct slice text = sql->text;
    const int letter = tolower(text.data[token->begin]);
    const uint8_t second = byte_at(text, token->begin + 1), third = byte_at(text, token->begin + 2);
    if (letter == 'u' && second == '&' && (third == '\'' || third == '"')) {
        read_unicode(text, token);
    } else if (second == '\'') {
        read_quoted(text, token->begin + 1, letter == 'e' || sql->has_backslash_escapes, token);
    } else {
        while (is_word_byte(byte_at(text, token->end)) || byte_at(text, token->end) == '$')
            token->end++;
        token->kind = PG_TOKEN_WORD;
    }
}

struct pg_token pg_token_next(const struct pg_sql *sql, size_t position)
{
    const struct slice text = sql->text;
    struct pg_token token = {.kind = PG_TOKEN_OTHER, .begin = skip_blanks(text, position)};
    const uint8_t first = byte_at(text, token.begin);
    token.end = token.begin + 1;
    if (token.begin >= text.len)
        token = (struct pg_token){.kind = PG_TOKEN_END, .begin = text.len, .end = text.len};
    else if (first == '\'' || first == '"')
        read_quoted(text, token.begin, first == '\'' && sql->has_backslash_escapes, &token);
    else if (is_word_byte(first) && !isdigit(first))
        read_word(sql, &token);
    else if (first == '$')
        read_body(text, &token);
    return token;
}

bool pg_token_is_word(const struct pg_sql *sql, const struct pg_token *token, const char *word)
{
    const size_t len = token->end - token->begin;
    return token->kind == PG_TOKEN_WORD && strlen(word) == len &&
           strncasecmp(word, (const char *)sql->text.data + token->begin, len) == 0;
}

/* Returns false if a string is not closed, or a backslash is outside of all strings. */
static bool has_valid_strings(const struct pg_sql *sql)
{
    for (struct pg_token token = pg_token_next(sql, 0); token.kind != PG_TOKEN_END;
         token = pg_token_next(sql, token.end))
        if (token.kind == PG_TOKEN_STRING ? token.inner_end == token.end
                                          : token.kind == PG_TOKEN_OTHER && sql->text.data[token.begin] == '\\')
            return false;
    return true;
}

struct pg_sql pg_sql_of(struct slice text)
{
    const struct pg_sql standard = {text, false}, escaped = {text, true};
    const bool is_ambiguous = text.len > 0 && memmem(text.data, text.len, "\\'", 2) != NULL;
    return is_ambiguous && !has_valid_strings(&standard) && has_valid_strings(&escaped) ? escaped : standard;
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

/* Reads up to `max_digits` digits at `*i`, and advances it. */
static uint8_t read_code(struct slice text, size_t *i, uint32_t base, unsigned max_digits)
{
    uint32_t code = 0;
    for (; max_digits > 0 && isxdigit(byte_at(text, *i)); max_digits--, ++*i) {
        const uint8_t byte = text.data[*i];
        const uint32_t digit = isdigit(byte) ? (uint32_t)(byte - '0') : (uint32_t)(tolower(byte) - 'a' + 10);
        if (digit >= base)
            break;
        code = code * base + digit;
    }
    return (uint8_t)(code < NOT_ASCII ? code : NOT_ASCII);
}

/* Reads the rest of an escape sequence at `*i`, and advances it. */
static uint8_t read_escape(struct slice text, const struct pg_token *token, size_t *i)
{
    static const char letters[] = "bfnrtv", controls[] = "\b\f\n\r\t\v";
    const uint8_t first = byte_at(text, *i);
    if (token->is_unicode && first != token->escape) {
        *i += first == '+';
        return read_code(text, i, 16, first == '+' ? 6 : 4);
    }
    if (!token->is_unicode && first >= '0' && first <= '7')
        return read_code(text, i, 8, 3);
    ++*i;
    if (token->is_unicode)
        return first;
    if ((first == 'x' || first == 'u' || first == 'U') && isxdigit(byte_at(text, *i)))
        return read_code(text, i, 16, first == 'x' ? 2 : first == 'u' ? 4 : 8);
    const char *letter = memchr(letters, first, sizeof letters - 1);
    return letter == NULL ? first : (uint8_t)controls[letter - letters];
}

size_t pg_token_decode(const struct pg_sql *sql, const struct pg_token *token, uint8_t *value, size_t *positions)
{
    const struct slice text = slice_of(sql->text.data, token->inner_end);
    const uint8_t quote = text.data[token->inner_begin - 1];
    size_t n = 0;
    for (size_t i = token->inner_begin; i < text.len;) {
        const uint8_t byte = text.data[i];
        const size_t continuation = byte == '\'' && quote == '\'' ? find_continuation(text, i + 1) : 0;
        if (continuation != 0) {
            i = continuation;
            continue;
        }
        positions[n] = i;
        i += byte == quote ? 2 : 1;
        value[n++] = byte != quote && byte != 0 && byte == token->escape ? read_escape(text, token, &i) : byte;
    }
    positions[n] = token->inner_end;
    return n;
}
