#include "bench/databases/databases.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/databases/postgres.h"
#include "bench/lapse/cluster.h"

#define GRACE_MS 5000
#define CONFIG_MAX 8192

static void name_process(const struct bench_databases *databases, struct process *process, const char *name)
{
    snprintf(process->name, sizeof process->name, "%s", name);
    snprintf(process->log, sizeof process->log, "%.200s/%s.log", databases->dir, name);
}

/* --- PgBouncer ---------------------------------------------------------------------------------------------------- */

/* Starts PgBouncer. With `server_lifetime = 0`, each session gets a new backend, as it does with a direct connection
 * and through the proxy. This keeps the comparison fair: a new backend has a page fault for each part of the shared
 * buffers that it first reads, and a reused backend does not. */
static lapse_result bouncer_start(struct bench_databases *databases, struct lapse_error *error)
{
    char program[PROCESS_PATH_SIZE];
    struct buf text;
    if (!process_find("pgbouncer", program))
        return lapse_fail(error, LAPSE_NOT_FOUND,
                          "the database scenario requires PgBouncer: install the package pgbouncer");
    char *const args[] = {program, (char *)"pgbouncer.ini", NULL};
    buf_init(&text, CONFIG_MAX);
    CHECK(lapse_is_ok(
        buf_printf(&text,
                   "[databases]\nbench = host=%s port=%u dbname=postgres user=bench_read\n"
                   "[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = %u\nunix_socket_dir =\nauth_type = any\n"
                   "pool_mode = session\ndefault_pool_size = 64\nserver_lifetime = 0\n"
                   "client_tls_sslmode = verify-ca\nclient_tls_ca_file = ca.pem\n"
                   "client_tls_cert_file = server.pem\nclient_tls_key_file = server.key\n",
                   databases->dir, databases->ports[DATABASE_DIRECT], databases->ports[DATABASE_PGBOUNCER])));
    lapse_result result = file_write(databases->dir, "pgbouncer.ini", buf_slice(&text), error);
    buf_free(&text);
    return lapse_is_ok(result) ? postgres_run_as(databases, &databases->bouncer, args, error) : result;
}

/* --- lapse proxy -------------------------------------------------------------------------------------------------- */

static void write_database(const struct bench_databases *databases, const char *name, struct buf *out)
{
    char resource[CLUSTER_TEXT_SIZE];
    cluster_item_resource(0, resource);
    CHECK(lapse_is_ok(buf_printf(out,
                                 "[database %s]\nresource = %s\nserver = unix:%s/.s.PGSQL.%u\ndatabase = postgres\n"
                                 "role.%s = bench_read\n",
                                 name, resource, databases->dir, databases->ports[DATABASE_DIRECT], CLUSTER_ACTION)));
}

static lapse_result proxy_start(struct bench_databases *databases, struct lapse_error *error)
{
    char program[PROCESS_PATH_SIZE], config[PROCESS_PATH_SIZE + 32];
    struct cluster_user as;
    struct buf text;
    if (!process_find_own("client", "lapse", program))
        return lapse_fail(
            error, LAPSE_NOT_FOUND,
            "the database scenario requires the lapse command: build it with this program, or add it to PATH");
    snprintf(config, sizeof config, "%s/proxy.conf", databases->dir);
    char *const args[] = {program, (char *)"proxy", (char *)"--config", config, NULL};
    cluster_user(databases->system, "proxy1", 0, &as);
    buf_init(&text, CONFIG_MAX);
    CHECK(lapse_is_ok(buf_printf(&text,
                                 "[cluster]\nendpoints = %s\ncertificate = %s\nkey = %s\nca-file = %s\n"
                                 "[point]\nid = bench-database\n[log]\nlevel = warn\n[proxy]\n"
                                 "listen = 127.0.0.1:%u\nconnections-max = %u\nperson-connections-max = %u\n",
                                 as.endpoints, as.certificate, as.key, as.ca_file, databases->ports[DATABASE_PROXY],
                                 databases->connections_max, databases->connections_max)));
    write_database(databases, "bench", &text);
    write_database(databases, "logged", &text);
    CHECK(lapse_is_ok(buf_printf(&text, "statements = %s/statements.jsonl\n", databases->dir)));
    lapse_result result = file_write(databases->dir, "proxy.conf", buf_slice(&text), error);
    buf_free(&text);
    return lapse_is_ok(result) ? process_start(&databases->proxy, args, NULL, NULL, error) : result;
}

/* --- Starting and stopping all processes -------------------------------------------------------------------------- */

static lapse_result certificates_copy(const struct bench_databases *databases, struct lapse_error *error)
{
    struct cluster_user node;
    cluster_user(databases->system, "node1", 0, &node);
    lapse_result result = postgres_copy(databases, node.certificate, "server.pem", error);
    if (lapse_is_ok(result))
        result = postgres_copy(databases, node.key, "server.key", error);
    return lapse_is_ok(result) ? postgres_copy(databases, node.ca_file, "ca.pem", error) : result;
}

lapse_result databases_start(struct bench_databases *databases, struct lapse_error *error)
{
    lapse_result result = directory_make(databases->dir, error);
    name_process(databases, &databases->server, "postgres");
    name_process(databases, &databases->bouncer, "pgbouncer");
    name_process(databases, &databases->proxy, "proxy");
    if (lapse_is_ok(result))
        result = ports_find(databases->ports, ARRAY_LEN(databases->ports), error);
    if (lapse_is_ok(result))
        result = certificates_copy(databases, error);
    if (lapse_is_ok(result))
        result = postgres_start(databases, error);
    if (lapse_is_ok(result))
        result = bouncer_start(databases, error);
    return lapse_is_ok(result) ? proxy_start(databases, error) : result;
}

void databases_stop(struct bench_databases *databases)
{
    process_end(&databases->proxy, GRACE_MS);
    process_end(&databases->bouncer, GRACE_MS);
    process_end(&databases->server, GRACE_MS);
    directory_remove(databases->dir);
}

lapse_result databases_check(struct bench_databases *databases, struct lapse_error *error)
{
    lapse_result result = process_check(&databases->server, error);
    if (lapse_is_ok(result))
        result = process_check(&databases->bouncer, error);
    return lapse_is_ok(result) ? process_check(&databases->proxy, error) : result;
}

void databases_conninfo(const struct bench_databases *databases, enum database_way way,
                        char out[DATABASES_CONNINFO_SIZE])
{
    static const char *const names[] = {"postgres", "bench", "bench", "logged"};
    struct cluster_user person;
    cluster_user(databases->system, "subject0", 0, &person);
    snprintf(out, DATABASES_CONNINFO_SIZE,
             "host=127.0.0.1 port=%u user=bench_read dbname=%s sslmode=verify-ca sslrootcert=%s sslcert=%s sslkey=%s",
             databases->ports[way == DATABASE_LOGGED ? DATABASE_PROXY : way], names[way], person.ca_file,
             person.certificate, person.key);
}
