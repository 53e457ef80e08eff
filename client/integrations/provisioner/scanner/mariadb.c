/* Scans all databases of a MariaDB server for standing access. The table of global privileges and locked accounts also
 * holds password hashes, so it is read through the view lapse.accounts, which lapse-provisioner(5) defines. */
#include <mysql.h>
#include <mysqld_error.h>
#include <stdio.h>

#include "client/limits.h"
#include "client/integrations/provisioner/scanner/servers.h"

#define STATEMENT_MAX (1024u * 1024)

/* Masks of global privileges. NEEDED has those that the provisioner requires (PROCESS, SHOW VIEW, CONNECTION ADMIN).
 * ADMIN_PRIVILEGES has those with which an account can obtain any other privilege (FILE, GRANT OPTION, SUPER, CREATE
 * USER, SET USER). */
#define NEEDED "(1 << 8 | 1 << 22 | 1 << 32)"
#define ADMIN_PRIVILEGES "(1 << 9 | 1 << 10 | 1 << 15 | 1 << 25 | 1 << 30)"
#define GLOBAL_RIGHTS                                                                                                  \
    "'SELECT', 'INSERT', 'UPDATE', 'DELETE', 'CREATE', 'DROP', 'RELOAD', 'SHUTDOWN', 'PROCESS', 'FILE', "              \
    "'GRANT OPTION', 'REFERENCES','INDEX', 'ALTER', 'SHOW DATABASES', 'SUPER', 'CREATE TEMPORARY TABLES', "            \
    "'LOCK TABLES', 'EXECUTE', 'REPLICATION SLAVE','BINLOG MONITOR', 'CREATE VIEW', 'SHOW VIEW', 'CREATE ROUTINE', "   \
    "'ALTER ROUTINE', 'CREATE USER', 'EVENT', 'TRIGGER','CREATE TABLESPACE', 'DELETE HISTORY', 'SET USER', "           \
    "'FEDERATED ADMIN', 'CONNECTION ADMIN', 'READ_ONLY ADMIN','REPLICATION SLAVE ADMIN', "                             \
    "'REPLICATION MASTER ADMIN', 'BINLOG ADMIN', 'BINLOG REPLAY', 'SLAVE MONITOR', 'SHOW CREATE ROUTINE'"
#define IF_HAS(column, name) "IF(" column "_priv = 'Y', '" name "', NULL)"
/* clang-format off */
#define DATABASE_RIGHTS \
    IF_HAS("Select", "SELECT") "," \
    IF_HAS("Insert", "INSERT") "," \
    IF_HAS("Update", "UPDATE") "," \
    IF_HAS("Delete", "DELETE") "," \
    IF_HAS("Create", "CREATE") "," \
    IF_HAS("Drop", "DROP") "," \
    IF_HAS("Grant", "GRANT OPTION") "," \
    IF_HAS("References", "REFERENCES") "," \
    IF_HAS("Index", "INDEX") "," \
    IF_HAS("Alter", "ALTER") "," \
    IF_HAS("Create_tmp_table", "CREATE TEMPORARY TABLES") "," \
    IF_HAS("Lock_tables", "LOCK TABLES") "," \
    IF_HAS("Create_view", "CREATE VIEW") "," \
    IF_HAS("Show_view", "SHOW VIEW") "," \
    IF_HAS("Create_routine", "CREATE ROUTINE") "," \
    IF_HAS("Alter_routine", "ALTER ROUTINE") "," \
    IF_HAS("Execute", "EXECUTE") "," \
    IF_HAS("Event", "EVENT") "," \
    IF_HAS("Trigger", "TRIGGER") "," \
    IF_HAS("Delete_history", "DELETE HISTORY")
/* clang-format on */

/* This follows the CTEs `given`, which lists Lapse's roles, and `by_hand`. Names are compared in hexadecimal to be
 * independent of their character set. A role has no host. */
