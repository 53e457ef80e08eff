/* The agent's settings: lapse-agent(5). */
#include "client/agent/config/config.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/url.h"
#include "client/agent/limits.h"
#include "proto/grant/grant.h"

#define SYSTEM_ACCOUNTS "system"
#define HEADER_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
#define PROXY_NAMES "nginx, haproxy, caddy, traefik, envoy or custom"

/* --- Values ------------------------------------------------------------------------------------------------------- */

/* Accepts only local addresses, because clients are not authenticated. */
static lapse_result set_local_address(const struct setting *setting, const char *value, void *config,
                                      struct lapse_error *error)
{
    bool local;
    return point_address_parse(value, &local) && local ? setting_text(setting, value, config, error)
                                                       : setting_refuse(setting, value, error);
}

static lapse_result set_proxy(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    enum agent_proxy_kind *kind = setting_member(setting, config);
    if (*value == '\0') {
        *kind = AGENT_PROXY_NONE;
        return lapse_ok();
    }
    lapse_result result = setting_word(setting, value, config, error);
    if (lapse_is_ok(result))
        *kind += AGENT_PROXY_NGINX;
    return result;
}

static lapse_result set_header(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error)
{
    return strspn(value, HEADER_CHARACTERS) == strlen(value) ? setting_text(setting, value, config, error)
                                                             : setting_refuse(setting, value, error);
}

static lapse_result set_headers(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    return strspn(value, HEADER_CHARACTERS ", ") == strlen(value) ? setting_text(setting, value, config, error)
                                                                  : setting_refuse(setting, value, error);
}

