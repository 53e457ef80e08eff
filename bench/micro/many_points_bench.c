/* Simulates three nodes with the maximum number of enforcement points. Real stores, lease_nodes and lease_leaders run
 * on one thread, with simulated points, network, log and time. It uses no sockets.
 *
 *   many-points-bench [POINTS]
 *
 * For each phase it prints the leader's CPU time in its store, its lease_leader and its lease_node (without pings), and
 * its longest loop iteration. It is also a test: it aborts if a point wrongly loses its lease, or if a receipt is wrong
 * or missing. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/queue.h>
#include <time.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "node/leases/lease_frame.h"
#include "node/leases/lease_leader.h"
#include "proto/command/levels.h"
#include "proto/grant/hash.h"

#define START_MS 1767225600000LL
#define NODES 3u
#define LEASE_MS 15000u
#define TURN_MS 10
/* Number of points that act in one loop iteration. It is the number of messages that a node's network thread can
 * deliver to its core thread in that time. */
#define POINTS_A_TURN 2048u

struct message {
    STAILQ_ENTRY(message) next;
    const struct node *from; /* The node that sent the message; NULL for a log entry. */
    uint64_t term;
    int64_t time_ms;
    size_t len;
    uint8_t bytes[];
};

struct node {
    uint64_t id;
    bool is_dead;
    struct store *store;
    struct lease_node *leases;
    struct lease_leader *leader;
    STAILQ_HEAD(inbox, message) inbox;
};

struct simulated_point {
    struct node *node;
    struct lease_stream *stream;
    bool is_admitted, is_stopped;
    uint64_t confirmed;
    int64_t ping_us, lease_expiry_us;
};

static struct {
    struct node nodes[NODES], *leader;
    struct simulated_point *points;
    uint32_t n_points, n_registered, next_point;
    uint32_t n_concerned;             /* The first `n_concerned` points confirm the newest barrier. */
    uint64_t term, n_grants, barrier; /* The current term, the number of grants so far, and the newest barrier. */
    int64_t now_us;
    /* The leader's figures since the previous row of the table. */
    struct figures {
        int64_t store_ns, leader_ns, node_ns, longest_ns;
        uint64_t commands, log_bytes, receipts_told;
    } figures;
} world = {.now_us = 1000000};

static int64_t cpu_ns(void)
{
    struct timespec now;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now) == 0);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

static struct random_id instance_of(uint32_t i)
{
    struct random_id id = {{0}};
    /* Real IDs are random. The second word lets point_of find the point. */
    const uint32_t words[] = {(uint32_t)hash_chain(0, &i, sizeof i), i, 1};
    memcpy(id.bytes, words, sizeof words);
    return id;
}

static struct simulated_point *point_of(struct random_id instance)
{
    uint32_t i;
    memcpy(&i, instance.bytes + sizeof i, sizeof i);
    CHECK(i < world.n_points);
    return &world.points[i];
}

/* --- network and log ---------------------------------------------------------------------------------------------- */

static int64_t time_ms(void *arg)
{
    (void)arg;
    return START_MS + world.now_us / 1000;
}

static int64_t evidence_us(void *arg)
{
    (void)arg;
    return world.now_us;
}

static void send_bytes(void *from, uint64_t to, struct slice bytes)
{
    if (world.nodes[to - 1].is_dead)
        return;
    struct message *message = mem_alloc(sizeof *message + bytes.len);
    *message = (struct message){.from = from, .term = world.term, .time_ms = time_ms(NULL), .len = bytes.len};
    memcpy(message->bytes, bytes.data, bytes.len);
    STAILQ_INSERT_TAIL(&world.nodes[to - 1].inbox, message, next);
}

static void commit_command(struct command command)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    command.domains_revision = store_local_domains(world.leader->store)->revision;
    CHECK(lapse_is_ok(command_encode(&command, &bytes)));
    for (uint64_t id = 1; id <= NODES; id++)
        send_bytes(NULL, id, buf_slice(&bytes));
    world.figures.commands++;
    world.figures.log_bytes += bytes.len;
    buf_free(&bytes);
}

