/* Decides whether a certificate is accepted.
 *
 *   chain, dates, purpose (OpenSSL) -> leaf, not CA -> one URI SAN, a SPIFFE ID -> extended key usage
 *     -> our trust domain -> the rules of logins -> not revoked, not denied -> (a server:) the principal we expect
 *
 * A login's certificate only has to be valid when a connection begins. The connection goes on until the login ends,
 * which the certificate says, too; the code that takes calls on it refuses new ones after the certificate itself has
 * expired.
 *
 * Every refusal is written for whoever reads the log of this side. */
#include "net/tls/limits.h"
#include "net/tls/tls_internal.h"

#include <arpa/inet.h>
#include <stdio.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "net/tls/certificate.h"
#include "net/tls/login_uri.h"

#define NODE_PATH "lapse/node/"
/* Leaf, signer, authority. */
#define LOGIN_CHAIN 3

static lapse_result uri_of_names(GENERAL_NAMES *names, const char *whose, char principal[LIMIT_PRINCIPAL + 1],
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
                          "%s: the certificate has %d URI names; it needs exactly one, its SPIFFE ID", whose, count);
    struct slice text = slice_of(ASN1_STRING_get0_data(uri), (size_t)ASN1_STRING_length(uri));
    /* Copied with an embedded NUL the text would be shorter than what was signed; the parser refuses the NUL. */
    if (!slice_to_cstr(text, principal, LIMIT_PRINCIPAL + 1) || strlen(principal) != text.len)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate's SPIFFE ID is longer than %d bytes or "
                          "has a NUL in it",
                          whose, LIMIT_PRINCIPAL);
    return lapse_ok();
}

/* A login's name needs no trust domain: it lies in its signer's. */
static lapse_result domain_of(const char *principal, const X509 *signer, const char *whose,
                              char domain[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    struct lapse_error detail;
    struct slice uri = slice_str(principal), host, path;
    if (lapse_is_ok(spiffe_id_parse(uri, &host, &path, &detail))) {
        CHECK(slice_to_cstr(host, domain, LIMIT_PRINCIPAL + 1));
        return lapse_ok();
    }
    if (!login_uri_is_person(uri))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate's URI name is not a SPIFFE ID: %s", whose,
                          detail.message);
    if (signer == NULL || !certificate_authority_domain(signer, domain))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate of %s comes without its signer's, which names the trust domain", whose,
                          principal);
    return lapse_ok();
}

lapse_result tls_leaf_principal(X509 *leaf, const X509 *signer, const char *whose, char principal[LIMIT_PRINCIPAL + 1],
                                char domain[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    if (X509_check_ca(leaf) != 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is an authority's; a connection needs a leaf (lapse pki issue)", whose);
    /* NULL also when the extension is there twice. */
    GENERAL_NAMES *names = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    lapse_result result = uri_of_names(names, whose, principal, error);
    GENERAL_NAMES_free(names);
    return lapse_is_ok(result) ? domain_of(principal, signer, whose, domain, error) : result;
}

static lapse_result explain_chain(int code, const char *whose, struct lapse_error *error)
{
    switch (code) {
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is signed by an authority this side doesn't trust: compare ca.pem on "
                          "both sides",
                          whose);
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate, or its authority's, has expired: issue a new one there", whose);
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is not valid yet: compare the clocks of both sides", whose);
    case X509_V_ERR_INVALID_PURPOSE:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the certificate is not made for this use (key usage, extended key usage)", whose);
    default:
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate does not verify: %s", whose,
                          X509_verify_cert_error_string(code));
    }
}

static lapse_result check_usage(X509 *leaf, bool server, const char *whose, struct lapse_error *error)
{
    uint32_t wanted = server ? XKU_SSL_SERVER : XKU_SSL_CLIENT;
    uint32_t usage = X509_get_extended_key_usage(leaf);
    /* UINT32_MAX: no such extension, which OpenSSL takes for "any use". */
    if (usage == UINT32_MAX || (usage & wanted) == 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate's extended key usage lacks %s", whose,
                          server ? "serverAuth" : "clientAuth");
    return lapse_ok();
}

static void thumbprint(const X509 *certificate, uint8_t digest[32], char text[65])
{
    unsigned len = 32;
    CHECK(X509_digest(certificate, EVP_sha256(), digest, &len) == 1 && len == 32);
    slice_to_hex(slice_of(digest, len), text);
}

/* Of the key as the certificate has it: to encode it anew (certificate_key_sha256) costs more than a signature. */
static void key_print(const X509 *certificate, uint8_t digest[32])
{
    unsigned char *der = NULL;
    int len = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), &der);
    CHECK(len > 0 && EVP_Digest(der, (size_t)len, digest, NULL, EVP_sha256(), NULL) == 1);
    OPENSSL_free(der);
}

static lapse_result check_denied(const struct tls_identity *identity, const STACK_OF(X509) * chain,
                                 const char *principal, const char *whose, struct lapse_error *error)
{
    uint8_t digest[32];
    char print[65];
    for (int i = 0; identity->denied_count > 0 && i < sk_X509_num(chain); i++) {
        thumbprint(sk_X509_value(chain, i), digest, print);
        if (tls_identity_denies(identity, print))
            return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate %s%s is on the deny list", whose,
                              print, i == 0 ? "" : ", which signed it,");
    }
    if (tls_identity_denies(identity, principal))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: %s is on the deny list", whose, principal);
    return lapse_ok();
}

/* Wherever the mark stands in the chain: nobody gets rid of it by having the authority signed by another. */
static bool is_login(const STACK_OF(X509) * chain)
{
    for (int i = 1; i < sk_X509_num(chain); i++)
        if (certificate_is_login_authority(sk_X509_value(chain, i)))
            return true;
    return false;
}

