/* Logins: which keys are somebody's, until when, and which groups go with them (docs/decisions/0040-logins.md).
 *
 *   LOG_IN --> live --RENEW_LOGIN--> live, with the groups of today --until_ms--> LOGIN_ENDED
 *                |
 *                '--LOG_OUT, OFFBOARD--> its key is locked (locks.c) until until_ms
 *
 * A login is live until its time is over, unless its key is locked. It stays in the table beside the lock. A workload's
 * login also stays after its end: a token belongs to one key for as long as it is valid. The logins of one subject lie
 * together, since their names begin with it. */
#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/lock.h"
#include "proto/model.h"
#include "store/enforcement/barrier_steps.h"
#include "store/changes/governance.h"
#include "store/lifecycle/leavers.h"
#include "store/lookup/limits.h"
#include "store/lookup/login_shares.h"
#include "store/limits.h"

struct login logins_read(const struct object *object)
{
    struct login login;
    lapse_result result = login_decode(object->value, true, &login, NULL);
    CHECK(lapse_is_ok(result));
    return login;
}

/* --- asking ------------------------------------------------------------------------------------------------------- */

/* A login from before a restore doesn't count: nobody knows who has been logged out since. */
static bool is_of_this_epoch(const struct store *store, const struct login *login)
{
    struct epoch_start start;
    return !store_epoch_start(store, &start) || login->began_ms >= start.time_ms;
}

static bool lives(const struct store *store, const struct login *login)
{
    return store->time_ms < login->until_ms && is_of_this_epoch(store, login) &&
           locks_of_login(store, login->key, store->time_ms) == NULL;
}

/* The place of the subject's first login, if there is one; the others follow it. */
static uint32_t first_of(const struct store *store, struct slice subject)
{
    char name[LOGIN_NAME_SIZE];
    memcpy(name, subject.data, subject.len);
    name[subject.len] = ' ';
    return object_lower_bound(&store->objects, OBJECT_LOGIN, slice_of(name, subject.len + 1));
}

/* False past the last one of the subject. */
static bool login_at(const struct store *store, uint32_t i, struct slice subject, struct login *login)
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
    for (uint32_t i = first_of(store, subject); login_at(store, i, subject, &login); i++)
        if (lives(store, &login) && (!found || login.began_ms > newest->began_ms)) {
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
    return lives(store, login);
}

bool store_login_of_caller(const struct store *store, struct slice principal, struct slice key, struct login *login)
{
    return key.len > 0 && store_login(store, principal, key, login);
}

bool store_login_by_token(const struct store *store, struct slice workload, struct slice token, struct slice key,
                          struct login *found)
{
    struct login login;
    bool any = false;
    for (uint32_t i = first_of(store, workload); login_at(store, i, workload, &login); i++)
        if (slice_equal(login.token, token) && !slice_equal(login.key, key) &&
            (!any || login.revision > found->revision)) {
            *found = login;
            any = true;
        }
    return any;
}

bool store_login_lives(const struct store *store, struct slice principal, struct slice key)
{
    struct login login;
    return key.len == 0 || store_login(store, principal, key, &login);
}

bool logins_by(const struct store *store, struct slice issuer)
{
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_LOGIN, i)) != NULL; i++) {
        struct login login = logins_read(object);
        if (slice_equal(login.issuer, issuer) && lives(store, &login))
            return true;
    }
    return false;
}

/* The principals that the command is about, where only a person or a workload makes sense: patterns may name groups. */
static uint32_t persons_of(const struct command *command, struct slice names[5])
{
    const struct store_filter *filter = &command->filter;
    struct lock lock;
    switch (command->type) {
    case COMMAND_REQUEST:
        names[0] = command->terms.subject;
        return 1;
    case COMMAND_OFFBOARD:
    case COMMAND_LOG_OUT:
        names[0] = command->member;
        return 1;
    case COMMAND_FREE_NAME:
        names[0] = command->name;
        return 1;
    case COMMAND_LOCK:
        CHECK(lapse_is_ok(lock_decode(command->value, &lock, NULL)));
        names[0] = lock.target;
        return lock.kind == LOCK_SUBJECT;
    case COMMAND_REVOKE_MATCHING:
        names[0] = filter->subject, names[1] = filter->requester, names[2] = filter->approver;
        names[3] = filter->person, names[4] = filter->responsible;
        return 5;
    default:
        return 0;
    }
}

