/* A node's frames to the leader: pings, and reports about its points. The reports form an ordered sequence, called a
 * report session (rule P6 in docs/design/leases.md).
 *
 *   no session --leader assigns a number--> complete report --> changes, changes, ...
 *      ^                                      ^                    |  |
 *      |                                      '--new number--------'  |   (the leader saw a gap)
 *      '--another term------------------------------------------------'
 *
 * The leader assigns the session number, so a report from an earlier process or term can never be mistaken for a
 * current one. In a new report session, the node requests admission again for every stream. */
#include "node/leases/lease_node_internal.h"

#include <stdlib.h>

#include "base/check.h"

void lease_report_drop_follows(struct lease_node *node)
{
    struct follow_update *update;
    while ((update = STAILQ_FIRST(&node->follow_updates)) != NULL) {
        STAILQ_REMOVE_HEAD(&node->follow_updates, next);
        free(update);
    }
}

void lease_report_follow(struct lease_node *node, uint64_t barrier, bool begin)
{
    struct follow_update *update = mem_calloc(1, sizeof *update);
    update->barrier = barrier;
    update->begin = begin;
    STAILQ_INSERT_TAIL(&node->follow_updates, update, next);
    node->urgent = true;
}

void lease_report_restart(struct lease_node *node, uint64_t session)
{
    struct lease_follow *follow;
    node->session = session;
    node->sequence = 0;
    node->complete_due = session > 0;
    for (struct lease_entry *entry = node->entries; entry != NULL; entry = entry->hh.next) {
        if (entry->state != LEASE_GONE)
            lease_entry_request(node, entry);
        lease_entry_mark_dirty(node, entry, true);
    }
    lease_report_drop_follows(node);
    TAILQ_FOREACH (follow, &node->follows, all)
        lease_report_follow(node, follow->barrier, true);
}

/* Adds as many of the changed entries as fit into the frame. */
static void put_entries(struct lease_node *node, struct buf *out, int64_t now_us)
{
    struct lease_entry *entry;
    while (!lease_frame_is_full(out) && (entry = TAILQ_FIRST(&node->dirty_entries)) != NULL) {
        TAILQ_REMOVE(&node->dirty_entries, entry, in_dirty);
        entry->dirty = false;
        /* Further acknowledgements must not postpone the retry of a request whose response was lost. */
        if (entry->requested_us == INT64_MAX)
            entry->requested_us = now_us;
        struct lease_item item = {.instance = entry->instance,
                                  .state = entry->state,
                                  .request = entry->request,
                                  .received = entry->received,
                                  .enforced = entry->enforced,
                                  .is_leaving = entry->is_leaving,
                                  .not_ended = entry->not_ended,
                                  .confirmed = entry->confirmed};
        if (entry->state != LEASE_ADMITTED) {
            /* The leader relies on `left_us`, so no edge thread may be able to renew the lease (P6). */
            CHECK(entry->stream == NULL || !entry->stream->is_open);
            item.left_us = entry->renewed_until_us > now_us ? (uint64_t)(entry->renewed_until_us - now_us) : 0;
        }
        lease_frame_put_item(out, &item);
    }
}

/* Adds the pending subscriptions to barriers (follows) and their cancellations (unfollows). A frame lists all follows
 * before all unfollows, so a follow that is queued after an unfollow waits for the next frame. */
static void put_follows(struct lease_node *node, struct buf *out)
{
    struct follow_update *update;
    bool begins = true;
    while (!lease_frame_is_full(out) && (update = STAILQ_FIRST(&node->follow_updates)) != NULL) {
        if (update->begin && !begins)
            break;
        begins = update->begin;
        if (update->begin)
            lease_frame_put_follow(out, update->barrier);
        else
            lease_frame_put_unfollow(out, update->barrier);
        STAILQ_REMOVE_HEAD(&node->follow_updates, next);
        free(update);
    }
}

static bool has_changes(const struct lease_node *node)
{
    return !TAILQ_EMPTY(&node->dirty_entries) || !STAILQ_EMPTY(&node->follow_updates);
}

void lease_report_send(struct lease_node *node, int64_t now_us)
{
    struct buf out;
    buf_init(&out, LEASE_FRAME_MAX);
    do {
        /* Without a report session, the frame is only a ping. */
        const struct lease_frame head = {.kind = LEASE_REPORT,
                                         .report = {.sent_us = (uint64_t)now_us,
                                                    .age_us = (uint64_t)(now_us - node->started_us),
                                                    .applied = store_revision(node->store),
                                                    .session = node->session,
                                                    .sequence = node->session > 0 ? ++node->sequence : 0}};
        buf_clear(&out);
        lease_frame_begin(&out, &head);
        if (node->session > 0) {
            put_entries(node, &out, now_us);
            if (TAILQ_EMPTY(&node->dirty_entries))
                put_follows(node, &out);
            if (node->complete_due && !has_changes(node)) {
                lease_frame_put_complete(&out);
                node->complete_due = false;
            }
        }
        node->io.send(node->arg, node->leader, buf_slice(&out));
    } while (node->session > 0 && has_changes(node));
    node->urgent = node->collects = false;
    node->sent_us = now_us;
    node->ping_due_us = now_us + node->ping_pause_us;
    buf_free(&out);
}
