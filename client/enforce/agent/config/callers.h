/* Who may ask at a port of this machine, which everybody here reaches: users, by what the kernel says. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_CONFIG_CALLERS_H
#define LAPSE_CLIENT_ENFORCE_AGENT_CONFIG_CALLERS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/result.h"
#include "client/enforce/agent/limits.h"

struct agent_callers {
    uint32_t uids[LIMIT_LOCAL_UIDS];
    uint32_t n;
    bool system; /* also all system accounts: services run as these, and people don't */
};

bool agent_callers_have(const struct agent_callers *callers, uid_t uid);
/* Whoever connected on TCP. Root and our own user always may: they could do as they like with this process.
 * PERMISSION_DENIED with who it was, and what to do. */
lapse_result agent_callers_check(const struct agent_callers *callers, int fd, struct lapse_error *error) LAPSE_MUST_USE;

#endif
