/* Summarizes the probe results for each target, and the grants that the probers used.
 *
 * A prober has thousands of grants, which would obscure all others, so they are counted separately, in one line per
 * prober and resource. To prevent abuse of that, the line counts only short grants that the prober requested for
 * itself, on a resource for which it reported results at that time. The report flags a prober with more grants than
 * rounds. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/report_internal.h"

static void add_number(json_t *entry, const json_t *target, const char *name)
{
    json_object_set_new(entry, name, json_integer(audit_number(entry, name) + audit_number(target, name)));
}

static void keep_greatest(json_t *entry, const json_t *target, const char *name)
{
    if (audit_number(target, name) >= audit_number(entry, name))
        json_object_set_new(entry, name, json_integer(audit_number(target, name)));
}

static void add_rounds(json_t *entry, const json_t *target, int64_t time_ms)
{
    static const char *const numbers[] = {"rounds", "unknown", "violations", "bypasses", "leftovers"};
    static const char *const longest[] = {"opened_ms_max", "revoked_ms_max", "expired_ms_max"};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        add_number(entry, target, numbers[i]);
    for (size_t i = 0; i < ARRAY_LEN(longest); i++)
        keep_greatest(entry, target, longest[i]);
    if (*audit_text(target, "finding") == '\0')
        return;
    json_object_set(entry, "finding", audit_member(target, "finding"));
    json_object_set_new(entry, "finding_ms", json_integer(time_ms));
}

#define HOUR_MS ((int64_t)3600 * 1000)

/* Records when a prober has reported and how many rounds, for comparison with its grants in that interval. */
static void count_tested(struct report *report, const char *prober, const json_t *target, int64_t time_ms)
{
    char key[REPORT_PROBE_KEY];
    snprintf(key, sizeof key, "%s %s", prober, audit_text(target, "resource"));
    json_t *tested = report_row_of(report->tested, key);
    /* Marks the hour of this report. */
    json_object_set_new(tested, audit_map_key_of(time_ms / HOUR_MS).text, json_true());
    if (!report_in_period(report, time_ms))
        return;
    if (audit_number(tested, "first_ms") == 0)
        json_object_set_new(tested, "first_ms", json_integer(time_ms));
    else
        add_number(tested, target, "rounds");
    json_object_set_new(tested, "last_ms", json_integer(time_ms));
}

