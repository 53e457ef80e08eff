/* Revocations and their enforcement: revoke, barrier, points. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/duration.h"
#include "base/escaped_output.h"
#include "base/limits.h"
#include "client/cli/command.h"
#include "client/cli/ended_calls.h"
#include "client/cli/exposures.h"
#include "client/cli/flags.h"
#include "client/cli/known_name.h"
#include "client/cli/lists.h"
#include "client/cli/outcome.h"
#include "client/cli/side_effects.h"
#include "client/cli/spellings.h"
#include "client/cli/supervision.h"
#include "client/lib/text/value.h"
#include "proto/grant/grant.h"

/* --- barriers and receipts ---------------------------------------------------------------------------------------- */

static void print_receipts(FILE *out, const struct lapse_receipt *receipts, size_t n, int64_t now_ms)
{
    static const char *const titles[] = {"POINT", "RECEIPT", "WHEN", "NOTE"};
    struct output_table *table = output_table_new(4, titles);
    /* The time of the last receipt may be slightly later than the time that the caller passed. */
    for (size_t i = 0; i < n; i++)
        now_ms = receipts[i].time_ms > now_ms ? receipts[i].time_ms : now_ms;
    for (size_t i = 0; i < n; i++) {
        char when[96] = "", note[320];
        if (receipts[i].time_ms != 0)
            value_format_time(receipts[i].time_ms, now_ms, when, sizeof when);
        snprintf(note, sizeof note, "%s", receipts[i].reason);
        if (receipts[i].not_ended && *note == '\0')
            snprintf(note, sizeof note, "existing sessions may be open");
        if (receipts[i].level == LAPSE_RECEIPT_LEASE_EXPIRED && *note == '\0')
            snprintf(note, sizeof note, "it did not respond, and its lease expired");
        if (receipts[i].level == LAPSE_RECEIPT_WAITING && receipts[i].left_ms > 0)
            snprintf(note, sizeof note, "its lease expires in at most %" PRIu32 " ms", receipts[i].left_ms);
        output_table_strings(table, receipts[i].point, lapse_receipt_level_name(receipts[i].level), when, note, NULL);
    }
    output_table_print(table, out, "No receipts.");
    output_table_free(table);
}

struct leaver_search {
    const char *person;
    uint64_t barrier;
    bool found, ending;
};

static lapse_result match_leaver(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct leaver_search *search = arg;
    const struct lapse_leaver *leaver = item;
    (void)now_ms, (void)error;
    if (strcmp(leaver->person, search->person) == 0 && leaver->barrier >= search->barrier)
        *search = (struct leaver_search){search->person, leaver->barrier, true, leaver->ending};
    return lapse_ok();
}

/* Finds the newest revocation of a person whom an identity provider has disabled. */
static lapse_result find_leaver(struct cli *cli, const char *person, struct lapse_get_barrier_args *barrier,
                                struct lapse_error *error)
{
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    struct leaver_search search = {person};
    lapse_result result = cli_list_each(cli, &cli_leavers, &args, match_leaver, &search, error);
    if (!lapse_is_ok(result))
        return result;
    if (!search.found)
        return lapse_fail(error, LAPSE_NOT_FOUND, "%.200s is not disabled; see `lapse scim leavers`", person);
    if (search.barrier == 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%.200s has no receipts yet: %s", person,
                          search.ending ? "the revocation of this user's grants is queued"
                                        : "`lapse scim leavers` shows the reason");
    *barrier = (struct lapse_get_barrier_args){.barrier = search.barrier};
    return lapse_ok();
}

