/* Tests of the audit database's signed heads and its signing key. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/audit/audit_sign.h"
#include "node/audit/db/audit_db.h"
#include "node/audit/limits.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/unit.h"

static struct audit_claim claim_of(struct audit_node *node)
{
    struct audit_claim claim;
    struct blob *head = audit_head(node->audit);
    expect(lapse_is_ok(audit_head_read(blob_slice(head), slice_str("test-1"), &claim, NULL)));
    blob_unref(head);
    return claim;
}

static enum audit_head_verdict check_head(struct audit_node *node, const struct audit_claim *claim, uint64_t up_to)
{
    struct audit_job job;
    audit_job_init(&job, AUDIT_CHECK);
    job.claim = *claim;
    job.epoch = AUDIT_EPOCH;
    job.up_to = up_to;
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
    audit_job_clear(&job);
    return job.verdict;
}

Test(audit, a_returned_head_is_compared_with_the_local_records)
{
    struct audit_world *world = world_with(500);
    struct audit_node *node = &world->nodes[0];
    audit_node_start(world, 0, 0);
    audit_node_deliver(node, 100);
    WAIT_UNTIL(audit_head_revision(node->audit) > 0);
    struct audit_claim claim = claim_of(node), other;
    audit_node_deliver(node, 500);
    WAIT_UNTIL(has_all(node, 500));
    expect_eq(check_head(node, &claim, 400), AUDIT_AGREES);
    expect_eq(check_head(node, &claim, claim.revision), AUDIT_AGREES);
    expect_eq(check_head(node, &claim, claim.revision - 1), AUDIT_ROLLBACK,
              "the record was signed, but is now missing");
    other = claim;
    other.hash[5] ^= 1;
    expect_eq(check_head(node, &other, 400), AUDIT_FORGED);
    other = claim;
    other.signature[5] ^= 1;
    expect_eq(check_head(node, &other, 400), AUDIT_FORGED);
    audit_world_free(world);
}

/* Simulates a node whose disk, including its key, was rolled back and whose history then diverged. */
Test(audit, a_head_of_another_history_is_a_rollback)
{
    struct audit_world *world = world_with(300), *fork = audit_world_new();
    char command[256];
    const struct grant grant = {.id = chain_grant_id(3), .state = GRANT_ACTIVE, .subject = slice_str("user:mallory")};
    struct event_message words = {.type = 3, .grant = &grant, .actor = slice_str("user:mallory")};
    chain_grow(&fork->chain, 50);
    chain_add(&fork->chain, &words);
    chain_grow(&fork->chain, 300);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], 300);
    WAIT_UNTIL(has_all(&world->nodes[0], 300) && audit_head_revision(world->nodes[0].audit) > 0);
    struct audit_job job;
    audit_job_init(&job, AUDIT_HEAD);
    audit_node_run_job(&world->nodes[0], &job);
    expect_eq(job.revision, 300);
    /* The head is the first field of a HeadResponse: a tag, then a two-byte length. */
    struct audit_claim claim;
    struct slice head =
        slice_of(job.response.data + 3, (job.response.data[1] & 0x7f) | (size_t)job.response.data[2] << 7);
    expect(lapse_is_ok(audit_head_read(head, slice_str("test-1"), &claim, NULL)));
    audit_job_clear(&job);
    (void)snprintf(command, sizeof command, "cp %s/audit.key %s", world->nodes[0].dir, fork->nodes[0].dir);
    expect_eq(system(command), 0);
    audit_node_start(fork, 0, 0);
    chain_grow(&fork->chain, 400);
    audit_node_deliver(&fork->nodes[0], 400);
    WAIT_UNTIL(has_all(&fork->nodes[0], 400));
    expect_eq(check_head(&fork->nodes[0], &claim, 400), AUDIT_ROLLBACK);
    expect_eq(check_head(&fork->nodes[0], &claim, 200), AUDIT_ROLLBACK);
    claim.epoch--;
    expect_eq(check_head(&fork->nodes[0], &claim, 400), AUDIT_FORGED);
    audit_world_free(fork);
    audit_world_free(world);
}

