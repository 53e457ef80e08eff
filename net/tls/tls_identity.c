/* A process's identity: its certificate and key, its trusted CAs and its deny list.
 *
 * The files are read into memory and parsed into one immutable SSL_CTX that serves both the client and the server role.
 * new_context sets all of Lapse's fixed protocol rules. */
#include "net/limits.h"
#include "net/tls/limits.h"
#include "net/tls/tls_internal.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "base/split.h"
#include "net/tls/certificate.h"
#include "net/tls/certificate_file.h"
#include "net/tls/login_uri.h"
#include "net/tls/pem_file.h"
#include "net/tls/revocations.h"

static lapse_result load_certificate(SSL_CTX *context, const char *path, struct lapse_error *error)
{
    struct certificate_file file;
    lapse_result result = certificate_file_read(path, CERTIFICATE_FILE_CHAIN, &file, error);
    if (lapse_is_ok(result) && SSL_CTX_use_certificate(context, sk_X509_value(file.certificates, 0)) != 1)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "%s contains no usable PEM certificate", path);
    for (int i = 1; lapse_is_ok(result) && i < sk_X509_num(file.certificates); i++)
        if (SSL_CTX_add1_chain_cert(context, sk_X509_value(file.certificates, i)) != 1)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot use the certificate chain in %s", path);
    certificate_file_free(&file);
    return result;
}

static lapse_result load_key(SSL_CTX *context, const struct tls_files *files, struct lapse_error *error)
{
    EVP_PKEY *key = NULL;
    lapse_result result = pem_file_key(files->key, &key, error);
    if (lapse_is_ok(result) && SSL_CTX_use_PrivateKey(context, key) != 1)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "the key %s does not belong to the certificate %s", files->key,
                            files->certificate);
    EVP_PKEY_free(key);
    return result;
}

static bool has_issuer_in(const STACK_OF(X509) * certificates, X509 *certificate)
{
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        X509 *issuer = sk_X509_value(certificates, i);
        if (X509_check_issued(issuer, certificate) == X509_V_OK &&
            X509_verify(certificate, X509_get0_pubkey(issuer)) == 1)
            return true;
    }
    return false;
}

/* Returns whether a chain may end at `certificate`, which is one of the CA file's `certificates`. An intermediate CA
 * qualifies only if its issuer is absent from the file, so that the constraints of a configured issuer always apply.
 * A login signer never qualifies: without the login CA above it, it could issue any identity. */
static bool is_trust_anchor(const STACK_OF(X509) * certificates, X509 *certificate)
{
    if (X509_self_signed(certificate, 0) == 1)
        return true;
    return X509_check_ca(certificate) == 1 && !certificate_is_login_signer(certificate) &&
           !has_issuer_in(certificates, certificate);
}

/* Adds the trust anchors to the context's store, and keeps the other certificates for building chains. */
static void add_trust_anchors(struct tls_identity *identity, const STACK_OF(X509) * certificates)
{
    identity->intermediates = sk_X509_new_null();
    CHECK(identity->intermediates != NULL);
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        X509 *certificate = sk_X509_value(certificates, i);
        if (is_trust_anchor(certificates, certificate))
            CHECK(X509_STORE_add_cert(SSL_CTX_get_cert_store(identity->context), certificate) == 1);
        else
            CHECK(X509_add_cert(identity->intermediates, certificate, X509_ADD_FLAG_UP_REF) == 1);
    }
}

/* Returns the validity of the CA that expires next, or zeros. A CA that has already expired is ignored, because either
 * its successor is in the file or its certificates fail anyway. */
static struct validity find_next_expiry(const STACK_OF(X509) * cas)
{
    struct validity next = {0};
    for (int i = 0; i < sk_X509_num(cas); i++) {
        const struct validity validity = certificate_ca_validity(sk_X509_value(cas, i));
        if (validity.until_s * 1000 >= tls_time_ms() && (next.until_s == 0 || validity.until_s < next.until_s))
            next = validity;
    }
    return next;
}

