/* The building blocks of generated hash functions (proto/codecs.py). A field that is zero or empty does not contribute,
 * so adding a field to a message does not change the hash of the messages that an older release can write. */
#ifndef LAPSE_PROTO_CODEC_HASH_H
#define LAPSE_PROTO_CODEC_HASH_H

#include "proto/codec_fields.h"
#include "proto/grant/hash.h"

static inline uint64_t hash_number_field(uint64_t hash, uint32_t number, uint64_t value)
{
    return value == 0 ? hash : hash_chain(hash + number, &value, sizeof value);
}

/* Hashes a `struct grant_id` or a `struct random_id`. */
static inline uint64_t hash_id_field(uint64_t hash, uint32_t number, const void *id)
{
    _Static_assert(sizeof(struct grant_id) == sizeof(struct random_id), "both ID types must have the same size");
    return all_zero(id, sizeof(struct grant_id)) ? hash : hash_chain(hash + number, id, sizeof(struct grant_id));
}

static inline uint64_t hash_slice_field(uint64_t hash, uint32_t number, const struct slice *value)
{
    return value->len == 0 ? hash : hash_chain(hash + number, value->data, value->len);
}

#define HASH_BYTES(hash, number, member)                                                                               \
    _Generic((member),                                                                                                 \
        struct slice: hash_slice_field,                                                                                \
        struct grant_id: hash_id_field,                                                                                \
        struct random_id: hash_id_field)(hash, number, &(member))

#endif
