/* Generates shell completion scripts.
 *
 * - bash: a function with a case for each command, which offers its flags or the values of the last flag.
 * - zsh: the bash script, run through bashcompinit.
 * - fish: a `complete` line for each command and flag.
 *
 * All three get resources and actions from `lapse completion`, which parses the command line for them (offers.h). */
#include "client/cli/cli.h"

#include <string.h>

#define GROUP_SIZE 64

/* Writes all but the last word of a command's name, such as "cluster roles". Returns true if no earlier command is in
 * this group, and the group is not itself a command. */
static bool begins_group(const struct cli_command *const *each, char group[GROUP_SIZE])
{
    const char *name = (*each)->name, *last = strrchr(name, ' ');
    const size_t len = last == NULL ? 0 : (size_t)(last - name);
    snprintf(group, GROUP_SIZE, "%.*s", (int)len, name);
    for (const struct cli_command *const *other = cli_commands; *other != NULL; other++)
        if (strcmp((*other)->name, group) == 0 || (other < each && strncmp((*other)->name, name, len + 1) == 0 &&
                                                   strchr((*other)->name + len + 1, ' ') == NULL))
            return false;
    return len > 0;
}

static void print_flag_names(FILE *out, const struct cli_flag *flags)
{
    for (; flags != NULL && flags->name != NULL; flags++)
        fprintf(out, " --%s", flags->name);
}

/* Prints the next words of commands that begin with `prefix`: "" -> request, cluster, ...; "cluster" -> status, roles,
 * ... */
static void print_next_words(FILE *out, const char *prefix)
{
    const size_t len = strlen(prefix), at = len + (len > 0);
    for (const struct cli_command *const *each = cli_commands, *const *first; *each != NULL; each++) {
        const char *name = (*each)->name;
        if (strncmp(name, prefix, len) != 0 || (len > 0 && name[len] != ' '))
            continue;
        const size_t end = at + strcspn(name + at, " ");
        for (first = cli_commands; strncmp((*first)->name, name, end) != 0 || (*first)->name[end] > ' ';)
            first++;
        if (first == each)
            fprintf(out, " %.*s", (int)(end - at), name + at);
    }
}

/* Returns whether the flag's values are completed from the resources and actions that the cluster offers. */
static bool is_offered(const struct cli_flag *flag)
{
    return strcmp(flag->name, "resource") == 0 || strcmp(flag->name, "action") == 0;
}

static void print_bash_value(FILE *out, const struct cli_flag *flag)
{
    if (is_offered(flag))
        fprintf(out, "        --%s) _lapse_offers %ss; return ;;\n", flag->name, flag->name);
    else if (flag->kind == CLI_FILE)
        fprintf(out, "        --%s) COMPREPLY=($(compgen -f -- \"$cur\")); return ;;\n", flag->name);
    else if (flag->kind == CLI_DIRECTORY)
        fprintf(out, "        --%s) COMPREPLY=($(compgen -d -- \"$cur\")); return ;;\n", flag->name);
    else if (flag->choices != NULL)
        fprintf(out, "        --%s) COMPREPLY=($(compgen -W \"%s\" -- \"$cur\")); return ;;\n", flag->name,
                flag->choices);
    else if (flag->kind != CLI_SWITCH)
        fprintf(out, "        --%s) return ;;\n", flag->name);
}

/* Returns whether an earlier command has this flag. A flag accepts the same values in all commands, so one entry is
 * enough. */
static bool seen_before(const struct cli_command *command, const struct cli_flag *flag)
{
    for (const struct cli_command *const *other = cli_commands; *other != command; other++)
        for (const struct cli_flag *f = (*other)->flags; f != NULL && f->name != NULL; f++)
            if (strcmp(f->name, flag->name) == 0)
                return true;
    return false;
}

/* Prints the code that joins the words before the cursor, without flags and their values. */
static void print_bash_words(FILE *out)
{
    fputs(
        "    local cur=\"${COMP_WORDS[COMP_CWORD]}\" prev=\"${COMP_WORDS[COMP_CWORD-1]}\" words=\"\" i word skip=\"\"\n"
        "    for ((i = 1; i < COMP_CWORD; i++)); do\n"
        "        word=\"${COMP_WORDS[i]}\"\n"
        "        if [[ -n $skip ]]; then skip=\"\"; continue; fi\n"
        "        case \"$word\" in\n"
        "        --*=*",
        out);
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++)
        if (flag->kind == CLI_SWITCH)
            fprintf(out, "|--%s", flag->name);
    fputs(") ;;\n        --", out);
    const char *between = "";
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++) {
        if (flag->kind == CLI_SWITCH)
            continue;
        fprintf(out, "%s%s", between, flag->name);
        between = "|--";
    }
    fputs(") skip=1 ;;\n"
          "        -*) break ;;\n"
          "        *) words=\"${words:+$words }$word\" ;;\n"
          "        esac\n"
          "    done\n",
          out);
}

static void print_bash_case(FILE *out, const struct cli_command *command)
{
    fprintf(out, "    \"%s\"|\"%s \"*) offer=\"", command->name, command->name);
    print_next_words(out, command->name);
    if (strcmp(command->name, "completion") == 0)
        fputs("bash zsh fish", out);
    else if (strcmp(command->name, "cluster roles set") == 0)
        fputs("requester approver operator auditor enforcer prober", out);
    else if (strcmp(command->name, "help") == 0)
        print_next_words(out, "");
    print_flag_names(out, command->flags);
    if (command->remote)
        print_flag_names(out, cli_global_flags);
    fputs(" --help\" ;;\n", out);
}

