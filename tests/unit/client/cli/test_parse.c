/* Tests the parts of the `lapse` command that need no connection: parsing, values, help, completion and output. */
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/duration.h"
#include "base/time_parse.h"
#include "base/check.h"
#include "client/cli/cli.h"
#include "client/cli/id_suffix.h"
#include "client/cli/flags.h"
#include "client/cli/output.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"
#include "proto/grant/terms.h"
#include "tests/unit/unit.h"

#define ARGS_MAX 32

/* Splits `line` at spaces and calls cli_parse. */
static lapse_result parse_line(struct cli *cli, const char *line, struct lapse_error *error)
{
    static char text[1024];
    char *argv[ARGS_MAX + 1] = {0};
    int argc = 0;
    error->message[0] = '\0';
    snprintf(text, sizeof text, "%s", line);
    for (char *word = strtok(text, " "); word != NULL && argc < ARGS_MAX; word = strtok(NULL, " "))
        argv[argc++] = word;
    return cli_parse(cli, argc, argv, error);
}

static void clear_environment(void)
{
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++)
        if (flag->environment != NULL)
            unsetenv(flag->environment);
    setenv("XDG_CONFIG_HOME", "/nonexistent", 1); /* Ignore the current user's profiles. */
}

#define REMOTE " --endpoints a:1 --cert c --key k --ca a"

Test(cli, reads_flags_before_between_and_after_the_command_words)
{
    struct cli cli;
    struct lapse_error error;
    static const char *const lines[] = {
        "lapse --output json --endpoints a:1 --cert c --key k --ca a cluster roles set m approver",
        "lapse cluster --output=json roles --endpoints=a:1 set m approver --cert c --key k --ca a",
        "lapse cluster roles set --output json m" REMOTE " approver",
        "lapse cluster roles set --output json" REMOTE " -- m approver"};
    clear_environment();
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        expect(lapse_is_ok(parse_line(&cli, lines[i], &error)), "%s: %s", lines[i], error.message);
        expect_str_eq(cli.command->name, "cluster roles set");
        expect_eq(cli.n_operands, 2, "%s", lines[i]);
        expect_str_eq(cli.operands[0], "m");
        expect_eq(cli_output(&cli), CLI_JSON);
    }
}

