/* Tests lapse_watch_* against nodes that crash, lag, send invalid data or are restored (fake_node.h). A watch must
 * deliver every event exactly once and in order, or resync (G7). */
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/rpc.h"
#include "tests/unit/client/lib/fake_node.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/unit.h"
#include "tests/unit/wait.h"

#define SEEN_MAX 8192

/* Values recorded by the callbacks. */
struct seen {
    pthread_mutex_t lock;
    uint64_t epoch, revision; /* The last position that the watch reported. */
    uint64_t revisions[SEEN_MAX];
    uint32_t n_events, n_resyncs, n_grants, n_snapshots, n_progress, n_ends, n_connects, n_failures;
    enum lapse_code end;
    char failure[400]; /* Message of the last status. */
};

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *event)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    expect_eq(epoch, seen->epoch);
    expect_gt(event->revision, seen->revision);
    expect_eq(event->grant->revision, event->revision);
    seen->revision = event->revision;
    seen->revisions[seen->n_events++ % SEEN_MAX] = event->revision;
    pthread_mutex_unlock(&seen->lock);
}

static void on_resync(void *arg, const char *reason)
{
    struct seen *seen = arg;
    expect_neq(*reason, '\0');
    pthread_mutex_lock(&seen->lock);
    seen->n_resyncs++;
    seen->n_grants = 0;
    pthread_mutex_unlock(&seen->lock);
}

static void on_snapshot_grant(void *arg, const struct lapse_grant *grant)
{
    struct seen *seen = arg;
    expect_str_eq(grant->resource, "db/prod/orders");
    pthread_mutex_lock(&seen->lock);
    seen->n_grants++;
    pthread_mutex_unlock(&seen->lock);
}

static void point(struct seen *seen, uint64_t epoch, uint64_t revision, uint32_t *counter)
{
    pthread_mutex_lock(&seen->lock);
    seen->epoch = epoch;
    seen->revision = revision;
    ++*counter;
    pthread_mutex_unlock(&seen->lock);
}

static void on_snapshot_end(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    struct seen *seen = arg;
    (void)time_ms;
    point(seen, epoch, revision, &seen->n_snapshots);
}

static void on_progress(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    struct seen *seen = arg;
    (void)time_ms;
    point(seen, epoch, revision, &seen->n_progress);
}

static void on_status(void *arg, const struct lapse_watch_status *status)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    if (status->connected) {
        seen->n_connects++;
    } else {
        seen->n_failures++;
        snprintf(seen->failure, sizeof seen->failure, "%s", status->message);
    }
    pthread_mutex_unlock(&seen->lock);
}

static void on_end(void *arg, const struct lapse_error *why)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    seen->n_ends++;
    seen->end = why->code;
    pthread_mutex_unlock(&seen->lock);
}

static const struct lapse_watch_callbacks callbacks = {on_event,        on_resync,   on_snapshot_grant, NULL,
                                                       on_snapshot_end, on_progress, on_status,         on_end};

struct fixture {
    struct fake_cluster *cluster;
    struct lapse_client *client;
    struct seen seen;
    struct lapse_watch *watch;
};

static void setup_cluster(struct fixture *f, int nodes)
{
    memset(f, 0, sizeof *f);
    pthread_mutex_init(&f->seen.lock, NULL);
    f->cluster = fake_cluster_new();
    for (int i = 0; i < nodes; i++)
        fake_node_start(f->cluster, 0);
}

static void setup_client(struct fixture *f, struct lapse_client_options options)
{
    struct tls_files files = fixture_files(f->cluster->pki, "dev1");
    struct lapse_error error = {0};
    options.certificate = files.certificate;
    options.key = files.key;
    options.ca_file = files.ca_file;
    expect(lapse_is_ok(lapse_client_new(&options, &f->client, &error)), "%s", error.message);
}

static void setup(struct fixture *f, int nodes)
{
    setup_cluster(f, nodes);
    setup_client(f, (struct lapse_client_options){.endpoints = fake_endpoints(f->cluster), .backoff_max_ms = 50});
}

static void start_watch(struct fixture *f, const struct lapse_watch_options *options)
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(lapse_watch_start(f->client, options, &callbacks, &f->seen, &f->watch, &error)), "%s",
           error.message);
}

static void teardown(struct fixture *f)
{
    lapse_watch_stop(f->watch);
    lapse_client_free(f->client);
    expect_eq(f->seen.n_ends, 1, "on_end comes exactly once");
    fake_cluster_free(f->cluster);
}

static void assert_dense(const struct fixture *f, uint64_t first, uint64_t last)
{
    expect_eq(f->seen.n_events, last - first + 1);
    for (uint64_t i = 0; i < f->seen.n_events; i++)
        expect_eq(f->seen.revisions[i], first + i);
}

Test(watch, starts_at_the_current_revision_and_delivers_each_event_once)
{
    struct fixture f;
    setup(&f, 1);
    fake_cluster_publish(f.cluster, 5);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    expect_eq(f.seen.revision, 5);
    fake_cluster_publish(f.cluster, 100);
    WAIT_FOR(&f.seen, f.seen.revision == 105);
    assert_dense(&f, 6, 105);
    teardown(&f);
    expect_eq(f.seen.end, LAPSE_CANCELLED);
}

