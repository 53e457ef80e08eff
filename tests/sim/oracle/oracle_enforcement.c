/* Tracks the grants, the locks and the instances of enforcement points that the events of the history describe. */
#include "tests/sim/oracle/oracle_enforcement.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"

struct enforcement_model *enforcement_model_new(struct sim *sim)
{
    struct enforcement_model *model = mem_calloc(1, sizeof(*model));
    model->sim = sim;
    model->n_slots = 1024;
    model->slots = mem_calloc(model->n_slots, sizeof(*model->slots));
    return model;
}

void enforcement_model_free(struct enforcement_model *model)
{
    for (uint32_t i = 0; i < model->n_barriers; i++) {
        free(model->barriers[i].grants);
        free(model->barriers[i].expected);
    }
    free(model->grants);
    free(model->slots);
    free(model->instances);
    free(model->barriers);
    free(model->locks);
    free(model->exposed);
    free(model);
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

static uint32_t *slot_of(const struct enforcement_model *model, struct grant_id id)
{
    uint32_t at = (uint32_t)sim_hash_bytes(3, slice_of(id.bytes, sizeof(id.bytes))) & (model->n_slots - 1);
    while (model->slots[at] != 0 && grant_id_compare(model->grants[model->slots[at] - 1].id, id) != 0) {
        at = (at + 1) & (model->n_slots - 1);
    }
    return &model->slots[at];
}

struct known_grant *model_find_grant(const struct enforcement_model *model, struct grant_id id)
{
    uint32_t slot = *slot_of(model, id);
    return slot == 0 ? NULL : &model->grants[slot - 1];
}

static void grow_slots(struct enforcement_model *model)
{
    free(model->slots);
    model->n_slots *= 2;
    model->slots = mem_calloc(model->n_slots, sizeof(*model->slots));
    for (uint32_t i = 0; i < model->n_grants; i++) {
        *slot_of(model, model->grants[i].id) = i + 1;
    }
}

static struct known_grant *add_grant(struct enforcement_model *model, const struct grant *grant)
{
    if (2 * model->n_grants >= model->n_slots) {
        grow_slots(model);
    }
    model->grants = model_grown(model->grants, model->n_grants, &model->grants_max, sizeof(*model->grants));
    struct known_grant *known = &model->grants[model->n_grants++];
    *known = (struct known_grant){
        .id = grant->id, .parent = grant->parent, .task = grant->task_id, .is_task_root = grant->task_root};
    *slot_of(model, grant->id) = model->n_grants;
    bool fits = slice_to_cstr(grant->subject, known->subject, sizeof(known->subject)) &&
                slice_to_cstr(grant->resource, known->resource, sizeof(known->resource)) &&
                slice_to_cstr(grant->requester, known->requester, sizeof(known->requester)) &&
                slice_to_cstr(grant->responsible, known->responsible, sizeof(known->responsible));
    CHECK(fits);
    return known;
}

static void grant_event(struct enforcement_model *model, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    struct known_grant *known = model_find_grant(model, grant->id);
    if (known == NULL) {
        known = add_grant(model, grant);
    }
    known->deadline_ms = grant->deadline_ms;
    known->pending_until_ms = grant->pending_until_ms;
    known->state = grant->state;
    known->ended = grant_state_is_ended(grant->state) ? event->revision : 0;
    known->barrier = model_named_barrier(event);
    model_check_grant_end(model, event);
}

bool model_is_below(const struct enforcement_model *model, struct grant_id id, struct grant_id above)
{
    while (grant_id_compare(id, above) != 0) {
        const struct known_grant *known = model_find_grant(model, id);
        if (known == NULL || grant_id_is_zero(known->parent)) {
            return false;
        }
        id = known->parent;
    }
    return true;
}

/* --- Instances ---------------------------------------------------------------------------------------------------- */

struct known_instance *model_find_instance(const struct enforcement_model *model, struct random_id id)
{
    for (uint32_t i = model->n_instances; i-- > 0;) {
        if (memcmp(&model->instances[i].id, &id, sizeof(id)) == 0) {
            return &model->instances[i];
        }
    }
    return NULL;
}

static void point_registered(struct enforcement_model *model, const struct store_event *event)
{
    const struct known_lock *lock = model_find_lock(model, LOCK_POINT, event->point->id);
    if (model_find_instance(model, event->point->instance) != NULL) {
        sim_fail(model->sim, "G5", "revision %" PRIu64 " registers an instance a second time", event->revision);
    } else if (lock != NULL && lock->since != 0 && (lock->until_ms == 0 || event->time_ms < lock->until_ms)) {
        sim_fail(model->sim, "G5", "enforcement point %s is registered while its ID is locked", lock->target);
    }
    model->instances =
        model_grown(model->instances, model->n_instances, &model->instances_max, sizeof(*model->instances));
    struct known_instance *instance = &model->instances[model->n_instances++];
    *instance = (struct known_instance){.id = event->point->instance};
    CHECK(slice_to_cstr(event->point->id, instance->point, sizeof(instance->point)));
    CHECK(slice_to_cstr(event->point->scope, instance->scope, sizeof(instance->scope)));
}

static void point_ended(struct enforcement_model *model, const struct store_event *event)
{
    struct known_instance *instance = model_find_instance(model, event->point->instance);
    if (instance == NULL || instance->has_ended) {
        sim_fail(model->sim, "G5", "revision %" PRIu64 " ends an instance that is not registered", event->revision);
        return;
    }
    instance->has_ended = true;
    for (uint32_t i = 0; i < model->n_barriers; i++) {
        if (!model->barriers[i].done) {
            model_note_receipt(model, &model->barriers[i], instance);
        }
    }
}

/* --- Locks -------------------------------------------------------------------------------------------------------- */

struct known_lock *model_find_lock(const struct enforcement_model *model, enum lock_kind kind, struct slice target)
{
    for (uint32_t i = 0; i < model->n_locks; i++) {
        if (model->locks[i].kind == kind && slice_equal(slice_str(model->locks[i].target), target)) {
            return &model->locks[i];
        }
    }
    return NULL;
}

static struct known_lock *add_lock(struct enforcement_model *model, const struct lock *lock)
{
    model->locks = model_grown(model->locks, model->n_locks, &model->locks_max, sizeof(*model->locks));
    struct known_lock *known = &model->locks[model->n_locks++];
    *known = (struct known_lock){.kind = lock->kind};
    CHECK(slice_to_cstr(lock->target, known->target, sizeof(known->target)));
    return known;
}

static void lock_event(struct enforcement_model *model, const struct store_event *event)
{
    struct lock lock;
    lapse_result decoded = lock_decode(event->object->value, &lock, NULL);
    CHECK(lapse_is_ok(decoded));
    struct known_lock *known = model_find_lock(model, lock.kind, lock.target);
    if (known == NULL) {
        known = add_lock(model, &lock);
    }
    if (event->type == STORE_EVENT_UNLOCKED && known->since == 0) {
        sim_fail(model->sim, "G5", "revision %" PRIu64 " ends a lock that does not exist", event->revision);
    }
    known->until_ms = lock.until_ms;
    known->barrier = model_named_barrier(event);
    if (event->type == STORE_EVENT_UNLOCKED) {
        known->since = 0;
        known->lifted = event->revision;
    } else {
        known->since = known->since == 0 ? event->revision : known->since;
        known->set = event->revision;
    }
}

/* --- Exposures ---------------------------------------------------------------------------------------------------- */

static void track_exposure(struct enforcement_model *model, const struct store_event *event)
{
    struct exposure exposure = {0};
    struct exposed_grant exposed;
    CHECK(exposure_read(event->object->value, &exposure));
    for (uint32_t i = model->n_exposed; i-- > 0;) {
        if (model->exposed[i].exposure == exposure.id) {
            model->exposed[i] = model->exposed[--model->n_exposed];
        }
    }
    while (event->type == STORE_EVENT_EXPOSURE_OPENED && exposed_grant_next(&exposure.grants, &exposed)) {
        model->exposed = model_grown(model->exposed, model->n_exposed, &model->exposed_max, sizeof(*model->exposed));
        model->exposed[model->n_exposed++] = (struct known_exposed_grant){exposure.id, exposed.grant};
    }
}

/* --- The history -------------------------------------------------------------------------------------------------- */

void enforcement_model_event(struct enforcement_model *model, const struct store_event *event)
{
    model->revision = event->revision;
    if (event->grant != NULL && event->type != STORE_EVENT_BARRIER_COMPLETED) {
        grant_event(model, event);
    }
    switch (event->type) {
    case STORE_EVENT_POINT_REGISTERED:
        point_registered(model, event);
        break;
    case STORE_EVENT_POINT_ENDED:
        point_ended(model, event);
        break;
    case STORE_EVENT_BULK_REVOCATION_STARTED:
        model_bulk_revocation_begins(model, event->bulk_revocation, event->time_ms);
        break;
    case STORE_EVENT_BULK_REVOCATION_COMPLETED:
        model_bulk_revocation_ends(model, event->bulk_revocation, event);
        break;
    case STORE_EVENT_VERIFICATION_STARTED:
        model_verification_begins(model, event);
        break;
    case STORE_EVENT_BARRIER_COMPLETED:
        model_barrier_closes(model, event);
        break;
    case STORE_EVENT_LOCKED:
    case STORE_EVENT_UNLOCKED:
        lock_event(model, event);
        break;
    case STORE_EVENT_EXPOSURE_OPENED:
    case STORE_EVENT_EXPOSURE_RESOLVED:
        track_exposure(model, event);
        break;
    default:
        break;
    }
}