Test(cli, rejects_a_timeout_that_is_out_of_range)
{
    struct cli cli;
    struct lapse_error error;
    clear_environment();
    expect(lapse_is_ok(parse_line(&cli, "lapse get x --timeout 1h" REMOTE, &error)), "%s", error.message);
    expect_eq(cli_number(&cli, "timeout"), 3600000);
    expect_eq(parse_line(&cli, "lapse get x --timeout 61m" REMOTE, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_str_eq(error.message, "--timeout: \"61m\" is not a duration of at most 1h");
    expect_eq(parse_line(&cli, "lapse console --timeout 2h" REMOTE, &error).code, LAPSE_INVALID_ARGUMENT);
}

Test(cli, unset_flags_fall_back_to_the_environment_and_then_the_default)
{
    struct cli cli;
    struct lapse_error error;
    clear_environment();
    setenv("LAPSE_ENDPOINTS", "e:1", 1);
    setenv("LAPSE_CERTIFICATE", "c", 1);
    setenv("LAPSE_KEY", "k", 1);
    setenv("LAPSE_CA_FILE", "a", 1);
    setenv("LAPSE_TIMEOUT", "2s", 1);
    expect(lapse_is_ok(parse_line(&cli, "lapse get X --key mine", &error)), "%s", error.message);
    expect_str_eq(cli_text(&cli, "endpoints"), "e:1");
    expect_str_eq(cli_text(&cli, "key"), "mine");
    expect_eq(cli_number(&cli, "timeout"), 2000);
    expect_str_eq(cli_text(&cli, "output"), "table");
    setenv("LAPSE_OUTPUT", "yaml", 1);
    expect(!lapse_is_ok(parse_line(&cli, "lapse get X", &error)));
    expect_not_null(strstr(error.message, "LAPSE_OUTPUT"), "%s", error.message);
    clear_environment();
}

Test(cli, errors_give_the_cause_and_the_next_step)
{
    static const struct {
        const char *line, *says;
    } cases[] = {
        {"lapse --stale", "no command"},
        {"lapse request --for 15m", "takes --duration, not --for"},
        {"lapse lock subject user:dev1 --for=15m", "takes --duration, not --for"},
        {"lapse connect db/prod/orders --justification why", "takes --reason, not --justification"},
        {"lapse approve G --comment why", "takes --reason, not --comment"},
        {"lapse get G --comment why", "unknown flag --comment"},
        {"lapse request db/prod/orders", "such as --resource RESOURCE"},
        {"lapse proxy proxy.conf", "such as --config FILE"},
        {"lapse connect --resource db/prod/orders", "an argument, not --resource: lapse connect [RESOURCE]"},
        {"lapse connect --res db/prod/orders", "unknown flag --res"},
        {"lapse scim rotate corp --overlap 31d", "a duration of at most 30d"},
        {"lapse requst", "did you mean \"request\""},
        {"lapse cluster", "subcommand"},
        {"lapse cluster rols", "subcommand"},
        {"lapse get" REMOTE, "requires GRANT-ID"},
        {"lapse get A B" REMOTE, "unexpected argument \"B\""},
        {"lapse list X" REMOTE, "takes only flags"},
        {"lapse get X", "LAPSE_ENDPOINTS"},
        {"lapse get X", "lapse profile add"},
        {"lapse get X --profile prod", "no profile \"prod\""},
        {"lapse list --stat ACTIVE" REMOTE, "did you mean --state"},
        {"lapse list --state ACTIVE,NONE" REMOTE, "not one of: PENDING"},
        {"lapse list --limit -1" REMOTE, "whole number"},
        {"lapse list --limit 4294967296" REMOTE, "whole number"},
        {"lapse list" REMOTE " --subject", "--subject needs a value"},
        {"lapse list --subject= --limit 1" REMOTE, "must not be empty"},
        {"lapse list --limit 1 --limit 2" REMOTE, "twice"},
        {"lapse request --wait=yes", "takes no value"},
        {"lapse request --duration 1x --resource r", "a duration like"},
        {"lapse request --deadline tomorrow", "a time like"},
        {"lapse request --resource r --action a" REMOTE, "requires --reason"},
        {"lapse get -x", "two dashes"},
    };
    struct cli cli;
    struct lapse_error error;
    clear_environment();
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        expect(!lapse_is_ok(parse_line(&cli, cases[i].line, &error)), "%s", cases[i].line);
        expect_not_null(strstr(error.message, cases[i].says), "%s: %s", cases[i].line, error.message);
    }
}

Test(cli, an_ambiguous_id_suffix_is_rejected_with_its_candidates)
{
    struct id_search search = {.suffix = "d6hp0kbg"};
    struct lapse_error error;
    id_search_add(&search, "01MAAT3A65D6HP0KBG88AEGR3X");
    expect_eq(id_search_finish(&search, &error).code, LAPSE_NOT_FOUND);
    id_search_add(&search, "01MAAT3A65K88AEGR3D6HP0KBG");
    id_search_add(&search, "01MAAT3A65K88AEGR3D6HP0KBG");
    expect(lapse_is_ok(id_search_finish(&search, &error)));
    id_search_add(&search, "01MAAT3A66K88AEGR4D6HP0KBG");
    expect_eq(id_search_finish(&search, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "01MAAT3A65K88AEGR3D6HP0KBG, 01MAAT3A66K88AEGR4D6HP0KBG"), "%s",
                    error.message);
}

Test(cli, each_concept_has_one_flag)
{
    static const char *const synonyms[] = {"for", "seconds", "ttl", "justification", "comment", "config-file"};
    for (const struct cli_command *const *each = cli_commands; *each != NULL; each++)
        for (size_t i = 0; i < ARRAY_LEN(synonyms); i++)
            expect(cli_flags_find(&(struct cli_flags){.tables = {(*each)->flags}}, slice_str(synonyms[i])) == NULL,
                   "lapse %s has --%s", (*each)->name, synonyms[i]);
}

Test(cli, help_is_shown_even_if_arguments_are_missing)
{
    struct cli cli;
    struct lapse_error error;
    clear_environment();
    expect(lapse_is_ok(parse_line(&cli, "lapse request --help", &error)), "%s", error.message);
    expect(cli.help);
    expect_str_eq(cli.command->name, "request");
    expect(lapse_is_ok(parse_line(&cli, "lapse -h", &error)));
    expect(cli.help && cli.command == NULL && cli.n_operands == 0);
}

Test(cli, a_group_of_commands_has_help)
{
    static const char *const lines[] = {"lapse cluster --help", "lapse --help audit", "lapse cluster roles -h",
                                        "lapse --output json scim --help"};
    struct cli cli;
    struct lapse_error error;
    char *text;
    size_t size;
    clear_environment();
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        expect(lapse_is_ok(parse_line(&cli, lines[i], &error)), "%s: %s", lines[i], error.message);
        expect(cli.help && cli.command == NULL && cli.n_operands > 0, "%s", lines[i]);
        FILE *out = open_memstream(&text, &size);
        expect(cli_print_group(out, cli.operands, cli.n_operands), "%s", lines[i]);
        fclose(out);
        expect_not_null(strstr(text, cli.operands[0]), "%s", lines[i]);
        free(text);
    }
    expect(!lapse_is_ok(parse_line(&cli, "lapse clutser --help", &error)));
    expect(!lapse_is_ok(parse_line(&cli, "lapse cluster", &error)));
}

