/* Tests when the leader writes batches of reports. */
#include "base/wire.h"
#include "proto/command/levels.h"
#include "proto/model.h"
#include "raft/replica/limits.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define ENFORCER "user:ep"
#define TIMEOUT_MS 60000

static const struct random_id instance = {{1}};

static struct request_key next_key(void)
{
    static uint32_t n_keys;
    struct request_key key = {.bytes[15] = 1};
    n_keys++;
    memcpy(key.bytes, &n_keys, sizeof n_keys);
    return key;
}

static void commit_command(struct fixture *fixture, struct command command)
{
    struct fixture_write write;
    command.key = next_key();
    fixture_command(fixture_leader(fixture), &write, &command, TIMEOUT_MS);
    fixture_run(fixture, 10);
    expect(write.done == 1 && write.outcome.error.code == LAPSE_OK, "%s", write.outcome.error.message);
}

/* Returns a cluster with one registered enforcement point. */
static struct fixture *start_cluster(void)
{
    struct fixture *fixture = three();
    commit_command(fixture, (struct command){.type = COMMAND_SET_ROLES,
                                             .principal = slice_str("user:operator"),
                                             .set_roles = {.member = slice_str(ENFORCER), .roles = ROLE_ENFORCER}});
    commit_command(fixture, (struct command){.type = COMMAND_REGISTER_POINT,
                                             .principal = slice_str(ENFORCER),
                                             .register_point = {.point = slice_str("edge-1"),
                                                                .scope = slice_str("db/*"),
                                                                .instance = instance,
                                                                .lease_ms = 3000,
                                                                .ends = TERMINATION_ALWAYS,
                                                                .feature_level = level_newest()}});
    fixture_run(fixture, 100);
    return fixture;
}

/* Submits a batch of `n` usage records of about 60 bytes each. */
static void write_reports(struct fixture_node *node, struct fixture_write *write, uint32_t n)
{
    static uint64_t sequence;
    struct buf reports, uses, bytes;
    buf_init(&reports, REPORTS_BYTES_MAX);
    buf_init(&uses, LIMIT_OBJECT_BYTES);
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    struct wire_writer writer = wire_writer(&uses);
    use_batch_write(&writer, &(struct use_batch){.sequence = ++sequence});
    const struct command report = {.type = COMMAND_RECORD_USE,
                                   .key = next_key(),
                                   .principal = slice_str(ENFORCER),
                                   .record_use = {.instance = instance, .batch = buf_slice(&uses)}};
    expect(lapse_is_ok(command_encode(&report, &bytes)));
    for (uint32_t i = 0; i < n; i++)
        expect(lapse_is_ok(reports_add(&reports, buf_slice(&bytes))));
    fixture_command(node, write,
                    &(struct command){.type = COMMAND_RECORD_REPORTS, .record_reports.reports = buf_slice(&reports)},
                    TIMEOUT_MS);
    buf_free(&bytes);
    buf_free(&uses);
    buf_free(&reports);
}

static void expect_recorded(const struct fixture_write *write)
{
    expect_eq(write->done, 1);
    expect(write->outcome.error.code == LAPSE_OK && write->outcome.rejected_reports == 0, "%s",
           write->outcome.error.message);
}

Test(replica_reports, reports_from_all_nodes_share_one_entry_after_the_wait)
{
    struct fixture *fixture = start_cluster();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write writes[3];
    struct fixture_read reads[3];
    const uint64_t before = fixture_status(leader).last_index;
    for (uint32_t i = 0; i < 3; i++) {
        write_reports(&fixture->nodes[i], &writes[i], 1);
        fixture_read(&fixture->nodes[i], &reads[i], TIMEOUT_MS); /* An ordinary read does not end the wait. */
        fixture_run(fixture, 10);
    }
    expect_eq(fixture_status(leader).last_index, before);
    fixture_run(fixture, LIMIT_REPORT_WAIT_MS - 30 + 2); /* Later reports do not extend the wait. */
    expect_eq(fixture_status(leader).last_index, before + 1);
    for (uint32_t i = 0; i < 3; i++)
        expect_recorded(&writes[i]);
    assert_equal_stores(fixture);
    fixture_free(fixture);
}

Test(replica_reports, waiting_reports_precede_a_deregistration_in_its_entry)
{
    struct fixture *fixture = start_cluster();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write reports, deregistration;
    const uint64_t before = fixture_status(leader).last_index;
    write_reports(fixture_follower(fixture), &reports, 1);
    fixture_run(fixture, 5);
    fixture_command(leader, &deregistration,
                    &(struct command){.type = COMMAND_DEREGISTER_POINT, .deregister_point = {instance, POINT_END_LEFT}},
                    TIMEOUT_MS);
    fixture_run(fixture, 2);
    expect(deregistration.done == 1 && deregistration.outcome.error.code == LAPSE_OK);
    expect_recorded(&reports);
    expect_eq(fixture_status(leader).last_index, before + 1);
    fixture_free(fixture);
}

Test(replica_reports, G9_a_read_of_the_whole_log_includes_the_waiting_reports_at_once)
{
    struct fixture *fixture = start_cluster();
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].sync_us = 2000;
    for (uint32_t origin = 0; origin < 3; origin++) {
        for (uint32_t i = 0; i < 3; i++) {
            struct fixture_node *reader = &fixture->nodes[i];
            struct fixture_write write;
            struct fixture_read read;
            const uint64_t before = fixture_status(reader).applied_index;
            write_reports(&fixture->nodes[origin], &write, 1);
            fixture_run(fixture, 1);
            fixture_read(reader, &read, TIMEOUT_MS);
            read.read.whole_log = true;
            for (int ms = 0; ms < LIMIT_REPORT_WAIT_MS / 2 && read.done == 0; ms++)
                fixture_run(fixture, 1);
            expect(read.done == 1 && lapse_is_ok(read.result));
            expect_eq(fixture_status(reader).applied_index, before + 1);
            fixture_run(fixture, 10);
            expect_recorded(&write);
        }
    }
    fixture_free(fixture);
}

