/* Logins record which keys belong to a principal, until when, and with which groups (docs/design/identity.md#logins).
 *
 *   LOG_IN --> live --RENEW_LOGIN--> live, with the current groups --until_ms--> LOGIN_ENDED
 *                |
 *                '--LOG_OUT, OFFBOARD--> its key is locked (lock_records.c) until until_ms
 *
 * A login is live until it expires, unless its key is locked. A locked login stays in the table. A workload's login
 * also stays after it has expired, because a token is bound to one key for as long as the token is valid. The logins of
 * one subject are adjacent, because their names begin with the subject. */
#include "store/identity/logins.h"

#include "store/identity/accounts.h"
#include "store/identity/certificate_names.h"
#include "store/identity/leaver_records.h"
#include "store/identity/limits.h"
#include "store/identity/login_records.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/groups.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/login_lookup.h"
#include "store/lookup/login_quotas.h"
#include "store/lookup/object_orders.h"
#include "store/lookup/permissions.h"

/* --- Validation --------------------------------------------------------------------------------------------------- */

lapse_result logins_validate(const struct command *command, struct lapse_error *error)
{
    struct login login;
    return login_decode(command_get_object(command), false, &login, error);
}

lapse_result logins_validate_log_out(const struct command *command, struct lapse_error *error)
{
    if ((command->log_out.name.len == 0) == (command->log_out.subject.len == 0))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "specify either a subject or the name of one login");
    return command->log_out.name.len > 0 ? lapse_ok() : principal_validate(command->log_out.subject, "subject", error);
}

lapse_result logins_validate_release(const struct command *command, struct lapse_error *error)
{
    return principal_validate(command->release_name.name, "name", error);
}

/* --- RELEASE_NAME ------------------------------------------------------------------------------------------------- */

lapse_result logins_apply_release(struct apply *apply)
{
    struct slice name = apply->command->release_name.name;
    struct login login;
    if (accounts_remove_all(apply, name, false) == 0 && !certificate_names_contain(apply->store, name))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no account has logged in as %.*s, so the name is already free", TRUNCATED(name));
    if (store_login(apply->store, name, (struct slice){0}, &login))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "%.*s is logged in; log them out first",
                          TRUNCATED(name));
    lapse_result result = accounts_permit_apart(apply, name);
    if (!apply_acts(apply, result))
        return result;
    certificate_names_release(apply, name);
    (void)accounts_remove_all(apply, name, true);
    return result;
}

/* --- LOG_IN, RENEW_LOGIN ------------------------------------------------------------------------------------------ */

/* Rejects a token that was already used with another key. A token maps to one workload, so only that workload's logins
 * are searched. */
static lapse_result check_token(struct apply *apply, const struct login *login)
{
    struct login other;
    if (login->token.len == 0 || login->new_key ||
        !store_login_by_token(apply->store, login->subject, login->token, login->key, &other))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED, TOKEN_IS_SPENT);
}

static lapse_result check_others(struct apply *apply, const struct login *login)
{
    struct login other;
    uint32_t n = 0, retained = 0,
             most = principal_is_person(login->subject) ? LIMIT_LOGINS_PER_PERSON : LIMIT_LOGINS_PER_WORKLOAD;
    if (login_quotas_is_below(apply->store, login->subject, most, LIMIT_LOGINS_ENDED * most))
        return login_quotas_check(apply->store, login, apply_error(apply));
    for (uint32_t i = logins_first(apply->store, login->subject); logins_at(apply->store, i, login->subject, &other);
         i++) {
        retained++;
        n += logins_is_live(apply->store, &other);
    }
    if (n < most && retained < LIMIT_LOGINS_ENDED * most)
        return login_quotas_check(apply->store, login, apply_error(apply));
    return lapse_fail(
        apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
        "too many logins: %u for %.*s and %u in the cluster (the limits are %u and %u); wait for a login to expire", n,
        TRUNCATED(login->subject), apply->store->objects.kinds[OBJECT_LOGIN].n, most, LIMIT_LOGINS);
}

static lapse_result check_login(struct apply *apply, const struct login *login)
{
    const struct store *store = apply->store;
    if (object_find(&store->objects, OBJECT_ISSUER, login->issuer) == NULL)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "issuer %.*s was removed; check the list of issuers", TRUNCATED(login->issuer));
    if (login->until_ms <= apply->now_ms || login_retained_until(login) > apply->now_ms + LIMIT_LOGIN_MS_MAX)
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE,
                          "a login and a workload's token must expire within the next %lld days",
                          (long long)(LIMIT_LOGIN_MS_MAX / 86400000));
    if (locks_of_login(store, login->key, apply->now_ms) != NULL)
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED, LOGIN_HAS_ENDED);
    lapse_result result = leavers_permit_login(apply, login);
    if (lapse_is_ok(result))
        result = check_token(apply, login);
    return lapse_is_ok(result) ? check_others(apply, login) : result;
}

/* Returns true if a workload whose login has expired presents the same token again, with the key that the token is
 * bound to. */
static bool is_login_restart(const struct apply *apply, const struct object *object, const struct login *login)
{
    const struct login before = logins_read(object);
    return before.token_until_ms > 0 && before.until_ms <= apply->now_ms && slice_equal(before.token, login->token);
}

