/* Tests atomic replacement and locking: base/replace_file.c. */
#include <glob.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/replace_file.h"
#include "tests/unit/unit.h"

#define WRITERS 4
#define ROUNDS 50

static char directory[] = "/tmp/lapse-test-replace-XXXXXX";

static void set_up(void)
{
    CHECK(mkdtemp(directory) != NULL && chdir(directory) == 0);
}

static void tear_down(void)
{
    (void)unlink("file");
    (void)unlink("link");
    (void)rmdir(directory);
}

TestSuite(replace_file, .init = set_up, .fini = tear_down);

static int read_number(void)
{
    int number = 0;
    FILE *file = fopen("file", "re");
    CHECK(file != NULL);
    const bool is_read = fscanf(file, "%d", &number) == 1;
    CHECK(fclose(file) == 0);
    return is_read ? number : 0;
}

static void *increment_repeatedly(void *arg)
{
    for (int i = 0; i < ROUNDS; i++) {
        char text[16];
        const int lock = file_lock("file", true);
        CHECK(lock > 0);
        (void)snprintf(text, sizeof text, "%d", read_number() + 1);
        CHECK(lapse_is_ok(replace_file("file", slice_str(text), (struct replace_options){.skips_sync = true}, NULL)));
        file_unlock(lock);
    }
    return arg;
}

Test(replace_file, the_lock_of_a_replaced_file_loses_no_update)
{
    pthread_t threads[WRITERS];
    for (int i = 0; i < WRITERS; i++)
        expect_eq(pthread_create(&threads[i], NULL, increment_repeatedly, NULL), 0);
    for (int i = 0; i < WRITERS; i++)
        expect_eq(pthread_join(threads[i], NULL), 0);
    expect_eq(read_number(), WRITERS * ROUNDS);
}

static lapse_result replace_meanwhile(const char *temporary, struct lapse_error *error)
{
    (void)temporary;
    return replace_file("file", slice_str("2"), (struct replace_options){0}, error);
}

Test(replace_file, overlapping_calls_do_not_share_a_temporary_file)
{
    expect(lapse_is_ok(
        replace_file("file", slice_str("1"), (struct replace_options){.validate = replace_meanwhile}, NULL)));
    expect_eq(read_number(), 1);
}

static lapse_result reject_file(const char *temporary, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_OUT_OF_RANGE, "%s is invalid", temporary);
}

Test(replace_file, a_failure_keeps_the_old_content_and_leaves_no_temporary_file)
{
    glob_t found;
    expect(lapse_is_ok(replace_file("file", slice_str("1"), (struct replace_options){0}, NULL)));
    expect_eq(replace_file("file", slice_str("2"), (struct replace_options){.validate = reject_file}, NULL).code,
              LAPSE_OUT_OF_RANGE);
    expect_eq(read_number(), 1);
    expect_eq(glob("file.*", 0, NULL, &found), GLOB_NOMATCH);
}

Test(replace_file, the_mode_ignores_the_umask_and_a_link_is_followed_only_on_request)
{
    struct stat status;
    (void)umask(077);
    expect(lapse_is_ok(replace_file("file", slice_str("1"), (struct replace_options){.mode = 0644}, NULL)));
    expect_eq(stat("file", &status), 0);
    expect_eq(status.st_mode & 0777, 0644);
    expect_eq(symlink("file", "link"), 0);
    expect(lapse_is_ok(replace_file("link", slice_str("2"), (struct replace_options){.follows_link = true}, NULL)));
    expect(lapse_is_ok(replace_file("link", slice_str("3"), (struct replace_options){0}, NULL)));
    expect_eq(read_number(), 2);
    expect_eq(stat("file", &status), 0);
    expect_eq(status.st_mode & 0777, 0600);
}
