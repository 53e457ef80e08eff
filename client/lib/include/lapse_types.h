/* What liblapse's calls speak of: grants, enforcement points, what governs them, and events. Included by lapse.h, whose
 * conventions hold here. */
#ifndef LAPSE_TYPES_H
#define LAPSE_TYPES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* ---- What grants look like ------------------------------------------------------------------------------------- */

enum lapse_grant_state {
    LAPSE_STATE_PENDING = 1,  /* waits for an approver */
    LAPSE_STATE_APPROVED = 2, /* waits for its beginning */
    LAPSE_STATE_ACTIVE = 3,
    LAPSE_STATE_EXPIRED = 4, /* this and all that follow are ends */
    LAPSE_STATE_REVOKED = 5,
    LAPSE_STATE_COMPLETED = 6,
    LAPSE_STATE_EXHAUSTED = 7,
    LAPSE_STATE_DENIED = 8,
    LAPSE_STATE_CANCELLED = 9,
    LAPSE_STATE_LAPSED = 10 /* nobody decided in time */
};

/* "ACTIVE", ...; "UNKNOWN" for an unknown number (a newer cluster). Never NULL. */
const char *lapse_grant_state_name(enum lapse_grant_state state);
bool lapse_grant_state_is_ended(enum lapse_grant_state state);

struct lapse_bytes {
    const uint8_t *data;
    size_t len;
};

struct lapse_label {
    const char *key;
    const char *value;
};

struct lapse_approval {
    const char *approver;
    int64_t time_ms;
    const char *comment;
    uint64_t revision;
};

/* So many different approvers of whom each matches one of the patterns (a space between each; "": any approver). */
struct lapse_grant_step {
    uint32_t count;
    const char *approvers;
};

/* What the presenter of a grant must also show. Empty members bind nothing. */
struct lapse_binding {
    const char *spiffe_id;
    struct lapse_bytes certificate_sha256; /* 32 bytes: of the presenter's certificate in DER */
    const char *const *networks;           /* CIDR, "10.2.0.0/16" */
    size_t n_networks;
};

/* What let a request through. The grant ends when that is lost and nothing else allows it. */
struct lapse_basis {
    const char *role;                  /* "requester" */
    const char *role_group;            /* by which the requester had the role; "": by their name */
    const char *group, *subject_group; /* by which the rule took in the requester, and another subject; likewise */
    const char *eligibility;           /* the name of the one that the rule asked for */
    bool outlives;                     /* its rule says that no loss ends it */
};

/* How a grant came to its responsible person. */
enum lapse_responsible_by {
    LAPSE_RESPONSIBLE_BY_NOBODY = 0,
    LAPSE_RESPONSIBLE_BY_INHERITANCE = 1, /* from its task, its parent, or the grant that it extends */
    LAPSE_RESPONSIBLE_BY_LOGIN = 2,
    LAPSE_RESPONSIBLE_BY_REQUEST = 3,   /* the requester has named them */
    LAPSE_RESPONSIBLE_BY_REQUESTER = 4, /* they have requested it themselves */
    LAPSE_RESPONSIBLE_BY_POLICY = 5
};

struct lapse_grant {
    const char *id; /* a ULID */
    enum lapse_grant_state state;
    const char *subject;
    const char *resource; /* "db/prod/orders", or a subtree: "db/prod/" followed by one asterisk */
    const char *const *actions;
    size_t n_actions;
    const char *justification;
    const char *ticket;
    const char *task;
    const char *requester;
    const struct lapse_approval *approvals;
    size_t n_approvals;
    struct lapse_binding binding;
    const struct lapse_label *labels;
    size_t n_labels;
    const char *parent;
    const char *policy;
    uint64_t policy_version;
    bool break_glass;
    int64_t duration_ms; /* as asked for; 0 when a deadline was */
    int64_t not_before_ms;
    int64_t deadline_ms; /* absolute; fixed when the grant begins at the latest */
    int64_t pending_until_ms;
    uint32_t max_uses; /* 0: unlimited */
    uint32_t uses;
    const char *ended_by; /* empty when the clock ended it */
    const char *reason;
    int64_t requested_ms, approved_ms, activated_ms;
    int64_t ended_ms;        /* when access ended: its deadline at the latest */
    int64_t end_recorded_ms; /* when the cluster recorded that: later if it was down then */
    uint64_t requested_revision, approved_revision, activated_revision, ended_revision;
    uint64_t revision; /* of its latest event */
    /* What its policy's rule made of it when it was requested. */
    const char *rule;
    /* Who has to approve it, in this order; none: one approver, unless `automatic`. */
    const struct lapse_grant_step *steps;
    size_t n_steps;
    bool automatic;
    bool self_approval;
    bool held; /* it would have been automatic, but its subject asked for too much */
    uint32_t delegation_depth;
    int64_t review_within_ms; /* break_glass */
    const char *reviewers;
    uint32_t token_rule;             /* 0: may have a token, 1: may not, 2: with a binding only */
    struct lapse_bytes token_sha256; /* of its bearer token, if it has one */
    const char *extends;             /* the grant that it extends; */
    int64_t access_began_ms;         /* and when the first of all that extend one another began */
    int64_t login_within_ms;         /* how long ago its approvers may have logged in; 0: however long */
    const char *login_by;            /* and how, a space between each; "": in any way */
    struct lapse_basis basis;
    /* Its use at all doors, as far as it is recorded. 0 doesn't prove that it was never used: see struct lapse_point.
     * The count stops at UINT32_MAX. */
    uint32_t times_used;
    int64_t first_use_ms, last_use_ms;
    const char *through;     /* the door that has requested it in its requester's name; "": none did */
    const char *responsible; /* the person who answers for it; "": nobody */
    enum lapse_responsible_by responsible_by;
    const char *const *claims; /* what the requester's login said: "NAME=VALUE" */
    size_t n_claims;
    const char *task_id;     /* the task that the cluster has put it in; "": none */
    bool task_root;          /* who revokes or completes it ends that task */
    const char *held_reason; /* why its task holds it for an approver */
};

