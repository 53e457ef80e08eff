/* Reads and verifies the data directory after a shutdown or crash. It writes nothing, because log.c makes the repairs.
 *
 * It reads the identity, the vote, the watermarks, the newest snapshot and then the segments, each of which must
 * continue the previous one. An invalid record is treated as corruption, unless all of these conditions identify it as
 * a torn tail (an incomplete last write):
 * - It is in the last segment.
 * - No later record proves that it had been synced (log_scan.h).
 * - Its index is above every acknowledged index in the watermarks and the snapshot. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/arrays.h"
#include "base/check.h"
#include "raft/log/log_internal.h"

static int compare_snapshots(const void *a, const void *b)
{
    const struct snapshot_id *x = a, *y = b;
    return x->index != y->index ? compare_u64(&x->index, &y->index) : compare_u64(&x->term, &y->term);
}

static void classify_name(void *arg, const char *name)
{
    struct name_list *names = arg;
    struct snapshot_id id;
    uint64_t first;
    if (segment_name_parse(name, &first)) {
        ARRAY_GROW(names->segments, names->n_segments, names->segments_capacity);
        names->segments[names->n_segments++] = first;
    } else if (snapshot_name_parse(name, &id.index, &id.term)) {
        ARRAY_GROW(names->snapshots, names->n_snapshots, names->snapshots_capacity);
        names->snapshots[names->n_snapshots++] = id;
    } else if (strcmp(name, NAME_IDENTITY) == 0) {
        names->identity = true;
    } else if (strcmp(name, NAME_FORMAT_TMP) == 0) {
        names->format_tmp = true;
    } else if (strcmp(name, NAME_UNSYNCED_WATERMARK) != 0 && strncmp(name, "vote-", 5) != 0 &&
               strncmp(name, "mark-", 5) != 0) {
        return; /* Other modules may keep files here, and leftover *.tmp files do not indicate a log. */
    }
    names->any = true;
}

lapse_result names_list(struct disk *disk, struct name_list *names, struct lapse_error *error)
{
    *names = (struct name_list){0};
    lapse_result result = disk->ops->list(disk, classify_name, names, error);
    if (names->n_segments > 0)
        qsort(names->segments, names->n_segments, sizeof *names->segments, compare_u64);
    if (names->n_snapshots > 0)
        qsort(names->snapshots, names->n_snapshots, sizeof *names->snapshots, compare_snapshots);
    return result;
}

void name_list_free(struct name_list *names)
{
    free(names->segments);
    free(names->snapshots);
    *names = (struct name_list){0};
}

lapse_result file_load(struct disk *disk, const char *name, uint8_t **bytes, size_t *len, struct lapse_error *error)
{
    struct disk_file *file = NULL;
    uint8_t *data = NULL;
    uint64_t size = 0;
    lapse_result result = disk->ops->open(disk, name, false, &file, error);
    if (!lapse_is_ok(result))
        return result;
    result = disk->ops->size(disk, file, &size, error);
    if (lapse_is_ok(result)) {
        data = mem_alloc((size_t)size);
        result = disk->ops->read(disk, file, 0, data, (size_t)size, error);
    }
    disk->ops->close(disk, file);
    if (!lapse_is_ok(result)) {
        free(data);
        return result;
    }
    *bytes = data;
    *len = (size_t)size;
    return lapse_ok();
}

lapse_result log_check_version(struct disk *disk, struct lapse_error *error)
{
    uint8_t *bytes = NULL;
    size_t len = 0;
    struct frame frame;
    lapse_result result = lapse_ok();
    if (lapse_is_ok(file_load(disk, NAME_IDENTITY, &bytes, &len, NULL)) &&
        frame_parse(slice_of(bytes, len), FRAME_IDENTITY, &frame))
        result = log_reject_old_format(frame.body, "the data directory", error);
    free(bytes);
    return result;
}

