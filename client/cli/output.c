#include "client/cli/output.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/duration.h"
#include "base/limits.h"
#include "base/text.h"
#include "client/cli/bundles.h"
#include "client/lib/text/value.h"
#include "proto/grant/grant.h"
#include "proto/grant/reasons.h"

/* --- JSON --------------------------------------------------------------------------------------------------------- */

/* Prints JSON with \uXXXX for characters that a terminal would hide or reorder. */
static void put_json(FILE *out, struct slice json)
{
    struct buf escaped;
    buf_init(&escaped, json.len * sizeof "\\u0000");
    CHECK(lapse_is_ok(text_escape_json(json, &escaped)));
    fwrite(escaped.data, 1, escaped.len, out);
    buf_free(&escaped);
    fputc('\n', out);
}

void output_json_line(FILE *out, json_t *json)
{
    char *text = json_dumps(json, JSON_COMPACT);
    CHECK(text != NULL);
    json_decref(json);
    put_json(out, slice_str(text));
    free(text);
}

void output_json_message(FILE *out, const struct codec_message *message, const void *object)
{
    struct buf text;
    buf_init(&text, LIMIT_JSON_OUT);
    message_json_text(message, object, &text);
    put_json(out, buf_slice(&text));
    buf_free(&text);
}

json_t *output_response_json(const struct codec_message *message, const void *object, const char *request_id)
{
    json_t *json = message_json(message, object);
    CHECK(json_object_set_new(json, "request_id", json_string(request_id)) == 0);
    return json;
}

void output_json_response(FILE *out, const struct codec_message *message, const void *object, const char *request_id)
{
    output_json_line(out, output_response_json(message, object, request_id));
}

void output_document(const struct cli *cli, json_t *document, layout_builder build)
{
    const char *format = cli_text(cli, "format");
    if (strcmp(format, "json") == 0 || cli_output(cli) == CLI_JSON) {
        output_json_line(cli->out, document);
        return;
    }
    struct layout layout = {0};
    build(&layout, document);
    (strcmp(format, "html") == 0 ? layout_print_html : layout_print_text)(cli->out, &layout);
    layout_free(&layout);
    json_decref(document);
}

/* --- Text --------------------------------------------------------------------------------------------------------- */

void output_join(const char *const *words, size_t n, const char *between, char *out, size_t size)
{
    *out = '\0';
    for (size_t i = 0; i < n; i++)
        cstr_append(out, size, "%s%s", i == 0 ? "" : between, words[i]);
}

/* Prints the name of a state, in color if `out` is a terminal. */
static void print_state(FILE *out, enum lapse_grant_state state)
{
    const char *name = lapse_grant_state_name(state);
    if (!isatty(fileno(out)))
        output_text(out, name);
    else
        output_escaped(out, "\033[%dm%s\033[0m",
                       state == LAPSE_STATE_ACTIVE    ? 32
                       : state == LAPSE_STATE_PENDING ? 33
                                                      : 1,
                       name);
}

/* --- A grant ------------------------------------------------------------------------------------------------------ */

void output_line(FILE *out, const char *name, const char *text)
{
    if (*text == '\0')
        return;
    output_escaped(out, "  %-16s%s\n", name, text);
}

struct output_time output_time(int64_t time_ms, int64_t now_ms)
{
    struct output_time formatted;
    value_format_time(time_ms, now_ms, formatted.text, sizeof formatted.text);
    return formatted;
}

void output_line_time(FILE *out, const char *name, int64_t time_ms, int64_t now_ms)
{
    if (time_ms != 0)
        output_line(out, name, output_time(time_ms, now_ms).text);
}

static void print_list_line(FILE *out, const char *name, const char *const *words, size_t n)
{
    char text[1024];
    output_join(words, n, ",", text, sizeof text);
    output_line(out, name, text);
}

static void print_approvals(FILE *out, const struct lapse_grant *grant, int64_t now_ms)
{
    for (size_t i = 0; i < grant->n_approvals; i++) {
        const struct lapse_approval *approval = &grant->approvals[i];
        char text[2048], duration[32] = "";
        if (approval->duration_ms > 0)
            duration_format(approval->duration_ms, duration, sizeof duration);
        snprintf(text, sizeof text, "%s, %s%s%s%s%s", approval->approver, output_time(approval->time_ms, now_ms).text,
                 *duration == '\0' ? "" : ", for ", duration, *approval->comment == '\0' ? "" : ": ",
                 approval->comment);
        output_line(out, "approved by", text);
    }
}

