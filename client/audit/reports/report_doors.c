/* Doors that are tested from outside: what their probes have reported, and the grants that they had for it.
 *
 * A probe has thousands of grants, which would bury everybody else's; so they are counted apart, in one line for each
 * probe and resource. That must be no place to hide in: only short grants count there, that the probe itself asked for, on
 * a resource that it reports about at that time; and more of them than rounds is said. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/report_internal.h"

static void add_number(json_t *entry, const json_t *door, const char *name)
{
    json_object_set_new(entry, name, json_integer(audit_number(entry, name) + audit_number(door, name)));
}

static void keep_greatest(json_t *entry, const json_t *door, const char *name)
{
    if (audit_number(door, name) >= audit_number(entry, name))
        json_object_set_new(entry, name, json_integer(audit_number(door, name)));
}

static void add_rounds(json_t *entry, const json_t *door, int64_t time_ms)
{
    static const char *const numbers[] = {"rounds", "unknown", "violations", "bypasses", "leftovers"};
    static const char *const longest[] = {"opened_ms_max", "revoked_ms_max", "expired_ms_max"};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        add_number(entry, door, numbers[i]);
    for (size_t i = 0; i < ARRAY_LEN(longest); i++)
        keep_greatest(entry, door, longest[i]);
    if (*audit_text(door, "finding") == '\0')
        return;
    json_object_set(entry, "finding", audit_member(door, "finding"));
    json_object_set_new(entry, "finding_ms", json_integer(time_ms));
}

#define HOUR_MS ((int64_t)3600 * 1000)

/* In `tested`: the hours with a report. */
static const char *hour_of(int64_t time_ms, char key[32])
{
    snprintf(key, 32, "%" PRId64, time_ms / HOUR_MS);
    return key;
}

/* What was reported between two moments, to compare the grants of that time with. */
static void count_tested(struct report *report, const char *prober, const json_t *door, int64_t time_ms)
{
    char key[REPORT_PROBE_KEY], hour[32];
    snprintf(key, sizeof key, "%s %s", prober, audit_text(door, "resource"));
    json_t *tested = report_row_of(report->tested, key);
    json_object_set_new(tested, hour_of(time_ms, hour), json_true());
    if (!report_in_period(report, time_ms))
        return;
    if (audit_number(tested, "first_ms") == 0)
        json_object_set_new(tested, "first_ms", json_integer(time_ms));
    else
        add_number(tested, door, "rounds");
    json_object_set_new(tested, "last_ms", json_integer(time_ms));
}

/* Each probe's word stands for itself: another one's doesn't make a silent one sound. */
void report_take_door(struct report *report, const json_t *event)
{
    const json_t *door = audit_member(event, "probe");
    const char *prober = audit_text(event, "actor");
    const int64_t time_ms = audit_number(event, "time_ms");
    char key[REPORT_PROBE_KEY];
    snprintf(key, sizeof key, "%s %s %s", audit_text(door, "target"), audit_text(door, "resource"), prober);
    json_t *entry = report_row_of(report->doors, key);
    static const char *const names[] = {"target", "kind", "resource"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        json_object_set(entry, names[i], audit_member(door, names[i]));
    json_object_set_new(entry, "prober", json_string(prober));
    json_object_set_new(entry, "tested_ms", json_integer(time_ms));
    if (report_in_period(report, time_ms))
        add_rounds(entry, door, time_ms);
    count_tested(report, prober, door, time_ms);
}

/* ---- Grants */

/* A probe reports each hour. One that has fallen silent at a door has no reason for grants there. */
bool report_is_probes(const struct report *report, const struct grant_history *grant)
{
    char key[REPORT_PROBE_KEY], hour[32];
    bool is_tested = false;
    if (grant->own_actions == NULL || grant->activated_ms == 0)
        return false;
    snprintf(key, sizeof key, "%s %s", grant->subject, grant->resource);
    const json_t *tested = json_object_get(report->tested, key);
    for (int64_t ms = -REPORT_DOOR_SILENT_MS; ms <= REPORT_DOOR_SILENT_MS && !is_tested; ms += HOUR_MS)
        is_tested = json_object_get(tested, hour_of(grant->activated_ms + ms, hour)) != NULL;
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
                                                grant->resource, "actions", "grants", 0, "held_ms", 0, "more",
                                                (json_int_t)-audit_number(tested, "rounds")));
    json_object_set_new(audit_member(entry, "actions"), grant->own_actions, json_true());
    report_count_in(entry, "grants");
    json_object_set_new(entry, "held_ms",
                        json_integer(audit_number(entry, "held_ms") + report_end_of(grant) - grant->activated_ms));
    if (grant->activated_ms > audit_number(tested, "first_ms") &&
        grant->activated_ms <= audit_number(tested, "last_ms"))
        report_count_in(entry, "more");
}

