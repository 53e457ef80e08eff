#include "store/enforcement/exposure_operations.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/model.h"
#include "store/enforcement/exposure_evidence.h"
#include "store/enforcement/exposure_match.h"
#include "store/enforcement/exposures.h"
#include "store/enforcement/limits.h"
#include "store/enforcement/observations.h"
#include "store/exposures.h"
#include "store/lookup/point_lookup.h"
#include "store/tasks/tasks.h"

static void selection_of_operator(const struct store *store, const struct exposure_selector *selector,
                                  struct exposure_selection *selection)
{
    struct task task;
    struct grant terms;
    *selection =
        (struct exposure_selection){.store = store, .scope = slice_str("*"), .id = UINT64_MAX, .revision = UINT64_MAX};
    if (selector->subject.len > 0) {
        selection->selector = (struct selector){.kind = SELECT_FILTER, .filter.person = selector->subject};
        selector_record_names(store, &selection->selector);
    } else if (selector->resource.len > 0) {
        selection->selector.kind = SELECT_RESOURCE_LOCK;
        selection->scope = selector->resource;
    } else if (!grant_id_is_zero(selector->grant)) {
        /* As in REVOKE, the ID of a task or of the grant that started it (or an extension of that grant) selects the
         * task. */
        const uint32_t slot = slot_find(store, selector->grant);
        if (slot != 0)
            slot_read_shared(store, slot, &terms);
        if (tasks_find(store, slot != 0 && terms.task_root ? terms.task_id : selector->grant, &task)) {
            selection->selector = (struct selector){.kind = SELECT_FILTER, .filter.task_id = task.id};
            selection->scope = task.scope;
        } else {
            struct barrier barrier;
            selection->selector = (struct selector){.kind = SELECT_GRANT, .grant = selector->grant};
            if (slot != 0)
                selection->scope = store_string(store, store_record(store, slot)->resource);
            if (store_barrier_of(store, selector->grant, &barrier) && barrier.revision > barrier.id)
                /* Use the barrier's scope, because the revocation also ended tasks. */
                selection->scope = barrier.scope;
        }
    }
    selection_prepare(selection, LIMIT_EXPOSURE_SCAN);
}

lapse_result exposures_validate_attestation(const struct command *command, struct lapse_error *error)
{
    struct exposure_selector selector;
    if (command->resolve_exposure.id == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "id is missing; `lapse exposures` lists the IDs");
    if (command->resolve_exposure.reason.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "reason is missing; state how you verified that the access has ended");
    return exposure_selector_decode(command->resolve_exposure.selector, &selector, error);
}

/* Returns true if the selector covers the whole exposure, regardless of which grants the exposure lists. */
static bool selects_whole(const struct exposure_selector *selector, const struct exposure *exposure)
{
    const struct unverified_session *session = &exposure->session;
    if (selector->resource.len > 0)
        return scope_covers(selector->resource, session->resource.len > 0 ? session->resource : exposure->scope);
    if (selector->subject.len == 0 && grant_id_is_zero(selector->grant))
        return true;
    return !random_id_is_zero(&session->id) && (!exposure->widened || session->subject.len > 0);
}

/* Divides the exposure's grants into those that the selector covers, and the rest. */
static void divide_grants(const struct exposure_selection *selection, const struct exposure *exposure,
                          struct buf *covered, struct buf *rest)
{
    const struct store *store = selection->store;
    struct exposed_grant exposed;
    for (struct slice list = exposure->grants; exposed_grant_next(&list, &exposed);) {
        const uint32_t slot = slot_find(store, exposed.grant);
        const bool is_covered =
            selection->selector.kind == SELECT_RESOURCE_LOCK
                ? resource_covers(selection->scope, store_string(store, store_record(store, slot)->resource))
                : selection_covers(selection, slot);
        struct wire_writer writer = wire_writer(is_covered ? covered : rest);
        exposed_grant_put(&writer, FIELD_EXPOSURE_GRANTS, &exposed);
        CHECK(!writer.failed);
    }
}

