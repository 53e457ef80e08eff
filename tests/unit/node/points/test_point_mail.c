/* Tests the messages about a point's stream between the edge (the node's network thread) and the core (the thread that
 * owns the store). The test simulates lease_node and the store. Both mailboxes use one loop, which delivers messages
 * only when the test runs it. */
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/points/leases_internal.h"
#include "node/points/point_mail.h"
#include "tests/unit/unit.h"

#define CORE_MAILBOX_MAX 8u

/* --- replacements for the core ------------------------------------------------------------------------------------ */

static uv_loop_t loop;
static struct mailbox mailbox;
static const struct core_context context = {.mailbox = &mailbox};
static struct leases leases = {.context = &context};
static struct mailbox edge;
static uint64_t applied;   /* The store's revision. */
static void *stream_owner; /* NULL if no stream is open. */
static int64_t now_us = 1;
static char said[256]; /* Log of the calls to lease_node. */

int64_t clock_boot_us(void)
{
    return now_us;
}

int64_t clock_boot_ms(void)
{
    return now_us / 1000;
}

int64_t clock_wall_ms(void)
{
    return now_us / 1000;
}

const struct store *replica_store(const struct replica *replica)
{
    (void)replica;
    return NULL;
}

uint64_t store_revision(const struct store *store)
{
    (void)store;
    return applied;
}

static int a_node, a_stream;

struct lease_node *leases_node(struct leases *any)
{
    (void)any;
    return (struct lease_node *)&a_node;
}

int64_t leases_time_us(const struct leases *any)
{
    (void)any;
    return 42000;
}

static void record_sent(const char *word, uint64_t number)
{
    size_t len = strlen(said);
    (void)snprintf(said + len, sizeof said - len, "%s %u; ", word, (unsigned)number);
}

struct lease_stream *lease_node_open(struct lease_node *node, struct random_id instance, void *owner, int64_t now)
{
    (void)node;
    (void)now;
    record_sent("open", instance.bytes[0]);
    stream_owner = owner;
    return (struct lease_stream *)&a_stream;
}

struct lease_stream *lease_node_open_second(struct lease_node *node, struct random_id instance, void *owner,
                                            int64_t now)
{
    record_sent("second", instance.bytes[0]);
    return lease_node_open(node, instance, owner, now);
}

void lease_node_confirm(struct lease_node *node, struct lease_stream *stream, uint64_t enforced)
{
    (void)node;
    (void)stream;
    record_sent("confirmed", enforced);
}

static struct renewal_gate *gate;

void lease_node_delegate(struct lease_stream *stream, struct renewal_gate *its)
{
    (void)stream;
    gate = its;
}

void lease_node_close(struct lease_node *node, struct lease_stream *stream, int64_t now)
{
    (void)node;
    (void)now;
    expect(stream_owner != NULL && stream == (struct lease_stream *)&a_stream);
    record_sent("close", 0);
    stream_owner = NULL;
}

uint32_t lease_node_renew(struct lease_node *node, struct lease_stream *stream, int64_t now)
{
    (void)node;
    (void)now;
    expect_eq((void *)stream, &a_stream);
    return 3000;
}

void lease_node_ack(struct lease_node *node, struct lease_stream *stream, uint64_t received, uint64_t enforced)
{
    (void)node;
    (void)stream;
    record_sent("received", received);
    record_sent("enforced", enforced);
}

void lease_node_deregister(struct lease_node *node, struct lease_stream *stream, bool not_ended)
{
    (void)not_ended;
    (void)node;
    (void)stream;
    record_sent("goodbye", 0);
}

/* --- the edge ----------------------------------------------------------------------------------------------------- */

static int an_owner;
static char heard[256];

static void record_received(void *owner, const char *word, uint64_t number)
{
    size_t len = strlen(heard);
    expect_eq(owner, &an_owner);
    (void)snprintf(heard + len, sizeof heard - len, "%s %u; ", word, (unsigned)number);
}

