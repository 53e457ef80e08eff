"""Tests the start of a node whose Raft log has more events than the audit queue holds."""

import shutil
import signal
import time
import unittest

import pytest

from tests.fault import long_log
from tests.fault.long_log import UNPACED
from tests.support.harness import BUILD, BULK_REQUESTERS, Cluster, eventually

pytestmark = pytest.mark.no_sanitizer


class Replay(unittest.TestCase):
    def setUp(self):
        """Leaves about 80 MiB of events only in the Raft log. A snapshot is due, and the audit writes fail. A
        failing writer would make the node refuse the grants, so their records are removed afterwards."""
        self.cluster = cluster = Cluster(
            nodes=1, settings={**long_log.NO_RATE_LIMITS, **BULK_REQUESTERS, "raft-snapshot-bytes": "128MiB"}
        )
        self.node, self.failing, self.hung = cluster.nodes[0], cluster.dir / "failing", cluster.dir / "hung"
        switches = f"FAILING_AUDIT={self.failing}", f"HUNG_AUDIT={self.hung}"
        self.node.place = ["env", f"LD_PRELOAD={BUILD}/tests/fault/libhung-disk.so", *switches]
        self.enterContext(cluster)
        long_log.approve_load_automatically(cluster)
        self.grant, self.bystander = (cluster.request_active(duration_ms=3_600_000) for _ in range(2))
        self.node.kill(signal.SIGTERM)
        earlier = shutil.copytree(self.node.dir / "audit", cluster.dir / "earlier-audit")
        self.node.start()
        long_log.add_grants(cluster, 30_000, "x" * 1000)
        self.node.kill()
        shutil.rmtree(self.node.dir / "audit")
        shutil.copytree(earlier, self.node.dir / "audit")
        cluster.settings["raft-snapshot-bytes"] = "30MiB"
        self.failing.touch()
        cluster.renew("operator", self.node.start())
        self.assertEqual(list(self.node.dir.glob("*.snapshot")), [])

    def restart(self):
        self.node.kill()
        self.node.log_path.unlink()
        self.node.launch()

    def revoke(self):
        self.cluster.wait_ready()
        self.cluster.lapse("operator", "revoke", self.grant.id, "--reason", "incident")
        self.assertIn("ACTIVE", self.cluster.output("dev1", "get", self.bystander.id))

    def restart_with_a_late_writer(self):
        """Returns False if a busy machine has delayed the writer until the node stopped waiting for it."""
        self.hung.touch()
        self.restart()
        queued = lambda: self.node.metric("lapse_audit_queue_bytes") or 0
        eventually("the queue is half full", lambda: queued() >= long_log.QUEUE_BYTES / 2)
        time.sleep(0.5)
        self.hung.unlink()
        self.cluster.wait_ready()
        return UNPACED not in self.node.log()

    def test_G9_a_failing_writer_blocks_no_revocation_and_a_later_start_recovers_its_record(self):
        cluster, node = self.cluster, self.node
        revision = cluster.status(node).revision
        self.restart()
        self.revoke()
        self.failing.unlink()
        eventually("the loss is declared", lambda: node.metric("lapse_audit_lost_records") > 0)
        self.assertIn(
            "are lost", cluster.lapse("auditor", "audit", "query", "--grant", self.grant.id, code=None).stderr
        )

        eventually("a paced replay", self.restart_with_a_late_writer)
        eventually("the gap is filled", lambda: node.has_reached("lapse_audit_revision", revision + 1))
        eventually("the loss is withdrawn", lambda: node.metric("lapse_audit_lost_records") == 0)
        self.assertEqual(long_log.read_revoked_ids(cluster, revision), {self.grant.id})
        eventually("the log is compacted", lambda: list(node.dir.glob("*.snapshot")))

    @pytest.mark.long
    def test_a_hung_writer_blocks_no_revocation(self):
        self.hung.touch()
        self.failing.unlink()
        self.restart()
        self.revoke()
        self.assertIn(UNPACED, self.node.log())
        self.assertNotIn("the disk is stalled", self.node.log().split(UNPACED)[0])
