/* Gives each session a cgroup (version 2), so that the kernel tracks its processes.
 *
 * A child stays in its parent's cgroup even after it is orphaned, and only root can leave. An empty cgroup therefore
 * proves that a session is terminated, and one write kills all its processes, however fast they fork.
 *
 * The cgroup is created below the previous cgroup of the process that opens the session (its client). A login's limits
 * thus also apply to its sudo commands, and systemd terminates both with the login. See
 * client/integrations/pam/README.md#design. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_SESSION_CGROUP_H
#define LAPSE_CLIENT_AGENT_SESSIONS_SESSION_CGROUP_H

#include "client/agent/sessions/local_processes.h"
#include "client/point/cgroup.h"

struct session_cgroup {
    char path[CGROUP_PATH_SIZE];   /* The cgroup's directory, or "" if the session has none. */
    char before[CGROUP_PATH_SIZE]; /* The client's previous cgroup, or "" if systemd-logind created `path`. */
};

/* Creates a cgroup and moves the client into it. Returns false if cgroup version 2 is unavailable or not writable. */
bool session_cgroup_enter(struct session_cgroup *cgroup, const char *id, pid_t client);
/* Follows the client if a later PAM module has moved it, as pam_systemd does for each login. Returns false if the
 * client is now in a cgroup that other processes may share. The client must be alive. */
bool session_cgroup_follow(struct session_cgroup *cgroup, pid_t client);
/* Moves the client back to its previous cgroup, after the session has failed to begin. */
void session_cgroup_leave(const struct session_cgroup *cgroup, pid_t client);

/* Returns true if the cgroup is known to be empty. */
bool session_cgroup_is_empty(const struct session_cgroup *cgroup);
/* Marks the processes that are in the cgroup, and adds them to `table` if they are newer than it. */
void session_cgroup_mark(const struct session_cgroup *cgroup, struct process_table *table);
/* Returns true if systemd-logind created the cgroup. */
bool session_cgroup_is_logins(const struct session_cgroup *cgroup);
/* Marks the processes that the login user's service manager (systemd --user) has started. They belong to no login. */
void session_cgroup_mark_services(const struct session_cgroup *cgroup, struct process_table *table);
/* Kills all processes in the cgroup, including the client. Returns false on failure, or if this process is among
 * them. */
bool session_cgroup_kill(const struct session_cgroup *cgroup);
/* Removes the cgroup if it is empty and was created for the session. */
void session_cgroup_remove(const struct session_cgroup *cgroup);

#endif
