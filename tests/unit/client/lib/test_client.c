/* Tests liblapse's calls against fake nodes that inject faults (fake_node.h). Covers results, retries, deadlines,
 * failover and cancellation, and compares the codec with the generated one. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "client/lib/api.h"
#include "client/lib/call.h"
#include "client/lib/client.h"
#include "client/lib/link_internal.h"
#include "net/grpc/grpc_detail.h"
#include "net/grpc/grpc_request.h"
#include "proto/api/codec.h"
#include "proto/api/convert.h"
#include "tests/unit/client/lib/fake_node.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/unit.h"
#include "tests/unit/wait.h"

#define LONG_MS 60000 /* A timeout that is longer than any test runs, so that it never affects a result. */
#define SHORT_BACKOFF_MS 50

static struct lapse_client *connect_on(struct client_thread *thread, struct fake_cluster *cluster,
                                       const char *endpoints, uint32_t connect_timeout_ms, uint32_t backoff_max_ms)
{
    struct tls_files files = fixture_files(cluster->pki, "dev1");
    struct lapse_client_options options = {.endpoints = endpoints,
                                           .certificate = files.certificate,
                                           .key = files.key,
                                           .ca_file = files.ca_file,
                                           .connect_timeout_ms = connect_timeout_ms,
                                           .backoff_max_ms = backoff_max_ms};
    struct lapse_client *client = NULL;
    struct lapse_error error = {0};
    expect(lapse_is_ok(client_new_on(thread, &options, &client, &error)), "%s", error.message);
    return client;
}

/* Returns a client that tries one node at a time. The delay before a parallel handshake is a fraction of the connect
 * timeout. */
static struct lapse_client *connect_to(struct fake_cluster *cluster, const char *endpoints)
{
    return connect_on(NULL, cluster, endpoints, 10 * LONG_MS, SHORT_BACKOFF_MS);
}

static const struct lapse_end_args revoke_args = {.grant_id = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z", .reason = "left"};

static enum lapse_code revoke_now(struct lapse_client *client, uint32_t timeout_ms, struct lapse_error *error)
{
    struct lapse_mutation done = {0};
    lapse_result result = lapse_revoke(client, &revoke_args, timeout_ms, &done, error);
    lapse_mutation_free(&done);
    return result.code;
}

/* --- Outcomes ----------------------------------------------------------------------------------------------------- */

Test(client, a_call_returns_the_response_of_the_node)
{
    struct fake_cluster *cluster = fake_cluster_new();
    fake_node_start(cluster, 0);
    fake_cluster_set(cluster, 3, 42, 0, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_mutation done;
    struct lapse_error error;

    expect(lapse_is_ok(lapse_revoke(client, &revoke_args, LONG_MS, &done, &error)), "%s", error.message);
    expect_eq(done.epoch, 3);
    expect_eq(done.revision, 42);
    expect(!done.replayed);
    expect_eq(done.grant.state, LAPSE_STATE_REVOKED);
    expect_str_eq(done.grant.reason, "left");
    expect_str_eq(done.grant.actions[1], "read");
    expect_str_eq(done.grant.approvals[0].comment, "ok");
    expect_str_eq(done.grant.ended_by, "", "strings of results are never NULL");
    lapse_mutation_free(&done);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

/* An older node returns at the commit if the field is absent, and a newer node waits. */
Test(client, a_revocation_always_sends_its_wait_level_which_is_enforced_by_default)
{
    static const int sent[] = {[LAPSE_WAIT_DEFAULT] = lapse_v1_WaitLevel_ENFORCED,
                               [LAPSE_WAIT_RECEIVED] = lapse_v1_WaitLevel_RECEIVED,
                               [LAPSE_WAIT_ENFORCED] = lapse_v1_WaitLevel_ENFORCED,
                               [LAPSE_WAIT_COMMITTED] = lapse_v1_WaitLevel_COMMITTED};
    struct fake_cluster *cluster = fake_cluster_new();
    fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_end_args args = revoke_args;
    for (size_t i = 0; i < ARRAY_LEN(sent); i++) {
        struct lapse_mutation done;
        args.wait = (enum lapse_wait)i;
        expect(lapse_is_ok(lapse_revoke(client, &args, LONG_MS, &done, NULL)));
        expect_eq(cluster->last_wait, sent[i], "constant %zu", i);
        lapse_mutation_free(&done);
    }
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, clients_that_share_a_thread_start_and_stop_independently)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct client_thread *thread;
    struct lapse_error error;
    fake_node_start(cluster, 0);
    expect(lapse_is_ok(client_thread_new(&thread, &error)));
    struct lapse_client *staying = connect_on(thread, cluster, fake_endpoints(cluster), 0, SHORT_BACKOFF_MS);
    for (int i = 0; i < 10; i++) {
        struct lapse_client *passing = connect_on(thread, cluster, fake_endpoints(cluster), 0, SHORT_BACKOFF_MS);
        if (i % 2 == 0)
            expect_eq(revoke_now(passing, LONG_MS, &error), LAPSE_OK);
        lapse_client_free(passing);
        expect_eq(revoke_now(staying, LONG_MS, &error), LAPSE_OK);
    }
    client_thread_unref(thread);
    expect_eq(revoke_now(staying, LONG_MS, &error), LAPSE_OK, "the thread lives as long as its last client");
    lapse_client_free(staying);
    fake_cluster_free(cluster);
}

Test(client, a_rejected_call_is_not_retried_and_keeps_its_message)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_error error;

    fake_node_set_mode(node, FAKE_REFUSES);
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_PERMISSION_DENIED);
    expect_str_eq(error.message, "you lack the role operator");
    expect_eq(fake_node_calls(node), 1);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, a_message_of_any_type_passes_unchanged)
{
    static const struct call_method method = {"/lapse.v1.Grants/Revoke", &call_message_codec, &call_message_codec,
                                              CALL_MESSAGE_REQUEST_ID, true};
    struct fake_cluster *cluster = fake_cluster_new();
    fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_end_args args = revoke_args;
    struct call_message answer;
    struct lapse_mutation done;
    struct lapse_error error;
    struct buf bytes;

    args.request_id = "by-hand";
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    expect(lapse_is_ok(codec_encode(&schema_end_args, &args, &bytes)));
    const struct call_message message = {{bytes.data, bytes.len}, args.request_id};
    expect(lapse_is_ok(call_blocking(client, &method, &message, LONG_MS, &answer, &error)), "%s", error.message);
    expect_str_eq(cluster->request_ids[0], "by-hand");
    expect(lapse_is_ok(codec_decode(&schema_mutation, slice_of(answer.bytes.data, answer.bytes.len), &done, &error)));
    expect_str_eq(done.grant.reason, "left");
    lapse_mutation_free(&done);
    codec_release(&call_message_codec, &answer);
    buf_free(&bytes);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, after_a_renewal_calls_go_over_a_new_connection)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_error error;

    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK);
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK);
    expect_eq(fake_node_connections(node), 1);
    client_renew(client);
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK);
    expect_eq(fake_node_connections(node), 2);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

