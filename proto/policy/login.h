/* Logins, their encoding as lapse.v1.Login, and principals with their groups. These functions do not use the store.
 * docs/design/identity.md#logins describes the rules. */
#ifndef LAPSE_PROTO_POLICY_LOGIN_H
#define LAPSE_PROTO_POLICY_LOGIN_H

#include "base/minmax.h"
#include "proto/grant/grant.h"

enum login_origin { LOGIN_ORIGIN_UNSPECIFIED, LOGIN_ORIGIN_COMMAND_LINE, LOGIN_ORIGIN_CONSOLE };

/* lapse.v1.Login documents the members. Slices are borrowed. */
struct login {
    struct slice name, key, subject;
    struct slice groups[LIMIT_LOGIN_GROUPS]; /* Sorted, unique names such as "group:dba". */
    uint32_t n_groups;
    struct slice issuer, issuer_subject;
    int64_t until_ms, started_ms, confirmed_ms, authenticated_ms;
    struct slice authenticated_by, token;
    uint64_t revision;
    struct slice sub;
    int64_t token_until_ms;
    bool new_key;
    struct slice claims[LIMIT_STORED_CLAIMS]; /* "NAME=VALUE" */
    uint32_t n_claims;
    struct slice responsible;
    enum login_origin origin;
};

/* Maximum length of a login's name. The name is "SUBJECT KEY" with the key in hexadecimal, so that a person's logins
 * sort together. */
#define LOGIN_NAME_SIZE (LIMIT_PRINCIPAL + 1 + 2 * LOGIN_KEY_BYTES)
_Static_assert(LOGIN_NAME_SIZE <= LIMIT_OBJECT_NAME, "the name must fit in an object name");
/* Writes a login's name to `name`, and returns it as a slice. `subject` must have at most LIMIT_PRINCIPAL bytes, and
 * `key` exactly LOGIN_KEY_BYTES. */
struct slice login_name(struct slice subject, struct slice key, char name[LOGIN_NAME_SIZE]);

/* Decodes and validates a login. All fields must be known, non-empty and in ascending order. If `stored` is false, the
 * bytes come from a node, which must omit the name and the times that the store sets. Returns INVALID_ARGUMENT and
 * names the invalid field. */
lapse_result login_decode(struct slice bytes, bool stored, struct login *login,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Appends an encoded login. Returns RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result login_encode(const struct login *login, struct buf *out) LAPSE_MUST_USE;

/* Validates the claims that are stored with a login or grant. Each must be a single line of the form "NAME=VALUE". */
lapse_result stored_claims_validate(const struct slice *claims, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the time until which the store keeps a login. The record must outlast the login's tokens, so that their owner
 * and any lock on the key stay known. A workload's token may outlast its login. */
static inline int64_t login_retained_until(const struct login *login)
{
    return max_i64(login->token_until_ms, login->until_ms);
}

/* The known groups of a principal. Membership in a group can be certain, excluded or uncertain. */
struct groups {
    const struct slice *names;
    uint32_t n;
    /* Number of names at the end of `names` whose membership is uncertain, because the issuer's last report may be out
     * of date. */
    uint32_t past;
    bool unknown; /* The principal may be in any group. */
};

static inline struct groups login_groups(const struct login *login)
{
    return (struct groups){.names = login->groups, .n = login->n_groups};
}

/* Checks that a login meets a rule's requirements on its age and authentication method. `login` is NULL if the
 * principal has none. Returns FAILED_PRECONDITION with the next step if it does not. */
lapse_result login_meets(const struct login *login, int64_t within_ms, struct slice by, int64_t now_ms,
                         struct lapse_error *error) LAPSE_MUST_USE;

/* A caller, or the subject of a request, with its groups. */
struct principal {
    struct slice name;
    struct groups groups;
};

#define GROUP_PREFIX "group:"
static inline bool principal_is_group(struct slice name)
{
    return slice_starts_with(name, slice_str(GROUP_PREFIX));
}

static inline bool principal_is_person(struct slice name)
{
    return slice_starts_with(name, slice_str("user:"));
}

#endif
