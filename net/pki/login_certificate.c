#include "net/pki/login_certificate.h"

#include <stdlib.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "net/limits.h"
#include "net/pki/pki_certificate.h"
#include "net/pki/pki_file.h"
#include "net/tls/certificate.h"
#include "net/tls/certificate_file.h"
#include "net/tls/login_uri.h"
#include "net/tls/pem_file.h"
#include "net/tls/revocations.h"
#include "net/tls/tls.h"

/* Certificates are backdated to tolerate slow clocks. */
#define BACKDATE_S 60

_Static_assert(LOGIN_KEY_BYTES == sizeof((struct stream_peer *)NULL)->key_sha256, "both must be a SHA-256 hash");

struct login_signer {
    X509 *certificate;
    EVP_PKEY *key;
    struct validity validity;
    char domain[LIMIT_PRINCIPAL + 1];
};

/* --- Signer ------------------------------------------------------------------------------------------------------- */

static lapse_result check_signer(struct login_signer *signer, const char *path, struct lapse_error *error)
{
    signer->validity = certificate_validity(signer->certificate);
    if (X509_check_private_key(signer->certificate, signer->key) != 1)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "the login signer's key does not belong to %s", path);
    if (X509_check_ca(signer->certificate) != 1 || X509_get_pathlen(signer->certificate) != 0 ||
        X509_self_signed(signer->certificate, 0) != 0 ||
        !certificate_authority_domain(signer->certificate, signer->domain))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s is not a login signer's certificate; create one with lapse pki login-signer", path);
    if (signer->validity.until_s * 1000 <= tls_time_ms())
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "the login signer's certificate %s has expired; create a new one with lapse pki login-signer",
                          path);
    return lapse_ok();
}

lapse_result login_signer_load(const char *certificate, const char *key, struct login_signer **signer,
                               struct lapse_error *error)
{
    struct login_signer *loaded = mem_calloc(1, sizeof *loaded);
    lapse_result result = certificate_file_read_first(certificate, CERTIFICATE_FILE_CHAIN, &loaded->certificate, error);
    if (lapse_is_ok(result))
        result = pem_file_key(key, &loaded->key, error);
    if (lapse_is_ok(result))
        result = check_signer(loaded, certificate, error);
    ERR_clear_error();
    if (lapse_is_ok(result))
        *signer = loaded;
    else
        login_signer_free(loaded);
    return result;
}

/* Returns the login CA in `ca_file` that issued the signer, or NULL. The caller frees it. */
static X509 *find_issuer(const struct login_signer *signer, const struct buf *ca_file)
{
    X509 *ca;
    BIO *bio = pem_bio(ca_file);
    while ((ca = PEM_read_bio_X509(bio, NULL, pem_no_passphrase, NULL)) != NULL &&
           !(certificate_is_login_authority(ca) && X509_verify(signer->certificate, X509_get0_pubkey(ca)) == 1))
        X509_free(ca);
    BIO_free(bio);
    ERR_clear_error();
    return ca;
}

bool login_signer_has_issuer_in(const struct login_signer *signer, const struct buf *ca_file)
{
    X509 *issuer = find_issuer(signer, ca_file);
    const bool is_found = issuer != NULL;
    X509_free(issuer);
    return is_found;
}

bool login_signer_is_revoked_in(const struct login_signer *signer, const struct buf *ca_file)
{
    X509_CRL *list;
    X509_REVOKED *entry;
    X509 *issuer = find_issuer(signer, ca_file);
    bool is_revoked = revocations_contain(signer->certificate, issuer);
    X509_free(issuer);
    BIO *bio = pem_bio(ca_file);
    while (!is_revoked && (list = PEM_read_bio_X509_CRL(bio, NULL, pem_no_passphrase, NULL)) != NULL) {
        is_revoked = X509_CRL_get0_by_cert(list, &entry, signer->certificate) == 1;
        X509_CRL_free(list);
    }
    BIO_free(bio);
    ERR_clear_error();
    return is_revoked;
}

void login_signer_free(struct login_signer *signer)
{
    if (signer == NULL)
        return;
    X509_free(signer->certificate);
    EVP_PKEY_free(signer->key);
    free(signer);
}

uint64_t login_signer_node(const struct login_signer *signer)
{
    return certificate_signer_node(X509_get_subject_name(signer->certificate));
}

struct validity login_signer_validity(const struct login_signer *signer)
{
    return signer->validity;
}

/* --- Certificate request ------------------------------------------------------------------------------------------ */