Test(replica_reports, a_read_can_stop_waiting_for_reports_while_the_disks_are_stalled)
{
    struct fixture *fixture = start_cluster();
    struct fixture_node *follower = fixture_follower(fixture);
    struct fixture_write write;
    struct fixture_read read;
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_disk = true;
    write_reports(follower, &write, 1);
    fixture_run(fixture, 1);
    fixture_read(follower, &read, TIMEOUT_MS);
    read.read.whole_log = true;
    read.read.whole_log_until_us = fixture->now_us + 100000;
    fixture_run(fixture, 90);
    expect_eq(read.done, 0);
    fixture_run(fixture, 20);
    expect(read.done == 1 && lapse_is_ok(read.result) && write.done == 0);
    fixture_free(fixture);
}

Test(replica_reports, reports_do_not_wait_while_a_caller_terminates_a_session)
{
    struct fixture *fixture = start_cluster();
    struct fixture_write termination, write;
    /* Without a request key, the command enters the log although the session does not exist. */
    fixture_command(fixture_leader(fixture), &termination,
                    &(struct command){.type = COMMAND_TERMINATE_SESSION,
                                      .principal = slice_str("user:operator"),
                                      .terminate_session.session = {{1}}},
                    TIMEOUT_MS);
    fixture_run(fixture, 100);
    write_reports(fixture_follower(fixture), &write, 1);
    fixture_run(fixture, 2);
    expect_recorded(&write);
    fixture_free(fixture);
}

Test(replica_reports, G9_waiting_reports_survive_the_loss_of_the_leader)
{
    struct fixture *fixture = start_cluster();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write write;
    write_reports(fixture_follower(fixture), &write, 1);
    fixture_run(fixture, 5);
    fixture_kill(leader);
    fixture_run(fixture, 3000);
    expect_recorded(&write);
    fixture_free(fixture);
}

/* The batches exceed LIMIT_OTHERS_AHEAD_BYTES, and none is committed. */
Test(replica_reports, G8_a_backlog_of_reports_is_paced_and_does_not_block_other_writes)
{
    enum { BATCHES = 80 };
    static struct fixture_write writes[BATCHES];
    struct fixture *fixture = start_cluster();
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_write other;
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_disk = true;
    for (uint32_t i = 0; i < BATCHES; i++)
        write_reports(leader, &writes[i], REPORTS_PER_COMMAND);
    const uint64_t sent_before = leader->entry_bytes;
    fixture_run(fixture, LIMIT_REPORT_WAIT_MS + 5);
    const uint64_t first_bytes = (leader->entry_bytes - sent_before) / 2;
    expect(first_bytes >= LIMIT_REPORTS_AHEAD_BYTES && first_bytes < LIMIT_OTHERS_AHEAD_BYTES / 2);

    fixture_run(fixture, 1000); /* The pace alone admits all batches in this time. */
    const uint64_t before = fixture_status(leader).last_index;
    fixture_run(fixture, 100);
    expect_eq(fixture_status(leader).last_index, before);
    fixture_write(leader, &other, 1, 1, TIMEOUT_MS);
    fixture_run(fixture, 1);
    expect_eq(fixture_status(leader).last_index, before + 1);

    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].hold_disk = false;
    fixture_run(fixture, 100);
    expect_eq(fixture_status(leader).last_index, before + 1);
    for (uint32_t i = 0; i < BATCHES; i++)
        expect_eq(writes[i].done, 1);
    fixture_free(fixture);
}

/* The pace admits about 130 of these batches per second. */
enum { BACKLOG_BATCHES = 300 };

/* Returns a cluster with slow disks, in which one follower has just submitted a backlog of reports. */
static struct fixture *start_backlog(struct fixture_write writes[BACKLOG_BATCHES])
{
    struct fixture *fixture = start_cluster();
    for (uint32_t i = 0; i < 3; i++)
        fixture->nodes[i].sync_us = 100000;
    for (uint32_t i = 0; i < BACKLOG_BATCHES; i++)
        write_reports(fixture_follower(fixture), &writes[i], REPORTS_PER_COMMAND);
    fixture_run(fixture, 100);
    return fixture;
}

Test(replica_reports, G8_a_backlog_of_forwarded_reports_does_not_starve_the_reports_of_the_leader)
{
    static struct fixture_write writes[BACKLOG_BATCHES];
    struct fixture *fixture = start_backlog(writes);
    struct fixture_write own;
    write_reports(fixture_leader(fixture), &own, 1);
    fixture_run(fixture, 500);
    expect_eq(writes[BACKLOG_BATCHES - 1].done, 0);
    expect_recorded(&own);
    fixture_free(fixture);
}

Test(replica_reports, a_batch_that_is_resent_while_it_waits_for_the_pace_enters_the_log_once)
{
    static struct fixture_write writes[BACKLOG_BATCHES];
    struct fixture *fixture = start_backlog(writes);
    struct fixture_node *leader = fixture_leader(fixture);
    fixture_run(fixture, 20000);
    expect_eq(writes[BACKLOG_BATCHES - 1].done, 1);
    expect_gt(writes[BACKLOG_BATCHES - 1].write.attempts, 1);
    expect_lt(leader->applied, BACKLOG_BATCHES * 3 / 2, "only a batch that has just left the queue may be repeated");
    fixture_free(fixture);
}
