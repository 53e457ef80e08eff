#include "client/proxy/leftovers.h"

#include <stdio.h>
#include <string.h>

#include "client/limits.h"
#include "client/postgres/pg_elsewhere.h"

void leftovers_init(struct leftovers *leftovers, const struct proxy_database *database)
{
    leftovers->database = database;
    for (uint32_t i = 0; i < database->n_roles; i++)
        (void)server_add_name(leftovers->roles, sizeof leftovers->roles, slice_str(database->roles[i].name));
}

/* ---- Prepared transactions: they keep their locks, and whoever has the role can commit them */

/* Only its owner may roll one back, so that is who logs in. */
static bool roll_back(const struct leftovers *leftovers, const struct place *place, const char *role, const char *since,
                      struct lapse_error *error)
{
    static const char next[] =
        "select format('rollback prepared %L', gid) from pg_prepared_xacts where owner = current_user"
        " and prepared >= to_timestamp($1::float8) and database = current_database() limit 1";
    char sql[512], which[sizeof place->which];
    struct place own = {.n = 0};
    const struct server_login login = {.role = role, .application = "lapse proxy: watchdog", .at = place->at};
    if (!lapse_is_ok(server_connect(leftovers->database, &login, &own.connection, error)))
        return false;
    bool done = place_ask(&own, pg_which_server, NULL, 0, which, sizeof which, error);
    if (done && strcmp(which, place->which) != 0) {
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "the address leads to another server by now");
        done = false;
    }
    while (done && (done = place_ask(&own, next, &since, 1, sql, sizeof sql, error)) && sql[0] != '\0')
        done = place_ask(&own, sql, NULL, 0, which, sizeof which, error);
    PQfinish(own.connection);
    return done;
}

/* `error` says why they are left; names them, too. */
static void name(struct place *place, const char *role, struct lapse_error *error)
{
    char roles[SERVER_NAMES_SIZE(1)] = "", what[200] = "", why[80];
    const char *const parameters[] = {roles};
    struct lapse_error ignored;
    (void)snprintf(why, sizeof why, "%.79s", error->message);
    (void)server_add_name(roles, sizeof roles, slice_str(role));
    (void)place_ask(place, pg_prepared_transactions, parameters, 1, what, sizeof what, &ignored);
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "a prepared transaction may go on: %s (%s)", what, why);
}

/* Whoever can become another role can have prepared some as that, and whose those are can't be known. */
static bool is_left_as_another(struct place *place, const char *const whose[2], struct lapse_error *error)
{
    static const char others[] =
        "select p.owner from pg_prepared_xacts p join pg_roles r on r.oid = $1::oid where p.owner <> r.rolname"
        " and pg_has_role(r.oid, p.owner, 'member') and p.prepared >= to_timestamp($2::float8)"
        " and p.database = current_database() limit 1";
    char owner[LIMIT_DATABASE_NAME + 1];
    if (!place_ask(place, others, whose, 2, owner, sizeof owner, error))
        return true;
    if (owner[0] == '\0')
        return false;
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "the session's role can become its owner");
    name(place, owner, error);
    return true;
}

bool leftovers_roll_back(const struct leftovers *leftovers, struct place *place,
                         const struct left_transactions *transactions, struct lapse_error *error)
{
    static const char left[] = "select r.rolname from pg_prepared_xacts p join pg_roles r on r.rolname = p.owner"
                               " where r.oid = $1::oid and p.prepared >= to_timestamp($2::float8)"
                               " and p.database = current_database() limit 1";
    char role[LIMIT_DATABASE_NAME + 1], number[16];
    const char *const whose[] = {number, transactions->since};
    (void)snprintf(number, sizeof number, "%u", transactions->role);
    if (!place_ask(place, left, whose, 2, role, sizeof role, error))
        return false;
    if (role[0] == '\0')
        return !is_left_as_another(place, whose, error);
    if (transactions->may_be_others)
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "another session that has prepared transactions is open");
    else if (roll_back(leftovers, place, role, transactions->since, error))
        return !is_left_as_another(place, whose, error);
    name(place, role, error);
    return false;
}

/* ---- After a crash */

/* While another proxy's watchdog is at this database, what is there may be its. */
#define ALONE                                                                                                          \
    " and not exists (select from pg_stat_activity other"                                                              \
    " where other.usename = current_user and other.datname = current_database()"                                       \
    " and other.pid <> pg_backend_pid() and other.application_name = 'lapse proxy: watchdog')"

static bool end_sessions(struct leftovers *leftovers, struct place *place, struct lapse_error *error)
{
    static const char all[] =
        "select '{' || string_agg(pid::text, ',') || '}', count(pg_terminate_backend(pid)) from pg_stat_activity"
        " where usename = any($1::text[]) and datname = current_database()" ALONE;
    static const char these[] = "select string_agg(pid::text, ','), count(pg_terminate_backend(pid))"
                                " from pg_stat_activity where usename = any($1::text[]) and pid = any($2::int[])";
    char still[16];
    const char *const parameters[] = {leftovers->roles, leftovers->pids};
    if (leftovers->pids[0] == '\0')
        return place_ask(place, all, parameters, 1, leftovers->pids, sizeof leftovers->pids, error) &&
               leftovers->pids[0] == '\0';
    return place_ask(place, these, parameters, 2, still, sizeof still, error) && still[0] == '\0';
}

bool leftovers_settle(struct leftovers *leftovers, struct place *place, struct lapse_error *error)
{
    static const char any[] = "select owner from pg_prepared_xacts where owner = any($1::text[])"
                              " and database = current_database()" ALONE " limit 1";
    const char *const parameters[] = {leftovers->roles};
    char role[LIMIT_DATABASE_NAME + 1] = "";
    bool done = end_sessions(leftovers, place, error);
    while (place->prepares && done && (done = place_ask(place, any, parameters, 1, role, sizeof role, error)) &&
           role[0] != '\0')
        done = roll_back(leftovers, place, role, "0", error);
    return done;
}
