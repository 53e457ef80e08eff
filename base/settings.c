#include "base/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/suggest.h"

/* --- Parsing values ----------------------------------------------------------------------------------------------- */

bool setting_take_number(const char *text, uint64_t min, uint64_t max, uint64_t *out)
{
    uint64_t number;
    if (!slice_to_number(slice_str(text), max, &number) || number < min)
        return false;
    *out = number;
    return true;
}

lapse_result setting_number(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    uint64_t number;
    CHECK(setting->size == sizeof(uint32_t) || setting->size == sizeof(uint64_t));
    if (!setting_take_number(value, setting->min, setting->max, &number))
        return setting_refuse(setting, value, error);
    if (setting->size == sizeof(uint32_t))
        *(uint32_t *)setting_member(setting, config) = (uint32_t)number;
    else
        *(uint64_t *)setting_member(setting, config) = number;
    return lapse_ok();
}

static const char *const units[] = {"", "KiB", "MiB", "GiB"}; /* Each unit is 1024 times the previous one. */

lapse_result setting_bytes(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    char digits[24];
    size_t len = strspn(value, "0123456789"), unit = 0;
    uint64_t number;
    CHECK(setting->size == sizeof number);
    while (unit < ARRAY_LEN(units) && strcmp(value + len, units[unit]) != 0)
        unit++;
    if (unit == ARRAY_LEN(units) || !slice_to_cstr(slice_of(value, len), digits, sizeof digits) ||
        !setting_take_number(digits, 0, UINT64_MAX >> 10 * unit, &number) || number << 10 * unit < setting->min ||
        number << 10 * unit > setting->max)
        return setting_refuse(setting, value, error);
    *(uint64_t *)setting_member(setting, config) = number << 10 * unit;
    return lapse_ok();
}

lapse_result setting_take_text(const char *text, char *out, size_t size, struct lapse_error *error)
{
    size_t len = strlen(text);
    if (len == 0 || len >= size || !slice_is_text(slice_of(text, len), false))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "accepted: 1 to %zu bytes of text", size - 1);
    memcpy(out, text, len);
    memset(out + len, 0, size - len); /* Zero the rest, because settings_take_live compares all bytes of a member. */
    return lapse_ok();
}

/* The error message omits the rejected value, because a server address may contain a password. */
lapse_result setting_text(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    char *member = setting_member(setting, config);
    if (*value != '\0' || setting->fallback == NULL || setting->fallback[0] != '\0') {
        lapse_result result = setting_take_text(value, member, setting->size, error);
        return lapse_is_ok(result) || setting->accepted == NULL
                   ? result
                   : lapse_fail(error, LAPSE_INVALID_ARGUMENT, "accepted: %s", setting->accepted);
    }
    memset(member, 0, setting->size);
    return lapse_ok();
}

lapse_result setting_word(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    CHECK(setting->size == sizeof(int));
    for (int i = 0; setting->words[i] != NULL; i++)
        if (strcmp(setting->words[i], value) == 0) {
            *(int *)setting_member(setting, config) = i;
            return lapse_ok();
        }
    return setting_refuse(setting, value, error);
}

lapse_result setting_switch(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    bool yes = strcmp(value, "yes") == 0 || strcmp(value, "on") == 0;
    if (!yes && strcmp(value, "no") != 0 && strcmp(value, "off") != 0)
        return setting_refuse(setting, value, error);
    *(bool *)setting_member(setting, config) = yes;
    return lapse_ok();
}

/* --- Describing accepted values ----------------------------------------------------------------------------------- */

static void append_word(char *text, size_t size, const char *separator, const char *word)
{
    cstr_append(text, size, "%s%s", *text == '\0' ? "" : separator, word);
}

void setting_format_bytes(uint64_t bytes, char text[SETTING_BYTES_SIZE])
{
    size_t unit = 0;
    for (; bytes != 0 && bytes % 1024 == 0 && unit + 1 < ARRAY_LEN(units); unit++)
        bytes /= 1024;
    (void)snprintf(text, SETTING_BYTES_SIZE, "%" PRIu64 "%s", bytes, units[unit]);
}

