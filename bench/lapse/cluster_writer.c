/* A writer requests and revokes grants over one connection. In a running cluster it has three, because the requester
 * may neither approve nor revoke grants that it did not request.
 *
 *   item_make:  Request --> (own cluster: done)  Approve --> done        item_end:  Revoke --> done
 *
 * Retries are idempotent, because both the request_id and the principal, to which a request_id is scoped, are derived
 * from the item's number. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/wire.h"
#include "bench/lapse/cluster_internal.h"
#include "client/rpc.h"

#define ITEM_MS (24LL * 3600 * 1000)
#define MESSAGE_MAX 4096

/* lapse.v1.MutationResponse.grant, lapse.v1.Grant.id */
enum { MUTATION_GRANT = 4, GRANT_ID = 1 };

/* Number of consecutive items that one writer identity requests. */
#define ITEMS_PER_REQUESTER 65536u

struct write {
    struct write *next; /* Next entry in the spare list. */
    struct system_writer *writer;
    uint32_t item;
    system_done done;
    void *arg;
};

struct system_writer {
    struct cluster *cluster;
    struct bench_loop *loop;
    /* The connection of each role. Roles that share an identity have the same connection. */
    struct grpc_link *links[CLUSTER_ROLES];
    /* One link for each of the cluster's writer identities. The first is also in `links`. */
    struct grpc_link *requesters[CLUSTER_WRITERS];
    uint32_t n_requesters;
    struct buf message;
    struct write *spare;
};

static struct write *write_new(struct system_writer *writer, uint32_t item, system_done done, void *arg)
{
    struct write *write = writer->spare;
    if (write != NULL)
        writer->spare = write->next;
    else
        write = mem_alloc(sizeof *write);
    *write = (struct write){NULL, writer, item, done, arg};
    return write;
}

static void write_done(struct write *write, const struct lapse_error *error)
{
    system_done done = write->done;
    void *arg = write->arg;
    write->next = write->writer->spare;
    write->writer->spare = write;
    done(arg, error);
}

/* Fails the write, and maps retryable errors to UNAVAILABLE for the scenarios. */
static void write_failed(struct write *write, const struct lapse_error *error)
{
    struct lapse_error failure = *error;
    struct system_limited *limited = &write->writer->cluster->system.limited;
    if (failure.code == LAPSE_RESOURCE_EXHAUSTED && limited->refused++ == 0)
        snprintf(limited->refusal, sizeof limited->refusal, "%.199s", failure.message);
    if (failure.code == LAPSE_UNKNOWN || failure.code == LAPSE_DEADLINE_EXCEEDED || failure.code == LAPSE_ABORTED)
        failure.code = LAPSE_UNAVAILABLE;
    write_done(write, &failure);
}

/* Handles the response to Approve or Revoke. FAILED_PRECONDITION means that the change had already happened, through an
 * earlier attempt whose response was lost or through the item's deadline. */
static void on_settled(void *arg, struct slice answer, const struct lapse_error *error)
{
    (void)answer;
    if (error == NULL || error->code == LAPSE_FAILED_PRECONDITION)
        write_done(arg, NULL);
    else
        write_failed(arg, error);
}

static struct slice encode_request(struct system_writer *writer, const struct codec_message *message, const void *args)
{
    buf_clear(&writer->message);
    CHECK(lapse_is_ok(codec_encode(message, args, &writer->message)));
    return buf_slice(&writer->message);
}

/* --- Creating items ----------------------------------------------------------------------------------------------- */

/* Reads the grant's ID from a response. Returns false if there is none. */
static bool parse_grant_id(struct slice answer, char *id)
{
    struct wire_reader mutation = wire_reader(answer);
    struct wire_field field;
    while (wire_next(&mutation, &field)) {
        if (field.number != MUTATION_GRANT || field.type != WIRE_BYTES)
            continue;
        struct wire_reader grant = wire_reader(field.bytes);
        while (wire_next(&grant, &field))
            if (field.number == GRANT_ID && field.type == WIRE_BYTES)
                return slice_to_cstr(field.bytes, id, CLUSTER_ULID_SIZE);
        return false;
    }
    return false;
}

static void send_approval(struct write *write)
{
    struct system_writer *writer = write->writer;
    char request_id[CLUSTER_TEXT_SIZE];
    snprintf(request_id, sizeof request_id, "a%s-%u", writer->cluster->run, write->item);
    struct lapse_decision_args args = {.request_id = request_id,
                                       .grant_id = cluster_id_of(writer->cluster, write->item)};
    grpc_link_call(writer->links[CLUSTER_APPROVER], "/lapse.v1.Grants/Approve",
                   encode_request(writer, &schema_decision_args, &args), CLUSTER_CALL_MS, on_settled, write);
}

