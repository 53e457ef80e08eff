"""Upgrades clusters that release 0.6.0 has created. Only a cluster whose current feature level is 2 stops a node.

upgrade.sh sets LAPSE_OLDER_BUILD and LAPSE_PREVIOUS_BUILD to the build directories of 0.6.0 and 0.7.0."""

import os
import pathlib
import signal
import unittest
import unittest.mock

import pytest

from tests.support import harness
from tests.support.harness import BUILD, LAPSED, Cluster, Node, eventually, free_ports, run

pytestmark = pytest.mark.external


def use_programs(build):
    return unittest.mock.patch.multiple(harness, LAPSED=build / "node/lapsed", LAPSE=build / "client/lapse")


def list_snapshots(node):
    return sorted(node.dir.glob("*.snapshot"))


def start(node, build):
    if node.process is not None:
        assert node.kill(signal.SIGTERM) == 0
    node.program = build / "node/lapsed"
    node.start()


class OlderClusters(unittest.TestCase):
    def setUp(self):
        """Creates a cluster with an active and a revoked grant, and upgrades its nodes to 0.7.0."""
        older, self.previous = (pathlib.Path(os.environ[f"LAPSE_{name}_BUILD"]) for name in ("OLDER", "PREVIOUS"))
        with use_programs(older):
            self.cluster = cluster = self.enterContext(Cluster())
        self.nodes = cluster.nodes
        self.assertEqual(cluster.status(self.nodes[0]).version, "0.6.0")
        cluster.request_active(resource="db/kept", duration_ms=3_600_000)
        self.grant_and_revoke()
        self.install(self.previous, level=2)

    def grant_and_revoke(self):
        grant = self.cluster.request_active(self.cluster.alive()[0], resource="db/revoked")
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "done")

    def assert_serving(self, level):
        """All running nodes must accept writes, have one digest, and allow only the active grant."""
        cluster = self.cluster
        for node in cluster.alive():
            eventually(f"node {node.id} is ready", node.is_ready)
            cluster.renew("operator", node)
        self.grant_and_revoke()
        self.assertEqual(cluster.assert_one_history().level, level)
        for node in cluster.alive():
            for resource, code in ("db/kept", 0), ("db/revoked", 2):
                cluster.output("operator", "check", "user:dev1", resource, "read", node=node, code=code)

    def install(self, build, level):
        for node in self.nodes:
            start(node, build)
            self.assert_serving(level)

    def raise_level(self, build):
        with use_programs(build):
            self.cluster.lapse("operator", "cluster", "status", "--voters", len(self.cluster.alive()))
            self.cluster.lapse("operator", "cluster", "upgrade")

    def wait_snapshot(self, node, earlier=()):
        eventually(f"node {node.id} has a new snapshot", lambda: set(list_snapshots(node)) - set(earlier))

    def assert_stopped(self, node):
        self.assertEqual(node.wait_exit(), os.EX_CONFIG)
        self.assertIn("the cluster is at feature level 2, but this release requires level 3", node.log())
        self.assertEqual(list_snapshots(node), [])

    def test_a_raised_cluster_without_a_snapshot_is_upgraded_and_rolled_back(self):
        self.raise_level(self.previous)
        self.assertEqual([list_snapshots(node) for node in self.nodes], [[], [], []])
        self.install(BUILD, level=3)
        for node in self.nodes:
            self.wait_snapshot(node)
        snapshots = [list_snapshots(node) for node in self.nodes]
        self.install(self.previous, level=3)
        self.install(BUILD, level=3)
        self.assertEqual([list_snapshots(node) for node in self.nodes], snapshots)
        self.raise_level(BUILD)
        for node, earlier in zip(self.nodes, snapshots):
            self.wait_snapshot(node, earlier)
        self.install(BUILD, level=4)

    def test_a_lagging_and_an_empty_node_wait_for_the_current_level(self):
        cluster = self.cluster
        cluster.lapse("operator", "cluster", "status", "--voters", 3)
        lagging = cluster.followers()[0]
        cluster_id = cluster.status(lagging).cluster
        lagging.kill()
        for _ in range(300):  # The node needs several iterations to apply these entries of level 2.
            cluster.request_active(cluster.alive()[0], resource="db/other")
        self.raise_level(self.previous)
        others = cluster.alive()
        for node in others:
            node.kill()

        empty = Node(cluster, 4, free_ports(3))
        cluster.pki.issue("node4", "lapse/node/4", [empty.host])
        run(LAPSED, "join", "--cluster", cluster_id, "--node-id", 4, "--data-dir", empty.dir)
        empty.place = ["env", f"LAPSED_NODE_JOIN={cluster.members}"]
        self.nodes.append(empty)
        for node in lagging, empty:
            node.log_path.unlink(missing_ok=True)
            start(node, BUILD)
        for node in lagging, empty:
            eventually(f"node {node.id} waits for a quorum", lambda: not node.is_ready() and "no quorum" in node.log())

        for node in others:
            start(node, self.previous)
        eventually("the lagging node is ready", lagging.is_ready)
        cluster.output("operator", "cluster", "add-node", 4, f"{empty.host}:{empty.peer_port}", node=cluster.leader())
        self.assert_serving(level=3)
        for node in lagging, empty:
            self.wait_snapshot(node)

    def test_a_follower_exits_at_level_2_and_the_previous_release_continues(self):
        report = self.cluster.lapse("operator", "cluster", "check", code=None).stdout
        self.assertIn("is at feature level 2, which this release does not support", report)
        follower = self.cluster.followers()[0]
        start(follower, BUILD)
        self.assert_stopped(follower)
        self.assert_serving(level=2)
        start(follower, self.previous)
        self.assert_serving(level=2)

    def test_each_leader_exits_at_level_2_and_the_remedy_works(self):
        def list_exited():
            return [node for node in self.nodes if node.process.poll() is not None]

        for node in self.nodes:
            node.kill(signal.SIGTERM)
        for node in self.nodes:
            start(node, BUILD)
        eventually("no quorum is left", lambda: len(list_exited()) >= 2)
        for node in list_exited():
            self.assert_stopped(node)
        for node in self.cluster.alive():
            self.assertNotEqual(node.http("/readyz")[0], 200)
            node.kill()
        for node in self.nodes:
            start(node, self.previous)
        self.assert_serving(level=2)
        self.raise_level(self.previous)
        self.install(BUILD, level=3)