struct skipped_calls {
    struct client_task task;
    struct lapse_client *client;
    uint32_t n_left;
    atomic_bool is_done;
};

/* Makes the current connection behave as if it had only `n_left` stream IDs left. */
static void skip_calls(struct client_task *task)
{
    struct skipped_calls *skipped = CONTAINER_OF(task, struct skipped_calls, task);
    nghttp2_session *session = skipped->client->link->current->channel->h2.session;
    expect_eq(nghttp2_session_set_next_stream_id(session, (int32_t)(INT32_MAX - 2 * (skipped->n_left - 1))), 0);
    atomic_store(&skipped->is_done, true);
}

static void count_event(void *n_events, uint64_t epoch, const struct lapse_watch_event *event)
{
    (void)epoch, (void)event;
    atomic_fetch_add((atomic_uint *)n_events, 1);
}

Test(client, a_connection_is_replaced_before_its_stream_ids_run_out)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_watch *watch;
    struct lapse_error error;
    atomic_uint n_events = 0;
    expect(lapse_is_ok(lapse_watch_start(client, &(struct lapse_watch_options){0},
                                         &(struct lapse_watch_callbacks){.on_event = count_event}, &n_events, &watch,
                                         &error)));
    WAIT_UNTIL(fake_node_watches(node) == 1);

    struct skipped_calls skipped[3];
    for (uint32_t round = 0; round < ARRAY_LEN(skipped); round++) {
        const uint32_t n_connections = fake_node_connections(node);
        skipped[round] = (struct skipped_calls){.task.run = skip_calls, .client = client, .n_left = round + 1};
        expect(client_post(client, &skipped[round].task));
        WAIT_UNTIL(skipped[round].is_done);
        for (uint32_t i = 0; i < 5; i++)
            expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK, "%s", error.message);
        expect_gt(fake_node_connections(node), n_connections);
    }
    fake_cluster_publish(cluster, 1);
    WAIT_UNTIL(atomic_load(&n_events) > 0);
    lapse_watch_stop(watch);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

struct ended {
    struct lapse_call_info last;
    char request_id[LIMIT_REQUEST_ID + 1], method[64];
    int n;
};

static void on_call_end(void *arg, const struct lapse_call_info *end)
{
    struct ended *ended = arg;
    ended->last = *end;
    (void)snprintf(ended->request_id, sizeof ended->request_id, "%s", end->request_id);
    (void)snprintf(ended->method, sizeof ended->method, "%s", end->method);
    ended->n++;
}

