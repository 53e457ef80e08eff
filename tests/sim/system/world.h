/* The whole-system simulation: the product's nodes, clients and guards on the runtime of runtime/, and a model of the
 * resources that they protect. docs/internals/testing.md describes what is real and what is modelled.
 *
 *   workload.c ---requests grants---> +-----------+ <---revokes, locks--- commands.c
 *                                     | cluster.c |                           | result
 *   points.c: guards <----------------+-----------+---events--> history.c     v
 *      | admit, terminate                   ^                       '----> oracle.c, exposures.c
 *      v                                faults.c                              |
 *   struct access: who is really connected <-------------inspects-------------'
 *
 * This header defines the model that these files share. Objects are never freed. Times are true time in microseconds
 * (runtime/scheduler.h), except for names that end in _ms, which are cluster time or durations. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_WORLD_H
#define LAPSE_TESTS_SIM_SYSTEM_WORLD_H

#include "base/check.h"
#include "client/lib/include/lapse_guard.h"
#include "client/rpc.h"
#include "proto/grant/grant.h"
#include "tests/sim/system/features.h"
#include "tests/sim/system/runtime/network.h"

#define NODES_MAX 5u
#define POINTS_MAX 6u
#define PEOPLE 4u
#define LOCATIONS 2u
#define GRANTS_MAX 4096u
#define ACCESSES_MAX 8192u
#define SESSIONS_MAX 16384u
#define FAULTS_MAX 1024u
#define NAME_SIZE 64

/* The only action of all grants. */
#define ACTION "use"
/* A session's description is this prefix, the number of its access, a full stop, and its own number. */
#define ACCESS_PREFIX "access-"

/* --- People and grants -------------------------------------------------------------------------------------------- */

struct known_login {
    uint8_t key[32];
};

struct person {
    char name[NAME_SIZE];        /* A principal, such as "user:dev1". */
    char second_name[NAME_SIZE]; /* The name of another certificate of this person; empty if there is none. */
    struct known_login *login;   /* The latest login; NULL before the first and after a logout. */
    /* Whether the identity provider reports the person as a group member at the next login or renewal. */
    bool is_in_group;
    bool is_reserved; /* A command is changing this person's status; other such commands must wait. */
};

/* A grant according to the committed history. */
struct known_grant {
    uint32_t number; /* Its index in world.grants. */
    struct grant_id id;
    char id_text[GRANT_ID_TEXT_SIZE];
    char subject[NAME_SIZE], requester[NAME_SIZE], policy[NAME_SIZE], ticket[NAME_SIZE];
    char resource[NAME_SIZE]; /* A path that the grant allows. Unrelated grants allow it only if they share it. */
    struct person *person;    /* The person that the subject names; NULL for the helper that receives derived grants. */
    struct known_grant *parent;   /* NULL unless it is derived. */
    struct known_grant *original; /* The first grant of its chain of extensions, possibly itself. */
    struct known_grant *task;     /* The first grant of its task; NULL outside of a task. */
    bool is_task_root;            /* Revoking this grant revokes its whole task. */
    bool is_extended;
    uint8_t token_sha256[32];
    bool has_token;                        /* Its requester has tried to attach a bearer token. */
    const struct known_login *token_login; /* The login with which the token expires, or NULL. */
    enum grant_state state;
    int64_t activated_ms, deadline_ms, ended_ms;
    uint32_t max_uses, uses_permitted;
    uint32_t n_children;
    int64_t deadline_us; /* The latest true time to which `deadline_ms` can correspond. */
    uint64_t requested_revision, ended_revision;
    uint64_t barrier;               /* ID of the barrier that was opened when the grant ended; 0 if there is none. */
    int64_t requested_us, ended_us; /* `ended_us` is FOREVER while it is live. */
    int64_t commit_delay_us;        /* Its retention counts from its end's entry, this long before `ended_us`. */
    bool was_checked;               /* A POINT_CHECKER, which cannot terminate sessions, has permitted the grant. */
    bool is_reserved; /* A command is in progress for this grant, so no other command may lock its resource. */
    bool is_spared;   /* Operators do not target its series of extensions, so that a revocation hides no missed lock. */
    bool is_from_old_epoch;               /* The cluster was restored after this grant was requested. */
    const struct command_run *revoked_by; /* The first successful command that covers it permanently. */
};

