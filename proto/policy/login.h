/* What a login is, its bytes (a lapse.v1.Login), and who owns a person's name. Pure, without a store. The rules:
 * docs/design/identity.md#logins. */
#ifndef LAPSE_PROTO_POLICY_LOGIN_H
#define LAPSE_PROTO_POLICY_LOGIN_H

#include "base/minmax.h"
#include "proto/grant/grant.h"

/* As lapse.v1.Login, where the members are explained; slices are borrowed. */
struct login {
    struct slice name, key, subject;
    struct slice groups[LIMIT_LOGIN_GROUPS]; /* "group:dba", sorted, unique */
    uint32_t n_groups;
    struct slice issuer, issuer_subject;
    int64_t until_ms, started_ms, confirmed_ms, authenticated_ms;
    struct slice authenticated_by, token;
    uint64_t revision;
    struct slice sub;
    int64_t token_until_ms;
    bool new_key;
    struct slice claims[LIMIT_KEPT_CLAIMS]; /* "NAME=VALUE" */
    uint32_t n_claims;
    struct slice responsible;
};

/* A login's name is "SUBJECT KEY", with the key in hexadecimal, so that a person's logins are neighbours. */
#define LOGIN_NAME_SIZE (LIMIT_PRINCIPAL + 1 + 2 * LOGIN_KEY_BYTES)
_Static_assert(LOGIN_NAME_SIZE <= LIMIT_OBJECT_NAME, "each name fits");
/* Writes the name for a subject of at most LIMIT_PRINCIPAL bytes and a key of LOGIN_KEY_BYTES; the slice is of
 * `name`. */
struct slice login_name(struct slice subject, struct slice key, char name[LOGIN_NAME_SIZE]);

/* Strict: fields ascend, all are known, none is empty. `stored` false: the login comes from a node, which leaves out
 * the name and the times that the store sets. INVALID_ARGUMENT names the member. */
lapse_result login_decode(struct slice bytes, bool stored, struct login *login,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* RESOURCE_EXHAUSTED at the buffer's bound. */
lapse_result login_encode(const struct login *login, struct buf *out) LAPSE_MUST_USE;

/* Checks claims that a login or a grant keeps: each is one line, "NAME=VALUE". */
lapse_result kept_claims_validate(const struct slice *claims, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

/* Until when a login is remembered. It must outlast the tokens made under it, so that their owner and a lock of the key
 * are known; a workload's token may last longer than its login. */
static inline int64_t login_kept_until(const struct login *login)
{
    return max_i64(login->token_until_ms, login->until_ms);
}

/* What is known of somebody's groups. Whether they are in a group has three answers: yes, no, and perhaps. */
struct groups {
    const struct slice *names;
    uint32_t n;
    uint32_t past; /* how many of the last ones are uncertain: an issuer reported them last time, and may not today */
    bool unknown;  /* they may be in any group */
};

static inline struct groups login_groups(const struct login *login)
{
    return (struct groups){.names = login->groups, .n = login->n_groups};
}

/* Whether somebody's login (NULL: they have none) meets what a rule requires of logins. FAILED_PRECONDITION says what
 * to do. */
lapse_result login_meets(const struct login *login, int64_t within_ms, struct slice by, int64_t now_ms,
                         struct lapse_error *error) LAPSE_MUST_USE;

/* The person who asks, or whom a question is about. */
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
