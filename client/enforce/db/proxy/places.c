#include "client/enforce/db/proxy/places.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/enforce/db/postgres/pg_elsewhere.h"
#include "client/enforce/db/postgres/pg_locks.h"

/* Timeout of an attempt to reconnect to a lost server. */
#define RECONNECT_TIMEOUT_MS 5000

static void drop_connection(struct place *place)
{
    if (place->connection != NULL)
        place->lost_ms = clock_boot_ms();
    PQfinish(place->connection);
    place->connection = NULL;
}

/* Reserves the locks, as explained in client/enforce/db/postgres/pg_locks.h. */
static bool keep_locks(struct place *place, struct lapse_error *error)
{
    static const char *const steps[] = {pg_locks_no_timeout, "begin", pg_locks_take};
    place->keeps_locks = true;
    for (size_t i = 0; i < ARRAY_LEN(steps) && place->keeps_locks; i++)
        place->keeps_locks = lapse_is_ok(server_ask(place->connection, steps[i], NULL, 0, NULL, 0, error));
    return place->keeps_locks;
}

/* If the lock table is full, the connection keeps working without the locks while the roles remain in its catalog
 * cache. */
static void renew_locks(struct place *place)
{
    struct lapse_error ignored;
    lapse_result result = server_ask(place->connection, "rollback", NULL, 0, NULL, 0, &ignored);
    if (lapse_is_ok(result) && !keep_locks(place, &ignored))
        result = server_ask(place->connection, "rollback", NULL, 0, NULL, 0, &ignored);
    if (!lapse_is_ok(result))
        drop_connection(place);
}

bool place_ask(struct place *place, const char *sql, const char *const *parameters, int n, char *value, size_t size,
               struct lapse_error *error)
{
    if (place->connection == NULL)
        return false;
    lapse_result result = lapse_ok();
    if (place->keeps_locks) /* Otherwise its open transaction would keep seeing an old list of sessions. */
        result = server_ask(place->connection, "select pg_stat_clear_snapshot()", NULL, 0, NULL, 0, error);
    if (lapse_is_ok(result))
        result = server_ask(place->connection, sql, parameters, n, value, size, error);
    if (lapse_is_ok(result))
        return true;
    if (result.code != LAPSE_RESOURCE_EXHAUSTED)
        drop_connection(
            place); /* Keep the connection if the server is out of memory, because it would reject a new one. */
    else if (place->keeps_locks)
        renew_locks(place);
    return false;
}

void places_give_way(struct places *places)
{
    char pid[16];
    struct lapse_error error;
    if (clock_boot_ms() < places->give_way_ms)
        return;
    places->give_way_ms = clock_boot_ms() + PG_LOCKS_GIVE_WAY_MS;
    for (int i = 0; i < PLACES_MAX; i++) {
        struct place *place = &places->items[i];
        if (place_ask(place, pg_locks_in_the_way, NULL, 0, pid, sizeof pid, &error) &&
            (pid[0] != '\0' || !place->keeps_locks))
            renew_locks(place);
        if (place->connection != NULL)
            PQclear(PQexec(place->connection, "select")); /* Use the simple protocol, which releases the snapshot. */
    }
}

/* Returns false if the server has closed the connection. An idle connection detects that only when it is polled. */
static bool is_connected(struct place *place)
{
    if (place->connection != NULL && PQconsumeInput(place->connection) && PQstatus(place->connection) == CONNECTION_OK)
        return true;
    drop_connection(place);
    return false;
}

/* --- Inspecting a server ------------------------------------------------------------------------------------------ */

static bool find_problem(struct place *place, const struct proxy_database *database, struct lapse_error *error)
{
    static const char over_network[] = "select 'the Unix socket is forwarded over the network to ' || "
                                       "inet_server_addr() || '; set `server` to HOST:PORT'"
                                       " where inet_client_addr() is not null";
    char pid[16], fault[LAPSE_ERROR_MESSAGE_SIZE];
    const char *const parameters[] = {pid};
    (void)snprintf(pid, sizeof pid, "%d", PQbackendPID(place->connection));
    if (!place_ask(place, pg_pooler, parameters, 1, fault, sizeof fault, error))
        return true;
    if (fault[0] != '\0') {
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "%s. Set `server` to the address of the database server itself",
                         fault);
        return true;
    }
    if (!proxy_database_is_beside(database))
        return false;
    if (place_ask(place, over_network, NULL, 0, fault, sizeof fault, error) && fault[0] != '\0')
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "%s", fault);
    return place->connection == NULL || fault[0] != '\0';
}

static bool identify_server(struct place *place, struct lapse_error *error)
{
    static const char line[] = "select case when pg_is_in_recovery() then 'standby'"
                               " else left(pg_walfile_name(pg_current_wal_lsn()), 8) end";
    char max[16];
    bool known = place_ask(place, pg_which_server, NULL, 0, place->which, sizeof place->which, error) &&
                 place_ask(place, line, NULL, 0, place->line, sizeof place->line, error) &&
                 place_ask(place, pg_prepared_max, NULL, 0, max, sizeof max, error);
    place->prepares = known && max[0] != '\0';
    return known;
}

/* Validates and identifies the server. Takes ownership of the connection. */
static lapse_result inspect_server(const struct places *places, PGconn *connection, struct place *place,
                                   struct lapse_error *error)
{
    struct lapse_error fault;
    *place = (struct place){.connection = connection};
    const char *host = PQhost(connection);
    if (strchr(places->database->server, ',') != NULL)
        (void)snprintf(place->at, sizeof place->at, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host,
                       PQport(connection));
    if (!find_problem(place, places->database, &fault) && identify_server(place, &fault) && keep_locks(place, &fault))
        return lapse_ok();
    PQfinish(place->connection);
    return lapse_fail(error, LAPSE_UNAVAILABLE, "%s", fault.message);
}

