#include "client/agent/http/plain_json.h"

/* Each string in `out` is shorter than its quoted input, so the output fits. */
struct reader {
    const uint8_t *at, *end;
    char *out;
};

static bool is_plain(uint8_t byte)
{
    return byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\';
}

bool plain_json_is_string(const char *text)
{
    while (is_plain((uint8_t)*text))
        text++;
    return *text == '\0';
}

static void skip_spaces(struct reader *reader)
{
    while (reader->at < reader->end && (*reader->at == ' ' || *reader->at == '\n'))
        reader->at++;
}

/* Consumes the next token if it is `symbol`. */
static bool accept_symbol(struct reader *reader, char symbol)
{
    skip_spaces(reader);
    if (reader->at == reader->end || *reader->at != (uint8_t)symbol)
        return false;
    reader->at++;
    return true;
}

static bool read_string(struct reader *reader)
{
    if (!accept_symbol(reader, '"'))
        return false;
    const uint8_t *const start = reader->at, *at = start;
    while (at < reader->end && is_plain(*at))
        at++;
    if (at == reader->end || *at != '"')
        return false;
    const size_t len = (size_t)(at - start);
    memcpy(reader->out, start, len);
    reader->out[len] = '\0';
    reader->out += len + 1;
    reader->at = at + 1;
    return true;
}

static bool read_member(struct reader *reader, struct plain_member *member)
{
    *member = (struct plain_member){.key = reader->out};
    if (!read_string(reader) || !accept_symbol(reader, ':'))
        return false;
    member->value = reader->out;
    member->is_array = accept_symbol(reader, '[');
    if (member->is_array && accept_symbol(reader, ']'))
        return true;
    do {
        if (!read_string(reader))
            return false;
        member->n_strings++;
    } while (member->is_array && accept_symbol(reader, ','));
    return !member->is_array || accept_symbol(reader, ']');
}

const struct plain_member *plain_json_get(const struct plain_json *object, const char *key)
{
    for (uint32_t i = 0; i < object->n_members; i++)
        if (strcmp(object->members[i].key, key) == 0)
            return &object->members[i];
    return NULL;
}

bool plain_json_parse(struct slice json, struct plain_json *object)
{
    if (json.len == 0 || json.len > sizeof object->strings)
        return false;
    struct reader reader = {json.data, json.data + json.len, object->strings};
    object->n_members = 0;
    if (!accept_symbol(&reader, '{'))
        return false;
    do {
        struct plain_member member;
        if (object->n_members == PLAIN_JSON_MEMBERS || !read_member(&reader, &member) ||
            plain_json_get(object, member.key) != NULL)
            return false;
        object->members[object->n_members++] = member;
    } while (accept_symbol(&reader, ','));
    if (!accept_symbol(&reader, '}'))
        return false;
    skip_spaces(&reader);
    return reader.at == reader.end;
}
