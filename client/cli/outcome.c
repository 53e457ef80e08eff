#include "client/cli/outcome.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/exposures.h"
#include "client/cli/flags.h"
#include "client/audit/records/record_source.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/cli/remaining.h"
#include "client/cli/supervision.h"
#include "client/lib/api.h"
#include "proto/api/error_outcome.h"
#include "proto/command/exposure.h"

#define POLL_INTERVAL_MS 50
/* Maximum number of enforcement points that a progress report or an error message names. */
#define NAMED_POINTS_MAX 5u
/* How long to wait for a restarted enforcement point to scan for the sessions that its previous process has left. */
#define RESTART_SCAN_MS 2000
/* The supervised units and the remaining access only inform, so their query must not hold up the result for long. */
#define DETAILS_TIMEOUT_MS 2000

int outcome_exit_code(const struct lapse_barrier *barrier)
{
    return barrier->outcome == LAPSE_OUTCOME_ENFORCED    ? CLI_OK
           : barrier->outcome == LAPSE_OUTCOME_NOT_ENDED ? CLI_NOT_ENDED
           : barrier->outcome == LAPSE_OUTCOME_FAILED    ? CLI_FAILED
                                                         : CLI_UNAVAILABLE;
}

static int rank_exit_code(int code)
{
    switch (code) {
    case CLI_OK:
        return 0;
    case CLI_INCOMPLETE:
        return 1;
    case CLI_CONFLICT:
        return 2;
    case CLI_NOT_ENDED:
        return 3;
    case CLI_FAILED:
        return 5;
    default: /* After a timeout or another error, even new access may still be allowed. */
        return 4;
    }
}

int outcome_worst(int code, int other)
{
    return rank_exit_code(other) > rank_exit_code(code) ? other : code;
}

/* --- Waiting ------------------------------------------------------------------------------------------------------ */

static bool is_pending(const struct lapse_barrier_view *view)
{
    return view->barrier.outcome == LAPSE_OUTCOME_PENDING && !view->barrier.untracked;
}

static bool may_be_resolved(const struct lapse_barrier_view *view)
{
    for (size_t i = 0; i < view->n_exposures; i++)
        if (view->exposures[i].kind != LAPSE_EXPOSURE_CHECK_ONLY)
            return true;
    return is_pending(view);
}

static bool has_cause(const struct lapse_exposure *exposure, enum exposure_cause cause)
{
    return exposure_find_cause((enum exposure_cause)exposure->cause, slice_str(exposure->reason)) == cause;
}

static bool is_passed_session(const struct lapse_exposure *exposure)
{
    return has_cause(exposure, EXPOSURE_CAUSE_SESSION_HANDOVER) ||
           has_cause(exposure, EXPOSURE_CAUSE_PRESENTER_HANDOVER);
}

/* Returns true if each exposure may stem from an agent that was restarting at the time of the command. The cluster
 * records neither the difference from a stop nor the lease of an absent point, so the default lease applies. */
static bool may_be_restarting(const struct lapse_barrier_view *view)
{
    for (size_t i = 0; i < view->n_exposures; i++) {
        const struct lapse_exposure *exposure = &view->exposures[i];
        const bool has_stopped = exposure->confined && has_cause(exposure, EXPOSURE_CAUSE_STOPPED);
        if (!(has_stopped || is_passed_session(exposure)) ||
            exposure->since_ms + LIMIT_LEASE_MS_DEFAULT < view->barrier.time_ms)
            return false;
    }
    return view->n_exposures > 0;
}

static bool has_only_absent_points(const struct lapse_barrier_view *view)
{
    for (size_t i = 0; i < view->n_exposures; i++)
        if (view->exposures[i].kind != LAPSE_EXPOSURE_ABSENT && !is_passed_session(&view->exposures[i]))
            return false;
    return view->n_exposures > 0;
}

struct successor_search {
    const struct lapse_barrier_view *view;
    size_t n; /* Number of exposures whose point has registered again. */
};

