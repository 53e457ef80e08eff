#include "client/agent/sessions/session_cgroup.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PATH_SIZE (CGROUP_PATH_SIZE + 32)
#define DEPTH_MAX 16 /* Maximum depth of cgroups below a session's, which nested sessions create. */

/* --- Files -------------------------------------------------------------------------------------------------------- */

static bool join_path(char *out, size_t size, const char *directory, const char *name)
{
    return snprintf(out, size, "%s/%s", directory, name) < (int)size;
}

static FILE *open_file(const char *directory, const char *name, const char *mode)
{
    char path[PATH_SIZE];
    return join_path(path, sizeof path, directory, name) ? fopen(path, mode) : NULL;
}

/* The kernel reports success or failure only when the write is flushed. */
static bool write_number(const char *directory, const char *name, int number)
{
    FILE *file = open_file(directory, name, "we");
    if (file == NULL)
        return false;
    bool written = fprintf(file, "%d\n", number) > 0;
    return fclose(file) == 0 && written;
}

/* --- Paths -------------------------------------------------------------------------------------------------------- */

static bool is_within(const char *path, const char *outer)
{
    size_t len = strlen(outer);
    return strncmp(path, outer, len) == 0 && (path[len] == '\0' || path[len] == '/');
}

static bool is_only_roots(const char *directory)
{
    char path[PATH_SIZE];
    struct stat about;
    return join_path(path, sizeof path, directory, "cgroup.procs") && stat(path, &about) == 0 && about.st_uid == 0 &&
           (about.st_mode & 022) == 0;
}

/* Truncates `path` to the part that only root can modify. Users own some cgroups (user@.service) and can move the
 * processes below them. Returns false if no such part exists. */
static bool truncate_to_root_owned(char path[CGROUP_PATH_SIZE])
{
    const char *root = cgroup_root();
    if (root == NULL || !is_only_roots(root))
        return false;
    for (char *end = path + strlen(root); *end != '\0';) {
        char *next = end + 1 + strcspn(end + 1, "/"), after = *next;
        *next = '\0';
        if (!is_only_roots(path)) {
            *end = '\0';
            return true;
        }
        *next = after;
        end = next;
    }
    return true;
}

/* --- Entering and leaving ----------------------------------------------------------------------------------------- */

bool session_cgroup_enter(struct session_cgroup *cgroup, const char *id, pid_t client)
{
    struct session_cgroup created;
    char below[CGROUP_PATH_SIZE];
    if (!cgroup_find(client, created.before))
        return false;
    memcpy(below, created.before, sizeof below);
    if (!truncate_to_root_owned(below) ||
        snprintf(created.path, sizeof created.path, "%s/lapse-%s", below, id) >= (int)sizeof created.path ||
        mkdir(created.path, 0755) != 0)
        return false;
    /* The agent's umask removes permissions that a directory needs. */
    if (chmod(created.path, 0755) != 0 || !write_number(created.path, "cgroup.procs", client)) {
        (void)rmdir(created.path);
        return false;
    }
    *cgroup = created;
    return true;
}

bool session_cgroup_follow(struct session_cgroup *cgroup, pid_t client)
{
    char now[CGROUP_PATH_SIZE], roots[CGROUP_PATH_SIZE];
    if (!cgroup_find(client, now))
        return false;
    if (is_within(now, cgroup->path))
        return true;
    memcpy(roots, now, sizeof roots);
    /* Cgroup inode numbers only increase. A cgroup that is newer than the session's was therefore created later, for
     * this client. */
    struct stat a, b;
    if (stat(now, &a) != 0 || stat(cgroup->path, &b) != 0 || a.st_ino <= b.st_ino || !truncate_to_root_owned(roots) ||
        strcmp(roots, now) != 0)
        return false;
    session_cgroup_remove(cgroup);
    memcpy(cgroup->path, now, sizeof now);
    cgroup->before[0] = '\0';
    return true;
}

void session_cgroup_leave(const struct session_cgroup *cgroup, pid_t client)
{
    if (cgroup->before[0] != '\0')
        (void)write_number(cgroup->before, "cgroup.procs", client);
}

