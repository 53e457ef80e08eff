"""Tests that the memory which a client occupies at a node is charged to its principal, wherever that memory is."""

import concurrent.futures
import contextlib
import itertools
import pathlib
import re
import struct
import unittest

import pytest

from tests.fault import hostile as h
from tests.fault.hostile import Cluster, Raw, eventually, frame, grpc, messages, principal
from tests.support.floods import raise_descriptor_limit
from tests.support.harness import LONG_LEASES, WAIT_TIMEOUT_S, refused, services
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer  # The node measures its memory, which a sanitizer multiplies.

MIB = 1 << 20
SHARE_BYTES = 48 * MIB  # Half of a quarter of the node's memory.
REJECTIONS = 'lapse_share_rejections_total{resource="memory"}'
LARGE_WINDOW = 1 << 30


def json_headers(method, path):
    fields = {":method": method, ":scheme": "https", ":path": path, ":authority": "lapse"}
    return b"".join(h.literal(*field) for field in (fields | {"content-type": "application/json"}).items())


def request_documents(n):
    """Returns `n` requests for a response of some hundred kilobytes, which needs no role."""
    headers = json_headers("GET", "/openapi.json")
    return b"".join(frame(h.HEADERS, h.END_HEADERS | h.END_STREAM, 2 * k + 1, headers) for k in range(n))


