#include "client/integrations/console/nodes.h"

#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/integrations/console/calls.h"
#include "client/lib/client.h"
#include "client/point/config.h"

struct node {
    STAILQ_ENTRY(node) entry;
    char *endpoints;
    struct lapse_client *client;
};

struct nodes {
    const struct console_credentials *credentials;
    pthread_mutex_t lock; /* Protects `all` against a concurrent nodes_renew. */
    STAILQ_HEAD(, node) all;
};

struct nodes *nodes_new(const struct console_credentials *credentials)
{
    struct nodes *nodes = mem_calloc(1, sizeof *nodes);
    nodes->credentials = credentials;
    STAILQ_INIT(&nodes->all);
    CHECK(pthread_mutex_init(&nodes->lock, NULL) == 0);
    return nodes;
}

void nodes_free(struct nodes *nodes)
{
    struct node *node;
    if (nodes == NULL)
        return;
    while ((node = STAILQ_FIRST(&nodes->all)) != NULL) {
        STAILQ_REMOVE_HEAD(&nodes->all, entry);
        lapse_client_free(node->client);
        free(node->endpoints);
        free(node);
    }
    CHECK(pthread_mutex_destroy(&nodes->lock) == 0);
    free(nodes);
}

void nodes_renew(struct nodes *nodes)
{
    struct node *node;
    CHECK(pthread_mutex_lock(&nodes->lock) == 0);
    STAILQ_FOREACH (node, &nodes->all, entry)
        client_renew(node->client);
    CHECK(pthread_mutex_unlock(&nodes->lock) == 0);
}

static lapse_result add_node_client(struct nodes *nodes, const char *endpoints, struct lapse_client **client,
                                    struct lapse_error *error)
{
    const struct lapse_client_options options = {.endpoints = endpoints,
                                                 .certificate = nodes->credentials->certificate,
                                                 .key = nodes->credentials->key,
                                                 .ca_file = nodes->credentials->ca_file,
                                                 .stale = true,
                                                 .fixed_endpoints = true};
    lapse_result result = lapse_client_new(&options, client, error);
    if (!lapse_is_ok(result))
        return result;
    struct node *node = mem_calloc(1, sizeof *node);
    node->endpoints = mem_strdup(endpoints);
    node->client = *client;
    lapse_client_set_call_observer(node->client, calls_on_end, NULL);
    CHECK(pthread_mutex_lock(&nodes->lock) == 0);
    STAILQ_INSERT_TAIL(&nodes->all, node, entry);
    CHECK(pthread_mutex_unlock(&nodes->lock) == 0);
    return result;
}

lapse_result nodes_client(struct nodes *nodes, const char *endpoint, struct lapse_client **client,
                          struct lapse_error *error)
{
    const char *known = nodes->credentials->endpoints;
    struct node *node;
    if (endpoint != NULL && !point_list_has(known, endpoint))
        return lapse_fail(error, LAPSE_NOT_FOUND, "%.100s is not one of the endpoints %.150s", endpoint, known);
    endpoint = endpoint == NULL ? known : endpoint;
    STAILQ_FOREACH (node, &nodes->all, entry)
        if (strcmp(node->endpoints, endpoint) == 0) {
            *client = node->client;
            return lapse_ok();
        }
    return add_node_client(nodes, endpoint, client, error);
}
