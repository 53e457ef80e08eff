"""Tests deadlines and leases while a time service slews the clocks of one process, at chrony's default maximum."""

import time

import pytest

from tests.support.harness import BUILD, LONG_LEASES, Cluster, eventually
from tests.support.point import Point
from tests.support.probe import Probe, end_request

pytestmark = pytest.mark.no_sanitizer

DURATION_S = 4


def slewed(fraction):
    return ["env", f"LD_PRELOAD={BUILD}/tests/fault/libslewed-clock.so", f"SLEW={fraction}"]


def assert_expires_on_time(cluster, permits, after_first_permit=lambda: None):
    """Only a check that starts after the deadline is judged, so a busy machine cannot fail the test."""
    grant = cluster.request_active(duration_ms=DURATION_S * 1000)
    deadline = time.monotonic() + DURATION_S
    eventually("the grant allows access", lambda: permits(grant))
    after_first_permit()
    time.sleep(max(deadline + DURATION_S / 100 - time.monotonic(), 0))
    assert not permits(grant)


def test_G3_a_slow_clock_of_the_leader_prolongs_no_grant():
    def permits(grant):
        return cluster.grants("proxy1", "Check", subject=grant.subject, resource=grant.resource, action="read").allowed

    with Cluster(nodes=1, places=[("127.0.0.1", slewed(-0.083))]) as cluster:
        assert_expires_on_time(cluster, permits)


def test_G3_a_slow_clock_of_a_disconnected_guard_prolongs_no_grant():
    with Cluster(nodes=1, settings=LONG_LEASES) as cluster, Probe(cluster, "edge", place=slewed(-0.083)) as probe:
        (node,) = cluster.nodes
        probe.wait_deciding()
        assert_expires_on_time(cluster, lambda grant: probe.check(grant)["permit"], node.pause)
        assert probe.status()["state"] == "DECIDING", "the lease has expired, so the deadline was not tested"
        node.resume()


def test_G5_a_fast_clock_of_the_leader_shortens_no_wait_for_a_lease():
    with Cluster(nodes=1, places=[("127.0.0.1", slewed(0.083))]) as cluster:
        grant = cluster.request_active()
        point = Point(cluster, "edge", lease_ms=DURATION_S * 1000).__enter__()
        point.silence()
        response = cluster.stub("operator", "Grants").Revoke(end_request(grant), timeout=60)
        assert not point.promised()
        assert response.barrier.lease_expired == 1
