#include "client/cli/offers.h"

#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/escaped_output.h"
#include "base/minmax.h"
#include "base/shell.h"
#include "client/cli/lists.h"
#include "proto/grant/grant.h"

#define CELL_SIZE 512
/* Maximum time that a user waits for tab completion. */
#define COMPLETE_MS 1500
/* A warning is only advice, so its query must not delay the command for long. */
#define WARNING_TIMEOUT_MS 2000
#define WORDS_MAX 64

/* --- The list ----------------------------------------------------------------------------------------------------- */

/* Describes the approval steps, as in "user:lead-* or group:dba, then any 2 approvers". */
static void describe_approval(const struct lapse_access_preview *access_preview, char text[CELL_SIZE])
{
    if (access_preview->n_steps == 0)
        cstr_append(text, CELL_SIZE, "any approver");
    for (size_t i = 0; i < access_preview->n_steps; i++) {
        const struct lapse_grant_step *step = &access_preview->steps[i];
        struct slice patterns = slice_str(step->approvers), pattern;
        cstr_append(text, CELL_SIZE, "%s", i > 0 ? ", then " : "");
        if (step->count > 1)
            cstr_append(text, CELL_SIZE, patterns.len == 0 ? "any %u approvers" : "%u of ", step->count);
        else if (patterns.len == 0)
            cstr_append(text, CELL_SIZE, "any approver");
        for (const char *between = ""; scope_next(&patterns, &pattern); between = " or ")
            cstr_append(text, CELL_SIZE, "%s%.*s", between, (int)pattern.len, (const char *)pattern.data);
    }
}

/* Returns whether a name, which an enforcement point has chosen, can be used in a command line without quotes. */
static bool is_plain(const char *name)
{
    return *name != '\0' && strcmp(SHELL_WORD(name, ""), name) == 0;
}

struct listing {
    struct output_table *table;
    /* The command that connects to the first listed resource that `lapse connect` can open, or "". */
    char command[2 * CELL_SIZE];
};

static lapse_result add_row(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct listing *listing = arg;
    const struct lapse_offer *offer = item;
    const struct lapse_access_preview *access_preview = &offer->access_preview;
    const bool has = access_preview->availability == LAPSE_AVAILABILITY_GRANTED;
    const bool can_request = access_preview->availability == LAPSE_AVAILABILITY_AUTOMATIC ||
                             access_preview->availability == LAPSE_AVAILABILITY_NEEDS_APPROVAL;
    const int64_t longest_ms =
        access_preview->max_duration_ms > 0 ? access_preview->max_duration_ms : LIMIT_DURATION_MS_MAX;
    char duration[32], time[CELL_SIZE] = "", approval[CELL_SIZE] = "", notes[CELL_SIZE] = "";
    (void)error;
    duration_format(has ? (offer->deadline_ms - now_ms) / 1000 * 1000 : longest_ms, duration, sizeof duration);
    if (has || can_request)
        cstr_append(time, sizeof time, has ? "%s left" : "up to %s", duration);
    if (has)
        cstr_append(approval, sizeof approval, "you have access");
    else if (access_preview->availability == LAPSE_AVAILABILITY_AUTOMATIC)
        cstr_append(approval, sizeof approval, "none needed");
    else if (can_request || access_preview->availability == LAPSE_AVAILABILITY_PENDING)
        describe_approval(access_preview, approval);
    else
        cstr_append(notes, sizeof notes, "; currently unavailable: %s", access_preview->refusal);
    if (access_preview->availability == LAPSE_AVAILABILITY_PENDING)
        cstr_append(notes, sizeof notes, "; your request is pending: lapse get %s", access_preview->grant_id);
    if (access_preview->needs_ticket)
        cstr_append(notes, sizeof notes, "; requires --ticket");
    if (!offer->connectable)
        cstr_append(notes, sizeof notes, "; use `lapse request` and your own client");
    if (offer->offline)
        cstr_append(notes, sizeof notes, "; its enforcement point is down");
    output_table_strings(listing->table, offer->resource, offer->action, time, approval, *notes ? notes + 2 : "", NULL);
    if (listing->command[0] != '\0' || !offer->connectable || !(has || can_request) || !is_plain(offer->resource))
        return lapse_ok();
    const int64_t minutes = longest_ms / 60000;
    cstr_append(listing->command, sizeof listing->command, "lapse connect %s --action %s",
                SHELL_WORD(offer->resource, "RESOURCE"), SHELL_WORD(offer->action, "ACTION"));
    if (can_request)
        cstr_append(listing->command, sizeof listing->command, " --duration %d%s --reason \"WHY\"%s",
                    (int)(minutes == 0   ? longest_ms / 1000
                          : minutes < 15 ? minutes
                                         : 15),
                    minutes == 0 ? "s" : "m", access_preview->needs_ticket ? " --ticket TICKET" : "");
    return lapse_ok();
}

