/* Sends one request to the agent over its local socket, and receives the response. See
 * client/agent/sessions/local_message.h. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PAM_AGENT_CLIENT_H
#define LAPSE_CLIENT_INTEGRATIONS_PAM_AGENT_CLIENT_H

#include <jansson.h>

#include "client/integrations/pam/arguments.h"

/* Blocks for at most `timeout_ms`. The connection is closed after the response, so that no later child inherits it. The
 * caller releases `response`. Returns UNAVAILABLE if the agent is unreachable, does not run as root, or times out.
 * Returns FAILED_PRECONDITION, with the agent's code and message, if the agent responds with an error. */
lapse_result pam_send_request(const struct pam_arguments *arguments, const json_t *request, json_t **response,
                              struct lapse_error *error) LAPSE_MUST_USE;

#endif
