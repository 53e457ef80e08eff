/* Tests the log's normal operation, rejected requests, and how it stops after a failure. Damage and crashes are tested
 * in separate files. */
#include <stdlib.h>

#include "base/check.h"
#include "tests/unit/raft/log/log_fixture.h"
#include "tests/unit/unit.h"

static uint64_t nonces[64];

static struct node new_node(uint64_t segment_bytes)
{
    struct node node = {.disk = virtual_disk_new(), .segment_bytes = segment_bytes};
    for (uint64_t i = 0; i < 64; i++)
        nonces[i] = 500 + i;
    expect(lapse_is_ok(node_format(&node, &nonces[1], 1)));
    expect(lapse_is_ok(node_open(&node)));
    return node;
}

static void reopen_node(struct node *node)
{
    node_close(node);
    expect(lapse_is_ok(node_open(node)), "%s", node->error.message);
}

static bool has_entries(const struct node *node, uint64_t index, uint64_t term, uint64_t nonce)
{
    const struct log_state *state = &node->state;
    return index >= state->first_index && index < state->first_index + state->n_entries &&
           entry_is(&state->entries[index - state->first_index], term, nonce);
}

Test(log, an_empty_directory_has_to_be_formatted_first)
{
    struct node node = {.disk = virtual_disk_new()};
    expect_eq(node_open(&node).code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(node.error.message, "lapsed init"));
    node_free(&node);
}

Test(log, a_directory_is_formatted_only_once)
{
    struct node node = new_node(4096);
    node_close(&node);
    struct disk *before = virtual_disk_clone(node.disk);
    expect_eq(node_format(&node, nonces, 2).code, LAPSE_FAILED_PRECONDITION);
    expect(virtual_disk_equal(before, node.disk));
    virtual_disk_free(before);
    node_free(&node);
}

Test(log, a_directory_without_identity_is_not_formatted_over)
{
    struct node node = new_node(4096);
    node_close(&node);
    expect(virtual_disk_remove(node.disk, "identity"));
    expect_eq(node_format(&node, nonces, 2).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(node_open(&node).code, LAPSE_DATA_LOSS);
    node_free(&node);
}

Test(log, bootstrap_entries_have_term_1)
{
    struct node node = new_node(4096);
    expect(node.state.term == 1 && node.state.voted_for == 0);
    expect(node.state.first_index == 1 && node.state.n_entries == 1 && has_entries(&node, 1, 1, nonces[1]));
    expect(strcmp(node.state.identity.cluster, FIXTURE_CLUSTER) == 0 && node.state.identity.node_id == 7);
    node_free(&node);
}

Test(log, a_new_node_is_empty_and_keeps_its_new_cluster_id)
{
    struct node node = {.disk = virtual_disk_new()};
    expect(lapse_is_ok(node_format(&node, NULL, 0)));
    expect(lapse_is_ok(node_open(&node)));
    expect(node.state.term == 0 && node.state.n_entries == 0 && node.state.first_index == 1);
    expect_eq(node.state.identity.cluster[0], '\0');
    expect(lapse_is_ok(log_rename_cluster(node.log, "prod-1", NULL)));
    reopen_node(&node);
    expect_str_eq(node.state.identity.cluster, "prod-1");
    node_free(&node);
}

Test(log, entries_of_every_size_are_read_back_across_segments)
{
    struct node node = new_node(1024);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 60)));
    reopen_node(&node);
    expect_eq(node.state.n_entries, 61);
    for (uint64_t i = 1; i <= 61; i++)
        expect(has_entries(&node, i, 1, nonces[i]), "entry %llu", (unsigned long long)i);
    expect_not(node.state.torn_tail_truncated);
    node_free(&node);
}

