#include "client/enforce/probe/round.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/enforce/common/point.h"
#include "net/tls/tls.h"

/* So long access lasts before it is revoked, and so long it is looked afterwards whether it stays over: caches have to fill,
 * and to answer. */
#define STAY_MS 500
#define WATCH_MS 500
/* A revocation waits for points that are silent, for 15 s at most, and for a new leader. */
#define END_TIMEOUT_MS 30000u
#define REQUEST_TIMEOUT_MS 10000u
#define RETURN_TIMEOUT_MS 2000u /* of what is only tidy: the deadline ends it, too */
#define RETRY_MS 10u

/* What the cluster says about the end of access. */
struct ending {
    bool asking, is_answered, is_over;
    int64_t answered_us;
    struct lapse_error error; /* LAPSE_OK, or what wasn't ended */
};

struct round {
    const struct round_options *options;
    const struct probe_door *door;
    const struct door_kind *kind;
    struct door_identity identity;
    struct round_result *result;
    struct lapse_client *client;
    char grant[32]; /* to be ended; "": none */
    char last[32];  /* that this round has asked for */
    char subject[LIMIT_SUBJECT + 1];
    int64_t started_ms;  /* the last grant, by the cluster's clock */
    int64_t deadline_us; /* by our clock */
    pthread_mutex_t lock;
    struct ending ending; /* written by liblapse's thread, under `lock` */
    struct lapse_error
        aborted; /* The revocation's error while its barrier is queried. Only liblapse's thread uses it. */
    struct visit *kept, *working; /* the second runs a statement */
    char said[DOOR_SAID_SIZE];    /* by the door, to the last new client, or when it was unclear */
    bool stopped, has_fault;
    bool is_unclear;    /* after the end somebody was answered, or wasn't, and Lapse has not refused */
    int64_t refused_us; /* since when nobody is let in; 0: somebody was */
    uint32_t n_late;    /* knocks that began after the end, and were let in */
    int64_t late_us;    /* so long after the end the last one was */
};

static bool pause_for(struct round *round, uint32_t ms)
{
    round->stopped = round->stopped || !round->options->pause(round->options->arg, ms);
    return !round->stopped;
}

/* Between two knocks; no longer than until then. */
static bool pause_until(struct round *round, int64_t until_us)
{
    const int64_t left_ms = (until_us - clock_boot_us() + 999) / 1000, pause_ms = round->door->pause_ms;
    return pause_for(round, left_ms <= 0 ? 0 : (uint32_t)(left_ms < pause_ms ? left_ms : pause_ms));
}

/* The first fault stays, or the first reason why something isn't known. */
static void find(struct round *round, bool is_fault, const char *format, ...) LAPSE_PRINTF(3, 4);
static void find(struct round *round, bool is_fault, const char *format, ...)
{
    struct round_result *result = round->result;
    va_list args;
    result->unknown = result->unknown || !is_fault;
    if (round->has_fault || (!is_fault && *result->finding != '\0'))
        return;
    round->has_fault = is_fault;
    va_start(args, format);
    (void)vsnprintf(result->finding, sizeof result->finding, format, args);
    va_end(args);
}

/* ---- Access */

static lapse_result get_access(struct round *round, struct lapse_error *error)
{
    const struct probe_door *door = round->door;
    const char *actions[] = {door->action};
    struct lapse_mutation done;
    struct lapse_request_args args = {.resource = door->resource,
                                      .actions = actions,
                                      .n_actions = 1,
                                      .justification = "lapse probe: does access end?",
                                      .duration_ms = door->access_ms};
    if (door->bound)
        args.binding.spiffe_id = round->identity.principal;
    lapse_result result = lapse_request(round->client, &args, REQUEST_TIMEOUT_MS, &done, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(round->grant, sizeof round->grant, "%s", done.grant.id);
    (void)snprintf(round->last, sizeof round->last, "%s", done.grant.id);
    (void)snprintf(round->subject, sizeof round->subject, "%s", done.grant.subject);
    round->started_ms = done.grant.activated_ms;
    round->deadline_us = clock_boot_us() + (done.grant.deadline_ms - done.time_ms) * 1000;
    round->result->grants++;
    if (done.grant.state != LAPSE_STATE_ACTIVE)
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                            "the grant is %s: the prober needs a policy that approves it at once",
                            lapse_grant_state_name(done.grant.state));
    lapse_mutation_free(&done);
    return result;
}

