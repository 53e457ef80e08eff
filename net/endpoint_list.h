/* Parses the addresses at which a client reaches nodes, such as "lapse1.example.org:7400, [2001:db8::2]:7400". Any
 * thread may call these functions. */
#ifndef LAPSE_NET_ENDPOINT_LIST_H
#define LAPSE_NET_ENDPOINT_LIST_H

#include "base/bytes.h"

#define ENDPOINT_LIST_MAX 16
#define ENDPOINT_SIZE 264 /* Buffer size for a host name of 253 characters and a port. */

struct endpoint_list {
    uint32_t n;
    char items[ENDPOINT_LIST_MAX][ENDPOINT_SIZE];
};

/* Returns INVALID_ARGUMENT unless `text` is one HOST:PORT that fits in ENDPOINT_SIZE bytes. */
lapse_result endpoint_validate(struct slice text, struct lapse_error *error) LAPSE_MUST_USE;

/* Parses endpoints that are separated by commas. Spaces around an endpoint are ignored, and a repeated endpoint counts
 * once. Returns INVALID_ARGUMENT, and leaves `list` empty, if `text` is NULL or empty, if it has an invalid endpoint,
 * or if it has more than ENDPOINT_LIST_MAX. */
lapse_result endpoint_list_parse(const char *text, struct endpoint_list *list,
                                 struct lapse_error *error) LAPSE_MUST_USE;

bool endpoint_list_contains(const struct endpoint_list *list, const char *endpoint);

struct setting;
/* Like setting_text (base/settings.h), for a list of endpoints. */
lapse_result setting_endpoints(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error) LAPSE_MUST_USE;

#endif