static void on_admitted(void *owner, uint64_t revision)
{
    record_received(owner, "admitted", revision);
}

static void on_pong(void *owner, uint64_t sequence, struct lease_renewal renewal)
{
    record_received(owner, "pong", sequence);
    record_received(owner, "ttl", renewal.ttl_ms);
    expect_eq(renewal.time_us, 42000);
}

static void on_ended(void *owner, enum lease_end why)
{
    record_received(owner, "ended", why);
}

static const struct core_point_handler handler = {on_admitted, on_pong, on_ended};

static int64_t read_clock(void *arg)
{
    (void)arg;
    return now_us;
}

static void setup(void)
{
    renewal_source_init(&leases.renewals, read_clock, NULL);
    CHECK(uv_loop_init(&loop) == 0);
    mailbox_init(&mailbox, &loop, CORE_MAILBOX_MAX, METRIC_EDGE_MAIL);
    mailbox_init(&edge, &loop, 1, METRIC_EDGE_MAIL);
}

static void teardown(void)
{
    mailbox_close(&mailbox);
    mailbox_close(&edge);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    CHECK(uv_loop_close(&loop) == 0);
}

TestSuite(point_mail, .init = setup, .fini = teardown);

/* Delivers all pending mail. */
static void deliver_mail(void)
{
    core_points_wake(&leases);
    for (int i = 0; i < 5; i++)
        CHECK(uv_run(&loop, UV_RUN_NOWAIT) != 0);
}

static void heard_is(const char *expected)
{
    expect_str_eq(heard, expected);
    heard[0] = '\0';
}

static void said_is(const char *expected)
{
    expect_str_eq(said, expected);
    said[0] = '\0';
}

static struct core_point *open_point(void)
{
    struct core_point *point =
        core_point_open(&leases, &edge, (struct random_id){{7}}, (struct validity){0}, &handler, &an_owner);
    expect_not_null(point);
    deliver_mail();
    expect_eq(stream_owner, point);
    said_is("open 7; ");
    return point;
}

static void close_point(struct core_point *point)
{
    core_point_close(point);
    deliver_mail();
    heard_is("");
}

static bool send_ping(struct core_point *point, uint64_t sequence)
{
    return core_point_notify(point, &(struct core_point_notice){.type = POINT_PING, .sequence = sequence});
}

/* --- tests -------------------------------------------------------------------------------------------------------- */

Test(point_mail, an_admission_is_reported_when_the_store_has_applied_its_revision)
{
    struct core_point *point = open_point();
    applied = 9;
    core_point_on_admitted(point, 10);
    core_points_applied(&leases);
    deliver_mail();
    heard_is("");
    applied = 10;
    core_points_applied(&leases);
    core_points_applied(&leases);
    deliver_mail();
    heard_is("admitted 10; ");
    core_point_on_admitted(point, 10);
    deliver_mail();
    heard_is("admitted 10; ");
    close_point(point);
}

Test(point_mail, a_later_admission_replaces_one_that_still_waits)
{
    struct core_point *point = open_point();
    core_point_on_admitted(point, 10);
    core_point_on_admitted(point, 20);
    applied = 15;
    core_points_applied(&leases);
    deliver_mail();
    heard_is("");
    applied = 20;
    core_points_applied(&leases);
    deliver_mail();
    heard_is("admitted 20; ");
    close_point(point);
}

Test(point_mail, nothing_is_renewed_before_the_admission_revision_is_applied)
{
    struct core_point *point = open_point();
    core_point_on_admitted(point, 10);
    expect(send_ping(point, 1));
    deliver_mail();
    heard_is("pong 1; ttl 0; ");
    applied = 10;
    core_points_applied(&leases);
    expect(send_ping(point, 2));
    deliver_mail();
    heard_is("admitted 10; pong 2; ttl 3000; ");
    close_point(point);
}

