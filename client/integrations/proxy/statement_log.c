#include "client/integrations/proxy/statement_log.h"

#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/text.h"
#include "client/integrations/proxy/limits.h"
#include "client/integrations/proxy/pg_passwords.h"
#include "client/integrations/proxy/statement_file.h"

/* Upper bound for the members of a line other than its head, statement, values and data. */
#define LINE_OVERHEAD_BYTES 256
/* Minimum interval between two warnings of the same kind about one log. */
#define WARNING_INTERVAL_MS 60000
/* Maximum length of an abbreviated statement. */
#define ABBREVIATED_BYTES 64u
#define MIB (1024.0 * 1024)

enum metric { METRIC_AVAILABLE, METRIC_FREE, METRIC_FLOOR, METRIC_WRITTEN, METRIC_REFUSALS, METRICS };

struct statement_log {
    struct statement_file file;
    struct statement_space *space; /* Shared by the logs of one file system. NULL if the database has no log. */
    bool owns_space;
    int64_t warn_after_ms, warn_of_rate_after_ms;
    char label[EXPOSITION_LABEL_SIZE(sizeof "database", LIMIT_DATABASE_NAME)];
    _Atomic(int64_t) metrics[METRICS];
};

struct statement_logs {
    struct statement_log items[LIMIT_PROXY_DATABASES];
};

/* Counts of what the statement log has omitted for one session. */
struct gaps {
    /* Numbers of statements that were logged without their values, without their COPY data, or truncated. */
    uint64_t values, data, truncated;
    uint64_t lines;
};

struct statement_lines {
    struct statement_log *log;
    struct statement_user *user;
    char user_name[LIMIT_PRINCIPAL + 1];
    char session[17];
    char *head;
    EVP_MD_CTX *digest;
    uint64_t n;
    struct gaps gaps;
    int64_t reserved;
    int64_t prepaid; /* The part of `reserved` that has been deducted from the user's credit. */
    bool keeps_values;
    /* The largest sizes in JSON of the session's Query, Parse and Bind messages so far. */
    int64_t query_max, parse_max, bind_max;
};

/* --- Admission ---------------------------------------------------------------------------------------------------- */

static int error_of(const struct statement_log *log)
{
    return log->file.write_error != 0 ? log->file.write_error : log->file.measure_error;
}

bool statement_log_is_writable(struct statement_log *log)
{
    statement_file_refresh(&log->file);
    return error_of(log) == 0;
}

static void describe_refusal(const struct statement_log *log, enum space_verdict verdict,
                             struct statement_refusal *refusal)
{
    const double free_mib = (double)log->file.level.free_bytes / MIB,
                 floor_mib = (double)log->file.level.floor_bytes / MIB;
    *refusal = (struct statement_refusal){.sqlstate = verdict == SPACE_ADMITTED ? "58030" : "53100"};
    if (verdict == SPACE_ADMITTED)
        cstr_append(refusal->reason, sizeof refusal->reason, "it cannot write the statement log: %s",
                    strerror(error_of(log)));
    else
        cstr_append(refusal->reason, sizeof refusal->reason,
                    "the disk of the statement log is low on space (%.1f MiB free, minimum %.1f MiB)%s", free_mib,
                    floor_mib,
                    verdict == SPACE_LOW_FOR_USER ? " and your recent statements have used more than your share" : "");
}

/* `user` is NULL for a user without usage. */
static bool can_admit(struct statement_log *log, const struct statement_user *user, struct statement_refusal *refusal)
{
    const bool is_writable = statement_log_is_writable(log);
    const enum space_verdict verdict = statement_space_decide(log->space, user, log->file.level);
    if (is_writable && verdict == SPACE_ADMITTED)
        return true;
    describe_refusal(log, verdict, refusal);
    return false;
}

bool statement_log_is_available(struct statement_log *log, struct statement_refusal *refusal)
{
    return can_admit(log, NULL, refusal);
}

