#include "client/integrations/mcp/advisory.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/mcp/http_probe.h"

#define PROBE_INTERVAL_MS (10 * 60 * 1000)
#define PROBE_RETRY_MS 2000

struct advisory_probe {
    uv_work_t work;
    uv_loop_t *loop;
    const struct mcp_config *config;
    long status; /* HTTP status, or 0 if there was no response. */
    int64_t due_ms;
    const char **found;
};

const char *advisory_of_user(const struct mcp_config *config, uid_t user)
{
    if (user == 0)
        return "the AI agent runs as root on the MCP server's machine";
    if (user == config->uid)
        return "the AI agent and the MCP server run as the same user";
    return user == geteuid() ? "the AI agent and the gateway run as the same user" : NULL;
}

const char *advisory_of_settings(const struct mcp_config *config)
{
    return config->secret_file[0] == '\0'
               ? "server.secret-file is not set, so any client that can reach the MCP server needs no grant"
               : NULL;
}

static void probe_server(uv_work_t *work)
{
    struct advisory_probe *probe = CONTAINER_OF(work, struct advisory_probe, work);
    probe->status = http_probe_send(probe->config, HTTP_PROBE_PING, NULL).status;
}

static void on_probed(uv_work_t *work, int ignored)
{
    struct advisory_probe *probe = CONTAINER_OF(work, struct advisory_probe, work);
    const bool has_response = probe->status != 0 && probe->status < 500;
    (void)ignored;
    probe->due_ms = clock_boot_ms() + (has_response ? PROBE_INTERVAL_MS : PROBE_RETRY_MS);
    if (!has_response)
        return;
    *probe->found = probe->status == 401 || probe->status == 403
                        ? NULL
                        : "the MCP server accepts requests without the gateway's secret";
    if (*probe->found != NULL)
        log_warn("AI agents can bypass this gateway", LOG_STR("reason", *probe->found));
    else
        log_info("verified that the MCP server rejects requests without the gateway's secret");
}

struct advisory_probe *advisory_probe_new(uv_loop_t *loop, const struct mcp_config *config, const char **found)
{
    struct advisory_probe *probe = mem_alloc(sizeof *probe);
    *probe = (struct advisory_probe){.loop = loop, .config = config, .found = found};
    *found = "the gateway has not yet verified that the MCP server requires its secret";
    advisory_probe_tick(probe);
    return probe;
}

void advisory_probe_tick(struct advisory_probe *probe)
{
    const char *plain = advisory_of_settings(probe->config);
    if (plain != NULL) {
        *probe->found = plain;
    } else if (clock_boot_ms() >= probe->due_ms) {
        probe->due_ms = INT64_MAX;
        CHECK(uv_queue_work(probe->loop, &probe->work, probe_server, on_probed) == 0);
    }
}

void advisory_probe_free(struct advisory_probe *probe)
{
    free(probe);
}
