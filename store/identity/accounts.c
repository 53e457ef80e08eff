/* Maps each account at an issuer to a person (docs/design/identity.md#accounts).
 *
 *   LOG_IN with an unused name ------------------.
 *   ADD_ACCOUNT by an operator ------------------+--> bound --LOG_IN, RENEW_LOGIN--> bound, current name and groups
 *   ADD_ACCOUNT with a certificate: a key        |      '--REMOVE_ACCOUNT, RELEASE_NAME--> removed
 *      '--LOG_IN with that key in time ----------'
 *
 * The name that an identity provider reports is used only once, for a new account, and only if no role, grant or other
 * record in the store refers to that name. */
#include "store/identity/accounts.h"

#include "base/text.h"
#include "proto/grant/identifiers.h"
#include "store/grants/mover_queue.h"
#include "store/identity/certificate_names.h"
#include "store/identity/leaver_records.h"
#include "store/identity/limits.h"
#include "store/identity/lock_records.h"
#include "store/identity/login_records.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/accounts_index.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/groups.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/login_lookup.h"
#include "store/lookup/permissions.h"
#include "store/lookup/policy_index.h"

static const struct object *find_expected(const struct store *store, struct slice key)
{
    char name[ACCOUNT_NAME_SIZE];
    return object_find(&store->objects, OBJECT_ACCOUNT, account_expected_name(key, name));
}

/* --- Whether a name is in use ------------------------------------------------------------------------------------- */

struct search {
    struct slice name;
    bool found;
};

/* Records whether the pattern matches the searched name. Ignores "user:*" and "*", which match all people regardless of
 * their names. */
static void match_pattern(void *arg, struct slice pattern)
{
    struct search *search = arg;
    bool everybody =
        pattern_is_prefix(pattern) && slice_starts_with(slice_str("user:"), slice_of(pattern.data, pattern.len - 1));
    search->found = search->found || (!everybody && principal_matches(pattern, search->name));
}

static void match_eligibility(void *arg, const struct object *object, const struct eligibility *eligibility)
{
    (void)object;
    match_pattern(arg, eligibility->member);
}

/* Returns true if the name has any role. The role requester through a prefix does not count, because other users must
 * still approve the requests. */
static bool has_roles(const struct store *store, struct slice name)
{
    return roles_bound(&store->roles, name) != 0 ||
           (roles_by_choice(&store->roles, name, strlen("user:")) & ~(uint32_t)ROLE_REQUESTER) != 0;
}

/* Returns true if anything in the store refers to the person with this name. A new account then cannot get the name
 * merely by claiming it. */
static bool is_name_in_use(const struct store *store, struct slice name)
{
    struct search search = {.name = name};
    if (accounts_use_name(store, name) || certificate_names_contain(store, name) || has_roles(store, name) ||
        index_find(store, INDEX_SUBJECT, name) != NULL || index_find(store, INDEX_APPROVER, name) != NULL ||
        requesters_find(store, name) != NULL)
        return true;
    eligibility_each_of(store, name, match_eligibility, &search);
    if (!search.found)
        policies_each_person(store, match_pattern, &search);
    return search.found;
}

/* --- The issuer's claims ------------------------------------------------------------------------------------------ */

static lapse_result check_capacity(struct apply *apply, struct slice person)
{
    if (accounts_remove_all(apply, person, false) >= LIMIT_ACCOUNTS_PER_PERSON)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "%.*s has reached the limit of %u accounts; an operator can remove unused ones (lapse account remove)",
            TRUNCATED(person), LIMIT_ACCOUNTS_PER_PERSON);
    if (accounts_count(apply->store) < LIMIT_ACCOUNTS)
        return lapse_ok();
    return lapse_fail(
        apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
        "the cluster has reached the limit of %u accounts; an operator can remove the accounts of former users",
        LIMIT_ACCOUNTS);
}

/* Enforces a fair share: an issuer may add an account only while it has fewer accounts than the cluster's account table
 * has free slots. */