Test(client, each_call_reports_its_completion_once_with_its_id)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct ended ended = {0};
    struct lapse_error error;

    lapse_client_set_call_observer(client, on_call_end, &ended);
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK);
    expect_eq(ended.last.code, LAPSE_OK);
    expect_str_eq(ended.method, "/lapse.v1.Grants/Revoke");
    expect_eq(strlen(ended.request_id), 32, "expected the ID from the node's response, not the UUID that was sent: %s",
              ended.request_id);
    fake_node_set_mode(node, FAKE_REFUSES);
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_PERMISSION_DENIED);
    expect_eq(ended.last.code, LAPSE_PERMISSION_DENIED);
    expect_eq(ended.n, 2);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, a_malformed_response_is_an_internal_error)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_error error;

    fake_node_set_mode(node, FAKE_ANSWERS_JUNK);
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_INTERNAL);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, arguments_reach_the_node_unchanged)
{
    struct fake_cluster *cluster = fake_cluster_new();
    fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    const char *actions[] = {"read", "write"}, *networks[] = {"10.0.0.0/8"};
    struct lapse_label labels[] = {{"team", "core"}};
    uint8_t thumbprint[32] = {1, 2, 3};
    struct lapse_request_args args = {.subject = "user:dev1@example.com",
                                      .resource = "db/prod/*",
                                      .actions = actions,
                                      .n_actions = 2,
                                      .justification = "why\nnot",
                                      .duration_ms = 3600000,
                                      .max_uses = 3,
                                      .binding = {"spiffe://test.lapse/x", {thumbprint, 32}, networks, 1},
                                      .labels = labels,
                                      .n_labels = 1};
    struct lapse_mutation done;
    struct lapse_error error;

    expect(lapse_is_ok(lapse_request(client, &args, LONG_MS, &done, &error)), "%s", error.message);
    expect_str_eq(done.grant.subject, args.subject);
    expect_str_eq(done.grant.justification, "why\nnot");
    expect_eq(done.grant.n_actions, 2);
    expect_eq(done.grant.duration_ms, 3600000);
    expect_eq(done.grant.max_uses, 3);
    expect_eq(done.grant.binding.certificate_sha256.len, 32);
    expect_arr_eq(done.grant.binding.certificate_sha256.data, thumbprint, 32);
    expect_str_eq(done.grant.labels[0].value, "core");
    lapse_mutation_free(&done);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

/* --- Backups ------------------------------------------------------------------------------------------------------ */

struct pieces {
    uint32_t n, wanted;
    uint64_t offsets[8];
};

static bool take_piece(void *arg, const struct lapse_backup_chunk *chunk)
{
    struct pieces *pieces = arg;
    expect(chunk->data.len == FAKE_PIECE && chunk->size == 3 * FAKE_PIECE);
    pieces->offsets[pieces->n++] = chunk->offset;
    return pieces->n < pieces->wanted;
}

static lapse_result back_up(enum fake_mode mode, struct pieces *pieces)
{
    struct fake_cluster *cluster = fake_cluster_new();
    fake_node_set_mode(fake_node_start(cluster, 0), mode);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    lapse_result result = lapse_backup(client, LONG_MS, take_piece, pieces, NULL);
    lapse_client_free(client);
    fake_cluster_free(cluster);
    return result;
}

Test(client, a_backup_that_a_node_has_lost_restarts)
{
    struct pieces pieces = {.wanted = 8};
    const uint64_t expected[] = {0, FAKE_PIECE, 0, FAKE_PIECE, 2 * FAKE_PIECE};
    expect(lapse_is_ok(back_up(FAKE_CUTS_SNAPSHOT, &pieces)));
    expect_eq(pieces.n, 5);
    expect_arr_eq(pieces.offsets, expected, sizeof expected);
}

Test(client, a_backup_stops_when_it_cannot_be_written)
{
    struct pieces pieces = {.wanted = 2};
    expect_eq(back_up(FAKE_SERVES, &pieces).code, LAPSE_CANCELLED);
    expect_eq(pieces.n, 2);
}

/* --- Retries ------------------------------------------------------------------------------------------------------ */

Test(client, a_write_with_a_lost_response_is_retried_and_applied_once)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *broken = fake_node_start(cluster, 0);
    char endpoint[64];
    snprintf(endpoint, sizeof endpoint, "%s", fake_endpoints(cluster));
    fake_node_set_mode(broken, FAKE_HANGS_UP);
    struct fake_node *good = fake_node_start(cluster, 0);
    char both[128];
    snprintf(both, sizeof both, "%s,127.0.0.1:%u", endpoint, fake_node_port(good));

    /* The first endpoint is chosen at random, so repeat until the broken node is chosen. */
    for (int i = 0; fake_node_calls(broken) == 0; i++) {
        struct lapse_client *client = connect_to(cluster, both);
        struct lapse_mutation done;
        struct lapse_error error;
        expect(lapse_is_ok(lapse_revoke(client, &revoke_args, LONG_MS, &done, &error)), "%s", error.message);
        expect_eq(done.replayed, fake_node_calls(broken) == 1);
        lapse_mutation_free(&done);
        lapse_client_free(client);
        expect_eq(cluster->n_requests, (uint32_t)i + 1, "each call is one write, regardless of retries");
    }
    expect_eq(cluster->attempts, cluster->n_requests + 1);
    fake_cluster_free(cluster);
}

