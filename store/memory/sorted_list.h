/* A sorted list of values, such as items or pointers, with access by position. The caller defines the order. Internal
 * to store/.
 *
 *   chunks:  [0: a c d] [3: f g] [5: k m p q]     each chunk stores the position of its first value
 *
 * A change moves the values of one chunk, and adjusts the positions of the later chunks. A zeroed struct is an empty
 * list. */
#ifndef LAPSE_STORE_MEMORY_SORTED_LIST_H
#define LAPSE_STORE_MEMORY_SORTED_LIST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct sorted_list_chunk {
    uint32_t first, n; /* n > 0 */
    uint64_t *values;
};

struct sorted_list {
    struct sorted_list_chunk *chunks;
    uint32_t n_chunks, capacity;
    uint32_t n;
};

void sorted_list_free(struct sorted_list *list);
size_t sorted_list_bytes(const struct sorted_list *list);
/* Returns the position of the first value that is not before `key`, or `n` if there is none. */
uint32_t sorted_list_lower_bound(const struct sorted_list *list, bool (*is_before)(uint64_t value, const void *key),
                                 const void *key);
/* For sorted_list_at() and sorted_list_remove(), `position` must be less than `n`. */
uint64_t sorted_list_at(const struct sorted_list *list, uint32_t position);
void sorted_list_remove(struct sorted_list *list, uint32_t position);
/* Inserts a value at `position`, which must be at most `n`. The values from that position on move up by one. */
void sorted_list_insert(struct sorted_list *list, uint32_t position, uint64_t value);

#endif
