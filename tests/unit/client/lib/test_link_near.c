/* Tests which node a client selects and when it switches (client/lib/link_near.c). This file replaces the round-trip
 * measurement. tests/fault/test_distances.py uses the kernel's. */
#include "client/lib/api.h"
#include "tests/sim/system/runtime/network.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/unit/client/lib/fake_node.h"
#include "tests/unit/client/lib/guard_fixture.h"

#define NEAR_US 200
#define FAR_US 80000
/* Long enough for these clients to search for a nearer node several times, and to test one such node before they
 * switch. */
#define SURVEYS_US 2000000
/* With this connect timeout, no parallel handshake starts during a test, because its delay is a hundredth of it. */
#define ONE_HANDSHAKE_MS 600000

static _Atomic int64_t trips_us[65536]; /* Indexed by port. */

WRAP(int64_t, round_trip_us, (int fd))
{
    return __real_round_trip_us(fd) != 0 ? trips_us[network_remote_port(fd)] : 0;
}

struct site {
    struct fake_cluster *cluster;
    struct fake_node *nodes[3];
    uint16_t ports[3];
    char endpoints[100];
};

static struct site site_new(int64_t first_us, int64_t second_us, int64_t third_us)
{
    struct site site = {.cluster = fake_cluster_new()};
    for (int i = 0; i < 3; i++) {
        site.nodes[i] = fake_node_start(site.cluster, 0);
        site.ports[i] = fake_node_port(site.nodes[i]);
        trips_us[site.ports[i]] = i == 0 ? first_us : i == 1 ? second_us : third_us;
    }
    (void)snprintf(site.endpoints, sizeof site.endpoints, "%s", fake_endpoints(site.cluster));
    return site;
}

static void call_revoke(struct lapse_client *client)
{
    const struct lapse_end_args args = {
        .request_id = "one", .grant_id = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z", .reason = "left"};
    struct lapse_mutation done;
    struct lapse_error error;
    expect(lapse_is_ok(lapse_revoke(client, &args, 60000, &done, &error)), "%s", error.message);
    lapse_mutation_free(&done);
}

static struct lapse_client *connect_with_timeout(const struct site *site, uint32_t connect_timeout_ms)
{
    struct tls_files files = fixture_files(site->cluster->pki, "dev1");
    const struct lapse_client_options options = {.endpoints = site->endpoints,
                                                 .certificate = files.certificate,
                                                 .key = files.key,
                                                 .ca_file = files.ca_file,
                                                 .connect_timeout_ms = connect_timeout_ms,
                                                 /* Long timeouts keep the connections to frozen nodes open. */
                                                 .keepalive_ms = 60000,
                                                 .backoff_min_ms = 5,
                                                 .backoff_max_ms = 10};
    struct lapse_client *client;
    expect(lapse_is_ok(lapse_client_new(&options, &client, NULL)));
    call_revoke(client);
    return client;
}

static struct lapse_client *client_of(const struct site *site)
{
    return connect_with_timeout(site, 60000);
}

static uint32_t sum(const struct site *site, uint32_t (*count)(struct fake_node *node))
{
    return count(site->nodes[0]) + count(site->nodes[1]) + count(site->nodes[2]);
}

Test(link_near, on_one_site_clients_spread_and_connect_once_also_when_a_node_dies)
{
    struct site site = site_new(NEAR_US, 10 * NEAR_US, 20 * NEAR_US);
    struct lapse_client *clients[60];
    uint32_t had[3];
    for (size_t i = 0; i < ARRAY_LEN(clients); i++)
        clients[i] = connect_with_timeout(&site, ONE_HANDSHAKE_MS);
    for (int i = 0; i < 3; i++)
        expect_geq(had[i] = fake_node_handshakes(site.nodes[i]), 4);
    expect_eq(sum(&site, fake_node_connections), ARRAY_LEN(clients));
    int most = had[0] >= 20 ? 0 : had[1] >= 20 ? 1 : 2;
    fake_node_stop(site.nodes[most]);
    for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
        call_revoke(clients[i]);
        lapse_client_free(clients[i]);
    }
    for (int i = 0; i < 3; i++)
        expect(i == most || fake_node_handshakes(site.nodes[i]) > had[i]);
    fake_cluster_free(site.cluster);
}

