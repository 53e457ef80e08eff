"""Tests each planned change with each fault (planned_changes.py). A sample runs by default, and all pairs of dimensions
with -m enumeration. The suite "upgrade" has the cases that need the previous release."""

import pytest

from tests.fault.planned_changes import Case, check_case, list_pairwise_cases

pytestmark = pytest.mark.no_sanitizer

SAMPLE = [
    Case("remove-node", "one_way", 3, "leader"),
    Case("set-address", "none", 2, "healthy"),
    Case("status", "hung", 3, "all"),
]
# These results depend on more than two dimensions.
BOUNDARIES = [
    Case("add-node", "only_leader", 3, "faulty"),
    Case("remove-node", "dead", 4, "leader"),
    Case("remove-node", "dead+hung", 5, "faulty"),
    Case("remove-node", "hung", 2, "faulty"),
    Case("remove-node", "none", 2, "leader"),
    Case("set-address", "dead", 3, "faulty"),
    Case("sigterm", "only_leader", 5, "leader"),
    Case("status", "dead", 4, "all"),
    Case("status", "dead", 5, "all"),
    Case("transfer", "only_leader", 4, "faulty"),
    Case("transfer", "replaying", 3, "faulty"),
]
PAIRWISE = [case for case in list_pairwise_cases() if not case.needs_previous_release]


@pytest.mark.parametrize("case", SAMPLE, ids=str)
def test_G11_a_harmful_change_is_refused(case):
    check_case(case)


@pytest.mark.enumeration
@pytest.mark.parametrize("case", sorted({*PAIRWISE, *BOUNDARIES}), ids=str)
def test_G11_a_change_is_accepted_exactly_if_it_is_harmless(case):
    check_case(case)
