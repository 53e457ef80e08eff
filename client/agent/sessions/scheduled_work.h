/* Finds the ways in which a user can have work started outside a session: cron, at, and a lingering systemd instance.
 * Such work continues after a revocation. The check only reads files. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_SCHEDULED_WORK_H
#define LAPSE_CLIENT_AGENT_SESSIONS_SCHEDULED_WORK_H

#include "client/agent/sessions/pam_services.h"

/* Reports each way that is open to all accounts or cannot be checked, and returns their number. It also reports, but
 * does not count, the existing jobs of accounts that are neither system accounts nor listed as allowed.
 * `pam_directories` is as for pam_services_check. It is not thread-safe, because it reads the user database. */
uint32_t scheduled_work_check(const char *const *pam_directories, pam_services_cb each, void *arg);

#endif
