#include "store/lookup/login_lookup.h"

#include "base/arrays.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/object_orders.h"

struct login logins_read(const struct object *object)
{
    struct login login;
    lapse_result result = login_decode(object->value, true, &login, NULL);
    CHECK(lapse_is_ok(result));
    return login;
}

/* A login from before a restore is invalid, because logouts after the backup are unknown. */
static bool is_of_this_epoch(const struct store *store, const struct login *login)
{
    struct epoch_start start;
    return !store_epoch_start(store, &start) || login->started_ms >= start.time_ms;
}

bool logins_is_live(const struct store *store, const struct login *login)
{
    return store->time_ms < login->until_ms && is_of_this_epoch(store, login) &&
           locks_of_login(store, login->key, store->time_ms) == NULL;
}

uint32_t logins_first(const struct store *store, struct slice subject)
{
    char name[LOGIN_NAME_SIZE];
    return object_lower_bound(&store->objects, OBJECT_LOGIN, slice_join(subject, ' ', (struct slice){0}, name));
}

bool logins_at(const struct store *store, uint32_t i, struct slice subject, struct login *login)
{
    const struct object *object = object_at(&store->objects, OBJECT_LOGIN, i);
    if (object == NULL || object->name.len != subject.len + 1 + 2 * LOGIN_KEY_BYTES ||
        !slice_starts_with(object->name, subject))
        return false;
    *login = logins_read(object);
    return true;
}

static bool find_newest(const struct store *store, struct slice subject, struct login *newest)
{
    struct login login;
    bool found = false;
    for (uint32_t i = logins_first(store, subject); logins_at(store, i, subject, &login); i++)
        if (logins_is_live(store, &login) && (!found || login.started_ms > newest->started_ms)) {
            *newest = login;
            found = true;
        }
    return found;
}

bool store_login(const struct store *store, struct slice subject, struct slice key, struct login *login)
{
    char name[LOGIN_NAME_SIZE];
    if (store->objects.kinds[OBJECT_LOGIN].n == 0 || subject.len == 0 || subject.len > LIMIT_PRINCIPAL)
        return false;
    if (key.len != LOGIN_KEY_BYTES)
        return key.len == 0 && principal_is_person(subject) && find_newest(store, subject, login);
    const struct object *object = object_find(&store->objects, OBJECT_LOGIN, login_name(subject, key, name));
    if (object == NULL)
        return false;
    *login = logins_read(object);
    return logins_is_live(store, login);
}

bool store_login_of_caller(const struct store *store, struct slice principal, struct slice key, struct login *login)
{
    return key.len > 0 && store_login(store, principal, key, login);
}

bool store_login_by_token(const struct store *store, struct slice workload, struct slice token, struct slice key,
                          struct login *found)
{
    const struct object *object;
    bool any = false;
    for (uint32_t i = 0; (object = logins_with_token_at(store, workload, token, i)) != NULL; i++) {
        const struct login login = logins_read(object);
        if (!slice_equal(login.key, key) && (!any || login.revision > found->revision)) {
            *found = login;
            any = true;
        }
    }
    return any;
}

bool store_login_is_live(const struct store *store, struct slice principal, struct slice key)
{
    struct login login;
    return key.len == 0 || store_login(store, principal, key, &login);
}

bool logins_by(const struct store *store, struct slice issuer)
{
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_LOGIN, i)) != NULL; i++) {
        struct login login = logins_read(object);
        if (slice_equal(login.issuer, issuer) && logins_is_live(store, &login))
            return true;
    }
    return false;
}

/* Collects the names in the command that must be a person or a workload. Patterns, which may also name groups, are not
 * collected. */
static uint32_t persons_of(const struct command *command, struct slice names[5])
{
    const struct store_filter *filter;
    struct lock lock;
    switch (command->type) {
    case COMMAND_REQUEST:
        names[0] = command->request.terms.subject;
        return 1;
    case COMMAND_OFFBOARD:
        names[0] = command->offboard.subject;
        return 1;
    case COMMAND_LOG_OUT:
        names[0] = command->log_out.subject;
        return 1;
    case COMMAND_RELEASE_NAME:
        names[0] = command->release_name.name;
        return 1;
    case COMMAND_LOCK:
        CHECK(lapse_is_ok(lock_decode(command->lock.lock, &lock, NULL)));
        names[0] = lock.target;
        return lock.kind == LOCK_SUBJECT;
    case COMMAND_VERIFY_REVOCATIONS:
        names[0] = command->verify_revocations.requester;
        return 1;
    case COMMAND_BULK_REVOKE:
        filter = &command->bulk_revoke.filter;
        names[0] = filter->subject, names[1] = filter->requester, names[2] = filter->approver;
        names[3] = filter->person, names[4] = filter->responsible;
        return 5;
    default:
        return 0;
    }
}

/* Rejects a command about a group, which would affect no principal but appear to succeed. */
static lapse_result permit_persons(struct apply *apply)
{
    struct slice names[5];
    uint32_t n = persons_of(apply->command, names);
    for (uint32_t i = 0; i < n; i++)
        if (principal_is_group(names[i]))
            return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                              "%.*s is a group, but this operation requires a user or a workload; run it for each of "
                              "its members (`lapse logins` lists them)",
                              TRUNCATED(names[i]));
    return lapse_ok();
}

lapse_result logins_permit(struct apply *apply)
{
    const struct command *command = apply->command;
    return store_login_is_live(apply->store, command->principal, command->login)
               ? permit_persons(apply)
               : lapse_fail(apply_error(apply), LAPSE_UNAUTHENTICATED, LOGIN_HAS_ENDED);
}

/* After the issuer was configured to use another claim as the account ID, a login that has not been renewed still has
 * the account's `sub` as its ID. */
bool login_is_by(const struct login *login, const struct account *account)
{
    return slice_equal(login->issuer, account->issuer) &&
           (slice_equal(login->issuer_subject, account->id) || slice_equal(login->issuer_subject, account->sub));
}

struct slice logins_subject_of(const struct command *command)
{
    const size_t key = 1 + 2 * LOGIN_KEY_BYTES;
    return command->log_out.name.len > key ? slice_of(command->log_out.name.data, command->log_out.name.len - key)
                                           : command->log_out.subject;
}
