/* Stores policies. Their objects contain the encoded form, and the index has them decoded, in evaluation order.
 *
 *   APPLY_POLICY --> object (version = its event's revision) --> store/lookup/policy_index.h
 *   REQUEST      --> policies_decide(): policy_decide() over the index, with the store's data about the subject
 *
 * A version is the revision of the event that created it. A version is therefore never reused, even if the policy was
 * removed in between, and a grant's policy version identifies that event in the audit log. */
#include "store/policy/policies.h"

#include "proto/grant/identifiers.h"
#include "store/grants/bulk_revocations.h"
#include "store/grants/mover_queue.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/policy_index.h"
#include "store/policy/limits.h"

static uint32_t rules_in_all(const struct store *store)
{
    return store->policies == NULL ? 0 : store->policies->n_rules;
}

/* --- Validating objects in a snapshot ----------------------------------------------------------------------------- */

static const char *check_decoded(const struct store *store, const struct object *object, const struct policy *policy)
{
    if (!slice_equal(policy->name, object->name) || object->due_ms != 0 || policy->removed.len > 0)
        return "a policy does not match its object";
    if (policy->version == 0 || policy->version != policy->revision || policy->revision > store->revision ||
        policy->applied_by.len == 0 || policy->applied_ms == 0 || policy->applied_ms > store->time_ms)
        return "a policy has an invalid version, author or time";
    return policy->n_rules > LIMIT_POLICY_RULES - rules_in_all(store) ? "too many rules" : NULL;
}

static const char *check_policy_object(const struct store *store, const struct object *object)
{
    struct policy *policy;
    if (!lapse_is_ok(policy_decode(object->value, &policy, NULL)))
        return "invalid policy";
    const char *reason = check_decoded(store, object, policy);
    policy_free(policy);
    return reason;
}

const struct object_module policy_module = {.check = check_policy_object};

/* --- APPLY_POLICY, REMOVE_POLICY ---------------------------------------------------------------------------------- */

lapse_result policies_validate_put(const struct command *command, struct lapse_error *error)
{
    struct policy *policy;
    lapse_result result = policy_decode(command->apply_policy.policy, &policy, error);
    if (!lapse_is_ok(result))
        return result;
    if (policy->version != 0 || policy->applied_by.len > 0 || policy->applied_ms != 0 || policy->revision != 0 ||
        policy->removed.len > 0)
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                       "policy: the cluster sets version, applied_by, applied_ms, revision and removed; omit them");
    policy_free(policy);
    return result;
}

lapse_result policies_validate_remove(const struct command *command, struct lapse_error *error)
{
    return object_name_validate(command->remove_policy.name, "policy", error);
}

static lapse_result check_version(struct apply *apply, const struct policy *was)
{
    uint64_t expected = apply->command->apply_policy.expected_version;
    if (expected == 0 || (was != NULL && was->version == expected))
        return lapse_ok();
    if (was == NULL)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the policy does not exist, so it has no version %llu; check the list of policies",
                          (unsigned long long)expected);
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "the policy has version %llu, not %llu; review the changes and apply it again",
                      (unsigned long long)was->version, (unsigned long long)expected);
}

static lapse_result check_capacity(struct apply *apply, const struct policy *was, const struct policy *policy)
{
    const struct store *store = apply->store;
    uint32_t others = rules_in_all(store) - (was == NULL ? 0 : was->n_rules);
    if (was == NULL && store->objects.kinds[OBJECT_POLICY].n == LIMIT_POLICIES)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has reached the limit of %u policies; remove one", LIMIT_POLICIES);
    if (policy->n_rules > LIMIT_POLICY_RULES - others)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the policies would have %u rules in total; the limit is %u", others + policy->n_rules,
                          LIMIT_POLICY_RULES);
    return lapse_ok();
}

/* Encodes the policy as it would be stored. */
static lapse_result encode_policy(struct apply *apply, const struct policy *policy, struct buf *bytes)
{
    buf_init(bytes, LIMIT_OBJECT_BYTES);
    if (lapse_is_ok(policy_encode(policy, bytes)))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                      "policy has more than %u bytes; split it into two policies", LIMIT_OBJECT_BYTES);
}

/* Sets `*same` if the stored policy is identical. Applying an identical policy changes nothing, so a deployment
 * pipeline can apply its policies in every run. */
static lapse_result is_applied(struct apply *apply, const struct policy *was, const struct policy *policy, bool *same)
{
    struct policy as_was = *policy;
    struct buf bytes = {0};
    as_was.version = was->version;
    as_was.revision = was->revision;
    as_was.applied_by = was->applied_by;
    as_was.applied_ms = was->applied_ms;
    lapse_result result = encode_policy(apply, &as_was, &bytes);
    const struct object *object = object_find(&apply->store->objects, OBJECT_POLICY, policy->name);
    *same = lapse_is_ok(result) && slice_equal(buf_slice(&bytes), object->value);
    buf_free(&bytes);
    return result;
}

static lapse_result report_unchanged(struct apply *apply, const struct policy *was)
{
    apply->outcome->repeated = true;
    apply->outcome->revision = was->revision;
    apply->outcome->time_ms = was->applied_ms;
    return lapse_ok();
}

