/* Tests how principals share the audit database's reader (guarantee G8). */
#include "base/clock.h"
#include "node/audit/audit_internal.h"
#include "node/audit/limits.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/unit.h"

#define RECORDS 10
enum { GREEDY = 1, BYSTANDER };

static uv_loop_t loop;
static struct mailbox mailbox;
static struct audit_world *world;
static struct audit_job jobs[LIMIT_AUDIT_JOBS + 1];
static unsigned n_submitted, n_completed, bystander_position;

static void on_completed(struct mail *mail)
{
    struct audit_job *job = CONTAINER_OF(mail, struct audit_job, mail);
    expect_eq(job->error.code, job->abandoned ? LAPSE_CANCELLED : LAPSE_OK, "%s", job->error.message);
    n_completed++;
    if (job->owner == BYSTANDER)
        bystander_position = n_completed;
    audit_job_clear(job);
}

/* Submits a query that waits until the node has all records. */
static bool submit_query(uint32_t owner)
{
    struct audit_job *job = &jobs[n_submitted];
    audit_job_init(job, AUDIT_QUERY);
    job->owner = owner;
    job->reply_to = &mailbox;
    job->mail.run = on_completed;
    job->page = 1;
    job->up_to = RECORDS;
    job->deadline_us = INT64_MAX;
    const bool is_accepted = audit_submit(world->nodes[0].audit, job);
    n_submitted += is_accepted;
    return is_accepted;
}

static void await_completed(unsigned n)
{
    while (n_completed < n)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

static void set_up(void)
{
    world = world_with(RECORDS);
    audit_node_start(world, 0, 0);
    expect_eq(uv_loop_init(&loop), 0);
    mailbox_init(&mailbox, &loop, 1, METRIC_EDGE_MAIL);
}

static void tear_down(void)
{
    await_completed(n_submitted);
    audit_world_free(world);
    mailbox_close(&mailbox);
    expect_eq(uv_run(&loop, UV_RUN_DEFAULT), 0);
    expect_eq(uv_loop_close(&loop), 0);
}

TestSuite(audit_shares, .init = set_up, .fini = tear_down);

Test(audit_shares, G8_the_queries_of_one_principal_neither_exclude_nor_precede_another)
{
    while (submit_query(GREEDY))
        continue;
    expect_eq(n_submitted, LIMIT_AUDIT_JOBS / 2);
    expect(submit_query(BYSTANDER));
    audit_node_deliver(&world->nodes[0], RECORDS);
    await_completed(n_submitted);
    expect_leq(bystander_position, 2);
}

Test(audit_shares, the_pages_of_an_export_do_not_alternate_with_long_jobs)
{
    struct audit *audit = world->nodes[0].audit;
    audit->shares[GREEDY].ready_us = INT64_MAX; /* As after a very long job. */
    audit->last_owner = BYSTANDER;
    expect_eq(pthread_mutex_lock(&audit->lock), 0);
    audit->contended_until_us = INT64_MAX;
    expect_eq(pthread_mutex_unlock(&audit->lock), 0);
    expect(submit_query(GREEDY));
    audit_node_deliver(&world->nodes[0], RECORDS);
    for (unsigned page = 1; page <= 20; page++) {
        expect(submit_query(BYSTANDER));
        await_completed(page);
        expect_eq(bystander_position, page);
    }
    audit_abandon(audit, &jobs[0]); /* A cancelled job does not wait for the end of the pause. */
}
