/* Statistics and control of this process's allocator.
 *
 * A node's state is large and accessed randomly, so the CPU's TLB cannot cover it with small pages. lapsed therefore
 * uses jemalloc with huge pages where the kernel allows them. Huge pages give a quarter more writes per second and cost
 * a few MB (docs/design/store.md#memory). The environment variable MALLOC_CONF overrides these options without a
 * rebuild. Builds with a sanitizer that has its own malloc use the sanitizer's malloc. */
#ifndef LAPSE_NODE_SHARED_HEAP_H
#define LAPSE_NODE_SHARED_HEAP_H

#include <stdint.h>

/* Returns the bytes of address space that malloc holds but has not allocated. Takes a few microseconds. Any thread. */
uint64_t heap_unused(void);

/* Returns the bytes of memory in use, or UINT64_MAX with a sanitizer's malloc. Takes a few microseconds. Any thread. */
uint64_t heap_used(void);

/* Returns freed memory that malloc still holds to the system. Takes some milliseconds for each 100 MiB. Any thread. */
void heap_trim(void);

#endif
