/* Tests which incidents the benchmark lists for a running cluster. */
#include "bench/profiles/incidents.h"
#include "tests/unit/unit.h"

#define MS BENCH_NS_PER_MS

Test(incidents, the_slowest_are_listed_in_the_order_of_their_start)
{
    /* Every tenth second has one slow revocation, which is slower than the one before. */
    enum { ALL = INCIDENTS_MAX + 5, N = 10 * ALL };
    struct revocation revocations[N];
    struct incident incidents[INCIDENTS_MAX];
    for (int64_t i = 0; i < N; i++) {
        const int64_t due_ns = (i + 1) * 1000 * MS, latency_ns = i % 10 == 0 ? (100 + i) * MS : 5 * MS;
        revocations[i] = (struct revocation){due_ns, due_ns + MS, {[STAGE_ENFORCED] = due_ns + latency_ns}};
    }
    revocations[0].stage_ns[STAGE_ENFORCED] = 0; /* This revocation never completed. */
    const struct workload workload = {.revocations = revocations, .n_revocations = N};
    expect_eq(incidents_find(&workload, 5 * MS, incidents), INCIDENTS_MAX);
    expect_eq(incidents[0].first, 0);
    expect_eq(incidents[0].next_ns, revocations[10].due_ns, "an omitted incident still limits its predecessor");
    for (size_t i = 1; i < INCIDENTS_MAX; i++) {
        expect_eq(incidents[i].first, 10 * (i + 5));
        expect_eq(incidents[i].lag_ns, MS);
    }
}

Test(incidents, a_list_of_reports_is_shortened_only_between_reports)
{
    json_t *reports = json_pack("[s,s,s]", "election", "node 1 unreachable", "node 2 disk slow");
    for (size_t length_max = 0; length_max < 50; length_max++) {
        json_t *text = incidents_join_reports(reports, length_max);
        const char *expected = length_max < 28   ? "election and 2 more"
                               : length_max < 46 ? "election, node 1 unreachable and 1 more"
                                                 : "election, node 1 unreachable, node 2 disk slow";
        expect_str_eq(json_string_value(text), expected);
        json_decref(text);
    }
    json_decref(reports);
}