/* Prints the grant's policy. Version 0 is the built-in rule. */
static void print_policy(FILE *out, const struct lapse_grant *grant)
{
    char text[256];
    if (grant->policy_version == 0) {
        output_line(out, "policy", grant->policy);
        return;
    }
    snprintf(text, sizeof text, "%s, version %" PRIu64 ", rule %s%s", grant->policy, grant->policy_version, grant->rule,
             grant->break_glass ? " (break-glass)" : "");
    output_line(out, "policy", text);
    output_line(out, "held",
                grant->needs_manual_approval && *grant->manual_approval_reason == '\0'
                    ? "a limit of its rule is exceeded, so an approver must decide the request"
                    : grant->manual_approval_reason);
    output_line(out, "approved by",
                grant->automatic && grant->state != LAPSE_STATE_PENDING ? "the rule, automatically" : "");
}

/* Returns the number of approvals of this step. Approvals count for earlier steps first. */
static size_t count_step_approvals(const struct lapse_grant *grant, size_t step)
{
    size_t there = grant->n_approvals;
    for (size_t i = 0; i < step; i++)
        there -= there < grant->steps[i].count ? there : grant->steps[i].count;
    return there < grant->steps[step].count ? there : grant->steps[step].count;
}

size_t output_approvals_needed(const struct lapse_grant *grant)
{
    size_t needed = grant->n_steps > 0 || (grant->automatic && !grant->needs_manual_approval) ? 0 : 1;
    for (size_t i = 0; i < grant->n_steps; i++)
        needed += grant->steps[i].count;
    return needed;
}

void output_shortened(const struct lapse_grant *grant, char *out, size_t size)
{
    char approved[32], requested[32];
    duration_format(grant->approved_duration_ms, approved, sizeof approved);
    duration_format(grant->requested_duration_ms, requested, sizeof requested);
    snprintf(out, size, "%s (shortened from %s)", approved, requested);
}

bool output_awaits_login(const struct lapse_grant *grant)
{
    return grant->state == LAPSE_STATE_PENDING && grant->n_approvals >= output_approvals_needed(grant);
}

/* Prints the approvals that are still missing. */
static void print_steps(FILE *out, const struct lapse_grant *grant)
{
    char text[1024];
    if (grant->state != LAPSE_STATE_PENDING)
        return;
    if (output_awaits_login(grant)) {
        snprintf(text, sizeof text, "%s to log in for the first time, which activates the grant", grant->subject);
        output_line(out, "waits for", text);
        return;
    }
    if (grant->n_steps == 0)
        output_line(out, "waits for", "any approver");
    for (size_t i = 0; i < grant->n_steps; i++) {
        size_t missing = grant->steps[i].count - count_step_approvals(grant, i);
        if (missing == 0)
            continue;
        snprintf(text, sizeof text, "step %zu of %zu: %zu more of %s", i + 1, grant->n_steps, missing,
                 *grant->steps[i].approvers == '\0' ? "any approver" : grant->steps[i].approvers);
        output_line(out, "waits for", text);
    }
}

static void print_basis(FILE *out, const struct lapse_basis *basis)
{
    char text[256];
    snprintf(text, sizeof text, "role %s%s%s", basis->role, *basis->role_group == '\0' ? "" : ", by ",
             basis->role_group);
    output_line(out, "basis", text);
    output_line(out, "basis", basis->group);
    snprintf(text, sizeof text, "%s (a group of the subject)", basis->subject_group);
    output_line(out, "basis", *basis->subject_group == '\0' ? "" : text);
    snprintf(text, sizeof text, "eligibility %s", basis->eligibility);
    output_line(out, "basis", *basis->eligibility == '\0' ? "" : text);
    output_line(out, "basis",
                basis->outlives ? "the policy rule keeps the grant active even if this basis is lost" : "");
}

static void print_parameters(FILE *out, const struct lapse_grant *grant)
{
    char text[600];
    print_list_line(out, "networks", grant->binding.networks, grant->binding.n_networks);
    output_line(out, "spiffe id", grant->binding.spiffe_id);
    for (size_t i = 0; i < grant->n_labels; i++) {
        snprintf(text, sizeof text, "%s=%s", grant->labels[i].key, grant->labels[i].value);
        output_line(out, "label", text);
    }
    if (grant->max_uses > 0) {
        snprintf(text, sizeof text, "%" PRIu32 " of %" PRIu32, grant->uses, grant->max_uses);
        output_line(out, "uses", text);
    }
    if (grant->approved_duration_ms > 0) {
        output_shortened(grant, text, sizeof text);
        output_line(out, "duration", text);
    } else if (grant->duration_ms > 0 && grant->deadline_ms == 0) {
        duration_format(grant->duration_ms, text, sizeof text);
        output_line(out, "duration", text);
    }
    output_line(out, "parent", grant->parent);
    output_line(out, "in task", grant->task_id);
    output_line(out, "extends", grant->extends);
    print_policy(out, grant);
    print_basis(out, &grant->basis);
    output_line(out, "token", grant->token_sha256.len > 0 ? "issued" : "");
}

