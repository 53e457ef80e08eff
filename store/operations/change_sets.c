/* Change sets: several commands as one, all or nothing (docs/design/governance.md#change-sets).
 *
 *   is each item as its caller has read it? --> rehearse all --> take all back --> do all --> end grants --> one event
 *
 * An item may depend on the one before it, so only doing them tells whether all are allowed. The rehearsal does that
 * with the items' own commands, on the store itself, and tells no event. Items change objects, role bindings and own
 * domains, and never a grant: that is what can be taken back. */
#include "store/operations/change_sets.h"

#include <stdlib.h>

#include "proto/model.h"
#include "store/changes/events.h"
#include "store/changes/objects.h"
#include "store/identity/issuers.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/permissions.h"
#include "store/lookup/policy_index.h"
#include "store/policy/policies.h"
#include "store/policy/role_expiry.h"

typedef lapse_result (*dispatch_fn)(struct apply *apply);

/* Puts the item's name in front of the message. */
static lapse_result fail_for(const struct change_item *item, struct lapse_error *error, const struct lapse_error *why)
{
    const struct lapse_error copy = *why;
    return lapse_fail(error, copy.code, "%s %.*s: %s", item_kind_words(item->kind), SHOWN(item->name), copy.message);
}

lapse_result change_sets_validate(const struct command *command, change_validate_fn validate, struct lapse_error *error)
{
    struct change_set set;
    struct change_item item;
    struct lapse_error why;
    lapse_result result = change_set_decode(command->apply_changes.changes, &set, error);
    while (lapse_is_ok(result) && change_item_next(&set.items, &item)) {
        const struct command one = change_item_command(command, &set, &item);
        if (!lapse_is_ok(validate(&one, &why)))
            result = fail_for(&item, error, &why);
    }
    return result;
}

/* --- as the caller has read it ------------------------------------------------------------------------------------ */

/* The first operator's term begins by itself, so a binding that was read without a term may have got one. */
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
    struct slice domains = own_domains_list(&store->own_domains), domain;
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
                              "%s %.*s: changed since it was read; look at the differences again (lapse diff)",
                              item_kind_words(item.kind), SHOWN(item.name));
        /* Nothing here tells whose certificates are of this domain: it may be those of all operators. */
        if (item.kind == ITEM_DOMAIN && item.remove)
            return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                              "domain %.*s: its people would lose their roles, perhaps you too; keep it, or remove it "
                              "by name (lapse cluster domains remove)",
                              SHOWN(item.name));
        /* Under their old name they could do for themselves what nobody may. */
        if (item.kind == ITEM_DOMAIN && principal_is_under(apply->command->principal, item.name))
            return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                              "domain %.*s: it would change your own name; add it first (lapse cluster domains add)",
                              SHOWN(item.name));
    }
    return lapse_ok();
}

/* --- the rehearsal ------------------------------------------------------------------------------------------------ */

/* One item's command, on the way that all commands go. Missing terms begin with the first item of roles: looking for
 * them at each would keep a node busy for seconds. */
static lapse_result run(struct apply *whole, const struct change_set *set, const struct change_item *item,
                        bool rehearses, bool *terms_begun, dispatch_fn dispatch)
{
    struct command command = change_item_command(whole->command, set, item);
    struct apply apply = {whole->store, &command,       whole->now_ms,   whole->on_event,
                          whole->arg,   whole->outcome, .is_item = true, .rehearses = rehearses};
    command.domains_revision = whole->store->own_domains.revision;
    if (item->kind == ITEM_ROLES && !*terms_begun) {
        role_expiries_begin(&apply, item->name);
        *terms_begun = true;
    }
    lapse_result result = dispatch(&apply);
    whole->outcome->repeated = false;
    whole->outcome->time_ms = whole->now_ms;
    whole->outcome->revision = 0;
    return result;
}

/* What the items change beside objects. */
struct before {
    uint64_t revision;
    struct store_digest sum;
    struct own_domains own_domains;
    bool movers_at_work;
    struct role_entry *bindings; /* of the items' members; without roles: there was none */
    uint32_t n_bindings, capacity;
};

static void keep_binding(struct before *before, const struct roles *roles, struct slice member)
{
    const struct slice scope = roles_scope(roles, member);
    ARRAY_GROW(before->bindings, before->n_bindings, before->capacity);
    role_copy(&(struct role_entry){(uint8_t *)member.data, (uint8_t *)scope.data, (uint32_t)member.len,
                                   (uint32_t)scope.len, roles_bound(roles, member),
                                   roles_certificate_expires_ms(roles, member)},
              &before->bindings[before->n_bindings++]);
}