Test(link_near, a_client_that_is_about_equally_far_from_all_measures_once_and_stays)
{
    struct site site = site_new(FAR_US, FAR_US + FAR_US / 10, FAR_US + FAR_US / 5);
    struct lapse_client *client = connect_with_timeout(&site, ONE_HANDSHAKE_MS);
    usleep(SURVEYS_US);
    WAIT_UNTIL(sum(&site, fake_node_connections) >= 3);
    expect_eq(sum(&site, fake_node_connections), 3);
    expect_eq(sum(&site, fake_node_handshakes), 1);
    lapse_client_free(client);
    fake_cluster_free(site.cluster);
}

static void *thaw_later(void *arg)
{
    struct site *site = arg;
    usleep(3500000); /* Longer than a slow handshake of these clients without any round trips. */
    for (int i = 0; i < 3; i++)
        fake_node_set_mode(site->nodes[i], FAKE_SERVES);
    return NULL;
}

/* Makes a call while all nodes delay their handshakes. Returns the result of `count` for all nodes. */
static uint32_t count_after_slow_handshakes(int64_t trip_us, uint32_t (*count)(struct fake_node *node))
{
    struct site site = site_new(trip_us, trip_us, trip_us);
    pthread_t thread;
    for (int i = 0; i < 3; i++)
        fake_node_set_mode(site.nodes[i], FAKE_FROZEN);
    fake_cluster_publish(site.cluster, 1);
    expect_eq(pthread_create(&thread, NULL, thaw_later, &site), 0);
    struct lapse_client *client = client_of(&site);
    expect_eq(pthread_join(thread, NULL), 0);
    usleep(200000);
    const uint32_t n = sum(&site, count);
    lapse_client_free(client);
    fake_cluster_free(site.cluster);
    return n;
}

Test(link_near, a_handshake_that_is_slow_because_of_the_distance_causes_no_second_one)
{
    expect_eq(count_after_slow_handshakes(10000000, fake_node_handshakes), 1);
}

Test(link_near, a_handshake_at_overloaded_nodes_causes_only_one_more)
{
    expect_leq(count_after_slow_handshakes(NEAR_US, fake_node_connections), 2);
}

Test(link_near, an_idle_client_that_has_lost_its_connection_tries_the_near_node_again)
{
    struct site site = site_new(NEAR_US, FAR_US, FAR_US);
    struct lapse_client *client = client_of(&site);
    for (; fake_node_calls(site.nodes[0]) == 0; usleep(20000))
        call_revoke(client);
    fake_node_stop(site.nodes[0]);
    site.nodes[0] = fake_node_start(site.cluster, site.ports[0]);
    usleep(SURVEYS_US);
    call_revoke(client);
    lapse_client_free(client); /* The client is freed before it next searches for a nearer node. */
    WAIT_UNTIL(fake_node_connections(site.nodes[0]) > 0);
    fake_cluster_free(site.cluster);
}

/* Returns an idle client of the near node 0 that has a standby connection to the far node 1. */
static struct lapse_client *open_with_standby(struct site *site)
{
    struct lapse_watch *watch;
    site->cluster = fake_cluster_new();
    site->nodes[0] = fake_node_start(site->cluster, 0);
    site->nodes[1] = fake_node_start_second(site->cluster);
    trips_us[fake_node_port(site->nodes[0])] = NEAR_US;
    trips_us[fake_node_port(site->nodes[1])] = FAR_US;
    (void)snprintf(site->endpoints, sizeof site->endpoints, "%s", fake_endpoints(site->cluster));
    struct lapse_client *client = client_of(site);
    expect(lapse_is_ok(lapse_watch_start(client, &(struct lapse_watch_options){.progress_ms = 60000},
                                         &(struct lapse_watch_callbacks){0}, NULL, &watch, NULL)));
    WAIT_UNTIL(fake_node_watches(site->nodes[0]) == 1 && fake_node_standbys(site->nodes[1]) == 1);
    lapse_watch_stop(watch);
    WAIT_UNTIL(fake_node_watches(site->nodes[0]) == 0);
    return client;
}