/* Commits a proposal of the leader, after verifying its claims about points. */
static void commit_proposal(void *arg, const struct command *command)
{
    struct slice receipts =
        command->type == COMMAND_RECORD_RECEIPTS ? command->record_receipts.receipts : (struct slice){0};
    struct receipt receipt = {0};
    (void)arg;
    while (receipt_next_instance(&receipt) || receipts_next(&receipts, &receipt)) {
        const struct simulated_point *point = point_of(receipt.instance);
        CHECK(receipt.level == RECEIPT_ENFORCED ? point->confirmed >= receipt.barrier
                                                : point->is_stopped && point->lease_expiry_us <= world.now_us);
    }
    CHECK(command->type != COMMAND_DEREGISTER_POINT ||
          point_of(command->deregister_point.instance)->lease_expiry_us <= world.now_us);
    commit_command(*command);
}

static void on_event(void *node, const struct store_event *event)
{
    if (node != world.leader)
        return;
    if (event->type == STORE_EVENT_REVOKED)
        world.barrier = event->revision;
    struct wire_field receipt;
    for (struct slice rest = event->receipts; wire_take(&rest, &receipt);)
        world.figures.receipts_told++;
}

static void on_admitted(void *arg, void *owner, uint64_t revision)
{
    (void)arg, (void)revision;
    ((struct simulated_point *)owner)->is_admitted = true;
}

static void on_ended(void *arg, void *owner, enum lease_end why)
{
    struct simulated_point *point = owner;
    (void)arg, (void)why;
    CHECK(point->is_stopped);
    point->stream = NULL;
}

static void on_progress(void *arg, const struct lease_progress *progress)
{
    (void)arg, (void)progress;
}

/* --- One iteration of each loop ----------------------------------------------------------------------------------- */

static void run_node(struct node *node)
{
    int64_t store_ns = 0, leader_ns = 0, from_ns, began_ns = cpu_ns();
    for (struct message *message; (message = STAILQ_FIRST(&node->inbox)) != NULL; free(message)) {
        const struct slice bytes = slice_of(message->bytes, message->len);
        STAILQ_REMOVE_HEAD(&node->inbox, next);
        from_ns = cpu_ns();
        if (message->from == NULL) {
            struct command command;
            struct store_outcome outcome;
            CHECK(lapse_is_ok(command_decode(bytes, &command)));
            store_apply(node->store, &command, message->time_ms, on_event, node, &outcome);
            if (outcome.error.code != LAPSE_OK)
                check_failed(outcome.error.message, __FILE__, __LINE__);
            store_ns += cpu_ns() - from_ns;
        } else if (lease_frame_for_leader(bytes)) {
            lease_leader_receive(node->leader, message->from->id, 1, message->term, bytes, world.now_us);
            leader_ns += cpu_ns() - from_ns;
        } else {
            lease_node_receive(node->leases, message->from->id, message->term, bytes, world.now_us);
        }
    }
    lease_node_applied(node->leases, world.now_us);
    lease_node_flush(node->leases, world.now_us);
    from_ns = cpu_ns();
    lease_leader_applied(node->leader, true, world.now_us);
    lease_leader_flush(node->leader, world.now_us);
    leader_ns += cpu_ns() - from_ns;
    if (node != world.leader)
        return;
    world.figures.store_ns += store_ns;
    world.figures.leader_ns += leader_ns;
    int64_t turn_ns = cpu_ns() - began_ns;
    world.figures.node_ns += turn_ns - store_ns - leader_ns;
    world.figures.longest_ns = max_i64(world.figures.longest_ns, turn_ns);
}

