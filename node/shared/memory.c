#include "node/shared/memory.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/minmax.h"
#include "node/shared/heap.h"

#define KIB 1024u

/* --- Kernel files ------------------------------------------------------------------------------------------------- */

static FILE *open_file(const char *directory, const char *name)
{
    char path[2 * MEMORY_PATH];
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    return fopen(path, "re");
}

/* Returns the number in a file, or the one after `key` at the start of a line. Returns `otherwise` if there is none, as
 * for "max". */
static uint64_t read_number(const char *directory, const char *name, const char *key, uint64_t otherwise)
{
    FILE *file = open_file(directory, name);
    char line[256];
    uint64_t number = otherwise;
    size_t len = strlen(key);
    while (file != NULL && fgets(line, sizeof line, file) != NULL)
        if (strncmp(line, key, len) == 0 && sscanf(line + len, "%" SCNu64, &number) == 1)
            break;
    if (file != NULL)
        (void)fclose(file);
    return number;
}

/* --- cgroups ------------------------------------------------------------------------------------------------------ */

/* Returns whether the comma-separated `list` contains "memory". */
static bool has_memory(const char *list)
{
    const char *at = strstr(list, "memory");
    return at != NULL && (at == list || at[-1] == ',') && (at[6] == '\0' || at[6] == ',' || at[6] == '\n');
}

/* Finds this process's path in the hierarchy. /proc/self/cgroup has lines such as "0::/a/b" or "4:memory:/a/b". */
static bool find_cgroup_path(const struct memory *memory, bool unified, char path[MEMORY_PATH])
{
    FILE *file = open_file(memory->root, "proc/self/cgroup");
    char *line = NULL;
    size_t size = 0;
    bool found = false;
    while (file != NULL && !found && getline(&line, &size, file) > 0) {
        char *controllers = strchr(line, ':'), *own = controllers == NULL ? NULL : strchr(controllers + 1, ':');
        if (own == NULL)
            continue;
        *own++ = '\0';
        own[strcspn(own, "\n")] = '\0';
        found = unified ? strncmp(line, "0:", 2) == 0 : has_memory(controllers + 1);
        (void)snprintf(path, MEMORY_PATH, "%s", own);
    }
    free(line);
    if (file != NULL)
        (void)fclose(file);
    return found;
}

/* A container may see only the part of the hierarchy below `mounted`, which is the root of the mount. */
static void add_cgroup(struct memory *memory, bool unified, const char *mounted, const char *mount_point)
{
    struct memory_cgroup cgroup = {.unified = unified};
    char own[MEMORY_PATH];
    if (memory->n_cgroups == sizeof memory->cgroups / sizeof memory->cgroups[0] ||
        !find_cgroup_path(memory, unified, own))
        return;
    size_t len = strcmp(mounted, "/") == 0 ? 0 : strlen(mounted), root = strlen(memory->root);
    const char *below = strncmp(own, mounted, len) == 0 && own[len] == '/' && own[len + 1] != '\0' ? own + len : "";
    cgroup.top = root + strlen(mount_point);
    if (cgroup.top + strlen(below) >= sizeof cgroup.path)
        return;
    memcpy(cgroup.path, memory->root, root);
    strcpy(cgroup.path + root, mount_point);
    strcpy(cgroup.path + cgroup.top, below);
    memory->cgroups[memory->n_cgroups++] = cgroup;
}

/* mountinfo: ID PARENT DEVICE MOUNTED MOUNT-POINT OPTIONS [TAGS...] - TYPE SOURCE SUPER-OPTIONS */
static void find_cgroups(struct memory *memory)
{
    FILE *file = open_file(memory->root, "proc/self/mountinfo");
    char *line = NULL;
    size_t size = 0;
    while (file != NULL && getline(&line, &size, file) > 0) {
        char mounted[MEMORY_PATH], mount_point[MEMORY_PATH], type[32], options[256];
        const char *rest = strstr(line, " - ");
        if (rest == NULL || sscanf(line, "%*s %*s %*s %511s %511s", mounted, mount_point) != 2 ||
            sscanf(rest, " - %31s %*s %255s", type, options) != 2)
            continue;
        if (strcmp(type, "cgroup2") == 0 || (strcmp(type, "cgroup") == 0 && has_memory(options)))
            add_cgroup(memory, strcmp(type, "cgroup2") == 0, mounted, mount_point);
    }
    free(line);
    if (file != NULL)
        (void)fclose(file);
}

