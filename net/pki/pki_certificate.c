#include "net/pki/pki_certificate.h"

#include <string.h>

#include <openssl/err.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include "base/check.h"

#define SERIAL_BYTES 16
/* Accepted sizes of RSA keys. The upper limit bounds the node's verification cost, and larger keys would add little
 * security. */
#define RSA_BITS_MIN 2048
#define RSA_BITS_MAX 4096

static bool set_serial(X509 *certificate)
{
    uint8_t bytes[SERIAL_BYTES];
    if (RAND_bytes(bytes, sizeof bytes) != 1)
        return false;
    bytes[0] = (uint8_t)((bytes[0] & 0x7F) | 0x40); /* Make the number positive and of full length. */
    BIGNUM *number = BN_bin2bn(bytes, sizeof bytes, NULL);
    bool done = number != NULL && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate)) != NULL;
    BN_free(number);
    return done;
}

static bool set_subject(X509 *certificate, const char *common_name)
{
    X509_NAME *name = X509_NAME_new();
    const bool done =
        name != NULL &&
        X509_NAME_add_entry_by_txt(name, "O", MBSTRING_UTF8, (const unsigned char *)"Lapse", -1, -1, 0) == 1 &&
        (common_name == NULL ||
         X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_UTF8, (const unsigned char *)common_name, -1, -1, 0) == 1) &&
        X509_set_subject_name(certificate, name) == 1;
    X509_NAME_free(name);
    return done;
}

bool pki_certificate_extend(X509 *certificate, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, nid, value);
    bool done = extension != NULL && X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return done;
}

static GENERAL_NAME *text_name(int type, const char *text)
{
    GENERAL_NAME *name = GENERAL_NAME_new();
    ASN1_IA5STRING *value = ASN1_IA5STRING_new();
    if (name == NULL || value == NULL || ASN1_STRING_set(value, text, -1) != 1) {
        GENERAL_NAME_free(name);
        ASN1_IA5STRING_free(value);
        return NULL;
    }
    GENERAL_NAME_set0_value(name, type, value);
    return name;
}

/* Takes ownership of `address`. */
static GENERAL_NAME *address_name(ASN1_OCTET_STRING *address)
{
    GENERAL_NAME *name = address == NULL ? NULL : GENERAL_NAME_new();
    if (name == NULL)
        ASN1_OCTET_STRING_free(address);
    else
        GENERAL_NAME_set0_value(name, GEN_IPADD, address);
    return name;
}

static GENERAL_NAME *host_name(const char *host)
{
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(host);
    if (address != NULL)
        return address_name(address);
    ERR_clear_error();
    return text_name(GEN_DNS, host);
}

/* Takes ownership of `name`. */
static bool push_name(GENERAL_NAMES *names, GENERAL_NAME *name)
{
    if (name != NULL && sk_GENERAL_NAME_push(names, name) > 0)
        return true;
    GENERAL_NAME_free(name);
    return false;
}

/* The names are built from values instead of a configuration string, in which a comma could inject another name. */
bool pki_certificate_name(X509 *certificate, const char *uri, const char *const *hosts)
{
    GENERAL_NAMES *names = sk_GENERAL_NAME_new_null();
    bool done = names != NULL && push_name(names, text_name(GEN_URI, uri));
    for (; done && hosts != NULL && *hosts != NULL; hosts++)
        done = push_name(names, host_name(*hosts));
    done = done && X509_add1_ext_i2d(certificate, NID_subject_alt_name, names, 0, 0) == 1;
    GENERAL_NAMES_free(names);
    return done;
}

/* Adds `name` to the excluded subtrees and takes ownership of it. */
static bool exclude_subtree(NAME_CONSTRAINTS *constraints, GENERAL_NAME *name)
{
    GENERAL_SUBTREE *subtree = name == NULL ? NULL : GENERAL_SUBTREE_new();
    if (subtree == NULL) {
        GENERAL_NAME_free(name);
        return false;
    }
    GENERAL_NAME_free(subtree->base);
    subtree->base = name;
    if (sk_GENERAL_SUBTREE_push(constraints->excludedSubtrees, subtree) > 0)
        return true;
    GENERAL_SUBTREE_free(subtree);
    return false;
}

/* Excludes an empty DNS name and an empty email address, which match all names. The constraints are built directly,
 * because the syntax of openssl.cnf cannot express an empty name. */
bool pki_certificate_exclude_hosts(X509 *authority)
{
    NAME_CONSTRAINTS *constraints = NAME_CONSTRAINTS_new();
    bool done = constraints != NULL && (constraints->excludedSubtrees = sk_GENERAL_SUBTREE_new_null()) != NULL &&
                exclude_subtree(constraints, text_name(GEN_DNS, "")) &&
                exclude_subtree(constraints, text_name(GEN_EMAIL, "")) &&
                exclude_subtree(constraints, address_name(a2i_IPADDRESS_NC("0.0.0.0/0.0.0.0"))) &&
                exclude_subtree(constraints, address_name(a2i_IPADDRESS_NC("::/::"))) &&
                X509_add1_ext_i2d(authority, NID_name_constraints, constraints, 1, 0) == 1;
    NAME_CONSTRAINTS_free(constraints);
    return done;
}

bool pki_certificate_begin(X509 *certificate, EVP_PKEY *key, const char *common_name, struct validity validity)
{
    return X509_set_version(certificate, X509_VERSION_3) == 1 && set_serial(certificate) &&
           ASN1_TIME_set(X509_getm_notBefore(certificate), (time_t)validity.from_s) != NULL &&
           ASN1_TIME_set(X509_getm_notAfter(certificate), (time_t)validity.until_s) != NULL &&
           set_subject(certificate, common_name) && X509_set_pubkey(certificate, key) == 1;
}

bool pki_certificate_sign(X509 *certificate, X509 *issuer, EVP_PKEY *key)
{
    return X509_set_issuer_name(certificate, X509_get_subject_name(issuer)) == 1 &&
           pki_certificate_extend(certificate, issuer, NID_subject_key_identifier, "hash") &&
           pki_certificate_extend(certificate, issuer, NID_authority_key_identifier, "keyid:always") &&
           X509_sign(certificate, key, EVP_sha256()) > 0;
}

static bool is_acceptable_key(const EVP_PKEY *key)
{
    char curve[32];
    size_t len;
    int bits = EVP_PKEY_get_bits(key);
    if (EVP_PKEY_is_a(key, "ED25519"))
        return true;
    if (EVP_PKEY_is_a(key, "RSA"))
        return bits >= RSA_BITS_MIN && bits <= RSA_BITS_MAX;
    return EVP_PKEY_is_a(key, "EC") && EVP_PKEY_get_group_name(key, curve, sizeof curve, &len) == 1 &&
           (strcmp(curve, "prime256v1") == 0 || strcmp(curve, "secp384r1") == 0);
}

lapse_result pki_request_key(X509_REQ *request, EVP_PKEY **key, struct lapse_error *error)
{
    EVP_PKEY *found = request == NULL ? NULL : X509_REQ_get0_pubkey(request);
    if (found == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "request: not a PKCS #10 certificate request");
    if (!is_acceptable_key(found))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "request: its key must be P-256, P-384, Ed25519, or RSA with %d to %d bits", RSA_BITS_MIN,
                          RSA_BITS_MAX);
    if (X509_REQ_verify(request, found) != 1)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "request: it is not signed with the key that it contains");
    CHECK(EVP_PKEY_up_ref(found) == 1);
    *key = found;
    return lapse_ok();
}
