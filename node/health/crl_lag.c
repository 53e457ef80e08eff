#include "node/health/crl_lag.h"

#include "base/minmax.h"

static bool is_newer(const struct crl_summary_ca *row, const struct crl_summary_ca *other)
{
    if (row->number != other->number && row->number != 0 && other->number != 0)
        return row->number > other->number;
    return row->issued_s != other->issued_s ? row->issued_s > other->issued_s : row->n_revoked > other->n_revoked;
}

/* Returns whether `summary` is behind another member's `row`, and sets `*digest` to its own for that CA. */
static bool is_behind(const struct crl_summary *summary, const struct crl_summary_ca *row, uint64_t *digest)
{
    /* The ID of a CA depends on whether the file has its certificate, so equal revocations also identify it. */
    bool has_same_revocations = row->digest == 0;
    *digest = 0;
    for (const struct crl_summary_ca *own = summary->cas; own < summary->cas + summary->n_cas; own++) {
        if (own->id == row->id) {
            *digest = own->digest;
            return own->digest != row->digest && !is_newer(own, row);
        }
        has_same_revocations |= own->digest == row->digest;
    }
    return row->is_required && !has_same_revocations && summary->n_cas < CRL_SUMMARY_CAS;
}

/* Returns the longest lag of a member. */
static struct crl_lag measure_lag(const struct diagnosis *diagnosis, const struct diagnosis_member *member,
                                  const struct crl_lag *previous, int64_t now_ms, int64_t unix_ms)
{
    struct crl_lag longest = {.id = member->id};
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const struct crl_summary *other = &diagnosis->members[i].health.crls;
        for (const struct crl_summary_ca *row = other->cas; row < other->cas + other->n_cas; row++) {
            /* The times of change survive a restart of all nodes, but every new CRL resets them. */
            const int64_t changed_ms = max_i64(other->changed_s, member->health.crls.changed_s) * 1000;
            struct crl_lag lag = {.id = member->id,
                                  .ahead_id = diagnosis->members[i].id,
                                  .ca_id = row->id,
                                  .since_ms = now_ms - max_i64(unix_ms - changed_ms, 0)};
            if (!is_behind(&member->health.crls, row, &lag.digest))
                continue;
            if (previous->ahead_id != 0 && previous->ca_id == lag.ca_id && previous->digest == lag.digest)
                lag.since_ms = min_i64(lag.since_ms, previous->since_ms);
            if (longest.ahead_id == 0 || lag.since_ms < longest.since_ms)
                longest = lag;
        }
    }
    return longest;
}

void crl_lag_update(struct crl_lag lags[LIMIT_PEERS], const struct diagnosis *diagnosis, int64_t now_ms,
                    int64_t unix_ms)
{
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const struct diagnosis_member *member = &diagnosis->members[i];
        if (lags[i].id != member->id)
            lags[i] = (struct crl_lag){.id = member->id};
        if (member->health.crls.n_cas > 0)
            lags[i] = measure_lag(diagnosis, member, &lags[i], now_ms, unix_ms);
    }
}