Test(audit, nodes_learn_each_others_keys_and_accept_each_others_heads)
{
    struct audit_world *world = world_with(200);
    for (uint32_t i = 0; i < 2; i++) {
        audit_node_start(world, i, 0);
        audit_node_deliver(&world->nodes[i], 200);
        WAIT_UNTIL(audit_head_revision(world->nodes[i].audit) > 0);
    }
    struct audit_claim claim = claim_of(&world->nodes[0]);
    chain_grow(&world->chain, 300); /* Adds a point's registration after the signed head. */
    for (uint32_t i = 0; i < 2; i++)
        audit_node_deliver(&world->nodes[i], 300);
    expect_eq(check_head(&world->nodes[1], &claim, 300), AUDIT_UNKNOWN, "its key is not known yet");
    audit_connect(world);
    WAIT_UNTIL(audit_number(&world->nodes[1], AUDIT_CATALOG, "SELECT count(*) FROM keys") == 1);
    WAIT_UNTIL(has_all(&world->nodes[1], 300));
    expect_eq(check_head(&world->nodes[1], &claim, 300), AUDIT_AGREES);
    audit_world_free(world);
}

/* Runs `script` with $D set to the first node's directory, then opens the audit log there. */
static lapse_result open_after(struct audit_world *world, const char *script, struct lapse_error *error)
{
    struct audit *audit = NULL;
    char command[512];
    const struct audit_handler handler = {.send = NULL};
    const struct audit_options options = {.dir = world->nodes[0].dir, .cluster = "test-1", .node_id = 1};
    (void)snprintf(command, sizeof command, "D=%s; %s", world->nodes[0].dir, script);
    expect_eq(system(command), 0);
    lapse_result result = audit_open(&options, &handler, NULL, &audit, error);
    if (lapse_is_ok(result))
        audit_close(audit);
    return result;
}

static void must_refuse_key(const char *script, const char *what)
{
    struct audit_world *world = world_with(1);
    struct lapse_error error = {.message = ""};
    expect_eq(open_after(world, script, &error).code, LAPSE_FAILED_PRECONDITION, "%s", script);
    expect(strstr(error.message, "audit.key") != NULL && strstr(error.message, what) != NULL, "%s", error.message);
    audit_world_free(world);
}

Test(audit, an_invalid_key_fails_the_start_with_the_cause)
{
    must_refuse_key("echo no key > $D/audit.key; chmod 600 $D/audit.key", "away so that a new key is generated");
    must_refuse_key("mkdir $D/audit.key", "is not a regular file");
    /* An encrypted key is rejected, because no passphrase can be entered at startup. */
    must_refuse_key("openssl genpkey -algorithm ed25519 -aes256 -pass pass:x -out $D/audit.key; chmod 600 $D/audit.key",
                    "away so that a new key is generated");
}

Test(audit, a_key_readable_by_others_fails_the_start_with_the_cause)
{
    must_refuse_key("openssl genpkey -algorithm ed25519 -out $D/audit.key; chmod 644 $D/audit.key", "chmod 600");
    must_refuse_key("openssl genpkey -algorithm ed25519 -out $D/audit.key; chmod 640 $D/audit.key", "chmod 600");
}

Test(audit, the_public_key_that_auditors_collect_is_that_of_the_key)
{
    struct audit_world *world = world_with(1);
    struct lapse_error error = {.message = ""};
    char command[512];
    expect(lapse_is_ok(open_after(world, "umask 0; echo old > $D/audit.key.new; chmod 666 $D/audit.key.new", &error)),
           "%s", error.message);
    expect(lapse_is_ok(open_after(world, "test $(stat -c %a $D/audit.key) = 600 && rm $D/audit.key", &error)), "%s",
           error.message);
    (void)snprintf(command, sizeof command, "cd %s && openssl pkey -in audit.key -pubout | cmp - audit.pub",
                   world->nodes[0].dir);
    expect_eq(system(command), 0, "audit.pub is not that of audit.key");
    audit_world_free(world);
}

/* --- Untrusted data ----------------------------------------------------------------------------------------------- */

