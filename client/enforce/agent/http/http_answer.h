/* Answers of the agent's HTTP ends, and the question in JSON that one of them takes. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_HTTP_HTTP_ANSWER_H
#define LAPSE_CLIENT_ENFORCE_AGENT_HTTP_HTTP_ANSWER_H

#include <jansson.h>
#include <microhttpd.h>

#include "client/enforce/agent/http/decide.h"
#include "client/enforce/agent/config/config.h"

enum MHD_Result http_answer_text(struct MHD_Connection *connection, unsigned status, const char *text);
/* Sends status 405. `allowed` is the value of the Allow header. */
enum MHD_Result http_answer_wrong_method(struct MHD_Connection *connection, const char *allowed);
/* Server-sent events: `reader` writes them until it says MHD_CONTENT_READER_END_OF_STREAM; `release` gets `arg` in any
 * case. */
enum MHD_Result http_answer_events(struct MHD_Connection *connection, MHD_ContentReaderCallback reader, void *arg,
                                   MHD_ContentReaderFreeCallback release);
/* 200, 401 or 403 with the X-Lapse- headers. */
enum MHD_Result http_answer_auth(struct MHD_Connection *connection, const struct agent_answer *answer);
/* 200 for permits and denials: {"permit": true, "reason": "ALLOWS", "grant": ...}. */
enum MHD_Result http_answer_json(struct MHD_Connection *connection, const struct agent_answer *answer);
/* 200 with a body in JSON, and the X-Request-ID that was brought along. */
enum MHD_Result http_answer_evaluated(struct MHD_Connection *connection, const char *body);
/* That object; NULL when it can't be made. To be released. */
json_t *http_answer_members(const struct agent_answer *answer);
enum MHD_Result http_answer_readiness(struct MHD_Connection *connection, struct lapse_guard *guard);

/* {"subject", "resource", "action", and optionally "certificate" (PEM) or "spiffe_id" and "certificate_sha256" (hex),
 * "address", "token", "revision", "connection" (connection.h), or "program" and its name for one (programs.h)}. A
 * certificate and a token say who it is: then "subject" may be left out.
 * INVALID_ARGUMENT with what is wrong; unknown members are refused. */
lapse_result http_question_parse(struct slice json, struct agent_question *question,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* The same from an object, which is not changed. */
lapse_result http_question_take(json_t *object, struct agent_question *question,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* ---- AuthZEN */

/* INVALID_ARGUMENT with what is wrong. */
lapse_result evaluation_parse(struct slice json, struct agent_question *question,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* 200, permitted or not. */
enum MHD_Result evaluation_answer(struct MHD_Connection *connection, const struct agent_answer *answer);

#endif
