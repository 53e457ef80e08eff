/* Commands: every change to the store is one, as plain data and as bytes in the log.
 *
 * The schema of the bytes is proto/lapse/disk/v1/command.proto. Slices of a decoded command borrow from the encoded
 * bytes. store/operations/command_validate.h says which values are allowed. */
#ifndef LAPSE_PROTO_COMMAND_COMMAND_H
#define LAPSE_PROTO_COMMAND_COMMAND_H

#include "proto/grant/grant.h"

enum command_type {
    COMMAND_REQUEST = 1,
    COMMAND_APPROVE = 2,
    COMMAND_DENY = 3,
    COMMAND_CANCEL = 4,
    COMMAND_USE = 5,
    COMMAND_COMPLETE = 6,
    COMMAND_REVOKE = 7,
    COMMAND_ADVANCE = 8,    /* internal: act on timers that are due at the entry's time, at most `count` of them */
    COMMAND_SET_ROLES = 9,  /* who may do what; by an operator */
    COMMAND_INIT = 10,      /* internal, the first command of a cluster: epoch, name and the first operator; `count`:
                                   its feature level (levels.h), 0: the first */
    COMMAND_REGISTER = 11,  /* an enforcement point's instance; by an enforcer. `count`: the highest feature level that
                                   it knows, 0: the first */
    COMMAND_RECEIPTS = 12,  /* internal: the barriers that points have confirmed, or failed to confirm in time */
    COMMAND_END_POINT = 13, /* internal: an instance ends; `count`: enum point_end; `revision`: its last confirmation */
    COMMAND_SESSION_BEGIN = 14, /* a point reports; by the principal that registered it */
    COMMAND_SESSION_END = 15,
    COMMAND_REVOKE_MATCHING = 16, /* all live grants that `filter` takes; by an operator */
    /* Governance (docs/design/governance.md). `value` is a lapse.v1.Policy, Lock, ...; `name` names the object. */
    COMMAND_APPLY_POLICY = 17,       /* `value`; `revision`: the version that it replaces, 0: any */
    COMMAND_REMOVE_POLICY = 18,      /* `name`; `text`: the reason, as in all below */
    COMMAND_LOCK = 19,               /* `value` */
    COMMAND_UNLOCK = 20,             /* `name` */
    COMMAND_OFFBOARD = 21,           /* `member`, `text` */
    COMMAND_PUT_ELIGIBILITY = 22,    /* `value` */
    COMMAND_REMOVE_ELIGIBILITY = 23, /* `name` */
    COMMAND_CERTIFY = 24,            /* `name`, `until_ms`, `text` */
    COMMAND_START_CAMPAIGN = 25,     /* `value` */
    COMMAND_CLOSE_CAMPAIGN = 26,     /* `name` */
    COMMAND_CLOSE_REVIEW = 27,       /* `grant`, `count`: the verdict, `text`: the comment */
    COMMAND_SET_TOKEN = 28,          /* `grant`, `value`: SHA-256 of the token */
    COMMAND_HOOK_DONE = 29,          /* internal: the webhook `name` has everything up to `revision` */
    COMMAND_SET_DOMAIN = 30,         /* `name` becomes an own domain (`count` 1), or is one no longer (0) */
    COMMAND_END_SESSION = 31,        /* `session`, `text`: its point is to end it */
    COMMAND_BEGIN_EPOCH = 32,  /* internal: `epoch`, `text`: why; `count` 1: grants stay; `member`: see `opened_by` */
    COMMAND_OPEN_CLUSTER = 33, /* `epoch`, `value`: its signature, or empty */
    COMMAND_SET_LEVEL = 34,    /* `count`: the feature level; `scope`: the points that are left behind, by id */
    COMMAND_SET_TIME = 35,     /* `until_ms`: now; `count`: enum time_grants; the cluster itself may, too */
    COMMAND_DOUBT_TIME = 36,   /* internal: nobody knows what time it is */
    /* Logins (docs/design/identity.md#logins). */
    COMMAND_LOG_IN = 37,        /* internal, after an issuer's word: `value`, a lapse.v1.Login; `names` as of callers */
    COMMAND_RENEW_LOGIN = 38,   /* internal, likewise: `value` with the groups of today */
    COMMAND_LOG_OUT = 39,       /* `member`: all logins of theirs; or `name`: this one; `text`: why */
    COMMAND_PUT_ISSUER = 40,    /* `value`; `revision` as in APPLY_POLICY */
    COMMAND_REMOVE_ISSUER = 41, /* `name`, `text` */
    COMMAND_FREE_NAME = 42,     /* `name`: a person's, for the next who logs in with it */
    COMMAND_REGISTER_CERTIFICATE = 43, /* the caller's own, which ends at `until_ms` */
    COMMAND_ADD_ACCOUNT = 44,          /* `value`: whose it is; of one that is expected, by that person */
    COMMAND_REMOVE_ACCOUNT = 45,       /* `name`, `text` */
    COMMAND_ALLOW_FAR_NODES = 46,      /* internal, for good: leases may rest on older evidence (lease rule P4) */
    COMMAND_REPORT_DOOR = 47,          /* `value`: a lapse.v1.ProbeReport; by a prober */
    COMMAND_REPORT_STANDING = 48,      /* `value`: a lapse.v1.StandingScan; by an enforcement point */
    COMMAND_SET_LIFECYCLE = 49,        /* `value`: lapse.v1.LifecycleSettings */
    COMMAND_CONFIRM_HOLD = 50,         /* `name`, `text`; `count`: the most people that it may list, 0: any */
    COMMAND_DISMISS_HOLD = 51,         /* `name`, `text` */
    COMMAND_RECORD_USE = 52,    /* `value`: a lapse.v1.UseBatch; by `instance`, or by the cluster for the node `text` */
    COMMAND_SET_ROLE_TERM = 53, /* as SET_ROLES (`roles` 0: as they are); `name`: owner; `until_ms`; `text` */
    COMMAND_PUT_SCIM_SENDER = 54,    /* `value`; `count` 1: a new token, and the old one is good until `until_ms` */
    COMMAND_REMOVE_SCIM_SENDER = 55, /* `name`, `text` */
    COMMAND_SCIM_PUT = 56,           /* internal, after a SCIM request: `value`; `revision`: what it replaces, 0: new */
    COMMAND_SCIM_DELETE = 57,        /* internal, likewise: `name` */
    COMMAND_SCIM_MEMBERS = 58,       /* internal, likewise: `name`, `value`: ids; `count` 1: they join, 0: they leave */
    COMMAND_ENABLE = 59,             /* `name`: a leaver's, `text` */
    COMMAND_SET_CATALOG = 60,        /* `value`: a lapse.v1.Catalog; by its enforcement point */
    COMMAND_APPLY_CHANGES = 61,      /* `value`: a lapse.v1.ChangeSet; `count` 1: a dry run */
    COMMAND_PREFER_LEADER = 62,      /* `value`: a lapse.v1.LeaderPreference; empty: none */
    COMMAND_REPORT_EXPOSURES = 63,   /* `instance`; `value`: a lapse.v1.ExposureReport; by its enforcement point */
    COMMAND_RESOLVE_EXPOSURE = 64,   /* `revision`: the ID; `text`: the reason; `value`: a lapse.v1.ExposureSelector */
    COMMAND_LAST = COMMAND_RESOLVE_EXPOSURE
};

