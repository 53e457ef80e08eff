/* Tests one node against a scripted leader, whose responses may be late, duplicated, or from other incarnations and
 * terms. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/leases/lease_frame.h"
#include "node/leases/lease_node.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define LIFE 77u
#define LEADER 2u
#define START_US 5000000ll
#define TIME_US 9000000000ll

struct harness {
    struct store *store;
    struct lease_node *node;
    struct lease_stream *stream;
    struct lease_frame head; /* Header of the latest report that the node sent to the leader. */
    struct lease_item item;  /* First item of the node's latest report. */
    uint32_t frames, admitted, ended;
    struct renewal_source source;
    struct renewal_gate gate;
    _Atomic int64_t edge_us; /* The current time for the network thread, which renews the points' leases. */
};

static void on_send(void *arg, uint64_t to, struct slice bytes)
{
    struct harness *harness = arg;
    struct lease_item item;
    expect(to == LEADER && lease_frame_decode(bytes, &harness->head));
    if (lease_item_next(&harness->head.report.items, &item))
        harness->item = item;
    harness->frames++;
}

static void on_admitted(void *arg, void *owner, uint64_t revision)
{
    (void)owner, (void)revision;
    ((struct harness *)arg)->admitted++;
}

static void on_ended(void *arg, void *owner, enum lease_end why)
{
    (void)owner, (void)why;
    ((struct harness *)arg)->ended++;
}

static void on_progress(void *arg, const struct lease_progress *progress)
{
    (void)arg, (void)progress;
}

static int64_t on_time(void *arg)
{
    (void)arg;
    return TIME_US;
}

static int64_t on_clock(void *arg)
{
    return ((struct harness *)arg)->edge_us;
}

static const struct lease_node_io io = {on_send, on_admitted, on_ended, on_progress, on_time};

/* Returns a node in term 3 on which one point has opened a stream at START_US. The lease leader has not admitted the
 * stream yet. */
static struct harness *harness_new(void)
{
    struct harness *harness = mem_calloc(1, sizeof *harness);
    harness->store = fixture_store(NULL);
    fixture_must(harness->store, fixture_register("p1", 1, "*"), T0);
    harness->node = lease_node_new(1, LIFE, harness->store, START_US - 1000000, &io, harness);
    harness->stream = lease_node_open(harness->node, fixture_random_id(1), harness, START_US);
    renewal_source_init(&harness->source, on_clock, harness);
    renewal_gate_init(&harness->gate, &harness->source);
    lease_node_share(harness->node, &harness->source);
    lease_node_delegate(harness->stream, &harness->gate);
    lease_node_set_term(harness->node, 3, LEADER, START_US);
    return harness;
}

static void harness_free(struct harness *harness)
{
    lease_node_free(harness->node);
    store_free(harness->store);
    free(harness);
}

struct answer {
    uint64_t incarnation, term, session, request, revision;
    bool lease;
    int64_t sent_us;
};

static struct answer valid_response(const struct harness *harness)
{
    return (struct answer){LIFE, 3, 1, harness->item.request, store_revision(harness->store), true, START_US};
}

static void deliver_response(struct harness *harness, struct answer answer, int64_t now_us)
{
    struct lease_frame head = {.kind = LEASE_RESPONSE,
                               .response = {.sent_us = (uint64_t)answer.sent_us,
                                            .applied = answer.revision,
                                            .session = answer.session,
                                            .incarnation = answer.incarnation,
                                            .lease = answer.lease}};
    struct buf out;
    buf_init(&out, LEASE_FRAME_MAX);
    lease_frame_begin(&out, &head);
    if (answer.request > 0)
        lease_frame_put_admission(&out, &(struct lease_admission){fixture_random_id(1), answer.request});
    lease_node_receive(harness->node, LEADER, answer.term, buf_slice(&out), now_us);
    buf_free(&out);
}

/* Returns a node to which the lease leader has assigned the session ID 1, and which has sent its complete report. */
static struct harness *in_session(void)
{
    struct harness *harness = harness_new();
    lease_node_flush(harness->node, START_US);
    expect(harness->frames == 1 && harness->head.report.session == 0, "only a ping, before there is a number");
    deliver_response(harness, (struct answer){LIFE, 3, 1, 0, 1, false, START_US}, START_US);
    lease_node_flush(harness->node, START_US);
    expect(harness->frames == 2 && harness->head.report.session == 1 && harness->head.report.sequence == 1 &&
           harness->head.report.complete);
    expect(harness->item.state == LEASE_REQUESTED && harness->item.request > 0);
    return harness;
}

