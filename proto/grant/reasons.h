/* What people are told in place of a code: one table for the command line, psql, PAM, terminals, web pages and agents.
 *
 * A code is why a check says no ("OTHER_ACTION"), why a session was ended ("STALE"), how a call failed
 * ("UNAVAILABLE"), or what evidence lacks ("NOT_ENDED"). Programs get the code alone. Pure; any thread. */
#ifndef LAPSE_PROTO_GRANT_REASONS_H
#define LAPSE_PROTO_GRANT_REASONS_H

#include <stdbool.h>

#define REASON_MESSAGE_SIZE 1024

/* What the suggested command is about. What is NULL or "" stays a placeholder in it: RESOURCE. */
struct reason_case {
    const char *resource, *action, *grant;
    const char *subject; /* only if it may be somebody else than who reads it */
    const char *request_id;
};

/* What the code means, as a clause without a full stop: "the grant is for other actions". Static. For a code of a newer
 * version it is `code` itself. */
const char *reason_text(const char *code);
/* If a session ended because of its enforcement point, returns a predicate that completes "the proxy ...". The session's grant
 * may still be active then. Returns NULL for all other codes. */
const char *reason_point_failure(const char *code);

/* Writes what to do now, as sentences. A command stands at the end, quoted for a shell, without a full stop; "" for a
 * code that is unknown or needs nothing. Returns false if that is so, or if a placeholder was left. */
bool reason_advice(const char *code, const struct reason_case *about, char out[REASON_MESSAGE_SIZE]);

/* Writes both on one line: "the grant has run out (PAST_DEADLINE). Ask again: lapse request ...". Returns `out`. */
const char *reason_explain(const char *code, const struct reason_case *about, char out[REASON_MESSAGE_SIZE]);

#endif
