/* The grant state machine: pure, deterministic, single-threaded (but for a frozen view, see below).
 *
 * Time enters with each command, randomness inside it (ids); nothing else does. Two stores that applied the same
 * commands with the same times are equal: same digest, same snapshot bytes, whatever machine, whatever restarts in
 * between.
 *
 *   command, time --> store_apply --> outcome (for the caller) + events (for everybody)
 *
 * Every event has a revision of its own; revisions are dense (1, 2, 3, ...). */
#ifndef LAPSE_STORE_STORE_H
#define LAPSE_STORE_STORE_H

#include "proto/command/cluster_time.h"
#include "proto/command/epoch.h"
#include "proto/command/event.h"
#include "proto/grant/chain.h"
#include "proto/grant/principal.h"
#include "proto/grant/prospect.h"
#include "proto/policy/account.h"
#include "proto/command/preference.h"
#include "proto/policy/lifecycle.h"
#include "store/points.h"

struct store;

enum store_event_type {
    STORE_EVENT_REQUESTED = 1,
    STORE_EVENT_APPROVED = 2, /* also for an approval that isn't the last: the grant stays PENDING */
    STORE_EVENT_ACTIVATED = 3,
    STORE_EVENT_USED = 4,
    STORE_EVENT_EXPIRED = 5,
    STORE_EVENT_REVOKED = 6,
    STORE_EVENT_COMPLETED = 7,
    STORE_EVENT_EXHAUSTED = 8,
    STORE_EVENT_DENIED = 9,
    STORE_EVENT_CANCELLED = 10,
    STORE_EVENT_TIMED_OUT = 11,
    STORE_EVENT_ROLES_CHANGED = 12,
    STORE_EVENT_INITIALIZED = 13,
    STORE_EVENT_POINT_REGISTERED = 14,
    STORE_EVENT_POINT_FENCED = 15,
    STORE_EVENT_POINT_ENDED = 16,
    STORE_EVENT_BARRIER_COMPLETED = 17, /* a barrier is done; `grant` is its grant, if it has one that is still here */
    STORE_EVENT_SESSION_STARTED = 18,
    STORE_EVENT_SESSION_ENDED = 19,
    STORE_EVENT_BULK_REVOCATION_STARTED = 20,
    STORE_EVENT_BULK_REVOCATION_COMPLETED = 21,
    STORE_EVENT_POLICY_APPLIED = 22,
    STORE_EVENT_POLICY_REMOVED = 23,
    STORE_EVENT_LOCKED = 24,
    STORE_EVENT_UNLOCKED = 25, /* lifted, or its time is over */
    STORE_EVENT_ELIGIBILITY_PUT = 26,
    STORE_EVENT_ELIGIBILITY_CERTIFIED = 27,
    STORE_EVENT_ELIGIBILITY_ENDED = 28,
    STORE_EVENT_CAMPAIGN_STARTED = 29,
    STORE_EVENT_CAMPAIGN_ENDED = 30,
    STORE_EVENT_REVIEW_OPENED = 31,
    STORE_EVENT_REVIEW_OVERDUE = 32,
    STORE_EVENT_REVIEW_CLOSED = 33,
    STORE_EVENT_TOKEN_SET = 34,
    STORE_EVENT_RECEIPTS = 35, /* what of a COMMAND_RECORD_RECEIPTS was counted: evidence */
    STORE_EVENT_OFFBOARDED = 36,
    STORE_EVENT_DOMAINS_CHANGED = 37,
    STORE_EVENT_SESSION_ENDING = 38, /* its point is to end it */
    STORE_EVENT_EPOCH_STARTED = 39,
    STORE_EVENT_CLUSTER_OPENED = 40,
    STORE_EVENT_LEVEL_RAISED = 41,
    STORE_EVENT_TIME_UNVERIFIED = 42,
    STORE_EVENT_TIME_SET = 43,
    STORE_EVENT_LOGGED_IN = 44,
    STORE_EVENT_LOGIN_RENEWED = 45,
    STORE_EVENT_LOGIN_ENDED = 46, /* its time is over; one that is ended before is LOCKED */
    STORE_EVENT_ISSUER_PUT = 47,
    STORE_EVENT_ISSUER_REMOVED = 48,
    STORE_EVENT_RESERVED = 49, /* No event has this number. */
    STORE_EVENT_ACCOUNT_BOUND = 50,
    STORE_EVENT_ACCOUNT_REMOVED = 51,
    STORE_EVENT_PROBE_RESULT = 52,
    STORE_EVENT_STANDING_SCANNED = 53,
    STORE_EVENT_LIFECYCLE_SET = 54,
    STORE_EVENT_HOLD_OPENED = 55,
    STORE_EVENT_HOLD_ENDED = 56,
    STORE_EVENT_USE_RECORDED = 57,
    STORE_EVENT_SCIM_CLIENT_CHANGED = 58,
    STORE_EVENT_SCIM_CHANGED = 59,
    STORE_EVENT_GROUP_LEFT = 60,
    STORE_EVENT_DISABLED = 61,
    STORE_EVENT_NOT_DISABLED = 62,
    STORE_EVENT_ENABLED = 63,
    STORE_EVENT_RETIRED = 64,
    STORE_EVENT_TASK_STARTED = 65,
    STORE_EVENT_TASK_REFUSED = 66,
    STORE_EVENT_TASK_ENDED = 67,
    STORE_EVENT_CHANGES_APPLIED = 68,
    STORE_EVENT_LEADER_PREFERRED = 69,
    STORE_EVENT_EXPOSURE_OPENED = 70,
    STORE_EVENT_EXPOSURE_RESOLVED = 71,
    STORE_EVENT_LAST = STORE_EVENT_EXPOSURE_RESOLVED
};
const char *store_event_name(enum store_event_type type);

