/* The store from inside: the struct that holds its parts, and the functions that they offer one another.
 *
 *   records.c, slots.c    the grants themselves             extra_approvals.c   what only few grants have
 *   keys.c, roles.c       request keys; who has which role  object_table.c      policies, locks, ... by name
 *   point_table.c, barriers.c, sessions.c                   enforcement points, and what they report
 *   index.c               lists by subject, resource, ...   parent_index.c      parents and children
 *   timers.c              what is due when                  digest.c            a sum over the whole state
 *   requesters.c          how much memory each one's grants take
 *
 * The other directories of store/ build on this one, in the order that store/README.md lists.
 *
 * State is what the digest covers. Indexes, the parent index, timers and requesters are derived from it, and a restore
 * derives them again. */
#ifndef LAPSE_STORE_STATE_INTERNAL_H
#define LAPSE_STORE_STATE_INTERNAL_H

#include "store/limits.h"
#include "store/memory/item_pool.h"
#include "store/memory/strings.h"
#include "store/memory/table.h"
#include "store/state/barriers.h"
#include "store/state/bulk_revocation_state.h"
#include "store/state/digest.h"
#include "store/state/exposure_index.h"
#include "store/state/extra_approvals.h"
#include "store/state/keys.h"
#include "store/state/object_table.h"
#include "store/state/point_table.h"
#include "store/state/records.h"
#include "store/state/requesters.h"
#include "store/state/roles.h"
#include "store/state/sessions.h"
#include "store/store.h"

enum index_kind {
    INDEX_SUBJECT,
    INDEX_RESOURCE,
    INDEX_TICKET,
    INDEX_POLICY,
    INDEX_APPROVER, /* one place for each approval: the first one's here, the others' in the extra */
    INDEX_KINDS
};

/* Everything about a slot that isn't state: no view reads it, so it is never copied. */
struct links {
    uint32_t next_id;                 /* hash chain of ids; the free list when the slot is free */
    uint32_t timer : 28;              /* place in a heap, see timers.c */
    uint32_t has_responsible : 1;     /* its shared terms name a responsible person */
    uint32_t has_relatives : 1;       /* it has a struct parent_entry */
    uint32_t has_extra_approvals : 1; /* see extra_approvals.h */
    struct list_place index[INDEX_KINDS];
};
_Static_assert(sizeof(struct links) == 48, "a million of them are kept");

/* The grants that have the same string in the same role, in the order in which they got it. */
struct index_list {
    uint32_t next; /* in the hash chain */
    string_id string;
    uint32_t kind;
    uint32_t head, tail; /* slots */
    uint32_t count;
};

/* A grant that has children or a parent, or was to be extended; found by its slot, since only few are. Children are in
 * two chains: all of them, and the live ones. */
struct parent_entry {
    uint32_t slot;
    uint32_t next_slot; /* in the hash chain */
    uint32_t parent;    /* its entry; 0: none */
    uint32_t prev, next;
    uint32_t live_prev, live_next;
    uint32_t first, last;           /* children */
    uint32_t live_first, live_last; /* live children */
    uint32_t extension;             /* slot of the latest request to extend it; it may have left: extension_next() */
};

struct timer {
    uint16_t due[3]; /* ms, 48 bits, the low ones first */
    uint16_t slot[2];
};

/* A heap with four children to a node, ordered by (due, id). */
struct heap {
    struct timer *timers;
    uint32_t n, capacity;
};

enum heap_kind {
    HEAP_LIVE, /* lapse, activation, deadline; an ended parent whose children still have to end */
    HEAP_ENDED /* ended grants that may leave, by the time of their end */
};

/* The live grants that give a role, by subject (store/lookup/role_grants.c). */
struct role_grants {
    uint32_t *slots;
    uint32_t n, capacity;
};

/* The live grants of each task that has any, by its id (store/state/task_grants.c). */
struct task_grants {
    struct task_slots *tasks;
    uint32_t n, capacity;
};

struct store {
    uint32_t live_max, ended_max;
    uint64_t requester_bytes_max, ended_bytes_max;
    int64_t retention_ms;

    /* State. */
    uint64_t revision, epoch;
    uint32_t level; /* proto/command/levels.h */
    int64_t time_ms;
    char cluster[LIMIT_CLUSTER];
    uint32_t cluster_len;
    struct own_domains own_domains;
    struct slabs records;
    struct extra_approvals_table extra_approvals;
    struct strings strings;
    struct keys keys;
    struct roles roles;
    struct points points;
    struct barriers barriers;
    struct sessions sessions;
    struct bulk_revocations bulk_revocations;
    struct object_table objects;
    struct chain_head chain; /* at `revision` */
    struct store_digest sum; /* of all but the numbers */

