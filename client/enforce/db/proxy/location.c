#include "client/enforce/db/proxy/location.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "base/sha256.h"

#define RECORD_FORMAT "{ss ss ss ss ss ss}"

/* Identifies the process that has written a record. */
struct writer {
    char host[sizeof(struct point_host)];
    char boot_id[CLOCK_BOOT_ID_SIZE];
};

static struct writer describe_writer(void)
{
    struct writer writer;
    struct point_host host;
    point_host_read(&host);
    (void)snprintf(writer.host, sizeof writer.host, "%s %s", host.name, host.machine_id);
    clock_boot_id(writer.boot_id);
    return writer;
}

static void format_path(const struct proxy_location *location, char path[PATH_MAX])
{
    const struct slice pieces[] = {slice_of(location->database->name, strlen(location->database->name) + 1),
                                   slice_str(location->address)};
    uint8_t hash[SHA256_BYTES];
    sha256_of(pieces, ARRAY_LEN(pieces), hash);
    const int len = snprintf(path, PATH_MAX, "%s/server-", location->state_directory);
    slice_to_hex(slice_of(hash, 8), path + len);
}

static void save_record(const struct proxy_location *location)
{
    char path[PATH_MAX];
    struct lapse_error error;
    if (location->state_directory[0] == '\0')
        return;
    format_path(location, path);
    const struct writer writer = describe_writer();
    json_t *record = json_pack(RECORD_FORMAT, "fingerprint", location->fingerprint, "label", location->label, "host",
                               location->host.name, "machine_id", location->host.machine_id, "writer", writer.host,
                               "boot_id", writer.boot_id);
    char *text = json_dumps(record, JSON_COMPACT);
    if (text != NULL && !lapse_is_ok(replace_file(path, slice_str(text), (struct replace_options){0}, &error)))
        log_warn("cannot record the database server in the state directory", LOG_STR("error", error.message));
    free(text);
    json_decref(record);
}

/* Adopts the record, unless the address leads to another server. Adopts the host only on the same machine. */
static void load_record(struct proxy_location *location)
{
    char path[PATH_MAX];
    const char *fingerprint, *label, *host, *machine_id, *writer, *boot_id;
    if (location->state_directory[0] == '\0')
        return;
    format_path(location, path);
    const struct writer own = describe_writer();
    json_t *record = json_load_file(path, 0, NULL);
    if (json_unpack(record, RECORD_FORMAT, "fingerprint", &fingerprint, "label", &label, "host", &host, "machine_id",
                    &machine_id, "writer", &writer, "boot_id", &boot_id) == 0 &&
        (location->fingerprint[0] == '\0' || strcmp(location->fingerprint, fingerprint) == 0)) {
        const bool is_same_machine =
            strcmp(writer, own.host) == 0 || (boot_id[0] != '\0' && strcmp(boot_id, own.boot_id) == 0);
        (void)snprintf(location->fingerprint, sizeof location->fingerprint, "%s", fingerprint);
        (void)snprintf(location->label, sizeof location->label, "%s", label);
        if (is_same_machine) {
            (void)snprintf(location->host.name, sizeof location->host.name, "%s", host);
            (void)snprintf(location->host.machine_id, sizeof location->host.machine_id, "%s", machine_id);
        }
    }
    json_decref(record);
}

static lapse_result query_fingerprint(const struct proxy_location *location, PGconn *connection,
                                      char fingerprint[FINGERPRINT_SIZE], struct lapse_error *error)
{
    static const char sql[] =
        "select concat_ws('-', system_identifier, current_setting('port'), case when $1::bool then"
        " host(inet_server_addr()) when pg_is_in_recovery() then extract(epoch from stats_reset)::text"
        " else left(pg_walfile_name(pg_current_wal_lsn()), 8) end) from pg_control_system(), pg_stat_archiver";
    const char *const is_one_of_several[] = {strcmp(location->address, location->database->server) != 0 ? "t" : "f"};
    return server_query_value(connection, sql, is_one_of_several, 1, fingerprint, FINGERPRINT_SIZE, error);
}

void proxy_location_identify(struct proxy_location *location)
{
    const struct server_login login = {
        .role = location->database->control, .application = "lapse proxy: scan", .at = location->address};
    struct lapse_error ignored;
    PGconn *connection = NULL;
    uint8_t random[16];
    if (lapse_is_ok(server_connect(location->database, &login, &connection, &ignored)) &&
        lapse_is_ok(query_fingerprint(location, connection, location->fingerprint, &ignored)))
        memcpy(location->label, location->fingerprint, sizeof location->label);
    PQfinish(connection);
    point_host_read(&location->host);
    load_record(location);
    if (location->fingerprint[0] != '\0') {
        save_record(location);
        return;
    }
    random_bytes(random, sizeof random);
    slice_to_hex(slice_of(random, sizeof random), location->label);
    log_warn("cannot identify the database server; this process cannot resolve the exposures of earlier processes",
             LOG_STR("database", location->database->name), LOG_STR("server", location->address));
}

void proxy_location_add(const struct proxy_location *location, struct server_locations *locations)
{
    const struct proxy_database *database = location->database;
    const bool is_local = proxy_database_is_local(database) || server_host_is_local(location->address);
    char name[3 * AGENT_PATH_SIZE];
    (void)snprintf(name, sizeof name, "postgresql:%s/%s,server=%s", location->address, database->database,
                   location->label);
    for (uint32_t i = 0; i < database->n_roles; i++)
        server_locations_add(locations, database->resource, name, is_local ? &location->host : NULL, "login",
                             database->roles[i].name);
}

lapse_result proxy_location_verify(struct proxy_location *location, PGconn *connection, bool *has_moved,
                                   struct lapse_error *error)
{
    char fingerprint[FINGERPRINT_SIZE];
    const lapse_result result = query_fingerprint(location, connection, fingerprint, error);
    if (!lapse_is_ok(result))
        return result;
    if (location->fingerprint[0] == '\0') {
        memcpy(location->fingerprint, fingerprint, sizeof fingerprint);
        save_record(location);
    }
    *has_moved = strcmp(location->fingerprint, fingerprint) != 0;
    return result;
}
