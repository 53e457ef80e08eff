"""Tests G5 and G6 with real guards, while processes are paused and killed.

After a revocation has returned OK, no enforcement point permits the grant in a check that begins later. A point that
loses contact with the cluster denies all access within its lease."""

import os
import random
import signal
import threading
import time
import uuid

import pytest

from tests.support.harness import grpc, is_sanitized, rounds
from tests.support.probe import SECOND, WithProbes, cli, figures, ms

pytestmark = [pytest.mark.usefixtures("default_timing"), pytest.mark.no_sanitizer, pytest.mark.slow]

LEASE_EXPIRED = 3
REVOCATIONS = rounds(60, 300)
KILL_ROUNDS = rounds(12, 10 if is_sanitized() else 30)
# The scheduling delay allowed for a node or an enforcement point on a busy machine.
BUSY_NS = 10 * SECOND if is_sanitized() else 5 * SECOND


class Guarantee(WithProbes):
    # --- G5 -----------------------------------------------------------------------------------------------------------

    def revoke_by_command(self, grant):
        done = cli(self.cluster, "operator", "revoke", grant.id, "--reason", "over")
        returned_ns = time.monotonic_ns()
        self.assertEqual(done.returncode, 0, done.stderr)
        return returned_ns

    def test_G5_no_check_begun_after_the_return_permits(self):
        probes, took = self.one_per_node(pause_us=50), {"grpcio": [], "lapse revoke": []}
        for i in range(REVOCATIONS):
            grant = self.grant(probes)
            began_ns = time.monotonic_ns()
            if i % 3 == 2:
                returned_ns, how = self.revoke_by_command(grant), "lapse revoke"
            else:
                response, returned_ns = self.revoke(grant, self.cluster.nodes[i // 3 % 3])
                self.assertTrue(response.barrier.done)
                self.assertEqual((response.barrier.points, response.barrier.enforced), (3, 3))
                how = "grpcio"
            took[how].append(returned_ns - began_ns)
            self.verdicts.revoked(grant, returned_ns, probes)
        for how, times in took.items():
            figures(f"a revocation that is enforced at 3 guards, by {how}", times)

    def test_G5_a_revocation_waits_for_the_lease_of_a_paused_guard_which_then_denies(self):
        probes, took = self.one_per_node(lease_ms=2000), []
        other = self.grant(probes)
        time.sleep(3)  # A new leader initially waits longer for leases than it does later.
        for stopped in probes:
            grant = self.grant(probes)
            lease = stopped.status()
            stopped_ns = stopped.pause()
            response, returned_ns = self.revoke(grant)
            took.append(returned_ns - stopped_ns)
            self.verdicts.revoked(grant, returned_ns, probes)
            self.assertGreaterEqual(
                returned_ns,
                lease["at_ns"] + lease["valid_for_ms"] * 10**6,
                "the revocation returned while the guard's lease was valid",
            )
            self.assertEqual((response.barrier.enforced, response.barrier.lease_expired), (2, 1))
            self.assertEqual(self.receipts(grant)[stopped.name], LEASE_EXPIRED)
            registrations = lease["registrations"]
            self.wake(stopped, other)
            self.assertGreater(stopped.status()["registrations"], registrations, "the guard must register again")
        figures("waiting for the lease of a paused guard (lease 2000 ms)", took)
        self.assertLessEqual(
            min(took), 3 * SECOND, "the fastest revocation must return within the lease plus one second"
        )
        self.assertLessEqual(max(took), 3 * SECOND + BUSY_NS)

    def wake(self, stopped, other):
        """Resumes the guard. It must deny first, and then permit the grant that is still active.

        On a busy machine, the network thread may run before the checking thread. The guard then already knows that its
        lease expired, and is starting again."""
        resumed_ns = stopped.resume()
        stopped.wait_permits(other, resumed_ns)
        # The check that was in progress at the pause may still complete. The next check must deny.
        changes = [change for change in stopped.changes(other, resumed_ns) if change["began_ns"] > resumed_ns]
        first = changes[0]
        self.assertFalse(first["permit"], changes)
        self.assertIn(first["verdict"], ("STALE", "STARTING"), changes)
        if first["verdict"] == "STALE":
            self.assertGreaterEqual(first["staleness_ms"], 2000)

    def test_G5_pending_names_the_unconfirmed_point_and_a_retry_resumes_the_wait(self):
        probes = self.one_per_node(lease_ms=4000)
        for by_command in (False, True):
            stopped = probes[by_command]
            grant, request_id = self.grant(probes), str(uuid.uuid4())
            stopped.pause()
            (self.pending_by_command if by_command else self.pending)(grant, request_id, stopped)
            response, returned_ns = self.revoke(grant, self.cluster.nodes[2], request_id)
            self.verdicts.revoked(grant, returned_ns, probes)
            self.assertTrue(response.replayed)
            self.assertEqual((response.barrier.done, response.barrier.lease_expired), (True, 1))
            self.assertEqual(response.barrier.id, response.grant.ended_revision)
            stopped.resume()
            stopped.wait_deciding()

    def pending(self, grant, request_id, stopped):
        with self.assertRaises(grpc.RpcError) as caught:
            self.revoke(grant, request_id=request_id, timeout=1)
        self.assertEqual(caught.exception.code(), grpc.StatusCode.DEADLINE_EXCEEDED)
        if "PENDING" in caught.exception.details():  # The details lack PENDING if grpcio's own deadline expired first.
            self.assertIn(stopped.name, caught.exception.details())
        with self.assertRaises(grpc.RpcError) as caught:
            self.revoke(grant, request_id=request_id, wait_ms=100)
        self.assertEqual(caught.exception.code(), grpc.StatusCode.DEADLINE_EXCEEDED)
        self.assertRegex(caught.exception.details(), rf"PENDING: .*not confirmed by {stopped.name} ")

    def pending_by_command(self, grant, request_id, stopped):
        done = cli(
            self.cluster,
            "operator",
            "revoke",
            grant.id,
            "--reason",
            "over",
            "--request-id",
            request_id,
            "--timeout",
            "2s",
        )
        self.assertEqual(done.returncode, 4, done.stderr)
        self.assertRegex(done.stderr, f"PENDING.*{stopped.name}|the outcome is unknown")  # See test_barrier.py.

    # --- G5 during failures -------------------------------------------------------------------------------------------

    def test_G5_holds_while_guards_nodes_and_leaders_die_and_stop(self):
        probes = [self.probe(f"edge-{i}", lease_ms=1000).wait_deciding() for i in (1, 2, 3)]
        faults = [
            self.kill_guard,
            self.kill_its_node,
            self.kill_leader,
            self.stop_its_node,
            self.stop_leader,
            self.stop_guard,
        ]
        seed = int(os.environ.get("LAPSE_SEED", 0)) or random.randrange(1 << 32)
        print(f"LAPSE_SEED={seed}", flush=True)
        draw = random.Random(seed)
        took = {}
        for i in range(KILL_ROUNDS):
            fault = faults[i % len(faults)]
            grant = self.grant(probes)
            elapsed_ns = self.round(fault, draw, grant, probes)
            took.setdefault(fault.__name__, []).append(elapsed_ns)
            for probe in probes:
                probe.wait_deciding()
        for name, times in took.items():
            figures(f"a revocation with {name}", times)
        self.cluster.assert_one_history()

    def round(self, fault, draw, grant, probes):
        """Revokes a grant, injects a fault shortly before, during or after the revocation, and then repairs the
        fault."""
        victim, request_id, repairs = draw.choice(probes), str(uuid.uuid4()), []
        before_s, after_s = draw.choice(
            [(0, draw.uniform(0, 0.02)), (draw.uniform(0, 0.1), 0), (0, draw.uniform(0.02, 0.2))]
        )
        target = fault(victim)

        def inject_fault():
            time.sleep(after_s)
            repairs.append(target())

        thread = threading.Thread(target=inject_fault)
        thread.start()
        time.sleep(before_s)
        began_ns = time.monotonic_ns()
        response, returned_ns = self.revoke_until_ok(grant, lambda: draw.choice(self.cluster.nodes), request_id)
        self.verdicts.revoked(grant, returned_ns, [probe for probe in probes if probe is not victim])
        thread.join()
        self.verdicts.revoked(grant, returned_ns, probes)
        repairs[0]()
        self.retry_revocation(grant, request_id, response)
        return returned_ns - began_ns

    def retry_revocation(self, grant, request_id, answer):
        for node in self.cluster.nodes:
            self.cluster.renew("operator", node)
            again = self.cluster.grants(
                "operator", "Revoke", node, request_id=request_id, grant_id=grant.id, reason="over", wait="ENFORCED"
            )
            self.assertEqual((again.barrier.id, again.barrier.done), (answer.barrier.id, True))
        found = self.cluster.call("operator", "Enforcement", "GetBarrier", grant_id=grant.id).barrier
        self.assertEqual(found.id, answer.barrier.id)

    # Each method below returns a function that injects a fault. That function returns another function, which repairs
    # the fault.

    def kill_guard(self, victim):
        def fault():
            victim.kill()
            return victim.start

        return fault

    def stop_guard(self, victim):
        def fault():
            victim.pause()
            return victim.resume

        return fault

    def node_of(self, victim):
        endpoint = victim.status()["endpoint"]
        return next(node for node in self.cluster.nodes if node.endpoint == endpoint)

    def kill(self, node):
        def fault():
            node.kill()
            return lambda: (node.launch(), self.cluster.wait_ready())

        return fault

    def stop(self, node):
        def fault():
            node.pause()
            return lambda: (node.resume(), self.cluster.wait_ready())

        return fault

    def kill_its_node(self, victim):
        return self.kill(self.node_of(victim))

    def stop_its_node(self, victim):
        return self.stop(self.node_of(victim))

    def kill_leader(self, victim):
        return self.kill(self.cluster.leader())

    def stop_leader(self, victim):
        return self.stop(self.cluster.leader())

    # --- G6, G3 -------------------------------------------------------------------------------------------------------

    def test_G6_without_a_cluster_every_guard_denies_within_its_lease_and_then_recovers(self):
        probes = self.one_per_node(lease_ms=2000, pause_us=50)
        grant, after = self.grant(probes), []
        for node in self.cluster.nodes:
            node.process.send_signal(signal.SIGKILL)
        silent_ns = time.monotonic_ns()
        for node in self.cluster.nodes:
            node.kill()
        for probe in probes:
            stale = self.denial(probe, grant)
            self.assertEqual(stale["verdict"], "STALE")
            self.assertGreaterEqual(stale["staleness_ms"], 2000)
            after.append(probe.slot(grant).permit_began_ns - silent_ns)
            self.assertLessEqual(after[-1], 2 * SECOND, f"G6 broken: {probe.name} permitted after its lease")
            self.assertEqual(probe.status()["state"], "STALE")
        figures("the last permit after all nodes were killed (lease 2000 ms)", after)
        denied_ns = time.monotonic_ns()
        time.sleep(1)
        for probe in probes:
            self.assertFalse(probe.permits_since(grant, denied_ns))
        for node in self.cluster.nodes:
            node.launch()
        self.cluster.wait_ready()
        for probe in probes:
            probe.wait_permits(grant, denied_ns)

    def test_G6_a_paused_cluster_makes_every_guard_deny_within_its_lease(self):
        probes = self.one_per_node(lease_ms=2000, pause_us=50)
        grant, after = self.grant(probes), []
        for node in self.cluster.nodes:
            node.pause()
        silent_ns = time.monotonic_ns()
        for probe in probes:
            stale = self.denial(probe, grant)
            self.assertEqual(stale["verdict"], "STALE")
            after.append(probe.slot(grant).permit_began_ns - silent_ns)
            self.assertLessEqual(after[-1], 2 * SECOND, f"G6 broken: {probe.name} permitted after its lease")
        figures("the last permit after all nodes were stopped (lease 2000 ms)", after)
        denied_ns = time.monotonic_ns()
        for node in self.cluster.nodes:
            node.resume()
        for probe in probes:
            probe.wait_permits(grant, denied_ns)

    def test_G3_a_deadline_is_kept_without_a_network(self):
        """The lease is long, so the deadline ends the access. The guard uses its last estimate of cluster time."""
        probes = self.one_per_node(lease_ms=60000, pause_us=50)
        grant = self.grant(probes, duration_ms=4000)
        asked_ns = time.monotonic_ns()
        clock = self.cluster.grants("operator", "Get", grant_id=grant.id)
        answered_ns = time.monotonic_ns()
        for node in self.cluster.nodes:
            node.pause()
        early = []
        for probe in probes:
            denied = self.denial(probe, grant)
            self.assertEqual(denied["verdict"], "PAST_DEADLINE")
            least_ms = clock.time_ms + ms(probe.slot(grant).permit_began_ns - answered_ns)
            self.assertLess(least_ms, grant.deadline_ms, f"G3 broken: {probe.name} permitted past the deadline")
            most_ms = clock.time_ms + 1 + ms(denied["began_ns"] - asked_ns)
            early.append(round((grant.deadline_ms - most_ms) * 10**6))
        figures("denied before the deadline, without a network", early)
        self.assertLess(max(early), SECOND, "access was denied too long before the deadline")
        for node in self.cluster.nodes:
            node.resume()
