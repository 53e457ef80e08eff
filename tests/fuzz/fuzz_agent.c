/* What reaches the agent from outside: a CheckRequest of Envoy's protocol, and a request's target, which whoever asks
 * chooses. Whatever comes: nothing is read past the input, and what is asked of the guard is a path in one spelling
 * that lies where the map says, never a pattern.
 *
 * The first byte chooses: 0 a CheckRequest, 1 a target, 2 a percent-encoded certificate, 3 an AuthZEN question. */
#include <ctype.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/enforce/agent/http/ext_authz.h"
#include "client/enforce/agent/map/request_attributes.h"
#include "proto/api/authzen.h"
#include "proto/grant/grant.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct agent_maps maps;

static void set(const char *map, const char *key, const char *value)
{
    struct lapse_error error;
    CHECK(lapse_is_ok(settings_set(agent_map_settings, NULL, key, value, agent_maps_get(&maps, map), &error)));
}

/* Every variable, and maps that are reached by what is chosen. */
static void make_maps(void)
{
    set("whole", "match.path", "/whole/*");
    set("whole", "subject", "user:${header:x-forwarded-user}");
    set("whole", "resource", "web/${path}");
    set("whole", "action", "${method}");
    set("parts", "match.method", "POST");
    set("parts", "subject", "${source.principal}");
    set("parts", "resource", "web/whole/${path:2}-${query:id}-${host}");
    set("parts", "action.POST", "write");
    set("rest", "subject", "${client.certificate.spiffe-id}");
    set("rest", "token", "${header:authorization}");
    set("rest", "resource", "web/whole/${client.ip}/${header:x-tenant}");
    set("rest", "action.*", "read");
}

/* No pattern, and below web/whole in every spelling: where all maps lead. */
static void check_question(const struct agent_question *question)
{
    struct slice resource = slice_str(question->resource);
    CHECK(lapse_is_ok(resource_validate(resource, false, NULL)));
    CHECK(strchr(question->resource, '*') == NULL);
    CHECK(strstr(question->resource, "//") == NULL && strstr(question->resource, "/../") == NULL);
    CHECK(strncmp(question->resource, "web/whole", strlen("web/whole")) == 0);
    CHECK(strcasestr(question->resource, "%2f") == NULL && strcasestr(question->resource, "%5c") == NULL);
    CHECK(strcasestr(question->resource, "%2e") == NULL && strstr(question->resource, "%00") == NULL);
    CHECK((*question->subject != '\0' || question->has_token) && *question->action != '\0');
}

static bool ask(const struct agent_request *request)
{
    struct agent_question question;
    char detail[AGENT_DETAIL_SIZE] = "";
    enum agent_refusal refusal = agent_maps_ask(&maps, request, &question, detail);
    if (refusal == AGENT_ASKS)
        check_question(&question);
    else
        CHECK(detail[0] != '\0' && memchr(detail, '\0', sizeof detail) != NULL);
    return refusal == AGENT_ASKS;
}

/* As careless servers do it: what can't be decoded stays as it is. */
static size_t decode_again(char *text, size_t len)
{
    size_t n = 0;
    for (size_t i = 0; i < len; i++) {
        char digits[3] = {0}, *end = digits;
        if (text[i] == '%' && len - i > 2 && isxdigit((unsigned char)text[i + 1]))
            memcpy(digits, text + i + 1, 2);
        long byte = strtol(digits, &end, 16);
        text[n++] = end == digits + 2 ? (char)byte : text[i];
        i += end == digits + 2 ? 2 : 0;
    }
    return n;
}

/* Whether the path is below /whole for a server that decodes it several times, takes backslashes for slashes, cuts
 * parameters and spaces off, and then takes each step. */
static bool stays_below(struct slice target, int times)
{
    const uint8_t *query = memchr(target.data, '?', target.len);
    char *path = mem_calloc(1, target.len + 1);
    size_t len = query == NULL ? target.len : (size_t)(query - target.data);
    memcpy(path, target.data, len);
    while (times-- > 0)
        len = decode_again(path, len);
    path[len] = '\0';
    int depth = 0;
    bool stays = true;
    for (char *save = NULL, *at = strtok_r(path, "/\\", &save); at != NULL; at = strtok_r(NULL, "/\\", &save)) {
        at += strspn(at, " ");
        at[strcspn(at, ";")] = '\0';
        for (size_t end = strlen(at); end > 0 && at[end - 1] == ' '; end--)
            at[end - 1] = '\0';
        stays = stays && (depth > 0 || strcmp(at, "whole") == 0);
        depth += strcmp(at, "..") == 0 ? -1 : *at != '\0' && strcmp(at, ".") != 0;
    }
    free(path);
    return stays && depth > 0;
}

static void ask_target(struct slice target, const char *method)
{
    struct agent_request request = {.target = target,
                                    .method = slice_str(method),
                                    .host = slice_str("web.example.org:8443"),
                                    .address = slice_str("192.0.2.1"),
                                    .principal = slice_str("spiffe://example.org/user/dev1")};
    agent_request_add(&request, slice_str("X-Forwarded-User"), slice_str("dev1"));
    /* Only what is below /whole has a map for GET and this caller. */
    if (ask(&request) && strcmp(method, "GET") == 0)
        for (int times = 1; times <= 3; times++)
            CHECK(stays_below(target, times));
}

static void ask_ext_authz(struct slice message)
{
    struct agent_request request;
    if (ext_authz_decode(message, &request))
        (void)ask(&request);
}

static void read_certificate(struct slice escaped)
{
    struct request_attributes attributes = {.spiffe_id = ""};
    if (agent_certificate_read(escaped, &attributes))
        CHECK(strlen(attributes.certificate_sha256) == 64 && strlen(attributes.spiffe_id) <= LIMIT_PRINCIPAL);
}

/* What is taken is a subject or a token, a resource and an action; what isn't gets a reason that repeats no token. */
static void ask_authzen(struct slice json)
{
    struct authzen_question question;
    struct lapse_error error = {LAPSE_OK, ""};
    if (lapse_is_ok(authzen_parse(json, &question, &error)))
        CHECK((*question.subject != '\0') != (question.has_token && *question.subject == '\0') &&
              *question.resource != '\0' && *question.action != '\0');
    else
        CHECK(error.code == LAPSE_INVALID_ARGUMENT && *error.message != '\0');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (maps.n == 0)
        make_maps();
    if (size == 0)
        return 0;
    uint8_t *copy = mem_alloc(size);
    memcpy(copy, data + 1, size - 1);
    struct slice input = slice_of(copy, size - 1);
    switch (data[0] % 4) {
    case 0:
        ask_ext_authz(input);
        break;
    case 1:
        ask_target(input, "GET");
        ask_target(input, "POST");
        break;
    case 2:
        read_certificate(input);
        break;
    default:
        ask_authzen(input);
    }
    free(copy);
    return 0;
}
