/* The two encodings that MCP adds to HTTP: events in a stream, and values in headers. These functions are pure. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_TEXT_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_TEXT_H

#include "base/bytes.h"

/* Reads server-sent events (text/event-stream), and keeps only their data. */
struct event_reader {
    struct buf data;   /* The event's data so far, followed by the incomplete line. */
    size_t line;       /* Offset of the incomplete line in `data`. */
    bool after_return; /* The last line ended with CR, so a following LF belongs to it. */
    bool complete;     /* `data` has been returned to the caller. */
};

/* `max` is the maximum size of one event. Free the reader with buf_free(&reader->data). */
void event_reader_init(struct event_reader *reader, size_t max);
/* Consumes `bytes` until an event with data is complete. `data` is empty if the input runs out first, and is otherwise
 * valid until the next call. Returns RESOURCE_EXHAUSTED if the event is too long. */
lapse_result event_reader_next(struct event_reader *reader, struct slice *bytes, struct slice *data) LAPSE_MUST_USE;

/* Encodes a value for Mcp-Name: unchanged if it is plain ASCII, and otherwise as "=?base64?...?=". The caller frees
 * it. */
char *header_value_encode(const char *value);
/* Returns true if `header`, in either form, represents `value`. */
bool header_value_is(const char *header, const char *value);

#endif
