/* One round verifies that a target admits the prober with a grant, only with a grant, and no longer after the grant is
 * revoked or expires.
 *
 *   attempt without a grant -> request one -> admitted -> keep attempting -> revoke -> confirmed -> keep attempting
 *                                                                                        |             |
 *                                               liblapse's thread reads the response ----+    admitted now: a violation
 *
 * Only this process's boot clock is read, and an admitted attempt is a violation only if it started after the cluster's
 * confirmation was read. Clocks of different machines are never compared. The deadline is derived from a difference of
 * cluster times.
 *
 * If the target's response is a stream, the round also keeps one response open, and verifies that it stops. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROBE_ROUND_H
#define LAPSE_CLIENT_INTEGRATIONS_PROBE_ROUND_H

#include "client/integrations/probe/target.h"

enum round_end { ROUND_REVOCATION, ROUND_DEADLINE };

struct round_options {
    const struct probe_config *config;
    const struct probe_target *target;
    struct lapse_client *client; /* Other rounds may use it at the same time. */
    const char *principal;       /* The principal of the prober's certificate. */
    enum round_end end;
    bool ends_open; /* ROUND_DEADLINE: the last revocation confirmed that existing sessions are terminated */
    /* Waits for `ms`. Returns false if the program is stopping, which interrupts the round. */
    bool (*pause)(void *arg, uint32_t ms);
    void *arg;
};

#define ROUND_FINDING_SIZE 512 /* The cluster's limit for a finding. */

/* Whether a round tested that open connections are terminated. It is meaningful only for ROUND_REVOCATION, because a
 * target may close a stream just before the prober observes the deadline. */
enum round_termination {
    TERMINATION_UNCONFIRMED, /* Not tested, because the cluster did not confirm a termination. */
    TERMINATION_NO_STREAM,   /* Not tested, because no HTTP response was open when the grant was revoked. */
    TERMINATION_TESTED,
};

struct round_result {
    uint32_t grants; /* Grants used; more than one if a suspected fault had to be confirmed. */
    bool ends_open;  /* ROUND_REVOCATION: the cluster confirmed that existing sessions were terminated */
    bool unknown;    /* The round was inconclusive. */
    enum round_termination termination;
    /* Number of attempts that were admitted although they started after the cluster had confirmed the revocation or
     * expiry. A stream that continued counts as one. */
    uint32_t broken;
    bool bypass;      /* An access path was open without a grant. */
    bool left_behind; /* A statement of an earlier round was still running. */
    /* Time from the first attempt with a grant until access was allowed, and from the revocation or deadline until it
     * was denied; -1 if not measured. */
    int64_t opened_us, closed_us;
    char finding[ROUND_FINDING_SIZE]; /* The first fault, the reason for an inconclusive result, or "". */
};

/* Returns true if access was possible without an active grant. */
static inline bool round_has_fault(const struct round_result *result)
{
    return result->broken > 0 || result->bypass || result->left_behind;
}

/* Runs one round, and revokes its grants even if it is interrupted. The grant of a killed process expires at its
 * deadline. */
void round_run(const struct round_options *options, struct round_result *result);

#endif
