/* Splits the incoming bytes of one call into messages. A message's length is checked before memory is allocated for
 * it. */
#ifndef LAPSE_NET_GRPC_GRPC_INBOX_H
#define LAPSE_NET_GRPC_GRPC_INBOX_H

#include "base/bytes.h"
#include "net/grpc/grpc_wire.h"

struct grpc_inbox {
    uint8_t prefix[GRPC_PREFIX_SIZE];
    uint8_t prefix_len;
    uint32_t message_len; /* Valid once the prefix is complete. */
    struct buf body;      /* The message that is being received. */
};

/* The result of grpc_inbox_feed. */
enum grpc_inbox_step {
    GRPC_INBOX_MORE,       /* All input was consumed, and the message is incomplete. */
    GRPC_INBOX_MESSAGE,    /* A message is complete. Call grpc_inbox_next before feeding more input. */
    GRPC_INBOX_COMPRESSED, /* The message is compressed, which is not supported. */
    GRPC_INBOX_TOO_LARGE
};

void grpc_inbox_init(struct grpc_inbox *inbox, uint32_t message_max);
void grpc_inbox_free(struct grpc_inbox *inbox);
/* Consumes bytes from the front of `input`, up to the end of one message. It must not be called again after COMPRESSED
 * or TOO_LARGE. */
enum grpc_inbox_step grpc_inbox_feed(struct grpc_inbox *inbox, struct slice *input);
static inline struct slice grpc_inbox_message(const struct grpc_inbox *inbox)
{
    return buf_slice(&inbox->body);
}
/* Frees the complete message and prepares for the next one. */
void grpc_inbox_next(struct grpc_inbox *inbox);
/* Returns true if the input so far ends in the middle of a message. */
bool grpc_inbox_is_partial(const struct grpc_inbox *inbox);

#endif
