#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/rotated_file.h"
#include "client/integrations/proxy/statement_log.h"
#include "tests/unit/unit.h"

#define MIB (1024 * 1024)

struct fixture {
    char directory[40], path[64];
    struct statement_logs *logs;
    struct statement_log *log;
};

static void open_fixture(struct fixture *fixture)
{
    struct lapse_error error;
    struct proxy_config *config = mem_calloc(1, sizeof *config);
    (void)snprintf(fixture->directory, sizeof fixture->directory, "/tmp/lapse-statements-XXXXXX");
    expect_not_null(mkdtemp(fixture->directory));
    (void)snprintf(fixture->path, sizeof fixture->path, "%s/orders.jsonl", fixture->directory);
    config->n_databases = 1;
    config->databases[0].statements_floor_bytes = config->databases[0].statements_file_bytes = MIB;
    memcpy(config->databases[0].statements, fixture->path, sizeof fixture->path);
    expect(lapse_is_ok(statement_logs_open(config, &fixture->logs, &error)));
    fixture->log = statement_logs_get(fixture->logs, 0);
    free(config);
}

static void remove_file(void *arg, const char *path)
{
    (void)arg;
    expect_eq(unlink(path), 0);
}

static void close_fixture(struct fixture *fixture)
{
    statement_logs_close(fixture->logs);
    expect(rotated_file_each(fixture->path, remove_file, NULL));
    remove_file(NULL, fixture->path);
    expect_eq(rmdir(fixture->directory), 0);
}

static struct statement_lines *lines_of(struct fixture *fixture, const char *subject)
{
    const struct statement_author author = {
        .session = "0123456789abcdef", .subject = subject, .database = "orders", .role = "orders_read", .backend = 7};
    return statement_lines_new(fixture->log, &author);
}

/* Logs a statement that consists of `number` and `padding` spaces. */
static bool log_number(struct statement_lines *lines, int number, int padding)
{
    char text[PG_TRACE_TEXT_MAX];
    const int len = snprintf(text, sizeof text, "%d%*s", number, padding, "");
    const struct pg_statement statement = {.text = slice_str(text), .len = (uint32_t)len, .result = slice_str("OK")};
    return statement_lines_write(lines, "01J", &statement);
}

struct contents {
    int files, lines;
};

static void read_numbers(void *arg, const char *path)
{
    struct contents *contents = arg;
    char line[2 * PG_TRACE_TEXT_MAX];
    FILE *file = fopen(path, "r");
    expect_not_null(file);
    while (fgets(line, sizeof line, file) != NULL) {
        expect_not_null(strstr(line, "\"result\":\"OK\"}\n"));
        expect_eq(atoi(strstr(line, "\"statement\":\"") + strlen("\"statement\":\"")), contents->lines);
        contents->lines++;
    }
    (void)fclose(file);
    contents->files++;
}

/* Counts the log's files and lines. The lines must be complete, and numbered from 0 in the order of the files. */
static struct contents read_log(const struct fixture *fixture)
{
    struct contents contents = {0};
    expect(rotated_file_each(fixture->path, read_numbers, &contents));
    read_numbers(&contents, fixture->path);
    return contents;
}

static void end_log(struct statement_lines *lines, const char *more)
{
    char record[400];
    statement_lines_end(lines, 0, record, sizeof record);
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

/* The existing file has a name from the future, as after the clock was set back. */
Test(statement_log, a_flood_is_logged_completely_in_files_that_sort_in_order)
{
    char future[PATH_MAX];
    struct fixture fixture;
    open_fixture(&fixture);
    struct statement_lines *lines = lines_of(&fixture, "user:dev1");
    expect(log_number(lines, 0, 0));
    (void)snprintf(future, sizeof future, "%s.29990101000000", fixture.path);
    expect_eq(rename(fixture.path, future), 0);
    for (int i = 1; i < 6000; i++)
        expect(log_number(lines, i, 8000));
    end_log(lines, "");
    const struct contents contents = read_log(&fixture);
    expect_eq(contents.lines, 6000);
    expect_eq(contents.files, 47);
    close_fixture(&fixture);
}

Test(statement_log, lines_that_cannot_be_written_are_kept_and_block_further_statements)
{
    struct fixture fixture;
    struct statement_refusal refusal;
    struct rlimit original;
    open_fixture(&fixture);
    struct statement_lines *lines = lines_of(&fixture, "user:dev1");
    expect(signal(SIGXFSZ, SIG_IGN) != SIG_ERR && getrlimit(RLIMIT_FSIZE, &original) == 0);
    expect_eq(setrlimit(RLIMIT_FSIZE, &(struct rlimit){1500, original.rlim_max}), 0);
    const bool is_written[] = {log_number(lines, 0, 1000), log_number(lines, 1, 1000), log_number(lines, 2, 1000)};
    const bool is_admitted = statement_lines_admit(lines, &refusal);
    expect_eq(setrlimit(RLIMIT_FSIZE, &original), 0);
    expect(is_written[0] && !is_written[1] && !is_written[2] && !is_admitted);
    expect_str_eq(refusal.reason, "it cannot write the statement log: File too large");

    expect_eq(usleep(2000), 0); /* A write is retried once per millisecond. */
    expect(statement_lines_admit(lines, &refusal));
    expect_eq(read_log(&fixture).lines, 3);
    end_log(lines, "");
    close_fixture(&fixture);
}

Test(statement_log, a_deleted_file_is_replaced)
{
    struct fixture fixture;
    struct statement_refusal refusal;
    open_fixture(&fixture);
    struct statement_lines *lines = lines_of(&fixture, "user:dev1");
    expect_eq(unlink(fixture.path), 0);
    expect_eq(usleep(2000), 0); /* The file is checked once per millisecond. */
    expect(statement_lines_admit(lines, &refusal) && log_number(lines, 0, 0));
    expect_eq(read_log(&fixture).lines, 1);
    end_log(lines, "");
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
