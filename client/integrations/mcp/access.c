/* The life cycle of an authorization. access_internal.h has its state diagram.
 *
 * Only the guard permits a tool call, on the loop, in the same step that invokes the callback. A worker only selects
 * the grant that the guard then checks. No revocation can therefore occur between the check and the start of the
 * session. */
#include "client/integrations/mcp/access.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/text.h"
#include "client/lib/client.h"
#include "client/lib/guard/deferred_sessions.h"
#include "client/integrations/mcp/access_internal.h"
#include "client/integrations/mcp/json_exact.h"
#include "client/integrations/mcp/limits.h"
#include "proto/grant/reasons.h"
#include "client/point/limits.h"

/* Interval at which a call that waits for an approver polls the cluster. Guards receive no events about pending
 * requests. */
#define APPROVAL_POLL_MS 500
/* Limit of one charge, because a measured duration includes any time for which the gateway was frozen. */
#define CHARGE_MAX_US 1000000

/* --- Settings ----------------------------------------------------------------------------------------------------- */

static const struct setting access_settings[] = {
#define MEMBER(name) SETTING_MEMBER(struct mcp_access_config, name)
    {"access", "requests", setting_switch, MEMBER(requests), .fallback = "yes", .live = true,
     .help = "Whether the gateway requests a grant on behalf of an AI agent that has none"},
    {"access", "duration-ms", setting_number, MEMBER(duration_ms), .fallback = "900000", .min = 1000, .max = 86400000,
     .live = true, .help = "Duration of a grant that the gateway requests, unless the policy rule sets a lower limit"},
    {"access", "wait-ms", setting_number, MEMBER(wait_ms), .fallback = "40000", .max = LIMIT_MCP_ACCESS_WAIT_MS,
     .live = true, .help = "How long a tool call waits for approval"},
    {.key = NULL},
#undef MEMBER
};

void mcp_access_config_parts(struct mcp_access_config *config, struct settings_part parts[MCP_ACCESS_PARTS])
{
    settings_set_defaults(access_settings, config);
    parts[0] = (struct settings_part){access_settings, config};
    parts[1] = mcp_mappings_part(&config->mappings);
}

/* --- Identity ----------------------------------------------------------------------------------------------------- */

struct lapse_guard_query mcp_query_of(const struct mcp_agent *agent, const char *resource, const char *action)
{
    const size_t hash = sizeof agent->key_sha256;
    return (struct lapse_guard_query){
        .subject = agent->subject,
        .resource = resource,
        .action = action,
        .spiffe_id = agent->spiffe_id,
        .address = agent->address,
        .certificate_sha256 = {agent->certificate_sha256, agent->has_certificate ? hash : 0},
        .key_sha256 = {agent->key_sha256, agent->has_certificate ? hash : 0},
        .login_signer = agent->login_signer,
        .token_sha256 = {agent->token_sha256, agent->has_token ? hash : 0}};
}

static bool is_undecided(const char *verdict)
{
    for (enum lapse_guard_state state = LAPSE_GUARD_STARTING; state <= LAPSE_GUARD_FAILED; state++)
        if (strcmp(verdict, lapse_guard_state_name(state)) == 0)
            return true;
    return false;
}

lapse_result mcp_access_identify(struct mcp_access *access, struct mcp_agent *agent, struct lapse_error *error)
{
    struct lapse_guard_query query = mcp_query_of(agent, access->server, "connect");
    struct lapse_guard_decision decision;
    query.identity_only = query.dry_run = true;
    if (lapse_guard_check(access->point->guard, &query, &decision)) {
        memcpy(agent->subject, decision.subject, sizeof agent->subject);
        return lapse_ok();
    }
    if (is_undecided(decision.verdict))
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "the gateway cannot check access now: %s (%s). Retry in a few seconds",
                          reason_text(decision.verdict), decision.verdict);
    if (strcmp(decision.verdict, "LOCKED") == 0)
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "your identity, your login or this server is locked; contact an operator");
    return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                      "authentication failed: present a client certificate, or the token of an active grant on %s from "
                      "the client that it is bound to: %s (%s)",
                      access->server, reason_text(decision.verdict), decision.verdict);
}

/* --- Shares of the loop's time ------------------------------------------------------------------------------------ */

void mcp_access_charge(struct mcp_access *access, uint32_t owner, int64_t began_us)
{
    /* A limited charge covers the end of the interval, so that the interval itself does not repay it. */
    const int64_t now_us = clock_boot_us(), duration_us = min_i64(now_us - began_us, CHARGE_MAX_US);
    time_debts_charge(&access->debts, owner, now_us - duration_us, duration_us);
}

