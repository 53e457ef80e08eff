#include "client/lib/guard/sessions/guard_retainers.h"

#include <stdlib.h>

#include "base/check.h"
#include "client/lib/guard/limits.h"

#define DELAY_US (LIMIT_GUARD_SESSION_START_MS * 1000ll)

void guard_retainers_init(struct guard_retainers *retainers)
{
    retainers->by_grant = NULL;
    TAILQ_INIT(&retainers->idle);
}

static void free_retainer(struct guard_retainers *retainers, struct guard_retainer *retainer)
{
    if (retainer->n_references == 0)
        TAILQ_REMOVE(&retainers->idle, retainer, in_idle);
    HASH_DEL(retainers->by_grant, retainer);
    free(retainer);
}

void guard_retainers_free(struct guard_retainers *retainers)
{
    struct guard_retainer *retainer, *next;
    HASH_ITER (hh, retainers->by_grant, retainer, next)
        free_retainer(retainers, retainer);
}

static struct guard_retainer *find_retainer(const struct guard_retainers *retainers, struct grant_id grant)
{
    struct guard_retainer *retainer;
    HASH_FIND(hh, retainers->by_grant, &grant, sizeof grant, retainer);
    return retainer;
}

bool guard_retainers_contain(const struct guard_retainers *retainers, struct grant_id grant)
{
    return find_retainer(retainers, grant) != NULL;
}

struct guard_retainer *guard_retainers_acquire(struct guard_retainers *retainers, struct grant_id grant)
{
    struct guard_retainer *retainer = find_retainer(retainers, grant);
    if (retainer == NULL) {
        retainer = mem_calloc(1, sizeof *retainer);
        retainer->grant = grant;
        HASH_ADD(hh, retainers->by_grant, grant, sizeof retainer->grant, retainer);
    } else if (retainer->n_references == 0) {
        TAILQ_REMOVE(&retainers->idle, retainer, in_idle);
    }
    retainer->n_references++;
    return retainer;
}

/* All delays are equal, so appending keeps the list in order. */
void guard_retainers_release(struct guard_retainers *retainers, struct guard_retainer *retainer, bool is_retry,
                             int64_t now_us)
{
    if (retainer == NULL)
        return;
    CHECK(retainer->n_references > 0);
    if (--retainer->n_references > 0)
        return;
    if (is_retry || (retainer->n_unstarted > 0 && now_us < retainer->start_by_us)) {
        retainer->due_us = now_us + DELAY_US;
        TAILQ_INSERT_TAIL(&retainers->idle, retainer, in_idle);
    } else {
        retainer->due_us = 0;
        TAILQ_INSERT_HEAD(&retainers->idle, retainer, in_idle);
    }
}

void guard_retainer_expect_session(struct guard_retainer *retainer, int64_t now_us)
{
    retainer->n_unstarted = now_us < retainer->start_by_us ? retainer->n_unstarted + 1 : 1;
    retainer->start_by_us = now_us + DELAY_US;
}

int64_t guard_retainers_due_us(const struct guard_retainers *retainers)
{
    return TAILQ_EMPTY(&retainers->idle) ? INT64_MAX : TAILQ_FIRST(&retainers->idle)->due_us;
}

struct guard_retainer *guard_retainers_take_due(struct guard_retainers *retainers, int64_t now_us)
{
    struct guard_retainer *retainer, *next;
    for (retainer = TAILQ_FIRST(&retainers->idle); retainer != NULL && retainer->due_us <= now_us; retainer = next) {
        next = TAILQ_NEXT(retainer, in_idle);
        retainer->n_unstarted = 0;
        if (retainer->has_last_use)
            return guard_retainers_acquire(retainers, retainer->grant);
        free_retainer(retainers, retainer);
    }
    return NULL;
}
