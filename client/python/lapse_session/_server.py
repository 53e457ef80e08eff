"""A TCP server that runs until a signal stops it."""

import asyncio
import contextlib
import signal
import socket
from collections.abc import Awaitable, Callable
from typing import Any

from . import _sockets
from ._agent import Agent
from ._errors import Error, log


async def serve(
    program: str,
    handler: Callable[[Agent, asyncio.StreamReader, asyncio.StreamWriter], Awaitable[object]],
    host: str | None,
    port: int | str,
    **options: Any,
) -> None:
    """Calls `await handler(agent, reader, writer)` for each client, until SIGTERM or SIGINT. Then shuts down cleanly.

    `options` are passed to asyncio.start_server. The client's connection is closed when its handler returns.
    """
    agent, task = Agent(program), asyncio.current_task()
    assert task is not None

    async def handle_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await handler(agent, reader, writer)
        except (Error, OSError, EOFError) as error:
            log.warning("closed the connection of a client: %s: %s", type(error).__name__, error)
        except BaseException:
            _sockets.close(writer)
            raise
        await _sockets.flush_and_close(writer)

    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    # With asyncio's backlog of 100, one client's burst delays the connections of other clients by seconds.
    options.setdefault("backlog", socket.SOMAXCONN)
    server = await asyncio.start_server(handle_client, host, port, start_serving=False, **options)
    with contextlib.suppress(asyncio.CancelledError), contextlib.closing(server):
        async with agent:
            await server.start_serving()
            await asyncio.Event().wait()
