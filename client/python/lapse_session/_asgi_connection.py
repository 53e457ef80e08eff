"""Finds the client's connection of an ASGI request.

ASGI has no message that resets a connection, and servers close a connection only after its buffers have been sent. The
functions `send` and `receive` are bound to the server's objects, so this module follows them to the transport.
"""

import asyncio
import contextlib
import functools
import socket
import ssl
from collections.abc import Callable
from typing import Any

from . import _sockets

MAX_WRAPPERS = 32  # Limits the search through the functions of outer middleware.
TCP_NOTSENT_LOWAT = 25  # Some builds of Python lack this constant.
MAX_UNSENT_BYTES = 128 * 1024  # By default, Linux accepts about 4 MB that it cannot send yet.


class Connection:
    """A client's connection, which the server owns. `transport` is None if the server does not use asyncio's."""

    def __init__(self, sock: socket.socket, abort: Callable[[], None], transport: asyncio.Transport | None) -> None:
        self._socket, self._abort, self._transport = sock, abort, transport

    def reset(self) -> None:
        """Resets the connection, and discards the buffers of the kernel and of the server."""
        if self._socket.fileno() != -1:
            try:
                _sockets.reset(self._socket)
            finally:
                self._abort()

    def limit_unsent_data(self) -> None:
        """Makes the kernel accept little data for a slow client, so that the data stays within a running handler."""
        if self._socket.fileno() != -1:
            with contextlib.suppress(OSError):  # A Unix socket lacks the option, and has a small buffer.
                self._socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, MAX_UNSENT_BYTES)

    async def wait_written(self) -> None:
        """Returns when the server has passed its buffer to the kernel, or has closed the connection."""
        interval = _sockets.MIN_POLL_S
        while self._transport and self._socket.fileno() != -1 and self._count_buffered(self._transport) > 0:
            await asyncio.sleep(interval)
            interval = min(2 * interval, _sockets.MAX_POLL_S)

    @staticmethod
    def _count_buffered(transport: asyncio.Transport) -> int:
        try:
            return transport.get_write_buffer_size()
        except AttributeError:  # asyncio's TLS transport has been closed twice.
            return 0

    def get_certificate(self) -> str | None:
        """Returns the client's certificate in PEM format, if the server has verified one."""
        tls = self._transport and self._transport.get_extra_info("ssl_object")
        der = tls and tls.getpeercert(binary_form=True)  # The module ssl verifies every certificate that it requests.
        return ssl.DER_cert_to_PEM_cert(der) if der else None


def find_connection(receive: object, send: object) -> Connection | None:
    """Returns None if the server is unknown, or if outer middleware hides the server's functions."""
    # Starlette's BaseHTTPMiddleware sends through a queue, but its `wrapped_receive` still leads to uvicorn's objects.
    return _follow(send, "send", "send") or _follow(receive, "receive", "wrapped_receive")


def _follow(function: Any, name: str, alias: str) -> Connection | None:
    """Unwraps a function. Each wrapper must store the next function under `name`, or in a closure under `alias`."""
    for _ in range(MAX_WRAPPERS):
        if (owner := getattr(function, "__self__", None)) is not None:
            # uvicorn's objects have a transport. Hypercorn's have another `send`, and the last one has a StreamWriter.
            if transport := getattr(getattr(owner, "writer", owner), "transport", None):
                return _describe_transport(transport)
            function = getattr(owner, name, None)
        elif isinstance(function, functools.partial):
            if function.args and hasattr(function.args[0], "transport"):  # Daphne binds a protocol of Twisted.
                return _describe_transport(function.args[0].transport)
            function = function.keywords.get(name)
        elif getattr(function, "__closure__", None):
            cells = dict(zip(function.__code__.co_freevars, function.__closure__, strict=True))
            cell = cells.get(name) or cells.get(alias)
            function = cell and cell.cell_contents
        else:
            break
    return None


def _describe_transport(transport: Any) -> Connection | None:
    if hasattr(transport, "get_extra_info"):
        sock = None if transport.is_closing() else transport.get_extra_info("socket")
        return Connection(sock or _CLOSED_SOCKET, transport.abort, transport if sock else None)
    while getattr(transport, "transport", None):  # Twisted wraps a transport for TLS.
        transport = transport.transport
    if hasattr(transport, "abortConnection"):
        return Connection(getattr(transport, "socket", _CLOSED_SOCKET), transport.abortConnection, None)
    return None


_CLOSED_SOCKET = socket.socket(socket.AF_UNIX)
_CLOSED_SOCKET.close()
