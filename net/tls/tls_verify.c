/* Verifies a peer's certificate, in this order:
 *
 *   chain, validity, purpose (OpenSSL) -> leaf, not a CA -> one URI SAN -> extended key usage
 *     -> trust domain -> not revoked -> rules for logins -> not denied -> expected principal (of a server)
 *
 * A login certificate must be valid only when the connection is established. The connection stays open until the login
 * expires, which the certificate also records. The code that serves calls rejects new ones once the certificate itself
 * has expired.
 *
 * The error messages are intended for this side's log. */
#include "net/tls/limits.h"
#include "net/tls/tls_internal.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "net/tls/certificate.h"
#include "net/tls/login_uri.h"

#define NODE_PATH "lapse/node/"
/* Length of a login's chain: the leaf, the signer and the login CA. */
#define LOGIN_CHAIN 3

static lapse_result uri_of_names(GENERAL_NAMES *names, const char *source, char principal[LIMIT_PRINCIPAL + 1],
                                 struct lapse_error *error)
{
    int count = 0;
    const ASN1_IA5STRING *uri = NULL;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type == GEN_URI) {
            uri = name->d.uniformResourceIdentifier;
            count++;
        }
    }
    if (count != 1)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate has %d URI names; it needs exactly one, its SPIFFE ID", source, count);
    struct slice text = slice_of(ASN1_STRING_get0_data(uri), (size_t)ASN1_STRING_length(uri));
    /* Reject an embedded NUL, which would make the string shorter than the signed name. */
    if (!slice_to_cstr(text, principal, LIMIT_PRINCIPAL + 1) || strlen(principal) != text.len)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate's SPIFFE ID is longer than %d bytes or contains a NUL", source,
                          LIMIT_PRINCIPAL);
    return lapse_ok();
}

/* Determines the principal's trust domain. A URI of the form lapse:user:NAME contains no domain, so the domain of the
 * signing CA applies. */
static lapse_result domain_of(const char *principal, const X509 *signer, const char *source,
                              char domain[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    struct lapse_error detail;
    struct slice uri = slice_str(principal), host, path;
    if (lapse_is_ok(spiffe_id_parse(uri, &host, &path, &detail))) {
        CHECK(slice_to_cstr(host, domain, LIMIT_PRINCIPAL + 1));
        return lapse_ok();
    }
    if (!login_uri_is_person(uri))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate's URI name is not a SPIFFE ID: %s", source,
                          detail.message);
    if (signer == NULL || !certificate_authority_domain(signer, domain))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the chain of %s lacks the signer's certificate, which names the trust domain", source,
                          principal);
    return lapse_ok();
}

lapse_result tls_leaf_principal(X509 *leaf, const X509 *signer, const char *source, char principal[LIMIT_PRINCIPAL + 1],
                                char domain[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    if (X509_check_ca(leaf) != 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is a CA certificate, but a connection needs a leaf (lapse pki issue)",
                          source);
    /* The result is also NULL if the extension occurs twice. */
    GENERAL_NAMES *names = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    lapse_result result = uri_of_names(names, source, principal, error);
    GENERAL_NAMES_free(names);
    return lapse_is_ok(result) ? domain_of(principal, signer, source, domain, error) : result;
}

static bool is_untrusted_issuer(int code)
{
    switch (code) {
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        return true;
    default:
        return false;
    }
}

static lapse_result explain_chain(X509_STORE_CTX *store, const char *source, struct lapse_error *error)
{
    const int code = X509_STORE_CTX_get_error(store);
    if (is_untrusted_issuer(code))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is signed by an untrusted CA; compare ca.pem on both sides", source);
    switch (code) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return lapse_fail(
            error, LAPSE_UNAUTHENTICATED, "%s: %s has expired; issue a new one for that host", source,
            validity_name_certificate(certificate_chain_validity(X509_STORE_CTX_get0_chain(store)).ca).text);
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is not valid yet: compare the clocks of both sides", source);
    case X509_V_ERR_INVALID_PURPOSE:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is not valid for this purpose (key usage, extended key usage)", source);
    default:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: certificate verification failed: %s", source,
                          X509_verify_cert_error_string(code));
    }
}