    /* Derived from it. */
    struct item_pool links; /* by slot */
    uint32_t free_slot;
    uint64_t *live; /* a bit for each slot with a live grant */
    uint32_t n_live_words;
    struct table ids;
    struct table lists;
    struct item_pool list_pool;
    struct order resources; /* the items of those of INDEX_RESOURCE, sorted by resource */
    uint32_t *policy_lists; /* the items of those of INDEX_POLICY, in any order */
    uint32_t n_policy_lists, policy_lists_capacity;
    struct {
        bool at_work;  /* an ADVANCE has something to do */
        uint32_t next; /* the slot that the walk over all grants looks at next; 0: it has to be found */
    } movers;
    struct requesters requesters;
    struct item_pool parent_index;
    struct table parent_index_slots;
    struct heap heaps[2];
    uint32_t states[GRANT_TIMED_OUT + 1]; /* how many grants are in each */
    uint32_t locked_logins;
    struct login_shares *login_shares;          /* NULL: nobody has logged in */
    uint32_t other_names;                       /* of people, in their certificates */
    uint32_t locked_subjects, locked_resources; /* how many of these locks there are */
    struct role_grants role_grants;
    struct task_grants task_grants;
    struct cluster_time cluster_time;
    uint64_t seed;

    struct store_view *view;
    struct buf scratch;
    struct buf told;     /* the event that is being told, encoded */
    struct buf receipts; /* of an event, likewise */

    /* Indexes over objects and tokens. Each belongs to the module of the same name, and is NULL until it is needed. */
    struct policy_index *policies;
    struct review_index *reviews;
    struct eligibility_index *eligibility;
    struct token_index *tokens;
    struct accounts_index *accounts;
    struct exposure_index exposures;
};

/* slots.c: a grant's place, its id and its derived data. */
static inline struct links *links_at(const struct store *store, uint32_t slot)
{
    return item_pool_at(&store->links, slot);
}
static inline const struct record *store_record(const struct store *store, uint32_t slot)
{
    return record_at(store->records.slabs, slot);
}
static inline struct slice store_string(const struct store *store, string_id id)
{
    return string_at(store->strings.chunks, id);
}
/* 0 when there is none. */
uint32_t slot_find(const struct store *store, struct grant_id id);
/* Prefetches what belongs to a record that is needed next. */
void slot_prefetch(const struct store *store, uint32_t slot);
/* Prefetches for all look-ups that a command will make. */
#define COMMAND_PATHS 6
struct command_paths {
    struct table_path paths[COMMAND_PATHS];
    uint32_t n;
};
void slot_paths(const struct store *store, const struct command *command, struct command_paths *paths);
void slot_paths_step(struct command_paths *paths);
/* A free slot. Its record is zeroed but for the id, and can be found by that. */
uint32_t slot_take(struct store *store, struct grant_id id);
void slot_give(struct store *store, uint32_t slot);
/* Notes whether the slot's grant is live. */
void slot_mark_live(struct store *store, uint32_t slot, bool live);
/* The next slot with a live grant, `from` included; 0: there is none. */
uint32_t slot_next_live(const struct store *store, uint32_t from);
/* Fills a new record's terms; the requester isn't among them. */
void slot_set_terms(struct store *store, uint32_t slot, const struct grant *terms, struct slice requester);
/* Sets who ended the grant, and why. */
void slot_set_ending(struct store *store, uint32_t slot, struct slice ended_by, struct slice reason);
/* The whole grant. Its slices are valid until the next apply. */
void slot_read(const struct store *store, uint32_t slot, struct grant *grant);
/* Only the terms that grants share: limits, actions, parent, what the policy's rule says. Slices are valid until the
 * next apply. */
void slot_read_shared(const struct store *store, uint32_t slot, struct grant *terms);
/* The person who answers for the grant; empty: nobody. Valid until the next apply. */
struct slice slot_responsible(const struct store *store, uint32_t slot);
uint32_t store_live(const struct store *store);
uint32_t store_ended(const struct store *store);
struct store_digest store_digest_of(const struct store_digest *sum, uint64_t revision, uint64_t epoch, int64_t time_ms,
                                    struct slice cluster, const struct chain_head *chain);

