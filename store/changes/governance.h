/* Governance: what its commands do, and what the other commands ask of it. The rules:
 * docs/decisions/0012-governance.md. Internal to store/.
 *
 *   policies.c      apply and remove policies; which rule allows a request
 *   locks.c         lock, unlock, offboard; what is locked
 *   eligibility.c   standing permissions to request, and their end; campaigns.c asks whether they are still needed
 *   reviews.c       break-glass grants, until somebody has reviewed them
 *   tokens.c        bearer tokens
 *   hooks.c         up to which event each webhook has been told
 *   cluster.c       what the cluster keeps about itself
 *   epochs.c        a new epoch after a restore: closed, until an operator opens it
 *   cluster_time.c  the cluster's clock, when it is wrong
 *   domains.c       domains whose people are the cluster's own: a list in the store, no objects
 *   logins.c        who has logged in, with which key and in which groups; who owns a person's name
 *   groups.c        in which groups somebody is, as far as it is known
 *   accounts.c      which person an account at an issuer belongs to
 *   scim_senders.c  who may say that people have left; scim_resources.c has their users and groups (leavers.h)
 *   leavers.c       who is disabled
 *   issuers.c       who is trusted to say who somebody is
 *   doors.c         what each prober reported last
 *   lifecycle.c     how much the cluster ends by itself, before it waits for an operator
 *   holds.c         changes that wait for an operator: holds.h
 *   basis.c         what let a request through, and whether it still does: basis.h
 *   movers.c        ends the grants that have lost their basis
 *   standing.c      what people have at databases without Lapse
 *   role_grants.c, role_terms.c   power over Lapse itself, for hours or with a term: see power.h
 *   tasks.c, task_requests.c      grants that have one budget and end together: see tasks.h
 *   certificates.c  when the certificates end that operators keep offline
 *   change_sets.c   several commands as one: all or nothing
 *   feature_level.c what the log may hold: a number in the store
 *
 * Each module owns one kind of object (or two) and the indexes over it. Its functions for the other modules are
 * declared here. */
#ifndef LAPSE_STORE_CHANGES_GOVERNANCE_H
#define LAPSE_STORE_CHANGES_GOVERNANCE_H

#include "proto/grant/lock.h"
#include "proto/policy/login.h"
#include "store/grants/transition.h"
#include "store/limits.h"

/* Form and limits of commands from COMMAND_APPLY_POLICY on. */
lapse_result governance_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Carries one out. The caller's permission is checked here, but for commands whose module says that it does so
 * itself. */
lapse_result governance_apply(struct apply *apply) LAPSE_MUST_USE;
/* Acts on at most `count` objects that are due. Returns how many more it could have taken. */
uint32_t governance_advance(struct apply *apply, uint32_t count);
/* Puts or removes an object, with its event (policy applied, locked, ...). Objects change in no other way. The module
 * of its kind is told (see struct object_module). `object->name` and `value` may lie in store->scratch or in the
 * command. */
void governance_put(struct apply *apply, enum store_event_type type, const struct object *object);
/* `last`: what the event shows; NULL: the object as it was. */
void governance_remove(struct apply *apply, enum store_event_type type, enum object_kind kind, struct slice name,
                       const struct object *last);
/* Puts an object without an event: for counters that nobody watches. */
void governance_touch(struct store *store, const struct object *object);
/* Takes back what the journal has noted, the indexes included. The table must have stopped writing to it. */
void governance_take_back(struct store *store, const struct object_journal *journal);

/* After a restore: checks all objects and derives the indexes. NULL or what is wrong. */
const char *governance_link(struct store *store);

