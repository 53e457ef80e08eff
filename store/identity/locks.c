/* Locks: what is denied at once, until lifted or for a time, and offboarding.
 *
 *   LOCK ----> LOCKED, its barrier ----> UNLOCK, or until_ms ----> UNLOCKED
 *              (a point: fenced)
 *
 * A lock changes no grant, but for those that the locked person is responsible for: it is asked. Locks are found in the table of objects by their names, which begin with the
 * kind.
 *
 *   query "db/prod/orders":  resource:db/prod/orders, resource:db/prod/..., resource:db/..., resource:*
 *   query for a subtree:     likewise, and all that begin with it */
#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/lock.h"
#include "proto/grant/patterns.h"
#include "store/enforcement/apply_points.h"
#include "store/enforcement/barrier_steps.h"
#include "store/grants/bulk_revocations.h"
#include "store/changes/governance.h"
#include "store/lifecycle/leavers.h"
#include "store/lookup/limits.h"
#include "store/lookup/login_shares.h"
#include "store/policy/power.h"
#include "store/identity/responsible.h"

/* Who is said to have ended a login when its issuer no longer knows the person; the reason names the issuer. */
#define ISSUER_PRINCIPAL "lapse:issuer"

/* The lock that an object in the table holds. */
static struct lock read_lock(const struct object *object)
{
    struct lock lock;
    lapse_result result = lock_decode(object->value, &lock, NULL);
    CHECK(lapse_is_ok(result));
    return lock;
}

static struct slice leaver_lock_name(struct slice person, char name[LOCK_NAME_SIZE])
{
    const size_t len = strlen(LEAVER_LOCK_PREFIX);
    CHECK(len + person.len <= LOCK_NAME_SIZE);
    memcpy(name, LEAVER_LOCK_PREFIX, len);
    memcpy(name + len, person.data, person.len);
    return slice_of(name, len + person.len);
}

/* Returns the name that the lock must have. Only `lock->name` shows that it is a leaver's. */
static struct slice format_name(const struct lock *lock, char name[LOCK_NAME_SIZE])
{
    return lock->kind == LOCK_SUBJECT && lock_is_of_leaver(lock->name) ? leaver_lock_name(lock->target, name)
                                                                       : lock_name(lock->kind, lock->target, name);
}

/* --- how many ----------------------------------------------------------------------------------------------------- */

static uint32_t count_leaver_locks(const struct store *store)
{
    char end[] = LEAVER_LOCK_PREFIX;
    end[sizeof end - 2]++; /* It sorts after all names with the prefix. */
    return store_object_from(store, OBJECT_LOCK, slice_str(end)) -
           store_object_from(store, OBJECT_LOCK, slice_str(LEAVER_LOCK_PREFIX));
}

/* Mostly there are no locks, and then nothing is looked up. */
static void count(struct store *store, const struct object *object, uint32_t more)
{
    const struct lock lock = read_lock(object);
    enum lock_kind kind = lock.kind;
    store->locked_subjects += kind == LOCK_SUBJECT && !lock_is_of_leaver(lock.name) ? more : 0;
    store->locked_resources += kind == LOCK_RESOURCE ? more : 0;
    store->locked_logins += kind == LOCK_LOGIN ? more : 0;
    if (kind == LOCK_LOGIN)
        login_shares_lock(store, &lock, more == 1);
}

static void on_put(struct store *store, const struct object *object)
{
    count(store, object, 1);
}

static void on_remove(struct store *store, const struct object *object)
{
    count(store, object, (uint32_t)-1);
}

/* --- asking ------------------------------------------------------------------------------------------------------- */

static const struct object *find(const struct store *store, enum lock_kind kind, struct slice target, int64_t now_ms)
{
    char name[LOCK_NAME_SIZE];
    if (target.len > LIMIT_RESOURCE) /* a path may be longer than what a lock can name */
        return NULL;
    const struct object *object = object_find(&store->objects, OBJECT_LOCK, lock_name(kind, target, name));
    if (object == NULL)
        return NULL;
    struct lock lock = read_lock(object);
    return lock_holds(&lock, now_ms) ? object : NULL;
}

