"""The HTTP client for the agent.

Every session needs a request, so requests use protocols and callbacks. A task, a stream and a timer for each request
would cost more CPU time than the rest of the session.
"""

import asyncio
import collections
import contextlib
import contextvars
import json
import re
import time
import urllib.parse
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, cast

from ._errors import Unavailable

REQUEST_TIMEOUT_S = 15  # A check can wait for the cluster.
IDLE_TIMEOUT_S = 30  # The agent closes an idle connection after 75 s.
TIMEOUT_RESOLUTION_S = 1
READ_SIZE = 4096
POST = b"POST %b HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%b"
CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)")

Message = dict[str, Any]

_encode_json = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode
_decode_json = json.JSONDecoder().raw_decode


class Tasks(set[asyncio.Task[None]]):
    """The running background tasks of one owner. The event loop keeps only weak references to them."""

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Starts a task that belongs to no session. It runs after the caller, even if the loop has eager tasks."""
        task = asyncio.Task(coroutine, loop=asyncio.get_running_loop(), context=contextvars.Context())
        self.add(task)
        task.add_done_callback(self.discard)
        return task

    async def cancel(self) -> None:
        for task in self:
            task.cancel()
        await asyncio.gather(*self, return_exceptions=True)


class Address:
    """The agent's address, which is "http://HOST:PORT" or "unix:/PATH". Raises ValueError for another format."""

    def __init__(self, address: str) -> None:
        self._address, self._url = address, urllib.parse.urlsplit(address)
        if self._url.scheme != "unix" and (self._url.scheme != "http" or not self._url.port):
            raise ValueError(f"invalid agent address {address!r}; use http://HOST:PORT or unix:/PATH")

    def __str__(self) -> str:
        return self._address

    async def connect(self, protocol: asyncio.BaseProtocol, timeout_s: float) -> asyncio.Transport:
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(timeout_s):
                if self._url.scheme == "unix":
                    connected = loop.create_unix_connection(lambda: protocol, self._address.removeprefix("unix:"))
                else:
                    connected = loop.create_connection(lambda: protocol, self._url.hostname or "", self._url.port or 0)
                return (await connected)[0]
        except OSError as error:
            remedy = "start the agent, or set LAPSE_AGENT or the argument address to its address"
            raise ConnectionError(f"{str(error) or 'timeout'}; {remedy}") from error

    @contextlib.asynccontextmanager
    async def get(self, target: str, headers: str, timeout_s: float) -> AsyncIterator["StreamedResponse"]:
        """Sends a GET request on its own connection. `timeout_s` limits only the time to connect."""
        reader = asyncio.StreamReader()
        transport = await self.connect(asyncio.StreamReaderProtocol(reader), timeout_s)
        with contextlib.closing(transport):
            # With HTTP/1.0, the response is not chunked.
            transport.write(f"GET {target} HTTP/1.0\r\nHost: localhost\r\n{headers}\r\n".encode())
            yield StreamedResponse(transport, reader)


class StreamedResponse:
    def __init__(self, transport: asyncio.Transport, reader: asyncio.StreamReader) -> None:
        self.transport, self.reader = transport, reader

    async def read_head(self) -> tuple[int, Unavailable | None]:
        """Returns the status, and the agent's error unless the status is 200."""
        status, length = _parse_head((await self.reader.readuntil(b"\r\n\r\n")).lower())
        if status == 200:
            return status, None
        error = _parse_body(status, await self.reader.readexactly(length))
        return status, Unavailable(error["code"], error["message"])


class Call:
    """A POST request. Cancelling its waiter does not interrupt it, so a later request can wait for its outcome."""

    __slots__ = "is_sent", "outcome", "request", "waiter"

    def __init__(self, request: bytes, waiter: asyncio.Future[None]) -> None:
        self.request, self.waiter, self.is_sent = request, waiter, False
        self.outcome: tuple[int, Message] | Unavailable | None = None

    def finish(self, outcome: tuple[int, Message] | Unavailable) -> None:
        self.outcome = outcome
        if not self.waiter.done():
            self.waiter.set_result(None)

    def withdraw(self) -> None:
        """Fails the call if it has not been sent yet."""
        if not self.is_sent and self.outcome is None:
            self.finish(Unavailable("AGENT_LOST", "the request was not sent"))

    async def wait(self) -> tuple[int, Message]:
        """Returns the status and the JSON response. Raises Unavailable. Only one task may wait at a time."""
        while self.outcome is None:
            if self.waiter.cancelled():
                self.waiter = self.waiter.get_loop().create_future()
            await self.waiter
        if isinstance(self.outcome, Unavailable):
            raise self.outcome
        return self.outcome


