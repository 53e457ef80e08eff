/* Converts the writes that consensus requests to storage jobs, and handles their results. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"
#include "base/minmax.h"

/* Maximum time for which entries that were read from the disk stay in memory until a follower's link has carried
 * them. */
#define RELOADED_US_MAX (2000ll * 1000)
/* Each sync has the weight 1 / SYNC_SAMPLES in the moving average. */
#define SYNC_SAMPLES 8

struct storage_job *replica_job(enum storage_job_type type)
{
    struct storage_job *job = mem_calloc(1, sizeof *job);
    job->type = type;
    return job;
}

struct snapshot_meta replica_meta_copy(const struct snapshot_meta *meta)
{
    struct snapshot_meta copy = *meta;
    if (copy.configuration != NULL)
        blob_ref(copy.configuration);
    return copy;
}

void replica_meta_free(struct snapshot_meta *meta)
{
    blob_unref(meta->configuration);
    *meta = (struct snapshot_meta){0};
}

static void submit_job(struct replica *replica, struct storage_job *job)
{
    if (replica->disk.unfinished++ == 0) {
        replica->disk.stalled_us = 0;
        replica->disk.checked_us = replica->now.boot_us;
    }
    replica->io.storage(replica->arg, job);
}

static void record_completed_write(struct replica *replica)
{
    CHECK(replica->disk.unfinished > 0);
    replica->disk.unfinished--;
    replica->disk.stalled_us = 0;
}

static void record_sync(struct disk_watch *disk, int64_t took_us)
{
    /* One pause of the disk or of this process must not distort the average. A lasting change still raises it. */
    const int64_t sample_us = min_i64(took_us, 4 * disk->sync_us + 1000);
    const int64_t average_us = disk->sync_us + (sample_us - disk->sync_us) / SYNC_SAMPLES;
    disk->sync_us = max_i64(disk->sync_us == 0 ? took_us : average_us, 1);
}

void replica_persist_vote(void *arg, uint64_t term, uint64_t voted_for)
{
    struct replica *replica = arg;
    struct storage_job *job = replica_job(STORAGE_VOTE);
    job->term = term;
    job->voted_for = voted_for;
    outbox_raise(&replica->outbox);
    submit_job(replica, job);
}

void replica_test_disk(struct replica *replica, uint64_t leader)
{
    if (replica->disk.unfinished > 0)
        return;
    struct storage_job *job = replica_job(STORAGE_VOTE);
    job->term = consensus_term(replica->core);
    job->voted_for = consensus_voted_for(replica->core);
    job->tag = leader;
    submit_job(replica, job);
}

void replica_persist_entries(void *arg, uint64_t index)
{
    struct replica *replica = arg;
    const struct consensus_tail *tail = consensus_tail(replica->core);
    uint64_t n = tail_last(tail) - index + 1;
    CHECK(n > 0 && n <= UINT32_MAX);
    if (index <= replica->replay_end) /* A new leader has replaced uncommitted entries. */
        replica->replay_end = index - 1;
    struct storage_job *job = replica_job(STORAGE_APPEND);
    job->index = index;
    job->n_entries = (uint32_t)n;
    job->entries = tail_copy(tail, index, job->n_entries);
    job->tag = (uint64_t)replica->now.boot_us;
    submit_job(replica, job);
}

void replica_unload(struct replica *replica)
{
    const struct consensus_tail *tail = consensus_tail(replica->core);
    if (replica->now.boot_us - replica->loaded_us < RELOADED_US_MAX &&
        sender_needs_any(&replica->sender, tail->reloaded, tail->reloaded_end))
        return;
    consensus_unload(replica->core, replica->applied, replica->options.loaded_bytes);
}

void replica_log_done(struct replica *replica, struct storage_job *job)
{
    struct lapse_error error;
    lapse_result result;
    /* After a failed write, the disk's contents are unknown. */
    if (!replica_survived(replica, job->result, &job->error))
        return;
    switch (job->type) {
    case STORAGE_VOTE:
        record_completed_write(replica);
        if (job->tag != 0) { /* No frame waits for a test write. */
            replica_send(replica, job->tag, &(struct message){.type = MESSAGE_PROBE_ACK, .probe_ack.tests_disk = true});
            break;
        }
        outbox_pass(&replica->outbox);
        result = consensus_vote_persisted(replica->core, replica_now_ms(replica), &error);
        if (replica_survived(replica, result, &error))
            replica_watch(replica);
        break;
    case STORAGE_APPEND:
        record_completed_write(replica);
        record_sync(&replica->disk, replica->now.boot_us - (int64_t)job->tag);
        result = consensus_persisted(replica->core, replica_now_ms(replica), job->index, job->entries, job->n_entries,
                                     &error);
        if (replica_survived(replica, result, &error))
            replica_watch(replica);
        break;
    case STORAGE_SNAPSHOT_COMMIT:
        replica_snapshot_committed(replica, job);
        break;
    case STORAGE_SNAPSHOT_INSTALL:
        replica_receiving_installed(replica, job);
        break;
    case STORAGE_LOAD:
        replica_loaded(replica, job);
        break;
    default:
        CHECK(false);
    }
}
