/* Tests which members a recertification campaign reviews. A member that is a name prefix is reviewed only if the
 * campaign covers every name that the prefix can match. */

#include "base/check.h"
#include "proto/policy/eligibility.h"
#include "tests/unit/unit.h"

static bool is_covered(const char *members, const char *member)
{
    struct eligibility eligibility = {.member = slice_str(member), .resources = {slice_str("db/*")}, .n_resources = 1};
    struct campaign campaign = {.members = {slice_str(members)}, .n_members = 1};
    return campaign_covers(&campaign, &eligibility);
}

Test(store_campaigns, a_prefix_is_in_scope_only_if_all_its_matches_are)
{
    static const struct {
        const char *members, *member;
        bool taken;
    } cases[] = {
        {"user:*", "user:dev*", true},
        {"user:dev*", "user:dev*", true},
        {"user:dev1*", "user:dev*", false},
        {"user:dev", "user:dev*", false},
        {"user:dev2*", "user:dev1*", false},
        {"spiffe://example.org/host/*", "user:dev*", false},
        {"user:*", "user*", false}, /* also matches "users:..." */
        {"user:*", "user:dev1*", true},
        {"user:dev*", "user:dev1*", true},
        {"user:*", "spiffe://example.org/*", false}, /* also matches hosts */
        {"user:dev*", "user:dev*", true},
        {"user:dev*", "user:dev1", true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_eq(is_covered(cases[i].members, cases[i].member), cases[i].taken, "%s, %s", cases[i].members,
                  cases[i].member);
}
