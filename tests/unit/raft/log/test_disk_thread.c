/* Tests the two disk queues with real threads and a real directory. */
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "raft/log/disk_thread.h"
#include "tests/unit/raft/log/log_fixture.h"
#include "tests/unit/unit.h"

struct rig {
    char path[64];
    uv_loop_t loop;
    struct node node;
    struct disk_thread *thread;
    struct store *store;
    struct store_view *view;
    uint64_t submitted, done, next_append, next_tag[2];
    uint64_t goal;
    uint64_t reads;
    bool closed;
};

static void make_directory(char path[64])
{
    (void)snprintf(path, 64, "/tmp/lapse-log-XXXXXX");
    expect_not_null(mkdtemp(path));
}

static void remove_directory(const char *path)
{
    DIR *stream = opendir(path);
    struct dirent *entry;
    expect_not_null(stream);
    while ((entry = readdir(stream)) != NULL) {
        if (entry->d_name[0] != '.')
            expect_eq(unlinkat(dirfd(stream), entry->d_name, 0), 0);
    }
    closedir(stream);
    expect_eq(rmdir(path), 0);
}

static void submit_job(struct rig *rig, struct storage_job *job)
{
    job->owner = rig;
    job->tag = 1000000 * (uint64_t)storage_job_queue(job) + ++rig->submitted;
    disk_thread_submit(rig->thread, job);
}

static void submit_append(struct rig *rig)
{
    uint64_t nonce = rig->next_append;
    submit_job(rig, job_append(rig->next_append++, 1, &nonce, 1));
}

static struct storage_job *job_of(enum storage_job_type type, uint64_t index)
{
    struct storage_job *job = mem_calloc(1, sizeof *job);
    job->type = type;
    job->meta.index = index;
    job->meta.term = 1;
    job->keep_from = index;
    return job;
}

static void submit_save(struct rig *rig, uint64_t index)
{
    struct storage_job *job = job_of(STORAGE_SAVE, index);
    rig->view = store_freeze(rig->store);
    job->view = rig->view;
    submit_job(rig, job);
}

static void on_closed(void *arg)
{
    struct rig *rig = arg;
    expect_eq(rig->done, rig->submitted, "closed with %llu jobs outstanding",
              (unsigned long long)(rig->submitted - rig->done));
    rig->closed = true;
}

/* Keeps both disk queues busy with continuous appends and with snapshots that are repeatedly saved, committed and
 * read. */
static void on_done(void *arg, struct storage_job *job)
{
    struct rig *rig = arg;
    enum storage_queue queue = storage_job_queue(job);
    expect(lapse_is_ok(job->result), "%s", job->error.message);
    expect(job->owner == rig && job->tag > rig->next_tag[queue], "out of order");
    rig->next_tag[queue] = job->tag;
    rig->done++;
    /* The appends continue until the first read, however late the snapshot thread runs. */
    if (rig->done == rig->goal && rig->reads == 0)
        rig->goal++;
    bool more = rig->done < rig->goal;
    if (job->type == STORAGE_SAVE) {
        store_view_free(rig->view);
        rig->view = NULL;
        if (more)
            submit_job(rig, job_of(STORAGE_SNAPSHOT_COMMIT, job->meta.index));
    } else if (job->type == STORAGE_SNAPSHOT_COMMIT && more) {
        submit_job(rig, job_of(STORAGE_READ, 0));
    } else if (job->type == STORAGE_READ) {
        rig->reads++;
        expect(job->chunk != NULL && job->chunk->len > 0);
        if (more)
            submit_save(rig, rig->next_append - 1);
    } else if (job->type == STORAGE_APPEND && more) {
        submit_append(rig);
    }
    storage_job_free(job);
    if (rig->done == rig->goal)
        disk_thread_close(rig->thread, on_closed, rig);
}

static void rig_open(struct rig *rig, uint64_t goal)
{
    *rig = (struct rig){.goal = goal, .next_append = 1};
    rig->node.segment_bytes = 64 * 1024;
    make_directory(rig->path);
    expect(lapse_is_ok(disk_posix_open(rig->path, &rig->node.disk, NULL)));
    expect(lapse_is_ok(node_format(&rig->node, NULL, 0)));
    expect(lapse_is_ok(node_open(&rig->node)), "%s", rig->node.error.message);
    /* Entries of term 1 require an earlier vote in that term. */
    expect(lapse_is_ok(node_vote(&rig->node, 1, 7)));
    rig->store = store_at(1);
    expect_eq(uv_loop_init(&rig->loop), 0);
    expect(lapse_is_ok(disk_thread_start(&rig->loop, rig->node.log, on_done, rig, &rig->thread, NULL)));
}

