#include "client/point/cgroup.h"

#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>

const char *cgroup_root(void)
{
    static const char *const mount_points[] = {"/sys/fs/cgroup", "/sys/fs/cgroup/unified"};
    struct statfs about;
    for (size_t i = 0; i < sizeof mount_points / sizeof mount_points[0]; i++)
        if (statfs(mount_points[i], &about) == 0 && about.f_type == CGROUP2_SUPER_MAGIC)
            return mount_points[i];
    return NULL;
}

/* Parses a line of the form "0::/PATH". A path outside this process's cgroup namespace starts with "/..". */
static bool parse_path(char *line, const char *root, char out[CGROUP_PATH_SIZE])
{
    line[strcspn(line, "\n")] = '\0';
    if (strncmp(line, "0::/", 4) != 0 || strncmp(line, "0::/..", 6) == 0)
        return false;
    const char *path = strcmp(line, "0::/") == 0 ? "" : line + 3;
    return snprintf(out, CGROUP_PATH_SIZE, "%s%s", root, path) < CGROUP_PATH_SIZE;
}

bool cgroup_find(pid_t pid, char out[CGROUP_PATH_SIZE])
{
    char file_name[32], *line = NULL;
    size_t size = 0;
    bool found = false;
    const char *root = cgroup_root();
    (void)snprintf(file_name, sizeof file_name, "/proc/%d/cgroup", (int)pid);
    FILE *file = root == NULL ? NULL : fopen(file_name, "re");
    while (file != NULL && !found && getline(&line, &size, file) > 0)
        found = parse_path(line, root, out);
    free(line);
    if (file != NULL)
        (void)fclose(file);
    return found;
}
