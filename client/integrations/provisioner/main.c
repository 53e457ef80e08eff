/* lapse-provisioner, the executable of `lapse provisioner`. See client/integrations/provisioner/provisioner.h. */
#include <stdlib.h>

#include "base/bytes.h"
#include "base/crash.h"
#include "client/cli/command.h"
#include "client/cli/executable.h"
#include "client/cli/point_check.h"
#include "client/integrations/provisioner/provisioner.h"

static int cmd_provisioner(struct cli *cli)
{
    struct lapse_error error;
    int code = CLI_OK;
    if (!check_has_file(cli, provisioner_config_example, &code))
        return code;
    struct provisioner_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = provisioner_config_load(cli_text(cli, "config"), config, &error);
    if (lapse_is_ok(result))
        result = point_config_check(&config->point, &error);
    if (lapse_is_ok(result) && cli_given(cli, "check-config"))
        code = check_finish(cli, 0, CHECK_SETTINGS_OK);
    else if (lapse_is_ok(result) && cli_given(cli, "check"))
        code = check_finish(cli, provisioner_check(config, check_print_fault, cli), CHECK_SERVERS_OK);
    else if (lapse_is_ok(result))
        result = provisioner_run(cli_text(cli, "config"), config, cli_given(cli, "accept-new-history"), &error);
    free(config);
    return lapse_is_ok(result) ? code : cli_fail_service(&error);
}

const struct cli_command *const cli_commands[] = {&command_provisioner, NULL};

int main(int argc, char **argv)
{
    crash_install_handler("lapse-provisioner", lapse_version());
    return cli_executable_main(argc, argv, cmd_provisioner);
}
