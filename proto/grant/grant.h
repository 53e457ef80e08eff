/* What a grant is, and the one function that says whether it allows something.
 *
 * Plain data, shared by the store, the wire codecs and every enforcement point: `struct grant` borrows its strings and
 * owns nothing. `grant_allows` is the only place that decides, so that nodes and enforcement points cannot disagree. */
#ifndef LAPSE_PROTO_GRANT_GRANT_H
#define LAPSE_PROTO_GRANT_GRANT_H

#include "base/bytes.h"
#include "base/limits.h"
#include "proto/grant_attributes.h" /* generated */

/* 128 bits, time-ordered: 48 bits of Unix milliseconds, 80 of randomness (https://github.com/ulid/spec), big-endian. */
struct grant_id {
    uint8_t bytes[16];
};

/* 16 random bytes: an instance of an enforcement point, or a session. */
struct random_id {
    uint8_t bytes[16];
};

/* A login's id: the SHA-256 of its public key. */
#define LOGIN_KEY_BYTES 32

#define GRANT_ID_TEXT_SIZE 27 /* 26 characters of Crockford's base 32 and a NUL */

struct grant_id grant_id_make(int64_t unix_ms, const uint8_t random[10]);
/* When the id was made, by its maker's clock. */
int64_t grant_id_time_ms(struct grant_id id);
void grant_id_format(struct grant_id id, char text[GRANT_ID_TEXT_SIZE]);
/* INVALID_ARGUMENT unless `text` is exactly 26 characters of the alphabet (case-insensitive) and no more than 128 bits.
 */
lapse_result grant_id_parse(struct slice text, struct grant_id *id) LAPSE_MUST_USE;
bool grant_id_is_zero(struct grant_id id);
int grant_id_compare(struct grant_id a, struct grant_id b);

/*                 +--> DENIED     (an approver)
 *                 +--> CANCELLED  (the requester)
 *                 +--> TIMED_OUT     (nobody decided in time)
 *   PENDING ------+--> APPROVED --+--> CANCELLED / REVOKED
 *                                 +--> ACTIVE --+--> EXPIRED    (its deadline)
 *                                               +--> REVOKED    (an operator, its approver, its requester)
 *                                               +--> COMPLETED  (the requester or subject: the task is done)
 *                                               +--> EXHAUSTED  (its last use)
 * The numbers are those of lapse.v1.GrantState and of the disk format. */
enum grant_state {
    GRANT_PENDING = 1,
    GRANT_APPROVED = 2, /* decided, waits for not_before */
    GRANT_ACTIVE = 3,
    GRANT_EXPIRED = 4,
    GRANT_REVOKED = 5,
    GRANT_COMPLETED = 6,
    GRANT_EXHAUSTED = 7,
    GRANT_DENIED = 8,
    GRANT_CANCELLED = 9,
    GRANT_TIMED_OUT = 10
};

bool grant_state_is_ended(enum grant_state state);
/* "ACTIVE", ...; "UNKNOWN" for an unknown number. */
const char *grant_state_name(enum grant_state state);

struct grant_label {
    struct slice key;
    struct slice value;
};

struct grant_approval {
    struct slice approver;
    int64_t time_ms; /* cluster time */
    struct slice comment;
    uint64_t revision;
};

/* One step of an approval. It needs this many different approvers, each of whom matches one of the patterns. The next
 * step begins when it is complete. */
struct grant_step {
    uint32_t count;
    struct slice approvers; /* patterns of principals, one space between each; empty: any approver */
};

/* lapse.v1.TokenRule. */
enum token_rule { TOKEN_RULE_ALLOWED = 0, TOKEN_RULE_FORBIDDEN = 1, TOKEN_RULE_BOUND = 2 };

/* What the presenter must show beside the subject. Empty members require nothing. */
struct grant_binding {
    struct slice spiffe_id;
    struct slice certificate_sha256;       /* 32 bytes or none */
    struct slice networks[LIMIT_NETWORKS]; /* CIDR, canonical text */
    uint32_t n_networks;
};

/* What let a request through; as lapse.v1.Basis, where the members are explained. */
struct grant_basis {
    struct slice role, role_group, group, subject_group, eligibility;
    bool outlives;
};

