"""Tests G5 when a hypervisor pauses a virtual machine: its clocks stop, and packets sent to it are lost.

The machine is a network namespace whose process is stopped and whose clocks come from faketime. The CPU's counter keeps
running, as under KVM."""

import platform
import time
import unittest

import pytest

from tests.support import network
from tests.support.harness import FAKETIME, Cluster, eventually, set_clock
from tests.support.probe import WithProbes

pytestmark = [
    pytest.mark.usefixtures("default_timing"),
    pytest.mark.no_sanitizer,
    pytest.mark.slow,
]

LEASE_MS = 2000


@unittest.skipUnless(FAKETIME, "faketime is not installed")
@unittest.skipUnless(platform.machine() == "x86_64", "elsewhere a pause can't be noticed: docs/guarantees.md")
class PausedMachine(WithProbes):
    def make_cluster(self):
        self.network = network.Network(4)
        self.addCleanup(self.network.close)
        *self.at_nodes, self.machine = self.network.places
        return Cluster(places=[(place.address, place.command) for place in self.at_nodes])

    def start_machine(self):
        """Starts the machine and a guard on it."""
        self.clock = self.cluster.dir / "clock"
        set_clock(self.clock, "+0")
        clock = ["env", f"LD_PRELOAD={FAKETIME}", f"FAKETIME_TIMESTAMP_FILE={self.clock}", "FAKETIME_NO_CACHE=1"]
        return self.probe("edge-1", place=[*self.machine.command, *clock], lease_ms=LEASE_MS).wait_deciding()

    def resume(self, probe, paused_ns):
        """Resumes the machine. Its clocks continue from where they stopped."""
        set_clock(self.clock, f"-{(time.monotonic_ns() - paused_ns) / 10**9 - 0.05:.3f}")
        probe.resume()

    def test_G5_a_guard_whose_machine_was_paused_wakes_up_denying(self):
        probe = self.start_machine()
        revoked, other = self.grant([probe]), self.grant([probe])
        self.network.cut([self.machine], self.at_nodes)
        paused_ns = probe.pause()
        answer, _ = self.revoke(revoked)
        self.assertEqual((answer.barrier.done, answer.barrier.lease_expired), (True, 1))
        before = [probe.slot(grant).permits for grant in (revoked, other)]
        self.resume(probe, paused_ns)
        self.assertEqual([self.denial(probe, grant)["verdict"] for grant in (revoked, other)], ["STALE"] * 2)
        # The probe's timestamps come from the paused machine's clocks, so count its permits instead.
        late = [probe.slot(grant).permits - permits for grant, permits in zip((revoked, other), before)]
        self.assertLessEqual(max(late), 1, "G5 broken: more permits than the one check in progress")
        self.network.heal()
        eventually("the guard permits granted access again", lambda: probe.check(other)["permit"])
        self.assertFalse(probe.check(revoked)["permit"])
