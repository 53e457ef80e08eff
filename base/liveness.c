#include "base/liveness.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/bytes.h"

struct watched_loop {
    const char *name;
    _Atomic(int64_t) last_progress_ms;
    struct watched_loop *next;
};

/* Entries are never removed, so the list can be read without a lock. */
static _Atomic(struct watched_loop *) loops;
static _Thread_local struct watched_loop *own_loop;

void liveness_record(const char *name, int64_t now_ms)
{
    if (own_loop != NULL) {
        own_loop->last_progress_ms = now_ms;
        return;
    }
    own_loop = mem_alloc(sizeof *own_loop);
    *own_loop = (struct watched_loop){name, now_ms, loops};
    while (!atomic_compare_exchange_weak(&loops, &own_loop->next, own_loop))
        continue;
}

bool liveness_check(int64_t now_ms, char line[LIVENESS_LINE_SIZE])
{
    const struct watched_loop *oldest = loops;
    for (const struct watched_loop *loop = oldest; loop != NULL; loop = loop->next)
        if (loop->last_progress_ms < oldest->last_progress_ms)
            oldest = loop;
    const int64_t stalled_ms = oldest == NULL ? 0 : now_ms - oldest->last_progress_ms;
    if (stalled_ms < LIVENESS_TIMEOUT_MS) {
        (void)snprintf(line, LIVENESS_LINE_SIZE, "ok");
        return true;
    }
    (void)snprintf(line, LIVENESS_LINE_SIZE,
                   "not healthy: the %s event loop has made no progress for %" PRId64 " s; restart the process",
                   oldest->name, stalled_ms / 1000);
    return false;
}
