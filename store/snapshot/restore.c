/* Restores a store from a snapshot. The input is untrusted. Each record is validated as if a client had sent it,
 * records must be in order, and the counts and the digest in the trailer must match the restored state.
 *
 *   feed: bytes -> whole records -> state (records, roles, keys)
 *   end:  check barriers -> compare digest -> build indexes in revision order, parent index and timers
 */
#include "store/snapshot/restore.h"

#include <stdlib.h>

#include "proto/command/levels.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/cluster/feature_level.h"
#include "store/grants/bulk_revocations.h"
#include "store/grants/token_index.h"
#include "store/lifecycle/movers.h"
#include "store/lookup/role_grants.h"
#include "store/operations/object_kinds.h"

/* Input is consumed in pieces of this size, so that a snapshot that is passed in one call is not copied as a whole. */
#define PIECE_BYTES (64u * 1024)
/* Maximum size of a record's tag and length. */
#define PREFIX_BYTES_MAX 6u

struct store_restore {
    struct store *store;
    struct buf pending;
    uint64_t offset;      /* Offset of the first pending byte. */
    uint32_t last_field;  /* The number of the Snapshot field that was read last. */
    lapse_result failure; /* The first error. Once it is set, all later calls return it. */
    uint64_t n_roles, n_grants, n_keys, n_bulk_revocations, n_objects;
    struct restored_points points;
    struct grant_id last_id;
    struct store_digest digest; /* The digest in the trailer. */
    uint32_t unsupported_level; /* The snapshot's feature level if this program does not support it, or 0. */
};

struct store_restore *store_restore_begin(const struct store_options *options)
{
    struct store_restore *restore = mem_calloc(1, sizeof *restore);
    restore->store = store_new(options);
    buf_init(&restore->pending, PIECE_BYTES + LIMIT_SNAPSHOT_RECORD + PREFIX_BYTES_MAX);
    return restore;
}

void store_restore_abort(struct store_restore *restore)
{
    if (restore == NULL)
        return;
    store_free(restore->store);
    buf_free(&restore->pending);
    free(restore);
}

/* Reports the defect once, with its offset. No more input is accepted afterwards. */
static lapse_result report_damage(struct store_restore *restore, const char *what, struct lapse_error *error)
{
    const uint32_t level = restore->unsupported_level;
    restore->failure = lapse_failed(level != 0 ? LAPSE_FAILED_PRECONDITION : LAPSE_DATA_LOSS);
    if (level > level_newest())
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, LEVEL_TOO_OLD, level, level_newest());
    if (level != 0)
        return level_require_supported(level, error);
    return lapse_fail(error, LAPSE_DATA_LOSS,
                      "snapshot is damaged at offset %llu: %s; fetch it again or use another one",
                      (unsigned long long)restore->offset, what);
}

static const char *read_header(struct store_restore *restore, struct slice bytes)
{
    struct store *store = restore->store;
    struct snapshot_header header = {0};
    bool is_known = snapshot_header_read(bytes, &header);
    /* A snapshot of an unsupported level is not reported as corrupt, regardless of its content. The feature level in an
     * older snapshot format is ignored, because it uses another numbering. */
    const bool is_supported = header.level <= level_newest() && (header.level >= LEVEL_OLDEST || header.epoch == 0);
    restore->unsupported_level = header.format_version >= SNAPSHOT_FORMAT_VERSION && !is_supported ? header.level : 0;
    if (!is_known || restore->unsupported_level != 0)
        return "invalid header";
    if (header.format_version != SNAPSHOT_FORMAT_VERSION)
        return "unknown format version";
    if (header.chain.len != sizeof store->chain.hash)
        return "invalid head of the audit chain";
    if (header.level < LEVEL_FIRST || header.epoch > INT64_MAX || header.revision >= U48_MAX ||
        header.time_ms > LIMIT_TIME_MS_MAX)
        return "a header field is out of range";
    if (!lapse_is_ok(printable_validate(header.cluster, LIMIT_CLUSTER, "cluster", NULL)) ||
        (header.cluster.len == 0) != (header.epoch == 0))
        return "invalid cluster name";
    if (!local_domains_restore(&store->local_domain_set, header.domains, header.domains_revision) ||
        header.domains_revision > header.revision)
        return "invalid local domains";
    level_set(store, header.level);
    store->epoch = header.epoch;
    store->revision = header.revision;
    store->time_ms = (int64_t)header.time_ms;
    memcpy(store->chain.hash, header.chain.data, header.chain.len);
    if (header.cluster.len > 0)
        memcpy(store->cluster, header.cluster.data, header.cluster.len);
    store->cluster_len = (uint32_t)header.cluster.len;
    return NULL;
}

