/* Tests which connection is evicted when a server that a library implements is full. It must be a silent connection
 * from the network that has the most silent connections, and never an active connection. */
#include <arpa/inet.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "net/connection_limiter.h"
#include "tests/unit/unit.h"

#define MAX 8

static struct connection_limiter limiter;

struct client {
    int near, far;
    struct limited_connection *connection;
};

/* Connects from 127.0.0.`last`. */
static struct client connect_from(uint8_t last)
{
    static int listener = -1;
    static struct sockaddr_in here = {.sin_family = AF_INET};
    struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x7F000000u + last)};
    socklen_t len = sizeof here;
    if (listener < 0) {
        here.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        listener = socket(AF_INET, SOCK_STREAM, 0);
        expect(bind(listener, (struct sockaddr *)&here, len) == 0 && listen(listener, MAX) == 0 &&
               getsockname(listener, (struct sockaddr *)&here, &len) == 0);
    }
    struct client client = {.far = socket(AF_INET, SOCK_STREAM, 0)};
    expect(bind(client.far, (struct sockaddr *)&from, sizeof from) == 0 &&
           connect(client.far, (struct sockaddr *)&here, sizeof here) == 0);
    client.near = accept(listener, NULL, NULL);
    client.connection = connection_limiter_add(&limiter, client.near, (struct sockaddr *)&from);
    return client;
}

static bool is_out(const struct client *client)
{
    char byte;
    return recv(client->far, &byte, 1, MSG_DONTWAIT) == 0;
}

Test(connection_limiter, silent_connections_of_one_network_evict_each_other)
{
    connection_limiter_init(&limiter, MAX, MAX);
    struct client honest = connect_from(1), waits = connect_from(1), silent[2 * MAX];
    expect(connection_limiter_protect(&limiter, waits.connection));
    for (int i = 0; i < 2 * MAX; i++)
        silent[i] = connect_from(2);
    expect(!is_out(&honest) && !is_out(&waits));
    expect(is_out(&silent[0]) && is_out(&silent[MAX]) && !is_out(&silent[MAX + 1]));
    (void)close(waits.far);
    expect(limited_connection_is_open(honest.connection) && !limited_connection_is_open(waits.connection));
    for (int i = 0; i < 2 * MAX; i++)
        connection_limiter_remove(&limiter, silent[i].connection);
}

Test(connection_limiter, one_network_leaves_active_slots_to_others)
{
    int n = 0;
    connection_limiter_init(&limiter, MAX, MAX);
    while (connection_limiter_protect(&limiter, connect_from(2).connection))
        n++;
    expect_eq(n, MAX / 2);
    expect(connection_limiter_protect(&limiter, connect_from(1).connection));
}

static uint32_t network_of(const char *address)
{
    struct sockaddr_in6 in6 = {.sin6_family = AF_INET6};
    expect(inet_pton(AF_INET6, address, &in6.sin6_addr) == 1);
    return peer_network((const struct sockaddr *)&in6);
}

Test(connection_limiter, an_ipv6_site_is_one_client)
{
    expect_eq(network_of("2001:db8:1:1::1"), network_of("2001:db8:1:ffff::2"));
    expect_neq(network_of("2001:db8:1::1"), network_of("2001:db8:2::1"));
    expect_neq(network_of("::ffff:127.0.0.1"), network_of("::ffff:127.0.0.2"));
}
