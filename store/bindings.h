/* Finds resources on which a grant with a binding has no effect (docs/design/enforcement.md#catalogs). */
#ifndef LAPSE_STORE_BINDINGS_H
#define LAPSE_STORE_BINDINGS_H

#include "store/store.h"

/* Returns true if only points whose supervised unit is `unit` (lapse.v1.SupervisedUnit) are registered for the
 * resource. A point whose scope is all resources does not count, because that scope does not show that it serves this
 * resource. Returns false if no point counts. */
bool store_is_enforced_only_by(const struct store *store, struct slice resource, uint32_t unit);
/* Like store_is_enforced_only_by, but returns false unless the caller may request the query's first action. */
bool store_offer_is_enforced_only_by(const struct store *store, const struct store_previewer *previewer, int64_t now_ms,
                                     const struct offer_query *query, uint32_t unit);

#endif
