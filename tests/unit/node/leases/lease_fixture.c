#include "tests/unit/node/leases/lease_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "store/operations/command_validate.h"
#include "tests/unit/node/exposure_report.h"
#include "tests/unit/unit.h"

#define PING_US (500 * MS)
#define NOWHERE UINT32_MAX

struct world_frame {
    struct world_frame *next;
    int64_t due_us;
    uint64_t from, to, term, incarnation;
    struct buf bytes;
};

int64_t world_clock(const struct world_node *node)
{
    return node->offset_us + node->world->now_us + node->world->now_us * node->drift / 1000;
}

struct world_node *world_leader(struct world *world)
{
    return &world->nodes[world->leader];
}

/* --- The network -------------------------------------------------------------------------------------------------- */

static void post_frame(struct world *world, const struct world_node *from, uint64_t to, struct slice bytes)
{
    struct world_frame *frame = mem_calloc(1, sizeof *frame);
    *frame = (struct world_frame){.from = from->id, .to = to, .term = from->term, .incarnation = from->incarnation};
    int64_t delay_us = world->delay_us_max > 0 && to != from->id
                           ? (int64_t)prng_below(&world->prng, (uint64_t)world->delay_us_max)
                           : 0;
    frame->due_us = world->now_us + delay_us + (to != from->id ? world->delay_us_min : 0);
    buf_init(&frame->bytes, LEASE_FRAME_MAX);
    expect(lapse_is_ok(buf_append(&frame->bytes, bytes.data, bytes.len)));
    frame->next = world->frames;
    world->frames = frame;
}

static void keep_if_gone(struct world_node *node, struct slice bytes)
{
    struct lease_frame frame;
    struct lease_item item;
    expect(lease_frame_decode(bytes, &frame));
    if (frame.kind != LEASE_REPORT || !lease_item_next(&frame.report.items, &item) || item.state != LEASE_GONE)
        return;
    buf_clear(&node->gone);
    expect(lapse_is_ok(buf_append(&node->gone, bytes.data, bytes.len)));
}

static void on_send(void *arg, uint64_t to, struct slice bytes)
{
    struct world_node *node = arg;
    struct world *world = node->world;
    expect(bytes.len <= LEASE_FRAME_MAX);
    node->frames++;
    keep_if_gone(node, bytes);
    if (to != node->id) {
        if (node->cut_off || world->nodes[to - 1].cut_off || prng_chance(&world->prng, world->lose))
            return;
        if (prng_chance(&world->prng, world->repeat))
            post_frame(world, node, to, bytes);
    }
    post_frame(world, node, to, bytes);
}

static void deliver_frame(struct world *world, struct world_frame *frame)
{
    struct world_node *to = &world->nodes[frame->to - 1];
    bool passes = frame->from == frame->to || !(to->cut_off || world->nodes[frame->from - 1].cut_off);
    /* Like the replica, deliver only frames of the receiver's term. */
    if (!passes || frame->term != to->term)
        return;
    struct slice bytes = buf_slice(&frame->bytes);
    if (!lease_frame_for_leader(bytes))
        lease_node_receive(to->node, frame->from, frame->term, bytes, world_clock(to));
    else if (to->leads)
        lease_leader_receive(to->leader, frame->from, frame->incarnation, frame->term, bytes, world_clock(to));
}

static bool deliver_due(struct world *world)
{
    bool any = false;
    struct world_frame **at = &world->frames;
    while (*at != NULL) {
        struct world_frame *frame = *at;
        if (frame->due_us > world->now_us || world->nodes[frame->to - 1].paused) {
            at = &frame->next;
            continue;
        }
        *at = frame->next;
        deliver_frame(world, frame);
        buf_free(&frame->bytes);
        free(frame);
        at = &world->frames;
        any = true;
    }
    return any;
}

/* --- The oracle --------------------------------------------------------------------------------------------------- */

static struct world_point *point_of(struct world *world, const struct random_id *instance)
{
    for (uint32_t i = 0; i < world->n_points; i++) {
        struct random_id id = fixture_random_id(world->points[i].number);
        if (memcmp(&id, instance, sizeof id) == 0)
            return &world->points[i];
    }
    return NULL;
}

