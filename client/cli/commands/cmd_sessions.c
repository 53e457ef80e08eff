/* lapse sessions: lists open sessions, and terminates them. */

#include "base/escaped_output.h"
#include "base/limits.h"
#include "client/cli/command.h"
#include "client/cli/ended_calls.h"
#include "client/cli/known_name.h"
#include "client/cli/outcome.h"
#include "client/cli/lists.h"
#include "client/lib/text/value.h"

#define SESSION_ID_BYTES 16
#define OMISSION_LINE_SIZE 1024

static void add_session(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_session *session = item;
    char id[CLI_ID_HEX_SIZE];
    output_table_strings(table, cli_id_hex(session->id, id), session->subject, session->resource, session->point,
                         output_time(session->started_ms, now_ms).text, session->grant_id, session->description, NULL);
}

static struct lapse_list_sessions_args read_selection(struct cli *cli)
{
    return (struct lapse_list_sessions_args){
        .filter = {.subject = cli_text(cli, "subject"), .resource = cli_text(cli, "resource")},
        .point = cli_text(cli, "point"),
        .page_size = LIMIT_PAGE,
        .page_token = cli->page_token,
        .with_omissions = true};
}

static bool has_selection(const struct lapse_list_sessions_args *args)
{
    return args->filter.subject != NULL || args->filter.resource != NULL || args->point != NULL;
}

/* The arguments of a list that also collects its omissions. */
struct listing {
    struct lapse_list_sessions_args args;
    json_t *omissions; /* The keys are the lines to print. */
};

static lapse_result read_page(struct lapse_client *client, const void *arg, uint32_t timeout_ms, void *out,
                              struct lapse_error *error)
{
    const struct listing *listing = arg;
    const struct lapse_session_list *page = out;
    const lapse_result result = lapse_list_sessions(client, &listing->args, timeout_ms, out, error);
    if (!lapse_is_ok(result))
        return result;
    char line[OMISSION_LINE_SIZE];
    for (const struct lapse_session_omission *each = page->omissions; each < page->omissions + page->n_omissions;
         each++) {
        (void)snprintf(line, sizeof line, "%s (%s): %s", each->point[0] == '\0' ? "another point" : each->point,
                       each->cause, each->detail);
        json_object_set_new_nocheck(listing->omissions, line, json_null());
    }
    if (!page->with_omissions)
        json_object_set_new(listing->omissions, "any point: the node's release cannot name them; upgrade the nodes",
                            json_null());
    return result;
}

static struct cli_list list_with_omissions(void)
{
    struct cli_list list = cli_sessions;
    list.call = read_page;
    return list;
}

/* Prints and frees the omissions. Returns true if there was one. */
static bool report_omissions(struct listing *listing)
{
    const bool has_any = json_object_size(listing->omissions) > 0;
    if (has_any)
        fprintf(stderr, "lapse: sessions that are not listed may be open at these enforcement points:\n");
    for (void *at = json_object_iter(listing->omissions); at != NULL;
         at = json_object_iter_next(listing->omissions, at))
        output_escaped(stderr, "  %s\n", json_object_iter_key(at));
    json_decref(listing->omissions);
    return has_any;
}

static int cmd_sessions(struct cli *cli)
{
    static const char *const titles[] = {"SESSION", "SUBJECT", "RESOURCE", "POINT", "SINCE", "GRANT", "DETAILS"};
    static const char none[] = "No registered enforcement point reports a session.";
    struct listing listing = {.args = read_selection(cli)};
    if (cli_given(cli, "terminated-by")) {
        const struct lapse_get_barrier_args barrier = cli_barrier_named(cli_text(cli, "terminated-by"));
        if (has_selection(&listing.args))
            return cli_usage_error(
                cli,
                "--terminated-by lists all tool calls of one revocation, and cannot be combined with another filter");
        return cli_print_ended_calls(cli, &barrier, true);
    }
    const struct cli_list list = list_with_omissions();
    listing.omissions = json_object();
    const int code =
        cli_list_print(cli, &list, &listing, &(struct cli_table){7, titles, add_session, none, &listing.args.filter});
    (void)fflush(cli->out);
    /* A pipeline acts on each ID, and must not report that it has acted on all sessions. */
    return report_omissions(&listing) && code == CLI_OK && cli_output(cli) == CLI_ID ? CLI_INCOMPLETE : code;
}

/* --- Termination -------------------------------------------------------------------------------------------------- */

/* Terminates one session, prints the result, and returns the exit code. With `may_be_gone`, it is no error if the
 * session is no longer listed. */
static int terminate_session(struct cli *cli, const uint8_t id[SESSION_ID_BYTES], bool may_be_gone)
{
    struct lapse_session_end done;
    struct lapse_error error;
    char hex[CLI_ID_HEX_SIZE];
    const struct lapse_end_session_args args = {.request_id = cli_text(cli, "request-id"),
                                                .session = {id, SESSION_ID_BYTES},
                                                .reason = cli_text(cli, "reason"),
                                                .returns_outcome = true};
    if (!lapse_is_ok(lapse_end_session(cli->client, &args, cli->timeout_ms, &done, &error))) {
        if (may_be_gone && error.code == LAPSE_NOT_FOUND)
            return CLI_OK;
        /* ABORTED means that the node has no evidence of the session's termination. */
        return error.code == LAPSE_ABORTED ? outcome_worst(cli_fail(&error), CLI_NOT_ENDED) : cli_fail(&error);
    }
    int code = CLI_OK;
    if (done.outcome != LAPSE_OUTCOME_ENFORCED)
        code = outcome_fail(cli, done.outcome, done.detail);
    else if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_session_end, &done, cli_request_id());
    else
        output_escaped(cli->out, "%s%s\n", cli_id_hex(args.session, hex),
                       cli_output(cli) == CLI_TABLE ? " is terminated" : "");
    lapse_session_end_free(&done);
    return code;
}

