/* Stores the configurations of issuers in encoded form. The nodes, not the store, verify the issuers' tokens. */
#include "store/identity/issuers.h"

#include "proto/grant/identifiers.h"
#include "proto/policy/issuer.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/login_lookup.h"
#include "store/lookup/scim_lookup.h"

lapse_result issuers_validate_put(const struct command *command, struct lapse_error *error)
{
    struct issuer *issuer;
    lapse_result result = issuer_decode(command->put_issuer.issuer, &issuer, error);
    if (!lapse_is_ok(result))
        return result;
    if (issuer->version != 0 || issuer->applied_by.len > 0 || issuer->applied_ms != 0 || issuer->revision != 0 ||
        issuer->removed.len > 0)
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                       "issuer: the cluster sets version, applied_by, applied_ms, revision and removed; omit them");
    issuer_free(issuer);
    return result;
}

lapse_result issuers_validate_remove(const struct command *command, struct lapse_error *error)
{
    return object_name_validate(command->remove_issuer.name, "issuer", error);
}

static const struct object *find_issuer(const struct store *store, struct slice name)
{
    return object_find(&store->objects, OBJECT_ISSUER, name);
}

uint64_t issuers_version(const struct object *object)
{
    struct issuer *issuer;
    if (object == NULL)
        return 0;
    lapse_result result = issuer_decode(object->value, &issuer, NULL);
    CHECK(lapse_is_ok(result));
    uint64_t version = issuer->version;
    issuer_free(issuer);
    return version;
}

/* Rejects changes that would break existing accounts. Accounts are identified by this provider's IDs, and the same IDs
 * at another provider would be other people. If the issuer is changed to use another claim as the ID, an existing
 * account can be found only through the `sub` claim of a new token (store_account_by()). */
static lapse_result check_accounts(struct apply *apply, const struct object *was, const struct issuer *issuer)
{
    struct issuer *before;
    if (was == NULL || !accounts_by(apply->store, issuer->name))
        return lapse_ok();
    lapse_result result = issuer_decode(was->value, &before, apply_error(apply));
    CHECK(lapse_is_ok(result));
    if (!slice_equal(before->url, issuer->url) || !issuer_names_people(issuer))
        result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                            "users have accounts at %.*s, so this issuer cannot be replaced; add the new provider "
                            "under a name of its own, then run `lapse account move`",
                            TRUNCATED(before->url));
    else if (issuer_id_claim(before).len > 0 && !slice_equal(issuer_id_claim(before), issuer_id_claim(issuer)))
        result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                            "cannot change person.id, because the claim %.*s identifies existing accounts; keep it, or "
                            "add another issuer and run `lapse account move`",
                            TRUNCATED(before->person.id));
    issuer_free(before);
    return result;
}

static lapse_result check_put(struct apply *apply, const struct issuer *issuer)
{
    const struct object *was = find_issuer(apply->store, issuer->name);
    uint64_t expected = apply->command->put_issuer.expected_version, version = expected == 0 ? 0 : issuers_version(was);
    if (expected != version)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the issuer has version %llu, not %llu (0 means that it does not exist); review the changes "
                          "and apply it again",
                          (unsigned long long)version, (unsigned long long)expected);
    if (was == NULL && apply->store->objects.kinds[OBJECT_ISSUER].n == LIMIT_ISSUERS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has reached the limit of %u issuers; remove one", LIMIT_ISSUERS);
    return check_accounts(apply, was, issuer);
}

/* Encodes the issuer's object into store->scratch. Returns INVALID_ARGUMENT if it is too large. */
static lapse_result object_of(struct apply *apply, const struct issuer *issuer, struct object *object)
{
    struct buf *scratch = &apply->store->scratch;
    buf_clear(scratch);
    if (!lapse_is_ok(issuer_encode(issuer, scratch)) || scratch->len > LIMIT_OBJECT_BYTES)
        return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                          "issuer has more than %u bytes; shorten its rules", LIMIT_OBJECT_BYTES);
    *object = (struct object){OBJECT_ISSUER, issuer->name, buf_slice(scratch), 0};
    return lapse_ok();
}

lapse_result issuers_apply_put(struct apply *apply)
{
    struct issuer *issuer;
    struct object object;
    lapse_result result = issuer_decode(apply->command->put_issuer.issuer, &issuer, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    result = check_put(apply, issuer);
    issuer->version = issuer->revision = apply->store->revision + 1;
    issuer->applied_by = apply->command->principal;
    issuer->applied_ms = apply->now_ms;
    if (lapse_is_ok(result))
        result = object_of(apply, issuer, &object);
    if (apply_acts(apply, result))
        objects_publish(apply, STORE_EVENT_ISSUER_PUT, &object);
    issuer_free(issuer);
    return result;
}

lapse_result issuers_apply_remove(struct apply *apply)
{
    const struct command *command = apply->command;
    const struct object *was = find_issuer(apply->store, command->remove_issuer.name);
    struct issuer *issuer;
    struct object last;
    if (was == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "issuer %.*s not found; see `lapse issuer list`",
                          TRUNCATED(command->remove_issuer.name));
    if (accounts_by(apply->store, command->remove_issuer.name))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "issuer %.*s still has accounts; move them to another issuer (lapse account move), or remove "
                          "them with it (lapse issuer remove --accounts)",
                          TRUNCATED(command->remove_issuer.name));
    if (scim_clients_of(apply->store, command->remove_issuer.name))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "issuer %.*s still has a SCIM client; remove it first (lapse scim remove)",
                          TRUNCATED(command->remove_issuer.name));
    if (logins_by(apply->store, command->remove_issuer.name))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "users or workloads are logged in through issuer %.*s; log them out first (lapse logout "
                          "--issuer), or wait until their logins expire",
                          TRUNCATED(command->remove_issuer.name));
    lapse_result result = issuer_decode(was->value, &issuer, apply_error(apply));
    CHECK(lapse_is_ok(result));
    issuer->removed = command->remove_issuer.reason;
    if (!lapse_is_ok(object_of(apply, issuer, &last)))
        result = lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                            "the issuer and the reason for its removal exceed %u bytes; shorten or omit the reason",
                            LIMIT_OBJECT_BYTES);
    if (apply_acts(apply, result))
        objects_delete(apply, STORE_EVENT_ISSUER_REMOVED, OBJECT_ISSUER, was->name, &last);
    issuer_free(issuer);
    return result;
}

static const char *check_issuer(const struct store *store, const struct object *object)
{
    struct issuer *issuer;
    if (!lapse_is_ok(issuer_decode(object->value, &issuer, NULL)))
        return "invalid issuer";
    bool is_valid = slice_equal(issuer->name, object->name) && object->due_ms == 0 && issuer->removed.len == 0 &&
                    issuer->version > 0 && issuer->version == issuer->revision && issuer->revision <= store->revision &&
                    issuer->applied_by.len > 0 && issuer->applied_ms <= store->time_ms;
    issuer_free(issuer);
    return is_valid ? NULL : "an issuer has inconsistent fields";
}

const struct object_module issuer_module = {.check = check_issuer};
