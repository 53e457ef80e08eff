#include "client/integrations/probe/probe.h"

#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/escaped_output.h"
#include "base/log_queue.h"
#include "base/notify.h"
#include "client/point/metrics_port.h"
#include "client/point/point.h"
#include "client/integrations/probe/limits.h"
#include "client/integrations/probe/tally.h"
#include "client/lib/client.h"
#include "net/tls/revocations.h"
#include "net/tls/tls.h"

#define HOUR_MS (3600ll * 1000)
#define REPORT_TIMEOUT_MS 5000u

/* A grant allows access to all targets of its resource, so these targets are probed one at a time, in arrival order. A
 * mutex could starve one of them. */
struct ticket_lock {
    uint64_t taken, done;
};

struct prober {
    const struct probe_config *config;
    struct probe_counters counters[LIMIT_PROBE_TARGETS];
    struct ticket_lock ticket_locks[LIMIT_PROBE_TARGETS]; /* Protected by `lock`. */
    pthread_mutex_t lock;
    pthread_cond_t changed; /* Signals a change of a ticket lock or of `stopping`. */
    bool stopping;
    /* All targets share one client. With a client for each, their TLS handshakes after a node failure could overload
     * the other nodes. `lock` protects its creation. */
    struct lapse_client *client;
    char principal[LIMIT_PRINCIPAL + 1];   /* The principal with which `client` was created. */
    struct tls_identity *identity;         /* The certificate that was loaded last. Protected by `lock`. */
    _Atomic(bool) is_certificate_rejected; /* `identity` is older than the files. */
    FILE *out;                             /* The output of probe_once(). */
};

/* The state of one target. */
struct watcher {
    struct prober *prober;
    const struct probe_target *target;
    struct probe_counters *counters;
    struct ticket_lock *ticket_lock; /* Shared with the first target that has this resource. */
    pthread_t thread;
    bool ends_open;                 /* The last revocation confirmed that this target terminates existing sessions. */
    const char *logged_termination; /* The entry of `termination_messages` that was logged last, or NULL. */
    struct round_result result;     /* The result of the last round. */
    struct probe_hour hour;         /* Totals that have not been reported to the cluster yet. */
    int64_t reported_ms;            /* Time of the last report; 0: never. */
    bool has_reported_fault;        /* The last report contained a fault. */
};

static struct prober *prober_new(const struct probe_config *config)
{
    struct prober *prober = mem_calloc(1, sizeof *prober);
    prober->config = config;
    CHECK(pthread_mutex_init(&prober->lock, NULL) == 0);
    clock_condition_init(&prober->changed);
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    return prober;
}

static void prober_free(struct prober *prober)
{
    lapse_client_free(prober->client);
    tls_identity_unref(prober->identity);
    CHECK(pthread_cond_destroy(&prober->changed) == 0 && pthread_mutex_destroy(&prober->lock) == 0);
    free(prober);
}

/* --- A target's thread -------------------------------------------------------------------------------------------- */

static bool pause_for(void *arg, uint32_t ms)
{
    struct prober *prober = arg;
    const struct timespec until = clock_moment_after(ms);
    CHECK(pthread_mutex_lock(&prober->lock) == 0);
    while (!prober->stopping && ms > 0 && pthread_cond_timedwait(&prober->changed, &prober->lock, &until) == 0)
        ;
    const bool continues = !prober->stopping;
    CHECK(pthread_mutex_unlock(&prober->lock) == 0);
    return continues;
}

static void ticket_lock_acquire(struct prober *prober, struct ticket_lock *ticket_lock)
{
    CHECK(pthread_mutex_lock(&prober->lock) == 0);
    const uint64_t mine = ticket_lock->taken++;
    while (ticket_lock->done != mine)
        CHECK(pthread_cond_wait(&prober->changed, &prober->lock) == 0);
    CHECK(pthread_mutex_unlock(&prober->lock) == 0);
}

static void ticket_lock_release(struct prober *prober, struct ticket_lock *ticket_lock)
{
    CHECK(pthread_mutex_lock(&prober->lock) == 0);
    ticket_lock->done++;
    CHECK(pthread_cond_broadcast(&prober->changed) == 0);
    CHECK(pthread_mutex_unlock(&prober->lock) == 0);
}

/* Renews `prober->identity`. Rejected files are an error only if no earlier certificate is still valid. */
static lapse_result renew_identity(struct prober *prober, const struct tls_files *files, struct lapse_error *error)
{
    lapse_result result = tls_identity_renew(files, TLS_USE_CLIENT, &prober->identity, error);
    const bool was_rejected = prober->is_certificate_rejected;
    prober->is_certificate_rejected = !lapse_is_ok(result);
    if (lapse_is_ok(result) || prober->client == NULL ||
        tls_identity_validity(prober->identity).until_s * 1000 < tls_time_ms())
        return result;
    if (!was_rejected)
        log_error("cannot reload the certificate; the current one remains in use", LOG_STR("error", error->message));
    return lapse_ok();
}

