#include "client/integrations/mcp/config.h"

#include <curl/curl.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/secret.h"
#include "base/split.h"
#include "client/integrations/mcp/limits.h"
#include "net/tls/certificate_file.h"
#include "net/tls/pem_file.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

static lapse_result set_name(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    return value[strspn(value, NAME_CHARACTERS)] == '\0' ? setting_text(setting, value, config, error)
                                                         : setting_refuse(setting, value, error);
}

/* Rejects a URL with credentials, because other users can read a process's arguments. */
static lapse_result set_url(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    char *user = NULL;
    CURLU *parts = curl_url();
    CHECK(parts != NULL);
    bool ok = (strncmp(value, "http://", 7) == 0 || strncmp(value, "https://", 8) == 0) &&
              curl_url_set(parts, CURLUPART_URL, value, 0) == CURLUE_OK &&
              curl_url_get(parts, CURLUPART_USER, &user, 0) == CURLUE_NO_USER;
    curl_free(user);
    curl_url_cleanup(parts);
    return ok ? setting_text(setting, value, config, error) : setting_refuse(setting, value, error);
}

static lapse_result set_listen(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error)
{
    bool local, tls = strncmp(value, "https://", 8) == 0, plain = strncmp(value, "http://", 7) == 0;
    const char *address = value + (tls ? 8 : plain ? 7 : 0);
    if (!point_address_parse(address, &local) || (tls || plain) == (strncmp(address, "unix:", 5) == 0))
        return setting_refuse(setting, value, error);
    if (!tls && !local)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "tokens would be sent over the network unencrypted; use https://%s, or listen on 127.0.0.1",
                          address);
    return setting_text(setting, value, config, error);
}

static const char *const relay_words[] = {
    [MCP_RELAY_AUTO] = "auto", [MCP_RELAY_YES] = "yes", [MCP_RELAY_NO] = "no", NULL};

static const struct setting settings[] = {
#define MEMBER(name) SETTING_MEMBER(struct mcp_config, name)
    {"server", "name", set_name, MEMBER(name), .fallback = "", .accepted = "letters, digits, - and _",
     .help = "Name of the MCP server in resource names: mcp/NAME/TOOL"},
    {"server", "url", set_url, MEMBER(url), .fallback = "",
     .accepted = "an http or https URL without a user or password", .help = "URL of the MCP server"},
    {"server", "ca-file", setting_library_ca_file, MEMBER(ca_file), .accepted = "the path of a PEM file",
     .fallback = "", .help = "CA certificates that verify the MCP server (PEM); by default, the system's trust store"},
    {"server", "secret-file", setting_text, MEMBER(secret_file), .fallback = "", .live = true,
     .help = "File with the secret that the MCP server requires"},
    {"server", "secret-header", set_name, MEMBER(secret_header), .fallback = "Authorization", .live = true,
     .accepted = "an HTTP header name", .help = "HTTP header that carries the secret"},
    {"server", "user", setting_text, MEMBER(user), .fallback = "",
     .help = "Operating system user that runs the MCP server's command; by default, the gateway's user"},
    {"server", "relay", setting_word, MEMBER(relay), .fallback = "auto", .words = relay_words,
     .help = "Whether the command only relays to a server outside its process tree: auto, yes or no"},
    {"server", "idle-ms", setting_number, MEMBER(idle_ms), .fallback = "300000", .min = 1000,
     .max = LIMIT_MCP_SESSION_IDLE_MS, .live = true,
     .help = "Time after which an idle server process without a connected client is stopped"},
    {"agents", "listen", set_listen, MEMBER(listen), .fallback = "",
     .accepted = "https://ADDRESS:PORT, http://127.0.0.1:PORT or unix:/PATH", .help = "Listen address for AI agents"},
    {"agents", "origins", setting_text, MEMBER(origins), .fallback = "", .live = true,
     .help = "Comma-separated values that are accepted in the Origin header"},
    {"agents", "calls-max", setting_number, MEMBER(calls_max), .fallback = "512", .min = 1, .max = LIMIT_MCP_CALLS,
     .help = "Maximum number of concurrent calls per AI agent"},
    {"agents", "sessions-max", setting_number, MEMBER(sessions_max), .fallback = "128", .min = 1,
     .max = LIMIT_MCP_SESSIONS, .help = "Maximum number of sessions per AI agent"},
    {"agents", "servers-max", setting_number, MEMBER(servers_max), .fallback = "16", .min = 1, .max = LIMIT_MCP_SERVERS,
     .help = "Maximum number of server processes per AI agent"},
    {.key = NULL},
#undef MEMBER
};

static lapse_result apply_flags(const struct mcp_source *source, struct mcp_config *config, struct lapse_error *error)
{
    struct lapse_error inner;
    for (const struct mcp_flag *flag = source->flags; flag < ARRAY_END(source->flags, source->n_flags); flag++) {
        bool own = settings_find(settings, flag->section, flag->key) != NULL;
        if (flag->value == NULL && source->file == NULL && strcmp(flag->section, "cluster") == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "--%s is required without a configuration file; --example prints a sample file",
                              flag->name);
        if (flag->value != NULL &&
            !lapse_is_ok(settings_set(own ? settings : point_settings, flag->section, flag->key, flag->value,
                                      own ? (void *)config : &config->point, &inner)))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--%s: %s", flag->name, inner.message);
    }
    return lapse_ok();
}

