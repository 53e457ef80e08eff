/* The audit chain. Each event is hashed together with its predecessor's hash, so changing, removing, reordering or
 * inserting an event changes every later hash. docs/design/audit.md#the-hash-chain defines the hashed bytes. The store,
 * the audit database and the offline verifier share these functions. The functions have no state, and use OpenSSL's
 * SHA-256. */
#ifndef LAPSE_PROTO_GRANT_CHAIN_H
#define LAPSE_PROTO_GRANT_CHAIN_H

#include "base/bytes.h"

#define CHAIN_HASH_BYTES 32

struct chain_head {
    uint8_t hash[CHAIN_HASH_BYTES]; /* All zero before the first event. */
};

/* Advances `head` by one event. The new hash is:
 *
 *    SHA-256("lapse.audit.1" || previous hash || epoch as 8 bytes, big-endian || event bytes)
 */
void chain_extend(struct chain_head *head, uint64_t epoch, struct slice event);
bool chain_head_equal(const struct chain_head *a, const struct chain_head *b);

/* The part of a lapse.v1.SignedHead that a node signs. */
struct chain_statement {
    struct slice cluster; /* At most LIMIT_CLUSTER bytes. */
    uint64_t epoch, revision;
    int64_t time_ms;
    uint64_t node_id;
    struct chain_head head;
};
#define CHAIN_STATEMENT_MAX (12 + 1 + 255 + 4 * 8 + CHAIN_HASH_BYTES)
/* Writes the bytes that the signature covers, and returns their length. The format is:
 *
 *    "lapse.head.1" || length of the cluster's name, 1 byte || name
 *      || epoch || revision || time_ms || node_id, 8 bytes each, big-endian || hash
 */
size_t chain_statement_bytes(const struct chain_statement *statement, uint8_t out[CHAIN_STATEMENT_MAX]);

#endif