/* What an enforcement point ends of that which it had let in, when access ends. The cluster counts on it: a revocation
 * says ENFORCED only of what was really ended, and names all other points. */
enum lapse_point_ends {
    /* It only answers checks: what was let in goes on until it ends by itself. */
    LAPSE_POINT_ENDS_NOTHING = 0,
    /* All sessions, while its process runs. When that dies or is cut off they may go on; the next process of the same id
     * answers for them. */
    LAPSE_POINT_ENDS_SESSIONS = 1,
    /* All sessions, also when its lease runs out or its process dies. */
    LAPSE_POINT_ENDS_ALWAYS = 2,
    /* It can only ask a server to stop. A call that isn't answered then may go on, and no later process can find out. */
    LAPSE_POINT_ENDS_ASKS = 3
};

/* An instance of an enforcement point that is registered with the cluster. */
struct lapse_point {
    const char *id;
    struct lapse_bytes instance; /* 16 bytes */
    const char *principal;
    const char *const *scope; /* what it guards */
    size_t n_scope;
    uint32_t lease_ms;
    bool fenced; /* a newer instance has taken its id */
    uint64_t revision;
    int64_t registered_ms;
    uint32_t sessions;
    const char *ended; /* in the event POINT_ENDED: "LAPSED", "LEFT", "FENCED" */
    enum lapse_point_ends ends;
    uint32_t grace_ms;   /* so much longer than its lease it is waited for */
    int64_t gone_ms;     /* not registered any more, but what it had let in may go on; 0: it is registered */
    const char *address; /* where programs reach what it guards; "": nowhere */
    uint32_t level;      /* the highest feature level that it supports */
    /* Each grant that was used here after `use_lost_ms` and up to `use_through_ms` has a record. Of other times nothing
     * is known, unless `use_complete`: it has sent its last batch, and nothing was used here afterwards. */
    int64_t use_through_ms, use_lost_ms;
    bool use_complete;
    const char *advisory;  /* in the event POINT_REGISTERED: why callers can get past it; "": it knows of no way */
    const char *locations; /* as in struct lapse_exposure */
    uint32_t max_work_ms;  /* its maximum duration of work; 0: there is none */
    uint32_t max_stale_ms; /* how long it keeps existing sessions after its lease has expired */
};

/* How one grant was used at one place since the last record of it. */
struct lapse_grant_use {
    const char *grant_id;
    uint64_t count; /* requests, logins or connections that were let in */
    int64_t first_ms, last_ms;
    const char *point; /* its id; "node 2": checks that this node has answered itself */
    const char *subject, *resource;
};

/* Where programs reach what a point guards. Believe it only together with a certificate that shows `principal`. */
struct lapse_point_address {
    const char *id;
    const char *principal; /* its SPIFFE ID */
    const char *address;   /* "postgresql://HOST:PORT" */
};

/* The result of a command that ends access (docs/revocations.md). */
enum lapse_outcome {
    LAPSE_OUTCOME_PENDING = 0,   /* the barrier is not complete */
    LAPSE_OUTCOME_ENFORCED = 1,  /* the barrier is complete, and no exposure matches */
    LAPSE_OUTCOME_NOT_ENDED = 2, /* a point is absent, can only request cancellation, or only answers checks */
    LAPSE_OUTCOME_FAILED = 3     /* a point failed to terminate a session */
};

enum lapse_exposure_kind {
    LAPSE_EXPOSURE_SESSION = 1,          /* the termination of `session` is not verified */
    LAPSE_EXPOSURE_CANCEL_REQUESTED = 2, /* the same at a point that can only request cancellation */
    LAPSE_EXPOSURE_TRUNCATED = 3,        /* the point has more such sessions than a report can hold */
    LAPSE_EXPOSURE_UNCONFIRMED = 4,      /* the point did not confirm a revocation within its lease */
    LAPSE_EXPOSURE_ABSENT = 5,           /* an instance has ended, and its work may continue */
    LAPSE_EXPOSURE_RESTORE = 6,          /* points may have registered after the backup that was restored */
    LAPSE_EXPOSURE_MERGED = 7,           /* several exposures were merged at a limit */
    LAPSE_EXPOSURE_CHECK_ONLY = 8        /* only in barriers: a check-only point left within the last hour */
};
/* Returns "SESSION", ...; "UNKNOWN" for an unknown number. Never NULL. */
const char *lapse_exposure_kind_name(enum lapse_exposure_kind kind);

/* How an exposure was resolved; 0: it is open. */
enum lapse_resolution {
    LAPSE_RESOLUTION_VERIFIED = 1, /* by an enforcement point */
    LAPSE_RESOLUTION_ATTESTED = 2, /* by an operator */
    LAPSE_RESOLUTION_MAX_WORK = 3, /* the point's maximum duration of work has passed; this counts as an attestation */
    LAPSE_RESOLUTION_REPLACED = 4  /* another exposure takes its place */
};
/* Returns "VERIFIED", ...; "UNKNOWN" for an unknown number. Never NULL. */
const char *lapse_resolution_name(enum lapse_resolution resolution);

