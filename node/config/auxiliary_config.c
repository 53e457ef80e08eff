#include "node/config/auxiliary_config.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/private_file.h"
#include "net/tls/certificate_file.h"

lapse_result setting_duration(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    char digits[16];
    uint64_t number;
    const char *unit = value + strspn(value, "0123456789");
    uint64_t scale = strcmp(unit, "s") == 0   ? 1000
                     : strcmp(unit, "m") == 0 ? 60000
                     : strcmp(unit, "h") == 0 ? 3600000
                                              : 0;
    if (scale == 0 || !slice_to_cstr(slice_of(value, (size_t)(unit - value)), digits, sizeof digits) ||
        !setting_take_number(digits, 1, setting->max / scale, &number))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "expected a number with the unit s, m or h, at most %" PRIu64 "s", setting->max / 1000);
    *(int64_t *)setting_member(setting, config) = (int64_t)(number * scale);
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

lapse_result private_file_read(const char *file, uint8_t *bytes, size_t size, size_t *len, struct lapse_error *error)
{
    FILE *stream = NULL;
    lapse_result result = private_file_open(file, &stream, error);
    if (!lapse_is_ok(result))
        return result;
    *len = fread(bytes, 1, size, stream);
    bool whole = *len < size;
    (void)fclose(stream);
    while (*len > 0 && (bytes[*len - 1] == '\n' || bytes[*len - 1] == '\r'))
        --*len;
    return whole ? lapse_ok()
                 : lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is longer than %zu bytes", file, size - 1);
}

lapse_result setting_ca_file(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    if (access(value, R_OK) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open %s: %s", value, strerror(errno));
    return setting_library_ca_file(setting, value, config, error);
}
