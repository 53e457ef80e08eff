/* The settings of `lapse mcp`: from a file, from flags, or from both. lapse-mcp(5) describes them. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_CONFIG_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_CONFIG_H

#include "client/integrations/mcp/access.h"

enum mcp_relay { MCP_RELAY_AUTO, MCP_RELAY_YES, MCP_RELAY_NO };

/* A large struct of plain data. */
struct mcp_config {
    struct point_config point;
    struct mcp_access_config access;
    /* [server] */
    char name[64 + 1]; /* The server's resources are below mcp/NAME. */
    char url[AGENT_PATH_SIZE];
    char ca_file[AGENT_PATH_SIZE];     /* CA file, or "" for the system's CA certificates. */
    char secret_file[AGENT_PATH_SIZE]; /* "" if the server requires no secret. */
    char secret_header[64 + 1];
    char user[64 + 1]; /* The user of the servers that the gateway starts, or "" for the gateway's user. */
    uid_t uid;         /* The ID of that user, which the gateway looks up at startup. */
    uint32_t idle_ms;
    enum mcp_relay relay;
    bool is_relayed; /* The command is a relay (relay.h), which the gateway determines at startup. */
    /* [agents] */
    char listen[AGENT_PATH_SIZE]; /* "https://ADDRESS:PORT", "http://LOOPBACK:PORT", "unix:/PATH"; or "" */
    char origins[AGENT_PATH_SIZE];
    uint32_t calls_max, sessions_max, servers_max;
};

/* A setting that a command-line flag supplies. */
struct mcp_flag {
    const char *name; /* without the dashes */
    const char *section, *key;
    const char *value; /* NULL: it was not given */
};

/* The sources of the settings. Flags take precedence over the file. All members are borrowed while the gateway runs. */
struct mcp_source {
    const char *file; /* NULL if there is none. */
    const struct mcp_flag *flags;
    size_t n_flags;
    const char *default_user; /* Applies if server.user is not set; may be NULL. */
    char *const *command;     /* The server's NULL-terminated command, or NULL if the server has a URL. */
};

/* Fills `config`, which must be zeroed. Returns FAILED_PRECONDITION for an error in the file, and INVALID_ARGUMENT for
 * a flag that is invalid or, without a file, missing. */
lapse_result mcp_config_load(const struct mcp_source *source, struct mcp_config *config,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the settings of `fresh` that can change without a restart (see settings_take_live). */
void mcp_config_apply_live(struct mcp_config *config, const struct mcp_config *fresh, struct buf *changed,
                           struct buf *held);

/* Writes the header line with the server's secret to `line`, which stays empty if there is no secret. Initializes
 * `line` even on failure, and the caller wipes it. Returns UNAVAILABLE if the file is missing, unreadable or empty, and
 * FAILED_PRECONDITION for other failures. */
lapse_result mcp_config_read_secret(const struct mcp_config *config, struct buf *line,
                                    struct lapse_error *error) LAPSE_MUST_USE;

extern const char mcp_config_example[];

#endif
