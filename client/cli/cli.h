/* The `lapse` command. One table describes all commands.
 *
 *   argv, environment --> parse.c --> struct cli --> command->run --> exit code
 *                            |
 *      commands.c (the list)  +--> help.c, man.c, completion.c
 *
 * Parsing, --help, the manual page, usage errors, shell completion and the examples (which a test runs) all use the
 * command's struct, so they can't disagree. The struct is below the command's code in commands/: see command.h. */
#ifndef LAPSE_CLIENT_CLI_CLI_H
#define LAPSE_CLIENT_CLI_CLI_H

#include <stdio.h>

#include "base/cli_flags.h"
#include "base/limits.h"
#include "client/cli/profile.h"
#include "client/rpc.h"

#define CLI_CACHE_PATH_SIZE 1024

/* Exit codes: documented in the manual, since scripts rely on them. */
enum cli_exit {
    CLI_OK = 0,
    CLI_ERROR = 1,
    CLI_DENIED = 2, /* a check denies; the grant was denied; PERMISSION_DENIED, UNAUTHENTICATED */
    CLI_NOT_FOUND = 3,
    CLI_UNAVAILABLE = 4, /* no node answered in time: try again */
    CLI_CONFLICT = 5,    /* the object is not in the required state */
    CLI_NOBODY = 6,      /* the command affects nobody and nothing: see nobody.h */
    CLI_NOT_ENDED = 7,   /* access has ended, but some points may keep open sessions */
    CLI_DIFFERS = 8,     /* lapse diff --exit-code: there are differences */
    CLI_USAGE = 64
};

/* A test runs each example as the principal `as` and expects `exit`. $GRANT is a grant in the state `grant` (NULL:
 * none; REVIEW: a break-glass grant with an open review, and its policy applied). */
struct cli_example {
    const char *what; /* NULL ends a table */
    const char *text;
    const char *as;
    const char *grant;
    int exit;
};

struct cli;
struct cli_command {
    const char *name;     /* "cluster roles set" */
    const char *operands; /* as shown in help; "" for none */
    int operands_min, operands_max;
    const char *summary;
    const char *details; /* paragraphs separated by an empty line; may be NULL */
    const struct cli_flag *flags;
    const struct cli_example *examples;
    int (*run)(struct cli *cli); /* NULL if the command has its own executable (executable.h). */
    bool remote;                 /* connects to the cluster */
    const char *offline;         /* with this flag it runs offline; NULL: never */
    bool reads;                  /* takes --stale */
    bool program;                /* takes the arguments of another program behind "--": cli->program */
};

extern const struct cli_command *const cli_commands[]; /* ends with NULL */
/* A part of `lapse help`: the commands from `first` on, up to the next section's. */
extern const struct cli_section {
    const char *title;
    const struct cli_command *first;
} cli_sections[]; /* ends with a NULL title */
extern const struct cli_flag cli_global_flags[];
extern const struct cli_exit_text {
    int code;
    const char *text;
} cli_exit_texts[]; /* ends with a NULL text */

enum cli_output { CLI_TABLE, CLI_JSON, CLI_ID };

#define CLI_OPERANDS_MAX 16

/* One run of a command. Borrows argv and the environment. */
struct cli {
    const struct cli_command *command;
    const char *operands[CLI_OPERANDS_MAX];
    int n_operands;
    char *const *program; /* arguments behind "--", ended by NULL; NULL: no "--" */
    struct cli_flags flags;
    bool help;
    FILE *out;
    struct profiles profiles;
    const char *profile;      /* the profile whose settings are in `flags`; NULL: none */
    bool logged_in;           /* the profile has its certificate from `lapse login` */
    bool has_fixed_endpoints; /* --endpoints is on the command line, so only these nodes are used. */
    char membership_file[CLI_CACHE_PATH_SIZE + 32]; /* "": the membership is not stored. */
    bool in_part;                                   /* flags or variables override a part of the profile */
    struct lapse_client *client;                    /* of remote commands */
    struct login_keeper *keeper;                    /* NULL: not logged in, or not connected */
    uint32_t timeout_ms;
    char page_token[1024]; /* start of the next page of the list being read; see lists.h */
};

/* ---- parse.c */

/* Returns INVALID_ARGUMENT with the fault and a remedy. `cli->command` is set as soon as it is known, also on failure, so that
 * the error can refer to its help. It is NULL with `cli->help` for help on all commands, or on the group in `cli->operands`. */
