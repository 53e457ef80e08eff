/* Compares the statements logged by `lapse proxy` with the audit log, where the end of each session has the number
 * of its lines and their digest: "session=5f0c... statements=12 sha256=...".
 *
 *   audit_statements_read (each file, the oldest first) --> audit_statements_hold (each record) --> audit_statements_end
 *
 * Not thread-safe. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_STATEMENTS_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_STATEMENTS_H

#include <jansson.h>

#include "client/rpc.h"

struct audit_statements;

struct audit_statements_verdict {
    uint64_t sessions, lines; /* verified lines */
    uint64_t open; /* sessions without an end in the log: still open, or the proxy died; their lines are not covered */
    uint64_t elsewhere; /* sessions whose lines are not in these files */
};

struct audit_statements *audit_statements_new(void);
void audit_statements_free(struct audit_statements *statements); /* accepts NULL */
/* Returns NOT_FOUND when the file can't be read. */
lapse_result audit_statements_read(struct audit_statements *statements, const char *file,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* An audit_record_cb. */
void audit_statements_hold(void *statements, const struct lapse_audit_record *record, const json_t *event);
/* Returns DATA_LOSS for the first session with changed, removed or added lines. */
lapse_result audit_statements_end(const struct audit_statements *statements, struct audit_statements_verdict *verdict,
                                  struct lapse_error *error) LAPSE_MUST_USE;

#endif
