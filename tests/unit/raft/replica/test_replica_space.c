/* Tests full disks: which node leads, and whether writes that grant new access are accepted. */
#include <stdio.h>

#include "proto/policy/issuer.h"
#include "proto/policy/login.h"
#include "proto/policy/policy.h"
#include "raft/replica/replica_internal.h"
#include "store/state/internal.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define ROUND_MS 100 /* Housekeeping interval. */

static struct fixture *three_with_a_past(void)
{
    struct fixture *fixture = three();
    fixture_fill(fixture_leader(fixture), 3, 1);
    return fixture;
}

/* Lets time pass while some nodes' disks are full. */
static void run_full(struct fixture *fixture, int64_t ms, const struct fixture_node *one,
                     const struct fixture_node *other)
{
    for (int64_t passed = 0; passed < ms; passed += ROUND_MS) {
        for (uint32_t i = 0; i < fixture->n; i++) {
            const struct fixture_node *node = &fixture->nodes[i];
            if (node->replica != NULL)
                replica_set_low_on_space(node->replica, node == one || node == other);
        }
        fixture_run(fixture, ROUND_MS);
    }
}

/* Submits a write that assigns a role to a new principal, and returns its result. */
static struct lapse_error answer_to(struct fixture *fixture, struct fixture_node *node, uint32_t principal)
{
    struct fixture_write write;
    fixture_write(node, &write, principal, principal, 1000);
    fixture_run(fixture, 10);
    expect_eq(write.done, 1);
    return write.outcome.error;
}

Test(replica_space, a_leader_with_a_full_disk_hands_over_and_no_write_is_rejected)
{
    struct fixture *fixture = three_with_a_past();
    struct fixture_node *full = fixture_leader(fixture);
    for (uint32_t i = 0; i < 40; i++) {
        run_full(fixture, ROUND_MS, full, NULL);
        expect_eq(answer_to(fixture, &fixture->nodes[i % 3], 10 + i).code, LAPSE_OK);
    }
    expect_neq(fixture_leader(fixture), full);
    uint64_t term = fixture_status(full).term;
    run_full(fixture, 5000, full, NULL);
    expect_eq(fixture_status(full).term, term, "it stays there");
    fixture_free(fixture);
}

Test(replica_space, two_full_disks_of_three_stop_new_access_and_nothing_else)
{
    struct fixture *fixture = three_with_a_past();
    struct fixture_node *leader = fixture_leader(fixture), *follower = fixture_follower(fixture);
    struct fixture_write fewer;
    const struct command command = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:operator"), .set_roles.member = slice_str("user:dev1")};
    char who[REPLICA_SPACE_SIZE];
    uint64_t term = fixture_status(leader).term;
    run_full(fixture, 3000, leader, follower);
    for (uint32_t i = 0; i < 3; i++) {
        struct lapse_error refused = answer_to(fixture, &fixture->nodes[i], 10 + i);
        expect_eq(refused.code, LAPSE_RESOURCE_EXHAUSTED);
        for (uint32_t k = 0; k < 3; k++) {
            char name[32];
            snprintf(name, sizeof name, "node %u is low on disk space", k + 1);
            bool is_full = &fixture->nodes[k] == leader || &fixture->nodes[k] == follower;
            expect_eq(strstr(refused.message, name) != NULL, is_full, "%s", refused.message);
        }
        expect(replica_short_of_space(fixture->nodes[i].replica, who, sizeof who), "each node can name the full disks");
    }
    fixture_command(follower, &fewer, &command, 1000);
    fixture_run(fixture, 10);
    expect_eq(fewer.outcome.error.code, LAPSE_OK, "%s", fewer.outcome.error.message);
    expect_eq(fixture_status(leader).term, term, "another leader would change nothing");
    run_full(fixture, 1100, leader, NULL);
    expect_eq(answer_to(fixture, leader, 20).code, LAPSE_OK, "one of them has free space again");
    fixture_free(fixture);
}