const struct object *locks_of_principal(const struct store *store, struct slice principal, int64_t now_ms)
{
    if ((store->locked_subjects == 0 && store->objects.kinds[OBJECT_LEAVER].n == 0) || principal.len == 0 ||
        principal.len > LIMIT_PRINCIPAL)
        return NULL;
    /* The principal's own lock comes first, because an error message names the lock that is returned. */
    const struct object *lock = find(store, LOCK_SUBJECT, principal, now_ms);
    if (lock != NULL)
        return lock;
    const struct person_names person = accounts_names(store, principal);
    for (uint32_t i = 0; i < person.n && person.n > 1; i++) {
        if ((lock = find(store, LOCK_SUBJECT, person.names[i], now_ms)) == NULL)
            continue;
        const struct lock found = read_lock(lock);
        if (lock_is_about(&found, principal))
            return lock;
    }
    return leavers_of(store, person.names[0]);
}

/* A lock on something within the subtree. */
static const struct object *find_below(const struct store *store, struct slice subtree, int64_t now_ms)
{
    char name[LOCK_NAME_SIZE];
    const struct object *object;
    struct slice start = lock_name(LOCK_RESOURCE, slice_of(subtree.data, subtree.len - 1), name);
    uint32_t i = object_lower_bound(&store->objects, OBJECT_LOCK, start);
    for (; (object = object_at(&store->objects, OBJECT_LOCK, i)) != NULL; i++) {
        if (object->name.len < start.len || memcmp(object->name.data, start.data, start.len) != 0)
            return NULL;
        struct lock lock = read_lock(object);
        if (lock_holds(&lock, now_ms))
            return object;
    }
    return NULL;
}

const struct object *locks_of_resource(const struct store *store, struct slice resource, int64_t now_ms)
{
    struct patterns patterns;
    struct slice pattern;
    const struct object *object = NULL;
    if (store->locked_resources == 0 || resource.len == 0 || resource.len > LIMIT_PATH)
        return NULL;
    patterns_begin(&patterns, resource);
    while (object == NULL && patterns_next(&patterns, &pattern))
        object = find(store, LOCK_RESOURCE, pattern, now_ms);
    if (object == NULL && resource.data[resource.len - 1] == '*')
        object = find_below(store, resource, now_ms);
    return object;
}

const struct object *locks_of_point(const struct store *store, struct slice id, int64_t now_ms)
{
    return id.len > LIMIT_POINT_ID ? NULL : find(store, LOCK_POINT, id, now_ms);
}

const struct object *locks_of_login(const struct store *store, struct slice key, int64_t now_ms)
{
    char hex[2 * LOGIN_KEY_BYTES + 1];
    if (store->locked_logins == 0 || key.len != LOGIN_KEY_BYTES)
        return NULL;
    slice_to_hex(key, hex);
    return find(store, LOCK_LOGIN, slice_str(hex), now_ms);
}

bool locks_deny(const struct store *store, const struct grant_query *query, int64_t now_ms)
{
    return store_is_closed(store) || store->cluster_time.in_doubt ||
           locks_of_principal(store, query->subject, now_ms) != NULL ||
           locks_of_principal(store, query->spiffe_id, now_ms) != NULL ||
           locks_of_principal(store, query->requester, now_ms) != NULL ||
           locks_of_login(store, query->key, now_ms) != NULL ||
           locks_of_resource(store, query->resource, now_ms) != NULL;
}

lapse_result locks_refuse(const struct object *object, enum lapse_code code, struct lapse_error *error)
{
    if (object->kind == OBJECT_LEAVER)
        return leavers_refuse(object, code, error);
    struct lock lock = read_lock(object);
    /* Cut so that the advice behind it always fits; the whole reason stands in the list of locks. */
    int target = lock.target.len > 100 ? 100 : (int)lock.target.len;
    int reason = lock.reason.len > 100 ? 100 : (int)lock.reason.len;
    return lapse_fail(error, code, "%.*s is %s (%.*s): ask an operator to lift that", target,
                      (const char *)lock.target.data, lock.offboarded ? "offboarded" : "locked", reason,
                      (const char *)lock.reason.data);
}

