"""Tests guards in real processes.

A new grant works on first use. Uses are counted across all guards. Sessions end with their grants. Only one guard can
hold an ID. A revocation's receipts show which guards confirmed it."""

import json
import threading
import time

import pytest

from tests.support.harness import eventually, grpc, messages, principal, refused
from tests.support.probe import SECOND, WithProbes, cli, end_request, figures, watch

pytestmark = pytest.mark.slow

ENFORCED, FAILED, LEASE_EXPIRED, LEFT, RECEIVED, WAITING = 1, 2, 3, 4, 5, 6


class Background:
    """Runs a call in a new thread, and records its outcome and the time at which it returned."""

    def __init__(self, call):
        self.answer, self.error, self.returned_ns = None, None, None
        self.thread = threading.Thread(target=self.run, args=(call,), daemon=True)
        self.thread.start()

    def run(self, call):
        try:
            self.answer = call()
        except grpc.RpcError as error:
            self.error = error
        self.returned_ns = time.monotonic_ns()

    def join(self):
        self.thread.join()
        if self.error is not None:
            raise self.error
        return self.answer


class Guard(WithProbes):
    def events(self, stream, wanted):
        """Returns the first event of the watch that satisfies `wanted`."""
        for message in stream:
            if message.WhichOneof("kind") == "event" and wanted(message.event):
                return message.event
        raise AssertionError("the watch ended")

    # --- Grants -------------------------------------------------------------------------------------------------------

    def test_a_new_grant_works_on_first_use_once_its_revision_has_arrived(self):
        probes, took = self.one_per_node(), []
        for i in range(100):
            asked = self.cluster.grants(
                "dev1",
                "Request",
                subject=principal("dev1"),
                resource=f"db/prod/first-{i}",
                actions=["read"],
                justification="first use",
                duration_ms=600_000,
            )
            self.assertFalse(probes[i % 3].check(asked.grant)["permit"])
            approved = self.cluster.grants(
                "oncall", "Approve", self.cluster.nodes[(i + 1) % 3], grant_id=asked.grant.id
            )
            began_ns = time.monotonic_ns()
            waited = probes[i % 3].ask("wait", approved.revision, 60000)
            self.assertEqual(waited["code"], 0, waited)
            took.append(waited["at_ns"] - began_ns)
            first = probes[i % 3].check(approved.grant)
            self.assertEqual((first["permit"], first["grant"]), (True, approved.grant.id), first)
        figures("until a guard has an approval's revision", took)

    def test_G5_a_thousand_grants_are_revoked_in_one_step(self):
        probes, n = self.one_per_node(pause_us=1000), 1000
        grants = self.many(n, ticket="INC-7")
        other = self.grant(probes)
        watch(probes, *grants)
        began_ns = time.monotonic_ns()
        response = self.cluster.grants(
            "operator",
            "BulkRevoke",
            self.cluster.nodes[1],
            filter={"ticket": "INC-7"},
            reason="closed",
            wait="ENFORCED",
        )
        returned_ns = time.monotonic_ns()
        self.assertEqual((response.barrier.grants, response.barrier.enforced, response.barrier.done), (n, 3, True))
        for grant in grants:
            self.verdicts.revoked(grant, returned_ns, probes)
        for probe in probes:
            probe.wait_permits(other, returned_ns)
        figures(f"BulkRevoke of {n} grants, enforced at 3 guards", [returned_ns - began_ns])

    def many(self, n, **fields):
        """Creates `n` active grants for `n` resources, with 100 calls at a time."""
        m, dev1, oncall = messages("grants"), self.cluster.stub("dev1", "Grants"), self.cluster.stub("oncall", "Grants")
        grants = []
        for first in range(0, n, 100):
            asked = [
                dev1.Request.future(
                    m.RequestRequest(
                        request_id=f"many-{i}",
                        subject=principal("dev1"),
                        resource=f"db/many/{i}",
                        actions=["read"],
                        justification="one of many",
                        duration_ms=600_000,
                        **fields,
                    ),
                    timeout=120,
                )
                for i in range(first, min(n, first + 100))
            ]
            approved = [
                oncall.Approve.future(
                    m.DecisionRequest(request_id=f"yes-{call.result().grant.id}", grant_id=call.result().grant.id),
                    timeout=120,
                )
                for call in asked
            ]
            grants += [call.result().grant for call in approved]
        return grants

    # --- Fencing ------------------------------------------------------------------------------------------------------

    def test_a_second_process_with_the_same_id_fences_the_first(self):
        first = self.probe("edge-1", lease_ms=3000).wait_deciding()
        grant = self.grant([first])
        second = self.probe("edge-1").wait_deciding()
        watch([second], grant)
        notice = first.wait_for("state", state="FENCED")
        denied = eventually("the first denies", lambda: [c for c in first.changes(grant) if not c["permit"]])
        self.assertEqual(denied[-1]["verdict"], "FENCED")
        second.wait_permits(grant, notice["at_ns"])
        response, returned_ns = self.revoke(grant)
        self.verdicts.revoked(grant, returned_ns, [first, second])
        self.assertEqual(self.receipts(grant)["edge-1"], ENFORCED)
        time.sleep(1)
        self.assertEqual(first.status()["state"], "FENCED", "fencing must be permanent")

    def test_G5_a_revocation_waits_for_the_lease_of_a_paused_and_fenced_guard(self):
        first = self.probe("edge-1", lease_ms=3000).wait_deciding()
        grant = self.grant([first])
        lease = first.status()
        first.pause()
        second = self.probe("edge-1", lease_ms=3000).wait_deciding()
        watch([second], grant)
        response, returned_ns = self.revoke(grant)
        self.verdicts.revoked(grant, returned_ns, [first, second])
        self.assertGreaterEqual(
            returned_ns,
            lease["at_ns"] + lease["valid_for_ms"] * 10**6,
            "the revocation returned while the first guard's lease was valid",
        )
        self.assertEqual(response.barrier.points, 2)
        first.resume()
        first.wait_for("state", state="FENCED")
        first.wait_checked(grant, time.monotonic_ns())

    def test_a_revocation_does_not_wait_for_a_guard_that_has_deregistered(self):
        leaver, stays = self.probe("leaver", lease_ms=60000).wait_deciding(), self.probe("stays").wait_deciding()
        grant = self.grant([leaver, stays])
        self.assertEqual(leaver.quit(), 0)
        began_ns = time.monotonic_ns()
        response, returned_ns = self.revoke(grant)
        self.verdicts.revoked(grant, returned_ns, [leaver, stays])
        self.assertLess(returned_ns - began_ns, 50 * SECOND, "the revocation must not wait for the lease")
        self.assertIn((response.barrier.enforced, response.barrier.left), [(1, 0), (1, 1)])

    # --- Uses ---------------------------------------------------------------------------------------------------------

    def test_uses_are_counted_over_all_guards(self):
        probes, rounds, permitted, grants = self.one_per_node(), 10, 0, []

        def get(grant):
            return self.cluster.grants("dev1", "Get", grant_id=grant.id).grant

        for _ in range(rounds):
            self.n_grants += 1
            grant = self.cluster.request_active(resource=f"db/uses/{self.n_grants}", max_uses=3)
            for probe in probes:
                self.assertEqual(probe.ask("wait", grant.revision, 60000)["code"], 0)
                self.assertEqual(probe.check(grant)["verdict"], "USE_REQUIRED")
            for probe in probes:
                probe.ask("spend", 3, grant.subject, grant.resource, "read")
            eventually("all uses are consumed", lambda: get(grant).uses == 3)
            grants.append(grant)
            spent = [probe.ask("rest") for probe in probes]
            self.assertEqual(sum(one["unknown"] for one in spent), 0, spent)
            self.assertEqual(sum(one["permits"] for one in spent), 3, spent)
            permitted += 3
        # The guards first wait for the sessions of the last uses, which never start.
        eventually(
            "the grants are exhausted", lambda: all(get(each).state == messages("grant").EXHAUSTED for each in grants)
        )
        print(f"{rounds} grants of 3 uses, 9 threads at 3 guards: {permitted} permitted", flush=True)

    def test_batched_uses_never_exceed_the_limit(self):
        probes = self.one_per_node(use_batch_size=4)
        grant = self.cluster.request_active(resource="db/uses/shared", max_uses=10)
        for probe in probes:
            probe.ask("wait", grant.revision, 60000)
            probe.ask("spend", 2, grant.subject, grant.resource, "read")
        eventually(
            "the grant is exhausted", lambda: self.cluster.grants("dev1", "Get", grant_id=grant.id).grant.uses == 10
        )
        spent = sum(probe.ask("rest")["permits"] for probe in probes)
        self.assertLessEqual(spent, 10)
        self.assertGreaterEqual(spent, 1)

    # --- Sessions -----------------------------------------------------------------------------------------------------

    def begin_session(self, probe, grant, description="psql"):
        number = probe.session(grant, description)
        self.assertGreater(number, 0)
        return number

    def n_sessions(self, name):
        points = self.cluster.call("auditor", "Enforcement", "ListPoints").points
        return [point.sessions for point in points if point.id == name]

    def test_sessions_are_events_and_end_with_their_grant(self):
        g, probe = messages("grant"), self.probe("edge-1", session_end_ms=2000).wait_deciding()
        grant = self.grant([probe])
        stream = self.cluster.watch("auditor", self.cluster.nodes[2], progress_ms=100)
        next(stream)
        number = self.begin_session(probe, grant)
        began = self.events(stream, lambda event: event.type == g.EVENT_SESSION_STARTED)
        self.assertEqual(
            (began.session.point, began.session.grant_id, began.session.description), ("edge-1", grant.id, "psql")
        )
        self.assertEqual(self.n_sessions("edge-1"), [1])
        probe.ask("hold")
        enforced = Background(lambda: self.revoke(grant)[0])
        ending = probe.wait_for("end_session", number=number)
        self.assertEqual((ending["grant"], ending["reason"]), (grant.id, "REVOKED"))
        self.events(stream, lambda event: event.type == g.EVENT_REVOKED)
        received = self.cluster.stub("operator", "Grants").Revoke  # A second call cannot revoke the grant again.
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION):
            received(end_request(grant, wait="RECEIVED"), timeout=60)
        self.assertFalse(probe.check(grant)["permit"], "new access must be denied while the session is still open")
        self.assertIsNone(enforced.returned_ns, "the revocation returned while a session was open")
        released = probe.ask("release")
        response = enforced.join()
        self.assertEqual((response.barrier.enforced, response.barrier.failed), (1, 0))
        self.assertGreater(enforced.returned_ns, ending["at_ns"])
        self.verdicts.revoked(grant, enforced.returned_ns, [probe])
        ended = self.events(stream, lambda event: event.type == g.EVENT_SESSION_ENDED)
        self.assertEqual(ended.session.id, began.session.id)
        print(
            f"the session ran on for {(released['at_ns'] - ending['at_ns']) / 10**6:.1f} ms, and the revocation waited",
            flush=True,
        )

    def test_wait_received_does_not_wait_for_sessions(self):
        probe = self.probe("edge-1", ends="sessions", session_end_ms=60000, lease_ms=60000).wait_deciding()
        grant = self.grant([probe])
        self.begin_session(probe, grant)
        probe.ask("hold")
        response, returned_ns = self.revoke(grant, wait="RECEIVED")
        self.verdicts.revoked(grant, returned_ns, [probe])
        self.assertFalse(response.barrier.done)
        self.assertIn(self.receipts(grant)["edge-1"], (WAITING, RECEIVED))
        probe.ask("release")
        eventually("the session's end is confirmed", lambda: self.receipts(grant) == {"edge-1": ENFORCED})

    def test_a_session_that_does_not_end_makes_the_revocation_fail(self):
        probe, other = self.probe("edge-1", session_end_ms=200).wait_deciding(), self.probe("edge-2").wait_deciding()
        grant = self.grant([probe, other])
        self.begin_session(probe, grant)
        probe.ask("hold")
        done = cli(self.cluster, "operator", "revoke", grant.id, "--reason", "over")
        returned_ns = time.monotonic_ns()
        self.assertEqual(done.returncode, 5, done.stdout + done.stderr)
        self.assertIn("FAILED", done.stderr)
        self.assertIn("edge-1", done.stderr)
        self.verdicts.revoked(grant, returned_ns, [probe, other])  # The guard still denies new access.
        self.assertEqual(self.receipts(grant), {"edge-1": FAILED, "edge-2": ENFORCED})
        self.assertEqual(cli(self.cluster, "operator", "barrier", grant.id).returncode, 5)
        probe.ask("release")

    def test_a_session_ends_at_its_deadline_and_optionally_when_the_guard_is_stale(self):
        probe = self.probe("edge-1", lease_ms=1000, end_sessions_when_stale=True).wait_deciding()
        short, long = self.grant([probe], duration_ms=1500), self.grant([probe])
        ends, stays = self.begin_session(probe, short), self.begin_session(probe, long)
        self.assertIn(probe.wait_for("end_session", number=ends)["reason"], ("EXPIRED", "PAST_DEADLINE"))
        self.assertEqual(probe.received("end_session", number=stays), [])
        for node in self.cluster.nodes:
            node.kill()
        self.assertEqual(probe.wait_for("end_session", number=stays)["reason"], "STALE")

    # --- Receipts -----------------------------------------------------------------------------------------------------

    def test_receipts_are_shown_and_published_as_an_event(self):
        g, probes = messages("grant"), self.one_per_node(lease_ms=2000)
        grant = self.grant(probes)
        stream = self.cluster.watch("auditor", self.cluster.nodes[1], progress_ms=100)
        next(stream)
        probes[2].pause()
        response, returned_ns = self.revoke(grant)
        self.verdicts.revoked(grant, returned_ns, probes)
        notice = self.events(stream, lambda event: event.type == g.EVENT_BARRIER_COMPLETED)
        self.assertEqual(notice.barrier.id, response.barrier.id)
        self.assertEqual(
            (notice.barrier.grant_id, notice.barrier.enforced, notice.barrier.lease_expired), (grant.id, 2, 1)
        )
        shown = cli(self.cluster, "operator", "barrier", grant.id)
        self.assertEqual(shown.returncode, 0, shown.stderr)
        for name, level in (("edge-1", "ENFORCED"), ("edge-2", "ENFORCED"), ("edge-3", "LEASE_EXPIRED")):
            self.assertRegex(shown.stdout, rf"(?m)^{name} +{level} ")
        data = json.loads(cli(self.cluster, "operator", "barrier", response.barrier.id, "--output", "json").stdout)
        self.assertEqual(len(data["receipts"]), 3)
        probes[2].resume()

    def test_points_are_listed(self):
        self.one_per_node(lease_ms=3000)
        listed = cli(self.cluster, "operator", "points")
        self.assertEqual(listed.returncode, 0, listed.stderr)
        for name in ("edge-1", "edge-2", "edge-3"):
            self.assertRegex(listed.stdout, rf"(?m)^{name} +db/\* +3s? .*connected .* {principal('proxy1')}")
