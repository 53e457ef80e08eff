/* Simulates a node's disk. Jobs wait in a disk queue. After a delay, the real storage_execute() runs them as a batch on
 * the virtual disk, and their results are reported after another delay. A process can exit at each of these stages, and
 * also during the execution. */
#include "tests/sim/node.h"

#include <stdlib.h>

#include "base/check.h"
#include "tests/sim/virtual_disk.h"

/* Interval at which a hanging disk is checked. */
#define HANG_RECHECK_US (5 * SIM_MILLISECOND)

static void disk_queue_work(void *arg, uint64_t tag);

void disk_queues_init(struct sim_node *node)
{
    for (uint32_t i = 0; i < 2; i++) {
        node->queues[i] = (struct disk_queue){.node = node};
        node->queues[i].tail = &node->queues[i].first;
    }
}

static int64_t draw_duration(struct disk_queue *queue)
{
    struct sim *sim = queue->node->sim;
    bool is_log = queue == &queue->node->queues[STORAGE_QUEUE_LOG];
    int64_t mean = is_log ? 150 : 1500;
    return sim_around(sim, mean * queue->node->disk_slowness);
}

static void disk_queue_begin(struct disk_queue *queue)
{
    struct sim_node *node = queue->node;
    if (queue->busy || queue->first == NULL) {
        return;
    }
    queue->busy = true;
    sim_after(node->sim, draw_duration(queue), disk_queue_work, queue, node->incarnation);
}

/* Removes and returns the next batch, which is either one job or all queued jobs. */
static struct storage_job *disk_queue_take(struct disk_queue *queue)
{
    struct storage_job *jobs = queue->first;
    struct storage_job *last = jobs;
    bool all = sim_chance(queue->node->sim, 700000);
    while (all && last->next != NULL) {
        last = last->next;
    }
    queue->first = last->next;
    last->next = NULL;
    if (queue->first == NULL) {
        queue->tail = &queue->first;
    }
    return jobs;
}

/* --- --break durable and --break vote ----------------------------------------------------------------------------- */

static struct storage_job *job_copy(const struct storage_job *job)
{
    struct storage_job *copy = mem_calloc(1, sizeof(*copy));
    copy->type = job->type;
    copy->term = job->term;
    copy->voted_for = job->voted_for;
    copy->index = job->index;
    copy->n_entries = job->n_entries;
    if (job->n_entries > 0) {
        copy->entries = mem_alloc(job->n_entries * sizeof(*copy->entries));
    }
    for (uint32_t i = 0; i < job->n_entries; i++) {
        copy->entries[i] = job->entries[i];
        if (copy->entries[i].data != NULL) {
            blob_ref(copy->entries[i].data);
        }
    }
    return copy;
}

static void late_execute(struct disk_queue *queue)
{
    while (queue->late != NULL) {
        struct storage_job *job = queue->late;
        queue->late = job->next;
        job->next = NULL;
        storage_execute(queue->node->log, job);
        storage_job_free(job);
    }
}

/* Returns true if the job is reported as done but deferred. It then runs before the next job of another kind. */
static bool defer_job(struct disk_queue *queue, struct storage_job *job)
{
    enum sim_break broken = queue->node->sim->broken;
    if (job->type != (broken == BREAK_VOTE ? STORAGE_VOTE : STORAGE_APPEND)) {
        late_execute(queue);
        return false;
    }
    struct storage_job **end = &queue->late;
    uint32_t n = 0;
    for (; *end != NULL; end = &(*end)->next) {
        n++;
    }
    *end = job_copy(job);
    if (n > 20) {
        late_execute(queue);
    }
    return true;
}

static void execute_broken(struct disk_queue *queue, struct storage_job *jobs)
{
    for (struct storage_job *job = jobs; job != NULL;) {
        struct storage_job *next = job->next;
        job->next = NULL;
        if (!defer_job(queue, job)) {
            storage_execute(queue->node->log, job);
        } else {
            job->result = lapse_ok();
        }
        job->next = next;
        job = next;
    }
}

