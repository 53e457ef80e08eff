#include "proto/policy/login.h"

#include "base/arrays.h"
#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "proto/policy/limits.h"

struct slice login_name(struct slice subject, struct slice key, char name[LOGIN_NAME_SIZE])
{
    char hex[2 * LOGIN_KEY_BYTES + 1];
    CHECK(subject.len <= LIMIT_PRINCIPAL && key.len == LOGIN_KEY_BYTES);
    slice_to_hex(key, hex);
    return slice_join(subject, ' ', slice_of(hex, sizeof hex - 1), name);
}

static lapse_result validate_groups(const struct login *login, struct lapse_error *error)
{
    for (uint32_t i = 0; i < login->n_groups; i++) {
        struct slice group = login->groups[i];
        if (!principal_is_group(group) || group.len == sizeof GROUP_PREFIX - 1 || group.len > LIMIT_GROUP)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "groups: each entry must have the form \"group:NAME\" and at most %d bytes", LIMIT_GROUP);
        if (i > 0 && slice_compare(login->groups[i - 1], group) >= 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "groups must be sorted and must not contain duplicates");
        lapse_result result = principal_validate(group, "groups", error);
        if (!lapse_is_ok(result))
            return result;
    }
    return lapse_ok();
}

lapse_result stored_claims_validate(const struct slice *claims, uint32_t n, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++)
        if (claims[i].len == 0 || claims[i].data[0] == '=' || memchr(claims[i].data, '=', claims[i].len) == NULL)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a claim must have the form NAME=VALUE");
        else
            result = printable_validate(claims[i], LIMIT_STORED_CLAIM, "a claim", error);
    return result;
}

static lapse_result validate_login(const struct login *login, struct lapse_error *error)
{
    lapse_result result = principal_validate(login->subject, "subject", error);
    if (lapse_is_ok(result) &&
        (login->key.len != LOGIN_KEY_BYTES || (login->token.len != 0 && login->token.len != LOGIN_KEY_BYTES)))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "key and token must be SHA-256 hashes of 32 bytes");
    if (lapse_is_ok(result))
        result = object_name_validate(login->issuer, "issuer", error);
    if (lapse_is_ok(result) && login->issuer_subject.len == 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "issuer_subject is missing");
    if (lapse_is_ok(result))
        result = text_validate(login->issuer_subject, LIMIT_PRINCIPAL, "issuer_subject", error);
    if (lapse_is_ok(result))
        result = text_validate(login->authenticated_by, LIMIT_AUTHENTICATED_BY, "authenticated_by", error);
    if (lapse_is_ok(result))
        result = text_validate(login->sub, LIMIT_PRINCIPAL, "sub", error);
    if (lapse_is_ok(result))
        result = stored_claims_validate(login->claims, login->n_claims, error);
    if (lapse_is_ok(result) && login->responsible.len > 0)
        result = person_validate(login->responsible, "responsible", error);
    if (lapse_is_ok(result) && (unsigned)login->origin > LOGIN_ORIGIN_CONSOLE)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "origin must be a value of lapse.v1.LoginOrigin");
    return lapse_is_ok(result) ? validate_groups(login, error) : result;
}

static bool is_stored(const struct login *login)
{
    char name[LOGIN_NAME_SIZE];
    return slice_equal(login->name, login_name(login->subject, login->key, name)) && login->started_ms > 0 &&
           login->confirmed_ms >= login->started_ms && login->until_ms > login->started_ms && login->revision > 0 &&
           login->token_until_ms >= 0 && !login->new_key;
}

static bool is_new(const struct login *login)
{
    return login->name.len == 0 && login->started_ms == 0 && login->confirmed_ms == 0 && login->revision == 0 &&
           login->until_ms != 0;
}

lapse_result login_decode(struct slice bytes, bool stored, struct login *out, struct lapse_error *error)
{
    struct login login;
    memset(&login, 0, sizeof login);
    if (!login_read(bytes, &login))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "login: a field is unknown, empty, out of order or too long; see lapse.v1");
    lapse_result result = validate_login(&login, error);
    if (lapse_is_ok(result) && !(stored ? is_stored(&login) : is_new(&login)))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "login: the name, times and revision are inconsistent");
    if (lapse_is_ok(result))
        *out = login;
    return result;
}

lapse_result login_encode(const struct login *login, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    login_write(&writer, login);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

lapse_result login_meets(const struct login *login, int64_t within_ms, struct slice by, int64_t now_ms,
                         struct lapse_error *error)
{
    if (within_ms == 0 && by.len == 0)
        return lapse_ok();
    if (login == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "a single sign-on login is required: lapse login");
    if (by.len > 0 && !scope_contains(by, login->authenticated_by))
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "the authentication method %.*s is required: lapse login --reauthenticate --auth-method \"%.*s\"",
            (int)by.len, (const char *)by.data, (int)by.len, (const char *)by.data);
    if (within_ms > 0 && now_ms - login->authenticated_ms > within_ms)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "you last authenticated more than %lld minutes ago; authenticate again: lapse login --reauthenticate",
            (long long)(within_ms / 60000));
    return lapse_ok();
}