static void record_violation(struct world *world, const struct world_point *point, const char *what)
{
    world->violations++;
    if (world->broken == LEASE_BROKEN_NOTHING)
        fprintf(stderr, "at %lld ms: point %llu %s; its lease expires at %lld ms\n", (long long)world->now_us / 1000,
                (unsigned long long)(point != NULL ? point->number : 0), what,
                (long long)(point != NULL ? point->renewed_until_us / 1000 : 0));
}

static void check_over(struct world *world, const struct random_id *instance)
{
    const struct world_point *point = point_of(world, instance);
    if (point != NULL && point->renewed_until_us > world->now_us) /* NULL for instances that a restore registers. */
        record_violation(world, point, "is declared over");
}

static void check_word(struct world *world, const struct world_point *point, uint64_t mark, uint64_t barrier,
                       const char *what)
{
    if (mark < world_barrier(world, barrier).revision)
        record_violation(world, point, what);
}

static void check_receipts(struct world *world, const struct command *command)
{
    struct slice list = command->record_receipts.receipts;
    struct receipt receipt = {0};
    while (receipt_next_instance(&receipt) || receipts_next(&list, &receipt)) {
        const struct world_point *point = point_of(world, &receipt.instance);
        world->receipts[receipt.level]++;
        if (receipt.level == RECEIPT_ENFORCED)
            check_word(world, point, point != NULL ? point->enforced : 0, receipt.barrier, "has not confirmed");
        if (receipt.level == RECEIPT_FAILED)
            check_word(world, point, point != NULL ? point->received : 0, receipt.barrier, "has not received");
    }
}

static void check_proposal(struct world *world, const struct command *command)
{
    if (command->type == COMMAND_RECORD_RECEIPTS)
        check_receipts(world, command);
    else if (command->type == COMMAND_DEREGISTER_POINT && command->deregister_point.cause != POINT_END_LEFT &&
             command->deregister_point.cause != POINT_END_LEFT_OPEN)
        check_over(world, &command->deregister_point.instance);
}

/* --- The log ------------------------------------------------------------------------------------------------------ */

static void append_entry(struct world *world, const struct buf *bytes)
{
    if (world->n_log == world->log_capacity) {
        world->log_capacity = world->log_capacity ? 2 * world->log_capacity : 64;
        world->log = mem_realloc(world->log, world->log_capacity * sizeof *world->log);
    }
    world->log[world->n_log].bytes = *bytes;
    world->log[world->n_log++].time_ms = T0 + world->now_us / 1000;
}

static struct buf encode_command(const struct command *command)
{
    struct buf bytes;
    struct lapse_error error;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = command_validate(command, &error);
    expect(lapse_is_ok(result), "%s", error.message);
    expect(lapse_is_ok(command_encode(command, &bytes)));
    return bytes;
}

void world_commit(struct world *world, const struct command *command)
{
    struct buf bytes = encode_command(command);
    append_entry(world, &bytes);
}

static void on_propose(void *arg, const struct command *command)
{
    struct world_node *node = arg;
    struct world *world = node->world;
    world->proposals++;
    /* A proposal from an earlier term never enters the log, so it is not checked. */
    if (node->term != world->term)
        return;
    check_proposal(world, command);
    if (world->refuse)
        return;
    struct buf bytes = encode_command(command);
    if (world->hold && world->n_held < ARRAY_LEN(world->held))
        world->held[world->n_held++] = bytes;
    else if (world->hold)
        buf_free(&bytes);
    else
        append_entry(world, &bytes);
}

void world_release(struct world *world)
{
    world->hold = false;
    for (uint32_t i = 0; i < world->n_held; i++) {
        struct command command;
        expect(lapse_is_ok(command_decode(buf_slice(&world->held[i]), &command)));
        check_proposal(world, &command); /* A delayed proposal must still be correct when it commits. */
        append_entry(world, &world->held[i]);
    }
    world->n_held = 0;
}

