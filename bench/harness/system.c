/* Code that all systems share: checking their processes, and creating items in bulk. */
#include "bench/harness/system.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "bench/harness/progress.h"
#include "bench/harness/writer_pool.h"

#define IN_FLIGHT 64
#define TIMEOUT_MS 60000
/* Items are created in batches of this size, to show progress and to limit the memory for writes. */
#define PIECE 10000u

uint64_t system_cpu_us(const struct system *system)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < system->n_nodes; i++)
        sum += process_cpu_us(&system->nodes[i]);
    return sum;
}

lapse_result system_check(struct system *system, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < system->n_nodes && lapse_is_ok(result); i++)
        result = process_check(&system->nodes[i], error);
    return result;
}

lapse_result system_reserve(struct system *system, uint32_t n, struct lapse_error *error)
{
    return system->kind->reserve == NULL ? lapse_ok() : system->kind->reserve(system, n, error);
}

lapse_result system_make_items(struct system *system, struct bench_loop *loop, uint32_t first, uint32_t n,
                               int64_t ttl_ms, struct lapse_error *error)
{
    struct writer_pool *pool;
    lapse_result result = writer_pool_open(system, loop, &pool, error);
    if (!lapse_is_ok(result))
        return result;
    /* On a cluster that the benchmark started, each writer is a different principal, so a retry at another node could
     * create the item twice. */
    if (system->nodes[0].pid != 0)
        writer_pool_pin(pool);
    struct writer_pool_write *writes = mem_calloc(PIECE, sizeof *writes);
    for (uint32_t done = 0; done < n && lapse_is_ok(result); done += PIECE) {
        uint32_t piece = n - done < PIECE ? n - done : PIECE;
        if (n > PIECE)
            progress("creating items", done, n);
        for (uint32_t i = 0; i < piece; i++)
            writes[i] =
                (struct writer_pool_write){.item = first + done + i, .verb = WRITER_POOL_MAKE, .ttl_ms = ttl_ms};
        writer_pool_send_closed(pool, writes, piece, IN_FLIGHT, NULL, NULL);
        result = writer_pool_wait(pool, TIMEOUT_MS, error);
    }
    progress_end();
    writer_pool_close(pool); /* The pool may access `writes` until it is closed. */
    /* Reset the counts of rate-limited calls, because the setup is not measured. */
    system->limited = (struct system_limited){0};
    free(writes);
    return result;
}
