#include "client/integrations/mcp/http_probe.h"

#include <curl/curl.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "net/http_client.h"

#define PROBE_TIMEOUT_MS 3000L
#define CONNECT_INTERVAL_MS 10000
/* Minimum pause before a ping, which limits the pings that a failing AI agent can cause. */
#define PING_PAUSE_MS 2000

/* --- One probe ---------------------------------------------------------------------------------------------------- */

/* Only the status matters. */
static size_t refuse_body(char *bytes, size_t size, size_t n, void *arg)
{
    (void)bytes, (void)size, (void)n, (void)arg;
    return 0;
}

struct http_probe_result http_probe_send(const struct mcp_config *config, enum http_probe_kind kind, const char *secret)
{
    struct http_probe_result result = {.status = 0};
    struct curl_slist *addresses, *headers = curl_slist_append(NULL, "Content-Type: application/json");
    CURL *curl = curl_easy_init();
    CHECK(curl != NULL && headers != NULL &&
          curl_slist_append(headers, "Accept: application/json, text/event-stream") != NULL);
    if (secret != NULL)
        CHECK(curl_slist_append(headers, secret) != NULL);
    (void)curl_easy_setopt(curl, CURLOPT_URL, config->url);
    (void)http_resolve_url(config->url, 0, &addresses);
    (void)curl_easy_setopt(curl, CURLOPT_RESOLVE, addresses);
    (void)curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* A slow lookup must not occupy the thread pool. */
    (void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
    (void)curl_easy_setopt(curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    (void)curl_easy_setopt(curl, CURLOPT_CONNECT_ONLY, (long)(kind == HTTP_PROBE_CONNECT));
    (void)curl_easy_setopt(curl, CURLOPT_USERAGENT, "lapse-probe");
    (void)curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
    (void)curl_easy_setopt(curl, CURLOPT_POSTFIELDS, "{\"jsonrpc\":\"2.0\",\"id\":0,\"method\":\"ping\"}");
    (void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, refuse_body);
    (void)curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, PROBE_TIMEOUT_MS);
    (void)curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    http_set_ca_file(curl, config->ca_file);
    const CURLcode code = curl_easy_perform(curl);
    (void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &result.status);
    if (code != CURLE_OK && result.status == 0)
        result.failure = curl_easy_strerror(code);
    curl_easy_cleanup(curl);
    curl_slist_free_all(headers);
    curl_slist_free_all(addresses);
    return result;
}

/* --- Readiness ---------------------------------------------------------------------------------------------------- */

struct http_readiness {
    uv_work_t work;
    uv_loop_t *loop;
    const struct mcp_config *config;
    /* The worker owns the next three members while `is_running` is set. */
    enum http_probe_kind kind;
    struct buf secret;
    struct http_probe_result result;
    bool is_running, needs_ping;
    int64_t probed_ms;                /* When the last probe finished, or 0. */
    char problem[POINT_PROBLEM_SIZE]; /* "" if the last probe succeeded. */
};

struct http_readiness *http_readiness_new(uv_loop_t *loop, const struct mcp_config *config)
{
    struct http_readiness *readiness = mem_alloc(sizeof *readiness);
    *readiness = (struct http_readiness){
        .loop = loop, .config = config, .problem = "the gateway has not reached the MCP server yet"};
    return readiness;
}

static void probe_server(uv_work_t *work)
{
    struct http_readiness *readiness = CONTAINER_OF(work, struct http_readiness, work);
    const char *secret = readiness->secret.len == 0 ? NULL : (const char *)readiness->secret.data;
    readiness->result = http_probe_send(readiness->config, readiness->kind, secret);
}

/* Other errors than these show a working server, which may reject a ping outside a session. The statuses 502 to 504
 * come from a reverse proxy whose server is down. */
static void on_probed(uv_work_t *work, int ignored)
{
    struct http_readiness *readiness = CONTAINER_OF(work, struct http_readiness, work);
    const long status = readiness->result.status;
    char *problem = readiness->problem;
    (void)ignored;
    buf_wipe(&readiness->secret);
    problem[0] = '\0';
    if (readiness->result.failure != NULL)
        cstr_append(problem, POINT_PROBLEM_SIZE, "cannot reach the MCP server: %s", readiness->result.failure);
    else if (status == 401 || status == 403)
        cstr_append(problem, POINT_PROBLEM_SIZE,
                    "the MCP server rejects the gateway with HTTP %ld; check server.secret-file", status);
    else if (status >= 502 && status <= 504)
        cstr_append(problem, POINT_PROBLEM_SIZE, "the MCP server is unavailable (HTTP %ld)", status);
    readiness->needs_ping |= problem[0] != '\0';
    readiness->probed_ms = clock_boot_ms();
    readiness->is_running = false;
}

void http_readiness_tick(struct http_readiness *readiness, const struct buf *secret)
{
    const int64_t due_ms = readiness->probed_ms + (readiness->needs_ping ? PING_PAUSE_MS : CONNECT_INTERVAL_MS);
    if (readiness->is_running || (readiness->probed_ms != 0 && clock_boot_ms() < due_ms))
        return;
    readiness->kind = readiness->needs_ping ? HTTP_PROBE_PING : HTTP_PROBE_CONNECT;
    buf_init(&readiness->secret, secret->len + 1);
    if (secret->len > 0)
        CHECK(lapse_is_ok(buf_append(&readiness->secret, secret->data, strlen((const char *)secret->data) + 1)));
    readiness->needs_ping = false;
    readiness->is_running = true;
    CHECK(uv_queue_work(readiness->loop, &readiness->work, probe_server, on_probed) == 0);
}

void http_readiness_note_failed_call(struct http_readiness *readiness)
{
    readiness->needs_ping = true;
}

void http_readiness_add_problems(const struct http_readiness *readiness, struct point_problems *problems)
{
    point_problems_add(problems, NULL, readiness->problem[0] == '\0' ? POINT_SERVES : POINT_SERVES_NOTHING,
                       readiness->problem);
}

void http_readiness_free(struct http_readiness *readiness)
{
    free(readiness);
}
