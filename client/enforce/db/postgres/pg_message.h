/* PostgreSQL's protocol, version 3, as far as somebody between client and server must know it: how a connection begins,
 * and where its messages begin and end. https://www.postgresql.org/docs/current/protocol-message-formats.html
 *
 * A connection begins with packets that have no type: any number of requests for encryption, each answered by one byte,
 * then a startup packet (or a request to cancel what another connection runs, and then the end). Afterwards both sides
 * send messages: a type, a length that counts itself, a body. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_MESSAGE_H
#define LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_MESSAGE_H

#include "base/bytes.h"

/* The server's own bound of a startup packet. */
#define PG_OPENING_MAX 10000u
#define PG_CANCEL_BYTES 16u
#define PG_HEADER_BYTES 5u
/* A parameter of a startup packet, between `lapse connect` and the proxy: the database must be one of this resource. */
#define PG_ONLY_RESOURCE "lapse.resource"

enum pg_opening_kind { PG_ASKS_TLS, PG_ASKS_GSS, PG_ASKS_CANCEL, PG_STARTUP };

struct pg_opening {
    enum pg_opening_kind kind;
    uint32_t pid, secret;    /* PG_ASKS_CANCEL */
    uint16_t minor;          /* PG_STARTUP: of version 3 */
    struct slice parameters; /* likewise: name NUL value NUL ..., in the packet's bytes */
};

/* Reads the packet at the front of `bytes`. `*used` is its length, or 0 when more has to arrive. INVALID_ARGUMENT for what
 * is not PostgreSQL's or of another version. */
lapse_result pg_opening_read(struct slice bytes, struct pg_opening *opening, size_t *used,
                             struct lapse_error *error) LAPSE_MUST_USE;

struct pg_parameter {
    const char *name, *value;
};
/* The next one of a startup packet's, which moves behind it; false at the end. */
bool pg_parameter_next(struct slice *parameters, struct pg_parameter *parameter);

/* All that follows appends to `out`, which must be able to grow by as much: RESOURCE_EXHAUSTED otherwise, and nothing is
 * appended. */
lapse_result pg_write_startup(struct buf *out, const struct pg_parameter *parameters, size_t n) LAPSE_MUST_USE;
lapse_result pg_write_cancel(struct buf *out, uint32_t pid, uint32_t secret) LAPSE_MUST_USE;
/* A message of this type. */
lapse_result pg_write(struct buf *out, char type, struct slice body) LAPSE_MUST_USE;
/* A body that is one number: AuthenticationOk is 'R' and 0. */
lapse_result pg_write_number(struct buf *out, char type, uint32_t number) LAPSE_MUST_USE;

struct pg_complaint {
    const char *severity; /* "FATAL": the connection ends; "WARNING", "NOTICE" */
    const char *sqlstate; /* five characters: "28000" */
    const char *message;
    const char *hint; /* NULL: none */
};
/* An ErrorResponse, or for "WARNING" and "NOTICE" a NoticeResponse. */
lapse_result pg_write_complaint(struct buf *out, const struct pg_complaint *complaint) LAPSE_MUST_USE;

/* What libpq says of a failure: it has several lines, and ends the last one. `out` gets one, cut off at its size. */
void pg_one_line(const char *said, char *out, size_t size);

static inline uint32_t pg_number(const uint8_t *at)
{
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

#endif
