/* Tests login certificates: what signers sign, which connections are accepted, and the limits of a stolen signer. */
#include "net/pki/login_certificate.h"
#include "net/tls/login_uri.h"
#include "net/tls/pem_file.h"
#include "tests/unit/net/tls_harness.h"

#define SIGNER "login-signer-1"
#define HOUR_MS 3600000

static struct login_signer *signer;

/* Makes the node trust both CAs. */
static void set_up_logins(void)
{
    struct lapse_error error = {0};
    set_up();
    expect(lapse_is_ok(pki_init_logins(dir, "example.org", 30, NULL, &error)), "%s", error.message);
    expect(lapse_is_ok(pki_issue_login_signer(dir, 1, &(struct pki_request){.days = 10}, &error)), "%s", error.message);
    fixture_append(dir, "ca.pem", "login-ca.pem");
    expect(lapse_is_ok(
               login_signer_load(fixture_path(dir, SIGNER ".pem"), fixture_path(dir, SIGNER ".key"), &signer, &error)),
           "%s", error.message);
}

static void tear_down_logins(void)
{
    login_signer_free(signer);
    tear_down();
}

TestSuite(login_certificate, .init = set_up_logins, .fini = tear_down_logins, .timeout = TEST_TIMEOUT_S);

/* --- Signing ------------------------------------------------------------------------------------------------------ */

/* Returns a certificate request in static memory. It is signed with `by`, which equals `key` in a valid request. */
static struct slice request_for(EVP_PKEY *key, EVP_PKEY *by)
{
    static uint8_t der[4096];
    unsigned char *at = der;
    X509_REQ *request = X509_REQ_new();
    X509_NAME *name = X509_REQ_get_subject_name(request);
    /* The name in the request is ignored. */
    expect_eq(X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const unsigned char *)"root", -1, -1, 0), 1);
    expect(X509_REQ_set_pubkey(request, key) == 1 &&
           X509_REQ_sign(request, by, EVP_PKEY_is_a(by, "ED25519") ? NULL : EVP_sha256()) > 0);
    int len = i2d_X509_REQ(request, NULL);
    expect(len > 0 && (size_t)len < sizeof der && i2d_X509_REQ(request, &at) == len);
    X509_REQ_free(request);
    return slice_of(der, (size_t)len);
}

static struct login_terms terms_for(const char *principal, struct slice request)
{
    int64_t now_ms = tls_time_ms();
    return (struct login_terms){request, slice_str(principal), now_ms + HOUR_MS, now_ms + 8 * HOUR_MS};
}

/* Writes DIR/NAME.{pem,key}, as a client stores them after a login. */
static void log_in(const char *name, struct login_terms terms, EVP_PKEY *key)
{
    struct buf chain;
    struct lapse_error error = {0};
    X509 *unused = fixture_read_certificate(fixture_path(dir, "ca.pem"));
    char file[100];
    buf_init(&chain, 65536);
    expect(lapse_is_ok(login_sign(signer, &terms, &chain, &error)), "%s", error.message);
    fixture_write(dir, name, unused, key); /* Writes the key; the certificate is overwritten below. */
    (void)snprintf(file, sizeof file, "%s.pem", name);
    FILE *out = fopen(fixture_path(dir, file), "w");
    expect(out != NULL && fwrite(chain.data, 1, chain.len, out) == chain.len);
    (void)fclose(out);
    X509_free(unused);
    buf_free(&chain);
}

static void log_in_as(const char *principal, int64_t certificate_ms, int64_t login_ms)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    struct login_terms terms = terms_for(principal, request_for(key, key));
    terms.until_ms = tls_time_ms() + certificate_ms;
    terms.login_until_ms = tls_time_ms() + login_ms;
    log_in("login", terms, key);
    EVP_PKEY_free(key);
}

