#include "client/audit/reports/record_range.h"

#include "client/audit/auditor/audit_event.h"

void record_range_add(struct record_range *range, const struct lapse_audit_record *record, const json_t *event)
{
    int64_t time_ms = audit_number(event, "time_ms");
    range->first = range->first == 0 ? record->revision : range->first;
    if (range->first_ms == 0 && time_ms > AUDIT_BOOTSTRAP_TIME_MS)
        range->first_ms = time_ms;
    range->last = record->revision;
    range->until_ms = time_ms;
}
