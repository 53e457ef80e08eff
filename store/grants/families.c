#include "store/grants/families.h"

#include "store/enforcement/barrier_steps.h"
#include "store/grants/bulk_revocations.h"
#include "store/grants/task_end.h"
#include "store/grants/transition.h"
#include "store/lookup/extensions.h"
#include "store/lookup/grant_state.h"
#include "store/tasks/tasks.h"

/* A grant that a command ends together with its descendants. */
struct family {
    uint32_t slot;
    const struct transition *transition; /* NULL if the grant is an undecided extension, which is cancelled. */
    bool is_selected;                    /* The grant ends in the name of the bulk revocation that has selected it. */
    uint64_t barrier;                    /* The ID of the barrier, if barrier_finish() must still be called for it. */
    uint32_t grants;                     /* Number of grants that have ended. */
};

/* Ends a grant and its descendants, and opens their barrier. With a `task_scope`, the caller must finish the
 * barrier. */
static void end_family(struct apply *apply, struct family *family, struct slice reason, struct slice task_scope)
{
    struct store *store = apply->store;
    const uint32_t slot = family->slot;
    if (family->is_selected) {
        bulk_revocations_end_family(apply, slot);
        return;
    }
    if (family->transition == NULL) {
        transition_end(apply, slot, transitions_find(TRANSITION_PARENT_ENDED, store_record(store, slot)->state),
                       apply->command->principal, reason);
        return;
    }
    uint32_t below[LIMIT_CASCADE], n = parent_index_live_below(store, slot, below);
    const bool needs_barrier = n > 0 || family->transition->next == GRANT_REVOKED || task_scope.len > 0;
    if (needs_barrier)
        barrier_announce(apply, store->revision + 1 + n,
                         task_scope.len > 0 ? task_scope : store_string(store, store_record(store, slot)->resource));
    transition_end(apply, slot, family->transition, apply->command->principal, reason);
    transition_cascade(apply, below, n);
    apply->outcome->revision = store->revision;
    family->grants = 1 + n;
    if (task_scope.len > 0) {
        family->barrier = store->revision;
        barrier_begin_grant(apply, slot, task_scope);
    } else if (needs_barrier) {
        barrier_open(apply, slot, family->grants);
    }
}

/* Ends several grants on the same resource with their descendants, and the tasks that they started. Each barrier waits
 * for all of these tasks. */
static void end_families(struct apply *apply, struct family *families, uint32_t n, struct slice reason)
{
    struct slice task_scope = {0};
    for (uint32_t i = 0; i < n; i++)
        if (families[i].transition != NULL)
            tasks_widen_scope(apply, families[i].slot, families[i].transition->next == GRANT_REVOKED, &task_scope);
    for (uint32_t i = 0; i < n; i++)
        end_family(apply, &families[i], reason, task_scope);
    if (task_scope.len > 0)
        (void)tasks_end_stopped(apply, UINT32_MAX);
    for (uint32_t i = 0; i < n; i++) {
        if (families[i].barrier == 0)
            continue;
        barrier_announce(apply, families[i].barrier, task_scope);
        barrier_finish(apply, families[i].barrier, families[i].grants);
    }
}

void transition_end_family(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice reason)
{
    end_families(apply, &(struct family){.slot = slot, .transition = transition}, 1, reason);
}

void transition_end_series(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice reason)
{
    struct family families[LIMIT_EXTENSIONS + 1];
    uint32_t others[LIMIT_EXTENSIONS], n = extension_others(apply, slot, others);
    for (uint32_t i = 0; i < n; i++) {
        const bool is_selected = pending_bulk_revocation(apply->store, others[i], apply->now_ms) != NULL;
        const int command = is_selected ? COMMAND_BULK_REVOKE : (int)apply->command->type;
        families[i] =
            (struct family){.slot = others[i],
                            .transition = transitions_find(command, store_record(apply->store, others[i])->state),
                            .is_selected = is_selected};
    }
    families[n] = (struct family){.slot = slot, .transition = transition};
    end_families(apply, families, n + 1, reason);
}
