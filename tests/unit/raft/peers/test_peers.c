/* Tests several peer sets on one loop, with real sockets and certificates. */
#include <signal.h>

#include "raft/limits.h"
#include "raft/peers/peer_frame.h"
#include "raft/peers/peers.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/unit.h"
#include "tests/unit/net/reserved_port.h"
#include "tests/unit/wait.h"

#define NODES 3

struct node {
    struct peers *peers;
    uint64_t id;
    unsigned frames;
    uint64_t last_from;
    size_t last_len;
    uint8_t last_byte;
    unsigned ups, downs;
    unsigned gone;
    uint64_t last_gone;
    struct lapse_error last_error;
    bool last_outgoing;
    bool closed;
    bool close_on_frame;
    struct log_position heard; /* Log position that another node reported. */
    unsigned directory_checks;
    bool suspects;    /* If true, the node treats every peer's data directory as rolled back. */
    char members[24]; /* Membership that another node reported. */
    unsigned accused;
    const char *refusal;  /* If set, the reason with which the node rejects every peer's data directory. */
    unsigned recreations; /* Number of calls of on_recreated. */
};

static uv_loop_t loop;
static char *dir;
static struct node nodes[NODES + 1];
/* The log with which the next node starts. */
static struct log_position found_position;
static uint64_t found_last_index;

static void on_closed(void *arg)
{
    struct node *node = arg;
    expect_not(node->closed);
    node->closed = true;
    /* A disk job that completes while a node stops can still change the members. */
    expect(lapse_is_ok(peers_set(node->peers, 9, "127.0.0.1:1", NULL)));
    peers_send(node->peers, 9, slice_str("late"));
    expect_not(peers_is_up(node->peers, 9, true));
    peers_free(node->peers);
    node->peers = NULL;
}

static lapse_result on_frame(void *arg, uint64_t from, struct slice frame, struct lapse_error *error)
{
    struct node *node = arg;
    expect_not(node->closed);
    node->frames++;
    node->last_from = from;
    node->last_len = frame.len;
    node->last_byte = frame.data[frame.len - 1];
    if (node->close_on_frame)
        peers_close(node->peers, on_closed, node);
    return slice_equal(frame, slice_str("nonsense")) ? lapse_fail(error, LAPSE_INVALID_ARGUMENT, "it sent nonsense")
                                                     : lapse_ok();
}

static void on_link(void *arg, uint64_t id, bool outgoing, bool up, const struct lapse_error *error)
{
    struct node *node = arg;
    (void)id;
    expect_not(node->closed);
    expect_eq(up, error == NULL);
    node->ups += up;
    node->downs += !up;
    node->last_outgoing = outgoing;
    if (error != NULL)
        node->last_error = *error;
}

static void on_gone(void *arg, uint64_t id)
{
    struct node *node = arg;
    expect_not(node->closed);
    node->gone++;
    node->last_gone = id;
}

