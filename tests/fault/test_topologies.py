"""Tests agents that cannot reach the addresses that the nodes advertise. The leases are long enough for a busy machine.
test_topologies_table.py runs all topologies and faults with the default lease."""

import contextlib

import pytest

from tests.fault.topologies import SINGLE_NODE_WARNING, TOPOLOGIES, RemoteSite, check_failover
from tests.support import namespaces
from tests.support.agent import Agent
from tests.support.harness import LAPSED, Node, eventually, free_ports, run

pytestmark = [pytest.mark.isolated(by=namespaces.mounts), pytest.mark.no_sanitizer]

LEASE_MS = 12000


@pytest.fixture
def site():
    with contextlib.ExitStack() as stack:
        yield RemoteSite(stack, TOPOLOGIES["nat"])


def start_agent(site, name, seeds, **options):
    agent = site.start(Agent(site.cluster, name, seeds, point=f"lease-ms = {LEASE_MS}", **options))
    agent.wait_for("NO_GRANT")
    return agent


def test_G11_agents_behind_a_passthrough_router_leave_a_frozen_node():
    check_failover("router", "frozen", LEASE_MS)


def test_an_agent_warns_if_only_one_node_is_reachable(site):
    complete = start_agent(site, "complete", site.seeds)
    single = start_agent(site, "single", site.seeds[:1])
    fixed = start_agent(site, "fixed", site.seeds[:1], settings="discover-endpoints = no")
    for agent in single, fixed:
        eventually(f"{agent.name} warns", lambda: SINGLE_NODE_WARNING in agent.log())
    assert [agent.log().count(SINGLE_NODE_WARNING) for agent in (complete, single, fixed)] == [0, 1, 1]


@pytest.mark.long
def test_an_agent_finds_a_new_node_at_the_seed_of_a_removed_node(site):
    cluster = site.cluster
    start_agent(site, "web", site.seeds)
    site.wait_for_streams(cluster.nodes, 1)
    removed = site.find_busiest_node()
    removed.kill()
    cluster.nodes.remove(removed)
    cluster.lapse("operator", "cluster", "remove-node", removed.id)

    added = Node(cluster, 4, [removed.client_port, *free_ports(2)], removed.host, removed.place)
    cluster.pki.issue("node4", "lapse/node/4", [added.host])
    run(LAPSED, "join", "--cluster", cluster.status(cluster.leader()).cluster, "--node-id", 4, "--data-dir", added.dir)
    cluster.settings["node-join"] = cluster.members
    cluster.nodes.append(added.launch())
    cluster.lapse("operator", "cluster", "add-node", 4, f"{added.host}:{added.peer_port}")
    cluster.nodes[0].kill()
    site.wait_for_streams(cluster.alive(), 1)
