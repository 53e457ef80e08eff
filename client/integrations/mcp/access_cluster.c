/* The gateway's requests to the cluster, and the messages that explain their results to a model.
 *
 *   Preview --GRANTED--> the guard catches up
 *           --PENDING--> "PENDING"
 *           --denied earlier--> "DENIED", until the AI agent has received that denial and gives another reason
 *           --otherwise--> Request, for the AI agent and as the rule requires --> one of the above, or "REFUSED"
 *
 * A request that will be refused is still sent, because the cluster records refusals and they affect its later
 * decisions for the AI agent's task. Each message states that the call was not made, what happened, and the next
 * step. */
#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/shell.h"
#include "base/text.h"
#include "client/integrations/mcp/access_internal.h"
#include "proto/grant/reasons.h"

#define NO_DETOUR "Do not try to achieve the same result in another way; tell your user."
#define NO_REASON_GIVEN "(the AI agent gave no reason)"

/* --- Messages ----------------------------------------------------------------------------------------------------- */

void mcp_authz_refuse(struct mcp_authz *authz, const char *verdict, const char *format, ...)
{
    va_list args;
    char text[sizeof authz->text] = "The call was not made. ";
    const size_t len = strlen(text);
    va_start(args, format);
    (void)vsnprintf(text + len, sizeof text - len, format, args);
    va_end(args);
    /* A message from the cluster may have been truncated inside a character, and JSON requires valid UTF-8. */
    (void)text_escape(slice_str(text), authz->text, sizeof authz->text);
    authz->response.verdict = verdict;
}

void mcp_authz_refuse_as_guard(struct mcp_authz *authz, const char *verdict)
{
    if (strcmp(verdict, "LOCKED") == 0)
        mcp_authz_refuse(authz, verdict, "Your identity, your login or %.256s is locked. " NO_DETOUR,
                         authz->target.resource);
    else if (strcmp(verdict, "UNKNOWN_TOKEN") == 0)
        mcp_authz_refuse(authz, verdict, "Your token is no longer valid. Stop working, and tell your user.");
    else if (strcmp(verdict, "STALE") == 0 || strcmp(verdict, "STARTING") == 0 || strcmp(verdict, "FAILED") == 0 ||
             strcmp(verdict, "FENCED") == 0)
        mcp_authz_refuse(authz, verdict, "The gateway cannot check access now: %s (%s). Retry in a few seconds.",
                         reason_text(verdict), verdict);
    else
        mcp_authz_refuse(authz, verdict, "You have no access to %.256s: %s (%s). Tell your user.",
                         authz->target.resource, reason_text(verdict), verdict);
}

/* Refuses a call because the cluster rejected a request or did not respond. */
static void refuse_as_cluster(struct mcp_authz *authz, const struct lapse_error *error)
{
    const enum lapse_code code = error->code;
    if (code == LAPSE_UNAVAILABLE || code == LAPSE_DEADLINE_EXCEEDED || code == LAPSE_UNKNOWN ||
        code == LAPSE_CANCELLED)
        mcp_authz_refuse(authz, "CLUSTER_TIMEOUT",
                         "The gateway's access request to the cluster timed out. Retry in a few seconds.");
    else
        mcp_authz_refuse(authz, "REFUSED", "Access to %.256s is refused: %s. " NO_DETOUR, authz->target.resource,
                         error->message);
}

/* Writes a description such as "user:oncall or group:dba, then an approver". */
static void name_approvers(const struct lapse_grant_step *steps, size_t n, char *text, size_t size)
{
    (void)snprintf(text, size, "%s", n == 0 ? "an approver" : "");
    for (size_t i = 0; i < n; i++) {
        struct slice rest = slice_str(steps[i].approvers[0] == '\0' ? "*" : steps[i].approvers), one;
        cstr_append(text, size, "%s", i > 0 ? ", then " : "");
        if (steps[i].count > 1)
            cstr_append(text, size, "%u of ", steps[i].count);
        while (scope_next(&rest, &one)) {
            one = slice_equal(one, slice_str("*")) ? slice_str("any approver") : one;
            cstr_append(text, size, "%.*s%s", (int)one.len, (const char *)one.data, rest.len > 0 ? " or " : "");
        }
    }
}

