#include "client/enforce/db/proxy/statement_log.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/enforce/db/postgres/pg_passwords.h"
#include "client/enforce/db/proxy/limits.h"

/* Maximum size of a statement with all its stored data. */
#define KEY_MAX (3 * PG_TRACE_TEXT_MAX + 256)

/* One person's remaining quota in bytes. It refills over time, up to LIMIT_STATEMENTS_BYTES. */
struct share {
    char subject[LIMIT_PRINCIPAL + 1];
    int64_t left, since_ms;
    uint32_t refs; /* Number of sessions that use this quota. */
    LIST_ENTRY(share) entry;
};

struct statement_log {
    char path[AGENT_PATH_SIZE];
    int fd;
    int failed; /* errno of the last write, or 0 if it succeeded. */
    LIST_HEAD(, share) shares;
};

/* Counts of what the statement log has omitted for one session. */
struct gaps {
    /* Numbers of statements that were logged without their values, without their COPY data, or truncated. */
    uint64_t values, data, truncated;
    uint64_t statements, lines;
};

struct statement_lines {
    struct statement_log *log;
    struct share *share;
    char session[17];
    char *head;
    EVP_MD_CTX *digest;
    uint64_t n;
    struct gaps gaps;
    struct buf last; /* The last statement written, while less than half of the quota remains. */
    /* Numbers of statements since the last written line that repeated `last`, and that were skipped because the quota
     * was used up. */
    uint64_t again, skipped;
};

/* ---- The file */

static int open_file(const char *path)
{
    return open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0640);
}

static lapse_result fail_with_errno(const char *path, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write the statement log %s: %s", path, strerror(errno));
}

lapse_result statement_log_open(const char *path, struct statement_log **out, struct lapse_error *error)
{
    int fd = open_file(path);
    if (fd < 0)
        return fail_with_errno(path, error);
    struct statement_log *log = mem_calloc(1, sizeof *log);
    CHECK(slice_to_cstr(slice_str(path), log->path, sizeof log->path));
    log->fd = fd;
    *out = log;
    return lapse_ok();
}

void statement_log_close(struct statement_log *log)
{
    if (log == NULL)
        return;
    (void)close(log->fd);
    for (struct share *share; (share = LIST_FIRST(&log->shares)) != NULL; free(share))
        LIST_REMOVE(share, entry);
    free(log);
}

lapse_result statement_log_reopen(struct statement_log *log, struct lapse_error *error)
{
    int fd = open_file(log->path);
    if (fd < 0)
        return fail_with_errno(log->path, error);
    (void)close(log->fd);
    log->fd = fd;
    return lapse_ok();
}

/* Terminates a partly written line, so that the next line can be parsed. */
static bool write_line(struct statement_log *log, const char *line, size_t len)
{
    ssize_t n = write(log->fd, line, len);
    if (n > 0 && n < (ssize_t)len && write(log->fd, "\n", 1) == 1 && n == (ssize_t)len - 1)
        n++;
    bool ok = n == (ssize_t)len;
    int failed = ok ? 0 : n < 0 ? errno : ENOSPC;
    if (failed != 0 && log->failed == 0)
        log_error("cannot write the statement log; rejecting new connections", LOG_STR("file", log->path),
                  LOG_STR("error", strerror(failed)));
    log->failed = failed;
    return ok;
}

bool statement_log_works(struct statement_log *log, const char **problem)
{
    if (log->failed != 0)
        (void)write_line(log, "{}\n", 3);
    *problem = log->failed == 0 ? "" : strerror(log->failed);
    return log->failed == 0;
}

/* --- Quotas ------------------------------------------------------------------------------------------------------- */

static bool refill_quota(struct share *share)
{
    int64_t now_ms = clock_boot_ms(), grown = (now_ms - share->since_ms) * (LIMIT_STATEMENTS_BYTES_PER_SECOND / 1000);
    share->left = share->left + grown < LIMIT_STATEMENTS_BYTES ? share->left + grown : LIMIT_STATEMENTS_BYTES;
    share->since_ms = now_ms;
    return share->left > 0;
}

