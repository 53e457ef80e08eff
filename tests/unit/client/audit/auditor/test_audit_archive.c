/* Tests that a directory of archives is read as one history, in whole or in part. A false time in a file cannot hide
 * records. */
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>
#include <zlib.h>

#include "client/audit/auditor/audit_archive.h"
#include "client/audit/auditor/audit_event.h"
#include "tests/unit/client/audit/export_fixture.h"
#include "tests/unit/unit.h"

#define RECORDS 5 /* Number of records in each archive file. */
#define FILES 8

static struct export_fixture fixture;
static struct fixture_signer node1;
static struct audit_keys *keys;
static struct audit_verdict verdict;
static struct lapse_error error;
static char directory[] = "/tmp/lapse-test-archive-XXXXXX";

static const char *path_of(uint64_t file, char path[128])
{
    char name[AUDIT_ARCHIVE_NAME_SIZE];
    (void)snprintf(path, 128, "%s/%s", directory, audit_archive_name(file * RECORDS + 1, (file + 1) * RECORDS, name));
    return path;
}

/* Writes an archive file. A nonzero `lie` replaces "time_ms" in the readable form of its first record. */
static void write_file(uint64_t file, json_int_t lie)
{
    struct fixture_lines lines = fixture_export(&fixture, &node1, file * RECORDS + 1, (file + 1) * RECORDS);
    char path[128];
    gzFile out = gzopen(path_of(file, path), "wb");
    for (size_t i = 0; i < lines.n; i++) {
        json_t *json = json_loads(lines.lines[i], 0, NULL);
        if (i == 1 && lie != 0)
            json_object_set_new(audit_member(json, "record.readable"), "time_ms", json_integer(lie));
        char *text = json_dumps(json, JSON_COMPACT);
        expect(gzprintf(out, "%s\n", text) > 0);
        free(text);
        json_decref(json);
    }
    expect_eq(gzclose(out), Z_OK);
    fixture_lines_free(&lines);
}

static void setup(void)
{
    export_fixture_init(&fixture);
    for (uint64_t number = 1; fixture.n < FILES * RECORDS; number++)
        export_fixture_grant(&fixture, number);
    fixture_signer_init(&node1, 1);
    keys = audit_keys_new();
    struct lapse_node_key key = fixture_signer_key(&node1);
    audit_keys_add(keys, &key);
    expect_not_null(mkdtemp(directory));
    for (uint64_t file = 0; file < FILES; file++)
        write_file(file, 0);
}

static void teardown(void)
{
    char path[128];
    for (uint64_t file = 0; file < FILES; file++)
        (void)unlink(path_of(file, path));
    expect_eq(rmdir(directory), 0);
    audit_keys_free(keys);
    export_fixture_free(&fixture);
}

TestSuite(audit_archive, .init = setup, .fini = teardown);

static int64_t time_of(uint64_t revision)
{
    json_t *event = export_fixture_event(&fixture, revision);
    int64_t time_ms = audit_number(event, "time_ms");
    json_decref(event);
    return time_ms;
}

/* Reads and verifies the span from the first record of file `from` to the first record of file `to`. */
static bool read_span(uint64_t from, uint64_t to, bool *is_whole)
{
    struct audit_verify *verify = audit_verify_new(keys, NULL, NULL);
    const struct audit_span span = {time_of(from * RECORDS + 1), time_of(to * RECORDS + 1)};
    lapse_result result = audit_archive_read_span(verify, directory, span, is_whole, &error);
    if (lapse_is_ok(result))
        result = audit_verify_end(verify, &verdict, &error);
    audit_verify_free(verify);
    return lapse_is_ok(result);
}

Test(audit_archive, an_archive_is_read_as_one_timeline)
{
    struct audit_verify *verify = audit_verify_new(keys, NULL, NULL);
    expect(lapse_is_ok(audit_archive_read(verify, directory, &error)), "%s", error.message);
    expect(lapse_is_ok(audit_verify_end(verify, &verdict, &error)), "%s", error.message);
    expect_eq(verdict.records, FILES * RECORDS);
    expect_eq(verdict.signed_to, FILES * RECORDS);
    expect_eq(verdict.last_ms, time_of(FILES * RECORDS));
    audit_verify_free(verify);
}

Test(audit_archive, returns_the_records_of_a_period_and_skips_most_others)
{
    bool is_whole = true;
    expect(read_span(3, 4, &is_whole), "%s", error.message);
    expect(!is_whole);
    expect_leq(verdict.first, 3 * RECORDS + 1);
    expect_geq(verdict.last, 5 * RECORDS);
    expect_gt(verdict.first, 1u);
    expect_lt(verdict.last, FILES * RECORDS);
    expect_eq(verdict.signed_to, verdict.last);
    expect(read_span(0, FILES - 1, &is_whole), "%s", error.message);
    expect(is_whole);
    expect_eq(verdict.records, FILES * RECORDS);
}

Test(audit_archive, detects_a_file_that_falsifies_its_time_range)
{
    bool is_whole;
    for (uint64_t file = 3; file <= 4; file++) {
        write_file(file, file == 3 ? 1 : INT64_MAX);
        expect(!read_span(file == 3 ? 2 : 3, 4, &is_whole), "file %" PRIu64 " was believed", file);
        expect_not_null(strstr(error.message, "its readable form does not match its encoded event"), "%s",
                        error.message);
        write_file(file, 0);
    }
}
