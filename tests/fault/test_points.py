"""Tests attacks by enforcement points that have a valid certificate and role.

An attacker can delay a revocation by at most its own lease, and cannot affect other clients. An enforcer with a limited
scope must learn nothing about resources outside that scope."""

import contextlib
import multiprocessing
import os
import queue
import signal
import struct
import threading
import time
import unittest
import uuid
from types import SimpleNamespace

import pytest

from tests.fault import hostile as h
from tests.fault.hostile import Cluster, NormalUser, Raw, eventually, frame, grpc, grpc_message, messages, principal
from tests.support.harness import BULK_REQUESTERS, LONG_LEASES, refused, rounds
from tests.support.point import EVERY_LEVEL, Point

pytestmark = [
    pytest.mark.users({"proxy2": "workload/proxy2", "webproxy": "workload/webproxy"}),
    pytest.mark.no_sanitizer,
    pytest.mark.slow,
]

SUBSCRIBE = "Enforcement/Subscribe"
REQUEST_S = 10  # LIMIT_REQUEST_MS
ENFORCED, FAILED, LEASE_EXPIRED = 1, 2, 3


def words(**kind):
    return messages("enforcement").SubscribeRequest(**kind)


def registration(name, scope=("normal/*",), lease_ms=1000, **more):
    return words(
        registration=messages("enforcement").Registration(
            **{
                "id": name,
                "instance": uuid.uuid4().bytes,
                "scope": scope,
                "lease_ms": lease_ms,
                "termination": "TERMINATION_ALWAYS",
                "level": EVERY_LEVEL,
                **more,
            }
        )
    )


def say(raw, stream, *said):
    """Sends more messages on an open stream. Returns False if the connection is closed."""
    return raw.send(b"".join(frame(h.DATA, 0, stream, grpc_message(message)) for message in said))


def silent_streams(raw, n):
    for _ in range(n):
        raw.send(frame(h.HEADERS, h.END_HEADERS, raw.next_stream, h.call_headers(SUBSCRIBE)))
        raw.next_stream += 2


def report_forever(cluster, node, grant, connection, points, registered):
    """Opens streams and reports session starts on each in turn, once the event `registered` is set. It never reads, and
    reconnects when it is disconnected."""
    began = messages("enforcement").SessionStarted
    while True:
        with contextlib.suppress(OSError):
            raw = Raw(cluster, "proxy1", node, entries=[(h.INITIAL_WINDOW_SIZE, 0)], small_buffers=True)
            streams = [raw.open(SUBSCRIBE, registration(f"deaf-{connection}-{i}"), end=False) for i in range(points)]
            # The node closes the stream of a point that reports before it is registered, and a point that never reads
            # does not notice.
            registered.wait()
            time.sleep(1)  # Allows for the registrations after a reconnect.
            while all(
                say(
                    raw,
                    stream,
                    *[words(session_started=began(session=uuid.uuid4().bytes, grant_id=grant.id)) for _ in range(20)],
                )
                for stream in streams
            ):
                pass


def run_reporters(cluster, node, grant, connections, points, registered):
    for i in range(connections):
        threading.Thread(target=report_forever, args=(cluster, node, grant, i, points, registered), daemon=True).start()
    signal.pause()


@contextlib.contextmanager
def reporters(cluster, node, grant, connections, points):
    """Runs the reporters in a separate process. They report with a low priority, because they represent other
    machines."""
    processes = multiprocessing.get_context("spawn")
    registered = processes.Event()
    copies = (
        SimpleNamespace(pki=cluster.pki),
        SimpleNamespace(client_port=node.client_port),
        SimpleNamespace(id=grant.id),
    )
    child = processes.Process(target=run_reporters, args=(*copies, connections, points, registered))
    child.start()
    try:
        eventually(
            "the points are registered",
            lambda: min(map(node.metric, ("lapse_point_streams", "lapse_points"))) >= connections * points,
        )
        for thread in os.listdir(f"/proc/{child.pid}/task"):
            with contextlib.suppress(ProcessLookupError):  # The thread may have exited.
                os.setpriority(os.PRIO_PROCESS, int(thread), 19)
        registered.set()
        yield
    finally:
        child.kill()
        child.join()


