/* The digest of the whole state: a sum, modulo 2^128, of one XXH3-128 for each part of it.
 *
 * A sum doesn't depend on the order and is easy to keep up: before a change the part's old hash is subtracted, and
 * after it the new one is added. It finds divergence and damage, but doesn't protect against somebody who can choose
 * both states. These hashes have no secret seed, since all nodes must get the same. */
#ifndef LAPSE_STORE_STATE_DIGEST_H
#define LAPSE_STORE_STATE_DIGEST_H

#include "base/check.h"
#include "store/state/records.h"
#include "store/store.h"

/* So that equal bytes in different parts have different hashes. */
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

/* The bytes of a part, put together from numbers and strings. Each string comes with its length, so that different
 * lists of strings have different bytes. Set `len` to 0 to begin. */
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

/* A grant has four parts. The terms never change; the numbers change with each event; one part is added for the first
 * approval, and one at the end. Further approvals are kept in its extra, which has a part of its own
 * (extra_approvals.h). */
struct store_digest digest_grant_terms(const struct record *record, uint8_t *const *chunks);
struct store_digest digest_grant_numbers(const struct record *record);
struct store_digest digest_grant_approval(const struct record *record, uint8_t *const *chunks);
struct store_digest digest_grant_ending(const struct record *record, uint8_t *const *chunks);
/* Zero for a grant without recorded use. */
struct store_digest digest_grant_use(const struct record *record);
/* The sum of all its parts, without that of its extra. */
struct store_digest digest_grant(const struct record *record, uint8_t *const *chunks);

#endif
