/* Tests which peers TLS accepts: handshakes, rejections, reloads and files. Uses real sockets and a real event loop. */
#include <arpa/inet.h>
#include <fcntl.h>

#include "net/limits.h"
#include "net/tls/limits.h"
#include "tests/unit/net/tls_harness.h"
#include "tests/unit/net/reserved_port.h"

TestSuite(tls, .init = set_up, .fini = tear_down, .timeout = TEST_TIMEOUT_S);

/* --- handshakes --------------------------------------------------------------------------------------------------- */

Test(tls, two_peers_of_one_domain_authenticate_each_other)
{
    struct end client = {0};
    listen_as("node", NULL);
    connect_as("user", "spiffe://example.org/lapse/node/1", &client);
    RUN_UNTIL(client.opened && server.opened);
    expect_str_eq(client.peer.principal, "spiffe://example.org/lapse/node/1");
    expect_str_eq(server.peer.principal, "spiffe://example.org/user/dev1");
    expect_not_null(strstr(server.peer.address, "127.0.0.1:"));
    expect_str_eq(SSL_get_version(((struct tls_stream *)server.stream)->ssl), "TLSv1.3");
    close_both(&client);
    expect_eq(client.why.code, LAPSE_OK);
    expect_eq(server.why.code, LAPSE_UNAVAILABLE);
}

Test(tls, a_name_is_resolved_and_its_addresses_are_tried)
{
    struct end client = {0};
    struct lapse_error error = {0};
    struct tls_identity *identity = fixture_identity(dir, "user");
    listen_as("node", NULL); /* Listens on 127.0.0.1 only, but "localhost" may resolve to ::1 first. */
    expect(lapse_is_ok(tls_connect(&loop, "localhost", tls_listener_port(listener), NULL, identity, &options, handler,
                                   &client, &client.stream, &error)));
    tls_identity_unref(identity);
    RUN_UNTIL((client.opened && server.opened) || client.closed);
    expect(client.opened, "%s", client.why.message);
    close_both(&client);
}

Test(tls, a_closed_port_is_unavailable)
{
    struct end client = {0};
    connect_to(reserve_port(), "user", NULL, &client);
    RUN_UNTIL(client.closed);
    expect_eq(client.why.code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(client.why.message, "connection refused"), "%s", client.why.message);
}

Test(tls, a_client_without_a_certificate_is_refused)
{
    listen_as("node", NULL);
    refuse_client((struct raw){.alpn = ALPN}, LAPSE_CANCELLED, "presented no certificate");
}

Test(tls, a_client_of_another_ca_is_refused)
{
    char *mine = dir;
    listen_as("node", NULL);
    dir = fixture_ca("example.org");
    fixture_issue(dir, "user/dev1", "user");
    refuse_client((struct raw){.certificate = "user", .alpn = ALPN}, LAPSE_UNAUTHENTICATED,
                  "signed by an untrusted CA; compare ca.pem on both sides");
    fixture_remove(dir);
    dir = mine;
}

Test(tls, an_expired_client_is_refused)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .from_s = -7200, .until_s = -60},
                   "has expired");
}

Test(tls, a_client_from_the_future_is_refused)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .from_s = 3600, .until_s = 7200},
                   "not valid yet");
}