bool tls_identity_revokes(const struct tls_identity *identity, X509 *certificate, const X509 *issuer)
{
    for (int i = 0; i < sk_X509_CRL_num(identity->revoked); i++) {
        X509_CRL *list = sk_X509_CRL_value(identity->revoked, i);
        X509_REVOKED *entry;
        /* A result of 2 means "removeFromCRL": the certificate was only on hold. */
        if (X509_NAME_cmp(X509_CRL_get_issuer(list), X509_get_issuer_name(certificate)) == 0 &&
            X509_CRL_get0_by_cert(list, &entry, certificate) == 1)
            return true;
    }
    return revocations_contain(certificate, issuer);
}

/* The signatures of the CRLs are not verified, because write access to this file already controls trust. An outdated
 * CRL still applies, because revocation is permanent. */
static lapse_result load_authorities(struct tls_identity *identity, const char *path, struct lapse_error *error)
{
    struct certificate_file file;
    const lapse_result result = certificate_file_read(path, CERTIFICATE_FILE_CAS, &file, error);
    if (file.text.len > 0) /* The valid CRLs of a rejected file still revoke. */
        revocations_remember(path, file.certificates, file.crls);
    identity->authority = find_next_expiry(file.certificates);
    add_trust_anchors(identity, file.certificates);
    identity->revoked = file.crls;
    file.crls = NULL;
    certificate_file_free(&file);
    ERR_clear_error();
    return result;
}

static lapse_result add_denied(struct tls_identity *identity, struct slice word, const char *path, unsigned number,
                               struct lapse_error *error)
{
    struct slice domain, rest;
    uint8_t thumbprint[32];
    char hex[2 * sizeof thumbprint + 1];
    if (word.len == 0)
        return lapse_ok();
    if (certificate_parse_thumbprint(word, thumbprint)) {
        slice_to_hex(slice_of(thumbprint, sizeof thumbprint), hex);
        word = slice_str(hex);
    } else if (!lapse_is_ok(spiffe_id_parse(word, &domain, &rest, NULL)) && !login_uri_is_person(word)) {
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s:%u is neither a SHA-256 thumbprint (64 hexadecimal digits) nor a SPIFFE ID", path,
                          number);
    }
    char *text = mem_alloc(word.len + 1);
    CHECK(slice_to_cstr(word, text, word.len + 1));
    identity->denied = mem_realloc(identity->denied, (identity->denied_count + 1) * sizeof *identity->denied);
    identity->denied[identity->denied_count++] = text;
    return lapse_ok();
}

static int compare_entries(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static lapse_result parse_deny_list(struct tls_identity *identity, struct slice text, const char *path,
                                    struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (unsigned number = 1; text.len > 0; number++) {
        struct slice line = slice_cut(&text, '\n');
        const struct slice word = split_trim(slice_cut(&line, '#'));
        /* Continue after an invalid line, because update_trust applies the valid ones. */
        const lapse_result added = add_denied(identity, word, path, number, lapse_is_ok(result) ? error : NULL);
        result = lapse_is_ok(result) ? added : result;
    }
    if (identity->denied_count > 0)
        qsort(identity->denied, identity->denied_count, sizeof *identity->denied, compare_entries);
    return result;
}

static lapse_result load_deny_list(struct tls_identity *identity, const char *path, struct lapse_error *error)
{
    struct buf bytes;
    if (path == NULL)
        return lapse_ok();
    lapse_result result = pem_file_read(path, false, &bytes, error);
    if (lapse_is_ok(result))
        result = parse_deny_list(identity, buf_slice(&bytes), path, error);
    buf_free(&bytes);
    return result;
}

bool tls_identity_denies(const struct tls_identity *identity, const char *word)
{
    return identity->denied_count > 0 &&
           bsearch(&word, identity->denied, identity->denied_count, sizeof word, compare_entries) != NULL;
}

static lapse_result check_own_certificate(struct tls_identity *identity, const char *path, struct lapse_error *error)
{
    STACK_OF(X509) *above = NULL;
    X509 *leaf = SSL_CTX_get0_certificate(identity->context);
    (void)SSL_CTX_get0_chain_certs(identity->context, &above);
    lapse_result result =
        tls_leaf_principal(leaf, sk_X509_value(above, 0), path, identity->principal, identity->domain, error);
    if (lapse_is_ok(result))
        tls_set_own_not_before(certificate_validity(leaf).from_s * 1000);
    if (!lapse_is_ok(result) || certificate_validity(leaf).until_s * 1000 >= tls_time_ms())
        return result;
    return lapse_fail(error, LAPSE_UNAUTHENTICATED, "the certificate %s has expired: %s", path,
                      certificate_login_end(leaf) != 0
                          ? "log in again (lapse login); if you have just done so, this machine's clock is ahead"
                          : "issue a new one, or correct this machine's clock if it is ahead");
}

/* Records the validity of the whole chain, for which the CA file must be loaded, and fails if a CA has expired. */
static lapse_result check_own_chain(struct tls_identity *identity, const char *path, struct lapse_error *error)
{
    identity->validity = tls_identity_compute_validity(identity);
    if (identity->validity.ca[0] == '\0' || identity->validity.until_s * 1000 >= tls_time_ms())
        return lapse_ok();
    return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                      "%s of %s has expired: renew it, or correct this machine's clock if it is ahead",
                      validity_name_certificate(identity->validity.ca).text, path);
}

