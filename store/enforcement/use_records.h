/* Records the uses of grants that enforcement points and nodes report. */
#ifndef LAPSE_STORE_ENFORCEMENT_USE_RECORDS_H
#define LAPSE_STORE_ENFORCEMENT_USE_RECORDS_H

#include "store/state/apply.h"

/* Adds a batch of reported uses to the grants. */
lapse_result use_records_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
