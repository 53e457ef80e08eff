"""Tests Enforcement.Subscribe with real processes: registration, snapshots, failover, fencing, deregistration and
protocol violations."""

import contextlib
import os
import queue
import threading
import time
import unittest

from tests.support.harness import LONG_LEASES, Cluster, eventually, grpc, messages, principal, refused
from tests.support.point import EVERY_LEVEL
from tests.support.subscriber import Link

STOP = object()


class Point:
    """An enforcement point that sends the messages that the test specifies, and records all responses."""

    def __init__(self, cluster, node=None, user="proxy1", register=True, **terms):
        self.cluster, self.user = cluster, user
        self.instance = terms.pop("instance", None) or os.urandom(16)
        self.id = terms.pop("id", "edge-" + self.instance.hex()[:8])
        self.scope = terms.pop("scope", ["db/prod/*"])
        self.words = queue.Queue()
        self.responses, self.lock = [], threading.Lock()
        self.status = None
        if register:
            self.send(
                registration={
                    "id": self.id,
                    "instance": self.instance,
                    "scope": self.scope,
                    "termination": "TERMINATION_ALWAYS",
                    "level": EVERY_LEVEL,
                    **terms,
                }
            )
        self.call = cluster.stub(user, "Enforcement", node or cluster.nodes[0]).Subscribe(iter(self.words.get, STOP))
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        try:
            for response in self.call:
                with self.lock:
                    self.responses.append(response)
        except grpc.RpcError:
            pass
        self.status = (self.call.code(), self.call.details())

    def send(self, **kind):
        self.words.put(messages("enforcement").SubscribeRequest(**kind))

    def all(self, kind):
        with self.lock:
            return [getattr(response, kind) for response in self.responses if response.WhichOneof("kind") == kind]

    def wait(self, kind, n=1):
        def attempt():
            if self.status is not None and len(self.all(kind)) < n:
                raise AssertionError(f"the stream ended with {self.status} before its {kind}")
            return len(self.all(kind)) >= n

        eventually(f"{kind} for {self.id}", attempt)
        return self.all(kind)[n - 1]

    def wait_event(self, kind, grant):
        """Waits for the event of this type about the grant."""

        def attempt():
            return next(
                (event for event in self.all("event") if event.grant.id == grant.id and event.type == kind), None
            )

        return eventually(f"event {kind} for {self.id}", attempt)

    def wait_served(self):
        self.wait("registered")
        return self.wait("snapshot_end")

    def wait_renewal(self):
        def attempt():
            self.send(ping={"sequence": len(self.all("pong")) + 1})
            time.sleep(0.1)  # Ten pings per second.
            return next((pong for pong in self.all("pong") if pong.ttl_ms > 0), None)

        return eventually(f"a lease renewal for {self.id}", attempt)

    def ended(self):
        eventually(f"the end of {self.id}'s stream", lambda: self.status)
        return self.status

    def close(self):
        self.words.put(STOP)
        self.call.cancel()
        self.reader.join()