Test(point_mail, messages_of_a_point_arrive_in_order)
{
    struct core_point *point = open_point();
    expect(core_point_notify(point, &(struct core_point_notice){.type = POINT_ACK, .received = 5, .enforced = 4}));
    expect(core_point_notify(point, &(struct core_point_notice){.type = POINT_DEREGISTER}));
    core_point_close(point);
    deliver_mail();
    said_is("received 5; enforced 4; goodbye 0; close 0; ");
}

Test(point_mail, the_edge_renews_only_while_no_message_to_the_core_is_in_flight)
{
    struct core_point *point = open_point();
    renewal_source_set(&leases.renewals, now_us + 500000, 42000, now_us);
    expect_eq(core_point_renew(point).ttl_ms, 0, "the gate is closed");
    renewal_gate_open(gate, 3000, 3100000);
    expect_eq(core_point_renew(point).ttl_ms, 3000);
    expect(core_point_notify(point, &(struct core_point_notice){.type = POINT_ACK, .received = 5, .enforced = 4}));
    expect_eq(core_point_renew(point).ttl_ms, 0);
    deliver_mail();
    expect_eq(core_point_renew(point).ttl_ms, 3000);
    expect(send_ping(point, 1));
    expect_eq(core_point_renew(point).ttl_ms, 0, "no pong overtakes another");
    deliver_mail();
    heard_is("pong 1; ttl 3000; ");
    expect_eq(core_point_renew(point).ttl_ms, 3000);
    close_point(point);
}

Test(point_mail, a_closed_stream_receives_nothing)
{
    struct core_point *point = open_point();
    expect(send_ping(point, 1));
    core_point_on_admitted(point, 0);
    core_point_on_ended(point, LEASE_END_EXPIRED);
    core_point_close(point);
    deliver_mail();
    heard_is("");
    expect(LIST_EMPTY(&leases.open));
}

Test(point_mail, an_ended_stream_is_notified_once_and_its_messages_are_dropped)
{
    struct core_point *point = open_point();
    core_point_on_admitted(point, 99);
    core_point_on_ended(point, LEASE_END_FENCED);
    expect(LIST_EMPTY(&leases.waiting));
    expect(send_ping(point, 1));
    expect(core_point_notify(point, &(struct core_point_notice){.type = POINT_ACK, .received = 5, .enforced = 4}));
    applied = 99;
    core_points_applied(&leases);
    deliver_mail();
    heard_is("ended 2; ");
    close_point(point);
    said_is(""); /* lease_node has dropped the stream, so no close is sent. */
}

Test(point_mail, an_overloaded_core_rejects_messages_but_not_a_close)
{
    struct core_point *point = open_point();
    for (uint32_t i = 0; i < CORE_MAILBOX_MAX; i++)
        expect(send_ping(point, i));
    expect_not(send_ping(point, 99));
    expect_null(core_point_open(&leases, &edge, (struct random_id){{8}}, (struct validity){0}, &handler, &an_owner));
    core_point_close(point);
    deliver_mail();
    said_is("close 0; ");
}

Test(point_mail, streams_that_outlive_the_leases_are_closed_without_them)
{
    struct core_point *point = open_point();
    core_points_end(&leases);
    expect(send_ping(point, 1));
    close_point(point);
    said_is("");
}

Test(point_mail, each_of_many_waiting_streams_is_notified)
{
    struct core_point *points[6];
    for (size_t i = 0; i < ARRAY_LEN(points); i++) {
        points[i] = open_point();
        core_point_on_admitted(points[i], i % 2 == 0 ? 10 : 20);
    }
    core_point_close(points[2]);
    deliver_mail();
    applied = 10;
    core_points_applied(&leases);
    deliver_mail();
    heard_is("admitted 10; admitted 10; ");
    applied = 20;
    core_points_applied(&leases);
    deliver_mail();
    heard_is("admitted 20; admitted 20; admitted 20; ");
    for (size_t i = 0; i < ARRAY_LEN(points); i++) {
        stream_owner = points[i]; /* One fake stream serves all points. */
        if (i != 2)
            close_point(points[i]);
    }
}