static uint32_t renew_lease(struct harness *harness, int64_t now_us)
{
    return lease_node_renew(harness->node, harness->stream, now_us);
}

Test(lease_node, a_renewal_needs_a_node_lease_and_an_admission)
{
    struct harness *harness = in_session();
    struct answer answer = valid_response(harness);
    answer.lease = false;
    deliver_response(harness, answer, START_US);
    expect_eq(renew_lease(harness, START_US), 0);
    answer = valid_response(harness);
    answer.request = 0;
    deliver_response(harness, answer, START_US);
    expect(renew_lease(harness, START_US) == 3000 && harness->admitted == 1);
    harness_free(harness);
}

Test(lease_node, a_node_lease_counts_from_the_sending_of_the_ping)
{
    struct harness *harness = in_session();
    deliver_response(harness, valid_response(harness), START_US + 400000);
    expect_eq(renew_lease(harness, START_US + LEASE_NODE_US - 1), 3000);
    expect_eq(renew_lease(harness, START_US + LEASE_NODE_US), 0);
    harness_free(harness);
}

Test(lease_node, a_lease_between_distant_nodes_is_longer_but_bounded)
{
    struct harness *harness = in_session();
    struct answer answer = valid_response(harness);
    answer.sent_us = START_US + LEASE_NODE_FAR_US - LEASE_NODE_US + 1;
    deliver_response(harness, answer, START_US);
    expect_eq(renew_lease(harness, START_US), 0, "no leader grants that");
    answer.sent_us--;
    deliver_response(harness, answer, START_US);
    expect_eq(renew_lease(harness, START_US + LEASE_NODE_FAR_US - 1), 3000);
    expect_eq(renew_lease(harness, START_US + LEASE_NODE_FAR_US), 0);
    harness_free(harness);
}

Test(lease_node, a_response_to_an_earlier_admission_request_admits_nothing)
{
    struct harness *harness = in_session();
    struct answer late = valid_response(harness);
    /* The node has reported the stream as closed, and the leader relies on the node not renewing that point's lease
     * again. */
    lease_node_close(harness->node, harness->stream, START_US);
    lease_node_flush(harness->node, START_US);
    expect_eq(harness->item.state, LEASE_GONE);
    harness->stream = lease_node_open(harness->node, fixture_random_id(1), harness, START_US);
    lease_node_flush(harness->node, START_US);
    deliver_response(harness, late, START_US);
    expect(renew_lease(harness, START_US) == 0 && harness->admitted == 0);
    deliver_response(harness, valid_response(harness), START_US);
    expect_eq(renew_lease(harness, START_US), 3000);
    harness_free(harness);
}

Test(lease_node, an_admission_request_without_a_response_is_retried_with_a_new_number)
{
    struct harness *harness = in_session();
    struct answer first = valid_response(harness);
    for (int64_t us = START_US; us <= START_US + 1300000; us += 100000)
        lease_node_flush(harness->node, us);
    expect_gt(harness->item.request, first.request);
    harness_free(harness);
}

Test(lease_node, responses_for_other_runs_sessions_and_terms_are_ignored)
{
    struct harness *harness = in_session();
    struct answer other = valid_response(harness);
    other.incarnation = LIFE + 1;
    deliver_response(harness, other, START_US);
    other = valid_response(harness);
    other.term = 2;
    deliver_response(harness, other, START_US);
    expect_eq(renew_lease(harness, START_US), 0);
    /* When the leader assigns a new session ID, the node requests admission of all its streams again, and ignores
     * responses with the old ID. */
    struct answer older = valid_response(harness);
    deliver_response(harness, (struct answer){LIFE, 3, 2, 0, 1, false, START_US}, START_US);
    deliver_response(harness, older, START_US);
    expect_eq(renew_lease(harness, START_US), 0);
    lease_node_flush(harness->node, START_US);
    expect(harness->head.report.session == 2 && harness->head.report.sequence == 1 &&
           harness->item.request > older.request);
    harness_free(harness);
}

