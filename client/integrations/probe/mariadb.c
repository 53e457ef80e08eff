/* Probes MariaDB through libmariadb, with roles from `lapse provisioner` or passwords checked by pam_lapse. */
#include <errmsg.h>
#include <errno.h>
#include <mysql.h>
#include <mysqld_error.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "client/integrations/probe/target.h"

/* Errors for an account without the role. "Access denied ... (using password: YES)" may just be a wrong password. */
static const char *const refusals[] = {"to database", "command denied to user", "account is locked", NULL};

struct probe_connection {
    const struct probe_target *target;
    const struct probe_identity *identity;
    MYSQL *connection;
};

static void close_connection(struct probe_connection *client)
{
    if (client == NULL)
        return;
    mysql_close(client->connection);
    free(client);
}

/* Runs a query. Sets `*first`, unless `first` is NULL, to whether the first row's first value is not NULL. */
static void run_query(struct probe_connection *client, const char *sql, bool *first, struct probe_response *response)
{
    MYSQL *connection = client->connection;
    MYSQL_RES *rows = mysql_query(connection, sql) == 0 ? mysql_store_result(connection) : NULL;
    MYSQL_ROW row = rows == NULL ? NULL : mysql_fetch_row(rows);
    if (first != NULL)
        *first = row != NULL && row[0] != NULL;
    if (mysql_errno(connection) == 0)
        probe_response(response, PROBE_ALLOWED, "OK");
    else
        probe_response(response, probe_classify_error(client->target, mysql_error(connection), refusals), "%s",
                       mysql_error(connection));
    mysql_free_result(rows);
}

static void send_request(struct probe_connection *client, struct probe_response *response)
{
    run_query(client, client->target->query, NULL, response);
}

/* `address` is "FILE [GROUP]". */
static bool connect_server(MYSQL *connection, const char *address, uint32_t timeout_ms)
{
    const unsigned timeout_s = (timeout_ms + 999) / 1000;
    char file[AGENT_PATH_SIZE];
    (void)snprintf(file, sizeof file, "%s", address);
    char *group = strchr(file, ' ');
    if (group != NULL)
        *group++ = '\0';
    (void)mysql_options(connection, MYSQL_READ_DEFAULT_FILE, file);
    (void)mysql_options(connection, MYSQL_READ_DEFAULT_GROUP, group == NULL ? "lapse" : group);
    (void)mysql_options(connection, MYSQL_OPT_CONNECT_TIMEOUT, &timeout_s);
    (void)mysql_options(connection, MYSQL_OPT_READ_TIMEOUT, &timeout_s);
    (void)mysql_options(connection, MYSQL_OPT_WRITE_TIMEOUT, &timeout_s);
    return mysql_real_connect(connection, NULL, NULL, NULL, NULL, 0, NULL, CLIENT_REMEMBER_OPTIONS) != NULL;
}

/* Returns true if all addresses of the server refuse a TCP connection. libmariadb reports the same error for a closed
 * port and for an unreachable host. */
static bool is_port_closed(const MYSQL *connection, uint32_t timeout_ms)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    const struct timeval timeout = {.tv_sec = (timeout_ms + 999) / 1000};
    struct addrinfo *addresses = NULL;
    char port[16];
    (void)snprintf(port, sizeof port, "%u", connection->options.port != 0 ? connection->options.port : MARIADB_PORT);
    if (connection->options.host == NULL || getaddrinfo(connection->options.host, port, &hints, &addresses) != 0)
        return false;
    bool is_closed = true;
    for (const struct addrinfo *at = addresses; at != NULL && is_closed; at = at->ai_next) {
        const int fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        is_closed = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) == 0 &&
                    connect(fd, at->ai_addr, at->ai_addrlen) != 0 && errno == ECONNREFUSED;
        if (fd >= 0)
            (void)close(fd);
    }
    freeaddrinfo(addresses);
    return is_closed;
}

/* Returns true if the server or its host rejected the connection. If the option file or its group is missing,
 * libmariadb connects to its default server, whose response is no evidence about the route. */
static bool is_connection_rejected(MYSQL *connection, uint32_t timeout_ms)
{
    const unsigned code = mysql_errno(connection);
    if (connection->options.host == NULL && connection->options.unix_socket == NULL && connection->options.user == NULL)
        return false;
    /* A missing socket file has the same error code as a closed port, but may be a mistyped path. */
    if (code == CR_CONNECTION_ERROR)
        return strstr(mysql_error(connection), "through socket") == NULL && is_port_closed(connection, timeout_ms);
    return code == ER_ACCESS_DENIED_ERROR || code == ER_ACCESS_DENIED_NO_PASSWORD_ERROR ||
           code == ER_HOST_NOT_PRIVILEGED;
}

static struct probe_connection *attempt_access(const struct probe_target *target, const char *address,
                                               const struct probe_identity *identity, struct probe_response *response)
{
    struct probe_connection *client = mem_calloc(1, sizeof *client);
    client->target = target;
    client->identity = identity;
    client->connection = mysql_init(NULL);
    CHECK(client->connection != NULL);
    if (connect_server(client->connection, address, target->timeout_ms)) {
        send_request(client, response);
    } else {
        const char *message = mysql_error(client->connection);
        probe_response(response, probe_classify_error(target, message, refusals), "%s", message);
        response->is_rejected = is_connection_rejected(client->connection, target->timeout_ms);
    }
    if (response->outcome == PROBE_ALLOWED)
        return client;
    close_connection(client);
    return NULL;
}

/* --- Leftover statements ------------------------------------------------------------------------------------------ */

/* A lock's name has at most 64 characters. */
#define LOCK "CONCAT('lapse probe ', MD5('%s %s'))"

static void begin_statement(struct probe_connection *client, uint32_t for_s)
{
    char sql[1024];
    int len = snprintf(sql, sizeof sql, "SELECT GET_LOCK(" LOCK ", 0), SLEEP(%u)", client->target->name,
                       client->identity->principal, for_s);
    (void)mysql_send_query(client->connection, sql, (unsigned long)len);
}

static void find_statement(struct probe_connection *client, struct probe_response *response)
{
    char sql[1024];
    bool is_held = false;
    (void)snprintf(sql, sizeof sql, "SELECT IS_USED_LOCK(" LOCK ")", client->target->name, client->identity->principal);
    run_query(client, sql, &is_held, response);
    if (response->outcome == PROBE_ALLOWED && !is_held)
        probe_response(response, PROBE_DENIED, "the test statement is not running");
}

const struct probe_driver probe_driver_mariadb = {.attempt = attempt_access,
                                                  .request = send_request,
                                                  .close = close_connection,
                                                  .begin_statement = begin_statement,
                                                  .find_statement = find_statement};
