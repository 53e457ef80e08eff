/* Searches among the grants of one subject. Internal to store/.
 *
 * A subject can accumulate a million live and ended grants, and each request and check needs only a few of them. For a
 * subject with more than LIMIT_SUBJECT_SCAN grants, the store therefore keeps a balanced search tree, whose nodes
 * summarize their subtrees. A search then costs O(log n) for each grant that it visits. The trees are derived from the
 * grants, and a restore rebuilds them. */
#ifndef LAPSE_STORE_STATE_SUBJECT_INDEX_H
#define LAPSE_STORE_STATE_SUBJECT_INDEX_H

#include "store/state/internal.h"

/* The condition by which a search selects grants. It refers to the recorded state, which state_at() may override. */
enum subject_criterion {
    SUBJECT_REQUESTED_AFTER, /* Requested after `time_ms`. */
    SUBJECT_ENDED_AFTER,     /* The final event was recorded after `time_ms`. */
    SUBJECT_ACTIVE_AFTER,    /* ACTIVE, with a deadline after `time_ms`. */
    SUBJECT_DUE_BY,          /* Live, and derived, used up, or with a deadline or timeout at or before `time_ms`. */
    /* Approved by an approver, or denied or revoked by a principal other than the subject, after the revision that
     * `time_ms` holds. */
    SUBJECT_REVIEWED_AFTER,
    SUBJECT_LIVE,
    SUBJECT_PENDING,
    SUBJECT_DENIED_TASK_OR_TOOL, /* Denied or revoked as above, and part of a task or valid for MCP tools. */
    SUBJECT_LIVE_OR_REVIEWED,
    SUBJECT_ALL,
};

struct subject_search {
    struct slice subject;
    struct slice policy;   /* If not empty, selects only the grants under this policy. */
    struct slice resource; /* If not empty, selects only the grants that overlap it. At most LIMIT_PATH bytes. */
    enum subject_criterion criterion;
    int64_t time_ms;
    bool is_once_per_resource; /* Visits only one grant of each resource. Requires `policy`. */
    /* Returns false to stop the search. It may narrow `time_ms`, but must not change the store. */
    bool (*visit)(struct subject_search *search, uint32_t slot);
    void *arg;
};

/* Visits the selected grants. Among the grants with the same policy and resource, the newest request comes first. The
 * order is the same on all nodes, but otherwise unspecified. */
void subject_index_search(const struct store *store, struct subject_search *search);

/* Indexes a grant that has its first state, its place in the subject's list, and its parent. */
void subject_index_add(struct store *store, uint32_t slot);
/* Updates the index after the grant's state has changed. */
void subject_index_update(struct store *store, uint32_t slot);
/* Removes a grant that is still in the subject's list. */
void subject_index_remove(struct store *store, uint32_t slot);

void subject_index_init(struct store *store);
void subject_index_free(struct store *store);

#endif
