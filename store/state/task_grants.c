/* An index of the live grants of each task, so that one command can find and revoke all of them. It is derived from the
 * grants. Grants without a task are not indexed. */
#include <stdlib.h>

#include "base/check.h"
#include "store/limits.h"
#include "store/state/internal.h"

struct task_slots {
    struct grant_id task;
    uint32_t *slots; /* In request order. */
    uint32_t n, capacity;
};

/* Returns the task's entry, or NULL if it has no live grant. Always sets `*at` to the entry's sorted position. */
static struct task_slots *find_task(const struct task_grants *index, struct grant_id task, uint32_t *at)
{
    uint32_t low = 0, high = index->n;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (grant_id_compare(index->tasks[middle].task, task) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    *at = low;
    return low < index->n && grant_id_compare(index->tasks[low].task, task) == 0 ? &index->tasks[low] : NULL;
}

void task_grants_add(struct store *store, struct grant_id task, uint32_t slot)
{
    struct task_grants *index = &store->task_grants;
    uint32_t at;
    if (find_task(index, task, &at) == NULL) {
        ARRAY_GROW(index->tasks, index->n, index->capacity);
        memmove(index->tasks + at + 1, index->tasks + at, (index->n++ - at) * sizeof index->tasks[0]);
        index->tasks[at] = (struct task_slots){.task = task};
    }
    struct task_slots *live = &index->tasks[at];
    ARRAY_GROW(live->slots, live->n, live->capacity);
    live->slots[live->n++] = slot;
}

void task_grants_remove(struct store *store, struct grant_id task, uint32_t slot)
{
    struct task_grants *index = &store->task_grants;
    uint32_t at, i = 0;
    struct task_slots *live = find_task(index, task, &at);
    CHECK(live != NULL);
    while (i < live->n && live->slots[i] != slot)
        i++;
    CHECK(i < live->n);
    memmove(live->slots + i, live->slots + i + 1, (--live->n - i) * sizeof live->slots[0]);
    if (live->n > 0)
        return;
    free(live->slots);
    memmove(live, live + 1, (--index->n - at) * sizeof *live);
}

uint32_t task_grants_live(const struct store *store, struct grant_id task, uint32_t slots[LIMIT_TASK_GRANTS])
{
    uint32_t at;
    const struct task_slots *live = find_task(&store->task_grants, task, &at);
    if (live == NULL)
        return 0;
    CHECK(live->n <= LIMIT_TASK_GRANTS);
    if (slots != NULL)
        memcpy(slots, live->slots, live->n * sizeof slots[0]);
    return live->n;
}

void task_grants_free(struct store *store)
{
    for (uint32_t i = 0; i < store->task_grants.n; i++)
        free(store->task_grants.tasks[i].slots);
    free(store->task_grants.tasks);
}
