/* lapse, the command-line client. See cli.h for an overview. */
#include "base/crash.h"
#include "base/openssl_check.h"
#include "client/cli/cli.h"
#include "client/cli/executable.h"
#include "client/cli/id_suffix.h"
#include "client/lib/program/init.h"

#include <signal.h>
#include <string.h>

#include <openssl/crypto.h>

int main(int argc, char **argv)
{
    static struct cli cli;
    static char version[] = "version";
    struct lapse_error error;
    crash_install_handler("lapse", lapse_version());
    signal(SIGPIPE, SIG_IGN);
    /* Freeing the tables of OpenSSL at exit would only delay the exit. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
    if (argc == 2 && strcmp(argv[1], "--version") == 0)
        argv[1] = version;
    lapse_result result = cli_parse(&cli, argc, argv, &error);
    /* A command's own executable runs its own init, because init_keep_file_open does not work across an exec. */
    if (lapse_is_ok(result) && cli.command != NULL && cli.command->run != NULL)
        init_run_as_pid_one();
    cli.out = stdout;
    if (!lapse_is_ok(result)) {
        const int code = cli_usage_error(&cli, "%s", error.message);
        if (cli.command != NULL)
            cli_print_missing_executable(stderr, cli.command);
        return code;
    }
    if (cli.command == NULL && cli.n_operands == 0)
        cli_print_overview(stdout, false);
    else if (cli.command == NULL)
        (void)cli_print_group(stdout, cli.operands, cli.n_operands);
    else if (cli.help)
        cli_print_command(stdout, cli.command);
    else if (cli.command->run == NULL)
        return cli_execute_command(cli.command, argv);
    else if (!lapse_is_ok(openssl_check_providers(&error)))
        return cli_fail(&error);
    else
        return cli_flush(stdout, cli_connect_and_run(&cli, cli_resolve_ids_and_run));
    return cli_flush(stdout, CLI_OK);
}
