/* A question from an edge to the core, and its answer: the only messages between the two.
 *
 *   edge: fill, core_ask() --mail--> core: run, perhaps wait for a commit or a quorum --mail--> edge: answered()
 *
 * An edge owns the struct before core_ask and again from `answered` on. */
#ifndef LAPSE_NODE_CORE_CORE_CALL_H
#define LAPSE_NODE_CORE_CORE_CALL_H

#include <stdatomic.h>

#include "node/shared/mailbox.h"
#include "node/shared/paced_queue.h"
#include "raft/replica/replica.h"

enum core_op {
    CORE_WRITE,      /* `command` -> MutationResponse */
    CORE_SET_ROLES,  /* `command` of the cluster itself -> CommitResponse */
    CORE_SEED_ROLES, /* the same without a caller: in the name of the cluster's first operator (`lapsed --dev`) */
    CORE_GET,        /* `grant` -> GetResponse */
    CORE_LIST,       /* `scan` -> ListResponse */
    CORE_CHECK,      /* `check` -> CheckResponse */
    CORE_PREVIEW,    /* `preview` -> PreviewResponse */
    CORE_OFFERS,     /* `scan.cursor` -> ListOffersResponse */
    CORE_FIND_OFFER, /* `offer` -> FindOfferResponse */
    CORE_EXPLAIN,    /* `explain` -> ExplainResponse */
    CORE_CALLER,     /* -> `roles`; without a quorum, unless there are none */
    CORE_MEMBERS,    /* -> Membership; answered without a quorum */
    CORE_MEMBERS_LINEARIZABLE,
    /* Returns an array of `struct random_id`, sorted: instances that open barriers wait for. */
    CORE_AWAITED_POINTS,
    CORE_STATUS,       /* -> StatusResponse; answered without a quorum */
    CORE_ROLES,        /* -> ListRolesResponse */
    CORE_FIND,         /* `find` -> FindResponse */
    CORE_FIND_LEAVERS, /* `find.name`: names, a NUL behind each -> FindLeaversResponse */
    CORE_TRANSFER,     /* `node` -> TransferLeadershipResponse */
    CORE_PREFER,       /* `command` -> CommitResponse; likewise on the leader only */
    CORE_ADD_NODE,     /* `node` -> AddNodeResponse; likewise */
    CORE_REMOVE_NODE,  /* `node` -> RemoveNodeResponse */
    CORE_UPGRADE,      /* `upgrade`, and `command` if there is anything to raise -> UpgradeResponse; likewise */
    CORE_WATCH_OPEN,   /* -> `revision`, `epoch`, `time_ms`, and what the caller may see; linearizable */
    CORE_GUARD_OPEN,  /* the same for an enforcement point; PERMISSION_DENIED unless the caller may guard all of `scope`
                       */
    CORE_BULK_REVOKE, /* `command` -> BulkRevokeResponse */
    CORE_REVOKE_FOLLOW, /* `command` of a revocation -> its first RevokeProgress, `barrier` and `version` */
    CORE_FOLLOW, /* `barrier`, `version` -> a newer RevokeProgress when there is one, or the `last`: core_barrier.h */
    CORE_POINTS, /* `scan` -> ListPointsResponse */
    CORE_EXPOSURES,   /* `grant`, `scan` -> ListExposuresResponse */
    CORE_FIND_POINTS, /* `grant`, `scan.filter.resource` -> FindPointsResponse */
    CORE_SESSIONS,    /* `scan`; `scan.point`: only at that one -> ListSessionsResponse */
    CORE_END_SESSION, /* `command`, `ending.session` -> EndSessionResponse, when it is over */
    CORE_BARRIER,     /* `grant`, or if that is zero `barrier` -> GetBarrierResponse */
    CORE_CHANGE,      /* `command` about what governs -> ChangeResponse; may wait as a revocation does */
    CORE_OBJECTS,     /* `scan` -> ListPoliciesResponse, ListLocksResponse, ... */
    CORE_ISSUERS,     /* `scan` -> ListIssuersResponse, for the login port: who asks is nobody yet */
    CORE_LOGIN,       /* `scan.prefix` -> the lapse.v1.Login of that name, while it lives; likewise */
    CORE_LOG_IN,      /* `command` of an issuer's word -> the lapse.v1.Login that came of it; likewise */
    CORE_TRY_ISSUER,  /* `issuer` -> TryIssuerResponse, when its provider has been asked from here */
    CORE_LOOK,        /* calls `look` with the store; linearizable. For the SCIM port, whose senders have no role */
    CORE_OWN_WRITE,   /* `command`, in the cluster's own name -> `revision`; likewise */
    CORE_AUDIT_OPEN,  /* -> `revision`, `epoch`, `time_ms`; linearizable; `roles` say what may be read */
    CORE_BACKUP,      /* -> BackupChunk: a backup has begun; linearizable */
    CORE_BACKUP_READ, /* `backup` -> BackupChunk with data, or without any yet */
    CORE_BACKUP_KEPT, /* `kept_ms` -> ConfirmBackupResponse */
    CORE_SCAN,        /* `scan` -> snapshot_grant messages, one WatchResponse each, length-prefixed */
    CORE_SCAN_LOCKS,  /* `scan` -> snapshot_lock messages, each a SubscribeResponse and a WatchResponse, likewise */
    CORE_OPS
};