struct store_event {
    uint64_t revision;
    int64_t time_ms; /* cluster time */
    enum store_event_type type;
    /* As it is right after the event; NULL for events about no grant. Valid during the callback. */
    const struct grant *grant;
    struct slice member; /* ROLES_CHANGED */
    uint32_t roles;
    struct slice scope;
    /* What the event's type is about; NULL otherwise. */
    const struct point *point;
    const struct barrier *barrier;
    const struct session *session;
    const struct grant_use *use;
    const struct bulk_revocation *bulk_revocation;
    const struct object *object; /* a policy, lock, ... as it is right after the event, or was right before its end */
    struct slice receipts;       /* RECEIPTS: encoded lapse.v1.Receipt messages of the event */
    struct slice exposures;      /* ENFORCED: encoded lapse.v1.Exposure messages of the event */
    struct slice changes;        /* CHANGES_APPLIED: the encoded lapse.v1.ChangeSet */
    /* The barrier of what the event ended: its id (0: there is none) and, once it is known, how many points must
     * confirm. */
    uint64_t barrier_id;
    bool has_barrier_points;
    uint32_t barrier_points;
    /* The event as watchers get it and as the audit chain hashes it: a canonical lapse.v1.Event. */
    struct slice actor; /* the command's principal */
    struct slice encoded;
    const struct chain_head *head; /* of the audit chain right after it */
};

/* A command's outcome, for its caller. A refused command has a code, a message and no events, but for a
 * request whose task records the refusal. A repeated request_key
 * gets the first outcome (code, grant, revision) again, `repeated` set, and no events; the same key with different
 * content is refused with ALREADY_EXISTS. Only what took effect is remembered: a refused command may be sent again and
 * then succeed. */
struct store_outcome {
    struct lapse_error error; /* code LAPSE_OK when it took effect */
    uint64_t revision;        /* of its last event; for a refused command: the store's current one */
    struct grant_id grant;
    int64_t time_ms; /* cluster time at which it took effect */
    bool repeated;
    uint32_t n_events;
};

typedef void (*store_event_cb)(void *arg, const struct store_event *event);

