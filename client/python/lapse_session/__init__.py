"""Enforces Lapse grants in an asyncio server or proxy on Linux.

    async with lapse_session.Agent("gateway") as agent:
        async with agent.session(subject="user:dev1", resource="web/reports", action="read") as session:
            session.attach(writer)
            ...  # A revocation resets the connection, cancels this block, and raises Terminated.

The module lapse_session.asgi has the middleware for web frameworks.

The package implements docs/reference/agent-protocol.md, and its comments name the rules of that page. It fails closed.
Use an Agent and its sessions from the thread of one event loop, unless a function states otherwise.
"""

from ._agent import Agent
from ._errors import Denied, Error, Terminated, Unavailable
from ._server import serve
from ._session import Access, ExpiryWarning, Session, current_session

__all__ = [
    "Access",
    "Agent",
    "Denied",
    "Error",
    "ExpiryWarning",
    "Session",
    "Terminated",
    "Unavailable",
    "current_session",
    "serve",
]
