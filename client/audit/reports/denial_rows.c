#include "client/audit/reports/denial_rows.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/denial_gaps.h"
#include "proto/grant/reasons.h"

/* A resource of this length may have been truncated at a character boundary. */
#define TRUNCATED_RESOURCE_MIN (LIMIT_RESOURCE - 3)

/* Returns true if a refusal with this reason stands for a gap. A point has one row for each such reason. */
static bool is_gap(const char *reason)
{
    return strcmp(reason, REASON_OVERFLOW) == 0 || strcmp(reason, REASON_CHECKS_LOST) == 0 ||
           strcmp(reason, REASON_NO_CHECKS) == 0;
}

/* The table is an object, whose keys identify its rows. */
json_t *denial_rows_new(void)
{
    return json_object();
}

/* Returns the request that would allow the access, or "" if a grant would not help. The result points into `advice`. */
static const char *find_remedy(const struct lapse_refusal *refusal, char advice[REASON_MESSAGE_SIZE])
{
    const struct reason_case details = {refusal->resource, refusal->action, refusal->grant_id, refusal->subject, NULL};
    if (strlen(refusal->resource) >= TRUNCATED_RESOURCE_MIN || !reason_advice(refusal->reason, &details, advice))
        return "";
    const char *command = strstr(advice, "lapse ");
    return command != NULL && slice_starts_with(slice_str(command), slice_str("lapse request ")) ? command : "";
}

static json_t *create_row(const struct lapse_refusal *refusal)
{
    char advice[REASON_MESSAGE_SIZE];
    json_t *row = json_pack("{s:s, s:s, s:s, s:s, s:b, s:i, s:i, s:s, s:s, s:[], s:I, s:I}", "subject",
                            refusal->subject, "resource", refusal->resource, "action", refusal->action, "reason",
                            refusal->reason, "observed", refusal->observed, "denied", 0, "terminated", 0, "remedy",
                            find_remedy(refusal, advice), "explanation", reason_text(refusal->reason), "points",
                            "first_ms", (json_int_t)refusal->first_ms, "last_ms", (json_int_t)refusal->last_ms);
    CHECK(row != NULL); /* The decoder accepts only UTF-8. */
    return row;
}

static void set_number(json_t *row, const char *member, int64_t value)
{
    CHECK(json_integer_set(json_object_get(row, member), value) == 0);
}

void denial_rows_add(json_t *table, const struct lapse_refusal *refusal)
{
    json_t *parts = is_gap(refusal->reason) ? json_pack("[ss]", refusal->point, refusal->reason)
                                            : json_pack("[ssssb]", refusal->subject, refusal->resource, refusal->action,
                                                        refusal->reason, refusal->observed);
    char *key = json_dumps(parts, JSON_COMPACT);
    CHECK(key != NULL);
    if (json_object_get(table, key) == NULL)
        json_object_set_new(table, key, create_row(refusal));
    json_t *row = json_object_get(table, key), *points = json_object_get(row, "points");
    free(key);
    json_decref(parts);

    const char *counter = refusal->terminated && !is_gap(refusal->reason) ? "terminated" : "denied";
    int64_t sum;
    set_number(row, counter,
               __builtin_add_overflow(audit_number(row, counter), refusal->count, &sum) ? INT64_MAX : sum);
    set_number(row, "first_ms", min_i64(audit_number(row, "first_ms"), refusal->first_ms));
    set_number(row, "last_ms", max_i64(audit_number(row, "last_ms"), refusal->last_ms));
    if (!audit_contains(points, refusal->point))
        json_array_append_new(points, json_string(refusal->point));
}

static uint64_t total_of(const json_t *row)
{
    return (uint64_t)audit_number(row, "denied") + (uint64_t)audit_number(row, "terminated");
}

struct entry {
    uint64_t total;
    const char *key;
    json_t *row;
};

static int compare_entries(const void *a, const void *b)
{
    const struct entry *one = a, *other = b;
    return one->total != other->total ? (one->total > other->total ? -1 : 1) : strcmp(one->key, other->key);
}

static json_t *create_gap(const json_t *row, int64_t since_ms, int64_t until_ms)
{
    char words[160];
    const char *reason = audit_text(row, "reason");
    const char *point = json_string_value(json_array_get(json_object_get(row, "points"), 0));
    if (strcmp(reason, REASON_OVERFLOW) == 0)
        (void)snprintf(words, sizeof words, "%s too many distinct denials, so the rows omit %lld denial%s",
                       *point == '\0' ? "the enforcement points had" : "had", (long long)audit_number(row, "denied"),
                       audit_plural(audit_number(row, "denied")));
    else
        (void)snprintf(words, sizeof words, "%s",
                       strcmp(reason, REASON_NO_CHECKS) == 0 ? "had not yet received any check from its proxy"
                                                             : "missed checks that its proxy abandoned or dropped");
    return denial_gap_new(point, reason, max_i64(audit_number(row, "first_ms"), since_ms),
                          min_i64(audit_number(row, "last_ms"), until_ms == 0 ? INT64_MAX : until_ms), words);
}

json_t *denial_rows_list(json_t *table, int64_t since_ms, int64_t until_ms, json_t *gaps)
{
    struct entry *entries = mem_calloc(json_object_size(table) + 1, sizeof *entries);
    json_t *rows = json_array(), *row;
    const char *key;
    size_t n = 0;
    json_object_foreach (table, key, row) {
        const bool is_approximate =
            audit_number(row, "first_ms") < since_ms || (until_ms != 0 && audit_number(row, "last_ms") >= until_ms);
        json_object_set_new(row, "approximate", json_boolean(is_approximate));
        if (is_gap(audit_text(row, "reason")))
            json_array_append_new(gaps, create_gap(row, since_ms, until_ms));
        else
            entries[n++] = (struct entry){total_of(row), key, row};
    }
    qsort(entries, n, sizeof *entries, compare_entries);
    for (size_t i = 0; i < n; i++)
        json_array_append(rows, entries[i].row);
    free(entries);
    return rows;
}