static void rig_close(struct rig *rig)
{
    expect(rig->closed);
    expect_eq(uv_loop_close(&rig->loop), 0, "a handle was left on the loop");
    node_close(&rig->node);
    rig->node.disk->ops->destroy(rig->node.disk);
    store_free(rig->store);
    remove_directory(rig->path);
}

Test(disk_thread, both_queues_work_concurrently_and_nothing_is_lost)
{
    struct rig rig;
    rig_open(&rig, 4000);
    for (int i = 0; i < 20; i++)
        submit_append(&rig);
    submit_save(&rig, 1);
    expect_eq(uv_run(&rig.loop, UV_RUN_DEFAULT), 0);
    expect(rig.reads > 0);
    node_close(&rig.node);
    expect(lapse_is_ok(node_open(&rig.node)), "%s", rig.node.error.message);
    const struct log_state *state = &rig.node.state;
    expect_eq(state->first_index + state->n_entries, rig.next_append);
    for (uint32_t i = 0; i < state->n_entries; i++)
        expect(entry_is(&state->entries[i], 1, state->first_index + i));
    expect(state->has_snapshot);
    rig_close(&rig);
}

Test(disk_thread, closing_finishes_what_was_submitted)
{
    struct rig rig;
    rig_open(&rig, 0);
    for (int i = 0; i < 100; i++)
        submit_append(&rig);
    expect_eq(rig.done, 0, "a callback ran on its caller's stack");
    disk_thread_close(rig.thread, on_closed, &rig);
    expect_not(rig.closed);
    expect_eq(uv_run(&rig.loop, UV_RUN_DEFAULT), 0);
    expect_eq(rig.done, 100);
    rig_close(&rig);
}

static const struct disk_ops *real;
static sem_t disk_answers;

static lapse_result sync_when_it_answers(struct disk *disk, struct disk_file *file, struct lapse_error *error)
{
    expect(sem_wait(&disk_answers) == 0 && sem_post(&disk_answers) == 0);
    return real->sync(disk, file, error);
}

/* If every queued vote were written, a peer that triggers votes faster than the disk can write them would keep the node
 * unresponsive for a long time. */
Test(disk_thread, only_the_last_of_many_queued_votes_is_written)
{
    struct rig rig;
    rig_open(&rig, 0);
    uint64_t written = rig.node.log->vote.sequence;
    real = rig.node.disk->ops;
    struct disk_ops slow = *real;
    slow.sync = sync_when_it_answers;
    rig.node.disk->ops = &slow;
    expect_eq(sem_init(&disk_answers, 0, 0), 0);
    for (uint64_t term = 2; term < 1000; term++)
        submit_job(&rig, job_vote(term, 3));
    expect_eq(sem_post(&disk_answers), 0);
    disk_thread_close(rig.thread, on_closed, &rig);
    expect_eq(uv_run(&rig.loop, UV_RUN_DEFAULT), 0);
    expect_leq(rig.node.log->vote.sequence, written + 2);
    rig.node.disk->ops = real;
    rig_close(&rig);
}

static void on_failed(void *arg, struct storage_job *job)
{
    struct rig *rig = arg;
    enum lapse_code expected = rig->done == 0 ? LAPSE_FAILED_PRECONDITION : LAPSE_ABORTED;
    expect_eq(job->result.code, expected, "%s", job->error.message);
    rig->done++;
    storage_job_free(job);
}

Test(disk_thread, after_a_failure_the_log_queue_returns_aborted)
{
    struct rig rig;
    rig_open(&rig, 0);
    disk_thread_close(rig.thread, on_closed, &rig);
    expect_eq(uv_run(&rig.loop, UV_RUN_DEFAULT), 0);
    rig.closed = false;
    expect(lapse_is_ok(disk_thread_start(&rig.loop, rig.node.log, on_failed, &rig, &rig.thread, NULL)));
    submit_job(&rig, job_of(STORAGE_SNAPSHOT_COMMIT, 5)); /* Fails, because no snapshot was saved. */
    submit_job(&rig, job_vote(3, 3));
    submit_append(&rig);
    disk_thread_close(rig.thread, on_closed, &rig);
    expect_eq(uv_run(&rig.loop, UV_RUN_DEFAULT), 0);
    rig_close(&rig);
}

