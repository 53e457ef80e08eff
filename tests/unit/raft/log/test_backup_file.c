/* Tests that a backup is accepted only if every byte is correct, wherever the file is stored. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/log/backup_file.h"
#include "raft/log/log_format.h"
#include "tests/unit/raft/log/log_fixture.h"
#include "tests/unit/unit.h"

struct place {
    char folder[32], path[64];
    struct blob *bytes;
};

static void put_file(const char *path, struct slice bytes)
{
    FILE *file = fopen(path, "wb");
    expect_not_null(file);
    expect_eq(fwrite(bytes.data, 1, bytes.len, file), bytes.len);
    expect_eq(fclose(file), 0);
}

static struct place place_new(void)
{
    struct place place = {.folder = "/tmp/lapse-backup-XXXXXX", .bytes = snapshot_bytes(12, 2)};
    expect_not_null(mkdtemp(place.folder));
    (void)snprintf(place.path, sizeof place.path, "%s/a.backup", place.folder);
    put_file(place.path, blob_slice(place.bytes));
    return place;
}

static void place_free(struct place *place)
{
    (void)unlink(place->path);
    expect_eq(rmdir(place->folder), 0);
    blob_unref(place->bytes);
}

/* Expects DATA_LOSS with a message that gives the file, the position and the next step. The output parameters must be
 * unchanged. */
static void expect_damaged(const struct place *place, const char *how, size_t at)
{
    struct snapshot_meta meta = {0};
    struct store *store = NULL;
    struct lapse_error error = {0};
    lapse_result result = backup_open(place->path, &meta, &store, &error);
    expect_eq(result.code, LAPSE_DATA_LOSS, "%s %zu: %s", how, at, error.message);
    expect(store == NULL && meta.configuration == NULL);
    expect_not_null(strstr(error.message, "a.backup at byte"), "%s", error.message);
    expect_not_null(strstr(error.message, "Use another one"), "%s", error.message);
}

Test(backup_file, a_backup_is_restored_from_a_read_only_directory_of_another_user)
{
    struct place place = place_new();
    struct snapshot_meta meta;
    struct store *store = NULL;
    struct lapse_error error;
    expect_eq(chmod(place.path, 0444), 0);
    expect_eq(chmod(place.folder, 0555), 0);
    expect(lapse_is_ok(backup_open(place.path, &meta, &store, &error)), "%s", error.message);
    expect(meta.index == 12 && meta.term == 2 && store_time_ms(store) == 12);
    blob_unref(meta.configuration);
    store_free(store);
    expect_eq(chmod(place.folder, 0755), 0);
    place_free(&place);
}

Test(backup_file, a_backup_with_one_wrong_missing_or_extra_byte_is_rejected)
{
    struct place place = place_new();
    size_t len = place.bytes->len;
    uint8_t *copy = malloc(len + 1);
    expect_not_null(copy);
    for (size_t at = 0; at < len; at += 3) {
        memcpy(copy, place.bytes->data, len);
        copy[at] ^= 0x10;
        put_file(place.path, slice_of(copy, len));
        expect_damaged(&place, "byte", at);
    }
    memcpy(copy, place.bytes->data, len);
    copy[len] = 0;
    for (size_t cut = 0; cut < len; cut += 7) {
        put_file(place.path, slice_of(copy, cut));
        expect_damaged(&place, "length", cut);
    }
    put_file(place.path, slice_of(copy, len + 1));
    expect_damaged(&place, "length", len + 1);
    free(copy);
    place_free(&place);
}

Test(backup_file, a_missing_file_is_not_reported_as_corrupt)
{
    struct snapshot_meta meta;
    struct store *store = NULL;
    expect_eq(backup_open("/tmp/no-such-folder/a", &meta, &store, NULL).code, LAPSE_NOT_FOUND);
    expect_eq(backup_open("/tmp/no-such-backup", &meta, &store, NULL).code, LAPSE_NOT_FOUND);
    expect_eq(backup_open("/tmp/", &meta, &store, NULL).code, LAPSE_INVALID_ARGUMENT);
}

Test(backup_file, an_older_format_is_not_reported_as_damage)
{
    const uint8_t older[] = {1 << 3, LOG_FORMAT_VERSION - 1}, current[] = {1 << 3, LOG_FORMAT_VERSION};
    struct lapse_error error;
    expect(lapse_is_ok(log_reject_old_format(slice_of(current, sizeof current), "a.backup", &error)));
    expect_eq(log_reject_old_format(slice_of(older, sizeof older), "a.backup", &error).code, LAPSE_FAILED_PRECONDITION);
    expect_str_eq(error.message, "cannot use a.backup: it has format version 1, but this release reads only version 2");
}