class SnapshotSlots(unittest.TestCase):
    def start_point(self, cluster, node=None, scope="db/prod/*"):
        point = Point(cluster, node, scope=[scope], synchronize_first=True, lease_ms=60_000)
        self.enterContext(contextlib.closing(point)).wait("registered")
        return point

    def test_G11_slow_points_receive_events_while_they_wait_and_delay_no_nearby_point(self):
        cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        rules = [dict(name="all", requesters=["user:*"], resources=["db/*"], automatic=True)]
        cluster.call("operator", "Policies", "Apply", policy=dict(name="test", rules=rules))
        terms = dict(subject=principal("dev1"), actions=["read"], justification="x" * 1000, duration_ms=600_000)
        *kept, revoked = (cluster.grants("dev1", "Request", resource=f"db/prod/{n}", **terms).grant for n in range(600))
        links = [self.enterContext(contextlib.closing(Link(cluster.nodes[0]))) for _ in range(5)]
        for link in links:
            link.ONE_WAY_S, link.rate = 0, 10_000  # A snapshot takes more than a minute.
            link.id = link.endpoint  # The cluster keeps one channel for each ID.
        slow = [self.start_point(cluster, link) for link in links]
        for point in slow:
            point.send(ping={"sequence": 1})
            point.send(ping={"sequence": 2})
        self.start_point(cluster, scope=kept[0].resource).wait_served()
        self.start_point(cluster).wait_served()
        for point in slow:
            point.send(ping={"sequence": 3})
        cluster.lapse("operator", "revoke", revoked.id, "--reason", "the work is done")

        def list_states():
            return {point.state for point in cluster.call("operator", "Enforcement", "ListPoints").points}

        eventually("all points are shown as synchronizing", lambda: list_states() == {"synchronizing"})
        for link in links:
            link.rate = None
        for point in slow:
            end = point.wait_served()
            kinds = [response.WhichOneof("kind") for response in point.responses]
            self.assertLessEqual({"progress", "event"}, set(kinds[: kinds.index("snapshot_end")]))
            self.assertLessEqual(point.wait_event(messages("grant").EVENT_REVOKED, revoked).revision, end.revision)
            received = [grant.id for grant in point.all("snapshot_grant") if grant.id != revoked.id]
            self.assertCountEqual(received, [grant.id for grant in kept])
            self.assertFalse(point.all("pong") or point.all("resync"))