static int cmd_barrier(struct cli *cli)
{
    struct lapse_get_barrier_args args = cli_barrier_named(cli->operands[0]);
    struct lapse_barrier_view view;
    struct lapse_error error;
    const bool is_person = strchr(cli->operands[0], ':') != NULL;
    if (is_person && !lapse_is_ok(find_leaver(cli, cli->operands[0], &args, &error)))
        return cli_fail(&error);
    if (!lapse_is_ok(lapse_get_barrier(cli->client, &args, cli->timeout_ms, &view, &error)))
        return cli_fail(&error);
    if (cli_given(cli, "wait"))
        outcome_poll(cli, &view);
    if (cli_output(cli) == CLI_JSON) {
        output_json_message(cli->out, &schema_barrier_view, &view);
    } else {
        output_barrier(cli->out, &view.barrier);
        fputc('\n', cli->out);
        print_receipts(cli->out, view.receipts, view.n_receipts, view.barrier.done_ms);
        if (view.omitted > 0)
            fprintf(cli->out, "and %" PRIu32 " more\n", view.omitted);
        outcome_print_exposures(cli, &view);
        supervision_print(cli->out, view.supervised_units);
        json_t *observed = supervision_describe_observed(view.observed, view.n_observed);
        supervision_print_observed(cli->out, observed);
        json_decref(observed);
    }
    const int code = outcome_exit_code(&view.barrier);
    lapse_barrier_view_free(&view);
    return code;
}

/* --- revoke ------------------------------------------------------------------------------------------------------- */

/* One run of `lapse revoke`. */
struct revocation {
    struct cli_outcome outcome;
    struct lapse_end_args single;
    struct lapse_bulk_revoke_args bulk;
    bool is_bulk;               /* A filter selects the grants, and may match none. */
    struct lapse_mutation done; /* The response. A bulk revocation has no grant. */
};

static bool shows_progress(const struct cli *cli)
{
    return cli_given(cli, "progress") && cli_wait(cli) != LAPSE_WAIT_COMMITTED;
}

static void store_barrier(struct revocation *revocation, uint64_t epoch, const struct lapse_barrier *barrier)
{
    lapse_mutation_free(&revocation->done);
    revocation->done = (struct lapse_mutation){.epoch = epoch, .revision = barrier->id, .time_ms = barrier->time_ms};
    codec_copy(&schema_barrier, barrier, &revocation->done.barrier);
}

static lapse_result call_revoke(struct revocation *revocation, struct lapse_error *error)
{
    const struct cli *cli = revocation->outcome.cli;
    struct lapse_bulk_revoke_result bulk;
    if (!revocation->is_bulk)
        return lapse_revoke(cli->client, &revocation->single, cli->timeout_ms, &revocation->done, error);
    const lapse_result result = lapse_bulk_revoke(cli->client, &revocation->bulk, cli->timeout_ms, &bulk, error);
    if (lapse_is_ok(result))
        revocation->done = (struct lapse_mutation){.epoch = bulk.epoch,
                                                   .revision = bulk.revision,
                                                   .time_ms = bulk.time_ms,
                                                   .replayed = bulk.replayed,
                                                   .barrier = bulk.barrier};
    return result;
}

/* Reads the grant for the table, unless the response had it. The table omits the grant if this read fails. */
static void fetch_grant(struct revocation *revocation)
{
    const struct cli *cli = revocation->outcome.cli;
    const struct lapse_get_args args = {.grant_id = revocation->outcome.grant_id};
    struct lapse_grant_view view;
    if (revocation->is_bulk || revocation->done.grant.id != NULL || cli_output(cli) != CLI_TABLE ||
        !lapse_is_ok(lapse_get(cli->client, &args, cli->timeout_ms, &view, NULL)))
        return;
    codec_copy(&schema_grant, &view.grant, &revocation->done.grant);
    lapse_grant_view_free(&view);
}

/* Prints the progress of a committed revocation. A caller that may not read its barrier, such as a locked user, repeats
 * the call with the same request ID instead, so that the node waits for the outcome. */
static lapse_result await_with_progress(struct revocation *revocation, struct lapse_error *error)
{
    lapse_result result = outcome_show_progress(&revocation->outcome, &revocation->done, error);
    if (result.code != LAPSE_PERMISSION_DENIED)
        return result;
    const bool was_replayed = revocation->done.replayed;
    lapse_mutation_free(&revocation->done);
    revocation->done = (struct lapse_mutation){0};
    revocation->single.wait = revocation->bulk.wait = LAPSE_WAIT_ENFORCED;
    result = call_revoke(revocation, error);
    revocation->done.replayed = was_replayed;
    return result;
}

