/* Writes that wait on the node that accepted them. enum write_stage shows their stages.
 *
 * A command that would change nothing stays out of the log, because the space of a nearly full disk is reserved for
 * revocations. Such a command is checked twice. It is first checked against the local store on arrival. If the store
 * would refuse the command or already has its request key, the command is checked again once a quorum read has
 * confirmed that the store is current. The second result is as valid as one from the log. It holds at a moment between
 * the request and the response, and it covers the leader's whole log at that moment, including any earlier attempt of
 * the same command.
 *
 * Resending is safe under these rules:
 * - A write with a request key may be in the log twice, because the store executes it only once. That holds only while
 *   the store remembers the key, so no write is retried for longer than LIMIT_MAJORITY_MS.
 * - A write without a key is resent only if every earlier attempt was refused.
 * - If the first of two attempts is refused, the second may still take effect, so the caller gets a result only once
 *   the second attempt is also decided.
 *
 * A timeout alone does not cause a resend, because a slow disk or a lagging follower would then multiply the load. The
 * follower first reads the end of the leader's log and applies everything up to it. An overdue write that is still not
 * applied then is not in that log. */
#include "raft/limits.h"
#include "raft/replica/limits.h"
#include "raft/replica/replica_internal.h"

#include "base/check.h"
#include "base/minmax.h"
#include "proto/command/levels.h"

/* Initial size of a write's buffer, which is large enough for most commands. */
#define USUAL_COMMAND_BYTES 512u
/* Base time after which a forwarded write is overdue. Three round trips are added to it: one to the leader, one from
 * the leader to a majority, and one for packet loss. */
#define RESEND_US (200ll * 1000)
#define RESEND_DOUBLINGS 4u
/* Timeout of the read that checks for lost writes. A read that has timed out is repeated. */
#define LOSS_CHECK_MS 5000
/* Delay before a write is resent after a node has refused it because that node is not the leader. An immediate retry
 * would be refused again. */
#define REFUSED_RETRY_US (20ll * 1000)
/* Interval at which the caller of a HELD write is checked again. */
#define HOLD_US 1000

/* --- Lists and lookup --------------------------------------------------------------------------------------------- */

static void link_last(struct replica_writes *writes, struct replica_write *write, enum write_stage stage)
{
    write->stage = (uint8_t)stage;
    TAILQ_INSERT_TAIL(&writes->lists[stage], write, link);
}

static void unlink_write(struct replica_writes *writes, struct replica_write *write)
{
    TAILQ_REMOVE(&writes->lists[write->stage], write, link);
}

static enum write_stage unsent_stage(const struct replica_write *write)
{
    return (enum write_stage)(WRITE_UNSENT + write->lane);
}

static void requeue_write(struct replica_writes *writes, struct replica_write *write)
{
    unlink_write(writes, write);
    write->stage = (uint8_t)unsent_stage(write);
    TAILQ_INSERT_HEAD(&writes->lists[write->stage], write, link);
}

static void register_write(struct replica_writes *writes, struct replica_write *write)
{
    write->sequence = writes->next_sequence++;
    HASH_ADD(hh, writes->by_sequence, sequence, sizeof write->sequence, write);
    writes->waiting[write->lane]++;
}

static void unregister_write(struct replica_writes *writes, struct replica_write *write)
{
    CHECK(write->stage != WRITE_FINISHED && writes->waiting[write->lane] > 0);
    HASH_DEL(writes->by_sequence, write);
    writes->waiting[write->lane]--;
}

static struct replica_write *find_write(struct replica_writes *writes, uint64_t sequence)
{
    struct replica_write *write;
    HASH_FIND(hh, writes->by_sequence, &sequence, sizeof sequence, write);
    return write;
}

static void schedule_by(struct replica_writes *writes, int64_t due_us)
{
    if (due_us < writes->due_us)
        writes->due_us = due_us;
}

/* Moves a write to FINISHED. The caller regains its memory when `done` is called. */
static void finish_write(struct replica_writes *writes, struct replica_write *write)
{
    unregister_write(writes, write);
    unlink_write(writes, write);
    link_last(writes, write, WRITE_FINISHED);
}

static void fail_write(struct replica_writes *writes, struct replica_write *write, const char *reason)
{
    if (write->attempts == 0)
        (void)lapse_fail(&write->outcome.error, LAPSE_UNAVAILABLE, "%s; nothing was changed", reason);
    else
        (void)lapse_fail(&write->outcome.error, LAPSE_UNKNOWN,
                         "%s; the change may have happened or may still happen, so retry with the same request id",
                         reason);
    finish_write(writes, write);
}

