/* Watches the expiry of this node's certificates, and of those that other nodes have presented. All functions run
 * on the core loop, or before it starts. */
#ifndef LAPSE_NODE_HEALTH_CERTIFICATE_MONITOR_H
#define LAPSE_NODE_HEALTH_CERTIFICATE_MONITOR_H

#include "net/tls/tls.h"

struct certificate_monitor;
struct core_context;

enum core_certificate { CORE_NODE_CERTIFICATE, CORE_LOGIN_CERTIFICATES, CORE_SCIM_CERTIFICATE, CORE_CERTIFICATES };

struct certificate_monitor *certificate_monitor_new(const struct core_context *context);
void certificate_monitor_free(struct certificate_monitor *monitor);
/* Warns about certificates that expire soon, and updates the metrics of remaining validity. */
void certificate_monitor_check(struct certificate_monitor *monitor);

/* These functions set the certificates of the login port and of the SCIM port. */
void certificate_monitor_set_login(struct certificate_monitor *monitor, struct validity signer,
                                   struct validity presented);
void certificate_monitor_set_scim(struct certificate_monitor *monitor, struct validity presented);
/* Returns the validity that expires first among the certificate chains of this node and its login and SCIM ports. */
struct validity certificate_monitor_find_first(const struct certificate_monitor *monitor);
/* Records why changed certificate files were rejected, for the metrics and the status. "" clears the error. */
void certificate_monitor_set_error(struct certificate_monitor *monitor, enum core_certificate which, const char *error);
/* Returns the first recorded error, or NULL. */
const char *certificate_monitor_get_error(const struct certificate_monitor *monitor);

#endif