/* A command about a group would reach nobody, and look like success. */
static lapse_result permit_persons(struct apply *apply)
{
    struct slice names[5];
    uint32_t n = persons_of(apply->command, names);
    for (uint32_t i = 0; i < n; i++)
        if (principal_is_group(names[i]))
            return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                              "%.*s is a group, and this takes a person or a workload: do it for each of its members "
                              "(`lapse logins` lists them)",
                              SHOWN(names[i]));
    return lapse_ok();
}

lapse_result logins_permit(struct apply *apply)
{
    const struct command *command = apply->command;
    return store_login_lives(apply->store, command->principal, command->login)
               ? permit_persons(apply)
               : lapse_fail(apply_error(apply), LAPSE_UNAUTHENTICATED, LOGIN_HAS_ENDED);
}

/* --- form --------------------------------------------------------------------------------------------------------- */

lapse_result logins_validate(const struct command *command, struct lapse_error *error)
{
    struct login login;
    switch (command->type) {
    case COMMAND_LOG_IN:
    case COMMAND_RENEW_LOGIN:
        return login_decode(command->value, false, &login, error);
    case COMMAND_FREE_NAME:
        return principal_validate(command->name, "name", error);
    default:
        if ((command->name.len == 0) == (command->member.len == 0))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "give a subject, or the name of one login");
        return command->name.len > 0 ? lapse_ok() : principal_validate(command->member, "subject", error);
    }
}

/* --- FREE_NAME ---------------------------------------------------------------------------------------------------- */

static lapse_result free_name(struct apply *apply)
{
    struct slice name = apply->command->name;
    struct login login;
    if (accounts_remove_all(apply, name, false) == 0)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "nobody has logged in as %.*s; the name is free",
                          SHOWN(name));
    if (store_login(apply->store, name, (struct slice){0}, &login))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "%.*s is logged in; log them out first",
                          SHOWN(name));
    lapse_result result = accounts_permit_apart(apply, name);
    if (apply_acts(apply, result))
        (void)accounts_remove_all(apply, name, true);
    return result;
}

/* --- LOG_IN, RENEW_LOGIN ------------------------------------------------------------------------------------------ */

/* Puts the login; at `due_ms` it is looked at again. */
static void put(struct apply *apply, enum store_event_type type, struct login *login, int64_t due_ms)
{
    struct buf *scratch = &apply->store->scratch;
    char name[LOGIN_NAME_SIZE];
    login->name = login_name(login->subject, login->key, name);
    login->revision = apply->store->revision + 1;
    buf_clear(scratch);
    lapse_result encoded = login_encode(login, scratch);
    CHECK(lapse_is_ok(encoded));
    governance_put(apply, type, &(struct object){OBJECT_LOGIN, login->name, buf_slice(scratch), due_ms});
}

/* Which logins of a subject: all, the one of that name, or those by that token or account. */
struct which {
    struct slice subject, name, token;
    const struct account *account;
};

/* After the issuer's document has named another claim, a login that hasn't been renewed has the account's `sub` as its
 * id. */
bool login_is_by(const struct login *login, const struct account *account)
{
    return slice_equal(login->issuer, account->issuer) &&
           (slice_equal(login->issuer_subject, account->id) || slice_equal(login->issuer_subject, account->sub));
}

static bool is_one(const struct which *which, const struct login *login)
{
    return (which->name.len == 0 || slice_equal(which->name, login->name)) &&
           (which->token.len == 0 || slice_equal(which->token, login->token)) &&
           (which->account == NULL || login_is_by(login, which->account));
}

/* Counts the live logins, and ends them if `may`. */
static uint32_t end_logins(struct apply *apply, const struct which *which, bool may)
{
    struct login login;
    uint32_t n = 0;
    for (uint32_t i = first_of(apply->store, which->subject); login_at(apply->store, i, which->subject, &login); i++)
        if (is_one(which, &login) && lives(apply->store, &login)) {
            n++;
            if (may)
                locks_put_login(apply, &login);
        }
    return n;
}