/* Returns `result`, or a success if the error has an outcome, whose barrier it stores in `revocation->done`. */
static lapse_result accept_outcome(struct revocation *revocation, lapse_result result, const struct lapse_error *error)
{
    struct lapse_change change;
    if (lapse_is_ok(result) || !outcome_fetch(&revocation->outcome, error, &change))
        return result;
    store_barrier(revocation, change.epoch, &change.barrier);
    lapse_change_free(&change);
    return lapse_ok();
}

/* Stores the response in `revocation->done`. Also succeeds if the outcome is FAILED or NOT_ENDED, or if grants with
 * another spelling remain, which finish_bulk_revocation revokes. */
static lapse_result send_revocation(struct revocation *revocation, struct lapse_error *error)
{
    lapse_result result = accept_outcome(revocation, call_revoke(revocation, error), error);
    if (lapse_is_ok(result) && shows_progress(revocation->outcome.cli))
        result = accept_outcome(revocation, await_with_progress(revocation, error), error);
    if (lapse_is_ok(result))
        fetch_grant(revocation);
    return result;
}

static void print_revocation(struct revocation *revocation, bool has_matched)
{
    struct cli *cli = revocation->outcome.cli;
    const struct lapse_mutation *done = &revocation->done;
    const struct lapse_change change = {.epoch = done->epoch,
                                        .revision = done->revision,
                                        .time_ms = done->time_ms,
                                        .replayed = done->replayed,
                                        .barrier = done->barrier};
    if (cli_output(cli) == CLI_JSON)
        outcome_print_json(&revocation->outcome, &schema_change, &change, &change.barrier);
    else if (cli_output(cli) == CLI_TABLE && has_matched)
        output_revocation(cli, done);
    else if (cli_output(cli) == CLI_ID && !revocation->is_bulk)
        output_escaped(cli->out, "%s\n", revocation->outcome.grant_id);
}

/* Waits for the outcome of `revocation->done`, and prints it. Returns an exit code. */
static int report_revocation(struct revocation *revocation)
{
    struct cli_outcome *outcome = &revocation->outcome;
    struct cli *cli = outcome->cli;
    struct lapse_barrier *barrier = &revocation->done.barrier;
    outcome->lists_remaining = true;
    outcome->covers_person = revocation->is_bulk && cli_given(cli, "person");
    outcome_await(outcome, barrier);
    /* The number of grants is final as soon as the barrier has a revision. */
    const bool has_matched = !revocation->is_bulk || barrier->revision == 0 || barrier->grants > 0 ||
                             (outcome->is_required && barrier->outcome != LAPSE_OUTCOME_ENFORCED);
    print_revocation(revocation, has_matched);
    const bool lists_calls = !revocation->is_bulk && !outcome_is_check_only(outcome);
    const int code = outcome_finish(outcome, barrier);
    if (code == CLI_NOT_ENDED && lists_calls && cli_output(cli) == CLI_TABLE)
        (void)cli_print_ended_calls(cli, &(struct lapse_get_barrier_args){.grant_id = outcome->grant_id}, false);
    return has_matched ? code : CLI_NO_MATCH;
}

/* Fails if the barrier of the grant's final event is still pending. Succeeds if the caller may not read that event. */
static lapse_result check_confirmed(struct cli *cli, const struct lapse_grant *grant, struct lapse_error *error)
{
    struct lapse_barrier_view view;
    if (grant->state != LAPSE_STATE_REVOKED)
        return lapse_ok();
    lapse_result result = side_effects_get_barrier(cli, grant, &view, error);
    if (lapse_is_ok(result)) {
        if (view.barrier.outcome == LAPSE_OUTCOME_PENDING)
            result = lapse_fail(error, LAPSE_DEADLINE_EXCEEDED,
                                "PENDING: not all enforcement points have confirmed: see `lapse barrier %" PRIu64 "`",
                                view.barrier.id);
        lapse_barrier_view_free(&view);
    }
    return result.code == LAPSE_PERMISSION_DENIED || result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
}