static lapse_result on_directory(void *arg, uint64_t id, const struct directory_claim *claim, struct lapse_error *error)
{
    struct node *node = arg;
    (void)id;
    node->heard = claim->position;
    node->directory_checks++;
    if (node->refusal != NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s", node->refusal);
    return node->suspects ? lapse_fail(error, LAPSE_DATA_LOSS, "it was put back") : lapse_ok();
}

static void on_progress(void *arg, uint64_t id, const struct directory_claim *claim)
{
    struct node *node = arg;
    (void)id;
    node->heard = claim->position;
}

static void on_put_back(void *arg, uint64_t by)
{
    struct node *node = arg;
    (void)by;
    node->accused++;
}

static void on_recreated(void *arg, uint64_t by)
{
    struct node *node = arg;
    (void)by;
    node->recreations++;
}

static struct slice members_to_tell(void *arg, uint64_t *index)
{
    (void)arg;
    *index = 7;
    return slice_str("a configuration");
}

static void on_members(void *arg, uint64_t by, uint64_t index, struct slice members)
{
    struct node *node = arg;
    (void)by;
    expect(index == 7 && slice_to_cstr(members, node->members, sizeof node->members));
}

static const struct peers_handler handler = {.on_frame = on_frame,
                                             .on_link = on_link,
                                             .on_gone = on_gone,
                                             .on_directory = on_directory,
                                             .on_progress = on_progress,
                                             .members = members_to_tell,
                                             .on_members = on_members,
                                             .on_put_back = on_put_back,
                                             .on_recreated = on_recreated};

static void start_as(struct node *node, uint64_t id, const char *certificate, const char *cluster, size_t queue_max)
{
    struct lapse_error error = {0};
    struct peers_options options = {id, cluster, "127.0.0.1", reserve_port(), queue_max, 50, 7};
    options.position = found_position;
    options.last_index = found_last_index;
    struct tls_identity *identity = fixture_identity(dir, certificate);
    *node = (struct node){.id = id};
    expect(lapse_is_ok(peers_start(&loop, &options, identity, &handler, node, &node->peers, &error)), "%s",
           error.message);
    tls_identity_unref(identity);
}

static void start_node(uint64_t id, const char *cluster)
{
    char name[16];
    (void)snprintf(name, sizeof name, "n%d", (int)id);
    start_as(&nodes[id], id, name, cluster, 0);
}

static void set_peer(struct node *node, struct node *other, uint64_t id)
{
    char address[40];
    struct lapse_error error = {0};
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", peers_port(other->peers));
    expect(lapse_is_ok(peers_set(node->peers, id, address, &error)), "%s", error.message);
}

static void introduce_peer(uint64_t a, uint64_t b)
{
    set_peer(&nodes[a], &nodes[b], b);
    set_peer(&nodes[b], &nodes[a], a);
}

static bool is_linked(uint64_t a, uint64_t b)
{
    return peers_is_up(nodes[a].peers, b, true) && peers_is_up(nodes[b].peers, a, false);
}

static void close_node(struct node *node)
{
    if (node->peers != NULL)
        peers_close(node->peers, on_closed, node);
    RUN_UNTIL(node->closed);
}

static void set_up(void)
{
    (void)signal(SIGPIPE, SIG_IGN);
    expect_eq(uv_loop_init(&loop), 0);
    dir = fixture_ca("example.org");
    fixture_issue(dir, "lapse/node/1", "n1");
    fixture_issue(dir, "lapse/node/2", "n2");
    fixture_issue(dir, "lapse/node/3", "n3");
    fixture_issue(dir, "user/dev1", "user");
}

static void tear_down(void)
{
    for (size_t i = 0; i <= NODES; i++)
        if (nodes[i].peers != NULL)
            close_node(&nodes[i]);
    expect_eq(uv_run(&loop, UV_RUN_DEFAULT), 0);
    expect_eq(uv_loop_close(&loop), 0);
    fixture_remove(dir);
}

TestSuite(peers, .init = set_up, .fini = tear_down, .timeout = 300);

/* --- frames ------------------------------------------------------------------------------------------------------- */

Test(peers, three_nodes_exchange_frames_both_ways)
{
    for (uint64_t id = 1; id <= 3; id++)
        start_node(id, "lab-1");
    introduce_peer(1, 2);
    introduce_peer(2, 3);
    introduce_peer(1, 3);
    for (uint64_t a = 1; a <= 3; a++)
        for (uint64_t b = 1; b <= 3; b++)
            if (a != b)
                RUN_UNTIL(is_linked(a, b));
    for (uint64_t a = 1; a <= 3; a++)
        for (uint64_t b = 1; b <= 3; b++)
            if (a != b)
                peers_send(nodes[a].peers, b, slice_of((uint8_t[]){(uint8_t)a, (uint8_t)(10 * a + b)}, 2));
    RUN_UNTIL(nodes[1].frames == 2 && nodes[2].frames == 2 && nodes[3].frames == 2);
    for (uint64_t b = 1; b <= 3; b++)
        expect_eq(nodes[b].last_byte, 10 * nodes[b].last_from + b);
    expect_eq(nodes[1].downs, 0);
    expect_eq(nodes[1].ups, 4);
}

Test(peers, a_node_reports_its_log_position)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    peers_set_position(nodes[1].peers, (struct log_position){3, 40});
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    expect(nodes[2].heard.term == 3 && nodes[2].heard.index == 40, "when a link begins");
    peers_set_position(nodes[1].peers, (struct log_position){3, 41});
    peers_send_position(nodes[1].peers);
    RUN_UNTIL(nodes[2].heard.index == 41);
    expect_eq(nodes[2].downs, 0);
}

