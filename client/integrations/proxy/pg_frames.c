#include "client/integrations/proxy/pg_frames.h"

#include "base/check.h"

void pg_frames_init(struct pg_frames *frames, size_t keep)
{
    *frames = (struct pg_frames){0};
    buf_init(&frames->begun, keep);
}

void pg_frames_free(struct pg_frames *frames)
{
    buf_free(&frames->begun);
}

/* Returns the number of bytes consumed. */
static size_t consume_head(struct pg_frames *frames, struct slice bytes)
{
    size_t missing = PG_HEADER_BYTES - frames->have, n = bytes.len < missing ? bytes.len : missing;
    memcpy(frames->head + frames->have, bytes.data, n);
    frames->have += (uint8_t)n;
    if (frames->have == PG_HEADER_BYTES) {
        uint32_t len = pg_number(frames->head + 1);
        frames->broken = len < 4 || len > INT32_MAX;
        frames->len = frames->left = len - 4;
    }
    return n;
}

static void keep(struct pg_frames *frames, struct slice bytes)
{
    size_t available = frames->begun.max - frames->begun.len;
    lapse_result appended = buf_append(&frames->begun, bytes.data, bytes.len < available ? bytes.len : available);
    CHECK(lapse_is_ok(appended));
}

/* Returns the number of bytes consumed. A body that arrives in one piece is not copied. */
static size_t consume_body(struct pg_frames *frames, struct slice bytes, struct slice *front)
{
    size_t n = bytes.len < frames->left ? bytes.len : frames->left;
    struct slice piece = slice_of(bytes.data, n);
    bool whole = n == frames->len;
    if (!whole)
        keep(frames, piece);
    frames->left -= (uint32_t)n;
    *front = whole ? slice_of(piece.data, n < frames->begun.max ? n : frames->begun.max) : buf_slice(&frames->begun);
    return n;
}

size_t pg_frames_feed(struct pg_frames *frames, struct slice bytes, pg_frame_cb each, void *arg)
{
    size_t at = 0, complete = 0;
    while (at < bytes.len && !frames->broken && !frames->is_stopped) {
        struct slice front;
        if (frames->have < PG_HEADER_BYTES)
            at += consume_head(frames, slice_of(bytes.data + at, bytes.len - at));
        if (frames->have < PG_HEADER_BYTES || frames->broken)
            break;
        at += consume_body(frames, slice_of(bytes.data + at, bytes.len - at), &front);
        if (frames->left > 0)
            break;
        if (each != NULL)
            each(arg, (char)frames->head[0], front, frames->len);
        buf_clear(&frames->begun);
        frames->have = 0;
        complete = at;
    }
    return complete;
}

struct slice pg_frames_consume_part(const struct pg_frames *frames, struct slice *bytes)
{
    const size_t missing = frames->have < PG_HEADER_BYTES ? PG_HEADER_BYTES - frames->have : frames->left;
    const struct slice part = slice_of(bytes->data, frames->broken || bytes->len < missing ? bytes->len : missing);
    *bytes = slice_of(bytes->data + part.len, bytes->len - part.len);
    return part;
}
