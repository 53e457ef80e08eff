/* Explains a denial by the grant that covered the access but was not active: it was waiting for a decision, or had
 * been revoked, for example. `lapse check` and `lapse why` print the same sentences. */
#ifndef LAPSE_CLIENT_CLI_INACTIVE_GRANT_H
#define LAPSE_CLIENT_CLI_INACTIVE_GRANT_H

#include <jansson.h>
#include <stdio.h>

#include "client/rpc.h"

/* The strings are borrowed from the grant or the event that the struct was filled from. */
struct inactive_grant {
    const char *id;
    enum lapse_grant_state state;  /* Any state except ACTIVE. */
    const char *ended_by, *reason; /* "" if there is none. */
    int64_t ended_ms;              /* 0 if the grant has not ended, or if the time is not recorded yet. */
    bool is_current;               /* The state is from a check, and not from an earlier event. */
};

/* Fills `inactive` and returns true if a check at cluster time `now_ms` was denied because its nearest grant, which
 * covers the resource and the action, is not active. */
bool inactive_grant_from_check(const char *verdict, const struct lapse_grant *nearest, int64_t now_ms,
                               struct inactive_grant *inactive);
/* Fills `inactive` and returns true if the grant of an audit event (audit_event.h) was not active after the event. */
bool inactive_grant_from_event(const json_t *event, struct inactive_grant *inactive);

/* Prints a clause without a final period, such as "grant ID was revoked by user:oncall at TIME: wrong ticket". `now_ms`
 * is the cluster time. */
void inactive_grant_print(FILE *out, const struct inactive_grant *inactive, int64_t now_ms);

#endif
