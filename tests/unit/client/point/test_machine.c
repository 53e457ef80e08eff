/* Tests how an enforcement point distinguishes a reboot from a replica. tests/e2e/agent/test_replicas.py has the
 * effect on exposures. */
#include "base/check.h"
#include "client/point/machine.h"
#include "tests/unit/unit.h"

Test(point_machine, only_other_hardware_under_another_kernel_is_another_machine)
{
    static const struct {
        struct point_machine recorded, own;
        bool differs;
    } cases[] = {
        {{"boot1", "aa bb"}, {"boot2", "bb aa"}, false}, {{"boot1", "aa"}, {"boot2", "aa bb"}, false},
        {{"boot1", "aa bb"}, {"boot2", "bb"}, false},    {{"boot1", ""}, {"boot2", ""}, false},
        {{"boot1", ""}, {"boot2", "aa"}, false},         {{"boot1", "aa"}, {"boot1", "bb"}, false},
        {{"boot1", "aa"}, {"boot2", "bb"}, true},        {{"boot1", "aa cc"}, {"boot2", "bb cc"}, true},
        {{"boot1", "aa"}, {"boot2", ""}, true},          {{"", "aa"}, {"", "bb"}, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_eq(point_machine_differs(&cases[i].recorded, &cases[i].own), cases[i].differs, "case %zu", i);
}
