/* Tests which member is behind with its CRLs, and since when. */
#include "base/check.h"
#include "node/health/crl_lag.h"
#include "tests/unit/unit.h"

#define UNIX_S 1700000000

static struct diagnosis diagnosis = {.n_members = 2, .members = {{.id = 1}, {.id = 2}}};
static struct crl_lag lags[LIMIT_PEERS];

static void report_crls(int member, int64_t time_s, struct crl_summary_ca ca)
{
    diagnosis.members[member].health.crls = (struct crl_summary){.changed_s = UNIX_S + time_s, .n_cas = 1, .cas = {ca}};
}

static void update_at(int64_t time_s)
{
    crl_lag_update(lags, &diagnosis, time_s * 1000, (UNIX_S + time_s) * 1000);
}

Test(crl_lag, a_member_is_behind_only_if_it_lacks_revocations_of_a_ca_that_it_may_trust)
{
    static const struct {
        struct crl_summary_ca first, second; /* ID, digest, revocations, number, time, is_required. */
        bool is_first_behind, is_second_behind;
    } cases[] = {
        {{1, 7, 1, 1, 10}, {1}, false, true},
        {{1, 7, 1, 2, 20}, {1, 7, 1, 1, 10}, false, false},       /* The CA has only signed its CRL again. */
        {{1, 0, 0, 2, 20}, {1, 7, 1, 1, 10}, false, true},        /* It has released a hold. */
        {{1, 7, 1, 0, 20}, {1, 8, 1, 5, 10}, false, true},        /* A CRL has no number. */
        {{1, 7, 1, 1, 10}, {1, 8, 1, 1, 10}, true, true},         /* Two copies of the CA have diverged. */
        {{1, 15, 2, 1, 10}, {1, 8, 1, 1, 10}, false, true},       /* The first member has the CRLs of both. */
        {{1, 7, 1, 1, 10}, {2}, false, false},                    /* The second has removed the CA. */
        {{3, 7, 1, 1, 10, true}, {1, 7, 1, 1, 10}, false, false}, /* The first has removed it, but not its CRL. */
        {{3, 7, 1, 1, 10, true}, {1}, false, true},               /* Peers send the CA in their chains. */
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        report_crls(0, 0, cases[i].first);
        report_crls(1, 0, cases[i].second);
        update_at(1);
        expect_eq(lags[0].ahead_id, cases[i].is_first_behind ? 2 : 0, "case %zu", i);
        expect_eq(lags[1].ahead_id, cases[i].is_second_behind ? 1 : 0, "case %zu", i);
    }
}

Test(crl_lag, only_progress_of_the_member_restarts_its_time)
{
    report_crls(0, 100, (struct crl_summary_ca){1, 7, 1, 1, 10});
    update_at(100);
    expect_eq(lags[1].ahead_id, 0, "a node of the previous release reports no CRLs");
    report_crls(1, 0, (struct crl_summary_ca){1});
    update_at(150);
    expect_eq(lags[1].since_ms, 100000);
    report_crls(0, 200, (struct crl_summary_ca){1, 8, 2, 2, 20});
    diagnosis.members[1].health.crls.n_cas = 0; /* It restarts. */
    update_at(200);
    report_crls(1, 0, (struct crl_summary_ca){1});
    update_at(210);
    expect_eq(lags[1].since_ms, 100000);
    report_crls(1, 220, (struct crl_summary_ca){1, 7, 1, 1, 10});
    update_at(220);
    expect(lags[1].ahead_id == 1 && lags[1].since_ms == 220000);
}
