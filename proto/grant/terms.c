#include "proto/grant/terms.h"

#include "base/check.h"
#include "proto/grant/hash.h"
#include "proto/grant/identifiers.h"
#include "proto/limits.h"

#define CERTIFICATE_SHA256_BYTES 32

/* An attribute that is not set leaves the hash unchanged, so nodes of an older release compute the same hash. */
static uint64_t hash_attributes(uint64_t hash, const struct grant *terms)
{
#define HASH_STRING(name, max, number, ...)                                                                            \
    if (terms->name.len > 0)                                                                                           \
        hash = hash_chain_text(hash_chain(hash, &(uint32_t){number}, sizeof(uint32_t)), terms->name);
#define HASH_NUMBER(name, max, number, ...)                                                                            \
    if (terms->name > 0)                                                                                               \
        hash = hash_chain(hash, (uint32_t[]){number, terms->name}, 2 * sizeof(uint32_t));
    GRANT_STRINGS(HASH_STRING)
    GRANT_NUMBERS(HASH_NUMBER)
    return hash;
}

uint64_t terms_hash(uint64_t hash, const struct grant *terms)
{
    const struct grant_binding *binding = &terms->binding;
    const struct slice strings[] = {terms->subject, terms->resource,    terms->justification,
                                    terms->policy,  binding->spiffe_id, binding->certificate_sha256};
    uint64_t numbers[] = {(uint64_t)terms->deadline_ms,
                          (uint64_t)terms->duration_ms,
                          (uint64_t)terms->not_before_ms,
                          (uint64_t)terms->pending_until_ms,
                          terms->policy_version,
                          (uint64_t)terms->max_uses << 1 | terms->break_glass,
                          (uint64_t)terms->n_actions << 32 | binding->n_networks << 16 | terms->n_labels,
                          0,
                          0};
    memcpy(&numbers[7], terms->parent.bytes, sizeof terms->parent.bytes);
    hash = hash_chain(hash, numbers, sizeof numbers);
    for (size_t i = 0; i < ARRAY_LEN(strings); i++)
        hash = hash_chain_text(hash, strings[i]);
    for (uint32_t i = 0; i < terms->n_actions; i++)
        hash = hash_chain_text(hash, terms->actions[i]);
    for (uint32_t i = 0; i < binding->n_networks; i++)
        hash = hash_chain_text(hash, binding->networks[i]);
    for (uint32_t i = 0; i < terms->n_labels; i++)
        hash = hash_chain_text(hash_chain_text(hash, terms->labels[i].key), terms->labels[i].value);
    /* Hash `extends` only if it is set, so that other requests keep the hash that they had before extensions
     * existed. */
    if (!grant_id_is_zero(terms->extends))
        hash = hash_chain(hash, terms->extends.bytes, sizeof terms->extends.bytes);
    if (!grant_id_is_zero(terms->task_id))
        hash = hash_chain(hash_chain_text(hash, slice_str("task")), terms->task_id.bytes, sizeof terms->task_id.bytes);
    hash = hash_attributes(hash, terms);
    if (terms->responsible.len > 0)
        hash = hash_chain_text(hash_chain_text(hash, slice_str("responsible")), terms->responsible);
    /* The fields that come from the policy rule are not hashed, because the store adds them and no caller sends
     * them. */
    return hash;
}

lapse_result person_validate(struct slice name, const char *field, struct lapse_error *error)
{
    lapse_result result = principal_validate(name, field, error);
    if (lapse_is_ok(result) && !slice_starts_with(name, slice_str("user:")))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s must be a user, in the form \"user:NAME\"", field);
    return result;
}

static lapse_result validate_actions(const struct grant *terms, struct lapse_error *error)
{
    if (terms->n_actions == 0 || terms->n_actions > LIMIT_ACTIONS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "actions has %u elements; it must have 1 to %d",
                          terms->n_actions, LIMIT_ACTIONS);
    for (uint32_t i = 0; i < terms->n_actions; i++) {
        lapse_result result = action_validate(terms->actions[i], error);
        if (!lapse_is_ok(result))
            return result;
        if (i > 0 && slice_compare(terms->actions[i - 1], terms->actions[i]) >= 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "actions must be sorted and must not contain duplicates");
    }
    return lapse_ok();
}

static lapse_result validate_labels(const struct grant *terms, struct lapse_error *error)
{
    if (terms->n_labels > LIMIT_LABELS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "labels has %u elements; the limit is %d", terms->n_labels,
                          LIMIT_LABELS);
    for (uint32_t i = 0; i < terms->n_labels; i++) {
        const struct grant_label *label = &terms->labels[i];
        if (label->key.len == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "label key is missing");
        lapse_result result = printable_validate(label->key, LIMIT_LABEL_KEY, "label key", error);
        if (lapse_is_ok(result))
            result = printable_validate(label->value, LIMIT_LABEL_VALUE, "label value", error);
        if (!lapse_is_ok(result))
            return result;
        if (i > 0 && slice_compare(terms->labels[i - 1].key, label->key) >= 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "labels must be sorted by key and must not contain duplicate keys");
    }
    return lapse_ok();
}