/* Creates `prober->client` if it does not exist yet, and reconnects it if the certificate or the CA file has changed.
 * Fails if there is no usable certificate, or if it now names another principal. */
static lapse_result ensure_client(struct prober *prober, struct lapse_error *error)
{
    const struct lapse_client_options options = point_client_options(&prober->config->cluster);
    const struct tls_files files = point_config_files(&prober->config->cluster);
    CHECK(pthread_mutex_lock(&prober->lock) == 0);
    struct tls_identity *previous = prober->identity != NULL ? tls_identity_ref(prober->identity) : NULL;
    lapse_result result = renew_identity(prober, &files, error);
    if (lapse_is_ok(result)) {
        const char *principal = tls_identity_principal(prober->identity);
        if (prober->client == NULL) {
            (void)snprintf(prober->principal, sizeof prober->principal, "%s", principal);
            result = lapse_client_new(&options, &prober->client, error);
        } else if (strcmp(principal, prober->principal) != 0) {
            result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                                "the certificate's principal has changed from %s to %s; restart the prober",
                                prober->principal, principal);
        } else if (prober->identity != previous) {
            client_renew(prober->client);
        }
    }
    CHECK(pthread_mutex_unlock(&prober->lock) == 0);
    tls_identity_unref(previous);
    return result;
}

static void run_round(struct watcher *watcher, enum round_end end)
{
    struct prober *prober = watcher->prober;
    struct lapse_error error;
    ticket_lock_acquire(prober, watcher->ticket_lock);
    if (lapse_is_ok(ensure_client(prober, &error))) {
        const struct round_options options = {.config = prober->config,
                                              .target = watcher->target,
                                              .client = prober->client,
                                              .principal = prober->principal,
                                              .end = end,
                                              .ends_open = watcher->ends_open,
                                              .pause = pause_for,
                                              .arg = prober};
        round_run(&options, &watcher->result);
    } else {
        watcher->result = (struct round_result){.unknown = true, .opened_us = -1, .closed_us = -1};
        (void)snprintf(watcher->result.finding, sizeof watcher->result.finding, "%s", error.message);
    }
    if (end == ROUND_REVOCATION)
        watcher->ends_open = watcher->result.ends_open;
    ticket_lock_release(prober, watcher->ticket_lock);
}

static enum probe_verdict verdict_of(const struct round_result *result)
{
    if (round_has_fault(result))
        return PROBE_FAULT;
    return result->unknown ? PROBE_INCONCLUSIVE : PROBE_PASSED;
}

static const char *const termination_messages[] = {
    [TERMINATION_UNCONFIRMED] = "the termination of open connections was not tested, because the enforcement point "
                                "does not confirm it",
    [TERMINATION_NO_STREAM] = "the termination of open connections was not tested, because the response did not stay "
                              "open; to test it, set url to an endless response",
    [TERMINATION_TESTED] = "an open connection was terminated",
};

/* Logs whether the passing rounds cover open connections, after the first round and whenever that changes. */
static void log_termination(struct watcher *watcher)
{
    const char *message = termination_messages[watcher->result.termination];
    if (verdict_of(&watcher->result) != PROBE_PASSED || message == watcher->logged_termination)
        return;
    watcher->logged_termination = message;
    log_info("probe coverage", LOG_STR("target", watcher->target->name), LOG_STR("coverage", message));
}

static void log_result(const struct watcher *watcher)
{
    const struct round_result *result = &watcher->result;
    const enum probe_verdict verdict = verdict_of(result);
    if (verdict == PROBE_FAULT)
        log_error("probe failed: the target does not enforce access correctly",
                  LOG_STR("target", watcher->target->name), LOG_STR("resource", watcher->target->resource),
                  LOG_STR("finding", result->finding));
    else if (verdict == PROBE_INCONCLUSIVE)
        log_warn("probe inconclusive: cannot verify that the target enforces access",
                 LOG_STR("target", watcher->target->name), LOG_STR("reason", result->finding));
    else
        log_debug("probe passed", LOG_STR("target", watcher->target->name), LOG_I64("opened_us", result->opened_us),
                  LOG_I64("closed_us", result->closed_us));
}