Test(login_certificate, a_logged_in_user_is_accepted_by_name_and_key_until_the_login_expires)
{
    struct end client = {0};
    uint8_t hash[LOGIN_KEY_BYTES];
    EVP_PKEY *key = EVP_EC_gen("P-256");
    struct login_terms terms = terms_for("user:dev1", request_for(key, key));
    expect(lapse_is_ok(login_request_key(terms.request, hash, NULL)));
    log_in("login", terms, key);
    EVP_PKEY_free(key);
    listen_as("node", NULL);
    connect_as("login", NULL, &client);
    RUN_UNTIL((client.opened && server.opened) || server.closed);
    expect(server.opened, "%s", server.why.message);
    expect_str_eq(server.peer.principal, "spiffe://example.org/user/dev1");
    expect(server.peer.login);
    expect_arr_eq(server.peer.key_sha256, hash, sizeof hash);
    expect_eq(server.peer.validity.until_s, terms.login_until_ms / 1000);
    expect_not(client.peer.login, "the node has a certificate of the other authority");
    close_both(&client);
}

Test(login_certificate, a_name_that_does_not_fit_a_spiffe_id_is_accepted_too)
{
    struct end client = {0};
    log_in_as("user:j\xC3\xBCrgen@partner.example", HOUR_MS, HOUR_MS);
    listen_as("node", NULL);
    connect_as("login", NULL, &client);
    RUN_UNTIL((client.opened && server.opened) || server.closed);
    expect(server.opened, "%s", server.why.message);
    expect_str_eq(server.peer.principal, "lapse:user:j%C3%BCrgen%40partner.example");
    close_both(&client);
}

Test(login_certificate, an_issued_certificate_is_a_client_certificate_that_expires_with_the_login_or_the_signer)
{
    struct login_terms terms;
    EVP_PKEY *key = EVP_EC_gen("P-384");
    terms = terms_for("spiffe://example.org/ci/build", request_for(key, key));
    terms.login_until_ms = terms.until_ms - HOUR_MS / 2;
    int64_t short_until_s = terms.login_until_ms / 1000;
    log_in("short", terms, key);
    terms.until_ms = terms.login_until_ms = tls_time_ms() + 99 * 24 * (int64_t)HOUR_MS;
    log_in("long", terms, key);
    EVP_PKEY_free(key);
    X509 *one = fixture_read_certificate(fixture_path(dir, "short.pem"));
    X509 *other = fixture_read_certificate(fixture_path(dir, "long.pem"));
    expect_eq(certificate_validity(one).until_s, short_until_s);
    expect_eq(certificate_validity(other).until_s, login_signer_validity(signer).until_s);
    expect_leq(certificate_validity(one).from_s, tls_time_ms() / 1000 - 60);
    expect_eq(certificate_login_end(other), terms.login_until_ms / 1000);
    expect_eq(X509_get_extended_key_usage(one), (uint32_t)XKU_SSL_CLIENT);
    expect_eq(X509_check_ca(one), 0);
    expect_eq(ASN1_STRING_length(X509_get0_serialNumber(one)), 16);
    expect_neq(ASN1_INTEGER_cmp(X509_get0_serialNumber(one), X509_get0_serialNumber(other)), 0);
    X509_free(one);
    X509_free(other);
}

static void refuse_key(EVP_PKEY *key, EVP_PKEY *by, const char *message)
{
    struct buf chain;
    struct lapse_error error = {0};
    struct login_terms terms = terms_for("user:dev1", request_for(key, by));
    buf_init(&chain, 65536);
    expect_eq(login_sign(signer, &terms, &chain, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, message), "%s", error.message);
    expect_eq(chain.len, 0);
    EVP_PKEY_free(key);
}

Test(login_certificate, weak_keys_and_those_of_others_are_refused)
{
    EVP_PKEY *mine = EVP_EC_gen("P-256");
    refuse_key(EVP_RSA_gen(1024), mine, "must be P-256");
    refuse_key(EVP_EC_gen("secp256k1"), mine, "must be P-256");
    refuse_key(EVP_EC_gen("P-521"), mine, "must be P-256");
    refuse_key(EVP_EC_gen("P-256"), mine, "not signed with the key");
    EVP_PKEY_free(mine);
}