/* Finds or creates a subject's quota. Also frees quotas that are unused and full. */
static struct share *acquire_quota(struct statement_log *log, const char *subject)
{
    struct share *share = LIST_FIRST(&log->shares), *next, *found = NULL;
    for (; share != NULL; share = next) {
        next = LIST_NEXT(share, entry);
        if (strcmp(share->subject, subject) == 0) {
            found = share;
        } else if (share->refs == 0 && refill_quota(share) && share->left == LIMIT_STATEMENTS_BYTES) {
            LIST_REMOVE(share, entry);
            free(share);
        }
    }
    if (found == NULL) {
        found = mem_calloc(1, sizeof *found);
        (void)snprintf(found->subject, sizeof found->subject, "%s", subject);
        found->left = LIMIT_STATEMENTS_BYTES;
        LIST_INSERT_HEAD(&log->shares, found, entry);
    }
    found->refs++;
    return found;
}

/* Converts arbitrary input to a JSON string. If it is not UTF-8, unprintable bytes are written as \xNN. */
static json_t *text_of(struct slice text)
{
    json_t *made = json_stringn(text.len == 0 ? "" : (const char *)text.data, text.len);
    if (made != NULL)
        return made;
    struct buf escaped;
    buf_init(&escaped, 4 * text.len + 1);
    for (size_t i = 0; i < text.len; i++)
        CHECK(lapse_is_ok(text.data[i] >= 0x20 && text.data[i] < 0x7f ? buf_append(&escaped, &text.data[i], 1)
                                                                      : buf_printf(&escaped, "\\x%02x", text.data[i])));
    made = json_stringn((const char *)escaped.data, escaped.len);
    buf_free(&escaped);
    return made;
}

/* ---- Values */

static uint32_t read_number(struct slice *rest, size_t size)
{
    uint32_t number = 0;
    size_t n = size < rest->len ? size : rest->len;
    for (size_t i = 0; i < n; i++)
        number = number << 8 | rest->data[i];
    *rest = slice_of(rest->data + n, rest->len - n);
    return number;
}

/* Binary values are written in bytea's hex format. */
static json_t *value_of(struct slice value, bool binary)
{
    if (!binary)
        return text_of(value);
    char *hex = mem_alloc(2 * value.len + 3);
    memcpy(hex, "\\x", 3);
    slice_to_hex(value, hex + 2);
    json_t *made = json_string(hex);
    free(hex);
    return made;
}

/* Decodes values in the format of Bind: the formats (none means all text, and one applies to all), then each value with
 * its length. Returns fewer values if the data was truncated. */
static json_t *values_of(struct slice bound)
{
    json_t *values = json_array();
    uint32_t n_formats = read_number(&bound, 2);
    struct slice formats = slice_of(bound.data, bound.len < 2 * n_formats ? bound.len : 2 * n_formats);
    bool binary = false;
    bound = slice_of(bound.data + formats.len, bound.len - formats.len);
    for (uint32_t n = read_number(&bound, 2); n > 0 && bound.len >= 4; n--) {
        uint32_t len = read_number(&bound, 4);
        if (formats.len > 0)
            binary = read_number(&formats, 2) == 1;
        if (len != UINT32_MAX && len > bound.len)
            break;
        (void)json_array_append_new(values,
                                    len == UINT32_MAX ? json_null() : value_of(slice_of(bound.data, len), binary));
        if (len != UINT32_MAX)
            bound = slice_of(bound.data + len, bound.len - len);
    }
    return values;
}

/* ---- A session's lines */

/* Returns the members that are common to all of a session's lines, without braces. */
static char *write_head(const struct statement_author *author)
{
    json_t *head = json_pack("{s:s,s:s,s:s*,s:s,s:s,s:i,s:s*}", "session", author->session, "subject", author->subject,
                             "requester", author->requester, "database", author->database, "role", author->role,
                             "backend", author->backend, "log_id", author->log_id);
    CHECK(head != NULL);
    if (author->application != NULL)
        (void)json_object_set_new(head, "application", text_of(slice_str(author->application)));
    char *text = json_dumps(head, JSON_COMPACT);
    CHECK(text != NULL);
    size_t len = strlen(text) - 2;
    memmove(text, text + 1, len);
    text[len] = '\0';
    json_decref(head);
    return text;
}