static lapse_result check_share(struct apply *apply, struct slice issuer)
{
    const uint32_t n = accounts_count_at(apply->store, issuer);
    if (n + accounts_count(apply->store) < LIMIT_ACCOUNTS)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "cannot create the account: the quota of %u accounts for issuer %.*s is used up. An operator can "
                      "remove unused ones (lapse account remove)",
                      n, TRUNCATED(issuer));
}

static lapse_result identify_new(struct apply *apply, const struct login *login, struct account *account)
{
    const char *reason = is_name_in_use(apply->store, login->subject) ? "is already in use"
                         : text_imitates(login->subject)              ? "can be mistaken for another name"
                                                                      : NULL;
    if (reason != NULL)
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "the name %.*s %s. If it is yours, ask an operator to run `lapse account add`, or run `lapse "
                          "login --with-certificate`; your account at %.*s is %.*s",
                          TRUNCATED(login->subject), reason, TRUNCATED(login->issuer),
                          TRUNCATED(login->issuer_subject));
    *account = (struct account){.person = login->subject, .origin = ACCOUNT_FIRST_LOGIN, .bound_by = login->subject};
    return check_share(apply, login->issuer);
}

lapse_result accounts_identify(struct apply *apply, const struct login *login, struct account *account)
{
    const struct object *object = find_expected(apply->store, login->key);
    struct account expected;
    bool known = store_account_by(apply->store, login, account);
    if (!known && accounts_find(apply->store, login->issuer, login->issuer_subject) != NULL)
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "your account ID at %.*s equals the sub claim of another account; ask an operator to check "
                          "person.id in the issuer's configuration",
                          TRUNCATED(login->issuer));
    if (object == NULL)
        return known ? lapse_ok() : identify_new(apply, login, account);
    expected = accounts_read(object);
    if (known && !slice_equal(account->person, expected.person))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "this account belongs to %.*s, but your certificate is for %.*s; log in with another "
                          "account, or ask an operator (lapse account)",
                          TRUNCATED(account->person), TRUNCATED(expected.person));
    if (!known)
        *account =
            (struct account){.person = expected.person, .origin = ACCOUNT_BY_CERTIFICATE, .bound_by = expected.person};
    return lapse_ok();
}

static struct object encode_account(struct store *store, const struct account *account)
{
    buf_clear(&store->scratch);
    lapse_result encoded = account_encode(account, &store->scratch);
    CHECK(lapse_is_ok(encoded));
    return (struct object){OBJECT_ACCOUNT, account->name, buf_slice(&store->scratch), account->until_ms};
}

/* Queues the grants of the affected principals for re-evaluation, because an account provides its person's groups. A
 * linked certificate name is queued too, because it determines which eligibilities count as self-assigned. */
static void queue_movers(struct apply *apply, const struct account *account)
{
    movers_lost(apply, account->person);
    if (account_is_certificate(account))
        movers_lost(apply, account->id);
}

static bool has_groups_of(const struct account *account, const struct login *login)
{
    uint32_t i = 0;
    while (i < account->n_groups && i < login->n_groups && slice_equal(account->groups[i], login->groups[i]))
        i++;
    return account->confirmed_ms > 0 && i == account->n_groups && i == login->n_groups;
}

/* Stores an account that is new or has a new person, and emits an event. */
static void bind_account(struct apply *apply, struct account *account)
{
    queue_movers(apply, account);
    account->since_ms = account->since_ms != 0 ? account->since_ms : apply->now_ms;
    account->revision = apply->store->revision + 1;
    const struct object object = encode_account(apply->store, account);
    objects_publish(apply, STORE_EVENT_ACCOUNT_BOUND, &object);
    certificate_names_update_link(apply->store, account->person);
    if (account_is_certificate(account)) {
        certificate_names_update_link(apply->store, account->id);
        locks_update_names(apply, account->person);
    }
}

static struct slice copy_name(struct slice text, char out[LIMIT_PRINCIPAL])
{
    return slice_of(text.len == 0 ? out : memcpy(out, text.data, text.len), text.len);
}