class MemoryShares(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, settings={"limits-memory-bytes": 8 * SHARE_BYTES, **LONG_LEASES}))
        self.node = self.cluster.nodes[0]
        self.grant = self.cluster.request_active()

    def connect(self, user, window, **options):
        raw = Raw(self.cluster, user, self.node, entries=[(h.INITIAL_WINDOW_SIZE, window)], **options)
        self.addCleanup(raw.close)
        # Until the acknowledgement, the node applies the default window, and resets the streams of large requests.
        raw.send(frame(h.SETTINGS, h.ACK) + frame(h.WINDOW_UPDATE, payload=struct.pack(">I", LARGE_WINDOW)))
        return raw

    def count_unsent_bytes(self):
        """Returns the size of the send queues of the node's sockets, including those that it has closed."""
        rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return sum(int(row[4].split(":")[0], 16) for row in rows if row[1].endswith(f":{self.node.client_port:04X}"))

    def assert_only_rejected(self, user):
        def list_warnings():
            return [line for line in self.node.log().splitlines() if "share exhausted" in line]

        eventually("the principal exceeds its share", lambda: self.node.metric(REJECTIONS) and list_warnings())
        self.assertIn(self.grant.id, [grant.id for grant in self.cluster.grants("dev1", "List").grants])
        self.cluster.request_active(resource="db/prod/other")
        self.assertEqual([line for line in list_warnings() if user not in line], [])

    def test_G8_unread_responses_cause_errors_until_their_connections_close(self):
        before_kib = h.memory_kib(self.node)
        raws = [self.connect("dev2", window=0) for _ in range(20)]
        for raw in raws:
            raw.send(request_documents(50))
        self.assert_only_rejected("dev2")
        with refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED, "share of this node's memory", "Retry when"):
            self.cluster.grants("dev2", "List")
        self.assertLess((h.memory_kib(self.node) - before_kib) * 1024, 2 * SHARE_BYTES)
        self.assertFalse(any(raw.is_closed() for raw in raws))
        for raw in raws:
            raw.close()
        call = self.cluster.stub("dev2", "Grants").List.future
        eventually(
            "the principal is served again",
            lambda: call(messages("grants").ListRequest(), timeout=WAIT_TIMEOUT_S).code() == grpc.StatusCode.OK,
        )

    def test_G8_incomplete_requests_lose_their_connections(self):
        raws, streams = [self.connect("dev2", window=0) for _ in range(100)], range(1, 15, 2)
        idle = self.connect("dev2", window=0)
        headers = json_headers("POST", "/lapse.v1.Grants/List")
        for raw in raws:  # All calls are admitted before they occupy memory.
            raw.send(b"".join(frame(h.HEADERS, h.END_HEADERS, stream, headers) for stream in streams))
        for raw in raws:
            raw.send(b"".join(frame(h.DATA, 0, stream, b" " * 16000) * 8 for stream in streams))
        self.assert_only_rejected("dev2")
        self.assertIn("closed a connection", self.node.log())
        self.assertFalse(idle.is_closed())

    @pytest.mark.long
    def test_G8_many_small_connections_leave_memory_for_other_principals(self):
        raise_descriptor_limit()
        headers = frame(h.HEADERS, h.END_HEADERS, 1, json_headers("POST", "/lapse.v1.Grants/List"))
        raws = [self.connect("dev2", window=0) for _ in range(4000)]
        for data in headers, frame(h.DATA, 0, 1, b" " * 8000):
            for raw in raws:
                raw.send(data)
        eventually("the principal loses connections", lambda: self.node.metric("lapse_connections") < len(raws))
        self.assert_only_rejected("dev2")

    def test_G8_socket_buffers_are_charged_and_a_point_of_the_same_principal_keeps_its_stream(self):
        with Point(self.cluster, "same-principal", node=self.node, lease_ms=60000) as point:
            eventually("the point has a lease", point.promised)
            for _ in range(100):
                self.connect("proxy1", LARGE_WINDOW, small_buffers=True).send(request_documents(4))
            self.assert_only_rejected("proxy1")
            self.assertLess(self.count_unsent_bytes(), SHARE_BYTES * 5 // 4)
            query = dict(subject=principal("dev1"), resource="db/prod/orders", action="read")
            self.assertTrue(self.cluster.grants("proxy1", "Check", **query).allowed)
            with Point(self.cluster, "started-later", node=self.node, lease_ms=60000) as later:
                eventually("a further point gets a lease", later.promised)
            self.assertIsNone(point.error)
            self.assertEqual(self.node.metric("lapse_point_registrations_total"), 2)


def test_G8_the_snapshots_of_slow_watchers_wait_for_memory():
    with Cluster(1, settings={"limits-memory-bytes": 256 * MIB}) as cluster:
        (node,), labels = cluster.nodes, [{"key": f"key{n}", "value": "v" * 255} for n in range(16)]
        terms = dict(resource="db/a", actions=["read"], justification="j" * 1024, duration_ms=600_000, labels=labels)
        grants = {cluster.grants("dev2", "Request", **terms).grant.id for _ in range(30)}
        # Without BDP probes, a client accepts only 64 KiB of each stream that it does not read.
        options = [
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.http2.bdp_probe", 0),
            ("grpc.http2.lookahead_bytes", 65536),
        ]
        request = messages("grants").WatchRequest(snapshot=True)

        def watch():
            cluster.channels.append(grpc.secure_channel(node.endpoint, cluster.pki.credentials("proxy1"), options))
            stub = services("Grants").GrantsStub(cluster.channels[-1])
            return [stub.Watch(request, timeout=WAIT_TIMEOUT_S) for _ in range(100)]

        def read_snapshot(stream):
            items = itertools.takewhile(lambda item: not item.HasField("snapshot_end"), stream)
            return sorted(item.snapshot_grant.id for item in items if item.HasField("snapshot_grant"))

        slow = [stream for _ in range(4) for stream in watch()]
        eventually("the snapshots exceed the share", lambda: node.metric(REJECTIONS))
        assert len(cluster.grants("auditor", "List", page_size=20).grants) == 20
        with concurrent.futures.ThreadPoolExecutor(len(slow)) as pool:
            assert all(snapshot == sorted(grants) for snapshot in pool.map(read_snapshot, slow))


@pytest.mark.long
def test_G8_idle_connections_leave_memory_for_new_grants():
    raise_descriptor_limit()
    with Cluster(1, settings={"limits-memory-bytes": 24 * MIB}) as cluster, contextlib.ExitStack() as connections:
        (node,) = cluster.nodes
        while not node.metric(REJECTIONS):
            for _ in range(20):
                connections.callback(Raw(cluster, "dev2").close)
            cluster.request_active()
        named = eventually("the log names the user", lambda: re.search(r'"([^"]+)","resource":"memory"', node.log()))
        locked = cluster.lapse("operator", "lock", "subject", named[1], "--reason", "flood")
        assert f"{principal('dev2')} is locked" in locked.stdout
