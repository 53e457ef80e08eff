/* The leader's side of writing. Waiting commands are batched into one entry per loop iteration.
 *
 *   forwarded by other nodes --+--> commands that end access --.
 *   accepted by this node -----+--> all other commands --------+--> entry of up to LIMIT_ENTRY_COMMANDS, one time
 *                              '--> batches of reports --------'
 *   expired deadlines --> ADVANCE, in a separate entry after that one; at most one is in the log at a time
 *
 * A command in the log cannot be overtaken. The log therefore holds only as many unapplied commands that do not end
 * access as are needed to keep the disks busy (LIMIT_OTHERS_AHEAD_BYTES). The rest wait here, where a revocation can
 * overtake them. Conversely, part of each entry is reserved for the commands that do not end access, so that they
 * cannot starve.
 *
 * Batches of reports wait for up to LIMIT_REPORT_WAIT_MS for an entry that is written anyway. They have their own share
 * of the unapplied log (docs/design/replication.md#batches-of-reports).
 *
 * raft/time/throttle.h determines the timing and the number of deadlines per ADVANCE. The store, not this file,
 * deduplicates request keys. */
#include "raft/limits.h"
#include "raft/replica/limits.h"
#include "raft/replica/replica_internal.h"

#include <raft.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "proto/command/levels.h"
#include "store/command_table.h"
#include "store/operations/command_validate.h"

/* An entry is filled with reports, then with commands that end access, and then with all other commands. The first two
 * stop at these percentages of the entry's commands and bytes. */
#define REPORTS_PERCENT 25u
#define ENDS_PERCENT 75u
_Static_assert(LIMIT_ENTRY_BYTES / 100 * REPORTS_PERCENT > LIMIT_COMMAND_BYTES, "the share must hold any batch");
_Static_assert(LIMIT_ENTRY_BYTES / 100 * (100 - ENDS_PERCENT) > LIMIT_COMMAND_BYTES, "the rest must hold any command");
/* Time after a TERMINATE_SESSION during which reports do not wait. It is the default timeout of that call. */
#define TERMINATION_AWAITED_US (5ll * 1000 * 1000)

/* --- Commands from other nodes ------------------------------------------------------------------------------------ */

/* Repeats all checks that the forwarding node has made, so that no node can bypass them. */
static lapse_result check_forwarded(const struct replica *replica, struct slice bytes, enum write_lane *lane,
                                    struct lapse_error *error)
{
    struct command command;
    if (replica->state != REPLICA_LEADER)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "node %llu is not the leader",
                          (unsigned long long)replica->options.node_id);
    if (!lapse_is_ok(command_decode(bytes, &command)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the leader does not support this command; upgrade it");
    *lane = replica_lane_of(replica, &command);
    const struct forwarded_list *list = &replica->batch.lanes[*lane];
    if (list->n >= replica->options.waiting_max || list->bytes + bytes.len > LIMIT_FORWARDED_BYTES)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the leader has too many commands waiting; try again later");
    const struct command_spec *spec = command_spec_of(command.type);
    if ((spec->flags & CMD_LEADER_ONLY) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "only the %s may issue this command",
                          spec->callers.permitted == BY_CLUSTER ? "cluster itself" : "leader");
    /* The command needs a higher feature level than this leader has applied. If both nodes are correct, the sender has
     * applied more entries than the leader, and it will retry. */
    if (!lapse_is_ok(level_admits(store_level(replica->store), bytes, error)))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "the leader has not applied the new feature level yet");
    lapse_result result = command_validate(&command, error);
    return lapse_is_ok(result) ? replica_admits(replica, bytes, error) : result;
}

/* Returns true if a FORWARD frame was delayed for too long. The frame's commands must then not take effect: the sender
 * may already have reported an unknown outcome, and another node may have refused the caller's retry. The leader's
 * timestamp that the frame echoes bounds the frame's age, which is normally one round trip. The sender resends the
 * commands whose callers are still waiting. */
static bool is_stale(const struct replica *replica, uint64_t from, const struct message *message)
{
    int64_t echo_us = replica_echo_us(replica, &message->envelope);
    int64_t age_us_max = replica_round_trip_us(replica, from) + 2000ll * replica->options.election_timeout_ms;
    if (message->envelope.echo_incarnation ==
        0) /* The sender has received no frame from this node, so the age is unknown. */
        return false;
    return echo_us == 0 || replica->now.boot_us - echo_us > age_us_max;
}

static bool is_queued(const struct forwarded_list *list, uint64_t node, uint64_t sequence)
{
    const struct forwarded_command *item;
    STAILQ_FOREACH (item, &list->commands, link)
        if (item->node == node && item->sequence == sequence)
            return true;
    return false;
}

