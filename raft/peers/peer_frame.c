#include "raft/peers/peer_frame.h"

#include "base/check.h"
#include "base/limits.h"
#include "base/minmax.h"
#include "raft/limits.h"

/* A receive buffer that has grown beyond this size is freed after its frame has been processed. */
#define KEEP_BYTES (64u * 1024)

enum {
    HELLO_VERSION = 1,
    HELLO_CLUSTER = 2,
    HELLO_NODE = 3,
    HELLO_INSTANCE = 4,
    HELLO_REFUSAL = 5,
    HELLO_DIRECTORY_ID = 6,
    HELLO_LOG_TERM = 7,
    HELLO_LOG_INDEX = 8,
    HELLO_LEVEL = 9,
    HELLO_RELEASE = 10,
    HELLO_FOUND_TERM = 11,
    HELLO_FOUND_INDEX = 12,
    HELLO_MEMBERS = 13,
    HELLO_MEMBERS_INDEX = 14,
    HELLO_CLIENT_ENDPOINT = 15,
    HELLO_LOGIN_PORT = 16,
    HELLO_HAS_HEALTH = 17,
    HELLO_APPLIED_INDEX = 18,
    HELLO_SYNC_US = 19,
    HELLO_DISK_STALLED_MS = 20,
    HELLO_PAUSE_MS = 21,
    HELLO_LONG_PAUSES = 22,
    HELLO_SLOW_MEMBERS = 23,
    HELLO_AUDIT = 24, /* Packed: the oldest and the newest revision, and then the first and the last of each gap. */
    HELLO_FAULTS = 32,
    HELLO_CLOCK_OFFSET_S = 33,
    HELLO_CERTIFICATE_EXPIRES_S = 34,
    HELLO_CA_EXPIRES_S = 35,
    HELLO_LAST_BACKUP_S = 36,
    HELLO_POINTS = 37,
    HELLO_LAST_AUDIT_BACKUP_S = 38,
    HELLO_CONNECTED_MEMBERS = 39,
    HELLO_REACHED_MEMBERS = 40,
    HELLO_LAST_INDEX = 41,
    HELLO_SERVING_SINCE_S = 48,
    HELLO_CRLS = 49,    /* Packed: changed_s, and then the members of each struct crl_summary_ca in order. */
    HELLO_WEBHOOKS = 50 /* Packed: their number, and then the hashes. */
};

static void put_audit_inventory(struct wire_writer *writer, const struct audit_inventory *inventory)
{
    if (inventory->oldest == 0)
        return;
    const size_t mark = wire_begin(writer, HELLO_AUDIT);
    wire_put_element(writer, inventory->oldest);
    wire_put_element(writer, inventory->newest);
    for (uint32_t i = 0; i < inventory->n_gaps; i++) {
        wire_put_element(writer, inventory->gaps[i].first);
        wire_put_element(writer, inventory->gaps[i].last);
    }
    wire_end(writer, mark);
}

static void put_crls(struct wire_writer *writer, const struct crl_summary *summary)
{
    if (summary->n_cas == 0)
        return;
    const size_t mark = wire_begin(writer, HELLO_CRLS);
    wire_put_element(writer, (uint64_t)summary->changed_s);
    for (const struct crl_summary_ca *ca = summary->cas; ca < summary->cas + summary->n_cas; ca++) {
        const uint64_t values[] = {ca->id, ca->digest, ca->n_revoked, ca->number, ca->issued_s, ca->is_required};
        for (size_t i = 0; i < ARRAY_LEN(values); i++)
            wire_put_element(writer, values[i]);
    }
    wire_end(writer, mark);
}

static void put_webhooks(struct wire_writer *writer, const struct webhook_set *webhooks)
{
    if (!webhooks->is_known)
        return;
    const size_t mark = wire_begin(writer, HELLO_WEBHOOKS);
    wire_put_element(writer, webhooks->n);
    for (uint32_t i = 0; i < webhooks->n; i++)
        wire_put_element(writer, webhooks->name_hashes[i]);
    wire_end(writer, mark);
}