static lapse_result check_usage(X509 *leaf, bool server, const char *source, struct lapse_error *error)
{
    uint32_t wanted = server ? XKU_SSL_SERVER : XKU_SSL_CLIENT;
    uint32_t usage = X509_get_extended_key_usage(leaf);
    /* UINT32_MAX means that the extension is absent, which OpenSSL treats as any usage. */
    if (usage == UINT32_MAX || (usage & wanted) == 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate's extended key usage lacks %s", source,
                          server ? "serverAuth" : "clientAuth");
    return lapse_ok();
}

static void compute_thumbprint(const X509 *certificate, uint8_t digest[32], char text[65])
{
    unsigned len = 32;
    CHECK(X509_digest(certificate, EVP_sha256(), digest, &len) == 1 && len == 32);
    slice_to_hex(slice_of(digest, len), text);
}

/* Hashes the key as it is encoded in the certificate. Encoding it again (certificate_key_sha256) costs more than a
 * signature. */
static void hash_public_key(const X509 *certificate, uint8_t digest[32])
{
    unsigned char *der = NULL;
    int len = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), &der);
    CHECK(len > 0 && EVP_Digest(der, (size_t)len, digest, NULL, EVP_sha256(), NULL) == 1);
    OPENSSL_free(der);
}

static lapse_result check_denied(const struct tls_identity *identity, const STACK_OF(X509) * chain,
                                 const char *principal, const char *source, struct lapse_error *error)
{
    uint8_t digest[32];
    char hex[65];
    for (int i = 0; identity->denied_count > 0 && i < sk_X509_num(chain); i++) {
        compute_thumbprint(sk_X509_value(chain, i), digest, hex);
        if (tls_identity_denies(identity, hex))
            return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate %s%s is on the deny list", source, hex,
                              i == 0 ? "" : ", which signed it,");
    }
    if (tls_identity_denies(identity, principal))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: %s is on the deny list", source, principal);
    return lapse_ok();
}

/* Returns true if any CA in the chain is marked as a login CA. Cross-signing the login CA therefore cannot remove its
 * restrictions. */
static bool is_login(const STACK_OF(X509) * chain)
{
    for (int i = 1; i < sk_X509_num(chain); i++)
        if (certificate_is_login_authority(sk_X509_value(chain, i)))
            return true;
    return false;
}

/* Enforces the restrictions on login certificates, which limit the damage if a node's signing key for logins is
 * stolen. */
static lapse_result check_login(const STACK_OF(X509) * chain, bool server, const char *domain, struct stream_peer *peer,
                                struct lapse_error *error)
{
    const char *source = peer->address;
    int64_t end_s = certificate_login_end(sk_X509_value(chain, 0));
    if (server)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s presented a login certificate for %s, which is valid for clients only; check the address",
                          source, peer->principal);
    if (sk_X509_num(chain) != LOGIN_CHAIN || !certificate_is_login_authority(sk_X509_value(chain, LOGIN_CHAIN - 1)))
        return lapse_fail(
            error, LAPSE_UNAUTHENTICATED,
            "%s: a login certificate must be signed by a node's signer, which must be signed by the login CA", source);
    if (!login_uri_is_canonical(slice_str(peer->principal), domain))
        return lapse_fail(
            error, LAPSE_UNAUTHENTICATED,
            "%s: a login CA cannot certify %s: it may certify only people and workloads, named in canonical form",
            source, peer->principal);
    if (end_s == 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the login certificate lacks the login's expiry time",
                          source);
    peer->login_signer = certificate_signer_node(X509_get_subject_name(sk_X509_value(chain, 1)));
    if (peer->login_signer == 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the login signer does not name its node; create it with \"lapse pki login-signer\"",
                          source);
    peer->login_certificate_end_s = peer->validity.until_s;
    peer->validity = (struct validity){.from_s = peer->validity.from_s, .until_s = end_s};
    return lapse_ok();
}

static lapse_result check_kind(const STACK_OF(X509) * chain, bool server, const char *domain, struct stream_peer *peer,
                               struct lapse_error *error)
{
    peer->login = is_login(chain);
    if (peer->login)
        return check_login(chain, server, domain, peer, error);
    if (login_uri_is_person(slice_str(peer->principal)))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: only a login CA may certify %s", peer->address,
                          peer->principal);
    return lapse_ok();
}

