"""Tests SIGHUP. Reloadable settings change, settings that require a restart are logged, and an invalid file changes
nothing."""
import signal
import unittest

import grpc

from tests.support.harness import LAPSED, Cluster, eventually, run

NOT_LIVE = "[raft]\nsnapshot-bytes = 32MiB\n"


class Reload(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(nodes=1)
        self.file = self.cluster.dir / "lapsed.conf"
        self.file.write_text("[limits]\nrequests-per-second = 20000\n")
        self.cluster.settings["config"] = self.file
        self.cluster.__enter__()
        self.addCleanup(self.cluster.__exit__, None, None, None)
        self.node = self.cluster.nodes[0]

    def reload(self, text, outcome):
        """Writes the configuration, sends SIGHUP, waits until `outcome` is logged, and returns the new log output."""
        before = len(self.node.log())
        self.file.write_text(text)
        self.node.process.send_signal(signal.SIGHUP)
        eventually(f"the node logs: {outcome}", lambda: outcome in self.node.log()[before:])
        return self.node.log()[before:]

    def is_limited(self):
        try:
            for _ in range(3):
                self.cluster.grants("auditor", "List", self.node)
            return False
        except grpc.RpcError as error:
            self.assertIn("limits.requests-per-second is", error.details())
            return True

    def test_live_settings_change_and_the_others_are_named(self):
        self.assertFalse(self.is_limited())
        log = self.reload("[limits]\nrequests-per-second = 1\n" + NOT_LIVE, "only after this node is restarted")
        self.assertIn('"changed":"limits.requests-per-second"', log)
        self.assertIn('"settings":"raft.snapshot-bytes"', log)
        eventually("the new limit holds", self.is_limited)
        self.reload("[log]\nlevel = debug\n", '"changed":"limits.requests-per-second, log.level"')
        self.assertFalse(self.is_limited())

    def test_an_invalid_file_changes_nothing_and_check_config_reports_the_same_error(self):
        wrong = "[limits]\nrequests-per-second = 1\n[log]\nlevel = loud\n"
        log = self.reload(wrong, "nothing has changed")
        self.assertFalse(self.is_limited())
        done = run(LAPSED, *self.node.flags(), "--check-config", check=False)
        self.assertEqual(done.returncode, 78)
        output = done.stderr.removeprefix("lapsed: ").strip()
        self.assertIn("lapsed.conf:4: log.level", output)
        self.assertIn(output.replace('"', '\\"'), log)

    def test_files_that_settings_name_are_read_too(self):
        hooks = self.cluster.dir / "webhooks.conf"
        hooks.write_text("[chat]\nurl = nowhere\n")
        self.reload(f"[webhooks]\nfile = {hooks}\n", f"{hooks}:2")
        other = self.cluster.pki.files("operator")[0]
        self.cluster.settings["tls-certificate"] = other
        done = run(LAPSED, *self.node.flags(), "--check-config", check=False)
        self.assertEqual(done.returncode, 74)
        self.assertIn("does not belong to the certificate", done.stderr)
