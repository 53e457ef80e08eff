"""Tests nodes that have lost their data directories, and on which automation has repeated `lapsed init`."""

import contextlib
import os
import shutil
import signal

from tests.e2e.agent.restarts import WebProxy, is_closed
from tests.support.harness import LONG_LEASES, Cluster, eventually, principal
from tests.support.network import Network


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
    class WithoutReadyNodes(Cluster):
        def start(self):
            for node in self.nodes:
                node.launch()

    with contextlib.closing(Network(3)) as network:
        network.cut(network.places[:1], network.places[2:])
        with WithoutReadyNodes(places=[(place.address, place.command) for place in network.places]) as cluster:
            assert_empty_node_is_harmless(cluster, network)


def assert_empty_node_is_harmless(cluster, network):
    intact, other, empty = cluster.nodes
    eventually("the cluster has formed", other.is_ready)
    empty.kill()
    shutil.rmtree(empty.dir)
    cluster.init(empty)
    network.heal()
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


def test_G5_reinstalled_nodes_elect_no_leader_while_the_intact_node_is_down():
    with Cluster() as cluster:
        grant = cluster.request_active()
        cluster.assert_one_history()
        intact, *lost = cluster.nodes
        for node in cluster.nodes:
            node.kill()
        for node in lost:
            reinstall(node)
        for node in lost:
            eventually("the log names the missing node", lambda: '"missing_node":1' in node.log())
        endpoints = ",".join(node.endpoint for node in lost)
        lock = "lock", "subject", "user:dev1", "--reason", "left", "--yes", "--timeout", "2s", "--endpoints", endpoints
        assert cluster.lapse("operator", *lock, code=None).returncode != 0

        def explain():
            return cluster.lapse("operator", "cluster", "status", "--endpoints", lost[0].endpoint, code=None).stderr

        eventually("the status has the cause", lambda: "all of its initial members" in explain())
        for node in lost:
            remount(node)
        intact.launch()
        assert_data_is_served(cluster, grant)


def test_G5_an_agent_closes_its_connections_when_all_nodes_were_reinstalled():
    with Cluster(nodes=1, settings=LONG_LEASES) as cluster, WebProxy(cluster) as site:
        client, (node,) = site.open(site.grant()), cluster.nodes
        site.agent.send(signal.SIGSTOP)  # Without its role, the agent would close the connection for that reason.
        reinstall(node)
        cluster.wait_ready()
        cluster.lapse("operator", "cluster", "roles", "set", principal("proxy1"), "enforcer", "--yes")
        site.agent.send(signal.SIGCONT)
        eventually("the agent closes the connection", lambda: is_closed(client))
        assert "the cluster was rolled back" in site.agent.log()
