/* Tests when a client sends a revocation to a second node, and which response it returns (client/lib/copy_queue.h). */
#include <stdatomic.h>

#include "base/clock.h"
#include "client/lib/api.h"
#include "client/lib/client.h"
#include "proto/api/error_outcome.h"
#include "tests/unit/client/lib/fake_node.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/unit.h"
#include "tests/unit/wait.h"

#define LONG_MS 60000
/* The client opens its standby connection after a twentieth of its connect timeout. */
#define STANDBY_DELAY_MS 1000
/* Time for which a test verifies that a call remains open. */
#define SETTLE_MS 100

static const struct lapse_end_args args = {.grant_id = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z", .reason = "left"};

struct fixture {
    struct fake_cluster *cluster;
    struct fake_node *current, *standby;
    struct lapse_client *client;
    /* The last asynchronous revocation. */
    struct lapse_call *call;
    struct lapse_error error;
    _Atomic uint32_t n_results;
};

static void revoke_now(struct fixture *f)
{
    struct lapse_mutation done;
    expect(lapse_is_ok(lapse_revoke(f->client, &args, LONG_MS / 2, &done, &f->error)), "%s", f->error.message);
    expect_eq(done.grant.state, LAPSE_STATE_REVOKED);
    lapse_mutation_free(&done);
}

/* Starts two nodes, and a client that has revoked once. */
static void open_fixture(struct fixture *f)
{
    *f = (struct fixture){.cluster = fake_cluster_new()};
    struct fake_node *nodes[] = {fake_node_start(f->cluster, 0), fake_node_start_second(f->cluster)};
    const struct tls_files files = fixture_files(f->cluster->pki, "dev1");
    const struct lapse_client_options options = {.endpoints = fake_endpoints(f->cluster),
                                                 .certificate = files.certificate,
                                                 .key = files.key,
                                                 .ca_file = files.ca_file,
                                                 .connect_timeout_ms = 20 * STANDBY_DELAY_MS,
                                                 .keepalive_ms = LONG_MS};
    expect(lapse_is_ok(lapse_client_new(&options, &f->client, NULL)));
    revoke_now(f);
    const bool is_second = fake_node_calls(nodes[1]) > 0;
    f->current = nodes[is_second];
    f->standby = nodes[!is_second];
}

static void open_with_standby(struct fixture *f)
{
    open_fixture(f);
    revoke_now(f);
    WAIT_UNTIL(fake_node_standbys(f->standby) >= 1);
}

static void close_fixture(struct fixture *f)
{
    lapse_client_free(f->client);
    lapse_call_free(f->call);
    fake_cluster_free(f->cluster);
}

static void on_result(void *arg, const struct lapse_mutation *result, const struct lapse_error *error)
{
    struct fixture *f = arg;
    expect_eq(result != NULL, error->code == LAPSE_OK);
    f->error = *error;
    f->n_results++;
}

/* Starts a revocation that the current node holds, and waits until both nodes have received it. */
static void start_copied_revocation(struct fixture *f, enum fake_mode standby_mode)
{
    const uint32_t originals = fake_node_calls(f->current), copies = fake_node_calls(f->standby);
    fake_node_set_mode(f->current, FAKE_HOLDS);
    fake_node_set_mode(f->standby, standby_mode);
    f->n_results = 0;
    lapse_call_free(f->call);
    expect(lapse_is_ok(lapse_revoke_async(f->client, &args, LONG_MS, on_result, f, &f->call, NULL)));
    WAIT_UNTIL(fake_node_calls(f->current) >= originals + 1);
    WAIT_UNTIL(fake_node_calls(f->standby) >= copies + 1);
}

static void expect_no_result(struct fixture *f)
{
    uv_sleep(SETTLE_MS);
    expect_eq(f->n_results, 0, "%s", f->error.message);
}

static void expect_result(struct fixture *f, enum lapse_code code)
{
    WAIT_UNTIL(f->n_results > 0);
    expect_eq(f->error.code, code, "%s", f->error.message);
}

Test(revocation_copy, only_a_client_that_revokes_again_keeps_a_standby_connection)
{
    struct fixture f;
    open_fixture(&f);
    uv_sleep(STANDBY_DELAY_MS + SETTLE_MS);
    expect_eq(fake_node_standbys(f.standby), 0);
    for (int i = 0; fake_node_standbys(f.standby) == 0; i++, uv_sleep(20)) {
        expect_lt(i, 1000, "frequent revocations postpone the standby connection");
        revoke_now(&f);
    }
    close_fixture(&f);
}

Test(revocation_copy, the_copy_completes_the_call_and_has_the_same_request_id)
{
    struct fixture f;
    open_with_standby(&f);
    start_copied_revocation(&f, FAKE_SERVES);
    expect_result(&f, LAPSE_OK);
    fake_node_release(f.current, FAKE_SERVES);
    uv_sleep(SETTLE_MS);
    expect_eq(f.n_results, 1);
    pthread_mutex_lock(&f.cluster->lock);
    expect_eq(f.cluster->attempts, 4);
    expect_eq(f.cluster->n_requests, 3);
    pthread_mutex_unlock(&f.cluster->lock);
    close_fixture(&f);
}

Test(revocation_copy, an_overdue_revocation_is_copied_when_the_standby_connection_opens)
{
    struct fixture f;
    open_fixture(&f);
    start_copied_revocation(&f, FAKE_SERVES);
    expect_result(&f, LAPSE_OK);
    close_fixture(&f);
}

Test(revocation_copy, other_writes_are_not_copied)
{
    struct fixture f;
    struct lapse_mutation done;
    open_with_standby(&f);
    fake_node_set_mode(f.current, FAKE_SILENT);
    expect_eq(lapse_cancel(f.client, &args, 500, &done, &f.error).code, LAPSE_DEADLINE_EXCEEDED);
    expect_eq(fake_node_calls(f.standby), 0);
    close_fixture(&f);
}

Test(revocation_copy, an_error_of_the_copy_counts_if_it_has_the_outcome_of_the_barrier)
{
    const struct grpc_detail failed = {OUTCOME_DETAIL_TYPE, slice_str("\x08\x03\x10\x09")};
    enum lapse_outcome outcome;
    uint64_t barrier_id;
    struct fixture f;
    open_with_standby(&f);
    f.cluster->failure = (struct fake_failure){LAPSE_ABORTED, "FAILED: a", &failed};
    start_copied_revocation(&f, FAKE_FAILS);
    expect_result(&f, LAPSE_ABORTED);
    expect(lapse_error_get_outcome(&f.error, &outcome, &barrier_id));
    expect(outcome == LAPSE_OUTCOME_FAILED && barrier_id == 9);
    close_fixture(&f);
}

Test(revocation_copy, other_errors_of_the_copy_are_ignored_and_it_is_not_retried)
{
    const struct grpc_detail pending = {OUTCOME_DETAIL_TYPE, {0}};
    const struct {
        enum fake_mode mode;
        struct fake_failure failure;
    } cases[] = {{FAKE_REFUSES},
                 {FAKE_ANSWERS_JUNK},
                 {FAKE_FAILS, {LAPSE_DEADLINE_EXCEEDED, "timeout"}},
                 {FAKE_FAILS, {LAPSE_DEADLINE_EXCEEDED, "PENDING: too many calls are waiting", &pending}},
                 {FAKE_FAILS, {LAPSE_UNAVAILABLE, "committed, but this node has no quorum", &pending}}};
    struct fixture f;
    open_with_standby(&f);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        f.cluster->failure = cases[i].failure;
        start_copied_revocation(&f, cases[i].mode);
        expect_no_result(&f);
        expect_eq(fake_node_calls(f.standby), i + 1);
        fake_node_release(f.current, FAKE_SERVES);
        expect_result(&f, LAPSE_OK);
    }
    close_fixture(&f);
}

