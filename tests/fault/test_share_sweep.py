"""Checks that no method lets one caller take more than its share of a node (docs/internals/testing.md#fair-shares)."""

import itertools

import pytest

from tests.fault.flood import BEHAVIOURS
from tests.fault.share_sweep import DIMENSIONS, NEWCOMER, ORDINARY, Case, list_cases, list_targets, open_share_sweep
from tests.support import namespaces

pytestmark = [
    pytest.mark.alone,
    pytest.mark.slow,
    pytest.mark.no_sanitizer,
    pytest.mark.isolated(by=namespaces.mounts),
    pytest.mark.users(
        {"proxy2": "workload/proxy2", ORDINARY: f"user/{ORDINARY}", NEWCOMER: f"user/{NEWCOMER}"},
        roles={"proxy2": ["enforcer"], ORDINARY: ["requester"], NEWCOMER: ["requester"]},
    ),
]

SAMPLE = [
    Case("/openapi.json", "never-read", "locked", "smallest", "json", "duplicate", "small"),
    Case("Grants/Get", "never-finish", "no-role", "largest", "json", "duplicate", "small"),
    Case("Audit/Query", "read", "requester", "largest", "grpc", "duplicate", "small"),
    Case("Grants/Check", "reconnect", "requester", "smallest", "grpc", "duplicate", "small"),
    Case("Grants/Request", "read", "requester", "largest", "grpc", "distinct", "small"),
    Case("Grants/Request", "read", "ordinary", "largest", "grpc", "distinct", "small"),
    Case("Grants/Revoke", "read", "locked", "largest", "grpc", "duplicate", "full"),
]


@pytest.fixture(scope="module")
def shares(request):
    """Prepares only the methods of the selected tests."""
    selected = [item.callspec.params for item in request.session.items if "shares" in item.fixturenames]
    with open_share_sweep(sorted({each.get("method") or each["case"].method for each in selected})) as opened:
        yield opened


def name_case(method):
    return method.strip("/").replace("/", ".")


def test_the_cases_have_every_pair_of_values():
    cases = [case for method in list_targets() for case in list_cases(method)]
    dimensions = list(enumerate([list_targets(), BEHAVIOURS, *DIMENSIONS.values()]))
    for (i, first), (k, second) in itertools.combinations(dimensions, 2):
        assert {(case[i], case[k]) for case in cases} == set(itertools.product(first, second))
    assert {case.method for case in SAMPLE} <= set(list_targets())


@pytest.mark.parametrize("case", SAMPLE, ids=lambda case: name_case(case.method))
def test_G8_no_flood_of_the_sample_disturbs_other_principals(shares, case):
    shares.run_case(case)


@pytest.mark.enumeration
@pytest.mark.parametrize("method", list_targets(), ids=name_case)
def test_G8_no_flood_disturbs_other_principals(shares, method):
    cases = list_cases(method)
    # A requester reaches the most code, so its methods also get the flood with the most output and the most input.
    if method in shares.requester_methods:
        cases.append(Case(method, "never-read", "requester", "smallest", "json", "distinct", "small"))
        cases.append(Case(method, "read", "requester", "largest", "grpc", "distinct", "small"))
    for case in sorted(cases, key=lambda case: (case.disk == "full") != (shares.disk / "filler").exists()):
        shares.run_case(case)
