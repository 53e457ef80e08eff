"""Tests G5 with real processes. A waiting revocation returns OK when every enforcement point in its scope denies
access.

Otherwise, it names the points that have not confirmed."""

import signal
import unittest
import uuid

import pytest

from tests.support.harness import LONG_LEASES, Cluster, eventually, grpc, messages, principal, refused
from tests.support.point import Point

WAIT = {"COMMITTED": 0, "RECEIVED": 1, "ENFORCED": 2}
ENFORCED, FAILED, LEASE_EXPIRED, LEFT, RECEIVED, WAITING = 1, 2, 3, 4, 5, 6


class Barrier(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(settings=LONG_LEASES)
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def tearDown(self):
        """Removes the enforcement points, because the next test registers its own."""
        points = lambda: [p for p in self.points("operator") if p.absent_since_ms == 0]
        eventually("all points have been ended", lambda: not [p for p in points() if not self.expire_lease(p)])
        self.assertEqual(self.exposures(), [], "an exposure would affect the next test")

    def exposures(self):
        return list(self.cluster.call("operator", "Enforcement", "ListExposures").exposures)

    def expire_lease(self, point):
        """Revokes a grant in the scope of a disconnected point, so that its lease expires. Returns whether the point
        was removed."""
        grant = self.cluster.request_active(resource=point.scope[0].replace("*", "x"))
        self.revoke(grant, timeout=30)
        return point.instance not in [p.instance for p in self.points("operator")]

    def points(self, user):
        return self.cluster.call(user, "Enforcement", "ListPoints").points

    def barrier_of(self, user="operator", **what):
        return self.cluster.call(user, "Enforcement", "GetBarrier", **what)

    def revoke(self, grant, wait="ENFORCED", node=None, timeout=30, request_id=None, user="operator", **fields):
        """Makes one revocation attempt, without retries."""
        request = messages("grants").EndRequest(
            request_id=request_id or str(uuid.uuid4()), grant_id=grant.id, reason="over", wait=WAIT[wait], **fields
        )
        return self.cluster.stub(user, "Grants", node).Revoke(request, timeout=timeout)

    def test_without_points_a_revocation_is_enforced_when_it_is_committed(self):
        response = self.revoke(self.cluster.request_active(resource="nobody/guards"))
        self.assertTrue(response.barrier.done)
        self.assertEqual(
            (response.barrier.id, response.barrier.points, response.barrier.grants), (response.revision, 0, 1)
        )

    def test_operators_and_auditors_list_exposures_in_pages(self):
        cluster = self.cluster
        page = lambda user, **fields: cluster.call(user, "Enforcement", "ListExposures", **fields)
        with Point(cluster, "edge-1") as point:
            grant = cluster.request_active()
            sessions = [point.fail(grant, "timeout", description=f"pts/{n}") for n in range(5)]
            eventually("the sessions are reported", lambda: len(self.exposures()) == 5)
            first = page("auditor", page_size=2)
            # The page token must remain valid after the last exposure of the previous page is resolved.
            removed = first.exposures[-1].session.description
            point.terminate(sessions.pop(int(removed[-1])))
            eventually("one exposure is resolved", lambda: len(self.exposures()) == 4)
            second = page("auditor", page_size=2, page_token=first.next_page_token)
            last = page("auditor", page_size=2, page_token=second.next_page_token)
            self.assertEqual(
                [[exposure.session.description for exposure in each.exposures] for each in (first, second, last)],
                [["pts/0", "pts/1"], ["pts/2", "pts/3"], ["pts/4"]],
            )
            self.assertEqual(last.next_page_token, "")
            for user in "dev1", "proxy1":
                with self.assertRaises(grpc.RpcError) as denied:
                    page(user)
                self.assertEqual(denied.exception.code(), grpc.StatusCode.PERMISSION_DENIED)
            for session in sessions:
                point.terminate(session)
            eventually("all exposures are resolved", lambda: not self.exposures())
            self.revoke(grant)

    def test_G5_the_barrier_waits_for_each_point_and_holds_their_receipts(self):
        cluster = self.cluster
        with Point(cluster, "edge-1", node=cluster.nodes[0]) as one, Point(
            cluster, "edge-2", node=cluster.nodes[1]
        ) as two, Point(cluster, "elsewhere", scope=["web/*"], node=cluster.nodes[2]):
            grant = cluster.request_active()
            for point in (one, two):
                eventually("the point has the grant", lambda point=point: grant.id in point.grants)
            for wait in ("ENFORCED", "RECEIVED"):
                for node in cluster.nodes:
                    again = cluster.request_active()
                    response = self.revoke(again, wait, node)
                    self.assertEqual((response.barrier.points, response.grant.state), (2, messages("grant").REVOKED))
                    if wait == "ENFORCED":
                        self.assertTrue(response.barrier.done)
                        self.assertEqual(response.barrier.enforced, 2)
            response = self.revoke(grant)
            for point in (one, two):
                self.assertNotIn(grant.id, point.grants)
            view = self.barrier_of(grant_id=grant.id)
            self.assertEqual(view.barrier.id, response.revision)
            self.assertEqual({(r.point, r.level) for r in view.receipts}, {("edge-1", ENFORCED), ("edge-2", ENFORCED)})
            self.assertEqual(self.barrier_of(barrier=response.revision).barrier, view.barrier)
            self.assertEqual(cluster.assert_one_history().revision, cluster.status(cluster.nodes[0]).revision)

    def test_silent_point_is_named_until_its_lease_expires(self):
        cluster = self.cluster
        with Point(cluster, "edge-1") as one, Point(cluster, "mute", lease_ms=3000) as mute:
            mute.acknowledges = False
            grant = cluster.request_active()
            eventually("the points have the grant", lambda: grant.id in one.grants and grant.id in mute.grants)
            request_id = str(uuid.uuid4())
            with refused(
                self,
                grpc.StatusCode.DEADLINE_EXCEEDED,
                "PENDING: revoked at revision",
                "not confirmed by mute (until ",
                grant.id,
            ):
                self.revoke(grant, request_id=request_id, wait_ms=500)
            view = self.barrier_of(grant_id=grant.id)
            self.assertFalse(view.barrier.done)
            self.assertIn(("mute", WAITING), {(r.point, r.level) for r in view.receipts})
            response = self.revoke(grant, request_id=request_id)
            self.assertTrue(response.replayed and response.barrier.done)
            self.assertEqual((response.barrier.enforced, response.barrier.lease_expired), (1, 1))
            self.assertFalse(mute.promised(), "LEASE_EXPIRED was reported while the lease was valid")
            eventually("the silent point is notified", lambda: mute.ended is not None)
            self.assertNotIn("mute", [p.id for p in self.points("operator")])

    def test_an_approver_sees_the_maximum_wait_for_a_silent_point(self):
        with Point(self.cluster, "quiet", lease_ms=60000) as quiet:
            quiet.acknowledges = False
            grant = self.cluster.request_active()
            eventually("the point has the grant", lambda: grant.id in quiet.grants)
            self.revoke(grant, "COMMITTED", user="oncall")
            (receipt,) = self.barrier_of("oncall", grant_id=grant.id).receipts
            self.assertEqual(receipt.level, WAITING)
            self.assertTrue(0 < receipt.left_ms < 62000, receipt.left_ms)
            quiet.deregister()

    def test_the_response_arrives_before_the_callers_deadline(self):
        with Point(self.cluster, "quiet", lease_ms=60000) as quiet:
            quiet.acknowledges = False
            grant, request_id = self.cluster.request_active(), str(uuid.uuid4())
            eventually("the point has the grant", lambda: grant.id in quiet.grants)

            def is_pending():
                with self.assertRaises(grpc.RpcError) as caught:
                    self.revoke(grant, request_id=request_id, timeout=0.4)
                return "PENDING" in caught.exception.details()

            eventually(
                "the response beats the deadline; the margin is 20 ms, which a busy machine may miss", is_pending
            )

            def command_names_it():
                output = self.cluster.output(
                    "operator",
                    "revoke",
                    grant.id,
                    "--reason",
                    "over",
                    "--request-id",
                    request_id,
                    "--timeout",
                    "1s",
                    code=4,
                )
                return "PENDING" in output and "quiet" in output

            eventually("the command also reports PENDING in time", command_names_it)
            quiet.deregister()

    def test_deregistration_removes_a_point_at_once(self):
        cluster = self.cluster
        with Point(cluster, "leaver", lease_ms=60000) as leaver:
            grant = cluster.request_active()
            eventually("the point has the grant", lambda: grant.id in leaver.grants)
            leaver.acknowledges = False
            leaver.deregister()
            response = self.revoke(grant, timeout=30)
            self.assertTrue(response.barrier.done)
            self.assertIn((response.barrier.points, response.barrier.left), [(1, 1), (0, 0)])

    def revoked(self, grant):
        """Revokes the grant with the CLI as an operator, and returns the exit code and stderr."""
        done = self.cluster.lapse("operator", "revoke", grant.id, "--reason", "stolen", "--timeout", "30s", code=None)
        return done.returncode, done.stderr

    def test_G5_a_point_that_cannot_terminate_sessions_is_named_and_prevents_success(self):
        """The test has its own scope, because a check-only point affects the grants in its scope for an hour after it
        has left."""
        with Point(self.cluster, "checks", ["checked/*"], ends="NOTHING") as checks, Point(
            self.cluster, "ends", ["checked/*"], ends="SESSIONS"
        ):
            grant = self.cluster.request_active(resource="checked/x")
            eventually("the point has the grant", lambda: grant.id in checks.grants)
            code, output = self.revoked(grant)
            self.assertEqual(code, 7, output)
            self.assertIn("NOT ENDED: checks: the point only checks access and cannot terminate sessions", output)
            barrier = self.cluster.lapse("operator", "barrier", grant.id, code=7).stdout
            self.assertRegex(barrier, r"checks +RECEIVED .*existing sessions may be open")
            self.assertRegex(barrier, r"1 confirmed, 1 only deny")

    def test_G5_the_work_of_a_dead_point_is_exposed_until_a_successor_scans_its_location(self):
        before, later = self.cluster.request_active(), self.cluster.request_active()
        with Point(self.cluster, "host", ends="SESSIONS", lease_ms=1000, locations=["host-a"]) as dead:
            eventually("the point has the grants", lambda: later.id in dead.grants)
            dead.silence()
        code, output = self.revoked(before)
        self.assertEqual(code, 7, output)
        self.assertRegex(output, "NOT ENDED.*host")
        self.assertEqual([(p.id, p.absent_since_ms > 0) for p in self.points("operator")], [("host", True)])
        self.assertEqual(self.revoked(self.cluster.request_active())[0], 0, "the dead point never had this grant")
        with Point(self.cluster, "host", ends="SESSIONS", locations=["host-b"]) as elsewhere:
            eventually("the successor has reported its scan", lambda: elsewhere.committed.scan_revision)
            self.assertEqual(self.revoked(later)[0], 7, "a scan of another location is no evidence")
        with Point(self.cluster, "host", ends="SESSIONS", locations=["host-a"], scans=False) as successor:
            eventually("the successor has reported its sessions", lambda: successor.committed.revision)
            self.cluster.lapse("operator", "barrier", later.id, code=7)
            successor.scan()
            eventually("the scan is committed", successor.is_reported)
            for grant in (before, later):
                self.cluster.lapse("operator", "barrier", grant.id, code=0)

    def test_only_revocations_can_wait_and_invalid_barrier_requests_are_rejected(self):
        cluster = self.cluster
        grant = cluster.request_active()
        for method in ("Cancel", "Complete"):
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "wait"):
                cluster.grants("dev1", method, grant_id=grant.id, wait=2)
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "wait has the unknown value 3"):
            cluster.grants("operator", "Revoke", grant_id=grant.id, wait=3)
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "wait_ms"):
            cluster.grants("operator", "Revoke", grant_id=grant.id, wait="COMMITTED", wait_ms=5)
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "exactly one of"):
            self.barrier_of()
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "exactly one of"):
            self.barrier_of(grant_id=grant.id, barrier=7)
        with refused(self, grpc.StatusCode.NOT_FOUND, "no such revocation"):
            self.barrier_of(grant_id=grant.id)
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "operators and auditors"):
            self.points("dev1")
        self.revoke(grant)
        self.assertTrue(
            self.barrier_of("dev1", grant_id=grant.id).barrier.done,
            "a requester can read the barrier of their own grant",
        )
        with refused(self, grpc.StatusCode.NOT_FOUND):
            self.barrier_of("dev2", grant_id=grant.id)
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION):
            self.revoke(grant)

    def test_revoke_matching_ends_what_matches_and_waits_for_the_points(self):
        cluster = self.cluster
        with Point(cluster, "edge-1") as one:
            grants = [cluster.request_active(ticket="T-1") for _ in range(5)]
            other = cluster.request_active(ticket="T-2")
            eventually("the point has them", lambda: {g.id for g in grants} | {other.id} <= set(one.grants))
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT):
                cluster.grants("operator", "BulkRevoke", reason="all of them?")
            with refused(self, grpc.StatusCode.PERMISSION_DENIED):
                cluster.grants("dev1", "BulkRevoke", filter={"ticket": "T-1"}, reason="no")
            response = cluster.grants("operator", "BulkRevoke", filter={"ticket": "T-1"}, reason="closed", wait=2)
            self.assertEqual((response.barrier.grants, response.barrier.done, response.barrier.enforced), (5, True, 1))
            self.assertEqual(set(one.grants), {other.id})
            self.assertTrue(self.barrier_of(barrier=response.revision).barrier.done)
            self.revoke(other)

    def test_a_retry_returns_the_current_outcome_of_a_failed_revocation(self):
        cluster = self.cluster
        with Point(cluster, "stuck", lease_ms=60000) as stuck:
            grant, request_id = cluster.request_active(), str(uuid.uuid4())
            session = stuck.fail(grant, "pts/3 does not end")
            eventually("the failure is committed", stuck.is_reported)
            for _ in range(2):
                with refused(self, grpc.StatusCode.ABORTED, "FAILED: stuck: pts/3 does not end"):
                    self.revoke(grant, request_id=request_id)
            self.assertTrue(self.revoke(grant, "RECEIVED", request_id=request_id).barrier.done)
            self.assertEqual(self.revoked(cluster.request_active())[0], 0, "the stuck session belongs to another grant")
            stuck.terminate(session)
            eventually("the termination is committed", stuck.is_reported)
            barrier = self.revoke(grant, request_id=request_id).barrier
            self.assertEqual(
                (barrier.first_outcome, barrier.outcome),
                (messages("grant").OUTCOME_FAILED, messages("grant").OUTCOME_ENFORCED),
            )

    @pytest.mark.quick
    def test_a_wait_survives_the_death_of_the_leader(self):
        """A retry with the same request_id on another node finds the same barrier."""
        cluster = self.cluster
        with Point(cluster, "mute", node=cluster.nodes[2], lease_ms=2000) as mute:
            grant = cluster.request_active()
            eventually("the point has the grant", lambda: grant.id in mute.grants)
            mute.acknowledges = False
            request_id = str(uuid.uuid4())
            with refused(self, grpc.StatusCode.DEADLINE_EXCEEDED, "mute"):
                self.revoke(grant, request_id=request_id, wait_ms=300)
            leader = cluster.leader()
            leader.kill()
            try:
                node = next(n for n in cluster.alive())
                response = eventually("the revocation is enforced", lambda: self.attempt(grant, request_id, node))
                self.assertTrue(response.barrier.done and response.barrier.lease_expired == 1)
                self.assertFalse(mute.promised())
            finally:
                leader.start()
                cluster.wait_ready()

    def waits(self, node, n):
        eventually(f"{n} calls wait at node {node.id}", lambda: node.metric("lapse_barrier_waits") == n)

    def begin(self, grant, node, request_id):
        end = messages("grants").EndRequest(
            request_id=request_id, grant_id=grant.id, reason="over", wait=WAIT["ENFORCED"]
        )
        return self.cluster.stub("operator", "Grants", node).Revoke.future(end, timeout=60)

    def test_waits_are_released_on_cancellation_and_resume_elsewhere_when_a_node_stops(self):
        cluster = self.cluster
        node, other = cluster.nodes[1], cluster.nodes[2]
        with Point(cluster, "mute", node=cluster.nodes[0], lease_ms=20000) as mute:
            mute.acknowledges = False
            grant = cluster.request_active()
            eventually("the point has the grant", lambda: grant.id in mute.grants)
            request_id = str(uuid.uuid4())
            gone, stays = self.begin(grant, node, request_id), self.begin(grant, node, request_id)
            self.waits(node, 2)
            gone.cancel()
            self.waits(node, 1)
            eventually(
                "the metrics show the open barrier",
                lambda: node.metric("lapse_barriers_open") == 1 and node.metric("lapse_barrier_oldest_seconds") > 0,
            )
            self.assertEqual(node.kill(signal.SIGTERM), 0, node.log()[-3000:])
            with refused(self, grpc.StatusCode.UNAVAILABLE, "lapse barrier"):
                stays.result()
            node.start()
            cluster.wait_ready()
            cluster.renew("operator", node)
            again = self.begin(grant, other, request_id)
            self.waits(other, 1)
            mute.acknowledges = True
            mute.acknowledge()
            self.assertEqual(again.result().barrier.enforced, 1)
            self.assertGreater(
                other.metric("lapse_enforcement_seconds_sum"), 0, "the metric must include the wait for the point"
            )
            mute.deregister()
            eventually("the point has deregistered", lambda: "mute" not in [p.id for p in self.points("operator")])

    def attempt(self, grant, request_id, node):
        try:
            return self.revoke(grant, request_id=request_id, node=node)
        except grpc.RpcError:
            self.cluster.renew("operator", node)
            return None

    def test_a_role_of_an_enforcer_has_a_scope(self):
        cluster = self.cluster
        cluster.call(
            "operator",
            "Cluster",
            "SetRoles",
            binding={"member": principal("outsider"), "roles": ["enforcer"], "scope": ["web/*", "db/prod/*", "web/*"]},
        )
        bindings = {b.member: b for b in cluster.call("operator", "Cluster", "ListRoles").bindings}
        self.assertEqual(list(bindings[principal("outsider")].scope), ["db/prod/*", "web/*"])
        self.assertEqual(list(bindings[principal("proxy1")].scope), [])
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "resource"):
            cluster.call(
                "operator",
                "Cluster",
                "SetRoles",
                binding={"member": principal("outsider"), "roles": ["enforcer"], "scope": ["a b"]},
            )
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("outsider")})


class SingleNode(unittest.TestCase):
    def test_G5_a_single_node_renews_leases_and_confirms_revocations_also_after_a_restart(self):
        with Cluster(nodes=1) as cluster:
            node = cluster.nodes[0]
            for restart in (False, True):
                if restart:
                    self.assertEqual(node.kill(signal.SIGTERM), 0, node.log()[-3000:])
                    node.start()
                    cluster.wait_ready()
                    for user in ("operator", "dev1", "oncall", "proxy1"):
                        cluster.renew(user, node)
                with Point(cluster, f"edge-{restart}", lease_ms=1000) as edge:
                    grant = cluster.request_active()
                    eventually("the point has the grant", lambda: grant.id in edge.grants)
                    response = cluster.grants("operator", "Revoke", grant_id=grant.id, wait=2)
                    self.assertEqual((response.barrier.enforced, response.barrier.done), (1, True))
                    edge.acknowledges = False
                    mute = cluster.request_active()
                    response = cluster.grants("operator", "Revoke", grant_id=mute.id, wait=2)
                    self.assertEqual((response.barrier.lease_expired, response.barrier.done), (1, True))
                    self.assertFalse(edge.promised())
