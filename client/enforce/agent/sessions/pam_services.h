/* Which services of PAM let people in without a grant, though others ask for one: each makes the others useless. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_PAM_SERVICES_H
#define LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_PAM_SERVICES_H

#include <stdint.h>

/* `text` says what is wrong, and what to do. */
typedef void (*pam_services_cb)(void *arg, const char *service, const char *text);

/* `directories`, NULL at the end: a service's file is in the first that has it. Returns how many faults there are; what may
 * be meant so is told, and not counted. */
uint32_t pam_services_check(const char *const *directories, pam_services_cb each, void *arg);

#endif
