#include "raft/log/log_format.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define DIGITS 20

void segment_name(uint64_t first, char name[LOG_NAME_SIZE])
{
    (void)snprintf(name, LOG_NAME_SIZE, "%020" PRIu64 ".segment", first);
}

void snapshot_name(uint64_t index, uint64_t term, char name[LOG_NAME_SIZE])
{
    (void)snprintf(name, LOG_NAME_SIZE, "%020" PRIu64 "-%020" PRIu64 ".snapshot", index, term);
}

/* Parses exactly 20 digits. Returns false if the number overflows. */
static bool parse_number(const char *text, uint64_t *number)
{
    uint64_t value = 0;
    for (int i = 0; i < DIGITS; i++) {
        if (text[i] < '0' || text[i] > '9')
            return false;
        uint64_t digit = (uint64_t)(text[i] - '0');
        if (value > (UINT64_MAX - digit) / 10)
            return false;
        value = value * 10 + digit;
    }
    *number = value;
    return true;
}

bool segment_name_parse(const char *name, uint64_t *first)
{
    return parse_number(name, first) && strcmp(name + DIGITS, ".segment") == 0;
}

bool snapshot_name_parse(const char *name, uint64_t *index, uint64_t *term)
{
    return parse_number(name, index) && name[DIGITS] == '-' && parse_number(name + DIGITS + 1, term) &&
           strcmp(name + 2 * DIGITS + 1, ".snapshot") == 0;
}

void identity_encode(struct buf *out, const struct log_identity *identity)
{
    BODY_ENCODE(out, disk_identity, (&(struct disk_identity){slice_str(identity->cluster), identity->node_id}));
}

bool identity_decode(struct slice body, struct log_identity *identity)
{
    struct disk_identity read;
    if (!BODY_DECODE(body, disk_identity, &read))
        return false;
    identity->node_id = read.node_id;
    return slice_to_cstr(read.cluster, identity->cluster, sizeof identity->cluster);
}

void snapshot_meta_encode(struct buf *out, const struct snapshot_meta *meta)
{
    struct slice configuration = meta->configuration == NULL ? slice_of(NULL, 0) : blob_slice(meta->configuration);
    const struct disk_snapshot_meta body = {meta->index, meta->term, meta->configuration_index, configuration};
    BODY_ENCODE(out, disk_snapshot_meta, &body);
}

bool snapshot_meta_decode(struct slice body, struct snapshot_meta *meta)
{
    struct disk_snapshot_meta read;
    if (!BODY_DECODE(body, disk_snapshot_meta, &read))
        return false;
    struct blob *configuration = read.configuration.len == 0 ? NULL : blob_new(read.configuration);
    *meta = (struct snapshot_meta){read.index, read.term, read.configuration_index, configuration};
    return true;
}

/* Protobuf field number of the format version, which is the first field of Identity and of SnapshotMeta. */
#define VERSION_FIELD 1

lapse_result log_reject_old_format(struct slice body, const char *what, struct lapse_error *error)
{
    struct wire_reader reader = wire_reader(body);
    struct wire_field field;
    if (!wire_next(&reader, &field) || field.number != VERSION_FIELD || field.type != WIRE_VARINT ||
        field.value >= LOG_FORMAT_VERSION)
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "cannot use %.80s: it has format version %" PRIu64 ", but this release reads only version %u",
                      what, field.value, LOG_FORMAT_VERSION);
}

lapse_result log_fault(struct lapse_error *error, const char *name, uint64_t offset, const char *what)
{
    return lapse_fail(error, LAPSE_DATA_LOSS, "%s at byte %" PRIu64 ": %s", name, offset, what);
}

lapse_result log_fault_of_node(struct lapse_error *error, const struct lapse_error *fault)
{
    return lapse_fail(error, LAPSE_DATA_LOSS,
                      "%s; this node must not vote with this data. Stop it, move the directory away, and let it rejoin "
                      "empty under a new id (lapsed join)",
                      fault->message);
}

lapse_result log_corrupt(struct lapse_error *error, const char *name, uint64_t offset, const char *format, ...)
{
    char what[88];
    struct lapse_error fault;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(what, sizeof what, format, args);
    va_end(args);
    (void)log_fault(&fault, name, offset, what);
    return log_fault_of_node(error, &fault);
}
