/* Finds the message boundaries in one direction of a PostgreSQL connection, however the data is fragmented. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_FRAMES_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_FRAMES_H

#include "client/lib/postgres/pg_message.h"

struct pg_frames {
    uint8_t head[PG_HEADER_BYTES];
    uint8_t have;     /* Number of header bytes received. */
    bool broken;      /* An invalid length was received, and parsing has stopped. */
    bool is_stopped;  /* A callback sets it to make pg_frames_feed return after this message. The caller clears it. */
    uint32_t len;     /* Length of the body. */
    uint32_t left;    /* Bytes of the body that have not arrived yet. */
    struct buf begun; /* The start of a fragmented body. */
};

/* `front` is the start of the body, at most `keep` bytes. `len` is the full length of the body. */
typedef void (*pg_frame_cb)(void *arg, char type, struct slice front, uint32_t len);

/* `keep` is the number of bytes at the start of each body that the callback needs. */
void pg_frames_init(struct pg_frames *frames, size_t keep);
void pg_frames_free(struct pg_frames *frames);
/* Calls `each`, which may be NULL, for every message whose last byte is in `bytes`. Returns the number of bytes that
 * belong to complete messages. The remaining bytes are part of the next message, or unread if `is_stopped` is set. */
size_t pg_frames_feed(struct pg_frames *frames, struct slice bytes, pg_frame_cb each, void *arg);
/* Removes the start of `*bytes` up to the end of the current header or body, and returns it. Feeding such parts lets
 * the caller treat each message separately. */
struct slice pg_frames_consume_part(const struct pg_frames *frames, struct slice *bytes);
/* Returns true at a message boundary. */
static inline bool pg_frames_is_between(const struct pg_frames *frames)
{
    return frames->have == 0 && !frames->broken;
}

#endif
