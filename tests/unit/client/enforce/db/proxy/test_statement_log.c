#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "client/enforce/db/proxy/limits.h"
#include "client/enforce/db/proxy/statement_log.h"
#include "tests/unit/unit.h"

struct fixture {
    char path[64];
    struct statement_log *log;
    int64_t opened_ms;
};

static void open_fixture(struct fixture *fixture)
{
    struct lapse_error error;
    (void)snprintf(fixture->path, sizeof fixture->path, "/tmp/lapse-statements-XXXXXX");
    fixture->opened_ms = clock_boot_ms();
    int fd = mkstemp(fixture->path);
    expect_geq(fd, 0);
    (void)close(fd);
    expect(lapse_is_ok(statement_log_open(fixture->path, &fixture->log, &error)));
}

static void close_fixture(struct fixture *fixture)
{
    statement_log_close(fixture->log);
    expect_eq(unlink(fixture->path), 0);
}

static struct statement_lines *lines_of(struct fixture *fixture, const char *subject)
{
    const struct statement_author author = {
        .session = "0123456789abcdef", .subject = subject, .database = "orders", .role = "orders_read", .backend = 7};
    return statement_lines_new(fixture->log, &author);
}

static void log_statement(struct statement_lines *lines, struct slice text)
{
    const struct pg_statement statement = {.text = text, .len = (uint32_t)text.len, .result = slice_str("SELECT 1")};
    expect(statement_lines_write(lines, "01J", &statement));
}

static off_t size_of(const struct fixture *fixture)
{
    struct stat there;
    expect_eq(stat(fixture->path, &there), 0);
    return there.st_size;
}

/* Returns the file's size without the bytes by which a quota has refilled while the test was running. */
static off_t quota_used(const struct fixture *fixture)
{
    return size_of(fixture) - (clock_boot_ms() - fixture->opened_ms) * LIMIT_STATEMENTS_BYTES_PER_SECOND / 1000;
}

static void end_log(struct statement_lines *lines, const char *more)
{
    char record[400];
    statement_lines_end(lines, "01J", 0, record, sizeof record);
    const char *digest = strstr(record, "sha256=");
    expect_not_null(digest);
    expect_str_eq(digest + strlen("sha256=") + 64, more);
}

/* Returns the last line of the file. */
static const char *last_line(const struct fixture *fixture)
{
    static char text[4096];
    FILE *file = fopen(fixture->path, "r");
    expect_not_null(file);
    expect_eq(fseek(file, -(long)(sizeof text - 1), SEEK_END) == 0 ? 0 : fseek(file, 0, SEEK_SET), 0);
    text[fread(text, 1, sizeof text - 1, file)] = '\0';
    (void)fclose(file);
    text[strlen(text) - 1] = '\0';
    const char *newline = strrchr(text, '\n');
    return newline == NULL ? text : newline + 1;
}

/* A control character takes six bytes when it is escaped. */
Test(statement_log, a_flood_of_one_statement_is_counted_and_leaves_capacity_for_others)
{
    static char comment[8000];
    struct fixture fixture;
    open_fixture(&fixture);
    struct statement_lines *lines = lines_of(&fixture, "user:dev1");
    memset(comment, 1, sizeof comment);
    for (int i = 0; i < 20000; i++)
        log_statement(lines, slice_of(comment, sizeof comment));
    expect_lt(quota_used(&fixture), LIMIT_STATEMENTS_BYTES * 3 / 4);
    log_statement(lines, slice_str("select 'secret'"));
    expect_not_null(strstr(last_line(&fixture), "select 'secret'"));
    end_log(lines, "");
    close_fixture(&fixture);
}

