#include "store/state/digest.h"

#include "proto/grant/hash.h"

struct store_digest digest_of(enum digest_part part, const void *data, size_t len)
{
    XXH128_hash_t hash = XXH3_128bits_withSeed(data, len, (XXH64_hash_t)part);
    return (struct store_digest){{hash.low64, hash.high64}};
}

void digest_add(struct store_digest *sum, struct store_digest part)
{
    uint64_t low = sum->words[0] + part.words[0];
    sum->words[1] += part.words[1] + (low < part.words[0]);
    sum->words[0] = low;
}

void digest_sub(struct store_digest *sum, struct store_digest part)
{
    uint64_t borrow = sum->words[0] < part.words[0];
    sum->words[0] -= part.words[0];
    sum->words[1] -= part.words[1] + borrow;
}

struct store_digest digest_of_message(enum digest_part part, const struct digest_message *message)
{
    return digest_of(part, message->bytes, message->len);
}

static void start_grant_message(struct digest_message *message, const struct grant_record *record)
{
    message->len = 0;
    digest_put(message, record->id.bytes, sizeof record->id.bytes);
}

struct store_digest digest_grant_terms(const struct grant_record *record, uint8_t *const *chunks)
{
    struct digest_message message;
    start_grant_message(&message, record);
    digest_put_string(&message, chunks, record->subject);
    digest_put_string(&message, chunks, record->resource);
    digest_put_string(&message, chunks, record->requester);
    digest_put_string(&message, chunks, record->ticket);
    digest_put_string(&message, chunks, record->policy);
    digest_put_string(&message, chunks, record->shared);
    digest_put_string(&message, chunks, record->justification_and_task);
    return digest_of_message(DIGEST_GRANT_TERMS, &message);
}

struct store_digest digest_grant_numbers(const struct grant_record *record)
{
    return digest_of(DIGEST_GRANT_NUMBERS, record, offsetof(struct grant_record, subject));
}

struct store_digest digest_grant_approval(const struct grant_record *record, uint8_t *const *chunks)
{
    struct digest_message message;
    start_grant_message(&message, record);
    digest_put_string(&message, chunks, record->approver);
    digest_put_string(&message, chunks, record->comment);
    return digest_of_message(DIGEST_GRANT_APPROVAL, &message);
}

struct store_digest digest_grant_ending(const struct grant_record *record, uint8_t *const *chunks)
{
    struct digest_message message;
    start_grant_message(&message, record);
    digest_put_string(&message, chunks, record->ending);
    return digest_of_message(DIGEST_GRANT_ENDING, &message);
}

struct store_digest digest_grant_use(const struct grant_record *record)
{
    struct digest_message message;
    if (record->times_used == 0 && u48_get(record->last_use_ms) == 0)
        return (struct store_digest){{0, 0}};
    start_grant_message(&message, record);
    digest_put(&message, &record->times_used, sizeof record->times_used);
    digest_put(&message, &record->first_use_ms, sizeof record->first_use_ms);
    digest_put(&message, &record->last_use_ms, sizeof record->last_use_ms);
    return digest_of_message(DIGEST_GRANT_USE, &message);
}

struct store_digest digest_grant(const struct grant_record *record, uint8_t *const *chunks)
{
    struct store_digest sum = digest_grant_terms(record, chunks);
    digest_add(&sum, digest_grant_numbers(record));
    digest_add(&sum, digest_grant_use(record));
    if (record->n_approvals > 0)
        digest_add(&sum, digest_grant_approval(record, chunks));
    if (grant_state_is_ended((enum grant_state)record->state))
        digest_add(&sum, digest_grant_ending(record, chunks));
    return sum;
}