bool mcp_access_has_time(const struct mcp_access *access, uint32_t owner)
{
    return !time_debts_is_exhausted(&access->debts, owner, LIMIT_MCP_BURST_MS, clock_boot_us());
}

/* --- Uses --------------------------------------------------------------------------------------------------------- */

static void end_used_up(struct worker_job *job)
{
    struct mcp_uses *uses = CONTAINER_OF(job, struct mcp_uses, job);
    const struct lapse_use_args args = {.grant_id = uses->grant, .long_running = true};
    struct lapse_mutation ended;
    /* If this call fails, the used-up grant stays active until its deadline, but allows nothing. */
    if (!uses->access->closing &&
        lapse_is_ok(lapse_use(uses->access->client, &args, LIMIT_MCP_ACCESS_CALL_MS, &ended, NULL)))
        lapse_mutation_free(&ended);
    free(uses);
}

static void uses_enter(struct mcp_authz *authz)
{
    struct mcp_access *access = authz->access;
    struct mcp_uses *uses = LIST_FIRST(&access->uses);
    while (uses != NULL && strcmp(uses->grant, authz->grant.id) != 0)
        uses = LIST_NEXT(uses, entry);
    if (uses == NULL) {
        uses = mem_alloc(sizeof *uses);
        *uses = (struct mcp_uses){.job = {.run = end_used_up, .owner = authz->job.owner}, .access = access};
        memcpy(uses->grant, authz->grant.id, sizeof uses->grant);
        LIST_INSERT_HEAD(&access->uses, uses, entry);
    }
    uses->n++;
    authz->uses = uses;
}

static void uses_leave(struct mcp_authz *authz)
{
    struct mcp_uses *uses = authz->uses;
    if (uses == NULL)
        return;
    authz->uses = NULL;
    uses->used_up = uses->used_up || authz->is_last_use;
    if (--uses->n > 0)
        return;
    LIST_REMOVE(uses, entry);
    if (!uses->used_up || !worker_pool_submit(authz->access->spenders, &uses->job))
        free(uses);
}

/* --- State transitions -------------------------------------------------------------------------------------------- */

/* Thread-safe. */
static void make_ready(struct mcp_authz *authz)
{
    struct mcp_access *access = authz->access;
    pthread_mutex_lock(&access->lock);
    TAILQ_INSERT_TAIL(&access->ready, authz, entry);
    pthread_mutex_unlock(&access->lock);
    async_notify_send(&access->wake);
}

static void start_next_query(struct mcp_authz *authz)
{
    struct mcp_agent_state *known = authz->known;
    if (known == NULL || known->querying != authz)
        return;
    known->querying = TAILQ_FIRST(&known->queue);
    if (known->querying == NULL)
        return;
    TAILQ_REMOVE(&known->queue, known->querying, entry);
    known->querying->state = AUTHZ_NEW;
    make_ready(known->querying);
}

static void close_sessions(struct mcp_authz *authz, enum lapse_tool_call_outcome outcome, const char *advisory)
{
    const struct lapse_guard_session_result result = {
        .tool_call_outcome = outcome, .advisory = advisory, .companion = authz->token_session};
    mcp_renewal_set(authz, false);
    if (authz->session != NULL)
        lapse_guard_session_close(authz->session, &result);
    authz->session = authz->token_session = NULL;
}

static void destroy_authz(struct mcp_authz *authz)
{
    start_next_query(authz);
    uses_leave(authz);
    if (authz->known != NULL)
        mcp_agent_release(authz->access, authz->known);
    for (size_t i = 0; i < authz->n_listed; i++) {
        json_decref(authz->listed[i].entry);
        free(authz->listed[i].resource);
    }
    free(authz->listed);
    json_decref(authz->result);
    free(authz);
}

/* Reports the decision for one target of a tool call, if that target decides the whole call. The callback may free
 * `authz`. */