/* A kind's module, in the table of governance.c. */
struct object_module {
    /* Whether governance_put() can have put these bytes, which come from a snapshot: NULL or what is wrong. */
    const char *(*check)(const struct store *store, const struct object *object);
    /* The object is in the table now, or is about to leave it: the module's index follows. A changed object is removed
     * and put; after a restore all are put. NULL: there is no index. */
    void (*on_put)(struct store *store, const struct object *object);
    void (*on_remove)(struct store *store, const struct object *object);
    /* Its due_ms has come. The module must remove the object, or give it another due_ms. */
    void (*due)(struct apply *apply, const struct object *object);
};
extern const struct object_module policy_module, lock_module, eligibility_module, campaign_module, review_module,
    hook_module, cluster_module, issuer_module, login_module, account_module, point_owner_module, door_module,
    hold_module, held_module, mover_module;

/* policies.c */
lapse_result policies_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result policies_apply(struct apply *apply) LAPSE_MUST_USE;
/* Which rule allows the request. Fills the members of `terms` that the rule decides (policy, policy_version, rule,
 * steps, ...) and shortens nothing that was asked for. PERMISSION_DENIED, RESOURCE_EXHAUSTED or FAILED_PRECONDITION
 * with a message that says what would be allowed. Where no policy has been applied the built-in rule holds: one
 * approver. The slices that it fills are valid until the next apply. */
lapse_result policies_decide(struct apply *apply, struct grant *terms) LAPSE_MUST_USE;
/* Whether a rule may let the caller have a part of the subtree in `terms`. */
bool policies_allow_part(const struct apply *apply, const struct grant *terms);
/* For a request that waited until its subject's groups were known: PERMISSION_DENIED when the rules no longer allow it
 * with these groups. */