void setting_accepted(const struct setting *setting, char text[SETTING_ACCEPTED_SIZE])
{
    char min[SETTING_BYTES_SIZE], max[SETTING_BYTES_SIZE];
    text[0] = '\0';
    if (setting->accepted != NULL || setting->parse == setting_switch)
        append_word(text, SETTING_ACCEPTED_SIZE, "", setting->accepted != NULL ? setting->accepted : "yes or no");
    else if (setting->parse == setting_text)
        (void)snprintf(text, SETTING_ACCEPTED_SIZE, "1 to %zu bytes of text", setting->size - 1);
    else if (setting->parse == setting_number)
        (void)snprintf(text, SETTING_ACCEPTED_SIZE, "a number from %" PRIu64 " to %" PRIu64, setting->min,
                       setting->max);
    else if (setting->parse == setting_bytes) {
        setting_format_bytes(setting->min, min);
        setting_format_bytes(setting->max, max);
        (void)snprintf(text, SETTING_ACCEPTED_SIZE, "a size from %s to %s, in bytes or with KiB, MiB or GiB", min, max);
    }
    for (const char *const *word = setting->words; word != NULL && *word != NULL; word++)
        append_word(text, SETTING_ACCEPTED_SIZE, word[1] == NULL ? " or " : ", ", *word);
}

lapse_result setting_refuse(const struct setting *setting, const char *value, struct lapse_error *error)
{
    char accepted[SETTING_ACCEPTED_SIZE];
    setting_accepted(setting, accepted);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%.80s\" is not accepted; accepted: %s", value, accepted);
}

/* --- Tables ------------------------------------------------------------------------------------------------------- */

const struct setting *settings_find(const struct setting *table, const char *section, const char *key)
{
    for (; table->key != NULL; table++) {
        bool here = section == NULL || strcmp(table->section, section) == 0;
        if (here &&
            (table->add == NULL ? strcmp(table->key, key) == 0 : strncmp(table->key, key, strlen(table->key)) == 0))
            return table;
    }
    return NULL;
}

static lapse_result reject_unknown_key(const struct setting *table, const char *section, const char *key,
                                       struct lapse_error *error)
{
    char accepted[LAPSE_ERROR_MESSAGE_SIZE / 2] = "", hint[SUGGEST_TEXT_SIZE];
    struct suggestion nearest = {.typed = key};
    for (; table->key != NULL; table++)
        if (section == NULL || strcmp(table->section, section) == 0) {
            suggest_offer(&nearest, table->key);
            append_word(accepted, sizeof accepted, ", ", table->key);
        }
    if (suggest_name(&nearest) != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown setting%s", suggest_text(&nearest, hint));
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown setting; accepted: %s", accepted);
}

lapse_result settings_set(const struct setting *table, const char *section, const char *key, const char *value,
                          void *config, struct lapse_error *error)
{
    const struct setting *setting = settings_find(table, section, key);
    if (setting == NULL)
        return reject_unknown_key(table, section, key, error);
    return setting->add != NULL ? setting->add(config, key + strlen(setting->key), value, error)
                                : setting->parse(setting, value, config, error);
}

void settings_set_defaults(const struct setting *table, void *config)
{
    struct lapse_error error;
    for (; table->key != NULL; table++)
        if (table->fallback != NULL && table->fallback[0] != '\0')
            CHECK(lapse_is_ok(table->parse(table, table->fallback, config, &error)));
}

/* --- Reloading ---------------------------------------------------------------------------------------------------- */

void settings_append_name(struct buf *names, const char *section, const char *key)
{
    int len = (int)strcspn(key, "."); /* Omit the dot of a prefix key such as "role.". */
    if (names != NULL)
        CHECK(lapse_is_ok(buf_printf(names, "%s%s.%.*s", names->len == 0 ? "" : ", ", section, len, key)));
}

void settings_take_live(const struct setting *table, const char *section, void *config, const void *fresh,
                        struct buf *changed, struct buf *needs_restart)
{
    size_t named = SIZE_MAX;
    for (; table->key != NULL; table++) {
        void *member = setting_member(table, config);
        const void *other = (const char *)fresh + table->offset;
        /* Two keys may set the same member. Report only the first of them. */
        if (table->offset == named || memcmp(member, other, table->size) == 0)
            continue;
        named = table->offset;
        settings_append_name(table->live ? changed : needs_restart, section == NULL ? table->section : section,
                             table->key);
        if (table->live)
            memcpy(member, other, table->size);
    }
}