static void delete_account(struct apply *apply, const struct object *object)
{
    if (object == NULL)
        return;
    const struct account account = accounts_read(object);
    char person_buf[LIMIT_PRINCIPAL], id_buf[LIMIT_PRINCIPAL];
    const struct slice person = copy_name(account.person, person_buf), id = copy_name(account.id, id_buf);
    const bool is_name = account_is_certificate(&account);
    queue_movers(apply, &account);
    objects_delete(apply, STORE_EVENT_ACCOUNT_REMOVED, OBJECT_ACCOUNT, object->name, NULL);
    certificate_names_update_link(apply->store, person);
    /* A disabled person whose retention period is over releases their name with their last account. */
    locks_update_leaver(apply, person);
    if (is_name) {
        certificate_names_update_link(apply->store, id);
        locks_update_names(apply, person);
        locks_update_names(apply, id);
        locks_update_leaver(apply, id);
    }
}

void accounts_confirm(struct apply *apply, const struct login *login, struct account *account)
{
    struct store *store = apply->store;
    char name[ACCOUNT_NAME_SIZE];
    const struct object *was =
        account->name.len > 0 ? object_find(&store->objects, OBJECT_ACCOUNT, account->name) : NULL;
    if (!has_groups_of(account, login))
        movers_lost(apply, account->person);
    account->name = account_name(login->issuer, login->issuer_subject, name);
    account->issuer = login->issuer;
    account->id = login->issuer_subject;
    account->external_name = login->subject;
    account->sub = login->sub;
    memcpy(account->groups, login->groups, sizeof account->groups);
    account->n_groups = login->n_groups;
    account->n_left_groups = 0;
    account->confirmed_ms = apply->now_ms;
    if (was != NULL && slice_equal(was->name, account->name)) {
        const struct object object = encode_account(store, account);
        objects_write(store, &object);
    } else {
        bind_account(apply, account);
        delete_account(apply, was);
    }
    delete_account(apply, find_expected(store, login->key));
}

struct slice accounts_leave_group(struct apply *apply, struct slice name, struct slice group)
{
    const struct object *object = object_find(&apply->store->objects, OBJECT_ACCOUNT, name);
    if (object == NULL)
        return (struct slice){0};
    struct account account = accounts_read(object);
    /* A login has the groups of its own last renewal, which may be older than the account's groups. */
    bool had_login = logins_leave_group(apply, &account, group);
    if (!groups_remove(account.groups, &account.n_groups, group) && !had_login)
        return (struct slice){0};
    (void)groups_remove(account.left_groups, &account.n_left_groups, group);
    if (account.n_groups + account.n_left_groups < LIMIT_LOGIN_GROUPS)
        account.left_groups[account.n_left_groups++] = group;
    const struct object changed = encode_account(apply->store, &account);
    objects_publish(apply, STORE_EVENT_GROUP_LEFT, &changed);
    return accounts_read(object_find(&apply->store->objects, OBJECT_ACCOUNT, name)).person;
}

/* --- ADD_ACCOUNT, REMOVE_ACCOUNT ---------------------------------------------------------------------------------- */

lapse_result accounts_validate_add(const struct command *command, struct lapse_error *error)
{
    struct account account;
    return account_decode(command->add_account.account, false, &account, error);
}

lapse_result accounts_validate_remove(const struct command *command, struct lapse_error *error)
{
    if (command->remove_account.name.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name is missing; the list of accounts shows the names");
    return printable_validate(command->remove_account.name, LIMIT_OBJECT_NAME, "name", error);
}

/* Aliases must not form chains, so a name that has accounts cannot become an additional name of another person. */
static lapse_result check_names(struct apply *apply, const struct account *account)
{
    struct slice person = accounts_person(apply->store, account->person);
    if (!slice_equal(person, account->person))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "%.*s is an additional name of %.*s; specify the primary name instead",
                          TRUNCATED(account->person), TRUNCATED(person));
    if (account_is_certificate(account) && accounts_index_next(apply->store, account->id, NULL) != NULL)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "%.*s has accounts of their own (lapse account list); remove them first",
                          TRUNCATED(account->id));
    if (!account_is_certificate(account))
        return lapse_ok();
    /* Reject linking two names if either is locked. The lock would extend to the other name without a confirmation from
     * enforcement points, and could lock out the last operator. */
    lapse_result result = locks_permit(apply, account->person, (struct slice){0});
    return lapse_is_ok(result) ? locks_permit(apply, account->id, (struct slice){0}) : result;
}