/* lapse.v1.ResponsibleBy, where the values are explained. */
enum responsible_by {
    RESPONSIBLE_BY_NONE = 0,
    RESPONSIBLE_BY_INHERITANCE = 1,
    RESPONSIBLE_BY_LOGIN = 2,
    RESPONSIBLE_BY_REQUEST = 3,
    RESPONSIBLE_BY_REQUESTER = 4,
    RESPONSIBLE_BY_POLICY = 5
};

/* Times are cluster time in milliseconds since the Unix epoch; 0 means "none" or "not yet". */
struct grant {
    struct grant_id id;
    enum grant_state state;
    struct slice subject;
    struct slice resource;               /* "db/prod/orders", or a subtree "db/prod/" followed by one asterisk */
    struct slice actions[LIMIT_ACTIONS]; /* sorted, unique */
    uint32_t n_actions;
    struct slice justification;
    /* The attributes, such as `ticket` and `task`: optional values that the requester sets (docs/add-a-field.md). */
#define STRING_MEMBER(name, ...) struct slice name;
#define NUMBER_MEMBER(name, ...) uint32_t name;
    GRANT_STRINGS(STRING_MEMBER)
    GRANT_NUMBERS(NUMBER_MEMBER)
#undef STRING_MEMBER
#undef NUMBER_MEMBER
    struct slice requester;
    struct slice requested_via; /* the door that has requested it in the requester's name; empty: none did */
    struct slice responsible;   /* the person who answers for it; empty: nobody */
    uint32_t responsible_by;    /* enum responsible_by */
    struct slice claims[LIMIT_KEPT_CLAIMS]; /* of the requester's login: "NAME=VALUE" */
    uint32_t n_claims;
    struct grant_approval approvals[LIMIT_APPROVALS];
    uint32_t n_approvals;
    struct grant_binding binding;
    struct grant_label labels[LIMIT_LABELS]; /* sorted by key, unique */
    uint32_t n_labels;
    struct grant_id parent; /* zero: none */
    struct slice policy;
    uint64_t policy_version;
    bool break_glass;
    /* What the policy's rule required when the request was made (docs/design/governance.md). Later changes of the
     * policy don't alter it. */
    struct slice rule;
    struct grant_step steps[LIMIT_STEPS];
    uint32_t n_steps; /* 0: one approver, or none when `automatic` */
    bool automatic, self_approval, needs_manual_approval;
    uint32_t delegation_depth; /* generations of grants that may be derived from it */
    int64_t review_within_ms;  /* break_glass */
    struct slice reviewers;    /* patterns of principals, as in a step */
    uint32_t token_rule;       /* enum token_rule */
    int64_t login_within_ms;   /* the greatest age of an approver's login; 0: any */
    struct slice login_by;     /* the accepted ways to log in, one space between each; empty: any */
    struct grant_basis basis;
    struct grant_id task_id;             /* zero: none. The cluster decides it, unlike the text `task` */
    bool task_root;                      /* it began that task, or extends the grant that did */
    struct slice manual_approval_reason; /* why its task holds it */
    /* The grant that this one extends (zero: none), and when the first grant of that series began. */
    struct grant_id extends;
    int64_t access_started_ms;
    struct slice token_sha256; /* 32 bytes or none */
    int64_t duration_ms;       /* the requested duration; 0: an absolute deadline was requested */
    int64_t not_before_ms;
    int64_t deadline_ms; /* absolute, fixed at activation at the latest, never moved afterwards */
    int64_t pending_until_ms;
    uint32_t max_uses; /* 0: unlimited */
    uint32_t uses;
    /* Its recorded use at all doors (proto/grant/use.h); 0: none. */
    uint32_t times_used;
    int64_t first_use_ms, last_use_ms;
    /* How the grant ended. */
    struct slice ended_by; /* principal; empty for the clock */
    struct slice reason;
    /* When and at which revision each step happened; 0: it has not happened. */
    int64_t requested_ms, approved_ms, activated_ms;
    int64_t ended_ms;        /* its deadline at the latest */
    int64_t end_recorded_ms; /* later than ended_ms when the cluster was down or busy at the deadline */
    uint64_t requested_revision, approved_revision, activated_revision, ended_revision;
    uint64_t revision; /* of its latest event */
};

/* Turns a moment that a caller names into cluster time. A negative one counts milliseconds from now, so that the
 * caller's clock doesn't matter and a repeated call stays the same. */
int64_t time_of_caller(int64_t asked_ms, int64_t now_ms);