/* --- Commands that would change nothing --------------------------------------------------------------------------- */

static lapse_result check_level(const struct replica *replica, const struct replica_write *write,
                                struct lapse_error *error)
{
    return level_admits(store_level(replica->store), buf_slice(&write->command), error);
}

static bool would_change(struct replica *replica, struct replica_write *write, const struct command *command,
                         int64_t time_us)
{
    if (!lapse_is_ok(check_level(replica, write, &write->outcome.error)))
        return false;
    return store_would_change(replica->store, command, time_us / 1000, &write->outcome);
}

/* Rechecks a command once the store is current. The check uses the leader's own cluster time instead of the read's
 * upper bound of it. No later command is stamped with an earlier time, so whatever has expired at that time has expired
 * for all later commands. */
static void on_rechecked(struct replica_read *read, lapse_result result, int64_t time_ms)
{
    struct replica *replica = read->owner;
    struct replica_write *write = CONTAINER_OF(read, struct replica_write, read);
    struct command command;
    (void)time_ms;
    CHECK(write->stage == WRITE_RECHECKING);
    CHECK(lapse_is_ok(command_decode(buf_slice(&write->command), &command)));
    if (!lapse_is_ok(result)) {
        fail_write(&replica->writes, write, "no quorum answered in time");
    } else if (!would_change(replica, write, &command, read->leader_time_us)) {
        finish_write(&replica->writes, write);
    } else if (write->repeat_only) {
        (void)lapse_fail(&write->outcome.error, LAPSE_ABORTED,
                         "the cluster's state changed while the request was being checked; retry");
        finish_write(&replica->writes, write);
    } else {
        unlink_write(&replica->writes, write);
        link_last(&replica->writes, write, unsent_stage(write));
        schedule_by(&replica->writes, write->deadline_us);
    }
}

static void begin_recheck(struct replica *replica, struct replica_write *write)
{
    int64_t left_ms = (write->deadline_us - replica->now.boot_us) / 1000;
    CHECK(write->has_key); /* The recheck may resend the write. */
    link_last(&replica->writes, write, WRITE_RECHECKING);
    write->read = (struct replica_read){.done = on_rechecked, .owner = replica, .whole_log = true};
    replica_read(replica, &write->read, left_ms > 0 ? left_ms : 1);
}

/* --- Accepting ---------------------------------------------------------------------------------------------------- */

/* Decodes the command in write->command and decides whether to accept it. `encoded` is an error if the command was too
 * large. */
static lapse_result admit_write(struct replica *replica, struct replica_write *write, lapse_result encoded,
                                struct command *command)
{
    struct lapse_error *error = &write->outcome.error;
    if (!lapse_is_ok(encoded))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the command is larger than %u bytes", LIMIT_COMMAND_BYTES);
    if (!lapse_is_ok(command_decode(buf_slice(&write->command), command)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "malformed command");
    write->lane = (uint8_t)replica_lane_of(replica, command);
    if (command->type == COMMAND_SET_TIME) {
        write->leader_only = true;
        lapse_result result = replica_clock_admits(replica, command->set_time.time_ms, error);
        if (!lapse_is_ok(result))
            return result;
    }
    if (replica->stopped)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "this node has stopped: %.200s", replica->stop_reason.message);
    if (write->received_us != 0 && replica->now.boot_us - write->received_us > LIMIT_COMMAND_AGE_MS * 1000ll)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "this node was paused while the call waited; nothing was changed");
    if (write->leader_only && replica->state != REPLICA_LEADER)
        return lapse_fail(error, LAPSE_ABORTED, "this node is not the leader");
    /* The leader's own writes are few and record evidence of revocations, so a flood of client writes must not block
     * them. */
    if (!write->leader_only && replica->writes.waiting[write->lane] >= replica->options.waiting_max)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "%u writes are waiting on this node; try again later",
                          replica->options.waiting_max);
    return replica_admits(replica, buf_slice(&write->command), error);
}

