"""Tests G11 with real processes: enforcement points on a distant or slow link, during many revocations."""

import concurrent.futures
import contextlib
import threading
import time
import uuid

import pytest

from tests.support.harness import (
    BULK_REQUESTERS,
    LONG_LEASES,
    WAIT_TIMEOUT_S,
    Cluster,
    eventually,
    messages,
    principal,
    rounds,
)
from tests.support.probe import WithProbes, watch
from tests.support.subscriber import Link

LEASE_S = 12  # Long enough for a busy machine.


class WithLink(WithProbes):
    def make_cluster(self):
        # With a single node, the guard cannot move to a node that is nearer.
        cluster = Cluster(nodes=1, settings=LONG_LEASES | BULK_REQUESTERS | {"limits-writes-per-second": 100_000})
        self.link = self.enterContext(contextlib.closing(Link(cluster.nodes[0])))
        cluster.settings["listen-advertise-client"] = self.link.endpoint
        return cluster


class SustainedRevocations(WithLink):
    def revoke_steadily(self, stop):
        while not stop.wait(0.03):
            grant = self.cluster.request_active(resource="db/builds")
            self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="the build has finished")

    def test_G11_a_point_starts_and_keeps_its_lease_during_sustained_revocations(self):
        self.link.ONE_WAY_S = 0.3
        stop = threading.Event()
        load = self.enterContext(concurrent.futures.ThreadPoolExecutor()).submit(self.revoke_steadily, stop)
        self.addCleanup(stop.set)
        probe = self.probe("distant", nodes=[self.link], lease_ms=LEASE_S * 1000).wait_deciding()
        bystander, other = self.grant([probe]), self.grant([probe])
        denials = probe.slot(bystander).denials
        time.sleep(1.5 * LEASE_S)

        _, returned_ns = self.revoke(other)
        probe.wait_checked(other, returned_ns)
        self.assertFalse(probe.permits_since(other, returned_ns), "G5: the point permits a revoked grant")
        probe.wait_checked(bystander, returned_ns)
        self.assertEqual(probe.slot(bystander).denials, denials, "G11: the bystander was denied")
        self.assertEqual(self.cluster.nodes[0].metric("lapse_receipts_lease_expired_total"), 0)
        stop.set()
        load.result()