/* Checks a server's principal against `expect`. The trust domain has already been checked. */
static lapse_result check_expected(const char *expect, const char *principal, const char *source,
                                   struct lapse_error *error)
{
    size_t len = expect == NULL ? 0 : strlen(expect);
    struct slice domain, path;
    bool met;
    if (expect == NULL)
        met = lapse_is_ok(spiffe_id_parse(slice_str(principal), &domain, &path, NULL)) &&
              path.len > strlen(NODE_PATH) && slice_starts_with(path, slice_str(NODE_PATH));
    else if (len > 0 && expect[len - 1] == '*')
        met = strncmp(principal, expect, len - 1) == 0;
    else
        met = strcmp(principal, expect) == 0;
    if (met)
        return lapse_ok();
    return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s is %s, not %s; check the address", source, principal,
                      expect == NULL ? "a Lapse node" : expect);
}

static int verify_node(X509_STORE_CTX *store, void *expected_domain)
{
    char principal[LIMIT_PRINCIPAL + 1], domain[LIMIT_PRINCIPAL + 1];
    if (X509_verify_cert(store) != 1)
        return 0;
    if (lapse_is_ok(tls_leaf_principal(X509_STORE_CTX_get0_cert(store), NULL, "", principal, domain, NULL)) &&
        strcmp(domain, expected_domain) == 0 && lapse_is_ok(check_expected(NULL, principal, "", NULL)))
        return 1;
    X509_STORE_CTX_set_error(store, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
}

uint64_t certificate_node_id(X509 *leaf)
{
    char principal[LIMIT_PRINCIPAL + 1], domain[LIMIT_PRINCIPAL + 1];
    return lapse_is_ok(tls_leaf_principal(leaf, NULL, "", principal, domain, NULL)) ? spiffe_node_id(principal) : 0;
}

void certificate_require_node(SSL_CTX *context, const char *domain)
{
    SSL_CTX_set_cert_verify_callback(context, verify_node, (void *)domain);
}

/* Returns true if any certificate in the chain is revoked, so revoking a signer also revokes what it has issued. */
static bool is_revoked(const struct tls_identity *identity, const STACK_OF(X509) * chain)
{
    for (int i = 0; i < sk_X509_num(chain); i++)
        if (tls_identity_revokes(identity, sk_X509_value(chain, i), sk_X509_value(chain, i + 1)))
            return true;
    return false;
}

/* Applies Lapse's own checks to a chain that OpenSSL has verified. Fills in `peer`, except for its address. */
static lapse_result check_chain(const struct tls_identity *identity, const STACK_OF(X509) * chain, bool server,
                                struct stream_peer *peer, struct lapse_error *error)
{
    char hex[65], domain[LIMIT_PRINCIPAL + 1];
    const char *source = peer->address;
    X509 *leaf = sk_X509_value(chain, 0);
    lapse_result result = tls_leaf_principal(leaf, sk_X509_value(chain, 1), source, peer->principal, domain, error);
    if (lapse_is_ok(result))
        result = check_usage(leaf, server, source, error);
    if (!lapse_is_ok(result))
        return result;
    if (strcmp(domain, identity->domain) != 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: %s is not in the trust domain %s", source, peer->principal,
                          identity->domain);
    if (is_revoked(identity, chain))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate of %s was revoked by its CA", source,
                          peer->principal);
    compute_thumbprint(leaf, peer->certificate_sha256, hex);
    hash_public_key(leaf, peer->key_sha256);
    peer->validity = certificate_chain_validity(chain);
    result = check_kind(chain, server, domain, peer, error);
    return lapse_is_ok(result) ? check_denied(identity, chain, peer->principal, source, error) : result;
}

/* OpenSSL's callback for each certificate of a chain, which returns 1 to accept it. It overrides a "not yet valid"
 * error if notBefore is no later than tls_latest_ms. */
static int allow_slow_clock(int is_ok, X509_STORE_CTX *store)
{
    if (is_ok == 1 || X509_STORE_CTX_get_error(store) != X509_V_ERR_CERT_NOT_YET_VALID ||
        certificate_validity(X509_STORE_CTX_get_current_cert(store)).from_s > tls_latest_ms() / 1000)
        return is_ok;
    X509_STORE_CTX_set_error(store, X509_V_OK);
    return 1;
}

