"""Middleware that runs each request and WebSocket of an ASGI application in a session.

    app = Middleware(app, program="reports", access={"resource": "web/reports", "action": "read"}, public=["/healthz"])
"""

import asyncio
import contextlib
import inspect
from collections.abc import Awaitable, Callable, Iterable
from typing import cast

from ._agent import IP_ADDRESS, Agent, resolve_address
from ._asgi_connection import Connection, find_connection
from ._asgi_exchange import AccessEndedError, Exchange, Message, Receive, Scope, Send
from ._errors import Error, log
from ._session import Access, Session, current

__all__ = ["Middleware"]

SCOPE_KEY = "lapse_session"
REGISTRATION_TIMEOUT_S = 3  # The agent rejects a crashed worker's replacement for about a second.
# With these extensions, a server sends a file after the handler has returned.
FILE_EXTENSIONS = {"http.response.pathsend", "http.response.zerocopysend"}

Application = Callable[[Scope, Receive, Send], Awaitable[None]]


class Middleware:
    """Protects `app`, and holds one Agent in each worker process. `program` and `address` are that Agent's arguments.

    `access` has the resource and the action. It can also be a function or a coroutine function that returns them for a
    request's scope, or raises Denied. Unless it supplies them, the middleware adds the client's address, its verified
    certificate, and a Lapse token from the Authorization header. The application never receives such a token.

    `public` lists the paths that need no access, no agent and no session. A path must equal the request's raw path.
    WebSockets are never public.

    A denied request receives status 401 or 403, or 503 during an outage. A termination cancels the handler. The client
    then receives such a status if the response has not started, and otherwise its connection is reset.
    The application finds the session in scope["lapse_session"], or through lapse_session.current_session.
    """

    def __init__(
        self,
        app: Application,
        *,
        program: str,
        access: Access | Callable[[Scope], Access | Awaitable[Access]],
        public: Iterable[str] = (),
        address: str | None = None,
    ) -> None:
        self._public = {path.encode() for path in public}
        if isinstance(public, str) or not all(path.startswith(b"/") for path in self._public):
            raise ValueError(f'invalid public paths {public!r}; pass a list of paths, such as ["/healthz"]')
        self.app, self._access = app, access
        self._program, self._address = program, str(resolve_address(address))
        self._workers: dict[asyncio.AbstractEventLoop, _Worker] = {}
        self._has_warned = False

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        worker = self._get_worker()
        if scope["type"] == "lifespan":
            return await self._run_lifespan(worker, scope, receive, send)
        if scope["type"] not in ("http", "websocket"):
            raise ValueError(f"cannot protect the ASGI scope type {scope['type']!r}")
        if SCOPE_KEY not in scope:
            current.set(None)  # A server can start a request in the context of the connection's previous request.
        token = _remove_token(scope)
        if scope["type"] == "http" and (scope.get("raw_path") or b"").partition(b"?")[0] in self._public:
            return await self.app(scope, receive, send)

        connection = find_connection(receive, send)
        exchange, session = Exchange(scope, receive, send, connection), None
        try:
            request = await self._describe_request(scope, token, connection)
            await worker.has_started.wait()
            async with worker.agent.session(**request) as opened:
                if exchange.is_websocket:
                    await opened.record()
                session = opened
                await self._run_handler(scope, exchange, session, connection)
        except Error as error:
            if session is None:
                await exchange.deny(error)
            elif error is not session.termination:
                raise
        finally:
            await exchange.finish()
        return None

    async def _describe_request(self, scope: Scope, token: str | None, connection: Connection | None) -> Access:
        access = self._access(scope) if callable(self._access) else self._access
        if not isinstance(access, dict) and inspect.isawaitable(access):
            access = await access
        request = cast(Access, {name: value for name, value in access.items() if value is not None})
        if token and "token" not in request and "subject" not in request:
            request["token"] = token
        if "address" not in request and (client := scope.get("client")) and IP_ADDRESS.fullmatch(client[0]):
            request["address"] = client[0]
        if "certificate" not in request and connection and (certificate := connection.get_certificate()):
            request["certificate"] = certificate
        return request

    async def _run_handler(
        self, scope: Scope, exchange: Exchange, session: Session, connection: Connection | None
    ) -> None:
        if connection is None and not self._has_warned:
            self._has_warned = True
            log.warning(
                "cannot reset connections, so buffered data can reach a client after a revocation; "
                "wrap the whole application in the middleware, and run it with uvicorn, Hypercorn or Daphne"
            )
        if not FILE_EXTENSIONS.isdisjoint(extensions := scope.get("extensions") or {}):
            scope["extensions"] = {name: value for name, value in extensions.items() if name not in FILE_EXTENSIONS}
        scope[SCOPE_KEY], session._on_termination = session, exchange.terminate
        try:
            with contextlib.suppress(AccessEndedError):
                await self.app(scope, exchange.receive, exchange.send)
            if exchange.is_websocket and connection:
                await connection.wait_written()  # A WebSocket's message cannot be divided into pieces.
        finally:
            session._on_termination = None

    def _get_worker(self) -> "_Worker":
        """Starts the worker at the first event of a loop, because some servers have no lifespan events."""
        loop = asyncio.get_running_loop()
        if loop not in self._workers:
            worker = self._workers[loop] = _Worker(Agent(self._program, self._address))
            worker.task.add_done_callback(lambda _: self._workers.pop(loop))
        return self._workers[loop]

    async def _run_lifespan(self, worker: "_Worker", scope: Scope, receive: Receive, send: Send) -> None:
        """Reports all sessions at the server's shutdown, also if the application has no lifespan events."""
        has_received = False

        async def receive_event() -> Message:
            nonlocal has_received
            has_received = True
            message = await receive()
            if message["type"] == "lifespan.shutdown":
                worker.task.cancel()
                await asyncio.wait([worker.task])
            return message

        try:
            await self.app(scope, receive_event, send)
        except Exception:
            if has_received:  # Otherwise, the exception only declines the events, as in Django.
                raise
        if not has_received:
            for _ in "startup", "shutdown":
                await send({"type": (await receive_event())["type"] + ".complete"})


class _Worker:
    """Runs an Agent in the background, because public routes must work without the agent."""

    def __init__(self, agent: Agent) -> None:
        self.agent = agent
        self.has_started = asyncio.Event()  # Set after the registration, or after its timeout.
        self.task = asyncio.create_task(self._run())
        self.task.get_loop().call_later(REGISTRATION_TIMEOUT_S, self.has_started.set)

    async def _run(self) -> None:
        async with self.agent:
            self.has_started.set()
            await asyncio.Event().wait()


def _remove_token(scope: Scope) -> str | None:
    """Removes every Lapse token from the Authorization headers, and returns the first."""
    token, headers = None, []
    for header in scope["headers"]:
        words = header[1].split() if header[0] == b"authorization" else []
        if len(words) == 2 and words[0].lower() == b"bearer" and words[1].startswith(b"lps_"):
            token = token or words[1].decode("latin-1")
        else:
            headers.append(header)
    scope["headers"] = headers
    return token
