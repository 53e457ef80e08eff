/* Writes the responses of the agent's HTTP routes, and parses check requests in JSON. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_HTTP_RESPONSE_H
#define LAPSE_CLIENT_AGENT_HTTP_HTTP_RESPONSE_H

#include <jansson.h>
#include <microhttpd.h>

#include "client/agent/http/decide.h"
#include "client/agent/config/config.h"
#include "client/point/point.h"

enum MHD_Result http_respond_text(struct MHD_Connection *connection, unsigned status, const char *text);
/* Sends {"code": "not_found", "message": ...}, as the node's JSON API does. The pairs of `status` and `code` are
 * stable, and docs/reference/agent-protocol.md lists them. `message` need not be valid UTF-8. */
enum MHD_Result http_respond_error(struct MHD_Connection *connection, unsigned status, enum lapse_code code,
                                   const char *message);
/* Sends an error with status 405. `allowed` is the value of the Allow header. */
enum MHD_Result http_respond_wrong_method(struct MHD_Connection *connection, const char *allowed);
/* Sends status 200, 401 or 403 with the X-Lapse- headers. The body of a denial is an HTML page if the client is a
 * browser (denial_page.h), and otherwise plain text. */
enum MHD_Result http_respond_auth(struct MHD_Connection *connection, const struct agent_config *config,
                                  const struct agent_check_request *check, const struct agent_response *response);
/* Sends the result of agent_decide_foreign, as an error if `is_json`, and otherwise as a denial in plain text. */
enum MHD_Result http_respond_refused_caller(struct MHD_Connection *connection, const struct agent_response *response,
                                            bool is_json);
/* Sends status 200 for both permits and denials: {"permit": true, "reason": "ALLOWS", "grant": ...}. */
enum MHD_Result http_respond_json(struct MHD_Connection *connection, const struct agent_response *response);
/* Sends status 200 with a JSON body, and echoes the request's X-Request-ID. */
enum MHD_Result http_respond_evaluated(struct MHD_Connection *connection, const char *body);
/* Returns the object that http_respond_json sends, or NULL if it cannot be created. The caller releases it. */
json_t *http_respond_members(const struct agent_response *response);
enum MHD_Result http_respond_readiness(struct MHD_Connection *connection, struct enforcement_point *point);

/* Parses a check request. It has "subject", "resource" and "action", and optionally:
 * - "certificate" (PEM), or "spiffe_id" and "certificate_sha256" (hex)
 * - "address", "token" and "revision"
 * - "connection" (connection.h), or "program" with the program's name for a connection (programs.h)
 *
 * "subject" may be omitted if a certificate or a token identifies the client. Returns INVALID_ARGUMENT for an invalid
 * or unknown member. */
lapse_result http_check_parse(struct slice json, struct agent_check_request *check,
                              struct lapse_error *error) LAPSE_MUST_USE;

/* Like http_check_parse, for a parsed object, which is not modified. */
lapse_result http_check_from_json(json_t *object, struct agent_check_request *check,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* --- AuthZEN ------------------------------------------------------------------------------------------------------ */

/* Parses an AuthZEN evaluation request. Fails with INVALID_ARGUMENT. */
lapse_result evaluation_parse(struct slice json, struct agent_check_request *check,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Sends an AuthZEN response, with status 200 for both permits and denials. */
enum MHD_Result http_respond_evaluation(struct MHD_Connection *connection, const struct agent_response *response);

#endif
