/* The definition of struct store, and the functions that the parts of the store provide to one another.
 *
 *   records.c, slots.c    grants                              extra_approvals.c   data that few grants have
 *   keys.c, roles.c       request keys; role bindings         object_table.c      policies, locks, ... by name
 *   point_table.c, barriers.c, sessions.c                     enforcement points and their reports
 *   index.c               lists by subject, resource, ...     parent_index.c      parents and children
 *   timers.c              deadlines                           digest.c            digest of the whole state
 *   requesters.c          memory usage of each requester      subject_index.c   searches in a subject's grants
 *   grant_keys.c          grants by requester, label, task, ...
 *
 * The other directories of store/ build on this one, in the order that store/README.md lists.
 *
 * Replicated state is the data that the digest covers. Indexes, the parent index, timers and requesters are derived
 * from it, and a restore rebuilds them. */
#ifndef LAPSE_STORE_STATE_INTERNAL_H
#define LAPSE_STORE_STATE_INTERNAL_H

#include "base/priority_queue.h"
#include "store/limits.h"
#include "store/memory/item_pool.h"
#include "store/memory/strings.h"
#include "store/memory/table.h"
#include "store/state/barriers.h"
#include "store/state/bulk_revocation_state.h"
#include "store/state/digest.h"
#include "store/state/exposure_index.h"
#include "store/state/extra_approvals.h"
#include "store/state/grant_keys.h"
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
    /* A grant has one link per approval: the first in struct links, and the others in struct extra_approvals. */
    INDEX_APPROVER,
    INDEX_KINDS
};

/* The index links and flags of a grant. Snapshots do not read this derived data, so it is never copied. */
struct links {
    uint32_t next_id;                 /* Link in the hash chain of IDs, or in the free list. */
    uint32_t timer : 26;              /* Position in a heap (see timers.c), or 0 if the grant has no timer. */
    uint32_t timer_heap : 2;          /* The enum heap_kind of that heap. */
    uint32_t has_responsible : 1;     /* The grant has a responsible person. */
    uint32_t has_relatives : 1;       /* The grant has a struct parent_entry. */
    uint32_t has_extra_approvals : 1; /* See extra_approvals.h. */
    uint32_t has_subject_node : 1;    /* The grant is in its subject's search tree (subject_index.h). */
    struct list_node index[INDEX_KINDS];
};
_Static_assert(sizeof(struct links) == 48, "the store keeps up to a million of these");

/* The grants that have the same string in the same indexed field, in insertion order. */
struct index_list {
    uint32_t next; /* Link in the hash chain. */
    string_id string;
    uint32_t kind;
    uint32_t head, tail; /* Slots. */
    uint32_t count;
    uint32_t root; /* For INDEX_SUBJECT, the root of the search tree (subject_index.h), or 0. */
};

/* The entry of a grant that has a parent, children, or a request to extend it. Few grants have one, so a hash table
 * finds it by slot. Children are linked in two lists: all children, and live children. */
struct parent_entry {
    uint32_t slot;
    uint32_t next_slot; /* Link in the hash chain. */
    uint32_t parent;    /* The parent's entry, or 0. */
    uint32_t prev, next;
    uint32_t live_prev, live_next;
    uint32_t first, last;           /* All children. */
    uint32_t live_first, live_last; /* Live children. */
    /* Slot of the latest request to extend the grant. That request may have been removed; use extension_next(). */
    uint32_t extension;
};

struct timer {
    uint16_t due[3]; /* Time in milliseconds: 48 bits, least significant part first. */
    uint16_t slot[2];
};

enum heap_kind {
    HEAP_SCHEDULED, /* Activations. */
    HEAP_LIVE,      /* Timeouts, deadlines, and ended parents that still have live children. */
    HEAP_ENDED,     /* Ended grants that may be removed, ordered by the time at which they ended. */
    HEAP_KINDS
};

/* The live grants that give a role, by subject (store/lookup/role_grants.c). */
struct role_grants {
    uint32_t *slots;
    uint32_t n, capacity;
};

