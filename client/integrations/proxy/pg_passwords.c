/* Tokenizes like PostgreSQL's scanner, as far as quotes and comments require. For example, "password '" in a comment
 * does not start a string. https://www.postgresql.org/docs/current/sql-syntax-lexical.html */
#include "client/integrations/proxy/pg_passwords.h"

#include <ctype.h>
#include <strings.h>

#include "base/check.h"

enum token_kind { TOKEN_END, TOKEN_WORD, TOKEN_STRING, TOKEN_BODY, TOKEN_OTHER };

struct token {
    enum token_kind kind;
    size_t begin, end;             /* The token's range, including its quotes. */
    size_t inner_begin, inner_end; /* For STRING and BODY ($$...$$): the range without the quotes. */
};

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

/* `i` is the position after the opening quote. The end of a truncated statement also terminates the string. */
static void read_string(struct slice text, size_t i, uint8_t quote, bool escapes, struct token *token)
{
    token->inner_begin = i;
    for (; i < text.len; i++) {
        if (escapes && text.data[i] == '\\')
            i++;
        else if (text.data[i] == quote && byte_at(text, i + 1) == quote)
            i++;
        else if (text.data[i] == quote)
            break;
    }
    token->inner_end = i < text.len ? i : text.len;
    token->end = i < text.len ? i + 1 : text.len;
}

/* Reads $$...$$ or $name$...$name$. Returns false if the token is a parameter. */
static bool read_body(struct slice text, struct token *token)
{
    size_t i = token->begin + 1;
    while (is_word_byte(byte_at(text, i)))
        i++;
    if (byte_at(text, i) != '$' || isdigit(byte_at(text, token->begin + 1)))
        return false;
    size_t tag = i + 1 - token->begin;
    token->inner_begin = i + 1;
    const uint8_t *end = memmem(text.data + i + 1, text.len - i - 1, text.data + token->begin, tag);
    token->inner_end = end == NULL ? text.len : (size_t)(end - text.data);
    token->end = end == NULL ? text.len : token->inner_end + tag;
    token->kind = TOKEN_BODY;
    return true;
}

/* Reads a word, or a string with a prefix such as E'...' or U&'...'. */
static void read_word(struct slice text, struct token *token)
{
    size_t i = token->begin;
    uint8_t letter = text.data[i] | 0x20;
    while (is_word_byte(byte_at(text, i)) || byte_at(text, i) == '$')
        i++;
    size_t quote = i + (letter == 'u' && byte_at(text, i) == '&');
    token->kind = TOKEN_WORD;
    token->end = i;
    if (i != token->begin + 1 || byte_at(text, quote) != '\'')
        return;
    token->kind = TOKEN_STRING;
    read_string(text, quote + 1, '\'', letter == 'e', token);
}

static struct token next_token(struct slice text, size_t i)
{
    struct token token = {.kind = TOKEN_OTHER, .begin = skip_blanks(text, i)};
    uint8_t first = byte_at(text, token.begin);
    token.end = token.begin + 1;
    if (token.begin >= text.len) {
        token = (struct token){.kind = TOKEN_END, .begin = text.len, .end = text.len};
    } else if (first == '\'') {
        token.kind = TOKEN_STRING;
        read_string(text, token.begin + 1, '\'', false, &token);
    } else if (first == '"') {
        read_string(text, token.begin + 1, '"', false, &token);
    } else if (is_word_byte(first) && !isdigit(first)) {
        read_word(text, &token);
    } else if (first == '$') {
        (void)read_body(text, &token);
    }
    return token;
}

/* --- Passwords ---------------------------------------------------------------------------------------------------- */

static bool is_word(struct slice text, const struct token *token, const char *const *words)
{
    size_t len = token->end - token->begin;
    for (; token->kind == TOKEN_WORD && *words != NULL; words++)
        if (strlen(*words) == len && strncasecmp(*words, (const char *)text.data + token->begin, len) == 0)
            return true;
    return false;
}

/* The position within a statement. Its first two words determine whether it can set a password. */
enum position { AT_START, AFTER_VERB, IN_ROLE, ELSEWHERE };

static enum position next_position(enum position position, struct slice text, const struct token *token, bool in_body)
{
    /* In a PL/pgSQL body, a statement also starts after these keywords. */
    static const char *const starts[] = {"begin", "then", "else", "loop", NULL};
    static const char *const verbs[] = {"create", "alter", NULL}, *const objects[] = {"role", "user", "group", NULL};
    if ((token->kind == TOKEN_OTHER && text.data[token->begin] == ';') || (in_body && is_word(text, token, starts)))
        return AT_START;
    if (position == AT_START && is_word(text, token, verbs))
        return AFTER_VERB;
    if (position == AFTER_VERB && is_word(text, token, objects))
        return IN_ROLE;
    return position == IN_ROLE ? IN_ROLE : ELSEWHERE;
}

static void append_range(struct buf *out, struct slice text, size_t from, size_t to)
{
    /* pg_passwords.h specifies the required capacity. */
    CHECK(lapse_is_ok(buf_append(out, text.data + from, to - from)));
}

/* Returns true if the server certainly sees the same tokens. The meaning of a backslash depends on settings and
 * context, and in some client encodings a multibyte character can contain an ASCII byte. */
static bool is_plain(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] >= 0x80 || text.data[i] == '\\')
            return false;
    return true;
}

/* Returns false if a redacted string may not be a password. In PL/pgSQL, the keywords that start a statement can also
 * be names. */
static bool redact_passwords(struct slice text, bool in_body, struct buf *out)
{
    static const char *const password[] = {"password", NULL};
    size_t copied = 0;
    bool after_password = false, has_redacted = false, certain = true;
    enum position position = AT_START;
    for (struct token token = next_token(text, 0); token.kind != TOKEN_END; token = next_token(text, token.end)) {
        bool quoted = token.kind == TOKEN_STRING || token.kind == TOKEN_BODY;
        if (quoted && after_password && position == IN_ROLE) {
            append_range(out, text, copied, token.begin);
            CHECK(lapse_is_ok(buf_append(out, "'...'", 5)));
            has_redacted = true;
            copied = token.end;
        } else if (token.kind == TOKEN_BODY && !in_body) {
            append_range(out, text, copied, token.inner_begin);
            certain = redact_passwords(slice_of(text.data + token.inner_begin, token.inner_end - token.inner_begin),
                                       true, out) &&
                      certain;
            copied = token.inner_end;
        }
        after_password = is_word(text, &token, password);
        position = next_position(position, text, &token, in_body);
    }
    if (text.len > 0)
        append_range(out, text, copied, text.len);
    return certain && (!has_redacted || (!in_body && is_plain(text)));
}

bool pg_hide_passwords(struct slice text, struct buf *out)
{
    return redact_passwords(text, false, out);
}
