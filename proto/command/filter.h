/* The rules of filters. Their codec is generated (proto/model.ini). */
#ifndef LAPSE_PROTO_COMMAND_FILTER_H
#define LAPSE_PROTO_COMMAND_FILTER_H

#include "proto/command/command.h"

/* Validates a filter by which grants are to be ended. It needs at least one member beside `states`, and only states
 * that can end. */
lapse_result filter_validate(const struct store_filter *filter, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if the filter has no member other than `person` or `responsible`, and not both. */
bool filter_has_only_person(const struct store_filter *filter);

#endif
