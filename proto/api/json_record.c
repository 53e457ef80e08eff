#include "proto/api/json_record.h"

#include "base/limits.h"
#include "base/wire.h"
#include "proto/api/json.h"
#include "proto/lapse/v1/audit.pb.h"

#define READABLE_TAG 5 /* Field `readable` of lapse.v1.ExportRecord, whose other fields are those of AuditRecord. */

static const struct readable {
    const char *name, *readable; /* The response type, and its counterpart with ExportRecords. */
    uint32_t records;            /* The number of the field with the records. */
} readables[] = {
    {"lapse.v1.QueryResponse", "lapse.v1.ReadableQueryResponse", lapse_v1_QueryResponse_records_tag},
    {"lapse.v1.TailResponse", "lapse.v1.ReadableTailResponse", lapse_v1_TailResponse_record_tag},
};

static lapse_result put_record(uint32_t number, struct slice record, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    size_t mark = wire_begin(&writer, number);
    lapse_result result = buf_append(out, record.data, record.len);
    wire_put_bytes(&writer, READABLE_TAG, wire_find(record, lapse_v1_AuditRecord_event_tag).bytes);
    wire_end(&writer, mark);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : result;
}

static lapse_result add_decoded_events(uint32_t records, struct slice response, struct buf *out)
{
    struct wire_reader reader = wire_reader(response);
    struct wire_field field;
    lapse_result result = lapse_ok();
    for (const uint8_t *from = reader.at; lapse_is_ok(result) && wire_next(&reader, &field); from = reader.at)
        result = field.number == records ? put_record(records, field.bytes, out)
                                         : buf_append(out, from, (size_t)(reader.at - from));
    return result;
}

lapse_result json_of_response(const char *name, struct slice response, struct buf *out)
{
    for (size_t i = 0; i < sizeof readables / sizeof *readables; i++) {
        if (strcmp(readables[i].name, name) != 0)
            continue;
        struct buf readable;
        buf_init(&readable, 2 * LIMIT_MESSAGE_OUT);
        lapse_result result = add_decoded_events(readables[i].records, response, &readable);
        if (lapse_is_ok(result))
            result = json_of_message(readables[i].readable, buf_slice(&readable), out);
        buf_free(&readable);
        return result;
    }
    return json_of_message(name, response, out);
}
