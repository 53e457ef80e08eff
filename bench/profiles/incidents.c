#include "bench/profiles/incidents.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/minmax.h"
#include "bench/harness/stall.h"

/* A revocation is slow if it takes this multiple of the usual latency, and longer than the pauses of a busy disk. */
#define SLOW_FACTOR 4
#define SLOW_MS_MIN 50
/* Maximum length of the reports in an incident's label. Further reports are only counted. */
#define LABEL_REPORTS_MAX 160

static struct incident measure_incident(const struct workload *workload, size_t first, size_t n)
{
    struct incident incident = {first, n, workload->revocations[first].due_ns, .next_ns = INT64_MAX};
    for (size_t i = first; i < first + n; i++) {
        const struct revocation *revocation = &workload->revocations[i];
        const int64_t done_ns = revocation->stage_ns[STAGE_ENFORCED];
        incident.until_ns = max_i64(incident.until_ns, max_i64(revocation->sent_ns, done_ns));
        incident.slowest_ns = max_i64(incident.slowest_ns, done_ns == 0 ? INT64_MAX : done_ns - revocation->due_ns);
        incident.lag_ns = max_i64(incident.lag_ns, revocation->sent_ns - revocation->due_ns);
    }
    return incident;
}

/* Appends the incident to the `n` earlier ones. If the array is full, the least slow of them all is omitted. Returns
 * the new number. */
static size_t append_incident(struct incident incidents[INCIDENTS_MAX], size_t n, const struct incident *incident)
{
    if (n == INCIDENTS_MAX) {
        size_t least = 0;
        for (size_t i = 1; i < n; i++)
            least = incidents[i].slowest_ns < incidents[least].slowest_ns ? i : least;
        if (incident->slowest_ns <= incidents[least].slowest_ns)
            return n;
        memmove(&incidents[least], &incidents[least + 1], (--n - least) * sizeof *incidents);
    }
    incidents[n] = *incident;
    return n + 1;
}

size_t incidents_find(const struct workload *workload, int64_t usual_ns, struct incident incidents[INCIDENTS_MAX])
{
    const int64_t slow_ns = max_i64(SLOW_FACTOR * usual_ns, SLOW_MS_MIN * BENCH_NS_PER_MS);
    struct stall_item *items = workload_stage_items(workload, STAGE_ENFORCED);
    size_t n_incidents = 0;
    for (size_t first = 0, n; (n = stall_next_incident(items, workload->n_revocations, slow_ns, &first)) > 0;
         first += n) {
        const struct incident incident = measure_incident(workload, first, n);
        if (n_incidents > 0)
            incidents[n_incidents - 1].next_ns = min_i64(incidents[n_incidents - 1].next_ns, incident.from_ns);
        n_incidents = append_incident(incidents, n_incidents, &incident);
    }
    free(items);
    return n_incidents;
}

json_t *incidents_join_reports(const json_t *reports, size_t length_max)
{
    const size_t n = json_array_size(reports);
    json_t *text = json_copy(json_array_get(reports, 0));
    bool fits = true;
    for (size_t i = 1; i < n && fits; i++) {
        const char *report = json_string_value(json_array_get(reports, i));
        json_t *start = text;
        fits = json_string_length(start) + strlen(", ") + strlen(report) <= length_max;
        text = fits ? json_sprintf("%s, %s", json_string_value(start), report)
                    : json_sprintf("%s and %zu more", json_string_value(start), n - i);
        json_decref(start);
    }
    return text;
}

void incidents_describe(const struct monitor *monitor, const struct incident *incident, json_t *row)
{
    const int64_t from_ns = incident == NULL ? 0 : incident->from_ns;
    const int64_t until_ns = incident == NULL
                                 ? INT64_MAX
                                 : min_i64(incident->until_ns + MONITOR_DELAY_MS * BENCH_NS_PER_MS, incident->next_ns);
    json_t *reports = monitor_list_reports(monitor, from_ns, until_ns);
    json_t *text = incidents_join_reports(reports, incident == NULL ? SIZE_MAX : LABEL_REPORTS_MAX);
    if (text == NULL)
        text =
            json_string(monitor_has_gap(monitor, from_ns, until_ns) ? "a status query failed" : "no failure reported");
    const bool was_delayed = incident != NULL && incident->lag_ns >= incident->slowest_ns / 2;
    json_object_set_new(row, "reported", reports);
    json_object_set_new(
        row, "observation",
        json_sprintf("%s%s", json_string_value(text), was_delayed ? "; the benchmark itself was delayed" : ""));
    json_decref(text);
}
