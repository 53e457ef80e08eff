"""Tests data directories that were copied, rolled back or damaged. The node must detect each case and report the next
step."""

import shutil
import signal
import unittest

from tests.support.harness import LAPSED, Cluster, principal, run

REFUSED = 78  # With this exit code, systemd does not restart the node. See dist/lapsed.service.


class Copies(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster().__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def stop(self, node):
        node.kill(signal.SIGTERM)
        node.log_path.unlink()

    def follower(self):
        node = self.cluster.followers()[0]
        self.stop(node)
        return node

    def restart(self, node):
        node.start()

    def test_a_copy_does_not_start_until_an_operator_confirms_the_move(self):
        node = self.follower()
        aside = node.dir.with_suffix(".aside")
        shutil.copytree(node.dir, aside)
        aside, node.dir = node.dir, aside
        self.assertEqual(node.launch().wait_exit(), REFUSED)
        self.assertIn("is a copy", node.log())
        self.assertIn("lapsed confirm-move", node.log())
        self.assertIn("it is a copy", run(LAPSED, "verify", "--data-dir", node.dir).stdout)
        run(LAPSED, "confirm-move", "--data-dir", node.dir)
        self.restart(node)
        again = run(LAPSED, "confirm-move", "--data-dir", aside, check=False)
        self.assertEqual((again.returncode, "is not a copy" in again.stderr), (REFUSED, True))

    def test_an_old_snapshot_of_a_data_directory_is_rejected_by_the_other_nodes(self):
        """G1: a VM snapshot is resumed. The node lacks a revocation that it had acknowledged, and could vote twice."""
        grant = self.cluster.request_active()
        node = self.follower()
        old = node.dir.with_suffix(".old")
        shutil.copytree(node.dir, old)
        self.restart(node)
        self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="stolen laptop")
        self.cluster.assert_one_history()
        node.kill()
        newest = node.dir.with_suffix(".newest")
        shutil.move(node.dir, newest)
        shutil.copytree(old, node.dir)
        run(LAPSED, "confirm-move", "--data-dir", node.dir)
        self.assertEqual(node.launch().wait_exit(), REFUSED)
        self.assertIn("has seen a newer state of this data directory", node.log())
        for other in self.cluster.alive():
            self.assertFalse(
                self.cluster.grants(
                    "operator", "Check", other, subject=principal("dev1"), resource=grant.resource, action="read"
                ).allowed
            )
        shutil.rmtree(node.dir)
        shutil.move(newest, node.dir)  # Restore the original files.
        self.restart(node)

    def test_a_flipped_bit_in_an_auxiliary_file_is_logged_and_not_mistaken_for_a_copy(self):
        node = self.cluster.followers()[0]
        self.cluster.grants("operator", "Check", node, subject=principal("dev1"), resource="refused", action="read")
        self.stop(node)
        files = ["homes", "clock", "refusals"]
        for name in files:
            file = node.dir / name
            data = bytearray(file.read_bytes())
            data[len(data) * 2 // 3] ^= 4
            file.write_bytes(data)
        self.restart(node)
        for name in files:
            self.assertRegex(node.log(), f'damaged.*"{name}"')
        self.assertNotIn("different data directory", "".join(n.log() for n in self.cluster.nodes))
        self.cluster.assert_one_history()
