#include "client/audit/records/signed_records.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/records/record_source.h"
#include "client/lib/api.h"

struct reading {
    const struct lapse_signed_head *newest;
    const struct audit_keys *keys;
    audit_record_cb on_record;
    void *arg;
    uint64_t before; /* The revision of `hash`, which precedes the next record. */
    uint8_t hash[LAPSE_AUDIT_HASH_BYTES];
    struct audit_verify *verify;  /* Verifies the records that await their signed head; NULL if there are none. */
    struct audit_trailer trailer; /* Numbers of the records and heads that `verify` has received. */
    uint64_t last;                /* Revision of the signed head that will prove the records in `verify`. */
    uint64_t first, n;            /* The first revision, and the number of all records received. */
    struct audit_verdict verdict;
    struct lapse_error error; /* The first error; LAPSE_OK if there is none. */
};

static lapse_result begin_run(struct reading *reading, uint64_t revision)
{
    if (reading->verify != NULL || reading->before != revision - 1)
        return lapse_fail(&reading->error, LAPSE_UNIMPLEMENTED, "the node sent no signature for record %" PRIu64,
                          revision);
    reading->first = reading->first == 0 ? revision : reading->first;
    reading->last = reading->last < revision ? revision : reading->last;
    reading->trailer = (struct audit_trailer){.heads = 1};
    reading->verify = audit_verify_new(reading->keys, reading->on_record, reading->arg);
    const struct audit_header header = {.cluster = reading->newest->cluster,
                                        .epoch = reading->newest->epoch,
                                        .from_revision = revision,
                                        .to_revision = reading->last,
                                        .previous = {reading->hash, sizeof reading->hash},
                                        .format = AUDIT_FORMAT};
    return audit_verify_begin(reading->verify, &header, &reading->error);
}

static void on_record(void *arg, const struct lapse_audit_record *record)
{
    struct reading *reading = arg;
    const bool follows = reading->verify != NULL && record->revision <= reading->last;
    if (reading->error.code != LAPSE_OK || (!follows && !lapse_is_ok(begin_run(reading, record->revision))))
        return;
    reading->trailer.records++;
    reading->n++;
    (void)audit_verify_record(reading->verify, record, NULL, &reading->error).code;
}

static lapse_result finish_run(struct reading *reading, const struct lapse_signed_head *head)
{
    lapse_result result = audit_verify_head(reading->verify, head, &reading->error);
    if (lapse_is_ok(result))
        result = audit_verify_trailer(reading->verify, &reading->trailer, &reading->error);
    if (lapse_is_ok(result))
        result = audit_verify_end(reading->verify, &reading->verdict, &reading->error);
    CHECK(!lapse_is_ok(result) || reading->verdict.signed_to == reading->last);
    audit_verify_free(reading->verify);
    reading->verify = NULL;
    return result;
}

static void on_head(void *arg, const struct lapse_signed_head *head)
{
    struct reading *reading = arg;
    if (reading->error.code != LAPSE_OK || head->hash.len != sizeof reading->hash)
        return;
    if (reading->verify != NULL && head->revision == reading->last)
        (void)finish_run(reading, head).code;
    reading->before = head->revision;
    memcpy(reading->hash, head->hash.data, sizeof reading->hash);
}

static const struct lapse_audit_callbacks callbacks = {on_record, on_head};

/* Reads the requested revisions. A run of consecutive records needs only one signature. */
static lapse_result read_revisions(const struct signed_records *wanted, struct reading *reading,
                                   struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (size_t i = 0, run; i < wanted->n && lapse_is_ok(result) && reading->verify == NULL; i += run) {
        for (run = 1; i + run < wanted->n && wanted->revisions[i + run] == wanted->revisions[i] + run; run++)
            ;
        const struct lapse_audit_tail_args args = {.from_revision = wanted->revisions[i],
                                                   .to_revision = wanted->revisions[i + run - 1]};
        reading->before = args.from_revision - 1;
        reading->last = args.to_revision;
        result = record_source_previous(wanted->client, wanted->timeout_ms, args.from_revision, reading->hash, error);
        if (lapse_is_ok(result))
            result = lapse_audit_tail(wanted->client, &args, wanted->timeout_ms, &callbacks, reading, error);
    }
    return result;
}

lapse_result signed_records_read(const struct signed_records *wanted, audit_record_cb on_verified, void *arg,
                                 struct audit_proof *proof, struct lapse_error *error)
{
    const struct lapse_evidence_args evidence_args = {wanted->grant_id};
    char clock[AUDIT_CLOCK_SIZE];
    struct audit_keys *own = audit_keys_of_nodes(wanted->newest);
    struct reading reading = {.newest = &wanted->newest->head,
                              .keys = wanted->keys != NULL ? wanted->keys : own,
                              .on_record = on_verified,
                              .arg = arg};
    lapse_result result =
        wanted->grant_id == NULL
            ? read_revisions(wanted, &reading, error)
            : lapse_audit_evidence(wanted->client, &evidence_args, wanted->timeout_ms, &callbacks, &reading, error);
    if (lapse_is_ok(result) && reading.error.code == LAPSE_OK && (reading.verify != NULL || reading.n == 0))
        (void)lapse_fail(&reading.error, LAPSE_UNIMPLEMENTED, "the node did not sign the individual records").code;
    if (lapse_is_ok(result) && reading.error.code != LAPSE_OK)
        result = lapse_fail(error, reading.error.code, "%s", reading.error.message);
    if (lapse_is_ok(result)) {
        *proof = (struct audit_proof){.verdict = reading.verdict, .with_keys = true};
        proof->verdict.first = reading.first;
        snprintf(proof->text, sizeof proof->text, "node %" PRIu64 " signed each of these %" PRIu64 " records at %s%s%s",
                 reading.verdict.signed_by, reading.n, audit_clock(reading.verdict.signed_ms, clock),
                 wanted->keys != NULL ? "" : ", with a key that the cluster itself supplied",
                 wanted->grant_id != NULL ? "" : "; pass --keys to also verify the records between them");
    }
    audit_verify_free(reading.verify);
    audit_keys_free(own);
    return result;
}
