/* The two encodings that the protocol adds to HTTP: events in a stream, and values in headers. Pure. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_HTTP_TEXT_H
#define LAPSE_CLIENT_ENFORCE_MCP_HTTP_TEXT_H

#include "base/bytes.h"

/* Reads server-sent events (text/event-stream), and keeps only their data. */
struct event_reader {
    struct buf data;   /* of the event so far, and behind it the line that isn't complete */
    size_t line;       /* where that line begins */
    bool after_return; /* the last line has ended with CR, so that an LF belongs to it */
    bool complete;     /* `data` was handed out */
};

/* `max`: the most bytes of one event. The reader is freed by buf_free(&reader->data). */
void event_reader_init(struct event_reader *reader, size_t max);
/* Takes bytes from the front of `bytes` until an event with data is complete. `data` is empty if they have run out
 * before; otherwise it is valid until the next call. RESOURCE_EXHAUSTED: the event is too long. */
lapse_result event_reader_next(struct event_reader *reader, struct slice *bytes, struct slice *data) LAPSE_MUST_USE;

/* A value as Mcp-Name has it: itself if it is plain ASCII, otherwise "=?base64?...?=". The caller frees it. */
char *header_value_encode(const char *value);
/* Whether a header's text, in either form, stands for `value`. */
bool header_value_is(const char *header, const char *value);

#endif
