/* lapse run: runs a program with access. The program and the access end together. */
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/cli/run.h"
#include "client/lib/program/supervisor.h"
#include "client/lib/program/program.h"

static int supervise_access(void *arg)
{
    struct cli_access *access = arg;
    struct cli *cli = access->cli;
    int code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    code = access_begin(cli, cli_text(cli, "resource"), false, access);
    if (code == CLI_OK)
        code = run_program(access, cli->program);
    return access_end(access, code);
}

static void on_supervisor_killed(void *arg)
{
    access_end_for_supervisor(arg);
}

static int cmd_run(struct cli *cli)
{
    if (cli->program == NULL || cli->program[0] == NULL)
        return cli_usage_error(cli, "lapse run requires a program after its flags: -- PROGRAM [ARGUMENT...]");
    /* Don't request access for a program that can't start. */
    if (!program_exists(cli->program[0])) {
        output_escaped(stderr, "lapse: there is no program %s\n", cli->program[0]);
        return PROGRAM_NOT_FOUND;
    }
    /* The supervisor opens its own connection, because threads do not survive a fork. */
    cli_disconnect(cli);
    return supervisor_run(&(struct supervisor_job){supervise_access, on_supervisor_killed, sizeof(struct cli_access)},
                          &(struct cli_access){.cli = cli});
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag run_flags[] = {
    {
        .name = "resource",
        .value = "RESOURCE",
        .kind = CLI_TEXT,
        .required = true,
        .help = "the resource that the program needs, for example db/prod/orders",
    },
    {
        .name = "action",
        .value = "ACTION,...",
        .kind = CLI_LIST,
        .required = true,
        .help = "the actions that the program needs, for example write",
    },
    {
        .name = "duration",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .required = true,
        .help = "the maximum time that the program may run",
    },
    {.name = "reason", .value = "TEXT", .kind = CLI_TEXT, .required = true, .help = "why you need the access"},
    ACCESS_FLAGS,
    YES_FLAG,
    END,
};
EXAMPLES(run_examples) = {
    {
        .what = "run a migration from a pipeline",
        .text = "lapse run --resource db/prod/orders --action write --duration 10m --reason \"release 4.2\" -- "
                "./migrate --all",
        .as = DEV,
        .exit = -1,
    },
    {
        .what = "run a program with emergency access; LAPSE_GRANT contains the grant's id",
        .text = "lapse run --resource db/prod/orders --action read --duration 10m --break-glass --reason \"orders are "
                "lost\" -- sh -c 'echo \"by $LAPSE_GRANT\"'",
        .as = DEV,
        .grant = "REVIEW",
    },
    NO_EXAMPLES,
};
const struct cli_command command_run = {
    .name = "run",
    .operands = "-- PROGRAM [ARGUMENT...]",
    .summary = "run a program with a grant that ends when the program exits",
    .details = "Requests a grant that is bound to your certificate's identity, waits for the approval, and runs the "
               "program with the grant's id in LAPSE_GRANT. When the program exits, or lapse itself is killed, the "
               "grant is completed and any processes that the program left running are terminated. If access ends "
               "first, the program receives SIGTERM, and SIGKILL ten seconds later. A warning is printed on standard "
               "error a minute before the deadline.\n\n"
               "The exit code is that of the program, or 128 plus the signal number if a signal terminated it. It is "
               "7 if a process continues to run as another user (sudo), and 9 if the program succeeded but the grant "
               "could not be released. If access is denied, the program does not run and the exit code is 2, or 10 if "
               "the request ended in another way.",
    .flags = run_flags,
    .examples = run_examples,
    .run = cmd_run,
    .remote = true,
    .program = true,
};
