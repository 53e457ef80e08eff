#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/limits.h"
#include "net/connection_limiter.h"
#include "node/http.h"
#include "node/limits.h"
#include "node/shared/metrics.h"
#include "tests/unit/unit.h"

static struct readiness readiness;
static struct http_server *server;
static char reply[LIMIT_METRICS_BYTES];

static void setup(void)
{
    struct lapse_error error;
    expect(lapse_is_ok(http_start("127.0.0.1", 0, LIMIT_HTTP_CONNECTIONS, &readiness, &server, &error)), "%s",
           error.message);
    expect_neq(http_port(server), 0);
}

static void teardown(void)
{
    http_stop(server);
}

TestSuite(http, .init = setup, .fini = teardown);

static int connect_to_server(void)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(http_port(server)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    expect_geq(fd, 0);
    expect_eq(connect(fd, (const struct sockaddr *)&address, sizeof address), 0);
    return fd;
}

static void read_all(int fd)
{
    size_t len = 0;
    ssize_t n = 0;
    while ((n = recv(fd, reply + len, sizeof reply - 1 - len, 0)) > 0)
        len += (size_t)n;
    reply[len] = '\0';
}

/* Sends a request verbatim and returns everything received until the server closed the connection. */
static const char *send_raw(const char *request)
{
    int fd = connect_to_server();
    expect_eq(send(fd, request, strlen(request), MSG_NOSIGNAL), (ssize_t)strlen(request));
    read_all(fd);
    (void)close(fd);
    return reply;
}

static const char *send_request(const char *method, const char *path)
{
    char text[512];
    (void)snprintf(text, sizeof text, "%s %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", method, path);
    return send_raw(text);
}

#define KEEP_ALIVE "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"

static void ask_again(int fd)
{
    expect_eq(send(fd, KEEP_ALIVE, strlen(KEEP_ALIVE), MSG_NOSIGNAL), (ssize_t)strlen(KEEP_ALIVE));
    expect_gt(recv(fd, reply, sizeof reply - 1, 0), 0);
}

static void assert_status(const char *answer, const char *status)
{
    char line[64];
    (void)snprintf(line, sizeof line, "HTTP/1.1 %s", status);
    expect_eq(strncmp(answer, line, strlen(line)), 0, "expected %s, got %.40s", status, answer);
}

static const char *response_body(const char *answer)
{
    const char *end = strstr(answer, "\r\n\r\n");
    expect_not_null(end);
    return end + 4;
}

Test(http, metrics_are_served_in_prometheus_format)
{
    metric_set(METRIC_REVISION, 4711);
    const char *answer = send_request("GET", "/metrics");
    assert_status(answer, "200");
    expect_not_null(strstr(answer, "Content-Type: text/plain; version=0.0.4; charset=utf-8\r\n"));
    expect_not_null(strstr(answer, "\nlapse_revision 4711\n"));
}

Test(http, a_query_does_not_change_the_page)
{
    assert_status(send_request("GET", "/metrics?name=lapse_revision"), "200");
}

Test(http, a_living_process_is_healthy_even_when_it_is_not_ready)
{
    readiness.is_ready = false;
    assert_status(send_request("GET", "/healthz"), "200");
}

Test(http, readiness_follows_the_core_and_gives_a_reason)
{
    readiness.is_ready = true;
    assert_status(send_request("GET", "/readyz"), "200");
    readiness.is_ready = false;
    readiness.peers_up = 1;
    const char *answer = send_request("GET", "/readyz");
    assert_status(answer, "503");
    expect_str_eq(response_body(answer), "not ready: no quorum has responded recently (connected peers: 1)\n");
    readiness.is_disk_stalled = true;
    expect_not_null(strstr(send_request("GET", "/readyz"), "not ready: the disk is stalled"));
}

Test(http, head_gives_the_headers_without_the_body)
{
    const char *answer = send_request("HEAD", "/healthz");
    assert_status(answer, "200");
    expect_not_null(strstr(answer, "Content-Length: 3\r\n"));
    expect_str_eq(response_body(answer), "");
}

Test(http, other_paths_are_not_found)
{
    const char *const paths[] = {"/", "/metric", "/metrics/", "/../metrics", "/debug/pprof", "//metrics"};
    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        assert_status(send_request("GET", paths[i]), "404");
}

Test(http, other_methods_are_rejected_with_the_allowed_ones)
{
    const char *const methods[] = {"POST", "PUT", "DELETE", "OPTIONS", "PATCH", "TRACE"};
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        const char *answer = send_request(methods[i], "/metrics");
        assert_status(answer, "405");
        expect_not_null(strstr(answer, "Allow: GET, HEAD\r\n"));
    }
}

