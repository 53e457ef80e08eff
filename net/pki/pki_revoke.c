/* Implements pki_revoke. The certificate revocation list (CRL) is stored with the CA certificate in DIR/ca.pem. Every
 * host that trusts the CA therefore has the CRL, and only one file must be distributed. The login CA's CRL, which
 * revokes login signers, is stored in the same file. */
#include <errno.h>
#include <string.h>
#include <time.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "base/replace_file.h"
#include "net/pki/pki.h"
#include "net/pki/pki_authority.h"
#include "net/pki/pki_file.h"
#include "net/tls/certificate.h"
#include "net/tls/certificate_file.h"

/* Reads the certificate to revoke, which only its chain may follow. The caller frees it. */
static lapse_result read_certificate(const char *path, X509 **certificate, struct lapse_error *error)
{
    struct certificate_file file;
    struct lapse_error cause;
    lapse_result result = lapse_ok();
    bool is_read = lapse_is_ok(certificate_file_read(path, CERTIFICATE_FILE_CHAIN, &file, &cause));
    if (!is_read) { /* The chain may be a copy of the CA file, with its CRLs. */
        certificate_file_free(&file);
        is_read = lapse_is_ok(certificate_file_read(path, CERTIFICATE_FILE_CAS, &file, NULL));
    }
    X509 *first = sk_X509_value(file.certificates, 0);
    if (!is_read)
        result = lapse_fail(error, first == NULL ? LAPSE_NOT_FOUND : LAPSE_INVALID_ARGUMENT, "%s", cause.message);
    for (int i = 1; lapse_is_ok(result) && i < sk_X509_num(file.certificates); i++)
        if (X509_check_ca(first) == 0 ? X509_check_ca(sk_X509_value(file.certificates, i)) == 0
                                      : certificate_is_login_signer(sk_X509_value(file.certificates, i)))
            result =
                lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                           "cannot revoke %s: it contains several certificates. Revoke each from its own file", path);
    if (lapse_is_ok(result))
        *certificate = sk_X509_shift(file.certificates);
    certificate_file_free(&file);
    return result;
}

static bool is_issued_by(const X509_CRL *list, const struct pki_authority *authority)
{
    return X509_NAME_cmp(X509_CRL_get_issuer(list), X509_get_subject_name(authority->certificate)) == 0 &&
           X509_CRL_verify((X509_CRL *)list, X509_get0_pubkey(authority->certificate)) == 1;
}

/* Returns the CRL number, or 0 if there is none. */
static long get_number(const X509_CRL *list)
{
    ASN1_INTEGER *number = X509_CRL_get_ext_d2i(list, NID_crl_number, NULL, NULL);
    const long value = ASN1_INTEGER_get(number);
    ASN1_INTEGER_free(number);
    return value;
}

/* Adds the entries of `other` that `list` lacks. */
static bool add_entries(X509_CRL *list, X509_CRL *other)
{
    const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(other);
    for (int i = 0; i < sk_X509_REVOKED_num(entries); i++) {
        X509_REVOKED *entry = sk_X509_REVOKED_value(entries, i);
        if (X509_CRL_get0_by_serial(list, NULL, X509_REVOKED_get0_serialNumber(entry)) != 0)
            continue;
        X509_REVOKED *copy = X509_REVOKED_dup(entry);
        if (copy == NULL || X509_CRL_add0_revoked(list, copy) != 1) {
            X509_REVOKED_free(copy);
            return false;
        }
    }
    return true;
}

/* Returns a copy of the CA's latest CRL, or an empty CRL if it has none. */
static X509_CRL *copy_crl(const struct pki_authority *authority, const struct certificate_file *all)
{
    const X509_CRL *latest = NULL;
    for (int i = 0; i < sk_X509_CRL_num(all->crls); i++) {
        const X509_CRL *existing = sk_X509_CRL_value(all->crls, i);
        if (is_issued_by(existing, authority) && (latest == NULL || get_number(existing) > get_number(latest)))
            latest = existing;
    }
    if (latest != NULL)
        return X509_CRL_dup(latest);
    X509_CRL *list = X509_CRL_new();
    if (list != NULL && X509_CRL_set_version(list, X509_CRL_VERSION_2) == 1 &&
        X509_CRL_set_issuer_name(list, X509_get_subject_name(authority->certificate)) == 1)
        return list;
    X509_CRL_free(list);
    return NULL;
}

/* Returns one CRL with the entries of all CRLs of the CA, or NULL. The file has several after an operator has combined
 * the revocations from two copies of it. */
static X509_CRL *merge_crls(const struct pki_authority *authority, const struct certificate_file *all)
{
    X509_CRL *list = copy_crl(authority, all);
    for (int i = 0; i < sk_X509_CRL_num(all->crls) && list != NULL; i++) {
        X509_CRL *other = sk_X509_CRL_value(all->crls, i);
        if (is_issued_by(other, authority) && !add_entries(list, other)) {
            X509_CRL_free(list);
            list = NULL;
        }
    }
    return list;
}

static bool add_certificate(X509_CRL *list, X509 *certificate, const ASN1_TIME *now)
{
    X509_REVOKED *entry = X509_REVOKED_new();
    if (entry != NULL && X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(certificate)) == 1 &&
        X509_REVOKED_set_revocationDate(entry, (ASN1_TIME *)now) == 1 && X509_CRL_add0_revoked(list, entry) == 1)
        return true;
    X509_REVOKED_free(entry);
    return false;
}

