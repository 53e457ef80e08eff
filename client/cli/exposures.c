#include "client/cli/exposures.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "base/limits.h"
#include "base/shell.h"
#include "proto/command/exposure.h"

/* Maximum number of subjects that a row names. */
#define SUBJECTS_DISPLAYED 3

static void add_subjects(struct output_table *table, const struct lapse_exposure *exposure)
{
    const char *subjects[SUBJECTS_DISPLAYED + 1];
    size_t n = 0;
    if (*exposure->session.subject != '\0') {
        output_table_strings(table, exposure->session.subject, NULL);
        return;
    }
    if (exposure->kind == LAPSE_EXPOSURE_OBSERVED) {
        output_table_strings(table, "any", NULL);
        return;
    }
    for (size_t i = 0; i < exposure->n_grants && n <= SUBJECTS_DISPLAYED; i++) {
        size_t known = 0;
        while (known < n && strcmp(subjects[known], exposure->grants[i].subject) != 0)
            known++;
        if (known == n) {
            subjects[n] = n < SUBJECTS_DISPLAYED ? exposure->grants[i].subject : "...";
            n++;
        }
    }
    /* The exposure summaries in a barrier do not list grants. */
    output_table_words(table, subjects, n,
                       exposure->after_revision != 0 ? "any with a grant"
                       : exposure->widened           ? "any"
                                                     : "see `lapse exposures`");
}

/* Returns the operator action that lets the enforcement point verify the termination, or NULL if only an attestation
 * resolves the exposure. */
static const char *find_remedy(const struct lapse_exposure *exposure)
{
    if (exposure->kind == LAPSE_EXPOSURE_RESTORE || exposure->kind == LAPSE_EXPOSURE_MERGED ||
        exposure->session.abandoned)
        return NULL;
    if (exposure->kind == LAPSE_EXPOSURE_UNCONFIRMED)
        return "check the point's log and let it confirm";
    if (exposure->revision != 0 && exposure->confined)
        return "restart the point at the same location; or, for a deleted container, see `--container-gone` in "
               "`lapse exposures resolve --help`";
    if (exposure->revision != 0)
        return "restart the point at the same location";
    if (exposure->kind == LAPSE_EXPOSURE_CANCEL_REQUESTED)
        return "stop the work at the server";
    return "fix the cause, so that the point can verify the termination";
}

static void add_observed_remedy(struct output_table *table, const struct lapse_exposure *exposure)
{
    if (exposure->revision != 0 || *exposure->point == '\0')
        output_table_cell(table,
                          "start the agent again, and enforce; or verify that no proxy depends on it and run `lapse "
                          "exposures resolve %" PRIu64 " --reason TEXT`",
                          exposure->id);
    else if (exposure->cause == LAPSE_EXPOSURE_CAUSE_OBSERVING_POINT)
        output_table_strings(table, "let the proxy enforce, and restart the agent with point.mode = enforce", NULL);
    else
        output_table_strings(table, "let the proxy enforce, and send it a request for each resource", NULL);
}

static void add_remedy(struct output_table *table, const struct lapse_exposure *exposure, int64_t now_ms)
{
    const char *remedy = find_remedy(exposure);
    const char *check = "verify";
    char wait[128] = "", quoted_selector[SHELL_QUOTED_SIZE(LIMIT_POINT_ID) + 32];
    (void)snprintf(quoted_selector, sizeof quoted_selector, "%" PRIu64, exposure->id);
    /* An absent point's exposure also covers other users' grants, which an attestation by ID resolves too. */
    if (exposure->kind == LAPSE_EXPOSURE_ABSENT && exposure->widened) {
        check = "verify that no user has a session or role from this point";
    } else if (exposure->kind == LAPSE_EXPOSURE_ABSENT) {
        check = "verify that a subject has no session or role from this point";
        (void)snprintf(quoted_selector, sizeof quoted_selector, "--point %s --subject PRINCIPAL",
                       SHELL_WORD(exposure->point, "POINT"));
    }
    if (exposure->attest_ms != 0)
        (void)snprintf(wait, sizeof wait, "wait until %s", output_time(exposure->attest_ms, now_ms).text);
    if (exposure->kind == LAPSE_EXPOSURE_OBSERVED)
        add_observed_remedy(table, exposure);
    else if (exposure->kind == LAPSE_EXPOSURE_CHECK_ONLY)
        output_table_strings(
            table, "close the sessions at the resource; this applies until an hour after a grant's end", NULL);
    else
        output_table_cell(table, "%s%s%s%s%s and run `lapse exposures resolve %s --reason TEXT`",
                          remedy == NULL ? "" : remedy, remedy == NULL ? "" : "; or ", wait,
                          *wait == '\0' ? "" : "; or ", check, quoted_selector);
}