Test(replica_space, nearly_full_disks_do_not_make_leadership_flap)
{
    struct fixture *fixture = three_with_a_past();
    uint64_t term = fixture_status(fixture_leader(fixture)).term;
    for (uint32_t i = 0; i < 20; i++) /* The disk of the current leader is always the full one. */
        run_full(fixture, 3000, fixture_leader(fixture), NULL);
    expect_leq(fixture_status(fixture_leader(fixture)).term, term + 2);
    fixture_free(fixture);
}

Test(replica_space, a_full_disk_that_the_quorum_needs_accepts_only_revocations)
{
    struct fixture *fixture = three_with_a_past();
    struct fixture_node *leader = fixture_leader(fixture), *dead = fixture_follower(fixture), *full = NULL;
    for (uint32_t i = 0; i < 3; i++)
        if (&fixture->nodes[i] != leader && &fixture->nodes[i] != dead)
            full = &fixture->nodes[i];
    fixture_kill(dead);
    run_full(fixture, 5000, full, NULL);
    expect_eq(answer_to(fixture, leader, 10).code, LAPSE_OK, "it may only be restarted");
    char nodes[REPLICA_SPACE_SIZE];
    expect_not(replica_short_of_space(full->replica, nodes, sizeof nodes));
    run_full(fixture, 10000, full, NULL);
    struct lapse_error refused = answer_to(fixture, leader, 11);
    expect_eq(refused.code, LAPSE_RESOURCE_EXHAUSTED);
    expect_not_null(strstr(refused.message, "is not responding"), "%s", refused.message);
    expect(replica_short_of_space(full->replica, nodes, sizeof nodes), "a follower must share the reserve too");
    fixture_start(dead);
    run_full(fixture, 1000, full, NULL);
    expect_not(replica_short_of_space(full->replica, nodes, sizeof nodes));
    expect_eq(answer_to(fixture, leader, 12).code, LAPSE_OK);
    fixture_free(fixture);
}

/* Returns whether a leader accepts the command into its log while its disk is full. */
static bool may_use_reserve(const struct fixture_node *leader, struct command command)
{
    struct buf bytes;
    struct command decoded;
    struct lapse_error error;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    expect(lapse_is_ok(command_encode(&command, &bytes)) && lapse_is_ok(command_decode(buf_slice(&bytes), &decoded)));
    const lapse_result result = replica_admits(leader->replica, buf_slice(&bytes), &error);
    buf_free(&bytes);
    expect(lapse_is_ok(result) || strstr(error.message, "low on disk space") != NULL, "%s", error.message);
    return lapse_is_ok(result);
}

static bool may_apply_policy(const struct fixture_node *leader, bool revoke_disallowed)
{
    struct slice all = slice_str("*");
    struct policy_rule rule = {
        .name = slice_str("all"), .requesters = {&all, 1}, .resources = {&all, 1}, .automatic = true};
    const struct policy policy = {
        .name = slice_str("p"), .rules = &rule, .n_rules = 1, .revoke_disallowed = revoke_disallowed};
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(policy_encode(&policy, &bytes)));
    const bool may = may_use_reserve(
        leader, (struct command){.type = COMMAND_APPLY_POLICY, .apply_policy.policy = buf_slice(&bytes)});
    buf_free(&bytes);
    return may;
}

/* Returns a command in which the issuer claims the name `subject` for its account `id`. `group` may be empty. The
 * command is valid until the next call. */
static struct command login_command(enum command_type type, const char *id, const char *subject, const char *group)
{
    static uint8_t encoded[256];
    uint8_t key[LOGIN_KEY_BYTES] = {(uint8_t)id[0]};
    const struct login login = {.key = slice_of(key, sizeof key),
                                .subject = slice_str(subject),
                                .issuer = slice_str("company"),
                                .issuer_subject = slice_str(id),
                                .groups = {slice_str(group)},
                                .n_groups = group[0] != '\0',
                                .until_ms = -60000};
    struct command command = {.type = type};
    struct buf bytes;
    buf_init(&bytes, sizeof encoded);
    expect(lapse_is_ok(login_encode(&login, &bytes)));
    command_set_object(&command, slice_of(memcpy(encoded, bytes.data, bytes.len), bytes.len));
    buf_free(&bytes);
    return command;
}

static bool may_log_in(const struct fixture_node *leader, const char *id, const char *subject)
{
    return may_use_reserve(leader, login_command(COMMAND_LOG_IN, id, subject, ""));
}

