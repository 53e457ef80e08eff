/* Checks the shares that store_visit_full_shares reports. */
#ifndef LAPSE_TESTS_UNIT_STORE_SHARES_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_SHARES_FIXTURE_H

#include "base/check.h"
#include "store/limit_usage.h"

#define FIXTURE_QUOTA_BYTES (64 * 1024)

static inline void fixture_keep_share(void *arg, const struct store_share *share)
{
    struct store_share *wanted = arg;
    if (share->kind != wanted->kind || !slice_equal(share->owner, wanted->owner))
        return;
    CHECK(wanted->used == 0); /* Each share is reported once. */
    wanted->used = share->used;
    wanted->limit = share->limit;
}

/* Returns the reported usage of a share in percent, or 0 if the share is not reported. */
static inline uint64_t fixture_share_percent(const struct store *store, enum store_share_kind kind, const char *owner)
{
    struct store_share share = {kind, slice_str(owner)};
    store_visit_full_shares(store, FIXTURE_QUOTA_BYTES, fixture_keep_share, &share);
    return share.used == 0 ? 0 : 100 * share.used / share.limit;
}

#endif
