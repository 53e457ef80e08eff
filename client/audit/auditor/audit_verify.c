/* The verifier keeps the chain's current hash, the most recent hashes (for heads that arrive shortly after their
 * record), and the heads whose record has not arrived yet. */
#include "client/audit/auditor/audit_verify.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/wire.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_readable.h"
#include "client/lib/api.h"
#include "client/limits.h"
#include "client/lib/text/audit_record.h"
#include "proto/grant/chain.h"
#include "proto/lapse/v1/grant.pb.h"

_Static_assert(CHAIN_HASH_BYTES == LAPSE_AUDIT_HASH_BYTES, "chain hashes and audit hashes must have the same size");
_Static_assert(sizeof((struct audit_verdict *)0)->cluster == LIMIT_CLUSTER + 1,
               "the verdict must have space for a cluster name");

enum state { BEGIN, RECORDS, END, NEXT };

struct recent_hash {
    uint64_t revision, epoch;
    struct chain_head hash;
};

/* A signed head that covers a record which the verifier has not received yet. */
struct ahead {
    uint64_t epoch, revision, node_id;
    int64_t time_ms;
    struct chain_head hash;
    bool expected; /* The head was passed to audit_verify_expect. */
    char from[64];
    char cluster[LIMIT_CLUSTER + 1];
};

struct audit_verify {
    const struct audit_keys *keys;
    audit_record_cb on_record;
    void *arg;
    struct audit_record_reader reader;
    enum state state;
    struct chain_head chain;
    uint64_t next, to;       /* The next revision, and the last revision according to the header. */
    uint64_t records, heads; /* Numbers of records and signed heads since the current export's header. */
    uint64_t last_delivered; /* The last revision passed to `on_record`. It may exceed `next` when exports overlap. */
    /* Hash of the last delivered record. An export that overlaps or continues at this record must have the same
     * hash. */
    struct chain_head previous_end_hash;
    const char *cluster;   /* The cluster of all exports; if NULL, the first header determines it. */
    uint64_t epoch;        /* The latest allowed epoch, from the newest header. */
    uint64_t record_epoch; /* Epoch of the last record; 0 before the first. */
    struct audit_verdict verdict;
    /* The hashes of the most recent records, indexed by revision modulo the array's size. Revision 0 marks an unused
     * slot. */
    struct recent_hash recent[LIMIT_AUDIT_HASHES_RETAINED];
    struct ahead *ahead;
    size_t n_ahead;
};

struct audit_verify *audit_verify_new(const struct audit_keys *keys, audit_record_cb on_record, void *arg)
{
    struct audit_verify *verify = mem_calloc(1, sizeof *verify);
    verify->keys = keys;
    verify->on_record = on_record;
    verify->arg = arg;
    audit_record_reader_init(&verify->reader);
    return verify;
}

void audit_verify_free(struct audit_verify *verify)
{
    if (verify == NULL)
        return;
    audit_record_reader_free(&verify->reader);
    free(verify->ahead);
    free(verify);
}

static bool is_before_header(const struct audit_verify *verify)
{
    return verify->state == BEGIN || verify->state == NEXT;
}

/* --- Heads -------------------------------------------------------------------------------------------------------- */

static struct ahead ahead_of(const struct lapse_signed_head *head, const char *from)
{
    struct ahead ahead = {.epoch = head->epoch,
                          .revision = head->revision,
                          .node_id = head->node_id,
                          .time_ms = head->time_ms,
                          .expected = from != NULL};
    memcpy(ahead.hash.hash, head->hash.data, sizeof ahead.hash.hash);
    snprintf(ahead.from, sizeof ahead.from, "%s", from == NULL ? "the export" : from);
    snprintf(ahead.cluster, sizeof ahead.cluster, "%s", head->cluster);
    return ahead;
}

static lapse_result ahead_add(struct audit_verify *verify, const struct ahead *ahead, struct lapse_error *error)
{
    if (verify->n_ahead >= LIMIT_AUDIT_HEADS)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "more than %u signed heads refer to records that have not been read yet; pass only the "
                          "newest head of each file",
                          LIMIT_AUDIT_HEADS);
    verify->ahead = mem_realloc(verify->ahead, (verify->n_ahead + 1) * sizeof *verify->ahead);
    verify->ahead[verify->n_ahead++] = *ahead;
    return lapse_ok();
}