Test(peers, nodes_send_the_membership_to_known_peers)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    set_peer(&nodes[1], &nodes[2], 2); /* Node 2 does not know node 1. */
    RUN_UNTIL(is_linked(1, 2));
    expect_str_eq(nodes[2].members, "a configuration");
    expect_str_eq(nodes[1].members, "");
    set_peer(&nodes[2], &nodes[1], 1);
    RUN_UNTIL(is_linked(2, 1));
    expect_str_eq(nodes[1].members, "a configuration");
}

Test(peers, a_frame_that_no_correct_node_sends_ends_its_link)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    peers_send(nodes[1].peers, 2, slice_str("nonsense"));
    RUN_UNTIL(nodes[2].downs == 1);
    expect_str_eq(nodes[2].last_error.message, "it sent nonsense");
    RUN_UNTIL(is_linked(1, 2)); /* The peer may reconnect. */
}

Test(peers, a_rolled_back_node_is_notified)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    nodes[1].suspects = true;
    introduce_peer(1, 2);
    RUN_UNTIL(nodes[2].accused > 0);
    expect(!is_linked(1, 2) && !is_linked(2, 1));
    expect_eq(nodes[1].accused, 0);
}

static void start_with_log(uint64_t id, struct log_position position, uint64_t last_index)
{
    found_position = position;
    found_last_index = last_index;
    start_node(id, "lab-1");
}

/* Lets node 1 reject the data directory of node 2 as recreated, and returns whether node 2 accepts that refusal. */
static bool accepts_refusal(void)
{
    nodes[1].refusal = "node 2" PEER_REFUSAL_RECREATED;
    set_peer(&nodes[2], &nodes[1], 1);
    set_peer(&nodes[1], &nodes[2], 2);
    RUN_UNTIL(strstr(nodes[2].last_error.message, PEER_REFUSAL_RECREATED) != NULL);
    return nodes[2].recreations > 0;
}

Test(peers, an_intact_node_stops_a_recreated_node_after_an_election_without_a_result)
{
    start_with_log(1, (struct log_position){1, 1}, 1);
    peers_set_position(nodes[1].peers, (struct log_position){2, 20});
    peers_set_position(nodes[1].peers, (struct log_position){3, 0});
    start_with_log(2, (struct log_position){1, 1}, 1);
    expect(accepts_refusal());
}

Test(peers, an_intact_node_that_starts_in_a_term_without_entries_stops_a_recreated_node)
{
    start_with_log(1, (struct log_position){3, 0}, 20);
    start_with_log(2, (struct log_position){1, 1}, 1);
    expect(accepts_refusal());
}

Test(peers, an_empty_node_does_not_stop_an_intact_node_that_starts_in_a_term_without_entries)
{
    start_with_log(1, (struct log_position){1, 1}, 1);
    start_with_log(2, (struct log_position){3, 0}, 20);
    expect_not(accepts_refusal());
}

