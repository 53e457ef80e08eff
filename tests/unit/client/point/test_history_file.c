/* Tests the record of the cluster's history that an enforcement point keeps across restarts. */
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/wire.h"
#include "client/point/history_file.h"
#include "client/rpc.h"
#include "tests/unit/unit.h"

static char directory[64], path[128];
static struct history_file *file;
static struct lapse_error error;

static void setup(void)
{
    strcpy(directory, "/tmp/lapse-head-XXXXXX");
    expect_not_null(mkdtemp(directory));
    snprintf(path, sizeof path, "%s/" HEAD_FILE_NAME, directory);
}

static void close_file(void)
{
    history_file_free(file);
    file = NULL;
}

static void teardown(void)
{
    char command[128];
    history_file_free(file);
    snprintf(command, sizeof command, "rm -r %s", directory);
    expect_eq(system(command), 0);
}

TestSuite(history_file, .init = setup, .fini = teardown);

static lapse_result open_file(bool accept_new)
{
    return history_file_open(directory, accept_new, &file, &error);
}

Test(history_file, a_created_directory_is_accessible_with_any_umask)
{
    struct stat there;
    expect_eq(rmdir(directory), 0);
    mode_t before = umask(0117); /* The umask that the agent sets for its sockets. */
    expect(lapse_is_ok(open_file(false)));
    (void)umask(before);
    expect(stat(directory, &there) == 0 && (there.st_mode & 0777) == 0700);
}

static void make_head(uint64_t revision, struct buf *out)
{
    static const uint8_t bytes[64] = {7, 1};
    const struct lapse_signed_head head = {.cluster = "01J",
                                           .epoch = 3,
                                           .revision = revision,
                                           .hash = {bytes, 32},
                                           .time_ms = 1700000000000,
                                           .node_id = 2,
                                           .public_key = {bytes, 32},
                                           .signature = {bytes, 64}};
    buf_init(out, LAPSE_GUARD_HEAD_MAX);
    expect(lapse_is_ok(codec_encode(&schema_signed_head, &head, out)));
}

static void save_head(uint64_t revision)
{
    struct buf head;
    make_head(revision, &head);
    history_file_save_head(file, (struct lapse_bytes){head.data, head.len});
    buf_free(&head);
}

static void assert_kept(uint64_t revision)
{
    struct buf head;
    make_head(revision, &head);
    struct lapse_bytes kept = history_file_head(file);
    expect_eq(kept.len, head.len);
    expect_arr_eq(kept.data, head.data, head.len);
    buf_free(&head);
}

Test(history_file, saved_data_is_read_back_exactly_by_the_next_process)
{
    struct stat status;
    expect(lapse_is_ok(open_file(false)), "%s", error.message);
    expect_eq(history_file_head(file).len, 0);
    for (uint64_t revision = 1; revision <= 200; revision++)
        save_head(revision);
    close_file();
    expect(lapse_is_ok(open_file(false)), "%s", error.message);
    assert_kept(200);
    expect_eq(stat(path, &status), 0);
    expect_eq(status.st_mode & 0777, 0600);
}

Test(history_file, a_file_without_a_valid_head_is_rejected)
{
    FILE *made = fopen(path, "w");
    fputs("{\"key\":{}}\n", made);
    fclose(made);
    expect_eq(open_file(false).code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(error.message, path));
}

Test(history_file, a_new_history_archives_the_old_head)
{
    expect(lapse_is_ok(open_file(false)));
    save_head(9);
    close_file();
    expect(lapse_is_ok(open_file(true)), "%s", error.message);
    expect_eq(history_file_head(file).len, 0);
    expect_eq(access(path, F_OK), -1);
    DIR *entries = opendir(directory);
    unsigned aside = 0;
    for (struct dirent *entry = readdir(entries); entry != NULL; entry = readdir(entries))
        aside += strncmp(entry->d_name, HEAD_FILE_NAME ".before-", sizeof HEAD_FILE_NAME ".before-" - 1) == 0;
    closedir(entries);
    expect_eq(aside, 1, "it is evidence");
    close_file();
    expect(lapse_is_ok(open_file(true)), "nothing is there to put aside: %s", error.message);
}

Test(history_file, without_a_directory_nothing_is_saved_or_archived)
{
    expect(lapse_is_ok(history_file_open("", false, &file, &error)));
    save_head(1);
    expect_eq(history_file_head(file).len, 0);
    expect_eq(history_file_open("", true, &file, &error).code, LAPSE_FAILED_PRECONDITION);
}

Test(history_file, an_unusable_directory_is_reported)
{
    expect_eq(history_file_open("/proc/nowhere", false, &file, &error).code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(error.message, "state-directory"));
}

static struct lapse_guard_history some_history(uint64_t revision)
{
    return (struct lapse_guard_history){
        .epoch = (1ull << 32) | 5, .revision = revision, .hash = {1}, .recovery_key = {2, 3}};
}

Test(history_file, the_last_seen_revision_is_saved_for_the_next_process)
{
    expect(lapse_is_ok(open_file(false)), "%s", error.message);
    expect_null(history_file_known(file));
    for (uint64_t revision = 1; revision <= 200; revision++) {
        const struct lapse_guard_history history = some_history(revision);
        history_file_save_known(file, &history);
    }
    close_file();
    expect(lapse_is_ok(open_file(false)), "%s", error.message);
    const struct lapse_guard_history expected = some_history(200);
    expect_not_null(history_file_known(file));
    expect_eq(memcmp(history_file_known(file), &expected, sizeof expected), 0);
    close_file();
    expect(lapse_is_ok(open_file(true)), "%s", error.message);
    expect_null(history_file_known(file), "put aside");
}

Test(history_file, a_truncated_file_is_not_treated_as_an_empty_history)
{
    char known[160];
    snprintf(known, sizeof known, "%s/" HISTORY_FILE_NAME, directory);
    FILE *made = fopen(known, "w");
    fputs("{\"epoch\":\"1\",\"revi", made);
    fclose(made);
    expect_eq(open_file(false).code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(error.message, known), "%s", error.message);
}
