/* Change sets: several commands that are applied atomically (docs/design/governance.md#change-sets).
 *
 *   check for concurrent changes --> trial run --> roll back --> apply all --> revoke grants --> final event
 *
 * An item may depend on the previous item, so the store must apply the items to find out whether all are allowed. The
 * trial run applies the items' commands to the store itself and emits no events. Items change objects, role assignments
 * and local domains, which can be rolled back. Items never change a grant. */
#include "store/operations/change_sets.h"

#include <stdlib.h>

#include "proto/model.h"
#include "store/changes/events.h"
#include "store/changes/objects.h"
#include "store/identity/issuers.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/permissions.h"
#include "store/lookup/policy_index.h"
#include "store/operations/apply.h"
#include "store/operations/command_validate.h"
#include "store/policy/policies.h"
#include "store/policy/role_expiry.h"

/* Prefixes the error message with the item's name. */
static lapse_result fail_for(const struct change_item *item, struct lapse_error *error, const struct lapse_error *cause)
{
    const struct lapse_error copy = *cause;
    return lapse_fail(error, copy.code, "%s %.*s: %s", item_kind_label(item->kind), TRUNCATED(item->name),
                      copy.message);
}

lapse_result change_sets_validate(const struct command *command, struct lapse_error *error)
{
    struct change_set set;
    struct change_item item;
    struct lapse_error cause;
    lapse_result result = change_set_decode(command->apply_changes.changes, &set, error);
    while (lapse_is_ok(result) && change_item_next(&set.items, &item)) {
        const struct command one = change_item_command(command, &set, &item);
        if (!lapse_is_ok(command_validate(&one, &cause)))
            result = fail_for(&item, error, &cause);
    }
    return result;
}

/* --- Concurrent changes ------------------------------------------------------------------------------------------- */

/* Returns true if the member's roles are still as the caller read them. The first operator's role assignment gets its
 * expiry automatically, so an assignment that was read without an expiry may have one now. */
static bool has_roles_as_read(const struct store *store, const struct change_item *item)
{
    const struct object *object = object_find(&store->objects, OBJECT_ROLE_EXPIRY, item->name);
    struct role_expiry term = {0};
    CHECK(object == NULL || role_expiry_read(object->value, &term));
    return roles_bound(&store->roles, item->name) == member_roles_bits(&item->expected_roles) &&
           slice_equal(roles_scope(&store->roles, item->name), item->expected_roles.scope) &&
           (item->expected_roles.expires_ms == 0 || (term.expires_ms == item->expected_roles.expires_ms &&
                                                     slice_equal(term.owner, item->expected_roles.owner)));
}

static bool is_as_read(const struct store *store, const struct change_item *item)
{
    const struct object *object;
    struct slice domains = local_domains_list(&store->local_domain_set), domain;
    switch (item->kind) {
    case ITEM_DOMAIN:
        while (scope_next(&domains, &domain))
            if (slice_equal(domain, item->name))
                return item->remove;
        return !item->remove;
    case ITEM_ISSUER:
        return issuers_version(object_find(&store->objects, OBJECT_ISSUER, item->name)) == item->version;
    case ITEM_POLICY:
        return policies_version(store, item->name) == item->version;
    case ITEM_ELIGIBILITY:
        object = object_find(&store->objects, OBJECT_ELIGIBILITY, item->name);
        return (object == NULL ? 0 : eligibility_of(object).revision) == item->version;
    default:
        return has_roles_as_read(store, item);
    }
}

static lapse_result check_items(struct apply *apply, struct slice items)
{
    struct change_item item;
    while (change_item_next(&items, &item)) {
        if (!is_as_read(apply->store, &item))
            return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                              "%s %.*s: changed since it was read; review the differences again (lapse diff)",
                              item_kind_label(item.kind), TRUNCATED(item.name));
        /* Reject the removal of a domain. The store has no record of which certificates use the domain, so the removal
         * might take the roles from all operators. */
        if (item.kind == ITEM_DOMAIN && item.remove)
            return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                              "domain %.*s: removing it would remove its users' roles, possibly including yours; keep "
                              "it, or remove it explicitly (lapse cluster domains remove)",
                              TRUNCATED(item.name));
        /* Reject a domain that changes the caller's name. The remaining items would run under the old name, and could
         * bypass the checks that keep callers from changing their own access. */
        if (item.kind == ITEM_DOMAIN && principal_is_under(apply->command->principal, item.name))
            return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                              "domain %.*s: adding it would change your own name; add it separately first (lapse "
                              "cluster domains add)",
                              TRUNCATED(item.name));
    }
    return lapse_ok();
}

/* --- Trial run ---------------------------------------------------------------------------------------------------- */

/* Applies one item's command through the normal dispatch. Role assignments without an expiry get one only at the first
 * item that changes roles, because searching for them at each item would block a node for seconds. */
static lapse_result apply_item(struct apply *whole, const struct change_set *set, const struct change_item *item,
                               bool is_trial, bool *expiries_set)
{
    struct command command = change_item_command(whole->command, set, item);
    struct apply apply = {whole->store, &command,       whole->now_ms,   whole->on_event,
                          whole->arg,   whole->outcome, .is_item = true, .is_trial = is_trial};
    command.domains_revision = whole->store->local_domain_set.revision;
    if (item->kind == ITEM_ROLES && !*expiries_set) {
        role_expiries_begin(&apply, item->name);
        *expiries_set = true;
    }
    lapse_result result = command_dispatch(&apply);
    whole->outcome->repeated = false;
    whole->outcome->time_ms = whole->now_ms;
    whole->outcome->revision = 0;
    return result;
}

