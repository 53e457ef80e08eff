/* Role grants give the role approver, operator or auditor for a few hours, through a grant on lapse/roles/NAME.
 *
 * The policy engine decides which requests become such grants (proto/policy/policy_decide.c). This file keeps a list of
 * the live role grants, sorted by subject. Looking up a principal's roles therefore costs one comparison if that list
 * is empty, and a binary search otherwise. The role itself is not stored: it applies exactly while the grant allows
 * access.
 *
 * The holder of a role grant may run routine commands, but no command that determines who has admin roles later.
 * role_grants_permit() lists the allowed commands, so a new command is denied until it is added there. */
#include "store/lookup/role_grants.h"

#include "proto/model.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/groups.h"
#include "store/lookup/limits.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/login_lookup.h"

/* --- The list ----------------------------------------------------------------------------------------------------- */

static uint32_t role_of(const struct store *store, uint32_t slot)
{
    return admin_role_of_resource(store_string(store, store_record(store, slot)->resource));
}

static struct slice subject_at(const struct store *store, uint32_t i)
{
    return store_string(store, store_record(store, store->role_grants.slots[i])->subject);
}

/* Returns the position of the first grant whose subject is not less than `subject`. */
static uint32_t first_of(const struct store *store, struct slice subject)
{
    uint32_t low = 0, high = store->role_grants.n;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (slice_compare(subject_at(store, middle), subject) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool is_of(const struct store *store, uint32_t i, struct slice subject)
{
    return i < store->role_grants.n && slice_equal(subject_at(store, i), subject);
}

void role_grants_mark(struct store *store, uint32_t slot, bool live)
{
    struct role_grants *list = &store->role_grants;
    const struct grant_record *record = store_record(store, slot);
    if (role_of(store, slot) == 0)
        return;
    uint32_t at = first_of(store, store_string(store, record->subject));
    if (live) {
        ARRAY_GROW(list->slots, list->n, list->capacity);
        memmove(list->slots + at + 1, list->slots + at, (list->n++ - at) * sizeof list->slots[0]);
        list->slots[at] = slot;
        return;
    }
    while (at < list->n && list->slots[at] != slot)
        at++;
    CHECK(at < list->n);
    memmove(list->slots + at, list->slots + at + 1, (--list->n - at) * sizeof list->slots[0]);
}

void role_grants_link(struct store *store)
{
    for (uint32_t role = ROLE_APPROVER; role <= ROLE_AUDITOR; role <<= 1) {
        const struct index_list *list = index_find(store, INDEX_RESOURCE, admin_role_resource(role));
        for (uint32_t slot = list == NULL ? 0 : list->head; slot != 0;
             slot = index_next(store, INDEX_RESOURCE, list->string, slot))
            if (!grant_state_is_ended((enum grant_state)store_record(store, slot)->state))
                role_grants_mark(store, slot, true);
    }
}

lapse_result role_grants_check_capacity(struct apply *apply, const struct grant *terms)
{
    const struct store *store = apply->store;
    if (admin_role_of_resource(terms->resource) == 0)
        return lapse_ok();
    if (is_of(store, first_of(store, terms->subject) + LIMIT_ROLE_GRANTS_PER_SUBJECT - 1, terms->subject))
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%.*s has %u grants and open requests for roles, which is the limit; drop or cancel one",
                          TRUNCATED(terms->subject), LIMIT_ROLE_GRANTS_PER_SUBJECT);
    if (store->role_grants.n >= LIMIT_ROLE_GRANTS)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "the cluster has reached the limit of %u grants and open requests for roles; revoke or deny some",
            LIMIT_ROLE_GRANTS);
    return lapse_ok();
}

uint32_t role_grants_roles(const struct store *store, struct slice principal, int64_t now_ms, int64_t *until_ms)
{
    uint32_t roles = 0;
    for (uint32_t i = first_of(store, principal); is_of(store, i, principal); i++) {
        uint32_t slot = store->role_grants.slots[i];
        const struct grant_record *record = store_record(store, slot);
        const struct grant_query query = {.subject = principal, .resource = store_string(store, record->resource)};
        if (state_at(store, slot, now_ms) != GRANT_ACTIVE || locks_deny(store, &query, now_ms))
            continue;
        int64_t deadline_ms = (int64_t)u48_get(record->deadline_ms);
        if (until_ms != NULL)
            *until_ms = roles == 0 ? deadline_ms : min_i64(*until_ms, deadline_ms);
        roles |= role_of(store, slot);
    }
    return roles;
}

/* --- Restrictions on holders of role grants ----------------------------------------------------------------------- */

/* Returns the roles that are assigned directly to any of the person's names, not through a group or prefix. An
 * offboarding removes these roles. */
static uint32_t own_roles_of(const struct store *store, struct slice name)
{
    const struct slice person = accounts_person(store, name);
    const struct object *at = NULL;
    uint32_t roles = roles_bound(&store->roles, person);
    while (accounts_next_name(store, person, &at, &name))
        roles |= roles_bound(&store->roles, name);
    return roles;
}

