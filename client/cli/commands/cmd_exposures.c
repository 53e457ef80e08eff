/* lapse exposures: lists access that may still be usable although no grant allows it, and attests that it has ended. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/cli/command.h"
#include "client/cli/exposures.h"
#include "client/cli/known_name.h"
#include "client/rpc.h"
#include "proto/command/exposure.h"

/* Parses the selector flags. Prints any error and returns an exit code. */
static int parse_selector(const struct cli *cli, struct lapse_exposure_selector *selector)
{
    static const char *const flags[] = {"grant", "subject", "resource", "point"};
    /* The API reads an empty value as "all exposures". An unset shell variable must not attest everything. */
    for (size_t i = 0; i < ARRAY_LEN(flags); i++)
        if (cli_given(cli, flags[i]) && *cli_text(cli, flags[i]) == '\0')
            return cli_usage_error(cli, "--%s is empty: specify a value, or omit the flag", flags[i]);
    if (cli_given(cli, "grant") + cli_given(cli, "subject") + cli_given(cli, "resource") > 1)
        return cli_usage_error(cli, "specify at most one of --grant, --subject and --resource");
    *selector = (struct lapse_exposure_selector){.grant_id = cli_text(cli, "grant"),
                                                 .subject = cli_text(cli, "subject"),
                                                 .resource = cli_text(cli, "resource"),
                                                 .point = cli_text(cli, "point")};
    return CLI_OK;
}

struct exposure_ids {
    uint64_t *ids;
    size_t n;
};

static void append_id(struct exposure_ids *list, uint64_t id)
{
    list->ids = mem_realloc(list->ids, (list->n + 1) * sizeof *list->ids);
    list->ids[list->n++] = id;
}

static bool has_id(const struct exposure_ids *list, uint64_t id)
{
    for (size_t i = 0; i < list->n; i++)
        if (list->ids[i] == id)
            return true;
    return false;
}

static lapse_result collect_id(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    (void)now_ms, (void)error;
    append_id(arg, ((const struct lapse_exposure *)item)->id);
    return lapse_ok();
}

/* Appends the exposures that match now. Returns an exit code, and has printed the error. */
static int list_ids(struct cli *cli, const struct lapse_exposure_selector *selector, struct exposure_ids *list)
{
    const struct lapse_list_exposures_args args = {.selector = *selector, .page_token = cli->page_token};
    struct lapse_error error;
    return lapse_is_ok(cli_list_each(cli, &cli_exposures, &args, collect_id, list, &error)) ? CLI_OK : cli_fail(&error);
}

/* Fails unless the ID names a grant or a task. A task can outlast its first grant. Returns an exit code. */
static int require_grant(struct cli *cli, const char *id)
{
    struct lapse_grant_view view;
    struct lapse_task_list tasks;
    struct lapse_error error;
    if (lapse_is_ok(lapse_get(cli->client, &(struct lapse_get_args){.grant_id = id}, cli->timeout_ms, &view, &error))) {
        lapse_grant_view_free(&view);
        return CLI_OK;
    }
    if (error.code != LAPSE_NOT_FOUND ||
        !lapse_is_ok(lapse_list_tasks(cli->client, &(struct lapse_list_objects_args){.prefix = id}, cli->timeout_ms,
                                      &tasks, NULL)))
        return cli_fail(&error);
    const bool is_task = tasks.n_tasks > 0;
    lapse_task_list_free(&tasks);
    return is_task ? CLI_OK : cli_fail(&error);
}

/* Fails if the selector matches nothing and names an unknown grant or enforcement point, because an empty list would
 * wrongly suggest that no access remains. Prints any error and returns an exit code. */
