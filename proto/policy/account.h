/* Which person an issuer's account belongs to, and the bytes of that fact: a lapse.v1.Account. Pure, without a store.
 * The rules: docs/design/identity.md#accounts. */
#ifndef LAPSE_PROTO_POLICY_ACCOUNT_H
#define LAPSE_PROTO_POLICY_ACCOUNT_H

#include "proto/policy/login.h"

/* Numbers of lapse.v1.AccountOrigin. */
enum account_origin { ACCOUNT_FIRST_LOGIN = 1, ACCOUNT_ADDED = 2, ACCOUNT_BY_CERTIFICATE = 3 };

/* As lapse.v1.Account, where the members are explained; slices are borrowed. */
struct account {
    struct slice name, issuer, id, person;
    uint32_t origin; /* enum account_origin */
    struct slice bound_by;
    int64_t since_ms;
    uint64_t revision;
    struct slice external_name, sub;
    struct slice groups[LIMIT_LOGIN_GROUPS]; /* "group:dba", sorted, unique */
    uint32_t n_groups;
    int64_t confirmed_ms; /* 0: it has never logged in, so nobody knows its groups */
    struct slice key;     /* with `until_ms`: an account that is expected */
    int64_t until_ms;
    struct slice left_groups[LIMIT_LOGIN_GROUPS]; /* with `groups` no more than LIMIT_LOGIN_GROUPS */
    uint32_t n_left_groups;
};

/* Stands in the place of an issuer's name, which can't have a colon, when the id is the name in a certificate. */
#define CERTIFICATE_ISSUER "certificate:"
static inline bool account_is_certificate(const struct account *account)
{
    return slice_equal(account->issuer, slice_str(CERTIFICATE_ISSUER));
}

/* An account's name: "ISSUER ID", or the key in hexadecimal. */
#define ACCOUNT_NAME_SIZE (LIMIT_POLICY + 1 + LIMIT_PRINCIPAL)
_Static_assert(ACCOUNT_NAME_SIZE <= LIMIT_OBJECT_NAME, "each name fits");
/* Writes the name for an issuer's name of at most LIMIT_POLICY bytes and an id of at most LIMIT_PRINCIPAL; the slice is
 * of `name`. */
struct slice account_name(struct slice issuer, struct slice id, char name[ACCOUNT_NAME_SIZE]);
/* Writes the name for a key of LOGIN_KEY_BYTES. */
struct slice account_expected_name(struct slice key, char name[ACCOUNT_NAME_SIZE]);

/* Strict: fields ascend, all are known, none is empty. `stored` false: the account comes from a caller, who sends a
 * person with either issuer and id, or a key and an end. INVALID_ARGUMENT names the member. */
lapse_result account_decode(struct slice bytes, bool stored, struct account *account,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* RESOURCE_EXHAUSTED at the buffer's bound. */
lapse_result account_encode(const struct account *account, struct buf *out) LAPSE_MUST_USE;

/* The groups that the issuer reported for it last. */
static inline struct groups account_groups(const struct account *account)
{
    return (struct groups){.names = account->groups, .n = account->n_groups, .unknown = account->confirmed_ms == 0};
}

#endif
