#include "node/handlers/barrier_response.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/shell.h"
#include "node/handlers/handlers_internal.h"
#include "proto/lapse/v1/grant.pb.h"
#include "store/exposures.h"

/* Bytes of a message that are reserved for the text before the list of names, for "and N more", and for the advice. */
#define EXPOSED_REST_BYTES 140u
#define REASON_BYTES 120u /* Length of a truncated reason. `lapse barrier` shows all of it. */
#define PENDING_REST_BYTES 165u

/* --- Names in a message ------------------------------------------------------------------------------------------- */

/* A list of names with a size limit. Names that do not fit are counted. */
struct names {
    struct buf text;
    uint32_t left_out;
};

static void begin_names(struct names *names, size_t rest_bytes)
{
    *names = (struct names){.left_out = 0};
    buf_init(&names->text, LAPSE_ERROR_MESSAGE_SIZE - 1 - rest_bytes);
}

static const char *choose_separator(const struct names *names, const char *between)
{
    return names->text.len == 0 ? "" : between;
}

/* Terminates the list with a NUL and returns it. Sets `rest` to " and 3 more", to "3 points" if the list is empty, or
 * to "". */
static const char *end_names(struct names *names, uint32_t more, char rest[32])
{
    rest[0] = '\0';
    if (more > 0 && names->text.len == 0)
        (void)snprintf(rest, 32, "%" PRIu32 " point%s", more, more == 1 ? "" : "s");
    else if (more > 0)
        (void)snprintf(rest, 32, " and %" PRIu32 " more", more);
    names->text.max++;
    CHECK(lapse_is_ok(buf_append(&names->text, "", 1)));
    return (const char *)names->text.data;
}

/* --- FAILED and NOT ENDED ----------------------------------------------------------------------------------------- */

/* Truncates a reason to REASON_BYTES at a character boundary. */
static struct slice truncate_reason(struct slice reason)
{
    size_t len = reason.len < REASON_BYTES ? reason.len : REASON_BYTES;
    while (len > 0 && len < reason.len && (reason.data[len] & 0xc0) == 0x80)
        len--;
    return slice_of(reason.data, len);
}

struct exposed_points {
    struct names names;
    enum outcome outcome; /* Only points with this outcome are named. */
    struct slice last;    /* The last point named, to avoid duplicates. */
};

static void name_point(struct exposed_points *points, struct slice point, struct slice reason)
{
    struct names *names = &points->names;
    if (slice_equal(point, points->last))
        return;
    points->last = point;
    const char *between = choose_separator(names, "; ");
    const struct slice reasons[] = {reason, truncate_reason(reason)};
    for (size_t i = 0; i < ARRAY_LEN(reasons) && reason.len > 0; i++)
        if (lapse_is_ok(buf_printf(&names->text, "%s%.*s: %.*s", between, (int)point.len, point.data,
                                   (int)reasons[i].len, reasons[i].data)))
            return;
    names->left_out += !lapse_is_ok(buf_printf(&names->text, "%s%.*s", between, (int)point.len, point.data));
}

static bool name_exposure(void *arg, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    struct exposed_points *points = arg;
    if (exposure_outcome(exposure->kind) == points->outcome)
        name_point(points, exposure->point.len > 0 ? exposure->point : exposure->principal, exposure->reason);
    return true;
}

/* Adds the names of the points that only check access and cannot terminate sessions. Only their receipts have
 * `not_ended` set without a reason. */
static void name_check_only(void *arg, const struct receipt *receipt, struct slice point)
{
    if (receipt->not_ended && receipt->reason.len == 0 && receipt->level == RECEIPT_RECEIVED)
        name_point(arg, point, slice_str("the point only checks access and cannot terminate sessions"));
}

static bool find_observation(void *is_found, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    *(bool *)is_found = exposure->kind == EXPOSURE_OBSERVED;
    return exposure->kind != EXPOSURE_OBSERVED;
}

bool barrier_is_observed(const struct store *store, uint64_t id)
{
    bool is_found = false;
    if (store_exposures_observed(store) > 0)
        store_barrier_exposures(store, id, find_observation, &is_found);
    return is_found;
}

void barrier_respond_exposed(struct core_call *call, const struct barrier *barrier)
{
    const struct store *store = core_call_store(call);
    struct exposed_points points = {.outcome = barrier->outcome};
    char rest[32];
    begin_names(&points.names, EXPOSED_REST_BYTES);
    store_barrier_exposures(store, barrier->id, name_exposure, &points);
    if (barrier->outcome == OUTCOME_NOT_ENDED)
        (void)store_barrier_receipts(store, barrier->id, name_check_only, &points);
    const char *text = end_names(&points.names, points.names.left_out, rest);
    (void)lapse_fail(&call->error, LAPSE_ABORTED, "%s: %s%s. %s: see `lapse barrier %" PRIu64 "`",
                     barrier->outcome == OUTCOME_FAILED ? "FAILED" : "NOT ENDED", text, rest,
                     barrier_is_observed(store, barrier->id)
                         ? "Access is only observed, so even new access is allowed"
                         : "New access is denied, but existing sessions may be open",
                     barrier->id);
    buf_free(&points.names.text);
}