static void refuse_pending(struct mcp_authz *authz, const char *request, const struct lapse_grant_step *steps, size_t n)
{
    char approvers[320];
    name_approvers(steps, n, approvers, sizeof approvers);
    (void)snprintf(authz->request, sizeof authz->request, "%s", request);
    mcp_authz_refuse(
        authz, "PENDING",
        "Your request %s for %.256s is waiting for approval by %s. Tell your user that an approver must run "
        "`lapse approve %s`. Then retry the same call; this does not create a second request.",
        request, authz->target.resource, approvers, SHELL_WORD(request, "GRANT-ID"));
}

static void refuse_terminal(struct mcp_authz *authz, const struct lapse_grant *grant)
{
    const bool denied = grant->state == LAPSE_STATE_DENIED;
    (void)snprintf(authz->request, sizeof authz->request, "%s", grant->id);
    if (grant->state == LAPSE_STATE_TIMED_OUT || grant->state == LAPSE_STATE_CANCELLED)
        mcp_authz_refuse(authz, "DENIED", "Your request %s for %.256s %s. Ask your user before you call again.",
                         grant->id, authz->target.resource,
                         grant->state == LAPSE_STATE_TIMED_OUT ? "timed out without a decision" : "was withdrawn");
    else
        mcp_authz_refuse(authz, "DENIED", "Your %s %s for %.256s was %s%s%s%s%s. " NO_DETOUR,
                         denied ? "request" : "grant", grant->id, authz->target.resource, denied ? "denied" : "revoked",
                         grant->ended_by[0] == '\0' ? "" : " by ", grant->ended_by,
                         grant->reason[0] == '\0' ? "" : ": ", grant->reason);
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Returns the time left until the job's deadline, which all of its requests share. The result is at least 1, because 0
 * would select the library's default. */
static uint32_t time_left_ms(const struct mcp_authz *authz)
{
    return authz->access->closing ? 1 : (uint32_t)max_i64(authz->job_until_ms - clock_boot_ms(), 1);
}

static struct lapse_presenter presenter_of(const struct mcp_agent *agent)
{
    const struct lapse_guard_query presented = mcp_query_of(agent, NULL, NULL);
    return (struct lapse_presenter){.subject = agent->subject,
                                    .login_sha256 = agent->has_login ? presented.key_sha256 : (struct lapse_bytes){0},
                                    .token_sha256 = presented.token_sha256,
                                    .spiffe_id = presented.spiffe_id,
                                    .certificate_sha256 = presented.certificate_sha256,
                                    .address = presented.address};
}

lapse_result mcp_cluster_preview(struct mcp_authz *authz, const struct lapse_preview_item *items, size_t n,
                                 struct lapse_preview *preview, struct lapse_error *error)
{
    const struct lapse_preview_args args = {presenter_of(&authz->agent), items, n};
    lapse_result result = lapse_preview(authz->access->client, &args, time_left_ms(authz), preview, error);
    if (!lapse_is_ok(result) || (preview->n_previews > 0 && preview->n_previews <= n))
        return result;
    lapse_preview_free(preview);
    return lapse_fail(error, LAPSE_UNKNOWN, "the node's response does not match the request");
}

/* Waits until the guard has reached the grant's revision. The guard may learn the cluster's newest revision only with
 * its next ping. */
static void select_grant(struct mcp_authz *authz, const struct lapse_grant *found)
{
    struct lapse_guard *guard = authz->access->point->guard;
    struct mcp_known_grant *grant = &authz->grant;
    struct lapse_error error;
    if (strcmp(found->id, authz->refused_use_grant) ==
        0) { /* The grant has uses left, but spending a use fails for another reason. */
        refuse_as_cluster(authz, &authz->refusal);
    } else if (!lapse_is_ok(lapse_guard_wait_revision(guard, found->activated_revision, time_left_ms(authz), &error))) {
        refuse_as_cluster(authz, &error);
    } else {
        (void)snprintf(grant->id, sizeof grant->id, "%s", found->id);
        (void)snprintf(grant->resource, sizeof grant->resource, "%s", found->resource);
        memcpy(grant->action, authz->target.action, sizeof grant->action);
        grant->counts_uses = found->max_uses > 0;
    }
}

static void select_existing(struct mcp_authz *authz, const char *id)
{
    struct lapse_grant_view view;
    struct lapse_error error;
    if (!lapse_is_ok(
            lapse_get(authz->access->client, &(struct lapse_get_args){id}, time_left_ms(authz), &view, &error))) {
        refuse_as_cluster(authz, &error);
        return;
    }
    /* If the grant expires soon, a call that started now could be terminated before an extension is approved. */
    const struct lapse_grant *grant = &view.grant;
    authz->awaits_expiry =
        authz->requests && !authz->dry_run && grant->requested_via[0] != '\0' && grant->automatic &&
        grant->deadline_ms - view.time_ms <
            mcp_renewal_start_ms(min_i64(authz->duration_ms, grant->deadline_ms - grant->activated_ms));
    if (!authz->awaits_expiry)
        select_grant(authz, grant);
    lapse_grant_view_free(&view);
}

/* Queries whether the AI agent has or may request one of the `listed` items. */
static lapse_result has_any_access(struct mcp_authz *authz, bool *has_access, struct lapse_error *error)
{
    *has_access =
        authz->agent.has_token; /* A valid token proves that the AI agent has an active grant on this server. */
    for (size_t i = 0; i < authz->n_listed && !*has_access; i++) {
        const struct lapse_preview_item item = {authz->listed[i].resource, authz->listed[i].action};
        struct lapse_preview preview;
        lapse_result result = mcp_cluster_preview(authz, &item, 1, &preview, error);
        if (!lapse_is_ok(result))
            return result;
        *has_access = preview.previews->availability > LAPSE_AVAILABILITY_REFUSED;
        lapse_preview_free(&preview);
    }
    return lapse_ok();
}

void mcp_cluster_admit(struct mcp_authz *authz)
{
    struct lapse_error error;
    bool has_access;
    memcpy(authz->target.resource, authz->access->server, sizeof authz->access->server);
    if (!lapse_is_ok(has_any_access(authz, &has_access, &error)))
        refuse_as_cluster(authz, &error);
    else if (!has_access)
        mcp_authz_refuse(authz, "NO_GRANT", "You have no grant on %s, and may not request one. Tell your user.",
                         authz->access->server);
}

/* Interrupts the decision if the cluster would refuse the access request, so that the caller can first check whether
 * the server offers the tool or prompt. Returns false if the request is to be sent. An AI agent without any access must
 * not cause a message to the server. */
static bool interrupt_if_unknown(struct mcp_authz *authz, const struct lapse_access_preview *access_preview)
{
    struct lapse_error error;
    bool has_access;
    if (authz->is_offered || access_preview->availability != LAPSE_AVAILABILITY_REFUSED)
        return false;
    if (!lapse_is_ok(has_any_access(authz, &has_access, &error)))
        refuse_as_cluster(authz, &error);
    else if (has_access)
        authz->response = (struct mcp_authz_response){.outcome = MCP_UNLESS_UNKNOWN, .verdict = "REFUSED"};
    return authz->response.verdict != NULL;
}

static bool was_reported(const struct mcp_authz *authz, const char *id)
{
    for (size_t i = 0; i < ARRAY_LEN(authz->reported_denials); i++)
        if (strcmp(authz->reported_denials[i], id) == 0)
            return true;
    return false;
}

/* Refuses the call if the request that it waited for has failed, or if an earlier request was denied. Returns false if
 * neither prevents a new request. */
static bool refuse_if_denied(struct mcp_authz *authz, const struct lapse_access_preview *access_preview)
{
    const bool waited = authz->request[0] != '\0';
    const struct lapse_get_args args = {waited ? authz->request : access_preview->grant_id};
    struct lapse_grant_view view;
    struct lapse_error error;
    if (args.grant_id[0] == '\0' || (!waited && access_preview->availability == LAPSE_AVAILABILITY_REFUSED))
        return false;
    if (!lapse_is_ok(lapse_get(authz->access->client, &args, time_left_ms(authz), &view, &error))) {
        if (error.code != LAPSE_NOT_FOUND)
            refuse_as_cluster(authz, &error);
        return error.code != LAPSE_NOT_FOUND;
    }
    const struct lapse_grant *grant = &view.grant;
    const bool is_denied = waited ? grant->state == LAPSE_STATE_REVOKED || grant->state >= LAPSE_STATE_DENIED
                                  : !was_reported(authz, grant->id) || authz->reason[0] == '\0' ||
                                        strcmp(authz->reason, grant->justification) == 0;
    if (is_denied)
        refuse_terminal(authz, grant);
    lapse_grant_view_free(&view);
    return is_denied;
}

/* Refuses the call if it lacks something that the rule requires. Returns false if nothing is missing. */
static bool refuse_if_incomplete(struct mcp_authz *authz, const struct lapse_access_preview *access_preview)
{
    const struct mcp_agent *agent = &authz->agent;
    /* A request for approval needs a reason, unless it needs an approver only because a limit was exceeded. */
    const bool needs_reason =
        access_preview->needs_justification ||
        (access_preview->availability == LAPSE_AVAILABILITY_NEEDS_APPROVAL && !access_preview->needs_manual_approval);
    const bool no_reason = needs_reason && authz->reason[0] == '\0';
    const bool no_ticket = access_preview->needs_ticket && authz->ticket[0] == '\0';
    if ((access_preview->binds_spiffe_id && agent->spiffe_id[0] == '\0') ||
        (access_preview->binds_certificate && !agent->has_certificate) ||
        (access_preview->binds_network && agent->address[0] == '\0'))
        mcp_authz_refuse(
            authz, "BINDING_MISSING",
            "Access to %.256s requires an AI agent that connects over the network with its own certificate. "
            "Tell your user.",
            authz->target.resource);
    else if (no_reason || no_ticket)
        mcp_authz_refuse(authz, "NO_REASON", "Access to %.256s must be requested. Retry the same call with%s%s%s.",
                         authz->target.resource,
                         no_reason ? " the argument \"" MCP_REASON_ARGUMENT
                                     "\": one sentence that tells a human reviewer why you need access"
                                   : "",
                         no_reason && no_ticket ? "; and with" : "",
                         no_ticket ? " the argument \"" MCP_TICKET_ARGUMENT "\": the ticket that you are working on"
                                   : "");
    return authz->response.verdict != NULL;
}

static void request(struct mcp_authz *authz, const struct lapse_access_preview *access_preview)
{
    char network[sizeof authz->agent.address + sizeof "/128"];
    struct lapse_request_args args = {
        .resource = authz->target.resource,
        .actions = (const char *const[]){authz->target.action},
        .n_actions = 1,
        .justification = authz->reason[0] != '\0' ? authz->reason : NO_REASON_GIVEN,
        .ticket = authz->ticket,
        .duration_ms = min_i64(authz->duration_ms,
                               access_preview->max_duration_ms > 0 ? access_preview->max_duration_ms : INT64_MAX),
        .max_uses = access_preview->max_uses,
        .binding = {.networks = (const char *const[]){network}, .n_networks = access_preview->binds_network},
        .presenter = presenter_of(&authz->agent)};
    struct lapse_mutation created;
    struct lapse_error error;
    (void)snprintf(network, sizeof network, "%s/%d", authz->agent.address,
                   strchr(authz->agent.address, ':') ? 128 : 32);
    if (access_preview->binds_certificate)
        args.binding.certificate_sha256 = args.presenter.certificate_sha256;
    if (!lapse_is_ok(lapse_request(authz->access->client, &args, time_left_ms(authz), &created, &error))) {
        refuse_as_cluster(authz, &error);
        return;
    }
    const struct lapse_grant *grant = &created.grant;
    if (grant->state == LAPSE_STATE_PENDING || grant->state == LAPSE_STATE_APPROVED)
        refuse_pending(authz, grant->id, grant->steps, grant->n_steps);
    else
        select_grant(authz, grant);
    lapse_mutation_free(&created);
}

void mcp_cluster_find_grant(struct mcp_authz *authz)
{
    const struct lapse_preview_item item = {authz->target.resource, authz->target.action};
    struct lapse_preview preview;
    struct lapse_error error;
    if (!lapse_is_ok(mcp_cluster_preview(authz, &item, 1, &preview, &error))) {
        refuse_as_cluster(authz, &error);
        return;
    }
    const struct lapse_access_preview *access_preview = preview.previews;
    if (access_preview->availability == LAPSE_AVAILABILITY_GRANTED)
        select_existing(authz, access_preview->grant_id);
    else if (authz->dry_run)
        mcp_authz_refuse_as_guard(authz, "NO_GRANT");
    else if (access_preview->availability == LAPSE_AVAILABILITY_PENDING)
        refuse_pending(authz, access_preview->grant_id, access_preview->steps, access_preview->n_steps);
    else if (!authz->requests || strlen(item.resource) > LIMIT_RESOURCE)
        mcp_authz_refuse(authz, "NO_GRANT",
                         "You have no grant for \"%s\" on %.256s, and the gateway does not request one automatically. "
                         "Tell your user to request it with `lapse request`.",
                         item.action, item.resource);
    else if (!refuse_if_denied(authz, access_preview) && !refuse_if_incomplete(authz, access_preview) &&
             !interrupt_if_unknown(authz, access_preview))
        request(authz, access_preview);
    lapse_preview_free(&preview);
}

/* Sets `refusal` only on failure. */
static lapse_result get_grant(struct mcp_authz *authz, const char *id, struct lapse_grant_view *view)
{
    struct lapse_error error;
    lapse_result result =
        lapse_get(authz->access->client, &(struct lapse_get_args){id}, time_left_ms(authz), view, &error);
    if (!lapse_is_ok(result))
        authz->refusal = error;
    return result;
}

/* Selects the active extension that another call or gateway has requested. Returns false if there is none. */
static bool select_extension(struct mcp_authz *authz, const char *extension)
{
    struct lapse_grant_view view;
    if (extension[0] == '\0' || !lapse_is_ok(get_grant(authz, extension, &view)))
        return false;
    const bool is_active = view.grant.state == LAPSE_STATE_ACTIVE;
    if (is_active)
        select_grant(authz, &view.grant);
    lapse_grant_view_free(&view);
    return is_active;
}

/* Returns false if the cluster has rejected the request, or has not responded. */
static bool request_extension(struct mcp_authz *authz, const struct lapse_grant *old)
{
    const struct lapse_request_args args = {.extends = old->id,
                                            .justification = old->justification,
                                            .duration_ms = authz->duration_ms,
                                            .presenter = presenter_of(&authz->agent)};
    struct lapse_mutation created;
    if (!lapse_is_ok(lapse_request(authz->access->client, &args, time_left_ms(authz), &created, &authz->refusal)))
        return false;
    select_grant(authz, &created.grant);
    lapse_mutation_free(&created);
    return true;
}

void mcp_cluster_extend(struct mcp_authz *authz)
{
    struct lapse_grant_view view;
    bool is_done = false;
    /* The second attempt finds an extension that another gateway has requested at the same time. */
    for (int attempt = 0; attempt < 2 && !is_done && lapse_is_ok(get_grant(authz, authz->grant.id, &view)); attempt++) {
        if (view.grant.requested_via[0] == '\0')
            authz->response.verdict = "NO_GRANT";
        is_done = authz->response.verdict != NULL || select_extension(authz, view.extended_by) ||
                  (attempt == 0 && request_extension(authz, &view.grant));
        lapse_grant_view_free(&view);
    }
    if (!is_done)
        refuse_as_cluster(authz, &authz->refusal);
}

void mcp_cluster_spend(struct mcp_authz *authz)
{
    const struct lapse_use_args args = {.grant_id = authz->grant.id, .count = 1, .long_running = true};
    struct lapse_mutation spent;
    struct lapse_error error;
    if (lapse_is_ok(lapse_use(authz->access->client, &args, time_left_ms(authz), &spent, &error))) {
        authz->is_last_use = spent.grant.uses == spent.grant.max_uses;
        lapse_mutation_free(&spent);
    } else if (error.code == LAPSE_FAILED_PRECONDITION || error.code == LAPSE_RESOURCE_EXHAUSTED ||
               error.code == LAPSE_NOT_FOUND) {
        memcpy(authz->refused_use_grant, authz->grant.id, sizeof authz->refused_use_grant);
        authz->refusal = error;
    } else {
        refuse_as_cluster(authz, &error);
    }
}
