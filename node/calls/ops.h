/* The operations that a call (call.h) can request, and the state of each. To add an operation, add its name and
 * its state here, and its row to the table in node/handlers/ops_table.c. */
#ifndef LAPSE_NODE_CALLS_OPS_H
#define LAPSE_NODE_CALLS_OPS_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "proto/command/exposure.h"
#include "raft/log/log_position.h"
#include "store/side_effects.h"
#include "store/store.h"

struct barrier_waiters;
struct core_call;

/* Each comment names the operation's member of union core_op_state, if it has one, and its response. */
enum core_op {
    CORE_WRITE,         /* `wait` -> MutationResponse */
    CORE_BULK_REVOKE,   /* `wait` -> BulkRevokeResponse */
    CORE_CHANGE,        /* `wait` -> ChangeResponse, for a governance command */
    CORE_CHANGE_BASIS,  /* `wait` -> ChangeResponse, for a command after which the cluster may revoke grants */
    CORE_SET_ROLES,     /* Like CORE_CHANGE_BASIS -> CommitResponse */
    CORE_END_SESSION,   /* `ending` -> EndSessionResponse, after termination */
    CORE_COMMIT,        /* -> CommitResponse, for a command that has no barrier */
    CORE_SEED_ROLES,    /* Like CORE_COMMIT, but runs as the cluster's first operator (`lapsed --dev`). */
    CORE_SYSTEM_WRITE,  /* Like CORE_COMMIT, but runs as the cluster itself, for the SCIM port. */
    CORE_REPORTS,       /* Writes a COMMAND_RECORD_REPORTS -> `rejected_reports` */
    CORE_FLUSH_REPORTS, /* `awaits_reports` -> no response */

    CORE_GET,          /* `get` -> GetResponse */
    CORE_LIST,         /* `list` -> ListResponse */
    CORE_CHECK,        /* `check` -> CheckResponse */
    CORE_PREVIEW,      /* `preview` -> PreviewResponse */
    CORE_OFFERS,       /* `offers_cursor` -> ListOffersResponse */
    CORE_FIND_OFFER,   /* `offer` -> FindOfferResponse */
    CORE_EXPLAIN,      /* `explain` -> ExplainResponse */
    CORE_OBJECTS,      /* `objects` -> ListPoliciesResponse, ListLocksResponse, ... */
    CORE_FIND,         /* `find` -> FindResponse */
    CORE_FIND_LEAVERS, /* `leavers` -> FindLeaversResponse */
    CORE_READ_STORE,   /* Calls `read_store`, for the SCIM port. */

    CORE_POINTS,         /* `points` -> ListPointsResponse */
    CORE_FIND_POINTS,    /* `addresses` -> FindPointsResponse */
    CORE_EXPOSURES,      /* `exposures` -> ListExposuresResponse */
    CORE_DENIALS,        /* `denials` -> ListDenialsResponse */
    CORE_SESSIONS,       /* `sessions` -> ListSessionsResponse */
    CORE_BARRIER,        /* `barrier` -> GetBarrierResponse */
    CORE_AWAITED_POINTS, /* -> the instances that open barriers wait for, as a sorted array of `struct random_id` */

    CORE_CALLER, /* -> the caller's permissions */
    /* `get`, which may be zero -> the caller's permissions, and the revision up to which it reads the audit. If the
     * caller may review the grant `get`, the response is the name of that grant's requester. */
    CORE_AUDIT_OPEN,
    CORE_WATCH_OPEN, /* `subscription` -> the caller's permissions, and the current revision */
    CORE_GUARD_OPEN, /* Like CORE_WATCH_OPEN, for an enforcement point -> the cluster's history in a Registered */
    CORE_SECOND_STREAM_OPEN, /* `subscription` -> the scope, ID and locations of an activated instance */
    CORE_SCAN,               /* `subscription` -> length-prefixed snapshot_grant messages, one WatchResponse each */
    CORE_SCAN_LOCKS,         /* `subscription` -> length-prefixed snapshot_lock messages */

    CORE_STATUS,               /* -> StatusResponse */
    CORE_ROLES,                /* -> ListRolesResponse */
    CORE_MEMBERS,              /* -> Membership */
    CORE_MEMBERS_LINEARIZABLE, /* -> Membership */
    CORE_TRANSFER,             /* `node` -> TransferLeadershipResponse */
    CORE_PREFER,               /* -> CommitResponse */
    CORE_ADD_NODE,             /* `node` -> AddNodeResponse */
    CORE_REMOVE_NODE,          /* `node` -> RemoveNodeResponse */
    CORE_UPGRADE,              /* `upgrade` -> UpgradeResponse */
    CORE_BACKUP,               /* Starts a backup -> BackupChunk */
    CORE_BACKUP_READ,          /* `backup` -> BackupChunk, without data if none is ready yet */
    CORE_BACKUP_CONFIRM,       /* `confirmed` -> ConfirmBackupResponse */

