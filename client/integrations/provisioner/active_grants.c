#include "client/integrations/provisioner/active_grants.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/hash_table.h"

struct active_grant_entry {
    struct active_grant grant;
    UT_hash_handle hh;
};

void active_grants_init(struct active_grants *grants)
{
    *grants = (struct active_grants){.by_id = NULL};
    CHECK(pthread_mutex_init(&grants->lock, NULL) == 0);
}

void active_grants_free(struct active_grants *grants)
{
    struct active_grant_entry *entry, *next;
    HASH_ITER (hh, grants->by_id, entry, next) {
        HASH_DEL(grants->by_id, entry);
        free(entry);
    }
    CHECK(pthread_mutex_destroy(&grants->lock) == 0);
}

uint64_t active_grants_bit(const char *action)
{
    unsigned sum = 0;
    for (; *action != '\0'; action++)
        sum += (unsigned char)*action;
    return 1ull << sum % 64;
}

void active_grants_update(struct active_grants *grants, const struct lapse_grant *grant)
{
    if (grant->state != LAPSE_STATE_ACTIVE) {
        active_grants_remove(grants, grant->id);
        return;
    }
    struct active_grant_entry *added = mem_calloc(1, sizeof *added), *replaced;
    (void)snprintf(added->grant.id, sizeof added->grant.id, "%s", grant->id);
    (void)snprintf(added->grant.subject, sizeof added->grant.subject, "%s", grant->subject);
    added->grant.deadline_ms = grant->deadline_ms;
    for (size_t i = 0; i < grant->n_actions; i++)
        added->grant.actions |= active_grants_bit(grant->actions[i]);
    CHECK(pthread_mutex_lock(&grants->lock) == 0);
    HASH_REPLACE_STR(grants->by_id, grant.id, added, replaced);
    CHECK(pthread_mutex_unlock(&grants->lock) == 0);
    free(replaced);
}

void active_grants_remove(struct active_grants *grants, const char *id)
{
    struct active_grant_entry *entry;
    CHECK(pthread_mutex_lock(&grants->lock) == 0);
    HASH_FIND_STR(grants->by_id, id, entry);
    if (entry != NULL)
        HASH_DEL(grants->by_id, entry);
    CHECK(pthread_mutex_unlock(&grants->lock) == 0);
    free(entry);
}

static int compare_ids(const void *a, const void *b)
{
    return strcmp(((const struct active_grant *)a)->id, ((const struct active_grant *)b)->id);
}

struct active_grant *active_grants_copy(struct active_grants *grants, size_t *n)
{
    CHECK(pthread_mutex_lock(&grants->lock) == 0);
    *n = HASH_COUNT(grants->by_id);
    struct active_grant *all = *n == 0 ? NULL : mem_calloc(*n, sizeof *all), *copy = all;
    for (const struct active_grant_entry *entry = grants->by_id; entry != NULL; entry = entry->hh.next)
        *copy++ = entry->grant;
    CHECK(pthread_mutex_unlock(&grants->lock) == 0);
    /* Sort without the lock, for which the guard's thread waits. */
    if (all != NULL)
        qsort(all, *n, sizeof *all, compare_ids);
    return all;
}