static void print_usage(FILE *out, const struct lapse_grant *grant, int64_t now_ms)
{
    char text[32];
    snprintf(text, sizeof text, "%" PRIu32, grant->times_used);
    output_line(out, "times used", grant->times_used > 0 ? text : "");
    output_line_time(out, "first use", grant->first_use_ms, now_ms);
    output_line_time(out, "last use", grant->last_use_ms, now_ms);
}

static void print_attributes(FILE *out, const struct lapse_grant *grant)
{
#define PRINT_STRING(name, max, number, flag, ...) output_line(out, flag, grant->name);
#define PRINT_NUMBER(name, max, number, flag, ...)                                                                     \
    if (grant->name > 0) {                                                                                             \
        char digits[16];                                                                                               \
        snprintf(digits, sizeof digits, "%" PRIu32, grant->name);                                                      \
        output_line(out, flag, digits);                                                                                \
    }
    GRANT_STRINGS(PRINT_STRING)
    GRANT_NUMBERS(PRINT_NUMBER)
}

void output_grant(FILE *out, const struct lapse_grant *grant, int64_t now_ms)
{
    output_escaped(out, "%s  ", grant->id);
    print_state(out, grant->state);
    fputc('\n', out);
    output_line(out, "subject", grant->subject);
    output_line(out, "resource", grant->resource);
    print_list_line(out, "actions", grant->actions, grant->n_actions);
    output_line(out, "justification", grant->justification);
    print_attributes(out, grant);
    output_line(out, "requester", grant->requester);
    output_line(out, "via", grant->requested_via);
    output_line(out, "responsible", grant->responsible);
    for (size_t i = 0; i < grant->n_claims; i++)
        output_line(out, "login claim", grant->claims[i]);
    print_parameters(out, grant);
    output_line_time(out, "requested", grant->requested_ms, now_ms);
    if (grant->state == LAPSE_STATE_PENDING)
        output_line_time(out, "decide by", grant->pending_until_ms, now_ms);
    print_approvals(out, grant, now_ms);
    print_steps(out, grant);
    output_line_time(out, "begins", grant->activated_ms == 0 ? grant->not_before_ms : 0, now_ms);
    output_line_time(out, "access since", grant->access_started_ms, now_ms);
    output_line_time(out, "active since", grant->activated_ms, now_ms);
    print_usage(out, grant, now_ms);
    output_line_time(out, "deadline", grant->deadline_ms, now_ms);
    output_line_time(out, "ended", grant->ended_ms, now_ms);
    /* The end of a grant is recorded late if the cluster was down at its deadline. */
    if (grant->end_recorded_ms - grant->ended_ms >= 1000)
        output_line_time(out, "end recorded", grant->end_recorded_ms, now_ms);
    output_line(out, "ended by", grant->ended_by);
    output_line(out, "reason", grant->reason);
}

void output_grant_view(FILE *out, const struct lapse_grant_view *view)
{
    output_grant(out, &view->grant, view->time_ms);
    output_line(out, "extended by", view->extended_by);
    /* Only `lapse evidence` can establish that the grant was never used. */
    if (view->grant.activated_ms != 0 && view->grant.times_used == 0 && view->grant.uses == 0)
        output_line(out, "use", "no use on record");
    bundle_print_members(out, view->members, view->n_members);
}

/* Returns whether the call has ended a task. A task's first grant may have ended long ago, and may no longer be
 * stored. */
static bool ends_task(const struct cli *cli, const struct lapse_mutation *done)
{
    return done->barrier.id != 0 && *done->barrier.grant_id == '\0' && cli->n_operands > 0 &&
           (done->grant.task_root || *done->grant.id == '\0');
}

static void print_task_ended(const struct cli *cli, const struct lapse_mutation *done)
{
    output_escaped(cli->out, "task %s has ended, with %" PRIu64 " %s\n",
                   done->grant.task_root ? done->grant.task_id : cli->operands[0], done->barrier.grants,
                   done->barrier.grants == 1 ? "grant or request" : "grants and requests");
}

void output_mutation(struct cli *cli, const struct lapse_mutation *done, const char *request_id)
{
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_mutation, done, request_id);
    else if (cli_output(cli) == CLI_ID)
        output_escaped(cli->out, "%s\n", ends_task(cli, done) ? cli->operands[0] : done->grant.id);
    else if (ends_task(cli, done))
        print_task_ended(cli, done);
    else {
        output_grant(cli->out, &done->grant, done->time_ms);
        bundle_print_members(cli->out, done->members, done->n_members);
    }
}

