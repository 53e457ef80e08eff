#include "node/calls/writes.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/calls/call_path_internal.h"
#include "node/shared/metrics.h"
#include "node/shared/shares.h"
#include "store/event_estimate.h"
#include "store/limit_usage.h"

/* A waiting write fails this long before its deadline, so that its caller receives the reason. */
#define DEADLINE_MARGIN_MS 300

/* The calls that wait for one rate, in order of arrival. An empty queue is freed. limits.calls-per-principal bounds its
 * length. */
struct write_queue {
    UT_hash_handle hh;
    const struct write_rate *rate; /* The key in the hash table. */
    TAILQ_HEAD(, core_call) calls;
};

/* --- Proposals ---------------------------------------------------------------------------------------------------- */

void core_call_set_outcome(struct core_call *call, const struct store_outcome *outcome)
{
    call->error = outcome->error;
    if (call->write.proposal.leader_only && call->error.code == LAPSE_ABORTED)
        call->error.code = LAPSE_UNAVAILABLE;
}

static void on_write_done(struct replica_write *proposal, const struct store_outcome *outcome)
{
    struct core_call *call = proposal->owner;
    const struct core_op_spec *op = call->spec;
    core_call_set_outcome(call, outcome);
    writes_finish(call, outcome);
    if (outcome->error.code != LAPSE_OK) {
        metric_add(METRIC_WRITES_FAILED,
                   outcome->error.code == LAPSE_UNKNOWN || outcome->error.code == LAPSE_UNAVAILABLE);
        if (op->on_write_failed != NULL)
            op->on_write_failed(call);
        else
            core_call_respond(call);
        return;
    }
    if (call->op != CORE_REPORTS) /* Reports wait by design, which would distort the latency of commits. */
        metric_took(HISTOGRAM_COMMIT, clock_boot_us() - call->write.begun_us);
    call->epoch = store_epoch(core_call_store(call));
    call->revision = call->write.revision = outcome->revision;
    call->write.repeated = outcome->repeated;
    call->time_ms = outcome->time_ms;
    op->on_written(call, outcome);
}

static struct replica_write *prepare_proposal(struct core_call *call)
{
    struct core_write *write = &call->write;
    CHECK(call->spec->on_written != NULL);
    write->begun_us = clock_boot_us();
    write->proposal = (struct replica_write){.done = on_write_done,
                                             .owner = call,
                                             .repeat_only = write->repeat_only,
                                             .received_us = call->requested_us,
                                             .check_caller = core_call_check_caller};
    return &write->proposal;
}

static void propose_command(struct core_call *call)
{
    metric_add(METRIC_WRITES, 1);
    replica_write_encoded(call->context->replica, prepare_proposal(call), buf_slice(&call->write.command),
                          core_call_remaining_ms(call));
}

void core_call_write_as(struct core_call *call, struct slice principal)
{
    struct command command;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    command.principal = principal;
    replica_write(call->context->replica, prepare_proposal(call), &command, core_call_remaining_ms(call));
}

/* --- Admission ---------------------------------------------------------------------------------------------------- */

static int64_t ready_us(const struct core_call *call)
{
    return write_shares_ready_us(&call->path->writes.shares, call->write.ticket.account, call->write.ticket.kind);
}

static void release_account(struct write_ticket *ticket)
{
    CHECK(ticket->account->n_references > 0);
    ticket->account->n_references--;
    ticket->account = NULL;
}

/* Completes a call that was not proposed, with the error that it already has. */
static void fail_call(struct core_call *call)
{
    release_account(&call->write.ticket);
    core_call_respond(call);
}

static void set_rate_error(struct core_call *call)
{
    const struct write_ticket *ticket = &call->write.ticket;
    (void)share_reject(&call->error, SHARE_WRITES, ticket->account->principal,
                       "%s may cause %u such writes per second, or fewer large ones (limits.writes-per-second); "
                       "retry at a lower rate",
                       ticket->kind == WRITE_DELEGATED ? "each subject" : "it",
                       write_shares_per_second(&call->path->writes.shares, ticket->kind));
}

