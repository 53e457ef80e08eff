#include "client/integrations/probe/tally.h"

#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"

/* --- Since startup ------------------------------------------------------------------------------------------------ */

void probe_counters_add(struct probe_counters *counters, enum round_end end, const struct round_result *result)
{
    atomic_fetch_add(&counters->rounds, 1);
    atomic_fetch_add(&counters->unknown, result->unknown);
    atomic_fetch_add(&counters->broken, result->broken);
    atomic_fetch_add(&counters->bypasses, result->bypass);
    atomic_fetch_add(&counters->left_behind, result->left_behind);
    if (result->opened_us >= 0)
        histogram_add(&counters->opened, result->opened_us);
    if (result->closed_us >= 0)
        histogram_add(&counters->closed[end], result->closed_us);
    if (!result->unknown)
        atomic_store(&counters->complete_ms, clock_wall_ms());
}

/* Target names contain no character that needs escaping. */
static const char *format_labels(const struct probe_config *config, uint32_t target, const char *more, char out[128])
{
    (void)snprintf(out, 128, "target=\"%s\"%s", config->targets[target].name, more);
    return out;
}

static void write_times(const struct probe_config *config, const struct probe_counters *counters,
                        struct exposition *page)
{
    static const char *const ends[] = {",cause=\"revocation\"", ",cause=\"deadline\""}; /* enum round_end */
    char labels[128];
    exposition_metric(page, "lapse_probe_activation_seconds", "histogram",
                      "Time from the activation of a grant to the first successful access to the target");
    for (uint32_t i = 0; i < config->n_targets; i++)
        exposition_histogram(page, "lapse_probe_activation_seconds", format_labels(config, i, "", labels),
                             &counters[i].opened, 100);
    exposition_metric(page, "lapse_probe_enforcement_seconds", "histogram",
                      "Time from a revocation or expiry until the target denied access");
    for (uint32_t i = 0; i < config->n_targets; i++)
        for (size_t end = 0; end < ARRAY_LEN(ends); end++)
            exposition_histogram(page, "lapse_probe_enforcement_seconds", format_labels(config, i, ends[end], labels),
                                 &counters[i].closed[end], 100);
}

void probe_counters_write(const struct probe_config *config, const struct probe_counters *counters,
                          struct exposition *page)
{
    static const struct {
        const char *name, *type, *help;
        size_t offset;
    } rows[] = {
#define COUNTER(member) offsetof(struct probe_counters, member)
        {"lapse_probe_rounds_total", "counter", "Probe rounds per target", COUNTER(rounds)},
        {"lapse_probe_inconclusive_total", "counter", "Probe rounds with an inconclusive result", COUNTER(unknown)},
        {"lapse_probe_violations_total", "counter",
         "Access attempts that started after a confirmed revocation or expiry and were still allowed", COUNTER(broken)},
        {"lapse_probe_bypasses_total", "counter",
         "Probe rounds in which the target or a bypass route was accessible without a grant", COUNTER(bypasses)},
        {"lapse_probe_leftovers_total", "counter",
         "Probe rounds that found a statement still running after its grant was revoked or expired",
         COUNTER(left_behind)},
#undef COUNTER
    };
    char labels[128];
    for (size_t row = 0; row < ARRAY_LEN(rows); row++) {
        exposition_metric(page, rows[row].name, rows[row].type, rows[row].help);
        for (uint32_t i = 0; i < config->n_targets; i++) {
            const void *member = (const char *)&counters[i] + rows[row].offset;
            exposition_sample(page, rows[row].name, format_labels(config, i, "", labels),
                              (double)atomic_load((const _Atomic(uint64_t) *)member));
        }
    }
    exposition_metric(page, "lapse_probe_last_complete_timestamp_seconds", "gauge",
                      "Unix time of the last conclusive probe round; 0 if there has been none");
    for (uint32_t i = 0; i < config->n_targets; i++)
        exposition_sample(page, "lapse_probe_last_complete_timestamp_seconds", format_labels(config, i, "", labels),
                          (double)atomic_load(&counters[i].complete_ms) / 1000);
    write_times(config, counters, page);
}

/* --- Per hour ----------------------------------------------------------------------------------------------------- */

static void keep_longest(uint32_t *max_ms, int64_t took_us)
{
    const int64_t ms = (took_us + 999) / 1000;
    if (took_us >= 0 && ms > *max_ms)
        *max_ms = ms > UINT32_MAX ? UINT32_MAX : (uint32_t)ms;
}

void probe_hour_add(struct probe_hour *hour, enum round_end end, const struct round_result *result)
{
    hour->rounds += result->grants;
    hour->unknown += result->unknown;
    hour->broken += result->broken;
    hour->bypasses += result->bypass;
    hour->left_behind += result->left_behind;
    keep_longest(&hour->opened_ms_max, result->opened_us);
    keep_longest(end == ROUND_REVOCATION ? &hour->revoked_ms_max : &hour->expired_ms_max, result->closed_us);
    if (round_has_fault(result))
        (void)snprintf(hour->finding, sizeof hour->finding, "%s", result->finding);
}