/* Reports the hour's totals to the cluster. */
static lapse_result send_report(struct watcher *watcher, struct lapse_error *error)
{
    const struct probe_target *target = watcher->target;
    const struct probe_hour *hour = &watcher->hour;
    const struct lapse_report_probe_args args = {.report = {.target = target->name,
                                                            .kind = probe_kinds[target->kind],
                                                            .resource = target->resource,
                                                            .rounds = hour->rounds,
                                                            .unknown = hour->unknown,
                                                            .violations = hour->broken,
                                                            .bypasses = hour->bypasses,
                                                            .leftovers = hour->left_behind,
                                                            .opened_ms_max = hour->opened_ms_max,
                                                            .revoked_ms_max = hour->revoked_ms_max,
                                                            .expired_ms_max = hour->expired_ms_max,
                                                            .finding = hour->finding}};
    struct lapse_roles_change done;
    lapse_result result = ensure_client(watcher->prober, error);
    if (lapse_is_ok(result))
        result = lapse_report_probe(watcher->prober->client, &args, REPORT_TIMEOUT_MS, &done, error);
    if (!lapse_is_ok(result))
        return result;
    watcher->reported_ms = clock_boot_ms();
    watcher->has_reported_fault = *hour->finding != '\0';
    watcher->hour = (struct probe_hour){0};
    return result;
}

static void report_hour(struct watcher *watcher)
{
    struct lapse_error error;
    if (!lapse_is_ok(send_report(watcher, &error)))
        log_warn("cannot report the hourly probe results to the cluster; they are kept for the next report",
                 LOG_STR("target", watcher->target->name), LOG_STR("error", error.message));
}

/* A report is due every hour, and immediately after a new fault. */
static bool is_due(const struct watcher *watcher)
{
    return clock_boot_ms() - watcher->reported_ms >= HOUR_MS ||
           (*watcher->hour.finding != '\0' && !watcher->has_reported_fault);
}

/* An interrupted round is omitted from the metrics. It counts in the report to the cluster, which must account for
 * every grant that the prober used. */
static void *watch_target(void *arg)
{
    struct watcher *watcher = arg;
    const int64_t interval_ms = watcher->prober->config->interval_s * 1000ll;
    watcher->reported_ms = clock_boot_ms();
    for (enum round_end end = ROUND_REVOCATION;; end = end == ROUND_REVOCATION ? ROUND_DEADLINE : ROUND_REVOCATION) {
        const int64_t started_ms = clock_boot_ms();
        run_round(watcher, end);
        probe_hour_add(&watcher->hour, end, &watcher->result);
        if (!pause_for(watcher->prober, 0))
            break;
        probe_counters_add(watcher->counters, end, &watcher->result);
        log_result(watcher);
        if (end == ROUND_REVOCATION)
            log_termination(watcher);
        if (is_due(watcher))
            report_hour(watcher);
        const int64_t left_ms = started_ms + interval_ms - clock_boot_ms();
        if (!pause_for(watcher->prober, left_ms > 0 ? (uint32_t)left_ms : 0))
            break;
    }
    if (watcher->hour.rounds > 0 || watcher->hour.unknown > 0)
        report_hour(watcher);
    return NULL;
}

/* --- All targets -------------------------------------------------------------------------------------------------- */

static struct ticket_lock *ticket_lock_of(struct prober *prober, const struct probe_target *target)
{
    uint32_t first = 0;
    while (strcmp(prober->config->targets[first].resource, target->resource) != 0)
        first++;
    return &prober->ticket_locks[first];
}

static struct watcher *start_watchers(struct prober *prober, void *(*run)(void *arg))
{
    struct watcher *watchers = mem_calloc(prober->config->n_targets, sizeof *watchers);
    for (uint32_t i = 0; i < prober->config->n_targets; i++) {
        watchers[i] = (struct watcher){.prober = prober,
                                       .target = &prober->config->targets[i],
                                       .counters = &prober->counters[i],
                                       .ticket_lock = ticket_lock_of(prober, &prober->config->targets[i])};
        CHECK(pthread_create(&watchers[i].thread, NULL, run, &watchers[i]) == 0);
    }
    return watchers;
}

static void join_watchers(const struct prober *prober, const struct watcher *watchers)
{
    for (uint32_t i = 0; i < prober->config->n_targets; i++)
        CHECK(pthread_join(watchers[i].thread, NULL) == 0);
}

static lapse_result render_metrics(void *arg, struct buf *out)
{
    const struct prober *prober = arg;
    struct exposition page = exposition_begin(out);
    probe_counters_write(prober->config, prober->counters, &page);
    exposition_number(&page, "lapse_certificate_rejected", "gauge",
                      "1 if the certificate files were rejected, and the previous certificate remains in use",
                      prober->is_certificate_rejected);
    exposition_process(&page, lapse_version());
    return exposition_end(&page);
}