/* Builds the chain that is sent with the certificate once, instead of in each handshake. It is the chain from the
 * certificate file or, if there is none, the intermediates from the CA file. The root is omitted, because a peer that
 * trusts it already has it and would spend a quarter of the handshake parsing it. */
static void build_own_chain(const struct tls_identity *identity)
{
    SSL_CTX *context = identity->context;
    STACK_OF(X509) *above = NULL;
    (void)SSL_CTX_get0_chain_certs(context, &above);
    if (sk_X509_num(above) <= 0) {
        /* Provide the candidates from which the chain is built. */
        (void)SSL_CTX_set1_chain(context, identity->intermediates);
        (void)SSL_CTX_build_cert_chain(context, SSL_BUILD_CHAIN_FLAG_UNTRUSTED | SSL_BUILD_CHAIN_FLAG_NO_ROOT |
                                                    SSL_BUILD_CHAIN_FLAG_IGNORE_ERROR);
    }
    (void)SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN);
}

/* The server's ALPN callback. It selects the port's only protocol or fails the handshake. */
static int select_alpn(SSL *ssl, const unsigned char **out, unsigned char *out_len, const unsigned char *in,
                       unsigned in_len, void *arg)
{
    (void)arg;
    const struct tls_stream *stream = SSL_get_app_data(ssl);
    size_t len = strlen(stream->settings.alpn);
    for (unsigned at = 0; at < in_len && in[at] < in_len - at; at += 1u + in[at]) {
        if (in[at] == len && memcmp(in + at + 1, stream->settings.alpn, len) == 0) {
            *out = in + at + 1;
            *out_len = in[at];
            return SSL_TLSEXT_ERR_OK;
        }
    }
    return SSL_TLSEXT_ERR_ALERT_FATAL;
}

/* Counts the handshake messages that a peer sends after the stream has opened, because each key update costs CPU
 * time. */
static void count_control_message(int sent, int version, int content_type, const void *bytes, size_t len, SSL *ssl,
                                  void *arg)
{
    (void)version, (void)bytes, (void)len, (void)arg;
    if (sent || content_type != SSL3_RT_HANDSHAKE)
        return;
    struct tls_stream *stream = SSL_get_app_data(ssl);
    if (stream->state < TLS_OPEN)
        return;
    uint64_t now = uv_now(stream->loop->loop);
    if (now - stream->control_window >= 10000) {
        stream->control_window = now;
        stream->control_count = 0;
    }
    if (++stream->control_count > LIMIT_TLS_CONTROL_MESSAGES)
        stream->flooded = true;
}

