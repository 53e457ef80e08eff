"""A sample of test_all_partitions.py without the console, and a drill of network and Raft faults."""

import contextlib
import json
import re

import pytest

from tests.integrations.common.health.partitions import Partitions, list_culprits, name_cuts, until_passes
from tests.support.harness import BUILD

pytestmark = pytest.mark.no_sanitizer

FOLLOWERS_APART, PORT_BLOCKED = ((2, 3), (3, 2)), ((1, 3), (2, 3))


@pytest.fixture(scope="module")
def partitions(tmp_path_factory):
    switch = tmp_path_factory.mktemp("disk") / "hung"
    with Partitions(("env", f"LD_PRELOAD={BUILD}/tests/fault/libhung-disk.so", f"HUNG_DISK={switch}")) as partitions:
        partitions.disk_switch = switch
        yield partitions


@pytest.mark.parametrize("cuts", [FOLLOWERS_APART, PORT_BLOCKED], ids=name_cuts)
def test_all_displays_name_the_same_culprit_through_each_node(partitions, cuts):
    partitions.expect(cuts)


def test_the_view_of_a_single_follower_is_marked(partitions):
    def assert_marked():
        follower = partitions.cluster.followers()[0]
        status = partitions.read_status(follower.id, "--endpoints", follower.endpoint)
        assert f"only the view of node {follower.id}" in json.dumps(status["findings"])

    until_passes("the status has the notice", assert_marked)


@contextlib.contextmanager
def kill(partitions, node_id):
    partitions.nodes[node_id].kill()
    try:
        yield
    finally:
        partitions.nodes[node_id].launch()


@contextlib.contextmanager
def freeze(partitions, node_id):
    partitions.nodes[node_id].pause()
    try:
        yield
    finally:
        partitions.nodes[node_id].resume()


@contextlib.contextmanager
def hang_disk(partitions, _):
    partitions.disk_switch.touch()
    try:
        partitions.cluster.request_active()
        yield
    finally:
        partitions.disk_switch.unlink()


# The injector, its argument, the only culprit, and a regular expression for the verdict. Node 1 is the leader.
DRILL = {
    "leader-killed": (kill, 1, "node 1", "node 1 is unreachable;"),
    "leader-frozen": (freeze, 1, "node 1", "node 1 (has not responded|is unreachable)"),
    "leader-isolated": (Partitions.cut, ((1, 2), (1, 3), (2, 1), (3, 1)), "node 1", "node 1 is unreachable;"),
    "disk-hung": (hang_disk, 3, "node 3", "node 3 has not completed a sync"),
    "port-blocked": (Partitions.cut, PORT_BLOCKED, "node 3", "node 3 is unreachable;"),
    "outgoing-blocked": (Partitions.cut, ((3, 1), (3, 2)), "node 3", "node 3 cannot connect to node 1"),
    "leader-link-cut": (Partitions.cut, ((1, 3), (3, 1)), "node 3", "unreachable from node 1, but not from node 2"),
    "followers-apart": (Partitions.cut, FOLLOWERS_APART, "link 2-3", "node 2 and node 3 cannot reach each other"),
}


@pytest.mark.long
@pytest.mark.parametrize("fault", DRILL)
def test_drill_ten_consecutive_calls_name_only_the_culprit(partitions, fault):
    inject, argument, culprit, verdict = DRILL[fault]

    def assert_named():
        for _ in range(10):
            status = json.loads(partitions.cluster.output("operator", "cluster", "status", "--output=json"))
            assert re.match(f"degraded: .*{verdict}", status["verdict"])
            assert list_culprits(status["findings"]) == {culprit}

    partitions.settle()
    with inject(partitions, argument):
        until_passes("the status names the culprit", assert_named)