/* --- Enforcement points and resources ----------------------------------------------------------------------------- */

enum point_kind {
    POINT_RELAY, /* Only forwards data, so no work continues while its process is dead or frozen. */
    POINT_PROXY, /* Connections die with its process, but a statement at the server runs until it is cancelled. */
    POINT_AGENT, /* Connections belong to another program and outlive the agent. The agent's next process finds them. */
    /* A custom guard that creates a role for each active grant. Roles outlive its process and never expire. */
    POINT_CUSTOM,
    POINT_GATEWAY, /* Forwards tool calls to a server, which it can only ask to stop. */
    POINT_CHECKER, /* Only answers access checks, and cannot terminate sessions. */
    POINT_KINDS
};

/* An enforcement point across all its processes, with the state that survives a restart. */
struct enforcement_point {
    char name[16];
    char id[NAME_SIZE]; /* ID of the latest instance: `name`, possibly with a suffix. */
    enum point_kind kind;
    struct host *host;
    struct host *spare_host; /* Where a replacement starts; NULL until one is needed. */
    uint32_t lease_ms, terminate_timeout_ms;
    uint32_t max_work_ms;      /* Maximum duration of a statement or tool call; 0 for no limit. */
    uint32_t max_stale_ms;     /* How long it keeps sessions after its lease has expired. */
    struct instance *instance; /* The latest process, which may be dead. */
    struct lapse_guard_history history;
    struct buf audit_head;
    struct buf table;                  /* The lapse.handover.v1.Table of the last handover. */
    uint64_t revision_before_rollback; /* The revision in `history` when the cluster was rolled back. */
    bool is_locked;
    bool is_being_replaced;
    bool has_had_burst;
};

/* One process of an enforcement point. */
struct instance {
    struct enforcement_point *point;
    struct process *process;
    struct lapse_guard *guard; /* NULL before it is open, and from the start of lapse_guard_close. */
    const char *area;          /* Its scope includes all resources below this path. */
    /* Bit set of the locations (servers) at which this instance opens accesses and scans for them. */
    uint32_t locations;
    uint8_t process_id[16];       /* The ID by which the cluster recognizes the process. */
    struct instance *predecessor; /* The instance whose sessions it has inherited, or NULL. */
    bool is_restarting;           /* It passes its sessions on when it stops. */
    bool has_exited_cleanly;
    bool is_stopping;
    struct lapse_guard_session *bystander; /* The bystander's session, or NULL. */
    int64_t started_us;
    int64_t ended_us;          /* FOREVER while it runs. */
    int64_t quorum_seen_us;    /* Latest quorum_seen_us of a node from which it could receive a renewal. */
    int64_t quorum_reached_us; /* Latest quorum_seen_us of a node that its pings could reach. */
    int64_t lease_seen_us;     /* Last time at which it was seen to hold a lease. */
    /* Number of threads that are in a call to the guard. The guard must not be closed meanwhile. */
    uint32_t guard_calls;
    struct thread_queue changed;
};

/* A connection, a database role or a tool call that really exists at a resource. The oracle uses only these objects to
 * determine whether access has ended. */
struct access {
    uint32_t number; /* Its index in world.accesses. */
    struct enforcement_point *point;
    uint32_t location;
    struct known_session *session;   /* Its latest session; NULL if it was never admitted. */
    struct known_grant *grant;       /* The grant under which it runs; changes when the session moves. */
    const struct known_login *login; /* The login that was presented or that the token belongs to, or NULL. */
    const struct known_grant *token; /* The grant whose bearer token was presented instead of a name, or NULL. */
    bool has_own_key;                /* It presents a key that no login and no other access has. */
    /* The access has a running statement, which the server continues without further traffic through the proxy. */
    bool has_statement;
    int64_t opened_us;
    int64_t closed_us;      /* Time at which the access closes by itself, or at which it was terminated. */
    int64_t stuck_until_us; /* The access cannot be terminated before this time. */
    struct thread_queue changed;
};