lapse_result log_read_identity(struct disk *disk, struct log_identity *identity, struct lapse_error *error)
{
    uint8_t *bytes = NULL;
    size_t len = 0;
    struct frame frame;
    struct log_identity decoded = {0};
    lapse_result result = file_load(disk, NAME_IDENTITY, &bytes, &len, error);
    if (!lapse_is_ok(result))
        return result;
    const bool is_intact = frame_parse(slice_of(bytes, len), FRAME_IDENTITY, &frame) && frame.size == len;
    if (is_intact)
        result = log_reject_old_format(frame.body, "the data directory", error);
    if (lapse_is_ok(result) && !(is_intact && identity_decode(frame.body, &decoded)))
        result = log_corrupt(error, NAME_IDENTITY, 0, "the file is damaged or has a newer format");
    if (lapse_is_ok(result))
        *identity = decoded;
    free(bytes);
    return result;
}

static lapse_result read_identity(struct log_recovery_state *recovery, struct lapse_error *error)
{
    if (!recovery->names.identity && (recovery->names.format_tmp || !recovery->names.any))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the data directory is empty; run lapsed init for a new cluster, or lapsed join");
    if (!recovery->names.identity)
        return log_corrupt(error, NAME_IDENTITY, 0, "the file is missing");
    return log_read_identity(recovery->disk, &recovery->state.identity, error);
}

static lapse_result read_vote(struct log_recovery_state *recovery, struct lapse_error *error)
{
    struct vote vote;
    lapse_result result = duplicated_record_open(&recovery->vote, recovery->disk, "vote", error);
    if (!lapse_is_ok(result))
        return result;
    if (!BODY_DECODE(duplicated_record_value(&recovery->vote), disk_vote, &vote))
        return log_corrupt(error, "vote-0", 0, "it has a newer format");
    recovery->state.term = vote.term;
    recovery->state.voted_for = vote.voted_for;
    return result;
}

static lapse_result read_watermark(struct log_recovery_state *recovery, struct lapse_error *error)
{
    struct unsynced_watermark unsynced;
    struct watermark *watermark = &recovery->watermark;
    lapse_result result = duplicated_record_open(&recovery->watermark_record, recovery->disk, "mark", error);
    if (!lapse_is_ok(result))
        return result;
    if (!BODY_DECODE(duplicated_record_value(&recovery->watermark_record), disk_mark, watermark))
        return log_corrupt(error, "mark-0", 0, "it has a newer format");
    /* This file's name was made durable, so its absence indicates data loss. */
    result = recovery->disk->ops->open(recovery->disk, NAME_UNSYNCED_WATERMARK, false, &recovery->unsynced, error);
    if (result.code == LAPSE_NOT_FOUND)
        return log_corrupt(error, NAME_UNSYNCED_WATERMARK, 0, "the file is missing");
    if (!lapse_is_ok(result))
        return result;
    recovery->acked_index = watermark->index;
    recovery->acked_term = watermark->term;
    if (unsynced_watermark_read(recovery->disk, recovery->unsynced, recovery->watermark_record.sequence, &unsynced) &&
        unsynced.index > watermark->index) {
        recovery->acked_index = unsynced.index;
        recovery->acked_term = unsynced.term;
    }
    return result;
}

static lapse_result read_snapshot(struct log_recovery_state *recovery, struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    struct disk_file *file = NULL;
    struct log_state *state = &recovery->state;
    if (recovery->names.n_snapshots == 0)
        return lapse_ok();
    struct snapshot_id newest = recovery->names.snapshots[recovery->names.n_snapshots - 1];
    snapshot_name(newest.index, newest.term, name);
    lapse_result result = recovery->disk->ops->open(recovery->disk, name, false, &file, error);
    if (!lapse_is_ok(result))
        return result;
    struct lapse_error fault;
    result = snapshot_file_restore(recovery->disk, file, name, recovery->store_options, &state->snapshot, &state->store,
                                   &fault);
    recovery->disk->ops->close(recovery->disk, file);
    if (result.code == LAPSE_DATA_LOSS)
        return log_fault_of_node(error, &fault);
    if (!lapse_is_ok(result))
        return lapse_fail(error, result.code, "%s", fault.message);
    state->has_snapshot = true;
    if (state->snapshot.index != newest.index || state->snapshot.term != newest.term)
        return log_corrupt(error, name, 0, "the file's index or term does not match its name");
    recovery->install_finish = recovery->watermark.intent == INTENT_INSTALL &&
                               recovery->watermark.intent_index == newest.index &&
                               recovery->watermark.intent_term == newest.term;
    return result;
}

struct collector {
    struct log_state *state;
    size_t capacity;
};