static void attest_whole(struct apply *apply, uint32_t i)
{
    struct exposure exposure = *exposure_at(apply->store, i);
    exposure_emit_resolved(apply, exposure, RESOLUTION_ATTESTED, apply->command->resolve_exposure.reason);
    const bool is_reported =
        exposure.revision == 0 && !random_id_is_zero(&exposure.instance) && !exposure.session.abandoned;
    if (!is_reported) {
        exposure_remove(apply->store, i);
        return;
    }
    /* Keep the exposure, marked as attested, so that the point's next report does not open it again. The entry is also
     * needed if the instance ends with a truncated report. */
    exposure.resolution = RESOLUTION_ATTESTED;
    exposure.grants = (struct slice){0};
    exposure_update(apply->store, &exposure);
}

static lapse_result attest_part(struct apply *apply, uint32_t i, const struct exposure_selection *selection)
{
    struct exposure part = *exposure_at(apply->store, i);
    struct buf covered, rest;
    buf_init(&covered, LIMIT_OBJECT_BYTES);
    buf_init(&rest, LIMIT_OBJECT_BYTES);
    divide_grants(selection, &part, &covered, &rest);
    lapse_result result = lapse_ok();
    if (covered.len == 0 || !random_id_is_zero(&part.session.id))
        result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                            "exposure %" PRIu64 " also concerns access that the selector does not cover, and cannot be "
                            "divided. Verify its whole scope, and attest it by its ID",
                            part.id);
    if (apply_acts(apply, result)) {
        part.grants = buf_slice(&covered);
        exposure_emit_resolved(apply, part, RESOLUTION_ATTESTED, apply->command->resolve_exposure.reason);
        apply->outcome->revision = apply->store->revision;
        part.grants = buf_slice(&rest);
        if (rest.len > 0)
            exposure_insert(apply, part);
        exposure_remove(apply->store, i);
    }
    buf_free(&covered);
    buf_free(&rest);
    return result;
}

static bool is_of_point(const struct exposure_selector *selector, const struct exposure *exposure)
{
    return selector->point.len == 0 || slice_equal(selector->point, exposure->point);
}

static bool is_selected(const struct exposure_selector *selector, const struct exposure_selection *selection,
                        const struct exposure *exposure)
{
    return exposure_is_open(exposure) && is_of_point(selector, exposure) &&
           (selection->selector.kind == 0 || exposure_matches(selection, exposure));
}

/* Checks that the removal of a container is evidence for the exposure (E9). */
static lapse_result check_container_gone(struct apply *apply, const struct exposure *exposure)
{
    if (!exposure->confined)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, EXPOSURE_NOT_CONFINED, exposure->id);
    if (points_is_registered(apply->store, points_find(&apply->store->points, &exposure->instance)))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the instance of exposure %" PRIu64 " is still registered; retry when it has ended",
                          exposure->id);
    return lapse_ok();
}

lapse_result exposures_apply_attestation(struct apply *apply)
{
    const struct store *store = apply->store;
    const uint64_t id = apply->command->resolve_exposure.id;
    const struct exposure *exposure;
    uint32_t i = 0;
    while ((exposure = exposure_at(store, i)) != NULL && (exposure->id != id || !exposure_is_open(exposure)))
        i++;
    if (exposure == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no open exposure has the ID %" PRIu64 ". It may have been resolved or replaced; `lapse "
                          "exposures` lists the open ones",
                          id);
    if (exposure->kind == EXPOSURE_OBSERVED && exposure->point.len > 0 && exposure->revision == 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "cannot attest exposure %" PRIu64 ", because its enforcement point still reports it; switch "
                          "the proxy and the point to enforcing, or stop the point first",
                          id);
    lapse_result result =
        apply->command->resolve_exposure.container_gone ? check_container_gone(apply, exposure) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    struct exposure_selector selector;
    struct exposure_selection selection;
    CHECK(lapse_is_ok(exposure_selector_decode(apply->command->resolve_exposure.selector, &selector, NULL)));
    selection_of_operator(store, &selector, &selection);
    if (!is_selected(&selector, &selection, exposure))
        result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                            "the selector does not match exposure %" PRIu64, id);
    else if (!selects_whole(&selector, exposure))
        result = attest_part(apply, i, &selection);
    else if (apply_acts(apply, result))
        attest_whole(apply, i);
    selection_release(&selection);
    return result;
}