Test(peers, frames_of_all_sizes_arrive_whole)
{
    static uint8_t bytes[LIMIT_PEER_FRAME];
    static const size_t sizes[] = {1, 3, 4, 16379, 16380, 16381, 32768, 100000, LIMIT_PEER_FRAME};
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2));
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        bytes[sizes[i] - 1] = (uint8_t)(i + 1);
        peers_send(nodes[1].peers, 2, slice_of(bytes, sizes[i]));
        RUN_UNTIL(nodes[2].frames == i + 1);
        expect_eq(nodes[2].last_len, sizes[i]);
        expect_eq(nodes[2].last_byte, i + 1);
        bytes[sizes[i] - 1] = 0;
    }
}

Test(peers, a_full_queue_and_a_missing_link_drop_whole_frames)
{
    static uint8_t bytes[60000];
    start_as(&nodes[1], 1, "n1", "lab-1", 200000);
    start_node(2, "lab-1");
    set_peer(&nodes[1], &nodes[2], 2);
    peers_send(nodes[1].peers, 2, slice_of(bytes, 1)); /* If it were queued, it would arrive as an additional frame. */
    RUN_UNTIL(is_linked(1, 2));
    for (int i = 0; i < 5; i++)
        peers_send(nodes[1].peers, 2, slice_of(bytes, sizeof bytes));
    RUN_UNTIL(nodes[2].frames == 3);
    peers_send(nodes[1].peers, 2, slice_of(bytes, 17));
    RUN_UNTIL(nodes[2].frames == 4);
    expect_eq(nodes[2].last_len, 17);
}

/* --- disconnects and reconnects ----------------------------------------------------------------------------------- */

Test(peers, a_restarted_peer_is_found_again)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    close_node(&nodes[2]);
    RUN_UNTIL(!peers_is_up(nodes[1].peers, 2, true) && !peers_is_up(nodes[1].peers, 2, false));
    expect_geq(nodes[1].downs, 1);
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    peers_send(nodes[1].peers, 2, slice_str("again"));
    RUN_UNTIL(nodes[2].frames == 1);
}

Test(peers, an_unreachable_peer_is_dialled_until_it_responds)
{
    struct lapse_error error = {0};
    char address[40];
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    uint16_t port = peers_port(nodes[2].peers);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    close_node(&nodes[2]);
    expect(lapse_is_ok(peers_set(nodes[1].peers, 2, address, &error)));
    RUN_UNTIL(nodes[1].downs == 1);
    for (int i = 0; i < 20; i++)
        (void)uv_run(&loop, UV_RUN_ONCE); /* further attempts are not reported */
    expect_eq(nodes[1].downs, 1, "%s", nodes[1].last_error.message);
    struct peers_options options = {2, "lab-1", "127.0.0.1", port, 0, 50, 7};
    struct tls_identity *identity = fixture_identity(dir, "n2");
    nodes[2] = (struct node){.id = 2};
    expect(lapse_is_ok(peers_start(&loop, &options, identity, &handler, &nodes[2], &nodes[2].peers, &error)));
    tls_identity_unref(identity);
    RUN_UNTIL(is_linked(1, 2));
}

Test(peers, a_removed_peer_is_dialled_no_more)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    peers_remove(nodes[2].peers, 1);
    peers_remove(nodes[1].peers, 2);
    RUN_UNTIL(nodes[1].downs == 2 && nodes[2].downs == 2);
    peers_send(nodes[1].peers, 2, slice_str("into the void"));
    expect_not(peers_is_up(nodes[1].peers, 2, true));
    expect_not(peers_is_up(nodes[1].peers, 2, false));
}

Test(peers, a_moved_peer_is_dialled_at_its_new_address)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    start_as(&nodes[3], 2, "n2", "lab-1", 0); /* Node 2 at its new address. */
    set_peer(&nodes[1], &nodes[2], 2);
    RUN_UNTIL(is_linked(1, 2));
    set_peer(&nodes[1], &nodes[3], 2);
    RUN_UNTIL(peers_is_up(nodes[1].peers, 2, true) && peers_is_up(nodes[3].peers, 1, false));
    peers_send(nodes[1].peers, 2, slice_str("hello there"));
    RUN_UNTIL(nodes[3].frames == 1);
    expect_eq(nodes[2].frames, 0);
}