static lapse_result check_added(struct apply *apply, const struct account *account)
{
    const struct object *object = accounts_find(apply->store, account->issuer, account->id);
    lapse_result result = check_names(apply, account);
    if (!lapse_is_ok(result))
        return result;
    if (!account_is_certificate(account) && object_find(&apply->store->objects, OBJECT_ISSUER, account->issuer) == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "issuer %.*s not found; see `lapse issuer list`",
                          TRUNCATED(account->issuer));
    if (object == NULL) {
        result = leavers_permit_account(apply, account->issuer, account->id);
        return lapse_is_ok(result) ? check_capacity(apply, account->person) : result;
    }
    struct slice person = accounts_read(object).person;
    if (slice_equal(person, account->person))
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS, "this account already belongs to %.*s",
                          TRUNCATED(person));
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "this account belongs to %.*s; if that is wrong, remove it first (lapse account remove)",
                      TRUNCATED(person));
}

static lapse_result add_by_operator(struct apply *apply, struct account *account)
{
    char name[ACCOUNT_NAME_SIZE];
    lapse_result result = apply_permit(apply, 0);
    if (lapse_is_ok(result))
        result = check_added(apply, account);
    if (!apply_acts(apply, result))
        return result;
    if (account_is_certificate(account))
        groups_arrive(apply, account->id);
    account->name = account_name(account->issuer, account->id, name);
    account->origin = ACCOUNT_ADDED;
    account->bound_by = apply->command->principal;
    bind_account(apply, account);
    return lapse_ok();
}

/* Requires a certificate that does not belong to a login. Such a certificate comes from the cluster's CA, not from an
 * identity provider. */
static lapse_result check_expected(struct apply *apply, const struct account *account)
{
    const struct command *command = apply->command;
    if (!slice_equal(account->person, command->principal))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "only a caller with the certificate of %.*s may link an account to that user",
                          TRUNCATED(account->person));
    if (command->login.len > 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "this is a login's certificate, but the operation requires a certificate that the cluster's "
                          "CA has signed (--cert and --key)");
    if (account->until_ms <= apply->now_ms || account->until_ms > apply->now_ms + LIMIT_ACCOUNT_EXPECTED_MS)
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE, "until_ms must be within the next %lld minutes",
                          (long long)(LIMIT_ACCOUNT_EXPECTED_MS / 60000));
    if (find_expected(apply->store, account->key) != NULL)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          "an account link is already pending for this key; generate a new key");
    lapse_result result = locks_permit(apply, command->principal, (struct slice){0});
    if (lapse_is_ok(result))
        result = check_names(apply, account);
    return lapse_is_ok(result) ? check_capacity(apply, account->person) : result;
}

/* Removes the placeholder for the person's announced login. A person can have only one placeholder, so a new one
 * replaces it. */
static void forget_expected_of(struct apply *apply, struct slice person)
{
    const struct object *object = NULL;
    while ((object = accounts_index_next(apply->store, person, object)) != NULL)
        if (accounts_read(object).key.len > 0) {
            delete_account(apply, object);
            return;
        }
}

static lapse_result expect_login(struct apply *apply, struct account *account)
{
    char name[ACCOUNT_NAME_SIZE];
    account->until_ms = cluster_time_of_caller(apply, account->until_ms);
    lapse_result result = check_expected(apply, account);
    if (!apply_acts(apply, result))
        return result;
    forget_expected_of(apply, account->person);
    account->name = account_expected_name(account->key, name);
    account->origin = ACCOUNT_BY_CERTIFICATE;
    account->bound_by = account->person;
    bind_account(apply, account);
    return lapse_ok();
}