static void begin_write(struct replica *replica, struct replica_write *write, lapse_result encoded, int64_t timeout_ms)
{
    struct replica_writes *writes = &replica->writes;
    struct command command;
    CHECK(timeout_ms > 0 && write->done != NULL);
    replica->io.clock(replica->arg, &replica->now);
    write->deadline_us = replica_deadline_us(replica, timeout_ms);
    write->resend_us = INT64_MAX;
    write->attempts = 0;
    write->was_applied = false;
    write->has_key = command_has_key(buf_slice(&write->command));
    write->outcome = (struct store_outcome){.revision = store_revision(replica->store)};
    lapse_result admitted = admit_write(replica, write, encoded, &command);
    /* For a write with a request key, would_change checks the feature level instead, so that a lagging local store
     * cannot cause a final refusal. */
    if (lapse_is_ok(admitted) && !write->has_key)
        admitted = check_level(replica, write, &write->outcome.error);
    if (!lapse_is_ok(admitted)) {
        link_last(writes, write, WRITE_FINISHED);
        return;
    }
    register_write(writes, write);
    if (write->repeat_only ||
        (write->has_key &&
         !would_change(replica, write, &command, cluster_clock_upper(&replica->clock, replica->now.boot_us)))) {
        begin_recheck(replica, write);
        return;
    }
    link_last(writes, write, unsent_stage(write));
    schedule_by(writes, write->deadline_us);
}

static void init_command_buffer(struct replica_write *write)
{
    buf_init(&write->command, LIMIT_COMMAND_BYTES);
    lapse_result reserved = buf_reserve(&write->command, USUAL_COMMAND_BYTES);
    CHECK(lapse_is_ok(reserved));
}

void replica_write(struct replica *replica, struct replica_write *write, const struct command *command,
                   int64_t timeout_ms)
{
    init_command_buffer(write);
    begin_write(replica, write, command_encode(command, &write->command), timeout_ms);
}

void replica_write_encoded(struct replica *replica, struct replica_write *write, struct slice command,
                           int64_t timeout_ms)
{
    init_command_buffer(write);
    begin_write(replica, write, buf_append(&write->command, command.data, command.len), timeout_ms);
}

/* --- Sending ------------------------------------------------------------------------------------------------------ */

struct replica_write *replica_writes_select(struct replica *replica, enum write_lane lane)
{
    struct replica_writes *writes = &replica->writes;
    struct replica_write *write;
    while ((write = TAILQ_FIRST(&writes->lists[WRITE_UNSENT + lane])) != NULL && write->check_caller != NULL) {
        switch (write->check_caller(write)) {
        case REPLICA_CALLER_WAITING:
            return write;
        case REPLICA_CALLER_UNCONFIRMED:
            unlink_write(writes, write);
            link_last(writes, write, WRITE_HELD);
            schedule_by(writes, replica->now.boot_us + HOLD_US);
            break;
        case REPLICA_CALLER_GONE:
            fail_write(writes, write, "the caller cancelled the request, disconnected or timed out");
            break;
        }
    }
    return write;
}

/* Returns the HELD writes to the front of their lanes, in their previous order. */
static void release_held_writes(struct replica_writes *writes)
{
    while (!TAILQ_EMPTY(&writes->lists[WRITE_HELD]))
        requeue_write(writes, TAILQ_LAST(&writes->lists[WRITE_HELD], write_list));
}

/* Returns the next write to send, or NULL. */
static struct replica_write *next_unsent(struct replica *replica)
{
    struct replica_write *write = NULL;
    for (int lane = 0; lane < LANES && write == NULL; lane++)
        write = replica_writes_select(replica, (enum write_lane)lane);
    return write;
}

void replica_write_sent(struct replica *replica, struct replica_write *write)
{
    struct replica_writes *writes = &replica->writes;
    CHECK(write->stage == unsent_stage(write));
    CHECK(write->has_key || write->attempts == 0); /* Only a request key makes a second copy in the log harmless. */
    unlink_write(writes, write);
    link_last(writes, write, WRITE_SENT);
    uint32_t doublings = write->attempts < RESEND_DOUBLINGS ? write->attempts : RESEND_DOUBLINGS;
    write->attempts++;
    writes->sent_to = replica->leader;
    writes->sent_term = replica->term;
    /* A write that the leader has appended to its own log cannot be lost during its term, so only followers resend. */
    bool may_be_lost = write->has_key && replica->state != REPLICA_LEADER;
    int64_t timeout_us = (RESEND_US + 3 * replica->round_trip_us) << doublings;
    write->resend_us = may_be_lost ? replica->now.boot_us + timeout_us : INT64_MAX;
    schedule_by(writes, write->resend_us);
}

