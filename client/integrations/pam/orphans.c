#include "client/integrations/pam/orphans.h"

#include <dirent.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>

#define SCANS_MAX 50
#define PAUSE_NS 20000000

bool orphans_are_adopted(void)
{
    int on = 0;
    return prctl(PR_GET_CHILD_SUBREAPER, &on, 0, 0, 0) == 0 && on != 0;
}

bool orphans_adopt(bool on)
{
    return prctl(PR_SET_CHILD_SUBREAPER, on ? 1 : 0, 0, 0, 0) == 0;
}

/* Returns true if this thread has a live child. Hashes the dead ones into `dead`. */
static bool scan_thread(const char *thread, uint64_t *dead)
{
    char path[64];
    int pid;
    bool is_alive = false;
    (void)snprintf(path, sizeof path, "/proc/self/task/%.20s/children", thread);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return true;
    while (!is_alive && fscanf(file, "%d", &pid) == 1) {
        /* Use waitid instead of /proc, which may hide other users' processes. */
        siginfo_t info = {0};
        is_alive = waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid != pid;
        *dead = *dead * 31 + (uint64_t)pid;
    }
    (void)fclose(file);
    return is_alive;
}

static bool scan_children(uint64_t *dead)
{
    const struct dirent *entry;
    bool is_alive = false;
    DIR *threads = opendir("/proc/self/task");
    *dead = 0;
    if (threads == NULL)
        return true;
    while (!is_alive && (entry = readdir(threads)) != NULL)
        is_alive = entry->d_name[0] != '.' && scan_thread(entry->d_name, dead);
    (void)closedir(threads);
    return is_alive;
}

/* A scan can miss a process that keeps forking, but that process leaves zombies. The result is therefore false only
 * after two scans have found no live child and the same zombies. */
bool orphans_live(void)
{
    const struct timespec pause = {.tv_nsec = PAUSE_NS};
    uint64_t dead = 0, dead_before = 0;
    bool quiet = false;
    for (int i = 0; i < SCANS_MAX; i++) {
        bool was_quiet = quiet;
        quiet = !scan_children(&dead);
        if (quiet && was_quiet && dead == dead_before)
            return false;
        dead_before = dead;
        if (!quiet)
            (void)nanosleep(&pause, NULL);
    }
    return true;
}
