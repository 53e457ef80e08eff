#include "client/enforce/db/proxy/leftovers.h"

#include <stdio.h>
#include <string.h>

#include "client/limits.h"
#include "client/enforce/db/postgres/pg_elsewhere.h"

/* Logs in as the role, because only its owner may roll a prepared transaction back. */
bool leftovers_roll_back_role(const struct proxy_database *database, const struct place *place, const char *role,
                              const char *since, const char *until, struct lapse_error *error)
{
    static const char next[] =
        "select format('rollback prepared %L', gid) from pg_prepared_xacts where owner = current_user"
        " and prepared between to_timestamp($1::float8) and to_timestamp($2::float8)"
        " and database = current_database() limit 1";
    const char *const times[] = {since, until};
    char sql[512], which[sizeof place->which];
    struct place own = {.n = 0};
    const struct server_login login = {.role = role, .application = "lapse proxy: rollback", .at = place->at};
    if (!lapse_is_ok(server_connect(database, &login, &own.connection, error)))
        return false;
    bool done = place_ask(&own, pg_which_server, NULL, 0, which, sizeof which, error);
    if (done && strcmp(which, place->which) != 0) {
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "the address now points to a different server");
        done = false;
    }
    while (done && (done = place_ask(&own, next, times, 2, sql, sizeof sql, error)) && sql[0] != '\0')
        done = place_ask(&own, sql, NULL, 0, which, sizeof which, error);
    PQfinish(own.connection);
    return done;
}

/* Adds the names of the remaining transactions to `error`, which holds the reason why they remain. */
static void name_transactions(struct place *place, const char *role, struct lapse_error *error)
{
    char roles[SERVER_NAMES_SIZE(1)] = "", what[200] = "", why[80];
    const char *const parameters[] = {roles};
    struct lapse_error ignored;
    (void)snprintf(why, sizeof why, "%.79s", error->message);
    (void)server_add_name(roles, sizeof roles, slice_str(role));
    (void)place_ask(place, pg_prepared_transactions, parameters, 1, what, sizeof what, &ignored);
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "a prepared transaction may still be open: %s (%s)", what, why);
}

/* A session that can switch to another role may have prepared transactions as that role, and these cannot be attributed
 * to a session. */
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
    (void)lapse_fail(error, LAPSE_UNAVAILABLE, "the session's role can switch to the role that owns it");
    name_transactions(place, owner, error);
    return true;
}

bool leftovers_roll_back(const struct proxy_database *database, struct place *place,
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
    else if (leftovers_roll_back_role(database, place, role, transactions->since, "infinity", error))
        return !is_left_as_another(place, whose, error);
    name_transactions(place, role, error);
    return false;
}
