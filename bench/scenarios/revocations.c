#include "bench/scenarios/revocations.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "bench/harness/watcher_times.h"
#include "bench/harness/writer_pool.h"
#include "bench/lapse/guarded.h"

#define NS_PER_S 1000000000LL
#define CALL_TIMEOUT_MS 60000
/* Timeout of a revocation's stage. It is longer than any subscriber or guard needs to leave a silent node. */
#define STAGE_TIMEOUT_MS 30000
#define POLL_MS 5
/* The writer gets enough connections for this many seconds of calls to wait for enforcement without delaying the next
 * call. */
#define WAITING_S 8

struct revocations {
    struct bench *bench;
    uint32_t first, n, n_started;
    struct writer_pool *pool;
    struct writer_pool_write *writes;
    struct watcher_times *subscribers; /* The subscribers' arrival times; NULL if the system has no subscribers. */
    struct guarded *guarded;           /* The guards; NULL with --until committed. */
    struct revocation_times *times;
};

enum stage revocations_stages(const struct bench *bench)
{
    if ((bench->kind->can & SYSTEM_CAN_WATCH) == 0)
        return STAGE_SUBSCRIBER;
    return bench->settings.points > 0 ? STAGES : STAGE_PERMIT;
}

static lapse_result guards_open(struct revocations *r, struct lapse_error *error)
{
    struct bench *bench = r->bench;
    const struct guarded_options options = {bench->settings.points, bench->settings.lease, r->first, r->n};
    cluster_set_wait(bench->system, LAPSE_WAIT_ENFORCED);
    cluster_set_waiting_calls(bench->system, WAITING_S * bench->settings.rate);
    lapse_result result = guarded_open(bench->system, &options, &r->guarded, error);
    for (uint32_t node = 1; node <= bench->system->n_nodes && lapse_is_ok(result); node++)
        if (guarded_points_at(r->guarded, node) == 0)
            report_note(bench->report,
                        "no enforcement point started at endpoint %u: that node is unavailable, or another node has a "
                        "lower latency",
                        node);
    return result;
}

lapse_result revocations_open(struct bench *bench, uint32_t n, struct revocations **out, struct lapse_error *error)
{
    struct revocations *r = *out = mem_calloc(1, sizeof *r);
    *r = (struct revocations){.bench = bench, .first = bench->next_item, .n = n};
    r->writes = mem_calloc(n, sizeof *r->writes);
    r->times = mem_calloc(n, sizeof *r->times);
    bench->next_item += n;
    lapse_result result = system_reserve(bench->system, bench->next_item, error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, r->first, n, 0, error);
    if (lapse_is_ok(result) && bench->settings.points > 0)
        result = guards_open(r, error);
    if (lapse_is_ok(result) && revocations_stages(bench) > STAGE_SUBSCRIBER)
        result = watcher_times_subscribe(bench->system, bench->watchers, bench->next_item, &r->subscribers, error);
    if (lapse_is_ok(result))
        result = writer_pool_open(bench->system, bench->writers, &r->pool, error);
    if (!lapse_is_ok(result))
        return result;
    writer_pool_stay_at(r->pool, 1);
    /* Do not resend calls that wait for enforcement, because they can be slow without being lost. */
    if (r->guarded == NULL)
        writer_pool_resend(r->pool);
    return result;
}

void revocations_close(struct revocations *r)
{
    if (r == NULL)
        return;
    writer_pool_close(r->pool);
    watcher_times_close(r->subscribers);
    guarded_close(r->guarded);
    free(r->times);
    free(r->writes);
    free(r);
}

uint32_t revocations_points_at(const struct revocations *r, uint32_t node)
{
    return r->guarded == NULL ? 0 : guarded_points_at(r->guarded, node);
}

void revocations_pin(struct revocations *r, uint32_t node)
{
    writer_pool_stay_at(r->pool, node);
    writer_pool_pin(r->pool);
}

int64_t revocations_start(struct revocations *r, uint32_t n)
{
    struct writer_pool_write *writes = &r->writes[r->n_started];
    int64_t begin_ns = bench_now_ns();
    for (uint32_t i = 0; i < n; i++)
        writes[i] = (struct writer_pool_write){.item = r->first + r->n_started + i,
                                               .due_ns = begin_ns + i * NS_PER_S / r->bench->settings.rate};
    r->n_started += n;
    writer_pool_send_paced(r->pool, writes, n);
    return begin_ns;
}