static lapse_result set_hosts(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    lapse_result result = local_http_hosts_validate(value, error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

static lapse_result set_console_url(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error)
{
    const char *path = *value == '\0' ? "" : url_skip_origin(value);
    return path != NULL && (*path == '\0' || strcmp(path, "/") == 0) ? setting_text(setting, value, config, error)
                                                                     : setting_refuse(setting, value, error);
}

static lapse_result add_scope(const struct setting *setting, const char *value, void *arg, struct lapse_error *error)
{
    struct agent_config *config = arg;
    struct lapse_error inner;
    (void)setting;
    if (config->n_scope == LIMIT_SCOPE_PATTERNS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many scope lines; the limit is %d", LIMIT_SCOPE_PATTERNS);
    if (!lapse_is_ok(resource_validate(slice_str(value), true, &inner)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\": %s", value, inner.message);
    return setting_take_text(value, config->scope[config->n_scope++], sizeof config->scope[0], error);
}

/* Parses a list such as "1, 2, 3". Returns false if a number is invalid or there are too many. */
static bool parse_list(const char *value, uint32_t max, uint32_t *numbers, uint32_t n_max, uint32_t *n)
{
    char text[12];
    uint64_t number;
    const char *at = value;
    *n = 0;
    do {
        size_t len = strcspn(at, ", ");
        if (*n == n_max || !slice_to_cstr(slice_of(at, len), text, sizeof text) ||
            !setting_take_number(text, 0, max, &number))
            return false;
        numbers[(*n)++] = (uint32_t)number;
        at += len;
        at += strspn(at, ", ");
    } while (*at != '\0');
    return true;
}

static lapse_result set_uids(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    struct agent_callers callers = {.system = strncmp(value, SYSTEM_ACCOUNTS, strlen(SYSTEM_ACCOUNTS)) == 0};
    const char *numbers = callers.system ? value + strlen(SYSTEM_ACCOUNTS) : value;
    if (callers.system)
        numbers += strspn(numbers, ", ");
    if ((!callers.system || *numbers != '\0') &&
        !parse_list(numbers, UINT32_MAX, callers.uids, LIMIT_LOCAL_UIDS, &callers.n))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid value \"%s\"; expected a comma-separated list of \"" SYSTEM_ACCOUNTS
                          "\" and at most %u numeric user IDs",
                          value, LIMIT_LOCAL_UIDS);
    *(struct agent_callers *)setting_member(setting, config) = callers;
    return lapse_ok();
}

static lapse_result set_ports(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    struct helper_ports *member = setting_member(setting, config);
    uint32_t ports[LIMIT_AGENT_PORTS], n;
    if (!parse_list(value, UINT16_MAX, ports, LIMIT_AGENT_PORTS, &n))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid value \"%s\"; expected a comma-separated list of at most %u ports", value,
                          LIMIT_AGENT_PORTS);
    for (uint32_t i = 0; i < n; i++)
        member->ports[i] = (uint16_t)ports[i];
    member->n = n;
    return lapse_ok();
}

/* --- The table of settings ---------------------------------------------------------------------------------------- */

static const char *const modes[] = {"enforce", "observe", NULL};
static const char *const ends[] = {"none", "sessions", NULL};

static lapse_result set_termination(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error)
{
    ((struct agent_config *)config)->has_termination = true;
    return setting_word(setting, value, config, error);
}

/* A row with only a name stands for a setting that all enforcement points share (client/point/config.c). */
static const struct setting rows[] = {
#define MEMBER(name) SETTING_MEMBER(struct agent_config, name)
#define LOCAL(name)                                                                                                    \
    set_local_address, MEMBER(name), .fallback = "",                                                                   \
        .accepted =                                                                                                    \
            "127.0.0.1:PORT, [::1]:PORT or unix:/PATH (local addresses only, because callers are not authenticated)"
#define HEADER(name) set_header, MEMBER(proxy.headers.name), .fallback = "", .accepted = "an HTTP header name"
    {"cluster", "endpoints"},
    {"cluster", "discover-endpoints"},
    {"cluster", "certificate"},
    {"cluster", "key"},
    {"cluster", "ca-file"},
    {"point", "id"},
    {"point", "scope", add_scope, MEMBER(scope), .repeats = true, .example = "web/*",
     .help = "A resource or subtree that this agent protects; repeat the line for up to 8 scopes"},
    {"point", "mode", setting_word, MEMBER(mode), .fallback = "enforce", .words = modes,
     .help = "\"enforce\", or \"observe\" to permit all requests of a proxy and only count what would be denied"},
    {"point", "lease-ms"},
    {"point", "max-pause-ms"},
    {"point", "max-work-ms"},
    {"point", "terminate-when-stale"},
    {"point", "max-stale-ms"},
    {"point", "termination", set_termination, MEMBER(ends), .fallback = "", .words = ends,
     .help =
         "Required without connections.ports: \"sessions\" for programs or PAM, or \"none\" to leave sessions open"},
    {"point", "grants-max"},
    {"point", "use-batch-size", setting_number, MEMBER(use_share), .fallback = "1", .min = 1, .max = 1000000,
     .help = "Number of uses that the agent reserves at a time from a grant with a use limit"},
    {"point", "state-directory"},
    {"http", "listen", LOCAL(http), .example = "unix:/run/lapse-agent/http.sock",
     .help = "Listen address for access checks from a reverse proxy or other programs"},
    {"http", "proxy", set_proxy, MEMBER(proxy.kind), .fallback = "", .words = agent_proxy_names,
     .accepted = PROXY_NAMES, .example = "nginx",
     .help = "The reverse proxy, which determines the headers that are trusted: " PROXY_NAMES},
    {"http", "trusted-headers", set_headers, MEMBER(proxy.trusted), .fallback = "", .live = true,
     .accepted = "a comma-separated list of HTTP header names",
     .help = "Further headers that maps may use. The proxy must always overwrite these and the following headers"},
    {"http", "uri-header", HEADER(uri), .help = "Header in which the proxy passes the original request URI"},
    {"http", "method-header", HEADER(method), .help = "Header in which the proxy passes the original HTTP method"},
    {"http", "host-header", HEADER(host), .help = "Header in which the proxy passes the original host name"},
    {"http", "address-header", HEADER(address), .help = "Header in which the proxy passes the client's IP address"},
    {"http", "certificate-header", HEADER(certificate),
     .help = "Header in which the proxy passes the client certificate, as percent-encoded PEM"},
    {"http", "connection-header", HEADER(connection),
     .help = "Header that identifies the client's TCP connection: CLIENT-ADDRESS PORT PROXY-ADDRESS PORT PROTOCOL"},
    {"http", "hosts", set_hosts, MEMBER(hosts), .fallback = "", .example = "#agent.example.org",
     .help = "Comma-separated host names that are accepted in the Host header, in addition to localhost"},
    {"http", "console-url", set_console_url, MEMBER(console_url), .fallback = "",
     .accepted = "an HTTP or HTTPS URL without a path, such as https://console.example.org",
     .example = "#https://console.example.org",
     .help = "Address of the shared console, to whose request form the page for a denied browser links"},
    {"http", "uids", set_uids, MEMBER(http_callers), .fallback = SYSTEM_ACCOUNTS,
     .help = "Comma-separated user IDs that may send checks to the TCP port; \"system\" means all IDs below 1000"},
    {"http", "record-after-ms", setting_number, MEMBER(record_after_ms), .fallback = "5000", .min = 0,
     .max = LIMIT_PROGRAM_RECORD_AFTER_MS,
     .help = "Duration after which a program's request is recorded as a session in the audit log; 0 records all"},
    {"connections", "ports", set_ports, MEMBER(connections.ports), .fallback = "",
     .help = "Required without point.termination: the proxy's comma-separated ports, on which connections are closed"},
    {"connections", "allow-untracked", setting_switch, MEMBER(connections.allows_untracked), .fallback = "no",
     .help = "Whether to allow requests whose connection cannot be closed; each revocation then leaves an exposure"},
    {"ext_authz", "listen", LOCAL(ext_authz), .example = "#unix:/run/lapse-agent/ext_authz.sock",
     .help = "Listen address for Envoy's ext_authz gRPC checks"},
    {"ext_authz", "uids", set_uids, MEMBER(ext_authz_callers), .fallback = SYSTEM_ACCOUNTS,
     .help = "User IDs that may send checks to the ext_authz TCP port, in the format of http.uids"},
    {"local", "listen", LOCAL(local), .example = "#unix:/run/lapse/local.sock",
     .help = "Socket for requests from pam_lapse, as unix:/PATH"},
    {"local", "state", setting_text, MEMBER(local_state), .fallback = "/run/lapse/sessions",
     .help = "Directory that stores session records across restarts of the agent"},
    {"local", "uids", set_uids, MEMBER(local_callers), .fallback = "0",
     .help = "Comma-separated user IDs that may connect to the local socket"},
    {"metrics", "listen"},
    {"metrics", "allow"},
    {"log", "level"},
    {"log", "format"},
    {.key = NULL},
#undef MEMBER
};

_Static_assert(offsetof(struct agent_config, point) == 0,
               "struct point_config must be the first member of struct agent_config");

static const struct setting *settings(void)
{
    static struct setting all[ARRAY_LEN(rows)];
    for (size_t i = 0; all[0].key == NULL && i < ARRAY_LEN(rows); i++) {
        size_t row = ARRAY_LEN(rows) - 1 - i; /* Fill the first row last, because it marks the table as complete. */
        bool is_own = rows[row].parse != NULL || rows[row].key == NULL;
        all[row] = is_own ? rows[row] : *settings_find(point_settings, rows[row].section, rows[row].key);
    }
    return all;
}

/* --- The file ----------------------------------------------------------------------------------------------------- */

static lapse_result get_map(void *config, const char *name, uint32_t line, void **item, struct lapse_error *error)
{
    if (*name == '\0' || strlen(name) >= AGENT_MAP_NAME_SIZE)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a map name must be 1 to %d bytes long",
                          AGENT_MAP_NAME_SIZE - 1);
    struct agent_map *map = agent_maps_get(&((struct agent_config *)config)->maps, name);
    if (map == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many maps; the limit is %u", LIMIT_AGENT_MAPS);
    map->line = map->line == 0 ? line : map->line;
    *item = map;
    return lapse_ok();
}

/* Checks that every admitted client has a session that can be terminated: a PAM session, or a connection of a program
 * that has opened a stream. */
static lapse_result check_termination(const char *file, const struct agent_config *config, struct lapse_error *error)
{
    if (config->ext_authz[0] != '\0' || config->connections.ports.n > 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: point.termination = sessions cannot be combined with ext_authz.listen or "
                          "connections.ports; move those settings to a second agent with its own point.id",
                          file);
    if (config->http[0] != '\0' && config->local[0] != '\0')
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "%s: http.listen and local.listen cannot both be set with point.termination = sessions; run two agents, "
            "each with its own point.id (for health checks, metrics.listen also serves /readyz)",
            file);
    if (config->http[0] != '\0' && config->point.state_directory[0] == '\0')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: point.state-directory is required with point.termination = sessions and http.listen, "
                          "because the agent must remember across restarts which programs hold connections",
                          file);
    return lapse_ok();
}

