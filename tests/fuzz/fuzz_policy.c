/* Fuzzes encoded policies, their patterns and their decisions. The first byte selects what follows:
 *
 *    0  A lapse.v1.Policy. If it decodes, its encoding must equal the input. It then decides requests that are built
 *       from its own patterns.
 *    1  A pattern for strings, NUL, and a string.
 *    2  A principal pattern, NUL, and a principal.
 *
 * The input is copied to an allocation of its exact size, so that AddressSanitizer detects a read past its end. */
#include <stdlib.h>

#include "base/check.h"
#include "proto/policy/admin_roles.h"
#include "proto/policy/limits.h"
#include "proto/policy/policy_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_encoding(const struct policy *policy, struct slice bytes)
{
    struct buf again;
    struct lapse_error error = {0};
    buf_init(&again, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(policy_encode(policy, &again)));
    CHECK(slice_equal(buf_slice(&again), bytes));
    CHECK(lapse_is_ok(policy_validate(policy, NULL, &error)));
    buf_free(&again);
}

static struct slice strip_wildcard(struct slice pattern)
{
    bool open = pattern.len > 1 && pattern.data[pattern.len - 1] == '*';
    return slice_of(pattern.data, pattern.len - open);
}

/* Returns a request that matches the rule, as far as its patterns determine one. */
static struct grant terms_for(const struct policy_rule *rule)
{
    struct grant terms = {.resource = rule->resources.items[0],
                          .subject =
                              strip_wildcard((rule->subjects.n > 0 ? &rule->subjects : &rule->requesters)->items[0]),
                          .actions = {rule->actions.n > 0 ? rule->actions.items[0] : slice_str("read")},
                          .n_actions = 1,
                          .duration_ms = rule->max_duration_ms > 0 ? rule->max_duration_ms : 60000,
                          .justification = slice_str("the quick brown fox jumps over the lazy dog"),
                          .ticket = slice_str("OPS-1"),
                          .max_uses = rule->max_uses,
                          .break_glass = rule->break_glass};
    terms.binding.spiffe_id = slice_str("spiffe://x/host/a");
    terms.binding.certificate_sha256 = slice_str("0123456789abcdef0123456789abcdef");
    terms.binding.networks[terms.binding.n_networks++] = slice_str("10.0.0.0/8");
    return terms;
}

/* Checks that policy_still_allows agrees with a new decision, to which this test applies no usage limits. An existing
 * grant needs no login, its groups are unknown, and the special conditions of a role are not checked again. */
static void check_existing_grant(const struct policy *policy, struct policy_request request, bool is_allowed)
{
    struct policy_decision decision;
    const bool is_kept = policy_still_allows(policy, request.terms);
    CHECK(is_kept || !is_allowed);
    request.long_ago = true;
    CHECK(is_kept == lapse_is_ok(policy_decide(&policy, 1, &request, NULL, &decision, NULL)) ||
          admin_role_of_resource(request.terms->resource) != 0);
}

static void check_rule(const struct policy *policy, const struct policy_rule *rule)
{
    struct grant terms = terms_for(rule);
    struct policy_request request = {strip_wildcard(rule->requesters.items[0]), &terms, 1};
    struct policy_decision decision = {0};
    struct lapse_error error = {0};
    lapse_result result = policy_decide(&policy, 1, &request, NULL, &decision, &error);
    terms.requester = request.requester;
    if (lapse_is_ok(result))
        policy_fill_responsible(decision.rule, &request, &terms);
    check_existing_grant(policy, request, lapse_is_ok(result));
    CHECK((decision.rule != NULL) == lapse_is_ok(result) && error.code == result.code);
    CHECK(decision.rule == NULL || (!decision.rule->deny && !decision.needs_manual_approval));
    /* A request that is built from a deny rule must be denied. */
    CHECK(!rule->deny || result.code == LAPSE_PERMISSION_DENIED);
}

static void run_policy(struct slice bytes)
{
    struct policy *policy = NULL;
    struct lapse_error error = {0};
    if (!lapse_is_ok(policy_decode(bytes, &policy, &error))) {
        CHECK(policy == NULL && error.code == LAPSE_INVALID_ARGUMENT && error.message[0] != '\0');
        return;
    }
    check_encoding(policy, bytes);
    for (uint32_t i = 0; i < policy->n_rules; i++)
        check_rule(policy, &policy->rules[i]);
    policy_free(policy);
}

/* Splits the input at the first NUL. */
static void split_at_nul(struct slice input, struct slice *first, struct slice *second)
{
    const uint8_t *nul = input.len == 0 ? NULL : memchr(input.data, '\0', input.len);
    size_t len = nul == NULL ? input.len : (size_t)(nul - input.data);
    *first = slice_of(input.data, len);
    *second = nul == NULL ? (struct slice){0} : slice_of(nul + 1, input.len - len - 1);
}

static uint32_t count_characters(struct slice text)
{
    uint32_t n = 0;
    for (size_t i = 0; i < text.len; i++)
        n += (text.data[i] & 0xC0) != 0x80;
    return n;
}

static void run_text(struct slice input)
{
    struct slice pattern, text;
    struct lapse_error error = {0};
    uint32_t fewest, most;
    split_at_nul(input, &pattern, &text);
    if (!lapse_is_ok(text_pattern_validate(pattern, &error))) {
        CHECK(error.code == LAPSE_INVALID_ARGUMENT && error.message[0] != '\0');
        return;
    }
    text_pattern_lengths(pattern, &fewest, &most);
    CHECK(fewest <= most && fewest <= LIMIT_TEXT_STATES);
    if (text_matches(pattern, text) && pattern.len > 0)
        CHECK(count_characters(text) >= fewest && count_characters(text) <= most);
}

static void run_principal(struct slice input)
{
    struct slice pattern, principal;
    split_at_nul(input, &pattern, &principal);
    bool matches = principal_matches(pattern, principal);
    CHECK(!matches || (pattern.len > 0 && principal.len > 0));
    bool open = pattern.len > 0 && pattern.data[pattern.len - 1] == '*';
    CHECK(open || matches == (pattern.len > 0 && slice_equal(pattern, principal)));
    if (!open || pattern.len < 2)
        return;
    /* A shorter prefix must match everything that a longer one matches. */
    uint8_t *shorter = mem_alloc(pattern.len - 1);
    memcpy(shorter, pattern.data, pattern.len - 1);
    shorter[pattern.len - 2] = '*';
    CHECK(!matches || principal_matches(slice_of(shorter, pattern.len - 1), principal));
    free(shorter);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const runs[])(struct slice input) = {run_policy, run_text, run_principal};
    if (size == 0)
        return 0;
    uint8_t *copy = mem_alloc(size - 1);
    if (size > 1)
        memcpy(copy, data + 1, size - 1);
    runs[data[0] % ARRAY_LEN(runs)](slice_of(copy, size - 1));
    free(copy);
    return 0;
}