struct store_options {
    uint32_t live_grants_max;   /* 0: LIMIT_LIVE_GRANTS */
    uint32_t ended_grants_max;  /* 0: LIMIT_ENDED_GRANTS */
    int64_t ended_retention_ms; /* 0: LIMIT_ENDED_RETENTION_MS */
    uint32_t request_ids_max;   /* 0: LIMIT_REQUEST_IDS */
    /* How many bytes the live grants of one requester may take (0: LIMIT_REQUESTER_BYTES), and all ended grants (0:
     * LIMIT_ENDED_BYTES). Counted as store/state/requesters.h says, equally on all nodes. */
    uint64_t requester_bytes_max, ended_bytes_max;
};

struct store *store_new(const struct store_options *options /* NULL: defaults */);
void store_free(struct store *store);

/* What follows from a grant's terms:
 *   - A request lapses at pending_until, or at the absolute deadline it asks for if that is earlier: a grant is never
 *     approved for a time that is over.
 *   - From its deadline on a grant counts as EXPIRED (a request from its pending_until on as TIMED_OUT, a grant below an
 *     ended one as REVOKED) for every command, though the event comes with the next ADVANCE (G3).
 *   - A child has its parent's binding in each member that it leaves empty; it may bind more narrowly, not otherwise.
 *     One that is passed on to another subject is bound to that one's identity instead of its holder's.
 *   - When a grant ends, those below it end, too: LIMIT_CASCADE of them in the same command, the others by ADVANCE,
 *     which is due at once. They are REVOKED, or CANCELLED if still PENDING, for the reason "parent ended" and by whom
 *     ended the parent; one that is past its own time EXPIRES or LAPSES.
 *   - Grants that extend one another are one access: REVOKE or COMPLETE of one ends all that are live, in the same
 *     command, before it; a PENDING one is CANCELLED. REVOKE_MATCHING doesn't: it takes what matches.
 *   - REVOKE_MATCHING revokes the grants that are live and match when it is applied (a PENDING one is cancelled), and
 *     those below them as above. A few grants that an index finds end in the same command, between BULK_REVOCATION_STARTED and
 *     BULK_REVOCATION_COMPLETED. More of them end in slices, with ADVANCE, which is due at once; several such commands run one after
 *     the other. From BULK_REVOCATION_STARTED on, whose revision is the outcome's, all these grants count as ended.
 *   - An ended grant is removed when its retention is over, or earlier when too many or too large ones are kept, but never
 *     before its children. There is no event for that. */

/* Applies one command at `time_ms` (clamped to never run backwards). Calls `on_event` in revision order, on this stack;
 * the callback must not call back into the store's writing functions. Never fails: what can't be done is an outcome. */
void store_apply(struct store *store, const struct command *command, int64_t time_ms, store_event_cb on_event,
                 void *arg, struct store_outcome *outcome);

/* Whether store_apply() would change anything at `time_ms`. If not, `outcome` is what its caller would be told: why it
 * is refused, or what came of it earlier. Changes nothing itself, but slices of the store
 * are valid no longer, as after an apply. For commands that bear a request key: the cluster's
 * own may take effect without an event. */
bool store_would_change(struct store *store, const struct command *command, int64_t time_ms,
                        struct store_outcome *outcome) LAPSE_MUST_USE;

uint64_t store_revision(const struct store *store);
uint64_t store_epoch(const struct store *store); /* 0 before INIT */
uint32_t store_level(const struct store *store); /* feature level: proto/command/levels.h */
struct slice store_cluster(const struct store *store);
/* How the epoch began; false for a cluster's first one. Its slices are valid until the next apply. */
bool store_epoch_start(const struct store *store, struct epoch_start *start);
/* After a restore, until an operator opens the cluster: nobody else is served, and nothing is allowed. */
#define CLUSTER_IS_CLOSED                                                                                              \
    "this cluster was restored and serves operators only, until one opens it: see `lapse cluster open`"
bool store_is_closed(const struct store *store);
/* Whether this principal is served: everybody is, unless the cluster is closed. */
bool store_serves(const struct store *store, struct slice principal);
#define TIME_IN_DOUBT                                                                                                  \
    "nobody knows what time it is: the nodes' machines were started anew, and their clocks can't be right; set them "  \
    "(NTP), or look at `lapse cluster status`"
