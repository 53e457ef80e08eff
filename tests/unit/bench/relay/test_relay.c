/* Tests the benchmark's relay with real sockets. The tests check only lower bounds of times. */
#include <netinet/in.h>
#include <poll.h>
#include <unistd.h>

#include "base/check.h"
#include "bench/harness/loop.h"
#include "bench/harness/process.h"
#include "bench/relay/relay.h"
#include "tests/unit/unit.h"

#define ROUND_TRIP_MS 40
#define QUIET_MS 50

/* The routes: a distant client to node 1, and another node to each of the nodes 1 and 2. */
enum { DISTANT, TO_NODE_1, TO_NODE_2, ROUTES };

static struct relay *relay;
static uint16_t ports[ROUTES + 1]; /* The last port is that of the server, which stands for all nodes. */
static int server;

static struct sockaddr_in address_of(uint16_t port)
{
    return (struct sockaddr_in){AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
}

static void set_up(void)
{
    CHECK(lapse_is_ok(ports_find(ports, ARRAY_LEN(ports), NULL)));
    const struct sockaddr_in address = address_of(ports[ROUTES]);
    const struct relay_route routes[] = {{1, ports[DISTANT], ports[ROUTES], ROUND_TRIP_MS, false},
                                         {1, ports[TO_NODE_1], ports[ROUTES], 0, true},
                                         {2, ports[TO_NODE_2], ports[ROUTES], 0, true}};
    server = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0);
    CHECK(bind(server, (const struct sockaddr *)&address, sizeof address) == 0 && listen(server, 8) == 0);
    relay = relay_new(routes, ARRAY_LEN(routes));
    CHECK(lapse_is_ok(relay_listen(relay, 1, NULL)) && lapse_is_ok(relay_listen(relay, 2, NULL)));
}

static void tear_down(void)
{
    relay_free(relay);
    close(server);
}

TestSuite(bench_relay, .init = set_up, .fini = tear_down);

/* Returns a connection to the route, or -1 if it was refused. */
static int dial(int route)
{
    const struct sockaddr_in address = address_of(ports[route]);
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(fd, (const struct sockaddr *)&address, sizeof address) == 0)
        return fd;
    close(fd);
    return -1;
}

/* Sends one byte, and waits until it has arrived. */
static void transfer_byte(int from, int to)
{
    char byte;
    CHECK(write(from, "x", 1) == 1 && read(to, &byte, 1) == 1);
}

static bool stays_quiet(int fd)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, QUIET_MS) == 0;
}

Test(bench_relay, a_new_connection_takes_two_round_trips_and_each_later_exchange_one)
{
    int64_t start_ns = bench_now_ns();
    const int client = dial(DISTANT), node = accept(server, NULL, NULL);
    char byte;
    for (int round_trips = 2; round_trips > 0; round_trips--, start_ns = bench_now_ns()) {
        transfer_byte(client, node);
        transfer_byte(node, client);
        expect_geq(bench_now_ns() - start_ns, round_trips * ROUND_TRIP_MS * BENCH_NS_PER_MS);
    }
    CHECK(write(node, "x", 1) == 1 && close(node) == 0);
    expect_eq(read(client, &byte, 1), 1, "data precedes the end of the stream");
    expect_eq(read(client, &byte, 1), 0);
}

Test(bench_relay, a_partition_holds_the_connections_of_its_node_in_both_directions_but_not_those_of_clients)
{
    const int outgoing = dial(TO_NODE_2), at_node_2 = accept(server, NULL, NULL);
    const int client = dial(DISTANT), at_node_1 = accept(server, NULL, NULL);
    char byte;
    expect(lapse_is_ok(relay_partition(relay, 1, getpid(), NULL)));
    const int incoming = dial(TO_NODE_1), at_partitioned_node = accept(server, NULL, NULL);
    CHECK(write(outgoing, "x", 1) == 1 && write(incoming, "x", 1) == 1);
    transfer_byte(client, at_node_1);
    expect(stays_quiet(at_node_2));
    expect(stays_quiet(at_partitioned_node));
    relay_heal(relay);
    expect_eq(read(at_node_2, &byte, 1), 1);
    expect_eq(read(at_partitioned_node, &byte, 1), 1);
}

Test(bench_relay, a_partition_spares_other_nodes_and_fails_if_it_finds_no_connection_of_its_node)
{
    const int other = dial(TO_NODE_2), at_node_2 = accept(server, NULL, NULL);
    expect(!lapse_is_ok(relay_partition(relay, 1, getppid(), NULL)));
    transfer_byte(other, at_node_2);
}

Test(bench_relay, a_cut_holds_the_clients_of_its_node_in_both_directions_but_not_the_other_nodes)
{
    const int client = dial(DISTANT), at_client_port = accept(server, NULL, NULL);
    const int other = dial(TO_NODE_1), at_peer_port = accept(server, NULL, NULL);
    char byte;
    relay_cut_clients(relay, 2);
    transfer_byte(client, at_client_port);
    relay_cut_clients(relay, 1);
    const int late = dial(DISTANT), at_late = accept(server, NULL, NULL);
    CHECK(write(at_client_port, "x", 1) == 1 && write(late, "x", 1) == 1);
    transfer_byte(other, at_peer_port);
    expect(stays_quiet(client));
    expect(stays_quiet(at_late));
    relay_heal(relay);
    expect_eq(read(client, &byte, 1), 1);
    expect_eq(read(at_late, &byte, 1), 1);
}

Test(bench_relay, data_that_a_cut_has_held_is_not_counted_as_a_lag_of_the_relay)
{
    const int client = dial(DISTANT), node = accept(server, NULL, NULL);
    struct samples lags = {0};
    char byte;
    transfer_byte(client, node);
    relay_cut_clients(relay, 1);
    CHECK(write(node, "x", 1) == 1);
    expect(stays_quiet(client));
    relay_collect_lags(relay, &lags); /* Waits for the relay's thread, which then has the byte. */
    relay_heal(relay);
    expect_eq(read(client, &byte, 1), 1);
    relay_collect_lags(relay, &lags);
    expect_eq(lags.n, 1, "only the byte from before the cut has a sample");
    samples_free(&lags);
}

Test(bench_relay, connections_to_a_stopped_node_are_refused_until_it_returns)
{
    relay_refuse(relay, 1);
    expect_eq(dial(DISTANT), -1);
    expect_geq(dial(TO_NODE_2), 0);
    expect(lapse_is_ok(relay_listen(relay, 1, NULL)));
    expect_geq(dial(DISTANT), 0);
}
