/* The representation of a grant, and the function that decides whether it allows an access.
 *
 * The store, the wire codecs and all enforcement points share these types. `struct grant` borrows its strings and owns
 * no memory. grant_allows() is the only implementation of the decision, so nodes and enforcement points cannot
 * disagree. */
#ifndef LAPSE_PROTO_GRANT_GRANT_H
#define LAPSE_PROTO_GRANT_GRANT_H

#include "base/bytes.h"
#include "base/limits.h"
#include "proto/grant_attributes.h" /* Generated. */

/* A ULID (https://github.com/ulid/spec): 48 bits of Unix milliseconds followed by 80 random bits, big-endian. IDs sort
 * by creation time. */
struct grant_id {
    uint8_t bytes[16];
};

/* 16 random bytes that identify an instance of an enforcement point, or a session. */
struct random_id {
    uint8_t bytes[16];
};

/* Size of a login's ID, which is the SHA-256 of its public key. */
#define LOGIN_KEY_BYTES 32

#define GRANT_ID_TEXT_SIZE 27 /* 26 characters of Crockford's base 32 and a NUL. */

struct grant_id grant_id_make(int64_t unix_ms, const uint8_t random[10]);
/* Returns the ID's creation time, by the clock of the machine that generated it. */
int64_t grant_id_time_ms(struct grant_id id);
void grant_id_format(struct grant_id id, char text[GRANT_ID_TEXT_SIZE]);
/* Parses an ID, ignoring case. Returns INVALID_ARGUMENT unless `text` is exactly 26 characters of the alphabet and its
 * value fits into 128 bits. */
lapse_result grant_id_parse(struct slice text, struct grant_id *id) LAPSE_MUST_USE;
bool grant_id_is_zero(struct grant_id id);
int grant_id_compare(struct grant_id a, struct grant_id b);

/* The states of a grant. The numbers are those of lapse.v1.GrantState and of the disk format.
 *
 *                  +--> DENIED     (by an approver)
 *                  +--> CANCELLED  (by the requester)
 *                  +--> TIMED_OUT  (no decision in time)
 *    PENDING ------+--> APPROVED --+--> CANCELLED / REVOKED
 *                                  +--> ACTIVE --+--> EXPIRED    (at its deadline)
 *                                                +--> REVOKED    (by an operator, its approver or its requester)
 *                                                +--> COMPLETED  (by the requester or subject, when the work is done)
 *                                                +--> EXHAUSTED  (by its last use)
 */