/* Delivers the revisions that the node has applied to its points. */
static void tell_points(struct world *world, const struct world_node *node)
{
    for (uint32_t i = 0; i < world->n_points; i++) {
        struct world_point *point = &world->points[i];
        if (point->node != node->id - 1 || point->stream == NULL || point->deaf || point->silent)
            continue;
        /* A point's cache never regresses, even on a lagging node. */
        if (store_revision(node->store) > point->received)
            point->received = store_revision(node->store);
        if (!point->busy)
            point->enforced = point->received;
        lease_node_ack(node->node, point->stream, point->received, point->enforced);
    }
}

static void apply_entry(struct world *world, struct world_node *node)
{
    bool any = false;
    for (; node->applied < world->n_log && !node->stuck && !node->cut_off && !node->paused; any = true) {
        struct command command;
        uint32_t i = node->applied++;
        expect(lapse_is_ok(command_decode(buf_slice(&world->log[i].bytes), &command)));
        fixture_apply(node->store, command, world->log[i].time_ms);
    }
    if (!any)
        return;
    lease_node_applied(node->node, world_clock(node));
    tell_points(world, node);
}

struct barrier world_barrier(const struct world *world, uint64_t id)
{
    struct barrier barrier = {.id = 0};
    /* Query the node that has applied the most entries. */
    const struct world_node *best = &world->nodes[0];
    for (uint32_t i = 1; i < WORLD_NODES; i++)
        best = world->nodes[i].applied > best->applied ? &world->nodes[i] : best;
    (void)store_barrier_get(best->store, id, &barrier);
    return barrier;
}

void world_report(struct world *world, const struct world_point *point, uint64_t grant)
{
    struct buf report;
    buf_init(&report, LIMIT_EXPOSURE_REPORT_BYTES);
    encode_exposure_report(&report, world->n_log + 2, grant == 0 ? (struct grant_id){{0}} : fixture_id(grant),
                           "pts/3 is still running");
    world_commit(world, &(struct command){.type = COMMAND_REPORT_EXPOSURES,
                                          .principal = slice_str("user:ep"),
                                          .report_exposures = {.instance = fixture_random_id(point->number),
                                                               .report = buf_slice(&report)}});
    buf_free(&report);
}

uint64_t world_revoke(struct world *world)
{
    uint64_t number = ++world->n_grants;
    struct command request = fixture_request(number), approve = fixture_about(COMMAND_APPROVE, number, "user:app1");
    struct command revoke = fixture_about(COMMAND_REVOKE, number, "user:ops");
    struct barrier barrier;
    world_commit(world, &request);
    world_commit(world, &approve);
    world_commit(world, &revoke);
    apply_entry(world, world_leader(world));
    bool found = store_barrier_of(world_leader(world)->store, fixture_id(number), &barrier);
    expect(found);
    return barrier.id;
}

/* --- Nodes -------------------------------------------------------------------------------------------------------- */

static void on_admitted(void *arg, void *owner, uint64_t revision)
{
    struct world_node *node = arg;
    struct world_point *point = owner;
    (void)revision;
    node->admitted++;
    /* A point that the leader has admitted receives the current state, including earlier changes. */
    tell_points(node->world, node);
    expect(point->stream != NULL);
}

static void on_ended(void *arg, void *owner, enum lease_end why)
{
    struct world_node *node = arg;
    struct world_point *point = owner;
    node->ended++;
    node->reason = why;
    if (why != LEASE_END_REPLACED) {
        point->stream = NULL;
        point->node = NOWHERE;
        point->over = true;
    }
}

static void on_progress(void *arg, const struct lease_progress *progress)
{
    struct world_node *node = arg;
    node->progress++;
    node->last_progress = *progress;
    node->first_level = progress->n > 0 ? progress->points[0].level : 0;
}

static int64_t evidence_us(void *arg)
{
    return ((struct world_node *)arg)->evidence_us;
}

static int64_t time_ms(void *arg)
{
    return T0 + ((struct world_node *)arg)->world->now_us / 1000;
}

static const struct lease_node_io node_io = {
    .send = on_send, .on_admitted = on_admitted, .on_ended = on_ended, .on_progress = on_progress};
static const struct lease_leader_io leader_io = {
    .send = on_send, .propose = on_propose, .evidence_us = evidence_us, .time_ms = time_ms};

