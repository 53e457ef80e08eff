"""Tests the node's side of Enforcement.OpenSecondStream (rule P11 in docs/design/leases.md) with real processes."""

import itertools
import os
import queue
import time
import unittest

from tests.support.harness import Cluster, eventually, grpc, messages, principal, refused
from tests.support.point import Point

LEASE_MS = 60_000
Code = grpc.StatusCode


class PointWithPosition(Point):
    """Records its position in the history, and stops confirming on its first stream when `acknowledges` is false."""

    position = cluster_id = None

    def take(self, message):
        kind = message.WhichOneof("kind")
        if kind == "membership":
            self.cluster_id = message.membership.cluster
        if kind in ("event", "progress", "snapshot_end") and message.hash:
            self.position = {"epoch": message.epoch, "revision": getattr(message, kind).revision, "hash": message.hash}
        super().take(message)


class SecondStream:
    """A second stream on a connection of its own."""

    def __init__(self, test, point, user="proxy1", has_standby=True, position=None, **fields):
        node, options = test.standby_node, [("grpc.use_local_subchannel_pool", 1)]
        self.channel = test.enterContext(
            grpc.secure_channel(node.endpoint, node.cluster.pki.credentials(user), options)
        )
        if has_standby:
            n_standbys = node.metric("lapse_standby_connections")
            request = messages("cluster").StandbyRequest(primary_node=point.node.id, instance=point.instance)
            self.hints = self.channel.unary_stream("/lapse.v1.Cluster/Standby", type(request).SerializeToString)(
                request
            )
            test.addCleanup(self.hints.cancel)
            eventually("the node has the standby", lambda: node.metric("lapse_standby_connections") > n_standbys)
        self.requests, m = queue.Queue(), messages("enforcement")
        test.addCleanup(self.requests.put, None)
        position = point.position | {"cluster": point.cluster_id} | (position or {})
        self.send(**{"instance": point.instance, "position": position, "domains": point.registered.domains} | fields)
        self.call = self.channel.stream_stream(
            "/lapse.v1.Enforcement/OpenSecondStream",
            m.SecondStreamRequest.SerializeToString,
            m.SubscribeResponse.FromString,
        )(iter(self.requests.get, None))

    def send(self, **fields):
        self.requests.put(messages("enforcement").SecondStreamRequest(**fields))

    def wait_event(self, kind):
        return next(each.event for each in self.call if each.event.type == getattr(messages("grant"), kind))


class Case(unittest.TestCase):
    settings = {}

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings={"limits-lease-ms-max": LEASE_MS} | cls.settings))
        cls.first_node, cls.standby_node = cls.cluster.followers()

    def setUp(self):
        eventually("earlier streams are closed", lambda: self.standby_node.metric("lapse_standby_connections") == 0)
        self.name = f"edge-{os.urandom(4).hex()}"
        self.resource = f"{self.name}/orders"
        self.point = self.open_point()

    def open_point(self):
        scope = [f"{self.name}-first/*", f"{self.name}/*", f"{self.name}_last/*"]
        point = PointWithPosition(
            self.cluster, self.name, scope, node=self.first_node, lease_ms=LEASE_MS, locations=[self.name]
        ).__enter__()
        self.addCleanup(point.silence)
        eventually("the point has a position", lambda: point.position and point.cluster_id)
        return point

    def open_stream(self, **fields):
        stream = SecondStream(self, self.point, **fields)
        self.assertEqual(next(stream.call).WhichOneof("kind"), "progress")
        return stream

    def assert_refused(self, code, words, **fields):
        with refused(self, code, words):
            next(SecondStream(self, self.point, **fields).call)

    def assert_closed(self, stream, code, words):
        with refused(self, code, words):
            list(stream.call)


