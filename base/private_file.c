#include "base/private_file.h"

#include <endian.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

/* A longer ACL is rejected. That of a systemd credential has five entries. */
#define ACL_ENTRIES_MAX 16

static bool is_group_access_enabled(void)
{
    const char *value = secure_getenv("LAPSE_GROUP_ACCESS");
    return value != NULL && strcmp(value, "yes") == 0;
}

static bool is_own_group(gid_t group)
{
    return group == getegid() || group_member(group) != 0;
}

/* Returns true if the file has an ACL that gives access only to its owner, to root and to this process's user. The
 * group's bits of such a file's mode are the ACL's mask, and do not apply to the group. */
static bool has_private_acl(const char *path)
{
    struct {
        struct posix_acl_xattr_header header;
        struct posix_acl_xattr_entry entries[ACL_ENTRIES_MAX];
    } acl;
    const ssize_t len = getxattr(path, "system.posix_acl_access", &acl, sizeof acl);
    if (len <= (ssize_t)sizeof acl.header || le32toh(acl.header.a_version) != POSIX_ACL_XATTR_VERSION)
        return false;
    for (size_t i = 0; i < ((size_t)len - sizeof acl.header) / sizeof acl.entries[0]; i++) {
        const uint16_t tag = le16toh(acl.entries[i].e_tag);
        const uid_t user = le32toh(acl.entries[i].e_id);
        const bool is_trusted = tag == ACL_USER_OBJ || (tag == ACL_USER && (user == geteuid() || user == 0));
        if (acl.entries[i].e_perm != 0 && tag != ACL_MASK && !is_trusted)
            return false;
    }
    return true;
}

bool file_is_private(const char *path, const struct stat *file)
{
    if ((file->st_mode & S_IRWXO) != 0)
        return false;
    return (file->st_mode & S_IRWXG) == 0 || (is_group_access_enabled() && is_own_group(file->st_gid)) ||
           has_private_acl(path);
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