Test(cli, lists_are_split_at_commas_and_may_be_repeated)
{
    struct cli cli;
    struct lapse_error error;
    struct cli_filter filter;
    char **values;
    clear_environment();
    expect(lapse_is_ok(parse_line(&cli, "lapse list --state ACTIVE,PENDING --state TIMED_OUT,ACTIVE" REMOTE, &error)),
           "%s", error.message);
    size_t n = cli_list(&cli, "state", &values);
    expect_eq(n, 4);
    expect_str_eq(values[2], "TIMED_OUT");
    cli_list_free(values, n);
    cli_filter_parse(&cli, &filter);
    expect_eq(filter.filter.n_states, 3, "a state named twice counts once");
    expect_eq(filter.states[0], LAPSE_STATE_ACTIVE);
    expect_eq(filter.states[2], LAPSE_STATE_TIMED_OUT);
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

Test(cli, durations_have_units_in_descending_order)
{
    static const struct {
        const char *text;
        int64_t ms;
    } good[] = {{"30s", 30000}, {"15m", 900000},      {"8h", 28800000},  {"1h30m", 5400000},
                {"250ms", 250}, {"2d12h", 216000000}, {"1m500ms", 60500}};
    static const char *const bad[] = {"",     "30",   "s",   "0s",  "-5s",          "5x",    "30m1h",
                                      "1h1h", "1.5h", " 5s", "5s ", "99999999999d", "4000d", "5mss"};
    int64_t ms;
    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) {
        expect(time_parse_duration(good[i].text, &ms), "%s", good[i].text);
        expect_eq(ms, good[i].ms, "%s", good[i].text);
    }
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        expect(!time_parse_duration(bad[i], &ms), "\"%s\"", bad[i]);
}

