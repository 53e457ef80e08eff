#include "tests/sim/workload/workload_enforcement.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"
#include "store/exposures.h"
#include "store/state/limits.h"
#include "tests/sim/node.h"

#define INTERVAL_US (80 * SIM_MILLISECOND)
#define TIMEOUT_MS 1000
#define RECEIPTS_MAX 64u

/* Any outcome is acceptable, except the rejection of a malformed command. */
static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    if (outcome->error.code == LAPSE_INVALID_ARGUMENT) {
        sim_fail(write->owner, "contract", "an enforcement command is invalid: %s", outcome->error.message);
    }
    free(write);
}

static void submit_command(struct sim_node *node, const struct command *command)
{
    struct replica_write *write = mem_calloc(1, sizeof(*write));
    *write = (struct replica_write){.done = on_written, .owner = node->sim, .leader_only = command->principal.len == 0};
    sim_trace(node->sim, node->id, "enforcement", command->type, 0, 0);
    replica_write(node->replica, write, command, TIMEOUT_MS);
}

static void register_instance(struct sim_node *node)
{
    static const char *const scopes[POINT_IDS] = {"*", "db/r0 db/r1", "db/r1 db/r2 db/r4/*", "db/r4/*", "db/r5/x"};
    static const enum termination_mode ends[] = {TERMINATION_ALWAYS, TERMINATION_WHILE_RUNNING, TERMINATION_NONE};
    uint32_t number = (uint32_t)sim_below(node->sim, POINT_IDS);
    char principal[32], locations[32];
    snprintf(locations, sizeof(locations), "%.*s host", (int)strcspn(scopes[number], " "), scopes[number]);
    snprintf(principal, sizeof(principal), "user:ep%u", number);
    struct command command = {
        .type = COMMAND_REGISTER_POINT,
        .principal = slice_str(principal),
        .domains_revision = store_local_domains(replica_store(node->replica))->revision,
        .register_point = {.point = slice_str(principal + strlen("user:")),
                           .scope = slice_str(scopes[number]),
                           .locations = slice_str(locations),
                           .lease_ms = 1500,
                           .max_work_ms = sim_chance(node->sim, 300000) ? LIMIT_MAX_WORK_MS_MIN : 0,
                           .feature_level = nodes_new_level(node->sim),
                           .ends = ends[number % ARRAY_LEN(ends)]}};
    sim_random_bytes(node->sim, command.register_point.instance.bytes, sizeof(command.register_point.instance.bytes));
    sim_random_bytes(node->sim, command.key.bytes, sizeof(command.key.bytes));
    submit_command(node, &command);
}

static void end_instance(struct sim_node *node)
{
    const struct store *store = replica_store(node->replica);
    struct point point;
    if (store_point_at(store, (uint32_t)sim_below(node->sim, store_points(store) + 1), &point)) {
        uint32_t reason = (uint32_t)sim_between(node->sim, POINT_END_LEASE_EXPIRED, POINT_END_LEFT_OPEN);
        submit_command(node, &(struct command){.type = COMMAND_DEREGISTER_POINT,
                                               .deregister_point = {.instance = point.instance, .cause = reason}});
    }
}

/* Submits a command of `principal` whose value is `value`, and frees `value`. */
static void submit_value(struct sim_node *node, struct command command, struct slice principal, struct buf *value)
{
    char name[LIMIT_PRINCIPAL + 1];
    CHECK(slice_to_cstr(principal, name, sizeof(name)));
    command.principal = slice_str(name);
    command.domains_revision = store_local_domains(replica_store(node->replica))->revision;
    command_set_object(&command, buf_slice(value));
    submit_command(node, &command);
    buf_free(value);
}

/* Submits an exposure report for a completed scan. It lists one unverified session if the revocation of a grant is in
 * progress. */
static void report_exposures(struct sim_node *node)
{
    const struct store *store = replica_store(node->replica);
    const uint64_t revision = store_revision(store);
    struct point point;
    struct barrier barrier;
    struct grant grant;
    if (!store_point_at(store, (uint32_t)sim_below(node->sim, store_points(store) + 1), &point)) {
        return;
    }
    struct buf grants, sessions, value;
    buf_init(&grants, LIMIT_OBJECT_BYTES);
    buf_init(&sessions, LIMIT_OBJECT_BYTES);
    buf_init(&value, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&grants);
    if (store_barrier_next_open(store, 0, &barrier) && store_get(store, barrier.grant, &grant) &&
        grant.activated_ms != 0) {
        exposed_grant_put(&writer, FIELD_UNVERIFIED_SESSION_GRANTS, &(struct exposed_grant){.grant = barrier.grant});
        struct unverified_session session = {.grants = buf_slice(&grants)};
        sim_random_bytes(node->sim, session.id.bytes, sizeof(session.id.bytes));
        writer = wire_writer(&sessions);
        unverified_session_put(&writer, FIELD_EXPOSURE_REPORT_SESSIONS, &session);
    }
    writer = wire_writer(&value);
    exposure_report_write(&writer, &(struct exposure_report){.version = revision,
                                                             .revision = revision,
                                                             .scan_revision = revision,
                                                             .sessions = buf_slice(&sessions)});
    buf_free(&grants);
    buf_free(&sessions);
    submit_value(node, (struct command){.type = COMMAND_REPORT_EXPOSURES, .report_exposures.instance = point.instance},
                 point.principal, &value);
}