static void run_point(uint32_t i)
{
    struct simulated_point *point = &world.points[i];
    if (point->is_stopped)
        return;
    /* The lease must be renewed before it expires, or the point would deny all access. */
    CHECK(point->lease_expiry_us == 0 || point->lease_expiry_us > world.now_us);
    for (uint32_t k = i; point->node == NULL || point->node->is_dead; k += 1 + i / NODES % 2) {
        point->node = &world.nodes[k % NODES];
        point->is_admitted = false;
        if (!point->node->is_dead)
            point->stream = lease_node_open(point->node->leases, instance_of(i), point, world.now_us);
    }
    if (!point->is_admitted)
        return;
    if (i < world.n_concerned && point->confirmed < world.barrier &&
        store_revision(point->node->store) >= world.barrier) {
        point->confirmed = world.barrier;
        lease_node_ack(point->node->leases, point->stream, world.barrier, world.barrier);
    }
    uint32_t ttl_ms =
        point->ping_us > world.now_us ? 0 : lease_node_renew(point->node->leases, point->stream, world.now_us);
    if (ttl_ms > 0) {
        point->lease_expiry_us = world.now_us + ttl_ms * 1000ll;
        point->ping_us = world.now_us + ttl_ms * 1000ll / 3;
    }
}

static void run_for(int64_t ms)
{
    for (; ms > 0; ms -= TURN_MS) {
        world.now_us += TURN_MS * 1000;
        for (uint32_t i = 0; i < NODES; i++)
            if (!world.nodes[i].is_dead)
                run_node(&world.nodes[i]);
        for (uint32_t n = 0; n < POINTS_A_TURN && n < world.n_registered; n++)
            run_point(world.next_point++ % world.n_registered);
        /* A single affected point responds immediately, without waiting for its turn among the idle points. */
        if (world.n_concerned == 1)
            run_point(0);
    }
}

/* --- Phases ------------------------------------------------------------------------------------------------------- */

static void print_figures(const char *what)
{
    const struct figures *figures = &world.figures;
    printf("| %s | %.0f | %.0f | %.0f | %.0f | %llu | %llu |\n", what, (double)figures->store_ns / 1e6,
           (double)figures->leader_ns / 1e6, (double)figures->node_ns / 1e6, (double)figures->longest_ns / 1e6,
           (unsigned long long)figures->commands, (unsigned long long)figures->log_bytes / 1000);
    fflush(stdout);
    world.figures = (struct figures){0};
}

static void elect_leader(struct node *leader)
{
    if (world.leader != NULL)
        lease_leader_end(world.leader->leader);
    world.leader = leader;
    lease_leader_begin(leader->leader, ++world.term, world.now_us);
    for (uint32_t i = 0; i < NODES; i++)
        lease_node_set_term(world.nodes[i].leases, world.term, leader->id, world.now_us);
}

static void start_cluster(void)
{
    static const struct lease_node_io node_io = {
        .send = send_bytes, .on_admitted = on_admitted, .on_ended = on_ended, .on_progress = on_progress};
    static const struct lease_leader_io leader_io = {
        .send = send_bytes, .propose = commit_proposal, .evidence_us = evidence_us, .time_ms = time_ms};
    static const uint64_t ids[NODES] = {1, 2, 3};
    static const struct {
        const char *member;
        uint32_t roles;
    } bindings[] = {{"user:dev1", ROLE_REQUESTER}, {"user:lead", ROLE_APPROVER}, {"user:gate*", ROLE_ENFORCER}};
    for (uint32_t i = 0; i < NODES; i++) {
        struct node *node = &world.nodes[i];
        *node = (struct node){.id = ids[i], .store = store_new(NULL)};
        STAILQ_INIT(&node->inbox);
        node->leases = lease_node_new(node->id, 1, node->store, world.now_us, &node_io, node);
        node->leader = lease_leader_new(node->store, world.now_us, &leader_io, node);
        lease_leader_set_members(node->leader, ids, NODES, world.now_us);
    }
    elect_leader(&world.nodes[0]);
    const struct slice admin = slice_str("user:ops");
    commit_command((struct command){
        .type = COMMAND_INIT,
        .init = {.epoch = 1, .feature_level = LEVEL_OLDEST, .cluster = slice_str("bench"), .first_operator = admin}});
    run_for(TURN_MS);
    for (size_t i = 0; i < ARRAY_LEN(bindings); i++)
        commit_command(
            (struct command){.type = COMMAND_SET_ROLES,
                             .principal = admin,
                             .set_roles = {.member = slice_str(bindings[i].member), .roles = bindings[i].roles}});
    run_for(TURN_MS);
}