lapse_result locks_permit(struct apply *apply, struct slice principal, struct slice resource)
{
    if (apply->store->cluster_time.in_doubt)
        return lapse_fail(&apply->outcome->error, LAPSE_FAILED_PRECONDITION, TIME_IN_DOUBT);
    const struct object *object = locks_of_principal(apply->store, principal, apply->now_ms);
    if (object == NULL)
        object = locks_of_resource(apply->store, resource, apply->now_ms);
    return object == NULL ? lapse_ok() : locks_refuse(object, LAPSE_FAILED_PRECONDITION, &apply->outcome->error);
}

lapse_result locks_permit_grant(struct apply *apply, uint32_t slot)
{
    const struct record *record = store_record(apply->store, slot);
    return locks_permit(apply, store_string(apply->store, record->subject),
                        store_string(apply->store, record->resource));
}

/* --- form --------------------------------------------------------------------------------------------------------- */

static lapse_result reason_validate(struct slice reason, struct lapse_error *error)
{
    if (reason.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "reason is missing; say why");
    return text_validate(reason, LIMIT_REASON, "reason", error);
}

/* The caller sends the target, the reason and the end; the store fills the rest. */
static lapse_result validate_lock(const struct command *command, struct lapse_error *error)
{
    struct lock lock;
    lapse_result result = lock_decode(command->value, &lock, error);
    if (!lapse_is_ok(result))
        return result;
    if (lock.name.len > 0 || lock.locked_by.len > 0 || lock.locked_ms != 0 || lock.revision != 0 || lock.offboarded ||
        lock.lifted.len > 0 || lock.subject.len > 0 || lock.n_other_names > 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "name, locked_by, locked_ms, revision, offboarded, lifted, subject and other_names are the "
                          "store's; leave them out");
    if (lock.kind == LOCK_LOGIN)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a login is ended by `lapse logout`");
    return reason_validate(lock.reason, error);
}

lapse_result locks_validate(const struct command *command, struct lapse_error *error)
{
    if (command->type == COMMAND_LOCK)
        return validate_lock(command, error);
    if (command->type == COMMAND_OFFBOARD) {
        lapse_result result = principal_validate(command->member, "subject", error);
        return lapse_is_ok(result) ? reason_validate(command->text, error) : result;
    }
    if (command->name.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name is missing; the list of locks has it");
    return printable_validate(command->name, LIMIT_OBJECT_NAME, "name", error);
}

/* --- LOCK, UNLOCK ------------------------------------------------------------------------------------------------- */

/* Locks on logins and leavers are not counted, because the limits on logins and leavers bound them. */
static lapse_result check_room(struct apply *apply, uint32_t most)
{
    const struct store *store = apply->store;
    if (store->objects.kinds[OBJECT_LOCK].n - store->locked_logins - count_leaver_locks(store) < most)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "%u locks are there, which is the limit; lift some, of people who left long ago, too: once their "
                      "certificates have run out nothing is left to lock",
                      most);
}

/* Nobody locks themselves, by any of their names; nor the last way in, since the caller may be operator by a group. */
static lapse_result check_target(struct apply *apply, const struct lock *lock)
{
    const struct store *store = apply->store;
    char name[LOCK_NAME_SIZE];
    const struct object *was = object_find(&store->objects, OBJECT_LOCK, lock_name(lock->kind, lock->target, name));
    if (lock->kind == LOCK_SUBJECT && accounts_same(store, lock->target, apply->command->principal))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "nobody locks themselves out; let another operator do it");
    if (was != NULL && read_lock(was).offboarded && !lock->offboarded)
        return lapse_fail(
            apply_error(apply), LAPSE_FAILED_PRECONDITION,
            "it was offboarded, which has no end; lift that first if it should be locked for a time only");
    lapse_result result =
        lock->kind == LOCK_SUBJECT ? role_terms_permit_lock(apply, accounts_person(store, lock->target)) : lapse_ok();
    return was != NULL || !lapse_is_ok(result)
               ? result
               : check_room(apply, lock->offboarded ? LIMIT_LOCKS : LIMIT_LOCKS - LIMIT_LOCKS_KEPT);
}

