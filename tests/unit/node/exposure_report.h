/* Builds an enforcement point's report of unverified sessions for tests. */
#ifndef LAPSE_TESTS_UNIT_NODE_EXPOSURE_REPORT_H
#define LAPSE_TESTS_UNIT_NODE_EXPOSURE_REPORT_H

#include "base/check.h"
#include "proto/command/exposure.h"
#include "proto/model.h"

/* Appends the fields of a lapse.v1.ExposureReport with one session of `grant`, or with none if `grant` is zero. */
static inline void encode_exposure_report(struct buf *out, uint64_t version, struct grant_id grant, const char *reason)
{
    struct buf grants, sessions;
    buf_init(&grants, LIMIT_EXPOSURE_REPORT_BYTES);
    buf_init(&sessions, LIMIT_EXPOSURE_REPORT_BYTES);
    struct wire_writer writer = wire_writer(&grants);
    if (!grant_id_is_zero(grant)) {
        exposed_grant_put(&writer, FIELD_UNVERIFIED_SESSION_GRANTS, &(struct exposed_grant){grant});
        struct unverified_session session = {.grants = buf_slice(&grants), .reason = slice_str(reason)};
        memcpy(session.id.bytes, grant.bytes, sizeof session.id.bytes);
        writer = wire_writer(&sessions);
        unverified_session_put(&writer, FIELD_EXPOSURE_REPORT_SESSIONS, &session);
    }
    writer = wire_writer(out);
    exposure_report_write(&writer, &(struct exposure_report){.version = version, .sessions = buf_slice(&sessions)});
    CHECK(!writer.failed);
    buf_free(&grants);
    buf_free(&sessions);
}

#endif