/* The logins are terminated last, because the caller receives the barrier that the command's last event opens. */
static void remove_with_logins(struct apply *apply, const struct object *object)
{
    struct account account = accounts_read(object);
    struct slice name = apply->command->remove_account.name;
    char person[LIMIT_PRINCIPAL], sub[LIMIT_PRINCIPAL];
    account.person = copy_name(account.person, person);
    account.sub = copy_name(account.sub, sub);
    account.issuer = slice_of(name.data, account.issuer.len);
    account.id = slice_of(name.data + name.len - account.id.len, account.id.len);
    delete_account(apply, object);
    logins_end_account(apply, &account);
}

/* Restricts the unlinking of a person's names. An operator whose two names count as two people could approve their own
 * requests. Also, a leaver's additional name is denied access only while it belongs to the leaver. */
lapse_result accounts_permit_apart(struct apply *apply, struct slice person)
{
    const struct object *at = NULL;
    struct slice name;
    struct leaver leaver = {0};
    if (!accounts_next_name(apply->store, person, &at, &name))
        return lapse_ok();
    const struct object *bar = locks_of_principal(apply->store, person, apply->now_ms);
    if (bar != NULL && bar->kind == OBJECT_LEAVER && leaver_read(bar->value, &leaver) && leaver.state != LEAVER_RETIRED)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "%.*s is disabled, and this change would restore access for their certificate name %.*s; "
                          "offboard the user first (lapse offboard)",
                          TRUNCATED(person), TRUNCATED(name));
    if (!accounts_same(apply->store, apply->command->principal, person))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                      "%.*s and %.*s are both your own names, which you cannot separate; ask another operator",
                      TRUNCATED(person), TRUNCATED(name));
}

/* Callers cannot remove the account that they are logged in with. Such a caller could not log in again, and if the
 * caller is the last operator, the cluster would have no operator. */
static lapse_result check_removed(struct apply *apply, const struct account *account)
{
    const struct command *command = apply->command;
    struct login login;
    if (account_is_certificate(account))
        return accounts_permit_apart(apply, account->person);
    if (!store_login_of_caller(apply->store, command->principal, command->login, &login) ||
        !login_is_by(&login, account))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "you are logged in with this account; log in with another one first (lapse login --issuer), use "
                      "a certificate, or ask another operator");
}

lapse_result accounts_apply_remove(struct apply *apply)
{
    const struct object *object =
        object_find(&apply->store->objects, OBJECT_ACCOUNT, apply->command->remove_account.name);
    if (object == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "account not found; see `lapse account list`");
    const struct account account = accounts_read(object);
    lapse_result result = check_removed(apply, &account);
    if (apply_acts(apply, result))
        remove_with_logins(apply, object);
    return result;
}

lapse_result accounts_apply_add(struct apply *apply)
{
    struct account account;
    lapse_result result = account_decode(apply->command->add_account.account, false, &account, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    return account.key.len > 0 ? expect_login(apply, &account) : add_by_operator(apply, &account);
}

uint32_t accounts_remove_all(struct apply *apply, struct slice person, bool may)
{
    const struct object *object = NULL, *next;
    uint32_t n = 0;
    for (next = accounts_index_next(apply->store, person, NULL); (object = next) != NULL; n++) {
        next = accounts_index_next(apply->store, person, object);
        if (may)
            delete_account(apply, object);
    }
    return n;
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_account(const struct store *store, const struct object *object)
{
    struct account account;
    if (!lapse_is_ok(account_decode(object->value, true, &account, NULL)) || !slice_equal(account.name, object->name))
        return "invalid account";
    return account.until_ms == object->due_ms && account.revision <= store->revision &&
                   account.since_ms <= store->time_ms && account.confirmed_ms <= store->time_ms
               ? NULL
               : "an account has inconsistent fields";
}

const struct object_module account_module = {.check = check_account, .due = delete_account};
