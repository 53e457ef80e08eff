/* Implements ini.h.
 *
 *   file --> next_line --> ini_parse_stream --> section, key, value --> the caller's callback
 *
 * inih reports neither line numbers nor discarded input to its handler, so this file splits and validates the lines
 * itself. */
#include "base/ini.h"

#include <errno.h>
#include <ini.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/split.h"

/* Maximum length of a [section] line, because inih silently truncates longer section names. */
#define SECTION_LINE_MAX 48

struct reader {
    const char *file;
    ini_setting_cb setting;
    void *arg;
    struct lapse_error *error;
    uint32_t error_line; /* Line of the first error, or 0. Only the first error is reported. */
    struct slice rest;   /* The unread part of the file. */
    uint32_t line;
    enum lapse_code code; /* Code of the first error. */
};

static lapse_result read_text(const char *file, struct buf *text, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    FILE *stream = fopen(file, "re");
    if (stream == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: can't be opened: %s", file, strerror(errno));
    CHECK(lapse_is_ok(buf_reserve(text, LIMIT_CONFIG_FILE + 1)));
    text->len = fread(text->data, 1, LIMIT_CONFIG_FILE + 1, stream);
    if (ferror(stream))
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: can't be read: %s", file, strerror(errno));
    else if (text->len > LIMIT_CONFIG_FILE)
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: is longer than %u bytes", file, LIMIT_CONFIG_FILE);
    (void)fclose(stream);
    return result;
}

/* Records an error, unless one is already recorded for the same or an earlier line. */
static void fail_at(struct reader *reader, uint32_t line, enum lapse_code code, const char *what)
{
    if (reader->error_line != 0 && reader->error_line <= line)
        return;
    (void)lapse_fail(reader->error, code, "%s:%u: %s", reader->file, line, what);
    reader->code = code;
    reader->error_line = line;
}

static const char *validate_line(struct slice line, size_t capacity)
{
    bool comment = line.len > 0 && (line.data[0] == '#' || line.data[0] == ';');
    const bool is_section = line.len > 0 && line.data[0] == '[';
    if (line.len + 3 > capacity)
        return "the line is too long";
    if (!slice_is_text(line, true))
        return "the line contains a control character or is not UTF-8";
    for (size_t i = 1; i < line.len && !comment; i++)
        if ((line.data[i] == ';' || line.data[i] == '#') && (line.data[i - 1] == ' ' || line.data[i - 1] == '\t'))
            return "a comment must be on a line of its own";
    if (is_section && slice_find(line, ']') + 1 < line.len)
        return "there is text after the section's name; move it to a line of its own";
    return is_section && line.len > SECTION_LINE_MAX ? "the line is too long" : NULL;
}

/* Implements fgets for inih. An invalid line is recorded as an error and passed to inih as an empty line. */
static char *next_line(char *out, int capacity, void *stream)
{
    struct reader *reader = stream;
    if (reader->rest.len == 0 || reader->error_line != 0)
        return NULL;
    struct slice line = split_trim(slice_cut(&reader->rest, '\n'));
    reader->line++;
    const char *problem = validate_line(line, (size_t)capacity);
    if (problem != NULL) {
        fail_at(reader, reader->line, LAPSE_FAILED_PRECONDITION, problem);
        line.len = 0;
    }
    if (line.len > 0)
        memcpy(out, line.data, line.len);
    memcpy(out + line.len, "\n", 2);
    return out;
}

/* Skips the spaces that inih does not recognize, such as no-break spaces. The line's end is already trimmed. */
static const char *skip_padding(const char *value)
{
    return (const char *)split_trim(slice_str(value)).data;
}

/* The handler that inih calls for each setting. Returns 0 after an error. */
static int on_value(void *arg, const char *section, const char *key, const char *value)
{
    struct reader *reader = arg;
    struct lapse_error inner;
    if (reader->error_line != 0)
        return 0;
    char name[SECTION_LINE_MAX];
    CHECK(slice_to_cstr(split_trim(slice_str(section)), name, sizeof name));
    const lapse_result result = reader->setting(reader->arg, name, key, skip_padding(value), reader->line, &inner);
    if (!lapse_is_ok(result))
        fail_at(reader, reader->line, result.code == LAPSE_UNAVAILABLE ? LAPSE_UNAVAILABLE : LAPSE_FAILED_PRECONDITION,
                inner.message);
    return reader->error_line == 0;
}

lapse_result ini_read(const char *file, ini_setting_cb setting, void *arg, struct lapse_error *error)
{
    struct buf text;
    struct reader reader = {.file = file, .setting = setting, .arg = arg, .error = error};

    buf_init(&text, LIMIT_CONFIG_FILE + 1);
    lapse_result result = read_text(file, &text, error);
    if (lapse_is_ok(result)) {
        reader.rest = buf_slice(&text);
#ifdef LAPSE_INIH_TUNABLE
        ini_max_line = LIMIT_CONFIG_LINE;
#endif
        /* The reader is the argument of both callbacks. ini_parse_stream returns the number of the first line that it
         * could not parse or that the handler rejected. */
        int bad_line = ini_parse_stream(next_line, &reader, on_value, &reader);
        if (bad_line > 0)
            fail_at(&reader, (uint32_t)bad_line, LAPSE_FAILED_PRECONDITION, "is neither [section] nor key = value");
        CHECK(bad_line >= 0);
        if (reader.error_line != 0)
            result = lapse_failed(reader.code);
    }
    buf_free(&text);
    return result;
}
