/* The connection to the cluster. */
#include <inttypes.h>
#include <string.h>

#include "client/cli/cli.h"
#include "client/login/login.h"
#include "client/text/value.h"

/* Prints how old the answering node's state is. The client stays with that node. */
static int begin_stale(struct cli *cli)
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return cli_fail(&error);
    /* On standard error, so that the output keeps its form. */
    char time[VALUE_TIME_SIZE];
    fprintf(stderr, "STALE: what node %" PRIu64 " has, as of revision %" PRIu64 " and %s; no quorum was asked\n",
            status.node_id, status.revision, value_format_moment(status.applied_ms, false, time));
    lapse_cluster_status_free(&status);
    return CLI_OK;
}

/* The login's directory has the certificate and its other files. */
static lapse_result keep_login(struct cli *cli, struct lapse_error *error)
{
    char directory[LOGIN_PATH_SIZE];
    const char *certificate = cli_text(cli, "cert");
    (void)snprintf(directory, sizeof directory, "%.*s", (int)(strrchr(certificate, '/') - certificate), certificate);
    lapse_result result = login_keep(directory, error);
    if (lapse_is_ok(result))
        cli->keeper = login_keeper_start(directory);
    return result;
}

int cli_connect(struct cli *cli)
{
    const struct lapse_client_options options = {.endpoints = cli_text(cli, "endpoints"),
                                                 .certificate = cli_text(cli, "cert"),
                                                 .key = cli_text(cli, "key"),
                                                 .authorities = cli_text(cli, "ca"),
                                                 .stale = cli_given(cli, "stale")};
    struct lapse_error error;
    cli->timeout_ms = (uint32_t)cli_number(cli, "timeout");
    if (cli->logged_in && !lapse_is_ok(keep_login(cli, &error)))
        return cli_fail(&error);
    if (!lapse_is_ok(lapse_client_new(&options, &cli->client, &error)))
        return cli_fail(&error);
    lapse_client_on_call_end(cli->client, cli_note_call, cli);
    return options.stale ? begin_stale(cli) : CLI_OK;
}

void cli_disconnect(struct cli *cli)
{
    lapse_client_free(cli->client);
    login_keeper_stop(cli->keeper);
    cli->client = NULL;
    cli->keeper = NULL;
}

lapse_result cli_own_name(const struct cli *cli, char name[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    struct lapse_found me;
    lapse_result result = lapse_find(cli->client, NULL, cli->timeout_ms, &me, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(name, LIMIT_PRINCIPAL + 1, "%s", me.name);
    lapse_found_free(&me);
    return result;
}
