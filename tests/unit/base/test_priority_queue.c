/* Compares the priority queue with a sorted array under random insertions, changes and removals. */
#include "base/priority_queue.h"
#include "tests/unit/unit.h"

#define N_IDS 200
#define N_STEPS 4000

struct item {
    uint16_t key, id;
    uint16_t check; /* Equals key ^ id, to detect a partial copy. */
};

static int compare_items(const void *item_a, const void *item_b)
{
    const struct item *a = item_a, *b = item_b;
    return a->key != b->key ? a->key - b->key : a->id - b->id;
}

static bool is_before(void *positions, const void *a, const void *b)
{
    (void)positions;
    return compare_items(a, b) < 0;
}

static void set_position(void *positions, const void *item, uint32_t position)
{
    ((uint32_t *)positions)[((const struct item *)item)->id] = position;
}

static void compare_with_sorted_array(const struct priority_queue_type *type)
{
    struct priority_queue queue = {0};
    struct item sorted[N_IDS];
    uint32_t positions[N_IDS] = {0}, n = 0;
    unsigned seed = type->n_children;
    for (int step = 0; step < N_STEPS || n > 0; step++) {
        /* The last steps remove the first item until the queue is empty. */
        const bool removes_first = n > 0 && (step >= N_STEPS || rand_r(&seed) % 8 == 0);
        const uint16_t id = removes_first ? sorted[0].id : (uint16_t)(rand_r(&seed) % N_IDS);
        for (uint32_t i = 0; i < n; i++)
            if (sorted[i].id == id)
                sorted[i] = sorted[--n];
        if (removes_first || rand_r(&seed) % 4 == 0) {
            priority_queue_remove(&queue, type, positions, positions[id]);
            expect_eq(positions[id], 0u);
        } else {
            const uint16_t key = (uint16_t)(rand_r(&seed) % 50);
            sorted[n] = (struct item){key, id, key ^ id};
            priority_queue_put(&queue, type, positions, positions[id], &sorted[n++]);
        }
        qsort(sorted, n, sizeof *sorted, compare_items);
        expect_eq(queue.n, n, "at step %d", step);
        expect(n == 0 || positions[sorted[0].id] == 1, "at step %d", step);
        for (uint32_t i = 0; i < n; i++)
            expect_arr_eq(priority_queue_at(&queue, type, positions[sorted[i].id]), &sorted[i], sizeof *sorted);
    }
    free(queue.items);
}

Test(priority_queue, a_binary_heap_agrees_with_a_sorted_array)
{
    compare_with_sorted_array(&(struct priority_queue_type){sizeof(struct item), 2, is_before, set_position});
}

Test(priority_queue, a_heap_with_four_children_agrees_with_a_sorted_array)
{
    compare_with_sorted_array(&(struct priority_queue_type){sizeof(struct item), 4, is_before, set_position});
}