static lapse_result check_until(struct apply *apply, const struct lock *lock)
{
    if (lock->until_ms != 0 && lock->until_ms <= apply->now_ms)
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE, "until_ms has passed already");
    if (lock->until_ms > apply->now_ms + LIMIT_LOCK_MS_MAX)
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE,
                          "until_ms is more than %lld days ahead; leave it out to lock until it is lifted",
                          (long long)(LIMIT_LOCK_MS_MAX / 86400000));
    return lapse_ok();
}

/* Stores the lock with the person's current names, and emits LOCKED. */
static void publish_lock(struct apply *apply, struct lock lock)
{
    struct store *store = apply->store;
    char name[LOCK_NAME_SIZE];
    const struct person_names person =
        accounts_names(store, lock.kind == LOCK_SUBJECT ? lock.target : (struct slice){0});
    lock.n_other_names = 0;
    for (uint32_t i = 0; i < person.n && lock.n_other_names < ARRAY_LEN(lock.other_names); i++)
        if (!slice_equal(person.names[i], lock.target))
            lock.other_names[lock.n_other_names++] = person.names[i];
    lock.name = format_name(&lock, name);
    lock.revision = store->revision + 1;
    buf_clear(&store->scratch);
    lapse_result encoded = lock_encode(&lock, &store->scratch);
    CHECK(lapse_is_ok(encoded));
    governance_put(
        apply, STORE_EVENT_LOCKED,
        &(struct object){
            .kind = OBJECT_LOCK, .name = lock.name, .value = buf_slice(&store->scratch), .due_ms = lock.until_ms});
}

/* Puts the lock with its event, and fills the members that are the store's. */
static void put_lock(struct apply *apply, const struct lock *asked)
{
    struct lock lock = *asked;
    lock.locked_by = apply->command->principal.len > 0 ? apply->command->principal : slice_str(ISSUER_PRINCIPAL);
    lock.locked_ms = apply->now_ms;
    publish_lock(apply, lock);
}

void locks_update_names(struct apply *apply, struct slice principal)
{
    const struct person_names person = accounts_names(apply->store, principal);
    char name[LOCK_NAME_SIZE];
    for (uint32_t i = 0; i < person.n; i++) {
        const struct object *object =
            object_find(&apply->store->objects, OBJECT_LOCK, lock_name(LOCK_SUBJECT, person.names[i], name));
        if (object != NULL)
            publish_lock(apply, read_lock(object));
    }
    const struct object *of_leaver = store_object(apply->store, OBJECT_LOCK, leaver_lock_name(person.names[0], name));
    if (of_leaver != NULL)
        publish_lock(apply, read_lock(of_leaver));
}

void locks_put_login(struct apply *apply, const struct login *login)
{
    char hex[2 * LOGIN_KEY_BYTES + 1];
    struct slice why = apply->command->text;
    const char *otherwise =
        apply->command->type == COMMAND_LOG_IN ? "its token was shown with a new key" : "logged out";
    slice_to_hex(login->key, hex);
    put_lock(apply, &(struct lock){.kind = LOCK_LOGIN,
                                   .target = slice_str(hex),
                                   .reason = why.len > 0 ? why : slice_str(otherwise),
                                   .until_ms = login_kept_until(login),
                                   .subject = login->subject});
}