Test(client, a_refused_retry_has_an_unknown_outcome_if_an_earlier_attempt_may_still_restore_access)
{
    static const struct {
        const char *path;
        enum fake_mode first;
        enum lapse_code expected;
    } cases[] = {{"/lapse.v1.Locks/Unlock", FAKE_HANGS_UP, LAPSE_UNKNOWN},
                 {"/lapse.v1.Locks/Unlock", FAKE_FAILS, LAPSE_UNKNOWN},
                 {"/lapse.v1.Locks/Unlock", FAKE_UNAVAILABLE, LAPSE_PERMISSION_DENIED},
                 {"/lapse.v1.Grants/Revoke", FAKE_HANGS_UP, LAPSE_PERMISSION_DENIED}};
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *first = fake_node_start(cluster, 0);
    fake_node_set_mode(fake_node_start(cluster, 0), FAKE_REFUSES);
    cluster->failure = (struct fake_failure){LAPSE_DEADLINE_EXCEEDED, "the attempt timed out"};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct call_method method = {cases[i].path, &call_message_codec, &call_message_codec,
                                           CALL_MESSAGE_REQUEST_ID};
        fake_node_set_mode(first, cases[i].first);
        for (const uint32_t n_calls = fake_node_calls(first); fake_node_calls(first) == n_calls;) {
            struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
            struct lapse_error error;
            expect_not(lapse_is_ok(call_blocking(client, &method, NULL, LONG_MS, NULL, &error)));
            expect_eq(error.code, fake_node_calls(first) == n_calls ? LAPSE_PERMISSION_DENIED : cases[i].expected,
                      "case %zu", i);
            expect(strstr(error.message, "you lack the role operator") != NULL, "%s", error.message);
            lapse_client_free(client);
        }
    }
    fake_cluster_free(cluster);
}

Test(client, a_call_fails_over_when_a_node_is_unavailable)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *follower = fake_node_start(cluster, 0);
    fake_node_start(cluster, 0);
    struct lapse_error error;
    fake_node_set_mode(follower, FAKE_UNAVAILABLE);
    while (fake_node_calls(follower) == 0) {
        struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
        expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK, "%s", error.message);
        expect_leq(fake_node_calls(follower), 1);
        lapse_client_free(client);
    }
    fake_cluster_free(cluster);
}

/* The client has the default backoff. Each round of attempts may open a standby connection, which blocks the slow node
 * for 200 ms. With a short backoff, connections could arrive faster than that node accepts them. */
static void expect_call_reaches_slow_node(uint32_t connect_timeout_ms)
{
    static const enum fake_mode failing[] = {FAKE_UNAVAILABLE, FAKE_HANGS_UP};
    for (size_t i = 0; i < ARRAY_LEN(failing); i++) {
        struct fake_cluster *cluster = fake_cluster_new();
        struct lapse_error error;
        fake_node_set_mode(fake_node_start(cluster, 0), failing[i]);
        fake_node_set_mode(fake_node_start_second(cluster), FAKE_ACCEPTS_SLOWLY);
        struct lapse_client *client = connect_on(NULL, cluster, fake_endpoints(cluster), connect_timeout_ms, 0);
        expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK, "%s", error.message);
        lapse_client_free(client);
        fake_cluster_free(cluster);
    }
}

Test(client, a_call_reaches_a_slow_node_although_a_failing_node_completes_each_handshake_first)
{
    expect_call_reaches_slow_node(0);
}

Test(client, a_call_reaches_a_slow_node_whose_handshake_outlasts_the_connect_timeout)
{
    expect_call_reaches_slow_node(100);
}

/* The node's network thread still runs, so the connection appears healthy although calls get no response. */
Test(client, an_unresponsive_node_costs_a_call_half_of_its_timeout)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *silent = fake_node_start(cluster, 0);
    fake_node_start(cluster, 0);
    fake_node_set_mode(silent, FAKE_SILENT);
    const struct lapse_end_args args = {.grant_id = revoke_args.grant_id};
    while (fake_node_calls(silent) == 0) {
        struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
        struct lapse_mutation done = {0};
        struct lapse_error error = {0};
        expect(lapse_is_ok(lapse_cancel(client, &args, 4000, &done, &error)), "%s", error.message);
        lapse_mutation_free(&done);
        lapse_client_free(client);
    }
    fake_cluster_free(cluster);
}

