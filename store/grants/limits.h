/* Limits of store/grants/. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_GRANTS_LIMITS_H
#define LAPSE_STORE_GRANTS_LIMITS_H

#include "store/limits.h"

/* Default time from the activation of a break-glass grant until its review is overdue. */
#define LIMIT_REVIEW_MS_DEFAULT (24LL * 3600 * 1000)

#endif
