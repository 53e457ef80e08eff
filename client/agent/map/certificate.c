/* Parses the client's certificate as a proxy forwards it: percent-encoded PEM (nginx's $ssl_client_escaped_cert,
 * Envoy).
 *
 * Parsing takes much longer than the rest of a check, so the results are cached by the SHA-256 of the whole input. A
 * result depends only on that input. It contains no decision and no validity, so it never becomes outdated. */
#include "client/agent/map/request_attributes.h"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <pthread.h>

#include "base/check.h"
#include "base/sha256.h"
#include "client/agent/limits.h"
#include "net/tls/certificate.h"
#include "net/tls/login_uri.h"
#include "net/tls/tls.h"

#define PEM_MAX (24u * 1024)
#define CACHE_WAYS 4u

struct parsed_certificate {
    uint8_t input_hash[SHA256_BYTES], certificate_hash[SHA256_BYTES], key_hash[SHA256_BYTES];
    uint64_t login_signer;
    char spiffe_id[LIMIT_PRINCIPAL + 1];
};

/* A new certificate replaces the oldest one of its set. */
static struct cache_set {
    struct parsed_certificate ways[CACHE_WAYS];
    uint64_t n_added;
} cache[LIMIT_AGENT_CERTIFICATES / CACHE_WAYS];
static pthread_mutex_t cache_lock = PTHREAD_MUTEX_INITIALIZER;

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

static bool parse_certificate(struct slice escaped, struct parsed_certificate *parsed)
{
    unsigned len = 0;
    X509 *certificate = read_pem(escaped);
    bool ok = certificate != NULL && X509_get0_pubkey(certificate) != NULL &&
              X509_digest(certificate, EVP_sha256(), parsed->certificate_hash, &len) == 1 &&
              len == sizeof parsed->certificate_hash;
    if (ok) {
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
                                parsed->spiffe_id, sizeof parsed->spiffe_id);
        GENERAL_NAMES_free(names);
        certificate_key_sha256(X509_get0_pubkey(certificate), parsed->key_hash);
        parsed->login_signer = certificate_signer_node(X509_get_issuer_name(certificate));
    }
    X509_free(certificate);
    return ok;
}

static struct cache_set *find_set(const struct parsed_certificate *parsed)
{
    uint32_t hash;
    memcpy(&hash, parsed->input_hash, sizeof hash);
    return &cache[hash % ARRAY_LEN(cache)];
}

/* Completes `parsed`, of which only `input_hash` is set. Returns false if the certificate is not cached. */
static bool find_cached(struct parsed_certificate *parsed)
{
    const struct cache_set *set = find_set(parsed);
    bool is_found = false;
    CHECK(pthread_mutex_lock(&cache_lock) == 0);
    for (uint32_t i = 0; i < CACHE_WAYS && i < set->n_added && !is_found; i++) {
        is_found = memcmp(set->ways[i].input_hash, parsed->input_hash, SHA256_BYTES) == 0;
        if (is_found)
            *parsed = set->ways[i];
    }
    CHECK(pthread_mutex_unlock(&cache_lock) == 0);
    return is_found;
}

static void add_to_cache(const struct parsed_certificate *parsed)
{
    struct cache_set *set = find_set(parsed);
    CHECK(pthread_mutex_lock(&cache_lock) == 0);
    set->ways[set->n_added++ % CACHE_WAYS] = *parsed;
    CHECK(pthread_mutex_unlock(&cache_lock) == 0);
}

bool agent_certificate_read(struct slice escaped, struct request_attributes *attributes)
{
    struct parsed_certificate parsed = {.spiffe_id = ""};
    sha256_of(&escaped, 1, parsed.input_hash);
    if (!find_cached(&parsed)) {
        if (!parse_certificate(escaped, &parsed))
            return false;
        add_to_cache(&parsed);
    }
    slice_to_hex(slice_of(parsed.certificate_hash, SHA256_BYTES), attributes->certificate_sha256);
    memcpy(attributes->certificate_hash, parsed.certificate_hash, sizeof attributes->certificate_hash);
    memcpy(attributes->key_hash, parsed.key_hash, sizeof attributes->key_hash);
    memcpy(attributes->spiffe_id, parsed.spiffe_id, sizeof attributes->spiffe_id);
    attributes->login_signer = parsed.login_signer;
    return true;
}
