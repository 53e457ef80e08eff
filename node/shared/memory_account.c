#include "node/shared/memory_account.h"

#include <inttypes.h>

#include "base/check.h"
#include "node/limits.h"
#include "node/shared/shares.h"

void memory_charge_set(struct memory_charge *charge, size_t bytes)
{
    const int64_t growth = (int64_t)bytes - (int64_t)charge->bytes;
    if (charge->account == NULL || growth == 0)
        return;
    charge->bytes = bytes;
    charge->account->pool->used += growth;
    /* This is the last access, because another thread may free an empty account. */
    const int64_t balance = atomic_fetch_add(&charge->account->bytes, growth) + growth;
    CHECK(balance >= 0);
}

/* Returns whether the account holds more than the free memory divided by `divisor`. */
static bool exceeds_free_memory(const struct memory_account *account, int64_t divisor)
{
    const int64_t bytes = account->bytes;
    return bytes > LIMIT_PRINCIPAL_MEMORY_MIN && bytes > (account->pool->size - account->pool->used) / divisor;
}

bool memory_account_is_large(const struct memory_account *account)
{
    return exceeds_free_memory(account, 4);
}

bool memory_account_is_exhausted(const struct memory_account *account)
{
    return exceeds_free_memory(account, 2);
}

lapse_result memory_account_check(const struct memory_account *account, struct lapse_error *error)
{
    if (!memory_account_is_exhausted(account))
        return lapse_ok();
    return share_reject(error, SHARE_MEMORY, account->principal,
                        "its requests and unread responses occupy %" PRId64 " KiB. Retry when its other calls have "
                        "completed",
                        account->bytes / 1024);
}

bool memory_account_is_overdrawn(const struct memory_account *account)
{
    return exceeds_free_memory(account, 1);
}

bool memory_account_dominates_pool(const struct memory_account *account)
{
    return account->bytes > account->pool->size / 3 * 2;
}
