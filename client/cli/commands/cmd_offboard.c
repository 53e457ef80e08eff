/* lapse offboard: sends one command, and then prints the events that it caused as evidence.
 *
 * The events start at the lock's revision and end with BULK_REVOCATION_COMPLETED. Callbacks print on the client's
 * thread while the main thread waits. */
#include <inttypes.h>
#include <pthread.h>
#include <string.h>

#include "base/clock.h"
#include "base/limits.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/known_name.h"
#include "client/cli/outcome.h"
#include "client/cli/output.h"
#include "client/lib/api.h"

struct evidence {
    struct cli *cli;
    char subject[CLI_TARGET_SIZE]; /* The offboarded subject in canonical form, as in the lock's name. */
    uint64_t bulk_revocation_id;   /* Revision of BULK_REVOCATION_STARTED. */
    char by[LIMIT_PRINCIPAL + 1];
    uint64_t revoked, cancelled;
    pthread_mutex_t lock;
    pthread_cond_t ended;
    bool done;
    struct lapse_error end_error; /* LAPSE_OK if all events were printed. */
};

static void finish_evidence(struct evidence *evidence, enum lapse_code code, const char *message)
{
    pthread_mutex_lock(&evidence->lock);
    if (!evidence->done) {
        evidence->done = true;
        evidence->end_error.code = code;
        snprintf(evidence->end_error.message, sizeof evidence->end_error.message, "%s", message);
        pthread_cond_signal(&evidence->ended);
    }
    pthread_mutex_unlock(&evidence->lock);
}

static bool is_done(struct evidence *evidence)
{
    pthread_mutex_lock(&evidence->lock);
    bool ended = evidence->done;
    pthread_mutex_unlock(&evidence->lock);
    return ended;
}

/* Returns whether this offboarding caused the event. Events of other commands may follow BULK_REVOCATION_STARTED. */
static bool is_own_event(const struct evidence *evidence, const struct lapse_event *event)
{
    if (event->revision <= evidence->bulk_revocation_id || event->bulk_revocation.id == evidence->bulk_revocation_id)
        return true;
    bool ended = event->type == LAPSE_EVENT_REVOKED || event->type == LAPSE_EVENT_CANCELLED;
    return ended && strcmp(event->grant.ended_by, evidence->by) == 0;
}

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *summary)
{
    const struct lapse_event *event = watch_event_details(summary);
    struct evidence *evidence = arg;
    if (is_done(evidence) || !is_own_event(evidence, event))
        return;
    output_event(evidence->cli, epoch, event);
    evidence->revoked += event->type == LAPSE_EVENT_REVOKED;
    evidence->cancelled += event->type == LAPSE_EVENT_CANCELLED;
    if (event->type == LAPSE_EVENT_BULK_REVOCATION_COMPLETED &&
        event->bulk_revocation.id == evidence->bulk_revocation_id)
        finish_evidence(evidence, LAPSE_OK, "");
}

static void on_resync(void *arg, const char *reason)
{
    (void)reason;
    finish_evidence(
        arg, LAPSE_UNAVAILABLE,
        "the principal is offboarded, but the events are no longer in the nodes' memory; read them with `lapse audit "
        "query`");
}

static void on_end(void *arg, const struct lapse_error *cause)
{
    finish_evidence(arg, cause->code, cause->message);
}

static const struct lapse_watch_callbacks callbacks = {.on_event = on_event, .on_resync = on_resync, .on_end = on_end};

/* Prints the events from `since`, the revision of the lock. Returns an exit code. */
static int collect_evidence(struct evidence *evidence, uint64_t epoch, uint64_t since)
{
    struct cli *cli = evidence->cli;
    const struct lapse_watch_options options = {.epoch = epoch, .revision = since - 1};
    struct lapse_watch *watch;
    struct lapse_error error;
    pthread_mutex_init(&evidence->lock, NULL);
    clock_condition_init(&evidence->ended);
    if (!lapse_is_ok(lapse_watch_start(cli->client, &options, &callbacks, evidence, &watch, &error)))
        return cli_fail(&error);
    struct timespec until = clock_moment_after(cli->timeout_ms);
    int waited = 0;
    pthread_mutex_lock(&evidence->lock);
    while (!evidence->done && waited == 0)
        waited = pthread_cond_timedwait(&evidence->ended, &evidence->lock, &until);
    pthread_mutex_unlock(&evidence->lock);
    finish_evidence(
        evidence, LAPSE_DEADLINE_EXCEEDED,
        "the principal is offboarded, and its grants are no longer valid, but their revocation is still being "
        "recorded; follow it with `lapse watch`");
    lapse_watch_stop(watch);
    return evidence->end_error.code == LAPSE_OK ? CLI_OK : cli_fail(&evidence->end_error);
}