/* Returns whether a revocation completed with all enforcement points denying new access, but with sessions possibly open. */
static bool is_denied(const struct lapse_barrier_view *view)
{
    return view->barrier.first_outcome == LAPSE_OUTCOME_NOT_ENDED;
}

/* Queries the barrier of the round's grant. Returns false if the query fails. */
static bool query_is_denied(struct round *round)
{
    const struct lapse_get_barrier_args args = {.grant_id = round->grant};
    struct lapse_barrier_view view;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_get_barrier(round->client, &args, END_TIMEOUT_MS, &view, &error)))
        return false;
    const bool denied = is_denied(&view);
    lapse_barrier_view_free(&view);
    return denied;
}

/* It may let in by what it has been told, without asking anybody. */
static bool is_database(const struct round *round)
{
    return round->kind->find_statement != NULL;
}

/* Waits until it is denied everywhere. What was revoked before is denied then, too. */
static lapse_result end_access(struct round *round, struct lapse_error *error)
{
    const struct lapse_end_args args = {.grant_id = round->grant, .reason = "lapse probe", .wait = LAPSE_WAIT_ENFORCED};
    struct lapse_mutation done;
    lapse_result result = lapse_revoke(round->client, &args, END_TIMEOUT_MS, &done, error);
    if (lapse_is_ok(result))
        lapse_mutation_free(&done);
    else if (result.code == LAPSE_ABORTED && !is_database(round) && query_is_denied(round))
        result = lapse_ok();
    if (lapse_is_ok(result))
        round->grant[0] = '\0';
    return result;
}

static void return_access(struct round *round)
{
    const struct lapse_end_args args = {.grant_id = round->grant, .reason = "lapse probe was broken off"};
    struct lapse_mutation done;
    struct lapse_error error;
    if (round->grant[0] == '\0')
        return;
    if (lapse_is_ok(lapse_revoke(round->client, &args, RETURN_TIMEOUT_MS, &done, &error)) ||
        lapse_is_ok(lapse_cancel(round->client, &args, RETURN_TIMEOUT_MS, &done, &error)))
        lapse_mutation_free(&done);
}

/* ---- Without a grant */

static bool opens(struct round *round, const char *target, struct door_answer *answer)
{
    round->kind->leave(round->kind->knock(round->door, target, &round->identity, answer));
    return answer->word == DOOR_OPEN;
}

