/* A subscriber that uses the client library, so that it leaves a failed node exactly when an application's watch
 * does. */
#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "bench/lapse/cluster_internal.h"

/* The interval that docs/reference/watch.md recommends to subscribers that decide access. */
#define PROGRESS_MS 1000

struct system_subscriber {
    struct cluster *cluster;
    struct lapse_client *client;
    struct lapse_watch *watch;
    system_gone gone;
    void *arg;
    atomic_uint node; /* The node to which the subscriber is connected; 0 while it is not connected. */
};

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *event)
{
    struct system_subscriber *subscriber = arg;
    uint32_t item;
    (void)epoch;
    if (event->type == LAPSE_EVENT_REVOKED &&
        cluster_ticket_parse(subscriber->cluster, slice_str(event->grant->ticket), &item))
        subscriber->gone(subscriber->arg, item);
}

static void on_status(void *arg, const struct lapse_watch_status *status)
{
    struct system_subscriber *subscriber = arg;
    atomic_store(&subscriber->node, status->connected ? cluster_node_at(subscriber->cluster, status->endpoint) : 0);
}

static void disconnect_subscriber(struct system_subscriber *subscriber)
{
    lapse_client_free(subscriber->client);
    lapse_watch_stop(subscriber->watch);
    subscriber->client = NULL;
    subscriber->watch = NULL;
    atomic_store(&subscriber->node, 0);
}

static lapse_result connect_to_any_node(struct system_subscriber *subscriber, struct lapse_error *error)
{
    static const struct lapse_watch_callbacks callbacks = {.on_event = on_event, .on_status = on_status};
    static const struct lapse_watch_options options = {.scope = {.resource = CLUSTER_RESOURCES "*"},
                                                       .progress_ms = PROGRESS_MS};
    struct cluster_wait wait = cluster_wait_begin("a subscriber to connect");
    struct cluster_user user;
    cluster_default_client(subscriber->cluster, "proxy1", &user);
    lapse_result result = lapse_client_new(&user.options, &subscriber->client, error);
    if (lapse_is_ok(result))
        result = lapse_watch_start(subscriber->client, &options, &callbacks, subscriber, &subscriber->watch, error);
    while (lapse_is_ok(result) && atomic_load(&subscriber->node) == 0)
        result = cluster_wait_more(subscriber->cluster, &wait, error);
    return result;
}

lapse_result cluster_subscriber_open(struct system *system, uint32_t node, system_gone gone, void *arg,
                                     struct system_subscriber **out, struct lapse_error *error)
{
    struct system_subscriber *subscriber = mem_calloc(1, sizeof *subscriber);
    struct cluster_placement placement = {0};
    subscriber->cluster = cluster_of(system);
    subscriber->gone = gone;
    subscriber->arg = arg;
    lapse_result result = connect_to_any_node(subscriber, error);
    while (lapse_is_ok(result) && atomic_load(&subscriber->node) != node && !placement.accepts_any_node) {
        disconnect_subscriber(subscriber);
        result = cluster_placement_retry(subscriber->cluster, &placement, "a subscriber", error);
        if (lapse_is_ok(result))
            result = connect_to_any_node(subscriber, error);
    }
    if (lapse_is_ok(result))
        *out = subscriber;
    else
        cluster_subscriber_close(subscriber);
    return result;
}

void cluster_subscriber_close(struct system_subscriber *subscriber)
{
    disconnect_subscriber(subscriber);
    free(subscriber);
}