Test(tls, a_host_whose_clock_may_be_slow_accepts_a_new_certificate)
{
    struct raw raw = {.certificate = "crafted", .alpn = ALPN, .socket = -1};
    struct fixture_leaf leaf = {.names = "URI:spiffe://example.org/user/a", .from_s = 3600, .until_s = 14400};
    tls_set_latest(tls_time_ms() + 7200 * 1000);
    listen_as("node", NULL);
    fixture_craft(dir, "crafted", &leaf);
    raw.port = tls_listener_port(listener);
    raw_start(&raw);
    RUN_UNTIL(server.opened || server.closed);
    expect(server.opened, "%s", server.why.message);
    struct tls_identity *identity = fixture_identity(dir, "node");
    expect(tls_stream_still_valid(server.stream, identity));
    tls_identity_unref(identity);
    stream_close(server.stream, NULL);
    RUN_UNTIL(server.closed);
    raw_join(&raw);
    server = (struct end){0};
    leaf.from_s = 7300;
    fixture_craft(dir, "crafted", &leaf);
    refuse_client((struct raw){.certificate = "crafted", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "not valid yet");
}

Test(tls, a_future_own_certificate_implies_a_slow_clock_and_peers_of_that_day_are_accepted)
{
    struct end client = {0};
    struct fixture_leaf leaf = {.names = "URI:spiffe://example.org/user/a", .from_s = 3600, .until_s = 20 * 86400};
    listen_as("node", NULL);
    fixture_craft(dir, "crafted", &leaf);
    connect_as("crafted", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    close_both(&client);
    server.closed = false;
    leaf.from_s = 3600 + 86400 + 60;
    fixture_craft(dir, "crafted", &leaf);
    refuse_client((struct raw){.certificate = "crafted", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "not valid yet");
}

Test(tls, a_host_whose_clock_may_be_slow_rejects_expired_certificates)
{
    tls_set_latest(tls_time_ms() + 7200 * 1000);
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .from_s = -7200, .until_s = -60},
                   "has expired");
}

Test(tls, a_client_with_two_uri_names_is_refused)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/a,URI:spiffe://example.org/user/b"},
                   "has 2 URI names");
}

Test(tls, a_client_without_a_uri_name_is_refused)
{
    refuse_crafted((struct fixture_leaf){.names = "DNS:a.example.org"}, "has 0 URI names");
}

Test(tls, a_client_whose_name_is_no_spiffe_id_is_refused)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/../lapse"}, "not a SPIFFE ID");
}

Test(tls, a_client_of_a_foreign_trust_domain_is_refused)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org.evil.org/user/a"},
                   "not in the trust domain example.org");
}

Test(tls, a_ca_posing_as_a_client_is_refused)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .constraints = "critical,CA:TRUE"},
                   "needs a leaf");
}

Test(tls, a_server_only_certificate_is_no_client)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .usage = "serverAuth"},
                   "not valid for this purpose");
}

Test(tls, a_certificate_without_extended_key_usage_is_no_client)
{
    refuse_crafted((struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .usage = ""}, "lacks clientAuth");
}

Test(tls, a_tls_1_2_client_is_refused)
{
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "user", .alpn = ALPN, .version = TLS1_2_VERSION}, LAPSE_UNAUTHENTICATED,
                  "does not support TLS 1.3");
}

Test(tls, a_client_of_another_protocol_is_refused)
{
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "user", .alpn = "h3"}, LAPSE_UNAUTHENTICATED, "ALPN");
}

Test(tls, a_client_that_names_no_protocol_is_refused)
{
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "user"}, LAPSE_UNAUTHENTICATED, "ALPN");
    expect_not(server.opened);
}

Test(tls, a_denied_thumbprint_is_refused)
{
    char print[65];
    thumbprint_of("user.pem", print);
    listen_as("node", write_deny_list(print));
    refuse_client((struct raw){.certificate = "user", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "on the deny list");
}

Test(tls, a_denied_principal_is_refused)
{
    listen_as("node", write_deny_list("spiffe://example.org/user/dev1"));
    refuse_client((struct raw){.certificate = "user", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "on the deny list");
}

Test(tls, revoking_a_certificate_closes_its_streams)
{
    struct lapse_error error = {0};
    struct end end = {0};
    listen_as("node", NULL);
    connect_as("user", NULL, &end);
    RUN_UNTIL(end.opened && server.opened);
    struct tls_identity *before = fixture_identity(dir, "node");
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "user.pem"), NULL, &error)), "%s", error.message);
    expect(tls_stream_still_valid(server.stream, before));
    struct tls_identity *after = fixture_identity(dir, "node");
    expect_not(tls_stream_still_valid(server.stream, after));
    tls_identity_unref(before);
    tls_identity_unref(after);
    stream_close(server.stream, NULL);
    RUN_UNTIL(end.closed && server.closed);
}

Test(tls, a_revoked_certificate_is_refused)
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "user.pem"), NULL, &error)), "%s", error.message);
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "user", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "was revoked");
}

Test(tls, a_server_whose_certificate_was_revoked_is_refused)
{
    struct lapse_error error = {0};
    struct end end = {0};
    listen_as("node", NULL);
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "node.pem"), NULL, &error)), "%s", error.message);
    connect_as("user", NULL, &end);
    RUN_UNTIL(end.closed);
    expect_not(end.opened);
}

