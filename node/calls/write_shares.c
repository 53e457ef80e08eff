#include "node/calls/write_shares.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "node/limits.h"
#include "store/command_table.h"

#define SECOND_NS INT64_C(1000000000)
#define MINUTE_US INT64_C(60000000)
/* A principal that was idle may use this much of its rate at once. */
#define BURST_NS SECOND_NS
/* The part of a burst that one node may have in flight. Other nodes learn of a write only when they apply it, so each
 * of them can propose as much. The full rate is available while a commit takes at most this time. */
#define IN_FLIGHT_NS (BURST_NS / 2)
/* Total evaluation time of one principal's slow writes that a node may have in flight. The application of an entry
 * cannot be interrupted, so this is far below the election timeout. */
#define EVALUATION_IN_FLIGHT_US 16000
/* Evaluation time from which a write is slow. */
#define EVALUATION_US_MIN 100
/* Maximum time that counts for one write, because a measurement includes any time without a CPU. */
#define EVALUATION_US_MAX (EVALUATION_IN_FLIGHT_US / 4)
/* Maximum debt. A node with a higher rate, or of an older release, would otherwise cause an unlimited debt. */
#define DEBT_NS_MAX (30 * SECOND_NS)
/* Approximate size of one enforcement point's receipt in the audit log. */
#define RECEIPT_BYTES 64u

/* --- Payers and sizes --------------------------------------------------------------------------------------------- */

struct write_payer write_find_payer(const struct store *store, const struct command *command, uint32_t roles)
{
    const struct write_payer exempt = {WRITE_EXEMPT};
    const struct command_spec *spec = command_spec_of(command->type);
    const bool ends_access = spec->needs == NEEDS_NOTHING;
    if (command->principal.len == 0)
        return exempt;
    if ((roles & ROLE_OPERATOR) != 0 && (ends_access || (spec->callers.permitted & BY_OPERATOR) != 0))
        return exempt;
    if ((roles & ROLE_ENFORCER) != 0) {
        struct grant grant;
        if (command->type == COMMAND_REQUEST && command->request.terms.requested_via.len > 0 &&
            command->request.terms.subject.len > 0)
            return (struct write_payer){WRITE_DELEGATED, command->request.terms.subject};
        /* A count of 0 ends a grant that has no uses left. */
        if (command->type == COMMAND_USE && command->use.count > 0 && store_get(store, command->use.grant, &grant))
            return (struct write_payer){WRITE_DELEGATED, grant.subject};
        if (command->type == COMMAND_USE || (spec->callers.permitted & BY_ENFORCER) != 0)
            return exempt;
    }
    return (struct write_payer){ends_access ? WRITE_ENDING : WRITE_ORDINARY, command->principal};
}

void write_size_add_event(struct write_size *size, const struct store_event *event)
{
    size->disk_bytes += event->encoded.len;
    if (event->has_barrier_points && event->barrier_id != size->barrier) {
        size->barrier = event->barrier_id;
        size->disk_bytes += (uint64_t)event->barrier_points * RECEIPT_BYTES;
    }
    if (event->grant == NULL || event->type == STORE_EVENT_BARRIER_COMPLETED)
        return;
    if (grant_id_compare(event->grant->id, size->grant) != 0) {
        size->grant = event->grant->id;
        size->grant_bytes = 0;
    }
    if (event->encoded.len > size->grant_bytes) {
        size->link_bytes += event->encoded.len - size->grant_bytes;
        size->grant_bytes = event->encoded.len;
    }
}

/* --- Rates -------------------------------------------------------------------------------------------------------- */

/* Returns the size up to which a write counts once. */
static uint64_t unit_bytes(enum write_kind kind)
{
    return kind == WRITE_ENDING ? LIMIT_ENDING_WRITE_BYTES : LIMIT_WRITE_BYTES;
}

uint32_t write_shares_per_second(const struct write_shares *shares, enum write_kind kind)
{
    const uint32_t setting = shares->capacity.writes_per_second;
    return kind == WRITE_ORDINARY ? setting : (uint32_t)max_u64(setting, LIMIT_WRITES_PER_SECOND_MIN);
}

/* Returns the time in which a rate pays for `bytes`. */
static int64_t cost_ns(const struct write_shares *shares, enum write_kind kind, uint64_t bytes)
{
    return (int64_t)(bytes * (SECOND_NS / write_shares_per_second(shares, kind)) / unit_bytes(kind));
}