Test(client, calls_survive_the_successive_failure_of_each_node)
{
    struct fake_cluster *cluster = fake_cluster_new();
    for (int i = 0; i < 3; i++)
        fake_node_start(cluster, 0);
    uint16_t ports[3];
    for (int i = 0; i < 3; i++)
        ports[i] = fake_node_port(cluster->nodes[i]);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_error error;
    for (int i = 0; i < 3; i++) {
        expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK, "%s", error.message);
        fake_node_stop(cluster->nodes[0]); /* The last node takes the stopped node's position in the array. */
        expect_eq(cluster->n_nodes, 2u);
        expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK, "%s", error.message);
        for (int j = 0; j < 3; j++) {
            bool there = false;
            for (uint32_t k = 0; k < cluster->n_nodes; k++)
                there = there || fake_node_port(cluster->nodes[k]) == ports[j];
            if (!there)
                fake_node_start(cluster, ports[j]);
        }
    }
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, the_outcome_of_an_error_comes_only_from_its_detail)
{
    const char *const type = "lapse.v1.OutcomeDetail";
    /* Field 15 is unknown. */
    const struct grpc_detail pending = {type, {0}}, failed = {type, slice_str("\x08\x03\x10\x09\x78\x01")};
    const struct grpc_detail malformed = {type, slice_str("\x08")}, other = {"lapse.v1.Other", failed.value};
    const struct {
        struct fake_failure failure;
        int outcome; /* -1 if the error has none. */
        uint64_t barrier_id;
    } cases[] = {
        {{LAPSE_ABORTED, "NOT ENDED: a: see `lapse barrier 7`", &failed}, LAPSE_OUTCOME_FAILED, 9},
        /* These messages cover each length of the base64 padding. */
        {{LAPSE_DEADLINE_EXCEEDED, "a", &pending}, LAPSE_OUTCOME_PENDING, 0},
        {{LAPSE_DEADLINE_EXCEEDED, "ab", &pending}, LAPSE_OUTCOME_PENDING, 0},
        {{LAPSE_DEADLINE_EXCEEDED, "abc", &pending}, LAPSE_OUTCOME_PENDING, 0},
        {{LAPSE_ABORTED, "FAILED: a: see `lapse barrier 7`"}, -1, 0},
        {{LAPSE_ABORTED, "NOT ENDED: a: see `lapse barrier 7`", &malformed}, -1, 0},
        {{LAPSE_ABORTED, "the version has changed", &other}, -1, 0},
    };
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_error error;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        enum lapse_outcome outcome;
        uint64_t barrier_id = 0;
        cluster->failure = cases[i].failure;
        fake_node_set_mode(node, FAKE_FAILS);
        expect_eq(revoke_now(client, LONG_MS, &error), cases[i].failure.code);
        expect_str_eq(error.message, cases[i].failure.message);
        const bool has_outcome = lapse_error_get_outcome(&error, &outcome, &barrier_id);
        expect_eq(has_outcome ? (int)outcome : -1, cases[i].outcome, "%s", error.message);
        expect_eq(barrier_id, cases[i].barrier_id, "%s", error.message);
    }
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, a_call_waits_for_a_node_that_has_not_started_yet)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    uint16_t port = fake_node_port(node);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_error error;
    fake_node_stop(node);
    expect_eq(revoke_now(client, 100, &error), LAPSE_DEADLINE_EXCEEDED);
    expect_not_null(strstr(error.message, "127.0.0.1"), "the error names the address: %s", error.message);
    fake_node_start(cluster, port);
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK, "%s", error.message);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, a_membership_change_is_retried_until_its_deadline)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_transfer transfer;
    struct lapse_error error;
    expect(lapse_is_ok(lapse_transfer_leadership(client, NULL, LONG_MS, &transfer, &error)), "%s", error.message);
    expect_eq(transfer.leader_id, 2);
    fake_node_set_mode(node, FAKE_HANGS_UP);
    expect_eq(lapse_transfer_leadership(client, NULL, 500, &transfer, &error).code, LAPSE_DEADLINE_EXCEEDED);
    expect_gt(cluster->attempts, 2);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

Test(client, a_call_without_a_response_times_out_with_an_unknown_outcome)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct lapse_error error;
    /* Connect first, or the deadline could pass before anything is sent. */
    expect_eq(revoke_now(client, LONG_MS, &error), LAPSE_OK, "%s", error.message);
    fake_node_set_mode(node, FAKE_SILENT);
    expect_eq(revoke_now(client, 100, &error), LAPSE_DEADLINE_EXCEEDED);
    expect_not_null(strstr(error.message, "request_id"), "%s", error.message);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

/* --- Asynchronous calls ------------------------------------------------------------------------------------------- */

struct outcome {
    _Atomic int calls;
    _Atomic int code;
    struct lapse_client *client;
};

static void on_revoked(void *arg, const struct lapse_mutation *result, const struct lapse_error *error)
{
    struct outcome *outcome = arg;
    expect_eq(result == NULL, error->code != LAPSE_OK);
    atomic_store(&outcome->code, (int)error->code);
    atomic_fetch_add(&outcome->calls, 1);
}