Test(peers, a_set_may_be_closed_from_its_own_callback)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    nodes[2].close_on_frame = true;
    for (int i = 0; i < 10; i++)
        peers_send(nodes[1].peers, 2, slice_str("stop"));
    RUN_UNTIL(nodes[2].closed);
    expect_eq(nodes[2].frames, 1);
}

/* --- detecting that a process has exited -------------------------------------------------------------------------- */

static void run_loop(unsigned times)
{
    while (times-- > 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

Test(peers, each_process_exit_is_detected_once)
{
    struct lapse_error error = {0};
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    uint16_t port = peers_port(nodes[2].peers);
    for (unsigned times = 1; times <= 2; times++) {
        introduce_peer(1, 2);
        RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
        expect_eq(nodes[1].gone, times - 1);
        close_node(&nodes[2]);
        RUN_UNTIL(nodes[1].gone == times);
        expect_eq(nodes[1].last_gone, 2);
        run_loop(20); /* Further attempts are not reported. */
        expect_eq(nodes[1].gone, times);
        struct peers_options options = {2, "lab-1", "127.0.0.1", port, 0, 50, 7};
        struct tls_identity *identity = fixture_identity(dir, "n2");
        nodes[2] = (struct node){.id = 2};
        expect(lapse_is_ok(peers_start(&loop, &options, identity, &handler, &nodes[2], &nodes[2].peers, &error)), "%s",
               error.message);
        tls_identity_unref(identity);
    }
}

Test(peers, a_process_that_still_has_a_link_is_not_reported_as_exited)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    start_as(&nodes[3], 3, "n3", "lab-1", 0);
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    set_peer(&nodes[1], &nodes[3], 2); /* This port is about to refuse connections. */
    close_node(&nodes[3]);
    RUN_UNTIL(strstr(nodes[1].last_error.message, "refused") != NULL);
    run_loop(20);
    expect(peers_is_up(nodes[1].peers, 2, false));
    expect_eq(nodes[1].gone, 0);
    close_node(&nodes[2]);
    RUN_UNTIL(nodes[1].gone == 1);
}

Test(peers, a_peer_that_never_connected_is_not_reported_as_exited)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    set_peer(&nodes[1], &nodes[2], 2);
    close_node(&nodes[2]);
    RUN_UNTIL(nodes[1].downs > 0);
    run_loop(20);
    expect_eq(nodes[1].gone, 0);
}

/* --- refusals ----------------------------------------------------------------------------------------------------- */

Test(peers, another_cluster_is_rejected_with_the_reason)
{
    start_node(1, "lab-1");
    start_node(2, "lab-2");
    set_peer(&nodes[1], &nodes[2], 2);
    RUN_UNTIL(nodes[1].downs > 0 && nodes[2].downs > 0);
    expect_not_null(
        strstr(nodes[2].last_error.message, "belongs to cluster lab-1, but this node belongs to cluster lab-2"), "%s",
        nodes[2].last_error.message);
    expect_not_null(strstr(nodes[1].last_error.message, "refused the connection: node 1 belongs to cluster lab-1"),
                    "%s", nodes[1].last_error.message);
    expect_eq(nodes[1].ups + nodes[2].ups, 0);
}

Test(peers, a_new_node_without_a_cluster_is_accepted)
{
    start_node(1, "lab-1");
    start_node(2, "");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    for (int i = 0; i < 10; i++)
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    expect(is_linked(1, 2) && is_linked(2, 1));
}

Test(peers, a_node_at_the_address_of_another_node_is_rejected)
{
    start_node(1, "lab-1");
    start_node(3, "lab-1");
    set_peer(&nodes[1], &nodes[3], 2); /* node 2's address leads to node 3 */
    RUN_UNTIL(nodes[1].downs > 0);
    expect_eq(nodes[1].last_error.code, LAPSE_UNAUTHENTICATED);
    expect_not_null(strstr(nodes[1].last_error.message,
                           "is spiffe://example.org/lapse/node/3, not spiffe://example.org/lapse/node/2"),
                    "%s", nodes[1].last_error.message);
}