/* Returns the revision of the signed head at the end of an evidence response. */
static uint64_t signed_now(struct audit_node *node)
{
    struct audit_job job;
    const struct grant_id id = chain_grant_id(1);
    audit_job_init(&job, AUDIT_EVIDENCE);
    memcpy(job.filter.grant, &id, sizeof id);
    audit_node_run_job(node, &job);
    expect_eq(job.error.code, LAPSE_OK, "%s", job.error.message);
    audit_job_clear(&job);
    return job.revision;
}

/* An attacker with access to a stopped node's disk appends a record. The Raft log never contained it, so the node must
 * not sign it. */
Test(audit, signs_no_record_of_an_earlier_run_before_the_log_confirms_it)
{
    struct audit_world *world = world_with(200);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], 200);
    WAIT_UNTIL(has_all(&world->nodes[0], 200));
    audit_node_stop(&world->nodes[0]);
    audit_node_start(world, 0, 150);
    audit_node_deliver(&world->nodes[0], 160);
    uint64_t signed_to = 0;
    WAIT_UNTIL((signed_to = signed_now(&world->nodes[0])) >= 160);
    expect_eq(signed_to, 160u, "record %llu was signed", (unsigned long long)signed_to);
    expect_eq(audit_head_revision(world->nodes[0].audit), 0u);
    audit_node_deliver(&world->nodes[0], 200);
    WAIT_UNTIL(signed_now(&world->nodes[0]) == 200);
    audit_world_free(world);
}

Test(audit, a_node_that_keeps_generating_keys_evicts_no_keys_of_others)
{
    struct audit_world *world = world_with(20);
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], 20);
    WAIT_UNTIL(has_all(&world->nodes[0], 20));
    audit_node_stop(&world->nodes[0]);
    struct audit_db *db = NULL;
    struct lapse_error error;
    struct audit_catalog_key keys[LIMIT_AUDIT_KEYS];
    uint8_t key[AUDIT_KEY_BYTES] = {0};
    uint32_t n = 0;
    expect(lapse_is_ok(audit_db_open(world->nodes[0].dir, AUDIT_DB_WRITE, 1000, &db, &error)), "%s", error.message);
    for (uint32_t i = 0; i < 200; i++) {
        key[0] = (uint8_t)i;
        expect(lapse_is_ok(audit_catalog_put_key(&db->catalog, 2, key, &error)));
    }
    key[1] = 1;
    expect(lapse_is_ok(audit_catalog_put_key(&db->catalog, 3, key, &error)));
    expect(lapse_is_ok(audit_catalog_keys(&db->catalog, keys, &n, &error)));
    expect_eq(n, LIMIT_AUDIT_KEYS_PER_NODE + 1);
    expect_eq(keys[n - 1].node_id, 3u);
    audit_db_close(db);
    audit_world_free(world);
}

/* The file is replaced by an older copy, as from a backup. Missing records are fetched from other nodes, and existing
 * ones are compared. */
Test(audit, a_rolled_back_file_is_filled_again)
{
    struct audit_world *world = world_with(400);
    char command[256];
    audit_node_start(world, 0, 0);
    audit_node_deliver(&world->nodes[0], 100);
    WAIT_UNTIL(has_all(&world->nodes[0], 100));
    audit_node_stop(&world->nodes[0]);
    (void)snprintf(command, sizeof command, "cp -r %s/audit %s/old", world->nodes[0].dir, world->nodes[0].dir);
    expect_eq(system(command), 0);
    audit_node_start(world, 0, 100);
    audit_node_deliver(&world->nodes[0], 300);
    WAIT_UNTIL(has_all(&world->nodes[0], 300));
    audit_node_stop(&world->nodes[0]);
    (void)snprintf(command, sizeof command, "cd %s && rm -r audit && mv old audit", world->nodes[0].dir);
    expect_eq(system(command), 0);
    audit_node_start(world, 0, 250);
    audit_node_deliver(&world->nodes[0], 400);
    WAIT_UNTIL(audit_now(&world->nodes[0]).newest == 400);
    expect_eq(audit_now(&world->nodes[0]).revision, 100u, "the revisions in between are a known gap");
    audit_node_start(world, 1, 0);
    audit_node_deliver(&world->nodes[1], 400);
    audit_connect(world);
    WAIT_UNTIL(has_all(&world->nodes[0], 400));
    expect_eq(audit_now(&world->nodes[0]).corrupt, 0u);
    audit_world_free(world);
}
