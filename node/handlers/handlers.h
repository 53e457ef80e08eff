/* The handlers of the operations, and the calls that wait in them: for a barrier, for a session's termination, or for a
 * change of the cluster. The functions run on the core loop. */
#ifndef LAPSE_NODE_HANDLERS_HANDLERS_H
#define LAPSE_NODE_HANDLERS_HANDLERS_H

#include "node/calls/call.h"

/* The table of operations (ops_table.c). Any thread may read it. */
extern const struct core_op_spec core_ops[CORE_OPS];

/* The parts that handlers use, in addition to the context. They must outlive the handlers. */
struct handler_parts {
    const struct directory *directory;
    struct endpoints *endpoints;
    struct leases *leases;
    struct barrier_tracker *barriers;
    const struct stream_counts *streams;
    const struct disk_monitor *disk;
    const struct certificate_monitor *certificates;
    struct node_health *health;
    struct denials *denials;
    struct backups *backups;
    struct uses *uses;
};

struct handlers *handlers_new(const struct core_context *context, const struct handler_parts *parts);
void handlers_free(struct handlers *handlers);

/* The inputs from the replica. `leader` is 0 if there is none. */
void handlers_on_event(struct handlers *handlers, const struct store_event *event);
void handlers_on_store_replaced(struct handlers *handlers);
void handlers_on_leadership(struct handlers *handlers, uint64_t leader);

/* Completes the waiting calls whose outcome is known. Call it at the end of an iteration. */
void handlers_flush(struct handlers *handlers);
/* Returns a lower bound, in boot time, for the deadlines of all pending calls. */
int64_t handlers_next_due_us(const struct handlers *handlers);
/* Continues the changes of leadership and membership, including the promotion of new nodes. */
void handlers_housekeep(struct handlers *handlers);
/* Fails the calls that wait for a barrier or a session, because this node has lost its quorum. */
void handlers_refuse_waits(struct handlers *handlers);
/* Fails those calls with UNAVAILABLE because the node is stopping. Later calls that would wait fail likewise. */
void handlers_end_waits(struct handlers *handlers);
/* Fails all calls that still wait. The context must be closing. */
void handlers_close(struct handlers *handlers);

struct issuer;
/* Tests an issuer's identity provider and then calls core_issuer_tried(). Runs on the core loop. A node without a login
 * port has no such callback. */
typedef void (*core_issuer_trial)(void *arg, const struct issuer *issuer, struct core_call *call);
/* Sets the callback, or removes it if `trial` is NULL. */
void handlers_on_try_issuer(struct handlers *handlers, core_issuer_trial trial, void *arg);
/* Completes the test of an issuer. `fault` is the reason why logins through it would fail, or empty if they would
 * work. */
void core_issuer_tried(struct core_call *call, const char *fault);

#endif