static void respond_to_call(struct mcp_authz *authz)
{
    struct mcp_authz_response *response = &authz->response;
    const int64_t now_us = clock_boot_us();
    if (response->outcome != MCP_UNLESS_UNKNOWN &&
        counters_count(&authz->access->point->counters, response->verdict, now_us - authz->began_us, now_us))
        log_info("denied", LOG_STR("reason", response->verdict), LOG_STR("subject", authz->agent.subject),
                 LOG_STR("resource", authz->target.resource), LOG_STR("action", authz->target.action),
                 LOG_STR("grant", authz->grant.id[0] != '\0' ? authz->grant.id : authz->request));
    if (strcmp(response->verdict, "DENIED") == 0)
        memcpy(authz->known->reported_denials[authz->known->n_reported_denials++ % MCP_AGENT_REPORTED_DENIALS],
               authz->request, sizeof authz->request);
    mcp_renewal_set(authz, authz->session != NULL);
    for (const struct mcp_authz *each = authz->first; each != NULL && authz->session != NULL; each = each->next)
        if (each->session == NULL)
            return;
    if (response->outcome == MCP_UNLESS_UNKNOWN && authz->first->awaits_resume)
        return;
    authz->first->awaits_resume = response->outcome == MCP_UNLESS_UNKNOWN;
    authz->callback(authz->arg, response);
}

/* The callback may free the authorization. */
static void respond(struct mcp_authz *authz)
{
    const bool is_permitted =
        authz->purpose == AUTHZ_FOR_CALL ? authz->session != NULL : authz->response.verdict == NULL;
    start_next_query(authz);
    authz->state = AUTHZ_DECIDED;
    if (authz->response.outcome != MCP_UNLESS_UNKNOWN)
        authz->response.outcome = is_permitted ? MCP_PERMITTED : MCP_NOT_PERMITTED;
    authz->response.text = is_permitted ? "" : authz->text;
    if (authz->purpose == AUTHZ_FOR_LIST) {
        mcp_list_finish(authz);
        authz->listed_callback(authz->arg);
    } else if (authz->purpose == AUTHZ_FOR_CALL) {
        respond_to_call(authz);
    } else {
        authz->callback(authz->arg, &authz->response);
    }
}

static void refuse_busy(struct mcp_authz *authz)
{
    mcp_authz_refuse(authz, "BUSY", "Too many calls are waiting for access at this gateway. Retry in a few seconds.");
    respond(authz);
}

static void run_job(struct worker_job *job)
{
    struct mcp_authz *authz = CONTAINER_OF(job, struct mcp_authz, job);
    static void (*const jobs[])(struct mcp_authz *) = {[AUTHZ_FOR_CALL] = mcp_cluster_find_grant,
                                                       [AUTHZ_FOR_LIST] = mcp_list_preview,
                                                       [AUTHZ_FOR_ADMISSION] = mcp_cluster_admit,
                                                       [AUTHZ_FOR_RENEWAL] = mcp_cluster_extend};
    /* Skip a call that has been freed in the meantime. No limit counts freed calls, so they must consume neither a
     * worker's time nor a use of a grant. */
    if (!authz->is_freed)
        (authz->state == AUTHZ_SPENDING ? mcp_cluster_spend : jobs[authz->purpose])(authz);
    make_ready(authz);
}

/* `state` is AUTHZ_QUERYING or AUTHZ_SPENDING. */
static void hand_to_worker(struct mcp_authz *authz, enum mcp_authz_state state)
{
    struct mcp_access *access = authz->access;
    const int64_t now_ms = clock_boot_ms();
    authz->state = state;
    authz->job.run = run_job;
    authz->job_until_ms = min_i64(now_ms, authz->wait_until_ms) + LIMIT_MCP_ACCESS_CALL_MS;
    if (state == AUTHZ_SPENDING)
        uses_enter(authz);
    if (now_ms >= authz->job_until_ms ||
        !worker_pool_submit(state == AUTHZ_SPENDING ? access->spenders : access->query_workers, &authz->job))
        refuse_busy(authz);
}

static void query_cluster(struct mcp_authz *authz)
{
    if (authz->known == NULL)
        authz->known = mcp_agent_hold(authz->access, &authz->agent);
    struct mcp_agent_state *known = authz->known;
    if (authz->purpose == AUTHZ_FOR_CALL)
        authz->grant.id[0] = '\0';
    if (known->querying != NULL && known->querying != authz) {
        authz->state = AUTHZ_QUEUED;
        /* Renewals precede all other queries, because a late extension stops a call or its server. */
        struct mcp_authz *next = authz->purpose == AUTHZ_FOR_RENEWAL ? TAILQ_FIRST(&known->queue) : NULL;
        while (next != NULL && next->purpose == AUTHZ_FOR_RENEWAL)
            next = TAILQ_NEXT(next, entry);
        if (next != NULL)
            TAILQ_INSERT_BEFORE(next, authz, entry);
        else
            TAILQ_INSERT_TAIL(&known->queue, authz, entry);
        return;
    }
    known->querying = authz;
    if ((authz->purpose == AUTHZ_FOR_CALL || authz->purpose == AUTHZ_FOR_ADMISSION) && authz->listed == NULL &&
        !authz->agent.has_token)
        mcp_list_whole_server(authz);
    memcpy(authz->reported_denials, known->reported_denials, sizeof authz->reported_denials);
    hand_to_worker(authz, AUTHZ_QUERYING);
}

