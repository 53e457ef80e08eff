#include "node/certificates.h"

#include "base/check.h"
#include "base/log.h"

struct tls_files certificates_files(const struct config *config)
{
    return (struct tls_files){.certificate = config->certificate,
                              .key = config->key,
                              .ca_file = config->ca_file,
                              .deny_list = config->deny_list[0] == '\0' ? NULL : config->deny_list};
}

/* Rejects a certificate of another node or another domain, which would disconnect this node from all others. Changing
 * the node's name or trust domain requires a restart. */
static lapse_result load_same_principal(const struct certificates *certificates, const struct tls_files *files,
                                        struct tls_identity **fresh, struct lapse_error *error)
{
    const char *principal = tls_identity_principal(certificates->identity);
    struct tls_identity *loaded = NULL;
    lapse_result result = tls_identity_load(files, &loaded, error);
    if (lapse_is_ok(result) && strcmp(tls_identity_principal(loaded), principal) != 0)
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s is the certificate of %s, but this node is %s",
                            files->certificate, tls_identity_principal(loaded), principal);
    if (lapse_is_ok(result))
        *fresh = loaded;
    else
        tls_identity_unref(loaded);
    return result;
}

static lapse_result read_files(struct certificates *certificates, const struct tls_files *files,
                               struct lapse_error *error)
{
    struct tls_identity *fresh = NULL;
    lapse_result result = load_same_principal(certificates, files, &fresh, error);
    if (!lapse_is_ok(result))
        return result;
    tls_identity_unref(certificates->identity);
    certificates->identity = fresh;
    certificates->renewed(certificates->arg, fresh);
    log_info("certificates and deny list reloaded");
    return result;
}

static bool on_files_changed(void *arg, bool again)
{
    struct certificates *certificates = arg;
    const struct tls_files files = certificates_files(certificates->config);
    struct lapse_error error;
    bool usable = lapse_is_ok(read_files(certificates, &files, &error));
    if (!usable && !again)
        log_error("certificates not reloaded; keeping the old certificates and retrying",
                  LOG_STR("error", error.message));
    return usable;
}

lapse_result certificates_reload(struct certificates *certificates, const struct config *fresh,
                                 struct lapse_error *error)
{
    const struct tls_files before = certificates_files(certificates->config), files = certificates_files(fresh);
    /* Start watching the files before reading them, so that no change in between is missed. */
    tls_watch_set_files(&certificates->watch, &files);
    lapse_result result = read_files(certificates, &files, error);
    if (!lapse_is_ok(result))
        tls_watch_set_files(&certificates->watch, &before);
    return result;
}

lapse_result certificates_open(struct certificates *certificates, uv_loop_t *loop, const struct config *config,
                               certificates_renewed_cb renewed, void *arg, struct lapse_error *error)
{
    const struct tls_files files = certificates_files(config);
    *certificates = (struct certificates){.config = config, .renewed = renewed, .arg = arg};
    tls_watch_start(&certificates->watch, loop, &files, on_files_changed, certificates);
    return tls_identity_load(&files, &certificates->identity, error);
}

void certificates_close(struct certificates *certificates)
{
    tls_watch_stop(&certificates->watch);
}

void certificates_free(struct certificates *certificates)
{
    tls_identity_unref(certificates->identity);
}
