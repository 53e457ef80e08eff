"""The package's exceptions and its logger."""

import logging

# The reasons for a denial that describe the state of Lapse, and not the client's access.
UNAVAILABLE_REASONS = {
    "STARTING",
    "STALE",
    "FENCED",
    "FAILED",
    "BUSY",
    "BEHIND",
    "CLUSTER_TIMEOUT",
    "NO_CONNECTION",
}

log = logging.getLogger("lapse")


class Error(Exception):
    """The base class of this package's errors. `reason` is a stable code such as "NO_GRANT", and `detail` is prose."""

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(f"{reason}: {detail}" if detail else reason)
        self.reason, self.detail = reason, detail

    @property
    def is_outage(self) -> bool:
        """True if the error describes the state of Lapse or of this program, and not the client's access."""
        return isinstance(self, Unavailable) or self.reason in UNAVAILABLE_REASONS | {
            "AGENT_LOST",
            "SHUTDOWN",
        }


class Denied(Error):
    """The client has no access. An HTTP server responds with 403."""


class Unavailable(Error):
    """Access cannot be checked at present. An HTTP server responds with 503."""


class Terminated(Error):
    """The session has lost its access. The reason comes from the agent, or is "AGENT_LOST" or "SHUTDOWN"."""