struct lapse_exposed_grant {
    const char *grant_id, *subject;
    const char *task_id; /* "": none */
};

/* A session that no grant allows, and whose termination is not verified. */
struct lapse_unverified_session {
    struct lapse_bytes id; /* 16 bytes; empty: the exposure is not about one session */
    const char *subject, *resource, *presenter, *requester;
    struct lapse_bytes login_key;
    const char *description;
    bool abandoned; /* the point will never verify the termination */
};

/* A committed record that access may still be usable although no grant allows it. Times are cluster time in Unix
 * milliseconds. Barriers and the event ENFORCED have summaries, without `grants` and `locations`. */
struct lapse_exposure {
    uint64_t id;
    enum lapse_exposure_kind kind;
    const char *point; /* "" for RESTORE and MERGED */
    struct lapse_bytes instance;
    const char *principal;
    const char *scope; /* resource patterns, separated by spaces */
    const char *reason;
    int64_t since_ms;
    int64_t until_ms; /* access that began later is not affected; 0: there is no such time */
    const struct lapse_exposed_grant *grants;
    size_t n_grants;
    bool widened; /* the grants are unknown or too many, so it matches its whole scope */
    struct lapse_unverified_session session;
    const char *locations; /* that a scan must cover: lines with a pattern, a space and a name */
    uint64_t revision;     /* evidence counts from here on; 0: the instance is registered */
    int64_t attest_ms;     /* when the point's maximum duration of work will have passed; 0: never */
    /* These two are set only in the event EXPOSURE_RESOLVED. */
    enum lapse_resolution resolution;
    const char *resolution_reason;
    bool grants_dropped; /* widened and ABSENT: lapse_list may no longer return every grant that the instance used */
};

/* How far a revocation has reached the enforcement points in its scope. */
struct lapse_barrier {
    uint64_t id;       /* the revision of the revocation's answer; 0: there is none */
    uint64_t revision; /* what is to be acknowledged; 0: a revocation of many is still at work */
    const char *grant_id;
    uint32_t points; /* in scope; each ends up in one of the next five */
    uint32_t enforced, received, failed, lapsed, left;
    uint32_t not_ended; /* of these, where all are denied, but what was let in may go on; not those that failed */
    bool done;
    int64_t time_ms, done_ms;
    bool untracked;  /* past the cluster's limits: nothing is known of its enforcement */
    uint64_t grants; /* that it ended */
    /* The only member that decides whether the command succeeded. ENFORCED is final. The other outcomes change when
     * exposures are resolved. */
    enum lapse_outcome outcome;
    enum lapse_outcome first_outcome; /* at `done_ms` */
    uint32_t exposures;               /* that match now */
};

enum lapse_receipt_level {
    LAPSE_RECEIPT_ENFORCED = 1, /* it denies, and its sessions are ended */
    LAPSE_RECEIPT_FAILED = 2,   /* it denies, but a session may still run */
    LAPSE_RECEIPT_LAPSED = 3,   /* its lease ran out, so it denies by itself */
    LAPSE_RECEIPT_LEFT = 4,     /* it said goodbye */
    LAPSE_RECEIPT_RECEIVED = 5, /* it denies, and ends nothing; so far: its sessions are being ended */
    LAPSE_RECEIPT_WAITING = 6   /* so far: nothing */
};
/* "ENFORCED", ...; "UNKNOWN" for an unknown number. Never NULL. */
const char *lapse_receipt_level_name(enum lapse_receipt_level level);

/* What one enforcement point did about a revocation. */
struct lapse_receipt {
    const char *point;
    struct lapse_bytes instance;
    enum lapse_receipt_level level;
    int64_t time_ms;
    const char *reason;
    uint32_t left_ms; /* WAITING: after this it is waited out */
    uint64_t barrier; /* in events RECEIPTS */
    bool not_ended;   /* what it had let in may go on */
};

/* How a call to a server has ended, as far as its gateway knows. 0: the session is not a call. */
enum lapse_call_verdict {
    LAPSE_CALL_ANSWERED = 1, /* ended: its result has arrived */
    LAPSE_CALL_KILLED = 2,   /* ended: all processes of its server are dead */
    LAPSE_CALL_UNSENT = 3,   /* ended: the server never got it */
    LAPSE_CALL_ASKED = 4     /* it was asked to stop, or its connection broke: it may go on */
};

/* A use of a grant that lasts, as an enforcement point reports it. */
struct lapse_session {
    struct lapse_bytes id;
    const char *point;
    const char *grant_id;
    const char *description;
    int64_t began_ms, ended_ms;
    const char *other_grant_id;     /* SESSION_ENDED: it goes on under this one; SESSION_BEGAN: it came from it */
    const char *record;             /* SESSION_ENDED: what its enforcement point says that was done */
    const char *subject, *resource; /* of its grant; lapse_list_sessions only */
    const char *reason;             /* SESSION_ENDING: why */
    /* SESSION_ENDED of a call. */
    enum lapse_call_verdict call_end;
    uint64_t barrier;     /* the revocation or lock that has cut it short; 0: none, or the point has missed its event */
    const char *advisory; /* why its caller can get past the point; "": the point knows of no way */
    const char *failure;  /* SESSION_ENDED: why the point abandoned the session; "": its termination is verified */
};

