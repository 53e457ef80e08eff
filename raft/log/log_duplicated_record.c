#include "raft/log/log_duplicated_record.h"

#include <stdio.h>

#include "base/check.h"
#include "raft/log/log_format.h"

struct copy {
    bool valid;
    uint64_t sequence;
    uint8_t value[DUPLICATED_RECORD_VALUE_MAX];
    size_t len;
};

/* Writes the file name of copy `which`, such as "vote-0". */
static void duplicated_record_copy_name(const struct duplicated_record *record, int which, char *name, size_t size)
{
    (void)snprintf(name, size, "%s-%d", record->name, which);
}

static lapse_result copy_write(struct duplicated_record *record, int which, struct lapse_error *error)
{
    struct buf out;
    buf_init(&out, DUPLICATED_RECORD_SIZE);
    size_t mark = frame_begin(&out);
    BODY_ENCODE(&out, disk_cell, (&(struct disk_cell){record->sequence, duplicated_record_value(record)}));
    (void)frame_end(&out, mark, FRAME_DUPLICATED_RECORD, 0);
    uint8_t sector[DUPLICATED_RECORD_SIZE] = {0};
    memcpy(sector, out.data, out.len);
    buf_free(&out);
    struct disk *disk = record->disk;
    lapse_result result = disk->ops->write(disk, record->copies[which], 0, sector, sizeof sector, error);
    if (lapse_is_ok(result))
        result = disk->ops->sync(disk, record->copies[which], error);
    return result;
}

static bool copy_parse(struct slice sector, struct copy *copy)
{
    struct frame frame;
    struct disk_cell read;
    if (!frame_parse(sector, FRAME_DUPLICATED_RECORD, &frame) || !BODY_DECODE(frame.body, disk_cell, &read))
        return false;
    if (read.value.len > 0)
        memcpy(copy->value, read.value.data, read.value.len);
    copy->sequence = read.sequence;
    copy->len = read.value.len;
    return true;
}

/* Reads one copy. A file that is too short is an invalid copy, but an I/O failure is an error. */
static lapse_result copy_read(struct duplicated_record *record, int which, struct copy *copy, struct lapse_error *error)
{
    uint8_t sector[DUPLICATED_RECORD_SIZE];
    *copy = (struct copy){0};
    lapse_result result = record->disk->ops->read(record->disk, record->copies[which], 0, sector, sizeof sector, error);
    if (result.code == LAPSE_OUT_OF_RANGE)
        return lapse_ok();
    if (lapse_is_ok(result))
        copy->valid = copy_parse(slice_of(sector, sizeof sector), copy);
    return result;
}

/* Implements the table in log_duplicated_record.h. Returns the copy that holds the value, or -1. */
static int duplicated_record_choose(const struct copy copies[2], int *stale)
{
    *stale = -1;
    if (!copies[0].valid && !copies[1].valid)
        return -1;
    if (!copies[0].valid || !copies[1].valid) {
        *stale = copies[0].valid ? 1 : 0;
        return 1 - *stale;
    }
    if (copies[0].sequence == copies[1].sequence)
        return copies[0].len == copies[1].len && memcmp(copies[0].value, copies[1].value, copies[0].len) == 0 ? 0 : -1;
    if (copies[0].sequence != copies[1].sequence + 1)
        return -1;
    *stale = 1;
    return 0;
}

static lapse_result duplicated_record_read(struct duplicated_record *record, struct lapse_error *error)
{
    struct copy copies[2];
    char name[LOG_NAME_SIZE];
    for (int i = 0; i < 2; i++) {
        lapse_result result = copy_read(record, i, &copies[i], error);
        if (!lapse_is_ok(result))
            return result;
    }
    int chosen = duplicated_record_choose(copies, &record->stale);
    if (chosen < 0) {
        duplicated_record_copy_name(record, copies[0].valid ? 1 : 0, name, sizeof name);
        return log_corrupt(error, name, 0, "%s",
                           copies[0].valid ? "it contradicts the other copy" : "both copies are damaged");
    }
    record->sequence = copies[chosen].sequence;
    record->value_len = copies[chosen].len;
    memcpy(record->value, copies[chosen].value, sizeof record->value);
    return lapse_ok();
}

static lapse_result duplicated_record_attach(struct duplicated_record *record, struct disk *disk, const char *name,
                                             bool create, struct lapse_error *error)
{
    *record = (struct duplicated_record){.name = name, .disk = disk, .stale = -1};
    for (int i = 0; i < 2; i++) {
        char copy[LOG_NAME_SIZE];
        duplicated_record_copy_name(record, i, copy, sizeof copy);
        lapse_result result = disk->ops->open(disk, copy, create, &record->copies[i], error);
        if (result.code == LAPSE_NOT_FOUND)
            return log_corrupt(error, copy, 0, "the file is missing");
        if (!lapse_is_ok(result))
            return result;
    }
    return lapse_ok();
}

lapse_result duplicated_record_create(struct duplicated_record *record, struct disk *disk, const char *name,
                                      struct slice value, struct lapse_error *error)
{
    lapse_result result = duplicated_record_attach(record, disk, name, true, error);
    if (lapse_is_ok(result))
        result = duplicated_record_write(record, value, error);
    if (!lapse_is_ok(result))
        duplicated_record_close(record);
    return result;
}

lapse_result duplicated_record_open(struct duplicated_record *record, struct disk *disk, const char *name,
                                    struct lapse_error *error)
{
    lapse_result result = duplicated_record_attach(record, disk, name, false, error);
    if (lapse_is_ok(result))
        result = duplicated_record_read(record, error);
    if (!lapse_is_ok(result))
        duplicated_record_close(record);
    return result;
}

lapse_result duplicated_record_repair(struct duplicated_record *record, struct lapse_error *error)
{
    /* The previous process may have died before syncing the valid copy. Sync it before overwriting the other one, or a
     * crash now could destroy both. */
    int intact = record->stale == 0 ? 1 : 0;
    lapse_result result = record->disk->ops->sync(record->disk, record->copies[intact], error);
    if (lapse_is_ok(result))
        result = record->stale < 0 ? record->disk->ops->sync(record->disk, record->copies[1], error)
                                   : copy_write(record, record->stale, error);
    if (lapse_is_ok(result))
        record->stale = -1;
    return result;
}

lapse_result duplicated_record_write(struct duplicated_record *record, struct slice value, struct lapse_error *error)
{
    CHECK(record->stale < 0);
    CHECK(value.len <= sizeof record->value);
    record->sequence++;
    record->value_len = value.len;
    if (value.len > 0)
        memcpy(record->value, value.data, value.len);
    lapse_result result = copy_write(record, 0, error);
    if (lapse_is_ok(result))
        result = copy_write(record, 1, error);
    return result;
}

void duplicated_record_close(struct duplicated_record *record)
{
    for (int i = 0; i < 2; i++) {
        if (record->disk != NULL && record->copies[i] != NULL)
            record->disk->ops->close(record->disk, record->copies[i]);
        record->copies[i] = NULL;
    }
}
