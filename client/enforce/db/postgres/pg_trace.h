/* Which statements run on a PostgreSQL connection, and how each ends: read from what both sides say, nothing is held back.
 *
 *   client  Query ----------------------> runs ... CommandComplete, ErrorResponse ... ReadyForQuery  server
 *           Parse (a name for a text), Bind (a portal for a name), Execute --> runs --> CommandComplete
 *           Sync --------------------------------------------------------------------> ReadyForQuery
 *
 * With the extended protocol a client sends many steps ahead; after an error the server skips all up to the next Sync. So a
 * name stands for a text only when the server has said so: otherwise a client could have something else written down than what
 * runs, by a step that fails. https://www.postgresql.org/docs/current/protocol-flow.html
 *
 * What is kept has bounds, but no text runs untold: one that can't be kept is told when it is sent, with the result "(sent)", and
 * one that is only prepared when its name goes, with "(prepared)": other statements can read it there, and run it. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_TRACE_H
#define LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_TRACE_H

#include "client/enforce/db/postgres/pg_frames.h"

/* Of one statement's text; what lies behind is cut off. */
#define PG_TRACE_TEXT_MAX (8u * 1024)
/* Of a prepared statement or portal. PostgreSQL itself uses 63 bytes. */
#define PG_TRACE_NAME_MAX 255
/* A name stands before the text. */
#define PG_TRACE_FRONT_MAX (PG_TRACE_NAME_MAX + 1 + PG_TRACE_TEXT_MAX)
/* Prepared statements and portals, each. */
#define PG_TRACE_NAMES_MAX 1024u
/* Of all texts that are kept for a connection. */
#define PG_TRACE_KEPT_MAX (2u * 1024 * 1024)
/* Steps without an answer. A server holds back 8 KiB of answers at most, each of 5 bytes or more: so it has answered some of
 * these, and nobody waits for ever when the client waits. */
#define PG_TRACE_AHEAD_MAX 2048u

struct pg_statement {
    struct slice text; /* its beginning; empty when it was not seen */
    uint32_t len;      /* of the whole text */
    int64_t began_us, took_us;
    bool failed;
    struct slice result; /* "UPDATE 3", or the error's SQLSTATE */
    /* What else the client sent for it, and could be SQL, too. */
    uint32_t n_values; /* bound to its parameters */
    struct slice
        values;        /* these as they were sent: the beginning of their formats, number and bytes; empty: not kept */
    uint64_t copied;   /* bytes of COPY ... FROM STDIN */
    struct slice data; /* their beginning; empty: not kept */
};
typedef void (*pg_statement_cb)(void *arg, const struct pg_statement *statement);

struct pg_trace;

struct pg_trace *pg_trace_new(pg_statement_cb each, void *arg);
/* From here on, with the statements; and what COPY is given. */
void pg_trace_keep_values(struct pg_trace *trace);
/* Tells of what is still under way as failed, with the result "", and frees. Accepts NULL. */
void pg_trace_free(struct pg_trace *trace, int64_t now_us);
/* The messages of both, in order, as pg_frames_take tells of them: of the client's at least PG_TRACE_FRONT_MAX bytes.
 * `now_us`: any monotonic clock. */
void pg_trace_client(struct pg_trace *trace, char type, struct slice front, uint32_t len, int64_t now_us);
/* False: the client has sent what can't be followed (a name is longer than PG_TRACE_NAME_MAX, say), so its last bytes must not
 * reach the server. */
bool pg_trace_can_follow(const struct pg_trace *trace);
void pg_trace_server(struct pg_trace *trace, char type, struct slice front, int64_t now_us);
/* The client is so far ahead that no more should be taken from it until the server has answered. */
bool pg_trace_is_full(const struct pg_trace *trace);
/* Statements that ran under a name whose text was not kept. */
uint64_t pg_trace_unseen(const struct pg_trace *trace);

#endif