/* Roles as a bit set. A principal without a binding has none and is denied everything. */
enum role {
    ROLE_REQUESTER = 1 << 0,
    ROLE_APPROVER = 1 << 1,
    ROLE_OPERATOR = 1 << 2,
    ROLE_AUDITOR = 1 << 3,
    ROLE_ENFORCER = 1 << 4,
    ROLE_PROBER = 1 << 5
};
#define ROLE_ALL 63u

bool random_id_is_zero(const struct random_id *id);
bool random_id_equal(const struct random_id *a, const struct random_id *b);
/* Compares two `struct random_id`, for qsort and bsearch. */
int random_id_compare(const void *a, const void *b);

/* An idempotency key: SHA-256 of (principal, request_id), cut to 16 bytes; all zero: none. */
struct request_key {
    uint8_t bytes[16];
};

/* Selects grants. A grant must match all members that are set; an empty filter selects all grants. */
struct store_filter {
    struct slice subject, resource /* covered by or equal */, requester, approver, ticket, policy;
    struct grant_id parent;
    struct grant_id task_id;
    uint32_t states;         /* bit set of 1 << grant_state; 0: all */
    uint64_t policy_version; /* with `policy`; 0: any */
    struct slice binding;    /* the SPIFFE ID that it is bound to */
    struct slice label;      /* "key=value" */
    struct slice person;     /* its subject, requester or responsible person */
    struct slice responsible;
};

/* What a point reported about a barrier, or what the cluster concluded without its report. */
enum receipt_level {
    RECEIPT_ENFORCED = 1, /* it denies, and its sessions are ended */
    RECEIPT_FAILED = 2,   /* it denies, but a session may still run */
    /* Never in a command. */
    RECEIPT_LEASE_EXPIRED = 3, /* its lease expired, and the instance has ended */
    RECEIPT_LEFT = 4,          /* it deregistered, and the instance has ended */
    RECEIPT_RECEIVED = 5,      /* it denies, and ends nothing; in reports of progress: its sessions are being ended */
    RECEIPT_WAITING = 6        /* only in reports of progress: nothing is known yet */
};

/* What a point ends when access ends, of the sessions that it had let in. The numbers are those of
 * lapse.v1.TerminationMode. */
enum termination_mode {
    TERMINATION_NONE = 0,
    TERMINATION_WHILE_RUNNING = 1, /* while its process runs */
    TERMINATION_ALWAYS = 2,        /* also when its lease runs out or its process dies */
    TERMINATION_CANCEL_ONLY = 3    /* it can only ask a server to stop */
};

/* The numbers are those of lapse.v1.ToolCallOutcome. */
enum tool_call_outcome {
    TOOL_CALL_COMPLETED = 1,
    TOOL_CALL_KILLED = 2,
    TOOL_CALL_NOT_SENT = 3,
    TOOL_CALL_CANCEL_REQUESTED = 4
};

