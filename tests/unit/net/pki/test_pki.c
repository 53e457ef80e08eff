/* Tests the built-in CA: its certificates must verify, and it must reject invalid requests. */
#include <arpa/inet.h>
#include <sys/stat.h>

#include "tests/unit/net/tls_fixture.h"

static char *dir;

static void set_up(void)
{
    dir = fixture_ca("example.org");
}

static void tear_down(void)
{
    fixture_remove(dir);
}

TestSuite(pki, .init = set_up, .fini = tear_down);

static lapse_result issue_leaf(const char *principal, const char *name, const char *const *hosts, uint32_t days,
                               struct lapse_error *error)
{
    struct pki_request request = {principal, name, hosts, days};
    return pki_issue(dir, &request, error);
}

static void expect_refused(const char *principal, const char *name, const char *host, uint32_t days,
                           enum lapse_code code, const char *message)
{
    const char *hosts[] = {host, NULL};
    struct lapse_error error = {0};
    expect_eq(issue_leaf(principal, name, hosts, days, &error).code, code, "%s", error.message);
    expect_not_null(strstr(error.message, message), "%s", error.message);
}

static unsigned mode_of(const char *file)
{
    struct stat status;
    expect_eq(stat(fixture_path(dir, file), &status), 0, "%s", file);
    return status.st_mode & 07777;
}

Test(pki, a_leaf_verifies_under_its_ca_and_carries_its_names)
{
    static const char *const hosts[] = {"127.0.0.1", "::1", "node1.example.org", "*.example.org", NULL};
    struct lapse_error error = {0};
    expect(lapse_is_ok(issue_leaf("lapse/node/1", "node1", hosts, 10, &error)), "%s", error.message);
    X509 *authority = fixture_read_certificate(fixture_path(dir, "ca.pem"));
    X509 *leaf = fixture_read_certificate(fixture_path(dir, "node1.pem"));
    X509_STORE *store = X509_STORE_new();
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    expect(X509_STORE_add_cert(store, authority) == 1 && X509_STORE_CTX_init(context, store, leaf, NULL) == 1);
    X509_STORE_CTX_set_flags(context, X509_V_FLAG_X509_STRICT);
    expect_eq(X509_STORE_CTX_set_purpose(context, X509_PURPOSE_SSL_SERVER), 1);
    expect_eq(X509_verify_cert(context), 1, "%s", X509_verify_cert_error_string(X509_STORE_CTX_get_error(context)));
    expect_eq(X509_check_host(leaf, "node1.example.org", 0, 0, NULL), 1);
    expect_eq(X509_check_ip_asc(leaf, "127.0.0.1", 0), 1);
    expect_eq(X509_check_ip_asc(leaf, "::1", 0), 1);
    expect_eq(X509_get_extended_key_usage(leaf), (uint32_t)(XKU_SSL_CLIENT | XKU_SSL_SERVER));
    expect_eq(X509_get_key_usage(leaf), (uint32_t)KU_DIGITAL_SIGNATURE);
    expect_eq(X509_check_ca(leaf), 0);
    expect_eq(X509_get_pathlen(authority), 0);
    expect_eq(ASN1_STRING_length(X509_get_serialNumber(leaf)), 16);
    expect_neq(ASN1_INTEGER_cmp(X509_get_serialNumber(leaf), X509_get_serialNumber(authority)), 0);
    X509_STORE_CTX_free(context);
    X509_STORE_free(store);
    X509_free(leaf);
    X509_free(authority);
}

Test(pki, tls_accepts_a_leaf_as_an_identity)
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(issue_leaf("user/dev1", "short", NULL, 1, &error)), "%s", error.message);
    expect(lapse_is_ok(issue_leaf("spiffe://example.org/user/dev1", "full", NULL, 1, &error)), "%s", error.message);
    struct tls_identity *one = fixture_identity(dir, "short"), *two = fixture_identity(dir, "full");
    expect_str_eq(tls_identity_principal(one), tls_identity_principal(two));
    tls_identity_unref(one);
    tls_identity_unref(two);
}

Test(pki, keys_are_readable_only_by_their_owner)
{
    fixture_issue(dir, "user/dev1", "dev1");
    expect_eq(mode_of("ca.key"), 0600);
    expect_eq(mode_of("dev1.key"), 0600);
}

Test(pki, a_fresh_directory_is_private)
{
    char path[300];
    struct stat status;
    struct lapse_error error = {0};
    (void)snprintf(path, sizeof path, "%s/new", dir);
    expect(lapse_is_ok(pki_init(path, "example.org", 1, NULL, &error)), "%s", error.message);
    expect_eq(stat(path, &status), 0);
    expect_eq(status.st_mode & 07777, 0700);
}

Test(pki, certificates_are_backdated_five_minutes_and_a_leaf_expires_with_its_ca)
{
    struct lapse_error error = {0};
    int days = 0, seconds = 0;
    expect(lapse_is_ok(issue_leaf("user/dev1", "dev1", NULL, 3650, &error)));
    X509 *authority = fixture_read_certificate(fixture_path(dir, "ca.pem"));
    X509 *leaf = fixture_read_certificate(fixture_path(dir, "dev1.pem"));
    expect_eq(ASN1_TIME_compare(X509_get0_notAfter(leaf), X509_get0_notAfter(authority)), 0);
    expect_eq(ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(leaf), NULL), 1);
    expect_eq(days, 0);
    expect_geq(seconds, 300);
    X509_free(leaf);
    X509_free(authority);
}

