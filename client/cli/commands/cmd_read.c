/* Commands that query grants: get, list and check. */
#include <errno.h>
#include <openssl/crypto.h>
#include <string.h>

#include "base/check.h"
#include "base/duration.h"
#include "base/limits.h"
#include "base/secret.h"
#include "base/suggest.h"
#include "client/cli/bundles.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/inactive_grant.h"
#include "client/cli/known_name.h"
#include "client/cli/offers.h"
#include "client/cli/output.h"
#include "client/lib/api.h"
#include "client/lib/text/value.h"
#include "net/tls/certificate.h"
#include "proto/grant/reasons.h"

static int cmd_get(struct cli *cli)
{
    struct lapse_get_args args = {cli->operands[0]};
    struct lapse_grant_view view;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_get(cli->client, &args, cli->timeout_ms, &view, &error)))
        return cli_fail(&error);
    /* An approver reads a pending request with this command. */
    if (cli_output(cli) == CLI_TABLE && view.grant.state == LAPSE_STATE_PENDING)
        offers_warn_if_uncovered(cli, &view.grant);
    if (cli_output(cli) == CLI_JSON)
        output_json_message(cli->out, &schema_grant_view, &view);
    else if (cli_output(cli) == CLI_ID)
        output_escaped(cli->out, "%s\n", view.grant.id);
    else
        output_grant_view(cli->out, &view);
    lapse_grant_view_free(&view);
    return CLI_OK;
}

/* --- list --------------------------------------------------------------------------------------------------------- */

static void add_row(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_grant *grant = item;
    const int64_t end_ms = lapse_grant_state_is_terminal(grant->state) ? grant->ended_ms : grant->deadline_ms;
    char resource[BUNDLE_RESOURCE_SIZE];
    output_table_strings(table, grant->id, lapse_grant_state_name(grant->state), grant->subject,
                         bundle_format_resource(grant, resource), NULL);
    output_table_words(table, grant->actions, grant->n_actions, "");
    output_table_strings(
        table, output_awaits_login(grant) ? "starts at the subject's first login" : output_time(end_ms, now_ms).text,
        NULL);
}

static void add_pending_row(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_grant *grant = item;
    char duration[96], age[32], approvals[96], resource[BUNDLE_RESOURCE_SIZE];
    if (grant->approved_duration_ms > 0)
        output_shortened(grant, duration, sizeof duration);
    else if (grant->duration_ms > 0)
        duration_format(grant->duration_ms, duration, sizeof duration);
    else
        (void)snprintf(duration, sizeof duration, "until %.64s", output_time(grant->deadline_ms, now_ms).text);
    duration_format(now_ms > grant->requested_ms ? (now_ms - grant->requested_ms) / 1000 * 1000 : 0, age, sizeof age);
    (void)snprintf(approvals, sizeof approvals, "%zu of %zu%s", grant->n_approvals, output_approvals_needed(grant),
                   output_awaits_login(grant) ? ", starts at the subject's first login" : "");
    output_table_strings(table, grant->id, grant->requester, grant->subject, bundle_format_resource(grant, resource),
                         NULL);
    output_table_words(table, grant->actions, grant->n_actions, "");
    output_table_strings(table, duration, age, approvals, grant->justification, NULL);
}

static int cmd_list(struct cli *cli)
{
    static const char *const pending_titles[] = {"ID",       "REQUESTER", "SUBJECT",   "RESOURCE", "ACTIONS",
                                                 "DURATION", "AGE",       "APPROVALS", "REASON"};
    static const char *const titles[] = {"ID", "STATE", "SUBJECT", "RESOURCE", "ACTIONS", "DEADLINE / ENDED"};
    const size_t limit = (size_t)cli_number(cli, "limit");
    struct cli_filter filter;
    if (cli_given(cli, "limit") && limit == 0)
        return cli_usage_error(cli, "--limit must be at least 1");
    cli_filter_parse(cli, &filter);
    const struct lapse_list_args args = {.filter = filter.filter,
                                         .page_size = limit > 0 && limit < LIMIT_PAGE ? (uint32_t)limit : LIMIT_PAGE,
                                         .page_token = cli->page_token};
    struct cli_table table = {ARRAY_LEN(titles),        titles,        add_row, "No grants.",
                              .filter = &filter.filter, .limit = limit};
    if (filter.filter.n_states == 1 && filter.states[0] == LAPSE_STATE_PENDING) {
        table.n_columns = ARRAY_LEN(pending_titles);
        table.titles = pending_titles;
        table.add_row = add_pending_row;
    }
    return cli_list_print(cli, &cli_grants, &args, &table);
}