static int require_known_names(struct cli *cli, const struct lapse_exposure_selector *selector)
{
    struct exposure_ids list = {0};
    if (selector->grant_id == NULL && selector->point == NULL)
        return CLI_OK;
    int code = list_ids(cli, selector, &list);
    free(list.ids);
    if (code == CLI_OK && list.n == 0 && selector->grant_id != NULL)
        code = require_grant(cli, selector->grant_id);
    if (code == CLI_OK && list.n == 0 && selector->point != NULL)
        code = known_name_require(cli, LAPSE_LOCK_POINT, selector->point);
    return code;
}

static int cmd_exposures(struct cli *cli)
{
    struct lapse_list_exposures_args args = {.page_token = cli->page_token, .include_check_only = true};
    int code = parse_selector(cli, &args.selector);
    if (code != CLI_OK || (code = require_known_names(cli, &args.selector)) != CLI_OK)
        return code;
    struct cli_table table = exposures_table;
    const struct lapse_filter names = {.subject = args.selector.subject, .resource = args.selector.resource};
    table.filter = &names;
    return cli_list_print(cli, &cli_exposures, &args, &table);
}

/* --- Attestations ------------------------------------------------------------------------------------------------- */

static int parse_ids(const struct cli *cli, struct exposure_ids *list)
{
    for (int i = 0; i < cli->n_operands; i++) {
        const char *text = cli->operands[i];
        const size_t len = strlen(text);
        const uint64_t id = len < 20 && strspn(text, "0123456789") == len ? strtoull(text, NULL, 10) : 0;
        if (id == 0)
            return cli_usage_error(cli, "\"%s\" is not an exposure ID: use a number from `lapse exposures`", text);
        append_id(list, id);
    }
    return CLI_OK;
}

static void print_attestation(const struct cli *cli, uint64_t id, uint64_t revision, bool is_part)
{
    if (cli_output(cli) == CLI_JSON)
        output_json_line(cli->out, json_pack("{s:o, s:o, s:s}", "id", revision_json(id), "revision",
                                             revision_json(revision), "request_id", cli_request_id()));
    else if (cli_output(cli) == CLI_ID)
        fprintf(cli->out, "%" PRIu64 "\n", id);
    else
        fprintf(cli->out, "exposure %" PRIu64 " is attested%s, at revision %" PRIu64 "\n", id,
                is_part ? " for the selected access" : "", revision);
    fflush(cli->out);
}

struct active_search {
    struct cli *cli;
    const struct exposure_ids *list;
    size_t n_active;
};

/* Prints the active grants of an exposure that is about to be attested. */
static lapse_result print_active_grants(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct active_search *search = arg;
    const struct lapse_exposure *exposure = item;
    (void)now_ms;
    /* The attestation of one session does not cover other uses of its grant. */
    if (!has_id(search->list, exposure->id) || exposure->session.id.len > 0)
        return lapse_ok();
    for (size_t i = 0; i < exposure->n_grants; i++) {
        const struct lapse_get_args args = {.grant_id = exposure->grants[i].grant_id};
        struct lapse_grant_view view;
        const lapse_result result = lapse_get(search->cli->client, &args, search->cli->timeout_ms, &view, error);
        if (!lapse_is_ok(result) && error->code == LAPSE_NOT_FOUND)
            continue;
        if (!lapse_is_ok(result))
            return result;
        if (view.grant.state == LAPSE_STATE_ACTIVE) {
            output_escaped(stderr, "lapse: exposure %" PRIu64 " lists the active grant %s of %s\n", exposure->id,
                           args.grant_id, view.grant.subject);
            search->n_active++;
        }
        lapse_grant_view_free(&view);
    }
    return lapse_ok();
}

/* Fails if one of the exposures lists an active grant. Returns an exit code, and has printed the error. */
static int refuse_active_grants(struct cli *cli, const struct exposure_ids *list, const char *point)
{
    const struct lapse_list_exposures_args args = {.selector.point = point, .page_token = cli->page_token};
    struct active_search search = {cli, list, 0};
    struct lapse_error error;
    if (!lapse_is_ok(cli_list_each(cli, &cli_exposures, &args, print_active_grants, &search, &error)))
        return cli_fail(&error);
    if (search.n_active == 0)
        return CLI_OK;
    fputs("lapse: nothing was attested, because a later revocation of an active grant would succeed although its "
          "session or role may remain. Select the access that you have verified with --grant or --subject instead. If "
          "the access of the active grants has ended too, as on a destroyed machine, add --include-active\n",
          stderr);
    return CLI_CONFLICT;
}

