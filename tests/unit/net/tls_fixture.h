/* Certificates for tests: a valid CA created with net/pki/pki.h, and leaf certificates that pki_issue would never
 * create. */
#ifndef LAPSE_TESTS_UNIT_NET_TLS_FIXTURE_H
#define LAPSE_TESTS_UNIT_NET_TLS_FIXTURE_H

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "base/check.h"
#include "net/pki/pki.h"
#include "net/tls/certificate.h"
#include "net/tls/tls.h"
#include "tests/unit/unit.h"

/* Creates a temporary directory with a CA for `domain`. The caller frees it with fixture_remove. */
static inline char *fixture_ca(const char *domain)
{
    char template[] = "/tmp/lapse-test-XXXXXX";
    struct lapse_error error = {0};
    expect_not_null(mkdtemp(template));
    expect(lapse_is_ok(pki_init(template, domain, 30, NULL, &error)), "%s", error.message);
    return mem_strdup(template);
}

static inline int fixture_unlink(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status, (void)type, (void)walk;
    return remove(path);
}

static inline void fixture_remove(char *dir)
{
    (void)nftw(dir, fixture_unlink, 8, FTW_DEPTH | FTW_PHYS);
    free(dir);
}

static inline const char *fixture_path(const char *dir, const char *file)
{
    static char paths[8][300];
    static unsigned next;
    char *path = paths[next++ % 8];
    (void)snprintf(path, sizeof paths[0], "%s/%s", dir, file);
    return path;
}

static inline void fixture_issue(const char *dir, const char *principal, const char *name)
{
    struct lapse_error error = {0};
    struct pki_request request = {principal, name, NULL, 30};
    expect(lapse_is_ok(pki_issue(dir, &request, &error)), "%s", error.message);
}

static inline struct tls_files fixture_files(const char *dir, const char *name)
{
    static char certificate[4][300], key[4][300], ca_file[4][300];
    static unsigned next;
    unsigned i = next++ % 4;
    (void)snprintf(certificate[i], sizeof certificate[i], "%s/%s.pem", dir, name);
    (void)snprintf(key[i], sizeof key[i], "%s/%s.key", dir, name);
    (void)snprintf(ca_file[i], sizeof ca_file[i], "%s/ca.pem", dir);
    return (struct tls_files){certificate[i], key[i], ca_file[i], NULL};
}

/* Loads DIR/NAME.{pem,key} trusting DIR/ca.pem. */
static inline struct tls_identity *fixture_identity(const char *dir, const char *name)
{
    struct lapse_error error = {0};
    struct tls_identity *identity = NULL;
    struct tls_files files = fixture_files(dir, name);
    expect(lapse_is_ok(tls_identity_load(&files, &identity, &error)), "%s", error.message);
    return identity;
}

/* Describes a valid or invalid leaf certificate. */
struct fixture_leaf {
    const char *names;       /* In openssl.cnf syntax ("URI:spiffe://...,URI:..."), or NULL for none. */
    const char *constraints; /* NULL: "critical,CA:FALSE" */
    const char *usage;       /* Extended key usage. NULL: client and server; "": no extension. */
    long from_s, until_s;    /* Validity relative to now. If both are 0, from an hour ago to an hour ahead. */
    /* DIR/SIGNER.{pem,key}, which is sent with the leaf. NULL selects DIR's CA, which is not sent. */
    const char *signer;
    long login_end_s; /* Login expiry in the certificate, relative to now; 0 omits it. */
    bool marked;      /* Marks the certificate as a login CA. */
};

static inline void fixture_extend(X509 *leaf, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, leaf, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, nid, value);
    expect_not_null(extension);
    expect_eq(X509_add_ext(leaf, extension, -1), 1);
    X509_EXTENSION_free(extension);
}

static inline X509 *fixture_read_certificate(const char *path)
{
    FILE *file = fopen(path, "r");
    expect_not_null(file);
    X509 *certificate = PEM_read_X509(file, NULL, NULL, NULL);
    (void)fclose(file);
    expect_not_null(certificate);
    return certificate;
}

static inline EVP_PKEY *fixture_read_key(const char *path)
{
    FILE *file = fopen(path, "r");
    expect_not_null(file);
    EVP_PKEY *key = PEM_read_PrivateKey(file, NULL, NULL, NULL);
    (void)fclose(file);
    expect_not_null(key);
    return key;
}