static lapse_result count_successors(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct successor_search *search = arg;
    const struct lapse_point *point = item;
    (void)now_ms, (void)error;
    for (size_t i = 0; i < search->view->n_exposures && point->absent_since_ms == 0 && !point->fenced; i++)
        search->n += strcmp(search->view->exposures[i].point, point->id) == 0;
    return lapse_ok();
}

/* Returns false if the caller may not list enforcement points. */
static bool have_points_restarted(struct cli *cli, const struct lapse_barrier_view *view)
{
    const struct lapse_list_points_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    struct successor_search search = {view, 0};
    return has_only_absent_points(view) &&
           lapse_is_ok(cli_list_each(cli, &cli_points, &args, count_successors, &search, NULL)) &&
           search.n >= view->n_exposures;
}

/* Replaces `outcome->view` with the current state of the barrier `id`. Leaves it unchanged on failure. */
static lapse_result refresh_view(struct cli_outcome *outcome, uint64_t id, uint32_t timeout_ms,
                                 struct lapse_error *error)
{
    const struct cli *cli = outcome->cli;
    struct lapse_barrier_view fresh;
    lapse_result result =
        lapse_get_barrier(cli->client, &(struct lapse_get_barrier_args){.barrier = id}, timeout_ms, &fresh, error);
    if (result.code == LAPSE_NOT_FOUND && outcome->grant_id != NULL)
        result = lapse_get_barrier(cli->client, &(struct lapse_get_barrier_args){.grant_id = outcome->grant_id},
                                   timeout_ms, &fresh, error);
    if (!lapse_is_ok(result))
        return result;
    if (fresh.barrier.id != id) {
        lapse_barrier_view_free(&fresh);
        return lapse_fail(error, LAPSE_NOT_FOUND, "revocation %" PRIu64 " does not belong to this grant", id);
    }
    lapse_barrier_view_free(&outcome->view);
    outcome->view = fresh;
    return result;
}

/* Polls while `is_worth_waiting` holds. A failed query does not end the wait, and cannot turn the outcome into
 * success. */
static void poll_until(struct cli_outcome *outcome, int64_t deadline_ms,
                       bool (*is_worth_waiting)(const struct lapse_barrier_view *view))
{
    while (is_worth_waiting(&outcome->view) && clock_boot_ms() < deadline_ms) {
        (void)usleep(POLL_INTERVAL_MS * 1000);
        if (refresh_view(outcome, outcome->view.barrier.id, outcome->cli->timeout_ms, NULL).code == LAPSE_NOT_FOUND)
            return;
    }
}

static void await_resolution(struct cli_outcome *outcome)
{
    poll_until(outcome, outcome->deadline_ms, outcome->waits ? may_be_resolved : is_pending);
    poll_until(outcome, min_i64(outcome->deadline_ms, clock_boot_ms() + LIMIT_LEASE_MS_DEFAULT), may_be_restarting);
    if (!outcome->waits && have_points_restarted(outcome->cli, &outcome->view))
        poll_until(outcome, min_i64(outcome->deadline_ms, clock_boot_ms() + RESTART_SCAN_MS), has_only_absent_points);
}

static struct cli_outcome new_outcome(struct cli *cli)
{
    return (struct cli_outcome){.cli = cli,
                                .deadline_ms = clock_boot_ms() + cli->timeout_ms,
                                .is_required = true,
                                .waits = cli_given(cli, "wait")};
}

void outcome_poll(struct cli *cli, struct lapse_barrier_view *view)
{
    struct cli_outcome outcome = new_outcome(cli);
    outcome.grant_id = cli->operands[0];
    outcome.view = *view;
    await_resolution(&outcome);
    *view = outcome.view;
}

/* --- Printing ----------------------------------------------------------------------------------------------------- */

struct attestation_search {
    uint64_t barrier;
    json_t *trail;
    bool has_check_only; /* The barrier has failed at first because of a stopped check-only point. */
};