static const char *read_role(struct store_restore *restore, struct slice bytes)
{
    struct roles *roles = &restore->store->roles;
    struct role_binding binding = {0};
    if (!disk_role_binding_read(bytes, &binding) || !lapse_is_ok(member_validate(binding.member, NULL)) ||
        binding.roles == 0 || (binding.roles & ~ROLE_ALL) != 0)
        return "invalid role binding";
    if (!lapse_is_ok(scope_validate(binding.scope, NULL)) ||
        (binding.scope.len > 0 && (binding.roles & ROLE_ENFORCER) == 0))
        return "invalid scope of a role binding";
    if (binding.certificate_expires_ms < 0 || binding.certificate_expires_ms > LIMIT_TIME_MS_MAX)
        return "invalid certificate expiry in a role binding";
    if (roles->n == LIMIT_ROLE_BINDINGS)
        return "too many role bindings";
    if (roles->n > 0 && slice_compare(role_member(&roles->entries[roles->n - 1]), binding.member) >= 0)
        return "role bindings out of order";
    roles_set(roles, binding.member, binding.roles, binding.scope, &restore->store->digest);
    if (binding.certificate_expires_ms != 0)
        roles_set_certificate(roles, binding.member, binding.certificate_expires_ms, &restore->store->digest);
    restore->n_roles++;
    return NULL;
}

static const char *read_grant(struct store_restore *restore, struct slice bytes)
{
    struct store *store = restore->store;
    struct grant grant;
    const char *reason = snapshot_grant_decode(bytes, &grant);
    if (reason != NULL)
        return reason;
    if (restore->n_grants > 0 && grant_id_compare(restore->last_id, grant.id) >= 0)
        return "grants out of order";
    if (grant.revision > store->revision || grant.requested_ms > store->time_ms || grant.approved_ms > store->time_ms ||
        grant.activated_ms > store->time_ms || grant.end_recorded_ms > store->time_ms)
        return "a grant is newer than the snapshot";
    if (!grant_state_is_ended(grant.state) && store_live(store) >= store->live_max)
        return "too many live grants";
    snapshot_grant_insert(store, &grant);
    restore->last_id = grant.id;
    restore->n_grants++;
    return NULL;
}

static bool decode_key(struct slice bytes, struct key_entry *entry)
{
    struct disk_request_key key = {0};
    if (!disk_request_key_read(bytes, &key) || key.revision > U48_MAX || key.time_ms > U48_MAX)
        return false;
    *entry = (struct key_entry){.key = key.key,
                                .grant = key.grant,
                                .content = key.content,
                                .time_ms = u48_of(key.time_ms),
                                .revision = u48_of(key.revision)};
    return true;
}

static const char *read_key(struct store_restore *restore, struct slice bytes)
{
    struct store *store = restore->store;
    struct key_entry entry = {0};
    if (!decode_key(bytes, &entry))
        return "invalid request key";
    if (store->keys.n >= store->keys.max)
        return "too many request keys";
    const struct key_entry *newest = keys_newest(&store->keys);
    bool ascends = newest == NULL || (u48_get(newest->revision) < u48_get(entry.revision) &&
                                      u48_get(newest->time_ms) <= u48_get(entry.time_ms));
    if (!ascends || u48_get(entry.revision) > store->revision || (int64_t)u48_get(entry.time_ms) > store->time_ms)
        return "request keys out of order";
    keys_append(&store->keys, &entry, &store->digest);
    restore->n_keys++;
    return NULL;
}

static const char *read_trailer(struct store_restore *restore, struct slice bytes)
{
    struct snapshot_trailer trailer = {0};
    if (!snapshot_trailer_read(bytes, &trailer))
        return "invalid trailer";
    if (trailer.roles != restore->n_roles || trailer.grants != restore->n_grants ||
        trailer.request_keys != restore->n_keys || trailer.bulk_revocations != restore->n_bulk_revocations ||
        trailer.points != restore->points.n_points || trailer.barriers != restore->points.n_barriers ||
        trailer.receipts != restore->points.n_receipts || trailer.sessions != restore->points.n_sessions ||
        trailer.objects != restore->n_objects)
        return "records are missing";
    restore->digest = (struct store_digest){{trailer.digest_low, trailer.digest_high}};
    return NULL;
}

static const char *read_record(struct store_restore *restore, uint32_t number, struct slice bytes)
{
    bool once = number == DISK_SNAPSHOT_HEADER || number == DISK_SNAPSHOT_TRAILER;
    if (restore->last_field == 0 && number != DISK_SNAPSHOT_HEADER)
        return "the header is missing";
    if (number < restore->last_field || (once && number == restore->last_field))
        return "records out of order";
    restore->last_field = number;
    switch (number) {
    case DISK_SNAPSHOT_HEADER:
        return read_header(restore, bytes);
    case DISK_SNAPSHOT_ROLES:
        return read_role(restore, bytes);
    case DISK_SNAPSHOT_GRANTS:
        return read_grant(restore, bytes);
    case DISK_SNAPSHOT_REQUEST_KEYS:
        return read_key(restore, bytes);
    case DISK_SNAPSHOT_BULK_REVOCATIONS:
        restore->n_bulk_revocations++;
        return bulk_revocations_read(restore->store, bytes);
    case DISK_SNAPSHOT_POINTS:
        return restore_point(restore->store, &restore->points, bytes);
    case DISK_SNAPSHOT_BARRIERS:
        return restore_barrier(restore->store, &restore->points, bytes);
    case DISK_SNAPSHOT_RECEIPTS:
        return restore_receipts(restore->store, &restore->points, bytes);
    case DISK_SNAPSHOT_SESSIONS:
        return restore_session(restore->store, &restore->points, bytes);
    case DISK_SNAPSHOT_OBJECTS:
        restore->n_objects++;
        return object_read(&restore->store->objects, &restore->store->digest, bytes);
    case DISK_SNAPSHOT_TRAILER:
        return read_trailer(restore, bytes);
    default:
        return "unknown record";
    }
}

