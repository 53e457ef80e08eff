/* Chained hashing with XXH3. XXH3 is inlined because the inputs are short, and a call through the library's dispatch
 * costs as much as the hash. Each part's hash is the seed for the next part, so parts need not be concatenated and
 * their boundaries affect the result. Internal to store/. */
#ifndef LAPSE_PROTO_GRANT_HASH_H
#define LAPSE_PROTO_GRANT_HASH_H

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/bytes.h"

static inline uint64_t hash_chain(uint64_t hash, const void *data, size_t len)
{
    return XXH3_64bits_withSeed(data, len, hash);
}

/* Hashes a string as one part. An empty string also changes the hash. */
static inline uint64_t hash_chain_text(uint64_t hash, struct slice text)
{
    return text.len > 0 ? hash_chain(hash, text.data, text.len) : hash * 0x9E3779B97F4A7C15ULL + 1;
}

#endif