/* --- Lists -------------------------------------------------------------------------------------------------------- */

/* The cursor of a running check-only point is this character and the revision of its registration. The character sorts
 * after the names of all exposures. */
#define POINT_CURSOR '~'
#define POINT_CURSOR_LEN 17u

struct listing {
    const struct exposure_selector *selector;
    struct exposure_selection selection;
    /* For check-only points, which are listed only if they may have admitted something. */
    struct exposure_selection checked;
    store_exposure_cb visit;
    void *arg;
};

static bool is_checked(const struct listing *listing, const struct exposure *exposure)
{
    return listing->selector->include_check_only && exposure->kind == EXPOSURE_CHECK_ONLY &&
           is_of_point(listing->selector, exposure) && exposure_matches(&listing->checked, exposure);
}

/* Returns false if the visitor has stopped the list. */
static bool list_stored(const struct store *store, const struct listing *listing, struct slice after)
{
    const struct object *object;
    for (uint32_t i = store_object_from(store, OBJECT_EXPOSURE, after);
         (object = store_object_at(store, OBJECT_EXPOSURE, i)) != NULL; i++) {
        struct exposure exposure = *exposure_at(store, i);
        if (slice_equal(object->name, after) ||
            !(is_selected(listing->selector, &listing->selection, &exposure) || is_checked(listing, &exposure)))
            continue;
        exposure.grants_dropped |= exposure_may_have_lost_grants(store, &exposure);
        if (!listing->visit(listing->arg, &exposure, object->name))
            return false;
    }
    return true;
}

static void list_running_points(const struct store *store, const struct listing *listing, struct slice after)
{
    char cursor[POINT_CURSOR_LEN + 1];
    const bool is_resumed =
        after.len > 0 && after.data[0] == POINT_CURSOR && slice_to_cstr(after, cursor, sizeof cursor);
    const uint64_t first = is_resumed ? strtoull(cursor + 1, NULL, 16) + 1 : 0;
    for (uint32_t i = points_since(&store->points, first), item;
         (item = points_listed(&store->points, POINTS_BY_AGE, i)) != 0; i++) {
        struct point point;
        point_read(points_at(&store->points, item), store->strings.chunks, &point);
        const struct exposure exposure = {
            .id = point.revision,
            .kind = EXPOSURE_CHECK_ONLY,
            .point = point.id,
            .instance = point.instance,
            .principal = point.principal,
            .scope = point.scope,
            .reason = slice_str("the point only checks access and cannot terminate sessions"),
            .since_ms = point.registered_ms,
            .widened = true,
            .after_revision = 1, /* Its sessions may be those of an earlier instance. */
        };
        if (point.termination != TERMINATION_NONE || point.synchronizing || point_only_observes(store, item) ||
            !is_checked(listing, &exposure))
            continue;
        (void)snprintf(cursor, sizeof cursor, "%c%016" PRIx64, POINT_CURSOR, point.revision);
        if (!listing->visit(listing->arg, &exposure, slice_str(cursor)))
            return;
    }
}

void store_exposure_list(const struct store *store, const struct exposure_selector *selector, struct slice after,
                         store_exposure_cb visit, void *arg)
{
    struct listing listing = {.selector = selector, .visit = visit, .arg = arg};
    selection_of_operator(store, selector, &listing.selection);
    if (listing.selection.selector.kind == 0)
        selection_of_everything(store, LIMIT_EXPOSURE_SCAN, &listing.checked);
    else
        selection_of_operator(store, selector, &listing.checked);
    if (list_stored(store, &listing, after) && selector->include_check_only)
        list_running_points(store, &listing, after);
    selection_release(&listing.selection);
    selection_release(&listing.checked);
}