static SSL_CTX *new_context(struct tls_identity *identity)
{
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    CHECK(context != NULL);
    CHECK(SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1);
    CHECK(SSL_CTX_set_max_proto_version(context, TLS1_3_VERSION) == 1);
    (void)SSL_CTX_set_options(context, SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION);
    CHECK(SSL_CTX_set_num_tickets(context, 0) == 1);
    (void)SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    CHECK(SSL_CTX_set_max_early_data(context, 0) == 1 && SSL_CTX_set_recv_max_early_data(context, 0) == 1);
    (void)SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
    (void)SSL_CTX_set_max_cert_list(context, LIMIT_TLS_CHAIN_BYTES);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    SSL_CTX_set_verify_depth(context, LIMIT_TLS_CHAIN_DEPTH);
    SSL_CTX_set_cert_verify_callback(context, tls_verify_certificate, identity);
    SSL_CTX_set_alpn_select_cb(context, select_alpn, NULL);
    SSL_CTX_set_msg_callback(context, count_control_message);
    return context;
}

static struct tls_identity *new_identity(void)
{
    struct tls_identity *identity = mem_calloc(1, sizeof *identity);
    atomic_init(&identity->refs, 1);
    identity->context = new_context(identity);
    return identity;
}

lapse_result tls_identity_load(const struct tls_files *files, struct tls_identity **identity, struct lapse_error *error)
{
    struct tls_identity *loaded = new_identity();
    lapse_result result = load_certificate(loaded->context, files->certificate, error);
    if (lapse_is_ok(result))
        result = check_own_certificate(loaded, files->certificate, error);
    if (lapse_is_ok(result))
        result = load_key(loaded->context, files, error);
    if (lapse_is_ok(result))
        result = load_authorities(loaded, files->ca_file, error);
    if (lapse_is_ok(result))
        result = load_deny_list(loaded, files->deny_list, error);
    if (lapse_is_ok(result))
        result = check_own_chain(loaded, files->certificate, error);
    if (lapse_is_ok(result))
        build_own_chain(loaded);
    ERR_clear_error();

    if (lapse_is_ok(result))
        *identity = loaded;
    else
        tls_identity_unref(loaded);
    return result;
}

/* --- Renewal ------------------------------------------------------------------------------------------------------ */

/* The indexes of files_sha256. */
enum { FILE_CERTIFICATE, FILE_KEY, FILE_CA, FILE_DENY_LIST, FILES };

/* The identity that tls_identity_renew parsed last, or NULL once it has no references. The clients in a process usually
 * have the same certificate files and can share this identity. */
static pthread_mutex_t newest_lock = PTHREAD_MUTEX_INITIALIZER;
static struct tls_identity *newest;

/* Returns true if parsing files with these digests would produce this identity. That is not the case if its certificate
 * or a CA has expired since, because the CA may be in the chain that is sent. */
static bool is_current(const struct tls_identity *identity, const void *digests)
{
    int64_t now_ms = tls_time_ms();
    return identity != NULL && memcmp(identity->files_sha256, digests, sizeof identity->files_sha256) == 0 &&
           tls_identity_validity(identity).until_s * 1000 >= now_ms &&
           (identity->authority.until_s == 0 || identity->authority.until_s * 1000 >= now_ms);
}

/* Hashes all files that can be read, and returns the first error. */
static lapse_result hash_files(const struct tls_files *files, uint8_t digests[FILES][32], struct lapse_error *error)
{
    const char *const paths[FILES] = {files->certificate, files->key, files->ca_file, files->deny_list};
    lapse_result first = lapse_ok();
    for (size_t i = 0; i < FILES && paths[i] != NULL; i++) {
        struct buf bytes;
        const lapse_result result = pem_file_read(paths[i], i == FILE_KEY, &bytes, lapse_is_ok(first) ? error : NULL);
        CHECK(EVP_Digest(bytes.data, bytes.len, digests[i], NULL, EVP_sha256(), NULL) == 1);
        buf_wipe(&bytes);
        first = lapse_is_ok(first) ? result : first;
    }
    return first;
}