/* Compares a head with its record. */
static lapse_result compare_head(struct audit_verify *verify, const struct ahead *head,
                                 const struct recent_hash *record, struct lapse_error *error)
{
    if (strcmp(head->cluster, verify->verdict.cluster) != 0)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the head of revision %" PRIu64
                          " from %s belongs to cluster \"%s\", but the export belongs to \"%s\"",
                          head->revision, head->from, head->cluster, verify->verdict.cluster);
    if (head->epoch != record->epoch)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "record %" PRIu64 ": its epoch is %" PRIu64 ", but the head signed by node %" PRIu64
                          " (%s) has epoch %" PRIu64 "; the cluster was recreated or restored from a backup",
                          head->revision, record->epoch, head->node_id, head->from, head->epoch);
    if (!chain_head_equal(&head->hash, &record->hash))
        return lapse_fail(
            error, LAPSE_DATA_LOSS,
            "record %" PRIu64 ": its hash differs from the head signed by node %" PRIu64
            " (%s); this record or an earlier one was modified, or the cluster was restored from a backup",
            head->revision, head->node_id, head->from);
    verify->verdict.expected_met += head->expected;
    if (head->revision >= verify->verdict.signed_to) {
        verify->verdict.signed_to = head->revision;
        verify->verdict.signed_by = head->node_id;
        verify->verdict.signed_ms = head->time_ms;
    }
    return lapse_ok();
}

static lapse_result compare_ahead(struct audit_verify *verify, const struct recent_hash *record,
                                  struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < verify->n_ahead && lapse_is_ok(result);) {
        if (verify->ahead[i].revision != record->revision) {
            i++;
            continue;
        }
        result = compare_head(verify, &verify->ahead[i], record, error);
        verify->ahead[i] = verify->ahead[--verify->n_ahead];
    }
    return result;
}

lapse_result audit_verify_expect(struct audit_verify *verify, const struct lapse_signed_head *head, const char *from,
                                 struct lapse_error *error)
{
    CHECK(verify->state == BEGIN && verify->keys != NULL);
    lapse_result result = audit_head_check(verify->keys, head, error);
    if (!lapse_is_ok(result))
        return result;
    struct ahead ahead = ahead_of(head, from);
    return ahead_add(verify, &ahead, error);
}

lapse_result audit_verify_head(struct audit_verify *verify, const struct lapse_signed_head *head,
                               struct lapse_error *error)
{
    verify->verdict.heads++;
    verify->heads++;
    if (verify->keys == NULL)
        return lapse_ok();
    lapse_result result = audit_head_check(verify->keys, head, error);
    if (!lapse_is_ok(result))
        return result;
    struct ahead ahead = ahead_of(head, NULL);
    const struct recent_hash *recent = &verify->recent[head->revision % LIMIT_AUDIT_HASHES_RETAINED];
    if (head->revision >= verify->next)
        return ahead_add(verify, &ahead, error);
    if (recent->revision != head->revision || head->revision == 0)
        /* The head's record precedes the first record, or its hash is no longer kept, so the head proves nothing. */
        return lapse_ok();
    return compare_head(verify, &ahead, recent, error);
}

/* --- Records ------------------------------------------------------------------------------------------------------ */

static lapse_result check_header(const struct audit_header *header, struct lapse_error *error)
{
    static const uint8_t nothing[CHAIN_HASH_BYTES];
    if (header->from_revision == 0 || header->to_revision + 1 < header->from_revision ||
        strlen(header->cluster) > LIMIT_CLUSTER)
        return lapse_fail(error, LAPSE_DATA_LOSS, "the header has an invalid revision range or cluster name");
    if (header->from_revision == 1 && memcmp(header->previous.data, nothing, sizeof nothing) != 0)
        return lapse_fail(error, LAPSE_DATA_LOSS, "record 1: the previous hash must be zero");
    return lapse_ok();
}

void audit_verify_expect_cluster(struct audit_verify *verify, const char *cluster, uint64_t epoch)
{
    CHECK(verify->state == BEGIN);
    verify->cluster = cluster;
    verify->epoch = epoch;
}

static lapse_result check_cluster(const struct audit_verify *verify, const struct audit_header *header,
                                  struct lapse_error *error)
{
    bool is_later = verify->state == BEGIN && header->epoch > verify->epoch;
    if (verify->cluster == NULL || (strcmp(header->cluster, verify->cluster) == 0 && !is_later))
        return lapse_ok();
    return lapse_fail(error, LAPSE_DATA_LOSS,
                      "the export belongs to cluster \"%s\", epoch %" PRIu64 "; expected cluster \"%s\", epoch %" PRIu64
                      " or earlier",
                      header->cluster, header->epoch, verify->cluster, verify->epoch);
}