/* Returns whether the payer's share of the disk reserve allows the write. Otherwise sets the call's error. */
static bool check_disk_share(struct core_call *call)
{
    const struct write_ticket *ticket = &call->write.ticket;
    if (write_shares_has_disk_space(&call->path->writes.shares, ticket->account, ticket->kind) ||
        (core_call_roles(call) & (ROLE_OPERATOR | ROLE_ENFORCER)) != 0)
        return true;
    (void)share_reject(&call->error, SHARE_DISK, ticket->account->principal,
                       "the disks are full, so a retry fails until space is freed; ask an operator to revoke "
                       "the access");
    return false;
}

/* Returns the quota of the command's payer, or 0 if none applies. A break-glass request has twice the quota, so that a
 * person's runaway program cannot block it. It is not exempt, because a cancelled request opens no review. */
static uint64_t find_quota(const struct core_call *call, const struct command *command, struct write_payer payer)
{
    if (command->type != COMMAND_REQUEST)
        return 0;
    const struct slice login = payer.kind == WRITE_DELEGATED ? command->request.presented_login : command->login;
    const uint32_t roles = store_roles_of_login(core_call_store(call), payer.principal, login);
    if (!context_has_quota(call->context, payer.principal, roles))
        return 0;
    return command->request.terms.break_glass ? 2 * LIMIT_QUOTA_BYTES : LIMIT_QUOTA_BYTES;
}

/* A short command can emit large events, and is charged only when it is applied, so an estimate is reserved. */
static void reserve_estimate(struct core_call *call, const struct command *command)
{
    struct write_ticket *ticket = &call->write.ticket;
    ticket->estimate_bytes = ticket->event_bytes =
        max_u64(call->write.command.len, store_estimate_event_bytes(core_call_store(call), command));
    write_account_reserve(ticket->account, ticket->kind, ticket->estimate_bytes);
}

static void adjust_reservation(struct write_ticket *ticket)
{
    write_account_release(ticket->account, ticket->kind, ticket->estimate_bytes);
    ticket->estimate_bytes = max_u64(ticket->event_bytes, ticket->account->rates[ticket->kind].time_bytes);
    write_account_reserve(ticket->account, ticket->kind, ticket->estimate_bytes);
}

/* Proposes a write that has a reservation. The replica evaluates the command first, and each node will need as much
 * time to apply it, outside any turn. A slow evaluation therefore enlarges the reservation. */
static void propose_write(struct core_call *call)
{
    struct write_ticket *ticket = &call->write.ticket;
    /* The quota is checked only now, so that queued requests cannot exceed it. Beyond it, a retry must still get its
     * earlier outcome (G1). writes_finish translates the error of any other request. */
    if (ticket->quota_bytes > 0) {
        const uint64_t bytes = store_requester_bytes(core_call_store(call), slice_str(ticket->account->principal));
        call->write.repeat_only = bytes >= ticket->quota_bytes;
        if (!call->write.repeat_only && store_is_nearly_full(bytes, ticket->quota_bytes))
            share_warn_of_quota(ticket->account->principal, 100 * bytes / ticket->quota_bytes);
    }
    propose_command(call);
    ticket->account->rates[ticket->kind].time_bytes =
        write_shares_weigh_time(&call->path->writes.shares, ticket->kind, clock_boot_us() - call->write.begun_us);
    adjust_reservation(ticket);
}

static void enqueue_call(struct core_call *call)
{
    const struct write_rate *rate = &call->write.ticket.account->rates[call->write.ticket.kind];
    struct write_queue *queue;
    HASH_FIND_PTR(call->path->writes.queues, &rate, queue);
    if (queue == NULL) {
        queue = mem_calloc(1, sizeof *queue);
        queue->rate = rate;
        TAILQ_INIT(&queue->calls);
        HASH_ADD_PTR(call->path->writes.queues, rate, queue);
    }
    TAILQ_INSERT_TAIL(&queue->calls, call, write.ticket.in_queue);
}

