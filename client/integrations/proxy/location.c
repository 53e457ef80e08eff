#include "client/integrations/proxy/location.h"

#include <stdio.h>

#include "base/check.h"
#include "base/log.h"
#include "client/integrations/common/pg_residual_access.h"

static bool is_listed(const struct proxy_location *location)
{
    return strcmp(location->address, location->database->server) != 0;
}

static lapse_result query_fingerprint(PGconn *connection, struct server_fingerprint *server, struct lapse_error *error)
{
    char text[SERVER_FINGERPRINT_SIZE];
    const lapse_result result = server_query_value(connection, pg_fingerprint, NULL, 0, text, sizeof text, error);
    if (lapse_is_ok(result) && !server_fingerprint_parse(text, server))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot identify the server from \"%s\"", text);
    return result;
}

void proxy_location_identify(struct proxy_location *location)
{
    const struct server_login login = {
        .role = location->database->control, .application = "lapse proxy: scan", .at = location->address};
    struct server_record *record = &location->record;
    struct server_fingerprint server = {.system = ""};
    char name[SERVER_FINGERPRINT_SIZE] = "";
    struct lapse_error ignored;
    PGconn *connection = NULL;
    CHECK(pthread_mutex_init(&location->file_lock, NULL) == 0 && pthread_mutex_init(&location->lock, NULL) == 0);
    if (lapse_is_ok(server_connect(location->database, &login, &connection, &ignored)) &&
        lapse_is_ok(query_fingerprint(connection, &server, &ignored)))
        server_fingerprint_name(&server, is_listed(location), name);
    PQfinish(connection);
    server_record_load(record, location->state_directory, location->database->name, location->address);
    if (!server_record_choose_label(record, &server, name, server_record_matches(record, &server, is_listed(location))))
        log_warn("cannot identify the database server; this process cannot resolve the exposures of earlier processes",
                 LOG_STR("database", location->database->name), LOG_STR("server", location->address));
}

void proxy_location_close(struct proxy_location *location)
{
    CHECK(pthread_mutex_destroy(&location->file_lock) == 0 && pthread_mutex_destroy(&location->lock) == 0);
}

void proxy_location_add(const struct proxy_location *location, struct server_locations *locations)
{
    const struct proxy_database *database = location->database;
    const bool is_local = proxy_database_is_local(database) || server_host_is_local(location->address);
    char name[3 * AGENT_PATH_SIZE + SERVER_FINGERPRINT_SIZE];
    (void)snprintf(name, sizeof name, "postgresql:%s/%s,server=%s", location->address, database->database,
                   location->record.label);
    /* The scan of a proxy without session roles can miss their backends. */
    const char *kind = database->has_session_roles ? "session-roles" : "login";
    for (uint32_t i = 0; i < database->n_roles; i++)
        server_locations_add(locations, database->resource, name, is_local ? &location->record.host : NULL, kind,
                             database->roles[i].name);
}

void proxy_location_save(struct proxy_location *location)
{
    CHECK(pthread_mutex_lock(&location->file_lock) == 0 && pthread_mutex_lock(&location->lock) == 0);
    struct server_record copy = location->record;
    location->record.needs_save = false;
    CHECK(pthread_mutex_unlock(&location->lock) == 0);
    if (copy.needs_save)
        server_record_save(&copy);
    CHECK(pthread_mutex_unlock(&location->file_lock) == 0);
}

bool proxy_location_note(struct proxy_location *location, const struct server_fingerprint *server)
{
    struct server_record *record = &location->record;
    bool moves = false;
    CHECK(pthread_mutex_lock(&location->lock) == 0);
    /* The watchdog's report about a server can arrive after a scan has found that server restarted. */
    if (!record->has_moved && !server_fingerprint_is_restart(server, &record->server, is_listed(location))) {
        moves =
            server_fingerprint_is_known(&record->server) && !server_record_matches(record, server, is_listed(location));
        record->has_moved = moves;
        server_record_update(record, server);
    }
    const bool needs_save = record->needs_save;
    CHECK(pthread_mutex_unlock(&location->lock) == 0);
    if (moves)
        proxy_location_save(location);
    return needs_save && !moves;
}

lapse_result proxy_location_verify(struct proxy_location *location, PGconn *connection, bool *has_moved,
                                   struct lapse_error *error)
{
    struct server_fingerprint server;
    const lapse_result result = query_fingerprint(connection, &server, error);
    if (!lapse_is_ok(result))
        return result;
    if (proxy_location_note(location, &server))
        proxy_location_save(location);
    CHECK(pthread_mutex_lock(&location->lock) == 0);
    *has_moved = location->record.has_moved;
    CHECK(pthread_mutex_unlock(&location->lock) == 0);
    return result;
}
