/* An intermediate CA as the trust anchor.
 *
 *   root -+- ours --- issuing
 *         +- sibling
 *
 * Unless a test adds to it, the CA file contains only `ours`. Crafted certificates are sent with their whole chain. */
#include "tests/unit/net/tls_harness.h"

#define OPERATOR "URI:spiffe://example.org/user/operator"
#define NODE "URI:spiffe://example.org/lapse/node/1"
#define UNTRUSTED "signed by an untrusted CA"

static struct fixture_leaf ca_below(const char *issuer)
{
    return (struct fixture_leaf){.constraints = "critical,CA:TRUE", .usage = "", .signer = issuer};
}

/* Appends only the first certificate of DIR/`file` to the CA file. */
static void add_to_ca_file(const char *file)
{
    X509 *certificate = fixture_read_certificate(fixture_path(dir, file));
    FILE *out = fopen(fixture_path(dir, "ca.pem"), "a");
    expect(out != NULL && PEM_write_X509(out, certificate) == 1 && fclose(out) == 0);
    X509_free(certificate);
}

/* Creates the CA `ours`, makes it the only certificate in the CA file, and issues the node and the user from it. */
static void create_anchor(struct fixture_leaf anchor)
{
    fixture_craft(dir, "ours", &anchor);
    expect_eq(unlink(fixture_path(dir, "ca.pem")), 0);
    add_to_ca_file("ours.pem");
    fixture_craft(dir, "node", &(struct fixture_leaf){.names = NODE, .signer = "ours"});
    fixture_craft(dir, "user", &(struct fixture_leaf){.names = OPERATOR, .signer = "ours"});
}

static void set_up_hierarchy(void)
{
    struct fixture_leaf root = ca_below(NULL), below_root = ca_below("root"), below_ours = ca_below("ours");
    set_up();
    fixture_craft_root(dir, "root", &root);
    fixture_craft(dir, "sibling", &below_root);
    create_anchor(below_root);
    fixture_craft(dir, "issuing", &below_ours);
}

TestSuite(tls_anchors, .init = set_up_hierarchy, .fini = tear_down, .timeout = TEST_TIMEOUT_S);

static struct fixture_leaf operator_from(const char *issuer)
{
    return (struct fixture_leaf){.names = OPERATOR, .signer = issuer};
}

/* Connects to the listener, and checks that the connection also passes the check that follows a reload. */
static void expect_accepted(const char *name)
{
    struct end client = {0};
    connect_as(name, NULL, &client);
    RUN_UNTIL((client.opened && server.opened) || (client.closed && server.closed));
    expect(client.opened && server.opened, "client: %s; server: %s", client.why.message, server.why.message);
    struct tls_identity *reloaded = fixture_identity(dir, "node");
    expect(tls_stream_still_valid(server.stream, reloaded) && tls_stream_still_valid(client.stream, reloaded));
    tls_identity_unref(reloaded);
    close_both(&client);
}

/* Removes the chain from DIR/`file`, leaving its first certificate. */
static void strip_chain(const char *file)
{
    X509 *leaf = fixture_read_certificate(fixture_path(dir, file));
    FILE *out = fopen(fixture_path(dir, file), "w");
    expect(out != NULL && PEM_write_X509(out, leaf) == 1 && fclose(out) == 0);
    X509_free(leaf);
}

Test(tls_anchors, certificates_from_the_intermediate_are_accepted_with_their_whole_chain)
{
    listen_as("node", NULL);
    expect_accepted("user");
}

Test(tls_anchors, a_ca_below_the_anchor_is_sent_from_the_ca_file)
{
    fixture_craft(dir, "deep", &(struct fixture_leaf){.names = OPERATOR, .signer = "issuing"});
    strip_chain("deep.pem");
    strip_chain("node.pem");
    listen_as("node", NULL);
    add_to_ca_file("issuing.pem"); /* The listener has already loaded the CA file without this CA. */
    expect_accepted("deep");
}

Test(tls_anchors, a_ca_below_the_anchor_completes_the_chain_of_a_peer)
{
    fixture_craft(dir, "deep", &(struct fixture_leaf){.names = OPERATOR, .signer = "issuing"});
    strip_chain("deep.pem");
    add_to_ca_file("issuing.pem");
    listen_as("node", NULL);
    struct raw raw = {.certificate = "deep", .alpn = ALPN, .socket = -1, .port = tls_listener_port(listener)};
    raw_start(&raw);
    RUN_UNTIL(server.opened || server.closed);
    expect(server.opened, "%s", server.why.message);
    stream_close(server.stream, NULL);
    RUN_UNTIL(server.closed);
    raw_join(&raw);
}

