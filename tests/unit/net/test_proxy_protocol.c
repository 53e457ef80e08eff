/* The parser of the PROXY protocol. tests/integrations/proxy/test_proxy_protocol.py tests the listeners. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

#include "base/check.h"
#include "net/limits.h"
#include "net/proxy_protocol.h"
#include "tests/unit/unit.h"

#define LOAD_BALANCER "192.0.2.1"
#define BYTES(literal) slice_of(literal, sizeof(literal) - 1)
#define V2 "\r\n\r\n\0\r\nQUIT\n"
#define V2_IPV4 "\x0a\0\0\x07\x0a\0\0\x01\x12\x67\x19\x20"
#define IPV6(last) "\x20\x01\x0d\xb8\0\0\0\0\0\0\0\0\0\0\0" last

static unsigned n_reports;

static bool is_load_balancer(void *arg, const char *host)
{
    (void)arg;
    return strcmp(host, LOAD_BALANCER) == 0;
}

static void count_report(void *arg, const char *host, const char *why)
{
    (void)arg, (void)host, (void)why;
    n_reports++;
}

static struct proxy_protocol protocol = {.is_load_balancer = is_load_balancer, .on_rejected = count_report};

/* Reads `input` in pieces of `step` bytes. Returns "incomplete", "rejected", or "HOST PORT +UNREAD-BYTES". */
static const char *read_from(const char *peer, struct slice input, size_t step)
{
    static char outcome[200];
    char host[INET6_ADDRSTRLEN], port[8];
    struct sockaddr_storage address = {.ss_family = AF_INET};
    struct proxy_protocol_reader reader;
    enum proxy_protocol_status status = PROXY_PROTOCOL_INCOMPLETE;
    size_t at = 0;
    expect_eq(inet_pton(AF_INET, peer, &((struct sockaddr_in *)&address)->sin_addr), 1);
    proxy_protocol_begin(&reader, &protocol, &address);
    while (at < input.len && status == PROXY_PROTOCOL_INCOMPLETE) {
        struct slice piece = slice_of(input.data + at, step < input.len - at ? step : input.len - at);
        status = proxy_protocol_read(&reader, &piece);
        at = (size_t)(piece.data - input.data);
    }
    if (status != PROXY_PROTOCOL_COMPLETE)
        return status == PROXY_PROTOCOL_REJECTED ? "rejected" : "incomplete";
    expect_eq(getnameinfo((struct sockaddr *)&reader.address, sizeof reader.address, host, sizeof host, port,
                          sizeof port, NI_NUMERICHOST | NI_NUMERICSERV),
              0);
    (void)snprintf(outcome, sizeof outcome, "%s %s +%zu", host, port, input.len - at);
    return outcome;
}

static void expect_outcome(const char *peer, struct slice input, const char *expected)
{
    for (size_t step = 1; step <= input.len; step = step < 20 ? step + 1 : 2 * step)
        expect_str_eq(read_from(peer, input, step), expected, "%.*s", (int)input.len, (const char *)input.data);
    expect_str_eq(read_from(peer, input, input.len), expected);
}

