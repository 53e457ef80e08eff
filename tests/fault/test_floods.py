"""Tests attacks by clients: floods, header bombs, and slow or silent peers.

Each attack must be stopped, while a normal user keeps working and the leader stays the same. Each attacker has a
certificate and a role, as with stolen credentials, or stops before it would need them."""

import contextlib
import socket
import ssl
import struct
import unittest
import uuid

import hpack
import pytest

from tests.fault import hostile as h
from tests.fault.hostile import Cluster, NormalUser, Raw, eventually, frame, grpc, messages, principal
from tests.support.harness import LARGE_WRITES, WAIT_TIMEOUT_S, rounds

pytestmark = pytest.mark.slow

FLOOD = 20000
BATCH = 200
# These calls are complete, so they exceed the limit of concurrent streams only if the node reads enough of them in one
# turn. A slower node rejects each call, and keeps the connection.
MALFORMED = "malformed messages"
# The gRPC status of a malformed call, and that of a call beyond the caller's limits.
REJECTIONS = {str(code.value[0]) for code in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.RESOURCE_EXHAUSTED)}
REFUSED_STREAM = 7  # The HTTP/2 error code of a stream beyond the limit of concurrent streams (RFC 9113, section 7).
# A request with the largest fields, in bytes: 16 labels (key 63, value 255), 16 actions (32), the resource (256) and
# the justification (1024).
LARGEST = dict(
    actions=[f"a{i:02}".ljust(32, "x") for i in range(16)],
    resource="max/" + "r" * 252,
    justification="j" * 1024,
    ticket="t" * 128,
    task="k" * 128,
    labels=[{"key": f"k{i:02}".ljust(63, "k"), "value": "v" * 255} for i in range(16)],
    duration_ms=3_600_000,
    max_uses=1_000_000_000,
    binding={
        "spiffe_id": "spiffe://example.org/" + "b" * 235,
        "certificate_sha256": b"c" * 32,
        "networks": ["1111:2222:3333:4444:5555:6666:7777:%d00/120" % i for i in range(1, 9)],
    },
)


def streams(i, n, each):
    return b"".join(each(2 * (i + k) + 1) for k in range(n))


def floods():
    """Returns a map from the name of a flood to a function that builds the `n` frames after frame `i`."""
    check = h.call_headers("Grants/Check")
    first = lambda i, data: data if i == 0 else b""
    open_ = lambda flags=h.END_HEADERS: frame(h.HEADERS, flags, 1, check)
    return {
        "PING": lambda i, n: frame(h.PING, payload=b"x" * 8) * n,
        "SETTINGS": lambda i, n: frame(h.SETTINGS) * n,
        "PRIORITY": lambda i, n: streams(i, n, lambda s: frame(h.PRIORITY, 0, s, b"\0\0\0\0\1")),
        "WINDOW_UPDATE": lambda i, n: frame(h.WINDOW_UPDATE, payload=b"\0\0\0\1") * n,
        "unknown frames": lambda i, n: frame(0x77) * n,
        "empty DATA": lambda i, n: first(i, open_()) + frame(h.DATA, 0, 1) * n,
        "DATA of nothing but padding": lambda i, n: first(i, open_()) + frame(h.DATA, 8, 1, b"\0") * n,
        "CONTINUATION": lambda i, n: first(i, open_(0)) + frame(h.CONTINUATION, 0, 1) * n,
        "rapid reset": lambda i, n: streams(
            i, n, lambda s: frame(h.HEADERS, h.END_HEADERS, s, check) + frame(h.RST_STREAM, 0, s, b"\0\0\0\x08")
        ),
        "streams without end": lambda i, n: streams(i, n, lambda s: frame(h.HEADERS, h.END_HEADERS, s, check)),
        "HPACK bomb": lambda i, n: frame(
            h.HEADERS, h.END_HEADERS, 2 * i + 1, check + h.literal("x-a", "b" * 3000, indexed=True) + b"\xbe" * 4000
        ),
        MALFORMED: lambda i, n: streams(
            i,
            n,
            lambda s: frame(h.HEADERS, h.END_HEADERS, s, check) + frame(h.DATA, h.END_STREAM, s, b"\0\0\0\0\2\xff\xff"),
        ),
    }


def await_rejections(raw, n_calls):
    """Waits until the node has rejected every call or has closed the connection. Returns the number of rejections."""
    rejected, decoder = set(), hpack.Decoder()
    with raw.tls.makefile("rb") as file, contextlib.suppress(ConnectionError, ssl.SSLError):
        while len(rejected) < n_calls and len(head := file.read(9)) == 9:
            length, kind, flags, stream = struct.unpack(">IBBI", b"\0" + head)
            if len(payload := file.read(length)) < length:
                break
            assert kind != h.DATA, f"the node accepted the call on stream {stream}"
            headers = dict(decoder.decode(payload)) if kind == h.HEADERS else {}
            if kind == h.HEADERS and flags & h.END_STREAM:
                assert headers["grpc-status"] in REJECTIONS, f"stream {stream}: {headers}"
                rejected.add(stream)
            elif kind == h.RST_STREAM:
                assert stream in rejected or int.from_bytes(payload) == REFUSED_STREAM, f"stream {stream}: {payload}"
                rejected.add(stream)
    return len(rejected)