/* While the time is in doubt, checks answer LOCKED and no enforcement point gets a promise. */
const struct cluster_time *store_cluster_time(const struct store *store);
/* Whether leases may rest on the older evidence that far nodes need (node/leases/lease.h). It never goes back. */
bool store_has_far_nodes(const struct store *store);
/* With the defaults for what was never set. Its slices are valid until the next apply. */
struct lifecycle_settings store_lifecycle(const struct store *store);
/* Where the leader should be. The store doesn't know the members: it may name nodes that were removed. */
struct leader_preference store_preference(const struct store *store);
/* Visits the names that occur in the store, by `kind` (enum lock_kind): of people and workloads, of resources, or of
 * points. In any order; patterns and repeated names are visited, too. */
typedef void (*store_name_cb)(void *arg, struct slice name);
void store_each_name(const struct store *store, int kind, store_name_cb visit, void *arg);
/* The domains whose people are the cluster's own: names get their one form by them. They change with DOMAINS_CHANGED
 * and INITIALIZED. */
const struct own_domains *store_own_domains(const struct store *store);
int64_t store_time_ms(const struct store *store); /* the greatest time applied */
/* The earliest moment at which an ADVANCE would do something; INT64_MAX for never. O(1). */
int64_t store_next_due_ms(const struct store *store);

/* A digest over the whole state: equal states, equal digests. Kept up incrementally: O(1) to read. */
struct store_digest {
    uint64_t words[2];
};
struct store_digest store_digest(const struct store *store);

/* The head of the audit chain at store_revision(): equal on all nodes at equal revision, and part of the digest. */
const struct chain_head *store_chain_head(const struct store *store);

/* A policy, a lock or another object by its name. NULL when there is none. Valid until the next apply. */
const struct object *store_object(const struct store *store, enum object_kind kind, struct slice name);
/* Object `i` of a kind in the order of names; NULL past the end. */
const struct object *store_object_at(const struct store *store, enum object_kind kind, uint32_t i);
/* The place of the first one whose name is not less than `name`. */
uint32_t store_object_from(const struct store *store, enum object_kind kind, struct slice name);
/* How somebody is shut out: "offboarded", "locked" or "disabled". NULL: they are not. */
const char *store_leaver_state(const struct store *store, struct slice principal, int64_t now_ms);
/* How many have a name that begins with `start`, which ends with a blank. */
uint32_t store_objects_count(const struct store *store, enum object_kind kind, struct slice start);
/* Whether a principal is the agent, a helper, the requester or the responsible person of a task (an OBJECT_TASK). */
bool store_task_concerns(const struct store *store, const struct object *task, struct slice principal);
/* Whether a lock denies the query. */
bool store_locked(const struct store *store, const struct grant_query *query, int64_t now_ms);

struct store_counts {
    uint64_t live, ended, pending, active, request_ids, roles;
    uint64_t points, barriers /* open ones */, sessions;
    uint64_t objects[OBJECT_KINDS];
    uint64_t bytes; /* memory held, as far as the store accounts for it */
};
void store_counts(const struct store *store, struct store_counts *counts);

/* Whether this requester's grants take more than a 1/LIMIT_MEMORY_SHARE of the memory of all grants, and more than
 * LIMIT_MEMORY_SHARE_MIN. */
bool store_holds_much(const struct store *store, struct slice requester);

/* Roles of a principal and of the groups of its newest login: the union of the bindings that match and of what its
 * role grants give; none while it is locked. */
uint32_t store_roles_of(const struct store *store, struct slice principal);
/* The caller's roles, with the groups of the login that the call was made by; `key` is that login's key. None when the
 * login has ended. An empty key stands for a certificate that isn't a login's: it has no groups. */
#define LOGIN_HAS_ENDED "this login has ended: log in again (lapse login)"
#define TOKEN_IS_SPENT                                                                                                 \
    "this token has been used for another key: keep the key beside the token (docs/login.md), or have a new token "    \
    "issued"
