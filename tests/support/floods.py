"""Opens many connections to a loopback port, for the tests of fair sharing."""

import contextlib
import json
import resource
import select
import socket
import struct

from tests.support.harness import WAIT_TIMEOUT_S


def encode_request(method, path, headers, body=None):
    """Returns an HTTP request after which the server closes the connection. `body` is a JSON value."""
    content = b"" if body is None else json.dumps(body).encode()
    headers = {"Host": "localhost", "Connection": "close"} | headers
    if content:
        headers |= {"Content-Type": "application/json", "Content-Length": len(content)}
    lines = [f"{method} {path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
    return "\r\n".join(lines).encode() + content


def raise_descriptor_limit():
    """Raises the limit of this process, and of the programs that it starts afterwards."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 16384)), hard))


class Flood(contextlib.AbstractContextManager):
    """Connections that each send one request, and read nothing. Closing resets them, which frees their ports."""

    def __init__(self):
        self.sockets = []

    def send(self, port, request):
        client = socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_S)
        self.sockets.append(client)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.sendall(request)
        return client

    def count_open(self):
        """Returns the number of connections that the server has not closed."""
        poll = select.poll()
        for client in self.sockets:
            poll.register(client, select.POLLRDHUP)
        return len(self.sockets) - len(poll.poll(0))

    def __exit__(self, *_):
        while self.sockets:
            self.sockets.pop().close()
