/* The output of --help and `lapse help`, and the list of examples. */
#include "client/cli/cli.h"

#include <string.h>

#define WIDTH 100
#define NAME_WIDTH 21

/* Wraps words at WIDTH. The first line begins at column `at`, the others are indented by `indent`. */
static void print_wrapped(FILE *out, const char *text, int indent, int at)
{
    while (*text != '\0') {
        int len = (int)strcspn(text, " \n");
        if (at > indent && at + 1 + len > WIDTH) {
            fprintf(out, "\n%*s", indent, "");
            at = indent;
        }
        fprintf(out, "%s%.*s", at > indent ? " " : "", len, text);
        at += len + (at > indent);
        text += len;
        for (int newlines = 0; *text == ' ' || *text == '\n'; text++)
            if (*text == '\n' && ++newlines == 2) {
                fprintf(out, "\n\n%*s", indent, "");
                at = indent;
            }
    }
    fputc('\n', out);
}

static void print_flag(FILE *out, const struct cli_flag *flag)
{
    char spelling[64];
    int column = 32;
    snprintf(spelling, sizeof spelling, "--%s%s%s", flag->name, flag->value == NULL ? "" : " ",
             flag->value == NULL ? "" : flag->value);
    int n = fprintf(out, "  %-*s", column - 2, spelling);
    if (n > column)
        fprintf(out, "\n%*s", column, "");
    char help[512];
    int len = snprintf(help, sizeof help, "%s", flag->help);
    if (flag->choices != NULL)
        len += snprintf(help + len, sizeof help - (size_t)len, " (%s)", flag->choices);
    if (flag->environment != NULL)
        len += snprintf(help + len, sizeof help - (size_t)len, " [%s]", flag->environment);
    if (flag->fallback != NULL)
        snprintf(help + len, sizeof help - (size_t)len, "; default %s", flag->fallback);
    print_wrapped(out, help, column, column);
}

static void print_flags(FILE *out, const char *title, const struct cli_flag *flags)
{
    if (flags == NULL)
        return;
    fprintf(out, "\n%s:\n", title);
    for (; flags->name != NULL; flags++)
        print_flag(out, flags);
}

static void print_exits(FILE *out)
{
    fprintf(out, "\nExit codes:\n");
    for (const struct cli_exit_text *exit = cli_exit_texts; exit->text != NULL; exit++)
        fprintf(out, "  %-4d%s\n", exit->code, exit->text);
}

static void print_summary(FILE *out, const struct cli_command *command)
{
    fprintf(out, "  %-28s  %s\n", command->name, command->summary);
}

/* Prints the commands from `each` on whose names differ only in the last word, as one entry: "scim  add, list, rotate".
 * Returns the last of them. */
static const struct cli_command *const *print_family(FILE *out, const struct cli_command *const *each)
{
    const char *name = (*each)->name, *last = strrchr(name, ' ');
    const size_t len = last == NULL ? 0 : (size_t)(last - name) + 1;
    char words[512] = "", title[64];
    int n = 0;
    for (; len > 0 && each[n] != NULL && strncmp(each[n]->name, name, len) == 0; n++)
        snprintf(words + strlen(words), sizeof words - strlen(words), "%s%s", n == 0 ? "" : ", ", each[n]->name + len);
    if (n > 1)
        snprintf(title, sizeof title, "%.*s...", (int)len, name);
    fprintf(out, "  %-*s", NAME_WIDTH, n > 1 ? title : name);
    print_wrapped(out, n > 1 ? words : (*each)->summary, NAME_WIDTH + 2, NAME_WIDTH + 2);
    return n > 1 ? each + n - 1 : each;
}

void cli_print_overview(FILE *out, bool all)
{
    const struct cli_section *section = cli_sections;
    fprintf(out, "lapse: just-in-time grants that end when they should\n\nUsage: lapse COMMAND [FLAGS] [ARGUMENTS]\n");
    for (const struct cli_command *const *each = cli_commands; *each != NULL; each++) {
        if (*each == section->first)
            fprintf(out, "\n%s:\n", section++->title);
        if (all)
            print_summary(out, *each);
        else
            each = print_family(out, each);
    }
    if (all) {
        print_flags(out, "Flags for all commands", cli_global_flags);
        print_exits(out);
    }
    fprintf(out,
            "\n\"lapse help COMMAND\" says more, with examples; \"lapse help --all\" has a line for each command.\n"
            "The manual: man lapse.\n");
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
        fprintf(out, "\n\"lapse help COMMAND\" says more, with examples.\n");
    return any;
}

void cli_print_command(FILE *out, const struct cli_command *command)
{
    fprintf(out, "lapse %s: %s\n\nUsage: lapse %s%s%s%s\n", command->name, command->summary, command->name,
            command->flags != NULL || command->remote ? " [FLAGS]" : "", *command->operands != '\0' ? " " : "",
            command->operands);
    if (command->details != NULL) {
        fputc('\n', out);
        print_wrapped(out, command->details, 0, 0);
    }
    print_flags(out, "Flags", command->flags);
    if (command->remote) {
        print_flags(out, "Flags for all commands", cli_global_flags);
        print_exits(out);
    }
    const struct cli_example *example = command->examples;
    if (example != NULL)
        fprintf(out, "\nExamples:\n");
    for (; example != NULL && example->what != NULL; example++)
        fprintf(out, "  # %s\n  %s\n", example->what, example->text);
}

/* Prints a line for each example: principal, state of $GRANT, exit code, command; "-" for none, or any exit code. */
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