static const char *const statement[] = {
    "accounts AS (SELECT User, Host, is_locked,"
    " access & ~IF(CONCAT(User, '@', Host) = CURRENT_USER(), " NEEDED " | @logins << 25, 0) AS access,"
    "  access & 0x3FFFFBFF = 0x3FFFFBFF AS has_all, CONCAT(User, '@', Host) = CURRENT_USER() AS is_me,"
    "  Host = '' AND HEX(User) IN (SELECT * FROM given) AS is_lapses FROM lapse.accounts),"
    "has(User, Host, Role, via, admin) AS (SELECT m.User, m.Host, m.Role, m.Role, m.Admin_option = 'Y'"
    " FROM mysql.roles_mapping m"
    "  WHERE NOT (HEX(m.Role) IN (SELECT * FROM given) AND m.Host <> ''"
    " AND (CONCAT(m.User, '@', m.Host) = CURRENT_USER()"
    "    OR m.Admin_option = 'N' AND CONCAT(HEX(m.User), '-', HEX(m.Role)) NOT IN (SELECT * FROM by_hand)))"
    "  UNION SELECT h.User, h.Host, m.Role, h.via, 0 FROM has h JOIN mysql.roles_mapping m ON m.User = h.Role"
    " AND m.Host = ''),"
    /* Exclude the provisioner's own read privileges, and the locked account mariadb.sys, which defines the view
     * mysql.user. */
    "on_tables AS (SELECT t.* FROM (SELECT User, Host, Db, Table_name, 'table' AS what, CONCAT(Table_name) AS name,"
    " CONCAT(Table_priv) AS rights FROM mysql.tables_priv WHERE Table_priv <> ''"
    "  UNION ALL SELECT User, Host, Db, Table_name, 'column', CONCAT(Table_name, '.', Column_name),"
    " CONCAT(Column_priv) FROM mysql.columns_priv"
    "  UNION ALL SELECT User, Host, Db, '', 'routine', CONVERT(Routine_name USING utf8mb3) COLLATE utf8mb3_bin,"
    " CONCAT(Proc_priv) FROM mysql.procs_priv) t LEFT JOIN accounts a USING (User, Host)"
    "  WHERE NOT (a.is_locked IS TRUE AND t.User = 'mariadb.sys' AND t.Db = 'mysql' AND t.Table_name = 'global_priv')"
    "  AND NOT (a.is_me IS TRUE AND t.rights = 'Select'"
    " AND (CONCAT(t.Db, '.', t.Table_name) IN ('mysql.roles_mapping', 'mysql.db', 'mysql.tables_priv',"
    "    'mysql.columns_priv', 'mysql.procs_priv', 'mysql.proxies_priv', 'performance_schema.threads',"
    " 'lapse.accounts')"
    "    OR t.what = 'column' AND t.Db = 'mysql' AND t.name NOT IN ('user.Password', 'user.authentication_string')"
    " AND t.Table_name IN ('user', 'event', 'proc')))),"
    /* Merge many similar rows into one finding, so that one application does not fill the list. */
    "counted AS (SELECT *, COUNT(*) OVER (PARTITION BY User, Host, Db, what, rights) AS n FROM on_tables),"
    /* Rows written to the grant tables become privileges at the server's next start. */
    "writes_rights AS (SELECT User, Host FROM accounts WHERE access & (1 << 1 | 1 << 2)"
    "  UNION SELECT User, Host FROM mysql.db WHERE 'mysql' LIKE Db AND 'Y' IN (Insert_priv, Update_priv)"
    "  UNION SELECT User, Host FROM on_tables WHERE Db = 'mysql' AND rights RLIKE 'Insert|Update'"
    "    AND Table_name IN ('global_priv', 'user', 'db', 'tables_priv', 'columns_priv', 'procs_priv', 'proxies_priv',"
    " 'roles_mapping', 'proc', 'event')),"
    "mighty AS (SELECT User, Host FROM accounts WHERE access & " ADMIN_PRIVILEGES " UNION SELECT *"
    " FROM writes_rights),",

    "held(kind, User, Host, detail) AS ("
    "  SELECT 1, User, Host, CAST(CONCAT('has ',"
    " REPLACE(MAKE_SET(access & " ADMIN_PRIVILEGES ", " GLOBAL_RIGHTS "), ',', ', ')) AS BINARY) FROM accounts"
    " WHERE access & " ADMIN_PRIVILEGES
    "  UNION SELECT 6, User, Host, CONCAT(REPLACE(MAKE_SET(access & ~" ADMIN_PRIVILEGES ", " GLOBAL_RIGHTS "), ',', ',"
    " '), ' on all databases') FROM accounts WHERE access & ~" ADMIN_PRIVILEGES
    "  UNION SELECT 1, User, Host, 'may change the privilege tables in the database mysql' FROM writes_rights"
    "  UNION SELECT IF((Role, '') IN (SELECT * FROM mighty), 1, 3), User, Host, CONCAT('is a member of ', Role,"
    " IF(via <> Role, CONCAT(' through ', via), ''), IF(admin, ' WITH ADMIN OPTION', ''))"
    "    FROM has WHERE HEX(Role) <> @people OR admin"
    "  UNION SELECT IF(Proxied_user = '' OR Proxied_user IN (SELECT User FROM mighty), 1, 3), User, Host,"
    "    CONCAT('may log in as ', IF(Proxied_user = '', 'any user', CONCAT(Proxied_user, '@', Proxied_host)),"
    " ' by PROXY') FROM mysql.proxies_priv",

    "  UNION SELECT 6, User, Host, CONCAT(CONCAT_WS(', ', " DATABASE_RIGHTS "), ' on database ', Db) FROM mysql.db"
    "  UNION SELECT 6, User, Host, CONCAT(UPPER(REPLACE(rights, ',', ', ')), ' on ',"
    " IF(n > 20, CONCAT(n, ' ', what, 's in database ', Db), CONCAT(what, ' ', Db, '.', name))) FROM counted),"
    /* A superuser has every privilege, and gets a single finding. An account without privileges sees nothing when it
     * logs in. A privilege can apply even if no account has exactly its user and host. */
    "found(kind, User, Host, detail) AS ("
    "  SELECT kind, User, Host, detail FROM held LEFT JOIN accounts USING (User, Host)"
    " WHERE (has_all OR is_lapses) IS NOT TRUE"
    "  UNION SELECT 1, User, Host, 'is a superuser' FROM accounts WHERE has_all AND NOT is_lapses"
    "  UNION SELECT 2, User, Host, 'may log in' FROM accounts WHERE Host <> '' AND NOT (is_locked OR is_me OR has_all)"
    "    AND (User = '' OR (User, Host) IN (SELECT User, Host FROM held)) AND NOT (@logins AND (User, Host) IN"
    "      (SELECT User, Host FROM mysql.roles_mapping WHERE HEX(Role) IN (SELECT * FROM given) AND Admin_option = 'N'"
    "       AND CONCAT(HEX(User), '-', HEX(Role)) NOT IN (SELECT * FROM by_hand)))"
    "  UNION SELECT 7, User, Host, '' FROM accounts WHERE Host <> '' AND NOT (is_locked OR is_me))"
    "SELECT kind, IF(User = 'PUBLIC' AND Host = '', NULL, User),"
    " CONCAT(detail, IF(Host = '', '', CONCAT(' (from host ', Host, ')')))"
    "  FROM found ORDER BY kind % 7, User, Host, detail LIMIT ",
};
_Static_assert(FINDING_RIGHT == 6 && FINDING_ACCOUNT == 7, "the SQL statement depends on these values");

