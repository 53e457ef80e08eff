/* Finds PAM services that admit users without a grant while other services require one. A user can bypass Lapse through
 * any of these services. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_PAM_SERVICES_H
#define LAPSE_CLIENT_AGENT_SESSIONS_PAM_SERVICES_H

#include <stdbool.h>
#include <stdint.h>

/* `text` describes the problem and its fix. */
typedef void (*pam_services_cb)(void *arg, const char *service, const char *text);

/* Checks all services. `directories` is NULL-terminated, and the first directory that has a service's file wins.
 * Returns the number of faults. Findings that may be intentional are reported but not counted. */
uint32_t pam_services_check(const char *const *directories, pam_services_cb each, void *arg);
/* Returns true if the account modules of a service require a grant, or admit no user. */
bool pam_service_is_restricted(const char *const *directories, const char *service);

#endif
