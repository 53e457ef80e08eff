/* What the parts of the SCIM port share: the server (scim_port.c), a request's questions to the core (scim_core_calls.c), and
 * the methods (scim_reading.c, scim_writing.c). */
#ifndef LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_INTERNAL_H
#define LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_INTERNAL_H

#include "base/sha256.h"
#include "net/http1/https_server.h"
#include "net/tls/tls_watch.h"
#include "node/identity/scim/scim_message.h"
#include "node/identity/scim_port/scim_port.h"

#define SCIM_ROOT "/scim/v2"
/* "https://HOST:PORT/scim/v2" */
#define SCIM_BASE_SIZE 320
/* A member takes 400 bytes until the answer is text: all requests at once would take gigabytes. */
#define SCIM_MANY_MEMBERS 8192u

struct scim_visit;

struct scim_port {
    const struct config *config;
    struct core *core;
    struct tls_watch watch; /* the core loop's */
    struct https_server https;
    uint16_t number;
    LIST_HEAD(, scim_visit) visits; /* the HTTPS thread's */
    pthread_mutex_t large;          /* held by the one request whose answer has many members */
    pthread_mutex_t lock;           /* guards the rest */
    pthread_cond_t idle;            /* `threads` is 0 */
    uint32_t threads;
    bool closed;
    struct buf senders[LIMIT_SCIM_CLIENTS]; /* copies of the store's, encoded; empty: none */
};

/* One request of a sender. The HTTPS thread's, but while its own thread runs. */
struct scim_visit {
    struct scim_port *port;
    struct MHD_Connection *connection;
    LIST_ENTRY(scim_visit) entry;
    char sender[LIMIT_SCIM_CLIENT_NAME + 1];
    uint8_t token[SHA256_BYTES];
    size_t body_max; /* what it takes of its token's room */
    bool oversize, begun;

    /* The request. Pointers are the connection's; NULL: it has no such thing. */
    const char *method, *id;
    char endpoint[32], base[SCIM_BASE_SIZE];
    enum scim_type type; /* of the endpoints Users and Groups */
    const char *filter, *start_index, *count, *attributes, *excluded, *external_id;
    struct buf body;
    int64_t until_ms; /* boot time: the cluster is asked again until then */

    /* The answer. */
    unsigned status;
    size_t members; /* that it has read; beyond SCIM_MANY_MEMBERS it holds the port's `large` */
    struct scim_error error;
    char *text; /* NULL: no body */
    char location[SCIM_BASE_SIZE + 16 + SCIM_ID_LEN], link[SCIM_BASE_SIZE + 64 + 3 * LIMIT_PRINCIPAL];
};

/* All below run on the request's thread. False, or NULL: `visit->error` says why. */

/* scim_core_calls.c */
/* Runs `look` on the core loop, once a quorum has confirmed that the store is current, and if the sender's token is still
 * good there. */
typedef void (*scim_look_cb)(const struct store *store, const struct scim_client *sender, void *arg);
bool scim_look(struct scim_visit *visit, scim_look_cb look, void *arg);
/* Returns when the command is committed. SCIM_CHANGED_MEANWHILE is the status when it was made from an old resource. */
#define SCIM_CHANGED_MEANWHILE 412
bool scim_commit(struct scim_visit *visit, const struct command *command);

/* scim_reading.c */
/* The request's user or group with this id; it borrows from `bytes`, which the caller frees. 404. */
bool scim_fetch(struct scim_visit *visit, struct slice id, struct buf *bytes, struct scim_resource *resource);
/* Appends the ids of a group's members to `ids`, one behind the other, sorted. */
bool scim_fetch_members(struct scim_visit *visit, struct slice group, struct buf *ids);
json_t *scim_get(struct scim_visit *visit, struct slice id);
json_t *scim_list(struct scim_visit *visit);
json_t *scim_receipts(struct scim_visit *visit);

/* scim_writing.c: POST, PUT, PATCH or DELETE. It sets the status; an answer without a body is JSON's null. */
json_t *scim_write(struct scim_visit *visit);

#endif