class Floods(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(
            settings={
                **LARGE_WRITES,
                "limits-event-buffer-size": 2000,
                **({"limits-edge-threads": cls.edges} if cls.edges else {}),
            }
        )
        cls.cluster.__enter__()
        cls.node = cls.cluster.leader()

    @classmethod
    def tearDownClass(cls):
        codes = [node.kill(15) for node in cls.cluster.nodes]
        logs = "".join(node.log() for node in cls.cluster.nodes)
        cls.cluster.__exit__(None, None, None)
        for sign in ("Sanitizer", "runtime error"):
            assert sign not in logs, logs[logs.index(sign) :][:6000]
        assert codes == [0, 0, 0], f"{codes}\n{logs[-4000:]}"

    edges = None

    def largest_grants(self, n, in_flight=32):
        stub, calls, grants = self.cluster.stub("dev1", "Grants", self.node), [], []
        for _ in range(n):
            if len(calls) == in_flight:
                grants.append(calls.pop(0).result().grant)
            request = messages("grants").RequestRequest(
                request_id=f"{uuid.uuid4()}".ljust(64, "x"), subject=principal("dev1"), **LARGEST
            )
            calls.append(stub.Request.future(request, timeout=120))
        return grants + [call.result().grant for call in calls]

    def all_pages(self, node):
        stub, found, token = self.cluster.stub("auditor", "Grants", node), [], ""
        while True:
            page = stub.List(messages("grants").ListRequest(page_size=1000, page_token=token), timeout=120)
            found.extend(page.grants)
            token = page.next_page_token
            if not token:
                return found

    def test_a_flood_closes_only_its_own_connection(self):
        with NormalUser(self.cluster, self.node) as normal:
            for name, make in floods().items():
                with self.subTest(name):
                    raw, sent = Raw(self.cluster, "proxy1", self.node), 0
                    while sent < FLOOD and raw.send(make(sent, BATCH)):
                        sent += BATCH
                    if name == MALFORMED:
                        print(f"{name}: {await_rejections(raw, sent)} of {sent} calls were rejected")
                    else:
                        eventually(f"{name}: the connection ends", raw.is_closed)
                    raw.close()
            normal.assert_progress()
        self.assertEqual(normal.terms, normal.terms_after)
        print(f"floods: p99 of normal calls {normal.p99_ms():.1f} ms, longest {1000 * max(normal.times):.1f} ms")

    def test_clients_that_left_during_a_pause_get_no_handshake(self):
        node = next(node for node in self.cluster.nodes if node is not self.node)
        hello = ssl.MemoryBIO()
        with contextlib.suppress(ssl.SSLWantReadError):
            h.context(self.cluster, "proxy1").wrap_bio(ssl.MemoryBIO(), hello, server_hostname=node.host).do_handshake()
        hello = hello.read()

        def send_hello():
            client = self.enterContext(socket.create_connection((node.host, node.client_port), WAIT_TIMEOUT_S))
            client.sendall(hello)
            return client

        with NormalUser(self.cluster, self.node) as normal:
            node.pause()
            try:
                departed = [send_hello() for _ in range(300)]
                for client in departed:
                    client.shutdown(socket.SHUT_WR)
            finally:
                node.resume()
            self.assertEqual({client.recv(1) for client in departed}, {b""})
            eventually("the same ClientHello from a waiting client gets a response", lambda: send_hello().recv(1))
            normal.assert_progress()

    def test_slow_and_silent_peers_are_disconnected(self):
        before = h.descriptors(self.node)
        hello, slow = [], []
        for i in range(40):  # Stall in the TLS handshake: send nothing, or the start of a record.
            hello.append(socket.create_connection(("127.0.0.1", self.node.client_port)))
            if i % 2:
                hello[-1].sendall(b"\x16\x03\x01\x02\x00\x01")
        for i in range(10):  # Send no preface, half of the header fields, or half of a message.
            slow.append(Raw(self.cluster, "proxy1", self.node, preface=False))
            slow.append(Raw(self.cluster, "proxy1", self.node))
            slow[-1].send(frame(h.HEADERS, 0, 1, h.call_headers("Grants/Check")[:20]))
        half = []
        for _ in range(10):
            half.append(Raw(self.cluster, "proxy1", self.node))
            half[-1].send(
                frame(h.HEADERS, h.END_HEADERS, 1, h.call_headers("Grants/Check"))
                + frame(h.DATA, 0, 1, b"\0\0\0\0\x10ab")
            )
        with NormalUser(self.cluster, self.node) as normal:
            eventually(
                "all clients without a complete header are disconnected", lambda: all(raw.is_closed() for raw in slow)
            )
            for raw in half:  # These clients lose only their stream or their connection.
                raw.close()
            eventually("the file descriptors are released", lambda: h.descriptors(self.node) <= before + 8)
        self.assertEqual(normal.terms, normal.terms_after)
        for peer in hello:
            peer.close()

    def test_a_client_that_never_reads_uses_little_memory_and_delays_no_other(self):
        self.largest_grants(600)
        watch = messages("grants").WatchRequest(snapshot=True, progress_ms=100)
        page = messages("grants").ListRequest(page_size=1000)
        silent = []
        before = h.memory_kib(self.node)
        reader = self.cluster.watch("proxy1", self.node, progress_ms=100)
        next(reader)
        with NormalUser(self.cluster, self.node) as normal:
            for user, method, request, n in [("proxy1", "Grants/Watch", watch, 4), ("auditor", "Grants/List", page, 8)]:
                for _ in range(n):
                    silent.append(Raw(self.cluster, user, self.node, entries=[(h.INITIAL_WINDOW_SIZE, 0)]))
                    for _ in range(128):
                        silent[-1].open(method, request)
            for _ in range(4):  # Open the windows fully, and never read the socket.
                silent.append(
                    Raw(
                        self.cluster,
                        "proxy1",
                        self.node,
                        entries=[(h.INITIAL_WINDOW_SIZE, 0x7FFFFFFF)],
                        small_buffers=True,
                    )
                )
                silent[-1].send(frame(h.WINDOW_UPDATE, payload=struct.pack(">I", 0x7FFF0000 - 65535)))
                for _ in range(128):
                    silent[-1].open("Grants/Watch", watch)
            last = self.largest_grants(600)[-1]
            for item in reader:  # Another watcher misses no event.
                self.assertNotEqual(item.WhichOneof("kind"), "resync")
                if item.event.grant.id == last.id:
                    break
            normal.assert_progress(100)
            grown = (h.memory_kib(self.node) - before) // 1024
        self.assertEqual(normal.terms, normal.terms_after, "a leader must not be deposed by readers")
        print(
            f"silent readers: {grown} MiB more, p99 of normal calls {normal.p99_ms():.1f} ms, "
            f"longest {1000 * max(normal.times):.1f} ms"
        )
        # The shares allow at most 342 MiB of pages, and 1024 watches. A sanitizer needs additional memory.
        self.assertLess(grown, 600 if not h.is_sanitized() else 1800)
        for raw in silent:
            raw.close()
        eventually("pages are listed again", self.lists_again)

    def lists_again(self):
        try:
            return self.all_pages(self.node)
        except grpc.RpcError as error:
            self.assertEqual(error.code(), grpc.StatusCode.RESOURCE_EXHAUSTED, error.details())
            return False

    def test_many_connections_open_and_close_without_harm(self):
        count = rounds(200, 500)
        before, watchers = h.descriptors(self.node), self.node.metric("lapse_watchers")
        with NormalUser(self.cluster, self.node) as normal:
            raws = [Raw(self.cluster, "proxy1", self.node) for _ in range(count)]
            for raw in raws:
                raw.open("Grants/Watch", messages("grants").WatchRequest())
            eventually("all watch", lambda: self.node.metric("lapse_watchers") >= watchers + count)
            normal.assert_progress()
            for raw in raws:
                raw.close()
            for _ in range(count):
                Raw(self.cluster, "proxy1", self.node).close()
            for _ in range(100):
                try:
                    Raw(self.cluster, None, self.node).close()
                except OSError:
                    pass  # The node may reject this client, which has no certificate.
            eventually(
                "all connections are closed",
                lambda: self.node.metric("lapse_watchers") <= watchers and h.descriptors(self.node) <= before + 8,
            )
        self.assertEqual(normal.terms, normal.terms_after)

    def test_the_largest_grants_are_replicated_listed_watched_and_survive_a_restart(self):
        stream = self.cluster.watch("proxy1", self.cluster.nodes[1], progress_ms=100)
        next(stream)
        made = {grant.id for grant in self.largest_grants(50)}
        unseen = set(made)
        for item in stream:
            unseen.discard(item.event.grant.id)
            if not unseen:
                break
        stream.cancel()
        for node in self.cluster.followers():
            self.assertEqual(node.kill(15), 0)
            node.start()
            there = {grant.id: grant for grant in self.all_pages(node)}
            self.assertLessEqual(made, set(there))
            grant = there[next(iter(made))]
            self.assertEqual(
                (len(grant.labels), len(grant.actions), len(grant.justification), len(grant.binding.networks)),
                (16, 16, 1024, 8),
            )
        self.cluster.assert_one_history()


@pytest.mark.long(except_for="test_a_flood_closes_only_its_own_connection")
class FloodsOnCoreThread(Floods):
    """Repeats the tests with edge_threads 0, where the attackers' frames and the cluster's heartbeats share a
    thread."""

    edges = "0"
