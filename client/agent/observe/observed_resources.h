/* The resources for which a proxy may ignore the agent's denials. A marked check adds an entry, and an unmarked check
 * is the evidence that removes it:
 *
 *   marked check --> MARKED --unmarked check--> SWITCHED --quiet, and no observed connection is open--> removed
 *                       ^------marked check--------'
 *
 * The functions are pure: the caller supplies the time, closes the connections and holds a lock. */
#ifndef LAPSE_CLIENT_AGENT_OBSERVE_OBSERVED_RESOURCES_H
#define LAPSE_CLIENT_AGENT_OBSERVE_OBSERVED_RESOURCES_H

#include "client/agent/map/map.h"

struct observed_resource {
    char pattern[LIMIT_RESOURCE + 1];
    /* The boot time of the last marked check, or 0 if all connections of its marked checks are closed. */
    int64_t marked_ms;
    bool is_switched; /* An unmarked check has arrived since the last marked one. */
    bool is_unmapped; /* No map yields this resource any longer, so every unmarked check counts for it. */
};

/* Initialize it with zeros. */
struct observed_resources {
    /* Beyond LIMIT_AGENT_OBSERVED entries, the patterns of maps are added. The last entry is reserved for "*". */
    struct observed_resource entries[LIMIT_AGENT_OBSERVED + LIMIT_AGENT_MAPS + 1];
    uint32_t n;
};

/* Adds a valid resource or subtree, unless it is listed, and marks it as of `marked_ms`. Returns true if the set of
 * patterns has changed. */
bool observed_resources_add(struct observed_resources *resources, const char *pattern, int64_t marked_ms);
/* Records a marked check. `subtree` covers all resources of the check's map. `resource` is the checked resource, or ""
 * to record the whole subtree. Returns true if the set of patterns has changed. */
bool observed_resources_mark(struct observed_resources *resources, const char *subtree, const char *resource,
                             int64_t now_ms);
/* Records a lost check, which may have been a marked one for any entry that is not switched. Returns true if there is
 * such an entry. */
bool observed_resources_mark_unswitched(struct observed_resources *resources, int64_t now_ms);
/* Records an unmarked check for a resource, or for an unknown resource of a subtree. */
void observed_resources_switch(struct observed_resources *resources, const char *pattern);
/* Sets `is_unmapped` in all entries. */
void observed_resources_compare_maps(struct observed_resources *resources, const struct agent_maps *maps);
/* Returns true if a switched entry had its last marked check at or before `quiet_since_ms`, and the connections of that
 * check may be open. */
bool observed_resources_need_reset(const struct observed_resources *resources, int64_t quiet_since_ms);
/* Records that the connections of all marked checks before `time_ms` are closed, and removes the switched entries that
 * have had no later marked check. Returns true if it has removed one. */
bool observed_resources_settle(struct observed_resources *resources, int64_t time_ms);
/* Writes a valid scope that covers the part of each entry that lies within `scope`, or "" if there is none. If the
 * entries do not fit, it has their enclosing subtrees instead. `scope` is valid and has no overlapping patterns. */
void observed_resources_summarize(const struct observed_resources *resources, const char *scope,
                                  char summary[LIMIT_SCOPE + 1]);
/* Adds a pattern to a valid scope, which stays sorted and free of overlapping patterns. Returns false, and changes
 * nothing, if the result would exceed a limit. */
bool observed_scope_add(char scope[LIMIT_SCOPE + 1], struct slice pattern);

#endif
