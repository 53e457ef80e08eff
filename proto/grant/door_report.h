/* What a probe has found out at one door (lapse.v1.ProbeReport), and which reports are taken. Pure. */
#ifndef LAPSE_PROTO_GRANT_DOOR_REPORT_H
#define LAPSE_PROTO_GRANT_DOOR_REPORT_H

#include "base/bytes.h"

/* The members are explained in the schema; slices are borrowed. */
struct probe_report {
    struct slice target, kind, resource;
    uint32_t rounds, unknown, violations, bypasses, leftovers;
    uint32_t opened_ms_max, revoked_ms_max, expired_ms_max;
    struct slice finding;
};

/* Strict, as lock_decode. INVALID_ARGUMENT names the member. */
lapse_result probe_report_decode(struct slice bytes, struct probe_report *report,
                                 struct lapse_error *error) LAPSE_MUST_USE;

#endif
