/* The life cycle of an access request (struct mcp_ask). access_internal.h has its state diagram.
 *
 * Only the guard permits a tool call, on the loop, in the same step that invokes the callback. A worker only selects
 * the grant that the guard then checks. No revocation can therefore occur between the check and the start of the
 * session. */
#include "client/enforce/mcp/access.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/text.h"
#include "client/lib/client.h"
#include "client/enforce/mcp/access_internal.h"
#include "client/enforce/mcp/json_exact.h"
#include "client/enforce/mcp/limits.h"
#include "proto/grant/reasons.h"
#include "client/enforce/common/limits.h"

/* Interval at which a call that waits for an approver polls the cluster. Guards receive no events about pending
 * requests. */
#define APPROVAL_POLL_MS 500

/* ---- Settings */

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
    mcp_access_config_default(config);
    parts[0] = (struct settings_part){access_settings, config};
    parts[1] = mcp_mappings_part(&config->mappings);
}

void mcp_access_config_default(struct mcp_access_config *config)
{
    settings_set_defaults(access_settings, config);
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

/* ---- Uses */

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

static void uses_enter(struct mcp_ask *ask)
{
    struct mcp_access *access = ask->access;
    struct mcp_uses *uses = LIST_FIRST(&access->uses);
    while (uses != NULL && strcmp(uses->grant, ask->grant.id) != 0)
        uses = LIST_NEXT(uses, entry);
    if (uses == NULL) {
        uses = mem_alloc(sizeof *uses);
        *uses = (struct mcp_uses){.job.run = end_used_up, .access = access};
        memcpy(uses->grant, ask->grant.id, sizeof uses->grant);
        LIST_INSERT_HEAD(&access->uses, uses, entry);
    }
    uses->n++;
    ask->uses = uses;
}

static void uses_leave(struct mcp_ask *ask)
{
    struct mcp_uses *uses = ask->uses;
    if (uses == NULL)
        return;
    ask->uses = NULL;
    uses->used_up = uses->used_up || ask->is_last_use;
    if (--uses->n > 0)
        return;
    LIST_REMOVE(uses, entry);
    if (!uses->used_up || !worker_pool_submit(ask->access->spenders, &uses->job))
        free(uses);
}

/* --- State transitions -------------------------------------------------------------------------------------------- */

/* Thread-safe. */
static void make_ready(struct mcp_ask *ask)
{
    struct mcp_access *access = ask->access;
    pthread_mutex_lock(&access->lock);
    TAILQ_INSERT_TAIL(&access->ready, ask, entry);
    pthread_mutex_unlock(&access->lock);
    async_notify_send(&access->wake);
}

static void pass_turn(struct mcp_ask *ask)
{
    struct mcp_agent_state *known = ask->known;
    if (known == NULL || known->turn != ask)
        return;
    known->turn = TAILQ_FIRST(&known->queue);
    if (known->turn == NULL)
        return;
    TAILQ_REMOVE(&known->queue, known->turn, entry);
    known->turn->state = ASK_NEW;
    make_ready(known->turn);
}

static void close_sessions(struct mcp_ask *ask, enum lapse_tool_call_outcome outcome, const char *advisory)
{
    const struct lapse_guard_session_result result = {
        .tool_call_outcome = outcome, .advisory = advisory, .companion = ask->token_session};
    mcp_renewal_set(ask, false);
    if (ask->session != NULL)
        lapse_guard_session_close(ask->session, &result);
    ask->session = ask->token_session = NULL;
}

static void destroy_ask(struct mcp_ask *ask)
{
    pass_turn(ask);
    uses_leave(ask);
    if (ask->known != NULL)
        mcp_agent_release(ask->access, ask->known);
    for (size_t i = 0; i < ask->n_listed; i++) {
        json_decref(ask->listed[i].entry);
        free(ask->listed[i].resource);
    }
    free(ask->listed);
    json_decref(ask->result);
    free(ask);
}

/* Reports the decision for one target of a tool call, if that target decides the whole call. The callback may free
 * `ask`. */
static void answer_call(struct mcp_ask *ask)
{
    struct mcp_answer *response = &ask->response;
    const int64_t now_us = clock_boot_us();
    if (response->outcome != MCP_UNLESS_UNKNOWN &&
        counters_count(&ask->access->point->counters, response->verdict, now_us - ask->began_us, now_us))
        log_info("denied", LOG_STR("reason", response->verdict), LOG_STR("subject", ask->agent.subject),
                 LOG_STR("resource", ask->target.resource), LOG_STR("action", ask->target.action),
                 LOG_STR("grant", ask->grant.id[0] != '\0' ? ask->grant.id : ask->request));
    if (strcmp(response->verdict, "DENIED") == 0)
        memcpy(ask->known->reported_denials[ask->known->n_reported_denials++ % MCP_AGENT_REPORTED_DENIALS],
               ask->request, sizeof ask->request);
    mcp_renewal_set(ask, ask->session != NULL);
    for (const struct mcp_ask *each = ask->first; each != NULL && ask->session != NULL; each = each->next)
        if (each->session == NULL)
            return;
    if (response->outcome == MCP_UNLESS_UNKNOWN && ask->first->awaits_resume)
        return;
    ask->first->awaits_resume = response->outcome == MCP_UNLESS_UNKNOWN;
    ask->callback(ask->arg, response);
}

/* The callback may free the ask. */
static void answer(struct mcp_ask *ask)
{
    const bool is_permitted = ask->purpose == ASK_FOR_CALL ? ask->session != NULL : ask->response.verdict == NULL;
    pass_turn(ask);
    ask->state = ASK_ANSWERED;
    if (ask->response.outcome != MCP_UNLESS_UNKNOWN)
        ask->response.outcome = is_permitted ? MCP_PERMITTED : MCP_NOT_PERMITTED;
    ask->response.text = is_permitted ? "" : ask->text;
    if (ask->purpose == ASK_FOR_LIST) {
        mcp_list_finish(ask);
        ask->listed_callback(ask->arg);
    } else if (ask->purpose == ASK_FOR_CALL) {
        answer_call(ask);
    } else {
        ask->callback(ask->arg, &ask->response);
    }
}

static void refuse_busy(struct mcp_ask *ask)
{
    mcp_ask_refuse(ask, "BUSY", "Too many calls are waiting for access at this gateway. Retry in a few seconds.");
    answer(ask);
}

static void run_job(struct worker_job *job)
{
    struct mcp_ask *ask = CONTAINER_OF(job, struct mcp_ask, job);
    static void (*const jobs[])(struct mcp_ask *) = {[ASK_FOR_CALL] = mcp_cluster_find_grant,
                                                     [ASK_FOR_LIST] = mcp_list_preview,
                                                     [ASK_FOR_ADMISSION] = mcp_cluster_admit,
                                                     [ASK_FOR_RENEWAL] = mcp_cluster_extend};
    /* Skip a call that has been freed in the meantime. No limit counts freed calls, so they must consume neither a
     * worker's time nor a use of a grant. */
    if (!ask->is_freed)
        (ask->state == ASK_SPENDING ? mcp_cluster_spend : jobs[ask->purpose])(ask);
    make_ready(ask);
}

/* `state` is ASK_ASKING or ASK_SPENDING. */
static void hand_to_worker(struct mcp_ask *ask, enum mcp_ask_state state)
{
    struct mcp_access *access = ask->access;
    const int64_t now_ms = clock_boot_ms();
    ask->state = state;
    ask->job.run = run_job;
    ask->job_until_ms = min_i64(now_ms, ask->wait_until_ms) + LIMIT_MCP_ACCESS_CALL_MS;
    if (state == ASK_SPENDING)
        uses_enter(ask);
    if (now_ms >= ask->job_until_ms ||
        !worker_pool_submit(state == ASK_SPENDING ? access->spenders : access->askers, &ask->job))
        refuse_busy(ask);
}

static void query_cluster(struct mcp_ask *ask)
{
    if (ask->known == NULL)
        ask->known = mcp_agent_hold(ask->access, &ask->agent);
    struct mcp_agent_state *known = ask->known;
    if (ask->purpose == ASK_FOR_CALL)
        ask->grant.id[0] = '\0';
    if (known->turn != NULL && known->turn != ask) {
        ask->state = ASK_QUEUED;
        TAILQ_INSERT_TAIL(&known->queue, ask, entry);
        return;
    }
    known->turn = ask;
    if ((ask->purpose == ASK_FOR_CALL || ask->purpose == ASK_FOR_ADMISSION) && ask->listed == NULL &&
        !ask->agent.has_token)
        mcp_list_whole_server(ask);
    memcpy(ask->reported_denials, known->reported_denials, sizeof ask->reported_denials);
    hand_to_worker(ask, ASK_ASKING);
}

/* ---- The guard */

/* Begins the call's sessions under `ask->grant`. If that is empty, the guard chooses a grant from the AI agent's
 * credentials, which for a token is the token's own grant. Returns the guard's verdict, and sets `ask->grant` to the
 * grant that it concerns. */
static const char *begin_sessions(struct mcp_ask *ask)
{
    struct lapse_guard *guard = ask->access->point->guard;
    const bool is_named = ask->grant.id[0] != '\0';
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    (void)snprintf(description, sizeof description, "%s %.*s", ask->target.action,
                   LIMIT_SESSION_DESCRIPTION - LIMIT_ACTION - 1, ask->target.resource);
    /* Pin the session to its grant, because another grant might belong to another task or not count this use. */
    struct lapse_guard_session_options call = {.query =
                                                   mcp_query_of(&ask->agent, ask->target.resource, ask->target.action),
                                               .grant = is_named ? ask->grant.id : NULL,
                                               .description = description,
                                               .data = ask->data,
                                               .pinned = ask->agent.has_token || ask->grant.counts_uses,
                                               .unrecorded = ask->dry_run};
    struct lapse_guard_session_options token_session = {
        .query = call.query, .description = description, .data = ask->data, .pinned = true, .unrecorded = true};
    struct lapse_guard_decision decision;
    call.query.dry_run = ask->dry_run;
    token_session.query.identity_only = token_session.query.dry_run = true;
    bool has_token_session = is_named && ask->agent.has_token;
    if (has_token_session && !lapse_guard_check(guard, &token_session.query, &decision))
        return decision.verdict;
    has_token_session = has_token_session && strcmp(decision.grant, ask->grant.id) != 0;
    if (has_token_session)
        call.query.token_sha256.len = 0;
    if (!lapse_is_ok(lapse_guard_session_begin(guard, &call, &decision, &ask->session, NULL)))
        return "BUSY";
    memcpy(ask->grant.id, decision.grant, sizeof ask->grant.id);
    if (!decision.permit)
        return decision.verdict;
    const bool is_full = has_token_session && !lapse_is_ok(lapse_guard_session_begin(guard, &token_session, &decision,
                                                                                     &ask->token_session, NULL));
    if (is_full || !decision.permit) {
        close_sessions(ask, LAPSE_TOOL_CALL_NOT_SENT, NULL);
        return is_full ? "BUSY" : decision.verdict;
    }
    if (is_named && !ask->dry_run)
        lapse_guard_record_use(guard, ask->grant.id);
    return decision.verdict;
}

static void conclude_ask(struct mcp_ask *ask, const char *verdict)
{
    if (strcmp(verdict, "BUSY") == 0) {
        refuse_busy(ask);
        return;
    }
    if (ask->session != NULL)
        ask->response.verdict = verdict;
    else
        mcp_ask_refuse_as_guard(ask, verdict);
    answer(ask);
}

/* Returns true if querying the cluster would not change the verdict. */
static bool is_final(const struct mcp_ask *ask, const char *verdict)
{
    return ask->session != NULL || is_undecided(verdict) || strcmp(verdict, "LOCKED") == 0 ||
           strcmp(verdict, "UNKNOWN_TOKEN") == 0 || strcmp(verdict, "BUSY") == 0;
}

static bool must_spend(const struct mcp_ask *ask)
{
    return ask->grant.counts_uses && !ask->dry_run;
}

/* Returns true if the grant that the guard would use expires too soon to be extended during the call. The grant of a
 * token is not tested, because the gateway cannot replace it. */
static bool is_grant_expiring(const struct mcp_ask *ask)
{
    struct lapse_guard *guard = ask->access->point->guard;
    struct lapse_guard_session_options trial = {.query =
                                                    mcp_query_of(&ask->agent, ask->target.resource, ask->target.action),
                                                .grant = ask->grant.id,
                                                .pinned = true,
                                                .unrecorded = true};
    struct lapse_guard_decision found, decision;
    struct lapse_guard_session *session;
    struct lapse_guard_session_status status;
    if (!ask->requests || ask->dry_run || (ask->agent.has_token && ask->grant.id[0] == '\0'))
        return false;
    trial.query.dry_run = true;
    trial.query.token_sha256.len = 0;
    if (!ask->agent.has_token) {
        (void)lapse_guard_check(guard, &trial.query, &found);
        trial.grant = found.grant;
    }
    if (trial.grant[0] == '\0' || !lapse_is_ok(lapse_guard_session_begin(guard, &trial, &decision, &session, NULL)) ||
        session == NULL)
        return false;
    lapse_guard_session_get_status(session, &status);
    lapse_guard_session_close(session, NULL);
    return status.left_ms < mcp_renewal_start_ms(ask->duration_ms);
}

static void try_guard(struct mcp_ask *ask)
{
    struct mcp_known_grant *known = ask->agent.has_token ? mcp_agent_grant(ask->known, &ask->target) : NULL;
    ask->grant = known != NULL ? *known : (struct mcp_known_grant){.id = ""};
    const char *verdict = is_grant_expiring(ask) ? "PAST_DEADLINE"
                          : must_spend(ask)      ? "USE_REQUIRED"
                                                 : begin_sessions(ask);
    if (strcmp(verdict, "USE_REQUIRED") == 0) {
        ask->grant.counts_uses = true;
        if (must_spend(ask) && strcmp(ask->grant.id, ask->refused_use_grant) != 0) {
            pass_turn(ask);
            hand_to_worker(ask, ASK_SPENDING);
            return;
        }
        verdict = must_spend(ask) ? "USED_UP" : begin_sessions(ask);
    }
    if (is_final(ask, verdict)) {
        conclude_ask(ask, verdict);
        return;
    }
    if (known != NULL)
        known->id[0] = '\0';
    query_cluster(ask);
}

/* ---- Waiting */

static void on_timer(uv_timer_t *timer)
{
    struct mcp_access *access = timer->data;
    for (struct mcp_ask *ask; (ask = TAILQ_FIRST(&access->waiting)) != NULL;) {
        TAILQ_REMOVE(&access->waiting, ask, entry);
        const bool is_over = !ask->awaits_expiry && clock_boot_ms() >= ask->wait_until_ms;
        ask->awaits_expiry = false;
        ask->response.verdict = is_over ? "PENDING" : NULL;
        ask->state = ASK_NEW;
        make_ready(ask);
    }
}

/* Schedules the access decision to restart within APPROVAL_POLL_MS. */
static void retry_later(struct mcp_ask *ask)
{
    struct mcp_access *access = ask->access;
    pass_turn(ask);
    ask->state = ASK_WAITING;
    TAILQ_INSERT_TAIL(&access->waiting, ask, entry);
    if (!uv_is_active((uv_handle_t *)&access->timer))
        CHECK(uv_timer_start(&access->timer, on_timer, APPROVAL_POLL_MS, 0) == 0);
}

static void wait_for_approver(struct mcp_ask *ask)
{
    struct mcp_access *access = ask->access;
    struct mcp_asks *queue = &ask->known->queue;
    /* The AI agent's queued calls for the same resource and action share this request. */
    for (struct mcp_ask *other = TAILQ_FIRST(queue), *next; other != NULL; other = next) {
        next = TAILQ_NEXT(other, entry);
        if (other->purpose != ASK_FOR_CALL || other->dry_run || strcmp(other->target.action, ask->target.action) != 0 ||
            strcmp(other->target.resource, ask->target.resource) != 0)
            continue;
        memcpy(other->request, ask->request, sizeof other->request);
        memcpy(other->text, ask->text, sizeof other->text);
        other->state = ASK_WAITING;
        TAILQ_REMOVE(queue, other, entry);
        TAILQ_INSERT_TAIL(&access->waiting, other, entry);
    }
    retry_later(ask);
}

/* --- Results of workers ------------------------------------------------------------------------------------------- */

static void after_asking(struct mcp_ask *ask)
{
    struct mcp_agent_state *known = ask->known;
    if (ask->response.verdict != NULL && strcmp(ask->response.verdict, "PENDING") == 0 &&
        clock_boot_ms() < ask->wait_until_ms) {
        wait_for_approver(ask);
        return;
    }
    if (ask->awaits_expiry) {
        retry_later(ask);
        return;
    }
    if (ask->response.verdict != NULL || ask->purpose != ASK_FOR_CALL) {
        answer(ask);
        return;
    }
    if (ask->agent.has_token)
        known->grants[known->n_remembered++ % ARRAY_LEN(known->grants)] = ask->grant;
    /* Keep the AI agent's other calls queued, so that this call gets a use of the grant that it requested. */
    if (must_spend(ask))
        hand_to_worker(ask, ASK_SPENDING);
    else
        conclude_ask(ask, begin_sessions(ask));
}

static void after_spending(struct mcp_ask *ask)
{
    const bool in_vain = strcmp(ask->grant.id, ask->refused_use_grant) == 0;
    struct mcp_known_grant *known = ask->known == NULL ? NULL : mcp_agent_grant(ask->known, &ask->target);
    if ((in_vain || ask->is_last_use) && known != NULL && strcmp(known->id, ask->grant.id) == 0)
        known->id[0] = '\0';
    if (ask->response.verdict != NULL) {
        answer(ask);
    } else if (in_vain) {
        uses_leave(ask);
        query_cluster(ask);
    } else {
        conclude_ask(ask, begin_sessions(ask));
    }
}

static void step_ask(struct mcp_ask *ask)
{
    if (ask->is_freed)
        destroy_ask(ask);
    else if (ask->state == ASK_ASKING)
        after_asking(ask);
    else if (ask->state == ASK_SPENDING)
        after_spending(ask);
    else if (ask->response.verdict != NULL)
        answer(ask);
    else if (ask->purpose != ASK_FOR_CALL)
        query_cluster(ask);
    else
        try_guard(ask);
}

/* Processes only the pending decisions that are ready now, so that the loop's other work is not starved. */
static void on_wake(struct async_notify *wake)
{
    struct mcp_access *access = CONTAINER_OF(wake, struct mcp_access, wake);
    struct mcp_asks ready = TAILQ_HEAD_INITIALIZER(ready);
    pthread_mutex_lock(&access->lock);
    TAILQ_CONCAT(&ready, &access->ready, entry);
    pthread_mutex_unlock(&access->lock);
    for (struct mcp_ask *ask; (ask = TAILQ_FIRST(&ready)) != NULL;) {
        TAILQ_REMOVE(&ready, ask, entry);
        step_ask(ask);
    }
}

/* ---- Asks */

struct mcp_ask *mcp_ask_new(struct mcp_access *access, enum mcp_ask_purpose purpose, const struct mcp_agent *agent,
                            void *arg)
{
    struct mcp_ask *ask = mem_calloc(1, sizeof *ask);
    ask->access = access;
    ask->purpose = purpose;
    ask->agent = *agent;
    ask->arg = arg;
    ask->began_us = clock_boot_us();
    ask->wait_until_ms = clock_boot_ms() + access->config.wait_ms;
    ask->requests = access->config.requests;
    ask->duration_ms = access->config.duration_ms;
    if (agent->has_token)
        ask->known = mcp_agent_hold(access, agent);
    make_ready(ask);
    return ask;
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
static struct mcp_ask *add_target(struct mcp_access *access, const struct mcp_question *request,
                                  struct mcp_ask *previous, mcp_answer_cb callback, void *arg)
{
    struct mcp_ask *ask = mcp_ask_new(access, ASK_FOR_CALL, request->agent, arg);
    ask->callback = callback;
    ask->data = request->data;
    ask->dry_run = request->dry_run;
    /* A resource always counts as offered by the server, because no list contains all valid URIs. */
    ask->is_offered = request->kind == MCP_RESOURCE;
    ask->first = previous == NULL ? ask : previous->first;
    if (previous == NULL) {
        extract_text(request->params, MCP_REASON_ARGUMENT, MCP_REASON_META, ask->reason, sizeof ask->reason);
        extract_text(request->params, MCP_TICKET_ARGUMENT, MCP_TICKET_META, ask->ticket, sizeof ask->ticket);
    } else {
        memcpy(ask->reason, previous->reason, sizeof ask->reason);
        memcpy(ask->ticket, previous->ticket, sizeof ask->ticket);
        previous->next = ask;
    }
    return ask;
}

struct mcp_ask *mcp_access_ask(struct mcp_access *access, const struct mcp_question *request, mcp_answer_cb callback,
                               void *arg)
{
    struct mcp_ask *ask = add_target(access, request, NULL, callback, arg);
    struct mcp_targets targets;
    struct lapse_error error;
    const bool is_valid = lapse_is_ok(mcp_targets_of_call(&access->config.mappings, access->server, request->kind,
                                                          request->params, &targets, &error));
    if (!is_valid)
        mcp_ask_refuse(ask, "BAD_VALUE", "The call is invalid: %s.", error.message);
    for (uint32_t i = 0; is_valid && i < targets.n; i++) {
        ask = i == 0 ? ask : add_target(access, request, ask, callback, arg);
        ask->target = targets.items[i];
    }
    free(targets.items);
    return ask->first;
}

struct mcp_ask *mcp_access_admit(struct mcp_access *access, const struct mcp_agent *agent, mcp_answer_cb callback,
                                 void *arg)
{
    struct mcp_ask *ask = mcp_ask_new(access, ASK_FOR_ADMISSION, agent, arg);
    ask->callback = callback;
    return ask;
}

void mcp_ask_resume(struct mcp_ask *first, bool is_offered)
{
    first->awaits_resume = false;
    for (struct mcp_ask *ask = first; ask != NULL; ask = ask->next) {
        if (ask->state != ASK_ANSWERED || ask->response.outcome != MCP_UNLESS_UNKNOWN)
            continue;
        ask->is_offered = is_offered;
        ask->response = (struct mcp_answer){0};
        if (!is_offered)
            mcp_ask_refuse(ask, "UNKNOWN_NAME",
                           "The server does not offer this name. Check the spelling against the server's list.");
        ask->state = ASK_NEW;
        ask->wait_until_ms = max_i64(ask->wait_until_ms, clock_boot_ms());
        make_ready(ask);
    }
}

size_t mcp_ask_size(const struct mcp_ask *ask)
{
    size_t size = 0;
    for (; ask != NULL; ask = ask->next)
        size += sizeof *ask;
    return size;
}

bool mcp_ask_may_pass(const struct mcp_ask *ask)
{
    while (ask != NULL && lapse_guard_session_is_valid(ask->session) &&
           (ask->token_session == NULL || lapse_guard_session_is_valid(ask->token_session)))
        ask = ask->next;
    return ask == NULL;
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

struct lapse_guard_session_status mcp_ask_get_status(const struct mcp_ask *ask)
{
    struct lapse_guard_session_status status = {.left_ms = INT64_MAX};
    for (; ask != NULL; ask = ask->next) {
        keep_earliest(ask->session, &status);
        keep_earliest(ask->token_session, &status);
    }
    return status;
}

void mcp_ask_set_running(struct mcp_ask *ask, bool is_running)
{
    for (; ask != NULL; ask = ask->next)
        mcp_renewal_set(ask, is_running);
}

void mcp_ask_report_failure(struct mcp_ask *ask, const char *reason)
{
    for (; ask != NULL; ask = ask->next) {
        lapse_guard_session_failed(ask->session, reason);
        if (ask->token_session != NULL)
            lapse_guard_session_failed(ask->token_session, reason);
    }
}

void mcp_ask_close_sessions(struct mcp_ask *ask, enum lapse_tool_call_outcome outcome, const char *advisory)
{
    for (; ask != NULL; ask = ask->next)
        close_sessions(ask, outcome, advisory);
}

static void free_ask(struct mcp_ask *ask)
{
    /* Close the sessions that are already open, because another target of the call may have been refused. */
    close_sessions(ask, LAPSE_TOOL_CALL_NOT_SENT, NULL);
    if (ask->state == ASK_QUEUED) {
        TAILQ_REMOVE(&ask->known->queue, ask, entry);
    } else if (ask->state == ASK_WAITING) {
        TAILQ_REMOVE(&ask->access->waiting, ask, entry);
    } else if (ask->state != ASK_ANSWERED) {
        ask->is_freed = true;
        return;
    }
    destroy_ask(ask);
}

void mcp_ask_free(struct mcp_ask *ask)
{
    for (struct mcp_ask *next; ask != NULL; ask = next) {
        next = ask->next;
        free_ask(ask);
    }
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

lapse_result mcp_access_new(struct point *point, const char *server, const struct mcp_access_config *config,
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
    access->askers = worker_pool_new(LIMIT_MCP_ACCESS_WORKERS, LIMIT_AGENT_WAITING);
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
    worker_pool_end(access->askers);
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
    worker_pool_free(access->askers);
    worker_pool_free(access->spenders);
    lapse_client_free(access->client);
    CHECK(pthread_mutex_destroy(&access->lock) == 0);
    free(access);
}