const char *output_outcome(enum lapse_outcome outcome)
{
    static const char *const names[] = {[LAPSE_OUTCOME_PENDING] = "PENDING",
                                        [LAPSE_OUTCOME_ENFORCED] = "ENFORCED",
                                        [LAPSE_OUTCOME_NOT_ENDED] = "NOT ENDED",
                                        [LAPSE_OUTCOME_FAILED] = "FAILED"};
    return (size_t)outcome < ARRAY_LEN(names) ? names[outcome] : "UNKNOWN";
}

bool output_has_exposures(const struct lapse_barrier *barrier)
{
    return barrier->first_outcome > LAPSE_OUTCOME_ENFORCED;
}

const char *output_reason(const char *verdict, const struct lapse_grant *nearest)
{
    const bool has_grant = *nearest->id != '\0' && !lapse_grant_state_is_terminal(nearest->state);
    return has_grant || strcmp(verdict, "LOCKED") == 0 ? verdict : "NO_GRANT";
}

void output_advice(FILE *out, const char *code, const struct reason_case *about)
{
    char advice[REASON_MESSAGE_SIZE];
    (void)reason_advice(code, about, advice);
    if (*advice != '\0')
        output_escaped(out, "%s\n", advice);
}

void output_receipt_counts(FILE *out, const struct lapse_barrier *barrier)
{
    const uint32_t receipts =
        barrier->enforced + barrier->received + barrier->failed + barrier->lease_expired + barrier->left;
    const struct {
        uint32_t n;
        const char *label;
    } counts[] = {{barrier->enforced, barrier->outcome == LAPSE_OUTCOME_ENFORCED ? "enforced" : "confirmed"},
                  {barrier->received, "only deny"},
                  {barrier->failed, "failed"},
                  {barrier->lease_expired, "lease expired"},
                  {barrier->left, "left"},
                  {barrier->points > receipts ? barrier->points - receipts : 0, "not confirmed yet"}};
    const char *separator = "";
    for (size_t i = 0; i < ARRAY_LEN(counts); i++) {
        if (counts[i].n == 0)
            continue;
        output_escaped(out, "%s%" PRIu32 " %s", separator, counts[i].n, counts[i].label);
        separator = ", ";
    }
    if (*separator == '\0')
        fputs("no enforcement points", out);
}

void output_barrier(FILE *out, const struct lapse_barrier *barrier)
{
    output_escaped(out, "revocation %" PRIu64 "  %s\n", barrier->id,
                   barrier->untracked ? "not tracked: too many revocations are open"
                                      : output_outcome(barrier->outcome));
    if (output_has_exposures(barrier) && barrier->first_outcome != barrier->outcome)
        output_escaped(out, "  first outcome   %s\n", output_outcome(barrier->first_outcome));
    if (barrier->exposures > 0)
        fprintf(out, "  exposures       %" PRIu32 " open\n", barrier->exposures);
    output_line(out, "grant", barrier->grant_id);
    if (barrier->grants > 0)
        fprintf(out, "  grants ended    %" PRIu64 "\n", barrier->grants);
    if (barrier->points > 0) {
        fprintf(out, "  points          %" PRIu32 ": ", barrier->points);
        output_receipt_counts(out, barrier);
        fputc('\n', out);
    } else if (barrier->done && !barrier->untracked) {
        output_line(out, "points", "none is registered for this access");
    }
    if (barrier->points > 0 && barrier->done && barrier->done_ms >= barrier->time_ms)
        fprintf(out, "  done after      %" PRId64 " ms\n", barrier->done_ms - barrier->time_ms);
}

void output_revocation(struct cli *cli, const struct lapse_mutation *done)
{
    const struct lapse_grant *grant = &done->grant;
    if (done->barrier.id != 0)
        output_barrier(cli->out, &done->barrier);
    if (grant->id == NULL)
        return;
    if (ends_task(cli, done)) {
        print_task_ended(cli, done);
        return;
    }
    output_line(cli->out, "state", *grant->id != '\0' ? lapse_grant_state_name(grant->state) : "");
    output_line(cli->out, "subject", grant->subject);
    output_line(cli->out, "resource", grant->resource);
    print_list_line(cli->out, "actions", grant->actions, grant->n_actions);
    output_line(cli->out, "reason", grant->reason);
}

int output_change(struct cli *cli, const char *name, const char *what, struct lapse_change *done)
{
    if (cli_output(cli) == CLI_JSON) {
        output_json_response(cli->out, &schema_change, done, cli_request_id());
    } else if (cli_output(cli) == CLI_ID) {
        output_escaped(cli->out, "%s\n", name);
    } else {
        output_text(cli->out, name);
        output_escaped(cli->out, " %s, at revision %" PRIu64 "%s\n", what, done->revision,
                       done->replayed ? " (result of an earlier call with this request-id)" : "");
        if (done->barrier.points > 0 || output_has_exposures(&done->barrier))
            output_barrier(cli->out, &done->barrier);
    }
    lapse_change_free(done);
    return CLI_OK;
}
