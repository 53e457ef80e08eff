"""Tests G11 with real processes when the network is interrupted, and when two of five nodes fail together. The leases
are long enough for a busy machine. The simulator checks the same conditions with the default lease."""

import time

import pytest

from tests.support import network
from tests.support.harness import LONG_LEASES, Cluster, eventually
from tests.support.probe import WithProbes

pytestmark = pytest.mark.no_sanitizer

INTERRUPTION_S = 1.5


class WithBystander(WithProbes):
    """Runs each node and one guard in a network namespace. The guard protects a grant that stays valid."""

    n_nodes = 3

    def make_cluster(self):
        self.network = network.Network(self.n_nodes + 1)
        self.addCleanup(self.network.close)
        *self.at_nodes, self.at_guard = self.network.places
        places = [(place.address, place.command) for place in self.at_nodes]
        return Cluster(nodes=self.n_nodes, settings=LONG_LEASES, places=places)

    def start_guard(self, lease_ms):
        """Starts a guard, and opens the bystander's session."""
        self.guard = self.probe("edge", place=self.at_guard.command, lease_ms=lease_ms, pause_us=2000).wait_deciding()
        self.valid, self.doomed = self.grant([self.guard]), self.grant([self.guard])
        self.assertTrue(self.guard.session(self.valid))
        self.started_ns = time.monotonic_ns()

    def assert_available(self, node):
        """Checks that a revocation at `node` is enforced, and that the bystander's access was never interrupted."""
        response, returned_ns = self.revoke_until_ok(self.doomed, lambda: node)
        self.verdicts.revoked(self.doomed, returned_ns, [self.guard])
        self.assertEqual(response.barrier.lease_expired, 0)
        self.guard.wait_permits(self.valid, returned_ns)
        self.assertEqual([each for each in self.guard.changes(self.valid, self.started_ns) if not each["permit"]], [])
        self.assertEqual(self.guard.received("end_session"), [])


class Interruption(WithBystander):
    def test_G11_a_guard_keeps_its_stream_and_its_sessions_through_a_total_interruption(self):
        self.start_guard(lease_ms=60000)
        reconnects = self.guard.status()["reconnects"]
        # The guard is cut off first, and checked before the repair, because a hint about its node would make it move.
        for i, place in reversed(list(enumerate(self.network.places))):
            self.network.cut([place], self.network.places[:i])
        self.assertTrue(self.guard.session(self.valid))  # The report of this session stays unacknowledged.
        time.sleep(INTERRUPTION_S)
        self.assertEqual(self.guard.status()["reconnects"], reconnects)
        self.network.heal()
        self.assert_available(self.cluster.leader())


class CutPath(WithBystander):
    def test_G5_a_revocation_is_enforced_through_the_second_stream_while_the_guard_cannot_reach_its_node(self):
        self.start_guard(lease_ms=60000)
        nodes = self.cluster.nodes
        standby = eventually(
            "the guard has a second stream", lambda: next((n for n in nodes if n.metric("lapse_second_streams")), None)
        )
        self.assertTrue(self.guard.session(self.doomed))
        endpoint = self.guard.status()["endpoint"]
        self.network.cut([self.at_guard], [self.at_nodes[n.id - 1] for n in nodes if n.endpoint == endpoint])
        self.addCleanup(self.network.heal)
        response, returned_ns = self.revoke_until_ok(self.doomed, lambda: standby)
        self.verdicts.revoked(self.doomed, returned_ns, [self.guard])
        self.assertEqual(response.barrier.enforced, 1)
        self.assertEqual(self.guard.status()["endpoint"], endpoint, "the lease has not moved")
        self.assertEqual(len(self.guard.received("end_session")), 1)


class LostMinority(WithBystander):
    n_nodes = 5

    def lose_the_nodes_of_both_connections(self, fail):
        """Calls `fail` with the node of the guard's stream and the node of its standby connection."""
        nodes = self.cluster.nodes
        self.start_guard(lease_ms=12000)
        standby = eventually(
            "the guard has a standby connection",
            lambda: next((node for node in nodes if node.metric("lapse_standby_connections")), None),
        )
        endpoint = self.guard.status()["endpoint"]
        healthy = {node.endpoint: node for node in nodes if node is not standby and node.endpoint != endpoint}
        fail([node for node in nodes if node.endpoint not in healthy])
        self.assert_available(
            eventually("the guard uses a healthy node", lambda: healthy.get(self.guard.status()["endpoint"]))
        )

    def freeze(self, victims):
        for node in victims:
            node.pause()
            self.addCleanup(node.resume)

    def partition(self, victims):
        places = [self.at_nodes[node.id - 1] for node in victims]
        self.network.cut(places, [place for place in self.at_nodes if place not in places])
        self.addCleanup(self.network.heal)

    def test_G11_a_guard_keeps_its_lease_when_two_of_five_nodes_freeze(self):
        self.lose_the_nodes_of_both_connections(self.freeze)

    def test_G11_a_guard_keeps_its_lease_when_two_of_five_nodes_are_partitioned(self):
        self.lose_the_nodes_of_both_connections(self.partition)