/* Takes the text from what open_memstream() has written. */
static json_t *written(FILE *out, char **text)
{
    CHECK(fclose(out) == 0);
    json_t *string = json_string(*text);
    free(*text);
    return string;
}

/* "user:probe had 60 short grants, 5 min in total, to test db/prod/orders: read". */
static json_t *probe_summary(const json_t *probe)
{
    char *text = NULL, held[AUDIT_CLOCK_SIZE];
    size_t size;
    const char *action, *before = ": ";
    json_t *value;
    FILE *out = open_memstream(&text, &size);
    CHECK(out != NULL);
    fprintf(out, "%s had %" PRId64 " short grant%s, %s in total, to test %s", audit_text(probe, "prober"),
            audit_number(probe, "grants"), audit_plural(audit_number(probe, "grants")),
            audit_duration(audit_number(probe, "held_ms"), held), audit_text(probe, "resource"));
    json_object_foreach (audit_member(probe, "actions"), action, value) {
        fprintf(out, "%s%s", before, action);
        before = ", ";
    }
    /* The round that was under way when the last report was written has a grant and isn't counted yet. */
    if (audit_number(probe, "more") > 1)
        fprintf(out, "; %" PRId64 " MORE than it has reported: check whether its certificate is compromised",
                audit_number(probe, "more"));
    return written(out, &text);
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

/* ---- Doors */

/* The first that fits: those at which somebody has to look come first. */
static const char *verdict_of(const json_t *door, int64_t end_ms)
{
    if (audit_number(door, "violations") > 0)
        return "BROKEN";
    if (audit_number(door, "bypasses") > 0)
        return "OPEN";
    if (audit_number(door, "leftovers") > 0)
        return "LEFT";
    if (end_ms - audit_number(door, "tested_ms") > REPORT_DOOR_SILENT_MS)
        return "SILENT";
    return audit_number(door, "unknown") > 0 ? "UNKNOWN" : "CLOSED";
}

/* "BROKEN PROMISE (2): let in after access was over; tested 60 times, closed within 9 ms". */
static json_t *door_summary(const json_t *door, const char *verdict)
{
    static const struct {
        const char *number, *words;
    } faults[] = {{"violations", "BROKEN PROMISE (%" PRId64 "): let in after access was over; "},
                  {"bypasses", "OPENS WITHOUT A GRANT (%" PRId64 "); "},
                  {"leftovers", "LEFT RUNNING after access was over (%" PRId64 "); "}};
    const int64_t revoked_ms = audit_number(door, "revoked_ms_max"), expired_ms = audit_number(door, "expired_ms_max");
    char *text = NULL, clock[AUDIT_CLOCK_SIZE];
    size_t size;
    bool has_fault = false;
    FILE *out = open_memstream(&text, &size);
    CHECK(out != NULL);
    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        const int64_t n = audit_number(door, faults[i].number);
        if (n > 0)
            fprintf(out, faults[i].words, n);
        has_fault |= n > 0;
    }
    if (strcmp(verdict, "SILENT") == 0)
        fprintf(out, "NOT TESTED since %s; ", audit_clock(audit_number(door, "tested_ms"), clock));
    const int64_t rounds = audit_number(door, "rounds");
    fprintf(out, "tested %" PRId64 " time%s", rounds, rounds == 1 ? "" : "s");
    if (revoked_ms > 0 || expired_ms > 0)
        fprintf(out, ", %sclosed within %s", has_fault ? "otherwise " : "",
                audit_duration(revoked_ms > expired_ms ? revoked_ms : expired_ms, clock));
    if (audit_number(door, "unknown") > 0)
        fprintf(out, ", %" PRId64 " not known", audit_number(door, "unknown"));
    return written(out, &text);
}

json_t *report_doors_json(const struct report *report, int64_t from_ms, int64_t end_ms)
{
    static const char *const verdicts[] = {"BROKEN", "OPEN", "LEFT", "SILENT", "UNKNOWN", "CLOSED"};
    json_t *array = json_array(), *door;
    const char *key;
    for (size_t i = 0; i < ARRAY_LEN(verdicts); i++)
        json_object_foreach (report->doors, key, door) {
            if (strcmp(verdict_of(door, end_ms), verdicts[i]) != 0 ||
                audit_number(door, "tested_ms") < from_ms - REPORT_DOOR_REMEMBERED_MS)
                continue;
            json_object_set_new(door, "verdict", json_string(verdicts[i]));
            json_object_set_new(door, "summary", door_summary(door, verdicts[i]));
            json_array_append(array, door);
        }
    return array;
}