struct tracked;
struct core_text;

/* What is looked through, and how far the caller is. A subscription keeps it from its beginning on. */
struct core_scan {
    struct store_filter filter;
    struct slice scope; /* GUARD_OPEN; SCAN: only grants that overlap it; empty: all */
    struct slice point; /* GUARD_OPEN: its id, when `instance` was connected before; empty: it is new. SESSIONS */
    struct random_id instance; /* SESSIONS: behind this session, at the point that registered at `cursor` */
    uint64_t cursor;
    uint32_t page;
    struct slice after;    /* POINTS: begin behind this id and the revision `cursor`; empty: at the first. OBJECTS and
                              SCAN_LOCKS: behind this name */
    uint8_t *place;        /* SCAN_LOCKS: the room for `after` */
    enum object_kind kind; /* OBJECTS */
    struct slice prefix;   /* OBJECTS: only names that begin with it */
    bool mine;             /* OBJECTS: only what is about the caller */
    /* ISSUERS: the core sets it to the members' login ports, separated by commas. */
    struct slice login_addresses;
};

struct core_node {
    uint64_t id;
    struct slice address;
    bool update_address;
};

struct core_upgrade {
    uint32_t level;
    bool dry_run;
    struct slice skip_points; /* points' ids, a space between each */
};

struct core_ending {
    struct random_id session;
    struct random_id instance; /* the point that has it; the core's */
    bool returns_outcome;      /* See EndSessionRequest. */
};

struct core_find {
    uint32_t kind; /* enum lock_kind */
    struct slice name;
};

struct core_backup_place {
    uint64_t id, offset;
};

struct core_explain {
    struct grant_query query; /* without a resource: about everything that was refused to the subject */
    int64_t at_ms;            /* as in ExplainRequest */
};

struct core_preview {
    struct grant_query presenter; /* as in struct store_previewer */
    struct slice items;           /* resource and action of each, a space behind every one */
};

/* What the login port knows beside the command. */
struct core_word {
    uint32_t given; /* as in struct issuer_identity */
};

struct core_call {
    struct mail mail;
    struct core *core;
    struct mailbox *reply_to;
    void (*answered)(struct core_call *call); /* on the core loop; mails the call to reply_to */
    void *owner;                              /* the edge's */

    enum core_op op;
    const char *method;                    /* of gRPC, its path; NULL: none. Static */
    char request_id[LIMIT_REQUEST_ID + 1]; /* by which its caller and the log know it */
    int64_t asked_us;                      /* boot time */
    char principal[LIMIT_PRINCIPAL + 1];   /* in its one form (proto/grant/principal.h) */
    uint8_t login[LOGIN_KEY_BYTES];        /* the key by which they have logged in, if `by_login` */
    bool by_login;
    int64_t certificate_expires_ms; /* of the one that the call came with */
    uint64_t names;                 /* the revision of the list by which it, and all names in here, were made */
    const struct own_domains *own;  /* that list; valid until core_ask */
    int64_t timeout_ms;
    bool stale;    /* an answer from this node's own store will do, if it only reads */
    bool is_watch; /* The call belongs to a Grants.Watch stream. */

