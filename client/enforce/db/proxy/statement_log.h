/* Who ran what: a file for each database, one line of JSON for each statement.
 *
 *   {"time":"...","session":"5f0c...","subject":"...","database":"orders","role":"orders_read","backend":4711,
 *    "application":"psql","grant":"01J...","statement":"select $1","us":180,"result":"SELECT 1","missing":["values"]}
 *
 * The digest of a session's own lines goes into its end in the audit log, so that nobody can change or remove them
 * unseen; and with it how much isn't in them. A failed write ends the session: a user who fills the disk must not go on
 * unseen. Nobody is let in meanwhile.
 *
 * Each person has a share of the file that grows with time. Once a person has used half of it, repeats of the same
 * statement are only counted ("again", of the line before). Once all of it is used, every statement is only counted
 * ("skipped"). */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_STATEMENT_LOG_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_STATEMENT_LOG_H

#include "client/enforce/db/postgres/pg_trace.h"
#include "client/enforce/db/proxy/config.h"

struct statement_log;

/* Appends to `path`, mode 0640. UNAVAILABLE. */
lapse_result statement_log_open(const char *path, struct statement_log **log, struct lapse_error *error) LAPSE_MUST_USE;
void statement_log_close(struct statement_log *log); /* accepts NULL */
/* Logs are rotated by renaming them: opens `path` anew. UNAVAILABLE: the old file stays in use. */
lapse_result statement_log_reopen(struct statement_log *log, struct lapse_error *error) LAPSE_MUST_USE;
/* False: the last line could not be written, and `*trouble` says why. Tries again. */
bool statement_log_works(struct statement_log *log, const char **trouble);

/* One session's lines. */
struct statement_lines;
struct statement_author {
    const char *session; /* 16 hexadecimal digits */
    const char *subject, *database, *role;
    const char *requester;   /* who may be at work in the subject's name; NULL: nobody */
    const char *application; /* what the client calls itself; NULL: nothing */
    int backend;             /* the server's process */
};
struct statement_lines *statement_lines_new(struct statement_log *log, const struct statement_author *author);
/* False: it could not be written. */
bool statement_lines_write(struct statement_lines *lines, const char *grant,
                           const struct pg_statement *statement) LAPSE_MUST_USE;
/* For the end's record: "session=5f0c... statements=12 sha256=...", and " incomplete: 3 without values" behind it when
 * something is missing. Frees. `unseen`: statements that nobody could follow. */
void statement_lines_end(struct statement_lines *lines, const char *grant, uint64_t unseen, char *record, size_t size);

#endif
