#include "node/identity/login_port/login_files.h"

#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include "net/tls/pem_file.h"

static const char *or_else(const char *given, const char *otherwise)
{
    return given[0] != '\0' ? given : otherwise;
}

struct tls_files login_files_shown(const struct config *config)
{
    return (struct tls_files){.certificate = or_else(config->login_certificate, config->certificate),
                              .key = or_else(config->login_key, config->key),
                              .ca_file = config->ca_file};
}

struct tls_files login_files_signing(const struct config *config)
{
    return (struct tls_files){.certificate = config->login_signer, .key = config->login_signer_key};
}

static lapse_result read_ca_certificates(const char *path, struct buf *out, struct lapse_error *error)
{
    lapse_result result = pem_file_read(path, false, out, error);
    if (!lapse_is_ok(result))
        return result;
    BIO *bio = pem_bio(out);
    X509 *first = PEM_read_bio_X509(bio, NULL, pem_no_passphrase, NULL);
    if (first == NULL)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s contains no PEM certificate", path);
    X509_free(first);
    BIO_free(bio);
    ERR_clear_error();
    return result;
}

lapse_result login_files_read(const struct config *config, struct login_files *files, struct lapse_error *error)
{
    const struct tls_files shown = login_files_shown(config), signing = login_files_signing(config);
    *files = (struct login_files){0};
    lapse_result result = login_signer_load(signing.certificate, signing.key, &files->signer, error);
    /* The signing certificate must carry this node's ID, because removing a node invalidates the signing certificate
     * with that node's ID. */
    if (lapse_is_ok(result) && config->node_id != 0 && login_signer_node(files->signer) != config->node_id)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "%s is not the login signer of node %" PRIu64
                            "; create one with \"lapse pki login-signer %" PRIu64 "\"",
                            signing.certificate, config->node_id, config->node_id);
    if (lapse_is_ok(result))
        result = read_ca_certificates(shown.ca_file, &files->ca_certificates, error);
    if (lapse_is_ok(result))
        result = https_certificate_read(&shown, &files->shown, error);
    return result;
}

void login_files_free(struct login_files *files)
{
    login_signer_free(files->signer);
    buf_free(&files->ca_certificates);
    https_certificate_free(&files->shown);
}
