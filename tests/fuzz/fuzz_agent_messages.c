/* Fuzzes the agent's messages: a proxy's headers, the JSON of /v1/check and of the local socket, and the responses that
 * quote them. The denial page must contain no markup from the input, a header value no line break, and each response on
 * the local socket must be a JSON object. fuzz_agent.c covers the mapping of request targets.
 *
 * The first byte modulo 4 selects the input, and its quotient selects the reason of the denial:
 *   0  headers, as lines of the form NAME:VALUE
 *   1  the body of POST /v1/check
 *   2  a datagram on the local socket
 *   3  the parameters of GET /denial, separated by "&" */
#include <stdlib.h>

#include "base/check.h"
#include "client/agent/http/denial_page.h"
#include "client/agent/http/http_response.h"
#include "client/agent/sessions/local_message.h"
#include "proto/grant/reasons.h"

#define CONSOLE_URL "https://console.example.org"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct agent_maps maps;

static void set_map_key(const char *map, const char *key, const char *value)
{
    struct lapse_error error;
    CHECK(lapse_is_ok(settings_set(agent_map_settings, NULL, key, value, agent_maps_get(&maps, map), &error)));
}

static void create_maps(void)
{
    set_map_key("site", "match.host", "*.example.org");
    set_map_key("site", "subject", "user:${header:X-Forwarded-User}");
    set_map_key("site", "resource", "web/${host}/${path}");
    set_map_key("site", "action", "${method}");
    set_map_key("rest", "token", "${header:Authorization}");
    set_map_key("rest", "subject", "${client.certificate.spiffe-id}");
    set_map_key("rest", "resource", "web/${query:id}/${header:X-Tenant}");
    set_map_key("rest", "action", "${query:do}");
}

/* Checks that the variable part of the page has only the page's own tags. */
static void check_page(const struct denial *denial)
{
    static const char *const tags[] = {"<br>",
                                       "<dt>",
                                       "</dt>",
                                       "<dd>",
                                       "</dd>",
                                       "</dl>",
                                       "<p>",
                                       "</p>",
                                       "</a>",
                                       "</main>",
                                       "</body>",
                                       "</html>",
                                       ("<a href=\"" CONSOLE_URL "/#")};
    char *page = denial_page_render(denial, CONSOLE_URL);
    for (const char *at = strstr(page, "<dl>") + 1; (at = strchr(at, '<')) != NULL; at++) {
        size_t i = 0;
        while (i < ARRAY_LEN(tags) && strncmp(at, tags[i], strlen(tags[i])) != 0)
            i++;
        CHECK(i < ARRAY_LEN(tags));
    }
    free(page);
}

/* Checks and frees a response for the local socket. */
static void check_local_response(char *response)
{
    json_t *json = json_loads(response, 0, NULL);
    CHECK(json_is_object(json));
    json_decref(json);
    free(response);
}

/* Checks each form in which the agent can deny the request. */
static void check_denial(const struct agent_check_request *check, const char detail[AGENT_DETAIL_SIZE], size_t variant)
{
    static const char *const reasons[] = {"NO_GRANT",      "LOCKED",       "BAD_VALUE",   "OTHER_ACTION",
                                          "PAST_DEADLINE", "OUT_OF_SCOPE", "BAD_REQUEST", "USED_UP"};
    struct agent_response response = {.reason = reasons[variant % ARRAY_LEN(reasons)]};
    const struct denial denial = {response.reason, check->subject, check->resource, check->action, ""};
    char url[DENIAL_PAGE_URL_SIZE];
    CHECK(slice_to_cstr(slice_str(detail), response.detail, sizeof response.detail));
    CHECK(slice_to_cstr(slice_str(check->subject), response.decision.subject, sizeof response.decision.subject));
    (void)reason_explain(response.reason, &(struct reason_case){check->resource, check->action, ""}, response.message);
    check_local_response(local_response_decision(&response));
    check_page(&denial);
    CHECK(!denial_page_url(&denial, url) || strpbrk(url, "\r\n #\"<") == NULL);
}

static void try_headers(char *lines, size_t variant)
{
    struct agent_proxy proxy = {.kind = AGENT_PROXY_HAPROXY};
    struct agent_request request = {.n_headers = 0};
    struct agent_check_request check;
    char detail[AGENT_DETAIL_SIZE] = "", message[REASON_MESSAGE_SIZE];
    agent_proxy_apply_profile(&proxy);
    for (char *line, *colon; (line = strsep(&lines, "\r\n")) != NULL;)
        if ((colon = strchr(line, ':')) != NULL)
            agent_request_add(&request, slice_of(line, (size_t)(colon - line)), slice_str(colon + 1));
    agent_proxy_read_request(&proxy, &request);
    (void)agent_maps_apply(&maps, &request, &check, detail);
    (void)reason_explain("NO_GRANT", &(struct reason_case){check.resource, check.action, ""}, message);
    CHECK(strpbrk(message, "\r\n") == NULL);
    check_denial(&check, detail, variant);
}

static void try_json(struct slice json, bool is_local, size_t variant)
{
    struct local_request request = {.op = LOCAL_CHECK};
    struct lapse_error error;
    char detail[AGENT_DETAIL_SIZE] = "";
    if (!lapse_is_ok(is_local ? local_request_parse(json, &request, &error)
                              : http_check_parse(json, &request.check, &error))) {
        CHECK(error.code == LAPSE_INVALID_ARGUMENT && error.message[0] != '\0');
        check_local_response(local_response_error(&error));
        return;
    }
    (void)agent_check_request_validate(&request.check, detail);
    check_denial(&request.check, detail, variant);
}

static void try_page_parameters(char *parameters)
{
    const char *values[5];
    for (size_t i = 0; i < ARRAY_LEN(values); i++)
        values[i] = parameters == NULL ? "" : strsep(&parameters, "&");
    check_page(&(struct denial){values[0], values[1], values[2], values[3], values[4]});
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (maps.n == 0)
        create_maps();
    if (size == 0)
        return 0;
    const size_t kind = data[0] % 4, variant = data[0] / 4;
    char *string = mem_calloc(1, size);
    memcpy(string, data + 1, size - 1);
    if (kind == 0)
        try_headers(string, variant);
    else if (kind == 3)
        try_page_parameters(string);
    else
        try_json(slice_of(data + 1, size - 1), kind == 2, variant);
    free(string);
    return 0;
}