Test(cli, times_are_rfc_3339_or_relative)
{
    static const struct {
        const char *text;
        int64_t ms;
    } good[] = {{"1970-01-01T00:00:01Z", 1000},
                {"2026-01-31T18:00:00Z", 1769882400000},
                {"2026-01-31T19:00:00+01:00", 1769882400000},
                {"2026-01-31t12:30:00.25-05:30", 1769882400250},
                {"2024-02-29 00:00:00Z", 1709164800000},
                {"2026-01-31T18:00:00Z (in 14m)", 1769882400000},
                {"1w", -604800000},
                {"15m", -900000},
                {"+15m", -900000}};
    static const char *const bad[] = {"",
                                      "2026-01-31",
                                      "2026-01-31T18:00:00",
                                      "2026-02-30T00:00:00Z",
                                      "2026-13-01T00:00:00Z",
                                      "2026-01-31T24:00:00Z",
                                      "2026-01-31T18:00:00.Z",
                                      "2026-01-31T18:00:00Zx",
                                      "-15m",
                                      "+",
                                      "+0s",
                                      "2026-01-31T18:00:00+1:00"};
    int64_t ms;
    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) {
        expect(time_parse_moment(good[i].text, '+', &ms), "%s", good[i].text);
        expect_eq(ms, good[i].ms, "%s: %lld", good[i].text, (long long)ms);
    }
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        expect(!time_parse_moment(bad[i], '+', &ms), "\"%s\"", bad[i]);
}

Test(cli, times_are_formatted_readably)
{
    static const struct {
        int64_t ms;
        const char *text;
    } cases[] = {{450, "450ms"},     {32000, "32s"},  {80000, "1m20s"}, {840000, "14m"},
                 {7500000, "2h05m"}, {7200000, "2h"}, {86400000, "1d"}, {90000000, "1d01h"}};
    char text[64];
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        duration_format(cases[i].ms, text, sizeof text);
        expect_str_eq(text, cases[i].text);
    }
    setenv("TZ", "UTC", 1);
    tzset();
    value_format_time(1769882400000, 1769882400000 - 840000, text, sizeof text);
    expect_str_eq(text, "2026-01-31T18:00:00+00:00 (in 14m)");
    value_format_time(1769882400000, 1769882400000 + 3000, text, sizeof text);
    expect_str_eq(text, "2026-01-31T18:00:00+00:00 (3s ago)");
}

Test(cli, thumbprints_are_hex_of_the_exact_length)
{
    uint8_t bytes[3];
    expect(value_parse_hex("00ffA1", bytes, 3));
    expect_eq(bytes[2], 0xA1);
    expect(value_parse_hex("00:ff:a1", bytes, 3));
    expect(!value_parse_hex("00ffa", bytes, 3));
    expect(!value_parse_hex("00ffa1b2", bytes, 3));
    expect(!value_parse_hex("00ffg1", bytes, 3));
}

/* --- Output ------------------------------------------------------------------------------------------------------- */

static char *captured(void (*print)(FILE *out, const void *arg), const void *arg)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    print(out, arg);
    fclose(out);
    return text;
}

static void print_text(FILE *out, const void *arg)
{
    output_text(out, arg);
}

Test(cli, untrusted_input_is_escaped_for_the_terminal)
{
    char *text = captured(print_text, "a\033[2Jb\nc\xC2\x9B"
                                      "d\xC3\xA4");
    expect_str_eq(text, "a<U+001B>[2Jb\\nc<U+009B>d\xC3\xA4");
    free(text);
}

static void print_table(FILE *out, const void *arg)
{
    static const char *const titles[] = {"A", "B", "C"};
    struct output_table *table = output_table_new(3, titles);
    (void)arg;
    output_table_cell(table, "%s", "\xC3\xA4\xC3\xA4\xC3\xA4");
    output_table_cell(table, "%d", 1);
    output_table_cell(table, "%s", "");
    output_table_strings(table, "\u6ce8\u6587", "e\u0301", "x", NULL); /* Two wide letters, and a combining accent. */
    output_table_print(table, out, "None.");
    output_table_free(table);
}

Test(cli, columns_are_aligned_by_their_width_on_a_terminal)
{
    char *text = captured(print_table, NULL);
    expect_str_eq(text, "A     B  C\n\xC3\xA4\xC3\xA4\xC3\xA4   1  -\n\u6ce8\u6587  e\u0301  x\n");
    free(text);
}

