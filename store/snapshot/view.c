/* Frozen views, which are read-only, copy-on-write images of the store, and the snapshots that are written from them.
 *
 * Freezing copies three directories (slabs of records, chunks of strings, segments of request keys) and the few role
 * assignments. The memory that the directories point to stays in place until the view is released. The reader accesses
 * nothing else, so it needs no lock:
 *
 *   store's thread    freeze ....... applies; copies changed slabs, keeps released strings ....... free
 *   reader's thread          read, read, read, ... done
 *
 * Slot numbers depend on a store's history. The grants are therefore sorted by ID, so that equal states produce equal
 * bytes. */
#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"
#include "store/grants/bulk_revocations.h"
#include "store/memory/pair.h"
#include "store/snapshot/view_points.h"

/* The sections of a snapshot, in the order in which they are written. */
enum view_phase {
    VIEW_HEADER,
    VIEW_ROLES,
    VIEW_GRANTS,
    VIEW_REQUEST_KEYS,
    VIEW_BULK_REVOCATIONS,
    VIEW_POINTS,
    VIEW_BARRIERS,
    VIEW_RECEIPTS,
    VIEW_SESSIONS,
    VIEW_OBJECTS,
    VIEW_TRAILER,
    VIEW_DONE
};

struct sorted_grant {
    struct grant_id id;
    uint32_t slot;
};

struct store_view {
    struct store *store; /* Only the store's thread may access the store. */
    /* The frozen state. */
    uint64_t revision, epoch;
    uint32_t level;
    int64_t time_ms;
    char cluster[LIMIT_CLUSTER];
    uint32_t cluster_len;
    struct local_domain_set local_domain_set;
    struct store_digest digest;
    uint8_t **slabs;
    struct extra_approvals_view extra_approvals;
    uint32_t n_slabs, n_slots, n_grants;
    uint8_t **chunks;
    struct key_segment **keys;
    uint32_t first_key, n_keys;
    struct roles roles;          /* A copy of the store's role assignments. */
    struct buf bulk_revocations; /* The encoded records, which are few and small. */
    size_t bulk_revocation_ends[LIMIT_BULK_REVOCATIONS];
    uint32_t n_bulk_revocations;
    struct points_view points;
    struct held_object **objects; /* The objects, which are shared with the store instead of copied. */
    uint32_t n_objects;
    struct chain_head chain;
    /* The reader's position. */
    enum view_phase phase;
    uint32_t next; /* The next record of the current phase. */
    struct sorted_grant *sorted;
};

static void copy_roles(const struct roles *from, struct roles *to)
{
    *to = (struct roles){.n = from->n, .capacity = from->n};
    to->entries = mem_alloc(from->n * sizeof to->entries[0]);
    for (uint32_t i = 0; i < from->n; i++)
        role_copy(&from->entries[i], &to->entries[i]);
}

static void copy_bulk_revocations(const struct store *store, struct store_view *view)
{
    buf_init(&view->bulk_revocations, SNAPSHOT_BULK_REVOCATIONS_BYTES);
    struct wire_writer writer = wire_writer(&view->bulk_revocations);
    view->n_bulk_revocations = store->bulk_revocations.n;
    for (uint32_t i = 0; i < view->n_bulk_revocations; i++) {
        size_t mark = wire_begin(&writer, DISK_SNAPSHOT_BULK_REVOCATIONS);
        bulk_revocation_encode(&writer, store, &store->bulk_revocations.entries[i]);
        wire_end(&writer, mark);
        view->bulk_revocation_ends[i] = view->bulk_revocations.len;
    }
    CHECK(!writer.failed);
}

