/* The proxy's scan for standing access. It uses an additional connection, as the role that terminates sessions. */
#include "client/integrations/proxy/proxy.h"
#include "client/integrations/proxy/server.h"
#include "client/integrations/proxy/standing_query.h"

static lapse_result scan_database(const void *section, const struct point_config *point,
                                  struct scanner_findings *findings, struct lapse_error *error)
{
    const struct proxy_database *database = section;
    const struct server_login login = {.role = database->control, .application = "lapse proxy: scan"};
    const struct standing_own own = {database->roles, database->n_roles, .people = ""};
    PGconn *connection = NULL;
    (void)point;
    lapse_result result = server_connect(database, &login, &connection, error);
    if (lapse_is_ok(result))
        result = standing_scan_postgresql(connection, &own, findings, error);
    PQfinish(connection);
    return result;
}

static bool subject_of(const void *section, const char *account, char out[LIMIT_SUBJECT + 1])
{
    return databases_subject_of(((const struct proxy_database *)section)->user, account, out);
}

struct standing_target proxy_standing_target(const struct proxy_config *config, uint32_t i)
{
    const struct proxy_database *database = &config->databases[i];
    static const struct standing_program program = {"proxy",
                                                    sizeof *database,
                                                    offsetof(struct proxy_database, resource),
                                                    offsetof(struct proxy_database, standing),
                                                    scan_database,
                                                    subject_of};
    return (struct standing_target){&program, database, &config->point};
}
