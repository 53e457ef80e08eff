/* Helpers specific to a node's settings: addresses, the names of flags and variables, and the formatting of values. */
#include "node/config/config_setting.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "net/endpoint_list.h"
#include "proto/grant/grant.h"

void setting_flag(const struct setting *setting, char name[SETTING_NAME_SIZE])
{
    /* --data-dir predates the sections, and has no prefix. */
    bool old = strcmp(setting->key, "data-dir") == 0;
    int n = snprintf(name, SETTING_NAME_SIZE, "%s%s%s", old ? "" : setting->section, old ? "" : "-", setting->key);
    CHECK(n > 0 && n < SETTING_NAME_SIZE);
}

void setting_variable(const struct setting *setting, char name[SETTING_NAME_SIZE])
{
    char flag[SETTING_NAME_SIZE];
    setting_flag(setting, flag);
    int n = snprintf(name, SETTING_NAME_SIZE, "LAPSED_%.50s", flag);
    CHECK(n == (int)strlen(flag) + 7);
    for (char *c = name; *c != '\0'; c++)
        *c = *c == '-' ? '_' : (char)toupper((unsigned char)*c);
}

lapse_result setting_address(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    struct lapse_error inner;
    if (lapse_is_ok(host_port_parse(value, setting_member(setting, config), &inner)))
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.200s; accepted: %s", inner.message, setting->accepted);
}

lapse_result setting_address_or_off(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error)
{
    if (strcmp(value, "off") != 0)
        return setting_address(setting, value, config, error);
    memset(setting_member(setting, config), 0, setting->size);
    return lapse_ok();
}

lapse_result setting_principals(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    struct slice rest = slice_str(value), name;
    while (scope_next(&rest, &name))
        if (name.len > 0 && (memchr(name.data, ',', name.len) != NULL ||
                             (name.data[name.len - 1] != '*' && memchr(name.data, ':', name.len) == NULL)))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "accepted: %s", setting->accepted);
    return setting_text(setting, value, config, error);
}

void setting_format(const struct setting *setting, const struct config *config, char value[SETTING_VALUE_SIZE])
{
    const void *member = (const char *)config + setting->offset;
    const bool is_number =
        setting->parse == setting_number || setting->parse == setting_bytes || setting->parse == setting_word;
    /* Read only numeric settings, because other types may not be aligned for a number. */
    const uint64_t number = !is_number                          ? 0
                            : setting->size == sizeof(uint64_t) ? *(const uint64_t *)member
                                                                : *(const uint32_t *)member;
    value[0] = '\0';
    if (setting->parse == setting_text || setting->parse == setting_principals || setting->parse == setting_endpoints)
        memcpy(value, member, setting->size);
    else if (setting->parse == setting_switch)
        (void)snprintf(value, SETTING_VALUE_SIZE, "%s", *(const bool *)member ? "yes" : "no");
    else if (setting->parse == setting_word)
        (void)snprintf(value, SETTING_VALUE_SIZE, "%s", setting->words[number]);
    else if (setting->parse == setting_bytes)
        setting_format_bytes(number, value);
    else if (setting->parse == setting_address_or_off && *(const char *)member == '\0')
        (void)snprintf(value, SETTING_VALUE_SIZE, "off");
    else if (setting->parse != setting_number)
        host_port_format(member, value);
    else if (number >= setting->min) /* A value of 0 below the setting's minimum means that the setting is unset. */
        (void)snprintf(value, SETTING_VALUE_SIZE, "%" PRIu64, number);
}