static lapse_result apply_lock(struct apply *apply)
{
    struct lock lock;
    lapse_result result = lock_decode(apply->command->value, &lock, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    lock.until_ms = cluster_time_of_caller(apply, lock.until_ms);
    result = check_target(apply, &lock);
    if (lapse_is_ok(result))
        result = check_until(apply, &lock);
    /* No agent works on while nobody answers for it. */
    const struct bulk_revocation agents = {
        .filter = {.responsible = lock.target}, .by = apply->command->principal, .reason = lock.reason};
    bool ends_agents = lock.kind == LOCK_SUBJECT && responsible_for_any(apply->store, lock.target);
    if (lapse_is_ok(result) && ends_agents)
        result = bulk_revocations_have_room(apply, &agents.filter);
    if (!apply_acts(apply, result))
        return result;
    if (ends_agents) {
        put_lock(apply, &lock);
        bulk_revocations_begin_as_lock(apply, &agents); /* its barrier waits for the lock, too */
        return lapse_ok();
    }
    struct slice scope = lock.kind == LOCK_RESOURCE ? lock.target : slice_str("*");
    if (lock.kind != LOCK_POINT)
        barrier_announce(apply, apply->store->revision + 1, scope);
    put_lock(apply, &lock);
    apply->outcome->revision = apply->store->revision;
    if (lock.kind == LOCK_POINT)
        points_fence(apply, lock.target);
    else
        barrier_open_scope(apply, scope,
                           lock.kind == LOCK_RESOURCE
                               ? &(struct selector){.kind = SELECT_RESOURCE_LOCK}
                               : &(struct selector){.kind = SELECT_SUBJECT_LOCK, .filter.person = lock.target});
    return lapse_ok();
}

static void lift(struct apply *apply, const struct object *object, struct slice why)
{
    struct store *store = apply->store;
    struct lock lock = read_lock(object);
    lock.lifted = why;
    buf_clear(&store->scratch);
    lapse_result encoded = lock_encode(&lock, &store->scratch);
    CHECK(lapse_is_ok(encoded));
    const struct object last = {OBJECT_LOCK, object->name, buf_slice(&store->scratch), object->due_ms};
    governance_remove(apply, STORE_EVENT_UNLOCKED, OBJECT_LOCK, object->name, &last);
}

void locks_update_leaver(struct apply *apply, struct slice person)
{
    const struct store *store = apply->store;
    char name_buf[LOCK_NAME_SIZE], reason[LIMIT_REASON];
    if (person.len == 0)
        return;
    const struct slice name = leaver_lock_name(person, name_buf);
    const struct object *lock = store_object(store, OBJECT_LOCK, name);
    /* As in locks_of_principal(), a leaver has no effect on a name that now belongs to another person. */
    const struct object *leaver =
        slice_equal(accounts_person(store, person), person) ? leavers_of(store, person) : NULL;
    if (leaver == NULL && lock != NULL)
        lift(apply, lock, slice_str("the person is no longer disabled"));
    else if (leaver != NULL && lock == NULL)
        publish_lock(apply, (struct lock){.name = name,
                                          .kind = LOCK_SUBJECT,
                                          .target = person,
                                          .reason = leavers_format_reason(leaver, reason),
                                          .locked_by = slice_str(SCIM_PRINCIPAL),
                                          .locked_ms = apply->now_ms});
}

static lapse_result apply_unlock(struct apply *apply)
{
    const struct object *object = object_find(&apply->store->objects, OBJECT_LOCK, apply->command->name);
    if (object == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "no lock of that name; look at the list of locks");
    if (read_lock(object).kind == LOCK_LOGIN)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "a login that was ended doesn't come back; log in again, which takes a new key");
    if (lock_is_of_leaver(object->name))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "cannot lift the lock, because a SCIM client has disabled the person. Enable the account at "
                          "the identity provider, or with `lapse scim enable`");
    if (!apply_acts(apply, lapse_ok()))
        return lapse_ok();
    /* An offboarding has put one lock for each name, and any of them would still deny the person. */
    const struct lock lock = read_lock(object);
    for (uint32_t i = 0; i < lock.n_other_names && lock.offboarded; i++) {
        const struct object *other = find(apply->store, LOCK_SUBJECT, lock.other_names[i], apply->now_ms);
        if (other != NULL && read_lock(other).offboarded)
            lift(apply, other, apply->command->text);
    }
    lift(apply, object, apply->command->text);
    return lapse_ok();
}

static void due(struct apply *apply, const struct object *object)
{
    lift(apply, object, (struct slice){0});
}

/* --- OFFBOARD ----------------------------------------------------------------------------------------------------- */

