/* The internals of kind_lapse. Only files in bench/lapse/ include this header. */
#ifndef LAPSE_BENCH_LAPSE_CLUSTER_INTERNAL_H
#define LAPSE_BENCH_LAPSE_CLUSTER_INTERNAL_H

#include "bench/lapse/cluster.h"
#include "bench/lapse/slow_disk.h"
#include "bench/relay/relay.h"

#define CLUSTER_ITEMS_CHUNK 65536u
#define CLUSTER_CHUNKS_MAX 128u
#define CLUSTER_CALL_MS 30000u
#define CLUSTER_TIMEOUT_MS 60000
#define CLUSTER_WRITERS 3u
#define CLUSTER_ULID_SIZE 27

/* The command, shown to the user, that revokes everything that a run has created in a running cluster. */
#define END_COMMAND "lapse revoke --label " CLUSTER_LABEL "=%s --reason \"the benchmark is over\""

typedef char cluster_id[CLUSTER_ULID_SIZE];

enum cluster_role { CLUSTER_REQUESTER, CLUSTER_APPROVER, CLUSTER_OPERATOR, CLUSTER_ENFORCER, CLUSTER_ROLES };

struct cluster {
    struct system system;
    char program[PROCESS_PATH_SIZE];
    char pki[PROCESS_PATH_SIZE]; /* Directory of the certificates. */
    char *const *flags;          /* The caller's flags for every node. */
    bool keep, is_ours;          /* `is_ours`: the benchmark started the cluster. */
    /* With `intercepts_syncs`, each node that starts gets a slow disk, whose delay is `sync_delay_ms`. */
    bool intercepts_syncs;
    atomic_uint sync_delay_ms;
    struct slow_disk *disks[SYSTEM_NODES_MAX];
    char host[SYSTEM_NODES_MAX][48];
    uint16_t client_port[SYSTEM_NODES_MAX], peer_port[SYSTEM_NODES_MAX], http_port[SYSTEM_NODES_MAX];
    /* The port at which the other nodes reach a node, and the relay's port for each distance above 0. */
    uint16_t member_port[SYSTEM_NODES_MAX], distant_port[SYSTEM_NODES_MAX][CLUSTER_DISTANCES];
    /* The nodes' HTTP addresses. For a running cluster, they are set only with --metrics. */
    struct socket_target http[SYSTEM_NODES_MAX];
    struct lapse_client *admin;
    struct lapse_client *endpoint_clients[SYSTEM_NODES_MAX]; /* One operator client for each endpoint. */
    /* The TLS context of each role. Roles that share an identity have the same pointer. */
    struct ssl_ctx_st *tls[CLUSTER_ROLES];
    /* The writer identities of a cluster that the benchmark started. They are used in turn, because the memory for one
     * requester's grants is limited. The first is also in `tls`. */
    struct ssl_ctx_st *writers[CLUSTER_WRITERS];
    char run[9]; /* The run's name, used in tickets and request IDs. */
    enum lapse_wait wait;
    uint32_t groups;  /* See cluster_set_groups; 0 if the items share resources. */
    uint32_t item_ms; /* Maximum duration of an item in a running cluster. */
    uint32_t n_items;
    cluster_id *ids[CLUSTER_CHUNKS_MAX];
};

static inline struct cluster *cluster_of(struct system *system)
{
    return (struct cluster *)system;
}

/* cluster_nodes.c: certificates, processes. */
lapse_result cluster_nodes_begin(struct cluster *cluster, const struct system_options *options,
                                 struct lapse_error *error) LAPSE_MUST_USE;
lapse_result cluster_node_start(struct cluster *cluster, uint32_t node, struct lapse_error *error) LAPSE_MUST_USE;
/* Uses the running cluster that the options name. */
lapse_result cluster_nodes_given(struct cluster *cluster, const struct system_options *options,
                                 struct lapse_error *error) LAPSE_MUST_USE;
lapse_result cluster_target(struct cluster *cluster, uint32_t node, enum cluster_role role,
                            struct socket_target *target, struct lapse_error *error) LAPSE_MUST_USE;

/* cluster_setup.c: waiting for the cluster, roles, policy. */
struct cluster_wait {
    int64_t until_ms;
    const char *what;
};
struct cluster_wait cluster_wait_begin(const char *what);
/* Sleeps briefly. Fails if a node has died, the timeout has expired, or a signal has arrived. */
lapse_result cluster_wait_more(struct cluster *cluster, const struct cluster_wait *wait,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result cluster_client(struct cluster *cluster, const char *user, uint32_t node, struct lapse_client **client,
                            struct lapse_error *error) LAPSE_MUST_USE;
lapse_result cluster_set_up(struct cluster *cluster, struct lapse_error *error) LAPSE_MUST_USE;

/* cluster_metrics.c */
static inline bool cluster_has_metrics(const struct cluster *cluster)
{
    return cluster->http[0].len > 0;
}
/* Reads GET /metrics of a node into `page`, NUL-terminated. Free the page even after a failure. */
lapse_result cluster_metrics_page(struct cluster *cluster, uint32_t node, struct buf *page,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Finds "NAME VALUE" on a line of its own. */
bool metric_find(const char *page, const char *name, double *value);
lapse_result cluster_metric(struct system *system, uint32_t node, const char *name, double *value,
                            struct lapse_error *error);

/* cluster_items.c */
lapse_result cluster_reserve(struct system *system, uint32_t n, struct lapse_error *error);
char *cluster_id_of(struct cluster *cluster, uint32_t item);
void cluster_items_free(struct cluster *cluster);
void cluster_ticket(const struct cluster *cluster, uint32_t item, char ticket[CLUSTER_TEXT_SIZE]);
/* Parses the item number in a ticket. Returns false if the ticket is not from this run. */
bool cluster_ticket_parse(const struct cluster *cluster, struct slice ticket, uint32_t *item);

/* cluster_writer.c, cluster_watchers.c */
lapse_result cluster_writer_open(struct system *system, struct bench_loop *loop, uint32_t node,
                                 struct system_writer **writer, struct lapse_error *error);
void cluster_writer_close(struct system_writer *writer);
void cluster_item_make(struct system_writer *writer, uint32_t item, int64_t ttl_ms, system_done done, void *arg);
void cluster_item_end(struct system_writer *writer, uint32_t item, system_done done, void *arg);
lapse_result cluster_watchers_open(struct system *system, struct bench_loop *loop, uint32_t n, uint32_t node,
                                   system_gone gone, void *args, size_t size, struct system_watcher **watchers,
                                   struct lapse_error *error);
void cluster_watchers_close(struct system_watcher *watchers);

#endif
