/* Private declarations shared by the SCIM port's server (scim_port.c), its calls to the core (scim_core_calls.c), and
 * its methods (scim_reading.c, scim_writing.c, scim_removals.c). */
#ifndef LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_INTERNAL_H
#define LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_INTERNAL_H

#include "base/sha256.h"
#include "net/http1/https_server.h"
#include "net/tls/tls_watch.h"
#include "node/identity/scim/scim_message.h"
#include "node/identity/scim_port/scim_port.h"

#define SCIM_ROOT "/scim/v2"
/* Fits "https://HOST:PORT/scim/v2". */
#define SCIM_BASE_SIZE 320
/* Responses with more group members than this are built one response at a time. A member takes 400 bytes until the
 * response is serialized, so building all such responses at once could take gigabytes. */
#define SCIM_MANY_MEMBERS 8192u

struct scim_exchange;

struct scim_port {
    const struct config *config;
    struct core *core;
    struct tls_watch watch; /* Used on the core loop. */
    struct https_server https;
    uint16_t number;
    LIST_HEAD(, scim_exchange) exchanges; /* Used on the HTTPS thread. */
    pthread_mutex_t large; /* Held while a response with more than SCIM_MANY_MEMBERS group members is built. */
    pthread_mutex_t lock;  /* Protects the following members. */
    pthread_cond_t idle;   /* Signalled when `threads` reaches 0. */
    uint32_t threads;
    bool closed;
    struct buf clients[LIMIT_SCIM_CLIENTS]; /* Encoded copies of the store's SCIM clients. Unused ones are empty. */
};

/* One request of a SCIM client. The HTTPS thread owns it, except while its own thread runs. */
struct scim_exchange {
    struct scim_port *port;
    struct MHD_Connection *connection;
    LIST_ENTRY(scim_exchange) entry;
    char client_name[LIMIT_SCIM_CLIENT_NAME + 1];
    uint8_t token[SHA256_BYTES];
    size_t body_max; /* Bytes charged to its token's quota. */
    bool oversize, begun;

    /* The request. The pointers belong to the connection, and are NULL for absent parts. */
    const char *method, *id;
    char endpoint[32], base[SCIM_BASE_SIZE];
    enum scim_type type; /* For the endpoints Users and Groups. */
    const char *filter, *start_index, *count, *attributes, *excluded, *external_id;
    struct buf body;
    int64_t until_ms; /* Boot time until which calls to the core are retried. */

    /* The response. */
    unsigned status;
    /* Number of group members read. Above SCIM_MANY_MEMBERS, the request holds the port's mutex `large`. */
    size_t members;
    struct scim_error error;
    bool keeps_access; /* The error is that a leaver keeps access, so a retry fails until an operator has acted. */
    char *text;        /* The body, or NULL. */
    char location[SCIM_BASE_SIZE + 16 + SCIM_ID_LEN], link[SCIM_BASE_SIZE + 64 + 3 * LIMIT_PRINCIPAL];
};

/* The following functions run on the request's thread. If they return false or NULL, `exchange->error` is set. */

/* scim_core_calls.c */
/* Runs `read_store` on the core loop, after a quorum has confirmed that the store is current, and only if the SCIM
 * client's token is still valid there. */
typedef void (*scim_read_store_cb)(const struct store *store, const struct scim_client *client, void *arg);
bool scim_read_store(struct scim_exchange *exchange, scim_read_store_cb read_store, void *arg);
/* scim_commit returns when the command is committed. It fails with this status if the command was based on an outdated
 * resource. */
#define SCIM_CHANGED_MEANWHILE 412
bool scim_commit(struct scim_exchange *exchange, const struct command *command);

/* scim_reading.c */
/* Reads the user or group with this id. `resource` points into `bytes`, which the caller frees. Fails with 404 if it
 * does not exist. */
bool scim_fetch(struct scim_exchange *exchange, struct slice id, struct buf *bytes, struct scim_resource *resource);
/* Appends the ids of a group's members to `ids`, sorted and without separators. */
bool scim_fetch_members(struct scim_exchange *exchange, struct slice group, struct buf *ids);
json_t *scim_get(struct scim_exchange *exchange, struct slice id);
json_t *scim_list(struct scim_exchange *exchange);
json_t *scim_receipts(struct scim_exchange *exchange);

/* scim_removals.c */
/* Fails with 503 or 400 if a user that the request has deactivated or deleted keeps access. */
bool scim_verify_leaver(struct scim_exchange *exchange, const struct scim_resource *user);
/* Removes each user whose account the mapping misses from `ids`, which lists members to remove, and then sets
 * `unmatched` to an error. Returns false only if the store cannot be read. */
bool scim_drop_unmatched(struct scim_exchange *exchange, struct buf *ids, struct scim_error *unmatched);

/* scim_writing.c: handles POST, PUT, PATCH and DELETE, and sets the status. Returns JSON null for a response without a
 * body. */
json_t *scim_write(struct scim_exchange *exchange);

#endif
