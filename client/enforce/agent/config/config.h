/* The agent's settings: one file, lapse-agent(5).
 *
 * One table in config.c has every setting that isn't a map's: section, key, kind, default, help. The example
 * configuration is printed from it, and a test compares the manual page with it. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_CONFIG_CONFIG_H
#define LAPSE_CLIENT_ENFORCE_AGENT_CONFIG_CONFIG_H

#include "client/enforce/agent/config/callers.h"
#include "client/enforce/agent/connections/closer.h"
#include "client/enforce/agent/map/map.h"
#include "client/enforce/common/config.h"
#include "proto/api/local_http.h"

struct agent_config {
    struct point_config point; /* first: its settings are the agent's, too */
    /* [point] */
    char scope[LIMIT_SCOPE_PATTERNS][LIMIT_RESOURCE + 1];
    uint32_t n_scope;
    enum lapse_termination_mode ends;
    uint32_t use_share;
    /* Where it listens: "127.0.0.1:7480", "[::1]:7480", "unix:/run/lapse/agent.sock"; "": not at all. Loopback only. */
    char http[AGENT_PATH_SIZE], ext_authz[AGENT_PATH_SIZE];
    struct agent_callers http_callers, ext_authz_callers; /* who may ask there, on TCP */
    /* [local] "unix:/PATH" or "": no local socket; where sessions are remembered; who may ask. */
    char local[AGENT_PATH_SIZE], local_state[AGENT_PATH_SIZE];
    struct agent_callers local_callers;
    /* [http] In which header the proxy says what about the original request. */
    char uri_header[64], method_header[64], host_header[64], address_header[64], certificate_header[64];
    char connection_header[64];
    char hosts[LOCAL_HTTP_HOSTS_SIZE]; /* accepted in Host beside loopback's names */
    struct closer_ports ports; /* [connections] Where the agent closes connections when access ends; none: nowhere. */
    struct agent_maps maps;
};

/* Returns true if the HTTP callers are programs that terminate their own connections. */
static inline bool agent_config_has_programs(const struct agent_config *config)
{
    return config->http[0] != '\0' && config->ends == LAPSE_TERMINATION_WHILE_RUNNING;
}

/* Fills in the defaults and reads `file`. FAILED_PRECONDITION with "FILE:LINE: ..."; `config` is untouched then.
 * Release with agent_config_free. */
lapse_result agent_config_load(const char *file, struct agent_config *config, struct lapse_error *error) LAPSE_MUST_USE;
void agent_config_free(struct agent_config *config); /* accepts a zeroed struct */

/* As settings_take_live; maps stay. */
void agent_config_take_live(struct agent_config *config, const struct agent_config *fresh, struct buf *changed,
                            struct buf *held);
/* Appends an example that says all settings with their defaults. */
lapse_result agent_config_example(struct buf *out) LAPSE_MUST_USE;

#endif