Test(disk_posix, a_directory_is_locked_by_one_process)
{
    char path[64];
    struct disk *disk = NULL, *second = NULL;
    struct lapse_error error;
    make_directory(path);
    expect(lapse_is_ok(disk_posix_open(path, &disk, NULL)));
    expect_eq(disk_posix_open(path, &second, &error).code, LAPSE_UNAVAILABLE);
    disk->ops->destroy(disk);
    expect_eq(chmod(path, 0750), 0);
    expect_eq(disk_posix_open(path, &second, &error).code, LAPSE_PERMISSION_DENIED);
    expect_not_null(strstr(error.message, "chmod"));
    expect_eq(chmod(path, 0700), 0);
    expect_eq(disk_posix_open("/tmp/lapse-log-that-is-not-there", &second, &error).code, LAPSE_NOT_FOUND);
    remove_directory(path);
}

/* Returns the number of this process's descriptors that refer to deleted files in `directory`. */
static int count_removed(const char *directory)
{
    DIR *stream = opendir("/proc/self/fd");
    struct dirent *entry;
    int n = 0;
    expect_not_null(stream);
    while ((entry = readdir(stream)) != NULL) {
        char target[PATH_MAX] = "";
        if (readlinkat(dirfd(stream), entry->d_name, target, sizeof target - 1) > 0 &&
            strstr(target, directory) != NULL && strstr(target, " (deleted)") != NULL)
            n++;
    }
    closedir(stream);
    return n;
}

Test(disk_posix, a_removed_file_is_deleted_immediately_and_its_space_is_freed)
{
    char path[64];
    struct disk *disk = NULL;
    struct disk_file *file = NULL;
    make_directory(path);
    expect(lapse_is_ok(disk_posix_open(path, &disk, NULL)));
    const struct disk_ops *ops = disk->ops;
    for (int i = 0; i < 20; i++) {
        expect(lapse_is_ok(ops->open(disk, "a", true, &file, NULL)));
        expect(lapse_is_ok(ops->reserve(disk, file, 1024 * 1024, NULL)));
        ops->close(disk, file);
        expect(lapse_is_ok(ops->unlink(disk, "a", NULL)));
        expect_eq(ops->open(disk, "a", false, &file, NULL).code, LAPSE_NOT_FOUND);
    }
    expect_eq(ops->unlink(disk, "a", NULL).code, LAPSE_NOT_FOUND);
    while (count_removed(path) > 0) /* Another thread closes the descriptors of deleted files. */
        usleep(1000);
    ops->destroy(disk);
    remove_directory(path);
}

Test(disk_posix, files_follow_the_contract)
{
    char path[64];
    struct disk *disk = NULL;
    struct disk_file *file = NULL;
    struct stat stat;
    uint64_t size = 0, bytes = 0;
    uint8_t back[4];
    make_directory(path);
    expect(lapse_is_ok(disk_posix_open(path, &disk, NULL)));
    const struct disk_ops *ops = disk->ops;
    expect_eq(ops->open(disk, "a", false, &file, NULL).code, LAPSE_NOT_FOUND);
    expect(lapse_is_ok(ops->open(disk, "a", true, &file, NULL)));
    expect(lapse_is_ok(ops->reserve(disk, file, 10000, NULL)));
    expect(lapse_is_ok(ops->write(disk, file, 5000, "abcd", 4, NULL)));
    expect(lapse_is_ok(ops->sync(disk, file, NULL)));
    expect(lapse_is_ok(ops->size(disk, file, &size, NULL)));
    expect_eq(size, 10000);
    expect(lapse_is_ok(ops->read(disk, file, 5000, back, 4, NULL)));
    expect_eq(memcmp(back, "abcd", 4), 0);
    expect(lapse_is_ok(ops->truncate(disk, file, 5002, NULL)));
    expect(lapse_is_ok(ops->reserve(disk, file, 6000, NULL)));
    expect(lapse_is_ok(ops->read(disk, file, 5000, back, 4, NULL)));
    expect_eq(memcmp(back, "ab\0\0", 4), 0);
    expect_eq(ops->read(disk, file, 5998, back, 4, NULL).code, LAPSE_OUT_OF_RANGE);
    ops->close(disk, file);
    expect(lapse_is_ok(ops->rename(disk, "a", "b", NULL)));
    expect(lapse_is_ok(ops->sync_directory(disk, NULL)));
    int fd = open(path, O_RDONLY | O_DIRECTORY);
    expect_eq(fstatat(fd, "b", &stat, 0), 0);
    expect_eq(stat.st_mode & 07777, 0600);
    expect_eq(symlinkat("b", fd, "link"), 0);
    expect_eq(ops->open(disk, "link", false, &file, NULL).code, LAPSE_UNAVAILABLE, "a link must not be followed");
    close(fd);
    expect(lapse_is_ok(ops->free_bytes(disk, &bytes, NULL)));
    expect(bytes > 0);
    expect_eq(ops->unlink(disk, "nothing", NULL).code, LAPSE_NOT_FOUND);
    ops->destroy(disk);
    remove_directory(path);
}
