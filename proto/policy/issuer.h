/* Issuers, which authenticate people and workloads, and the mapping of their tokens to names
 * (docs/design/identity.md#logins). These functions use no network, clock or JSON. Nodes use them for logins, and an
 * operator can use them to test a token offline.
 *
 *    claims of a verified token                 rule                              identity
 *    "email": "dev1@corp.example"               person.name = "email"             user:dev1@corp.example
 *    "groups": ["dba", "a b"]                   person.groups = "groups"          group:dba, group:a%20b
 *    "repository": "shop/web", "ref": "main"    identity = "ci/{repository/}"     spiffe://TRUST-DOMAIN/ci/shop/web
 */
#ifndef LAPSE_PROTO_POLICY_ISSUER_H
#define LAPSE_PROTO_POLICY_ISSUER_H

#include "proto/policy/limits.h"
#include "proto/policy/policy.h"

/* lapse.v1.Issuer and its parts document the members. Repeated fields are arrays. */
struct claim_test {
    struct slice claim, pattern;
};

struct person_rule {
    struct slice name, groups;
    struct policy_patterns only_groups;
    struct claim_test *when;
    uint32_t n_when;
    struct slice id;
};

struct workload_rule {
    struct slice name;
    struct claim_test *when;
    uint32_t n_when;
    struct slice identity;
    bool new_key, outlives_token;
    struct policy_patterns keep;
    struct slice responsible;
};

struct issuer {
    struct slice name, url, client_id, description;
    struct person_rule person;
    struct workload_rule *workloads;
    uint32_t n_workloads;
    int64_t login_ms, certificate_ms;
    struct slice scopes;
    bool device;
    uint64_t version;
    struct slice applied_by;
    int64_t applied_ms;
    uint64_t revision;
    struct slice removed;
    bool consent;
    struct policy_patterns authorization_parameters;
};

/* Checks an issuer's format, limits and consistency. For example, it must have rules for people or workloads, its
 * patterns and templates must parse, and its URL must use HTTPS. HTTP is allowed only for 127.0.0.1 and [::1]. Returns
 * INVALID_ARGUMENT and names the invalid field. */
lapse_result issuer_validate(const struct issuer *issuer, struct lapse_error *error) LAPSE_MUST_USE;

/* Decodes a lapse.v1.Issuer, as strictly as policy_decode(). The new issuer owns all of its memory; release it with
 * issuer_free(). */
lapse_result issuer_decode(struct slice bytes, struct issuer **issuer, struct lapse_error *error) LAPSE_MUST_USE;
void issuer_free(struct issuer *issuer);
lapse_result issuer_encode(const struct issuer *issuer, struct buf *out) LAPSE_MUST_USE;

static inline bool issuer_names_people(const struct issuer *issuer)
{
    return issuer->person.name.len > 0;
}

/* Returns the name of the claim that identifies a person's account, or an empty slice if it is `sub`. */
static inline struct slice issuer_id_claim(const struct issuer *issuer)
{
    return slice_equal(issuer->person.id, slice_str("sub")) ? slice_str("") : issuer->person.id;
}

/* Returns true if secrets may be sent to the URL, because it uses HTTPS or a loopback address. */
bool issuer_url_is_safe(struct slice url);

#define ISSUER_SCOPE_SIZE (sizeof "openid " + LIMIT_REASON)
/* Writes the parameter `scope` of a login with a valid issuer. The default scopes include offline_access only if
 * `has_offline_access` is true. */
void issuer_format_scope(const struct issuer *issuer, bool has_offline_access, char scope[ISSUER_SCOPE_SIZE]);

/* Splits an authorization parameter at its first equals sign. Returns false if it has none. */
bool issuer_split_parameter(struct slice parameter, struct slice *name, struct slice *value);

/* --- Claims of a token -------------------------------------------------------------------------------------------- */

enum claim_type {
    CLAIM_TEXT,
    CLAIM_SCALAR, /* A number or boolean; `text` is its JSON form. */
    CLAIM_NESTED  /* An object, a nested list or null; `text` is not set. */
};

struct claim {
    enum claim_type type;
    bool listed;       /* The value is an element of a list. */
    struct slice text; /* Points into the claims or into `buf`. */
    char buf[32];
};

/* A token's claims, in any representation; proto/api/claims.h wraps JSON. */
struct claims {
    const void *source;
    /* Reads the value with index `i` of the claim `name`, or returns false if there is none. Only lists have more than
     * one value. lapse.v1.ClaimTest explains names such as "a.b". */
    bool (*value)(const void *source, struct slice name, uint32_t i, struct claim *claim);
};

/* The identity that a token maps to. The struct has no pointers, and its strings are NUL-terminated. */
struct issuer_identity {
    char subject[LIMIT_PRINCIPAL + 1]; /* "user:NAME" or "spiffe://TRUST-DOMAIN/PATH" */
    /* Length of the prefix of `subject` that does not come from a claim. The token's owner may have chosen the
     * rest. */
    uint32_t given;
    /* For a workload: whether it may reuse its token with another key, and whether its login may outlast the token. */
    bool new_key, outlives_token;
    char sub[LIMIT_PRINCIPAL + 1];        /* The issuer's identifier for the person or workload. */
    char id[LIMIT_PRINCIPAL + 1];         /* The value of the claim that person.id names; if empty, use `sub`. */
    char acr[LIMIT_AUTHENTICATED_BY + 1]; /* The authentication method; empty if the token has none. */
    int64_t auth_time_ms;                 /* The time of authentication; 0 if the token has none. */
    uint32_t n_groups;
    uint32_t groups_omitted; /* Number of groups with an invalid name or beyond LIMIT_LOGIN_GROUPS. */
    char groups[LIMIT_LOGIN_GROUPS][LIMIT_GROUP + 1]; /* "group:NAME", sorted and unique. */
    /* `claims` and `responsible` are set only for a workload, as the matching workload rule specifies. */
    uint32_t n_claims;
    char claims[LIMIT_STORED_CLAIMS][LIMIT_STORED_CLAIM + 1]; /* "NAME=VALUE" */
    char responsible[LIMIT_PRINCIPAL + 1];                    /* "user:NAME", not yet canonical, or empty. */
};

/* Maps a verified token to its owner by the issuer's rules. Returns PERMISSION_DENIED if no rule accepts it, or
 * INVALID_ARGUMENT if its claims do not yield a valid name. The error message names the claim.
 *
 * The caller must still canonicalize a person's subject with principal_canonical(), which needs the local domains. */
lapse_result issuer_identify(const struct issuer *issuer, struct slice trust_domain, const struct claims *claims,
                             struct issuer_identity *identity, struct lapse_error *error) LAPSE_MUST_USE;

/* Appends all of the token's groups that have a valid name, separated by spaces. The function is used for people with
 * more groups than a login can hold. Returns RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result issuer_groups(const struct issuer *issuer, const struct claims *claims, struct buf *joined) LAPSE_MUST_USE;
/* Appends the groups that logins omit because of their names, separated by spaces. The results are not valid names, and
 * serve only to be matched with patterns. Returns RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result issuer_invalid_groups(const struct issuer *issuer, const struct claims *claims,
                                   struct buf *joined) LAPSE_MUST_USE;

#endif
