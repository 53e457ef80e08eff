/* Decodes and validates a probe's results for one target (lapse.v1.ProbeReport). Has no state. */
#ifndef LAPSE_PROTO_GRANT_PROBE_REPORT_H
#define LAPSE_PROTO_GRANT_PROBE_REPORT_H

#include "base/bytes.h"

/* The schema documents the members. Slices are borrowed. */
struct probe_report {
    struct slice target, kind, resource;
    uint32_t rounds, unknown, violations, bypasses, leftovers;
    uint32_t opened_ms_max, revoked_ms_max, expired_ms_max;
    struct slice finding;
};

/* Decodes and validates a report, as strictly as lock_decode(). Returns INVALID_ARGUMENT and names the invalid
 * field. */
lapse_result probe_report_decode(struct slice bytes, struct probe_report *report,
                                 struct lapse_error *error) LAPSE_MUST_USE;

#endif
