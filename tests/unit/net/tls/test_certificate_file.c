/* Tests that every part of a certificate file, a CA file or a deny list takes effect, or is rejected with its line. */
#include "net/tls/certificate_file.h"
#include "tests/unit/net/tls_harness.h"

#define MARK "printf '\\357\\273\\277'"

static void run_shell(const char *command)
{
    char line[1024];
    (void)snprintf(line, sizeof line, "cd %s && %s", dir, command);
    /* NOLINTNEXTLINE(bugprone-command-processor,cert-env33-c): The test creates its files as an operator does. */
    expect_eq(system(line), 0, "%s", command);
}

/* Creates crl.pem, which revokes user.pem, and plain.pem, which has the CA and a comment in exactly 20 lines. */
static void set_up_files(void)
{
    set_up();
    run_shell("{ cat ca.pem; seq 20; } | head -n 19 >plain.pem && echo 'Sperrliste f\xc3\xbcr Lapse' "
              ">>plain.pem");
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "user.pem"), NULL, NULL)));
    run_shell("openssl crl -in ca.pem -out crl.pem && openssl crl -in ca.pem -outform DER -out crl.der");
}

TestSuite(certificate_file, .init = set_up_files, .fini = tear_down, .timeout = TEST_TIMEOUT_S);

struct form {
    const char *command; /* Prints what is appended to plain.pem. */
    const char *error;   /* NULL if the file is accepted. */
    int n_certificates, n_crls;
    enum certificate_file_kind kind;
};

static void check_form(const struct form *form)
{
    char command[512];
    struct certificate_file file;
    struct lapse_error error = {0};
    (void)snprintf(command, sizeof command, "{ cat plain.pem; %s; } >file", form->command);
    run_shell(command);
    const bool is_read = lapse_is_ok(certificate_file_read(fixture_path(dir, "file"), form->kind, &file, &error));
    expect(form->error == NULL ? is_read : !is_read && strstr(error.message, form->error) != NULL, "%s: %s",
           form->command, error.message);
    expect(sk_X509_num(file.certificates) == form->n_certificates && sk_X509_CRL_num(file.crls) == form->n_crls, "%s",
           form->command);
    certificate_file_free(&file);
}

