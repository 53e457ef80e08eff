"""Tests `run.sh restore` and `run.sh open` after mistakes and interruptions. tests/machines/test_runbooks.sh restores a
cluster on real machines."""

import re

import pytest

from tests.support.harness import LAPSE
from tests.support.planned_machines import NODES as HOSTS
from tests.support.planned_machines import PlannedCase

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.long]


class Restore(PlannedCase):
    def lock(self, user):
        self.lapse("cluster", "roles", "set", f"user:{user}", "requester", "--yes")
        self.lapse("lock", "subject", f"user:{user}", "--reason=test", "--until=committed")

    def test_a_restore_that_is_corrected_and_interrupted_keeps_the_latest_lock(self):
        self.install(HOSTS)
        backup = self.work / "lapse.backup"
        self.lock("dev1")
        self.lapse("cluster", "backup", backup)
        self.stop(HOSTS[0])
        self.lock("dev2")
        self.stop(HOSTS[1])
        self.stop(HOSTS[2])

        with self.subTest("a damaged backup does not hide the data of the node that was to receive it"):
            intact = backup.read_bytes()
            backup.write_bytes(intact[:-1])
            self.run_sh("restore", backup, error="restore failed on")
            self.assertIn("node1 has data", self.run_sh("restore", backup, "--keep-grants", error="failed on").stdout)

        with self.subTest("the repaired file is read again"):
            backup.write_bytes(intact)
            self.assertIn("restored on node1", self.run_sh("restore", backup, "--keep-grants").stdout)
            self.assertNotIn("remove the directory", self.run_sh(error="a restore is in progress").stderr)

        with self.subTest("the restored backup is not the best survivor"):
            review = self.run_sh("restore", "survivor").stdout
            self.assertIn("user:dev2", review)

        with self.subTest("a second recovery reports the same lost records"):
            lost = re.search(r"after revision \d+ are LOST", review)[0]
            self.assertIn(lost, self.run_sh("restore", "survivor", "--sole-operator").stdout)

        with self.subTest("a command that succeeds without opening the cluster does not complete the restore"):
            self.assertIn("Usage: run.sh", self.run_sh("open", "--help").stdout)
            self.run_sh("open", "-h", error="still closed")

        with self.subTest("a cluster without an audit backup stays closed"):
            self.run_sh("open", error="--accept-missing-changes")

        with self.subTest("an opening that was interrupted is completed"):
            (self.work / "bin/sync").write_text("#!/bin/sh\necho interrupted >&2; exit 1\n")
            (self.work / "bin/sync").chmod(0o755)
            self.run_sh("open", "--accept-missing-changes", error="interrupted")
            (self.work / "bin/sync").unlink()
            self.run_until_check("open")
            self.assertNotIn("for operators only", self.lapse("cluster", "status", "--voters=3"))
            self.assertIn("user:dev2", self.lapse("locks"))

    def test_a_restore_with_another_source_does_not_continue_the_first(self):
        self.install(HOSTS[:1])
        backup = self.work / "lapse.backup"
        self.lapse("cluster", "backup", backup)
        self.lock("dev1")
        self.stop(HOSTS[0])

        with self.subTest("the only survivor gets back the data that a backup has replaced"):
            self.assertNotIn("subject:user:dev1", self.run_sh("restore", backup).stdout)
            self.assertIn("subject:user:dev1", self.run_sh("restore", "survivor").stdout)

        with self.subTest("grants that a recovery has revoked are not reported as kept"):
            self.run_sh("restore", "survivor", "--keep-grants", error="an earlier restore has revoked them")

        with self.subTest("a cluster that was opened without the script is not replaced"):
            self.run_sh("restore", "survivor")
            self.lapse("cluster", "open", "--old-nodes-stopped", "--unsigned", "--accept-missing-changes")
            # An enforcement point chooses the text of its finding, which must not make the cluster appear closed.
            finding = "CRITICAL  point web cannot serve: (restored, for operators only"
            wrapper = self.work / "bin/lapse"
            wrapper.write_text(f'#!/bin/sh\n{LAPSE} "$@" || exit\n[ "$2" != status ] || echo "{finding}"\n')
            wrapper.chmod(0o755)
            self.run_sh("restore", backup, error="already open")
            wrapper.unlink()
            self.run_until_check("open")
            self.assertIn("subject:user:dev1", self.lapse("locks"))

    def test_the_certificates_of_a_lost_machine_are_revoked_and_later_restores_keep_its_successors_data(self):
        self.install(HOSTS[:1])
        backup, lost = self.work / "lapse.backup", self.work / "lost.pem"
        self.lapse("cluster", "backup", backup)
        lost.write_bytes((self.dir / "pki/node1.pem").read_bytes())
        self.wipe(HOSTS[0])
        self.run_sh("restore", backup)
        self.run_until_check("open", "--accept-missing-changes")
        self.assertTrue(self.is_revoked(lost))

        self.lock("dev1")
        self.stop(HOSTS[0])
        self.assertIn("subject:user:dev1", self.run_sh("restore", "survivor").stdout)

    def test_the_backup_of_a_cluster_that_was_never_opened_keeps_the_lock(self):
        self.install(HOSTS[:1], "--backup", HOSTS[1])
        self.lock("dev1")
        self.systemctl(HOSTS[1], "restart", "lapse-audit-backup")
        self.stop(HOSTS[0])
        self.assertIn("locked: subject:user:dev1", self.run_sh("restore", "backup").stdout)

        backup = self.work / "closed.backup"
        self.lapse("cluster", "backup", backup)
        self.systemctl(HOSTS[1], "restart", "lapse-audit-backup")
        self.assertIn("locked: subject:user:dev1", self.run_sh("restore", backup).stdout)
        self.assertNotIn("subject:user:dev1", self.lapse("locks"))
        self.run_until_check("open", "--accept-missing-changes")  # The role of dev1 is not assigned again.
        self.assertIn("subject:user:dev1", self.lapse("locks"))
