/* Runs storage jobs on two threads, one per disk queue, and returns the results on a libuv loop. */
#ifndef LAPSE_RAFT_LOG_DISK_THREAD_H
#define LAPSE_RAFT_LOG_DISK_THREAD_H

#include <uv.h>

#include "raft/log/log.h"

struct disk_thread;

/* Called on the loop once per job, in submission order within each disk queue. */
typedef void (*disk_thread_done_cb)(void *arg, struct storage_job *job);

lapse_result disk_thread_start(uv_loop_t *loop, struct log *log, disk_thread_done_cb done, void *arg,
                               struct disk_thread **thread, struct lapse_error *error) LAPSE_MUST_USE;
/* Queues a job, which the disk thread owns until `done`. Call it only on the loop's thread. */
void disk_thread_submit(struct disk_thread *thread, struct storage_job *job);
/* Finishes all submitted jobs and passes them to `done`, joins the threads, and then calls `closed` from the loop. */
void disk_thread_close(struct disk_thread *thread, void (*closed)(void *arg), void *arg);

#endif