/* The first header determines the cluster and the first revision for all exports. */
static void begin_chain(struct audit_verify *verify, const struct audit_header *header)
{
    verify->cluster = verify->verdict.cluster;
    verify->last_delivered = header->from_revision - 1;
    memcpy(verify->previous_end_hash.hash, header->previous.data, sizeof verify->previous_end_hash.hash);
    verify->verdict.first = header->from_revision;
    snprintf(verify->verdict.cluster, sizeof verify->verdict.cluster, "%s", header->cluster);
    for (size_t i = 0; i < verify->n_ahead;) {
        if (verify->ahead[i].revision >= header->from_revision) {
            i++;
            continue;
        }
        verify->verdict.expected_before++;
        verify->ahead[i] = verify->ahead[--verify->n_ahead];
    }
}

static lapse_result check_joins(const struct audit_verify *verify, const struct audit_header *header,
                                struct lapse_error *error)
{
    if (header->from_revision > verify->last_delivered + 1)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "records %" PRIu64 " to %" PRIu64 " are missing between the previous file and this file",
                          verify->last_delivered + 1, header->from_revision - 1);
    if (header->to_revision < verify->last_delivered)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "all records of this file (up to %" PRIu64
                          ") were already read; pass the files oldest first, and omit duplicates",
                          header->to_revision);
    return lapse_ok();
}

/* Checks that adjacent or overlapping exports have the same hash at the last delivered revision. */
static lapse_result check_overlap(const struct audit_verify *verify, uint64_t revision, struct lapse_error *error)
{
    if (revision != verify->last_delivered || chain_head_equal(&verify->chain, &verify->previous_end_hash))
        return lapse_ok();
    return lapse_fail(
        error, LAPSE_DATA_LOSS,
        "record %" PRIu64
        ": its hash differs from the same record in the previous file; the files belong to different histories",
        revision);
}

lapse_result audit_verify_begin(struct audit_verify *verify, const struct audit_header *header,
                                struct lapse_error *error)
{
    CHECK(is_before_header(verify));
    lapse_result result = check_header(header, error);
    if (lapse_is_ok(result))
        result = check_cluster(verify, header, error);
    if (lapse_is_ok(result) && verify->state == NEXT)
        result = check_joins(verify, header, error);
    else if (lapse_is_ok(result))
        begin_chain(verify, header);
    if (!lapse_is_ok(result))
        return result;
    verify->state = RECORDS;
    verify->epoch = header->epoch;
    verify->record_epoch = 0; /* Restart the epoch check, because this export may overlap the previous export. */
    verify->next = header->from_revision;
    verify->to = header->to_revision;
    verify->records = verify->heads = 0;
    memcpy(verify->chain.hash, header->previous.data, sizeof verify->chain.hash);
    return check_overlap(verify, header->from_revision - 1, error);
}

static lapse_result check_order(const struct audit_verify *verify, uint64_t revision, struct lapse_error *error)
{
    if (revision == verify->next)
        return lapse_ok();
    if (revision == verify->next + 1)
        return lapse_fail(error, LAPSE_DATA_LOSS, "record %" PRIu64 " is missing: found record %" PRIu64 " instead",
                          verify->next, revision);
    if (revision > verify->next)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "records %" PRIu64 " to %" PRIu64 " are missing: found record %" PRIu64 " instead",
                          verify->next, revision - 1, revision);
    return lapse_fail(error, LAPSE_DATA_LOSS,
                      "record %" PRIu64 " is out of order: expected record %" PRIu64 "; it was moved or inserted",
                      revision, verify->next);
}

static struct slice event_of(const struct lapse_audit_record *record)
{
    return slice_of(record->event.data, record->event.len);
}

/* Returns the integer field `number` of the record's event, or 0 if it is missing. */
static uint64_t event_number(const struct lapse_audit_record *record, uint32_t number)
{
    struct wire_reader reader = wire_reader(event_of(record));
    struct wire_field field;
    while (wire_next(&reader, &field) && field.number <= number)
        if (field.number == number)
            return field.value;
    return 0;
}

/* Checks the record's epoch. Only a restore starts a later epoch in the same chain. */
static lapse_result check_epoch(struct audit_verify *verify, const struct lapse_audit_record *record,
                                struct lapse_error *error)
{
    uint64_t before = verify->record_epoch;
    bool begins = event_number(record, lapse_v1_Event_type_tag) == LAPSE_EVENT_EPOCH_STARTED;
    if (record->epoch > verify->epoch)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "record %" PRIu64 ": its epoch %" PRIu64 " is later than epoch %" PRIu64
                          " in the export's header",
                          record->revision, record->epoch, verify->epoch);
    if (before != 0 && record->epoch != before && !(begins && record->epoch > before))
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "record %" PRIu64 ": it has epoch %" PRIu64 " and follows a record of epoch %" PRIu64
                          ", but no event starts a later epoch",
                          record->revision, record->epoch, before);
    verify->record_epoch = record->epoch;
    return lapse_ok();
}

