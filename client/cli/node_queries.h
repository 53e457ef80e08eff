/* Sends one call to all nodes concurrently, for data that each node stores only for itself.
 *
 *   cluster status --> the configured endpoints and the members --> wait until every reachable node has responded */
#ifndef LAPSE_CLIENT_CLI_NODE_QUERIES_H
#define LAPSE_CLIENT_CLI_NODE_QUERIES_H

#include <pthread.h>

#include "client/cli/cli.h"
#include "client/lib/link.h"
#include "client/rpc.h"

#define NODE_QUERIES_MAX (LINK_ENDPOINTS_MAX + LIMIT_PEERS)

struct node_query {
    struct node_queries *owner;
    struct lapse_client *client; /* Connects only to this node. */
    void *response;
    uint64_t node_id; /* 0 if there was no response. */
    struct lapse_error error;
};

struct node_call {
    /* Starts the call at `query->client`. Its callback must call node_query_complete. */
    lapse_result (*start)(struct node_query *query, const void *args, uint32_t timeout_ms, struct lapse_error *error);
    const void *args;
    const struct codec_message *response;
    size_t response_size;
};

struct node_queries {
    struct lapse_cluster_status status;
    /* One query for each node that has responded. Their clients remain open for further calls. */
    struct node_query *answered[NODE_QUERIES_MAX];
    size_t n_answered;
    /* Private. */
    struct node_call call;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct node_query queries[NODE_QUERIES_MAX];
    size_t n, n_done;
    bool is_closed; /* Later responses are ignored. */
};

/* Blocks for at most two timeouts of `cli`. On success, at least one node has responded, and the caller frees `*nodes`.
 * Otherwise returns the error of the status or of the first endpoint. */
lapse_result node_queries_run(struct cli *cli, const struct node_call *call, struct node_queries **nodes,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void node_queries_free(struct node_queries *nodes);
/* Copies the result of a call. `response` is NULL after an error. Any thread may call this function. */
void node_query_complete(struct node_query *query, const void *response, uint64_t node_id,
                         const struct lapse_error *error);
/* Returns a static clause that explains why `node` has not responded, or NULL if it has. */
const char *node_queries_explain_absence(const struct node_queries *nodes, const struct lapse_node_status *node);

#endif
