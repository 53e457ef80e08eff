#include "client/agent/config/callers.h"

#include <unistd.h>

/* The first user ID of human accounts: UID_MIN in login.defs(5) on Debian, Ubuntu and Red Hat. */
#define FIRST_PERSON 1000

bool agent_callers_contain(const struct agent_callers *callers, uid_t uid)
{
    for (uint32_t i = 0; i < callers->n; i++)
        if (callers->uids[i] == uid)
            return true;
    return callers->system && uid < FIRST_PERSON;
}

lapse_result agent_callers_check(const struct agent_callers *callers, const uid_t *uid, struct lapse_error *error)
{
    if (uid == NULL)
        return lapse_fail(
            error, LAPSE_PERMISSION_DENIED,
            "cannot identify the calling user on this TCP port; configure the proxy to use a Unix socket");
    if (*uid == 0 || agent_callers_contain(callers, *uid) || *uid == geteuid())
        return lapse_ok();
    return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                      "permission denied for uid %u; if that is your proxy or program, add %u to the `uids` setting, "
                      "or use a Unix socket",
                      (unsigned)*uid, (unsigned)*uid);
}
