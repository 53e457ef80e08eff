"""A program's registration at the agent: its event stream, its table of sessions, and its reports.

    no run --register--> connected --the stream breaks--> resuming --status 410--> all sessions terminated --> no run
                             ^----------Last-Event-ID--------'
"""

import asyncio
import contextlib
import itertools
import json
import os
import re
import time
from typing import Self, Unpack, cast

from . import _names, _threads
from ._errors import Unavailable, log
from ._http import Address, Call, Message, Pool, Tasks
from ._names import RETRY_INTERVAL_S
from ._session import Access, Session

DEFAULT_ADDRESS = "unix:/run/lapse-agent/http.sock"
SILENCE_TIMEOUT_S = 5  # The agent sends a keepalive twice a second.
SHUTDOWN_TIMEOUT_S = 10
CONCURRENT_CHECKS = 32
BATCH_SIZE = 200  # This many session names fit into the 16 KiB that the agent accepts.
BATCH_DELAY_S = 0.01  # A report waits this long for further sessions, unless a revocation may be waiting for it.
IP_ADDRESS = re.compile(r"[0-9A-Fa-f.:]{1,45}")


def resolve_address(address: str | None) -> Address:
    """Applies the defaults to the agent's address. Raises ValueError."""
    return Address(address or os.environ.get("LAPSE_AGENT") or DEFAULT_ADDRESS)


