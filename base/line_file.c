#include "base/line_file.h"

#include <errno.h>
#include <stdio.h>

#include "base/limits.h"
#include "base/split.h"

/* Reads the next line, without its newline. Returns RESOURCE_EXHAUSTED if it exceeds the maximum size of `line`. */
static lapse_result read_line(FILE *file, struct buf *line, struct lapse_error *error)
{
    buf_clear(line);
    for (int c = getc(file); c != EOF && c != '\n'; c = getc(file))
        if (!lapse_is_ok(buf_append(line, &(uint8_t){(uint8_t)c}, 1)))
            return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the line is longer than %zu bytes", line->max);
    if (ferror(file))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read the line: %s", strerror(errno));
    if (!slice_is_text(split_trim(buf_slice(line)), true))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the line contains a control character or is not UTF-8; save the file as UTF-8 text");
    return lapse_ok();
}

lapse_result line_file_read(const char *path, line_file_cb on_line, void *arg, enum lapse_code code,
                            struct lapse_error *error)
{
    struct buf line;
    struct lapse_error cause;
    unsigned number = 0;
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return lapse_fail(error, errno == ENOENT ? LAPSE_NOT_FOUND : code, "cannot read %s: %s", path, strerror(errno));
    buf_init(&line, LIMIT_CONFIG_FILE);
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && !feof(file) && !ferror(file)) {
        number++;
        result = read_line(file, &line, &cause);
        const struct slice text = split_trim(buf_slice(&line));
        if (lapse_is_ok(result) && text.len > 0)
            result = on_line(arg, text, number, &cause);
    }
    buf_free(&line);
    (void)fclose(file);
    return lapse_is_ok(result) ? result : lapse_fail(error, code, "%s:%u: %s", path, number, cause.message);
}