/* Fails with ALREADY_EXISTS if a live extension continues the access of an ended grant, and with DEADLINE_EXCEEDED if
 * the revocation of the grant or of an extension is pending. */
static lapse_result check_access_ended(struct cli *cli, const char *grant_id, struct lapse_error *error)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct lapse_grant_view view;
    lapse_result result = lapse_ok();
    (void)snprintf(id, sizeof id, "%s", grant_id);
    for (bool is_extension = false; lapse_is_ok(result) && id[0] != '\0'; is_extension = true) {
        result = lapse_get(cli->client, &(struct lapse_get_args){.grant_id = id}, cli->timeout_ms, &view, error);
        if (!lapse_is_ok(result))
            return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
        if (is_extension && view.grant.state != LAPSE_STATE_PENDING && !lapse_grant_state_is_terminal(view.grant.state))
            result = lapse_fail(error, LAPSE_ALREADY_EXISTS,
                                "the access continues under an extension of this grant: run `lapse revoke %s`", id);
        else
            result = check_confirmed(cli, &view.grant, error);
        (void)snprintf(id, sizeof id, "%s", view.extended_by);
        lapse_grant_view_free(&view);
    }
    return result;
}

/* Like report_earlier_end, for a grant that has no barrier of its own. */
static int report_without_barrier(struct cli *cli, const char *grant_id)
{
    struct lapse_error error;
    /* Read the exposures last, because a barrier can open one when it completes. */
    const lapse_result result = check_access_ended(cli, grant_id, &error);
    const int code = exposures_report_grant(cli, grant_id);
    if (result.code != LAPSE_ALREADY_EXISTS)
        return code != CLI_OK || lapse_is_ok(result) ? code : cli_fail(&error);
    (void)cli_fail(&error);
    return outcome_worst(code, CLI_INCOMPLETE);
}

/* Reports the sessions that may have outlived a grant that had already ended. Returns CLI_OK if there are none. */
static int report_earlier_end(struct revocation *revocation)
{
    struct cli *cli = revocation->outcome.cli;
    const struct lapse_get_barrier_args args = {.grant_id = revocation->outcome.grant_id};
    struct lapse_barrier_view view;
    struct lapse_error error;
    /* A grant has no barrier of its own after an expiry, a release or a bulk revocation. */
    if (!lapse_is_ok(lapse_get_barrier(cli->client, &args, cli->timeout_ms, &view, &error)))
        return error.code == LAPSE_NOT_FOUND ? report_without_barrier(cli, args.grant_id) : cli_fail(&error);
    store_barrier(revocation, view.epoch, &view.barrier);
    lapse_barrier_view_free(&view);
    return revocation->done.barrier.outcome == LAPSE_OUTCOME_ENFORCED ? CLI_OK : report_revocation(revocation);
}

static int run_revocation(struct revocation *revocation)
{
    struct lapse_error error;
    if (lapse_is_ok(send_revocation(revocation, &error)))
        return report_revocation(revocation);
    const int code = cli_fail(&error);
    if (error.code != LAPSE_FAILED_PRECONDITION || revocation->is_bulk || !revocation->outcome.is_required)
        return code;
    const int earlier = report_earlier_end(revocation);
    return earlier == CLI_OK ? code : earlier;
}

static int revoke_spelling(const struct revocation *typed, const struct spelling *spelling)
{
    char request_id[CLI_ID_HEX_SIZE];
    struct revocation other = {.is_bulk = true, .bulk = typed->bulk};
    other.bulk.request_id = spelling_request_id(spelling, typed->bulk.request_id, request_id);
    if (typed->bulk.filter.ticket != NULL) {
        other.bulk.filter.ticket = spelling->ticket;
        output_escaped(stderr, "Revoking the grants whose ticket is spelled \"%s\".\n", spelling->ticket);
    }
    if (typed->bulk.filter.label != NULL) {
        other.bulk.filter.label = spelling->label;
        output_escaped(stderr, "Revoking the grants whose label is spelled \"%s\".\n", spelling->label);
    }
    int code = outcome_begin(&other.outcome, typed->outcome.cli, &other.bulk.request_id);
    if (code == CLI_OK)
        code = run_revocation(&other);
    lapse_mutation_free(&other.done);
    return code;
}

