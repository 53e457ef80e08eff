/* Settings that the agent, the proxy and the MCP gateway share. */
#include "client/point/config.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "net/endpoint_list.h"
#include "net/host_port.h"
#include "proto/command/exposure.h"
#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"

/* --- Values ------------------------------------------------------------------------------------------------------- */

bool point_address_parse(const char *text, bool *local)
{
    char host[64];
    struct in_addr v4;
    struct in6_addr v6;
    const struct host_port_parts parts = host_port_split(slice_str(text));
    *local = strncmp(text, "unix:/", 6) == 0;
    if (*local)
        return strlen(text) < 108; /* 108 is the size of sun_path in struct sockaddr_un. */
    if (parts.port < 0 || !slice_to_cstr(parts.host, host, sizeof host))
        return false;
    if (parts.has_brackets) {
        *local = strcmp(host, "::1") == 0;
        return inet_pton(AF_INET6, host, &v6) == 1;
    }
    if (inet_pton(AF_INET, host, &v4) != 1)
        return false;
    *local = ntohl(v4.s_addr) >> 24 == IN_LOOPBACKNET;
    return true;
}

static lapse_result set_address(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    bool local;
    return point_address_parse(value, &local) ? setting_text(setting, value, config, error)
                                              : setting_refuse(setting, value, error);
}

static lapse_result set_readers(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    return network_list_parse(value, setting_member(setting, config), error);
}

static lapse_result set_max_work(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error)
{
    uint64_t too_short;
    return setting_take_number(value, 1, LIMIT_MAX_WORK_MS_MIN - 1, &too_short)
               ? setting_refuse(setting, value, error)
               : setting_number(setting, value, config, error);
}

