/* The program's entry point. It selects the subcommand and maps failures to exit codes. */
#include "node/program/lapsed.h"

#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/check.h"
#include "base/crash.h"
#include "base/escaped_output.h"
#include "base/log.h"
#include "base/openssl_check.h"
#include "base/shell.h"
#include "base/suggest.h"

static const struct command {
    const char *name;
    int (*run)(int n, char **args);
    const char *help;
} commands[] = {
    {"init", lapsed_init, lapsed_init_help},
    {"join", lapsed_join, lapsed_join_help},
    {"verify", lapsed_verify, lapsed_verify_help},
    {"inspect", lapsed_inspect, lapsed_inspect_help},
    {"confirm-move", lapsed_confirm_move, lapsed_confirm_move_help},
    {"restore", lapsed_restore, lapsed_restore_help},
    {"recover", lapsed_recover, lapsed_recover_help},
};

/* The exit code lets systemd and operators' scripts decide whether a restart can help. */
int lapsed_exit_code(enum lapse_code code)
{
    switch (code) {
    case LAPSE_OK:
        return EX_OK;
    case LAPSE_DATA_LOSS:
        return EX_DATAERR;
    case LAPSE_ALREADY_EXISTS:
        return EX_CANTCREAT;
    case LAPSE_UNAVAILABLE:
    case LAPSE_RESOURCE_EXHAUSTED:
        return EX_IOERR;
    case LAPSE_UNAUTHENTICATED:
        /* The certificate is not valid. Automatic restarts bring the node back once it is renewed. */
        return EX_TEMPFAIL;
    case LAPSE_PERMISSION_DENIED:
        return EX_NOPERM;
    case LAPSE_INVALID_ARGUMENT: /* An invalid file. Usage errors go through lapsed_misused. */
    case LAPSE_FAILED_PRECONDITION:
    case LAPSE_NOT_FOUND:
        return EX_CONFIG;
    default:
        return EX_SOFTWARE;
    }
}

int lapsed_fail(const struct lapse_error *error)
{
    output_escaped(stderr, "%slapsed: %s\n", log_priority(LOG_ERROR), error->message);
    return lapsed_exit_code(error->code);
}

int lapsed_misused(const char *command, const struct lapse_error *error)
{
    output_escaped(stderr, "%slapsed: %s\nTry: lapsed %s%s--help\n", log_priority(LOG_ERROR), error->message,
                   command == NULL ? "" : command, command == NULL ? "" : " ");
    return EX_USAGE;
}

static bool is_help_requested(int n, char **args)
{
    for (int i = 0; i < n; i++)
        if (strcmp(args[i], "--help") == 0 || strcmp(args[i], "-h") == 0)
            return true;
    return false;
}

int main(int argc, char **argv)
{
    struct lapse_error error;
    crash_install_handler("lapsed", LAPSE_VERSION);
    if (!lapse_is_ok(openssl_check_providers(&error)))
        return lapsed_fail(&error);
    if (argc < 2 || argv[1][0] == '-')
        return lapsed_run(argc - 1, argv + 1);
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        if (strcmp(commands[i].name, argv[1]) == 0) {
            if (!is_help_requested(argc - 2, argv + 2))
                return commands[i].run(argc - 2, argv + 2);
            fputs(commands[i].help, stdout);
            return EX_OK;
        }
    if (strcmp(argv[1], "help") == 0) {
        char help[] = "--help";
        return lapsed_run(1, (char *[]){help});
    }
    char hint[SUGGEST_TEXT_SIZE];
    if (strpbrk(argv[1], "/.") != NULL) {
        (void)lapse_fail(&error, LAPSE_INVALID_ARGUMENT,
                         "\"%s\" is not a command. If it is the configuration file, run: lapsed --config %s", argv[1],
                         SHELL_WORD(argv[1], "FILE"));
        return lapsed_misused(NULL, &error);
    }
    struct suggestion nearest = {.typed = argv[1]};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        suggest_offer(&nearest, commands[i].name);
    (void)lapse_fail(&error, LAPSE_INVALID_ARGUMENT, "unknown command \"%s\"%s", argv[1], suggest_text(&nearest, hint));
    return lapsed_misused(NULL, &error);
}