/* --- PENDING ------------------------------------------------------------------------------------------------------ */

/* Returns the time until the point's lease expires: the value that the leader reported, minus the time since that
 * report. */
static uint32_t left_ms(const struct tracked_barrier *tracked, const struct lease_progress_point *point, int64_t now_us)
{
    int64_t left = point->left_ms - (now_us - tracked->reported_us) / 1000;
    return left < 0 ? 0 : (uint32_t)left;
}

static bool name_pending_point(struct names *names, const struct lease_progress_point *point, uint32_t left)
{
    const char *between = choose_separator(names, ", ");
    lapse_result named;
    if (point->level == lapse_v1_ReceiptLevel_RECEIPT_RECEIVED)
        named =
            buf_printf(&names->text, "%s%s (denies new access; sessions not yet terminated)", between, point->point);
    else if (left == 0)
        named = buf_printf(&names->text, "%s%s", between, point->point);
    else if (names->text.len == 0)
        named = buf_printf(&names->text, "%s (until %.1f s from now at the latest)", point->point, left / 1000.0);
    else
        named = buf_printf(&names->text, "%s%s (%.1f s)", between, point->point, left / 1000.0);
    return lapse_is_ok(named);
}

void barrier_respond_pending(struct core_call *call, const struct barrier *barrier,
                             const struct tracked_barrier *tracked, int64_t now_us)
{
    struct names names;
    char rest[32], name[GRANT_ID_TEXT_SIZE];
    /* `lapse barrier` accepts the grant id, or the revision of a bulk revocation. */
    if (grant_id_is_zero(barrier->grant))
        (void)snprintf(name, GRANT_ID_TEXT_SIZE, "%" PRIu64, barrier->id);
    else
        grant_id_format(barrier->grant, name);
    if (barrier->revision == 0) {
        (void)lapse_fail(&call->error, LAPSE_DEADLINE_EXCEEDED,
                         "PENDING: %s at revision %" PRIu64
                         "; its grants are still being revoked: see `lapse barrier %s`",
                         call->state.wait.verb, barrier->id, SHELL_WORD(name, "ID"));
        return;
    }
    begin_names(&names, PENDING_REST_BYTES);
    uint32_t named = 0, open = barrier->points - barrier_receipts(barrier);
    for (uint32_t i = 0; tracked != NULL && i < tracked->n_points; i++) {
        const struct lease_progress_point *point = &tracked->points[i];
        if (point->level == lapse_v1_ReceiptLevel_RECEIPT_WAITING ||
            point->level == lapse_v1_ReceiptLevel_RECEIPT_RECEIVED)
            named += name_pending_point(&names, point, left_ms(tracked, point, now_us));
    }
    const char *text = end_names(&names, open > named ? open - named : 0, rest);
    (void)lapse_fail(&call->error, LAPSE_DEADLINE_EXCEEDED,
                     "PENDING: %s at revision %" PRIu64 "; not confirmed by %s%s: see `lapse barrier %s`",
                     call->state.wait.verb, barrier->id, text, rest, SHELL_WORD(name, "ID"));
    buf_free(&names.text);
}

void barrier_respond_untracked(struct core_call *call)
{
    (void)lapse_fail(&call->error, LAPSE_DEADLINE_EXCEEDED,
                     "PENDING: %s at revision %" PRIu64
                     "; its progress cannot be tracked because too many revocations are open. Connected enforcement "
                     "points still receive it, and the others deny access when their leases expire",
                     call->state.wait.verb, call->state.wait.barrier);
}

void barrier_respond_forgotten(struct core_call *call)
{
    (void)lapse_fail(&call->error, LAPSE_DEADLINE_EXCEEDED,
                     "PENDING: %s at revision %" PRIu64
                     "; the enforcement result is no longer known because its record was evicted from memory",
                     call->state.wait.verb, call->state.wait.barrier);
}

void barrier_respond_too_many(struct core_call *call)
{
    (void)lapse_fail(&call->error, LAPSE_DEADLINE_EXCEEDED,
                     "PENDING: %s at revision %" PRIu64
                     "; too many calls are waiting on this node: see `lapse barrier %" PRIu64 "`",
                     call->state.wait.verb, call->state.wait.barrier, call->state.wait.barrier);
}