Test(login_certificate, strong_keys_are_accepted)
{
    uint8_t hash[LOGIN_KEY_BYTES];
    EVP_PKEY *keys[] = {EVP_PKEY_Q_keygen(NULL, NULL, "ED25519"), EVP_RSA_gen(2048), EVP_EC_gen("P-384")};
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        struct lapse_error error = {0};
        expect(lapse_is_ok(login_request_key(request_for(keys[i], keys[i]), hash, &error)), "%s", error.message);
        EVP_PKEY_free(keys[i]);
    }
}

Test(login_certificate, an_invalid_signing_request_is_rejected)
{
    uint8_t hash[LOGIN_KEY_BYTES] = {0}, longer[4097] = {0}, none[LOGIN_KEY_BYTES] = {0};
    EVP_PKEY *key = EVP_EC_gen("P-256");
    struct slice request = request_for(key, key);
    EVP_PKEY_free(key);
    memcpy(longer, request.data, request.len);
    const struct slice bad[] = {
        {NULL, 0}, slice_str("x"), slice_of(longer, request.len - 1), slice_of(longer, request.len + 1)};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_eq(login_request_key(bad[i], hash, NULL).code, LAPSE_INVALID_ARGUMENT, "%zu", i);
    longer[request.len - 1] ^= 1;
    expect_eq(login_request_key(slice_of(longer, request.len), hash, NULL).code, LAPSE_INVALID_ARGUMENT);
    expect_arr_eq(hash, none, sizeof hash);
}

static void refuse_terms(const char *principal, int64_t login_ms, enum lapse_code code, const char *message)
{
    struct buf chain;
    struct lapse_error error = {0};
    EVP_PKEY *key = EVP_EC_gen("P-256");
    struct login_terms terms = terms_for(principal, request_for(key, key));
    terms.login_until_ms = tls_time_ms() + login_ms;
    buf_init(&chain, 65536);
    expect_eq(login_sign(signer, &terms, &chain, &error).code, code, "%s", principal);
    expect_not_null(strstr(error.message, message), "%s", error.message);
    EVP_PKEY_free(key);
}

Test(login_certificate, a_signer_signs_only_login_names)
{
    refuse_terms("spiffe://example.org/lapse/node/2", HOUR_MS, LAPSE_INVALID_ARGUMENT, "not below lapse/");
    refuse_terms("spiffe://example.org/user/dev1", HOUR_MS, LAPSE_INVALID_ARGUMENT, "not below lapse/ or user/");
    refuse_terms("spiffe://example.com/ci/build", HOUR_MS, LAPSE_INVALID_ARGUMENT, "spiffe://example.org/PATH");
    refuse_terms("group:dba", HOUR_MS, LAPSE_INVALID_ARGUMENT, "SPIFFE ID");
    refuse_terms("user:", HOUR_MS, LAPSE_INVALID_ARGUMENT, "user:NAME");
    refuse_terms("user:Dev1", HOUR_MS, LAPSE_INVALID_ARGUMENT, "lower case");
    refuse_terms("user:dev1", -1000, LAPSE_FAILED_PRECONDITION, "the login has expired");
}

static void refuse_signer(const char *certificate, const char *key, const char *message)
{
    struct lapse_error error = {0};
    struct login_signer *loaded = NULL;
    expect_not(lapse_is_ok(login_signer_load(fixture_path(dir, certificate), fixture_path(dir, key), &loaded, &error)));
    expect_null(loaded);
    expect_not_null(strstr(error.message, message), "%s", error.message);
}

Test(login_certificate, only_a_signer_certificate_is_accepted_as_a_signer)
{
    refuse_signer("node.pem", "node.key", "not a login signer's");
    refuse_signer("ca.pem", "ca.key", "not a login signer's");
    refuse_signer("login-ca.pem", "login-ca.key", "not a login signer's");
    refuse_signer(SIGNER ".pem", "node.key", "does not belong to");
    refuse_signer(SIGNER ".pem", "none", "cannot open");
    expect_eq(chmod(fixture_path(dir, SIGNER ".key"), 0644), 0);
    refuse_signer(SIGNER ".pem", SIGNER ".key", "can be read by others");
}

