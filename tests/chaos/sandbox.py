"""Runs a chaos test in its own namespaces, so that the kernel cleans up after it. Import this module first: it makes
the harness importable.

    test program (outside)  waits, and removes the empty mount point
      sh (process 1)        reaps orphans; when it exits, the kernel kills every process in the PID namespace
        test program        has a private network, and a tmpfs as its temporary directory
"""

import os
import pathlib
import shlex
import signal
import subprocess
import sys
import tempfile

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [
    str(TESTS / directory)
    for directory in ("e2e", "e2e/databases", "e2e/mcp", "e2e/records", "e2e/scim", "e2e/servers", "fault")
]

import network  # noqa: E402

# The import installs the MCP server from npm, which is impossible in the private network.
import peers
from harness import BUILD  # noqa: E402

# `peers` is imported only for its side effect.
__all__ = ["peers"]

UNSHARE = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--ipc", "--pid", "--mount-proc", "--kill-child"]
INIT = ["sh", "-c", 'mount -t tmpfs tmpfs "$TMPDIR" && "$@"; exit', "init"]


def command(*options):
    """Returns the shell command that runs this program with these options."""
    return f"LAPSE_BUILD={shlex.quote(str(BUILD))} {shlex.join([os.path.abspath(sys.argv[0]), *map(str, options)])}"


def run(main):
    """Runs this program again in the sandbox, calls `main` there, and exits with the code that `main` returns."""
    if os.environ.get("LAPSE_IN_SANDBOX"):
        code = main()
        sys.stdout.flush()
        os._exit(code)  # After a failure, threads may still be blocked in a request.
    if (
        os.getuid() != 0
        or subprocess.run([*UNSHARE, "ip", "link", "add", "br0", "type", "bridge"], capture_output=True).returncode != 0
    ):
        print("skipped: this test requires root and permission to create namespaces")
        sys.exit(network.SKIPPED)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    with tempfile.TemporaryDirectory(prefix="lapse-chaos-") as directory:
        environment = {**os.environ, "LAPSE_IN_SANDBOX": "1", "LAPSE_IN_MOUNT_NAMESPACE": "1", "TMPDIR": directory}
        # subprocess.run kills its child when a signal handler raises SystemExit.
        sys.exit(subprocess.run([*UNSHARE, *INIT, sys.executable, "-u", *sys.argv], env=environment).returncode)
