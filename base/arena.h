/* An arena allocator, whose memory is freed all at once. It holds decoded messages with lists of any length. */
#ifndef LAPSE_BASE_ARENA_H
#define LAPSE_BASE_ARENA_H

#include "base/bytes.h"

struct arena {
    struct arena_block *blocks; /* NULL if the arena is empty. A zeroed arena is ready to use. */
};

/* Returns zeroed memory that is aligned for any object and valid until arena_free. Never returns NULL. */
void *arena_alloc(struct arena *arena, size_t size);
/* Returns a copy of `bytes` that the arena owns. A NUL follows the copy. */
struct slice arena_copy(struct arena *arena, struct slice bytes);
void arena_free(struct arena *arena);

#endif