/* Returns true if one of the person's names has a role grant or has requested one. */
static bool has_role_grant(const struct store *store, struct slice name)
{
    const struct slice person = accounts_person(store, name);
    const struct object *at = NULL;
    bool has = is_of(store, first_of(store, person), person);
    while (!has && accounts_next_name(store, person, &at, &name))
        has = is_of(store, first_of(store, name), name);
    return has;
}

/* Returns the long-term admin roles of all of the person's names and last known groups, even if the person is
 * locked. */
static uint32_t standing_admin_roles_of(const struct store *store, struct slice name)
{
    const struct slice person = accounts_person(store, name);
    const struct object *at = NULL;
    struct login login;
    const struct groups groups = groups_of(store, person, &login);
    uint32_t roles = roles_of(&store->roles, person);
    for (uint32_t i = 0; i < groups.n; i++)
        roles |= roles_of(&store->roles, groups.names[i]);
    while (accounts_next_name(store, person, &at, &name))
        roles |= roles_of(&store->roles, name);
    return roles & ADMIN_ROLE_MASK;
}

/* Returns true if lifting or shortening the lock with this name could restore an admin role. */
static bool lock_blocks_admin_role(const struct store *store, struct slice name)
{
    const struct object *object = object_find(&store->objects, OBJECT_LOCK, name);
    struct lock lock;
    if (object == NULL || !lapse_is_ok(lock_decode(object->value, &lock, NULL)))
        return false;
    if (lock.kind == LOCK_SUBJECT)
        return standing_admin_roles_of(store, lock.target) != 0 || has_role_grant(store, lock.target);
    return lock.kind == LOCK_RESOURCE && admin_roles_overlap(lock.target);
}

/* Returns true if the policy affects admin roles. A deny rule counts even if its resource pattern merely overlaps a
 * role's resource, because it can deny requests for that role. */
static bool affects_admin_roles(const struct policy *policy)
{
    bool decides = false;
    for (uint32_t r = 0; policy != NULL && r < policy->n_rules; r++)
        for (uint32_t i = 0; i < policy->rules[r].resources.n; i++) {
            struct slice resource = policy->rules[r].resources.items[i];
            decides = decides ||
                      (policy->rules[r].deny ? admin_roles_overlap(resource) : admin_role_of_resource(resource) != 0);
        }
    return decides;
}

/* Returns true if the policy, which may be NULL, has exactly this rule. */
static bool has_rule(const struct policy *policy, const struct policy_rule *rule)
{
    for (uint32_t i = 0; policy != NULL && i < policy->n_rules; i++) {
        if (!slice_equal(policy->rules[i].name, rule->name))
            continue;
        struct buf both;
        buf_init(&both, 2 * LIMIT_OBJECT_BYTES);
        struct wire_writer writer = wire_writer(&both);
        policy_rule_write(&writer, rule);
        const size_t len = both.len;
        policy_rule_write(&writer, &policy->rules[i]);
        bool same = !writer.failed && slice_equal(slice_of(both.data, len), slice_of(both.data + len, both.len - len));
        buf_free(&both);
        return same;
    }
    return false;
}

/* A policy outlasts its author's role grant. It is unknown whether one of its patterns matches the author, so any
 * access that it newly allows must require a second person. */
static const char *find_refusal_in_policy(const struct store *store, const struct command *command)
{
    struct policy *policy = NULL, *was = NULL;
    const char *refusal = NULL;
    if (command->type == COMMAND_APPLY_POLICY)
        CHECK(lapse_is_ok(policy_decode(command->apply_policy.policy, &policy, NULL)));
    const struct object *object =
        object_find(&store->objects, OBJECT_POLICY, policy != NULL ? policy->name : command->remove_policy.name);
    if (object != NULL)
        CHECK(lapse_is_ok(policy_decode(object->value, &was, NULL)));
    if (affects_admin_roles(was) || affects_admin_roles(policy))
        refusal = "change a policy that allows or denies a role";
    else if (policy == NULL && was != NULL && store->objects.kinds[OBJECT_POLICY].n == 1)
        refusal = "remove the last policy"; /* The built-in rule has no author for apply_approve.c to check. */
    for (uint32_t i = 0; refusal == NULL && policy != NULL && i < policy->n_rules; i++)
        if ((policy->rules[i].automatic || policy->rules[i].self_approval) && !has_rule(was, &policy->rules[i]))
            refusal = "add or change a rule that grants access without another person's approval";
    policy_free(policy);
    policy_free(was);
    return refusal;
}

static bool reviews_role(const struct store *store, struct grant_id grant)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct review review;
    grant_id_format(grant, id);
    const struct object *object = object_find(&store->objects, OBJECT_REVIEW, slice_str(id));
    return object != NULL && review_decode(object->value, &review) == NULL &&
           admin_role_of_resource(review.resource) != 0;
}

static bool names_role(const struct eligibility *eligibility)
{
    for (uint32_t i = 0; i < eligibility->n_resources; i++)
        if (admin_role_of_resource(eligibility->resources[i]) != 0)
            return true;
    return false;
}

