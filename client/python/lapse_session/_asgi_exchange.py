"""The messages between an ASGI server and the application, for one request or WebSocket.

    no response --start or accept--> responding --last byte of the body--> delivered --last message--> complete

A termination sends a denial in the first state, and resets the connection in the second. In the last two states, the
connection may already serve another user's request, so it stays open.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

from ._asgi_connection import Connection
from ._errors import Error, Terminated

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]

PIECE_SIZE = 64 * 1024  # A server accepts a message of any size into its buffer, and blocks only the next one.
POLICY_VIOLATION = 1008  # The code of a WebSocket's close frame.
NO_RESPONSE, RESPONDING, DELIVERED, COMPLETE = range(4)


class AccessEndedError(ConnectionResetError):
    """Raised by `send` after a termination. ASGI specifies an OSError for a closed connection."""


class Exchange:
    """Passes messages in both directions until a termination, and then behaves like a closed connection."""

    def __init__(self, scope: Scope, receive: Receive, send: Send, connection: Connection | None) -> None:
        self._scope, self._receive, self._send, self._connection = scope, receive, send, connection
        self.is_websocket = scope["type"] == "websocket"
        self._state = NO_RESPONSE
        self._length: int | None = None  # The length of the response's body, if its head determines it.
        self._n_sent = 0
        self._is_terminated = False
        self._last_message: asyncio.Task[None] | None = None

    async def receive(self) -> Message:
        if not self._is_terminated:
            message = await self._receive()
            if not self._is_terminated:
                return message
        await asyncio.sleep(0)  # An application that ignores the disconnection must not block the event loop.
        if self.is_websocket:
            return {"type": "websocket.disconnect", "code": POLICY_VIOLATION}
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        kind = message["type"]
        if kind == "http.response.body":
            body = message.get("body", b"")
            if len(body) <= PIECE_SIZE:
                return await self._send_body(message, len(body))
            for start in range(0, len(body), PIECE_SIZE):
                piece = body[start : start + PIECE_SIZE]
                has_more = start + PIECE_SIZE < len(body) or message.get("more_body", False)
                await self._send_body({**message, "body": piece, "more_body": has_more}, len(piece))
            return None
        if self._is_terminated:
            await self._reject_message()
        if kind == "http.response.start":
            message = {**message, "headers": list(message.get("headers", ()))}  # The headers can be an iterator.
            self._length = self._find_length(message)
            self._state = RESPONDING
            await self._send(message)
            if self._length == 0:
                self._state = DELIVERED
            return None
        if self.is_websocket and self._state == NO_RESPONSE:
            self._state = RESPONDING
            if self._connection:
                self._connection.limit_unsent_data()
        return await self._send(message)

    async def _send_body(self, message: Message, size: int) -> None:
        if self._is_terminated:
            await self._reject_message()
        if self._n_sent <= PIECE_SIZE < self._n_sent + size and self._connection:
            self._connection.limit_unsent_data()
        self._n_sent += size
        await self._send(message)
        if not message.get("more_body", False):
            self._state = COMPLETE
        elif self._n_sent == self._length:
            self._state = DELIVERED

    async def _reject_message(self) -> None:
        await asyncio.sleep(0)  # An application that ignores the error must not block the event loop.
        raise AccessEndedError("the client's access has ended")

    def _find_length(self, start: Message) -> int | None:
        if self._scope["method"] == "HEAD" or start["status"] in (204, 304):
            return 0
        for name, value in start["headers"]:
            if name.lower() == b"content-length" and value.isdigit():
                return int(value)
        return None

    def terminate(self, termination: Terminated) -> None:
        """Stops the flow of data at once, even if the handler is waiting for a thread."""
        self._is_terminated = True
        if self._state == NO_RESPONSE:
            self._last_message = asyncio.create_task(self.deny(termination))
        elif self._state == DELIVERED:
            self._last_message = asyncio.create_task(self._send_last({"type": "http.response.body"}))
        elif self._state == RESPONDING and self._connection:
            self._connection.reset()
        elif self._state == RESPONDING and self.is_websocket:
            close = {"type": "websocket.close", "code": POLICY_VIOLATION}
            self._last_message = asyncio.create_task(self._send_last(close))

    async def finish(self) -> None:
        """Waits for a termination's last message. Call it before the server regains the connection."""
        if self._last_message:
            await self._last_message

    async def deny(self, error: Error) -> None:
        """Responds to a client that has received nothing yet."""
        prefix = "websocket." if self.is_websocket else ""
        if self.is_websocket and "websocket.http.response" not in (self._scope.get("extensions") or {}):
            return await self._send_last({"type": "websocket.close", "code": POLICY_VIOLATION})  # The status is 403.
        status, body = 403, f"access denied: {error.reason}\n".encode()
        headers = [(b"content-type", b"text/plain; charset=utf-8")]
        if error.is_outage:
            status, body = 503, b"access cannot be checked; retry later\n"
        elif error.reason in ("NO_SUBJECT", "UNKNOWN_TOKEN"):
            status = 401
            headers.append((b"www-authenticate", b'Bearer realm="lapse"'))
        if isinstance(error, Terminated) and self._scope.get("http_version", "1.1").startswith("1"):
            headers.append((b"connection", b"close"))  # This also stops an upload.
        headers.append((b"content-length", b"%d" % len(body)))
        return await self._send_last(
            {"type": f"{prefix}http.response.start", "status": status, "headers": headers},
            {"type": f"{prefix}http.response.body", "body": body},
        )

    async def _send_last(self, *messages: Message) -> None:
        with contextlib.suppress(OSError):  # The client has disconnected.
            for message in messages:
                await self._send(message)
