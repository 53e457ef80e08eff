/* The parts of PostgreSQL's protocol, version 3, that a proxy needs: connection startup and message framing.
 * https://www.postgresql.org/docs/current/protocol-message-formats.html
 *
 * A connection starts with untyped packets. Any number of encryption requests come first, each with a one-byte
 * response. Then follows a startup packet, or a cancel request for another connection, after which the connection
 * closes. After startup, both sides send messages that consist of a type, a length that includes itself, and a body. */
#ifndef LAPSE_CLIENT_LIB_POSTGRES_PG_MESSAGE_H
#define LAPSE_CLIENT_LIB_POSTGRES_PG_MESSAGE_H

#include "base/bytes.h"

/* PostgreSQL's own size limit for a startup packet. */
#define PG_OPENING_MAX 10000u
#define PG_CANCEL_BYTES 16u
#define PG_HEADER_BYTES 5u
/* Startup parameter that `lapse connect` sends to the proxy. The proxy refuses the connection unless the database
 * belongs to the resource that the parameter names. */
#define PG_ONLY_RESOURCE "lapse.resource"

enum pg_opening_kind { PG_REQUEST_TLS, PG_REQUEST_GSS, PG_REQUEST_CANCEL, PG_STARTUP };

struct pg_opening {
    enum pg_opening_kind kind;
    uint32_t pid, secret;    /* PG_REQUEST_CANCEL: the key of the connection whose statement is to be cancelled. */
    uint16_t minor;          /* PG_STARTUP: the minor version of protocol 3. */
    struct slice parameters; /* PG_STARTUP: name NUL value NUL ..., borrowed from the packet. */
};

/* Parses the packet at the start of `bytes`. Sets `*used` to its length, or to 0 if it is incomplete. Returns
 * INVALID_ARGUMENT for another protocol or version. */
lapse_result pg_opening_read(struct slice bytes, struct pg_opening *opening, size_t *used,
                             struct lapse_error *error) LAPSE_MUST_USE;

struct pg_parameter {
    const char *name, *value;
};
/* Reads the next startup parameter and advances `*parameters`. Returns false at the end. */
bool pg_parameter_next(struct slice *parameters, struct pg_parameter *parameter);

/* Returns true if the parameter requests a protocol extension, which is neither a setting nor passed on. */
bool pg_parameter_is_extension(const struct pg_parameter *parameter);

/* The following functions append to `out`. If it cannot grow enough, they return RESOURCE_EXHAUSTED and append
 * nothing. */
lapse_result pg_write_startup(struct buf *out, const struct pg_parameter *parameters, size_t n) LAPSE_MUST_USE;
lapse_result pg_write_cancel(struct buf *out, uint32_t pid, uint32_t secret) LAPSE_MUST_USE;
/* Appends NegotiateProtocolVersion if the startup packet requests a version after 3.0 or a protocol extension. The
 * message offers 3.0 and names all extensions as unsupported. It must precede the first authentication message. */
lapse_result pg_write_negotiation(struct buf *out, const struct pg_opening *startup) LAPSE_MUST_USE;
/* Appends a message of this type. */
lapse_result pg_write(struct buf *out, char type, struct slice body) LAPSE_MUST_USE;
/* Appends a message whose body is one number. AuthenticationOk, for example, is 'R' with 0. */
lapse_result pg_write_number(struct buf *out, char type, uint32_t number) LAPSE_MUST_USE;

struct pg_error_report {
    const char *severity; /* "FATAL" (the connection is closed), "ERROR", "WARNING" or "NOTICE". */
    const char *sqlstate; /* five characters: "28000" */
    const char *message;
    const char *hint; /* NULL: none */
};
/* Appends an ErrorResponse, or a NoticeResponse for "WARNING" and "NOTICE". */
lapse_result pg_write_error_report(struct buf *out, const struct pg_error_report *report) LAPSE_MUST_USE;
/* Returns a field of an ErrorResponse's body, such as 'C' for the SQLSTATE. The result is empty if the field is
 * missing. */
struct slice pg_error_field(struct slice report, uint8_t field);

/* Converts libpq's multi-line, newline-terminated error message to one line, truncated to `size`. */
void pg_one_line(const char *message, char *out, size_t size);

static inline uint32_t pg_number(const uint8_t *at)
{
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

#endif
