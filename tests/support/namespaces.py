"""The namespaces of a test. isolate.sh gives each test file a network namespace."""

import contextlib
import os
import pathlib
import subprocess
import unittest

ISOLATE = pathlib.Path(__file__).with_name("isolate.sh")


def require_own_network():
    """Skips the test unless it may reconfigure its network."""
    if os.environ.get("LAPSE_NETWORK") != "own":
        raise unittest.SkipTest("a network namespace requires root, or unprivileged user namespaces")


@contextlib.contextmanager
def mounts():
    """For the marker `isolated`. Yields the prefix of a command that may mount over files such as /etc/resolv.conf."""
    probe = [ISOLATE, "unshare", "--mount", "mount", "--bind", "/dev/null", "/etc/resolv.conf"]
    if subprocess.run(probe, capture_output=True).returncode != 0:
        raise unittest.SkipTest("a mount namespace requires root, or unprivileged user namespaces")
    yield ["unshare", "--mount", "env", "LAPSE_IN_MOUNT_NAMESPACE=1"]