static void start_node(struct world *world, struct world_node *node)
{
    static const uint64_t ids[] = {1, 2, 3};
    node->incarnation = prng_next(&world->prng) | 1;
    node->node = lease_node_new(node->id, node->incarnation, node->store, world_clock(node), &node_io, node);
    node->leader = lease_leader_new(node->store, world_clock(node), &leader_io, node);
    lease_leader_set_members(node->leader, ids, WORLD_NODES, world_clock(node));
    lease_node_set_term(node->node, node->term, world->leader + 1, world_clock(node));
}

void world_set_members(struct world *world, uint32_t without)
{
    uint64_t ids[WORLD_NODES];
    uint32_t n = 0;
    for (uint32_t i = 0; i < WORLD_NODES; i++) {
        if (i != without)
            ids[n++] = i + 1;
    }
    for (uint32_t i = 0; i < WORLD_NODES; i++) {
        if (!world->nodes[i].cut_off)
            lease_leader_set_members(world->nodes[i].leader, ids, n, world_clock(&world->nodes[i]));
    }
}

static void learn_term(struct world *world, struct world_node *node)
{
    if (node->term == world->term)
        return;
    if (node->leads)
        lease_leader_end(node->leader);
    node->leads = false;
    node->term = world->term;
    lease_node_set_term(node->node, world->term, world->leader + 1, world_clock(node));
}

void world_elect(struct world *world, uint32_t index)
{
    struct world_node *node = &world->nodes[index];
    world->term++;
    world->leader = index;
    expect(!node->cut_off);
    node->stuck = node->paused = false;
    for (uint32_t i = 0; i < WORLD_NODES; i++) {
        if (!world->nodes[i].cut_off && !world->nodes[i].paused)
            learn_term(world, &world->nodes[i]);
    }
    node->leads = true;
    node->ready_at = world->n_log;
    node->evidence_us = INT64_MIN;
    lease_leader_begin(node->leader, world->term, world_clock(node));
}

void world_heal(struct world *world, uint32_t index)
{
    world->nodes[index].cut_off = world->nodes[index].paused = false;
    learn_term(world, &world->nodes[index]);
}

void world_restart(struct world *world, uint32_t index)
{
    struct world_node *node = &world->nodes[index];
    expect(index != world->leader);
    lease_node_free(node->node);
    lease_leader_free(node->leader);
    for (uint32_t i = 0; i < world->n_points; i++) {
        if (world->points[i].node == index) {
            world->points[i].node = NOWHERE;
            world->points[i].stream = NULL;
        }
    }
    node->leads = node->paused = false;
    start_node(world, node);
}

/* Records contact with a majority if most nodes are reachable and in the leader's term. */
static void hear_majority(struct world *world, struct world_node *node)
{
    uint32_t heard = 0;
    for (uint32_t i = 0; i < WORLD_NODES; i++)
        heard += node->id == i + 1 || (!node->cut_off && !world->nodes[i].cut_off && !world->nodes[i].paused &&
                                       world->nodes[i].term == node->term);
    if (heard > WORLD_NODES / 2)
        node->evidence_us = world_clock(node) - world->evidence_age_us;
}

static void flush_node(struct world *world, struct world_node *node)
{
    if (node->paused)
        return;
    apply_entry(world, node);
    lease_node_flush(node->node, world_clock(node));
    if (!node->leads)
        return;
    hear_majority(world, node);
    lease_leader_applied(node->leader, node->applied >= node->ready_at, world_clock(node));
    lease_leader_flush(node->leader, world_clock(node));
}

/* --- Points ------------------------------------------------------------------------------------------------------- */

static void send_ping(struct world *world, struct world_point *point)
{
    struct world_node *node = &world->nodes[point->node];
    uint32_t ttl_ms = lease_node_renew(node->node, point->stream, world_clock(node));
    point->ping_due_us = world->now_us + PING_US;
    /* The point measures its lease on its own clock, starting when it sent the ping, which is now. */
    int64_t until_us = world->now_us + ttl_ms * MS * 1000 / (1000 + point->drift);
    if (ttl_ms > 0 && until_us > point->renewed_until_us)
        point->renewed_until_us = until_us;
}