#define MANY 1000

static void make_many_calls(struct lapse_client *client, struct outcome *outcomes)
{
    struct lapse_error error;
    for (int i = 0; i < MANY; i++)
        expect(lapse_is_ok(lapse_revoke_async(client, &revoke_args, LONG_MS, on_revoked, &outcomes[i], NULL, &error)),
               "%s", error.message);
    for (int i = 0; i < MANY; i++)
        WAIT_UNTIL(outcomes[i].calls > 0);
}

/* Runs twice, to detect a call slot that the first thousand calls did not release. */
Test(client, a_thousand_concurrent_calls_each_complete_once)
{
    struct fake_cluster *cluster = fake_cluster_new();
    fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct outcome *outcomes = calloc(2 * MANY, sizeof *outcomes);
    make_many_calls(client, outcomes);
    make_many_calls(client, outcomes + MANY);
    lapse_client_free(client);
    for (int i = 0; i < 2 * MANY; i++) {
        expect_eq(atomic_load(&outcomes[i].calls), 1);
        expect_eq(atomic_load(&outcomes[i].code), LAPSE_OK);
    }
    expect_eq(cluster->n_requests, 2 * MANY);
    free(outcomes);
    fake_cluster_free(cluster);
}

Test(client, more_open_calls_than_allowed_are_refused_immediately)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct tls_files files = fixture_files(cluster->pki, "dev1");
    struct lapse_client_options options = {.endpoints = fake_endpoints(cluster),
                                           .certificate = files.certificate,
                                           .key = files.key,
                                           .ca_file = files.ca_file,
                                           .calls_max = 2};
    struct lapse_client *client;
    struct outcome outcomes[3] = {0};
    struct lapse_error error;
    fake_node_set_mode(node, FAKE_SILENT);
    expect(lapse_is_ok(lapse_client_new(&options, &client, &error)), "%s", error.message);
    for (int i = 0; i < 2; i++)
        expect(lapse_is_ok(lapse_revoke_async(client, &revoke_args, LONG_MS, on_revoked, &outcomes[i], NULL, &error)));
    expect_eq(lapse_revoke_async(client, &revoke_args, LONG_MS, on_revoked, &outcomes[2], NULL, &error).code,
              LAPSE_RESOURCE_EXHAUSTED);
    lapse_client_free(client);
    expect_eq(atomic_load(&outcomes[0].code), LAPSE_CANCELLED, "freeing ends open calls");
    expect_eq(atomic_load(&outcomes[1].calls), 1);
    expect_eq(atomic_load(&outcomes[2].calls), 0, "a refused call never calls back");
    fake_cluster_free(cluster);
}

Test(client, a_cancelled_call_calls_back_once_and_its_handle_stays_valid)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct fake_node *node = fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct outcome outcome = {0};
    struct lapse_call *call;
    struct lapse_error error;
    fake_node_set_mode(node, FAKE_SILENT);
    expect(lapse_is_ok(lapse_revoke_async(client, &revoke_args, LONG_MS, on_revoked, &outcome, &call, &error)));
    WAIT_UNTIL(fake_node_calls(node) > 0);
    lapse_call_cancel(call);
    lapse_call_cancel(call);
    WAIT_UNTIL(outcome.calls > 0);
    lapse_call_cancel(call);
    lapse_client_free(client);
    lapse_call_cancel(call);
    lapse_call_free(call);
    expect_eq(atomic_load(&outcome.calls), 1);
    expect_eq(atomic_load(&outcome.code), LAPSE_CANCELLED);
    fake_cluster_free(cluster);
}