/* --- The guard ---------------------------------------------------------------------------------------------------- */

/* Begins the call's sessions under `authz->grant`. If that is empty, the guard chooses a grant from the AI agent's
 * credentials, which for a token is the token's own grant. Returns the guard's verdict, and sets `authz->grant` to the
 * grant that it concerns. */
static const char *begin_sessions(struct mcp_authz *authz)
{
    struct lapse_guard *guard = authz->access->point->guard;
    const bool is_named = authz->grant.id[0] != '\0';
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    (void)snprintf(description, sizeof description, "%s %.*s", authz->target.action,
                   LIMIT_SESSION_DESCRIPTION - LIMIT_ACTION - 1, authz->target.resource);
    struct lapse_guard_session_options call = {
        .query = mcp_query_of(&authz->agent, authz->target.resource, authz->target.action),
        .grant = is_named ? authz->grant.id : NULL,
        .description = description,
        .data = authz->data,
        .unrecorded = authz->dry_run};
    struct lapse_guard_session_options token_session = {
        .query = call.query, .description = description, .data = authz->data, .unrecorded = true};
    struct lapse_guard_decision decision;
    call.query.dry_run = authz->dry_run;
    token_session.query.identity_only = token_session.query.dry_run = true;
    bool has_token_session = is_named && authz->agent.has_token;
    if (has_token_session && !lapse_guard_check(guard, &token_session.query, &decision))
        return decision.verdict;
    has_token_session = has_token_session && strcmp(decision.grant, authz->grant.id) != 0;
    if (has_token_session)
        call.query.token_sha256.len = 0;
    /* Another grant might belong to another task, or not count this use. A session whose query has the token needs no
     * pin, because it moves only to extensions. */
    call.pinned = has_token_session || authz->grant.counts_uses;
    if (!lapse_is_ok(lapse_guard_session_begin(guard, &call, &decision, &authz->session, NULL)))
        return "BUSY";
    memcpy(authz->grant.id, decision.grant, sizeof authz->grant.id);
    if (!decision.permit)
        return decision.verdict;
    const bool is_full = has_token_session && !lapse_is_ok(lapse_guard_session_begin(guard, &token_session, &decision,
                                                                                     &authz->token_session, NULL));
    if (is_full || !decision.permit) {
        close_sessions(authz, LAPSE_TOOL_CALL_NOT_SENT, NULL);
        return is_full ? "BUSY" : decision.verdict;
    }
    if (is_named && !authz->dry_run)
        lapse_guard_record_use(guard, authz->grant.id);
    return decision.verdict;
}

static void conclude_authz(struct mcp_authz *authz, const char *verdict)
{
    if (strcmp(verdict, "BUSY") == 0) {
        refuse_busy(authz);
        return;
    }
    if (authz->session != NULL)
        authz->response.verdict = verdict;
    else
        mcp_authz_refuse_as_guard(authz, verdict);
    respond(authz);
}

/* Returns true if querying the cluster would not change the verdict. */
static bool is_final(const struct mcp_authz *authz, const char *verdict)
{
    return authz->session != NULL || is_undecided(verdict) || strcmp(verdict, "LOCKED") == 0 ||
           strcmp(verdict, "UNKNOWN_TOKEN") == 0 || strcmp(verdict, "BUSY") == 0;
}

static bool must_spend(const struct mcp_authz *authz)
{
    return authz->grant.counts_uses && !authz->dry_run;
}

/* Returns true if the grant that the guard would use expires too soon to be extended during the call. The grant of a
 * token is not tested, because the gateway cannot replace it. */
static bool is_grant_expiring(const struct mcp_authz *authz)
{
    struct lapse_guard *guard = authz->access->point->guard;
    struct lapse_guard_session_options trial = {
        .query = mcp_query_of(&authz->agent, authz->target.resource, authz->target.action),
        .grant = authz->grant.id,
        .pinned = true,
        .unrecorded = true};
    struct lapse_guard_decision found, decision;
    struct lapse_guard_session *session;
    struct lapse_guard_session_status status;
    if (!authz->requests || authz->dry_run || (authz->agent.has_token && authz->grant.id[0] == '\0'))
        return false;
    trial.query.dry_run = true;
    trial.query.token_sha256.len = 0;
    if (!authz->agent.has_token) {
        (void)lapse_guard_check(guard, &trial.query, &found);
        trial.grant = found.grant;
    }
    if (trial.grant[0] == '\0' || !lapse_is_ok(lapse_guard_session_begin(guard, &trial, &decision, &session, NULL)) ||
        session == NULL)
        return false;
    lapse_guard_session_get_status(session, &status);
    lapse_guard_session_close(session, NULL);
    return status.left_ms < mcp_renewal_start_ms(authz->duration_ms);
}

