"""Runs the cases of tests/fault/planned_changes.py that need the previous release, built in LAPSE_PREVIOUS_BUILD."""

import os
import pathlib

import pytest

from tests.fault.planned_changes import check_case, list_pairwise_cases

pytestmark = pytest.mark.external

CASES = {case for case in list_pairwise_cases() if case.needs_previous_release}


@pytest.mark.parametrize("case", sorted(CASES), ids=str)
def test_a_change_is_accepted_exactly_if_it_is_harmless(case):
    check_case(case, pathlib.Path(os.environ["LAPSE_PREVIOUS_BUILD"], "node/lapsed"))
