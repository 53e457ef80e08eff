/* lapse: the command line client. See cli.h for how it hangs together. */
#include "client/cli/cli.h"
#include "client/mcp/server_keeper.h"
#include "client/program/init.h"
#include "net/resolver.h"

#include <poll.h>
#include <signal.h>
#include <string.h>

/* A failure to save the cache is not reported, because a read-only home directory is no reason for a warning. */
static void load_dns_cache(void)
{
    char directory[CLI_CACHE_PATH_SIZE];
    struct lapse_error error;
    if (cli_cache_directory(directory) && !lapse_is_ok(resolver_use_directory(directory, NULL, &error)))
        fprintf(stderr, "lapse: warning: ignoring the DNS cache: %s\n", error.message);
}

static int connect_and_run(struct cli *cli)
{
    load_dns_cache();
    int code = cli_connect(cli);
    if (code == CLI_OK)
        code = cli->command->run(cli);
    cli_disconnect(cli);
    return code;
}

/* The reader has closed the pipe, as in `lapse list | head`. */
static bool is_closed_pipe(FILE *out)
{
    struct pollfd end = {.fd = fileno(out), .events = POLLOUT};
    return poll(&end, 1, 0) == 1 && (end.revents & POLLERR) != 0;
}

/* A full disk is an error. A closed pipe ends the command by SIGPIPE, as usual. */
static int flush(FILE *out, int code)
{
    if (fflush(out) == 0 && !ferror(out))
        return code;
    if (is_closed_pipe(out)) {
        signal(SIGPIPE, SIG_DFL);
        (void)raise(SIGPIPE);
    }
    fprintf(stderr, "lapse: can't write the output\n");
    return code == CLI_OK ? CLI_ERROR : code;
}

int main(int argc, char **argv)
{
    static struct cli cli;
    static char version[] = "version";
    struct lapse_error error;
    init_stand_in_front();
    signal(SIGPIPE, SIG_IGN);
    if (argc > 0 && strcmp(argv[0], SERVER_KEEPER_NAME) == 0)
        return server_keeper_main(argv + 1);
    if (argc == 2 && strcmp(argv[1], "--version") == 0)
        argv[1] = version;
    lapse_result result = cli_parse(&cli, argc, argv, &error);
    cli.out = stdout;
    if (!lapse_is_ok(result))
        return cli_usage_error(&cli, "%s", error.message);
    if (cli.command == NULL && cli.n_operands == 0)
        cli_print_overview(stdout, false);
    else if (cli.command == NULL)
        (void)cli_print_group(stdout, cli.operands, cli.n_operands);
    else if (cli.help)
        cli_print_command(stdout, cli.command);
    else
        return flush(stdout, cli_is_remote(&cli) ? connect_and_run(&cli) : cli.command->run(&cli));
    return flush(stdout, CLI_OK);
}
