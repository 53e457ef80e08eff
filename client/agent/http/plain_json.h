/* Parses the simplest JSON objects without allocating memory. Each request of a program has such a body, for which
 * jansson needs a fifth of the agent's CPU time. The caller passes every other body to jansson.
 *
 * A *plain* string has only printable ASCII characters, and no escape sequence. In a plain object, the keys are
 * distinct plain strings, and each value is a plain string or an array of plain strings. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_PLAIN_JSON_H
#define LAPSE_CLIENT_AGENT_HTTP_PLAIN_JSON_H

#include "base/bytes.h"
#include "client/agent/limits.h"

#define PLAIN_JSON_MEMBERS 12

struct plain_member {
    const char *key;
    const char *value; /* The string, or the first of the array's consecutive NUL-terminated strings. */
    uint32_t n_strings;
    bool is_array;
};

struct plain_json {
    struct plain_member members[PLAIN_JSON_MEMBERS];
    uint32_t n_members;
    char strings[LIMIT_AGENT_BODY]; /* The members point into this array. */
};

/* Fills `object`. Returns false, and leaves `object` undefined, unless `json` is a plain object of at most
 * LIMIT_AGENT_BODY bytes with 1 to PLAIN_JSON_MEMBERS members. Any thread may call the functions of this file. */
bool plain_json_parse(struct slice json, struct plain_json *object) LAPSE_MUST_USE;
/* Returns the member with this key, or NULL. */
const struct plain_member *plain_json_get(const struct plain_json *object, const char *key);
/* Returns true if JSON represents `text` without an escape sequence, and in ASCII. */
bool plain_json_is_string(const char *text);

#endif