static void send_plain(const char *text)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(tls_listener_port(listener))};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    expect_eq(connect(fd, (struct sockaddr *)&address, sizeof address), 0);
    expect_eq(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    RUN_UNTIL(server.closed);
    (void)close(fd);
}

Test(tls, plain_text_is_refused)
{
    listen_as("node", NULL);
    send_plain("GET / HTTP/1.1\r\n\r\n");
    expect_eq(server.why.code, LAPSE_UNAUTHENTICATED);
    expect_not_null(strstr(server.why.message, "plain HTTP"), "%s", server.why.message);
    server.closed = false;
    send_plain("\x01\x02garbage garbage garbage garbage garbage");
    expect_eq(server.why.code, LAPSE_UNAUTHENTICATED);
}

Test(tls, a_silent_client_is_disconnected_by_the_handshake_timeout)
{
    options.handshake_timeout_ms = 50;
    listen_as("node", NULL);
    send_plain("");
    expect_eq(server.why.code, LAPSE_DEADLINE_EXCEEDED);
}

Test(tls, a_connection_burst_is_accepted_a_few_per_iteration)
{
    enum { BURST_SIZE = 60 };
    static struct end clients[BURST_SIZE];
    unsigned most = 0;
    is_burst = true;
    listen_as("node", NULL);
    for (size_t i = 0; i < BURST_SIZE; i++)
        connect_as("user", NULL, &clients[i]);
    while (burst_opened < BURST_SIZE) {
        unsigned before = burst_opened;
        (void)uv_run(&loop, UV_RUN_ONCE);
        most = burst_opened - before > most ? burst_opened - before : most;
    }
    expect_leq(most, LIMIT_HANDSHAKE_STEPS);
    for (size_t i = 0; i < BURST_SIZE; i++)
        stream_close(clients[i].stream, NULL);
    RUN_UNTIL(burst_closed == BURST_SIZE);
}

Test(tls, a_loop_that_was_busy_before_a_connect_does_not_shorten_its_deadline)
{
    struct end client = {0};
    options.connect_timeout_ms = 100;
    listen_as("node", NULL);
    (void)usleep(300 * 1000); /* libuv's cached time does not advance during this sleep. */
    connect_as("user", NULL, &client);
    RUN_UNTIL((client.opened && server.opened) || client.closed);
    expect(client.opened, "%s", client.why.message);
    close_both(&client);
}

/* --- server verification by the client ---------------------------------------------------------------------------- */

Test(tls, a_server_that_is_not_the_expected_one_is_refused)
{
    refuse_server((struct fixture_leaf){.names = "URI:spiffe://example.org/lapse/node/2"},
                  "spiffe://example.org/lapse/node/1", "is spiffe://example.org/lapse/node/2, not");
}

Test(tls, a_server_with_a_longer_name_than_expected_is_refused)
{
    refuse_server((struct fixture_leaf){.names = "URI:spiffe://example.org/lapse/node/11"},
                  "spiffe://example.org/lapse/node/1", "not spiffe://example.org/lapse/node/1");
}

Test(tls, a_server_outside_of_the_expected_prefix_is_refused)
{
    refuse_server((struct fixture_leaf){.names = "URI:spiffe://example.org/lapse/other/1"},
                  "spiffe://example.org/lapse/node/*", "not spiffe://example.org/lapse/node/*");
}

Test(tls, a_user_posing_as_a_node_is_refused)
{
    refuse_server((struct fixture_leaf){.names = "URI:spiffe://example.org/user/dev1"}, NULL, "not a Lapse node");
}

Test(tls, a_client_only_certificate_is_no_server)
{
    refuse_server((struct fixture_leaf){.names = "URI:spiffe://example.org/lapse/node/1", .usage = "clientAuth"}, NULL,
                  "not valid for this purpose");
}

Test(tls, an_expired_server_is_refused)
{
    refuse_server((struct fixture_leaf){.names = "URI:spiffe://example.org/lapse/node/1", .from_s = -9, .until_s = -5},
                  NULL, "has expired");
}

Test(tls, a_rejected_client_receives_the_reason)
{
    struct end client = {0};
    listen_as("node", write_deny_list("spiffe://example.org/user/dev1"));
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(client.why.code, LAPSE_UNAUTHENTICATED);
    expect_not_null(strstr(client.why.message, "see its log for the reason"), "%s", client.why.message);
}

