#include "node/health/point_states.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "proto/command/point.h"
#include "store/exposures.h"

/* A report is a protobuf message. Unknown fields are skipped, like those of the Hello that carries it. */
enum {
    REPORT_SCANNED = 1, /* The number of points in the slice, which keeps a report without entries from being empty. */
    REPORT_ENTRY = 2    /* Repeated: a point with a stream at the sender. */
};
enum {
    ENTRY_REVISION = 1,
    ENTRY_AGE_MS = 2,
    ENTRY_CERTIFICATE_EXPIRES_S = 3,
    ENTRY_PROBLEM = 4,
    ENTRY_BLOCKS_RETENTION = 5,
    ENTRY_EXPIRING_CA = 6,
    ENTRY_REACHES_ONLY_ONE_NODE = 7,
    ENTRY_UNLISTED_SESSIONS = 8 /* The number plus one, because a field with the value 0 is omitted. */
};

struct point_record {
    uint64_t revision; /* The revision of the registration, which identifies the instance. */
    uint64_t node_id;  /* This and the next four members are those of struct point_contact. */
    int64_t contact_ms, certificate_expires_s;
    char *expiring_ca, *problem; /* NULL if there is none. */
    int64_t added_ms;            /* Reports about the point were ignored before this time. */
    int64_t confirmed_ms;        /* The last contact at which the point did not block retention, or `added_ms`. */
    int64_t one_node_ms;         /* The first of the latest contacts at which it reached only one node, or 0. */
    uint32_t unlisted_sessions;  /* This and the next member are those of struct point_contact. */
    bool has_unlisted_sessions;
    bool is_silent;  /* The last pass found the point silent. */
    bool is_scanned; /* The current pass has found the point in the store. */
};

const char *point_state_name(enum contact_state state)
{
    static const char *const names[POINT_STATES] = {"unknown", "connected", "synchronizing", "silent"};
    return names[state];
}

/* Returns the time that a pass over all points takes, on any node. */
static int64_t compute_pass_ms(const struct store *store)
{
    return max_i64(POINT_STATES_PASS_MS, (store_points(store) / POINT_STATES_SLICE + 1) * POINT_STATES_ROUND_MS);
}

/* --- Records ------------------------------------------------------------------------------------------------------ */

