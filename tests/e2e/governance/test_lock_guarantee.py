"""Tests guarantee G5 for locks, with real guards. After a lock has returned OK, no enforcement point allows the locked
target in a check that starts later. Lifting the lock restores access under the existing grants, without any other
message to the points."""

import time
import uuid

import pytest

from tests.support.harness import grpc, messages, principal
from tests.support.probe import SECOND, WithProbes, cli, figures, ms

pytestmark = pytest.mark.no_sanitizer

ROUNDS = 60
SUBJECT, RESOURCE = 1, 2
LEASE_EXPIRED = 3


class LockGuarantee(WithProbes):
    def lock(self, kind, target, node=None, request_id=None, timeout=60, **fields):
        """Makes one attempt to lock. Returns the response and the time at which the caller received it."""
        body = messages("objects").Lock(kind=kind, target=target, reason="stolen", until_ms=fields.pop("until_ms", 0))
        request = messages("governance").LockRequest(
            request_id=request_id or str(uuid.uuid4()), lock=body, wait=2, **fields
        )
        response = self.cluster.stub("operator", "Locks", node).Lock(request, timeout=timeout)
        return response, time.monotonic_ns()

    def unlock(self, kind, target, node=None):
        name = {SUBJECT: "subject:", RESOURCE: "resource:"}[kind] + target
        self.cluster.unlock(name, node)

    def lock_by_command(self, kind, target):
        done = cli(
            self.cluster,
            "operator",
            "lock",
            "subject" if kind == SUBJECT else "resource",
            target,
            "--reason",
            "stolen",
            "--until",
            "enforced",
        )
        returned_ns = time.monotonic_ns()
        self.assertEqual(done.returncode, 0, done.stderr)
        return returned_ns

    def assert_denied_since(self, grant, returned_ns, probes, verdict="LOCKED"):
        for probe in probes:
            probe.wait_checked(grant, returned_ns)
        for probe in probes:
            slot = probe.slot(grant)
            self.assertGreater(slot.permits, 0, "no check was tested")
            late_ns = slot.permit_began_ns - returned_ns
            self.assertLessEqual(
                late_ns,
                0,
                f"G5 broken: {probe.name} permitted {grant.id} {ms(late_ns):.3f} ms after its lock had returned",
            )
            self.assertEqual(probe.check(grant)["verdict"], verdict)

    def test_G5_no_check_begun_after_a_lock_returned_permits_until_it_is_lifted(self):
        probes, took = self.one_per_node(pause_us=50), {"grpcio": [], "lapse lock": []}
        grant, other = self.grant(probes), self.grant(probes)
        # The targets are the subject under each of its names, the resource itself, and the subtree that contains the
        # resource.
        targets = [
            (SUBJECT, "user:dev1"),
            (RESOURCE, grant.resource),
            (SUBJECT, principal("dev1")),
            (RESOURCE, "db/prod/*"),
        ]
        for i in range(ROUNDS):
            kind, target = targets[i % len(targets)]
            began_ns = time.monotonic_ns()
            if i % 5 == 4:
                returned_ns, how = self.lock_by_command(kind, target), "lapse lock"
            else:
                response, returned_ns = self.lock(kind, target, self.cluster.nodes[i % 3])
                self.assertEqual(
                    (response.barrier.done, response.barrier.points, response.barrier.enforced), (True, 3, 3)
                )
                how = "grpcio"
            took[how].append(returned_ns - began_ns)
            self.assert_denied_since(grant, returned_ns, probes)
            if target != grant.resource:
                self.assert_denied_since(other, returned_ns, probes)
            else:
                self.assertTrue(probes[0].check(other)["permit"], "the lock must not affect another resource")
            lifted_ns = time.monotonic_ns()
            self.unlock(kind, target, self.cluster.nodes[(i + 1) % 3])
            for probe in probes:
                probe.wait_permits(grant, lifted_ns)
        for how, times in took.items():
            figures(f"a lock that is enforced at 3 guards, by {how}", times)

    def test_G5_a_session_is_ended_before_a_lock_is_enforced_and_none_begins(self):
        probe = self.probe("edge-1", ends="sessions", session_end_ms=20000, lease_ms=30000).wait_deciding()
        grant = self.grant([probe])
        probe.ask("hold")
        self.assertGreater(probe.session(grant), 0)
        request_id = str(uuid.uuid4())
        with self.assertRaises(grpc.RpcError) as caught:
            self.lock(SUBJECT, "user:dev1", request_id=request_id, wait_ms=500)
        self.assertEqual(caught.exception.code(), grpc.StatusCode.DEADLINE_EXCEEDED, caught.exception.details())
        self.assertIn("edge-1", caught.exception.details())
        self.assertEqual(probe.check(grant)["verdict"], "LOCKED", "access must be denied nevertheless")
        self.assertEqual(probe.session(grant), 0)
        probe.ask("release")
        response, _ = self.lock(SUBJECT, "user:dev1", request_id=request_id)
        self.assertEqual((response.replayed, response.barrier.done, response.barrier.enforced), (True, True, 1))

    def test_G5_lock_waits_for_the_lease_of_a_frozen_guard_which_resumes_locked(self):
        probes = self.one_per_node(lease_ms=2000)
        grant = self.grant(probes)
        probes[0].pause()
        response, returned_ns = self.lock(RESOURCE, "db/prod/*")
        self.assertEqual((response.barrier.enforced, response.barrier.lease_expired), (2, 1))
        self.assert_denied_since(grant, returned_ns, probes[1:])
        resumed_ns = probes[0].resume()
        probes[0].wait_deciding()
        probes[0].wait_checked(grant, time.monotonic_ns())
        self.assertFalse(
            [c for c in probes[0].changes(grant, resumed_ns) if c["began_ns"] > resumed_ns and c["permit"]]
        )
        self.assertEqual(probes[0].check(grant)["verdict"], "LOCKED")

    def test_late_guard_and_restarted_node_receive_the_lock(self):
        grant = self.cluster.request_active()
        response, _ = self.lock(SUBJECT, "user:dev1")
        self.assertEqual(
            (response.barrier.done, response.barrier.points), (True, 0), "no enforcement point had to confirm"
        )
        node = self.cluster.followers()[0]
        node.kill()
        node.start()
        self.cluster.wait_ready()
        probe = self.probe("edge-1", nodes=[node])
        probe.watch(grant)
        probe.wait_deciding()
        probe.wait_checked(grant, time.monotonic_ns())
        self.assertEqual((probe.slot(grant).permits, probe.check(grant)["verdict"]), (0, "LOCKED"))
        lifted_ns = time.monotonic_ns()
        self.unlock(SUBJECT, "user:dev1")
        probe.wait_permits(grant, lifted_ns)

    def test_timed_lock_is_lifted_at_the_points_only_when_the_cluster_lifts_it(self):
        probes = self.one_per_node(pause_us=50)
        grant = self.grant(probes)
        began_ns = time.monotonic_ns()
        # The cluster reads this time at `began_ns` or later.
        now_ms = self.cluster.grants("operator", "Get", grant_id=grant.id).time_ms
        _, returned_ns = self.lock(SUBJECT, "user:dev1", until_ms=now_ms + 4000)
        self.assert_denied_since(grant, returned_ns, probes)
        for probe in probes:
            probe.wait_permits(grant, returned_ns)
            change = probe.wait_for("change", returned_ns, name=grant.id, permit=True)
            # Cluster time may lag real time by the duration of the Get call. It is never ahead by more than the clock
            # drift of 1%.
            self.assertGreaterEqual(change["began_ns"] - began_ns, int(3.9 * SECOND), "the lock was lifted too early")
