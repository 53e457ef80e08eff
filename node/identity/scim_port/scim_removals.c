/* Verifies that a request has removed the access that the provider will report as removed. */
#include "base/minmax.h"
#include "base/shell.h"
#include "node/identity/scim_port/scim_port_internal.h"
#include "proto/model.h"
#include "store/scim_outcomes.h"

/* Maximum number of group members that one read of the store checks. */
#define MEMBERS_PER_READ ((size_t)512)

static bool fail_unmatched(struct scim_error *error, const char *client)
{
    return scim_fail(error, 400, "invalidValue",
                     "the user keeps access, because the externalId matches no account, although an account has this "
                     "userName. Correct the mapping of externalId, and retry. An operator can list the accounts' IDs "
                     "with `lapse scim check %s`",
                     SHELL_WORD(client, "CLIENT"));
}

struct leaver_check {
    const struct scim_resource *user;
    enum scim_outcome outcome;
};

static void read_outcome(const struct store *store, const struct scim_client *client, void *arg)
{
    struct leaver_check *check = arg;
    check->outcome = store_scim_leaver_outcome(store, client, check->user);
}

bool scim_verify_leaver(struct scim_exchange *exchange, const struct scim_resource *user)
{
    struct leaver_check check = {.user = user};
    if (!scim_read_store(exchange, read_outcome, &check))
        return false;
    if (check.outcome == SCIM_COMPLETE)
        return true;
    exchange->keeps_access = true;
    if (check.outcome == SCIM_UNMATCHED)
        return fail_unmatched(&exchange->error, exchange->client_name);
    return scim_fail(&exchange->error, 503, NULL, "the user keeps access, because %s",
                     check.outcome == SCIM_HELD
                         ? "too many users were disabled within an hour. Retry when an operator has confirmed or "
                           "dismissed the hold, which `lapse lifecycle show` lists"
                         : "the user is the last operator of Lapse. Retry when another user has the operator role");
}

/* The IDs before `n_kept` are kept, and those from `n_checked` on are not checked yet. Both count bytes. */
struct member_check {
    struct buf *ids;
    size_t n_kept, n_checked;
};

static bool is_unmatched(const struct store *store, const struct scim_client *client, struct slice id)
{
    char name[SCIM_NAME_SIZE];
    struct scim_resource user = {0};
    const struct scim_resource_path path = {client->name, SCIM_USERS, id};
    const struct object *object = store_object(store, OBJECT_SCIM_RESOURCE, scim_resource_name(&path, name));
    return object != NULL && scim_resource_read(object->value, &user) &&
           store_scim_find_namesake(store, client, &user).len > 0;
}

static void check_members(const struct store *store, const struct scim_client *client, void *arg)
{
    struct member_check *check = arg;
    uint8_t *ids = check->ids->data;
    const size_t end = min_u64(check->ids->len, check->n_checked + (MEMBERS_PER_READ * SCIM_ID_LEN));
    for (; check->n_checked < end; check->n_checked += SCIM_ID_LEN) {
        if (is_unmatched(store, client, slice_of(ids + check->n_checked, SCIM_ID_LEN)))
            continue;
        memmove(ids + check->n_kept, ids + check->n_checked, SCIM_ID_LEN);
        check->n_kept += SCIM_ID_LEN;
    }
}

bool scim_drop_unmatched(struct scim_exchange *exchange, struct buf *ids, struct scim_error *unmatched)
{
    struct member_check check = {.ids = ids};
    while (check.n_checked < ids->len)
        if (!scim_read_store(exchange, check_members, &check))
            return false;
    if (check.n_kept < ids->len)
        (void)fail_unmatched(unmatched, exchange->client_name);
    ids->len = check.n_kept;
    return true;
}