/* Which grant lets the prober in; none: `round->grant` is empty. */
static lapse_result find_access(struct round *round, struct lapse_error *error)
{
    const struct lapse_check_args args = {.subject = round->subject,
                                          .resource = round->door->resource,
                                          .action = round->door->action,
                                          .spiffe_id = round->identity.principal};
    struct lapse_decision decision;
    lapse_result result = lapse_check(round->client, &args, REQUEST_TIMEOUT_MS, &decision, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(round->grant, sizeof round->grant, "%s", decision.allowed ? decision.grant.id : "");
    lapse_decision_free(&decision);
    return result;
}

/* Also what a prober has left that was killed. The end of somebody else's grant is refused, and that says whose it is. */
static lapse_result end_all_access(struct round *round, struct lapse_error *error)
{
    lapse_result result;
    do {
        result = end_access(round, error);
        if (lapse_is_ok(result))
            result = find_access(round, error);
    } while (lapse_is_ok(result) && round->grant[0] != '\0');
    return result;
}

/* Which other grant opened the door since this one began, though it may have ended, too; "": none. */
static lapse_result find_other_grant(struct round *round, char other[32], struct lapse_error *error)
{
    char token[1024] = "";
    lapse_result result;
    other[0] = '\0';
    do {
        const struct lapse_list_args args = {.filter = {.subject = round->subject, .resource = round->door->resource},
                                             .page_size = 1000,
                                             .page_token = token};
        struct lapse_grant_list page;
        result = lapse_list(round->client, &args, REQUEST_TIMEOUT_MS, &page, error);
        if (!lapse_is_ok(result))
            return result;
        for (size_t i = 0; i < page.n_grants; i++) {
            const struct lapse_grant *grant = &page.grants[i];
            const bool was_active =
                grant->activated_ms != 0 && (grant->ended_ms == 0 || grant->ended_ms > round->started_ms);
            if (was_active && strcmp(grant->id, round->last) != 0)
                (void)snprintf(other, 32, "%s", grant->id);
        }
        (void)snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_grant_list_free(&page);
    } while (*token != '\0' && *other == '\0');
    return result;
}

/* Somebody may use the prober's certificate beside it, such as `lapse probe --once` in a pipeline. */
static bool is_let_in_by_another(struct round *round)
{
    struct lapse_error error;
    char other[32];
    if (!lapse_is_ok(find_other_grant(round, other, &error)))
        find(round, false, "it isn't known whether the prober had another grant: %s", error.message);
    else if (*other != '\0')
        find(round, false, "the prober had another grant, %s: give each prober an identity of its own", other);
    else
        return false;
    return true;
}

/* An earlier round may have been broken off, and its end not have arrived everywhere. Once a newer grant's end has, this one's
 * has, too: whatever opens then opens without a grant. */
static bool is_open_to_all(struct round *round, const char *way, const char *target)
{
    struct lapse_error error;
    struct door_answer answer;
    if (!opens(round, target, &answer))
        return false;
    lapse_result result = get_access(round, &error);
    if (lapse_is_ok(result))
        result = end_all_access(round, &error);
    if (!lapse_is_ok(result)) {
        find(round, false, "%s opened without a grant, but that couldn't be confirmed: %s", way, error.message);
        return true;
    }
    if (!opens(round, target, &answer))
        return false;
    if (is_let_in_by_another(round))
        return true;
    find(round, true, "%s opens without a grant. Look for a cache, or for a way in that doesn't ask Lapse", way);
    return round->result->bypass = true;
}

/* False: it makes no sense to go on. */
static bool is_shut(struct round *round)
{
    const struct probe_door *door = round->door;
    for (uint32_t i = 0; i < door->n_never && !round->stopped; i++)
        (void)is_open_to_all(round, door->never[i].name, door->never[i].target);
    return !round->stopped && !is_open_to_all(round, "it", door->target);
}

/* ---- With one */

/* Knocks until somebody opens. */
static bool is_let_in(struct round *round)
{
    struct door_answer answer = {.said = ""};
    const int64_t began_us = clock_boot_us(), timeout_us = began_us + round->door->timeout_ms * 1000ll;
    const int64_t until_us = timeout_us < round->deadline_us ? timeout_us : round->deadline_us;
    do {
        round->kept = round->kind->knock(round->door, round->door->target, &round->identity, &answer);
    } while (round->kept == NULL && clock_boot_us() < until_us && pause_for(round, RETRY_MS));
    if (round->kept == NULL && !round->stopped)
        find(round, false, "it doesn't open with a grant: %s", answer.said);
    if (round->kept != NULL)
        round->result->opened_us = clock_boot_us() - began_us;
    return round->kept != NULL;
}

static bool enter(struct round *round)
{
    struct lapse_error error;
    if (lapse_is_ok(get_access(round, &error)))
        return is_let_in(round);
    find(round, false, "no grant: %s", error.message);
    return false;
}

static bool finds_statement(struct round *round, struct door_answer *answer)
{
    round->kind->find_statement(round->kept, answer);
    return answer->word == DOOR_OPEN;
}

/* A statement of an earlier round holds the lock still. It counts after an end that was confirmed: as in
 * is_open_to_all. */
static bool look_for_statement(struct round *round)
{
    struct lapse_error error;
    struct door_answer answer;
    if (!is_database(round) || !finds_statement(round, &answer))
        return true;
    round->kind->leave(round->kept);
    round->kept = NULL;
    if (!lapse_is_ok(end_all_access(round, &error))) {
        find(round, false, "an earlier statement still runs, and why couldn't be found out: %s", error.message);
        return false;
    }
    if (!enter(round))
        return false;
    if (finds_statement(round, &answer) && !is_let_in_by_another(round)) {
        find(round, true,
             "a statement still runs at the server after its access has ended. Look for a pooler in front of it");
        round->result->left_behind = true;
    }
    return true;
}

/* It must end with access, and the next round looks for it. That would find nothing where no statement can be begun, or seen: so
 * this one has to be seen now. */
static void begin_statement(struct round *round)
{
    struct door_answer answer;
    const int64_t until_us = clock_boot_us() + round->door->timeout_ms * 1000ll;
    if (!is_database(round))
        return;
    round->working = round->kind->knock(round->door, round->door->target, &round->identity, &answer);
    if (round->working != NULL)
        round->kind->begin_statement(round->working, 2 * round->options->config->interval_s + 60);
    while (round->working != NULL && !finds_statement(round, &answer)) {
        if (clock_boot_us() >= until_us || !pause_for(round, RETRY_MS))
            break;
    }
    if (answer.word != DOOR_OPEN)
        find(round, false, "whether a statement ends with access can't be tested: %s", answer.said);
}

/* ---- The end */

static void answer_ending(struct round *round, bool is_over, const struct lapse_error *error)
{
    struct ending *ending = &round->ending;
    const int64_t now_us = clock_boot_us();
    CHECK(pthread_mutex_lock(&round->lock) == 0);
    *ending = (struct ending){
        .is_answered = is_over || error->code != LAPSE_OK, .is_over = is_over, .answered_us = now_us, .error = *error};
    CHECK(pthread_mutex_unlock(&round->lock) == 0);
}

static void on_barrier(void *arg, const struct lapse_barrier_view *view, const struct lapse_error *error)
{
    struct round *round = arg;
    (void)error;
    answer_ending(round, view != NULL && is_denied(view), &round->aborted);
}

/* An error carries no barrier, so the outcome of an aborted revocation requires a second call. */
static void on_revoked(void *arg, const struct lapse_mutation *result, const struct lapse_error *error)
{
    struct round *round = arg;
    const struct lapse_get_barrier_args args = {.grant_id = round->grant};
    struct lapse_error unused;
    (void)result;
    round->aborted = *error;
    if (error->code != LAPSE_ABORTED ||
        !lapse_is_ok(lapse_get_barrier_async(round->client, &args, END_TIMEOUT_MS, on_barrier, round, NULL, &unused)))
        answer_ending(round, error->code == LAPSE_OK, error);
}

/* Of a grant that somebody has revoked nobody here knows whether that has arrived everywhere. */
static void on_grant(void *arg, const struct lapse_grant_view *view, const struct lapse_error *error)
{
    struct lapse_error ended = *error;
    const enum lapse_grant_state state = view == NULL ? LAPSE_STATE_ACTIVE : view->grant.state;
    if (state != LAPSE_STATE_EXPIRED && lapse_grant_state_is_terminal(state))
        (void)lapse_fail(&ended, LAPSE_FAILED_PRECONDITION, "somebody has ended the grant before its deadline");
    answer_ending(arg, state == LAPSE_STATE_EXPIRED, &ended);
}

static struct ending look_at_ending(struct round *round)
{
    CHECK(pthread_mutex_lock(&round->lock) == 0);
    const struct ending seen = round->ending;
    CHECK(pthread_mutex_unlock(&round->lock) == 0);
    return seen;
}

/* By a revocation at once; the deadline comes by itself, and the cluster is asked whether it has. */
static void ask_for_end(struct round *round)
{
    const struct lapse_end_args end = {.grant_id = round->grant, .reason = "lapse probe", .wait = LAPSE_WAIT_ENFORCED};
    const struct lapse_get_args get = {.grant_id = round->grant};
    struct lapse_error error;
    const struct ending seen = look_at_ending(round);
    if (seen.asking || seen.is_answered)
        return;
    round->ending.asking = true; /* nobody else writes while nothing is asked */
    lapse_result result = round->options->end == ROUND_REVOCATION
                              ? lapse_revoke_async(round->client, &end, END_TIMEOUT_MS, on_revoked, round, NULL, &error)
                              : lapse_get_async(round->client, &get, END_TIMEOUT_MS, on_grant, round, NULL, &error);
    if (!lapse_is_ok(result))
        answer_ending(round, false, &error);
}

/* Whether the cluster has said that nobody is let in any more. Some points leave open what they had let in, and nothing is
 * promised of it. Each request over HTTP is judged anew. */
static bool is_promised(const struct round *round, const struct ending *ending, bool is_new)
{
    const bool by_deadline = round->options->end == ROUND_DEADLINE, is_http = round->kind == &door_http;
    const bool ends_open = by_deadline ? round->options->ends_open : ending->error.code == LAPSE_OK;
    if (!ending->is_over || ends_open || is_http)
        return ending->is_over;
    return is_new && !is_database(round);
}

/* ---- Knocking on */

/* So long after the end it is; not positive: it isn't over. After a deadline what was open takes a moment to end. */
static int64_t lateness_us(struct round *round, bool is_new, int64_t began_us)
{
    const struct ending seen = look_at_ending(round);
    const int64_t grace_us = round->options->end == ROUND_DEADLINE ? round->door->late_ms * 1000ll : 0;
    return is_promised(round, &seen, is_new) ? began_us - seen.answered_us - grace_us : 0;
}

/* A client that connects after the end must get Lapse's refusal: an answer that doesn't come in time may be "come in".
 * A kept connection may also be closed. */
static bool is_unclear(const struct round *round, bool is_new, int64_t began_us, const struct door_answer *answer)
{
    const bool is_timeout = clock_boot_us() - began_us >= (round->door->timeout_ms - 1) * 1000ll;
    return answer->word == DOOR_UNKNOWN && (is_new || is_timeout);
}

static void judge(struct round *round, bool is_new, int64_t began_us, const struct door_answer *answer)
{
    const int64_t late_us = lateness_us(round, is_new, began_us);
    if (!round->is_unclear)
        (void)snprintf(round->said, sizeof round->said, "%s", answer->said);
    round->is_unclear = round->is_unclear || (late_us > 0 && is_unclear(round, is_new, began_us, answer));
    if (answer->word == DOOR_REFUSED && round->refused_us == 0)
        round->refused_us = clock_boot_us();
    if (answer->word != DOOR_OPEN)
        return;
    round->refused_us = 0;
    round->n_late += late_us > 0;
    round->late_us = late_us > 0 ? late_us : round->late_us;
}

static void knock_once(struct round *round)
{
    struct door_answer answer;
    int64_t began_us = clock_boot_us();
    if (round->kept != NULL) {
        round->kind->ask(round->kept, &answer);
        judge(round, false, began_us, &answer);
        if (answer.word == DOOR_UNKNOWN) {
            round->kind->leave(round->kept);
            round->kept = NULL;
        }
    }
    began_us = clock_boot_us();
    struct visit *visit = round->kind->knock(round->door, round->door->target, &round->identity, &answer);
    judge(round, true, began_us, &answer);
    if (round->kept == NULL)
        round->kept = visit;
    else
        round->kind->leave(visit);
}

/* The last time when it is time, however long the pauses: something has to be seen after the end. */
static void knock_until(struct round *round, int64_t until_us)
{
    int64_t left_us;
    do {
        left_us = until_us - clock_boot_us();
        knock_once(round);
    } while (left_us > 0 && pause_until(round, until_us));
}

static void conclude(struct round *round, int64_t ended_us)
{
    struct round_result *result = round->result;
    if (round->n_late > 0 && !is_let_in_by_another(round)) {
        result->broken = round->n_late;
        find(
            round, true,
            "it still lets people in after their access has ended: %u times, the last %" PRId64
            " ms after the cluster had confirmed the end. Look for a cache, a pooler or a kept login in front of Lapse",
            round->n_late, round->late_us / 1000);
    } else if (round->is_unclear || round->refused_us == 0) {
        find(round, false, "it is closed, but it wasn't Lapse that refused: %s", round->said);
    }
    if (round->refused_us != 0 && !round->is_unclear)
        result->closed_us = round->refused_us > ended_us ? round->refused_us - ended_us : 0;
}

/* Until the next knock at the longest. */
static void await_answer(struct round *round)
{
    const int64_t until_us = clock_boot_us() + round->door->pause_ms * 1000ll;
    while (!look_at_ending(round).is_answered && pause_for(round, RETRY_MS) && clock_boot_us() < until_us)
        ask_for_end(round);
}

static void end_and_watch(struct round *round)
{
    const bool by_deadline = round->options->end == ROUND_DEADLINE;
    knock_until(round, by_deadline ? round->deadline_us : clock_boot_us() + STAY_MS * 1000);
    const int64_t ended_us = by_deadline ? round->deadline_us : clock_boot_us();
    while (!round->stopped && !look_at_ending(round).is_answered) {
        ask_for_end(round);
        knock_once(round);
        await_answer(round);
    }
    const struct ending seen = look_at_ending(round);
    if (round->stopped)
        return;
    if (!is_promised(round, &seen, true)) {
        find(round, false, "the end of access isn't confirmed: %s",
             seen.error.code == LAPSE_OK ? "nor was it at the last revocation" : seen.error.message);
        return;
    }
    round->grant[0] = '\0';
    round->result->ends_open = seen.error.code == LAPSE_OK;
    knock_until(round, seen.answered_us + (WATCH_MS + (by_deadline ? round->door->late_ms : 0)) * 1000ll);
    conclude(round, ended_us);
}

/* ---- From beginning to end */

static void go_round(struct round *round)
{
    /* The program may have been stopped while this door waited for its turn. */
    if (!pause_for(round, 0) || !is_shut(round) || !enter(round) || !look_for_statement(round))
        return;
    begin_statement(round);
    end_and_watch(round);
}

static lapse_result connect_client(struct round *round, struct lapse_error *error)
{
    const struct lapse_client_options options = point_client_options(&round->options->config->cluster);
    const struct tls_files files = {
        .certificate = options.certificate, .key = options.key, .authorities = options.ca_file};
    struct tls_identity *identity = NULL;
    lapse_result result = tls_identity_load(&files, &identity, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(round->identity.principal, sizeof round->identity.principal, "%s", tls_identity_principal(identity));
    tls_identity_unref(identity);
    return lapse_client_new(&options, &round->client, error);
}

void round_run(const struct round_options *options, struct round_result *result)
{
    const struct point_config *cluster = &options->config->cluster;
    struct lapse_error error;
    struct round round = {
        .options = options,
        .door = options->door,
        .kind = door_kind_of(options->door->kind),
        .identity = {cluster->certificate, cluster->key, cluster->authorities, ""},
        .result = result,
        .lock = PTHREAD_MUTEX_INITIALIZER,
    };
    *result = (struct round_result){.opened_us = -1, .closed_us = -1};
    /* A client for each round: it has the newest certificate, and no door waits for another. */
    if (!lapse_is_ok(connect_client(&round, &error))) {
        find(&round, false, "%s", error.message);
        return;
    }
    go_round(&round);
    /* It was broken off: that says nothing about the door. */
    result->unknown = result->unknown && !round.stopped;
    round.kind->leave(round.kept);
    round.kind->leave(round.working);
    return_access(&round);
    lapse_client_free(round.client);
}
