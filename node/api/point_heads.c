/* Checks a point's record of the cluster's history, and sends the point newer signed heads of the audit log to store
 * (docs/design/audit.md, docs/design/recovery.md#rollback-detection).
 *
 *   registration --the point's cluster is not this one--> UNAVAILABLE
 *   registration --the point's last known revision, compared with a quorum read--> continues, or DATA_LOSS
 *   registration with a head --committed--> audit: is it in our history? --AGREES, UNKNOWN--> the stream continues
 *                                               |                  |--ROLLBACK--> DATA_LOSS
 *                                               |                  '--FORGED----> INVALID_ARGUMENT
 *                                               '-- no result within CHECK_MS: the stream is served meanwhile
 *
 * The audit log is used for detection, not for admission, so a lagging or missing database prevents no point from
 * enforcing. A mismatch closes the stream even if it is found later. */
#include <inttypes.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/wire.h"
#include "node/api/point_stream.h"
#include "node/core/core.h"

/* Maximum time that a new stream waits for the audit's check of the point's head. A healthy audit database responds
 * within a millisecond or two. */
#define CHECK_MS 500
#define CHECK_TOTAL_MS 30000
#define HEAD_EVERY_MS 30000
/* HEAD_EVERY_MS divided by the golden ratio. Its consecutive multiples are spread evenly over the interval. */
#define HEAD_PHASE_STEP_MS 18541

/* --- Checking the point's history --------------------------------------------------------------------------------- */

static bool copy_exact(const void *bytes, size_t len, uint8_t *out, size_t size)
{
    if (len == size)
        memcpy(out, bytes, size);
    return len == size;
}

lapse_result point_parse_head(struct point_stream *stream, const lapse_v1_SignedHead *head, struct lapse_error *error)
{
    struct audit_claim *claim = &stream->check.claim;
    *claim = (struct audit_claim){
        .epoch = head->epoch, .revision = head->revision, .time_ms = head->time_ms, .node_id = head->node_id};
    if (!copy_exact(head->hash.bytes, head->hash.size, claim->hash, sizeof claim->hash) ||
        !copy_exact(head->public_key.bytes, head->public_key.size, claim->public_key, sizeof claim->public_key) ||
        !copy_exact(head->signature.bytes, head->signature.size, claim->signature, sizeof claim->signature))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "invalid head: send it back as received, with a 32-byte hash, a 32-byte key and a 64-byte signature");
    stream->claims = true;
    return lapse_ok();
}

/* Parses the last history position that the point has seen. A point that omits `known` has seen at least the revision
 * from which it resumes. */
lapse_result point_parse_known(struct point_stream *stream, const lapse_v1_Registration *registration,
                               struct lapse_error *error)
{
    const lapse_v1_History *known = &registration->known;
    stream->known = (struct audit_position){.epoch = registration->epoch, .revision = registration->revision};
    if (!registration->has_known)
        return lapse_ok();
    stream->known = (struct audit_position){.epoch = known->epoch, .revision = known->revision};
    stream->known_cluster = core_call_keep(stream->subscription.core_request, slice_str(known->cluster));
    stream->known_by_hash = known->hash.size > 0;
    if (stream->known_by_hash &&
        !copy_exact(known->hash.bytes, known->hash.size, stream->known.head.hash, sizeof stream->known.head.hash))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid field \"known\": send it back as received, with a 32-byte hash");
    return lapse_ok();
}

/* Returns whether the event ring has a different audit hash than the point for the point's last known revision. If the
 * ring holds that revision, the audit database need not check the hash. */
static bool is_contradicted(struct point_stream *stream)
{
    const struct audit_position *known = &stream->known;
    struct chain_head ours;
    if (!stream->known_by_hash ||
        !ring_head(core_ring(stream->subscription.edge->core), known->epoch, known->revision, &ours))
        return false;
    stream->known_by_hash = false;
    return !chain_head_equal(&ours, &known->head);
}

static void refuse_history(struct point_stream *stream, const char *what)
{
    struct lapse_error error;
    const struct core_call *core_request = stream->subscription.core_request;
    (void)lapse_fail(&error, LAPSE_DATA_LOSS,
                     "the cluster was rolled back: this enforcement point has seen revision %" PRIu64
                     ", but %s (the cluster is at %" PRIu64
                     "). Revoked grants may be active again. Recover the newer data, or run `lapsed restore` and sign "
                     "the restore, or start the point with --accept-new-history",
                     stream->known.revision, what, core_request->revision);
    metric_add(METRIC_POINT_INVALID_CURSORS, 1);
    core_count_history_mismatch(stream->subscription.edge->core);
    point_log_warning(stream, "an enforcement point has seen history that this cluster does not have", error.message);
    subscription_end(&stream->subscription, error.code, error.message);
}

/* Uses UNAVAILABLE, with which the point keeps its cache and its lease, and tries its other endpoints. */
static void refuse_other_cluster(struct point_stream *stream)
{
    struct lapse_error error;
    (void)lapse_fail(&error, LAPSE_UNAVAILABLE,
                     "the node belongs to another cluster (%s, not %.*s); correct the point's endpoints or their DNS "
                     "records",
                     subscription_state(&stream->subscription)->registration.cluster, (int)stream->known_cluster.len,
                     (const char *)stream->known_cluster.data);
    point_log_warning(stream, "rejected an enforcement point of another cluster", error.message);
    subscription_end(&stream->subscription, error.code, error.message);
}