static void on_requested(void *arg, struct slice answer, const struct lapse_error *error)
{
    static const struct lapse_error odd = {LAPSE_INTERNAL, "the response to Request contains no grant"};
    struct write *write = arg;
    struct cluster *cluster = write->writer->cluster;
    if (error != NULL)
        write_failed(write, error);
    else if (!parse_grant_id(answer, cluster_id_of(cluster, write->item)))
        write_done(write, &odd);
    else if (cluster->tls[CLUSTER_APPROVER] != NULL)
        send_approval(write);
    else
        write_done(write, NULL);
}

void cluster_item_make(struct system_writer *writer, uint32_t item, int64_t ttl_ms, system_done done, void *arg)
{
    static const char *const actions[] = {CLUSTER_ACTION, "read"};
    char request_id[CLUSTER_TEXT_SIZE], ticket[CLUSTER_TEXT_SIZE], subject[CLUSTER_TEXT_SIZE],
        resource[CLUSTER_TEXT_SIZE];
    snprintf(request_id, sizeof request_id, "m%s-%u", writer->cluster->run, item);
    cluster_ticket(writer->cluster, item, ticket);
    cluster_item_subject(item, subject);
    if (system_is_quiet(&writer->cluster->system, item))
        /* Use a resource outside the watched scope, so that the grant causes no events at watchers. */
        snprintf(resource, sizeof resource, CLUSTER_QUIET_RESOURCE);
    else if (writer->cluster->groups > 0)
        cluster_group_resource(&writer->cluster->system, item, resource);
    else
        cluster_item_resource(item, resource);
    if (ttl_ms <= 0)
        ttl_ms = ITEM_MS;
    struct cluster *cluster = writer->cluster;
    const struct lapse_label label = {CLUSTER_LABEL, cluster->run};
    struct lapse_request_args args = {.request_id = request_id,
                                      .subject = subject,
                                      .resource = resource,
                                      .actions = actions,
                                      .n_actions = ARRAY_LEN(actions),
                                      .justification = "measuring",
                                      .ticket = ticket,
                                      .duration_ms = ttl_ms};
    if (!cluster->is_ours) {
        args.labels = &label;
        args.n_labels = 1;
        args.duration_ms = ttl_ms < cluster->item_ms ? ttl_ms : cluster->item_ms;
        args.pending_until_ms = -(int64_t)cluster->item_ms;
    }
    grpc_link_call(writer->requesters[item / ITEMS_PER_REQUESTER % writer->n_requesters], "/lapse.v1.Grants/Request",
                   encode_request(writer, &schema_request_args, &args), CLUSTER_CALL_MS, on_requested,
                   write_new(writer, item, done, arg));
}

/* --- Revoking items ----------------------------------------------------------------------------------------------- */

/* A successful call is no evidence of enforcement: only the outcome of its barrier is. */
static void check_enforced(struct write *write, struct slice answer)
{
    struct lapse_mutation mutation = {0};
    struct lapse_error error;
    lapse_result result = codec_decode(&schema_mutation, answer, &mutation, &error);
    enum lapse_outcome outcome = mutation.barrier.outcome;
    if (lapse_is_ok(result) && outcome == LAPSE_OUTCOME_PENDING)
        result = lapse_fail(&error, LAPSE_UNAVAILABLE, "a revocation was not enforced within its call's timeout");
    else if (lapse_is_ok(result) && outcome != LAPSE_OUTCOME_ENFORCED)
        result = lapse_fail(&error, LAPSE_INTERNAL, "the revocation of %s is not enforced: see \"lapse exposures\"",
                            mutation.grant.id);
    lapse_mutation_free(&mutation);
    write_done(write, lapse_is_ok(result) ? NULL : &error);
}

/* Handles the response to Revoke. Deadlines are short in a running cluster, and an item that expired first does not
 * count as revoked. */
static void on_ended(void *arg, struct slice answer, const struct lapse_error *error)
{
    static const struct lapse_error late = {LAPSE_INTERNAL,
                                            "a grant expired before it could be revoked: reduce --writes"};
    struct write *write = arg;
    if (error != NULL && error->code == LAPSE_FAILED_PRECONDITION && !write->writer->cluster->is_ours)
        write_done(write, &late);
    else if (write->writer->cluster->wait != LAPSE_WAIT_ENFORCED)
        on_settled(arg, answer, error);
    else if (error != NULL)
        write_failed(write, error);
    else
        check_enforced(write, answer);
}

