#include "client/agent/http/backlog.h"

#include <stdlib.h>

#include "base/fair_queue.h"
#include "base/hash_table.h"
#include "base/minmax.h"
#include "client/agent/limits.h"

struct backlog_key {
    uint32_t channel, subject;
};

struct backlog_share {
    UT_hash_handle hh;
    struct backlog_key key;
    uint32_t n_checks;
    uint32_t n_excess;  /* The number of checks that were accepted beyond the share. */
    int64_t charged_us; /* The time up to which an excess has been charged. */
};

static uint32_t debt_owner_of(const struct backlog_share *share)
{
    return share->key.channel ^ share->key.subject;
}

/* Charges the time since the subject's last event. A longer time than a check's timeout is a pause of the machine. */
static void charge_excess(struct backlog *backlog, struct backlog_share *share, int64_t now_us)
{
    if (share->n_excess > 0)
        time_debts_charge(&backlog->bursts, debt_owner_of(share), share->charged_us,
                          min_i64(now_us - share->charged_us, LIMIT_AGENT_WAIT_MS * 1000LL));
    share->charged_us = now_us;
}

struct backlog_share *backlog_enter(struct backlog *backlog, const struct backlog_channel *channel, uint32_t subject,
                                    int64_t now_us)
{
    const struct backlog_key key = {fair_queue_owner(slice_str(channel->name)), subject};
    struct backlog_share *share;
    HASH_FIND(hh, backlog->shares, &key, sizeof key, share);
    if (share == NULL) {
        share = mem_calloc(1, sizeof *share);
        share->key = key;
        HASH_ADD(hh, backlog->shares, key, sizeof key, share);
    } else if (share->n_checks + holdings_get(&backlog->by_channel, key.channel) >= channel->n_connections) {
        charge_excess(backlog, share, now_us);
        if (!channel->allows_bursts ||
            time_debts_is_exhausted(&backlog->bursts, debt_owner_of(share), LIMIT_AGENT_BURST_MS, now_us))
            return NULL;
        share->n_excess++;
    }
    share->n_checks++;
    holdings_add(&backlog->by_channel, key.channel, 1);
    return share;
}

void backlog_leave(struct backlog *backlog, struct backlog_share *share, int64_t now_us)
{
    if (share == NULL)
        return;
    charge_excess(backlog, share, now_us);
    share->n_excess -= share->n_excess > 0;
    holdings_remove(&backlog->by_channel, share->key.channel, 1);
    if (--share->n_checks == 0) {
        HASH_DEL(backlog->shares, share);
        free(share);
    }
}
