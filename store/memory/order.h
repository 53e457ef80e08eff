/* A sorted list of values, such as items or pointers, with access by position. The caller defines the order. Internal
 * to store/.
 *
 *   chunks:  [0: a c d] [3: f g] [5: k m p q]     each chunk stores the position of its first value
 *
 * A change moves the values of one chunk, and adjusts the positions of the later chunks. A zeroed struct is an empty
 * list. */
#ifndef LAPSE_STORE_MEMORY_ORDER_H
#define LAPSE_STORE_MEMORY_ORDER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct order_chunk {
    uint32_t first, n; /* n > 0 */
    uint64_t *values;
};

struct order {
    struct order_chunk *chunks;
    uint32_t n_chunks, capacity;
    uint32_t n;
};

void order_free(struct order *order);
size_t order_bytes(const struct order *order);
/* Returns the position of the first value that is not before `key`, or `n` if there is none. */
uint32_t order_lower_bound(const struct order *order, bool (*is_before)(uint64_t value, const void *key),
                           const void *key);
/* For order_at() and order_remove(), `position` must be less than `n`. */
uint64_t order_at(const struct order *order, uint32_t position);
void order_remove(struct order *order, uint32_t position);
/* Inserts a value at `position`, which must be at most `n`. The values from that position on move up by one. */
void order_insert(struct order *order, uint32_t position, uint64_t value);

#endif