/* --- Names -------------------------------------------------------------------------------------------------------- */

static void named(const char *principal, const char *expected)
{
    char uri[LIMIT_PRINCIPAL + 1];
    struct lapse_error error = {0};
    expect(lapse_is_ok(login_uri_make(slice_str(principal), "example.org", uri, &error)), "%s: %s", principal,
           error.message);
    expect_str_eq(uri, expected);
    expect(login_uri_is_canonical(slice_str(uri), "example.org"), "%s", uri);
}

Test(login_certificate, each_name_has_one_uri_and_no_two_have_the_same)
{
    named("user:dev1", "spiffe://example.org/user/dev1");
    named("user:a/b", "spiffe://example.org/user/a/b");
    named("user:a%2fb", "lapse:user:a%252fb");
    named("user:a//b", "lapse:user:a%2F%2Fb");
    named("user:..", "lapse:user:..");
    named("user:a/../b", "lapse:user:a%2F..%2Fb");
    named("user:~dev1", "lapse:user:~dev1");
    named("user:dev1@partner.example", "lapse:user:dev1%40partner.example");
    named("spiffe://example.org/ci/Build", "spiffe://example.org/ci/Build");
    static const char *const others[] = {"lapse:user:dev1",
                                         "lapse:user:a%2Fb",
                                         "lapse:user:dev1%40X",
                                         "lapse:user:%c3%bcx",
                                         "lapse:user:%64ev1%40x",
                                         "lapse:user:a b",
                                         "lapse:user:",
                                         "lapse:user:%",
                                         "lapse:user:%00",
                                         "lapse:user:%FF",
                                         "lapse:user:%0A",
                                         "LAPSE:user:a%40b",
                                         "lapse:node:1",
                                         "user:dev1",
                                         "",
                                         "spiffe://example.org/user/Dev1",
                                         "spiffe://example.org/user",
                                         "spiffe://example.org/USER/dev1",
                                         "spiffe://example.org/lapse/node/1",
                                         "spiffe://example.org/Lapse/node/1",
                                         "spiffe://example.org/lapse",
                                         "spiffe://example.com/ci/build"};
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        expect_not(login_uri_is_canonical(slice_str(others[i]), "example.org"), "\"%s\"", others[i]);
}

Test(login_certificate, names_are_accepted_up_to_the_maximum_length)
{
    char principal[LIMIT_PRINCIPAL + 1] = "user:", uri[LIMIT_PRINCIPAL + 1], expected[LIMIT_PRINCIPAL + 1];
    size_t max = LIMIT_PRINCIPAL - strlen("spiffe://example.org/user/");
    memset(principal + 5, 'a', max + 1);
    expect_eq(login_uri_make(slice_str(principal), "example.org", uri, NULL).code, LAPSE_INVALID_ARGUMENT);
    principal[5 + max] = '\0';
    (void)snprintf(expected, sizeof expected, "spiffe://example.org/user/%s", principal + 5);
    named(principal, expected);
    for (size_t escapes = 1; escapes <= max; escapes++) {
        principal[5 + escapes - 1] = '@';
        size_t len = strlen("lapse:user:") + max + 2 * escapes;
        lapse_result result = login_uri_make(slice_str(principal), "example.org", uri, NULL);
        expect_eq(lapse_is_ok(result), len <= LIMIT_PRINCIPAL, "%zu", escapes);
    }
}

/* --- What a stolen signer can't do -------------------------------------------------------------------------------- */

#define DEV1 "URI:spiffe://example.org/user/dev1"
#define NODE1 "URI:spiffe://example.org/lapse/node/1"

static struct fixture_leaf leaf_spec(const char *names, const char *by)
{
    return (struct fixture_leaf){.names = names, .signer = by, .usage = "clientAuth", .login_end_s = 7200};
}

static struct fixture_leaf server_leaf(const char *by)
{
    return (struct fixture_leaf){.names = NODE1, .signer = by, .usage = "serverAuth", .login_end_s = 7200};
}

Test(login_certificate, a_signer_cannot_issue_a_node_certificate)
{
    refuse_crafted(leaf_spec("URI:spiffe://example.org/lapse/node/2", SIGNER), "cannot certify");
}

