#!/usr/bin/python3
"""The leader's disk hangs: what is written to it neither comes back nor fails, as with a lost path to network storage or a dying SSD."""

import os
import pathlib
import signal
import tempfile
import unittest

from hostile import Cluster, eventually

Cluster.timing = {}  # elections are the subject
HUNG_DISK = pathlib.Path(os.environ["LAPSE_BUILD"]) / "tests/fault/libhung-disk.so"


class HungDisk(unittest.TestCase):
    def setUp(self):
        switches = tempfile.TemporaryDirectory(prefix="lapse-hung-disk-")
        self.addCleanup(switches.cleanup)
        self.switches = [pathlib.Path(switches.name) / f"node{i + 1}" for i in range(3)]

    def cluster(self):
        return Cluster(places=[("127.0.0.1", ["env", f"LD_PRELOAD={HUNG_DISK}", f"HUNG_DISK={switch}"]) for switch in self.switches])

    def test_G1_another_node_leads_the_hung_one_says_so_and_ends_when_asked_to(self):
        with self.cluster() as cluster:
            before = cluster.request_active()
            hung = cluster.leader()
            switch = self.switches[hung.id - 1]
            self.assertEqual(hung.metric("lapse_disk_hangs"), 0)
            switch.touch()
            during = cluster.request_active(resource="db/prod/payments")

            eventually("the node says that its disk hangs", lambda: "the disk hangs" in hung.http("/readyz")[1])
            self.assertEqual(hung.http("/readyz")[0], 503)
            self.assertGreaterEqual(hung.metric("lapse_disk_stalled_seconds"), 5)
            other = next(node for node in cluster.nodes if node is not hung)
            eventually("another node leads", lambda: cluster.status(other).leader_id not in (0, hung.id))
            for grant in (before, during):
                cluster.grants("operator", "Revoke", other, grant_id=grant.id, reason="still possible")

            self.assertEqual(hung.kill(signal.SIGTERM), 74)
            self.assertEqual(hung.log().count("the disk hangs: it has finished"), 1)
            self.assertIn("ending without waiting any longer", hung.log())

            switch.unlink()
            hung.start()
            eventually("it is back", hung.is_ready)
            cluster.assert_one_history()


if __name__ == "__main__":
    unittest.main()