/* Truncated statements cannot be treated as duplicates, because their omitted parts may differ. */
Test(statement_log, a_flood_hides_no_statement_that_only_begins_like_the_last)
{
    static char text[8000];
    struct fixture fixture;
    open_fixture(&fixture);
    struct statement_lines *lines = lines_of(&fixture, "user:dev1");
    memset(text, 1, sizeof text);
    while (quota_used(&fixture) < LIMIT_STATEMENTS_BYTES * 5 / 8) {
        text[0] = text[0] == 'a' ? 'b' : 'a';
        log_statement(lines, slice_of(text, sizeof text));
    }
    struct pg_statement cut = {.text = slice_of(text, 100), .len = 9000, .result = slice_str("SELECT 1")},
                        bound = {.text = slice_str("select f($1)"),
                                 .len = 12,
                                 .result = slice_str("SELECT 1"),
                                 .n_values = 1};
    for (int i = 0; i < 3; i++)
        expect(statement_lines_write(lines, "01J", &cut));
    for (int i = 0; i < 3; i++)
        expect(statement_lines_write(lines, "01J", &bound));
    end_log(lines, " incomplete: 3 cut off, 3 without values");
    close_fixture(&fixture);
}

Test(statement_log, a_flood_of_many_statements_is_truncated_and_marked_incomplete)
{
    static char comment[8000];
    struct fixture fixture;
    open_fixture(&fixture);
    struct statement_lines *lines = lines_of(&fixture, "user:dev1"), *other = lines_of(&fixture, "user:dev2");
    memset(comment, 1, sizeof comment);
    for (int i = 0; i < 20000; i++) {
        comment[0] = (char)('a' + i % 2);
        log_statement(lines, slice_of(comment, sizeof comment));
    }
    expect_lt(quota_used(&fixture), LIMIT_STATEMENTS_BYTES * 5 / 4);
    log_statement(other, slice_str("select 'another person'"));
    expect_not_null(strstr(last_line(&fixture), "another person"));
    end_log(other, "");
    char record[400];
    statement_lines_end(lines, "01J", 0, record, sizeof record);
    expect_not_null(strstr(record, " incomplete: "));
    expect_not_null(strstr(record, " not written"));
    expect_not_null(strstr(last_line(&fixture), "\"skipped\":"));
    /* Reconnecting does not reset the user's quota. */
    lines = lines_of(&fixture, "user:dev1");
    off_t before = quota_used(&fixture);
    for (int i = 0; i < 1000; i++) {
        comment[0] = (char)('a' + i % 2);
        log_statement(lines, slice_of(comment, sizeof comment));
    }
    expect_lt(quota_used(&fixture) - before, LIMIT_STATEMENTS_BYTES / 4);
    statement_lines_end(lines, "01J", 0, record, sizeof record);
    close_fixture(&fixture);
}

Test(statement_log, missing_statements_are_reported)
{
    struct fixture fixture;
    open_fixture(&fixture);
    struct statement_lines *lines = lines_of(&fixture, "user:dev1");
    /* Two formats: text and binary. */
    static const char bound[] = "\0\2\0\0\0\1\0\2\0\0\0\2no\0\0\0\1\xff";
    struct pg_statement statement = {
        .text = slice_str("select $1, $2"), .len = 13, .result = slice_str("SELECT 1"), .n_values = 2};
    expect(statement_lines_write(lines, "01J", &statement));
    expect_not_null(strstr(last_line(&fixture), "\"missing\":[\"values\"]"));
    statement.values = slice_of(bound, sizeof bound - 1);
    expect(statement_lines_write(lines, "01J", &statement));
    expect_not_null(strstr(last_line(&fixture), "\"values\":[\"no\",\"\\\\xff\"]"), "%s", last_line(&fixture));
    expect_null(strstr(last_line(&fixture), "missing"));
    statement.values = slice_of(bound, sizeof bound - 2); /* The parameter values are truncated. */
    statement.len = 9000;
    statement.copied = 5;
    expect(statement_lines_write(lines, "01J", &statement));
    expect_not_null(strstr(last_line(&fixture), "\"missing\":[\"text\",\"values\",\"data\"]"));
    statement = (struct pg_statement){.text = slice_str("copy t from stdin"), .len = 17, .copied = 2};
    statement.data = slice_str("1\n");
    expect(statement_lines_write(lines, "01J", &statement));
    expect_not_null(strstr(last_line(&fixture), "\"data\":\"1\\n\"}"));
    end_log(lines, " incomplete: 1 cut off, 2 without values, 1 without data");
    close_fixture(&fixture);
}
