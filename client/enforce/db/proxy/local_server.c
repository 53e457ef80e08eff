#include "client/enforce/db/proxy/local_server.h"

#include <fcntl.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/replace_file.h"
#include "base/sha256.h"
#include "client/enforce/db/postgres/pg_elsewhere.h"

#define FACT_SIZE 160
#define RECORD_FORMAT "{ss ss ss ss ss}"

struct server_facts {
    char identity[FACT_SIZE]; /* The result of pg_server_identity. */
    char instance[FACT_SIZE]; /* The system identifier, port and role, which a restart does not change. */
    char route[FACT_SIZE];    /* The boot ID, and the socket's directory or the network namespace; "" if unknown. */
};

static void format_path(const struct local_server *server, char path[PATH_MAX])
{
    const struct slice pieces[] = {slice_of(server->database->name, strlen(server->database->name) + 1),
                                   slice_str(server->address)};
    uint8_t hash[SHA256_BYTES];
    sha256_of(pieces, ARRAY_LEN(pieces), hash);
    const int len = snprintf(path, PATH_MAX, "%s/server-", server->state_directory);
    slice_to_hex(slice_of(hash, 8), path + len);
}

static void read_route(const struct local_server *server, char route[FACT_SIZE])
{
    char boot[CLOCK_BOOT_ID_SIZE], path[AGENT_PATH_SIZE] = "/proc/self/ns/net";
    struct statx file = {0};
    if (proxy_database_is_local(server->database)) {
        (void)snprintf(path, sizeof path, "%s", server->address + strlen("unix:"));
        strrchr(path, '/')[1] = '\0';
    }
    clock_boot_id(boot);
    route[0] = '\0';
    /* The creation time distinguishes directories that have reused an inode. Some file systems report none. */
    if (boot[0] != '\0' && statx(AT_FDCWD, path, 0, STATX_INO | STATX_BTIME, &file) == 0)
        (void)snprintf(route, FACT_SIZE, "%s %u:%u %" PRIu64 " %" PRId64 ".%09u", boot, file.stx_dev_major,
                       file.stx_dev_minor, (uint64_t)file.stx_ino, (int64_t)file.stx_btime.tv_sec,
                       file.stx_btime.tv_nsec);
}

static lapse_result query_facts(PGconn *connection, struct server_facts *facts, struct lapse_error *error)
{
    static const char instance[] = "select concat_ws(' ', system_identifier, current_setting('port'), "
                                   "pg_is_in_recovery()) from pg_control_system()";
    lapse_result result =
        server_query_value(connection, pg_server_identity, NULL, 0, facts->identity, FACT_SIZE, error);
    if (lapse_is_ok(result))
        result = server_query_value(connection, instance, NULL, 0, facts->instance, FACT_SIZE, error);
    return result;
}

static bool is_recorded_server(const struct local_server *server, const char *identity, const char *instance,
                               const char *route)
{
    const struct server_login login = {
        .role = server->database->control, .application = "lapse proxy: scan", .at = server->address};
    struct server_facts facts;
    struct lapse_error error;
    PGconn *connection = NULL;
    const bool is_reachable = lapse_is_ok(server_connect(server->database, &login, &connection, &error)) &&
                              lapse_is_ok(query_facts(connection, &facts, &error));
    PQfinish(connection);
    read_route(server, facts.route);
    if (is_reachable && strcmp(facts.identity, identity) == 0)
        return true;
    return route[0] != '\0' && strcmp(facts.route, route) == 0 &&
           (!is_reachable || strcmp(facts.instance, instance) == 0);
}

void local_server_choose_host(const struct local_server *server, struct point_host *host)
{
    char path[PATH_MAX];
    const char *name, *machine_id, *identity, *instance, *route;
    point_host_read(host);
    if (server->state_directory[0] == '\0')
        return;
    format_path(server, path);
    json_t *record = json_load_file(path, 0, NULL);
    const bool has_host_changed = json_unpack(record, RECORD_FORMAT, "host", &name, "machine_id", &machine_id,
                                              "identity", &identity, "instance", &instance, "route", &route) == 0 &&
                                  (strcmp(name, host->name) != 0 || strcmp(machine_id, host->machine_id) != 0);
    if (has_host_changed && is_recorded_server(server, identity, instance, route)) {
        (void)snprintf(host->name, sizeof host->name, "%s", name);
        (void)snprintf(host->machine_id, sizeof host->machine_id, "%s", machine_id);
    } else if (has_host_changed) {
        log_warn("the host and the database server differ from those of the previous process; its exposures stay open",
                 LOG_STR("database", server->database->name), LOG_STR("previous_host", name));
    }
    json_decref(record);
}

void local_server_record(const struct local_server *server, const struct point_host *host, PGconn *connection)
{
    char path[PATH_MAX];
    struct server_facts facts;
    struct lapse_error error;
    if (server->state_directory[0] == '\0' || !lapse_is_ok(query_facts(connection, &facts, &error)))
        return;
    read_route(server, facts.route);
    format_path(server, path);
    json_t *record = json_pack(RECORD_FORMAT, "host", host->name, "machine_id", host->machine_id, "identity",
                               facts.identity, "instance", facts.instance, "route", facts.route);
    char *text = json_dumps(record, JSON_COMPACT);
    if (text != NULL && !lapse_is_ok(replace_file(path, slice_str(text), (struct replace_options){0}, &error)))
        log_warn("cannot record the database server in the state directory", LOG_STR("error", error.message));
    free(text);
    json_decref(record);
}
