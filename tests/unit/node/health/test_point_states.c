/* Tests the states of enforcement points on three nodes, which exchange their reports on a virtual clock. */
#include <stdio.h>

#include "base/check.h"
#include "base/wire.h"
#include "node/health/point_states.h"
#include "proto/command/epoch.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define NODES 3
#define LEASE_MS 3000
#define START_MS 1000000

static struct store *store;
static int64_t now_ms;
static uint32_t n_observations;
static struct node {
    struct point_states states;
    bool has_stream, receives_pings; /* These apply to all points. */
    int64_t contact_ms;
    const char *problem;
    bool blocks_retention;
    bool sends_no_reports, is_down, lacks_quorum;
} nodes[NODES];

static void register_point(uint32_t number)
{
    char id[16];
    (void)snprintf(id, sizeof id, "edge-%u", number);
    fixture_must(store, fixture_register(id, number, "db/*"), T0 + now_ms - START_MS);
}

static void setup(void)
{
    store = fixture_store(NULL);
    now_ms = START_MS;
    register_point(1);
    nodes[1].has_stream = nodes[1].receives_pings = true;
}

static void teardown(void)
{
    for (int i = 0; i < NODES; i++)
        point_states_free(&nodes[i].states);
    store_free(store);
}

TestSuite(point_states, .init = setup, .fini = teardown);

static bool observe(void *arg, const struct point *point, struct point_contact *contact)
{
    struct node *node = arg;
    (void)point;
    n_observations++;
    node->contact_ms = node->receives_pings ? now_ms : node->contact_ms;
    *contact = (struct point_contact){.node_id = (uint64_t)(node - nodes) + 1, .time_ms = node->contact_ms};
    contact->blocks_retention = node->blocks_retention;
    CHECK(slice_to_cstr(slice_str(node->problem), contact->problem, sizeof contact->problem));
    return node->has_stream;
}

static struct point_states_input input_of(struct node *node)
{
    struct point_states_input input = {.store = store,
                                       .now_ms = now_ms,
                                       .cluster_time_ms = T0 + now_ms - START_MS,
                                       .has_quorum = !node->lacks_quorum,
                                       .observe = observe,
                                       .arg = node};
    for (int i = 0; i < NODES; i++)
        if (&nodes[i] != node && !nodes[i].is_down)
            input.peers[input.n_peers++] = (uint64_t)i + 1;
    return input;
}

static void run_for(int64_t ms)
{
    for (; ms > 0; ms -= POINT_STATES_ROUND_MS) {
        now_ms += POINT_STATES_ROUND_MS;
        for (int from = 0; from < NODES; from++) {
            const struct point_states_input input = input_of(&nodes[from]);
            struct buf report;
            buf_init(&report, POINT_STATES_REPORT_BYTES);
            if (!nodes[from].is_down)
                (void)point_states_scan(&nodes[from].states, &input, &report);
            for (int to = 0; to < NODES && report.len > 0 && !nodes[from].sends_no_reports; to++)
                if (to != from)
                    point_states_receive(&nodes[to].states, store, (uint64_t)from + 1, buf_slice(&report), now_ms);
            buf_free(&report);
        }
    }
}

static struct point_status status_at(int node)
{
    const struct point_states_input input = input_of(&nodes[node]);
    struct point point;
    CHECK(store_point_at(store, 0, &point));
    return point_states_get(&nodes[node].states, &input, &point);
}

static void expect_everywhere(enum contact_state state, uint64_t node_id)
{
    for (int i = 0; i < NODES; i++) {
        expect_eq(status_at(i).state, state, "node %d", i + 1);
        expect_eq(status_at(i).contact.node_id, node_id, "node %d", i + 1);
        expect_eq(nodes[i].states.tally.in_state[state], store_points(store), "node %d", i + 1);
    }
}

Test(point_states, a_frozen_or_dead_point_is_silent_at_every_node_within_two_leases)
{
    for (int is_dead = 0; is_dead < 2; is_dead++) {
        nodes[1].has_stream = nodes[1].receives_pings = true;
        run_for(2 * LEASE_MS);
        expect_everywhere(POINT_CONNECTED, 2);
        nodes[1].receives_pings = false;
        nodes[1].has_stream = !is_dead;
        run_for(LEASE_MS);
        expect_everywhere(POINT_CONNECTED, 2);
        run_for(LEASE_MS);
        expect_everywhere(POINT_SILENT, 2);
        expect_str_eq(nodes[0].states.tally.with[POINT_IS_SILENT].named[0].id, "edge-1");
    }
}

Test(point_states, the_placeholder_of_a_restore_is_not_counted_as_silent)
{
    const struct command restore = {
        .type = COMMAND_BEGIN_EPOCH,
        .begin_epoch = {.epoch = epoch_after(store_epoch(store), 0, 1), .reason = slice_str("restored")}};
    const struct point_culprits *silent = &nodes[0].states.tally.with[POINT_IS_SILENT];
    fixture_must(store, restore, T0);
    nodes[1].has_stream = nodes[1].receives_pings = false;
    run_for(2 * LIMIT_LEASE_MS_MAX);
    expect_eq(store_points(store), 2);
    expect_eq(silent->n, 1);
    expect_str_eq(silent->named[0].id, "edge-1");
}