Test(peers, a_second_process_with_the_same_identity_is_refused_while_the_first_lives)
{
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    set_peer(&nodes[2], &nodes[1], 1);
    set_peer(&nodes[1], &nodes[2], 2);
    RUN_UNTIL(is_linked(2, 1) && is_linked(1, 2));
    const unsigned checks = nodes[1].directory_checks;
    start_as(&nodes[3], 2, "n2", "lab-1", 0);
    set_peer(&nodes[3], &nodes[1], 1);
    RUN_UNTIL(nodes[3].downs > 0 && nodes[1].downs > 0);
    expect_not_null(strstr(nodes[3].last_error.message, "another process is connected as node 2"), "%s",
                    nodes[3].last_error.message);
    expect(is_linked(2, 1));
    expect_eq(nodes[1].directory_checks, checks, "the refused process was recorded as the directory's owner");
    close_node(&nodes[2]);
    /* The second process is accepted once the first process has disconnected. */
    RUN_UNTIL(peers_is_up(nodes[3].peers, 1, true));
}

Test(peers, a_node_that_dials_itself_under_another_address_is_notified)
{
    start_node(1, "lab-1");
    start_as(&nodes[3], 1, "n1", "lab-1", 0);
    struct node *twin = &nodes[3];
    char address[40];
    struct lapse_error error = {0};
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", peers_port(nodes[1].peers));
    expect(lapse_is_ok(peers_set(twin->peers, 1, address, &error)));
    for (int i = 0; i < 10; i++)
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    expect_eq(twin->ups + twin->downs, 0, "a node never dials its own id");
}

Test(peers, a_certificate_for_another_node_does_not_start)
{
    struct lapse_error error = {0};
    struct peers *peers = NULL;
    struct peers_options options = {2, "lab-1", "127.0.0.1", 0, 0, 0, 7};
    struct tls_identity *identity = fixture_identity(dir, "n1");
    expect_eq(peers_start(&loop, &options, identity, &handler, NULL, &peers, &error).code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(error.message, "this is node 2"), "%s", error.message);
    tls_identity_unref(identity);
}

Test(peers, an_invalid_address_is_rejected)
{
    struct lapse_error error = {0};
    static const char *const bad[] = {"", "host", "host:", "host:0", "host:65536", "host:1x", ":7400", "host:-1"};
    start_node(1, "lab-1");
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_eq(peers_set(nodes[1].peers, 2, bad[i], &error).code, LAPSE_INVALID_ARGUMENT, "%s", bad[i]);
}

/* --- a peer that misbehaves: a bare TLS stream with a node's certificate ------------------------------------------ */

struct rogue {
    struct stream *stream;
    bool opened, closed;
    struct buf received;
};

static void rogue_open(struct stream *stream, const struct stream_peer *peer)
{
    (void)peer;
    ((struct rogue *)stream->owner)->opened = true;
}

static void rogue_data(struct stream *stream, struct slice bytes)
{
    struct rogue *rogue = stream->owner;
    expect(lapse_is_ok(buf_append(&rogue->received, bytes.data, bytes.len)));
}

static void rogue_close(struct stream *stream, const struct lapse_error *why)
{
    (void)why;
    ((struct rogue *)stream->owner)->closed = true;
}

static void rogue_connect(struct rogue *rogue, const char *certificate)
{
    struct lapse_error error = {0};
    struct tls_options options = {.alpn = "lapse-peer/1"};
    struct stream_handler rogue_handler = {rogue_open, rogue_data, NULL, rogue_close};
    struct tls_identity *identity = fixture_identity(dir, certificate);
    *rogue = (struct rogue){0};
    buf_init(&rogue->received, 1 << 20);
    expect(lapse_is_ok(tls_connect(&loop, "127.0.0.1", peers_port(nodes[1].peers), NULL, identity, &options,
                                   rogue_handler, rogue, &rogue->stream, &error)));
    tls_identity_unref(identity);
    RUN_UNTIL(rogue->opened);
}