struct statement_lines *statement_lines_new(struct statement_log *log, const struct statement_author *author)
{
    struct statement_lines *lines = mem_calloc(1, sizeof *lines);
    *lines = (struct statement_lines){
        .log = log,
        .share = acquire_quota(log, author->requester == NULL ? author->subject : author->requester),
        .head = write_head(author),
        .digest = EVP_MD_CTX_new()};
    (void)snprintf(lines->session, sizeof lines->session, "%s", author->session);
    CHECK(lines->digest != NULL && EVP_DigestInit_ex(lines->digest, EVP_sha256(), NULL) == 1);
    buf_init(&lines->last, KEY_MAX);
    return lines;
}

static void note_missing(json_t *line, bool is_missing, const char *what, uint64_t *n)
{
    if (!is_missing)
        return;
    if (json_object_get(line, "missing") == NULL)
        (void)json_object_set_new(line, "missing", json_array());
    (void)json_array_append_new(json_object_get(line, "missing"), json_string(what));
    ++*n;
}

static json_t *pack_statement(struct statement_lines *lines, const char *grant, const struct pg_statement *statement)
{
    struct buf escaped;
    buf_init(&escaped, 4 * statement->text.len + 16);
    bool shows_all = pg_hide_passwords(statement->text, &escaped); /* True if only passwords were redacted. */
    json_t *line =
        json_pack("{s:s,s:o,s:I,s:o}", "grant", grant, "statement", text_of(buf_slice(&escaped)), "us",
                  (json_int_t)statement->took_us, statement->failed ? "error" : "result", text_of(statement->result));
    json_t *values = statement->values.len > 0 ? values_of(statement->values) : NULL;
    bool is_truncated = statement->len > statement->text.len;
    if (values != NULL)
        (void)json_object_set_new(line, "values", values);
    if (statement->data.len > 0)
        (void)json_object_set_new(line, "data", text_of(statement->data));
    if (is_truncated)
        (void)json_object_set_new(line, "bytes", json_integer(statement->len));
    note_missing(line, is_truncated || !shows_all, "text", &lines->gaps.truncated);
    note_missing(line, json_array_size(values) < statement->n_values, "values", &lines->gaps.values);
    note_missing(line, statement->copied > statement->data.len, "data", &lines->gaps.data);
    buf_free(&escaped);
    return line;
}

/* Writes a line, and takes ownership of `object`, which has the line's own members. The statement started `took_us`
 * ago. */
static bool write_object(struct statement_lines *lines, int64_t took_us, json_t *object)
{
    char time[40], *text = json_dumps(object, JSON_COMPACT);
    struct buf line;
    CHECK(text != NULL);
    struct tm utc;
    int64_t started_ms = clock_wall_ms() - took_us / 1000;
    time_t seconds = (time_t)(started_ms / 1000);
    CHECK(gmtime_r(&seconds, &utc) != NULL);
    (void)strftime(time, sizeof time, "%Y-%m-%dT%H:%M:%S", &utc);
    cstr_append(time, sizeof time, ".%03dZ", (int)(started_ms % 1000));
    buf_init(&line, strlen(text) + strlen(lines->head) + 64);
    CHECK(lapse_is_ok(buf_printf(&line, "{\"time\":\"%s\",%s,%s\n", time, lines->head, text + 1)));
    bool written = write_line(lines->log, (const char *)line.data, line.len);
    if (written)
        CHECK(EVP_DigestUpdate(lines->digest, line.data, line.len) == 1);
    lines->n += written;
    lines->gaps.lines += !written;
    lines->share->left -= (int64_t)line.len;
    buf_free(&line);
    free(text);
    json_decref(object);
    return written;
}

/* --- Rate limiting ------------------------------------------------------------------------------------------------ */

/* The key that identifies a statement consists of several pieces, separated by NULs. */
#define KEY_PIECES 9
static void key_of(const char *grant, const struct pg_statement *statement, struct slice pieces[KEY_PIECES])
{
    const struct slice nul = slice_of("", 1),
                       all[KEY_PIECES] = {slice_str(grant),  nul, statement->result, nul, statement->text, nul,
                                          statement->values, nul, statement->data};
    memcpy(pieces, all, sizeof all);
}

