"""Tests nodes that run but are degraded: the diagnosis names them, and a follower catches up over a slow link."""

import contextlib
import pathlib
import re
import tempfile
import threading
import time
import unittest

import pytest

from tests.support.harness import BUILD, LARGE_WRITES, Cluster, eventually, free_ports, principal
from tests.support.network import SlowLink

pytestmark = pytest.mark.no_sanitizer

HUNG_DISK = BUILD / "tests/fault/libhung-disk.so"
FAULTY = 3  # The ID of the node that has the faults.


@contextlib.contextmanager
def repeating(action):
    """Calls `action` repeatedly in another thread for the duration of the block."""
    is_over, errors = threading.Event(), []

    def repeat():
        try:
            while not is_over.is_set():
                action()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
    if errors:
        raise errors[0]


class DegradedNodes(unittest.TestCase):
    def setUp(self):
        switches = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="lapse-degraded-")))
        self.hung, self.slow = switches / "hung", switches / "slow"
        disk = [
            "env",
            f"LD_PRELOAD={HUNG_DISK}",
            f"HUNG_DISK={self.hung}",
            f"SLOW_DISK={self.slow}",
            "SLOW_DISK_MS=500",
        ]
        (hidden_port,) = free_ports(1)
        cluster = Cluster(
            places=[("127.0.0.1", ()), ("127.0.0.1", ()), ("127.0.0.1", disk)],
            settings={
                **LARGE_WRITES,
                "listen-peer": lambda node: f"127.0.0.1:{hidden_port if node.id == FAULTY else node.peer_port}",
            },
        )
        self.healthy, self.faulty = cluster.nodes[0], cluster.nodes[FAULTY - 1]
        self.link = self.enterContext(contextlib.closing(SlowLink(self.faulty.peer_port, hidden_port)))
        self.cluster = self.enterContext(cluster)
        if cluster.leader() is self.faulty:
            cluster.output("operator", "cluster", "transfer", self.healthy.id)

    def request(self, **fields):
        return self.cluster.grants(
            "dev1",
            "Request",
            self.healthy,
            subject=principal("dev1"),
            resource="db/prod/orders",
            actions=["read"],
            justification="a change of the schema",
            duration_ms=600_000,
            **fields,
        )

    def write(self):
        self.request()
        time.sleep(0.05)

    def wait_for_verdict(self, pattern):
        """On a busy machine, the verdict may also name other nodes."""

        def attempt():
            output = self.cluster.output("operator", "cluster", "status", node=self.healthy)
            self.assertRegex(output, r"SYNC +PAUSE +RTT +LAG")
            return re.search(pattern, output.splitlines()[-1])

        eventually(f"the verdict matches {pattern}", attempt, pause_s=0.2)

    def wait_for_voters(self, *args, code=0):
        return self.cluster.lapse("operator", "cluster", "status", "--voters", "3", *args, code=code)

    def test_the_verdict_names_a_node_with_a_slow_or_hung_disk(self):
        with repeating(self.write):
            self.wait_for_voters()
            self.slow.touch()
            self.wait_for_verdict(r"^degraded: .*node 3 needs \d{3,} ms per sync; no further failure can be tolerated$")
            eventually(
                "a metric names the node",
                lambda: self.healthy.metric('lapse_member_degraded{member="3",condition="disk_slow"}'),
            )
            self.hung.touch()
            self.wait_for_verdict(r"^degraded: .*node 3 has not completed a sync for \d+ s")
        self.wait_for_voters("--timeout", "2s", code=4)
        findings = self.cluster.lapse("operator", "cluster", "check", code=None).stdout
        self.assertRegex(findings, r"(?i)warning +latency .*node 3 has not completed a sync")
        self.slow.unlink()
        self.hung.unlink()
        self.wait_for_voters()

    def test_the_verdict_names_a_node_that_is_throttled_frozen_or_dead(self):
        def throttle():
            self.faulty.pause()
            time.sleep(0.5)
            self.faulty.resume()
            time.sleep(0.1)

        with repeating(throttle):
            self.wait_for_verdict(r"^degraded: .*node 3 pauses repeatedly, for up to \d{3,} ms")
        self.faulty.pause()
        self.wait_for_verdict(r"^degraded: .*node 3 has not responded for \d+ s")
        self.request()
        self.wait_for_voters("--timeout", "1s", "--endpoints", self.healthy.endpoint, code=4)
        self.faulty.kill()
        self.cluster.nodes[1].kill()
        self.wait_for_verdict(r"^unavailable: .*node 3 is unreachable; node 1 reaches only 1 of 3 voters$")

    def test_a_voter_that_has_just_frozen_in_an_idle_cluster_does_not_count(self):
        self.wait_for_voters()
        self.faulty.pause()
        self.wait_for_voters("--timeout", "2s", "--endpoints", self.healthy.endpoint, code=4)
        self.faulty.resume()
        self.wait_for_voters()

    def test_G11_a_follower_catches_up_over_a_slow_link_before_the_next_node_may_stop(self):
        self.faulty.kill()
        labels = [{"key": f"key{i}", "value": "v" * 250} for i in range(16)]
        missing = sum(self.request(labels=labels).grant.ByteSize() for _ in range(700))
        self.link.bytes_per_second, self.link.carried = 1e6, 0
        self.faulty.launch()
        self.wait_for_voters()
        self.assertGreater(self.link.carried, 0.9 * missing)
        self.assertLess(self.link.carried, 1.2 * missing)
        self.cluster.nodes[1].kill()
        self.cluster.request_active(self.healthy)