/* A revocation of all grants that match. */
struct lapse_sweep {
    const char *subject, *resource, *requester, *approver, *ticket, *policy, *parent;
    const char *reason;
    const char *by;
    uint64_t grants;
    uint64_t id;
    uint64_t policy_version;
    const char *binding, *label, *person;
    const char *hold; /* instead of a filter: the hold that an operator has confirmed */
    const char *responsible;
    const char *task_id;
};

struct lapse_role_binding {
    const char *member;
    const char *const *roles; /* "requester", "approver", "operator", "auditor", "enforcer", "prober" */
    size_t n_roles;
    const char *const *scope; /* of an enforcer: the resources that it may guard, paths or subtrees; none: all */
    size_t n_scope;
    int64_t certificate_ends_ms; /* of the one that they keep offline, in lists; 0: none is registered */
};

/* ---- What governs ----------------------------------------------------------------------------------------------- */

/* Members as in lapse.v1 (objects.proto), where each is explained; docs/policies.md tells how a rule is chosen. */

struct lapse_approval_step {
    uint32_t count;
    const char *const *approvers;
    size_t n_approvers;
};

struct lapse_text_rule {
    bool required;
    uint32_t min_length;
    const char *pattern;
};

struct lapse_policy_limits {
    uint32_t concurrent, requests, resources;
    int64_t window_ms, cool_down_ms;
    bool hold;
};

/* What all grants of a task may have together. */
struct lapse_task_budget {
    int64_t time_ms; /* 0: there is no budget */
    uint32_t uses, helpers, requests;
    int64_t pause_ms;
};

enum lapse_token_rule { LAPSE_TOKEN_ALLOWED = 0, LAPSE_TOKEN_FORBIDDEN = 1, LAPSE_TOKEN_BOUND = 2 };

struct lapse_policy_rule {
    const char *name;
    bool deny, break_glass;
    const char *const *requesters;
    size_t n_requesters;
    const char *const *subjects;
    size_t n_subjects;
    const char *const *resources;
    size_t n_resources;
    const char *const *actions;
    size_t n_actions;
    int64_t max_duration_ms;
    bool eligibility, automatic, self_approval;
    const struct lapse_approval_step *steps;
    size_t n_steps;
    int64_t decide_within_ms;
    struct lapse_text_rule justification, ticket;
    bool bind_spiffe_id, bind_certificate, bind_network;
    uint32_t max_uses;
    struct lapse_policy_limits limits;
    uint32_t delegation_depth;
    int64_t review_within_ms;
    const char *const *reviewers;
    size_t n_reviewers;
    enum lapse_token_rule token;
    const char *description;
    const char *const *delegates;
    size_t n_delegates;
    int64_t login_within_ms; /* what requester and approvers have to show of their login */
    const char *const *login_by;
    size_t n_login_by;
    bool outlives_basis;            /* its grants go on when what let them through is lost */
    const char *const *responsible; /* who may answer for its grants of workloads; none: they need nobody */
    size_t n_responsible;
    const char *const *claims; /* what the requester's login must have said: "NAME=VALUE" */
    size_t n_claims;
    struct lapse_task_budget budget; /* a request outside any task begins one with this */
    bool in_task;                    /* only for requests within a task */
    const char *purpose;
    bool approve_together; /* the console offers to approve several of its requests at once */
    bool no_wildcards;     /* a request must name one resource, not a subtree */
    bool fallback;         /* only for resources that no other rule names */
};

struct lapse_policy {
    const char *name;
    uint64_t version; /* this, and what stands behind `rules`, is the cluster's: empty in what a caller sends */
    const char *description;
    uint32_t priority;
    bool end_disallowed;
    const char *source;
    const struct lapse_policy_rule *rules;
    size_t n_rules;
    const char *applied_by;
    int64_t applied_ms;
    uint64_t revision;
    const char *removed; /* why; in the event of its removal only */
};

enum lapse_task_state {
    LAPSE_TASK_ACTIVE = 1,
    LAPSE_TASK_EXPIRED = 2,
    LAPSE_TASK_REVOKED = 3,
    LAPSE_TASK_COMPLETED = 4
};

struct lapse_task_refusal {
    const char *subject, *resource;
    const char *by; /* who denied or revoked it; "": a policy or a lock refused it */
    const char *reason;
    int64_t time_ms;
    const char *grant_id;
};

/* Grants that have one budget and end together. */
struct lapse_task {
    const char *id; /* that of its first grant */
    enum lapse_task_state state;
    const char *agent, *requester, *responsible, *description, *policy, *rule;
    struct lapse_task_budget budget;
    uint32_t uses, helpers, requests; /* what is spent */
    int64_t began_ms, started_ms, deadline_ms;
    const char *scope;                         /* covers the resources of all its grants */
    const char *held_reason;                   /* why all its requests are held; "": they aren't */
    const struct lapse_task_refusal *refusals; /* the last ones, the newest last */
    size_t n_refusals;
    uint32_t refused;
    int64_t ended_ms;
    const char *ended_by, *reason;
    uint64_t barrier_id; /* of the revocation that ended its grants; 0: there was none */
};

enum lapse_lock_kind { LAPSE_LOCK_SUBJECT = 1, LAPSE_LOCK_RESOURCE = 2, LAPSE_LOCK_POINT = 3, LAPSE_LOCK_LOGIN = 4 };

