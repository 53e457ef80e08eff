"""One adjustable clock for real processes (shifted_clock.c)."""

import ctypes
import mmap
import pathlib
import time

from tests.support.harness import BUILD

MINUTE, HOUR, DAY = 60, 3600, 86400


class Clock:
    """`environment` has the variables that make a process use this clock. The test itself keeps the real time."""

    def __init__(self, directory):
        library, path = BUILD / "tests/ageing/libshifted-clock.so", pathlib.Path(directory, "clock-offset")
        assert library.exists(), f"{library} is missing; run scripts/build"
        path.write_bytes(bytes(ctypes.sizeof(ctypes.c_int64)))
        with path.open("r+b") as file:
            self.offset_ns = ctypes.c_int64.from_buffer(mmap.mmap(file.fileno(), 0))
        self.environment = {"LD_PRELOAD": str(library), "LAPSE_CLOCK_OFFSET_FILE": str(path)}

    def advance(self, seconds):
        """Skips time. libuv's timeouts limit one step to 24 days."""
        self.offset_ns.value += seconds * 10**9

    def now(self):
        """Returns the processes' Unix time in seconds."""
        return time.time() + self.offset_ns.value / 1e9