/* --- reload ------------------------------------------------------------------------------------------------------- */

static struct tls_identity *denying_identity(const char *word)
{
    struct lapse_error error = {0};
    struct tls_identity *identity = NULL;
    struct tls_files files = fixture_files(dir, "node");
    files.deny_list = write_deny_list(word);
    expect(lapse_is_ok(tls_identity_load(&files, &identity, &error)), "%s", error.message);
    return identity;
}

Test(tls, a_reloaded_identity_finds_old_streams_invalid_and_refuses_new_ones)
{
    struct end first = {0}, second = {0};
    listen_as("node", NULL);
    connect_as("user", NULL, &first);
    RUN_UNTIL(first.opened && server.opened);
    struct tls_identity *harmless = denying_identity("spiffe://example.org/user/other");
    expect(tls_stream_still_valid(server.stream, harmless));
    tls_identity_unref(harmless);

    struct tls_identity *denying = denying_identity("spiffe://example.org/user/dev1");
    tls_listener_set_identity(listener, denying);
    expect_not(tls_stream_still_valid(server.stream, denying));
    tls_identity_unref(denying);
    stream_close(server.stream, NULL);
    RUN_UNTIL(first.closed && server.closed);
    connect_as("user", NULL, &second);
    RUN_UNTIL(second.closed && server.closed);
    expect_eq(second.why.code, LAPSE_UNAUTHENTICATED);
}

Test(tls, a_removed_ca_invalidates_old_streams)
{
    struct end client = {0};
    char *other = fixture_ca("example.org");
    listen_as("node", NULL);
    fixture_issue(other, "lapse/node/1", "node");
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    struct tls_identity *identity = fixture_identity(other, "node");
    expect_not(tls_stream_still_valid(server.stream, identity));
    tls_identity_unref(identity);
    fixture_remove(other);
    close_both(&client);
}

/* --- files -------------------------------------------------------------------------------------------------------- */

static void refuse_files(struct tls_files files, const char *message)
{
    struct tls_identity *identity = NULL;
    struct lapse_error error = {0};
    expect_not(lapse_is_ok(tls_identity_load(&files, &identity, &error)));
    expect_null(identity);
    expect_not_null(strstr(error.message, message), "%s", error.message);
}

Test(tls, an_identity_knows_its_principal_and_domain)
{
    struct tls_identity *identity = fixture_identity(dir, "user");
    expect_str_eq(tls_identity_principal(identity), "spiffe://example.org/user/dev1");
    expect_str_eq(tls_identity_domain(identity), "example.org");
    tls_identity_unref(identity);
    tls_identity_unref(NULL);
}

Test(tls, the_root_is_not_sent_but_an_intermediate_in_the_ca_file_is)
{
    struct end client = {0};
    struct fixture_leaf authority = {.constraints = "critical,CA:TRUE", .usage = ""};
    fixture_craft_root(dir, "root", &authority);
    fixture_append(dir, "ca.pem", "root.pem");
    authority.signer = "root";
    fixture_craft(dir, "middle", &authority);
    X509 *middle = fixture_read_certificate(fixture_path(dir, "middle.pem"));
    EVP_PKEY *key = fixture_read_key(fixture_path(dir, "middle.key"));
    fixture_sign(dir, "below", &(struct fixture_leaf){.names = "URI:spiffe://example.org/user/dev2"}, middle, key);
    listen_as("node", NULL);
    /* The server has already loaded ca.pem without this intermediate CA. */
    fixture_append(dir, "ca.pem", "middle.pem");
    connect_as("below", NULL, &client);
    RUN_UNTIL(client.opened && (server.opened || server.closed));
    expect(server.opened, "%s", server.why.message);
    expect_eq(sk_X509_num(SSL_get_peer_cert_chain(((struct tls_stream *)client.stream)->ssl)), 1, "the leaf");
    expect_eq(sk_X509_num(SSL_get_peer_cert_chain(((struct tls_stream *)server.stream)->ssl)), 1, "besides the leaf");
    uint8_t key_sha256[32];
    EVP_PKEY *shown = fixture_read_key(fixture_path(dir, "below.key"));
    certificate_key_sha256(shown, key_sha256);
    expect_arr_eq(server.peer.key_sha256, key_sha256, sizeof key_sha256);
    EVP_PKEY_free(shown);
    EVP_PKEY_free(key);
    X509_free(middle);
    close_both(&client);
}

