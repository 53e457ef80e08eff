"""Runs a test in its own namespaces, so that the kernel cleans up after it.

    test program (outside)  waits, and removes the empty mount point
      sh (process 1)        reaps orphans; when it exits, the kernel kills every process in the PID namespace
        test program        has a private network, and a tmpfs as its temporary directory

A test file uses `pytest.mark.isolated(by=sandbox.create)`, and a standalone program calls `run`."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import unittest

from tests.support import npm
from tests.support.harness import BUILD, prepare_process
from tests.support.logs import Logs
from tests.support.namespaces import ISOLATE

UNSHARE = ["setpriv", "--pdeathsig=KILL", "unshare", "--ipc", "--pid", "--mount-proc", "--kill-child"]
INIT = ["sh", "-c", 'mount -t tmpfs tmpfs "$TMPDIR" && "$@"; exit', "init"]


@contextlib.contextmanager
def create():
    """Yields the prefix that runs a command in a new sandbox."""
    probe = [ISOLATE, *UNSHARE, "sh", "-c", '[ "$LAPSE_NETWORK" = own ]']
    if os.getuid() != 0 or subprocess.run(probe, capture_output=True).returncode != 0:
        raise unittest.SkipTest("this test requires root and permission to create namespaces")
    npm.fetch_mcp()  # The machine's network is unreachable from another PID namespace.
    with tempfile.TemporaryDirectory(prefix="lapse-chaos-") as directory:
        yield ["env", "LAPSE_IN_SANDBOX=1", "LAPSE_IN_MOUNT_NAMESPACE=1", f"TMPDIR={directory}", *UNSHARE, *INIT]


def is_inside():
    return "LAPSE_IN_SANDBOX" in os.environ


def leave(code):
    """Exits without joining the threads, which may still be blocked in a request after a failure."""
    sys.stdout.flush()
    os._exit(code)


def command(module, *options):
    """Returns the shell command that runs a standalone program with these options from the repository's root."""
    return f"LAPSE_BUILD={shlex.quote(str(BUILD))} {shlex.join([sys.executable, '-m', module, *map(str, options)])}"


def run(main):
    """Runs this program again in a sandbox, calls `main` there, and exits with the code that `main` returns."""
    logs = Logs(os.path.basename(os.path.dirname(sys.argv[0])))
    if is_inside():
        prepare_process()
        leave(main())
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    print(logs.describe(), flush=True)
    try:
        with create() as prefix:
            # subprocess.run kills its child when a signal handler raises SystemExit.
            code = subprocess.run([ISOLATE, *prefix, sys.executable, "-u", *sys.orig_argv[1:]]).returncode
    except unittest.SkipTest as reason:
        print(f"skipped: {reason}")
        code = npm.EXIT_SKIPPED
    logs.close(has_passed=code in (0, npm.EXIT_SKIPPED))
    sys.exit(code)