static void print_bash_group(FILE *out, const char *words)
{
    fprintf(out, "    \"%s\") offer=\"", words);
    print_next_words(out, words);
    if (*words == '\0') {
        print_flag_names(out, cli_global_flags);
        fputs(" --help", out);
    }
    fputs("\" ;;\n", out);
}

static void print_bash(FILE *out)
{
    fputs("# bash completion for lapse; generated by: lapse completion bash\n_lapse_offers()\n{\n    local "
          "names=\"$(\"${COMP_WORDS[0]}\" completion bash \"--$1=$COMP_LINE\" 2>/dev/null)\"\n    COMPREPLY=($(compgen "
          "-W \"${names//$'\\n'/ }\" -- \"$cur\"))\n}\n_lapse()\n{\n",
          out);
    print_bash_words(out);
    fputs("    case \"$prev\" in\n", out);
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++)
        print_bash_value(out, flag);
    for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++)
        for (const struct cli_flag *flag = command->flags; flag != NULL && flag->name != NULL; flag++)
            if (!seen_before(command, flag))
                print_bash_value(out, flag);
    fputs("    esac\n    if [[ $words == connect && $cur != -* ]]; then _lapse_offers resources; return; fi\n", out);
    fputs("    local offer=\"\"\n    case \"$words\" in\n", out);
    print_bash_group(out, "");
    fputs("    lock) offer=\"subject resource point\" ;;\n", out);
    char group[GROUP_SIZE];
    for (const struct cli_command *const *each = cli_commands; *each != NULL; each++)
        if (begins_group(each, group))
            print_bash_group(out, group);
    /* The first matching case wins, so "sessions terminate" must precede "sessions". */
    for (int has_group = 1; has_group >= 0; has_group--)
        for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++)
            if ((strchr(command->name, ' ') != NULL) == has_group)
                print_bash_case(out, command);
    fputs("    esac\n    COMPREPLY=($(compgen -W \"$offer\" -- \"$cur\"))\n}\ncomplete -F _lapse lapse\n", out);
}

/* Prints a single-quoted fish string. */
static void print_fish_text(FILE *out, const char *text)
{
    fputc('\'', out);
    for (; *text != '\0'; text++) {
        if (*text == '\'' || *text == '\\')
            fputc('\\', out);
        fputc(*text, out);
    }
    fputc('\'', out);
}

static void print_fish_flag(FILE *out, const char *condition, const struct cli_flag *flag)
{
    fprintf(out, "complete -c lapse%s -l %s", condition, flag->name);
    if (is_offered(flag))
        fprintf(out, " -xa '(__lapse_offers %ss)'", flag->name);
    else if (flag->kind == CLI_FILE || flag->kind == CLI_DIRECTORY)
        fputs(" -rF", out);
    else if (flag->choices != NULL)
        fprintf(out, " -xa '%s'", flag->choices);
    else if (flag->kind != CLI_SWITCH)
        fputs(" -x", out);
    fputs(" -d ", out);
    print_fish_text(out, flag->help);
    fputc('\n', out);
}

/* Offers the last word of `name` after the preceding words. */
static void print_fish_word(FILE *out, const char *name, const char *description)
{
    const char *last = strrchr(name, ' ');
    if (last == NULL)
        fprintf(out, "complete -c lapse -n __fish_use_subcommand -a %s -d ", name);
    else
        fprintf(out, "complete -c lapse -n '__lapse_words %.*s' -a %s -d ", (int)(last - name), name, last + 1);
    print_fish_text(out, description);
    fputc('\n', out);
}

static void print_fish_flags(FILE *out, const char *name, const struct cli_command *command)
{
    char condition[256];
    snprintf(condition, sizeof condition, " -n '__lapse_words %s'", name);
    for (const struct cli_flag *flag = command->flags; flag != NULL && flag->name != NULL; flag++)
        print_fish_flag(out, condition, flag);
}

static void print_fish(FILE *out)
{
    fputs(
        "# fish completion for lapse; generated by: lapse completion fish\nfunction __lapse_words\n    set -l words "
        "(commandline -opc)\n    set -e words[1]\n    string match -q -- \"$argv*\" (string join ' ' -- (string match "
        "-v -- '-*' $words))\nend\nfunction __lapse_offers\n    set -l words (commandline -opc)\n    $words[1] "
        "completion fish \"--$argv=$words\" 2>/dev/null\nend\ncomplete -c lapse -f\ncomplete -c lapse -n "
        "'__lapse_words lock' -a 'subject resource point'\ncomplete -c lapse -n '__fish_seen_subcommand_from connect' "
        "-a '(__lapse_offers resources)'\ncomplete -c lapse -n '__lapse_words completion' -a 'bash zsh fish'\n",
        out);
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++)
        print_fish_flag(out, "", flag);
    for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++) {
        char group[GROUP_SIZE];
        if (begins_group(each, group))
            print_fish_word(out, group, "a group of commands");
        print_fish_word(out, command->name, command->summary);
        print_fish_flags(out, command->name, command);
    }
}

bool cli_print_completion(FILE *out, const char *shell)
{
    if (strcmp(shell, "bash") == 0) {
        print_bash(out);
    } else if (strcmp(shell, "zsh") == 0) {
        fputs("#compdef lapse\nautoload -U +X bashcompinit && bashcompinit\n", out);
        print_bash(out);
    } else if (strcmp(shell, "fish") == 0) {
        print_fish(out);
    } else {
        return false;
    }
    return true;
}