Test(certificate_file, every_part_is_read_or_rejected_with_its_line)
{
    const enum certificate_file_kind cas = CERTIFICATE_FILE_CAS, chain = CERTIFICATE_FILE_CHAIN,
                                     library = CERTIFICATE_FILE_LIBRARY_CAS;
    const struct form forms[] = {
        {"cat crl.pem", NULL, 1, 1, cas},
        {MARK "; sed 's/$/ \\r/' crl.pem", NULL, 1, 1, cas},
        {"echo; " MARK "; cat node.pem", NULL, 2, 0, cas},
        {"head -c -1 crl.pem", NULL, 1, 1, cas},
        {"openssl crl -in crl.pem -text; openssl x509 -in node.pem -text", NULL, 2, 1, cas},
        {"sed 's/^/#/' crl.pem; echo ----------; sha256sum <crl.pem", NULL, 1, 0, cas},
        {"cat crl.der", "file:21: binary data", 1, 0, cas},
        {"cat crl.der; echo; cat crl.pem", "`openssl crl -inform DER -in FILE`", 1, 1, cas},
        {"iconv -t UTF-16LE crl.pem", "file:21: binary data", 1, 0, cas},
        {"sed 's/^/  /' crl.pem", "file:21: this PEM block is indented", 1, 0, cas},
        {"printf '\"%s\"' \"$(tr '\\n' ' ' <crl.pem)\"", "file:21: this PEM block is indented, quoted", 1, 0, cas},
        {"echo $(cat crl.pem)", "file:21: this PEM block is incomplete or damaged", 1, 0, cas},
        {"printf '# CRL'; cat crl.pem", "file:22: this base64 data", 1, 0, cas},
        {"sed 's/-----/----/g' crl.pem", "file:22: this base64 data", 1, 0, cas},
        {"base64 -w 0 crl.der", "file:21: this base64 data", 1, 0, cas},
        {"base64 crl.pem", "file:21: this base64 data", 1, 0, cas},
        {"openssl crl -in crl.pem -text -noout", "file:21: this description of a CRL", 1, 0, cas},
        {"head -n 3 crl.pem; cat crl.pem", "file:21: this PEM block is incomplete", 1, 1, cas},
        {"printf %s '-----BEGIN X5'", "file:21: this PEM block is incomplete", 1, 0, cas},
        {"head -c -1 node.pem; cat crl.pem", "two PEM blocks share this line", 1, 0, cas},
        {"head -n 1 crl.pem; cat crl.der crl.der | base64; tail -n 1 crl.pem", "file:21: this PEM block is", 1, 1, cas},
        {"sed 's/X509 CRL/CRL/' crl.pem", "file:21: this PEM block is neither", 1, 0, cas},
        {"openssl crl2pkcs7 -in crl.pem", "file:21: PKCS #7", 1, 0, cas},
        {"cat node.key", "file:21: a CA file must contain no private key", 1, 0, cas},
        {"openssl x509 -in node.pem -addtrust serverAuth", "file:21: a certificate with trust settings", 1, 0, cas},
        {"openssl ecparam -name prime256v1 -genkey; cat node.key node.pem", NULL, 2, 0, chain},
        {"cat crl.pem", "file:21: a CRL has no effect", 1, 0, chain},
        {"openssl x509 -in node.pem -addtrust serverAuth; " MARK "; cat crl.pem", NULL, 2, 1, library},
        {MARK "; cat node.pem", "file:21: a byte order mark", 2, 0, library},
    };
    for (size_t i = 0; i < ARRAY_LEN(forms); i++)
        check_form(&forms[i]);
}

Test(certificate_file, a_revocation_neither_drops_nor_skips_a_part_of_its_files)
{
    struct lapse_error error = {0};
    fixture_issue(dir, "user/dev2", "second");
    run_shell("cat second.pem node.pem >both.pem && cat node.pem ca.pem >chain.pem");
    expect_eq(pki_revoke(dir, fixture_path(dir, "both.pem"), NULL, &error).code, LAPSE_INVALID_ARGUMENT);
    expect(lapse_is_ok(pki_revoke(dir, fixture_path(dir, "chain.pem"), NULL, &error)), "%s", error.message);
    run_shell("cat crl.der >>ca.pem && cp ca.pem before.pem");
    expect_eq(pki_revoke(dir, fixture_path(dir, "second.pem"), NULL, &error).code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(error.message, "binary data"), "%s", error.message);
    run_shell("cmp ca.pem before.pem");
}

Test(certificate_file, a_deny_list_accepts_the_thumbprints_that_openssl_prints)
{
    static const char *const filters[] = {"cat", "cut -d = -f 2", "cut -d = -f 2 | tr -d : | tr A-F a-f"};
    char command[256];
    fixture_issue(dir, "user/dev2", "second");
    for (size_t i = 0; i < 2 * ARRAY_LEN(filters); i++) {
        struct lapse_error error = {0};
        struct tls_identity *identity = NULL;
        const bool is_listed = i % 2 == 0;
        (void)snprintf(command, sizeof command,
                       "{ %s; openssl x509 -in second.pem -noout -fingerprint -sha256 | %s; } >deny", MARK,
                       filters[i / 2]);
        run_shell(command);
        struct tls_files files = fixture_files(dir, is_listed ? "second" : "node");
        files.deny_list = fixture_path(dir, "deny");
        expect(lapse_is_ok(tls_identity_load(&files, &identity, &error)), "%s", error.message);
        expect_eq(lapse_is_ok(tls_identity_verify(identity, false, "", &error)), !is_listed, "%s", command);
        tls_identity_unref(identity);
    }
}