void locks_strip(struct apply *apply, struct slice principal)
{
    if (roles_bound(&apply->store->roles, principal) != 0)
        role_terms_bind(apply, STORE_EVENT_ROLES_CHANGED, principal, 0, (struct slice){0});
    (void)eligibility_remove_all(apply, principal);
}

static struct lock offboarding_of(const struct apply *apply, struct slice name)
{
    return (struct lock){.kind = LOCK_SUBJECT, .target = name, .reason = apply->command->text, .offboarded = true};
}

static void offboard(struct apply *apply, struct slice name)
{
    const struct lock lock = offboarding_of(apply, name);
    put_lock(apply, &lock);
    transition_tell(apply, &(struct store_event){.type = STORE_EVENT_OFFBOARDED, .member = name});
    locks_strip(apply, name);
    logins_end_all(apply, name);
}

static lapse_result apply_offboard(struct apply *apply)
{
    const struct command *command = apply->command;
    const struct lock lock = offboarding_of(apply, command->member);
    const struct person_names person = accounts_names(apply->store, command->member);
    const struct bulk_revocation bulk_revocation = {
        .filter = {.person = command->member}, .by = command->principal, .reason = command->text};
    lapse_result result = check_target(apply, &lock);
    if (lapse_is_ok(result))
        result = bulk_revocations_have_room(apply, &bulk_revocation.filter);
    if (!apply_acts(apply, result))
        return result;
    offboard(apply, command->member);
    /* Each name by itself: neither the next owner of one of them nor the person who left gets any access back. */
    for (uint32_t i = 0; i < person.n; i++)
        if (!slice_equal(person.names[i], command->member))
            offboard(apply, person.names[i]);
    /* Last, so that its barrier waits for all of the above. */
    bulk_revocations_begin(apply, &bulk_revocation, false);
    return lapse_ok();
}

lapse_result locks_apply(struct apply *apply)
{
    if (apply->command->type == COMMAND_LOCK)
        return apply_lock(apply);
    return apply->command->type == COMMAND_UNLOCK ? apply_unlock(apply) : apply_offboard(apply);
}

/* --- the module --------------------------------------------------------------------------------------------------- */

static bool is_canonical(const struct lock *lock, struct slice value)
{
    struct buf again;
    buf_init(&again, LIMIT_OBJECT_BYTES);
    lapse_result encoded = lock_encode(lock, &again);
    bool same = lapse_is_ok(encoded) && slice_equal(buf_slice(&again), value);
    buf_free(&again);
    return same;
}

/* Whether put_lock() can have put this object. */
static const char *check(const struct store *store, const struct object *object)
{
    struct lock lock;
    char name[LOCK_NAME_SIZE];
    if (!lapse_is_ok(lock_decode(object->value, &lock, NULL)) || !is_canonical(&lock, object->value))
        return "bad lock";
    bool good = slice_equal(object->name, format_name(&lock, name)) && slice_equal(object->name, lock.name) &&
                object->due_ms == lock.until_ms && lock.until_ms >= 0 && lock.lifted.len == 0 &&
                lapse_is_ok(reason_validate(lock.reason, NULL)) &&
                lapse_is_ok(principal_validate(lock.locked_by, "locked_by", NULL));
    good = good && lock.locked_ms <= store->time_ms && lock.revision > 0 && lock.revision <= store->revision &&
           (!lock.offboarded || (lock.kind == LOCK_SUBJECT && lock.until_ms == 0)) &&
           (lock.kind == LOCK_LOGIN) == (lock.subject.len > 0) && (lock.kind != LOCK_LOGIN || lock.until_ms > 0) &&
           (lock.kind == LOCK_SUBJECT || lock.n_other_names == 0);
    for (uint32_t i = 0; i < lock.n_other_names && good; i++)
        good = lapse_is_ok(principal_validate(lock.other_names[i], "other_names", NULL));
    return good ? NULL : "a lock that can't be";
}

const struct object_module lock_module = {.check = check, .on_put = on_put, .on_remove = on_remove, .due = due};