Test(watch, resumes_after_a_given_revision)
{
    struct fixture f;
    setup(&f, 1);
    fake_cluster_publish(f.cluster, 50);
    f.seen.epoch = 1;
    start_watch(&f, &(struct lapse_watch_options){.epoch = 1, .revision = 20});
    WAIT_FOR(&f.seen, f.seen.revision == 50);
    assert_dense(&f, 21, 50);
    teardown(&f);
}

Test(watch, G7_no_event_is_lost_or_duplicated_while_nodes_fail_one_after_another)
{
    struct fixture f;
    setup(&f, 3);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    for (int round = 0; round < 12; round++) {
        struct fake_node *victim = f.cluster->nodes[0];
        for (uint32_t i = 0; i < f.cluster->n_nodes; i++)
            if (fake_node_watches(f.cluster->nodes[i]) > 0)
                victim = f.cluster->nodes[i];
        uint16_t port = fake_node_port(victim);
        fake_cluster_publish(f.cluster, 20);
        fake_node_stop(victim);
        fake_cluster_publish(f.cluster, 20);
        fake_node_start(f.cluster, port);
    }
    WAIT_FOR(&f.seen, f.seen.revision == 480);
    assert_dense(&f, 1, 480);
    expect_gt(f.seen.n_connects, 1);
    teardown(&f);
}

Test(watch, skips_what_a_lagging_node_sends_again)
{
    struct fixture f;
    setup(&f, 1);
    struct fake_node *node = f.cluster->nodes[0];
    uint16_t port = fake_node_port(node);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    fake_cluster_publish(f.cluster, 10);
    WAIT_FOR(&f.seen, f.seen.revision == 10);
    fake_node_stop(node);
    fake_node_set_mode(fake_node_start(f.cluster, port), FAKE_LAGS);
    fake_cluster_publish(f.cluster, 1);
    WAIT_FOR(&f.seen, f.seen.revision == 11);
    assert_dense(&f, 1, 11);
    teardown(&f);
}

Test(watch, leaves_a_node_that_sends_events_out_of_order)
{
    struct fixture f;
    setup(&f, 1);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_DISORDERS);
    fake_cluster_publish(f.cluster, 2);
    WAIT_FOR(&f.seen, f.seen.n_failures > 0);
    /* The node swapped two events. The watch delivered the first that arrived, because its revision was still
     * increasing, and rejected the second. No event is delivered twice. */
    expect_eq(f.seen.revision, 2);
    expect_not_null(strstr(f.seen.failure, "out of order"), "%s", f.seen.failure);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_SERVES);
    fake_cluster_publish(f.cluster, 3);
    WAIT_FOR(&f.seen, f.seen.revision == 5);
    teardown(&f);
}

Test(watch, leaves_a_node_that_changes_the_epoch_without_a_resync)
{
    struct fixture f;
    setup(&f, 1);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_BRINGS_ANOTHER_EPOCH);
    fake_cluster_publish(f.cluster, 1);
    WAIT_FOR(&f.seen, f.seen.n_failures > 0);
    expect_eq(f.seen.n_events, 0);
    expect_not_null(strstr(f.seen.failure, "does not follow the previous one"), "%s", f.seen.failure);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_SERVES);
    WAIT_FOR(&f.seen, f.seen.revision == 1);
    assert_dense(&f, 1, 1);
    teardown(&f);
}

Test(watch, begins_with_a_snapshot_on_request)
{
    struct fixture f;
    setup(&f, 1);
    fake_cluster_set(f.cluster, 1, 30, 0, 25);
    start_watch(&f, &(struct lapse_watch_options){.snapshot = true});
    WAIT_FOR(&f.seen, f.seen.n_snapshots > 0);
    expect_eq(f.seen.n_grants, 25);
    expect_eq(f.seen.n_resyncs, 0);
    fake_cluster_publish(f.cluster, 5);
    WAIT_FOR(&f.seen, f.seen.revision == 35);
    assert_dense(&f, 31, 35);
    teardown(&f);
}

Test(watch, an_interrupted_snapshot_is_announced_and_restarted)
{
    struct fixture f;
    setup(&f, 1);
    fake_cluster_set(f.cluster, 1, 30, 0, 20);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_CUTS_SNAPSHOT);
    start_watch(&f, &(struct lapse_watch_options){.snapshot = true});
    WAIT_FOR(&f.seen, f.seen.n_snapshots > 0);
    expect_eq(f.seen.n_resyncs, 1, "the contents of the first snapshot must be dropped");
    expect_eq(f.seen.n_grants, 20);
    teardown(&f);
}

