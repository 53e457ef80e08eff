/* Converts between lapse.v1.Policy and struct policy. A decoded policy must encode to the same bytes again, so each
 * policy has exactly one encoding. */
#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"

/* A decoded policy and its memory. The arena holds its lists and a copy of the encoded bytes, into which its slices
 * point. */
struct decoded {
    struct policy policy;
    struct arena arena;
};

static bool is_canonical(const struct policy *policy, struct slice bytes)
{
    struct buf again;
    buf_init(&again, bytes.len + 1);
    bool same = lapse_is_ok(policy_encode(policy, &again)) && slice_equal(buf_slice(&again), bytes);
    buf_free(&again);
    return same;
}

lapse_result policy_decode_draft(struct slice bytes, struct policy **policy, struct lapse_error *error)
{
    /* Count the rules first, so that the limit is checked before memory is allocated. */
    size_t rules = wire_count_all(bytes, FIELD_POLICY_RULES);
    if (bytes.len > LIMIT_OBJECT_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "policy has %zu bytes; the limit is %u. Split it into two policies", bytes.len,
                          LIMIT_OBJECT_BYTES);
    if (rules > LIMIT_RULES_PER_POLICY)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "policy has %zu rules; the limit is %u. Split it into two policies", rules,
                          LIMIT_RULES_PER_POLICY);
    struct decoded *decoded = mem_calloc(1, sizeof *decoded);
    if (policy_read(arena_copy(&decoded->arena, bytes), &decoded->policy, &decoded->arena) &&
        is_canonical(&decoded->policy, bytes)) {
        *policy = &decoded->policy;
        return lapse_ok();
    }
    policy_free(&decoded->policy);
    return lapse_fail(
        error, LAPSE_INVALID_ARGUMENT,
        "policy is not a canonical lapse.v1.Policy of this version: a field is unknown, empty or out of order");
}

lapse_result policy_decode(struct slice bytes, struct policy **policy, struct lapse_error *error)
{
    struct policy *draft;
    lapse_result result = policy_decode_draft(bytes, &draft, error);
    if (!lapse_is_ok(result))
        return result;
    result = policy_validate(draft, NULL, error);
    if (lapse_is_ok(result))
        *policy = draft;
    else
        policy_free(draft);
    return result;
}

void policy_free(struct policy *policy)
{
    if (policy == NULL)
        return;
    struct decoded *decoded = CONTAINER_OF(policy, struct decoded, policy);
    arena_free(&decoded->arena);
    free(decoded);
}

lapse_result policy_encode(const struct policy *policy, struct buf *out)
{
    size_t start = out->len;
    struct wire_writer writer = wire_writer(out);
    policy_write(&writer, policy);
    if (!writer.failed)
        return lapse_ok();
    out->len = start;
    return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
}