static bool admit_user(struct statement_log *log, const struct statement_user *user, const char *name,
                       struct statement_refusal *refusal)
{
    if (can_admit(log, user, refusal))
        return true;
    log->metrics[METRIC_REFUSALS]++;
    if (clock_boot_ms() >= log->warn_after_ms) {
        log->warn_after_ms = clock_boot_ms() + WARNING_INTERVAL_MS;
        log_warn("refusing statements that the statement log cannot store", LOG_STR("file", log->file.path),
                 LOG_STR("user", name), LOG_STR("reason", refusal->reason));
    }
    return false;
}

bool statement_log_admit(struct statement_log *log, const char *name, struct statement_refusal *refusal)
{
    struct statement_user *user = statement_user_acquire(log->space, name);
    const bool is_admitted = admit_user(log, user, name, refusal);
    statement_user_release(user);
    return is_admitted;
}

bool statement_lines_admit(struct statement_lines *lines, struct statement_refusal *refusal)
{
    return admit_user(lines->log, lines->user, lines->user_name, refusal);
}

bool statement_lines_must_wait(struct statement_lines *lines)
{
    struct statement_log *log = lines->log;
    if (statement_user_credit(lines->user) > 0)
        return false;
    if (clock_boot_ms() >= log->warn_of_rate_after_ms) {
        log->warn_of_rate_after_ms = clock_boot_ms() + WARNING_INTERVAL_MS;
        log_warn("delaying the statements of a user who exceeds the rate limit of the statement log",
                 LOG_STR("file", log->file.path), LOG_STR("user", lines->user_name));
    }
    return true;
}

/* --- Reservations ------------------------------------------------------------------------------------------------- */

/* Returns an upper bound for the size of `bytes` in a JSON string, if a printable byte takes `printable_size`. */
static int64_t estimate_size(struct slice bytes, int64_t printable_size)
{
    int64_t size = 0;
    for (const uint8_t *at = bytes.data; at < ARRAY_END(bytes.data, bytes.len); at++)
        size += *at < 0x20 || *at >= 0x7f || *at == '"' || *at == '\\' ? 6 : printable_size;
    return size;
}

static void set_prepaid(struct statement_lines *lines, int64_t bytes)
{
    statement_user_charge(lines->user, bytes - lines->prepaid);
    lines->prepaid = bytes;
}

static void set_reserved(struct statement_lines *lines, int64_t bytes)
{
    statement_user_add_reserved(lines->user, bytes - lines->reserved);
    lines->reserved = bytes;
    if (lines->prepaid > bytes)
        set_prepaid(lines, bytes);
}

/* Accounts for a line of `len` bytes that has been written. */
static void charge_line(struct statement_lines *lines, int64_t len)
{
    const int64_t short_part = min_i64(len, LIMIT_STATEMENTS_SHORT_BYTES),
                  prepaid = min_i64(len - short_part, lines->prepaid);
    lines->log->metrics[METRIC_WRITTEN] += len;
    lines->prepaid -= prepaid;
    statement_user_charge(lines->user, short_part / LIMIT_STATEMENTS_SHORT_DIVISOR + len - short_part - prepaid);
    statement_user_add_written(lines->user, len);
    set_reserved(lines, max_i64(0, lines->reserved - len));
}

static int64_t overhead_of(const struct statement_lines *lines)
{
    return (int64_t)strlen(lines->head) + LINE_OVERHEAD_BYTES;
}

void statement_lines_reserve(struct statement_lines *lines, char type, struct slice front)
{
    int64_t size = 0, new_size = 0; /* `new_size` omits what the line repeats from earlier messages. */
    if (!pg_trace_can_report(type))
        return;
    if (type == 'Q' || type == 'F') {
        size = new_size = estimate_size(front, type == 'Q' ? 1 : 2); /* Binary values are written in hexadecimal. */
        lines->query_max = max_i64(lines->query_max, size);
    } else if (type == 'P') {
        size = new_size = estimate_size(front, 1);
        lines->parse_max = max_i64(lines->parse_max, size);
    } else if (type == 'B' || type == 'E') {
        /* These short messages repeat a statement, and only the server's response determines which. */
        if (type == 'B' && lines->keeps_values)
            new_size = estimate_size(front, 2);
        lines->bind_max = max_i64(lines->bind_max, new_size);
        size = lines->parse_max + lines->bind_max;
    }
    set_reserved(lines, lines->reserved + overhead_of(lines) + size);
    /* Without a charge in advance, each session could accumulate megabytes of lines that become due together. */
    if (new_size > LIMIT_STATEMENTS_SHORT_BYTES)
        set_prepaid(lines, lines->prepaid + new_size - LIMIT_STATEMENTS_SHORT_BYTES);
}

