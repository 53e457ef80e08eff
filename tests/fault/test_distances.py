"""Tests that commands and enforcement points use the nearest node that has capacity, and return to it.

The packets themselves are delayed, so TCP measures the distance."""

import json
import os
import time
import types

import pytest

from tests.support import namespaces, network
from tests.support.harness import LONG_LEASES, SINGLE_PATH, Cluster, eventually
from tests.support.network import FAR, HERE
from tests.support.probe import WithProbes

pytestmark = pytest.mark.no_sanitizer

WAY_S = 0.06


@pytest.fixture(scope="module", autouse=True)
def distant_address():
    if not os.access("/dev/net/tun", os.R_OK | os.W_OK):
        pytest.skip("requires /dev/net/tun")
    namespaces.require_own_network()
    network.add_distant_address(WAY_S)


class Distances(WithProbes):
    def make_cluster(self):
        return Cluster(
            places=[(HERE, ())] * 3,
            settings={
                **LONG_LEASES,
                **SINGLE_PATH,
                "limits-connections-per-principal": lambda node: 3 if node.id == 3 else 100,
            },
        )

    def seen_from(self, near):
        return [
            types.SimpleNamespace(endpoint=node.endpoint if node is near else f"{FAR}:{node.client_port}")
            for node in self.cluster.nodes
        ]

    def test_clients_use_the_nearest_node_with_capacity(self):
        near = self.cluster.nodes[1]
        endpoints = ",".join(node.endpoint for node in self.seen_from(near))
        answered = [
            json.loads(
                self.cluster.output(
                    "auditor", "cluster", "status", "--stale", "--output", "json", "--endpoints", endpoints
                )
            )["node_id"]
            for _ in range(8)
        ]
        # Allow one exception: a process that is descheduled while it connects may find the connection to the distant
        # node already open, and use it.
        self.assertGreaterEqual(answered.count(str(near.id)), 7, answered)

        near, points = self.cluster.nodes[2], []
        for i in range(3):
            points.append(self.probe(f"edge-{i}", nodes=self.seen_from(near), lease_ms=10000).wait_deciding())
            eventually(
                "the point is connected to the near node", lambda: points[-1].status()["endpoint"] == near.endpoint
            )
        self.assertIn(FAR, self.probe("one-too-many", nodes=self.seen_from(near)).wait_deciding().status()["endpoint"])
        self.assertLessEqual(
            self.cluster.nodes[0].metric("lapse_connections_refused_total"),
            1,
            "a latency measurement must not count as a rejected connection",
        )

    @pytest.mark.long  # This case is slow, because the enforcement point rarely checks for a nearer node.
    def test_a_point_returns_to_the_nearest_node_without_a_denial(self):
        near = self.cluster.followers()[0]
        point = self.probe("edge", nodes=self.seen_from(near), lease_ms=6000).wait_deciding()
        grant = self.grant([point])
        denials = point.slot(grant).denials
        near.kill()
        eventually("the point is connected to a distant node", lambda: FAR in point.status()["endpoint"])
        near.launch()
        eventually(
            "the point has returned to the near node", lambda: point.status()["endpoint"] == near.endpoint, pause_s=0.5
        )
        time.sleep(6)  # The last lease from the distant node expires.
        self.assertEqual((point.slot(grant).denials, point.status()["endpoint"]), (denials, near.endpoint))