lapse_result peer_hello_encode(const struct peer_hello *hello, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    wire_put_uint(&writer, HELLO_VERSION, hello->version);
    wire_put_bytes(&writer, HELLO_CLUSTER, hello->cluster);
    wire_put_uint(&writer, HELLO_NODE, hello->node);
    wire_put_fixed64(&writer, HELLO_INSTANCE, hello->instance);
    wire_put_bytes(&writer, HELLO_REFUSAL, hello->refusal);
    wire_put_fixed64(&writer, HELLO_DIRECTORY_ID, hello->directory_id);
    wire_put_uint(&writer, HELLO_LOG_TERM, hello->position.term);
    wire_put_uint(&writer, HELLO_LOG_INDEX, hello->position.index);
    wire_put_uint(&writer, HELLO_LEVEL, hello->level);
    wire_put_bytes(&writer, HELLO_RELEASE, hello->release);
    wire_put_uint(&writer, HELLO_LOGIN_PORT, hello->login_port);
    wire_put_uint(&writer, HELLO_FOUND_TERM, hello->found.term);
    wire_put_uint(&writer, HELLO_FOUND_INDEX, hello->found.index);
    wire_put_bytes(&writer, HELLO_MEMBERS, hello->members);
    wire_put_uint(&writer, HELLO_MEMBERS_INDEX, hello->members_index);
    wire_put_bytes(&writer, HELLO_CLIENT_ENDPOINT, hello->client_endpoint);
    wire_put_uint(&writer, HELLO_HAS_HEALTH, hello->health.is_known);
    wire_put_uint(&writer, HELLO_APPLIED_INDEX, hello->health.log_index);
    wire_put_uint(&writer, HELLO_SYNC_US, hello->health.sync_us);
    wire_put_uint(&writer, HELLO_DISK_STALLED_MS, hello->health.disk_stalled_ms);
    wire_put_uint(&writer, HELLO_PAUSE_MS, hello->health.pause_ms);
    wire_put_uint(&writer, HELLO_LONG_PAUSES, hello->health.long_pauses);
    wire_put_uint(&writer, HELLO_SLOW_MEMBERS, hello->health.slow_members);
    put_audit_inventory(&writer, &hello->health.audit);
    wire_put_uint(&writer, HELLO_FAULTS, hello->health.faults);
    wire_put_uint(&writer, HELLO_CLOCK_OFFSET_S, hello->health.clock_offset_s);
    wire_put_uint(&writer, HELLO_CERTIFICATE_EXPIRES_S, (uint64_t)hello->health.certificate_expires_s);
    wire_put_uint(&writer, HELLO_CA_EXPIRES_S, (uint64_t)hello->health.ca_expires_s);
    wire_put_uint(&writer, HELLO_LAST_BACKUP_S, (uint64_t)hello->health.last_backup_s);
    wire_put_bytes(&writer, HELLO_POINTS, hello->points);
    wire_put_uint(&writer, HELLO_LAST_AUDIT_BACKUP_S, (uint64_t)hello->health.last_audit_backup_s);
    wire_put_uint(&writer, HELLO_CONNECTED_MEMBERS, hello->health.connected_members);
    wire_put_uint(&writer, HELLO_REACHED_MEMBERS, hello->health.reached_members);
    wire_put_uint(&writer, HELLO_LAST_INDEX, hello->last_index);
    wire_put_uint(&writer, HELLO_SERVING_SINCE_S, (uint64_t)hello->health.serving_since_s);
    put_crls(&writer, &hello->health.crls);
    put_webhooks(&writer, &hello->health.webhooks);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

static bool is_short_text(const struct wire_field *field, size_t size)
{
    return field->type == WIRE_BYTES && field->bytes.len < size && slice_is_text(field->bytes, false);
}

static bool decode_uint32(const struct wire_field *field, uint32_t *value)
{
    *value = (uint32_t)field->value;
    return field->type == WIRE_VARINT && field->value <= UINT32_MAX;
}

/* Limits the time instead of rejecting it, so that an unusual certificate cannot close a link. */
static bool decode_time_s(const struct wire_field *field, int64_t *time_s)
{
    *time_s = field->value < LIMIT_TIME_MS_MAX / 1000 ? (int64_t)field->value : LIMIT_TIME_MS_MAX / 1000;
    return field->type == WIRE_VARINT;
}

static bool decode_audit_inventory(const struct wire_field *field, struct audit_inventory *inventory)
{
    struct wire_reader reader = wire_reader(field->bytes);
    struct revision_range gap;
    *inventory = (struct audit_inventory){0};
    if (!wire_next_element(&reader, &inventory->oldest) || !wire_next_element(&reader, &inventory->newest) ||
        inventory->oldest == 0 || inventory->oldest > INT64_MAX || inventory->newest > INT64_MAX)
        return false;
    for (uint64_t previous = 0; wire_next_element(&reader, &gap.first); previous = gap.last) {
        if (!wire_next_element(&reader, &gap.last) || gap.first <= previous || gap.last < gap.first ||
            gap.last > inventory->newest || inventory->n_gaps == AUDIT_INVENTORY_GAPS)
            return false;
        inventory->gaps[inventory->n_gaps++] = gap;
    }
    return !reader.failed;
}

/* Skips the CAs beyond the limit, which a newer release may have raised. */
static bool decode_crls(const struct wire_field *field, struct crl_summary *summary)
{
    struct wire_reader reader = wire_reader(field->bytes);
    struct crl_summary_ca ca = {0};
    uint64_t changed_s, is_required;
    if (!wire_next_element(&reader, &changed_s))
        return false;
    *summary = (struct crl_summary){.changed_s = (int64_t)min_u64(changed_s, LIMIT_TIME_MS_MAX / 1000)};
    while (summary->n_cas < CRL_SUMMARY_CAS && wire_next_element(&reader, &ca.id)) {
        if (!wire_next_element(&reader, &ca.digest) || !wire_next_element(&reader, &ca.n_revoked) ||
            !wire_next_element(&reader, &ca.number) || !wire_next_element(&reader, &ca.issued_s) ||
            !wire_next_element(&reader, &is_required))
            return false;
        ca.is_required = is_required != 0;
        summary->cas[summary->n_cas++] = ca;
    }
    return !reader.failed && summary->n_cas > 0;
}

static bool decode_webhooks(const struct wire_field *field, struct webhook_set *webhooks)
{
    struct wire_reader reader = wire_reader(field->bytes);
    uint64_t n, hash;
    *webhooks = (struct webhook_set){.is_known = true};
    if (!wire_next_element(&reader, &n))
        return false;
    while (webhooks->n < min_u64(n, LIMIT_HOOKS)) {
        if (!wire_next_element(&reader, &hash) || hash > UINT32_MAX)
            return false;
        webhooks->name_hashes[webhooks->n++] = (uint32_t)hash;
    }
    return true;
}

static bool decode_field(const struct wire_field *field, struct peer_hello *hello)
{
    switch (field->number) {
    case HELLO_VERSION:
        hello->version = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_CLUSTER:
        hello->cluster = field->bytes;
        return is_short_text(field, CLUSTER_ID_SIZE);
    case HELLO_NODE:
        hello->node = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_INSTANCE:
        hello->instance = field->value;
        return field->type == WIRE_FIXED64;
    case HELLO_REFUSAL:
        hello->refusal = field->bytes;
        return is_short_text(field, PEER_REFUSAL_MAX);
    case HELLO_DIRECTORY_ID:
        hello->directory_id = field->value;
        return field->type == WIRE_FIXED64;
    case HELLO_LOG_TERM:
        hello->position.term = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_LOG_INDEX:
        hello->position.index = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_LEVEL:
        hello->level = field->value;
        return field->type == WIRE_VARINT && field->value <= UINT32_MAX;
    case HELLO_RELEASE:
        hello->release = field->bytes;
        return is_short_text(field, PEER_RELEASE_SIZE);
    case HELLO_LOGIN_PORT:
        hello->login_port = field->value;
        return field->type == WIRE_VARINT && field->value <= UINT16_MAX;
    case HELLO_FOUND_TERM:
        hello->found.term = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_FOUND_INDEX:
        hello->found.index = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_LAST_INDEX:
        hello->last_index = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_MEMBERS:
        hello->members = field->bytes;
        return field->type == WIRE_BYTES;
    case HELLO_MEMBERS_INDEX:
        hello->members_index = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_CLIENT_ENDPOINT:
        hello->client_endpoint = field->bytes;
        return is_short_text(field, PEER_ENDPOINT_SIZE);
    case HELLO_HAS_HEALTH:
        hello->health.is_known = field->value != 0;
        return field->type == WIRE_VARINT;
    case HELLO_APPLIED_INDEX:
        hello->health.log_index = field->value;
        return field->type == WIRE_VARINT;
    case HELLO_SYNC_US:
        return decode_uint32(field, &hello->health.sync_us);
    case HELLO_DISK_STALLED_MS:
        return decode_uint32(field, &hello->health.disk_stalled_ms);
    case HELLO_PAUSE_MS:
        return decode_uint32(field, &hello->health.pause_ms);
    case HELLO_LONG_PAUSES:
        return decode_uint32(field, &hello->health.long_pauses);
    case HELLO_SLOW_MEMBERS:
        return decode_uint32(field, &hello->health.slow_members);
    case HELLO_AUDIT:
        return field->type == WIRE_BYTES && decode_audit_inventory(field, &hello->health.audit);
    case HELLO_FAULTS:
        return decode_uint32(field, &hello->health.faults);
    case HELLO_CLOCK_OFFSET_S:
        return decode_uint32(field, &hello->health.clock_offset_s);
    case HELLO_CERTIFICATE_EXPIRES_S:
        return decode_time_s(field, &hello->health.certificate_expires_s);
    case HELLO_CA_EXPIRES_S:
        return decode_time_s(field, &hello->health.ca_expires_s);
    case HELLO_LAST_BACKUP_S:
        return decode_time_s(field, &hello->health.last_backup_s);
    case HELLO_LAST_AUDIT_BACKUP_S:
        return decode_time_s(field, &hello->health.last_audit_backup_s);
    case HELLO_CONNECTED_MEMBERS:
        return decode_uint32(field, &hello->health.connected_members);
    case HELLO_REACHED_MEMBERS:
        return decode_uint32(field, &hello->health.reached_members);
    case HELLO_SERVING_SINCE_S:
        return decode_time_s(field, &hello->health.serving_since_s);
    case HELLO_CRLS:
        return field->type == WIRE_BYTES && decode_crls(field, &hello->health.crls);
    case HELLO_WEBHOOKS:
        return field->type == WIRE_BYTES && decode_webhooks(field, &hello->health.webhooks);
    case HELLO_POINTS:
        hello->points = field->bytes;
        return field->type == WIRE_BYTES;
    default:
        return true; /* Skip a field of a newer release. */
    }
}

lapse_result peer_hello_decode(struct slice bytes, struct peer_hello *hello, struct lapse_error *error)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    struct peer_hello decoded = {0};
    bool ok = true;
    /* The version is the first field, so it can be read regardless of what follows. */
    while (ok && wire_next(&reader, &field)) {
        ok = decode_field(&field, &decoded);
        if (ok && field.number == HELLO_VERSION && field.value != PEER_PROTOCOL_VERSION) {
            *hello = (struct peer_hello){.version = field.value};
            return lapse_ok();
        }
    }
    if (!ok || reader.failed || decoded.version == 0 || decoded.node == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "its Hello is malformed");
    *hello = decoded;
    return lapse_ok();
}

