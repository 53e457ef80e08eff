#include "store/scim_outcomes.h"

#include "base/arrays.h"
#include "proto/grant/principal.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/accounts_index.h"
#include "store/lookup/leaver_lookup.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/scim_lookup.h"

/* Returns the leaver with the user's externalId, or one whose fields are zero. */
static struct leaver find_leaver(const struct store *store, const struct scim_client *client,
                                 const struct scim_resource *user)
{
    char name[ACCOUNT_NAME_SIZE];
    const struct object *object =
        store_object(store, OBJECT_LEAVER, account_name(client->issuer, user->external_id, name));
    return object == NULL ? (struct leaver){0} : leavers_read(object);
}

/* Returns true if the client has a user whose externalId is the account's ID. */
static bool is_provisioned(const struct store *store, const struct scim_client *client, const struct account *account)
{
    char name[SCIM_NAME_SIZE];
    const struct scim_resource_path users = {.scim_client = client->name, .type = SCIM_USERS};
    _Static_assert(LIMIT_PRINCIPAL <= LIMIT_SCIM_NAME, "an account's ID must be a valid value of a key");
    return scim_first(store, OBJECT_SCIM_KEY, scim_key_name(&users, SCIM_BY_EXTERNAL_ID, account->id, name)) != NULL;
}

/* Returns true if any SCIM client of the account's issuer can disable the account. */
static bool is_provisioned_anywhere(const struct store *store, const struct account *account)
{
    struct scim_client client;
    for (uint32_t at = 0; scim_clients_next(store, account->issuer, &at, &client);)
        if (is_provisioned(store, &client, account))
            return true;
    return false;
}

/* Returns true if the names are equal, or if one of them is the other with a domain. A provider may send a short name
 * in its tokens, and an address as the userName. */
static bool is_same_name(struct slice a, struct slice b)
{
    return slice_equal(a, b) || slice_equal(accounts_short_name(a), b) || slice_equal(a, accounts_short_name(b));
}

struct namesake_search {
    const struct store *store;
    const struct scim_client *client;
    struct slice name; /* The userName as a canonical principal. */
    struct slice person;
};

/* Records the account's person and returns true if the account is a namesake. */
static bool match_account(void *arg, const struct object *object)
{
    struct namesake_search *search = arg;
    const struct account account = accounts_read(object);
    if (!slice_equal(account.issuer, search->client->issuer) || locks_is_former(search->store, account.person, NULL))
        return false;
    const bool is_exact = slice_equal(account.person, search->name) || slice_equal(account.external_name, search->name);
    /* A name that differs in its domain is weaker evidence, so the account must be unknown to all SCIM clients. */
    const bool is_namesake =
        is_exact ? !is_provisioned(search->store, search->client, &account)
                 : (is_same_name(account.person, search->name) || is_same_name(account.external_name, search->name)) &&
                       !is_provisioned_anywhere(search->store, &account);
    if (is_namesake)
        search->person = account.person;
    return is_namesake;
}

struct slice store_scim_find_namesake(const struct store *store, const struct scim_client *client,
                                      const struct scim_resource *user)
{
    char spelled[sizeof "user:" + LIMIT_SCIM_NAME], canonical[LIMIT_PRINCIPAL];
    struct namesake_search search = {.store = store, .client = client};
    if (accounts_find(store, client->issuer, user->external_id) != NULL ||
        find_leaver(store, client, user).person.len > 0)
        return search.person;
    CHECK(user->external_name.len <= LIMIT_SCIM_NAME);
    const struct slice name = slice_join(slice_str("user"), ':', user->external_name, spelled);
    if (lapse_is_ok(principal_canonical(name, local_domains_list(&store->local_domain_set), "userName", canonical,
                                        &search.name, NULL)))
        accounts_index_find_similar(store, search.name, match_account, &search);
    return search.person;
}

enum scim_outcome store_scim_leaver_outcome(const struct store *store, const struct scim_client *client,
                                            const struct scim_resource *user)
{
    const uint32_t state = find_leaver(store, client, user).state;
    if (state == LEAVER_HELD)
        return SCIM_HELD;
    if (state == LEAVER_LAST_OPERATOR)
        return SCIM_LAST_OPERATOR;
    return store_scim_find_namesake(store, client, user).len > 0 ? SCIM_UNMATCHED : SCIM_COMPLETE;
}
