/* Tests damage to a closed data directory, for each byte, file and length. No acknowledged data may be lost without an
 * error. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "tests/unit/raft/log/log_fixture.h"
#include "tests/unit/unit.h"

#define LAST 30

static uint64_t nonces[LAST + 1];

/* Returns a small directory with every kind of content: several segments, a vote, a snapshot and unsynced watermarks
 * (records of the last acknowledged index). */
static struct node sample_node(void)
{
    struct node node = {.disk = virtual_disk_new(), .segment_bytes = 1024};
    for (uint64_t i = 0; i <= LAST; i++)
        nonces[i] = 1000 + i;
    expect(lapse_is_ok(node_format(&node, &nonces[1], 2)));
    expect(lapse_is_ok(node_open(&node)));
    expect(lapse_is_ok(node_vote(&node, 2, 3)));
    for (uint64_t i = 3; i <= LAST; i += 4)
        expect(lapse_is_ok(node_append(&node, i, 2, &nonces[i], i + 4 > LAST ? (uint32_t)(LAST - i + 1) : 4)));
    expect(lapse_is_ok(node_snapshot(&node, 12, 2, 1)));
    node_close(&node);
    return node;
}

static bool is_intact(const struct node *node)
{
    const struct log_state *state = &node->state;
    if (state->term != 2 || state->voted_for != 3 || !state->has_snapshot || state->snapshot.index != 12 ||
        store_time_ms(state->store) != 12 || strcmp(state->identity.cluster, FIXTURE_CLUSTER) != 0 ||
        state->identity.node_id != 7)
        return false;
    /* Entries that the snapshot covers may be missing from the start of the log without any loss. */
    if (state->first_index > 13 || state->first_index + state->n_entries != LAST + 1)
        return false;
    for (uint64_t i = state->first_index; i <= LAST; i++) {
        if (!entry_is(&state->entries[i - state->first_index], i <= 2 ? 1 : 2, nonces[i]))
            return false;
    }
    return true;
}

/* Opens a damaged copy of the directory. The log must either open intact, or be left unchanged and rejected with a
 * message that names the file and the recovery step. */
static bool check_damaged_copy(struct node *node, const char *file, const char *how, uint64_t at)
{
    struct disk *before = virtual_disk_clone(node->disk);
    lapse_result verified = log_verify(node->disk, NULL);
    expect(virtual_disk_equal(before, node->disk), "verify changed the directory");
    bool opened = lapse_is_ok(node_open(node));
    expect_eq(opened, lapse_is_ok(verified));
    if (opened) {
        bool intact = is_intact(node);
        expect(intact, "%s %s at %" PRIu64 ": opened with less than was acknowledged", file, how, at);
    } else {
        expect_eq(node->error.code, LAPSE_DATA_LOSS, "%s %s at %" PRIu64 ": %s", file, how, at, node->error.message);
        expect(strlen(node->error.message) <= 300, "%zu bytes: %s", strlen(node->error.message), node->error.message);
        expect_not_null(strstr(node->error.message, "under a new id"), "%s", node->error.message);
        expect(virtual_disk_equal(before, node->disk), "a refused open changed the directory");
    }
    virtual_disk_free(before);
    return opened;
}

static bool error_names_file(const struct node *node, const char *file)
{
    return strncmp(node->error.message, file, strlen(file)) == 0;
}

static bool is_repairable(const char *file)
{
    return strncmp(file, "vote-", 5) == 0 || strncmp(file, "mark", 4) == 0;
}

struct damage_counts {
    uint64_t refused, opened;
};

/* Returns the distance between tested bytes. */
static uint64_t test_stride(void)
{
    return getenv("LAPSE_FEW") == NULL ? 1 : 5;
}

/* Flips one bit in each byte of the file. A rejection must name this file. */
static void flip_file(const struct node *intact, const char *file, struct damage_counts *counts)
{
    uint64_t size = virtual_disk_size(intact->disk, file);
    for (uint64_t at = 0; at < size; at += test_stride()) {
        struct node node = {.disk = virtual_disk_clone(intact->disk), .segment_bytes = 1024};
        expect(virtual_disk_flip(node.disk, file, at, (uint8_t)(1u << (at % 8))));
        bool opened = check_damaged_copy(&node, file, "flipped", at);
        expect(opened || error_names_file(&node, file), "%s flipped at %" PRIu64 ": %s", file, at, node.error.message);
        expect(opened || !is_repairable(file), "%s", node.error.message);
        counts->opened += opened;
        counts->refused += !opened;
        node_free(&node);
    }
}

