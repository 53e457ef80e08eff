/* Takes backups that may be slow, whose node may exit, and whose client may cancel at any moment:
 *
 *    quorum read --> the node saves --> chunks, with pauses --> restored, and checked by the oracle
 *         \-----------------\---------------\--> at the next poll: cancelled, or dropped with its process
 */
#include "tests/sim/backup.h"

#include <stdlib.h>

#include "base/check.h"
#include "raft/log/backup_file.h"
#include "tests/sim/node.h"
#include "tests/sim/oracle/oracle.h"
#include "tests/sim/virtual_disk.h"

#define POLL_INTERVAL_US (700 * SIM_MILLISECOND)
#define PAUSE_US (20 * SIM_MILLISECOND)
#define QUORUM_MS 2000

struct backups {
    struct sim *sim;
    struct sim_node *node; /* The node that takes the backup; NULL if none is in progress. */
    uint64_t incarnation;  /* Incarnation of that node's process. */
    uint64_t number;
    struct replica_read read;
    struct oracle_read known;
    struct replica_backup backup;
    struct disk *disk;
    struct disk_file *file;
    uint64_t offset;
    enum { BACKUP_CALLED, BACKUP_AWAITS_QUORUM, BACKUP_READS } stage;
};

static void drop_backup(struct backups *backups)
{
    backups->disk->ops->close(backups->disk, backups->file);
    virtual_disk_free(backups->disk);
    backups->disk = NULL;
    backups->node = NULL;
}

static void check_restored(struct backups *backups)
{
    struct snapshot_meta meta = {0};
    struct store *store = NULL;
    struct lapse_error error;
    if (lapse_is_ok(backup_read(backups->disk, "backup", &meta, &store, &error))) {
        oracle_backed_up(backups->sim->oracle, &backups->known, meta.index, store);
    } else {
        sim_fail(backups->sim, "G10", "a backup cannot be restored: %s", error.message);
    }
    blob_unref(meta.configuration);
    store_free(store);
}

/* Requests the next chunk. Runs on the node's loop. */
static void read_next(struct sim_node *node, void *arg, uint64_t number)
{
    struct backups *backups = arg;
    if (backups->node == node && backups->number == number) {
        replica_backup_read(node->replica, backups->offset);
    }
}

static void pause_over(void *arg, uint64_t number)
{
    struct backups *backups = arg;
    if (backups->node != NULL && backups->number == number && backups->node->incarnation == backups->incarnation) {
        (void)node_call(backups->node, read_next, backups, number);
    }
}

static void on_done(struct replica_backup *backup, const struct storage_job *job)
{
    struct backups *backups = backup->owner;
    struct sim_node *node = backups->node;
    if (!lapse_is_ok(job->result)) {
        replica_backup_end(node->replica, backup);
        drop_backup(backups);
        return;
    }
    if (job->type == STORAGE_BACKUP_READ) {
        struct slice piece = blob_slice(job->chunk);
        CHECK(lapse_is_ok(
            backups->disk->ops->write(backups->disk, backups->file, backups->offset, piece.data, piece.len, NULL)));
        backups->offset += piece.len;
    }
    if (job->type == STORAGE_BACKUP_READ && job->last) {
        replica_backup_end(node->replica, backup);
        check_restored(backups);
        drop_backup(backups);
        return;
    }
    sim_after(backups->sim, sim_around(backups->sim, PAUSE_US), pause_over, backups, backups->number);
}

static void on_read(struct replica_read *read, lapse_result result, int64_t time_ms)
{
    struct backups *backups = read->owner;
    (void)time_ms;
    backups->stage = BACKUP_READS;
    backups->backup = (struct replica_backup){.done = on_done, .owner = backups};
    if (!lapse_is_ok(result) || backups->node == NULL ||
        !lapse_is_ok(replica_backup_begin(backups->node->replica, &backups->backup, NULL))) {
        drop_backup(backups);
    }
}

static void begin_quorum_read(struct sim_node *node, void *arg, uint64_t number)
{
    struct backups *backups = arg;
    if (backups->node != node || backups->number != number) {
        return;
    }
    oracle_read_begins(backups->sim->oracle, &backups->known);
    backups->read = (struct replica_read){.done = on_read, .owner = backups};
    replica_read(node->replica, &backups->read, QUORUM_MS);
    backups->stage = BACKUP_AWAITS_QUORUM;
}

/* Cancels the backup, as if its client had disconnected. */
static void cancel_backup(struct backups *backups)
{
    if (backups->stage == BACKUP_AWAITS_QUORUM) {
        replica_cancel_read(backups->node->replica, &backups->read);
    } else if (backups->stage == BACKUP_READS) {
        replica_backup_end(backups->node->replica, &backups->backup);
    }
    drop_backup(backups);
}

static void start_backup(struct backups *backups)
{
    struct sim_node *node = backups->sim->nodes[sim_below(backups->sim, backups->sim->n_nodes)];
    if (!node_call(node, begin_quorum_read, backups, ++backups->number)) {
        return;
    }
    backups->node = node;
    backups->incarnation = node->incarnation;
    backups->offset = 0;
    backups->stage = BACKUP_CALLED;
    backups->disk = virtual_disk_new();
    CHECK(lapse_is_ok(backups->disk->ops->open(backups->disk, "backup", true, &backups->file, NULL)));
}

static void poll_backup(void *arg, uint64_t tag)
{
    struct backups *backups = arg;
    struct sim_node *node = backups->node;
    (void)tag;
    if (node != NULL && (!node->up || node->incarnation != backups->incarnation)) {
        drop_backup(backups);
    } else if (node != NULL && sim_chance(backups->sim, 200000)) {
        cancel_backup(backups);
    }
    if (backups->node == NULL) {
        start_backup(backups);
    }
    sim_after(backups->sim, sim_around(backups->sim, POLL_INTERVAL_US), poll_backup, backups, 0);
}

struct backups *backups_new(struct sim *sim)
{
    struct backups *backups = mem_calloc(1, sizeof(*backups));
    backups->sim = sim;
    sim_after(sim, POLL_INTERVAL_US, poll_backup, backups, 0);
    return backups;
}

void backups_free(struct backups *backups)
{
    if (backups->node != NULL) {
        drop_backup(backups);
    }
    free(backups);
}
