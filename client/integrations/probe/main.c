/* lapse-probe, the executable of `lapse probe`. See client/integrations/probe/probe.h. */
#include <stdlib.h>

#include "base/bytes.h"
#include "base/crash.h"
#include "client/cli/command.h"
#include "client/cli/executable.h"
#include "client/integrations/probe/probe.h"

static int run_once(const struct cli *cli, const struct probe_config *config)
{
    static const int codes[] = {
        [PROBE_PASSED] = CLI_OK, [PROBE_INCONCLUSIVE] = CLI_UNAVAILABLE, [PROBE_FAULT] = CLI_NOT_ENDED};
    return codes[probe_once(config, cli->out)];
}

static int cmd_probe(struct cli *cli)
{
    struct lapse_error error;
    int code = CLI_OK;
    const char *file = cli_text(cli, "config");
    if (cli_given(cli, "example")) {
        fputs(probe_config_example, cli->out);
        return CLI_OK;
    }
    if (file == NULL)
        return cli_usage_error(cli, "--config FILE is required; --example prints a sample configuration");
    struct probe_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = probe_config_load(file, config, &error);
    if (lapse_is_ok(result))
        result = point_config_check(&config->cluster, &error);
    if (lapse_is_ok(result) && cli_given(cli, "check-config"))
        fputs("the configuration is valid\n", cli->out);
    else if (lapse_is_ok(result) && cli_given(cli, "once"))
        code = run_once(cli, config);
    else if (lapse_is_ok(result))
        result = probe_run(config, &error);
    free(config);
    return lapse_is_ok(result) ? code : cli_fail_service(&error);
}

const struct cli_command *const cli_commands[] = {&command_probe, NULL};

int main(int argc, char **argv)
{
    crash_install_handler("lapse-probe", lapse_version());
    return cli_executable_main(argc, argv, cmd_probe);
}
