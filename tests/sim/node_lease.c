/* Connects the leases within one process. */
#include "tests/sim/node_lease.h"

#include <stdlib.h>

#include "base/check.h"
#include "node/leases/lease_frame.h"
#include "tests/sim/oracle/oracle_points.h"

#define LOOK_US (20 * SIM_MILLISECOND)
#define EDGE_HELD_PPM 100000
#define EDGE_HELD_US (400 * SIM_MILLISECOND)

struct mail_item {
    struct point_link *link;
    struct point_message message;
    struct promise_gate seen; /* --break gate: when the ping came */
    bool is_counted;          /* in its stream's `under_way` */
    struct mail_item *next;
};

struct proposal {
    struct sim_node *node; /* outlives the lease */
    struct replica_write write;
};

struct node_lease {
    struct sim_node *node;
    struct lease_node *promises;
    struct promise_source source;
    struct lease_leader *leader;
    bool leading, ready;
    uint64_t term;
    bool applied; /* since the last flush */
    bool dirty;   /* a message has arrived since then */
    struct node_stream *streams;
    struct mail_item *mail, **mail_tail;
    struct node_wait *waits;
};

static int64_t now_us(const struct node_lease *lease)
{
    return node_boot_us(lease->node);
}

/* --- What the leases do to the world --- */

static void on_send(void *arg, uint64_t to, struct slice frame)
{
    struct node_lease *lease = arg;
    replica_send_lease(lease->node->replica, to, frame);
}

static void on_admitted(void *arg, void *owner, uint64_t revision, bool again)
{
    (void)arg;
    if (!again) {
        stream_on_admitted(owner, revision);
    }
}

static void unlink_stream(struct node_lease *lease, struct node_stream *stream)
{
    struct node_stream **at = &lease->streams;
    while (*at != stream) {
        at = &(*at)->next;
    }
    *at = stream->next;
}

static void on_ended(void *arg, void *owner, enum lease_end why)
{
    struct node_lease *lease = arg;
    struct node_stream *stream = owner;
    sim_trace(lease->node->sim, lease->node->id, "stream-ended", why, 0, 0);
    stream->promises = NULL;
    link_send(stream->link, SIDE_NODE, &(struct point_message){.kind = MESSAGE_ENDED, .why = why});
    stream->heard_us = INT64_MIN; /* the next pump closes it */
}

/* The first one in the list is the furthest behind. */
static void on_progress(void *arg, const struct lease_progress *progress)
{
    struct node_lease *lease = arg;
    for (struct node_wait *wait = lease->waits; wait != NULL; wait = wait->next) {
        if (wait->barrier == progress->barrier) {
            wait->received = progress->done || progress->n == 0 || progress->points[0].level != RECEIPT_WAITING;
        }
    }
}

static void on_proposed(struct replica_write *write, const struct store_outcome *outcome)
{
    struct proposal *proposal = write->owner;
    struct sim_node *node = proposal->node;
    if (!node->ending && outcome->error.code != LAPSE_OK) {
        sim_trace(node->sim, node->id, "not-proposed", outcome->error.code, 0, 0);
        lease_leader_refused(node->lease->leader, node_boot_us(node));
        node->lease->dirty = true;
    }
    free(proposal);
}

static void on_propose(void *arg, const struct command *command)
{
    struct node_lease *lease = arg;
    struct sim_node *node = lease->node;
    if (node->sim->broken == BREAK_FAR && command->type == COMMAND_ALLOW_FAR_NODES) {
        return;
    }
    struct proposal *proposal = mem_calloc(1, sizeof(*proposal));
    *proposal = (struct proposal){node, {.done = on_proposed, .owner = proposal, .leader_only = true}};
    points_model_decided(node->sim->points_oracle, lease->term, command);
    sim_trace(node->sim, node->id, "propose", command->type, 0, 0);
    replica_write(node->replica, &proposal->write, command, 1000);
}

static int64_t on_evidence(void *arg)
{
    struct node_lease *lease = arg;
    return replica_evidence_us(lease->node->replica);
}

