"""The readiness of each kind of enforcement point includes its resource, and excludes the failures of single users.
test_displays.py compares the other displays with the same faults."""

import os
import unittest.mock

import pytest

from tests.integrations.common.health.deployment import Deployment
from tests.integrations.common.health.faults import RESOURCE_FAULTS
from tests.support.harness import eventually, rounds

READY = 200, "ready\n"


@pytest.fixture(scope="module")
def deployment():
    with Deployment(nodes=1) as deployment:
        yield deployment


def mark_slow(fault):
    """A fault that only a periodic probe detects takes up to 20 s."""
    is_slow = fault.name == "gateway-server-down"
    return pytest.param(fault, id=fault.name, marks=[pytest.mark.long] * is_slow)


@pytest.mark.parametrize("fault", map(mark_slow, RESOURCE_FAULTS))
def test_a_point_that_cannot_serve_is_alive_but_not_ready_and_recovers_without_traffic(deployment, fault):
    (point,) = fault.unready

    def is_reported():
        status, body = deployment.probe(point, "/readyz")
        return status == 503 and fault.reason in body

    with fault.inject(deployment):
        eventually(f"{point} is not ready", is_reported)
        assert deployment.probe(point, "/healthz")[0] == 200
    deployment.wait_ready()


def assert_ready_through_two_probes(deployment, point, fail, count_probes):
    """The second probe starts only after the point has applied the result of the first."""
    enough = count_probes() + 2

    def attempt():
        fail()
        status, body = deployment.probe(point, "/readyz")
        assert (status, body) == READY or "STALE" in body  # A busy machine can make the lease expire.
        return count_probes() >= enough

    eventually("two probes have run", attempt, pause_s=0.5)


def test_a_user_whose_logins_fail_leaves_the_proxy_ready(deployment):
    proxy = deployment.points["orders"]

    def fail():
        with unittest.mock.patch.dict(os.environ, PGOPTIONS="-c timezone=Nowhere"):
            assert proxy.psql("read", "select 1").returncode != 0

    probe = "user=orders_write database=postgres application_name=lapse proxy: readiness"
    with deployment.granted("db/prod/orders"):
        assert_ready_through_two_probes(deployment, "orders", fail, lambda: deployment.orders.log().count(probe))


def test_a_proxy_stays_ready_and_names_the_role_if_only_one_role_fails(deployment):
    proxy = deployment.points["orders"]

    def is_reported():
        proxy.psql("read", "select 1")
        status, body = deployment.probe("orders", "/readyz")
        return status == 200 and "cannot log in as orders_read" in body

    deployment.orders.sql("ALTER ROLE orders_read NOLOGIN")
    with deployment.granted("db/prod/orders"):
        eventually("the proxy reports the role", is_reported, pause_s=0.5)
    deployment.orders.sql("ALTER ROLE orders_read LOGIN")
    deployment.wait_ready()


def test_an_ai_agent_whose_calls_fail_leaves_the_gateway_ready(deployment):
    with deployment.granted("mcp/tickets/*", "call") as grant:

        def fail():
            assert deployment.initialize_mcp("tickets", grant, client="faulty").result is None

        assert_ready_through_two_probes(deployment, "tickets", fail, lambda: deployment.tickets.n_pings)


def test_a_gateway_reports_a_server_that_exits_at_startup_only_if_it_does_so_for_two_ai_agents(deployment):
    script = deployment.files_command.read_text()
    deployment.files_command.write_text("#!/bin/sh\nexit 3\n")
    with deployment.granted("mcp/files/*", "call") as first, deployment.granted(
        "mcp/files/*", "call", "dev2"
    ) as second:
        for _ in range(rounds(3, 20)):
            assert deployment.initialize_mcp("files", first).result is None
        deployment.wait_ready()
        deployment.initialize_mcp("files", second, "dev2")
        reported = (
            200,
            "ready, with a problem: the MCP server fails at startup: the server process exited with code 3\n",
        )
        eventually("the gateway reports the failure", lambda: deployment.probe("files", "/readyz") == reported)
        deployment.files_command.write_text(script)
        assert deployment.initialize_mcp("files", first).result is not None
        deployment.wait_ready()
