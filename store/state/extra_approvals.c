#include "store/state/extra_approvals.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/hash.h"
#include "store/state/internal.h"

static struct extra_approvals *item_at(const struct store *store, uint32_t item)
{
    return slabs_at(&store->extra_approvals.items, item);
}

static uint64_t hash_slot(const struct store *store, uint32_t slot)
{
    return XXH3_64bits_withSeed(&slot, sizeof slot, store->seed);
}

static uint64_t hash_item(const void *owner, uint32_t item)
{
    return hash_slot(owner, item_at(owner, item)->slot);
}

static uint32_t *next_item(const void *owner, uint32_t item)
{
    return &item_at(owner, item)->next;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void extra_approvals_init(struct store *store)
{
    slabs_init(&store->extra_approvals.items, sizeof(struct extra_approvals));
    table_init(&store->extra_approvals.table, &table_ops, store);
}

void extra_approvals_free(struct store *store)
{
    slabs_free(&store->extra_approvals.items);
    table_free(&store->extra_approvals.table);
}

size_t extra_approvals_bytes(const struct store *store)
{
    return slabs_bytes(&store->extra_approvals.items) + table_bytes(&store->extra_approvals.table);
}

/* --- Lookup by slot ----------------------------------------------------------------------------------------------- */

/* Returns the item of the grant's entry, or 0. */
static uint32_t find_item(const struct store *store, uint32_t slot)
{
    if (!links_at(store, slot)->has_extra_approvals)
        return 0;
    uint32_t item = table_first(&store->extra_approvals.table, hash_slot(store, slot));
    while (item != 0 && item_at(store, item)->slot != slot)
        item = item_at(store, item)->next;
    CHECK(item != 0);
    return item;
}

const struct extra_approvals *extra_approvals_find(const struct store *store, uint32_t slot)
{
    uint32_t item = find_item(store, slot);
    return item == 0 ? NULL : item_at(store, item);
}

struct list_node *extra_approvals_node(const struct store *store, uint32_t slot, uint32_t i)
{
    CHECK(i > 0 && i < store_record(store, slot)->n_approvals);
    return &item_at(store, find_item(store, slot))->nodes[i - 1];
}

/* A whole entry is one part of the digest. */
static struct store_digest digest_extra_approvals(const struct store *store, const struct extra_approvals *extra)
{
    const struct grant_record *record = store_record(store, extra->slot);
    uint8_t *const *chunks = store->strings.chunks;
    struct digest_message message;
    message.len = 0;
    digest_put(&message, record->id.bytes, sizeof record->id.bytes);
    digest_put(&message, &extra->first_revision, sizeof extra->first_revision);
    for (uint32_t i = 1; i < record->n_approvals; i++) {
        const struct approval *approval = &extra->more[i - 1];
        digest_put(&message, &approval->time_ms, sizeof approval->time_ms);
        digest_put(&message, &approval->revision, sizeof approval->revision);
        digest_put_string(&message, chunks, approval->approver);
        digest_put_string(&message, chunks, approval->comment);
    }
    if (extra->has_token)
        digest_put(&message, extra->token, sizeof extra->token);
    if (u48_get(extra->token_until_ms) != 0) {
        digest_put(&message, extra->token_login_key, sizeof extra->token_login_key);
        digest_put(&message, &extra->token_until_ms, sizeof extra->token_until_ms);
    }
    if (u48_get(extra->requested_duration_ms) != 0) {
        digest_put(&message, extra->durations_ms, sizeof extra->durations_ms);
        digest_put(&message, &extra->requested_duration_ms, sizeof extra->requested_duration_ms);
    }
    return digest_of_message(DIGEST_EXTRA_APPROVALS, &message);
}

/* Returns the grant's entry for writing, and subtracts it from the digest. A new entry is initialized from the
 * record. */
static struct extra_approvals *begin_edit(struct store *store, uint32_t slot)
{
    uint32_t item = find_item(store, slot);
    if (item != 0) {
        digest_sub(&store->digest, digest_extra_approvals(store, item_at(store, item)));
        return slabs_edit(&store->extra_approvals.items, item);
    }
    item = slabs_acquire(&store->extra_approvals.items);
    struct extra_approvals *extra = slabs_edit(&store->extra_approvals.items, item);
    extra->slot = slot;
    extra->first_revision = store_record(store, slot)->approved_revision;
    table_insert(&store->extra_approvals.table, item, hash_slot(store, slot));
    links_at(store, slot)->has_extra_approvals = 1;
    return extra;
}

static void end_edit(struct store *store, const struct extra_approvals *extra)
{
    digest_add(&store->digest, digest_extra_approvals(store, extra));
}

void extra_approvals_drop(struct store *store, uint32_t slot)
{
    uint32_t item = find_item(store, slot);
    if (item == 0)
        return;
    const struct extra_approvals *extra = item_at(store, item);
    digest_sub(&store->digest, digest_extra_approvals(store, extra));
    for (uint32_t i = 1; i < store_record(store, slot)->n_approvals; i++) {
        strings_unref(&store->strings, extra->more[i - 1].approver);
        strings_unref(&store->strings, extra->more[i - 1].comment);
    }
    table_remove(&store->extra_approvals.table, item, hash_slot(store, slot));
    slabs_release(&store->extra_approvals.items, item);
    links_at(store, slot)->has_extra_approvals = 0;
}

/* --- Approvals ---------------------------------------------------------------------------------------------------- */

static void add_first(struct store *store, uint32_t slot, const struct grant_approval *approval, bool last)
{
    struct grant_record *record = record_edit(&store->records, slot);
    record->approver = strings_intern(&store->strings, approval->approver);
    record->comment = strings_intern(&store->strings, approval->comment);
    record->approval_ms = u48_of((uint64_t)approval->time_ms);
    record->n_approvals = 1;
    digest_add(&store->digest, digest_grant_approval(record, store->strings.chunks));
    /* A sole approval without a duration needs no entry, because its revision is the record's approved_revision. */
    if (last && approval->duration_ms == 0)
        return;
    struct extra_approvals *extra = begin_edit(store, slot);
    extra->durations_ms[0] = u48_of((uint64_t)approval->duration_ms);
    extra->first_revision = u48_of(approval->revision);
    end_edit(store, extra);
}

void approvals_add(struct store *store, uint32_t slot, const struct grant_approval *approval, bool last)
{
    uint32_t n = store_record(store, slot)->n_approvals;
    CHECK(n < LIMIT_APPROVALS && approval->revision > 0);
    if (n == 0) {
        add_first(store, slot, approval, last);
        return;
    }
    struct extra_approvals *extra = begin_edit(store, slot);
    extra->more[n - 1] = (struct approval){.approver = strings_intern(&store->strings, approval->approver),
                                           .comment = strings_intern(&store->strings, approval->comment),
                                           .time_ms = u48_of((uint64_t)approval->time_ms),
                                           .revision = u48_of(approval->revision)};
    extra->durations_ms[n] = u48_of((uint64_t)approval->duration_ms);
    record_edit(&store->records, slot)->n_approvals++;
    end_edit(store, extra);
}

void approvals_set_requested_duration(struct store *store, uint32_t slot, int64_t duration_ms)
{
    CHECK(duration_ms > 0 && links_at(store, slot)->has_extra_approvals);
    struct extra_approvals *extra = begin_edit(store, slot);
    extra->requested_duration_ms = u48_of((uint64_t)duration_ms);
    end_edit(store, extra);
}

void approvals_read_durations(const struct extra_approvals *extra, struct grant *grant)
{
    grant->approved_duration_ms = 0;
    grant->requested_duration_ms = extra == NULL ? 0 : (int64_t)u48_get(extra->requested_duration_ms);
    for (uint32_t i = 0; i < grant->n_approvals && grant->requested_duration_ms != 0; i++) {
        const int64_t duration_ms = (int64_t)u48_get(extra->durations_ms[i]);
        grant->approvals[i].duration_ms = duration_ms;
        if (duration_ms != 0 && (grant->approved_duration_ms == 0 || duration_ms < grant->approved_duration_ms))
            grant->approved_duration_ms = duration_ms;
    }
}

struct approval approval_of(const struct grant_record *record, const struct extra_approvals *extra, uint32_t i)
{
    if (i > 0)
        return extra->more[i - 1];
    return (struct approval){.approver = record->approver,
                             .comment = record->comment,
                             .time_ms = record->approval_ms,
                             .revision = extra != NULL ? extra->first_revision : record->approved_revision};
}

struct approval approval_at(const struct store *store, uint32_t slot, uint32_t i)
{
    return approval_of(store_record(store, slot), extra_approvals_find(store, slot), i);
}

uint32_t approval_by(const struct store *store, uint32_t slot, string_id approver)
{
    const struct grant_record *record = store_record(store, slot);
    uint32_t i = 0;
    if (record->n_approvals == 0 || record->approver == approver)
        return 0;
    const struct extra_approvals *extra = extra_approvals_find(store, slot);
    while (++i < record->n_approvals && extra->more[i - 1].approver != approver) {
    }
    return i;
}

uint64_t approved_at(const struct store *store, uint32_t slot, string_id approver)
{
    uint32_t i = approval_by(store, slot, approver);
    return i < store_record(store, slot)->n_approvals ? u48_get(approval_at(store, slot, i).revision) : 0;
}

/* --- Tokens ------------------------------------------------------------------------------------------------------- */

void extra_approvals_set_token(struct store *store, uint32_t slot, struct slice sha256, struct slice login_key,
                               int64_t until_ms)
{
    CHECK(sha256.len == TOKEN_HASH_BYTES && login_key.len == (until_ms == 0 ? 0 : LOGIN_KEY_BYTES));
    struct extra_approvals *extra = begin_edit(store, slot);
    extra->has_token = true;
    /* The slices may point into this entry. */
    memmove(extra->token, sha256.data, sha256.len);
    if (login_key.len > 0)
        memmove(extra->token_login_key, login_key.data, login_key.len);
    extra->token_until_ms = u48_of((uint64_t)until_ms);
    end_edit(store, extra);
}

void extra_approvals_read_token(const struct extra_approvals *extra, struct grant *grant)
{
    const bool has_token = extra != NULL && extra->has_token;
    grant->token_sha256 = has_token ? slice_of(extra->token, sizeof extra->token) : (struct slice){0};
    grant->token_until_ms = has_token ? (int64_t)u48_get(extra->token_until_ms) : 0;
    grant->token_login_key =
        grant->token_until_ms != 0 ? slice_of(extra->token_login_key, LOGIN_KEY_BYTES) : (struct slice){0};
}

struct slice extra_approvals_token(const struct store *store, uint32_t slot)
{
    const struct extra_approvals *extra = extra_approvals_find(store, slot);
    return extra == NULL || !extra->has_token ? (struct slice){0} : slice_of(extra->token, sizeof extra->token);
}

/* --- Views -------------------------------------------------------------------------------------------------------- */

void extra_approvals_freeze(struct store *store, struct extra_approvals_view *view)
{
    struct slabs *items = &store->extra_approvals.items;
    *view = (struct extra_approvals_view){.n_slabs = items->n_slabs, .n_items = items->n_items};
    view->directory = slabs_freeze(items);
}

void extra_approvals_thaw(struct store *store, struct extra_approvals_view *view)
{
    slabs_thaw(&store->extra_approvals.items, view->directory, view->n_slabs);
    free(view->sorted);
}

static const struct extra_approvals *frozen_at(const struct extra_approvals_view *view, uint32_t item)
{
    return slabs_in(view->directory, sizeof(struct extra_approvals), item);
}

static int compare_slots(const void *a, const void *b, void *arg)
{
    uint32_t x = frozen_at(arg, *(const uint32_t *)a)->slot, y = frozen_at(arg, *(const uint32_t *)b)->slot;
    return x < y ? -1 : x > y;
}

void extra_approvals_view_sort(struct extra_approvals_view *view)
{
    view->sorted = mem_alloc(view->n_items * sizeof view->sorted[0]);
    for (uint32_t item = 1; item < view->n_items; item++)
        if (frozen_at(view, item)->slot != 0)
            view->sorted[view->n++] = item;
    if (view->n > 0)
        qsort_r(view->sorted, view->n, sizeof view->sorted[0], compare_slots, view);
}

const struct extra_approvals *extra_approvals_view_find(const struct extra_approvals_view *view, uint32_t slot)
{
    uint32_t low = 0, high = view->n;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (frozen_at(view, view->sorted[middle])->slot < slot)
            low = middle + 1;
        else
            high = middle;
    }
    bool found = low < view->n && frozen_at(view, view->sorted[low])->slot == slot;
    return found ? frozen_at(view, view->sorted[low]) : NULL;
}
