/* The prober's settings, which are in one file: lapse-probe(5). [cluster], [log] and [metrics] are the same as the
 * agent's (client/point/config.h). Each [target NAME] section describes a service that requires a grant. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROBE_CONFIG_H
#define LAPSE_CLIENT_INTEGRATIONS_PROBE_CONFIG_H

#include "client/point/config.h"
#include "client/integrations/probe/limits.h"

enum probe_kind { PROBE_HTTP, PROBE_POSTGRESQL, PROBE_EXEC, PROBE_SSH, PROBE_SUDO };
extern const char *const probe_kinds[];

/* The setting bypass.NAME = TARGET. It names another access path that must not work without a grant. */
struct probe_bypass {
    char name[LIMIT_POINT_ID + 1];
    char address[AGENT_PATH_SIZE];
};

struct probe_target {
    char name[LIMIT_POINT_ID + 1];
    uint32_t line; /* The line of the section's first setting in the file. */
    enum probe_kind kind;
    char resource[LIMIT_RESOURCE + 1], action[LIMIT_ACTION + 1];
    char address[AGENT_PATH_SIZE]; /* a URL, a conninfo, or a program's arguments */
    struct probe_bypass bypasses[LIMIT_PROBE_BYPASSES];
    uint32_t n_bypasses;
    char refused[128]; /* A string that identifies a denial by Lapse, or "" for the kind's default. */
    bool bound;        /* The grant is bound to the prober's certificate. */
    uint32_t access_ms, timeout_ms, pause_ms, late_ms, watch_ms;
    /* http */
    char headers[LIMIT_PROBE_HEADERS][AGENT_PATH_SIZE];
    uint32_t n_headers;
    char ca_file[AGENT_PATH_SIZE];
    uint32_t status;
    /* postgresql */
    char query[AGENT_PATH_SIZE];
};

struct probe_config {
    struct point_config cluster;
    uint32_t interval_s;
    struct probe_target targets[LIMIT_PROBE_TARGETS];
    uint32_t n_targets;
};

/* Reads `file`. On failure, returns FAILED_PRECONDITION with "FILE:LINE: ..." and leaves `config` unchanged. Nothing
 * has to be released. */
lapse_result probe_config_load(const char *file, struct probe_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* An example configuration. */
extern const char probe_config_example[];

#endif