void writes_submit(struct core_call *call, const struct command *command)
{
    struct write_ticket *ticket = &call->write.ticket;
    struct write_payer payer = {WRITE_EXEMPT};
    /* The replica rejects a malformed command, and all commands once it has stopped. */
    if (!call->spec->is_internal && !call->context->is_closing && command != NULL)
        payer = write_find_payer(core_call_store(call), command, core_call_roles(call));
    if (payer.kind == WRITE_EXEMPT) {
        propose_command(call);
        return;
    }
    *ticket = (struct write_ticket){.account = write_shares_get_account(&call->path->writes.shares, payer.principal),
                                    .kind = payer.kind,
                                    .quota_bytes = find_quota(call, command, payer),
                                    .queued_us = clock_boot_us()};
    ticket->account->n_references++;

    const struct write_rate *rate = &ticket->account->rates[ticket->kind];
    struct write_queue *queue;
    HASH_FIND_PTR(call->path->writes.queues, &rate, queue);
    if (!check_disk_share(call)) {
        fail_call(call);
    } else if (queue == NULL && ready_us(call) <= ticket->queued_us) {
        reserve_estimate(call, command);
        propose_write(call);
    } else if (ticket->kind == WRITE_DELEGATED) {
        set_rate_error(call);
        fail_call(call);
    } else {
        call->timeout_ms = core_call_remaining_ms(call);
        enqueue_call(call);
    }
}

/* --- Waiting writes ----------------------------------------------------------------------------------------------- */

/* Returns whether a waiting write may still be proposed. Otherwise sets the call's error. */
static bool check_waiting_call(struct core_call *call, int64_t now_us)
{
    const int64_t timeout_ms =
        call->open_ended ? INT64_MAX : call->timeout_ms - min_i64(call->timeout_ms / 2, DEADLINE_MARGIN_MS);
    call->write.waited_ms = (now_us - call->write.ticket.queued_us + 999) / 1000;
    if (!core_call_check_awaited(call))
        return false;
    if (call->context->is_closing)
        (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE, "this node is stopping: use another node");
    else if (!call->context->has_quorum)
        (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE, "this node has no quorum: use another node");
    else if (call->write.waited_ms >= min_i64(timeout_ms, LIMIT_WRITE_WAIT_MS))
        set_rate_error(call);
    else
        return check_disk_share(call);
    return false;
}

/* Runs in the call's turn. The writes that were resumed together with it may have enlarged their reservations. */
static void propose_or_requeue(struct core_call *call)
{
    const struct write_ticket *ticket = &call->write.ticket;
    write_account_release(ticket->account, ticket->kind, ticket->estimate_bytes);
    if (ticket->kind == WRITE_ORDINARY && ready_us(call) == INT64_MAX && !call->context->is_closing) {
        enqueue_call(call);
        return;
    }
    write_account_reserve(ticket->account, ticket->kind, ticket->estimate_bytes);
    if (!call->open_ended)
        call->timeout_ms -= call->write.waited_ms;
    propose_write(call);
}

/* Until its turn, the call is assumed to be as slow as the principal's previous write, so that few are requeued. */
static void resume_call(struct core_call *call)
{
    struct write_ticket *ticket = &call->write.ticket;
    struct command command;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    reserve_estimate(call, &command);
    adjust_reservation(ticket);
    core_call_take_turn(call, call->context->turns, propose_or_requeue);
}

static void free_queue_if_empty(struct call_path *path, struct write_queue *queue)
{
    if (!TAILQ_EMPTY(&queue->calls))
        return;
    HASH_DEL(path->writes.queues, queue);
    free(queue);
}

void writes_tick(struct call_path *path)
{
    struct write_queue *queue, *next;
    struct core_call *call;
    HASH_ITER (hh, path->writes.queues, queue, next) {
        const int64_t now_us = clock_boot_us();
        while ((call = TAILQ_FIRST(&queue->calls)) != NULL && ready_us(call) <= now_us) {
            TAILQ_REMOVE(&queue->calls, call, write.ticket.in_queue);
            if (check_waiting_call(call, now_us))
                resume_call(call);
            else
                fail_call(call);
        }
        free_queue_if_empty(path, queue);
    }
}

int64_t writes_next_due_us(const struct call_path *path)
{
    int64_t due_us = INT64_MAX;
    for (const struct write_queue *queue = path->writes.queues; queue != NULL; queue = queue->hh.next)
        due_us = min_i64(due_us, ready_us(TAILQ_FIRST(&queue->calls)));
    return due_us;
}