Test(client, a_call_that_waits_for_a_connection_can_be_cancelled)
{
    struct fake_cluster *cluster = fake_cluster_new();
    struct lapse_client *client = connect_to(cluster, "127.0.0.1:1");
    struct outcome outcome = {0};
    struct lapse_call *call;
    struct lapse_error error;
    expect(lapse_is_ok(lapse_revoke_async(client, &revoke_args, LONG_MS, on_revoked, &outcome, &call, &error)));
    lapse_call_cancel(call);
    lapse_call_free(call);
    WAIT_UNTIL(outcome.calls > 0);
    expect_eq(atomic_load(&outcome.code), LAPSE_CANCELLED);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

static void call_blocking_inside(void *arg, const struct lapse_mutation *result, const struct lapse_error *error)
{
    struct outcome *outcome = arg;
    (void)result, (void)error;
    atomic_store(&outcome->code, (int)revoke_now(outcome->client, LONG_MS, NULL));
    atomic_fetch_add(&outcome->calls, 1);
}

Test(client, a_blocking_call_from_a_callback_is_refused)
{
    struct fake_cluster *cluster = fake_cluster_new();
    fake_node_start(cluster, 0);
    struct lapse_client *client = connect_to(cluster, fake_endpoints(cluster));
    struct outcome outcome = {.client = client};
    struct lapse_error error;
    expect(
        lapse_is_ok(lapse_revoke_async(client, &revoke_args, LONG_MS, call_blocking_inside, &outcome, NULL, &error)));
    WAIT_UNTIL(outcome.calls > 0);
    expect_eq(atomic_load(&outcome.code), LAPSE_FAILED_PRECONDITION);
    lapse_client_free(client);
    fake_cluster_free(cluster);
}

/* --- The codec ---------------------------------------------------------------------------------------------------- */

/* The public struct must encode to the same bytes as the generated codec produces, and decode from them. */
Test(client, a_request_has_the_bytes_that_the_generated_codec_reads_and_writes)
{
    static lapse_v1_RequestRequest generated;
    const char *actions[] = {"read", "write"}, *networks[] = {"10.0.0.0/8", "::/0"};
    struct lapse_label labels[] = {{"team", "core"}, {"x", ""}};
    struct lapse_request_args args = {
        "id-1", "s", "r/*", actions, 2, "why", "T-1",
        "task", 1,   2,     3,       4, 5,     {"spiffe://a/b", {(const uint8_t *)"0123", 4}, networks, 2},
        labels, 2,   "P"};
    struct buf ours, theirs;
    struct lapse_error error = {0};
    buf_init(&ours, 4096);
    buf_init(&theirs, 4096);
    expect(lapse_is_ok(codec_encode(&schema_request_args, &args, &ours)));
    expect(lapse_is_ok(proto_decode(lapse_v1_RequestRequest_fields, buf_slice(&ours), &generated, &error)), "%s",
           error.message);
    expect_str_eq(generated.actions[1], "write");
    expect_eq(generated.pending_until_ms, 4);
    expect_str_eq(generated.parent, "P");
    expect(lapse_is_ok(proto_encode(lapse_v1_RequestRequest_fields, &generated, &theirs)));
    expect(slice_equal(buf_slice(&ours), buf_slice(&theirs)));
    buf_free(&ours);
    buf_free(&theirs);
}

Test(client, a_watch_request_has_the_bytes_that_the_generated_codec_reads_and_writes)
{
    static lapse_v1_WatchRequest generated;
    enum lapse_grant_state states[] = {LAPSE_STATE_ACTIVE, LAPSE_STATE_TIMED_OUT};
    struct lapse_watch_options options = {{"s", "r", "q", "a", "t", "p", "P", states, 2}, 7, 9, true, 500};
    struct buf ours, theirs;
    buf_init(&ours, 4096);
    buf_init(&theirs, 4096);
    expect(lapse_is_ok(codec_encode(&schema_watch_options, &options, &ours)));
    expect(lapse_is_ok(proto_decode(lapse_v1_WatchRequest_fields, buf_slice(&ours), &generated, NULL)));
    expect_eq(generated.scope.states_count, 2);
    expect_eq(generated.scope.states[1], lapse_v1_GrantState_TIMED_OUT);
    expect_eq(generated.revision, 9);
    expect(lapse_is_ok(proto_encode(lapse_v1_WatchRequest_fields, &generated, &theirs)));
    expect(slice_equal(buf_slice(&ours), buf_slice(&theirs)));
    buf_free(&ours);
    buf_free(&theirs);
}

Test(client, a_status_of_the_generated_codec_is_read_whole)
{
    static lapse_v1_StatusResponse generated = {.cluster = "c-1",
                                                .epoch = 1,
                                                .revision = 2,
                                                .node_id = 3,
                                                .state = "leader",
                                                .leader_id = 3,
                                                .term = 4,
                                                .commit_index = 5,
                                                .applied_index = 6,
                                                .time_ms = 7,
                                                .digest = "ab",
                                                .nodes_count = 2,
                                                .live_grants = 8,
                                                .ended_grants = 9,
                                                .watchers = 10,
                                                .version = "0.1.0",
                                                .snapshot_index = 11};
    struct lapse_cluster_status status;
    struct buf bytes;
    generated.nodes[1].id = 77;
    strcpy(generated.nodes[1].link, "connected");
    generated.nodes[1].certificate_expires_ms = 12;
    buf_init(&bytes, 4096);
    expect(lapse_is_ok(proto_encode(lapse_v1_StatusResponse_fields, &generated, &bytes)));
    expect(lapse_is_ok(codec_decode(&schema_cluster_status, buf_slice(&bytes), &status, NULL)));
    expect_str_eq(status.cluster, "c-1");
    expect_eq(status.n_nodes, 2);
    expect_eq(status.nodes[1].id, 77);
    expect_str_eq(status.nodes[1].link, "connected");
    expect_eq(status.nodes[1].certificate_expires_ms, 12);
    expect_eq(status.snapshot_index, 11);
    lapse_cluster_status_free(&status);
    buf_free(&bytes);
}

Test(client, a_grant_and_its_copy_survive_a_round_trip)
{
    const char *actions[] = {"read", ""};
    struct lapse_approval approvals[] = {{"a", 1, ""}, {"b", 2, "ok"}, {"c", -1, "x"}};
    struct lapse_grant grant = {.id = "G",
                                .state = LAPSE_STATE_EXHAUSTED,
                                .subject = "s",
                                .actions = actions,
                                .n_actions = 2,
                                .approvals = approvals,
                                .n_approvals = 3,
                                .break_glass = true,
                                .deadline_ms = INT64_MAX,
                                .revision = UINT64_MAX};
    struct lapse_grant decoded, copy;
    struct buf first, second;
    buf_init(&first, 4096);
    buf_init(&second, 4096);
    expect(lapse_is_ok(codec_encode(&schema_grant, &grant, &first)));
    expect(lapse_is_ok(codec_decode(&schema_grant, buf_slice(&first), &decoded, NULL)));
    lapse_grant_copy(&decoded, &copy);
    lapse_grant_free(&decoded);
    lapse_grant_free(&decoded); /* Freeing twice is safe, because the first call zeroed the struct. */
    expect(lapse_is_ok(codec_encode(&schema_grant, &copy, &second)));
    expect(slice_equal(buf_slice(&first), buf_slice(&second)));
    lapse_grant_free(&copy);
    buf_free(&first);
    buf_free(&second);
}

Test(client, an_explicit_zero_stays_present)
{
    static const struct {
        struct lapse_event event;
        size_t len;
    } cases[] = {{{.barrier_id = 1}, 3}, {{.barrier_id = 1, .has_barrier_points = true}, 6}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct lapse_event decoded, copy;
        struct buf bytes;
        buf_init(&bytes, 4096);
        expect(lapse_is_ok(codec_encode(&schema_event, &cases[i].event, &bytes)));
        expect_eq(bytes.len, cases[i].len);
        expect(lapse_is_ok(codec_decode(&schema_event, buf_slice(&bytes), &decoded, NULL)));
        codec_copy(&schema_event, &decoded, &copy);
        expect_eq(copy.has_barrier_points, cases[i].event.has_barrier_points);
        codec_release(&schema_event, &decoded);
        codec_release(&schema_event, &copy);
        buf_free(&bytes);
    }
}

Test(client, malformed_bytes_are_refused_and_fill_nothing)
{
    struct lapse_grant grant = {.id = "untouched"};
    static const struct {
        const char *why;
        uint8_t bytes[8];
        size_t len;
    } bad[] = {{"truncated string", {0x0A, 5, 'a'}, 3},     {"string as a number", {0x08, 1}, 2},
               {"number as a string", {0x12, 1, 'a'}, 3},   {"NUL in a string", {0x0A, 2, 'a', 0}, 4},
               {"NUL in a list's string", {0x2A, 1, 0}, 3}, {"truncated message", {0x52, 2, 0x0A, 9}, 4},
               {"truncated number", {0x10, 0x80}, 2}};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct lapse_error error;
        expect_eq(codec_decode(&schema_grant, slice_of(bad[i].bytes, bad[i].len), &grant, &error).code, LAPSE_INTERNAL,
                  "%s", bad[i].why);
        expect_str_eq(grant.id, "untouched");
    }
}

