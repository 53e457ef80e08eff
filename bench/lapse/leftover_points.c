#include "bench/lapse/leftover_points.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/lapse/points.h"
#include "client/rpc.h"

#define CALL_MS 10000
/* Number of points that run at the same time. */
#define BATCH_MAX 64u

/* The state of the point with one ID. It never decreases. */
enum leftover { LEFTOVER_NONE, LEFTOVER_FOUND, LEFTOVER_HANDLED };
typedef enum leftover leftovers[CLUSTER_POINTS_EACH];

/* Raises the state of a point, if `name` consists of `prefix` and the point's number. */
static void mark_point(leftovers states, const char *name, const char *prefix, enum leftover state)
{
    char *end;
    if (strncmp(name, prefix, strlen(prefix)) != 0)
        return;
    const unsigned long i = strtoul(name + strlen(prefix), &end, 10) - 1;
    if (*end == '\0' && i < CLUSTER_POINTS_EACH && states[i] < state)
        states[i] = state;
}

static bool may_replace(const struct lapse_point *point)
{
    return point->termination == LAPSE_TERMINATION_ALWAYS && point->absent_since_ms == 0 && point->n_scope == 1 &&
           strncmp(point->scope[0], CLUSTER_RESOURCES, strlen(CLUSTER_RESOURCES)) == 0;
}

/* The list has the registered points, and the absent ones that have an exposure. */
static lapse_result mark_listed(struct lapse_client *admin, leftovers states, struct lapse_error *error)
{
    struct lapse_point_list page = {0};
    do {
        struct lapse_point_list next;
        const struct lapse_list_points_args args = {.page_token = page.next_page_token};
        const lapse_result result = lapse_list_points(admin, &args, CALL_MS, &next, error);
        lapse_point_list_free(&page);
        if (!lapse_is_ok(result))
            return result;
        page = next;
        for (size_t i = 0; i < page.n_points; i++)
            mark_point(states, page.points[i].id, CLUSTER_POINT_PREFIX,
                       may_replace(&page.points[i]) ? LEFTOVER_FOUND : LEFTOVER_HANDLED);
    } while (page.next_page_token[0] != '\0');
    lapse_point_list_free(&page);
    return lapse_ok();
}

static lapse_result mark_lost(struct lapse_client *admin, leftovers states, struct lapse_error *error)
{
    struct lapse_cluster_status status;
    const lapse_result result = lapse_cluster_status(admin, NULL, CALL_MS, &status, error);
    if (!lapse_is_ok(result))
        return result;
    for (size_t i = 0; i < status.n_findings; i++)
        if (strcmp(status.findings[i].name, "point_lost") == 0)
            mark_point(states, status.findings[i].culprit, "point " CLUSTER_POINT_PREFIX, LEFTOVER_FOUND);
    lapse_cluster_status_free(&status);
    return result;
}

/* Starts and stops the points that were found, and adds their number to `*n_total`. */
static lapse_result restart_found(const struct cluster_user *enforcer, leftovers states, uint32_t *n_total,
                                  struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t first = 0; first < CLUSTER_POINTS_EACH && lapse_is_ok(result); first++) {
        struct lapse_points *points = NULL;
        uint32_t n = 0;
        for (; n < BATCH_MAX && first + n < CLUSTER_POINTS_EACH && states[first + n] == LEFTOVER_FOUND; n++)
            states[first + n] = LEFTOVER_HANDLED;
        if (n > 0)
            result = lapse_points_open_here(enforcer, first, n, 0, NULL, &points, error);
        lapse_points_close(points);
        *n_total += n;
    }
    return result;
}

lapse_result leftover_points_deregister(struct lapse_client *admin, const struct cluster_user *enforcer,
                                        struct lapse_error *error)
{
    leftovers states = {LEFTOVER_NONE};
    uint32_t n = 0, n_before;
    lapse_result result;
    do { /* The status names only a few lost points at a time. */
        n_before = n;
        result = mark_listed(admin, states, error);
        if (lapse_is_ok(result))
            result = mark_lost(admin, states, error);
        if (lapse_is_ok(result))
            result = restart_found(enforcer, states, &n, error);
    } while (lapse_is_ok(result) && n > n_before);
    if (lapse_is_ok(result) && n > 0)
        printf("deregistered the enforcement points of a killed run (%u)\n", n);
    return result;
}
