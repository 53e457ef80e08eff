#include "bench/databases/postgres.h"

#include <errno.h>
#include <glob.h>
#include <grp.h>
#include <libpq-fe.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/loop.h"

#define TIMEOUT_NS 60000000000LL
#define POLL_NS 10000000
#define PEM_MAX 65536

/* Extra connections for the proxy itself and for the benchmark. */
#define CONNECTIONS_SPARE 20

/* --- The server's user -------------------------------------------------------------------------------------------- */

struct unprivileged {
    const char *dir;
    uid_t user; /* The user as which the server runs; 0 keeps the current user. */
    gid_t group;
};

static struct unprivileged find_server_user(const struct bench_databases *databases)
{
    const struct passwd *nobody = geteuid() == 0 ? getpwnam("nobody") : NULL;
    return nobody == NULL ? (struct unprivileged){.dir = databases->dir}
                          : (struct unprivileged){databases->dir, nobody->pw_uid, nobody->pw_gid};
}

/* Switches to the server's user and directory. Runs in the child. */
static void drop_privileges(void *arg)
{
    const struct unprivileged *as = arg;
    if (as->user != 0 && (setgroups(0, NULL) != 0 || setgid(as->group) != 0 || setuid(as->user) != 0))
        _exit(126);
    if (chdir(as->dir) != 0) {
        dprintf(STDERR_FILENO,
                "permission denied: the user \"nobody\" cannot access %s. Set TMPDIR to a directory that all users can "
                "access",
                as->dir);
        _exit(126);
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* Set the parent-death signal again, because changing the user clears it. */
}

lapse_result postgres_run_as(const struct bench_databases *databases, struct process *process, char *const *args,
                             struct lapse_error *error)
{
    struct unprivileged as = find_server_user(databases);
    return process_start(process, args, drop_privileges, &as, error);
}

lapse_result postgres_copy(const struct bench_databases *databases, const char *from, const char *name,
                           struct lapse_error *error)
{
    char path[PROCESS_PATH_SIZE + 32], bytes[PEM_MAX];
    struct unprivileged as = find_server_user(databases);
    FILE *file = fopen(from, "r");
    size_t n = file == NULL ? 0 : fread(bytes, 1, sizeof bytes, file);
    if (file != NULL)
        fclose(file);
    lapse_result result = file_write(databases->dir, name, slice_of(bytes, n), error);
    snprintf(path, sizeof path, "%s/%s", databases->dir, name);
    if (lapse_is_ok(result) && (chmod(path, 0600) != 0 || (as.user != 0 && chown(path, as.user, as.group) != 0)))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", path, strerror(errno));
    return result;
}

/* --- Files -------------------------------------------------------------------------------------------------------- */

/* Finds the newest PostgreSQL programs. Debian keeps each version in its own directory. */
static bool programs_find(struct bench_databases *databases)
{
    glob_t found;
    bool here = glob("/usr/lib/postgresql/*/bin/initdb", 0, NULL, &found) == 0;
    const char *newest = "";
    for (size_t i = 0; here && i < found.gl_pathc; i++)
        newest = strverscmp(found.gl_pathv[i], newest) > 0 ? found.gl_pathv[i] : newest;
    here = here && slice_to_cstr(slice_of(newest, strlen(newest) - strlen("/initdb")), databases->programs,
                                 sizeof databases->programs);
    globfree(&found);
    return here;
}

static lapse_result create_data_directory(struct bench_databases *databases, struct lapse_error *error)
{
    char program[PROCESS_PATH_SIZE];
    struct unprivileged as = find_server_user(databases);
    snprintf(program, sizeof program, "%s/initdb", databases->programs);
    char *const args[] = {program,
                          (char *)"--no-sync",
                          (char *)"--auth=trust",
                          (char *)"--encoding=UTF8",
                          (char *)"--locale=C",
                          (char *)"--username=postgres",
                          (char *)"--pgdata=data",
                          NULL};
    if (as.user != 0 && chown(databases->dir, as.user, as.group) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", databases->dir, strerror(errno));
    lapse_result result = postgres_run_as(databases, &databases->server, args, error);
    return lapse_is_ok(result) ? process_wait(&databases->server, error) : result;
}

static lapse_result config_write(const struct bench_databases *databases, struct lapse_error *error)
{
    const char *hba = "local all all trust\nhostssl all all 127.0.0.1/32 trust clientcert=verify-ca\n";
    struct buf text;
    buf_init(&text, 4096);
    lapse_result result =
        buf_printf(&text,
                   "listen_addresses = '127.0.0.1'\nport = %u\nunix_socket_directories = '%s'\nmax_connections = %u\n"
                   "shared_buffers = '128MB'\nfsync = off\nsynchronous_commit = off\nfull_page_writes = off\n"
                   "autovacuum = off\nssl = on\nssl_cert_file = '%s/server.pem'\nssl_key_file = '%s/server.key'\n"
                   "ssl_ca_file = '%s/ca.pem'\n",
                   databases->ports[DATABASE_DIRECT], databases->dir, databases->connections_max + CONNECTIONS_SPARE,
                   databases->dir, databases->dir, databases->dir);
    CHECK(lapse_is_ok(result));
    result = file_write(databases->dir, "data/postgresql.conf", buf_slice(&text), error);
    buf_free(&text);
    return lapse_is_ok(result) ? file_write(databases->dir, "data/pg_hba.conf", slice_str(hba), error) : result;
}

/* --- Tables ------------------------------------------------------------------------------------------------------- */

static void format_superuser_conninfo(const struct bench_databases *databases, char out[DATABASES_CONNINFO_SIZE])
{
    snprintf(out, DATABASES_CONNINFO_SIZE, "host=%s port=%u user=postgres dbname=postgres", databases->dir,
             databases->ports[DATABASE_DIRECT]);
}

static lapse_result wait_for_server(struct bench_databases *databases, struct lapse_error *error)
{
    char conninfo[DATABASES_CONNINFO_SIZE];
    lapse_result result = lapse_ok();
    format_superuser_conninfo(databases, conninfo);
    for (int64_t until_ns = bench_now_ns() + TIMEOUT_NS; lapse_is_ok(result) && PQping(conninfo) != PQPING_OK;) {
        result = process_check(&databases->server, error);
        if (lapse_is_ok(result) && bench_now_ns() > until_ns)
            result = lapse_fail(error, LAPSE_UNAVAILABLE, "PostgreSQL does not respond; see %s", databases->server.log);
        (void)nanosleep(&(struct timespec){0, POLL_NS}, NULL);
    }
    return result;
}

static lapse_result create_roles(const struct bench_databases *databases, struct lapse_error *error)
{
    static const char sql[] =
        "CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend, pg_read_all_stats TO lapse_proxy;"
        "CREATE ROLE bench_read LOGIN VALID UNTIL '1970-01-01'; GRANT pg_read_all_data TO bench_read;";
    char conninfo[DATABASES_CONNINFO_SIZE];
    format_superuser_conninfo(databases, conninfo);
    PGconn *connection = PQconnectdb(conninfo);
    PGresult *answer = PQexec(connection, sql);
    lapse_result result = PQresultStatus(answer) == PGRES_COMMAND_OK
                              ? lapse_ok()
                              : lapse_fail(error, LAPSE_UNAVAILABLE, "%s", PQerrorMessage(connection));
    PQclear(answer);
    PQfinish(connection);
    return result;
}

static lapse_result create_rows(const struct bench_databases *databases, struct lapse_error *error)
{
    char program[PROCESS_PATH_SIZE], conninfo[DATABASES_CONNINFO_SIZE], scale[16];
    struct process pgbench = {.name = "pgbench"};
    snprintf(program, sizeof program, "%s/pgbench", databases->programs);
    snprintf(pgbench.log, sizeof pgbench.log, "%.200s/pgbench-init.log", databases->dir);
    snprintf(scale, sizeof scale, "%u", databases->scale);
    format_superuser_conninfo(databases, conninfo);
    char *const args[] = {program, (char *)"-i", (char *)"-q", (char *)"-s", scale, conninfo, NULL};
    return process_run(&pgbench, args, error);
}

static lapse_result server_start(struct bench_databases *databases, struct lapse_error *error)
{
    char program[PROCESS_PATH_SIZE];
    char *const args[] = {program, (char *)"-D", (char *)"data", NULL};
    if (!programs_find(databases))
        return lapse_fail(error, LAPSE_NOT_FOUND, "PostgreSQL is not installed: install the package postgresql");
    snprintf(program, sizeof program, "%s/postgres", databases->programs);
    lapse_result result = create_data_directory(databases, error);
    if (lapse_is_ok(result))
        result = config_write(databases, error);
    if (lapse_is_ok(result))
        result = postgres_run_as(databases, &databases->server, args, error);
    return lapse_is_ok(result) ? wait_for_server(databases, error) : result;
}

lapse_result postgres_start(struct bench_databases *databases, struct lapse_error *error)
{
    lapse_result result = server_start(databases, error);
    if (lapse_is_ok(result))
        result = create_roles(databases, error);
    return lapse_is_ok(result) ? create_rows(databases, error) : result;
}