static void try_guard(struct mcp_authz *authz)
{
    struct mcp_known_grant *known = authz->agent.has_token ? mcp_agent_grant(authz->known, &authz->target) : NULL;
    authz->grant = known != NULL ? *known : (struct mcp_known_grant){.id = ""};
    const char *verdict = is_grant_expiring(authz) ? "PAST_DEADLINE"
                          : must_spend(authz)      ? "USE_REQUIRED"
                                                   : begin_sessions(authz);
    if (strcmp(verdict, "USE_REQUIRED") == 0) {
        authz->grant.counts_uses = true;
        if (must_spend(authz) && strcmp(authz->grant.id, authz->refused_use_grant) != 0) {
            start_next_query(authz);
            hand_to_worker(authz, AUTHZ_SPENDING);
            return;
        }
        verdict = must_spend(authz) ? "USED_UP" : begin_sessions(authz);
    }
    if (is_final(authz, verdict)) {
        conclude_authz(authz, verdict);
        return;
    }
    if (known != NULL)
        known->id[0] = '\0';
    query_cluster(authz);
}

/* --- Waiting ------------------------------------------------------------------------------------------------------ */

static void on_timer(uv_timer_t *timer)
{
    struct mcp_access *access = timer->data;
    for (struct mcp_authz *authz; (authz = TAILQ_FIRST(&access->waiting)) != NULL;) {
        TAILQ_REMOVE(&access->waiting, authz, entry);
        const bool is_over = !authz->awaits_expiry && clock_boot_ms() >= authz->wait_until_ms;
        authz->awaits_expiry = false;
        authz->response.verdict = is_over ? "PENDING" : NULL;
        authz->state = AUTHZ_NEW;
        make_ready(authz);
    }
}

/* Schedules the access decision to restart within APPROVAL_POLL_MS. */
static void retry_later(struct mcp_authz *authz)
{
    struct mcp_access *access = authz->access;
    start_next_query(authz);
    authz->state = AUTHZ_WAITING;
    TAILQ_INSERT_TAIL(&access->waiting, authz, entry);
    if (!uv_is_active((uv_handle_t *)&access->timer))
        CHECK(uv_timer_start(&access->timer, on_timer, APPROVAL_POLL_MS, 0) == 0);
}

static void wait_for_approver(struct mcp_authz *authz)
{
    struct mcp_access *access = authz->access;
    struct mcp_authz_queue *queue = &authz->known->queue;
    /* The AI agent's queued calls for the same resource and action share this request. */
    for (struct mcp_authz *other = TAILQ_FIRST(queue), *next; other != NULL; other = next) {
        next = TAILQ_NEXT(other, entry);
        if (other->purpose != AUTHZ_FOR_CALL || other->dry_run ||
            strcmp(other->target.action, authz->target.action) != 0 ||
            strcmp(other->target.resource, authz->target.resource) != 0)
            continue;
        memcpy(other->request, authz->request, sizeof other->request);
        memcpy(other->text, authz->text, sizeof other->text);
        other->state = AUTHZ_WAITING;
        TAILQ_REMOVE(queue, other, entry);
        TAILQ_INSERT_TAIL(&access->waiting, other, entry);
    }
    retry_later(authz);
}

/* --- Results of workers ------------------------------------------------------------------------------------------- */

static void after_query(struct mcp_authz *authz)
{
    struct mcp_agent_state *known = authz->known;
    if (authz->response.verdict != NULL && strcmp(authz->response.verdict, "PENDING") == 0 &&
        clock_boot_ms() < authz->wait_until_ms) {
        wait_for_approver(authz);
        return;
    }
    if (authz->awaits_expiry) {
        retry_later(authz);
        return;
    }
    if (authz->purpose == AUTHZ_FOR_RENEWAL && authz->response.verdict == NULL) {
        /* Later calls use the extension. Under the old grant, each of them would be retained and renewed separately. */
        struct mcp_known_grant *old = mcp_agent_grant(known, &authz->target);
        if (old != NULL)
            *old = authz->grant;
    }
    if (authz->response.verdict != NULL || authz->purpose != AUTHZ_FOR_CALL) {
        respond(authz);
        return;
    }
    if (authz->agent.has_token)
        known->grants[known->n_remembered++ % ARRAY_LEN(known->grants)] = authz->grant;
    /* Keep the AI agent's other calls queued, so that this call gets a use of the grant that it requested. */
    if (must_spend(authz))
        hand_to_worker(authz, AUTHZ_SPENDING);
    else
        conclude_authz(authz, begin_sessions(authz));
}

