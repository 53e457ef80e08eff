/* Logs which user ran which statement. Each database has one file, with one line of JSON per statement.
 *
 *   {"time":"...","session":"5f0c...","subject":"...","database":"orders","role":"commands_read","backend":4711,
 *    "log_id":"695f0c2e.1267","application":"psql","grant":"01J...","statement":"select $1","us":180,
 *    "result":"SELECT 1","missing":["values"]}
 *
 * The session's final audit record contains a digest of its lines, so that changing or removing them is detectable. The
 * record also counts the statements and values that the lines omit.
 *
 * A statement must be admitted before it is sent to the server (statement_space.h). Its line is written when it
 * completes (statement_file.h), and the line's estimated size counts as used space until then.
 *
 * Lines also use up their user's credit. When half of it is used, a line no longer repeats the long text of a prepared
 * statement or the values of a portal, but refers to the session's line that contains them. Without credit, the user's
 * next messages must wait.
 *
 * All functions run on the proxy's loop, except for statement_logs_write_metrics. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STATEMENT_LOG_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STATEMENT_LOG_H

#include "base/exposition.h"
#include "client/integrations/proxy/pg_trace.h"
#include "client/integrations/proxy/config.h"

#define STATEMENT_REFUSAL_SIZE 200
#define STATEMENT_REFUSAL_HINT "Ask the proxy's operator to check the disk of the statement log, and then retry."

struct statement_refusal {
    const char *sqlstate;
    char reason[STATEMENT_REFUSAL_SIZE]; /* A clause that follows "because". */
};

/* The logs of all databases of a proxy, and one of these logs. */
struct statement_logs;
struct statement_log;

/* Opens the logs that `config` names. Fails with UNAVAILABLE. */
lapse_result statement_logs_open(const struct proxy_config *config, struct statement_logs **logs,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* End all sessions' lines first. Accepts NULL. */
void statement_logs_close(struct statement_logs *logs);
/* Returns the log of the database with index `i`, or NULL if that database has no log. */
struct statement_log *statement_logs_get(struct statement_logs *logs, uint32_t i);
/* Applies the limits of `config`, and reopens the files that another program has renamed. Logs failures. */
void statement_logs_reload(struct statement_logs *logs, const struct proxy_config *config);
/* Measures the free space, retries failed writes and updates the metrics. Call it several times per second. */
void statement_logs_tick(struct statement_logs *logs);
/* Any thread may call this function. */
void statement_logs_write_metrics(const struct statement_logs *logs, struct exposition *page);

/* Returns true if the principal `user` may start a session now. Otherwise fills `refusal`. */
bool statement_log_admit(struct statement_log *log, const char *user, struct statement_refusal *refusal) LAPSE_MUST_USE;
/* Returns true if the log admits at least those users who have written nothing recently. Otherwise fills `refusal`. */
bool statement_log_is_available(struct statement_log *log, struct statement_refusal *refusal) LAPSE_MUST_USE;
/* Returns true if the file accepts lines, regardless of the floor. */
bool statement_log_is_writable(struct statement_log *log);

/* The part of the statement log that one session writes. */
struct statement_lines;
struct statement_author {
    const char *session; /* 16 hexadecimal digits */
    const char *subject, *database, *role;
    const char *requester;   /* Another principal that may be acting as the subject, or NULL. */
    const char *application; /* The client's application_name, or NULL. */
    int backend;             /* The backend's PID. */
    const char *log_id;      /* The session's ID in the server's log, or NULL. */
    bool keeps_values;       /* The lines contain bound values. */
};
struct statement_lines *statement_lines_new(struct statement_log *log, const struct statement_author *author);
/* Returns true if the session may send a statement now. Otherwise fills `refusal`. */
bool statement_lines_admit(struct statement_lines *lines, struct statement_refusal *refusal) LAPSE_MUST_USE;
/* Returns true if the session's user has no credit, and logs a rate-limited warning. statement_logs_tick adds
 * credit. */
bool statement_lines_must_wait(struct statement_lines *lines);
/* Reserves space for the line that a client message can cause. `front` is the start of the message's body. */
void statement_lines_reserve(struct statement_lines *lines, char type, struct slice front);
/* Releases the reserved space that `n_pending` further lines cannot use. */
void statement_lines_limit_reserved(struct statement_lines *lines, uint32_t n_pending);
/* Logs a statement. Returns false if the line is not in the file yet, in which case the statement's result must be
 * withheld from the client. */
bool statement_lines_write(struct statement_lines *lines, const char *grant,
                           const struct pg_statement *statement) LAPSE_MUST_USE;
/* Writes the session's final record and frees `lines`. The record is "session=5f0c... statements=12 sha256=...",
 * followed by " incomplete: 3 without values" or similar if something is missing. `unseen` is the number of statements
 * that could not be traced. */
void statement_lines_end(struct statement_lines *lines, uint64_t unseen, char *record, size_t size);

#endif
