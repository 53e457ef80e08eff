#include "node/config/auxiliary_config.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/private_file.h"
#include "base/secret.h"
#include "base/split.h"
#include "base/time_parse.h"
#include "net/tls/certificate_file.h"

lapse_result setting_duration(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    int64_t ms = 0;
    if (!time_parse_duration(value, &ms) || ms < 1000 || (uint64_t)ms > setting->max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "expected a duration such as 30s or 1h30m, at least 1s and at most %" PRIu64 "s",
                          setting->max / 1000);
    *(int64_t *)setting_member(setting, config) = ms;
    return lapse_ok();
}

lapse_result private_file_open(const char *file, FILE **stream, struct lapse_error *error)
{
    struct stat state = {0};
    int fd = open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s", file);
    if (fstat(fd, &state) != 0 || !S_ISREG(state.st_mode) || !file_is_private(file, &state)) {
        (void)close(fd);
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s must be a file that other users cannot access (chmod 600)%s", file,
                          file_group_hint(&state));
    }
    *stream = fdopen(fd, "r");
    CHECK(*stream != NULL && setvbuf(*stream, NULL, _IONBF, 0) == 0);
    return lapse_ok();
}

lapse_result setting_secret_file(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error)
{
    FILE *stream = NULL;
    lapse_result result = private_file_open(value, &stream, error);
    if (!lapse_is_ok(result))
        return result;
    result = secret_read(fileno(stream), value, setting_member(setting, config), setting->size, error);
    (void)fclose(stream);
    return result;
}

/* Returns true if `content` is a key of arbitrary bytes. Text in UTF-16 is not such a key, but a mistake. */
static bool is_binary_key(struct slice content)
{
    struct slice line;
    if (slice_starts_with(content, slice_str("\xFF\xFE")) || slice_starts_with(content, slice_str("\xFE\xFF")))
        return false;
    while (split_next(&content, '\n', &line))
        if (!slice_is_text(line, false))
            return true;
    return false;
}

lapse_result private_file_read(const char *file, uint8_t *bytes, size_t size, size_t *len, struct lapse_error *error)
{
    FILE *stream = NULL;
    struct slice key = slice_of(bytes, 0);
    lapse_result result = private_file_open(file, &stream, error);
    if (!lapse_is_ok(result))
        return result;
    result = secret_read_bytes(fileno(stream), file, bytes, size, &key.len, error);
    (void)fclose(stream);
    while (key.len > 0 && (bytes[key.len - 1] == '\n' || bytes[key.len - 1] == '\r'))
        key.len--;
    if (lapse_is_ok(result) && !is_binary_key(key))
        result = secret_parse(key, file, &key, error);
    memmove(bytes, key.data, key.len);
    explicit_bzero(bytes + key.len, size - key.len);
    *len = key.len;
    return result;
}

lapse_result setting_ca_file(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    if (access(value, R_OK) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open %s: %s", value, strerror(errno));
    return setting_library_ca_file(setting, value, config, error);
}