/* The live grants of each task that has any, by task ID (store/state/task_grants.c). */
struct task_grants {
    struct task_slots *tasks;
    uint32_t n, capacity;
};

struct store {
    uint32_t live_max, ended_max;
    uint64_t requester_bytes_max, ended_bytes_max;
    int64_t retention_ms;

    /* Replicated state. */
    uint64_t revision, epoch;
    uint32_t level; /* The feature level (proto/command/levels.h). */
    int64_t time_ms;
    char cluster[LIMIT_CLUSTER];
    uint32_t cluster_len;
    struct local_domain_set local_domain_set;
    struct slabs records;
    struct extra_approvals_table extra_approvals;
    struct strings strings;
    struct keys keys;
    struct roles roles;
    struct points points;
    struct barriers barriers;
    struct session_table sessions;
    struct bulk_revocations bulk_revocations;
    struct object_table objects;
    struct chain_head chain;    /* The head of the audit chain at `revision`. */
    struct store_digest digest; /* The digest, excluding the values that store_digest_of() adds. */

    /* Derived data. */
    struct item_pool links; /* By slot. */
    uint32_t free_slot;
    uint64_t *live; /* A bit for each slot that holds a live grant. */
    uint32_t n_live_words;
    struct table ids;
    struct table lists;
    struct item_pool list_pool;
    struct sorted_list resources;       /* Items of the INDEX_RESOURCE lists, sorted by resource. */
    struct sorted_list policies_in_use; /* Items of the INDEX_POLICY lists, sorted by name. */
    struct {
        bool has_work; /* The next ADVANCE has work to do. */
        uint32_t next; /* The next slot that the scan over all grants examines, or 0 if it must be looked up. */
    } movers;
    struct item_pool subject_nodes;
    struct sorted_list logins_by_token, unfinished_tasks, stopped_tasks; /* See store/lookup/object_orders.h. */
    struct requesters requesters;
    struct key_index key_index;
    struct item_pool parent_index;
    struct table parent_index_slots;
    uint32_t extension_counts[4096]; /* The number of stored extensions, by a hash of their subject and resource. */
    struct priority_queue heaps[HEAP_KINDS]; /* Items of struct timer, by enum heap_kind. */
    uint32_t states[GRANT_TIMED_OUT + 1];    /* Number of grants in each state. */
    uint32_t locked_logins;
    struct login_quotas *login_quotas; /* NULL before the first login. */
    uint32_t other_names;              /* Number of certificate names that are linked to people as additional names. */
    uint32_t locked_subjects, locked_resources; /* Number of locks of each kind. */
    uint32_t offboardings;                      /* Number of the locks on subjects that are offboardings. */
    struct sorted_list former_accounts;         /* See store/lookup/object_orders.h. */
    struct role_grants role_grants;
    struct task_grants task_grants;
    struct cluster_time cluster_time;
    uint64_t seed;

    struct store_view *view;
    struct buf scratch;
    struct buf event_buf; /* The encoding of the event that is being emitted. */
    struct buf receipts;  /* The encoded receipts of the event that is being emitted. */

    /* Indexes over objects and tokens. Each index belongs to the module of the same name, and is NULL until it is
     * needed. */
    struct policy_index *policies;
    struct review_index *reviews;
    struct eligibility_index *eligibility;
    struct token_index *tokens;
    struct accounts_index *accounts;
    struct exposure_index exposures;
};

