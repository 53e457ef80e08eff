/* lapse run: runs a program with access. The program and the access end together. */
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/cli/run.h"
#include "client/lib/program/keeper.h"
#include "client/lib/program/program.h"

static int supervise_access(void *arg)
{
    struct access *access = arg;
    struct cli *cli = access->cli;
    int code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    code = access_begin(cli, cli_text(cli, "resource"), false, access);
    if (code == CLI_OK)
        code = run_program(access, cli->program);
    access_end(access);
    return code;
}

static void on_supervisor_killed(void *arg)
{
    access_end_for_keeper(arg);
}

static int cmd_run(struct cli *cli)
{
    if (cli->program == NULL || cli->program[0] == NULL)
        return cli_usage_error(cli, "lapse run needs a program behind its flags: -- PROGRAM [ARGUMENT...]");
    /* Don't request access for a program that can't start. */
    if (!program_exists(cli->program[0])) {
        fputs("lapse: there is no program ", stderr);
        output_text(stderr, cli->program[0]);
        fputc('\n', stderr);
        return PROGRAM_NOT_FOUND;
    }
    /* The supervisor opens its own connection, because threads do not survive a fork. */
    cli_disconnect(cli);
    return keeper_run(&(struct keeper_job){supervise_access, on_supervisor_killed, sizeof(struct access)},
                      &(struct access){.cli = cli});
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
static const struct cli_flag run_flags[] = {
    {.name = "resource", .value = "RESOURCE", .kind = CLI_TEXT, .required = true, .help = "the resource that the program needs, for example db/prod/orders"},
    {.name = "action", .value = "ACTION,...", .kind = CLI_LIST, .required = true, .help = "the actions that it needs, for example write"},
    {.name = "duration", .value = "DURATION", .kind = CLI_DURATION, .required = true, .help = "how long it may take"},
    {.name = "reason", .value = "TEXT", .kind = CLI_TEXT, .required = true, .help = "why"},
    ACCESS_FLAGS, YES_FLAG, END};
EXAMPLES(run_examples) = {
    {"a migration, from a pipeline", "lapse run --resource db/prod/orders --action write --duration 10m --reason \"release 4.2\" -- ./migrate --all", DEV, NULL, -1},
    {"in an emergency; the program knows its grant",
     "lapse run --resource db/prod/orders --action read --duration 10m --break-glass --reason \"orders are lost\" -- sh -c 'echo \"by $LAPSE_GRANT\"'", DEV, "REVIEW", 0}, NO_EXAMPLES};
const struct cli_command command_run = {
    "run", "-- PROGRAM [ARGUMENT...]", 0, 0, "run a program with access that ends when the program does",
    "Requests a grant bound to your certificate's identity, waits for the approval, and runs the program with the grant's id in LAPSE_GRANT. When the program ends, or lapse itself is killed, the grant is completed and processes that the program left running are ended. If access ends first, the program gets SIGTERM, and SIGKILL ten seconds later; a message on standard error warns a minute before the deadline.\n\nThe exit code is the program's; 128 plus the signal's number if a signal ended it; 7 if a process goes on as another user (sudo). When access is denied nothing runs and the exit code is 2, or 5 if the request ended in another way.",
    run_flags, run_examples, cmd_run, true, .program = true};
/* clang-format on */