static int64_t on_time(void *arg)
{
    struct node_lease *lease = arg;
    struct replica_status status;
    replica_get_status(lease->node->replica, &status);
    return status.time_ms;
}

static int64_t on_time_us(void *arg)
{
    return on_time(arg) * 1000;
}

static int64_t on_clock(void *arg)
{
    return now_us(arg);
}

/* --- From the replica --- */

void node_lease_on_frame(struct node_lease *lease, uint64_t from, uint64_t life, uint64_t term, struct slice frame)
{
    lease->dirty = true;
    if (lease_frame_for_leader(frame)) {
        lease_leader_receive(lease->leader, from, life, term, frame, now_us(lease));
    } else {
        lease_node_receive(lease->promises, from, term, frame, now_us(lease));
    }
}

void node_lease_on_leadership(struct node_lease *lease, enum replica_state state, uint64_t leader, uint64_t term)
{
    lease_node_set_term(lease->promises, term, leader, now_us(lease));
    bool leads = state == REPLICA_LEADER;
    if (lease->leading && (!leads || term != lease->term)) {
        lease_leader_end(lease->leader);
        lease->leading = false;
    }
    if (leads && !lease->leading) {
        lease_leader_begin(lease->leader, term, replica_leading_since_us(lease->node->replica));
        lease->leading = true;
        lease->term = term;
        lease->applied = true; /* its first entry may be applied already */
    }
}

void node_lease_on_members(struct node_lease *lease, const struct replica_member *members, uint32_t n)
{
    uint64_t ids[LIMIT_PEERS];
    CHECK(n <= LIMIT_PEERS);
    for (uint32_t i = 0; i < n; i++) {
        ids[i] = members[i].id;
    }
    lease_leader_set_members(lease->leader, ids, n, now_us(lease));
}

void node_lease_on_applied(struct node_lease *lease)
{
    lease->applied = true;
}

void node_lease_on_store_replaced(struct node_lease *lease)
{
    const struct store *store = replica_store(lease->node->replica);
    lease_node_set_store(lease->promises, store, now_us(lease));
    lease_leader_set_store(lease->leader, store);
    for (struct node_stream *stream = lease->streams; stream != NULL; stream = stream->next) {
        stream_on_store_replaced(stream);
    }
    lease->applied = true;
}

/* --- Waiting calls --- */

static bool barrier_is_over(const struct node_lease *lease, const struct node_wait *wait, bool *ok)
{
    struct barrier barrier;
    *ok = true;
    if (!store_barrier_get(replica_store(lease->node->replica), wait->barrier, &barrier)) {
        return true; /* it was done, and removed from the list */
    }
    bool received = wait->level != RECEIPT_ENFORCED;
    if (barrier.done) {
        *ok = received || (barrier.failed == 0 && barrier.not_ended == 0);
        return true;
    }
    return received && wait->received;
}

/* A call may make others wait, so this begins again after each. */
static void answer_waits(struct node_lease *lease)
{
    struct node_wait **at = &lease->waits;
    while (*at != NULL) {
        struct node_wait *wait = *at;
        bool ok;
        if (!barrier_is_over(lease, wait, &ok)) {
            at = &wait->next;
            continue;
        }
        node_lease_cancel(lease, wait);
        wait->done(wait, ok);
        at = &lease->waits;
    }
}

void node_lease_wait(struct node_lease *lease, struct node_wait *wait)
{
    wait->received = false;
    wait->next = lease->waits;
    lease->waits = wait;
    lease->applied = true; /* look at it in this iteration */
    lease_node_follow(lease->promises, wait->barrier);
}

void node_lease_cancel(struct node_lease *lease, struct node_wait *wait)
{
    struct node_wait **at = &lease->waits;
    while (*at != NULL && *at != wait) {
        at = &(*at)->next;
    }
    if (*at == wait) {
        *at = wait->next;
        lease_node_unfollow(lease->promises, wait->barrier);
    }
}

