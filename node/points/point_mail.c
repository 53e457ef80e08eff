/* The mails of an enforcement point's stream.
 *
 *   edge                                   core
 *   open  --open_mail-------------------->  lease_node_open, linked
 *   send  --told (allocated)------------->  ack, deregister: freed; ping: returned as the pong
 *         <--admitted (allocated)---------  delayed until the store has applied its revision
 *         <--ended_mail-------------------  unlinked, once
 *   close --close_mail------------------->  lease_node_close, unlinked
 *         <--close_mail, as the last mail-  freed by the edge, as no mail of this point is in flight
 *
 * The core's mailbox bounds the mail from an edge, except for close_mail, of which there is one per point. The mail
 * from the core is bounded by the pings that the edge has forwarded, and by leader changes. */
#include "node/points/point_mail.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/points/leases_internal.h"

struct core_point {
    struct leases *leases;
    struct random_id instance;
    bool is_second;
    struct validity certificate;
    struct renewal_gate gate;
    atomic_uint n_in_flight; /* Messages sent and not yet processed. A ping counts until its pong returns. */

    /* Written by the edge, and read by the core. */
    pthread_mutex_t contact_lock;
    int64_t contact_ms; /* 0 before the first contact. */
    char problem[LIMIT_POINT_PROBLEM + 1];
    bool reaches_only_one_node;
    uint32_t unlisted_sessions;

    /* Owned by the edge. */
    struct mailbox *reply_to;
    struct core_point_handler handler;
    void *owner;
    bool closed; /* No further callbacks are made. */
    struct mail open_mail, ended_mail, close_mail;
    enum lease_end reason;

    /* Owned by the core. */
    struct lease_stream *stream; /* NULL before the stream is opened and after it is closed. */
    LIST_ENTRY(core_point) in_open, in_waiting;
    bool waits; /* The point is in the waiting list, because the store has not applied revision `admitted` yet. */
    uint64_t admitted;
};

/* --- Lists on the core loop --------------------------------------------------------------------------------------- */

static void stop_waiting(struct core_point *point)
{
    if (point->waits)
        LIST_REMOVE(point, in_waiting);
    point->waits = false;
}

/* Unlinks a point whose stream was closed by either side. */
static void unlink_point(struct core_point *point)
{
    stop_waiting(point);
    LIST_REMOVE(point, in_open);
    point->stream = NULL;
}

struct validity core_point_certificate(const struct core_point *point)
{
    return point->certificate;
}

bool core_point_read_contact(struct core_point *point, int64_t *time_ms, char problem[LIMIT_POINT_PROBLEM + 1],
                             bool *reaches_only_one_node, uint32_t *unlisted_sessions)
{
    CHECK(pthread_mutex_lock(&point->contact_lock) == 0);
    *time_ms = point->contact_ms;
    *reaches_only_one_node = point->reaches_only_one_node;
    *unlisted_sessions = point->unlisted_sessions;
    CHECK(slice_to_cstr(slice_str(point->problem), problem, LIMIT_POINT_PROBLEM + 1));
    CHECK(pthread_mutex_unlock(&point->contact_lock) == 0);
    return *time_ms != 0;
}

/* --- From the core to the edge ------------------------------------------------------------------------------------ */

struct admitted {
    struct mail mail;
    struct core_point *point;
    uint64_t revision;
};

static void run_admitted(struct mail *mail)
{
    struct admitted *admitted = CONTAINER_OF(mail, struct admitted, mail);
    struct core_point *point = admitted->point;
    if (!point->closed)
        point->handler.on_admitted(point->owner, admitted->revision);
    free(admitted);
}

static void send_admitted(struct core_point *point)
{
    struct admitted *admitted = mem_alloc(sizeof *admitted);
    *admitted = (struct admitted){{.run = run_admitted}, point, point->admitted};
    mailbox_post_response(point->reply_to, &admitted->mail);
}

static bool is_applied(const struct core_point *point)
{
    return store_revision(context_store(point->leases->context)) >= point->admitted;
}

/* An admission in a later term replaces the one that still waits. */
void core_point_on_admitted(struct core_point *point, uint64_t revision)
{
    stop_waiting(point);
    point->admitted = revision;
    if (is_applied(point)) {
        send_admitted(point);
    } else {
        point->waits = true;
        LIST_INSERT_HEAD(&point->leases->waiting, point, in_waiting);
    }
}

/* The waiting list is short, because it holds only the points that were admitted while this node lagged behind the
 * leader. */
void core_points_applied(struct leases *leases)
{
    for (struct core_point *next, *point = LIST_FIRST(&leases->waiting); point != NULL; point = next) {
        next = LIST_NEXT(point, in_waiting);
        if (is_applied(point)) {
            stop_waiting(point);
            send_admitted(point);
        }
    }
}

static void run_ended(struct mail *mail)
{
    struct core_point *point = CONTAINER_OF(mail, struct core_point, ended_mail);
    if (!point->closed)
        point->handler.on_ended(point->owner, point->reason);
}

void core_point_on_ended(struct core_point *point, enum lease_end reason)
{
    unlink_point(point);
    point->reason = reason;
    point->ended_mail.run = run_ended;
    mailbox_post_response(point->reply_to, &point->ended_mail);
}

/* Unlinks all points at shutdown, without notification. The edges have either closed their streams or never will. */
void core_points_end(struct leases *leases)
{
    while (!LIST_EMPTY(&leases->open))
        unlink_point(LIST_FIRST(&leases->open));
}

/* --- Opening and closing ------------------------------------------------------------------------------------------ */