class LargeBatches(WithLink):
    """The long run has the default lease, and its batch occupies the link for longer than that lease."""

    BYTES_PER_SECOND = 20_000_000 // 8
    GRANTS = rounds(3_000, 50_000)
    JUSTIFICATION_BYTES = rounds(1_000, 100)
    LEASE_MS = rounds(LEASE_S * 1000, 3_000)
    IN_FLIGHT_BYTES_MAX = 1 << 20  # The pacing window and one batch.

    def request_batch(self, **terms):
        """Activates the grants of the batch, and returns the last of them."""
        rules = [
            dict(name="batch", requesters=["user:*"], subjects=["*"], resources=["db/batch/*"], automatic=True),
            dict(name="others", requesters=["user:*"], subjects=["*"], resources=["db/prod/*"]),
        ]
        self.cluster.call("operator", "Policies", "Apply", policy=dict(name="test", rules=rules))
        stub = self.cluster.stub("dev1", "Grants")
        terms |= dict(subject="user:batch", actions=["read"], justification="x" * self.JUSTIFICATION_BYTES)
        for first in range(0, self.GRANTS, 100):
            requests = [
                messages("grants").RequestRequest(request_id=str(uuid.uuid4()), resource=f"db/batch/{n}", **terms)
                for n in range(first, first + 100)
            ]
            calls = [stub.Request.future(request, timeout=WAIT_TIMEOUT_S) for request in requests]
            grants = [call.result().grant for call in calls]
        return grants[-1]

    def check_batch(self, last, begin):
        """Calls `begin`, which returns the time at which the batch starts, while a bystander has a session."""
        node = self.cluster.nodes[0]
        self.link.ONE_WAY_S, self.link.rate = 0.01, self.BYTES_PER_SECOND
        probe = self.probe("slow", nodes=[self.link], lease_ms=self.LEASE_MS).wait_deciding()
        bystander, urgent = self.grant([probe]), self.grant([probe])
        self.assertTrue(probe.session(bystander) and probe.check(last)["permit"])
        denials = probe.slot(bystander).denials

        began = begin()
        eventually("the batch has started", lambda: node.metric("lapse_grants_ended") > 0)
        urgent_ns = time.monotonic_ns()
        revocation = self.enterContext(concurrent.futures.ThreadPoolExecutor()).submit(self.revoke, urgent)
        eventually("the batch is committed", lambda: node.metric("lapse_grants_live") == 1)
        committed_s = time.monotonic() - began
        _, returned_ns = revocation.result()
        self.verdicts.revoked(urgent, returned_ns, [probe])
        revision = self.cluster.status(node).revision
        eventually("the point has received the batch", lambda: probe.status()["revision"] >= revision)
        print(
            f"{self.GRANTS} grants of {last.ByteSize()} bytes: committed in {committed_s:.1f} s, received in "
            f"{time.monotonic() - began:.1f} s; an urgent revocation took {(returned_ns - urgent_ns) / 1e6:.0f} ms"
        )

        self.assertFalse(probe.check(last)["permit"])
        self.assertEqual(probe.slot(bystander).denials, denials, "G11: the bystander was denied")
        self.assertEqual(probe.status()["sessions"], 1, "G11: the bystander's session was terminated")
        self.assertEqual(node.metric("lapse_receipts_lease_expired_total"), 0)
        paced_s = (self.GRANTS * last.ByteSize() - self.IN_FLIGHT_BYTES_MAX) / self.BYTES_PER_SECOND
        self.assertGreater(committed_s, paced_s, "the batch was committed faster than the link could deliver it")

    def test_G5_the_removal_of_a_role_waits_for_the_bulk_revocation_that_has_selected_its_grant(self):
        cluster, member = self.cluster, principal("dev2")
        self.request_batch(duration_ms=600_000, ticket="INC-1")
        rules = [dict(name="all", requesters=["user:*"], resources=["db/prod/*"], automatic=True)]
        cluster.call("operator", "Policies", "Apply", policy=dict(name="roles", rules=rules, revoke_disallowed=True))
        terms = dict(resource="db/prod/orders", actions=["read"], duration_ms=600_000, justification="test")
        grant = cluster.grants("dev2", "Request", subject=member, ticket="INC-1", policy="roles", **terms).grant
        self.link.ONE_WAY_S, self.link.rate = 0.01, self.BYTES_PER_SECOND
        probe = self.probe("slow", nodes=[self.link], lease_ms=LEASE_S * 1000).wait_deciding()
        watch([probe], grant)
        self.link.rate = self.BYTES_PER_SECOND // 2

        cluster.grants("operator", "BulkRevoke", filter={"ticket": "INC-1"}, reason="leak")
        cluster.lapse("operator", "cluster", "roles", "set", member, "auditor", "--yes", "--timeout", "120s")
        self.verdicts.revoked(grant, time.monotonic_ns(), [probe])

    def test_G11_a_bulk_revocation_over_a_slow_link_interrupts_no_bystander(self):
        def revoke():
            began = time.monotonic()
            self.cluster.grants("operator", "BulkRevoke", filter={"subject": "user:batch"}, reason="the job is done")
            return began

        self.check_batch(self.request_batch(duration_ms=600_000), revoke)

    @pytest.mark.long
    def test_G11_a_mass_expiry_over_a_slow_link_interrupts_no_bystander(self):
        delay_s = rounds(60, 170)  # Enough to request the batch and to load it into the point on a busy machine.
        deadline = time.monotonic() + delay_s
        last = self.request_batch(deadline_ms=self.cluster.grants("operator", "List").time_ms + delay_s * 1000)
        self.check_batch(last, lambda: deadline)
