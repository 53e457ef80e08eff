#!/usr/bin/env python3
"""Usage: subscribe.py SUBJECT RESOURCE ACTION

Opens a session for a client on this machine, and prints its termination when it arrives on the revocation stream."""
import asyncio
import contextlib
import signal
import sys

import lapse_session


async def main(subject, resource, action):
    for number in (signal.SIGTERM, signal.SIGINT):  # The cancellation exits both blocks, which reports the session.
        asyncio.get_running_loop().add_signal_handler(number, asyncio.current_task().cancel)
    async with lapse_session.Agent("subscribe") as agent:
        try:
            async with agent.session(subject=subject, resource=resource, action=action, address="127.0.0.1") as session:
                print(f"{subject} is allowed by grant {session.grant}; waiting for a revocation", flush=True)
                await asyncio.Event().wait()
        except lapse_session.Error as error:
            print(f"{type(error).__name__}: {error}", flush=True)


if len(sys.argv) != 4:
    sys.exit(__doc__)
with contextlib.suppress(asyncio.CancelledError):
    asyncio.run(main(*sys.argv[1:]))