struct store_view *store_freeze(struct store *store)
{
    if (store->view != NULL)
        return NULL;
    struct store_view *view = mem_calloc(1, sizeof *view);
    view->store = store;
    view->revision = store->revision;
    view->epoch = store->epoch;
    view->level = store->level;
    view->local_domain_set = store->local_domain_set;
    view->time_ms = store->time_ms;
    memcpy(view->cluster, store->cluster, sizeof view->cluster);
    view->cluster_len = store->cluster_len;
    view->digest = store_digest(store);
    view->n_slabs = store->records.n_slabs;
    view->n_slots = store->records.n_items;
    view->n_grants = store_live(store) + store_ended(store);
    view->slabs = slabs_freeze(&store->records);
    extra_approvals_freeze(store, &view->extra_approvals);
    view->chunks = mem_alloc(store->strings.n_chunks * sizeof view->chunks[0]);
    memcpy(view->chunks, store->strings.chunks, store->strings.n_chunks * sizeof view->chunks[0]);
    strings_freeze(&store->strings);
    view->keys = keys_freeze(&store->keys);
    view->first_key = store->keys.first;
    view->n_keys = store->keys.n;
    copy_roles(&store->roles, &view->roles);
    copy_bulk_revocations(store, view);
    points_view_freeze(&view->points, store);
    view->objects = object_table_freeze(&store->objects, &view->n_objects);
    view->chain = store->chain;
    store->view = view;
    return view;
}

void store_view_free(struct store_view *view)
{
    if (view == NULL)
        return;
    struct store *store = view->store;
    CHECK(store->view == view);
    slabs_thaw(&store->records, view->slabs, view->n_slabs);
    extra_approvals_thaw(store, &view->extra_approvals);
    strings_thaw(&store->strings);
    keys_thaw(&store->keys);
    points_view_thaw(&view->points, store);
    object_table_thaw(view->objects, view->n_objects);
    store->view = NULL;
    roles_free(&view->roles);
    buf_free(&view->bulk_revocations);
    free(view->chunks);
    free(view->keys);
    free(view->sorted);
    free(view);
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct grant_id));
}

static void sort_grants(struct store_view *view)
{
    uint32_t n = 0;
    view->sorted = mem_alloc(view->n_grants * sizeof view->sorted[0]);
    for (uint32_t slot = 1; slot < view->n_slots; slot++) {
        const struct grant_record *record = record_at(view->slabs, slot);
        if (record->state == 0)
            continue;
        CHECK(n < view->n_grants);
        view->sorted[n++] = (struct sorted_grant){record->id, slot};
    }
    CHECK(n == view->n_grants);
    if (n > 0)
        qsort(view->sorted, n, sizeof view->sorted[0], compare_ids);
}

static void put_header(struct wire_writer *writer, const struct store_view *view)
{
    snapshot_header_put(writer, DISK_SNAPSHOT_HEADER,
                        &(struct snapshot_header){
                            .format_version = SNAPSHOT_FORMAT_VERSION,
                            .epoch = view->epoch,
                            .cluster = slice_of(view->cluster, view->cluster_len),
                            .revision = view->revision,
                            .time_ms = (uint64_t)view->time_ms,
                            .chain = slice_of(view->chain.hash, sizeof view->chain.hash),
                            .domains = local_domains_list(&view->local_domain_set),
                            .domains_revision = view->local_domain_set.revision,
                            .level = view->level,
                        });
}

static void put_role(struct wire_writer *writer, const struct role_entry *entry)
{
    disk_role_binding_put(
        writer, DISK_SNAPSHOT_ROLES,
        &(struct role_binding){role_member(entry), entry->roles, role_scope(entry), entry->certificate_expires_ms});
}

/* Writes the parameters as they were requested, without the values that record_read() derives. */
static void put_terms(struct wire_writer *writer, const struct grant_record *record, uint8_t *const *chunks)
{
    struct grant own;
    struct slice shared = string_at(chunks, record->shared);
    own.subject = string_at(chunks, record->subject);
    own.resource = string_at(chunks, record->resource);
    own.ticket = string_at(chunks, record->ticket);
    own.policy = string_at(chunks, record->policy);
    own.deadline_ms = (int64_t)u48_get(record->deadline_ms);
    pair_split(string_at(chunks, record->justification_and_task), &own.justification, &own.task);
    size_t mark = wire_begin(writer, DISK_GRANT_TERMS);
    terms_write_own(writer, &own);
    /* The parameters that many grants share are already stored in their canonical encoding. */
    if (!writer->failed && !lapse_is_ok(buf_append(writer->out, shared.data, shared.len)))
        writer->failed = true;
    wire_end(writer, mark);
}