lapse_result cli_parse(struct cli *cli, int argc, char *const *argv, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the command whose name is `words[0..n)`, or the longest beginning of them; *used: number of words in that. */
const struct cli_command *cli_find(const char *const *words, int n, int *used);
/* Whether a command's name begins with `words[0..n)`, or equals them. */
bool cli_name_begins(const char *name, const char *const *words, int n);

/* Whether this run needs the cluster. */
bool cli_is_remote(const struct cli *cli);
bool cli_given(const struct cli *cli, const char *flag); /* on the command line or in the environment */
/* The flag's value or its default; NULL when it has neither. */
const char *cli_text(const struct cli *cli, const char *flag);
int64_t cli_number(const struct cli *cli, const char *flag); /* numbers, durations and times; 0 when not given */
/* Values of a list flag, split at commas. Free them with cli_list_free. */
size_t cli_list(const struct cli *cli, const char *flag, char ***values);
void cli_list_free(char **values, size_t n);
enum cli_output cli_output(const struct cli *cli);

/* ---- cluster.c */

/* Connects `cli->client`, and renews a login until cli_disconnect. Returns an exit code, and has printed the error. */
int cli_connect(struct cli *cli);
/* Creates the user's cache directory for Lapse, and writes its path. Returns false if the user has no home directory. */
bool cli_cache_directory(char directory[CLI_CACHE_PATH_SIZE]);
/* Returns the file that stores the membership of this command's cluster, or NULL. `cli` owns the string. */
const char *cli_membership_file(struct cli *cli);
/* Reads the membership that the command's calls have stored. It has no nodes if --endpoints was given, or if none is stored. */
struct membership;
void cli_load_membership(struct cli *cli, struct membership *membership);
/* Returns whether `endpoint` is one of the configured endpoints. */
bool cli_is_seed(const struct cli *cli, const char *endpoint);
/* Call before a fork and at the end, also when not connected. */
void cli_disconnect(struct cli *cli);
/* Calls `run`, with a connection if the command needs the cluster. Returns an exit code. */
int cli_connect_and_run(struct cli *cli, int (*run)(struct cli *cli));

/* The caller's name, as the cluster knows it. */
lapse_result cli_own_name(const struct cli *cli, char name[LIMIT_PRINCIPAL + 1],
                          struct lapse_error *error) LAPSE_MUST_USE;

/* ---- help.c, man.c, completion.c */

/* With `all`: a line for each command, the flags for all commands, and the exit codes. */
void cli_print_overview(FILE *out, bool all);
void cli_print_command(FILE *out, const struct cli_command *command);
/* Prints the commands whose names begin with `words[0..n)`. Returns false when there are none. */
bool cli_print_group(FILE *out, const char *const *words, int n);
void cli_print_examples(FILE *out);
void cli_print_man(FILE *out);
/* Returns false when `shell` is not bash, zsh or fish. */
bool cli_print_completion(FILE *out, const char *shell);

/* ---- exit.c */

int cli_exit_code(enum lapse_code code);
/* A callback for lapse_client_set_call_observer, with the `struct cli`: remembers the last call for cli_fail and output_json_answer. */
void cli_note_call(void *arg, const struct lapse_call_info *end);
/* The request id of the last call; "" when there was none. */
const char *cli_request_id(void);
/* Prints the error with the request id, by which the nodes' logs know the call, and what to do next. Returns the exit code. */
int cli_fail(const struct lapse_error *error);
/* Like cli_fail, for a command that ends access and has obtained its outcome. */
int cli_fail_outcome(const struct lapse_error *error, enum lapse_outcome outcome);
/* The same for commands that verify records: CLI_DENIED for DATA_LOSS. */
int cli_fail_records(const struct lapse_error *error);
int cli_usage_error(const struct cli *cli, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Flushes `out`, and returns `code` or, if the output was not written, an error code. A closed pipe raises SIGPIPE. */
int cli_flush(FILE *out, int code);
/* Parses an operand, 0 being the first, as a node's id. Returns false after a usage error. */
bool cli_node_id(const struct cli *cli, int operand, uint64_t *id);

/* Synchronised clocks differ by less. */
#define CLI_CLOCK_DIFFERS_MS 2000

#endif
