/* Tests segments when the node loses power or is killed at any moment: while records are written, or while a segment is
 * indexed, closed or cataloged. Records reported as durable must survive, and the records that the log replays must
 * match. */

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "node/audit/db/audit_segment.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/node/audit/power_loss_vfs.h"
#include "tests/unit/unit.h"

#define RECORDS 6000u
#define SEGMENT 150u
#define ROUNDS 40u

struct shared {
    _Atomic(uint64_t) durable; /* The Raft log may be discarded up to this revision. */
    _Atomic(uint64_t) whole;
    _Atomic(uint64_t) bad; /* Number of failed verifications and gaps, which must be 0. */
};

/* Runs one incarnation of the node, from the last durable revision until it is killed or has all records. */
static void run_incarnation(struct audit_world *world, struct shared *shared, bool loses_power)
{
    struct audit_node *node = &world->nodes[0];
    if (loses_power)
        power_loss_vfs_enable();
    audit_node_start(world, 0, atomic_load(&shared->durable));
    while (node->told < RECORDS || atomic_load(&shared->whole) < RECORDS) {
        uint64_t next = node->told + 40 < RECORDS ? node->told + 40 : RECORDS;
        audit_node_deliver(node, next);
        if (audit_is_durable(node->audit, node->told))
            atomic_store(&shared->durable, node->told);
        struct audit_status now = audit_now(node);
        atomic_store(&shared->whole, now.revision);
        atomic_fetch_add(&shared->bad, now.corrupt + now.gaps_total);
        (void)usleep(1000);
    }
    audit_node_stop(node);
}

static void kill_incarnation(struct audit_world *world, pid_t pid, unsigned round, bool loses_power)
{
    char dir[96];
    int status = 0;
    (void)usleep(1000 * (useconds_t)(rand() % 80));
    (void)kill(pid, SIGKILL);
    CHECK(waitpid(pid, &status, 0) == pid);
    (void)snprintf(dir, sizeof dir, "%s/audit", world->nodes[0].dir);
    if (loses_power)
        power_loss_vfs_discard(dir, round % 3 == 0 ? 0 : (unsigned)(rand() % 101));
}

static void expect_nothing_lost(bool loses_power)
{
    struct audit_world *world = audit_world_new();
    struct shared *shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    expect_neq(shared, MAP_FAILED);
    chain_grow(&world->chain, RECORDS);
    world->segment_records = SEGMENT;
    world->gather_us = 1;
    srand(loses_power ? 1 : 2);
    for (unsigned round = 0; round < ROUNDS && atomic_load(&shared->whole) < RECORDS; round++) {
        pid_t pid = fork();
        CHECK(pid >= 0);
        if (pid == 0) {
            run_incarnation(world, shared, loses_power);
            _exit(0);
        }
        kill_incarnation(world, pid, round, loses_power);
        expect_eq(atomic_load(&shared->bad), 0, "round %u, durable %llu", round,
                  (unsigned long long)atomic_load(&shared->durable));
    }
    /* Let the last incarnation finish, and compare it with a node that was never interrupted. */
    run_incarnation(world, shared, false);
    expect_eq(atomic_load(&shared->bad), 0);
    audit_node_start(world, 1, 0);
    audit_node_deliver(&world->nodes[1], RECORDS);
    WAIT_UNTIL(audit_now(&world->nodes[1]).revision == RECORDS);
    audit_node_stop(&world->nodes[1]);
    char first[65], second[65];
    audit_digest(&world->nodes[0], first);
    audit_digest(&world->nodes[1], second);
    expect_str_eq(first, second);
    audit_world_free(world);
}

Test(audit_power_loss, a_power_failure_at_any_moment_loses_nothing_that_was_durable)
{
    expect_nothing_lost(true);
}

Test(audit_power_loss, a_kill_at_any_moment_loses_nothing_that_was_durable)
{
    expect_nothing_lost(false);
}

Test(audit_power_loss, a_segment_is_readable_if_the_power_fails_just_after_it_was_closed)
{
    struct audit_world *world = audit_world_new();
    struct audit_segment segment;
    struct lapse_error error;
    char path[96];
    (void)snprintf(path, sizeof path, "%s/segment.db", world->dir);
    power_loss_vfs_enable();
    expect(lapse_is_ok(audit_segment_open(path, 1, SQLITE_FILE_WRITE, NULL, &segment, &error)), "%s", error.message);
    expect(lapse_is_ok(audit_segment_fix(&segment, &error)), "%s", error.message);
    audit_segment_close(&segment);
    power_loss_vfs_discard(world->dir, 0);
    expect(lapse_is_ok(audit_segment_open(path, 1, SQLITE_FILE_FIXED, NULL, &segment, &error)), "%s", error.message);
    audit_segment_close(&segment);
    audit_world_free(world);
}