/* Connects to the server that new sessions would reach. */
static lapse_result connect_current(const struct places *places, struct place *place, struct lapse_error *error)
{
    const struct server_login login = {.role = places->database->control, .application = places->application};
    PGconn *connection = NULL;
    lapse_result result = server_connect(places->database, &login, &connection, error);
    return lapse_is_ok(result) ? inspect_server(places, connection, place, error) : result;
}

/* --- Matching servers to slots ------------------------------------------------------------------------------------ */

static bool is_alive(struct place *place)
{
    char value[2];
    struct lapse_error error;
    return place_ask(place, "select 1", NULL, 0, value, sizeof value, &error) || place->connection != NULL;
}

/* Returns true if `fresh` is the same server after a restart, which has rolled back its transactions and closed all
 * sessions. A promoted standby has another timeline. Two standbys cannot be distinguished in this way. */
static bool has_restarted(struct place *old, const struct place *fresh)
{
    size_t id = strcspn(old->which, " ");
    return strncmp(old->which, fresh->which, id + 1) == 0 && strcmp(old->line, fresh->line) == 0 &&
           strcmp(old->line, "standby") != 0 && !is_alive(old);
}

static struct place *find_slot(struct places *places, const struct place *fresh)
{
    struct place *unused = NULL;
    for (int i = PLACES_MAX - 1; i >= 0; i--) {
        struct place *place = &places->items[i];
        if (place->which[0] == '\0')
            unused = place;
        else if (strcmp(place->which, fresh->which) == 0 || has_restarted(place, fresh))
            return place;
    }
    return unused;
}

/* Stores the server and takes ownership of its connection. Returns its slot, or -1 if none is free. */
static int store_server(struct places *places, struct place *fresh)
{
    struct place *place = find_slot(places, fresh);
    if (place == NULL || (place->connection != NULL && strcmp(place->which, fresh->which) == 0)) {
        PQfinish(fresh->connection);
        return place == NULL ? -1 : (int)(place - places->items);
    }
    PQfinish(place->connection);
    PQfinish(place->trying);
    fresh->n = place->n;
    fresh->anew = strcmp(place->which, fresh->which) != 0;
    *place = *fresh;
    return (int)(place - places->items);
}

/* --- The current server ------------------------------------------------------------------------------------------- */

lapse_result places_connect(struct places *places, struct lapse_error *error)
{
    struct place fresh;
    if (is_connected(&places->items[places->current]))
        return lapse_ok();
    lapse_result result = connect_current(places, &fresh, error);
    int kept = lapse_is_ok(result) ? store_server(places, &fresh) : -1;
    if (kept >= 0)
        places->current = kept;
    else if (lapse_is_ok(result))
        result = lapse_fail(error, LAPSE_UNAVAILABLE,
                            "the address has pointed to more than %d different servers, and the proxy cannot terminate "
                            "sessions on all of them",
                            PLACES_MAX);
    return result;
}

void places_look_anew(struct places *places)
{
    struct place fresh;
    struct lapse_error error;
    int kept = lapse_is_ok(connect_current(places, &fresh, &error)) ? store_server(places, &fresh) : -1;
    if (kept >= 0)
        places->current = kept;
}

void places_rename(struct places *places)
{
    char value[2];
    struct lapse_error error;
    for (int i = 0; i < PLACES_MAX; i++)
        if (places->items[i].connection != NULL)
            (void)place_ask(&places->items[i], "set application_name = 'lapse proxy: left alone'", NULL, 0, value,
                            sizeof value, &error);
}

/* --- Lost servers ------------------------------------------------------------------------------------------------- */

static void poll_reconnect(struct places *places, struct place *place)
{
    struct pollfd file = {.fd = PQsocket(place->trying),
                          .events = place->step == PGRES_POLLING_READING ? POLLIN : POLLOUT};
    struct lapse_error error;
    struct place fresh;
    if (poll(&file, 1, 0) <= 0)
        return;
    place->step = PQconnectPoll(place->trying);
    if (place->step != PGRES_POLLING_OK)
        return;
    PGconn *made = place->trying;
    place->trying = NULL;
    if (lapse_is_ok(inspect_server(places, made, &fresh, &error)))
        (void)store_server(places, &fresh);
}

/* Advances the reconnection. Returns true if it must be called again soon. */
static bool step_reconnect(struct places *places, struct place *place)
{
    if (clock_boot_ms() >= place->again_ms) {
        const struct server_login login = {
            .role = places->database->control, .application = places->application, .at = place->at};
        PQfinish(place->trying);
        place->trying = server_begin(places->database, &login);
        place->step = PGRES_POLLING_WRITING;
        place->again_ms = clock_boot_ms() + RECONNECT_TIMEOUT_MS;
    } else if (place->trying != NULL && PQstatus(place->trying) != CONNECTION_BAD) {
        poll_reconnect(places, place);
    }
    return place->trying != NULL && PQstatus(place->trying) != CONNECTION_BAD;
}

bool places_tend(struct places *places)
{
    bool more = false;
    for (int i = 0; i < PLACES_MAX; i++) {
        struct place *place = &places->items[i];
        if (place->which[0] == '\0' || i == places->current)
            continue;
        if (place->n > 0) {
            more = (!is_connected(place) && step_reconnect(places, place)) || more;
            continue;
        }
        PQfinish(place->connection);
        PQfinish(place->trying);
        *place = (struct place){.n = 0};
    }
    return more;
}
