"""Tests the rollback of an agent with connections.ports (docs/operations/upgrade.md, "Roll back").

upgrade.sh builds the previous release, and sets LAPSE_PREVIOUS_BUILD to its build directory."""

import contextlib
import os
import pathlib
import signal
import unittest.mock

import pytest

from tests.support import harness
from tests.support.harness import BUILD, Cluster, eventually, free_ports
from tests.support.proxies import Process, fetch

pytestmark = pytest.mark.external


def create_previous_cluster(previous):
    """Returns a cluster with one node of the previous release."""
    previous_programs = unittest.mock.patch.object(harness, "LAPSED", previous / "node/lapsed")
    with previous_programs:
        cluster = Cluster(nodes=1)
    cluster.make = previous_programs(cluster.make)
    return cluster


def write_agent_config(cluster, http_port, proxy_port):
    certificate, key, ca = cluster.pki.files("proxy1")
    path = cluster.dir / "agent.conf"
    path.write_text(
        f"""
[cluster]
endpoints = {cluster.nodes[0].endpoint}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = web1
scope = web/*
state-directory = {cluster.dir / "agent"}
[http]
listen = 127.0.0.1:{http_port}
proxy = haproxy
[connections]
ports = {proxy_port}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = web/${{path}}
action = read
"""
    )
    return path


def test_the_previous_agent_resolves_the_exposure_of_an_agent_that_stopped_without_a_cluster():
    if harness.run("capsh", "--has-p=cap_net_admin", check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    previous = pathlib.Path(os.environ["LAPSE_PREVIOUS_BUILD"])
    with create_previous_cluster(previous) as cluster, contextlib.ExitStack() as cleanup:
        http_port, proxy_port = free_ports(2)
        config = write_agent_config(cluster, http_port, proxy_port)

        def start_agent(build):
            agent = Process("agent", cluster.dir, build / "client/lapse", "agent", "--config", config).start()
            cleanup.callback(agent.stop)
            eventually("the agent is ready", lambda: fetch(http_port, "/readyz")[0] == 200)
            return agent

        grant = cluster.request_active(resource="web/chat", actions=["read"])
        agent = start_agent(BUILD)
        (node,) = cluster.nodes
        node.kill(signal.SIGTERM)
        assert agent.stop() == 0  # The agent cannot deregister, so its successor must verify its connections.
        node.start()
        cluster.wait_ready()
        cluster.renew("operator", node)

        start_agent(previous)
        cluster.wait_replaced("web1")
        eventually("the previous agent resolves the exposure", lambda: not cluster.exposures("web1"))
        cluster.lapse("oncall", "revoke", grant.id, "--reason", "no longer needed")