lapse_result mcp_config_load(const struct mcp_source *source, struct mcp_config *config, struct lapse_error *error)
{
    struct settings_part parts[1 + MCP_ACCESS_PARTS] = {{.table = settings, .config = config}};
    lapse_result result = lapse_ok();
    settings_set_defaults(settings, config);
    mcp_access_config_parts(&config->access, parts + 1);
    if (source->file != NULL)
        result = point_config_load(source->file, parts, ARRAY_LEN(parts), &config->point, error);
    else
        settings_set_defaults(point_settings, &config->point);
    if (lapse_is_ok(result))
        result = apply_flags(source, config, error);
    if (lapse_is_ok(result) && source->default_user != NULL && config->user[0] == '\0')
        result = settings_set(settings, "server", "user", source->default_user, config, error);
    if (lapse_is_ok(result))
        result = point_config_resolve_stale(source->file, &config->point, END_WHEN_STALE_YES, error);
    if (!lapse_is_ok(result))
        return result;
    if (config->name[0] == '\0')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the MCP server needs a name; pass --name, or set server.name");
    if ((config->url[0] == '\0') == (source->command == NULL))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "specify the MCP server in exactly one way: as a URL (--to or server.url), or as a command (-- COMMAND)");
    if (config->url[0] != '\0' && config->user[0] != '\0')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "server.user has no effect on a server with a URL; remove the setting");
    if (config->url[0] != '\0' && config->relay != MCP_RELAY_AUTO)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "server.relay has no effect on a server with a URL; remove the setting");
    if (config->url[0] != '\0' && config->listen[0] == '\0')
        (void)snprintf(config->listen, sizeof config->listen, "http://127.0.0.1:7490");
    if (config->point.id[0] != '\0')
        return lapse_ok();
    char id[sizeof config->name + 20];
    (void)snprintf(id, sizeof id, "mcp-%s-${hostname}", config->name);
    return settings_set(point_settings, "point", "id", id, &config->point, error);
}

void mcp_config_apply_live(struct mcp_config *config, const struct mcp_config *fresh, struct buf *changed,
                           struct buf *held)
{
    settings_take_live(point_settings, NULL, &config->point, &fresh->point, changed, held);
    settings_take_live(settings, NULL, config, fresh, changed, held);
    if (memcmp(&config->access, &fresh->access, sizeof config->access) != 0)
        settings_append_name(changed, "access", "*");
    config->access = fresh->access;
}

lapse_result mcp_config_read_secret(const struct mcp_config *config, struct buf *line, struct lapse_error *error)
{
    struct buf file;
    struct lapse_error inner;
    buf_init(line, LIMIT_MCP_HEAD_BYTES);
    if (config->secret_file[0] == '\0')
        return lapse_ok();
    lapse_result result = pem_file_read(config->secret_file, true, &file, &inner);
    struct slice secret = slice_str("");
    /* An empty file may not have been written yet. */
    if (lapse_is_ok(result) && !lapse_is_ok(secret_parse(buf_slice(&file), config->secret_file, &secret, &inner)))
        result = lapse_failed(split_trim(buf_slice(&file)).len == 0 ? LAPSE_UNAVAILABLE : LAPSE_INVALID_ARGUMENT);
    /* A secret that contains a space includes its own scheme, as in "Basic ...". */
    const bool bearer =
        strcasecmp(config->secret_header, "Authorization") == 0 && slice_find(secret, ' ') == secret.len;
    if (lapse_is_ok(result) &&
        !lapse_is_ok(buf_printf(line, "%s: %s%.*s%c", config->secret_header, bearer ? "Bearer " : "", (int)secret.len,
                                (const char *)secret.data, '\0')))
        result = lapse_fail(&inner, LAPSE_INVALID_ARGUMENT,
                            "%s is too long for a header; check that it is the right file", config->secret_file);
    buf_wipe(&file);
    if (lapse_is_ok(result))
        return result;
    return lapse_fail(error, result.code == LAPSE_UNAVAILABLE ? LAPSE_UNAVAILABLE : LAPSE_FAILED_PRECONDITION,
                      "server.secret-file: %s", inner.message);
}

const char mcp_config_example[] =
    "# lapse mcp --config FILE; see lapse-mcp(5).\n"
    "\n"
    "[cluster]\n"
    "endpoints = 127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420\n"
    "certificate = /etc/lapse/mcp.pem\n"
    "key = /etc/lapse/mcp.key\n"
    "ca-file = /etc/lapse/ca.pem\n"
    "\n"
    "[point]\n"
    "id = mcp-tickets-${hostname}\n"
    "\n"
    "# The server's tools become the resources mcp/tickets/TOOL.\n"
    "[server]\n"
    "name = tickets\n"
    "url = http://127.0.0.1:3001/mcp\n"
    "# Give the server's secret only to the gateway, so that AI agents cannot bypass it.\n"
    "#secret-file = /etc/lapse/tickets.secret\n"
    "\n"
    "[agents]\n"
    "listen = https://0.0.0.0:7490\n";
