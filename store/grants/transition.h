/* Transitions: the only functions that write grants. Internal to store/.
 *
 * transition_move() is the one writer of states: it writes the step with a revision of its own, puts the grant's
 * numbers back into the digest, keeps timers and counts in step, and tells the event. Whoever moves a grant that is
 * there already takes its numbers off the digest first, with transition_edit(), and may change them in between. */
#ifndef LAPSE_STORE_GRANTS_TRANSITION_H
#define LAPSE_STORE_GRANTS_TRANSITION_H

#include "store/lookup/rules.h"

/* One command on its way through the store. */
struct apply {
    struct store *store;
    const struct command *command;
    int64_t now_ms;
    store_event_cb on_event;
    void *arg;
    struct store_outcome *outcome;
    bool asks;                /* store_would_change(): nothing may be changed */
    bool waits;               /* REQUEST: it begins when its subject has been seen; store/operations/waiting.h */
    string_id arrived;        /* the person whose groups this command made known; 0: nobody, or nothing waits */
    struct slice eligibility; /* REQUEST: the name of the one that its policy's rule asked for; policies_decide() */
    /* REQUEST through a door, and a preview (store/operations/presenters.h). Slots; 0: none. */
    uint32_t token_slot;            /* the grant whose token the requester has shown */
    uint32_t stopped_slot;          /* the one for the same that somebody else has denied or revoked */
    bool previews;                  /* what a rule wants of time, uses, binding and texts counts as given */
    bool any_login;                 /* and so does what it wants of the login */
    const struct policy_rule *rule; /* that has allowed it; NULL: the built-in one. policies_decide() */
    bool records_refusal;           /* REQUEST: it is refused, and its task records that */
    bool is_item;                   /* of a change set, which ends grants when all items are done: change_sets.c */
    bool rehearses;                 /* the item will be taken back: its events are not told */
    /* While the command ends access that enforcement points must confirm: its events name the barrier and, once it is
     * known, how many points that waits for. id 0: it doesn't end any. */
    struct {
        uint64_t id;
        bool counted;
        uint32_t points;
    } barrier;
    /* The last result of selection_was_checked(), for the next check-only point with the same scope. */
    struct {
        uint64_t barrier;
        string_id scope;
        bool result;
    } checked;
};

/* What the caller is told when it is refused. */
static inline struct lapse_error *apply_error(struct apply *apply)
{
    return &apply->outcome->error;
}

/* For commands about no grant: whether the caller may give this one. PERMISSION_DENIED otherwise. */
lapse_result apply_permit(struct apply *apply) LAPSE_MUST_USE;

/* Each command passes this line once, from checking to acting: true when nothing refuses the command, and it is to be
 * carried out, not only asked about. What comes before it changes nothing. */
static inline bool apply_acts(const struct apply *apply, lapse_result checked)
{
    return lapse_is_ok(checked) && !apply->asks;
}

/* The record, for changing its numbers. They are off the digest until transition_move() puts them back. */
struct record *transition_edit(struct apply *apply, uint32_t slot);
void transition_move(struct apply *apply, uint32_t slot, const struct transition *transition);
/* As transition_move(), for a state that the same command leaves again. The digest and the timer wait for the next
 * move, which must follow without another transition_edit(). */
void transition_pass(struct apply *apply, uint32_t slot, const struct transition *transition);
/* Moves an APPROVED grant to ACTIVE; a break-glass grant gets its review. */
void transition_activate(struct apply *apply, uint32_t slot);
/* An event about no grant, with a revision of its own. */
void transition_about_none(struct apply *apply, enum store_event_type type);
/* An event about no grant whose other members are filled already: gives it the next revision, the time, and tells it.
 */
void transition_tell(struct apply *apply, const struct store_event *event);

/* Edits, sets who ended the grant and why, and moves it. `by` is empty when its time has run out. The children are left
 * to transition_cascade() or to ADVANCE. */
void transition_end(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice by,
                    struct slice reason);
/* Ends a grant below an ended one: as EXPIRED or LAPSED if its own time has run out, else because its parent ended. */
void transition_end_below(struct apply *apply, uint32_t ancestor, uint32_t slot);
/* Ends a grant because a grant above it ends; `by` ended that one. */
void transition_orphan(struct apply *apply, uint32_t slot, struct slice by);
/* Ends the grants that parent_index_live_below() found below an ended one. If there are more, the timers of their
 * parents are due, and the tasks whose roots are among them are stopped. */
void transition_cascade(struct apply *apply, const uint32_t *below, uint32_t n);
/* Ends the grant, those derived from it, and the tasks that lose their roots. Enforcement points confirm a revocation,
 * and any end that takes access from others than the caller. The barrier also waits for the grants of those tasks. The
 * outcome's revision is that of the family's last end, and so the barrier's id. */
void transition_end_family(struct apply *apply, uint32_t slot, const struct transition *transition,
                           struct slice reason);
/* Likewise for all grants that extend one another, since they are the same access. The grant in `slot` ends last, so its
 * barrier follows the ends of the others. */
void transition_end_series(struct apply *apply, uint32_t slot, const struct transition *transition,
                           struct slice reason);

/* Removes an ended grant without children. If it was the last child, its parent may leave next. No event. */
void transition_drop(struct store *store, uint32_t slot);
/* Removes the oldest ended grants while there are more than the store may hold, a bounded number in one command.
 * Returns how many. */
uint32_t transition_trim(struct store *store);

#endif