/* --- check -------------------------------------------------------------------------------------------------------- */

/* Suggests a resource of the subject's grants that resembles the requested one. */
static void print_nearest_grant(struct cli *cli, const struct lapse_check_args *requested)
{
    struct suggestion near = {.typed = requested->resource};
    const struct lapse_list_args args = {.filter = {.subject = requested->subject}, .page_size = LIMIT_PAGE};
    struct lapse_grant_list page;
    char text[SUGGEST_TEXT_SIZE];
    if (requested->subject == NULL || !lapse_is_ok(lapse_list(cli->client, &args, cli->timeout_ms, &page, NULL)))
        return;
    for (size_t i = 0; i < page.n_grants; i++)
        suggest_offer(&near, page.grants[i].resource);
    output_text(cli->out, suggest_text(&near, text));
    lapse_grant_list_free(&page);
}

static void print_refusal(struct cli *cli, const struct lapse_check_args *requested,
                          const struct lapse_decision *decision)
{
    const struct lapse_grant *grant = &decision->grant;
    struct inactive_grant inactive;
    if (strcmp(decision->verdict, "LOCKED") == 0) {
        output_escaped(cli->out, "no: %s", reason_text(decision->verdict));
    } else if (*grant->id == '\0' || strcmp(decision->verdict, "OTHER_RESOURCE") == 0) {
        fputs("no: no grant for this resource", cli->out);
        print_nearest_grant(cli, requested);
    } else if (inactive_grant_from_check(decision->verdict, grant, decision->time_ms, &inactive)) {
        fputs("no: ", cli->out);
        inactive_grant_print(cli->out, &inactive, decision->time_ms);
    } else if (lapse_grant_state_is_terminal(grant->state)) {
        output_escaped(cli->out, "no: %s", reason_text("NO_GRANT"));
    } else {
        output_escaped(cli->out, "no: %s (grant %s, %s)", reason_text(decision->verdict), grant->id,
                       lapse_grant_state_name(grant->state));
    }
    fputc('\n', cli->out);
    output_advice(cli->out, output_reason(decision->verdict, grant),
                  &(struct reason_case){requested->resource, requested->action, grant->id, requested->subject});
}

static void print_decision(struct cli *cli, const struct lapse_check_args *requested,
                           const struct lapse_decision *decision)
{
    char duration[32];
    if (!decision->allowed) {
        print_refusal(cli, requested, decision);
        return;
    }
    duration_format(decision->valid_for_ms, duration, sizeof duration);
    output_escaped(cli->out, "yes: grant %s, for %s more\n", decision->grant.id, duration);
}

/* Size of the buffer for a token's file, which can also contain line ends and spaces. */
#define TOKEN_FILE_SIZE 512

/* Computes the SHA-256 of the token in a file, or in standard input for "-". A token is never passed on the command
 * line, where every local process could read it. */
static lapse_result read_token(const char *path, uint8_t sha256[32], struct lapse_error *error)
{
    char line[TOKEN_FILE_SIZE];
    lapse_result result = secret_read_path(path, line, sizeof line, error);
    if (lapse_is_ok(result))
        result = lapse_token_hash(line, sha256, error);
    OPENSSL_cleanse(line, sizeof line);
    return result;
}

