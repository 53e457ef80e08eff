#include "client/enforce/db/provisioner/active_grants.h"

#include <search.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"

static int compare_ids(const void *a, const void *b)
{
    return strcmp(((const struct active_grant *)a)->id, ((const struct active_grant *)b)->id);
}

void active_grants_init(struct active_grants *grants)
{
    *grants = (struct active_grants){.tree = NULL};
    CHECK(pthread_mutex_init(&grants->lock, NULL) == 0);
}

void active_grants_free(struct active_grants *grants)
{
    tdestroy(grants->tree, free);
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
    struct active_grant *added = mem_calloc(1, sizeof *added);
    (void)snprintf(added->id, sizeof added->id, "%s", grant->id);
    (void)snprintf(added->subject, sizeof added->subject, "%s", grant->subject);
    added->deadline_ms = grant->deadline_ms;
    for (size_t i = 0; i < grant->n_actions; i++)
        added->actions |= active_grants_bit(grant->actions[i]);
    CHECK(pthread_mutex_lock(&grants->lock) == 0);
    struct active_grant **found = tsearch(added, &grants->tree, compare_ids);
    CHECK(found != NULL);
    if (*found == added) {
        grants->n++;
    } else {
        free(*found);
        *found = added;
    }
    CHECK(pthread_mutex_unlock(&grants->lock) == 0);
}

void active_grants_remove(struct active_grants *grants, const char *id)
{
    struct active_grant key;
    (void)snprintf(key.id, sizeof key.id, "%s", id);
    CHECK(pthread_mutex_lock(&grants->lock) == 0);
    struct active_grant **found = tfind(&key, &grants->tree, compare_ids);
    if (found != NULL) {
        struct active_grant *grant = *found;
        (void)tdelete(&key, &grants->tree, compare_ids);
        free(grant);
        grants->n--;
    }
    CHECK(pthread_mutex_unlock(&grants->lock) == 0);
}

static void copy_one(const void *node, VISIT visit, void *next)
{
    struct active_grant **to = next;
    if (visit == postorder || visit == leaf)
        *(*to)++ = **(struct active_grant *const *)node;
}

struct active_grant *active_grants_copy(struct active_grants *grants, size_t *n)
{
    CHECK(pthread_mutex_lock(&grants->lock) == 0);
    struct active_grant *all = grants->n == 0 ? NULL : mem_calloc(grants->n, sizeof *all), *next = all;
    twalk_r(grants->tree, copy_one, &next);
    *n = grants->n;
    CHECK(pthread_mutex_unlock(&grants->lock) == 0);
    return all;
}
