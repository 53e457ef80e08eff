/* An eligibility is a long-term permission to request access, with its own expiry. A rule that sets `eligibility`
 * requires the requester to have a matching eligibility.
 *
 *   PUT_ELIGIBILITY --> stored --CERTIFY_ELIGIBILITY--> new expiry
 *                         '--> REMOVED, EXPIRED, NOT_CERTIFIED (campaigns.c) or OFFBOARDED
 *
 * Operators cannot extend their own eligibility, either by certifying it or by replacing it. Operators also cannot make
 * themselves eligible. An eligibility for a name prefix may match the operator who stored it, but that operator cannot
 * use the eligibility until another operator has certified it. An eligibility expires on time, even if ADVANCE has not
 * removed it yet. */
#include "store/policy/eligibility.h"

#include <stdlib.h>

#include "proto/grant/identifiers.h"
#include "store/grants/mover_queue.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/campaign_lookup.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/groups.h"
#include "store/policy/limits.h"

/* Returns the eligibility's object, encoded into store->scratch. */
static struct object object_of(struct store *store, const struct eligibility *eligibility)
{
    buf_clear(&store->scratch);
    lapse_result result = eligibility_encode(eligibility, &store->scratch);
    CHECK(lapse_is_ok(result));
    return (struct object){.kind = OBJECT_ELIGIBILITY,
                           .name = eligibility->name,
                           .value = buf_slice(&store->scratch),
                           .due_ms = eligibility->expires_ms};
}

static bool is_expired(const struct store *store, const struct eligibility *eligibility, int64_t now_ms)
{
    return now_ms >= eligibility->expires_ms || campaigns_have_ended(store, eligibility, now_ms);
}

/* --- Validation --------------------------------------------------------------------------------------------------- */

lapse_result eligibility_validate_put(const struct command *command, struct lapse_error *error)
{
    struct eligibility eligibility;
    return eligibility_decode(command->put_eligibility.eligibility, false, &eligibility, error);
}

lapse_result eligibility_validate_name(const struct command *command, struct lapse_error *error)
{
    return object_name_validate(command_get_name(command), "name", error);
}

lapse_result eligibility_validate_certify(const struct command *command, struct lapse_error *error)
{
    if (command->certify_eligibility.expires_ms == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "expires_ms is missing; specify when the eligibility expires");
    return eligibility_validate_name(command, error);
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

static lapse_result check_expiry(struct apply *apply, int64_t expires_ms)
{
    if (expires_ms <= apply->now_ms)
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE, "expires_ms is in the past; specify a later time");
    if (expires_ms > apply->now_ms + LIMIT_ELIGIBILITY_MS_MAX)
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE,
                          "expires_ms is more than %lld days away; choose an earlier time, and certify the eligibility "
                          "again before it expires",
                          (long long)(LIMIT_ELIGIBILITY_MS_MAX / 86400000));
    return lapse_ok();
}

struct usage_count {
    struct slice member, name;
    uint32_t n;
};

static void count_other(void *arg, const struct object *object, const struct eligibility *eligibility)
{
    struct usage_count *count = arg;
    count->n += slice_equal(eligibility->member, count->member) && !slice_equal(object->name, count->name);
}

static lapse_result check_capacity(struct apply *apply, const struct eligibility *eligibility, bool replaces)
{
    const struct store *store = apply->store;
    struct usage_count count = {eligibility->member, eligibility->name, 0};
    if (!replaces && store->objects.kinds[OBJECT_ELIGIBILITY].n == LIMIT_ELIGIBILITIES)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has reached the limit of %u eligibilities; remove some, or use name prefixes",
                          LIMIT_ELIGIBILITIES);
    if (!pattern_is_prefix(eligibility->member))
        eligibility_each_of(store, eligibility->member, count_other, &count);
    if (count.n >= LIMIT_ELIGIBILITIES_PER_MEMBER)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "this member has reached the limit of %u eligibilities; remove some, or combine their resources",
            LIMIT_ELIGIBILITIES_PER_MEMBER);
    return lapse_ok();
}

bool eligibility_is_own(const struct apply *apply, struct slice member)
{
    const struct store *store = apply->store;
    struct slice name = apply->command->principal, person = accounts_person(store, name);
    struct login login;
    const struct object *at = NULL;
    struct principal caller = groups_of_caller(store, name, apply->command->login, &login);
    bool own = principal_may_be_in(member, &caller);
    if (!own && !slice_equal(name, person)) {
        caller = groups_of_caller(store, person, (struct slice){0}, &login);
        own = principal_may_be_in(member, &caller);
    }
    while (!own && accounts_next_name(store, person, &at, &name))
        own = principal_matches(member, name);
    return own;
}