/* Increments the CRL number, as RFC 5280 requires. */
static bool set_number(X509_CRL *list)
{
    ASN1_INTEGER *number = ASN1_INTEGER_new();
    bool done = number != NULL && ASN1_INTEGER_set(number, get_number(list) + 1) == 1 &&
                X509_CRL_add1_ext_i2d(list, NID_crl_number, number, 0, X509V3_ADD_REPLACE) == 1;
    ASN1_INTEGER_free(number);
    return done;
}

/* Adds the certificate to the CRL and signs it. The CRL is valid until the CA expires, so operators need not renew
 * it. */
static bool add_and_sign(X509_CRL *list, X509 *certificate, const struct pki_authority *authority)
{
    ASN1_TIME *now = ASN1_TIME_set(NULL, time(NULL));
    bool done = now != NULL && add_certificate(list, certificate, now) && X509_CRL_set1_lastUpdate(list, now) == 1 &&
                X509_CRL_set1_nextUpdate(list, X509_get0_notAfter(authority->certificate)) == 1 && set_number(list) &&
                X509_CRL_sort(list) == 1 && X509_CRL_sign(list, authority->key, EVP_sha256()) > 0;
    ASN1_TIME_free(now);
    return done;
}

static lapse_result check_issued(const struct pki_authority *authority, X509_CRL *list, X509 *certificate,
                                 const char *path, struct lapse_error *error)
{
    X509_REVOKED *entry;
    if (X509_check_ca(certificate) != 0 && !certificate_is_login_signer(certificate))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "cannot revoke %s: it is a CA certificate. Remove it from the CA file on every host instead",
                          path);
    if (X509_verify(certificate, X509_get0_pubkey(authority->certificate)) != 1) {
        ERR_clear_error();
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "cannot revoke %s: another CA issued it. Revoke it at that CA", path);
    }
    if (X509_CRL_get0_by_cert(list, &entry, certificate) != 0)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS, "%s is already revoked", path);
    return lapse_ok();
}

/* Writes `list` in place of the CA's previous CRLs, then the other CRLs, then the certificates in their original
 * order. */
static bool write_ca_file(BIO *bio, const struct pki_authority *authority, X509_CRL *list,
                          const struct certificate_file *all)
{
    bool done = PEM_write_bio_X509_CRL(bio, list) == 1;
    for (int i = 0; i < sk_X509_CRL_num(all->crls) && done; i++) {
        X509_CRL *other = sk_X509_CRL_value(all->crls, i);
        done = is_issued_by(other, authority) || PEM_write_bio_X509_CRL(bio, other) == 1;
    }
    for (int i = 0; i < sk_X509_num(all->certificates) && done; i++)
        done = PEM_write_bio_X509(bio, sk_X509_value(all->certificates, i)) == 1;
    return done;
}

static lapse_result replace_ca_file(const char *path, const struct pki_authority *authority, X509_CRL *list,
                                    const struct certificate_file *all, struct lapse_error *error)
{
    BIO *bio = BIO_new(BIO_s_mem());
    lapse_result result = bio != NULL && write_ca_file(bio, authority, list, all)
                              ? pki_file_replace(path, bio, error)
                              : pki_failed(error, "cannot encode the certificate revocation list");
    BIO_free(bio);
    return result;
}

static lapse_result revoke_in(const char *dir, const char *ca, const struct pki_authority *authority, X509 *certificate,
                              const char *path, struct lapse_error *error)
{
    struct certificate_file all; /* During a CA rotation, the file also contains the next CA. */
    struct lapse_error cause;
    if (!lapse_is_ok(certificate_file_read(ca, CERTIFICATE_FILE_CAS, &all, &cause))) {
        certificate_file_free(&all);
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot add the CRL: %s", cause.message);
    }
    X509_CRL *list = merge_crls(authority, &all);
    lapse_result result = list == NULL ? pki_failed(error, "cannot create a certificate revocation list")
                                       : check_issued(authority, list, certificate, path, error);
    if (lapse_is_ok(result) && !add_and_sign(list, certificate, authority))
        result = pki_failed(error, "cannot sign the certificate revocation list");
    if (lapse_is_ok(result))
        result = pki_file_write_server_cas(dir, error);
    if (lapse_is_ok(result))
        result = replace_ca_file(ca, authority, list, &all, error);
    X509_CRL_free(list);
    certificate_file_free(&all);
    return result;
}

lapse_result pki_revoke(const char *dir, const char *path, const char *passphrase, struct lapse_error *error)
{
    char ca[PKI_PATH_SIZE];
    struct pki_authority authority = {0};
    X509 *certificate = NULL;
    lapse_result result = read_certificate(path, &certificate, error);
    if (!lapse_is_ok(result))
        return result;
    const struct pki_kind *kind = certificate_is_login_signer(certificate) ? &pki_logins : &pki_general;
    result = pki_authority_load(dir, kind, passphrase, &authority, error);
    if (lapse_is_ok(result))
        result = pki_file_path(dir, "ca", ".pem", ca, error);
    /* Lock only now, so that a prompt for the passphrase does not block other commands. */
    const int lock = lapse_is_ok(result) ? file_lock(ca, false) : 0;
    if (lock < 0)
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot lock %s: %s", ca, strerror(errno));
    if (lapse_is_ok(result))
        result = revoke_in(dir, ca, &authority, certificate, path, error);
    file_unlock(lock);
    pki_authority_release(&authority);
    X509_free(certificate);
    return result;
}
