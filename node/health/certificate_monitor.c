#include "node/health/certificate_monitor.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "node/context/context.h"
#include "node/shared/expiry.h"
#include "node/shared/metrics.h"

struct certificate_monitor {
    const struct core_context *context;
    struct validity login_signer, login_presented, scim_presented;
    char reload_errors[CORE_CERTIFICATES][LAPSE_ERROR_MESSAGE_SIZE];
};

struct certificate_monitor *certificate_monitor_new(const struct core_context *context)
{
    struct certificate_monitor *monitor = mem_calloc(1, sizeof *monitor);
    monitor->context = context;
    return monitor;
}

void certificate_monitor_free(struct certificate_monitor *monitor)
{
    free(monitor);
}

static int64_t left_s(struct validity certificate)
{
    return certificate.until_s - tls_time_ms() / 1000;
}

void certificate_monitor_set_login(struct certificate_monitor *monitor, struct validity signer,
                                   struct validity presented)
{
    monitor->login_signer = signer;
    monitor->login_presented = presented;
}

void certificate_monitor_set_scim(struct certificate_monitor *monitor, struct validity presented)
{
    monitor->scim_presented = presented;
}

const char *certificate_monitor_get_error(const struct certificate_monitor *monitor)
{
    for (size_t i = 0; i < CORE_CERTIFICATES; i++)
        if (monitor->reload_errors[i][0] != '\0')
            return monitor->reload_errors[i];
    return NULL;
}

void certificate_monitor_set_error(struct certificate_monitor *monitor, enum core_certificate which, const char *error)
{
    (void)snprintf(monitor->reload_errors[which], sizeof monitor->reload_errors[which], "%s", error);
    metric_set(METRIC_CERTIFICATE_REJECTED, certificate_monitor_get_error(monitor) != NULL);
}

static struct validity pick_earlier(struct validity a, struct validity b)
{
    return b.until_s < a.until_s ? b : a;
}

/* Returns the file of the SCIM port's certificate, or "" if the port is off or presents the node's certificate. The
 * port falls back to login.certificate even if the login port is off. */
static const char *find_scim_certificate(const struct config *config)
{
    if (config->scim.host[0] == '\0')
        return "";
    return config->scim_certificate[0] != '\0' ? config->scim_certificate : config->login_certificate;
}

/* A port without a certificate of its own presents one of the others. */
struct validity certificate_monitor_find_first(const struct certificate_monitor *monitor)
{
    const struct config *config = &monitor->context->config;
    struct validity first = tls_identity_validity(peers_identity(monitor->context->peers));
    if (config->login.host[0] != '\0')
        first = pick_earlier(first, monitor->login_signer);
    if (config->login.host[0] != '\0' && config->login_certificate[0] != '\0')
        first = pick_earlier(first, monitor->login_presented);
    if (find_scim_certificate(config)[0] != '\0')
        first = pick_earlier(first, monitor->scim_presented);
    return first;
}

static void check_login_certificates(const struct certificate_monitor *monitor)
{
    const struct config *config = &monitor->context->config;
    if (config->login.host[0] == '\0')
        return;
    expiry_warn_if_near(EXPIRY_OWN, config->login_signer, monitor->login_signer);
    if (config->login_certificate[0] != '\0')
        expiry_warn_if_near(EXPIRY_OWN, config->login_certificate, monitor->login_presented);
}

/* `own_left_s` is the remaining validity of the first of this node's certificates to expire. */
static void check_peer_certificates(const struct certificate_monitor *monitor, int64_t own_left_s)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(monitor->context->replica, &members);
    int64_t soonest_s = own_left_s;
    for (uint32_t i = 0; i < n; i++) {
        struct validity certificate;
        struct peer_last_hello hello;
        char name[32];
        if (members[i].id == monitor->context->config.node_id ||
            !peers_certificate(monitor->context->peers, members[i].id, &certificate))
            continue;
        /* A link can outlast the renewal of the certificate that the peer presented on it. */
        if (peers_last_hello(monitor->context->peers, members[i].id, &hello) &&
            hello.health.certificate_expires_s > certificate.until_s)
            certificate.until_s = hello.health.certificate_expires_s;
        (void)snprintf(name, sizeof name, "node %" PRIu64, members[i].id);
        expiry_warn_if_near(EXPIRY_NODE, name, certificate);
        soonest_s = left_s(certificate) < soonest_s ? left_s(certificate) : soonest_s;
    }
    metric_set(METRIC_NODES_LEFT_S, soonest_s);
}

void certificate_monitor_check(struct certificate_monitor *monitor)
{
    const struct tls_identity *identity = peers_identity(monitor->context->peers);
    struct validity own = tls_identity_validity(identity), ca = tls_identity_authority_validity(identity);
    const struct replica_status status = context_get_status(monitor->context);
    tls_set_time(expiry_time_ms(own, context_time_ms(monitor->context), clock_wall_ms()));
    tls_set_latest(status.reached_ms);
    const int64_t own_left_s = left_s(certificate_monitor_find_first(monitor));
    metric_set(METRIC_CERTIFICATE_LEFT_S, own_left_s);
    metric_set(METRIC_CA_LEFT_S, left_s(ca));
    expiry_warn_if_near(EXPIRY_OWN, monitor->context->config.certificate, own);
    check_login_certificates(monitor);
    const char *scim_certificate = find_scim_certificate(&monitor->context->config);
    if (scim_certificate[0] != '\0')
        expiry_warn_if_near(EXPIRY_OWN, scim_certificate, monitor->scim_presented);
    expiry_warn_if_near(EXPIRY_CA, monitor->context->config.ca_file, ca);
    check_peer_certificates(monitor, own_left_s);
    metric_set(METRIC_CLIENTS_LEFT_S, expiry_clients_left_s());
}