static void take_back(struct store *store, struct before *before, struct object_journal *journal)
{
    store->objects.journal = NULL;
    objects_roll_back(store, journal);
    object_journal_free(journal);
    while (before->n_bindings > 0) {
        struct role_entry *was = &before->bindings[--before->n_bindings];
        roles_set(&store->roles, role_member(was), was->roles, role_scope(was), &store->sum);
        if (was->roles != 0)
            roles_set_certificate(&store->roles, role_member(was), was->certificate_expires_ms, &store->sum);
        free(was->member);
        free(was->scope);
    }
    free(before->bindings);
    store->revision = before->revision;
    store->own_domains = before->own_domains;
    store->movers.at_work = before->movers_at_work;
    CHECK(memcmp(&store->sum, &before->sum, sizeof store->sum) == 0);
}

static lapse_result rehearse(struct apply *apply, const struct change_set *set, dispatch_fn dispatch)
{
    struct store *store = apply->store;
    struct before before = {store->revision, store->sum, store->own_domains, store->movers.at_work};
    const bool had_policy = store->objects.kinds[OBJECT_POLICY].n > 0;
    struct object_journal journal = {0};
    struct slice items = set->items;
    struct change_item item;
    lapse_result result = lapse_ok();
    bool terms_begun = false;
    store->objects.journal = &journal;
    while (lapse_is_ok(result) && change_item_next(&items, &item)) {
        if (item.kind == ITEM_ROLES)
            keep_binding(&before, &store->roles, item.name);
        result = run(apply, set, &item, true, &terms_begun, dispatch);
        if (lapse_is_ok(result) && !lapse_is_ok(apply_permit(apply)))
            result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                                "you would be an operator no longer; keep that role, or ask another operator");
        if (!lapse_is_ok(result))
            result = fail_for(&item, apply_error(apply), apply_error(apply));
    }
    if (lapse_is_ok(result) && had_policy && store->objects.kinds[OBJECT_POLICY].n == 0)
        result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                            "no policy would be left, and requesters could ask for anything; keep one, or remove the "
                            "last one by name (lapse policy remove --last)");
    take_back(store, &before, &journal);
    return result;
}

/* --- for good ----------------------------------------------------------------------------------------------------- */

/* Ends the grants that the new policies don't allow, and tells the event that closes the set. */
static void finish(struct apply *apply, struct change_set set)
{
    struct buf items, told;
    struct change_item item;
    uint32_t judged_max = LIMIT_BULK_REVOCATION_JUDGED;
    buf_init(&items, 2 * LIMIT_CHANGE_BYTES);
    buf_init(&told, 2 * LIMIT_CHANGE_BYTES);
    struct wire_writer writer = wire_writer(&items);
    while (change_item_next(&set.items, &item)) {
        struct apply ending = *apply; /* it gets a barrier of its own */
        if (item.policy.len > 0 && policies_version(apply->store, item.name) >= set.first_revision)
            item.barrier = policies_revoke_disallowed(&ending, item.name, &judged_max);
        item.issuer = item.policy = item.eligibility = (struct slice){0};
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &item);
    }
    set.items = buf_slice(&items);
    CHECK(!writer.failed && lapse_is_ok(change_set_encode(&set, &told)));
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_CHANGES_APPLIED, .changes = buf_slice(&told)});
    apply->outcome->revision = apply->store->revision;
    buf_free(&told);
    buf_free(&items);
}

lapse_result change_sets_apply(struct apply *apply, dispatch_fn dispatch)
{
    struct change_set set = {0};
    struct change_item item;
    CHECK(change_set_read(apply->command->apply_changes.changes, &set));
    lapse_result result = apply_permit(apply);
    if (lapse_is_ok(result))
        result = check_items(apply, set.items);
    if (lapse_is_ok(result))
        result = rehearse(apply, &set, dispatch);
    if (lapse_is_ok(result) && apply->command->apply_changes.dry_run) {
        /* Like all that changes nothing, a dry run stays out of the log. */
        apply->outcome->repeated = true;
        apply->outcome->revision = apply->store->revision;
        return result;
    }
    if (!apply_acts(apply, result))
        return result;
    set.first_revision = apply->store->revision + 1;
    bool terms_begun = false;
    for (struct slice items = set.items; change_item_next(&items, &item);)
        CHECK(lapse_is_ok(run(apply, &set, &item, false, &terms_begun, dispatch)));
    finish(apply, set);
    return result;
}
