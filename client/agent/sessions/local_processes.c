#include "client/agent/sessions/local_processes.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/bytes.h"

/* --- One process -------------------------------------------------------------------------------------------------- */

static bool read_stat(pid_t pid, char *text, size_t size)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd < 0 ? -1 : read(fd, text, size - 1);
    if (fd >= 0)
        (void)close(fd);
    if (n <= 0)
        return false;
    text[n] = '\0';
    return true;
}

/* Parses "PID (NAME) STATE PPID ...". A name may contain spaces and parentheses, so the fields start after the last
 * parenthesis. */
static bool parse_stat(pid_t pid, const char *text, struct local_process *out)
{
    const char *open = strchr(text, '('), *close = strrchr(text, ')');
    char state;
    int parent, group, terminal;
    long threads;
    unsigned long long start;
    if (open == NULL || close == NULL || close < open ||
        sscanf(close + 1, " %c %d %d %*d %d %*d %*u %*u %*u %*u %*u %*u %*u %*d %*d %*d %*d %ld %*d %llu", &state,
               &parent, &group, &terminal, &threads, &start) != 6)
        return false;
    *out = (struct local_process){
        .pid = pid, .parent = parent, .group = group, .start = start, .terminal = (uint32_t)terminal};
    /* A main thread that exits before the other threads also shows as a zombie, although its process is alive. */
    out->zombie = (state == 'Z' || state == 'X') && threads <= 1;
    out->stopped = state == 'T' || state == 't';
    size_t len = (size_t)(close - open - 1);
    memcpy(out->name, open + 1, len < sizeof out->name - 1 ? len : sizeof out->name - 1);
    return true;
}

bool process_read(pid_t pid, struct local_process *out)
{
    char text[1024];
    return read_stat(pid, text, sizeof text) && parse_stat(pid, text, out);
}

/* --- All processes ------------------------------------------------------------------------------------------------ */

static int compare_pids(const void *a, const void *b)
{
    const struct local_process *x = a, *y = b;
    return (x->pid > y->pid) - (x->pid < y->pid);
}

bool process_table_read(struct process_table *table)
{
    struct local_process process;
    const struct dirent *entry;
    DIR *proc = opendir("/proc");
    table->n = 0;
    if (proc == NULL)
        return false;
    while ((entry = readdir(proc)) != NULL)
        if (entry->d_name[0] >= '1' && entry->d_name[0] <= '9' && process_read((pid_t)atoi(entry->d_name), &process)) {
            ARRAY_GROW(table->rows, table->n, table->capacity);
            table->rows[table->n++] = process;
        }
    (void)closedir(proc);
    if (table->n > 0)
        qsort(table->rows, table->n, sizeof table->rows[0], compare_pids);
    return true;
}

static bool may_see_all(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[_LINUX_CAPABILITY_U32S_3];
    return syscall(SYS_capget, &header, data) == 0 && (data[0].effective & (1U << CAP_SYS_PTRACE)) != 0;
}

/* Returns true if a mount such as "... /proc rw,... - proc proc rw,hidepid=invisible,gid=4" hides processes from this
 * one. Members of the group `gid` (default 0) see all processes, unless the mode is "ptraceable". */
static bool mount_hides_processes(const char *mount)
{
    const char *hidden = strstr(mount, "hidepid="), *group = strstr(mount, ",gid=");
    gid_t gid = group == NULL ? 0 : (gid_t)strtoul(group + 5, NULL, 10);
    if (hidden == NULL || strncmp(hidden + 8, "off", 3) == 0 || hidden[8] == '0')
        return false;
    return strncmp(hidden + 8, "ptraceable", 10) == 0 || hidden[8] == '4' || !(getegid() == gid || group_member(gid));
}

bool process_table_is_partial(void)
{
    char *line = NULL;
    size_t size = 0;
    bool hidden = false;
    FILE *mounts = fopen("/proc/self/mountinfo", "re");
    if (mounts == NULL)
        return true;
    while (getline(&line, &size, mounts) > 0)
        /* If /proc is mounted several times, the last mount hides the earlier mounts. */
        if (strstr(line, " /proc ") != NULL)
            hidden = mount_hides_processes(line);
    free(line);
    (void)fclose(mounts);
    return hidden && !may_see_all();
}

void process_table_free(struct process_table *table)
{
    free(table->rows);
    *table = (struct process_table){0};
}

struct local_process *process_table_find(const struct process_table *table, pid_t pid)
{
    const struct local_process key = {.pid = pid};
    return table->n == 0 ? NULL : bsearch(&key, table->rows, table->n, sizeof table->rows[0], compare_pids);
}

struct local_process *process_table_include(struct process_table *table, pid_t pid)
{
    struct local_process process, *found = process_table_find(table, pid);
    if (found != NULL || !process_read(pid, &process))
        return found;
    ARRAY_GROW(table->rows, table->n, table->capacity);
    size_t at = table->n++;
    for (; at > 0 && table->rows[at - 1].pid > pid; at--)
        table->rows[at] = table->rows[at - 1];
    table->rows[at] = process;
    return &table->rows[at];
}

void process_table_unmark(struct process_table *table)
{
    for (size_t i = 0; i < table->n; i++)
        table->rows[i].counted = table->rows[i].carries = false;
}

static bool has_marked_parent(const struct process_table *table, const struct local_process *process)
{
    const struct local_process *parent = process_table_find(table, process->parent);
    return parent != NULL && parent->counted && process->start >= parent->start;
}

void process_table_mark(struct process_table *table)
{
    bool changed = true;
    while (changed) {
        changed = false;
        for (size_t i = 0; i < table->n; i++) {
            struct local_process *process = &table->rows[i];
            if (!process->counted && has_marked_parent(table, process))
                process->counted = changed = true;
        }
    }
    for (size_t i = 0; i < table->n; i++) {
        const struct local_process *process = &table->rows[i];
        struct local_process *parent =
            process->counted && process->terminal != 0 ? process_table_find(table, process->parent) : NULL;
        if (parent != NULL && parent->counted && parent->terminal == 0)
            parent->carries = true;
    }
}

/* --- Handles ------------------------------------------------------------------------------------------------------ */

bool process_open(const struct local_process *process, struct process_handle *handle)
{
    struct local_process now;
    int fd = (int)syscall(SYS_pidfd_open, process->pid, 0);
    if (fd < 0)
        return false;
    if (!process_read(process->pid, &now) || now.start != process->start) {
        (void)close(fd);
        return false;
    }
    *handle = (struct process_handle){.pid = process->pid, .start = process->start, .fd = fd};
    memcpy(handle->name, now.name, sizeof handle->name);
    return true;
}

void process_close(struct process_handle *handle)
{
    if (handle->fd >= 0)
        (void)close(handle->fd);
    handle->fd = -1;
}

bool process_is_alive(const struct process_handle *handle)
{
    struct pollfd poller = {.fd = handle->fd, .events = POLLIN};
    return handle->fd >= 0 && poll(&poller, 1, 0) == 0;
}

bool process_signal(const struct process_handle *handle, int signal)
{
    return syscall(SYS_pidfd_send_signal, handle->fd, signal, NULL, 0) == 0 || errno == ESRCH;
}
