#include "client/integrations/console/routes.h"

#include <jansson.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "client/integrations/console/connect.h"
#include "client/integrations/console/info.h"
#include "client/integrations/console/internal.h"
#include "client/integrations/console/pages.h"
#include "proto/api/authzen.h"
#include "proto/api/local_http.h"

/* --- Pages -------------------------------------------------------------------------------------------------------- */

static void serve_page(struct console_exchange *exchange, const struct console_page *page)
{
    const char *known = exchange_header(exchange, MHD_HTTP_HEADER_IF_NONE_MATCH);
    bool same = known != NULL && strstr(known, page->etag) != NULL;
    exchange_respond_with(
        exchange, same ? MHD_HTTP_NOT_MODIFIED : MHD_HTTP_OK,
        MHD_create_response_from_buffer(same ? 0 : page->len, (void *)(uintptr_t)page->bytes, MHD_RESPMEM_PERSISTENT));
    exchange_add_header(exchange, MHD_HTTP_HEADER_CONTENT_TYPE, page->type);
    exchange_add_header(exchange, MHD_HTTP_HEADER_ETAG, page->etag);
    exchange_add_header(exchange, MHD_HTTP_HEADER_CACHE_CONTROL, "no-cache");
}

static const struct console_page *find_page(const char *path)
{
    for (const struct console_page *page = console_pages; page->path != NULL; page++)
        if (strcmp(page->path, path) == 0)
            return page;
    return NULL;
}

/* --- Authentication ----------------------------------------------------------------------------------------------- */

/* Checks the Host header. A local console accepts any loopback name and port, because there may be an SSH tunnel. */
static bool is_own_host(const struct console *console, const char *host)
{
    const struct local_http_caller caller = {.host = host};
    if (host == NULL || console->sso != NULL)
        return host != NULL && strcasecmp(host, console->host) == 0;
    return lapse_is_ok(local_http_check(&caller, "", NULL));
}

/* Checks the Origin header. It must equal the console's address exactly, because another port may belong to another
 * user. */
static bool is_own_page(const struct console *console, const char *origin, const char *host)
{
    const char *scheme = console->sso != NULL ? "https://" : "http://";
    size_t len = strlen(scheme);
    return origin == NULL || (strncmp(origin, scheme, len) == 0 && strcasecmp(origin + len, host) == 0);
}

/* Returns PERMISSION_DENIED if the request has another host name, or comes from another site and is not for a static
 * page. */
static lapse_result check_page(const struct console_exchange *exchange, bool for_page, struct lapse_error *error)
{
    const struct console *console = exchange->console;
    const char *host = exchange_header(exchange, MHD_HTTP_HEADER_HOST);
    const char *origin = exchange_header(exchange, MHD_HTTP_HEADER_ORIGIN);
    const char *site = exchange_header(exchange, "Sec-Fetch-Site");
    if (!is_own_host(console, host))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED, "invalid Host header: the console is at %s, not at \"%.60s\"",
                          console->host, host == NULL ? "" : host);
    /* The value "none" means that the user typed the address or used a bookmark. */
    bool is_foreign = site != NULL && strcmp(site, "same-origin") != 0 && strcmp(site, "none") != 0;
    if (!for_page && (is_foreign || !is_own_page(console, origin, host)))
        return lapse_fail(
            error, LAPSE_PERMISSION_DENIED,
            "this request came from another site (%.60s); the console accepts requests only from its own pages",
            origin == NULL ? site : origin);
    return lapse_ok();
}

/* Accepts "Lapse-Token: TOKEN" and "Authorization: Bearer TOKEN". */
static bool has_token(const struct console_exchange *exchange)
{
    static const char scheme[] = "Bearer ";
    const size_t len = sizeof scheme - 1;
    const char *token = exchange_header(exchange, "Lapse-Token");
    const char *bearer = exchange_header(exchange, MHD_HTTP_HEADER_AUTHORIZATION);
    if (token == NULL && bearer != NULL && strncasecmp(bearer, scheme, len) == 0)
        token = bearer + len;
    return entry_has_token(exchange->console->entry, token);
}

static struct user_client *find_user(const struct console_exchange *exchange)
{
    const struct console *console = exchange->console;
    if (console->sso != NULL)
        return sso_find(console->sso, exchange);
    return has_token(exchange) ? console->user : NULL;
}

/* --- Login and logout --------------------------------------------------------------------------------------------- */

static void serve_login(struct console_exchange *exchange)
{
    if (exchange->console->sso != NULL)
        sso_serve_login(exchange->console->sso, exchange);
    else
        exchange_fail(exchange, LAPSE_UNIMPLEMENTED,
                      "run `lapse console`: it opens the browser with a link that logs you in");
}

static void serve_code(struct console_exchange *exchange, const char *code)
{
    char text[ENTRY_SECRET_SIZE + 16];
    struct lapse_error error;
    const char *token = NULL;
    if (!lapse_is_ok(entry_redeem_code(exchange->console->entry, code, &token, &error))) {
        exchange_fail(exchange, error.code, error.message);
        return;
    }
    (void)snprintf(text, sizeof text, "{\"token\":\"%s\"}", token);
    exchange_respond(exchange, MHD_HTTP_OK, EXCHANGE_JSON, slice_str(text));
}

static void serve_session(struct console_exchange *exchange)
{
    json_t *body = json_loadb((const char *)exchange->body.data, exchange->body.len, 0, NULL);
    if (exchange->console->sso != NULL)
        sso_serve_session(exchange->console->sso, exchange, json_string_value(json_object_get(body, "code")),
                          json_string_value(json_object_get(body, "state")));
    else
        serve_code(exchange, json_string_value(json_object_get(body, "login")));
    json_decref(body);
}

