/* An observation is a period in which the requests for some resources need no grant. The point keeps its ID in a file,
 * so one exposure follows the observation from instance to instance:
 *
 *   report with `observed` --> open --the instance ends--> absent: all subjects match; an operator may attest it
 *                               | ^------- a report of a later instance -------'
 *                               '-- report without `observed` --> resolved
 *
 * An instance must count as observing until it ends, even if its successor has taken over the exposure. Its
 * member `observes` records that. */
#include "store/enforcement/observations.h"

#include "store/enforcement/exposures.h"
#include "store/exposures.h"

/* Returns the exposure that `instance` has last reported, or NULL. */
static const struct exposure *find_by_instance(const struct store *store, struct slice principal, struct slice point,
                                               const struct random_id *instance)
{
    if (store->exposures.n_observed == 0)
        return NULL;
    const struct exposure_range range = exposures_of_point(store, principal, point);
    for (uint32_t i = range.first; i < range.end; i++) {
        const struct exposure *exposure = exposure_at(store, i);
        if (exposure->kind == EXPOSURE_OBSERVED && random_id_equal(&exposure->instance, instance))
            return exposure;
    }
    return NULL;
}

static const struct exposure *find_by_item(const struct store *store, uint32_t item)
{
    const struct point_item *point = points_at(&store->points, item);
    if (!point_is_registered(point))
        return NULL;
    return find_by_instance(store, store_string(store, point->principal), store_string(store, point->id),
                            &point->instance);
}

/* Finds the exposure of an observation. Returns NULL if there is none, and otherwise sets `*i` to its position. */
static const struct exposure *find_by_id(const struct store *store, const struct point *point,
                                         const struct random_id *id, uint32_t *i)
{
    const struct exposure_range range = exposures_of_point(store, point->principal, point->id);
    for (*i = range.first; *i < range.end; ++*i) {
        const struct exposure *exposure = exposure_at(store, *i);
        if (exposure->kind == EXPOSURE_OBSERVED && random_id_equal(&exposure->process, id))
            return exposure;
    }
    return NULL;
}

void observation_apply_report(struct apply *apply, const struct point *point, const struct exposure_report *report)
{
    uint32_t i;
    if (random_id_is_zero(&report->observation))
        return;
    const struct exposure *old = find_by_id(apply->store, point, &report->observation, &i);
    if (old != NULL && point->fenced) /* A successor has newer evidence, and a locked point is not trusted. */
        return;
    if (report->observed.len == 0) {
        if (old != NULL)
            exposure_resolve(apply, i, RESOLUTION_VERIFIED,
                             "the point and its proxy enforce, and the observed connections are closed");
        return;
    }
    struct exposure exposure = {
        .kind = EXPOSURE_OBSERVED,
        .point = point->id,
        .instance = point->instance,
        .principal = point->principal,
        .scope = report->observed,
        .reason = slice_str(report->observes ? "the point only observes, and permits every request"
                                             : "the point's proxy may only observe, and then ignores denials"),
        .cause = report->observes ? EXPOSURE_CAUSE_OBSERVING_POINT : EXPOSURE_CAUSE_OBSERVING_PROXY,
        .since_ms = old != NULL ? old->since_ms : apply->now_ms,
        .widened = true,
        .after_revision = old != NULL ? old->after_revision : point->revision,
        .process = report->observation,
        .confined = point->confined,
        .presenters = report->observed_subjects,
        .lists_presenters = report->lists_observed_subjects && !point->fenced,
    };
    if (old == NULL) {
        exposure_open(apply, &exposure);
    } else if (old->cause != exposure.cause || !slice_equal(old->scope, exposure.scope)) {
        exposure_replace(apply, i, &exposure, "the mode or the observed resources have changed");
    } else { /* A further subject is not worth an audit record. */
        exposure.id = old->id;
        exposure_update(apply->store, &exposure);
    }
}

void observation_note_unconfirmed(struct store *store, uint32_t item)
{
    const struct exposure *old = find_by_item(store, item);
    if (old == NULL)
        return;
    struct exposure exposure = *old;
    exposure.lists_presenters = false;
    exposure_update(store, &exposure);
}

/* The loop ends only at the last exposure, because a point that does not follow the protocol may have several. */
void observation_note_end(struct store *store, uint32_t item)
{
    const struct point_item *point = points_at(&store->points, item);
    const struct exposure_range range =
        exposures_of_point(store, store_string(store, point->principal), store_string(store, point->id));
    for (uint32_t i = range.first; i < range.end; i++) {
        struct exposure exposure = *exposure_at(store, i);
        if (exposure.kind != EXPOSURE_OBSERVED || !random_id_equal(&exposure.instance, &point->instance))
            continue;
        exposure.revision = store->revision;
        exposure.lists_presenters = false;
        exposure_update(store, &exposure);
    }
}

bool point_only_observes(const struct store *store, uint32_t item)
{
    return points_at(&store->points, item)->observes;
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

uint32_t store_exposures_observed(const struct store *store)
{
    return store->exposures.n_observed;
}

void store_observation_list(const struct store *store, struct slice resource, store_exposure_cb visit, void *arg)
{
    for (uint32_t i = 0, n = 0; n < store->exposures.n_observed; i++) {
        const struct exposure *exposure = exposure_at(store, i);
        n += exposure->kind == EXPOSURE_OBSERVED;
        if (exposure->kind == EXPOSURE_OBSERVED && scope_overlaps(exposure->scope, resource) &&
            !visit(arg, exposure, store_object_at(store, OBJECT_EXPOSURE, i)->name))
            return;
    }
}

bool store_point_observes(const struct store *store, const struct point *point)
{
    const uint32_t item = points_find(&store->points, &point->instance);
    return item != 0 && point_only_observes(store, item);
}

const struct exposure *store_point_observation(const struct store *store, const struct point *point)
{
    return find_by_instance(store, point->principal, point->id, &point->instance);
}