uint32_t store_roles_of_login(const struct store *store, struct slice principal, struct slice key);
/* The same at `now_ms`, which may be later than the last command. `*until_ms` is the earliest deadline of the role
 * grants that count; 0: none does. */
uint32_t store_roles_at(const struct store *store, struct slice principal, struct slice key, int64_t now_ms,
                        int64_t *until_ms);
/* The same without what role grants give. */
uint32_t store_standing_roles(const struct store *store, struct slice principal, struct slice key, int64_t now_ms);
struct store_power_counts {
    uint32_t temporary; /* active role grants */
    uint32_t ending;    /* terms that end within LIMIT_ROLE_EXPIRY_WARN_MS, by themselves or by a campaign */
    uint32_t kept;      /* terms that are over, and kept as the last way in */
};
/* Looks at each term and role grant. */
void store_power_counts(const struct store *store, int64_t now_ms, struct store_power_counts *counts);
/* The principal's live login with this key, or with an empty key a person's newest one. False: there is none. Its
 * slices are valid until the next apply. */
bool store_login(const struct store *store, struct slice principal, struct slice key, struct login *login);
/* The login that a call was made by; false when the caller's certificate isn't a login's, and so has an empty key. */
bool store_login_of_caller(const struct store *store, struct slice principal, struct slice key, struct login *login);
/* The latest login that used this workload's token with another key than `key`, live or ended. */
bool store_login_by_token(const struct store *store, struct slice workload, struct slice token, struct slice key,
                          struct login *login);
/* The account by which an issuer last confirmed this person and their groups; it outlives their logins. False: no
 * issuer ever did, so the groups are unknown. Its slices are valid until the next apply. */
bool store_account_of(const struct store *store, struct slice person, struct account *account);
/* The account that `login` was made with; false: it belongs to nobody here. Its slices are valid until the next
 * apply. */
bool store_account_by(const struct store *store, const struct login *login, struct account *account);
/* How many accounts a SCIM sender has disabled that still get in, since they are the last operator's. */
uint32_t store_operators_spared(const struct store *store);
/* Why a principal gets in nowhere, if a SCIM sender has disabled them: PERMISSION_DENIED. OK for everybody else. */
lapse_result store_is_enabled(const struct store *store, struct slice principal,
                              struct lapse_error *error) LAPSE_MUST_USE;
bool store_login_lives(const struct store *store, struct slice principal, struct slice key);
/* Sets `named[i]` for each group that a role, a policy's rule or an eligibility names. Of the groups that match one
 * prefix, one is enough. */
void store_groups_named(const struct store *store, const struct slice *groups, uint32_t n, bool *named);
/* As store_roles_of(), but for a locked principal, too: it tells a stranger from somebody who may still end their own
 * access. */
uint32_t store_roles_bound(const struct store *store, struct slice principal);
/* The roles that the principal has because of its name behind the first `given` bytes: whoever chose that part of the
 * name chose these roles. */
uint32_t store_roles_by_choice(const struct store *store, struct slice principal, size_t given);
/* Binding `i` in canonical order; false past the end. Valid until the next apply. */
bool store_role_at(const struct store *store, uint32_t i, struct role_binding *binding);

/* The grant with that id; its slices are valid until the next apply. */
bool store_get(const struct store *store, struct grant_id id, struct grant *grant);
/* The id of the grant that extends it: undecided, live, or ended after it began. Zero: there is none here any more. */
struct grant_id store_extension(const struct store *store, struct grant_id id);

/* Listing. The store uses its best index. */
bool store_filter_matches(const struct store_filter *filter, const struct grant *grant);

/* Visits grants that match, in a stable order. `cursor` starts as 0 and is advanced past what was looked at; at most
 * `scan_max` grants are looked at and the visitor returns false to stop (the grant it was given counts as visited).
 * Returns true when there may be more. A grant present during the whole scan is visited exactly once; one that comes or
 * goes during it may or may not be. The cursor stays valid across applies, for this store object and this filter only:
 * a restored store or another node numbers its grants differently. */