/* Continues a bulk revocation, whose exit code is `code`, with the other spellings of its ticket and label. */
static int finish_bulk_revocation(const struct revocation *typed, int code)
{
    struct cli *cli = typed->outcome.cli;
    struct spellings spellings;
    struct lapse_error error;
    fflush(cli->out);
    const lapse_result result = spellings_find(cli, &typed->bulk.filter, &spellings, &error);
    for (uint32_t i = 0; i < spellings.n; i++) {
        const int other = revoke_spelling(typed, &spellings.items[i]);
        if (other != CLI_NO_MATCH)
            code = code == CLI_NO_MATCH ? other : outcome_worst(code, other);
    }
    if (!lapse_is_ok(result) && result.code != LAPSE_PERMISSION_DENIED) {
        output_escaped(
            stderr, "lapse: grants with another spelling of the ticket or label may remain: %s. Repeat the command.\n",
            error.message);
        return outcome_worst(code == CLI_NO_MATCH ? CLI_OK : code, CLI_INCOMPLETE);
    }
    if (code == CLI_NO_MATCH) { /* The filter may have a mistyped name. */
        fputs("lapse: no live grant or request matches: nothing was revoked\n", stderr);
        known_name_warn_filter(cli, &typed->bulk.filter);
    }
    return code;
}

static int cmd_revoke(struct cli *cli)
{
    static const char *const selects[] = {"subject", "resource", "requester", "approver", "ticket",      "policy",
                                          "binding", "label",    "person",    "parent",   "responsible", "task-id"};
    bool matches = false;
    for (size_t i = 0; i < ARRAY_LEN(selects); i++)
        matches = matches || cli_given(cli, selects[i]);
    if (cli->n_operands == 0 && !matches)
        return cli_usage_error(
            cli, "no grants selected; specify a GRANT-ID, or --subject, --resource, --requester, --approver, --ticket, "
                 "--policy, --binding, --label, --person, --responsible, --task-id or --parent");
    if (cli->n_operands > 0 && (matches || cli_given(cli, "state") || cli_given(cli, "policy-version")))
        return cli_usage_error(cli, "specify either a GRANT-ID or flags that select grants, not both");
    struct revocation revocation = {.is_bulk = matches};
    const char *request_id = cli_text(cli, "request-id"), *reason = cli_text(cli, "reason");
    struct cli_filter filter;
    int code = outcome_begin(&revocation.outcome, cli, &request_id);
    if (code != CLI_OK)
        return code;
    /* GetBarrier shows only committed receipts, so the node itself must wait for the level RECEIVED. */
    const bool polls = shows_progress(cli) && revocation.outcome.is_required;
    const enum lapse_wait wait = polls ? LAPSE_WAIT_COMMITTED : cli_wait(cli);
    if (matches) {
        cli_filter_parse(cli, &filter);
        revocation.bulk = (struct lapse_bulk_revoke_args){
            .request_id = request_id, .filter = filter.filter, .reason = reason, .wait = wait};
    } else {
        revocation.single = (struct lapse_end_args){
            .request_id = request_id, .grant_id = cli->operands[0], .reason = reason, .wait = wait};
    }
    revocation.outcome.grant_id = revocation.single.grant_id;
    code = run_revocation(&revocation);
    if (revocation.is_bulk && revocation.done.epoch != 0)
        code = finish_bulk_revocation(&revocation, code);
    lapse_mutation_free(&revocation.done);
    return code;
}

/* --- points ------------------------------------------------------------------------------------------------------- */

static const char *describe_state(const struct lapse_point *point)
{
    if (point->absent_since_ms != 0 || point->fenced)
        return point->fenced ? "fenced" : "absent";
    return point->state;
}