lapse_result policies_confirm(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;
/* Whether the grant in `slot` is under an earlier version of its policy and the present one would not allow it: such
 * grants a bulk revocation with `disallowed` takes. */
bool policies_disallow(const struct store *store, uint32_t slot);
/* After a change set has applied this policy: revokes what `end_disallowed` takes, as APPLY_POLICY does, if that takes
 * judging at most `*judged_max` grants, which it counts down. Otherwise movers.c ends them. Returns the barrier; 0: none. */
uint64_t policies_end_disallowed(struct apply *apply, struct slice name, uint32_t *judged_max);
/* Whether a rule lets somebody request this role (one of POWER_ROLES). */
bool policies_offer_role(const struct store *store, uint32_t role);
/* policy_purposes_differ() over all policies. */
bool policies_purposes_differ(const struct store *store, struct slice a, struct slice b);
/* The resources that rules name. */
void policies_each_resource(const struct store *store, store_name_cb visit, void *arg);
/* The patterns of people and workloads that rules name. */
void policies_each_person(const struct store *store, store_name_cb visit, void *arg);
void policies_free(struct store *store);
/* 0: there is no policy of this name. */
uint64_t policies_version(const struct store *store, struct slice name);
/* Returns true if the policy was replaced after that revision, or does not exist. */
bool policies_changed_since(const struct store *store, struct slice name, uint64_t revision);

/* locks.c */
lapse_result locks_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result locks_apply(struct apply *apply) LAPSE_MUST_USE; /* LOCK, UNLOCK, OFFBOARD */
bool locks_deny(const struct store *store, const struct grant_query *query, int64_t now_ms);
/* The lock that holds at `now_ms` on a principal, on what overlaps a resource (a path or a subtree), or on a point.
 * NULL: there is none. A person who is disabled counts as locked: then the object is their leaver. */
const struct object *locks_of_principal(const struct store *store, struct slice principal, int64_t now_ms);
const struct object *locks_of_resource(const struct store *store, struct slice resource, int64_t now_ms);
const struct object *locks_of_point(const struct store *store, struct slice id, int64_t now_ms);
const struct object *locks_of_login(const struct store *store, struct slice key, int64_t now_ms);
/* Updates Lock.other_names in the locks on the names of this principal's person, after the names have changed. */
void locks_update_names(struct apply *apply, struct slice principal);
/* Puts or lifts the lock "leaver:PERSON", so that it exists exactly while the person is disabled. The store itself decides
 * by the leavers; enforcement points and watchers decide by this lock. Call it after a change of the person's leavers. */
void locks_update_leaver(struct apply *apply, struct slice person);
/* Ends a live login: locks its key until the login's time is over. */
void locks_put_login(struct apply *apply, const struct login *login);
/* FAILED_PRECONDITION, with the lock and its reason, when the principal or the resource is locked. An empty name is not
 * checked. */
lapse_result locks_permit(struct apply *apply, struct slice principal, struct slice resource) LAPSE_MUST_USE;
/* As locks_permit(), for the subject and the resource of the grant in `slot`. */
lapse_result locks_permit_grant(struct apply *apply, uint32_t slot) LAPSE_MUST_USE;
/* Removes the role bindings that name exactly this principal, and its eligibility. */
void locks_strip(struct apply *apply, struct slice principal);
/* Fails with that code, and says what is locked and why. */
lapse_result locks_refuse(const struct object *lock, enum lapse_code code, struct lapse_error *error);

/* logins.c */
struct login logins_read(const struct object *object);
lapse_result logins_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result logins_apply(struct apply *apply) LAPSE_MUST_USE;
/* UNAUTHENTICATED when the login that the call was made by has ended. */
lapse_result logins_permit(struct apply *apply) LAPSE_MUST_USE;
/* Whether somebody is still logged in by this issuer. */
bool logins_by(const struct store *store, struct slice issuer);
bool login_is_by(const struct login *login, const struct account *account);
/* Whose logins a LOG_OUT is about. */
struct slice logins_subject_of(const struct command *command);
/* For an offboarding. */
void logins_end_all(struct apply *apply, struct slice subject);
/* Ends the logins by this account, with a barrier. */
void logins_end_account(struct apply *apply, const struct account *account);
/* Takes a group from the live logins by this account. Returns whether one had it. */
bool logins_leave_group(struct apply *apply, const struct account *account, struct slice group);

/* groups.c. `room` holds the names of the groups that are returned. */
/* The caller, with the groups of the login with this key, which `room` then has. With a certificate that isn't a
 * login's there is none, and `room`'s key is empty. */
struct principal groups_of_caller(const struct store *store, struct slice name, struct slice key, struct login *room);
/* The groups of somebody whom a command is about. */
struct groups groups_of(const struct store *store, struct slice name, struct login *room);
/* Those of somebody who shows a token and no login. They allow nothing, and what is denied to them stays denied. */
struct groups groups_of_token_holder(const struct store *store, struct slice name, struct login *room);
/* Takes a group out of a list; false: it is not there. */
bool groups_take(struct slice *groups, uint32_t *n, struct slice group);
/* False for a person who has never logged in, in a cluster where people log in. */
bool groups_are_known(const struct store *store, struct slice name);
/* This person's groups are about to be known: then the store goes on with the requests that wait for them. */
void groups_arrive(struct apply *apply, struct slice name);

/* accounts.c: for people only */
lapse_result accounts_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result accounts_apply(struct apply *apply) LAPSE_MUST_USE;
/* Finds the person who logs in; `login` has the name that the issuer claims, which a new account gets if it is
 * nobody's. PERMISSION_DENIED, with what to do. */
lapse_result accounts_identify(struct apply *apply, const struct login *login, struct account *account) LAPSE_MUST_USE;
/* Keeps what the issuer has just said about an account that accounts_identify() or store_account_by() found. */
void accounts_confirm(struct apply *apply, const struct login *login, struct account *account);
/* Takes a group from the account with this name, if there is one, and from its live logins. It still denies. Returns the
 * person who has lost it; empty: nobody. */
struct slice accounts_leave_group(struct apply *apply, struct slice name, struct slice group);
/* FREE_NAME: removes the person's accounts if `may`. Returns how many there are. */
uint32_t accounts_remove_all(struct apply *apply, struct slice person, bool may);
/* The person who holds the certificate of this name: whom an operator has named, or the name itself. */
struct slice accounts_person(const struct store *store, struct slice principal);
/* The next of the other names that are this person's, as an operator has said; `*at` is NULL before the first. */
bool accounts_next_name(const struct store *store, struct slice person, const struct object **at, struct slice *name);
/* Returns all names of the person who has the name `principal`, the primary name first. The slices borrow from
 * `principal` and from the person's accounts. An empty principal has no names. */
struct person_names accounts_names(const struct store *store, struct slice principal);
/* PERMISSION_DENIED when the caller would turn their own names into several people again. */
lapse_result accounts_permit_apart(struct apply *apply, struct slice person) LAPSE_MUST_USE;
/* Whether two names belong to one person: nobody decides for themselves under another name. */
bool accounts_same(const struct store *store, struct slice a, struct slice b);
/* Whether people have accounts at this issuer. */
bool accounts_by(const struct store *store, struct slice issuer);
void accounts_free(struct store *store);
size_t accounts_bytes(const struct store *store);

/* issuers.c */
lapse_result issuers_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result issuers_apply(struct apply *apply) LAPSE_MUST_USE;
/* 0 for NULL. */
uint64_t issuers_version(const struct object *object);

/* change_sets.c. The items' commands are checked and carried out by the functions that all commands go through. */
typedef lapse_result (*change_validate_fn)(const struct command *command, struct lapse_error *error);
lapse_result change_sets_validate(const struct command *command, change_validate_fn validate,
                                  struct lapse_error *error) LAPSE_MUST_USE;
lapse_result change_sets_apply(struct apply *apply, lapse_result (*dispatch)(struct apply *)) LAPSE_MUST_USE;

/* certificates.c */
lapse_result certificates_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result certificates_apply(struct apply *apply) LAPSE_MUST_USE;

/* eligibility.c */
lapse_result eligibility_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result eligibility_apply(struct apply *apply) LAPSE_MUST_USE;
/* The name of an eligibility by which `requester` may request this; empty: there is none. Adds to `*looked` how many
 * it has looked at; that may be NULL. */
struct slice eligibility_find(const struct store *store, const struct principal *requester, const struct grant *terms,
                              int64_t now_ms, uint32_t *looked);
/* Whether a member of an eligibility or a binding is the caller, by any of their names or by a group they may be in. */
bool eligibility_is_own(const struct apply *apply, struct slice member);
/* A request that needed it has succeeded. */
void eligibility_used(struct apply *apply, struct slice name);
/* For an offboarding: removes all eligibilities of this principal. Returns how many. */
uint32_t eligibility_remove_all(struct apply *apply, struct slice principal);
void eligibility_free(struct store *store);
size_t eligibility_bytes(const struct store *store);

/* reviews.c */
lapse_result reviews_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result reviews_apply(struct apply *apply) LAPSE_MUST_USE;
/* A break-glass grant has become active. */
void reviews_open(struct apply *apply, uint32_t slot);
/* The overdue review that keeps this principal from requesting; NULL: there is none. */
const struct object *reviews_bar(const struct store *store, struct slice principal);
bool reviews_have_room(const struct store *store);
/* How many reviews of this principal's requests are open. */
uint32_t reviews_of_requester(const struct store *store, struct slice principal);
void reviews_free(struct store *store);

/* tokens.c */
lapse_result tokens_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result tokens_apply(struct apply *apply) LAPSE_MUST_USE;
/* The grant whose token has this hash; 0: none. */
uint32_t tokens_find(const struct store *store, struct slice sha256);
/* When a live grant ends: its token, if it has one, ends with it. */
void tokens_forget(struct store *store, uint32_t slot);
/* After a restore. NULL or what is wrong. */
const char *tokens_link(struct store *store);
size_t tokens_bytes(const struct store *store);
void tokens_free(struct store *store);

/* domains.c */
lapse_result domains_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result domains_apply(struct apply *apply) LAPSE_MUST_USE;
/* INIT: the list's first domain; empty: there is none. */
void domains_begin(struct store *store, struct slice domain);

/* cluster.c */
lapse_result preference_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result preference_apply(struct apply *apply) LAPSE_MUST_USE;

/* NULL or what is wrong with the value of "epoch". */
const char *epoch_check(const struct store *store, struct slice value);

/* cluster_time.c */
/* The last moment whose grants still end within LIMIT_TIME_MS_MAX: what lies beyond can't be read back. */
#define CLUSTER_TIME_MS_MAX (LIMIT_TIME_MS_MAX - LIMIT_NOT_BEFORE_AHEAD_MS_MAX - LIMIT_DURATION_MS_MAX)
lapse_result cluster_time_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result cluster_time_apply(struct apply *apply) LAPSE_MUST_USE;
/* doors.c */
lapse_result doors_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result doors_apply(struct apply *apply) LAPSE_MUST_USE;

/* store/enforcement/catalogs.c */
extern const struct object_module catalog_module;
lapse_result catalogs_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result catalogs_apply(struct apply *apply) LAPSE_MUST_USE;

/* standing.c */
extern const struct object_module standing_scan_module, standing_finding_module;
lapse_result standing_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result standing_apply(struct apply *apply) LAPSE_MUST_USE;

/* lifecycle.c */
lapse_result lifecycle_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lifecycle_apply(struct apply *apply) LAPSE_MUST_USE;
/* NULL or what is wrong with the value of "lifecycle". */
const char *lifecycle_check(const struct store *store, struct slice value);

/* holds.c: CONFIRM_HOLD, DISMISS_HOLD */
lapse_result holds_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result holds_apply(struct apply *apply) LAPSE_MUST_USE;

/* movers.c */
/* The groups, roles or eligibility of `member`, a principal, prefix or group, have just changed, or are about to in this
 * command. Gains count, too: they may resolve a hold. It tells no event and ends nothing: ADVANCE does, and is due at
 * once. It leaves store->scratch alone. */
void movers_lost(struct apply *apply, struct slice member);
/* The grant has just ended before its time: a hold may list somebody for it. Leaves store->scratch alone. */
void movers_ended(struct apply *apply, uint32_t slot);
/* One slice of their work, in which about `count` grants end at most, and twice as many are judged. */
void movers_advance(struct apply *apply, uint32_t count);
/* Before a grant leaves. */
void movers_forget(struct store *store, uint32_t slot);
/* After a restore, once the grants' indexes are there: finds where the walk goes on. */
void movers_link(struct store *store);
/* How many confirmed holds are being carried out: under this barrier, or with 0 under any. */
uint32_t movers_confirmed(const struct store *store, uint64_t barrier);

/* ALLOW_FAR_NODES: cluster.c */
lapse_result far_nodes_apply(struct apply *apply) LAPSE_MUST_USE;
/* What cluster time will be after `duration_ms` of real time. */
int64_t cluster_time_after(const struct store *store, int64_t from_ms, int64_t duration_ms);
/* As time_of_caller(), but a duration means real time. */
int64_t cluster_time_of_caller(const struct apply *apply, int64_t asked_ms);
/* NULL or what is wrong with the value of "clock"; then it is put into the table. */
const char *cluster_time_check(const struct store *store, struct slice value);
void cluster_time_on_put(struct store *store, struct slice value);

/* epochs.c */
lapse_result epochs_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result epochs_apply(struct apply *apply) LAPSE_MUST_USE;
/* FAILED_PRECONDITION for a command that a closed cluster doesn't take from this caller. */
lapse_result epochs_permit(struct apply *apply) LAPSE_MUST_USE;

/* feature_level.c */
lapse_result level_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result level_apply(struct apply *apply) LAPSE_MUST_USE;
/* INIT, and a restored snapshot. */
void level_set(struct store *store, uint32_t level);
/* REGISTER: PERMISSION_DENIED when the point knows an older feature level only. */
lapse_result level_permits_point(struct apply *apply) LAPSE_MUST_USE;

/* hooks.c */
lapse_result hooks_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result hooks_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
