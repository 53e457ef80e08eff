/* The problems that keep an enforcement point from serving at its resources, although its guard may be deciding.
 *
 * A problem affects all users, so a program must not derive it from the failure of one user's request. Such a failure
 * may only start a check that does not depend on the user. The point stays ready while it can serve at one of its
 * resources, because a load balancer would otherwise take the working resources away too. */
#ifndef LAPSE_CLIENT_POINT_PROBLEMS_H
#define LAPSE_CLIENT_POINT_PROBLEMS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/result.h"

#define POINT_PROBLEM_SIZE (LAPSE_ERROR_MESSAGE_SIZE + 160)

enum point_service {
    POINT_SERVES,
    POINT_SERVES_PARTLY, /* Some actions fail, or only further requests can show whether the problem persists. */
    POINT_SERVES_NOTHING
};

/* A zeroed struct describes a point without problems. */
struct point_problems {
    uint32_t n_resources, n_unserved;
    enum point_service worst;
    char text[POINT_PROBLEM_SIZE]; /* The first of the worst problems, or "". */
};

/* Adds the state of one resource. `problem` is ignored for POINT_SERVES. `name` precedes it, and may be NULL. */
void point_problems_add(struct point_problems *problems, const char *name, enum point_service service,
                        const char *problem);
/* Returns true if the point can serve at none of its resources. */
bool point_problems_prevent_service(const struct point_problems *problems);
/* Adds a resource whose sessions each need a new file in the directory `path`. It does not wait for the disk. */
void point_problems_add_directory(struct point_problems *problems, const char *path);

#endif