Test(point_states, the_old_stream_of_a_point_that_has_moved_does_not_count)
{
    nodes[1].problem = "old problem";
    run_for(LEASE_MS);
    expect_str_eq(status_at(0).contact.problem, "old problem");
    expect_eq(nodes[0].states.tally.with[POINT_CANNOT_SERVE].n, 1);
    nodes[1].receives_pings = false;
    nodes[2].has_stream = nodes[2].receives_pings = true;
    run_for(LEASE_MS);
    for (int round = 0; round < 100; round++) {
        run_for(POINT_STATES_ROUND_MS);
        expect_everywhere(POINT_CONNECTED, 3);
        expect_eq(nodes[1].states.tally.with[POINT_CANNOT_SERVE].n, 0);
    }
}

Test(point_states, a_point_that_stays_in_contact_but_never_finishes_synchronizing_cannot_serve)
{
    const struct point_culprits *culprits = &nodes[0].states.tally.with[POINT_CANNOT_SERVE];
    struct command command = fixture_register("loading", 2, "db/*");
    command.register_point.synchronizing = true;
    fixture_must(store, command, T0);
    run_for(POINT_STATES_SYNCHRONIZING_MS - LEASE_MS);
    expect_eq(nodes[0].states.tally.in_state[POINT_SYNCHRONIZING], 1);
    expect_eq(culprits->n, 0);
    run_for(2 * LEASE_MS);
    expect_eq(culprits->n, 1);
    expect_str_eq(culprits->named[0].id, "loading");
}

static void expect_blocking_points(uint32_t n)
{
    for (int i = 0; i < NODES; i++)
        expect_eq(nodes[i].states.tally.with[POINT_BLOCKS_RETENTION].n, n, "node %d", i + 1);
}

Test(point_states, G8_every_node_names_a_point_that_blocks_retention_for_minutes)
{
    for (int round = 0; round < 2; round++) {
        nodes[1].blocks_retention = true;
        run_for(POINT_STATES_UNCONFIRMED_MS - LEASE_MS);
        expect_blocking_points(0);
        run_for(2 * LEASE_MS);
        expect_blocking_points(1);
        expect_str_eq(nodes[0].states.tally.with[POINT_BLOCKS_RETENTION].named[0].id, "edge-1");
        nodes[1].blocks_retention = false;
        run_for(LEASE_MS);
        expect_blocking_points(0);
    }
}

Test(point_states, a_point_is_unknown_while_a_node_that_may_serve_it_does_not_report)
{
    nodes[1].sends_no_reports = true;
    run_for(3 * LEASE_MS);
    expect_eq(status_at(0).state, POINT_UNKNOWN);
    expect_eq(nodes[0].states.tally.with[POINT_IS_UNKNOWN].n, 1);
    nodes[1].is_down = nodes[0].lacks_quorum = true;
    run_for(LEASE_MS);
    expect_eq(status_at(0).state, POINT_UNKNOWN);
    expect_eq(status_at(2).state, POINT_SILENT);
    nodes[2].lacks_quorum = true;
    run_for(LEASE_MS);
    expect_eq(status_at(2).state, POINT_SILENT, "only a contact ends the silence");
}

Test(point_states, a_restarted_node_never_reports_a_connected_point_as_silent)
{
    run_for(10 * LEASE_MS);
    for (int delay = 0; delay < 5; delay++) {
        point_states_free(&nodes[2].states);
        memset(&nodes[2].states, 0, sizeof nodes[2].states);
        for (int round = 0; round < 21; round++) {
            run_for(POINT_STATES_ROUND_MS);
            expect(status_at(2).state != POINT_SILENT);
        }
        expect_everywhere(POINT_CONNECTED, 2);
    }
}

Test(point_states, G8_a_round_examines_one_slice_of_a_large_fleet)
{
    char longest[LIMIT_POINT_PROBLEM + 1] = "";
    memset(longest, 'x', LIMIT_POINT_PROBLEM);
    nodes[1].problem = longest;
    nodes[1].blocks_retention = true;
    for (uint32_t i = 2; i <= 3 * POINT_STATES_SLICE; i++)
        register_point(i);
    for (int round = 0; round < 60; round++) {
        n_observations = 0;
        run_for(POINT_STATES_ROUND_MS);
        expect(n_observations <= NODES * POINT_STATES_SLICE);
    }
    expect_everywhere(POINT_CONNECTED, 2);
    expect_eq(nodes[0].states.tally.with[POINT_CANNOT_SERVE].n, 3 * POINT_STATES_SLICE);
}

Test(point_states, a_malformed_report_changes_nothing)
{
    char too_long[LIMIT_POINT_PROBLEM + 2] = "";
    const char *const problems[] = {"two\nlines", "\xff", memset(too_long, 'x', LIMIT_POINT_PROBLEM + 1)};
    struct point point;
    struct buf report;
    run_for(LEASE_MS);
    CHECK(store_point_at(store, 0, &point));
    buf_init(&report, POINT_STATES_REPORT_BYTES);
    struct wire_writer writer = wire_writer(&report);
    for (size_t i = 0; i < ARRAY_LEN(problems); i++) {
        const size_t mark = wire_begin(&writer, 2);
        wire_put_uint(&writer, 1, point.revision);
        wire_put_bytes(&writer, 4, slice_str(problems[i]));
        wire_end(&writer, mark);
    }
    for (size_t len = 0; len <= report.len; len++)
        point_states_receive(&nodes[0].states, store, 3, slice_of(report.data, len), now_ms + 1);
    expect_eq(status_at(0).contact.node_id, 2);
    buf_free(&report);
}
