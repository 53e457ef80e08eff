/* The rule for files and directories that other users must not access, such as keys and a node's data. */
#ifndef LAPSE_BASE_PRIVATE_FILE_H
#define LAPSE_BASE_PRIVATE_FILE_H

#include <stdbool.h>
#include <sys/stat.h>

/* Returns whether the file or directory `path`, whose status is `file`, may hold secrets. The owner is not checked.
 * - Any permission for others is rejected.
 * - Permissions for the group are accepted only if the environment has LAPSE_GROUP_ACCESS=yes, and the file's group is
 *   the effective group or a supplementary group of this process. The fsGroup of a Kubernetes pod creates such files.
 * - An ACL is accepted if it names only this process's user and root, as for LoadCredential= from systemd 254.
 *
 * A set-user-ID program ignores the variable. Any thread may call this function. */
bool file_is_private(const char *path, const struct stat *file);

/* Returns a static string for the end of an error message about a file that file_is_private has rejected. The string
 * explains LAPSE_GROUP_ACCESS if that variable is relevant to the file, and is otherwise empty. */
const char *file_group_hint(const struct stat *file);

#endif