Test(tls, files_are_parsed_again_only_when_they_have_changed)
{
    struct tls_files files = fixture_files(dir, "user");
    struct tls_identity *mine = NULL, *other = NULL;
    expect(lapse_is_ok(tls_identity_renew(&files, TLS_USE_CLIENT, &mine, NULL)) &&
           lapse_is_ok(tls_identity_renew(&files, TLS_USE_CLIENT, &other, NULL)));
    expect(lapse_is_ok(tls_identity_renew(&files, TLS_USE_CLIENT, &mine, NULL)));
    expect_eq(mine, other);
    fixture_append(dir, "ca.pem", "node.pem");
    expect(lapse_is_ok(tls_identity_renew(&files, TLS_USE_CLIENT, &mine, NULL)));
    expect(mine != other);
    tls_identity_unref(other);
    other = NULL;
    expect_eq(chmod(files.key, 0644), 0);
    expect_not(lapse_is_ok(tls_identity_renew(&files, TLS_USE_CLIENT, &other, NULL)),
               "files that another identity has parsed are still checked");
    tls_identity_unref(mine);
}

/* An expired CA certificate may be part of the chain that is sent to peers, and its replacement may already be in the
 * same file. */
Test(tls, files_are_parsed_again_once_when_a_ca_has_expired)
{
    fixture_craft_root(dir, "brief", &(struct fixture_leaf){.constraints = "critical,CA:TRUE", .usage = ""});
    fixture_append(dir, "ca.pem", "brief.pem");
    struct tls_files files = fixture_files(dir, "user");
    struct tls_identity *mine = NULL;
    expect(lapse_is_ok(tls_identity_renew(&files, TLS_USE_CLIENT, &mine, NULL)));
    for (int i = 0; i < 2; i++) {
        struct tls_identity *before = tls_identity_ref(mine);
        tls_set_time(tls_time_ms() + 2 * 3600 * 1000);
        expect(lapse_is_ok(tls_identity_renew(&files, TLS_USE_CLIENT, &mine, NULL)));
        expect_eq(mine != before, i == 0);
        tls_identity_unref(before);
    }
    tls_set_time(tls_time_ms() - 4 * 3600 * 1000);
    tls_identity_unref(mine);
}

Test(tls, a_key_that_others_can_read_is_refused)
{
    expect_eq(chmod(fixture_path(dir, "user.key"), 0644), 0);
    refuse_files(fixture_files(dir, "user"), "chmod 600");
}

Test(tls, unusable_files_are_refused_by_name)
{
    struct tls_files files = fixture_files(dir, "user");
    files.key = fixture_path(dir, "node.key");
    refuse_files(files, "does not belong to the certificate");
    refuse_files(fixture_files(dir, "nobody"), "nobody.pem");
    files = fixture_files(dir, "user");
    files.ca_file = fixture_path(dir, "user.key");
    refuse_files(files, "user.key:1: a CA file must contain no private key");
    files = fixture_files(dir, "user");
    files.certificate = fixture_path(dir, "ca.pem");
    refuse_files(files, "needs a leaf");
    files = fixture_files(dir, "user");
    files.deny_list = write_deny_list("DEADBEEF");
    refuse_files(files, "deny:4");
    fixture_craft(dir, "old",
                  &(struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .from_s = -9, .until_s = -5});
    refuse_files(fixture_files(dir, "old"), "has expired");
}

Test(tls, a_port_in_use_is_an_error_unless_it_is_shared)
{
    struct lapse_error error = {0};
    struct tls_listener *second = NULL;
    struct tls_identity *identity = fixture_identity(dir, "node");
    listen_as("node", NULL);
    uint16_t port = tls_listener_port(listener);
    expect_eq(
        tls_listen(&loop, "127.0.0.1", port, TLS_PORT_ALONE, identity, &options, on_accept, NULL, &second, &error).code,
        LAPSE_UNAVAILABLE);
    expect_not_null(strstr(error.message, "address already in use"), "%s", error.message);
    tls_listener_close(listener, NULL, NULL);
    expect(lapse_is_ok(
        tls_listen(&loop, "127.0.0.1", 0, TLS_PORT_FIRST, identity, &options, on_accept, NULL, &listener, &error)));
    port = tls_listener_port(listener);
    expect_eq(
        tls_listen(&loop, "127.0.0.1", port, TLS_PORT_FIRST, identity, &options, on_accept, NULL, &second, &error).code,
        LAPSE_UNAVAILABLE, "another process's shared port is not shared with it");
    expect(lapse_is_ok(
        tls_listen(&loop, "127.0.0.1", port, TLS_PORT_NEXT, identity, &options, on_accept, NULL, &second, &error)));
    tls_listener_close(second, NULL, NULL);
    tls_identity_unref(identity);
}

