"""Offboardings do not use up the locks, and enforcement points deny all offboarded users."""

import pytest

from tests.support.harness import Cluster, principal
from tests.support.offboardings import UNTHROTTLED, former_user, offboard_many
from tests.support.probe import Probe

pytestmark = pytest.mark.no_sanitizer

OFFBOARDINGS = 4200  # More than the limit of locks.


def verdict(probe, subject):
    return probe.ask("check", subject, "db/prod/orders", "read")["verdict"]


def test_running_and_new_points_deny_more_offboarded_users_than_there_are_locks():
    with Cluster(nodes=1, settings=UNTHROTTLED) as cluster, Probe(cluster, "running") as running:
        running.wait_deciding()
        offboard_many(cluster, range(OFFBOARDINGS))
        cluster.request_active()
        cluster.lapse("operator", "lock", "subject", principal("dev1"), "--reason", "laptop stolen", "--yes")
        with Probe(cluster, "new") as new:
            new.wait_deciding()
            for probe in running, new:
                assert {verdict(probe, former_user(i)) for i in range(OFFBOARDINGS - 1, -1, -13)} == {"LOCKED"}
                assert verdict(probe, principal("dev1")) == "LOCKED"
                assert verdict(probe, former_user(OFFBOARDINGS)) != "LOCKED"
        assert running.ask("status")["registrations"] == 1
