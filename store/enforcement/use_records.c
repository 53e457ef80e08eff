/* RECORD_USE: the accesses that an enforcement point or a node has admitted since its last batch.
 *
 *   batch --> instance is registered --> not a duplicate --> all grants in its scope --> within its rate limit
 *         --> for each grant: update totals, emit USE_RECORDED --> update the time up to which the record is complete
 *
 * A point's batches are numbered, so a retry changes nothing. A node's batches have an idempotency key instead. An
 * ended grant accepts reports of its last uses for as long as it is stored. Recording a use does not change the grant's
 * revision, because enforcement points do not need the usage totals. */
#include "store/enforcement/use_records.h"

#include "proto/model.h"
#include "store/changes/events.h"
#include "store/enforcement/limits.h"
#include "store/lookup/point_lookup.h"

/* Returns the slot of the use's grant, or 0 if the grant is no longer stored or was never active. */
static uint32_t slot_of(const struct store *store, const struct grant_use *use)
{
    struct grant_id id;
    CHECK(lapse_is_ok(grant_id_parse(use->grant_id, &id)));
    uint32_t slot = slot_find(store, id);
    return slot != 0 && u48_get(store_record(store, slot)->activated_revision) != 0 ? slot : 0;
}

/* Returns the state of the point's rate limit: the time up to which it has consumed its allowance of usage records.
 * Allowance that is older than LIMIT_USE_SAVED_MS expires. */
static int64_t paid_ms(const struct point_item *point, int64_t now_ms)
{
    int64_t first_ms = (int64_t)u48_get(point->registered_ms) - LIMIT_USE_ADVANCE_MS;
    return max_i64(max_i64((int64_t)point->use.paid_ms, first_ms), max_i64(now_ms - LIMIT_USE_SAVED_MS, 0));
}

static lapse_result check_point(struct apply *apply, const struct point_item *point, const struct use_batch *batch)
{
    const struct store *store = apply->store;
    struct grant_use use;
    if (point->use.complete != 0)
        return lapse_fail(apply_error(apply), LAPSE_ABORTED,
                          "this enforcement point instance has already sent its last batch of usage records; register "
                          "a new instance");
    for (struct slice uses = batch->uses; grant_use_next(&uses, &use);) {
        uint32_t slot = slot_of(store, &use);
        if (use.counting != 0)
            return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                              "uses: only nodes may set counting; omit the field");
        if (slot != 0 && !scope_overlaps(store_string(store, point->scope),
                                         store_string(store, store_record(store, slot)->resource)))
            return lapse_fail(
                apply_error(apply), LAPSE_PERMISSION_DENIED,
                "grant %.*s is outside this enforcement point's scope; report only access that the point has allowed",
                TRUNCATED(use.grant_id));
    }
    /* The batch that an instance sends at shutdown is exempt from the rate limit, because it is sent only once and
     * cannot be postponed. */
    int64_t wait_ms = paid_ms(point, apply->now_ms) - apply->now_ms;
    if (wait_ms > 0 && !batch->last)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "rate limit exceeded: this enforcement point has sent too many usage records; retry the batch in %lld ms",
            (long long)wait_ms);
    return lapse_ok();
}

static void add_to_totals(struct store *store, struct grant_record *record, const struct grant_use *use)
{
    digest_sub(&store->digest, digest_grant_use(record));
    if (record->times_used == 0 || use->first_ms < (int64_t)u48_get(record->first_use_ms))
        record->first_use_ms = u48_of((uint64_t)use->first_ms);
    if (use->last_ms > (int64_t)u48_get(record->last_use_ms))
        record->last_use_ms = u48_of((uint64_t)use->last_ms);
    record->times_used = (uint32_t)min_i64(record->times_used + (int64_t)use->count, UINT32_MAX);
    digest_add(&store->digest, digest_grant_use(record));
}

/* Records one use. The reporter's clock may be wrong, so the times are clamped: a use is never in the future, before
 * the grant's activation or after its deadline. */
