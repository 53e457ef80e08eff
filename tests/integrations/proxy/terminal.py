"""Runs a command on a pseudo-terminal."""

import contextlib
import os
import pty
import subprocess
import sys

from tests.support.harness import eventually


class Terminal:
    """Runs a command on a pseudo-terminal."""

    def __init__(self, *command, env):
        self.output = ""
        self.fd, terminal = pty.openpty()
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *command],
            env={**env, "TERM": "dumb"},
            stdin=terminal,
            stdout=terminal,
            stderr=terminal,
        )
        os.close(terminal)
        os.set_blocking(self.fd, False)

    def types(self, keys):
        os.write(self.fd, keys.encode())

    def shows(self, text):
        def read():
            with contextlib.suppress(BlockingIOError):
                self.output += os.read(self.fd, 4096).decode()  # OSError means that the command has exited.
            return text in self.output

        eventually(f"the terminal shows {text}", read)

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        if kind is not None:
            print(self.output, file=sys.stderr)
        self.process.kill()
        self.process.wait()
        os.close(self.fd)