/* If the client kept the standby connection, its next call would go to the far node. */
Test(link_near, an_idle_client_that_has_lost_its_connection_closes_its_standby_connection)
{
    struct site site;
    struct lapse_client *client = open_with_standby(&site);
    fake_node_stop(site.nodes[0]);
    WAIT_UNTIL(fake_node_standbys(site.nodes[1]) == 0);
    lapse_client_free(client);
    fake_cluster_free(site.cluster);
}

Test(link_near, a_client_that_leaves_an_open_connection_without_a_hint_connects_again_to_its_standby_node)
{
    struct site site;
    struct lapse_client *client = open_with_standby(&site);
    const uint32_t handshakes = fake_node_handshakes(site.nodes[1]);
    fake_node_set_mode(site.nodes[0], FAKE_UNAVAILABLE);
    call_revoke(client);
    expect_gt(fake_node_handshakes(site.nodes[1]), handshakes);
    lapse_client_free(client);
    fake_cluster_free(site.cluster);
}

/* Starts the near node at the backup's first chunk, and waits until the client has tested that node as a
 * replacement. */
static bool start_near_node(void *arg, const struct lapse_backup_chunk *chunk)
{
    struct site *site = arg;
    if (chunk->offset == 0) {
        site->nodes[0] = fake_node_start(site->cluster, site->ports[0]);
        WAIT_UNTIL(fake_node_handshakes(site->nodes[0]) >= 2);
    }
    return true;
}

Test(link_near, a_client_does_not_move_during_a_backup)
{
    struct site site = site_new(NEAR_US, FAR_US, FAR_US);
    fake_node_stop(site.nodes[0]);
    struct lapse_client *client = client_of(&site);
    expect(lapse_is_ok(lapse_backup(client, 60000, start_near_node, &site, NULL)));
    expect_eq(fake_node_calls(site.nodes[0]), 0);
    for (; fake_node_calls(site.nodes[0]) == 0; usleep(20000))
        call_revoke(client);
    lapse_client_free(client);
    fake_cluster_free(site.cluster);
}

#define BLACK_HOLE_HOST "192.0.2.1"
#define BLACK_HOLE BLACK_HOLE_HOST ":7400" /* An address that drops all packets. */

/* A failed connection attempt is reported as "ENDPOINT: REASON". At an address that drops all packets, the reason can
 * only be a timeout. */
static void expect_no_timeout(void *arg, const struct lapse_watch_status *status)
{
    (void)arg;
    expect_null(strstr(status->message, BLACK_HOLE ":"), "%s", status->message);
}

/* Makes the first `n` nodes reject a watch, as during an election. The client must keep retrying at each of them, and
 * must never wait for a timeout at the black hole. Frees the site. */
static void expect_retries(struct site *site, int n)
{
    host_new(BLACK_HOLE_HOST, 0)->is_powered_off = true;
    struct lapse_client *client = client_of(site);
    struct lapse_watch *watch;
    for (int i = 0; i < n; i++)
        fake_node_set_mode(site->nodes[i], FAKE_UNAVAILABLE);
    expect(lapse_is_ok(lapse_watch_start(client, &(struct lapse_watch_options){0},
                                         &(struct lapse_watch_callbacks){.on_status = expect_no_timeout}, NULL, &watch,
                                         NULL)));
    for (int i = 0; i < n; i++)
        WAIT_UNTIL(fake_node_calls(site->nodes[i]) >= 5);
    lapse_watch_stop(watch);
    lapse_client_free(client);
    fake_cluster_free(site->cluster);
}

