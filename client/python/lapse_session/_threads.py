"""Detects the jobs that a session starts in other threads and processes.

Cancelling a task does not stop the thread that it awaits, and asyncio has no hook for such jobs. This module therefore
wraps the two functions that start them: the loop's run_in_executor, which asyncio.to_thread and Django's sync_to_async
call, and anyio.to_thread.run_sync, which FastAPI and Starlette call. Outside a session, the wrappers change nothing.
"""

import asyncio
import concurrent.futures
import functools
import importlib
import socket
from collections.abc import Callable
from typing import Any

from ._session import current_session


def track_jobs(loop: asyncio.AbstractEventLoop) -> None:
    """Installs the wrappers, unless they are already installed."""
    _wrap(loop, "run_in_executor", _run_in_executor, loop)
    try:
        to_thread = importlib.import_module("anyio.to_thread")
    except ImportError:
        return
    if hasattr(to_thread, "get_async_backend"):
        # The backend also receives the calls of a program that has already imported run_sync by name.
        _wrap(to_thread.get_async_backend("asyncio"), "run_sync_in_worker_thread", _run_sync)
    elif hasattr(to_thread, "get_asynclib"):  # In anyio 3, the backend is a module.
        _wrap(to_thread.get_asynclib("asyncio"), "run_sync_in_worker_thread", _run_sync)
    else:
        _wrap(to_thread, "run_sync", _run_sync)


def _wrap(owner: object, name: str, wrapper: Callable[..., Any], *arguments: object) -> None:
    original = getattr(owner, name)
    if not hasattr(original, "tracks_lapse_jobs"):
        wrapped = functools.update_wrapper(functools.partial(wrapper, original, *arguments), original)
        vars(wrapped)["tracks_lapse_jobs"] = True
        setattr(owner, name, wrapped)


def _run_job(job: concurrent.futures.Future[None], function: Callable[..., Any], *args: object) -> Any:
    """Calls the function unless `job` has been cancelled, and completes `job` afterwards."""
    if not job.set_running_or_notify_cancel():
        return None
    try:
        return function(*args)
    finally:
        job.set_result(None)


def _run_in_executor(
    original: Callable[..., asyncio.Future[Any]],
    loop: asyncio.AbstractEventLoop,
    /,
    executor: concurrent.futures.Executor | None,
    func: Callable[..., Any],
    *args: object,
) -> asyncio.Future[Any]:
    session = current_session()
    if session is None or func is socket.getaddrinfo:  # A slow name server must not delay a revocation.
        return original(executor, func, *args)
    if executor is not None:
        job = executor.submit(func, *args)
        future = asyncio.wrap_future(job, loop=loop)
    else:  # The loop does not expose its default executor, or that executor's futures.
        job = concurrent.futures.Future()
        future = original(None, _run_job, job, func, *args)
        future.add_done_callback(lambda _: job.cancel())
    session._add_job(job)
    return future


async def _run_sync(
    original: Callable[..., Any],
    /,
    func: Callable[..., Any],
    *args: object,
    **options: object,
) -> Any:
    session = current_session()
    if session is None:
        return await original(func, *args, **options)
    job: concurrent.futures.Future[None] = concurrent.futures.Future()
    session._add_job(job)
    try:
        return await original(functools.partial(_run_job, job, func), *args, **options)
    finally:
        job.cancel()
