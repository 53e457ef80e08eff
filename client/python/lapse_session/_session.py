"""One access of a client, from its check until all of its work has stopped.

    registered --permit--> open --the block exits--> closing --sockets closed, jobs finished--> reported
         '--denial, error or cancellation---------------^

A termination can arrive in every state before the report.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import dataclasses
import datetime
from collections.abc import AsyncIterator, Callable, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self, TypedDict, TypeVar

from . import _sockets
from ._errors import UNAVAILABLE_REASONS, Denied, Error, Terminated, Unavailable, log
from ._http import Call, Message

if TYPE_CHECKING:
    import socket

    from ._agent import Agent

Work = asyncio.Future[Any] | concurrent.futures.Future[Any]
WorkT = TypeVar("WorkT", bound=Work)

current: contextvars.ContextVar["Session | None"] = contextvars.ContextVar("lapse_session", default=None)


class Access(TypedDict, total=False):
    """The fields of a check. It needs `resource`, `action`, and one of `subject`, `token` and `certificate`.

    The program must have authenticated a subject or a certificate. docs/reference/agent-protocol.md has the details.
    """

    resource: str
    action: str
    subject: str
    token: str
    certificate: str
    address: str
    spiffe_id: str
    certificate_sha256: str
    key_sha256: str
    revision: int


@dataclasses.dataclass(frozen=True)
class ExpiryWarning:
    """Announces that a session's access ends at `deadline`, unless its user extends the grant with the ID `grant`."""

    deadline: datetime.datetime
    remaining: datetime.timedelta
    grant: str


def current_session() -> "Session | None":
    """Returns the session whose block runs the caller, or has started the caller's task.

    A thread can call it if the thread has a copy of the context, as with asyncio.to_thread, FastAPI and Django.
    """
    return current.get()


