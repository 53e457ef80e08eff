/* State shared by database.c, which gives roles, database_end.c, which removes them, and database_unlisted.c. Only the
 * database's thread uses it, except for the notices. No other file includes this header. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_DATABASE_INTERNAL_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_DATABASE_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>

#include "client/enforce/db/provisioner/database.h"
#include "client/enforce/db/provisioner/origin.h"
#include "client/enforce/db/provisioner/servers.h"

enum phase { OPEN, ENDING, LATE, RETAINED, REFUSED, FOREIGN, UNLISTED };

enum scan_phase {
    SCAN_IDLE,
    SCAN_LISTING, /* until the server and the cluster have listed what other instances left */
    SCAN_BLOCKED, /* until an operator attests the exposure whose grants the cluster has dropped */
    SCAN_REMOVING /* until the roles that no grant allows are verified as removed */
};

struct access {
    TAILQ_ENTRY(access) entry;
    struct database *database;
    struct server_access at;
    enum phase phase;
    struct lapse_guard_session *session; /* NULL: found at the server, or refused */
    const char *reason;                  /* of its end; static */
    uint64_t revision;                   /* likewise; 0: the cluster has none for it */
    int64_t added_us, ending_us;
    int64_t moments[SERVERS_MAX];      /* when each server was told of its end, by that server's clock; 0: not yet */
    int64_t cutoffs[SERVERS_MAX];      /* UNLISTED: connections that began later cannot use the role; 0: not known */
    int64_t counted_began, seen_began; /* when the newest connection began that was counted as use, and that was seen */
    uint32_t n_connections;            /* still open; they have to end */
    uint32_t n_unknown;                /* of these: perhaps somebody else's */
    int64_t clean_us;                  /* since when no connection is left; 0: there are some */
    struct lapse_error error;          /* why it is not over yet */
    bool is_given;                     /* the server has been told of it, and of its deadline */
    bool is_followed;                  /* another grant was looked for */
    bool is_seen;                      /* while reconciling */
    char newest[27];                   /* REFUSED: the newest grant at that time; a newer one is tried again */
};
TAILQ_HEAD(accesses, access);

/* What the guard's thread says of an access. */
struct notice {
    STAILQ_ENTRY(notice) entry;
    struct access *access;
    const char *reason; /* why it ends; NULL: it goes on under `grant` */
    uint64_t revision;
    char grant[27];
    int64_t time_us;
};

struct database {
    struct database_options options;
    const struct provisioner_database *config;
    pthread_t thread;
    pthread_mutex_t lock; /* guards the next five */
    pthread_cond_t changed;
    STAILQ_HEAD(, notice) notices;
    bool looks, stops, wants_scan;
    _Atomic(bool) is_cleared;
    /* The thread's own. */
    struct servers servers;
    struct origin origin;
    struct accesses accesses;
    struct active_grant *grants; /* of this round */
    size_t n_grants;
    int64_t started_us, reconcile_us, use_us;
    uint32_t stand_by_ms; /* within which the servers want the next round; 0: they don't care */
    enum scan_phase scan;
    bool sees_lock; /* which keeps a grant from counting: nobody is told when it is lifted */
    bool is_away;   /* the server, as the log has been told */
    bool is_unsure; /* the cluster or the server did not report whether a role is from here */
};

/* Begins an access if the guard allows it. */
void access_begin_if_allowed(struct database *database, const char *subject, const struct database_role *role);
/* Gives a guard session to an access that was found at the server and could not be terminated. Its exposure then
 * outlives this process, even if the server no longer lists the role. After a failure, `session` stays NULL. */
void access_adopt(struct access *access);
/* The guard hears that the access has ended. What it had said of it before is taken first. */
void access_release(struct access *access, const struct lapse_guard_session_result *end);
void access_forget(struct access *access);
void log_access(enum log_level level, const char *message, const struct access *access, const char *detail);
/* The one with this account and role; NULL: none. */
struct access *access_find_listed(struct database *database, const struct server_access *at);
/* Returns true if this provisioner has given the role to the account, or may have. `role` NULL: any role. */
bool database_has_role(const struct database *database, const char *account, const char *role);
/* What the guard has said since the last time. */
void database_take_notices(struct database *database);

/* Ends all accesses that are over, and those that come meanwhile. Returns when each is gone, or reported as late. */
void database_end_those_over(struct database *database);
/* Has the servers end all that are in this phase, and looks whether they have. False: some go on. */
bool database_drive_ends(struct database *database, enum phase phase);
/* Checks whether the RETAINED accesses are still usable, and makes the others LATE. Returns true if none was RETAINED. */
bool database_poll_retained(struct database *database);
/* Lists the ways in which the access is still usable, from a check after `since_us`. Returns false if a server failed. */
bool access_find_remaining(struct access *access, int64_t since_us, char found[ELSEWHERE_SIZE]);
/* Reports that the access is still usable. A session on an unmanaged server can never be verified, so the function then
 * abandons and frees the access. */
void access_report_usable(struct access *access, const char *found);

/* Verifies or terminates the UNLISTED accesses. Returns true if there were none. */
bool database_poll_unlisted(struct database *database);

#endif
