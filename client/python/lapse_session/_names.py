"""The names of a program's worker processes.

A new run under a name confirms that the connections of the earlier runs are closed. A process therefore holds its name
through a kernel lock, which is the same in the Go and Node.js packages. A forked child inherits the lock together with
the clients' sockets.
"""

import asyncio
import contextlib
import errno
import hashlib
import itertools
import socket
import urllib.parse

from ._errors import log
from ._http import Address

CONFIRM_TIMEOUT_S = 5  # The agent detects the closed stream of an exited worker within about a second.
RETRY_INTERVAL_S = 0.2
WATCH_INTERVAL_S = 1


def format_stream_target(role: str, name: str) -> str:
    """Returns the path and the query of a program's event stream. `role` is "program" or "draining"."""
    return "/v1/connections?" + urllib.parse.urlencode({"version": 2, role: name})


def try_lock(address: Address, name: str) -> socket.socket | None:
    """Returns the socket that holds the name until it is closed, or None if the name is in use."""
    digest = hashlib.sha256(f"{address}\n{name}".encode()).hexdigest()
    lock = socket.socket(socket.AF_UNIX)
    try:
        lock.bind(f"\0lapse-session/{digest[:32]}")
    except OSError as error:
        lock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return lock


def reserve(address: Address, program: str) -> tuple[str, socket.socket]:
    """Returns the first free name of PROGRAM, PROGRAM.lapse-worker-2 and so on, and its lock."""
    name, numbers = program, itertools.count(2)
    while (lock := try_lock(address, name)) is None:
        name = f"{program}.lapse-worker-{next(numbers)}"
    return name, lock


async def watch_workers(address: Address, names: list[str]) -> None:
    """Confirms that each of these workers has no connections, as soon as no process holds its name."""
    while names := [name for name in names if not await _confirm_if_exited(address, name)]:
        await asyncio.sleep(WATCH_INTERVAL_S)


async def _confirm_if_exited(address: Address, name: str) -> bool:
    """Returns whether the name needs no further attempt."""
    try:
        if (lock := try_lock(address, name)) is None:
            return False
        with contextlib.closing(lock):
            async with asyncio.timeout(CONFIRM_TIMEOUT_S):
                while not await _start_empty_run(address, name):
                    await asyncio.sleep(RETRY_INTERVAL_S)
    except Exception as error:  # noqa: BLE001  # The types depend on the event loop.
        log.warning('cannot confirm that the worker "%s" has exited; the next registration retries: %r', name, error)
    return True


async def _start_empty_run(address: Address, name: str) -> bool:
    """Returns False if the agent still has an open stream for the name."""
    async with address.get(format_stream_target("program", name), "", CONFIRM_TIMEOUT_S) as response:
        status, error = await response.read_head()
    if error and status != 409:
        raise error
    return error is None
