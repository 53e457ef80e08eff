#include "base/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/split.h"

lapse_result secret_parse(struct slice content, const char *source, struct slice *secret, struct lapse_error *error)
{
    struct slice found = {0}, line;
    for (unsigned number = 1; split_next(&content, '\n', &line); number++) {
        if (!slice_is_text(line, false))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "%s:%u: the line contains a control character or is not UTF-8; write the secret as one "
                              "line of UTF-8 text",
                              source, number);
        if (line.len > 0 && found.len > 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "%s:%u: found a second line; write the secret as one line of text, and nothing else",
                              source, number);
        if (line.len > 0)
            found = line;
    }
    if (found.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is empty; write the secret as one line of text", source);
    *secret = found;
    return lapse_ok();
}

lapse_result secret_read_bytes(int fd, const char *source, void *out, size_t size, size_t *len,
                               struct lapse_error *error)
{
    size_t total = 0;
    while (total < size) {
        const ssize_t n = read(fd, (char *)out + total, size - total);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot read %s: %s", source, strerror(errno));
        total += (size_t)n;
        if (n == 0 || isatty(fd))
            break;
    }
    if (total == size)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is longer than %zu bytes; check that it is the right file",
                          source, size - 1);
    *len = total;
    return lapse_ok();
}

lapse_result secret_read(int fd, const char *source, char *out, size_t size, struct lapse_error *error)
{
    size_t len = 0;
    struct slice secret = slice_of(out, 0);
    lapse_result result = secret_read_bytes(fd, source, out, size, &len, error);
    if (lapse_is_ok(result))
        result = secret_parse(slice_of(out, len), source, &secret, error);
    memmove(out, secret.data, secret.len);
    explicit_bzero(out + secret.len, size - secret.len);
    return result;
}

lapse_result secret_read_path(const char *path, char *out, size_t size, struct lapse_error *error)
{
    if (strcmp(path, "-") == 0)
        return secret_read(STDIN_FILENO, "standard input", out, size, error);
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    if (fd < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot read %s: %s", path, strerror(errno));
    const lapse_result result = secret_read(fd, path, out, size, error);
    (void)close(fd);
    return result;
}
