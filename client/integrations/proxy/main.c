/* lapse-proxy, the executable of `lapse proxy`. See client/integrations/proxy/proxy.h. */
#include <stdlib.h>

#include "base/bytes.h"
#include "base/crash.h"
#include "client/cli/command.h"
#include "client/cli/executable.h"
#include "client/cli/point_check.h"
#include "client/integrations/proxy/proxy.h"

static int check_servers(struct cli *cli, const struct proxy_config *config)
{
    static const char unreadable[] =
        CHECK_SETTINGS_OK ", but some roles cannot read the tables or sequences listed above";
    bool has_unreadable_tables;
    const uint32_t n_faults = proxy_check(config, check_print_fault, cli, &has_unreadable_tables);
    return check_finish(cli, n_faults, has_unreadable_tables ? unreadable : CHECK_SERVERS_OK);
}

static int cmd_proxy(struct cli *cli)
{
    struct lapse_error error;
    int code = CLI_OK;
    if (!check_has_file(cli, proxy_config_example, &code))
        return code;
    struct proxy_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = proxy_config_load(cli_text(cli, "config"), config, &error);
    if (lapse_is_ok(result))
        result = point_config_check(&config->point, &error);
    if (lapse_is_ok(result) && cli_given(cli, "check-config"))
        code = check_finish(cli, 0, CHECK_SETTINGS_OK);
    else if (lapse_is_ok(result) && cli_given(cli, "check"))
        code = check_servers(cli, config);
    else if (lapse_is_ok(result))
        result = proxy_run(cli_text(cli, "config"), config, cli_given(cli, "accept-new-history"), &error);
    free(config);
    return lapse_is_ok(result) ? code : cli_fail_service(&error);
}

const struct cli_command *const cli_commands[] = {&command_proxy, NULL};

int main(int argc, char **argv)
{
    crash_install_handler("lapse-proxy", lapse_version());
    return cli_executable_main(argc, argv, cmd_proxy);
}
