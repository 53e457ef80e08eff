/* Creates a directory that only this program's user can enter. */
#ifndef LAPSE_CLIENT_POINT_PRIVATE_DIRECTORY_H
#define LAPSE_CLIENT_POINT_PRIVATE_DIRECTORY_H

#include <stdbool.h>

#include "base/result.h"

/* Creates `path` with mode 0700 regardless of the umask, because the agent's umask is meant for sockets and removes the
 * search permission. An existing path is left unchanged. Returns false, with errno set, on failure. */
bool private_directory_create(const char *path);
/* Creates and locks the agent's point.state-directory or a directory below it, and stores the descriptor that holds
 * the lock. Returns UNAVAILABLE on failure. */
lapse_result private_directory_lock(const char *path, int *lock, struct lapse_error *error) LAPSE_MUST_USE;

#endif
