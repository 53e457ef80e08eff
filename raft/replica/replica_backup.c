/* A backup writes the state of one revision to a separate file. A newer snapshot therefore cannot disturb its reader,
 * however slow that is, and the log is unaffected.
 *
 *   IDLE --requested, and no snapshot is being written or received--> SAVING --> OPEN: chunks are read
 *     ^                                                                 |          |
 *     '-------- END completes -------- ENDING <------ replica_backup_end ----------'
 *
 * The disk queue runs its jobs in order. Jobs that complete in the state ENDING are discarded. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"

lapse_result replica_backup_begin(struct replica *replica, struct replica_backup *backup, struct lapse_error *error)
{
    if (replica->backup.owner != NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "this node is already writing another backup; wait for it, or use another node");
    if (replica->low_on_space)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "this node's disk is nearly full; free some space, or use another node");
    replica->backup.owner = backup;
    return lapse_ok();
}

void replica_backup_flush(struct replica *replica)
{
    struct replica_backup *backup = replica->backup.owner;
    uint64_t term = tail_term(consensus_tail(replica->core), replica->applied);
    if (backup == NULL || replica->backup.state != BACKUP_IDLE || replica->view != NULL ||
        replica->configuration == NULL || term == 0 || replica_receiving_busy(replica))
        return;
    replica->view = store_freeze(replica->store);
    if (replica->view == NULL)
        return;
    backup->revision = store_revision(replica->store);
    backup->time_ms = store_time_ms(replica->store);
    store_counts(replica->store, &backup->counts);
    struct storage_job *job = replica_job(STORAGE_BACKUP_SAVE);
    job->meta = replica_snapshot_meta(replica);
    job->view = replica->view;
    job->size = backup->counts.bytes; /* An upper bound, because the file is smaller than the state in memory. */
    replica->backup.state = BACKUP_SAVING;
    replica->io.storage(replica->arg, job);
}

void replica_backup_read(struct replica *replica, uint64_t offset)
{
    CHECK(replica->backup.owner != NULL && replica->backup.state == BACKUP_OPEN);
    struct storage_job *job = replica_job(STORAGE_BACKUP_READ);
    job->offset = offset;
    replica->io.storage(replica->arg, job);
}

void replica_backup_end(struct replica *replica, struct replica_backup *backup)
{
    if (replica->backup.owner != backup)
        return;
    replica->backup.owner = NULL;
    if (!replica->stopped && (replica->backup.state == BACKUP_SAVING || replica->backup.state == BACKUP_OPEN)) {
        replica->backup.state = BACKUP_ENDING;
        replica->io.storage(replica->arg, replica_job(STORAGE_BACKUP_END));
    }
}

void replica_backup_done(struct replica *replica, struct storage_job *job)
{
    struct replica_backup *backup = replica->backup.owner;
    if (job->type == STORAGE_BACKUP_SAVE) {
        CHECK(job->view == replica->view);
        store_view_free(replica->view);
        replica->view = NULL;
    }
    if (job->type == STORAGE_BACKUP_END) {
        replica->backup.state = BACKUP_IDLE;
    } else if (replica->backup.state != BACKUP_ENDING) {
        replica->backup.state = BACKUP_OPEN;
        backup->done(backup, job);
    }
}
