"""Tests G3 after all machines have rebooted with wrong clocks. Access is denied while the time is unverified, and
cluster time is then corrected."""
import time
import unittest

import pytest

from tests.support.harness import FAKETIME, eventually, grpc, messages, principal, set_clock
from tests.support.rebooting_cluster import RebootingCluster

pytestmark = pytest.mark.no_sanitizer

HOUR_S = 3600
DAY_S = 24 * HOUR_S


class Machines(RebootingCluster):
    def check(self):
        return self.grants("proxy1", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read")

    def ahead_s(self):
        return self.status(self.nodes[0]).time_ms / 1000 - time.time()

    def slow_s(self):
        """Returns the number of seconds by which cluster time is known to be ahead."""
        status = self.status(self.leader())
        return max(0, status.cluster_time.slow_until_ms - status.time_ms) / 1000

    def set_time(self, off_s=0, **grants):
        self.call("operator", "Cluster", "SetTime", time_ms=int((time.time() + off_s) * 1000), **grants)


@unittest.skipUnless(FAKETIME, "faketime is not installed")
class WrongClocks(unittest.TestCase):
    def test_G3_never_late_slow_clocks_deny_all_access_until_they_are_corrected(self):
        with Machines() as cluster:
            revoked, kept = cluster.request_active(), cluster.request_active()
            cluster.reboot("-1d")
            self.assertTrue(cluster.status(cluster.nodes[0]).cluster_time.unverified)
            self.assertRegex(
                cluster.lapse("operator", "cluster", "check", code=1).stdout, "FAILED +clock .* is unverified"
            )
            self.assertEqual((cluster.check().allowed, cluster.check().verdict), (False, "LOCKED"))
            with self.assertRaises(grpc.RpcError) as suspended:
                next(cluster.watch("proxy1", snapshot=True))
            self.assertEqual(suspended.exception.code(), grpc.StatusCode.UNAVAILABLE)
            self.assertIn("time is unverified", suspended.exception.details())
            self.assertTrue(next(cluster.watch("operator")).HasField("created"))
            cluster.grants("operator", "Revoke", grant_id=revoked.id, reason="left")
            with self.assertRaises(grpc.RpcError) as refused:
                cluster.request_active()
            self.assertIn("cluster time is unverified", refused.exception.details())
            eventually(
                "the status explains why enforcement points deny all access",
                lambda: any(
                    "deny all access: cluster time is unverified" in finding.summary
                    for finding in cluster.status(cluster.nodes[0]).findings
                ),
            )

            set_clock(cluster.clock, "+0")
            eventually("the active grant allows access again", lambda: cluster.check().allowed)
            self.assertEqual(cluster.check().grant.id, kept.id)
            self.assertLess(abs(cluster.ahead_s()), 5)

            # Only the leader accepts the time, so the command must find it.
            endpoints = ",".join(node.endpoint for node in [*cluster.followers(), cluster.leader()])
            an_hour_ago = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - HOUR_S))
            cluster.lapse("operator", "cluster", "set-time", an_hour_ago, "--keep-grants", "--endpoints", endpoints)
            self.assertAlmostEqual(cluster.slow_s(), HOUR_S, delta=10)
            cluster.assert_one_history()

    def test_G7_no_enforcer_can_watch_while_the_time_is_unverified(self):
        with Machines(nodes=1) as cluster:
            roles = "enforcer", "approver", "operator", "auditor"
            cluster.lapse("operator", "cluster", "roles", "set", principal("dev2"), *roles, "--yes")
            grant = cluster.request_active()
            cluster.reboot("-1d")
            self.assertFalse(cluster.check().allowed)
            with self.assertRaises(grpc.RpcError) as refused:
                next(cluster.watch("dev2", snapshot=True))
            self.assertEqual(refused.exception.code(), grpc.StatusCode.UNAVAILABLE)
            for user in "operator", "auditor", "oncall", "dev1":
                self.assertIn(grant.id, cluster.output(user, "watch", "--snapshot", "--limit", "0", "--output", "json"))

            set_clock(cluster.clock, "+0")
            eventually("the grant allows access again", lambda: cluster.check().allowed)
            self.assertTrue(next(cluster.watch("dev2")).HasField("created"))

    def test_G3_never_late_an_outage_counts_in_full_if_cluster_time_was_ahead(self):
        with Machines() as cluster:
            cluster.reboot("+2h")
            set_clock(cluster.clock, "+0")
            short = cluster.request_active(duration_ms=HOUR_S * 1000, resource="db/prod/short")
            long = cluster.request_active(duration_ms=4 * HOUR_S * 1000)
            # The machines are down for 2.5 hours, of which their clocks alone show only the last half hour.
            cluster.reboot("+150m")
            self.assertEqual(cluster.check().grant.id, long.id)
            self.assertAlmostEqual(cluster.ahead_s(), 4.5 * HOUR_S, delta=10)
            check = dict(subject=principal("dev1"), resource=short.resource, action="read")
            self.assertFalse(cluster.grants("proxy1", "Check", **check).allowed)
            cluster.assert_one_history()

    def test_G3_never_late_a_time_that_contradicts_the_clocks_is_refused_and_a_mistake_can_be_corrected(self):
        with Machines(nodes=1) as cluster:
            cluster.request_active()
            for time_ms in (1, 1 << 45):
                with self.assertRaises(grpc.RpcError) as refused:
                    cluster.call("operator", "Cluster", "SetTime", time_ms=time_ms, keep_grants=True)
                self.assertIn("the nodes' clocks", refused.exception.details())
            self.assertEqual(cluster.slow_s(), 0)
            cluster.set_time(-HOUR_S, keep_grants=True)
            self.assertAlmostEqual(cluster.slow_s(), HOUR_S, delta=10)
            cluster.set_time()
            self.assertEqual(cluster.slow_s(), 0)

    def test_an_operator_sets_the_time_and_cluster_time_that_is_ahead_runs_slower(self):
        with Machines(nodes=1) as cluster:
            cluster.request_active()
            cluster.reboot("+2d")
            self.assertEqual(cluster.check().verdict, "LOCKED")
            with self.assertRaises(grpc.RpcError) as refused:
                cluster.set_time()
            self.assertIn("the nodes' clocks", refused.exception.details())
            cluster.set_time(2 * DAY_S)
            self.assertNotEqual(cluster.check().verdict, "LOCKED")
            self.assertFalse(cluster.check().allowed, "the grant must have expired, because two days may have passed")

            set_clock(cluster.clock, "+0")
            other = cluster.request_active()
            with self.assertRaises(grpc.RpcError) as refused:
                cluster.set_time()
            self.assertIn("specify --keep-grants or --revoke-grants", refused.exception.details())
            cluster.set_time(revoke_grants=True)
            self.assertEqual(cluster.grants("dev1", "Get", grant_id=other.id).grant.state, messages("grant").REVOKED)
            self.assertAlmostEqual(cluster.slow_s(), 2 * DAY_S, delta=10)
            grant, began = cluster.request_active(duration_ms=4000), time.monotonic()
            self.assertAlmostEqual(grant.deadline_ms - grant.activated_ms, 2000, delta=100)
            eventually("the grant expires", lambda: not cluster.check().allowed)
            self.assertGreater(time.monotonic() - began, 3.9, "a grant of four seconds must last four real seconds")