/* --- Execution ---------------------------------------------------------------------------------------------------- */

static void execute_jobs(struct disk_queue *queue, struct storage_job *jobs)
{
    struct sim_node *node = queue->node;
    bool is_log = queue == &node->queues[STORAGE_QUEUE_LOG];
    if (is_log && (node->sim->broken == BREAK_DURABLE || node->sim->broken == BREAK_VOTE)) {
        execute_broken(queue, jobs);
    } else {
        storage_execute(node->log, jobs);
    }
}

struct report {
    struct sim_node *node;
    struct storage_job *jobs;
};

void disk_queue_job_free(struct storage_job *job)
{
    if (job != NULL && job->type == STORAGE_RESTORE) {
        store_free(job->store);
    }
    storage_job_free(job);
}

static void jobs_free(struct storage_job *jobs)
{
    while (jobs != NULL) {
        struct storage_job *next = jobs->next;
        disk_queue_job_free(jobs);
        jobs = next;
    }
}

static void report_drop(void *arg, uint64_t tag)
{
    (void)tag;
    struct report *report = arg;
    jobs_free(report->jobs);
    free(report);
}

static void report_done(void *arg, uint64_t tag)
{
    struct report *report = arg;
    struct sim_node *node = report->node;
    if (node->incarnation != tag) {
        report_drop(report, 0);
        return;
    }
    while (report->jobs != NULL) {
        struct storage_job *job = report->jobs;
        report->jobs = job->next;
        job->next = NULL;
        if (!lapse_is_ok(job->result)) {
            node->queues[storage_job_queue(job)].failed = true;
        }
        node_input(node, (struct input_spec){.job = job});
    }
    free(report);
}

static void disk_queue_work(void *arg, uint64_t tag)
{
    struct disk_queue *queue = arg;
    struct sim_node *node = queue->node;
    if (node->incarnation != tag || queue->first == NULL) {
        return;
    }
    if (node->disk_hangs) {
        sim_after(node->sim, HANG_RECHECK_US, disk_queue_work, queue, tag);
        return;
    }
    queue->busy = false;
    struct report *report = mem_calloc(1, sizeof(*report));
    *report = (struct report){node, disk_queue_take(queue)};
    execute_jobs(queue, report->jobs);
    sim_trace(node->sim, node->id, "executed", report->jobs->type, report->jobs->index, report->jobs->result.code);
    int64_t at_us = node->sim->now_us + (int64_t)sim_below(node->sim, 200);
    queue->reported_us =
        at_us > queue->reported_us ? at_us : queue->reported_us; /* Reports keep the order of the disk queue. */
    events_add(&node->sim->events,
               (struct event){
                   .at_us = queue->reported_us, .run = report_done, .drop = report_drop, .arg = report, .tag = tag});
    disk_queue_begin(queue);
}

void disk_queue_submit(struct sim_node *node, struct storage_job *job)
{
    struct disk_queue *queue = &node->queues[storage_job_queue(job)];
    job->next = NULL;
    *queue->tail = job;
    queue->tail = &job->next;
    disk_queue_begin(queue);
}

/* Simulates a process that exits during I/O. In half of the cases, it runs the queued jobs up to a random write or
 * sync. */
static void disk_queue_interrupt(struct disk_queue *queue)
{
    struct sim_node *node = queue->node;
    if (queue->first == NULL || !sim_chance(node->sim, 500000)) {
        return;
    }
    virtual_disk_stop_at(node->disk, 1 + sim_below(node->sim, 8));
    execute_jobs(queue, queue->first);
    virtual_disk_heal(node->disk);
}

void disk_queues_end(struct sim_node *node)
{
    for (uint32_t i = 0; i < 2; i++) {
        struct disk_queue *queue = &node->queues[i];
        disk_queue_interrupt(queue);
        jobs_free(queue->first);
        jobs_free(queue->late);
    }
    disk_queues_init(node);
}