Test(login_certificate, a_signer_cannot_issue_a_noncanonical_name)
{
    refuse_crafted(leaf_spec("URI:lapse:user:dev1", SIGNER), "not a SPIFFE ID");
}

Test(login_certificate, a_signer_cannot_bypass_the_deny_list)
{
    refuse_crafted(leaf_spec("URI:spiffe://example.org/user/Dev1", SIGNER), "cannot certify");
}

Test(login_certificate, a_signer_cannot_issue_a_server_certificate)
{
    refuse_server(server_leaf(SIGNER), NULL, "not valid for this purpose");
}

Test(login_certificate, a_signer_cannot_omit_the_login_expiry)
{
    struct fixture_leaf endless = leaf_spec(DEV1, SIGNER);
    endless.login_end_s = 0;
    refuse_crafted(endless, "lacks the login's expiry time");
}

Test(login_certificate, a_signer_cannot_issue_a_signer)
{
    struct fixture_leaf second = leaf_spec("URI:spiffe://example.org", SIGNER);
    second.constraints = "critical,CA:TRUE";
    fixture_craft(dir, "second", &second);
    refuse_crafted(leaf_spec(DEV1, "second"), "path length");
}

Test(login_certificate, the_login_ca_signs_only_signers)
{
    refuse_crafted(leaf_spec(DEV1, "login-ca"), "signed by a node's signer");
}

Test(login_certificate, another_ca_cannot_issue_login_names)
{
    refuse_crafted((struct fixture_leaf){.signer = "ca", .names = "URI:lapse:user:a%40b"}, "only a login CA");
}

/* Creates a third-party CA without the X.509 extensions that `lapse pki` adds for other programs. Lapse must restrict
 * login certificates even without them. */
static void craft_bare_ca(const char *name, bool marked)
{
    const struct fixture_leaf wanted = {
        .names = "URI:spiffe://example.org", .constraints = "critical,CA:TRUE", .usage = "", .marked = marked};
    char file[100];
    fixture_craft_root(dir, name, &wanted);
    (void)snprintf(file, sizeof file, "%s.pem", name);
    fixture_append(dir, "ca.pem", file);
}

static void craft_bare_signer(const char *name, const char *authority, bool marked)
{
    fixture_craft(dir, name,
                  &(struct fixture_leaf){.names = "URI:spiffe://example.org",
                                         .constraints = "critical,CA:TRUE",
                                         .usage = "",
                                         .signer = authority,
                                         .marked = marked});
}

Test(login_certificate, the_login_mark_alone_rejects_a_server)
{
    craft_bare_ca("bare", true);
    craft_bare_signer("signer", "bare", false);
    refuse_server(server_leaf("signer"), NULL, "for clients only");
}

Test(login_certificate, the_login_mark_alone_rejects_a_longer_chain)
{
    craft_bare_ca("bare", true);
    craft_bare_signer("signer", "bare", false);
    craft_bare_signer("second", "signer", false);
    refuse_crafted(leaf_spec(DEV1, "second"), "signed by a node's signer");
}

Test(login_certificate, a_cross_signed_login_ca_stays_a_login_ca)
{
    craft_bare_ca("bare", false);
    craft_bare_signer("marked", "bare", true);
    refuse_crafted(leaf_spec(NODE1, "marked"), "signed by a node's signer");
}

Test(login_certificate, a_signer_in_the_ca_file_is_not_a_trust_anchor)
{
    expect_eq(rename(fixture_path(dir, SIGNER ".pem"), fixture_path(dir, "ca.pem")), 0);
    fixture_append(dir, SIGNER ".pem", "ca.pem");
    refuse_crafted(leaf_spec(NODE1, SIGNER), "untrusted CA");
}

Test(login_certificate, the_login_rules_apply_when_the_ca_file_also_contains_the_signer)
{
    craft_bare_ca("bare", true);
    craft_bare_signer("signer", "bare", false);
    fixture_append(dir, "ca.pem", "signer.pem");
    refuse_crafted(leaf_spec(NODE1, "signer"), "cannot certify");
}