Test(log, an_entry_larger_than_a_segment_gets_a_segment_of_its_size)
{
    struct node node = new_node(1024);
    struct storage_job *job = job_append(2, 1, &nonces[2], 1);
    uint8_t *large = mem_calloc(1, 300000);
    memset(large, 0xA5, 300000);
    blob_unref(job->entries[0].data);
    job->entries[0].data = blob_new(slice_of(large, 300000));
    expect(lapse_is_ok(node_do(&node, job)));
    expect(lapse_is_ok(node_append(&node, 3, 1, &nonces[3], 1)));
    reopen_node(&node);
    expect(slice_equal(blob_slice(node.state.entries[1].data), slice_of(large, 300000)));
    expect(has_entries(&node, 3, 1, nonces[3]));
    free(large);
    node_free(&node);
}

Test(log, an_entry_larger_than_an_empty_segment_enlarges_it)
{
    struct node node = new_node(1024);
    uint8_t *large = mem_calloc(1, 5000);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 30)));
    uint64_t first = node.log->segments[node.log->n_segments - 1];
    expect(first > 2);
    for (int i = 0; i < 2; i++) {
        /* Replacing the segment's first entry empties it. */
        struct storage_job *job = job_append(first, 1, &nonces[40], 1);
        blob_unref(job->entries[0].data);
        job->entries[0].data = blob_new(slice_of(large, 5000));
        size_t segments = node.log->n_segments;
        expect(lapse_is_ok(node_do(&node, job)), "%s", node.error.message);
        expect_eq(node.log->n_segments, segments);
        reopen_node(&node);
        expect_eq(node.state.n_entries, first);
        expect(has_entries(&node, first - 1, 1, nonces[first - 1]));
        expect(slice_equal(blob_slice(node.state.entries[first - 1].data), slice_of(large, 5000)));
    }
    free(large);
    node_free(&node);
}

Test(log, adjacent_appends_share_one_sync)
{
    struct node node = new_node(1 << 20);
    struct storage_job *jobs[8];
    /* Append past the small first segment, so that none of the jobs below has to start a new segment. */
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 20)));
    for (uint64_t i = 0; i < 8; i++) {
        jobs[i] = job_append(22 + i, 1, &nonces[22 + i], 1);
        if (i > 0)
            jobs[i - 1]->next = jobs[i];
    }
    uint64_t before = virtual_disk_counts(node.disk).syncs;
    storage_execute(node.log, jobs[0]);
    expect_eq(virtual_disk_counts(node.disk).syncs - before, 1);
    for (int i = 0; i < 8; i++) {
        expect(lapse_is_ok(jobs[i]->result));
        storage_job_free(jobs[i]);
    }
    node_free(&node);
}

Test(log, an_append_replaces_conflicting_entries)
{
    struct node node = new_node(1024);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 40)));
    expect(lapse_is_ok(node_vote(&node, 3, 0)));
    expect(lapse_is_ok(node_append(&node, 7, 3, &nonces[50], 2)));
    reopen_node(&node);
    expect_eq(node.state.n_entries, 8);
    expect(has_entries(&node, 6, 1, nonces[6]) && has_entries(&node, 7, 3, nonces[50]) &&
           has_entries(&node, 8, 3, nonces[51]));
    node_free(&node);
}

