/* Tests those cases of liblapse and the guard that need real sockets or real certificates, and therefore real time. */
#include <netinet/in.h>
#include <poll.h>

#include "client/lib/api.h"
#include "net/tls/tls_internal.h"
#include "tests/unit/client/lib/guard_fixture.h"

#define LONG_MS 60000

/* Returns a client with the certificate "dev1" of `cluster`. */
static struct lapse_client *open_client(const struct fake_cluster *cluster, struct lapse_client_options options)
{
    const struct tls_files files = fixture_files(cluster->pki, "dev1");
    struct lapse_client *client;
    struct lapse_error error;
    options.certificate = files.certificate;
    options.key = files.key;
    options.ca_file = files.ca_file;
    expect(lapse_is_ok(lapse_client_new(&options, &client, &error)), "%s", error.message);
    return client;
}

/* --- Sockets ------------------------------------------------------------------------------------------------------ */

struct watch_counts {
    atomic_uint n_progress, n_ends;
};

static void count_progress(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    (void)epoch, (void)revision, (void)time_ms;
    ((struct watch_counts *)arg)->n_progress++;
}

static void count_end(void *arg, const struct lapse_error *why)
{
    (void)why;
    ((struct watch_counts *)arg)->n_ends++;
}

Test(watch, reconnects_within_the_retry_budget_while_its_connections_are_closed)
{
    enum { ATTEMPTS = 20, BURST = 7, BACKOFF_MS = 20 };
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    expect_eq(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)), 0);
    expect_eq(bind(listener, (struct sockaddr *)&address, sizeof address), 0);
    expect_eq(getsockname(listener, (struct sockaddr *)&address, &(socklen_t){sizeof address}), 0);
    expect_eq(listen(listener, ATTEMPTS), 0);
    char endpoint[32];
    (void)snprintf(endpoint, sizeof endpoint, "127.0.0.1:%u", ntohs(address.sin_port));
    struct fake_cluster *cluster = fake_cluster_new();
    struct lapse_client *client =
        open_client(cluster, (struct lapse_client_options){.endpoints = endpoint, .backoff_max_ms = BACKOFF_MS});
    struct lapse_watch *watch;
    struct watch_counts counts = {0};
    const struct lapse_watch_callbacks callbacks = {.on_progress = count_progress, .on_end = count_end};
    const int64_t started_ms = clock_boot_ms();
    expect(lapse_is_ok(lapse_watch_start(client, &(struct lapse_watch_options){0}, &callbacks, &counts, &watch, NULL)));
    for (int i = 0; i < ATTEMPTS; i++)
        expect_eq(close(accept(listener, NULL, NULL)), 0);
    expect_geq(clock_boot_ms() - started_ms, (ATTEMPTS - BURST) * 2 * BACKOFF_MS,
               "after the burst, each attempt waits for four backoffs, of which half may be jitter");
    expect_eq(close(listener), 0);
    fake_node_start(cluster, ntohs(address.sin_port));
    WAIT_UNTIL(counts.n_progress > 0);
    lapse_watch_stop(watch);
    lapse_client_free(client);
    expect_eq(atomic_load(&counts.n_ends), 1);
    fake_cluster_free(cluster);
}

/* The frozen node is a socket whose connections only the kernel accepts. With this lease, the usual wait for a node is
 * longer than the handshake timeout. */
Test(guard, a_starting_guard_registers_elsewhere_before_its_handshake_at_a_frozen_node_times_out)
{
    struct fixture f;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    const int frozen = socket(AF_INET, SOCK_STREAM, 0);
    char endpoints[64];
    expect(bind(frozen, (struct sockaddr *)&address, len) == 0 && listen(frozen, 8) == 0);
    expect_eq(getsockname(frozen, (struct sockaddr *)&address, &len), 0);
    for (bool has_chosen_frozen = false; !has_chosen_frozen; end(&f)) {
        prepare(&f);
        (void)snprintf(endpoints, sizeof endpoints, "127.0.0.1:%u,%s", ntohs(address.sin_port),
                       fake_endpoints(f.edge->cluster));
        f.options.client.endpoints = endpoints;
        f.options.lease_ms = 60000;
        fake_edge_mute(f.node, true); /* A lease renewal would close the other connections. */
        open_guard(&f);
        WAIT_UNTIL(fake_edge_streams(f.node) > 0);
        has_chosen_frozen = poll(&(struct pollfd){.fd = frozen, .events = POLLIN}, 1, 0) == 1;
        if (has_chosen_frozen) {
            struct pollfd handshake = {.fd = accept(frozen, NULL, NULL), .events = POLLRDHUP};
            expect_eq(poll(&handshake, 1, 0), 0, "the guard has waited for the handshake timeout");
            expect_eq(close(handshake.fd), 0);
        }
    }
    expect_eq(close(frozen), 0);
}