static void add_serves_cell(struct output_table *table, const struct lapse_point *point, const char *state)
{
    const bool is_connected = strcmp(state, "connected") == 0;
    if (point->can_serve)
        output_table_strings(table, "yes", NULL);
    else if (is_connected && point->problem[0] != '\0')
        output_table_cell(table, "no: %s", point->problem);
    else if (is_connected || strcmp(state, "unknown") == 0 || strcmp(state, "registered") == 0)
        output_table_strings(table, "unknown", NULL);
    else
        output_table_strings(table, "no", NULL);
}

static void add_mode_cell(struct output_table *table, const struct lapse_point *point)
{
    if (point->observes || point->observed[0] == '\0')
        output_table_strings(table, point->observes ? "observe" : "enforce", NULL);
    else
        output_table_cell(table, "proxy observes %s", point->observed);
}

static void add_point(struct output_table *table, const void *item, int64_t now_ms)
{
    static const char *const modes[] = {"none", "while-running", "always", "cancel-only"};
    const struct lapse_point *point = item;
    const char *state = describe_state(point);
    char lease[32] = "-", age[32] = "";
    if (point->last_contact_ms != 0 && now_ms != 0)
        duration_format(now_ms > point->last_contact_ms ? now_ms - point->last_contact_ms : 0, age, sizeof age);
    if (point->absent_since_ms == 0)
        duration_format(point->lease_ms, lease, sizeof lease);
    output_table_strings(table, point->id, NULL);
    output_table_words(table, point->scope, point->n_scope, "");
    output_table_strings(table, lease, NULL);
    output_table_cell(table, "%" PRIu32, point->sessions);
    output_table_strings(table, (size_t)point->termination < ARRAY_LEN(modes) ? modes[point->termination] : "?", state,
                         NULL);
    output_table_cell(table, point->node_id == 0 ? "-" : "%" PRIu64, point->node_id);
    output_table_cell(table, age[0] == '\0' ? "-" : "%s ago", age);
    output_table_strings(table, point->principal, point->address, NULL);
    add_mode_cell(table, point);
    add_serves_cell(table, point, state);
}