Test(log, a_gap_is_refused_and_stops_the_log)
{
    struct node node = new_node(4096);
    expect_eq(node_append(&node, 5, 1, nonces, 1).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(node_append(&node, 2, 1, nonces, 1).code, LAPSE_ABORTED);
    node_free(&node);
}

Test(log, a_failed_sync_fails_its_whole_group_and_everything_after)
{
    struct node node = new_node(1 << 20);
    struct storage_job *jobs[4] = {job_append(2, 1, &nonces[2], 1), job_append(3, 1, &nonces[3], 1), job_vote(2, 1),
                                   job_append(4, 2, &nonces[4], 1)};
    for (int i = 0; i < 3; i++)
        jobs[i]->next = jobs[i + 1];
    virtual_disk_fail_sync(node.disk, 1);
    storage_execute(node.log, jobs[0]);
    uint64_t syncs = virtual_disk_counts(node.disk).syncs;
    const enum lapse_code expected[4] = {LAPSE_UNAVAILABLE, LAPSE_UNAVAILABLE, LAPSE_ABORTED, LAPSE_ABORTED};
    for (int i = 0; i < 4; i++) {
        expect_eq(jobs[i]->result.code, expected[i], "job %d", i);
        expect_eq(jobs[i]->error.code, expected[i], "job %d", i);
        storage_job_free(jobs[i]);
    }
    /* The disk works again, but the log must not attempt any further operation. */
    expect_eq(node_vote(&node, 9, 1).code, LAPSE_ABORTED);
    expect_eq(virtual_disk_counts(node.disk).syncs, syncs);
    node_free(&node);
}

Test(log, a_failed_write_stops_the_log_at_any_write)
{
    for (uint64_t n = 1; n <= 12; n++) {
        struct node node = new_node(1024);
        struct prng prng = {n};
        virtual_disk_fail_write(node.disk, n);
        uint64_t acked = 1;
        while (acked < 40 && lapse_is_ok(node_append(&node, acked + 1, 1, &nonces[acked + 1], 1)))
            acked++;
        expect(acked < 40);
        expect_eq(node.error.code, LAPSE_UNAVAILABLE);
        expect_eq(node_append(&node, acked + 1, 1, nonces, 1).code, LAPSE_ABORTED);
        node_close(&node);
        virtual_disk_crash(node.disk, &prng);
        expect(lapse_is_ok(node_open(&node)), "%s", node.error.message);
        expect(node.state.n_entries >= acked);
        node_free(&node);
    }
}

Test(log, a_full_disk_has_a_distinct_error_and_loses_nothing)
{
    struct node node = new_node(1024);
    struct prng prng = {1};
    uint64_t acked = 1;
    virtual_disk_set_capacity(node.disk, 22000);
    while (acked < 63 && lapse_is_ok(node_append(&node, acked + 1, 1, &nonces[acked + 1], 1)))
        acked++;
    while (node.error.code == LAPSE_OK) {
        expect(acked < 2000);
        if (lapse_is_ok(node_append(&node, acked + 1, 1, &nonces[acked % 64], 1)))
            acked++;
    }
    expect_eq(node.error.code, LAPSE_RESOURCE_EXHAUSTED);
    node_close(&node);
    virtual_disk_crash(node.disk, &prng);
    expect(lapse_is_ok(node_open(&node)), "%s", node.error.message);
    expect_eq(node.state.n_entries, acked);
    node_free(&node);
}

struct file_names {
    char list[64][LOG_NAME_SIZE];
    size_t n;
};

static void add_file_name(void *arg, const char *name)
{
    struct file_names *names = arg;
    expect(names->n < ARRAY_LEN(names->list) && slice_to_cstr(slice_str(name), names->list[names->n++], LOG_NAME_SIZE));
}

Test(log, the_deletion_of_any_file_is_reported_and_stops_neither_appends_nor_compaction)
{
    for (size_t i = 0, n_files = 1; i < n_files; i++) {
        struct node node = new_node(1024);
        struct file_names names = {.n = 0};
        expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 30)) && lapse_is_ok(node_snapshot(&node, 5, 1, 1)));
        expect_gt(node.log->n_segments, 1);
        expect(lapse_is_ok(node.disk->ops->list(node.disk, add_file_name, &names, NULL)));
        n_files = names.n;
        log_check_files(node.log);
        expect_not(log_has_missing_files(node.log));
        expect(lapse_is_ok(node.disk->ops->unlink(node.disk, names.list[i], NULL)));
        log_check_files(node.log);
        expect(log_has_missing_files(node.log), "%s", names.list[i]);
        expect(lapse_is_ok(node_append(&node, 32, 1, &nonces[2], 30)) && lapse_is_ok(node_snapshot(&node, 61, 1, 62)),
               "%s: %s", names.list[i], node.error.message);
        /* The compaction has made the old segments and the old snapshot obsolete. */
        log_check_files(node.log);
        const bool has_missing_files = log_has_missing_files(node.log);
        node_close(&node);
        expect_eq(lapse_is_ok(node_open(&node)), !has_missing_files, "%s", names.list[i]);
        node_free(&node);
    }
}

