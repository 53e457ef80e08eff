/* lapse connect: opens a database through `lapse proxy`, in psql or another client, for as long as the caller has
 * access. Without arguments, it lists the databases that the caller may open. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/random.h"
#include "client/cli/command.h"
#include "client/cli/offers.h"
#include "client/cli/output.h"
#include "client/cli/run.h"
#include "client/cli/connect/relay.h"
#include "client/lib/program/supervisor.h"
#include "client/lib/program/program.h"
#include "net/tls/revocations.h"

#define SCHEME "postgresql://"
#define PASSWORD_BYTES 16
#define PASSWORD_SIZE (2 * PASSWORD_BYTES + 1)
#define PROXIES_MAX 16
#define ARGUMENTS_MAX 256
#define CONNINFO_SIZE (2 * LIMIT_RESOURCE + 256)

struct connect {
    struct cli_access access; /* Must be the first member. */
    char directory[32];       /* Directory of the socket, or "". */
};

/* --- psql --------------------------------------------------------------------------------------------------------- */

static lapse_result create_socket_directory(struct connect *connect, struct lapse_error *error)
{
    char name[] = "/tmp/lapse-XXXXXX"; /* A socket's path is limited to 107 bytes. */
    if (mkdtemp(name) == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot create a directory in /tmp: %s", strerror(errno));
    memcpy(connect->directory, name, sizeof name);
    return lapse_ok();
}

static void remove_directory(struct connect *connect)
{
    char path[sizeof connect->directory + 32];
    if (connect->directory[0] == '\0')
        return;
    (void)snprintf(path, sizeof path, "%s/.s.PGSQL.5432", connect->directory);
    (void)unlink(path);
    (void)rmdir(connect->directory);
    connect->directory[0] = '\0';
}

/* Writes psql's connection string. The resource is the database name, so that psql's prompt shows it. */
static void write_conninfo(const char *resource, char out[CONNINFO_SIZE])
{
    int n = snprintf(out, CONNINFO_SIZE, "dbname='");
    for (const char *at = resource; *at != '\0' && n < CONNINFO_SIZE - 3; at++) {
        if (*at == '\'' || *at == '\\')
            out[n++] = '\\';
        out[n++] = *at;
    }
    memcpy(out + n, "'", 2);
}

/* Runs psql, with the relay as the default server in its environment. A user or database given after "--" or with \c
 * then also goes to the relay, which can reject it. If the relay were named in the connection string, psql would ignore
 * these values or connect to a local server. */
static int run_psql(struct connect *connect)
{
    char conninfo[CONNINFO_SIZE], host[sizeof connect->directory + 8], user[LIMIT_ACTION + 8];
    char *argv[ARGUMENTS_MAX + 1] = {"env", "-u",          "PGSERVICE", "-u", "PGHOSTADDR", host,
                                     user,  "PGPORT=5432", "psql",      "-d", conninfo};
    size_t n = 11;
    (void)snprintf(host, sizeof host, "PGHOST=%s", connect->directory);
    (void)snprintf(user, sizeof user, "PGUSER=%s", connect->access.actions[0]);
    write_conninfo(connect->access.resource, conninfo);
    for (char *const *more = connect->access.cli->program; more != NULL && *more != NULL; more++) {
        if (n == ARGUMENTS_MAX)
            return cli_usage_error(connect->access.cli, "too many arguments for psql; the limit is %d",
                                   ARGUMENTS_MAX - 11);
        argv[n++] = *more;
    }
    return run_program(&connect->access, argv);
}

/* --- Other clients ------------------------------------------------------------------------------------------------ */

static int serve_other_clients(struct connect *connect, const struct relay *relay, const char *password)
{
    FILE *out = connect->access.cli->out;
    if (cli_output(connect->access.cli) == CLI_JSON)
        output_json_line(out, json_pack("{s:s, s:i, s:s, s:s, s:s}", "host", "localhost", "port", relay_port(relay),
                                        "database", connect->access.resource, "user", connect->access.actions[0],
                                        "password", password));
    else
        output_escaped(out, "host      localhost\nport      %u\ndatabase  %s\nuser      %s\npassword  %s\n",
                       relay_port(relay), connect->access.resource, connect->access.actions[0], password);
    fflush(out);
    fputs("lapse: listening until you press Ctrl-C or access ends\n", stderr);
    return run_nothing(&connect->access);
}

/* --- Shared by psql and other clients ----------------------------------------------------------------------------- */

static int run_relay(struct connect *connect, const struct lapse_point_address *proxies, size_t n)
{
    const struct cli *cli = connect->access.cli;
    char password[PASSWORD_SIZE];
    const bool listens = cli_given(cli, "listen");
    struct relay *relay;
    struct lapse_error error;
    lapse_result result = listens ? lapse_ok() : create_socket_directory(connect, &error);
    const struct relay_options options = {
        .files = {.certificate = cli_text(cli, "cert"), .key = cli_text(cli, "key"), .ca_file = cli_text(cli, "ca")},
        .proxies = proxies,
        .n_proxies = n,
        .action = connect->access.actions[0],
        .resource = connect->access.resource,
        .directory = listens ? NULL : connect->directory,
        .port = (uint16_t)cli_number(cli, "listen"),
        .password = listens ? password : NULL};
    uint8_t bytes[PASSWORD_BYTES];
    random_bytes(bytes, sizeof bytes);
    slice_to_hex(slice_of(bytes, sizeof bytes), password);
    revocations_set_observer(revocations_log);
    if (lapse_is_ok(result))
        result = relay_start(&options, &relay, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    int code = listens ? serve_other_clients(connect, relay, password) : run_psql(connect);
    relay_stop(relay);
    return code;
}

static int connect_through_proxy(struct connect *connect)
{
    struct lapse_point_address proxies[PROXIES_MAX];
    struct lapse_points_found found;
    const struct lapse_find_points_args args = {connect->access.grant_id, connect->access.resource};
    struct cli *cli = connect->access.cli;
    struct lapse_error error;
    int code =
        lapse_is_ok(lapse_find_points(cli->client, &args, cli->timeout_ms, &found, &error)) ? CLI_OK : cli_fail(&error);
    if (code != CLI_OK)
        return code;
    /* Use only proxies for the PostgreSQL protocol. */
    size_t n = 0;
    for (size_t i = 0; i < found.n_points && n < PROXIES_MAX; i++)
        if (strncmp(found.points[i].address, SCHEME, strlen(SCHEME)) == 0)
            proxies[n++] = found.points[i];
    if (n > 0) {
        code = run_relay(connect, proxies, n);
    } else {
        output_escaped(
            stderr,
            "lapse: no database proxy serves %s; start `lapse proxy` for it, with an address in its configuration\n",
            connect->access.resource);
        code = CLI_NOT_FOUND;
    }
    lapse_points_found_free(&found);
    return code;
}

static int supervise_access(void *arg)
{
    struct connect *connect = arg;
    struct cli *cli = connect->access.cli;
    int code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    code = access_begin(cli, cli->operands[0], true, &connect->access);
    if (code == CLI_OK)
        code = connect_through_proxy(connect);
    code = access_end(&connect->access, code);
    remove_directory(connect);
    return code;
}

static void on_supervisor_killed(void *arg)
{
    struct connect *connect = arg;
    remove_directory(connect);
    access_end_for_supervisor(&connect->access);
}

static int cmd_connect(struct cli *cli)
{
    if (cli->n_operands == 0) {
        bool opens = cli->program != NULL;
        for (const struct cli_flag *flag = cli->command->flags; flag->name != NULL; flag++)
            opens = opens || cli_given(cli, flag->name);
        return opens
                   ? cli_usage_error(cli, "RESOURCE is required; `lapse connect` without arguments lists the resources")
                   : offers_print(cli);
    }
    if (cli_number(cli, "listen") > UINT16_MAX)
        return cli_usage_error(cli, "--listen must be a port from 0 (any free port) to 65535");
    if (cli_given(cli, "listen") && cli->program != NULL)
        return cli_usage_error(cli, "--listen does not start psql, so it cannot be combined with arguments for psql");
    if (!cli_given(cli, "listen") && !program_exists("psql")) {
        fputs(
            "lapse: psql is not installed (Debian's package is postgresql-client); for other clients: --listen PORT\n",
            stderr);
        return PROGRAM_NOT_FOUND;
    }
    /* The supervisor opens its own connection, because threads do not survive a fork. */
    cli_disconnect(cli);
    return supervisor_run(&(struct supervisor_job){supervise_access, on_supervisor_killed, sizeof(struct connect)},
                          &(struct connect){.access = {.cli = cli}});
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag connect_flags[] = {
    {
        .name = "action",
        .value = "ACTION",
        .kind = CLI_TEXT,
        .help = "the action, for example read; required if you may request several actions",
    },
    {
        .name = "duration",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "how long you need the access; required if you have no grant yet",
    },
    {
        .name = "reason",
        .value = "TEXT",
        .kind = CLI_TEXT,
        .help = "why you need the access; required if you have no grant yet",
    },
    ACCESS_FLAGS,
    YES_FLAG,
    {
        .name = "listen",
        .value = "PORT",
        .kind = CLI_NUMBER,
        .help = "for clients other than psql: listen on this local port (0: any free one) and print a password",
    },
    END,
};
EXAMPLES(connect_examples) = {
    {
        .what = "list the databases that you may open, with the maximum duration and the approvers",
        .text = "lapse connect",
        .as = DEV,
    },
    {
        .what = "open psql for 15 minutes",
        .text = "lapse connect db/prod/orders --action read --duration 15m --reason \"order 4711 hangs\"",
        .as = DEV,
        .exit = -1,
    },
    {
        .what = "run one query",
        .text = "lapse connect db/prod/orders --action read --duration 5m --reason \"order 4711 hangs\" -- -c "
                "\"SELECT * FROM orders WHERE id = 4711\"",
        .as = DEV,
        .exit = -1,
    },
    {
        .what = "listen on a local port for a client such as DBeaver or DataGrip",
        .text = "lapse connect db/prod/orders --action read --listen 5432",
        .as = DEV,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_connect = {
    .name = "connect",
    .operands = "[RESOURCE] [-- PSQL-ARGUMENT...]",
    .operands_max = 1,
    .summary = "connect to a database with a grant, or list the databases that you may open",
    .details = "Without RESOURCE, the command lists the databases and actions that you have access to or may "
               "request.\n\n"
               "If you have an active grant for the resource and action, the command uses it and leaves it active. "
               "Otherwise the command requests a grant as `lapse run` does, and waits for the approval. It completes "
               "that grant when the last of your commands on this machine that use it exits. psql connects through "
               "the proxy with your certificate, so you need no password and no address. The connection is valid for "
               "this resource only. Switching to another database (\\c) or user is rejected, and the error shows the "
               "command to use instead.\n\n"
               "The exit code is that of psql, or 9 if psql succeeded but the grant could not be released. If access "
               "is denied, psql does not start and the exit code is 2, or 10 if the request ended in another way. If "
               "no proxy serves the resource or the action, no request is sent and the exit code is 3.",
    .flags = connect_flags,
    .examples = connect_examples,
    .run = cmd_connect,
    .remote = true,
    .program = true,
};
