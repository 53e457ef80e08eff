/* Table-driven settings. Each row gives a setting's name, the struct member that stores its value, and the function
 * that parses it. This module provides parsers for numbers, sizes, strings, keywords and booleans. Other modules
 * provide the parsers for their own types.
 *
 *   [log]                  {"log", "level", setting_word, SETTING_MEMBER(struct config, log_level),
 *   level = debug           .words = log_level_names, .fallback = "info", .help = "minimum level to log"},
 *
 *   file --> base/ini.h --> section and key --> table row --> parser --> member
 */
#ifndef LAPSE_BASE_SETTINGS_H
#define LAPSE_BASE_SETTINGS_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/result.h"

/* One row of a table. A row whose key is NULL terminates the table. */
struct setting {
    const char *section; /* NULL if the row applies to every section that uses the table. */
    const char *key;     /* If `add` is set, the key is a prefix: "role." matches role.read. */
    /* Parses `value` into `config`, the struct that the table describes. Returns INVALID_ARGUMENT with a message that
     * lists the accepted values. The caller adds the file and the line. */
    lapse_result (*parse)(const struct setting *setting, const char *value, void *config, struct lapse_error *error);
    size_t offset, size; /* Location of the member in `config`. */
    /* Replaces `parse` for prefix keys such as "role.". `name` is the part of the key after the dot. */
    lapse_result (*add)(void *config, const char *name, const char *value, struct lapse_error *error);
    /* Default value in the file's syntax. It is "" if there is no default, and NULL if the setting is required. */
    const char *fallback;
    uint64_t min, max;        /* Inclusive range of a number or size. */
    const char *const *words; /* NULL-terminated keywords for setting_word, which stores the keyword's index. */
    /* Description of the accepted values for error messages, if it cannot be derived from the other members. */
    const char *accepted;
    const char *help;
    const char *example; /* Value for a sample file. It begins with '#' if the setting is rarely needed. */
    bool live;           /* A reload applies the setting. Other settings require a restart. */
    bool repeats;        /* The key may occur repeatedly, and each occurrence adds an item. */
    bool is_stable;      /* `lapsed --help` marks the setting as stable (docs/reference/compatibility.md). */
    bool is_sql;         /* The value may start with a quoted SQL identifier. Other quoted values are rejected. */
};

#define SETTING_MEMBER(type, member) offsetof(type, member), sizeof(((type *)NULL)->member)
/* Like SETTING_MEMBER, for a count `n` and the array `items` that follows it. */
#define SETTING_MEMBERS(type, n, items)                                                                                \
    offsetof(type, n), offsetof(type, items) + sizeof(((type *)NULL)->items) - offsetof(type, n)
#define SETTING_ACCEPTED_SIZE 160
#define SETTING_BYTES_SIZE 32

static inline void *setting_member(const struct setting *setting, void *config)
{
    return (char *)config + setting->offset;
}

/* Parses a number from `min` to `max` into a uint32_t or uint64_t member. */
lapse_result setting_number(const struct setting *setting, const char *value, void *config,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Parses a size from `min` to `max` bytes, with an optional suffix KiB, MiB or GiB, into a uint64_t member. */
lapse_result setting_bytes(const struct setting *setting, const char *value, void *config,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Copies a string into a char array member. The string may be empty only if `fallback` is "". */
lapse_result setting_text(const struct setting *setting, const char *value, void *config,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Parses one of `words` into an enum member. */
lapse_result setting_word(const struct setting *setting, const char *value, void *config,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Parses "yes", "on", "no" or "off" into a bool member. */
lapse_result setting_switch(const struct setting *setting, const char *value, void *config,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* Helpers for custom parsers. On failure they return false or INVALID_ARGUMENT and leave `out` unchanged. */
bool setting_take_number(const char *text, uint64_t min, uint64_t max, uint64_t *out);
lapse_result setting_take_text(const char *text, char *out, size_t size, struct lapse_error *error) LAPSE_MUST_USE;
/* Formats a size with the largest unit that needs no fraction, such as "64MiB". */
void setting_format_bytes(uint64_t bytes, char text[SETTING_BYTES_SIZE]);
/* Describes the values that the setting accepts, such as "a number from 1 to 60000". */
void setting_accepted(const struct setting *setting, char text[SETTING_ACCEPTED_SIZE]);
/* Returns INVALID_ARGUMENT with a message that quotes `value` and lists the accepted values. */
lapse_result setting_refuse(const struct setting *setting, const char *value, struct lapse_error *error);

/* Returns the row of a key, or NULL. Pass NULL as `section` if the table's rows have no section names. */
const struct setting *settings_find(const struct setting *table, const char *section, const char *key);
/* Parses one value into `config`. Returns INVALID_ARGUMENT with a message that does not name the key. For an unknown
 * key, the message suggests a similar key or lists the valid ones. */
lapse_result settings_set(const struct setting *table, const char *section, const char *key, const char *value,
                          void *config, struct lapse_error *error) LAPSE_MUST_USE;
void settings_set_defaults(const struct setting *table, void *config);

/* Copies the reloadable settings from `fresh` to `config`. The names of settings that differ are appended, separated by
 * commas, to `changed` if they were applied and to `held` if they require a restart. `section` is the section's name if
 * the rows have none, and otherwise NULL. Members are compared byte by byte, so both structs must have been zeroed
 * initially. */
void settings_take_live(const struct setting *table, const char *section, void *config, const void *fresh,
                        struct buf *changed, struct buf *held);
/* Appends "section.key" to a comma-separated list of names. Does nothing if `names` is NULL. */
void settings_append_name(struct buf *names, const char *section, const char *key);

/* Associates a table with sections of a file: either the sections that its rows name, or all sections that begin with
 * `prefix`. */
struct settings_part {
    const struct setting *table;
    void *config;
    /* Prefix of the section names that this part reads: "database " matches [database NAME], and "" matches [NAME]. It
     * is NULL if the table's rows name their sections. */
    const char *prefix;
    /* Finds the item of `config` with this name, or adds one with default values. `line` is the current line of the
     * file. */
    lapse_result (*get)(void *config, const char *name, uint32_t line, void **item, struct lapse_error *error);
};

/* Reads a file that consists of `n` parts. The caller sets the defaults beforehand. Returns FAILED_PRECONDITION with
 * "FILE:LINE: ..." for the first unknown, invalid or duplicate setting, or with "FILE: ..." if a required setting is
 * missing. The code is UNAVAILABLE instead if a setting's parser returns that for a file which it cannot read yet. */
lapse_result settings_read(const char *file, const struct settings_part *parts, size_t n,
                           struct lapse_error *error) LAPSE_MUST_USE;

#endif