static void after_spending(struct mcp_authz *authz)
{
    const bool in_vain = strcmp(authz->grant.id, authz->refused_use_grant) == 0;
    struct mcp_known_grant *known = authz->known == NULL ? NULL : mcp_agent_grant(authz->known, &authz->target);
    if ((in_vain || authz->is_last_use) && known != NULL && strcmp(known->id, authz->grant.id) == 0)
        known->id[0] = '\0';
    if (authz->response.verdict != NULL) {
        respond(authz);
    } else if (in_vain) {
        uses_leave(authz);
        query_cluster(authz);
    } else {
        conclude_authz(authz, begin_sessions(authz));
    }
}

static void step_authz(struct mcp_authz *authz)
{
    if (authz->is_freed)
        destroy_authz(authz);
    else if (authz->state == AUTHZ_QUERYING)
        after_query(authz);
    else if (authz->state == AUTHZ_SPENDING)
        after_spending(authz);
    else if (authz->response.verdict != NULL)
        respond(authz);
    else if (authz->purpose != AUTHZ_FOR_CALL)
        query_cluster(authz);
    else
        try_guard(authz);
}

/* Processes only the pending decisions that are ready now, so that the loop's other work is not starved. */
static void on_wake(struct async_notify *wake)
{
    struct mcp_access *access = CONTAINER_OF(wake, struct mcp_access, wake);
    struct mcp_authz_queue ready = TAILQ_HEAD_INITIALIZER(ready);
    pthread_mutex_lock(&access->lock);
    TAILQ_CONCAT(&ready, &access->ready, entry);
    pthread_mutex_unlock(&access->lock);
    for (struct mcp_authz *authz; (authz = TAILQ_FIRST(&ready)) != NULL;) {
        const uint32_t owner = authz->job.owner;
        const int64_t began_us = clock_boot_us();
        TAILQ_REMOVE(&ready, authz, entry);
        step_authz(authz);
        mcp_access_charge(access, owner, began_us);
    }
}

/* --- Authorizations ----------------------------------------------------------------------------------------------- */

struct mcp_authz *mcp_authz_new(struct mcp_access *access, enum mcp_authz_purpose purpose,
                                const struct mcp_agent *agent, void *arg)
{
    struct mcp_authz *authz = mem_calloc(1, sizeof *authz);
    authz->access = access;
    authz->purpose = purpose;
    authz->agent = *agent;
    authz->job.owner = fair_queue_owner(slice_str(agent->subject));
    authz->arg = arg;
    authz->began_us = clock_boot_us();
    authz->wait_until_ms = clock_boot_ms() + access->config.wait_ms;
    authz->requests = access->config.requests;
    authz->duration_ms = access->config.duration_ms;
    if (agent->has_token)
        authz->known = mcp_agent_hold(access, agent);
    make_ready(authz);
    return authz;
}

/* Removes a string for approvers, such as the reason, from a call. Copies the string to `out` as one line without
 * hidden characters, truncated to fit. */
static void extract_text(json_t *params, const char *argument, const char *meta, char *out, size_t size)
{
    json_t *arguments = json_object_get(params, "arguments"), *metas = json_object_get(params, "_meta");
    const json_t *given = json_object_get(arguments, argument);
    given = json_exact_is_string(given) && json_string_length(given) > 0 ? given : json_object_get(metas, meta);
    given = json_exact_is_string(given) ? given : NULL;
    struct slice rest = slice_of(json_string_value(given), json_string_length(given));
    size_t len = 0;
    while (rest.len > 0) {
        char escaped[TEXT_ESCAPED_SIZE];
        if (text_is_space(text_escape_next(&rest, escaped)))
            memcpy(escaped, " ", sizeof " ");
        if (len + strlen(escaped) >= size)
            break;
        len = (size_t)(stpcpy(out + len, escaped) - out);
    }
    if (text_is_blank(slice_str(out)))
        out[0] = '\0';
    (void)json_object_del(arguments, argument);
    (void)json_object_del(metas, meta);
}

