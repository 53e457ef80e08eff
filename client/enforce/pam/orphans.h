/* Processes that come from this one and have lost their parents. While it adopts them, whatever comes from it is below it,
 * and can be found. */
#ifndef LAPSE_CLIENT_ENFORCE_PAM_ORPHANS_H
#define LAPSE_CLIENT_ENFORCE_PAM_ORPHANS_H

#include <stdbool.h>

bool orphans_are_adopted(void);
/* False with errno. */
bool orphans_adopt(bool on);
/* Whether something that came from this process lives. Its own program may be about to exit (sshd's is, when it closes a
 * session), so this waits for a second. */
bool orphans_live(void);

#endif