static void print_json(FILE *out, const void *arg)
{
    output_json_message(out, &schema_grant, arg);
}

Test(cli, json_has_each_set_field_under_its_api_name)
{
    const char *actions[] = {"read"};
    struct lapse_grant grant = {.id = "G",
                                .state = LAPSE_STATE_ACTIVE,
                                .subject = "s",
                                .resource = "r",
                                .actions = actions,
                                .n_actions = 1,
                                .justification = "\"q\"",
                                .ticket = "",
                                .task = "",
                                .requester = "",
                                .parent = "",
                                .policy = "",
                                .ended_by = "",
                                .reason = "",
                                .deadline_ms = 1769882400000,
                                .binding = {.spiffe_id = ""}};
    char *text = captured(print_json, &grant);
    json_t *json = json_loads(text, 0, NULL);
    expect_not_null(json);
    expect_eq(json_object_size(json), 7u);
    expect_str_eq(json_string_value(json_object_get(json, "state")), "ACTIVE");
    expect_str_eq(json_string_value(json_object_get(json, "deadline_ms")), "1769882400000");
    expect_str_eq(json_string_value(json_object_get(json, "justification")), "\"q\"");
    expect_null(json_object_get(json, "binding"));
    expect_eq(json_array_size(json_object_get(json, "actions")), 1);
    json_decref(json);
    free(text);
}

static void print_grant(FILE *out, const void *arg)
{
    output_grant(out, arg, 0);
}

Test(cli, each_grant_string_is_accepted_by_request_and_extend_and_is_shown)
{
    struct cli cli;
    struct lapse_error error;
    struct lapse_grant grant;
    clear_environment();
    expect(lapse_is_ok(codec_decode(&schema_grant, slice_of(NULL, 0), &grant, NULL)));
#define GIVE(name, max, number, flag, ...)                                                                             \
    expect(lapse_is_ok(parse_line(&cli, "lapse extend G --reason j --" flag " t" REMOTE, &error)), "%s",               \
           error.message);                                                                                             \
    expect_str_eq(cli_text(&cli, flag), "t");                                                                          \
    expect(lapse_is_ok(                                                                                                \
        parse_line(&cli, "lapse request --resource r --action a --reason j --" flag " t" REMOTE, &error)));            \
    expect_str_eq(cli_text(&cli, flag), "t");                                                                          \
    grant.name = "the " #name;
    GRANT_STRINGS(GIVE)
    char *text = captured(print_grant, &grant);
#define EXPECT(name, max, number, flag, ...) expect_not_null(strstr(text, "the " #name), "%s", text);
    GRANT_STRINGS(EXPECT)
    free(text);
}

/* --- The command table -------------------------------------------------------------------------------------------- */

Test(cli, every_command_can_be_found_and_has_examples_that_parse)
{
    struct cli cli;
    struct lapse_error error;
    clear_environment();
    for (const struct cli_command *const *each = cli_commands, *command; (command = *each) != NULL; each++) {
        char name[64];
        const char *words[4];
        int n = 0, used;
        snprintf(name, sizeof name, "%s", command->name);
        for (char *word = strtok(name, " "); word != NULL; word = strtok(NULL, " "))
            words[n++] = word;
        expect_eq(cli_find(words, n, &used), command, "%s", command->name);
        expect_eq(used, n);
        expect(command->examples != NULL || strcmp(command->name, "version") == 0, "%s has no example", command->name);
        for (const struct cli_example *e = command->examples; e != NULL && e->what != NULL; e++)
            expect_not_null(strstr(e->text, command->name), "an example of %s: %s", command->name, e->text);
    }
    expect(lapse_is_ok(parse_line(&cli, "lapse", &error)) && cli.help && cli.command == NULL);
}

static void print_overview(FILE *out, const void *all)
{
    cli_print_overview(out, all != NULL);
}