/* --- Streams --- */

static void mail_free(struct mail_item *item)
{
    link_unref(item->link);
    free(item);
}

static void read_mail(struct sim_node *node, void *arg, uint64_t tag)
{
    (void)arg;
    (void)tag;
    struct node_lease *lease = node->lease;
    struct mail_item *item = lease->mail;
    if (item == NULL) {
        return;
    }
    lease->mail = item->next;
    if (lease->mail == NULL) {
        lease->mail_tail = &lease->mail;
    }
    struct node_stream *stream = link_stream(item->link);
    if (stream != NULL && item->is_counted) {
        stream->under_way--;
    }
    if (item->message.kind == MESSAGE_CLOSED && stream != NULL) {
        unlink_stream(lease, stream);
        stream_close(stream, false);
    } else if (stream != NULL) {
        stream_take(stream, &item->message);
    } else if (item->message.kind == MESSAGE_REGISTRATION) {
        stream = stream_open(lease, item->link, &item->message);
        stream->next = lease->streams;
        lease->streams = stream;
    }
    mail_free(item);
}

static void mail_to_core(struct sim_node *node, struct mail_item *item)
{
    struct node_lease *lease = node->lease;
    struct node_stream *stream = link_stream(item->link);
    item->is_counted = stream != NULL;
    if (stream != NULL) {
        stream->under_way++;
    }
    *lease->mail_tail = item;
    lease->mail_tail = &item->next;
    bool taken = node_call(node, read_mail, NULL, 0);
    CHECK(taken);
}

static void drop_ping(void *arg, uint64_t tag)
{
    (void)tag;
    mail_free(arg);
}

/* As handle_ping in node/api/point_messages.c. */
static void edge_ping(void *arg, uint64_t tag)
{
    struct mail_item *item = arg;
    struct sim_node *node = link_node(item->link);
    struct node_stream *stream = link_stream(item->link);
    struct promise promise = {0};
    if (stream == NULL || node->fatal) {
        drop_ping(item, tag);
        return;
    }
    if (stream->under_way == 0 && (!node->paused || node->edge_runs)) {
        promise = promise_gate_make(node->sim->broken == BREAK_GATE ? &item->seen : &stream->gate);
    }
    if (promise.ttl_ms == 0) {
        mail_to_core(node, item);
        return;
    }
    if (item->seen.until_us > stream->gate.until_us) {
        stream->gate.until_us = item->seen.until_us;
    }
    stream_pong(stream, &item->message, promise);
    mail_free(item);
}

void node_lease_mail(struct sim_node *node, struct point_link *link, const struct point_message *message)
{
    struct sim *sim = node->sim;
    struct mail_item *item = mem_calloc(1, sizeof(*item));
    const struct node_stream *stream = link_stream(link);
    *item = (struct mail_item){.link = link, .message = *message};
    link_ref(link);
    if (message->kind != MESSAGE_PING || stream == NULL || stream->promises == NULL) {
        mail_to_core(node, item);
        return;
    }
    item->seen = stream->gate;
    if (sim->profile->weights[FAULT_POINT_PAUSE] > 0 && !sim->healed &&
        sim_chance(sim, sim->broken == BREAK_GATE ? 9 * EDGE_HELD_PPM : EDGE_HELD_PPM)) {
        events_add(&sim->events, (struct event){.at_us = sim->now_us + sim_between(sim, 1, EDGE_HELD_US),
                                                .run = edge_ping,
                                                .drop = drop_ping,
                                                .arg = item});
    } else {
        edge_ping(item, 0);
    }
}

static void pump_streams(struct node_lease *lease)
{
    for (struct node_stream **at = &lease->streams; *at != NULL;) {
        struct node_stream *stream = *at;
        if (stream_pump(stream)) {
            at = &stream->next;
        } else {
            *at = stream->next;
            stream_close(stream, sim_chance(lease->node->sim, 800000));
        }
    }
}

/* --- The loop --- */