/* Expands ${hostname}, so that many machines, or clones of one machine, can share a file. */
static lapse_result set_id(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    static const char variable[] = "${hostname}";
    char host[256] = "", id[1024];
    const char *at = strstr(value, variable);
    if (at != NULL && gethostname(host, sizeof host - 1) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot get this machine's host name: %s", strerror(errno));
    int before = at == NULL ? 0 : (int)(at - value);
    (void)snprintf(id, sizeof id, "%.*s%s%s", before, value, host, at == NULL ? value : at + sizeof variable - 1);
    lapse_result result = point_id_validate(slice_str(id), error);
    return lapse_is_ok(result) ? setting_text(setting, id, config, error) : result;
}

static const char *const stale_words[] = {
    [END_WHEN_STALE_DEFAULT] = "default", [END_WHEN_STALE_YES] = "yes", [END_WHEN_STALE_NO] = "no", NULL};

const struct setting point_settings[] = {
#define MEMBER(name) SETTING_MEMBER(struct point_config, name)
    {"cluster", "endpoints", setting_endpoints, MEMBER(endpoints),
     .example = "127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420",
     .help = "Comma-separated addresses of cluster nodes, as HOST:PORT"},
    {"cluster", "discover-endpoints", setting_switch, MEMBER(discover_endpoints), .fallback = "yes",
     .help = "Whether to also connect to the addresses that the cluster's nodes advertise"},
    {"cluster", "certificate", setting_text, MEMBER(certificate), .example = "/etc/lapse/agent.pem",
     .help = "Client certificate file for connections to the cluster (PEM)"},
    {"cluster", "key", setting_text, MEMBER(key), .example = "/etc/lapse/agent.key",
     .help = "Private key file of the client certificate (PEM)"},
    {"cluster", "ca-file", setting_text, MEMBER(ca_file), .example = "/etc/lapse/ca.pem",
     .help = "File with the trusted CA certificates (PEM)"},
    {"point", "id", set_id, MEMBER(id), .example = "web-${hostname}",
     .help = "Unique ID of this enforcement point; ${hostname} expands to the machine's host name"},
    {"point", "lease-ms", setting_number, MEMBER(lease_ms), .fallback = "3000", .min = LIMIT_LEASE_MS_MIN,
     .max = LIMIT_LEASE_MS_MAX,
     .help = "How long this enforcement point may allow access after it loses contact with the cluster"},
    {"point", "max-pause-ms", setting_number, MEMBER(pause_ms), .fallback = "0", .min = 0, .max = LIMIT_POINT_PAUSE_MS,
     .help = "Longest time for which this machine and its clocks may be paused, as in a live migration or VM snapshot"},
    {"point", "max-work-ms", set_max_work, MEMBER(max_work_ms), .fallback = "0", .max = LIMIT_MAX_WORK_MS_MAX,
     .accepted = "0, or a number from 1000 to 2592000000",
     .help = "Longest time that sessions or tool calls can continue after this point loses control of them; the "
             "cluster then attests their exposure (0: the default)"},
    {"point", "terminate-when-stale", setting_word, MEMBER(end_when_stale), .fallback = "default", .words = stale_words,
     .help = "Whether existing sessions are terminated when the lease expires: yes, no or default"},
    {"point", "max-stale-ms", setting_number, MEMBER(max_stale_ms), .fallback = "0", .max = LIMIT_MAX_STALE_MS,
     .help = "With terminate-when-stale = no, how long sessions continue after the lease expires (0: until their "
             "grants expire)"},
    {"point", "grants-max", setting_number, MEMBER(grants_max), .fallback = "1000000", .min = 1, .max = 4000000,
     .help = "Maximum number of grants in the in-memory cache"},
    {"point", "state-directory", setting_text, MEMBER(state_directory), .fallback = "",
     .example = "/var/lib/lapse-agent",
     .help = "Directory that stores the cluster's last known revision, audit log head and members across restarts"},
    {"metrics", "listen", set_address, MEMBER(metrics), .fallback = "",
     .accepted = "ADDRESS:PORT, [IPV6-ADDRESS]:PORT or unix:/PATH", .example = "127.0.0.1:7482",
     .help = "Listen address for /metrics (Prometheus), /healthz and /readyz"},
    {"metrics", "allow", set_readers, MEMBER(readers), .fallback = "", .example = "#192.0.2.10",
     .help = "Comma-separated networks that may read the metrics, in addition to loopback"},
    {"log", "level", setting_word, MEMBER(log_level), .fallback = "info", .words = log_level_names, .live = true,
     .help = "Log level: debug, info, warn or error"},
    {"log", "format", setting_word, MEMBER(log_format), .fallback = "text", .words = log_format_names, .live = true,
     .help = "Log format: text or json"},
    {.key = NULL},
#undef MEMBER
};

/* --- The file ----------------------------------------------------------------------------------------------------- */

lapse_result point_config_finish(const char *file, struct point_config *config, struct lapse_error *error)
{
    bool local = true;
    if (config->state_directory[0] != '\0') {
        (void)snprintf(config->guard_membership_file, sizeof config->guard_membership_file, "%s/members",
                       config->state_directory);
        (void)snprintf(config->client_membership_file, sizeof config->client_membership_file, "%s/members-unconfirmed",
                       config->state_directory);
    }
    if (config->metrics[0] == '\0' || (point_address_parse(config->metrics, &local) && local) || config->readers.n > 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "%s: metrics.listen is not a loopback address, so metrics.allow is required; set it to the "
                      "address of your monitoring system, or listen on 127.0.0.1",
                      file);
}

lapse_result point_config_resolve_stale(const char *file, struct point_config *config, enum end_when_stale fallback,
                                        struct lapse_error *error)
{
    if (config->end_when_stale == END_WHEN_STALE_DEFAULT)
        config->end_when_stale = fallback;
    if (config->end_when_stale == END_WHEN_STALE_NO || config->max_stale_ms == 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "%s: point.max-stale-ms has no effect, because sessions are terminated when the lease expires. "
                      "Set point.terminate-when-stale = no, or remove point.max-stale-ms",
                      file);
}

static lapse_result load_with_table(const char *file, const struct setting *table, const struct settings_part *others,
                                    size_t n, struct point_config *config, struct lapse_error *error)
{
    struct point_config loaded = {.endpoints = ""};
    struct settings_part parts[4] = {{table, &loaded}};
    CHECK(n < ARRAY_LEN(parts));
    memcpy(parts + 1, others, n * sizeof *others);
    settings_set_defaults(table, &loaded);
    lapse_result result = settings_read(file, parts, n + 1, error);
    if (lapse_is_ok(result))
        result = point_config_finish(file, &loaded, error);
    if (lapse_is_ok(result))
        *config = loaded;
    return result;
}

lapse_result point_config_load(const char *file, const struct settings_part *others, size_t n,
                               struct point_config *config, struct lapse_error *error)
{
    return load_with_table(file, point_settings, others, n, config, error);
}

lapse_result point_config_load_client(const char *file, const struct settings_part *others, size_t n,
                                      struct point_config *config, struct lapse_error *error)
{
    struct setting table[ARRAY_LEN(point_settings)];
    size_t n_retained = 0;
    for (size_t i = 0; i < ARRAY_LEN(point_settings); i++)
        if (point_settings[i].key == NULL || strcmp(point_settings[i].section, "point") != 0)
            table[n_retained++] = point_settings[i];
    return load_with_table(file, table, others, n, config, error);
}

struct tls_files point_config_files(const struct point_config *config)
{
    return (struct tls_files){.certificate = config->certificate, .key = config->key, .ca_file = config->ca_file};
}

lapse_result point_config_check(const struct point_config *config, struct lapse_error *error)
{
    const struct tls_files files = point_config_files(config);
    struct tls_identity *identity = NULL;
    struct lapse_error inner;
    lapse_result result = tls_identity_load(&files, &identity, &inner);
    tls_identity_unref(identity);
    if (lapse_is_ok(result))
        return result;
    /* The other codes mean that a later start succeeds once the files have been written or renewed. */
    return lapse_fail(error, result.code == LAPSE_INVALID_ARGUMENT ? LAPSE_FAILED_PRECONDITION : result.code,
                      "[cluster] %s", inner.message);
}

lapse_result point_set_resource(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    lapse_result result = resource_validate(slice_str(value), false, error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

lapse_result point_set_action(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    lapse_result result = action_validate(slice_str(value), error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

bool point_list_has(const char *list, const char *item)
{
    for (size_t len; *(list += strspn(list, ", ")) != '\0'; list += len) {
        len = strcspn(list, ", ");
        if (slice_equal(slice_of(list, len), slice_str(item)))
            return true;
    }
    return false;
}
