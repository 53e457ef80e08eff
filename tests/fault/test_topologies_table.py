"""Tests G11 with default settings for each topology and each fault of topologies.py."""

import pytest

from tests.fault.topologies import FAULTS, TOPOLOGIES, check_failover
from tests.support import namespaces

pytestmark = [
    pytest.mark.isolated(by=namespaces.mounts),
    pytest.mark.usefixtures("default_timing"),
    pytest.mark.long,
    pytest.mark.alone,
    pytest.mark.no_sanitizer,
]


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("topology", TOPOLOGIES)
def test_G11_agents_keep_the_default_lease(topology, fault):
    check_failover(topology, fault, lease_ms=3000)