Test(lease_node, a_new_term_clears_the_lease_and_the_admission)
{
    struct harness *harness = in_session();
    deliver_response(harness, valid_response(harness), START_US);
    expect_eq(renew_lease(harness, START_US), 3000);
    lease_node_set_term(harness->node, 4, 0, START_US);
    struct lease_node_status status;
    lease_node_get_status(harness->node, START_US, &status);
    expect(!status.holds_lease && status.admitted == 0 && renew_lease(harness, START_US) == 0);
    harness_free(harness);
}

Test(lease_node, a_store_that_lags_the_admission_renews_nothing)
{
    struct harness *harness = in_session();
    struct answer answer = valid_response(harness);
    answer.revision++;
    deliver_response(harness, answer, START_US);
    expect(harness->admitted == 1 && renew_lease(harness, START_US) == 0);
    fixture_must(harness->store, fixture_register("p2", 2, "*"), T0);
    expect_eq(renew_lease(harness, START_US), 3000);
    harness_free(harness);
}

Test(lease_node, the_remaining_lease_is_reported_when_a_stream_closes)
{
    struct harness *harness = in_session();
    deliver_response(harness, valid_response(harness), START_US);
    expect_eq(renew_lease(harness, START_US), 3000);
    lease_node_close(harness->node, harness->stream, START_US + 1000000);
    lease_node_flush(harness->node, START_US + 1000000);
    expect_eq(harness->item.state, LEASE_GONE);
    expect_eq((int64_t)harness->item.left_us, drift_most_us(3000000) - 1000000);
    harness_free(harness);
}

Test(lease_node, a_stream_may_close_before_its_callback_comes)
{
    struct harness *harness = in_session();
    struct lease_stream *newer = lease_node_open(harness->node, fixture_random_id(1), harness, START_US);
    /* The callback that reports the older stream as REPLACED has not run yet. */
    lease_node_close(harness->node, harness->stream, START_US);
    lease_node_flush(harness->node, START_US);
    expect_eq(harness->ended, 0);
    harness->stream = newer;
    harness_free(harness);
}

/* --- Lease renewals on the network thread ------------------------------------------------------------------------- */

static struct lease_renewal on_edge(struct harness *harness, int64_t now_us)
{
    harness->edge_us = now_us;
    return renewal_gate_issue(&harness->gate);
}

static struct harness *with_open_gate(void)
{
    struct harness *harness = in_session();
    deliver_response(harness, valid_response(harness), START_US);
    lease_node_flush(harness->node, START_US);
    expect_eq(on_edge(harness, START_US).ttl_ms, 0, "the first ping is the core's");
    expect_eq(renew_lease(harness, START_US), 3000);
    expect_eq(on_edge(harness, START_US).ttl_ms, 3000);
    return harness;
}

/* Delivers a node lease and any requested admission, and lets the node send its report. */
static void renew_node_lease(struct harness *harness, int64_t now_us)
{
    struct answer answer = valid_response(harness);
    answer.sent_us = now_us;
    deliver_response(harness, answer, now_us);
    lease_node_flush(harness->node, now_us);
}

static void revoke_a_grant(struct harness *harness, int64_t now_us)
{
    const uint64_t grant = store_revision(harness->store);
    fixture_must(harness->store, fixture_request(grant), T0);
    fixture_must(harness->store, fixture_about(COMMAND_APPROVE, grant, "user:app1"), T0);
    fixture_must(harness->store, fixture_about(COMMAND_REVOKE, grant, "user:ops"), T0);
    lease_node_applied(harness->node, now_us);
}

Test(lease_node, G6_the_edge_renews_no_longer_than_the_node_lease_and_reports_a_later_time)
{
    struct harness *harness = with_open_gate();
    struct lease_renewal last = on_edge(harness, START_US + LEASE_NODE_US - 1);
    expect_eq(last.ttl_ms, 3000);
    expect_eq(last.time_us, TIME_US + drift_most_us(LEASE_NODE_US - 1));
    expect_eq(on_edge(harness, START_US + LEASE_NODE_US).ttl_ms, 0);
    harness_free(harness);
}

