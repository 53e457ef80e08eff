/* Compares the members' CRLs (net/crl_summary.h), and measures how long each member has been behind another one.
 *
 * A member is behind if it has other revocations for a CA than another member, and its CRLs are not the newer ones. A
 * CA that the member does not trust is ignored, so the replacement of a CA causes no lag. The functions are pure. */
#ifndef LAPSE_NODE_HEALTH_CRL_LAG_H
#define LAPSE_NODE_HEALTH_CRL_LAG_H

#include "node/health/diagnosis.h"

/* Time that the distribution of a CA file may take. */
#define CRL_LAG_CRITICAL_MS (INT64_C(10) * 60 * 1000)

struct crl_lag {
    uint64_t id, ahead_id;  /* The member, and one that has newer CRLs. `ahead_id` is 0 unless the member is behind. */
    uint64_t ca_id, digest; /* The CA for which it is behind, and its revocations. Any change restarts the time. */
    int64_t since_ms;       /* On the boot clock. */
};

/* Updates `lags`, which start zeroed and are indexed like the members. The lag of a member without a report is
 * unchanged. `now_ms` is on the boot clock, and `unix_ms` is the same time on the clock of crl_summary.changed_s. */
void crl_lag_update(struct crl_lag lags[LIMIT_PEERS], const struct diagnosis *diagnosis, int64_t now_ms,
                    int64_t unix_ms);

#endif