typedef bool (*store_visit_cb)(void *arg, const struct grant *grant);
bool store_list(const struct store *store, const struct store_filter *filter, uint64_t *cursor, uint32_t scan_max,
                store_visit_cb visit, void *arg);

/* Whether any live grant allows `query` at `now_ms`. On ALLOWS `grant` is the one with the latest deadline that does;
 * otherwise the verdict of the nearest miss and, if there is one, that grant. `found` says whether `grant` was filled.
 * A grant below an ended one allows nothing, also while its own end is still due. */
enum grant_verdict store_check(const struct store *store, const struct grant_query *query, int64_t now_ms,
                               struct grant *grant, bool *found);

/* Who asks for a preview, and about whom. */
struct store_previewer {
    struct slice caller, login; /* as in a command */
    /* Whom the caller has seen as a door, with `key` only if it is a login's. Without a subject the caller is meant. */
    struct grant_query presenter;
    bool any_login; /* what a rule wants of the login counts as given: they can log in again */
};
/* What a request for this would come to at `now_ms`; it changes nothing. Adds to `*looked` how many grants it has
 * looked at. The access_preview's slices are valid until the next apply or preview, its refusal lies in `error`.
 * PERMISSION_DENIED, FAILED_PRECONDITION: this caller is told nothing about the presenter. */
lapse_result store_preview(const struct store *store, const struct store_previewer *who, struct slice resource,
                           struct slice action, int64_t now_ms, struct access_preview *access_preview, uint32_t *looked,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* Offers: what enforcement points serve, as far as the caller has it or may ask for it
 * (docs/design/enforcement.md#catalogs). `who` has no presenter.
 *
 * Visits them by resource and action from `*cursor` on, which is 0 at first. Each is valid during its visit. Returns
 * whether there may be more: then `*cursor` says where they begin. */
bool store_list_offers(const struct store *store, const struct store_previewer *who, int64_t now_ms, uint64_t *cursor,
                       void (*visit)(void *arg, const struct offer *offer), void *arg);
/* As lapse.v1.FindOfferRequest and FindOfferResponse. The answer's slices are valid until the next apply. */
struct offer_question {
    struct slice resource;
    struct slice actions; /* a space between each */
    bool connectable;
};
struct offer_answer {
    bool missing;
    char message[1024];
    struct slice actions[LIMIT_CATALOG_ACTIONS];
    uint32_t n_actions;
};
void store_find_offer(const struct store *store, const struct store_previewer *who, int64_t now_ms,
                      const struct offer_question *question, struct offer_answer *answer);

/* Snapshots. `store_freeze` fixes the state in O(slabs) (well under 10 ms at a million grants); afterwards the store
 * goes on applying commands, copying what it changes (copy-on-write by slab). `store_view_read` may run on another
 * thread while the owner applies; one reader per view, one view at a time (freeze returns NULL while one exists).
 * `store_view_free` is called on the owner's thread when the reader is done. */
struct store_view;
struct store_view *store_freeze(struct store *store);
/* Appends up to about `max` bytes of the canonical snapshot to `out`; *done is set with the last piece. Deterministic:
 * equal states give equal bytes. Format: proto/lapse/disk/v1/snapshot.proto, a stream of length-delimited records. */
lapse_result store_view_read(struct store_view *view, size_t max, struct buf *out, bool *done) LAPSE_MUST_USE;
void store_view_free(struct store_view *view);

/* Restoring: a new store from a snapshot's bytes, fed in pieces of any size. Nothing is trusted: limits, order,
 * duplicates, counts and the digest recorded at the end are verified. DATA_LOSS with the offset otherwise. Any thread.
 */
struct store_restore;
struct store_restore *store_restore_begin(const struct store_options *options);
lapse_result store_restore_feed(struct store_restore *restore, struct slice bytes,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Hands out the finished store and frees `restore`, also on failure (an incomplete snapshot). */
lapse_result store_restore_end(struct store_restore *restore, struct store **store,
                               struct lapse_error *error) LAPSE_MUST_USE;
void store_restore_abort(struct store_restore *restore);

#endif
