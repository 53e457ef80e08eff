#include "node/certificates.h"

#include "base/log.h"
#include "net/tls/kept_crls.h"
#include "net/tls/revocations.h"

struct tls_files certificates_files(const struct config *config)
{
    return (struct tls_files){.certificate = config->certificate,
                              .key = config->key,
                              .ca_file = config->ca_file,
                              .deny_list = config->deny_list[0] == '\0' ? NULL : config->deny_list};
}

/* Takes over the reference to `fresh`. */
static void use_identity(struct certificates *certificates, struct tls_identity *fresh)
{
    tls_identity_unref(certificates->identity);
    certificates->identity = fresh;
    certificates->handler.on_renewed(certificates->arg, fresh);
}

static void use_valid_files(struct certificates *certificates, struct tls_identity *fresh)
{
    use_identity(certificates, fresh);
    certificates->handler.on_checked(certificates->arg, "");
    log_info("certificates and deny list reloaded");
}

static bool on_files_changed(void *arg, bool again)
{
    struct certificates *certificates = arg;
    const struct tls_files files = certificates_files(certificates->config);
    struct tls_identity *fresh = tls_identity_ref(certificates->identity);
    struct lapse_error error;
    if (lapse_is_ok(tls_identity_renew(&files, TLS_USE_SERVER, &fresh, &error))) {
        use_valid_files(certificates, fresh);
        return true;
    }
    if (fresh != certificates->identity)
        use_identity(certificates, fresh); /* It has the old certificate and the new revocations. */
    else
        tls_identity_unref(fresh);
    certificates->handler.on_checked(certificates->arg, error.message);
    if (!again)
        log_error("certificates not reloaded; keeping the old certificates and retrying",
                  LOG_STR("error", error.message));
    return false;
}

lapse_result certificates_reload(struct certificates *certificates, const struct config *fresh,
                                 struct lapse_error *error)
{
    const struct tls_files before = certificates_files(certificates->config), files = certificates_files(fresh);
    /* Start watching the files before reading them, so that no change in between is missed. */
    tls_watch_set_files(&certificates->watch, &files);
    struct tls_identity *loaded = tls_identity_ref(certificates->identity);
    lapse_result result = tls_identity_renew(&files, TLS_USE_SERVER, &loaded, error);
    if (lapse_is_ok(result)) {
        use_valid_files(certificates, loaded);
    } else {
        tls_identity_unref(loaded);
        tls_watch_set_files(&certificates->watch, &before);
    }
    return result;
}

lapse_result certificates_open(struct certificates *certificates, uv_loop_t *loop, const struct config *config,
                               struct certificates_handler handler, void *arg, struct lapse_error *error)
{
    const struct tls_files files = certificates_files(config);
    *certificates = (struct certificates){.config = config, .handler = handler, .arg = arg};
    revocations_set_observer(revocations_log);
    kept_crls_open(config->data_dir, files.ca_file, kept_crls_log_error);
    tls_watch_start(&certificates->watch, loop, &files, on_files_changed, certificates);
    lapse_result result = tls_identity_renew(&files, TLS_USE_SERVER, &certificates->identity, error);
    return lapse_is_ok(result) ? tls_identity_verify(certificates->identity, true, files.certificate, error) : result;
}

void certificates_close(struct certificates *certificates)
{
    tls_watch_stop(&certificates->watch);
}

void certificates_free(struct certificates *certificates)
{
    kept_crls_close();
    tls_identity_unref(certificates->identity);
}