/* Creates the pending decision for one target of a call. It copies the AI agent's reason from `previous`, unless that
 * is NULL. */
static struct mcp_authz *add_target(struct mcp_access *access, const struct mcp_authz_request *request,
                                    struct mcp_authz *previous, mcp_authz_response_cb callback, void *arg)
{
    struct mcp_authz *authz = mcp_authz_new(access, AUTHZ_FOR_CALL, request->agent, arg);
    authz->callback = callback;
    authz->data = request->data;
    authz->dry_run = request->dry_run;
    /* A resource always counts as offered by the server, because no list contains all valid URIs. */
    authz->is_offered = request->kind == MCP_RESOURCE;
    authz->first = previous == NULL ? authz : previous->first;
    if (previous == NULL) {
        extract_text(request->params, MCP_REASON_ARGUMENT, MCP_REASON_META, authz->reason, sizeof authz->reason);
        extract_text(request->params, MCP_TICKET_ARGUMENT, MCP_TICKET_META, authz->ticket, sizeof authz->ticket);
    } else {
        memcpy(authz->reason, previous->reason, sizeof authz->reason);
        memcpy(authz->ticket, previous->ticket, sizeof authz->ticket);
        previous->next = authz;
    }
    return authz;
}

struct mcp_authz *mcp_access_authorize(struct mcp_access *access, const struct mcp_authz_request *request,
                                       mcp_authz_response_cb callback, void *arg)
{
    struct mcp_authz *authz = add_target(access, request, NULL, callback, arg);
    struct mcp_targets targets;
    struct lapse_error error;
    const bool is_valid = lapse_is_ok(mcp_targets_of_call(&access->config.mappings, access->server, request->kind,
                                                          request->params, &targets, &error));
    if (!is_valid)
        mcp_authz_refuse(authz, "BAD_VALUE", "The call is invalid: %s.", error.message);
    for (uint32_t i = 0; is_valid && i < targets.n; i++) {
        authz = i == 0 ? authz : add_target(access, request, authz, callback, arg);
        authz->target = targets.items[i];
    }
    free(targets.items);
    return authz->first;
}

struct mcp_authz *mcp_access_admit(struct mcp_access *access, const struct mcp_agent *agent,
                                   mcp_authz_response_cb callback, void *arg)
{
    struct mcp_authz *authz = mcp_authz_new(access, AUTHZ_FOR_ADMISSION, agent, arg);
    authz->callback = callback;
    return authz;
}

void mcp_authz_resume(struct mcp_authz *first, bool is_offered)
{
    first->awaits_resume = false;
    for (struct mcp_authz *authz = first; authz != NULL; authz = authz->next) {
        if (authz->state != AUTHZ_DECIDED || authz->response.outcome != MCP_UNLESS_UNKNOWN)
            continue;
        authz->is_offered = is_offered;
        authz->response = (struct mcp_authz_response){0};
        if (!is_offered)
            mcp_authz_refuse(authz, "UNKNOWN_NAME",
                             "The server does not offer this name. Check the spelling against the server's list.");
        authz->state = AUTHZ_NEW;
        authz->wait_until_ms = max_i64(authz->wait_until_ms, clock_boot_ms());
        make_ready(authz);
    }
}

size_t mcp_authz_size(const struct mcp_authz *authz)
{
    size_t size = 0;
    for (; authz != NULL; authz = authz->next)
        size += sizeof *authz;
    return size;
}

bool mcp_authz_may_pass(const struct mcp_authz *authz)
{
    while (authz != NULL && authz->session != NULL && lapse_guard_session_is_valid(authz->session) &&
           (authz->token_session == NULL || lapse_guard_session_is_valid(authz->token_session)))
        authz = authz->next;
    return authz == NULL;
}

/* Replaces `earliest` with the session's status if the session loses access earlier. Accepts a NULL session. */
static void keep_earliest(struct lapse_guard_session *session, struct lapse_guard_session_status *earliest)
{
    struct lapse_guard_session_status status;
    if (session == NULL)
        return;
    lapse_guard_session_get_status(session, &status);
    if (status.end_reason != NULL || status.left_ms < earliest->left_ms)
        *earliest = status;
}

struct lapse_guard_session_status mcp_authz_get_status(const struct mcp_authz *authz)
{
    struct lapse_guard_session_status status = {.left_ms = INT64_MAX};
    for (; authz != NULL; authz = authz->next) {
        keep_earliest(authz->session, &status);
        keep_earliest(authz->token_session, &status);
    }
    return status;
}

