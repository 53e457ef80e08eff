#include "bench/scenarios/database_end.h"

#include <stdio.h>

#include "bench/databases/connections.h"
#include "bench/harness/progress.h"
#include "bench/lapse/cluster.h"

#define TIMEOUT_MS 60000u
#define ATTEMPTS 2

struct revocation_run {
    struct bench *bench;
    char conninfo[DATABASES_CONNINFO_SIZE];
    struct system_writer *writer;
    struct bench_gate *answered;
    uint32_t item;
    int64_t sent_ns, answered_ns;
    struct lapse_error refusal; /* LAPSE_OK if the revocation was enforced. */
};

/* Records the response to Revoke without retrying. The server may take longer to close the connections than the proxy
 * waits, and a retry that succeeds would hide that failure. */
static void on_answer(void *arg, const struct lapse_error *error)
{
    struct revocation_run *revocation_run = arg;
    revocation_run->answered_ns = bench_now_ns();
    revocation_run->refusal = error != NULL ? *error : (struct lapse_error){.code = LAPSE_OK};
    bench_gate_step(revocation_run->answered);
}

static void send_revoke(void *arg)
{
    struct revocation_run *revocation_run = arg;
    revocation_run->sent_ns = bench_now_ns();
    revocation_run->bench->system->kind->item_end(revocation_run->writer, revocation_run->item, on_answer,
                                                  revocation_run);
}

static void record_times(const struct revocation_run *revocation_run, uint32_t n, int64_t last_ns)
{
    char name[32], what[64];
    struct bench_report *report = revocation_run->bench->report;
    snprintf(name, sizeof name, "closed_%u", n);
    snprintf(what, sizeof what, "Revoke until the last connection of %u is closed", n);
    samples_add(report_samples(report, name, what), last_ns - revocation_run->sent_ns);
    if (revocation_run->refusal.code != LAPSE_OK) {
        report_note(report, "connection count %u: after %lld ms, Revoke returned without confirming enforcement: %s", n,
                    (long long)((revocation_run->answered_ns - revocation_run->sent_ns) / 1000000),
                    revocation_run->refusal.message);
        return;
    }
    snprintf(name, sizeof name, "enforced_%u", n);
    samples_add(report_samples(report, name, "  until Revoke returns ENFORCED"),
                revocation_run->answered_ns - revocation_run->sent_ns);
    snprintf(name, sizeof name, "after_%u", n);
    samples_add(report_samples(report, name, "  from that response until the last close"),
                last_ns - revocation_run->answered_ns);
}

static lapse_result measure_revocation(struct revocation_run *revocation_run, uint32_t n, struct lapse_error *error)
{
    struct bench *bench = revocation_run->bench;
    struct connections *connections = NULL;
    int64_t last_ns = 0;
    lapse_result result = system_make_items(bench->system, bench->writers, revocation_run->item, 1, 0, error);
    if (lapse_is_ok(result))
        result = connections_open(revocation_run->conninfo, n, TIMEOUT_MS, &connections, error);
    if (!lapse_is_ok(result))
        return result;
    for (int attempt = 1;; attempt++) {
        bench_gate_expect(revocation_run->answered, 1);
        bench_loop_call(bench->writers, send_revoke, revocation_run);
        progress("revoked", 0, 0);
        result = connections_wait_closed(connections, TIMEOUT_MS, &last_ns, error);
        /* A Revoke that coincided with an election may never have been committed. */
        if (result.code != LAPSE_DEADLINE_EXCEEDED || !bench_gate_wait(revocation_run->answered, TIMEOUT_MS))
            break;
        report_note(bench->report, "the connections (%u) stayed open; Revoke had returned: %s", n,
                    revocation_run->refusal.code == LAPSE_OK ? "enforced" : revocation_run->refusal.message);
        if (revocation_run->refusal.code != LAPSE_UNAVAILABLE || attempt == ATTEMPTS)
            break;
    }
    if (lapse_is_ok(result) && !bench_gate_wait(revocation_run->answered, TIMEOUT_MS))
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "Revoke timed out after %u s", TIMEOUT_MS / 1000);
    if (lapse_is_ok(result))
        record_times(revocation_run, n, last_ns);
    connections_free(connections);
    return result;
}

lapse_result database_end_run(struct bench *bench, const struct bench_databases *databases, struct lapse_error *error)
{
    const uint32_t most = bench->settings.connections, steps[DATABASE_END_STEPS] = {1, 100, most};
    struct revocation_run revocation_run = {.bench = bench};
    databases_conninfo(databases, DATABASE_PROXY, revocation_run.conninfo);
    lapse_result result =
        bench->system->kind->writer_open(bench->system, bench->writers, 1, &revocation_run.writer, error);
    if (!lapse_is_ok(result))
        return result;
    revocation_run.answered = bench_gate_new();
    for (uint32_t step = 0; step < DATABASE_END_STEPS; step++)
        for (uint32_t i = 0; i < bench->settings.rounds && lapse_is_ok(result); i++) {
            revocation_run.item = DATABASES_ITEM(step * bench->settings.rounds + i);
            if (steps[step] < most || step == DATABASE_END_STEPS - 1)
                result = measure_revocation(&revocation_run, steps[step], error);
        }
    bench->system->kind->writer_close(revocation_run.writer);
    bench_gate_free(revocation_run.answered);
    return result;
}
