/* Private to node/handlers/.
 *
 * Responses are encoded directly from the store with base/wire.h, so that the core loop fills no generated struct of
 * many kilobytes. Field numbers are those of proto/lapse/v1. The end-to-end tests decode every response with generated
 * code. */
#ifndef LAPSE_NODE_HANDLERS_HANDLERS_INTERNAL_H
#define LAPSE_NODE_HANDLERS_HANDLERS_INTERNAL_H

#include "node/calls/steps.h"
#include "node/handlers/handlers.h"
#include "proto/api/encode.h"

struct handlers {
    const struct core_context *context;
    struct handler_parts parts;
    struct barrier_waits *barrier_waits;
    struct {
        LIST_HEAD(, core_call) calls;
        uint32_t n;
        int64_t due_us; /* No call times out before this time. */
        bool ended;
    } endings; /* session_wait.c: calls that wait for the termination of a session. */
    struct {
        LIST_HEAD(, core_call) calls;
        int64_t due_us; /* No call needs a flush before this time, unless the store changes. */
        bool ended;
    } changes; /* change_wait.c: calls that search for the side effects of their change. */

    /* cluster_changes.c */
    struct core_call *transfer; /* The call that waits for a leadership transfer, or NULL. */
    int64_t transfer_until_ms;
    struct core_call *member_change; /* The call that waits to add, move or remove a node, or NULL. */

    uint32_t raising;             /* upgrade.c: number of commands in flight that raise the feature level. */
    core_issuer_trial try_issuer; /* logins.c: NULL if the node has no login port. */
    void *try_issuer_arg;
};

/* The steps that the table of operations names, one declaration for each file. CORE_GET begins with handle_get. */
core_step handle_backup, handle_backup_read, handle_backup_confirm;
core_step handle_exposures, handle_barrier;
core_step handle_transfer, handle_prefer, handle_add_node, handle_remove_node;
core_step handle_explain;
core_step handle_denials;
core_step handle_get, handle_list, handle_check, handle_preview, handle_audit_open;
core_step handle_issuers, handle_login, handle_log_in, handle_log_in_refused, handle_try_issuer;
core_step handle_find, handle_find_leavers;
core_step handle_objects;
core_step handle_offers, handle_find_offer;
core_step handle_points, handle_find_points, handle_awaited_points;
core_step handle_sessions;
core_step handle_status, handle_roles, handle_members;
core_step handle_watch_open, handle_guard_open, handle_second_stream_open, handle_scan, handle_scan_locks;
core_step handle_upgrade;
void handle_log_in_written(struct core_call *call, const struct store_outcome *outcome);

/* grants.c: appends the members of the grant's bundle that the caller may read to the response, as the repeated field
 * `field`. Fails with RESOURCE_EXHAUSTED if the response is full. */
lapse_result grants_append_members(struct core_call *call, const struct grant *grant, uint32_t field) LAPSE_MUST_USE;

/* remaining_access.c: appends GetBarrierResponse.remaining. Fails with RESOURCE_EXHAUSTED if the response is full. */
lapse_result remaining_access_append(struct core_call *call, const struct barrier *barrier) LAPSE_MUST_USE;

/* session_wait.c: handles a COMMAND_TERMINATE_SESSION that was applied on this node. The call completes when the
 * session has terminated, or can no longer be expected to. */
void session_wait_begin(struct core_call *call, const struct store_outcome *outcome);
void session_waits_on_event(struct handlers *handlers, const struct store_event *event);
/* Completes the calls that have timed out. */
void session_waits_flush(struct handlers *handlers);
/* Fails all waiting calls. */
void session_waits_refuse(struct handlers *handlers);

/* subscriptions.c: returns whether a subscription may continue. Otherwise sets `call->error`. */
bool subscription_may_continue(struct core_call *call);
/* The same for a snapshot's slice. It also returns false, without an error, if `lacks_memory`. */
bool subscription_may_scan(struct core_call *call);

/* cluster_changes.c: completes a waiting TransferLeadership once its outcome is known. `leader` is the current leader,
 * or 0 if there is none. */
void cluster_check_transfer(struct handlers *handlers, uint64_t leader, int64_t now_ms);
/* Runs the waiting membership change again, if there is one. Fails it if the node is stopping. */
void cluster_resume_change(struct handlers *handlers);
/* On the leader, promotes a new node to voter once it has caught up. Retries in every round until that succeeds. */
void cluster_promote_newcomers(struct handlers *handlers);
/* Return whether the caller may make the change and this node is the leader. Otherwise they set `call->error`. */
bool cluster_may_change(struct core_call *call);
bool cluster_may_change_members(struct core_call *call);

/* upgrade.c: notifies the replica whether members run different releases, or the feature level is being raised. */
void upgrade_update_replica(struct handlers *handlers);

/* Maximum number of grants scanned for one page or one slice of a snapshot. This takes about a millisecond. */
#define GRANT_SCAN_MAX 4096u

/* State of a store visitor that fills one page of a list. */
struct list_page {
    struct core_call *call;
    uint32_t n, size; /* The current and the maximum number of items on the page. */
    lapse_result result;
};
/* Counts an item that was just written. Returns whether the page can hold another one. */
static inline bool list_page_count_item(struct list_page *page)
{
    return ++page->n < page->size && lapse_is_ok(page->result) && page->call->response.len < LIMIT_PAGE_BYTES;
}

#endif
