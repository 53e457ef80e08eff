/* The interface that every kind of server implements: PostgreSQL, MariaDB, or an external program (exec).
 *
 * Only the database's thread may use a server. Each function may block for a few multiples of
 * LIMIT_PROVISIONER_STATEMENT_MS. A lost connection is reopened by the next call. FAILED_PRECONDITION means that the
 * server refused, and UNAVAILABLE that the outcome is unknown. External names are quoted by the server's client
 * library. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_SERVER_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_SERVER_H

#include "client/limits.h"
#include "client/integrations/common/server_fingerprint.h"
#include "client/integrations/provisioner/config.h"

struct server;

/* What an account can have done with its roles, since the start of its oldest access whose termination is not verified.
 * It proves that another user has left an object behind. A member that is 0 is unknown, and proves nothing. */
struct server_history {
    uint32_t roles;      /* Bit i is set if the account has had role i of the configuration. */
    uint32_t account_id; /* The server's ID of the account that received the roles. */
    int64_t transaction; /* All transactions with a lower ID had finished before the account received a role. */
};
_Static_assert(LIMIT_DATABASE_ROLES < 32, "server_history.roles must have a bit for each role");

/* One account's role. The members that describe the grant are used only by external programs and in records. They are
 * empty if the role is known only from the server. */
struct server_access {
    char account[LIMIT_PROVISIONER_NAME + 1];
    char role[LIMIT_PROVISIONER_NAME + 1];
    char subject[LIMIT_SUBJECT + 1], action[LIMIT_ACTION + 1];
    char grant[27];
    /* For a role that an earlier process may have given: whether its connections may continue under another grant. */
    enum { MOVE_FORBIDDEN, MOVE_UNLESS_REVOKED, MOVE_ALLOWED } move;
    int64_t deadline_ms; /* Milliseconds since 1970, or 0 if unknown. */
    /* Lapse has given the role, or may have given it in an earlier process or in an unconfirmed attempt. */
    bool is_ours;
    bool is_known; /* The account has another role from Lapse, so it is known to belong to a person. */
    /* A listed role without `is_ours` can come from Lapse only if its grant was activated before this time, in
     * milliseconds since 1970. */
    int64_t began_before_ms;
    struct server_history history; /* Valid only during `elsewhere` and `are_gone`. */
};

/* What an account keeps when one of its accesses is terminated. */
enum server_keeps {
    SERVER_KEEPS_NOTHING, /* The account keeps nothing. Its login is disabled too, if the provisioner manages logins. */
    SERVER_KEEPS_ACCOUNT, /* The account keeps another role. */
    SERVER_KEEPS_ROLE     /* The account keeps the role, because another grant allows it. */
};

struct server_end {
    const struct server_access *access;
    enum server_keeps keeps;
};
#define SERVER_ENDS_MAX 64u
#define SERVER_POSITION_SIZE 64

/* What an address shows about its server. */
struct server_description {
    char text[2 * AGENT_PATH_SIZE]; /* The server and the provisioner's account there, without secrets. */
    bool is_local;                  /* The text may name a different server on each host. */
};

/* The server that an address leads to. */
struct server_identity {
    struct server_fingerprint fingerprint;
    bool is_primary;                               /* The server accepts writes, and replicates from no other server. */
    char standby_name[LIMIT_PROVISIONER_NAME + 1]; /* The name under which a standby streams the log, or "". */
    bool is_detached;                              /* The server is a standby that does not stream the log. */
};

typedef void (*server_access_cb)(void *arg, const struct server_access *access);
/* Called for each connection. `account` is NULL if the owner cannot be determined yet, and `listed_as` then describes
 * the connection. `began` is the connection's start, on the same scale as the `moment` that `end` returns. Returns
 * true if the connection may have escaped a termination and must be terminated now. */
typedef bool (*server_connection_cb)(void *arg, const char *account, const char *listed_as, int64_t began);
typedef void (*server_fault_cb)(void *arg, const char *fault);
/* Called for each follower that is connected to a server. `description` is for messages, such as "the replica db2".
 * `name` and `address` are the values by which a server.NAME setting can refer to the follower. Either may be "". */
typedef void (*server_follower_cb)(void *arg, const char *description, const char *name, const char *address);

/* Accounts and roles are changed on a database's primary, and replicate to the other servers, called followers. With
 * `is_primary` false, `begin` grants nothing, and `end` revokes nothing but fails while the account has the role. */