static struct store_filter filter_of(const struct policy *policy)
{
    return (struct store_filter){.policy = policy->name};
}

/* Returns true if one command can determine that the policy's new version affects no more people than may lose access
 * without confirmation. */
static bool affects_few(const struct apply *apply, const struct index_list *list)
{
    const struct store *store = apply->store;
    string_id subjects[LIMIT_BULK_REVOCATION_EVALUATED];
    uint32_t n = 0;
    if (list->count > ARRAY_LEN(subjects))
        return false;
    for (uint32_t slot = list->head; slot != 0; slot = index_next(store, INDEX_POLICY, list->string, slot)) {
        uint32_t i = 0;
        while (i < n && subjects[i] != store_record(store, slot)->subject)
            i++;
        if (i == n && !grant_state_is_ended(state_at(store, slot, apply->now_ms)) && policies_disallow(store, slot))
            subjects[n++] = store_record(store, slot)->subject;
    }
    return n <= store_lifecycle(store).movers_max;
}

/* Revokes the grants under earlier versions that this version no longer allows. If many people may be affected,
 * movers.c revokes the grants instead, after it has counted the affected people. */
static void revoke_disallowed(struct apply *apply, const struct policy *policy)
{
    const struct index_list *list = index_find(apply->store, INDEX_POLICY, policy->name);
    if (!policy->revoke_disallowed || list == NULL || !affects_few(apply, list))
        return;
    const struct bulk_revocation bulk_revocation = {.filter = filter_of(policy),
                                                    .by = apply->command->principal,
                                                    .reason =
                                                        slice_str("a newer version of its policy does not allow it")};
    bulk_revocations_begin(apply, &bulk_revocation, true);
}

uint64_t policies_revoke_disallowed(struct apply *apply, struct slice name, uint32_t *evaluated_max)
{
    const struct policy *policy = policies_find(apply->store, name);
    const struct index_list *list = index_find(apply->store, INDEX_POLICY, name);
    const uint64_t before = apply->store->revision;
    if (!policy->revoke_disallowed || list == NULL || list->count > *evaluated_max)
        return 0;
    *evaluated_max -= list->count;
    revoke_disallowed(apply, policy);
    return apply->store->revision > before ? before + 1 : 0;
}

static lapse_result check_apply(struct apply *apply, const struct policy *was, const struct policy *policy)
{
    lapse_result result = check_version(apply, was);
    return lapse_is_ok(result) ? check_capacity(apply, was, policy) : result;
}

static lapse_result store_policy(struct apply *apply, struct policy *policy)
{
    struct buf bytes;
    policy->version = policy->revision = apply->store->revision + 1;
    policy->applied_by = apply->command->principal;
    policy->applied_ms = apply->now_ms;
    lapse_result result = encode_policy(apply, policy, &bytes);
    if (apply_acts(apply, result)) {
        objects_publish(apply, STORE_EVENT_POLICY_APPLIED,
                        &(struct object){.kind = OBJECT_POLICY, .name = policy->name, .value = buf_slice(&bytes)});
        if (!apply->is_item)
            revoke_disallowed(apply, policy);
        movers_lost(apply, slice_str("*"));
    }
    buf_free(&bytes);
    return result;
}

lapse_result policies_apply_put(struct apply *apply)
{
    struct policy *policy;
    bool same = false;
    lapse_result result = policy_decode(apply->command->apply_policy.policy, &policy, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    const struct policy *was = policies_find(apply->store, policy->name);
    result = check_apply(apply, was, policy);
    if (lapse_is_ok(result) && was != NULL)
        result = is_applied(apply, was, policy, &same);
    if (lapse_is_ok(result))
        result = same ? report_unchanged(apply, was) : store_policy(apply, policy);
    policy_free(policy);
    return result;
}

/* Grants under the policy remain valid. After the last policy is removed, the built-in rule, which requires one
 * approver, applies again. */
lapse_result policies_apply_remove(struct apply *apply)
{
    const struct command *command = apply->command;
    const struct policy *was = policies_find(apply->store, command->remove_policy.name);
    struct buf bytes;
    if (was == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "policy %.*s not found; check the list of policies",
                          (int)command->remove_policy.name.len, (const char *)command->remove_policy.name.data);
    if (!apply_acts(apply, lapse_ok()))
        return lapse_ok();
    struct policy last = *was;
    last.removed = command->remove_policy.reason;
    /* The buffer must hold the stored policy plus the reason for its removal. */
    buf_init(&bytes, LIMIT_OBJECT_BYTES + LIMIT_REASON + 8);
    lapse_result result = policy_encode(&last, &bytes);
    CHECK(lapse_is_ok(result));
    objects_delete(
        apply, STORE_EVENT_POLICY_REMOVED, OBJECT_POLICY, command->remove_policy.name,
        &(struct object){.kind = OBJECT_POLICY, .name = command->remove_policy.name, .value = buf_slice(&bytes)});
    movers_lost(apply, slice_str("*"));
    buf_free(&bytes);
    return result;
}
