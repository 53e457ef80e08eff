/* Validates a configuration for --check-config, and before a running node applies it. */
#include "net/tls/kept_crls.h"
#include "node/certificates.h"
#include "node/identity/login_port/login_port.h"
#include "node/identity/scim_port/scim_port.h"
#include "node/program/lapsed.h"
#include "node/webhooks/hook_config.h"
#include "raft/log/log.h"
#include "raft/peers/peers.h"

static lapse_result check_certificates(const struct config *config, struct lapse_error *error)
{
    const struct tls_files files = certificates_files(config);
    struct tls_identity *identity = NULL;
    kept_crls_open(config->data_dir, files.ca_file, kept_crls_log_error);
    lapse_result result = tls_identity_load(&files, &identity, error);
    if (lapse_is_ok(result))
        result = peers_check_certificate(config->node_id, identity, error);
    if (lapse_is_ok(result))
        result = tls_identity_verify(identity, true, files.certificate, error);
    tls_identity_unref(identity);
    return result;
}

static lapse_result check_webhooks(const struct config *config, struct lapse_error *error)
{
    struct hooks_config hooks = {0};
    if (config->webhooks[0] == '\0')
        return lapse_ok();
    lapse_result result = hooks_config_read(config->webhooks, &hooks, error);
    hooks_config_free(&hooks);
    return result;
}

/* The directory need not exist yet, and a running node may hold its lock. */
static lapse_result check_data_version(const struct config *config, struct lapse_error *error)
{
    struct disk *disk = NULL;
    if (!lapse_is_ok(disk_posix_open_readonly(config->data_dir, &disk, NULL)))
        return lapse_ok();
    lapse_result result = log_check_version(disk, error);
    disk->ops->destroy(disk);
    return result;
}

lapse_result lapsed_check(const struct config *config, struct lapse_error *error)
{
    lapse_result result = config_check(config, error);
    if (lapse_is_ok(result))
        result = check_certificates(config, error);
    if (lapse_is_ok(result))
        result = check_data_version(config, error);
    if (lapse_is_ok(result))
        result = check_webhooks(config, error);
    if (lapse_is_ok(result) && config->scim.host[0] != '\0')
        result = scim_port_check(config, error);
    return lapse_is_ok(result) && config->login.host[0] != '\0' ? login_port_check(config, error) : result;
}
