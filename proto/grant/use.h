/* The use of grants, as enforcement points and nodes report it (lapse.v1.UseBatch), and which reports are well-formed.
 * Pure. Why it is built this way: docs/design/audit.md#use-records. */
#ifndef LAPSE_PROTO_GRANT_USE_H
#define LAPSE_PROTO_GRANT_USE_H

#include "base/bytes.h"

/* The members are explained in the schema; slices are borrowed. */
struct grant_use {
    struct slice grant_id;
    uint64_t count;
    int64_t first_ms, last_ms;
    struct slice point, subject, resource;
};

struct use_batch {
    uint64_t sequence;
    struct slice uses; /* encoded: read them with grant_use_next */
    uint32_t n_uses;   /* set by reading */
    int64_t through_ms, lost_ms;
    bool last;
};

/* The request_id of the answer to a batch, with its sequence as unsigned long long. */
#define USE_BATCH_ID "batch %llu"

/* Strict, as lock_decode. INVALID_ARGUMENT names the member. */
lapse_result use_batch_decode(struct slice bytes, struct use_batch *batch, struct lapse_error *error) LAPSE_MUST_USE;

#endif
