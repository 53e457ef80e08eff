/* Determines a principal's groups as far as they are known, and which groups the store refers to
 * (docs/design/identity.md#groups).
 *
 *   the caller, with a login                      the groups of that login
 *   the caller, with another certificate          none
 *   another person who has logged in              the groups that an issuer last reported, even after a logout
 *   a workload, or a known certificate's name     none
 *   a person who has never logged in              unknown if people log in to this cluster; otherwise none
 *
 * The groups that were last reported for any of a person's accounts still count for deny rules. Otherwise people could
 * evade a deny rule by choosing the account that they log in with. */
#include "store/lookup/groups.h"

#include "base/arrays.h"
#include "proto/policy/issuer.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/accounts_index.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/login_lookup.h"
#include "store/lookup/policy_index.h"

/* --- Known groups ------------------------------------------------------------------------------------------------- */

/* Reads the groups that an issuer last reported. Returns false if no issuer has ever reported the person's groups. */
static bool last_groups(const struct store *store, struct slice name, struct login *buf, struct groups *groups)
{
    struct account account;
    if (!store_account_of(store, name, &account))
        return false;
    memcpy(buf->groups, account.groups, account.n_groups * sizeof buf->groups[0]);
    *groups = (struct groups){.names = buf->groups, .n = account.n_groups};
    return true;
}

bool groups_remove(struct slice *groups, uint32_t *n, struct slice group)
{
    for (uint32_t i = 0; i < *n; i++)
        if (slice_equal(groups[i], group)) {
            memmove(groups + i, groups + i + 1, (--*n - i) * sizeof *groups);
            return true;
        }
    return false;
}

/* Adds the missing groups of all of the person's accounts. With `with_left`, also adds the groups that the person has
 * left only according to a SCIM client. If the groups do not fit in `buf`, the person is treated as possibly in any
 * group. */
static void add_past(const struct store *store, struct slice name, bool with_left, struct login *buf,
                     struct groups *groups)
{
    const struct object *object = NULL;
    struct account account;
    uint32_t sure = groups->n;
    groups->names = buf->groups;
    while ((object = accounts_index_next(store, name, object)) != NULL) {
        CHECK(lapse_is_ok(account_decode(object->value, true, &account, NULL)));
        for (uint32_t i = 0; with_left && i < account.n_left_groups; i++)
            account.groups[account.n_groups++] = account.left_groups[i];
        for (uint32_t i = 0; i < account.n_groups; i++)
            if (slices_contain(groups->names, groups->n, account.groups[i]))
                continue;
            else if (groups->n < LIMIT_LOGIN_GROUPS)
                buf->groups[groups->n++] = account.groups[i];
            else
                groups->unknown = true;
    }
    groups->past = groups->n - sure;
}

struct principal groups_of_caller(const struct store *store, struct slice name, struct slice key, struct login *buf)
{
    struct principal principal = {.name = name};
    if (store_login_of_caller(store, name, key, buf))
        principal.groups = login_groups(buf);
    else
        buf->key = (struct slice){0};
    add_past(store, name, true, buf, &principal.groups);
    return principal;
}

static bool people_log_in(const struct store *store)
{
    const struct object *object;
    struct issuer *issuer;
    bool found = false;
    for (uint32_t i = 0; !found && (object = object_at(&store->objects, OBJECT_ISSUER, i)) != NULL; i++) {
        lapse_result result = issuer_decode(object->value, &issuer, NULL);
        CHECK(lapse_is_ok(result));
        found = issuer_names_people(issuer);
        issuer_free(issuer);
    }
    return found;
}

bool groups_are_known(const struct store *store, struct slice name)
{
    struct account account;
    struct login login;
    return !principal_is_person(name) || store_account_of(store, name, &account) ||
           store_login(store, name, (struct slice){0}, &login) ||
           roles_certificate_expires_ms(&store->roles, name) > 0 || !slice_equal(accounts_person(store, name), name) ||
           !people_log_in(store);
}

void groups_arrive(struct apply *apply, struct slice name)
{
    const struct index_list *list =
        groups_are_known(apply->store, name) ? NULL : index_find(apply->store, INDEX_SUBJECT, name);
    apply->arrived = list == NULL ? 0 : list->string;
}

static struct groups known_groups(const struct store *store, struct slice name, bool with_left, struct login *buf)
{
    struct groups groups = {0};
    if (last_groups(store, name, buf, &groups)) {
        add_past(store, name, with_left, buf, &groups);
        return groups;
    }
    if (store_login(store, name, (struct slice){0}, buf))
        return login_groups(buf);
    return (struct groups){.unknown = !groups_are_known(store, name)};
}

struct groups groups_of(const struct store *store, struct slice name, struct login *buf)
{
    return known_groups(store, name, true, buf);
}

struct groups groups_not_left(const struct store *store, struct slice name, struct login *buf)
{
    return known_groups(store, name, false, buf);
}

/* A workload with more logins than this is treated as possibly in any group. */
#define LOGINS_EXAMINED_MAX 256u

struct groups groups_of_token_holder(const struct store *store, struct slice name, struct login *buf)
{
    struct groups groups =
        principal_is_person(name) ? groups_of(store, name, buf) : (struct groups){.names = buf->groups};
    char start[LOGIN_NAME_SIZE];
    const uint8_t no_key[LOGIN_KEY_BYTES] = {0};
    /* A workload's groups are those of all of its stored logins, including ended ones. */
    const uint32_t first =
        store_object_from(store, OBJECT_LOGIN, login_name(name, slice_of(no_key, sizeof no_key), start));
    const uint32_t n =
        principal_is_person(name) ? 0 : store_objects_count(store, OBJECT_LOGIN, slice_of(start, name.len + 1));
    groups.unknown = groups.unknown || n > LOGINS_EXAMINED_MAX;
    for (uint32_t i = 0; i < n && !groups.unknown; i++) {
        const struct login login = logins_read(store_object_at(store, OBJECT_LOGIN, first + i));
        for (uint32_t g = 0; g < login.n_groups; g++)
            if (slices_contain(groups.names, groups.n, login.groups[g]))
                continue;
            else if (groups.n < LIMIT_LOGIN_GROUPS)
                buf->groups[groups.n++] = login.groups[g];
            else
                groups.unknown = true;
    }
    groups.past = groups.n;
    return groups;
}

/* --- Groups that the store refers to ------------------------------------------------------------------------------ */

struct naming {
    const struct slice *groups;
    uint32_t n;
    bool *named;
};

/* Marks the groups that the pattern matches. If the pattern is a prefix, marking one matching group is sufficient. */
static void name_groups(void *arg, struct slice pattern)
{
    struct naming *naming = arg;
    uint32_t first = naming->n;
    for (uint32_t i = 0; principal_is_group(pattern) && i < naming->n; i++)
        if (principal_matches(pattern, naming->groups[i])) {
            if (naming->named[i])
                return;
            first = first == naming->n ? i : first;
        }
    if (first < naming->n)
        naming->named[first] = true;
}

static void name_member(void *arg, const struct object *object, const struct eligibility *eligibility)
{
    (void)object;
    name_groups(arg, eligibility->member);
}

void store_groups_named(const struct store *store, const struct slice *groups, uint32_t n, bool *named)
{
    struct naming naming = {groups, n, named};
    memset(named, 0, n * sizeof *named);
    for (uint32_t i = 0; i < store->roles.n; i++)
        name_groups(&naming, role_member(&store->roles.entries[i]));
    policies_each_person(store, name_groups, &naming);
    for (uint32_t i = 0; i < n; i++)
        eligibility_each_of(store, groups[i], name_member, &naming);
}
