#!/usr/bin/python3
"""Tests G11 with real processes: a distant enforcement point, while a revocation is always in flight to it."""

import concurrent.futures
import contextlib
import threading
import time
import unittest

import test_watch
from harness import LONG_LEASES, Cluster
from probe import WithProbes

LEASE_S = 12  # Long enough for a busy machine.


class Availability(WithProbes):
    def make_cluster(self):
        # With a single node, the guard cannot move to a node that is nearer.
        cluster = Cluster(nodes=1, settings=LONG_LEASES)
        self.link = self.enterContext(contextlib.closing(test_watch.Link(cluster.nodes[0])))
        self.link.ONE_WAY_S = 0.3
        cluster.settings["listen-advertise-client"] = self.link.endpoint
        return cluster

    def revoke_steadily(self, stop):
        while not stop.wait(0.03):
            grant = self.cluster.request_active(resource="db/builds")
            self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="the build has finished")

    def test_G11_a_point_starts_and_keeps_its_lease_during_sustained_revocations(self):
        stop = threading.Event()
        load = self.enterContext(concurrent.futures.ThreadPoolExecutor()).submit(self.revoke_steadily, stop)
        self.addCleanup(stop.set)
        probe = self.probe("distant", nodes=[self.link], lease_ms=LEASE_S * 1000).wait_deciding()
        bystander, other = self.grant([probe]), self.grant([probe])
        denials = probe.slot(bystander).denials
        time.sleep(1.5 * LEASE_S)

        _, returned_ns = self.revoke(other)
        probe.wait_asked(other, returned_ns)
        self.assertFalse(probe.permits_since(other, returned_ns), "G5: the point permits a revoked grant")
        probe.wait_asked(bystander, returned_ns)
        self.assertEqual(probe.slot(bystander).denials, denials, "G11: the bystander was denied")
        self.assertEqual(self.cluster.nodes[0].metric("lapse_receipts_lease_expired_total"), 0)
        stop.set()
        load.result()


if __name__ == "__main__":
    unittest.main()