Test(log, low_space_is_reported_before_the_disk_is_full)
{
    struct node node = {.disk = virtual_disk_new(), .segment_bytes = 1024, .reserve_bytes = 10000};
    expect(lapse_is_ok(node_format(&node, NULL, 0)));
    virtual_disk_set_capacity(node.disk, 40000);
    expect(lapse_is_ok(node_open(&node)));
    expect_not(log_is_low_on_space(node.log));
    uint64_t index = 1, nonce = 1;
    while (!log_is_low_on_space(node.log)) {
        expect(lapse_is_ok(node_append(&node, index, 0, &nonce, 1)), "%s", node.error.message);
        index++;
        nonce++;
    }
    expect(lapse_is_ok(node_append(&node, index, 0, &nonce, 1)), "revocations still have space");
    node_free(&node);
}

/* Fills the disk, as the audit database and snapshots can. */
static void fill_disk(struct disk *disk)
{
    struct disk_file *file;
    uint64_t left;
    expect(lapse_is_ok(disk->ops->free_bytes(disk, &left, NULL)));
    expect(lapse_is_ok(disk->ops->open(disk, "others", true, &file, NULL)));
    expect(lapse_is_ok(disk->ops->reserve(disk, file, left, NULL)));
    disk->ops->close(disk, file);
}

Test(log, the_log_keeps_its_reserve_when_others_fill_the_disk)
{
    struct node node = {.disk = virtual_disk_new(), .segment_bytes = 8 * 1024, .reserve_bytes = 64 * 1024};
    uint64_t index = 1, nonce = 1, begun = 0;
    expect(lapse_is_ok(node_format(&node, NULL, 0)));
    virtual_disk_set_capacity(node.disk, 300 * 1024);
    expect(lapse_is_ok(node_open(&node)));
    expect_not(log_is_low_on_space(node.log));
    fill_disk(node.disk);
    while (lapse_is_ok(node_append(&node, index, 0, &nonce, 1))) {
        index++;
        if (begun == 0 && node.log->n_segments > 1)
            begun = node.log->n_segments;
    }
    expect_geq(node.log->n_segments, begun + 7, "%zu segments of 8 KiB in 64", node.log->n_segments);
    expect(log_is_low_on_space(node.log));
    node_free(&node);
}

Test(log, a_restart_on_a_full_disk_keeps_the_reserve_up_to_its_configured_size)
{
    static const struct {
        uint64_t configured, kept;
    } cases[] = {{65536, 65536}, {100000, 65536}, {16384, 16384}, {0, 0}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct node node = {.disk = virtual_disk_new(), .segment_bytes = 8192, .reserve_bytes = 65536};
        uint64_t free_bytes = 0;
        virtual_disk_set_capacity(node.disk, 300 * 1024);
        expect(lapse_is_ok(node_format(&node, NULL, 0)) && lapse_is_ok(node_open(&node)));
        fill_disk(node.disk);
        node_close(&node);
        node.reserve_bytes = cases[i].configured;
        expect(lapse_is_ok(node_open(&node)), "%s", node.error.message);
        expect(lapse_is_ok(node.disk->ops->free_bytes(node.disk, &free_bytes, NULL)));
        expect_eq(free_bytes, 65536 - cases[i].kept);
        expect(lapse_is_ok(node_append(&node, 1, 0, &nonces[2], 30)), "%s", node.error.message);
        expect_gt(node.log->n_segments, 1);

        /* The log recovers without a further write once space is free. */
        expect_eq(log_is_low_on_space(node.log), cases[i].kept == 65536);
        virtual_disk_set_capacity(node.disk, 1024 * 1024);
        log_check_files(node.log);
        expect_not(log_is_low_on_space(node.log));
        node_free(&node);
    }
}

