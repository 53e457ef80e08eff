/* What the modules for SCIM ask of each other, and what others ask of them: senders (scim_senders.c), their users and
 * groups (scim_resources.c), and who is disabled (leavers.c). The rules: docs/decisions/0060-scim.md. Internal to store/. */
#ifndef LAPSE_STORE_LIFECYCLE_LEAVERS_H
#define LAPSE_STORE_LIFECYCLE_LEAVERS_H

#include "proto/policy/scim.h"
#include "store/changes/governance.h"

/* The actor that revokes a leaver's grants and locks the person. The reason names the SCIM client. */
#define SCIM_PRINCIPAL "lapse:scim"

extern const struct object_module scim_sender_module, scim_resource_module, scim_member_module, scim_key_module,
    leaver_module;

/* groups.c: as groups_of(), but without the groups that a sender says they have left, which only deny. */
struct groups groups_not_left(const struct store *store, struct slice name, struct login *room);

/* scim_senders.c */
lapse_result scim_senders_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result scim_senders_apply(struct apply *apply) LAPSE_MUST_USE;
/* False: there is none, or it was removed. */
bool scim_senders_find(const struct store *store, struct slice name, struct scim_sender *sender);
/* The next sender of an issuer; `*at` is 0 before the first. */
bool scim_senders_next(const struct store *store, struct slice issuer, uint32_t *at, struct scim_sender *sender);
bool scim_senders_of(const struct store *store, struct slice issuer);

/* scim_resources.c */
lapse_result scim_resources_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result scim_resources_apply(struct apply *apply) LAPSE_MUST_USE;
/* Removes a member, a key or a resource, if it is there, without an event. */
void scim_forget(struct store *store, enum object_kind kind, struct slice name);
/* The first object whose name begins with `start`; NULL: there is none. */
const struct object *scim_first(const struct store *store, enum object_kind kind, struct slice start);

/* leavers.c */
lapse_result leavers_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result leavers_apply(struct apply *apply) LAPSE_MUST_USE; /* ENABLE */
/* The leaver by which a person is disabled, by the person's own name; NULL: they aren't. */
const struct object *leavers_of(const struct store *store, struct slice person);
/* Writes the reason for the revocations and the lock of this leaver, and returns it. */
struct slice leavers_format_reason(const struct object *leaver, char buf[LIMIT_REASON]);
/* By any of the person's names. locks_of_principal() asks it, too. */
bool leavers_is_disabled(const struct store *store, struct slice name);
/* Fails with that code, and says who is disabled and what to do. */
lapse_result leavers_refuse(const struct object *leaver, enum lapse_code code, struct lapse_error *error);
/* PERMISSION_DENIED when this account is disabled, whether it has ever logged in or not. */
lapse_result leavers_permit_account(struct apply *apply, struct slice issuer, struct slice id) LAPSE_MUST_USE;
/* As locks_permit() for the login's subject, but somebody whom their sender has enabled may log in by that account. */
lapse_result leavers_permit_login(struct apply *apply, const struct login *login) LAPSE_MUST_USE;
/* That login takes place. */
void leavers_return(struct apply *apply, struct slice person);
/* A sender's word about the account with this id. Before anything is changed: RESOURCE_EXHAUSTED when there is no room
 * for disabling it. An empty id is nobody's. */
lapse_result leavers_have_room(struct apply *apply, const struct scim_sender *sender, struct slice id) LAPSE_MUST_USE;
void leavers_disable(struct apply *apply, const struct scim_sender *sender, struct slice id, struct slice called);
void leavers_enable(struct apply *apply, const struct scim_sender *sender, struct slice id);
/* How many confirmed holds of leavers are being carried out: under this barrier, or with 0 under any. */
uint32_t leavers_confirmed(const struct store *store, uint64_t barrier);
/* Returns true if the confirmed hold with this barrier has disabled the person with this name, or may have. Later changes
 * of leavers and accounts do not affect the result. */
bool leavers_hold_covers(const struct store *store, uint64_t barrier, struct slice name);
/* Whether leavers of this sender wait for an operator. */
bool leavers_are_held(const struct store *store, struct slice sender);

#endif