static lapse_result validate_binding(const struct grant_binding *binding, struct lapse_error *error)
{
    struct slice id = binding->spiffe_id;
    lapse_result result = id.len > 0 ? principal_validate(id, "binding.spiffe_id", error) : lapse_ok();
    /* A person's SPIFFE ID has already been canonicalized to "user:NAME". */
    if (lapse_is_ok(result) && id.len > 0 && !slice_starts_with(id, slice_str("spiffe://")) &&
        !slice_starts_with(id, slice_str("user:")))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "binding.spiffe_id must be a SPIFFE ID, in the form spiffe://DOMAIN/PATH");
    if (!lapse_is_ok(result))
        return result;
    if (binding->certificate_sha256.len != 0 && binding->certificate_sha256.len != CERTIFICATE_SHA256_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "binding.certificate_sha256 must have 32 bytes");
    if (binding->n_networks > LIMIT_NETWORKS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "binding.networks has %u elements; the limit is %d",
                          binding->n_networks, LIMIT_NETWORKS);
    for (uint32_t i = 0; i < binding->n_networks && lapse_is_ok(result); i++)
        result = network_validate(binding->networks[i], error);
    return result;
}

static lapse_result validate_attributes(const struct grant *terms, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
#define VALIDATE_STRING(name, max, ...)                                                                                \
    if (lapse_is_ok(result))                                                                                           \
        result = printable_validate(terms->name, max, #name, error);
#define VALIDATE_NUMBER(name, max, ...)                                                                                \
    if (lapse_is_ok(result) && terms->name > (max))                                                                    \
        result = lapse_fail(error, LAPSE_OUT_OF_RANGE, #name " is %u; it must be at most %u", terms->name,             \
                            (unsigned)(max));
    GRANT_STRINGS(VALIDATE_STRING)
    GRANT_NUMBERS(VALIDATE_NUMBER)
    return result;
}

static lapse_result validate_strings(const struct grant *terms, struct lapse_error *error)
{
    lapse_result result = text_validate(terms->justification, LIMIT_JUSTIFICATION, "justification", error);
    if (lapse_is_ok(result))
        result = validate_attributes(terms, error);
    if (lapse_is_ok(result))
        result = printable_validate(terms->policy, LIMIT_POLICY, "policy", error);
    if (lapse_is_ok(result) && terms->responsible.len > 0)
        result = person_validate(terms->responsible, "responsible", error);
    return result;
}

static lapse_result validate_time(int64_t time_ms, const char *field, struct lapse_error *error)
{
    if (time_ms < -LIMIT_TIME_MS_MAX || time_ms > LIMIT_TIME_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                          "%s is out of range; specify it in milliseconds since the Unix epoch", field);
    return lapse_ok();
}

static lapse_result validate_numbers(const struct grant *terms, struct lapse_error *error)
{
    if (terms->duration_ms < 0 || terms->duration_ms > LIMIT_DURATION_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "the duration must be greater than 0 and at most %lld days",
                          (long long)(LIMIT_DURATION_MS_MAX / 86400000));
    if (terms->max_uses > LIMIT_USES_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "max_uses must be at most %u", LIMIT_USES_MAX);
    lapse_result result = validate_time(terms->deadline_ms, "deadline", error);
    if (lapse_is_ok(result))
        result = validate_time(terms->not_before_ms, "not_before", error);
    if (lapse_is_ok(result))
        result = validate_time(terms->pending_until_ms, "pending_until", error);
    return result;
}

lapse_result terms_validate(const struct grant *terms, struct lapse_error *error)
{
    lapse_result result = principal_validate(terms->subject, "subject", error);
    if (lapse_is_ok(result))
        result = length_validate(terms->subject, LIMIT_SUBJECT, "subject", error);
    if (lapse_is_ok(result))
        result = resource_validate(terms->resource, true, error);
    if (lapse_is_ok(result))
        result = validate_actions(terms, error);
    if (lapse_is_ok(result))
        result = validate_strings(terms, error);
    if (lapse_is_ok(result))
        result = validate_binding(&terms->binding, error);
    if (lapse_is_ok(result))
        result = validate_labels(terms, error);
    if (lapse_is_ok(result))
        result = validate_numbers(terms, error);
    return result;
}

lapse_result terms_validate_extension(const struct grant *terms, struct lapse_error *error)
{
    const struct grant_binding *binding = &terms->binding;
    const bool has_presenter = terms->requested_via.len > 0; /* The presenter is stored as the subject. */
    bool has_inherited_fields = (terms->subject.len > 0 && !has_presenter) || terms->resource.len > 0 ||
                                terms->n_actions > 0 || terms->n_labels > 0 || binding->spiffe_id.len > 0 ||
                                binding->certificate_sha256.len > 0 || binding->n_networks > 0;
    if (has_inherited_fields || !grant_id_is_zero(terms->parent) || terms->not_before_ms != 0 || terms->max_uses > 0 ||
        terms->break_glass)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "an extension inherits the parameters of its grant and starts immediately; omit subject, "
                          "resource, actions, binding, labels, parent, not_before, max_uses and break_glass");
    lapse_result result = has_presenter ? principal_validate(terms->subject, "subject", error) : lapse_ok();
    if (lapse_is_ok(result))
        result = validate_strings(terms, error);
    return lapse_is_ok(result) ? validate_numbers(terms, error) : result;
}
