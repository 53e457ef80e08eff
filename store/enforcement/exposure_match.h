/* Determines which exposures a revocation or lock affects (E7). */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURE_MATCH_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURE_MATCH_H

#include "store/state/internal.h"

/* A description of the access that a command ends (a selector), prepared for comparison with exposures. The struct is
 * valid until grants, tasks or accounts change. */
struct exposure_selection {
    const struct store *store;
    struct selector selector;
    struct slice scope;    /* A pattern that covers all resources of the selected access. */
    uint64_t id, revision; /* The barrier's ID and revision; UINT64_MAX if an operator supplied the selector. */
    /* SELECT_GRANT: the grant's slot, or 0 if the store has dropped it. */
    uint32_t slot;
    /* When the selected access began; INT64_MAX if it never began, and 0 if the time is unknown. */
    int64_t started_ms;
    bool is_unlisted;               /* True if no exposure lists a selected grant. */
    struct exposure_search *search; /* The results that the comparisons with several exposures share. */
};

/* Records the current names of the filter's people, so that a later change of accounts does not change the selector. */
void selector_record_names(const struct store *store, struct selector *selector);
/* Computes the remaining members of a selection whose store, selector, scope, ID and revision are set. `limit` bounds
 * the grants that comparisons examine; beyond it, an exposure that lists no grants matches. Call selection_release()
 * afterwards. */
void selection_prepare(struct exposure_selection *selection, uint32_t limit);
/* Prepares the selection of the barrier `item`, as selection_prepare() does. */
void selection_of_barrier(const struct store *store, uint32_t item, uint32_t limit,
                          struct exposure_selection *selection);
/* Prepares a selection of all access, as selection_prepare() does. */
void selection_of_everything(const struct store *store, uint32_t limit, struct exposure_selection *selection);
void selection_release(struct exposure_selection *selection);
/* Returns true if the selection covers the grant in `slot`, in whatever state it is. */
bool selection_covers(const struct exposure_selection *selection, uint32_t slot);
/* Returns true if the command would end a session that was opened with the grant in `slot`. */
bool selection_covers_use(const struct exposure_selection *selection, uint32_t slot);
/* Returns true if the exposure prevents the revocation or lock that `selection` describes from succeeding (E7). */
bool exposure_matches(const struct exposure_selection *selection, const struct exposure *exposure);
/* Returns true if a point that has this scope and only checks access may have admitted the selected access within the
 * last LIMIT_CHECK_ONLY_MS. */
bool selection_was_checked(const struct exposure_selection *selection, struct slice scope);

#endif
