/* Accounts, which link an identity at an issuer to a person, and their encoding as lapse.v1.Account. These functions do
 * not use the store. docs/design/identity.md#accounts describes the rules. */
#ifndef LAPSE_PROTO_POLICY_ACCOUNT_H
#define LAPSE_PROTO_POLICY_ACCOUNT_H

#include "proto/policy/login.h"

/* The numbers are those of lapse.v1.AccountOrigin. */
enum account_origin { ACCOUNT_FIRST_LOGIN = 1, ACCOUNT_ADDED = 2, ACCOUNT_BY_CERTIFICATE = 3 };

/* lapse.v1.Account documents the members. Slices are borrowed. */
struct account {
    struct slice name, issuer, id, person;
    uint32_t origin; /* enum account_origin */
    struct slice bound_by;
    int64_t since_ms;
    uint64_t revision;
    struct slice external_name, sub;
    struct slice groups[LIMIT_LOGIN_GROUPS]; /* Sorted, unique names such as "group:dba". */
    uint32_t n_groups;
    /* When the issuer last confirmed the account; 0 if it has never logged in, so its groups are unknown. */
    int64_t confirmed_ms;
    struct slice key; /* With `until_ms`, marks a placeholder for the account that will log in with this key. */
    int64_t until_ms;
    /* The groups from which a SCIM client has removed the person. Together with `groups`, at most
     * LIMIT_LOGIN_GROUPS. */
    struct slice left_groups[LIMIT_LOGIN_GROUPS];
    uint32_t n_left_groups;
};

/* The value of `issuer` if `id` is the name in a certificate. A real issuer's name cannot contain a colon. */
#define CERTIFICATE_ISSUER "certificate:"
static inline bool account_is_certificate(const struct account *account)
{
    return slice_equal(account->issuer, slice_str(CERTIFICATE_ISSUER));
}

/* Maximum length of an account's name, which is "ISSUER ID" or the key in hexadecimal. */
#define ACCOUNT_NAME_SIZE (LIMIT_POLICY + 1 + LIMIT_PRINCIPAL)
_Static_assert(ACCOUNT_NAME_SIZE <= LIMIT_OBJECT_NAME, "the name must fit in an object name");
/* Writes an account's name to `name`, and returns it as a slice. `issuer` must have at most LIMIT_POLICY bytes, and
 * `id` at most LIMIT_PRINCIPAL. */
struct slice account_name(struct slice issuer, struct slice id, char name[ACCOUNT_NAME_SIZE]);
/* Writes the name of the placeholder for the account that will log in with `key`. `key` must have LOGIN_KEY_BYTES
 * bytes. */
struct slice account_expected_name(struct slice key, char name[ACCOUNT_NAME_SIZE]);

/* Decodes and validates an account. All fields must be known, non-empty and in ascending order. If `stored` is false,
 * the bytes come from a caller, which must send `person` with either `issuer` and `id`, or `key` and `until_ms`.
 * Returns INVALID_ARGUMENT and names the invalid field. */
lapse_result account_decode(struct slice bytes, bool stored, struct account *account,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Appends an encoded account. Returns RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result account_encode(const struct account *account, struct buf *out) LAPSE_MUST_USE;

#endif
