"""Tests G3 with real processes: leader changes, restarts and clocks must not postpone a deadline."""

import time
import unittest

import pytest

from tests.support.harness import Cluster, eventually, messages, principal, run

pytestmark = [pytest.mark.usefixtures("default_timing"), pytest.mark.quick]


def wait_for_end(test, cluster, grant, node):
    """Returns the event that ends the grant, or None if the deadline had passed before the watch began."""
    g = messages("grant")
    stream = cluster.watch("proxy1", node, snapshot=True)
    for item in stream:
        if (
            item.WhichOneof("kind") == "event"
            and item.event.grant.id == grant.id
            and item.event.grant.state not in (g.PENDING, g.APPROVED, g.ACTIVE)
        ):
            stream.cancel()
            return item.event
        if item.WhichOneof("kind") == "snapshot_end" and item.snapshot_end.time_ms > grant.deadline_ms:
            stream.cancel()
            return None
    raise AssertionError("the stream ended")


class NeverLate(unittest.TestCase):
    def test_G3_never_late_a_deadline_is_not_moved_by_a_leader_crash_shortly_before_it(self):
        g = messages("grant")
        with Cluster() as cluster:
            for _ in range(5):
                leader = cluster.leader()
                survivor = cluster.followers()[0]
                grant = cluster.request_active(node=survivor, duration_ms=1500)
                watch = cluster.watch("proxy1", survivor)
                next(watch)
                while cluster.status(survivor).time_ms < grant.deadline_ms - 150:
                    time.sleep(0.005)
                leader.kill()
                event = next(
                    item.event
                    for item in watch
                    if item.WhichOneof("kind") == "event" and item.event.grant.id == grant.id
                )
                watch.cancel()
                self.assertEqual(event.type, g.EVENT_EXPIRED)
                self.assertEqual(event.grant.deadline_ms, grant.deadline_ms, "the deadline was moved")
                self.assertGreaterEqual(event.time_ms, grant.deadline_ms)
                response = cluster.grants(
                    "proxy1", "Check", survivor, subject=principal("dev1"), resource="db/prod/orders", action="read"
                )
                self.assertFalse(response.allowed)
                print(
                    f"leader killed before the deadline; expired {event.time_ms - grant.deadline_ms} ms after it "
                    "(cluster time)"
                )
                leader.start()
                cluster.wait_ready()

    def test_G3_never_late_no_node_allows_after_the_deadline_even_before_the_expiry_is_committed(self):
        """Checks run continuously on every node around the deadline. The result depends only on cluster time, not on
        the expiry event."""
        with Cluster() as cluster:
            grant = cluster.request_active(duration_ms=800)
            check_request = dict(subject=principal("dev1"), resource="db/prod/orders", action="read")
            allowed_until = 0
            while True:
                responses = [cluster.grants("proxy1", "Check", node, **check_request) for node in cluster.nodes]
                for response in responses:
                    if response.allowed:
                        allowed_until = max(allowed_until, response.time_ms)
                        self.assertLess(response.time_ms, grant.deadline_ms)
                        self.assertLessEqual(response.valid_for_ms, grant.deadline_ms - response.time_ms)
                if not any(a.allowed for a in responses) and responses[0].time_ms > grant.deadline_ms + 200:
                    break
            self.assertGreater(
                allowed_until, grant.deadline_ms - 500, "access must be allowed until shortly before the deadline"
            )

    def test_G3_never_late_a_dead_cluster_does_not_prolong_a_grant(self):
        self.assert_outage_counts(Cluster())

    def test_G3_never_late_a_boot_clock_that_restarts_with_its_container_does_not_prolong_a_grant(self):
        place = "sh", "-c", 'exec unshare -r --time --boottime -$(cut -d. -f1 /proc/uptime) "$@"', "sh"
        if run(*place, "true", check=False).returncode != 0:
            self.skipTest("cannot create a time namespace")
        self.assert_outage_counts(Cluster(places=[("127.0.0.1", place)] * 3))

    def assert_outage_counts(self, cluster):
        g = messages("grant")
        with cluster:
            eventually("the clocks are saved", lambda: all((node.dir / "clock").exists() for node in cluster.nodes))
            grant = cluster.request_active(duration_ms=2000)
            for node in cluster.nodes:
                node.kill()
            time.sleep(2.5)
            for node in cluster.nodes:
                node.launch()
            cluster.wait_ready()
            response = cluster.grants(
                "proxy1", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read"
            )
            self.assertFalse(response.allowed)
            self.assertFalse(cluster.status(cluster.leader()).cluster_time.unverified)
            ended = eventually(
                "the grant expires",
                lambda: [
                    x for x in [cluster.grants("auditor", "Get", grant_id=grant.id).grant] if x.state == g.EXPIRED
                ],
            )[0]
            self.assertEqual(ended.deadline_ms, grant.deadline_ms)

    def test_a_paused_leader_serves_no_stale_read(self):
        """After SIGCONT, the old leader must not serve a read from its outdated state, because it has no quorum in its
        old term."""
        with Cluster() as cluster:
            grant = cluster.request_active()
            leader = cluster.leader()
            others = cluster.followers()
            leader.pause()
            revoked = cluster.grants("operator", "Revoke", others[0], grant_id=grant.id, reason="while paused")
            leader.resume()
            response = cluster.grants(
                "proxy1", "Check", leader, subject=principal("dev1"), resource="db/prod/orders", action="read"
            )
            self.assertFalse(response.allowed)
            self.assertGreaterEqual(response.revision, revoked.revision)
