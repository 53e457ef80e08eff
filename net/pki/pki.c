/* A small certificate authority (CA) with a P-256 key that signs leaf certificates, and the login CA, which signs login
 * signers.
 *
 *   pki_init                 self-signed, URI SAN spiffe://DOMAIN        -> DIR/ca.key, DIR/ca.pem, DIR/server-ca.crt
 *   pki_issue                leaf signed by ca.key, URI SAN = principal  -> DIR/NAME.key, DIR/NAME.pem
 *   pki_init_logins          like pki_init, with the login CA marker     -> DIR/login-ca.key, DIR/login-ca.pem
 *   pki_issue_login_signer   intermediate CA signed by login-ca.key      -> DIR/login-signer-NODE.key, .pem
 *
 * Pairs of files are created with O_EXCL and never overwritten. If the second file cannot be written, the first is
 * removed. Certificates are backdated by five minutes to tolerate slow clocks. */
#include "net/pki/pki.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "net/pki/pki_authority.h"
#include "net/pki/pki_certificate.h"
#include "net/pki/pki_file.h"
#include "net/tls/certificate.h"
#include "net/tls/pem_file.h"
#include "net/tls/tls.h"

#define BACKDATE_S 300
#define DAYS_MAX 36500u
#define NAME_MAX_BYTES 64
#define DAY_S 86400

static lapse_result write_certificate(const char *path, X509 *certificate, struct lapse_error *error)
{
    lapse_result result;
    BIO *bio = BIO_new(BIO_s_mem());
    if (bio == NULL || PEM_write_bio_X509(bio, certificate) != 1)
        result = pki_failed(error, "cannot encode a certificate");
    else
        result = pki_file_create(path, 0644, bio, error);
    BIO_free(bio);
    return result;
}

/* Writes DIR/NAME.key and DIR/NAME.pem. `key` is NULL if the private key is on another machine. */
static lapse_result write_pair(const char *dir, const char *name, EVP_PKEY *key, const char *passphrase,
                               X509 *certificate, struct lapse_error *error)
{
    char key_path[PKI_PATH_SIZE], certificate_path[PKI_PATH_SIZE];
    lapse_result result = pki_file_path(dir, name, ".key", key_path, error);
    if (lapse_is_ok(result))
        result = pki_file_path(dir, name, ".pem", certificate_path, error);
    if (lapse_is_ok(result) && key != NULL)
        result = pki_key_write(key_path, key, passphrase, error);
    if (!lapse_is_ok(result))
        return result;
    result = write_certificate(certificate_path, certificate, error);
    if (!lapse_is_ok(result) && key != NULL)
        (void)unlink(key_path);
    return result;
}

static struct validity days_from_now(uint32_t days)
{
    int64_t now_s = (int64_t)time(NULL);
    return (struct validity){.from_s = now_s - BACKDATE_S, .until_s = now_s + (int64_t)days * DAY_S};
}

/* Restricts a CA to client certificates with standard extensions, which programs other than Lapse also enforce. */
static bool limit_to_clients(X509 *certificate, X509 *issuer)
{
    return pki_certificate_extend(certificate, issuer, NID_ext_key_usage, "clientAuth") &&
           pki_certificate_exclude_hosts(certificate);
}

static bool fill_authority(X509 *certificate, EVP_PKEY *key, const struct pki_kind *kind, const char *uri,
                           const char *name, uint32_t days)
{
    return pki_certificate_begin(certificate, key, name, days_from_now(days)) &&
           pki_certificate_extend(certificate, certificate, NID_basic_constraints, kind->constraints) &&
           pki_certificate_extend(certificate, certificate, NID_key_usage, "critical,keyCertSign,cRLSign") &&
           pki_certificate_name(certificate, uri, NULL) &&
           (kind != &pki_logins ||
            (limit_to_clients(certificate, certificate) && certificate_mark_login_authority(certificate))) &&
           pki_certificate_sign(certificate, certificate, key);
}

/* Returns a validity period that is capped at the CA's expiry. A certificate that outlived its CA would fail with a
 * confusing message about the CA. */
