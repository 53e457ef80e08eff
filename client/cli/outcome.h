/* Derives the exit code of every command that ends access from `lapse_barrier.outcome` (docs/concepts/revocations.md).
 *
 *   outcome_begin --> the call --> outcome_fetch --> outcome_await --> the command's output --> outcome_finish */
#ifndef LAPSE_CLIENT_CLI_OUTCOME_H
#define LAPSE_CLIENT_CLI_OUTCOME_H

#include "client/cli/cli.h"
#include "client/rpc.h"

struct cli_outcome {
    struct cli *cli;
    const char *grant_id; /* Identifies the barrier for a caller who may not query it by ID; may be NULL. */
    char request_id[LIMIT_REQUEST_ID + 1];
    int64_t deadline_ms;
    /* The command succeeds only if access has verifiably ended. It is false with --until committed or received. */
    bool is_required;
    /* outcome_print_json and outcome_finish also print the access that remains. */
    bool lists_remaining;
    /* The command ends all access of a person, so its success also covers the work of that person's earlier grants. */
    bool covers_person;
    bool is_verification;           /* The barrier has ended no access, so the output omits the supervised units. */
    bool waits;                     /* --wait was given. */
    struct lapse_error failure;     /* The call's error; LAPSE_OK if it succeeded. */
    struct lapse_barrier_view view; /* The last response of GetBarrier; zeroed if there is none. */
};

/* Initializes `outcome` for a command with UNTIL_FLAG. Sets `*request_id` if it is NULL. Prints any usage error and
 * returns an exit code. */
int outcome_begin(struct cli_outcome *outcome, struct cli *cli, const char **request_id);
/* Prints the progress of a committed revocation on standard error, and polls its barrier if `is_required`. Returns the
 * same code and outcome as a call that has waited itself, and replaces `done->barrier` on success. Returns
 * PERMISSION_DENIED if the caller cannot read the barrier. */
lapse_result outcome_show_progress(struct cli_outcome *outcome, struct lapse_mutation *done,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Fills `done` from the barrier that `error` names, if the call has failed with the outcome FAILED or NOT_ENDED.
 * Returns false for any other error, or if the query fails, as it does for a caller that has just locked itself. */
bool outcome_fetch(struct cli_outcome *outcome, const struct lapse_error *error, struct lapse_change *done);
/* Waits for exposures to be resolved, with --wait or if a restarted point is about to resolve them. Updates
 * `barrier`. */
void outcome_await(struct cli_outcome *outcome, struct lapse_barrier *barrier);
/* Returns whether all points of the awaited barrier are check-only. Such points have no sessions or tool calls to
 * report. */
bool outcome_is_check_only(const struct cli_outcome *outcome);
/* Prints the command's response as JSON. The object also has the member "supervision" if an enforcement point has
 * declared its supervised unit, "observed" if a resource is only observed, and "remaining" with `lists_remaining`. */
void outcome_print_json(struct cli_outcome *outcome, const struct codec_message *message, const void *response,
                        const struct lapse_barrier *barrier);
/* Prints the exposures and the error of a failed command, or the attestations on which its success depends. Releases
 * `outcome`, and returns the exit code. */
int outcome_finish(struct cli_outcome *outcome, const struct lapse_barrier *barrier);
/* Runs outcome_await, output_change and outcome_finish. Releases `done`. */
int outcome_report_change(struct cli_outcome *outcome, const char *name, const char *what, struct lapse_change *done);

/* Waits for the barrier `id` of a call that could not wait for it, and prints it. Returns the exit code. */
int outcome_of_barrier(struct cli *cli, uint64_t id);
/* Works like outcome_of_barrier for the barrier of Enforcement.VerifyRevocations. A success that depends on no
 * attestation or assumption prints nothing. */
int outcome_of_verification(struct cli *cli, uint64_t id);
/* Polls a barrier until it succeeds, until nothing can change it, or until --timeout. Replaces `view`. */
void outcome_poll(struct cli *cli, struct lapse_barrier_view *view);
/* Prints the exposures that match a barrier, or the attestations and assumptions on which its success depends. */
void outcome_print_exposures(struct cli *cli, const struct lapse_barrier_view *view);
/* Prints the error for a call that returned an unsuccessful outcome without a barrier. Returns the exit code. */
int outcome_fail(struct cli *cli, enum lapse_outcome outcome, const char *detail);
/* Returns the exit code for the barrier's outcome: 0 for success, 5 for FAILED, 7 for NOT_ENDED, and otherwise 4. */
int outcome_exit_code(const struct lapse_barrier *barrier);
/* Returns the more severe of two exit codes, so that a rejected step cannot hide another step's open session. */
int outcome_worst(int code, int other);

#endif
