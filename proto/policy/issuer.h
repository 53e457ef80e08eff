/* Issuers: who may vouch for people and workloads, and which names their tokens give (docs/design/identity.md#logins).
 * Pure: no network, no clock, no JSON. Nodes map tokens with it; an operator can try a token out offline.
 *
 *   claims of a token that was verified        rule                              identity
 *   "email": "dev1@corp.example"               person.name = "email"             user:dev1@corp.example
 *   "groups": ["dba", "a b"]                   person.groups = "groups"          group:dba, one left out
 *   "repository": "shop/web", "ref": "main"    identity = "ci/{repository/}"     spiffe://TRUST-DOMAIN/ci/shop/web */
#ifndef LAPSE_PROTO_POLICY_ISSUER_H
#define LAPSE_PROTO_POLICY_ISSUER_H

#include "proto/policy/limits.h"
#include "proto/policy/policy.h"

/* Members as in lapse.v1.Issuer and its parts, where they are explained. Lists are arrays. */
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
};

/* Checks form, limits and contradictions, such as rules for neither people nor workloads, a pattern or template that
 * doesn't parse, or an address that isn't https (http only to 127.0.0.1 and [::1]). INVALID_ARGUMENT names the
 * member. */
lapse_result issuer_validate(const struct issuer *issuer, struct lapse_error *error) LAPSE_MUST_USE;

/* A lapse.v1.Issuer, as strictly as policy_decode(). The new issuer owns all it points to. */
lapse_result issuer_decode(struct slice bytes, struct issuer **issuer, struct lapse_error *error) LAPSE_MUST_USE;
void issuer_free(struct issuer *issuer);
lapse_result issuer_encode(const struct issuer *issuer, struct buf *out) LAPSE_MUST_USE;

static inline bool issuer_names_people(const struct issuer *issuer)
{
    return issuer->person.name.len > 0;
}

/* The claim that identifies a person's account; empty: `sub`. */
static inline struct slice issuer_id_claim(const struct issuer *issuer)
{
    return slice_equal(issuer->person.id, slice_str("sub")) ? slice_str("") : issuer->person.id;
}

/* Whether secrets may be sent there: by https, or unencrypted to this machine alone. */
bool issuer_url_is_safe(struct slice url);

/* The scopes that a login asks for beside "openid". */
static inline struct slice issuer_scopes(const struct issuer *issuer)
{
    return issuer->scopes.len > 0 ? issuer->scopes : slice_str("profile email offline_access");
}

/* ---- What a token says */

enum claim_type {
    CLAIM_TEXT,
    CLAIM_SCALAR, /* a number, true or false; `text` as JSON writes it */
    CLAIM_NESTED  /* an object, a list in a list, null: no text */
};

struct claim {
    enum claim_type type;
    bool listed;       /* a member of a list */
    struct slice text; /* in the claims, or in `room` */
    char room[32];
};

/* A token's claims, in any representation; proto/api/claims.h wraps JSON. */
struct claims {
    const void *source;
    /* Reads value `i` (from 0) of the claim `name`; only lists have more than one. False: there is none.
     * lapse.v1.ClaimTest explains names like "a.b". */
    bool (*value)(const void *source, struct slice name, uint32_t i, struct claim *claim);
};

/* Plain data, without pointers. Texts are terminated. */
struct issuer_identity {
    char subject[LIMIT_PRINCIPAL + 1]; /* "user:NAME" or "spiffe://TRUST-DOMAIN/PATH" */
    uint32_t
        given; /* length of the part of `subject` that no claim contributed to; the token's owner may have chosen the rest */
    bool new_key, outlives_token;         /* a workload's: as its rule says */
    char sub[LIMIT_PRINCIPAL + 1];        /* the issuer's own name for the person or workload */
    char id[LIMIT_PRINCIPAL + 1];         /* the same from the claim person.id; empty: use `sub` */
    char acr[LIMIT_AUTHENTICATED_BY + 1]; /* how they authenticated; empty: not said */
    int64_t auth_time_ms;                 /* when; 0: not said */
    uint32_t n_groups;
    uint32_t groups_omitted; /* groups that have no valid name here, or exceed LIMIT_LOGIN_GROUPS */
    char groups[LIMIT_LOGIN_GROUPS][LIMIT_GROUP + 1]; /* "group:NAME", sorted, each once */
    /* A workload's, as its rule says. */
    uint32_t n_claims;
    char claims[LIMIT_KEPT_CLAIMS][LIMIT_KEPT_CLAIM + 1]; /* "NAME=VALUE" */
    char responsible[LIMIT_PRINCIPAL + 1];                /* "user:NAME", not yet canonical; empty: nobody */
};

/* Maps a verified token to its owner by the issuer's rules. PERMISSION_DENIED: no rule admits it; INVALID_ARGUMENT: its
 * claims make no valid name. The message names the claim.
 *
 * The caller still has to make a person's subject canonical with principal_canonical(), which knows own domains. */
lapse_result issuer_identify(const struct issuer *issuer, struct slice trust_domain, const struct claims *claims,
                             struct issuer_identity *identity, struct lapse_error *error) LAPSE_MUST_USE;

/* Appends all groups of the token's owner that have a valid name here, with a space between each. It serves people with
 * more groups than a login has room for. RESOURCE_EXHAUSTED at the buffer's bound. */
lapse_result issuer_groups(const struct issuer *issuer, const struct claims *claims, struct buf *joined) LAPSE_MUST_USE;

#endif
