/* The state that agent.c and restart.c share. No other file includes this header. */
#ifndef LAPSE_CLIENT_AGENT_AGENT_INTERNAL_H
#define LAPSE_CLIENT_AGENT_AGENT_INTERNAL_H

#include "client/agent/agent.h"
#include "client/agent/handover/handover.h"
#include "client/agent/handover/successor.h"
#include "client/agent/http/ext_authz.h"
#include "client/agent/http/http.h"
#include "client/agent/limits.h"
#include "client/agent/observe/observation.h"
#include "client/agent/sessions/local.h"
#include "client/point/point.h"

/* The states are drawn in restart.c. */
enum restart_state { RESTART_IDLE, RESTART_CHECKING, RESTART_POSTPONED, RESTART_PAUSING, RESTART_TAKING_OVER };

struct restart {
    enum restart_state state;
    int64_t since_ms; /* The boot time at which the state began. */
    bool is_requested;
    uv_timer_t timer; /* Runs in every state but IDLE. */
    char program[PATH_MAX], key[SUCCESSOR_KEY_SIZE];
    struct successor_check check;
    int metrics_listener; /* Valid from the state PAUSING on. */
    int64_t paused_us;    /* When the predecessor paused its listeners; 0 once the result has been logged. */
    uint32_t n_inherited; /* The number of valid sessions that the predecessor has passed. */
};

struct agent {
    struct enforcement_point point;
    const char *file;
    struct agent_config *config;
    struct agent_decider *decider;
    struct observation *observation;
    struct worker_pool *pool; /* Runs decisions that wait for the cluster. */
    struct agent_http *http;
    struct ext_authz *ext_authz;
    /* Owned here until `connections` takes it over. NULL if connections are not closed. */
    struct privileged_helper *helper;
    /* At most one of `local`, `connections` and `programs` is set. Other threads may read them before they are set. */
    _Atomic(struct agent_local *) local;
    _Atomic(struct connections *) connections;
    _Atomic(struct programs *) programs;
    _Atomic(bool) is_scan_requested;
    /* The directory for programs or connections, below point.state-directory; "" if there is none. */
    char directory[AGENT_PATH_SIZE + sizeof "/connections"];
    /* The locks on point.state-directory and on the directory for connections, or -1. The agent holds them until its
     * process exits. */
    int state_lock, directory_lock;
    /* The network namespace and the ports, which are a part of the location of connections. */
    char ports_detail[sizeof "net:18446744073709551615" + LIMIT_AGENT_PORTS * sizeof ",65535"];
    /* No connection that this agent or a predecessor has admitted is open. It is valid at the start and at the exit. */
    bool are_connections_closed;
    struct handover *inherited; /* The predecessor's table until the start is complete, or NULL. */
    struct restart restart;
    bool stopping;
    bool helper_died; /* The agent can no longer close connections, although it registered as able to. */
};

/* Ends this process's part of the observation. Call it after the last check, and before the guard deregisters. */
void agent_stop_observation(struct agent *agent, bool is_handover);

/* --- restart.c: the main thread ----------------------------------------------------------------------------------- */

/* Blocks or unblocks the signals that the agent handles. `how` is an argument of pthread_sigmask. */
void restart_mask_signals(int how);
/* Sets `inherited` and the locks if a predecessor has passed a table with this agent's key. Otherwise the agent starts
 * as it does after a crash. Call it after the helper has started, and before any thread starts. */
void restart_receive(struct agent *agent);
/* Frees `inherited`, and resumes the inherited listeners once the guard has a lease. Call it before point_serve. */
void restart_open(struct agent *agent);
/* Starts a restart, which either replaces the process or logs why it cannot. */
void restart_request(struct agent *agent);
/* Logs the result of a takeover once the guard has a lease. */
void restart_log_result(struct agent *agent);
/* Cancels a restart that has not reached the state PAUSING. Call it after point_serve. */
void restart_close(struct agent *agent);

#endif