/* Checks that the agent terminates sessions, unless the file declares that it only checks access. The packages check
 * the same rules before an upgrade (debian/lapse-client.preinst). */
static lapse_result check_termination_choice(const char *file, const struct agent_config *config,
                                             struct lapse_error *error)
{
    const struct agent_proxy_headers *headers = &config->proxy.headers;
    const bool has_ports = config->connections.ports.n > 0;
    if (!has_ports && !config->has_termination)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: sessions would stay open after a revocation; set connections.ports for a reverse proxy, "
                          "or point.termination = sessions for programs or PAM. To only check new access, set "
                          "point.termination = none",
                          file);
    if (has_ports && headers->uri[0] != '\0' && headers->connection[0] == '\0')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: connections.ports requires http.connection-header with this proxy, because the agent "
                          "cannot otherwise find a connection; set it, or replace the ports with point.termination = "
                          "none",
                          file);
    return config->ends == LAPSE_TERMINATION_NONE ? lapse_ok() : check_termination(file, config, error);
}

/* An agent without maps denies every request of a proxy, so it needs no profile. */
static lapse_result check_proxy(const char *file, const struct agent_config *config, struct lapse_error *error)
{
    const struct agent_proxy *proxy = &config->proxy;
    if (proxy->kind == AGENT_PROXY_NONE && config->maps.n == 0)
        return lapse_ok();
    if (proxy->kind == AGENT_PROXY_NONE)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: http.proxy is required with maps, because it determines which headers the agent can "
                          "trust; set it to " PROXY_NAMES,
                          file);
    if (config->ext_authz[0] != '\0' && proxy->kind != AGENT_PROXY_ENVOY && proxy->kind != AGENT_PROXY_CUSTOM)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: ext_authz.listen requires http.proxy = envoy or custom; remove it, or run a second "
                          "agent for Envoy",
                          file);
    if (proxy->kind == AGENT_PROXY_CUSTOM && (proxy->headers.uri[0] == '\0' || proxy->headers.method[0] == '\0'))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: http.proxy = custom requires http.uri-header and http.method-header", file);
    return lapse_ok();
}

