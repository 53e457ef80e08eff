#include "client/point/counters.h"

#include <stdio.h>

#include "base/check.h"
#include "client/point/limits.h"

#define LOG_WINDOW_US 10000000

/* All decision reasons. The last entry counts reasons that only a newer guard returns. */
static const char *const names[] = {
    "ALLOWS",         "NO_GRANT",       "STARTING",     "STALE",           "FENCED",
    "FAILED",         "NOT_ACTIVE",     "NOT_YET",      "PAST_DEADLINE",   "USED_UP",
    "OTHER_SUBJECT",  "OTHER_RESOURCE", "OTHER_ACTION", "BINDING_MISSING", "USE_REQUIRED",
    "BAD_REQUEST",    "NO_MAP",         "NO_SUBJECT",   "NO_VALUE",        "AMBIGUOUS_VALUE",
    "BAD_VALUE",      "NO_ACTION",      "BUSY",         "CLUSTER_TIMEOUT", "BEHIND",
    "LOCKED",         "UNKNOWN_TOKEN",  "BAD_TOKEN",    "FOREIGN_CALLER",  "PUBLIC",
    "OUT_OF_SCOPE",   "NO_REASON",      "PENDING",      "DENIED",          "REFUSED",
    "SIGNER_REMOVED", "UNTRACKED",      "OTHER"};
_Static_assert(ARRAY_LEN(names) <= COUNTERS_REASONS, "COUNTERS_REASONS must cover every reason");

bool counters_count(struct counters *counters, const char *reason, int64_t took_us, int64_t now_us)
{
    size_t i = 0;
    while (i < ARRAY_LEN(names) - 1 && strcmp(names[i], reason) != 0)
        i++;
    int64_t window = now_us / LOG_WINDOW_US;
    atomic_fetch_add_explicit(&counters->reasons[i].decisions, 1, memory_order_relaxed);
    histogram_add(&counters->took, took_us);
    if (i == 0)
        return false;
    if (atomic_exchange_explicit(&counters->reasons[i].window, window, memory_order_relaxed) != window)
        atomic_store_explicit(&counters->reasons[i].logged, 0, memory_order_relaxed);
    return atomic_fetch_add_explicit(&counters->reasons[i].logged, 1, memory_order_relaxed) <
           LIMIT_AGENT_DENIALS_LOGGED;
}

void counters_write(struct counters *counters, struct exposition *page)
{
    char labels[40];
    exposition_metric(page, "lapse_guard_decisions_total", "counter", "[STABLE] Access decisions by reason");
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        (void)snprintf(labels, sizeof labels, "reason=\"%s\"", names[i]);
        exposition_sample(page, "lapse_guard_decisions_total", labels,
                          (double)atomic_load_explicit(&counters->reasons[i].decisions, memory_order_relaxed));
    }
    exposition_metric(page, "lapse_guard_decision_seconds", "histogram",
                      "Duration of an access decision, excluding HTTP or gRPC processing");
    exposition_histogram(page, "lapse_guard_decision_seconds", "", &counters->took, 1);
}
