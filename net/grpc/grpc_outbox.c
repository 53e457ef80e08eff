#include "net/grpc/grpc_outbox.h"

#include <stdlib.h>

#include "base/check.h"

static struct blob **get_slots(struct grpc_outbox *outbox)
{
    return outbox->ring == NULL ? outbox->few : outbox->ring;
}

static struct blob *first_message(const struct grpc_outbox *outbox)
{
    return (outbox->ring == NULL ? outbox->few : outbox->ring)[outbox->head];
}

static size_t prefix_size(const struct grpc_outbox *outbox)
{
    return outbox->bare ? 0 : GRPC_PREFIX_SIZE;
}

void grpc_outbox_init(struct grpc_outbox *outbox)
{
    *outbox = (struct grpc_outbox){.capacity = GRPC_OUTBOX_INLINE};
}

static void drop_first(struct grpc_outbox *outbox)
{
    blob_unref(first_message(outbox));
    outbox->head = (outbox->head + 1) & (outbox->capacity - 1);
    outbox->count--;
    outbox->sent = 0;
}

void grpc_outbox_clear(struct grpc_outbox *outbox)
{
    while (outbox->count > 0)
        drop_first(outbox);
    free(outbox->ring);
    bool bare = outbox->bare;
    grpc_outbox_init(outbox);
    outbox->bare = bare;
}

void grpc_outbox_push(struct grpc_outbox *outbox, struct blob *message)
{
    if (outbox->count == outbox->capacity) {
        struct blob **larger = mem_alloc(2 * sizeof *larger * outbox->capacity);
        for (uint32_t i = 0; i < outbox->count; i++)
            larger[i] = get_slots(outbox)[(outbox->head + i) & (outbox->capacity - 1)];
        free(outbox->ring);
        outbox->ring = larger;
        outbox->capacity *= 2;
        outbox->head = 0;
    }
    get_slots(outbox)[(outbox->head + outbox->count) & (outbox->capacity - 1)] = message;
    outbox->count++;
    outbox->bytes += prefix_size(outbox) + message->len;
}

size_t grpc_outbox_memory(const struct grpc_outbox *outbox)
{
    return outbox->bytes + outbox->sent + outbox->count * sizeof(struct blob) +
           outbox->capacity * sizeof(struct blob *);
}

/* Returns up to `max` contiguous bytes to send, or an empty slice if there are none. The result may point into the
 * scratch buffer `prefix`. */
static struct slice next_bytes(const struct grpc_outbox *outbox, size_t max, uint8_t prefix[GRPC_PREFIX_SIZE])
{
    if (outbox->count == 0)
        return slice_of(NULL, 0);
    const struct blob *blob = first_message(outbox);
    struct slice rest;
    if (outbox->sent < prefix_size(outbox)) {
        prefix[0] = 0; /* The message is not compressed. */
        for (int i = 0; i < 4; i++)
            prefix[1 + i] = (uint8_t)(blob->len >> (24 - 8 * i));
        rest = slice_of(prefix + outbox->sent, GRPC_PREFIX_SIZE - outbox->sent);
    } else {
        size_t offset = outbox->sent - prefix_size(outbox);
        rest = slice_of(blob->data + offset, blob->len - offset);
    }
    return slice_of(rest.data, rest.len < max ? rest.len : max);
}

/* Removes `len` bytes from the front, at most as many as next_bytes returned. */
static void consume_bytes(struct grpc_outbox *outbox, size_t len)
{
    CHECK(outbox->count > 0 && len <= outbox->bytes);
    outbox->sent += (uint32_t)len;
    outbox->bytes -= len;
    size_t whole = prefix_size(outbox) + first_message(outbox)->len;
    CHECK(outbox->sent <= whole);
    if (outbox->sent == whole)
        drop_first(outbox);
}

void grpc_outbox_send(struct grpc_outbox *outbox, struct h2 *h2, const uint8_t *header, size_t len)
{
    h2_put(h2, slice_of(header, 9));
    for (size_t left = len; left > 0;) {
        uint8_t prefix[GRPC_PREFIX_SIZE];
        struct slice bytes = next_bytes(outbox, left, prefix);
        h2_put(h2, bytes);
        consume_bytes(outbox, bytes.len);
        left -= bytes.len;
    }
}
