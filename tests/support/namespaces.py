"""Namespaces for the marker `isolated` (isolation.py). Each function yields a command prefix, or skips the tests."""

import contextlib
import subprocess
import unittest


def find_unshare(options, probe):
    """Returns an unshare command under which `probe` succeeds. It adds a user namespace only if that is necessary."""
    for unshare in ["unshare", *options], ["unshare", "--map-root-user", *options]:
        if subprocess.run([*unshare, *probe], capture_output=True).returncode == 0:
            return unshare
    raise unittest.SkipTest(f"unshare {' '.join(options)} requires root, or unprivileged user namespaces")


@contextlib.contextmanager
def network():
    """A network namespace in which network.Network can create its bridge."""
    yield find_unshare(["--net"], ["ip", "link", "add", "br0", "type", "bridge"])


@contextlib.contextmanager
def network_and_mounts():
    """Namespaces with a loopback interface, in which slow_dns.NameServer can replace /etc/resolv.conf."""
    unshare = find_unshare(["--mount", "--net"], ["mount", "--bind", "/dev/null", "/etc/resolv.conf"])
    yield [*unshare, "env", "LAPSE_IN_MOUNT_NAMESPACE=1", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
