/* Describes tool calls in reports. A tool call is a session whose record has an outcome
 * (client/integrations/mcp/README.md#stopping-a-call). Each `session` is a lapse.v1.Session as JSON
 * (client/audit/auditor/audit_event.h). */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_CALLS_H
#define LAPSE_CLIENT_AUDIT_REPORTS_CALLS_H

#include <jansson.h>
#include <stdbool.h>

/* Returns the static string "ended" or "cancellation requested", or "" if the session is not a tool call or is still
 * open. */
const char *tool_call_outcome(const json_t *session);
/* Returns the evidence for the outcome, such as "the server returned a result". The string is borrowed. */
const char *call_detail(const json_t *session);
bool call_may_be_running(const json_t *session);

/* Counts of tool calls. Initialize it with zeros. */
struct call_sum {
    size_t ended, cancel_requested;
    const char *advisory; /* The first recorded way to bypass the gateway, or NULL; borrowed. */
};
/* Counts a session if it is a tool call. */
void call_sum_add(struct call_sum *sum, const json_t *session);
/* call_sum_text writes the numbers of finished tool calls and of those that may still be running. */
#define CALL_SUM_SIZE 128
const char *call_sum_text(const struct call_sum *sum, char text[CALL_SUM_SIZE]);

#endif