Test(replica_space, G8_the_disk_reserve_is_used_only_to_end_access)
{
    static const enum command_type accepted[] = {
        COMMAND_REVOKE,         COMMAND_BULK_REVOKE,     COMMAND_OFFBOARD,
        COMMAND_LOCK,           COMMAND_RECORD_RECEIPTS, COMMAND_REPORT_EXPOSURES,
        COMMAND_REGISTER_POINT, COMMAND_ACTIVATE_POINT,  COMMAND_DEREGISTER_POINT};
    static const enum command_type refused[] = {COMMAND_REQUEST,
                                                COMMAND_REPORT_SESSION_START,
                                                COMMAND_REPORT_SESSION_END,
                                                COMMAND_RECORD_USE,
                                                COMMAND_REPORT_PROBE_RESULT,
                                                COMMAND_REPORT_STANDING_ACCESS,
                                                COMMAND_RENEW_LOGIN,
                                                COMMAND_UNLOCK};
    struct fixture *fixture = three_with_a_past();
    struct fixture_node *leader = fixture_leader(fixture);
    run_full(fixture, 500, leader, fixture_follower(fixture));
    for (size_t i = 0; i < ARRAY_LEN(accepted); i++)
        expect(may_use_reserve(leader, (struct command){.type = accepted[i]}), "command %d", accepted[i]);
    for (size_t i = 0; i < ARRAY_LEN(refused); i++)
        expect_not(may_use_reserve(leader, (struct command){.type = refused[i]}), "command %d", refused[i]);
    expect(may_use_reserve(leader, (struct command){.type = COMMAND_USE, .use.count = 0}));
    expect_not(may_use_reserve(leader, (struct command){.type = COMMAND_USE, .use.count = 1}));
    expect(may_apply_policy(leader, true));
    expect_not(may_apply_policy(leader, false));
    expect(may_log_in(leader, "1", "user:operator"));
    expect_not(may_log_in(leader, "2", "user:dev1"));
    fixture_free(fixture);
}

static void commit_command(struct fixture *fixture, struct command command)
{
    static uint8_t n_commands;
    struct fixture_write write;
    command.key.bytes[sizeof command.key.bytes - 1] = ++n_commands;
    fixture_command(fixture_leader(fixture), &write, &command, 1000);
    fixture_run(fixture, 10);
    expect_eq(write.done, 1);
    expect_eq(write.outcome.error.code, LAPSE_OK, "%s", write.outcome.error.message);
}

Test(replica_space, G8_a_login_is_classified_by_its_account_and_not_by_the_claimed_name)
{
    struct fixture *fixture = three_with_a_past();
    const struct issuer issuer = {.name = slice_str("company"),
                                  .url = slice_str("https://login.example.org"),
                                  .client_id = slice_str("lapse"),
                                  .person.name = slice_str("preferred_username")};
    const struct slice admin = slice_str("user:operator");
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(issuer_encode(&issuer, &bytes)));
    commit_command(
        fixture,
        (struct command){.type = COMMAND_PUT_ISSUER, .principal = admin, .put_issuer.issuer = buf_slice(&bytes)});
    buf_free(&bytes);
    commit_command(fixture, login_command(COMMAND_LOG_IN, "1", "user:alice", ""));
    commit_command(fixture, login_command(COMMAND_LOG_IN, "2", "user:bob", "group:dba"));
    commit_command(fixture, (struct command){.type = COMMAND_SET_ROLES,
                                             .principal = admin,
                                             .set_roles = {.member = slice_str("user:alice"), .roles = ROLE_OPERATOR}});
    struct fixture_node *leader = fixture_leader(fixture);
    run_full(fixture, 500, leader, fixture_follower(fixture));
    expect(may_log_in(leader, "1", "user:renamed"));
    expect_not(may_log_in(leader, "2", "user:alice"));
    expect(may_use_reserve(leader, login_command(COMMAND_RENEW_LOGIN, "2", "user:renamed", "")));
    expect_not(may_use_reserve(leader, login_command(COMMAND_RENEW_LOGIN, "2", "user:renamed", "group:dba")));
    fixture_free(fixture);
}