    CORE_ISSUERS,    /* `objects` -> ListIssuersResponse, for the login port */
    CORE_LOGIN,      /* `login_name` -> the valid lapse.v1.Login of that name */
    CORE_LOG_IN,     /* `login_facts`, and a command with an issuer's assertion -> the new lapse.v1.Login */
    CORE_TRY_ISSUER, /* `issuer` -> TryIssuerResponse, after this node has contacted the provider */
    CORE_OPS
};

typedef void core_step(struct core_call *call);

/* An operation that has begun owns its call until it calls core_call_respond, exactly once. If it waits for anything
 * but its write, its own file keeps the call, and completes it on a timeout and at shutdown. */
struct core_op_spec {
    /* Runs once the caller is authorized. If it is NULL, the core writes the call's command instead. */
    core_step *begin;
    /* Runs when this node has applied the command without an error. Required for core_call_write_as too. */
    void (*on_written)(struct core_call *call, const struct store_outcome *outcome);
    /* Optional. Completes the call when its write has failed with `call->error`. */
    core_step *on_write_failed;
    /* Optional. Called by core_call_abandon, on the thread of the call's owner. */
    core_step *abandon;
    uint32_t roles;     /* If it is not 0, the caller needs one of these roles for `begin`. */
    const char *denial; /* The error message for a caller without those roles. */
    /* Optional. Returns whether `begin` may run, and otherwise sets `call->error`. */
    bool (*may_begin)(struct core_call *call);
    bool quorum; /* Linearizable: a quorum must respond before `begin`. */
    bool stale; /* The caller may request a read without a quorum. Set only for reads that never decide about access. */
    bool is_internal;     /* Issued by the node itself, so no role is checked. */
    bool is_long;         /* The operation is an expensive read, which run_queue.c schedules. */
    bool is_snapshot;     /* The read does not count against an enforcer's share of the loop (run_queue.c). */
    bool ignores_refusal; /* A refusal of the call is not recorded (denials.h). */
};

/* --- State -------------------------------------------------------------------------------------------------------- */

/* Writes the response of a unary call. `barrier` is NULL if the store has no barrier for the call's command. */
typedef lapse_result (*core_wait_encoder)(struct core_call *call, const struct barrier *barrier);

/* A call's wait for the barrier of its command (barrier_wait.h), or for those of its side effects (change_wait.h). */
struct core_wait {
    uint32_t level;   /* lapse.v1.WaitLevel */
    bool is_default;  /* The request has no `wait`. */
    int64_t until_us; /* Deadline of the wait, in boot time. */

    /* Private to change_wait.c. */
    struct side_effect_search search;
    core_step *respond;
    core_step *resume; /* Continues a suspended search. */

    /* Private to bulk_spellings.c: the position of its scan, and the generation of the store that it refers to. */
    uint64_t cursor, store_generation;

    /* Set by barrier_wait.c. */
    uint64_t barrier;
    const char *verb; /* Describes the command in a message, such as "revoked". */
    core_wait_encoder encode;
    core_step *on_success;            /* If it is not NULL, it runs instead of a successful response. */
    struct barrier_waiters *waiters;  /* NULL unless the call is waiting. */
    LIST_ENTRY(core_call) in_waiters; /* In the list of `waiters`, or in that of change_wait.c. */
};

/* A call's wait for the termination of a session. */
struct core_ending {
    struct random_id session;
    int64_t until_us;     /* Deadline of the wait, in boot time. */
    bool returns_outcome; /* FAILED and NOT ENDED are returned in the response instead of as errors. */

    /* Private to session_wait.c. */
    struct random_id instance; /* The point that holds the session. */
    LIST_ENTRY(core_call) in_endings;
};

/* The point instance that opens a subscription. The core sets the members after `previous_id`. */
struct core_registration {
    struct random_id instance;
    struct slice id, locations; /* For a second stream, the core sets them from the committed registration. */
    struct slice previous_id;   /* The point's id if the instance was connected before, otherwise empty. */

    bool registered;
    bool superseded;    /* The instance is no longer registered, and another process has its id. */
    bool synchronizing; /* The instance is synchronizing, or is not registered and may register as synchronizing. */
    uint64_t activation_revision; /* The revision at which the instance was activated, or 0. */
    uint32_t feature_level;       /* The cluster's feature level. */
    const char *cluster;          /* The cluster's ID. The core owns the string. */
};