class Agent:
    """A program's connection to `lapse agent`, as an asynchronous context manager.

    Entering it registers the program, and retries until that succeeds. Exiting it terminates and reports all sessions.
    `program` must be unique at the agent and stable across restarts. If another process in this network namespace has
    the name, this process registers as PROGRAM.lapse-worker-2, PROGRAM.lapse-worker-3 and so on.
    `address` is "http://HOST:PORT" or "unix:/PATH". The default is $LAPSE_AGENT, or else the packaged agent's socket.
    In production, use a socket, because any local account can take a port while the agent is stopped.
    """

    def __init__(self, program: str, address: str | None = None) -> None:
        self._program = program
        self._address = resolve_address(address)
        self._run_id: str | None = None
        self._stream: asyncio.Transport | None = None  # The connection of the latest event stream.
        self._is_connected = asyncio.Event()
        self._is_closing = False
        self._sessions: dict[str, Session] = {}  # The sessions that are not closed yet, by name.
        self._failed: set[str] = set()  # The names of the sessions that could not be closed.
        self._sequence = itertools.count(1)
        self._unreported: list[str] = []  # The names of closed sessions, until the agent has accepted their report.
        self._is_report_due = asyncio.Event()
        self._reporter: asyncio.Task[None] | None = None
        self._watcher: asyncio.Task[None] | None = None  # Confirms the exits of the program's other workers.
        # Reports have their own connection, so no check delays them.
        self._checks, self._reports = Pool(self._address, CONCURRENT_CHECKS), Pool(self._address, 1)
        self._tasks = Tasks()

    async def __aenter__(self) -> Self:
        _threads.track_jobs(asyncio.get_running_loop())
        # Rule "Start a new run only without connections".
        self._name, self._name_lock = _names.reserve(self._address, self._program)
        self._last_contact = time.monotonic()
        self._checks.open()
        self._reports.open()
        self._tasks.spawn(self._maintain_stream())
        self._tasks.spawn(self._detect_silence())
        try:
            await self._is_connected.wait()
        except asyncio.CancelledError:
            await self._disconnect()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        # Rule "Shut down cleanly": the stream stays open until the last report has been accepted.
        self._is_closing = True
        self._terminate_all("SHUTDOWN", "the program is stopping")
        try:
            async with asyncio.timeout(SHUTDOWN_TIMEOUT_S):
                while self._sessions or self._unreported:
                    self._start_reporter()  # asyncio.run cancels all tasks before it exits.
                    await asyncio.sleep(0.01)
        except TimeoutError:
            log.warning("cannot report all closed sessions; their revocations fail until this program restarts")
        finally:
            await self._disconnect()

    def session(self, **request: Unpack[Access]) -> contextlib.AbstractAsyncContextManager[Session, None]:
        """Checks an access, and runs the block as its Session. Raises Denied, Unavailable or Terminated.

        A termination cancels the block. The session lasts until the block has exited, its attached sockets are closed,
        and the jobs that it has started in threads have finished. Pass any other work to Session.track.
        """
        name = f"#{next(self._sequence)}"
        # The address may come from a client's header. One invalid name would make the agent reject a whole batch.
        if (address := request.get("address")) and IP_ADDRESS.fullmatch(address):
            name = f"{address} {name}"
        return Session(self, name, cast(Message, request))

    async def _disconnect(self) -> None:
        self._is_connected.clear()
        if self._failed or self._sessions:  # A new run would confirm these sessions, so keep the name until the exit.
            self._name_lock.detach()
        with contextlib.closing(self._name_lock):
            await self._tasks.cancel()
            await self._checks.close()
            await self._reports.close()

    # The table of sessions

    def _begin(self, session: Session, request: Message) -> Call:
        """Registers a session, and starts its check. Raises Unavailable."""
        if not self._is_connected.is_set() or self._is_closing:
            raise Unavailable("AGENT_LOST", "the program is not connected to the agent")
        request["connection"] = session.name
        check = self._post(b"/v1/check", request)
        # Rule "Register before you check": an event can name the session before the response to its check arrives.
        self._sessions[session.name] = session
        return check

    def _end(self, session: Session) -> None:
        del self._sessions[session.name]
        # Rule "Report every closed connection". A check without a response may have started a session at the agent.
        if not session._is_denied:
            self._queue_report(session.name, is_urgent=session.termination is not None)

    def _terminate_all(self, reason: str, detail: str) -> None:
        for session in tuple(self._sessions.values()):
            session._terminate(reason, detail)

    def _post(self, path: bytes, message: Message, pool: Pool | None = None) -> Call:
        """Adds the current run's ID to a message, and sends it. Raises Unavailable."""
        if self._run_id is None:
            raise Unavailable("AGENT_LOST", "the agent has restarted")
        message["program"] = self._run_id
        return (pool or self._checks).post(path, message)

    # The event stream

    async def _maintain_stream(self) -> None:
        logged = None
        while True:
            # Rule "Start a new run only without connections".
            while self._run_id is None and self._sessions:
                await asyncio.sleep(0.01)
            try:
                await self._read_stream()
            except Exception as error:  # noqa: BLE001
                # Rule "Contain failures": without this task, all users would be denied.
                if repr(error) != logged or self._is_connected.is_set():
                    log.warning(
                        "no event stream from the agent at %s; retrying: %r",
                        self._address,
                        error,
                    )
                logged = repr(error)
            if self._is_connected.is_set():
                self._is_connected.clear()
            else:
                await asyncio.sleep(RETRY_INTERVAL_S)

    async def _read_stream(self) -> None:
        """Opens or resumes the event stream, and handles its events. Raises the error that closes the stream."""
        # Rule "Start a new run only without connections".
        target = _names.format_stream_target("draining" if self._failed and not self._run_id else "program", self._name)
        # Rule "Resume an interrupted stream".
        resume = f"Last-Event-ID: {self._run_id}\r\n" if self._run_id else ""
        async with self._address.get(target, resume, SILENCE_TIMEOUT_S) as response:
            self._stream = response.transport
            status, error = await response.read_head()
            if status == 410:  # Rule "Close everything when the run is lost".
                self._run_id = None
                self._terminate_all("AGENT_LOST", "the agent has restarted")
            if error:
                raise error
            while (line := await response.reader.readline()).endswith(b"\n"):
                self._last_contact = time.monotonic()
                if line.startswith(b"data:"):
                    self._handle_event(json.loads(line.removeprefix(b"data:")))
            raise EOFError("the stream was closed")

    def _handle_event(self, event: Message) -> None:
        if "program" in event:
            self._run_id = event["program"]
            self._is_connected.set()
            if self._watcher:
                self._watcher.cancel()
            self._watcher = self._tasks.spawn(_names.watch_workers(self._address, event.get("workers", [])))
        for name in event.get("connections", []):
            if name in self._sessions:  # Rule "Close every named connection".
                self._sessions[name]._terminate(event["reason"], event["detail"])
            else:  # Rule "Report unknown names".
                self._queue_report(name, is_urgent=True)
        for name in event.get("expiring", []):
            if name in self._sessions:
                self._sessions[name]._warn(event)

    async def _detect_silence(self) -> None:
        # Rule "Close everything after silence". The timeout continues while the stream is being resumed.
        while True:
            contact = self._last_contact
            await asyncio.sleep(contact + SILENCE_TIMEOUT_S - time.monotonic())
            # If this program was busy or suspended, the agent's keepalives are still in the socket's buffer.
            await asyncio.sleep(RETRY_INTERVAL_S)
            if self._last_contact == contact:
                self._terminate_all("AGENT_LOST", f"the agent was silent for {SILENCE_TIMEOUT_S} s")
                self._last_contact = time.monotonic()
                if self._stream:
                    self._stream.close()

    # Reports

    def _queue_report(self, name: str, is_urgent: bool) -> None:
        if name not in self._failed:
            self._unreported.append(name)
            if is_urgent or len(self._unreported) >= BATCH_SIZE:
                self._is_report_due.set()
            self._start_reporter()

    def _start_reporter(self) -> None:
        if self._reporter is None or self._reporter.done():
            self._reporter = self._tasks.spawn(self._send_reports())

    async def _send_reports(self) -> None:
        """Sends one report at a time, until none is left. The sessions that close meanwhile form the next batch."""
        logged = None
        while self._unreported:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(BATCH_DELAY_S):
                    await self._is_report_due.wait()
            batch = self._unreported[:BATCH_SIZE]
            if len(batch) == len(self._unreported):
                self._is_report_due.clear()
            error = self._run_id and await self._report(batch)  # The next run confirms the sessions of a lost run.
            if error:
                if error != logged:
                    log.warning(
                        "cannot report closed sessions to the agent; retrying: %s",
                        error,
                    )
                await asyncio.sleep(RETRY_INTERVAL_S)
            else:
                del self._unreported[: len(batch)]
            logged = error

    async def _report(self, names: list[str]) -> str | None:
        """Returns None if the report needs no retry, and otherwise a description of the error."""
        try:
            status, _ = await self._post(b"/v1/connections", {"ended": names}, self._reports).wait()
        except Unavailable as error:
            return str(error)
        return None if status in (200, 410) else f"status {status}"