/* Rejects the settings that Envoy's gRPC checks would ignore. Call it before the profile supplies its defaults. */
static lapse_result check_grpc_settings(const char *file, const struct agent_config *config, struct lapse_error *error)
{
    static const char *const keys[] = {"uri-header", "method-header", "host-header", "certificate-header",
                                       "console-url"};
    const bool serves_another_proxy = config->proxy.kind != AGENT_PROXY_ENVOY && config->http[0] != '\0';
    if (config->ext_authz[0] == '\0' || serves_another_proxy)
        return lapse_ok();
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        const char *value = (const char *)config + settings_find(settings(), "http", keys[i])->offset;
        if (*value != '\0')
            return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                              "%s: http.%s does not apply to ext_authz.listen; use http.proxy = envoy without it, or "
                              "let Envoy send its checks to http.listen instead",
                              file, keys[i]);
    }
    return lapse_ok();
}

static lapse_result check_maps(const char *file, const struct agent_maps *maps, const struct agent_proxy *proxy,
                               struct lapse_error *error)
{
    struct lapse_error inner;
    for (uint32_t i = 0; i < maps->n; i++) {
        const struct agent_map *map = maps->maps[i];
        if (!lapse_is_ok(agent_map_check(map, &inner)) || !lapse_is_ok(agent_proxy_check_map(proxy, map, &inner)))
            return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s:%u: map %s: %s", file, map->line, map->name,
                              inner.message);
    }
    return lapse_ok();
}

/* Rejects the mode `observe` wherever Lapse may be the only protection. */
static lapse_result check_mode(const char *file, const struct agent_config *config, struct lapse_error *error)
{
    if (config->mode != AGENT_OBSERVES)
        return lapse_ok();
    if (config->local[0] != '\0' || config->ends != LAPSE_TERMINATION_NONE)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: point.mode = observe cannot be combined with %s, because Lapse may be the only "
                          "protection of PAM sessions and programs; observe a reverse proxy with a separate agent",
                          file, config->local[0] != '\0' ? "local.listen" : "point.termination = sessions");
    for (uint32_t i = 0; i < config->maps.n; i++) {
        const struct agent_map *map = config->maps.maps[i];
        if (map->token.n_pieces > 0)
            return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                              "%s:%u: map %s: point.mode = observe cannot be combined with a token, because Lapse may "
                              "be the only protection of these requests; move this map to an enforcing agent",
                              file, map->line, map->name);
    }
    return lapse_ok();
}