Test(tls_anchors, a_client_from_a_sibling_intermediate_is_rejected)
{
    refuse_crafted(operator_from("sibling"), UNTRUSTED);
}

Test(tls_anchors, a_client_from_the_root_is_rejected)
{
    refuse_crafted(operator_from("root"), UNTRUSTED);
}

Test(tls_anchors, a_client_from_a_sibling_that_also_sends_the_anchor_is_rejected)
{
    fixture_append(dir, "sibling.pem", "ours.pem");
    refuse_crafted(operator_from("sibling"), UNTRUSTED);
}

Test(tls_anchors, a_server_from_a_sibling_intermediate_is_rejected)
{
    refuse_server((struct fixture_leaf){.names = NODE, .signer = "sibling"}, NULL, UNTRUSTED);
}

Test(tls_anchors, a_server_from_the_root_is_rejected)
{
    refuse_server((struct fixture_leaf){.names = NODE, .signer = "root"}, NULL, UNTRUSTED);
}

Test(tls_anchors, a_leaf_in_the_ca_file_is_not_a_trust_anchor)
{
    fixture_craft(dir, "other", &(struct fixture_leaf){.names = OPERATOR, .signer = "sibling"});
    add_to_ca_file("other.pem");
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "other", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, UNTRUSTED);
}

Test(tls_anchors, an_expired_anchor_is_rejected)
{
    struct fixture_leaf expired = ca_below("root");
    expired.from_s = -7200;
    expired.until_s = -60;
    create_anchor(expired);
    refuse_crafted(operator_from("ours"), "has expired");
}

Test(tls_anchors, the_extended_key_usage_of_the_anchor_applies)
{
    struct fixture_leaf for_servers = ca_below("root");
    for_servers.usage = "serverAuth";
    create_anchor(for_servers);
    refuse_crafted(operator_from("ours"), "not valid for this purpose");
}

Test(tls_anchors, the_constraints_of_a_root_in_the_ca_file_still_apply)
{
    fixture_craft_root(dir, "root", &(struct fixture_leaf){.constraints = "critical,CA:TRUE,pathlen:0", .usage = ""});
    create_anchor(ca_below("root"));
    add_to_ca_file("root.pem");
    refuse_crafted(operator_from("ours"), "path length");
}

Test(tls_anchors, a_crl_of_the_intermediate_applies)
{
    struct lapse_error error = {0};
    struct fixture_leaf anchor = ca_below("root");
    anchor.names = "URI:spiffe://example.org";
    create_anchor(anchor);
    expect_eq(rename(fixture_path(dir, "ours.key"), fixture_path(dir, "ca.key")), 0);
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "user.pem"), NULL, &error)), "%s", error.message);
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "user", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "was revoked");
}

Test(tls_anchors, the_reported_ca_expiry_is_that_of_the_intermediate)
{
    struct fixture_leaf anchor = ca_below("root");
    anchor.from_s = -60;
    anchor.until_s = 1800;
    create_anchor(anchor);
    X509 *certificate = fixture_read_certificate(fixture_path(dir, "ours.pem"));
    struct tls_identity *identity = fixture_identity(dir, "node");
    expect_eq(tls_identity_authority_validity(identity).until_s, certificate_validity(certificate).until_s);
    tls_identity_unref(identity);
    X509_free(certificate);
}

/* Creates `issuing` again with this remaining validity, and the certificate `brief` below it, which lasts an hour. */
static void issue_below_brief_ca(long until_s)
{
    struct fixture_leaf issuing = ca_below("ours"), leaf = operator_from("issuing");
    issuing.from_s = -7200;
    issuing.until_s = until_s;
    fixture_craft(dir, "issuing", &issuing);
    fixture_craft(dir, "brief", &leaf);
}

Test(tls_anchors, a_connection_is_closed_when_an_intermediate_of_its_chain_expires)
{
    struct end client = {0};
    issue_below_brief_ca(4);
    listen_as("node", NULL);
    connect_as("brief", NULL, &client);
    RUN_UNTIL(server.closed && client.closed);
    expect(server.opened, "%s", server.why.message);
    expect_not_null(strstr(server.why.message, "the CA certificate \"CN="), "%s", server.why.message);
}

Test(tls_anchors, the_refusal_of_a_chain_names_its_expired_intermediate)
{
    issue_below_brief_ca(-60);
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "brief", .alpn = ALPN}, LAPSE_UNAUTHENTICATED,
                  "the CA certificate \"CN=");
    expect_accepted("user");
}
