/* Reads a settings file: maps each section to its struct settings_part, and detects duplicate and missing settings. */
#include <string.h>

#include "base/check.h"
#include "base/ini.h"
#include "base/limits.h"
#include "base/settings.h"

struct reading {
    const struct settings_part *parts;
    size_t n;
    struct buf given; /* Array with one struct given per setting that was read. */
};

struct given {
    const struct setting *setting;
    const void *config;
    uint32_t line;
};

/* Returns the line that set the setting, or 0 if it has not been set. */
static uint32_t find_line(const struct reading *reading, const struct setting *setting, const void *config)
{
    const struct given *given = (const void *)reading->given.data;
    for (size_t i = 0; i < reading->given.len / sizeof *given; i++)
        if (given[i].setting == setting && given[i].config == config)
            return given[i].line;
    return 0;
}

static const struct settings_part *find_part(const struct reading *reading, const char *section,
                                             struct lapse_error *error)
{
    char known[LAPSE_ERROR_MESSAGE_SIZE / 2] = "";
    const char *last = "";
    for (const struct settings_part *part = reading->parts; part < reading->parts + reading->n; part++) {
        if (part->prefix != NULL && strncmp(section, part->prefix, strlen(part->prefix)) == 0)
            return part;
        for (const struct setting *setting = part->table; part->prefix == NULL && setting->key != NULL; setting++) {
            if (strcmp(setting->section, section) == 0)
                return part;
            if (strcmp(setting->section, last) != 0)
                cstr_append(known, sizeof known, "%s, ", setting->section);
            last = setting->section;
        }
        if (part->prefix != NULL)
            cstr_append(known, sizeof known, "%sNAME, ", part->prefix);
    }
    (void)lapse_fail(error, LAPSE_INVALID_ARGUMENT, "there is no section [%s]; accepted: %.*s", section,
                     (int)strlen(known) - 2, known);
    return NULL;
}

static lapse_result on_setting(void *arg, const char *section, const char *key, const char *value, uint32_t line,
                               struct lapse_error *error)
{
    struct reading *reading = arg;
    struct lapse_error inner;
    const struct settings_part *part = find_part(reading, section, error);
    if (part == NULL)
        return lapse_failed(LAPSE_INVALID_ARGUMENT);
    const bool named = part->prefix != NULL;
    void *config = part->config;
    lapse_result result =
        named ? part->get(part->config, section + strlen(part->prefix), line, &config, error) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    struct given given = {settings_find(part->table, named ? NULL : section, key), config, line};
    uint32_t before = given.setting == NULL || given.setting->repeats || given.setting->add != NULL || part->last_counts
                          ? 0
                          : find_line(reading, given.setting, config);
    CHECK(lapse_is_ok(buf_append(&reading->given, &given, sizeof given)));
    if (before != 0)
        result =
            lapse_fail(&inner, LAPSE_INVALID_ARGUMENT, "is set twice, first in line %u; remove one of them", before);
    else
        result = settings_set(part->table, named ? NULL : section, key, value, config, &inner);
    if (lapse_is_ok(result))
        return result;
    const char *separator = named ? ": " : *section == '\0' ? "" : ".";
    return lapse_fail(error, result.code, "%s%s%s: %s", section, separator, key, inner.message);
}

lapse_result settings_read(const char *file, const struct settings_part *parts, size_t n, struct lapse_error *error)
{
    struct reading reading = {.parts = parts, .n = n};
    buf_init(&reading.given, LIMIT_CONFIG_FILE * sizeof(struct given));
    lapse_result result = ini_read(file, on_setting, &reading, error);
    for (const struct settings_part *part = parts; part < parts + n; part++)
        for (const struct setting *setting = part->table; part->prefix == NULL && setting->key != NULL; setting++)
            if (lapse_is_ok(result) && setting->fallback == NULL && find_line(&reading, setting, part->config) == 0)
                result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: %s.%s must be set: %s", file,
                                    setting->section, setting->key, setting->help);
    buf_free(&reading.given);
    return result;
}