Test(log, the_last_space_of_a_disk_is_used_though_no_whole_segment_fits)
{
    struct node node = {.disk = virtual_disk_new(), .segment_bytes = 64 * 1024};
    uint64_t index = 1, nonce = 1, left;
    expect(lapse_is_ok(node_format(&node, NULL, 0)));
    virtual_disk_set_capacity(node.disk, 120 * 1024);
    expect(lapse_is_ok(node_open(&node)));
    while (lapse_is_ok(node_append(&node, index, 0, &nonce, 1)))
        index++;
    expect(lapse_is_ok(node.disk->ops->free_bytes(node.disk, &left, NULL)));
    expect_lt(left, 1024, "%llu bytes are left", (unsigned long long)left);
    node_free(&node);
}

Test(log, a_snapshot_releases_old_segments_and_snapshots)
{
    struct node node = new_node(1024);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 60)));
    size_t before = node.log->n_segments;
    expect(lapse_is_ok(node_snapshot(&node, 20, 1, 10)));
    expect(lapse_is_ok(node_snapshot(&node, 60, 1, 50)));
    expect(node.log->n_segments < before);
    uint64_t size = virtual_disk_size(node.disk, "00000000000000000020-00000000000000000001.snapshot");
    expect_eq(size, UINT64_MAX);
    reopen_node(&node);
    expect(node.state.has_snapshot && node.state.snapshot.index == 60 && node.state.snapshot.configuration_index == 1);
    expect(slice_equal(blob_slice(node.state.snapshot.configuration), slice_str("configuration")));
    expect_eq(store_time_ms(node.state.store), 60);
    expect(node.state.first_index > 1 && node.state.first_index <= 50);
    expect(has_entries(&node, 50, 1, nonces[50]) && has_entries(&node, 61, 1, nonces[61]));
    node_free(&node);
}

Test(log, a_commit_without_a_saved_snapshot_is_refused)
{
    struct node node = new_node(4096);
    expect_eq(node_commit(&node, 1, 1, 1).code, LAPSE_FAILED_PRECONDITION);
    node_free(&node);
}

Test(log, an_installed_snapshot_replaces_the_whole_log)
{
    struct node node = new_node(1024);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 30)));
    expect(lapse_is_ok(node_vote(&node, 4, 0)));
    expect(lapse_is_ok(node_install(&node, 1000, 4)), "%s", node.error.message);
    expect(lapse_is_ok(node_append(&node, 1001, 4, &nonces[5], 2)));
    reopen_node(&node);
    expect(node.state.first_index == 1001 && node.state.n_entries == 2 && node.state.snapshot.index == 1000);
    expect(has_entries(&node, 1002, 4, nonces[6]));
    expect_eq(store_time_ms(node.state.store), 1000);
    node_free(&node);
}

