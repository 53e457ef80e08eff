"""The record of a run: faults, commands, observations and violations. It is printed after a failure."""

import contextlib
import dataclasses
import math
import time


@dataclasses.dataclass
class Entry:
    category: str  # "fault", "command", "observed" or "VIOLATION".
    kind: str
    members: tuple  # The nodes and enforcement points that the entry concerns.
    detail: str
    start: float  # The start time in seconds, as returned by Timeline.now.
    # The end time. It equals `start` for an instantaneous entry, and is infinite while the entry is in progress.
    end: float

    def __str__(self):
        until = "" if self.end == self.start else "..." if self.end == math.inf else f"-{self.end:.3f}"
        members = f" [{', '.join(member.name for member in self.members)}]" if self.members else ""
        return f"{self.start:8.3f}{until:9} {self.category:9} {self.kind}{members} {self.detail}".rstrip()


class Timeline:
    """Any thread may add entries."""

    def __init__(self):
        self.entries = []
        self.origin, self.unix_origin = time.monotonic(), time.time()

    def now(self):
        return time.monotonic() - self.origin

    def from_unix(self, seconds):
        return seconds - self.unix_origin

    def add(self, category, kind, members=(), detail="", start=None, end=None):
        start = self.now() if start is None else start
        entry = Entry(category, kind, tuple(members), detail, start, start if end is None else end)
        self.entries.append(entry)
        return entry

    @contextlib.contextmanager
    def span(self, category, kind, members=(), detail=""):
        """Adds an entry that lasts as long as the block."""
        entry = self.add(category, kind, members, detail, end=math.inf)
        yield entry
        entry.end = self.now()

    def format(self, since):
        return "\n".join(
            map(str, sorted((entry for entry in self.entries if entry.end >= since), key=lambda entry: entry.start))
        )
