"""Tests the upgrade and the rollback of an agent (docs/operations/upgrade.md).

upgrade.sh builds the previous release, and sets LAPSE_PREVIOUS_BUILD to its build directory."""

import contextlib
import os
import pathlib
import signal
import unittest.mock

import pytest

from tests.e2e.agent.restarts import AGENT, Program, WebProxy, is_closed
from tests.e2e.agent.test_restart import assert_supervised, commit, wait_enforced, wait_failed
from tests.support import harness
from tests.support.harness import BUILD, Cluster, eventually, free_ports
from tests.support.proxies import Process, fetch

pytestmark = pytest.mark.external


@pytest.fixture(scope="module")
def previous():
    if harness.run("capsh", "--has-p=cap_net_admin", check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    return pathlib.Path(os.environ["LAPSE_PREVIOUS_BUILD"])


@pytest.fixture(scope="module")
def previous_agent(previous):
    return previous / AGENT.relative_to(BUILD)


@pytest.fixture(scope="module")
def cluster(previous):
    with create_previous_cluster(previous, settings=harness.LONG_LEASES) as started:
        yield started


def create_previous_cluster(previous, **options):
    """Returns a cluster with one node of the previous release."""
    previous_programs = unittest.mock.patch.object(harness, "LAPSED", previous / "node/lapsed")
    with previous_programs:
        cluster = Cluster(nodes=1, **options)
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


def test_the_previous_agent_resolves_the_exposure_of_an_agent_that_stopped_without_a_cluster(previous):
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


def restart_as(site, release, message="kept_sessions="):
    site.install_release(release)
    site.restart(message)


@pytest.mark.parametrize("kind", [WebProxy, Program])
def test_G11_sessions_survive_an_upgrade_and_a_rollback_that_each_add_a_pattern(cluster, previous_agent, kind):
    with kind(cluster, release=previous_agent) as site:
        grant, other = site.grant(), site.grant()
        client, bystander = site.open(grant), site.open(other)
        for number, release in enumerate([AGENT, previous_agent, AGENT]):
            site.configure({"lease-ms": f"scope = {site.name}-{number}/*\nlease-ms"})
            restart_as(site, release, "kept_sessions=2 ")
        assert_supervised(cluster, grant, client)
        assert not is_closed(bystander)


def upgrade_to_another_scope(site):
    with site.restarting("between"):  # The previous agent has already checked the configuration.
        site.configure({f"{site.name}/*": "elsewhere/*"})
    eventually("the successor refuses the table", lambda: "removed from point.scope" in site.agent.log())


def test_G5_an_upgrade_that_removes_a_pattern_closes_the_sessions(cluster, previous_agent):
    with WebProxy(cluster, release=previous_agent) as site:
        client = site.open(site.grant())
        upgrade_to_another_scope(site)
        eventually("the successor resets the connection", lambda: is_closed(client))


def test_G5_an_upgrade_keeps_the_exposure_of_a_session_from_a_removed_pattern(cluster, previous_agent):
    with Program(cluster, release=previous_agent) as site:
        grant = site.grant()
        client = site.open(grant)
        site.obeys.clear()
        upgrade_to_another_scope(site)
        site.wait_ready()
        site.configure({"elsewhere/*": f"elsewhere/*\nscope = {site.name}/*"})
        restart_as(site, AGENT, "listening for checks")
        site.wait_ready()
        # This barrier completes after the successor's first reports.
        cluster.lapse("operator", "revoke", site.grant().id, "--reason", "laptop lost", code=None)
        barrier = commit(cluster, "revoke", grant.id)
        wait_failed(cluster, barrier, client)
        site.reconnect()
        wait_enforced(cluster, barrier, client)


def test_G5_a_previous_node_fails_only_the_lock_of_a_presenter_at_a_restarting_agent(cluster):
    with WebProxy(cluster) as site:
        presenter = f"{harness.spiffe_id('oncall')}-{site.name}"
        client = site.open(site.grant(), spiffe_id=presenter)
        with site.restarting("between"):
            cluster.lapse("operator", "offboard", f"user:leaver-{site.name}", "--reason", "left", "--yes")
            barrier = commit(cluster, "lock", "subject", presenter, "--yes")
            wait_failed(cluster, barrier, client)
        wait_enforced(cluster, barrier, client)
