#include "client/cli/point_check.h"

#include "base/escaped_output.h"

void check_print_fault(void *arg, const char *where, const char *fault)
{
    const struct cli *cli = arg;
    output_escaped(cli->out, "%s: %s\n", where, fault);
}

int check_finish(const struct cli *cli, uint32_t n_faults, const char *success)
{
    if (n_faults == 0)
        output_escaped(cli->out, "%s\n", success);
    return n_faults == 0 ? CLI_OK : CLI_ERROR;
}

bool check_has_file(const struct cli *cli, const char *example, int *code)
{
    if (cli_given(cli, "example")) {
        fputs(example, cli->out);
        *code = CLI_OK;
        return false;
    }
    if (!cli_given(cli, "config"))
        *code = cli_usage_error(cli, "--config FILE is required; --example prints an example configuration");
    return cli_given(cli, "config");
}