Test(watch, a_compacted_revision_causes_a_resync)
{
    struct fixture f;
    setup(&f, 1);
    fake_cluster_set(f.cluster, 1, 1000, 900, 7);
    f.seen.epoch = 1;
    start_watch(&f, &(struct lapse_watch_options){.epoch = 1, .revision = 5});
    WAIT_FOR(&f.seen, f.seen.n_snapshots > 0);
    expect_eq(f.seen.n_resyncs, 1);
    expect_eq(f.seen.n_grants, 7);
    expect_eq(f.seen.revision, 1000);
    teardown(&f);
}

Test(watch, a_restored_cluster_is_not_mistaken_for_the_old_one)
{
    struct fixture f;
    setup(&f, 1);
    struct fake_node *node = f.cluster->nodes[0];
    uint16_t port = fake_node_port(node);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    fake_cluster_publish(f.cluster, 10);
    WAIT_FOR(&f.seen, f.seen.revision == 10);
    fake_node_stop(node);
    fake_cluster_set(f.cluster, 2, 4, 0, 3); /* An older state in a new epoch. */
    fake_node_start(f.cluster, port);
    WAIT_FOR(&f.seen, f.seen.n_snapshots > 0);
    expect_eq(f.seen.n_resyncs, 1);
    fake_cluster_publish(f.cluster, 1);
    WAIT_FOR(&f.seen, f.seen.revision == 5);
    expect_eq(f.seen.epoch, 2);
    teardown(&f);
}

Test(watch, leaves_a_node_that_stops_sending)
{
    struct fixture f;
    setup(&f, 2);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_SILENT);
    fake_node_set_mode(f.cluster->nodes[1], FAKE_SILENT);
    start_watch(&f, &(struct lapse_watch_options){.progress_ms = 100});
    WAIT_FOR(&f.seen, f.seen.n_failures >= 2);
    expect_not_null(strstr(f.seen.failure, "no message was received for 300 ms"), "%s", f.seen.failure);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_SERVES);
    fake_node_set_mode(f.cluster->nodes[1], FAKE_SERVES);
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    teardown(&f);
}

/* The fake nodes send no progress, so each stream is established and then times out. */
Test(watch, reaches_a_slow_node_although_the_node_that_it_leaves_completes_each_handshake_first)
{
    struct fixture f;
    setup_cluster(&f, 1);
    struct fake_node *slow = fake_node_start_second(f.cluster);
    fake_node_set_mode(slow, FAKE_ACCEPTS_SLOWLY);
    setup_client(&f, (struct lapse_client_options){.endpoints = fake_endpoints(f.cluster)});
    start_watch(&f, &(struct lapse_watch_options){.progress_ms = 100});
    WAIT_FOR(&f.seen, fake_node_calls(slow) >= 2 || f.seen.n_connects >= 30);
    expect_geq(fake_node_calls(slow), 2);
    teardown(&f);
}

/* The fake nodes send no hints, and none of the watch's timeouts expires during the test. */
Test(watch, moves_to_a_responsive_node_while_a_keepalive_ping_is_overdue)
{
    struct fixture f;
    setup_cluster(&f, 1);
    fake_node_start_second(f.cluster);
    setup_client(&f, (struct lapse_client_options){.endpoints = fake_endpoints(f.cluster),
                                                   .keepalive_ms = 200,
                                                   .keepalive_timeout_ms = 600000,
                                                   .backoff_max_ms = 50});
    start_watch(&f, &(struct lapse_watch_options){.progress_ms = 60000});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    struct fake_node **nodes = f.cluster->nodes;
    size_t current = 0;
    WAIT_FOR(&f.seen, (current = fake_node_watches(nodes[0]) == 0, fake_node_standbys(nodes[1 - current]) == 1));
    fake_node_set_mode(nodes[current], FAKE_FROZEN);
    fake_cluster_publish(f.cluster, 3);
    WAIT_FOR(&f.seen, f.seen.n_events >= 3);
    assert_dense(&f, 1, 3);
    teardown(&f);
}

Test(watch, ends_when_the_caller_may_not_watch)
{
    struct fixture f;
    setup(&f, 1);
    fake_node_set_mode(f.cluster->nodes[0], FAKE_REFUSES);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    expect_eq(f.seen.end, LAPSE_PERMISSION_DENIED);
    teardown(&f);
}

Test(watch, may_be_stopped_after_its_client_was_freed)
{
    struct fixture f;
    setup(&f, 1);
    start_watch(&f, &(struct lapse_watch_options){0});
    WAIT_FOR(&f.seen, f.seen.n_progress > 0);
    lapse_client_free(f.client);
    expect_eq(f.seen.n_ends, 1);
    f.client = NULL;
    teardown(&f);
}

Test(watch, invalid_options_are_rejected)
{
    struct fixture f;
    struct lapse_watch_options bad[] = {
        {.revision = 5}, {.epoch = 1, .revision = 1, .snapshot = true}, {.progress_ms = 99}, {.progress_ms = 60001}};
    setup(&f, 1);
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        expect_eq(lapse_watch_start(f.client, &bad[i], &callbacks, &f.seen, &f.watch, NULL).code,
                  LAPSE_INVALID_ARGUMENT);
    expect_null(f.watch);
    lapse_client_free(f.client);
    fake_cluster_free(f.cluster);
}
