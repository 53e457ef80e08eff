/* Lets root run an enforcement point with the state directory of a service that runs as another user. */
#ifndef LAPSE_CLIENT_POINT_FILE_OWNER_H
#define LAPSE_CLIENT_POINT_FILE_OWNER_H

#include <stdbool.h>

#include "base/result.h"

/* Returns true if this process runs as root, and `state_directory` exists and belongs to another user. A directory
 * that the group root may write to, as in the container images, counts as root's own. */
bool file_owner_differs(const char *state_directory);
/* If file_owner_differs, gives every file and socket that this process creates from now on the directory's owner and
 * group. The process can still read all files, but writes only with that user's permissions. Call it before any thread
 * starts. Returns FAILED_PRECONDITION without CAP_SETUID, CAP_SETGID or CAP_DAC_READ_SEARCH. */
lapse_result file_owner_adopt(const char *state_directory, struct lapse_error *error) LAPSE_MUST_USE;

#endif