static void record_use(struct apply *apply, uint32_t slot, struct grant_use use, struct slice point)
{
    struct store *store = apply->store;
    struct grant_record *record = record_edit(&store->records, slot);
    char id[GRANT_ID_TEXT_SIZE];
    int64_t from_ms = (int64_t)u48_get(record->activated_ms);
    int64_t to_ms = min_i64(apply->now_ms, (int64_t)u48_get(record->deadline_ms));
    use.first_ms = min_i64(max_i64(use.first_ms, from_ms), to_ms);
    use.last_ms = min_i64(max_i64(use.last_ms, from_ms), to_ms);
    if (use.count > 0) /* A node's last mark may have no use. */
        add_to_totals(store, record, &use);
    grant_id_format(record->id, id);
    use.grant_id = slice_str(id);
    use.point = point;
    use.subject = store_string(store, record->subject);
    use.resource = store_string(store, record->resource);
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_USE_RECORDED, .use = &use});
}

/* Records all uses of a batch. A use without a stored grant counts as lost. */
static void record_all(struct apply *apply, struct use_batch *batch, struct slice point)
{
    struct grant_use use;
    for (struct slice uses = batch->uses; grant_use_next(&uses, &use);) {
        uint32_t slot = slot_of(apply->store, &use);
        if (slot != 0)
            record_use(apply, slot, use, point);
        else
            batch->lost_ms = max_i64(batch->lost_ms, use.last_ms);
    }
}

static void apply_point_batch(struct apply *apply, uint32_t item, struct use_batch *batch)
{
    struct store *store = apply->store;
    int64_t now_ms = apply->now_ms, each_ms = max_i64(LIMIT_USE_RECORD_MS, store->points.n);
    record_all(apply, batch, store_string(store, points_at(&store->points, item)->id));
    struct point_item *point = slabs_edit(&store->points.items, item);
    digest_sub(&store->digest, point_digest(point, store->strings.chunks));
    point->use = (struct point_use){
        .sequence = batch->sequence,
        .through_ms = (uint64_t)max_i64((int64_t)point->use.through_ms, min_i64(batch->through_ms, now_ms)),
        .lost_ms = (uint64_t)max_i64((int64_t)point->use.lost_ms, min_i64(batch->lost_ms, now_ms)),
        .paid_ms = (uint64_t)(paid_ms(point, now_ms) + (batch->n_uses + 1) * each_ms),
        .complete = batch->last};
    digest_add(&store->digest, point_digest(point, store->strings.chunks));
}

/* Rejects a batch that would emit no event, because the store remembers an idempotency key only for a command with an
 * event. */
static lapse_result apply_node_batch(struct apply *apply, struct use_batch *batch)
{
    struct grant_use use;
    bool is_known = false;
    for (struct slice uses = batch->uses; !is_known && grant_use_next(&uses, &use);)
        is_known = slot_of(apply->store, &use) != 0;
    if (!is_known)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "the cluster no longer stores any of these grants; discard the batch of usage records");
    if (apply_acts(apply, lapse_ok()))
        record_all(apply, batch, apply->command->record_use.node);
    return lapse_ok();
}

lapse_result use_records_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct use_batch batch;
    uint32_t item = 0;
    CHECK(lapse_is_ok(use_batch_decode(command->record_use.batch, &batch, NULL)));
    if (command->principal.len == 0)
        return apply_node_batch(apply, &batch);
    lapse_result result = points_find_reporter(apply, &item);
    if (!lapse_is_ok(result))
        return result;
    const struct point_item *point = points_at(&apply->store->points, item);
    if (batch.sequence <= point->use.sequence) {
        apply->outcome->repeated = true;
        apply->outcome->revision = apply->store->revision;
        return lapse_ok();
    }
    result = check_point(apply, point, &batch);
    if (apply_acts(apply, result))
        apply_point_batch(apply, item, &batch);
    return result;
}