/* --- Limits ------------------------------------------------------------------------------------------------------- */

static void consider_limit(struct memory_use *least, uint64_t max, uint64_t used, const char *bound)
{
    const struct memory_use use = {.max = max, .used = used};
    if (memory_left(&use) >= memory_left(least))
        return;
    least->max = max;
    least->used = used;
    (void)snprintf(least->bound, sizeof least->bound, "%s", bound);
}

static void check_cgroup(const char *path, bool unified, struct memory_use *least)
{
    uint64_t max = unified ? min_u64(read_number(path, "memory.max", "", UINT64_MAX),
                                     read_number(path, "memory.high", "", UINT64_MAX))
                           : read_number(path, "memory.limit_in_bytes", "", UINT64_MAX);
    /* Version 1 represents "no limit" by a huge number. */
    if (max >= INT64_MAX / 2)
        return;
    uint64_t used = read_number(path, unified ? "memory.current" : "memory.usage_in_bytes", "", 0);
    uint64_t cache = read_number(path, "memory.stat", unified ? "inactive_file " : "total_inactive_file ", 0) +
                     read_number(path, "memory.stat", unified ? "active_file " : "total_active_file ", 0);
    consider_limit(least, max, used > cache ? used - cache : 0, path);
}

static void check_cgroup_tree(const struct memory_cgroup *cgroup, struct memory_use *least)
{
    char path[MEMORY_PATH];
    (void)snprintf(path, sizeof path, "%s", cgroup->path);
    for (;;) {
        check_cgroup(path, cgroup->unified, least);
        char *last = strrchr(path + cgroup->top, '/');
        if (last == NULL)
            return;
        *last = '\0';
    }
}

struct pages {
    uint64_t size, resident, shared, data;
};

static struct pages read_pages(const struct memory *memory)
{
    struct pages pages = {0};
    uint64_t page = (uint64_t)sysconf(_SC_PAGESIZE);
    FILE *file = open_file(memory->root, "proc/self/statm");
    if (file == NULL)
        return pages;
    if (fscanf(file, "%" SCNu64 " %" SCNu64 " %" SCNu64 " %*u %*u %" SCNu64, &pages.size, &pages.resident,
               &pages.shared, &pages.data) != 4)
        pages = (struct pages){0};
    (void)fclose(file);
    return (struct pages){pages.size * page, pages.resident * page, pages.shared * page, pages.data * page};
}

/* Address space is rarely returned to the system, so the part that malloc holds unused counts as free. */
static void check_rlimit(int resource, uint64_t used, const char *name, struct memory_use *least)
{
    struct rlimit limit;
    if (getrlimit((__rlimit_resource_t)resource, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY)
        return;
    uint64_t unused = heap_unused();
    consider_limit(least, limit.rlim_cur, used > unused ? used - unused : 0, name);
}

void memory_open(struct memory *memory, const char *root, uint64_t setting)
{
    *memory = (struct memory){.setting = setting};
    (void)snprintf(memory->root, sizeof memory->root, "%s", root);
    find_cgroups(memory);
}

uint64_t memory_of_process(const struct memory *memory)
{
    struct pages pages = read_pages(memory);
    return pages.resident > pages.shared ? pages.resident - pages.shared : 0;
}

void memory_measure(const struct memory *memory, struct memory_use *use)
{
    char proc[MEMORY_PATH + 8];
    struct pages pages = read_pages(memory);
    (void)snprintf(proc, sizeof proc, "%s/proc", memory->root);
    uint64_t total = read_number(proc, "meminfo", "MemTotal:", UINT64_MAX / KIB) * KIB;
    uint64_t available = read_number(proc, "meminfo", "MemAvailable:", total / KIB) * KIB;
    *use = (struct memory_use){.max = total, .used = total - min_u64(available, total), .bound = "the machine"};
    if (memory->setting > 0)
        consider_limit(use, memory->setting, memory_of_process(memory), "limits.memory-bytes");
    check_rlimit(RLIMIT_AS, pages.size, "RLIMIT_AS", use);
    check_rlimit(RLIMIT_DATA, pages.data, "RLIMIT_DATA", use);
    for (uint32_t i = 0; i < memory->n_cgroups; i++)
        check_cgroup_tree(&memory->cgroups[i], use);
}
