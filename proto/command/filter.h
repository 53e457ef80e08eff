/* Validates filters. Their codec is generated (proto/model.ini). */
#ifndef LAPSE_PROTO_COMMAND_FILTER_H
#define LAPSE_PROTO_COMMAND_FILTER_H

#include "proto/command/command.h"

/* Validates the filter of a bulk revocation. It must have at least one member other than `states`, and `states` may
 * contain only live states. */
lapse_result filter_validate(const struct store_filter *filter, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if the filter sets no member. */
bool filter_is_empty(const struct store_filter *filter);
/* Returns true if the filter sets no member other than `person` and `responsible`, and does not set both of them. */
bool filter_has_only_person(const struct store_filter *filter);

#endif
