/* Tests that a process keeps rejecting a revoked certificate after the CA file has lost the revocation. All crafted
 * certificates have the serial number 7. */
#include "net/tls/limits.h"
#include "net/tls/revocations.h"
#include "tests/unit/net/tls_harness.h"

static struct revocations_report reported;
static unsigned n_reports;

static void record_report(const struct revocations_report *report)
{
    reported = *report;
    n_reports++;
}

static void run_shell(const char *command)
{
    char line[1024];
    (void)snprintf(line, sizeof line, "cd %s && %s", dir, command);
    expect_eq(system(line), 0, "%s", command);
}

static void set_up_files(void)
{
    set_up();
    fixture_issue(dir, "user/dev2", "bystander");
    run_shell("cp ca.pem older.pem");
    revocations_set_observer(record_report);
}

TestSuite(revocations, .init = set_up_files, .fini = tear_down, .timeout = TEST_TIMEOUT_S);

static void load_ca_file(void)
{
    tls_identity_unref(fixture_identity(dir, "node"));
}

static void revoke_file(const char *file)
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, file), NULL, &error)), "%s", error.message);
}

/* Verifies DIR/NAME.pem with a new identity. Any failure other than a revocation fails the test. */
static bool is_revoked(const char *name)
{
    struct lapse_error error = {0};
    struct tls_identity *identity = fixture_identity(dir, name);
    const bool is_valid = lapse_is_ok(tls_identity_verify(identity, false, name, &error));
    tls_identity_unref(identity);
    expect(is_valid || strstr(error.message, "was revoked") != NULL, "%s", error.message);
    return !is_valid;
}

/* Returns a CRL of the CA DIR/NAME.{pem,key} with `n` consecutive serial numbers. */
static X509_CRL *create_crl(const char *name, long first, long n)
{
    char file[64];
    (void)snprintf(file, sizeof file, "%s.pem", name);
    X509 *ca = fixture_read_certificate(fixture_path(dir, file));
    (void)snprintf(file, sizeof file, "%s.key", name);
    EVP_PKEY *key = fixture_read_key(fixture_path(dir, file));
    X509_CRL *crl = X509_CRL_new();
    ASN1_TIME *now = ASN1_TIME_set(NULL, time(NULL));
    ASN1_INTEGER *serial = ASN1_INTEGER_new();
    for (long i = 0; i < n; i++) {
        X509_REVOKED *entry = X509_REVOKED_new();
        CHECK(ASN1_INTEGER_set(serial, first + i) == 1 && X509_REVOKED_set_serialNumber(entry, serial) == 1 &&
              X509_REVOKED_set_revocationDate(entry, now) == 1 && X509_CRL_add0_revoked(crl, entry) == 1);
    }
    expect(X509_CRL_set_issuer_name(crl, X509_get_subject_name(ca)) == 1 && X509_CRL_set1_lastUpdate(crl, now) == 1 &&
           X509_CRL_sign(crl, key, EVP_sha256()) > 0);
    ASN1_INTEGER_free(serial);
    ASN1_TIME_free(now);
    EVP_PKEY_free(key);
    X509_free(ca);
    return crl;
}

static void append_crl(const char *ca, long first, long n)
{
    X509_CRL *crl = create_crl(ca, first, n);
    FILE *file = fopen(fixture_path(dir, "ca.pem"), "a");
    expect(file != NULL && PEM_write_X509_CRL(file, crl) == 1 && fclose(file) == 0);
    X509_CRL_free(crl);
}

static void create_ca(const char *name)
{
    fixture_craft_root(dir, name, &(struct fixture_leaf){.constraints = "critical,CA:TRUE", .usage = ""});
}

static void craft_user(const char *name, const char *ca)
{
    fixture_craft(dir, name, &(struct fixture_leaf){.names = "URI:spiffe://example.org/user/dev1", .signer = ca});
}

Test(revocations, a_listener_with_an_older_ca_file_rejects_the_certificate_and_the_loss_is_reported_once)
{
    revoke_file("user.pem");
    load_ca_file();
    expect_eq(n_reports, 0);
    run_shell("cp older.pem ca.pem");
    listen_as("node", NULL);
    refuse_client((struct raw){.certificate = "user", .alpn = ALPN}, LAPSE_UNAUTHENTICATED, "was revoked");
    expect_not(is_revoked("bystander"));
    expect(n_reports == 1 && reported.n_missing == 1 && reported.n_evicted == 0);
}