/* slots.c: a grant's slot, ID and derived data. */
static inline struct links *links_at(const struct store *store, uint32_t slot)
{
    return item_pool_at(&store->links, slot);
}
static inline const struct grant_record *store_record(const struct store *store, uint32_t slot)
{
    return record_at(store->records.slabs, slot);
}
static inline uint64_t store_requested_revision(const struct store *store, uint32_t slot)
{
    return u48_get(store_record(store, slot)->requested_revision);
}
static inline struct slice store_string(const struct store *store, string_id id)
{
    return string_at(store->strings.chunks, id);
}
/* Returns the slot of the grant with this ID, or 0. */
uint32_t slot_find(const struct store *store, struct grant_id id);
/* Prefetches the data of a record that will be needed next. */
void slot_prefetch(const struct store *store, uint32_t slot);
/* Prefetch state for all lookups that a command will perform. */
#define COMMAND_PATHS 6
struct command_paths {
    struct table_path paths[COMMAND_PATHS];
    uint32_t n;
};
void slot_paths(const struct store *store, const struct command *command, struct command_paths *paths);
void slot_paths_step(struct command_paths *paths);
/* Allocates a slot. Its record is zeroed except for the ID, by which it can then be found. */
uint32_t slot_acquire(struct store *store, struct grant_id id);
void slot_release(struct store *store, uint32_t slot);
/* Records whether the slot's grant is live. */
void slot_mark_live(struct store *store, uint32_t slot, bool live);
/* Returns the first slot from `from` on that holds a live grant, or 0. */
uint32_t slot_next_live(const struct store *store, uint32_t from);
/* Fills a new record with the grant's parameters. The requester is passed separately, because it is not one of the
 * requested parameters. */
void slot_set_terms(struct store *store, uint32_t slot, const struct grant *terms, struct slice requester);
/* Sets the actor that ended the grant, and the reason. */
void slot_set_ending(struct store *store, uint32_t slot, struct slice ended_by, struct slice reason);
/* Reads the whole grant. Its slices are valid until the next apply. */
void slot_read(const struct store *store, uint32_t slot, struct grant *grant);
/* Reads only the parameters that are stored once for many grants: limits, actions, parent, and the values that the
 * policy rule determines. The slices are valid until the next apply. */
void slot_read_shared(const struct store *store, uint32_t slot, struct grant *terms);
/* Returns the person responsible for the grant, or an empty slice. It is valid until the next apply. */
struct slice slot_responsible(const struct store *store, uint32_t slot);
uint32_t store_live(const struct store *store);
uint32_t store_ended(const struct store *store);

/* index.c */
void index_init(struct store *store);
void index_free(struct store *store);
void index_add(struct store *store, uint32_t slot, enum index_kind kind);
void index_add_approval(struct store *store, uint32_t slot, uint32_t approval);
/* Removes the grant from all lists. */
void index_remove_all(struct store *store, uint32_t slot);
/* Returns the list of grants that have this string in this field, or NULL if there are none. */
const struct index_list *index_find(const struct store *store, enum index_kind kind, struct slice text);
/* Counts the INDEX_TICKET lists whose string equals `ticket` apart from letter case and surrounding spaces. Returns the
 * one with the oldest grant, or NULL if there is none. */
const struct index_list *index_find_ticket(const struct store *store, struct slice ticket, uint32_t *n_spellings);
/* Returns the INDEX_SUBJECT list that contains the grant. */
struct index_list *index_subject_list(struct store *store, uint32_t slot);
/* Returns the INDEX_POLICY list with the smallest name that is not less than `policy` or, if `behind` is true, greater
 * than `policy`. Returns NULL if there is none. Grants without a policy also have a list, so these lists together
 * contain all grants. */
const struct index_list *index_policy_from(const struct store *store, struct slice policy, bool behind);
/* Visits the grants whose resource overlaps `scope`, in the same order on all nodes. It may visit a grant more than
 * once. Returns false if the visitor has returned false, or if there are more than `max` visits to make. */
bool index_visit_scope(const struct store *store, struct slice scope, uint32_t max,
                       bool (*visit)(void *arg, uint32_t slot), void *arg);
/* Returns the position, in `store->resources`, of the first resource that is not before `resource`. */
uint32_t index_resource_position(const struct store *store, struct slice resource);
/* Returns the list of the first resource from `*position` on that overlaps `scope`, and advances the position past it.
 * Returns NULL if there is none. */
const struct index_list *index_next_in_scope(const struct store *store, struct slice scope, uint32_t *position);
/* Returns true if the grant in `slot`, which must be in use, is in the list of `string`. */
bool index_holds(const struct store *store, enum index_kind kind, string_id string, uint32_t slot);
/* Returns the next slot in the list of `list_string`, or 0 at the end. */
uint32_t index_next(const struct store *store, enum index_kind kind, string_id list_string, uint32_t slot);
/* Returns the grant's sort key in the list of `string`. The key is the revision of the request or, in an approver's
 * list, of that approver's approval. */
