/* Prints results: aligned tables for people, JSON for programs. External text is escaped. */
#ifndef LAPSE_CLIENT_CLI_OUTPUT_H
#define LAPSE_CLIENT_CLI_OUTPUT_H

#include <jansson.h>
#include <stdio.h>

#include "client/audit/reports/layout.h"
#include "client/cli/cli.h"
#include "client/lib/text/message_json.h"
#include "client/lib/text/output_table.h"
#include "client/rpc.h"

/* Prints `json` as one line, and releases it. Does not flush. */
void output_json_line(FILE *out, json_t *json);
/* Prints a message as one line of JSON, in the format of client/lib/text/message_json.h. */
void output_json_message(FILE *out, const struct codec_message *message, const void *object);
/* Like output_json_message, and adds the call's ID as "request_id". */
void output_json_response(FILE *out, const struct codec_message *message, const void *object, const char *request_id);
/* Returns the object that output_json_response prints. The caller releases it. */
json_t *output_response_json(const struct codec_message *message, const void *object, const char *request_id);
/* Prints a document in the format given by --format (DOCUMENT_FLAG) and --output. Releases `document`. */
void output_document(const struct cli *cli, json_t *document, layout_builder build);

struct output_time {
    char text[96];
};
/* Returns the result of value_format_time, for use as an argument: `output_time(time_ms, now_ms).text`. */
struct output_time output_time(int64_t time_ms, int64_t now_ms);

/* Prints one field of a grant or task, with its name. Prints nothing if the value is empty or 0. */
void output_line(FILE *out, const char *name, const char *text);
void output_line_time(FILE *out, const char *name, int64_t time_ms, int64_t now_ms);
/* Prints all non-empty fields of a grant, one per line. `now_ms` is the cluster time. */
void output_grant(FILE *out, const struct lapse_grant *grant, int64_t now_ms);
/* Like output_grant, and adds the grant that extends it. */
void output_grant_view(FILE *out, const struct lapse_grant_view *view);
/* Returns whether the grant has all approvals and waits for the first login of its subject. */
bool output_awaits_login(const struct lapse_grant *grant);
/* Formats both durations of a grant that an approver has shortened, as in "30m (shortened from 2h)". */
void output_shortened(const struct lapse_grant *grant, char *out, size_t size);
/* Returns the total number of approvals that the grant requires. */
size_t output_approvals_needed(const struct lapse_grant *grant);
/* Returns the reason code that explains a denied check to the user. Unless the verdict is LOCKED, it is NO_GRANT if the
 * nearest grant has ended or is missing. */
const char *output_reason(const char *verdict, const struct lapse_grant *nearest);
/* Prints one line of advice for a code from proto/grant/reasons.h. */
struct reason_case;
void output_advice(FILE *out, const char *code, const struct reason_case *about);
/* Prints the changed grant in the --output format. */
void output_mutation(struct cli *cli, const struct lapse_mutation *done, const char *request_id);
/* Prints the result of any other change as "NAME WHAT, at revision 32", followed by its barrier if it has one. An
 * example of `what` is "is locked". Releases `done` and returns CLI_OK. */
int output_change(struct cli *cli, const char *name, const char *what, struct lapse_change *done);
/* Returns "ENFORCED", "NOT ENDED", "FAILED" or "PENDING". */
const char *output_outcome(enum lapse_outcome outcome);
/* Returns true if the barrier completed without success. Such a barrier is worth printing even if it has no points. */
bool output_has_exposures(const struct lapse_barrier *barrier);
/* Prints the barrier's nonzero counts of receipts without a newline, as in "2 enforced, 1 lease expired". */
void output_receipt_counts(FILE *out, const struct lapse_barrier *barrier);
/* Prints a revocation's outcome, and how many enforcement points have confirmed it. */
void output_barrier(FILE *out, const struct lapse_barrier *barrier);
/* Prints a revocation's barrier as text, followed by the revoked access or task unless `done->grant` is zeroed. */
void output_revocation(struct cli *cli, const struct lapse_mutation *done);
/* Prints an event as one line, in the --output format. */
void output_event(const struct cli *cli, uint64_t epoch, const struct lapse_event *event);
/* Joins words with `between`, as in "read,connect". Group names may contain a comma, but no space. */
void output_join(const char *const *words, size_t n, const char *between, char *out, size_t size);

#endif
