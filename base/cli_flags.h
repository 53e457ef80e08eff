/* The command-line flags of lapse, lapsed and lapse-bench: "--name value", "--name=value" and switches, in any order.
 * A program describes its flags in tables. The parser validates every value, so the accessors cannot fail. */
#ifndef LAPSE_BASE_CLI_FLAGS_H
#define LAPSE_BASE_CLI_FLAGS_H

#include <stdio.h>

#include "base/bytes.h"
#include "base/result.h"

enum cli_flag_kind {
    CLI_SWITCH,
    CLI_TEXT,
    CLI_FILE,
    CLI_DIRECTORY,
    CLI_LIST,      /* The flag may be repeated. */
    CLI_NUMBER,    /* A whole number from `min` to `max`. */
    CLI_DURATION,  /* Parsed to milliseconds, from `min` to `max`. */
    CLI_TIME,      /* A future time, as time_parse_moment returns it. */
    CLI_TIME_PAST, /* A past time, as time_parse_moment returns it. */
    CLI_CHOICE,    /* One of `choices`. */
    CLI_CHOICES    /* A comma-separated list of `choices`, in upper or lower case. The flag may be repeated. */
};

struct cli_flag {
    const char *name;  /* The name without dashes. NULL terminates a table. */
    const char *value; /* The placeholder for the value in help, or NULL for a switch. */
    enum cli_flag_kind kind;
    const char *help;
    const char *choices;     /* The valid values, separated by spaces. */
    const char *environment; /* The environment variable that lapse reads if the flag is absent. */
    int setting; /* The `enum profile_setting` that lapse reads if the flag and its variable are both absent. */
    const char *fallback; /* The default value. */
    int64_t min, max;     /* A `max` of 0 allows any duration, and numbers up to UINT32_MAX. */
    bool required;
    bool may_be_empty;
};

#define CLI_VALUES_MAX 128

/* The flags of one command line. Initialize only `tables` and `operand_name`. The values point into argv. */
struct cli_flags {
    const struct cli_flag *tables[2]; /* Searched in this order. Either table may be NULL. */
    /* Name of the only positional argument, for error messages, or NULL if the command takes no such argument. */
    const char *operand_name;
    const char *operand;
    struct cli_value {
        const struct cli_flag *flag;
        const char *text;
        int64_t number;
    } values[CLI_VALUES_MAX];
    int n_values;
};

/* Parses all `n` arguments and checks that the required flags are present. 
 * All parsing functions fail with INVALID_ARGUMENT. */
lapse_result cli_flags_parse(struct cli_flags *flags, int n, char *const *args,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Parses the flag args[*at], and advances `*at` if the next argument is its value. */
lapse_result cli_flags_parse_one(struct cli_flags *flags, int n, char *const *args, int *at,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Validates and adds a flag's value. An error message names the environment variable `variable` as the source of the
 * value, or the flag if `variable` is NULL. */
lapse_result cli_flags_add(struct cli_flags *flags, const struct cli_flag *flag, const char *text, const char *variable,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the error for a positional argument of a command that takes only flags. The message names the flag that was
 * probably omitted. */
lapse_result cli_flags_reject_operand(const struct cli_flags *flags, const char *operand,
                                      struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the flag with this name, or NULL. */
const struct cli_flag *cli_flags_find(const struct cli_flags *flags, struct slice name);
bool cli_flags_given(const struct cli_flags *flags, const char *name);
/* Returns the flag's value, its default, or NULL. The flag must be in the tables. */
const char *cli_flags_text(const struct cli_flags *flags, const char *name);
/* Returns the value of a number, duration or time flag. If the flag is absent, returns its default or 0. The flag must
 * be in the tables. */
int64_t cli_flags_number(const struct cli_flags *flags, const char *name);

/* Prints the help for a table under `title`, or nothing if `table` is NULL. */
void cli_flags_print(FILE *out, const char *title, const struct cli_flag *table);
/* Prints `text` wrapped at 100 columns. The first line starts at column `at`, and the others at `indent`. */
void cli_print_wrapped(FILE *out, const char *text, int indent, int at);

#endif
