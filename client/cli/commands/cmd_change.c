/* Commands that change a grant. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "client/cli/bundles.h"
#include "client/cli/cli.h"
#include "client/cli/command.h"
#include "client/cli/offers.h"
#include "client/cli/output.h"
#include "client/lib/text/value.h"
#include "net/tls/certificate.h"
#include "proto/grant/grant.h"

#define WAIT_POLL_MS 250

static int report_mutation(struct cli *cli, lapse_result result, struct lapse_mutation *done,
                           const struct lapse_error *error)
{
    if (!lapse_is_ok(result))
        return cli_fail(error);
    output_mutation(cli, done, cli_request_id());
    lapse_mutation_free(done);
    return CLI_OK;
}

/* --- request ------------------------------------------------------------------------------------------------------ */

struct request_lists {
    struct bundle_items members;
    char **networks, **label_strings;
    size_t n_networks, n_label_strings;
    struct lapse_label *labels;
    uint8_t thumbprint[32];
};

/* Splits each "KEY=VALUE" in place. Returns false if a label has another form. */
static bool labels_split(struct request_lists *lists)
{
    lists->labels = mem_calloc(lists->n_label_strings + 1, sizeof *lists->labels);
    for (size_t i = 0; i < lists->n_label_strings; i++) {
        char *equals = strchr(lists->label_strings[i], '=');
        if (equals == NULL || equals == lists->label_strings[i])
            return false;
        *equals = '\0';
        lists->labels[i] = (struct lapse_label){lists->label_strings[i], equals + 1};
    }
    return true;
}

static void read_attribute_flags(const struct cli *cli, struct lapse_request_args *args)
{
#define READ_STRING(name, max, number, flag, ...) args->name = cli_text(cli, flag);
#define READ_NUMBER(name, max, number, flag, ...) args->name = (uint32_t)cli_number(cli, flag);
    GRANT_STRINGS(READ_STRING)
    GRANT_NUMBERS(READ_NUMBER)
}

static void request_fill(struct cli *cli, const struct request_lists *lists, struct lapse_request_args *args)
{
    *args = (struct lapse_request_args){.request_id = cli_text(cli, "request-id"),
                                        .subject = cli_text(cli, "subject"),
                                        .resource = lists->members.items[0].resource,
                                        .actions = lists->members.items[0].actions,
                                        .n_actions = lists->members.items[0].n_actions,
                                        .more = &lists->members.items[1],
                                        .n_more = lists->members.n - 1,
                                        .justification = cli_text(cli, "reason"),
                                        .duration_ms = cli_number(cli, "duration"),
                                        .deadline_ms = cli_number(cli, "deadline"),
                                        .not_before_ms = cli_number(cli, "not-before"),
                                        .pending_until_ms = cli_number(cli, "decide-by"),
                                        .max_uses = (uint32_t)cli_number(cli, "max-uses"),
                                        .labels = lists->labels,
                                        .n_labels = lists->n_label_strings,
                                        .parent = cli_text(cli, "parent"),
                                        .task_id = cli_text(cli, "task-id"),
                                        .policy = cli_text(cli, "policy"),
                                        .responsible = cli_text(cli, "responsible"),
                                        .break_glass = cli_given(cli, "break-glass")};
    read_attribute_flags(cli, args);
    args->binding.spiffe_id = cli_text(cli, "bind-spiffe-id");
    args->binding.networks = (const char *const *)lists->networks;
    args->binding.n_networks = lists->n_networks;
    if (cli_given(cli, "bind-certificate-sha256"))
        args->binding.certificate_sha256 = (struct lapse_bytes){lists->thumbprint, sizeof lists->thumbprint};
}

static int request_check(struct cli *cli, struct request_lists *lists)
{
    const char *thumbprint = cli_text(cli, "bind-certificate-sha256");
    if (cli_given(cli, "duration") == cli_given(cli, "deadline"))
        return cli_usage_error(cli, "specify either --duration DURATION or --deadline TIME");
    lists->n_networks = cli_list(cli, "bind-network", &lists->networks);
    lists->n_label_strings = cli_list(cli, "label", &lists->label_strings);
    if (!labels_split(lists))
        return cli_usage_error(cli, "a label must have the form KEY=VALUE");
    if (thumbprint != NULL && !certificate_parse_thumbprint(slice_str(thumbprint), lists->thumbprint))
        return cli_usage_error(cli, "--bind-certificate-sha256 must be 64 hex digits");
    return bundle_items_parse(cli, &lists->members);
}

