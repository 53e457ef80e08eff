#include "client/enforce/pam/orphans.h"

#include <dirent.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>

#define LOOKS 50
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

/* Whether a child of this thread lives; adds the others to `dead`. */
static bool look_at(const char *thread, uint64_t *dead)
{
    char path[64];
    int pid;
    bool lives = false;
    (void)snprintf(path, sizeof path, "/proc/self/task/%.20s/children", thread);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return true;
    while (!lives && fscanf(file, "%d", &pid) == 1) {
        /* Asks the kernel, and not /proc, which may hide other users' processes. */
        siginfo_t info = {0};
        lives = waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid != pid;
        *dead = *dead * 31 + (uint64_t)pid;
    }
    (void)fclose(file);
    return lives;
}

static bool look(uint64_t *dead)
{
    const struct dirent *entry;
    bool lives = false;
    DIR *threads = opendir("/proc/self/task");
    *dead = 0;
    if (threads == NULL)
        return true;
    while (!lives && (entry = readdir(threads)) != NULL)
        lives = entry->d_name[0] != '.' && look_at(entry->d_name, dead);
    (void)closedir(threads);
    return lives;
}

/* One that forks on and on can be missed, but leaves its dead: two looks that find nobody must find the same. */
bool orphans_live(void)
{
    const struct timespec pause = {.tv_nsec = PAUSE_NS};
    uint64_t dead = 0, dead_before = 0;
    bool quiet = false;
    for (int i = 0; i < LOOKS; i++) {
        bool was_quiet = quiet;
        quiet = !look(&dead);
        if (quiet && was_quiet && dead == dead_before)
            return false;
        dead_before = dead;
        if (!quiet)
            (void)nanosleep(&pause, NULL);
    }
    return true;
}