class Delivery(Case):
    def get_barrier(self, revision):
        return self.cluster.call("operator", "Enforcement", "GetBarrier", barrier=revision).barrier

    def test_G5_a_confirmation_on_the_second_stream_completes_a_barrier(self):
        grant = self.cluster.request_active(resource=self.resource)
        self.cluster.request_active(resource="db/other")
        stream = self.open_stream()
        self.point.acknowledges = False
        self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="test", wait="COMMITTED")
        revision = stream.wait_event("EVENT_REVOKED").revision
        self.assertFalse(self.get_barrier(revision).done)
        stream.send(enforced=revision)
        eventually("the barrier is complete", lambda: self.get_barrier(revision).done)
        self.assertEqual(self.get_barrier(revision).enforced, 1)
        metrics = [self.standby_node.metric(name) for name in ("lapse_second_streams", "lapse_point_streams")]
        self.assertEqual(metrics, [1, 0])

    def test_G5_the_notice_of_a_barrier_without_an_event_has_the_time_of_its_command(self):
        stream = self.open_stream()
        other = self.cluster.request_active(resource="db/other")
        selector = {"resource": self.resource}
        response = self.cluster.grants("operator", "BulkRevoke", filter=selector, reason="test", wait="COMMITTED")
        notice = next(each for each in stream.call if each.progress.revision >= response.revision)
        self.assertGreaterEqual(notice.reached_time_ms, response.time_ms)
        now_ms = self.cluster.grants("operator", "Get", grant_id=other.id, node=self.cluster.leader()).time_ms
        self.assertLessEqual(notice.reached_time_ms, now_ms)

    def test_G7_it_starts_after_its_position_and_uses_the_complete_filter_of_the_registration(self):
        position, session = self.point.position, os.urandom(16)
        self.cluster.request_active(resource="db/other")
        grant = self.cluster.request_active(resource=self.resource)
        stream = self.open_stream(position=position)
        self.assertEqual(stream.wait_event("EVENT_ACTIVATED").grant.id, grant.id)
        self.point.send(session_started={"session": session, "grant_id": grant.id})
        eventually(
            "the session is recorded",
            lambda: self.cluster.call("operator", "Enforcement", "ListSessions", point=self.name).sessions,
        )
        request = messages("enforcement").EndSessionRequest(session=session, reason="test")
        ending = self.cluster.stub("operator", "Enforcement").EndSession.future(request, timeout=60)
        self.addCleanup(ending.cancel)
        self.assertEqual(stream.wait_event("EVENT_SESSION_ENDING").session.id, session)

    def read_events(self, stream):
        """Returns the stream's events up to now. A lock, which every filter selects, marks their end."""
        self.cluster.lapse("operator", "lock", "resource", f"marks/{self.name}", "--reason", "test", "--yes")
        events = (each.event for each in stream.call if each.HasField("event"))
        return list(itertools.takewhile(lambda event: event.type != messages("grant").EVENT_LOCKED, events))

    def test_G5_it_delivers_the_grants_of_every_pattern_of_the_scope(self):
        stream = self.open_stream()
        resources = [pattern.replace("*", "orders") for pattern in self.point.scope]
        for resource in *resources, "db/other":
            self.cluster.request_active(resource=resource)
        self.assertEqual([event.grant.resource for event in self.read_events(stream)], resources)

    def test_G7_it_delivers_the_end_of_another_point_only_if_they_share_a_location(self):
        stream = self.open_stream()
        for name, location in ("distant", "elsewhere"), ("adjacent", self.name):
            with Point(self.cluster, name, self.point.scope, ends="SESSIONS", locations=[location]):
                pass
        self.assertEqual([event.point.id for event in self.read_events(stream)], ["adjacent"])

    def test_a_confirmation_of_an_unsent_revision_closes_it(self):
        stream = self.open_stream()
        stream.send(enforced=self.point.seen + 1_000_000)
        self.assert_closed(stream, Code.INVALID_ARGUMENT, "not sent")

    def test_it_is_closed_when_the_instance_is_fenced(self):
        stream = self.open_stream()
        self.open_point()
        self.assert_closed(stream, Code.ABORTED, "fenced")
        self.assert_refused(Code.FAILED_PRECONDITION, "no activated instance")

    def test_it_is_closed_when_the_instance_has_left(self):
        stream = self.open_stream()
        self.point.deregister()
        self.assert_closed(stream, Code.ABORTED, "no longer registered")

    def test_a_newer_second_stream_replaces_it(self):
        older = self.open_stream()
        self.open_stream()
        self.assert_closed(older, Code.ABORTED, "replaced")

    def test_it_requires_the_principal_the_history_and_a_standby_connection_of_the_instance(self):
        binding = {"member": principal("dev2"), "roles": ["enforcer"]}
        self.cluster.call("operator", "Cluster", "SetRoles", binding=binding)
        self.assert_refused(Code.FAILED_PRECONDITION, "no activated instance", user="dev2")
        self.assert_refused(Code.FAILED_PRECONDITION, "no activated instance", instance=os.urandom(16))
        self.assert_refused(Code.INVALID_ARGUMENT, "16 bytes", instance=b"short")
        self.assert_refused(Code.FAILED_PRECONDITION, "local domains", domains="other.example")
        self.assert_refused(Code.FAILED_PRECONDITION, "Cluster.Standby", has_standby=False)
        epoch, revision = self.point.position["epoch"], self.point.position["revision"]
        for other in {"hash": bytes(32)}, {"epoch": epoch + 1}, {"revision": revision + 10**6}, {"cluster": "other"}:
            self.assert_refused(Code.FAILED_PRECONDITION, "no such position", position=other)

    def test_G11_it_is_closed_when_its_events_exceed_its_bandwidth(self):
        """The grants exist before the stream starts, so their events form one burst. It has four times the
        allowed size, because the allowance grows while a busy machine delays the burst."""
        position = self.point.position
        terms = {"subject": principal("dev1"), "resource": self.resource, "actions": ["read"], "duration_ms": 600_000}
        for _ in range(450):
            grant = self.cluster.grants("dev1", "Request", justification="x" * 1000, **terms).grant
            self.cluster.grants("oncall", "Approve", grant_id=grant.id)
        self.assert_closed(self.open_stream(position=position), Code.RESOURCE_EXHAUSTED, "bandwidth")
        self.assertIsNone(self.point.error)


class Disabled(Case):
    settings = {"limits-second-streams": "no"}

    def test_the_node_refuses_it(self):
        self.assert_refused(Code.FAILED_PRECONDITION, "limits.second-streams")


class FrozenNode(Case):
    settings = {"raft-election-timeout-ms": 1000, "raft-heartbeat-ms": 20}

    def test_the_point_stays_for_the_first_100_ms_of_silence(self):
        stream = self.open_stream()
        began = time.monotonic()
        self.cluster.request_active(node=self.first_node)  # The node responds to the leader after `began`.
        self.first_node.pause()
        self.addCleanup(self.first_node.resume)
        self.assertEqual(next(stream.hints), b"")
        # The node counts as silent after a quarter of the election timeout.
        self.assertGreaterEqual(time.monotonic() - began, 0.25 + 0.099)
