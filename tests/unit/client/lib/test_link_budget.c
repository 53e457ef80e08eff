/* Tests which closed connections count against a guard's retry budget (client/lib/link.c). */
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <poll.h>

#include "base/clock.h"
#include "tests/unit/client/lib/guard_fixture.h"

/* The budget allows a burst of at most BURST attempts. */
enum { BURST = 7, ATTEMPTS = 10, BACKOFF_MS = 250, LONG_MS = 60000 };

/* Opens the guard with a lease of `ttl_ms`, and stops its node. Returns a socket that listens on the node's port. */
static int replace_node(struct fixture *f, uint32_t ttl_ms)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(fake_node_port(f->node)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    SET(f->edge, ttl_ms, ttl_ms);
    open_guard(f);
    ready(f);
    fake_node_stop(f->node);
    expect_eq(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)), 0);
    expect(bind(listener, (const struct sockaddr *)&address, sizeof address) == 0 && listen(listener, ATTEMPTS) == 0);
    return listener;
}

static int accept_attempt(int listener)
{
    expect_eq(poll(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, LONG_MS / 2), 1, "the guard does not retry");
    return accept(listener, NULL, NULL);
}

static void expect_free_attempts(uint32_t backoff_min_ms, uint32_t lease_ms)
{
    struct fixture f;
    prepare(&f);
    f.options.lease_ms = lease_ms;
    f.options.client.backoff_min_ms = backoff_min_ms;
    f.options.client.backoff_max_ms = 2 * LONG_MS;
    f.options.client.connect_timeout_ms = LONG_MS;
    const uint16_t port = fake_node_port(f.node);
    const int listener = replace_node(&f, LONG_MS);
    for (int i = 0; i < BURST; i++)
        expect_eq(close(accept_attempt(listener)), 0);
    const int last = accept_attempt(listener);
    expect_eq(close(listener), 0);
    f.node = fake_node_start(f.edge->cluster, port);
    expect_eq(close(last), 0);
    WAIT_UNTIL(fake_edge_streams(f.node) == 1);
    expect(permits(&f));
    end(&f);
}

Test(link_budget, G11_reconnects_that_a_proxy_closes_are_free_within_the_lease)
{
    expect_free_attempts(1, LONG_MS);
}

Test(link_budget, G11_hedges_that_a_proxy_closes_are_free_and_do_not_wait_for_the_backoff)
{
    expect_free_attempts(2 * LONG_MS, 3000);
}

/* Closes each connection after `serve`, which may be NULL, and checks that the guard keeps to its budget. */
static void expect_throttled_attempts(struct fixture *f, int listener, void (*serve)(const struct fixture *f, int fd))
{
    const int64_t started_ms = clock_boot_ms();
    for (int i = 0; i < ATTEMPTS; i++) {
        const int fd = accept_attempt(listener);
        if (serve != NULL)
            serve(f, fd);
        expect_eq(close(fd), 0);
    }
    expect_geq(clock_boot_ms() - started_ms, (ATTEMPTS - BURST) * 4 * BACKOFF_MS - 2 * BACKOFF_MS,
               "after the burst, the budget allows one attempt per four backoffs, and jitter may advance the last");
    expect_eq(close(listener), 0);
    end(f);
}

static void prepare_throttled(struct fixture *f, uint32_t lease_ms)
{
    prepare(f);
    f->options.lease_ms = lease_ms;
    f->options.client.backoff_min_ms = 1;
    f->options.client.backoff_max_ms = BACKOFF_MS;
}

Test(link_budget, a_guard_whose_lease_has_expired_keeps_to_the_budget)
{
    struct fixture f;
    prepare_throttled(&f, LONG_MS);
    f.options.client.connect_timeout_ms = LONG_MS;
    const int listener = replace_node(&f, 2000);
    usleep(2500 * 1000);
    expect_not(permits(&f));
    expect_throttled_attempts(&f, listener, NULL);
}

static int select_protocol(SSL *ssl, const unsigned char **out, unsigned char *out_len, const unsigned char *offered,
                           unsigned offered_len, void *arg)
{
    (void)ssl, (void)offered_len, (void)arg;
    *out_len = offered[0];
    *out = offered + 1;
    return SSL_TLSEXT_ERR_OK;
}

static void complete_handshake(const struct fixture *f, int fd)
{
    const struct tls_files files = fixture_files(f->edge->cluster->pki, "node");
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    expect(SSL_CTX_use_certificate_chain_file(context, files.certificate) == 1 &&
           SSL_CTX_use_PrivateKey_file(context, files.key, SSL_FILETYPE_PEM) == 1);
    SSL_CTX_set_alpn_select_cb(context, select_protocol, NULL);
    SSL *ssl = SSL_new(context);
    expect(SSL_set_fd(ssl, fd) == 1 && SSL_accept(ssl) == 1);
    SSL_free(ssl);
    SSL_CTX_free(context);
}

Test(link_budget, a_connection_that_is_closed_after_its_handshake_counts_within_the_lease)
{
    struct fixture f;
    prepare_throttled(&f, LONG_MS);
    expect_throttled_attempts(&f, replace_node(&f, LONG_MS), complete_handshake);
}

static void exceed_connect_timeout(const struct fixture *f, int fd)
{
    expect_eq(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, LONG_MS), 1);
    usleep((f->options.client.connect_timeout_ms + 10) * 1000);
}

Test(link_budget, a_connection_that_is_closed_after_a_long_wait_counts_within_the_lease)
{
    struct fixture f;
    prepare_throttled(&f, LONG_MS);
    f.options.client.connect_timeout_ms = 100;
    expect_throttled_attempts(&f, replace_node(&f, LONG_MS), exceed_connect_timeout);
}