/* --- Certificates ------------------------------------------------------------------------------------------------- */

Test(client, an_untrusted_client_fails_immediately)
{
    struct fake_cluster *cluster = fake_cluster_new(), *other = fake_cluster_new();
    fake_node_start(cluster, 0);
    struct lapse_client *client =
        open_client(other, (struct lapse_client_options){.endpoints = fake_endpoints(cluster)});
    const struct lapse_end_args args = {.grant_id = fake_edge_id(1), .reason = "left"};
    struct lapse_mutation done;
    struct lapse_error error;
    expect_eq(lapse_revoke(client, &args, LONG_MS, &done, &error).code, LAPSE_UNAUTHENTICATED, "%s", error.message);
    lapse_client_free(client);
    fake_cluster_free(cluster);
    fake_cluster_free(other);
}

Test(client, invalid_options_are_rejected_with_the_next_step)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct tls_files files = fixture_files(cluster->pki, "dev1");
    static const char *const bad[] = {"",         "127.0.0.1", "127.0.0.1:", ":7400", "127.0.0.1:0", "127.0.0.1:65536",
                                      "::1:7400", "a:1,",      "a:1,,b:2",   "a:7x",  "a b:1",       "[]:1"};
    struct lapse_client *client = NULL;
    struct lapse_error error;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct lapse_client_options options = {bad[i], files.certificate, files.key, files.ca_file};
        expect_eq(lapse_client_new(&options, &client, &error).code, LAPSE_INVALID_ARGUMENT, "\"%s\"", bad[i]);
    }
    struct lapse_client_options missing = {"[::1]:7400", "/nonexistent.pem", files.key, files.ca_file};
    expect_eq(lapse_client_new(&missing, &client, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "/nonexistent.pem"), "%s", error.message);
    expect_null(client);
    fake_cluster_free(cluster);
}

Test(guard, accepts_new_certificates_although_the_local_clock_is_slow)
{
    struct fixture f;
    prepare(&f);
    f.edge->time_base_us = (clock_wall_ms() + 3600000) * 1000 - clock_boot_us();
    open_guard(&f);
    ready(&f);
    expect_gt(tls_latest_ms(), clock_wall_ms() + 3500000);
    end(&f);
}

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    expect_not_null(file);
    expect_geq(fputs(text, file), 0);
    expect_eq(fclose(file), 0);
}

Test(guard, switches_to_a_renewed_certificate_and_keeps_deciding)
{
    struct fixture f;
    struct lapse_error error = {0};
    begin(&f);
    expect_eq(unlink(f.options.client.certificate), 0);
    expect_eq(unlink(f.options.client.key), 0);
    fixture_issue(f.edge->cluster->pki, "edge/eu-1", "edge");
    expect(lapse_is_ok(lapse_guard_reload(f.guard, &error)), "%s", error.message);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2);
    expect_arr_eq(f.edge->messages.registrations[0].instance, f.edge->messages.registrations[1].instance, 16);
    expect_eq(f.edge->messages.registrations[1].revision, 11, "the guard resumes at its revision");
    ready(&f);
    expect(permits(&f));
    uint64_t revision = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, f.edge->messages.enforced >= revision);
    expect_not(permits(&f));
    end(&f);
}

Test(guard, keeps_its_certificate_when_the_renewed_one_is_invalid)
{
    struct fixture f;
    struct lapse_error error = {0};
    begin(&f);
    write_file(f.options.client.certificate, "-----BEGIN CERTIFICATE-----\n");
    lapse_result result = lapse_guard_reload(f.guard, &error);
    expect_not(lapse_is_ok(result));
    expect_not_null(strstr(error.message, f.options.client.certificate), "%s", error.message);
    fake_edge_progress(f.edge, 5000);
    WAIT_FOR(f.edge, f.edge->messages.enforced == 5000);
    expect_eq(f.edge->messages.n_registrations, 1, "the stream is still the first");
    fake_edge_disconnect(f.node); /* A new connection also uses the last valid certificate. */
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2);
    ready(&f);
    expect(permits(&f));
    end(&f);
}