struct instance_search {
    const struct exposure_ids *list;
    struct random_id instance; /* The instance of the first selected exposure. */
};

static lapse_result check_confined_instance(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct instance_search *search = arg;
    const struct lapse_exposure *exposure = item;
    (void)now_ms;
    if (!has_id(search->list, exposure->id))
        return lapse_ok();
    if (!exposure->confined || exposure->instance.len != sizeof search->instance.bytes)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, EXPOSURE_NOT_CONFINED, exposure->id);
    if (random_id_is_zero(&search->instance))
        memcpy(search->instance.bytes, exposure->instance.data, exposure->instance.len);
    if (memcmp(search->instance.bytes, exposure->instance.data, exposure->instance.len) != 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "nothing was attested, because the exposures belong to several instances. Pass the IDs of "
                          "one instance's exposures, which `lapse exposures --output json` shows");
    return lapse_ok();
}

/* Fails unless all of the exposures are confined to the container of one instance. The cluster checks each exposure
 * too, but only after the earlier ones are attested. Returns an exit code, and has printed the error. */
static int require_confined_instance(struct cli *cli, const struct exposure_ids *list, const char *point)
{
    const struct lapse_list_exposures_args args = {.selector.point = point, .page_token = cli->page_token};
    struct instance_search search = {.list = list};
    struct lapse_error error;
    const lapse_result result = cli_list_each(cli, &cli_exposures, &args, check_confined_instance, &search, &error);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

static lapse_result check_not_registered(void *cli, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct lapse_point *point = item;
    (void)now_ms;
    if (point->absent_since_ms != 0 || strcmp(point->id, cli_text(cli, "point")) != 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "nothing was attested, because an instance of %s is registered. Retry when it has been "
                      "disconnected for 60 s. If a new container uses the same ID, pass the IDs of the old "
                      "instance's exposures",
                      point->id);
}

/* Fails while the point of --point is registered, because its exposure opens only when it is deregistered. Returns
 * an exit code, and has printed the error. */
static int require_not_registered(struct cli *cli)
{
    const struct lapse_list_points_args args = {.page_token = cli->page_token};
    struct lapse_error error;
    const lapse_result result = cli_list_each(cli, &cli_points, &args, check_not_registered, cli, &error);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

/* Attests each exposure. Continues after an error that concerns only one of them. Returns the first error's exit
 * code. */
static int attest_each(struct cli *cli, const struct exposure_ids *list, const struct lapse_exposure_selector *selector)
{
    const bool is_part = selector->grant_id != NULL || selector->subject != NULL || selector->resource != NULL;
    const bool is_gone = cli_given(cli, "container-gone");
    int code = CLI_OK;
    if (is_gone)
        code = require_confined_instance(cli, list, selector->point);
    else if (!is_part && !cli_given(cli, "include-active"))
        code = refuse_active_grants(cli, list, selector->point);
    if (code != CLI_OK)
        return code;
    for (size_t i = 0; i < list->n; i++) {
        const struct lapse_resolve_exposure_args args = {
            .id = list->ids[i], .reason = cli_text(cli, "reason"), .selector = *selector, .container_gone = is_gone};
        struct lapse_roles_change done;
        struct lapse_error error;
        if (lapse_is_ok(lapse_resolve_exposure(cli->client, &args, cli->timeout_ms, &done, &error))) {
            print_attestation(cli, args.id, done.revision, is_part);
            continue;
        }
        /* The exposure was resolved or replaced after it was listed. The caller lists the exposures again. */
        if (error.code == LAPSE_NOT_FOUND && cli->n_operands == 0)
            continue;
        const int failure = cli_fail(&error);
        if (error.code != LAPSE_NOT_FOUND && error.code != LAPSE_FAILED_PRECONDITION)
            return failure;
        code = code == CLI_OK ? failure : code;
    }
    return code;
}

static int attest_matching(struct cli *cli, const struct lapse_exposure_selector *selector, struct exposure_ids *list)
{
    int code = cli_given(cli, "container-gone") ? require_not_registered(cli) : CLI_OK;
    if (code != CLI_OK || (code = list_ids(cli, selector, list)) != CLI_OK)
        return code;
    if (list->n == 0) {
        fputs("lapse: no open exposure matches the selector, so nothing was attested. A CHECK_ONLY record cannot be "
              "attested, and expires by itself\n",
              stderr);
        known_name_warn_filter(cli,
                               &(struct lapse_filter){.subject = selector->subject, .resource = selector->resource});
        return CLI_NO_MATCH;
    }
    code = attest_each(cli, list, selector);
    if (code != CLI_OK && code != CLI_CONFLICT)
        return code;
    /* The operator has not seen an exposure that was opened meanwhile, so it is reported and not attested. */
    const bool was_rejected = code == CLI_CONFLICT;
    list->n = 0;
    if ((code = list_ids(cli, selector, list)) != CLI_OK || list->n == 0)
        return code;
    fprintf(stderr, "lapse: %zu matching exposure%s still open; `lapse exposures` lists %s\n", list->n,
            list->n == 1 ? " is" : "s are", list->n == 1 ? "it" : "them");
    return was_rejected ? CLI_CONFLICT : CLI_NOT_ENDED;
}

static int cmd_exposures_resolve(struct cli *cli)
{
    struct lapse_exposure_selector selector = {0};
    struct exposure_ids list = {0};
    int code = parse_selector(cli, &selector);
    if (code != CLI_OK)
        return code;
    const bool is_part = selector.grant_id != NULL || selector.subject != NULL || selector.resource != NULL;
    const bool has_selector = is_part || selector.point != NULL;
    if (is_part && cli_given(cli, "container-gone"))
        return cli_usage_error(cli, "--container-gone applies to a whole instance: use --point or exposure IDs");
    if (has_selector == (cli->n_operands > 0))
        return cli_usage_error(cli,
                               "specify either exposure IDs or a selector (--grant, --subject, --resource, --point)");
    if (has_selector)
        code = attest_matching(cli, &selector, &list);
    else if ((code = parse_ids(cli, &list)) == CLI_OK)
        code = attest_each(cli, &list, &selector);
    free(list.ids);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
#define SELECTOR_FLAGS \
    {.name = "grant", .value = GRANT_ID, .kind = CLI_TEXT, \
     .help = "only this grant with its extensions and descendants, or this task"}, \
    {.name = "subject", .value = "PRINCIPAL", .kind = CLI_TEXT, \
     .help = "only exposures of the access that offboarding this user or workload would revoke"}, \
    {.name = "resource", .value = "RESOURCE", .kind = CLI_TEXT, \
     .help = "only this resource; a path that ends in /* selects everything below it"}, \
    {.name = "point", .value = "POINT-ID", .kind = CLI_TEXT, \
     .help = "only this enforcement point; may be combined with one other selector"}
/* clang-format on */

static const struct cli_flag exposures_flags[] = {SELECTOR_FLAGS, END};
EXAMPLES(exposures_examples) = {
    {.what = "list all access that may still be open", .text = "lapse exposures", .as = OPERATOR},
    {
        .what = "list the exposures of one user",
        .text = "lapse exposures --subject user:dev1 --output json",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_exposures = {
    .name = "exposures",
    .is_stable = true,
    .operands = "",
    .summary = "list access that may still be open although no grant allows it",
    .details = "An exposure is a record that a session or a tool call may have outlived its grant. A "
               "command that revokes access exits with 5 or 7 while an exposure matches it. The list shows when each "
               "exposure began, its cause, and the action that resolves it. Requires the operator or auditor role, "
               "except with --grant for a grant that you may see. The exit code is 3 if --grant names an unknown "
               "grant, and 6 if --point names an unknown enforcement point.\n\n"
               "The kind SESSION means that the enforcement point could not verify a termination, and "
               "CANCEL_REQUESTED that it could only request one. TRUNCATED means that the point has too many such "
               "sessions to report. UNCONFIRMED means that it did not confirm a revocation within its lease. ABSENT "
               "means that the point has stopped or lost its lease, and its work may continue. RESTORE and MERGED "
               "result from a restore and from the limit on the number of exposures; only an attestation resolves "
               "these two. CHECK_ONLY names a running or stopped point that cannot terminate sessions. It causes "
               "exit code 7 for a grant until one hour after the grant's end, and cannot be attested. OBSERVED "
               "means that an agent or its proxy only observes, so that even new access is allowed. It lasts until "
               "both enforce, "
               "and can be attested only after the agent has stopped.",
    .flags = exposures_flags,
    .examples = exposures_examples,
    .run = cmd_exposures,
    .remote = true,
};

static const struct cli_flag resolve_flags[] = {
    {
        .name = "reason",
        .value = "TEXT",
        .kind = CLI_TEXT,
        .required = true,
        .help = "how you verified that the access has ended; the audit log records it",
    },
    {
        .name = "include-active",
        .kind = CLI_SWITCH,
        .help = "with an ID or --point alone, also attest the grants that are still active",
    },
    {
        .name = "container-gone",
        .kind = CLI_SWITCH,
        .help = "attest only that the container, pod or host of one instance is gone",
    },
    SELECTOR_FLAGS,
    END,
};
EXAMPLES(resolve_examples) = {
    {
        .what = "attest all exposures of a decommissioned host (exit code 6 if it has none)",
        .text = "lapse exposures resolve --point bastion-3 --include-active --reason \"host destroyed, CHG-12\"",
        .as = OPERATOR,
        .exit = CLI_NO_MATCH,
    },
    NO_EXAMPLES,
};
const struct cli_command command_exposures_resolve = {
    .name = "exposures resolve",
    .operands = "[ID...]",
    .operands_max = CLI_OPERANDS_MAX,
    .summary = "confirm manually (attest) that the access in an exposure has ended",
    .details = "Verify at the resource that the access has ended before you run this command, which terminates "
               "nothing itself. The audit log, the evidence and the report show the result as an attestation, with "
               "your name and the reason. Requires the operator role.\n\n"
               "Specify either IDs from `lapse exposures` or a selector. An ID or --point alone attests the whole "
               "exposure. The command rejects that while the exposure lists active grants, because a later revocation "
               "of those grants would succeed without a check. Add --include-active if their access has ended too, as "
               "on a destroyed machine. The exposure of a single session does not need the flag. With --grant, "
               "--subject or --resource, only the selected part of each exposure is attested, and the rest stays open "
               "under a new ID. An exposure whose grants are unknown cannot be divided: verify its whole scope, and "
               "attest it by its ID.\n\n"
               "An orchestrator uses --container-gone with --point or IDs after it has destroyed a container. The flag "
               "includes active grants. It applies only to one instance of `lapse agent`, or of `lapse mcp` with a "
               "server command, that is no longer registered. The cluster rejects it for database backends, roles and "
               "remote calls, which outlive a container.\n\n"
               "The exit code is 3 if an ID is not open, 6 if the selector matches nothing, 7 if a new exposure "
               "matches it, and 10 if an attestation is rejected, which leaves its exposure open.",
    .flags = resolve_flags,
    .examples = resolve_examples,
    .run = cmd_exposures_resolve,
    .remote = true,
};
