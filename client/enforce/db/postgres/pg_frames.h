/* Where messages begin and end in one direction of a PostgreSQL connection, whatever pieces they arrive in. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_FRAMES_H
#define LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_FRAMES_H

#include "client/enforce/db/postgres/pg_message.h"

struct pg_frames {
    uint8_t head[PG_HEADER_BYTES];
    uint8_t have;     /* bytes of the head */
    bool broken;      /* a length that can't be: nothing is recognised any more */
    uint32_t len;     /* of the body */
    uint32_t left;    /* of it, still to come */
    struct buf begun; /* the front of a body that comes in pieces */
};

/* `front` is the body's beginning, at most as long as was asked for; `len` the body's length. */
typedef void (*pg_frame_cb)(void *arg, char type, struct slice front, uint32_t len);

/* `keep`: how much of a message's beginning the callback wants to see. */
void pg_frames_init(struct pg_frames *frames, size_t keep);
void pg_frames_free(struct pg_frames *frames);
/* Tells of each message whose last byte is in `bytes`. Returns how many of them belong to messages that are complete now:
 * what stands behind is the beginning of the next one. `each` may be NULL. */
size_t pg_frames_take(struct pg_frames *frames, struct slice bytes, pg_frame_cb each, void *arg);
/* All messages that have begun are complete. */
static inline bool pg_frames_is_between(const struct pg_frames *frames)
{
    return frames->have == 0 && !frames->broken;
}

#endif
