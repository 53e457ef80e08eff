/* The resolver and the connection attempts that use it. This file replaces getaddrinfo in order to control the order
 * and the timing of its results. tests/fault/test_dns.py uses the real one. */
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/replace_file.h"
#include "net/resolver.h"
#include "tests/unit/net/tls_harness.h"
#include "tests/unit/unit.h"

#define NAME "lapse1.example.org"
#define LONG_MS 60000

static const char *_Atomic zone = ""; /* The addresses of every name, separated by spaces. Empty: lookups fail. */
static _Atomic(bool) is_held;         /* While true, lookups block. */
static _Atomic(unsigned) lookups;

struct result {
    struct addrinfo info;
    struct sockaddr_storage address;
};

int getaddrinfo(const char *restrict name, const char *restrict service, const struct addrinfo *restrict hints,
                struct addrinfo **restrict list)
{
    char addresses[512], *rest;
    struct addrinfo **tail = list;
    (void)name, (void)service, (void)hints;
    lookups++;
    while (is_held)
        (void)usleep(1000);
    (void)snprintf(addresses, sizeof addresses, "%s", zone);
    for (char *text = strtok_r(addresses, " ", &rest); text != NULL; text = strtok_r(NULL, " ", &rest)) {
        struct result *result = mem_calloc(1, sizeof *result);
        CHECK(resolver_parse_address(text, 0, &result->address));
        result->info = (struct addrinfo){.ai_family = result->address.ss_family,
                                         .ai_addr = (struct sockaddr *)&result->address,
                                         .ai_addrlen = sizeof result->address};
        *tail = &result->info;
        tail = &result->info.ai_next;
    }
    return tail == list ? EAI_AGAIN : 0;
}

void freeaddrinfo(struct addrinfo *list)
{
    for (struct addrinfo *next; list != NULL; list = next) {
        next = list->ai_next;
        free(list);
    }
}

/* Returns the addresses of NAME separated by spaces, or the error message. */
static const char *resolve_name(enum resolver_use use, uint32_t timeout_ms)
{
    static struct lapse_error error;
    static char text[LIMIT_RESOLVER_ADDRESSES * RESOLVER_ADDRESS_SIZE];
    struct resolver_addresses found;
    if (!lapse_is_ok(resolver_resolve(NAME, use, timeout_ms, &found, &error)))
        return error.message;
    for (unsigned i = 0, len = 0; i < found.count; i++)
        len += (unsigned)snprintf(text + len, sizeof text - len, "%s%s", i == 0 ? "" : " ", found.items[i]);
    return text;
}

/* Triggers a new lookup, and returns once it has started. */
static void start_lookup(void)
{
    for (const unsigned before = lookups; lookups == before; (void)usleep(1000))
        resolver_refresh(0);
}

static const char *cache_path(void)
{
    static char path[512];
    (void)snprintf(path, sizeof path, "%s/" RESOLVER_FILE_NAME, dir);
    return path;
}

static lapse_result load_cache(const char *text, struct lapse_error *error)
{
    expect(lapse_is_ok(replace_file(cache_path(), slice_str(text), (struct replace_options){0}, NULL)));
    return resolver_use_directory(dir, NULL, error);
}

TestSuite(resolver, .init = set_up, .fini = tear_down, .timeout = TEST_TIMEOUT_S);

Test(resolver, families_are_interleaved_before_the_limit_applies)
{
    zone = "::1 ::2 ::2 ::3 ::4 ::5 ::6 ::7 ::8 ::9 10.0.0.1 10.0.0.2";
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, LONG_MS), "::1 10.0.0.1 ::2 10.0.0.2 ::3 ::4 ::5 ::6");
}

Test(resolver, requests_share_one_lookup_and_its_late_result_is_used)
{
    zone = "10.0.0.1";
    is_held = true;
    for (int i = 0; i < 3 || lookups == 0; i++)
        expect_not_null(strstr(resolve_name(RESOLVER_CLUSTER, 10), "still in progress"));
    expect_eq(lookups, 1);
    is_held = false;
    while (strcmp(resolve_name(RESOLVER_CLUSTER, 0), "10.0.0.1") != 0)
        (void)usleep(1000);
}

Test(resolver, the_last_addresses_are_used_until_a_lookup_succeeds)
{
    zone = "10.0.0.1";
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, LONG_MS), "10.0.0.1");
    zone = "";
    start_lookup();
    start_lookup(); /* The previous lookup has failed by now. */
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, LONG_MS), "10.0.0.1");
    is_held = true;
    resolver_refresh(0);
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, UINT32_MAX), "10.0.0.1");
    zone = "10.0.0.2";
    is_held = false;
    start_lookup();
    start_lookup();
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, LONG_MS), "10.0.0.2");
}

