/* lapse sessions: lists open sessions, and terminates a session. */

#include "base/escaped_output.h"
#include "base/limits.h"
#include "client/cli/command.h"
#include "client/cli/ended_calls.h"
#include "client/cli/outcome.h"
#include "client/cli/lists.h"
#include "client/lib/text/value.h"

#define SESSION_ID_BYTES 16

static void add_session(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_session *session = item;
    char id[CLI_ID_HEX_SIZE];
    output_table_strings(table, cli_id_hex(session->id, id), session->subject, session->resource, session->point,
                         output_time(session->started_ms, now_ms).text, session->grant_id, session->description, NULL);
}

static int cmd_sessions(struct cli *cli)
{
    static const char *const titles[] = {"SESSION", "SUBJECT", "RESOURCE", "POINT", "SINCE", "GRANT", "DETAILS"};
    static const char none[] =
        "No registered enforcement point reports a session. For absent points, see `lapse exposures`.";
    const struct lapse_list_sessions_args args = {
        .filter = {.subject = cli_text(cli, "subject"), .resource = cli_text(cli, "resource")},
        .point = cli_text(cli, "point"),
        .page_size = LIMIT_PAGE,
        .page_token = cli->page_token};
    if (cli_given(cli, "terminated-by")) {
        const struct lapse_get_barrier_args barrier = cli_barrier_named(cli_text(cli, "terminated-by"));
        if (args.filter.subject != NULL || args.filter.resource != NULL || args.point != NULL)
            return cli_usage_error(
                cli,
                "--terminated-by lists all tool calls of one revocation, and cannot be combined with another filter");
        return cli_print_ended_calls(cli, &barrier, true);
    }
    return cli_list_print(cli, &cli_sessions, &args, &(struct cli_table){7, titles, add_session, none, &args.filter});
}

static int cmd_sessions_end(struct cli *cli)
{
    uint8_t id[SESSION_ID_BYTES];
    struct lapse_session_end done;
    struct lapse_error error;
    if (!value_parse_hex(cli->operands[0], id, sizeof id))
        return cli_usage_error(cli, "SESSION must be 32 hex digits, as shown by `lapse sessions`");
    const struct lapse_end_session_args args = {.request_id = cli_text(cli, "request-id"),
                                                .session = {id, sizeof id},
                                                .reason = cli_text(cli, "reason"),
                                                .returns_outcome = true};
    if (!lapse_is_ok(lapse_end_session(cli->client, &args, cli->timeout_ms, &done, &error))) {
        /* ABORTED means that the node has no evidence of the session's termination. */
        return error.code == LAPSE_ABORTED ? outcome_worst(cli_fail(&error), CLI_NOT_ENDED) : cli_fail(&error);
    }
    int code = CLI_OK;
    if (done.outcome != LAPSE_OUTCOME_ENFORCED)
        code = outcome_fail(cli, done.outcome, done.detail);
    else if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_session_end, &done, cli_request_id());
    else
        output_escaped(cli->out, "%s%s\n", cli->operands[0], cli_output(cli) == CLI_TABLE ? " is terminated" : "");
    lapse_session_end_free(&done);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag sessions_flags[] = {
    {.name = "subject", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "only sessions of this subject"},
    {
        .name = "resource",
        .value = "RESOURCE",
        .kind = CLI_TEXT,
        .help = "only sessions on this resource; a path that ends in /* selects everything below it",
    },
    {.name = "point", .value = "POINT-ID", .kind = CLI_TEXT, .help = "only sessions at this enforcement point"},
    {
        .name = "terminated-by",
        .value = "GRANT-ID|REVISION",
        .kind = CLI_TEXT,
        .help = "instead of sessions, list the MCP tool calls that this revocation or lock interrupted",
    },
    END,
};
EXAMPLES(sessions_examples) = {
    {.what = "list the open sessions", .text = "lapse sessions", .as = OPERATOR},
    {
        .what = "show the outcome of the tool calls that were running when a grant was revoked",
        .text = "lapse sessions --terminated-by $GRANT",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    NO_EXAMPLES,
};
const struct cli_command command_sessions = {
    .name = "sessions",
    .operands = "",
    .summary = "list the open sessions, with their subjects, resources and grants",
    .details = "Lists the open sessions that enforcement points have reported. The sessions of an absent point are "
               "not listed, although they may still be open; see `lapse exposures`. By default, a session of a Go or "
               "Node.js package or of a custom proxy is listed only after 5 s. You see your own sessions. "
               "Operators, auditors and approvers see all sessions.\n\n"
               "With --terminated-by, the command shows whether each tool call was terminated or only received a "
               "cancellation request, and how long after the revocation. Specify the revocation as for `lapse "
               "barrier`. The exit code is that of `lapse barrier`.",
    .flags = sessions_flags,
    .examples = sessions_examples,
    .run = cmd_sessions,
    .remote = true,
    .reads = true,
};

EXAMPLES(sessions_end_examples) = {
    {
        .what = "terminate all sessions on a database, one at a time",
        .text = "lapse sessions --resource db/prod/orders --output id | xargs -r -n 1 lapse sessions terminate "
                "--reason \"a restart at noon\"",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
static const struct cli_flag reason_flags[] = {REASON_FLAG, REQUEST_ID_FLAG, END};
const struct cli_command command_sessions_terminate = {
    .name = "sessions terminate",
    .operands = "SESSION",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "terminate one session without revoking its grant",
    .details = "SESSION is an id from `lapse sessions`. The command returns when the enforcement point has terminated "
               "the session. The user sees the reason, and may reconnect while the grant is active. To prevent that, "
               "revoke the grant. Requires the operator role, except for your own sessions.\n\n"
               "The exit code is 4 if the point has not terminated the session within --timeout; the point may be "
               "disconnected or unable to terminate it. The exit code is 7 if the point is absent and the session may "
               "still be open, or if the cancellation of a tool call was only requested.",
    .flags = reason_flags,
    .examples = sessions_end_examples,
    .run = cmd_sessions_end,
    .remote = true,
};
