/* Finds the cgroup (version 2) of a process. */
#ifndef LAPSE_CLIENT_POINT_CGROUP_H
#define LAPSE_CLIENT_POINT_CGROUP_H

#include <stdbool.h>
#include <sys/types.h>

#define CGROUP_PATH_SIZE 512

/* Returns the mount point of cgroup version 2, or NULL if it is not mounted. */
const char *cgroup_root(void);
/* Writes the directory of the process's cgroup. Returns false if the mount does not show it. */
bool cgroup_find(pid_t pid, char out[CGROUP_PATH_SIZE]);

#endif