/* Returns the position of the first record whose revision is not less than `revision`. */
static size_t find_position(const struct point_states *states, uint64_t revision)
{
    size_t low = 0, high = states->n_records;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (states->records[middle].revision < revision)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct point_record *find_record(const struct point_states *states, uint64_t revision)
{
    const size_t i = find_position(states, revision);
    return i < states->n_records && states->records[i].revision == revision ? &states->records[i] : NULL;
}

/* Returns the record of a point that no node has reported. Its registration counts as its last contact. */
static struct point_record create_record(const struct point_states_input *input, const struct point *point)
{
    const int64_t age_ms = input->cluster_time_ms == 0 ? UINT32_MAX : input->cluster_time_ms - point->registered_ms;
    return (struct point_record){.revision = point->revision,
                                 .contact_ms = input->now_ms - max_i64(age_ms, 0),
                                 .added_ms = input->now_ms,
                                 .confirmed_ms = input->now_ms};
}

static struct point_record *find_or_add_record(struct point_states *states, const struct point_states_input *input,
                                               const struct point *point)
{
    const size_t i = find_position(states, point->revision);
    if (i == states->n_records || states->records[i].revision != point->revision) {
        ARRAY_GROW(states->records, states->n_records, states->capacity);
        memmove(states->records + i + 1, states->records + i, (states->n_records++ - i) * sizeof *states->records);
        states->records[i] = create_record(input, point);
    }
    return &states->records[i];
}

/* Returns false for the observation of an old stream, which a node keeps for a while after the point has moved. */
static bool is_current(const struct point_record *record, const struct point_contact *contact)
{
    return record->node_id == 0 || record->node_id == contact->node_id || contact->time_ms > record->contact_ms;
}

/* Replaces `*stored` with a copy of `string`, or with NULL if the string is empty. */
static void store_string(char **stored, const char *string)
{
    if (slice_equal(slice_str(*stored), slice_str(string)))
        return;
    free(*stored);
    *stored = string[0] == '\0' ? NULL : mem_strdup(string);
}

static void free_record(struct point_record *record)
{
    free(record->expiring_ca);
    free(record->problem);
}

static void store_contact(struct point_record *record, const struct point_contact *contact)
{
    record->node_id = contact->node_id;
    record->contact_ms = contact->time_ms;
    record->certificate_expires_s = contact->certificate_expires_s;
    record->has_unlisted_sessions = contact->has_unlisted_sessions;
    record->unlisted_sessions = contact->unlisted_sessions;
    if (!contact->blocks_retention)
        record->confirmed_ms = contact->time_ms;
    if (!contact->reaches_only_one_node || record->one_node_ms == 0)
        record->one_node_ms = contact->reaches_only_one_node ? contact->time_ms : 0;
    store_string(&record->expiring_ca, contact->expiring_ca);
    store_string(&record->problem, contact->problem);
}

static struct point_contact load_contact(const struct point_record *record)
{
    struct point_contact contact = {.node_id = record->node_id,
                                    .time_ms = record->contact_ms,
                                    .certificate_expires_s = record->certificate_expires_s,
                                    .has_unlisted_sessions = record->has_unlisted_sessions,
                                    .unlisted_sessions = record->unlisted_sessions};
    CHECK(slice_to_cstr(slice_str(record->expiring_ca), contact.expiring_ca, sizeof contact.expiring_ca));
    CHECK(slice_to_cstr(slice_str(record->problem), contact.problem, sizeof contact.problem));
    return contact;
}

/* --- States ------------------------------------------------------------------------------------------------------- */

/* Returns true if node `id` has recently reported a whole pass. */
static bool is_reporting(const struct point_states *states, const struct point_states_input *input, uint64_t id)
{
    const int64_t pass_ms = compute_pass_ms(input->store);
    for (const struct point_reporter *node = states->reporters; node < states->reporters + LIMIT_PEERS; node++)
        if (node->id == id)
            return node->last_ms - node->first_ms >= pass_ms && input->now_ms - node->last_ms <= 2 * pass_ms;
    return false;
}

static enum contact_state decide_state(const struct point_states *states, const struct point_states_input *input,
                                       const struct point *point, const struct point_record *record, int64_t contact_ms)
{
    const int64_t delay_ms = 2 * compute_pass_ms(input->store);
    if (input->now_ms - contact_ms <= point->lease_ms + delay_ms)
        return point->synchronizing ? POINT_SYNCHRONIZING : POINT_CONNECTED;
    if (input->is_partial)
        return POINT_UNKNOWN;
    if (record->is_silent) /* Only a new contact ends the silence, and not the restart of another node. */
        return POINT_SILENT;
    bool is_certain = input->has_quorum && input->now_ms - record->added_ms >= delay_ms;
    for (uint32_t i = 0; i < input->n_peers; i++)
        is_certain &= is_reporting(states, input, input->peers[i]);
    return is_certain ? POINT_SILENT : POINT_UNKNOWN;
}

struct point_status point_states_get(const struct point_states *states, const struct point_states_input *input,
                                     const struct point *point)
{
    const struct point_record *found = find_record(states, point->revision);
    const struct point_record record = found != NULL ? *found : create_record(input, point);
    struct point_status status;
    if (!input->observe(input->arg, point, &status.contact) || !is_current(&record, &status.contact))
        status.contact = load_contact(&record);
    status.state = decide_state(states, input, point, &record, status.contact.time_ms);
    return status;
}

/* --- Passes ------------------------------------------------------------------------------------------------------- */

/* Returns the named point whose certificate expires last. */
static struct point_culprit *find_least_urgent(struct point_culprits *culprits)
{
    struct point_culprit *last = culprits->named;
    for (struct point_culprit *other = last; other < culprits->named + FINDINGS_PER_KIND; other++)
        last = other->contact.certificate_expires_s > last->contact.certificate_expires_s ? other : last;
    return last;
}

static void add_culprit(struct point_tally *tally, enum point_condition condition, const struct point *point,
                        const struct point_record *record)
{
    struct point_culprits *culprits = &tally->with[condition];
    struct point_culprit *culprit = culprits->n < FINDINGS_PER_KIND ? &culprits->named[culprits->n] : NULL;
    culprits->n++;
    if (culprit == NULL && condition == POINT_CERTIFICATE_IS_DUE &&
        record->certificate_expires_s < find_least_urgent(culprits)->contact.certificate_expires_s)
        culprit = find_least_urgent(culprits);
    if (culprit == NULL)
        return;
    CHECK(slice_to_cstr(point->id, culprit->id, sizeof culprit->id));
    culprit->contact = load_contact(record);
}

static void count_point(struct point_tally *tally, const struct point_states_input *input, const struct point *point,
                        const struct point_record *record, enum contact_state state)
{
    const bool is_stalled = input->cluster_time_ms - point->registered_ms > POINT_STATES_SYNCHRONIZING_MS;
    tally->in_state[state]++;
    if (state == POINT_SILENT || state == POINT_UNKNOWN)
        add_culprit(tally, state == POINT_SILENT ? POINT_IS_SILENT : POINT_IS_UNKNOWN, point, record);
    else if (state == POINT_SYNCHRONIZING ? is_stalled : record->problem != NULL)
        add_culprit(tally, POINT_CANNOT_SERVE, point, record);
    if (point->termination == TERMINATION_NONE && !store_point_observes(input->store, point))
        add_culprit(tally, POINT_IS_CHECK_ONLY, point, record);
    if (record->contact_ms - record->confirmed_ms > POINT_STATES_UNCONFIRMED_MS)
        add_culprit(tally, POINT_BLOCKS_RETENTION, point, record);
    if (record->certificate_expires_s != 0)
        add_culprit(tally, POINT_CERTIFICATE_IS_DUE, point, record);
    if (state == POINT_CONNECTED && record->one_node_ms != 0 &&
        input->now_ms - record->one_node_ms >= POINT_STATES_ONE_NODE_MS)
        add_culprit(tally, POINT_REACHES_ONE_NODE, point, record);
}

static void put_entry(struct wire_writer *writer, uint64_t revision, const struct point_contact *contact,
                      int64_t now_ms)
{
    const size_t mark = wire_begin(writer, REPORT_ENTRY);
    wire_put_uint(writer, ENTRY_REVISION, revision);
    wire_put_uint(writer, ENTRY_AGE_MS, (uint64_t)max_i64(now_ms - contact->time_ms, 0));
    wire_put_uint(writer, ENTRY_CERTIFICATE_EXPIRES_S, (uint64_t)contact->certificate_expires_s);
    wire_put_bytes(writer, ENTRY_PROBLEM, slice_str(contact->problem));
    wire_put_uint(writer, ENTRY_BLOCKS_RETENTION, contact->blocks_retention);
    wire_put_bytes(writer, ENTRY_EXPIRING_CA, slice_str(contact->expiring_ca));
    wire_put_uint(writer, ENTRY_REACHES_ONLY_ONE_NODE, contact->reaches_only_one_node);
    wire_put_uint(writer, ENTRY_UNLISTED_SESSIONS, contact->unlisted_sessions + 1ULL);
    wire_end(writer, mark);
}

static void scan_point(struct point_states *states, const struct point_states_input *input, const struct point *point,
                       struct wire_writer *report)
{
    struct point_record *record = find_or_add_record(states, input, point);
    struct point_contact contact;
    if (input->observe(input->arg, point, &contact)) {
        put_entry(report, point->revision, &contact, input->now_ms);
        if (is_current(record, &contact))
            store_contact(record, &contact);
    }
    const enum contact_state state = decide_state(states, input, point, record, record->contact_ms);
    record->is_silent = state == POINT_SILENT;
    record->is_scanned = true;
    if (!point->fenced && !point_is_restore_placeholder(point))
        count_point(&states->next_tally, input, point, record, state);
}

/* Publishes the tally, and removes the records of the points that are no longer registered. */
static void finish_pass(struct point_states *states)
{
    size_t n_retained = 0;
    for (size_t i = 0; i < states->n_records; i++) {
        if (!states->records[i].is_scanned) {
            free_record(&states->records[i]);
            continue;
        }
        states->records[n_retained] = states->records[i];
        states->records[n_retained++].is_scanned = false;
    }
    states->n_records = n_retained;
    states->tally = states->next_tally;
    memset(&states->next_tally, 0, sizeof states->next_tally);
    states->cursor = 0;
}

bool point_states_scan(struct point_states *states, const struct point_states_input *input, struct buf *report)
{
    struct wire_writer writer = wire_writer(report);
    struct point point;
    uint32_t n = 0;
    if (states->cursor == 0 && input->now_ms < states->next_pass_ms)
        return false;
    if (states->cursor == 0) /* Half a round is subtracted, because the timer of a round may fire slightly early. */
        states->next_pass_ms = input->now_ms + POINT_STATES_PASS_MS - POINT_STATES_ROUND_MS / 2;
    for (; n < POINT_STATES_SLICE && store_point_after(input->store, states->cursor, &point); n++) {
        states->cursor = point.revision;
        scan_point(states, input, &point, &writer);
    }
    wire_put_uint(&writer, REPORT_SCANNED, n);
    CHECK(!writer.failed);
    if (n < POINT_STATES_SLICE)
        finish_pass(states);
    return n < POINT_STATES_SLICE;
}

/* --- Reports from other nodes ------------------------------------------------------------------------------------- */

/* A new reporter replaces the one with the oldest report, such as a removed node. */
static void record_reporter(struct point_states *states, uint64_t id, int64_t now_ms, int64_t pass_ms)
{
    struct point_reporter *reporter = states->reporters;
    for (struct point_reporter *other = reporter; other < states->reporters + LIMIT_PEERS; other++)
        if (reporter->id != id && (other->id == id || other->last_ms < reporter->last_ms))
            reporter = other;
    if (reporter->id != id || now_ms - reporter->last_ms > 2 * pass_ms)
        *reporter = (struct point_reporter){.id = id, .first_ms = now_ms};
    reporter->last_ms = now_ms;
}

static void receive_entry(struct point_states *states, uint64_t from, struct slice entry, int64_t now_ms)
{
    struct wire_reader reader = wire_reader(entry);
    struct wire_field field;
    struct point_contact contact = {.node_id = from, .time_ms = now_ms};
    struct point_record *record = NULL;
    uint64_t unlisted = 0;
    bool is_valid = true;
    while (wire_next(&reader, &field)) {
        const bool is_number = field.type == WIRE_VARINT;
        if (field.number == ENTRY_REVISION && is_number)
            record = find_record(states, field.value);
        else if (field.number == ENTRY_AGE_MS && is_number && field.value <= UINT32_MAX)
            contact.time_ms = now_ms - (int64_t)field.value;
        else if (field.number == ENTRY_CERTIFICATE_EXPIRES_S && is_number && field.value <= LIMIT_TIME_MS_MAX / 1000)
            contact.certificate_expires_s = (int64_t)field.value;
        else if (field.number == ENTRY_PROBLEM && field.type == WIRE_BYTES && slice_is_text(field.bytes, false))
            is_valid &= slice_to_cstr(field.bytes, contact.problem, sizeof contact.problem);
        else if (field.number == ENTRY_BLOCKS_RETENTION && is_number)
            contact.blocks_retention = field.value != 0;
        else if (field.number == ENTRY_EXPIRING_CA && field.type == WIRE_BYTES && slice_is_text(field.bytes, false))
            is_valid &= slice_to_cstr(field.bytes, contact.expiring_ca, sizeof contact.expiring_ca);
        else if (field.number == ENTRY_REACHES_ONLY_ONE_NODE && is_number)
            contact.reaches_only_one_node = field.value != 0;
        else if (field.number == ENTRY_UNLISTED_SESSIONS && is_number && field.value <= UINT32_MAX + 1ULL)
            unlisted = field.value;
        else
            is_valid &= field.number > ENTRY_UNLISTED_SESSIONS;
    }
    contact.has_unlisted_sessions = unlisted > 0;
    contact.unlisted_sessions = unlisted > 0 ? (uint32_t)(unlisted - 1) : 0;
    if (is_valid && !reader.failed && record != NULL && is_current(record, &contact))
        store_contact(record, &contact);
}

void point_states_receive(struct point_states *states, const struct store *store, uint64_t from, struct slice report,
                          int64_t now_ms)
{
    struct wire_reader reader = wire_reader(report);
    struct wire_field field;
    while (wire_next(&reader, &field))
        if (field.number == REPORT_ENTRY && field.type == WIRE_BYTES)
            receive_entry(states, from, field.bytes, now_ms);
    if (!reader.failed)
        record_reporter(states, from, now_ms, compute_pass_ms(store));
}

void point_states_free(struct point_states *states)
{
    for (size_t i = 0; i < states->n_records; i++)
        free_record(&states->records[i]);
    free(states->records);
    states->records = NULL;
    states->n_records = states->capacity = 0;
}
