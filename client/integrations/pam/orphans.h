/* Adopts descendants of this process that have lost their parents. While adoption is enabled, all descendants stay
 * below this process and can be found. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PAM_ORPHANS_H
#define LAPSE_CLIENT_INTEGRATIONS_PAM_ORPHANS_H

#include <stdbool.h>

bool orphans_are_adopted(void);
/* Enables or disables adoption. Returns false, with errno set, on failure. */
bool orphans_adopt(bool on);
/* Returns true if a descendant of this process is alive. Waits up to one second, because the session's own program may
 * be about to exit, as it is when sshd closes a session. */
bool orphans_live(void);

#endif