struct server_kind {
    /* Creates a server without connecting. `address` is a follower's address, or NULL for the first server. */
    struct server *(*open)(const struct provisioner_database *database, const char *address);
    /* Checks whether the account may get the role. Refuses if it already has the role from another source, or may not
     * be a person's account, because a termination closes all of an account's connections. Called before the first
     * `begin`, and before a scan terminates a role that `list` omits. */
    lapse_result (*admit)(struct server *server, const struct server_access *access, struct lapse_error *error);
    /* Sets the `account_id` and `transaction` of the history of an account that is about to receive its role. NULL if
     * the server has neither. */
    lapse_result (*start_history)(struct server *server, const char *account, struct server_history *history,
                                  struct lapse_error *error);
    /* Makes this connection the only one that can still give a role for the database. It terminates the connections on
     * which this or an earlier process has called `fence`, because a GRANT may be in transit on them. Returns
     * FAILED_PRECONDITION while one of them is still open. NULL if the server has no connections. */
    lapse_result (*fence)(struct server *server, struct lapse_error *error);
    /* Gives the account the role. It is idempotent. On the primary, it returns UNAVAILABLE if the connection was lost
     * since the last `fence`. */
    lapse_result (*begin)(struct server *server, bool is_primary, const struct server_access *access,
                          struct lapse_error *error);
    /* Revokes the roles and then terminates all connections of the accounts. Both happen in one message, so that a
     * crash of the provisioner leaves no untracked connection. It succeeds only if no earlier `begin` can take effect
     * afterwards. Sets `moment`, which is never 0: a connection that began later cannot have the roles. If a batch
     * fails with FAILED_PRECONDITION, the caller retries each access individually. */
    lapse_result (*end)(struct server *server, bool is_primary, const struct server_end *ends, uint32_t n,
                        int64_t *moment, struct lapse_error *error);
    uint32_t ends_max; /* Maximum batch size of `end`, at most SERVER_ENDS_MAX. */
    /* Lists the connections, including each one that may have a role but whose account the server does not show. */
    lapse_result (*connections)(struct server *server, server_connection_cb each, void *arg, struct lapse_error *error);
    /* Reports the ways in which access remains usable without a connection, such as a second GRANT or a view. It omits
     * an object only if the account's history proves that another user has left it, and the account cannot use it.
     * `access` NULL: the ways that concern all accounts; call that first. NOT_FOUND: the account was dropped or
     * renamed. */
    lapse_result (*elsewhere)(struct server *server, const struct server_access *access, server_fault_cb each,
                              void *arg, struct lapse_error *error);
    /* Sets `*are_gone` if `elsewhere` would succeed and report nothing for each of at most SERVER_ENDS_MAX accesses.
     * NULL if that is no faster than calling `elsewhere` for each of them. */
    lapse_result (*are_gone)(struct server *server, const struct server_access *const *accesses, uint32_t n,
                             bool *are_gone, struct lapse_error *error);
    /* Lists the accounts that have a role which this provisioner may have granted. */
    lapse_result (*list)(struct server *server, server_access_cb each, void *arg, struct lapse_error *error);
    /* Reports problems that would prevent the provisioner from working, each with its fix. */
    lapse_result (*check)(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error);
    /* Reports whether the server would refuse to give `role` to every account. It is cheap and changes nothing. NULL if
     * only `list` can show that the server works. */
    lapse_result (*probe_role)(struct server *server, const char *role, server_fault_cb each, void *arg,
                               struct lapse_error *error);
    /* Lists the accounts that have privileges from outside Lapse, which `admit` refuses unless the configuration
     * assigns them to a subject. NULL if `admit` never refuses for that reason. */
    lapse_result (*others)(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error);
    /* Reports the managed roles that own objects, whose users can keep access in ways that `elsewhere` does not find.
     * NULL if objects have no owner. */
    lapse_result (*owners)(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error);
    void (*close)(struct server *server); /* accepts NULL */
    /* Reserves the server resources that a termination needs while `is_needed` is true, and releases them afterwards.
     * Returns the milliseconds within which it must be called again, or 0 for no limit. NULL if no resources are
     * needed. */
    uint32_t (*stand_by)(struct server *server, bool is_needed);
    /* The next five functions are NULL if a database has only one server. This one reports the signs of unconfigured
     * servers that `followers` does not list, such as a pooler or a Galera cluster. */
    lapse_result (*other_servers)(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error);
    lapse_result (*followers)(struct server *server, server_follower_cb each, void *arg, struct lapse_error *error);
    lapse_result (*identify)(struct server *server, struct server_identity *identity, struct lapse_error *error);
    /* Writes a position in the primary's log that follows all committed changes of roles. */
    lapse_result (*log_position)(struct server *server, char position[SERVER_POSITION_SIZE], struct lapse_error *error);
    /* Sets `*is_replayed` if a follower has applied the primary's log up to `position`. */
    lapse_result (*has_replayed)(struct server *server, const char *position, bool *is_replayed,
                                 struct lapse_error *error);
    /* Fills a zeroed description without connecting. */
    void (*describe)(const char *address, struct server_description *description);
};

extern const struct server_kind server_postgresql, server_mariadb, server_exec;
const struct server_kind *server_kind_of(const struct provisioner_database *database);
/* Returns true if both have the same account and role. */
bool server_access_is_same(const struct server_access *a, const struct server_access *b);
/* Escapes `sentence` for display and passes it to `each`. Use it for messages with names that the server's users
 * choose. */
void server_report_fault(server_fault_cb each, void *arg, const char *sentence);
/* For `fence`: writes the name that marks the database's connection. It depends only on the resource, so that a
 * successor on another host derives the same name. It contains no characters that need quoting. */
#define SERVER_FENCE_NAME_SIZE 40
void server_fence_name(const struct provisioner_database *database, char name[SERVER_FENCE_NAME_SIZE]);
/* For `fence`: returns FAILED_PRECONDITION for an earlier connection that is still open. `id` is the server's ID. */
lapse_result server_fail_unfenced(const char *id, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns FAILED_PRECONDITION, with the fix, for an account that has the role from another source, which no revocation
 * can remove. */
lapse_result server_refuse_role(const struct server_access *access, struct lapse_error *error) LAPSE_MUST_USE;
/* For `admit`: returns FAILED_PRECONDITION, with the fix, for an account that is not known to be a person's. */
lapse_result server_refuse_account(const struct provisioner_database *database, const struct server_access *access,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
