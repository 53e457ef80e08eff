#include "client/enforce/common/cgroup.h"

#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>

const char *cgroup_root(void)
{
    static const char *const places[] = {"/sys/fs/cgroup", "/sys/fs/cgroup/unified"};
    struct statfs about;
    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++)
        if (statfs(places[i], &about) == 0 && about.f_type == CGROUP2_SUPER_MAGIC)
            return places[i];
    return NULL;
}

/* The line is "0::/PATH". One outside of our own namespace begins with "/..". */
static bool take_path(char *line, const char *root, char out[CGROUP_PATH_SIZE])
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
        found = take_path(line, root, out);
    free(line);
    if (file != NULL)
        (void)fclose(file);
    return found;
}