Test(revocation_copy, a_refusal_counts_only_if_the_copy_in_flight_has_no_outcome)
{
    struct fixture f;
    open_with_standby(&f);
    for (int succeeds = 0; succeeds < 2; succeeds++) {
        start_copied_revocation(&f, FAKE_HOLDS);
        fake_node_release(f.current, FAKE_REFUSES);
        expect_no_result(&f);
        fake_node_release(f.standby, succeeds ? FAKE_SERVES : FAKE_UNAVAILABLE);
        expect_result(&f, succeeds ? LAPSE_OK : LAPSE_PERMISSION_DENIED);
    }
    close_fixture(&f);
}

Test(revocation_copy, a_copied_call_that_is_cancelled_or_freed_calls_back_once)
{
    struct fixture f;
    open_with_standby(&f);
    start_copied_revocation(&f, FAKE_SILENT);
    lapse_call_cancel(f.call);
    expect_result(&f, LAPSE_CANCELLED);
    start_copied_revocation(&f, FAKE_SILENT);
    close_fixture(&f);
    expect_result(&f, LAPSE_CANCELLED);
    expect_eq(f.n_results, 1);
}

Test(revocation_copy, the_delay_is_twice_the_median_latency)
{
    struct fixture f;
    open_with_standby(&f);
    for (int i = 0; i < 3; i++) {
        start_copied_revocation(&f, FAKE_REFUSES);
        expect_no_result(&f);
        fake_node_release(f.current, FAKE_SERVES);
        expect_result(&f, LAPSE_OK);
    }
    const int64_t started_ms = clock_boot_ms();
    start_copied_revocation(&f, FAKE_SERVES);
    expect_geq(clock_boot_ms() - started_ms, 2 * SETTLE_MS);
    close_fixture(&f);
}

/* The copy usually responds first if its node is the leader. It has then waited only for the rest of the barrier. */
Test(revocation_copy, the_delay_adapts_to_a_slow_cluster_although_the_copies_respond_first)
{
    struct fixture f;
    open_with_standby(&f);
    for (int i = 0; i < 3; i++) {
        start_copied_revocation(&f, FAKE_SERVES);
        expect_result(&f, LAPSE_OK);
        uv_sleep(SETTLE_MS);
        fake_node_release(f.current, FAKE_SERVES);
    }
    uv_sleep(SETTLE_MS);
    const int64_t started_ms = clock_boot_ms();
    start_copied_revocation(&f, FAKE_SERVES);
    expect_geq(clock_boot_ms() - started_ms, 2 * SETTLE_MS);
    close_fixture(&f);
}

/* A delay that doubled with each new median would exceed 2 s. */
Test(revocation_copy, the_delay_does_not_grow_while_the_copies_succeed)
{
    struct fixture f;
    open_with_standby(&f);
    fake_node_set_mode(f.current, FAKE_SILENT);
    for (int i = 0; i < 4 * COPY_QUEUE_LATENCIES; i++)
        revoke_now(&f);
    expect_lt(f.client->copies.delay_us, 1000000);
    close_fixture(&f);
}