Test(resolver, a_failed_lookup_is_reported_with_its_cause)
{
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, LONG_MS),
                  "cannot resolve " NAME ": Temporary failure in name resolution");
}

Test(resolver, saved_addresses_are_used_only_for_servers_that_tls_authenticates)
{
    is_held = true;
    expect(lapse_is_ok(load_cache("other.example.org ::1\n" NAME " 10.0.0.1 ::2\n", NULL)));
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, UINT32_MAX), "10.0.0.1 ::2");
    expect_not_null(strstr(resolve_name(RESOLVER_UNVERIFIED, 10), "still in progress"));
}

Test(resolver, a_damaged_file_is_ignored_entirely)
{
    const char *const second_lines[] = {"b 10.0.0.", "b 10.0.0.2", "b\n", "\n", "b c\n", "\xff 10.0.0.2\n"};
    for (size_t i = 0; i < ARRAY_LEN(second_lines); i++) {
        char text[128];
        struct lapse_error error;
        (void)snprintf(text, sizeof text, NAME " 10.0.0.1\n%s", second_lines[i]);
        expect_eq(load_cache(text, &error).code, LAPSE_DATA_LOSS, "case %zu", i);
        expect_not_null(strstr(error.message, "line 2 of "));
    }
    expect_not_null(strstr(resolve_name(RESOLVER_CLUSTER, LONG_MS), "cannot resolve"));
}

Test(resolver, a_full_cache_evicts_the_least_recently_used_name)
{
    struct buf text;
    struct resolver_addresses found;
    buf_init(&text, 64 * LIMIT_RESOLVER_NAMES);
    for (unsigned i = 0; i < LIMIT_RESOLVER_NAMES; i++)
        expect(lapse_is_ok(buf_printf(&text, "name%u 10.0.0.1\n", LIMIT_RESOLVER_NAMES - 1 - i)));
    expect(lapse_is_ok(buf_append(&text, "", 1)) && lapse_is_ok(load_cache((const char *)text.data, NULL)));
    buf_free(&text);
    expect_not_null(strstr(resolve_name(RESOLVER_CLUSTER, LONG_MS), "Temporary failure"));
    expect(lapse_is_ok(resolver_resolve("name2", RESOLVER_CLUSTER, LONG_MS, &found, NULL)));
    expect_eq(resolver_resolve("name0", RESOLVER_CLUSTER, LONG_MS, &found, NULL).code, LAPSE_UNAVAILABLE);
}

/* --- Connection attempts ------------------------------------------------------------------------------------------ */

static void connect_by_name(uint16_t port, const char *expected, struct end *client)
{
    struct tls_identity *identity = fixture_identity(dir, "user");
    expect(lapse_is_ok(
        tls_connect(&loop, NAME, port, expected, identity, &options, handler, client, &client->stream, NULL)));
    tls_identity_unref(identity);
}

/* Connects to `host`, and checks the server name (SNI) that the server receives. "" stands for no name. */
static void expect_server_name(const char *host, const char *expected)
{
    struct end client = {0};
    struct tls_identity *identity = fixture_identity(dir, "user");
    zone = "127.0.0.1";
    listen_as("node", NULL);
    expect(lapse_is_ok(tls_connect(&loop, host, tls_listener_port(listener), NULL, identity, &options, handler, &client,
                                   &client.stream, NULL)));
    tls_identity_unref(identity);
    RUN_UNTIL(client.opened && server.opened);
    const char *name = SSL_get_servername(((struct tls_stream *)server.stream)->ssl, TLSEXT_NAMETYPE_host_name);
    expect_str_eq(name == NULL ? "" : name, expected);
    close_both(&client);
}

Test(resolver, a_host_name_is_sent_as_the_server_name_without_a_trailing_dot)
{
    expect_server_name(NAME ".", NAME);
}

Test(resolver, an_address_is_not_sent_as_the_server_name)
{
    expect_server_name("127.0.0.1", "");
}

/* Opens a port at 127.0.0.2 that never accepts. The kernel completes one connection, and then drops every SYN. */
static int listen_without_accepting(uint16_t port, struct sockaddr_in *address)
{
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    expect_eq(uv_ip4_addr("127.0.0.2", port, address), 0);
    expect(bind(fd, (struct sockaddr *)address, sizeof *address) == 0 && listen(fd, 0) == 0);
    return fd;
}

static void count_attempt(uv_handle_t *handle, void *count)
{
    *(unsigned *)count += handle->type == UV_POLL && uv_is_active(handle);
}