struct lapse_lock {
    const char *name; /* the cluster's: "subject:user:dev1" */
    enum lapse_lock_kind kind;
    const char *target;
    const char *reason;
    int64_t until_ms;      /* 0: until lifted */
    const char *locked_by; /* the cluster's from here */
    int64_t locked_ms;
    uint64_t revision;
    bool offboarded;
    const char *lifted;  /* in the event UNLOCKED only: why */
    const char *subject; /* of a login: whose it was */
    /* The other names of a locked person, which the lock also denies. */
    const char *const *other_names;
    size_t n_other_names;
};

struct lapse_eligibility {
    const char *name;
    const char *member;
    const char *const *resources;
    size_t n_resources;
    const char *const *actions; /* none: any */
    size_t n_actions;
    const char *reason;
    int64_t expires_ms;
    const char *put_by; /* the cluster's from here */
    int64_t put_ms;
    const char *certified_by;
    int64_t certified_ms;
    int64_t used_ms;
    uint64_t uses;
    uint64_t revision;
    const char *ended; /* in events */
};

struct lapse_campaign {
    const char *name;
    const char *const *members; /* none: all */
    size_t n_members;
    const char *const *resources; /* none: all */
    size_t n_resources;
    int64_t due_ms;
    const char *reason;
    const char *started_by; /* the cluster's from here */
    int64_t started_ms;
    uint64_t revision;
    uint32_t items, lapsed;
};

enum lapse_review_verdict { LAPSE_REVIEW_JUSTIFIED = 1, LAPSE_REVIEW_MISUSED = 2 };

/* Of a break-glass grant. */
struct lapse_review {
    const char *name; /* the grant's id */
    const char *subject, *requester, *resource, *justification, *policy, *rule;
    const char *reviewers; /* patterns, a space between each */
    int64_t opened_ms, due_ms;
    bool overdue;
    enum lapse_review_verdict verdict;
    const char *comment, *closed_by;
    int64_t closed_ms;
    uint64_t revision;
    const char *approvers;   /* who approved the grant, a space between each: they can't close it either */
    const char *responsible; /* nor can the grant's responsible person */
};

/* A claim of a token whose whole value must match the pattern. */
struct lapse_claim_test {
    const char *claim, *pattern;
};

/* Which claim names the person, and which their groups. */
struct lapse_person_rule {
    const char *name, *groups;
    const char *const *only_groups; /* patterns; none: all */
    size_t n_only_groups;
    const struct lapse_claim_test *when;
    size_t n_when;
    const char *id; /* the claim that tells people apart; "": sub */
};

struct lapse_workload_rule {
    const char *name;
    const struct lapse_claim_test *when;
    size_t n_when;
    const char *identity; /* "ci/{repository/}" */
    bool new_key, outlives_token;
    const char *const *keep; /* the claims that stay with the login and its grants */
    size_t n_keep;
    const char *responsible; /* "user:dev1", "user:{actor}" */
};

/* An issuer of identities: an OpenID provider. */
struct lapse_issuer {
    const char *name, *url, *client_id, *description;
    struct lapse_person_rule person;
    const struct lapse_workload_rule *workloads;
    size_t n_workloads;
    int64_t login_ms, certificate_ms;
    const char *scopes;
    bool device;
    uint64_t version; /* the cluster's from here */
    const char *applied_by;
    int64_t applied_ms;
    uint64_t revision;
    const char *removed; /* in the event ISSUER_REMOVED only: why */
    bool consent;
};

struct lapse_login {
    const char *name; /* its subject, a blank, and its key in hexadecimal */
    struct lapse_bytes key;
    const char *subject;
    const char *const *groups; /* "group:dba" */
    size_t n_groups;
    const char *issuer, *issuer_subject;
    int64_t until_ms, began_ms, confirmed_ms, authenticated_ms;
    const char *authenticated_by;
    struct lapse_bytes token;
    uint64_t revision;
    const char *sub;
    const char *const *claims; /* of a workload: "NAME=VALUE" */
    size_t n_claims;
    const char *responsible; /* who answers for that workload; "": its login doesn't say */
};

/* How an account came to its person. */
enum lapse_account_origin { LAPSE_ACCOUNT_CAME_FIRST = 1, LAPSE_ACCOUNT_ADDED = 2, LAPSE_ACCOUNT_BY_CERTIFICATE = 3 };

/* Somebody's account at an issuer, and which person it is here. */
struct lapse_account {
    const char *name; /* the issuer's, a blank, and its id */
    const char *issuer, *id, *person;
    enum lapse_account_origin origin;
    const char *bound_by;
    int64_t since_ms;
    uint64_t revision;
    const char *called; /* as its issuer did last */
    const char *sub;
    const char *const *groups; /* the last ones that are known */
    size_t n_groups;
    int64_t confirmed_ms;   /* 0: it has never logged in */
    struct lapse_bytes key; /* not empty: whoever logs in with this key before `until_ms` */
    int64_t until_ms;
    const char *const *left_groups; /* left by a SCIM sender's word, since the last login */
    size_t n_left_groups;
};

/* Who may tell the cluster by SCIM that people of one issuer have left: docs/lifecycle.md. */
struct lapse_scim_sender {
    const char *name, *issuer;
    struct lapse_bytes token_sha256;
    struct lapse_bytes old_token_sha256; /* the token before, which is good until `old_until_ms` */
    int64_t old_until_ms;
    const char *put_by;
    int64_t put_ms;
    uint64_t revision;
    bool removed;
};