static void end_with_barrier(struct apply *apply, const struct which *which)
{
    struct slice everywhere = slice_str("*");
    struct selector selector = {.kind = SELECT_LOGOUT, .filter.person = which->subject};
    struct login login;
    uint32_t n = end_logins(apply, which, false);
    if (n == 0)
        return;
    /* A person's logout also covers the sessions of logins that have ended earlier. */
    const bool names_one = n == 1 && (which->name.len > 0 || which->token.len > 0 || which->account != NULL);
    for (uint32_t i = first_of(apply->store, which->subject);
         names_one && login_at(apply->store, i, which->subject, &login); i++)
        if (is_one(which, &login) && lives(apply->store, &login))
            selector.login = login.key;
    barrier_announce(apply, apply->store->revision + n, everywhere);
    (void)end_logins(apply, which, true);
    apply->outcome->revision = apply->store->revision;
    barrier_open_scope(apply, everywhere, &selector);
}

/* A token's workload follows from the token: so only the workload's own logins can have it. */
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
    uint32_t n = 0, kept = 0,
             most = principal_is_person(login->subject) ? LIMIT_LOGINS_PER_PERSON : LIMIT_LOGINS_PER_WORKLOAD;
    for (uint32_t i = first_of(apply->store, login->subject); login_at(apply->store, i, login->subject, &other); i++) {
        kept++;
        n += lives(apply->store, &other);
    }
    if (n < most && kept < LIMIT_LOGINS_ENDED * most)
        return login_shares_check(apply->store, login, apply_error(apply));
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "%u logins of %.*s, %u in all: one of the two is at its limit (%u, %u); wait for one to end", n,
                      SHOWN(login->subject), apply->store->objects.kinds[OBJECT_LOGIN].n, most, LIMIT_LOGINS);
}

static lapse_result check_login(struct apply *apply, const struct login *login)
{
    const struct store *store = apply->store;
    if (object_find(&store->objects, OBJECT_ISSUER, login->issuer) == NULL)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "issuer %.*s was removed; look at the list of issuers", SHOWN(login->issuer));
    if (login->until_ms <= apply->now_ms || login_kept_until(login) > apply->now_ms + LIMIT_LOGIN_MS_MAX)
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE,
                          "a login ends within %lld days, and so does a workload's token",
                          (long long)(LIMIT_LOGIN_MS_MAX / 86400000));
    if (locks_of_login(store, login->key, apply->now_ms) != NULL)
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED, LOGIN_HAS_ENDED);
    lapse_result result = leavers_permit_login(apply, login);
    if (lapse_is_ok(result))
        result = check_token(apply, login);
    return lapse_is_ok(result) ? check_others(apply, login) : result;
}

/* A workload whose login is over shows the same token again, with the key that it belongs to. */
static bool begins_again(const struct apply *apply, const struct object *object, const struct login *login)
{
    const struct login before = logins_read(object);
    return before.token_until_ms > 0 && before.until_ms <= apply->now_ms && slice_equal(before.token, login->token);
}

static lapse_result log_in(struct apply *apply, const struct login *told)
{
    char name[LOGIN_NAME_SIZE];
    struct login now = *told, *login = &now;
    struct account account;
    login->until_ms = cluster_time_of_caller(apply, login->until_ms);
    if (login->token_until_ms != 0)
        login->token_until_ms = cluster_time_of_caller(apply, login->token_until_ms);
    login->began_ms = login->confirmed_ms = apply->now_ms;
    if (principal_is_person(told->subject)) {
        lapse_result identified = accounts_identify(apply, told, &account);
        if (!lapse_is_ok(identified))
            return identified;
        login->subject = account.person;
    }
    const struct object *before =
        object_find(&apply->store->objects, OBJECT_LOGIN, login_name(login->subject, login->key, name));
    if (before != NULL && !begins_again(apply, before, login))
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS, "this key has a login already; make a new key");
    lapse_result result = check_login(apply, login);
    if (!apply_acts(apply, result))
        return result;
    leavers_return(apply, login->subject);
    groups_arrive(apply, login->subject);
    const struct which by_token = {.subject = login->subject, .token = login->token};
    if (login->new_key)
        end_with_barrier(apply, &by_token);
    apply->outcome->revision = 0; /* that of the login, below */
    login->new_key = false;
    put(apply, STORE_EVENT_LOGGED_IN, login, login->until_ms);
    if (principal_is_person(told->subject))
        accounts_confirm(apply, told, &account);
    return lapse_ok();
}

