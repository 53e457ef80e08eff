#include "proto/grant/probe_report.h"

#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

lapse_result probe_report_decode(struct slice bytes, struct probe_report *out, struct lapse_error *error)
{
    struct probe_report report = {0};
    if (!probe_report_read(bytes, &report))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "report: a field is unknown, empty, out of order or too long; see lapse.v1.ProbeReport");
    lapse_result result = object_name_validate(report.target, "target", error);
    if (lapse_is_ok(result))
        result = object_name_validate(report.kind, "kind", error);
    if (lapse_is_ok(result))
        result = resource_validate(report.resource, false, error);
    if (lapse_is_ok(result) && report.rounds == 0 && report.unknown == 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "rounds is missing; a report must contain at least one test round");
    if (lapse_is_ok(result))
        result = text_validate(report.finding, LIMIT_REASON, "finding", error);
    if (lapse_is_ok(result))
        *out = report;
    return result;
}
