/* The servers of one database: the primary, on which roles are given, and its followers, which replicate them. The
 * primary is the first server until a switchover. An unresponsive follower is skipped for a while, because it would
 * delay all other work. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_SERVERS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_SERVERS_H

#include "client/integrations/common/server_locations.h"
#include "client/integrations/common/server_record.h"
#include "client/integrations/provisioner/limits.h"
#include "client/integrations/provisioner/server.h"

#define SERVERS_MAX (1 + LIMIT_PROVISIONER_SERVERS)
#define REMAINING_ACCESS_SIZE (LIMIT_RECEIPT_REASON + 1)

/* The servers that the locations of a database stand for, in the order of `servers.all`. */
struct server_record_list {
    struct server_record all[SERVERS_MAX];
};

struct servers {
    const struct provisioner_database *config;
    const struct server_kind *kind;
    struct server_record_list *records;
    struct {
        struct server *server;
        const char *address;
        const char *name;                /* The name from the server.NAME setting, or the database's for the first. */
        int64_t again_us;                /* An unresponsive follower is skipped until this time; 0 if it responds. */
        struct lapse_error last_error;   /* The server's last error. */
        struct server_identity identity; /* The last result of servers_identify. */
    } all[SERVERS_MAX];
    uint32_t n;
    uint32_t primary; /* Index of the server on which roles are given. */
    /* Counts restarts and switchovers. A termination that began under an earlier count must be repeated, because its
     * REVOKE may have been lost. */
    uint64_t generation;
    /* The next members are the results of servers_find_remaining_access. `unmanaged` keeps its last finding, because a
     * session may continue on an unmanaged server that is no longer listed. */
    char remaining[REMAINING_ACCESS_SIZE]; /* ways in which access remained usable at the last successful check */
    char unmanaged[REMAINING_ACCESS_SIZE]; /* The servers that are not in the configuration, as they were last found. */
    /* When `unmanaged` was last found, and when the last check succeeded; 0 means never. */
    int64_t unmanaged_us, checked_us;
};

/* Identifies the servers and fills `records`. Blocks for some seconds if a server is unreachable. */
void servers_choose_labels(const struct provisioner_database *config, const char *state_directory,
                           struct server_record_list *records);
/* Initializes the servers without connecting. Borrows `records`, which may be NULL for a caller that uses only
 * `kind` and `all`. */
void servers_open(struct servers *servers, const struct provisioner_database *config,
                  struct server_record_list *records);
void servers_close(struct servers *servers);
/* Adds the locations that a scan of this database covers, which are each role on the first server, and each replica. A
 * scan derives accounts and roles from grants, so each location also includes the settings for that derivation. */
void servers_add_locations(const struct provisioner_database *config, struct server_record_list *records,
                           struct server_locations *locations);
/* Returns true if an address has moved away from a server that the locations stand for, and that no address leads
 * to. */
bool servers_have_moved(const struct servers *servers);
/* Makes the locations stand for the current servers. Call it when nothing depends on a scan of the earlier ones. */
void servers_accept_move(struct servers *servers);
/* Writes the records that have changed to the state directory. */
void servers_save_records(struct servers *servers);

/* Returns the error of follower `i` while it is being skipped, or NULL. The primary is never skipped. */
const struct lapse_error *servers_last_error(const struct servers *servers, uint32_t i);
/* Records the result of a request to server `i`. Call it after each one. */
void servers_note(struct servers *servers, uint32_t i, lapse_result result, const struct lapse_error *error);

/* Returns the primary. */
struct server *servers_primary(const struct servers *servers);
/* Updates the identity of server `i`. If its address no longer leads to a server that may still run, and no other
 * address does, that server becomes unmanaged. */
lapse_result servers_identify(struct servers *servers, uint32_t i, struct lapse_error *error);
/* Selects another primary if the current one is unreachable or has become a follower, and another was promoted. */
void servers_follow_switchover(struct servers *servers);
/* Returns true if roles must be revoked on server `i`: it is the primary, or a second one after a failover. */
bool servers_is_writable(const struct servers *servers, uint32_t i);
/* Writes the position that the followers must replay, or "" if there are no followers. */
lapse_result servers_log_position(struct servers *servers, char position[SERVER_POSITION_SIZE],
                                  struct lapse_error *error);
/* Returns FAILED_PRECONDITION unless server `i` has replayed the primary's log up to `position`, which may be "". Call
 * servers_identify first. */
lapse_result servers_require_replayed(struct servers *servers, uint32_t i, const char *position,
                                      struct lapse_error *error);

/* Checks whether access can continue without a visible connection, and logs new findings. Returns UNAVAILABLE if a
 * server did not respond. */
lapse_result servers_find_remaining_access(struct servers *servers, struct lapse_error *error);
/* A server_fault_cb that appends to a string of REMAINING_ACCESS_SIZE bytes. */
void servers_append(void *text, const char *where);

#endif