class Pool:
    """Sends POST requests on at most `size` persistent connections. Further requests wait in order."""

    def __init__(self, address: Address, size: int) -> None:
        self._address, self._size = address, size
        self._connections: set[_Connection] = set()  # Includes the connections that are being opened.
        self._idle: list[_Connection] = []
        self._queue: collections.deque[Call] = collections.deque()
        self._tasks = Tasks()

    def open(self) -> None:
        self._create_future = asyncio.get_running_loop().create_future
        self._tasks.spawn(self._enforce_timeouts())

    async def close(self) -> None:
        while call := self._dequeue():
            call.withdraw()
        await self._tasks.cancel()
        for connection in tuple(self._connections):
            connection.abort("the program is stopping")

    def post(self, path: bytes, message: Message) -> Call:
        body = _encode_json(message).encode()
        call = Call(POST % (path, len(body), body), self._create_future())
        while self._idle:
            connection = self._idle.pop()
            if not connection.transport.is_closing():
                connection.send(call)
                return call
        self._queue.append(call)
        self._grow()
        return call

    def _dequeue(self) -> Call | None:
        while self._queue:
            if (call := self._queue.popleft()).outcome is None:
                return call
        return None

    def _grow(self) -> None:
        if self._queue and len(self._connections) < self._size:
            connection = _Connection(self._reuse, self._remove)
            self._connections.add(connection)
            self._tasks.spawn(self._connect(connection))

    async def _connect(self, connection: "_Connection") -> None:
        try:
            if (await self._address.connect(connection, REQUEST_TIMEOUT_S)).is_closing():
                raise ConnectionError("the connection was closed")
        except Exception as error:  # noqa: BLE001  # The types depend on the event loop.
            if call := self._dequeue():
                call.finish(Unavailable("AGENT_LOST", f"cannot connect to the agent: {error}"))
            self._remove(connection)
        except asyncio.CancelledError:
            self._remove(connection)
            raise
        else:
            self._reuse(connection)

    def _reuse(self, connection: "_Connection") -> None:
        if connection.transport.is_closing():
            return
        if self._queue and (call := self._dequeue()):
            connection.send(call)
        else:
            self._idle.append(connection)

    def _remove(self, connection: "_Connection") -> None:
        self._connections.discard(connection)
        if connection in self._idle:
            self._idle.remove(connection)
        self._grow()

    async def _enforce_timeouts(self) -> None:
        while True:
            await asyncio.sleep(TIMEOUT_RESOLUTION_S)
            for connection in tuple(self._connections):
                timeout_s = REQUEST_TIMEOUT_S if connection.call else IDLE_TIMEOUT_S
                if time.monotonic() - connection.used_at > timeout_s:
                    connection.abort(f"no response within {timeout_s} s")


class _Connection(asyncio.BufferedProtocol):
    """A connection of a Pool, which has at most one call in progress."""

    transport: asyncio.Transport

    def __init__(
        self,
        on_idle: Callable[["_Connection"], None],
        on_lost: Callable[["_Connection"], None],
    ) -> None:
        self.call: Call | None = None
        self.used_at = time.monotonic()
        self._on_idle, self._on_lost = on_idle, on_lost
        self._buffer, self._received = memoryview(bytearray(READ_SIZE)), b""

    def send(self, call: Call) -> None:
        self.call, self.used_at, call.is_sent = call, time.monotonic(), True
        self.transport.write(call.request)

    def abort(self, cause: object) -> None:
        if call := self.call:
            self.call = None
            call.finish(Unavailable("AGENT_LOST", f"a request to the agent failed: {cause}"))
        if hasattr(self, "transport"):
            self.transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.abort(error or "the connection was closed")
        self._on_lost(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._received += self._buffer[:nbytes]
        head, separator, body = self._received.partition(b"\r\n\r\n")
        if not separator:
            return
        head = head.lower()
        try:
            status, length = _parse_head(head)
            if len(body) < length:
                return
            if self.call is None or len(body) > length:
                raise ValueError("unexpected data")
            self.call.finish((status, _parse_body(status, body)))
        except ValueError as error:
            self.abort(f"invalid response: {error}")
            return
        self.call, self._received = None, b""
        if b"\r\nconnection: close" in head:
            self.transport.abort()
        self._on_idle(self)


def _parse_head(head: bytes) -> tuple[int, int]:
    """Returns the status and the Content-Length of a response's head, which must be in lower case."""
    length = CONTENT_LENGTH.search(head)
    return int(head[9:12]), int(length[1]) if length else 0


def _parse_body(status: int, body: bytes) -> Message:
    if body.startswith(b"{"):
        message: Message = _decode_json(body.decode())[0]
        return message
    if status == 200:
        raise ValueError("the body is not a JSON object")
    return {
        "code": "unknown",
        "message": body.decode().strip(),
    }  # The error for malformed HTTP is not JSON.
