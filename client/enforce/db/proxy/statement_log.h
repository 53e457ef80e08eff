/* Logs which user ran which statement. Each database has one file, with one line of JSON per statement.
 *
 *   {"time":"...","session":"5f0c...","subject":"...","database":"orders","role":"commands_read","backend":4711,
 *    "log_id":"695f0c2e.1267","application":"psql","grant":"01J...","statement":"select $1","us":180,
 *    "result":"SELECT 1","missing":["values"]}
 *
 * The session's final audit record contains a digest of its lines, so that changing or removing them is detectable. The
 * record also counts the statements and values that the lines omit. A failed write terminates the session, because a
 * user who fills the disk must not continue unlogged. No new session is admitted until writes succeed again.
 *
 * Each person has a quota of log bytes that refills over time. Once half of it is used, repetitions of the previous
 * statement are only counted ("again"). Once all of it is used, every statement is only counted ("skipped"). */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_STATEMENT_LOG_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_STATEMENT_LOG_H

#include "client/enforce/db/postgres/pg_trace.h"
#include "client/enforce/db/proxy/config.h"

struct statement_log;

/* Opens `path` for appending, with mode 0640. Fails with UNAVAILABLE. */
lapse_result statement_log_open(const char *path, struct statement_log **log, struct lapse_error *error) LAPSE_MUST_USE;
void statement_log_close(struct statement_log *log); /* accepts NULL */
/* Reopens the path after log rotation has renamed the file. On UNAVAILABLE, the old file stays in use. */
lapse_result statement_log_reopen(struct statement_log *log, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if the log is writable, and retries a write if the last one failed. Otherwise `*problem` has the
 * cause. */
bool statement_log_works(struct statement_log *log, const char **problem);

/* The part of the statement log that one session writes. */
struct statement_lines;
struct statement_author {
    const char *session; /* 16 hexadecimal digits */
    const char *subject, *database, *role;
    const char *requester;   /* Another principal that may be acting as the subject, or NULL. */
    const char *application; /* The client's application_name, or NULL. */
    int backend;             /* The backend's PID. */
    const char *log_id;      /* The session's ID in the server's log, or NULL. */
};
struct statement_lines *statement_lines_new(struct statement_log *log, const struct statement_author *author);
/* Logs a statement. Returns false if the write failed. */
bool statement_lines_write(struct statement_lines *lines, const char *grant,
                           const struct pg_statement *statement) LAPSE_MUST_USE;
/* Writes the session's final record and frees `lines`. The record is "session=5f0c... statements=12 sha256=...",
 * followed by " incomplete: 3 without values" or similar if something is missing. `unseen` is the number of statements
 * that could not be traced. */
void statement_lines_end(struct statement_lines *lines, const char *grant, uint64_t unseen, char *record, size_t size);

#endif
