/* POST /access/v1/evaluation on a node (AuthZEN; proto/api/authzen.h): what Grants.Check answers, for programs that
 * speak AuthZEN.
 *
 *   body read --> core_ask(CORE_EVALUATE), connection suspended
 *             --a quorum--> answered on the core loop --> connection resumed, answer sent
 *
 * Callers are not authenticated, and anybody may ask about anybody. So it is off unless the configuration enables it,
 * and then served on loopback only, and not to web pages. */
#ifndef LAPSE_NODE_HTTP_EVALUATION_H
#define LAPSE_NODE_HTTP_EVALUATION_H

#include <microhttpd.h>

#include "node/core/core.h"

struct http_evaluator;

/* `hosts`: names by which programs may call, besides those of loopback (local_http.h); copied. */
struct http_evaluator *http_evaluator_new(struct core *core, const char *hosts);
/* Any thread, before the core is closed: sends no more questions to the core; those already sent are still answered. */
void http_evaluator_close(struct http_evaluator *evaluator);
/* Call it when all questions are answered and the server is stopped. Accepts NULL. */
void http_evaluator_free(struct http_evaluator *evaluator);

/* A part of a request to AUTHZEN_PATH, as libmicrohttpd hands it over; `*state` is NULL at first. */
enum MHD_Result http_evaluate(struct http_evaluator *evaluator, struct MHD_Connection *connection, const char *method,
                              const char *upload, size_t *upload_size, void **state);
/* The request is over; accepts NULL. */
void http_evaluation_end(void *state);

#endif