/* A guard's session for an access. Each later instance that adopts the access creates a session of its own. */
struct known_session {
    char description[NAME_SIZE];
    struct access *access;
    struct instance *instance;
    struct known_grant *grant;      /* Differs from the access's grant if two instances have moved their sessions. */
    struct known_session *previous; /* The same access's earlier session, or NULL. */
    struct lapse_guard_session *handle; /* NULL after the instance has released it. */
    bool must_end;                      /* The guard has requested its termination, or the instance is stopping. */
    bool is_abandoned;                  /* The instance has released it without verifying its termination. */
    bool is_terminated;                 /* The guard has requested its termination. */
    bool is_deferred;                   /* The guard records it only after RECORD_AFTER_MS, or if it is terminated. */
    bool is_from_old_epoch;             /* It has started before a restore. */
    int64_t started_us, released_us;    /* `released_us` is valid once `handle` is NULL. */
    int64_t overdue_us;                 /* Since when it has been seen to outlive its deadline, or 0. */
    uint64_t start_revision;            /* The revision of its first start in the audit log; 0 if there is none. */
    bool has_end_record;                /* Whether the audit log has the session's end. */
};

/* --- Commands that end access ------------------------------------------------------------------------------------- */

enum coverage {
    COVERS_GRANT,     /* A grant with its extensions and descendants, and its task if it is the task's root. */
    COVERS_ONE_GRANT, /* A grant with its descendants. Another policy may still allow its extensions. */
    COVERS_SUBJECT,   /* The existing grants of one subject name. */
    COVERS_TICKET,    /* The existing grants of one ticket, with their descendants. */
    COVERS_PERSON,    /* All access of a person, under all of the person's names. */
    /* Like COVERS_PERSON, plus all grants that derive from the person's grants or belong to the person's tasks. */
    COVERS_PERSON_GRANTS,
    /* The grants that were revoked before the command, with their descendants. It ignores check-only points. */
    COVERS_REVOKED,
    COVERS_RESOURCE,
    COVERS_LOGIN,
    COVERS_ACCESS
};

/* One execution of a command. */
struct command_run {
    enum feature kind;
    enum coverage coverage;
    struct known_grant *grant;   /* The command's target is this grant, or its subject, person or resource. */
    const struct access *access; /* The target of a command that ends one session or one login. */
    const char *requester;       /* The requester that a verification selects, or NULL for all requesters. */
    int64_t began_us;
    uint64_t barrier; /* The barrier of a failed command; 0 if it has none. */
    bool is_in_force; /* It succeeded, and its lock (if any) has not been lifted. */
    /* A revision at which the lock of a failed command was still in force, or 0. From then on, the lock may have been
     * lifted, and the command covers only the sessions that began before it. */
    uint64_t locked_revision;
    SLIST_ENTRY(command_run) entry;
};

/* --- Faults ------------------------------------------------------------------------------------------------------- */

struct fault {
    enum feature kind;
    struct enforcement_point *point; /* NULL for a fault of the cluster. */
    int64_t began_us, ended_us;      /* `ended_us` is FOREVER while it lasts. */
};

extern struct world {
    struct person people[PEOPLE];
    struct enforcement_point points[POINTS_MAX];
    uint32_t n_points;
    struct known_grant *grants[GRANTS_MAX];
    uint32_t n_grants;
    struct access *accesses[ACCESSES_MAX];
    uint32_t n_accesses;
    struct known_session *sessions[SESSIONS_MAX];
    uint32_t n_sessions;
    struct fault faults[FAULTS_MAX];
    uint32_t n_faults;
    uint32_t n_operators;    /* Number of threads that are in commands_run. */
    int64_t active_until_us; /* Users, operators and faults begin nothing new after this time. */
} world;

/* Calls a function of liblapse that takes arguments, a timeout, a result and an error, and aborts unless it succeeds.
 * It is for steps that run while no fault is active. */
#define MUST_SUCCEED(function, client, args, result)                                                                   \
    do {                                                                                                               \
        struct lapse_error error_;                                                                                     \
        if (!lapse_is_ok(function(client, args, 60000, result, &error_)))                                              \
            oracle_abort(#function, &error_);                                                                          \
    } while (0)

#endif