/* A user or a group, as its sender has described it. */
struct lapse_scim_resource {
    const char *name;        /* "SENDER Users ID" or "SENDER Groups ID" */
    const char *called;      /* userName, or a group's displayName */
    const char *external_id; /* of a user: the id of their account */
    bool inactive;
    const char *attributes; /* the others, in JSON; not in events */
    int64_t created_ms, modified_ms;
    uint64_t revision;
    bool deleted;          /* in events, as the next two */
    uint32_t joined, left; /* how many members */
};

enum lapse_leaver_state {
    LAPSE_LEAVER_STATE_UNSPECIFIED = 0,
    LAPSE_LEAVER_HELD = 1,          /* still gets in, until an operator confirms */
    LAPSE_LEAVER_LAST_OPERATOR = 2, /* still gets in, until there is another operator */
    LAPSE_LEAVER_DISABLED = 3,
    LAPSE_LEAVER_RETIRED = 4,  /* disabled, and roles and eligibility are gone */
    LAPSE_LEAVER_RETURNING = 5 /* enabled by the sender: disabled until they log in */
};

/* An account that a SCIM sender has disabled. */
struct lapse_leaver {
    const char *name; /* as the account's */
    const char *issuer, *id;
    const char *person; /* "": the account has never logged in */
    const char *sender, *called;
    enum lapse_leaver_state state;
    int64_t since_ms;
    int64_t retires_ms; /* when roles and eligibility go; 0: they don't */
    bool ending;        /* the revocation of their grants waits for its turn */
    uint64_t barrier;   /* of that revocation */
    uint64_t revision;
    const char *reason; /* ENABLED */
};

/* Something that an account has at a database without Lapse. Texts are one line without invisible characters. */
struct lapse_standing_finding {
    const char *kind;      /* "left", "superuser", "login", "membership", "owner", "right", "default" */
    const char *account;   /* as the server calls it, at most 256 bytes; "PUBLIC": everybody */
    const char *detail;    /* what it has, at most 512 bytes; these three identify a finding */
    bool expected;         /* the enforcement point's settings name the account as a known one */
    bool gone;             /* in a scan's changes: it isn't there any more */
    int64_t first_seen_ms; /* set by the cluster: when it was first reported */
    const char *scan;      /* likewise: the name of its scan */
};

/* What an enforcement point knows about standing access at one database. */
struct lapse_standing_scan {
    const char *resource;
    const char *program;  /* "proxy" or "provisioner" */
    const char *database; /* as its settings call it; these three and the reporter identify a scan */
    uint32_t every_ms;    /* the next report comes within this time, at most a day; after twice as long it is silent */
    const char *problem;  /* why the list may be incomplete or out of date, at most 512 bytes; "": it is complete */
    bool more;            /* more changes follow at once */
    const struct lapse_standing_finding *changes; /* in a report and its event only; at most 64 */
    size_t n_changes;
    /* The rest is set by the cluster. */
    const char *name; /* the prefix of its findings in a list */
    const char *reported_by;
    int64_t first_ms, reported_ms, complete_ms; /* the first report, the latest, the latest complete one (0: none) */
    uint32_t findings;                          /* how many the cluster has, expected ones included */
    int64_t paid_until_ms;                      /* reports are refused while this is too far ahead */
};

/* Owner and end of a standing binding of approver, operator or auditor. Times are cluster time. */
struct lapse_role_term {
    const char *member;
    const char *const *roles; /* which of the three */
    size_t n_roles;
    const char *owner;
    int64_t ends_ms;
    bool brief; /* for less than 30 days: never kept as the last way in */
    const char *reason, *set_by;
    int64_t set_ms, since_ms;
    uint64_t revision;
    int64_t kept_until_ms; /* over, but kept as the last way in; 0: it isn't */
    const char *ended;     /* in events only: "REMOVED", "EXPIRED", "NOT_CERTIFIED", "OFFBOARDED" */
};

/* What a probe has found out at one door: it asks for access, and lets it end, to see from outside whether it does. */
struct lapse_door_report {
    const char *door;     /* letters, digits, "-", "_" and ".", at most 64; so is `kind` */
    const char *kind;     /* how it knocks: "http", "postgresql", "ssh" */
    const char *resource; /* what its grants are for */
    uint32_t rounds;      /* each with a grant of its own */
    uint32_t unknown;     /* rounds that couldn't find out what they had to, also those that got no grant */
    uint32_t broken;      /* knocks that began after access was over, and were let in */
    uint32_t bypasses;    /* rounds in which something opened without a grant */
    uint32_t left_behind; /* rounds that found what an earlier one had left running */
    uint32_t opened_ms_max, revoked_ms_max, expired_ms_max; /* the longest: until it opened; until it was closed */
    const char *finding;                                    /* the latest fault in words, at most 512 bytes; "": none */
};

struct lapse_preferred_node {
    uint64_t id;
};

/* Where the leader should be: lapse_prefer. */
struct lapse_leader_preference {
    const struct lapse_preferred_node *nodes; /* the best one first; none: anywhere */
    size_t n_nodes;
    int64_t set_ms; /* when an operator said so; 0: nobody has */
};

/* How much the cluster ends by itself, before it waits for an operator. In a call, 0 leaves a setting as it is. */
struct lapse_lifecycle_settings {
    uint32_t movers_max;     /* people whose access one cause may end within an hour; at most 1000 */
    uint32_t leavers_max;    /* people whom one sender may disable within an hour */
    int64_t leavers_kept_ms; /* how long a disabled person keeps roles and eligibility */
    const char *set_by;      /* the cluster's, as `revision`; "": these are the defaults */
    uint64_t revision;
};

