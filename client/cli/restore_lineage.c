#include "client/cli/restore_lineage.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "proto/grant/chain.h"

/* The only epoch that does not start with a restore. */
#define FIRST_EPOCH 1

void lineage_append(struct lineage *lineage, struct restored_state state)
{
    CHECK(lineage->n == 0 || state.revision < lineage_oldest(lineage)->revision);
    ARRAY_GROW(lineage->states, lineage->n, lineage->capacity);
    lineage->states[lineage->n++] = state;
}

const struct restored_state *lineage_oldest(const struct lineage *lineage)
{
    return &lineage->states[lineage->n - 1];
}

/* --- Records ------------------------------------------------------------------------------------------------------ */

static bool has_type(const json_t *event, const char *type)
{
    return strcmp(audit_text(event, "type"), type) == 0;
}

/* Returns whether `record`, which has the state's revision or the next one, is in the state's hash chain. */
static bool matches_hash(const struct restored_state *state, const struct lapse_audit_record *record)
{
    struct chain_head expected;
    if (strlen(state->hash) != 2 * sizeof expected.hash)
        return false;
    for (size_t i = 0; i < sizeof expected.hash; i++)
        expected.hash[i] = (uint8_t)(16 * hex_digit_value((uint8_t)state->hash[2 * i]) +
                                     hex_digit_value((uint8_t)state->hash[2 * i + 1]));
    if (record->revision > state->revision)
        chain_extend(&expected, record->epoch, slice_of(record->event.data, record->event.len));
    return slice_equal(slice_of(expected.hash, sizeof expected.hash), slice_of(record->hash.data, record->hash.len));
}

/* A closed cluster rejects all requests. A request therefore proves the opening, whose record may be years old. */
static void track_phase(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct lineage_match *match = arg;
    if (record->revision > lineage_oldest(match->lineage)->revision)
        return;
    if (has_type(event, "EVENT_EPOCH_STARTED")) {
        match->phase = EPOCH_PHASE_CLOSED;
        match->base = (struct restored_state){.revision = record->revision - 1,
                                              .time_ms = audit_number(event, "epoch_start.time_ms")};
        (void)audit_hex(event, "epoch_start.hash", match->base.hash);
    } else if (has_type(event, "EVENT_CLUSTER_OPENED") || has_type(event, "EVENT_REQUESTED")) {
        match->phase = EPOCH_PHASE_OPEN;
    }
}

bool lineage_match_record(struct lineage_match *match, const struct lapse_audit_record *record, const json_t *event)
{
    const struct restored_state *current = match->lineage->states, *oldest = lineage_oldest(match->lineage);
    const int64_t time_ms = audit_number(event, "time_ms");
    const bool starts_epoch = has_type(event, "EVENT_EPOCH_STARTED");
    if (match->first == 0) {
        match->first = record->revision;
        match->first_ms = time_ms;
        match->starts_with_restore = starts_epoch;
        match->phase = record->epoch == FIRST_EPOCH ? EPOCH_PHASE_OPEN : EPOCH_PHASE_UNKNOWN;
        /* This record cannot follow the restored state, because it is older. */
        match->diverges = !starts_epoch && record->revision > current->revision && time_ms < current->time_ms;
    }
    track_phase(match, record, event);
    for (const struct restored_state *state = current; state <= oldest; state++) {
        if (record->revision != state->revision && record->revision != state->revision + 1)
            continue;
        if (matches_hash(state, record)) {
            match->link = state;
            match->is_abandoned = starts_epoch && record->revision > state->revision;
            break;
        }
        match->diverges |= state == current;
    }
    return match->link != NULL ? record->revision > match->link->revision : time_ms > oldest->time_ms;
}

/* --- Files -------------------------------------------------------------------------------------------------------- */

/* Lists the full files of `source`. The list is empty unless the source is a single archive. */
static struct audit_archive_list list_files(const struct audit_source *source)
{
    struct audit_archive_list list = {0};
    if (source->n_files == 1)
        (void)audit_archive_list(source->files[0], &list, NULL).code;
    return list;
}

void lineage_find_phase(struct lineage_match *match, const struct audit_source *source)
{
    struct audit_archive_list list = list_files(source);
    uint64_t first = match->first;
    for (size_t i = list.n; i-- > 0 && match->phase == EPOCH_PHASE_UNKNOWN;) {
        const struct audit_source file = {.files = &list.files[i].path, .n_files = 1, .keys = source->keys};
        struct lineage_match older = *match;
        struct audit_proof proof;
        struct lapse_error error;
        if (list.files[i].first >= first)
            continue;
        if (!lapse_is_ok(audit_source_read(&file, track_phase, &older, &proof, &error)) ||
            proof.verdict.last + 1 < first)
            break;
        first = proof.verdict.first;
        *match = older;
    }
    audit_archive_list_free(&list);
}

/* A false file name hides no record, because the files that are read must still contain the link. */
lapse_result lineage_read(const struct lineage *lineage, const struct audit_source *source, audit_record_cb on_record,
                          void *arg, struct audit_proof *proof, struct lapse_error *error)
{
    struct audit_archive_list list = list_files(source);
    struct audit_source newer = {.files = mem_calloc(list.n + 1, sizeof *newer.files), .keys = source->keys};
    char latest[PATH_MAX + sizeof "/" AUDIT_ARCHIVE_LATEST];
    for (size_t i = 0; i < list.n; i++)
        if (newer.n_files > 0 || list.files[i].last >= lineage_oldest(lineage)->revision)
            newer.files[newer.n_files++] = list.files[i].path;
    if (list.n > 0) {
        (void)snprintf(latest, sizeof latest, "%s/" AUDIT_ARCHIVE_LATEST, source->files[0]);
        if (access(latest, F_OK) == 0)
            newer.files[newer.n_files++] = latest;
        else if (newer.n_files == 0)
            newer.files[newer.n_files++] = list.files[list.n - 1].path;
    }
    const lapse_result result = audit_source_read(list.n > 0 ? &newer : source, on_record, arg, proof, error);
    free(newer.files);
    audit_archive_list_free(&list);
    return result;
}