Test(lease_node, G5_a_suspension_closes_the_gate_and_its_report_has_the_last_renewal_of_the_edge)
{
    struct harness *harness = with_open_gate();
    expect_eq(on_edge(harness, START_US + 100000).ttl_ms, 3000);
    revoke_a_grant(harness, START_US + 200000);
    expect_eq(on_edge(harness, START_US + 200000).ttl_ms, 0);
    renew_node_lease(harness, START_US + 1200000);
    expect_eq(harness->item.state, LEASE_SUSPENDED);
    expect_eq((int64_t)harness->item.left_us, drift_most_us(3000000) - 1100000);
    lease_node_ack(harness->node, harness->stream, store_revision(harness->store), 0);
    expect_eq(on_edge(harness, START_US + 1200000).ttl_ms, 0, "no renewal before the point is admitted again");
    harness_free(harness);
}

Test(lease_node, G11_a_point_with_a_bounded_lag_keeps_its_admission_and_gets_shortened_renewals)
{
    struct harness *harness = with_open_gate();
    uint64_t revisions[100];
    for (uint32_t i = 0; i < ARRAY_LEN(revisions); i++) {
        const int64_t now_us = START_US + i * 100000;
        renew_node_lease(harness, now_us);
        revoke_a_grant(harness, now_us);
        revisions[i] = store_revision(harness->store);
        if (i < 4)
            continue;
        lease_node_ack(harness->node, harness->stream, revisions[i - 4], revisions[i - 4]);
        expect_eq(renew_lease(harness, now_us), 2700);
        expect_eq(on_edge(harness, now_us).ttl_ms, 0);
    }
    expect_eq(harness->admitted, 1);
    harness_free(harness);
}

Test(lease_node, G5_pings_and_reconnects_extend_no_lease_past_the_oldest_barrier_that_was_not_received)
{
    struct harness *harness = with_open_gate();
    for (uint32_t ms = 0; ms < 2000; ms += 250) {
        const int64_t now_us = START_US + ms * 1000;
        revoke_a_grant(harness, now_us);
        harness->stream = lease_node_open(harness->node, fixture_random_id(1), harness, now_us);
        lease_node_flush(harness->node, now_us);
        renew_node_lease(harness, now_us);
        expect_eq(renew_lease(harness, now_us), ms < 1000 ? 3000 - ms : 0);
    }
    harness_free(harness);
}

Test(lease_node, a_silent_point_is_reported_before_its_lease_expires)
{
    struct harness *harness = with_open_gate();
    renew_node_lease(harness, START_US + 2900000);
    revoke_a_grant(harness, START_US + 2900000);
    renew_node_lease(harness, START_US + drift_most_us(3000000));
    expect_eq(harness->item.state, LEASE_SUSPENDED);
    harness_free(harness);
}

Test(lease_node, G5_a_synchronizing_point_gets_no_lease_until_it_has_received_its_activation)
{
    struct harness *harness = in_session();
    struct command registration = fixture_register("p1", 1, "*");
    registration.register_point.synchronizing = true;
    store_free(harness->store);
    harness->store = fixture_store(NULL);
    const uint64_t registered = fixture_must(harness->store, registration, T0).revision;
    lease_node_set_store(harness->node, harness->store, START_US);
    deliver_response(harness, valid_response(harness), START_US);
    lease_node_ack(harness->node, harness->stream, registered, registered);
    expect_eq(renew_lease(harness, START_US), 0);
    const uint64_t activated = fixture_must(harness->store, fixture_activate_point(1), T0).revision;
    expect_eq(renew_lease(harness, START_US), 0);
    lease_node_ack(harness->node, harness->stream, activated, registered);
    expect_eq(renew_lease(harness, START_US), 3000);
    harness_free(harness);
}

Test(lease_node, an_acknowledgement_in_time_opens_the_gate_again)
{
    struct harness *harness = with_open_gate();
    revoke_a_grant(harness, START_US);
    lease_node_ack(harness->node, harness->stream, store_revision(harness->store) - 1, 0);
    expect_eq(on_edge(harness, START_US).ttl_ms, 0);
    lease_node_ack(harness->node, harness->stream, store_revision(harness->store), 0);
    expect_eq(on_edge(harness, START_US).ttl_ms, 3000);
    harness_free(harness);
}

