/* Signed heads. Every 5 s, if there are new records, the newest one is signed, published for enforcement points, and
 * sent to the other nodes. Its hash comes from the Raft log, so earlier gaps do not affect it.
 *
 * The heads of other nodes are compared with this node's, which reveals two nodes with different records at one
 * revision. A node's public key is kept even after the node has left the cluster, to verify its signed heads when they
 * are presented later. */
#include "node/audit/audit_internal.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "node/shared/metrics.h"

#define SIGN_INTERVAL_US (5ll * 1000 * 1000)

/* --- This node's heads -------------------------------------------------------------------------------------------- */

static void publish_head(struct audit *audit, uint64_t revision, struct slice bytes)
{
    struct blob *head = blob_new(bytes);
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    struct blob *old = audit->head;
    audit->head = head;
    CHECK(pthread_cond_broadcast(&audit->reader_work) == 0);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    blob_unref(old);
    atomic_store_explicit(&audit->head_revision, revision, memory_order_release);
}

static void sign_head(struct audit *audit)
{
    struct audit_writer *writer = &audit->writer;
    struct buf head;
    struct chain_statement statement = {.cluster = slice_str(audit->cluster),
                                        .epoch = writer->core_position.epoch,
                                        .revision = writer->tracker.newest,
                                        .head = writer->tracker.head,
                                        .time_ms = atomic_load_explicit(&audit->time_ms, memory_order_relaxed),
                                        .node_id = audit->node_id};
    buf_init(&head, AUDIT_HEAD_BYTES_MAX);
    CHECK(lapse_is_ok(audit_head_sign(audit->key, &statement, &head)));
    writer->heads.signed_until = statement.revision;
    publish_head(audit, statement.revision, buf_slice(&head));
    buf_free(&head);
}

static void send_newest(struct audit *audit)
{
    struct blob *head = audit_head(audit);
    if (head != NULL) {
        const struct audit_frame announcement = {.kind = AUDIT_HEAD_ANNOUNCEMENT,
                                                 .head_announcement.signed_head = blob_slice(head)};
        struct buf frame;
        buf_init(&frame, AUDIT_FRAME_MAX);
        CHECK(lapse_is_ok(audit_frame_encode(&announcement, &frame)));
        for (uint32_t i = 0; i < audit->writer.n_peers; i++)
            audit->handler.send(audit->handler_arg, audit->writer.peers[i], buf_slice(&frame));
        buf_free(&frame);
    }
    blob_unref(head);
}

void audit_heads_step(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    const uint64_t newest = writer->tracker.newest;
    bool first = audit_head_revision(audit) == 0;
    /* Records that an earlier process wrote are not signed until the replay of the Raft log has confirmed them. */
    if (writer->db == NULL || newest == 0 || newest > writer->core_position.revision ||
        (now_us < writer->heads.next_us && !first && !audit_segments_want_head(writer)))
        return;
    writer->heads.next_us = now_us + SIGN_INTERVAL_US;
    if (newest > writer->heads.signed_until)
        sign_head(audit);
    send_newest(audit);
}

/* --- Other nodes' heads ------------------------------------------------------------------------------------------- */

static void compare_head(struct audit *audit, const struct audit_claim *claim)
{
    struct audit_writer *writer = &audit->writer;
    struct chain_head ours;
    if (claim->epoch != writer->core_position.epoch ||
        audit_gaps_overlap(&writer->tracker, claim->revision, claim->revision) ||
        claim->revision > writer->core_position.revision ||
        !lapse_is_ok(audit_db_hash(writer->db, claim->revision, &ours, NULL)) ||
        memcmp(ours.hash, claim->hash, sizeof ours.hash) == 0)
        return;
    atomic_fetch_add(&audit->disputes, 1);
    metric_add(METRIC_AUDIT_DISPUTES, 1);
    log_error("another node has signed a different audit history: one of the two audit databases was modified",
              LOG_U64("peer", claim->node_id), LOG_U64("revision", claim->revision));
}

void audit_heads_receive(struct audit *audit, uint64_t from, struct slice head)
{
    struct slice cluster = slice_str(audit->cluster);
    struct audit_claim claim;
    if (audit->writer.db == NULL || clock_boot_us() < audit->writer.retry_us ||
        !lapse_is_ok(audit_head_read(head, cluster, &claim, NULL)) || claim.node_id != from ||
        !audit_claim_is_signed(&claim, cluster))
        return;
    struct lapse_error error;
    if (!lapse_is_ok(audit_catalog_put_key(&audit->writer.db->catalog, claim.node_id, claim.public_key, &error)))
        audit_write_failed(audit, &error);
    if (audit->writer.db != NULL)
        compare_head(audit, &claim);
}
