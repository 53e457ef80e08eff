/* Traces the statements on a PostgreSQL connection and their results. It observes both directions and delays no
 * message.
 *
 *   client  Query ----------------------> runs ... CommandComplete, ErrorResponse ... ReadyForQuery  server
 *           Parse (names a statement), Bind (creates a portal), Execute --> runs --> CommandComplete
 *           Sync --------------------------------------------------------------------> ReadyForQuery
 *
 * With the extended protocol a client pipelines many steps, and after an error the server skips all of them up to the
 * next Sync. A name is therefore bound to a statement only when the server confirms it. Otherwise a client could use a
 * failing step to make the log differ from the executed SQL. https://www.postgresql.org/docs/current/protocol-flow.html
 *
 * Every SQL text is reported at least once, whatever the server responds. One that has no result of its own gets:
 * - "(sent)" at once, if it cannot be stored, because memory is bounded.
 * - "(prepared)" when its statement or portal is dropped. Other statements, such as EXECUTE or FETCH, may have run it.
 * - "(skipped)" if the server has skipped it after an error. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_TRACE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_TRACE_H

#include "client/integrations/proxy/pg_frames.h"

/* Maximum stored length of one statement. The rest is truncated. */
#define PG_TRACE_TEXT_MAX (8u * 1024)
/* Maximum length of a prepared statement's or portal's name. PostgreSQL itself uses only 63 bytes. */
#define PG_TRACE_NAME_MAX 255
/* Bytes needed from the start of a message, in which a name precedes the statement. */
#define PG_TRACE_FRONT_MAX (PG_TRACE_NAME_MAX + 1 + PG_TRACE_TEXT_MAX)
/* Maximum number of prepared statements, and separately of portals. */
#define PG_TRACE_NAMES_MAX 1024u
/* Maximum total size of the strings stored for one connection. */
#define PG_TRACE_STORED_MAX (2u * 1024 * 1024)
/* Maximum number of steps without a response. A server buffers at most 8 KiB of responses, each at least 5 bytes long.
 * At this limit, it has therefore sent some responses, and pausing the client cannot deadlock. */
#define PG_TRACE_AHEAD_MAX 2048u

struct pg_statement {
    struct slice text; /* The start of the SQL, or empty if it is unknown. */
    uint32_t len;      /* Length of the full SQL. */
    int64_t began_us, took_us;
    bool failed;
    struct slice result; /* "UPDATE 3", or the error's SQLSTATE */
    /* The following members describe data that the client sent with the statement, which could also contain SQL. */
    uint32_t n_values; /* Number of values bound to the statement's parameters. */
    /* The start of the bound values in wire format (formats, count and bytes), or empty if they are not stored. */
    struct slice values;
    uint64_t copied;   /* bytes of COPY ... FROM STDIN */
    struct slice data; /* The start of the COPY data, or empty if not stored. */
    /* Storage in which the callback can record where it has written `text` and `values`. Each number starts as 0, and
     * is shared by all reports of the same prepared statement or portal. Both pointers may be NULL. */
    uint64_t *text_line, *values_line;
};
typedef void (*pg_statement_cb)(void *arg, const struct pg_statement *statement);

struct pg_trace;

/* With `keeps_values`, the trace also stores parameter values and COPY data. */
struct pg_trace *pg_trace_new(bool keeps_values, pg_statement_cb each, void *arg);
/* Reports pending statements as failed with the result "", and frees the trace. Accepts NULL. */
void pg_trace_free(struct pg_trace *trace, int64_t now_us);
/* Adds all pending statements to the backlog, as failed with the result "". No message may follow. */
void pg_trace_end(struct pg_trace *trace, int64_t now_us);
/* The end of the connection, an error in a pipeline, or a response that drops all names can cause thousands of reports.
 * They form a backlog, which the caller can process in steps of at most one report. pg_trace_server and pg_trace_free
 * process all that remains. A step requires a backlog. */
bool pg_trace_has_backlog(const struct pg_trace *trace);
void pg_trace_step_backlog(struct pg_trace *trace);
/* Pass the messages of both sides in order, as pg_frames_feed delivers them. Keep at least PG_TRACE_FRONT_MAX bytes of
 * each client message. `now_us` may come from any monotonic clock. */
void pg_trace_client(struct pg_trace *trace, char type, struct slice front, uint32_t len, int64_t now_us);
/* Returns false after a response that matches no step, or a client message that cannot be traced, such as a name longer
 * than PG_TRACE_NAME_MAX. The session must then be terminated, without forwarding the latest bytes. */
bool pg_trace_can_follow(const struct pg_trace *trace);
void pg_trace_server(struct pg_trace *trace, char type, struct slice front, int64_t now_us);
/* Returns true if the client has so many steps without a response that reading from it should pause until the server
 * responds. */
bool pg_trace_is_full(const struct pg_trace *trace);
/* Returns the number of statements that were executed under a name whose SQL was not stored. A response that
 * matches no step counts as one. */
uint64_t pg_trace_unseen(const struct pg_trace *trace);
/* Returns true if a client message of this type can cause a report of its own, by running or by failing. */
bool pg_trace_can_report(char type);
/* Returns the highest number of reports that the messages so far can still cause. */
uint32_t pg_trace_pending(const struct pg_trace *trace);
/* Returns the status of the server's last ReadyForQuery: 'I' without a transaction, 'T' in a transaction, and 'E' in a
 * failed transaction. Returns NUL if the client has sent a request that this ReadyForQuery does not cover. */
char pg_trace_idle_status(const struct pg_trace *trace);

/* Call it instead of pg_trace_client for a Query ('Q') or Parse ('P') that the caller sends in place of a client's
 * message. The substitute must fail on the server, and is not reported. */
void pg_trace_substitute(struct pg_trace *trace, char type, int64_t now_us);
/* Returns true if the server's next response belongs to a substitute. The backlog must be empty. */
bool pg_trace_is_at_substitute(struct pg_trace *trace);

#endif