/* The cluster cannot tell which workloads a person controls, so a temporary operator could make their own workload
 * eligible beyond the expiry of their role. */
static const char *find_refusal_in_eligibility(const struct store *store, const struct command *command)
{
    struct eligibility put = {.name = command_get_name(command)}, was = {0};
    if (command->type == COMMAND_PUT_ELIGIBILITY)
        CHECK(lapse_is_ok(eligibility_decode(command->put_eligibility.eligibility, false, &put, NULL)));
    const struct object *object = object_find(&store->objects, OBJECT_ELIGIBILITY, put.name);
    if (object != NULL)
        was = eligibility_of(object);
    if (names_role(&put) || names_role(&was))
        return "change who is eligible for a role";
    const struct slice member = command->type == COMMAND_PUT_ELIGIBILITY ? put.member : was.member;
    if (command->type == COMMAND_REMOVE_ELIGIBILITY || member.len == 0 ||
        slice_starts_with(member, slice_str("user:")) || slice_starts_with(member, slice_str(GROUP_PREFIX)))
        return NULL;
    return "add, change or certify an eligibility that may apply to a workload";
}

#define LIFTS_LOCK "lift or change a lock that blocks a user's role"
#define BLOCKS_OPERATOR "lock, offboard or log out a standing operator"

/* Describes the part of the command that requires an assigned role instead of a role from a grant, or returns NULL. The
 * command has been validated. */
static const char *find_refusal(const struct store *store, const struct command *command, uint32_t slot)
{
    struct lock lock;
    char name[LOCK_NAME_SIZE];
    struct slice subject;
    switch (command->type) {
    case COMMAND_DENY:
    case COMMAND_CANCEL:
    case COMMAND_REVOKE:
    case COMMAND_BULK_REVOKE:
    case COMMAND_VERIFY_REVOCATIONS:
    case COMMAND_TERMINATE_SESSION:
    case COMMAND_PREFER_LEADER:
    case COMMAND_RESOLVE_EXPOSURE:
    case COMMAND_APPLY_CHANGES: /* Each item of a change set is checked separately. */
        return NULL;
    case COMMAND_CLOSE_REVIEW:
        return reviews_role(store, command->close_review.grant) ? "review a break-glass grant of a role" : NULL;
    case COMMAND_APPROVE:
        /* The holder of a role grant may approve neither their own next role grant, nor that of their approver. */
        return role_of(store, slot) != 0 ? "approve a request for a role" : NULL;
    case COMMAND_SET_ROLES:
        return ((command->set_roles.roles | roles_bound(&store->roles, command->set_roles.member)) &
                ~(uint32_t)ROLE_REQUESTER) != 0
                   ? "assign or remove a role other than requester"
                   : NULL;
    case COMMAND_APPLY_POLICY:
    case COMMAND_REMOVE_POLICY:
        return find_refusal_in_policy(store, command);
    case COMMAND_PUT_ELIGIBILITY:
    case COMMAND_REMOVE_ELIGIBILITY:
    case COMMAND_CERTIFY_ELIGIBILITY:
        return find_refusal_in_eligibility(store, command);
    case COMMAND_UNLOCK:
        return lock_blocks_admin_role(store, command->unlock.name) ? LIFTS_LOCK : NULL;
    case COMMAND_LOCK:
        CHECK(lapse_is_ok(lock_decode(command->lock.lock, &lock, NULL)));
        if (lock_blocks_admin_role(store, lock_name(lock.kind, lock.target, name)))
            return LIFTS_LOCK;
        if (lock.kind != LOCK_SUBJECT)
            return NULL;
        subject = lock.target;
        break;
    case COMMAND_OFFBOARD:
        subject = command->offboard.subject;
        if ((standing_admin_roles_of(store, subject) & ROLE_OPERATOR) == 0 &&
            (own_roles_of(store, subject) & ~(uint32_t)ROLE_REQUESTER) != 0)
            return "offboard a user who has a role other than requester (you can lock them instead)";
        break;
    case COMMAND_LOG_OUT:
        subject = logins_subject_of(command);
        break;
    default:
        return "perform this operation";
    }
    return subject.len <= LIMIT_PRINCIPAL && (standing_admin_roles_of(store, subject) & ROLE_OPERATOR) != 0
               ? BLOCKS_OPERATOR
               : NULL;
}

lapse_result role_grants_permit(const struct store *store, const struct command *command, uint32_t slot,
                                struct lapse_error *error)
{
    const char *refusal = find_refusal(store, command, slot);
    const bool approves = command->type == COMMAND_APPROVE || command->type == COMMAND_CLOSE_REVIEW;
    const char *role = approves ? "approver" : "operator";
    if (refusal == NULL)
        return lapse_ok();
    return lapse_fail(error, LAPSE_PERMISSION_DENIED, "%.*s is a temporary %s, and may not %s: ask a standing %s",
                      TRUNCATED(command->principal), role, refusal, role);
}
