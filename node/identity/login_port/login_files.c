#include "net/tls/certificate_file.h"
#include "node/identity/login_port/login_files.h"

#include <inttypes.h>
#include <string.h>

static const char *or_else(const char *given, const char *otherwise)
{
    return given[0] != '\0' ? given : otherwise;
}

struct tls_files login_files_presented(const struct config *config)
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
    struct certificate_file file;
    const lapse_result result = certificate_file_read(path, CERTIFICATE_FILE_CAS, &file, error);
    *out = file.text;
    file.text = (struct buf){0};
    certificate_file_free(&file);
    return result;
}

static lapse_result validate_signer(const struct config *config, const struct login_files *files,
                                    struct lapse_error *error)
{
    if (!login_signer_has_issuer_in(files->signer, &files->ca_certificates))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s: the signer's login CA is not in %s; add it there on all machines first",
                          config->login_signer, config->ca_file);
    if (login_signer_is_revoked_in(files->signer, &files->ca_certificates))
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "%s was revoked; create a new signer with \"lapse pki login-signer\"", config->login_signer);
    return lapse_ok();
}

static lapse_result read_signer(const struct config *config, bool validates, struct login_files *files,
                                struct lapse_error *error)
{
    lapse_result result = login_signer_load(config->login_signer, config->login_signer_key, &files->signer, error);
    /* The signing certificate must carry this node's ID, because removing a node invalidates the signing certificate
     * with that node's ID. */
    if (lapse_is_ok(result) && config->node_id != 0 && login_signer_node(files->signer) != config->node_id)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "%s is not the login signer of node %" PRIu64
                            "; create one with \"lapse pki login-signer %" PRIu64 "\"",
                            config->login_signer, config->node_id, config->node_id);
    if (lapse_is_ok(result) && validates)
        result = validate_signer(config, files, error);
    if (!lapse_is_ok(result)) {
        login_signer_free(files->signer);
        files->signer = NULL;
    }
    return result;
}

static lapse_result validate_node_certificate(const struct config *config, struct lapse_error *error)
{
    const struct tls_files files = {.certificate = config->certificate, .key = config->key, .ca_file = config->ca_file};
    struct tls_identity *identity = NULL;
    lapse_result result = tls_identity_load(&files, &identity, error);
    if (lapse_is_ok(result))
        result = tls_identity_verify(identity, true, files.certificate, error);
    if (lapse_is_ok(result) && config->node_id != 0 &&
        spiffe_node_id(tls_identity_principal(identity)) != config->node_id)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is not the certificate of node %" PRIu64,
                            files.certificate, config->node_id);
    tls_identity_unref(identity);
    return result;
}

lapse_result login_files_read_server(const struct config *config, const struct tls_files *files, bool validates,
                                     struct https_certificate *certificate, struct lapse_error *error)
{
    lapse_result result = https_certificate_read(files, certificate, error);
    /* The issuer of a separate certificate cannot be checked, because only the clients need to trust it. */
    if (lapse_is_ok(result) && validates && strcmp(files->certificate, config->certificate) == 0)
        result = validate_node_certificate(config, error);
    else if (lapse_is_ok(result) && validates && certificate->validity.until_s * 1000 < tls_time_ms())
        result = lapse_fail(error, LAPSE_UNAUTHENTICATED, "%s%s %s has expired; issue a new one",
                            validity_name_certificate(certificate->validity.ca).text,
                            certificate->validity.ca[0] != '\0' ? " of" : "", files->certificate);
    if (!lapse_is_ok(result))
        https_certificate_free(certificate);
    return result;
}

lapse_result login_files_read(const struct config *config, bool validates, struct login_files *files,
                              struct lapse_error *error)
{
    const struct tls_files presented = login_files_presented(config);
    *files = (struct login_files){0};
    lapse_result first = read_ca_certificates(presented.ca_file, &files->ca_certificates, error);
    if (lapse_is_ok(first))
        first = read_signer(config, validates, files, error);
    else
        buf_free(&files->ca_certificates);
    const lapse_result server =
        login_files_read_server(config, &presented, validates, &files->presented, lapse_is_ok(first) ? error : NULL);
    return lapse_is_ok(first) ? server : first;
}

void login_files_free(struct login_files *files)
{
    login_signer_free(files->signer);
    buf_free(&files->ca_certificates);
    https_certificate_free(&files->presented);
}