static lapse_result load_shared(const struct tls_files *files, const void *digests, struct tls_identity **loaded,
                                struct lapse_error *error)
{
    pthread_mutex_lock(&newest_lock);
    *loaded = is_current(newest, digests) ? tls_identity_ref(newest) : NULL;
    pthread_mutex_unlock(&newest_lock);
    if (*loaded != NULL)
        return lapse_ok();
    /* If a file is replaced between hashing and parsing, its digest differs in the next call and it is parsed again. */
    lapse_result result = tls_identity_load(files, loaded, error);
    if (!lapse_is_ok(result))
        return result;
    memcpy((*loaded)->files_sha256, digests, sizeof(*loaded)->files_sha256);
    pthread_mutex_lock(&newest_lock);
    newest = *loaded;
    pthread_mutex_unlock(&newest_lock);
    return result;
}

/* Returns whether `next` has a certificate that is not valid yet, while the current one can still be used. A login
 * certificate is exempt: a node has just issued it, so this machine's clock must be slow. */
static bool is_premature(const struct tls_identity *current, const struct tls_identity *next)
{
    const int64_t now_s = tls_clock_latest_ms() / 1000;
    return tls_identity_validity(next).from_s > now_s && tls_identity_validity(current).until_s > now_s &&
           !tls_identity_same_certificate(current, next) &&
           !tls_identity_revokes(next, SSL_CTX_get0_certificate(current->context), NULL) &&
           certificate_login_end(SSL_CTX_get0_certificate(next->context)) == 0;
}

static lapse_result check_successor(const struct tls_identity *current, const struct tls_identity *next,
                                    enum tls_use use, const char *path, struct lapse_error *error)
{
    if (use != TLS_USE_CLIENT && strcmp(next->principal, current->principal) != 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s is the certificate of %s, but this process is %s; only a restart changes the principal",
                          path, next->principal, current->principal);
    if (is_premature(current, next))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "the certificate %s is not valid yet; compare this machine's clock with the issuer's", path);
    return tls_identity_trusts_own_issuer(current) ? tls_identity_verify(next, use == TLS_USE_SERVER, path, error)
                                                   : lapse_ok();
}

/* Returns a new identity with the certificate, chain and key of `current`, which trusts nothing yet. */
static struct tls_identity *copy_credentials(const struct tls_identity *current)
{
    STACK_OF(X509) *above = NULL;
    struct tls_identity *copy = new_identity();
    (void)SSL_CTX_get0_chain_certs(current->context, &above);
    CHECK(SSL_CTX_use_cert_and_key(copy->context, SSL_CTX_get0_certificate(current->context),
                                   SSL_CTX_get0_privatekey(current->context), above, 1) == 1);
    (void)SSL_CTX_set_mode(copy->context, SSL_MODE_NO_AUTO_CHAIN);
    memcpy(copy->principal, current->principal, sizeof copy->principal);
    memcpy(copy->domain, current->domain, sizeof copy->domain);
    return copy;
}

/* Returns a new identity with the credentials, CAs and CRLs of `current`. */
static struct tls_identity *copy_with_trust(const struct tls_identity *current)
{
    struct tls_identity *copy = copy_credentials(current);
    SSL_CTX_set1_cert_store(copy->context, SSL_CTX_get_cert_store(current->context));
    copy->authority = current->authority;
    copy->intermediates = X509_chain_up_ref(current->intermediates);
    copy->revoked = sk_X509_CRL_new_null();
    CHECK(copy->intermediates != NULL && copy->revoked != NULL);
    for (int i = 0; i < sk_X509_CRL_num(current->revoked); i++) {
        X509_CRL *list = sk_X509_CRL_value(current->revoked, i);
        CHECK(X509_CRL_up_ref(list) == 1 && sk_X509_CRL_push(copy->revoked, list) > 0);
    }
    return copy;
}

