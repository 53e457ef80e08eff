#include "client/integrations/provisioner/connect.h"

#include <libpq-fe.h>
#ifdef LAPSE_MARIADB
#include <mysql.h>
#endif
#include <stdio.h>

#include "base/check.h"
#include "client/point/config.h"
#include "client/lib/postgres/pg_message.h"

static void ignore_notice(void *arg, const char *message)
{
    (void)arg, (void)message;
}

lapse_result connect_postgresql(const char *address, const char *application, PGconn **connection,
                                struct lapse_error *error)
{
    const char *const keys[] = {"connect_timeout", "fallback_application_name", "dbname", NULL};
    const char *const values[] = {"2", application, address, NULL};
    char line[LAPSE_ERROR_MESSAGE_SIZE];
    PGconn *opened = PQconnectdbParams(keys, values, 1);
    if (PQstatus(opened) != CONNECTION_OK) {
        pg_one_line(PQerrorMessage(opened), line, sizeof line);
        PQfinish(opened);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "PostgreSQL: %s", line);
    }
    (void)PQsetNoticeProcessor(opened, ignore_notice, NULL);
    *connection = opened;
    return lapse_ok();
}

#ifdef LAPSE_MARIADB
/* server = FILE [GROUP] */
lapse_result connect_mariadb(const char *address, unsigned timeout_s, MYSQL **connection, struct lapse_error *error)
{
    char file[AGENT_PATH_SIZE], limit[64];
    (void)snprintf(file, sizeof file, "%s", address);
    char *group = strchr(file, ' ');
    if (group != NULL)
        *group++ = '\0';
    (void)snprintf(limit, sizeof limit, "SET max_statement_time = %u, sql_mode = ''", timeout_s);
    MYSQL *opened = mysql_init(NULL);
    CHECK(opened != NULL);
    (void)mysql_options(opened, MYSQL_READ_DEFAULT_FILE, file);
    (void)mysql_options(opened, MYSQL_READ_DEFAULT_GROUP, group == NULL ? "lapse" : group);
    (void)mysql_options(opened, MYSQL_OPT_CONNECT_TIMEOUT, &timeout_s);
    (void)mysql_options(opened, MYSQL_OPT_READ_TIMEOUT, &timeout_s);
    (void)mysql_options(opened, MYSQL_OPT_WRITE_TIMEOUT, &timeout_s);
    (void)mysql_options(opened, MYSQL_SET_CHARSET_NAME, "utf8mb4");
    (void)mysql_options(opened, MYSQL_INIT_COMMAND, limit);
    if (mysql_real_connect(opened, NULL, NULL, NULL, NULL, 0, NULL, CLIENT_MULTI_STATEMENTS) != NULL) {
        *connection = opened;
        return lapse_ok();
    }
    lapse_result result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot connect to MariaDB: %s", mysql_error(opened));
    mysql_close(opened);
    return result;
}
#endif
