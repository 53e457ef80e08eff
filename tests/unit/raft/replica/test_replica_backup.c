/* Tests that a backup captures the state at one moment despite concurrent writes, and does not disturb them. */

#include "base/check.h"
#include "raft/log/backup_file.h"
#include "tests/sim/virtual_disk.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

struct taken {
    struct replica_backup backup;
    struct fixture_node *node;
    struct disk *disk;
    struct disk_file *file;
    uint64_t size, read;
    uint32_t saved;
    bool reads, whole;
};

static void read_on(struct taken *taken)
{
    if (taken->reads && !taken->whole)
        replica_backup_read(taken->node->replica, taken->read);
}

static void on_done(struct replica_backup *backup, const struct storage_job *job)
{
    struct taken *taken = backup->owner;
    expect(lapse_is_ok(job->result), "%s", job->error.message);
    if (job->type == STORAGE_BACKUP_SAVE) {
        taken->size = job->size;
        taken->saved++;
    } else {
        expect(lapse_is_ok(
            taken->disk->ops->write(taken->disk, taken->file, taken->read, job->chunk->data, job->chunk->len, NULL)));
        taken->read += job->chunk->len;
        taken->whole = job->last;
        expect_eq(taken->whole, taken->read == taken->size);
    }
    read_on(taken);
}

static struct taken *begin_backup(struct fixture_node *node, bool reads)
{
    struct taken *taken = mem_calloc(1, sizeof *taken);
    *taken = (struct taken){
        .backup = {.done = on_done, .owner = taken}, .node = node, .disk = virtual_disk_new(), .reads = reads};
    expect(lapse_is_ok(taken->disk->ops->open(taken->disk, "a.backup", true, &taken->file, NULL)));
    expect(lapse_is_ok(replica_backup_begin(node->replica, &taken->backup, NULL)));
    return taken;
}

static void end_backup(struct taken *taken)
{
    replica_backup_end(taken->node->replica, &taken->backup);
    taken->disk->ops->close(taken->disk, taken->file);
    virtual_disk_free(taken->disk);
    free(taken);
}

/* Checks that the backup restores to the state with this revision and digest. */
static void expect_restored(struct taken *taken, uint64_t revision, struct store_digest digest)
{
    struct snapshot_meta meta;
    struct store *store = NULL;
    struct members members;
    struct lapse_error error;
    expect(taken->whole);
    expect(lapse_is_ok(backup_read(taken->disk, "a.backup", &meta, &store, &error)), "%s", error.message);
    expect(lapse_is_ok(members_decode(blob_slice(meta.configuration), &members, NULL)) && members.n == 3);
    expect(store_revision(store) == revision && taken->backup.revision == revision);
    struct store_digest restored = store_digest(store);
    expect(restored.words[0] == digest.words[0] && restored.words[1] == digest.words[1]);
    blob_unref(meta.configuration);
    store_free(store);
}

static struct fixture *small_log(void)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->options.snapshot_entries = 5;
    fixture->options.trailing_entries = 2;
    fixture_start_all(fixture);
    (void)fixture_leader(fixture);
    return fixture;
}

Test(replica_backup, a_backup_is_consistent_while_writes_and_snapshots_continue)
{
    struct fixture *fixture = small_log();
    struct fixture_node *node = fixture_follower(fixture);
    fixture_fill(fixture_leader(fixture), 30, 1);
    fixture_run(fixture, 50);
    uint64_t revision = store_revision(replica_store(node->replica));
    struct store_digest digest = store_digest(replica_store(node->replica));
    struct taken *taken = begin_backup(node, false);
    fixture_run(fixture, 50);
    expect_eq(taken->saved, 1);
    uint64_t before = fixture_status(node).snapshots_taken;
    for (uint32_t i = 0; i < 20; i++)
        fixture_fill(fixture_leader(fixture), 1, 100 + i);
    expect_gt(fixture_status(node).snapshots_taken, before);
    taken->reads = true;
    read_on(taken);
    fixture_run(fixture, 50);
    expect_restored(taken, revision, digest);
    end_backup(taken);
    fixture_free(fixture);
}

Test(replica_backup, a_second_backup_waits_for_the_first)
{
    struct fixture *fixture = small_log();
    struct fixture_node *node = fixture_leader(fixture);
    struct replica_backup other = {.done = on_done};
    struct lapse_error error;
    node->hold_disk = true;
    struct taken *first = begin_backup(node, true);
    fixture_run(fixture, 1); /* The first backup's file is now being written. */
    expect_eq(replica_backup_begin(node->replica, &other, &error).code, LAPSE_UNAVAILABLE);
    replica_backup_end(node->replica, &other); /* This backup never began, so ending it has no effect. */
    expect_eq(replica_backup_begin(node->replica, &other, &error).code, LAPSE_UNAVAILABLE);
    end_backup(first);
    struct taken *second = begin_backup(node, true);
    node->hold_disk = false;
    fixture_run(fixture, 50);
    expect_restored(second, store_revision(replica_store(node->replica)), store_digest(replica_store(node->replica)));
    end_backup(second);
    fixture_run(fixture, 50);
    fixture_free(fixture);
}

Test(replica_backup, a_follower_installs_the_snapshot_of_the_leader_once_its_backup_is_written)
{
    struct fixture *fixture = small_log();
    struct fixture_node *behind = fixture_follower(fixture);
    fixture_run(fixture, 50);
    behind->cut_off = true;
    for (uint32_t i = 0; i < 30; i++)
        fixture_fill(fixture_leader(fixture), 1, i + 1);
    behind->hold_disk = true;
    struct taken *taken = begin_backup(behind, true);
    behind->cut_off = false;
    fixture_run(fixture, 1000);
    expect_eq(fixture_status(behind).snapshots_installed, 0);
    behind->hold_disk = false;
    fixture_run(fixture, 3000);
    expect_eq(fixture_status(behind).snapshots_installed, 1);
    expect(taken->whole);
    end_backup(taken);
    fixture_free(fixture);
}