/* No write is forwarded while the outbox waits for a vote to be persisted. With a hung disk, the command could
 * otherwise be sent long after its caller has timed out and retried on another node. */
void replica_writes_forward(struct replica *replica)
{
    if (replica->stopped || replica->state == REPLICA_LEADER || replica->leader == 0 ||
        outbox_is_held(&replica->outbox))
        return;
    struct replica_write *write = next_unsent(replica);
    while (write != NULL) {
        struct buf commands;
        buf_init(&commands, LIMIT_PEER_FRAME / 2);
        for (uint32_t n = 0; write != NULL && n < LIMIT_ENTRY_COMMANDS && commands.len < LIMIT_ENTRY_BYTES; n++) {
            struct message_command command = {write->sequence, buf_slice(&write->command)};
            CHECK(lapse_is_ok(message_forward_add(&commands, command)));
            replica_write_sent(replica, write);
            write = next_unsent(replica);
        }
        struct message message = {.type = MESSAGE_FORWARD, .forward.commands = buf_slice(&commands)};
        replica_send(replica, replica->leader, &message);
        buf_free(&commands);
    }
}

/* --- Completing --------------------------------------------------------------------------------------------------- */

void replica_write_applied(struct replica *replica, uint64_t sequence, const struct store_outcome *outcome)
{
    struct replica_write *write = find_write(&replica->writes, sequence);
    bool refused = outcome->error.code != LAPSE_OK;
    if (write == NULL)
        return;
    write->was_applied = true;
    if (refused && write->stage == WRITE_RECHECKING)
        return;
    if (refused && write->attempts > 1) {
        unlink_write(&replica->writes, write);
        begin_recheck(replica, write);
        return;
    }
    if (write->stage == WRITE_RECHECKING)
        replica_cancel_read(replica, &write->read);
    unregister_write(&replica->writes, write);
    unlink_write(&replica->writes, write);
    buf_free(&write->command);
    write->outcome = *outcome;
    write->done(write, &write->outcome);
}

void replica_writes_finish(struct replica *replica)
{
    struct write_list *finished = &replica->writes.lists[WRITE_FINISHED];
    struct replica_write *write;
    /* Count the writes first, so that those that finish during a callback are handled in the next flush. */
    uint32_t n = 0;
    TAILQ_FOREACH (write, finished, link)
        n++;
    for (; n > 0 && (write = TAILQ_FIRST(finished)) != NULL; n--) {
        unlink_write(&replica->writes, write);
        buf_free(&write->command);
        write->done(write, &write->outcome);
    }
}

void replica_writes_end(struct replica *replica, const char *reason)
{
    struct replica_writes *writes = &replica->writes;
    for (int stage = WRITE_UNSENT; stage <= WRITE_SENT; stage++) {
        while (!TAILQ_EMPTY(&writes->lists[stage]))
            fail_write(writes, TAILQ_FIRST(&writes->lists[stage]), reason);
    }
}

void replica_cancel_write(struct replica *replica, struct replica_write *write)
{
    if (write->stage != WRITE_FINISHED)
        unregister_write(&replica->writes, write);
    if (write->stage == WRITE_RECHECKING)
        replica_cancel_read(replica, &write->read);
    unlink_write(&replica->writes, write);
    buf_free(&write->command);
}

/* --- Refusals and leader changes ---------------------------------------------------------------------------------- */

static void handle_refusal(struct replica *replica, struct replica_write *write, const struct message_refusal *refusal)
{
    struct replica_writes *writes = &replica->writes;
    bool is_only_attempt = write->attempts == 1;
    if (refusal->code == LAPSE_UNAVAILABLE) {
        /* Assign a new sequence number, so that a duplicate of this refusal is not attributed to the next attempt. */
        if (is_only_attempt) {
            unregister_write(writes, write);
            register_write(writes, write);
            write->attempts = 0;
            write->resend_us = replica->now.boot_us + REFUSED_RETRY_US;
            schedule_by(writes, write->resend_us);
        }
        return;
    }
    if (!is_only_attempt) {
        fail_write(writes, write, "the leader refused a retry");
        return;
    }
    write->outcome.error.code = refusal->code;
    (void)slice_to_cstr(refusal->text, write->outcome.error.message, sizeof write->outcome.error.message);
    finish_write(writes, write);
}