void cluster_item_end(struct system_writer *writer, uint32_t item, system_done done, void *arg)
{
    char request_id[CLUSTER_TEXT_SIZE];
    const char *id = cluster_id_of(writer->cluster, item);
    CHECK(id[0] != '\0');
    snprintf(request_id, sizeof request_id, "e%s-%u", writer->cluster->run, item);
    struct lapse_end_args args = {
        .request_id = request_id, .grant_id = id, .reason = "measured", .wait = writer->cluster->wait};
    grpc_link_call(writer->links[CLUSTER_OPERATOR], "/lapse.v1.Grants/Revoke",
                   encode_request(writer, &schema_end_args, &args), CLUSTER_CALL_MS, on_ended,
                   write_new(writer, item, done, arg));
}

/* --- opening and closing ------------------------------------------------------------------------------------------ */

/* A node of a running cluster may be down. After this timeout, its link keeps reconnecting in the background. */
#define ABSENT_MS 1000

struct dialling {
    struct bench_loop *loop;
    const struct socket_target *target;
    struct grpc_link *link;
};

static void start_link(void *arg)
{
    static const struct grpc_link_handler no_handler = {0};
    struct dialling *dialling = arg;
    dialling->link = grpc_link_new(dialling->loop, dialling->target, &no_handler, NULL);
}

static lapse_result link_open(const struct cluster *cluster, struct bench_loop *loop,
                              const struct socket_target *target, struct grpc_link **link, struct lapse_error *error)
{
    struct dialling dialling = {loop, target, NULL};
    lapse_result result = grpc_link_open(loop, target, cluster->is_ours ? CLUSTER_CALL_MS : ABSENT_MS, link, error);
    if (lapse_is_ok(result) || cluster->is_ours)
        return result;
    bench_loop_call(loop, start_link, &dialling);
    *link = dialling.link;
    return lapse_ok();
}

static lapse_result requesters_open(struct system_writer *writer, uint32_t node, struct lapse_error *error)
{
    struct cluster *cluster = writer->cluster;
    struct socket_target target;
    lapse_result result = cluster_target(cluster, node, CLUSTER_REQUESTER, &target, error);
    writer->requesters[writer->n_requesters++] = writer->links[CLUSTER_REQUESTER];
    while (cluster->is_ours && writer->n_requesters < CLUSTER_WRITERS && lapse_is_ok(result)) {
        struct grpc_link **link = &writer->requesters[writer->n_requesters];
        target.tls = cluster->writers[writer->n_requesters++];
        result = link_open(cluster, writer->loop, &target, link, error);
        if (lapse_is_ok(result))
            grpc_link_count_waits(*link, &cluster->system.limited);
    }
    return result;
}

lapse_result cluster_writer_open(struct system *system, struct bench_loop *loop, uint32_t node,
                                 struct system_writer **out, struct lapse_error *error)
{
    struct cluster *cluster = cluster_of(system);
    struct system_writer *writer = mem_calloc(1, sizeof *writer);
    struct socket_target target;
    lapse_result result = lapse_ok();
    writer->cluster = cluster;
    writer->loop = loop;
    buf_init(&writer->message, MESSAGE_MAX);
    for (int i = CLUSTER_REQUESTER; i <= CLUSTER_OPERATOR && lapse_is_ok(result); i++) {
        if (cluster->tls[i] == NULL)
            continue;
        if (i > 0 && cluster->tls[i] == cluster->tls[0]) {
            writer->links[i] = writer->links[0];
            continue;
        }
        result = cluster_target(cluster, node, (enum cluster_role)i, &target, error);
        if (lapse_is_ok(result))
            result = link_open(cluster, loop, &target, &writer->links[i], error);
        if (lapse_is_ok(result))
            grpc_link_count_waits(writer->links[i], &system->limited);
    }
    if (lapse_is_ok(result))
        result = requesters_open(writer, node, error);
    if (lapse_is_ok(result))
        *out = writer;
    else
        cluster_writer_close(writer);
    return result;
}

void cluster_writer_close(struct system_writer *writer)
{
    if (writer == NULL)
        return;
    /* Close the requester's link first, because its responses cause the approver's calls. */
    for (int i = 0; i < CLUSTER_ROLES; i++) {
        bool again = i > 0 && writer->cluster->tls[i] == writer->cluster->tls[0];
        if (!again)
            grpc_link_close(writer->loop, writer->links[i]);
    }
    for (uint32_t i = 1; i < writer->n_requesters; i++)
        grpc_link_close(writer->loop, writer->requesters[i]);
    while (writer->spare != NULL) {
        struct write *next = writer->spare->next;
        free(writer->spare);
        writer->spare = next;
    }
    buf_free(&writer->message);
    free(writer);
}
