/* Tests that the commands which messages suggest are valid. tests/e2e/cli/test_messages.py runs them for the common
 * errors. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/cli/cli.h"
#include "proto/grant/reasons.h"
#include "tests/unit/unit.h"

#define WORDS 40

static const struct cli_flag *flag_named(const struct cli_command *command, const char *word)
{
    const struct cli_flag *const tables[] = {command->flags, cli_global_flags};
    for (size_t i = 0; i < ARRAY_LEN(tables) && strncmp(word, "--", 2) == 0; i++)
        for (const struct cli_flag *flag = tables[i]; flag != NULL && flag->name != NULL; flag++)
            if (strcmp(flag->name, word + 2) == 0)
                return flag;
    return NULL;
}

static char *some_value(const struct cli_flag *flag)
{
    static char choice[32];
    if (flag->choices != NULL) {
        snprintf(choice, sizeof choice, "%.*s", (int)strcspn(flag->choices, " "), flag->choices);
        return choice;
    }
    return flag->kind == CLI_DURATION    ? "1m"
           : flag->kind == CLI_TIME      ? "+1m"
           : flag->kind == CLI_TIME_PAST ? "-1m"
                                         : "1";
}

/* Returns the problem with a command that suggested_commands.py has extracted, or NULL if the command is valid. That
 * script defines the values of `kind`. */
static const char *fault_of(const char *kind, char **words, int n)
{
    static struct cli cli;
    static struct lapse_error error;
    char *argv[2 * WORDS + 3] = {"lapse"};
    const bool is_prose = strcmp(kind, "prose") == 0;
    int argc = 1, used = 0;
    const struct cli_command *command = cli_find((const char *const *)words, n, &used);
    /* Accept the name of a command group. If the command was found in a sentence, also accept an unknown word that no
     * flag follows. */
    if (command == NULL) {
        int group = 0;
        while (group < n && words[group][0] != '-' && words[group][0] != '?')
            group++;
        for (const struct cli_command *const *each = cli_commands; *each != NULL; each++)
            if (cli_name_begins((*each)->name, (const char *const *)words, group))
                return NULL;
        return is_prose && (group == n || words[group][0] == '?') ? NULL : "no such command";
    }
    for (int i = 0; i < n; i++) {
        const struct cli_flag *flag = flag_named(command, words[i]);
        if (is_prose && i >= used && words[i][0] != '-')
            break;
        argv[argc++] = words[i];
        if (flag == NULL || flag->kind == CLI_SWITCH)
            continue;
        const bool has_value = i + 1 < n && strncmp(words[i + 1], "--", 2) != 0;
        i += has_value;
        if (has_value || strcmp(kind, "whole") != 0)
            argv[argc++] = has_value && !is_prose && strcmp(words[i], "?") != 0 ? words[i] : some_value(flag);
    }
    if (strcmp(kind, "whole") != 0) { /* With --help, no argument is required. */
        memmove(argv + 2, argv + 1, (size_t)argc++ * sizeof *argv);
        argv[1] = "--help";
    }
    return lapse_is_ok(cli_parse(&cli, argc, argv, &error)) ? NULL : error.message;
}

static const char *fault_of_line(const char *line)
{
    static char text[1024];
    char *words[WORDS] = {0};
    int n = 0;
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++)
        if (flag->environment != NULL)
            expect_eq(flag->required ? setenv(flag->environment, "x", 1) : unsetenv(flag->environment), 0);
    snprintf(text, sizeof text, "%s", line);
    for (char *word = strtok(text, "\t\n"); word != NULL && n < WORDS; word = strtok(NULL, "\t\n"))
        words[n++] = word;
    return fault_of(words[1], words + 2, n - 2);
}

Test(suggested_commands, the_parser_takes_every_command_that_a_message_suggests)
{
    char line[1024];
    int n = 0, wrong = 0;
    snprintf(line, sizeof line, "%s/tests/repository/suggested_commands.py", getenv("SOURCE_ROOT"));
    FILE *found = popen(line, "r");
    for (; fgets(line, sizeof line, found) != NULL; n++) {
        const char *fault = fault_of_line(line);
        if (fault != NULL)
            fprintf(stderr, "%s\t-> %s\n", line, fault);
        wrong += fault != NULL;
    }
    expect_eq(pclose(found), 0);
    expect_geq(n, 300, "the search is broken");
    expect_eq(wrong, 0, "a command after a colon must be complete; put a command that is only mentioned in backticks");
}

Test(suggested_commands, an_invalid_suggestion_is_detected)
{
    static const char *const lines[] = {
        "f\tpart\tsessions\tlist",          "f\tpart\tcluster\tstate", "f\tprose\tlist\t--active",
        "f\twhole\trequest\t--resource\t?", "f\twhole\tget",           "f\tpart\taudit\ttail",
        "f\tpart\trevoke\t?\t--until\tdone"};
    for (size_t i = 0; i < ARRAY_LEN(lines); i++)
        expect_not_null(fault_of_line(lines[i]), "%s", lines[i]);
}

Test(suggested_commands, a_value_is_one_shell_word_or_stays_a_placeholder)
{
    char text[REASON_MESSAGE_SIZE], quotes[257] = "";
    expect(reason_advice("OTHER_ACTION", &(struct reason_case){"db/*", "ACTION", .subject = "user:o'x;id"}, text));
    expect_str_eq(text,
                  "Request this action: lapse request --subject 'user:o'\\''x;id' --resource 'db/*' --action ACTION "
                  "--duration 15m --reason WHY");
    memset(quotes, '\'', sizeof quotes - 1);
    const char *const unfit[] = {NULL,
                                 "",
                                 "--yes",
                                 "a\nb",
                                 "a\xe2\x80\xae"
                                 "b",
                                 "a\xff",
                                 "a\\",
                                 quotes};
    for (size_t i = 0; i < ARRAY_LEN(unfit); i++) {
        expect_not(reason_advice("NO_GRANT", &(struct reason_case){unfit[i], "read"}, text), "%zu", i);
        expect_not_null(strstr(text, "--resource RESOURCE --action read --duration"), "%s", text);
    }
    for (size_t len = 1; len < sizeof quotes; len++) { /* The end of the command must survive values of any length. */
        const char *value = quotes + sizeof quotes - 1 - len;
        (void)reason_explain("USE_REQUIRED", &(struct reason_case){value, value, value, value}, text);
        expect_not_null(strstr(text, "--reason WHY"));
    }
}

Test(suggested_commands, a_code_of_a_newer_version_is_still_printed)
{
    char text[REASON_MESSAGE_SIZE];
    expect_str_eq(reason_explain("NEWER", &(struct reason_case){"db/a", "read"}, text),
                  "the enforcement point denied access (NEWER). To see why access was denied: lapse why db/a read");
    expect_not(reason_advice("NEWER", &(struct reason_case){0}, text));
    expect_str_eq(text, "");
}