/* --- unauthenticated connections ---------------------------------------------------------------------------------- */

#define PENDING_MAX 8

/* Opens a connection from 127.0.0.`host` that sends nothing. */
static int connect_silently(uint8_t host)
{
    struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK - 1 + host)};
    const struct sockaddr_in to = {.sin_family = AF_INET,
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
                                   .sin_port = htons(tls_listener_port(listener))};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    expect(fd >= 0 && bind(fd, (struct sockaddr *)&from, sizeof from) == 0);
    expect_eq(connect(fd, (const struct sockaddr *)&to, sizeof to), 0);
    return fd;
}

static int come_silently(uint8_t host)
{
    unsigned before = accepted;
    int fd = connect_silently(host);
    RUN_UNTIL(accepted > before);
    return fd;
}

static bool was_sent_away(int fd)
{
    char byte;
    return recv(fd, &byte, 1, MSG_DONTWAIT) == 0 || errno != EAGAIN;
}

Test(tls, G8_silent_unauthenticated_connections_evict_each_other_and_block_no_client)
{
    struct end client = {0};
    int silent[3 * PENDING_MAX];
    options.pending_max = PENDING_MAX;
    listen_as("node", NULL);
    is_burst = true;
    int other = come_silently(3);
    for (int i = 0; i < 2 * PENDING_MAX; i++)
        silent[i] = come_silently(2);
    expect(was_sent_away(silent[0]) && !was_sent_away(silent[2 * PENDING_MAX - 1]));
    expect_not(was_sent_away(other), "a client that fills all slots evicts only its own connections");
    is_burst = false;
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    tls_stream_mark_known(server.stream);
    is_burst = true;
    for (int i = 2 * PENDING_MAX; i < 3 * PENDING_MAX; i++)
        silent[i] = come_silently(1);
    expect_not(server.closed, "an authenticated client has a different kind of slot");
    is_burst = false;
    close_both(&client);
    for (int i = 0; i < 3 * PENDING_MAX; i++)
        (void)close(silent[i]);
    (void)close(other);
}

Test(tls, a_waiting_connection_gets_a_slot_even_if_the_loop_is_late_and_idle)
{
    int silent[2];
    options.pending_max = 1;
    options.pending_grace_ms = 2400;
    listen_as("node", NULL);
    is_burst = true;
    silent[0] = come_silently(1);
    silent[1] = connect_silently(1);
    while (accepted < 2) {
        (void)uv_run(&loop, UV_RUN_ONCE);
        (void)usleep(20 * 1000);
    }
    expect_eq(burst_timed_out, 0);
    (void)close(silent[0]);
    (void)close(silent[1]);
}

Test(tls, of_two_pending_connections_from_one_address_the_one_with_a_certificate_stays)
{
    struct end client = {0};
    int silent[2 * PENDING_MAX];
    options.pending_max = PENDING_MAX;
    /* With this short grace period, the listener evicts pending connections by their handshake progress, not by their
     * arrival time. */
    options.pending_grace_ms = 1;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    is_burst = true;
    for (int i = 0; i < 2 * PENDING_MAX; i++)
        silent[i] = come_silently(1);
    expect_not(server.closed);
    expect(was_sent_away(silent[0]));
    is_burst = false;
    close_both(&client);
    for (int i = 0; i < 2 * PENDING_MAX; i++)
        (void)close(silent[i]);
}

