/* lapse sessions: lists open sessions, and terminates a session. */
#include <string.h>

#include "base/bytes.h"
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
    char id[CLI_ID_HEX_SIZE], since[96];
    value_format_time(session->started_ms, now_ms, since, sizeof since);
    output_table_texts(table, cli_id_hex(session->id, id), session->subject, session->resource, session->point, since,
                       session->grant_id, session->description, NULL);
}

static int cmd_sessions(struct cli *cli)
{
    static const char *const titles[] = {"SESSION", "SUBJECT", "RESOURCE", "POINT", "SINCE", "GRANT", "WHAT"};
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
            return cli_usage_error(cli,
                                   "--terminated-by lists all calls of one revocation: give no other filter with it");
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
        return cli_usage_error(cli, "SESSION has 32 hex digits, as `lapse sessions` shows it");
    const struct lapse_end_session_args args = {.request_id = cli_text(cli, "request-id"),
                                                .session = {id, sizeof id},
                                                .reason = cli_text(cli, "reason"),
                                                .returns_outcome = true};
    if (!lapse_is_ok(lapse_end_session(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    int code = CLI_OK;
    if (done.outcome != LAPSE_OUTCOME_ENFORCED)
        code = outcome_fail(cli, done.outcome, done.detail);
    else if (cli_output(cli) == CLI_JSON)
        output_json_answer(cli->out, &schema_session_end, &done, cli_request_id());
    else
        fprintf(cli->out, "%s%s\n", cli->operands[0], cli_output(cli) == CLI_TABLE ? " is over" : "");
    lapse_session_end_free(&done);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
static const struct cli_flag sessions_flags[] = {
    {.name = "subject", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "only those of this subject"},
    {.name = "resource", .value = "RESOURCE", .kind = CLI_TEXT, .help = "only at this resource, or everything below it when it ends in /*"},
    {.name = "point", .value = "POINT-ID", .kind = CLI_TEXT, .help = "only at this enforcement point"},
    {.name = "terminated-by", .value = "GRANT-ID|REVISION", .kind = CLI_TEXT, .help = "instead: the calls to MCP servers that this revocation or lock has cut short"},
    END};
EXAMPLES(sessions_examples) = {
    {"who is connected now, and where", "lapse sessions", OPERATOR, NULL, 0},
    {"what became of the calls that were under way when a grant was revoked", "lapse sessions --terminated-by $GRANT", OPERATOR, "REVOKED", 0}, NO_EXAMPLES};
const struct cli_command command_sessions = {
    "sessions", "", 0, 0, "list who is connected now, where, and under which grant",
    "Lists the open sessions that enforcement points have reported. The sessions of an absent point are not listed although they may still be open: see `lapse exposures`. You see your own; operators, auditors and approvers see all.\n\nWith --terminated-by it says of each call whether it has ended or was only asked to stop, and how long after the revocation. Name the revocation as for `lapse barrier`. The exit code is that of `lapse barrier`.",
    sessions_flags, sessions_examples, cmd_sessions, true, .reads = true};

EXAMPLES(sessions_end_examples) = {
    {"end all sessions at a database, one after the other", "lapse sessions --resource db/prod/orders --output id | xargs -r -n 1 lapse sessions terminate --reason \"a restart at noon\"", OPERATOR, NULL, 0}, NO_EXAMPLES};
static const struct cli_flag reason_flags[] = {REASON_FLAG, REQUEST_ID_FLAG, END};
const struct cli_command command_sessions_terminate = {
    "sessions terminate", "SESSION", 1, 1, "end one session, but not its grant",
    "SESSION is as `lapse sessions` shows it. The command returns when the enforcement point has ended the session. The person is told the reason, and may connect again while the grant lasts: to end access, revoke the grant. Needs the role operator, except for your own sessions.\n\nThe exit code is 4 when the point has not ended the session within --timeout: it may be cut off or unable to end it. It is 7 when the point is absent and the session may still be open, or when the cancellation of a tool call was only requested.",
    reason_flags, sessions_end_examples, cmd_sessions_end, true};
/* clang-format on */