Test(http, responses_have_headers_that_disable_content_sniffing)
{
    const char *answer = send_request("GET", "/healthz");
    expect_not_null(strstr(answer, "X-Content-Type-Options: nosniff\r\n"));
    expect_not_null(strstr(answer, "Cache-Control: no-store\r\n"));
    expect_not_null(strstr(answer, "Content-Security-Policy: default-src 'none'"));
}

Test(http, a_connection_serves_request_after_request)
{
    int fd = connect_to_server();
    for (int i = 0; i < 3; i++)
        ask_again(fd);
    (void)close(fd);
}

Test(http, a_body_is_not_read_and_its_connection_is_closed)
{
    assert_status(send_raw("POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\nabc"), "405");
    assert_status(send_raw("GET /metrics HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n"),
                  "200");
    assert_status(send_request("GET", "/healthz"), "200");
}

Test(http, malformed_and_huge_headers_are_rejected_and_the_server_continues)
{
    char *huge = mem_calloc(1, 4 * LIMIT_HTTP_CONNECTION_BYTES);
    (void)snprintf(huge, 64, "GET /healthz HTTP/1.1\r\nHost: x\r\nX: ");
    memset(huge + strlen(huge), 'x', 3 * LIMIT_HTTP_CONNECTION_BYTES);
    int fd = connect_to_server();
    (void)send(fd, huge, strlen(huge), MSG_NOSIGNAL);
    read_all(fd);
    (void)close(fd);
    expect(reply[0] == '\0' || strncmp(reply, "HTTP/1.1 4", 10) == 0, "%.40s", reply);
    (void)send_raw("\x16\x03\x01 nonsense\r\n\r\n");
    assert_status(send_request("GET", "/healthz"), "200");
    free(huge);
}

Test(http, G8_silent_connections_block_no_client)
{
    int silent[LIMIT_HTTP_CONNECTIONS + 2 * CONNECTION_LIMITER_SLACK], scraper = connect_to_server();
    for (size_t i = 0; i < ARRAY_LEN(silent); i++) {
        silent[i] = connect_to_server();
        if (i % 16 != 0)
            continue;
        assert_status(send_request("GET", "/healthz"),
                      "200"); /* Ensures that all earlier connections have been accepted. */
        ask_again(scraper);   /* An active connection is not evicted. */
    }
    assert_status(send_request("GET", "/healthz"), "200");
    ask_again(scraper);
    expect_eq(recv(silent[0], reply, sizeof reply, 0), 0, "the connection that was silent the longest was evicted");
    expect_lt(recv(silent[ARRAY_LEN(silent) - 1], reply, sizeof reply, MSG_DONTWAIT), 0);
    for (size_t i = 0; i < ARRAY_LEN(silent); i++)
        (void)close(silent[i]);
    (void)close(scraper);
}

Test(http, a_port_in_use_is_named_in_the_error)
{
    struct http_server *second = NULL;
    struct lapse_error error;
    expect_eq(http_start("127.0.0.1", http_port(server), LIMIT_HTTP_CONNECTIONS, &readiness, &second, &error).code,
              LAPSE_UNAVAILABLE);
    expect_not_null(strstr(error.message, "in use"), "%s", error.message);
    expect_null(second);
}

Test(http, an_invalid_host_is_rejected)
{
    struct http_server *second = NULL;
    struct lapse_error error;
    expect_eq(http_start("no.such.host.invalid", 0, LIMIT_HTTP_CONNECTIONS, &readiness, &second, &error).code,
              LAPSE_UNAVAILABLE);
    expect_null(second);
    http_stop(NULL);
}

Test(http, ipv6_is_served_where_the_machine_has_it)
{
    const struct sockaddr_in6 loopback = {.sin6_family = AF_INET6, .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    struct sockaddr_in6 address = loopback;
    struct http_server *second = NULL;
    struct lapse_error error;
    int probe = socket(AF_INET6, SOCK_STREAM, 0);
    if (probe < 0 || bind(probe, (const struct sockaddr *)&loopback, sizeof loopback) != 0)
        unit_skip("no IPv6 here");
    (void)close(probe);
    expect(lapse_is_ok(http_start("::1", 0, LIMIT_HTTP_CONNECTIONS, &readiness, &second, &error)), "%s", error.message);
    address.sin6_port = htons(http_port(second));
    int fd = socket(AF_INET6, SOCK_STREAM, 0);
    expect_eq(connect(fd, (const struct sockaddr *)&address, sizeof address), 0);
    const char *text = "GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    expect_eq(send(fd, text, strlen(text), MSG_NOSIGNAL), (ssize_t)strlen(text));
    read_all(fd);
    assert_status(reply, "200");
    (void)close(fd);
    http_stop(second);
}
