#include "client/integrations/mcp/advisory.h"

#include <curl/curl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "net/http_client.h"

#define PROBE_TIMEOUT_MS 3000L
#define PROBE_INTERVAL_MS (10 * 60 * 1000)
#define PROBE_RETRY_MS 2000

struct advisory_probe {
    uv_work_t work;
    uv_loop_t *loop;
    const struct mcp_config *config; /* The worker reads only members that no reload changes. */
    long status;                     /* HTTP status, or 0 if there was no response. */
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

/* Only the status matters. */
static size_t refuse_body(char *bytes, size_t size, size_t n, void *arg)
{
    (void)bytes, (void)size, (void)n, (void)arg;
    return 0;
}

static void probe_server(uv_work_t *work)
{
    struct advisory_probe *probe = CONTAINER_OF(work, struct advisory_probe, work);
    struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
    CURL *curl = curl_easy_init();
    CHECK(curl != NULL && headers != NULL &&
          curl_slist_append(headers, "Accept: application/json, text/event-stream") != NULL);
    (void)curl_easy_setopt(curl, CURLOPT_URL, probe->config->url);
    struct curl_slist *addresses;
    (void)http_resolve_url(probe->config->url, 0, &addresses);
    (void)curl_easy_setopt(curl, CURLOPT_RESOLVE, addresses);
    (void)curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* A slow lookup must not occupy the thread pool. */
    (void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
    (void)curl_easy_setopt(curl, CURLOPT_USERAGENT, "lapse-probe");
    (void)curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
    (void)curl_easy_setopt(curl, CURLOPT_POSTFIELDS, "{\"jsonrpc\":\"2.0\",\"id\":0,\"method\":\"ping\"}");
    (void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, refuse_body);
    (void)curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, PROBE_TIMEOUT_MS);
    (void)curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    http_set_ca_file(curl, probe->config->ca_file);
    (void)curl_easy_perform(curl);
    probe->status = 0;
    (void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &probe->status);
    curl_easy_cleanup(curl);
    curl_slist_free_all(headers);
    curl_slist_free_all(addresses);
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