    /* The question, by `op`. */
    union {
        struct core_scan
            scan; /* LIST, POINTS, FIND_POINTS, SESSIONS, OBJECTS, SCAN, SCAN_LOCKS, WATCH_OPEN, GUARD_OPEN, AUDIT_OPEN */
        struct grant_query check; /* CHECK, EVALUATE */
        struct core_explain explain;
        struct core_preview preview;
        struct offer_question offer;
        struct core_node node; /* TRANSFER, ADD_NODE, REMOVE_NODE */
        struct core_find find;
        struct core_upgrade upgrade;
        struct core_ending ending;       /* TERMINATE_SESSION */
        struct core_backup_place backup; /* BACKUP_READ */
        int64_t kept_ms;                 /* BACKUP_KEPT: the cluster's time in it */
        struct core_word word;           /* LOG_IN */
        struct slice issuer;             /* TRY_ISSUER: encoded */
        /* LOOK: runs on the core loop, for a millisecond at most, and may set `error`. */
        void (*look)(struct core_call *call, const struct store *store);
    };
    struct slice groups; /* LOG_IN: more than a login has room for, with a space between each; else empty */
    struct buf command;  /* encoded; the request key is always set */
    struct grant_id grant;
    uint64_t barrier;        /* the answer of a revocation; the question of FOLLOW and BARRIER */
    uint64_t version;        /* CORE_FOLLOW: of the progress that was seen last; 0: none */
    uint32_t wait;           /* lapse.v1.WaitLevel; revocations only */
    int64_t wait_until_us;   /* boot time at which the wait is over; TERMINATE_SESSION, too */
    bool open_ended;         /* its caller has set no deadline */
    uint8_t *place;          /* SCAN_LOCKS: the room for `after` */
    struct core_text *texts; /* the caller's, owned: the filter, the query and others point into them */

    /* The answer: `error.code` LAPSE_OK, or why not. */
    struct lapse_error error;
    uint64_t written;    /* the revision that it wrote, whatever became of it afterwards; 0: it has changed nothing */
    struct buf response; /* GUARD_OPEN: lapse.v1.Registered, with what the cluster's history is judged by */
    uint64_t epoch, revision;
    int64_t time_ms;
    int64_t roles_until_us; /* clock_boot_us() at which the first of the caller's role grants ends; 0: there is none */
    uint32_t roles;         /* of the caller; an enforcer's with the resources that it may guard: */
    bool guards_all;
    struct buf guards; /* patterns, one space between each; empty unless its role is limited to them */
    bool superseded;   /* GUARD_OPEN: `instance` is over, and another process has its id */
    bool registered;   /* GUARD_OPEN: `instance` is */
    bool more;         /* SCAN, SCAN_LOCKS: `cursor` or `after` was advanced and there is more */
    bool last; /* FOLLOW: `response` is the last message, and `error` the status behind it, which may not be OK */

    /* The core's. */
    struct replica_write write;
    int64_t write_begun_us;
    struct replica_read read;
    struct paced_entry queued;
    bool repeated;           /* the outcome of an earlier call */
    struct tracked *tracked; /* the barrier that it waits for; NULL: it doesn't */
    struct core_call *next_wait, *prev_wait;
    int64_t not_before_us; /* FOLLOW: no answer before */
    _Atomic(bool) abandoned;
};

/* Room of the call's own, as long as it lives. A watch is a call that lives for weeks: it keeps no more than it has
 * to. */
uint8_t *core_call_room(struct core_call *call, size_t len);
/* Copies a text into such room; an empty slice when it is empty. */
struct slice core_call_keep(struct core_call *call, const char *text, size_t len);

/* Any thread, for a call that was asked and is not answered yet: nobody waits for it any more. If it waits for a
 * barrier it is answered at once (CANCELLED); any other goes on. */
void core_call_abandon(struct core_call *call);

/* As a command and the store want it: empty for a certificate that is of no login. */
static inline struct slice core_call_login(const struct core_call *call)
{
    return call->by_login ? slice_of(call->login, sizeof call->login) : (struct slice){0};
}

struct core_call *core_call_new(enum core_op op, const char *principal, int64_t timeout_ms);
void core_call_free(struct core_call *call);

/* Who sees what, for answers, snapshots and events alike: operators, auditors, approvers and enforcers without a scope
 * everything, others what they are subject, requester or responsible person of, and what overlaps their scope. By what an answer says about
 * its caller. */
bool core_call_sees_all(const struct core_call *call);
bool core_call_may_see(const struct core_call *call, const struct grant *grant);
/* Returns whether a watch receives a lock. `resource` is the target of a resource lock, and empty for a lock on a subject
 * or a login. Those concern every scope, because they also deny the requester or presenter of another subject's grant.
 * Only callers that may check the access of other principals receive locks. */
bool core_call_watches_lock(const struct core_call *call, struct slice resource);

#endif
