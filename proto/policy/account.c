#include "proto/policy/account.h"

#include "base/arrays.h"
#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

struct slice account_name(struct slice issuer, struct slice id, char name[ACCOUNT_NAME_SIZE])
{
    CHECK(issuer.len <= LIMIT_POLICY && id.len <= LIMIT_PRINCIPAL);
    return slice_join(issuer, ' ', id, name);
}

struct slice account_expected_name(struct slice key, char name[ACCOUNT_NAME_SIZE])
{
    CHECK(key.len == LOGIN_KEY_BYTES);
    slice_to_hex(key, name);
    return slice_of(name, 2 * LOGIN_KEY_BYTES);
}

static lapse_result validate_certificate(const struct account *account, struct lapse_error *error)
{
    lapse_result result = person_validate(account->id, "id", error);
    if (lapse_is_ok(result) && slice_equal(account->id, account->person))
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                       "the fields id and person are equal; specify the additional name that the certificate contains");
    return result;
}

static lapse_result validate_account(const struct account *account, struct lapse_error *error)
{
    lapse_result result = person_validate(account->person, "person", error);
    if (lapse_is_ok(result) && account->key.len > 0)
        return account->key.len == LOGIN_KEY_BYTES && account->until_ms != 0 && account->issuer.len == 0 &&
                       account->id.len == 0
                   ? lapse_ok()
                   : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                "a pending account link must have a key (SHA-256, 32 bytes) and until_ms, and no "
                                "issuer or id");
    if (lapse_is_ok(result) && account_is_certificate(account))
        return validate_certificate(account, error);
    if (lapse_is_ok(result))
        result = object_name_validate(account->issuer, "issuer", error);
    if (lapse_is_ok(result) && account->id.len == 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "id is missing; specify the account's ID at the issuer");
    return lapse_is_ok(result) ? text_validate(account->id, LIMIT_PRINCIPAL, "id", error) : result;
}

static bool is_stored(const struct account *account)
{
    char name[ACCOUNT_NAME_SIZE];
    struct slice right = account->key.len > 0 ? account_expected_name(account->key, name)
                                              : account_name(account->issuer, account->id, name);
    return slice_equal(account->name, right) && account->origin >= ACCOUNT_FIRST_LOGIN &&
           account->origin <= ACCOUNT_BY_CERTIFICATE && account->bound_by.len > 0 && account->since_ms > 0 &&
           account->revision > 0 && account->n_groups + account->n_left_groups <= LIMIT_LOGIN_GROUPS &&
           (account->key.len > 0) == (account->until_ms > 0);
}

static bool is_new(const struct account *account)
{
    return account->name.len == 0 && account->origin == 0 && account->bound_by.len == 0 && account->since_ms == 0 &&
           account->revision == 0 && account->external_name.len == 0 && account->sub.len == 0 &&
           account->n_groups == 0 && account->confirmed_ms == 0 && account->n_left_groups == 0 &&
           (account->key.len > 0) == (account->until_ms != 0);
}

lapse_result account_decode(struct slice bytes, bool stored, struct account *out, struct lapse_error *error)
{
    struct account account;
    memset(&account, 0, sizeof account);
    if (!account_read(bytes, &account))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "account: a field is unknown, empty, out of order or too long; see lapse.v1");
    lapse_result result = validate_account(&account, error);
    if (lapse_is_ok(result) && !(stored ? is_stored(&account) : is_new(&account)))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "account: set person together with either issuer and id, or key and until_ms; the cluster "
                            "sets all other fields");
    if (lapse_is_ok(result))
        *out = account;
    return result;
}

lapse_result account_encode(const struct account *account, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    account_write(&writer, account);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}