Test(cli, help_begins_with_ten_commands_fits_in_40_lines_and_omits_no_group)
{
    char *brief = captured(print_overview, NULL), *all = captured(print_overview, ""), line[80];
    size_t n_lines = 0;
    expect_eq(cli_sections[0].first, cli_commands[0]);
    expect_eq(cli_sections[1].first, cli_commands[10]);
    for (const char *at = brief; *at != '\0'; at += strcspn(at, "\n") + 1)
        n_lines += 1 + (strcspn(at, "\n") > 80); /* A terminal with 80 columns wraps the line. */
    expect_leq(n_lines, 40);
    for (const struct cli_section *section = cli_sections; section->title != NULL; section++)
        expect_not_null(strstr(brief, section->title), "%s: is its first command in its place?", section->title);
    for (const struct cli_command *const *each = cli_commands; *each != NULL; each++) {
        const char *name = (*each)->name, *last = strrchr(name, ' ');
        snprintf(line, sizeof line, " %.*s", (int)(last != NULL ? (size_t)(last - name) : strlen(name)), name);
        expect_not_null(strstr(brief, line), "%s", name);
        snprintf(line, sizeof line, "\n  %s ", name);
        expect_not_null(strstr(all, line), "%s", name);
    }
    free(brief);
    free(all);
}

static void print_completion(FILE *out, const void *arg)
{
    expect(cli_print_completion(out, arg));
}

/* Runs the completion script in a real bash and returns the completions for a line that ends at the cursor. */
static char *run_completion(const char *line)
{
    char *script = captured(print_completion, "bash"), *reply = NULL, path[] = "/tmp/lapse-completion-XXXXXX",
         command[512];
    size_t size = 0;
    FILE *file = fdopen(mkstemp(path), "w");
    fprintf(file, "%s\nCOMP_WORDS=(%s)\nCOMP_CWORD=$((${#COMP_WORDS[@]} - 1))\n_lapse\necho \"${COMPREPLY[*]}\"\n",
            script, line);
    fclose(file);
    snprintf(command, sizeof command, "bash --norc %s 2>&1", path);
    FILE *bash = popen(command, "r");
    expect_geq(getdelim(&reply, &size, '\0', bash), 1);
    pclose(bash);
    unlink(path);
    free(script);
    return reply;
}

Test(cli, bash_completes_commands_flags_and_values)
{
    static const struct {
        const char *line, *offers;
    } cases[] = {{"lapse re", "request revoke report review\n"},
                 {"lapse clu", "cluster\n"},
                 {"lapse audit ex", "export\n"},
                 {"lapse lock ''", "subject resource point\n"},
                 {"lapse sessions t", "terminate\n"},
                 {"lapse sessions terminate S --rea", "--reason\n"},
                 {"lapse revoke --tick", "--ticket\n"},
                 {"lapse audit query --fol", "--follow\n"},
                 {"lapse cluster r", "roles register-certificate remove-node\n"},
                 {"lapse cluster roles s", "set\n"},
                 {"lapse --output json clu", "cluster\n"},
                 {"lapse --stale clu", "cluster\n"},
                 {"lapse --output ''", "table json id\n"},
                 {"lapse list --state EX", "EXPIRED EXHAUSTED\n"},
                 {"lapse revoke G --rea", "--reason\n"},
                 {"lapse revoke G --reason x --request-", "--request-id\n"},
                 {"lapse revoke G --until e", "enforced\n"},
                 {"lapse request --reason ''", "\n"},
                 {"lapse completion z", "zsh\n"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char *reply = run_completion(cases[i].line);
        expect_str_eq(reply, cases[i].offers, "%s", cases[i].line);
        free(reply);
    }
}

Test(cli, zsh_and_fish_have_scripts_and_other_shells_do_not)
{
    char *zsh = captured(print_completion, "zsh"), *fish = captured(print_completion, "fish");
    expect_not_null(strstr(zsh, "#compdef lapse"));
    expect_not_null(strstr(fish, "complete -c lapse -n '__lapse_words revoke' -l reason"));
    expect(!cli_print_completion(stdout, "csh"));
    free(zsh);
    free(fish);
}