Test(client, more_elements_than_a_message_may_have_are_refused)
{
    uint8_t bytes[2 * 200];
    struct lapse_grant grant;
    for (size_t i = 0; i < sizeof bytes; i += 2) {
        bytes[i] = 0x62; /* labels, empty */
        bytes[i + 1] = 0;
    }
    expect_eq(codec_decode(&schema_grant, slice_of(bytes, sizeof bytes), &grant, NULL).code, LAPSE_INTERNAL);
    expect(lapse_is_ok(codec_decode(&schema_grant, slice_of(bytes, 32), &grant, NULL)));
    expect_eq(grant.n_labels, 16);
    lapse_grant_free(&grant);
}

Test(client, fields_of_a_newer_cluster_are_skipped)
{
    static const uint8_t bytes[] = {0xFA, 0x07, 2, 'h', 'i', 0x0A, 1, 'G', 0xF0, 0x07, 1};
    struct lapse_grant grant;
    expect(lapse_is_ok(codec_decode(&schema_grant, slice_of(bytes, sizeof bytes), &grant, NULL)));
    expect_str_eq(grant.id, "G");
    lapse_grant_free(&grant);
}

Test(client, request_ids_are_different_uuids_of_version_4)
{
    char a[LAPSE_REQUEST_ID_SIZE], b[LAPSE_REQUEST_ID_SIZE];
    lapse_request_id_generate(a);
    lapse_request_id_generate(b);
    expect_eq(strlen(a), 36);
    expect_eq(a[14], '4');
    expect_neq(strcmp(a, b), 0);
}