void replica_batch_forwarded(struct replica *replica, uint64_t from, const struct message *message)
{
    struct slice commands = message->forward.commands;
    struct message_command command;
    struct lapse_error error;
    enum write_lane lane = LANE_OTHERS;
    struct buf refusals;
    if (is_stale(replica, from, message))
        return;
    buf_init(&refusals, LIMIT_PEER_FRAME / 2);
    while (message_command_next(&commands, &command)) {
        if (lapse_is_ok(check_forwarded(replica, command.command, &lane, &error))) {
            /* The sender resends a batch that waits here for its pace, because the batch is not in the log. The copies
             * would use up that pace. */
            if (lane == LANE_REPORTS && is_queued(&replica->batch.lanes[lane], from, command.sequence))
                continue;
            struct forwarded_command *item = mem_alloc(sizeof *item + command.command.len);
            *item = (struct forwarded_command){.node = from,
                                               .sequence = command.sequence,
                                               .received_us = replica->now.boot_us,
                                               .len = (uint32_t)command.command.len};
            memcpy(item->bytes, command.command.data, command.command.len);
            struct forwarded_list *list = &replica->batch.lanes[lane];
            STAILQ_INSERT_TAIL(&list->commands, item, link);
            list->n++;
            list->bytes += item->len;
            continue;
        }
        /* If a refusal does not fit into the response frame, the refused write times out at the sender instead. */
        struct message_refusal refusal = {command.sequence, error.code, slice_str(error.message)};
        if (!lapse_is_ok(message_refused_add(&refusals, refusal)))
            break;
    }
    struct message response = {.type = MESSAGE_REFUSED, .refused.refusals = buf_slice(&refusals)};
    if (refusals.len > 0)
        replica_send(replica, from, &response);
    buf_free(&refusals);
}

static void pop_forwarded(struct forwarded_list *list)
{
    struct forwarded_command *item = STAILQ_FIRST(&list->commands);
    CHECK(list->n > 0 && list->bytes >= item->len);
    STAILQ_REMOVE_HEAD(&list->commands, link);
    list->n--;
    list->bytes -= item->len;
    free(item);
}

void replica_batch_clear(struct replica *replica)
{
    for (int lane = 0; lane < LANES; lane++)
        while (replica->batch.lanes[lane].n > 0)
            pop_forwarded(&replica->batch.lanes[lane]);
    replica->batch.advancing = replica->batch.setting_time = false;
    replica->batch.reports.wait_until_us = 0;
    replica->batch.reports.ahead_bytes = 0;
}

static bool is_lane_empty(const struct replica *replica, enum write_lane lane)
{
    return replica->batch.lanes[lane].n == 0 && TAILQ_EMPTY(&replica->writes.lists[WRITE_UNSENT + lane]);
}

/* --- Reports ------------------------------------------------------------------------------------------------------ */

/* Starts the wait when the first report has arrived, and resets it when the queue is empty. */
static void update_report_wait(struct replica *replica)
{
    struct report_schedule *reports = &replica->batch.reports;
    const int64_t now_us = replica->now.boot_us;
    if (is_lane_empty(replica, LANE_REPORTS))
        reports->wait_until_us = 0;
    else if (reports->wait_until_us == 0)
        reports->wait_until_us = now_us < reports->awaited_until_us ? now_us : now_us + LIMIT_REPORT_WAIT_MS * 1000ll;
}

bool replica_batch_expedite_reports(struct replica *replica)
{
    if (is_lane_empty(replica, LANE_REPORTS))
        return false;
    replica->batch.reports.wait_until_us = replica->now.boot_us;
    return true;
}

/* Returns the earliest time at which the next batch of reports may be added to any entry. */
static int64_t reports_allowed_us(const struct replica *replica)
{
    const struct report_schedule *reports = &replica->batch.reports;
    return max_i64(replica->throttle.commands_us,
                   reports->ahead_bytes < LIMIT_REPORTS_AHEAD_BYTES ? 0 : reports->paced_us);
}

/* Charges a batch that was added to an entry. The allowance of one waiting period can be saved. Only paced batches are
 * charged, so that a period of fast commits does not delay the reports afterwards. */
static void charge_reports(struct replica *replica, size_t size)
{
    struct report_schedule *reports = &replica->batch.reports;
    if (reports->ahead_bytes >= LIMIT_REPORTS_AHEAD_BYTES)
        reports->paced_us = max_i64(reports->paced_us, replica->now.boot_us - LIMIT_REPORT_WAIT_MS * 1000ll) +
                            (int64_t)size * 1000000 / LIMIT_REPORT_BYTES_PER_SECOND;
    reports->ahead_bytes += size;
}

