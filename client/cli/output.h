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

/* Prints one line, and takes over `json`. Doesn't flush. */
void output_json_line(FILE *out, json_t *json);
/* Prints a message as one line of JSON, as client/lib/text/message_json.h has it. */
void output_json_message(FILE *out, const struct codec_message *message, const void *object);
/* The same with the call's id as "requestId". */
void output_json_answer(FILE *out, const struct codec_message *message, const void *object, const char *request_id);
/* The same, but 64-bit numbers are numbers and not strings. */
void output_json_message_plain(FILE *out, const struct codec_message *message, const void *object);
/* Prints a document in the form given by --format (DOCUMENT_FLAG) and --output. Takes over `document`. */
void output_document(const struct cli *cli, json_t *document, layout_builder build);

/* Prints one field of a grant or task, with its name; nothing if it is empty or 0. */
void output_line(FILE *out, const char *name, const char *text);
void output_line_time(FILE *out, const char *name, int64_t time_ms, int64_t now_ms);
/* Prints all non-empty fields of a grant, one a line. `now_ms`: cluster time. */
void output_grant(FILE *out, const struct lapse_grant *grant, int64_t now_ms);
/* The same, with the grant that extends it. */
void output_grant_view(FILE *out, const struct lapse_grant_view *view);
/* A grant with all approvals, which begins when its subject logs in for the first time. */
bool output_awaits_login(const struct lapse_grant *grant);
/* Returns the total number of approvals that the grant requires. */
size_t output_approvals_needed(const struct lapse_grant *grant);
/* The code that explains a check's refusal to a person: NO_GRANT also when the nearest grant has ended, or is missing. */
const char *output_reason(const char *verdict, const struct lapse_grant *nearest);
/* Prints, as a line, what to do about a code of proto/grant/reasons.h. */
struct reason_case;
void output_advice(FILE *out, const char *code, const struct reason_case *about);
/* Prints the changed grant, as --output asks. */
void output_mutation(struct cli *cli, const struct lapse_mutation *done, const char *request_id);
/* Prints the result of another change: "NAME WHAT, at revision 32", with `what` as "is locked", and the barrier if
 * there is one. Releases `done`; returns CLI_OK. */
int output_change(struct cli *cli, const char *name, const char *what, struct lapse_change *done);
/* Returns "ENFORCED", "NOT ENDED", "FAILED" or "PENDING". */
const char *output_outcome(enum lapse_outcome outcome);
/* Returns true if the barrier completed without success. Such a barrier is worth printing even if it has no points. */
bool output_has_exposures(const struct lapse_barrier *barrier);
/* Prints a revocation's outcome, and how many enforcement points have confirmed it. */
void output_barrier(FILE *out, const struct lapse_barrier *barrier);
/* `barrier`: of the revocation that has ended the task. */
void output_task_ended(FILE *out, const char *id, const struct lapse_barrier *barrier);
/* Prints an event as one line. */
void output_event(FILE *out, const struct lapse_event *event);
/* Joins words, as "read,connect". Names of groups may contain a comma, but no space. */
void output_join(const char *const *words, size_t n, const char *between, char *out, size_t size);

#endif
