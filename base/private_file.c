#include "base/private_file.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static bool is_group_access_enabled(void)
{
    const char *value = secure_getenv("LAPSE_GROUP_ACCESS");
    return value != NULL && strcmp(value, "yes") == 0;
}

static bool is_own_group(gid_t group)
{
    return group == getegid() || group_member(group) != 0;
}

bool file_is_private(const struct stat *file)
{
    if ((file->st_mode & S_IRWXO) != 0)
        return false;
    return (file->st_mode & S_IRWXG) == 0 || (is_group_access_enabled() && is_own_group(file->st_gid));
}

const char *file_group_hint(const struct stat *file)
{
    if ((file->st_mode & S_IRWXO) != 0 || (file->st_mode & S_IRWXG) == 0)
        return "";
    if (is_own_group(file->st_gid))
        return ". If no other user is in its group, as with fsGroup in Kubernetes, set LAPSE_GROUP_ACCESS=yes";
    return is_group_access_enabled() ? ". LAPSE_GROUP_ACCESS does not apply, because this process is not in its group"
                                     : "";
}