/* An epoch that is new to the point is not verified here: the point verifies it with the recovery key. */
bool point_verify_history(struct point_stream *stream)
{
    const struct audit_position *known = &stream->known;
    const struct core_call *core_request = stream->subscription.core_request;
    const char *cluster = subscription_state(&stream->subscription)->registration.cluster;
    if (stream->known_cluster.len > 0 && !slice_equal(stream->known_cluster, slice_str(cluster)))
        refuse_other_cluster(stream);
    else if (known->epoch > core_request->epoch)
        subscription_end(&stream->subscription, LAPSE_UNAVAILABLE,
                         "this node belongs to a cluster that was replaced by a restore, and this enforcement point "
                         "has seen a later epoch. Connect to the restored cluster, and stop this node");
    else if (known->epoch == core_request->epoch && known->revision > core_request->revision)
        refuse_history(stream, "the cluster does not have that revision");
    else if (is_contradicted(stream))
        refuse_history(stream, "the cluster's record of it differs");
    else
        return true;
    return false;
}

static void handle_verdict(struct point_stream *stream)
{
    const struct audit_job *job = &stream->check;
    if (stream->subscription.stage == SUBSCRIPTION_ENDED || job->error.code != LAPSE_OK)
        return;
    if (job->verdict == AUDIT_ROLLBACK) {
        point_log_warning(stream,
                          "an enforcement point has a signed audit head that is missing from this cluster's history",
                          "see the audit error in this log");
        subscription_end(&stream->subscription, LAPSE_DATA_LOSS,
                         "this cluster no longer has the history that this enforcement point has seen: the cluster was "
                         "rolled back, or its history was modified. An operator must investigate before the point is "
                         "started with --accept-new-history");
    } else if (job->verdict == AUDIT_FORGED) {
        subscription_end(&stream->subscription, LAPSE_INVALID_ARGUMENT,
                         "invalid head: the signature does not match its key");
    }
}

static void on_checked(struct mail *mail)
{
    struct audit_job *job = CONTAINER_OF(mail, struct audit_job, mail);
    struct point_stream *stream = CONTAINER_OF(job, struct point_stream, check);
    stream->checking = stream->check_holds = false;
    handle_verdict(stream);
    audit_job_clear(job);
    if (stream->subscription.stage == SUBSCRIPTION_OPENING)
        point_serve_when_ready(stream);
    subscription_release(&stream->subscription);
}

void point_check_head(struct point_stream *stream)
{
    struct audit_claim claim = stream->check.claim;
    struct audit_job *job = &stream->check;
    struct audit *audit = core_audit(stream->subscription.edge->core);
    if ((!stream->claims && !stream->known_by_hash) || audit == NULL)
        return;
    audit_job_init(job, AUDIT_CHECK);
    job->claim = claim;
    if (stream->known_by_hash)
        job->seen = stream->known;
    /* Check up to the revision that this node has applied. That range includes this stream's registration, and every
     * head that any node had signed when the point connected. The registration's own revision is unsuitable: for an
     * instance that was already registered, it is the revision of the first registration, which may be old. */
    uint64_t epoch = 0, oldest = 0, newest = 0;
    ring_bounds(core_ring(stream->subscription.edge->core), &epoch, &oldest, &newest);
    job->up_to = newest;
    job->epoch = stream->subscription.core_request->epoch;
    job->deadline_us = clock_boot_us() + CHECK_TOTAL_MS * 1000LL;
    job->reply_to = &stream->subscription.edge->mailbox;
    job->mail.run = on_checked;
    subscription_hold(&stream->subscription);
    stream->checking = stream->check_holds = true;
    stream->check_ms = clock_boot_ms();
    if (audit_submit(audit, job))
        return;
    stream->checking = stream->check_holds = false;
    audit_job_clear(job);
    subscription_release(&stream->subscription);
}

void point_check_tick(struct point_stream *stream, int64_t now_ms)
{
    if (!stream->check_holds || now_ms - stream->check_ms < CHECK_MS)
        return;
    stream->check_holds = false;
    point_serve_when_ready(stream);
}

/* --- Sending heads ------------------------------------------------------------------------------------------------ */

void point_send_head(struct point_stream *stream, int64_t now_ms)
{
    struct subscription *subscription = &stream->subscription;
    struct audit *audit = core_audit(subscription->edge->core);
    if (audit == NULL || subscription->stage != SUBSCRIPTION_STREAMING || !subscription->writable || stream->left)
        return;
    uint64_t revision = audit_head_revision(audit);
    bool early = stream->head_revision != 0 && now_ms - stream->head_ms < HEAD_EVERY_MS;
    struct blob *head = revision == stream->head_revision || early ? NULL : audit_head(audit);
    if (head == NULL)
        return;
    /* The first interval is shortened by an amount that differs between points. Otherwise the points that have
     * connected together would receive all later heads together, and each such burst would delay the events behind
     * it. */
    const uint64_t phase_ms = stream->registered_revision % HEAD_EVERY_MS * HEAD_PHASE_STEP_MS % HEAD_EVERY_MS;
    stream->head_ms = stream->head_revision == 0 ? now_ms - (int64_t)phase_ms : now_ms;
    stream->head_revision = revision;
    struct buf bytes;
    buf_init(&bytes, LIMIT_SIGNED_HEAD * 2);
    struct wire_writer writer = wire_writer(&bytes);
    wire_put_uint(&writer, lapse_v1_SubscribeResponse_epoch_tag, subscription->epoch);
    wire_put_bytes(&writer, lapse_v1_SubscribeResponse_head_tag, slice_of(head->data, head->len));
    subscription_send(subscription, writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok(), &bytes);
    blob_unref(head);
}
