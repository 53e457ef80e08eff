/* Tests which changed files tls_identity_renew accepts, and what it keeps when it rejects them. */
#include "net/tls/tls_internal.h"
#include "tests/unit/net/tls_fixture.h"

static char *dir, *other;
static struct tls_identity *identity, *first;
static X509 *issuer;
static struct lapse_error error;

static void run_shell(const char *command)
{
    char line[1024];
    (void)snprintf(line, sizeof line, "cd %s && other=%s && %s", dir, other, command);
    expect_eq(system(line), 0, "%s", command);
}

static lapse_result renew_identity(enum tls_use use)
{
    char deny_list[512];
    (void)snprintf(deny_list, sizeof deny_list, "%s/deny", dir);
    struct tls_files files = fixture_files(dir, "own");
    files.deny_list = deny_list;
    return tls_identity_renew(&files, use, &identity, &error);
}

static void set_up(void)
{
    dir = fixture_ca("example.org");
    other = fixture_ca("example.org");
    fixture_issue(dir, "workload/own", "own");
    fixture_issue(dir, "workload/own", "renewed");
    fixture_issue(dir, "user/dev1", "stolen");
    fixture_issue(dir, "user/dev2", "bystander");
    fixture_issue(other, "workload/own", "own");
    issuer = fixture_read_certificate(fixture_path(dir, "ca.pem"));
    run_shell("touch deny");
    expect(lapse_is_ok(renew_identity(TLS_USE_SERVER)), "%s", error.message);
    first = tls_identity_ref(identity);
}

static void tear_down(void)
{
    tls_identity_unref(identity);
    tls_identity_unref(first);
    X509_free(issuer);
    fixture_remove(dir);
    fixture_remove(other);
}

TestSuite(tls_renew, .init = set_up, .fini = tear_down);

static void revoke_file(const char *file)
{
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, file), NULL, &error)), "%s", error.message);
}

/* Returns whether `identity` rejects DIR/NAME.pem as revoked. */
static bool is_revoked(const char *name)
{
    char file[64];
    (void)snprintf(file, sizeof file, "%s.pem", name);
    X509 *certificate = fixture_read_certificate(fixture_path(dir, file));
    const bool result = tls_identity_revokes(identity, certificate, issuer);
    X509_free(certificate);
    return result;
}

static void expect_kept(enum tls_use use, const char *message)
{
    expect_not(lapse_is_ok(renew_identity(use)));
    expect_not_null(strstr(error.message, message), "%s", error.message);
    expect(tls_identity_same_certificate(identity, first));
    expect(tls_identity_trusts_own_issuer(identity));
}

Test(tls_renew, an_untrusted_certificate_delays_no_revocation_and_is_loaded_once_its_ca_is_trusted)
{
    run_shell("cp $other/own.* .");
    expect_kept(TLS_USE_CLIENT, "issuer is not in the CA file");
    expect_eq(identity, first, "nothing else has changed");
    revoke_file("stolen.pem");
    run_shell("echo spiffe://example.org/user/dev3 >deny");
    expect_kept(TLS_USE_CLIENT, "issuer is not in the CA file");
    expect(is_revoked("stolen"));
    expect_not(is_revoked("bystander"));
    expect(tls_identity_denies(identity, "spiffe://example.org/user/dev3"));
    run_shell("cat $other/ca.pem >>ca.pem");
    expect(lapse_is_ok(renew_identity(TLS_USE_SERVER)), "%s", error.message);
    expect_not(tls_identity_same_certificate(identity, first));
}

Test(tls_renew, a_missing_key_or_a_damaged_deny_list_delays_no_revocation)
{
    run_shell("echo spiffe://example.org/user/dev3 >deny");
    expect(lapse_is_ok(renew_identity(TLS_USE_SERVER)));
    run_shell("rm own.key && echo damaged >deny && echo spiffe://example.org/user/dev4 >>deny");
    revoke_file("stolen.pem");
    expect_kept(TLS_USE_SERVER, "own.key");
    expect(is_revoked("stolen"));
    expect(tls_identity_denies(identity, "spiffe://example.org/user/dev3"));
    expect(tls_identity_denies(identity, "spiffe://example.org/user/dev4"));
}

Test(tls_renew, a_ca_file_without_the_own_issuer_only_adds_its_revocations)
{
    revoke_file("stolen.pem");
    run_shell("sed -i '/BEGIN CERTIFICATE/,$d' ca.pem && cat $other/ca.pem >>ca.pem");
    expect_kept(TLS_USE_SERVER, "issuer is not in the CA file");
    expect(is_revoked("stolen"));
    run_shell("cp $other/ca.pem .");
    expect_kept(TLS_USE_SERVER, "issuer is not in the CA file");
    expect(is_revoked("stolen"));
}

Test(tls_renew, a_revoked_certificate_is_rejected)
{
    revoke_file("renewed.pem");
    run_shell("cp renewed.pem own.pem && cp renewed.key own.key");
    expect_kept(TLS_USE_CLIENT, "was revoked");
}

Test(tls_renew, only_a_plain_client_may_change_its_principal)
{
    run_shell("cp bystander.pem own.pem && cp bystander.key own.key");
    expect_kept(TLS_USE_SERVER, "user/dev2");
    expect_kept(TLS_USE_FIXED_CLIENT, "user/dev2");
    expect(lapse_is_ok(renew_identity(TLS_USE_CLIENT)), "%s", error.message);
}

Test(tls_renew, a_certificate_is_loaded_only_when_it_has_become_valid)
{
    const int64_t now_ms = tls_time_ms();
    run_shell("cp renewed.pem own.pem && cp renewed.key own.key");
    tls_set_time(now_ms - 3600 * 1000);
    expect_kept(TLS_USE_SERVER, "not valid yet");
    tls_set_time(now_ms);
    expect(lapse_is_ok(renew_identity(TLS_USE_SERVER)), "%s", error.message);
}

Test(tls_renew, a_client_that_trusts_only_its_servers_can_renew)
{
    run_shell("cp $other/ca.pem .");
    tls_identity_unref(identity);
    identity = NULL;
    expect(lapse_is_ok(renew_identity(TLS_USE_CLIENT)), "%s", error.message);
    run_shell("cp renewed.pem own.pem && cp renewed.key own.key");
    expect(lapse_is_ok(renew_identity(TLS_USE_CLIENT)), "%s", error.message);
    expect_not(tls_identity_same_certificate(identity, first));
}
