#include "base/cli_flags.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/duration.h"
#include "base/suggest.h"
#include "base/time_parse.h"

#define HELP_WIDTH 100
#define FORM_SIZE 256

/* --- Lookup ------------------------------------------------------------------------------------------------------- */

const struct cli_flag *cli_flags_find(const struct cli_flags *flags, struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(flags->tables); i++)
        for (const struct cli_flag *flag = flags->tables[i]; flag != NULL && flag->name != NULL; flag++)
            if (slice_equal(slice_str(flag->name), name))
                return flag;
    return NULL;
}

static const struct cli_value *find_value(const struct cli_flags *flags, const char *name)
{
    for (int i = 0; i < flags->n_values; i++)
        if (strcmp(flags->values[i].flag->name, name) == 0)
            return &flags->values[i];
    return NULL;
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

/* Returns whether the space-separated `words` contain the first `len` bytes of `word`. */
static bool has_word(const char *words, const char *word, size_t len,
                     int (*compare)(const char *, const char *, size_t))
{
    for (const char *at = words; *at != '\0'; at += strspn(at, " ")) {
        const size_t word_len = strcspn(at, " ");
        if (word_len == len && compare(at, word, len) == 0)
            return true;
        at += word_len;
    }
    return false;
}

static bool are_choices(const char *choices, const char *list)
{
    for (;; list++) {
        const size_t len = strcspn(list, ",");
        if (!has_word(choices, list, len, strncasecmp))
            return false;
        list += len;
        if (*list == '\0')
            return true;
    }
}

static bool parse_number(const struct cli_flag *flag, const char *text, int64_t *number, char form[FORM_SIZE])
{
    const int64_t max = flag->max != 0 ? flag->max : UINT32_MAX;
    (void)snprintf(form, FORM_SIZE, "a whole number from %" PRId64 " to %" PRId64, flag->min, max);
    *number = strtoll(text, NULL, 10);
    return *text != '\0' && text[strspn(text, "0123456789")] == '\0' && *number >= flag->min && *number <= max;
}

static bool parse_duration(const struct cli_flag *flag, const char *text, int64_t *ms, char form[FORM_SIZE])
{
    char limit[32];
    if (!time_parse_duration(text, ms)) {
        (void)snprintf(form, FORM_SIZE, "a duration like 30s, 15m, 1h30m, 8h, 2d or 1w");
        return false;
    }
    if (*ms >= flag->min && (flag->max == 0 || *ms <= flag->max))
        return true;
    duration_format(*ms < flag->min ? flag->min : flag->max, limit, sizeof limit);
    (void)snprintf(form, FORM_SIZE, "a duration of at %s %s", *ms < flag->min ? "least" : "most", limit);
    return false;
}

/* Returns whether `text` is valid for the flag. If it is not, `form` describes the valid values. */
static bool parse_value(const struct cli_flag *flag, const char *text, int64_t *number, char form[FORM_SIZE])
{
    switch (flag->kind) {
    case CLI_NUMBER:
        return parse_number(flag, text, number, form);
    case CLI_DURATION:
        return parse_duration(flag, text, number, form);
    case CLI_TIME:
        (void)snprintf(form, FORM_SIZE, "a time like 2026-01-31T18:00:00Z, or a duration from now like +15m");
        return time_parse_moment(text, '+', number);
    case CLI_TIME_PAST:
        (void)snprintf(form, FORM_SIZE, "a time like 2026-01-31T18:00:00Z, or how long ago, like -15m");
        return time_parse_moment(text, '-', number);
    case CLI_CHOICE:
    case CLI_CHOICES:
        (void)snprintf(form, FORM_SIZE, "one of: %s", flag->choices);
        return flag->kind == CLI_CHOICES ? are_choices(flag->choices, text)
                                         : has_word(flag->choices, text, strlen(text), strncmp);
    default:
        (void)snprintf(form, FORM_SIZE, "valid: the value must not be empty");
        return flag->kind == CLI_SWITCH || flag->may_be_empty || *text != '\0';
    }
}

lapse_result cli_flags_add(struct cli_flags *flags, const struct cli_flag *flag, const char *text, const char *variable,
                           struct lapse_error *error)
{
    char form[FORM_SIZE];
    int64_t number = 0;
    if (!parse_value(flag, text, &number, form))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s%s: \"%s\" is not %s", variable != NULL ? "" : "--",
                          variable != NULL ? variable : flag->name, text, form);
    if (flag->kind != CLI_LIST && flag->kind != CLI_CHOICES && cli_flags_given(flags, flag->name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--%s is given twice", flag->name);
    if (flags->n_values == CLI_VALUES_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "more than %d flags", CLI_VALUES_MAX);
    flags->values[flags->n_values++] = (struct cli_value){flag, text, number};
    return lapse_ok();
}

/* --- Parsing ------------------------------------------------------------------------------------------------------ */

/* Returns the flag of this command for which `name` is a common synonym, or NULL. The result only improves the error
 * message, because synonyms are never accepted. */
static const char *find_synonym(const struct cli_flags *flags, const char *name)
{
    static const struct {
        const char *flag, *synonyms;
    } concepts[] = {{"duration", "for seconds ttl lifetime"},
                    {"reason", "justification comment message note"},
                    {"config", "file config-file"},
                    {"expires", "until deadline"},
                    {"until", "wait"},
                    {"limit", "count"},
                    {"out", "file to"}};
    for (size_t i = 0; i < ARRAY_LEN(concepts); i++)
        if (has_word(concepts[i].synonyms, name, strlen(name), strncmp) &&
            cli_flags_find(flags, slice_str(concepts[i].flag)) != NULL)
            return concepts[i].flag;
    return NULL;
}

static lapse_result reject_flag(const struct cli_flags *flags, struct slice name, struct lapse_error *error)
{
    char typed[80];
    (void)snprintf(typed, sizeof typed, "%.*s", (int)name.len, (const char *)name.data);
    const char *intended = find_synonym(flags, typed);
    if (intended != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "this command takes --%s, not --%s", intended, typed);
    struct suggestion suggestion = {.typed = typed};
    for (size_t i = 0; i < ARRAY_LEN(flags->tables); i++)
        for (const struct cli_flag *flag = flags->tables[i]; flag != NULL && flag->name != NULL; flag++)
            suggest_offer(&suggestion, flag->name);
    intended = suggest_name(&suggestion);
    if (intended != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown flag --%s; did you mean --%s?", typed, intended);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown flag --%s", typed);
}

lapse_result cli_flags_reject_operand(const struct cli_flags *flags, const char *operand, struct lapse_error *error)
{
    for (const struct cli_flag *flag = flags->tables[0]; flag != NULL && flag->name != NULL; flag++)
        if ((flag->required || strcmp(flag->name, "config") == 0) && !cli_flags_given(flags, flag->name))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "unexpected argument \"%s\": this command takes only flags, such as --%s %s", operand,
                              flag->name, flag->value);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unexpected argument \"%s\": this command takes only flags",
                      operand);
}

