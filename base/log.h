/* Leveled, structured logging with one line per event, as text or JSON.
 *
 *   log_info("peer connected", LOG_U64("peer", id), LOG_STR("address", address));
 *
 *   2026-01-01T12:00:00.123Z INFO  peer connected peer=2 address=127.0.0.1:7402
 *   {"time":"2026-01-01T12:00:00.123Z","level":"info","message":"peer connected","peer":2,"address":"127.0.0.1:7402"}
 *
 * In the journal, a line begins with its priority ("<4>", sd-daemon(3)), so that `journalctl -p warning` works. Text
 * lines omit the time there, because the journal records it.
 *
 * Values are escaped, so that external input cannot forge a line. Any thread may log. Logging never blocks once the
 * program has started the queue (log_queue.h). Only programs log. Libraries return errors instead. */
#ifndef LAPSE_BASE_LOG_H
#define LAPSE_BASE_LOG_H

#include "base/bytes.h"

enum log_level { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR };
enum log_format { LOG_TEXT, LOG_JSON };

/* Maximum size of a log line. Longer lines are truncated. */
#define LOG_LINE_MAX 8192

struct log_field {
    const char *key; /* A NULL key terminates the list. */
    enum { LOG_FIELD_STR, LOG_FIELD_U64, LOG_FIELD_I64 } kind;
    struct slice text;
    uint64_t number;
};

#define LOG_STR(key, value) (struct log_field){(key), LOG_FIELD_STR, slice_str(value), 0}
#define LOG_SLICE(key, value) (struct log_field){(key), LOG_FIELD_STR, (value), 0}
#define LOG_U64(key, value)                                                                                            \
    (struct log_field)                                                                                                 \
    {                                                                                                                  \
        (key), LOG_FIELD_U64, {NULL, 0}, (uint64_t)(value)                                                             \
    }
#define LOG_I64(key, value)                                                                                            \
    (struct log_field)                                                                                                 \
    {                                                                                                                  \
        (key), LOG_FIELD_I64, {NULL, 0}, (uint64_t)(int64_t)(value)                                                    \
    }
#define LOG_END (struct log_field){NULL, LOG_FIELD_STR, {NULL, 0}, 0}

/* Configures logging for the whole process and detects whether `fd` is connected to the journal. The caller keeps
 * ownership of `fd`. Any thread may call this function, even while other threads log. */
void log_setup(enum log_level level, enum log_format format, int fd);
/* Returns the priority prefix, such as "<3>", for a line that the caller writes to standard error itself. Returns "" if
 * standard error is not connected to the journal. */
const char *log_priority(enum log_level level);
bool log_enabled(enum log_level level);
void log_write(enum log_level level, const char *message, const struct log_field *fields);
/* Formats the line that log_write would write, including the newline, and returns its length. */
size_t log_format_line(enum log_level level, const char *message, const struct log_field *fields,
                       char out[LOG_LINE_MAX]);
void log_write_lines(const char *lines, size_t len);

#define LOG_LINE(level, message, ...)                                                                                  \
    (log_enabled(level) ? log_write((level), (message), (const struct log_field[]){__VA_ARGS__}) : (void)0)
#define log_debug(message, ...) LOG_LINE(LOG_DEBUG, message, __VA_ARGS__ __VA_OPT__(, ) LOG_END)
#define log_info(message, ...) LOG_LINE(LOG_INFO, message, __VA_ARGS__ __VA_OPT__(, ) LOG_END)
#define log_warn(message, ...) LOG_LINE(LOG_WARN, message, __VA_ARGS__ __VA_OPT__(, ) LOG_END)
#define log_error(message, ...) LOG_LINE(LOG_ERROR, message, __VA_ARGS__ __VA_OPT__(, ) LOG_END)

/* NULL-terminated lists of the level and format names that the configuration uses, indexed by their enums. */
extern const char *const log_level_names[], *const log_format_names[];

#endif
