/* Parses the client's certificate as a proxy forwards it: percent-encoded PEM (nginx's $ssl_client_escaped_cert,
 * Envoy). */
#include "client/enforce/agent/map/request_attributes.h"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "net/tls/certificate.h"
#include "net/tls/login_uri.h"
#include "net/tls/tls.h"

#define PEM_MAX (24u * 1024)

/* Reads only the first certificate, which is the leaf. */
static X509 *read_pem(struct slice escaped)
{
    char pem[PEM_MAX];
    size_t len = 0;
    if (!agent_percent_decode(escaped, false, pem, sizeof pem, &len))
        return NULL;
    BIO *bio = BIO_new_mem_buf(pem, (int)len);
    X509 *certificate = bio == NULL ? NULL : PEM_read_bio_X509(bio, NULL, NULL, NULL);
    BIO_free(bio);
    return certificate;
}

/* Returns true for a SPIFFE ID, or for the URI with which a login certificate names a person that no SPIFFE ID can
 * express. */
static bool is_principal(const ASN1_STRING *text)
{
    struct slice domain, path;
    struct slice id = slice_of(ASN1_STRING_get0_data(text), (size_t)ASN1_STRING_length(text));
    return lapse_is_ok(spiffe_id_parse(id, &domain, &path, NULL)) || login_uri_is_person(id);
}

bool agent_certificate_read(struct slice escaped, struct request_attributes *attributes)
{
    unsigned len = 0;
    X509 *certificate = read_pem(escaped);
    bool good = certificate != NULL &&
                X509_digest(certificate, EVP_sha256(), attributes->certificate_hash, &len) == 1 &&
                len == sizeof attributes->certificate_hash;
    if (good) {
        slice_to_hex(slice_of(attributes->certificate_hash, len), attributes->certificate_sha256);
        /* SPIFFE requires exactly one URI SAN. With a second one, the identity would be ambiguous. */
        const ASN1_STRING *uri = NULL;
        int n = 0;
        GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
        for (int i = 0; names != NULL && i < sk_GENERAL_NAME_num(names); i++) {
            const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
            if (name->type == GEN_URI && n++ == 0)
                uri = name->d.uniformResourceIdentifier;
        }
        if (n == 1 && is_principal(uri))
            (void)slice_to_cstr(slice_of(ASN1_STRING_get0_data(uri), (size_t)ASN1_STRING_length(uri)),
                                attributes->spiffe_id, sizeof attributes->spiffe_id);
        GENERAL_NAMES_free(names);
        certificate_key_sha256(X509_get0_pubkey(certificate), attributes->key_hash);
        attributes->login_signer = certificate_signer_node(X509_get_issuer_name(certificate));
    }
    X509_free(certificate);
    return good;
}