lapse_result cli_flags_parse_one(struct cli_flags *flags, int n, char *const *args, int *at, struct lapse_error *error)
{
    const char *argument = strcmp(args[*at], "-h") == 0 ? "--help" : args[*at];
    if (strncmp(argument, "--", 2) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown flag %s: flags begin with two dashes", argument);
    const char *equals = strchr(argument, '=');
    const struct slice name = slice_of(argument + 2, strcspn(argument + 2, "="));
    const struct cli_flag *flag = cli_flags_find(flags, name);
    if (flag == NULL)
        return reject_flag(flags, name, error);
    if (flag->kind == CLI_SWITCH && equals != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--%s takes no value", flag->name);
    if (flag->kind == CLI_SWITCH)
        return cli_flags_add(flags, flag, "", NULL, error);
    if (equals == NULL && *at + 1 >= n)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--%s needs a value: --%s %s", flag->name, flag->name,
                          flag->value);
    return cli_flags_add(flags, flag, equals != NULL ? equals + 1 : args[++*at], NULL, error);
}

lapse_result cli_flags_parse(struct cli_flags *flags, int n, char *const *args, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (int i = 0; i < n && lapse_is_ok(result); i++) {
        if (args[i][0] == '-' && strcmp(args[i], "--") != 0)
            result = cli_flags_parse_one(flags, n, args, &i, error);
        else if (flags->operand_name == NULL)
            result = cli_flags_reject_operand(flags, args[i], error);
        else if (flags->operand != NULL)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unexpected argument \"%s\": name only one %s", args[i],
                                flags->operand_name);
        else
            flags->operand = args[i];
    }
    for (size_t i = 0; i < ARRAY_LEN(flags->tables) && lapse_is_ok(result); i++)
        for (const struct cli_flag *flag = flags->tables[i]; flag != NULL && flag->name != NULL; flag++)
            if (flag->required && !cli_flags_given(flags, flag->name))
                return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--%s is missing", flag->name);
    return result;
}

/* --- Accessors ---------------------------------------------------------------------------------------------------- */

bool cli_flags_given(const struct cli_flags *flags, const char *name)
{
    return find_value(flags, name) != NULL;
}

const char *cli_flags_text(const struct cli_flags *flags, const char *name)
{
    const struct cli_value *value = find_value(flags, name);
    if (value != NULL)
        return value->text;
    const struct cli_flag *flag = cli_flags_find(flags, slice_str(name));
    CHECK(flag != NULL);
    return flag->fallback;
}

int64_t cli_flags_number(const struct cli_flags *flags, const char *name)
{
    const struct cli_value *value = find_value(flags, name);
    if (value != NULL)
        return value->number;
    const struct cli_flag *flag = cli_flags_find(flags, slice_str(name));
    char form[FORM_SIZE];
    int64_t number = 0;
    CHECK(flag != NULL);
    const bool is_valid = flag->fallback == NULL || parse_value(flag, flag->fallback, &number, form);
    CHECK(is_valid);
    return number;
}

/* --- Help --------------------------------------------------------------------------------------------------------- */

void cli_print_wrapped(FILE *out, const char *text, int indent, int at)
{
    while (*text != '\0') {
        int len = (int)strcspn(text, " \n");
        if (at > indent && at + 1 + len > HELP_WIDTH) {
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
    snprintf(help, sizeof help, "%s", flag->help);
    if (flag->choices != NULL)
        cstr_append(help, sizeof help, " (%s)", flag->choices);
    if (flag->environment != NULL)
        cstr_append(help, sizeof help, " [%s]", flag->environment);
    if (flag->fallback != NULL)
        cstr_append(help, sizeof help, "; default %s", flag->fallback);
    cli_print_wrapped(out, help, column, column);
}

void cli_flags_print(FILE *out, const char *title, const struct cli_flag *table)
{
    if (table == NULL)
        return;
    fprintf(out, "\n%s:\n", title);
    for (; table->name != NULL; table++)
        print_flag(out, table);
}
