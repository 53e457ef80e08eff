/* lapse-agent, the executable of `lapse agent`. See client/agent/agent.h. */
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crash.h"
#include "client/agent/agent.h"
#include "client/agent/handover/successor.h"
#include "client/cli/command.h"
#include "client/cli/executable.h"
#include "client/cli/point_check.h"

#define EXAMPLE_MAX (16u * 1024)

static int cmd_agent(struct cli *cli)
{
    struct lapse_error error;
    int code = CLI_OK;
    const char *file = cli_text(cli, "config");
    if (cli_given(cli, "example")) {
        struct buf text;
        buf_init(&text, EXAMPLE_MAX);
        CHECK(lapse_is_ok(agent_config_example(&text)));
        (void)fwrite(text.data, 1, text.len, cli->out); /* cli_flush reports a failure. */
        buf_free(&text);
        return CLI_OK;
    }
    if (file == NULL)
        return cli_usage_error(cli, "--config FILE is required; --example prints a sample configuration");
    struct agent_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = agent_config_load(file, config, &error);
    if (lapse_is_ok(result))
        result = point_config_check(&config->point, &error);
    if (lapse_is_ok(result) && cli_given(cli, "check-config") && successor_is_check())
        result = agent_print_key(config, cli->out, &error);
    else if (lapse_is_ok(result) && cli_given(cli, "check-config"))
        code = check_finish(cli, 0, CHECK_SETTINGS_OK);
    else if (lapse_is_ok(result) && cli_given(cli, "check"))
        code = check_finish(cli, agent_check(config, check_print_fault, cli), CHECK_SETTINGS_OK);
    else if (lapse_is_ok(result))
        result = agent_run(file, config, cli_given(cli, "accept-new-history"), &error);
    agent_config_free(config);
    free(config);
    return lapse_is_ok(result) ? code : cli_fail_service(&error);
}

const struct cli_command *const cli_commands[] = {&command_agent, NULL};

int main(int argc, char **argv)
{
    crash_install_handler("lapse-agent", lapse_version());
    return cli_executable_main(argc, argv, cmd_agent);
}
