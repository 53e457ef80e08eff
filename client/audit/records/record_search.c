#include "client/audit/records/record_search.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_match.h"
#include "client/rpc.h"

/* The ACTIVATED record of a grant that may be active at the start of the period. */
struct held {
    struct lapse_audit_record record; /* A copy of the record; its revision is set to 0 when the grant ends. */
    int64_t deadline_ms;
};

struct search {
    const struct lapse_audit_filter *filter;
    bool in_force;
    size_t left;
    void (*on_record)(void *arg, const struct lapse_audit_record *record);
    void *arg;
    struct held *held; /* The ACTIVATED records, sorted by revision. */
    size_t n_held, capacity;
    json_t *indexes; /* Maps a grant's ID to its index in `held`. */
};

static void emit_record(struct search *search, const struct lapse_audit_record *record)
{
    if (search->left == 0)
        return;
    search->left--;
    search->on_record(search->arg, record);
}

static void drop_grant(struct search *search, const char *grant)
{
    const json_t *position = json_object_get(search->indexes, grant);
    if (position == NULL)
        return;
    codec_release(&schema_audit_record, &search->held[json_integer_value(position)].record);
    json_object_del(search->indexes, grant);
}

/* Emits the records of the grants that are active at the start of the period. */
static void emit_active_grants(struct search *search)
{
    for (size_t i = 0; i < search->n_held; i++) {
        struct held *held = &search->held[i];
        if (held->record.revision != 0 && held->deadline_ms > search->filter->from_ms)
            emit_record(search, &held->record);
        codec_release(&schema_audit_record, &held->record);
    }
    search->n_held = 0;
    json_object_clear(search->indexes);
}

static void track_earlier_record(struct search *search, const struct lapse_audit_record *record, const json_t *event)
{
    if (!search->in_force)
        return;
    if (audit_equals(event, "type", "EVENT_ACTIVATED") && audit_match(search->filter, event)) {
        ARRAY_GROW(search->held, search->n_held, search->capacity);
        json_object_set_new(search->indexes, audit_text(event, "grant.id"), json_integer((json_int_t)search->n_held));
        struct held *held = &search->held[search->n_held++];
        codec_copy(&schema_audit_record, record, &held->record);
        held->deadline_ms = audit_number(event, "grant.deadline_ms");
    } else if (audit_number(event, "grant.ended_ms") != 0)
        drop_grant(search, audit_text(event, "grant.id"));
}

static void match_record(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct search *search = arg;
    const struct lapse_audit_filter *filter = search->filter;
    int64_t time_ms = audit_number(event, "time_ms");
    if (time_ms < filter->from_ms) {
        track_earlier_record(search, record, event);
        return;
    }
    emit_active_grants(search);
    if ((filter->to_ms == 0 || time_ms < filter->to_ms) && audit_match(filter, event))
        emit_record(search, record);
}

lapse_result record_search(const struct audit_source *source, const struct lapse_audit_filter *filter, bool in_force,
                           size_t limit, void (*on_record)(void *arg, const struct lapse_audit_record *record),
                           void *arg, struct lapse_error *error)
{
    struct search search = {.filter = filter,
                            .in_force = in_force,
                            .left = limit,
                            .on_record = on_record,
                            .arg = arg,
                            .indexes = json_object()};
    struct audit_proof proof;
    lapse_result result = audit_source_read(source, match_record, &search, &proof, error);
    if (lapse_is_ok(result))
        emit_active_grants(&search);
    for (size_t i = 0; i < search.n_held; i++)
        codec_release(&schema_audit_record, &search.held[i].record);
    free(search.held);
    json_decref(search.indexes);
    return result;
}
