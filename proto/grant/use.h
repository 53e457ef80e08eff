/* Decodes and validates the uses of grants that enforcement points and nodes report (lapse.v1.UseBatch). Has no state.
 * See docs/design/audit.md#use-records. */
#ifndef LAPSE_PROTO_GRANT_USE_H
#define LAPSE_PROTO_GRANT_USE_H

#include "base/bytes.h"

/* The schema documents the members. Slices are borrowed. */
struct grant_use {
    struct slice grant_id;
    uint64_t count;
    int64_t first_ms, last_ms;
    struct slice point, subject, resource;
};

struct use_batch {
    uint64_t sequence;
    struct slice uses; /* Encoded; iterate with grant_use_next(). */
    uint32_t n_uses;   /* Set by the decoder. */
    int64_t through_ms, lost_ms;
    bool last;
};

/* Format of the request_id in the response to a batch. The argument is the sequence number as unsigned long long. */
#define USE_BATCH_ID "batch %llu"
/* Part of the message with which the store rejects uses beyond a grant's limit. It lets a guard distinguish that denial
 * from an overload, which has the same code. */
#define TOO_FEW_USES "the grant has too few uses"

/* Decodes and validates a batch, as strictly as lock_decode(). Returns INVALID_ARGUMENT and names the invalid field. */
lapse_result use_batch_decode(struct slice bytes, struct use_batch *batch, struct lapse_error *error) LAPSE_MUST_USE;

#endif
