/* The provisioner's scan for standing access. It scans only a database's first server, because the others replicate its
 * accounts. */
#include <libpq-fe.h>
#ifdef LAPSE_MARIADB
#include <mysql.h>
#endif

#include "client/limits.h"
#include "client/integrations/provisioner/connect.h"
#include "client/integrations/provisioner/origin.h"
#include "client/integrations/provisioner/provisioner.h"
#include "client/integrations/provisioner/scanner/servers.h"

#ifdef LAPSE_MARIADB
#define BY_HAND_MAX (512u * 1024)

/* Collects the MariaDB accounts that got a managed role outside Lapse. A server restart erases the markers that
 * attribute roles to the provisioner, so an unmarked role counts as Lapse's if an active grant allows it. A grant in a
 * final state is not enough, because the provisioner does not remove a role that came from outside Lapse. */
struct by_hand {
    const struct provisioner_database *database;
    struct origin origin;
    struct buf list;
    lapse_result result;
    struct lapse_error error;
};

static void on_access(void *arg, const struct server_access *found)
{
    struct by_hand *by_hand = arg;
    bool is_a_grant = false;
    if (found->is_ours || !lapse_is_ok(by_hand->result))
        return;
    by_hand->result = origin_is_a_grant(&by_hand->origin, by_hand->database, found, &is_a_grant, &by_hand->error);
    if (lapse_is_ok(by_hand->result) && !is_a_grant &&
        !lapse_is_ok(standing_add_manual_grant(&by_hand->list, found->account, found->role)))
        by_hand->result = lapse_fail(&by_hand->error, LAPSE_RESOURCE_EXHAUSTED,
                                     "too many accounts were granted the managed roles outside Lapse");
}

static lapse_result scan_mariadb(const struct provisioner_database *database, const struct point_config *point,
                                 const struct standing_own *own, struct scanner_findings *findings,
                                 struct lapse_error *error)
{
    struct by_hand by_hand = {
        .database = database, .origin = {.point = point, .only_active = true}, .result = lapse_ok()};
    struct server *server = server_mariadb.open(database, NULL);
    MYSQL *connection = NULL;
    buf_init(&by_hand.list, BY_HAND_MAX);
    lapse_result result = server_mariadb.list(server, on_access, &by_hand, error);
    server_mariadb.close(server);
    origin_close(&by_hand.origin);
    if (lapse_is_ok(result) && !lapse_is_ok(by_hand.result))
        result =
            lapse_fail(error, LAPSE_UNAVAILABLE, "cannot determine which role memberships come from Lapse grants: %s",
                       by_hand.error.message);
    if (lapse_is_ok(result))
        result = connect_mariadb(database->server, LIMIT_STANDING_STATEMENT_MS / 1000, &connection, error);
    if (lapse_is_ok(result)) {
        result = standing_scan_mariadb(connection, own, buf_slice(&by_hand.list), findings, error);
        mysql_close(connection);
    }
    buf_free(&by_hand.list);
    return result;
}
#endif

static lapse_result scan_database(const void *section, const struct point_config *point,
                                  struct scanner_findings *findings, struct lapse_error *error)
{
    const struct provisioner_database *database = section;
    const struct standing_own own = {database->roles, database->n_roles, .gives_roles = true,
                                     .switches_logins = database->login, .people = database->people};
    PGconn *connection = NULL;
#ifdef LAPSE_MARIADB
    if (database->kind == PROVISIONER_MARIADB)
        return scan_mariadb(database, point, &own, findings, error);
#else
    (void)point;
#endif
    lapse_result result = connect_postgresql(database->server, "lapse provisioner: scan", &connection, error);
    if (lapse_is_ok(result))
        result = standing_scan_postgresql(connection, &own, findings, error);
    PQfinish(connection);
    return result;
}

static bool subject_of(const void *section, const char *account, char out[LIMIT_SUBJECT + 1])
{
    return provisioner_subject_of(section, account, out);
}

struct standing_target provisioner_standing_target(const struct provisioner_config *config, uint32_t i)
{
    const struct provisioner_database *database = &config->databases[i];
    static const struct standing_program program = {"provisioner",
                                                    sizeof *database,
                                                    offsetof(struct provisioner_database, resource),
                                                    offsetof(struct provisioner_database, standing),
                                                    scan_database,
                                                    subject_of};
    return (struct standing_target){&program, database, &config->point};
}