void session_cgroup_remove(const struct session_cgroup *cgroup)
{
    if (cgroup->before[0] != '\0')
        (void)rmdir(cgroup->path);
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

bool session_cgroup_is_empty(const struct session_cgroup *cgroup)
{
    char line[64];
    bool empty = false;
    FILE *file = open_file(cgroup->path, "cgroup.events", "re");
    if (file == NULL)
        /* A cgroup that no longer exists was empty, because only an empty cgroup can be removed. */
        return access(cgroup->path, F_OK) != 0;
    while (!empty && fgets(line, sizeof line, file) != NULL)
        empty = strcmp(line, "populated 0\n") == 0;
    (void)fclose(file);
    return empty;
}

static void mark_below(const char *directory, struct process_table *table, int depth)
{
    char path[CGROUP_PATH_SIZE];
    const struct dirent *entry;
    int pid;
    FILE *file = open_file(directory, "cgroup.procs", "re");
    while (file != NULL && fscanf(file, "%d", &pid) == 1) {
        struct local_process *process = process_table_include(table, pid);
        if (process != NULL)
            process->counted = true;
    }
    if (file != NULL)
        (void)fclose(file);
    DIR *opened = depth == 0 ? NULL : opendir(directory);
    while (opened != NULL && (entry = readdir(opened)) != NULL)
        if (entry->d_type == DT_DIR && entry->d_name[0] != '.' &&
            join_path(path, sizeof path, directory, entry->d_name))
            mark_below(path, table, depth - 1);
    if (opened != NULL)
        (void)closedir(opened);
}

void session_cgroup_mark(const struct session_cgroup *cgroup, struct process_table *table)
{
    mark_below(cgroup->path, table, DEPTH_MAX);
}

bool session_cgroup_is_logins(const struct session_cgroup *cgroup)
{
    return cgroup->path[0] != '\0' && cgroup->before[0] == '\0';
}

/* The services of ".../user-1000.slice/session-5.scope" are in ".../user-1000.slice/user@1000.service". */
static bool find_services(const struct session_cgroup *cgroup, char out[CGROUP_PATH_SIZE])
{
    unsigned uid;
    const char *end = strrchr(cgroup->path, '/');
    if (!session_cgroup_is_logins(cgroup) || end == NULL)
        return false;
    int len = (int)(end - cgroup->path);
    (void)snprintf(out, CGROUP_PATH_SIZE, "%.*s", len, cgroup->path);
    const char *slice = strrchr(out, '/');
    return slice != NULL && sscanf(slice, "/user-%u.slice", &uid) == 1 &&
           snprintf(out, CGROUP_PATH_SIZE, "%.*s/user@%u.service", len, cgroup->path, uid) < CGROUP_PATH_SIZE;
}

/* init.scope holds the service manager and its helper, but the user can move other processes there. */
static bool is_only_the_managers(const char *directory)
{
    int pid, n = 0;
    const char *name = strrchr(directory, '/');
    FILE *file = strcmp(name, "/init.scope") == 0 ? open_file(directory, "cgroup.procs", "re") : NULL;
    if (file == NULL)
        return false;
    while (fscanf(file, "%d", &pid) == 1)
        n++;
    (void)fclose(file);
    return n <= 2;
}

void session_cgroup_mark_services(const struct session_cgroup *cgroup, struct process_table *table)
{
    char services[CGROUP_PATH_SIZE], path[CGROUP_PATH_SIZE];
    const struct dirent *entry;
    DIR *opened = find_services(cgroup, services) ? opendir(services) : NULL;
    while (opened != NULL && (entry = readdir(opened)) != NULL)
        if (entry->d_type == DT_DIR && entry->d_name[0] != '.' &&
            join_path(path, sizeof path, services, entry->d_name) && !is_only_the_managers(path))
            mark_below(path, table, DEPTH_MAX);
    if (opened != NULL)
        (void)closedir(opened);
}

bool session_cgroup_kill(const struct session_cgroup *cgroup)
{
    char own[CGROUP_PATH_SIZE];
    if (!cgroup_find(getpid(), own) || is_within(own, cgroup->path))
        return false;
    return write_number(cgroup->path, "cgroup.kill", 1);
}