Test(link_near, a_seed_without_a_host_costs_no_timeout_and_keeps_no_member_from_being_retried)
{
    struct site site = site_new(NEAR_US, FAR_US, FAR_US);
    char(*advertised)[32] = site.cluster->advertised;
    for (int i = 0; i < 2; i++)
        (void)snprintf(advertised[i], sizeof advertised[i], "127.0.0.1:%u", site.ports[i]);
    (void)snprintf(site.endpoints, sizeof site.endpoints, "%s,%s,%s", advertised[0], advertised[1], BLACK_HOLE);
    expect_retries(&site, 2);
}

Test(link_near, an_unreachable_advertised_address_does_not_delay_the_retry_at_a_load_balancer)
{
    struct site site = site_new(NEAR_US, NEAR_US, NEAR_US);
    (void)snprintf(site.endpoints, sizeof site.endpoints, "127.0.0.1:%u", site.ports[0]);
    strcpy(site.cluster->advertised[0], "127.0.0.1:1");
    strcpy(site.cluster->advertised[1], BLACK_HOLE);
    expect_retries(&site, 1);
}

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *event)
{
    _Atomic uint64_t *revision = arg;
    (void)epoch;
    expect_eq(event->revision, ++*revision);
}

Test(link_near, calls_and_watches_return_to_the_near_node_once_it_has_a_quorum_and_capacity)
{
    struct site site = site_new(NEAR_US, FAR_US, FAR_US);
    struct lapse_watch *watch;
    _Atomic uint64_t revision = 1;
    fake_cluster_set(site.cluster, 1, 1, 0, 0);
    fake_node_stop(site.nodes[0]);
    struct lapse_client *client = client_of(&site);
    expect(lapse_is_ok(lapse_watch_start(client, &(struct lapse_watch_options){.epoch = 1, .revision = 1},
                                         &(struct lapse_watch_callbacks){.on_event = on_event}, (void *)&revision,
                                         &watch, NULL)));
    trips_us[site.ports[0]] = 0; /* The near node counts as unreachable until the loop below has set its mode. */
    struct fake_node *near = fake_node_start(site.cluster, site.ports[0]);
    for (enum fake_mode mode = FAKE_UNAVAILABLE; mode <= FAKE_FULL; mode++) {
        fake_node_set_mode(near, mode);
        trips_us[site.ports[0]] = NEAR_US;
        for (uint32_t until = fake_node_handshakes(near) + 3; fake_node_handshakes(near) < until; usleep(50000))
            call_revoke(client);
        expect_eq(fake_node_calls(near), 0);
    }
    fake_node_set_mode(near, FAKE_SERVES);
    for (; fake_node_watches(near) == 0; usleep(20000))
        fake_cluster_publish(site.cluster, 1);
    fake_cluster_publish(site.cluster, 1);
    WAIT_UNTIL(revision == site.cluster->revision);
    call_revoke(client);
    expect_eq(fake_node_calls(near), 2);
    WAIT_UNTIL(fake_node_watches(site.nodes[1]) + fake_node_watches(site.nodes[2]) == 0);
    lapse_watch_stop(watch);
    lapse_client_free(client);
    fake_cluster_free(site.cluster);
}

/* Connects a guard to a far node that renews leases for `ttl_ms`, then starts and returns a near node. */
static struct fake_node *begin_far(struct fixture *f, int64_t far_us, uint32_t ttl_ms, bool mute)
{
    prepare(f);
    struct fake_node *near = fake_node_start(f->edge->cluster, 0);
    uint16_t port = fake_node_port(near);
    f->options.client.endpoints = fake_endpoints(f->edge->cluster);
    f->options.lease_ms = LIMIT_LEASE_MS_MIN; /* Makes the guard search for a nearer node soon. */
    SET(f->edge, ttl_ms, ttl_ms);
    SET(f->edge, lease_ms, 12000); /* The guard waits 8 s for a node that does not renew its lease. */
    trips_us[fake_node_port(f->node)] = far_us;
    trips_us[port] = 0;
    fake_node_stop(near);
    open_guard(f);
    ready(f);
    WAIT_FOR(&f->seen, f->seen.state == LAPSE_GUARD_DECIDING);
    SET(&f->seen, n_states, 0);
    near = fake_node_start(f->edge->cluster, port);
    fake_edge_mute(near, mute);
    trips_us[port] = NEAR_US;
    return near;
}

