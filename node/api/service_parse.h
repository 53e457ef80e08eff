/* Converts the generated messages of a call into what the core understands; shared by the services. Each function fails
 * with INVALID_ARGUMENT (or OUT_OF_RANGE) and a message that names the field. */
#ifndef LAPSE_NODE_API_SERVICE_PARSE_H
#define LAPSE_NODE_API_SERVICE_PARSE_H

#include "base/check.h"
#include "node/core/core_call.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/grants.pb.h"

/* Decodes into a struct of its own, which the caller frees: messages are too large for a stack. Declares both
 * `message_` and `result`. */
#define DECODE(type_, message_, bytes_, error_)                                                                        \
    type_ *message_ = mem_calloc(1, sizeof *(message_));                                                               \
    lapse_result result = proto_decode_zeroed(type_##_fields, (bytes_), (message_), (error_))

/* Completes the command (principal, request key, grant id unless `grant_id` is NULL), puts all names in it into
 * canonical form, validates it and encodes it into the call. An empty request_id gets a random key: such a call can't
 * be repeated by its caller, but this node can still retry it. */
lapse_result parse_command(struct core_call *call, struct command *command, const char *request_id,
                           const char *grant_id, struct lapse_error *error) LAPSE_MUST_USE;
/* Gets the bytes of a message nested in a well-formed message. Refuses one that occurs twice: protobuf would merge the
 * two, but nobody can check what such a caller means, and no encoder writes that. */
lapse_result parse_nested(struct slice bytes, uint32_t number, const char *name, struct slice *value,
                          struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_grant_id(const char *text, struct grant_id *id, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the key under which a principal may repeat a command with this text. A text that begins with a control
 * character can't be a caller's own request_id. */
struct request_key parse_request_key(const char *principal, const char *text);
/* Patterns as the store wants them: sorted, each once, one space between each. Kept in the call. */
lapse_result parse_scope(struct core_call *call, const char patterns[][LIMIT_RESOURCE + 1], uint32_t n,
                         struct slice *scope, struct lapse_error *error) LAPSE_MUST_USE;
#define PAGE_TOKEN_ADVICE "page_token: pass next_page_token of the page before, unchanged"
lapse_result parse_page_token(const char *token, uint64_t *cursor, struct lapse_error *error) LAPSE_MUST_USE;
/* OUT_OF_RANGE beyond LIMIT_PAGE; 0 means 100. */
lapse_result parse_page_size(uint32_t asked, uint32_t *page, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_filter(struct core_call *call, const lapse_v1_Filter *message,
                          struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_query(struct core_call *call, lapse_v1_CheckRequest *message,
                         struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_preview(struct core_call *call, lapse_v1_PreviewRequest *message,
                           struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_explain(struct core_call *call, lapse_v1_ExplainRequest *message,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* --- what the calls that revoke share --- */
/* `call->timeout_ms` and `call->open_ended` are set. */
lapse_result parse_revoke(struct core_call *call, const lapse_v1_EndRequest *message,
                          struct lapse_error *error) LAPSE_MUST_USE;
lapse_result parse_bulk_revoke(struct core_call *call, const lapse_v1_BulkRevokeRequest *message,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* What a change waits for (a lapse.v1.WaitLevel), and for how long. */
lapse_result parse_wait(struct core_call *call, uint32_t wait, uint32_t wait_ms,
                        struct lapse_error *error) LAPSE_MUST_USE;

/* Returns how long a call waits for a barrier. The call has `timeout_ms` in all (`open_ended`: because its caller set
 * no deadline) and asks for `asked_ms` (0: as long as it may). The wait ends a little before the call's own deadline,
 * so that the caller learns which points are still missing. */
int64_t revoke_wait_ms(int64_t timeout_ms, bool open_ended, uint32_t asked_ms);

#endif
