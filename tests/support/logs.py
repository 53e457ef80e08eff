"""Saves the logs of every process that a test starts, and deletes them only after a successful run.

A cleanup cannot save logs, because it may not see the failure, and does not run after a timeout. This module therefore
wraps subprocess.Popen, and saves each log as a hard link when its process starts. The directory, $TMPDIR/lapse-logs-*,
contains:

    processes.log    the start of each test and process, and the exit code and captured errors of each command
    DIRECTORY/FILE   each file that was a process's standard error, and each *.log of a directory that a test removed

Output that a test reads from the pipe of a running process is not saved. To start a log from scratch, unlink the file,
because truncating it also empties the saved link."""

import contextlib
import errno
import functools
import itertools
import os
import pathlib
import shlex
import shutil
import subprocess
import tempfile
import time
from unittest import mock

# Passes the directory to a test program that continues in new namespaces.
VARIABLE = "LAPSE_TEST_LOGS"
RECORD_LENGTH_MAX = 4000


class Logs:
    """Saves logs from its creation until `close`. Its methods may be called from any thread."""

    def __init__(self, name):
        self.is_owner = not os.environ.get(VARIABLE)
        if self.is_owner:
            os.environ[VARIABLE] = tempfile.mkdtemp(prefix=f"lapse-logs-{name}-")
        self.dir = pathlib.Path(os.environ[VARIABLE])
        self.patches = contextlib.ExitStack()
        self.journal = self.patches.enter_context(open(self.dir / "processes.log", "ab", buffering=0))
        self.wrap(subprocess.Popen, "__init__", self.start_process)
        self.wrap(subprocess.Popen, "communicate", self.communicate)
        self.wrap(shutil, "rmtree", self.remove_tree)
        self.wrap(tempfile.TemporaryDirectory, "cleanup", self.remove_tree)  # Debian's version binds rmtree early.

    def describe(self):
        """Returns the line in which tests/run.py finds the directory. Print it first, because of timeouts."""
        return f"process logs: {self.dir}"

    def close(self, has_passed):
        self.patches.close()
        if self.is_owner and has_passed:
            shutil.rmtree(self.dir)

    def record(self, message, output=None):
        now = time.time()
        line = f"{time.strftime('%FT%T', time.gmtime(now))}.{int(now % 1 * 1000):03}Z {message[:RECORD_LENGTH_MAX]}"
        if output:
            line += "\n" + os.fsdecode(output[-RECORD_LENGTH_MAX:])
        with contextlib.suppress(ValueError):  # A thread's command may finish after `close`.
            self.journal.write(line.rstrip().encode(errors="replace") + b"\n")

    def wrap(self, owner, name, wrapper):
        original = getattr(owner, name)
        replacement = functools.wraps(original)(lambda *args, **options: wrapper(original, *args, **options))
        self.patches.enter_context(mock.patch.object(owner, name, replacement))

    def start_process(self, start, process, *args, **options):
        stream = "stdout" if options.get("stderr") == subprocess.STDOUT else "stderr"
        if options.get(stream) == subprocess.DEVNULL:
            options[stream] = self.journal
        elif hasattr(options.get(stream), "fileno"):
            self.save_open_file(options[stream].fileno())
        start(process, *args, **options)
        command = shlex.join(map(str, process.args)) if isinstance(process.args, (list, tuple)) else process.args
        self.record(f"process {process.pid} started: {command}")

    def communicate(self, communicate, process, *args, **options):
        try:
            output, errors = communicate(process, *args, **options)
        except subprocess.TimeoutExpired as error:
            self.record(f"process {process.pid} timed out", error.stderr or error.output)
            raise
        details = errors or (output if process.returncode else None)
        self.record(f"process {process.pid} finished with code {process.returncode}", details)
        return output, errors

    def remove_tree(self, remove, root, *args, **options):
        """Saves the logs of indirect children, such as the nodes of scripts/dev-cluster."""
        for directory, _, names in os.walk(root.name if isinstance(root, tempfile.TemporaryDirectory) else root):
            for path in (pathlib.Path(directory, name) for name in names if name.endswith(".log")):
                with contextlib.suppress(OSError):  # A running program may have removed the file.
                    self.save(path, shutil.copyfile)
        remove(root, *args, **options)

    def save_open_file(self, descriptor):
        def redirect(path, saved):
            """Moves a log out of a private mount, which disappears with the test."""
            if path.suffix == ".log" or path.stat().st_dev == os.stat(tempfile.gettempdir()).st_dev:
                shutil.move(path, saved)
                path.symlink_to(saved)
                with open(saved, "ab") as file:
                    os.dup2(file.fileno(), descriptor, inheritable=False)

        self.save(pathlib.Path(os.readlink(f"/proc/self/fd/{descriptor}")), redirect)

    def save(self, path, transfer):
        """Links a regular file into the directory, or calls `transfer(path, saved)` if it is on another mount."""
        if path.is_symlink() or not path.is_file() or path.is_relative_to(self.dir):
            return
        directory = self.dir / "-".join(path.parent.parts[1:]).removeprefix("tmp-")[-200:]
        directory.mkdir(exist_ok=True)
        for number in itertools.count():
            saved = directory / (f"{path.name}.{number}" if number else path.name)
            try:
                return os.link(path, saved)
            except FileExistsError:
                if saved.samefile(path):
                    return
            except OSError as error:
                if error.errno != errno.EXDEV:
                    raise
                return transfer(path, saved)
