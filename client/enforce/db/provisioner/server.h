/* What a server must be able to do, whatever it is: PostgreSQL, MariaDB, or a program that does it (exec).
 *
 * On the thread of its database alone. Each function may block, for some LIMIT_PROVISIONER_STATEMENT_MS at most; a
 * connection that is lost is made again with the next call. Failures: FAILED_PRECONDITION, the server refuses;
 * UNAVAILABLE, it is not known what it did. Names from outside are quoted by the server's own library. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_SERVER_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_SERVER_H

#include "client/limits.h"
#include "client/enforce/db/provisioner/config.h"

struct server;

/* Somebody's role. The grant's side is for programs and records; it is empty when only the server knows of the role. */
struct server_access {
    char account[LIMIT_PROVISIONER_NAME + 1];
    char role[LIMIT_PROVISIONER_NAME + 1];
    char subject[LIMIT_SUBJECT + 1], action[LIMIT_ACTION + 1];
    char grant[27];
    int64_t deadline_ms; /* milliseconds since 1970; 0: not known */
    bool is_ours;        /* it is from here, or may be: an earlier process has given it, or it was tried */
    bool is_known;       /* the account has another role from here, so it is a person's */
    /* In a list, without `is_ours`: it is from here only if its grant began before. Milliseconds since 1970. */
    int64_t began_before_ms;
};

/* What goes on under the same account when an access ends. */
enum server_keeps {
    SERVER_KEEPS_NOTHING, /* it may not even log in any more, if logins are switched */
    SERVER_KEEPS_ACCOUNT, /* it has another role */
    SERVER_KEEPS_ROLE     /* another grant allows the same */
};

struct server_end {
    const struct server_access *access;
    enum server_keeps keeps;
};
#define SERVER_ENDS_MAX 64u
#define SERVER_DESCRIPTION_SIZE (2 * AGENT_PATH_SIZE)

typedef void (*server_access_cb)(void *arg, const struct server_access *access);
/* `account` NULL: it can't be known yet whose it is; `listed_as` is what the server says. `began`: comparable with the
 * moment of an end. Returns whether it has to end: it may have escaped that. */
typedef bool (*server_connection_cb)(void *arg, const char *account, const char *listed_as, int64_t began);
typedef void (*server_fault_cb)(void *arg, const char *fault);

/* Accounts and roles are made at the first server of a database; others have them from there, and are followers: `begin`
 * gives nothing there, and `end` takes nothing, but fails until the first server's word has arrived. */
struct server_kind {
    /* Doesn't connect yet. `address`: of a follower; NULL: the first server. */
    struct server *(*open)(const struct provisioner_database *database, const char *address);
    /* Whether the account may get the role. Refused when it has it by somebody else, or when it may not be a person's: the
     * end of a grant ends all that an account does. Called before the first `begin`, and before a scan terminates a role that
     * `list` omits. */
    lapse_result (*admit)(struct server *server, const struct server_access *access, struct lapse_error *error);
    /* The account has the role. It may have it already. */
    lapse_result (*begin)(struct server *server, const struct server_access *access, struct lapse_error *error);
    /* The accounts have these roles no more, then all their connections are told to end: in one message, so that a
     * provisioner that is killed meanwhile leaves no connection of which nobody knows. `moment`: when that was, by the
     * server's own count; never 0. After FAILED_PRECONDITION with several the caller tries each by itself. */
    lapse_result (*end)(struct server *server, const struct server_end *ends, uint32_t n, int64_t *moment,
                        struct lapse_error *error);
    uint32_t ends_max; /* at a time; at most SERVER_ENDS_MAX */
    /* Who is connected. */
    lapse_result (*connections)(struct server *server, server_connection_cb each, void *arg, struct lapse_error *error);
    /* Reports the ways in which access remains usable without a connection, such as a second GRANT or a view. `access` NULL:
     * the ways that concern all accounts. NOT_FOUND: the account was dropped or renamed. */
    lapse_result (*elsewhere)(struct server *server, const struct server_access *access, server_fault_cb each,
                              void *arg, struct lapse_error *error);
    /* Lists the accounts that have a role which this provisioner may have granted. */
    lapse_result (*list)(struct server *server, server_access_cb each, void *arg, struct lapse_error *error);
    /* What would keep the provisioner from doing its work there, as sentences that say what to do. */
    lapse_result (*check)(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error);
    /* The names of accounts with other rights, to which `admit` gives nothing unless the file says whose they are. NULL: it
     * never refuses for that. */
    lapse_result (*others)(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error);
    void (*close)(struct server *server); /* accepts NULL */
    /* Keeps ready what it takes to end an access while `is_needed`, and lets it go afterwards. Returns within how many
     * milliseconds it must be called again; 0: never. NULL: it takes nothing. */
    uint32_t (*stand_by)(struct server *server, bool is_needed);
    /* Reports other servers on which the provisioner cannot terminate sessions, such as a standby that is not configured.
     * NULL: there are none. */
    lapse_result (*other_servers)(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error);
    /* Describes the server at `address` and the provisioner's account there, without secrets and without connecting. Returns
     * true if the description names a different server on each host. */
    bool (*describe)(const char *address, char description[SERVER_DESCRIPTION_SIZE]);
};

extern const struct server_kind server_postgresql, server_mariadb, server_exec;
const struct server_kind *server_kind_of(const struct provisioner_database *database);
/* Returns true if both have the same account and role. */
bool server_access_is_same(const struct server_access *a, const struct server_access *b);
/* A sentence with names from the server, whose people choose them: it can be read wherever it is shown. */
void server_tell(server_fault_cb each, void *arg, const char *sentence);
/* For `other_servers`: a sentence when this isn't the server that it was. */
#define SERVER_IDENTITY_SIZE 128
void server_compare_identity(char kept[SERVER_IDENTITY_SIZE], const char *now, server_fault_cb each, void *arg);
/* The account has the role anyway, by somebody else: no grant can end it. FAILED_PRECONDITION, and what to do. */
lapse_result server_refuse_role(const struct server_access *access, struct lapse_error *error) LAPSE_MUST_USE;
/* For `begin`: it isn't known that the account is a person's. FAILED_PRECONDITION, and what to do. */
lapse_result server_refuse_account(const struct provisioner_database *database, const struct server_access *access,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