Test(log_damage, any_flipped_byte_is_refused_or_harmless, .timeout = 0)
{
    struct node node = sample_node();
    struct damage_counts counts = {0};
    size_t segments = 0;
    const char *file;
    for (size_t i = 0; (file = virtual_disk_name(node.disk, i)) != NULL; i++) {
        struct damage_counts one = {0};
        flip_file(&node, file, &one);
        /* Any change to a snapshot or to the identity file must be rejected. */
        if (strstr(file, ".snapshot") != NULL || strcmp(file, "identity") == 0)
            expect_eq(one.opened, 0, "%s", file);
        segments += strstr(file, ".segment") != NULL;
        counts.refused += one.refused;
        counts.opened += one.opened;
    }
    expect(segments >= 3);
    expect(counts.refused * test_stride() > 3000 && counts.opened > 0);
    node_free(&node);
}

/* Returns the offset of the end of the last record in a segment file. */
static uint64_t used_bytes(struct disk *disk, const char *file)
{
    struct segment_scan scan;
    expect(lapse_is_ok(segment_scan(disk, file, UINT64_MAX, NULL, NULL, &scan, NULL)));
    return scan.end;
}

Test(log_damage, any_flipped_byte_of_any_record_is_refused, .timeout = 0)
{
    struct node intact = sample_node();
    const char *file;
    for (size_t i = 0; (file = virtual_disk_name(intact.disk, i)) != NULL; i++) {
        uint64_t used = strstr(file, ".segment") == NULL ? 0 : used_bytes(intact.disk, file);
        for (uint64_t at = 0; at < used; at += test_stride()) {
            struct node node = {.disk = virtual_disk_clone(intact.disk), .segment_bytes = 1024};
            expect(virtual_disk_flip(node.disk, file, at, 0x40));
            bool opened = check_damaged_copy(&node, file, "flipped", at);
            expect_not(opened, "%s at %" PRIu64, file, at);
            node_free(&node);
        }
    }
    node_free(&intact);
}

Test(log_damage, any_missing_file_is_refused)
{
    struct node intact = sample_node();
    const char *file;
    for (size_t i = 0; (file = virtual_disk_name(intact.disk, i)) != NULL; i++) {
        struct node node = {.disk = virtual_disk_clone(intact.disk), .segment_bytes = 1024};
        bool snapshot = strstr(file, ".snapshot") != NULL;
        expect(virtual_disk_remove(node.disk, file));
        if (snapshot) {
            /* The log starts at entry 1 here, so losing the snapshot loses no data. */
            expect(lapse_is_ok(node_open(&node)), "%s", node.error.message);
            expect_eq(node.state.n_entries, LAST);
        } else {
            uint64_t first = UINT64_MAX;
            bool covered = segment_name_parse(file, &first) && first == 1;
            bool opened = check_damaged_copy(&node, file, "removed", 0);
            expect(opened == covered, "%s removed", file);
        }
        node_free(&node);
    }
    node_free(&intact);
}

Test(log_damage, a_lost_snapshot_is_detected_when_the_log_begins_after_it)
{
    struct node node = sample_node();
    char name[LOG_NAME_SIZE];
    expect(lapse_is_ok(node_open(&node)));
    expect(lapse_is_ok(node_snapshot(&node, 20, 2, 20)));
    node_close(&node);
    snapshot_name(20, 2, name);
    expect(virtual_disk_remove(node.disk, name));
    expect_eq(node_open(&node).code, LAPSE_DATA_LOSS);
    expect_not_null(strstr(node.error.message, "are missing"), "%s", node.error.message);
    node_free(&node);
}

Test(log_damage, any_shortened_file_is_refused_or_harmless, .timeout = 0)
{
    struct node intact = sample_node();
    const char *file;
    for (size_t i = 0; (file = virtual_disk_name(intact.disk, i)) != NULL; i++) {
        uint64_t size = virtual_disk_size(intact.disk, file);
        for (uint64_t to = 0; to < size; to += 1 + to / 64) {
            struct node node = {.disk = virtual_disk_clone(intact.disk), .segment_bytes = 1024};
            expect(virtual_disk_shorten(node.disk, file, to));
            (void)check_damaged_copy(&node, file, "shortened", to);
            node_free(&node);
        }
    }
    node_free(&intact);
}

