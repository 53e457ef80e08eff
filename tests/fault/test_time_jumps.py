"""Tests G5 when a new leader moves cluster time past a grant's deadline between two lease renewals.

A revocation then selects no grant, and the grant's expiry waits behind a mass expiry. The enforcement point receives no
event about the grant, and must learn the new time from the notice that it confirms."""

import time
import uuid
import zlib

import pytest

from tests.support.harness import LARGE_WRITES, LONG_LEASES, SINGLE_PATH, WAIT_TIMEOUT_S, Cluster, eventually, message
from tests.support.probe import WithProbes, ms

pytestmark = pytest.mark.no_sanitizer

MINUTE_MS = 60_000
JUMP_MS = 30 * MINUTE_MS
# The events of these grants have about 3 MB. While a point is frozen, the leader records 1 MB of expiries per second.
EARLIER_GRANTS = 600
CLOCK_NONE = -(1 << 63)
POLICY = """policy: load
rules:
  - {name: load, requesters: ["user:dev2"], resources: ["load/*"], approval: {automatic: true}}
  - {name: databases, requesters: ["user:dev1"], subjects: ["user:*"], resources: ["db/*"]}
"""


def advance_saved_time(node, duration_ms):
    """Advances the bounds of cluster time that a stopped node has saved (node/context/node_clock.c)."""
    path = node.dir / "clock"
    seal, words = (line.split() for line in path.read_text().splitlines()[:2])
    words[5:8] = (word if int(word) == CLOCK_NONE else str(int(word) + duration_ms * 1000) for word in words[5:8])
    sealed = f" {seal[2]}\n{' '.join(words)}\n"
    path.write_text(f"{seal[0]} {zlib.crc32(sealed.encode()):08x}{sealed}")


class TimeJumps(WithProbes):
    def make_cluster(self):
        return Cluster(settings=LONG_LEASES | SINGLE_PATH | LARGE_WRITES)

    def create_earlier_grants(self):
        """Creates large grants that expire before the grant under test, outside the scope of its enforcement point."""
        fields = {
            "subject": "user:dev2",
            "actions": ["read"],
            "justification": "j" * 1024,
            "duration_ms": 5 * MINUTE_MS,
        }
        fields["labels"] = [{"key": f"k{k}", "value": "v" * 255} for k in range(16)]
        create, send = message("Grants", "Request"), self.cluster.stub("dev2", "Grants", self.cluster.leader()).Request
        for _ in range(EARLIER_GRANTS // 20):
            requests = (create(request_id=str(uuid.uuid4()), resource="load/orders", **fields) for _ in range(20))
            for call in [send.future(each, timeout=WAIT_TIMEOUT_S) for each in requests]:
                call.result()

    def jump(self, kept):
        """Restarts all nodes but `kept` with a later cluster time. That node is frozen meanwhile, so that it cannot
        become the leader, and keeps its streams."""
        others = [node for node in self.cluster.nodes if node is not kept]
        eventually("the clocks are saved", lambda: all((node.dir / "clock").exists() for node in others))
        kept.pause()
        for node in others:
            node.kill()
            advance_saved_time(node, JUMP_MS)
        for node in others:
            node.launch()
            self.cluster.renew("operator", node)
        eventually("a restarted node leads", lambda: any(node.metric("lapse_is_leader") for node in others))
        kept.resume()

    def revoke_after_jump(self):
        """Asserts G5, and returns whether the revocation has completed before both the record of the expiry and the
        next lease renewal. On a slow machine, either can terminate the session instead."""
        cluster, follower = self.cluster, self.cluster.followers()[0]
        self.create_earlier_grants()
        name = f"edge-{len(self.probes)}"
        probe = self.probe(name, nodes=[follower], ends="sessions").wait_deciding()
        grant = self.grant([probe], duration_ms=10 * MINUTE_MS)
        bystander = self.grant([probe], duration_ms=2 * JUMP_MS, subject="user:dev2")
        self.assertTrue(probe.session(grant) and probe.session(bystander))
        self.probe(f"frozen-{name}", nodes=[follower], scope=["load/none"]).wait_deciding().pause()

        began_ns = time.monotonic_ns()
        self.jump(kept=follower)
        selected = {"subject": grant.subject, "resource": grant.resource}
        response = cluster.grants("operator", "BulkRevoke", follower, filter=selected, reason="left", wait="ENFORCED")
        returned_ns = time.monotonic_ns()
        status = probe.status()
        is_recorded = cluster.grants("operator", "Get", follower, grant_id=grant.id).grant.ended_revision != 0

        self.assertEqual(response.barrier.grants, 0, "cluster time has not passed the deadline")
        self.assertEqual(status["sessions"], 1, "G5: only the bystander's session may be open")
        (termination,) = probe.received("end_session")
        self.assertEqual((termination["grant"], termination["reason"]), (grant.id, "EXPIRED"))
        self.assertLess(termination["at_ns"], returned_ns, "G5: the session was terminated after the revocation")
        self.verdicts.revoked(grant, returned_ns, [probe])
        probe.wait_permits(bystander, returned_ns)
        return not is_recorded and status["staleness_ms"] > ms(status["at_ns"] - began_ns)

    def test_G5_a_revocation_after_a_jump_of_cluster_time_terminates_the_session_of_an_expired_grant(self):
        (self.cluster.dir / "policy.yaml").write_text(POLICY)
        self.cluster.lapse("operator", "policy", "apply", self.cluster.dir / "policy.yaml")
        eventually("only the revocation brings the new time", self.revoke_after_jump)