/* Returns whether the grant is active, has ended, or is approved with a later start. */
static bool is_settled(const struct lapse_grant *grant, int64_t now_ms)
{
    return grant->state == LAPSE_STATE_ACTIVE || lapse_grant_state_is_terminal(grant->state) ||
           (grant->state == LAPSE_STATE_APPROVED && grant->not_before_ms > now_ms);
}

/* Returns the grants that a request has created, and sets `*n` to their number. */
static const struct lapse_grant *requested_grants(const struct lapse_mutation *done, size_t *n)
{
    *n = done->n_members > 0 ? done->n_members : 1;
    return done->n_members > 0 ? done->members : &done->grant;
}

static bool are_all_settled(const struct lapse_mutation *done)
{
    size_t n;
    const struct lapse_grant *grants = requested_grants(done, &n);
    for (size_t i = 0; i < n; i++)
        if (!is_settled(&grants[i], done->time_ms))
            return false;
    return true;
}

/* Replaces the grants of `done` with those of `view`, and frees the rest of `view`. */
static void update_mutation(struct lapse_mutation *done, struct lapse_grant_view *view)
{
    struct lapse_grant_view outdated = *view;
    outdated.grant = done->grant;
    outdated.members = done->members;
    outdated.n_members = done->n_members;
    done->grant = view->grant;
    done->members = view->members;
    done->n_members = view->n_members;
    done->time_ms = view->time_ms;
    done->epoch = view->epoch;
    done->revision = view->grant.revision;
    for (size_t i = 0; i < done->n_members; i++)
        done->revision = done->members[i].revision > done->revision ? done->members[i].revision : done->revision;
    lapse_grant_view_free(&outdated);
}

/* Waits for the decisions on all grants of the request, and updates `done`. Returns an exit code. */
static int wait_until_settled(struct cli *cli, struct lapse_mutation *done)
{
    struct lapse_grant_view view;
    struct lapse_error error;
    if (cli_output(cli) == CLI_TABLE)
        output_escaped(stderr, "Waiting for a decision on request %s.\n", done->grant.id);
    while (!are_all_settled(done)) {
        nanosleep(&(struct timespec){0, WAIT_POLL_MS * 1000000L}, NULL);
        struct lapse_get_args args = {done->grant.id};
        if (!lapse_is_ok(lapse_get(cli->client, &args, cli->timeout_ms, &view, &error)))
            return cli_fail(&error);
        update_mutation(done, &view);
    }
    size_t n;
    int code = CLI_OK;
    const struct lapse_grant *grants = requested_grants(done, &n);
    for (size_t i = 0; i < n && code != CLI_DENIED; i++)
        if (lapse_grant_state_is_terminal(grants[i].state))
            code = grants[i].state == LAPSE_STATE_DENIED ? CLI_DENIED : CLI_CONFLICT;
    return code;
}