/* Rejects a command that would create or extend the caller's own eligibility. `was` is the eligibility that is
 * replaced, or NULL. */
static lapse_result check_own(struct apply *apply, const struct eligibility *eligibility, const struct eligibility *was)
{
    if (!pattern_is_prefix(eligibility->member) &&
        accounts_same(apply->store, eligibility->member, apply->command->principal))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "you cannot make yourself eligible; ask another operator");
    bool own =
        was != NULL && (eligibility_is_own(apply, was->member) || eligibility_is_own(apply, eligibility->member));
    if (own && eligibility->expires_ms > was->expires_ms)
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "you cannot extend your own eligibility; ask another operator");
    return lapse_ok();
}

static lapse_result check_put(struct apply *apply, const struct eligibility *eligibility)
{
    const struct object *object = object_find(&apply->store->objects, OBJECT_ELIGIBILITY, eligibility->name);
    struct eligibility was;
    if (object != NULL)
        was = eligibility_of(object);
    lapse_result result = check_expiry(apply, eligibility->expires_ms);
    if (lapse_is_ok(result))
        result = check_own(apply, eligibility, object != NULL ? &was : NULL);
    if (lapse_is_ok(result))
        result = check_capacity(apply, eligibility, object != NULL);
    return result;
}

lapse_result eligibility_apply_put(struct apply *apply)
{
    struct store *store = apply->store;
    struct eligibility eligibility;
    lapse_result result =
        eligibility_decode(apply->command->put_eligibility.eligibility, false, &eligibility, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    eligibility.expires_ms = time_of_caller(eligibility.expires_ms, apply->now_ms);
    result = check_put(apply, &eligibility);
    if (!apply_acts(apply, result))
        return result;
    const struct object *was = object_find(&store->objects, OBJECT_ELIGIBILITY, eligibility.name);
    if (was != NULL)
        movers_lost(apply, eligibility_of(was).member);
    movers_lost(apply, eligibility.member);
    eligibility.put_by = apply->command->principal;
    eligibility.put_ms = apply->now_ms;
    eligibility.revision = store->revision + 1;
    const struct object object = object_of(store, &eligibility);
    objects_publish(apply, STORE_EVENT_ELIGIBILITY_PUT, &object);
    return lapse_ok();
}

/* Finds the eligibility that the command names. Fails if it has expired. */
static lapse_result find_eligibility(struct apply *apply, const struct object **out)
{
    const struct object *object =
        object_find(&apply->store->objects, OBJECT_ELIGIBILITY, command_get_name(apply->command));
    if (object == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "eligibility not found; check the name in the list of eligibilities");
    const struct eligibility eligibility = eligibility_of(object);
    if (is_expired(apply->store, &eligibility, apply->now_ms))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "this eligibility has expired; create a new one");
    *out = object;
    return lapse_ok();
}

lapse_result eligibility_apply_certify(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    const struct object *object;
    int64_t expires_ms = time_of_caller(command->certify_eligibility.expires_ms, apply->now_ms);
    lapse_result result = find_eligibility(apply, &object);
    if (lapse_is_ok(result))
        result = check_expiry(apply, expires_ms);
    if (!lapse_is_ok(result))
        return result;
    struct eligibility eligibility = eligibility_of(object);
    if (eligibility_is_own(apply, eligibility.member))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "you cannot certify your own eligibility; ask an operator to whom it does not apply");
    if (!apply_acts(apply, result))
        return result;
    movers_lost(apply, eligibility.member);
    eligibility.expires_ms = expires_ms;
    eligibility.certified_by = command->principal;
    eligibility.certified_ms = apply->now_ms;
    eligibility.revision = store->revision + 1;
    if (command->certify_eligibility.reason.len > 0)
        eligibility.reason = command->certify_eligibility.reason;
    const struct object certified = object_of(store, &eligibility);
    objects_publish(apply, STORE_EVENT_ELIGIBILITY_CERTIFIED, &certified);
    return lapse_ok();
}

void eligibility_end(struct apply *apply, const struct object *object, const char *ended, struct slice reason)
{
    struct eligibility eligibility = eligibility_of(object);
    movers_lost(apply, eligibility.member);
    eligibility.ended = slice_str(ended);
    if (reason.len > 0)
        eligibility.reason = reason;
    const struct object last = object_of(apply->store, &eligibility);
    objects_delete(apply, STORE_EVENT_ELIGIBILITY_ENDED, OBJECT_ELIGIBILITY, object->name, &last);
}

lapse_result eligibility_apply_remove(struct apply *apply)
{
    const struct object *object;
    lapse_result result = find_eligibility(apply, &object);
    if (apply_acts(apply, result))
        eligibility_end(apply, object, "REMOVED", apply->command->remove_eligibility.reason);
    return result;
}