static void serve_logout(struct console_exchange *exchange)
{
    if (exchange->console->sso != NULL)
        sso_serve_logout(exchange->console->sso, exchange);
    else
        exchange_fail(exchange, LAPSE_UNIMPLEMENTED,
                      "this console has no logout; stop `lapse console`, or run `lapse logout`");
}

/* --- Routes ------------------------------------------------------------------------------------------------------- */

static const struct route {
    const char *method; /* NULL matches any method. */
    const char *path;   /* The URL path, which is matched as a prefix if it ends with a slash or a dot. */
    void (*serve)(struct console_exchange *exchange);
    bool is_open; /* The route requires no login. */
} routes[] = {
    {MHD_HTTP_METHOD_POST, "/console/login", serve_login, true},
    {MHD_HTTP_METHOD_POST, "/console/session", serve_session, true},
    {MHD_HTTP_METHOD_POST, "/console/logout", serve_logout, false},
    {MHD_HTTP_METHOD_POST, "/console/connect", connect_serve, false},
    {MHD_HTTP_METHOD_GET, "/console/info", info_serve, false},
    {MHD_HTTP_METHOD_GET, "/console/evidence/", documents_serve_evidence, false},
    {MHD_HTTP_METHOD_GET, "/console/report", documents_serve_report, false},
    {MHD_HTTP_METHOD_GET, "/console/campaign/", documents_serve_campaign, false},
    {MHD_HTTP_METHOD_GET, "/console/who", documents_serve_who, false},
    {MHD_HTTP_METHOD_GET, "/console/denials", documents_serve_denials, false},
    {NULL, "/lapse.v1.", calls_serve, false},
};

static const struct route *find_route(const char *path)
{
    for (size_t i = 0; i < ARRAY_LEN(routes); i++) {
        size_t len = strlen(routes[i].path);
        bool whole = strchr("/.", routes[i].path[len - 1]) == NULL;
        if (strncmp(path, routes[i].path, len) == 0 && (!whole || path[len] == '\0'))
            return &routes[i];
    }
    return NULL;
}

static void serve_route(struct console_exchange *exchange, const struct route *route, const char *method)
{
    struct user_client *user = route->is_open ? NULL : find_user(exchange);
    exchange->user = user == NULL ? NULL : user_client_ref(user);
    /* A logout ends access and succeeds only once, so no share applies to it. */
    if (exchange->is_excess && route->serve != serve_logout) {
        exchange_fail(exchange, LAPSE_RESOURCE_EXHAUSTED, charge_report_excess(&exchange->charge, CONSOLE_SLOTS));
    } else if (user == NULL && !route->is_open) {
        bool sso = exchange->console->sso != NULL;
        exchange_fail(
            exchange, LAPSE_UNAUTHENTICATED,
            sso ? "log in first"
                : "the Lapse-Token header is missing or belongs to an earlier console; run `lapse console` again");
        if (sso)
            sso_set_initial_cookie(exchange);
        else
            exchange_add_header(exchange, MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Bearer");
    } else if (route->method != NULL && strcmp(method, route->method) != 0)
        exchange_refuse(exchange, MHD_HTTP_METHOD_NOT_ALLOWED, LAPSE_UNIMPLEMENTED,
                        route->method[0] == 'P' ? "this path requires a POST request"
                                                : "this path requires a GET request");
    else if (exchange->is_posted && !authzen_is_json(exchange_header(exchange, MHD_HTTP_HEADER_CONTENT_TYPE)))
        exchange_refuse(exchange, MHD_HTTP_UNSUPPORTED_MEDIA_TYPE, LAPSE_INVALID_ARGUMENT,
                        "the Content-Type must be application/json");
    else if (exchange->oversize)
        exchange_refuse(exchange, MHD_HTTP_CONTENT_TOO_LARGE, LAPSE_RESOURCE_EXHAUSTED,
                        "the request body is too large");
    else
        route->serve(exchange);
}

static void route_request(struct console_exchange *exchange, const char *method)
{
    const struct console_page *page = find_page(exchange->path);
    const struct route *route = find_route(exchange->path);
    bool reads = strcmp(method, MHD_HTTP_METHOD_GET) == 0 || strcmp(method, MHD_HTTP_METHOD_HEAD) == 0;
    struct lapse_error error;
    if (!lapse_is_ok(check_page(exchange, page != NULL, &error)))
        exchange_fail(exchange, error.code, error.message);
    else if (page != NULL && reads)
        serve_page(exchange, page);
    else if (route != NULL)
        serve_route(exchange, route, method);
    else
        exchange_fail(exchange, LAPSE_NOT_FOUND, "page not found; the console starts at /");
}

bool routes_identify(struct console_exchange *exchange)
{
    struct console *console = exchange->console;
    bool is_identified = false;
    CHECK(pthread_mutex_lock(&console->gate) == 0);
    if (!console->closed && console->sso != NULL) {
        const char *subject = sso_subject(console->sso, exchange);
        is_identified = subject != NULL;
        if (is_identified)
            charge_init(&exchange->charge, &console->shares, subject);
    } else if (!console->closed) {
        is_identified = has_token(exchange);
    }
    CHECK(pthread_mutex_unlock(&console->gate) == 0);
    return is_identified;
}

void routes_serve(struct console_exchange *exchange, const char *method)
{
    struct console *console = exchange->console;
    CHECK(pthread_mutex_lock(&console->gate) == 0);
    if (console->closed)
        exchange_fail(exchange, LAPSE_UNAVAILABLE, "the console is shutting down");
    else
        route_request(exchange, method);
    CHECK(pthread_mutex_unlock(&console->gate) == 0);
}
