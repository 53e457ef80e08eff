/* The settings of `lapse mcp`: from a file, from flags, or from both. lapse-mcp(5) describes them. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_CONFIG_H
#define LAPSE_CLIENT_ENFORCE_MCP_CONFIG_H

#include "client/enforce/mcp/access.h"

/* Plain data, and large. */
struct mcp_config {
    struct point_config point;
    struct mcp_access_config access;
    /* [server] */
    char name[64 + 1]; /* its resources are below mcp/NAME */
    char url[AGENT_PATH_SIZE];
    char authorities[AGENT_PATH_SIZE]; /* "": the system's */
    char secret_file[AGENT_PATH_SIZE]; /* "": the server wants no secret */
    char secret_header[64 + 1];
    /* [agents] */
    char listen[AGENT_PATH_SIZE]; /* "https://ADDRESS:PORT", "http://LOOPBACK:PORT", "unix:/PATH"; or "" */
    char origins[AGENT_PATH_SIZE];
    uint32_t calls_max, sessions_max;
};

/* A setting that a flag gives. */
struct mcp_flag {
    const char *name; /* without the dashes */
    const char *section, *key;
    const char *value; /* NULL: it was not given */
};

/* Where the settings come from; flags go before the file. All of it is borrowed while the gateway runs. */
struct mcp_source {
    const char *file; /* NULL: there is none */
    const struct mcp_flag *flags;
    size_t n_flags;
    char *const *command; /* the server's, ended by NULL; NULL: the server has a URL */
};

/* Fills `config`, which begins zeroed. FAILED_PRECONDITION for what is wrong in the file, INVALID_ARGUMENT for what is
 * wrong with a flag or missing without a file. */
lapse_result mcp_config_load(const struct mcp_source *source, struct mcp_config *config,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* As settings_take_live. */
void mcp_config_take_live(struct mcp_config *config, const struct mcp_config *fresh, struct buf *changed,
                          struct buf *held);

/* The header line with the server's secret, which the caller wipes; empty if there is none. Initialises `line`, also
 * when it fails. FAILED_PRECONDITION. */
lapse_result mcp_config_read_secret(const struct mcp_config *config, struct buf *line,
                                    struct lapse_error *error) LAPSE_MUST_USE;

extern const char mcp_config_example[];

#endif
