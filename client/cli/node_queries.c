#include "client/cli/node_queries.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "net/endpoint_list.h"

static const struct node_query *find_answer(const struct node_queries *nodes, uint64_t node_id)
{
    for (size_t i = 0; i < nodes->n_answered; i++)
        if (nodes->answered[i]->node_id == node_id)
            return nodes->answered[i];
    return NULL;
}

void node_query_complete(struct node_query *query, const void *response, uint64_t node_id,
                         const struct lapse_error *error)
{
    struct node_queries *nodes = query->owner;
    pthread_mutex_lock(&nodes->lock);
    if (!nodes->is_closed) {
        query->error = *error;
        nodes->n_done++;
    }
    if (!nodes->is_closed && response != NULL) {
        query->node_id = node_id;
        if (find_answer(nodes, node_id) == NULL) { /* Two endpoints may belong to one node. */
            query->response = mem_calloc(1, nodes->call.response_size);
            codec_copy(nodes->call.response, response, query->response);
            nodes->answered[nodes->n_answered++] = query;
        }
    }
    pthread_cond_signal(&nodes->changed);
    pthread_mutex_unlock(&nodes->lock);
}

static lapse_result query_node(struct cli *cli, struct node_queries *nodes, const char *endpoint,
                               struct lapse_error *error)
{
    struct node_query *query = &nodes->queries[nodes->n++];
    query->owner = nodes;
    const struct lapse_client_options options = cli_node_options(cli, endpoint);
    const lapse_result result = lapse_client_new(&options, &query->client, error);
    return lapse_is_ok(result) ? nodes->call.start(query, nodes->call.args, cli->timeout_ms, error) : result;
}

/* Queries the configured endpoints, and the members that are not among them. */
static lapse_result query_all_nodes(struct cli *cli, struct node_queries *nodes, struct lapse_error *error)
{
    struct endpoint_list seeds;
    struct membership membership;
    lapse_result result = lapse_ok();
    cli_list_seeds(cli, &seeds);
    for (uint32_t i = 0; i < seeds.n && nodes->n < LINK_ENDPOINTS_MAX && lapse_is_ok(result); i++)
        result = query_node(cli, nodes, seeds.items[i], error);
    cli_load_membership(cli, &membership);
    for (uint32_t i = 0; i < membership.n_nodes && lapse_is_ok(result); i++)
        if (membership.nodes[i].endpoint[0] != '\0' && !cli_is_seed(cli, membership.nodes[i].endpoint))
            result = query_node(cli, nodes, membership.nodes[i].endpoint, error);
    return result;
}

static bool is_unreachable(const struct lapse_node_status *node)
{
    return strcmp(node->link, "unreachable") == 0;
}

/* Returns true while a call is in progress that may belong to a reachable node. The other calls are not awaited,
 * because a client would retry them until its timeout. */
static bool awaits_response(const struct node_queries *nodes)
{
    size_t n_reachable = 0, n_nodes_done = nodes->n_done;
    for (size_t i = 0; i < nodes->status.n_nodes; i++)
        n_reachable += !is_unreachable(&nodes->status.nodes[i]);
    for (const struct node_query *query = nodes->queries; query < nodes->queries + nodes->n; query++)
        n_nodes_done -= query->node_id != 0 && query->response == NULL;
    return nodes->n_done < nodes->n && n_nodes_done < n_reachable;
}

lapse_result node_queries_run(struct cli *cli, const struct node_call *call, struct node_queries **out,
                              struct lapse_error *error)
{
    struct node_queries *nodes = mem_calloc(1, sizeof *nodes);
    nodes->call = *call;
    CHECK(pthread_mutex_init(&nodes->lock, NULL) == 0 && pthread_cond_init(&nodes->changed, NULL) == 0);
    lapse_result result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &nodes->status, error);
    if (lapse_is_ok(result))
        result = query_all_nodes(cli, nodes, error);
    pthread_mutex_lock(&nodes->lock);
    while (lapse_is_ok(result) && awaits_response(nodes))
        CHECK(pthread_cond_wait(&nodes->changed, &nodes->lock) == 0);
    nodes->is_closed = true;
    pthread_mutex_unlock(&nodes->lock);
    for (size_t i = 0; i < nodes->n && nodes->n_answered == 0 && lapse_is_ok(result); i++)
        if (nodes->queries[i].error.code != LAPSE_OK) {
            *error = nodes->queries[i].error;
            result = lapse_failed(error->code);
        }
    if (lapse_is_ok(result) && nodes->n_answered == 0)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "no node has responded; check them with `lapse cluster status`");
    if (lapse_is_ok(result))
        *out = nodes;
    else
        node_queries_free(nodes);
    return result;
}

void node_queries_free(struct node_queries *nodes)
{
    if (nodes == NULL)
        return;
    for (struct node_query *query = nodes->queries; query < nodes->queries + nodes->n; query++) {
        lapse_client_free(query->client);
        if (query->response != NULL)
            codec_release(nodes->call.response, query->response);
        free(query->response);
    }
    lapse_cluster_status_free(&nodes->status);
    CHECK(pthread_cond_destroy(&nodes->changed) == 0 && pthread_mutex_destroy(&nodes->lock) == 0);
    free(nodes);
}

const char *node_queries_explain_absence(const struct node_queries *nodes, const struct lapse_node_status *node)
{
    if (find_answer(nodes, node->id) != NULL)
        return NULL;
    return is_unreachable(node) ? "it is unreachable" : "the node is not in --endpoints, or it did not respond";
}