uint64_t index_order(const struct store *store, enum index_kind kind, string_id string, uint32_t slot);

/* parent_index.c */
void parent_index_init(struct store *store);
void parent_index_free(struct store *store);
size_t parent_index_bytes(const struct store *store);
void parent_index_adopt(struct store *store, uint32_t parent_slot, uint32_t child_slot);
/* Called when a child ends. */
void parent_index_child_ended(struct store *store, uint32_t slot);
/* Called when a grant without children is removed. Returns its parent's slot if the parent has no children left, and 0
 * otherwise. */
uint32_t parent_index_leave(struct store *store, uint32_t slot);
bool parent_index_has_children(const struct store *store, uint32_t slot);
/* Returns the slot of the first live child, or 0. */
uint32_t parent_index_live_child(const struct store *store, uint32_t slot);
/* Writes at most LIMIT_CASCADE live descendants to `below`, nearest first. Returns their number. */
uint32_t parent_index_live_below(const struct store *store, uint32_t slot, uint32_t below[LIMIT_CASCADE]);
uint32_t parent_index_parent(const struct store *store, uint32_t slot);
/* Returns the next child of the same parent, or the first child if `child_slot` is 0. */
uint32_t parent_index_next_child(const struct store *store, uint32_t parent_slot, uint32_t child_slot);
void parent_index_set_extension(struct store *store, uint32_t slot, uint32_t extension);
uint32_t parent_index_extension(const struct store *store, uint32_t slot);

/* task_grants.c */
void task_grants_free(struct store *store);
/* Called when a grant of a task is created, in request order, and when it ends. */
void task_grants_add(struct store *store, struct grant_id task, uint32_t slot);
void task_grants_remove(struct store *store, struct grant_id task, uint32_t slot);
/* Returns the number of the task's live grants. Copies their slots to `slots`, oldest first, unless it is NULL. */
uint32_t task_grants_live(const struct store *store, struct grant_id task, uint32_t slots[LIMIT_TASK_GRANTS]);

/* timers.c */
void timers_free(struct store *store);
/* Sets the timer that the grant's state requires. */
void timers_arm(struct store *store, uint32_t slot);
void timers_disarm(struct store *store, uint32_t slot);
int64_t timers_next_due(const struct store *store);
/* Returns the time of the next activation, or INT64_MAX. */
int64_t timers_next_activation(const struct store *store);
/* Returns the slot of the grant whose timer fires next, or 0 if no timer is due at `now_ms`. That is the earliest
 * timer, except that activations come first. */
uint32_t timers_due(const struct store *store, int64_t now_ms, enum heap_kind *kind);
/* Prefetches the grants whose timers may be next. */
void timers_prefetch(const struct store *store);
/* Returns the slot of the ended grant that will be removed first, or 0. */
uint32_t timers_oldest_ended(const struct store *store);
/* Returns true if the store may have removed grants before their retention period was over, which it does oldest first
 * when it has too many ended grants. */
bool store_may_have_trimmed(const struct store *store);
/* Returns true if it may have done so with a grant that ended after `revision`. */
bool store_may_have_trimmed_after(const struct store *store, uint64_t revision);

/* --- Snapshots: definitions for writer and reader, in addition to proto/lapse/disk/v1/snapshot.proto -------------- */

#define SNAPSHOT_FORMAT_VERSION 4u
/* Number of entries in one record of receipts. Even with the longest reasons, the record stays below
 * LIMIT_SNAPSHOT_RECORD. */
#define SNAPSHOT_RECEIPT_ENTRIES 64u
/* Capacity for all encoded bulk revocations. Each has names, a reason and a few numbers. */
#define SNAPSHOT_BULK_REVOCATIONS_BYTES (LIMIT_BULK_REVOCATIONS * 4096u)

#endif
