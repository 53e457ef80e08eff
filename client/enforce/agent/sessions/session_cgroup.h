/* A cgroup (v2) for each session: who is inside, as the kernel itself counts.
 *
 * What a process starts is where it is, also when it has lost its parents, and nobody without root's rights leaves. So an
 * empty cgroup is proof that a session is over, and one write kills all that is in it, however fast it forks.
 *
 * It lies below the one where the client was, so that the limits of a login hold for what it does with sudo, and
 * systemd ends both with the login. See docs/design/enforcement.md#shell-sessions. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_SESSION_CGROUP_H
#define LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_SESSION_CGROUP_H

#include "client/enforce/agent/sessions/local_processes.h"
#include "client/enforce/common/cgroup.h"

struct session_cgroup {
    char path[CGROUP_PATH_SIZE];   /* a directory; "": the session has none */
    char before[CGROUP_PATH_SIZE]; /* where the client was; "": `path` is a login's, made by systemd-logind */
};

/* Makes one and moves the client there. False where that can't be: no cgroups of version 2, or no right to write. */
bool session_cgroup_enter(struct session_cgroup *cgroup, const char *id, pid_t client);
/* A PAM module behind ours may have moved the client since: pam_systemd makes a cgroup for each login. False when it is
 * now where others may be, too. The client must live. */
bool session_cgroup_follow(struct session_cgroup *cgroup, pid_t client);
/* The client goes back to where it was: no session has begun. */
void session_cgroup_leave(const struct session_cgroup *cgroup, pid_t client);

/* False also when that can't be found out. */
bool session_cgroup_is_empty(const struct session_cgroup *cgroup);
/* Marks those of `table` that are inside. */
void session_cgroup_mark(const struct session_cgroup *cgroup, struct process_table *table);
/* Whether it was made by systemd-logind. */
bool session_cgroup_is_logins(const struct session_cgroup *cgroup);
/* Marks what the user of a login has had started by their own service manager (systemd --user), which is in no login. */
void session_cgroup_mark_services(const struct session_cgroup *cgroup, struct process_table *table);
/* All that is inside, the client, too. False when that can't be, or when this process is among them. */
bool session_cgroup_kill(const struct session_cgroup *cgroup);
/* When it is empty, and was made for the session. */
void session_cgroup_remove(const struct session_cgroup *cgroup);

#endif
