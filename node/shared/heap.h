/* What malloc does for this process.
 *
 * A node's state is large and visited in no order, so that a processor's map of small pages (TLB) never holds enough of
 * it. lapsed therefore runs with jemalloc on huge pages, where the kernel allows them: a quarter more writes a second,
 * for some MB (docs/design/store.md#memory). The environment variable MALLOC_CONF changes that without a build.
 * Where a sanitizer brings its own malloc, that one is used. */
#ifndef LAPSE_NODE_SHARED_HEAP_H
#define LAPSE_NODE_SHARED_HEAP_H

#include <stdint.h>

/* Bytes of address space that malloc holds and nobody uses. Some microseconds. Any thread. */
uint64_t heap_unused(void);

/* Bytes of memory that can't be used for anything else; UINT64_MAX: a sanitizer's malloc doesn't say. Likewise. */
uint64_t heap_used(void);

/* Returns freed memory that malloc still holds to the system. Takes some milliseconds for each 100 MiB. Any thread. */
void heap_trim(void);

#endif
