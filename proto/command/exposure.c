#include "proto/command/exposure.h"

#include "base/check.h"
#include "proto/command/exposure_reasons.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

enum exposure_cause exposure_find_cause(enum exposure_cause cause, struct slice reason)
{
    if (cause != EXPOSURE_CAUSE_UNSPECIFIED)
        return cause;
    if (slice_equal(reason, slice_str(EXPOSURE_REASON_STOPPED)))
        return EXPOSURE_CAUSE_STOPPED;
    if (slice_equal(reason, slice_str(EXPOSURE_REASON_RESTARTING)))
        return EXPOSURE_CAUSE_SESSION_HANDOVER;
    if (slice_equal(reason, slice_str(EXPOSURE_REASON_PRESENTER)))
        return EXPOSURE_CAUSE_PRESENTER_HANDOVER;
    return EXPOSURE_CAUSE_UNSPECIFIED;
}

bool location_next(struct slice *locations, struct slice *pattern, struct slice *name)
{
    if (locations->len == 0)
        return false;
    *name = slice_cut(locations, '\n');
    if (!scope_next(name, pattern))
        *pattern = *name;
    return true;
}

static bool append_item(struct buf *list, char separator, struct slice item)
{
    return (list->len == 0 || lapse_is_ok(buf_append(list, &separator, 1))) &&
           lapse_is_ok(buf_append(list, item.data, item.len));
}

bool location_append(struct buf *locations, struct slice pattern, struct slice name)
{
    return append_item(locations, '\n', pattern) && append_item(locations, ' ', name);
}

bool locations_overlap(struct slice a, struct slice b)
{
    for (struct slice pattern, name, other; location_next(&a, &pattern, &name);)
        for (struct slice rest = b; location_next(&rest, &pattern, &other);)
            if (slice_equal(name, other))
                return true;
    return false;
}

bool scope_append(struct buf *scope, struct slice pattern)
{
    return append_item(scope, ' ', pattern);
}

bool scope_covers(struct slice scope, struct slice inner)
{
    for (struct slice wanted; scope_next(&inner, &wanted);) {
        bool is_covered = false;
        for (struct slice rest = scope, pattern; !is_covered && scope_next(&rest, &pattern);)
            is_covered = resource_covers(pattern, wanted);
        if (!is_covered)
            return false;
    }
    return true;
}

void exposure_put_summary(struct wire_writer *out, uint32_t number, const struct exposure *exposure)
{
    struct exposure summary = *exposure;
    summary.grants = summary.locations = summary.presenters = (struct slice){0};
    summary.process = summary.boot_id = (struct random_id){{0}};
    exposure_put(out, number, &summary);
}

lapse_result locations_validate(struct slice locations, struct slice scope, struct lapse_error *error)
{
    struct slice pattern, name;
    lapse_result result = length_validate(locations, LIMIT_LOCATIONS, "locations", error);
    while (lapse_is_ok(result) && location_next(&locations, &pattern, &name)) {
        if (name.len == 0 || !scope_contains(scope, pattern))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "locations: each line must consist of one of the scope's patterns, a space and a name");
        result = printable_validate(name, LIMIT_LOCATION_NAME, "location", error);
    }
    return result;
}

lapse_result presenter_list_validate(struct slice presenters, struct lapse_error *error)
{
    lapse_result result = length_validate(presenters, LIMIT_PRESENTER_BYTES, "presenters", error);
    for (struct slice name; lapse_is_ok(result) && scope_next(&presenters, &name);)
        result = principal_validate(name, "presenters", error);
    return result;
}

static bool is_optional_key(struct slice key)
{
    return key.len == 0 || key.len == LOGIN_KEY_BYTES;
}

static lapse_result validate_session(const struct unverified_session *session, struct lapse_error *error)
{
    const struct slice names[] = {session->subject, session->presenter, session->requester};
    if (random_id_is_zero(&session->id) || !is_optional_key(session->login_key) ||
        !is_optional_key(session->token_login_key))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "sessions: each session must have an id of 16 random bytes, and its login keys must be empty "
                          "or have %d bytes",
                          LOGIN_KEY_BYTES);
    lapse_result result = printable_validate(session->description, LIMIT_SESSION_DESCRIPTION, "description", error);
    if (lapse_is_ok(result))
        result = printable_validate(session->reason, LIMIT_RECEIPT_REASON, "reason", error);
    if (lapse_is_ok(result))
        result = printable_validate(session->resource, LIMIT_PATH, "resource", error);
    for (size_t i = 0; i < ARRAY_LEN(names) && lapse_is_ok(result); i++)
        result = printable_validate(names[i], LIMIT_PRINCIPAL, "subject, presenter or requester", error);
    return result;
}

static lapse_result validate_observation(const struct exposure_report *report, struct lapse_error *error)
{
    if (report->observed.len > 0 ? random_id_is_zero(&report->observation) : report->observes)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "exposures: observes requires observed, which requires an observation of 16 random bytes");
    const lapse_result result = report->observed.len > 0 ? scope_validate(report->observed, error) : lapse_ok();
    return lapse_is_ok(result) ? presenter_list_validate(report->observed_subjects, error) : result;
}

lapse_result exposure_report_decode(struct slice bytes, struct exposure_report *out, struct lapse_error *error)
{
    struct exposure_report report = {0};
    struct unverified_session session;
    if (!exposure_report_read(bytes, &report) || report.version == 0 ||
        report.sessions.len > LIMIT_EXPOSURE_REPORT_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "exposures: a field is unknown, missing, out of order or too long; see "
                          "lapse.v1.ExposureReport");
    lapse_result result = presenter_list_validate(report.presenters, error);
    if (lapse_is_ok(result))
        result = validate_observation(&report, error);
    for (struct slice rest = report.sessions; lapse_is_ok(result) && unverified_session_next(&rest, &session);)
        result = validate_session(&session, error);
    if (lapse_is_ok(result))
        *out = report;
    return result;
}

lapse_result exposure_selector_decode(struct slice bytes, struct exposure_selector *out, struct lapse_error *error)
{
    struct exposure_selector selector = {.grant = {{0}}};
    if (!exposure_selector_read(bytes, &selector) ||
        !grant_id_is_zero(selector.grant) + (selector.subject.len > 0) + (selector.resource.len > 0) > 1)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "selector: set at most one of grant_id, subject and resource, and optionally point");
    lapse_result result = selector.point.len > 0 ? point_id_validate(selector.point, error) : lapse_ok();
    if (lapse_is_ok(result) && selector.subject.len > 0)
        result = principal_validate(selector.subject, "subject", error);
    if (lapse_is_ok(result) && selector.resource.len > 0)
        result = resource_validate(selector.resource, true, error);
    if (lapse_is_ok(result))
        *out = selector;
    return result;
}