/* Registers the points. Each guards a common subtree and its own host. */
static void register_points(void)
{
    for (uint32_t i = 0; i < world.n_points; i++) {
        char id[32], principal[32], scope[64];
        (void)snprintf(id, sizeof id, "host-%08x", i * 0x9E3779B1u);
        (void)snprintf(principal, sizeof principal, "user:gate%u", i / LIMIT_POINTS_PER_PRINCIPAL);
        (void)snprintf(scope, sizeof scope, "fleet/* ssh/host-%u", i);
        commit_command((struct command){.type = COMMAND_REGISTER_POINT,
                                        .principal = slice_str(principal),
                                        .register_point = {.point = slice_str(id),
                                                           .instance = instance_of(i),
                                                           .scope = slice_str(scope),
                                                           .lease_ms = LEASE_MS,
                                                           .ends = TERMINATION_ALWAYS,
                                                           .feature_level = level_newest()}});
        if (i % 256 == 255 || i + 1 == world.n_points) {
            run_for(TURN_MS);
            world.n_registered = i + 1;
        }
    }
    run_for(2000);
    for (uint32_t i = 0; i < world.n_points; i++)
        CHECK(world.points[i].lease_expiry_us > world.now_us);
}

/* Creates and revokes a grant, and returns the barrier's ID. A node follows the barrier, as it does for a waiting
 * caller. */
static uint64_t revoke_grant(const char *resource)
{
    struct command request = {.type = COMMAND_REQUEST,
                              .principal = slice_str("user:dev1"),
                              .request = {.grant = {{1}},
                                          .terms = {.subject = slice_str("user:dev1"),
                                                    .resource = slice_str(resource),
                                                    .actions = {slice_str("login")},
                                                    .n_actions = 1,
                                                    .justification = slice_str("a fault"),
                                                    .duration_ms = 3600000}}};
    world.n_grants++;
    memcpy(request.request.grant.bytes + 8, &world.n_grants, sizeof world.n_grants);
    commit_command(request);
    commit_command((struct command){
        .type = COMMAND_APPROVE, .principal = slice_str("user:lead"), .approve.grant = request.request.grant});
    commit_command((struct command){
        .type = COMMAND_REVOKE, .principal = slice_str("user:ops"), .revoke.grant = request.request.grant});
    run_for(TURN_MS);
    lease_node_follow(world.leader->leases, world.barrier);
    return world.barrier;
}

static void expect_done(uint64_t id, int64_t within_ms, uint32_t enforced, uint32_t expired)
{
    struct barrier barrier;
    for (; store_barrier_get(world.leader->store, id, &barrier) && !barrier.done; within_ms -= TURN_MS) {
        CHECK(within_ms > 0);
        run_for(TURN_MS);
    }
    CHECK(barrier.id == id && barrier.done && barrier.enforced == enforced && barrier.lease_expired == expired);
    CHECK(barrier.points == enforced + expired);
    lease_node_unfollow(world.leader->leases, id);
}

static void revoke_everywhere(uint32_t points)
{
    expect_done(revoke_grant("fleet/admin"), 3000, points, 0);
    CHECK(world.figures.receipts_told == points);
}

/* Replaces a node's store with a restored snapshot of it. */
static void replace_store(struct node *node)
{
    struct buf bytes;
    struct store *restored;
    buf_init(&bytes, 1u << 30);
    int64_t from_ns = cpu_ns();
    struct store_view *view = store_freeze(node->store);
    int64_t frozen_ns = cpu_ns();
    for (bool done = false; !done;)
        CHECK(lapse_is_ok(store_view_read(view, 65536, &bytes, &done)));
    store_view_free(view);
    int64_t read_ns = cpu_ns();
    struct store_restore *restore = store_restore_begin(NULL);
    CHECK(lapse_is_ok(store_restore_feed(restore, buf_slice(&bytes), NULL)));
    CHECK(lapse_is_ok(store_restore_end(restore, &restored, NULL)));
    fprintf(stderr, "a snapshot of %.1f MB: frozen in %.1f ms, written in %.0f ms, restored in %.0f ms\n",
            (double)bytes.len / 1e6, (double)(frozen_ns - from_ns) / 1e6, (double)(read_ns - frozen_ns) / 1e6,
            (double)(cpu_ns() - read_ns) / 1e6);
    lease_node_set_store(node->leases, restored, world.now_us);
    lease_leader_set_store(node->leader, restored);
    store_free(node->store);
    node->store = restored;
    buf_free(&bytes);
}