class Session:
    """An allowed access that is in progress. Agent.session creates it.

    `subject` and `grant` identify the user and the grant that allowed the access. `termination` is None until the
    access ends. Any thread can read these attributes and `deadline`.
    """

    # These defaults make a short session cheap.
    subject = grant = ""
    termination: Terminated | None = None
    _deadline_ms: int | None = None
    _task: "asyncio.Task[Any] | None" = None  # The task that runs the block, until the block exits.
    _outer: "Session | None" = None  # The session whose block contains this session's block.
    _on_termination: Callable[[Terminated], None] | None = None
    _warning: ExpiryWarning | None = None
    _changed: asyncio.Event | None = None  # Set and replaced at a warning, a termination and the block's exit.
    _is_denied = _is_closed = False
    _check: Call

    def __init__(self, agent: "Agent", name: str, request: Message) -> None:
        self.name = name
        self._agent, self._request = agent, request
        self._sockets: dict[asyncio.StreamWriter, socket.socket | None] = {}
        # Maps each client that has received no data yet to the `denial` of its relay.
        self._denials: dict[asyncio.StreamWriter, Callable[[Error], bytes]] = {}
        # Maps each unfinished job to whether a termination cancels it. Other threads remove entries.
        self._jobs: dict[Work, bool] = {}

    @property
    def deadline(self) -> datetime.datetime | None:
        """The grant's deadline as of the check or the latest warning, or None if there is none."""
        if self._deadline_ms is None:
            return None
        return datetime.datetime.fromtimestamp(self._deadline_ms / 1000, datetime.UTC)

    async def warnings(self) -> AsyncIterator[ExpiryWarning]:
        """Yields a warning five minutes and one minute before the access ends, unless an extension continues it.

        The iteration starts with the latest earlier warning, and stops at a termination or when the block exits.
        """
        yielded = None
        while self._task and not self.termination:
            if self._warning and self._warning is not yielded:
                yield (yielded := self._warning)
            else:
                self._changed = self._changed or asyncio.Event()
                await self._changed.wait()

    def attach(self, writer: asyncio.StreamWriter) -> None:
        """Takes ownership of a StreamWriter. A termination resets its connection, and the block's exit closes it.

        The session lasts until the writer's data has been sent or discarded. Its method close() also waits for that.
        """

        def close() -> None:
            if not writer.is_closing():
                self._agent._tasks.spawn(_sockets.flush_and_close(writer))

        self._sockets[writer] = writer.get_extra_info("socket")
        writer.close = close  # type: ignore[method-assign]
        if self.termination:
            self._reset_sockets()

    def track(self, work: WorkT) -> WorkT:
        """Keeps the session open until a task or an executor's future is done, and returns that argument.

        A termination cancels the work. If the session is already closed, the work is cancelled at once.
        """
        self._jobs[work] = True
        work.add_done_callback(self._remove_job)
        if self.termination or self._is_closed:
            work.cancel()
        elif self._outer and self._outer._task:
            self._outer.track(work)
        return work

    async def relay(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        host: str,
        port: int | str,
        preface: bytes = b"",
        denial: Callable[[Error], bytes] | None = None,
    ) -> None:
        """Connects to an upstream server, sends `preface`, and copies data both ways until both sides have closed.

        A half-close and a reset are passed on. asyncio cannot half-close TLS, so it closes both directions.

        If the session is terminated before the server has sent data, the client receives the bytes of `denial(error)`
        instead of a reset. Pass `denial` only if nothing has been written to the client yet. If it raises an exception,
        the session fails, and so does its revocation.
        """
        if denial:
            self._denials[writer] = denial
        self.attach(writer)
        # Rule "Cancel the upstream connect": a termination cancels this task.
        upstream_reader, upstream = await asyncio.open_connection(host, port)
        self.attach(upstream)
        upstream.write(preface)
        # Rule "Track both directions": the session lasts until both directions are complete.
        can_half_close = writer.can_write_eof()
        await asyncio.gather(
            self._copy(reader, upstream, can_half_close),
            self._copy(upstream_reader, writer, can_half_close),
        )

    async def record(self) -> None:
        """Records the session in the audit log, however short it is. Raises Unavailable."""
        status, response = await self._agent._post(b"/v1/connections", {"record": self.name}).wait()
        if status != 200:
            raise Unavailable(response["code"], response["message"])

    # The block

    async def __aenter__(self) -> Self:
        self._task = asyncio.current_task()
        self._check = self._agent._begin(self, self._request)
        del self._request  # It may contain a token, and a session can be entered only once.
        self._outer = current.get()
        current.set(self)
        try:
            self._accept_permit(*await self._check.wait())
        except BaseException as error:
            self._is_denied = isinstance(error, Denied)
            self._check.withdraw()
            self._exit_block(error)
            raise
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._exit_block(error)

    def _accept_permit(self, status: int, response: Message) -> None:
        # Rule "Check every connection": only an explicit permit allows access.
        if status in (400, 413):
            raise Denied("BAD_REQUEST", response["message"])
        if status != 200:
            raise Unavailable(response["code"], response["message"])
        if response["permit"] is not True:
            error = Unavailable if response["reason"] in UNAVAILABLE_REASONS else Denied
            raise error(response["reason"], response["detail"])
        self.subject, self.grant = response["subject"], response["grant"]
        self._deadline_ms = response.get("deadline_ms")

    def _exit_block(self, error: BaseException | None) -> None:
        """Starts to close the session. Raises the termination if that is the only cause of a CancelledError."""
        task, self._task = self._task, None
        current.set(self._outer)
        if self._changed:
            self._notify()
        if self._sockets or self._jobs or self._check.outcome is None:
            self._agent._tasks.spawn(self._close())
        else:
            self._finish()
        if self.termination and task and task.uncancel() == 0 and isinstance(error, asyncio.CancelledError):
            raise self.termination from None

    async def _close(self) -> None:
        # Rule "Close before you report". A termination can still reset the sockets while they flush their data.
        await self._close_sockets()
        while jobs := [job for job in self._jobs.copy() if not job.done()]:
            await asyncio.gather(*map(_wait_done, jobs))
        with contextlib.suppress(Unavailable):
            await self._check.wait()  # The report must not overtake the check.
        self._finish()

    def _finish(self) -> None:
        self._is_closed, self._outer, self._on_termination = True, None, None
        self._agent._end(self)

    # Jobs in other threads

    def _add_job(self, job: concurrent.futures.Future[Any]) -> None:
        """Keeps this session and the enclosing ones open until the job is done."""
        # After a termination, the tasks that the block has awaited can still start jobs while they unwind.
        # Tracked tasks can also start jobs after the block has exited.
        if self._task or (not self._is_closed and (self.termination or any(self._jobs.copy().values()))):
            self._jobs[job] = False
            job.add_done_callback(self._remove_job)
        if self._outer:
            self._outer._add_job(job)

    def _remove_job(self, job: Work) -> None:
        self._jobs.pop(job, None)

    # Events

    def _warn(self, event: Message) -> None:
        self._deadline_ms = event["deadline_ms"]
        if deadline := self.deadline:
            self._warning = ExpiryWarning(
                deadline,
                datetime.timedelta(milliseconds=event["remaining_ms"]),
                event["grant"],
            )
            self._notify()

    def _notify(self) -> None:
        if self._changed:
            self._changed.set()
            self._changed = None

    def _terminate(self, reason: str, detail: str) -> None:
        if self.termination:
            return
        self.termination = Terminated(reason, detail)
        # Rule "Discard buffered data". Reset first, because a cancelled task could close a socket normally.
        self._reset_sockets()
        if self._on_termination:
            with self._catch_failure():
                self._on_termination(self.termination)
        if self._task:
            self._task.cancel()
        for job, is_cancellable in self._jobs.copy().items():
            if is_cancellable:
                job.cancel()
        self._notify()

    # Sockets

    async def _copy(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        can_half_close: bool,
    ) -> None:
        try:
            while data := await reader.read(65536):
                self._denials.pop(writer, None)
                writer.write(data)
                await writer.drain()
            self._denials.pop(writer, None)
            if can_half_close:
                writer.write_eof()
            else:
                await _sockets.flush_and_close(writer)
        except Exception:  # noqa: BLE001
            # After a normal close, the other side would accept truncated data as complete.
            self._denials.clear()
            self._reset_sockets()

    def _reset_sockets(self) -> None:
        for writer, sock in self._sockets.items():
            with self._catch_failure():
                if sock is not None and sock.fileno() != -1:
                    self._reset_socket(writer, sock)

    def _reset_socket(self, writer: asyncio.StreamWriter, sock: "socket.socket") -> None:
        is_denied = False
        with contextlib.ExitStack() as steps:  # The steps run in reverse order, also after an exception.
            steps.callback(writer.transport.abort)
            steps.callback(lambda: _sockets.shut_down(sock) if is_denied else _sockets.reset(sock))
            if self.termination and writer in self._denials and not writer.is_closing():
                # The send buffer is empty, so the kernel accepts the denial at once. uvloop would delay a short write.
                writer.transport.set_write_buffer_limits(0)
                writer.write(self._denials[writer](self.termination))
                is_denied = True

    async def _close_sockets(self) -> None:
        for outcome in await asyncio.gather(*map(_sockets.flush_and_close, self._sockets), return_exceptions=True):
            if outcome is not None:
                self._fail(outcome)
                self._reset_sockets()
        await asyncio.gather(*(writer.wait_closed() for writer in self._sockets), return_exceptions=True)

    @contextlib.contextmanager
    def _catch_failure(self) -> Iterator[None]:
        try:
            yield
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        # Rule "Contain failures": a socket may still be open, so the session is never reported.
        self._agent._failed.add(self.name)
        log.error(
            'cannot close the session "%s"; revocations fail until a restart',
            self.name,
            exc_info=error,
        )


async def _wait_done(job: Work) -> None:
    """Waits for a job without cancelling it, and without consuming its exception."""
    loop, done = asyncio.get_running_loop(), asyncio.Event()
    job.add_done_callback(lambda _: loop.is_closed() or loop.call_soon_threadsafe(done.set))
    await done.wait()