static void collect_entry(void *arg, uint64_t offset, const struct entry_record *record)
{
    struct collector *collector = arg;
    struct log_state *state = collector->state;
    CHECK(state->n_entries < UINT32_MAX);
    ARRAY_GROW(state->entries, state->n_entries, collector->capacity);
    state->entries[state->n_entries++] = segment_entry(offset, record);
}

/* Checks that there is no gap between the snapshot and the first segment. */
static lapse_result check_first_segment(const struct log_recovery_state *recovery, const char *name,
                                        const struct segment_scan *scan, struct lapse_error *error)
{
    uint64_t next = recovery->state.has_snapshot ? recovery->state.snapshot.index + 1 : 1;
    if (scan->header.first > next)
        return log_corrupt(error, name, 0, "the entries %" PRIu64 " to %" PRIu64 " before this log segment are missing",
                           next, scan->header.first - 1);
    if (recovery->state.has_snapshot && scan->header.first == next &&
        scan->header.previous_term != recovery->state.snapshot.term)
        return log_corrupt(error, name, 0, "this log segment does not continue the snapshot");
    return lapse_ok();
}

/* Checks that a segment ends exactly where the next one begins. */
static lapse_result check_continuity(const char *name, const struct segment_scan *before, const char *next_name,
                                     const struct segment_scan *next, struct lapse_error *error)
{
    if (!before->clean && !before->stopped)
        return log_corrupt(error, name, before->end, "entry %" PRIu64 " is damaged, but a later segment exists",
                           before->at.index + 1);
    if (next->header.first > before->at.index + 1)
        return log_corrupt(error, name, before->end, "entries %" PRIu64 " to %" PRIu64 " are missing",
                           before->at.index + 1, next->header.first - 1);
    if (next->header.first != before->at.index + 1 || next->previous != before->at.chain ||
        next->header.previous_term != before->at.term)
        return log_corrupt(error, next_name, 0, "this log segment does not continue the segment before it");
    return lapse_ok();
}

static lapse_result scan_file(struct log_recovery_state *recovery, uint64_t first, const char *name,
                              struct collector *collector, struct segment_scan *scan, struct lapse_error *error)
{
    uint64_t stop_at = recovery->watermark.intent == INTENT_TRUNCATE ? recovery->watermark.intent_index : UINT64_MAX;
    lapse_result result = segment_scan(recovery->disk, name, stop_at, collect_entry, collector, scan, error);
    if (!lapse_is_ok(result))
        return result;
    if (!scan->header_ok)
        return log_corrupt(error, name, 0, "the segment's header is damaged");
    if (scan->header.first != first)
        return log_corrupt(error, name, 0, "according to its header, this log segment starts at entry %" PRIu64,
                           scan->header.first);
    if (scan->fault != NULL)
        return log_corrupt(error, name, scan->end, "entry %" PRIu64 ": %s", scan->at.index + 1, scan->fault);
    return result;
}

/* Decides whether an invalid record at the end of the last segment is an incomplete last write or corruption, by the
 * conditions at the top of this file. */
static lapse_result check_tail(struct log_recovery_state *recovery, const char *name, struct lapse_error *error)
{
    const struct segment_scan *scan = &recovery->tail;
    uint64_t next = scan->at.index + 1;
    if (scan->stopped) {
        recovery->needs_truncation = true;
        return lapse_ok();
    }
    if (scan->witness != 0)
        return log_corrupt(error, name, scan->end, "entry %" PRIu64 " is damaged, but a later one is intact", next);
    if (!scan->clean && next <= recovery->acked_index)
        return log_corrupt(error, name, scan->end, "entry %" PRIu64 " was acknowledged but is damaged", next);
    if (next <= recovery->acked_index)
        return log_corrupt(error, name, scan->end,
                           "the log ends at entry %" PRIu64 ", but entry %" PRIu64 " was acknowledged", scan->at.index,
                           recovery->acked_index);
    if (!scan->clean) {
        recovery->needs_truncation = true;
        recovery->state.torn_tail_truncated = true;
        (void)snprintf(recovery->state.note, sizeof recovery->state.note,
                       "%s: truncated an incomplete last write at byte %" PRIu64 ", after entry %" PRIu64, name,
                       scan->end, scan->at.index);
    }
    return lapse_ok();
}

