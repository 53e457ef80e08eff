"""A subscriber to a watch, and a network link that a test controls."""

import contextlib
import queue
import socket
import threading
import time

from tests.support.harness import messages

# A stream that should have delivered a message or an error fails its test after this time.
STREAM_TIMEOUT_S = 60


def open_watch(cluster, user, node=None, **fields):
    request = messages("grants").WatchRequest(**fields)
    return cluster.stub(user, "Grants", node).Watch(request, timeout=STREAM_TIMEOUT_S)


def covers(pattern, path):
    return path.startswith(pattern[:-1]) if pattern.endswith("*") else path == pattern


class Subscriber:
    """Decides access from a watch, as docs/reference/watch.md describes."""

    def __init__(self, cluster, user, scope):
        self.stream = open_watch(cluster, user, scope=scope, snapshot=True, progress_ms=100)
        self.grants, self.locks, self.revision = {}, {}, 0

    def apply_until(self, revision):
        g = messages("grant")
        while self.revision < revision:
            item = next(self.stream)
            kind = item.WhichOneof("kind")
            body = getattr(item, kind)
            if kind == "snapshot_grant":
                self.grants[body.id] = body
            elif kind == "snapshot_lock":
                self.locks[body.name] = body
            elif kind == "event" and body.type == g.EVENT_LOCKED:
                self.locks[body.lock.name] = body.lock
            elif kind == "event" and body.type == g.EVENT_UNLOCKED:
                del self.locks[body.lock.name]
            elif kind == "event":
                self.grants[body.grant.id] = body.grant
            if kind in ("event", "progress", "snapshot_end"):
                self.revision = body.revision

    def allows(self, subject, resource):
        if any(covers(lock.target, subject) or covers(lock.target, resource) for lock in self.locks.values()):
            return False
        return any(
            grant.state == messages("grant").ACTIVE and grant.subject == subject and covers(grant.resource, resource)
            for grant in self.grants.values()
        )


class Link:
    """A relay to a node with a round trip of 200 ms. `rate` limits the bytes per second that the client receives."""

    ONE_WAY_S = 0.1

    def __init__(self, node):
        self.node, self.rate = node, None
        self.listener = socket.create_server((node.host, 0))
        self.endpoint = f"{node.host}:{self.listener.getsockname()[1]}"
        self.sockets = [self.listener]
        self.spawn(self.accept)

    def spawn(self, function, *args):
        def run():
            with contextlib.suppress(OSError):
                function(*args)

        threading.Thread(target=run, daemon=True).start()

    def accept(self):
        while True:
            client = self.listener.accept()[0]
            try:
                server = socket.create_connection((self.node.host, self.node.client_port))
            except OSError:  # The node is not running.
                client.close()
                continue
            self.sockets += client, server
            for source, target in (client, server), (server, client):
                chunks = queue.Queue()
                self.spawn(self.receive, source, chunks)
                self.spawn(self.send, chunks, target, target is client)

    def receive(self, source, chunks):
        try:
            while data := source.recv(4096):
                chunks.put((time.monotonic() + self.ONE_WAY_S, data))
        finally:
            chunks.put(None)

    def send(self, chunks, target, is_limited):
        idle_at = 0
        for due, data in iter(chunks.get, None):
            idle_at = max(idle_at, due)
            if (delay := idle_at - time.monotonic()) > 0:
                time.sleep(delay)
            target.sendall(data)
            if is_limited and (rate := self.rate):
                idle_at += len(data) / rate
        target.shutdown(socket.SHUT_RDWR)

    def close(self):
        for connection in self.sockets:
            with connection, contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class GatedLink(Link):
    """Delivers no data while `forwards` is clear, and none on new connections while `connects` is clear."""

    ONE_WAY_S = 0

    def __init__(self, node):
        self.forwards, self.connects = threading.Event(), threading.Event()
        self.heal()
        super().__init__(node)

    def heal(self):
        self.forwards.set()
        self.connects.set()

    def drop_connections(self):
        """Closes the current connections, so that the data that waits in them is never delivered."""
        for connection in self.sockets[1:]:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def send(self, chunks, target, is_limited):
        self.connects.wait()
        for due, data in iter(chunks.get, None):
            time.sleep(max(0, due - time.monotonic()))
            self.forwards.wait()
            target.sendall(data)
        target.shutdown(socket.SHUT_RDWR)
