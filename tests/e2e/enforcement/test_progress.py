"""Tests `lapse revoke --progress`, which polls the barrier. It must report the same outcome as a revocation that waits
at the node."""

import contextlib
import itertools
import json
import subprocess

import pytest

from tests.support.harness import LAPSE, LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually
from tests.support.point import Point

OUTCOMES = {"ENFORCED": 0, "PENDING": 4, "FAILED": 5, "NOT_ENDED": 7}
numbers = itertools.count()


@pytest.fixture(scope="module")
def cluster():
    with Cluster(settings=LONG_LEASES) as cluster:
        yield cluster


@contextlib.contextmanager
def guarded_grant(cluster, outcome, node=None):
    """Yields a grant whose revocation will have this outcome, and the enforcement point that causes it. Another point
    in the same scope always confirms."""
    name = f"site{next(numbers)}"
    ends = "NOTHING" if outcome == "NOT_ENDED" else "ALWAYS"
    with (
        Point(cluster, f"healthy-{name}", [f"{name}/*"], node=node, lease_ms=60_000),
        Point(cluster, name, [f"{name}/*"], node=node, lease_ms=60_000, ends=ends) as point,
    ):
        grant = cluster.request_active(resource=f"{name}/db")
        eventually("the point has the grant", lambda: grant.id in point.grants)
        point.enforces = outcome != "PENDING"
        if outcome == "FAILED":
            point.fail(grant, "the process does not exit")
            eventually("the failure is committed", point.is_reported)
        yield grant, point


@pytest.mark.parametrize("outcome", OUTCOMES)
@pytest.mark.parametrize("form", ["operator", "requester", "bulk"])
def test_G5_progress_exits_with_the_code_of_the_outcome(cluster, form, outcome):
    with guarded_grant(cluster, outcome) as (grant, point):
        selection = ["--resource", grant.resource] if form == "bulk" else [grant.id]
        timeout = "2s" if outcome == "PENDING" else f"{WAIT_TIMEOUT_S}s"
        command = "revoke", *selection, "--progress", "--timeout", timeout, "--output", "json"
        done = cluster.lapse("dev1" if form == "requester" else "operator", *command, code=OUTCOMES[outcome])
        eventually("the point has received the revocation", lambda: grant.id not in point.grants)
    assert done.stderr.startswith("committed at revision ")
    if outcome != "PENDING":
        assert json.loads(done.stdout)["barrier"]["outcome"] == f"OUTCOME_{outcome}"
    if outcome != "ENFORCED":
        error = done.stderr[done.stderr.index(outcome.replace("_", " ") + ": revoked at revision ") :]
        assert point.name in error and "healthy" not in error, error


def test_progress_names_the_missing_point_and_survives_the_death_of_the_leader(cluster):
    leader = cluster.leader()
    with guarded_grant(cluster, "PENDING", cluster.followers()[0]) as (grant, point):
        endpoints = ",".join(node.endpoint for node in (leader, *cluster.followers()))
        command = LAPSE, "revoke", grant.id, "--progress", "--timeout", f"{WAIT_TIMEOUT_S}s", "--endpoints", endpoints
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen(command, env=cluster.environment("operator"), text=True, **pipes) as process:
            assert "1 of 2 confirmed\n" in process.stderr
            assert process.stderr.readline().startswith(f"  {point.name}: WAITING, lease expires in at most ")
            leader.kill()
            leader.start()
            cluster.wait_ready()
            assert process.poll() is None
            point.enforces = True
            point.acknowledge()
            assert process.stderr.read() == "2 of 2 confirmed\n"
            assert process.wait() == 0


def test_progress_until_received_does_not_wait_for_the_sessions(cluster):
    with guarded_grant(cluster, "PENDING") as (grant, point):
        cluster.lapse("operator", "revoke", grant.id, "--progress", "--until", "received")
        assert grant.id not in point.grants
        cluster.lapse("operator", "barrier", grant.id, code=4)


@pytest.mark.parametrize("outcome", OUTCOMES)
def test_G5_progress_has_the_same_exit_code_if_the_caller_cannot_read_the_barrier(cluster, outcome):
    """A locked user may still revoke their own grant, but may read nothing."""
    with guarded_grant(cluster, outcome) as (grant, _):
        timeout = "2s" if outcome == "PENDING" else f"{WAIT_TIMEOUT_S}s"
        cluster.lapse("operator", "lock", "subject", grant.subject, "--reason", "test", "--until", "committed")
        try:
            cluster.lapse("dev1", "revoke", grant.id, "--progress", "--timeout", timeout, code=OUTCOMES[outcome])
        finally:
            cluster.lapse("operator", "unlock", f"subject:{grant.subject}")
