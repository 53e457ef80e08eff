/* A directory that only this program's user can enter. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_OWN_DIRECTORY_H
#define LAPSE_CLIENT_ENFORCE_COMMON_OWN_DIRECTORY_H

#include <stdbool.h>

/* Makes it with mode 0700, whatever the umask: the agent's is for its sockets, and takes the right to enter. What is
 * there already stays as it is. False: errno says why. */
bool own_directory_make(const char *path);

#endif