/* Finds the login that is renewed, if it is theirs: by the account that they logged in with. */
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

/* The login's end stays as it was, and so does how they proved who they are. */
static lapse_result renew(struct apply *apply, const struct login *now)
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
    put(apply, STORE_EVENT_LOGIN_RENEWED, &login, login.until_ms);
    if (principal_is_person(now->subject))
        accounts_confirm(apply, now, &account);
    return lapse_ok();
}

bool logins_leave_group(struct apply *apply, const struct account *account, struct slice group)
{
    struct login login;
    bool had = false;
    for (uint32_t i = first_of(apply->store, account->person); login_at(apply->store, i, account->person, &login); i++)
        if (login_is_by(&login, account) && lives(apply->store, &login) &&
            groups_take(login.groups, &login.n_groups, group)) {
            put(apply, STORE_EVENT_LOGIN_RENEWED, &login, login.until_ms);
            had = true;
        }
    return had;
}

/* --- LOG_OUT ------------------------------------------------------------------------------------------------------ */

void logins_end_all(struct apply *apply, struct slice subject)
{
    (void)end_logins(apply, &(struct which){.subject = subject}, true);
}

void logins_end_account(struct apply *apply, const struct account *account)
{
    end_with_barrier(apply, &(struct which){.subject = account->person, .account = account});
}

struct slice logins_subject_of(const struct command *command)
{
    const size_t key = 1 + 2 * LOGIN_KEY_BYTES;
    return command->name.len > key ? slice_of(command->name.data, command->name.len - key) : command->member;
}

static lapse_result log_out(struct apply *apply)
{
    const struct command *command = apply->command;
    struct slice subject = logins_subject_of(command);
    lapse_result result = slice_equal(subject, command->principal) ? lapse_ok() : apply_permit(apply);
    if (!lapse_is_ok(result))
        return result;
    const struct which which = {.subject = subject, .name = command->name};
    if (subject.len == 0 || subject.len > LIMIT_PRINCIPAL || end_logins(apply, &which, false) == 0)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "%.*s is not logged in; look at `lapse logins`",
                          SHOWN(subject));
    if (!apply_acts(apply, result))
        return result;
    end_with_barrier(apply, &which);
    return lapse_ok();
}

lapse_result logins_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct login login;
    if (command->type == COMMAND_LOG_OUT)
        return log_out(apply);
    if (command->type == COMMAND_FREE_NAME)
        return free_name(apply);
    lapse_result result = login_decode(command->value, false, &login, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    if (command->names != apply->store->own_domains.revision)
        return lapse_fail(apply_error(apply), LAPSE_UNAVAILABLE, OWN_DOMAINS_CHANGED);
    return command->type == COMMAND_LOG_IN ? log_in(apply, &login) : renew(apply, &login);
}

/* --- the modules -------------------------------------------------------------------------------------------------- */

static const char *check_login_object(const struct store *store, const struct object *object)
{
    struct login login;
    if (!lapse_is_ok(login_decode(object->value, true, &login, NULL)) || !slice_equal(login.name, object->name))
        return "bad login";
    bool is_due = object->due_ms == login.until_ms || object->due_ms == login_kept_until(&login);
    return is_due && login.revision <= store->revision && login.confirmed_ms <= store->time_ms
               ? NULL
               : "a login that can't be";
}

static void due(struct apply *apply, const struct object *object)
{
    struct login login = logins_read(object);
    int64_t kept_until_ms = login_kept_until(&login);
    if (kept_until_ms == login.until_ms)
        governance_remove(apply, STORE_EVENT_LOGIN_ENDED, OBJECT_LOGIN, object->name, NULL);
    else if (object->due_ms == login.until_ms)
        put(apply, STORE_EVENT_LOGIN_ENDED, &login, kept_until_ms);
    else { /* its end has been told */
        login_shares_remove(apply->store, object);
        object_remove(&apply->store->objects, &apply->store->sum, OBJECT_LOGIN, object->name);
    }
}

const struct object_module login_module = {
    .check = check_login_object, .on_put = login_shares_add, .on_remove = login_shares_remove, .due = due};