static void follow_exposures(void *arg, const struct lapse_audit_record *record)
{
    struct attestation_search *search = arg;
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL), *exposure;
    size_t i;
    if (audit_member(event, "exposure") != NULL)
        (void)exposure_trail_add(search->trail, event, false);
    else if ((uint64_t)audit_number(event, "barrier.id") == search->barrier)
        json_array_foreach (audit_member(event, "exposures"), i, exposure)
            search->has_check_only |= !exposure_trail_follow(search->trail, exposure);
    json_decref(event);
}

/* Prints the attestations and inferences that resolved the barrier's exposures. Only operators and auditors can read
 * those events. Other callers can infer an attestation only from the outcome that the barrier had at first. Returns
 * true if the record of a check-only point was among the exposures. */
static bool print_attestations(struct cli *cli, const struct lapse_barrier_view *view, FILE *out)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_BARRIER_COMPLETED, LAPSE_EVENT_EXPOSURE_OPENED,
                                                  LAPSE_EVENT_EXPOSURE_RESOLVED};
    static const struct lapse_audit_callbacks callbacks = {follow_exposures, NULL};
    const struct lapse_audit_tail_args args = {
        {.types = types, .n_types = ARRAY_LEN(types)}, view->barrier.id, view->revision};
    struct attestation_search search = {view->barrier.id, exposure_trail_new(), false};
    struct lapse_error error;
    char text[EXPOSURE_TEXT_SIZE];
    const char *key;
    json_t *exposure;
    if (!lapse_is_ok(record_source_read(cli->client, cli->timeout_ms, &args, &callbacks, &search, &error)))
        fputs("This result may depend on an attestation: an auditor can check with `lapse evidence`.\n", out);
    json_object_foreach (exposure_trail_all(search.trail), key, exposure) {
        if (exposure_is_attested(exposure))
            output_escaped(out, "Attested, not verified: %s\n", exposure_describe(exposure, text));
        else if (exposure_is_inferred(exposure))
            output_escaped(out, "Inferred, not verified: %s\n", exposure_describe(exposure, text));
    }
    json_decref(search.trail);
    return search.has_check_only;
}

/* Programs read one object from standard output. */
static FILE *select_note_stream(const struct cli *cli)
{
    return cli_output(cli) == CLI_TABLE ? cli->out : stderr;
}

static void print_assumption(const struct cli *cli)
{
    fputs("Assumed, not verified: sessions that a check-only enforcement point has admitted earlier are closed.\n",
          select_note_stream(cli));
}

/* The enforcement points whose exposures the cluster attests automatically. */
struct attesting_points {
    char first[LIMIT_POINT_ID + 1]; /* The ID of the first point, or "". */
    bool has_others;
};

static lapse_result note_attesting_point(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct attesting_points *points = arg;
    const struct lapse_point *point = item;
    (void)now_ms, (void)error;
    if (point->max_work_ms != 0 && points->first[0] == '\0')
        (void)snprintf(points->first, sizeof points->first, "%s", point->id);
    points->has_others |= point->max_work_ms != 0 && strcmp(points->first, point->id) != 0;
    return lapse_ok();
}

/* The cluster removes an exposure when it attests it, so a later command can only report that this may have happened.
 * Prints nothing if the caller may not list enforcement points. */
static void print_automatic_attestations(struct cli *cli)
{
    const struct lapse_list_points_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    const uint32_t timeout_ms = cli->timeout_ms;
    struct attesting_points points = {.first = ""};
    cli->timeout_ms = (uint32_t)min_i64(timeout_ms, DETAILS_TIMEOUT_MS);
    (void)lapse_is_ok(cli_list_each(cli, &cli_points, &args, note_attesting_point, &points, NULL));
    cli->timeout_ms = timeout_ms;
    if (points.first[0] != '\0')
        output_escaped(select_note_stream(cli),
                       "Attested, not verified: any earlier work at %s%s has stopped within its max-work-ms.\n",
                       points.first, points.has_others ? " and other enforcement points" : "");
}