Test(tls, simultaneous_clients_do_not_evict_each_other)
{
    static struct end clients[6 * PENDING_MAX];
    options.pending_max = PENDING_MAX;
    /* Long enough for all handshakes on a busy machine. */
    options.handshake_timeout_ms = options.connect_timeout_ms = options.pending_grace_ms = 100000;
    listen_as("node", NULL);
    is_burst = true;
    for (size_t i = 0; i < ARRAY_LEN(clients); i++)
        connect_as("user", NULL, &clients[i]);
    RUN_UNTIL(burst_opened == ARRAY_LEN(clients));
    expect_eq(burst_closed, 0);
    expect_eq(accepted, ARRAY_LEN(clients));
    for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
        stream_close(clients[i].stream, NULL);
        RUN_UNTIL(clients[i].closed);
    }
}

Test(tls, in_a_burst_slow_clients_get_more_time_but_cannot_prolong_it)
{
    struct end client = {0};
    int silent[PENDING_MAX + 1];
    options.pending_max = PENDING_MAX;
    options.pending_grace_ms = 600; /* A silent connection gets 50 ms, or 400 ms during a reconnect burst. */
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    tls_stream_mark_known(server.stream);
    expect_eq(listener->pending.burst_until, 0);
    for (int i = 0; i < 1000; i++)
        tls_listener_extend_burst(listener);
    uint64_t began = uv_now(&loop);
    is_burst = true;
    for (int i = 0; i <= PENDING_MAX; i++)
        silent[i] = come_silently(1);
    expect(was_sent_away(silent[0]));
    expect_geq(uv_now(&loop) - began, 400);
    expect_eq(listener->pending.burst_until, began + 4 * 600, "it can't be saved up");
    is_burst = false;
    close_both(&client);
    for (int i = 0; i <= PENDING_MAX; i++)
        (void)close(silent[i]);
}

/* --- handshakes under overload ------------------------------------------------------------------------------------ */

/* A client whose handshake advances only when the test calls SSL_connect. */
struct hello {
    int fd;
    SSL *ssl;
};

/* Sends a ClientHello from 127.0.0.`host`, without running the server's loop. */
static struct hello send_hello(uint8_t host)
{
    static const unsigned char alpn[] = "\x0c" ALPN;
    char path[300];
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    (void)snprintf(path, sizeof path, "%s/user.pem", dir);
    expect_eq(SSL_CTX_use_certificate_chain_file(context, path), 1);
    (void)snprintf(path, sizeof path, "%s/user.key", dir);
    expect_eq(SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM), 1);
    struct hello hello = {connect_silently(host), SSL_new(context)};
    SSL_CTX_free(context);
    expect_eq(fcntl(hello.fd, F_SETFL, O_NONBLOCK), 0);
    expect(SSL_set_fd(hello.ssl, hello.fd) == 1 && SSL_set_alpn_protos(hello.ssl, alpn, sizeof alpn - 1) == 0);
    expect_eq(SSL_get_error(hello.ssl, SSL_connect(hello.ssl)), SSL_ERROR_WANT_READ);
    return hello;
}

static unsigned count_responses(const struct hello *hellos, size_t n)
{
    unsigned responses = 0;
    char byte;
    for (size_t i = 0; i < n; i++)
        responses += recv(hellos[i].fd, &byte, 1, MSG_PEEK) == 1;
    return responses;
}

static void close_hellos(struct hello *hellos, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        SSL_free(hellos[i].ssl);
        (void)close(hellos[i].fd);
    }
}

Test(tls, a_client_that_has_left_gets_no_handshake)
{
    listen_as("node", NULL);
    is_burst = true;
    struct hello hellos[] = {send_hello(1), send_hello(1)};
    expect_eq(shutdown(hellos[0].fd, SHUT_WR), 0);
    RUN_UNTIL(burst_closed == 1 && count_responses(&hellos[1], 1) == 1);
    expect_eq(count_responses(&hellos[0], 1), 0);
    close_hellos(hellos, ARRAY_LEN(hellos));
}

Test(tls, the_time_in_the_listen_backlog_counts_against_the_handshake_timeout)
{
    options.handshake_timeout_ms = 100;
    listen_as("node", NULL);
    struct hello hello = send_hello(1);
    (void)usleep(150 * 1000);
    RUN_UNTIL(server.closed);
    expect_eq(server.why.code, LAPSE_DEADLINE_EXCEEDED);
    expect_eq(count_responses(&hello, 1), 0);
    close_hellos(&hello, 1);
}