/* index.c */
void index_init(struct store *store);
void index_free(struct store *store);
void index_add(struct store *store, uint32_t slot, enum index_kind kind);
void index_add_approval(struct store *store, uint32_t slot, uint32_t approval);
/* Removes the grant from all lists. */
void index_remove_all(struct store *store, uint32_t slot);
/* NULL when no grant has that string in that role. */
const struct index_list *index_find(const struct store *store, enum index_kind kind, struct slice text);
/* The list of INDEX_POLICY with the first name from `policy` on, or behind it; NULL: there is none. Grants without a
 * policy have one, too, so these lists together hold all grants. */
const struct index_list *index_policy_from(const struct store *store, struct slice policy, bool behind);
/* Visits the grants whose resource overlaps `scope`, in the same order on all nodes. It may visit a grant more than once.
 * Returns false if the visitor has returned false, or if there are more than `max` visits to make. */
bool index_visit_scope(const struct store *store, struct slice scope, uint32_t max,
                       bool (*visit)(void *arg, uint32_t slot), void *arg);
/* Whether the grant in `slot`, which is in use, is in the list of `string`. */
bool index_holds(const struct store *store, enum index_kind kind, string_id string, uint32_t slot);
/* The next slot in the list of `list_string`; 0 at its end. */
uint32_t index_next(const struct store *store, enum index_kind kind, string_id list_string, uint32_t slot);
/* The list of `string` is ordered by this revision, ascending: of the request, or of that approver's approval. */
uint64_t index_order(const struct store *store, enum index_kind kind, string_id string, uint32_t slot);

/* parent_index.c */
void parent_index_init(struct store *store);
void parent_index_free(struct store *store);
size_t parent_index_bytes(const struct store *store);
void parent_index_adopt(struct store *store, uint32_t parent_slot, uint32_t child_slot);
/* Called when a child ends. */
void parent_index_child_ended(struct store *store, uint32_t slot);
/* Called when a grant without children leaves. Returns its parent's slot if that has no children left, else 0. */
uint32_t parent_index_leave(struct store *store, uint32_t slot);
bool parent_index_has_children(const struct store *store, uint32_t slot);
/* The first live child's slot; 0 when there is none. */
uint32_t parent_index_live_child(const struct store *store, uint32_t slot);
/* The live descendants, the nearest first, at most LIMIT_CASCADE of them. Returns how many. */
uint32_t parent_index_live_below(const struct store *store, uint32_t slot, uint32_t below[LIMIT_CASCADE]);
uint32_t parent_index_parent(const struct store *store, uint32_t slot);
/* The next child of the same parent; `child_slot` 0 gives the first. */
uint32_t parent_index_next_child(const struct store *store, uint32_t parent_slot, uint32_t child_slot);
void parent_index_set_extension(struct store *store, uint32_t slot, uint32_t extension);
uint32_t parent_index_extension(const struct store *store, uint32_t slot);

/* task_grants.c */
void task_grants_free(struct store *store);
/* Called when a grant of a task is made, in the order of requests, and when it ends. */
void task_grants_add(struct store *store, struct grant_id task, uint32_t slot);
void task_grants_remove(struct store *store, struct grant_id task, uint32_t slot);
/* How many live grants the task has. Copies them to `slots`, which may be NULL, the oldest first. */
uint32_t task_grants_live(const struct store *store, struct grant_id task, uint32_t slots[LIMIT_TASK_GRANTS]);

/* timers.c */
void timers_free(struct store *store);
/* Sets the timer that the grant's state needs. */
void timers_arm(struct store *store, uint32_t slot);
void timers_disarm(struct store *store, uint32_t slot);
int64_t timers_next_due(const struct store *store);
/* The grant whose timer comes next and is due at `now_ms`; 0 when there is none. */
uint32_t timers_due(const struct store *store, int64_t now_ms, enum heap_kind *kind);
/* Prefetches the grants whose timers may be next. */
void timers_prefetch(const struct store *store);
/* The ended grant that may leave first; 0: there is none. */
uint32_t timers_oldest_ended(const struct store *store);

/* --- snapshots: what writing and restoring them share, beside proto/lapse/disk/v1/snapshot.proto ------------------- */

#define SNAPSHOT_FORMAT_VERSION 4u
/* Places in one record of receipts: with the longest reasons it stays below LIMIT_SNAPSHOT_RECORD. */
#define SNAPSHOT_PLACES 64u
/* Room for all bulk revocations: each has names, a reason and a few numbers. */
#define SNAPSHOT_BULK_REVOCATIONS_BYTES (LIMIT_BULK_REVOCATIONS * 4096u)

#endif
