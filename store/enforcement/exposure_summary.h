/* The summary of removed grants (E3). A window does not keep its grants in the store, so the store records the keys and
 * the period of such a grant before it removes the grant. All exposures share one summary. A search may return periods
 * of other grants, or longer periods, but it never misses a grant. */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURE_SUMMARY_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURE_SUMMARY_H

#include "store/changes/objects.h"
#include "store/enforcement/exposure_window.h"

typedef void (*summary_period_cb)(void *arg, struct grant_period period);

/* Records a grant that is about to be removed, if an exposure's window may include it. Returns the number of entries
 * that it has written, as a measure of the work. */
uint32_t summary_add_grant(struct store *store, uint32_t slot);
/* Visits the periods of the removed grants that have the key, and whose resource overlaps `pattern`. `pattern` must be
 * in the scope of an exposure with a window; for KEY_ANY, such a scope may also cover it. Returns the number of
 * lookups. */
uint32_t summary_visit(const struct store *store, uint64_t key, struct slice pattern, summary_period_cb visit,
                       void *arg);
/* Validates the summary in a snapshot, and removes the entries that no window needs. */
extern const struct object_module summary_module;

#endif
