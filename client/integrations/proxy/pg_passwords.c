/* A string can contain SQL or a connection string, so the value of each string is searched in turn. Each value refers
 * to the text that contains it, which maps the range of a password back to the statement. */
#include "client/integrations/proxy/pg_passwords.h"

#include <stdlib.h>

#include "base/check.h"
#include "client/integrations/proxy/limits.h"
#include "client/integrations/proxy/pg_conninfo.h"
#include "client/integrations/proxy/pg_tokens.h"

struct redaction {
    struct slice text;
    struct buf *out;
    size_t copied; /* The text before this position has been appended or omitted. */
    bool has_redacted;
    bool is_uncertain; /* An omitted range may be something other than a password. */
};

/* The statement, or the value of a string within it. */
struct level {
    struct redaction *redaction;
    const struct level *outer; /* NULL for the statement. */
    struct slice text;
    size_t begin;            /* The position of `text` in the outer text, if `positions` is NULL. */
    const size_t *positions; /* See pg_token_decode. */
    unsigned depth;
    bool is_quoted;  /* The text is within single quotes, so a quote in it needs an escape. */
    bool is_certain; /* The server takes the passwords that are found in the text as passwords. */
};

/* The kind of the current statement, which its first two words determine. */
enum statement { AT_START, AFTER_VERB, IN_ROLE, IN_FOREIGN_OBJECT, IN_SUBSCRIPTION, ELSEWHERE };

/* --- Output ------------------------------------------------------------------------------------------------------- */

static size_t find_in_statement(const struct level *level, size_t position)
{
    for (; level->outer != NULL; level = level->outer)
        position = level->positions != NULL ? level->positions[position] : level->begin + position;
    return position;
}

static void copy_until(struct redaction *redaction, size_t end)
{
    if (end > redaction->copied)
        CHECK(
            lapse_is_ok(buf_append(redaction->out, redaction->text.data + redaction->copied, end - redaction->copied)));
}

static void replace_range(const struct level *level, size_t begin, size_t end, const char *replacement)
{
    struct redaction *redaction = level->redaction;
    copy_until(redaction, find_in_statement(level, begin));
    CHECK(lapse_is_ok(buf_append(redaction->out, replacement, strlen(replacement))));
    redaction->copied = find_in_statement(level, end);
    redaction->has_redacted = true;
    redaction->is_uncertain |= !level->is_certain;
}

static void hide_range(void *level, size_t begin, size_t end)
{
    replace_range(level, begin, end, "...");
}

static void hide_string(struct level *level, const struct pg_token *token)
{
    if (level->is_quoted)
        hide_range(level, token->inner_begin, token->inner_end);
    else
        replace_range(level, token->begin, token->end, "'...'");
}

/* --- Statements --------------------------------------------------------------------------------------------------- */

static enum statement advance_statement(enum statement statement, const struct level *level, const struct pg_sql *sql,
                                        const struct pg_token *token)
{
    static const struct {
        const char *word;
        enum statement from, to;
    } steps[] = {{"create", AT_START, AFTER_VERB},
                 {"alter", AT_START, AFTER_VERB},
                 {"role", AFTER_VERB, IN_ROLE},
                 {"user", AFTER_VERB, IN_ROLE},
                 {"group", AFTER_VERB, IN_ROLE},
                 {"server", AFTER_VERB, IN_FOREIGN_OBJECT},
                 {"foreign", AFTER_VERB, IN_FOREIGN_OBJECT},
                 {"subscription", AFTER_VERB, IN_SUBSCRIPTION}};
    /* In PL/pgSQL, a statement also starts after these keywords. */
    static const char *const starts[] = {"begin", "then", "else", "loop"};
    if (token->kind == PG_TOKEN_OTHER && sql->text.data[token->begin] == ';')
        return AT_START;
    if (statement == IN_ROLE || statement == IN_FOREIGN_OBJECT || statement == IN_SUBSCRIPTION)
        return statement;
    for (size_t i = 0; i < ARRAY_LEN(starts) && level->outer != NULL; i++)
        if (pg_token_is_word(sql, token, starts[i]))
            return AT_START;
    for (size_t i = 0; i < ARRAY_LEN(steps); i++)
        if (steps[i].from == statement && pg_token_is_word(sql, token, steps[i].word))
            return steps[i].to;
    return ELSEWHERE;
}