/* Returns the size of the first record in `bytes`, including its tag and length. Returns 0 if more bytes are needed,
 * and SIZE_MAX if the record is malformed. */
static size_t record_size(struct slice bytes)
{
    size_t length = 0, at = 1;
    if (bytes.len < 2)
        return 0;
    for (unsigned shift = 0;; shift += 7, at++) {
        if (at >= PREFIX_BYTES_MAX)
            return SIZE_MAX;
        if (at >= bytes.len)
            return 0;
        length |= (size_t)(bytes.data[at] & 0x7F) << shift;
        if (bytes.data[at] < 0x80)
            break;
    }
    return (bytes.data[0] & 7) != WIRE_BYTES || length > LIMIT_SNAPSHOT_RECORD ? SIZE_MAX : at + 1 + length;
}

/* Reads all complete records in the pending buffer. */
static lapse_result read_pending(struct store_restore *restore, struct lapse_error *error)
{
    size_t used = 0;
    for (;;) {
        struct slice rest = slice_of(restore->pending.data + used, restore->pending.len - used);
        struct wire_field field;
        size_t size = record_size(rest);
        if (size != SIZE_MAX && (size == 0 || size > rest.len))
            break;
        rest.len = size;
        struct wire_reader reader = wire_reader(size == SIZE_MAX ? (struct slice){0} : rest);
        if (size == SIZE_MAX || !wire_next(&reader, &field))
            return report_damage(restore, "invalid record", error);
        const char *reason = read_record(restore, field.number, field.bytes);
        if (reason != NULL)
            return report_damage(restore, reason, error);
        used += size;
        restore->offset += size;
    }
    buf_consume(&restore->pending, used);
    return lapse_ok();
}

lapse_result store_restore_feed(struct store_restore *restore, struct slice bytes, struct lapse_error *error)
{
    lapse_result result = restore->failure;
    if (!lapse_is_ok(result))
        return lapse_fail(error, result.code, "snapshot is damaged; restart the restore with another one");
    while (bytes.len > 0 && lapse_is_ok(result)) {
        size_t piece = bytes.len < PIECE_BYTES ? bytes.len : PIECE_BYTES;
        result = buf_append(&restore->pending, bytes.data, piece);
        CHECK(lapse_is_ok(result));
        bytes = slice_of(bytes.data + piece, bytes.len - piece);
        result = read_pending(restore, error);
    }
    return result;
}

static bool digest_agrees(const struct store_restore *restore)
{
#ifdef FUZZING_BUILD_MODE_UNSAFE_FOR_PRODUCTION
    /* Fuzzers must be able to pass this check, because an attacker who can write a snapshot can also compute its
     * digest. */
    (void)restore;
    return true;
#else
    struct store_digest digest = store_digest(restore->store);
    return digest.words[0] == restore->digest.words[0] && digest.words[1] == restore->digest.words[1];
#endif
}

static lapse_result finish_restore(struct store_restore *restore, struct lapse_error *error)
{
    if (!lapse_is_ok(restore->failure))
        return lapse_fail(error, restore->failure.code, "snapshot is damaged; restart the restore with another one");
    if (restore->last_field != DISK_SNAPSHOT_TRAILER || restore->pending.len > 0)
        return report_damage(restore, "it is truncated", error);
    const char *reason = restore_points_link(restore->store);
    if (reason == NULL && !digest_agrees(restore))
        reason = "digest mismatch";
    if (reason == NULL)
        reason = snapshot_grants_link(restore->store);
    if (reason == NULL)
        reason = object_kinds_link(restore->store);
    if (reason == NULL)
        reason = tokens_link(restore->store);
    if (reason != NULL)
        return report_damage(restore, reason, error);
    bulk_revocations_link(restore->store);
    role_grants_link(restore->store);
    movers_link(restore->store);
    return lapse_ok();
}

lapse_result store_restore_end(struct store_restore *restore, struct store **store, struct lapse_error *error)
{
    lapse_result result = finish_restore(restore, error);
    if (lapse_is_ok(result)) {
        *store = restore->store;
        restore->store = NULL;
    }
    store_restore_abort(restore);
    return result;
}