/* The revision of a single approval is omitted if it equals approved_revision. The two revisions differ only if the
 * grant was waiting for its subject's login. */
static void read_approvals(const struct grant_record *record, const struct extra_approvals *extra,
                           uint8_t *const *chunks, struct grant *grant)
{
    grant->n_approvals = record->n_approvals;
    for (uint32_t i = 0; i < record->n_approvals; i++) {
        struct approval approval = approval_of(record, extra, i);
        grant->approvals[i] = (struct grant_approval){.approver = string_at(chunks, approval.approver),
                                                      .time_ms = (int64_t)u48_get(approval.time_ms),
                                                      .comment = string_at(chunks, approval.comment),
                                                      .revision = u48_get(approval.revision)};
    }
    approvals_read_durations(extra, grant);
    if (grant->n_approvals == 1 && grant->approvals[0].revision == u48_get(record->approved_revision))
        grant->approvals[0].revision = 0;
}

static void put_grant(struct wire_writer *writer, const struct store_view *view, uint32_t slot)
{
    uint8_t *const *chunks = view->chunks;
    const struct grant_record *record = record_at(view->slabs, slot);
    const struct extra_approvals *extra = extra_approvals_view_find(&view->extra_approvals, slot);
    struct grant grant; /* The grant's requested parameters stay unset here, because put_terms() writes them. */
    grant.id = record->id;
    grant.state = (enum grant_state)record->state;
    grant.requester = string_at(chunks, record->requester);
    read_approvals(record, extra, chunks, &grant);
    grant.has_removed_child = record->has_removed_child;
    grant.has_removed_extension = record->has_removed_extension;
    grant.uses = record->uses;
    grant.times_used = record->times_used;
    grant.first_use_ms = (int64_t)u48_get(record->first_use_ms);
    grant.last_use_ms = (int64_t)u48_get(record->last_use_ms);
    pair_split(string_at(chunks, record->ending), &grant.ended_by, &grant.reason);
    grant.requested_ms = (int64_t)u48_get(record->requested_ms);
    grant.activated_ms = (int64_t)u48_get(record->activated_ms);
    grant.end_recorded_ms = (int64_t)u48_get(record->end_recorded_ms);
    grant.requested_revision = u48_get(record->requested_revision);
    grant.approved_revision = u48_get(record->approved_revision);
    grant.activated_revision = u48_get(record->activated_revision);
    grant.revision = u48_get(record->revision);
    extra_approvals_read_token(extra, &grant);
    size_t mark = wire_begin(writer, DISK_SNAPSHOT_GRANTS);
    disk_grant_write_begin(writer, &grant);
    put_terms(writer, record, chunks);
    disk_grant_write_rest(writer, &grant);
    wire_end(writer, mark);
}

static void put_key(struct wire_writer *writer, const struct key_entry *entry)
{
    disk_request_key_put(writer, DISK_SNAPSHOT_REQUEST_KEYS,
                         &(struct disk_request_key){
                             .key = entry->key,
                             .grant = entry->grant,
                             .content = entry->content,
                             .time_ms = u48_get(entry->time_ms),
                             .revision = u48_get(entry->revision),
                         });
}

/* Copies the record that was encoded when the view was frozen. */
static void put_bulk_revocation(struct wire_writer *writer, const struct store_view *view, uint32_t i)
{
    size_t start = i == 0 ? 0 : view->bulk_revocation_ends[i - 1];
    if (!lapse_is_ok(
            buf_append(writer->out, view->bulk_revocations.data + start, view->bulk_revocation_ends[i] - start)))
        writer->failed = true;
}