void peer_frame_header(uint32_t len, uint8_t out[PEER_FRAME_HEADER])
{
    for (int i = 0; i < PEER_FRAME_HEADER; i++)
        out[i] = (uint8_t)(len >> (24 - 8 * i));
}

static uint32_t read_header(const uint8_t *at)
{
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

void peer_frame_reader_init(struct peer_frame_reader *reader, uint32_t max)
{
    buf_init(&reader->partial, PEER_FRAME_HEADER + LIMIT_PEER_FRAME);
    reader->max = max;
}

void peer_frame_reader_free(struct peer_frame_reader *reader)
{
    buf_free(&reader->partial);
}

static lapse_result check_len(const struct peer_frame_reader *reader, uint32_t len, struct lapse_error *error)
{
    if (len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "it sent an empty frame");
    if (len > reader->max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "it sent a frame of %u bytes; at most %u are allowed", len,
                          reader->max);
    return lapse_ok();
}

static struct slice rest_of(struct slice bytes, size_t from)
{
    return slice_of(bytes.data + from, bytes.len - from);
}

static struct slice buffer_input(struct peer_frame_reader *reader, struct slice bytes, size_t want)
{
    size_t need = want - reader->partial.len;
    size_t len = bytes.len < need ? bytes.len : need;
    lapse_result result = buf_append(&reader->partial, bytes.data, len);
    CHECK(lapse_is_ok(result)); /* The header was checked, so `want` is within the limit. */
    return rest_of(bytes, len);
}

/* Continues the frame in `partial`, and sets `*frame` once it is complete. */
static lapse_result feed_partial(struct peer_frame_reader *reader, struct slice *bytes, struct slice *frame,
                                 struct lapse_error *error)
{
    if (reader->partial.len < PEER_FRAME_HEADER)
        *bytes = buffer_input(reader, *bytes, PEER_FRAME_HEADER);
    if (reader->partial.len < PEER_FRAME_HEADER)
        return lapse_ok();
    uint32_t len = read_header(reader->partial.data);
    lapse_result result = check_len(reader, len, error);
    if (!lapse_is_ok(result))
        return result;
    *bytes = buffer_input(reader, *bytes, PEER_FRAME_HEADER + (size_t)len);
    if (reader->partial.len == PEER_FRAME_HEADER + (size_t)len)
        *frame = slice_of(reader->partial.data + PEER_FRAME_HEADER, len);
    return result;
}

/* Returns a frame directly from the input if it is complete there, and otherwise starts buffering it. */
static lapse_result feed_whole(struct peer_frame_reader *reader, struct slice *bytes, struct slice *frame,
                               struct lapse_error *error)
{
    uint32_t len = read_header(bytes->data);
    lapse_result result = check_len(reader, len, error);
    if (!lapse_is_ok(result))
        return result;
    if (bytes->len - PEER_FRAME_HEADER < len) {
        *bytes = buffer_input(reader, *bytes, PEER_FRAME_HEADER + (size_t)len);
        return result;
    }
    *frame = slice_of(bytes->data + PEER_FRAME_HEADER, len);
    *bytes = rest_of(*bytes, PEER_FRAME_HEADER + (size_t)len);
    return result;
}

lapse_result peer_frame_reader_feed(struct peer_frame_reader *reader, struct slice bytes,
                                    bool (*on_frame)(void *arg, struct slice frame), void *arg,
                                    struct lapse_error *error)
{
    while (bytes.len > 0) {
        struct slice frame = {NULL, 0};
        bool whole = reader->partial.len == 0 && bytes.len >= PEER_FRAME_HEADER;
        lapse_result result =
            whole ? feed_whole(reader, &bytes, &frame, error) : feed_partial(reader, &bytes, &frame, error);
        if (!lapse_is_ok(result))
            return result;
        if (frame.len == 0)
            continue;
        bool more = on_frame(arg, frame);
        if (!whole) {
            buf_clear(&reader->partial);
            if (reader->partial.capacity > KEEP_BYTES)
                buf_free(&reader->partial);
        }
        if (!more)
            break;
    }
    return lapse_ok();
}