/* Returns whether the peer's certificate chains to a trust anchor at the time `now_s`. The store contains only trust
 * anchors (is_trust_anchor in tls_identity.c), which need not be self-signed. */
static bool verify_chain(X509_STORE_CTX *store, const struct tls_identity *identity, int64_t now_s)
{
    STACK_OF(X509) *received = X509_STORE_CTX_get0_untrusted(store), *candidates = sk_X509_dup(identity->intermediates);
    CHECK(candidates != NULL && X509_add_certs(candidates, received, X509_ADD_FLAG_DEFAULT) == 1);
    X509_STORE_CTX_set0_untrusted(store, candidates);
    X509_STORE_CTX_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    X509_STORE_CTX_set_time(store, 0, (time_t)now_s);
    X509_STORE_CTX_set_verify_cb(store, allow_slow_clock);
    bool verified = X509_verify_cert(store) == 1;
    X509_STORE_CTX_set0_untrusted(store, received);
    sk_X509_free(candidates);
    return verified;
}

static lapse_result verify_peer(X509_STORE_CTX *store, const struct tls_identity *identity, struct tls_stream *stream)
{
    struct lapse_error *error = &stream->close_reason;
    bool server = SSL_is_server(stream->ssl) == 0; /* True if the peer is the server. */
    if (!verify_chain(store, identity, tls_time_ms() / 1000))
        return explain_chain(store, stream->peer.address, error);
    lapse_result result = check_chain(identity, X509_STORE_CTX_get0_chain(store), server, &stream->peer, error);
    if (lapse_is_ok(result) && server)
        result = check_expected(tls_dial_expect(stream->dial), stream->peer.principal, stream->peer.address, error);
    return result;
}

/* Returns true if a certificate that failed verification was not issued for this cluster. An expired or revoked
 * certificate of this cluster is not unrelated, so that its owner receives the specific TLS alert. */
static bool is_unrelated(X509_STORE_CTX *store, const struct tls_identity *identity)
{
    char principal[LIMIT_PRINCIPAL + 1], domain[LIMIT_PRINCIPAL + 1];
    const X509 *signer = sk_X509_value(X509_STORE_CTX_get0_chain(store), 1);
    return is_untrusted_issuer(X509_STORE_CTX_get_error(store)) ||
           !lapse_is_ok(tls_leaf_principal(X509_STORE_CTX_get0_cert(store), signer, "", principal, domain, NULL)) ||
           strcmp(domain, identity->domain) != 0;
}

/* OpenSSL's verification callback, which returns 1 to accept the peer. The store's error determines the alert that the
 * peer receives. */
int tls_verify_certificate(X509_STORE_CTX *store, void *identity)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_stream *stream = SSL_get_app_data(ssl);
    if (lapse_is_ok(verify_peer(store, identity, stream)))
        return 1;
    /* Clients such as psql send a default certificate to every server. Treat them as clients without a certificate. */
    if (SSL_is_server(ssl) && stream->settings.foreign_clients && is_unrelated(store, identity)) {
        stream->peer.principal[0] = '\0';
        stream->close_reason = (struct lapse_error){.code = LAPSE_OK};
        X509_STORE_CTX_set_error(store, X509_V_OK);
        ERR_clear_error();
        return 1;
    }
    if (X509_STORE_CTX_get_error(store) == X509_V_OK)
        X509_STORE_CTX_set_error(store, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
}

/* Returns the time at which to verify the chain. An expired login certificate is verified at its last valid second,
 * because the login outlasts it. */
static int64_t get_verification_time(const struct tls_stream *stream, const X509 *leaf)
{
    int64_t now_s = tls_time_ms() / 1000, last_s = certificate_validity(leaf).until_s - 1;
    return stream->peer.login && last_s < now_s ? last_s : now_s;
}

