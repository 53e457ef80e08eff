/* The table of the modules of all kinds of objects (struct object_module). */
#ifndef LAPSE_STORE_OPERATIONS_OBJECT_KINDS_H
#define LAPSE_STORE_OPERATIONS_OBJECT_KINDS_H

#include "store/state/apply.h"

/* Returns true if objects of this kind can become due. */
bool object_kinds_has_timer(enum object_kind kind);
/* Processes objects that are due, within a budget of `count`. Returns the remaining budget. */
uint32_t object_kinds_advance(struct apply *apply, uint32_t count);
/* Validates all objects and rebuilds their indexes after a restore. Returns NULL, or a description of the defect. */
const char *object_kinds_link(struct store *store);

#endif
