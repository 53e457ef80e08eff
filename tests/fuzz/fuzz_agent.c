/* Fuzzes the agent's untrusted inputs, such as Envoy's CheckRequest and the target of an HTTP request. Nothing may be
 * read past the input. The resource that is passed to the guard must be a canonical path within the map's subtree, and
 * never a pattern.
 *
 * The first byte selects the input: 0 a CheckRequest, 1 a target, 2 a percent-encoded certificate, 3 an AuthZEN
 * request. */
#include <ctype.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/agent/http/ext_authz.h"
#include "client/agent/map/request_attributes.h"
#include "proto/api/authzen.h"
#include "proto/grant/grant.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct agent_maps maps;

static void set_map_key(const char *map, const char *key, const char *value)
{
    struct lapse_error error;
    CHECK(lapse_is_ok(settings_set(agent_map_settings, NULL, key, value, agent_maps_get(&maps, map), &error)));
}

/* Creates maps that use every variable, and that are selected by the fuzzed input. */
static void make_maps(void)
{
    set_map_key("site", "match.method", "PUT");
    set_map_key("site", "subject", "user:${header:x-forwarded-user}");
    set_map_key("site", "resource", "web/whole/site");
    set_map_key("site", "action", "write");
    set_map_key("whole", "match.path", "/whole/*");
    set_map_key("whole", "subject", "user:${header:x-forwarded-user}");
    set_map_key("whole", "resource", "web/${path}");
    set_map_key("whole", "action", "${method}");
    set_map_key("parts", "match.method", "POST");
    set_map_key("parts", "subject", "user:${header:x-forwarded-user}");
    set_map_key("parts", "resource", "web/whole/${path:2}-${query:id}-${host}");
    set_map_key("parts", "action.POST", "write");
    set_map_key("peer", "match.method", "HEAD");
    set_map_key("peer", "subject", "${source.principal}");
    set_map_key("peer", "resource", "web/whole/peer");
    set_map_key("peer", "action", "read");
    set_map_key("rest", "subject", "${client.certificate.spiffe-id}");
    set_map_key("rest", "token", "${header:authorization}");
    set_map_key("rest", "resource", "web/whole/${client.ip}/${header:x-tenant}");
    set_map_key("rest", "action.*", "read");
}

/* Checks that the resource is not a pattern, and is below web/whole in every encoding. All maps of this fuzzer produce
 * resources below web/whole. */
static void check_question(const struct agent_check_request *question)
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

static bool try_request(const struct agent_request *request)
{
    struct agent_check_request question;
    char detail[AGENT_DETAIL_SIZE] = "";
    enum agent_refusal refusal = agent_maps_apply(&maps, request, &question, detail);
    if (refusal == AGENT_MAPPED)
        check_question(&question);
    else
        CHECK(detail[0] != '\0' && memchr(detail, '\0', sizeof detail) != NULL);
    return refusal == AGENT_MAPPED;
}

/* Percent-decodes in place as a lenient server does, leaving invalid escapes unchanged. Returns the new length. */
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

/* Returns whether the path is below /whole for a server that decodes it `times` times, treats backslashes as slashes,
 * strips parameters and spaces, and then resolves "." and "..". */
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

static void try_target(struct slice target, const char *method)
{
    struct agent_request request = {.target = target,
                                    .method = slice_str(method),
                                    .host = slice_str("web.example.org:8443"),
                                    .address = slice_str("192.0.2.1"),
                                    .principal = slice_str("spiffe://example.org/user/dev1")};
    agent_request_add(&request, slice_str("X-Forwarded-User"), slice_str("dev1"));
    const bool is_mapped = try_request(&request);
    /* For GET and this caller, only paths below /whole have a map. */
    if (is_mapped && strcmp(method, "GET") == 0)
        for (int times = 1; times <= 3; times++)
            CHECK(stays_below(target, times));
    /* The map for PUT accepts ambiguous paths, but no dot segment that could leave a prefix. */
    if (is_mapped && strcmp(method, "PUT") == 0 && target.len >= 7 && memcmp(target.data, "/whole/", 7) == 0)
        for (int times = 1; times <= 3; times++)
            CHECK(stays_below(target, times));
}

static void try_ext_authz(struct slice message)
{
    static const struct agent_proxy proxy = {.headers = {.address = "X-Real-IP", .connection = "X-Client-Connection"}};
    struct agent_request request;
    if (!ext_authz_decode(message, &request))
        return;
    (void)try_request(&request); /* Few inputs have both headers, so also map the request without them. */
    agent_proxy_read_envoy_client(&proxy, &request);
    (void)try_request(&request);
}

static void read_certificate(struct slice escaped)
{
    struct request_attributes attributes = {.spiffe_id = ""};
    if (agent_certificate_read(escaped, &attributes))
        CHECK(strlen(attributes.certificate_sha256) == 64 && strlen(attributes.spiffe_id) <= LIMIT_PRINCIPAL);
}

/* Checks that an accepted request has a subject or a token, a resource and an action, and that a rejected one has an
 * error message. */
static void try_authzen(struct slice json)
{
    struct authzen_request question;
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
        try_ext_authz(input);
        break;
    case 1:
        try_target(input, "GET");
        try_target(input, "POST");
        try_target(input, "PUT");
        break;
    case 2:
        read_certificate(input);
        break;
    default:
        try_authzen(input);
    }
    free(copy);
    return 0;
}
