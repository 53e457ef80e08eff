/* The output of --help and `lapse help`, and the list of examples. */
#include "client/cli/cli.h"

#include <string.h>

#include "base/bytes.h"
#include "client/cli/executable.h"

/* Widths of the column of names, for all commands and for those of the first section. */
#define NAME_WIDTH 28
#define EVERYDAY_NAME_WIDTH 7

static void print_exits(FILE *out)
{
    fprintf(out, "\nExit codes:\n");
    for (const struct cli_exit_description *exit = cli_exit_descriptions; exit->text != NULL; exit++)
        fprintf(out, "  %-4d%s\n", exit->code, exit->text);
}

static void print_summary(FILE *out, const struct cli_command *command, int name_width)
{
    fprintf(out, "  %-*s  %s\n", name_width, command->name, command->summary);
}

/* Returns the length of the name of a command's group, such as "cluster roles" for "cluster roles set". A command with
 * a name of one word is its own group. */
static size_t measure_group_name(const char *name)
{
    const char *last = strrchr(name, ' ');
    return last == NULL ? strlen(name) : (size_t)(last - name);
}

/* Prints the names of the groups of the commands from `first` until before `end`. */
static void print_group_names(FILE *out, const struct cli_command *const *first, const struct cli_command *const *end)
{
    char names[512] = "";
    struct slice previous = {0};
    for (const struct cli_command *const *each = first; each < end; each++) {
        const struct slice group = slice_of((*each)->name, measure_group_name((*each)->name));
        if (!slice_equal(group, previous))
            cstr_append(names, sizeof names, "%s%.*s", each == first ? "" : ", ", (int)group.len, (*each)->name);
        previous = group;
    }
    cli_print_wrapped(out, names, 2, fprintf(out, "  "));
}

/* The short overview must fit in 40 lines, so only the commands of its first section have a summary. */
void cli_print_overview(FILE *out, bool all)
{
    const struct cli_command *const *first = cli_commands, *const * end;
    fprintf(out,
            "lapse: request, approve and revoke just-in-time access\n\nUsage: lapse COMMAND [FLAGS] [ARGUMENTS]\n");
    for (const struct cli_section *section = cli_sections; section->title != NULL; section++, first = end) {
        for (end = first; *end != section[1].first;)
            end++;
        fprintf(out, "%s%s:\n", all || section <= cli_sections + 1 ? "\n" : "", section->title);
        if (!all && section != cli_sections) {
            print_group_names(out, first, end);
            continue;
        }
        for (const struct cli_command *const *each = first; each < end; each++)
            print_summary(out, *each, all ? NAME_WIDTH : EVERYDAY_NAME_WIDTH);
    }
    if (all) {
        cli_flags_print(out, "Flags for all commands", cli_global_flags);
        print_exits(out);
    }
    fputs("\nRun \"lapse help COMMAND\" for details and examples.\n", out);
    fputs(all ? "The manual: man lapse.\n" : "Run \"lapse help --all\" for a summary of every command.\n", out);
}

bool cli_print_group(FILE *out, const char *const *words, int n)
{
    bool any = false;
    for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++)
        if (cli_name_begins(command->name, words, n)) {
            print_summary(out, command, NAME_WIDTH);
            any = true;
        }
    if (any)
        fprintf(out, "\nRun \"lapse help COMMAND\" for details and examples.\n");
    return any;
}

const char *cli_describe_stability(const struct cli_command *command)
{
    return command->is_stable ? "Stable: every 1.x release keeps this command's flags, exit codes and JSON members."
                              : "Changeable: a minor release may change this command and its output.";
}

void cli_print_command(FILE *out, const struct cli_command *command)
{
    fprintf(out, "lapse %s: %s\n\nUsage: lapse %s%s%s%s\n", command->name, command->summary, command->name,
            command->flags != NULL || command->remote ? " [FLAGS]" : "", *command->operands != '\0' ? " " : "",
            command->operands);
    fprintf(out, "\n%s\n", cli_describe_stability(command));
    if (command->details != NULL) {
        fputc('\n', out);
        cli_print_wrapped(out, command->details, 0, 0);
    }
    cli_flags_print(out, "Flags", command->flags);
    if (command->remote)
        fputs("\nRun \"lapse help --all\" for the common flags, such as --output, and the exit codes.\n", out);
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