static int cmd_points(struct cli *cli)
{
    static const char *const titles[] = {"POINT", "SCOPE",        "LEASE",     "SESSIONS", "TERMINATION", "STATE",
                                         "NODE",  "LAST CONTACT", "PRINCIPAL", "ADDRESS",  "MODE",        "SERVES"};
    const struct lapse_list_points_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    return cli_list_print(cli, &cli_points, &args,
                          &(struct cli_table){ARRAY_LEN(titles), titles, add_point, "No enforcement points."});
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag revoke_flags[] = {
    REASON_FLAG,
    UNTIL_FLAG,
    WAIT_FLAG,
    {
        .name = "progress",
        .kind = CLI_SWITCH,
        .help = "show on standard error which enforcement points have confirmed, and which have not yet",
    },
    REQUEST_ID_FLAG,
    FILTER_FLAGS,
    END,
};
EXAMPLES(revoke_examples) = {
    {
        .what = "revoke a grant, and wait until no enforcement point allows it",
        .text = "lapse revoke $GRANT --reason \"laptop lost\"",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    {
        .what = "revoke a grant, and show the points as they confirm",
        .text = "lapse revoke $GRANT --reason \"laptop lost\" --progress",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    {
        .what = "revoke a grant, and wait only for the commit",
        .text = "lapse revoke $GRANT --until committed",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    {
        .what = "revoke all grants of a user who changes teams",
        .text = "lapse revoke --person user:dev1 --reason \"moved to another team\"",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    {
        .what = "revoke all grants below db/prod for one ticket",
        .text = "lapse revoke --resource 'db/prod/*' --ticket INC-1 --reason \"incident closed\"",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    NO_EXAMPLES,
};
const struct cli_command command_revoke = {
    .name = "revoke",
    .is_stable = true,
    .operands = "[" GRANT_ID "]",
    .operands_max = 1,
    .summary = "revoke a grant, a task, or all matching grants, and terminate their sessions",
    .details =
        "Operators, the grant's approvers and its requester may revoke a grant. The grants that extend it, or "
        "that it extends, are revoked too. A task has the id of its first grant. Revoking that id revokes all "
        "grants of the AI agent and its helpers, and blocks further requests in the task. The command returns "
        "when every enforcement point in scope either denies the grant and has terminated its sessions, or has "
        "provably lost its lease.\n\n"
        "Without GRANT-ID, the command revokes, in one step, all live grants and requests that match all the "
        "given flags. At least one flag other than --state is required. Grants that are requested later are "
        "not affected. This form requires the operator role, and the exit code is 6 if nothing matches. "
        "--ticket and --label ignore letter case, and each further spelling is revoked in a step of its own.\n\n"
        "The exit code is 4 if --timeout expires. If the message contains PENDING, the grant is revoked, but "
        "the named points have not confirmed yet, and the cluster keeps retrying. Any other message means that "
        "no node responded, and the grant may not be revoked. For ten minutes, you can retry the command with "
        "the same --request-id to get the current result. After that, use `lapse barrier`.\n\n"
        "The exit code is 5 if a point failed to terminate a session. It is 7 if new access is denied, but "
        "existing sessions may be open at a point that is absent, can only request cancellation, or only "
        "checks access. It is also 7, even with --until received, if the resource is only observed, so that new access "
        "is still allowed. In these cases the command prints the matching exposures (see `lapse exposures`); with "
        "--wait it first waits for their resolution. If the only exposures belong to points that have "
        "restarted, the command waits up to 2 seconds for their scans. `lapse sessions --terminated-by` shows "
        "the outcome of each tool call to an MCP server.\n\n"
        "If the grant has already ended, the exit code is 4, 5 or 7 while the cluster has a record of a session "
        "that may be open, 9 if an extension continues its access, and 10 otherwise.",
    .flags = revoke_flags,
    .examples = revoke_examples,
    .run = cmd_revoke,
    .remote = true,
};

static const struct cli_flag barrier_flags[] = {
    {
        .name = "wait",
        .kind = CLI_SWITCH,
        .help = "wait up to --timeout until all points have confirmed and the matching exposures are resolved",
    },
    END,
};
EXAMPLES(barrier_examples) = {
    {
        .what = "show when each enforcement point stopped allowing a grant",
        .text = "lapse barrier $GRANT",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    {
        .what = "check that a disabled user's sessions were terminated (exit code 3 if the user is not disabled)",
        .text = "lapse barrier user:dev1",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_barrier = {
    .name = "barrier",
    .is_stable = true,
    .operands = "GRANT-ID|REVISION|PRINCIPAL",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "show the progress of a revocation, with each enforcement point's receipt",
    .details = "Specify a grant to see its latest revocation, or the revision that `lapse revoke` printed. Operators "
               "and auditors can also specify a user whom an identity provider has disabled. The exit code is 0 if "
               "the outcome is ENFORCED, 4 if it is PENDING, 5 if it is FAILED, and 7 if it is NOT ENDED. The "
               "outcome changes to ENFORCED when all matching exposures are resolved. The command then shows any "
               "attestation on which that outcome depends.",
    .flags = barrier_flags,
    .examples = barrier_examples,
    .run = cmd_barrier,
    .remote = true,
    .reads = true,
};

EXAMPLES(points_examples) = {
    {.what = "list the enforcement points and their scopes", .text = "lapse points", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_points = {
    .name = "points",
    .operands = "",
    .summary = "list the registered enforcement points",
    .details = "TERMINATION shows whether a point terminates sessions when their grant ends: none (it only checks "
               "access), while-running (as long as the point is running), always (no session can outlive the point), "
               "or cancel-only (it can only request cancellation).\n\n"
               "STATE is connected, synchronizing (the point is loading its grants), silent (no node has had contact "
               "with it for its lease and one more second), unknown (the responding node has no quorum), "
               "fenced (it was replaced or locked), or absent (it is no longer registered, but has "
               "an exposure). NODE is the node that last had contact with the point. MODE is enforce, observe (the "
               "agent permits every request), or the resources for which the agent's proxy may ignore denials. SERVES "
               "shows whether the point "
               "reports that it can serve its users, and otherwise why it cannot. Requires the operator or auditor "
               "role.",
    .examples = points_examples,
    .run = cmd_points,
    .remote = true,
    .reads = true,
};
