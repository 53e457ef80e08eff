/* Sends a snapshot. See raft/replica/transfer.h.
 *
 * The follower acknowledges each chunk after writing it. Chunks are resent only on one of two signs of a loss:
 * - The follower repeats an acknowledgement, which it does for a chunk that follows a gap.
 * - The follower accepts a *probe*. When acknowledgements stop, the first unacknowledged byte alone is resent. A
 *   follower that already has this byte ignores it, so a slow link or disk costs only one byte per probe. */
#include "raft/replica/replica_internal.h"

#include "base/minmax.h"

#define PROBE_INTERVAL_US (500ll * 1000)
#define PROBE_BYTES 1u
#define PAUSE_US (1000ll * 1000)

static void read_chunk(struct replica *replica, uint64_t offset, uint32_t bytes_max)
{
    struct storage_job *job = replica_job(STORAGE_READ);
    job->offset = offset;
    job->size = bytes_max;
    job->tag = replica->sending.id;
    replica->sending.reading = true;
    replica->io.storage(replica->arg, job);
}

void replica_sending_continue(struct replica *replica)
{
    const struct transfer_send *send = &replica->sending;
    if (send->to == 0 || send->reading || send->read - send->acked >= TRANSFER_WINDOW_BYTES)
        return;
    /* The first chunk is sent alone, because the follower may be busy. */
    if (send->read > 0 && (send->acked == 0 || send->read == send->size))
        return;
    const uint32_t bytes_max = replica_frame_bytes(replica, send->to);
    if (bytes_max > 0)
        read_chunk(replica, send->read, bytes_max);
}

static void end_transfer(struct replica *replica)
{
    replica_meta_free(&replica->sending.meta);
    replica->sending = (struct transfer_send){.quiet_until_us = replica->now.boot_us + PAUSE_US};
}

void replica_sending_abort(struct replica *replica)
{
    if (replica->sending.to != 0)
        end_transfer(replica);
}

void replica_sending_want(void *arg, uint64_t to)
{
    struct replica *replica = arg;
    struct transfer_send *send = &replica->sending;
    if (send->to != 0 || replica->now.boot_us < send->quiet_until_us)
        return; /* libraft requests the snapshot transfer again later. */
    *send = (struct transfer_send){.to = to,
                                   .id = replica_next_stamp(replica),
                                   .incarnation = replica_get_peer_status(replica, to).incarnation,
                                   .progress_us = replica->now.boot_us,
                                   .checked_us = replica->now.boot_us};
    replica_sending_continue(replica);
}

static void send_chunk(struct replica *replica, const struct storage_job *job)
{
    const struct transfer_send *send = &replica->sending;
    struct message chunk = {.type = MESSAGE_CHUNK,
                            .chunk = {.term = send->meta.term,
                                      .index = send->meta.index,
                                      .sequence = send->id,
                                      .offset = job->offset,
                                      .size = send->size,
                                      .configuration_index = send->meta.configuration_index,
                                      .configuration = blob_slice(send->meta.configuration),
                                      .data = blob_slice(job->chunk),
                                      .last = job->last}};
    replica_send_data(replica, send->to, &chunk, job->chunk->len);
}

/* Returns false if the file is no longer the one with which the transfer began. */
static bool is_same_file(struct transfer_send *send, const struct storage_job *job)
{
    if (send->meta.index == 0) {
        send->meta = replica_meta_copy(&job->meta);
        send->size = job->size;
    }
    return send->meta.index == job->meta.index && send->meta.term == job->meta.term && send->size == job->size;
}

void replica_sending_read(struct replica *replica, struct storage_job *job)
{
    struct transfer_send *send = &replica->sending;
    if (send->to == 0 || job->tag != send->id)
        return;
    send->reading = false;
    if (!lapse_is_ok(job->result))
        replica_warn(replica, &job->error);
    if (!lapse_is_ok(job->result) || job->chunk == NULL || job->chunk->len == 0 || !is_same_file(send, job)) {
        end_transfer(replica);
        return;
    }
    if (job->offset == send->read) {
        send->read += job->chunk->len;
        send_chunk(replica, job);
    } else if (job->offset == send->acked && job->chunk->len == PROBE_BYTES) {
        send_chunk(replica, job);
        send->retry_stamp = replica->stamp;
    } /* Otherwise an acknowledgement has moved the offsets during the read. */
    replica_sending_continue(replica);
}

void replica_sending_ack(struct replica *replica, uint64_t from, const struct message *message)
{
    const struct message_chunk_ack *ack = &message->chunk_ack;
    struct transfer_send *send = &replica->sending;
    if (send->to != from || ack->sequence != send->id || send->size == 0 || ack->offset > send->size)
        return;
    if (ack->busy || ack->offset == send->size) {
        end_transfer(replica);
        return;
    }
    const bool is_repeated =
        ack->offset == send->acked && (uint64_t)replica_echo_us(replica, &message->envelope) > send->retry_stamp;
    if (is_repeated || ack->offset == send->acked + PROBE_BYTES || ack->offset > send->read) {
        send->read = ack->offset;
        send->retry_stamp = replica->stamp;
    }
    if (ack->offset > send->acked) {
        send->acked = ack->offset;
        send->progress_us = replica->now.boot_us;
    }
    replica_sending_continue(replica);
}

int64_t replica_sending_due_us(const struct replica *replica)
{
    const struct transfer_send *send = &replica->sending;
    return send->to == 0 ? INT64_MAX : max_i64(send->progress_us, send->checked_us) + PROBE_INTERVAL_US;
}

void replica_sending_tick(struct replica *replica)
{
    struct transfer_send *send = &replica->sending;
    if (replica->now.boot_us < replica_sending_due_us(replica))
        return;
    send->checked_us = replica->now.boot_us;
    if (replica->now.boot_us - send->progress_us >= TRANSFER_STALL_US ||
        !replica_has_contact(replica, send->to, TRANSFER_SILENCE_US) ||
        replica_get_peer_status(replica, send->to).incarnation != send->incarnation)
        end_transfer(replica);
    else if (!send->reading && send->acked < send->read)
        read_chunk(replica, send->acked, PROBE_BYTES);
}