class Enforcement(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        # dev2 is an enforcer for one subtree only, and has no other role.
        cls.cluster.call(
            "operator",
            "Cluster",
            "SetRoles",
            binding={"member": principal("dev2"), "roles": ["enforcer"], "scope": ["db/prod/*"]},
        )

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def setUp(self):
        self.points = []

    def tearDown(self):
        for point in self.points:
            point.close()

    def point(self, *args, **kwargs):
        self.points.append(Point(self.cluster, *args, **kwargs))
        return self.points[-1]

    def assert_ended(self, point, code, *words):
        status, details = point.ended()
        self.assertEqual(status, code, details)
        for word in words:
            self.assertIn(word, details)

    # --- Normal operation ---------------------------------------------------------------------------------------------

    def test_a_point_on_any_node_receives_the_usable_grants_of_its_scope_and_their_events(self):
        cluster, g = self.cluster, messages("grant")
        before = cluster.request_active(resource="db/prod/before")
        other = cluster.request_active(resource="db/test/other")
        points = [self.point(node) for node in cluster.nodes]
        for point, node in zip(points, cluster.nodes):
            point.wait_served()
            registered = point.all("registered")[0]
            self.assertEqual((registered.node_id, registered.lease_ms), (node.id, 3000))
            self.assertEqual(
                [grant.id for grant in point.all("snapshot_grant") if grant.id in (before.id, other.id)], [before.id]
            )
        after = cluster.request_active(resource="db/prod/after")
        cluster.grants("operator", "Revoke", grant_id=before.id, reason="over")
        for point in points:
            point.wait_event(g.EVENT_ACTIVATED, after)
            point.wait_event(g.EVENT_REVOKED, before)
            self.assertLessEqual(
                {event.type for event in point.all("event")},
                {
                    g.EVENT_ACTIVATED,
                    g.EVENT_USED,
                    g.EVENT_EXPIRED,
                    g.EVENT_REVOKED,
                    g.EVENT_COMPLETED,
                    g.EVENT_EXHAUSTED,
                },
            )

    def test_P3_a_ping_returns_a_lease_renewal_and_the_cluster_time(self):
        for node in self.cluster.nodes:
            point = self.point(node, lease_ms=2000)
            point.wait_served()
            pong = point.wait_renewal()
            self.assertLessEqual(pong.ttl_ms, 2000)
            self.assertGreater(pong.time_us, 0)

    def test_G5_a_waiting_revocation_returns_when_the_point_has_confirmed(self):
        cluster, g = self.cluster, messages("grant")
        point = self.point(cluster.followers()[0], scope=["g5/*"])
        point.wait_served()
        point.wait_renewal()
        grant = cluster.request_active(resource="g5/orders")
        point.wait_event(g.EVENT_ACTIVATED, grant)
        responses = []
        caller = threading.Thread(
            target=lambda: responses.append(
                cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over", wait="ENFORCED", wait_ms=60000)
            )
        )
        caller.start()
        revoked = point.wait_event(g.EVENT_REVOKED, grant)
        self.assertEqual(responses, [])
        point.send(ack={"received": revoked.revision, "enforced": revoked.revision})
        caller.join()
        barrier = responses[0].barrier
        self.assertTrue(barrier.done)
        self.assertEqual((barrier.points, barrier.enforced), (1, 1), barrier)

    def test_G7_gapless_a_point_resumes_at_another_node_after_its_cursor(self):
        cluster, g = self.cluster, messages("grant")
        point = self.point(cluster.nodes[0])
        cursor = point.wait_served().revision
        epoch = point.responses[0].epoch
        point.close()
        grant = cluster.request_active(resource="db/prod/moved")
        moved = self.point(cluster.nodes[1], instance=point.instance, id=point.id, epoch=epoch, revision=cursor)
        moved.wait_event(g.EVENT_ACTIVATED, grant)
        self.assertEqual(moved.all("snapshot_end"), [])
        moved.send(ack={"received": cursor, "enforced": cursor})
        moved.wait_renewal()

    def lose_confirmation(self, resource):
        """Revokes a grant at a point that closes its stream without a confirmation. Returns the revocation's revision,
        and the parameters with which the point resumes."""
        terms = {"scope": [resource], "lease_ms": 15000}
        point = self.point(self.cluster.nodes[0], **terms)
        point.wait_served()
        grant = self.cluster.request_active(resource=resource)
        point.wait_renewal()
        self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over", wait="COMMITTED")
        revision = point.wait_event(messages("grant").EVENT_REVOKED, grant).revision
        point.close()
        position = {"epoch": point.responses[0].epoch, "revision": revision}
        return revision, {"instance": point.instance, "id": point.id, **position, **terms}

    def barrier(self, revision):
        return self.cluster.call("operator", "Enforcement", "GetBarrier", barrier=revision).barrier

    def test_a_confirmation_in_the_registration_completes_a_barrier_without_another_message(self):
        revision, resumption = self.lose_confirmation("early/accepted")
        self.point(self.cluster.nodes[1], ack={"received": revision, "enforced": revision}, **resumption)
        eventually("the barrier is complete", lambda: self.barrier(revision).done)
        self.assertEqual(self.barrier(revision).enforced, 1)

    def test_G5_a_confirmation_in_the_registration_counts_only_if_the_stream_resumes_in_the_same_history(self):
        revision, resumption = self.lose_confirmation("early/ignored")
        node, ack = self.cluster.nodes[1], {"received": revision, "enforced": revision}
        known = {"epoch": resumption["epoch"], "revision": revision, "hash": bytes(32)}
        self.assert_ended(self.point(node, ack=ack, known=known, **resumption), grpc.StatusCode.DATA_LOSS)
        for invalid in {"received": revision + 1}, {"received": revision - 1, "enforced": revision}:
            self.assert_ended(
                self.point(node, ack=invalid, **resumption), grpc.StatusCode.INVALID_ARGUMENT, "acknowledg"
            )
        resynced = self.point(node, ack=ack, **resumption | {"epoch": resumption["epoch"] - 1})
        resynced.wait("resync")
        resynced.wait_served()
        resynced.send(goodbye={})
        eventually("the barrier is complete", lambda: self.barrier(revision).done)
        self.assertEqual(self.barrier(revision).enforced, 0)

    def test_a_point_that_reports_uses_receives_the_result_of_each_write(self):
        cluster = self.cluster
        grant = cluster.request_active(resource="db/prod/counted", max_uses=2)
        point = self.point()
        point.wait_served()
        for i in range(3):
            point.send(use={"request_id": f"use-{i}-{point.id}", "grant_id": grant.id, "count": 1})
            point.wait("write_result", i + 1)
        results = point.all("write_result")
        self.assertEqual([result.code for result in results][:2], [0, 0])
        self.assertNotEqual(results[2].code, 0)
        self.assertEqual(results[2].request_id, f"use-2-{point.id}")

    def test_sessions_are_recorded(self):
        cluster = self.cluster
        grant = cluster.request_active(resource="db/prod/session")
        point = self.point()
        point.wait_served()
        session = os.urandom(16)
        point.send(session_started={"session": session, "grant_id": grant.id, "description": "psql"})

        def sessions():
            points = cluster.call("auditor", "Enforcement", "ListPoints").points
            return [p.sessions for p in points if p.id == point.id]

        eventually("the session is open", lambda: sessions() == [1])
        point.send(session_ended={"session": session})
        eventually("the session is over", lambda: sessions() == [0])

    def test_with_a_grant_a_user_can_look_up_the_address_of_its_resource(self):
        cluster = self.cluster
        grant = cluster.request_active(resource="db/prod/where")
        reached = self.point(scope=["db/prod/where"], address="postgresql://db-1:5432")
        for point in (reached, self.point(), self.point(scope=["db/test/*"], address="postgresql://db-2:5432")):
            point.wait_served()
        found = cluster.call("dev1", "Enforcement", "FindPoints", grant_id=grant.id).points
        self.assertEqual(
            [(p.id, p.principal, p.address) for p in found],
            [(reached.id, principal("proxy1"), "postgresql://db-1:5432")],
        )
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "the grant is for db/prod/where"):
            cluster.call("dev1", "Enforcement", "FindPoints", grant_id=grant.id, resource="db/prod/other")
        with refused(self, grpc.StatusCode.NOT_FOUND):
            cluster.call("dev2", "Enforcement", "FindPoints", grant_id=cluster.request_active(resource="web/where").id)
        asked = cluster.grants(
            "dev1",
            "Request",
            subject=principal("dev1"),
            resource="db/prod/where",
            actions=["read"],
            justification="why not",
            duration_ms=600_000,
        ).grant
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION, "PENDING"):
            cluster.call("dev1", "Enforcement", "FindPoints", grant_id=asked.id)

    def test_the_address_of_a_synchronizing_point_comes_last(self):
        grant = self.cluster.request_active(resource="db/prod/order")
        for number in (1, 2, 3):
            terms = dict(id=f"order-{number}", address=f"postgresql://db-{number}:5432", synchronize_first=number != 2)
            point = self.point(scope=[grant.resource], **terms)
            eventually("the point is registered", lambda: point.responses)
        found = self.cluster.call("dev1", "Enforcement", "FindPoints", grant_id=grant.id).points
        self.assertEqual((found[0].id, len(found)), ("order-2", 3))

    # --- Ending a registration ----------------------------------------------------------------------------------------

    def test_a_newer_instance_fences_the_older_one(self):
        older = self.point(id="edge-fenced")
        older.wait_served()
        newer = self.point(self.cluster.nodes[1], id="edge-fenced")
        newer.wait_served()
        self.assert_ended(older, grpc.StatusCode.FAILED_PRECONDITION, "newer instance")
        self.assertEqual(older.all("ended")[0].cause, messages("enforcement").PointEnded.FENCED)
        newer.wait_renewal()

    def test_a_point_that_deregisters_is_removed_at_once(self):
        point = self.point()
        point.wait_served()
        point.wait_renewal()
        point.send(goodbye={})
        self.assert_ended(point, grpc.StatusCode.OK)

        def registered():
            return [p.id for p in self.cluster.call("operator", "Enforcement", "ListPoints").points]

        eventually("the point is gone", lambda: point.id not in registered())
        back = self.point(instance=point.instance, id=point.id)
        self.assert_ended(back, grpc.StatusCode.ABORTED, "new instance")
        self.assertEqual(back.all("ended")[0].cause, messages("enforcement").PointEnded.UNKNOWN)

    def test_a_newer_stream_of_one_instance_takes_over(self):
        first = self.point()
        first.wait_served()
        second = self.point(instance=first.instance, id=first.id)
        second.wait_served()
        self.assert_ended(first, grpc.StatusCode.ABORTED, "newer stream")
        self.assertEqual(first.all("ended"), [], "the instance itself must stay registered")
        second.wait_renewal()

    def test_a_point_whose_principal_loses_its_role_is_disconnected(self):
        cluster = self.cluster
        cluster.call(
            "operator",
            "Cluster",
            "SetRoles",
            binding={"member": principal("outsider"), "roles": ["enforcer"], "scope": ["lost/*"]},
        )
        point = self.point(cluster.nodes[2], user="outsider", scope=["lost/a"])
        point.wait_served()
        cluster.call(
            "operator",
            "Cluster",
            "SetRoles",
            binding={"member": principal("outsider"), "roles": ["enforcer"], "scope": ["other/*"]},
        )
        self.assert_ended(point, grpc.StatusCode.PERMISSION_DENIED)
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("outsider"), "roles": []})

    # --- Protocol violations ------------------------------------------------------------------------------------------

    def test_a_foreign_scope_is_refused(self):
        for scope in (["db/*"], ["db/prod/*", "db/test/a"], ["*"]):
            self.assert_ended(self.point(user="dev2", scope=scope), grpc.StatusCode.PERMISSION_DENIED)
        self.assert_ended(self.point(user="dev1"), grpc.StatusCode.PERMISSION_DENIED)
        self.assert_ended(self.point(user="outsider"), grpc.StatusCode.PERMISSION_DENIED)
        self.point(user="dev2", scope=["db/prod/orders"]).wait_served()

    def test_another_principals_id_is_refused(self):
        self.point(id="edge-mine").wait_served()
        self.assert_ended(self.point(id="edge-mine", user="dev2"), grpc.StatusCode.PERMISSION_DENIED)

    def test_a_revision_that_does_not_exist_is_refused_and_counted(self):
        node = self.cluster.nodes[0]
        status = self.cluster.status(node)
        point = self.point(node, epoch=status.epoch, revision=status.revision + 1_000_000)
        self.assert_ended(point, grpc.StatusCode.DATA_LOSS, "the cluster was rolled back")
        self.assertGreaterEqual(node.metric("lapse_point_invalid_cursors_total"), 1)
        self.assertIn("has seen history that this cluster does not have", node.log())
        self.assert_ended(
            self.point(node, epoch=status.epoch + 1, revision=5), grpc.StatusCode.UNAVAILABLE, "a later epoch"
        )

    def test_an_ack_of_an_unsent_revision_is_refused_and_counted(self):
        node = self.cluster.nodes[0]
        point = self.point(node)
        revision = point.wait_served().revision
        point.send(ack={"received": revision + 1_000_000, "enforced": 0})
        self.assert_ended(point, grpc.StatusCode.INVALID_ARGUMENT, "not sent")
        self.assertGreaterEqual(node.metric("lapse_point_invalid_acks_total"), 1)

    def test_a_lease_is_no_longer_than_the_nodes_allow(self):
        point = self.point(lease_ms=3_600_000)
        point.wait_served()
        self.assertEqual(point.all("registered")[0].lease_ms, 15000)
        self.assertEqual(point.wait_renewal().ttl_ms, 15000)
        listed = self.cluster.call("operator", "Enforcement", "ListPoints").points
        self.assertEqual([p.lease_ms for p in listed if p.id == point.id], [15000])

    def test_malformed_registrations_are_refused(self):
        invalid, range_ = grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.OUT_OF_RANGE
        self.assert_ended(self.point(lease_ms=999), range_, "lease")
        self.assert_ended(self.point(id="edge one"), invalid, "point ID")
        self.assert_ended(self.point(id="e" * 65), invalid)
        self.assert_ended(self.point(instance=b"short"), invalid, "instance")
        self.assert_ended(self.point(scope=[]), invalid, "scope")
        self.assert_ended(self.point(scope=[f"a/{i}" for i in range(9)]), invalid)
        self.assert_ended(self.point(scope=["a/*/b"]), invalid)

    def test_a_stream_must_begin_with_exactly_one_registration(self):
        point = self.point(register=False)
        point.send(ping={"sequence": 1})
        self.assert_ended(point, grpc.StatusCode.INVALID_ARGUMENT, "registration")
        point = self.point()
        point.wait_served()
        point.send(registration=dict(id=point.id, instance=point.instance, scope=point.scope))
        self.assert_ended(point, grpc.StatusCode.INVALID_ARGUMENT, "already registered")

    def test_garbage_is_refused(self):
        subscribe = self.cluster._cached("proxy1", self.cluster.nodes[0]).stream_stream(
            "/lapse.v1.Enforcement/Subscribe"
        )
        for garbage in (b"\xff\xff\xff\xff", b"\x5a\x7f", os.urandom(300), b"\x5a\x02\x0a\x00" * 1000):
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT):
                list(subscribe(iter([garbage])))

    def test_G8_bounded_a_flood_of_pings_closes_its_stream_and_others_are_served(self):
        point = self.point()
        point.wait_served()
        for i in range(1000):
            point.send(ping={"sequence": i})
        self.assert_ended(point, grpc.StatusCode.RESOURCE_EXHAUSTED, "pings")
        self.point().wait_served()

    # --- Visibility for an enforcer with a scope ----------------------------------------------------------------------

    def test_an_enforcer_with_a_scope_sees_only_grants_that_overlap_it(self):
        cluster = self.cluster
        inside = cluster.request_active(resource="db/prod/seen")
        outside = cluster.request_active(resource="db/test/unseen")
        self.assertEqual(cluster.grants("dev2", "Get", grant_id=inside.id).grant.id, inside.id)
        with refused(self, grpc.StatusCode.NOT_FOUND):
            cluster.grants("dev2", "Get", grant_id=outside.id)
        listed = {grant.resource for grant in cluster.grants("dev2", "List", filter={"resource": "db/test/*"}).grants}
        self.assertEqual(listed, set())
        self.assertTrue(
            cluster.grants("dev2", "Check", subject=principal("dev1"), resource="db/prod/seen", action="read").allowed
        )
        with refused(self, grpc.StatusCode.PERMISSION_DENIED):
            cluster.grants("dev2", "Check", subject=principal("dev1"), resource="db/test/unseen", action="read")
        stream = cluster.watch("dev2", snapshot=True, progress_ms=100)
        seen = set()
        for item in stream:
            if item.WhichOneof("kind") == "snapshot_grant":
                seen.add(item.snapshot_grant.id)
            if item.WhichOneof("kind") == "snapshot_end":
                break
        self.assertIn(inside.id, seen)
        self.assertNotIn(outside.id, seen)
        hidden = cluster.request_active(resource="db/test/later")
        shown = cluster.request_active(resource="db/prod/later")
        events = []
        for item in stream:
            if item.WhichOneof("kind") == "event":
                events.append(item.event.grant.id)
                if item.event.revision >= shown.revision:
                    break
        stream.cancel()
        self.assertIn(shown.id, events)
        self.assertNotIn(hidden.id, events)


class Stopping(unittest.TestCase):
    def test_a_node_that_stops_redirects_its_points_to_another_node(self):
        import signal

        with Cluster() as cluster:
            point = Point(cluster, cluster.nodes[0])
            cursor = point.wait_served().revision
            epoch = point.responses[0].epoch
            self.assertEqual(cluster.nodes[0].kill(signal.SIGTERM), 0)
            status, details = point.ended()
            self.assertEqual(status, grpc.StatusCode.UNAVAILABLE)
            self.assertIn("stopping", details)
            moved = Point(cluster, cluster.nodes[1], instance=point.instance, id=point.id, epoch=epoch, revision=cursor)
            moved.wait("registered")
            moved.wait_renewal()
            self.assertEqual(moved.all("resync"), [])
            moved.close()
