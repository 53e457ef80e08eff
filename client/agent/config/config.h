/* The agent's settings, which are in one file: lapse-agent(5).
 *
 * A table in config.c lists every setting except those of maps, with its section, key, type, default and help. The
 * example configuration is generated from it, and a test compares the manual page with it. */
#ifndef LAPSE_CLIENT_AGENT_CONFIG_CONFIG_H
#define LAPSE_CLIENT_AGENT_CONFIG_CONFIG_H

#include "client/agent/config/callers.h"
#include "client/agent/config/proxy.h"
#include "client/agent/connections/connections.h"
#include "client/point/config.h"
#include "proto/api/local_http.h"

/* The values of point.mode. */
enum agent_mode { AGENT_ENFORCES, AGENT_OBSERVES };

struct agent_config {
    struct point_config point; /* Must be first, so that the offsets in point_settings apply. */
    /* [point] */
    char scope[LIMIT_SCOPE_PATTERNS][LIMIT_RESOURCE + 1];
    uint32_t n_scope;
    enum agent_mode mode;
    enum lapse_termination_mode ends;
    bool has_termination; /* The file sets point.termination. */
    uint32_t use_share;
    /* Listen addresses: "127.0.0.1:7480", "[::1]:7480" or "unix:/run/lapse/agent.sock"; "" disables a listener. TCP is
     * limited to loopback. */
    char http[AGENT_PATH_SIZE], ext_authz[AGENT_PATH_SIZE];
    struct agent_callers http_callers, ext_authz_callers; /* Users that may connect over TCP. */
    /* [local] The socket ("unix:/PATH", or "" for none), the directory for session records, and the allowed users. */
    char local[AGENT_PATH_SIZE], local_state[AGENT_PATH_SIZE];
    struct agent_callers local_callers;
    /* [http] */
    struct agent_proxy proxy;
    char hosts[LOCAL_HTTP_HOSTS_SIZE];     /* Names accepted in the Host header in addition to loopback names. */
    char console_url[AGENT_PATH_SIZE];     /* The console to which denial pages link, or "". */
    uint32_t record_after_ms;              /* How long a session may last without being recorded; 0 records all. */
    struct connections_config connections; /* [connections] */
    struct agent_maps maps;
};

/* Returns true if the HTTP callers are programs that terminate their own connections. */
static inline bool agent_config_has_programs(const struct agent_config *config)
{
    return config->http[0] != '\0' && config->ends == LAPSE_TERMINATION_WHILE_RUNNING;
}

/* Applies the defaults and reads `file`. On failure, returns FAILED_PRECONDITION with "FILE:LINE: ..." and leaves
 * `config` unchanged. Release it with agent_config_free. */
lapse_result agent_config_load(const char *file, struct agent_config *config, struct lapse_error *error) LAPSE_MUST_USE;
void agent_config_free(struct agent_config *config); /* accepts a zeroed struct */

/* Checks that the reloaded maps in `fresh` are safe with the proxy settings of the running `config`, because a reload
 * does not change those settings. Fails like agent_config_load. */
lapse_result agent_config_check_reload(const char *file, const struct agent_config *config,
                                       const struct agent_config *fresh, struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the settings of `fresh` that can change without a restart (see settings_take_live). Leaves the maps
 * unchanged. */
void agent_config_apply_live(struct agent_config *config, const struct agent_config *fresh, struct buf *changed,
                             struct buf *held);
/* Appends an example file that lists all settings with their defaults. */
lapse_result agent_config_example(struct buf *out) LAPSE_MUST_USE;

#endif
