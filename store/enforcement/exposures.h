/* Exposures in the store. docs/decisions/0081-exposures.md has the rules E1 to E8. Internal to store/.
 *
 *   exposures.c          the table, its limits, and attestations
 *   exposure_evidence.c  the reports, confirmations and departures of enforcement points
 *   exposure_match.c     the comparison of selectors with exposures
 *
 * An exposure is an object with the name "PRINCIPAL POINT-HASH ID". The exposures of one principal, and of one of its
 * enforcement points, are therefore adjacent, and the oldest comes first. Functions take an exposure's position in that
 * order. Opening or resolving an exposure moves the later ones. */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURES_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURES_H

#include "store/exposures.h"
#include "store/changes/governance.h"

/* exposures.c */

extern const struct object_module exposure_module;

/* Positions from `first` up to, but not including, `end`. */
struct exposure_range {
    uint32_t first, end;
};
struct exposure_range exposures_of_principal(const struct store *store, struct slice principal);
/* The range may also hold exposures of other points with the same hash. */
struct exposure_range exposures_of_point(const struct store *store, struct slice principal, struct slice point);

static inline const struct exposure *exposure_at(const struct store *store, uint32_t i)
{
    return exposure_index_at(&store->exposures, i);
}

/* Appends a grant to a list for exposure.grants, unless it is listed already. Returns false if the list is full or the
 * store pins too many grants. The exposure must then be widened. */
bool exposure_add_grant(const struct store *store, struct buf *grants, uint32_t slot);
/* Assigns the ID and emits EXPOSURE_OPENED. At a limit, merges the exposure into a wider one (E6). */
void exposure_open(struct apply *apply, const struct exposure *exposure);
/* Stores a changed exposure under its ID, without an event. Its slices may borrow from the stored one. */
void exposure_update(struct store *store, const struct exposure *exposure);
/* Removes the exposure at position `i`. Emits EXPOSURE_RESOLVED if it was open. */
void exposure_resolve(struct apply *apply, uint32_t i, enum resolution resolution, const char *reason);
/* Resolves the exposure at position `i` and opens `successor`, whose slices may borrow from it. */
void exposure_replace(struct apply *apply, uint32_t i, const struct exposure *successor, const char *reason);

/* COMMAND_RESOLVE_EXPOSURE */
lapse_result exposures_validate_attestation(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result exposures_apply_attestation(struct apply *apply) LAPSE_MUST_USE;

/* exposure_evidence.c */

/* COMMAND_REPORT_EXPOSURES */
lapse_result exposures_validate_report(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result exposures_apply_report(struct apply *apply) LAPSE_MUST_USE;
/* Records that the registered instance `point` has confirmed `revision`, or has failed to confirm it within its lease. */
void exposures_note_receipt(struct apply *apply, uint32_t point, uint64_t revision, bool is_confirmed);
/* Applies E3. Call it right after the event POINT_ENDED. `confirmed`: the last revision that the instance confirmed, or
 * 0 if that is unknown. */
void exposures_note_end(struct apply *apply, uint32_t point, enum point_end end, uint64_t confirmed);
/* Returns true if the exposure is ABSENT and widened, and the store may no longer have every grant that its instance used.
 * A widened exposure does not keep its grants in the store. */
bool exposure_may_have_lost_grants(const struct store *store, const struct exposure *exposure);

/* exposure_match.c */

/* A selector, prepared for comparisons. It is valid until grants, tasks or accounts change. */
struct selection {
    const struct store *store;
    struct selector selector;
    struct slice scope;    /* covers all resources of the selected access */
    uint64_t id, revision; /* of the barrier; UINT64_MAX for an operator's selector */
    /* SELECT_GRANT: the grant's slot, or 0 if the store has dropped it. */
    uint32_t slot;
    /* When the selected access began. INT64_MAX: it never did. 0: that is unknown. */
    int64_t began_ms;
    bool is_unlisted; /* no exposure lists a selected grant */
};

/* Records the current names of the filter's people, so that a later change of accounts does not change the selector. */
void selector_record_names(const struct store *store, struct selector *selector);
void selection_of_barrier(const struct store *store, uint32_t item, struct selection *selection);
/* Ignores `selector->point`. */
void selection_of_operator(const struct store *store, const struct exposure_selector *selector,
                           struct selection *selection);
/* Returns true if the selection covers the grant in `slot`, in whatever state it is. */
bool selection_covers(const struct selection *selection, uint32_t slot);
/* E7: returns true if the exposure keeps the selected command from succeeding. */
bool exposure_matches(const struct selection *selection, const struct exposure *exposure);
/* Returns true if a check-only point with this scope may have admitted selected access within LIMIT_CHECK_ONLY_MS. */
bool selection_was_checked(const struct selection *selection, struct slice scope);

#endif