Test(proxy_protocol, a_header_replaces_the_address_and_leaves_the_following_data)
{
    expect_outcome(LOAD_BALANCER, BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 4711 6432\r\nabc"), "10.0.0.7 4711 +3");
    expect_outcome(LOAD_BALANCER, BYTES("PROXY TCP6 2001:db8::7 ::1 4711 6432\r\n"), "2001:db8::7 4711 +0");
    expect_outcome(LOAD_BALANCER, BYTES(V2 "\x21\x11\0\x0c" V2_IPV4 "abc"), "10.0.0.7 4711 +3");
    expect_outcome(LOAD_BALANCER, BYTES(V2 "\x21\x21\0\x24" IPV6("\x07") IPV6("\x01") "\x12\x67\x19\x20"),
                   "2001:db8::7 4711 +0");
}

Test(proxy_protocol, a_header_without_a_client_keeps_the_address_of_the_load_balancer)
{
    expect_outcome(LOAD_BALANCER, BYTES("PROXY UNKNOWN\r\n"), LOAD_BALANCER " 0 +0");
    expect_outcome(LOAD_BALANCER, BYTES("PROXY UNKNOWN 10.0.0.7 10.0.0.1 4711 6432\r\n"), LOAD_BALANCER " 0 +0");
    expect_outcome(LOAD_BALANCER, BYTES(V2 "\x20\x11\0\x0c" V2_IPV4), LOAD_BALANCER " 0 +0");
    expect_outcome(LOAD_BALANCER, BYTES(V2 "\x21\0\0\0abc"), LOAD_BALANCER " 0 +3");
}

Test(proxy_protocol, malformed_headers_are_rejected)
{
    const struct slice headers[] = {BYTES("\x16\x03\x01"),
                                    BYTES("PROXY \n"),
                                    BYTES("PROXY \r\n"),
                                    BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 4711 6432\n"),
                                    BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 4711\r\n"),
                                    BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 4711 6432 1\r\n"),
                                    BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 4711 6432\0\r\n"),
                                    BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 65536 6432\r\n"),
                                    BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 -1 6432\r\n"),
                                    BYTES("PROXY TCP4 010.0.0.7 10.0.0.1 4711 6432\r\n"),
                                    BYTES("PROXY TCP4 ::1 ::1 4711 6432\r\n"),
                                    BYTES("PROXY UDP4 10.0.0.7 10.0.0.1 4711 6432\r\n"),
                                    BYTES(V2 "\x31\x11\0\x0c" V2_IPV4),
                                    BYTES(V2 "\x22\x11\0\x0c" V2_IPV4),
                                    BYTES(V2 "\x21\x12\0\x0c" V2_IPV4),
                                    BYTES(V2 "\x21\x11\0\x0b" V2_IPV4),
                                    BYTES(V2 "\x21\x21\0\x0c" V2_IPV4)};
    for (size_t i = 0; i < ARRAY_LEN(headers); i++)
        expect_outcome(LOAD_BALANCER, headers[i], "rejected");
    expect_gt(n_reports, 0);
    expect_lt(n_reports, ARRAY_LEN(headers));
}

Test(proxy_protocol, G8_headers_are_bounded)
{
    uint8_t v2[LIMIT_PROXY_PROTOCOL_BYTES] = V2 "\x21\x11\0\0" V2_IPV4;
    char v1[PROXY_PROTOCOL_V1_MAX + 2];
    v2[14] = (sizeof v2 - 16) >> 8;
    v2[15] = (sizeof v2 - 16) & 0xFF;
    expect_outcome(LOAD_BALANCER, slice_of(v2, sizeof v2), "10.0.0.7 4711 +0");
    v2[15]++;
    expect_outcome(LOAD_BALANCER, slice_of(v2, 16), "rejected");
    (void)snprintf(v1, sizeof v1, "%-105s\r\n", "PROXY UNKNOWN");
    expect_outcome(LOAD_BALANCER, slice_str(v1), LOAD_BALANCER " 0 +0");
    (void)snprintf(v1, sizeof v1, "%-106s\r\n", "PROXY UNKNOWN");
    expect_outcome(LOAD_BALANCER, slice_str(v1), "rejected");
}

Test(proxy_protocol, other_peers_must_not_send_a_header)
{
    expect_outcome("192.0.2.2", BYTES("PROXY TCP4 10.0.0.7 10.0.0.1 4711 6432\r\n"), "rejected");
    expect_outcome("192.0.2.2", BYTES(V2 "\x21\x11\0\x0c" V2_IPV4), "rejected");
    expect_outcome("192.0.2.2", BYTES("\x16\x03\x01"), "192.0.2.2 0 +3");
}
