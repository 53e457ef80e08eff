/* Tests that a backup captures the state at one moment despite concurrent writes, and does not disturb them.
 * Also tests restores that a power failure interrupts, and the nodes that join a restored cluster. */

#include "base/check.h"
#include "raft/log/backup_file.h"
#include "raft/replica/new_epoch.h"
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

static void free_backup(struct taken *taken)
{
    taken->disk->ops->close(taken->disk, taken->file);
    virtual_disk_free(taken->disk);
    free(taken);
}

static void end_backup(struct taken *taken)
{
    replica_backup_end(taken->node->replica, &taken->backup);
    free_backup(taken);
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

/* --- Restoring ---------------------------------------------------------------------------------------------------- */

static struct taken *take_backup(struct fixture *fixture, uint32_t first_principal)
{
    fixture_fill(fixture_leader(fixture), 3, first_principal);
    struct taken *taken = begin_backup(fixture_leader(fixture), true);
    fixture_run(fixture, 50);
    replica_backup_end(taken->node->replica, &taken->backup);
    return taken;
}

/* Performs the steps of `lapsed recover`, and gets the revision from which the epoch starts. */
static lapse_result recover(struct disk *disk, uint64_t *revision, struct lapse_error *error)
{
    char cluster[CLUSTER_ID_SIZE];
    struct epoch_base base = {0};
    const struct new_epoch plan = {.address = "127.0.0.1:7401", .wall_ms = FIXTURE_WALL_MS, .reason = "restored"};
    lapse_result result = epoch_base_open(disk, &base, error);
    if (lapse_is_ok(result)) {
        *revision = store_revision(base.store);
        result = epoch_begin(&base, &plan, cluster, error);
    }
    epoch_base_close(&base);
    return result;
}

/* Performs the steps of `lapsed restore`. */
static lapse_result restore(struct disk *disk, const struct taken *taken, uint64_t *revision, struct lapse_error *error)
{
    const lapse_result result = epoch_install(disk, 1, taken->disk, "a.backup", error);
    return lapse_is_ok(result) ? recover(disk, revision, error) : result;
}

Test(replica_backup, G10_an_interrupted_restore_can_be_repeated_or_names_a_step_that_works)
{
    struct fixture *fixture = small_log();
    struct taken *taken = take_backup(fixture, 1);
    struct prng prng = {1};
    struct lapse_error error;
    uint64_t revision = 0;
    bool is_complete = false;
    for (uint64_t round = 0; !is_complete; round++) {
        struct disk *disk = virtual_disk_new();
        virtual_disk_stop_at(disk, 1 + round / 4); /* Each crash has several outcomes. */
        is_complete = lapse_is_ok(restore(disk, taken, &revision, &error));
        virtual_disk_crash(disk, &prng);
        virtual_disk_heal(disk);
        if (virtual_disk_size(disk, "identity") != UINT64_MAX && !epoch_is_unfinished(disk)) {
            expect(lapse_is_ok(log_verify(disk, &error)), "%s", error.message);
        } else if (lapse_is_ok(restore(disk, taken, &revision, &error))) {
            expect_eq(revision, taken->backup.revision);
        } else {
            expect_not_null(strstr(error.message, "lapsed recover --yes"), "%s", error.message);
            expect(lapse_is_ok(recover(disk, &revision, &error)), "%s", error.message);
            expect(revision >= taken->backup.revision);
        }
        virtual_disk_free(disk);
    }
    end_backup(taken);
    fixture_free(fixture);
}

Test(replica_backup, a_restore_continues_no_interrupted_command_with_other_data)
{
    struct fixture *fixture = small_log();
    struct taken *older = take_backup(fixture, 1), *newer = take_backup(fixture, 10);
    struct disk *disk = virtual_disk_new();
    struct fixture_node *survivor = fixture_follower(fixture);
    struct epoch_base base = {0};
    struct lapse_error error;
    expect(lapse_is_ok(epoch_install(disk, 1, older->disk, "a.backup", &error)));
    expect_eq(epoch_install(disk, 1, newer->disk, "a.backup", &error).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(epoch_install(disk, 2, older->disk, "a.backup", &error).code, LAPSE_FAILED_PRECONDITION);
    expect(lapse_is_ok(epoch_install(disk, 1, older->disk, "a.backup", &error)));
    virtual_disk_free(disk);

    disk = virtual_disk_clone(survivor->disk);
    expect(lapse_is_ok(epoch_base_open(disk, &base, &error)));
    expect(lapse_is_ok(log_rename_cluster(base.log, CLUSTER_ID_UNFINISHED, &error))); /* A recovery starts. */
    epoch_base_close(&base);
    expect_eq(epoch_install(disk, survivor->id, older->disk, "a.backup", &error).code, LAPSE_FAILED_PRECONDITION);
    virtual_disk_free(disk);
    end_backup(older);
    end_backup(newer);
    fixture_free(fixture);
}

static void replace_disk(struct fixture_node *node)
{
    virtual_disk_free(node->disk);
    *node = (struct fixture_node){.fixture = node->fixture, .id = node->id, .disk = virtual_disk_new()};
    node->jobs_end = &node->jobs;
}

/* Continues a cluster of `voters` with node 3 as its only member, from a backup or from that node's log. The other
 * nodes have empty disks and their previous IDs, and are stopped. */
static struct fixture *continue_with_third_node(uint32_t voters, bool has_backup)
{
    struct fixture *fixture = fixture_new(3, voters);
    struct fixture_node *third = &fixture->nodes[2];
    struct log_identity identity;
    uint64_t revision;
    fixture_start_all(fixture);
    struct taken *taken = take_backup(fixture, 1);
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture_kill(&fixture->nodes[i]);
    if (has_backup) {
        replace_disk(third);
        expect(lapse_is_ok(epoch_install(third->disk, third->id, taken->disk, "a.backup", NULL)));
    }
    expect(lapse_is_ok(recover(third->disk, &revision, NULL)));
    expect(lapse_is_ok(log_read_identity(third->disk, &identity, NULL)));
    for (struct fixture_node *node = fixture->nodes; node < third; node++) {
        replace_disk(node);
        identity.node_id = node->id;
        expect(lapse_is_ok(log_format(node->disk, &identity, NULL, 0, NULL)));
    }
    free_backup(taken);
    return fixture;
}

/* Adds the node, and crashes it and the leader after `n_jobs` of its disk jobs. Returns false if it has become a voter
 * by then. */
static bool interrupt_catch_up(struct fixture_node *leader, struct fixture_node *node, uint32_t n_jobs)
{
    fixture_start(leader);
    fixture_start(node);
    node->hold_disk = true;
    fixture_run(node->fixture, 1000);
    expect(lapse_is_ok(replica_add(leader->replica, node->id, node->id == 1 ? "n1:1" : "n2:1", NULL, NULL)));
    fixture_run(node->fixture, 50);
    expect(lapse_is_ok(replica_promote(leader->replica, node->id, NULL)));
    for (uint32_t i = 0; i < n_jobs; i++) {
        fixture_run(node->fixture, 50);
        (void)fixture_do_job(node);
    }
    fixture_run(node->fixture, 50);
    fixture_kill(leader);
    fixture_kill(node);
    node->hold_disk = false;
    return leader->n_voters == 1;
}

/* Returns false if the catch-up needs at most `n_jobs` disk jobs. */
static bool check_interrupted_joins(uint32_t voters, bool has_backup, uint32_t n_jobs)
{
    struct fixture *fixture = continue_with_third_node(voters, has_backup);
    struct fixture_node *first = &fixture->nodes[0], *second = &fixture->nodes[1], *third = &fixture->nodes[2];
    struct lapse_error error;
    const bool is_interrupted = interrupt_catch_up(third, first, n_jobs) && interrupt_catch_up(third, second, n_jobs);
    if (is_interrupted) {
        fixture_start(first);
        fixture_start(second);
        fixture_run(fixture, 3000);
        expect(first->led_term == 0 && second->led_term == 0, "a new node leads after %u jobs", n_jobs);

        fixture_start(third);
        for (struct fixture_node *node = first; node < third; node++) {
            fixture_run(fixture, 3000);
            expect(lapse_is_ok(replica_promote(third->replica, node->id, &error)), "%s", error.message);
        }
        fixture_run(fixture, 3000);
        assert_equal_stores(fixture);
        /* The new voters elect a leader, although one of them has restarted and has not applied its log. */
        fixture_kill(third);
        fixture_kill(second);
        fixture_start(second);
        (void)fixture_leader(fixture);
    }
    fixture_free(fixture);
    return is_interrupted;
}

Test(replica_backup, G2_nodes_that_join_a_restored_cluster_never_act_as_its_previous_voters)
{
    const struct {
        uint32_t voters;
        bool has_backup;
    } cases[] = {{3, true}, {1, true}, {3, false}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint32_t n_jobs = 0;
        while (check_interrupted_joins(cases[i].voters, cases[i].has_backup, n_jobs))
            n_jobs++;
        expect_gt(n_jobs, 2);
    }
}

Test(replica_backup, a_restored_node_without_a_quorum_applies_the_restore)
{
    for (int has_backup = 0; has_backup <= 1; has_backup++) {
        struct fixture *fixture = continue_with_third_node(3, has_backup);
        struct fixture_node *joined = &fixture->nodes[0], *restored = &fixture->nodes[2];
        struct fixture_node *const nodes[] = {restored, joined};
        fixture_start(restored);
        fixture_start(joined);
        fixture_run(fixture, 1000);
        expect(lapse_is_ok(replica_add(restored->replica, 1, "n1:1", NULL, NULL)));
        fixture_run(fixture, 50);
        expect(lapse_is_ok(replica_promote(restored->replica, 1, NULL)));
        fixture_run(fixture, 3000);
        fixture_kill(restored);
        fixture_kill(joined);
        for (size_t i = 0; i < ARRAY_LEN(nodes); i++) {
            fixture_start(nodes[i]);
            fixture_run(fixture, 1000);
            expect_eq(fixture_status(nodes[i]).leader, 0);
            expect_not(replica_precedes_restore(nodes[i]->replica));
            fixture_kill(nodes[i]);
        }
        fixture_start(restored);
        fixture_start(joined);
        fixture_fill(fixture_leader(fixture), 3, 1);
        fixture_run(fixture, 500);
        assert_equal_stores(fixture);
        fixture_free(fixture);
    }
}

Test(replica_backup, a_restored_node_rejects_a_configured_peer_whose_removal_follows_its_snapshot)
{
    struct fixture *fixture = continue_with_third_node(3, true);
    struct fixture_node *node = &fixture->nodes[2];
    struct members configured = {.n = 0};
    expect(lapse_is_ok(members_add(&configured, &(struct replica_member){1, "n1:1", REPLICA_SPARE}, NULL)));
    fixture->options.snapshot_entries = 5;
    fixture_start(node);
    fixture_run(fixture, 1000);
    expect(lapse_is_ok(replica_add(node->replica, 1, "n1:1", NULL, NULL)));
    const uint64_t added_index = fixture_status(node).last_index;
    for (uint32_t i = 1; i <= 20; i++)
        fixture_fill(node, 1, i);
    fixture_run(fixture, 1000);
    expect_geq(fixture_status(node).snapshot_index, added_index);

    /* Two more changes remain in the log, so that neither of the last two configurations contains node 1. */
    fixture->options.snapshot_entries = 0;
    fixture_kill(node);
    fixture_start(node);
    fixture_run(fixture, 1000);
    expect(lapse_is_ok(replica_remove(node->replica, 1, NULL, NULL)));
    fixture_run(fixture, 50);
    expect(lapse_is_ok(replica_add(node->replica, 2, "n2:1", NULL, NULL)));
    fixture_run(fixture, 50);

    fixture_kill(node);
    fixture_start(node);
    replica_join(node->replica, &configured);
    expect(replica_accepts_peer(node->replica, 1), "the node has already replayed its log");
    fixture_run(fixture, 1000);
    expect_not(replica_accepts_peer(node->replica, 1));
    fixture_free(fixture);
}
