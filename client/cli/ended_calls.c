#include "client/cli/ended_calls.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "base/limits.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/lists.h"
#include "client/cli/outcome.h"
#include "client/audit/records/record_source.h"
#include "client/audit/reports/calls.h"

struct lapse_get_barrier_args cli_barrier_named(const char *text)
{
    const size_t len = strlen(text);
    if (len > 0 && len < 20 && strspn(text, "0123456789") == len)
        return (struct lapse_get_barrier_args){.barrier = strtoull(text, NULL, 10)};
    return (struct lapse_get_barrier_args){.grant_id = text};
}

struct unreported_calls {
    const struct lapse_barrier_view *view;
    size_t n;
    int64_t now_ms;
};

static lapse_result count_unreported(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct lapse_session *session = item;
    struct unreported_calls *unreported = arg;
    (void)error;
    unreported->now_ms = now_ms;
    for (size_t i = 0; i < unreported->view->n_receipts; i++)
        unreported->n += strcmp(unreported->view->receipts[i].point, session->point) == 0;
    return lapse_ok();
}

/* Waits for the sessions of revoked grants that are still open at the barrier's points. Sets `*open` to the number that
 * remain. */
static lapse_result wait_for_reports(struct cli *cli, const struct lapse_barrier_view *view, size_t *open,
                                     struct lapse_error *error)
{
    static const enum lapse_grant_state revoked[] = {LAPSE_STATE_REVOKED};
    const struct lapse_list_sessions_args args = {
        .filter = {.states = revoked, .n_states = 1}, .page_size = LIMIT_PAGE, .page_token = cli->page_token};
    for (;; (void)usleep(REPORT_POLL_INTERVAL_US)) {
        struct unreported_calls unreported = {.view = view};
        lapse_result result = cli_list_each(cli, &cli_sessions, &args, count_unreported, &unreported, error);
        *open = unreported.n;
        if (!lapse_is_ok(result) || unreported.n == 0 ||
            unreported.now_ms > max_i64(view->barrier.done_ms, view->barrier.time_ms) + REPORT_DELAY_MS)
            return result;
    }
}

struct reading {
    struct cli *cli;
    const struct lapse_barrier *barrier;
    json_t *calls;
    json_t *revoked; /* A JSON object whose keys are the IDs of the grants that the barrier covers. */
};

static lapse_result note_revoked(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct reading *reading = arg;
    const struct lapse_grant *grant = item;
    const struct lapse_barrier *barrier = reading->barrier;
    (void)now_ms, (void)error;
    /* The barrier of a single grant follows its revocation events. The barrier of a bulk revocation precedes them. */
    const uint64_t first = *barrier->grant_id != '\0' ? barrier->id + 1 - barrier->grants : barrier->id;
    if (grant->ended_revision >= first && grant->ended_revision <= barrier->revision)
        json_object_set_new(reading->revoked, grant->id, json_true());
    return lapse_ok();
}