/* The value of a NAME, a STRING or a BODY. */
struct value {
    struct slice text;
    size_t *positions; /* NULL, or an allocation that also holds `text`. The caller frees it. */
};

static struct value read_value(const struct pg_sql *sql, const struct pg_token *token)
{
    const size_t len = token->inner_end - token->inner_begin;
    if (!token->is_encoded)
        return (struct value){slice_of(sql->text.data + token->inner_begin, len), NULL};
    size_t *positions = mem_calloc(len + 1, sizeof *positions + 1);
    uint8_t *bytes = (uint8_t *)(positions + len + 1);
    return (struct value){slice_of(bytes, pg_token_decode(sql, token, bytes, positions)), positions};
}

/* The name of an option can be quoted. */
static bool names_secret(const struct pg_sql *sql, const struct pg_token *token)
{
    if (token->kind == PG_TOKEN_WORD)
        return pg_conninfo_is_secret(slice_of(sql->text.data + token->begin, token->end - token->begin));
    if (token->kind != PG_TOKEN_NAME)
        return false;
    const struct value name = read_value(sql, token);
    const bool is_secret = pg_conninfo_is_secret(name.text);
    free(name.positions);
    return is_secret;
}

static void search_value(struct level *level);

/* NOLINTNEXTLINE(misc-no-recursion): LIMIT_PG_STRING_DEPTH bounds the recursion. */
static void search_string(const struct level *outer, const struct pg_sql *sql, const struct pg_token *token,
                          bool is_connection)
{
    const struct value value = read_value(sql, token);
    search_value(&(struct level){.redaction = outer->redaction,
                                 .outer = outer,
                                 .text = value.text,
                                 .begin = token->inner_begin,
                                 .positions = value.positions,
                                 .depth = outer->depth + 1,
                                 .is_quoted = outer->is_quoted || token->kind == PG_TOKEN_STRING,
                                 .is_certain = outer->is_certain && is_connection});
    free(value.positions);
}

/* NOLINTNEXTLINE(misc-no-recursion): as above. */
static void search_sql(struct level *level)
{
    const struct pg_sql sql = pg_sql_of(level->text);
    struct pg_token previous = {.kind = PG_TOKEN_OTHER};
    enum statement statement = AT_START;
    bool is_uescape = false;
    for (struct pg_token token = pg_token_next(&sql, 0); token.kind != PG_TOKEN_END;
         token = pg_token_next(&sql, token.end)) {
        if (is_uescape || (previous.is_unicode && pg_token_is_word(&sql, &token, "uescape"))) {
            is_uescape = !is_uescape; /* The two tokens of this clause belong to `previous`. */
            continue;
        }
        const bool is_string = token.kind == PG_TOKEN_STRING || token.kind == PG_TOKEN_BODY;
        if (is_string && (statement == IN_ROLE || statement == IN_FOREIGN_OBJECT) && names_secret(&sql, &previous)) {
            hide_string(level, &token);
            /* A foreign table can have expressions, in which the name may be that of a type. */
            level->redaction->is_uncertain |= statement == IN_FOREIGN_OBJECT;
        } else if (is_string && level->depth < LIMIT_PG_STRING_DEPTH) {
            search_string(level, &sql, &token,
                          statement == IN_SUBSCRIPTION && pg_token_is_word(&sql, &previous, "connection"));
        }
        statement = advance_statement(statement, level, &sql, &token);
        previous = token;
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): as above. */
static void search_value(struct level *level)
{
    if (!pg_conninfo_find_passwords(level->text, hide_range, level))
        search_sql(level);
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

static bool finish_redaction(struct redaction *redaction)
{
    copy_until(redaction, redaction->text.len);
    return !redaction->has_redacted || (!redaction->is_uncertain && is_plain(redaction->text));
}

bool pg_hide_passwords(struct slice text, struct buf *out)
{
    struct redaction redaction = {.text = text, .out = out};
    search_sql(&(struct level){.redaction = &redaction, .text = text, .is_certain = true});
    return finish_redaction(&redaction);
}

bool pg_hide_passwords_in_value(struct slice value, struct buf *out)
{
    struct redaction redaction = {.text = value, .out = out};
    const struct level statement = {.redaction = &redaction, .text = value};
    search_value(&(struct level){.redaction = &redaction, .outer = &statement, .text = value, .depth = 1});
    return finish_redaction(&redaction);
}