/* Parses and verifies a DER certificate request and returns its public key, which the caller frees. */
static lapse_result read_request(struct slice bytes, EVP_PKEY **key, struct lapse_error *error)
{
    const unsigned char *at = bytes.data;
    X509_REQ *request =
        bytes.len == 0 || bytes.len > LIMIT_TLS_CHAIN_BYTES ? NULL : d2i_X509_REQ(NULL, &at, (long)bytes.len);
    if (request != NULL && at != bytes.data + bytes.len) {
        X509_REQ_free(request);
        request = NULL;
    }
    lapse_result result = pki_request_key(request, key, error);
    X509_REQ_free(request);
    ERR_clear_error();
    return result;
}

lapse_result login_request_key(struct slice request, uint8_t sha256[LOGIN_KEY_BYTES], struct lapse_error *error)
{
    EVP_PKEY *key = NULL;
    lapse_result result = read_request(request, &key, error);
    if (lapse_is_ok(result))
        certificate_key_sha256(key, sha256);
    EVP_PKEY_free(key);
    return result;
}

/* --- Certificate -------------------------------------------------------------------------------------------------- */

static lapse_result compute_validity(const struct login_signer *signer, const struct login_terms *terms,
                                     struct validity *validity, struct lapse_error *error)
{
    int64_t now_s = tls_time_ms() / 1000, until_s = terms->until_ms / 1000, login_s = terms->login_until_ms / 1000;
    until_s = until_s < login_s ? until_s : login_s;
    until_s = until_s < signer->validity.until_s ? until_s : signer->validity.until_s;
    if (until_s <= now_s)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot issue a certificate: %s has expired",
                          signer->validity.until_s <= now_s ? "this node's login signer" : "the login");
    *validity = (struct validity){.from_s = now_s - BACKDATE_S, .until_s = until_s};
    return lapse_ok();
}

/* The identity appears only in the URI name. There is no common name that other programs could take for a second
 * identity. */
static bool build_certificate(X509 *leaf, const struct login_signer *signer, EVP_PKEY *key, const char *uri,
                              struct validity validity, int64_t login_end_s)
{
    X509 *issuer = signer->certificate;
    return pki_certificate_begin(leaf, key, NULL, validity) &&
           pki_certificate_extend(leaf, issuer, NID_basic_constraints, "critical,CA:FALSE") &&
           pki_certificate_extend(leaf, issuer, NID_key_usage, "critical,digitalSignature") &&
           pki_certificate_extend(leaf, issuer, NID_ext_key_usage, "clientAuth") &&
           pki_certificate_name(leaf, uri, NULL) && certificate_set_login_end(leaf, login_end_s) &&
           pki_certificate_sign(leaf, issuer, signer->key);
}

static lapse_result append_chain(const struct login_signer *signer, X509 *leaf, struct buf *chain,
                                 struct lapse_error *error)
{
    char *pem = NULL;
    lapse_result result;
    BIO *bio = BIO_new(BIO_s_mem());
    if (bio == NULL || PEM_write_bio_X509(bio, leaf) != 1 || PEM_write_bio_X509(bio, signer->certificate) != 1) {
        result = pki_failed(error, "cannot encode the login certificate");
    } else {
        long len = BIO_get_mem_data(bio, &pem);
        result = buf_append(chain, pem, (size_t)len);
        if (!lapse_is_ok(result))
            result = lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the login certificate chain exceeds the buffer size");
    }
    BIO_free(bio);
    return result;
}

lapse_result login_sign(const struct login_signer *signer, const struct login_terms *terms, struct buf *chain,
                        struct lapse_error *error)
{
    char uri[LIMIT_PRINCIPAL + 1];
    struct validity validity;
    EVP_PKEY *key = NULL;
    X509 *leaf = NULL;
    lapse_result result = login_uri_make(terms->principal, signer->domain, uri, error);
    if (lapse_is_ok(result))
        result = compute_validity(signer, terms, &validity, error);
    if (lapse_is_ok(result))
        result = read_request(terms->request, &key, error);
    if (lapse_is_ok(result)) {
        leaf = X509_new();
        if (leaf == NULL || !build_certificate(leaf, signer, key, uri, validity, terms->login_until_ms / 1000))
            result = pki_failed(error, "cannot create the login certificate");
        else
            result = append_chain(signer, leaf, chain, error);
    }
    X509_free(leaf);
    EVP_PKEY_free(key);
    return result;
}