static bool still_verifies(const struct tls_stream *stream, const struct tls_identity *identity, X509_STORE_CTX *store,
                           X509 *leaf)
{
    struct stream_peer peer = {.address = ""};
    bool server = SSL_is_server(stream->ssl) == 0;
    if (X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(identity->context), leaf,
                            SSL_get_peer_cert_chain(stream->ssl)) != 1 ||
        X509_STORE_CTX_set_default(store, server ? "ssl_server" : "ssl_client") != 1)
        return false;
    X509_STORE_CTX_set_depth(store, LIMIT_TLS_CHAIN_DEPTH);
    return verify_chain(store, identity, get_verification_time(stream, leaf)) &&
           lapse_is_ok(check_chain(identity, X509_STORE_CTX_get0_chain(store), server, &peer, NULL)) &&
           peer.login == stream->peer.login;
}

bool tls_stream_still_valid(const struct stream *stream, const struct tls_identity *identity)
{
    const struct tls_stream *tls = (const struct tls_stream *)stream;
    X509 *leaf = SSL_get0_peer_certificate(tls->ssl);
    X509_STORE_CTX *store = X509_STORE_CTX_new();
    bool valid = leaf != NULL && store != NULL && still_verifies(tls, identity, store, leaf);
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return valid;
}

bool tls_stream_is_revoked(const struct stream *stream, const struct tls_identity *identity)
{
    const bool is_listed = is_revoked(identity, SSL_get0_verified_chain(((const struct tls_stream *)stream)->ssl));
    ERR_clear_error();
    return is_listed;
}

/* --- The identity's own certificate ------------------------------------------------------------------------------- */

/* Returns a context, which the caller frees, for verifying the chain that `identity` presents. */
static X509_STORE_CTX *begin_own_verification(const struct tls_identity *identity)
{
    STACK_OF(X509) *above = NULL;
    X509_STORE_CTX *store = X509_STORE_CTX_new();
    (void)SSL_CTX_get0_chain_certs(identity->context, &above);
    CHECK(store != NULL && X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(identity->context),
                                               SSL_CTX_get0_certificate(identity->context), above) == 1);
    X509_STORE_CTX_set_depth(store, LIMIT_TLS_CHAIN_DEPTH);
    return store;
}

bool tls_identity_trusts_own_issuer(const struct tls_identity *identity)
{
    X509_STORE_CTX *store = begin_own_verification(identity);
    /* OpenSSL builds the chain before it checks any time, so an expiry implies that the issuer was found. */
    const bool is_trusted =
        verify_chain(store, identity, tls_time_ms() / 1000) || !is_untrusted_issuer(X509_STORE_CTX_get_error(store));
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return is_trusted;
}

struct validity tls_identity_compute_validity(const struct tls_identity *identity)
{
    X509_STORE_CTX *store = begin_own_verification(identity);
    (void)verify_chain(store, identity, tls_time_ms() / 1000); /* A failure leaves the chain that could be built. */
    const STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);
    const struct validity validity = sk_X509_num(chain) > 0 ? certificate_chain_validity(chain)
                                                            : certificate_validity(X509_STORE_CTX_get0_cert(store));
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return validity;
}

static lapse_result verify_own(const struct tls_identity *identity, bool server, struct lapse_error *error)
{
    struct stream_peer peer = {.address = ""};
    lapse_result result;
    X509_STORE_CTX *store = begin_own_verification(identity);
    CHECK(X509_STORE_CTX_set_default(store, server ? "ssl_server" : "ssl_client") == 1);
    if (verify_chain(store, identity, tls_time_ms() / 1000))
        result = check_chain(identity, X509_STORE_CTX_get0_chain(store), server, &peer, error);
    else if (is_untrusted_issuer(X509_STORE_CTX_get_error(store)))
        result = lapse_fail(error, LAPSE_UNAUTHENTICATED,
                            ": the certificate's issuer is not in the CA file; add it there on all machines first");
    else
        result = explain_chain(store, "", error);
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return result;
}

lapse_result tls_identity_verify(const struct tls_identity *identity, bool is_server, const char *path,
                                 struct lapse_error *error)
{
    struct lapse_error cause; /* Its message begins with an empty address, because a path does not fit there. */
    if (lapse_is_ok(verify_own(identity, false, &cause)) &&
        (!is_server || lapse_is_ok(verify_own(identity, true, &cause))))
        return lapse_ok();
    return lapse_fail(error, cause.code, "%s%s", path, cause.message);
}
