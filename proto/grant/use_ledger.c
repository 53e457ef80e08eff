#include "proto/grant/use_ledger.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/minmax.h"
#include "proto/limits.h"
#include "proto/model.h"

#define QUEUES 11u
_Static_assert(LIMIT_USE_PAUSE_MS_MIN << (QUEUES - 1) == LIMIT_USE_PAUSE_MS_MAX,
               "the last queue must have the longest pause");
/* The queue of the grants that have ended after a report. They must not delay a first use, for which a check waits. */
#define ENDED QUEUES
#define VISITS_MAX (8 * LIMIT_USE_BATCH)

struct item {
    TAILQ_ENTRY(item) in_queue;
    UT_hash_handle hh;
    struct grant_id grant;
    uint64_t count; /* Number of uses that have not been reported. */
    int64_t first_ms, last_ms;
    int64_t due_ms;      /* When the grant's next report is due. Ignored in the queues 0 and ENDED. */
    uint64_t first_take; /* The result of use_ledger_first_take. */
    uint8_t queue;
    bool finished;
    bool is_started; /* A report has had USE_COUNTING_STARTED. */
};

struct use_ledger {
    struct item *by_grant;
    uint64_t n_takes;
    bool has_marks;
    TAILQ_HEAD(, item) queues[QUEUES + 1];
};

struct use_ledger *use_ledger_new(void)
{
    struct use_ledger *ledger = mem_calloc(1, sizeof *ledger);
    for (uint32_t i = 0; i <= ENDED; i++)
        TAILQ_INIT(&ledger->queues[i]);
    return ledger;
}

static void remove_item(struct use_ledger *ledger, struct item *item)
{
    TAILQ_REMOVE(&ledger->queues[item->queue], item, in_queue);
    HASH_DEL(ledger->by_grant, item);
    free(item);
}

void use_ledger_free(struct use_ledger *ledger)
{
    while (ledger != NULL && ledger->by_grant != NULL)
        remove_item(ledger, ledger->by_grant);
    free(ledger);
}

static struct item *find_item(const struct use_ledger *ledger, struct grant_id grant)
{
    struct item *item;
    HASH_FIND(hh, ledger->by_grant, &grant, sizeof grant, item);
    return item;
}

static void move_to_queue(struct use_ledger *ledger, struct item *item, uint32_t queue)
{
    TAILQ_REMOVE(&ledger->queues[item->queue], item, in_queue);
    item->queue = (uint8_t)queue;
    TAILQ_INSERT_TAIL(&ledger->queues[queue], item, in_queue);
}

bool use_ledger_add(struct use_ledger *ledger, struct grant_id grant, uint64_t count, int64_t first_ms, int64_t last_ms)
{
    struct item *item = find_item(ledger, grant);
    CHECK(count > 0 && first_ms <= last_ms);
    if (item == NULL && HASH_COUNT(ledger->by_grant) == LIMIT_USE_LEDGER)
        return false;
    if (item == NULL) {
        item = mem_calloc(1, sizeof *item);
        item->grant = grant;
        item->first_take = UINT64_MAX;
        HASH_ADD(hh, ledger->by_grant, grant, sizeof grant, item);
        TAILQ_INSERT_TAIL(&ledger->queues[0], item, in_queue);
    }
    item->first_ms = item->count == 0 ? first_ms : min_i64(item->first_ms, first_ms);
    item->last_ms = item->count == 0 ? last_ms : max_i64(item->last_ms, last_ms);
    item->count += count;
    return true;
}

void use_ledger_enable_marks(struct use_ledger *ledger)
{
    ledger->has_marks = true;
}

void use_ledger_finish(struct use_ledger *ledger, struct grant_id grant)
{
    struct item *item = find_item(ledger, grant);
    if (item != NULL && item->count == 0 && !item->is_started) {
        remove_item(ledger, item);
    } else if (item != NULL) {
        item->finished = true;
        if (item->queue != 0)
            move_to_queue(ledger, item, ENDED);
    }
}

static struct item *find_first_due(const struct use_ledger *ledger, int64_t now_ms)
{
    if (use_ledger_has_urgent_record(ledger))
        return TAILQ_FIRST(&ledger->queues[TAILQ_EMPTY(&ledger->queues[0]) ? ENDED : 0]);
    for (uint32_t i = 1; i < QUEUES; i++) {
        struct item *item = TAILQ_FIRST(&ledger->queues[i]);
        if (item != NULL && item->due_ms <= now_ms)
            return item;
    }
    return NULL;
}

/* Appends the item's record, unless there is nothing to report. Returns whether it has appended one. */
static bool report_item(const struct use_ledger *ledger, struct item *item, bool is_final, struct wire_writer *writer)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct grant_use use = {.count = item->count < UINT32_MAX ? item->count : UINT32_MAX,
                            .first_ms = item->count > 0 ? item->first_ms : item->last_ms,
                            .last_ms = item->last_ms};
    if (is_final && item->is_started)
        use.counting = USE_COUNTING_FINISHED;
    else if (item->count == 0)
        return false;
    else if (!is_final && !item->is_started && ledger->has_marks)
        use.counting = USE_COUNTING_STARTED;
    grant_id_format(item->grant, id);
    use.grant_id = slice_str(id);
    grant_use_put(writer, FIELD_USE_BATCH_USES, &use);
    item->count = 0;
    item->first_take = min_u64(item->first_take, ledger->n_takes);
    item->is_started |= use.counting == USE_COUNTING_STARTED;
    return true;
}

uint32_t use_ledger_take(struct use_ledger *ledger, int64_t now_ms, struct buf *uses)
{
    struct wire_writer writer = wire_writer(uses);
    struct item *item;
    uint32_t n = 0;
    ledger->n_takes++;
    for (uint32_t i = 0; i < VISITS_MAX && n < LIMIT_USE_BATCH && (item = find_first_due(ledger, now_ms)) != NULL;
         i++) {
        const bool is_last_queue = item->queue == QUEUES - 1;
        const bool is_final = item->finished || now_ms == INT64_MAX || (is_last_queue && item->count == 0);
        n += report_item(ledger, item, is_final, &writer);
        if (is_final) {
            remove_item(ledger, item);
        } else {
            move_to_queue(ledger, item, item->queue + !is_last_queue);
            item->due_ms = now_ms + ((int64_t)LIMIT_USE_PAUSE_MS_MIN << item->queue);
        }
    }
    CHECK(!writer.failed);
    return n;
}

bool use_ledger_is_due(const struct use_ledger *ledger, int64_t now_ms)
{
    return find_first_due(ledger, now_ms) != NULL;
}

bool use_ledger_has_urgent_record(const struct use_ledger *ledger)
{
    return !TAILQ_EMPTY(&ledger->queues[0]) || !TAILQ_EMPTY(&ledger->queues[ENDED]);
}

uint64_t use_ledger_takes(const struct use_ledger *ledger)
{
    return ledger->n_takes;
}

uint64_t use_ledger_first_take(const struct use_ledger *ledger, struct grant_id grant)
{
    const struct item *item = find_item(ledger, grant);
    return item == NULL ? 0 : item->first_take;
}