static int request_send(struct cli *cli, const struct lapse_request_args *args)
{
    struct lapse_mutation done;
    struct lapse_error error;
    char request_id[LIMIT_REQUEST_ID + 1];
    if (!lapse_is_ok(lapse_request(cli->client, args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    /* Copy the request ID, because later calls replace it. */
    (void)snprintf(request_id, sizeof request_id, "%s", cli_request_id());
    size_t n;
    const struct lapse_grant *grants = requested_grants(&done, &n);
    for (size_t i = 0; i < n; i++)
        offers_warn_if_uncovered(cli, &grants[i]);
    int code = cli_given(cli, "wait") ? wait_until_settled(cli, &done) : CLI_OK;
    if (cli_output(cli) != CLI_ID || done.n_members == 0)
        output_mutation(cli, &done, request_id);
    for (size_t i = 0; i < done.n_members && cli_output(cli) == CLI_ID; i++)
        output_escaped(cli->out, "%s\n", done.members[i].id);
    lapse_mutation_free(&done);
    return code;
}

static int cmd_request(struct cli *cli)
{
    struct request_lists lists = {0};
    struct lapse_request_args args;
    int code = request_check(cli, &lists);
    if (code == CLI_OK) {
        request_fill(cli, &lists, &args);
        /* Skip the check that the access is offered if --request-id is given, because a retry must return the first
         * outcome regardless of later changes. */
        for (size_t i = 0; i < lists.members.n && args.request_id == NULL && code == CLI_OK; i++) {
            const struct lapse_request_item *item = &lists.members.items[i];
            code = offers_check(cli, &(struct lapse_find_offer_args){item->resource, item->actions, item->n_actions});
        }
    }
    if (code == CLI_OK) {
        code = request_send(cli, &args);
    }
    bundle_items_free(&lists.members);
    cli_list_free(lists.networks, lists.n_networks);
    cli_list_free(lists.label_strings, lists.n_label_strings);
    free(lists.labels);
    return code;
}

/* Selects the members for a command that does not depend on reading its grant. If the caller may not read the grant,
 * the command's own call reports the cause. Returns an exit code. */
static int select_members(struct cli *cli, bool only_active, struct bundle_ids *selected)
{
    struct lapse_error error;
    const lapse_result result = bundle_ids_select(cli, only_active, selected, &error);
    return lapse_is_ok(result) || error.code == LAPSE_NOT_FOUND || error.code == LAPSE_PERMISSION_DENIED ||
                   error.code == LAPSE_INVALID_ARGUMENT
               ? CLI_OK
               : cli_fail(&error);
}

static int cmd_extend(struct cli *cli)
{
    struct lapse_request_args args = {.request_id = cli_text(cli, "request-id"),
                                      .extends = cli->operands[0],
                                      .justification = cli_text(cli, "reason"),
                                      .duration_ms = cli_number(cli, "duration"),
                                      .deadline_ms = cli_number(cli, "deadline")};
    read_attribute_flags(cli, &args);
    if (cli_given(cli, "duration") && cli_given(cli, "deadline"))
        return cli_usage_error(cli, "specify either --duration DURATION or --deadline TIME");
    struct bundle_ids selected;
    struct lapse_request_item more[LIMIT_BUNDLE_MEMBERS];
    int code = select_members(cli, true, &selected);
    for (size_t i = 1; i < selected.n; i++)
        more[args.n_more++] = (struct lapse_request_item){.extends = selected.ids[i]};
    args.more = more;
    if (code == CLI_OK)
        code = request_send(cli, &args);
    lapse_grant_view_free(&selected.view);
    return code;
}

/* --- approve, deny, drop, use ------------------------------------------------------------------------------------- */

/* Approves exactly the operands, so that the approver never grants access to a member without having seen it. */
static int cmd_approve(struct cli *cli)
{
    const struct lapse_decision_args args = {.request_id = cli_text(cli, "request-id"),
                                             .grant_id = cli->operands[0],
                                             .comment = cli_text(cli, "reason"),
                                             .more_grant_ids = &cli->operands[1],
                                             .n_more_grant_ids = (size_t)cli->n_operands - 1,
                                             .duration_ms = cli_number(cli, "duration")};
    struct lapse_mutation done;
    struct lapse_error error;
    if (cli_given(cli, "duration") && args.duration_ms == 0)
        return cli_usage_error(cli, "--duration must be longer than 0; to allow no access, use `lapse deny`");
    return report_mutation(cli, lapse_approve(cli->client, &args, cli->timeout_ms, &done, &error), &done, &error);
}

static int cmd_deny(struct cli *cli)
{
    struct bundle_ids selected;
    struct lapse_mutation done;
    struct lapse_error error;
    int code = select_members(cli, false, &selected);
    const struct lapse_decision_args args = {.request_id = cli_text(cli, "request-id"),
                                             .grant_id = selected.ids[0],
                                             .comment = cli_text(cli, "reason"),
                                             .more_grant_ids = &selected.ids[1],
                                             .n_more_grant_ids = selected.n - 1};
    if (code == CLI_OK)
        code = report_mutation(cli, lapse_deny(cli->client, &args, cli->timeout_ms, &done, &error), &done, &error);
    lapse_grant_view_free(&selected.view);
    return code;
}

/* Gives up a grant that the caller may not read, such as the grant of a locked user. Its state is unknown, so both
 * cancelling and completing it are tried; a rejected call changes nothing. */
static lapse_result drop_unreadable(struct cli *cli, const struct lapse_end_args *args, struct lapse_mutation *done,
                                    struct lapse_error *error)
{
    lapse_result result = lapse_complete(cli->client, args, cli->timeout_ms, done, error);
    if (lapse_is_ok(result) || cli_exit_code(error->code) == CLI_UNAVAILABLE)
        return result;
    return lapse_cancel(cli->client, args, cli->timeout_ms, done, error);
}

/* Gives up the other members that `done` lists, because the caller could not read them before it dropped the first. */
static lapse_result drop_other_members(struct cli *cli, struct lapse_mutation *done, struct lapse_error *error)
{
    const char *ids[LIMIT_BUNDLE_MEMBERS];
    struct lapse_end_args args = {.grant_id = done->grant.id, .reason = cli_text(cli, "reason"), .more_grant_ids = ids};
    bool has_live = false;
    for (size_t i = 0; i < done->n_members && i < LIMIT_BUNDLE_MEMBERS; i++) {
        const struct lapse_grant *member = &done->members[i];
        has_live |= member->state == LAPSE_STATE_PENDING || member->state == LAPSE_STATE_APPROVED ||
                    member->state == LAPSE_STATE_ACTIVE;
        if (strcmp(member->id, done->grant.id) != 0)
            ids[args.n_more_grant_ids++] = member->id;
    }
    if (!has_live)
        return lapse_ok();
    struct lapse_mutation all;
    const lapse_result result = lapse_complete(cli->client, &args, cli->timeout_ms, &all, error);
    lapse_mutation_free(done);
    if (lapse_is_ok(result))
        *done = all;
    return result;
}

/* Cancels a grant that has not begun, or completes an active grant. For several members, Complete does both. */
static int cmd_drop(struct cli *cli)
{
    struct bundle_ids selected;
    struct lapse_mutation done;
    struct lapse_error error;
    lapse_result result = bundle_ids_select(cli, false, &selected, &error);
    const struct lapse_end_args args = {.request_id = cli_text(cli, "request-id"),
                                        .grant_id = selected.ids[0],
                                        .reason = cli_text(cli, "reason"),
                                        .more_grant_ids = &selected.ids[1],
                                        .n_more_grant_ids = selected.n - 1};
    const enum lapse_grant_state state = selected.view.grant.state;
    /* CANCELLED is included because a retry with the same --request-id must send the same call. */
    const bool cancels =
        state == LAPSE_STATE_PENDING || state == LAPSE_STATE_APPROVED || state == LAPSE_STATE_CANCELLED;
    if (!lapse_is_ok(result) && result.code != LAPSE_PERMISSION_DENIED)
        return cli_fail(&error);
    if (selected.n == 1 && !lapse_is_ok(result)) {
        result = drop_unreadable(cli, &args, &done, &error);
        if (lapse_is_ok(result) && !cli_given(cli, "only"))
            result = drop_other_members(cli, &done, &error);
    } else if (selected.n == 1 && cancels) {
        result = lapse_cancel(cli->client, &args, cli->timeout_ms, &done, &error);
    } else {
        result = lapse_complete(cli->client, &args, cli->timeout_ms, &done, &error);
    }
    if (result.code == LAPSE_PERMISSION_DENIED && selected.n > (size_t)cli->n_operands)
        (void)cstr_append(error.message, sizeof error.message, "; to drop only this member, add --only");
    lapse_grant_view_free(&selected.view);
    return report_mutation(cli, result, &done, &error);
}

static int cmd_use(struct cli *cli)
{
    struct lapse_use_args args = {cli_text(cli, "request-id"), cli->operands[0], (uint32_t)cli_number(cli, "count")};
    struct lapse_mutation done;
    struct lapse_error error;
    return report_mutation(cli, lapse_use(cli->client, &args, cli->timeout_ms, &done, &error), &done, &error);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* `request` and `extend` have a flag for each attribute of a grant. */
#define STRING_FLAG(member, max, number, flag, placeholder, text)                                                      \
    {.name = flag, .value = placeholder, .kind = CLI_TEXT, .help = text},
#define NUMBER_FLAG(member, max, number, flag, placeholder, text)                                                      \
    {.name = flag, .value = placeholder, .kind = CLI_NUMBER, .help = text},
#define ATTRIBUTE_FLAGS GRANT_STRINGS(STRING_FLAG) GRANT_NUMBERS(NUMBER_FLAG)
static const struct cli_flag request_flags[] = {
    {
        .name = "resource",
        .value = "RESOURCE",
        .kind = CLI_LIST,
        .required = true,
        .help = "the resource, for example db/prod/orders, or a subtree: db/prod/*; may be repeated",
    },
    {
        .name = "action",
        .value = "ACTION,...",
        .kind = CLI_LIST,
        .required = true,
        .help = "the actions, for example read,write; repeat it after each resource if the resources need different "
                "actions",
    },
    {.name = "reason", .value = "TEXT", .kind = CLI_TEXT, .required = true, .help = "why you need the access"},
    {
        .name = "subject",
        .value = "PRINCIPAL",
        .kind = CLI_TEXT,
        .help = "the principal that receives the access (default: you)",
    },
    {
        .name = "duration",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "how long the grant lasts from its start; either this flag or --deadline is required",
    },
    {.name = "deadline", .value = "TIME", .kind = CLI_TIME, .help = "the time at which the grant expires"},
    {
        .name = "not-before",
        .value = "TIME",
        .kind = CLI_TIME,
        .help = "the time at which the grant starts (default: as soon as it is approved)",
    },
    {
        .name = "decide-by",
        .value = "TIME",
        .kind = CLI_TIME,
        .help = "the time at which the request times out if it is not decided (default: after 24 hours)",
    },
    {
        .name = "max-uses",
        .value = "N",
        .kind = CLI_NUMBER,
        .min = 1,
        .help = "how many times the grant can be used (default: no limit)",
    },
    ATTRIBUTE_FLAGS{.name = "responsible",
                    .value = "PRINCIPAL",
                    .kind = CLI_TEXT,
                    .help = "the user who is responsible for a workload's grant, if the policy lets you name one"},
    {.name = "label", .value = "KEY=VALUE", .kind = CLI_LIST, .help = "a label; may be repeated"},
    {
        .name = "parent",
        .value = GRANT_ID,
        .kind = CLI_TEXT,
        .help = "the parent grant, from which the requested grant is derived",
    },
    {
        .name = "task-id",
        .value = "TASK-ID",
        .kind = CLI_TEXT,
        .help = "add the grant to this AI agent task of yours (default: the parent grant's task, or your oldest task)",
    },
    {
        .name = "bind-spiffe-id",
        .value = "SPIFFE-ID",
        .kind = CLI_TEXT,
        .help = "allow only a client with this SPIFFE ID to use the grant; set automatically if a policy requires the "
                "subject's own ID",
    },
    {
        .name = "bind-certificate-sha256",
        .value = "HEX",
        .kind = CLI_TEXT,
        .help = "allow only a client with this certificate to use the grant",
    },
    {
        .name = "bind-network",
        .value = "CIDR",
        .kind = CLI_LIST,
        .help = "allow the grant to be used only from this network; may be repeated",
    },
    {
        .name = "policy",
        .value = "NAME",
        .kind = CLI_TEXT,
        .help = "use only this policy (default: the first policy that allows the request)",
    },
    {
        .name = "break-glass",
        .kind = CLI_SWITCH,
        .help = "request emergency access under a break-glass rule; the grant is reviewed afterwards",
    },
    REQUEST_ID_FLAG,
    YES_FLAG,
    {
        .name = "wait",
        .kind = CLI_SWITCH,
        .help = "wait until the grant is active, or the request is denied, cancelled or timed out",
    },
    END,
};
EXAMPLES(request_examples) = {
    {
        .what = "request read access to one database for an hour, with a ticket",
        .text = "lapse request --resource db/prod/orders --action read --duration 1h --ticket INC-1 --reason \"slow "
                "query\"",
        .as = DEV,
    },
    {
        .what = "request several resources for one incident, each with its own action",
        .text =
            "lapse request --resource db/prod/orders --action read --resource host/web1 --action sudo --duration 1h "
            "--reason \"checkout fails\"",
        .as = DEV,
    },
    {
        .what = "print only the grant's id, for a script",
        .text = "GRANT=$(lapse request --resource host/web1 --action sudo --duration 15m --reason restart --output id)",
        .as = DEV,
    },
    {
        .what = "request a grant for a workload, bound to its identity and limited to three uses",
        .text = "lapse request --subject spiffe://dev.lapse/ci/deploy --bind-spiffe-id spiffe://dev.lapse/ci/deploy "
                "--resource k8s/prod/* --action deploy --max-uses 3 --deadline +2h --reason \"release 4.2\"",
        .as = DEV,
    },
    {
        .what = "request access under one specific policy",
        .text = "lapse request --resource db/prod/orders --action read --duration 30m --policy emergency --reason "
                "\"slow query\"",
        .as = DEV,
        .grant = "REVIEW",
    },
    {
        .what = "request emergency access under a break-glass rule, which is immediate and is reviewed afterwards",
        .text = "lapse request --break-glass --resource db/prod/orders --action read,write --duration 30m --reason "
                "\"orders are lost, no approver available\"",
        .as = DEV,
        .grant = "REVIEW",
    },
    NO_EXAMPLES,
};
const struct cli_command command_request = {
    .name = "request",
    .is_stable = true,
    .operands = "",
    .summary = "request a grant",
    .details = "You are the grant's requester. An approver other than you and the subject decides the request.\n\n"
               "Several resources form a bundle of separate grants, each under its own policy. If one is refused, none "
               "is requested. --output id prints all their IDs, and --wait waits for all of them.\n\n"
               "With --wait, the exit code is 0 when the grant is active (or approved for a later start), 2 if the "
               "request was denied, and 10 if it ended in another way.",
    .flags = request_flags,
    .examples = request_examples,
    .run = cmd_request,
    .remote = true,
};

#define ONLY_FLAG                                                                                                      \
    {.name = "only",                                                                                                   \
     .kind = CLI_SWITCH,                                                                                               \
     .help = "apply to this grant alone, and not to the other members of its bundle"}
static const struct cli_flag extend_flags[] = {
    {.name = "reason", .value = "TEXT", .kind = CLI_TEXT, .required = true, .help = "why more time is needed"},
    {
        .name = "duration",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "the additional time after the grant's deadline (default: the grant's own duration)",
    },
    {.name = "deadline", .value = "TIME", .kind = CLI_TIME, .help = "the new deadline, instead of --duration"},
    ONLY_FLAG,
    ATTRIBUTE_FLAGS REQUEST_ID_FLAG,
    {
        .name = "wait",
        .kind = CLI_SWITCH,
        .help = "wait until the grant is active, or the request is denied, cancelled or timed out",
    },
    END,
};
EXAMPLES(extend_examples) = {
    {
        .what = "request another half hour",
        .text = "lapse extend $GRANT --duration 30m --reason \"the index is half built\"",
        .as = DEV,
        .grant = "ACTIVE",
    },
    NO_EXAMPLES,
};
const struct cli_command command_extend = {
    .name = "extend",
    .operands = GRANT_ID "...",
    .operands_min = 1,
    .operands_max = LIMIT_BUNDLE_MEMBERS,
    .summary = "request more time for an active grant",
    .details = "Requests a new grant with the subject, resource, actions, binding and labels of your active grant. "
               "The new grant needs approval like any request, starts immediately, and expires later than the old "
               "one. Attributes that you omit, such as the ticket, are copied. A policy's maximum duration applies to "
               "both grants together. Its limit on simultaneous grants and its cool-down ignore the grant that is "
               "being extended. Revoking or completing either grant ends both.\n\n"
               "One ID of a bundle extends all its active members. Several IDs extend exactly those members.\n\n"
               "You cannot extend a grant that has ended, has a limited number of uses, was derived from another "
               "grant, or is a break-glass grant. A bearer token remains tied to the old grant; use `lapse token` to "
               "create one for the new grant. The exit codes are those of `lapse request`.",
    .flags = extend_flags,
    .examples = extend_examples,
    .run = cmd_extend,
    .remote = true,
};

#define COMMENT_FLAG                                                                                                   \
    {.name = "reason", .value = "TEXT", .kind = CLI_TEXT, .help = "a comment, which is recorded in the audit log"}

static const struct cli_flag approve_flags[] = {
    {
        .name = "duration",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "approve a shorter duration than the requested one",
    },
    COMMENT_FLAG,
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(approve_examples) = {
    {
        .what = "approve a request",
        .text = "lapse approve $GRANT --reason \"agreed in the incident call\"",
        .as = ONCALL,
        .grant = "PENDING",
    },
    {
        .what = "approve only five minutes",
        .text = "lapse approve $GRANT --duration 5m",
        .as = ONCALL,
        .grant = "PENDING",
    },
    NO_EXAMPLES,
};
const struct cli_command command_approve = {
    .name = "approve",
    .is_stable = true,
    .operands = GRANT_ID "...",
    .operands_min = 1,
    .operands_max = LIMIT_BUNDLE_MEMBERS,
    .summary = "approve a pending request",
    .details = "Requires the approver role. You cannot approve your own request.\n\n"
               "The command approves only the IDs that you specify. `lapse get` shows all members of a request for "
               "several resources. If you may not approve one of the specified members, none is approved.\n\n"
               "With --duration, the grant lasts at most that long. For an extension, it is the additional time. If "
               "several approvers set a duration, the shortest applies. A duration that is longer than the requested "
               "one is rejected. The flag requires feature level 7.",
    .flags = approve_flags,
    .examples = approve_examples,
    .run = cmd_approve,
    .remote = true,
};

static const struct cli_flag deny_flags[] = {COMMENT_FLAG, ONLY_FLAG, REQUEST_ID_FLAG, END};
EXAMPLES(deny_examples) = {
    {
        .what = "deny a request",
        .text = "lapse deny $GRANT --reason \"use the replica\"",
        .as = ONCALL,
        .grant = "PENDING",
    },
    NO_EXAMPLES,
};
const struct cli_command command_deny = {
    .name = "deny",
    .is_stable = true,
    .operands = GRANT_ID "...",
    .operands_min = 1,
    .operands_max = LIMIT_BUNDLE_MEMBERS,
    .summary = "deny a pending request",
    .details = "Requires the approver role. One ID of a bundle denies all its pending members. Several IDs deny "
               "exactly those members.",
    .flags = deny_flags,
    .examples = deny_examples,
    .run = cmd_deny,
    .remote = true,
};

static const struct cli_flag drop_flags[] = {REASON_FLAG, ONLY_FLAG, REQUEST_ID_FLAG, END};
EXAMPLES(drop_examples) = {
    {
        .what = "release a grant before its deadline",
        .text = "lapse drop $GRANT --reason \"index added\"",
        .as = DEV,
        .grant = "ACTIVE",
    },
    {
        .what = "withdraw a request that is no longer needed",
        .text = "lapse drop $GRANT --reason \"found another way\"",
        .as = DEV,
        .grant = "PENDING",
    },
    NO_EXAMPLES,
};
const struct cli_command command_drop = {
    .name = "drop",
    .is_stable = true,
    .operands = GRANT_ID "...",
    .operands_min = 1,
    .operands_max = LIMIT_BUNDLE_MEMBERS,
    .summary = "release your grant, or withdraw your request",
    .details = "An active grant becomes COMPLETED, and so do the grants that extend it or that it extends. A request, "
               "or an approved grant that has not started, becomes CANCELLED. To revoke another user's access and "
               "wait until the revocation is enforced everywhere, use `lapse revoke`.\n\n"
               "One ID of a bundle drops all its members. Several IDs drop exactly those members.",
    .flags = drop_flags,
    .examples = drop_examples,
    .run = cmd_drop,
    .remote = true,
};

static const struct cli_flag use_flags[] = {
    {
        .name = "count",
        .value = "N",
        .kind = CLI_NUMBER,
        .fallback = "1",
        .help = "the number of uses of the grant to report",
    },
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(use_examples) = {
    {.what = "report that a proxy has allowed one access", .text = "lapse use $GRANT", .as = PROXY, .grant = "ACTIVE"},
    NO_EXAMPLES,
};
const struct cli_command command_use = {
    .name = "use",
    .operands = GRANT_ID,
    .operands_min = 1,
    .operands_max = 1,
    .summary = "report uses of a grant",
    .details = "This command is for enforcement points, and requires the enforcer role. The grant ends when its last "
               "allowed use is reported.",
    .flags = use_flags,
    .examples = use_examples,
    .run = cmd_use,
    .remote = true,
};