void replica_batch_applied(struct replica *replica, const struct command *command, size_t size)
{
    struct report_schedule *reports = &replica->batch.reports;
    if (command->type == COMMAND_RECORD_REPORTS) {
        /* A batch that another leader has appended was never counted. */
        reports->ahead_bytes -= size < reports->ahead_bytes ? size : reports->ahead_bytes;
    } else if (command->type == COMMAND_TERMINATE_SESSION) {
        /* The caller waits for the report of the session's end. */
        reports->awaited_until_us = replica->now.boot_us + TERMINATION_AWAITED_US;
        (void)replica_batch_expedite_reports(replica);
    }
}

/* --- Entries ------------------------------------------------------------------------------------------------------ */

/* Returns the earliest time at which the queue `lane` causes an entry, or INT64_MAX if that queue is empty or
 * blocked. */
static int64_t lane_due_us(const struct replica *replica, enum write_lane lane)
{
    const struct report_schedule *reports = &replica->batch.reports;
    if (is_lane_empty(replica, lane))
        return INT64_MAX;
    if (lane == LANE_REPORTS)
        return max_i64(reports->wait_until_us, reports_allowed_us(replica));
    if (lane == LANE_ENDS)
        return replica->throttle.ends_us;
    uint64_t ahead = tail_bytes(consensus_tail(replica->core), replica->applied + 1, UINT64_MAX);
    return ahead < LIMIT_OTHERS_AHEAD_BYTES + reports->ahead_bytes ? replica->throttle.commands_us : INT64_MAX;
}

static bool may_batch(const struct replica *replica)
{
    return !replica->stopped && replica->state == REPLICA_LEADER && replica_knows_time(replica) &&
           replica->term_entry != 0 && consensus_can_submit(replica->core) &&
           tail_bytes(consensus_tail(replica->core), consensus_commit(replica->core) + 1, UINT64_MAX) <
               LIMIT_UNCOMMITTED_BYTES;
}

void replica_batch_submit(struct replica *replica, struct log_entry *entries, uint32_t n)
{
    struct lapse_error error;
    lapse_result result = consensus_submit(replica->core, replica_now_ms(replica), entries, n, &error);
    if (replica_survived(replica, result, &error))
        replica_watch(replica);
}

static int64_t advance_due_us(const struct replica *replica)
{
    const struct throttle *throttle = &replica->throttle;
    if (!replica_is_ready(replica) || replica->batch.advancing || (throttle->is_paused && throttle->urgent_left == 0))
        return INT64_MAX;
    int64_t due_us = cluster_clock_when(&replica->clock, throttle->is_paused ? store_next_urgent_ms(replica->store)
                                                                             : store_next_due_ms(replica->store));
    return due_us > throttle->advance_us ? due_us : throttle->advance_us;
}

void replica_batch_add_own(struct entry_writer *writer, const struct command *command, uint64_t sequence)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = command_encode(command, &bytes);
    CHECK(lapse_is_ok(result));
    bool added = entry_add(writer, (struct entry_item){0, sequence, buf_slice(&bytes)});
    CHECK(added);
    buf_free(&bytes);
}

void replica_batch_submit_own(struct replica *replica, const struct command *command)
{
    struct entry_writer writer;
    entry_begin(&writer, cluster_clock_stamp_ms(&replica->clock, replica->now.boot_us));
    replica_batch_add_own(&writer, command, 0);
    struct log_entry entry = {.type = RAFT_COMMAND, .data = entry_take(&writer)};
    replica_batch_submit(replica, &entry, 1);
}

/* Adds a command, unless the entry would then exceed the share that the queue `lane` may use. */
static bool add_within_share(struct replica *replica, struct entry_writer *writer, enum write_lane lane,
                             struct entry_item item)
{
    const uint32_t percent = lane == LANE_REPORTS ? REPORTS_PERCENT : lane == LANE_ENDS ? ENDS_PERCENT : 100;
    if (lane == LANE_REPORTS && reports_allowed_us(replica) > replica->now.boot_us)
        return false;
    const bool is_added = writer->n < LIMIT_ENTRY_COMMANDS * percent / 100 &&
                          writer->bytes.len + item.command.len <= LIMIT_ENTRY_BYTES * percent / 100 &&
                          entry_add(writer, item);
    if (is_added && lane == LANE_REPORTS)
        charge_reports(replica, item.command.len);
    return is_added;
}