/* Results are kept per prober, so that one prober's reports cannot hide that another has stopped reporting. */
void report_add_probe_result(struct report *report, const json_t *event)
{
    const json_t *target = audit_member(event, "probe");
    const char *prober = audit_text(event, "actor");
    const int64_t time_ms = audit_number(event, "time_ms");
    char key[REPORT_PROBE_KEY];
    snprintf(key, sizeof key, "%s %s %s", audit_text(target, "target"), audit_text(target, "resource"), prober);
    json_t *entry = report_row_of(report->probe_targets, key);
    static const char *const names[] = {"target", "kind", "resource"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        json_object_set(entry, names[i], audit_member(target, names[i]));
    json_object_set_new(entry, "prober", json_string(prober));
    json_object_set_new(entry, "tested_ms", json_integer(time_ms));
    if (report_in_period(report, time_ms))
        add_rounds(entry, target, time_ms);
    count_tested(report, prober, target, time_ms);
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

/* A prober reports every hour. Its grants for a resource count as probe grants only while it reports results for that
 * resource. */
bool report_is_probe_grant(const struct report *report, const struct grant_history *grant)
{
    char key[REPORT_PROBE_KEY];
    bool is_tested = false;
    if (grant->own_actions == NULL || grant->activated_ms == 0)
        return false;
    snprintf(key, sizeof key, "%s %s", grant->subject, grant->resource);
    const json_t *tested = json_object_get(report->tested, key);
    for (int64_t ms = -REPORT_PROBE_STALE_MS; ms <= REPORT_PROBE_STALE_MS && !is_tested; ms += HOUR_MS)
        is_tested = json_object_get(tested, audit_map_key_of((grant->activated_ms + ms) / HOUR_MS).text) != NULL;
    return is_tested;
}

void report_count_probes(const struct report *report, json_t *probes, const struct grant_history *grant)
{
    char key[REPORT_PROBE_KEY];
    if (!report_in_period(report, grant->activated_ms))
        return;
    snprintf(key, sizeof key, "%s %s", grant->subject, grant->resource);
    const json_t *tested = json_object_get(report->tested, key);
    json_t *entry = report_row_of(probes, key);
    if (json_object_size(entry) == 0)
        json_object_update_new(entry, json_pack("{s:s, s:s, s:{}, s:i, s:i, s:I}", "prober", grant->subject, "resource",
                                                grant->resource, "actions", "grants", 0, "duration_ms", 0,
                                                "unreported_grants", (json_int_t)-audit_number(tested, "rounds")));
    json_object_set_new(audit_member(entry, "actions"), grant->own_actions, json_true());
    report_increment(entry, "grants");
    json_object_set_new(entry, "duration_ms",
                        json_integer(audit_number(entry, "duration_ms") + report_end_of(grant) - grant->activated_ms));
    if (grant->activated_ms > audit_number(tested, "first_ms") &&
        grant->activated_ms <= audit_number(tested, "last_ms"))
        report_increment(entry, "unreported_grants");
}

/* Closes a stream of open_memstream(), and returns its content as a JSON string. */
static json_t *finish_string(FILE *out, char **text)
{
    CHECK(fclose(out) == 0);
    json_t *string = json_string(*text);
    free(*text);
    return string;
}

/* Returns a summary such as "user:probe had 60 short grants, 5 min in total, to test db/prod/orders: read". */
static json_t *probe_summary(const json_t *probe)
{
    char *text = NULL, total[AUDIT_CLOCK_SIZE];
    size_t size;
    const char *action, *before = ": ";
    json_t *value;
    FILE *out = open_memstream(&text, &size);
    CHECK(out != NULL);
    fprintf(out, "%s had %" PRId64 " short grant%s, %s in total, to test %s", audit_text(probe, "prober"),
            audit_number(probe, "grants"), audit_plural(audit_number(probe, "grants")),
            audit_duration(audit_number(probe, "duration_ms"), total), audit_text(probe, "resource"));
    json_object_foreach (audit_member(probe, "actions"), action, value) {
        fprintf(out, "%s%s", before, action);
        before = ", ";
    }
    /* Allow one extra grant, for the round that was in progress when the last report was written. */
    if (audit_number(probe, "unreported_grants") > 1)
        fprintf(out,
                "; it had %" PRId64 " MORE grants than it has reported: check whether its certificate is compromised",
                audit_number(probe, "unreported_grants"));
    return finish_string(out, &text);
}

json_t *report_probes_json(json_t *probes)
{
    json_t *array = json_array(), *probe;
    const char *key;
    json_object_foreach (probes, key, probe) {
        json_object_set_new(probe, "summary", probe_summary(probe));
        json_array_append(array, probe);
    }
    return array;
}

/* --- Probe targets ------------------------------------------------------------------------------------------------ */

/* Returns the most severe verdict that applies to a target. */
static const char *verdict_of(const json_t *target, int64_t end_ms)
{
    if (audit_number(target, "violations") > 0)
        return "ACCESS_AFTER_REVOCATION";
    if (audit_number(target, "bypasses") > 0)
        return "ACCESS_WITHOUT_GRANT";
    if (audit_number(target, "leftovers") > 0)
        return "NOT_TERMINATED";
    if (end_ms - audit_number(target, "tested_ms") > REPORT_PROBE_STALE_MS)
        return "STALE";
    return audit_number(target, "unknown") > 0 ? "INCONCLUSIVE" : "ENFORCED";
}

/* Returns a summary of a target: its faults, the number of rounds, and the longest time until access was denied. */
static json_t *target_summary(const json_t *target, const char *verdict)
{
    static const struct {
        const char *number, *words;
    } faults[] = {{"violations", "ACCESS AFTER REVOCATION OR EXPIRY (%" PRId64 "); "},
                  {"bypasses", "ACCESS WITHOUT A GRANT (%" PRId64 "); "},
                  {"leftovers", "STILL RUNNING after revocation or expiry (%" PRId64 "); "}};
    const int64_t revoked_ms = audit_number(target, "revoked_ms_max"),
                  expired_ms = audit_number(target, "expired_ms_max");
    char *text = NULL, clock[AUDIT_CLOCK_SIZE];
    size_t size;
    bool has_fault = false;
    FILE *out = open_memstream(&text, &size);
    CHECK(out != NULL);
    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        const int64_t n = audit_number(target, faults[i].number);
        if (n > 0)
            fprintf(out, faults[i].words, n);
        has_fault |= n > 0;
    }
    if (strcmp(verdict, "STALE") == 0)
        fprintf(out, "NOT TESTED since %s; ", audit_clock(audit_number(target, "tested_ms"), clock));
    const int64_t rounds = audit_number(target, "rounds");
    fprintf(out, "tested %" PRId64 " time%s", rounds, rounds == 1 ? "" : "s");
    if (revoked_ms > 0 || expired_ms > 0)
        fprintf(out, ", %saccess ended within %s", has_fault ? "otherwise " : "",
                audit_duration(revoked_ms > expired_ms ? revoked_ms : expired_ms, clock));
    if (audit_number(target, "unknown") > 0)
        fprintf(out, ", %" PRId64 " inconclusive", audit_number(target, "unknown"));
    return finish_string(out, &text);
}

json_t *report_probe_targets_json(const struct report *report, int64_t from_ms, int64_t end_ms)
{
    static const char *const verdicts[] = {
        "ACCESS_AFTER_REVOCATION", "ACCESS_WITHOUT_GRANT", "NOT_TERMINATED", "STALE", "INCONCLUSIVE", "ENFORCED"};
    json_t *array = json_array(), *target;
    const char *key;
    for (size_t i = 0; i < ARRAY_LEN(verdicts); i++)
        json_object_foreach (report->probe_targets, key, target) {
            if (strcmp(verdict_of(target, end_ms), verdicts[i]) != 0 ||
                audit_number(target, "tested_ms") < from_ms - REPORT_PROBE_RETENTION_MS)
                continue;
            json_object_set_new(target, "verdict", json_string(verdicts[i]));
            json_object_set_new(target, "summary", target_summary(target, verdicts[i]));
            json_array_append(array, target);
        }
    return array;
}