static void attest_exposure(struct sim_node *node)
{
    const struct store *store = replica_store(node->replica);
    const struct object *object =
        store_object_at(store, OBJECT_EXPOSURE, (uint32_t)sim_below(node->sim, store_exposures_open(store) + 1));
    struct exposure exposure = {0};
    struct buf value;
    if (object == NULL) {
        return;
    }
    CHECK(exposure_read(object->value, &exposure));
    struct command command = {.type = COMMAND_RESOLVE_EXPOSURE,
                              .resolve_exposure = {.id = exposure.id, .reason = slice_str("verified")}};
    sim_random_bytes(node->sim, command.key.bytes, sizeof(command.key.bytes));
    buf_init(&value, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&value);
    exposure_selector_write(
        &writer, &(struct exposure_selector){.resource = slice_str(sim_chance(node->sim, 500000) ? "db/r1" : "")});
    submit_value(node, command, slice_str("user:operator"), &value);
}

/* Submits receipts for open barriers. Until the faults end, some receipts are left for a later command, so that
 * barriers stay open across faults. */
static void submit_receipts(struct sim_node *node)
{
    struct sim *sim = node->sim;
    const struct store *store = replica_store(node->replica);
    struct buf receipts;
    buf_init(&receipts, LIMIT_COMMAND_BYTES);
    uint32_t n = 0;
    struct random_id locked = {{0}};
    for (struct barrier barrier = {0}; store_barrier_next_open(store, barrier.id, &barrier);) {
        struct receipt receipt = {.barrier = barrier.id, .time_ms = store_time_ms(store)};
        for (uint32_t at = 0;
             n < RECEIPTS_MAX && store_barrier_next_waiting(store, barrier.id, &at, &receipt.instance);) {
            if (!sim->healed && sim_chance(sim, 300000)) {
                continue;
            }
            if (!store_barrier_waits_for(store, barrier.id, receipt.instance)) {
                locked = receipt.instance;
            }
            receipt.level = sim_chance(sim, 950000) ? RECEIPT_ENFORCED : RECEIPT_FAILED;
            lapse_result result = receipts_add(&receipts, &receipt);
            CHECK(lapse_is_ok(result));
            n++;
        }
    }
    if (n > 0) {
        submit_command(
            node, &(struct command){.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&receipts)});
    }
    buf_free(&receipts);
    if (!random_id_is_zero(&locked)) { /* The store ignores the receipt of a locked point, which must depart. */
        submit_command(node, &(struct command){.type = COMMAND_DEREGISTER_POINT,
                                               .deregister_point = {.instance = locked, .cause = POINT_END_FENCED}});
    }
}

/* Submits a random enforcement command. Runs on the node's loop. */
static void submit_next(struct sim_node *node, void *arg, uint64_t tag)
{
    (void)arg;
    (void)tag;
    if (!node->sim->healed && sim_chance(node->sim, 150000)) {
        register_instance(node);
    } else if (!node->sim->healed && sim_chance(node->sim, 60000)) {
        end_instance(node);
    } else if (!node->sim->healed && sim_chance(node->sim, 150000)) {
        report_exposures(node);
    } else if (!node->sim->healed && sim_chance(node->sim, 60000)) {
        attest_exposure(node);
    } else if (!node->sim->healed && sim_chance(node->sim, 30000)) {
        const uint64_t revision = sim_below(node->sim, store_revision(replica_store(node->replica)) + 1);
        submit_command(node, &(struct command){.type = COMMAND_RECORD_SETTLED_REVISION,
                                               .record_settled_revision.revision = revision});
    } else {
        submit_receipts(node);
    }
}

static void on_timer(void *arg, uint64_t tag)
{
    struct sim *sim = arg;
    struct sim_node *leader = nodes_leader(sim);
    if (leader != NULL && replica_is_ready(leader->replica)) {
        (void)node_call(leader, submit_next, NULL, 0);
    }
    sim_after(sim, sim_around(sim, INTERVAL_US), on_timer, sim, tag);
}

void enforcement_workload_start(struct sim *sim)
{
    sim_after(sim, INTERVAL_US, on_timer, sim, 0);
}