/* More handshakes than one loop iteration serves, and fewer than it accepts. */
#define AHEAD (LIMIT_HANDSHAKE_STEPS + 4)
_Static_assert(AHEAD < LIMIT_ACCEPTS, "one iteration must accept all clients");

/* Expects that the last client gets its response before the last of the clients that connected earlier. */
static void expect_last_to_overtake(struct hello hellos[AHEAD + 1])
{
    RUN_UNTIL(count_responses(&hellos[AHEAD], 1) == 1);
    expect_lt(count_responses(hellos, AHEAD), AHEAD);
}

Test(tls, G8_the_handshakes_of_one_address_do_not_delay_another_address)
{
    struct hello hellos[AHEAD + 1];
    options.pending_max = 2 * AHEAD;
    listen_as("node", NULL);
    is_burst = true;
    for (size_t i = 0; i <= AHEAD; i++)
        hellos[i] = send_hello(i < AHEAD ? 2 : 3);
    expect_last_to_overtake(hellos);
    RUN_UNTIL(count_responses(hellos, AHEAD) == AHEAD);
    close_hellos(hellos, ARRAY_LEN(hellos));
}

Test(tls, a_new_handshake_precedes_those_that_will_soon_time_out)
{
    struct hello hellos[AHEAD + 1];
    struct tls_stream *newest = NULL, *stream;
    options.pending_max = 2 * AHEAD;
    options.handshake_timeout_ms = 1000;
    listen_as("node", NULL);
    is_burst = true;
    for (size_t i = 0; i < AHEAD; i++)
        hellos[i] = send_hello(1);
    (void)usleep(550 * 1000);
    hellos[AHEAD] = send_hello(1);
    RUN_UNTIL(accepted == AHEAD + 1);
    /* Keep the last handshake from becoming late on a busy machine. */
    TAILQ_FOREACH (stream, &listener->pending.all, pending_entry)
        newest = stream;
    newest->settings.handshake_timeout_ms = 1000 * TEST_TIMEOUT_S;
    tls_stream_set_deadline(newest, 0);
    expect_last_to_overtake(hellos);
    close_hellos(hellos, ARRAY_LEN(hellos));
}

Test(tls, a_started_handshake_completes_before_new_ones_start)
{
    struct hello hellos[5 * LIMIT_HANDSHAKE_STEPS];
    listen_as("node", NULL);
    is_burst = true;
    struct hello started = send_hello(1);
    RUN_UNTIL(count_responses(&started, 1) == 1);
    for (size_t i = 0; i < ARRAY_LEN(hellos); i++)
        hellos[i] = send_hello(1);
    RUN_UNTIL(accepted == 1 + ARRAY_LEN(hellos));
    const unsigned before = count_responses(hellos, ARRAY_LEN(hellos));
    expect_eq(SSL_connect(started.ssl), 1);
    RUN_UNTIL(burst_opened == 1);
    expect_lt(count_responses(hellos, ARRAY_LEN(hellos)), before + LIMIT_HANDSHAKE_STEPS);
    close_hellos(&started, 1);
    close_hellos(hellos, ARRAY_LEN(hellos));
}

#define STEP_DELAY_MS 300

/* Stops the loop between reading a ClientHello and responding to it. libuv runs the newest check handle first. */
static void delay_queued_step(uv_check_t *check)
{
    if (!tls_handshakes_are_waiting(&listener->loop->handshakes))
        return;
    (void)usleep(STEP_DELAY_MS * 1000);
    uv_update_time(&loop);
    uv_close((uv_handle_t *)check, NULL);
}

Test(tls, a_handshake_that_had_to_wait_is_not_evicted_right_after_its_response)
{
    static uv_check_t check;
    options.pending_max = 1;
    options.pending_grace_ms = STEP_DELAY_MS / 3;
    listen_as("node", NULL);
    is_burst = true;
    expect(uv_check_init(&loop, &check) == 0 && uv_check_start(&check, delay_queued_step) == 0);
    struct hello hello = send_hello(1);
    const uint64_t began = uv_now(&loop);
    RUN_UNTIL(count_responses(&hello, 1) == 1);
    int next = come_silently(1);
    expect_geq(uv_now(&loop) - began, 2 * STEP_DELAY_MS);
    (void)close(next);
    close_hellos(&hello, 1);
}
