#include "raft/peers/message.h"

#include "base/wire.h"
#include "raft/limits.h"

static lapse_result writer_result(const struct wire_writer *wire)
{
    return wire->failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

lapse_result frame_encode(const struct message *message, struct buf *out)
{
    struct wire_writer wire = wire_writer(out);
    message_write(&wire, message);
    return writer_result(&wire);
}

lapse_result frame_decode(struct slice frame, struct message *message, struct lapse_error *error)
{
    struct message read = {0};
    if (frame.len > LIMIT_PEER_FRAME)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a frame of %zu bytes exceeds the limit of %u", frame.len,
                          LIMIT_PEER_FRAME);
    if (!message_read(frame, &read))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a frame of type %d and %zu bytes is malformed", read.type,
                          frame.len);
    *message = read;
    return lapse_ok();
}

lapse_result message_append_add(struct buf *entries, const struct log_entry *entry)
{
    struct wire_writer wire = wire_writer(entries);
    struct slice data = entry->data == NULL ? slice_of(NULL, 0) : blob_slice(entry->data);
    message_entry_put(&wire, FIELD_FRAME_ENTRIES, &(struct message_entry){entry->term, entry->type, data});
    return writer_result(&wire);
}

lapse_result message_forward_add(struct buf *commands, struct message_command command)
{
    struct wire_writer wire = wire_writer(commands);
    message_command_put(&wire, FIELD_FRAME_COMMANDS, &command);
    return writer_result(&wire);
}

lapse_result message_refused_add(struct buf *refusals, struct message_refusal refusal)
{
    struct wire_writer wire = wire_writer(refusals);
    message_refusal_put(&wire, FIELD_FRAME_REFUSALS, &refusal);
    return writer_result(&wire);
}