Test(link_near, a_guard_returns_to_the_near_node_and_keeps_deciding)
{
    struct fixture f;
    struct fake_node *near = begin_far(&f, FAR_US, 12000, false);
    WAIT_UNTIL(fake_edge_streams(near) == 1 && fake_edge_streams(f.node) == 0);
    expect(permits(&f));
    wait_revision(&f, fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED}));
    expect_not(permits(&f));
    expect_eq(status_of(&f).registrations, 1);
    expect_eq(f.seen.n_states, 0);
    end(&f);
}

Test(link_near, a_guard_leaves_and_avoids_a_near_node_that_does_not_renew_before_its_lease_expires)
{
    struct fixture f;
    struct fake_node *near = begin_far(&f, FAR_US, 8000, true);
    WAIT_UNTIL(fake_edge_streams(near) == 1);
    WAIT_UNTIL(fake_edge_streams(near) == 0 && fake_edge_streams(f.node) == 1);
    for (int i = 0; i < 110; i++, usleep(100000))
        expect_eq(fake_edge_streams(near), 0);
    expect_eq(f.seen.n_states, 0);
    end(&f);
}

Test(link_near, a_guard_stays_if_its_lease_is_too_short_for_a_move)
{
    struct fixture f;
    struct fake_node *near = begin_far(&f, 2000000, 10000, false);
    for (int i = 0; i < 60; i++, usleep(100000))
        expect_eq(fake_edge_streams(near), 0);
    end(&f);
}

Test(link_near, a_guard_leaves_a_near_node_that_keeps_reporting_overload)
{
    struct fixture f;
    prepare(&f);
    struct fake_node *far = fake_node_start(f.edge->cluster, 0);
    uint16_t port = fake_node_port(far);
    f.options.client.endpoints = fake_endpoints(f.edge->cluster);
    trips_us[fake_node_port(f.node)] = NEAR_US;
    trips_us[port] = FAR_US;
    fake_node_stop(far);
    SET(f.edge, refuses, LAPSE_RESOURCE_EXHAUSTED);
    open_guard(&f);
    WAIT_UNTIL(strstr(status_of(&f).message, "not this one") != NULL);
    (void)fake_node_start(f.edge->cluster, port);
    WAIT_UNTIL(atoi(strchr(status_of(&f).endpoint, ':') + 1) == port);
    end(&f);
}

Test(link_near, a_guard_skips_two_near_nodes_that_admit_it_but_do_not_renew)
{
    struct fixture f;
    prepare(&f);
    uint16_t port = fake_node_port(f.node);
    trips_us[port] = FAR_US;
    for (int i = 0; i < 2; i++) {
        struct fake_node *near = fake_node_start(f.edge->cluster, 0);
        fake_edge_mute(near, true);
        trips_us[fake_node_port(near)] = NEAR_US;
    }
    f.options.client.endpoints = fake_endpoints(f.edge->cluster);
    f.options.lease_ms = LIMIT_LEASE_MS_MIN;
    fake_node_stop(f.node); /* Stop the node at first, so that the guard cannot connect to it before the near nodes. */
    open_guard(&f);
    WAIT_UNTIL(status_of(&f).reconnects >= 1);
    f.node = fake_node_start(f.edge->cluster, port);
    WAIT_FOR(&f.seen, f.seen.state == LAPSE_GUARD_DECIDING);
    end(&f);
}