static void run_open(struct mail *mail)
{
    struct core_point *point = CONTAINER_OF(mail, struct core_point, open_mail);
    struct lease_node *node = leases_node(point->leases);
    if (node == NULL || point->leases->context->is_closing)
        return;
    if (point->is_second) {
        point->stream = lease_node_open_second(node, point->instance, point, clock_boot_us());
    } else {
        point->stream = lease_node_open(node, point->instance, point, clock_boot_us());
        lease_node_delegate(point->stream, &point->gate);
    }
    LIST_INSERT_HEAD(&point->leases->open, point, in_open);
}

static struct core_point *open_point(const struct core_point *settings)
{
    struct core_point *point = mem_alloc(sizeof *point);
    *point = *settings;
    point->contact_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    point->open_mail.run = run_open;
    renewal_gate_init(&point->gate, &point->leases->renewals);
    if (mailbox_post(point->leases->context->mailbox, &point->open_mail))
        return point;
    free(point);
    return NULL;
}

struct core_point *core_point_open(struct leases *leases, struct mailbox *reply_to, struct random_id instance,
                                   struct validity certificate, const struct core_point_handler *handler, void *owner)
{
    return open_point(&(struct core_point){.leases = leases,
                                           .instance = instance,
                                           .certificate = certificate,
                                           .reply_to = reply_to,
                                           .handler = *handler,
                                           .owner = owner});
}

struct core_point *core_point_open_second(struct leases *leases, struct mailbox *reply_to, struct random_id instance,
                                          const struct core_point_handler *handler, void *owner)
{
    return open_point(&(struct core_point){.leases = leases,
                                           .instance = instance,
                                           .is_second = true,
                                           .reply_to = reply_to,
                                           .handler = *handler,
                                           .owner = owner});
}

/* Frees the point. close_mail is the point's last mail, so all earlier mails to the edge have run. */
static void run_closed(struct mail *mail)
{
    free(CONTAINER_OF(mail, struct core_point, close_mail));
}

static void run_close(struct mail *mail)
{
    struct core_point *point = CONTAINER_OF(mail, struct core_point, close_mail);
    struct lease_node *node = leases_node(point->leases);
    struct lease_stream *stream = point->stream;
    if (stream != NULL) {
        unlink_point(point);
        lease_node_close(node, stream, clock_boot_us());
    }
    point->close_mail.run = run_closed;
    mailbox_post_response(point->reply_to, &point->close_mail);
}

void core_point_close(struct core_point *point)
{
    CHECK(!point->closed);
    point->closed = true;
    point->close_mail.run = run_close;
    mailbox_post_response(point->leases->context->mailbox, &point->close_mail);
}

/* --- Messages from a point ---------------------------------------------------------------------------------------- */

struct queued {
    struct mail mail;
    struct core_point *point;
    struct core_point_notice notice;
    struct lease_renewal pong;
};

static void run_pong(struct mail *mail)
{
    struct queued *queued = CONTAINER_OF(mail, struct queued, mail);
    struct core_point *point = queued->point;
    atomic_fetch_sub(&point->n_in_flight, 1);
    if (!point->closed)
        point->handler.on_pong(point->owner, queued->notice.sequence, queued->pong);
    free(queued);
}

static void run_point_message(struct mail *mail)
{
    struct queued *queued = CONTAINER_OF(mail, struct queued, mail);
    const struct core_point_notice *notice = &queued->notice;
    struct lease_node *node = leases_node(queued->point->leases); /* This may close the stream. */
    struct lease_stream *stream = queued->point->stream;
    if (stream != NULL && notice->type == POINT_PING) {
        /* The pong's upper bound of cluster time is read after the point sent its ping, which is the only ordering that
         * the point relies on. A stream gets no renewal until the store has applied the revision at which the stream
         * was admitted. */
        struct core_point *point = queued->point;
        queued->pong.ttl_ms = point->waits ? 0 : lease_node_renew(node, point->stream, clock_boot_us());
        queued->pong.time_us = leases_time_us(point->leases);
        queued->mail.run = run_pong;
        mailbox_post_response(point->reply_to, &queued->mail);
        return;
    }
    if (stream != NULL && notice->type == POINT_ACK)
        lease_node_ack(node, stream, notice->received, notice->enforced);
    else if (stream != NULL && notice->type == POINT_CONFIRM)
        lease_node_confirm(node, stream, notice->enforced);
    else if (stream != NULL)
        lease_node_deregister(node, stream, notice->not_ended);
    atomic_fetch_sub(&queued->point->n_in_flight, 1);
    free(queued);
}

struct lease_renewal core_point_renew(struct core_point *point)
{
    return atomic_load(&point->n_in_flight) == 0 ? renewal_gate_issue(&point->gate) : (struct lease_renewal){0};
}

void core_point_record_contact(struct core_point *point, int64_t now_ms, const char *problem,
                               bool reaches_only_one_node, uint32_t unlisted_sessions)
{
    CHECK(pthread_mutex_lock(&point->contact_lock) == 0);
    point->contact_ms = now_ms;
    point->reaches_only_one_node = reaches_only_one_node;
    point->unlisted_sessions = unlisted_sessions;
    CHECK(slice_to_cstr(slice_str(problem), point->problem, sizeof point->problem));
    CHECK(pthread_mutex_unlock(&point->contact_lock) == 0);
}

bool core_point_notify(struct core_point *point, const struct core_point_notice *notice)
{
    struct queued *queued = mem_calloc(1, sizeof *queued);
    queued->mail.run = run_point_message;
    queued->point = point;
    queued->notice = *notice;
    atomic_fetch_add(&point->n_in_flight, 1);
    if (mailbox_add(point->leases->context->mailbox, &queued->mail))
        return true;
    atomic_fetch_sub(&point->n_in_flight, 1);
    free(queued);
    return false;
}

void core_points_wake(struct leases *leases)
{
    mailbox_wake(leases->context->mailbox);
}