void mcp_authz_set_running(struct mcp_authz *authz, bool is_running)
{
    for (; authz != NULL; authz = authz->next)
        mcp_renewal_set(authz, is_running);
}

void mcp_authz_report_failure(struct mcp_authz *authz, const char *reason)
{
    for (; authz != NULL; authz = authz->next) {
        lapse_guard_session_failed(authz->session, reason);
        if (authz->token_session != NULL)
            lapse_guard_session_failed(authz->token_session, reason);
    }
}

void mcp_authz_report_unconfirmed(struct mcp_authz *authz, const char *advisory)
{
    struct lapse_guard_session_result result = {
        .failure = GUARD_CANCEL_REQUESTED, .tool_call_outcome = LAPSE_TOOL_CALL_CANCEL_REQUESTED, .advisory = advisory};
    for (const struct mcp_authz *each = authz; each != NULL; each = each->next) {
        result.companion = each->token_session;
        guard_session_finish_record(each->session, &result);
    }
    mcp_authz_report_failure(authz, result.failure);
}

void mcp_authz_close_sessions(struct mcp_authz *authz, enum lapse_tool_call_outcome outcome, const char *advisory)
{
    for (; authz != NULL; authz = authz->next)
        close_sessions(authz, outcome, advisory);
}

static void free_authz(struct mcp_authz *authz)
{
    /* Close the sessions that are already open, because another target of the call may have been refused. */
    close_sessions(authz, LAPSE_TOOL_CALL_NOT_SENT, NULL);
    if (authz->state == AUTHZ_QUEUED) {
        TAILQ_REMOVE(&authz->known->queue, authz, entry);
    } else if (authz->state == AUTHZ_WAITING) {
        TAILQ_REMOVE(&authz->access->waiting, authz, entry);
    } else if (authz->state != AUTHZ_DECIDED) {
        authz->is_freed = true;
        return;
    }
    destroy_authz(authz);
}

void mcp_authz_free(struct mcp_authz *authz)
{
    for (struct mcp_authz *next; authz != NULL; authz = next) {
        next = authz->next;
        free_authz(authz);
    }
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

lapse_result mcp_access_new(struct enforcement_point *point, const char *server, const struct mcp_access_config *config,
                            struct mcp_access **out, struct lapse_error *error)
{
    const struct lapse_client_options options = point_client_options(point->config);
    struct mcp_access *access = mem_calloc(1, sizeof *access);
    lapse_result result = lapse_client_new(&options, &access->client, error);
    if (lapse_is_ok(result) && !async_notify_init(&access->wake, &point->loop, on_wake))
        result = lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "out of file descriptors; raise the limit on open files");
    if (!lapse_is_ok(result)) {
        lapse_client_free(access->client);
        free(access);
        return result;
    }
    access->point = point;
    access->config = *config;
    (void)snprintf(access->server, sizeof access->server, "mcp/%s", server);
    access->query_workers = worker_pool_new(LIMIT_MCP_ACCESS_WORKERS, LIMIT_AGENT_WAITING);
    access->spenders = worker_pool_new(LIMIT_MCP_ACCESS_WORKERS, LIMIT_AGENT_WAITING);
    CHECK(pthread_mutex_init(&access->lock, NULL) == 0 && uv_timer_init(&point->loop, &access->timer) == 0 &&
          uv_timer_init(&point->loop, &access->renewal_timer) == 0);
    access->timer.data = access->renewal_timer.data = access;
    TAILQ_INIT(&access->ready);
    TAILQ_INIT(&access->waiting);
    TAILQ_INIT(&access->idle);
    *out = access;
    return lapse_ok();
}

void mcp_access_configure(struct mcp_access *access, const struct mcp_access_config *config)
{
    access->config = *config;
}

void mcp_access_renewed(struct mcp_access *access)
{
    client_renew(access->client);
}

void mcp_access_close(struct mcp_access *access)
{
    if (access == NULL)
        return;
    access->closing = true;
    worker_pool_end(access->query_workers);
    worker_pool_end(access->spenders);
    on_wake(&access->wake);
    async_notify_close(&access->wake, NULL);
    uv_close((uv_handle_t *)&access->timer, NULL);
    uv_close((uv_handle_t *)&access->renewal_timer, NULL);
}

void mcp_access_free(struct mcp_access *access)
{
    if (access == NULL)
        return;
    mcp_agents_free(access);
    worker_pool_free(access->query_workers);
    worker_pool_free(access->spenders);
    lapse_client_free(access->client);
    CHECK(pthread_mutex_destroy(&access->lock) == 0);
    free(access);
}