class UnconfirmingPoint(Point):
    """A point that requests a lease immediately, before the next revocation arrives, and never confirms anything."""

    sent = {}

    def take(self, message):
        if message.WhichOneof("kind") == "registered":
            self.send(ping=self.m.Ping(sequence=0))
        super().take(message)

    def acknowledge(self):
        pass


class Points(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(
            settings={
                "limits-event-buffer-size": 20000,
                **LONG_LEASES,
                **BULK_REQUESTERS,
                **({"limits-edge-threads": cls.edges} if cls.edges else {}),
            }
        )
        cls.cluster.__enter__()
        for user, scope in (("proxy2", []), ("webproxy", ["web/*"])):
            cls.set_roles(user, ["enforcer"], scope)
        cls.node = cls.cluster.leader()

    @classmethod
    def tearDownClass(cls):
        codes = [node.kill(15) for node in cls.cluster.nodes]
        logs = "".join(node.log() for node in cls.cluster.nodes)
        cls.cluster.__exit__(None, None, None)
        assert codes == [0, 0, 0], codes
        for sign in ("Sanitizer", "runtime error"):
            assert sign not in logs, logs[-4000:]

    edges = None

    def tearDown(self):
        """Waits until the leases of this test's points have expired, using a barrier over all resources, so that they
        do not affect the next test."""
        for resource in ("normal/last", "db/last", "web/last"):
            self.revoke(self.cluster.request_active(resource=resource))
        eventually("all points have been ended", lambda: self.node.metric("lapse_points") == 0)

    @classmethod
    def set_roles(cls, user, roles, scope=()):
        cls.cluster.call(
            "operator", "Cluster", "SetRoles", binding={"member": principal(user), "roles": roles, "scope": scope}
        )

    def revoke(self, grant, node=None, wait=2):
        """Returns the response and the duration of the call."""
        request = messages("grants").EndRequest(
            request_id=str(uuid.uuid4()), grant_id=grant.id, reason="over", wait=wait
        )
        began = time.monotonic()
        answer = self.cluster.stub("operator", "Grants", node or self.node).Revoke(request, timeout=120)
        return answer, time.monotonic() - began

    def assert_others_unaffected(self, normal, what):
        """Asserts that an attack has not affected other clients."""
        self.assertEqual(normal.terms, normal.terms_after, "a point has deposed a leader")
        print(f"{what}: p99 of normal calls {normal.p99_ms():.1f} ms, longest {1000 * max(normal.times):.1f} ms")

    # --- streams ------------------------------------------------------------------------------------------------------

    def test_silent_streams_are_closed(self):
        with NormalUser(self.cluster, self.node) as normal:
            raws = [Raw(self.cluster, "proxy1", self.node) for _ in range(8)]
            for raw in raws:
                silent_streams(raw, 125)
            torn = Raw(self.cluster, "proxy1", self.node)
            stream = torn.open(SUBSCRIBE, registration("torn"), end=False)
            torn.send(frame(h.DATA, 0, stream, b"\0\0\0\0\x40half of a ping"))
            began = time.monotonic()
            eventually("all streams are closed", lambda: all(raw.is_closed() for raw in raws + [torn]))
            took = time.monotonic() - began
            normal.assert_progress()
        self.assert_others_unaffected(normal, f"1,000 silent streams, cut off after {took:.1f} s")

    def test_an_invalid_message_ends_only_its_own_stream(self):
        m = messages("enforcement")
        ack = lambda received, enforced: words(ack=m.Ack(received=received, enforced=enforced))
        id16 = uuid.uuid4().bytes
        said_first = {
            "a ping": words(ping=m.Ping(sequence=1)),
            "nothing": words(),
            "no id": registration(""),
            "no scope": registration("x", scope=[]),
            "a short instance": registration("x", instance=b"short"),
            "a lease of no time": registration("x", lease_ms=1),
            "nine patterns": registration("x", scope=[f"a{i}/*" for i in range(9)]),
            "a false pattern": registration("x", scope=["/../*"]),
            "a future": registration("x", epoch=1, revision=1 << 60),
            "a foreign scope": (registration("x", scope=["db/*"]), "webproxy"),
            "too wide a scope": (registration("x", scope=["web/*", "db/x"]), "webproxy"),
            "no role": (registration("x"), "dev1"),
        }
        with NormalUser(self.cluster, self.node) as normal, Point(
            self.cluster, "honest", scope=["normal/*"], node=self.node
        ) as honest:
            for name, first in said_first.items():
                with self.subTest(name):
                    first, user = first if isinstance(first, tuple) else (first, "proxy1")
                    error = self.outcome(user, [first])
                    # The point has seen a revision that the cluster lacks.
                    allowed = (
                        grpc.StatusCode.INVALID_ARGUMENT,
                        grpc.StatusCode.OUT_OF_RANGE,
                        grpc.StatusCode.PERMISSION_DENIED,
                        grpc.StatusCode.FAILED_PRECONDITION,
                        grpc.StatusCode.DATA_LOSS,
                    )
                    self.assertIn(error.code(), allowed, error.details())
            for name, later in {
                "a second registration": registration("y"),
                "nothing": words(),
                "an ack of the future": ack(1 << 60, 0),
                "enforced above received": ack(0, 1),
                "a session without id": words(session_started=m.SessionStarted(grant_id="x")),
                "a use without id": words(use=m.UseReport(grant_id="x")),
            }.items():
                with self.subTest(name):
                    error = self.outcome("proxy1", [registration(f"liar of {name}".replace(" ", "-")), later])
                    self.assertEqual(error.code(), grpc.StatusCode.INVALID_ARGUMENT, error.details())
            for name, raw_bytes in {
                "garbage": b"\0\0\0\0\x04\xff\xff\xff\xff",
                "a message too large": b"\0\0\x10\0\0" + b"x" * 60000,
                "a compressed one": b"\1\0\0\0\2\x08\1",
            }.items():
                with self.subTest(name):
                    raw = Raw(self.cluster, "proxy1", self.node)
                    raw.send(
                        frame(h.HEADERS, h.END_HEADERS, 1, h.call_headers(SUBSCRIBE))
                        + frame(h.DATA, 0, 1, raw_bytes[:16000])
                    )
                    self.until_ended(raw)
                    raw.close()
            # These points are not registered. They report on unknown grants, and get no response or a rejection.
            with Point(self.cluster, "odd", scope=["normal/*"], node=self.node) as odd:
                odd.send(session_started=m.SessionStarted(session=id16, grant_id="not a grant"))
                odd.send(session_ended=m.SessionEnded(session=id16))
                odd.send(use=m.UseReport(request_id="u", grant_id="not a grant"))
                eventually("the point still gets lease renewals", odd.promised)
            normal.assert_progress()
            self.assertIsNone(honest.error)
        self.assert_others_unaffected(normal, "false words")

    def test_an_invalid_exposure_report_is_rejected_and_opens_no_exposure(self):
        grant = self.cluster.request_active(resource="normal/reported")
        session = {"id": uuid.uuid4().bytes, "grants": [{"grant_id": grant.id}], "reason": "stuck"}
        reports = {
            "a future revision": ({"revision": 1 << 60, "sessions": [session]}, grpc.StatusCode.OUT_OF_RANGE),
            "a future scan": ({"scan_revision": 1 << 60, "sessions": [session]}, grpc.StatusCode.OUT_OF_RANGE),
            "a reason with two lines": (
                {"sessions": [{**session, "reason": "no\nway"}]},
                grpc.StatusCode.INVALID_ARGUMENT,
            ),
            "a session without an ID": ({"sessions": [{**session, "id": b""}]}, grpc.StatusCode.INVALID_ARGUMENT),
        }
        with Point(self.cluster, "invalid", scope=["normal/*"], node=self.node) as point:
            eventually("the first report is committed", lambda: point.committed.revision)
            responses, take = queue.Queue(), point.take
            point.take = (
                lambda message: responses.put(message.write_result)
                if message.HasField("write_result")
                else take(message)
            )
            for name, (report, code) in reports.items():
                with self.subTest(name):
                    point.send(exposures={"version": 2, **report})
                    self.assertEqual(responses.get(timeout=60).code, code.value[0])
            self.assertEqual(list(self.cluster.call("operator", "Enforcement", "ListExposures").exposures), [])

    def until_ended(self, raw):
        """Reads until the server has ended the first stream."""
        got = b""
        while True:
            part = raw.tls.recv(65536)
            self.assertTrue(part, "the connection is gone, and with it other streams")
            got += part
            while len(got) >= 9 and len(got) >= 9 + int.from_bytes(got[:3], "big"):
                kind, flags, stream = struct.unpack(">BBI", got[3:9])
                if stream == 1 and (kind == h.RST_STREAM or (kind == h.HEADERS and flags & h.END_STREAM)):
                    return
                got = got[9 + int.from_bytes(got[:3], "big") :]

    def outcome(self, user, said):
        """Sends the messages on a stream, each after the node has responded, and returns how the stream ends."""
        may_continue, over = threading.Event(), threading.Event()

        def saying():
            yield said[0]
            may_continue.wait()
            yield from said[1:]
            over.wait()

        stream = self.cluster.stub(user, "Enforcement", self.node).Subscribe(saying(), timeout=60)
        try:
            for message in stream:
                if message.WhichOneof("kind") == "registered":
                    may_continue.set()
            raise AssertionError("it was let be")
        except grpc.RpcError as error:
            return error
        finally:
            may_continue.set()
            over.set()

    # --- floods -------------------------------------------------------------------------------------------------------

    def test_message_floods_end_their_stream_or_are_throttled(self):
        m = messages("enforcement")
        grant = self.cluster.request_active(resource="normal/flooded", max_uses=1_000_000)
        floods = {
            "Ping": lambda i: words(ping=m.Ping(sequence=i)),
            "Ack": lambda i: words(ack=m.Ack(received=1 + i % 7, enforced=1)),
            "ExposureReport": lambda i: words(
                exposures={
                    "version": 2 + i,
                    "revision": 1,
                    "sessions": [{"id": uuid.uuid4().bytes, "grants": [{"grant_id": grant.id}], "reason": "r" * 250}],
                }
            ),
            "SessionStarted": lambda i: words(
                session_started=m.SessionStarted(session=uuid.uuid4().bytes, grant_id=grant.id, description="d" * 250)
            ),
            "SessionEnded": lambda i: words(session_ended=m.SessionEnded(session=uuid.uuid4().bytes)),
            "UseReport": lambda i: words(use=m.UseReport(request_id=f"u{i}", grant_id=grant.id, count=1)),
            "Goodbye": lambda i: words(goodbye=m.Goodbye()),
        }
        for name, make in floods.items():
            with self.subTest(name), NormalUser(self.cluster, self.node) as normal, Point(
                self.cluster, "honest", scope=["normal/*"], node=self.node
            ) as honest:
                before = h.memory_kib(self.node)
                batch = b"".join(grpc_message(make(i)) for i in range(200))
                raws = [Raw(self.cluster, "proxy2", self.node) for _ in range(8)]
                streams = [
                    raw.open(SUBSCRIBE, registration(f"flood-{name}-{k}"), end=False) for k, raw in enumerate(raws)
                ]
                eventually("the streams are open", lambda: self.node.metric("lapse_point_streams") >= len(raws) + 1)
                for _ in range(50):
                    for raw, stream in zip(raws, streams):
                        for at in range(0, len(batch), 16000):
                            raw.send(frame(h.DATA, 0, stream, batch[at : at + 16000]))
                answer, took = self.revoke(self.cluster.request_active(resource="normal/during"))
                self.assertTrue(answer.barrier.done)
                normal.assert_progress()
                self.assertIsNone(honest.error)
                grown = (h.memory_kib(self.node) - before) // 1024
                for raw in raws:
                    raw.close()
            self.assert_others_unaffected(normal, f"flood of {name}: a revocation took {took:.2f} s, {grown} MiB more")
            self.assertLess(grown, 200 if not h.is_sanitized() else 800)
            self.assertLess(took, 30)

    def test_a_point_that_never_reads_uses_little_memory(self):
        m = messages("enforcement")
        grant = self.cluster.request_active(resource="normal/unread", max_uses=1_000_000)
        before = h.memory_kib(self.node)
        with NormalUser(self.cluster, self.node, pause_s=0.001) as normal:
            raws = [
                Raw(self.cluster, "proxy1", self.node, entries=[(h.INITIAL_WINDOW_SIZE, 0)], small_buffers=True)
                for _ in range(8)
            ]
            opened = [
                (raw, raw.open(SUBSCRIBE, registration(f"deaf-{k}-{i}"), end=False))
                for k, raw in enumerate(raws)
                for i in range(120)
            ]
            eventually("the streams are open", lambda: self.node.metric("lapse_point_streams") >= len(opened))
            for raw, stream in opened:
                say(
                    raw,
                    stream,
                    *[words(ping=m.Ping(sequence=i)) for i in range(10)],
                    *[words(use=m.UseReport(request_id=f"{stream} {i}", grant_id=grant.id)) for i in range(50)],
                )
            normal.assert_progress(300)
            answer, took = self.revoke(self.cluster.request_active(resource="normal/during"))
            self.assertTrue(answer.barrier.done)
            self.assertEqual(answer.barrier.lease_expired, len(opened))
            grown = (h.memory_kib(self.node) - before) // 1024
            for raw in raws:
                raw.close()
        self.assert_others_unaffected(
            normal,
            f"960 points that never read: a revocation of {answer.barrier.points} took {took:.2f} s, {grown} MiB more",
        )
        self.assertLess(grown, 200 if not h.is_sanitized() else 800)

    def test_a_thousand_points_that_keep_reporting_and_never_read_delay_no_client(self):
        with NormalUser(self.cluster, self.node, pause_s=0.001) as normal:
            normal.assert_progress(300)
        self.assert_others_unaffected(normal, "no points that report")
        grant, revision = self.cluster.request_active(resource="normal/unread"), self.cluster.status(self.node).revision
        with reporters(self.cluster, self.node, grant, connections=8, points=125):
            eventually("the points report", lambda: self.cluster.status(self.node).revision >= revision + 3000)
            with NormalUser(self.cluster, self.node, pause_s=0.001) as attacked:
                attacked.assert_progress(300)
        self.assert_others_unaffected(attacked, "1,000 points that report without end")

    # --- many points, and points that keep reconnecting ---------------------------------------------------------------

    def test_the_leases_of_two_thousand_points_that_never_confirm_expire_together(self):
        stub = self.cluster.stub("auditor", "Enforcement", self.node)
        before = h.memory_kib(self.node)
        with NormalUser(self.cluster, self.node) as normal:
            raws = [Raw(self.cluster, "proxy1", self.node) for _ in range(16)]
            opened = [
                (raw, raw.open(SUBSCRIBE, registration(f"p{k}-{i}"), end=False))
                for k, raw in enumerate(raws)
                for i in range(125)
            ]
            eventually("the streams are open", lambda: self.node.metric("lapse_point_streams") >= len(opened))
            listed, token, pages = [], "", 0
            while pages == 0 or token:
                page = stub.ListPoints(
                    messages("enforcement").ListPointsRequest(page_size=300, page_token=token), timeout=60
                )
                listed, token, pages = listed + list(page.points), page.next_page_token, pages + 1
            self.assertEqual((len(listed), pages), (2000, 7))
            self.assertEqual([(p.id, p.revision) for p in listed], sorted((p.id, p.revision) for p in listed))
            for token in ("x", "0" * 16, "g" * 20):
                with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "page_token"):
                    stub.ListPoints(messages("enforcement").ListPointsRequest(page_token=token), timeout=60)
            with refused(self, grpc.StatusCode.OUT_OF_RANGE, "page_size"):
                stub.ListPoints(messages("enforcement").ListPointsRequest(page_size=1001), timeout=60)
            grant = self.cluster.request_active(resource="normal/during")
            for raw, stream in opened:
                say(raw, stream, words(ping=messages("enforcement").Ping(sequence=1)))  # The points now get leases.
            answer, took = self.revoke(grant)
            self.assertEqual(
                (answer.barrier.done, answer.barrier.points, answer.barrier.lease_expired), (True, 2000, 2000)
            )
            view = stub.GetBarrier(messages("enforcement").GetBarrierRequest(barrier=answer.barrier.id), timeout=60)
            self.assertEqual((len(view.receipts), view.omitted), (1000, 1000))
            normal.assert_progress()
            grown = (h.memory_kib(self.node) - before) // 1024
            for raw in raws:
                raw.close()
        self.assert_others_unaffected(normal, f"2,000 points: their barrier took {took:.2f} s, {grown} MiB more")
        self.assertLess(took, 60)
        # Allow for each call's send queue (LIMIT_CALL_QUEUE) and one slice of its snapshot.
        self.assertLess(grown, 400 if not h.is_sanitized() else 1200)

    def test_two_processes_with_one_id_harm_only_each_other(self):
        with NormalUser(self.cluster, self.node) as normal, Point(
            self.cluster, "honest", scope=["normal/*"], node=self.node, lease_ms=60000
        ) as honest:
            raws, registrations, until = (
                [Raw(self.cluster, "proxy1", self.node) for _ in range(2)],
                0,
                time.monotonic() + rounds(2, 5),
            )
            slowest = 0
            while time.monotonic() < until:
                for raw in raws:
                    if raw.is_closed():
                        raws[raws.index(raw)] = raw = Raw(self.cluster, "proxy1", self.node)
                    raw.open(SUBSCRIBE, registration("twins", scope=["other/*"]), end=False)
                    registrations += 1
                answer, took = self.revoke(self.cluster.request_active(resource="normal/during"))
                self.assertEqual(
                    (answer.barrier.points, answer.barrier.enforced),
                    (1, 1),
                    f"the revocation must wait only for the honest point (its error: {honest.error}): {answer.barrier}",
                )
                slowest = max(slowest, took)
            listed = self.cluster.call("operator", "Enforcement", "ListPoints").points
            self.assertLessEqual(len([p for p in listed if p.id == "twins"]), 4)
            self.assertIsNone(honest.error)
            normal.assert_progress()
            answer, took = self.revoke(self.cluster.request_active(resource="other/theirs"))
            self.assertTrue(answer.barrier.done)
            for raw in raws:
                raw.close()
            honest.deregister()
            eventually(
                "the point has left",
                lambda: not [
                    p for p in self.cluster.call("operator", "Enforcement", "ListPoints").points if p.id == "honest"
                ],
            )
        self.assert_others_unaffected(
            normal,
            f"{registrations} registrations under one id: revocations took {slowest:.2f} s at most, "
            f"that of theirs {took:.2f} s",
        )

    def test_a_point_that_never_confirms_delays_each_revocation_by_at_most_its_lease(self):
        n, times = rounds(300, 1000), []
        grants = [self.cluster.request_active(resource=f"normal/{i}") for i in range(n)]
        stopped = threading.Event()

        def reconnect_repeatedly():
            """Repeatedly connects a point that never confirms."""
            while not stopped.is_set():
                mute = UnconfirmingPoint(self.cluster, "mute", scope=["normal/*"], node=self.node, lease_ms=1000)
                while mute.ended is None and mute.error is None and not stopped.is_set():
                    time.sleep(0.01)
                mute.silence()

        thread = threading.Thread(target=reconnect_repeatedly)
        thread.start()
        eventually("the point is registered", lambda: self.node.metric("lapse_points") >= 1)
        with NormalUser(self.cluster, self.node) as normal:
            stub, waiting = self.cluster.stub("operator", "Grants", self.node), []
            for grant in grants:
                began = time.monotonic()
                call = stub.Revoke.future(
                    messages("grants").EndRequest(
                        request_id=str(uuid.uuid4()), grant_id=grant.id, reason="over", wait=2
                    ),
                    timeout=120,
                )
                call.add_done_callback(lambda call, began=began: times.append(time.monotonic() - began))
                waiting.append(call)
                time.sleep(0.003)
            for call in waiting:
                self.assertTrue(call.result().barrier.done)
            normal.assert_progress()
        stopped.set()
        thread.join()
        eventually("all revocations are measured", lambda: len(times) == n)
        self.assert_others_unaffected(
            normal,
            f"{n} revocations beside a mute point with a lease of 1 s: {max(times):.2f} s at most, "
            f"{sorted(times)[n // 2]:.2f} s in the middle",
        )
        self.assertLess(max(times), 10 if not h.is_sanitized() else 30)

    def test_a_point_that_always_fails_or_confirms_late_affects_no_other(self):
        with NormalUser(self.cluster, self.node) as normal, Point(
            self.cluster, "honest", scope=["normal/*"], node=self.node
        ), Point(self.cluster, "failing", scope=["normal/*"], node=self.node, lease_ms=1000) as failing, Point(
            self.cluster, "late", scope=["normal/*"], node=self.node, user="proxy2", lease_ms=1000
        ) as late:
            late.acknowledges = False

            def lags(revision, wants_report=False):
                time.sleep(0.3)
                late.send(ack=late.m.Ack(received=revision, enforced=revision))

            late.saw = lags
            for _ in range(rounds(4, 10)):
                grant = self.cluster.request_active(resource="normal/during")
                failing.fail(grant, "x" * 256)
                with refused(self, grpc.StatusCode.ABORTED, "failing"):
                    self.revoke(grant)
                receipts = {
                    r.point: r
                    for r in self.cluster.call("operator", "Enforcement", "GetBarrier", grant_id=grant.id).receipts
                }
                self.assertEqual((receipts["honest"].level, receipts["failing"].level), (ENFORCED, FAILED))
            answer, _ = self.revoke(self.cluster.request_active(resource="normal/unrelated"))
            self.assertEqual(answer.barrier.outcome, messages("grant").OUTCOME_ENFORCED)
            normal.assert_progress()
        self.assert_others_unaffected(normal, "points that fail and lag")

    # --- visibility ---------------------------------------------------------------------------------------------------

    def test_a_scoped_enforcer_sees_nothing_outside_its_scope(self):
        mine, theirs = [self.cluster.request_active(resource=resource) for resource in ("web/shop", "db/secret")]
        wide = self.cluster.request_active(resource="web/*")
        call = lambda service, method, **fields: self.cluster.call("webproxy", service, method, timeout=30, **fields)
        denied, missing = grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.NOT_FOUND
        watch = self.cluster.watch("webproxy", self.node, progress_ms=100)
        next(watch)
        with Point(self.cluster, "web", scope=["web/*"], user="webproxy", node=self.node) as web, Point(
            self.cluster, "db", scope=["db/*"], node=self.node
        ):
            eventually("the point has the grants of its scope", lambda: mine.id in web.grants and wide.id in web.grants)
            self.assertNotIn(theirs.id, web.grants)
            self.assertEqual(call("Grants", "Get", grant_id=mine.id).grant.id, mine.id)
            listed = {g.resource for g in call("Grants", "List", page_size=1000).grants}
            self.assertTrue(listed and all(resource.startswith("web/") for resource in listed), listed)
            call("Grants", "Check", subject=principal("dev1"), resource="web/shop", action="read")
            answer, _ = self.revoke(theirs)
            for code, attempt in [
                (missing, lambda: call("Grants", "Get", grant_id=theirs.id)),
                (
                    denied,
                    lambda: call("Grants", "Check", subject=principal("dev1"), resource="db/secret", action="read"),
                ),
                (denied, lambda: call("Enforcement", "ListPoints")),
                (missing, lambda: call("Enforcement", "GetBarrier", grant_id=theirs.id)),
                (missing, lambda: call("Enforcement", "GetBarrier", barrier=answer.barrier.id)),
                (denied, lambda: call("Cluster", "ListRoles")),
                (denied, lambda: call("Grants", "Use", grant_id=theirs.id)),
                (denied, lambda: call("Grants", "Revoke", grant_id=mine.id)),
            ]:
                with refused(self, code):
                    attempt()
            swept = self.cluster.grants("operator", "BulkRevoke", filter={"resource": "db/*"}, reason="over", wait=2)
            with refused(self, missing):
                call("Enforcement", "GetBarrier", barrier=swept.barrier.id)
            self.revoke(mine)
            for item in watch:
                event = item.event
                self.assertFalse(
                    event.HasField("point")
                    or event.HasField("session")
                    or event.HasField("bulk_revocation")
                    or event.HasField("roles"),
                    event,
                )
                if item.WhichOneof("kind") == "event":
                    self.assertTrue(event.grant.resource.startswith("web/"), event)
                    if event.grant.id == mine.id and event.grant.state == messages("grant").REVOKED:
                        break
            watch.cancel()

    def test_removing_the_enforcer_role_ends_the_stream_and_lease_renewals(self):
        with Point(self.cluster, "web", scope=["web/*"], user="webproxy", node=self.node, lease_ms=3000) as web:
            self.set_roles("webproxy", ["requester"])
            last = self.cluster.request_active(resource="web/after")
            eventually("its stream is ended", lambda: web.error)
            self.assertEqual(web.error.code(), grpc.StatusCode.PERMISSION_DENIED)
            self.assertNotIn(last.id, web.grants)
            answer, took = self.revoke(last)
            self.assertTrue(answer.barrier.done)
            self.assertFalse(web.promised())
            print(f"after the role was taken a revocation took {took:.2f} s")
        self.set_roles("webproxy", ["enforcer"], ["web/*"])

    # --- reports ------------------------------------------------------------------------------------------------------

    def hand_over(self, leader):
        """Transfers leadership. On a busy machine, the transfer may exceed the election timeout and return ABORTED.
        Callers then retry."""

        def ask():
            if self.cluster.leader().id != leader.id:
                return True
            with contextlib.suppress(grpc.RpcError):
                self.cluster.call("operator", "Cluster", "TransferLeadership", leader)
            return False

        eventually("another node leads", ask)

    def test_sessions_and_uses_are_recorded_in_order_and_once_while_leaders_change(self):
        m, n = messages("enforcement"), 300
        node = self.cluster.followers()[0]
        grant = self.cluster.request_active(resource="normal/sessions", max_uses=1_000_000)
        watch = self.cluster.watch("operator", node, progress_ms=100)
        next(watch)
        results = {}
        with Point(self.cluster, "reporter", scope=["normal/*"], node=node, lease_ms=10000) as reporter:
            take = reporter.take

            def taking(message):
                # Ignore the write result of the exposure report.
                if message.write_result.request_id.startswith("use-"):
                    results[message.write_result.request_id] = message.write_result
                take(message)

            reporter.take = taking
            ids = [uuid.uuid4().bytes for _ in range(n)]
            for i, session in enumerate(ids):
                reporter.send(session_started=m.SessionStarted(session=session, grant_id=grant.id, description=f"s{i}"))
                reporter.send(use=m.UseReport(request_id=f"use-{i}", grant_id=grant.id, count=1))
                if i % 10 != 0:
                    reporter.send(session_ended=m.SessionEnded(session=session))
                if i % 100 == 50:
                    self.hand_over(self.cluster.leader())
                time.sleep(0.005)
            eventually("all uses are answered", lambda: reporter.error or len(results) == n)
            self.assertIsNone(reporter.error)
            point = eventually(
                "sessions are recorded",
                lambda: [
                    p
                    for p in self.cluster.call("operator", "Enforcement", "ListPoints").points
                    if p.id == "reporter" and p.sessions == n // 10
                ],
            )
            self.assertEqual(len(point), 1)
            spent = sum(result.code == 0 for result in results.values())
            self.assertEqual((spent, self.cluster.grants("operator", "Get", grant_id=grant.id).grant.uses), (n, n))
            seen, ended = {}, 0
            for item in watch:
                if item.WhichOneof("kind") != "event" or not item.event.HasField("session"):
                    continue
                session = item.event.session
                kind = messages("grant").EventType.Name(item.event.type)
                seen.setdefault(session.id, []).append(kind)
                ended += len(seen[session.id]) == 2
                if len(seen) == n and ended == n - n // 10:
                    break
            self.assertEqual(
                {tuple(kinds) for kinds in seen.values()},
                {("EVENT_SESSION_STARTED",), ("EVENT_SESSION_STARTED", "EVENT_SESSION_ENDED")},
            )
        watch.cancel()
        self.node = type(self).node = self.cluster.leader()


@pytest.mark.long(except_for="test_message_floods_end_their_stream_or_are_throttled")
class PointsOnCoreThread(Points):
    """Repeats the tests with edge_threads 0, where the attackers' messages and the cluster's heartbeats share a
    thread."""

    edges = "0"
