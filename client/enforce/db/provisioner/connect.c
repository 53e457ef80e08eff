#include "client/enforce/db/provisioner/connect.h"

#include <libpq-fe.h>
#ifdef LAPSE_MARIADB
#include <mysql.h>
#endif
#include <stdio.h>

#include "base/check.h"
#include "client/enforce/common/config.h"
#include "client/enforce/db/postgres/pg_message.h"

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
    PGconn *made = PQconnectdbParams(keys, values, 1);
    if (PQstatus(made) != CONNECTION_OK) {
        pg_one_line(PQerrorMessage(made), line, sizeof line);
        PQfinish(made);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "PostgreSQL: %s", line);
    }
    (void)PQsetNoticeProcessor(made, ignore_notice, NULL);
    *connection = made;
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
    MYSQL *made = mysql_init(NULL);
    CHECK(made != NULL);
    (void)mysql_options(made, MYSQL_READ_DEFAULT_FILE, file);
    (void)mysql_options(made, MYSQL_READ_DEFAULT_GROUP, group == NULL ? "lapse" : group);
    (void)mysql_options(made, MYSQL_OPT_CONNECT_TIMEOUT, &timeout_s);
    (void)mysql_options(made, MYSQL_OPT_READ_TIMEOUT, &timeout_s);
    (void)mysql_options(made, MYSQL_OPT_WRITE_TIMEOUT, &timeout_s);
    (void)mysql_options(made, MYSQL_SET_CHARSET_NAME, "utf8mb4");
    (void)mysql_options(made, MYSQL_INIT_COMMAND, limit);
    if (mysql_real_connect(made, NULL, NULL, NULL, NULL, 0, NULL, CLIENT_MULTI_STATEMENTS) != NULL) {
        *connection = made;
        return lapse_ok();
    }
    lapse_result result = lapse_fail(error, LAPSE_UNAVAILABLE, "MariaDB can't be reached: %s", mysql_error(made));
    mysql_close(made);
    return result;
}
#endif
