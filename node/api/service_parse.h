/* Helpers with which the services convert generated messages into core calls. Each function fails with INVALID_ARGUMENT
 * or OUT_OF_RANGE, and a message that names the field. */
#ifndef LAPSE_NODE_API_SERVICE_PARSE_H
#define LAPSE_NODE_API_SERVICE_PARSE_H

#include "base/check.h"
#include "node/calls/call.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/grants.pb.h"

/* Sets the command's principal, request key and grant id (unless `grant_id` is NULL), and canonicalizes its names. Then
 * validates the command and encodes it into the call. An empty request_id gets a random key, so the caller cannot retry
 * the call safely, but this node can still retry the command. */
lapse_result parse_command(struct core_call *call, struct command *command, const char *request_id,
                           const char *grant_id, struct lapse_error *error) LAPSE_MUST_USE;
/* Gets the bytes of a message nested in a well-formed message. Rejects a field that occurs twice, which cannot
 * happen after proto_normalize. */
lapse_result parse_nested(struct slice bytes, uint32_t number, const char *name, struct slice *value,
                          struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_grant_id(const char *text, struct grant_id *id, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the request key that identifies a principal's retries of a command. A `text` that starts with a control
 * character cannot collide with a caller's own request_id. */
struct request_key parse_request_key(const char *principal, const char *text);
/* Converts patterns to the store's format: sorted, without duplicates, and separated by single spaces. The call owns
 * the result. */
lapse_result parse_scope(struct core_call *call, const char patterns[][LIMIT_RESOURCE + 1], uint32_t n,
                         struct slice *scope, struct lapse_error *error) LAPSE_MUST_USE;
#define PAGE_TOKEN_ADVICE "invalid page_token: pass the unmodified next_page_token of the previous page"
lapse_result parse_page_token(const char *token, uint64_t *cursor, struct lapse_error *error) LAPSE_MUST_USE;
/* Parses the cursor at the start of a page token that has a second part, and advances `*token` to that part. */
lapse_result parse_page_cursor(const char **token, uint64_t *cursor, struct lapse_error *error) LAPSE_MUST_USE;
/* Parses a page size, where 0 means 100. Returns OUT_OF_RANGE above LIMIT_PAGE. */
lapse_result parse_page_size(uint32_t requested_size, uint32_t *page, struct lapse_error *error) LAPSE_MUST_USE;
/* Converts a filter, with its names in canonical form. The call owns the strings of `parsed`. */
lapse_result parse_filter(struct core_call *call, const lapse_v1_Filter *message, struct store_filter *parsed,
                          struct lapse_error *error) LAPSE_MUST_USE;

/* --- Revocations -------------------------------------------------------------------------------------------------- */
/* The caller must have set the call's `timeout_ms` and `open_ended`. */
lapse_result parse_revoke(struct core_call *call, const lapse_v1_EndRequest *message,
                          struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_bulk_revoke(struct core_call *call, const lapse_v1_BulkRevokeRequest *message,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* The fields of a request that select the level that a change waits for, and the maximum wait. */
struct wait_fields {
    bool is_present;
    uint32_t level; /* lapse.v1.WaitLevel */
    uint32_t ms;
};
#define WAIT_FIELDS(message)                                                                                           \
    ((struct wait_fields){(message)->which_optional_wait != 0, (uint32_t)(message)->wait, (message)->wait_ms})

/* Sets the call's wait. A request without `wait` waits for ENFORCED. */
lapse_result parse_wait(struct core_call *call, struct wait_fields wait, struct lapse_error *error) LAPSE_MUST_USE;
/* Rejects a wait, for a method that shares its request's type with a revocation. */
lapse_result parse_no_wait(struct wait_fields wait, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns how long a call waits for a barrier. `timeout_ms` is the call's total timeout, and `open_ended` means that
 * its caller set no deadline. `requested_ms` is the requested wait, or 0 for the maximum. The wait ends shortly before
 * the call's deadline, so that the caller learns which points are still missing. */
int64_t revoke_wait_ms(int64_t timeout_ms, bool open_ended, uint32_t requested_ms);

#endif