Test(log_damage, zeroed_sectors_of_records_are_refused, .timeout = 0)
{
    struct node intact = sample_node();
    const char *file;
    for (size_t i = 0; (file = virtual_disk_name(intact.disk, i)) != NULL; i++) {
        uint64_t used = strstr(file, ".segment") == NULL ? 0 : used_bytes(intact.disk, file);
        for (uint64_t at = 0; at < used; at += 64) {
            struct node node = {.disk = virtual_disk_clone(intact.disk), .segment_bytes = 1024};
            uint8_t *bytes;
            size_t len;
            expect(lapse_is_ok(file_load(node.disk, file, &bytes, &len, NULL)));
            memset(bytes + at, 0, used - at < 64 ? (size_t)(used - at) : 64);
            virtual_disk_put(node.disk, file, slice_of(bytes, len));
            free(bytes);
            bool opened = check_damaged_copy(&node, file, "zeroed", at);
            expect_not(opened, "%s at %" PRIu64, file, at);
            node_free(&node);
        }
    }
    node_free(&intact);
}

Test(log_damage, a_vote_survives_damage_to_one_copy_and_not_to_both)
{
    for (int copy = 0; copy < 2; copy++) {
        struct node node = sample_node();
        expect(virtual_disk_flip(node.disk, copy == 0 ? "vote-0" : "vote-1", 20, 1));
        expect(lapse_is_ok(node_open(&node)), "%s", node.error.message);
        expect(node.state.term == 2 && node.state.voted_for == 3);
        node_close(&node);
        /* Opening the log repaired the first copy of the vote, so the test can now damage the other copy. */
        expect(virtual_disk_flip(node.disk, copy == 0 ? "vote-1" : "vote-0", 20, 1));
        expect(lapse_is_ok(node_open(&node)), "%s", node.error.message);
        expect(node.state.term == 2 && node.state.voted_for == 3);
        node_close(&node);
        expect(virtual_disk_flip(node.disk, "vote-0", 20, 1) && virtual_disk_flip(node.disk, "vote-1", 20, 1));
        expect_eq(node_open(&node).code, LAPSE_DATA_LOSS);
        expect(error_names_file(&node, "vote-"), "%s", node.error.message);
        node_free(&node);
    }
}

static void put_copy(struct disk *from, struct disk *to, const char *name)
{
    uint8_t *bytes;
    size_t len;
    expect(lapse_is_ok(file_load(from, name, &bytes, &len, NULL)));
    virtual_disk_put(to, name, slice_of(bytes, len));
    free(bytes);
}

Test(log_damage, an_outdated_vote_copy_is_rejected)
{
    struct node node = sample_node();
    struct disk *old = virtual_disk_clone(node.disk);
    expect(lapse_is_ok(node_open(&node)));
    for (uint64_t term = 3; term < 6; term++)
        expect(lapse_is_ok(node_vote(&node, term, 1)));
    node_close(&node);
    put_copy(old, node.disk, "vote-0");
    expect_eq(node_open(&node).code, LAPSE_DATA_LOSS, "copy 0 from the past");
    virtual_disk_free(old);
    node_free(&node);
}

/* Appends an entry in a new segment, then reverts the segment to its previous contents, like a disk that lost an
 * acknowledged write. Stores the segment's name in `name`. */
static void lose_last_entry(struct node *node, bool restart, char name[LOG_NAME_SIZE])
{
    uint64_t more[1] = {77}, index = LAST + 1;
    expect(lapse_is_ok(node_open(node)));
    size_t segments = node->log->n_segments;
    while (node->log->n_segments == segments)
        expect(lapse_is_ok(node_append(node, index++, 2, more, 1)));
    struct disk *old = virtual_disk_clone(node->disk);
    expect(lapse_is_ok(node_append(node, index, 2, more, 1)));
    memcpy(name, node->log->tail.name, LOG_NAME_SIZE);
    node_close(node);
    if (restart) {
        expect(lapse_is_ok(node_open(node)));
        node_close(node);
    }
    put_copy(old, node->disk, name);
    virtual_disk_free(old);
}