Test(login_certificate, a_stolen_signer_is_denied_by_its_thumbprint)
{
    struct end client = {0};
    char print[65];
    struct lapse_error error = {0};
    struct tls_identity *denying = NULL;
    log_in_as("user:dev1", HOUR_MS, HOUR_MS);
    listen_as("node", NULL);
    connect_as("login", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    thumbprint_of(SIGNER ".pem", print);
    struct tls_files files = fixture_files(dir, "node");
    files.deny_list = write_deny_list(print);
    expect(lapse_is_ok(tls_identity_load(&files, &denying, &error)), "%s", error.message);
    expect_not(tls_stream_still_valid(server.stream, denying));
    tls_listener_set_identity(listener, denying);
    tls_identity_unref(denying);
    close_both(&client);
    server.closed = false;
    refuse_client((struct raw){.certificate = "login", .alpn = ALPN}, LAPSE_UNAUTHENTICATED,
                  "which signed it, is on the deny list");
}

Test(login_certificate, a_revoked_signer_invalidates_the_certificates_that_it_has_issued)
{
    struct lapse_error error = {0};
    log_in_as("user:dev1", HOUR_MS, HOUR_MS);
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, SIGNER ".pem"), NULL, &error)), "%s", error.message);
    /* This rewrites the CA file, and must keep the login CA's CRL. */
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "user.pem"), NULL, &error)), "%s", error.message);
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "login", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "was revoked");
}

Test(login_certificate, a_revoked_signer_is_not_usable_with_an_older_ca_file)
{
    struct lapse_error error = {0};
    struct login_signer *revoked = NULL;
    struct buf older;
    expect(lapse_is_ok(pem_file_read(fixture_path(dir, "ca.pem"), false, &older, &error)), "%s", error.message);
    expect(lapse_is_ok(
        login_signer_load(fixture_path(dir, SIGNER ".pem"), fixture_path(dir, SIGNER ".key"), &revoked, &error)));
    expect_not(login_signer_is_revoked_in(revoked, &older));
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, SIGNER ".pem"), NULL, &error)), "%s", error.message);
    tls_identity_unref(fixture_identity(dir, "node"));
    expect(login_signer_is_revoked_in(revoked, &older));
    login_signer_free(revoked);
    buf_free(&older);
}

/* --- Time --------------------------------------------------------------------------------------------------------- */

Test(login_certificate, a_connection_outlives_its_certificate_but_not_its_login)
{
    struct end client = {0};
    int64_t now_ms = tls_time_ms();
    tls_set_time(now_ms);
    log_in_as("user:dev1", HOUR_MS, 2 * HOUR_MS);
    listen_as("node", NULL);
    connect_as("login", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    struct stream *stream = server.stream;
    struct tls_identity *identity = fixture_identity(dir, "node");
    tls_set_time(now_ms + HOUR_MS + 5000);
    expect(tls_stream_still_valid(stream, identity), "only its hour is over");

    struct lapse_error error = {0};
    struct tls_identity *expired = NULL;
    struct tls_files files = fixture_files(dir, "login");
    expect_not(lapse_is_ok(tls_identity_load(&files, &expired, &error)));
    expect_not_null(strstr(error.message, "log in again"), "%s", error.message);
    tls_identity_unref(identity);
    close_both(&client);
    server.closed = false;
    refuse_client((struct raw){.certificate = "login", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "has expired");
}

Test(login_certificate, a_connection_is_closed_when_its_login_expires)
{
    struct end client = {0};
    log_in_as("user:dev1", 2000, 4000);
    listen_as("node", NULL);
    connect_as("login", NULL, &client);
    RUN_UNTIL((client.opened && server.opened) || server.closed);
    expect(server.opened, "%s", server.why.message);
    int64_t until_s = server.peer.validity.until_s;
    RUN_UNTIL(client.closed && server.closed);
    expect_geq(tls_time_ms() / 1000, until_s);
    expect_not_null(strstr(server.why.message, "the login of"), "%s", server.why.message);
}
