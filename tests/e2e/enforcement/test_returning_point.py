"""Tests G5 and G9 for an enforcement point that returns after the cluster has forgotten its instance."""

import unittest

import pytest

from tests.support.harness import FAKETIME, LONG_LEASES, eventually
from tests.support.probe import WithProbes
from tests.support.rebooting_cluster import RebootingCluster

pytestmark = pytest.mark.no_sanitizer

HOUR_MS = 3_600_000


@unittest.skipUnless(FAKETIME, "faketime is not installed")
class ReturningPoint(WithProbes):
    def make_cluster(self):
        return RebootingCluster(nodes=1, settings=LONG_LEASES)

    def list(self, what):
        return getattr(self.cluster.call("operator", "Enforcement", f"List{what.title()}"), what)

    def test_G5_a_forgotten_point_returns_as_a_new_instance_and_reports_its_sessions(self):
        cluster = self.cluster
        probe = self.probe("edge", ends="sessions", lease_ms=4000).wait_deciding()
        bystander, revoked = (self.grant([probe], duration_ms=8 * HOUR_MS) for _ in range(2))
        self.assertTrue(probe.session(bystander))
        eventually("the session is recorded", lambda: self.list("sessions"))
        (before,) = self.list("points")

        # The restart closes the stream, so the point never receives the end of its instance.
        probe.pause()
        cluster.reboot("+0")
        cluster.lapse("operator", "revoke", revoked.id, "--reason", "incident", code=7)
        cluster.reboot("+2h")
        for _ in range(10):  # Each command removes a few expired request keys and receipts.
            cluster.request_active(resource="web/other")
        self.assertEqual((len(self.list("exposures")), len(self.list("sessions"))), (1, 0))

        resumed_ns = probe.resume()
        probe.wait_permits(bystander, resumed_ns)
        self.assertFalse(probe.permits_since(revoked, resumed_ns), "G5: the point decided from its old cache")
        (after,) = self.list("points")
        self.assertNotEqual(after.instance, before.instance)
        eventually("the point's report resolves its exposure", lambda: not self.list("exposures"))
        eventually("the session is recorded again", lambda: self.list("sessions"))
        self.assertEqual(probe.status()["sessions"], 1, "the bystander's session was terminated")