static int cmd_check(struct cli *cli)
{
    uint8_t thumbprint[32], token[32];
    int at = cli->n_operands - 2; /* A token identifies its subject, so that operand is optional. */
    struct lapse_check_args args = {.subject = at > 0 ? cli->operands[0] : NULL,
                                    .resource = cli->operands[at],
                                    .action = cli->operands[at + 1],
                                    .spiffe_id = cli_text(cli, "spiffe-id"),
                                    .address = cli_text(cli, "address")};
    struct lapse_decision decision;
    struct lapse_error error;
    const char *hex = cli_text(cli, "certificate-sha256"), *path = cli_text(cli, "token-file");
    if (path == NULL && at == 0)
        return cli_usage_error(
            cli, "lapse check requires SUBJECT RESOURCE ACTION; SUBJECT is optional only with --token-file");
    if (hex != NULL && !certificate_parse_thumbprint(slice_str(hex), thumbprint))
        return cli_usage_error(cli, "--certificate-sha256 must be 64 hex digits");
    if (hex != NULL)
        args.certificate_sha256 = (struct lapse_bytes){thumbprint, sizeof thumbprint};
    if (path != NULL && !lapse_is_ok(read_token(path, token, &error)))
        return cli_fail(&error);
    if (path != NULL)
        args.token_sha256 = (struct lapse_bytes){token, sizeof token};
    if (!lapse_is_ok(lapse_check(cli->client, &args, cli->timeout_ms, &decision, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_decision, &decision, cli_request_id());
    else if (cli_output(cli) == CLI_ID)
        output_escaped(cli->out, "%s\n", decision.grant.id);
    else
        print_decision(cli, &args, &decision);
    int code = decision.allowed ? CLI_OK : CLI_DENIED;
    lapse_decision_free(&decision);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

EXAMPLES(get_examples) = {
    {.what = "show all details of a grant", .text = "lapse get $GRANT", .as = DEV, .grant = "ACTIVE"},
    {
        .what = "print a grant as JSON, for a script",
        .text = "lapse get $GRANT --output json",
        .as = DEV,
        .grant = "ACTIVE",
    },
    NO_EXAMPLES,
};
const struct cli_command command_get = {
    .name = "get",
    .is_stable = true,
    .operands = GRANT_ID,
    .operands_min = 1,
    .operands_max = 1,
    .summary = "show one grant",
    .details = "Every command accepts a unique suffix of at least 8 characters in place of a grant or task id, and "
               "prints the full id on standard error. Resolving a suffix reads all grants that you may see. Where a "
               "revision is accepted too, an argument of only digits is a revision.",
    .examples = get_examples,
    .run = cmd_get,
    .remote = true,
    .reads = true,
};

static const struct cli_flag list_flags[] = {
    FILTER_FLAGS,
    {.name = "limit", .value = "N", .kind = CLI_NUMBER, .help = "stop after this many grants (default: no limit)"},
    END,
};
EXAMPLES(list_examples) = {
    {
        .what = "list the active grants below db/prod",
        .text = "lapse list --state ACTIVE --resource 'db/prod/*'",
        .as = OPERATOR,
    },
    {.what = "print the ids of pending requests", .text = "lapse list --state PENDING --output id", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_list = {
    .name = "list",
    .is_stable = true,
    .operands = "",
    .summary = "list grants",
    .details = "Lists the grants that match all the given flags. With --state pending, the table shows the requester, "
               "duration, age, approvals and reason of each request.",
    .flags = list_flags,
    .examples = list_examples,
    .run = cmd_list,
    .remote = true,
    .reads = true,
};

/* clang-format off */
#define PRESENTED_FLAGS \
    {.name = "spiffe-id", .value = "SPIFFE-ID", .kind = CLI_TEXT, \
     .help = "the SPIFFE ID of the client that is being checked"}, \
    {.name = "certificate-sha256", .value = "HEX", .kind = CLI_TEXT, \
     .help = "the SHA-256 fingerprint of that client's certificate"}, \
    {.name = "address", .value = "IP", .kind = CLI_TEXT, .help = "the IP address of that client"}
/* clang-format on */
static const struct cli_flag check_flags[] = {
    PRESENTED_FLAGS,
    {
        .name = "token-file",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "a file with the checked client's bearer token, or - for standard input; only the token's grant is "
                "checked",
    },
    END,
};
EXAMPLES(check_examples) = {
    {
        .what = "check whether dev2 may read a database now",
        .text = "lapse check user:dev2 db/prod/orders read",
        .as = PROXY,
        .exit = CLI_DENIED,
    },
    {
        .what = "check whether the holder of a token may read a database",
        .text = "lapse check --token-file grant.token db/prod/orders read",
        .as = PROXY,
    },
    NO_EXAMPLES,
};
const struct cli_command command_check = {
    .name = "check",
    .is_stable = true,
    .operands = "[SUBJECT] RESOURCE ACTION",
    .operands_min = 2,
    .operands_max = 3,
    .summary = "check whether a grant currently allows an action on a resource",
    .details = "The exit code is 0 if access is allowed, and 2 if it is denied. With --token-file you can omit "
               "SUBJECT, which is then taken from the token's grant.",
    .flags = check_flags,
    .examples = check_examples,
    .run = cmd_check,
    .remote = true,
};
