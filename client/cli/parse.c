/* Parses the command line. All values are validated here, so commands receive only valid values. */
#include "client/cli/cli.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/shell.h"
#include "base/split.h"
#include "base/suggest.h"

#define WORDS_MAX 3

/* --- Finding a command -------------------------------------------------------------------------------------------- */

static int words_of(const char *name)
{
    int n = 1;
    for (; *name != '\0'; name++)
        n += *name == ' ';
    return n;
}

bool cli_name_begins(const char *name, const char *const *words, int n)
{
    for (int i = 0; i < n; i++) {
        size_t len = strlen(words[i]);
        if (strncmp(name, words[i], len) != 0 || (name[len] != ' ' && name[len] != '\0'))
            return false;
        name += len;
        name += *name == ' ';
    }
    return true;
}

const struct cli_command *cli_find(const char *const *words, int n, int *used)
{
    for (int take = n < WORDS_MAX ? n : WORDS_MAX; take > 0; take--) {
        for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++)
            if (words_of(command->name) == take && cli_name_begins(command->name, words, take)) {
                *used = take;
                return command;
            }
    }
    return NULL;
}

/* --- Arguments ---------------------------------------------------------------------------------------------------- */

static bool is_help(const char *argument)
{
    return strcmp(argument, "--help") == 0 || strcmp(argument, "-h") == 0;
}

/* Returns the name of the flag "--name" or "--name=value", or an empty slice for any other argument. */
static struct slice flag_name(const char *argument)
{
    return strncmp(argument, "--", 2) == 0 ? slice_of(argument + 2, strcspn(argument + 2, "=")) : slice_str("");
}

/* Finds the command. Its words are the first arguments that are neither flags nor flag values. Only global flags may
 * appear before or between them. Marks the words in `is_word`. */
static void find_command(struct cli *cli, int argc, char *const *argv, bool *is_word)
{
    const char *words[WORDS_MAX] = {NULL};
    int positions[WORDS_MAX], n = 0, used;
    for (int i = 1; i < argc && n < WORDS_MAX && strcmp(argv[i], "--") != 0; i++) {
        if (argv[i][0] == '-') {
            const struct cli_flag *global = cli_flags_find(&cli->flags, flag_name(argv[i]));
            if (global != NULL && global->kind != CLI_SWITCH && strchr(argv[i], '=') == NULL)
                i++;
            else if (n > 0 && global == NULL && !is_help(argv[i]))
                break;
            continue;
        }
        positions[n] = i;
        words[n++] = argv[i];
    }
    cli->command = n == 0 ? NULL : cli_find(words, n, &used);
    if (cli->command == NULL) {
        memcpy(cli->operands, words, (size_t)n * sizeof *words);
        cli->n_operands = n;
        return;
    }
    for (int i = 0; i < used; i++)
        is_word[positions[i]] = true;
}

static lapse_result add_operand(struct cli *cli, const char *text, struct lapse_error *error)
{
    if (cli->command->operands_max == 0)
        return cli_flags_reject_operand(&cli->flags, text, error);
    if (cli->n_operands >= cli->command->operands_max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unexpected argument \"%s\": lapse %s takes %s", text,
                          cli->command->name, cli->command->operands);
    cli->operands[cli->n_operands++] = text;
    return lapse_ok();
}

/* Returns whether `name` is a word of the command's operands, as "resource" is of "[RESOURCE]". */
static bool names_operand(const struct cli_command *command, struct slice name)
{
    for (const char *at = command->operands; *at != '\0' && name.len > 0; at++)
        if (isupper((unsigned char)*at) && (at == command->operands || !isalpha((unsigned char)at[-1])) &&
            strncasecmp(at, (const char *)name.data, name.len) == 0 && !isalpha((unsigned char)at[name.len]))
            return true;
    return false;
}

