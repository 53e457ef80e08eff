#include "net/tls/certificate.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "base/check.h"

/* Value of the login CA's marker extension. It is only informational, for tools that print the certificate. */
#define MARK_TEXT "login authority"
#define AUTHORITY_SCHEME "spiffe://"

static int64_t unix_seconds(const ASN1_TIME *time)
{
    struct tm utc;
    return ASN1_TIME_to_tm(time, &utc) == 1 ? (int64_t)timegm(&utc) : 0;
}

struct validity certificate_validity(const X509 *certificate)
{
    return (struct validity){.from_s = unix_seconds(X509_get0_notBefore(certificate)),
                             .until_s = unix_seconds(X509_get0_notAfter(certificate))};
}

struct validity certificate_ca_validity(const X509 *ca)
{
    struct validity validity = certificate_validity(ca);
    BIO *subject = BIO_new(BIO_s_mem());
    CHECK(subject != NULL);
    /* This format escapes control characters and all bytes outside ASCII, and usually begins with the common name. */
    if (X509_NAME_print_ex(subject, X509_get_subject_name(ca), 0, XN_FLAG_RFC2253) <= 0 ||
        BIO_read(subject, validity.ca, sizeof validity.ca - 1) <= 0)
        (void)snprintf(validity.ca, sizeof validity.ca, "no subject");
    BIO_free(subject);
    return validity;
}

struct validity certificate_chain_validity(const STACK_OF(X509) * chain)
{
    const struct validity leaf = certificate_validity(sk_X509_value(chain, 0));
    struct validity whole = leaf;
    for (int i = 1; i < sk_X509_num(chain); i++)
        if (certificate_validity(sk_X509_value(chain, i)).until_s < whole.until_s)
            whole = certificate_ca_validity(sk_X509_value(chain, i));
    whole.from_s = leaf.from_s;
    return whole;
}

void certificate_key_sha256(EVP_PKEY *key, uint8_t digest[32])
{
    unsigned char *der = NULL;
    int len = i2d_PUBKEY(key, &der);
    CHECK(len > 0 && EVP_Digest(der, (size_t)len, digest, NULL, EVP_sha256(), NULL) == 1);
    OPENSSL_free(der);
}

bool certificate_parse_thumbprint(struct slice text, uint8_t digest[32])
{
    static const char prefix[] = "sha256 Fingerprint=";
    char string[sizeof prefix + 96];
    size_t len = 0;
    if (!slice_to_cstr(text, string, sizeof string) || strlen(string) != text.len)
        return false;
    const char *digits = string + (strncasecmp(string, prefix, strlen(prefix)) == 0 ? strlen(prefix) : 0);
    const bool is_parsed = OPENSSL_hexstr2buf_ex(digest, 32, &len, digits, ':') == 1 && len == 32;
    ERR_clear_error();
    return is_parsed;
}

static bool domain_of_name(const GENERAL_NAME *name, char domain[LIMIT_PRINCIPAL + 1])
{
    struct slice scheme = slice_str(AUTHORITY_SCHEME);
    if (name->type != GEN_URI)
        return false;
    struct slice uri = slice_of(ASN1_STRING_get0_data(name->d.uniformResourceIdentifier),
                                (size_t)ASN1_STRING_length(name->d.uniformResourceIdentifier));
    if (!slice_starts_with(uri, scheme) || memchr(uri.data, '\0', uri.len) != NULL)
        return false;
    return slice_to_cstr(slice_of(uri.data + scheme.len, uri.len - scheme.len), domain, LIMIT_PRINCIPAL + 1);
}

bool certificate_authority_domain(const X509 *authority, char domain[LIMIT_PRINCIPAL + 1])
{
    bool found = false;
    GENERAL_NAMES *names = X509_get_ext_d2i(authority, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && !found; i++)
        found = domain_of_name(sk_GENERAL_NAME_value(names, i), domain);
    GENERAL_NAMES_free(names);
    return found;
}

/* --- Lapse's extensions ------------------------------------------------------------------------------------------- */

/* Adds a non-critical extension whose value is the `len` bytes of `der`. */
static bool add_extension(X509 *certificate, const char *oid, const unsigned char *der, int len)
{
    ASN1_OBJECT *object = OBJ_txt2obj(oid, 1);
    ASN1_OCTET_STRING *value = ASN1_OCTET_STRING_new();
    X509_EXTENSION *extension = NULL;
    bool done = object != NULL && value != NULL && ASN1_OCTET_STRING_set(value, der, len) == 1 &&
                (extension = X509_EXTENSION_create_by_OBJ(NULL, object, 0, value)) != NULL &&
                X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    ASN1_OCTET_STRING_free(value);
    ASN1_OBJECT_free(object);
    return done;
}