void statement_lines_limit_reserved(struct statement_lines *lines, uint32_t n_pending)
{
    const int64_t line_max = overhead_of(lines) + max_i64(lines->query_max, lines->parse_max + lines->bind_max);
    set_reserved(lines, min_i64(lines->reserved, n_pending * line_max));
}

/* --- The logs of a proxy ------------------------------------------------------------------------------------------ */

struct statement_log *statement_logs_get(struct statement_logs *logs, uint32_t i)
{
    return logs->items[i].space == NULL ? NULL : &logs->items[i];
}

/* Gives `log` the accounting of an earlier log on the same file system, or a new one. */
static void assign_space(struct statement_logs *logs, struct statement_log *log)
{
    for (const struct statement_log *other = logs->items; other < log; other++)
        if (other->space != NULL && other->file.status.st_dev == log->file.status.st_dev)
            log->space = other->space;
    log->owns_space = log->space == NULL;
    if (log->owns_space)
        log->space = statement_space_new(clock_boot_ms());
}

lapse_result statement_logs_open(const struct proxy_config *config, struct statement_logs **out,
                                 struct lapse_error *error)
{
    struct statement_logs *logs = mem_calloc(1, sizeof *logs);
    for (uint32_t i = 0; i < config->n_databases; i++) {
        struct statement_log *log = &logs->items[i];
        if (config->databases[i].statements[0] == '\0')
            continue;
        const lapse_result result = statement_file_open(&log->file, &config->databases[i], error);
        if (!lapse_is_ok(result)) {
            statement_logs_close(logs);
            return result;
        }
        assign_space(logs, log);
        exposition_label(log->label, "database", config->databases[i].name);
    }
    statement_logs_tick(logs);
    *out = logs;
    return lapse_ok();
}

void statement_logs_close(struct statement_logs *logs)
{
    for (uint32_t i = 0; logs != NULL && i < LIMIT_PROXY_DATABASES; i++) {
        if (logs->items[i].space != NULL)
            statement_file_close(&logs->items[i].file);
        if (logs->items[i].owns_space)
            statement_space_free(logs->items[i].space);
    }
    free(logs);
}

void statement_logs_reload(struct statement_logs *logs, const struct proxy_config *config)
{
    struct lapse_error error;
    for (uint32_t i = 0; i < config->n_databases; i++) {
        struct statement_log *log = statement_logs_get(logs, i);
        if (log == NULL)
            continue;
        statement_file_configure(&log->file, &config->databases[i]);
        if (!lapse_is_ok(statement_file_reopen(&log->file, &error)))
            log_error("cannot reopen the statement log; the old file remains in use", LOG_STR("error", error.message));
    }
}

void statement_logs_tick(struct statement_logs *logs)
{
    for (uint32_t i = 0; i < LIMIT_PROXY_DATABASES; i++) {
        struct statement_log *log = statement_logs_get(logs, i);
        if (log == NULL)
            continue;
        struct statement_refusal refusal;
        log->metrics[METRIC_AVAILABLE] = statement_log_is_available(log, &refusal);
        const struct space_level level = log->file.level;
        statement_space_age(log->space, level, clock_boot_ms());
        log->metrics[METRIC_FREE] = level.free_bytes;
        log->metrics[METRIC_FLOOR] = level.floor_bytes;
    }
}

