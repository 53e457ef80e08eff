/* Probes PostgreSQL through libpq, behind `lapse proxy`. */
#include <libpq-fe.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "client/integrations/common/pg_receive.h"
#include "client/integrations/probe/target.h"

/* The proxy's denial messages. */
static const char *const refusals[] = {"no access to ", "your access has ended", NULL};

/* The first key of the advisory lock is "Laps". The second identifies this prober and target. */
#define LOCK "1281454195, hashtext('%s %s')"

struct probe_connection {
    const struct probe_target *target;
    const struct probe_identity *identity;
    PGconn *connection;
};

static void close_connection(struct probe_connection *client)
{
    if (client == NULL)
        return;
    PQfinish(client->connection);
    free(client);
}

/* --- One request -------------------------------------------------------------------------------------------------- */

/* `n_rows` may be NULL. */
static void run_query(struct probe_connection *client, const char *sql, int *n_rows, struct probe_response *response)
{
    const int64_t until_ms = clock_boot_ms() + client->target->timeout_ms;
    PGresult *rows = PQsendQuery(client->connection, sql) ? pg_receive(client->connection, until_ms) : NULL;
    const char *message = rows == NULL ? PQerrorMessage(client->connection) : PQresultErrorMessage(rows);
    if (PQresultStatus(rows) == PGRES_TUPLES_OK || PQresultStatus(rows) == PGRES_COMMAND_OK)
        probe_response(response, PROBE_ALLOWED, "%s", PQcmdStatus(rows));
    else
        probe_response(response, probe_classify_error(client->target, message, refusals), "%s",
                       *message == '\0' ? "timed out waiting for a response" : message);
    if (n_rows != NULL)
        *n_rows = PQntuples(rows);
    PQclear(rows);
}

static void send_request(struct probe_connection *client, struct probe_response *response)
{
    run_query(client, client->target->query, NULL, response);
}

/* --- A new connection --------------------------------------------------------------------------------------------- */

/* Parameters in `address` take precedence. */
static PGconn *start_connection(const struct probe_target *target, const char *address,
                                const struct probe_identity *identity)
{
    const char *const keys[] = {"fallback_application_name", "dbname", NULL};
    const char *const values[] = {"lapse probe", address, NULL};
    const char *const bound_keys[] = {"fallback_application_name", "sslcert", "sslkey", "sslrootcert", "dbname", NULL};
    const char *const bound_values[] = {"lapse probe", identity->certificate, identity->key, identity->ca_file, address,
                                        NULL};
    return target->bound ? PQconnectStartParams(bound_keys, bound_values, 1) : PQconnectStartParams(keys, values, 1);
}

static bool finish_connection(PGconn *connection, int64_t until_ms)
{
    PostgresPollingStatusType status = PGRES_POLLING_WRITING;
    while (status == PGRES_POLLING_WRITING || status == PGRES_POLLING_READING) {
        if (!pg_wait(connection, status == PGRES_POLLING_READING ? POLLIN : POLLOUT, until_ms))
            return false;
        status = PQconnectPoll(connection);
    }
    return status == PGRES_POLLING_OK;
}

/* Returns true if every attempt in libpq's error message was explicitly rejected. libpq tries each address, and may try
 * it with and without TLS. */
static bool is_connection_rejected(const char *message)
{
    static const char attempt[] = "connection to server ";
    static const char *const rejections[] = {"Connection refused",
                                             "pg_hba.conf",
                                             "authentication failed",
                                             "no password supplied",
                                             "requires a valid client certificate",
                                             "is not permitted to log in",
                                             "permission denied for database",
                                             NULL};
    for (const char *next; *message != '\0'; message = next) {
        next = strstr(message + 1, attempt);
        if (!probe_contains_any(next == NULL ? slice_str(message) : slice_of(message, (size_t)(next - message)),
                                rejections))
            return false;
        if (next == NULL)
            return true;
    }
    return false;
}

/* libpq treats any other address, such as "db1:5432", as the name of a database on its default server. That server's
 * response is no evidence about the route. */
static bool is_connection_string(const char *address)
{
    PQconninfoOption *options = PQconninfoParse(address, NULL);
    const bool is_valid = options != NULL;
    PQconninfoFree(options);
    return is_valid;
}

static void ignore_notice(void *arg, const char *message)
{
    (void)arg, (void)message;
}

static struct probe_connection *attempt_access(const struct probe_target *target, const char *address,
                                               const struct probe_identity *identity, struct probe_response *response)
{
    struct probe_connection *client = mem_calloc(1, sizeof *client);
    client->target = target;
    client->identity = identity;
    client->connection = start_connection(target, address, identity);
    (void)PQsetNoticeProcessor(client->connection, ignore_notice, NULL);
    if (PQstatus(client->connection) != CONNECTION_BAD &&
        finish_connection(client->connection, clock_boot_ms() + target->timeout_ms)) {
        send_request(client, response);
    } else {
        const char *message = PQerrorMessage(client->connection);
        probe_response(response, probe_classify_error(target, message, refusals), "%s%s", message,
                       PQstatus(client->connection) == CONNECTION_BAD ? "" : "timed out waiting for a response");
        response->is_rejected = PQstatus(client->connection) == CONNECTION_BAD && is_connection_string(address) &&
                                is_connection_rejected(message);
    }
    if (response->outcome == PROBE_ALLOWED)
        return client;
    close_connection(client);
    return NULL;
}

/* --- Leftover statements ------------------------------------------------------------------------------------------ */

static void begin_statement(struct probe_connection *client, uint32_t for_s)
{
    char sql[1024];
    (void)snprintf(sql, sizeof sql, "SELECT pg_try_advisory_lock(" LOCK "), pg_sleep(%u)", client->target->name,
                   client->identity->principal, for_s);
    (void)PQsendQuery(client->connection, sql);
}

static void find_statement(struct probe_connection *client, struct probe_response *response)
{
    char sql[1024];
    int n = 0;
    (void)snprintf(sql, sizeof sql,
                   "SELECT pid FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 2 AND "
                   "(classid, objid) = (" LOCK "::oid) AND database = (SELECT oid FROM pg_catalog.pg_database WHERE "
                   "datname = current_database())",
                   client->target->name, client->identity->principal);
    run_query(client, sql, &n, response);
    if (response->outcome == PROBE_ALLOWED && n == 0)
        probe_response(response, PROBE_DENIED, "the test statement is not running");
}

const struct probe_driver probe_driver_postgresql = {.attempt = attempt_access,
                                                     .request = send_request,
                                                     .close = close_connection,
                                                     .begin_statement = begin_statement,
                                                     .find_statement = find_statement};