static void flush_points(struct world *world)
{
    for (uint32_t i = 0; i < world->n_points; i++) {
        struct world_point *point = &world->points[i];
        if (point->stream != NULL && !point->silent && point->ping_due_us <= world->now_us &&
            !world->nodes[point->node].paused)
            send_ping(world, point);
    }
}

void world_disconnect(struct world *world, struct world_point *point)
{
    if (point->stream != NULL) {
        struct world_node *node = &world->nodes[point->node];
        lease_node_close(node->node, point->stream, world_clock(node));
    }
    point->stream = NULL;
    point->node = NOWHERE;
}

void world_connect(struct world *world, struct world_point *point, uint32_t index)
{
    struct world_node *node = &world->nodes[index];
    world_disconnect(world, point);
    point->node = index;
    point->stream = lease_node_open(node->node, fixture_random_id(point->number), point, world_clock(node));
    point->ping_due_us = world->now_us;
}

struct world_point *world_point(struct world *world, uint32_t index)
{
    struct world_point *point = &world->points[world->n_points++];
    char id[16];
    CHECK(world->n_points <= WORLD_POINTS);
    *point = (struct world_point){.number = 100 + world->n_points, .node = NOWHERE};
    point->drift = (int)prng_below(&world->prng, 17) - 8;
    (void)snprintf(id, sizeof id, "p%u", world->n_points);
    struct command command = fixture_register(id, point->number, "db/prod/*");
    command.register_point.feature_level = store_level(world_leader(world)->store);
    world_commit(world, &command);
    world_run(world, 5);
    world_connect(world, point, index);
    for (int i = 0; i < 3000 && point->renewed_until_us == 0; i++)
        world_run(world, 1);
    return point;
}

/* --- Running, setup and teardown ---------------------------------------------------------------------------------- */

void world_run(struct world *world, int64_t ms)
{
    for (int64_t end_us = world->now_us + ms * MS; world->now_us < end_us; world->now_us += MS) {
        /* Frames without delay arrive in the same millisecond, so repeat until none is left. */
        do {
            for (uint32_t i = 0; i < WORLD_NODES; i++)
                flush_node(world, &world->nodes[i]);
        } while (deliver_due(world));
        flush_points(world);
    }
}

int64_t world_wait(struct world *world, uint64_t id, int64_t ms_max)
{
    for (int64_t ms = 0; ms <= ms_max; ms++) {
        if (world_barrier(world, id).done)
            return ms;
        world_run(world, 1);
    }
    return -1;
}

struct world *world_new(uint64_t seed, enum lease_broken broken)
{
    struct world *world = mem_calloc(1, sizeof *world);
    break_leases(broken);
    *world = (struct world){.prng = {seed}, .broken = broken, .now_us = 1000 * MS, .term = 1};
    for (uint32_t i = 0; i < WORLD_NODES; i++) {
        struct world_node *node = &world->nodes[i];
        *node = (struct world_node){.world = world, .id = i + 1, .term = 1, .evidence_us = INT64_MIN};
        node->offset_us = (int64_t)prng_below(&world->prng, 1000000000);
        node->drift = (int)prng_below(&world->prng, 17) - 8;
        node->store = fixture_store(NULL);
        buf_init(&node->gone, LEASE_FRAME_MAX);
        start_node(world, node);
    }
    /* Advance the time until no lease from before the nodes' start could still be valid. */
    world->now_us += 100000 * MS;
    world_elect(world, 0);
    world_run(world, 200);
    return world;
}

void world_free(struct world *world)
{
    struct world_frame *frame;
    while ((frame = world->frames) != NULL) {
        world->frames = frame->next;
        buf_free(&frame->bytes);
        free(frame);
    }
    for (uint32_t i = 0; i < WORLD_NODES; i++) {
        lease_node_free(world->nodes[i].node);
        lease_leader_free(world->nodes[i].leader);
        store_free(world->nodes[i].store);
        buf_free(&world->nodes[i].gone);
    }
    for (uint32_t i = 0; i < world->n_log; i++)
        buf_free(&world->log[i].bytes);
    for (uint32_t i = 0; i < world->n_held; i++)
        buf_free(&world->held[i]);
    free(world->log);
    free(world);
}
