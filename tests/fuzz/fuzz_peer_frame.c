/* Fuzzes a running follower with frames from a peer that has a valid certificate. No input may cause a crash or an
 * out-of-bounds read, put uncommitted data into the store, or stop the node. */
#include <stdlib.h>

#include "base/check.h"
#include "raft/peers/message.h"
#include "raft/replica/replica.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct follower {
    struct replica *replica;
    struct storage_job *jobs;
    int64_t now_us;
};

static void on_clock(void *arg, struct replica_time *now)
{
    const struct follower *follower = arg;
    *now = (struct replica_time){follower->now_us, 1800000000000};
}

static void on_storage(void *arg, struct storage_job *job)
{
    struct follower *follower = arg;
    job->next = follower->jobs;
    follower->jobs = job;
}

static void on_send(void *arg, uint64_t to, struct slice frame)
{
    struct message message;
    (void)arg, (void)to;
    lapse_result result = frame_decode(frame, &message, NULL);
    CHECK(lapse_is_ok(result));
}

/* Completes all storage jobs successfully, except that restoring a snapshot and reading from disk fail. */
static void do_jobs(struct follower *follower)
{
    while (follower->jobs != NULL) {
        struct storage_job *job = follower->jobs;
        follower->jobs = job->next;
        job->result = lapse_ok();
        if (job->type == STORAGE_RESTORE || job->type == STORAGE_READ)
            job->result = lapse_fail(&job->error, LAPSE_DATA_LOSS, "no such snapshot");
        replica_storage_done(follower->replica, job);
    }
}

static void on_fatal(void *arg, const struct lapse_error *error)
{
    (void)arg, (void)error;
    CHECK(false);
}

static void start_follower(struct follower *follower)
{
    static const struct replica_member members[] = {
        {1, "n1:1", REPLICA_VOTER}, {2, "n2:1", REPLICA_VOTER}, {3, "n3:1", REPLICA_VOTER}};
    const struct replica_options options = {.node_id = 1, .seed = 1};
    const struct replica_io io = {on_clock, on_storage, on_send};
    const struct replica_observer observer = {.on_fatal = on_fatal};
    struct log_state state = {.term = 1, .first_index = 1, .n_entries = 2};
    struct lapse_error error;
    state.entries = mem_calloc(2, sizeof *state.entries);
    lapse_result result = replica_bootstrap(members, 3, "fuzz", "user:operator", slice_of(NULL, 0), slice_of(NULL, 0),
                                            state.entries, &error);
    CHECK(lapse_is_ok(result));
    *follower = (struct follower){.now_us = 1000000};
    follower->replica = replica_new(&options, &io, &observer, follower);
    result = replica_start(follower->replica, &state, &error);
    CHECK(lapse_is_ok(result));
    free(state.entries);
}

/* The input is a list of frames. Each has one byte for the sender and the elapsed time, two bytes for the length, and
 * then the frame itself. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct follower follower;
    start_follower(&follower);
    while (size > 3) {
        size_t len = (size_t)data[1] << 8 | data[2];
        len = len < size - 3 ? len : size - 3;
        follower.now_us += (data[0] >> 2) * 5000;
        replica_tick(follower.replica);
        struct lapse_error error;
        (void)!lapse_is_ok(replica_receive(follower.replica, 2 + (data[0] & 1), slice_of(data + 3, len), &error));
        do_jobs(&follower);
        replica_flush(follower.replica);
        data += 3 + len;
        size -= 3 + len;
    }
    while (follower.jobs != NULL)
        do_jobs(&follower);
    replica_free(follower.replica);
    return 0;
}
