#include <netinet/in.h>
#include <stdio.h>
#include <unistd.h>

#include "net/http1/http1_server.h"
#include "net/listen.h"
#include "tests/unit/unit.h"

TestSuite(http1_server, .timeout = 120);

struct fixture {
    struct http1_server server;
    int client;
    sem_t suspended;
    struct MHD_Connection *connection;
    unsigned n_turns; /* Number of iterations of the server's loop since the request was suspended. */
};

static int count_turn(void *arg, bool *is_paused)
{
    struct fixture *fixture = arg;
    (void)is_paused;
    fixture->n_turns += fixture->connection != NULL;
    return -1;
}

/* Suspends the request, and responds when it is resumed. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *data, size_t *len, void **state)
{
    struct fixture *fixture = arg;
    (void)url, (void)method, (void)version, (void)data, (void)len, (void)state;
    if (fixture->connection != NULL)
        return http1_respond(connection, MHD_HTTP_OK, HTTP1_TEXT, NULL, 0, slice_str("resumed"));
    fixture->connection = connection;
    MHD_suspend_connection(connection);
    (void)sem_post(&fixture->suspended);
    return MHD_YES;
}

static void open_fixture(struct fixture *fixture, unsigned idle_s)
{
    const struct http1_options options = {.thread = "http",
                                          .on_request = on_request,
                                          .on_turn = count_turn,
                                          .arg = fixture,
                                          .connections = 8,
                                          .idle_s = idle_s,
                                          .connection_bytes = 16384,
                                          .uses_epoll = true};
    struct lapse_error error;
    int listener = -1;
    *fixture = (struct fixture){.client = socket(AF_INET, SOCK_STREAM, 0)};
    expect_eq(sem_init(&fixture->suspended, 0, 0), 0);
    expect(lapse_is_ok(listen_open("127.0.0.1:0", &listener, &error)));
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(listen_port(listener)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    expect(lapse_is_ok(http1_start(&fixture->server, listener, &options, &error)));
    expect_eq(connect(fixture->client, (const struct sockaddr *)&address, sizeof address), 0);
}

static void close_fixture(struct fixture *fixture)
{
    http1_stop(&fixture->server);
    expect_eq(close(fixture->client), 0);
    expect_eq(sem_destroy(&fixture->suspended), 0);
}

/* The server has no idle timeout and no other client, so a missing wake-up blocks it permanently. */
Test(http1_server, the_thread_sleeps_until_a_connection_is_resumed)
{
    struct fixture fixture;
    char status[12];
    open_fixture(&fixture, 0);
    expect(dprintf(fixture.client, "GET / HTTP/1.1\r\nHost: agent\r\n\r\n") > 0);
    expect_eq(sem_wait(&fixture.suspended), 0);
    (void)sleep(1); /* A thread that polls would wake up many times. */
    expect_eq(recv(fixture.client, status, sizeof status, MSG_DONTWAIT), -1);
    http1_resume(&fixture.server, fixture.connection);
    expect_eq(recv(fixture.client, status, sizeof status, MSG_WAITALL), (ssize_t)sizeof status);
    expect(slice_equal(slice_of(status, sizeof status), slice_str("HTTP/1.1 200")));
    close_fixture(&fixture);
    expect(fixture.n_turns < 10, "%u turns", fixture.n_turns);
}

Test(http1_server, the_thread_wakes_up_to_close_an_idle_connection)
{
    struct fixture fixture;
    char byte;
    open_fixture(&fixture, 1);
    expect_eq(recv(fixture.client, &byte, 1, 0), 0);
    close_fixture(&fixture);
}
