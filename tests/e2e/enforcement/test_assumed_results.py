"""A success that depends on a check-only enforcement point reports its assumption."""

import json

import pytest

from tests.support.agent import Agent
from tests.support.harness import LONG_LEASES, Cluster, eventually

ASSUMED = "Assumed, not verified"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1, settings=LONG_LEASES) as cluster:
        agent = cluster.agent = Agent(
            cluster, "checks", cluster.nodes, point="termination = none\nlease-ms = 60000"
        ).start()
        yield cluster
        agent.stop()


def lock(cluster, kind, name, *flags):
    return cluster.lapse("operator", "lock", kind, name, "--reason", "laptop lost", "--yes", *flags)


def test_G5_a_lock_is_assumed_only_in_the_scope_of_a_check_only_point(cluster):
    assert ASSUMED in lock(cluster, "resource", "db/old/*").stdout
    assert ASSUMED not in lock(cluster, "resource", "web/old/*").stdout

    done = lock(cluster, "resource", "db/older/*", "--output", "json")
    barrier = json.loads(done.stdout)["barrier"]
    assert barrier["assumed"] is True and ASSUMED in done.stderr
    assert ASSUMED in cluster.output("operator", "barrier", barrier["id"])


def test_G9_the_evidence_of_an_ended_grant_names_the_check_only_point(cluster):
    def list_assumptions(resource):
        grant = cluster.request_active(resource=resource, duration_ms=3_600_000)
        eventually("the agent has decided", lambda: cluster.agent.verdict(resource) in ("ALLOWS", "OUT_OF_SCOPE"))
        cluster.lapse("dev1", "drop", grant.id)
        return [line for line in cluster.output("auditor", "evidence", grant.id).splitlines() if "ASSUMED" in line]

    assert "checks only checks new access" in list_assumptions("db/prod/orders")[0]
    assert list_assumptions("web/reports") == []