void statement_logs_write_metrics(const struct statement_logs *logs, struct exposition *page)
{
    static const struct {
        const char *name, *type, *help;
    } rows[METRICS] = {
        [METRIC_AVAILABLE] = {"lapse_statement_log_available", "gauge",
                              "1 if the statement log accepts statements; 0 if the proxy refuses those of all users"},
        [METRIC_FREE] = {"lapse_statement_log_free_bytes", "gauge", "Free space on the disk of the statement log"},
        [METRIC_FLOOR] = {"lapse_statement_log_min_free_bytes", "gauge",
                          "Free space below which the proxy refuses all statements"},
        [METRIC_WRITTEN] = {"lapse_statement_log_written_bytes_total", "counter", "Bytes added to the statement log"},
        [METRIC_REFUSALS] = {"lapse_statement_log_refusals_total", "counter",
                             "Statements and sessions that were refused because of the statement log"},
    };
    for (int row = 0; row < METRICS; row++) {
        exposition_metric(page, rows[row].name, rows[row].type, rows[row].help);
        for (const struct statement_log *log = logs->items; log < ARRAY_END(logs->items, LIMIT_PROXY_DATABASES); log++)
            if (log->space != NULL)
                exposition_sample(page, rows[row].name, log->label, (double)log->metrics[row]);
    }
}

/* --- Formatting --------------------------------------------------------------------------------------------------- */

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

/* --- Values ------------------------------------------------------------------------------------------------------- */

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
static json_t *encode_value(struct slice value, bool binary)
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

/* Clears `*shows_all` if it redacts a password. The binary format of a string is its text, so it is also searched. */
static json_t *value_of(struct slice value, bool binary, bool *shows_all)
{
    struct buf redacted;
    buf_init(&redacted, PG_REDACTED_SIZE(value.len));
    *shows_all &= pg_hide_passwords_in_value(value, &redacted);
    json_t *encoded = encode_value(value.len == 0 ? value : buf_slice(&redacted), binary);
    buf_free(&redacted);
    return encoded;
}

/* Decodes values in the format of Bind: the formats (none means all text, and one applies to all), then each value with
 * its length. Returns fewer values if the data was truncated. */
static json_t *values_of(struct slice bound, bool *shows_all)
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
        (void)json_array_append_new(values, len == UINT32_MAX ? json_null()
                                                              : value_of(slice_of(bound.data, len), binary, shows_all));
        if (len != UINT32_MAX)
            bound = slice_of(bound.data + len, bound.len - len);
    }
    return values;
}

/* --- A session's lines -------------------------------------------------------------------------------------------- */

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
    const char *user = author->requester == NULL ? author->subject : author->requester;
    *lines = (struct statement_lines){.log = log,
                                      .user = statement_user_acquire(log->space, user),
                                      .head = write_head(author),
                                      .keeps_values = author->keeps_values,
                                      .digest = EVP_MD_CTX_new()};
    (void)snprintf(lines->user_name, sizeof lines->user_name, "%s", user);
    (void)snprintf(lines->session, sizeof lines->session, "%s", author->session);
    CHECK(lines->digest != NULL && EVP_DigestInit_ex(lines->digest, EVP_sha256(), NULL) == 1);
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

/* Returns the number of the session's line to which the next line refers instead of repeating `content`, or 0. */
static uint64_t choose_reference(const struct statement_lines *lines, struct slice content, const uint64_t *first_line)
{
    if (first_line == NULL || content.len <= ABBREVIATED_BYTES)
        return 0;
    return statement_user_credit(lines->user) < LIMIT_STATEMENTS_BURST_BYTES / 2 ? *first_line : 0;
}

/* Returns the start of `text`, up to the first byte that has a long escape in JSON or is not ASCII. */
static struct slice abbreviate_text(struct slice text)
{
    size_t len = 0;
    for (; len < min_u64(text.len, ABBREVIATED_BYTES); len++) {
        const uint8_t byte = text.data[len];
        if (byte > '~' || (byte < ' ' && byte != '\n' && byte != '\r' && byte != '\t'))
            break;
    }
    return slice_of(text.data, len);
}

static void note_first_line(const struct statement_lines *lines, uint64_t *first_line)
{
    if (first_line != NULL && *first_line == 0)
        *first_line = lines->n;
}

