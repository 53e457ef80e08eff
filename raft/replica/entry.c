#include "raft/replica/entry.h"

#include "base/check.h"
#include "base/limits.h"
#include "base/wire.h"
#include "raft/replica/limits.h"

/* Maximum size of an item without its command: tags, lengths, the node and the sequence number. */
#define ITEM_OVERHEAD 40u
/* Maximum size of a valid entry. It is part of the log's format, so it must not shrink with LIMIT_ENTRY_BYTES. Log
 * segments can still contain older entries of this size. */
#define ENTRY_BYTES_MAX (1024u * 1024 + LIMIT_COMMAND_BYTES + ITEM_OVERHEAD)
_Static_assert(LIMIT_ENTRY_BYTES <= ENTRY_BYTES_MAX, "every node must accept a new entry");

void entry_begin(struct entry_writer *writer, int64_t time_ms)
{
    CHECK(time_ms > 0 && time_ms <= ENTRY_TIME_MS_MAX);
    *writer = (struct entry_writer){.n = 0};
    buf_init(&writer->bytes, ENTRY_BYTES_MAX);
    struct wire_writer wire = wire_writer(&writer->bytes);
    entry_batch_write(&wire, &(struct entry_batch){.time_ms = time_ms});
    CHECK(!wire.failed);
}

bool entry_add(struct entry_writer *writer, struct entry_item item)
{
    CHECK(item.command.len > 0 && item.command.len <= LIMIT_COMMAND_BYTES);
    if (writer->n == LIMIT_ENTRY_COMMANDS ||
        (writer->n > 0 && writer->bytes.len + item.command.len + ITEM_OVERHEAD > LIMIT_ENTRY_BYTES))
        return false;
    struct wire_writer wire = wire_writer(&writer->bytes);
    entry_item_put(&wire, DISK_ENTRY_ITEMS, &item);
    CHECK(!wire.failed);
    writer->n++;
    return true;
}

struct blob *entry_take(struct entry_writer *writer)
{
    struct blob *payload = blob_new(buf_slice(&writer->bytes));
    entry_abort(writer);
    return payload;
}

void entry_abort(struct entry_writer *writer)
{
    buf_free(&writer->bytes);
    writer->n = 0;
}

lapse_result entry_open(struct slice payload, struct entry_batch *batch, struct lapse_error *error)
{
    struct entry_batch read = {0};
    if (payload.len > ENTRY_BYTES_MAX || !entry_batch_read(payload, &read) || read.n_items == 0)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "cannot decode a log entry, which a newer release has probably written; upgrade this node first");
    *batch = read;
    return lapse_ok();
}