enum lapse_hold_kind {
    LAPSE_HOLD_KIND_UNSPECIFIED = 0,
    LAPSE_HOLD_MOVERS = 1, /* grants that have lost their basis */
    LAPSE_HOLD_LEAVERS = 2 /* people whom a sender wants disabled */
};

/* A change that would hit too many people, and waits for an operator. */
struct lapse_hold {
    const char *name; /* its cause: "group:dba", "policy:prod", ... */
    enum lapse_hold_kind kind;
    const char *reason;
    uint32_t people;
    int64_t opened_ms;
    uint64_t revision;
    const char *ended; /* in the event HOLD_ENDED only: "CONFIRMED", "DISMISSED", "RESOLVED" */
};

/* Somebody whom a hold would hit. */
struct lapse_held_person {
    const char *name; /* the hold's name, a blank, and the person */
    const char *person, *reason;
    uint32_t grants;                 /* how many would end, */
    const char *grant_id, *resource; /* and the first of them */
    int64_t since_ms;
};

enum lapse_item_kind {
    LAPSE_ITEM_DOMAIN = 1,
    LAPSE_ITEM_ISSUER = 2,
    LAPSE_ITEM_POLICY = 3,
    LAPSE_ITEM_ELIGIBILITY = 4,
    LAPSE_ITEM_ROLES = 5
};

/* A role binding with its term. */
struct lapse_member_roles {
    const char *const *roles;
    size_t n_roles;
    const char *scope; /* patterns, sorted, a space between each */
    const char *owner; /* this and the end: as in struct lapse_set_role_term_args */
    int64_t ends_ms;
};

/* One thing that a change set puts or removes. */
struct lapse_change_item {
    enum lapse_item_kind kind;
    const char *name; /* of roles: the member */
    bool remove;
    uint64_t
        version; /* as you have read it: of a policy or an issuer, or an eligibility's revision; 0: there was none */
    /* The one of its kind, unless it is removed. The event has only `roles`: the others have events of their own. */
    struct lapse_issuer issuer;
    struct lapse_policy policy;
    struct lapse_eligibility eligibility;
    struct lapse_member_roles roles;
    struct lapse_member_roles had; /* as you have read them; empty: there was no binding */
    uint64_t barrier;              /* the cluster's: of the grants that this policy has ended at once */
};

/* Changes that take effect together or not at all. */
struct lapse_change_set {
    const char *reason;                    /* required */
    const char *source;                    /* where it is kept: a repository and commit */
    const struct lapse_change_item *items; /* 1 to 500 and 23 KiB, in their order, new domains first; none twice */
    size_t n_items;
    uint64_t first_revision; /* the cluster's: the events from here up to CHANGES_APPLIED belong to it */
};

/* How the present epoch of a cluster began, after a restore. `opened_ms` 0: closed, only operators are served. */
struct lapse_epoch_start {
    const char *cluster;
    uint64_t epoch, revision; /* the last revision of the history that it continues, and the audit chain's hash there */
    struct lapse_bytes hash;
    int64_t time_ms, opened_ms;
    const char *opened_by;
    struct lapse_bytes signature; /* by the recovery key; empty: unsigned */
};

/* The cluster's own clock, when it is or was wrong. */
struct lapse_cluster_time {
    bool in_doubt;         /* nobody is let in until somebody knows what time it is */
    int64_t slow_until_ms; /* it was ahead, and runs at half speed until it has come so far; 0: it keeps pace */
};

/* ---- Events ----------------------------------------------------------------------------------------------------- */

