/* The digest of the whole state: the sum, modulo 2^128, of one XXH3-128 hash for each part of the state.
 *
 * A sum is independent of order and cheap to maintain. The old hash of a part is subtracted before a change, and the
 * new hash is added afterwards. The digest detects divergence and corruption, but does not protect against an attacker
 * who can choose both states. The hashes have no secret seed, because all nodes must compute the same value. */
#ifndef LAPSE_STORE_STATE_DIGEST_H
#define LAPSE_STORE_STATE_DIGEST_H

#include "base/check.h"
#include "store/state/records.h"
#include "store/store.h"

/* Hash seeds, one for each part of the state, so that equal bytes in different parts have different hashes. */
enum digest_part {
    DIGEST_GRANT_TERMS = 1,
    DIGEST_GRANT_NUMBERS = 2,
    DIGEST_GRANT_APPROVAL = 3,
    DIGEST_GRANT_ENDING = 4,
    DIGEST_REQUEST_KEY = 5,
    DIGEST_ROLE = 6,
    DIGEST_STORE = 7,
    DIGEST_POINT = 8,
    DIGEST_BARRIER = 9,
    DIGEST_RECEIPT = 10,
    DIGEST_SESSION = 11,
    DIGEST_BULK_REVOCATION = 12,
    DIGEST_OBJECT = 13,
    DIGEST_EXTRA_APPROVALS = 14,
    DIGEST_LEVEL = 15,
    DIGEST_GRANT_USE = 16,
};

struct store_digest digest_of(enum digest_part part, const void *data, size_t len);
void digest_add(struct store_digest *sum, struct store_digest part);
void digest_sub(struct store_digest *sum, struct store_digest part);

/* The bytes of one part, assembled from numbers and strings. Each string is prefixed with its length, so that different
 * lists of strings have different bytes. Set `len` to 0 before use. */
struct digest_message {
    size_t len;
    uint8_t bytes[sizeof(struct grant_id) + STRING_BYTES_MAX + 6 * (LIMIT_JUSTIFICATION + LIMIT_TASK + 8)];
};
static inline void digest_put(struct digest_message *message, const void *data, size_t len)
{
    CHECK(len <= sizeof message->bytes - message->len);
    memcpy(message->bytes + message->len, data, len);
    message->len += len;
}
static inline void digest_put_string(struct digest_message *message, uint8_t *const *chunks, string_id id)
{
    struct slice text = string_at(chunks, id);
    uint16_t len = (uint16_t)text.len;
    digest_put(message, &len, sizeof len);
    if (text.len > 0)
        digest_put(message, text.data, text.len);
}
struct store_digest digest_of_message(enum digest_part part, const struct digest_message *message);

/* A grant contributes four parts to the digest: its immutable parameters, its numeric fields (which change with each
 * event), its first approval, and the actor and reason of its final state. The approval and the final state are added
 * to the digest when they occur. Further approvals are stored in an extra entry, which is a separate part
 * (extra_approvals.h). */
struct store_digest digest_grant_terms(const struct grant_record *record, uint8_t *const *chunks);
struct store_digest digest_grant_numbers(const struct grant_record *record);
struct store_digest digest_grant_approval(const struct grant_record *record, uint8_t *const *chunks);
struct store_digest digest_grant_ending(const struct grant_record *record, uint8_t *const *chunks);
/* Returns zero for a grant without recorded use. */
struct store_digest digest_grant_use(const struct grant_record *record);
/* Returns the sum of the hashes of all parts of the grant, excluding its entry in extra_approvals.h. */
struct store_digest digest_grant(const struct grant_record *record, uint8_t *const *chunks);

#endif
