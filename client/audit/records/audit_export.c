#include "client/audit/records/audit_export.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_ocsf.h"
#include "client/limits.h"
#include "client/audit/records/record_source.h"
#include "client/lib/api.h"
#include "client/lib/text/audit_line.h"
#include "client/lib/text/audit_record.h"

/* Maximum size of a line. It is twice the usual limit, because an OCSF event is larger than the record that it
 * contains. */
#define LINE_MAX_BYTES (2 * LIMIT_AUDIT_LINE)

struct writing {
    const struct audit_export *export;
    struct buf text; /* The current line. */
    struct audit_trailer trailer;
    uint64_t signed_to;
};

static int put_text(const char *text, size_t len, void *line)
{
    return lapse_is_ok(buf_append(line, text, len)) ? 0 : -1;
}

static void end_line(struct writing *writing)
{
    CHECK(lapse_is_ok(buf_append(&writing->text, "\n", 1)));
    writing->export->write(writing->export->arg, buf_slice(&writing->text));
}

/* Writes `line`, and takes ownership of it. */
static void write_line(struct writing *writing, json_t *line)
{
    buf_clear(&writing->text);
    CHECK(json_dump_callback(line, put_text, &writing->text, JSON_COMPACT) == 0);
    json_decref(line);
    end_line(writing);
}

static void write_record(void *arg, const struct lapse_audit_record *record)
{
    struct writing *writing = arg;
    writing->trailer.records++;
    buf_clear(&writing->text);
    if (!writing->export->ocsf && lapse_is_ok(audit_record_write(record, &writing->text)))
        end_line(writing);
    else {
        struct lapse_error error;
        json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, &error);
        if (event == NULL)
            /* Export a malformed event anyway; the verifier will report it. */
            event = json_pack("{s:s}", "malformed", error.message);
        if (writing->export->ocsf) {
            write_line(writing, audit_ocsf(writing->export->newest->head.cluster, record, event));
            json_decref(event);
        } else {
            write_line(writing, audit_record_line(record, event));
        }
    }
}

static void write_head(void *arg, const struct lapse_signed_head *head)
{
    struct writing *writing = arg;
    if (writing->export->ocsf || head->revision <= writing->signed_to || head->revision > writing->export->to)
        return;
    writing->signed_to = head->revision;
    writing->trailer.heads++;
    write_line(writing, audit_head_line(head));
}

static lapse_result write_header(struct writing *writing, struct lapse_error *error)
{
    const struct audit_export *export = writing->export;
    uint8_t hash[LAPSE_AUDIT_HASH_BYTES];
    lapse_result result = lapse_ok();
    if (export->previous == NULL)
        result = record_source_previous(export->client, export->timeout_ms, export->from, hash, error);
    else
        memcpy(hash, export->previous, sizeof hash);
    if (!lapse_is_ok(result) || export->ocsf)
        return result;
    struct audit_header header = {.cluster = export->newest->head.cluster,
                                  .epoch = export->newest->head.epoch,
                                  .from_revision = export->from,
                                  .to_revision = export->to,
                                  .previous = {hash, sizeof hash},
                                  .exported_ms = clock_wall_ms(),
                                  .format = AUDIT_FORMAT};
    write_line(writing, audit_header_line(&header));
    return result;
}

/* Writes the records from `first` to `last`, and fails if the node omits one. */
static lapse_result write_range(struct writing *writing, uint64_t first, uint64_t last, struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {write_record, write_head};
    const struct audit_export *export = writing->export;
    const struct lapse_audit_tail_args wanted = {.from_revision = first, .to_revision = last};
    const uint64_t before = writing->trailer.records;
    if (first > last)
        return lapse_ok();
    lapse_result result = record_source_read(export->client, export->timeout_ms, &wanted, &callbacks, writing, error);
    if (lapse_is_ok(result) && writing->trailer.records - before != last - first + 1)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the export is incomplete: the node returned only %" PRIu64 " of records %" PRIu64
                          " to %" PRIu64,
                          writing->trailer.records - before, first, last);
    return result;
}

static lapse_result write_all(struct writing *writing, struct lapse_error *error)
{
    const struct audit_export *export = writing->export;
    uint64_t next = export->from;
    lapse_result result = write_header(writing, error);
    for (size_t i = 0; export->omits_lost && i < export->newest->n_lost && lapse_is_ok(result); i++) {
        const struct lapse_revision_range *lost = &export->newest->lost[i];
        result = write_range(writing, next, min_u64(lost->first - 1, export->to), error);
        next = max_u64(next, lost->last + 1);
    }
    if (lapse_is_ok(result))
        result = write_range(writing, next, export->to, error);
    if (!lapse_is_ok(result))
        return result;
    write_head(writing, &export->newest->head);
    if (!export->ocsf)
        write_line(writing, audit_trailer_line(&writing->trailer));
    return result;
}

lapse_result audit_export_write(const struct audit_export *export, uint64_t *signed_to, struct lapse_error *error)
{
    struct writing writing = {.export = export};
    buf_init(&writing.text, LINE_MAX_BYTES);
    lapse_result result = write_all(&writing, error);
    buf_free(&writing.text);
    if (lapse_is_ok(result))
        *signed_to = writing.signed_to;
    return result;
}
