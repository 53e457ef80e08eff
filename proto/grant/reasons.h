/* Human-readable explanations of reason codes. The command line, psql, PAM, terminals, web pages and AI agents share
 * one table.
 *
 * A code identifies why a check denied access ("OTHER_ACTION"), why a session was terminated ("STALE"), how a call
 * failed ("UNAVAILABLE"), or what evidence is missing ("NOT_ENDED"). Programs receive only the code. The functions have
 * no state and are thread-safe. */
#ifndef LAPSE_PROTO_GRANT_REASONS_H
#define LAPSE_PROTO_GRANT_REASONS_H

#include <stdbool.h>

#define REASON_MESSAGE_SIZE 1024
/* The reason of a lapse.v1.Refusal that counts denials whose details were discarded, because a table was full. */
#define REASON_OVERFLOW "OVERFLOW"
/* The reasons of a lapse.v1.Refusal that is no denial, but a period in which an observing agent has missed checks, or
 * has not received its first check yet. */
#define REASON_CHECKS_LOST "CHECKS_LOST"
#define REASON_NO_CHECKS "NO_CHECKS"

/* The values for the suggested command. A member that is NULL or "" leaves a placeholder such as RESOURCE in the
 * command. */
struct reason_case {
    const char *resource, *action, *grant;
    const char *subject; /* Set only if the subject may differ from the reader. */
    const char *request_id;
};

/* Returns the meaning of a code as a static clause without a final period, such as "the grant is for other actions".
 * Returns `code` itself for an unknown code, such as one from a newer release. */
const char *reason_text(const char *code);
/* If a session ended because of a failure of its enforcement point, returns the rest of a sentence that starts with
 * "the proxy". The session's grant may still be active then. Returns NULL for all other codes. */
const char *reason_point_failure(const char *code);

/* Writes the next step as sentences. A suggested command comes last, quoted for a shell and without a final period.
 * Writes "" for a code that is unknown or needs no action. Returns false if it wrote "", or if the command still
 * contains a placeholder. */
bool reason_advice(const char *code, const struct reason_case *details, char out[REASON_MESSAGE_SIZE]);

/* Writes the meaning, the code and the advice on one line, and returns `out`. For example: "the grant has expired
 * (PAST_DEADLINE). Request access again: lapse request ...". */
const char *reason_explain(const char *code, const struct reason_case *details, char out[REASON_MESSAGE_SIZE]);

#endif