static lapse_result check_revision(const struct lapse_audit_record *record, struct lapse_error *error)
{
    uint64_t revision = event_number(record, lapse_v1_Event_revision_tag);
    if (revision != record->revision)
        return lapse_fail(error, LAPSE_DATA_LOSS, "record %" PRIu64 ": its encoded event has revision %" PRIu64,
                          record->revision, revision);
    return lapse_ok();
}

static lapse_result check_hash(struct audit_verify *verify, const struct lapse_audit_record *record,
                               struct lapse_error *error)
{
    struct chain_head head = verify->chain;
    chain_extend(&head, record->epoch, event_of(record));
    if (record->hash.len != sizeof head.hash || memcmp(head.hash, record->hash.data, sizeof head.hash) != 0)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "record %" PRIu64 ": its hash does not match its content and the previous record's hash",
                          record->revision);
    verify->chain = head;
    return lapse_ok();
}

static lapse_result accept_record(struct audit_verify *verify, const struct lapse_audit_record *record,
                                  struct lapse_error *error)
{
    struct recent_hash *recent = &verify->recent[record->revision % LIMIT_AUDIT_HASHES_RETAINED];
    *recent = (struct recent_hash){record->revision, record->epoch, verify->chain};
    verify->next++;
    verify->records++;
    lapse_result result = check_overlap(verify, record->revision, error);
    return lapse_is_ok(result) ? compare_ahead(verify, recent, error) : result;
}

/* Counts a verified record and passes it to `on_record`. `event` is its JSON form, or NULL if it is not decoded yet. */
static void deliver_record(struct audit_verify *verify, const struct lapse_audit_record *record, json_t *event,
                           bool newer)
{
    verify->last_delivered = record->revision;
    verify->previous_end_hash = verify->chain;
    verify->verdict.records++;
    verify->verdict.newer += newer;
    verify->verdict.last_ms = (int64_t)event_number(record, lapse_v1_Event_time_ms_tag);
    if (verify->on_record == NULL)
        return;
    json_t *decoded = event != NULL ? json_incref(event) : audit_event_json(event_of(record), NULL, NULL);
    verify->on_record(verify->arg, record, decoded);
    json_decref(decoded);
}

static lapse_result check_record(struct audit_verify *verify, const struct lapse_audit_record *record,
                                 struct lapse_error *error)
{
    CHECK(verify->state == RECORDS);
    lapse_result result = check_order(verify, record->revision, error);
    if (lapse_is_ok(result))
        result = check_hash(verify, record, error);
    if (lapse_is_ok(result))
        result = check_epoch(verify, record, error);
    return result;
}

/* Like audit_verify_record, for a line whose readable form is already known to match its bytes. */
static lapse_result verify_exact_record(struct audit_verify *verify, const struct lapse_audit_record *record,
                                        struct lapse_error *error)
{
    lapse_result result = check_record(verify, record, error);
    if (lapse_is_ok(result))
        result = check_revision(record, error);
    if (lapse_is_ok(result))
        result = accept_record(verify, record, error);
    if (lapse_is_ok(result) && record->revision > verify->last_delivered)
        deliver_record(verify, record, NULL, false);
    return result;
}

lapse_result audit_verify_record(struct audit_verify *verify, const struct lapse_audit_record *record,
                                 const json_t *readable, struct lapse_error *error)
{
    bool newer = false;
    lapse_result result = check_record(verify, record, error);
    if (!lapse_is_ok(result))
        return result;
    json_t *event = audit_event_json(event_of(record), &newer, error);
    if (event == NULL)
        return lapse_fail(error, LAPSE_DATA_LOSS, "record %" PRIu64 ": its bytes are not a valid event",
                          record->revision);
    result = check_revision(record, error);
    if (lapse_is_ok(result) && readable != NULL && !audit_readable_matches(event, newer, readable))
        result = lapse_fail(error, LAPSE_DATA_LOSS,
                            "record %" PRIu64 ": its readable form does not match its encoded event", record->revision);
    if (lapse_is_ok(result))
        result = accept_record(verify, record, error);
    if (lapse_is_ok(result) && record->revision > verify->last_delivered)
        deliver_record(verify, record, event, newer);
    json_decref(event);
    return result;
}