/* Whether the request fixed the deadline: it named a moment, or asked for more time than the extended grant has
 * left. */
static inline bool grant_deadline_is_fixed(const struct grant *grant)
{
    return grant->duration_ms == 0 || grant->access_started_ms > 0;
}

/* How many approvals the grant needs in all. Without steps it is one, or none when the rule is automatic and the
 * request not held. */
uint32_t grant_approvals_needed(const struct grant *grant);

/* Whether a resource pattern of a grant covers a path: equal, or the pattern ends in a slash and one asterisk and the
 * path lies strictly below that prefix. A pattern of just "*" covers all. */
bool resource_covers(struct slice pattern, struct slice path);
/* Whether two patterns or paths have a path in common, such as a grant's resource and what an enforcement point
 * guards. */
bool resource_overlaps(struct slice a, struct slice b);
/* Whether a scope and a resource have a path in common. A scope is a sorted list of unique patterns, one space between
 * each; an empty one overlaps nothing. */
bool scope_overlaps(struct slice scope, struct slice resource);
/* Takes the first pattern off a scope; false when there is none left. */
bool scope_next(struct slice *scope, struct slice *pattern);

/* Validation of input: one function for each kind of identifier, used by every caller. */
lapse_result principal_validate(struct slice principal, const char *field, struct lapse_error *error) LAPSE_MUST_USE;
/* The same for a principal that must be a person. */
lapse_result person_validate(struct slice name, const char *field, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates the resource of a grant, lock, ... (`pattern`: at most LIMIT_RESOURCE bytes, may be a subtree) or a path
 * that is asked about (LIMIT_PATH). Segments consist of A-Z a-z 0-9 . _ : @ + = ~ -; any other character is written as
 * the %XX of its bytes, in capitals, so that each name has one spelling. Segments never hold slashes, backslashes or
 * control characters, never begin or end with a space, and are never "." or "..". */
lapse_result resource_validate(struct slice resource, bool pattern, struct lapse_error *error) LAPSE_MUST_USE;
/* Appends `text` in that spelling and keeps its slashes: "My report.pdf" becomes My%20report.pdf. `*len` is where to
 * append, and is set to the new end. False when the result is longer than `size` - 1. Doesn't check that the result is
 * a resource: resource_validate does. */
bool resource_spell(struct slice text, char *out, size_t size, size_t *len);
lapse_result action_validate(struct slice action, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result network_validate(struct slice cidr, struct lapse_error *error) LAPSE_MUST_USE;

/* A question to grant_allows. Members that a grant's binding doesn't need may stay empty. */
struct grant_query {
    struct slice subject;
    struct slice resource;
    struct slice action;
    struct slice spiffe_id;
    struct slice certificate_sha256;
    struct slice address; /* the presenter's IP address, text */
    struct slice key;     /* SHA-256 of the public key of the certificate that was shown, 32 bytes */
    /* SHA-256 of a bearer token, 32 bytes. With it only the token's grant is looked at, and `subject` may be empty. The
     * caller finds the grant by the token; grant_allows() doesn't check it. */
    struct slice token_sha256;
    /* Who requested that grant for its subject, and may therefore hold the token. The caller fills it in when it finds
     * the grant. Locks use it (lock.h). */
    struct slice requester;
};

/* Reasons in the order in which they are tested; the first that applies is the answer. A grant's terms are tested
 * before its state. So when several grants deny, the highest reason belongs to the grant that came closest to
 * allowing. */
enum grant_verdict {
    GRANT_ALLOWS = 0,
    GRANT_OTHER_SUBJECT,
    GRANT_OTHER_RESOURCE,
    GRANT_OTHER_ACTION,
    GRANT_BINDING_MISSING, /* presented without, or with another, binding */
    GRANT_NOT_ACTIVE,      /* not decided yet, or ended */
    GRANT_NOT_YET,         /* before not_before */
    GRANT_PAST_DEADLINE,   /* at or after the deadline: never late (G3) */
    GRANT_USED_UP,
    GRANT_LOCKED /* a lock denies it, whatever grants there are: proto/grant/lock.h */
};
const char *grant_verdict_name(enum grant_verdict verdict);

/* Whether `grant` allows `query` at cluster time `now_ms`. Pure; no allocation. */
enum grant_verdict grant_allows(const struct grant *grant, const struct grant_query *query, int64_t now_ms);

#endif
