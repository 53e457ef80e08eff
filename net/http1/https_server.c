#include "net/http1/https_server.h"

#include <openssl/err.h>

#include "base/check.h"
#include "net/tls/certificate.h"
#include "net/tls/certificate_file.h"
#include "net/tls/pem_file.h"

/* --- Certificates ------------------------------------------------------------------------------------------------- */

/* Returns a copy of the certificate chain. The caller frees each certificate and the array. */
static gnutls_x509_crt_t *copy_chain(gnutls_certificate_credentials_t credentials, unsigned *n)
{
    gnutls_x509_crt_t *chain = NULL;
    CHECK(gnutls_certificate_get_x509_crt(credentials, 0, &chain, n) == GNUTLS_E_SUCCESS && *n > 0);
    return chain;
}

/* Gets the validity of the chain that handshakes send. Returns false if OpenSSL cannot parse a certificate. */
static bool read_validity(gnutls_certificate_credentials_t credentials, struct validity *validity)
{
    STACK_OF(X509) *chain = sk_X509_new_null();
    gnutls_datum_t der;
    bool is_parsed = true;
    CHECK(chain != NULL);
    for (unsigned i = 0; is_parsed && gnutls_certificate_get_crt_raw(credentials, 0, i, &der) == 0; i++) {
        X509 *certificate = d2i_X509(NULL, &(const unsigned char *){der.data}, der.size);
        is_parsed = certificate != NULL;
        CHECK(!is_parsed || sk_X509_push(chain, certificate) > 0);
    }
    if (is_parsed)
        *validity = certificate_chain_validity(chain);
    sk_X509_pop_free(chain, X509_free);
    ERR_clear_error();
    return is_parsed;
}

lapse_result https_certificate_read(const struct tls_files *files, struct https_certificate *certificate,
                                    struct lapse_error *error)
{
    struct certificate_file chain;
    struct buf secret = {0};
    *certificate = (struct https_certificate){0};
    lapse_result result = certificate_file_read(files->certificate, CERTIFICATE_FILE_CHAIN, &chain, error);
    if (lapse_is_ok(result))
        result = pem_file_read(files->key, true, &secret, error);
    if (lapse_is_ok(result)) {
        const gnutls_datum_t pem = {chain.text.data, (unsigned)chain.text.len},
                             key_pem = {secret.data, (unsigned)secret.len};
        CHECK(gnutls_certificate_allocate_credentials(&certificate->credentials) == GNUTLS_E_SUCCESS);
        int status = gnutls_certificate_set_x509_key_mem(certificate->credentials, &pem, &key_pem, GNUTLS_X509_FMT_PEM);
        if (status >= 0 && !read_validity(certificate->credentials, &certificate->validity))
            status = GNUTLS_E_CERTIFICATE_ERROR;
        if (status < 0)
            result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot serve HTTPS with %s and %s: %s", files->certificate,
                                files->key, gnutls_strerror(status));
    }
    certificate_file_free(&chain);
    buf_wipe(&secret);
    return result;
}

void https_certificate_free(struct https_certificate *certificate)
{
    if (certificate->credentials != NULL)
        gnutls_certificate_free_credentials(certificate->credentials);
    certificate->credentials = NULL;
}

/* Copies the chain and the key for one handshake. GnuTLS frees the copies. */
static void copy_credentials(gnutls_certificate_credentials_t credentials, gnutls_pcert_st **chain, unsigned *n,
                             gnutls_privkey_t *key)
{
    gnutls_x509_privkey_t secret = NULL;
    gnutls_x509_crt_t *certificates = copy_chain(credentials, n);
    *chain = gnutls_calloc(*n, sizeof **chain);
    CHECK(*chain != NULL);
    for (unsigned i = 0; i < *n; i++) {
        CHECK(gnutls_pcert_import_x509(&(*chain)[i], certificates[i], 0) == GNUTLS_E_SUCCESS);
        gnutls_x509_crt_deinit(certificates[i]);
    }
    gnutls_free(certificates);
    CHECK(gnutls_certificate_get_x509_key(credentials, 0, &secret) == GNUTLS_E_SUCCESS &&
          gnutls_privkey_init(key) == GNUTLS_E_SUCCESS &&
          gnutls_privkey_import_x509(*key, secret, GNUTLS_PRIVKEY_IMPORT_AUTO_RELEASE) == GNUTLS_E_SUCCESS);
}

/* --- Server ------------------------------------------------------------------------------------------------------- */

static int select_certificate(gnutls_session_t session, const struct gnutls_cert_retr_st *info, gnutls_pcert_st **chain,
                              unsigned *n, gnutls_ocsp_data_st **ocsp, unsigned *n_ocsp, gnutls_privkey_t *key,
                              unsigned *flags)
{
    /* GnuTLS passes no user data to its callback, so the server is found through its dedicated thread. */
    struct https_server *server = CONTAINER_OF(http1_current(), struct https_server, http);
    (void)session, (void)info;
    CHECK(pthread_mutex_lock(&server->lock) == 0);
    copy_credentials(server->presented.credentials, chain, n, key);
    CHECK(pthread_mutex_unlock(&server->lock) == 0);
    *ocsp = NULL;
    *n_ocsp = 0;
    *flags = GNUTLS_CERT_RETR_DEINIT_ALL;
    return 0;
}

/* Prefer the fast groups, because any unauthenticated client can start a handshake, and P-384 takes three times the CPU
 * time. Accept only AEAD cipher suites (RFC 9325, 4.2). */
#define TLS_PRIORITIES                                                                                                 \
    "SECURE128:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-GROUP-ALL:+GROUP-X25519:+GROUP-SECP256R1:+GROUP-SECP384R1"         \
    ":-MAC-ALL:+AEAD:%SERVER_PRECEDENCE"

void https_init(struct https_server *server)
{
    CHECK(pthread_mutex_init(&server->lock, NULL) == 0);
    server->presented = (struct https_certificate){0};
}

void https_show(struct https_server *server, struct https_certificate *certificate)
{
    CHECK(pthread_mutex_lock(&server->lock) == 0);
    const struct https_certificate before = server->presented;
    server->presented = *certificate;
    CHECK(pthread_mutex_unlock(&server->lock) == 0);
    *certificate = before;
}

lapse_result https_start(struct https_server *server, int fd, const struct http1_options *options,
                         struct lapse_error *error)
{
    const struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_CERT_CALLBACK2, 0, (void *)(uintptr_t)select_certificate},
        {MHD_OPTION_HTTPS_PRIORITIES, 0, TLS_PRIORITIES},
        {MHD_OPTION_END, 0, NULL},
    };
    struct http1_options with_tls = *options;
    with_tls.uses_tls = true;
    with_tls.more = tls;
    return http1_start(&server->http, fd, &with_tls, error);
}

void https_stop(struct https_server *server)
{
    http1_stop(&server->http);
    https_certificate_free(&server->presented);
    CHECK(pthread_mutex_destroy(&server->lock) == 0);
}