static void rogue_write(struct rogue *rogue, const void *bytes, size_t len)
{
    expect(lapse_is_ok(stream_write(rogue->stream, slice_of(bytes, len))));
}

static void rogue_hello(struct rogue *rogue, struct peer_hello hello)
{
    struct buf bytes;
    uint8_t header[PEER_FRAME_HEADER];
    buf_init(&bytes, 4096);
    expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
    peer_frame_header((uint32_t)bytes.len, header);
    rogue_write(rogue, header, sizeof header);
    rogue_write(rogue, bytes.data, bytes.len);
    buf_free(&bytes);
}

static void expect_turned_away(struct rogue *rogue, const char *message)
{
    RUN_UNTIL(rogue->closed && nodes[1].downs > 0);
    expect_not_null(strstr(nodes[1].last_error.message, message), "%s", nodes[1].last_error.message);
    expect_eq(nodes[1].frames, 0);
    buf_free(&rogue->received);
}

static const struct peer_hello good_hello = {
    .version = PEER_PROTOCOL_VERSION, .cluster = {(const uint8_t *)"lab-1", 5}, .node = 2, .instance = 99};

Test(peers, a_hello_with_an_id_that_differs_from_the_certificate_is_rejected)
{
    struct rogue rogue;
    struct peer_hello hello = good_hello;
    start_node(1, "lab-1");
    rogue_connect(&rogue, "n2");
    hello.node = 3;
    rogue_hello(&rogue, hello);
    expect_turned_away(&rogue, "claims to be node 3, but its certificate is for node 2");
}

Test(peers, another_protocol_version_is_refused)
{
    struct rogue rogue;
    struct peer_hello hello = good_hello;
    start_node(1, "lab-1");
    rogue_connect(&rogue, "n2");
    hello.version = 3;
    rogue_hello(&rogue, hello);
    expect_turned_away(&rogue, "version 3 of the peer protocol");
}

Test(peers, an_incoming_connection_with_the_local_identity_is_rejected)
{
    struct rogue rogue;
    struct peer_hello hello = good_hello;
    start_node(1, "lab-1");
    rogue_connect(&rogue, "n1");
    hello.node = 1;
    rogue_hello(&rogue, hello);
    expect_turned_away(&rogue, "two processes have its identity");
}

Test(peers, a_user_certificate_is_rejected)
{
    struct rogue rogue;
    start_node(1, "lab-1");
    rogue_connect(&rogue, "user");
    expect_turned_away(&rogue, "this port is for nodes only");
}

Test(peers, garbage_instead_of_a_hello_is_refused)
{
    struct rogue rogue;
    start_node(1, "lab-1");
    rogue_connect(&rogue, "n2");
    rogue_write(&rogue, "\0\0\0\5garbage", 11);
    expect_turned_away(&rogue, "Hello is malformed");
}

Test(peers, a_hello_that_is_too_long_is_refused_by_its_header)
{
    struct rogue rogue;
    start_node(1, "lab-1");
    rogue_connect(&rogue, "n2");
    rogue_write(&rogue, "\0\0\6\1", 4);
    expect_turned_away(&rogue, "a frame of 1537 bytes; at most 1536");
}

Test(peers, an_oversized_or_empty_frame_ends_the_link)
{
    struct rogue rogue;
    start_node(1, "lab-1");
    rogue_connect(&rogue, "n2");
    rogue_hello(&rogue, good_hello);
    RUN_UNTIL(peers_is_up(nodes[1].peers, 2, false));
    rogue_write(&rogue, "\0\x80\0\1", 4);
    expect_turned_away(&rogue, "a frame of 8388609 bytes");
    rogue_connect(&rogue, "n2");
    nodes[1].downs = 0;
    rogue_hello(&rogue, good_hello);
    RUN_UNTIL(peers_is_up(nodes[1].peers, 2, false));
    rogue_write(&rogue, "\0\0\0\0", 4);
    expect_turned_away(&rogue, "an empty frame");
}