/* Nodes have signers, and nodes get stolen: what a signer may not sign is refused here. */
static lapse_result check_login(const STACK_OF(X509) * chain, bool server, const char *domain, struct stream_peer *peer,
                                struct lapse_error *error)
{
    const char *whose = peer->address;
    int64_t end_s = certificate_login_end(sk_X509_value(chain, 0));
    if (server)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s is %s by a login authority, which is for clients only: is the address right?", whose,
                          peer->principal);
    if (sk_X509_num(chain) != LOGIN_CHAIN || !certificate_is_login_authority(sk_X509_value(chain, LOGIN_CHAIN - 1)))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: a login's certificate is signed by a node's signer, and that by the login authority",
                          whose);
    if (!login_uri_is_made(slice_str(peer->principal), domain))
        return lapse_fail(
            error, LAPSE_UNAUTHENTICATED,
            "%s: a login authority can't vouch for %s, only for people and workloads in their one spelling", whose,
            peer->principal);
    if (end_s == 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate does not say when its login ends", whose);
    peer->login_signer = certificate_signer_node(X509_get_subject_name(sk_X509_value(chain, 1)));
    if (peer->login_signer == 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the login signer does not name its node; create it with \"lapse pki login-signer\"",
                          whose);
    peer->login_certificate_end_s = peer->validity.until_s;
    peer->validity.until_s = end_s;
    return lapse_ok();
}

static lapse_result check_kind(const STACK_OF(X509) * chain, bool server, const char *domain, struct stream_peer *peer,
                               struct lapse_error *error)
{
    peer->login = is_login(chain);
    if (peer->login)
        return check_login(chain, server, domain, peer, error);
    if (login_uri_is_person(slice_str(peer->principal)))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: only a login authority vouches for %s", peer->address,
                          peer->principal);
    return lapse_ok();
}

/* Domain compared already. */
static lapse_result check_expected(const char *expect, const char *principal, const char *whose,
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
    return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s is %s, not %s: is the address right?", whose, principal,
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

/* A signer that was revoked takes with it what it has signed. */
static bool is_revoked(const struct tls_identity *identity, const STACK_OF(X509) * chain)
{
    for (int i = 0; i < sk_X509_num(chain); i++)
        if (tls_identity_revokes(identity, sk_X509_value(chain, i)))
            return true;
    return false;
}

/* All that is ours to check of a chain that verified. Fills `peer` but for its address. */
static lapse_result check_chain(const struct tls_identity *identity, const STACK_OF(X509) * chain, bool server,
                                struct stream_peer *peer, struct lapse_error *error)
{
    char print[65], domain[LIMIT_PRINCIPAL + 1];
    const char *whose = peer->address;
    X509 *leaf = sk_X509_value(chain, 0);
    lapse_result result = tls_leaf_principal(leaf, sk_X509_value(chain, 1), whose, peer->principal, domain, error);
    if (lapse_is_ok(result))
        result = check_usage(leaf, server, whose, error);
    if (!lapse_is_ok(result))
        return result;
    if (strcmp(domain, identity->domain) != 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: %s is not of the trust domain %s", whose, peer->principal,
                          identity->domain);
    if (is_revoked(identity, chain))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s: the certificate of %s was revoked by its authority", whose,
                          peer->principal);
    thumbprint(leaf, peer->certificate_sha256, print);
    key_print(leaf, peer->key_sha256);
    peer->validity = certificate_validity(leaf);
    result = check_kind(chain, server, domain, peer, error);
    return lapse_is_ok(result) ? check_denied(identity, chain, peer->principal, whose, error) : result;
}

/* OpenSSL's hook for each certificate of a chain: 1 lets it pass. Ours has the last word on when one begins. */
static int has_begun(int holds, X509_STORE_CTX *store)
{
    if (holds == 1 || X509_STORE_CTX_get_error(store) != X509_V_ERR_CERT_NOT_YET_VALID ||
        certificate_validity(X509_STORE_CTX_get_current_cert(store)).from_s > tls_latest_ms() / 1000)
        return holds;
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
    X509_STORE_CTX_set_verify_cb(store, has_begun);
    bool verified = X509_verify_cert(store) == 1;
    X509_STORE_CTX_set0_untrusted(store, received);
    sk_X509_free(candidates);
    return verified;
}

static lapse_result judge(X509_STORE_CTX *store, const struct tls_identity *identity, struct tls_stream *stream)
{
    struct lapse_error *error = &stream->why;
    bool server = SSL_is_server(stream->ssl) == 0; /* the other side's role */
    if (!verify_chain(store, identity, tls_time_ms() / 1000))
        return explain_chain(X509_STORE_CTX_get_error(store), stream->peer.address, error);
    lapse_result result = check_chain(identity, X509_STORE_CTX_get0_chain(store), server, &stream->peer, error);
    if (lapse_is_ok(result) && server)
        result = check_expected(tls_dial_expect(stream->dial), stream->peer.principal, stream->peer.address, error);
    return result;
}

/* OpenSSL's hook: 1 lets the peer in. The store's error becomes the alert that the peer is sent. */
int tls_verify_certificate(X509_STORE_CTX *store, void *identity)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    if (lapse_is_ok(judge(store, identity, SSL_get_app_data(ssl))))
        return 1;
    if (X509_STORE_CTX_get_error(store) == X509_V_OK)
        X509_STORE_CTX_set_error(store, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
}

/* By the time of its last second, if a login's certificate is past that: the login goes on. */
static int64_t judged_at(const struct tls_stream *stream, const X509 *leaf)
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
    return verify_chain(store, identity, judged_at(stream, leaf)) &&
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
