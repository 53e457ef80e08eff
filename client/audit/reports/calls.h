/* Calls to servers, as reports tell them: sessions whose record has a verdict
 * (docs/design/ai-agents.md#stopping-a-call). A `session` is a lapse.v1.Session as JSON
 * (client/audit/auditor/audit_event.h). */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_CALLS_H
#define LAPSE_CLIENT_AUDIT_REPORTS_CALLS_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

/* "ended" or "asked to stop"; "": it isn't a call, or has no end yet. Static. */
const char *tool_call_outcome(const json_t *session);
/* How that is known: "its result has arrived", ... Borrowed. */
const char *call_detail(const json_t *session);
bool call_may_go_on(const json_t *session);

/* Begins zeroed. */
struct call_sum {
    size_t ended, asked;
    const char *advisory; /* why the first caller that could get past its gateway could; borrowed. NULL: none could */
};
/* Ignores sessions that are not calls. */
void call_sum_add(struct call_sum *sum, const json_t *session);
/* "198 calls have ended, 2 were asked to stop and may go on" */
#define CALL_SUM_SIZE 128
const char *call_sum_text(const struct call_sum *sum, char text[CALL_SUM_SIZE]);

#endif
