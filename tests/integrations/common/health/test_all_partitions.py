"""Runs the oracle of partitions.py for every combination of cut links, and includes the console in Chromium."""

import pytest

from tests.integrations.common.health.partitions import ALL_CUTS, Partitions, name_cuts
from tests.integrations.console.pages.visitor import Owner

pytestmark = pytest.mark.external


@pytest.fixture(scope="module")
def partitions():
    with Partitions() as partitions, Owner(partitions.cluster, "operator") as console:
        console.go("cluster")
        partitions.consoles = [console]
        yield partitions


@pytest.mark.parametrize("cuts", ALL_CUTS, ids=name_cuts)
def test_all_displays_name_the_same_culprit_through_each_node(partitions, cuts):
    partitions.expect(cuts)