/* The filter of a subscription and the position of its snapshot. A subscription uses one call for its lifetime. */
struct core_subscription {
    struct store_filter filter;
    struct slice scope; /* Selects the grants that overlap it. Empty selects all. */
    bool is_watch;      /* The subscriber is a Grants.Watch stream. Otherwise it is the point in `registration`. */
    struct core_registration registration;
    struct store_scope_cursor *grant_cursor; /* The edge owns the cursor. */
    struct {
        enum object_kind kind;
        uint8_t *name; /* The core allocates the buffer at the first lock. */
        size_t len;    /* 0 starts at the first lock. */
    } last_lock;
    bool has_more;        /* Set by the core: another slice of the same kind follows. */
    bool lacks_memory;    /* Set by the core: the slice was not read, because the caller has exhausted its memory. */
    uint32_t slice_bytes; /* Set by the edge: the size at which the slice ends, unless the core's limit is lower. */
};

/* The state starts zeroed. A call may be resubmitted only with an operation that uses the same member. */
union core_op_state {
    struct core_wait wait;
    struct core_ending ending;
    uint64_t rejected_reports; /* As in struct store_outcome. */
    struct grant_id get;
    struct core_list {
        struct store_filter filter;
        uint32_t page_size;
        uint64_t cursor;
        uint64_t cursor_origin; /* Identifies the in-memory store for which a nonzero `cursor` is valid. */
    } list;
    struct grant_query check;
    struct core_preview {
        struct grant_query presenter; /* The client that a point has authenticated (see struct store_previewer). */
        struct slice items;           /* Pairs of resource and action. A space follows each string. */
    } preview;
    uint64_t offers_cursor;
    struct core_find_offer {
        struct offer_query query;
        struct grant_id grant; /* Used instead of `query` if that has no resource. */
    } offer;
    struct core_explain {
        struct grant_query query; /* Without a resource, the query covers all refusals of the subject. */
        int64_t at_ms;            /* The refusals nearest to this time are returned (see ExplainRequest). */
    } explain;
    struct core_denials {
        struct slice resource;
        int64_t since_ms, until_ms;
        uint64_t cursor;
        uint32_t page_size;
        bool lists_progress;
    } denials;
    struct core_objects {
        enum object_kind kind;
        struct slice prefix; /* Selects names with this prefix. */
        bool mine;           /* Selects objects that concern the caller. */
        uint32_t page_size;
        struct slice after;           /* The last name of the previous page, or empty. */
        struct slice login_addresses; /* Set by CORE_ISSUERS: the members' login ports, separated by commas. */
    } objects;
    struct core_find {
        uint32_t kind; /* enum lock_kind */
        struct slice name;
    } find;
    struct slice leavers; /* NUL-terminated names. */
    /* Runs on the core loop, must take at most a millisecond, and may set the call's error. */
    void (*read_store)(struct core_call *call, const struct store *store);
    struct core_points {
        uint32_t page_size;
        struct slice after;      /* The id of the previous page's last point, or empty. */
        uint64_t after_revision; /* The revision at which that point registered. */
    } points;
    struct core_addresses {
        struct grant_id grant;
        struct slice resource; /* A part of the grant's resource, or empty for all of it. */
    } addresses;
    struct core_exposures {
        struct exposure_selector selector;
        uint32_t page_size;
        struct slice after; /* The cursor of the previous page's last exposure, or empty. */
    } exposures;
    struct core_sessions {
        struct store_filter filter;
        struct slice point; /* Selects the sessions of this point. Empty selects all. */
        uint32_t page_size;
        struct session_cursor cursor;
        bool with_omissions;
    } sessions;
    struct core_barrier_query {
        struct grant_id grant; /* A revoked grant or a task. If it is zero, `id` selects the barrier. */
        uint64_t id;
        bool with_remaining; /* The response also lists the access that remains. */
    } barrier;
    struct core_subscription subscription;
    struct core_node {
        uint64_t id;
        struct slice address;
        bool update_address;
        bool discard_audit_records;
        /* Private to the core: the log entry that the voters must store before the change, or 0. */
        struct log_position noop;
    } node;
    struct core_upgrade {
        uint32_t level;
        bool dry_run;
        struct slice skip_points; /* Point ids, separated by spaces. */
    } upgrade;
    struct core_backup_cursor {
        uint64_t id, offset;
    } backup;
    struct core_backup_confirmation { /* The fields of a ConfirmBackupRequest. */
        int64_t time_ms;
        uint64_t audit_epoch, audit_revision;
    } confirmed;
    struct slice login_name;
    struct core_login_facts {
        uint32_t
            given; /* Length of the subject's prefix that does not come from a claim (see struct issuer_identity). */
        struct slice groups; /* The space-separated groups if they exceed the limit of a login, otherwise empty. */
        struct slice invalid_groups; /* The space-separated groups that the login omits because of their names. */
        struct slice missing_scope;  /* A scope without which the groups may be incomplete, or empty. */
        bool has_final_groups;       /* Set by the core once it has selected and checked the command's groups. */
    } login_facts;
    struct slice issuer; /* The encoded issuer. */
};

#endif