/* Appends the session's ID to a struct buf, unless that is NULL. */
static lapse_result collect_id(void *ids, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct lapse_session *session = item;
    (void)now_ms;
    if (ids != NULL &&
        (session->id.len != SESSION_ID_BYTES || !lapse_is_ok(buf_append(ids, session->id.data, SESSION_ID_BYTES))))
        return lapse_fail(error, LAPSE_INTERNAL, "the node has returned an invalid list of sessions; try another node");
    return lapse_ok();
}

/* Terminates the selected sessions. A session can end before its turn, for example because it shared a connection with
 * an earlier one. It also leaves the list if its point becomes absent, so the omissions are read again at the end. */
static int terminate_selection(struct cli *cli, struct listing *listing)
{
    const struct cli_list list = list_with_omissions();
    struct lapse_error error;
    struct buf ids;
    buf_init(&ids, INT32_MAX);
    listing->omissions = json_object();
    int code = lapse_is_ok(cli_list_each(cli, &list, listing, collect_id, &ids, &error)) ? CLI_OK : cli_fail(&error);
    for (size_t at = 0; at < ids.len; at += SESSION_ID_BYTES)
        code = outcome_worst(code, terminate_session(cli, ids.data + at, true));
    if (ids.len > 0 && !lapse_is_ok(cli_list_each(cli, &list, listing, collect_id, NULL, &error)))
        code = outcome_worst(code, cli_fail(&error));
    (void)fflush(cli->out);
    if (report_omissions(listing) && code == CLI_OK)
        code = CLI_INCOMPLETE;
    if (ids.len == 0 && code == CLI_OK) {
        fprintf(stderr, "lapse: nothing was terminated, because no listed session matches; see `lapse sessions`\n");
        known_name_warn_filter(cli, &listing->args.filter);
        code = CLI_NO_MATCH;
    }
    buf_free(&ids);
    return code;
}

static int cmd_sessions_end(struct cli *cli)
{
    uint8_t id[SESSION_ID_BYTES];
    struct listing listing = {.args = read_selection(cli)};
    if (has_selection(&listing.args) == (cli->n_operands > 0))
        return cli_usage_error(cli, "specify either SESSION, or at least one of --subject, --resource and --point");
    if (cli->n_operands == 0 && cli_given(cli, "request-id"))
        return cli_usage_error(cli, "--request-id identifies one termination, so it requires SESSION");
    if (cli->n_operands == 0)
        return terminate_selection(cli, &listing);
    if (!value_parse_hex(cli->operands[0], id, sizeof id))
        return cli_usage_error(cli, "SESSION must be 32 hex digits, as shown by `lapse sessions`");
    return terminate_session(cli, id, false);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
#define SELECTION_FLAGS                                                                                                \
    {.name = "subject", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "only sessions of this subject"},              \
    {.name = "resource", .value = "RESOURCE", .kind = CLI_TEXT,                                                        \
     .help = "only sessions on this resource; a path that ends in /* selects everything below it"},                    \
    {.name = "point", .value = "POINT-ID", .kind = CLI_TEXT, .help = "only sessions at this enforcement point"}
/* clang-format on */

static const struct cli_flag sessions_flags[] = {
    SELECTION_FLAGS,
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
    .details = "Lists the open sessions that enforcement points have reported. The connections to a reverse proxy "
               "count as one session for each grant, resource and client address. By default, they and the sessions "
               "of a Go or Node.js package or of a custom proxy are listed only after 5 s. You see your own sessions. "
               "Operators, auditors and approvers see all sessions.\n\n"
               "If the list may be incomplete, standard error names the points that it omits, such as check-only, "
               "observing and absent points. With --output id, the exit code is then 9.\n\n"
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
        .what = "terminate all sessions on a database",
        .text = "lapse sessions terminate --resource db/prod/orders --reason \"a restart at noon\"",
        .as = OPERATOR,
        .exit = CLI_NO_MATCH,
    },
    {
        .what = "the same in a pipeline, which needs pipefail to fail if the list is incomplete",
        .text = "set -o pipefail; lapse sessions --resource db/prod/orders --output id | xargs -r -n 1 lapse sessions "
                "terminate --reason \"a restart at noon\"",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
static const struct cli_flag terminate_flags[] = {SELECTION_FLAGS, REASON_FLAG, REQUEST_ID_FLAG, END};
const struct cli_command command_sessions_terminate = {
    .name = "sessions terminate",
    .operands = "[SESSION]",
    .operands_max = 1,
    .summary = "terminate sessions without revoking their grants",
    .details = "SESSION is an id from `lapse sessions`. The command returns when the enforcement point has terminated "
               "the session. At a reverse proxy, that closes all connections with the session's grant, resource and "
               "client address. Elsewhere, the user sees the reason. The user may reconnect while the grant is active. "
               "To prevent that, revoke the grant. Requires the operator role, except for your own sessions.\n\n"
               "Instead of SESSION, the flags select the sessions that `lapse sessions` lists, which by default omits "
               "some sessions in their first 5 s. The exit code is 9 if that list is incomplete, and otherwise 6 if "
               "it is empty.\n\n"
               "The exit code is 4 if the point has not terminated a session within --timeout; the point may be "
               "disconnected or unable to terminate it. The exit code is 7 if the point is absent and the session may "
               "still be open, or if the cancellation of a tool call was only requested.",
    .flags = terminate_flags,
    .examples = sessions_end_examples,
    .run = cmd_sessions_end,
    .remote = true,
};