void call_path_housekeep(struct call_path *path, bool are_disks_full)
{
    const int64_t now_us = clock_boot_us();
    const struct write_capacity capacity = {.writes_per_second = path->context->config.writes_per_second,
                                            .reserve_bytes = path->context->config.disk_reserve_bytes,
                                            .are_disks_full = are_disks_full};
    struct write_queue *queue, *next_queue;
    dispatch_replay_waiters(path);
    write_shares_update(&path->writes.shares, &capacity, now_us);
    HASH_ITER (hh, path->writes.queues, queue, next_queue) {
        for (struct core_call *next, *call = TAILQ_FIRST(&queue->calls); call != NULL; call = next) {
            next = TAILQ_NEXT(call, write.ticket.in_queue);
            if (check_waiting_call(call, now_us))
                continue;
            TAILQ_REMOVE(&queue->calls, call, write.ticket.in_queue);
            fail_call(call);
        }
        free_queue_if_empty(path, queue);
    }
}

/* --- Charges ------------------------------------------------------------------------------------------------------ */

void writes_finish(struct core_call *call, const struct store_outcome *outcome)
{
    struct write_ticket *ticket = &call->write.ticket;
    if (ticket->account == NULL)
        return;
    if (ticket->quota_bytes > 0 && call->write.repeat_only && outcome->error.code == LAPSE_ABORTED)
        (void)share_reject(&call->error, SHARE_GRANTS, ticket->account->principal,
                           "the requester's grants have reached the quota of %" PRIu64 " MiB, and each counts until an "
                           "hour after its end. Retry later, or ask an operator to add the requester to "
                           "limits.bulk-requesters",
                           ticket->quota_bytes >> 20);
    write_account_release(ticket->account, ticket->kind, ticket->estimate_bytes);
    /* A write that has timed out may still be applied, so short deadlines must not release the estimate. A rejected
     * write that has stayed out of the log has been evaluated twice. call_path_on_applied has charged the others. */
    if (outcome->error.code == LAPSE_UNKNOWN ||
        (outcome->error.code != LAPSE_OK && !call->write.proposal.was_applied)) {
        const struct write_size size = {.link_bytes =
                                            outcome->error.code == LAPSE_UNKNOWN ? ticket->estimate_bytes : 0};
        write_shares_charge(&call->path->writes.shares, ticket->account, ticket->kind, &size, clock_boot_us());
    }
    release_account(ticket);
}

static uint64_t measure_command(const struct command *command)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_COMMAND_BYTES);
    const uint64_t bytes = lapse_is_ok(command_encode(command, &encoded)) ? encoded.len : LIMIT_COMMAND_BYTES;
    buf_free(&encoded);
    return bytes;
}

void call_path_on_event(struct call_path *path, const struct store_event *event)
{
    write_size_add_event(&path->writes.applied, event);
}

void call_path_on_applied(struct call_path *path, const struct command *command, const struct store_outcome *outcome)
{
    struct write_shares *shares = &path->writes.shares;
    struct write_size size = path->writes.applied;
    path->writes.applied = (struct write_size){0};
    if (command->principal.len == 0 || !path->context->has_served)
        return;
    const struct store *store = context_store(path->context);
    const struct write_payer payer =
        write_find_payer(store, command, store_roles_of_login(store, command->principal, command->login));
    if (payer.kind == WRITE_EXEMPT)
        return;
    /* A command that has changed no grant, such as a concurrent duplicate, still occupies the Raft log. */
    if (size.link_bytes == 0) {
        size.link_bytes = measure_command(command);
        size.disk_bytes = max_u64(size.disk_bytes, size.link_bytes);
    }
    /* The charge has the command's own time, so that a lagging node does not mistake its backlog for a burst. */
    const int64_t now_us = clock_boot_us();
    const int64_t age_ms = min_i64(max_i64(context_time_ms(path->context) - outcome->time_ms, 0), now_us / 1000);
    write_shares_charge(shares, write_shares_get_account(shares, payer.principal), payer.kind, &size,
                        now_us - age_ms * 1000);
}