Test(pki, nothing_is_overwritten)
{
    struct lapse_error error = {0};
    expect_eq(pki_init(dir, "example.org", 10, NULL, &error).code, LAPSE_ALREADY_EXISTS);
    fixture_issue(dir, "user/dev1", "dev1");
    expect_refused("user/dev1", "dev1", NULL, 1, LAPSE_ALREADY_EXISTS, "dev1.pem already exists");
    /* Issuing fails if either the certificate file or the key file exists, and the missing file is then not created. */
    expect_eq(remove(fixture_path(dir, "dev1.pem")), 0);
    expect_refused("user/dev1", "dev1", NULL, 1, LAPSE_ALREADY_EXISTS, "dev1.key already exists");
    expect_neq(access(fixture_path(dir, "dev1.pem"), F_OK), 0);
    expect_eq(remove(fixture_path(dir, "ca.key")), 0);
    expect_eq(pki_init(dir, "example.org", 10, NULL, &error).code, LAPSE_ALREADY_EXISTS, "ca.pem still exists");
    expect_neq(access(fixture_path(dir, "ca.key"), F_OK), 0);
}

Test(pki, bad_requests_are_refused_and_write_nothing)
{
    expect_refused("user/dev1", "../dev1", NULL, 1, LAPSE_INVALID_ARGUMENT, "file name");
    expect_refused("user/dev1", "", NULL, 1, LAPSE_INVALID_ARGUMENT, "file name");
    expect_refused("user/dev1", ".hidden", NULL, 1, LAPSE_INVALID_ARGUMENT, "file name");
    expect_refused("user/dev1", "ca", NULL, 1, LAPSE_INVALID_ARGUMENT, "and not \"ca\"");
    expect_refused("user/dev1", "x", NULL, 0, LAPSE_INVALID_ARGUMENT, "days");
    expect_refused("user/../dev1", "x", NULL, 1, LAPSE_INVALID_ARGUMENT, "segment");
    expect_refused("/user", "x", NULL, 1, LAPSE_INVALID_ARGUMENT, "segment");
    expect_refused("", "x", NULL, 1, LAPSE_INVALID_ARGUMENT, "segment");
    expect_refused("user/dev1,URI:spiffe", "x", NULL, 1, LAPSE_INVALID_ARGUMENT, "letters, digits");
    expect_refused("spiffe://example.com/user/dev1", "x", NULL, 1, LAPSE_INVALID_ARGUMENT, "trust domain example.org");
    expect_refused("user/dev1", "x", "a,URI:spiffe://example.org/admin", 1, LAPSE_INVALID_ARGUMENT, "neither a DNS");
    expect_neq(access(fixture_path(dir, "x.key"), F_OK), 0);
    expect_neq(access(fixture_path(dir, "x.pem"), F_OK), 0);
}

Test(pki, a_trust_domain_is_checked)
{
    struct lapse_error error = {0};
    static const char *const bad[] = {"", "Example.org", "example.org/x", "a b", "example.org:1", "/"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        char path[300];
        (void)snprintf(path, sizeof path, "%s/bad%zu", dir, i);
        expect_eq(pki_init(path, bad[i], 10, NULL, &error).code, LAPSE_INVALID_ARGUMENT, "\"%s\"", bad[i]);
        expect_neq(access(path, F_OK), 0, "\"%s\" left a directory", bad[i]);
    }
}

Test(pki, without_a_ca_nothing_is_issued)
{
    struct lapse_error error = {0};
    struct pki_request request = {"user/dev1", "dev1", NULL, 1};
    expect_eq(pki_issue("/nonexistent", &request, &error).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(remove(fixture_path(dir, "ca.key")), 0);
    expect_refused("user/dev1", "dev1", NULL, 1, LAPSE_FAILED_PRECONDITION, "ca.key");
}

Test(pki, revocation_is_permanent_and_limited_to_leaves_of_the_ca)
{
    struct lapse_error error = {0};
    char *other = fixture_ca("example.org");
    const struct pki_request request = {"user/dev1", "foreign", NULL, 1};
    expect(lapse_is_ok(issue_leaf("user/dev1", "first", NULL, 1, &error)), "%s", error.message);
    expect(lapse_is_ok(issue_leaf("user/dev1", "second", NULL, 1, &error)), "%s", error.message);
    expect(lapse_is_ok(pki_issue(other, &request, &error)), "%s", error.message);
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "first.pem"), NULL, &error)), "%s", error.message);
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "second.pem"), NULL, &error)), "%s", error.message);
    expect_eq(pki_revoke(dir, fixture_path(dir, "first.pem"), NULL, &error).code, LAPSE_ALREADY_EXISTS);
    expect_eq(pki_revoke(dir, fixture_path(dir, "second.pem"), NULL, &error).code, LAPSE_ALREADY_EXISTS);
    expect_eq(pki_revoke(dir, fixture_path(dir, "none.pem"), NULL, &error).code, LAPSE_NOT_FOUND);
    expect_eq(pki_revoke(dir, fixture_path(dir, "ca.pem"), NULL, &error).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(pki_revoke(dir, fixture_path(other, "foreign.pem"), NULL, &error).code, LAPSE_FAILED_PRECONDITION);
    expect(lapse_is_ok(issue_leaf("user/dev1", "third", NULL, 1, &error)), "the CA keeps issuing certificates: %s",
           error.message);
    fixture_remove(other);
}

Test(pki, the_key_of_another_ca_is_detected)
{
    char *other = fixture_ca("example.org");
    expect_eq(rename(fixture_path(other, "ca.key"), fixture_path(dir, "ca.key")), 0);
    expect_refused("user/dev1", "dev1", NULL, 1, LAPSE_FAILED_PRECONDITION, "ca.key does not belong to ca.pem");
    fixture_remove(other);
}