/* Collects the tool calls of the grant `item`, or of all grants if it is NULL. */
static lapse_result read_calls(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct reading *reading = arg;
    const struct lapse_grant *grant = item;
    const struct lapse_barrier *barrier = reading->barrier;
    struct cli *cli = reading->cli;
    (void)now_ms;
    if (grant != NULL && grant->ended_ms != 0 && grant->ended_ms < barrier->time_ms)
        return lapse_ok();
    static const enum lapse_event_type types[] = {LAPSE_EVENT_SESSION_ENDED};
    char token[sizeof cli->page_token] = "";
    /* The query can stop at `to_ms`, because an MCP gateway times out a tool call long before then. */
    const struct lapse_audit_query_args args = {
        .filter = {.grant_id = grant == NULL ? NULL : grant->id,
                   .types = types,
                   .n_types = 1,
                   .from_ms = barrier->time_ms,
                   .to_ms = barrier->done ? barrier->done_ms + LIMIT_LEASE_MS_MAX : 0},
        .page_size = LIMIT_PAGE,
        .page_token = token};
    do {
        struct lapse_audit_page page;
        lapse_result result = lapse_audit_query(cli->client, &args, cli->timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        for (size_t i = 0; i < page.n_records; i++) {
            json_t *event =
                audit_event_json(slice_of(page.records[i].event.data, page.records[i].event.len), NULL, error);
            json_t *session = audit_member(event, "session");
            /* An MCP gateway that has missed the revocation event reports its tool calls without a barrier ID. */
            if ((uint64_t)audit_number(session, "barrier") == barrier->id ||
                (json_object_get(reading->revoked, audit_text(session, "grant_id")) != NULL &&
                 *tool_call_outcome(session) != '\0' && audit_number(session, "ended_ms") >= barrier->time_ms)) {
                const int64_t after_ms = max_i64(0, audit_number(session, "ended_ms") - barrier->time_ms);
                json_object_set_new(session, "after_ms", json_integer(after_ms));
                json_array_append(reading->calls, session);
            }
            json_decref(event);
        }
        (void)snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_audit_page_free(&page);
    } while (token[0] != '\0');
    return lapse_ok();
}

/* Collects all tool calls. A caller who may not read all records must query session records grant by grant. */
static lapse_result read_all_calls(struct reading *reading, struct lapse_error *error)
{
    static const enum lapse_grant_state states[] = {LAPSE_STATE_REVOKED, LAPSE_STATE_ACTIVE, LAPSE_STATE_EXPIRED,
                                                    LAPSE_STATE_COMPLETED, LAPSE_STATE_EXHAUSTED};
    struct cli *cli = reading->cli;
    struct lapse_list_args args = {.filter = {.resource = "mcp/*", .states = states, .n_states = 1},
                                   .page_size = LIMIT_PAGE,
                                   .page_token = cli->page_token};
    lapse_result result = cli_list_each(cli, &cli_grants, &args, note_revoked, reading, error);
    if (!lapse_is_ok(result))
        return result;
    args.filter.n_states = ARRAY_LEN(states);
    if (record_source_check(cli->client, cli->timeout_ms, reading->barrier->id, error).code != LAPSE_PERMISSION_DENIED)
        return read_calls(reading, NULL, 0, error);
    return cli_list_each(cli, &cli_grants, &args, read_calls, reading, error);
}

static void print_table(FILE *out, const json_t *calls, const struct call_sum *sum)
{
    static const char *const titles[] = {"CALL", "GRANT", "POINT", "VERDICT", "AFTER", "NOTE"};
    struct output_table *table = output_table_new(6, titles);
    char after[AUDIT_CLOCK_SIZE], text[CALL_SUM_SIZE];
    size_t i;
    json_t *call;
    json_array_foreach (calls, i, call)
        output_table_strings(table, audit_text(call, "description"), audit_text(call, "grant_id"),
                             audit_text(call, "point"), tool_call_outcome(call),
                             audit_duration(audit_number(call, "after_ms"), after), call_detail(call), NULL);
    output_table_print(table, out, "No MCP gateway has reported an interrupted tool call.");
    output_table_free(table);
    if (json_array_size(calls) > 0)
        output_escaped(out, "%s.\n", call_sum_text(sum, text));
    if (sum->advisory != NULL)
        output_escaped(out, "ADVISORY: %s\n", sum->advisory);
}

int cli_print_ended_calls(struct cli *cli, const struct lapse_get_barrier_args *which, bool always)
{
    struct lapse_barrier_view view;
    struct lapse_error error;
    struct call_sum sum = {0};
    char id[AUDIT_HEX_SIZE];
    size_t i, open;
    if (!lapse_is_ok(lapse_get_barrier(cli->client, which, cli->timeout_ms, &view, &error)))
        return always ? cli_fail(&error) : CLI_ERROR;
    json_t *calls = json_array(), *revoked = json_object(), *call;
    const int code = outcome_exit_code(&view.barrier);
    const bool read = lapse_is_ok(wait_for_reports(cli, &view, &open, &error)) &&
                      lapse_is_ok(read_all_calls(&(struct reading){cli, &view.barrier, calls, revoked}, &error));
    json_decref(revoked);
    lapse_barrier_view_free(&view);
    json_array_foreach (calls, i, call) {
        call_sum_add(&sum, call);
        if (read && cli_output(cli) == CLI_JSON) {
            output_json_line(cli->out, json_incref(call));
        } else if (read && cli_output(cli) == CLI_ID) {
            output_escaped(cli->out, "%s\n", audit_hex(call, "id", id));
        }
    }
    if (read && cli_output(cli) == CLI_TABLE && (always || json_array_size(calls) > 0))
        print_table(cli->out, calls, &sum);
    json_decref(calls);
    fflush(cli->out);
    if (!read)
        return always ? cli_fail(&error) : CLI_ERROR;
    /* No record names the barrier for tool calls that were cancelled before it, or whose gateway is gone. */
    if (always && (open > 0 || (code != CLI_OK && (code != CLI_NOT_ENDED || sum.cancel_requested == 0))))
        fprintf(stderr, "lapse: this list may be incomplete; see `lapse barrier` and `lapse sessions`\n");
    return code;
}