Test(log, a_damaged_transfer_is_never_installed)
{
    struct node node = new_node(4096);
    struct blob *bytes = snapshot_bytes(50, 1);
    for (size_t at = 0; at < bytes->len; at += 7) {
        struct blob *bad = blob_new(blob_slice(bytes));
        bad->data[at] ^= 0x10;
        expect_eq(node_receive(&node, blob_slice(bad), 256, 50, 1).code, LAPSE_DATA_LOSS, "byte %zu", at);
        blob_unref(bad);
    }
    struct storage_job *restore = mem_calloc(1, sizeof *restore);
    restore->type = STORAGE_RESTORE;
    expect_eq(node_do(&node, restore).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(node_receive(&node, slice_of(bytes->data, bytes->len - 8), 256, 50, 1).code, LAPSE_DATA_LOSS);
    expect_eq(node_receive(&node, blob_slice(bytes), 256, 51, 1).code, LAPSE_DATA_LOSS,
              "another snapshot than announced");
    expect(lapse_is_ok(node_receive(&node, blob_slice(bytes), 256, 50, 1)));
    /* Receiving these snapshots has not changed the log. */
    expect(lapse_is_ok(node_append(&node, 2, 1, nonces, 1)));
    blob_unref(bytes);
    node_free(&node);
}

Test(log, a_transfer_out_of_order_is_refused)
{
    struct node node = new_node(4096);
    struct storage_job *job = mem_calloc(1, sizeof *job);
    job->type = STORAGE_RECEIVE;
    job->offset = 10;
    job->chunk = blob_new(slice_str("x"));
    expect_eq(node_do(&node, job).code, LAPSE_OUT_OF_RANGE);
    node_free(&node);
}

/* Reads the current snapshot from `offset`; the chunk's bytes are appended to `out`. */
static lapse_result read_chunk(struct node *node, uint64_t offset, struct buf *out, uint64_t *index, bool *last)
{
    struct storage_job *job = mem_calloc(1, sizeof *job);
    job->type = STORAGE_READ;
    job->offset = offset;
    storage_execute(node->log, job);
    lapse_result result = job->result;
    if (lapse_is_ok(result)) {
        expect(lapse_is_ok(buf_append(out, job->chunk->data, job->chunk->len)));
        *index = job->meta.index;
        *last = job->last;
    }
    storage_job_free(job);
    return result;
}

Test(log, a_snapshot_being_read_outlives_its_replacement)
{
    struct node node = new_node(1024);
    struct buf out;
    uint64_t index;
    bool last;
    buf_init(&out, 1 << 20);
    expect_eq(read_chunk(&node, 0, &out, &index, &last).code, LAPSE_NOT_FOUND);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 30)));
    expect(lapse_is_ok(node_snapshot(&node, 10, 1, 1)));
    expect(lapse_is_ok(read_chunk(&node, 0, &out, &index, &last)));
    expect(index == 10 && last);
    expect(lapse_is_ok(node_snapshot(&node, 20, 1, 1)));
    buf_consume(&out, out.len - 5);
    uint8_t tail[5];
    memcpy(tail, out.data, 5);
    struct blob *old = snapshot_bytes(10, 1);
    buf_clear(&out);
    expect(lapse_is_ok(read_chunk(&node, old->len - 5, &out, &index, &last)));
    expect(index == 10 && last && out.len == 5 && memcmp(out.data, tail, 5) == 0);
    expect(lapse_is_ok(read_chunk(&node, 0, &out, &index, &last)));
    expect_eq(index, 20);
    blob_unref(old);
    buf_free(&out);
    node_free(&node);
}

/* Saves the state at `index` as a backup of at most `size` bytes. */
static lapse_result backup_save(struct node *node, uint64_t index, uint64_t size)
{
    struct store *store = store_at((int64_t)index);
    struct storage_job *job = mem_calloc(1, sizeof *job);
    job->type = STORAGE_BACKUP_SAVE;
    job->meta = (struct snapshot_meta){index, 1, 1, blob_new(slice_str("configuration"))};
    job->size = size;
    job->view = store_freeze(store);
    struct store_view *view = job->view;
    lapse_result result = node_do(node, job);
    store_view_free(view);
    store_free(store);
    return result;
}

static struct storage_job *backup_read_at(struct node *node, uint64_t offset)
{
    struct storage_job *job = mem_calloc(1, sizeof *job);
    job->type = STORAGE_BACKUP_READ;
    job->offset = offset;
    storage_execute(node->log, job);
    return job;
}

