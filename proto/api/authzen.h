/* Parses the request and renders the response of POST /access/v1/evaluation in the OpenID Authorization API 1.0
 * (AuthZEN). Has no state and performs no I/O.
 *
 *    {"subject":  {"type": "user", "id": "dev1@example.com"},       the subject user:dev1@example.com
 *     "resource": {"type": "database", "id": "db/prod/orders"},     the path; its type is ignored
 *     "action":   {"name": "read"},
 *     "context":  {"spiffe_id": ..., "certificate_sha256": ..., "address": ..., "token": ...}}    all optional
 *    --> {"decision": true, "context": {"reason": "ALLOWS", "grant": ..., "subject": ..., ...}}
 *
 * A subject's ID is used unchanged if it starts with "spiffe://", or with its type and a colon. Otherwise the type and
 * a colon are prepended. For the type "token", the ID is a bearer token, whose grant determines the subject. Unknown
 * members are ignored, as the specification requires. */
#ifndef LAPSE_PROTO_API_AUTHZEN_H
#define LAPSE_PROTO_API_AUTHZEN_H

#include "base/bytes.h"
#include "base/limits.h"
#include "proto/grant/token.h"

#define AUTHZEN_PATH "/access/v1/evaluation"

/* A parsed request, which owns its strings. A string is empty if the request omitted it. */
struct authzen_request {
    char subject[LIMIT_SUBJECT + 1]; /* Empty only if the request has a bearer token. */
    char resource[LIMIT_PATH + 1];
    char action[LIMIT_ACTION + 1];
    char spiffe_id[LIMIT_PRINCIPAL + 1];
    uint8_t certificate_sha256[32];
    bool has_certificate;
    char address[46]; /* An IP address. */
    uint8_t token_sha256[TOKEN_HASH_BYTES];
    bool has_token;
};

/* Parses a request. Returns INVALID_ARGUMENT with a message that never includes a token. It does not validate the
 * subject, resource and action, because an invalid value results in a denial instead of an error. */
lapse_result authzen_parse(struct slice json, struct authzen_request *request,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* A response to render. Strings are NUL-terminated, and are omitted if they are empty or NULL. */
struct authzen_response {
    bool decision;
    const char *reason, *detail, *grant, *subject;
    uint64_t revision;
    int64_t valid_for_ms; /* Omitted for a denial. */
};
/* Returns the body of the response, which the caller must free. Members that are not valid UTF-8 are omitted. */
char *authzen_render(const struct authzen_response *response);

/* Returns true if a Content-Type header is application/json. `content_type` is NULL if the header is absent. */
bool authzen_is_json(const char *content_type);
/* Returns true if an X-Request-ID may be echoed in a response. It must be printable and have at most 128 characters. */
bool authzen_may_echo(const char *request_id);

#endif
