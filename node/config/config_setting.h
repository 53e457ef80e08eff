/* The table of settings, with their names and formats. Private to node/config/config*.c and its tests.
 *
 *   file     [raft]                     environment   LAPSED_RAFT_HEARTBEAT_MS=10
 *            heartbeat-ms = 10          flag          --raft-heartbeat-ms=10
 */
#ifndef LAPSE_NODE_CONFIG_CONFIG_SETTING_H
#define LAPSE_NODE_CONFIG_CONFIG_SETTING_H

#include "base/settings.h"
#include "node/config/config.h"

extern const struct setting settings[]; /* Each `help` is a sentence without its full stop. */
extern const size_t n_settings;

#define SETTING_NAME_SIZE 64
#define SETTING_VALUE_SIZE (CONFIG_PATH_SIZE + 16)

/* Parses into a struct host_port. */
lapse_result setting_address(const struct setting *setting, const char *value, void *config,
                             struct lapse_error *error) LAPSE_MUST_USE;
lapse_result setting_address_or_off(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Parses a list of principals and prefixes into a string. Rejects a name without a colon, which matches no caller. */
lapse_result setting_principals(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* Format the name of a setting's flag ("raft-heartbeat-ms") and of its variable ("LAPSED_RAFT_HEARTBEAT_MS"). */
void setting_flag(const struct setting *setting, char name[SETTING_NAME_SIZE]);
void setting_variable(const struct setting *setting, char name[SETTING_NAME_SIZE]);
/* Formats the setting's value as text that parses back to the same value. */
void setting_format(const struct setting *setting, const struct config *config, char value[SETTING_VALUE_SIZE]);

#endif