void node_lease_tick(struct node_lease *lease)
{
    int64_t at_us = now_us(lease);
    if (lease_node_next_due_us(lease->promises) <= at_us) {
        lease_node_tick(lease->promises, at_us);
    }
    if (lease_leader_next_due_us(lease->leader) <= at_us) {
        lease_leader_tick(lease->leader, at_us);
    }
}

void node_lease_flush(struct node_lease *lease)
{
    lease->dirty = false;
    /* Being ready changes without a command: the first entry of a term holds none. */
    bool ready = replica_is_ready(lease->node->replica);
    if (lease->applied || ready != lease->ready) {
        lease->applied = false;
        lease->ready = ready;
        lease_node_applied(lease->promises, now_us(lease));
        lease_leader_applied(lease->leader, ready, now_us(lease));
    }
    pump_streams(lease);
    lease_node_flush(lease->promises, now_us(lease));
    lease_leader_flush(lease->leader, now_us(lease));
    answer_waits(lease);
}

/* Streams are checked regularly even when nothing happens, for marks and for points that read again. */
int64_t node_lease_next_due_us(const struct node_lease *lease)
{
    if (lease->dirty || lease->applied) {
        return INT64_MIN;
    }
    int64_t due_us = lease_node_next_due_us(lease->promises);
    int64_t leader_us = lease_leader_next_due_us(lease->leader);
    int64_t marks_us = lease->streams == NULL ? INT64_MAX : now_us(lease) + LOOK_US;
    due_us = due_us < leader_us ? due_us : leader_us;
    return due_us < marks_us ? due_us : marks_us;
}

/* --- Life and death --- */

static enum lease_broken broken_of(const struct sim *sim)
{
    switch (sim->broken) {
    case BREAK_LEASE_POINT:
        return LEASE_BROKEN_POINT;
    case BREAK_LEASE_NODE:
        return LEASE_BROKEN_NODE;
    case BREAK_LEASE_TERM:
        return LEASE_BROKEN_TERM;
    case BREAK_LEASE_LIFE:
        return LEASE_BROKEN_LIFE;
    case BREAK_ADMISSION:
        return LEASE_BROKEN_ADMISSION;
    default:
        return LEASE_BROKEN_NOTHING;
    }
}

struct node_lease *node_lease_new(struct sim_node *node)
{
    static const struct lease_node_io node_io = {on_send, on_admitted, on_ended, on_progress, on_time_us};
    static const struct lease_leader_io leader_io = {on_send, on_propose, on_evidence, on_time};
    struct node_lease *lease = mem_calloc(1, sizeof(*lease));
    const struct store *store = replica_store(node->replica);
    lease->node = node;
    lease->mail_tail = &lease->mail;
    lease->promises = lease_node_new(node->id, replica_life(node->replica), store, now_us(lease), &node_io, lease);
    promise_source_init(&lease->source, on_clock, lease);
    lease_node_share(lease->promises, &lease->source);
    lease->leader = lease_leader_new(store, now_us(lease), broken_of(node->sim), &leader_io, lease);
    return lease;
}

void node_lease_started(struct node_lease *lease)
{
    node_lease_on_store_replaced(lease);
}

/* Must run before the replica is freed, which returns its waiting proposals. */
void node_lease_free(struct node_lease *lease)
{
    bool told = sim_chance(lease->node->sim, 500000);
    while (lease->streams != NULL) {
        struct node_stream *stream = lease->streams;
        lease->streams = stream->next;
        stream_close(stream, told);
    }
    while (lease->mail != NULL) {
        struct mail_item *item = lease->mail;
        lease->mail = item->next;
        mail_free(item);
    }
    lease_node_free(lease->promises);
    lease_leader_free(lease->leader);
    free(lease);
}

struct lease_node *node_lease_node(struct node_lease *lease)
{
    return lease->promises;
}

struct promise_source *node_lease_source(struct node_lease *lease)
{
    return &lease->source;
}

struct sim_node *node_lease_owner(struct node_lease *lease)
{
    return lease->node;
}
