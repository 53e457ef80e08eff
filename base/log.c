#include "base/log.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log_queue.h"
#include "base/text.h"

static struct {
    _Atomic(enum log_level) level;
    _Atomic(enum log_format) format;
    _Atomic(int) fd;
    _Atomic(bool) journal;
} config = {LOG_INFO, LOG_TEXT, STDERR_FILENO, false};

const char *const log_level_names[] = {"debug", "info", "warn", "error", NULL};
const char *const log_format_names[] = {"text", "json", NULL};
static const char *const level_labels[] = {"DEBUG", "INFO ", "WARN ", "ERROR"};

/* The syslog(3) priority prefixes that the journal parses. */
static const char *const priorities[] = {"<7>", "<6>", "<4>", "<3>"};

struct line {
    char *text; /* Buffer of LOG_LINE_MAX bytes. */
    size_t len;
};

/* Returns true if `fd` is connected to the journal. systemd passes the device and inode of the journal stream in
 * JOURNAL_STREAM (systemd.exec(5)). */
static bool is_journal(int fd)
{
    const char *stream = getenv("JOURNAL_STREAM");
    uintmax_t device = 0, inode = 0;
    struct stat status;
    return stream != NULL && sscanf(stream, "%ju:%ju", &device, &inode) == 2 && fstat(fd, &status) == 0 &&
           status.st_dev == device && status.st_ino == inode;
}

void log_setup(enum log_level level, enum log_format format, int fd)
{
    config.level = level;
    config.format = format;
    config.fd = fd;
    config.journal = is_journal(fd);
}

const char *log_priority(enum log_level level)
{
    return is_journal(STDERR_FILENO) ? priorities[level] : "";
}

bool log_enabled(enum log_level level)
{
    return level >= config.level;
}

/* Appends a character if it fits. Space is reserved for the closing quote, brace and newline, so that a truncated line
 * can still be parsed. */
static void put_char(struct line *line, char c)
{
    if (line->len < LOG_LINE_MAX - 8)
        line->text[line->len++] = c;
}

static void put_text(struct line *line, const char *text)
{
    for (; *text != '\0'; text++)
        put_char(line, *text);
}

/* Returns true if the character needs no escaping, which is the fast path. */
static bool is_plain(uint8_t c)
{
    return c >= ' ' && c <= '~' && c != '"' && c != '\\';
}

static void put_escaped(struct line *line, struct slice value)
{
    while (value.len > 0) {
        if (is_plain(value.data[0])) {
            put_char(line, (char)value.data[0]);
            value = slice_of(value.data + 1, value.len - 1);
            continue;
        }
        char escaped[TEXT_ESCAPED_SIZE];
        uint32_t code = text_escape_next(&value, escaped);
        if (code == '"' || code == '\\')
            put_char(line, '\\');
        put_text(line, escaped);
    }
}

static void put_quoted(struct line *line, struct slice value)
{
    put_char(line, '"');
    put_escaped(line, value);
    /* The closing quote always fits, because put_char reserves space for it. */
    line->text[line->len++] = '"';
}

static bool needs_quotes(struct slice value)
{
    for (size_t i = 0; i < value.len; i++)
        if (value.data[i] <= ' ' || value.data[i] == '"' || value.data[i] == '=' || value.data[i] == '\\')
            return true;
    return value.len == 0;
}

static void put_value(struct line *line, const struct log_field *field)
{
    char number[24];
    switch (field->kind) {
    case LOG_FIELD_U64:
        (void)snprintf(number, sizeof number, "%llu", (unsigned long long)field->number);
        put_text(line, number);
        break;
    case LOG_FIELD_I64:
        (void)snprintf(number, sizeof number, "%lld", (long long)field->number);
        put_text(line, number);
        break;
    case LOG_FIELD_STR:
        if (config.format == LOG_JSON || needs_quotes(field->text))
            put_quoted(line, field->text);
        else
            put_escaped(line, field->text);
        break;
    }
}

static void put_time(struct line *line)
{
    struct timespec now;
    struct tm utc;
    char text[64];
    CHECK(clock_gettime(CLOCK_REALTIME, &now) == 0);
    (void)gmtime_r(&now.tv_sec, &utc);
    (void)snprintf(text, sizeof text, "%04d-%02d-%02dT%02d:%02d:%02d.%03dZ", utc.tm_year + 1900, utc.tm_mon + 1,
                   utc.tm_mday, utc.tm_hour, utc.tm_min, utc.tm_sec, (int)(now.tv_nsec / 1000000));
    put_text(line, text);
}

static void format_json(struct line *line, enum log_level level, const char *message, const struct log_field *fields)
{
    put_text(line, "{\"time\":\"");
    put_time(line);
    put_text(line, "\",\"level\":\"");
    put_text(line, log_level_names[level]);
    put_text(line, "\",\"message\":");
    put_quoted(line, slice_str(message));
    for (; fields->key != NULL; fields++) {
        /* Omit the remaining fields if this field's key does not fit. */
        if (line->len + strlen(fields->key) + 32 > LOG_LINE_MAX - 8)
            break;
        put_text(line, ",\"");
        put_text(line, fields->key);
        put_text(line, "\":");
        put_value(line, fields);
    }
    line->text[line->len++] = '}';
}

static void format_text(struct line *line, enum log_level level, const char *message, const struct log_field *fields)
{
    if (!config.journal) {
        put_time(line);
        put_char(line, ' ');
    }
    put_text(line, level_labels[level]);
    put_char(line, ' ');
    put_text(line, message);
    for (; fields->key != NULL; fields++) {
        put_char(line, ' ');
        put_text(line, fields->key);
        put_char(line, '=');
        put_value(line, fields);
    }
}

size_t log_format_line(enum log_level level, const char *message, const struct log_field *fields,
                       char out[LOG_LINE_MAX])
{
    struct line line = {out, 0};
    put_text(&line, config.journal ? priorities[level] : "");
    if (config.format == LOG_JSON)
        format_json(&line, level, message, fields);
    else
        format_text(&line, level, message, fields);
    line.text[line.len++] = '\n';
    return line.len;
}

void log_write_lines(const char *lines, size_t len)
{
    while (len > 0) {
        ssize_t written = write(config.fd, lines, len);
        if (written > 0) {
            lines += written;
            len -= (size_t)written;
        } else if (written < 0 && errno == EAGAIN) { /* Another process may have made a shared pipe non-blocking. */
            (void)poll(&(struct pollfd){.fd = config.fd, .events = POLLOUT}, 1, -1);
        } else {
            return; /* Other errors are ignored, because there is nowhere to report them. */
        }
    }
}

void log_write(enum log_level level, const char *message, const struct log_field *fields)
{
    char line[LOG_LINE_MAX];
    log_queue_put(level, line, log_format_line(level, message, fields, line));
}