static json_t *pack_statement(struct statement_lines *lines, const char *grant, const struct pg_statement *statement)
{
    const uint64_t text_line = choose_reference(lines, statement->text, statement->text_line),
                   values_line = choose_reference(lines, statement->values, statement->values_line);
    const struct slice text = text_line > 0 ? abbreviate_text(statement->text) : statement->text;
    struct buf escaped;
    buf_init(&escaped, PG_REDACTED_SIZE(text.len));
    bool shows_all = pg_hide_passwords(text, &escaped); /* True if only passwords were redacted. */
    json_t *line =
        json_pack("{s:s,s:o,s:I,s:o}", "grant", grant, "statement", text_of(buf_slice(&escaped)), "us",
                  (json_int_t)statement->took_us, statement->failed ? "error" : "result", text_of(statement->result));
    bool shows_values = true;
    json_t *values = statement->values.len > 0 && values_line == 0 ? values_of(statement->values, &shows_values) : NULL;
    bool is_truncated = statement->len > statement->text.len;
    if (text_line > 0)
        (void)json_object_set_new(line, "statement_line", json_integer((json_int_t)text_line));
    if (values_line > 0)
        (void)json_object_set_new(line, "values_line", json_integer((json_int_t)values_line));
    if (values != NULL)
        (void)json_object_set_new(line, "values", values);
    if (statement->data.len > 0)
        (void)json_object_set_new(line, "data", text_of(statement->data));
    if (is_truncated)
        (void)json_object_set_new(line, "bytes", json_integer(statement->len));
    note_missing(line, is_truncated || !shows_all, "text", &lines->gaps.truncated);
    note_missing(line, values_line == 0 && (json_array_size(values) < statement->n_values || !shows_values), "values",
                 &lines->gaps.values);
    note_missing(line, statement->copied > statement->data.len, "data", &lines->gaps.data);
    buf_free(&escaped);
    return line;
}

bool statement_lines_write(struct statement_lines *lines, const char *grant, const struct pg_statement *statement)
{
    json_t *object = pack_statement(lines, grant, statement);
    char time[40], *text = json_dumps(object, JSON_COMPACT);
    struct buf line;
    CHECK(text != NULL);
    struct tm utc;
    int64_t started_ms = clock_wall_ms() - statement->took_us / 1000;
    time_t seconds = (time_t)(started_ms / 1000);
    CHECK(gmtime_r(&seconds, &utc) != NULL);
    (void)strftime(time, sizeof time, "%Y-%m-%dT%H:%M:%S", &utc);
    cstr_append(time, sizeof time, ".%03dZ", (int)(started_ms % 1000));
    buf_init(&line, (strlen(text) + strlen(lines->head)) * sizeof "\\u0000" + 64);
    CHECK(lapse_is_ok(buf_printf(&line, "{\"time\":\"%s\",", time)));
    CHECK(lapse_is_ok(text_escape_json(slice_str(lines->head), &line)));
    CHECK(lapse_is_ok(buf_append(&line, ",", 1)));
    CHECK(lapse_is_ok(text_escape_json(slice_str(text + 1), &line)));
    CHECK(lapse_is_ok(buf_append(&line, "\n", 1)));
    if (statement_file_append(&lines->log->file, buf_slice(&line))) {
        CHECK(EVP_DigestUpdate(lines->digest, line.data, line.len) == 1);
        lines->n++;
        note_first_line(lines, statement->text_line);
        note_first_line(lines, statement->values_line);
    } else {
        lines->gaps.lines++;
    }
    charge_line(lines, (int64_t)line.len);
    buf_free(&line);
    free(text);
    json_decref(object);
    return lines->log->file.write_error == 0;
}

/* Appends one item of " incomplete: 200 not written, 3 without values". */
static void add_gap(struct buf *out, uint64_t n, const char *what)
{
    if (n > 0)
        CHECK(lapse_is_ok(
            buf_printf(out, "%s %llu %s", out->len == 0 ? " incomplete:" : ",", (unsigned long long)n, what)));
}

void statement_lines_end(struct statement_lines *lines, uint64_t unseen, char *record, size_t size)
{
    uint8_t digest[32];
    char hex[2 * sizeof digest + 1];
    struct buf gaps;
    buf_init(&gaps, 256);
    add_gap(&gaps, unseen, "not written");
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
    EVP_MD_CTX_free(lines->digest);
    set_reserved(lines, 0);
    statement_user_release(lines->user);
    free(lines->head);
    free(lines);
}