/* A copy of the store's state, apart from objects, that a change set's items may change. It is used to roll back the
 * trial run. */
struct before {
    uint64_t revision;
    struct store_digest digest;
    struct local_domain_set local_domain_set;
    bool movers_had_work;
    /* The previous role assignments of the members that the items change. An entry without roles means that the member
     * had none. */
    struct role_entry *bindings;
    uint32_t n_bindings, capacity;
};

static void save_binding(struct before *before, const struct roles *roles, struct slice member)
{
    const struct slice scope = roles_scope(roles, member);
    ARRAY_GROW(before->bindings, before->n_bindings, before->capacity);
    role_copy(&(struct role_entry){(uint8_t *)member.data, (uint8_t *)scope.data, (uint32_t)member.len,
                                   (uint32_t)scope.len, roles_bound(roles, member),
                                   roles_certificate_expires_ms(roles, member)},
              &before->bindings[before->n_bindings++]);
}

static void roll_back_items(struct store *store, struct before *before, struct object_journal *journal)
{
    store->objects.journal = NULL;
    objects_roll_back(store, journal);
    object_journal_free(journal);
    while (before->n_bindings > 0) {
        struct role_entry *was = &before->bindings[--before->n_bindings];
        roles_set(&store->roles, role_member(was), was->roles, role_scope(was), &store->digest);
        if (was->roles != 0)
            roles_set_certificate(&store->roles, role_member(was), was->certificate_expires_ms, &store->digest);
        free(was->member);
        free(was->scope);
    }
    free(before->bindings);
    store->revision = before->revision;
    store->local_domain_set = before->local_domain_set;
    store->movers.has_work = before->movers_had_work;
    CHECK(memcmp(&store->digest, &before->digest, sizeof store->digest) == 0);
}

static lapse_result try_items(struct apply *apply, const struct change_set *set)
{
    struct store *store = apply->store;
    struct before before = {store->revision, store->digest, store->local_domain_set, store->movers.has_work};
    const bool had_policy = store->objects.kinds[OBJECT_POLICY].n > 0;
    struct object_journal journal = {0};
    struct slice items = set->items;
    struct change_item item;
    lapse_result result = lapse_ok();
    bool expiries_set = false;
    store->objects.journal = &journal;
    while (lapse_is_ok(result) && change_item_next(&items, &item)) {
        if (item.kind == ITEM_ROLES)
            save_binding(&before, &store->roles, item.name);
        result = apply_item(apply, set, &item, true, &expiries_set);
        if (lapse_is_ok(result) && !lapse_is_ok(apply_permit(apply, 0)))
            result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                                "you would no longer be an operator; keep that role, or ask another operator");
        if (!lapse_is_ok(result))
            result = fail_for(&item, apply_error(apply), apply_error(apply));
    }
    if (lapse_is_ok(result) && had_policy && store->objects.kinds[OBJECT_POLICY].n == 0)
        result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                            "no policy would be left, so requesters could request any access; keep one policy, or "
                            "remove the last one explicitly (lapse policy remove --last)");
    roll_back_items(store, &before, &journal);
    return result;
}

/* --- Final run ---------------------------------------------------------------------------------------------------- */

/* Revokes the grants that the new policies do not allow, and emits the final event of the change set. */
static void finish_change_set(struct apply *apply, struct change_set set)
{
    struct buf items, encoded;
    struct change_item item;
    uint32_t evaluated_max = LIMIT_BULK_REVOCATION_EVALUATED;
    buf_init(&items, 2 * LIMIT_CHANGE_BYTES);
    buf_init(&encoded, 2 * LIMIT_CHANGE_BYTES);
    struct wire_writer writer = wire_writer(&items);
    while (change_item_next(&set.items, &item)) {
        struct apply ending = *apply; /* Each revocation gets its own barrier. */
        if (item.policy.len > 0 && policies_version(apply->store, item.name) >= set.first_revision)
            item.barrier = policies_revoke_disallowed(&ending, item.name, &evaluated_max);
        item.issuer = item.policy = item.eligibility = (struct slice){0};
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &item);
    }
    set.items = buf_slice(&items);
    CHECK(!writer.failed && lapse_is_ok(change_set_encode(&set, &encoded)));
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_CHANGES_APPLIED, .changes = buf_slice(&encoded)});
    apply->outcome->revision = apply->store->revision;
    buf_free(&encoded);
    buf_free(&items);
}

lapse_result change_sets_apply(struct apply *apply)
{
    struct change_set set = {0};
    struct change_item item;
    CHECK(change_set_read(apply->command->apply_changes.changes, &set));
    lapse_result result = check_items(apply, set.items);
    if (lapse_is_ok(result))
        result = try_items(apply, &set);
    if (lapse_is_ok(result) && apply->command->apply_changes.dry_run) {
        /* A dry run changes nothing, so it is not written to the log. */
        apply->outcome->repeated = true;
        apply->outcome->revision = apply->store->revision;
        return result;
    }
    if (!apply_acts(apply, result))
        return result;
    set.first_revision = apply->store->revision + 1;
    bool expiries_set = false;
    for (struct slice items = set.items; change_item_next(&items, &item);)
        CHECK(lapse_is_ok(apply_item(apply, &set, &item, false, &expiries_set)));
    finish_change_set(apply, set);
    return result;
}
