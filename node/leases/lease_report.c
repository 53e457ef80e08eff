/* A node's frames to the leader: pings, and reports about its points. The reports form an ordered sequence, called a
 * report session (rule P6 in docs/design/leases.md).
 *
 *   no session --answer assigns a number--> complete report --> changes, changes, ...
 *      ^                                      ^                    |  |
 *      |                                      '--new number--------'  |   (the leader saw a gap)
 *      '--another term------------------------------------------------'
 *
 * The leader assigns the session number, so a report from an earlier process or term can never be mistaken for a
 * current one. In a new report session, the node requests admission again for every stream. */
#include "node/leases/lease_node_internal.h"

#include <stdlib.h>

static void drop_follow_news(struct lease_node *node)
{
    struct follow_news *news;
    while ((news = STAILQ_FIRST(&node->follow_news)) != NULL) {
        STAILQ_REMOVE_HEAD(&node->follow_news, next);
        free(news);
    }
}

void lease_report_free(struct lease_node *node)
{
    drop_follow_news(node);
}

void lease_report_follow(struct lease_node *node, uint64_t barrier, bool begin)
{
    struct follow_news *news = mem_calloc(1, sizeof *news);
    news->barrier = barrier;
    news->begin = begin;
    STAILQ_INSERT_TAIL(&node->follow_news, news, next);
    node->urgent = true;
}

void lease_report_restart(struct lease_node *node, uint64_t session)
{
    struct lease_entry *entry;
    struct follow *follow;
    node->session = session;
    node->sequence = 0;
    node->complete_due = session > 0;
    TAILQ_FOREACH (entry, &node->all, all) {
        if (entry->state != LEASE_GONE)
            lease_entry_request(node, entry);
        lease_entry_news(node, entry, true);
    }
    drop_follow_news(node);
    TAILQ_FOREACH (follow, &node->follows, all) {
        if (!follow->is_reported)
            lease_report_follow(node, follow->barrier, true);
    }
}

static void put_entry(struct buf *out, struct lease_entry *entry, int64_t now_us)
{
    struct lease_item item = {.instance = entry->link.id,
                              .state = entry->state,
                              .request = entry->request,
                              .received = entry->received,
                              .enforced = entry->enforced,
                              .goodbye = entry->goodbye,
                              .not_ended = entry->not_ended};
    if (entry->state != LEASE_ADMITTED && entry->renewed_until_us > now_us)
        item.left_us = (uint64_t)(entry->renewed_until_us - now_us);
    entry->requested_us = now_us;
    lease_frame_put_item(out, &item);
}

/* Adds the pending subscriptions to barriers (follows) and their cancellations (unfollows). A frame lists all follows
 * before all unfollows, so a follow that is queued after an unfollow waits for the next frame. */
static void put_follows(struct lease_node *node, struct buf *out)
{
    struct follow_news *news;
    bool begins = true;
    while (!lease_frame_is_full(out) && (news = STAILQ_FIRST(&node->follow_news)) != NULL) {
        if (news->begin && !begins)
            break;
        begins = news->begin;
        if (news->begin)
            lease_frame_put_follow(out, news->barrier);
        else
            lease_frame_put_unfollow(out, news->barrier);
        STAILQ_REMOVE_HEAD(&node->follow_news, next);
        free(news);
    }
}

static bool has_news(const struct lease_node *node)
{
    return !TAILQ_EMPTY(&node->news) || !STAILQ_EMPTY(&node->follow_news);
}

static void send_frame(struct lease_node *node, struct buf *out, int64_t now_us)
{
    struct lease_frame head = {.kind = LEASE_REPORT,
                               .report = {.sent_us = (uint64_t)now_us,
                                          .age_us = (uint64_t)(now_us - node->born_us),
                                          .applied = store_revision(node->store),
                                          .session = node->session}};
    buf_clear(out);
    if (node->session > 0) {
        head.report.sequence = ++node->sequence;
        lease_frame_begin(out, &head);
        struct lease_entry *entry;
        while (!lease_frame_is_full(out) && (entry = TAILQ_FIRST(&node->news)) != NULL) {
            TAILQ_REMOVE(&node->news, entry, news);
            entry->dirty = false;
            put_entry(out, entry, now_us);
        }
        if (TAILQ_EMPTY(&node->news))
            put_follows(node, out);
        if (node->complete_due && !has_news(node)) {
            lease_frame_put_complete(out);
            node->complete_due = false;
        }
    } else {
        lease_frame_begin(out, &head);
    }
    node->io.send(node->arg, node->leader, buf_slice(out));
}

void lease_report_send(struct lease_node *node, int64_t now_us)
{
    struct buf out;
    buf_init(&out, LEASE_FRAME_MAX);
    do
        send_frame(node, &out, now_us);
    while (node->session > 0 && has_news(node));
    node->urgent = node->collects = false;
    node->sent_us = now_us;
    node->ping_due_us = now_us + node->ping_pause_us;
    buf_free(&out);
}
