#include "client/audit/records/audit_source.h"

#include <inttypes.h>

#include "client/audit/auditor/audit_event.h"
#include "client/audit/records/record_source.h"
#include "client/lib/api.h"

/* --- Reading from the cluster ------------------------------------------------------------------------------------- */

struct following {
    struct audit_verify *verify;
    struct lapse_error error; /* The first error; LAPSE_OK if there is none. */
};

static void on_live_record(void *arg, const struct lapse_audit_record *record)
{
    struct following *following = arg;
    if (following->error.code == LAPSE_OK)
        (void)audit_verify_record(following->verify, record, NULL, &following->error).code;
}

lapse_result audit_source_behind(const struct audit_verify *verify, const struct lapse_signed_head *newest,
                                 struct lapse_error *error)
{
    uint8_t hash[LAPSE_AUDIT_HASH_BYTES];
    uint64_t next = audit_verify_position(verify, hash);
    if (newest->revision + 1 >= next)
        return lapse_ok();
    return lapse_fail(error, LAPSE_DATA_LOSS,
                      "the archive has records up to %" PRIu64 ", but the cluster only up to %" PRIu64
                      "; the cluster was recreated or restored from a backup",
                      next - 1, newest->revision);
}

/* Sets `*from` to the first revision to read from the cluster, and starts its verification. That revision follows the
 * last record of the files. Without files, it is the requested revision or the oldest available revision. */
static lapse_result begin_live(const struct audit_source *source, struct audit_verify *verify,
                               const struct lapse_signed_head *newest, uint64_t *from, struct lapse_error *error)
{
    uint8_t previous[LAPSE_AUDIT_HASH_BYTES];
    struct record_range retained = {.first = source->from};
    lapse_result result = lapse_ok();
    if (source->n_files > 0) {
        result = audit_source_behind(verify, newest, error);
        *from = audit_verify_position(verify, previous);
    } else {
        if (source->from == 0)
            result = record_source_first(source->client, source->timeout_ms, &retained, error);
        if (lapse_is_ok(result) && retained.lost.last != 0)
            return lapse_fail(error, LAPSE_DATA_LOSS,
                              "audit records %" PRIu64 " to %" PRIu64
                              " are lost because no node has them: include an audit backup with --archive DIR, or "
                              "export the later records with --from-revision and pass that file with --export",
                              retained.lost.first, retained.lost.last);
        *from = retained.first;
        if (lapse_is_ok(result))
            result = record_source_previous(source->client, source->timeout_ms, *from, previous, error);
    }
    struct audit_header header = {.cluster = newest->cluster,
                                  .epoch = newest->epoch,
                                  .from_revision = *from,
                                  .to_revision = newest->revision,
                                  .previous = {previous, sizeof previous},
                                  .exported_ms = 0,
                                  .format = AUDIT_FORMAT};
    return lapse_is_ok(result) ? audit_verify_begin(verify, &header, error) : result;
}

static lapse_result read_live(const struct audit_source *source, struct audit_verify *verify,
                              const struct lapse_signed_head *newest, struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {on_live_record, NULL};
    struct following following = {.verify = verify};
    struct lapse_audit_tail_args wanted = {.to_revision = newest->revision};
    lapse_result result = begin_live(source, verify, newest, &wanted.from_revision, error);
    if (lapse_is_ok(result))
        result = record_source_read(source->client, source->timeout_ms, &wanted, &callbacks, &following, error);
    if (following.error.code != LAPSE_OK)
        return lapse_fail(error, following.error.code, "%s", following.error.message);
    if (lapse_is_ok(result))
        result = audit_verify_head(verify, newest, error);
    struct audit_trailer trailer = {newest->revision + 1 - wanted.from_revision, 1};
    return lapse_is_ok(result) ? audit_verify_trailer(verify, &trailer, error) : result;
}

/* --- All sources -------------------------------------------------------------------------------------------------- */

static void describe_proof(const struct audit_source *source, struct audit_proof *proof)
{
    const struct audit_verdict *v = &proof->verdict;
    char clock[AUDIT_CLOCK_SIZE];
    if (!proof->with_keys)
        snprintf(proof->text, sizeof proof->text,
                 "records %" PRIu64 " to %" PRIu64
                 " form one chain; no keys were given, so the records' origin is not verified",
                 v->first, v->last);
    else if (v->signed_to < v->last)
        snprintf(proof->text, sizeof proof->text,
                 "records %" PRIu64 " to %" PRIu64
                 " form one chain; a node's signature covers them up to record %" PRIu64 " only",
                 v->first, v->last, v->signed_to);
    else
        snprintf(proof->text, sizeof proof->text,
                 "records %" PRIu64 " to %" PRIu64 " form one chain without a gap, and node %" PRIu64
                 " signed its end at %s%s",
                 v->first, v->last, v->signed_by, audit_clock(v->signed_ms, clock),
                 source->keys != NULL ? "" : ", with a key that the cluster itself supplied");
}

/* Reads all sources. An archive's files outside the period are skipped only if there is a single path, because a second
 * path would have to continue the chain without a gap. */
static lapse_result read_all(const struct audit_source *source, struct audit_verify *verify,
                             const struct lapse_signed_head *newest, struct lapse_error *error)
{
    const bool in_part = source->n_files == 1 && source->span != NULL;
    bool is_whole = true;
    lapse_result result = lapse_ok();
    if (in_part)
        result = audit_archive_read_span(verify, source->files[0], *source->span, &is_whole, error);
    for (size_t i = 0; i < source->n_files && !in_part && lapse_is_ok(result); i++)
        result = audit_archive_read(verify, source->files[i], error);
    return lapse_is_ok(result) && is_whole && source->client != NULL ? read_live(source, verify, newest, error)
                                                                     : result;
}

lapse_result audit_source_read(const struct audit_source *source, audit_record_cb on_record, void *arg,
                               struct audit_proof *proof, struct lapse_error *error)
{
    struct lapse_audit_head newest = {0};
    lapse_result result = lapse_ok();
    struct audit_proof verified = {.with_keys = source->keys != NULL || source->client != NULL};
    if (source->client != NULL)
        result = lapse_audit_head(source->client, NULL, source->timeout_ms, &newest, error);
    if (!lapse_is_ok(result))
        return result;
    struct audit_keys *own = audit_keys_of_nodes(&newest);
    struct audit_verify *verify =
        audit_verify_new(source->keys != NULL || source->client == NULL ? source->keys : own, on_record, arg);
    result = read_all(source, verify, &newest.head, error);
    if (lapse_is_ok(result))
        result = audit_verify_end(verify, &verified.verdict, error);
    if (lapse_is_ok(result)) {
        describe_proof(source, &verified);
        record_source_describe_loss(&newest, verified.verdict.first, verified.text, sizeof verified.text);
        *proof = verified;
    }
    audit_verify_free(verify);
    audit_keys_free(own);
    lapse_audit_head_free(&newest);
    return result;
}