/* --- Queries from other modules ----------------------------------------------------------------------------------- */

struct wanted {
    const struct store *store;
    struct slice requester;
    const struct grant *terms;
    int64_t now_ms;
    const struct object *best;
    uint32_t n_examined;
};

/* Returns true if this principal was the last to store or certify the eligibility. */
static bool is_by(const struct store *store, const struct eligibility *eligibility, struct slice principal)
{
    return accounts_same(store, eligibility->certified_ms > 0 ? eligibility->certified_by : eligibility->put_by,
                         principal);
}

/* As in a policy rule, a pattern never matches an admin role. The eligibility must name the role exactly. */
static bool names_resource(const struct eligibility *eligibility, struct slice resource)
{
    bool named = admin_role_of_resource(resource) == 0;
    for (uint32_t i = 0; i < eligibility->n_resources && !named; i++)
        named = slice_equal(eligibility->resources[i], resource);
    return named;
}

/* Selects the first match in name order, because all nodes must record the use of the same eligibility. */
static void consider_eligibility(void *arg, const struct object *object, const struct eligibility *eligibility)
{
    struct wanted *wanted = arg;
    const struct grant *terms = wanted->terms;
    wanted->n_examined++;
    if (wanted->best != NULL && slice_compare(wanted->best->name, object->name) <= 0)
        return;
    if (eligibility_covers(eligibility, terms->resource, terms->actions, terms->n_actions) &&
        names_resource(eligibility, terms->resource) && !is_by(wanted->store, eligibility, wanted->requester) &&
        !is_expired(wanted->store, eligibility, wanted->now_ms))
        wanted->best = object;
}

struct slice eligibility_find(const struct store *store, const struct principal *requester, const struct grant *terms,
                              int64_t now_ms, uint32_t *n_examined)
{
    struct wanted wanted = {store, requester->name, terms, now_ms, NULL, 0};
    eligibility_each_of(store, requester->name, consider_eligibility, &wanted);
    for (uint32_t i = 0; i < requester->groups.n - requester->groups.past; i++)
        eligibility_each_of(store, requester->groups.names[i], consider_eligibility, &wanted);
    if (n_examined != NULL)
        *n_examined += wanted.n_examined;
    return wanted.best == NULL ? (struct slice){0} : wanted.best->name;
}

void eligibility_used(struct apply *apply, struct slice name)
{
    struct store *store = apply->store;
    const struct object *object = object_find(&store->objects, OBJECT_ELIGIBILITY, name);
    CHECK(object != NULL);
    struct eligibility eligibility = eligibility_of(object);
    eligibility.used_ms = apply->now_ms;
    eligibility.uses++;
    const struct object used = object_of(store, &eligibility);
    objects_write(store, &used);
}

struct collection {
    struct slice principal;
    const struct object **objects;
    uint32_t n, capacity;
};

/* Collects only the eligibilities whose member is exactly the principal. One for a prefix is kept, because it may match
 * other principals too. */
static void collect_eligibility(void *arg, const struct object *object, const struct eligibility *eligibility)
{
    struct collection *collection = arg;
    if (!slice_equal(eligibility->member, collection->principal))
        return;
    ARRAY_GROW(collection->objects, collection->n, collection->capacity);
    collection->objects[collection->n++] = object;
}

static int compare_names(const void *a, const void *b)
{
    const struct object *const *x = a, *const *y = b;
    return slice_compare((*x)->name, (*y)->name);
}

uint32_t eligibility_remove_all(struct apply *apply, struct slice principal)
{
    struct collection collection = {.principal = principal};
    eligibility_each_of(apply->store, principal, collect_eligibility, &collection);
    if (collection.n > 0)
        qsort(collection.objects, collection.n, sizeof collection.objects[0], compare_names);
    for (uint32_t i = 0; i < collection.n; i++)
        eligibility_end(apply, collection.objects[i], "OFFBOARDED", command_get_reason(apply->command));
    free(collection.objects);
    return collection.n;
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_eligibility(const struct store *store, const struct object *object)
{
    struct eligibility eligibility;
    if (!lapse_is_ok(eligibility_decode(object->value, true, &eligibility, NULL)) ||
        !slice_equal(eligibility.name, object->name) || eligibility.expires_ms != object->due_ms)
        return "invalid eligibility";
    return eligibility.revision > store->revision ? "an eligibility is newer than the snapshot" : NULL;
}

static void expire_eligibility(struct apply *apply, const struct object *object)
{
    eligibility_end(apply, object, "EXPIRED", (struct slice){0});
}

const struct object_module eligibility_module = {.check = check_eligibility, .due = expire_eligibility};