/* Keeps revocations open by stopping one point. With the maximum number of points, it opens as many revocations as the
 * store can track. */
static void stop_one_point(void)
{
    const bool is_full = world.n_points == LIMIT_POINTS - 1;
    const uint32_t n = is_full ? LIMIT_RECEIPTS_OPEN / LIMIT_POINTS : 8;
    uint64_t last = 0;
    struct barrier beyond;
    char what[64];
    world.points[0].is_stopped = true;
    world.n_concerned = 0; /* All points confirm these revocations together later. */
    for (uint32_t i = 0; i < n; i++)
        last = revoke_grant("fleet/admin");
    world.n_concerned = world.n_points;
    CHECK(!is_full ||
          (store_barrier_get(world.leader->store, revoke_grant("fleet/admin"), &beyond) && beyond.untracked));
    run_for(50);
    replace_store(&world.nodes[2]);
    CHECK(store_barriers_open(world.leader->store) == n);
    expect_done(last, 2 * LEASE_MS, world.n_points - 1, 1);
    CHECK(store_barriers_open(world.leader->store) == 0 && world.figures.receipts_told == (uint64_t)n * world.n_points);
    (void)snprintf(what, sizeof what, "%u revocations wait for one point", n);
    print_figures(what);
}

int main(int argc, char **argv)
{
    const unsigned long n = argc == 2 ? strtoul(argv[1], NULL, 10) : LIMIT_POINTS - 1;
    if (argc > 2 || n < 2 || n >= LIMIT_POINTS) {
        fprintf(stderr, "usage: many-points-bench [POINTS], from 2 to %u points\n", LIMIT_POINTS - 1);
        return 2;
    }
    world.n_points = (uint32_t)n;
    world.points = mem_calloc(n, sizeof world.points[0]);
    printf("| %lu points | store, ms | leader, ms | node, ms | longest turn, ms | commands | log, KB "
           "|\n|---|---|---|---|---|---|---|\n",
           n);
    start_cluster();
    register_points();
    print_figures("all points register");
    run_for(10000);
    print_figures("10 s idle");
    world.n_concerned = 1;
    for (uint32_t i = 0; i < 100; i++)
        expect_done(revoke_grant("ssh/host-0"), 3000, 1, 0);
    print_figures("100 revocations at one point");
    world.n_concerned = world.n_points;
    revoke_everywhere(world.n_points);
    print_figures("a revocation at all points");
    stop_one_point();

    elect_leader(&world.nodes[1]);
    run_for(2000);
    print_figures("leader change");
    world.nodes[0].is_dead = true;
    run_for(LEASE_MS + 1000);
    print_figures("node failure");
    revoke_everywhere(world.n_points - 1);
    print_figures("another revocation at all points");

    for (uint32_t i = 0; i < world.n_points; i++)
        world.points[i].is_stopped = true;
    expect_done(revoke_grant("fleet/admin"), 2 * LEASE_MS, 0, world.n_points - 1);
    CHECK(store_points(world.leader->store) == 0 && world.figures.receipts_told == world.n_points - 1);
    print_figures("all points stop, and their leases expire");

    run_for(TURN_MS);
    struct lease_leader_status status;
    lease_leader_get_status(world.leader->leader, &status);
    const struct store_digest a = store_digest(world.nodes[1].store), b = store_digest(world.nodes[2].store);
    CHECK(status.points == 0 && memcmp(&a, &b, sizeof a) == 0);
    return 0;
}
