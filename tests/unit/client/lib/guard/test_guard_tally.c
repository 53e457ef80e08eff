/* Tests how a guard counts uses. No use may be lost or counted twice while threads run checks and grants change. A
 * grant in constant use must produce few records. */
#include <pthread.h>
#include <sched.h>

#include "base/check.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/view/guard_tally.h"
#include "client/rpc.h"
#include "proto/grant/use_ledger.h"
#include "proto/model.h"
#include "tests/unit/unit.h"

#define THREADS 4
#define ROUNDS 6

static struct grant_id id_of(uint32_t number)
{
    return grant_id_make(1700000000000, (uint8_t[10]){[8] = (uint8_t)(number >> 8), [9] = (uint8_t)number});
}

/* Returns the sum of the counts in `uses`, and clears the buffer. */
static uint64_t sum_of(struct buf *uses)
{
    struct grant_use use;
    uint64_t sum = 0;
    for (struct slice rest = buf_slice(uses); grant_use_next(&rest, &use);)
        sum += use.count;
    buf_clear(uses);
    return sum;
}

struct world {
    struct guard_cache *cache;
    struct guard_tally *tally;
    _Atomic(uint64_t) permitted;
    _Atomic(bool) stop;
};

static void put_grant(struct world *world, enum lapse_grant_state state)
{
    char id[GRANT_ID_TEXT_SIZE];
    grant_id_format(id_of(1), id);
    const struct lapse_grant grant = {.id = id,
                                      .state = state,
                                      .subject = "user:dev1",
                                      .resource = "web/shop",
                                      .actions = (const char *const[]){"read"},
                                      .n_actions = 1,
                                      .binding.spiffe_id = "",
                                      .parent = "",
                                      .requester = "",
                                      .deadline_ms = 1000};
    CHECK(guard_cache_put(world->cache, &grant, NULL, NULL));
}

static void *check_on(void *arg)
{
    struct world *world = arg;
    const struct grant_query query = {
        .subject = slice_str("user:dev1"), .resource = slice_str("web/shop"), .action = slice_str("read")};
    while (!atomic_load(&world->stop)) {
        guard_read_begin();
        const struct guard_entry *entry = guard_cache_find(world->cache, &query, 1).entry;
        if (entry != NULL)
            guard_tally_count(world->tally, entry, 1);
        guard_read_end();
        if (atomic_fetch_add(&world->permitted, entry != NULL) % 64 == 0)
            (void)sched_yield();
    }
    return NULL;
}

static void wait_for_uses(struct world *world)
{
    for (uint64_t until = atomic_load(&world->permitted) + 2 * LIMIT_GUARD_BUSY_USES;
         atomic_load(&world->permitted) < until;)
        (void)sched_yield();
}

Test(guard_tally, each_permission_of_many_threads_is_counted_once_while_the_grant_changes_and_ends)
{
    struct guard_reaper *reaper;
    struct use_batch batch;
    struct buf uses;
    pthread_t threads[THREADS];
    uint64_t counted = 0;
    bool more = false;
    buf_init(&uses, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(guard_reaper_new(&reaper, NULL)));
    struct world world = {.cache = guard_cache_new(reaper, 10), .tally = guard_tally_new()};
    guard_cache_share(world.cache);
    put_grant(&world, LAPSE_STATE_ACTIVE);
    for (int i = 0; i < THREADS; i++)
        expect_eq(pthread_create(&threads[i], NULL, check_on, &world), 0);
    for (int round = 0; round < ROUNDS; round++) {
        wait_for_uses(&world);
        guard_tally_collect(world.tally, reaper, 1);
        while (atomic_load(&world.tally->is_collecting))
            (void)sched_yield();
        expect_neq(atomic_load(&guard_cache_get(world.cache, id_of(1))->busy), 0, "all threads write to one line");
        wait_for_uses(&world);
        if (guard_tally_take(world.tally, round * 100000, &uses, &batch, &more))
            counted += sum_of(&uses);
        put_grant(&world, round < ROUNDS - 1 ? LAPSE_STATE_ACTIVE : LAPSE_STATE_REVOKED);
    }
    atomic_store(&world.stop, true);
    for (int i = 0; i < THREADS; i++)
        expect_eq(pthread_join(threads[i], NULL), 0);
    guard_reaper_free(reaper);
    expect(guard_tally_take(world.tally, ROUNDS * 100000, &uses, &batch, &more) && !more);
    expect_eq(counted + sum_of(&uses), atomic_load(&world.permitted));
    expect_eq(world.tally->n_taken, 0);
    guard_cache_free(world.cache);
    guard_tally_free(world.tally);
    buf_free(&uses);
}

Test(guard_tally, reports_a_complete_record_only_when_no_first_use_is_pending)
{
    struct guard_tally *tally = guard_tally_new();
    struct use_batch batch;
    struct buf uses;
    bool more;
    buf_init(&uses, LIMIT_OBJECT_BYTES);
    tally->collected_ms = 77;
    for (uint32_t i = 0; i <= LIMIT_USE_BATCH; i++)
        guard_tally_add(tally, id_of(i), 5);
    expect(guard_tally_take(tally, 0, &uses, &batch, &more) && more && batch.through_ms == 0);
    expect_eq(sum_of(&uses), LIMIT_USE_BATCH);
    expect(guard_tally_take(tally, 0, &uses, &batch, &more) && !more && batch.through_ms == 77);
    expect_eq(sum_of(&uses), 1);
    guard_tally_free(tally);
    buf_free(&uses);
}

Test(use_ledger, a_grant_in_constant_use_costs_few_records_and_its_end_is_due_immediately)
{
    struct use_ledger *ledger = use_ledger_new();
    struct buf uses;
    uint64_t records = 0, counted = 0;
    const int64_t day_s = 24 * 3600;
    buf_init(&uses, LIMIT_OBJECT_BYTES);
    for (int64_t s = 0; s < day_s; s++) {
        expect(use_ledger_add(ledger, id_of(1), 3, s * 1000, s * 1000));
        records += use_ledger_take(ledger, s * 1000, &uses);
        counted += sum_of(&uses);
        expect_gt(records, 0, "the first use waits");
    }
    expect_eq(records, 10 + 83); /* The interval between use records doubles nine times, then stays constant. */
    expect_not(use_ledger_is_due(ledger, day_s * 1000));
    use_ledger_finish(ledger, id_of(1));
    expect_eq(use_ledger_take(ledger, day_s * 1000, &uses), 1);
    expect_eq(counted + sum_of(&uses), 3 * (uint64_t)day_s);
    expect_not(use_ledger_is_due(ledger, INT64_MAX), "it is not forgotten");
    use_ledger_free(ledger);
    buf_free(&uses);
}
