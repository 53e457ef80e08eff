/* lapse-mcp, the executable of `lapse mcp`. See client/integrations/mcp/gateway.h. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/crash.h"
#include "client/cli/command.h"
#include "client/cli/executable.h"
#include "client/integrations/mcp/gateway.h"
#include "client/integrations/mcp/server_supervisor.h"
#include "client/lib/program/program.h"

static int cmd_mcp(struct cli *cli)
{
    struct mcp_flag flags[] = {{"to", "server", "url", NULL},
                               {"name", "server", "name", NULL},
                               {"secret-file", "server", "secret-file", NULL},
                               {"listen", "agents", "listen", NULL},
                               {"id", "point", "id", NULL},
                               {"endpoints", "cluster", "endpoints", NULL},
                               {"cert", "cluster", "certificate", NULL},
                               {"key", "cluster", "key", NULL},
                               {"ca", "cluster", "ca-file", NULL}};
    const struct mcp_source source = {.file = cli_text(cli, "config"),
                                      .flags = flags,
                                      .n_flags = ARRAY_LEN(flags),
                                      .default_user = cli_text(cli, "default-user"),
                                      .command = cli->program};
    struct lapse_error error;
    struct buf secret = {0};
    if (cli_given(cli, "example")) {
        fputs(mcp_config_example, cli->out);
        return CLI_OK;
    }
    if (cli->program != NULL && cli->program[0] == NULL)
        return cli_usage_error(cli, "the MCP server's command is missing after --");
    if (cli->program != NULL && !program_exists(cli->program[0]))
        return cli_usage_error(cli, "program \"%s\" not found; specify its full path", cli->program[0]);
    /* A user's LAPSE_CERTIFICATE must not override the file's certificate. */
    for (size_t i = 0; i < ARRAY_LEN(flags); i++)
        if (source.file == NULL || strcmp(flags[i].section, "cluster") != 0)
            flags[i].value = cli_text(cli, flags[i].name);
    struct mcp_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = mcp_config_load(&source, config, &error);
    bool misused = result.code == LAPSE_INVALID_ARGUMENT;
    if (lapse_is_ok(result))
        result = point_config_check(&config->point, &error);
    if (lapse_is_ok(result))
        result = mcp_config_read_secret(config, &secret, &error);
    buf_wipe(&secret);
    if (lapse_is_ok(result) && cli_given(cli, "check-config")) {
        fputs("the configuration is valid\n", cli->out);
    } else if (lapse_is_ok(result)) {
        result = mcp_gateway_run(&source, config, cli_given(cli, "accept-new-history"), &error);
        misused = result.code == LAPSE_INVALID_ARGUMENT;
    }
    free(config);
    return lapse_is_ok(result) ? CLI_OK
           : misused           ? cli_usage_error(cli, "%s", error.message)
                               : cli_fail_service(&error);
}

const struct cli_command *const cli_commands[] = {&command_mcp, NULL};

int main(int argc, char **argv)
{
    crash_install_handler("lapse-mcp", lapse_version());
    if (argc > 0 && strcmp(argv[0], SERVER_SUPERVISOR_NAME) == 0) {
        signal(SIGPIPE, SIG_IGN);
        return server_supervisor_main(argv + 1);
    }
    return cli_executable_main(argc, argv, cmd_mcp);
}