static bool is_ready(void *arg, char line[METRICS_READINESS_SIZE])
{
    (void)arg;
    (void)snprintf(line, METRICS_READINESS_SIZE, "ready");
    return true;
}

/* The other threads block these signals too. */
static void wait_for_signal(const sigset_t *signals)
{
    const struct timespec second = {.tv_sec = 1};
    notify_ready();
    while (sigtimedwait(signals, NULL, &second) < 0)
        notify_watchdog();
    notify_stopping();
    log_info("stopping; releasing the grants of probe rounds in progress");
}

static void stop_prober(struct prober *prober)
{
    CHECK(pthread_mutex_lock(&prober->lock) == 0);
    prober->stopping = true;
    CHECK(pthread_cond_broadcast(&prober->changed) == 0);
    CHECK(pthread_mutex_unlock(&prober->lock) == 0);
}

lapse_result probe_run(const struct probe_config *config, struct lapse_error *error)
{
    sigset_t signals;
    log_setup(config->cluster.log_level, config->cluster.log_format, STDERR_FILENO);
    revocations_set_observer(revocations_log);
    log_queue_start();
    CHECK(sigemptyset(&signals) == 0 && sigaddset(&signals, SIGTERM) == 0 && sigaddset(&signals, SIGINT) == 0);
    CHECK(pthread_sigmask(SIG_BLOCK, &signals, NULL) == 0);
    struct prober *prober = prober_new(config);
    struct metrics_port port = {
        .config = &config->cluster, .render = render_metrics, .is_ready = is_ready, .arg = prober};
    lapse_result result = notify_start(error);
    if (lapse_is_ok(result))
        result = metrics_port_start(&port, error);
    if (lapse_is_ok(result)) {
        struct watcher *watchers = start_watchers(prober, watch_target);
        wait_for_signal(&signals);
        stop_prober(prober);
        join_watchers(prober, watchers);
        metrics_port_stop(&port);
        free(watchers);
    }
    prober_free(prober);
    return result;
}

/* --- A single round ----------------------------------------------------------------------------------------------- */

static void print_result(const struct watcher *watcher)
{
    const struct round_result *result = &watcher->result;
    const enum probe_verdict verdict = verdict_of(result);
    FILE *out = watcher->prober->out;
    if (verdict == PROBE_PASSED)
        output_escaped(out,
                       "%s: OK: access was allowed after %" PRId64 " ms, and denied %" PRId64
                       " ms after the revocation; %s\n",
                       watcher->target->name, result->opened_us / 1000, result->closed_us / 1000,
                       termination_messages[result->termination]);
    else
        output_escaped(out, "%s: %s: %s\n", watcher->target->name, verdict == PROBE_FAULT ? "FAULT" : "INCONCLUSIVE",
                       result->finding);
    (void)fflush(out);
}

/* The cluster accepts a target's next report only after LIMIT_PROBE_REPORT_MS. Wait for that, because an unreported
 * grant would suggest that another party has used the prober's certificate. */
static void report_once(struct watcher *watcher)
{
    struct lapse_error error;
    const int64_t until_ms = clock_boot_ms() + LIMIT_PROBE_REPORT_MS + 1000;
    lapse_result result = send_report(watcher, &error);
    while (!lapse_is_ok(result) && error.code == LAPSE_RESOURCE_EXHAUSTED && clock_boot_ms() < until_ms) {
        (void)pause_for(watcher->prober, 500);
        result = send_report(watcher, &error);
    }
    if (!lapse_is_ok(result))
        output_escaped(watcher->prober->out, "%s: cannot record this result in the audit log: %s\n",
                       watcher->target->name, error.message);
}

static void *run_once(void *arg)
{
    struct watcher *watcher = arg;
    run_round(watcher, ROUND_REVOCATION);
    probe_hour_add(&watcher->hour, ROUND_REVOCATION, &watcher->result);
    print_result(watcher);
    report_once(watcher);
    return NULL;
}

enum probe_verdict probe_once(const struct probe_config *config, FILE *out)
{
    enum probe_verdict worst = PROBE_PASSED;
    struct prober *prober = prober_new(config);
    prober->out = out;
    struct watcher *watchers = start_watchers(prober, run_once);
    join_watchers(prober, watchers);
    for (uint32_t i = 0; i < config->n_targets; i++) {
        const enum probe_verdict verdict = verdict_of(&watchers[i].result);
        worst = verdict > worst ? verdict : worst;
    }
    free(watchers);
    prober_free(prober);
    return worst;
}