static void add_denied_of(struct tls_identity *identity, const struct tls_identity *other)
{
    for (size_t i = 0; i < other->denied_count; i++)
        CHECK(lapse_is_ok(add_denied(identity, slice_str(other->denied[i]), "", 0, NULL)));
    if (identity->denied_count > 0)
        qsort(identity->denied, identity->denied_count, sizeof *identity->denied, compare_entries);
}

/* Returns a new identity with the certificate of `current`, and as much of the CA file and the deny list as is usable.
 * An unusable file can add revocations, but removes none. */
static struct tls_identity *update_trust(const struct tls_identity *current, const struct tls_files *files)
{
    struct tls_identity *next = copy_credentials(current);
    if (!lapse_is_ok(load_authorities(next, files->ca_file, NULL)) ||
        (tls_identity_trusts_own_issuer(current) && !tls_identity_trusts_own_issuer(next))) {
        tls_identity_unref(next); /* The process remembers the revocations in the rejected file (revocations.h). */
        next = copy_with_trust(current);
    }
    if (!lapse_is_ok(load_deny_list(next, files->deny_list, NULL)))
        add_denied_of(next, current);
    next->validity = tls_identity_compute_validity(next);
    ERR_clear_error();
    return next;
}

lapse_result tls_identity_renew(const struct tls_files *files, enum tls_use use, struct tls_identity **identity,
                                struct lapse_error *error)
{
    uint8_t digests[FILES][32] = {{0}};
    const size_t trust_size = (FILES - FILE_CA) * sizeof digests[0];
    struct tls_identity *current = *identity, *next = NULL;
    _Static_assert(sizeof digests == sizeof current->files_sha256, "each file needs a digest");
    lapse_result result = hash_files(files, digests, error);
    if (lapse_is_ok(result) && is_current(current, digests))
        return result;
    if (lapse_is_ok(result))
        result = load_shared(files, digests, &next, error);
    if (lapse_is_ok(result) && current != NULL)
        result = check_successor(current, next, use, files->certificate, error);
    if (!lapse_is_ok(result)) {
        tls_identity_unref(next);
        if (current == NULL || memcmp(current->files_sha256 + FILE_CA, digests + FILE_CA, trust_size) == 0)
            return result;
        next = update_trust(current, files);
        memcpy(next->files_sha256 + FILE_CA, digests + FILE_CA, trust_size);
    }
    tls_identity_unref(current);
    *identity = next;
    return result;
}

/* --- References and properties ------------------------------------------------------------------------------------ */

struct tls_identity *tls_identity_ref(struct tls_identity *identity)
{
    atomic_fetch_add_explicit(&identity->refs, 1, memory_order_relaxed);
    return identity;
}

void tls_identity_unref(struct tls_identity *identity)
{
    if (identity == NULL)
        return;
    pthread_mutex_lock(&newest_lock);
    bool last = atomic_fetch_sub_explicit(&identity->refs, 1, memory_order_acq_rel) == 1;
    if (last && newest == identity)
        newest = NULL;
    pthread_mutex_unlock(&newest_lock);
    if (!last)
        return;
    SSL_CTX_free(identity->context);
    for (size_t i = 0; i < identity->denied_count; i++)
        free(identity->denied[i]);
    free(identity->denied);
    sk_X509_pop_free(identity->intermediates, X509_free);
    sk_X509_CRL_pop_free(identity->revoked, X509_CRL_free);
    free(identity);
}

const char *tls_identity_principal(const struct tls_identity *identity)
{
    return identity->principal;
}

const char *tls_identity_domain(const struct tls_identity *identity)
{
    return identity->domain;
}

struct validity tls_identity_validity(const struct tls_identity *identity)
{
    return identity->validity;
}

struct validity tls_identity_authority_validity(const struct tls_identity *identity)
{
    return identity->authority;
}

bool tls_identity_same_certificate(const struct tls_identity *a, const struct tls_identity *b)
{
    return X509_cmp(SSL_CTX_get0_certificate(a->context), SSL_CTX_get0_certificate(b->context)) == 0 &&
           a->validity.until_s == b->validity.until_s;
}
