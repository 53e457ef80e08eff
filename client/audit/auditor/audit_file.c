#include "client/audit/auditor/audit_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <zlib.h>

#include "base/bom.h"
#include "base/bytes.h"
#include "client/limits.h"

/* Size of zlib's buffer. The default of 8 KiB would need a system call for every few lines. */
#define READ_BYTES (128u * 1024)
/* One byte more than the longest valid line, so that longer lines are detected. */
#define TEXT_BYTES (LIMIT_AUDIT_LINE + 1)

struct lines {
    const char *path;
    gzFile file;
    char *text;
    size_t begin, end; /* The part of `text` that has not been returned yet. */
};

/* Moves the unread bytes to the start of `text`, and reads more. */
static lapse_result read_more(struct lines *lines, struct lapse_error *error)
{
    int code = Z_OK;
    memmove(lines->text, lines->text + lines->begin, lines->end - lines->begin);
    lines->end -= lines->begin;
    lines->begin = 0;
    int n = gzread(lines->file, lines->text + lines->end, (unsigned)(TEXT_BYTES - lines->end));
    const char *reason = gzerror(lines->file, &code);
    if (code == Z_ERRNO)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s: %s", lines->path, strerror(errno));
    if (n < 0 || (code != Z_OK && code != Z_STREAM_END))
        return lapse_fail(error, LAPSE_DATA_LOSS, "%s is corrupt or truncated: decompression failed: %s", lines->path,
                          reason);
    lines->end += (size_t)n;
    return lapse_ok();
}

/* Reads the next line, which may contain NUL bytes. At the end of the file it sets `*is_last` instead. */
static lapse_result next_line(struct lines *lines, struct slice *line, bool *is_last, struct lapse_error *error)
{
    const char *text = lines->text + lines->begin, *end = memchr(text, '\n', lines->end - lines->begin);
    if (end == NULL) {
        lapse_result result = read_more(lines, error);
        if (!lapse_is_ok(result))
            return result;
        text = lines->text;
        end = memchr(text, '\n', lines->end);
    }
    *line = slice_of(text, end == NULL ? lines->end - lines->begin : (size_t)(end - text));
    *is_last = end == NULL && line->len == 0;
    lines->begin += line->len + (end != NULL);
    return lapse_ok();
}

static bool is_blank(struct slice line)
{
    size_t i = 0;
    while (i < line.len && strchr(" \r\t", line.data[i]) != NULL && line.data[i] != '\0')
        i++;
    return i == line.len;
}

static lapse_result read_lines(struct lines *lines, audit_file_cb on_line, void *arg, struct lapse_error *error)
{
    struct slice line;
    bool is_last = false;
    lapse_result result = next_line(lines, &line, &is_last, error);
    for (uint64_t number = 1; lapse_is_ok(result) && !is_last; number++) {
        struct lapse_error cause;
        line = bom_skip(line); /* In concatenated files, any line can start with a byte order mark. */
        result = line.len > LIMIT_AUDIT_LINE
                     ? lapse_fail(&cause, LAPSE_INVALID_ARGUMENT, "the line is longer than %u bytes", LIMIT_AUDIT_LINE)
                 : is_blank(line) ? lapse_ok()
                                  : on_line(arg, (const char *)line.data, line.len, &cause);
        if (!lapse_is_ok(result))
            return lapse_fail(error, cause.code, "%s, line %" PRIu64 ": %s", lines->path, number, cause.message);
        result = next_line(lines, &line, &is_last, error);
    }
    return result;
}

lapse_result audit_file_read(const char *path, audit_file_cb on_line, void *arg, struct lapse_error *error)
{
    bool is_standard = strcmp(path, "-") == 0;
    struct lines lines = {.path = is_standard ? "standard input" : path,
                          .file = is_standard ? gzdopen(dup(STDIN_FILENO), "rb") : gzopen(path, "rbe")};
    if (lines.file == NULL)
        return lapse_fail(error, errno == ENOENT ? LAPSE_NOT_FOUND : LAPSE_INVALID_ARGUMENT, "cannot open %s: %s",
                          lines.path, strerror(errno));
    lines.text = mem_alloc(TEXT_BYTES);
    (void)gzbuffer(lines.file, READ_BYTES);
    lapse_result result = read_lines(&lines, on_line, arg, error);
    free(lines.text);
    (void)gzclose_r(lines.file); /* The file was only read, so ignore errors. */
    return result;
}