static void record_most_attempts(uv_prepare_t *prepare)
{
    unsigned count = 0, *most = prepare->data;
    uv_walk(&loop, count_attempt, &count);
    *most = count > *most ? count : *most;
}

Test(resolver, the_next_address_is_tried_while_the_first_does_not_respond)
{
    static uv_prepare_t prepare;
    struct end client = {0};
    struct sockaddr_in address;
    unsigned most_attempts = 0;
    listen_as("node", NULL);
    const int silent = listen_without_accepting(tls_listener_port(listener), &address);
    const int filler = socket(AF_INET, SOCK_STREAM, 0);
    expect_eq(connect(filler, (struct sockaddr *)&address, sizeof address), 0);
    expect_eq(poll(&(struct pollfd){.fd = silent, .events = POLLIN}, 1, LONG_MS), 1);
    zone = "127.0.0.2 127.0.0.1";
    is_held = true;
    connect_by_name(tls_listener_port(listener), NULL, &client);
    expect_eq(tls_stream_socket(client.stream), -1);
    is_held = false;
    RUN_UNTIL(tls_stream_socket(client.stream) >= 0);

    prepare.data = &most_attempts;
    expect(uv_prepare_init(&loop, &prepare) == 0 && uv_prepare_start(&prepare, record_most_attempts) == 0);
    /* After this delay, the second connection attempt is due in the next iteration of the loop. */
    (void)usleep(300 * 1000);
    RUN_UNTIL((client.opened && server.opened) || client.closed);
    uv_close((uv_handle_t *)&prepare, NULL);
    expect(client.opened, "%s", client.why.message);
    expect_not_null(strstr(client.peer.address, "127.0.0.1:"));
    expect_eq(most_attempts, 2);
    close_both(&client);
    expect(close(filler) == 0 && close(silent) == 0);
}

static void record_refusal(struct stream *stream, const struct lapse_error *why)
{
    (void)why;
    *(int *)stream->owner = tls_stream_was_refused(stream);
}

/* Returns whether a connection to a closed port counts as refused. */
static bool is_refused(const char *addresses)
{
    struct end client = {0};
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int refused = -1;
    const int bound = socket(AF_INET, SOCK_STREAM, 0);
    expect_eq(bind(bound, (struct sockaddr *)&address, sizeof address), 0);
    expect_eq(getsockname(bound, (struct sockaddr *)&address, &(socklen_t){sizeof address}), 0);
    zone = addresses;
    connect_by_name(ntohs(address.sin_port), NULL, &client);
    stream_set_handler(client.stream, (struct stream_handler){.on_close = record_refusal}, &refused);
    RUN_UNTIL(refused >= 0);
    expect_eq(close(bound), 0);
    return refused;
}

Test(resolver, a_connection_is_refused_if_every_address_refuses)
{
    expect(is_refused("127.0.0.1 127.0.0.3"));
}

Test(resolver, a_connection_is_not_refused_if_one_address_is_unreachable)
{
    expect_not(is_refused("224.0.0.1 127.0.0.1")); /* TCP cannot connect to a multicast address. */
}

Test(resolver, an_address_whose_handshake_times_out_is_tried_last)
{
    struct end first = {0};
    struct sockaddr_in address;
    listen_as("node", NULL);
    const int frozen = listen_without_accepting(tls_listener_port(listener), &address);
    zone = "127.0.0.2 127.0.0.3";
    options.handshake_timeout_ms = 50;
    connect_by_name(tls_listener_port(listener), NULL, &first);
    RUN_UNTIL(first.closed);
    expect_eq(first.why.code, LAPSE_DEADLINE_EXCEEDED, "%s", first.why.message);
    start_lookup();
    start_lookup();
    expect_str_eq(resolve_name(RESOLVER_CLUSTER, LONG_MS), "127.0.0.3 127.0.0.2");
    expect_eq(close(frozen), 0);
}

Test(resolver, the_wrong_server_at_a_saved_address_is_rejected_with_a_retryable_error)
{
    struct end client = {0};
    listen_as("node", NULL);
    is_held = true;
    expect(lapse_is_ok(load_cache(NAME " 127.0.0.1\n", NULL)));
    connect_by_name(tls_listener_port(listener), "spiffe://example.org/lapse/node/2", &client);
    RUN_UNTIL(client.closed && server.closed);
    expect_not(client.opened);
    expect_not_null(strstr(client.why.message, "is spiffe://example.org/lapse/node/1, not"));
    expect_eq(client.why.code, LAPSE_UNAVAILABLE);
}
