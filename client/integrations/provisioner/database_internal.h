/* State shared by database.c, which gives roles, database_end.c, which removes them, and database_unlisted.c. Only the
 * database's thread uses it, except for the notices. No other file includes this header. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_DATABASE_INTERNAL_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_DATABASE_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>

#include "client/integrations/provisioner/database.h"
#include "client/integrations/provisioner/origin.h"
#include "client/integrations/provisioner/servers.h"

enum access_phase { OPEN, ENDING, LATE, RETAINED, REFUSED, FOREIGN, UNLISTED };

enum database_scan_phase {
    SCAN_IDLE,
    /* Waits for the server and the cluster to list the roles that other provisioner processes have left. */
    SCAN_LISTING,
    SCAN_BLOCKED, /* Waits for an operator to attest an exposure whose grants the cluster has dropped. */
    SCAN_REMOVING /* Waits until the roles that no grant allows are verified as removed. */
};

struct provisioned_access {
    TAILQ_ENTRY(provisioned_access) entry;
    struct database *database;
    struct server_access at;
    enum access_phase phase;
    struct lapse_guard_session *session; /* NULL if the access was found on the server, or was refused. */
    const char *reason;                  /* The reason for terminating the access, as a static string. */
    /* The revision of the event that caused the termination, or 0 if no event in the cluster caused it. */
    uint64_t revision;
    int64_t added_us, ending_us;
    /* The start of the account's history, from just before the role was given, and the generation of the servers at
     * that time. `start` is zero if an earlier process may have given the role. */
    struct server_history start;
    uint64_t start_generation;
    int64_t moments[SERVERS_MAX]; /* When each server ran the termination, by its own clock; 0: not yet. */
    /* The position in the primary's log that follows the REVOKE, or "" if the followers need not replay anything. */
    char position[SERVER_POSITION_SIZE];
    uint64_t generation; /* The generation of the servers to which `moments`, `position` and `cutoffs` refer. */
    /* UNLISTED: for each server, the time after which new connections cannot use the role; 0 if unknown. */
    int64_t cutoffs[SERVERS_MAX];
    /* Start times of the newest connection that was counted as a use of the grant, and of the newest connection that
     * was seen. */
    int64_t counted_began, seen_began;
    uint32_t n_connections; /* Open connections that must be terminated. */
    uint32_t n_unknown;     /* Number of those open connections that may belong to another account. */
    int64_t clean_us; /* The time since which the account has had no connection to terminate; 0 while it has one. */
    /* When a search for the remnants of a batch that included this access began, and whether it found none. */
    int64_t batch_us;
    bool is_batch_gone;
    struct lapse_error error; /* Why the termination is not complete. */
    bool is_given;            /* The role and its current deadline have been sent to the server. */
    bool is_followed;         /* The provisioner has already searched for another grant that allows the same access. */
    bool is_seen;             /* The server has listed the role in the current reconciliation. */
    char newest[27]; /* REFUSED: the newest grant at the time of the refusal. A newer grant triggers a retry. */
};
TAILQ_HEAD(accesses, provisioned_access);

/* A message about an access from the guard's thread. */
struct database_notice {
    STAILQ_ENTRY(database_notice) entry;
    struct provisioned_access *access;
    const char *reason; /* Reason for the termination, or NULL if the access continues under `grant`. */
    uint64_t revision;
    char grant[27];
    int64_t time_us;
};

struct database {
    struct database_options options;
    const struct provisioner_database *config;
    pthread_t thread;
    pthread_mutex_t lock; /* Protects the members up to `problem`. */
    pthread_cond_t changed;
    STAILQ_HEAD(, database_notice) notices;
    bool needs_round, stops, wants_scan;
    enum point_service service;
    char problem[POINT_PROBLEM_SIZE];
    _Atomic(bool) is_cleared;
    /* Used only by the database's thread. */
    struct servers servers;
    struct origin origin;
    struct accesses accesses;
    struct active_grant *grants; /* A snapshot of the active grants, for the current round. */
    size_t n_grants;
    int64_t started_us, reconcile_us, use_us, probe_us;
    uint64_t generation;  /* The generation of the servers at the last round. */
    uint32_t stand_by_ms; /* Maximum delay until the servers need the next round; 0: no limit. */
    enum database_scan_phase scan;
    bool has_scanned; /* The last scan was complete before an address moved. */
    /* A Lapse lock blocks a grant. The thread polls while this is set, because no event reports that a lock was
     * lifted. */
    bool sees_lock;
    bool has_warned;     /* The roles that own objects have been logged. */
    bool is_unavailable; /* The server has been logged as unavailable. */
    bool is_unsure;      /* The cluster or the server did not report whether Lapse gave a role. */
};

/* Begins an access if the guard allows it. */
void access_begin_if_allowed(struct database *database, const char *subject, const struct database_role *role);
/* Gives a guard session to an access that was found at the server and could not be terminated. Its exposure then
 * outlives this process, even if the server no longer lists the role. After a failure, `session` stays NULL. The
 * adoptions until the next origin_close share one query of the cluster. */
void access_adopt(struct provisioned_access *access);
/* Returns true if an access without a session should not be adopted yet. The guard would truncate a report of very many
 * sessions, and the TRUNCATED exposure of adopted sessions matches every command in the point's scope. The ABSENT
 * exposure of the earlier process is more precise. It stays open, because the scan cannot complete while such an access
 * has no session. */
bool access_is_left_to_scan(struct provisioned_access *access);
/* Returns true if work that began at `since_us` has used its time slice, and a notice from the guard or a request to
 * stop is waiting. With `to_grants`, any notification counts, such as a new grant. The next round follows at once. */
bool database_must_yield(struct database *database, int64_t since_us, bool to_grants);
/* Closes the access's guard session, and then processes the guard's pending notices. */
void access_release(struct provisioned_access *access, const struct lapse_guard_session_result *end);
void access_forget(struct provisioned_access *access);
void log_access(enum log_level level, const char *message, const struct provisioned_access *access, const char *detail);
/* Returns the access with this account and role, or NULL. */
struct provisioned_access *access_find_listed(struct database *database, const struct server_access *at);
/* Returns true if this provisioner has given the role to the account, or may have. `role` NULL: any role. */
bool database_has_role(const struct database *database, const char *account, const char *role);
/* Processes the guard's pending notices. */
void database_process_notices(struct database *database);

/* Discards the evidence for the access if a server has restarted or the primary has changed since it was collected.
 * Returns true in that case. */
bool access_discard_stale_evidence(struct provisioned_access *access);
/* Terminates all ENDING accesses, including those that arrive meanwhile. Returns when each is gone or reported as
 * failed. */
void database_terminate_pending(struct database *database);
/* Sends the terminations of all accesses in this phase to the servers, and checks the result. Returns false if some
 * remain. */
bool database_drive_terminations(struct database *database, enum access_phase phase);
/* Checks whether the RETAINED accesses are still usable, and makes the others LATE. Returns true if none was
 * RETAINED. */
bool database_poll_retained(struct database *database);
/* Lists the ways in which the access is still usable, from a check after `since_us`. Returns false if a server
 * failed. */
bool access_find_remaining(struct provisioned_access *access, int64_t since_us, char found[REMAINING_ACCESS_SIZE]);
/* Reports that the access is still usable. A session on an unmanaged server can never be verified, so the function then
 * abandons and frees the access. */
void access_report_usable(struct provisioned_access *access, const char *found);

/* Verifies or terminates the UNLISTED accesses. Returns true if there were none. */
bool database_poll_unlisted(struct database *database);

#endif