static lapse_result check_term_at(const struct log_recovery_state *recovery, uint64_t index, uint64_t term,
                                  const char *what, struct lapse_error *error)
{
    const struct log_state *state = &recovery->state;
    if (index < state->first_index || index >= state->first_index + state->n_entries ||
        state->entries[index - state->first_index].term == term)
        return lapse_ok();
    char name[LOG_NAME_SIZE];
    segment_name(recovery->tail.header.first, name);
    return log_corrupt(error, name, 0, "the term of entry %" PRIu64 " differs from that in the %s", index, what);
}

/* Checks that the segment that was last when the watermark (the last acknowledged index) was written still exists. */
static lapse_result check_marked_segment(const struct log_recovery_state *recovery, struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    for (size_t i = 0; i < recovery->keep_segments; i++) {
        if (recovery->names.segments[i] == recovery->watermark.segment)
            return lapse_ok();
    }
    segment_name(recovery->watermark.segment, name);
    return log_corrupt(error, name, 0, "the file is missing");
}

static lapse_result read_segments(struct log_recovery_state *recovery, struct lapse_error *error)
{
    char name[LOG_NAME_SIZE], before_name[LOG_NAME_SIZE];
    struct collector collector = {&recovery->state, 0};
    lapse_result result = check_marked_segment(recovery, error);
    for (size_t i = 0; i < recovery->keep_segments && lapse_is_ok(result); i++) {
        struct segment_scan before = recovery->tail;
        segment_name(recovery->names.segments[i], name);
        result = scan_file(recovery, recovery->names.segments[i], name, &collector, &recovery->tail, error);
        if (!lapse_is_ok(result))
            break;
        if (i == 0) {
            recovery->state.first_index = recovery->tail.header.first;
            result = check_first_segment(recovery, name, &recovery->tail, error);
        } else {
            result = check_continuity(before_name, &before, name, &recovery->tail, error);
        }
        memcpy(before_name, name, sizeof name);
    }
    return lapse_is_ok(result) ? check_tail(recovery, name, error) : result;
}

static lapse_result read_log(struct log_recovery_state *recovery, struct lapse_error *error)
{
    struct log_state *state = &recovery->state;
    if (recovery->install_finish) {
        state->first_index = state->snapshot.index + 1;
        return lapse_ok();
    }
    recovery->keep_segments = recovery->names.n_segments;
    while (recovery->watermark.intent == INTENT_TRUNCATE && recovery->keep_segments > 0 &&
           recovery->names.segments[recovery->keep_segments - 1] > recovery->watermark.intent_index)
        recovery->keep_segments--;
    if (state->has_snapshot && state->snapshot.index > recovery->acked_index) {
        recovery->acked_index = state->snapshot.index;
        recovery->acked_term = state->snapshot.term;
    }
    lapse_result result = read_segments(recovery, error);
    if (lapse_is_ok(result))
        result = check_term_at(recovery, recovery->acked_index, recovery->acked_term, "mark", error);
    if (lapse_is_ok(result) && state->has_snapshot)
        result = check_term_at(recovery, state->snapshot.index, state->snapshot.term, "snapshot", error);
    /* A node persists a term before it accepts entries of that term. */
    if (lapse_is_ok(result) && recovery->tail.at.term > state->term)
        result = log_corrupt(error, "vote-0", 0, "the saved Raft term is older than the term of the last log entry");
    return result;
}

lapse_result recovery_run(struct log_recovery_state *recovery, struct lapse_error *error)
{
    lapse_result result = names_list(recovery->disk, &recovery->names, error);
    if (lapse_is_ok(result))
        result = read_identity(recovery, error);
    if (lapse_is_ok(result))
        result = read_vote(recovery, error);
    if (lapse_is_ok(result))
        result = read_watermark(recovery, error);
    if (lapse_is_ok(result))
        result = read_snapshot(recovery, error);
    if (lapse_is_ok(result))
        result = read_log(recovery, error);
    return result;
}

void recovery_free(struct log_recovery_state *recovery)
{
    duplicated_record_close(&recovery->vote);
    duplicated_record_close(&recovery->watermark_record);
    if (recovery->unsynced != NULL)
        recovery->disk->ops->close(recovery->disk, recovery->unsynced);
    name_list_free(&recovery->names);
    log_state_free(&recovery->state);
}
