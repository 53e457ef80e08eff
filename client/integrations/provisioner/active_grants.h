/* The active grants in the point's scope, as the guard reports them. Only the guard decides what they allow. This index
 * only shows which subjects to check, and when their grants expire. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_ACTIVE_GRANTS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_ACTIVE_GRANTS_H

#include <pthread.h>

#include "base/limits.h"
#include "client/lib/include/lapse_guard.h"

struct active_grant {
    char id[27];
    char subject[LIMIT_SUBJECT + 1];
    int64_t deadline_ms;
    uint64_t actions; /* The active_grants_bit of each action. */
};

struct active_grants {
    pthread_mutex_t lock; /* Protects `by_id`. */
    struct active_grant_entry *by_id;
};

void active_grants_init(struct active_grants *grants);
void active_grants_free(struct active_grants *grants);
/* Call these from the guard's on_grant and on_grant_removed. */
void active_grants_update(struct active_grants *grants, const struct lapse_grant *grant);
void active_grants_remove(struct active_grants *grants, const char *id);
/* Hashes an action to one of 64 bits, so actions may collide. With these bits, the provisioner skips the check for an
 * action that was never granted. Each skipped check would have recorded a denial that operators see. */
uint64_t active_grants_bit(const char *action);
/* Returns a snapshot sorted by ID, which the caller frees, or NULL if there are no grants. Thread-safe. */
struct active_grant *active_grants_copy(struct active_grants *grants, size_t *n);

#endif