/* Returns the number of occurrences of an extension, and sets `*value` to the first one. */
static int find_extension(const X509 *certificate, const char *oid, const ASN1_OCTET_STRING **value)
{
    int count = 0, at = -1;
    ASN1_OBJECT *object = OBJ_txt2obj(oid, 1);
    CHECK(object != NULL);
    while ((at = X509_get_ext_by_OBJ(certificate, object, at)) >= 0)
        if (count++ == 0)
            *value = X509_EXTENSION_get_data(X509_get_ext(certificate, at));
    ASN1_OBJECT_free(object);
    return count;
}

bool certificate_mark_login_authority(X509 *authority)
{
    unsigned char *der = NULL;
    ASN1_UTF8STRING *text = ASN1_UTF8STRING_new();
    int len = text != NULL && ASN1_STRING_set(text, MARK_TEXT, -1) == 1 ? i2d_ASN1_UTF8STRING(text, &der) : -1;
    bool done = len > 0 && add_extension(authority, CERTIFICATE_OID_LOGIN_AUTHORITY, der, len);
    OPENSSL_free(der);
    ASN1_UTF8STRING_free(text);
    return done;
}

bool certificate_is_login_authority(const X509 *authority)
{
    const ASN1_OCTET_STRING *value;
    return find_extension(authority, CERTIFICATE_OID_LOGIN_AUTHORITY, &value) > 0;
}

bool certificate_is_login_signer(X509 *certificate)
{
    char domain[LIMIT_PRINCIPAL + 1];
    return X509_check_ca(certificate) == 1 && X509_self_signed(certificate, 0) == 0 &&
           X509_get_pathlen(certificate) == 0 && X509_get_extended_key_usage(certificate) == XKU_SSL_CLIENT &&
           certificate_authority_domain(certificate, domain);
}

bool certificate_set_login_end(X509 *certificate, int64_t end_s)
{
    unsigned char *der = NULL;
    ASN1_GENERALIZEDTIME *time = ASN1_GENERALIZEDTIME_set(NULL, (time_t)end_s);
    int len = time == NULL ? -1 : i2d_ASN1_GENERALIZEDTIME(time, &der);
    bool done = len > 0 && add_extension(certificate, CERTIFICATE_OID_LOGIN_END, der, len);
    OPENSSL_free(der);
    ASN1_GENERALIZEDTIME_free(time);
    return done;
}

int64_t certificate_login_end(const X509 *certificate)
{
    const ASN1_OCTET_STRING *value = NULL;
    if (find_extension(certificate, CERTIFICATE_OID_LOGIN_END, &value) != 1)
        return 0;
    const unsigned char *start = ASN1_STRING_get0_data(value), *end = start;
    ASN1_GENERALIZEDTIME *time = d2i_ASN1_GENERALIZEDTIME(NULL, &end, ASN1_STRING_length(value));
    int64_t end_s = time != NULL && end == start + ASN1_STRING_length(value) ? unix_seconds(time) : 0;
    ASN1_GENERALIZEDTIME_free(time);
    ERR_clear_error();
    return end_s;
}

uint64_t certificate_signer_node(const X509_NAME *name)
{
    char text[1024], rest;
    uint64_t node;
    const int index = X509_NAME_get_index_by_NID(name, NID_commonName, -1);
    unsigned char *utf8 = NULL;
    const int len =
        index < 0 ? -1 : ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, index)));
    const bool fits = len >= 0 && slice_to_cstr(slice_of(utf8, (size_t)len), text, sizeof text);
    OPENSSL_free(utf8);
    /* No genuine CA has such a long name, but a compromised signer could pad the issuer name in its certificates. */
    if (!fits)
        return len < 0 ? 0 : UINT64_MAX;
    /* Parse the name leniently. X.509 name matching ignores case, white space and string type (RFC 5280, 7.1), so a
     * compromised signer could vary these in the issuer name of its certificates. */
    for (char *c = text; *c != '\0'; c++)
        *c = (char)tolower((unsigned char)*c);
    return sscanf(text, " lapse login signer of node %" SCNu64 " %c", &node, &rest) == 1 ? node : 0;
}