static void add_exposure(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_exposure *exposure = item;
    const struct lapse_unverified_session *session = &exposure->session;
    output_table_cell(table, "%" PRIu64, exposure->id);
    output_table_strings(table, lapse_exposure_kind_name(exposure->kind),
                         *exposure->point != '\0'       ? exposure->point
                         : *exposure->principal != '\0' ? exposure->principal
                                                        : "any",
                         *session->resource != '\0' ? session->resource : exposure->scope, NULL);
    add_subjects(table, exposure);
    output_table_strings(table, output_time(exposure->since_ms, now_ms).text, NULL);
    const char *label = exposure->kind == LAPSE_EXPOSURE_OBSERVED ? "; seen: " : "; presenters: ";
    output_table_cell(table, "%s%s%s%s%s", session->description, *session->description == '\0' ? "" : ": ",
                      exposure->reason, *exposure->presenters == '\0' ? "" : label, exposure->presenters);
    add_remedy(table, exposure, now_ms);
}

static const char *const titles[] = {"EXPOSURE", "KIND",  "POINT", "RESOURCE",
                                     "SUBJECT",  "SINCE", "CAUSE", "TO RESOLVE"};
const struct cli_table exposures_table = {ARRAY_LEN(titles), titles, add_exposure, "No open exposures."};

void exposures_print(FILE *out, const struct lapse_exposure *exposures, size_t n, int64_t now_ms)
{
    struct output_table *table = output_table_new(ARRAY_LEN(titles), titles);
    for (size_t i = 0; i < n; i++)
        add_exposure(table, &exposures[i], now_ms);
    output_table_print(table, out, exposures_table.none);
    output_table_free(table);
}

static lapse_result reject_open_session(void *grant_id, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct lapse_session *session = item;
    (void)now_ms;
    if (strcasecmp(session->grant_id, *(const char **)grant_id) != 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED,
                      "PENDING: %s has not terminated a session of grant %s yet: see `lapse sessions`", session->point,
                      session->grant_id);
}

struct grant_exposures {
    struct output_table *table;
    int code; /* The exit code for the exposures so far. */
};

static lapse_result add_grant_exposure(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct grant_exposures *found = arg;
    const struct lapse_exposure *exposure = item;
    const bool has_failed = exposure_outcome((enum exposure_kind)exposure->kind) == OUTCOME_FAILED;
    (void)error;
    add_exposure(found->table, exposure, now_ms);
    found->code = has_failed || found->code == CLI_FAILED ? CLI_FAILED : CLI_NOT_ENDED;
    return lapse_ok();
}

int exposures_report_grant(struct cli *cli, const char *grant_id)
{
    static const enum lapse_grant_state ended[] = {LAPSE_STATE_EXPIRED, LAPSE_STATE_REVOKED, LAPSE_STATE_COMPLETED,
                                                   LAPSE_STATE_EXHAUSTED};
    const struct lapse_list_sessions_args sessions = {.filter = {.states = ended, .n_states = ARRAY_LEN(ended)},
                                                      .page_size = LIMIT_PAGE,
                                                      .page_token = cli->page_token};
    const struct lapse_list_exposures_args args = {
        .selector.grant_id = grant_id, .include_check_only = true, .page_token = cli->page_token};
    struct lapse_error session_error, error;
    /* Read the sessions first, because an exposure replaces the sessions of a lost point. */
    const bool has_no_session =
        lapse_is_ok(cli_list_each(cli, &cli_sessions, &sessions, reject_open_session, &grant_id, &session_error));
    struct grant_exposures found = {.table = output_table_new(ARRAY_LEN(titles), titles), .code = CLI_OK};
    if (!lapse_is_ok(cli_list_each(cli, &cli_exposures, &args, add_grant_exposure, &found, &error))) {
        found.code = cli_fail(&error);
    } else if (found.code != CLI_OK) {
        output_escaped(stderr, "lapse: existing sessions of grant %s may be open:\n", grant_id);
        output_table_print(found.table, stderr, exposures_table.none);
    } else if (!has_no_session) {
        found.code = cli_fail(&session_error);
    }
    output_table_free(found.table);
    return found.code;
}