/* --- Lines and completion ----------------------------------------------------------------------------------------- */

lapse_result audit_verify_trailer(struct audit_verify *verify, const struct audit_trailer *trailer,
                                  struct lapse_error *error)
{
    verify->state = END;
    if (trailer->records != verify->records || verify->next != verify->to + 1)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "record %" PRIu64 " is missing: the export declares records up to %" PRIu64 ", %" PRIu64
                          " in total",
                          verify->next, verify->to, trailer->records);
    if (trailer->heads != verify->heads)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "wrong number of signed heads: found %" PRIu64 ", but the trailer declares %" PRIu64,
                          verify->heads, trailer->heads);
    return lapse_ok();
}

static lapse_result verify_parsed_line(struct audit_verify *verify, const struct audit_line *line,
                                       struct lapse_error *error)
{
    if (verify->state == END)
        return lapse_fail(error, LAPSE_DATA_LOSS, "unexpected data after the trailer, at record %" PRIu64,
                          verify->next);
    if (is_before_header(verify) != (line->kind == AUDIT_LINE_HEADER))
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          is_before_header(verify) ? "the export does not start with a header"
                                                   : "unexpected second header: the file contains two exports");
    switch (line->kind) {
    case AUDIT_LINE_HEADER:
        return audit_verify_begin(verify, &line->header, error);
    case AUDIT_LINE_RECORD:
        return audit_verify_record(verify, &line->record, line->readable, error);
    case AUDIT_LINE_HEAD:
        return audit_verify_head(verify, &line->head, error);
    case AUDIT_LINE_TRAILER:
        return audit_verify_trailer(verify, &line->trailer, error);
    default:
        return lapse_fail(error, LAPSE_DATA_LOSS, "unexpected public key in an export; pass key files with --keys");
    }
}

lapse_result audit_verify_line(void *arg, const char *text, size_t len, struct lapse_error *error)
{
    struct audit_verify *verify = arg;
    struct lapse_audit_record record;
    struct audit_line line;
    struct lapse_error cause;
    if (verify->state == RECORDS && audit_record_read(&verify->reader, slice_of(text, len), &record))
        return verify_exact_record(verify, &record, error);
    lapse_result result = audit_line_parse(text, len, &line, &cause);
    if (!lapse_is_ok(result) && is_before_header(verify))
        return lapse_fail(error, LAPSE_DATA_LOSS, "invalid header: %s", cause.message);
    if (!lapse_is_ok(result))
        return lapse_fail(error, LAPSE_DATA_LOSS, "record %" PRIu64 ": %s", verify->next, cause.message);
    result = verify_parsed_line(verify, &line, error);
    audit_line_release(&line);
    return result;
}

lapse_result audit_verify_next(struct audit_verify *verify, struct lapse_error *error)
{
    if (verify->state == RECORDS)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "record %" PRIu64 " is missing: the export is truncated and has no trailer", verify->next);
    if (verify->state != END)
        return lapse_fail(error, LAPSE_DATA_LOSS, "not an audit export, or truncated: the header is missing");
    verify->state = NEXT;
    return lapse_ok();
}

uint64_t audit_verify_position(const struct audit_verify *verify, uint8_t hash[LAPSE_AUDIT_HASH_BYTES])
{
    memcpy(hash, verify->previous_end_hash.hash, LAPSE_AUDIT_HASH_BYTES);
    return verify->last_delivered + 1;
}

lapse_result audit_verify_end(struct audit_verify *verify, struct audit_verdict *verdict, struct lapse_error *error)
{
    /* Report the newest signed head whose record was not found. */
    const struct ahead *missing = NULL;
    for (size_t i = 0; i < verify->n_ahead; i++)
        if (missing == NULL || verify->ahead[i].revision > missing->revision)
            missing = &verify->ahead[i];
    lapse_result result = verify->state == NEXT ? lapse_ok() : audit_verify_next(verify, error);
    if (!lapse_is_ok(result))
        return result;
    if (missing != NULL && strcmp(missing->cluster, verify->verdict.cluster) != 0)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the head of revision %" PRIu64
                          " (%s) belongs to cluster \"%s\", but the export belongs to \"%s\"",
                          missing->revision, missing->from, missing->cluster, verify->verdict.cluster);
    if (missing != NULL)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "records %" PRIu64 " to %" PRIu64 " are missing, although node %" PRIu64
                          " signed them (%s); the export is truncated, or the cluster was restored from a backup",
                          verify->next, missing->revision, missing->node_id, missing->from);
    verify->verdict.last = verify->next - 1;
    *verdict = verify->verdict;
    return lapse_ok();
}
