/* Receives a snapshot. See raft/replica/transfer.h. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"

void replica_receiving_reset(struct replica *replica)
{
    struct transfer_receive *receive = &replica->receiving;
    replica_meta_free(&receive->meta);
    store_free(receive->store);
    *receive = (struct transfer_receive){.state = RECEIVE_IDLE, .unwritten = receive->unwritten};
}

bool replica_receiving_busy(const struct replica *replica)
{
    return replica->receiving.state != RECEIVE_IDLE;
}

void replica_receiving_tick(struct replica *replica)
{
    const struct transfer_receive *receive = &replica->receiving;
    const int64_t idle_us = replica->now.boot_us - receive->last_contact_us;
    if (receive->state != RECEIVE_RECEIVING || receive->unwritten > 0 || idle_us < TRANSFER_SILENCE_US)
        return;
    if (idle_us >= TRANSFER_STALL_US || receive->term != replica->term || replica->applied >= receive->meta.index ||
        !replica_has_contact(replica, receive->from, TRANSFER_SILENCE_US))
        replica_receiving_reset(replica);
}

static void send_ack(struct replica *replica, uint64_t to, uint64_t id, uint64_t offset, bool busy)
{
    struct message ack = {.type = MESSAGE_CHUNK_ACK, .chunk_ack = {.sequence = id, .offset = offset, .busy = busy}};
    replica_send(replica, to, &ack);
}

/* --- Chunks ------------------------------------------------------------------------------------------------------- */

static bool chunk_is_possible(const struct message_chunk *chunk, uint64_t term)
{
    struct members members;
    return chunk->term > 0 && chunk->term <= term && chunk->index > 0 && chunk->data.len > 0 &&
           chunk->offset <= chunk->size && chunk->data.len <= chunk->size - chunk->offset &&
           chunk->last == (chunk->offset + chunk->data.len == chunk->size) &&
           chunk->configuration_index <= chunk->index &&
           lapse_is_ok(members_decode(chunk->configuration, &members, NULL));
}

static void begin_transfer(struct replica *replica, uint64_t from, const struct message_chunk *chunk)
{
    replica_receiving_reset(replica);
    replica->receiving = (struct transfer_receive){.state = RECEIVE_RECEIVING,
                                                   .from = from,
                                                   .id = chunk->sequence,
                                                   .term = replica->term,
                                                   .size = chunk->size,
                                                   .unwritten = replica->receiving.unwritten,
                                                   .meta = {.index = chunk->index,
                                                            .term = chunk->term,
                                                            .configuration_index = chunk->configuration_index,
                                                            .configuration = blob_new(chunk->configuration)}};
}

static bool belongs_to_transfer(const struct transfer_receive *receive, uint64_t from,
                                const struct message_chunk *chunk)
{
    return receive->state == RECEIVE_RECEIVING && receive->from == from && receive->id == chunk->sequence &&
           receive->size == chunk->size && receive->meta.index == chunk->index && receive->meta.term == chunk->term;
}

static void write_chunk(struct replica *replica, const struct message_chunk *chunk)
{
    struct transfer_receive *receive = &replica->receiving;
    struct storage_job *job = replica_job(STORAGE_RECEIVE);
    job->offset = chunk->offset;
    job->chunk = blob_new(chunk->data);
    job->last = chunk->last;
    job->size = chunk->size;
    job->tag = receive->id;
    job->meta = replica_meta_copy(&receive->meta);
    receive->offset += chunk->data.len;
    receive->unwritten += chunk->data.len;
    receive->last_contact_us = replica->now.boot_us;
    replica->io.storage(replica->arg, job);
}

static bool may_begin(const struct replica *replica, const struct message_chunk *chunk)
{
    const struct transfer_receive *receive = &replica->receiving;
    /* A file that has arrived completely is not discarded while it is being verified. */
    bool free =
        receive->state == RECEIVE_IDLE || (receive->state == RECEIVE_RECEIVING && receive->offset < receive->size);
    return free && !replica->taking && replica->view == NULL && !consensus_installing(replica->core) &&
           chunk->index > replica->applied;
}

