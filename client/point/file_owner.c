/* The file system IDs determine the owner of a new file. Unlike a later chown, they also cover a killed process. */
#include "client/point/file_owner.h"

#include <grp.h>
#include <linux/capability.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool find_other_owner(const char *state_directory, struct stat *directory)
{
    if (geteuid() != 0 || stat(state_directory, directory) != 0)
        return false;
    const bool is_shared_with_root = directory->st_gid == 0 && (directory->st_mode & S_IWGRP) != 0;
    return directory->st_uid != 0 && !is_shared_with_root;
}

bool file_owner_differs(const char *state_directory)
{
    struct stat directory;
    return find_other_owner(state_directory, &directory);
}

/* Changes the file system IDs, at which the kernel clears the capabilities for files. Only the capability to read is
 * restored. Otherwise, a symbolic link in the directory could give its owner a new file anywhere, such as in /etc. */
static bool set_file_system_ids(uid_t uid, gid_t gid)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct capabilities[_LINUX_CAPABILITY_U32S_3];
    if (setgroups(0, NULL) != 0)
        return false;
    /* Both calls return the previous ID even if they fail, so only a second call shows the result. */
    (void)setfsgid(gid);
    (void)setfsuid(uid);
    if ((gid_t)setfsgid(gid) != gid || (uid_t)setfsuid(uid) != uid || syscall(SYS_capget, &header, capabilities) != 0)
        return false;
    capabilities[0].effective |= CAP_TO_MASK(CAP_DAC_READ_SEARCH);
    return syscall(SYS_capset, &header, capabilities) == 0;
}

lapse_result file_owner_adopt(const char *state_directory, struct lapse_error *error)
{
    struct stat directory;
    if (!find_other_owner(state_directory, &directory) || set_file_system_ids(directory.st_uid, directory.st_gid))
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "point.state-directory: cannot create files as user ID %u, which owns %s; run this program as "
                      "that user, or make root the owner",
                      (unsigned)directory.st_uid, state_directory);
}