static lapse_result parse_flag(struct cli *cli, int argc, char *const *argv, int *at, struct lapse_error *error)
{
    const struct slice name = flag_name(argv[*at]);
    if (cli_flags_find(&cli->flags, name) == NULL && names_operand(cli->command, name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "this command takes an argument, not --%.*s: lapse %s %s",
                          (int)name.len, (const char *)name.data, cli->command->name, cli->command->operands);
    return cli_flags_parse_one(&cli->flags, argc, argv, at, error);
}

static lapse_result parse_arguments(struct cli *cli, int argc, char *const *argv, const bool *is_word,
                                    struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    bool only_operands = false;
    for (int i = 1; i < argc && lapse_is_ok(result); i++) {
        if (is_word[i])
            continue;
        if (only_operands || argv[i][0] != '-' || argv[i][1] == '\0')
            result = add_operand(cli, argv[i], error);
        else if (strcmp(argv[i], "--") == 0 && cli->command->program) {
            cli->program = argv + i + 1;
            break;
        } else if (strcmp(argv[i], "--") == 0)
            only_operands = true;
        else if (is_help(argv[i]))
            cli->help = true;
        else
            result = parse_flag(cli, argc, argv, &i, error);
    }
    return result;
}

/* Reads flags from the environment. --profile on the command line overrides the variables for all profile settings,
 * because a forgotten variable would send the command to another cluster. */
static lapse_result apply_environment(struct cli *cli, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    const bool by_profile = cli_given(cli, "profile");
    cli->has_fixed_endpoints = cli_given(cli, "endpoints");
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL && lapse_is_ok(result); flag++) {
        const char *text = flag->environment == NULL ? NULL : getenv(flag->environment);
        bool counts = !by_profile || flag->setting == PROFILE_NONE;
        if (text != NULL && *text != '\0' && counts && !cli_given(cli, flag->name))
            result = cli_flags_add(&cli->flags, flag, text, flag->environment, error);
    }
    return result;
}

static bool has_all_settings(const struct cli *cli)
{
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++)
        if (flag->setting != PROFILE_NONE && !cli_given(cli, flag->name))
            return false;
    return true;
}

static lapse_result apply_settings(struct cli *cli, const struct profile *profile, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL && lapse_is_ok(result); flag++) {
        const char *text = profile->values[flag->setting];
        if (text == NULL)
            continue;
        if (cli_given(cli, flag->name))
            cli->in_part = true;
        else
            result = cli_flags_add(&cli->flags, flag, text, NULL, error);
    }
    cli->profile = profile->name;
    cli->logged_in = profile->values[PROFILE_LOGIN] != NULL && !cli->in_part;
    return result;
}

/* Applies the profile. The profiles file is read only if a setting is missing. */
static lapse_result apply_profile(struct cli *cli, struct lapse_error *error)
{
    struct profile *profile;
    if (!cli_is_remote(cli) || has_all_settings(cli))
        return lapse_ok();
    lapse_result result = profiles_open(&cli->profiles, false, error);
    const char *name = cli_given(cli, "profile") ? cli_text(cli, "profile") : cli->profiles.in_use;
    if (!lapse_is_ok(result) || name == NULL)
        return result;
    result = profiles_find(&cli->profiles, name, &profile, error);
    return lapse_is_ok(result) ? apply_settings(cli, profile, error) : result;
}

bool cli_is_remote(const struct cli *cli)
{
    return cli->command->remote && (cli->command->offline == NULL || !cli_given(cli, cli->command->offline));
}

static lapse_result check_required(const struct cli *cli, struct lapse_error *error)
{
    if (cli_given(cli, "stale") && !cli->command->reads)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "lapse %s requires a quorum; omit --stale",
                          cli->command->name);
    if (cli->n_operands < cli->command->operands_min)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "lapse %s requires %s", cli->command->name,
                          cli->command->operands);
    for (const struct cli_flag *flag = cli->command->flags; flag != NULL && flag->name != NULL; flag++)
        if (flag->required && !cli_given(cli, flag->name))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "lapse %s requires --%s %s: %s", cli->command->name,
                              flag->name, flag->value, flag->help);
    for (const struct cli_flag *flag = cli_global_flags; cli_is_remote(cli) && flag->name != NULL; flag++)
        if (flag->required && !cli_given(cli, flag->name))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "lapse %s requires --%s %s (or %s in the environment, or a profile: lapse %s): %s",
                              cli->command->name, flag->name, flag->value, flag->environment,
                              cli->profiles.n == 0 ? "login, or lapse profile add" : "profile use", flag->help);
    return lapse_ok();
}