void outcome_print_exposures(struct cli *cli, const struct lapse_barrier_view *view)
{
    FILE *out = select_note_stream(cli);
    const struct lapse_barrier *barrier = &view->barrier;
    bool is_assumed = barrier->assumed;
    if (barrier->outcome == LAPSE_OUTCOME_ENFORCED && barrier->first_outcome != LAPSE_OUTCOME_ENFORCED)
        is_assumed |= print_attestations(cli, view, out);
    if (is_assumed)
        print_assumption(cli);
    if (view->n_exposures > 0) {
        fputc('\n', out);
        exposures_print(out, view->exposures, view->n_exposures, clock_wall_ms());
    }
    if (barrier->exposures > view->n_exposures)
        fprintf(out, "and %zu more: see `lapse exposures`\n", barrier->exposures - view->n_exposures);
    fflush(out);
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

int outcome_begin(struct cli_outcome *outcome, struct cli *cli, const char **request_id)
{
    *outcome = new_outcome(cli);
    outcome->is_required = cli_wait(cli) == LAPSE_WAIT_ENFORCED;
    if (outcome->waits && !outcome->is_required)
        return cli_usage_error(cli, "--wait requires --until enforced, which is the default");
    if (*request_id == NULL) {
        lapse_request_id_generate(outcome->request_id);
        *request_id = outcome->request_id;
    } else {
        (void)snprintf(outcome->request_id, sizeof outcome->request_id, "%s", *request_id);
    }
    return CLI_OK;
}

/* Restores the request ID of the command's main call for the output and the error, because later calls have replaced
 * it. */
static void restore_last_call(const struct cli_outcome *outcome)
{
    cli_note_call(outcome->cli,
                  &(struct lapse_call_info){.request_id = outcome->request_id, .code = outcome->failure.code});
}

static uint32_t count_confirmed(const struct lapse_barrier *barrier)
{
    return barrier->enforced + barrier->received + barrier->failed + barrier->left;
}

/* Prints the counts of the receipts, and the first enforcement points whose receipt is not ENFORCED. */
static void print_progress(const struct lapse_barrier *barrier, const struct lapse_receipt *receipts, size_t n)
{
    fprintf(stderr, "%" PRIu32 " of %" PRIu32 " confirmed", count_confirmed(barrier), barrier->points);
    if (barrier->lease_expired > 0)
        fprintf(stderr, ", %" PRIu32 " lease expired", barrier->lease_expired);
    fputc('\n', stderr);
    for (size_t i = 0; i < n && i < NAMED_POINTS_MAX && receipts[i].level != LAPSE_RECEIPT_ENFORCED; i++) {
        output_escaped(stderr, "  %s: %s", receipts[i].point, lapse_receipt_level_name(receipts[i].level));
        if (receipts[i].left_ms > 0)
            fprintf(stderr, ", lease expires in at most %" PRIu32 " ms", receipts[i].left_ms);
        fputc('\n', stderr);
    }
}

static bool is_unreadable(enum lapse_code query_code)
{
    return query_code == LAPSE_NOT_FOUND || query_code == LAPSE_PERMISSION_DENIED;
}

/* Polls the barrier `id` while it is pending and readable, and prints its progress whenever it has new receipts.
 * Returns the status of the last query. */
static enum lapse_code poll_progress(struct cli_outcome *outcome, uint64_t id)
{
    const struct lapse_barrier_view *view = &outcome->view;
    const struct lapse_barrier *barrier = &view->barrier;
    enum lapse_code code = LAPSE_DEADLINE_EXCEEDED;
    int64_t left_ms, n_printed = -1;
    while ((left_ms = outcome->deadline_ms - clock_boot_ms()) > 0) {
        code = refresh_view(outcome, id, (uint32_t)left_ms, NULL).code;
        const int64_t n_receipts = count_confirmed(barrier) + barrier->lease_expired;
        /* The points of a bulk revocation are known only when its barrier has a revision. */
        if (barrier->revision != 0 && n_receipts != n_printed) {
            print_progress(barrier, view->receipts, view->n_receipts);
            n_printed = n_receipts;
        }
        if (!is_pending(view) || is_unreadable(code))
            break;
        (void)usleep(POLL_INTERVAL_MS * 1000);
    }
    return code;
}

/* Sets the error for the unsuccessful barrier `id`. `query_code` is the status of its last query. */
static lapse_result fail_progress(const struct cli_outcome *outcome, uint64_t id, enum lapse_code query_code,
                                  struct lapse_error *error)
{
    const struct lapse_barrier_view *view = &outcome->view;
    const enum lapse_outcome result = view->barrier.outcome;
    char detail[LAPSE_ERROR_MESSAGE_SIZE / 2] = "";
    uint32_t n = 0;
    for (size_t i = 0; i < view->n_receipts; i++) {
        const struct lapse_receipt *receipt = &view->receipts[i];
        if ((receipt->level == LAPSE_RECEIPT_WAITING || receipt->level == LAPSE_RECEIPT_FAILED || receipt->not_ended) &&
            ++n <= NAMED_POINTS_MAX)
            cstr_append(detail, sizeof detail, "%s%s", n == 1 ? "; not confirmed by " : ", ", receipt->point);
    }
    if (n > NAMED_POINTS_MAX)
        cstr_append(detail, sizeof detail, " and others");
    if (n == 0 && query_code != LAPSE_OK)
        cstr_append(detail, sizeof detail, "; its progress is unknown (%s)", lapse_code_name(query_code));
    (void)lapse_fail(error, result == LAPSE_OUTCOME_PENDING ? LAPSE_DEADLINE_EXCEEDED : LAPSE_ABORTED,
                     "%s: revoked at revision %" PRIu64 "%s: see `lapse barrier %" PRIu64 "`", output_outcome(result),
                     id, detail, id);
    error_set_outcome(error, result, id);
    return lapse_failed(error->code);
}

lapse_result outcome_show_progress(struct cli_outcome *outcome, struct lapse_mutation *done, struct lapse_error *error)
{
    fprintf(stderr, "committed at revision %" PRIu64 "\n", done->revision);
    if (!outcome->is_required || done->barrier.outcome == LAPSE_OUTCOME_ENFORCED) {
        print_progress(&done->barrier, NULL, 0);
        return lapse_ok();
    }
    const enum lapse_code query_code = poll_progress(outcome, done->revision);
    lapse_result result = lapse_ok();
    if (outcome->view.barrier.outcome == LAPSE_OUTCOME_ENFORCED) {
        const char *grant_id = done->barrier.grant_id;
        done->barrier = outcome->view.barrier;
        done->barrier.grant_id = grant_id;
    } else if (is_unreadable(query_code)) {
        result = lapse_fail(error, LAPSE_PERMISSION_DENIED, "cannot read revocation %" PRIu64, done->revision);
    } else {
        result = fail_progress(outcome, done->revision, query_code, error);
        outcome->failure = *error;
    }
    lapse_barrier_view_free(&outcome->view);
    outcome->view = (struct lapse_barrier_view){0};
    restore_last_call(outcome);
    return result;
}

bool outcome_fetch(struct cli_outcome *outcome, const struct lapse_error *error, struct lapse_change *done)
{
    const struct lapse_barrier_view *view = &outcome->view;
    if (error->code != LAPSE_ABORTED || !error_has_outcome(error))
        return false;
    outcome->failure = *error;
    outcome->is_required = true; /* A call with --until received fails only if the access is merely observed. */
    const lapse_result result = refresh_view(outcome, error->barrier_id, outcome->cli->timeout_ms, NULL);
    restore_last_call(outcome);
    if (!lapse_is_ok(result))
        return false;
    *done = (struct lapse_change){.epoch = view->epoch, .revision = view->barrier.id, .time_ms = view->barrier.time_ms};
    codec_copy(&schema_barrier, &view->barrier, &done->barrier);
    return true;
}

void outcome_await(struct cli_outcome *outcome, struct lapse_barrier *barrier)
{
    if (!outcome->is_required || barrier->id == 0 ||
        (barrier->outcome == LAPSE_OUTCOME_ENFORCED && barrier->first_outcome == LAPSE_OUTCOME_ENFORCED))
        return;
    if (outcome->view.barrier.id == barrier->id ||
        lapse_is_ok(refresh_view(outcome, barrier->id, outcome->cli->timeout_ms, NULL))) {
        await_resolution(outcome);
        const char *grant_id = barrier->grant_id;
        *barrier = outcome->view.barrier;
        barrier->grant_id = grant_id;
    }
    restore_last_call(outcome);
}

bool outcome_is_check_only(const struct cli_outcome *outcome)
{
    const struct lapse_barrier *barrier = &outcome->view.barrier;
    /* An enforcement point that terminates sessions has the receipt RECEIVED only if it also has an exposure. */
    return barrier->points > 0 && barrier->received == barrier->points && barrier->exposures == 0;
}

/* What a command prints in addition to its outcome. */
struct details {
    uint32_t supervised_units;
    json_t *observed;  /* The result of supervision_describe_observed, or NULL. The caller releases it. */
    json_t *remaining; /* NULL if the command lists no remaining access. The caller releases it. */
};

static struct details fetch_details(const struct cli_outcome *outcome, const struct lapse_barrier *barrier)
{
    const struct cli *cli = outcome->cli;
    const uint32_t timeout_ms = (uint32_t)min_i64(cli->timeout_ms, DETAILS_TIMEOUT_MS);
    struct lapse_get_barrier_args args = {.barrier = barrier->id, .with_remaining = outcome->lists_remaining};
    struct details details = {0};
    struct lapse_barrier_view view;
    if (barrier->id == 0 || (barrier->points == 0 && !outcome->lists_remaining))
        return details;
    lapse_result result = lapse_get_barrier(cli->client, &args, timeout_ms, &view, NULL);
    if (result.code == LAPSE_NOT_FOUND && outcome->grant_id != NULL) {
        args.barrier = 0;
        args.grant_id = outcome->grant_id;
        result = lapse_get_barrier(cli->client, &args, timeout_ms, &view, NULL);
    }
    if (outcome->lists_remaining)
        details.remaining = remaining_describe(lapse_is_ok(result) ? &view.remaining : NULL);
    if (lapse_is_ok(result)) {
        details.supervised_units = view.supervised_units;
        details.observed = supervision_describe_observed(view.observed, view.n_observed);
        lapse_barrier_view_free(&view);
    }
    return details;
}

void outcome_print_json(struct cli_outcome *outcome, const struct codec_message *message, const void *response,
                        const struct lapse_barrier *barrier)
{
    json_t *json = output_response_json(message, response, outcome->request_id);
    const struct details details = fetch_details(outcome, barrier);
    if (details.supervised_units != 0)
        json_object_set_new(json, "supervision", supervision_describe(details.supervised_units));
    if (details.observed != NULL)
        json_object_set_new(json, "observed", details.observed);
    if (details.remaining != NULL)
        json_object_set_new(json, "remaining", details.remaining);
    output_json_line(outcome->cli->out, json);
}

static void print_details(const struct cli_outcome *outcome, const struct lapse_barrier *barrier)
{
    struct cli *cli = outcome->cli;
    if (cli_output(cli) == CLI_JSON || outcome->is_verification)
        return;
    fflush(cli->out);
    const struct details details = fetch_details(outcome, barrier);
    if (cli_output(cli) == CLI_TABLE)
        supervision_print(cli->out, details.supervised_units);
    supervision_print_observed(select_note_stream(cli), details.observed);
    json_decref(details.observed);
    if (details.remaining != NULL)
        remaining_print(cli_output(cli) == CLI_TABLE ? cli->out : stderr, details.remaining);
    json_decref(details.remaining);
}

int outcome_finish(struct cli_outcome *outcome, const struct lapse_barrier *barrier)
{
    const bool has_no_outcome = barrier->id == 0 && outcome->failure.code == LAPSE_OK;
    const int code = !outcome->is_required || has_no_outcome ? CLI_OK : outcome_exit_code(barrier);
    if (outcome->view.barrier.id != 0)
        outcome_print_exposures(outcome->cli, &outcome->view);
    else if (barrier->assumed)
        print_assumption(outcome->cli);
    if (outcome->covers_person && outcome->is_required && code == CLI_OK)
        print_automatic_attestations(outcome->cli);
    print_details(outcome, barrier);
    lapse_barrier_view_free(&outcome->view);
    if (code == CLI_OK)
        return code;
    /* The call's error names the enforcement points, but it describes the outcome at the time of the call, which may
     * have changed. */
    if (outcome->failure.code == LAPSE_OK || barrier->outcome != barrier->first_outcome)
        (void)lapse_fail(&outcome->failure, code == CLI_UNAVAILABLE ? LAPSE_DEADLINE_EXCEEDED : LAPSE_ABORTED,
                         "%s: the change is committed, but existing sessions may be open: see `lapse barrier %" PRIu64
                         "`",
                         output_outcome(barrier->outcome), barrier->id);
    error_set_outcome(&outcome->failure, barrier->outcome, barrier->id);
    fflush(outcome->cli->out);
    restore_last_call(outcome);
    (void)cli_fail_outcome(&outcome->failure, barrier->outcome);
    return code;
}

int outcome_fail(struct cli *cli, enum lapse_outcome outcome, const char *detail)
{
    struct lapse_error error;
    char request_id[LIMIT_REQUEST_ID + 1];
    (void)lapse_fail(&error, LAPSE_ABORTED, "%s: %s", output_outcome(outcome), detail);
    (void)snprintf(request_id, sizeof request_id, "%s", cli_request_id());
    cli_note_call(cli, &(struct lapse_call_info){.request_id = request_id, .code = error.code});
    return cli_fail_outcome(&error, outcome);
}

int outcome_report_change(struct cli_outcome *outcome, const char *name, const char *what, struct lapse_change *done)
{
    outcome_await(outcome, &done->barrier);
    struct lapse_barrier barrier = done->barrier;
    barrier.grant_id = ""; /* output_change releases `done` */
    if (cli_output(outcome->cli) == CLI_JSON) {
        outcome_print_json(outcome, &schema_change, done, &barrier);
        lapse_change_free(done);
    } else {
        (void)output_change(outcome->cli, name, what, done);
    }
    return outcome_finish(outcome, &barrier);
}

static int await_barrier(struct cli *cli, uint64_t id, bool is_verification)
{
    struct cli_outcome outcome = new_outcome(cli);
    struct lapse_error error;
    outcome.is_verification = is_verification;
    if (!lapse_is_ok(refresh_view(&outcome, id, cli->timeout_ms, &error))) {
        fprintf(stderr, "lapse: the change is committed, but the outcome of revocation %" PRIu64 " is unknown\n", id);
        return cli_fail(&error);
    }
    await_resolution(&outcome);
    struct lapse_barrier barrier = outcome.view.barrier;
    if (cli_output(cli) == CLI_TABLE && (barrier.grants > 0 || output_has_exposures(&barrier)))
        output_barrier(cli->out, &barrier);
    barrier.grant_id = ""; /* outcome_finish releases the view */
    return outcome_finish(&outcome, &barrier);
}

int outcome_of_barrier(struct cli *cli, uint64_t id)
{
    return await_barrier(cli, id, false);
}

int outcome_of_verification(struct cli *cli, uint64_t id)
{
    return await_barrier(cli, id, true);
}