int64_t write_shares_ready_us(const struct write_shares *shares, const struct write_account *account,
                              enum write_kind kind)
{
    const struct write_rate *rate = &account->rates[kind];
    const int64_t reserved_ns = cost_ns(shares, kind, rate->reserved_bytes);
    if (reserved_ns >= IN_FLIGHT_NS)
        return INT64_MAX;
    return (rate->paid_until_ns + reserved_ns + cost_ns(shares, kind, unit_bytes(kind)) - BURST_NS) / 1000;
}

uint64_t write_shares_weigh_time(const struct write_shares *shares, enum write_kind kind, int64_t duration_us)
{
    if (kind != WRITE_ORDINARY || duration_us < EVALUATION_US_MIN)
        return 0;
    const int64_t rate_ns = IN_FLIGHT_NS * min_i64(duration_us, EVALUATION_US_MAX) / EVALUATION_IN_FLIGHT_US;
    return (uint64_t)(rate_ns / cost_ns(shares, kind, unit_bytes(kind))) * unit_bytes(kind);
}

void write_account_reserve(struct write_account *account, enum write_kind kind, uint64_t bytes)
{
    account->rates[kind].reserved_bytes += max_u64(bytes, unit_bytes(kind));
}

void write_account_release(struct write_account *account, enum write_kind kind, uint64_t bytes)
{
    bytes = max_u64(bytes, unit_bytes(kind));
    CHECK(account->rates[kind].reserved_bytes >= bytes);
    account->rates[kind].reserved_bytes -= bytes;
}

void write_shares_charge(const struct write_shares *shares, struct write_account *account, enum write_kind kind,
                         const struct write_size *size, int64_t time_us)
{
    struct write_rate *rate = &account->rates[kind];
    const int64_t time_ns = time_us * 1000;
    const int64_t until_ns =
        max_i64(rate->paid_until_ns, time_ns) + cost_ns(shares, kind, max_u64(size->link_bytes, unit_bytes(kind)));
    rate->paid_until_ns = max_i64(rate->paid_until_ns, min_i64(until_ns, time_ns + DEBT_NS_MAX));
    if (kind == WRITE_ENDING && shares->capacity.are_disks_full && size->disk_bytes > 0)
        account->reserve_bytes += max_u64(size->disk_bytes, unit_bytes(kind));
}

bool write_shares_has_disk_space(const struct write_shares *shares, const struct write_account *account,
                                 enum write_kind kind)
{
    const struct write_capacity *capacity = &shares->capacity;
    /* While the disks are full, the leader rejects the other kinds, and its error names the nodes. */
    return kind != WRITE_ENDING || !capacity->are_disks_full || capacity->reserve_bytes == 0 ||
           account->reserve_bytes <= capacity->reserve_bytes / LIMIT_RESERVE_SHARE;
}

/* --- Accounts ----------------------------------------------------------------------------------------------------- */

struct write_account *write_shares_get_account(struct write_shares *shares, struct slice principal)
{
    struct write_account *account;
    HASH_FIND(hh, shares->accounts, principal.data, principal.len, account);
    if (account == NULL) {
        account = mem_calloc(1, sizeof *account + principal.len + 1);
        memcpy(account->principal, principal.data, principal.len);
        HASH_ADD(hh, shares->accounts, principal, principal.len, account);
    }
    return account;
}

static void free_account(struct write_shares *shares, struct write_account *account)
{
    HASH_DEL(shares->accounts, account);
    free(account);
}

static bool is_idle(const struct write_account *account, int64_t now_us)
{
    for (size_t i = 0; i < ARRAY_LEN(account->rates); i++)
        if (account->rates[i].paid_until_ns / 1000 > now_us)
            return false;
    return account->n_references == 0 && account->reserve_bytes == 0;
}

void write_shares_update(struct write_shares *shares, const struct write_capacity *capacity, int64_t now_us)
{
    struct write_account *account, *next;
    CHECK(capacity->writes_per_second > 0);
    shares->capacity = *capacity;
    /* A disk that is nearly full alternates between both states, which must not renew the shares of the reserve. */
    if (capacity->are_disks_full)
        shares->full_until_us = now_us + MINUTE_US;
    if (now_us < shares->cleanup_due_us)
        return;
    shares->cleanup_due_us = now_us + MINUTE_US;
    HASH_ITER (hh, shares->accounts, account, next) {
        if (now_us >= shares->full_until_us)
            account->reserve_bytes = 0;
        if (is_idle(account, now_us))
            free_account(shares, account);
    }
}

void write_shares_free(struct write_shares *shares)
{
    struct write_account *account, *next;
    HASH_ITER (hh, shares->accounts, account, next)
        free_account(shares, account);
}