static void put_trailer(struct wire_writer *writer, const struct store_view *view)
{
    snapshot_trailer_put(writer, DISK_SNAPSHOT_TRAILER,
                         &(struct snapshot_trailer){
                             .roles = view->roles.n,
                             .grants = view->n_grants,
                             .request_keys = view->n_keys,
                             .bulk_revocations = view->n_bulk_revocations,
                             .points = view->points.n_points,
                             .barriers = view->points.n_barriers,
                             .receipts = view->points.n_batches,
                             .sessions = view->points.n_sessions,
                             .objects = view->n_objects,
                             .digest_low = view->digest.words[0],
                             .digest_high = view->digest.words[1],
                         });
}

static uint32_t phase_length(const struct store_view *view)
{
    switch (view->phase) {
    case VIEW_ROLES:
        return view->roles.n;
    case VIEW_GRANTS:
        return view->n_grants;
    case VIEW_REQUEST_KEYS:
        return view->n_keys;
    case VIEW_BULK_REVOCATIONS:
        return view->n_bulk_revocations;
    case VIEW_POINTS:
        return view->points.n_points;
    case VIEW_BARRIERS:
        return view->points.n_barriers;
    case VIEW_RECEIPTS:
        return view->points.n_batches;
    case VIEW_SESSIONS:
        return view->points.n_sessions;
    case VIEW_OBJECTS:
        return view->n_objects;
    default:
        return 1;
    }
}

static void put_next(struct wire_writer *writer, struct store_view *view)
{
    uint32_t i = view->next;
    switch (view->phase) {
    case VIEW_HEADER:
        put_header(writer, view);
        break;
    case VIEW_ROLES:
        put_role(writer, &view->roles.entries[i]);
        break;
    case VIEW_GRANTS:
        put_grant(writer, view, view->sorted[i].slot);
        break;
    case VIEW_REQUEST_KEYS:
        i += view->first_key;
        put_key(writer, &view->keys[i / KEY_SEGMENT]->entries[i % KEY_SEGMENT]);
        break;
    case VIEW_BULK_REVOCATIONS:
        put_bulk_revocation(writer, view, i);
        break;
    case VIEW_POINTS:
        points_view_put_point(&view->points, i, view->chunks, writer);
        break;
    case VIEW_BARRIERS:
        points_view_put_barrier(&view->points, i, view->chunks, writer);
        break;
    case VIEW_RECEIPTS:
        points_view_put_receipts(&view->points, i, view->chunks, writer);
        break;
    case VIEW_SESSIONS:
        points_view_put_session(&view->points, i, view->chunks, writer);
        break;
    case VIEW_OBJECTS:
        disk_object_put(writer, DISK_SNAPSHOT_OBJECTS, &view->objects[i]->object);
        break;
    case VIEW_TRAILER:
        put_trailer(writer, view);
        break;
    case VIEW_DONE:
        break;
    }
}

lapse_result store_view_read(struct store_view *view, size_t max, struct buf *out, bool *done)
{
    size_t start = out->len;
    enum view_phase phase = view->phase;
    uint32_t next = view->next;
    struct wire_writer writer = wire_writer(out);
    if (view->sorted == NULL) {
        sort_grants(view);
        extra_approvals_view_sort(&view->extra_approvals);
        points_view_sort(&view->points);
    }
    while (view->phase != VIEW_DONE && out->len - start < max) {
        if (view->next == phase_length(view)) {
            view->phase++;
            view->next = 0;
            continue;
        }
        put_next(&writer, view);
        if (writer.failed) {
            out->len = start;
            view->phase = phase;
            view->next = next;
            return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
        }
        view->next++;
    }
    /* Skip phases without remaining records, so that `*done` is set with the last piece. */
    while (view->phase != VIEW_DONE && view->next == phase_length(view)) {
        view->phase++;
        view->next = 0;
    }
    *done = view->phase == VIEW_DONE;
    return lapse_ok();
}