/* One receipt of COMMAND_RECEIPTS. */
struct receipt {
    uint64_t barrier; /* the id */
    struct random_id instance;
    enum receipt_level level;
    int64_t time_ms; /* cluster time at which the leader knew */
    /* Set only in answers. The reason of a matching exposure; the point's id; when WAITING, the latest time at which the
     * level will be known. */
    struct slice reason;
    struct slice point;
    uint32_t left_ms;
    bool not_ended; /* what it had let in may go on */
    /* Only in commands, with ENFORCED: more instances that have the same receipt, 16 bytes each. */
    struct slice others;
};

enum point_end {
    POINT_END_LEASE_EXPIRED = 1,
    POINT_END_LEFT = 2,
    POINT_END_FENCED = 3,
    POINT_END_LEFT_OPEN = 4 /* as LEFT, but something that it had let in goes on */
};

struct command {
    enum command_type type;
    struct request_key key;
    struct slice principal; /* the caller, from its certificate; empty for the cluster itself (ADVANCE, INIT) */
    struct grant_id
        grant;         /* the grant acted on; REQUEST: the id of the new one, chosen by the node that took the call */
    struct slice text; /* APPROVE, DENY: comment; CANCEL, COMPLETE, REVOKE: reason */
    uint32_t count;    /* USE: how many uses; ADVANCE: the most timers to act on */

    /* REQUEST: the terms asked for. The store fills what is its own (state, times, revisions, approvals, ...). */
    struct grant terms;

    /* SET_ROLES: `roles` 0 removes the binding. `member` is a principal, or a prefix ended by one asterisk. INIT: the
     * first operator. */
    struct slice member;
    uint32_t roles;
    struct slice scope; /* SET_ROLES: what an enforcer may guard, empty: all; REGISTER: what the point guards. Patterns,
                           sorted, unique, one space between each */
    /* REGISTER: `text` is the point's id. SESSION_*: the instance that reports. END_POINT. */
    struct random_id instance;
    uint32_t lease_ms;
    enum termination_mode ends;
    uint32_t grace_ms;      /* How long a revocation waits for the point after its lease has expired. */
    struct slice address;   /* where programs reach what it guards */
    struct slice locations; /* these four as in lapse.v1.Registration */
    struct random_id process;
    uint32_t max_work_ms, max_stale_ms;
    /* SESSION_*, with `grant`. SESSION_BEGIN: `text` is the description. SESSION_END: `text` is the record, and `count` an
     * enum tool_call_outcome. */
    struct random_id session;
    struct slice description, failure; /* SESSION_END: these three as in lapse.v1.SessionEnded */
    int64_t started_ms;
    struct slice advisory;      /* why callers can get past the point */
    uint64_t barrier;           /* SESSION_END: the one that has cut the call short */
    struct slice receipts;      /* RECEIPTS: encoded, read with receipts_next */
    struct store_filter filter; /* REVOKE_MATCHING; `text` is the reason */
    /* Governance: see the types. */
    struct slice name, value;
    int64_t until_ms; /* also SESSION_END: when it ended, as its point knows; 0: now */
    uint64_t revision;
    /* The revision of the list of own domains with which the names in here were canonicalised. All callers' commands
     * have it. */
    uint64_t names;
    /* INIT, `text` being its first own domain, or empty; BEGIN_EPOCH; OPEN_CLUSTER. */
    uint64_t epoch;
    struct slice cluster;      /* name and unique id of the cluster */
    struct slice recovery_key; /* INIT: its public half, 32 bytes; empty: none */
    struct slice login;        /* the caller's key, as in a lapse.v1.Login; empty: their certificate is of no login */
    /* REQUEST with terms.through: the key of the login, and the hash of the token, that the subject has shown there. */
    struct slice shown_login, shown_token;
    bool lasts; /* USE: as in lapse.v1.UseRequest */
};

/* Appends the canonical bytes of a command. RESOURCE_EXHAUSTED at the buffer's bound. */
lapse_result command_encode(const struct command *command, struct buf *out) LAPSE_MUST_USE;
/* DATA_LOSS when `bytes` is not exactly one well-formed command (an unknown field, too: a newer writer). */
lapse_result command_decode(struct slice bytes, struct command *command) LAPSE_MUST_USE;

/* Whether a command's bytes have a request key. Doesn't decode the rest. */
bool command_has_key(struct slice bytes);

/* A command's receipts are appended one by one to a buffer that becomes its slice, at most LIMIT_RECEIPTS_PER_COMMAND;
 * RESOURCE_EXHAUSTED when a receipt belongs in the next command. `receipts_next` reads them one by one, after
 * command_validate or command_decode has accepted them; it leaves `others` to receipt_next_instance. */
lapse_result receipts_add(struct buf *receipts, const struct receipt *receipt) LAPSE_MUST_USE;
bool receipts_next(struct slice *receipts, struct receipt *receipt);
/* Makes the first of the receipt's `others` its instance. False: there is none left. */
bool receipt_next_instance(struct receipt *receipt);

#endif