Test(log, a_backup_and_a_follower_read_a_snapshot_concurrently)
{
    struct node node = new_node(1024);
    struct buf out;
    uint64_t index;
    bool last;
    buf_init(&out, 1 << 20);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 30)));
    expect(lapse_is_ok(node_snapshot(&node, 10, 1, 1)));
    expect(lapse_is_ok(read_chunk(&node, 0, &out, &index, &last)));
    expect(lapse_is_ok(backup_save(&node, 15, 1000)));
    expect_eq(virtual_disk_size(node.disk, "backup.tmp"), UINT64_MAX, "it stays in the directory");
    expect(lapse_is_ok(node_snapshot(&node, 20, 1, 1)));
    expect(lapse_is_ok(read_chunk(&node, 3, &out, &index, &last)) && index == 10);
    struct storage_job *job = backup_read_at(&node, 0);
    struct blob *expected = snapshot_bytes(15, 1);
    expect(lapse_is_ok(job->result) && job->last && job->meta.index == 15);
    expect(slice_equal(blob_slice(job->chunk), blob_slice(expected)));
    blob_unref(expected);
    storage_job_free(job);
    expect(lapse_is_ok(read_chunk(&node, 3, &out, &index, &last)) && index == 10);
    job = mem_calloc(1, sizeof *job);
    job->type = STORAGE_BACKUP_END;
    expect(lapse_is_ok(node_do(&node, job)));
    job = backup_read_at(&node, 0);
    expect_eq(job->result.code, LAPSE_OUT_OF_RANGE);
    storage_job_free(job);
    buf_free(&out);
    node_free(&node);
}

Test(log, a_backup_leaves_the_reserve_free)
{
    struct node node = {.disk = virtual_disk_new(), .segment_bytes = 1024, .reserve_bytes = 100000};
    uint64_t free_bytes = 0;
    virtual_disk_set_capacity(node.disk, 1000000);
    expect(lapse_is_ok(node_format(&node, NULL, 0)) && lapse_is_ok(node_open(&node)));
    expect(lapse_is_ok(node.disk->ops->free_bytes(node.disk, &free_bytes, NULL)));
    uint64_t writes = virtual_disk_counts(node.disk).writes;
    expect_eq(backup_save(&node, 15, free_bytes - 100000 + 1).code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(virtual_disk_counts(node.disk).writes, writes);
    expect(lapse_is_ok(backup_save(&node, 15, free_bytes - 100000)), "%s", node.error.message);
    node_free(&node);
}

Test(log, the_bytes_read_are_those_a_follower_installs)
{
    struct node leader = new_node(1024), follower = new_node(1024);
    struct buf out;
    uint64_t index;
    bool last;
    buf_init(&out, 1 << 20);
    expect(lapse_is_ok(node_append(&leader, 2, 1, &nonces[2], 30)));
    expect(lapse_is_ok(node_snapshot(&leader, 25, 1, 1)));
    expect(lapse_is_ok(read_chunk(&leader, 0, &out, &index, &last)));
    expect(lapse_is_ok(node_receive(&follower, buf_slice(&out), 333, 25, 1)));
    buf_free(&out);
    node_free(&leader);
    node_free(&follower);
}

Test(log, other_files_in_the_directory_are_left_alone)
{
    struct node node = new_node(1024);
    node_close(&node);
    virtual_disk_put(node.disk, "audit.db", slice_str("evidence"));
    virtual_disk_put(node.disk, "saving.tmp", slice_str("unfinished"));
    expect(lapse_is_ok(node_open(&node)));
    expect_eq(virtual_disk_size(node.disk, "audit.db"), 8);
    expect_eq(virtual_disk_size(node.disk, "saving.tmp"), UINT64_MAX);
    node_free(&node);
}

Test(log, a_torn_last_write_is_truncated_and_reported)
{
    struct node node = new_node(1 << 16);
    expect(lapse_is_ok(node_append(&node, 2, 1, &nonces[2], 10)));
    uint64_t end = node.log->tail.offset;
    char name[LOG_NAME_SIZE];
    memcpy(name, node.log->tail.name, sizeof name);
    node_close(&node);
    /* Simulate a torn write of the next entry, whose first sector was lost. */
    expect(virtual_disk_flip(node.disk, name, end + 700, 0xFF));
    expect(lapse_is_ok(node_open(&node)));
    expect(node.state.torn_tail_truncated);
    expect_not_null(strstr(node.state.note, name), "%s", node.state.note);
    expect_eq(node.state.n_entries, 11);
    expect(lapse_is_ok(node_append(&node, 12, 1, &nonces[12], 20)));
    reopen_node(&node);
    expect(node.state.n_entries == 31 && !node.state.torn_tail_truncated);
    node_free(&node);
}