#define HEX_SIZE (2 * LIMIT_PROVISIONER_NAME + 1)

static const char *to_hex(const char *name, char out[HEX_SIZE])
{
    (void)mysql_hex_string(out, name, strnlen(name, LIMIT_PROVISIONER_NAME));
    return out;
}

lapse_result standing_add_manual_grant(struct buf *by_hand, const char *account, const char *role)
{
    char first[HEX_SIZE], second[HEX_SIZE];
    return buf_printf(by_hand, " UNION ALL SELECT '%s-%s'", to_hex(account, first), to_hex(role, second));
}

static lapse_result write_statement(const struct standing_own *own, struct slice by_hand, struct buf *sql)
{
    char name[HEX_SIZE];
    lapse_result result = buf_printf(sql, "WITH RECURSIVE given AS (SELECT '-' AS name");
    for (uint32_t i = 0; i < own->n_roles && lapse_is_ok(result); i++)
        result = buf_printf(sql, " UNION ALL SELECT '%s'", to_hex(own->roles[i].name, name));
    if (lapse_is_ok(result))
        result = buf_printf(sql, "), by_hand AS (SELECT '' AS pair%.*s), %s%s%s%u", (int)by_hand.len,
                            by_hand.len == 0 ? "" : (const char *)by_hand.data, statement[0], statement[1],
                            statement[2], FINDINGS_ROWS_MAX + 1);
    return result;
}

lapse_result standing_scan_mariadb(MYSQL *connection, const struct standing_own *own, struct slice by_hand,
                                   struct scanner_findings *findings, struct lapse_error *error)
{
    char people[HEX_SIZE], setup[HEX_SIZE + 64];
    struct buf sql;
    MYSQL_RES *rows = NULL;
    MYSQL_ROW row;
    buf_init(&sql, STATEMENT_MAX);
    (void)snprintf(setup, sizeof setup, "SET tx_read_only = 1, @logins = %d, @people = '%s'", own->switches_logins,
                   to_hex(own->people, people));
    const bool fits = lapse_is_ok(write_statement(own, by_hand, &sql));
    if (fits && mysql_query(connection, setup) == 0 &&
        mysql_real_query(connection, (const char *)sql.data, sql.len) == 0)
        rows = mysql_store_result(connection);
    buf_free(&sql);
    if (rows == NULL) {
        const unsigned number = mysql_errno(connection);
        const bool is_setup = number == ER_TABLEACCESS_DENIED_ERROR || number == ER_NO_SUCH_TABLE;
        return lapse_fail(
            error, LAPSE_UNAVAILABLE, "MariaDB: %s%s",
            fits ? mysql_error(connection) : "too many accounts were granted the managed roles outside Lapse",
            is_setup ? "; grant the privileges listed under STANDING ACCESS in lapse-provisioner(5)" : "");
    }
    while ((row = mysql_fetch_row(rows)) != NULL)
        findings_add_row(findings, row[0], row[1], row[2]);
    mysql_free_result(rows);
    return lapse_ok();
}
