/* Reads a settings file: maps each section to its struct settings_part, and detects repeated and missing settings.
 * debian/lapse-client.preinst repeats the rules that the previous release lacks. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/ini.h"
#include "base/limits.h"
#include "base/settings.h"
#include "base/split.h"

struct reading {
    const struct settings_part *parts;
    size_t n;
    struct buf given; /* Array with one struct given per setting that was read. */
};

struct given {
    const struct setting *setting;
    const void *config;
    char *key; /* Owned. */
    uint32_t line;
};

/* Returns true if the two lines set the same thing, so that the later one would replace the earlier one. */
static bool is_same_setting(const struct given *earlier, const struct setting *setting, const char *key)
{
    if (setting->add != NULL || earlier->setting->add != NULL)
        return strcasecmp(earlier->key, key) == 0;
    return earlier->setting == setting || (setting->size > 0 && earlier->setting->size == setting->size &&
                                           earlier->setting->offset == setting->offset);
}

/* Returns the line that has set the setting, or NULL. */
static const struct given *find_given(const struct reading *reading, const struct setting *setting, const char *key,
                                      const void *config)
{
    const struct given *given = (const void *)reading->given.data;
    for (size_t i = 0; i < reading->given.len / sizeof *given; i++)
        if (given[i].config == config && is_same_setting(&given[i], setting, key))
            return &given[i];
    return NULL;
}

/* Records a line of a known setting, unless it repeats an earlier line or has a quoted value. */
static lapse_result record_line(struct reading *reading, struct given given, const char *key, const char *value,
                                struct lapse_error *error)
{
    const struct given *earlier = given.setting->repeats ? NULL : find_given(reading, given.setting, key, given.config);
    if (earlier != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "is set twice, first in line %u; remove one of them%s",
                          earlier->line,
                          given.setting->section == NULL ? ", or move it to a section with another name" : "");
    if (split_starts_with_quote(slice_str(value)) && !(given.setting->is_sql && *value == '"'))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the quotes would be part of the value; remove them");
    given.key = mem_strdup(key);
    CHECK(lapse_is_ok(buf_append(&reading->given, &given, sizeof given)));
    return lapse_ok();
}

/* Finds or adds the item of a section such as [map NAME]. */
static lapse_result get_item(const struct settings_part *part, const char *section, uint32_t line, void **item,
                             struct lapse_error *error)
{
    const struct slice name = split_trim(slice_str(section + strlen(part->prefix)));
    if (split_starts_with_quote(name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "[%s]: the quotes would be part of the name; remove them",
                          section);
    /* ini_read has trimmed the end of the section, so the name is terminated. */
    return part->get(part->config, (const char *)name.data, line, item, error);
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
    lapse_result result = named ? get_item(part, section, line, &config, error) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    const struct setting *setting = settings_find(part->table, named ? NULL : section, key);
    if (setting != NULL)
        result = record_line(reading, (struct given){setting, config, .line = line}, key, value, &inner);
    if (lapse_is_ok(result))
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
            if (lapse_is_ok(result) && setting->fallback == NULL &&
                find_given(&reading, setting, setting->key, part->config) == NULL)
                result = lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: %s.%s must be set: %s", file,
                                    setting->section, setting->key, setting->help);
    for (size_t i = 0; i < reading.given.len / sizeof(struct given); i++)
        free(((struct given *)(void *)reading.given.data)[i].key);
    buf_free(&reading.given);
    return result;
}
