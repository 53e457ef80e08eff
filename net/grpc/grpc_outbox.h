/* The outgoing messages of one call: a ring of shared blobs, each sent with or without the gRPC length prefix.
 *
 * nghttp2 frames the number of bytes in `bytes`. The payload is then copied directly from the blobs to the connection's
 * output (grpc_outbox_send), so an event for thousands of calls is not copied per call while it is queued. A message is
 * released when its last byte has been consumed. */
#ifndef LAPSE_NET_GRPC_GRPC_OUTBOX_H
#define LAPSE_NET_GRPC_GRPC_OUTBOX_H

#include "base/bytes.h"
#include "net/grpc/grpc_wire.h"
#include "net/http2/h2.h"

#define GRPC_OUTBOX_INLINE 4

struct grpc_outbox {
    struct blob **ring; /* NULL while the inline array `few` is used. */
    struct blob *few[GRPC_OUTBOX_INLINE];
    uint32_t capacity; /* Number of slots, a power of two. */
    uint32_t head;     /* Index of the first message. */
    uint32_t count;
    uint32_t sent; /* Bytes of the first message that have been sent, including its prefix. */
    size_t bytes;  /* Bytes that remain to be sent, including prefixes. */
    bool bare;     /* Send messages without a prefix. Set this before the first push. */
};

void grpc_outbox_init(struct grpc_outbox *outbox);
void grpc_outbox_clear(struct grpc_outbox *outbox);
/* Appends a message and takes over the caller's reference. */
void grpc_outbox_push(struct grpc_outbox *outbox, struct blob *message);
/* Writes a DATA frame to `h2`: nghttp2's frame `header`, and the next `len` bytes of the outbox. */
void grpc_outbox_send(struct grpc_outbox *outbox, struct h2 *h2, const uint8_t *header, size_t len);
/* Returns the size in bytes of the queued messages. A message counts in full until its last byte is sent. */
size_t grpc_outbox_memory(const struct grpc_outbox *outbox);

#endif
