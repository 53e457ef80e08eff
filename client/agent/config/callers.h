/* Restricts which local users may send checks to a TCP port, which every user of the machine can reach. The kernel
 * identifies the user. */
#ifndef LAPSE_CLIENT_AGENT_CONFIG_CALLERS_H
#define LAPSE_CLIENT_AGENT_CONFIG_CALLERS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/result.h"
#include "client/agent/limits.h"

struct agent_callers {
    uint32_t uids[LIMIT_LOCAL_UIDS];
    uint32_t n;
    bool system; /* Also allow all system accounts, which are the accounts of services and not of people. */
};

bool agent_callers_contain(const struct agent_callers *callers, uid_t uid);
/* Checks the user at the other end of a TCP connection. `uid` is NULL if the kernel could not identify the user. Root
 * and this process's own user are always allowed, because they control this process anyway. Returns PERMISSION_DENIED
 * with the user ID and the next step. */
lapse_result agent_callers_check(const struct agent_callers *callers, const uid_t *uid,
                                 struct lapse_error *error) LAPSE_MUST_USE;

#endif
