#include "node/shared/metrics.h"

#include "base/exposition.h"
#include "node/shared/call_metrics.h"
#include "node/shared/limit_metrics.h"
#include "node/shared/member_metrics.h"
#include "node/shared/shares.h"
#include "raft/log/log.h"

static _Atomic(int64_t) metrics[METRIC_COUNT];
static struct histogram histograms[HISTOGRAM_COUNT];

static const struct kind {
    const char *type;
    double per_unit;
} gauge = {"gauge", 1}, counter = {"counter", 1}, gauge_ms = {"gauge", 1000}, counter_ms = {"counter", 1000};

static const struct {
    const struct kind *kind;
    const char *name, *help;
} descriptions[METRIC_COUNT] = {
#define METRIC_DESCRIPTION(id, type, name, help) [id] = {&(type), name, help},
    METRICS(METRIC_DESCRIPTION)
#undef METRIC_DESCRIPTION
};

static const struct {
    const char *name, *help;
    uint32_t from_us;
} histogram_descriptions[HISTOGRAM_COUNT] = {
#define HISTOGRAM_DESCRIPTION(id, name, from_us, help) [id] = {name, help, from_us},
    HISTOGRAMS(HISTOGRAM_DESCRIPTION)
#undef HISTOGRAM_DESCRIPTION
};

void metric_set(enum metric metric, int64_t value)
{
    atomic_store_explicit(&metrics[metric], value, memory_order_relaxed);
}

void metric_add(enum metric metric, int64_t value)
{
    atomic_fetch_add_explicit(&metrics[metric], value, memory_order_relaxed);
}

void metric_took(enum histogram_id histogram, int64_t us)
{
    histogram_add(&histograms[histogram], us);
}

void loop_meter_record(struct loop_meter *meter, uint64_t now_ns, uint64_t idle_ns)
{
    if (meter->iteration_ns != 0)
        metric_took(HISTOGRAM_CORE_LOOP, (int64_t)((now_ns - meter->iteration_ns) - (idle_ns - meter->idle_ns)) / 1000);
    meter->iteration_ns = now_ns;
    meter->idle_ns = idle_ns;
}

lapse_result metrics_render(struct buf *out)
{
    struct exposition page = exposition_begin(out);
    for (size_t i = 0; i < METRIC_COUNT; i++)
        exposition_number(&page, descriptions[i].name, descriptions[i].kind->type, descriptions[i].help,
                          (double)metrics[i] / descriptions[i].kind->per_unit);
    for (size_t i = 0; i < HISTOGRAM_COUNT; i++) {
        exposition_metric(&page, histogram_descriptions[i].name, "histogram", histogram_descriptions[i].help);
        exposition_histogram(&page, histogram_descriptions[i].name, "", &histograms[i],
                             histogram_descriptions[i].from_us);
    }
    exposition_metric(&page, "lapse_log_sync_seconds", "histogram", "Duration of syncing the Raft log to disk");
    exposition_histogram(&page, "lapse_log_sync_seconds", "", &log_sync_times, 10);
    member_metrics_write(&page);
    limit_metrics_write(&page);
    share_metrics_write(&page);
    call_metrics_write(&page);
    exposition_process(&page, LAPSE_VERSION);
    return exposition_end(&page);
}
