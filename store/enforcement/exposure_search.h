/* Compares a selection with the windows of exposures (E3, E7). */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURE_SEARCH_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURE_SEARCH_H

#include "store/enforcement/exposure_match.h"
#include "store/enforcement/exposure_window.h"

/* Returns the state that the comparisons of one selection share. They examine a multiple of `limit` grants in total. */
struct exposure_search *exposure_search_new(uint32_t limit);
void exposure_search_free(struct exposure_search *search);
/* Returns true if the selection covers a use of a grant whose resource overlaps `scope` and whose period overlaps
 * `window`. Also returns true if it cannot rule that out within the limit on its work. The result is the same on all
 * nodes for the same sequence of calls. `scope` must stay valid until the selection is released. */
bool selection_overlaps_window(const struct exposure_selection *selection, struct slice scope,
                               struct exposure_window window);
/* Returns true if a stored grant in `scope` overlaps `window` and has a token that any client can present. Shares the
 * limit of selection_overlaps_window(), and also returns true if it reaches that limit. */
bool selection_finds_bearer_token(const struct exposure_selection *selection, struct slice scope,
                                  struct exposure_window window);
/* Like selection_finds_bearer_token(), but for any grant that is not bound to a SPIFFE ID. A removed grant counts as
 * such a grant, because the summary does not record the absence of a binding. */
bool selection_finds_unbound_grant(const struct exposure_selection *selection, struct slice scope,
                                   struct exposure_window window);

#endif
