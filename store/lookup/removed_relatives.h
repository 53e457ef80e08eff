/* Remembers that a stored grant had a child or an extension that the store has removed.
 *
 * The sessions of a removed grant can still be open, and a command that covers a grant also covers its children and its
 * series of extensions (E7 in docs/design/exposures.md). The parent index shows only the stored relatives, so from
 * feature level 6 a removal leaves a mark in the record of the parent or predecessor. */
#ifndef LAPSE_STORE_LOOKUP_REMOVED_RELATIVES_H
#define LAPSE_STORE_LOOKUP_REMOVED_RELATIVES_H

#include "store/state/internal.h"

/* Marks the parent or the predecessor of the grant in `slot`, which is about to be removed. */
void relatives_note_removal(struct store *store, uint32_t slot);
/* Returns true if the store may have removed a child of `grant`, which slot_read() has filled. Always returns false at
 * feature level 5. */
bool relatives_may_lack_child(const struct store *store, const struct grant *grant);
/* Works like relatives_may_lack_child(), for an extension of `grant` that was active. */
bool relatives_may_lack_extension(const struct store *store, const struct grant *grant);

#endif
