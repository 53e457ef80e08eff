"""Tests nodes on different continents, by delaying the traffic between them by a fraction of a second."""

import unittest

import pytest

from tests.support.harness import eventually
from tests.support.point import Point
from tests.support.regions import Regions

pytestmark = pytest.mark.usefixtures("default_timing")


class FarRegions(unittest.TestCase):
    def test_nodes_are_ready_however_far_the_others_are(self):
        # A follower's read needs two round trips, which exceeds the timeout of one second that applies to nearby nodes.
        with Regions(way_ms=330) as cluster:
            cluster.request_active(node=cluster.followers()[0])
            for node in cluster.nodes:
                eventually(f"node {node.id} is ready", node.is_ready)
            # A lease renewal has expired by the time it arrives, and the node must warn operators about that.
            warnings_text = lambda: " ".join(each.summary for each in cluster.status(cluster.followers()[0]).findings)
            eventually(
                "a node reports why it cannot renew leases",
                lambda: "the leader responds too slowly" in warnings_text(),
            )

    @pytest.mark.long
    def test_watches_stay_open_with_five_voters_at_the_maximum_distance(self):
        # Two consecutive reads of a follower take longer than the 2 s by which a watch may lag.
        with Regions(way_ms=240, nodes=5) as cluster:
            streams = [cluster.watch("proxy1", node, progress_ms=1000) for node in cluster.nodes]
            for _ in range(10):
                for stream in streams:
                    next(stream)

    def test_enforcement_points_permit_in_far_regions(self):
        with Regions(way_ms=150) as cluster:
            points = [Point(cluster, f"region-{node.id}", node=node) for node in cluster.nodes]
            for point in points:
                eventually(f"{point.name} may decide", point.promised)
            grant = cluster.request_active()
            self.assertTrue(
                cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over", wait="ENFORCED").barrier.done
            )
            for point in points:
                self.assertTrue(point.promised(), point.name)
                point.silence()

    def test_a_partitioned_region_denies_once_its_leases_expire(self):
        with Regions(way_ms=60) as cluster:
            node = cluster.followers()[0]
            far, near = (Point(cluster, f"region-{at.id}", node=at, lease_ms=3000) for at in (node, cluster.leader()))
            for point in (far, near):
                eventually(f"{point.name} may decide", point.promised)
            cluster.cut_off = node
            grant = cluster.request_active(node=near.node)
            # The revocation returns only after the far point's lease has expired.
            self.assertTrue(
                cluster.grants(
                    "operator", "Revoke", node=near.node, grant_id=grant.id, reason="over", wait="ENFORCED"
                ).barrier.done
            )
            self.assertFalse(far.promised())
            self.assertTrue(near.promised())
            cluster.cut_off = None
            again = Point(cluster, far.name, node=node)
            eventually("the region may decide again", again.promised)
            for point in (far, near, again):
                point.silence()

    def test_a_killed_leader_is_replaced_in_few_elections(self):
        with Regions(way_ms=100) as cluster:
            old = cluster.leader()
            others = [node for node in cluster.nodes if node is not old]
            term = cluster.status(old).term
            cluster.lose(old)
            cluster.request_active(node=others[0])
            self.assertLessEqual(cluster.status(others[0]).term, term + 4)

    def test_writes_succeed_at_each_node_with_the_default_election_timeout(self):
        with Regions(way_ms=150, election_timeout_ms=150) as cluster:
            for node in cluster.nodes:
                cluster.request_active(node=node)
            other = cluster.followers()[0]
            cluster.lapse("operator", "cluster", "transfer", str(other.id))
            self.assertIs(cluster.leader(), other)
