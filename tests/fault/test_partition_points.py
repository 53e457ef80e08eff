"""Tests G5 and G6 under one-way and two-way partitions: between an enforcement point and the nodes, and between a node
and the other nodes. Each real guard and node runs in its own network namespace."""

import time

import pytest

from tests.support import network
from tests.support.harness import IS_LONG, Cluster, eventually
from tests.support.probe import SECOND, WithProbes, figures

pytestmark = [
    pytest.mark.usefixtures("default_timing"),
    pytest.mark.no_sanitizer,
    pytest.mark.slow,
]

LEASE_MS = 2000
# A partitioned node may keep renewing leases until its own lease expires. That lease rests on evidence up to 100 ms old
# (docs/design/leases.md).
NODE_LEASE_MS, EVIDENCE_MS = 500, 100
DIRECTIONS = {"both ways": {}, "outgoing only": {"back": False}, "incoming only": {"there": False}}


class Partition(WithProbes):
    def make_cluster(self):
        """Namespaces 1 to 3 run the nodes, and the others run the guards."""
        self.network = network.Network(6)
        self.addCleanup(self.network.close)
        places = self.network.places
        self.at_nodes, self.at_guards = places[:3], places[3:]
        return Cluster(places=[(place.address, place.command) for place in self.at_nodes])

    def guards(self, nodes_of=lambda i, nodes: [nodes[i]]):
        probes = [
            self.probe(
                f"edge-{i + 1}",
                nodes=nodes_of(i, self.cluster.nodes),
                place=place.command,
                lease_ms=LEASE_MS,
                pause_us=50,
            )
            for i, place in enumerate(self.at_guards)
        ]
        return [probe.wait_deciding() for probe in probes]

    def settle(self, probes, other):
        """Heals the network, and waits until the cluster and the guards have recovered."""
        self.network.heal()
        for node in self.cluster.nodes:
            for user in ("operator", "dev1", "oncall"):
                self.cluster.renew(user, node)
        self.cluster.wait_ready()
        self.cluster.leader()
        for probe in probes:
            denied_ns = probe.slot(other).asked_ns
            probe.wait_permits(other, denied_ns)

    def assert_fails_closed(self, probe, other, cut_ns, most_ms):
        """G6: the guard also denies grants that are not revoked, because it cannot verify them."""
        stale = self.denial(probe, other)
        self.assertEqual(stale["verdict"], "STALE")
        self.assertGreaterEqual(stale["staleness_ms"], LEASE_MS)
        last_ns = probe.slot(other).permit_began_ns - cut_ns
        self.assertLessEqual(last_ns, most_ms * 10**6, f"G6 broken: {probe.name} permitted after its lease")
        return last_ns

    def age(self):
        """Waits until the leader is no longer new. A new leader waits longer for leases to expire, which would hide a
        regular wait that is too short."""
        time.sleep((LEASE_MS + NODE_LEASE_MS + EVIDENCE_MS) * 1.1 / 1000)

    def run_cut(self, probes, lonely, other, some, others, choose_node, most_ms, **directions):
        """Cuts the network, revokes a grant and checks the result. Returns the duration of the revocation and the time
        of the isolated guard's last permit."""
        self.age()
        grant = self.grant(probes)
        cut_ns = self.network.cut(some, others, **directions)
        answer, returned_ns = self.revoke_until_ok(grant, choose_node)
        self.verdicts.revoked(grant, returned_ns, probes)
        last_ns = self.assert_fails_closed(lonely, other, cut_ns, most_ms)
        self.assertGreaterEqual(answer.barrier.lease_expired, 1)
        return returned_ns - cut_ns, last_ns

    def test_G5_G6_a_guard_that_is_partitioned_from_all_nodes_denies(self):
        probes = self.guards()
        other, took, last = self.grant(probes), [], []
        for n, directions in enumerate(DIRECTIONS.values()):
            for i, lonely in enumerate(probes):
                if i != n and not IS_LONG:
                    continue
                took_ns, last_ns = self.run_cut(
                    probes,
                    lonely,
                    other,
                    [self.at_guards[i]],
                    self.at_nodes,
                    lambda: self.cluster.nodes[0],
                    LEASE_MS,
                    **directions,
                )
                took.append(took_ns)
                last.append(last_ns)
                self.settle(probes, other)
        figures(f"a revocation with a guard cut off (lease {LEASE_MS} ms)", took)
        figures("the last permit of a guard that is cut off", last)

    def test_G5_G6_a_node_that_is_partitioned_from_the_other_nodes_makes_its_guard_deny(self):
        probes = self.guards()
        other, took = self.grant(probes), []
        for how, directions in DIRECTIONS.items():
            for is_leader in (False, True):
                leader = self.cluster.leader()
                node = leader if is_leader else next(n for n in self.cluster.nodes if n is not leader)
                i = self.cluster.nodes.index(node)
                rest = [n for n in self.cluster.nodes if n is not node]
                took_ns, _ = self.run_cut(
                    probes,
                    probes[i],
                    other,
                    [self.at_nodes[i]],
                    [p for p in self.at_nodes if p is not self.at_nodes[i]],
                    lambda: rest[0],
                    LEASE_MS + NODE_LEASE_MS + EVIDENCE_MS,
                    **directions,
                )
                took.append(took_ns)
                print(
                    f"{'the leader' if is_leader else 'a follower'} cut off, {how}: {took_ns / 10**6:.0f} ms",
                    flush=True,
                )
                self.settle(probes, other)
        figures(f"a revocation with a node and its guard cut off (lease {LEASE_MS} ms)", took)
        self.cluster.assert_one_history()

    def test_G5_a_guard_leaves_a_partitioned_node_and_decides_again(self):
        probes = self.guards(lambda i, nodes: nodes)
        other = self.grant(probes)
        leader = self.cluster.leader()
        for node in [n for n in self.cluster.nodes if n is not leader] + [leader]:
            i = self.cluster.nodes.index(node)
            grant = self.grant(probes)
            cut_ns = self.network.cut([self.at_nodes[i]], [p for p in self.at_nodes if p is not self.at_nodes[i]])
            answer, returned_ns = self.revoke_until_ok(grant, lambda: self.cluster.nodes[(i + 1) % 3])
            self.verdicts.revoked(grant, returned_ns, probes)
            for probe in probes:
                eventually(
                    f"{probe.name} has left the node",
                    lambda probe=probe: probe.status()["endpoint"] != node.endpoint
                    and probe.status()["state"] == "DECIDING",
                )
            self.assertLessEqual(returned_ns - cut_ns, 60 * SECOND)
            self.settle(probes, other)
