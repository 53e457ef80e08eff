/* Who has power over Lapse itself, and for how long (docs/decisions/0061-power.md). Internal to store/.
 *
 *   role_grants.c  the roles that grants give, and what their holders may not do
 *   role_terms.c   owner and end of standing bindings; the last way in */
#ifndef LAPSE_STORE_POLICY_POWER_H
#define LAPSE_STORE_POLICY_POWER_H

#include "proto/policy/eligibility.h"
#include "proto/policy/power.h"
#include "store/changes/governance.h"

/* --- role_grants.c --- */

/* The roles that the principal's grants give at `now_ms`. `until_ms`, which may be NULL, gets the earliest deadline
 * among these grants, if there are any. */
uint32_t role_grants_roles(const struct store *store, struct slice principal, int64_t now_ms, int64_t *until_ms);
/* For a caller who may give the command only by a role grant: PERMISSION_DENIED for what could make power last.
 * `slot`: the grant that the command is about, or 0. */
lapse_result role_grants_permit(const struct store *store, const struct command *command, uint32_t slot,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* RESOURCE_EXHAUSTED when this would be one role grant too many. */
lapse_result role_grants_check_room(struct apply *apply, const struct grant *terms) LAPSE_MUST_USE;
/* Any grant has been requested (`live`), or has ended. */
void role_grants_mark(struct store *store, uint32_t slot, bool live);
/* After a restore, when grants and objects are there. */
void role_grants_link(struct store *store);

/* --- role_terms.c --- */

extern const struct object_module role_term_module;

/* SET_ROLES and SET_ROLE_TERM, when the member is to have `roles`: what may be wrong with the term, and with taking
 * away an operator. */
lapse_result role_terms_check(struct apply *apply, uint32_t roles) LAPSE_MUST_USE;
/* Gives the member exactly these roles, with the term that follows, and tells it in one event of this type. No roles
 * remove the binding. */
void role_terms_bind(struct apply *apply, enum store_event_type type, struct slice member, uint32_t roles,
                     struct slice scope);
/* Gives a binding with power a new term of the default length. */
void role_terms_renew(struct apply *apply, struct slice member);
/* Gives a term to each binding with an admin role that has none, which is only the first operator's. INIT has no
 * cluster time, so that term begins with the next change of any roles. */
void role_terms_begin(struct apply *apply, struct slice except);
/* Whether the binding's term has not yet taken its power at `now_ms`, although ADVANCE may be still to come. */
bool role_terms_hold(const struct store *store, struct slice member, int64_t now_ms);
/* Whether there is a way in that belongs to somebody else than this person. */
bool role_terms_leave_way_in(const struct store *store, struct slice person, int64_t now_ms);
/* FAILED_PRECONDITION when the last way in is this person's. */
lapse_result role_terms_permit_lock(struct apply *apply, struct slice person) LAPSE_MUST_USE;
/* What a campaign sees of a term: its member, its revision, and the resources of its roles. */
struct eligibility role_term_as_eligibility(const struct object *object);
/* Its time is over, for the reason `ended`: the binding loses its power, unless it is the last way in. Either way the
 * campaigns under way are done with it. False: it is kept. */
bool role_term_end(struct apply *apply, const struct object *object, const char *ended);

#endif
