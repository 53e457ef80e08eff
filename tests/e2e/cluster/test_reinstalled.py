"""Tests nodes that have lost their data directories, and on which automation has repeated `lapsed init`."""

import os
import shutil

from tests.support.harness import Cluster, eventually


def reinstall(node):
    """Restarts the node with a new directory, as if its disk had not been mounted."""
    if node.process is not None:
        node.kill()
    node.dir.rename(node.dir.with_suffix(".original"))
    node.cluster.init(node)
    node.launch()


def remount(node):
    if node.process is not None:
        node.kill()
    shutil.rmtree(node.dir)
    node.dir.with_suffix(".original").rename(node.dir)
    node.log_path.unlink()
    node.launch()


def wait_for_refusal(node, by):
    refusal = f"node {by.id} refused the connection: node {node.id} has a different data directory"
    eventually(f"node {by.id} rejects node {node.id}", lambda: refusal in node.log())


def assert_data_is_served(cluster, grant):
    cluster.wait_ready()  # This fails if a node has exited.
    assert "ACTIVE" in cluster.output("dev1", "get", grant.id)


def test_G1_reinstalled_nodes_stop_and_cannot_stop_the_intact_node():
    with Cluster() as cluster:
        grant = cluster.request_active()
        cluster.assert_one_history()
        intact, *lost = cluster.nodes
        eventually("the intact node has recorded its peers", lambda: intact.metric("lapse_peers_up") == 2)
        for node in lost:
            node.kill()
        for node in lost:
            reinstall(node)
        for node in lost:
            assert node.wait_exit() == os.EX_CONFIG
            assert "this data directory was recreated" in node.log() and "lapsed recover" in node.log()
            assert node.launch().wait_exit() == os.EX_CONFIG
        for node in lost:
            remount(node)
        assert_data_is_served(cluster, grant)

        # All nodes start empty, and record each other's new directories. Their log becomes the longer one.
        n_entries = cluster.assert_one_history().applied_index
        for node in cluster.nodes:
            node.kill()
            cluster.renew("operator", node)
        for node in cluster.nodes:
            reinstall(node)
        for i in range(2 * n_entries):
            cluster.call("operator", "Cluster", "SetRoles", binding={"member": f"user:dev{i}", "roles": ["requester"]})
        eventually("all nodes are connected", lambda: all(node.metric("lapse_peers_up") == 2 for node in lost))
        remount(intact)
        for node in lost:
            wait_for_refusal(intact, by=node)
        for node in lost:
            remount(node)
        assert_data_is_served(cluster, grant)


def test_an_empty_node_cannot_stop_an_intact_node_that_has_no_record_of_it():
    class WithoutThirdNode(Cluster):
        def start(self):
            for node in self.nodes[:2]:
                node.launch()

    with WithoutThirdNode() as cluster:
        intact, other, empty = cluster.nodes
        for i in range(20):
            cluster.call("operator", "Cluster", "SetRoles", binding={"member": f"user:dev{i}", "roles": ["requester"]})
        other.kill()
        reinstall(intact)
        empty.launch()
        eventually("the empty node has recorded the wrong directory", lambda: empty.metric("lapse_peers_up") == 1)
        remount(intact)
        wait_for_refusal(intact, by=empty)
        empty.kill()
        other.launch()
        eventually("the intact node is ready", intact.is_ready)
