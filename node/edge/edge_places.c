/* Decides which connections may stay: a connection gets its place by the roles of its principal (admission.h), which
 * the core looks up.
 *
 *   open --CORE_CALLER--> a role: it has a place, and is looked at again every LOOK_AGAIN_MS
 *              \--------> none: it stays among the strangers, who have some seconds (net/tls/tls_pending.c)
 *
 * A principal that loses its roles, or is locked, loses its connections, too. While no majority answers, a principal
 * with a role can't be told from a stranger: each is then assumed to have a role until the next check. */
#include "base/check.h"
#include "base/clock.h"
#include "node/edge/edge_internal.h"
#include "node/shared/expiry.h"
#include "node/shared/metrics.h"

#define ASK_TIMEOUT_MS 1000
#define LOOK_AGAIN_MS 30000
/* One refusal is logged in so long. */
#define COMPLAINT_MS 1000
/* In one tick of the edge: a full node of 16,000 in thirteen seconds. */
#define LOOKS 64u

void edge_complain(struct edge_connection *connection, const struct lapse_error *why)
{
    const struct stream_peer *peer = grpc_connection_peer(connection->grpc);
    struct edge *edge = connection->edge;
    int64_t now_ms = clock_boot_ms();
    if (now_ms < edge->complains_ms)
        return;
    edge->complains_ms = now_ms + COMPLAINT_MS;
    log_warn("connection refused", LOG_STR("principal", peer->principal), LOG_STR("address", peer->address),
             LOG_STR("error", why->message));
}

static void leave_line(struct edge_connection *connection)
{
    if (connection->place != PLACE_NONE)
        TAILQ_REMOVE(&connection->edge->placed, connection, placed);
}

static void join_line(struct edge_connection *connection)
{
    if (connection->place != PLACE_NONE)
        TAILQ_INSERT_TAIL(&connection->edge->placed, connection, placed);
}

/* Those of a node that has ended, within their leases (docs/design/network.md#reconnecting-after-a-node-failure). */
static bool do_points_return(const struct edge *edge)
{
    int64_t absent_since_ms = core_peer_absent_since_ms(edge->core);
    return !edge->draining && absent_since_ms != 0 && clock_boot_ms() - absent_since_ms < edge->config->lease_ms_max;
}

static void take_place(struct edge_connection *connection, enum place wanted)
{
    struct lapse_error error;
    bool had = connection->place != PLACE_NONE;
    leave_line(connection);
    lapse_result result =
        admission_take_place(connection->edge->admission, connection->entry, &connection->place, wanted, &error);
    join_line(connection);
    if (connection->place != PLACE_NONE) {
        const struct stream_peer *peer = grpc_connection_peer(connection->grpc);
        tls_stream_welcome(grpc_connection_stream(connection->grpc));
        if (!had && connection->place == PLACE_ENFORCER && do_points_return(connection->edge))
            tls_listener_extend_burst(connection->edge->listener);
        if (!peer->login) /* those end every day, and people log in again */
            expiry_look(EXPIRY_CLIENT, peer->principal, peer->validity);
    } else if (!lapse_is_ok(result)) {
        metric_add(METRIC_CONNECTIONS_REFUSED, 1);
        edge_complain(connection, &error);
        grpc_connection_shutdown(connection->grpc, 0);
    } else if (had) {
        grpc_connection_shutdown(connection->grpc, 0);
    }
}

static void on_told(struct edge_connection *connection, const struct core_call *call)
{
    if (grpc_connection_stream(connection->grpc) == NULL)
        return; /* it broke while we asked */
    if (call->error.code == LAPSE_OK)
        take_place(connection, place_of_roles(call->roles));
    else if (call->error.code == LAPSE_PERMISSION_DENIED)
        take_place(connection, PLACE_NONE);
    else if (connection->place == PLACE_NONE)
        take_place(connection, PLACE_OTHER);
}

static void on_answer_mail(struct mail *mail)
{
    struct core_call *call = CONTAINER_OF(mail, struct core_call, mail);
    struct edge_connection *connection = call->owner;
    if (connection != NULL) {
        connection->asked = NULL;
        on_told(connection, call);
    }
    core_call_free(call);
}

static void on_answered(struct core_call *call)
{
    call->mail.run = on_answer_mail;
    mailbox_answer(call->reply_to, &call->mail);
}

static void ask(struct edge_connection *connection)
{
    struct core_call *call = edge_ask(CORE_CALLER, connection, ASK_TIMEOUT_MS);
    call->owner = connection;
    call->reply_to = &connection->edge->mailbox;
    call->answered = on_answered;
    connection->asked = call;
    connection->asked_ms = clock_boot_ms();
    if (core_ask(connection->edge->core, call))
        return;
    connection->asked = NULL;
    (void)lapse_fail(&call->error, LAPSE_RESOURCE_EXHAUSTED, "the core has too much waiting");
    on_told(connection, call);
    core_call_free(call);
}

void edge_place_open(struct edge_connection *connection)
{
    ask(connection);
}

void edge_place_close(struct edge_connection *connection)
{
    struct lapse_error error;
    if (connection->asked != NULL)
        connection->asked->owner = NULL; /* the edge's own word in it: the core doesn't look at it */
    leave_line(connection);
    lapse_result left =
        admission_take_place(connection->edge->admission, connection->entry, &connection->place, PLACE_NONE, &error);
    CHECK(lapse_is_ok(left));
}

void edge_places_look(struct edge *edge)
{
    int64_t now_ms = clock_boot_ms();
    for (unsigned looks = 0; looks < LOOKS && !edge->draining; looks++) {
        struct edge_connection *connection = TAILQ_FIRST(&edge->placed);
        if (connection == NULL || now_ms - connection->asked_ms < LOOK_AGAIN_MS)
            return;
        leave_line(connection);
        join_line(connection);
        if (connection->asked == NULL)
            ask(connection);
    }
}
