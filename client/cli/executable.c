#include "client/cli/executable.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/escaped_output.h"
#include "base/openssl_check.h"
#include "client/cli/command.h"
#include "client/lib/program/init.h"

#define NAME_SIZE 32
#define SAME_DIRECTORY "All executables of Lapse must be in the same directory"

void cli_executable_path(const char *name, char path[PATH_MAX])
{
    char self[PATH_MAX] = "";
    /* A chroot may have no /proc. */
    if (readlink("/proc/self/exe", self, sizeof self - 1) < 0 &&
        realpath((const char *)getauxval(AT_EXECFN), self) == NULL)
        self[0] = '\0';
    const char *slash = strrchr(self, '/');
    (void)snprintf(path, PATH_MAX, "%.*s/%s", slash == NULL ? 0 : (int)(slash - self), self, name);
}

static int execute_program(const char *name, const char *install_hint, char *const *argv)
{
    char path[PATH_MAX];
    cli_executable_path(name, path);
    execv(path, argv);
    output_escaped(stderr, "lapse: cannot execute %s: %s. %s. " SAME_DIRECTORY "\n", path, strerror(errno),
                   install_hint);
    return CLI_ERROR;
}

static const char *format_executable_name(const struct cli_command *command, char name[NAME_SIZE])
{
    (void)snprintf(name, NAME_SIZE, "lapse-%s", command->name);
    return name;
}

int cli_execute_command(const struct cli_command *command, char *const *argv)
{
    char name[NAME_SIZE];
    return execute_program(format_executable_name(command, name), command->install_hint, argv);
}

void cli_print_missing_executable(FILE *out, const struct cli_command *command)
{
    char name[NAME_SIZE], path[PATH_MAX];
    if (command->run != NULL)
        return;
    cli_executable_path(format_executable_name(command, name), path);
    if (access(path, F_OK) != 0)
        output_escaped(out, "\nThis command requires %s, which is not installed.\n%s.\n", path, command->install_hint);
}

/* Returns the arguments of `lapse-NAME ...` as those of `lapse NAME ...`. The caller frees the array. */
static char **insert_command_name(int argc, char **argv, const struct cli_command *command)
{
    static char lapse[] = "lapse";
    char **arguments = mem_calloc((size_t)argc + 2, sizeof *arguments);
    arguments[0] = lapse;
    arguments[1] = (char *)(uintptr_t)command->name;
    memcpy(arguments + 2, argv + 1, (size_t)argc * sizeof *argv);
    return arguments;
}

static int parse_and_run(int argc, char **argv, int (*run)(struct cli *cli))
{
    static struct cli cli;
    struct lapse_error error;
    if (!lapse_is_ok(cli_parse(&cli, argc, argv, &error)))
        return cli_usage_error(&cli, "%s", error.message);
    if (cli.help)
        return execute_program("lapse", INSTALL_PACKAGE("lapse-client"), argv);
    if (!lapse_is_ok(openssl_check_providers(&error)))
        return cli_fail(&error);
    cli.out = stdout;
    return cli_flush(stdout, run(&cli));
}

int cli_executable_main(int argc, char **argv, int (*run)(struct cli *cli))
{
    char name[NAME_SIZE];
    init_run_as_pid_one();
    signal(SIGPIPE, SIG_IGN);
    if (argc == 2 && strcmp(argv[1], "--version") == 0) {
        output_escaped(stdout, "%s %s\n", format_executable_name(cli_commands[0], name), lapse_version());
        return cli_flush(stdout, CLI_OK);
    }
    if (argc == 0 || strcmp(basename(argv[0]), format_executable_name(cli_commands[0], name)) != 0)
        return parse_and_run(argc, argv, run);
    char **arguments = insert_command_name(argc, argv, cli_commands[0]);
    const int code = parse_and_run(argc + 1, arguments, run);
    free(arguments);
    return code;
}
