/* Watches the expiry of this node's certificates, and of those that other nodes have presented. */
#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/core/core_internal.h"
#include "node/shared/expiry.h"
#include "node/shared/metrics.h"

static int64_t left_s(struct validity certificate)
{
    return certificate.until_s - tls_time_ms() / 1000;
}

void core_set_login_certificates(struct core *core, struct validity signer, struct validity presented)
{
    core->login_signer = signer;
    core->login_presented = presented;
}

void core_set_scim_certificate(struct core *core, struct validity presented)
{
    core->scim_presented = presented;
}

const char *core_reload_error(const struct core *core)
{
    for (size_t i = 0; i < CORE_CERTIFICATES; i++)
        if (core->reload_errors[i][0] != '\0')
            return core->reload_errors[i];
    return NULL;
}

void core_set_reload_error(struct core *core, enum core_certificate which, const char *error)
{
    (void)snprintf(core->reload_errors[which], sizeof core->reload_errors[which], "%s", error);
    metric_set(METRIC_CERTIFICATE_REJECTED, core_reload_error(core) != NULL);
}

static struct validity pick_earlier(struct validity a, struct validity b)
{
    return b.until_s < a.until_s ? b : a;
}

/* A port without a certificate of its own presents one of the others. */
struct validity core_first_certificate(const struct core *core)
{
    const struct config *config = &core->config;
    struct validity first = tls_identity_validity(peers_identity(core->peers));
    if (config->login.host[0] != '\0')
        first = pick_earlier(first, core->login_signer);
    if (config->login.host[0] != '\0' && config->login_certificate[0] != '\0')
        first = pick_earlier(first, core->login_presented);
    if (config->scim.host[0] != '\0' && config->scim_certificate[0] != '\0')
        first = pick_earlier(first, core->scim_presented);
    return first;
}

static void check_login_certificates(const struct core *core)
{
    const struct config *config = &core->config;
    if (config->login.host[0] == '\0')
        return;
    expiry_warn_if_near(EXPIRY_OWN, config->login_signer, core->login_signer);
    if (config->login_certificate[0] != '\0')
        expiry_warn_if_near(EXPIRY_OWN, config->login_certificate, core->login_presented);
}

static void check_peer_certificates(const struct core *core)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(core->replica, &members);
    int64_t soonest_s = metric_get(METRIC_CERTIFICATE_LEFT_S);
    for (uint32_t i = 0; i < n; i++) {
        struct validity certificate;
        struct peer_last_hello hello;
        char name[32];
        if (members[i].id == core->config.node_id || !peers_certificate(core->peers, members[i].id, &certificate))
            continue;
        /* A link can outlast the renewal of the certificate that the peer presented on it. */
        if (peers_last_hello(core->peers, members[i].id, &hello) &&
            hello.health.certificate_expires_s > certificate.until_s)
            certificate.until_s = hello.health.certificate_expires_s;
        (void)snprintf(name, sizeof name, "node %" PRIu64, members[i].id);
        expiry_warn_if_near(EXPIRY_NODE, name, certificate);
        soonest_s = left_s(certificate) < soonest_s ? left_s(certificate) : soonest_s;
    }
    metric_set(METRIC_NODES_LEFT_S, soonest_s);
}

void core_certificates_check(struct core *core)
{
    const struct tls_identity *identity = peers_identity(core->peers);
    struct validity own = tls_identity_validity(identity), ca = tls_identity_authority_validity(identity);
    struct replica_status status;
    replica_get_status(core->replica, &status);
    tls_set_time(expiry_time_ms(own, core_time_ms(core), clock_wall_ms()));
    tls_set_latest(status.reached_ms);
    metric_set(METRIC_CERTIFICATE_LEFT_S, left_s(core_first_certificate(core)));
    metric_set(METRIC_CA_LEFT_S, left_s(ca));
    expiry_warn_if_near(EXPIRY_OWN, core->config.certificate, own);
    check_login_certificates(core);
    if (core->config.scim.host[0] != '\0' && core->config.scim_certificate[0] != '\0')
        expiry_warn_if_near(EXPIRY_OWN, core->config.scim_certificate, core->scim_presented);
    expiry_warn_if_near(EXPIRY_CA, core->config.ca_file, ca);
    check_peer_certificates(core);
    metric_set(METRIC_CLIENTS_LEFT_S, expiry_clients_left_s());
}