static bool is_last(const struct statement_lines *lines, const char *grant, const struct pg_statement *statement)
{
    struct slice pieces[KEY_PIECES], rest = buf_slice(&lines->last);
    /* Truncated statements cannot be compared, because they may differ in the part that was cut off. */
    if (statement->len > statement->text.len || statement->values.len >= PG_TRACE_TEXT_MAX ||
        (statement->data.len > 0 && statement->copied > statement->data.len))
        return false;
    key_of(grant, statement, pieces);
    for (size_t i = 0; i < KEY_PIECES; i++) {
        if (!slice_starts_with(rest, pieces[i]))
            return false;
        rest = slice_of(rest.data + pieces[i].len, rest.len - pieces[i].len);
    }
    return rest.len == 0;
}

static bool write_counts(struct statement_lines *lines, const char *grant)
{
    if (lines->again + lines->skipped == 0)
        return true;
    json_t *line = json_pack("{s:s}", "grant", grant);
    if (lines->again > 0)
        (void)json_object_set_new(line, "again", json_integer((json_int_t)lines->again));
    if (lines->skipped > 0)
        (void)json_object_set_new(line, "skipped", json_integer((json_int_t)lines->skipped));
    lines->gaps.statements += lines->skipped;
    lines->again = lines->skipped = 0;
    return write_object(lines, 0, line);
}

bool statement_lines_write(struct statement_lines *lines, const char *grant, const struct pg_statement *statement)
{
    bool has_quota = refill_quota(lines->share), saves = lines->share->left < LIMIT_STATEMENTS_BYTES / 2;
    bool again = saves && is_last(lines, grant, statement);
    if (again) {
        lines->again++;
        lines->gaps.values += statement->n_values > 0 && statement->values.len == 0;
        lines->gaps.data += statement->copied > statement->data.len;
        return true;
    }
    if (!has_quota) {
        lines->skipped++;
        return true;
    }
    bool written =
        write_counts(lines, grant) && write_object(lines, statement->took_us, pack_statement(lines, grant, statement));
    if (saves) {
        struct slice pieces[KEY_PIECES];
        key_of(grant, statement, pieces);
        buf_clear(&lines->last);
        for (size_t i = 0; i < KEY_PIECES; i++)
            CHECK(lapse_is_ok(buf_append(&lines->last, pieces[i].data, pieces[i].len)));
    } else {
        buf_free(&lines->last);
    }
    return written;
}

/* Appends one item of " incomplete: 200 not written, 3 without values". */
static void add_gap(struct buf *out, uint64_t n, const char *what)
{
    if (n > 0)
        CHECK(lapse_is_ok(
            buf_printf(out, "%s %llu %s", out->len == 0 ? " incomplete:" : ",", (unsigned long long)n, what)));
}

void statement_lines_end(struct statement_lines *lines, const char *grant, uint64_t unseen, char *record, size_t size)
{
    uint8_t digest[32];
    char hex[2 * sizeof digest + 1];
    struct buf gaps;
    buf_init(&gaps, 256);
    (void)write_counts(lines, grant);
    lines->gaps.statements += unseen;
    add_gap(&gaps, lines->gaps.statements, "not written");
    add_gap(&gaps, lines->gaps.lines, "lost");
    add_gap(&gaps, lines->gaps.truncated, "cut off");
    add_gap(&gaps, lines->gaps.values, "without values");
    add_gap(&gaps, lines->gaps.data, "without data");
    CHECK(lapse_is_ok(buf_append(&gaps, "", 1)));
    CHECK(EVP_DigestFinal_ex(lines->digest, digest, NULL) == 1);
    slice_to_hex(slice_of(digest, sizeof digest), hex);
    (void)snprintf(record, size, "session=%s statements=%llu sha256=%s%s", lines->session, (unsigned long long)lines->n,
                   hex, (const char *)gaps.data);
    buf_free(&gaps);
    buf_free(&lines->last);
    EVP_MD_CTX_free(lines->digest);
    lines->share->refs--;
    free(lines->head);
    free(lines);
}