enum lapse_event_type {
    LAPSE_EVENT_REQUESTED = 1,
    LAPSE_EVENT_APPROVED = 2,
    LAPSE_EVENT_ACTIVATED = 3,
    LAPSE_EVENT_USED = 4,
    LAPSE_EVENT_EXPIRED = 5,
    LAPSE_EVENT_REVOKED = 6,
    LAPSE_EVENT_COMPLETED = 7,
    LAPSE_EVENT_EXHAUSTED = 8,
    LAPSE_EVENT_DENIED = 9,
    LAPSE_EVENT_CANCELLED = 10,
    LAPSE_EVENT_LAPSED = 11,
    LAPSE_EVENT_ROLES_CHANGED = 12,
    LAPSE_EVENT_INITIALIZED = 13,
    LAPSE_EVENT_POINT_REGISTERED = 14,
    LAPSE_EVENT_POINT_FENCED = 15,
    LAPSE_EVENT_POINT_ENDED = 16,
    LAPSE_EVENT_ENFORCED = 17, /* every enforcement point in scope of a revocation has given its receipt */
    LAPSE_EVENT_SESSION_BEGAN = 18,
    LAPSE_EVENT_SESSION_ENDED = 19,
    LAPSE_EVENT_SWEEP_BEGAN = 20,
    LAPSE_EVENT_SWEEP_ENDED = 21,
    LAPSE_EVENT_POLICY_APPLIED = 22,
    LAPSE_EVENT_POLICY_REMOVED = 23,
    LAPSE_EVENT_LOCKED = 24,
    LAPSE_EVENT_UNLOCKED = 25, /* lifted, or its time is over */
    LAPSE_EVENT_ELIGIBILITY_PUT = 26,
    LAPSE_EVENT_ELIGIBILITY_CERTIFIED = 27,
    LAPSE_EVENT_ELIGIBILITY_ENDED = 28,
    LAPSE_EVENT_CAMPAIGN_STARTED = 29,
    LAPSE_EVENT_CAMPAIGN_ENDED = 30,
    LAPSE_EVENT_REVIEW_OPENED = 31,
    LAPSE_EVENT_REVIEW_OVERDUE = 32,
    LAPSE_EVENT_REVIEW_CLOSED = 33,
    LAPSE_EVENT_TOKEN_SET = 34,
    LAPSE_EVENT_RECEIPTS = 35, /* the evidence of a revocation: what each enforcement point said */
    LAPSE_EVENT_OFFBOARDED = 36,
    LAPSE_EVENT_DOMAINS_CHANGED = 37,
    LAPSE_EVENT_SESSION_ENDING = 38, /* its enforcement point is to end this one session */
    LAPSE_EVENT_EPOCH_BEGAN = 39,    /* the cluster was restored: closed until CLUSTER_OPENED */
    LAPSE_EVENT_CLUSTER_OPENED = 40,
    LAPSE_EVENT_LEVEL_RAISED = 41,
    LAPSE_EVENT_TIME_DOUBTED = 42, /* all machines were started anew with wrong clocks: nobody is let in */
    LAPSE_EVENT_TIME_SET = 43,
    LAPSE_EVENT_LOGGED_IN = 44,
    LAPSE_EVENT_LOGIN_RENEWED = 45,
    LAPSE_EVENT_LOGIN_ENDED = 46, /* its time is over; one that is ended before is LOCKED */
    LAPSE_EVENT_ISSUER_PUT = 47,
    LAPSE_EVENT_ISSUER_REMOVED = 48,
    LAPSE_EVENT_ACCOUNT_BOUND = 50,    /* which person an account at an issuer is */
    LAPSE_EVENT_ACCOUNT_REMOVED = 51,  /* nobody; or it was expected, and didn't come */
    LAPSE_EVENT_DOOR_TESTED = 52,      /* what a probe has found out since its last report */
    LAPSE_EVENT_STANDING_SCANNED = 53, /* what has changed in the standing access at a database */
    LAPSE_EVENT_LIFECYCLE_SET = 54,
    LAPSE_EVENT_HOLD_OPENED = 55, /* a change would hit too many people, and waits for an operator */
    LAPSE_EVENT_HOLD_ENDED = 56,
    LAPSE_EVENT_USE_RECORDED = 57, /* a grant was used; it may follow the grant's end */
    LAPSE_EVENT_SCIM_SENDER_CHANGED = 58,
    LAPSE_EVENT_SCIM_CHANGED = 59,
    LAPSE_EVENT_GROUP_LEFT = 60,
    LAPSE_EVENT_DISABLED = 61,
    LAPSE_EVENT_NOT_DISABLED = 62,
    LAPSE_EVENT_ENABLED = 63,
    LAPSE_EVENT_RETIRED = 64,
    LAPSE_EVENT_TASK_BEGAN = 65,
    LAPSE_EVENT_TASK_REFUSED = 66, /* the last one of the task's refusals */
    LAPSE_EVENT_TASK_ENDED = 67,
    LAPSE_EVENT_CHANGES_APPLIED = 68, /* behind the events of its items */
    LAPSE_EVENT_LEADER_PREFERRED = 69,
    LAPSE_EVENT_EXPOSURE_OPENED = 70,
    LAPSE_EVENT_EXPOSURE_RESOLVED = 71
};

/* "REVOKED", ...; "UNKNOWN" for an unknown number. Never NULL. */
const char *lapse_event_type_name(enum lapse_event_type type);

struct lapse_event {
    uint64_t revision;
    int64_t time_ms;
    enum lapse_event_type type;
    struct lapse_grant grant; /* right after the event; its id is "" for an event about no grant */
    struct lapse_role_binding roles;
    /* Of those, the one that the type is about is filled. */
    struct lapse_point point;
    struct lapse_barrier barrier;
    struct lapse_session session;
    struct lapse_sweep sweep;
    const char *actor; /* whose command it was; "": the cluster itself, by its clock */
    struct lapse_policy policy;
    struct lapse_lock lock;
    struct lapse_eligibility eligibility;
    struct lapse_campaign campaign;
    struct lapse_review review;
    const struct lapse_receipt *receipts;
    size_t n_receipts;
    const char *domains; /* INITIALIZED, DOMAINS_CHANGED: the cluster's own, a space between each */
    struct lapse_epoch_start epoch_start;
    struct lapse_cluster_time cluster_time;
    struct lapse_issuer issuer;
    struct lapse_login login;
    /* The barrier that enforcement points confirm what this event ended by, 0: none; and for how many of them it waits,
     * where that is known. */
    uint64_t barrier_id;
    bool has_barrier_points;
    uint32_t barrier_points;
    uint32_t level; /* INITIALIZED, LEVEL_RAISED: the feature level */
    struct lapse_account account;
    struct lapse_door_report door;
    struct lapse_standing_scan standing;
    struct lapse_hold hold;
    struct lapse_lifecycle_settings lifecycle;
    struct lapse_grant_use use;
    struct lapse_role_term role_term; /* beside `roles` */
    struct lapse_scim_sender scim_sender;
    struct lapse_scim_resource scim_resource;
    struct lapse_leaver leaver;
    struct lapse_task task;
    struct lapse_change_set changes;
    struct lapse_leader_preference preference;
    struct lapse_exposure exposure;
    const struct lapse_exposure *exposures; /* ENFORCED: at most 8 of those that match */
    size_t n_exposures;
};

#ifdef __cplusplus
}
#endif

#endif