static inline void fixture_write(const char *dir, const char *name, X509 *leaf, EVP_PKEY *key)
{
    char path[300];
    (void)snprintf(path, sizeof path, "%s/%s.pem", dir, name);
    FILE *file = fopen(path, "w");
    expect(file != NULL && PEM_write_X509(file, leaf) == 1);
    (void)fclose(file);
    (void)snprintf(path, sizeof path, "%s/%s.key", dir, name);
    file = fopen(path, "w");
    expect(file != NULL && PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL) == 1);
    (void)fclose(file);
    expect_eq(chmod(path, 0600), 0);
}

/* Appends the file DIR/MORE to the file DIR/NAME. */
static inline void fixture_append(const char *dir, const char *name, const char *more)
{
    char buffer[16384];
    FILE *from = fopen(fixture_path(dir, more), "r"), *to = fopen(fixture_path(dir, name), "a");
    expect(from != NULL && to != NULL);
    size_t n = fread(buffer, 1, sizeof buffer, from);
    expect(n > 0 && n < sizeof buffer && fwrite(buffer, 1, n, to) == n);
    (void)fclose(from);
    expect_eq(fclose(to), 0);
}

/* Creates the certificate `wanted` and signs it with `issuer_key`. If `issuer` is NULL, it is a self-signed root. */
static inline void fixture_sign(const char *dir, const char *name, const struct fixture_leaf *wanted, X509 *issuer,
                                EVP_PKEY *issuer_key)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *leaf = X509_new(), *above = issuer == NULL ? leaf : issuer;
    bool dated = wanted->from_s != 0 || wanted->until_s != 0;
    expect(X509_set_version(leaf, 2) == 1 && ASN1_INTEGER_set(X509_get_serialNumber(leaf), 7) == 1);
    (void)X509_gmtime_adj(X509_getm_notBefore(leaf), dated ? wanted->from_s : -3600);
    (void)X509_gmtime_adj(X509_getm_notAfter(leaf), dated ? wanted->until_s : 3600);
    X509_NAME *subject = X509_NAME_new();
    (void)X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC, (const unsigned char *)name, -1, -1, 0);
    expect(X509_set_subject_name(leaf, subject) == 1);
    X509_NAME_free(subject);
    expect(X509_set_issuer_name(leaf, X509_get_subject_name(above)) == 1 && X509_set_pubkey(leaf, key) == 1);
    fixture_extend(leaf, above, NID_basic_constraints,
                   wanted->constraints == NULL ? "critical,CA:FALSE" : wanted->constraints);
    fixture_extend(leaf, above, NID_subject_key_identifier, "hash");
    fixture_extend(leaf, above, NID_authority_key_identifier, "keyid:always");
    if (wanted->names != NULL)
        fixture_extend(leaf, above, NID_subject_alt_name, wanted->names);
    if (wanted->usage == NULL || wanted->usage[0] != '\0')
        fixture_extend(leaf, above, NID_ext_key_usage, wanted->usage == NULL ? "clientAuth,serverAuth" : wanted->usage);
    if (wanted->login_end_s != 0)
        expect(certificate_set_login_end(leaf, time(NULL) + wanted->login_end_s));
    if (wanted->marked)
        expect(certificate_mark_login_authority(leaf));
    expect(X509_sign(leaf, issuer == NULL ? key : issuer_key, EVP_sha256()) > 0);
    fixture_write(dir, name, leaf, key);
    X509_free(leaf);
    EVP_PKEY_free(key);
}

static inline void fixture_craft_root(const char *dir, const char *name, const struct fixture_leaf *wanted)
{
    fixture_sign(dir, name, wanted, NULL, NULL);
}

/* Signs the leaf certificate `wanted` and writes DIR/NAME.{pem,key}. */
static inline void fixture_craft(const char *dir, const char *name, const struct fixture_leaf *wanted)
{
    char file[100], signer[100], signer_key[100];
    (void)snprintf(file, sizeof file, "%s.pem", name);
    (void)snprintf(signer, sizeof signer, "%s.pem", wanted->signer == NULL ? "ca" : wanted->signer);
    (void)snprintf(signer_key, sizeof signer_key, "%s.key", wanted->signer == NULL ? "ca" : wanted->signer);
    X509 *issuer = fixture_read_certificate(fixture_path(dir, signer));
    EVP_PKEY *issuer_key = fixture_read_key(fixture_path(dir, signer_key));
    fixture_sign(dir, name, wanted, issuer, issuer_key);
    if (wanted->signer != NULL)
        fixture_append(dir, file, signer);
    X509_free(issuer);
    EVP_PKEY_free(issuer_key);
}

#endif
