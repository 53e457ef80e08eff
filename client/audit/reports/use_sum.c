#include "client/audit/reports/use_sum.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"

json_t *use_sum_new(void)
{
    return json_pack("{s:i, s:i, s:i, s:{}}", "count", 0, "first_ms", 0, "last_ms", 0, "points");
}

static void add_to(json_t *sum, const json_t *use)
{
    int64_t count = audit_number(sum, "count"), first_ms = audit_number(use, "first_ms");
    json_object_set_new(sum, "first_ms",
                        json_integer(count == 0 ? first_ms : min_i64(first_ms, audit_number(sum, "first_ms"))));
    json_object_set_new(sum, "last_ms",
                        json_integer(max_i64(audit_number(use, "last_ms"), audit_number(sum, "last_ms"))));
    json_object_set_new(sum, "count", json_integer(count + (uint32_t)audit_number(use, "count")));
}

bool use_sum_add(json_t *sum, const json_t *event)
{
    const json_t *use = audit_member(event, "use");
    json_t *points = json_object_get(sum, "points");
    if (audit_number(use, "count") == 0) /* The record only marks the end of a node's counting. */
        return false;
    const bool is_first = json_object_get(points, audit_text(use, "point")) == NULL;
    if (is_first)
        json_object_set_new(points, audit_text(use, "point"), json_object());
    add_to(json_object_get(points, audit_text(use, "point")), use);
    add_to(sum, use);
    return is_first;
}

void use_sum_layout(struct layout *layout, const json_t *sum, const char *none)
{
    char first[AUDIT_CLOCK_SIZE], last[AUDIT_CLOCK_SIZE];
    const char *point;
    json_t *use;
    if (audit_number(sum, "count") == 0)
        layout_fact(layout, "Use", "%s", none);
    json_object_foreach (audit_member(sum, "points"), point, use) {
        audit_clock(audit_number(use, "first_ms"), first);
        if (audit_number(use, "count") == 1)
            layout_fact(layout, "Use", "once at %s, %s", point, first);
        else
            layout_fact(layout, "Use", "%" PRId64 " times at %s, from %s to %s", audit_number(use, "count"), point,
                        first, audit_clock(audit_number(use, "last_ms"), last));
    }
}

const char *use_sum_describe_counted(int64_t n, char out[USE_SUM_TEXT_SIZE])
{
    snprintf(out, USE_SUM_TEXT_SIZE,
             "%" PRId64 " use%s only counted, because checks, the requests on a reverse proxy's connections and "
             "short sessions (under 5 s by default) have no record of their own",
             n, n == 1 ? " was" : "s were");
    return out;
}
