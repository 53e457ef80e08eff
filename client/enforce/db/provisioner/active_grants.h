/* The active grants in the point's scope, as the guard tells of them. The guard alone says what they allow; this only says
 * for whom it is worth asking, and until when. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_ACTIVE_GRANTS_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_ACTIVE_GRANTS_H

#include <pthread.h>

#include "base/limits.h"
#include "client/lib/include/lapse_guard.h"

struct active_grant {
    char id[27];
    char subject[LIMIT_SUBJECT + 1];
    int64_t deadline_ms;
    uint64_t actions; /* active_grants_bit of each */
};

struct active_grants {
    pthread_mutex_t lock; /* guards the rest */
    void *tree;           /* struct active_grant, by id */
    size_t n;
};

void active_grants_init(struct active_grants *grants);
void active_grants_free(struct active_grants *grants);
/* The guard's on_grant and on_grant_removed. */
void active_grants_take(struct active_grants *grants, const struct lapse_grant *grant);
void active_grants_remove(struct active_grants *grants, const char *id);
/* Of 64, so actions may share one. Whoever asks the guard for what nobody was granted makes a refusal that people read. */
uint64_t active_grants_bit(const char *action);
/* A copy of this moment; free() it. NULL when there are none. Any thread. */
struct active_grant *active_grants_copy(struct active_grants *grants, size_t *n);

#endif