static void wait_for_guards(const struct revocations *r)
{
    int64_t until_ns = bench_now_ns() + STAGE_TIMEOUT_MS * 1000000LL;
    for (uint32_t i = 0; i < r->n_started; i++)
        while (guarded_last_permit_ns(r->guarded, r->first + i) == 0 && bench_now_ns() < until_ns &&
               !bench_interrupted())
            bench_pause_ms(POLL_MS);
}

lapse_result revocations_wait(struct revocations *r, struct lapse_error *error)
{
    uint64_t missing; /* Ignore the number of missing events here, because revocations_finish() counts them. */
    lapse_result result = writer_pool_wait(r->pool, CALL_TIMEOUT_MS, error);
    if (lapse_is_ok(result) && r->subscribers != NULL)
        result = watcher_times_wait(r->subscribers, r->first, r->n_started, STAGE_TIMEOUT_MS, &missing, error);
    if (lapse_is_ok(result) && r->guarded != NULL)
        wait_for_guards(r);
    return result;
}

static struct revocation_times read_times(const struct revocations *r, const struct writer_pool_write *write)
{
    struct revocation_times times = {.due_ns = write->due_ns, .stage_ns[STAGE_COMMITTED] = write->acked_ns};
    if (r->subscribers == NULL)
        return times;
    int64_t first_ns = watcher_times_first_ns(r->subscribers, write->item), acked_ns = write->acked_ns;
    if (first_ns != 0 && (acked_ns == 0 || first_ns < acked_ns))
        times.stage_ns[STAGE_COMMITTED] = first_ns;
    times.stage_ns[STAGE_SUBSCRIBER] = watcher_times_last_ns(r->subscribers, write->item);
    if (r->guarded == NULL)
        return times;
    /* The last permit can precede the revocation, because a guard whose lease had expired denied the item earlier. */
    int64_t permit_ns = guarded_last_permit_ns(r->guarded, write->item);
    times.stage_ns[STAGE_PERMIT] = permit_ns == 0 ? 0 : max_i64(permit_ns, write->due_ns);
    times.stage_ns[STAGE_ENFORCED] = acked_ns;
    return times;
}

const struct revocation_times *revocations_finish(struct revocations *r)
{
    struct report *report = r->bench->report;
    uint32_t incomplete = 0, late = 0;
    writer_pool_close(r->pool);
    r->pool = NULL;
    for (uint32_t i = 0; i < r->n_started && r->writes[i].sent_ns != 0; i++) {
        const int64_t *stage_ns = r->times[i].stage_ns;
        bool is_complete = true;
        r->times[i] = read_times(r, &r->writes[i]);
        for (enum stage stage = 0; stage < revocations_stages(r->bench); stage++)
            is_complete = is_complete && stage_ns[stage] != 0;
        incomplete += !is_complete;
        late += stage_ns[STAGE_ENFORCED] != 0 && stage_ns[STAGE_PERMIT] > stage_ns[STAGE_ENFORCED];
    }
    report_count(report, "incomplete", "revocations that did not reach every stage", incomplete);
    if (r->guarded != NULL) {
        report_count(report, "permits_after_enforced", "revocations with a permit after enforced", late);
        report_count(report, "expired_leases", "expired leases of enforcement points",
                     guarded_expired_leases(r->guarded));
    }
    return r->times;
}

void revocations_sample(struct report *report, enum stage stage, const char *suffix, const char *what, int64_t ns)
{
    char name[32], description[64];
    snprintf(name, sizeof name, "%s%s", stage_name(stage), suffix);
    snprintf(description, sizeof description, "%s, %s", stage_label(stage), what);
    samples_add(report_samples(report, name, description), ns);
}

void revocations_record(struct report *report, const struct revocation_times *times, const char *suffix,
                        const char *what, int64_t origin_ns)
{
    for (enum stage stage = 0; stage < STAGES; stage++) {
        if (times->stage_ns[stage] == 0)
            continue;
        int64_t latency_ns = times->stage_ns[stage] - times->due_ns;
        revocations_sample(report, stage, suffix, what, latency_ns);
        report_point(report, stage_name(stage), times->due_ns - origin_ns, latency_ns);
    }
}

void revocations_mark(struct bench *bench, enum report_mark mark, int64_t at_ns, const char *what)
{
    for (enum stage stage = 0; stage < revocations_stages(bench); stage++)
        report_moment(bench->report, stage_name(stage), mark, at_ns, what);
}