lapse_result replica_receiving_chunk(struct replica *replica, uint64_t from, const struct message *message,
                                     struct lapse_error *error)
{
    const struct message_chunk *chunk = &message->chunk;
    struct transfer_receive *receive = &replica->receiving;
    if (!message->envelope.leading || message->envelope.term != replica->term || replica->leader != from)
        return lapse_ok();
    if (!chunk_is_possible(chunk, replica->term))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "node %llu sent an invalid chunk of a snapshot",
                          (unsigned long long)from);
    if (!belongs_to_transfer(receive, from, chunk) && chunk->offset == 0) {
        replica_snapshot_abandon(replica);
        if (!may_begin(replica, chunk)) {
            send_ack(replica, from, chunk->sequence, 0, true);
            return lapse_ok();
        }
        begin_transfer(replica, from, chunk);
    }
    if (!belongs_to_transfer(receive, from, chunk))
        send_ack(replica, from, chunk->sequence, 0, true); /* The transfer has completed or was abandoned. */
    else if (chunk->offset == receive->offset && receive->unwritten < TRANSFER_WINDOW_BYTES)
        write_chunk(replica, chunk);
    else if (receive->unwritten == 0) /* A gap or a duplicate. Pending writes would be acknowledged anyway. */
        send_ack(replica, from, chunk->sequence, receive->offset, false);
    return lapse_ok();
}

/* --- Jobs --------------------------------------------------------------------------------------------------------- */

static void on_chunk_written(struct replica *replica, struct storage_job *job)
{
    struct transfer_receive *receive = &replica->receiving;
    send_ack(replica, receive->from, receive->id, job->offset + job->chunk->len, false);
    if (!job->last)
        return;
    receive->state = RECEIVE_RESTORING;
    struct storage_job *restore = replica_job(STORAGE_RESTORE);
    restore->tag = receive->id;
    restore->meta = replica_meta_copy(&receive->meta);
    replica->io.storage(replica->arg, restore);
}

static void on_store_restored(struct replica *replica, struct storage_job *job)
{
    struct transfer_receive *receive = &replica->receiving;
    struct lapse_error error;
    bool wanted = false;
    receive->store = job->store;
    job->store = NULL;
    lapse_result result = consensus_snapshot_offered(replica->core, replica_now_ms(replica), receive->from,
                                                     receive->term, &receive->meta, &wanted, &error);
    if (result.code == LAPSE_INVALID_ARGUMENT)
        replica_warn(replica, &error);
    else if (!replica_survived(replica, result, &error))
        return;
    replica_watch(replica);
    if (!wanted) {
        replica_receiving_reset(replica);
        return;
    }
    receive->state = RECEIVE_INSTALLING;
    struct storage_job *install = replica_job(STORAGE_SNAPSHOT_INSTALL);
    install->meta = replica_meta_copy(&receive->meta);
    replica->io.storage(replica->arg, install);
}

void replica_receiving_done(struct replica *replica, struct storage_job *job)
{
    struct transfer_receive *receive = &replica->receiving;
    enum receive_state expected = job->type == STORAGE_RECEIVE ? RECEIVE_RECEIVING : RECEIVE_RESTORING;
    receive->unwritten -= job->type == STORAGE_RECEIVE ? job->chunk->len : 0;
    if (receive->state != expected || receive->id != job->tag) {
        store_free(job->store); /* The job belongs to an abandoned transfer. */
        job->store = NULL;
    } else if (!lapse_is_ok(job->result)) {
        replica_warn(replica, &job->error);
        replica_receiving_reset(replica);
    } else if (job->type == STORAGE_RECEIVE)
        on_chunk_written(replica, job);
    else
        on_store_restored(replica, job);
}

void replica_receiving_installed(struct replica *replica, struct storage_job *job)
{
    struct transfer_receive *receive = &replica->receiving;
    struct lapse_error error;
    CHECK(receive->state == RECEIVE_INSTALLING && receive->meta.index == job->meta.index);
    lapse_result result = consensus_snapshot_installed(replica->core, replica_now_ms(replica), &receive->meta, &error);
    if (!replica_survived(replica, result, &error))
        return;
    struct store *store = receive->store;
    receive->store = NULL;
    replica->snapshots_installed++;
    replica_swap_store(replica, store, &receive->meta);
    replica_receiving_reset(replica);
    replica_watch(replica);
}
