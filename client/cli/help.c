/* The output of --help and `lapse help`, and the list of examples. */
#include "client/cli/cli.h"

#include <string.h>

#include "client/cli/executable.h"

#define NAME_WIDTH 21

static void print_exits(FILE *out)
{
    fprintf(out, "\nExit codes:\n");
    for (const struct cli_exit_description *exit = cli_exit_descriptions; exit->text != NULL; exit++)
        fprintf(out, "  %-4d%s\n", exit->code, exit->text);
}

static void print_summary(FILE *out, const struct cli_command *command)
{
    fprintf(out, "  %-28s  %s\n", command->name, command->summary);
}

/* Prints one entry, such as "scim  add, list, rotate", for the commands starting at `each` whose names differ only in
 * the last word. Returns the last of these commands. */
static const struct cli_command *const *print_family(FILE *out, const struct cli_command *const *each)
{
    const char *name = (*each)->name, *last = strrchr(name, ' ');
    const size_t len = last == NULL ? 0 : (size_t)(last - name) + 1;
    char words[512] = "", title[64];
    int n = 0;
    for (; len > 0 && each[n] != NULL && strncmp(each[n]->name, name, len) == 0; n++)
        cstr_append(words, sizeof words, "%s%s", n == 0 ? "" : ", ", each[n]->name + len);
    if (n > 1)
        snprintf(title, sizeof title, "%.*s...", (int)len, name);
    fprintf(out, "  %-*s", NAME_WIDTH, n > 1 ? title : name);
    cli_print_wrapped(out, n > 1 ? words : (*each)->summary, NAME_WIDTH + 2, NAME_WIDTH + 2);
    return n > 1 ? each + n - 1 : each;
}

void cli_print_overview(FILE *out, bool all)
{
    const struct cli_section *section = cli_sections;
    fprintf(out,
            "lapse: request, approve and revoke just-in-time access\n\nUsage: lapse COMMAND [FLAGS] [ARGUMENTS]\n");
    for (const struct cli_command *const *each = cli_commands; *each != NULL; each++) {
        if (*each == section->first)
            fprintf(out, "\n%s:\n", section++->title);
        if (all)
            print_summary(out, *each);
        else
            each = print_family(out, each);
    }
    if (all) {
        cli_flags_print(out, "Flags for all commands", cli_global_flags);
        print_exits(out);
    }
    fprintf(out, "\nRun \"lapse help COMMAND\" for details and examples, or \"lapse help --all\" for a summary of "
                 "every command.\nThe manual: man lapse.\n");
}

bool cli_print_group(FILE *out, const char *const *words, int n)
{
    bool any = false;
    for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++)
        if (cli_name_begins(command->name, words, n)) {
            print_summary(out, command);
            any = true;
        }
    if (any)
        fprintf(out, "\nRun \"lapse help COMMAND\" for details and examples.\n");
    return any;
}

void cli_print_command(FILE *out, const struct cli_command *command)
{
    fprintf(out, "lapse %s: %s\n\nUsage: lapse %s%s%s%s\n", command->name, command->summary, command->name,
            command->flags != NULL || command->remote ? " [FLAGS]" : "", *command->operands != '\0' ? " " : "",
            command->operands);
    if (command->details != NULL) {
        fputc('\n', out);
        cli_print_wrapped(out, command->details, 0, 0);
    }
    cli_flags_print(out, "Flags", command->flags);
    if (command->remote) {
        cli_flags_print(out, "Flags for all commands", cli_global_flags);
        print_exits(out);
    }
    const struct cli_example *example = command->examples;
    if (example != NULL)
        fprintf(out, "\nExamples:\n");
    for (; example != NULL && example->what != NULL; example++)
        fprintf(out, "  # %s\n  %s\n", example->what, example->text);
    cli_print_missing_executable(out, command);
}

/* Prints a line for each example: principal, state of $GRANT, exit code and command. "-" means none, or any exit
 * code. */
void cli_print_examples(FILE *out)
{
    for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++)
        for (const struct cli_example *e = command->examples; e != NULL && e->what != NULL; e++) {
            fprintf(out, "%s\t%s\t", *e->as == '\0' ? "-" : e->as, e->grant == NULL ? "-" : e->grant);
            if (e->exit < 0)
                fprintf(out, "-\t%s\n", e->text);
            else
                fprintf(out, "%d\t%s\n", e->exit, e->text);
        }
}