Test(log_damage, a_log_that_is_shorter_than_acknowledged_is_rejected)
{
    struct node node = sample_node();
    char name[LOG_NAME_SIZE];
    lose_last_entry(&node, false, name);
    expect_eq(node_open(&node).code, LAPSE_DATA_LOSS);
    expect_not_null(strstr(node.error.message, "the log ends at entry"), "%s", node.error.message);
    expect(error_names_file(&node, name), "%s", node.error.message);
    node_free(&node);
}

/* A lost entry is detected even without an unsynced watermark (a record of the last acknowledged index), because each
 * start durably records the log's last index. */
Test(log_damage, a_log_that_is_shorter_than_the_durable_mark_is_rejected_without_hints)
{
    struct node node = sample_node();
    char name[LOG_NAME_SIZE];
    lose_last_entry(&node, true, name);
    virtual_disk_put(node.disk, "mark", slice_of(NULL, 0));
    expect_eq(node_open(&node).code, LAPSE_DATA_LOSS);
    node_free(&node);
}

/* A synced entry is damaged, and the last acknowledged index on disk is lower. The later records prove that the entry
 * had been written completely. */
Test(log_damage, a_later_record_proves_that_a_bad_one_is_corrupt)
{
    struct node node = sample_node();
    char name[LOG_NAME_SIZE];
    uint64_t more[3] = {5, 6, 7};
    expect(lapse_is_ok(node_open(&node)));
    for (uint64_t i = 0; i < 3; i++)
        expect(lapse_is_ok(node_append(&node, LAST + 1 + i, 2, &more[i], 1)));
    segment_name(node.log->segments[node.log->n_segments - 1], name);
    struct segment_scan all;
    node_close(&node);
    expect(lapse_is_ok(segment_scan(node.disk, name, LAST + 1, NULL, NULL, &all, NULL)));
    expect(virtual_disk_flip(node.disk, name, all.end + 20, 1));
    expect(lapse_is_ok(segment_scan(node.disk, name, UINT64_MAX, NULL, NULL, &all, NULL)));
    expect_eq(all.at.index, LAST);
    expect(all.witness > all.end);
    node_free(&node);
}

static size_t payload_size(uint64_t nonce)
{
    struct blob *payload = payload_of(nonce);
    size_t size = payload == NULL ? 0 : payload->len;
    blob_unref(payload);
    return size;
}

/* The disk loses the write that zeroed a replaced suffix of the log. An intact old record with the next index and a
 * later term then directly follows the new records. Only the checksum chain shows that the old record is stale. */
Test(log_damage, a_replaced_record_never_reappears_after_its_successor)
{
    struct node node = {.disk = virtual_disk_new(), .segment_bytes = 1 << 14};
    uint64_t old[3] = {11, 12, 13}, new_one[1] = {1000};
    char name[LOG_NAME_SIZE];
    uint8_t *before, *after;
    size_t len;
    while (payload_size(new_one[0]) != payload_size(old[1]))
        new_one[0]++;
    expect(lapse_is_ok(node_format(&node, NULL, 0)));
    expect(lapse_is_ok(node_open(&node)));
    expect(lapse_is_ok(node_vote(&node, 5, 1)));
    for (uint64_t i = 0; i < 3; i++)
        expect(lapse_is_ok(node_append(&node, 1 + i, i == 0 ? 1 : 3, &old[i], 1)));
    memcpy(name, node.log->tail.name, sizeof name);
    expect(lapse_is_ok(file_load(node.disk, name, &before, &len, NULL)));
    /* A later leader, of term 5, sends an entry of term 2, as Raft allows. */
    expect(lapse_is_ok(node_append(&node, 2, 2, new_one, 1)));
    uint64_t end = node.log->tail.offset;
    node_close(&node);
    expect(lapse_is_ok(file_load(node.disk, name, &after, &len, NULL)));
    memcpy(after + end, before + end, len - end);
    struct frame frame;
    expect(frame_parse(slice_of(after + end, len - end), FRAME_ENTRY, &frame), "the old record must still be intact");
    virtual_disk_put(node.disk, name, slice_of(after, len));
    expect(lapse_is_ok(node_open(&node)), "%s", node.error.message);
    expect_eq(node.state.n_entries, 2);
    expect(entry_is(&node.state.entries[1], 2, new_one[0]));
    free(before);
    free(after);
    node_free(&node);
}