Test(revocations, a_crl_that_lacks_a_revocation_still_adds_its_own)
{
    fixture_issue(dir, "user/dev3", "second");
    revoke_file("user.pem");
    run_shell("cp ca.pem first.pem");
    load_ca_file();
    run_shell("cp older.pem ca.pem");
    revoke_file("second.pem");
    expect(is_revoked("user") && is_revoked("second") && !is_revoked("bystander"));
    expect_eq(reported.n_missing, 1);
    run_shell("cat first.pem >>ca.pem");
    load_ca_file();
    expect_eq(reported.n_missing, 0);
}

Test(revocations, an_open_connection_fails_verification_if_the_crl_was_replaced_before_the_check)
{
    struct end client = {0};
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    revoke_file("user.pem");
    load_ca_file();
    run_shell("cp older.pem ca.pem");
    struct tls_identity *older = fixture_identity(dir, "node");
    expect(!tls_stream_still_valid(server.stream, older) && tls_stream_still_valid(client.stream, older));
    tls_identity_unref(older);
    close_both(&client);
}

Test(revocations, an_empty_or_missing_file_undoes_no_revocation)
{
    struct lapse_error error = {0};
    revoke_file("user.pem");
    load_ca_file();
    for (const char *const *command = (const char *[]){": >ca.pem", "rm ca.pem", NULL}; *command != NULL; command++) {
        struct tls_identity *identity = NULL;
        const struct tls_files files = fixture_files(dir, "node");
        run_shell(*command);
        expect_not(lapse_is_ok(tls_identity_load(&files, &identity, &error)));
    }
    run_shell("cp older.pem ca.pem");
    expect(is_revoked("user") && !is_revoked("bystander"));
}

Test(revocations, a_new_ca_with_the_same_name_inherits_no_revocation_and_the_old_ca_keeps_them)
{
    create_ca("company");
    craft_user("stolen", "company");
    run_shell("cp company.pem ca.pem && cp company.pem retired.pem");
    append_crl("company", 7, 1);
    expect(is_revoked("stolen"));
    create_ca("company");
    craft_user("reissued", "company");
    run_shell("cp company.pem ca.pem");
    expect_not(is_revoked("reissued"));
    expect_eq(n_reports, 0, "the CRL of a CA that was removed is not missing");
    run_shell("cat retired.pem >>ca.pem");
    expect(is_revoked("stolen") && !is_revoked("reissued"));
    expect_eq(reported.n_missing, 1);
}

Test(revocations, the_crl_of_an_intermediate_ca_that_only_the_peer_sends_is_remembered)
{
    const struct fixture_leaf intermediate = {.constraints = "critical,CA:TRUE", .usage = "", .signer = "root"};
    create_ca("root");
    fixture_craft(dir, "issuing", &intermediate);
    fixture_craft(dir, "sibling", &intermediate);
    craft_user("stolen", "issuing");
    craft_user("unrelated", "sibling");
    run_shell("cp root.pem ca.pem");
    append_crl("issuing", 7, 1);
    load_ca_file();
    run_shell("cp root.pem ca.pem");
    expect(is_revoked("stolen") && !is_revoked("unrelated"));
    expect_eq(reported.n_missing, 1);
}

Test(revocations, G8_the_entries_that_were_listed_longest_ago_are_evicted_and_reported)
{
    const long half = LIMIT_REVOCATIONS / 2;
    craft_user("oldest", NULL);
    revoke_file("user.pem");
    run_shell("cp ca.pem with-user.pem");
    append_crl("ca", 7, 1);
    load_ca_file();
    run_shell("cp with-user.pem ca.pem");
    append_crl("ca", 100, half);
    load_ca_file();
    expect_eq(reported.n_evicted, 0);
    run_shell("cp older.pem ca.pem");
    append_crl("ca", 100 + half, half - 1);
    load_ca_file();
    expect_eq(reported.n_evicted, 1);
    run_shell("cp older.pem ca.pem");
    expect(is_revoked("user") && !is_revoked("oldest"));
    expect_eq(reported.n_missing, LIMIT_REVOCATIONS);
}