/* Adds the queue's forwarded commands to the entry in order of arrival. Returns false if some remain. */
static bool add_forwarded_commands(struct replica *replica, enum write_lane lane, struct entry_writer *writer)
{
    struct forwarded_list *list = &replica->batch.lanes[lane];
    while (list->n > 0) {
        const struct forwarded_command *first = STAILQ_FIRST(&list->commands);
        struct entry_item item = {first->node, first->sequence, slice_of(first->bytes, first->len)};
        /* After a pause, the sender has given up, and the store may have forgotten the key of another attempt. */
        const bool has_expired = replica->now.boot_us - first->received_us > LIMIT_MAJORITY_MS * 1000ll;
        if (!has_expired && !add_within_share(replica, writer, lane, item))
            return false;
        pop_forwarded(list);
    }
    return true;
}

/* Adds the queue's commands from this node to the entry in order of arrival. Returns false if some remain. */
static bool add_local_commands(struct replica *replica, enum write_lane lane, struct entry_writer *writer)
{
    struct replica_write *write;
    while ((write = replica_writes_select(replica, lane)) != NULL) {
        struct entry_item item = {replica->options.node_id, write->sequence, buf_slice(&write->command)};
        if (!add_within_share(replica, writer, lane, item))
            return false;
        replica_write_sent(replica, write);
    }
    return true;
}

/* Adds commands from the queue `lane` to the entry. During a backlog, the forwarded and the local commands take turns
 * at the front of the entries, so that the clients of other nodes cannot starve those of the leader. */
static void fill_from_lane(struct replica *replica, enum write_lane lane, struct entry_writer *writer)
{
    bool *is_local_first = &replica->batch.is_local_first[lane];
    const uint32_t n_before = writer->n;
    const bool is_drained =
        *is_local_first ? add_local_commands(replica, lane, writer) && add_forwarded_commands(replica, lane, writer)
                        : add_forwarded_commands(replica, lane, writer) && add_local_commands(replica, lane, writer);
    if (writer->n > n_before)
        *is_local_first = !is_drained && !*is_local_first;
}

void replica_batch_flush(struct replica *replica)
{
    if (replica->stopped || replica->state != REPLICA_LEADER)
        return;
    /* A leader learns the commit index only by committing an entry of its own term. */
    if (replica->term_entry == 0 && consensus_can_submit(replica->core)) {
        struct log_entry barrier = {.type = RAFT_BARRIER};
        replica_batch_submit(replica, &barrier, 1);
        if (!replica->stopped)
            replica->term_entry = tail_last(consensus_tail(replica->core));
    }
    replica_clock_check(replica);
    update_report_wait(replica);
    if (!may_batch(replica))
        return;

    const int64_t now_us = replica->now.boot_us, time_ms = cluster_clock_stamp_ms(&replica->clock, now_us);
    struct log_entry entries[2];
    struct entry_writer writer;
    uint32_t n = 0;
    entry_begin(&writer, time_ms);
    /* Reports come first, so that the revocation or deregistration that they have waited for does not overtake them. */
    if (replica_batch_due_us(replica) <= now_us) {
        fill_from_lane(replica, LANE_REPORTS, &writer);
        (void)replica_batch_expedite_reports(replica); /* A backlog does not wait. */
        update_report_wait(replica);
    }
    if (lane_due_us(replica, LANE_ENDS) <= now_us)
        fill_from_lane(replica, LANE_ENDS, &writer);
    CHECK(writer.n < LIMIT_ENTRY_COMMANDS); /* Commands that end access cannot starve the other commands. */
    if (lane_due_us(replica, LANE_OTHERS) <= now_us)
        fill_from_lane(replica, LANE_OTHERS, &writer);
    if (writer.n > 0) {
        entries[n++] = (struct log_entry){.type = RAFT_COMMAND, .data = entry_take(&writer)};
        throttle_took_commands(&replica->throttle, now_us);
    } else {
        entry_abort(&writer);
    }

    if (advance_due_us(replica) <= now_us) {
        const struct throttle *throttle = &replica->throttle;
        const struct command advance = {
            .type = COMMAND_ADVANCE,
            .advance = {.max_timers = throttle->is_paused ? throttle->urgent_left : throttle->slice,
                        .only_urgent = throttle->is_paused}};
        entry_begin(&writer, time_ms);
        replica_batch_add_own(&writer, &advance, replica->term);
        replica->batch.advancing = true;
        entries[n++] = (struct log_entry){.type = RAFT_COMMAND, .data = entry_take(&writer)};
    }
    if (n > 0)
        replica_batch_submit(replica, entries, n);
}

int64_t replica_batch_due_us(const struct replica *replica)
{
    if (!may_batch(replica))
        return INT64_MAX;
    int64_t due_us = advance_due_us(replica);
    for (int lane = 0; lane < LANES; lane++)
        if (lane_due_us(replica, (enum write_lane)lane) < due_us)
            due_us = lane_due_us(replica, (enum write_lane)lane);
    return due_us;
}