static lapse_result log_in(struct apply *apply, const struct login *claimed)
{
    char name[LOGIN_NAME_SIZE];
    struct login now = *claimed, *login = &now;
    struct account account;
    login->until_ms = cluster_time_of_caller(apply, login->until_ms);
    if (login->token_until_ms != 0)
        login->token_until_ms = cluster_time_of_caller(apply, login->token_until_ms);
    login->started_ms = login->confirmed_ms = apply->now_ms;
    if (principal_is_person(claimed->subject)) {
        lapse_result identified = accounts_identify(apply, claimed, &account);
        if (!lapse_is_ok(identified))
            return identified;
        login->subject = account.person;
    }
    const struct object *before =
        object_find(&apply->store->objects, OBJECT_LOGIN, login_name(login->subject, login->key, name));
    if (before != NULL && !is_login_restart(apply, before, login))
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS, "this key already has a login; generate a new key");
    lapse_result result = check_login(apply, login);
    if (!apply_acts(apply, result))
        return result;
    leavers_return(apply, login->subject);
    groups_arrive(apply, login->subject);
    const struct login_filter by_token = {.subject = login->subject, .token = login->token};
    if (login->new_key)
        logins_end_with_barrier(apply, &by_token);
    apply->outcome->revision = 0; /* Reset the outcome's revision, so that it becomes that of the LOGGED_IN event. */
    login->new_key = false;
    logins_put(apply, STORE_EVENT_LOGGED_IN, login, login->until_ms);
    if (principal_is_person(claimed->subject))
        accounts_confirm(apply, claimed, &account);
    return lapse_ok();
}

/* Finds the login to renew. The login must have been created with the same account. */
static bool find_renewed(const struct store *store, const struct login *now, struct login *login,
                         struct account *account)
{
    bool person = principal_is_person(now->subject);
    if (person && !store_account_by(store, now, account))
        return false;
    if (!store_login(store, person ? account->person : now->subject, now->key, login))
        return false;
    return person ? login_is_by(login, account)
                  : slice_equal(login->issuer, now->issuer) && slice_equal(login->issuer_subject, now->issuer_subject);
}

/* Renews a login. Its expiry and its authentication method do not change. */
static lapse_result renew_one(struct apply *apply, const struct login *now)
{
    struct login login;
    struct account account;
    if (!find_renewed(apply->store, now, &login, &account))
        return lapse_fail(apply_error(apply), LAPSE_UNAUTHENTICATED, LOGIN_HAS_ENDED);
    lapse_result result = leavers_permit_account(apply, now->issuer, now->issuer_subject);
    if (!apply_acts(apply, result))
        return result;
    memcpy(login.groups, now->groups, sizeof login.groups);
    login.n_groups = now->n_groups;
    login.issuer_subject = now->issuer_subject;
    login.sub = now->sub;
    login.confirmed_ms = apply->now_ms;
    logins_put(apply, STORE_EVENT_LOGIN_RENEWED, &login, login.until_ms);
    if (principal_is_person(now->subject))
        accounts_confirm(apply, now, &account);
    return lapse_ok();
}

lapse_result logins_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct login login;
    lapse_result result = login_decode(command_get_object(command), false, &login, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    if (command->domains_revision != apply->store->local_domain_set.revision)
        return lapse_fail(apply_error(apply), LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
    return command->type == COMMAND_LOG_IN ? log_in(apply, &login) : renew_one(apply, &login);
}

/* --- LOG_OUT ------------------------------------------------------------------------------------------------------ */

lapse_result logins_apply_log_out(struct apply *apply)
{
    const struct command *command = apply->command;
    struct slice subject = logins_subject_of(command);
    lapse_result result = slice_equal(subject, command->principal) ? lapse_ok() : apply_permit(apply, 0);
    if (!lapse_is_ok(result))
        return result;
    const struct login_filter which = {.subject = subject, .name = command->log_out.name};
    if (subject.len == 0 || subject.len > LIMIT_PRINCIPAL || logins_end_matching(apply, &which, false) == 0)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "%.*s is not logged in; see `lapse logins`",
                          TRUNCATED(subject));
    if (!apply_acts(apply, result))
        return result;
    logins_end_with_barrier(apply, &which);
    return lapse_ok();
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_login_object(const struct store *store, const struct object *object)
{
    struct login login;
    if (!lapse_is_ok(login_decode(object->value, true, &login, NULL)) || !slice_equal(login.name, object->name))
        return "invalid login";
    bool is_due = object->due_ms == login.until_ms || object->due_ms == login_retained_until(&login);
    return is_due && login.revision <= store->revision && login.confirmed_ms <= store->time_ms
               ? NULL
               : "a login has inconsistent fields";
}

static void expire_login(struct apply *apply, const struct object *object)
{
    struct login login = logins_read(object);
    int64_t kept_until_ms = login_retained_until(&login);
    if (kept_until_ms == login.until_ms)
        objects_delete(apply, STORE_EVENT_LOGIN_ENDED, OBJECT_LOGIN, object->name, NULL);
    else if (object->due_ms == login.until_ms)
        logins_put(apply, STORE_EVENT_LOGIN_ENDED, &login, kept_until_ms);
    else { /* The login's LOGIN_ENDED event has already been emitted. */
        login_quotas_remove(apply->store, object);
        object_orders_remove_login(apply->store, object);
        object_remove(&apply->store->objects, &apply->store->digest, OBJECT_LOGIN, object->name);
    }
}

const struct object_module login_module = {.check = check_login_object, .due = expire_login};
