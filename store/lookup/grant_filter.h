/* Compares grants with filters. The source file also implements store_filter_matches(). */
#ifndef LAPSE_STORE_LOOKUP_GRANT_FILTER_H
#define LAPSE_STORE_LOOKUP_GRANT_FILTER_H

#include "proto/grant/grant.h"

/* Returns true if `text` is the label in the form "key=value". */
bool label_is(const struct grant_label *label, struct slice text);

#endif