Test(peers, a_reconnecting_unknown_peer_does_not_flood_the_log)
{
    const unsigned times = 2 * LIMIT_PEER_REFUSALS;
    struct rogue rogue;
    start_node(1, "lab-1");
    for (unsigned i = 0; i < times; i++) {
        rogue_connect(&rogue, "n2");
        rogue_hello(&rogue, good_hello);
        RUN_UNTIL(peers_is_up(nodes[1].peers, 2, false));
        stream_close(rogue.stream, NULL);
        RUN_UNTIL(rogue.closed && !peers_is_up(nodes[1].peers, 2, false));
        buf_free(&rogue.received);
    }
    expect_gt(nodes[1].ups, 0);
    expect_lt(nodes[1].ups + nodes[1].downs, 2 * times);
}

Test(peers, a_process_that_reconnects_replaces_its_old_link)
{
    struct rogue first, second;
    start_node(1, "lab-1");
    rogue_connect(&first, "n2");
    rogue_hello(&first, good_hello);
    RUN_UNTIL(peers_is_up(nodes[1].peers, 2, false));
    rogue_connect(&second, "n2");
    rogue_hello(&second, good_hello);
    RUN_UNTIL(first.closed);
    expect_not(second.closed);
    expect(peers_is_up(nodes[1].peers, 2, false));
    expect_eq(nodes[1].downs, 0);
    stream_close(second.stream, NULL);
    RUN_UNTIL(second.closed);
    buf_free(&first.received);
    buf_free(&second.received);
}

/* --- reload ------------------------------------------------------------------------------------------------------- */

Test(peers, a_peer_denied_by_a_new_identity_loses_its_links)
{
    struct lapse_error error = {0};
    struct tls_identity *denying = NULL;
    struct tls_files files = fixture_files(dir, "n1");
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    FILE *file = fopen(fixture_path(dir, "deny"), "w");
    expect_not_null(file);
    (void)fputs("spiffe://example.org/lapse/node/2\n", file);
    (void)fclose(file);
    files.deny_list = fixture_path(dir, "deny");
    expect(lapse_is_ok(tls_identity_load(&files, &denying, &error)));
    peers_set_identity(nodes[1].peers, denying);
    tls_identity_unref(denying);
    RUN_UNTIL(nodes[1].downs >= 2 && !peers_is_up(nodes[2].peers, 1, true));
    expect_not(peers_is_up(nodes[1].peers, 2, false));
}

Test(peers, a_renewed_certificate_is_seen_by_others_and_no_link_is_down_for_it)
{
    struct lapse_error error = {0};
    const struct pki_request ten_days = {"lapse/node/1", "renewed", NULL, 10};
    struct validity before, now;
    start_node(1, "lab-1");
    start_node(2, "lab-1");
    introduce_peer(1, 2);
    RUN_UNTIL(is_linked(1, 2) && is_linked(2, 1));
    expect(peers_certificate(nodes[2].peers, 1, &before));
    expect(lapse_is_ok(pki_issue(dir, &ten_days, &error)), "%s", error.message);
    struct tls_identity *renewed = fixture_identity(dir, "renewed");
    unsigned ups = nodes[1].ups + nodes[2].ups;
    peers_set_identity(nodes[1].peers, renewed);
    tls_identity_unref(renewed);
    /* The nodes have one connection in each direction, and both ends report each reconnect. */
    RUN_UNTIL(nodes[1].ups + nodes[2].ups >= ups + 4);
    expect(peers_certificate(nodes[2].peers, 1, &now));
    expect_lt(now.until_s, before.until_s);
    expect_eq(nodes[1].downs + nodes[2].downs, 0);
    expect(is_linked(1, 2) && is_linked(2, 1));
}
