/* Compares the statements that `lapse proxy` has logged with the audit log. The final record of each session contains
 * the number of its lines and their digest: "session=5f0c... statements=12 sha256=...".
 *
 *   audit_statements_read (each file, oldest first) --> audit_statements_compare (each record) --> audit_statements_end
 *
 * The functions are not thread-safe. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_STATEMENTS_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_STATEMENTS_H

#include <jansson.h>

#include "client/rpc.h"

struct audit_statements;

/* Maximum number of unverifiable sessions that a verdict names. */
#define AUDIT_STATEMENTS_NAMED 100
/* Size of the ID that the proxy gives a session, with its NUL. */
#define AUDIT_STATEMENT_SESSION_SIZE 17

struct audit_statements_verdict {
    uint64_t sessions, lines; /* The numbers of verified sessions and lines. */
    /* Number of sessions that cannot be verified, because they have no final record: they are still open, or the proxy
     * died. */
    uint64_t open;
    char open_ids[AUDIT_STATEMENTS_NAMED][AUDIT_STATEMENT_SESSION_SIZE]; /* The IDs of the first of them. */
    /* Number of sessions in the audit log whose lines are not in the statement files that were read. */
    uint64_t elsewhere;
};

/* Returns whether a session's description is one of the PostgreSQL proxy, and if so writes the ID under which the
 * statement log has its lines. */
bool audit_statements_read_id(const char *description, char id[AUDIT_STATEMENT_SESSION_SIZE]);

struct audit_statements *audit_statements_new(void);
void audit_statements_free(struct audit_statements *statements); /* Accepts NULL. */
/* Reads the rotated files of a statement log (base/rotated_file.h), and then `file` itself. Skips files that it has
 * already read. Returns NOT_FOUND if a file or the directory cannot be read. */
lapse_result audit_statements_read(struct audit_statements *statements, const char *file,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Compares one audit record with the statements. It is an audit_record_cb. */
void audit_statements_compare(void *statements, const struct lapse_audit_record *record, const json_t *event);
/* Fills `verdict`, or returns DATA_LOSS for the first session with changed, removed or added lines. */
lapse_result audit_statements_end(const struct audit_statements *statements, struct audit_statements_verdict *verdict,
                                  struct lapse_error *error) LAPSE_MUST_USE;

#endif