static lapse_result unknown_command(int argc, char *const *argv, struct lapse_error *error)
{
    const char *typed = NULL;
    for (int i = 1; i < argc && typed == NULL; i++)
        typed = argv[i][0] != '-' ? argv[i] : NULL;
    if (typed == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "no command given");
    struct suggestion suggestion = {.typed = typed};
    for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++) {
        size_t first = strcspn(command->name, " ");
        if (strlen(typed) == first && strncmp(typed, command->name, first) == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "lapse %s requires a subcommand, for example: lapse %s",
                              SHELL_WORD(typed, "COMMAND"), command->name);
        suggest_offer(&suggestion, command->name);
    }
    const char *best = suggest_name(&suggestion);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown command \"%s\"%s%s%s", typed,
                      best == NULL ? "" : "; did you mean \"", best == NULL ? "" : best, best == NULL ? "" : "\"?");
}

/* Returns true for `lapse` alone, for `lapse --help`, and for help on a group, such as `lapse cluster --help`. */
static bool is_overview_request(const struct cli *cli, int argc, char *const *argv)
{
    bool wants_help = argc == 1, is_group = cli->n_operands == 0;
    for (int i = 1; i < argc; i++)
        wants_help = wants_help || is_help(argv[i]);
    for (const struct cli_command *const *each = cli_commands; *each != NULL; each++)
        is_group = is_group || cli_name_begins((*each)->name, cli->operands, cli->n_operands);
    return wants_help && is_group;
}

lapse_result cli_parse(struct cli *cli, int argc, char *const *argv, struct lapse_error *error)
{
    bool *is_word = mem_calloc((size_t)argc + 1, sizeof *is_word);
    lapse_result result;
    memset(cli, 0, sizeof *cli);
    cli->flags.tables[1] = cli_global_flags;
    find_command(cli, argc, argv, is_word);
    cli->flags.tables[0] = cli->command == NULL ? NULL : cli->command->flags;
    cli->help = cli->command == NULL && is_overview_request(cli, argc, argv);
    if (cli->command == NULL)
        result = cli->help ? lapse_ok() : unknown_command(argc, argv, error);
    else
        result = parse_arguments(cli, argc, argv, is_word, error);
    free(is_word);
    if (!lapse_is_ok(result) || cli->help)
        return result;
    result = apply_environment(cli, error);
    if (lapse_is_ok(result))
        result = apply_profile(cli, error);
    return lapse_is_ok(result) ? check_required(cli, error) : result;
}

/* --- Reading values ----------------------------------------------------------------------------------------------- */

bool cli_given(const struct cli *cli, const char *flag)
{
    return cli_flags_given(&cli->flags, flag);
}

const char *cli_text(const struct cli *cli, const char *flag)
{
    return cli_flags_text(&cli->flags, flag);
}

int64_t cli_number(const struct cli *cli, const char *flag)
{
    return cli_flags_number(&cli->flags, flag);
}

size_t cli_list(const struct cli *cli, const char *name, char ***values)
{
    size_t n = 0;
    *values = NULL;
    for (int i = 0; i < cli->flags.n_values; i++) {
        if (strcmp(cli->flags.values[i].flag->name, name) != 0)
            continue;
        for (struct slice rest = slice_str(cli->flags.values[i].text), item; split_next(&rest, ',', &item);) {
            if (item.len == 0 && rest.data == NULL)
                break; /* The list ends with a comma. */
            *values = mem_realloc(*values, (n + 1) * sizeof **values);
            (*values)[n] = mem_calloc(item.len + 1, 1);
            memcpy((*values)[n++], item.data, item.len);
        }
    }
    return n;
}

void cli_list_free(char **values, size_t n)
{
    for (size_t i = 0; i < n; i++)
        free(values[i]);
    free(values);
}

enum cli_output cli_output(const struct cli *cli)
{
    const char *name = cli_text(cli, "output");
    return strcmp(name, "json") == 0 ? CLI_JSON : strcmp(name, "id") == 0 ? CLI_ID : CLI_TABLE;
}