void replica_write_refused(struct replica *replica, uint64_t from, const struct message *message)
{
    struct slice refusals = message->refused.refusals;
    struct message_refusal refusal;
    while (from == replica->writes.sent_to && message_refusal_next(&refusals, &refusal)) {
        struct replica_write *write = find_write(&replica->writes, refusal.sequence);
        if (write != NULL && write->stage == WRITE_SENT)
            handle_refusal(replica, write, &refusal);
    }
}

static void handle_lost_write(struct replica_writes *writes, struct replica_write *write)
{
    if ((!write->has_key || write->leader_only) && write->attempts > 0) {
        fail_write(writes, write, "the leader changed while the command was in progress");
        return;
    }
    requeue_write(writes, write);
}

void replica_writes_lost(struct replica *replica)
{
    struct replica_writes *writes = &replica->writes;
    while (!TAILQ_EMPTY(&writes->lists[WRITE_SENT]))
        handle_lost_write(writes, TAILQ_LAST(&writes->lists[WRITE_SENT], write_list));
}

void replica_writes_leader_changed(struct replica *replica)
{
    struct replica_writes *writes = &replica->writes;
    if (replica->leader == 0 || (writes->sent_to == replica->leader && writes->sent_term == replica->term))
        return;
    replica_writes_lost(replica);
}

void replica_writes_abort_leader_only(struct replica *replica)
{
    struct replica_writes *writes = &replica->writes;
    struct replica_write *next;
    for (int stage = WRITE_UNSENT; stage < WRITE_SENT; stage++) {
        for (struct replica_write *write = TAILQ_FIRST(&writes->lists[stage]); write != NULL; write = next) {
            next = TAILQ_NEXT(write, link);
            if (!write->leader_only)
                continue;
            (void)lapse_fail(&write->outcome.error, LAPSE_ABORTED,
                             "this node is no longer the leader; nothing was changed");
            finish_write(writes, write);
        }
    }
}

/* --- Timeouts ----------------------------------------------------------------------------------------------------- */

static void on_loss_checked(struct replica_read *read, lapse_result result, int64_t time_ms)
{
    struct replica *replica = read->owner;
    struct replica_writes *writes = &replica->writes;
    struct replica_write *previous;
    (void)time_ms;
    for (struct replica_write *write = TAILQ_LAST(&writes->lists[WRITE_SENT], write_list); write != NULL;
         write = previous) {
        previous = TAILQ_PREV(write, write_list, link);
        if (lapse_is_ok(result) && write->resend_us <= writes->loss_check_us)
            handle_lost_write(writes, write);
        else /* The delay prevents a busy loop if reads fail at once. */
            schedule_by(writes, max_i64(write->resend_us, replica->now.boot_us + REFUSED_RETRY_US));
    }
    writes->loss_check_us = 0;
}

void replica_writes_expire(struct replica *replica)
{
    struct replica_writes *writes = &replica->writes;
    struct replica_write *next;
    const int64_t now_us = replica->now.boot_us;
    if (now_us < writes->due_us)
        return;
    writes->due_us = INT64_MAX;
    release_held_writes(writes);
    for (int stage = WRITE_UNSENT; stage <= WRITE_SENT; stage++) {
        for (struct replica_write *write = TAILQ_FIRST(&writes->lists[stage]); write != NULL; write = next) {
            next = TAILQ_NEXT(write, link);
            if (write->deadline_us <= now_us) {
                fail_write(writes, write, "the write timed out");
                continue;
            }
            schedule_by(writes, write->deadline_us);
            if (stage != WRITE_SENT)
                continue;
            if (write->resend_us > now_us) {
                schedule_by(writes, write->resend_us);
            } else if (write->attempts == 0) { /* The recipient has refused the write because it is not the leader. */
                handle_lost_write(writes, write);
            } else if (writes->loss_check_us == 0) { /* One read serves all writes that are overdue now. */
                writes->loss_check_us = now_us;
                writes->loss_check =
                    (struct replica_read){.done = on_loss_checked, .owner = replica, .whole_log = true};
                replica_read(replica, &writes->loss_check, LOSS_CHECK_MS);
            }
        }
    }
}

int64_t replica_writes_due_us(const struct replica *replica)
{
    bool can_forward = replica->state != REPLICA_LEADER && replica->leader != 0;
    for (int lane = 0; can_forward && lane < LANES; lane++)
        if (!TAILQ_EMPTY(&replica->writes.lists[WRITE_UNSENT + lane]))
            return 0;
    return replica->writes.due_us;
}
