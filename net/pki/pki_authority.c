#include "net/pki/pki_authority.h"

#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include "net/pki/pki_file.h"
#include "net/tls/certificate.h"
#include "net/tls/certificate_file.h"

const struct pki_kind pki_general = {"ca", "Lapse CA", "critical,CA:TRUE,pathlen:0", "lapse pki init"};
const struct pki_kind pki_logins = {"login-ca", "Lapse login authority", "critical,CA:TRUE,pathlen:1",
                                    "lapse pki login-authority"};

static lapse_result find_authority_file(const char *dir, const struct pki_kind *kind, const char *suffix,
                                        char path[PKI_PATH_SIZE], struct lapse_error *error)
{
    const lapse_result result = pki_file_path(dir, kind->file, suffix, path, error);
    if (!lapse_is_ok(result) || access(path, R_OK) == 0)
        return result;
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot read the CA file %s; create a CA first (%s)", path,
                      kind->command);
}

static lapse_result check_authority(const struct pki_kind *kind, struct pki_authority *authority,
                                    struct lapse_error *error)
{
    const char *file = kind->file;
    if (authority->key == NULL) {
        ERR_clear_error();
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s.key is damaged, or the passphrase is wrong", file);
    }
    if (X509_check_private_key(authority->certificate, authority->key) != 1) {
        ERR_clear_error();
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s.key does not belong to %s.pem", file, file);
    }
    if (ASN1_TIME_cmp_time_t(X509_get0_notAfter(authority->certificate), time(NULL)) <= 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s.pem has expired; create a new CA", file);
    if (!certificate_authority_domain(authority->certificate, authority->domain))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s.pem names no trust domain (a URI SAN spiffe://DOMAIN); use %s", file, kind->command);
    return lapse_ok();
}

lapse_result pki_authority_load(const char *dir, const struct pki_kind *kind, const char *passphrase,
                                struct pki_authority *authority, struct lapse_error *error)
{
    char certificate[PKI_PATH_SIZE], key[PKI_PATH_SIZE];
    struct lapse_error cause;
    lapse_result result = find_authority_file(dir, kind, ".pem", certificate, error);
    if (lapse_is_ok(result))
        result = find_authority_file(dir, kind, ".key", key, error);
    if (!lapse_is_ok(result))
        return result;
    if (!lapse_is_ok(certificate_file_read_first(certificate, CERTIFICATE_FILE_CAS, &authority->certificate, &cause)))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s", cause.message);
    BIO *bio = BIO_new_file(key, "r");
    authority->key = bio == NULL ? NULL : pki_key_read(bio, passphrase);
    BIO_free(bio);
    return check_authority(kind, authority, error);
}

void pki_authority_release(struct pki_authority *authority)
{
    X509_free(authority->certificate);
    EVP_PKEY_free(authority->key);
}