static struct validity clamp_validity(const struct pki_authority *authority, uint32_t days)
{
    struct validity validity = days_from_now(days);
    int64_t end_s = certificate_validity(authority->certificate).until_s;
    validity.until_s = validity.until_s < end_s ? validity.until_s : end_s;
    return validity;
}

static bool fill_leaf(X509 *leaf, EVP_PKEY *key, const struct pki_authority *authority, const char *uri,
                      const struct pki_request *request)
{
    X509 *issuer = authority->certificate;
    return pki_certificate_begin(leaf, key, request->name, clamp_validity(authority, request->days)) &&
           pki_certificate_extend(leaf, issuer, NID_basic_constraints, "critical,CA:FALSE") &&
           pki_certificate_extend(leaf, issuer, NID_key_usage, "critical,digitalSignature") &&
           pki_certificate_extend(leaf, issuer, NID_ext_key_usage, "clientAuth,serverAuth") &&
           pki_certificate_name(leaf, uri, request->hosts) && pki_certificate_sign(leaf, issuer, authority->key);
}

static bool fill_signer(X509 *signer, EVP_PKEY *key, const struct pki_authority *authority, uint64_t node,
                        uint32_t days)
{
    char name[NAME_MAX_BYTES + 1], uri[LIMIT_PRINCIPAL + 16];
    X509 *issuer = authority->certificate;
    (void)snprintf(name, sizeof name, CERTIFICATE_SIGNER_NAME "%" PRIu64, node);
    (void)snprintf(uri, sizeof uri, "spiffe://%s", authority->domain);
    return pki_certificate_begin(signer, key, name, clamp_validity(authority, days)) &&
           pki_certificate_extend(signer, issuer, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
           pki_certificate_extend(signer, issuer, NID_key_usage, "critical,keyCertSign") &&
           pki_certificate_name(signer, uri, NULL) && limit_to_clients(signer, issuer) &&
           pki_certificate_sign(signer, issuer, authority->key);
}

static lapse_result check_days(uint32_t days, struct lapse_error *error)
{
    if (days == 0 || days > DAYS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid validity period: it must be 1 to %u days", DAYS_MAX);
    return lapse_ok();
}

static bool is_plain_name(const char *name, size_t max)
{
    size_t len = strlen(name);
    return len > 0 && len <= max && name[0] != '.' && strspn(name, ASCII_ALPHANUMERIC ".-_") == len;
}

/* Returns true for a DNS name, a wildcard such as "*.example.org", or an IP address. */
static bool is_host(const char *host)
{
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(host);
    bool is_address = address != NULL;
    ASN1_OCTET_STRING_free(address);
    ERR_clear_error();
    return is_address || is_plain_name(strncmp(host, "*.", 2) == 0 ? host + 2 : host, 253);
}

static lapse_result check_request(const struct pki_request *request, struct lapse_error *error)
{
    if (!is_plain_name(request->name, NAME_MAX_BYTES) || strcmp(request->name, "ca") == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid certificate file name: use 1 to %d letters, digits, '.', '-' or '_', and not \"ca\"",
                          NAME_MAX_BYTES);
    for (const char *const *host = request->hosts; host != NULL && *host != NULL; host++)
        if (!is_host(*host))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\" is neither a DNS name nor an IP address", *host);
    return check_days(request->days, error);
}

static lapse_result create_directory(const char *dir, struct lapse_error *error)
{
    if (mkdir(dir, 0700) != 0 && errno != EEXIST)
        return lapse_fail(error, LAPSE_INTERNAL, "cannot create the directory %s: %s", dir, strerror(errno));
    return lapse_ok();
}

/* Validates a trust domain and writes "spiffe://DOMAIN". */
static lapse_result format_domain_uri(const char *domain, char out[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    char probe[LIMIT_PRINCIPAL + 8];
    struct slice parsed, path;
    int n = snprintf(probe, sizeof probe, "spiffe://%s/x", domain);
    if (n < 0 || n > LIMIT_PRINCIPAL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the trust domain is too long");
    lapse_result result = spiffe_id_parse(slice_str(probe), &parsed, &path, error);
    if (!lapse_is_ok(result))
        return result;
    if (!slice_equal(parsed, slice_str(domain)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid trust domain \"%s\": it must not contain a path",
                          domain);
    probe[n - 2] = '\0';
    memcpy(out, probe, (size_t)n - 1);
    return lapse_ok();
}

/* Returns ALREADY_EXISTS if the file exists. Callers check the certificate before they write the key, so that a new key
 * is never placed next to an old certificate. */
static lapse_result reject_existing_file(const char *dir, const char *name, const char *suffix,
                                         struct lapse_error *error)
{
    char path[PKI_PATH_SIZE];
    lapse_result result = pki_file_path(dir, name, suffix, path, error);
    if (lapse_is_ok(result) && access(path, F_OK) == 0)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS, "%s already exists; move it away first", path);
    return result;
}

static lapse_result create_authority(const char *dir, const struct pki_kind *kind, const char *domain, const char *uri,
                                     uint32_t days, const char *passphrase, struct lapse_error *error)
{
    char name[NAME_MAX_BYTES + 1]; /* The maximum size of a common name. */
    lapse_result result;
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *certificate = X509_new();
    (void)snprintf(name, sizeof name, "%s of %s", kind->name, domain);
    if (key == NULL || certificate == NULL || !fill_authority(certificate, key, kind, uri, name, days))
        result = pki_failed(error, "cannot create the CA certificate");
    else
        result = write_pair(dir, kind->file, key, passphrase, certificate, error);
    X509_free(certificate);
    EVP_PKEY_free(key);
    return result;
}

static lapse_result init_authority(const char *dir, const struct pki_kind *kind, const char *domain, uint32_t days,
                                   const char *passphrase, struct lapse_error *error)
{
    char uri[LIMIT_PRINCIPAL + 1];
    lapse_result result = format_domain_uri(domain, uri, error);
    if (lapse_is_ok(result))
        result = check_days(days, error);
    if (lapse_is_ok(result))
        result = create_directory(dir, error);
    if (lapse_is_ok(result))
        result = reject_existing_file(dir, kind->file, ".pem", error);
    return lapse_is_ok(result) ? create_authority(dir, kind, domain, uri, days, passphrase, error) : result;
}

lapse_result pki_init(const char *dir, const char *domain, uint32_t days, const char *passphrase,
                      struct lapse_error *error)
{
    lapse_result result = init_authority(dir, &pki_general, domain, days, passphrase, error);
    return lapse_is_ok(result) ? pki_file_write_server_cas(dir, error) : result;
}

lapse_result pki_init_logins(const char *dir, const char *domain, uint32_t days, const char *passphrase,
                             struct lapse_error *error)
{
    return init_authority(dir, &pki_logins, domain, days, passphrase, error);
}

static lapse_result expand_principal(const struct pki_authority *authority, const char *principal,
                                     char out[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    struct slice domain, path;
    bool full = strncmp(principal, "spiffe://", 9) == 0;
    int n = full ? snprintf(out, LIMIT_PRINCIPAL + 1, "%s", principal)
                 : snprintf(out, LIMIT_PRINCIPAL + 1, "spiffe://%s/%s", authority->domain, principal);
    if (n < 0 || n > LIMIT_PRINCIPAL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the principal is longer than %d bytes", LIMIT_PRINCIPAL);
    lapse_result result = spiffe_id_parse(slice_str(out), &domain, &path, error);
    if (lapse_is_ok(result) && !slice_equal(domain, slice_str(authority->domain)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "this CA issues certificates only for the trust domain %s, but the principal is %s",
                          authority->domain, principal);
    return result;
}

/* Returns the key to certify, which comes from the signing request or is newly generated. The caller frees it. */
static lapse_result get_subject_key(const struct pki_request *request, EVP_PKEY **key, struct lapse_error *error)
{
    struct buf bytes;
    struct lapse_error inner;
    if (request->key_from == NULL) {
        *key = EVP_EC_gen("P-256");
        return *key == NULL ? pki_failed(error, "cannot generate a key") : lapse_ok();
    }
    lapse_result result = pem_file_as_argument_error(pem_file_read(request->key_from, false, &bytes, error), error);
    const struct slice text = buf_slice(&bytes);
    if (lapse_is_ok(result))
        result = pem_file_check_single(text, request->key_from, PEM_STRING_X509_REQ, LAPSE_INVALID_ARGUMENT, error);
    if (lapse_is_ok(result)) {
        BIO *bio = pem_bio(&bytes);
        X509_REQ *found = PEM_read_bio_X509_REQ(bio, NULL, pem_no_passphrase, NULL);
        if (found == NULL)
            result = pem_file_fail_block(text, request->key_from, PEM_STRING_X509_REQ, LAPSE_INVALID_ARGUMENT, error);
        else if (!lapse_is_ok(pki_request_key(found, key, &inner)))
            result = lapse_fail(error, inner.code, "%s: %s", request->key_from, inner.message);
        X509_REQ_free(found);
        BIO_free(bio);
        ERR_clear_error();
    }
    buf_free(&bytes);
    return result;
}

static lapse_result issue_leaf(const char *dir, const struct pki_authority *authority, const char *uri,
                               const struct pki_request *request, struct lapse_error *error)
{
    EVP_PKEY *key = NULL;
    lapse_result result = get_subject_key(request, &key, error);
    if (!lapse_is_ok(result))
        return result;
    X509 *leaf = X509_new();
    if (leaf == NULL || !fill_leaf(leaf, key, authority, uri, request))
        result = pki_failed(error, "cannot create the certificate");
    else
        result = write_pair(dir, request->name, request->key_from == NULL ? key : NULL, NULL, leaf, error);
    X509_free(leaf);
    EVP_PKEY_free(key);
    return result;
}

lapse_result pki_issue(const char *dir, const struct pki_request *request, struct lapse_error *error)
{
    char uri[LIMIT_PRINCIPAL + 1];
    struct pki_authority authority = {0};
    lapse_result result = check_request(request, error);
    if (lapse_is_ok(result))
        result = pki_authority_load(dir, &pki_general, request->passphrase, &authority, error);
    if (lapse_is_ok(result))
        result = expand_principal(&authority, request->principal, uri, error);
    if (lapse_is_ok(result))
        result = reject_existing_file(dir, request->name, ".pem", error);
    if (lapse_is_ok(result))
        result = issue_leaf(dir, &authority, uri, request, error);
    pki_authority_release(&authority);
    return result;
}

static lapse_result issue_signer(const char *dir, const struct pki_authority *authority, uint64_t node,
                                 const struct pki_request *request, struct lapse_error *error)
{
    char name[NAME_MAX_BYTES + 1];
    (void)snprintf(name, sizeof name, "login-signer-%" PRIu64, node);
    EVP_PKEY *key = NULL;
    lapse_result result = reject_existing_file(dir, name, ".pem", error);
    if (lapse_is_ok(result))
        result = get_subject_key(request, &key, error);
    if (!lapse_is_ok(result))
        return result;
    X509 *signer = X509_new();
    if (signer == NULL || !fill_signer(signer, key, authority, node, request->days))
        result = pki_failed(error, "cannot create the login signer's certificate");
    else
        result = write_pair(dir, name, request->key_from == NULL ? key : NULL, NULL, signer, error);
    X509_free(signer);
    EVP_PKEY_free(key);
    return result;
}

lapse_result pki_issue_login_signer(const char *dir, uint64_t node, const struct pki_request *request,
                                    struct lapse_error *error)
{
    struct pki_authority authority = {0};
    lapse_result result = check_days(request->days, error);
    if (lapse_is_ok(result))
        result = pki_authority_load(dir, &pki_logins, request->passphrase, &authority, error);
    if (lapse_is_ok(result))
        result = issue_signer(dir, &authority, node, request, error);
    pki_authority_release(&authority);
    return result;
}