Test(lease_node, G5_every_event_that_ends_an_admission_closes_the_gate)
{
    for (int way = 0; way < 6; way++) {
        struct harness *harness = with_open_gate();
        if (way == 0)
            lease_node_set_term(harness->node, 4, LEADER, START_US);
        else if (way == 1)
            deliver_response(harness, (struct answer){LIFE, 3, 2, 0, 1, false, START_US}, START_US);
        else if (way == 2)
            lease_node_deregister(harness->node, harness->stream, false);
        else if (way == 3)
            lease_node_close(harness->node, harness->stream, START_US);
        else if (way == 4)
            (void)lease_node_open(harness->node, fixture_random_id(1), harness, START_US);
        else
            fixture_must(harness->store, fixture_register("p1", 2, "*"), T0); /* Fences the point. */
        lease_node_applied(harness->node, START_US);
        renewal_source_set(&harness->source, INT64_MAX, TIME_US, START_US);
        expect_eq(on_edge(harness, START_US).ttl_ms, 0, "way %d", way);
        harness_free(harness);
    }
}

/* Returns the time of the last lease renewal, in allocated memory. */
static void *ping_until_refused(void *arg)
{
    struct harness *harness = arg;
    int64_t *last_us = mem_calloc(1, sizeof *last_us);
    for (; renewal_gate_issue(&harness->gate).ttl_ms > 0; harness->edge_us++)
        *last_us = harness->edge_us;
    return last_us;
}

Test(lease_node, G5_a_report_covers_every_renewal_of_a_concurrent_edge)
{
    for (int round = 0; round < 20; round++) {
        struct harness *harness = with_open_gate();
        pthread_t edge;
        int64_t *last_us;
        renewal_source_set(&harness->source, INT64_MAX, TIME_US, START_US);
        expect_eq(pthread_create(&edge, NULL, ping_until_refused, harness), 0);
        while (harness->edge_us == START_US)
            sched_yield();
        lease_node_close(harness->node, harness->stream, START_US);
        lease_node_flush(harness->node, START_US);
        expect_eq(pthread_join(edge, (void **)&last_us), 0);
        expect_eq(START_US + (int64_t)harness->item.left_us, *last_us + drift_most_us(3000000));
        free(last_us);
        harness_free(harness);
    }
}

Test(lease_node, confirmations_of_many_points_share_frames_and_none_is_reported_as_suspended)
{
    struct harness *harness = with_open_gate();
    struct lease_stream *streams[200];
    for (uint32_t i = 0; i < ARRAY_LEN(streams); i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "q%u", i);
        fixture_must(harness->store, fixture_register(id, 10 + i, "*"), T0);
        streams[i] = lease_node_open(harness->node, fixture_random_id(10 + i), harness, START_US);
    }
    revoke_a_grant(harness, START_US);
    lease_node_flush(harness->node, START_US);
    uint32_t frames = harness->frames;
    int64_t now_us = START_US;
    for (uint32_t i = 0; i < 150; i++, now_us += 200) {
        lease_node_ack(harness->node, streams[i], store_revision(harness->store), store_revision(harness->store));
        lease_node_flush(harness->node, now_us);
    }
    expect_eq(harness->frames - frames, 5, "30 ms");
    struct lease_node_status status;
    lease_node_get_status(harness->node, now_us, &status);
    expect_eq(status.admitted, 1, "still not reported as cut");
    for (uint32_t i = 150; i < ARRAY_LEN(streams); i++)
        lease_node_ack(harness->node, streams[i], store_revision(harness->store), store_revision(harness->store));
    expect_leq(lease_node_next_due_us(harness->node), now_us, "the last ones don't wait");
    harness_free(harness);
}

Test(lease_node, confirmations_do_not_postpone_the_retry_of_an_admission_request)
{
    struct harness *harness = in_session();
    struct lease_stream *second = lease_node_open_second(harness->node, fixture_random_id(1), harness, START_US);
    const uint64_t request = harness->item.request;
    for (uint64_t i = 1; i <= 20; i++) {
        if (i % 3 == 0)
            lease_node_confirm(harness->node, second, i);
        lease_node_flush(harness->node, START_US + (int64_t)i * LEASE_PING_US);
    }
    expect_gt(harness->item.request, request);
    harness_free(harness);
}