/* Checks that the settings are consistent with each other. */
static lapse_result check_agent(const char *file, const struct agent_config *config, struct lapse_error *error)
{
    lapse_result result = check_mode(file, config, error);
    if (lapse_is_ok(result))
        result = check_proxy(file, config, error);
    if (lapse_is_ok(result))
        result = check_maps(file, &config->maps, &config->proxy, error);
    if (!lapse_is_ok(result))
        return result;
    if (config->http[0] == '\0' && config->ext_authz[0] == '\0' && config->local[0] == '\0')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: no listener is configured; set http.listen, ext_authz.listen or local.listen", file);
    if (config->local[0] != '\0' && config->connections.ports.n > 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: connections.ports and local.listen cannot both be set; run one agent for the proxy and "
                          "one for PAM, each with its own point.id",
                          file);
    if (config->local[0] != '\0' && *config->local != 'u')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: local.listen must be unix:/PATH", file);
    return check_termination_choice(file, config, error);
}

lapse_result agent_config_load(const char *file, struct agent_config *config, struct lapse_error *error)
{
    struct agent_config *loaded = mem_calloc(1, sizeof *loaded);
    const struct settings_part parts[] = {{settings(), loaded},
                                          {agent_map_settings, loaded, .prefix = "map ", .get = get_map}};
    settings_set_defaults(settings(), loaded);
    lapse_result result = settings_read(file, parts, ARRAY_LEN(parts), error);
    if (lapse_is_ok(result))
        result = check_grpc_settings(file, loaded, error);
    agent_proxy_apply_profile(&loaded->proxy);
    loaded->connections.record_after_ms = loaded->record_after_ms;
    if (lapse_is_ok(result))
        result = point_config_finish(file, &loaded->point, error);
    if (lapse_is_ok(result))
        result = point_config_resolve_stale(
            file, &loaded->point, agent_config_has_programs(loaded) ? END_WHEN_STALE_YES : END_WHEN_STALE_NO, error);
    if (lapse_is_ok(result))
        result = check_agent(file, loaded, error);
    if (lapse_is_ok(result))
        *config = *loaded;
    else
        agent_maps_free(&loaded->maps);
    free(loaded);
    return result;
}

void agent_config_free(struct agent_config *config)
{
    agent_maps_free(&config->maps);
}

lapse_result agent_config_check_reload(const char *file, const struct agent_config *config,
                                       const struct agent_config *fresh, struct lapse_error *error)
{
    struct agent_proxy running = config->proxy;
    if (fresh->proxy.kind != running.kind)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: http.proxy has changed, and the maps depend on it; restart the agent", file);
    if (fresh->mode != config->mode)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: point.mode has changed; restart the agent", file);
    memcpy(running.trusted, fresh->proxy.trusted, sizeof running.trusted);
    return check_maps(file, &fresh->maps, &running, error);
}

void agent_config_apply_live(struct agent_config *config, const struct agent_config *fresh, struct buf *changed,
                             struct buf *held)
{
    settings_take_live(settings(), NULL, config, fresh, changed, held);
}

/* --- The example -------------------------------------------------------------------------------------------------- */

static const char example_maps[] = "\n# The first matching map gives a request's subject, resource and action.\n# A "
                                   "request that matches no map is denied.\n"
                                   "[map reports]\n"
                                   "match.path = /reports/*\n"
                                   "subject = user:${header:X-Forwarded-User}\n"
                                   "resource = web/reports/${path:2}\n"
                                   "action.GET = read\n"
                                   "action.HEAD = read\n"
                                   "action.* = write\n";

lapse_result agent_config_example(struct buf *out)
{
    const char *section = "";
    lapse_result result = buf_printf(out, "# lapse agent --config FILE; see lapse-agent(5).\n"
                                          "# The agent does not start until you set connections.ports or "
                                          "point.termination.\n");
    for (const struct setting *setting = settings(); setting->key != NULL && lapse_is_ok(result); setting++) {
        const char *example = setting->example;
        /* An example that starts with '#' is printed as a comment. PAM, for instance, needs a separate agent that runs
         * as root. */
        bool optional = example == NULL || *example == '#';
        if (strcmp(section, setting->section) != 0)
            result = buf_printf(out, "\n[%s]\n", setting->section);
        section = setting->section;
        if (lapse_is_ok(result))
            result = buf_printf(out, "# %s\n%s%s = %s\n", setting->help, optional ? "#" : "", setting->key,
                                example == NULL ? setting->fallback : example + optional);
    }
    return lapse_is_ok(result) ? buf_append(out, example_maps, sizeof example_maps - 1) : result;
}