/* Finds the lock that the offboarding has set at cluster time `time_ms`. */
static lapse_result find_lock(struct cli *cli, struct evidence *evidence, int64_t time_ms, uint64_t *since,
                              struct lapse_error *error)
{
    struct lapse_lock_list list;
    lapse_result result = cli_find_lock(cli, LAPSE_LOCK_SUBJECT, evidence->subject, &list, error);
    if (!lapse_is_ok(result))
        return result;
    if (list.n_locks == 1 && list.locks[0].revision < evidence->bulk_revocation_id) {
        *since = list.locks[0].revision;
    } else if (list.n_locks == 1 && list.locks[0].offboarded && list.locks[0].locked_ms == time_ms) {
        /* A later `lapse lock` has kept this lock, but has replaced its revision. */
        *since = evidence->bulk_revocation_id;
        fputs("Note: the subject was locked again, so only the revocations are listed; see `lapse audit query`\n",
              stderr);
    } else {
        result = lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "the principal was offboarded, but the lock has been lifted or set again since; see `lapse audit query`");
    }
    if (lapse_is_ok(result))
        snprintf(evidence->by, sizeof evidence->by, "%s", list.locks[0].locked_by);
    lapse_lock_list_free(&list);
    return result;
}

static int cmd_offboard(struct cli *cli)
{
    struct evidence evidence = {.cli = cli};
    struct lapse_offboard_args args = {.request_id = cli_text(cli, "request-id"),
                                       .subject = evidence.subject,
                                       .reason = cli_text(cli, "reason"),
                                       .wait = cli_wait(cli)};
    struct lapse_change change;
    struct lapse_error error;
    uint64_t since = 0;
    struct cli_outcome outcome;
    int code = outcome_begin(&outcome, cli, &args.request_id);
    if (code == CLI_OK)
        code = known_name_check(cli, LAPSE_LOCK_SUBJECT, cli->operands[0], evidence.subject);
    if (code != CLI_OK)
        return code;
    const lapse_result result = lapse_offboard(cli->client, &args, cli->timeout_ms, &change, &error);
    if (!lapse_is_ok(result) && !outcome_fetch(&outcome, &error, &change))
        return cli_fail(&error);
    outcome.covers_person = true;
    outcome_await(&outcome, &change.barrier);
    evidence.bulk_revocation_id = change.revision;
    code = lapse_is_ok(find_lock(cli, &evidence, change.time_ms, &since, &error)) ? CLI_OK : cli_fail(&error);
    if (code == CLI_OK)
        code = collect_evidence(&evidence, change.epoch, since);
    if (code == CLI_OK) {
        FILE *out = evidence.cli->out;
        if (cli_output(evidence.cli) == CLI_JSON) {
            outcome_print_json(&outcome, &schema_change, &change, &change.barrier);
        } else if (cli_output(evidence.cli) == CLI_TABLE) {
            fputc('\n', out);
            output_text(out, evidence.subject);
            fprintf(out, " is offboarded: %" PRIu64 " grant%s revoked, %" PRIu64 " request%s cancelled\n",
                    evidence.revoked, evidence.revoked == 1 ? "" : "s", evidence.cancelled,
                    evidence.cancelled == 1 ? "" : "s");
            if (change.barrier.points > 0 || output_has_exposures(&change.barrier))
                output_barrier(out, &change.barrier);
        }
    }
    code = outcome_worst(outcome_finish(&outcome, &change.barrier), code);
    lapse_change_free(&change);
    /* The watch's callbacks use `evidence` until the client is freed. */
    lapse_client_free(cli->client);
    cli->client = NULL;
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag offboard_flags[] = {
    REQUIRED_REASON_FLAG, UNTIL_FLAG, WAIT_FLAG, YES_FLAG, REQUEST_ID_FLAG, END,
};
EXAMPLES(offboard_examples) = {
    {
        .what = "offboard a user who has left the company",
        .text = "lapse offboard user:dev2 --reason \"left the company\"",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_offboard = {
    .name = "offboard",
    .is_stable = true,
    .operands = "PRINCIPAL",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "remove all access of a user in one step, and print the evidence",
    .details = "Locks the user indefinitely, revokes the user's grants and those that the user requested for others, "
               "and cancels pending requests. It also removes the user's eligibility and the roles that are bound to "
               "exactly the user's names. The command prints each committed change. You cannot offboard yourself. "
               "Requires the operator role. The exit codes are those of `lapse revoke`.",
    .flags = offboard_flags,
    .examples = offboard_examples,
    .run = cmd_offboard,
    .remote = true,
};
