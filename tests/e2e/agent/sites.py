"""Helpers for tests that run a different variant of a proxy's example in each case."""

import contextlib
import http.client
import socket

from tests.e2e.agent.conformance import CREDENTIALS, Application, Bystander, encode_http1, receives, require_proxies
from tests.support.harness import WAIT_TIMEOUT_S, Cluster, principal
from tests.support.proxies import user


class Site:
    """A cluster, a proxy with its agent, and an application. `stack` stops them, and closes all sockets."""

    def __init__(self, stack, proxy_class, cluster=None, **options):
        require_proxies(proxy_class)
        self.stack, self.application = stack, Application()
        self.cluster = cluster or stack.enter_context(Cluster(nodes=1))
        self.proxy = stack.enter_context(proxy_class(self.cluster, self.application.port, **options))

    def connect(self, first=b"", port=None, source="127.0.0.1"):
        """Returns a connection to the proxy, on which `first` has been sent."""
        address = "127.0.0.1", port or self.proxy.port
        client = self.stack.enter_context(socket.create_connection(address, WAIT_TIMEOUT_S, (source, 0)))
        client.sendall(first)
        return client

    def get(self, path, headers=CREDENTIALS.items(), client=None):
        """Sends a request, and returns the response with its body unread."""
        client = client or self.connect()
        client.sendall(encode_http1(f"GET {path} HTTP/1.1", headers))
        response = self.stack.enter_context(http.client.HTTPResponse(client))
        response.begin()
        return response

    def accept_stream(self):
        """Returns the application's socket for the next stream."""
        server = self.stack.enter_context(self.application.streams.get(timeout=WAIT_TIMEOUT_S))
        server.settimeout(WAIT_TIMEOUT_S)
        return server

    def revoke(self, grant, code=0):
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "done", *([] if code else ["--wait"]), code=code)

    @contextlib.contextmanager
    def bystander(self):
        """Verifies that the block disturbs neither the stream nor the requests of a second user."""
        self.proxy.grant("/bystander/*", subject=principal("dev2"))
        with contextlib.closing(Bystander(self.proxy.port, self.application, CREDENTIALS | user("dev2"))) as second:
            yield
            second.stop()
            assert set(second.statuses) == {200} and second.is_stream_open()


def is_flowing(client, server):
    """Returns whether data from the application reaches the client. The padding flushes the proxy's buffers."""
    with contextlib.suppress(ConnectionError):
        server.sendall(b"marker" + bytes(16384))
    return receives(client, b"marker")