/* State for printing each resource once, or the actions on `resource` (on all resources if it is NULL). */
struct names {
    FILE *out;
    bool actions;
    const char *resource;
    char last[LIMIT_RESOURCE + 1];
};

static lapse_result print_name(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct names *names = arg;
    const struct lapse_offer *offer = item;
    const char *name = names->actions ? offer->action : offer->resource;
    (void)now_ms, (void)error;
    if (!is_plain(name) || strcmp(name, names->last) == 0 ||
        (names->resource != NULL && !resource_covers(slice_str(names->resource), slice_str(offer->resource))))
        return lapse_ok();
    output_escaped(names->out, "%s\n", name);
    (void)snprintf(names->last, sizeof names->last, "%s", name);
    return lapse_ok();
}

int offers_print(struct cli *cli)
{
    static const char *const titles[] = {"RESOURCE", "ACTION", "DURATION", "APPROVAL", "NOTE"};
    const struct lapse_list_offers_args args = {.page_token = cli->page_token};
    struct lapse_error error;
    if (cli_output(cli) == CLI_JSON)
        return cli_list_print(cli, &cli_offers, &args, &(struct cli_table){ARRAY_LEN(titles), titles});
    struct listing listing = {output_table_new(ARRAY_LEN(titles), titles)};
    const bool is_table = cli_output(cli) == CLI_TABLE;
    lapse_result result = is_table
                              ? cli_list_each(cli, &cli_offers, &args, add_row, &listing, &error)
                              : cli_list_each(cli, &cli_offers, &args, print_name, &(struct names){cli->out}, &error);
    if (lapse_is_ok(result) && is_table)
        (void)output_table_print(listing.table, cli->out,
                                 "There is no database that you may request. `lapse whoami` shows your roles and "
                                 "groups. An operator can list the proxies with `lapse points`.");
    if (lapse_is_ok(result) && listing.command[0] != '\0') {
        fputc('\n', cli->out);
        output_escaped(cli->out, "To connect, run: %s\n", listing.command);
    }
    output_table_free(listing.table);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

/* --- Before a request --------------------------------------------------------------------------------------------- */

/* Looks up whether an enforcement point offers the access, and returns an exit code. If the node rejects the lookup,
 * `found` is empty, and the later request reports what is wrong with its caller or its parameters. */
static int find_offer(struct cli *cli, const struct lapse_find_offer_args *offer_query, struct lapse_offer_found *found)
{
    struct lapse_error error;
    *found = (struct lapse_offer_found){0};
    if (!lapse_is_ok(lapse_find_offer(cli->client, offer_query, cli->timeout_ms, found, &error)))
        return cli_exit_code(error.code) == CLI_UNAVAILABLE || offer_query->n_actions == 0 ? cli_fail(&error) : CLI_OK;
    if (found->message[0] != '\0')
        output_escaped(stderr, "lapse: %s\n", found->message);
    return CLI_OK;
}

int offers_check(struct cli *cli, const struct lapse_find_offer_args *offer_query)
{
    struct lapse_offer_found found;
    if (cli_given(cli, "yes") || cli_given(cli, "break-glass"))
        return CLI_OK;
    int code = find_offer(cli, offer_query, &found);
    if (found.missing) {
        fputs("Nothing was requested. `lapse connect` lists the databases that you may open. To send the request "
              "anyway, add --yes.\n",
              stderr);
        code = CLI_NOT_FOUND;
    }
    lapse_offer_found_free(&found);
    return code;
}

int offers_find_action(struct cli *cli, const char *resource, char action[LIMIT_ACTION + 1])
{
    struct lapse_offer_found found;
    char list[LIMIT_CATALOG_ACTIONS * (LIMIT_ACTION + 4)];
    int code = find_offer(cli, &(struct lapse_find_offer_args){.resource = resource, .connectable = true}, &found);
    if (code == CLI_OK && found.n_actions == 0) {
        if (found.message[0] == '\0') /* If `found.message` is not empty, it has already been printed. */
            output_escaped(stderr, "lapse: %s is not in the list of databases that you may open\n", resource);
        fputs("Nothing was requested. `lapse connect` lists the databases that you may open. For any other resource, "
              "specify --action.\n",
              stderr);
        code = CLI_NOT_FOUND;
    } else if (found.n_actions > 1) {
        output_join(found.actions, found.n_actions, " or ", list, sizeof list);
        code = cli_usage_error(cli, "--action is required; choose one of: %s", list);
    } else if (code == CLI_OK) {
        (void)snprintf(action, LIMIT_ACTION + 1, "%s", found.actions[0]);
    }
    lapse_offer_found_free(&found);
    return code;
}

/* --- After a request ---------------------------------------------------------------------------------------------- */

void offers_warn_if_uncovered(struct cli *cli, const struct lapse_grant *grant)
{
    const struct lapse_find_offer_args args = {.grant_id = grant->id};
    const uint32_t timeout_ms = (uint32_t)min_i64(cli->timeout_ms, WARNING_TIMEOUT_MS);
    struct lapse_offer_found found;
    if (lapse_grant_state_is_terminal(grant->state) ||
        !lapse_is_ok(lapse_find_offer(cli->client, &args, timeout_ms, &found, NULL)))
        return;
    if (found.uncovered)
        output_escaped(stderr,
                       "lapse: warning: no enforcement point covers %s, so the grant might have no effect. Check the "
                       "spelling of the resource.\n",
                       grant->resource);
    lapse_offer_found_free(&found);
}

/* --- Completion --------------------------------------------------------------------------------------------------- */

/* Queries the cluster that `line` names, or the default cluster. Quotes are dropped, so no word can contain a space.
 * Nothing is freed, because the process exits afterwards. */
static void print_names(FILE *out, const char *line, bool actions)
{
    static const char *const of_cluster[] = {"--profile", "--endpoints", "--cert", "--key", "--ca"};
    static struct cli cli;
    char *argv[WORDS_MAX] = {"lapse", "connect", "--timeout", "5s"}, *text = strdup(line), *rest = NULL;
    const char *before = "";
    int argc = 4;
    struct names names = {out, actions};
    struct lapse_error error;
    CHECK(text != NULL);
    for (char *word; (word = strtok_r(text, " \t\"'", &rest)) != NULL; text = NULL) {
        char *equals = strncmp(word, "--", 2) == 0 ? strchr(word, '=') : NULL;
        if (equals != NULL) {
            *equals = '\0';
            before = word;
            word = equals + 1;
        }
        if (strncmp(word, "~/", 2) == 0 && getenv("HOME") != NULL)
            CHECK(asprintf(&word, "%s%s", getenv("HOME"), word + 1) > 0);
        for (size_t i = 0; i < ARRAY_LEN(of_cluster) && argc + 2 < WORDS_MAX; i++)
            if (strcmp(before, of_cluster[i]) == 0) {
                argv[argc++] = (char *)(uintptr_t)of_cluster[i];
                argv[argc++] = word;
            }
        if (actions && word[0] != '-' && (strcmp(before, "connect") == 0 || strcmp(before, "--resource") == 0))
            names.resource = word;
        before = word;
    }
    const bool is_parsed = lapse_is_ok(cli_parse(&cli, argc, argv, &error));
    cli.skips_expiry_warning = true; /* It would appear in the middle of the command line. */
    if (is_parsed && cli_connect(&cli) == CLI_OK)
        (void)cli_list_each(&cli, &cli_offers, &(struct lapse_list_offers_args){cli.page_token}, print_name, &names,
                            &error)
            .code;
    (void)fclose(out);
    cli_disconnect(&cli);
}

/* A child process sends the query. It is not killed on a timeout, because it may be renewing a login, which must not be
 * interrupted. */
void offers_complete(FILE *out, const char *line, bool actions)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0)
        return;
    if (fork() == 0) {
        const int nothing = open("/dev/null", O_RDWR | O_CLOEXEC);
        FILE *names = fdopen(ends[1], "w");
        for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
            (void)dup2(nothing, fd);
        (void)setsid();
        if (names != NULL)
            print_names(names, line, actions);
        _exit(0);
    }
    (void)close(ends[1]);
    struct buf names;
    buf_init(&names, LIMIT_MESSAGE_OUT);
    struct pollfd end = {.fd = ends[0], .events = POLLIN};
    char piece[4096];
    ssize_t n = 1;
    for (int64_t until_ms = clock_boot_ms() + COMPLETE_MS, left_ms;
         n > 0 && (left_ms = until_ms - clock_boot_ms()) > 0;)
        if (poll(&end, 1, (int)left_ms) == 1 && (n = read(ends[0], piece, sizeof piece)) > 0 &&
            !lapse_is_ok(buf_append(&names, piece, (size_t)n)))
            n = -1;
    if (n == 0 &&
        names.len > 0) /* Print all names or none, because the shell could take a partial list for a unique match. */
        (void)fwrite(names.data, 1, names.len, out);
    buf_free(&names);
    (void)close(ends[0]);
}
