/* Encodes the receipts that the leader commits. One command carries many receipts, so one commit can complete many
 * barriers. */
#include "proto/command/receipts.h"

#include "base/check.h"
#include "proto/model.h"

enum { RECEIPTS_RECEIPT = 1 };

/* Upper bound on the size of a COMMAND_RECORD_RECEIPTS without its receipts. */
#define COMMAND_REST_BYTES 64u

/* Size of the smallest receipt, which has a tag, a length, a barrier, an instance and a level. */
#define RECEIPT_BYTES_MIN 24u

/* Returns true if the buffer holds the maximum number of receipts. The leader calls this function for each of thousands
 * of receipts, so it must be fast. receipts_add() wrote the buffer, so the lengths are trusted and have at most two
 * bytes. */
static bool is_full(const struct buf *receipts)
{
    uint32_t n = 0;
    if (receipts->len < LIMIT_RECEIPTS_PER_COMMAND * RECEIPT_BYTES_MIN)
        return false;
    for (size_t at = 0; at < receipts->len; n++) {
        const uint8_t *bytes = receipts->data + at;
        at += bytes[1] < 0x80 ? 2u + bytes[1] : 3u + (bytes[1] & 0x7F) + ((size_t)bytes[2] << 7);
    }
    return n >= LIMIT_RECEIPTS_PER_COMMAND;
}

lapse_result receipts_add(struct buf *receipts, const struct receipt *receipt)
{
    struct wire_writer writer = wire_writer(receipts);
    size_t start = receipts->len;
    if (is_full(receipts))
        return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    disk_receipt_put(&writer, RECEIPTS_RECEIPT, receipt);
    if (!writer.failed && receipts->len <= LIMIT_COMMAND_BYTES - COMMAND_REST_BYTES)
        return lapse_ok();
    receipts->len = start;
    return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
}

/* Reads the next receipt. Returns 1 on success, 0 at the end, or -1 if the list is malformed. */
static int read_receipt(struct slice *receipts, struct receipt *receipt)
{
    struct wire_reader reader = wire_reader(*receipts);
    struct wire_field field;
    if (!wire_next(&reader, &field))
        return reader.failed ? -1 : 0;
    if (field.number != RECEIPTS_RECEIPT || field.type != WIRE_BYTES)
        return -1;
    *receipt = (struct receipt){0};
    if (!disk_receipt_read(field.bytes, receipt))
        return -1;
    *receipts = slice_of(reader.at, (size_t)(reader.end - reader.at));
    return 1;
}

bool receipts_next(struct slice *receipts, struct receipt *receipt)
{
    int found = read_receipt(receipts, receipt);
    CHECK(found >= 0);
    return found == 1;
}

bool receipt_next_instance(struct receipt *receipt)
{
    const size_t size = sizeof receipt->instance.bytes;
    if (receipt->others.len < size)
        return false;
    memcpy(receipt->instance.bytes, receipt->others.data, size);
    receipt->others = slice_of(receipt->others.data + size, receipt->others.len - size);
    return true;
}

bool receipts_well_formed(struct slice receipts)
{
    struct receipt receipt;
    int found;
    while ((found = read_receipt(&receipts, &receipt)) == 1)
        ;
    return found == 0;
}

static lapse_result validate_receipt(const struct receipt *receipt, struct lapse_error *error)
{
    if (receipt->barrier == 0 || receipt->barrier > INT64_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "a receipt's barrier must be between 1 and 2^63-1");
    if (random_id_is_zero(&receipt->instance))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a receipt's instance is missing");
    if (receipt->level < RECEIPT_ENFORCED || receipt->level > RECEIPT_FAILED)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a receipt's outcome (level) must be between 1 and %d",
                          RECEIPT_FAILED);
    if (receipt->others.len % sizeof receipt->instance.bytes != 0 ||
        (receipt->others.len > 0 && receipt->level != RECEIPT_ENFORCED))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "only a receipt with the level ENFORCED may list other instances, and each instance ID must have 16 bytes");
    if (receipt->time_ms < 0 || receipt->time_ms > LIMIT_TIME_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "a receipt's time must be between 0 and %lld",
                          (long long)LIMIT_TIME_MS_MAX);
    return lapse_ok();
}

lapse_result receipts_validate(struct slice receipts, struct lapse_error *error)
{
    struct receipt receipt;
    uint32_t n = 0;
    int found;
    while ((found = read_receipt(&receipts, &receipt)) == 1) {
        lapse_result result = validate_receipt(&receipt, error);
        if (!lapse_is_ok(result))
            return result;
        n++;
    }
    if (found < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "receipts are malformed; add them with receipts_add");
    if (n == 0 || n > LIMIT_RECEIPTS_PER_COMMAND)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "the command has %u receipts; it must have 1 to %u", n,
                          LIMIT_RECEIPTS_PER_COMMAND);
    return lapse_ok();
}