enum grant_state {
    GRANT_PENDING = 1,
    GRANT_APPROVED = 2, /* Approved, and waiting for not_before_ms. */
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
/* Returns a static name such as "ACTIVE", or "UNKNOWN" for an unknown number. */
const char *grant_state_name(enum grant_state state);

struct grant_label {
    struct slice key;
    struct slice value;
};

struct grant_approval {
    struct slice approver;
    int64_t time_ms; /* Cluster time. */
    struct slice comment;
    uint64_t revision;
    int64_t duration_ms; /* The duration to which the approver shortened the request, or 0. */
};

/* One step of an approval. It requires `count` different approvers, each of whom matches one of the patterns. The next
 * step starts when this one is complete. */
struct grant_step {
    uint32_t count;
    struct slice approvers; /* Patterns of principals, separated by spaces; empty allows any approver. */
};

/* lapse.v1.TokenRule. */
enum token_rule { TOKEN_RULE_ALLOWED = 0, TOKEN_RULE_FORBIDDEN = 1, TOKEN_RULE_BOUND = 2 };

/* Conditions that the user must meet in addition to being the subject. An empty member sets no condition. */
struct grant_binding {
    struct slice spiffe_id;
    struct slice certificate_sha256;       /* 32 bytes, or empty. */
    struct slice networks[LIMIT_NETWORKS]; /* In canonical CIDR notation. */
    uint32_t n_networks;
};

/* The role, groups and eligibility because of which a request was allowed. lapse.v1.Basis documents the members. */
struct grant_basis {
    struct slice role, role_group, group, subject_group, eligibility;
    bool outlives;
};

/* lapse.v1.ResponsibleBy documents the values. */
enum responsible_by {
    RESPONSIBLE_BY_NONE = 0,
    RESPONSIBLE_BY_INHERITANCE = 1,
    RESPONSIBLE_BY_LOGIN = 2,
    RESPONSIBLE_BY_REQUEST = 3,
    RESPONSIBLE_BY_REQUESTER = 4,
    RESPONSIBLE_BY_POLICY = 5
};

/* A grant. lapse.v1.Grant documents the members. Times are cluster time in milliseconds since the Unix epoch; 0 means
 * "none" or "not yet". */
struct grant {
    struct grant_id id;
    enum grant_state state;
    struct slice subject;
    struct slice resource;               /* A path, or a subtree such as "db/prod/" followed by an asterisk. */
    struct slice actions[LIMIT_ACTIONS]; /* Sorted and unique. */
    uint32_t n_actions;
    struct slice justification;
    /* The attributes, such as `ticket` and `task`: optional values that the requester sets
     * (docs/internals/add-a-field.md). */
#define STRING_MEMBER(name, ...) struct slice name;
#define NUMBER_MEMBER(name, ...) uint32_t name;
    GRANT_STRINGS(STRING_MEMBER)
    GRANT_NUMBERS(NUMBER_MEMBER)
#undef STRING_MEMBER
#undef NUMBER_MEMBER
    struct slice requester;
    /* The enforcement point that requested the grant on behalf of the requester, or empty. */
    struct slice requested_via;
    struct slice responsible;                 /* The responsible person, or empty. */
    uint32_t responsible_by;                  /* enum responsible_by */
    struct slice claims[LIMIT_STORED_CLAIMS]; /* Claims of the requester's login, as "NAME=VALUE". */
    uint32_t n_claims;
    struct grant_approval approvals[LIMIT_APPROVALS];
    uint32_t n_approvals;
    struct grant_binding binding;
    struct grant_label labels[LIMIT_LABELS]; /* Sorted by key; keys are unique. */
    uint32_t n_labels;
    struct grant_id parent; /* The grant from which this one is derived; zero if there is none. */
    struct slice policy;
    uint64_t policy_version;
    bool break_glass;
    /* The requirements of the policy's rule at the time of the request (docs/design/governance.md). Later changes of
     * the policy do not affect these members. */
    struct slice rule;
    struct grant_step steps[LIMIT_STEPS];
    uint32_t n_steps; /* 0 means one approver, or none if `automatic` is set. */
    bool automatic, self_approval, needs_manual_approval;
    uint32_t delegation_depth; /* Number of generations of grants that may be derived from this grant. */
    int64_t review_within_ms;  /* The time within which a break-glass grant must be reviewed. */
    struct slice reviewers;  /* Patterns of the principals that may review a break-glass grant, separated by spaces. */
    uint32_t token_rule;     /* enum token_rule */
    int64_t login_within_ms; /* Maximum age of an approver's login; 0 means no limit. */
    struct slice login_by;   /* Accepted authentication methods, separated by spaces; empty allows any. */
    struct grant_basis basis;
    /* The ID of the task to which the cluster assigned the grant, or zero. Unrelated to the string `task`. */
    struct grant_id task_id;
    bool task_root;                      /* The grant started its task, or extends the grant that did. */
    struct slice manual_approval_reason; /* Why its task requires manual approval. */
    /* The grant that this one extends, or zero, and when the first grant of that series became active. */
    struct grant_id extends;
    int64_t access_started_ms;
    /* The first member and the size of the grant's bundle (proto/grant/bundle.h), or zero. */
    struct grant_id bundle_id;
    uint32_t bundle_size;
    struct slice token_sha256; /* 32 bytes, or empty. */
    /* The key and the expiry of the login that obtained the token; empty and 0 if no login did. */
    struct slice token_login_key;
    int64_t token_until_ms;
    int64_t duration_ms; /* The requested duration; 0 if a deadline was requested. */
    /* The shortest duration in `approvals`, and the requested duration that it replaces, even if that was specified as
     * a deadline. Both are 0 unless an approver has shortened the request. */
    int64_t approved_duration_ms, requested_duration_ms;
    int64_t not_before_ms;
    int64_t deadline_ms; /* Set at activation at the latest, and never changed afterwards. */
    int64_t pending_until_ms;
    uint32_t max_uses; /* 0 means unlimited. */
    uint32_t uses;
    /* The recorded use at all enforcement points (proto/grant/use.h); 0 if there is none. */
    uint32_t times_used;
    int64_t first_use_ms, last_use_ms;
    /* How the grant reached its terminal state. */
    struct slice ended_by; /* The principal that ended the grant; empty if it expired or timed out. */
    struct slice reason;
    /* The time and revision of each transition; 0 until it has happened. */
    int64_t requested_ms, approved_ms, activated_ms;
    int64_t ended_ms;        /* When the grant reached its final state; never later than the deadline. */
    int64_t end_recorded_ms; /* Later than ended_ms if the cluster was down or busy at the deadline. */
    uint64_t requested_revision, approved_revision, activated_revision, ended_revision;
    uint64_t revision; /* Revision of its latest event. */
    /* Only the store sets these members (store/lookup/removed_relatives.h). */
    bool has_removed_child, has_removed_extension;
};

/* Converts a time from a request to cluster time. A negative value -N means N ms from now, so that the caller's clock
 * does not matter and a retry sends the same value. */
int64_t time_of_caller(int64_t caller_ms, int64_t now_ms);

/* Returns true if the request fixed the deadline, either explicitly or by extending another grant's deadline. */
static inline bool grant_deadline_is_fixed(const struct grant *grant)
{
    return grant->duration_ms == 0 || grant->access_started_ms > 0;
}

/* Returns the time from which a grant's token is invalid. `token_until_ms` is 0 if no login obtained the token. */
static inline int64_t token_deadline_ms(int64_t deadline_ms, int64_t token_until_ms)
{
    return token_until_ms != 0 && token_until_ms < deadline_ms ? token_until_ms : deadline_ms;
}

/* Returns the total number of approvals that the grant needs. Without steps it is 1, or 0 if the rule is automatic and
 * the request does not need manual approval. */
uint32_t grant_approvals_needed(const struct grant *grant);

/* Returns true if a resource pattern covers a path. It does if both strings are equal, or if the pattern ends with a
 * slash and an asterisk and the path is strictly below that prefix. The pattern "*" covers every path. */
bool resource_covers(struct slice pattern, struct slice path);
/* Returns true if two patterns or paths have a path in common, for example a grant's resource and a resource that an
 * enforcement point guards. */
bool resource_overlaps(struct slice a, struct slice b);
/* Returns true if a pattern of resources or principals ends in an asterisk, and thus matches by prefix. */
static inline bool pattern_is_prefix(struct slice pattern)
{
    return pattern.len > 0 && pattern.data[pattern.len - 1] == '*';
}
/* Returns true if a scope and a resource have a path in common. A scope is a sorted list of unique patterns, separated
 * by spaces. An empty scope overlaps nothing. */
bool scope_overlaps(struct slice scope, struct slice resource);
/* Removes the first pattern from `scope` and stores it in `pattern`. Returns false if the scope is empty. */
bool scope_next(struct slice *scope, struct slice *pattern);
/* Returns true if a scope, or any other list that is separated by spaces, has an element that equals `wanted`. */
bool scope_contains(struct slice scope, struct slice wanted);

/* Validates a principal. Each kind of identifier has one validation function, which all callers use. */
lapse_result principal_validate(struct slice principal, const char *field, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates a principal that must be a person. */
lapse_result person_validate(struct slice name, const char *field, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates a resource. If `pattern` is true, the resource may be a subtree and has at most LIMIT_RESOURCE bytes, as in
 * a grant or lock. Otherwise it is a path to check, of at most LIMIT_PATH bytes.
 *
 * Segments consist of A-Z a-z 0-9 . _ : @ + = ~ -. Any other byte is percent-encoded with upper-case digits, so each
 * name has exactly one spelling. A decoded segment must not contain slashes, backslashes or control characters, start
 * or end with a space, or be "." or "..". */
lapse_result resource_validate(struct slice resource, bool pattern, struct lapse_error *error) LAPSE_MUST_USE;
/* Appends `text` to `out` at offset `*len`, percent-encoded as resource_validate() requires, and updates `*len`.
 * Slashes are kept. For example, "My report.pdf" becomes My%20report.pdf. Returns false if the result is longer than
 * `size` - 1. The result still needs resource_validate(). */
bool resource_spell(struct slice text, char *out, size_t size, size_t *len);
lapse_result action_validate(struct slice action, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result network_validate(struct slice cidr, struct lapse_error *error) LAPSE_MUST_USE;

/* An access for grant_allows() to check. Members that the grant's binding does not need may be empty. */
struct grant_query {
    struct slice subject;
    struct slice resource;
    struct slice action;
    struct slice spiffe_id;
    struct slice certificate_sha256;
    struct slice address; /* The user's IP address as a string. */
    struct slice key;     /* SHA-256 of the public key of the presented certificate, 32 bytes. */
    /* SHA-256 of a bearer token, 32 bytes. If it is set, only the token's grant is considered, and `subject` may be
     * empty. The caller looks up the grant by the token; grant_allows() does not check the token. */
    struct slice token_sha256;
    /* The requester of the token's grant, who may also hold the token, and the key of the login that obtained the
     * token. The caller sets these members after it has found the grant. Locks are also matched against them
     * (lock.h). */
    struct slice requester, token_login_key;
};

/* The result of a check. The reasons for a denial are tested in this order, and the first that applies is returned. A
 * grant's parameters are tested before its state. If several grants deny, the highest value therefore belongs to the
 * grant that came closest to allowing the access. */
enum grant_verdict {
    GRANT_ALLOWS = 0,
    GRANT_OTHER_SUBJECT,
    GRANT_OTHER_RESOURCE,
    GRANT_OTHER_ACTION,
    GRANT_BINDING_MISSING, /* The user does not meet the grant's binding. */
    GRANT_NOT_ACTIVE,      /* The grant is not active yet, or has ended. */
    GRANT_NOT_YET,         /* The time is before not_before_ms. */
    GRANT_PAST_DEADLINE,   /* The time is at or after the deadline; expiry is never late (G3). */
    GRANT_USED_UP,
    GRANT_LOCKED /* A lock denies the access regardless of grants (proto/grant/lock.h). */
};
const char *grant_verdict_name(enum grant_verdict verdict);

/* Checks whether `grant` allows `query` at cluster time `now_ms`. Has no side effects and does not allocate. */
enum grant_verdict grant_allows(const struct grant *grant, const struct grant_query *query, int64_t now_ms);

#endif
